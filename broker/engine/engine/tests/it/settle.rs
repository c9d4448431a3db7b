//! Syncs beside the appends: a producer waits only for those that its topic promises, and the next start has a short
//! scan.

use std::sync::Arc;

use levada_harness::{Bench, Gate, START, create, offsets, produce, record, until};
use levada_log::{LogIdentity, LogOptions, PartitionLog, ProducerMemory, Recovery, SimStorage};
use levada_model::{PartitionIndex, TopicId};
use serde_json::json;

/// The recovery of partition 0 after a kill -9 at this moment.
fn killed(disk: &SimStorage, topic: TopicId) -> Recovery {
    let options = LogOptions {
        segment_bytes: 64 << 20,
        segment_ms: i64::MAX,
        roll_bytes: None,
        retention_bytes: None,
        retention_ms: None,
        producer_expiration_ms: i64::MAX,
        idempotency_keys_max: usize::MAX,
        producer_memory: ProducerMemory::default(),
        write_ahead_zeros: false,
        compaction: None,
        retains: true,
    };
    let path = format!("data/log/{topic}/0");
    let identity = LogIdentity { topic, partition: PartitionIndex(0) };
    let opened = PartitionLog::open(Arc::new(disk.restart()), path.as_ref(), identity, options, START, false);
    opened.expect("the log opens").1
}

#[tokio::test]
async fn page_cache_appends_continue_while_a_roll_or_the_recovery_point_or_the_maintenance_waits_for_a_sync() {
    for (segment_bytes, before) in [(1 << 20, 3), (64 << 20, 12), (1 << 30, 1)] {
        let (bench, disk) = Bench::sim();
        let gate = Gate::before(disk);
        let engine = bench.with(gate.clone()).open();
        create(&engine, "t", 1, &[("durability", json!("page-cache")), ("segment.bytes", json!(segment_bytes))]).await;
        let value = "v".repeat(400 << 10);
        gate.shut();
        for _ in 0..before {
            produce(&engine, "t", vec![record("", &value)]).await;
        }
        let maintained = engine.clone();
        let maintenance = (before == 1).then(|| tokio::spawn(async move { maintained.run_maintenance().await }));
        gate.until_waiting(1).await;
        let waited = engine.sync_stats().oldest_pending;
        for offset in before..before + 4 {
            assert_eq!(offsets(&produce(&engine, "t", vec![record("", &value)]).await), [offset]);
        }
        assert!(
            engine.sync_stats().oldest_pending > waited,
            "the sync has not returned, with segments of {segment_bytes}"
        );
        gate.open();
        if let Some(maintenance) = maintenance {
            maintenance.await.expect("it ends");
        }
    }
}

#[tokio::test]
async fn a_page_cache_producer_never_syncs_on_its_own_thread() {
    let (bench, disk) = Bench::sim();
    let gate = Gate::before(disk.clone());
    let engine = bench.with(gate.clone()).open();
    let config = [("durability", json!("page-cache")), ("segment.bytes", json!(4_096))];
    let topic = create(&engine, "t", 1, &config).await;
    gate.take_sync_threads();
    let value = "v".repeat(500);
    for i in 0..40 {
        assert_eq!(offsets(&produce(&engine, "t", vec![record("", &value)]).await), [i]);
    }
    let segments = disk.paths().into_iter().filter(|path| path.contains(&topic.id.to_string()));
    assert!(segments.filter(|path| path.ends_with(".log")).count() > 3, "it has rolled, which syncs");
    let threads = gate.take_sync_threads();
    assert!(!threads.is_empty() && threads.iter().all(|name| name.starts_with("log-")), "{threads:?}");
}

#[tokio::test]
async fn a_kill_after_many_appends_costs_a_short_scan_without_any_maintenance() {
    const APPENDS: u64 = 24;
    for durability in ["page-cache", "fsync"] {
        let (bench, disk) = Bench::sim();
        let engine = bench.open();
        let config = [("durability", json!(durability)), ("segment.bytes", json!(64 << 20))];
        let topic = create(&engine, "t", 1, &config).await;
        let value = "v".repeat(512 << 10);
        for _ in 0..APPENDS {
            produce(&engine, "t", vec![record("", &value)]).await;
        }
        // A sixteenth of a segment, plus the appends while a log thread synced it.
        until("the recovery point follows", async || killed(&disk, topic.id).scanned_bytes < 5 << 20).await;
    }
}
