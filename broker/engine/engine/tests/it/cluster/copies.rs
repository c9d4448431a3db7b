//! Copies of data directories that start while their originals run, and real restarts, which look like them.
//!
//! Not here: a copy that replaces its original (`old_copies`).

use std::ops::RangeInclusive;
use std::time::Duration;

use levada_engine::{Engine, NodeFailure};
use levada_harness::{
    Calls, Cluster, Effect, Noise, PATIENCE, address, all, alter, create, pass, random_seed, simulate,
};
use levada_log::Storage;
use levada_model::NodeId;
use levada_soak::{quick_or_full, seeds};
use serde_json::json;
use tokio::time::{Instant, timeout};

use super::availability::create_on;
use super::replicas::write;

/// The copy of node 1 runs on machine 4, and so on.
const SPARE: u32 = 3;
/// A spare machine that advertises the address of node 1.
const CLONE: u32 = 7;
/// Longer than a session and an election.
const LATER: Duration = Duration::from_secs(10);

/// A cluster whose topic `t` has the record `a`. The spare machines list only each other in `--join`.
async fn start(nodes: u32) -> Cluster {
    let cluster = Cluster::start_with(nodes, |machine, options| {
        let listed = if machine <= SPARE { 1..=SPARE } else { SPARE + 1..=2 * SPARE };
        options.cluster.join.retain(|other| listed.clone().any(|listed| address(listed) == *other));
        options.cluster.has_join_secret = true;
        if machine == CLONE {
            options.cluster.advertise = address(1);
        }
    })
    .await;
    while cluster.add_machine() < CLONE {}
    create_on(&cluster, &[&[1, 2, 3][..nodes as usize]], &[]).await;
    write(&cluster, 1, "a").await;
    cluster.in_sync().await;
    cluster
}

/// Gives the spare machines snapshots of these nodes. A snapshot of a running node lacks no write of the metadata.
fn copy(cluster: &Cluster, nodes: RangeInclusive<u32>) {
    nodes.for_each(|node| cluster.set_disk(node + SPARE, cluster.disk(node).restart()));
}

fn launch(cluster: &Cluster, machines: RangeInclusive<u32>) {
    machines.for_each(|machine| drop(cluster.launch(machine)));
}

/// The nodes, and the row of the partition, whose version rises whenever an incarnation ends.
fn state(cluster: &Cluster, node: u32) -> String {
    format!("{:?} {:?}", cluster.node(node).describe_cluster().nodes, cluster.replicas(node, "t", 0))
}

async fn failure(cluster: &Cluster, machine: u32) -> NodeFailure {
    let failure = timeout(PATIENCE, cluster.node(machine).failed()).await.expect("it stops");
    cluster.kill(machine);
    failure
}

async fn assert_runs_elsewhere(cluster: &Cluster, machine: u32, node: u32) {
    let expected = NodeFailure::RunsElsewhere { node: NodeId(node), address: address(node) };
    assert_eq!(failure(cluster, machine).await, expected);
}

/// Checks that the originals are in sync and accept changes, and that each of them reaches the partition.
async fn assert_works(cluster: &Cluster, nodes: RangeInclusive<u32>) {
    cluster.heal();
    cluster.in_sync().await;
    for node in nodes {
        assert_eq!(cluster.node(node).waiting_for(), None);
        create(&cluster.node(node), &format!("of-{node}"), 1, &[]).await;
        write(cluster, node, "b").await;
        assert_eq!(all(&cluster.node(node), "t", 0, 0).await[0], (0, "a".to_owned()));
    }
}

#[test]
fn backups_that_start_before_the_restarted_cluster_is_in_sync_stop_and_leave_it_working() {
    for seed in seeds(quick_or_full(3, 30)) {
        simulate(seed, async {
            let cluster = start(3).await;
            for node in 1..=3 {
                cluster.stop(node).await;
            }
            copy(&cluster, 1..=3);
            cluster.set_noise(Noise { jitter_ms: 20, faults_per_mille: 0 });
            let fetches = cluster.block(Calls::all().named("fetch"), Effect::Hold);
            launch(&cluster, 1..=3);
            // The copies start at any moment from before the election until after the registrations.
            pass(Duration::from_millis(random_seed() % 3_000)).await;
            launch(&cluster, 4..=6);
            for node in 1..=3 {
                assert_runs_elsewhere(&cluster, node + SPARE, node).await;
            }
            cluster.lift(fetches);
            assert_works(&cluster, 1..=3).await;
        });
    }
}

#[test]
fn a_snapshot_of_a_running_node_stops_whichever_nodes_it_reaches_and_never_starts_again() {
    for (node, unreachable) in [(1, None), (1, Some(1)), (3, Some(3))] {
        simulate(1, async {
            let cluster = start(3).await;
            let before = state(&cluster, 2);
            copy(&cluster, node..=node);
            unreachable.into_iter().for_each(|other| cluster.cut(node + SPARE, other));
            cluster.launch(node + SPARE);
            assert_runs_elsewhere(&cluster, node + SPARE, node).await;
            pass(LATER).await;
            assert_eq!(state(&cluster, 2), before);
            assert_works(&cluster, 1..=3).await;

            cluster.kill(node);
            let reason = cluster.try_restart(node + SPARE).await.expect_err("it remembers");
            let expected = format!("rejected earlier, because node {node} ran at {}", address(node));
            assert!(reason.contains(&expected) && !reason.contains("remove"), "{reason}");
        });
    }
}

#[test]
fn a_copy_that_advertises_the_address_of_its_original_stops() {
    simulate(2, async {
        let cluster = start(3).await;
        let before = state(&cluster, 2);
        cluster.set_disk(CLONE, cluster.disk(1).restart());
        cluster.launch(CLONE);
        assert_runs_elsewhere(&cluster, CLONE, 1).await;
        assert_eq!(state(&cluster, 2), before);
        assert_works(&cluster, 1..=3).await;
    });
}

#[test]
fn a_copy_of_the_only_voter_stops_before_it_serves() {
    for unreachable in [1, 2] {
        simulate(3, async {
            let cluster = start(2).await;
            let before = state(&cluster, 2);
            copy(&cluster, 1..=1);
            cluster.cut(4, unreachable);
            let reason = cluster.try_restart(4).await.expect_err("it is never ready");
            assert!(reason.contains("node 1 runs elsewhere"), "{reason}");
            assert_eq!(state(&cluster, 2), before);
            assert_works(&cluster, 1..=2).await;
        });
    }
}

#[test]
fn copies_that_have_formed_a_quorum_do_not_take_over_a_node_when_they_reach_it() {
    simulate(4, async {
        let cluster = start(3).await;
        let before = state(&cluster, 3);
        copy(&cluster, 1..=2);
        for original in 1..=3 {
            (4..=5).for_each(|machine| cluster.cut(machine, original));
        }
        for start in [4, 5].map(|machine| cluster.launch(machine)) {
            start.await.expect("no panic").expect("the copies are a majority");
        }
        create(&cluster.node(4), "of-the-copies", 1, &[]).await;
        cluster.heal();
        for node in 1..=2 {
            assert_runs_elsewhere(&cluster, node + SPARE, node).await;
        }
        assert_eq!(state(&cluster, 3), before);
        assert_works(&cluster, 1..=3).await;
    });
}

#[test]
fn a_copy_waits_while_the_checks_of_a_live_original_are_lost() {
    for (machine, node) in [(6, 3), (CLONE, 1)] {
        simulate(5, async {
            let cluster = start(3).await;
            let before = state(&cluster, 2);
            cluster.set_disk(machine, cluster.disk(node).restart());
            let checks = cluster.block(Calls::all().named("quorum-presence"), Effect::Lose);
            cluster.launch(machine);
            pass(LATER).await;
            assert_eq!(state(&cluster, 2), before);
            cluster.lift(checks);
            assert_runs_elsewhere(&cluster, machine, node).await;
            assert_works(&cluster, 1..=3).await;
        });
    }
}

#[test]
fn a_killed_controller_or_follower_restarts_although_all_checks_are_lost() {
    for node in [1, 3] {
        simulate(11, async {
            let cluster = start(3).await;
            cluster.block(Calls::all().named("quorum-presence"), Effect::Lose);
            cluster.kill(node);
            cluster.restart(node).await;
            assert_works(&cluster, 1..=3).await;
        });
    }
}

#[test]
fn a_copy_without_its_key_does_not_replace_the_key_of_its_original() {
    simulate(6, async {
        let cluster = start(3).await;
        copy(&cluster, 3..=3);
        let disk = cluster.disk(6);
        let key = disk.list(".".as_ref()).expect("a listing").into_iter().find(|name| name.starts_with("key-"));
        disk.remove_file(key.expect("a key").as_ref()).expect("it is removed");
        // Machine 3 lists the other nodes, so the original moves away from there.
        cluster.kill(3);
        cluster.set_disk(5, cluster.disk(3));
        cluster.set_disk(3, disk);
        cluster.restart(5).await;
        cluster.in_sync().await;
        let reason = cluster.try_restart(3).await.expect_err("it is a copy");
        assert!(reason.contains(&format!("node 3 runs elsewhere, at {}", address(5))), "{reason}");
        assert_works(&cluster, 5..=5).await;
    });
}

#[test]
fn a_stale_copy_on_a_spare_machine_leaves_its_stopped_original_eligible() {
    simulate(7, async {
        let cluster = start(2).await;
        alter(&cluster.node(1), "t", &[("min.insync.replicas", json!(2))]).await;
        copy(&cluster, 2..=2);
        cluster.stop(2).await;
        cluster.restart(2).await;
        cluster.in_sync().await;
        cluster.stop(2).await;
        pass(LATER).await;
        let before = state(&cluster, 1);
        assert!(cluster.replicas(1, "t", 0).row.eligible.contains(&NodeId(2)), "{before}");
        cluster.launch(5);
        assert_eq!(failure(&cluster, 5).await, NodeFailure::OldCopy(NodeId(2)));
        assert_eq!(state(&cluster, 1), before);
    });
}

#[test]
fn a_killed_node_restarts_without_waiting_for_its_session_also_at_a_new_address() {
    for machine in [3, 6] {
        simulate(8, async {
            let cluster = start(3).await;
            cluster.kill(3);
            cluster.set_disk(machine, cluster.disk(3));
            let begun = Instant::now();
            cluster.restart(machine).await;
            assert!(begun.elapsed() < Duration::from_secs(1), "{:?} of simulated time", begun.elapsed());
            assert_works(&cluster, machine..=machine).await;
        });
    }
}

#[test]
fn a_node_moves_away_from_a_silent_address_and_a_process_that_returns_there_stops() {
    simulate(9, async {
        let cluster = start(3).await;
        copy(&cluster, 3..=3);
        cluster.isolate(3);
        cluster.restart(6).await;
        cluster.heal();
        assert_eq!(failure(&cluster, 3).await, NodeFailure::RunsElsewhere { node: NodeId(3), address: address(6) });
        assert_works(&cluster, 6..=6).await;
    });
}

#[test]
fn a_copy_that_was_rejected_can_be_recovered_as_a_cluster_of_its_own() {
    simulate(10, async {
        let cluster = start(3).await;
        let before = state(&cluster, 1);
        copy(&cluster, 2..=2);
        cluster.launch(5);
        assert_runs_elsewhere(&cluster, 5, 2).await;
        Engine::recover(&cluster.disk(5), "data".as_ref()).expect("recovered");
        cluster.restart(5).await;
        pass(LATER).await;
        assert_eq!(all(&cluster.node(5), "t", 0, 0).await, [(0, "a".to_owned())]);
        assert_eq!(state(&cluster, 1), before);
    });
}
