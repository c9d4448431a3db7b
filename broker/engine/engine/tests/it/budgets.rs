//! The memory of reads: each is charged for the bytes that it returns, and all share one budget.

use std::time::Duration;

use bytes::Bytes;
use levada_engine::{
    BatchesRequest, Engine, FetchRequest, Fetched, Isolation, KafkaFetch, KafkaFetchPartition, PartitionAddress,
    StartPosition, TopicStart,
};
use levada_harness::{
    Bench, LONG, START, create, me, name, p, poll_times, produce, read_from, record, simulate, values,
};
use levada_log::{BatchBuilder, NewBatch};
use levada_model::limits::{READ_BYTES_FREE, READ_BYTES_MAX, READS_BYTES_MAX};
use levada_model::{Compression, LeaderEpoch, Offset, Record};
use serde_json::json;
use tokio::task::{JoinSet, yield_now};

async fn read(engine: &Engine, request: FetchRequest) -> Fetched {
    engine.fetch(&me(), &name("t"), p(0), request).await.expect("a read")
}

fn size_bytes(fetched: &Fetched) -> usize {
    fetched.batches.iter().map(|batch| batch.bytes().len()).sum()
}

#[tokio::test]
async fn reads_shrink_while_results_are_kept_but_are_never_empty() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[]).await;
    let value = "x".repeat(READ_BYTES_FREE / 2);
    for _ in 0..32 {
        produce(&engine, "t", (0..32).map(|_| record("", &value)).collect()).await;
        // With a reader at the start, the tail cache keeps all batches. The results share them, so that this test takes
        // little memory.
        read(&engine, read_from(StartPosition::Earliest)).await;
    }
    let most = FetchRequest { max_bytes: READ_BYTES_MAX, max_records: 10_000, ..read_from(StartPosition::Earliest) };
    let mut kept = Vec::new();
    for _ in 0..40 {
        match engine.fetch(&me(), &name("t"), p(0), most.clone()).await {
            Ok(fetched) => {
                assert!(fetched.next_offset > Offset(0));
                kept.push(fetched);
            }
            // One batch is a MiB.
            Err(error) => assert!(error.to_string().contains("try again"), "{error}"),
        }
    }
    let total: usize = kept.iter().map(size_bytes).sum();
    assert!(total <= READS_BYTES_MAX + (2 << 20), "{total} bytes are held");
    assert!(kept.len() > 10, "others got something too");
    drop(kept);
    assert!(size_bytes(&read(&engine, most).await) > 30 << 20, "the memory is free again");
}

#[tokio::test]
async fn a_small_read_is_charged_for_its_result_and_not_for_its_limit() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[]).await;
    let value = "x".repeat(1 << 10);
    for _ in 0..100 {
        produce(&engine, "t", (0..100).map(|_| record("", &value)).collect()).await;
    }
    let before = engine.stats().read_bytes;
    let few =
        FetchRequest { max_records: 150, max_bytes: READ_BYTES_MAX, ..read_from(StartPosition::Offset(Offset(50))) };
    let fetched = read(&engine, few).await;
    assert_eq!((values(&fetched).len(), fetched.next_offset), (150, Offset(200)));
    let cost = engine.stats().read_bytes - before;
    assert!(cost < 400 << 10, "{cost} bytes were read for 150 records of 1 KiB");
}

#[tokio::test]
async fn a_read_of_a_compacted_log_returns_the_requested_number_of_records() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    let settings = [("cleanup.policy", json!("compact")), ("segment.bytes", json!(4096))];
    create(&engine, "t", 1, &settings).await;
    for round in 0..50 {
        let mut records: Vec<_> = (0..20).map(|_| record("same", "x")).collect();
        records.push(record(&format!("own-{round}"), "y"));
        produce(&engine, "t", records).await;
    }
    engine.compact_topic(&me(), &name("t"), Duration::from_secs(30), false).await.expect("compacted");
    let few = FetchRequest { max_records: 30, ..read_from(StartPosition::Earliest) };
    let fetched = read(&engine, few).await;
    assert_eq!(values(&fetched).len(), 30);
}

/// A batch of 60 records of one MiB each, compressed to a few KiB.
async fn produce_dense(engine: &Engine) {
    create(engine, "t", 1, &[("max.message.bytes", json!(2 << 20))]).await;
    let value = Some(Bytes::from(vec![b'a'; 1 << 20]));
    let mut builder = BatchBuilder::new(NewBatch { compression: Compression::Zstd, ..NewBatch::default() }, 0);
    for _ in 0..60 {
        builder.push(START, &Record { value: value.clone(), ..Record::default() });
    }
    let batch = builder.finish().expect("it is packed").stamp(Offset(0), LeaderEpoch(0));
    assert!(batch.bytes().len() < 64 << 10);
    let bytes = bytes::BytesMut::from(&batch.bytes()[..]);
    let request = BatchesRequest {
        partition: p(0),
        bytes,
        acks: levada_engine::Acks::All,
        expected_offset: None,
        transaction: None,
    };
    engine.produce_batches(&me(), &name("t"), request).await.expect("it is taken");
}

#[tokio::test]
async fn a_record_in_the_middle_of_a_compressed_batch_is_found_incrementally() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    produce_dense(&engine).await;
    for offset in [0, 5, 59] {
        let one = FetchRequest { max_records: 1, max_bytes: 1, ..read_from(StartPosition::Offset(Offset(offset))) };
        let mut fetched = read(&engine, one).await;
        // A copy decompresses the batch again, with the same result.
        let copied = fetched.records().next().expect("a record").expect("it is sound");
        let found = fetched.take_records().next().expect("a record").expect("it is sound");
        assert_eq!((found.offset, found.record.value.as_ref().map(Bytes::len)), (Offset(offset), Some(1 << 20)));
        assert_eq!(copied, found);
    }
}

#[tokio::test]
async fn decompressed_records_are_charged_until_the_reader_drops_them() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    produce_dense(&engine).await;
    let mut fetched = read(&engine, read_from(StartPosition::Earliest)).await;
    let packed = engine.stats().reads_held_bytes;
    let mut records = fetched.take_records();
    records.next().expect("a record").expect("it is sound");
    assert!(engine.stats().reads_held_bytes >= packed + (1 << 20));
    drop((fetched, records));
    assert_eq!(engine.stats().reads_held_bytes, 0);
}

#[tokio::test]
async fn a_kafka_fetch_with_batches_does_not_wait_for_more_while_half_of_the_memory_is_used() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[]).await;
    produce(&engine, "t", vec![record("", "a")]).await;
    let address = PartitionAddress { topic: name("t"), partition: p(0), leader_epoch: None };
    let partitions = vec![KafkaFetchPartition { address, from: Offset(0), max_bytes: 1 << 20 }];
    let isolation = Isolation::ReadCommitted;
    let fetch = KafkaFetch {
        may_map: false,
        partitions,
        min_bytes: 1 << 20,
        max_bytes: 1 << 20,
        wait: Duration::MAX,
        isolation,
    };
    let mut others = read(&engine, read_from(StartPosition::Latest)).await.held.expect("its memory").join();
    assert!(poll_times(engine.kafka_fetch(&me(), fetch.clone()), 1).await.is_none(), "it waits while there is room");
    assert!(others.set(READS_BYTES_MAX / 2));
    let (results, _) = tokio::time::timeout(LONG, engine.kafka_fetch(&me(), fetch)).await.expect("no wait");
    assert_eq!(results[0].as_ref().expect("a read").batches.len(), 1);
}

#[test]
fn a_request_of_several_steps_does_not_wait_for_all_readers_of_a_wide_topic() {
    const READERS: usize = 30;
    simulate(0, async {
        let engine = Bench::sim().0.open();
        create(&engine, "wide", 1_000, &[]).await;
        let mut readers = JoinSet::new();
        for _ in 0..READERS {
            let engine = engine.clone();
            let from = TopicStart::From(StartPosition::Latest);
            readers.spawn(async move {
                let reader = engine.topic_reader(&me(), &name("wide"), from, Isolation::ReadCommitted).await;
                reader.map(drop).expect("a reader");
            });
        }
        for _ in 0..5 {
            yield_now().await;
        }
        while readers.try_join_next().is_some() {}
        assert!(readers.len() > READERS / 2, "{} wait", readers.len());
        readers.join_all().await;
    });
}

#[test]
fn a_kafka_fetch_does_not_read_its_batch_again_while_the_memory_is_full() {
    simulate(0, async {
        let engine = Bench::sim().0.open();
        create(&engine, "t", 1, &[]).await;
        produce(&engine, "t", vec![record("", &"x".repeat(1_000_000))]).await;
        let mut unread = Vec::new();
        while let Ok(fetched) = engine.fetch(&me(), &name("t"), p(0), read_from(StartPosition::Earliest)).await {
            unread.push(fetched);
        }
        let address = PartitionAddress { topic: name("t"), partition: p(0), leader_epoch: None };
        let partitions = vec![KafkaFetchPartition { address, from: Offset(0), max_bytes: READ_BYTES_MAX }];
        let wait = Duration::from_secs(5);
        let isolation = Isolation::ReadUncommitted;
        let fetch = KafkaFetch { may_map: false, partitions, min_bytes: 1, max_bytes: READ_BYTES_MAX, wait, isolation };
        let before = engine.stats().read_bytes;
        let (_, held) = engine.kafka_fetch(&me(), fetch).await;
        assert_eq!((held.bytes(), (engine.stats().read_bytes - before) / 1_000_000), (0, 1));
    });
}
