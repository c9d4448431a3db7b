//! A wrong clock makes no data expire early, at the start or while the broker runs.

use levada_engine::{Engine, Idempotence, OffsetCommit, ProduceRequest, StartPosition};
use levada_harness::{Bench, all, create, group, me, name, p, produce, record, request};
use levada_model::{Clock as _, Timestamp};
use serde_json::json;

const HOUR_MS: i64 = 60 * 60 * 1_000;
const MONTH_MS: i64 = 30 * 24 * HOUR_MS;

fn keyed() -> ProduceRequest {
    ProduceRequest {
        once: Idempotence::Key { key: "order-1".to_owned(), body_digest: [1; 32] },
        ..request(vec![record("", "paid")])
    }
}

/// Records, an idempotency key, the offset of a group, and a tombstone that a compaction has seen.
async fn fill(engine: &Engine) {
    create(engine, "t", 1, &[]).await;
    create(engine, "c", 1, &[("cleanup.policy", json!("compact"))]).await;
    engine.produce(&me(), &name("t"), keyed()).await.expect("taken");
    let commit = OffsetCommit { topic: name("t"), partition: p(0), offset: StartPosition::Latest };
    engine.commit_group_offsets(&me(), &group("g"), vec![commit], false).await.expect("committed");
    let mut tombstone = record("k", "");
    tombstone.record.value = None;
    produce(engine, "c", vec![tombstone]).await;
    engine.compact_topic(&me(), &name("c"), levada_harness::LONG, false).await.expect("compacted");
}

/// Runs maintenance until nothing changes: the first round rolls segments, the second removes them.
async fn clean(engine: &Engine) {
    for _ in 0..3 {
        engine.run_maintenance().await;
        engine.compact_topic(&me(), &name("c"), levada_harness::LONG, false).await.expect("compacted");
    }
}

async fn has_everything(engine: &Engine) {
    assert_eq!(all(engine, "t", 0, 0).await, [(0, "paid".to_owned())]);
    assert_eq!(all(engine, "c", 0, 0).await.len(), 1, "a tombstone");
    assert_eq!(engine.group_offsets(&me(), &group("g")).await.expect("a group").len(), 1);
    assert!(engine.produce(&me(), &name("t"), keyed()).await.expect("taken").duplicate, "a retry");
}

async fn has_nothing(engine: &Engine) {
    assert_eq!(engine.describe_topic(&me(), &name("t")).expect("a topic").partitions[0].log_start_offset.0, 1);
    assert!(all(engine, "c", 0, 0).await.is_empty());
}

#[tokio::test]
async fn a_start_with_a_wrong_clock_deletes_nothing_until_half_a_day_has_passed() {
    for crashes in [false, true] {
        let (bench, _) = Bench::sim();
        let engine = bench.open();
        fill(&engine).await;
        engine.run_maintenance().await;
        if !crashes {
            engine.close().await.expect("closed");
        }
        drop(engine);
        bench.clock.set(Timestamp(bench.clock.now().0 + MONTH_MS));
        // A restart in between changes nothing.
        for _ in 0..2 {
            let engine = bench.open();
            clean(&engine).await;
            has_everything(&engine).await;
            assert_eq!(engine.stats().clock_doubted_ms, MONTH_MS.unsigned_abs());
            engine.close().await.expect("closed");
        }
        let engine = bench.open();
        bench.clock.advance(13 * HOUR_MS);
        clean(&engine).await;
        assert_eq!(engine.stats().clock_doubted_ms, 0);
        if crashes {
            // After a crash a segment's last append counts from the recovery.
            bench.clock.advance(MONTH_MS);
            clean(&engine).await;
        }
        has_nothing(&engine).await;
    }
}

#[tokio::test]
async fn a_clock_that_jumps_while_the_broker_runs_deletes_nothing() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    fill(&engine).await;
    let start = bench.clock.now();
    for jump in [MONTH_MS, 0, -100 * MONTH_MS, 0] {
        bench.clock.set(Timestamp(start.0 + jump));
        clean(&engine).await;
        has_everything(&engine).await;
        assert_eq!(engine.stats().clock_doubted_ms, jump.unsigned_abs());
    }
}

#[tokio::test]
async fn records_stored_while_the_clock_is_set_back_do_not_expire_when_it_is_corrected() {
    let (bench, _) = Bench::sim();
    let engine = bench.open();
    fill(&engine).await;
    let start = bench.clock.now();
    bench.clock.set(Timestamp(start.0 - 100 * MONTH_MS));
    create(&engine, "new", 1, &[]).await;
    produce(&engine, "new", vec![record("", "young")]).await;
    bench.clock.set(start);
    clean(&engine).await;
    assert_eq!(all(&engine, "new", 0, 0).await.len(), 1);
}
