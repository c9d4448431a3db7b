//! Offsets that groups commit in transactions, after compactions and restarts.

use std::sync::Arc;

use levada_coordinator::{Producer, TransactionHandle, TransactionOutcome};
use levada_log::{SimStorage, Storage};
use levada_metadata::StartPosition;
use levada_model::{GroupName, ManualClock, Offset, PartitionIndex, Principal, Record, Timestamp, TransactionalId};
use levada_running_coordinators::{GroupKind, Kind, OffsetCommit, TransactionOffset, TransactionOffsets};
use levada_threads::run_blocking;

use super::{create_topic, open_on, topic};
use crate::engine::Engine;
use crate::write::produce::{ProduceRecord, ProduceRequest};

struct Disk {
    clock: Arc<ManualClock>,
    storage: Arc<dyn Storage>,
}

impl Disk {
    fn open(&self) -> Engine {
        open_on(self.storage.clone(), self.clock.clone())
    }
}

fn group() -> GroupName {
    GroupName::new("g").expect("a name")
}

async fn producer(engine: &Engine, id: &str) -> Producer {
    let id = TransactionalId::new(id).expect("an id");
    engine.init_transactional_producer(&Principal::anonymous(), &id, 60_000).await.expect("it starts")
}

async fn begin(engine: &Engine, producer: Producer) -> TransactionHandle {
    engine.begin_transaction(&Principal::anonymous(), producer.id, producer.epoch).await.expect("it begins")
}

async fn add(engine: &Engine, transaction: TransactionHandle, offsets: &[(u32, u64)]) {
    let offsets = offsets.iter().map(|(partition, offset)| TransactionOffset {
        topic: topic(),
        partition: PartitionIndex(*partition),
        offset: Offset(*offset),
    });
    let offsets = TransactionOffsets { group: group(), member_id: None, offsets: offsets.collect() };
    engine.add_transaction_offsets(&Principal::anonymous(), transaction, offsets).await.expect("accepted");
}

async fn end(engine: &Engine, transaction: TransactionHandle, outcome: TransactionOutcome) -> Producer {
    engine.end_transaction(&Principal::anonymous(), transaction, outcome).await.expect("it ends")
}

async fn commit(engine: &Engine, offset: u64) {
    let offset = StartPosition::Offset(Offset(offset));
    let commit = OffsetCommit { topic: topic(), partition: PartitionIndex(0), offset };
    let committed = engine.commit_group_offsets(&Principal::anonymous(), &group(), vec![commit], false).await;
    committed.expect("committed");
}

async fn offsets(engine: &Engine) -> Vec<(u32, u64)> {
    let offsets = engine.group_offsets(&Principal::anonymous(), &group()).await.expect("offsets");
    offsets.into_iter().map(|offset| (offset.partition.0, offset.committed.0)).collect()
}

/// Compacts the group's partition of `__consumer_offsets` several times, each after the time that tombstones and
/// markers are kept. Returns the number of removed records.
async fn compact(disk: &Disk, engine: &Engine, passes: usize) -> u64 {
    let topic = engine.parts.context.catalog.get(&GroupKind::topic()).expect("it is there");
    let state = topic.state();
    let written = state.partitions().max_by_key(|partition| partition.high_watermark());
    let written = written.expect("there are some").clone();
    let mut removed = 0;
    for pass in 0..passes {
        if pass > 0 {
            disk.clock.advance(25 * 60 * 60 * 1_000);
        }
        let partition = written.replica().expect("it is here");
        let pass = run_blocking(move || partition.compact(true, levada_partition::CompactionHold::NONE))
            .await
            .expect("it can be compacted");
        removed += pass.map_or(0, |pass| pass.before_records - pass.after_records);
    }
    removed
}

#[tokio::test]
async fn a_group_has_its_offsets_after_a_compaction_of_its_log() {
    let clock = Arc::new(ManualClock::at(Timestamp(1)));
    let disk = Disk { clock: clock.clone(), storage: Arc::new(SimStorage::new(clock)) };
    let engine = disk.open();
    create_topic(&engine, &topic(), 2).await;
    let request = ProduceRequest {
        records: (0..20)
            .map(|n: u32| ProduceRecord {
                record: Record::default(),
                timestamp: None,
                partition: Some(PartitionIndex(n % 2)),
            })
            .collect(),
        ..ProduceRequest::default()
    };
    engine.produce(&Principal::anonymous(), &topic(), request).await.expect("produced");
    let mut one = producer(&engine, "one").await;
    let mut two = producer(&engine, "two").await;
    for round in 0..6 {
        let of_one = begin(&engine, one).await;
        let of_two = begin(&engine, two).await;
        add(&engine, of_one, &[(0, round), (1, round)]).await;
        add(&engine, of_two, &[(0, round + 1)]).await;
        let outcomes = [TransactionOutcome::Commit, TransactionOutcome::Abort];
        one = end(&engine, of_one, outcomes[round as usize % 2]).await;
        two = end(&engine, of_two, outcomes[(round as usize + 1) % 2]).await;
    }
    let of_one = begin(&engine, one).await;
    add(&engine, of_one, &[(0, 8)]).await;
    commit(&engine, 3).await;
    end(&engine, of_one, TransactionOutcome::Commit).await;
    // Compaction stops at the first open transaction, so the next one begins in a later segment.
    let removed = compact(&disk, &engine, 3).await;
    assert!(removed >= 12, "{removed} of 20 offsets and 13 markers are removed");
    let of_two = begin(&engine, two).await;
    add(&engine, of_two, &[(0, 9), (1, 9)]).await;
    compact(&disk, &engine, 1).await;
    let stable = vec![(0, 3), (1, 4)];
    assert_eq!(offsets(&engine).await, stable);
    drop(engine);
    let engine = disk.open();
    assert_eq!(offsets(&engine).await, stable, "with the last transaction open");
    end(&engine, of_two, TransactionOutcome::Commit).await;
    assert_eq!(offsets(&engine).await, [(0, 9), (1, 9)]);
    compact(&disk, &engine, 3).await;
    drop(engine);
    assert_eq!(offsets(&disk.open()).await, [(0, 9), (1, 9)]);
}
