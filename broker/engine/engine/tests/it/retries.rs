//! Retries after their topic changed: a stored request gets its first response, even if a new request would be
//! rejected.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::BytesMut;
use levada_engine::{
    Acks, AlterTopic, BatchesRequest, Engine, EngineOptions, ExecuteRecord, ExecuteRequest, Idempotence,
    PartitionError, Placed, ProduceError, ProduceRecord, ProduceRequest, Produced, RecordFault, StoreError,
    TransactionError,
};
use levada_fake_host::module;
use levada_harness::modules::{engine as engine_with_modules, put};
use levada_harness::{Bench, LONG, START, all, create, me, name, offsets, p, record, request, set, to};
use levada_log::{AppendError, BatchBuilder, NewBatch};
use levada_model::{Clock, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Tick, Timestamp, TransactionalId};
use serde_json::{Value, json};

/// A change of a topic after which it rejects a request that it stored before.
struct Change {
    what: &'static str,
    partitions: Option<u32>,
    config: &'static [(&'static str, &'static str)],
}

const CHANGES: [Change; 8] = [
    Change { what: "fewer partitions", partitions: Some(1), config: &[] },
    Change { what: "smaller records", partitions: None, config: &[("max.message.bytes", "1")] },
    Change { what: "older timestamps", partitions: None, config: &[("message.timestamp.after.max.ms", "0")] },
    Change { what: "the broker's time", partitions: None, config: &[("message.timestamp.type", "\"LogAppendTime\"")] },
    Change { what: "more replicas", partitions: None, config: &[("min.insync.replicas", "2")] },
    Change { what: "a validator that rejects", partitions: None, config: &[("validator", "\"module:judge\"")] },
    Change {
        what: "a partitioner with another answer",
        partitions: Some(9),
        config: &[("partitioner", "\"module:judge\""), ("partitioner.config", "{\"to\":0}")],
    },
    Change {
        what: "all of it",
        partitions: Some(1),
        config: &[
            ("max.message.bytes", "1"),
            ("message.timestamp.after.max.ms", "0"),
            ("min.insync.replicas", "2"),
            ("validator", "\"module:judge\""),
        ],
    },
];

impl Change {
    async fn apply(&self, engine: &Engine) {
        let value = |text: &str| serde_json::from_str::<Value>(text).expect("JSON");
        let config = self.config.iter().map(|(name, text)| ((*name).to_owned(), Some(value(text)))).collect();
        let change = AlterTopic { partitions: self.partitions, config, ..AlterTopic::default() };
        engine.alter_topic(&me(), &name("t"), change).await.expect("altered");
    }
}

/// An engine with the topic `t` of two partitions, and a module that rejects values with `reject`.
async fn open() -> Engine {
    let (engine, _) = engine_with_modules();
    put(&engine, "judge", module(&["transform", "partitioner"], json!({}))).await;
    create(&engine, "t", 2, &[]).await;
    engine.engine
}

/// Two records with times, of which one is in the future; both for partition 1.
fn records() -> Vec<ProduceRecord> {
    vec![record_at(5_000, "reject"), record_at(7, "b")]
}

fn record_at(ms: i64, value: &str) -> ProduceRecord {
    ProduceRecord { timestamp: Some(Timestamp(START.0 + ms)), ..to(1, value) }
}

fn places(produced: &Produced) -> Vec<Placed> {
    produced.records.iter().map(|record| *record.as_ref().unwrap_or_else(|fault| panic!("{fault}"))).collect()
}

/// Asserts that a retry after each change gets the first response and stores nothing.
async fn assert_repeats(once: impl AsyncFn(&Engine) -> Idempotence, records: fn() -> Vec<ProduceRecord>) {
    for change in CHANGES {
        let engine = open().await;
        let request = ProduceRequest { once: once(&engine).await, ..request(records()) };
        let send = async || engine.produce(&me(), &name("t"), request.clone()).await.expect(change.what);
        let first = send().await;
        assert!(!first.duplicate);
        change.apply(&engine).await;
        let again = send().await;
        assert_eq!((places(&again), again.duplicate), (places(&first), true), "{}", change.what);
        let stored = all_uncommitted(&engine).await;
        assert_eq!(stored, records().len() as u64, "{}", change.what);
    }
}

/// The number of records in all partitions, including those of an open transaction.
async fn all_uncommitted(engine: &Engine) -> u64 {
    let described = engine.describe_topic(&me(), &name("t")).expect("it is there");
    described.partitions.iter().map(|partition| partition.high_watermark.0).sum()
}

fn key(text: &str) -> Idempotence {
    Idempotence::Key { key: text.to_owned(), body_digest: [7; 32] }
}

#[tokio::test]
async fn a_request_with_a_key_gets_its_first_response_after_its_topic_changed() {
    assert_repeats(async |_| key("k"), records).await;
}

#[tokio::test]
async fn a_request_with_a_key_that_names_no_partition_gets_its_first_response_too() {
    assert_repeats(async |_| key("k"), || vec![ProduceRecord { partition: None, ..records().remove(0) }]).await;
    assert_repeats(
        async |_| key("k"),
        || records().into_iter().map(|record| ProduceRecord { partition: None, ..record }).collect(),
    )
    .await;
}

#[tokio::test]
async fn a_numbered_request_gets_its_first_response_after_its_topic_changed() {
    let numbered = async |engine: &Engine| {
        let (id, epoch) = engine.init_producer(&me()).await.expect("an id");
        Idempotence::Producer { id, epoch, sequence: Sequence(0) }
    };
    assert_repeats(numbered, records).await;
}

#[tokio::test]
async fn a_numbered_request_of_a_transaction_gets_its_first_response_after_its_topic_changed() {
    let in_transaction = async |engine: &Engine| {
        let id = TransactionalId::new("one").expect("an id");
        let producer = engine.init_transactional_producer(&me(), &id, 60_000).await.expect("it starts");
        let transaction = engine.begin_transaction(&me(), producer.id, producer.epoch).await.expect("it begins");
        Idempotence::Transaction { transaction, sequence: Some(Sequence(0)) }
    };
    assert_repeats(in_transaction, records).await;
}

pub(crate) fn batch(producer: (ProducerId, ProducerEpoch, Sequence), records: &[ProduceRecord]) -> BytesMut {
    let mut builder = BatchBuilder::new(NewBatch { producer: Some(producer), ..NewBatch::default() }, 0);
    for record in records {
        builder.push(record.timestamp.expect("it has one"), &record.record);
    }
    let batch = builder.finish().expect("it is built").stamp(Offset(0), LeaderEpoch(0));
    BytesMut::from(&batch.bytes()[..])
}

#[tokio::test]
async fn built_batches_get_their_first_response_after_their_topic_changed() {
    for change in CHANGES {
        let engine = open().await;
        let (id, epoch) = engine.init_producer(&me()).await.expect("an id");
        let mut bytes = batch((id, epoch, Sequence(0)), &records());
        bytes.extend_from_slice(&batch((id, epoch, Sequence(2)), &records()));
        let first = send_batches(&engine, bytes.clone()).await.expect("taken");
        change.apply(&engine).await;
        let again = send_batches(&engine, bytes.clone()).await.expect(change.what);
        assert_eq!((places(&again), again.duplicate), (places(&first), true), "{}", change.what);
        assert_eq!(all_uncommitted(&engine).await, 4, "{}", change.what);
        // If new batches in the request are rejected, the error does not claim that nothing is stored.
        if change.what == "smaller records" {
            bytes.extend_from_slice(&batch((id, epoch, Sequence(4)), &records()));
            let refused = send_batches(&engine, bytes).await;
            assert_matches!(refused, Err(ProduceError::Incomplete(_)));
        }
    }
}

async fn send_batches(engine: &Engine, bytes: BytesMut) -> Result<Produced, ProduceError> {
    let request = BatchesRequest { partition: p(1), bytes, acks: Acks::All, expected_offset: None, transaction: None };
    engine.produce_batches(&me(), &name("t"), request).await
}

#[tokio::test]
async fn a_transaction_of_one_request_gets_its_first_response_after_its_topics_changed() {
    for change in CHANGES {
        let engine = open().await;
        let first = engine.execute_transaction(&me(), execute_request(1)).await.expect("done");
        change.apply(&engine).await;
        let again = engine.execute_transaction(&me(), execute_request(1)).await.expect(change.what);
        assert_eq!((again.records, again.duplicate), (first.records.clone(), true), "{}", change.what);
        let reused = engine.execute_transaction(&me(), execute_request(2)).await;
        assert_matches!(reused, Err(TransactionError::KeyReused));
        engine.delete_topic(&me(), &name("t")).await.expect("deleted");
        let again = engine.execute_transaction(&me(), execute_request(1)).await.expect("deleted");
        assert_eq!((again.records, again.duplicate), (first.records, true));
    }
    let engine = open().await;
    CHANGES[1].apply(&engine).await;
    let refused = engine.execute_transaction(&me(), execute_request(1)).await;
    assert_matches!(refused, Err(TransactionError::Produce { .. }), "it is new: {refused:?}");
}

fn execute_request(digest: u8) -> ExecuteRequest {
    ExecuteRequest {
        records: records().into_iter().map(|record| ExecuteRecord { topic: name("t"), record }).collect(),
        group_offsets: None,
        key: Some(("k".to_owned(), [digest; 32])),
        ..ExecuteRequest::default()
    }
}

#[tokio::test]
async fn a_keyless_record_gets_its_first_response_from_a_topic_that_is_compacted_now() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[]).await;
    let keyed = ProduceRequest { once: key("k"), ..request(vec![record("", "a")]) };
    let first = engine.produce(&me(), &name("t"), keyed.clone()).await.expect("taken");
    engine.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(1))]).await.expect("truncated");
    let config = set(&[("cleanup.policy", json!("compact"))]).into_iter().map(|(name, value)| (name, Some(value)));
    let change = AlterTopic { config: config.collect(), ..AlterTopic::default() };
    engine.alter_topic(&me(), &name("t"), change).await.expect("altered");
    let again = engine.produce(&me(), &name("t"), keyed).await.expect("it is stored");
    assert_eq!((places(&again), again.duplicate), (places(&first), true));
}

#[tokio::test]
async fn a_retry_with_an_expected_offset_needs_no_partition_if_the_topic_had_only_one() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[]).await;
    let request = ProduceRequest { once: key("k"), expected_offset: Some(Offset(0)), ..request(vec![record("", "a")]) };
    assert_eq!(offsets(&engine.produce(&me(), &name("t"), request.clone()).await.expect("taken")), [0]);
    let more = AlterTopic { partitions: Some(3), ..AlterTopic::default() };
    engine.alter_topic(&me(), &name("t"), more).await.expect("altered");
    let again = engine.produce(&me(), &name("t"), request).await.expect("it is stored");
    assert_eq!((offsets(&again), again.duplicate), (vec![0], true));
}

#[tokio::test]
async fn the_rest_of_a_request_is_checked_as_new_and_its_error_reports_the_stored_part() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 2, &[]).await;
    // The state after a crash between the appends to two partitions.
    send_with_key(&engine, vec![to(0, "long")]).await.expect("taken");
    let config = set(&[("max.message.bytes", json!(2))]).into_iter().map(|(name, value)| (name, Some(value)));
    let change = AlterTopic { config: config.collect(), ..AlterTopic::default() };
    engine.alter_topic(&me(), &name("t"), change).await.expect("altered");
    let refused = send_with_key(&engine, vec![to(0, "long"), to(1, "long")]).await;
    let Err(ProduceError::Incomplete(why)) = refused else { panic!("{refused:?}") };
    assert_matches!(&*why, ProduceError::Records(faults) if matches!(faults[..], [(1, RecordFault::TooLarge { .. })]));
    let whole = send_with_key(&engine, vec![to(0, "long"), to(1, "b")]).await.expect("the rest is short enough");
    assert_eq!((offsets(&whole), whole.duplicate), (vec![0, 0], false));
    assert_eq!((all(&engine, "t", 0, 0).await.len(), all(&engine, "t", 1, 0).await.len()), (1, 1));
}

async fn send_with_key(engine: &Engine, records: Vec<ProduceRecord>) -> Result<Produced, ProduceError> {
    engine.produce(&me(), &name("t"), ProduceRequest { once: key("k"), ..request(records) }).await
}

#[tokio::test]
async fn the_rest_of_a_request_is_rejected_if_each_remaining_partition_has_another_part() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 2, &[]).await;
    let send = async |records| engine.produce(&me(), &name("t"), keyed_request(records)).await.expect("taken").records;
    // The state after a crash between the appends to two partitions.
    send(vec![to(0, "b")]).await;
    let change = AlterTopic { partitions: Some(1), ..AlterTopic::default() };
    engine.alter_topic(&me(), &name("t"), change).await.expect("altered");
    for _ in 0..2 {
        let retried = send(vec![record("", "a"), record("", "b")]).await;
        let refused = retried[0].as_ref().expect_err("it is not stored");
        assert_matches!(**refused, StoreError::Occupied(_), "{refused}");
        assert_eq!(retried[1].as_ref().expect("it is stored").offset, Some(Offset(0)));
    }
    // An attempt whose partitions were selected while the other one was running.
    let both = keyed_request(vec![record("", "a"), record("", "b")]);
    let crossed = engine.produce_unchecked(&me(), &name("t"), both).await.expect("taken").records;
    assert!(crossed.iter().all(|record| matches!(record, Err(fault) if matches!(**fault, StoreError::OtherTry(_)))));
    assert_eq!(all(&engine, "t", 0, 0).await.len(), 1);
}

fn keyed_request(records: Vec<ProduceRecord>) -> ProduceRequest {
    ProduceRequest { once: key("k"), ..request(records) }
}

#[tokio::test]
async fn a_partly_compacted_request_is_not_stored_again_in_new_partitions() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[("cleanup.policy", json!("compact"))]).await;
    let keys = ["a", "b", "c", "d", "e", "f"];
    let stored = offsets(&send_once(&engine, key("k"), keys.map(|key| record(key, "old")).to_vec()).await);
    let change = AlterTopic { partitions: Some(3), may_move_keys: true, ..AlterTopic::default() };
    engine.alter_topic(&me(), &name("t"), change).await.expect("altered");
    // Some of its records are replaced by newer ones, then all.
    for replaced in [&keys[..2], &keys[..]] {
        send_once(
            &engine,
            Idempotence::No,
            replaced.iter().map(|key: &&str| ProduceRecord { partition: Some(p(0)), ..record(key, "new") }).collect(),
        )
        .await;
        engine.compact_topic(&me(), &name("t"), LONG, false).await.expect("compacted");
        let retried = send_once(&engine, key("k"), keys.map(|key| record(key, "old")).to_vec()).await;
        assert_eq!((offsets(&retried), retried.duplicate), (stored.clone(), true));
        assert!(all(&engine, "t", 1, 0).await.is_empty() && all(&engine, "t", 2, 0).await.is_empty());
    }
}

async fn send_once(engine: &Engine, once: Idempotence, records: Vec<ProduceRecord>) -> Produced {
    engine.produce(&me(), &name("t"), ProduceRequest { once, ..request(records) }).await.expect("taken")
}

/// A clock that advances with each read.
struct TickingClock(AtomicI64);

impl Clock for TickingClock {
    fn now(&self) -> Timestamp {
        Timestamp(self.0.fetch_add(1, Ordering::SeqCst))
    }

    fn tick(&self) -> Tick {
        Tick(0)
    }
}

#[tokio::test]
async fn a_retry_returns_the_timestamps_of_the_first_response_and_of_the_stored_records() {
    let (bench, _) = Bench::sim();
    let clock = Arc::new(TickingClock(AtomicI64::new(START.0)));
    let engine = Engine::open(EngineOptions { clock, ..bench.options() }).expect("the engine opens");
    create(&engine, "t", 1, &[]).await;
    let cases = [
        vec![record("", "a")],
        vec![record("", "a"), record("", "b")],
        vec![record_with_time(1_000_000), record("", "a"), record_with_time(0)],
    ];
    for (place, records) in cases.into_iter().enumerate() {
        let request = ProduceRequest { once: key(&place.to_string()), ..request(records) };
        let first = engine.produce(&me(), &name("t"), request.clone()).await.expect("taken");
        let again = engine.produce(&me(), &name("t"), request).await.expect("taken");
        assert_eq!((places(&again), again.duplicate), (places(&first), true), "{place}");
    }
}

fn record_with_time(ms: i64) -> ProduceRecord {
    ProduceRecord { timestamp: Some(Timestamp(START.0 + ms)), ..record("", "given") }
}

#[tokio::test]
async fn an_epoch_that_was_never_assigned_fences_no_producer() {
    let (bench, _) = Bench::sim();
    let day = std::time::Duration::from_secs(24 * 60 * 60);
    let mut engine = bench.open();
    create(&engine, "t", 1, &[]).await;
    let (id, epoch) = engine.init_producer(&me()).await.expect("an id");
    let numbered = |epoch, sequence| {
        let once = Idempotence::Producer { id, epoch, sequence: Sequence(sequence) };
        ProduceRequest { once, ..request(vec![to(0, "v")]) }
    };
    for round in 0..3 {
        for stolen in [ProducerEpoch(epoch.0 + 1), ProducerEpoch(i16::MAX)] {
            let refused = engine.produce(&me(), &name("t"), numbered(stolen, 0)).await;
            assert_matches!(refused, Err(ProduceError::UnknownProducer(..)));
            let bytes = batch((id, stolen, Sequence(0)), &records());
            let request =
                BatchesRequest { partition: p(0), bytes, acks: Acks::All, expected_offset: None, transaction: None };
            let refused = engine.produce_batches(&me(), &name("t"), request).await;
            assert_matches!(refused, Err(ProduceError::Batch { .. }));
        }
        let produced = engine.produce(&me(), &name("t"), numbered(epoch, round)).await.expect("taken");
        let fault = produced.records[0].as_ref().err();
        assert!(fault.is_none(), "round {round}: {fault:?}");
        // The partition forgets its producers, and then the broker restarts.
        if round == 1 {
            bench.clock.advance(i64::try_from(day.as_millis()).expect("small") + 1);
            engine.run_maintenance().await;
        }
        engine.close().await.expect("closed");
        engine = bench.open();
    }
    let late = engine.produce(&me(), &name("t"), numbered(epoch, 9)).await.expect("taken");
    let fault = late.records[0].as_ref().expect_err("a gap");
    assert_matches!(
        &**fault,
        StoreError::Partition(PartitionError::Rejected(AppendError::OutOfOrderSequence { .. })),
        "{fault}"
    );
}
