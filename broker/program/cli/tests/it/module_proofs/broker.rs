//! A running broker, with the requests that the tests of modules need.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use levada_api::{Problem, Processor, ProcessorState};
use levada_client::{AcksWord, Client, FetchQuery, NewRecord, Record};
use levada_harness::{Pace, Wait};
use serde_json::{Value, json};

use crate::compiled::share_module;
use crate::program::{PATIENCE, Server, http_client};

/// Most records of one request.
const REQUEST_RECORDS: usize = 5_000;
/// The time between two requests for a status, which leaves the CPU to the broker.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A broker with a client.
pub(crate) struct Broker {
    pub(crate) server: Server,
    pub(crate) client: Client,
}

impl Broker {
    pub(crate) fn new(flags: &[&str]) -> Self {
        Self::of(Server::new(flags))
    }

    pub(crate) fn of(server: Server) -> Self {
        let client = Client::new(&server.url).expect("a valid address");
        Self { server, client }
    }

    pub(crate) async fn topic(&self, name: &str, partitions: u32, config: Value) {
        self.client.create_topic(name, partitions, settings(config)).await.expect("it is created");
    }

    /// Fails to create a topic, and returns the problem.
    pub(crate) async fn no_topic(&self, name: &str, config: Value) -> Problem {
        refused(self.client.create_topic(name, 1, settings(config)).await.expect_err("it is refused"))
    }

    pub(crate) async fn store(&self, topic: &str, records: &[NewRecord]) {
        for records in records.chunks(REQUEST_RECORDS) {
            self.client.produce(topic, records, AcksWord::All).await.expect("they are stored");
        }
    }

    /// Stores one record, or returns the problem.
    pub(crate) async fn produce(&self, topic: &str, value: &str) -> Result<(), Problem> {
        self.client.produce(topic, &[NewRecord::text(value)], AcksWord::All).await.map(drop).map_err(refused)
    }

    /// Uploads and activates a version of a module. Returns its number.
    pub(crate) async fn put(&self, name: &str, wasm: impl Into<Bytes>) -> u32 {
        let (put, _) = self.client.put_module(name, wasm.into(), true).await.expect("it is a module");
        assert_eq!(put.active_version, put.version);
        put.version
    }

    /// Like [`put`](Self::put), for a module that several tests upload. They share its compilation.
    pub(crate) async fn put_shared(&self, name: &str, wasm: impl Into<Bytes>) -> u32 {
        let wasm: Bytes = wasm.into();
        share_module(&self.server.dir, &wasm);
        self.put(name, wasm).await
    }

    pub(crate) async fn put_refused(&self, name: &str, wasm: impl Into<Bytes>) -> Problem {
        refused(self.client.put_module(name, wasm.into(), true).await.expect_err("it is refused"))
    }

    /// The values of partition 0 through a filter.
    pub(crate) async fn filtered(&self, topic: &str, filter: &str) -> Result<Vec<String>, Problem> {
        let url = format!("{}/v1/topics/{topic}/partitions/0/records", self.server.url);
        let query = [("filter", filter), ("max_records", "10000"), ("max_bytes", "16777216"), ("format", "text")];
        let mut values = Vec::new();
        let mut next = 0;
        let wait = Wait::patient();
        // A read ends early if its module is slow.
        loop {
            let request = http_client().get(&url).query(&query).query(&[("offset", next)]);
            let response = request.send().await.expect("a response");
            let is_success = response.status().is_success();
            let body = response.bytes().await.expect("a body");
            if !is_success {
                return Err(serde_json::from_slice(&body).expect("a problem"));
            }
            let body: Value = serde_json::from_slice(&body).expect("JSON");
            values.extend(body["records"].as_array().expect("records").iter().map(|record: &Value| {
                record["value_text"].as_str().map_or_else(|| record["value"].to_string(), str::to_owned)
            }));
            next = body["next_offset"].as_u64().expect("an offset");
            if next >= body["last_stable_offset"].as_u64().expect("an offset") {
                return Ok(values);
            }
            wait.pause("the read has reached the end").await;
        }
    }

    /// The committed records of a partition.
    pub(crate) async fn partition(&self, topic: &str, partition: u32) -> Vec<Record> {
        let mut all = Vec::new();
        let mut next = 0;
        loop {
            let query =
                FetchQuery { max_records: Some(10_000), max_bytes: Some(16 << 20), ..FetchQuery::from_offset(next) };
            let fetched = self.client.fetch(topic, partition, &query).await.expect("it is readable");
            next = fetched.next_offset;
            all.extend(fetched.records);
            if next >= fetched.last_stable_offset {
                return all;
            }
        }
    }

    /// The committed records of a topic, partition by partition.
    pub(crate) async fn all(&self, topic: &str) -> Vec<Record> {
        let partitions = self.client.topic(topic).await.expect("it is there").partition_count;
        let mut all = Vec::new();
        for partition in 0..partitions {
            all.extend(self.partition(topic, partition).await);
        }
        all
    }

    /// The dead letters of a processor. Empty if their topic does not exist.
    pub(crate) async fn letters(&self, processor: &str) -> Vec<Record> {
        let topic = format!("{processor}.aside");
        match self.client.topic(&topic).await {
            Ok(_) => self.all(&topic).await,
            Err(_) => Vec::new(),
        }
    }

    /// The sum of the end offsets of a topic.
    pub(crate) async fn sunk(&self, topic: &str) -> u64 {
        let topic = self.client.topic(topic).await.expect("it is there");
        topic.partitions.iter().map(|partition| partition.high_watermark).sum()
    }

    /// The end offset of partition 0.
    pub(crate) async fn stored(&self, topic: &str) -> u64 {
        self.client.topic(topic).await.expect("it is there").partitions[0].high_watermark
    }

    pub(crate) async fn processor(&self, name: &str, document: &Value) {
        self.client.put_processor(name, document.to_string()).await.expect("a right document");
    }

    pub(crate) async fn processor_info(&self, name: &str) -> Processor {
        self.client.processor(name).await.expect("it is there")
    }

    /// Waits until a processor has no lag, and readers see all its records.
    pub(crate) async fn wait_for_no_lag(&self, name: &str) -> Processor {
        let processor_info = self
            .processor_that(name, |processor: &Processor| {
                !processor.tasks.is_empty() && processor.tasks.iter().all(|task| task.lag == 0)
            })
            .await;
        // A new position can be visible shortly before the records of its transaction.
        let begun = Instant::now();
        while !self.client.transactions().await.expect("a list").is_empty() {
            assert!(begun.elapsed() < PATIENCE, "a transaction stays open: {processor_info:?}");
        }
        processor_info
    }

    /// Waits until a condition is true for a running processor.
    pub(crate) async fn processor_that(&self, name: &str, is: impl Fn(&Processor) -> bool) -> Processor {
        let wait = Wait::patient().at(Pace::Every(POLL_INTERVAL));
        loop {
            let processor = self.processor_info(name).await;
            if is(&processor) {
                return processor;
            }
            assert_eq!(processor.state, ProcessorState::Running, "{processor:?}");
            wait.pause(&format!("this has changed: {processor:?}")).await;
        }
    }
}

fn settings(config: Value) -> BTreeMap<String, Value> {
    serde_json::from_value(config).expect("an object")
}

/// The problem of an error.
pub(crate) fn refused(error: levada_client::ClientError) -> Problem {
    error.problem().cloned().unwrap_or_else(|| panic!("not by the server: {error}"))
}

/// Checks the code and a part of the detail of a problem.
#[track_caller]
pub(crate) fn says(problem: &Problem, code: &str, words: &str) {
    assert_eq!(problem.code.as_str(), code, "{problem:?}");
    assert!(problem.detail.contains(words), "{words:?} is not in: {}", problem.detail);
}

/// The definition of a processor with one step.
pub(crate) fn document(from: &str, module: &str, to: &str, more: Value) -> Value {
    let mut document = json!({
        "sources": [{ "topic": from }],
        "steps": [{ "transform": { "module": module } }],
        "sink": { "topic": to },
    });
    let Value::Object(more) = more else { panic!("an object") };
    document.as_object_mut().expect("an object").extend(more);
    document
}

/// The values of records as text. None for a tombstone.
pub(crate) fn texts(records: &[Record]) -> Vec<Option<String>> {
    records
        .iter()
        .map(|record: &Record| record.value.as_ref().map(|value| String::from_utf8(value.to_vec()).expect("text")))
        .collect()
}

/// The last header with this name, as text.
pub(crate) fn header(record: &Record, name: &str) -> String {
    let (_, value) = record.headers.iter().rfind(|(header, _)| header == name).unwrap_or_else(|| panic!("no {name}"));
    String::from_utf8_lossy(value.as_deref().unwrap_or_default()).into_owned()
}

/// How often each item occurs.
pub(crate) fn counted<T: Ord>(items: impl IntoIterator<Item = T>) -> BTreeMap<T, u64> {
    let mut counts = BTreeMap::new();
    items.into_iter().for_each(|item| *counts.entry(item).or_insert(0) += 1);
    counts
}
