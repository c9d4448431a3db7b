//! Compaction together with other requests for it, topic deletion, shutdown and idempotent appends.

use std::assert_matches;
use std::time::Duration;

use levada_engine::{AlterTopic, Engine, Idempotence, ProduceRecord, ProduceRequest, TopicError};
use levada_harness::{Bench, Gate, LONG, all, create, me, name, offsets, p, produce, record, request, until};
use levada_model::{ProducerEpoch, Sequence};
use serde_json::json;

use super::{compact, compacted_topic, store, try_compact};

/// An engine whose cleaner is blocked in a pass over partition 0, before its copy is synced.
async fn in_a_pass(partitions: u32) -> (Gate, levada_log::SimStorage, Engine) {
    let (bench, disk) = Bench::sim();
    let gate = Gate::before(disk.clone());
    let engine = bench.with(gate.clone()).open();
    let config = [("segment.bytes", json!(1_024)), ("min.cleanable.dirty.ratio", json!(1))];
    compacted_topic(&engine, "t", partitions, &config).await;
    let value = "v".repeat(300);
    for _ in 0..12 {
        produce(&engine, "t", vec![ProduceRecord { partition: Some(p(0)), ..record("k", &value) }]).await;
    }
    gate.shut_for_copies();
    let asked = try_compact(&engine, "t", Duration::ZERO).await.expect("it is asked for");
    assert!(!asked.is_done && asked.partitions.is_empty());
    gate.until_waiting(1).await;
    (gate, disk, engine)
}

#[tokio::test]
async fn requests_for_compaction_need_not_wait_and_share_a_pass() {
    let (gate, _, engine) = in_a_pass(1).await;
    let before = engine.stats().compaction_passes;
    let mut asking = tokio::task::JoinSet::new();
    for _ in 0..5 {
        let engine = engine.clone();
        asking.spawn(async move { try_compact(&engine, "t", LONG).await.expect("it is compacted").is_done });
    }
    let vanished = {
        let engine = engine.clone();
        tokio::spawn(async move { try_compact(&engine, "t", LONG).await.map(|_| ()) })
    };
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
    vanished.abort();
    let short = try_compact(&engine, "t", Duration::from_millis(1)).await.expect("asked");
    assert!(!short.is_done && short.partitions.is_empty(), "the pass continues");
    gate.open();
    assert!(asking.join_all().await.into_iter().all(|done| done));
    assert_eq!(engine.stats().compaction_passes - before, 2, "the one that ran, and one for all who asked meanwhile");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn appends_and_reads_do_not_wait_for_a_pass() {
    let (gate, _, engine) = in_a_pass(1).await;
    assert_eq!(all(&engine, "t", 0, 0).await.len(), 12);
    store(&engine, "t", &[("k", "v")]).await;
    create(&engine, "cached", 1, &[("durability", json!("page-cache"))]).await;
    produce(&engine, "cached", vec![record("k", "v")]).await;
    gate.open();
    compact(&engine, "t").await;
    assert_eq!(all(&engine, "t", 0, 0).await, [(12, "v".to_owned())]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn appends_run_between_the_segment_swaps_of_a_pass() {
    const SEGMENTS: usize = 16;
    for durability in ["fsync", "page-cache"] {
        let (bench, disk) = Bench::sim();
        let gate = Gate::before(disk.clone());
        let engine = bench.with(gate.clone()).open();
        let config = [
            ("segment.bytes", json!(1_024)),
            ("min.cleanable.dirty.ratio", json!(1)),
            ("durability", json!(durability)),
        ];
        compacted_topic(&engine, "t", 1, &config).await;
        // Each segment keeps one record, which alone fills a new segment.
        let long = "v".repeat(700);
        let short = "v".repeat(200);
        for segment in 0..SEGMENTS {
            store(&engine, "t", &[(&format!("k{segment}"), &long), ("k", &short)]).await;
        }
        gate.shut_for_swaps();
        let asked = try_compact(&engine, "t", Duration::ZERO).await.expect("it is asked for");
        assert!(!asked.is_done);
        gate.until_waiting(1).await;
        let mut appending = {
            let engine = engine.clone();
            tokio::spawn(async move { store(&engine, "t", &[("new", "in between")]).await })
        };
        // The append runs in the first turn after it arrives.
        let mut turns = 0;
        while tokio::time::timeout(Duration::from_millis(300), &mut appending).await.is_err() {
            turns += 1;
            assert!(turns < SEGMENTS, "it does not wait for the whole pass");
            gate.let_one_swap_go().await;
        }
        gate.until_waiting(1).await;
        assert_eq!(engine.stats().compaction_passes, 0, "segments are still to be put in place");
        gate.open();
        compact(&engine, "t").await;
        let kept: Vec<_> = all(&engine, "t", 0, 0).await.into_iter().map(|(at, _)| at).collect();
        assert_eq!(kept, (0..32).step_by(2).chain([31, 32]).collect::<Vec<_>>(), "{durability}");
        engine.close().await.expect("closed");
        assert_eq!(all(&bench.with(disk.clone()).open(), "t", 0, 0).await.len(), kept.len(), "also after a restart");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topic_deletion_and_shutdown_end_the_pass_and_remove_its_files() {
    for closes in [false, true] {
        let (gate, disk, engine) = in_a_pass(1).await;
        let asked = {
            let engine = engine.clone();
            tokio::spawn(async move { try_compact(&engine, "t", LONG).await })
        };
        tokio::task::yield_now().await;
        let ending = {
            let engine = engine.clone();
            tokio::spawn(async move {
                if closes {
                    engine.close().await.expect("closed cleanly");
                } else {
                    engine.delete_topic(&me(), &name("t")).await.expect("deleted");
                }
            })
        };
        until("it is ending", async || {
            let gone = engine.describe_topic(&me(), &name("t")).is_err();
            gone || engine.health() == levada_engine::Health::Closing
        })
        .await;
        gate.open();
        ending.await.expect("no panic");
        match asked.await.expect("no panic") {
            Err(TopicError::Closing) => assert!(closes),
            Err(TopicError::NotFound(_)) => assert!(!closes),
            // The pass may have finished before the deletion or shutdown.
            Ok(compacted) => assert!(compacted.is_done),
            Err(other) => panic!("{other:?}"),
        }
        let left: Vec<_> =
            disk.paths().into_iter().filter(|path| path.contains("clean") || path.contains("swap")).collect();
        assert_eq!(left.len(), usize::from(closes), "the clean-shutdown marker alone: {left:?}");
        assert_eq!(engine.stats().compaction_failures, 0, "that is no failure");
    }
}

#[tokio::test]
async fn a_partition_dropped_during_a_pass_is_omitted_and_the_others_are_reported() {
    let (gate, _, engine) = in_a_pass(2).await;
    let asked = {
        let engine = engine.clone();
        tokio::spawn(async move { try_compact(&engine, "t", LONG).await })
    };
    tokio::task::yield_now().await;
    // It is empty.
    let change = AlterTopic { partitions: Some(1), may_move_keys: true, ..AlterTopic::default() };
    engine.alter_topic(&me(), &name("t"), change).await.expect("altered");
    gate.open();
    let compacted = asked.await.expect("no panic").expect("it is compacted");
    assert!(compacted.is_done);
    assert_eq!(compacted.partitions.iter().map(|done| done.partition).collect::<Vec<_>>(), [p(0)]);
}

#[tokio::test]
async fn a_dropped_engine_swaps_no_more_segments() {
    let (gate, disk, engine) = in_a_pass(1).await;
    let before = segment_files(&disk);
    drop(engine);
    gate.open();
    until("the copy is gone", async || !disk.paths().iter().any(|path| path.contains(".cleaned"))).await;
    assert!(segment_files(&disk) == before, "the next engine is alone with the log");
}

fn segment_files(disk: &levada_log::SimStorage) -> Vec<(String, Vec<u8>)> {
    let paths = disk.paths().into_iter().filter(|path| path.ends_with(".log"));
    paths.map(|path| (path.clone(), disk.contents(&path))).collect::<Vec<_>>()
}

#[tokio::test]
async fn compaction_of_a_topic_with_another_policy_is_rejected() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[]).await;
    assert_matches!(try_compact(&engine, "t", LONG).await, Err(TopicError::NotCompacted(_)));
    assert_matches!(try_compact(&engine, "u", LONG).await, Err(TopicError::NotFound(_)));
    assert_matches!(try_compact(&engine, "__audit", LONG).await, Err(TopicError::Internal(_)));
    assert!(engine.topic_compaction(&me(), &name("t")).await.expect("there").is_empty());
    engine.close().await.expect("closed");
    compacted_topic(&bench.open(), "u", 3, &[]).await;
    let engine = bench.open();
    let done = compact(&engine, "u").await;
    assert_eq!(
        done.partitions.iter().map(|done| (done.partition, done.before_bytes)).collect::<Vec<_>>(),
        [(p(0), 0), (p(1), 0), (p(2), 0)]
    );
}

#[tokio::test]
async fn duplicates_are_recognised_after_compaction_and_a_restart() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    compacted_topic(&engine, "t", 1, &[("segment.bytes", json!(1_024))]).await;
    let (id, epoch) = engine.init_producer(&me()).await.expect("an id");
    let sequenced = |sequence: i32| {
        let mut record = record("k", &"v".repeat(200));
        record.partition = Some(p(0));
        let once = Idempotence::Producer { id, epoch: ProducerEpoch(epoch.0), sequence: Sequence(sequence) };
        ProduceRequest { once, ..request(vec![record]) }
    };
    let first = offsets(&send(&engine, keyed_request("first")).await);
    let mut given = Vec::new();
    for sequence in 0..10 {
        given.extend(offsets(&send(&engine, sequenced(sequence)).await));
    }
    compact(&engine, "t").await;
    assert_eq!(all(&engine, "t", 0, 0).await.len(), 1, "their records are gone");
    let check = async |engine: &Engine| {
        let again = send(engine, keyed_request("first")).await;
        assert_eq!((again.duplicate, offsets(&again)), (true, first.clone()));
        for sequence in 5..10 {
            let again = send(engine, sequenced(sequence)).await;
            assert_eq!((again.duplicate, offsets(&again)[0]), (true, given[usize::try_from(sequence).expect("small")]));
        }
    };
    check(&engine).await;
    engine.close().await.expect("closed");
    let engine = bench.open();
    check(&engine).await;
    compact(&engine, "t").await;
    drop(engine);
    let engine = bench.open();
    check(&engine).await;
    assert!(!send(&engine, sequenced(10)).await.duplicate, "and continues");
}

fn keyed_request(value: &str) -> ProduceRequest {
    ProduceRequest {
        once: Idempotence::Key { key: value.to_owned(), body_digest: [7; 32] },
        ..request(vec![record("k", value)])
    }
}

async fn send(engine: &Engine, request: ProduceRequest) -> levada_engine::Produced {
    engine.produce(&me(), &name("t"), request).await.expect("judged")
}
