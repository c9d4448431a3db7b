//! Restarts that trust the check of being in sync.

use std::assert_matches;
use std::time::Duration;

use levada_engine::NotInSync;
use levada_harness::{Cluster, create, eventually, pass, simulate};
use levada_soak::quick_or_full;
use serde_json::json;

use super::availability::create_on;
use super::membership::start_with;
use super::replicas::write;

async fn start_with_slow_copies(nodes: u32) -> Cluster {
    start_with(nodes, |_, options| options.cluster.catch_up_bytes_per_second = Some(10_000)).await
}

/// Records whose copy takes five seconds.
async fn write_backlog(cluster: &Cluster, node: u32) {
    for _ in 0..10 {
        write(cluster, node, &"x".repeat(5_000)).await;
    }
}

async fn wait_for_check(cluster: &Cluster, node: u32) {
    eventually("the node has caught up", async || cluster.node(node).check_in_sync().is_ok()).await;
}

#[test]
fn a_rolling_restart_that_trusts_the_check_stops_no_write() {
    simulate(1, async {
        let cluster = start_with_slow_copies(3).await;
        create(&cluster.node(1), "t", 1, &[]).await;
        for node in [3, 2, 1] {
            cluster.stop(node).await;
            write_backlog(&cluster, cluster.leader("t", 0).await).await;
            for other in cluster.running() {
                assert_eq!(cluster.node(other).check_in_sync(), Ok(()));
            }
            cluster.restart(node).await;
            assert_matches!(cluster.node(node).check_in_sync(), Err(NotInSync::Partitions(_)));
            wait_for_check(&cluster, node).await;
        }
        cluster.kill(2);
        cluster.kill(3);
        pass(Duration::from_secs(30)).await;
        assert_eq!(cluster.node(1).check_in_sync(), Ok(()));
    });
}

#[test]
fn a_node_with_a_new_disk_passes_only_when_the_vote_and_the_replicas_of_its_predecessor_have_moved() {
    for (nodes, has_backlog) in [(3, true), (3, false), (5, true)].into_iter().take(quick_or_full(2, 3)) {
        simulate(1, async move {
            let cluster = start_with_slow_copies(nodes).await;
            if has_backlog {
                create_on(&cluster, &[&[1, 2, 3]], &[]).await;
                write_backlog(&cluster, 1).await;
            }
            cluster.lose_disk(3);
            cluster.restart(3).await;
            wait_for_check(&cluster, 3).await;
            cluster.stop(2).await;
            create(&cluster.node(1), "needs-a-quorum", 1, &[]).await;
            if has_backlog {
                assert!(!cluster.replicas(1, "t", 0).is_below_minimum());
                write(&cluster, 1, "last").await;
            }
        });
    }
}

#[test]
fn a_partition_without_a_leader_counts_only_when_the_node_can_copy_it() {
    simulate(1, async {
        let cluster = start_with_slow_copies(4).await;
        create_on(&cluster, &[&[4, 3]], &[("replication.factor", json!(2))]).await;
        cluster.stop(3).await;
        write_backlog(&cluster, 4).await;
        cluster.stop(4).await;
        cluster.restart(3).await;
        wait_for_check(&cluster, 3).await;

        cluster.restart(4).await;
        cluster.leader("t", 0).await;
        assert_eq!(cluster.node(3).check_in_sync(), Err(NotInSync::Partitions(1)));
        wait_for_check(&cluster, 3).await;
    });
}
