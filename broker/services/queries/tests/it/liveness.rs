//! The liveness mode of the simulation. It breaks a set of links under load, and leaves them broken. If a majority of
//! the nodes is fully connected, then after a bound every kind of work must succeed at the first attempt, at each node
//! that reports itself in service.
//!
//! `cargo test` runs a few sets. `LEVADA_FULL=1` runs every set for three nodes, and seeded sets for five.

use std::collections::BTreeSet;
use std::panic::catch_unwind;
use std::time::Duration;

use levada_engine::{
    AssignorName, CommitWhat, GroupFetch, GroupStart, Idempotence, JoinGroup, ProduceRequest, TransactionOutcome,
};
use levada_harness::queues::Worker;
use levada_harness::{begin_with, create, group, me, name, offsets, pass, request, simulate, to, values};
use levada_history::Dice;
use levada_soak::{quick_or_full, seeds};
use serde_json::json;
use tokio::time::timeout;

use crate::support::{Cluster, Node};

/// After this time, the cluster has adapted to the broken links.
const BOUND: Duration = Duration::from_secs(30);
/// The time for all kinds of work at one node.
const WORK_TIME_MAX: Duration = Duration::from_secs(20);
/// Longer than a preferred leader waits, which is the longest timer that could undo a decision.
const CALM: Duration = Duration::from_secs(35);

/// Each link as the caller and the receiver.
type BrokenLinks = BTreeSet<(u32, u32)>;

#[test]
fn three_nodes_keep_working_with_any_set_of_broken_links() {
    // Node 1 is the controller at first.
    let few = vec![BrokenLinks::from([(2, 3)])];
    let every = (0..64).map(|bits| all_links(3).zip(0..).filter(move |(_, bit)| bits >> bit & 1 == 1));
    let every = every.map(|links| links.map(|(link, _)| link).collect()).collect();
    check_all(3, quick_or_full(few, every));
}

#[test]
fn five_nodes_keep_working_if_three_are_fully_connected() {
    // The controller keeps its quorum with nodes 2 and 3, but only nodes 2, 4 and 5 are fully connected.
    let without_controller = BrokenLinks::from([(1, 4), (5, 1), (2, 3), (3, 4), (3, 5)]);
    let seeded = seeds(quick_or_full(0, 20)).map(seeded_links);
    check_all(5, seeded.chain([without_controller]).collect());
}

/// Random links of five nodes, except those between three random ones.
fn seeded_links(seed: u64) -> BrokenLinks {
    let mut dice = Dice::new(seed);
    let mut connected = vec![1, 2, 3, 4, 5];
    while connected.len() > 3 {
        connected.remove(dice.below(connected.len()));
    }
    let percent = *dice.pick(&[15, 30, 60]);
    let is_breakable = |from, to| !connected.contains(&from) || !connected.contains(&to);
    all_links(5).filter(|(from, to)| is_breakable(*from, *to) && dice.falls(percent)).collect()
}

fn all_links(nodes: u32) -> impl Iterator<Item = (u32, u32)> {
    (1..=nodes).flat_map(move |from| (1..=nodes).filter(move |to| *to != from).map(move |to| (from, to)))
}

fn check_all(nodes: u32, sets: Vec<BrokenLinks>) {
    let failed: Vec<_> = sets.iter().filter(|links| catch_unwind(|| simulate(1, run(nodes, links))).is_err()).collect();
    assert!(failed.is_empty(), "of {} sets of broken links, these failed: {failed:?}", sets.len());
}

async fn run(nodes: u32, links: &BrokenLinks) {
    let cluster = Cluster::start_with(nodes, move |_, options| options.cluster.voters = nodes as usize).await;
    prepare(&cluster, nodes).await;
    links.iter().for_each(|(from, to)| cluster.cut_one_way(*from, *to));
    drop(timeout(BOUND, write_for_ever(&cluster, nodes)).await);

    let in_service = nodes_in_service(&cluster);
    assert!(is_connected(&in_service, links), "{in_service:?} are in service with {links:?}");
    assert_eq!(
        in_service.len() * 2 > nodes as usize,
        has_connected_majority(nodes, links),
        "{in_service:?}, {links:?}"
    );
    let decisions = read_decisions(&cluster, &in_service);
    for node in &in_service {
        check_named_links(&cluster, *node, &in_service, links);
        work(&cluster.node(*node), nodes, &format!("broken-{node}")).await;
    }
    pass(CALM).await;
    assert_eq!(nodes_in_service(&cluster), in_service);
    assert_eq!(read_decisions(&cluster, &in_service), decisions, "nothing flaps");

    let live = live_nodes(&cluster);
    cluster.heal();
    for _ in 0..BOUND.as_secs() * 10 {
        pass(Duration::from_millis(100)).await;
        assert!(live.is_subset(&live_nodes(&cluster)), "the repair has ended one of {live:?}");
    }
    cluster.in_sync().await;
    assert!(cluster.running().into_iter().all(|node| cluster.node(node).broken_links().is_empty()));
    assert_eq!(nodes_in_service(&cluster), cluster.running());
    work(&cluster.node(nodes), nodes, "repaired").await;
}

/// Each node has a replica of each partition, and a majority is enough for a write. So the topics tolerate as many
/// nodes out of service as the quorum does.
async fn prepare(cluster: &Cluster, nodes: u32) {
    let node = cluster.node(1);
    let config = [("replication.factor", json!(nodes)), ("min.insync.replicas", json!(nodes / 2 + 1))];
    for topic in ["noise", "events", "copies"] {
        create(&node, topic, nodes, &config).await;
    }
    let compacted = [&config[..], &[("cleanup.policy", json!("compact"))]].concat();
    for topic in ["counts", "totals"] {
        create(&node, topic, nodes, &compacted).await;
    }
    node.sql("CREATE STREAM events (tag VARCHAR)").await;
    node.sql("CREATE TABLE counts AS SELECT tag, COUNT(*) AS n FROM events GROUP BY tag").await;
    node.sql("CREATE MATERIALIZED VIEW totals AS SELECT tag, COUNT(*) AS n FROM events GROUP BY tag").await;
    Worker::create(&node, "jobs", "events", &[]).await;
    work(&node, nodes, "healthy").await;
    cluster.in_sync().await;
}

/// Keeps the leaders ahead of the followers that they lose. These writes may fail.
async fn write_for_ever(cluster: &Cluster, partitions: u32) {
    for node in cluster.running().into_iter().cycle() {
        let records = request((0..partitions).map(|partition| to(partition, "x")).collect());
        drop(timeout(Duration::from_secs(1), cluster.node(node).produce(&me(), &name("noise"), records)).await);
        pass(Duration::from_millis(500)).await;
    }
}

fn nodes_in_service(cluster: &Cluster) -> Vec<u32> {
    cluster.running().into_iter().filter(|node| cluster.node(*node).out_of_service().is_none()).collect()
}

/// The nodes that no node counts as dead.
fn live_nodes(cluster: &Cluster) -> BTreeSet<u32> {
    let mut live: BTreeSet<_> = cluster.running().into_iter().collect();
    for node in cluster.running() {
        for dead in cluster.node(node).describe_cluster().nodes.iter().filter(|other| !other.is_live) {
            live.remove(&dead.id.0);
        }
    }
    live
}

fn is_connected(nodes: &[u32], links: &BrokenLinks) -> bool {
    !links.iter().any(|(from, to)| nodes.contains(from) && nodes.contains(to))
}

fn has_connected_majority(nodes: u32, links: &BrokenLinks) -> bool {
    let mut subsets = (0..1_u32 << nodes).filter(|bits| bits.count_ones() * 2 > nodes);
    subsets.any(|bits| is_connected(&(1..=nodes).filter(|node| bits >> (node - 1) & 1 == 1).collect::<Vec<_>>(), links))
}

/// The controller and the live nodes, as each of these nodes knows them.
fn read_decisions(cluster: &Cluster, nodes: &[u32]) -> Vec<String> {
    let decisions = nodes.iter().map(|node| {
        let description = cluster.node(*node).describe_cluster();
        // Each death or registration of a replica raises the epoch, or changes the in-sync set.
        let partition = cluster.replicas(*node, "noise", 0).row;
        format!("{:?} {:?} {:?} {}", description.controller, description.nodes, partition.isr, partition.version)
    });
    decisions.collect()
}

/// A node names no link that works. It names each broken link of a node in service, if another one reaches the
/// receiver.
fn check_named_links(cluster: &Cluster, node: u32, in_service: &[u32], links: &BrokenLinks) {
    let named: BrokenLinks = cluster.node(node).broken_links().into_iter().map(|(from, to)| (from.0, to.0)).collect();
    assert!(named.is_subset(links), "node {node} names {named:?} of {links:?}");
    for link @ (from, to) in links {
        let is_known = in_service.contains(from) && in_service.iter().any(|other| !links.contains(&(*other, *to)));
        assert!(!is_known || named.contains(link), "node {node} names only {named:?} of {links:?}");
    }
}

/// Writes two records with this tag to each partition, and follows them through every kind of reader.
async fn work(node: &Node, partitions: u32, tag: &str) {
    let value = json!({ "tag": tag }).to_string();
    let expected = vec![value.clone(); partitions as usize * 2];
    let steps = async {
        write_twice(node, partitions, tag, &value).await;
        assert_eq!(consume(node, expected.len()).await, expected, "the group at {tag}");
        assert_eq!(copy_jobs(node, expected.len()).await, expected, "the queue at {tag}");
        for table in ["counts", "totals"] {
            let query = format!("SELECT n FROM {table} WHERE tag = '{tag}'");
            while node.rows(&query).await != [json!({ "n": expected.len() })] {
                pass(Duration::from_millis(500)).await;
            }
        }
    };
    timeout(WORK_TIME_MAX, steps).await.unwrap_or_else(|_| panic!("the work at {tag} does not end"));
}

/// Once with an idempotency key and a retry, and once in a transaction.
async fn write_twice(node: &Node, partitions: u32, key: &str, value: &str) {
    let records: Vec<_> = (0..partitions).map(|partition| to(partition, value)).collect();
    let once = Idempotence::Key { key: key.to_owned(), body_digest: [7; 32] };
    let keyed = ProduceRequest { once, ..request(records.clone()) };
    for is_repeat in [false, true] {
        let produced = node.produce(&me(), &name("events"), keyed.clone()).await.expect("the request is accepted");
        assert_eq!((offsets(&produced).len(), produced.duplicate), (records.len(), is_repeat));
    }
    let transaction = begin_with(node, "events", key, records).await;
    node.end_transaction(&me(), transaction, TransactionOutcome::Commit).await.expect("the transaction commits");
}

/// Joins a group, reads this many records, commits them and leaves.
async fn consume(node: &Node, count: usize) -> Vec<String> {
    let readers = group("readers");
    let join = JoinGroup {
        topics: vec![name("events")],
        assignor: AssignorName::CooperativeSticky,
        session_timeout_ms: 30_000,
        rebalance_timeout_ms: 30_000,
        max_poll_interval_ms: 300_000,
        start: GroupStart::Earliest,
        instance_id: None,
        client: "test".to_owned(),
    };
    let member = node.join_group(&me(), &readers, join).await.expect("the member joins").member_id;
    let mut read = Vec::new();
    let mut cursor = None;
    while read.len() < count {
        let fetch = GroupFetch { cursor, max_records: 100, max_bytes: 1 << 20, wait: Duration::from_secs(1) };
        let fetched = node.fetch_group(&me(), &readers, &member, fetch).await.expect("a fetch");
        read.extend(fetched.parts.iter().flat_map(|part| values(&part.fetched)).map(|(_, value)| value));
        cursor = Some(fetched.cursor);
    }
    let cursor = CommitWhat::Cursor(cursor.expect("the member has fetched"));
    node.commit_member(&me(), &readers, &member, cursor).await.expect("a commit");
    node.leave_group(&me(), &readers, &member).await.expect("the member leaves");
    read
}

/// Receives this many records of the queue, and accepts them together with outputs.
async fn copy_jobs(node: &Node, count: usize) -> Vec<String> {
    let worker = Worker::new(node, "jobs");
    let mut copied = Vec::new();
    while copied.len() < count {
        let jobs = worker.wait_for(100, Duration::from_secs(1)).await;
        if !jobs.is_empty() {
            worker.copy(&jobs, "copies", None).await.expect("the records are accepted");
        }
        copied.extend(jobs.into_iter().map(|job| job.value));
    }
    copied
}
