//! A broker with or without a store, and the records that fill its topics.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::{Duration, Instant};

use levada_log::{BatchBuilder, NewBatch};
use levada_model::{LeaderEpoch, Offset, Record, Timestamp};
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::s3::{self, S3};
use crate::measuring::broker::Broker;
use crate::measuring::process::program;
use crate::measuring::temporary_dir;

pub(crate) const BATCHES: &str = "application/vnd.levada.record-batch";
pub(crate) const BATCH_RECORDS: u64 = 100;
/// The records of one request of [`Node::fill`].
const REQUEST_RECORDS: u64 = 4_000;
/// With these flags, local retention removes a segment soon after its upload.
pub(crate) const QUICK_MAINTENANCE: &[&str] = &["--maintenance-interval-ms=200"];
const PATIENCE: Duration = Duration::from_mins(5);

/// A data directory, and perhaps a bucket.
pub(crate) struct Site {
    pub(crate) s3: Option<S3>,
    dir: TempDir,
}

/// The running broker of a site.
pub(crate) struct Node(pub(crate) Broker);

impl Site {
    pub(crate) fn with_store() -> Self {
        Self { s3: Some(S3::start()), dir: temporary_dir() }
    }

    pub(crate) fn without_store() -> Self {
        Self { s3: None, dir: temporary_dir() }
    }

    pub(crate) fn start(&self, flags: &[&str]) -> Node {
        let mut command = program();
        let mut flags = flags.to_vec();
        if let Some(s3) = &self.s3 {
            flags.extend(["--store-url", s3::URL, "--store-endpoint", &s3.endpoint]);
            flags.extend(["--store-region=us-east-1", "--store-credentials=env"]);
            command.envs([("AWS_ACCESS_KEY_ID", "bench"), ("AWS_SECRET_ACCESS_KEY", "bench")]);
            command.envs([("AWS_EC2_METADATA_DISABLED", "true"), ("NO_PROXY", "127.0.0.1")]);
            command.env_remove("AWS_SESSION_TOKEN");
        }
        Node(Broker::start_program(command, self.dir.path(), &flags))
    }

    /// The bytes counted by [`S3::traffic`], or zeros without S3.
    pub(crate) fn traffic(&self) -> [u64; 2] {
        self.s3.as_ref().map_or([0; 2], S3::traffic)
    }

    /// Leaves the topic `cold`, with one partition whose records are only in the store.
    pub(crate) fn make_cold_topic(&self, records: u64) {
        let node = self.start(QUICK_MAINTENANCE);
        node.create("cold", 1, json!({ "durability": "page-cache", "local.retention.ms": 1 }));
        node.fill("cold", 0, records);
        node.wait_until_cold("cold");
        node.stop();
    }
}

impl Node {
    /// Creates a topic whose records never expire.
    pub(crate) fn create(&self, topic: &str, partitions: u64, mut config: Value) {
        config["retention.ms"] = json!(-1);
        self.0.json(Method::POST, "/v1/topics", &json!({ "name": topic, "partitions": partitions, "config": config }));
    }

    pub(crate) fn alter(&self, topic: &str, config: &Value) {
        self.0.json(Method::PATCH, &format!("/v1/topics/{topic}"), &json!({ "config": config }));
    }

    pub(crate) fn append(&self, topic: &str, partition: u64, batches: Vec<u8>) {
        self.0.text(Method::POST, &format!("/v1/topics/{topic}/records?partition={partition}"), BATCHES, batches);
    }

    /// Appends the records of [`random_batches`].
    pub(crate) fn fill(&self, topic: &str, partition: u64, records: u64) {
        assert!(records.is_multiple_of(REQUEST_RECORDS));
        let batches = random_batches(REQUEST_RECORDS);
        (0..records / REQUEST_RECORDS).for_each(|_| self.append(topic, partition, batches.clone()));
    }

    /// Waits until the description of a topic meets a condition.
    pub(crate) fn wait_for(&self, topic: &str, is_met: impl Fn(&Value) -> bool) {
        let begun = Instant::now();
        loop {
            let description = self.0.get(&format!("/v1/topics/{topic}"));
            if is_met(&description) {
                return;
            }
            assert!(begun.elapsed() < PATIENCE, "the topic does not advance: {description}");
            pause(Duration::from_millis(20));
        }
    }

    pub(crate) fn wait_until_cold(&self, topic: &str) {
        self.wait_for(topic, |description| {
            let partitions = description["partitions"].as_array().expect("partitions");
            partitions.iter().all(|partition| partition["size_bytes"] == 0)
        });
    }

    pub(crate) fn stop(self) {
        self.0.server.stop();
    }
}

/// Records of 1 KiB that cannot be compressed, as stored batches.
pub(crate) fn random_batches(records: u64) -> Vec<u8> {
    let hasher = BuildHasherDefault::<DefaultHasher>::new();
    let mut body = Vec::new();
    for batch in 0..records / BATCH_RECORDS {
        let mut builder = BatchBuilder::new(NewBatch::default(), 0);
        for record in 0..BATCH_RECORDS {
            let value: Vec<_> =
                (0..128).flat_map(|word| hasher.hash_one((batch, record, word)).to_le_bytes()).collect();
            builder.push(
                Timestamp(1_700_000_000_000),
                &Record { key: None, value: Some(value.into()), headers: Vec::new() },
            );
        }
        body.extend_from_slice(
            builder.finish().expect("nothing is compressed").stamp(Offset(0), LeaderEpoch(0)).bytes(),
        );
    }
    body
}

#[expect(clippy::disallowed_methods, reason = "a load has a fixed rate, and no notification reports an upload")]
pub(crate) fn pause(time: Duration) {
    std::thread::sleep(time);
}
