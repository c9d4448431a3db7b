//! Repeated kill -9 at random moments: each sink has the same records as after an undisturbed run.

use std::time::Instant;

use bytes::Bytes;
use levada_history::Dice;
use levada_soak::{quick_or_full, soak};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{HOUR_MS, dropped_late, feed_records};
use crate::module_proofs::broker::Broker;
use crate::program::{FEED, PATIENCE, Server, seed};

/// Sinks have as many partitions as the repartitioned processor has tasks, so that one task writes each partition.
const PARTITIONS: u32 = 2;

fn documents() -> [(&'static str, Value); 5] {
    let grace_ms = 6 * HOUR_MS;
    // No report of the feed is a week late. While repartitioned records are held, the moment of a release decides which
    // are late.
    let tumbling = json!({ "tumbling": { "size_ms": HOUR_MS, "grace_ms": 7 * 24 * HOUR_MS } });
    let hopping = json!({ "hopping": { "size_ms": 3 * HOUR_MS, "advance_ms": HOUR_MS, "grace_ms": grace_ms } });
    let session = json!({ "session": { "gap_ms": HOUR_MS, "grace_ms": grace_ms } });
    [
        ("running", json!({ "aggregate": { "sum": { "json": "/depth_km" } } })),
        ("hopping", json!({ "window": hopping, "emit": "final" })),
        ("session", json!({ "window": session, "aggregate": { "module": "record-count" } })),
        ("sliding", json!({ "window": { "sliding": { "difference_ms": HOUR_MS / 4, "grace_ms": grace_ms } } })),
        ("repartitioned", json!({ "window": tumbling, "sources": [{ "topic": "wide" }] })),
    ]
}

async fn start_processors(broker: &Broker, run: &str) {
    for (name, mut document) in documents() {
        document["timestamp"] = json!({ "json": "/time" });
        document["group_by"] = json!({ "json": "/network" });
        document["commit_interval_ms"] = json!(10);
        broker.aggregate(&format!("{run}-{name}"), PARTITIONS, document).await;
    }
}

/// A record without its offset, which aborted transactions change.
type Row = (u32, i64, Option<Bytes>, Option<Bytes>);

/// The number of late records, and the rows.
async fn output(broker: &Broker, name: &str) -> (u64, Vec<Row>) {
    let late = dropped_late(&broker.wait_for_no_lag(name).await);
    let records = broker.all(name).await.into_iter();
    (late, records.map(|record| (record.partition, record.timestamp, record.key, record.value)).collect())
}

#[tokio::test]
async fn sinks_are_the_same_record_for_record_after_kill_9() {
    let seed = seed();
    let mut dice = Dice::new(seed);
    let dir = TempDir::new().expect("a temporary directory");
    let mut broker = Broker::of(Server::on(dir.path(), &[]));
    broker.put_example("record-count").await;
    broker.topic("in", 1, json!({})).await;
    broker.topic("wide", PARTITIONS, json!({})).await;
    start_processors(&broker, "killed").await;
    let records = feed_records(FEED);
    for part in
        records.chunks(records.len().div_ceil(usize::try_from(quick_or_full(3, 10) * soak()).expect("a small number")))
    {
        let before = broker.sunk("killed-running").await;
        let begun = Instant::now();
        broker.store("wide", part).await;
        broker.store("in", part).await;
        // The kill comes a random number of requests after the next write to a sink: before, during or after a commit.
        while broker.sunk("killed-running").await == before {
            assert!(begun.elapsed() < PATIENCE, "seed {seed}: {:?}", broker.processor_info("killed-running").await);
        }
        for _ in 0..dice.below(100) {
            broker.sunk("killed-running").await;
        }
        drop(broker);
        broker = Broker::of(Server::on(dir.path(), &[]));
    }
    start_processors(&broker, "undisturbed").await;
    for (name, _) in documents() {
        let (late, rows) = output(&broker, &format!("killed-{name}")).await;
        let (expected_late, expected) = output(&broker, &format!("undisturbed-{name}")).await;
        assert!(expected.len() > 500, "{name} has {} rows", expected.len());
        assert_eq!(rows.iter().zip(&expected).find(|(row, expected)| row != expected), None, "seed {seed}: {name}");
        assert_eq!((rows.len(), late), (expected.len(), expected_late), "seed {seed}: {name}");
    }
}
