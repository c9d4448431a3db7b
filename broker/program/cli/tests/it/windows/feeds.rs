//! Real feeds: each window in the sink equals the one that `model` computes.

use std::collections::BTreeMap;

use levada_soak::quick_or_full;
use serde_json::{Value, json};

use super::model::{Expected, compute_windows};
use super::{HOUR_MS, dropped_late, feed_records};
use crate::module_proofs::broker::Broker;

const CRATE: &str = env!("CARGO_MANIFEST_DIR");

/// A broker that has a feed in one partition, in order of arrival.
struct Feed {
    broker: Broker,
    lines: String,
    key_field: &'static str,
}

impl Feed {
    async fn load(file: &str, key_field: &'static str) -> Self {
        let broker = Broker::new(&[]);
        let lines = std::fs::read_to_string(format!("{CRATE}/{file}")).expect("the feed");
        broker.topic("in", 1, json!({})).await;
        broker.store("in", &feed_records(&lines)).await;
        Self { broker, lines, key_field }
    }

    /// Runs a processor and the model, and compares all windows. Returns the number of late records.
    async fn compare(&self, name: &str, mut document: Value) -> u64 {
        document["timestamp"] = json!({ "json": "/time" });
        document["group_by"] = json!({ "json": format!("/{}", self.key_field) });
        self.broker.aggregate(name, 1, document.clone()).await;

        let Expected { late, mut windows } = compute_windows(&self.lines, &document);

        let processor = self.broker.wait_for_no_lag(name).await;
        if document["emit"] == "final" {
            let grace_ms = document["window"]["hopping"]["grace_ms"].as_i64().expect("hopping windows");
            windows.retain(|(_, _, end), _| Some(end + grace_ms) <= processor.tasks[0].stream_time);
            assert_eq!(processor.tasks[0].records_out, windows.len() as u64, "{name}: one row for each window");
        }
        assert!(windows.len() > 100, "{name}: {windows:?}");
        let mut found = self.broker.last_values(name).await;
        for (window, value) in windows {
            assert_eq!(found.remove(&window).and_then(|result| result.as_f64()), Some(value), "{name}: {window:?}");
        }
        assert_eq!(found, BTreeMap::new(), "{name}: the model does not have these windows");
        assert_eq!(dropped_late(&processor), late, "{name}");
        late
    }
}

#[tokio::test]
async fn earthquakes_per_network_and_hour_drop_fewer_records_with_more_grace() {
    let feed = Feed::load("data/earthquakes.ndjson", "network").await;
    let records = feed.broker.all("in").await;
    let mut latest = 0;
    let mut out_of_order = 0;
    for record in &records {
        let earthquake: Value = serde_json::from_slice(record.value.as_ref().expect("a value")).expect("JSON");
        let time = earthquake["time"].as_i64().expect("a time");
        out_of_order += usize::from(time < latest);
        latest = time.max(latest);
    }
    assert_eq!((out_of_order, records.len()), (1_295, 1_707));

    for (hours, late) in [(0, 1160), (6, 736), (24, 311)] {
        let late_topic = format!("late-{hours}");
        feed.broker.topic(&late_topic, 1, json!({})).await;
        let window = json!({ "tumbling": { "size_ms": HOUR_MS, "grace_ms": hours * HOUR_MS } });
        let document = json!({ "window": window, "late": { "topic": late_topic } });
        assert_eq!(feed.compare(&format!("grace-{hours}"), document).await, late);
        assert_eq!(feed.broker.all(&late_topic).await.len() as u64, late);
    }
}

#[tokio::test]
async fn a_module_counts_earthquakes_that_come_out_of_order_in_hopping_windows_and_sessions() {
    let feed = Feed::load("data/earthquakes.ndjson", "network").await;
    feed.broker.put_example("record-count").await;
    let hopping = json!({ "hopping": { "size_ms": 5 * HOUR_MS, "advance_ms": 2 * HOUR_MS, "grace_ms": 6 * HOUR_MS } });
    let session = json!({ "session": { "gap_ms": HOUR_MS / 2, "grace_ms": 24 * HOUR_MS } });
    for (name, window, emit) in
        [("all", &hopping, "changes"), ("final", &hopping, "final"), ("sessions", &session, "changes")]
    {
        let document = json!({ "window": window, "emit": emit, "aggregate": { "module": "record-count" } });
        assert!(feed.compare(name, document).await > 0, "{name} has late records");
    }
}

#[tokio::test]
async fn flights_have_departures_and_a_mean_delay_per_origin() {
    let feed = Feed::load("tests/data/flights.ndjson", "origin").await;
    let windows = [
        ("tumbling", json!({ "size_ms": HOUR_MS, "grace_ms": 0 })),
        ("hopping", json!({ "size_ms": HOUR_MS, "advance_ms": HOUR_MS / 2, "grace_ms": 0 })),
        ("session", json!({ "gap_ms": 2 * HOUR_MS, "grace_ms": 0 })),
    ];
    let aggregates = [("count", json!({})), ("avg", json!({ "json": "/delay_min" }))];
    let mut aggregates = aggregates.into_iter().cycle();
    for (kind, sizes) in windows {
        for (name, aggregate) in aggregates.by_ref().take(quick_or_full(1, 2)) {
            let document = json!({ "window": { kind: sizes }, "aggregate": { name: aggregate } });
            assert_eq!(feed.compare(&format!("{kind}-{name}"), document).await, 0, "they are in order");
        }
    }
}
