//! Compacted topics reject records without a key, and a topic that has such records cannot become compacted.

use std::assert_matches;
use std::collections::BTreeMap;

use bytes::BytesMut;
use levada_engine::{
    Acks, AlterTopic, BatchesRequest, Engine, PartitionError, ProduceError, RecordFault, StartPosition, StoreError,
    TopicDescription, TopicError,
};
use levada_harness::{Bench, START, all, create, fetch, me, name, offsets, p, produce, record, request, to};
use levada_log::{BatchBuilder, NewBatch};
use levada_model::{Compression, Offset, Record};
use serde_json::json;
use tokio::task::JoinSet;

use super::{compact, compacted_topic, tombstone};

async fn switch(engine: &Engine, topic: &str, policy: &str) -> Result<TopicDescription, TopicError> {
    let config = BTreeMap::from([("cleanup.policy".to_owned(), Some(json!(policy)))]);
    engine.alter_topic(&me(), &name(topic), AlterTopic { config, ..AlterTopic::default() }).await
}

fn batch(compression: Compression, keys: &[Option<&'static str>]) -> BytesMut {
    let mut builder = BatchBuilder::new(NewBatch { compression, ..NewBatch::default() }, 0);
    for key in keys {
        builder.push(START, &Record { key: key.map(Into::into), value: Some("v".into()), headers: Vec::new() });
    }
    let batch = builder.finish().expect("it is built").stamp(Offset(0), levada_model::LeaderEpoch(0));
    BytesMut::from(&batch.bytes()[..])
}

#[tokio::test]
async fn a_record_without_a_key_is_rejected_with_its_index_and_nothing_is_stored() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    compacted_topic(&engine, "t", 2, &[]).await;
    let refused = engine.produce(&me(), &name("t"), request(vec![record("", "x")])).await;
    assert_matches!(refused, Err(ProduceError::Records(faults)) if faults == [(0, RecordFault::NoKey)]);
    let three = vec![record("a", "1"), record("", "2"), record("b", "3")];
    let refused = engine.produce(&me(), &name("t"), request(three)).await;
    assert_matches!(refused, Err(ProduceError::Records(faults)) if faults == [(1, RecordFault::NoKey)]);
    for compression in [Compression::None, Compression::Lz4] {
        let mut bytes = batch(compression, &[Some("a")]);
        bytes.extend_from_slice(&batch(compression, &[Some("a"), None]));
        let batches =
            BatchesRequest { partition: p(0), bytes, acks: Acks::All, expected_offset: None, transaction: None };
        let refused = engine.produce_batches(&me(), &name("t"), batches).await;
        assert_matches!(refused, Err(ProduceError::NoKey { batch: 1, record: 1 }));
    }
    assert_eq!(engine.stats().appended_records, 0);
    let mut empty_key = to(0, "x");
    empty_key.record.key = Some(bytes::Bytes::new());
    let mut deletion = tombstone("k");
    deletion.partition = Some(p(0));
    offsets(&produce(&engine, "t", vec![empty_key, deletion]).await);
    compact(&engine, "t").await;
    assert_eq!(all(&engine, "t", 0, 0).await.len(), 2, "an empty key is a key");
}

#[tokio::test]
async fn a_topic_with_keyless_records_cannot_become_compacted_and_the_first_is_named() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 2, &[]).await;
    produce(&engine, "t", vec![keyed_record("a"), keyed_record("b")]).await;
    produce(&engine, "t", vec![keyed_record("a"), to(1, "no key"), to(1, "no key")]).await;
    let before = engine.describe_topic(&me(), &name("t")).expect("there");
    for policy in ["compact", "compact,delete"] {
        let refused = switch(&engine, "t", policy).await.expect_err("it is not switched");
        let TopicError::Keyless { partition, offset, .. } = &refused else { panic!("{refused}") };
        assert_eq!((*partition, *offset), (p(1), Offset(3)));
        let text = refused.to_string();
        assert!(text.contains("partition 1") && text.contains("offset 3"), "{text}");
    }
    assert_eq!(engine.describe_topic(&me(), &name("t")).expect("there"), before, "nothing was changed");
    offsets(&produce(&engine, "t", vec![to(0, "still taken"), to(1, "still taken")]).await);
    engine.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(1)), (p(1), Offset(6))]).await.expect("truncated");
    produce(&engine, "t", vec![keyed_record("a"), keyed_record("a")]).await;
    let switched = switch(&engine, "t", "compact").await.expect("nothing without a key is left");
    assert_eq!(switched.config["cleanup.policy"], json!("compact"));
    let refused = engine.produce(&me(), &name("t"), request(vec![to(0, "x")])).await;
    assert_matches!(refused, Err(ProduceError::Records(_)));
    compact(&engine, "t").await;
    assert_eq!(all(&engine, "t", 1, 6).await, [(7, "x".to_owned())]);
    switch(&engine, "t", "delete").await.expect("the way back is free");
    offsets(&produce(&engine, "t", vec![to(0, "taken again")]).await);
}

fn keyed_record(key: &str) -> levada_engine::ProduceRecord {
    levada_engine::ProduceRecord { partition: Some(p(1)), ..record(key, "x") }
}

#[tokio::test]
async fn a_change_that_is_rejected_for_another_reason_leaves_the_partitions_as_they_were() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[]).await;
    let config = BTreeMap::from([("cleanup.policy".to_owned(), Some(json!("compact")))]);
    let change = AlterTopic { config, partitions: Some(0), ..AlterTopic::default() };
    let refused = engine.alter_topic(&me(), &name("t"), change.clone()).await;
    assert_matches!(refused, Err(TopicError::PartitionCount { .. }));
    let stale = AlterTopic { partitions: None, if_version: Some(7), ..change };
    let refused = engine.alter_topic(&me(), &name("t"), stale).await;
    assert_matches!(refused, Err(TopicError::VersionMismatch { .. }));
    offsets(&produce(&engine, "t", vec![to(0, "still taken")]).await);
}

/// Either the change of the policy or the record without a key succeeds, never both.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn producers_that_race_with_a_policy_change_never_store_a_keyless_record_after_it() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    let mut switched = 0;
    let mut refused = 0;
    for round in 0..200 {
        let topic = format!("t{round}");
        let policy = [("durability", json!(if round % 2 == 0 { "fsync" } else { "page-cache" }))];
        create(&engine, &topic, 1, &policy).await;
        let mut producers = JoinSet::new();
        for producer in 0..3 {
            let engine = engine.clone();
            let topic = name(&topic);
            producers.spawn(async move {
                for i in 0..=(round % 5) {
                    let key = if producer == 0 && i == round % 5 { "" } else { "k" };
                    match engine.produce(&me(), &topic, request(vec![record(key, "v")])).await {
                        Err(ProduceError::Records(faults)) => {
                            assert!(key.is_empty() && faults == [(0, RecordFault::NoKey)])
                        }
                        Err(other) => panic!("{other}"),
                        Ok(produced) => match &produced.records[0] {
                            Ok(_) => (),
                            Err(fault) => {
                                assert!(
                                    key.is_empty()
                                        && matches!(**fault, StoreError::Partition(PartitionError::Keyless(_))),
                                    "{fault}"
                                );
                            }
                        },
                    }
                }
            });
        }
        let result = switch(&engine, &topic, "compact").await;
        producers.join_all().await;
        let stored = keyless(&engine, &topic).await;
        match result {
            Ok(_) => {
                switched += 1;
                assert_eq!(stored, None, "round {round}");
            }
            Err(TopicError::Keyless { offset, .. }) => {
                refused += 1;
                assert_eq!(stored, Some(offset), "round {round}");
            }
            Err(other) => panic!("{other}"),
        }
    }
    assert!(switched > 0 && refused > 0, "{switched} switched, {refused} refused");
}

async fn keyless(engine: &Engine, topic: &str) -> Option<Offset> {
    let fetched = fetch(engine, topic, 0, StartPosition::Earliest).await.expect("a read");
    let mut records = fetched.records().map(|record| record.expect("sound"));
    records.find(|record| record.record.key.is_none()).map(|record| record.offset)
}

#[tokio::test]
async fn a_policy_change_waits_for_a_running_append() {
    use levada_harness::Gate;
    let (bench, disk) = Bench::sim();
    let gate = Gate::before(disk);
    let engine = bench.with(gate.clone()).open();
    create(&engine, "t", 1, &[]).await;
    produce(&engine, "t", vec![record("k", "v")]).await;
    gate.shut();
    let other = engine.clone();
    let topic = name("t");
    let append = tokio::spawn(async move { other.produce(&me(), &topic, request(vec![record("", "v")])).await });
    gate.until_waiting(1).await;
    let other = engine.clone();
    let altering = tokio::spawn(async move { switch(&other, "t", "compact").await });
    tokio::task::yield_now().await;
    gate.open();
    let produced = append.await.expect("no panic").expect("taken");
    assert!(produced.records[0].is_ok());
    let refused = altering.await.expect("no panic").expect_err("it came first");
    assert_matches!(refused, TopicError::Keyless { offset: Offset(1), .. }, "{refused}");
}

#[tokio::test]
async fn concurrent_policy_changes_scan_the_topic_once() {
    use levada_harness::Gate;
    let (bench, disk) = Bench::sim();
    let gate = Gate::before(disk);
    let engine = bench.with(gate.clone()).open();
    for topic in ["one", "many"] {
        create(&engine, topic, 1, &[]).await;
        for _ in 0..50 {
            produce(&engine, topic, vec![record("k", "v")]).await;
        }
    }
    gate.take_log_reads();
    switch(&engine, "one", "compact").await.expect("all have keys");
    let reads = gate.take_log_reads();
    gate.shut_for_reads();
    let mut switches = JoinSet::new();
    for _ in 0..5 {
        let engine = engine.clone();
        switches.spawn(async move { switch(&engine, "many", "compact").await.map(|_| ()) });
    }
    gate.until_waiting(1).await;
    // A change of other settings does not wait for the scan.
    let config = BTreeMap::from([("retention.ms".to_owned(), Some(json!(1_000_000)))]);
    let change = AlterTopic { config, ..AlterTopic::default() };
    engine.alter_topic(&me(), &name("many"), change).await.expect("altered meanwhile");
    gate.open();
    assert!(switches.join_all().await.iter().all(Result::is_ok));
    assert_eq!(gate.take_log_reads(), reads, "the others found it done");
}
