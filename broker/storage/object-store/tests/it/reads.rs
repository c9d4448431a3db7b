//! Reads and searches, compared with a walk through all batches.

use levada_log::{AbortedTransaction, Batch, CoordinatorEpoch, Damage, LogReader, Marker, NewBatch, TransactionEnd};
use levada_model::{Compression, LeaderEpoch, Offset, Principal, ProducerEpoch, ProducerId, Sequence, Timestamp};
use levada_object_store::{Call, SimStore};

use crate::partition::{MIB, NO_BOUND, Partition, path_of, replay, tier_of};

const PRODUCER: ProducerId = ProducerId(8);

/// Three objects, of which the second has two blocks. An aborted transaction spans all three.
async fn mixed(double: &SimStore) -> Partition {
    let mut partition = Partition::in_double(double).await;
    let producer = Some((PRODUCER, ProducerEpoch(0), Sequence(0)));
    let transactional = NewBatch { producer, transactional: true, ..NewBatch::default() };
    partition.aborted.push(AbortedTransaction {
        first_offset: Offset(3),
        last_offset: Offset(17),
        producer_id: PRODUCER,
    });
    partition.append(NewBatch { compression: Compression::Zstd, ..NewBatch::default() }, &[4, 2, 6], 10);
    partition.append(transactional, &[20, 7], 10);
    partition.upload().await;

    partition.epoch = LeaderEpoch(3);
    partition.append(NewBatch::default(), &[1, 9], 10);
    partition.batches.push(LogReader::empty().cover_damage(Damage { from: Offset(7), to: Offset(11) }, LeaderEpoch(3)));
    partition.append(NewBatch::default(), &[8], MIB);
    partition.epoch = LeaderEpoch(4);
    partition.append(transactional, &[25], 10);
    partition.epoch = LeaderEpoch(6);
    partition.append(NewBatch::default(), &[12, 11, 14, 3], 10);
    partition.upload().await;

    let marker = Marker { end: TransactionEnd::Abort, coordinator_epoch: CoordinatorEpoch(0) };
    partition.batches.push(marker.batch(PRODUCER, ProducerEpoch(1), Timestamp(99)).stamp(Offset(17), LeaderEpoch(6)));
    partition.append(transactional, &[22], 10);
    partition.upload().await;
    partition
}

#[tokio::test]
async fn a_read_has_whole_batches_of_one_object_within_its_limits() {
    let partition = mixed(&SimStore::new(0)).await;
    let manifest = partition.publish().await;
    let tier = &partition.tier;
    assert!(replay(tier, &manifest, Offset(0), partition.end()).await.expect("it works") == partition.batches);
    // From, bytes and bound; then the bases of the batches, the gap, the next offset, and whether the transaction is
    // listed.
    let cases: [(_, _, _, &[u64], _, _, bool); 10] = [
        (1, 0, 99, &[0], None, 3, false),
        (1, MIB, 99, &[0, 3], None, 5, true),
        (0, MIB, 3, &[0], None, 3, false),
        (4, MIB, 4, &[], None, 4, false),
        (5, MIB, 99, &[5], Some((7, 11)), 11, false),
        (5, 2 * MIB, 99, &[5, 11, 12, 13], Some((7, 11)), 17, true),
        (8, MIB, 10, &[], Some((8, 10)), 10, false),
        (8, 1, 99, &[11], Some((8, 11)), 12, false),
        (17, MIB, 99, &[17, 18], None, 19, true),
        (18, MIB, 99, &[18], None, 19, false),
    ];
    for (from, bytes, bound, bases, gap, next, is_listed) in cases {
        let cold = tier.load(&manifest, Offset(from)).await.expect("it works");
        let chunk = cold.read_committed(bytes, Offset(bound));
        let found: Vec<_> = chunk.batches.iter().map(|batch| batch.header().base_offset.0).collect();
        let gaps: Vec<_> = gap.map(|(from, to)| Damage { from: Offset(from), to: Offset(to) }).into_iter().collect();
        assert_eq!((&found[..], chunk.gaps, chunk.next_offset.0), (bases, gaps, next), "from {from}");
        assert_eq!(chunk.aborted, partition.aborted[..is_listed.into()], "from {from}");
        assert_eq!(cold.read(bytes, Offset(bound)).aborted, []);
    }
    let beyond = tier.load(&manifest, partition.end()).await.err().expect("no silent gap");
    assert!(beyond.to_string().contains("does not have the offset 19"), "{beyond}");
    assert_eq!(tier.download(&partition.objects[1]).await.map(|chunk| chunk.aborted), Ok(partition.aborted));
}

#[tokio::test]
async fn a_search_by_time_finds_the_first_record_that_counts() {
    let partition = mixed(&SimStore::new(0)).await;
    let manifest = partition.publish().await;
    for is_committed in [false, true] {
        let counted = partition.batches.iter().filter(|batch| {
            !(batch.header().is_control() || is_committed && partition.aborted[0].holds(batch.header()))
        });
        let records = counted.flat_map(|batch| batch.records().expect("records")).map(|record| record.expect("valid"));
        let stamps: Vec<_> = records.map(|record| (record.offset, record.timestamp)).collect();
        for within in [(0, 19), (1, 15), (4, 12), (14, 19), (6, 6)].map(|(from, to)| Offset(from)..Offset(to)) {
            for time in (0..27).map(Timestamp) {
                let expected = stamps.iter().find(|(offset, timestamp)| within.contains(offset) && *timestamp >= time);
                let found = partition
                    .tier
                    .offset_for_time(&Principal::operator(), &manifest, time, within.clone(), is_committed)
                    .await;
                assert_eq!(found, Ok(expected.copied()), "{time} in {within:?}, {is_committed}");
            }
        }
    }
}

#[tokio::test]
async fn searches_by_epoch_agree_with_the_batches_and_load_no_block() {
    let double = SimStore::new(0);
    let partition = mixed(&double).await;
    let manifest = partition.publish().await;
    let tier = &partition.tier;
    let headers = partition.batches.iter().map(Batch::header);
    for offset in (0..21).map(Offset) {
        let expected = headers.clone().find(|header| offset < header.next_offset()).map(|header| header.leader_epoch);
        assert_eq!(tier.epoch_at(&manifest, offset).await, Ok(expected), "{offset}");
    }
    for epoch in (0..8).map(LeaderEpoch) {
        let last = headers.clone().rfind(|header| header.leader_epoch <= epoch);
        let expected = last.map(|header| (header.leader_epoch, header.next_offset()));
        assert_eq!(tier.end_of_epoch(&manifest, epoch).await, Ok(expected), "{epoch}");
    }
    assert_eq!(double.calls(Call::Get), 4, "the manifest and three footers");
}

#[tokio::test]
async fn reads_and_searches_pass_through_pages() {
    let double = SimStore::new(0);
    let mut partition = Partition::in_double(&double).await;
    for number in 0..1536 {
        partition.epoch = LeaderEpoch(number / 512);
        partition.add_object(1, 1).await;
    }
    let manifest = partition.publish().await;
    let tier = tier_of(&double.root());
    let found =
        tier.offset_for_time(&Principal::operator(), &manifest, Timestamp(600), Offset(0)..NO_BOUND, true).await;
    assert_eq!((found, double.calls(Call::Get)), (Ok(Some((Offset(600), Timestamp(600)))), 4));
    assert_eq!(tier.end_of_epoch(&manifest, LeaderEpoch(0)).await, Ok(Some((LeaderEpoch(0), Offset(512)))));
    for from in [500, 1010] {
        let read = replay(&tier, &manifest, Offset(from as u64), Offset(from as u64 + 30)).await;
        assert_eq!(read.expect("it works"), partition.batches[from..from + 30]);
    }
}

#[tokio::test]
async fn batches_are_sent_from_the_bytes_of_the_get() {
    let double = SimStore::new(0);
    let mut partition = Partition::in_double(&double).await;
    let object = partition.add_object(50, 100).await;
    let cold = partition.tier.load(&partition.publish().await, Offset(0)).await.expect("it works");
    let pieces = Batch::pieces(&cold.read(MIB, NO_BOUND).batches);
    let stored = double.object(&path_of(&object.name)).expect("it exists");
    assert_eq!(
        pieces.iter().map(|piece| piece.as_ptr_range()).collect::<Vec<_>>(),
        [stored[..object.bytes as usize].as_ptr_range()]
    );
}
