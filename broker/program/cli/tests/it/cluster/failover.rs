//! Nodes are killed or restarted under load.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use levada_api::{Partition, Placement};
use levada_client::{AcksWord, Client, NewRecord, Record};
use levada_harness::patiently;
use serde_json::Value;
use tokio::task::JoinSet;

use super::gate::Gate;
use super::nodes::Nodes;
use crate::program::{PATIENCE, Running, program};

const CREATE: &str = "topic create orders --partitions 6 --replication-factor 3";
const BENCH: &str = "bench produce --topic orders --acks all --record-size 100 --records 600 --output json";
/// The size of the values of `BENCH`. Its requests have more bytes.
const BENCH_BYTES: usize = 100 * 600;
const OFFSETS: &str = "__consumer_offsets";

/// The partition and offset of records, by their keys.
type Places = BTreeMap<String, (u32, u64)>;

/// Idempotent producers whose records all have different keys. Each stays with its node, and retries as clients do.
struct Producers {
    tasks: JoinSet<Places>,
    requests: Arc<AtomicU64>,
    is_stopped: Arc<AtomicBool>,
}

impl Producers {
    fn start(nodes: &Nodes, at: &[u32]) -> Self {
        let requests = Arc::<AtomicU64>::default();
        let is_stopped = Arc::<AtomicBool>::default();
        let tasks = at.iter().map(|node| produce(nodes.at(*node).client.clone(), requests.clone(), is_stopped.clone()));
        Self { tasks: tasks.collect(), requests, is_stopped }
    }

    async fn make_progress(&self) {
        let enough = self.requests.load(Ordering::Relaxed) + 20;
        patiently("records are stored", async || self.requests.load(Ordering::Relaxed) >= enough).await;
    }

    /// Returns all acknowledged records. It panics if a request has failed.
    async fn stop(self) -> Places {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.tasks.join_all().await.into_iter().flatten().collect()
    }
}

async fn produce(client: Client, requests: Arc<AtomicU64>, is_stopped: Arc<AtomicBool>) -> Places {
    let mut places = Places::new();
    while !is_stopped.load(Ordering::Relaxed) {
        let request = requests.fetch_add(1, Ordering::Relaxed).to_string();
        let keys = ["a", "b", "c"].map(|letter| format!("{request}{letter}"));
        let records = keys.clone().map(|key| NewRecord::text("x").with_key(key));
        let stored = client.produce_with_retries("orders", &records, AcksWord::All, &request, PATIENCE).await;
        for (key, placement) in keys.into_iter().zip(stored.expect("no request fails").records) {
            let Placement::Placed(placed) = placement else { panic!("no record fails: {placement:?}") };
            places.insert(key, (placed.partition, placed.offset.expect("it is acknowledged")));
        }
    }
    places
}

/// Checks that a node has each acknowledged record at its offset, so many records without a key, and nothing else.
async fn check_records(nodes: &Nodes, node: u32, acknowledged: &Places, keyless: usize) {
    let expected = acknowledged.len() + keyless;
    let mut records = Vec::new();
    let mut cursor = "earliest".to_owned();
    loop {
        let page = nodes.at(node).client.fetch_topic("orders", &cursor, Some(10_000), 0).await.expect("a page");
        if page.records.is_empty() {
            break;
        }
        records.extend(page.records);
        cursor = page.cursor;
    }
    assert_eq!(records.len(), expected, "node {node} has lost or doubled records");
    let found = records.iter().filter_map(|record| {
        Some((String::from_utf8_lossy(record.key.as_ref()?).into_owned(), (record.partition, record.offset)))
    });
    assert_eq!(&found.collect::<Places>(), acknowledged, "node {node}");
}

/// The partition whose leader coordinates the only group.
async fn partition_of_group(nodes: &Nodes) -> Partition {
    let mut found = None;
    patiently("a leader has the group", async || {
        let partitions = nodes.at(1).client.topic(OFFSETS).await.expect("a topic").partitions;
        found = partitions.into_iter().find(|partition| partition.high_watermark > 0);
        found.is_some()
    })
    .await;
    found.expect("it was found")
}

/// Makes node 1 the coordinator of the only group or queue. Returns the arguments that name its partition.
pub(super) async fn coordinate_at_node_1(nodes: &Nodes) -> String {
    let of_group = format!("{OFFSETS} --partition {}", partition_of_group(nodes).await.partition);
    nodes.levada(1, &format!("cluster reassign {of_group} --replicas 1,2,3")).ok();
    nodes.wait_until_in_sync();
    nodes.levada(1, &format!("cluster elect {of_group}")).ok();
    of_group
}

/// The steps of "Kill a node under load" in `broker/docs/operate/cluster.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kill_9_under_load_loses_and_doubles_nothing_and_the_node_returns_to_the_in_sync_set() {
    let mut nodes = Nodes::new().with_three().await;
    nodes.levada(1, CREATE).ok();
    assert_eq!(nodes.levada(2, &format!("{BENCH} --linger-ms 20")).json()["records"], 600);
    let member = nodes.spawn(3, "consume orders --group billing --follow --output ndjson");
    let mut consumed = BTreeSet::from([member.line()]);
    let of_group = coordinate_at_node_1(&nodes).await;

    let producers = Producers::start(&nodes, &[2, 3]);
    producers.make_progress().await;
    // The bench cannot end before the kill, however late that is.
    let gate = Gate::start(nodes.address(2), BENCH_BYTES).await;
    let line = format!("{BENCH} --linger-ms 0 --connections 3 --url http://{}", gate.address);
    let bench = Running::start(program().args(line.split(' ')));
    patiently("the bench runs", async || gate.bytes_left() < BENCH_BYTES * 9 / 10).await;
    // On a busy machine, the leader may have moved again.
    patiently("node 1 coordinates the group", async || {
        let coordinates = partition_of_group(&nodes).await.leader == Some(1);
        if !coordinates {
            nodes.levada(1, &format!("cluster elect {of_group}")).ok();
        }
        coordinates
    })
    .await;
    nodes.kill(1);
    gate.open();
    let summary: Value = serde_json::from_str(&bench.rest().concat()).expect("the bench succeeds");
    assert_eq!([&summary["records"], &summary["requests"], &summary["failed"]], [600, 600, 0]);
    producers.make_progress().await;
    let acknowledged = producers.stop().await;
    check_records(&nodes, 3, &acknowledged, 1_200).await;
    while consumed.len() < acknowledged.len() + 1_200 {
        consumed.insert(Record::from_wire(&member.line()).expect("a record").wire);
    }
    nodes
        .until("node 1 is missing", |cluster| {
            !cluster.nodes[0].alive && cluster.partitions.under_replicated == cluster.partitions.total
        })
        .await;
    patiently("the metrics show the next controller and the dead node", async || {
        let metrics = nodes.metrics(2).await;
        [2, 3].iter().any(|node| metrics.contains(&format!("\nlevada_controller {node}\n")))
            && metrics.contains("\nlevada_nodes_dead 1\n")
    })
    .await;
    let metrics = nodes.metrics(2).await;
    let named = r#"levada_partition_condition{topic="orders",partition="5",condition="under_replicated"} 1"#;
    assert!(metrics.contains(named), "{metrics}");

    nodes.start(1);
    nodes.wait_until_in_sync();
    // Only what node 1 has copied can now be read from it as the leader.
    nodes.levada(1, "cluster elect").ok();
    check_records(&nodes, 1, &acknowledged, 1_200).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_under_load_fails_no_idempotent_request() {
    let mut nodes = Nodes::new().with_three().await;
    nodes.levada(1, CREATE).ok();
    let producers = Producers::start(&nodes, &[1, 2, 3]);
    for node in 1..=3 {
        producers.make_progress().await;
        nodes.stop(node);
        producers.make_progress().await;
        nodes.start(node);
        nodes.wait_until_in_sync();
    }
    let acknowledged = producers.stop().await;
    for node in 1..=3 {
        check_records(&nodes, node, &acknowledged, 0).await;
    }
}
