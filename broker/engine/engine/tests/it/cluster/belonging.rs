//! Nodes that are foreign, removed or replaced, and the nodes that must continue beside them. All have one `--join`.

use std::assert_matches;
use std::time::Duration;

use levada_engine::{Engine, NodeFailure, NotInSync};
use levada_harness::{Calls, Cluster, Effect, PATIENCE, address, all, create, eventually, me, pass, simulate};
use levada_log::SimStorage;
use levada_model::NodeId;
use levada_soak::quick_or_full;
use serde_json::json;
use tokio::time::timeout;

use super::availability::create_on;
use super::replicas::write;

/// Longer than any start.
const LATER: Duration = Duration::from_secs(30);

/// Machines that list the first three.
fn machines(count: u32, has_join_secret: bool) -> Cluster {
    Cluster::unstarted(count, move |_, options| {
        options.cluster.join = (1..=3).map(address).collect();
        options.cluster.has_join_secret = has_join_secret;
    })
}

async fn found_with(count: u32, has_join_secret: bool) -> Cluster {
    let cluster = machines(count, has_join_secret);
    start_together(&cluster, &[1, 2, 3]).await;
    for node in 4..=count {
        cluster.restart(node).await;
    }
    cluster.in_sync().await;
    cluster
}

async fn found(count: u32) -> Cluster {
    found_with(count, true).await
}

async fn start_together(cluster: &Cluster, nodes: &[u32]) {
    nodes.iter().for_each(|node| drop(cluster.launch(*node)));
    cluster.wait(&|| nodes.iter().find_map(|node| cluster.node(*node).waiting_for()).map_or(Ok(()), Err)).await;
}

/// The disk of a machine that was started once without `--join`.
async fn stray_disk(has_join_secret: bool) -> SimStorage {
    let single = Cluster::start_with(1, move |_, options| options.cluster.has_join_secret = has_join_secret).await;
    single.stop(1).await;
    single.disk(1)
}

/// Waits until a running node stops by itself.
async fn failure(cluster: &Cluster, node: u32) -> NodeFailure {
    let failure = timeout(PATIENCE, cluster.node(node).failed()).await.expect("it stops");
    cluster.kill(node);
    failure
}

async fn assert_foreign(cluster: &Cluster, node: u32) {
    let failure = failure(cluster, node).await;
    assert_matches!(failure, NodeFailure::OtherCluster { .. }, "{failure}");
}

/// Checks that a node neither is ready nor stops, and returns its reason.
async fn reason_to_wait(cluster: &Cluster, node: u32) -> String {
    timeout(LATER, cluster.node(node).failed()).await.expect_err("it keeps running");
    cluster.node(node).waiting_for().expect("it is not ready")
}

async fn assert_stays_ready(cluster: &Cluster, node: u32) {
    for _ in 0..100 {
        assert_eq!(cluster.node(node).waiting_for(), None);
        pass(Duration::from_millis(100)).await;
    }
}

async fn remove(cluster: &Cluster, node: u32) {
    cluster.node(1).drain_node(&me(), NodeId(node), true).await.expect("it drains");
    eventually("it is removed", async || cluster.node(1).remove_node(&me(), NodeId(node)).await.is_ok()).await;
}

#[test]
fn a_stray_node_stops_before_it_serves_at_any_place_in_the_list() {
    let cases = [(1, true), (2, true), (4, true), (1, false), (2, false)];
    for (node, has_join_secret) in cases.into_iter().step_by(quick_or_full(2, 1)) {
        simulate(1, async {
            let cluster = found_with(4, has_join_secret).await;
            cluster.set_disk(node, stray_disk(has_join_secret).await);
            cluster.in_sync().await;
            let reason = cluster.try_restart(node).await.expect_err("it stops");
            assert!(reason.contains("is a node of another cluster") && reason.contains("correct --join"), "{reason}");
        });
    }
}

#[test]
fn a_stray_node_that_is_cut_off_serves_only_if_it_is_listed_first_and_stops_when_the_link_works() {
    for node in [1, 2] {
        simulate(2, async {
            let cluster = found(3).await;
            cluster.set_disk(node, stray_disk(true).await);
            cluster.isolate(node);
            drop(cluster.launch(node));
            pass(LATER).await;
            assert_eq!(cluster.node(node).waiting_for().is_none(), node == 1);
            cluster.heal();
            assert_foreign(&cluster, node).await;
        });
    }
}

#[test]
fn a_cluster_that_restarts_outlasts_a_stray_node_at_its_first_address() {
    simulate(3, async {
        let cluster = found(3).await;
        (1..=3).for_each(|node| cluster.kill(node));
        cluster.set_disk(1, stray_disk(true).await);
        cluster.restart(1).await;
        drop(cluster.launch(2));
        for node in [1, 2] {
            assert!(reason_to_wait(&cluster, node).await.contains("is a node of another cluster"));
        }
        cluster.restart(3).await;
        assert_foreign(&cluster, 1).await;
        create(&cluster.node(2), "t", 1, &[]).await;
    });
}

#[test]
fn a_single_node_grows_if_it_is_listed_first_or_another_node_joins_it() {
    for node in [1, 2] {
        simulate(4, async {
            let cluster = machines(3, true);
            cluster.set_disk(node, stray_disk(true).await);
            if node == 1 {
                cluster.restart(node).await;
                cluster.set_join_secret(3, 7);
                drop(cluster.launch(3));
                assert_stays_ready(&cluster, node).await;
                cluster.kill(3);
                cluster.set_join_secret(3, 0);
            } else {
                drop(cluster.launch(node));
                assert!(reason_to_wait(&cluster, node).await.contains("no node of --join has confirmed it"));
            }
            drop(cluster.launch(3));
            eventually("it is ready", async || cluster.node(node).waiting_for().is_none()).await;
            drop(cluster.launch(3 - node));
            assert_stays_ready(&cluster, node).await;
            cluster.in_sync().await;
            assert_eq!(cluster.node(node).describe_cluster().nodes.len(), 3);
        });
    }
}

#[test]
fn a_cluster_with_another_join_secret_stops_no_node() {
    simulate(5, async {
        let cluster = found(3).await;
        cluster.set_disk(1, stray_disk(true).await);
        cluster.set_join_secret(1, 7);
        drop(cluster.launch(1));
        let reason = reason_to_wait(&cluster, 1).await;
        assert!(reason.contains("no join secret in common") && reason.contains("another cluster"), "{reason}");
        assert_stays_ready(&cluster, 2).await;
    });
}

#[test]
fn a_removed_node_stops_whether_it_runs_is_down_or_is_cut_off() {
    for has_join_secret in [true, false] {
        simulate(6, async {
            let cluster = found_with(6, has_join_secret).await;
            cluster.stop(5).await;
            cluster.isolate(6);
            for node in 4..=6 {
                remove(&cluster, node).await;
            }
            pass(LATER).await;
            cluster.heal();
            // The key of a member is proof enough.
            cluster.set_join_secret(5, 7);
            drop(cluster.launch(5));
            for node in 4..=6 {
                assert_eq!(failure(&cluster, node).await, NodeFailure::Removed(NodeId(node)));
            }
        });
    }
}

#[test]
fn a_replaced_disk_stops_and_names_its_successor() {
    for has_join_secret in [true, false] {
        simulate(7, async {
            let cluster = found_with(3, has_join_secret).await;
            cluster.stop(3).await;
            let disk = cluster.disk(3);
            cluster.lose_disk(3);
            cluster.restart(3).await;
            pass(LATER).await;
            cluster.set_disk(3, disk);
            drop(cluster.launch(3));
            assert_eq!(failure(&cluster, 3).await, NodeFailure::Replaced { node: NodeId(3), successor: NodeId(4) });
        });
    }
}

#[test]
fn a_kept_disk_that_returns_to_its_address_replaces_its_successor_before_it_passes_the_check() {
    simulate(8, async {
        let cluster = found(3).await;
        create_on(&cluster, &[&[3]], &[("replication.factor", json!(1))]).await;
        write(&cluster, 1, "only copy").await;
        create(&cluster.node(1), "three", 3, &[]).await;
        cluster.stop(3).await;
        let disk = cluster.disk(3);
        cluster.lose_disk(3);
        cluster.restart(3).await;
        pass(LATER).await;
        cluster.set_disk(3, disk);
        let slow = cluster.block(Calls::all().from(3).named("fetch"), Effect::Lose);
        cluster.restart(3).await;
        pass(LATER).await;
        assert_eq!(cluster.node(3).check_in_sync(), Err(NotInSync::Partitions(3)));
        cluster.lift(slow);
        eventually("it passes", async || cluster.node(3).check_in_sync().is_ok()).await;
        eventually("node 4 is removed", async || cluster.node(1).describe_cluster().nodes.len() == 3).await;
        cluster.stop(2).await;
        create(&cluster.node(1), "needs-a-quorum", 1, &[]).await;
        assert!((0..3).all(|partition| !cluster.replicas(1, "three", partition).is_below_minimum()));
        assert_eq!(all(&cluster.node(1), "t", 0, 0).await, [(0, "only copy".to_owned())]);
    });
}

#[test]
fn a_recovered_node_stops_the_old_nodes_unless_they_still_work() {
    for do_old_nodes_work in [false, true] {
        simulate(9, async {
            let cluster = found(3).await;
            cluster.stop(2).await;
            Engine::recover(&cluster.disk(2), "data".as_ref()).expect("recovered");
            if do_old_nodes_work {
                cluster.in_sync().await;
                drop(cluster.launch(2));
                assert_foreign(&cluster, 2).await;
                return assert_stays_ready(&cluster, 1).await;
            }
            [1, 3].into_iter().for_each(|node| cluster.kill(node));
            cluster.restart(2).await;
            drop([1, 3].map(|node| cluster.launch(node)));
            assert_stays_ready(&cluster, 2).await;
            for node in [1, 3] {
                assert_foreign(&cluster, node).await;
            }
        });
    }
}

#[test]
fn a_stray_node_does_not_stop_a_recovered_one() {
    simulate(12, async {
        let cluster = found(3).await;
        (1..=3).for_each(|node| cluster.kill(node));
        Engine::recover(&cluster.disk(2), "data".as_ref()).expect("recovered");
        cluster.set_disk(1, stray_disk(true).await);
        cluster.restart(1).await;
        cluster.restart(2).await;
        assert_foreign(&cluster, 1).await;
    });
}

#[test]
fn a_member_that_has_moved_to_the_address_of_a_stopped_one_does_not_replace_it() {
    simulate(13, async {
        let cluster = found(4).await;
        (3..=4).for_each(|node| cluster.kill(node));
        cluster.set_disk(3, cluster.disk(4));
        for _ in 0..2 {
            cluster.restart(3).await;
            cluster.stop(3).await;
        }
        assert!(cluster.node(1).describe_cluster().nodes.iter().all(|node| !node.is_draining));
    });
}

#[test]
fn the_unlisted_nodes_stop_when_the_listed_ones_have_founded_another_cluster() {
    simulate(10, async {
        let cluster = found(5).await;
        (1..=3).for_each(|node| cluster.lose_disk(node));
        start_together(&cluster, &[1, 2, 3]).await;
        for node in [4, 5] {
            assert_foreign(&cluster, node).await;
        }
    });
}

#[test]
fn a_node_that_older_nodes_reject_is_not_ready_and_stops_if_it_was_removed() {
    simulate(11, async {
        let cluster = found(4).await;
        cluster.isolate(4);
        remove(&cluster, 4).await;
        pass(LATER).await;
        cluster.heal();
        cluster.block(Calls::all().named("quorum-standing"), Effect::Unknown);
        let enrolling = cluster.block(Calls::all().named("quorum-tls-enroll"), Effect::Lose);
        assert!(reason_to_wait(&cluster, 4).await.contains("does not know the key of the caller"));
        cluster.lift(enrolling);
        assert!(failure(&cluster, 4).await.to_string().contains("node 4 was removed"));

        cluster.set_disk(1, stray_disk(true).await);
        drop(cluster.launch(1));
        assert!(reason_to_wait(&cluster, 1).await.contains("rejects this node"));
    });
}
