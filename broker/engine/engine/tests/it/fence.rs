//! A disk that fails: the directory is fenced, reads continue up to what was synced, and a restart recovers. After a
//! full disk no restart is needed.

use std::assert_matches;

use levada_engine::{
    Engine, FenceError, GroupError, Health, Idempotence, OffsetCommit, PartitionError, ProduceRequest, StartPosition,
    StoreError, TopicError,
};
use levada_harness::{Bench, all, create, fetch, me, name, offsets, p, produce, record, request, until};
use levada_log::SimStorage;
use levada_model::{GroupName, Offset};
use serde_json::json;

/// The error of a produce request, and whether its records may be stored anyway.
async fn fenced(engine: &Engine, topic: &str) -> bool {
    let produced = engine.produce(&me(), &name(topic), request(vec![record("", "lost")])).await.expect("taken");
    let fault = produced.records[0].as_ref().expect_err("the disk fails").clone();
    let StoreError::Partition(PartitionError::Fenced(FenceError { reason, possible })) = &*fault else {
        panic!("{fault}")
    };
    assert_eq!(engine.health(), Health::Fenced { reason: reason.to_string() });
    *possible
}

async fn two_topics(bench: &Bench, disk: &SimStorage) -> Engine {
    let engine = bench.with(disk.clone()).open();
    create(&engine, "t", 1, &[]).await;
    create(&engine, "u", 1, &[("durability", json!("page-cache"))]).await;
    for topic in ["t", "u"] {
        // The second append waits for the zeros that are written after the first, so the disk fails only after them.
        for value in ["kept", "kept too"] {
            produce(&engine, topic, vec![record("", value)]).await;
        }
    }
    engine
}

async fn only_reads_go_on(engine: &Engine) {
    for topic in ["t", "u"] {
        assert!(!fenced(engine, topic).await, "refused before anything was written");
        assert_eq!(all(engine, topic, 0, 0).await, [(0, "kept".to_owned()), (1, "kept too".to_owned())]);
        let fetched = fetch(engine, topic, 0, StartPosition::Earliest).await.expect("a read");
        assert_eq!(fetched.high_watermark.0, 2);
    }
    let refused = engine.delete_topic(&me(), &name("t")).await.expect_err("no changes");
    assert_matches!(refused, TopicError::Fenced(FenceError { possible: false, .. }));
    let commit = OffsetCommit { topic: name("t"), partition: p(0), offset: StartPosition::Earliest };
    let group = GroupName::new("g").expect("a group");
    let refused = engine.commit_group_offsets(&me(), &group, vec![commit], false).await.expect_err("no commits");
    assert_matches!(refused, GroupError::Fenced(FenceError { possible: false, .. }));
    engine.run_maintenance().await;
    assert!(engine.close().await.is_err(), "it is not clean");
}

#[tokio::test]
async fn a_failed_sync_fences_the_directory_until_a_restart() {
    let (bench, disk) = Bench::sim();
    let engine = two_topics(&bench, &disk).await;
    disk.fail_sync(true);
    assert!(fenced(&engine, "t").await, "it was handed to the disk");
    // The sync is never retried, though it would work now.
    disk.fail_sync(false);
    only_reads_go_on(&engine).await;

    let disk = disk.restart();
    let engine = bench.with(disk).open();
    assert_eq!(engine.health(), Health::Serving);
    let next = offsets(&produce(&engine, "t", vec![record("", "new")]).await)[0];
    assert!([2, 3].contains(&next), "what was possible may have come back");
    assert_eq!(all(&engine, "t", 0, 0).await[0], (0, "kept".to_owned()));
}

#[tokio::test]
async fn writes_succeed_without_a_restart_when_a_full_disk_has_space_again() {
    let (bench, disk) = Bench::sim();
    let engine = two_topics(&bench, &disk).await;
    let once = Idempotence::Key { key: "k".to_owned(), body_digest: [1; 32] };
    let keyed = || ProduceRequest { once: once.clone(), ..request(vec![record("", "once")]) };
    for topic in ["u", "t"] {
        disk.set_free_bytes(10);
        let big = "x".repeat(100_000);
        let produced = engine.produce(&me(), &name(topic), request(vec![record("", &big)])).await.expect("taken");
        let fault = produced.records[0].as_ref().expect_err("the disk is full").clone();
        assert_matches!(
            &*fault,
            StoreError::Partition(PartitionError::Fenced(FenceError { possible: true, .. })),
            "{fault}"
        );
        engine.run_maintenance().await;
        assert_matches!(engine.health(), Health::Fenced { .. }, "it is full still");
        let refused = engine.produce(&me(), &name(topic), keyed()).await.expect("taken");
        assert!(refused.records[0].is_err());
        assert_eq!(all(&engine, topic, 0, 0).await.len(), 2, "reads continue");

        disk.set_free_bytes(8 << 20);
        engine.run_maintenance().await;
        assert_eq!(engine.health(), Health::Serving);
        for duplicate in [false, true] {
            let produced = engine.produce(&me(), &name(topic), keyed()).await.expect("taken");
            assert_eq!((offsets(&produced), produced.duplicate), (vec![2], duplicate), "the torn end was cut");
        }
        assert_eq!(all(&engine, topic, 0, 0).await[2], (2, "once".to_owned()));
    }
    let commit = OffsetCommit { topic: name("t"), partition: p(0), offset: StartPosition::Earliest };
    let group = GroupName::new("g").expect("a group");
    engine.commit_group_offsets(&me(), &group, vec![commit], false).await.expect("coordinators write too");
    engine.close().await.expect("clean");
    assert_eq!(all(&bench.with(disk).open(), "u", 0, 0).await.len(), 3);
}

#[tokio::test]
async fn deleting_a_topic_frees_space_on_a_full_disk_also_after_a_restart() {
    for restarts in [false, true] {
        let (bench, mut disk) = Bench::sim();
        let mut engine = two_topics(&bench, &disk).await;
        let big = "x".repeat(900_000);
        for _ in 0..3 {
            produce(&engine, "u", vec![record("", &big)]).await;
        }
        disk.set_free_bytes(0);
        let produced = engine.produce(&me(), &name("u"), request(vec![record("", &big)])).await.expect("taken");
        assert!(produced.records[0].is_err());
        if restarts {
            disk = disk.restart();
            disk.set_free_bytes(0);
            engine = bench.with(disk.clone()).open();
        }
        engine.delete_topic(&me(), &name("u")).await.expect("it frees space");
        assert_eq!(engine.health(), Health::Serving);
        produce(&engine, "t", vec![record("", &big)]).await;
        create(&engine, "u", 1, &[]).await;
    }
}

#[tokio::test]
async fn retention_continues_while_the_disk_is_full() {
    let (bench, disk) = Bench::sim();
    let engine = bench.with(disk.clone()).open();
    create(&engine, "t", 1, &[("retention.ms", json!(60_000)), ("segment.ms", json!(1_000))]).await;
    let big = "x".repeat(900_000);
    for _ in 0..4 {
        produce(&engine, "t", vec![record("", &big)]).await;
        bench.clock.advance(2_000);
        engine.run_maintenance().await;
    }
    disk.set_free_bytes(0);
    let produced = engine.produce(&me(), &name("t"), request(vec![record("", &big)])).await.expect("taken");
    assert!(produced.records[0].is_err());
    bench.clock.advance(60_000);
    engine.run_maintenance().await;
    assert_eq!(engine.health(), Health::Serving);
    assert_eq!(offsets(&produce(&engine, "t", vec![record("", &big)]).await), [4]);
}

#[tokio::test]
async fn a_disk_that_fails_in_maintenance_fences_the_directory() {
    let (bench, disk) = Bench::sim();
    let engine = two_topics(&bench, &disk).await;
    disk.fail_sync(true);
    engine.run_maintenance().await;
    assert_matches!(engine.health(), Health::Fenced { .. }, "the page-cache topic was to be flushed");
    assert!(!fenced(&engine, "u").await);
}

#[tokio::test]
async fn metadata_that_cannot_be_written_change_nothing_and_fence() {
    let (bench, disk) = Bench::sim();
    let engine = two_topics(&bench, &disk).await;
    disk.fail_sync(true);
    let new = levada_engine::CreateTopic { name: name("new"), partitions: 1, config: Default::default() };
    let refused = engine.create_topic(&me(), new).await.expect_err("no changes");
    assert_matches!(refused, TopicError::Fenced(FenceError { possible: true, .. }), "it may show after a restart");
    assert!(engine.describe_topic(&me(), &name("new")).is_err());
    assert!(!fenced(&engine, "t").await);
}

#[tokio::test]
async fn a_panic_in_an_owner_fences_the_directory_and_fails_waiting_requests() {
    let (bench, disk) = Bench::sim();
    let gate = levada_harness::Gate::before(disk);
    let engine = bench.with(gate.clone()).open();
    create(&engine, "t", 1, &[]).await;
    create(&engine, "u", 1, &[]).await;
    produce(&engine, "t", vec![record("", "kept")]).await;
    gate.break_writes();
    let produced = engine.produce(&me(), &name("t"), request(vec![record("", "lost")])).await.expect("taken");
    let fault = produced.records[0].as_ref().expect_err("its effect before the panic is unknown");
    assert_matches!(
        **fault,
        StoreError::Partition(PartitionError::Fenced(FenceError { possible: true, .. })),
        "{fault}"
    );
    until("it is fenced", async || engine.health() != Health::Serving).await;
    for topic in ["t", "u"] {
        assert!(!fenced(&engine, topic).await);
    }
    assert_eq!(all(&engine, "t", 0, 0).await.len(), 1);
    assert!(engine.close().await.is_err(), "and closing does not wait for it either");
}

#[tokio::test]
async fn without_file_descriptors_a_produce_is_rejected_and_nothing_is_fenced() {
    let (bench, disk) = Bench::sim();
    let engine = bench.open();
    create(&engine, "old", 1, &[]).await;
    create(&engine, "new", 1, &[("durability", json!("page-cache"))]).await;
    produce(&engine, "old", vec![record("", "kept")]).await;
    for _ in 0..2 {
        engine.run_maintenance().await;
    }
    disk.set_open_files_max(0);
    for topic in ["old", "new"] {
        let produced = engine.produce(&me(), &name(topic), request(vec![record("", "later")])).await.expect("taken");
        let fault = produced.records[0].as_ref().expect_err("no file can be opened");
        assert_matches!(**fault, StoreError::Partition(PartitionError::OutOfFiles(_)), "{fault}");
    }
    let truncated = engine.truncate_topic(&me(), &name("old"), vec![(p(0), Offset(1))]).await;
    assert_matches!(truncated, Err(TopicError::OutOfFiles));
    bench.clock.advance(60_000);
    engine.run_maintenance().await;
    assert_eq!(engine.health(), Health::Serving);
    disk.heal();
    assert_eq!(offsets(&produce(&engine, "old", vec![record("", "later")]).await), [1]);
    assert_eq!(offsets(&produce(&engine, "new", vec![record("", "later")]).await), [0]);
    engine.close().await.expect("clean");
}

#[test]
fn a_fence_keeps_the_form_that_nodes_of_older_releases_send() {
    let json = r#"{"Fenced":{"reason":"the disk is full","possible":true}}"#;
    let error: GroupError = serde_json::from_str(json).expect("an error");
    assert_eq!(error.to_string(), "groups cannot be changed now: the disk is full");
    assert_eq!(serde_json::to_string(&error).expect("JSON"), json);
}
