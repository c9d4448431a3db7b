//! The tier of a partition: uploads, retention, truncation, new replicas and elections. `seeds` mixes them with faults.

mod compacted;
mod elections;
mod invariants;
mod outages;
mod retention;
mod seeds;
mod topics;
mod uploads;

use std::sync::Arc;
use std::time::Duration;

use levada_engine::{CreateTopic, Election, ElectionOutcome};
use levada_harness::{Calls, Effect, all, eventually, me, name, offsets, p, pass, produce, set, to};
use levada_metadata::TierRow;
use levada_model::{NodeId, Offset};
use levada_object_store::{Entry, Faults, Tier};
use levada_partition::Partition;
use serde_json::{Value, json};

use crate::support::Site;

/// Three records fill a segment, and an object.
const SEGMENT_BYTES: u64 = 1_024;

/// Creates the topic `t`, whose partitions are on these nodes. Local retention keeps only the active segment.
async fn create_on(site: &Site, replicas: &[&[u32]], settings: &[(&str, Value)]) {
    let mut config = set(&[("segment.bytes", json!(SEGMENT_BYTES)), ("local.retention.bytes", json!(1))]);
    config.extend(set(settings));
    let new = CreateTopic { name: name("t"), partitions: replicas.len() as u32, config };
    let replicas = replicas.iter().map(|nodes| nodes.iter().copied().map(NodeId).collect()).collect();
    site.node(1).create_topic_on(&me(), new, replicas).await.expect("the topic is created");
}

fn value(text: impl std::fmt::Display) -> String {
    format!("{text:<250}")
}

/// Writes one batch for each offset, which is also its value.
async fn write(site: &Site, expected: std::ops::Range<u64>) {
    for offset in expected {
        assert_eq!(offsets(&produce(&site.node(1), "t", vec![to(0, &value(offset))]).await), [offset]);
    }
}

/// Checks that all running nodes return exactly these records.
async fn assert_records(site: &Site, expected: std::ops::Range<u64>) {
    let records: Vec<_> = expected.clone().map(|offset| (offset, value(offset))).collect();
    for node in site.running() {
        let described = site.node(node).inspect_topic(&me(), &name("t")).await.expect("the topic exists");
        assert_eq!(described.partitions[0].log_start_offset, Offset(expected.start), "at node {node}");
        assert_eq!(all(&site.node(node), "t", 0, expected.start).await, records, "at node {node}");
    }
}

/// Runs the maintenance of all nodes, and lets the followers follow.
async fn maintain(site: &Site) {
    for node in site.running() {
        site.node(node).run_maintenance().await;
    }
    pass(Duration::from_millis(100)).await;
}

/// Uploads all that is stable, and removes the sealed segments.
async fn move_to_store(site: &Site) {
    assert_eq!(site.back_up().await.behind, []);
    // Until all nodes have the row.
    pass(Duration::from_millis(100)).await;
    maintain(site).await;
}

async fn truncate(site: &Site, before: u64) {
    let truncated = site.node(1).truncate_topic(&me(), &name("t"), vec![(p(0), Offset(before))]).await;
    assert_eq!(truncated.expect("it is truncated")[0].log_start_offset, Offset(before));
}

fn set_store_down(site: &Site, is_down: bool) {
    site.bucket.set_faults(Faults { is_down, ..Faults::default() });
}

fn row(site: &Site) -> TierRow {
    let node = site.node(1);
    TierRow::clone(node.image().tier(node.topic_id("t"), p(0)).expect("it has a tier"))
}

/// Partition 0 in a copy of the bucket, which has no faults and does not count calls.
fn tier(site: &Site) -> Tier {
    let node = site.node(1);
    site.bucket.copy().root().store(node.image().store.as_ref().expect("a store").id).tier(node.topic_id("t"), p(0))
}

async fn objects(site: &Site) -> Vec<Entry> {
    tier(site).objects(&row(site).manifest.expect("it has objects")).await.expect("the manifest is whole")
}

/// The log start and the local start of a node's replica of partition 0.
fn starts(site: &Site, node: u32) -> (u64, u64) {
    let replica = replica(site, node);
    (replica.log_start().0, replica.local_start().0)
}

fn replica(site: &Site, node: u32) -> Arc<Partition> {
    let mut replicas = site.node(node).local_replicas().into_iter();
    replicas.find(|(topic, replica)| *topic == name("t") && replica.index() == p(0)).expect("it has one").1
}

/// Keeps a node from copying until the next healing, and waits until it is not in sync.
async fn hold_back(site: &Site, node: u32) {
    site.block(Calls::all().from(node).named("fetch"), Effect::Lose);
    eventually("it leaves", async || !site.replicas(1, "t", 0).row.isr.contains(&NodeId(node))).await;
}

/// Waits until partition 0 has no leader, and elects a replica that lacks records.
async fn elect_unclean(site: &Site) {
    eventually("a replica is elected", async || {
        let elected = site.node(1).elect_leaders(&me(), Election::Unclean, Some((&name("t"), Some(p(0))))).await;
        elected.is_ok_and(|all| all.iter().any(|(_, outcome)| *outcome == ElectionOutcome::Elected))
    })
    .await;
}
