//! Windowed processors in the real program, with built-in aggregates and with real modules.

mod commands;
mod feeds;
mod inputs;
mod kills;
mod model;
mod orders;
mod reported_cases;

use std::collections::BTreeMap;
use std::time::Instant;

use levada_api::Processor;
use levada_client::{FetchQuery, NewRecord, Record};
use serde_json::{Value, json};

use crate::module_proofs::broker::Broker;
use crate::program::PATIENCE;

const HOUR_MS: u64 = 60 * 60 * 1000;

/// The key, start and end of a window.
type Window = (String, i64, i64);

impl Broker {
    pub(crate) async fn put_example(&self, name: &str) {
        self.put_shared(name, levada_examples::example(name).expect("an example").wasm).await;
    }

    /// Creates a processor that counts the records of topic `in`, unless `more` says otherwise. Its sink has its name.
    pub(crate) async fn aggregate(&self, name: &str, sink_partitions: u32, more: Value) {
        self.topic(name, sink_partitions, json!({})).await;
        let mut document =
            json!({ "sources": [{ "topic": "in" }], "aggregate": { "count": {} }, "sink": { "topic": name } });
        for (field, value) in more.as_object().expect("an object") {
            document[field] = value.clone();
        }
        self.processor(name, &document).await;
    }

    /// Waits until partition 0 of a sink has at least this number of rows. Returns each as `KEY [START,END)=VALUE`.
    pub(crate) async fn rows(&self, sink: &str, count: usize) -> Vec<String> {
        let mut records = Vec::new();
        let mut next = 0;
        let begun = Instant::now();
        while records.len() < count {
            assert!(begun.elapsed() < PATIENCE, "{sink} has only {records:?}");
            let query = FetchQuery { wait_ms: Some(1000), ..FetchQuery::from_offset(next) };
            let fetched = self.client.fetch(sink, 0, &query).await.expect("it is readable");
            next = fetched.next_offset;
            records.extend(fetched.records);
        }
        let rows = records.iter().map(row);
        rows.map(|((key, start, end), value)| format!("{key} [{start},{end})={}", value.unwrap_or_default())).collect()
    }

    /// The last value of each window in a sink, without the windows that a tombstone removed.
    async fn last_values(&self, sink: &str) -> BTreeMap<Window, Value> {
        let mut values = BTreeMap::new();
        for (window, value) in self.all(sink).await.iter().map(row) {
            match value {
                Some(value) => values.insert(window, value),
                None => values.remove(&window),
            };
        }
        values
    }
}

fn row(record: &Record) -> (Window, Option<Value>) {
    let key: Value = serde_json::from_slice(record.key.as_ref().expect("a key")).expect("JSON");
    let window = serde_json::from_value(json!([key["key"], key["window_start"], key["window_end"]])).expect("a window");
    let value = record.value.as_ref().map(|value| serde_json::from_slice::<Value>(value).expect("JSON"));
    (window, value.map(|mut value| value["value"].take()))
}

/// Records of one key with these timestamps.
fn at(key: &'static str, times: &[i64]) -> Vec<NewRecord> {
    times.iter().map(|time| NewRecord { timestamp: Some(*time), ..NewRecord::text("{}").with_key(key) }).collect()
}

/// The lines of a feed, for partition 0.
fn feed_records(feed: &str) -> Vec<NewRecord> {
    feed.lines().map(|line| NewRecord { partition: Some(0), ..NewRecord::json(line).expect("JSON") }).collect()
}

fn dropped_late(processor: &Processor) -> u64 {
    processor.tasks.iter().map(|task| task.dropped_late).sum()
}
