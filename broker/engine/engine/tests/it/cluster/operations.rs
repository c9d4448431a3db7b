//! What operators and the controller do with nodes and replicas. The records must be there afterwards.

use std::assert_matches;
use std::collections::BTreeSet;
use std::time::Duration;

use levada_engine::{AdminError, AlterTopic, Election, ElectionOutcome, NodeRefusal, PartitionReplicas};
use levada_harness::{Calls, Cluster, Effect, all, create, eventually, me, name, p, pass, produce, simulate, to};
use levada_model::NodeId;
use serde_json::{Value, json};

const PARTITIONS: u32 = 3;

/// Runs a test with one seed, or with as many as `LEVADA_SOAK` says.
pub(super) fn simulate_seeds(test: impl AsyncFn()) {
    (1..=levada_soak::soak()).for_each(|seed| simulate(seed, test()));
}

/// Creates topic `t` with one record in each partition. On a new cluster, node N + 1 leads partition N.
async fn fill(cluster: &Cluster, config: &[(&str, Value)]) {
    create(&cluster.node(1), "t", PARTITIONS, config).await;
    produce(&cluster.node(1), "t", (0..PARTITIONS).map(|partition| to(partition, "old")).collect()).await;
    cluster.in_sync().await;
}

/// Checks that each partition has its record, and accepts another.
async fn check_records(cluster: &Cluster, node: u32) {
    for partition in 0..PARTITIONS {
        produce(&cluster.node(node), "t", vec![to(partition, "new")]).await;
        assert_eq!(all(&cluster.node(node), "t", partition, 0).await, [(0, "old".into()), (1, "new".into())]);
    }
}

/// Waits until all partitions are in sync, stay where they are, and meet a condition.
async fn settle(cluster: &Cluster, node: u32, is_done: impl Fn(&PartitionReplicas) -> bool + Sync) {
    cluster
        .wait(&|| {
            let view = cluster.node(node).describe_cluster();
            let open = view.partitions().find(|partition| {
                partition.row.is_reassigning() || partition.is_under_replicated() || !is_done(partition)
            });
            open.map_or(Ok(()), |partition| Err(format!("{partition:?}")))
        })
        .await;
}

async fn reassign(cluster: &Cluster, nodes: Option<&[u32]>) -> Result<PartitionReplicas, AdminError> {
    let replicas: Option<Vec<_>> = nodes.map(|nodes| nodes.iter().copied().map(NodeId).collect());
    cluster.node(2).reassign_partition(&me(), &name("t"), p(0), replicas.as_deref()).await
}

async fn elect(cluster: &Cluster, election: Election, partition: u32) -> ElectionOutcome {
    let outcomes = cluster.node(1).elect_leaders(&me(), election, Some((&name("t"), Some(p(partition))))).await;
    outcomes.expect("the partition exists")[0].1
}

fn is_live(cluster: &Cluster, node: u32) -> bool {
    cluster.node(1).describe_cluster().nodes.iter().any(|member| member.id == NodeId(node) && member.is_live)
}

#[test]
fn the_topics_of_a_single_node_get_replicas_and_spread_leaders_when_nodes_join() {
    simulate_seeds(async || {
        let cluster = Cluster::start_with(1, |_, options| options.cluster.timing.preferred_leader_ms = 1_000).await;
        fill(&cluster, &[]).await;
        for count in [2, 3] {
            cluster.add_node().await;
            settle(&cluster, 1, |partition| {
                partition.row.replicas.len() == count && partition.leader == Some(partition.row.replicas[0])
            })
            .await;
        }
        let leaders: BTreeSet<_> =
            (0..PARTITIONS).map(|partition| cluster.replicas(1, "t", partition).leader).collect();
        assert_eq!(leaders.len(), 3);
        cluster.in_sync().await;
        cluster.lose_disk(1);
        check_records(&cluster, 2).await;
    });
}

#[test]
fn replicas_follow_the_factor_of_their_topic_and_stay_in_different_racks() {
    simulate_seeds(async || {
        let cluster =
            Cluster::start_with(4, |node, options| options.cluster.rack = Some(node.div_ceil(2).to_string())).await;
        fill(&cluster, &[("replication.factor", json!(2))]).await;
        for factor in [2, 4, 2] {
            let config = [("replication.factor".to_owned(), Some(json!(factor)))].into();
            let change = AlterTopic { config, ..AlterTopic::default() };
            cluster.node(3).alter_topic(&me(), &name("t"), change).await.expect("there are enough nodes");
            settle(&cluster, 3, |partition| {
                let racks: BTreeSet<_> = partition.row.replicas.iter().map(|node| node.0.div_ceil(2)).collect();
                (partition.row.replicas.len(), racks.len()) == (factor, 2)
            })
            .await;
        }
        check_records(&cluster, 4).await;
    });
}

#[test]
fn a_drained_controller_gives_away_even_single_copies_and_is_removed() {
    simulate_seeds(async || {
        let cluster = Cluster::start(4).await;
        fill(&cluster, &[("replication.factor", json!(1))]).await;
        let engine = cluster.node(2);
        let first = NodeId(1);
        assert_eq!(engine.remove_node(&me(), first).await, Err(AdminError::NodeNeeded(NodeRefusal::NotDrained(first))));
        engine.drain_node(&me(), first, true).await.expect("other nodes are live");
        settle(&cluster, 2, |partition| !partition.row.replicas.contains(&first)).await;
        engine.remove_node(&me(), first).await.expect("it is drained");
        assert!(cluster.node(1).failed().await.to_string().contains("removed"));
        cluster.kill(1);
        cluster.in_sync().await;
        assert_eq!(engine.drain_node(&me(), first, false).await, Err(AdminError::NoNode(first)));
        check_records(&cluster, 2).await;
    });
}

#[test]
fn a_drain_without_a_spare_node_moves_only_leaders_and_can_be_undone() {
    simulate_seeds(async || {
        let cluster = Cluster::start_with(3, |_, options| options.cluster.timing.preferred_leader_ms = 1_000).await;
        fill(&cluster, &[]).await;
        cluster.node(1).drain_node(&me(), NodeId(2), true).await.expect("other nodes are live");
        pass(Duration::from_secs(3)).await;
        settle(&cluster, 1, |partition| partition.leader != Some(NodeId(2)) && partition.row.isr.len() == 3).await;
        cluster.node(1).drain_node(&me(), NodeId(2), false).await.expect("the node exists");
        settle(&cluster, 1, |partition| partition.leader == Some(NodeId(partition.partition.0 + 1))).await;
        check_records(&cluster, 2).await;
    });
}

#[test]
fn a_cluster_shrinks_to_one_node_that_is_not_its_founder() {
    simulate_seeds(async || {
        let cluster = Cluster::start(3).await;
        fill(&cluster, &[]).await;
        for node in [1, 2] {
            cluster.node(3).drain_node(&me(), NodeId(node), true).await.expect("another node is live");
            cluster.node(3).remove_node(&me(), NodeId(node)).await.expect("its copies have no other place");
            cluster.node(node).failed().await;
            cluster.kill(node);
        }
        let last = cluster.node(3).drain_node(&me(), NodeId(3), true).await;
        assert_eq!(last, Err(AdminError::NodeNeeded(NodeRefusal::LastNode(NodeId(3)))));
        cluster.stop(3).await;
        cluster.restart(3).await;
        check_records(&cluster, 3).await;
    });
}

#[test]
fn a_reassignment_keeps_the_old_replica_until_the_new_one_is_in_sync_and_can_be_cancelled() {
    simulate_seeds(async || {
        let cluster = Cluster::start(3).await;
        fill(&cluster, &[("replication.factor", json!(1))]).await;
        assert_eq!(reassign(&cluster, None).await, Err(AdminError::NotReassigning(name("t"), p(0))));
        for wrong in [&[][..], &[9], &[2, 2], &[2, 3]] {
            assert_matches!(reassign(&cluster, Some(wrong)).await, Err(AdminError::InvalidReplicas(_)));
        }
        cluster.block(Calls::all().from(3).named("fetch"), Effect::Lose);
        reassign(&cluster, Some(&[3])).await.expect("the node exists");
        pass(Duration::from_secs(2)).await;
        let moving = cluster.replicas(1, "t", 0);
        assert_eq!(
            (moving.leader, moving.is_under_replicated(), moving.catching_up),
            (Some(NodeId(1)), false, vec![NodeId(3)])
        );
        assert_eq!(reassign(&cluster, None).await.expect("it runs").row.replicas, [NodeId(1)]);
        cluster.heal();
        for node in [3, 1, 3] {
            reassign(&cluster, Some(&[node])).await.expect("the node exists");
            settle(&cluster, 2, |partition| partition.partition != p(0) || partition.row.replicas == [NodeId(node)])
                .await;
        }
        let counted = (1..=3).flat_map(|node| cluster.node(node).topic_stats()).filter(|topic| topic.name == name("t"));
        assert_eq!(
            counted.map(|topic| topic.records_in).sum::<u64>(),
            3,
            "each record counts once, also after its move"
        );
        cluster.lose_disk(1);
        check_records(&cluster, 2).await;
    });
}

#[test]
fn the_copies_of_a_dead_node_are_made_again_after_a_wait_or_its_removal() {
    simulate_seeds(async || {
        let cluster = Cluster::start_with(4, |_, options| options.cluster.timing.replace_dead_ms = 5_000).await;
        fill(&cluster, &[]).await;
        cluster.kill(2);
        pass(Duration::from_secs(4)).await;
        assert!(cluster.replicas(1, "t", 1).is_under_replicated());
        settle(&cluster, 1, |partition| partition.row.isr.len() == 3).await;
        eventually("node 4 votes", async || cluster.node(1).describe_cluster().nodes[3].is_voter).await;
        eventually("node 2 does not", async || !cluster.node(1).describe_cluster().nodes[1].is_voter).await;
        cluster.lose_disk(3);
        eventually("node 3 is dead", async || !is_live(&cluster, 3)).await;
        cluster.node(1).remove_node(&me(), NodeId(3)).await.expect("other replicas are in sync");
        cluster.restart(3).await;
        settle(&cluster, 1, |partition| partition.row.isr.contains(&NodeId(5))).await;
        check_records(&cluster, 3).await;
    });
}

#[test]
fn an_operator_elects_the_preferred_leader_only_when_it_is_in_sync() {
    simulate_seeds(async || {
        let cluster = Cluster::start(3).await;
        fill(&cluster, &[]).await;
        assert_eq!(elect(&cluster, Election::Preferred, 1).await, ElectionOutcome::NotNeeded);
        cluster.stop(2).await;
        assert_eq!(elect(&cluster, Election::Preferred, 1).await, ElectionOutcome::NoCandidate);
        cluster.restart(2).await;
        cluster.in_sync().await;
        assert_eq!(elect(&cluster, Election::Preferred, 1).await, ElectionOutcome::Elected);
        assert_eq!(cluster.leader("t", 1).await, 2);
        check_records(&cluster, 3).await;
    });
}

#[test]
fn only_an_unclean_election_makes_a_replica_the_leader_that_lacks_records() {
    simulate_seeds(async || {
        let cluster = Cluster::start(4).await;
        fill(&cluster, &[("replication.factor", json!(2))]).await;
        reassign(&cluster, Some(&[3, 4])).await.expect("the nodes exist");
        settle(&cluster, 2, |_| true).await;
        assert_eq!(elect(&cluster, Election::Unclean, 0).await, ElectionOutcome::NotNeeded);
        cluster.stop(4).await;
        produce(&cluster.node(1), "t", vec![to(0, "lost")]).await;
        cluster.kill(3);
        cluster.restart(4).await;
        cluster.in_sync().await;
        assert_eq!(cluster.replicas(1, "t", 0).leader, None);
        let removal = cluster.node(1).remove_node(&me(), NodeId(3)).await;
        assert_matches!(removal, Err(AdminError::NodeNeeded(NodeRefusal::LastCopy { .. })));
        assert_eq!(elect(&cluster, Election::Unclean, 0).await, ElectionOutcome::Elected);
        cluster.restart(3).await;
        cluster.in_sync().await;
        check_records(&cluster, 3).await;
    });
}

#[test]
fn a_node_with_a_one_way_link_to_the_controller_stays_dead_until_the_link_works() {
    for (from, to) in [(1, 4), (4, 1)] {
        simulate_seeds(async || {
            let cluster = Cluster::start(4).await;
            fill(&cluster, &[]).await;
            cluster.cut_one_way(from, to);
            eventually("node 4 is dead", async || !is_live(&cluster, 4)).await;
            for _ in 0..5 {
                pass(Duration::from_secs(1)).await;
                assert!(!is_live(&cluster, 4));
            }
            check_records(&cluster, 2).await;
            cluster.heal();
            cluster.in_sync().await;
        });
    }
}

#[test]
fn a_controller_that_was_cut_off_ends_no_other_node() {
    simulate_seeds(async || {
        let cluster = Cluster::start(3).await;
        fill(&cluster, &[]).await;
        cluster.pause(1);
        pass(Duration::from_secs(12)).await;
        cluster.resume(1);
        pass(Duration::from_secs(3)).await;
        cluster.in_sync().await;
        assert_eq!([1, 2].map(|partition| cluster.replicas(1, "t", partition).row.leader_epoch.0), [0, 0]);
    });
}

#[test]
fn a_controller_that_no_node_can_call_loses_its_partitions() {
    simulate_seeds(async || {
        let cluster = Cluster::start(3).await;
        fill(&cluster, &[]).await;
        cluster.block(Calls::all().to(1), Effect::Lose);
        eventually("another node leads", async || cluster.replicas(2, "t", 0).leader > Some(NodeId(1))).await;
        check_records(&cluster, 2).await;
        cluster.heal();
        cluster.in_sync().await;
    });
}

#[test]
fn a_partition_whose_only_replica_is_lost_starts_empty_on_another_node() {
    simulate_seeds(async || {
        let cluster = Cluster::start(3).await;
        fill(&cluster, &[("replication.factor", json!(1))]).await;
        cluster.lose_disk(3);
        eventually("node 3 is dead", async || !is_live(&cluster, 3)).await;
        assert_eq!(elect(&cluster, Election::Unclean, 2).await, ElectionOutcome::NoCandidate);
        let engine = cluster.node(1);
        engine.reassign_partition(&me(), &name("t"), p(2), Some(&[NodeId(2)])).await.expect("the node exists");
        assert_eq!(elect(&cluster, Election::Unclean, 2).await, ElectionOutcome::Elected);
        engine.remove_node(&me(), NodeId(3)).await.expect("the loss is accepted");
        settle(&cluster, 1, |partition| partition.row.replicas.len() == 1).await;
        produce(&engine, "t", vec![to(2, "old")]).await;
        check_records(&cluster, 1).await;
    });
}

#[test]
fn a_partition_with_fewer_replicas_than_its_setting_is_below_its_minimum() {
    simulate_seeds(async || {
        let cluster = Cluster::start(1).await;
        create(&cluster.node(1), "t", 1, &[("min.insync.replicas", json!(2))]).await;
        assert!(cluster.replicas(1, "t", 0).is_below_minimum());
        cluster.add_node().await;
        settle(&cluster, 1, |partition| !partition.is_below_minimum()).await;
    });
}
