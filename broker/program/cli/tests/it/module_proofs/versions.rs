//! New versions of modules under load: no record is lost or repeated, and one existing version processes each record.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use levada_client::{AcksWord, Client, NewRecord};
use levada_fixtures::{CASES, stamp};
use levada_harness::patiently;
use levada_soak::soak;
use serde::Deserialize;
use serde_json::json;
use tokio::task::JoinSet;

use super::broker::{Broker, document, refused};
use super::report;
use crate::compiled::share_module;
use crate::program::{Server, http_client, pause_between_checks};

const VERSIONS: u64 = 3;
const PARTITIONS: u32 = 2;
const REQUEST_RECORDS: u64 = 10;

/// The output of the module for a value.
#[derive(Deserialize)]
struct Stamped {
    version: u32,
    value: (u32, u64),
}

/// The state that all tasks share.
#[derive(Clone)]
struct Load {
    client: Client,
    stop: Arc<AtomicBool>,
    /// The newest version whose upload has finished.
    newest: Arc<AtomicU32>,
}

impl Load {
    /// Pauses first: the compiler has a low priority, so a load without pauses would delay each upload many times over.
    async fn is_over(&self) -> bool {
        pause_between_checks().await;
        self.stop.load(Ordering::SeqCst)
    }

    /// Writes pairs of partition and number. Returns how many.
    async fn produce(self, partition: u32) -> u64 {
        let mut next = 0;
        while !self.is_over().await {
            let records: Vec<_> = (next..next + REQUEST_RECORDS)
                .map(|number: u64| {
                    let value = NewRecord::json(json!([partition, number]).to_string()).expect("it is JSON");
                    NewRecord { partition: Some(partition), ..value.with_key(partition.to_string()) }
                })
                .collect();
            self.client.produce("in", &records, AcksWord::All).await.expect("it is stored");
            next += REQUEST_RECORDS;
        }
        next
    }

    /// Reads through the active version. Returns how often.
    async fn read(self, url: String) -> u64 {
        let http = http_client();
        let mut reads = 0;
        while !self.is_over().await {
            let query = [("filter", "module:stamp"), ("offset", "tail:20"), ("format", "text"), ("max_records", "20")];
            let before = self.newest.load(Ordering::SeqCst);
            let response = http.get(format!("{url}/v1/topics/in/partitions/0/records")).query(&query).send().await;
            let body = response.expect("a response").text().await.expect("a body");
            let after = self.newest.load(Ordering::SeqCst);
            let body: serde_json::Value = serde_json::from_str(&body).expect("JSON");
            let records = body["records"].as_array().unwrap_or_else(|| panic!("no filtered read: {body}"));
            for record in records {
                let text = record["value_text"].as_str().expect("text");
                let stamped: Stamped = serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"));
                // The version that was active before the request, or a newer one.
                assert!((before..=after + 1).contains(&stamped.version), "{before} to {after}: {}", stamped.version);
            }
            reads += 1;
        }
        reads
    }

    /// Writes records that a validator accepts and rejects. Returns how many it has accepted.
    async fn judge(self) -> u64 {
        let mut accepted = 0;
        while !self.is_over().await {
            self.client.produce("judged", &[NewRecord::text("fine")], AcksWord::All).await.expect("it is accepted");
            accepted += 1;
            let result = self.client.produce("judged", &[NewRecord::text("reject")], AcksWord::All).await;
            let problem = refused(result.expect_err("it is rejected"));
            assert_eq!(problem.code.as_str(), "record-rejected", "{problem:?}");
        }
        accepted
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn new_versions_under_load_lose_and_repeat_no_record() {
    let broker = Broker::of(Server::new(&[]));
    for topic in ["in", "out"] {
        broker.topic(topic, PARTITIONS, json!({})).await;
    }
    let last = u32::try_from(VERSIONS * soak()).expect("small");
    // These are compiled before the load begins, which would delay the compiler.
    for version in 2..=last {
        share_module(&broker.server.dir, &stamp(version));
        share_module(&broker.server.dir, &validator(version));
    }
    broker.put_shared("stamp", stamp(1)).await;
    broker.put_shared("judge", CASES).await;
    broker.topic("judged", 1, json!({ "validator": "module:judge" })).await;
    broker.processor("p", &document("in", "stamp", "out", json!({ "commit_interval_ms": 20 }))).await;
    let load = Load {
        client: Client::new(&broker.server.url).expect("a valid address"),
        stop: Arc::default(),
        newest: Arc::new(AtomicU32::new(1)),
    };
    let mut producers = JoinSet::new();
    for partition in 0..PARTITIONS {
        let load = load.clone();
        producers.spawn(async move { (partition, load.produce(partition).await) });
    }
    let reads = tokio::spawn(load.clone().read(broker.server.url.clone()));
    let accepted = tokio::spawn(load.clone().judge());
    wait_for_output(&broker, 1).await;
    for version in 2..=last {
        assert_eq!(broker.put_shared("stamp", stamp(version)).await, version);
        load.newest.store(version, Ordering::SeqCst);
        broker.put_shared("judge", validator(version)).await;
        wait_for_output(&broker, version).await;
    }
    load.stop.store(true, Ordering::SeqCst);
    let produced: HashMap<_, _> = producers.join_all().await.into_iter().collect();
    let reads = reads.await.expect("all reads are right");
    let accepted = accepted.await.expect("all is judged");
    broker.wait_for_no_lag("p").await;
    assert_eq!(broker.stored("judged").await, accepted);
    let mut next: HashMap<u32, (u64, u32)> = HashMap::new();
    let mut used = std::collections::BTreeSet::new();
    for record in broker.all("out").await {
        let text = record.value.expect("a value");
        let Stamped { version, value: (partition, number) } = serde_json::from_slice(&text).expect("it is stamped");
        let (expected, before) = next.entry(partition).or_insert((0, 1));
        assert_eq!(number, *expected, "partition {partition}: no record is lost, repeated or in the wrong order");
        assert!((*before..=last).contains(&version), "partition {partition}, {number}: {version} after {before}");
        (*expected, *before) = (number + 1, version);
        used.insert(version);
    }
    for (partition, count) in produced {
        assert_eq!(next[&partition].0, count, "partition {partition}");
    }
    let records: u64 = next.values().map(|(count, _)| count).sum();
    report(&format!(
        "{last} versions, {} of them at work; {records} records, {reads} reads, {accepted} validated",
        used.len()
    ));
    assert!(used.len() > 2, "it was about something: {used:?}");
}

/// A version of the validator, with the same code and other bytes.
fn validator(version: u32) -> Vec<u8> {
    [CASES, &[0, 5, 0][..], &version.to_le_bytes()[..]].concat()
}

/// Waits until the sink has an output of this version. A slow processor would otherwise skip the version.
async fn wait_for_output(broker: &Broker, version: u32) {
    patiently(&format!("version {version} has an output"), async || {
        broker.all("out").await.iter().any(|record| {
            let text = record.value.as_deref().expect("a value");
            serde_json::from_slice::<Stamped>(text).expect("it is stamped").version == version
        })
    })
    .await;
}
