//! The processes of a cluster under load, with the topic `bench`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use levada_client::{AcksWord, Client, NewRecord};
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::measuring::broker::Broker;
use crate::measuring::process::program;
use crate::measuring::{median, temporary_dir};

/// Nodes by their ids. All have the default options.
pub(crate) struct Nodes {
    running: BTreeMap<u64, Broker>,
    ports: BTreeMap<u64, u16>,
    runtime: Runtime,
    dir: TempDir,
}

/// The role of the node that gets a request, in the partition of the request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Leader,
    Follower,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IdempotencyKey {
    Sent,
    Omitted,
}

impl Nodes {
    pub(crate) fn start(count: u64) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let mut nodes = Self { running: BTreeMap::new(), ports: BTreeMap::new(), runtime, dir: temporary_dir() };
        (1..=count).for_each(|node| nodes.start_node(node));
        nodes.wait_until_in_sync();
        nodes
    }

    /// Starts a node, on its earlier port if it had one.
    pub(crate) fn start_node(&mut self, node: u64) {
        let listen = self.ports.get(&node).map(|port| format!("--listen=127.0.0.1:{port}"));
        let join = self.running.values().next().map(|other| format!("--join=127.0.0.1:{}", other.server.port));
        let flags: Vec<_> = listen.iter().chain(&join).map(String::as_str).collect();
        let broker = Broker::start(&self.dir.path().join(node.to_string()), &flags);
        self.ports.insert(node, broker.server.port);
        self.running.insert(node, broker);
    }

    /// Creates the topic, and waits until all nodes have its last partition.
    pub(crate) fn with_topic(self, partitions: u64) -> Self {
        self.any().json(Method::POST, "/v1/topics", &json!({ "name": "bench", "partitions": partitions }));
        self.produce_to(partitions - 1, "first");
        self.wait_until_in_sync();
        self
    }

    pub(crate) fn wait_until_in_sync(&self) {
        self.levada("cluster describe --wait 300");
    }

    pub(crate) fn any(&self) -> &Broker {
        self.running.values().next().expect("a node runs")
    }

    pub(crate) fn levada(&self, line: &str) -> Value {
        run_command(self.any(), line)
    }

    /// The median time of requests with one record, sent one after the other. A single node is always the leader.
    pub(crate) fn request_p50_ms(&self, role: Role, key: IdempotencyKey) -> f64 {
        let is_at_leader = role == Role::Leader;
        let client = Client::new(&self.url()).expect("a valid address");
        let partitions = self.runtime.block_on(client.topic("bench")).expect("it exists").partitions;
        let chosen =
            partitions.iter().find(|partition| (partition.leader == Some(1)) == is_at_leader).unwrap_or(&partitions[0]);
        let records = [NewRecord { partition: Some(chosen.partition), ..NewRecord::text("x".repeat(1024)) }];
        let times = (chosen.high_watermark..).take(300).map(|offset| {
            let key = (key == IdempotencyKey::Sent).then(|| format!("{}-{offset}", chosen.partition));
            let begun = Instant::now();
            let request = client.produce_with_key("bench", &records, AcksWord::All, key.as_deref());
            assert!(!self.runtime.block_on(request).expect("it is stored").duplicate);
            begun.elapsed().as_secs_f64() * 1000.0
        });
        median(times.collect())
    }

    /// Kills a leader. Returns its id, and the seconds until its last partition has acknowledged a new record.
    pub(crate) fn kill_leader(&mut self, is_controller: bool) -> (u64, f64) {
        let cluster = self.any().get("/v1/cluster");
        let topic = self.any().get("/v1/topics/bench");
        let mut partitions = topic["partitions"].as_array().expect("partitions").iter();
        let found = partitions.rfind(|partition| (partition["leader"] == cluster["controller"]) == is_controller);
        let [leader, partition] =
            ["leader", "partition"].map(|name| found.expect("each node leads")[name].as_u64().expect("a number"));
        self.produce_to(partition, "before");
        let begun = Instant::now();
        self.kill(leader);
        self.produce_to(partition, "after");
        (leader, begun.elapsed().as_secs_f64())
    }

    pub(crate) fn kill(&mut self, node: u64) {
        self.running.remove(&node).expect("it runs").server.kill();
    }

    fn produce_to(&self, partition: u64, key: &str) {
        let client = Client::new(&self.url()).expect("a valid address");
        let records = [NewRecord { partition: partition.try_into().ok(), ..NewRecord::text(key) }];
        let request = client.produce_with_retries("bench", &records, AcksWord::All, key, Duration::from_secs(300));
        self.runtime.block_on(request).expect("it is stored");
    }

    fn url(&self) -> String {
        url_of(self.any())
    }
}

/// Runs a command that must succeed, and returns its result.
pub(crate) fn run_command(broker: &Broker, line: &str) -> Value {
    let output = program().args(line.split(' ')).args(["--output", "json", "--url", &url_of(broker)]).output();
    let output = output.expect("the program starts");
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("JSON")
}

fn url_of(broker: &Broker) -> String {
    format!("http://127.0.0.1:{}", broker.server.port)
}
