//! The quorum of the metadata and the life of a node: joining, voters, a lost controller, a lost quorum, and nodes that
//! must not take part. All nodes have a join secret. Not here: nodes that all have one `--join` (`founding`,
//! `belonging`).

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use levada_engine::{ClusterCause, CreateTopic, Engine, EngineOptions, NodeFailure, TopicDescription, TopicError};
use levada_harness::{
    Calls, Cluster, Effect, Node, address, all, create, eventually, me, name, offsets, pass, produce, set, simulate, to,
};
use levada_model::NodeId;
use levada_soak::quick_or_full;
use serde_json::json;
use tokio::time::Instant;

pub(super) async fn start_with(
    nodes: u32,
    configure: impl Fn(u32, &mut EngineOptions) + Send + Sync + 'static,
) -> Cluster {
    let with_secret = Cluster::start_with(nodes, move |node, options| {
        options.cluster.has_join_secret = true;
        configure(node, options);
    });
    with_secret.await
}

async fn start(nodes: u32) -> Cluster {
    start_with(nodes, |_, _| {}).await
}

async fn try_create(engine: Node, topic: &str) -> Result<TopicDescription, TopicError> {
    engine.create_topic(&me(), CreateTopic { name: name(topic), partitions: 1, config: set(&[]) }).await
}

fn voters(cluster: &Cluster, node: u32) -> Vec<u32> {
    cluster.node(node).describe_cluster().nodes.iter().filter(|node| node.is_voter).map(|node| node.id.0).collect()
}

/// A cluster whose topic `t` has one record.
async fn with_record(nodes: u32) -> Cluster {
    let cluster = start(nodes).await;
    create(&cluster.node(1), "t", 1, &[]).await;
    assert_eq!(offsets(&produce(&cluster.node(1), "t", vec![to(0, "a")]).await), [0]);
    cluster
}

/// Checks that a node has the record, and accepts changes.
async fn assert_works(cluster: &Cluster, node: u32) {
    create(&cluster.node(node), "later", 1, &[]).await;
    assert_eq!(all(&cluster.node(node), "t", 0, 0).await, [(0, "a".to_owned())]);
}

#[test]
fn a_growing_cluster_has_an_odd_number_of_voters_up_to_the_wanted_one() {
    for (wanted, counts) in [(3, [1, 3, 3, 3]), (5, [1, 3, 3, 5])] {
        simulate(1, async {
            let cluster = start_with(1, move |_, options| options.cluster.voters = wanted).await;
            for count in counts {
                let node = cluster.add_node().await;
                assert_eq!((cluster.id(node).0, voters(&cluster, node).len()), (node, count));
                assert_eq!(cluster.node(node).cluster_id(), cluster.node(1).cluster_id());
            }
        });
    }
}

#[test]
fn a_change_waits_for_the_next_controller_when_the_controller_dies() {
    simulate(2, async {
        let cluster = start(3).await;
        for topic in ["a", "b", "c"] {
            let controller = cluster.controller().await;
            cluster.tearing_power_cut(controller);
            let begun = Instant::now();
            create(&cluster.node(cluster.other_than(&[])), topic, 1, &[]).await;
            assert!(begun.elapsed() < Duration::from_secs(2), "{:?} of simulated time", begun.elapsed());
            cluster.restart(controller).await;
            cluster.node(controller).describe_topic(&me(), &name(topic)).expect("it has caught up");
        }
    });
}

#[test]
fn five_voters_continue_without_the_controller_and_any_other_one() {
    for other in (0..4).step_by(quick_or_full(3, 1)) {
        simulate(23, async {
            let cluster = start_with(5, |_, options| options.cluster.voters = 5).await;
            eventually("all nodes vote", async || voters(&cluster, 1).len() == 5).await;
            let settings = [("replication.factor", json!(5)), ("min.insync.replicas", json!(3))];
            create(&cluster.node(1), "t", 1, &settings).await;
            assert_eq!(offsets(&produce(&cluster.node(1), "t", vec![to(0, "a")]).await), [0]);
            cluster.kill(cluster.controller().await);
            cluster.kill(cluster.running()[other]);
            assert_works(&cluster, cluster.other_than(&[])).await;
        });
    }
}

#[test]
fn of_nodes_that_create_a_topic_at_the_same_time_one_succeeds() {
    simulate(3, async {
        let cluster = start(3).await;
        let results = futures_util::future::join_all([1, 2, 3].map(|node| try_create(cluster.node(node), "t"))).await;
        assert_eq!(results.iter().filter(|result| result.is_ok()).count(), 1);
        assert_eq!(results.iter().filter(|result| matches!(result, Err(TopicError::Exists(_)))).count(), 2);
    });
}

#[test]
fn a_node_that_missed_purged_entries_gets_a_snapshot_and_keeps_it() {
    simulate(4, async {
        let cluster = start_with(3, |_, options| options.cluster.kept_entries = 2).await;
        create(&cluster.node(3), "deleted", 1, &[]).await;
        cluster.isolate(3);
        cluster.node(1).delete_topic(&me(), &name("deleted")).await.expect("deleted");
        for number in 0..8 {
            create(&cluster.node(1), &format!("t{number}"), 1, &[]).await;
            pass(Duration::from_secs(1)).await;
        }
        cluster.heal();
        cluster.in_sync().await;
        assert!(cluster.node(3).describe_topic(&me(), &name("deleted")).is_err());
        cluster.power_cut(3);
        cluster.isolate(3);
        cluster.launch(3);
        assert_eq!(cluster.node(3).describe_cluster().partitions().count(), 8);
    });
}

#[test]
fn without_a_quorum_changes_fail_and_a_starting_node_says_why_it_waits() {
    simulate(5, async {
        let cluster = with_record(3).await;
        cluster.kill(2);
        cluster.kill(3);
        let Err(TopicError::Cluster(error)) = try_create(cluster.node(1), "later").await else { panic!("no quorum") };
        assert_eq!((error.cause, error.possible), (ClusterCause::NoQuorum, false));
        assert!(error.to_string().contains(&format!("node 2 at {}", address(2))), "{error}");
        cluster.stop(1).await;
        let reason = cluster.try_restart(1).await.expect_err("it waits");
        assert!(reason.contains("needs 2 of the voters"), "{reason}");
        cluster.launch(1);
        cluster.launch(2);
        cluster.in_sync().await;
        assert_works(&cluster, 2).await;
    });
}

#[test]
fn a_controller_with_links_in_one_direction_is_replaced() {
    for (calls, effect) in [(Calls::all().from(1), Effect::LoseResponse), (Calls::all().to(1), Effect::Lose)] {
        simulate(6, async {
            let cluster = with_record(3).await;
            cluster.block(calls, effect);
            eventually("another node is the controller", async || {
                cluster.node(2).describe_cluster().controller > Some(NodeId(1))
            })
            .await;
            create(&cluster.node(2), "later", 1, &[]).await;
        });
    }
}

#[test]
fn a_recovered_node_is_a_new_cluster_that_rejects_the_old_nodes_and_grows_again() {
    simulate(7, async {
        let cluster = with_record(3).await;
        let old = cluster.node(2).cluster_id();
        (1..=3).for_each(|node| cluster.kill(node));
        let new = Engine::recover(&cluster.disk(2), "data".as_ref()).expect("recovered").id;
        cluster.restart(2).await;
        assert!(new != old && cluster.node(2).cluster_id() == new);
        assert!(cluster.replicas(2, "t", 0).row.leader_epoch.0 >= 1_000);
        let reason = cluster.try_restart(1).await.expect_err("it belongs to the old cluster");
        assert!(reason.contains(&format!("another cluster, {new}")), "{reason}");
        cluster.lose_disk(1);
        cluster.restart(1).await;
        assert_eq!(cluster.id(1), NodeId(4), "no id is given twice");
        assert_works(&cluster, 1).await;
    });
}

#[test]
fn a_single_node_that_is_told_to_join_another_cluster_stops() {
    simulate(8, async {
        let cluster = with_record(1).await;
        let other = with_record(1).await;
        other.stop(1).await;
        let node = cluster.add_machine();
        cluster.set_disk(node, other.disk(1));
        cluster.launch(node);
        assert_matches!(cluster.node(node).failed().await, NodeFailure::OtherCluster { .. });
        assert_eq!(cluster.node(1).describe_cluster().nodes.len(), 1);
        other.kill(1);
        other.restart(1).await;
        assert_works(&other, 1).await;
    });
}

#[test]
fn a_node_that_returns_after_its_removal_stops() {
    simulate(9, async {
        let cluster = with_record(3).await;
        cluster.stop(3).await;
        cluster.node(2).remove_node(&me(), NodeId(3)).await.expect("removed");
        let reason = cluster.try_restart(3).await.expect_err("it was removed");
        assert!(reason.contains("node 3 was removed"), "{reason}");
        assert_eq!(voters(&cluster, 1), [1]);
        assert_works(&cluster, 2).await;
    });
}

#[test]
fn the_only_voter_passes_its_vote_on_and_stops_when_it_is_removed() {
    simulate(10, async {
        let cluster = with_record(2).await;
        cluster.node(2).drain_node(&me(), NodeId(1), true).await.expect("it drains");
        eventually("it is removed", async || cluster.node(2).remove_node(&me(), NodeId(1)).await.is_ok()).await;
        assert!(cluster.node(1).failed().await.to_string().contains("node 1 was removed"));
        cluster.kill(1);
        assert_works(&cluster, 2).await;
    });
}

#[test]
fn a_voter_that_stays_dead_is_replaced() {
    simulate(11, async {
        let cluster = start_with(4, |_, options| options.cluster.timing.replace_dead_ms = 10_000).await;
        cluster.kill(2);
        pass(Duration::from_secs(9)).await;
        assert_eq!(voters(&cluster, 4), [1, 2, 3]);
        eventually("node 4 votes", async || voters(&cluster, 4) == [1, 3, 4]).await;
        cluster.kill(1);
        create(&cluster.node(4), "t", 1, &[]).await;
    });
}

#[test]
fn a_dead_voter_is_replaced_by_a_node_in_a_rack_without_a_voter() {
    for (racks, expected) in [(["a", "b", "c", "a", "d"], [1, 3, 5]), (["a", "b", "c", "d", "c"], [1, 3, 4])] {
        simulate(24, async {
            let cluster = start_with(5, move |node, options| {
                options.cluster.rack = Some(racks[node as usize - 1].to_owned());
                options.cluster.timing.replace_dead_ms = 10_000;
            })
            .await;
            assert_eq!(voters(&cluster, 1), [1, 2, 3]);
            cluster.kill(2);
            eventually("node 2 does not vote", async || !voters(&cluster, 1).contains(&2)).await;
            assert_eq!(voters(&cluster, 1), expected);
        });
    }
}

#[test]
fn an_old_copy_of_a_directory_stops_also_after_it_has_counted_further() {
    simulate(12, async {
        let cluster = with_record(3).await;
        cluster.stop(3).await;
        let copy = cluster.disk(3).restart();
        cluster.restart(3).await;
        cluster.in_sync().await;
        cluster.set_disk(3, copy);
        cluster.isolate(3);
        for _ in 0..3 {
            cluster.launch(3);
            pass(Duration::from_millis(10)).await;
            cluster.kill(3);
        }
        cluster.heal();
        let reason = cluster.try_restart(3).await.expect_err("it is old");
        assert!(reason.contains("stale copy"), "{reason}");
        let row = cluster.replicas(1, "t", 0).row;
        assert!(!row.isr.contains(&NodeId(3)) && !row.eligible.contains(&NodeId(3)), "{row:?}");
        cluster.isolate(3);
        assert_eq!(cluster.try_restart(3).await, Err(reason), "it remembers");
        assert_works(&cluster, 1).await;
    });
}

#[test]
fn an_old_copy_of_the_only_voter_stops_and_changes_no_other_node() {
    simulate(13, async {
        let cluster = start(2).await;
        cluster.stop(1).await;
        let copy = cluster.disk(1).restart();
        cluster.restart(1).await;
        create(&cluster.node(2), "t", 1, &[]).await;
        cluster.set_disk(1, copy);
        cluster.launch(1);
        assert_eq!(cluster.node(1).failed().await, NodeFailure::OldCopy(NodeId(1)));
        cluster.node(2).describe_topic(&me(), &name("t")).expect("it stays");
    });
}

#[test]
fn a_joiner_that_cannot_be_reached_back_waits_and_is_not_added() {
    simulate(14, async {
        let cluster = with_record(1).await;
        let node = cluster.add_machine();
        cluster.cut_one_way(1, node);
        let reason = cluster.try_restart(node).await.expect_err("it waits");
        assert!(reason.contains("cannot be reached back") && reason.contains("--advertise"), "{reason}");
        assert_eq!(cluster.node(1).describe_cluster().nodes.len(), 1);
        cluster.heal();
        cluster.restart(node).await;
        assert_works(&cluster, node).await;
    });
}

#[test]
fn a_joiner_whose_power_fails_at_any_change_of_its_disk_joins_once() {
    for changes in (0..).step_by(quick_or_full(3, 1)) {
        let has_joined = simulate(changes, async {
            let cluster = start(1).await;
            let node = cluster.add_machine();
            cluster.disk(node).fail_after(changes);
            let has_joined = cluster.launch(node).await.expect("no panic").is_ok();
            cluster.tearing_power_cut(node);
            cluster.restart(node).await;
            assert_eq!(cluster.id(node), NodeId(2), "after {changes} changes");
            has_joined
        });
        if has_joined {
            break;
        }
    }
}

#[test]
fn a_stopping_node_hands_its_partitions_over_and_does_not_take_them_back() {
    simulate(16, async {
        let cluster = with_record(3).await;
        let leader = cluster.leader("t", 0).await;
        cluster.node(leader).hand_over().await;
        for _ in 0..2 {
            let replicas = cluster.replicas(leader, "t", 0);
            assert!(replicas.leader.is_some() && !replicas.row.isr.contains(&NodeId(leader)), "{replicas:?}");
            pass(Duration::from_secs(3)).await;
        }
        assert_works(&cluster, leader).await;
    });
}

#[test]
fn the_other_node_continues_when_the_only_voter_stops() {
    simulate(17, async {
        let cluster = with_record(2).await;
        cluster.stop(1).await;
        assert_eq!(offsets(&produce(&cluster.node(2), "t", vec![to(0, "b")]).await), [1]);
    });
}

#[test]
fn nodes_find_each_other_after_all_addresses_have_changed() {
    simulate(18, async {
        let cluster = with_record(3).await;
        for old in 1..=3 {
            cluster.kill(old);
            cluster.set_disk(cluster.add_machine(), cluster.disk(old));
        }
        (4..=6).for_each(|node| drop(cluster.launch(node)));
        cluster.in_sync().await;
        assert_eq!(cluster.node(4).describe_cluster().nodes[2].details.address, address(6));
        assert_works(&cluster, 5).await;
    });
}

#[test]
fn a_member_that_cannot_be_reached_at_a_new_address_waits_and_keeps_its_old_one() {
    // Another node listens at the first address, and none at the second.
    for wrong in [2, 9].into_iter().take(quick_or_full(1, 2)) {
        simulate(19, async {
            let advertised = Arc::new(AtomicU32::new(3));
            let of_third = advertised.clone();
            let cluster = start_with(3, move |node, options| {
                options.cluster.advertise = address(if node == 3 { of_third.load(Ordering::Relaxed) } else { node });
            })
            .await;
            cluster.stop(3).await;
            advertised.store(wrong, Ordering::Relaxed);
            let reason = cluster.try_restart(3).await.expect_err("it waits");
            assert!(reason.contains(&format!("cannot be reached back at {}", address(wrong))), "{reason}");
            assert!(reason.contains("--advertise") && !reason.contains("recover"), "{reason}");
            assert_eq!(cluster.node(1).describe_cluster().nodes[2].details.address, address(3));
            advertised.store(3, Ordering::Relaxed);
            cluster.restart(3).await;
            cluster.in_sync().await;
        });
    }
}

#[test]
fn a_removed_controller_passes_no_vote_to_a_node_that_has_just_failed() {
    for fail in [Cluster::kill, Cluster::pause] {
        simulate(20, async {
            let cluster = start(3).await;
            cluster.node(1).drain_node(&me(), NodeId(1), true).await.expect("it drains");
            pass(Duration::from_secs(2)).await;
            fail(&cluster, 2);
            cluster.node(3).remove_node(&me(), NodeId(1)).await.expect("removed");
            eventually("only node 3 votes", async || voters(&cluster, 3) == [3]).await;
            create(&cluster.node(3), "t", 1, &[]).await;
        });
    }
}

#[test]
fn the_only_voter_keeps_its_vote_when_it_drains_just_after_the_other_node_has_failed() {
    simulate(21, async {
        let cluster = start(2).await;
        pass(Duration::from_secs(2)).await;
        cluster.pause(2);
        cluster.node(1).drain_node(&me(), NodeId(1), true).await.expect("it drains");
        pass(Duration::from_secs(10)).await;
        cluster.node(1).drain_node(&me(), NodeId(1), false).await.expect("it has a quorum");
    });
}

#[test]
fn a_node_that_fails_while_it_gets_the_vote_is_named_as_needed_and_its_return_restores_the_quorum() {
    let mut messages = Vec::new();
    for delay_ms in 0..8 {
        messages.extend(simulate(22, async {
            let cluster = start(2).await;
            pass(Duration::from_secs(2)).await;
            cluster.node(1).drain_node(&me(), NodeId(1), true).await.expect("it drains");
            pass(Duration::from_millis(delay_ms)).await;
            cluster.kill(2);
            pass(Duration::from_secs(10)).await;
            let rejected = cluster.node(1).drain_node(&me(), NodeId(1), false).await.err();
            cluster.restart(2).await;
            cluster.node(1).drain_node(&me(), NodeId(1), false).await.expect("it has a quorum");
            create(&cluster.node(2), "t", 1, &[]).await;
            assert_eq!(offsets(&produce(&cluster.node(1), "t", vec![to(0, "a")]).await), [0]);
            rejected.map(|error| error.to_string())
        }));
    }
    assert!(messages.iter().all(|message| message.contains("voters (node 2 at")), "{messages:?}");
    assert!(messages.iter().any(|message| message.contains("and 1 of the new voters")), "{messages:?}");
}
