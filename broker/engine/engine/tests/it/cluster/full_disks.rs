//! Truncation and retention free the full disks of a cluster, and the nodes return without a restart.

use std::assert_matches;
use std::time::Duration;

use levada_engine::{Acks, AlterTopic, Health, ProduceRequest, TopicError};
use levada_harness::{Cluster, all, eventually, me, name, p, pass, request, simulate, to};
use levada_model::Offset;
use levada_soak::quick_or_full;
use serde_json::json;

use super::availability::{create_on, write};

/// The committed records of each partition.
const RECORDS: u64 = 6;
const RECORD_BYTES: usize = 400_000;
/// Node 1 is the controller.
const FULL_NODES: [&[u32]; 3] = [&[1], &[3], &[1, 2, 3]];

/// Nodes 1 and 2 each lead a partition of `t`.
async fn with_records(segment_bytes: usize) -> Cluster {
    let cluster = Cluster::start_with(3, |_, options| options.maintenance_interval = Duration::from_secs(5)).await;
    // Without zeros ahead of the records, each write needs space.
    let config = [("segment.bytes", json!(segment_bytes)), ("durability", json!("page-cache"))];
    create_on(&cluster, &[&[1, 2, 3], &[2, 3, 1]], &config).await;
    let value = "x".repeat(RECORD_BYTES);
    for partition in [0, 1].repeat(RECORDS as usize) {
        write(&cluster, 1, to(partition, &value)).await;
    }
    pass(Duration::from_secs(1)).await;
    cluster
}

/// Like [`with_records`], but then fills the disks of the nodes `full` to the last byte.
async fn filled(full: &[u32], segment_bytes: usize) -> Cluster {
    let cluster = with_records(segment_bytes).await;
    let value = "x".repeat(RECORD_BYTES);
    full.iter().for_each(|node| cluster.disk(*node).set_free_bytes(0));
    // The last node that is alive writes only with `acks=leader`.
    for acks in [Acks::All, Acks::Leader] {
        let append = ProduceRequest { acks, ..request(vec![to(0, &value), to(1, &value)]) };
        drop(cluster.node(3).produce(&me(), &name("t"), append).await);
        pass(Duration::from_secs(5)).await;
    }
    assert_eq!(fenced(&cluster), full);
    cluster
}

fn fenced(cluster: &Cluster) -> Vec<u32> {
    cluster.running().into_iter().filter(|node| cluster.node(*node).health() != Health::Serving).collect()
}

async fn truncate(cluster: &Cluster, node: u32, before: u64) {
    let offsets = vec![(p(0), Offset(before)), (p(1), Offset(before))];
    cluster.node(node).truncate_topic(&me(), &name("t"), offsets).await.expect("truncated");
}

async fn all_return(cluster: &Cluster) {
    eventually("all disks have space", async || fenced(cluster).is_empty()).await;
    cluster.in_sync().await;
    for partition in 0..2 {
        assert!(write(cluster, 1, to(partition, "new")).await >= RECORDS);
    }
}

#[test]
fn truncation_frees_full_disks_and_the_other_records_stay() {
    for full in FULL_NODES.into_iter().step_by(quick_or_full(2, 1)) {
        simulate(1, async {
            let cluster = filled(full, RECORD_BYTES).await;
            truncate(&cluster, 2, RECORDS - 1).await;
            all_return(&cluster).await;
            eventually("the preferred replica leads", async || cluster.leader("t", 0).await == 1).await;
            assert_eq!(all(&cluster.node(1), "t", 0, RECORDS - 1).await[0].0, RECORDS - 1);
        });
    }
}

#[test]
fn a_full_node_accepts_a_lower_retention_which_frees_all_disks() {
    for full in FULL_NODES.into_iter().step_by(quick_or_full(2, 1)) {
        simulate(1, async {
            let cluster = filled(full, RECORD_BYTES).await;
            let config = [("retention.ms".to_owned(), Some(json!(1_000)))].into();
            let change = AlterTopic { config, ..AlterTopic::default() };
            cluster.node(full[0]).alter_topic(&me(), &name("t"), change).await.expect("altered");
            all_return(&cluster).await;
        });
    }
}

#[test]
fn a_leader_that_full_followers_keep_from_settling_truncates_committed_records() {
    simulate(1, async {
        let cluster = with_records(RECORD_BYTES).await;
        // Node 3 gets a record that is not committed, and then leads alone.
        for node in [2, 1] {
            cluster.disk(node).set_free_bytes(0);
            let append = ProduceRequest { acks: Acks::Leader, ..request(vec![to(0, "uncommitted")]) };
            drop(cluster.node(1).produce(&me(), &name("t"), append).await);
            pass(Duration::from_millis(20)).await;
        }
        pass(Duration::from_secs(5)).await;
        let beyond = cluster.node(3).truncate_topic(&me(), &name("t"), vec![(p(0), Offset(RECORDS + 1))]).await;
        assert_matches!(beyond, Err(TopicError::Cluster(_)));
        truncate(&cluster, 2, RECORDS).await;
        all_return(&cluster).await;
    });
}

#[test]
fn a_full_follower_removes_its_only_segment_when_the_leader_has_removed_all_its_records() {
    simulate(1, async {
        let cluster = filled(&[1], 100 * RECORD_BYTES).await;
        truncate(&cluster, 2, RECORDS - 1).await;
        pass(Duration::from_secs(10)).await;
        assert_eq!(fenced(&cluster), [1]);
        truncate(&cluster, 2, RECORDS + 1).await;
        all_return(&cluster).await;
    });
}
