//! A disk whose writes do not return counts as failed until it responds.
//!
//! Such a write blocks its thread, with the locks that it holds. So these nodes have real threads and real time, and
//! their clients retry.

use std::time::Duration;

use levada_engine::{CreateTopic, Engine, Health, OffsetCommit, StartPosition};
use levada_harness::{Cluster, Node, PATIENCE, eventually, me, name, p, pass, produce, set, to};
use levada_log::SimStorage;
use levada_model::{GroupName, NodeId};
use tokio::time::timeout;

use super::any_node::{keyed, stored};
use super::availability::create_on;

/// A disk that hangs until this is dropped, also by a failed test.
struct Hang(SimStorage);

impl Hang {
    fn of(cluster: &Cluster, node: u32) -> Self {
        cluster.disk(node).hang();
        Self(cluster.disk(node))
    }
}

impl Drop for Hang {
    fn drop(&mut self) {
        self.0.heal();
    }
}

/// The topic `t` has the record `a` in both partitions.
async fn start(replicas: [&[u32]; 2]) -> Cluster {
    let cluster = Cluster::start_with(replicas[0].len() as u32, |_, options| {
        options.cluster.timing.replica_lag_ms = 1_000;
        // No node is dead because it is silent.
        options.cluster.timing.session_ms = 600_000;
    });
    let cluster = cluster.await;
    create_on(&cluster, &replicas, &[]).await;
    write(cluster.node(1), "a").await;
    cluster
}

/// Stores a value once in both partitions.
async fn write(engine: Node, value: &'static str) {
    while !try_write(&engine, value).await {
        pass(Duration::from_millis(20)).await;
    }
}

async fn try_write(engine: &Engine, value: &str) -> bool {
    let produced = engine.produce(&me(), &name("t"), keyed(value, vec![to(0, value), to(1, value)])).await;
    produced.is_ok_and(|produced| produced.records.iter().all(Result::is_ok))
}

async fn until_hung(engine: &Engine) {
    let is_hung = async || matches!(engine.health(), Health::Fenced { reason } if reason.contains("the disk hangs"));
    eventually("the node notices the hang", is_hung).await;
}

/// Node 1 is the controller and a leader, node 2 a leader, and node 3 only follows.
async fn is_replaced_and_returns(hung: u32) {
    let cluster = start([&[1, 2, 3], &[2, 3, 1]]).await;
    let hang = Hang::of(&cluster, hung);
    let other = cluster.node(cluster.other_than(&[hung]));
    let writing = tokio::spawn(write(other.clone(), "b"));
    until_hung(&cluster.node(hung)).await;
    eventually("the node counts as dead", async || {
        other.describe_cluster().nodes.iter().any(|node| node.id == NodeId(hung) && !node.is_live)
    })
    .await;
    eventually("the write succeeds", async || writing.is_finished()).await;
    drop(hang);
    eventually("the node is ready", async || cluster.node(hung).health() == Health::Serving).await;
    cluster.in_sync().await;
    eventually("it accepts writes", async || try_write(&cluster.node(hung), "c").await).await;
    assert_eq!(stored(&cluster.node(hung), 2).await, ["a", "b", "c", "a", "b", "c"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_whose_disk_hangs_is_replaced_and_returns() {
    is_replaced_and_returns(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_hangs_is_replaced_and_returns() {
    is_replaced_and_returns(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_whose_disk_hangs_is_replaced_and_returns() {
    is_replaced_and_returns(3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_continues_after_all_its_disks_have_hung() {
    let cluster = start([&[1, 2, 3], &[2, 3, 1]]).await;
    let hangs = [1, 2, 3].map(|node| Hang::of(&cluster, node));
    let writing = tokio::spawn(write(cluster.node(3), "b"));
    until_hung(&cluster.node(1)).await;
    until_hung(&cluster.node(2)).await;
    drop(hangs);
    eventually("the write succeeds", async || writing.is_finished()).await;
    cluster.in_sync().await;
    assert_eq!(stored(&cluster.node(3), 2).await, ["a", "b", "a", "b"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_rejects_writes_while_its_disk_hangs_and_serves_reads() {
    let cluster = start([&[1], &[1]]).await;
    let engine = cluster.node(1);
    let group = GroupName::new("g").expect("a group");
    let commit = vec![OffsetCommit { topic: name("t"), partition: p(0), offset: StartPosition::Earliest }];
    engine.commit_group_offsets(&me(), &group, commit.clone(), false).await.expect("committed");
    let hang = Hang::of(&cluster, 1);
    let writing = tokio::spawn(write(engine.clone(), "b"));
    until_hung(&engine).await;
    let rejected = produce(&engine, "t", vec![to(1, "rejected")]).await.records.remove(0);
    assert!(rejected.is_err_and(|error| error.to_string().contains("the disk hangs")));
    assert_eq!(timeout(PATIENCE, try_write(&engine, "with a key")).await, Ok(false));
    engine.commit_group_offsets(&me(), &group, commit.clone(), false).await.expect_err("the disk hangs");
    assert_eq!(stored(&engine, 2).await, ["a", "a"]);
    drop(hang);
    eventually("the node is ready", async || engine.health() == Health::Serving && writing.is_finished()).await;
    eventually("groups work", async || engine.commit_group_offsets(&me(), &group, commit.clone(), false).await.is_ok())
        .await;
    assert_eq!(stored(&engine, 2).await, ["a", "b", "a", "b"]);
    engine.close().await.expect("the stop is clean");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_of_the_metadata_that_hangs_is_noticed_and_its_change_is_made_afterwards() {
    let cluster = start([&[1], &[1]]).await;
    let hang = Hang::of(&cluster, 1);
    let engine = cluster.node(1);
    let new = CreateTopic { name: name("u"), partitions: 1, config: set(&[]) };
    // The result depends on whether the node has noticed the end of the hang before it opens the topic.
    let creating = tokio::spawn(async move { drop(engine.create_topic(&me(), new).await) });
    until_hung(&cluster.node(1)).await;
    drop(hang);
    creating.await.expect("no panic");
    eventually("the topic accepts writes", async || {
        let produced = cluster.node(1).produce(&me(), &name("u"), keyed("k", vec![to(0, "a")])).await;
        produced.is_ok_and(|produced| produced.records[0].is_ok())
    })
    .await;
}
