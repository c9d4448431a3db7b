//! Coordinators of transactions: sending markers again, and coordinators that cannot be loaded.

use std::assert_matches;
use std::future::{Future, ready};
use std::pin::Pin;
use std::sync::Arc;

use levada_coordinator::{
    Participants, Progress, TransactionCoordinator, TransactionHandle, TransactionOutcome, TransactionStep,
    WriteMarkers,
};
use levada_engine_errors::TransactionError;
use levada_extension::TopicPartition;
use levada_harness::Wait;
use levada_log::SimStorage;
use levada_model::{ManualClock, PartitionIndex, Principal, ProducerId, Timestamp, TopicId, TransactionalId, limits};
use levada_running_coordinators::{Kind, MarkerSender, Sent, ShardSet, TransactionKind, TransactionsCoordinator};
use parking_lot::Mutex;
use uuid::Uuid;

use crate::engine::Engine;

/// Records what is sent, and reports these partitions as failed.
#[derive(Default)]
struct TestSender {
    sent: Mutex<Vec<WriteMarkers>>,
    failing: Mutex<Participants>,
}

impl MarkerSender for TestSender {
    fn send(&self, markers: WriteMarkers) -> Pin<Box<dyn Future<Output = Sent> + Send>> {
        let failing = self.failing.lock().partitions.clone();
        let mut sent = Sent::default();
        for partition in &markers.participants.partitions {
            let participants = if failing.contains(partition) { &mut sent.failed } else { &mut sent.written };
            participants.partitions.insert(*partition);
        }
        self.sent.lock().push(markers);
        Box::pin(ready(sent))
    }
}

fn open() -> (Engine, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock::at(Timestamp(1)));
    (open_on(&SimStorage::new(clock.clone()), &clock), clock)
}

fn open_on(disk: &SimStorage, clock: &Arc<ManualClock>) -> Engine {
    super::open_on(Arc::new(disk.clone()), clock.clone())
}

fn at(partition: u32) -> TopicPartition {
    TopicPartition { topic: TopicId(Uuid::nil()), partition: PartitionIndex(partition) }
}

/// A transaction with three partitions, in coordinators that use this sender.
async fn begun(
    engine: &Engine,
    id: &TransactionalId,
    sender: &Arc<TestSender>,
) -> (Arc<ShardSet<TransactionKind>>, TransactionsCoordinator, TransactionHandle) {
    // The engine's own coordinators have loaded nothing, so only these use the log.
    let kind = TransactionKind::new(&engine.parts.context, sender.clone());
    let transactions = Arc::new(ShardSet::new(kind, engine.parts.context.clone(), engine.parts.topics.clone()));
    let coordinator = transactions.ensure_route(id.as_str()).await.expect("created").here().expect("the only node");
    let started = coordinator.step(|machine, now, _| machine.init(now, id, 10_000, Some(ProducerId(5))));
    let Ok(Progress::Done(producer)) = started.await.expect("durable") else { panic!("it starts") };
    let begun = coordinator.step(|machine, now, _| machine.begin(now, producer.id, producer.epoch, None));
    let transaction = begun.await.expect("durable").expect("it begins");
    let partitions = [at(0), at(1), at(2)];
    let added = coordinator.step(|machine, now, _| machine.add_partitions(now, transaction, &partitions));
    added.await.expect("durable").expect("added");
    (transactions, coordinator, transaction)
}

#[tokio::test]
async fn markers_have_the_epoch_of_the_coordinator_and_are_sent_again_after_a_failure() {
    let (engine, clock) = open();
    let sender = Arc::new(TestSender::default());
    let id = TransactionalId::new("a").expect("an id");
    let (transactions, coordinator, transaction) = begun(&engine, &id, &sender).await;
    sender.failing.lock().partitions.insert(at(1));
    assert!(sender.sent.lock().is_empty());

    let ended = coordinator.step(|machine, now, _| machine.end(now, transaction, TransactionOutcome::Commit));
    assert_matches!(ended.await.expect("durable"), Ok(Progress::Wait(_)));
    Wait::busy()
        .until("one marker is missing", async || {
            let missing = coordinator.read_loaded(|machine| machine.transaction(&id, 10)?.markers_missing);
            missing.flatten() == Some(1)
        })
        .await;
    let sent = std::mem::take(&mut *sender.sent.lock());
    assert_eq!(sent.len(), 1);
    let topic = engine.parts.context.catalog.get(&TransactionKind::topic()).expect("created");
    let epoch = topic.state().partition(transaction.coordinator).expect("there").leader_epoch();
    assert_eq!((sent[0].outcome, sent[0].coordinator_epoch), (TransactionOutcome::Commit, epoch.0));
    assert_eq!((sent[0].transaction, sent[0].participants.partitions.len()), (transaction, 3));

    for _ in 0..3 {
        clock.advance(limits::MARKER_RETRY_MS.cast_signed() - 1);
        transactions.tick();
        tokio::task::yield_now().await;
        assert!(sender.sent.lock().is_empty(), "too early");
        clock.advance(1);
        Wait::busy()
            .until("the marker is sent again", async || {
                transactions.tick();
                !sender.sent.lock().is_empty()
            })
            .await;
        let sent = std::mem::take(&mut *sender.sent.lock());
        assert_eq!(sent[0].participants.partitions, [at(1)].into());
        Wait::busy()
            .until("its next retry is planned", async || {
                coordinator
                    .read_loaded(TransactionCoordinator::next_due)
                    .flatten()
                    .is_some_and(|due| due.0 == transactions.now().tick.0 + limits::MARKER_RETRY_MS)
            })
            .await;
    }
    sender.failing.lock().partitions.clear();
    clock.advance(limits::MARKER_RETRY_MS.cast_signed());
    transactions.tick();
    Wait::busy()
        .until("the transaction has ended", async || {
            transactions.read_loaded(TransactionCoordinator::open_count).sum::<usize>() == 0
        })
        .await;
    let ended = coordinator.step(|machine, now, _| machine.end(now, transaction, TransactionOutcome::Commit));
    assert_matches!(ended.await.expect("durable"), Ok(Progress::Done(_)));
}

#[tokio::test]
async fn a_coordinator_that_cannot_be_loaded_affects_only_its_own_transactions() {
    let clock = Arc::new(ManualClock::at(Timestamp(1)));
    let disk = SimStorage::new(clock.clone());
    let who = Principal::anonymous();
    let engine = open_on(&disk, &clock);
    let mut open = Vec::new();
    for number in 0.. {
        let id = TransactionalId::new(&format!("p{number}")).expect("an id");
        let producer = engine.init_transactional_producer(&who, &id, 10_000).await.expect("it starts");
        let transaction = engine.begin_transaction(&who, producer.id, producer.epoch).await.expect("it begins");
        engine.parts.transactions.add_partitions(transaction, &[at(0)]).await.expect("added");
        open.push((transaction, producer));
        if open.iter().any(|(other, _)| other.coordinator != transaction.coordinator) {
            break;
        }
    }
    // So that the next reads come from the disk, and not from memory.
    drop(engine);
    let engine = open_on(&disk, &clock);
    let whole = engine.transactions(&who, None, 10).await.expect("a list");
    assert_eq!((whole.transactions.len(), whole.unread), (open.len(), 0));

    disk.fail_reads(true);
    let (lost, of_lost) = open.pop().expect("two at least");
    let broken = engine.parts.transactions.shards().by_index(lost.coordinator).expect("the topic is there");
    let breaks =
        tokio::spawn(async move { broken.step(|_, _, _| -> TransactionStep<()> { panic!("a sender bug") }).await });
    assert!(breaks.await.expect_err("it panics").is_panic());
    let partial = engine.transactions(&who, None, 10).await.expect("a list");
    assert_eq!((partial.transactions.len(), partial.unread), (open.len(), 1));
    // The producers of other coordinators continue.
    for (transaction, producer) in &open {
        let again = engine.begin_transaction(&who, producer.id, producer.epoch).await;
        assert_eq!(again.expect("it is known"), *transaction);
    }
    let unknown = engine.begin_transaction(&who, of_lost.id, of_lost.epoch).await;
    assert_matches!(unknown, Err(TransactionError::Storage(_)), "it may be there: {unknown:?}");
    disk.fail_reads(false);
    assert_eq!(engine.transactions(&who, None, 10).await.expect("a list").unread, 0);
    engine.begin_transaction(&who, of_lost.id, of_lost.epoch).await.expect("it is there");
}
