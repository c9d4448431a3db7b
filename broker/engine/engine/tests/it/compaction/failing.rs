//! A failed compaction delays the compaction of its partition, and has no other effect.

use std::assert_matches;

use levada_engine::{Engine, EngineOptions, FenceError, Health, OffsetCommit, StartPosition, TopicError};
use levada_harness::{Bench, LONG, START, all, create, fetch, me, name, p, produce, record, values};
use levada_log::{Damage, SimStorage};
use levada_model::{GroupName, Offset, Timestamp};
use serde_json::json;

use super::{compact, compacted_topic, state, store, try_compact};

const VALUE: &str = "a value of some length, so that segments are full after a few of them, and another few words";

/// Two topics with some sealed segments to clean.
async fn two_topics(bench: &Bench, disk: &SimStorage) -> Engine {
    let engine = bench.with(disk.clone()).open();
    for topic in ["t", "u"] {
        compacted_topic(&engine, topic, 1, &[("segment.bytes", json!(1_024))]).await;
        for i in 0..20 {
            store(&engine, topic, &[(if i % 5 == 0 { "a" } else { "b" }, &format!("{VALUE} {topic} {i}"))]).await;
        }
    }
    engine
}

/// The first segment that holds a value of topic `t`.
fn a_segment(disk: &SimStorage) -> (String, u64) {
    a_segment_with(disk, &format!("{VALUE} t 3"))
}

/// The first segment that holds a value, and where.
fn a_segment_with(disk: &SimStorage, needle: &str) -> (String, u64) {
    let mut logs: Vec<_> = disk.paths().into_iter().filter(|path| path.ends_with(".log")).collect();
    logs.sort();
    let found = logs.into_iter().find_map(|path| {
        let bytes = disk.contents(&path);
        let at = bytes.windows(needle.len()).position(|window| window == needle.as_bytes())?;
        Some((path, at as u64))
    });
    found.expect("the value is stored")
}

fn unfinished(disk: &SimStorage) -> Vec<String> {
    disk.paths().into_iter().filter(|path| path.contains(".cleaned") || path.contains(".swap")).collect()
}

#[tokio::test]
async fn a_damaged_segment_stops_only_its_own_topic_is_reported_and_recovers_after_a_repair() {
    let (bench, disk) = Bench::sim();
    let engine = two_topics(&bench, &disk).await;
    let (segment, at) = a_segment(&disk);
    disk.corrupt(&segment, at, 0x20);
    engine.run_compaction();
    assert_eq!((engine.stats().compaction_failures, engine.stats().compaction_failing), (1, 1));
    assert!(all(&engine, "u", 0, 0).await.len() < 20, "the other topic continues");
    let failure = state(&engine, "t").await.failure.expect("it is shown");
    assert!(failure.reason.contains("offsets 3 to 4 are damaged"), "{failure:?}");
    assert_eq!((failure.since, failure.retry_at), (START, Timestamp(START.0 + 1_000)));
    assert!(state(&engine, "u").await.failure.is_none());
    assert_eq!(engine.health(), Health::Serving);
    let asked = try_compact(&engine, "t", LONG).await.expect_err("nor when it is asked for");
    assert_matches!(&asked, TopicError::Damaged { partition, .. } if *partition == p(0), "{asked}");
    // The cleaner retries with exponential backoff.
    let mut failures = engine.stats().compaction_failures;
    for pause in [2_000, 4_000, 8_000] {
        bench.clock.advance(pause - 1);
        engine.run_compaction();
        assert_eq!(engine.stats().compaction_failures, failures, "not yet");
        bench.clock.advance(1);
        engine.run_compaction();
        failures += 1;
        assert_eq!(engine.stats().compaction_failures, failures);
    }
    assert_eq!(state(&engine, "t").await.failure.expect("still").since, START);
    produce(&engine, "t", vec![record("a", "appends go on")]).await;
    disk.corrupt(&segment, at, 0x20);
    bench.clock.advance(16_000);
    engine.run_compaction();
    assert!(state(&engine, "t").await.failure.is_none(), "it has recovered");
    assert_eq!(engine.stats().compaction_failing, 0);
    compact(&engine, "t").await;
    assert_eq!(all(&engine, "t", 0, 0).await.len(), 2);
    assert!(unfinished(&disk).is_empty(), "{:?}", unfinished(&disk));
}

#[tokio::test]
async fn after_an_accepted_loss_compaction_continues_and_readers_still_get_the_gap() {
    let (bench, disk) = Bench::sim();
    let engine = two_topics(&bench, &disk).await;
    engine.close().await.expect("closed");
    let (segment, at) = a_segment(&disk);
    disk.corrupt(&segment, at, 0x20);
    let engine = bench.open();
    let error = try_compact(&engine, "t", LONG).await.expect_err("not unless it is accepted").to_string();
    assert!(error.contains("offsets 3 to 4 are damaged") && error.contains("accept_loss=true"), "{error}");
    let lost = Damage { from: Offset(3), to: Offset(4) };
    let compacted = engine.compact_topic(&me(), &name("t"), LONG, true).await.expect("it continues");
    assert_eq!(compacted.partitions[0].lost, [lost]);
    assert!(state(&engine, "t").await.failure.is_none());
    assert_eq!(engine.stats().damaged_ranges, 0);
    // Accepting a loss does not cover later damage.
    let (segment, at) = a_segment_with(&disk, &format!("{VALUE} t 19"));
    disk.corrupt(&segment, at, 0x20);
    try_compact(&engine, "t", LONG).await.expect_err("another damage");
    disk.corrupt(&segment, at, 0x20);
    compact(&engine, "t").await;
    let fetched = fetch(&engine, "t", 0, StartPosition::Earliest).await.expect("reads");
    assert_eq!((fetched.gaps.as_slice(), values(&fetched).len()), (&[lost][..], 2));
}

#[tokio::test]
async fn a_loss_can_be_accepted_in_internal_topics_too() {
    let (bench, disk) = Bench::sim();
    let engine = bench.open();
    create(&engine, "t", 1, &[]).await;
    produce(&engine, "t", vec![record("k", "v")]).await;
    let group = GroupName::new("g").expect("a name");
    for _ in 0..3 {
        let commits =
            vec![OffsetCommit { topic: name("t"), partition: p(0), offset: StartPosition::Offset(Offset(1)) }];
        engine.commit_group_offsets(&me(), &group, commits, false).await.expect("committed");
    }
    let own = name("__consumer_offsets");
    let id = engine.describe_topic(&me(), &own).expect("it is there").id.to_string();
    engine.close().await.expect("closed");
    let written = disk
        .paths()
        .into_iter()
        .find(|path| path.contains(&id) && path.ends_with(".log") && !disk.contents(path).is_empty());
    disk.corrupt(written.expect("a segment"), 70, 1);
    let engine = bench.open();
    let refused = engine.compact_topic(&me(), &own, LONG, false).await.expect_err("the broker does that itself");
    assert_matches!(refused, TopicError::Internal(_), "{refused}");
    let compacted = engine.compact_topic(&me(), &own, LONG, true).await.expect("it continues");
    assert_eq!(compacted.partitions.iter().map(|partition| partition.lost.len()).sum::<usize>(), 1);
    engine.run_compaction();
    assert_eq!(engine.stats().compaction_failing, 0);
}

type Fault = fn(&SimStorage);

#[tokio::test]
async fn a_disk_that_fails_the_pass_fences_nothing_and_the_old_segments_stay() {
    let faults: [(&str, Fault); 3] = [
        ("no space is left for the copy", |disk| disk.set_free_bytes(10)),
        ("the source cannot be read", |disk| disk.fail_reads(true)),
        ("the copy cannot be synced", |disk| disk.fail_sync(true)),
    ];
    for (what, fault) in faults {
        let (bench, disk) = Bench::sim();
        let engine = two_topics(&bench, &disk).await;
        let before = all(&engine, "t", 0, 0).await;
        fault(&disk);
        engine.run_compaction();
        assert_eq!(engine.stats().compaction_failing, 2, "{what}");
        assert_eq!(engine.health(), Health::Serving, "{what}");
        disk.heal();
        assert_eq!(all(&engine, "t", 0, 0).await, before, "{what}");
        assert!(unfinished(&disk).is_empty(), "{what}: {:?}", unfinished(&disk));
        produce(&engine, "t", vec![record("c", "appends go on")]).await;
        bench.clock.advance(1_000);
        engine.run_compaction();
        assert_eq!(engine.stats().compaction_failing, 0, "{what}");
        assert!(all(&engine, "t", 0, 0).await.len() < before.len(), "{what}");
        engine.close().await.expect("closed");
    }
}

#[tokio::test]
async fn a_log_of_unknown_age_is_not_reported_as_compacted() {
    let (bench, disk) = Bench::sim();
    let engine = bench.with(disk.clone()).open();
    let lag = ("min.compaction.lag.ms", json!(1_000));
    compacted_topic(&engine, "t", 1, &[("segment.bytes", json!(1_024)), lag]).await;
    for i in 0..20 {
        store(&engine, "t", &[("k", &format!("{VALUE} {i}"))]).await;
    }
    engine.close().await.expect("closed");
    let engine = bench.with(disk.clone()).open();
    bench.clock.advance(1_000);
    disk.fail_reads(true);
    let refused = try_compact(&engine, "t", LONG).await.expect_err("its age is unknown");
    assert_matches!(refused, TopicError::CompactionFailed { .. }, "{refused}");
    assert!(state(&engine, "t").await.failure.is_some());
    disk.fail_reads(false);
    compact(&engine, "t").await;
    assert_eq!(all(&engine, "t", 0, 0).await.len(), 1);
    assert!(state(&engine, "t").await.failure.is_none());
}

#[tokio::test]
async fn without_file_descriptors_only_the_compaction_fails() {
    let (bench, disk) = Bench::sim();
    let engine = two_topics(&bench, &disk).await;
    let before = all(&engine, "t", 0, 0).await;
    disk.set_open_files_max(disk.open_files());
    engine.run_compaction();
    assert!(engine.stats().compaction_failing > 0);
    assert_eq!(engine.health(), Health::Serving);
    disk.set_open_files_max(usize::MAX);
    assert_eq!(all(&engine, "t", 0, 0).await, before);
    bench.clock.advance(1_000);
    engine.run_compaction();
    assert_eq!((engine.stats().compaction_failing, all(&engine, "t", 0, 0).await.len() < 20), (0, true));
}

#[tokio::test]
async fn a_fenced_directory_is_not_compacted() {
    let (bench, disk) = Bench::sim();
    let options = bench.with(disk.clone()).options();
    let engine = Engine::open(EngineOptions { ..options }).expect("opens");
    compacted_topic(&engine, "t", 1, &[]).await;
    store(&engine, "t", &[("k", "1"), ("k", "2")]).await;
    disk.fail_sync(true);
    let produced = engine
        .produce(&levada_harness::me(), &levada_harness::name("t"), levada_harness::request(vec![record("k", "3")]))
        .await
        .expect("judged");
    assert!(produced.records[0].is_err());
    let refused = try_compact(&engine, "t", LONG).await.expect_err("no writes are taken");
    assert_matches!(refused, TopicError::Fenced(FenceError { possible: false, .. }));
    engine.run_compaction();
    assert_eq!((engine.stats().compaction_passes, engine.stats().compaction_failures), (0, 0));
}
