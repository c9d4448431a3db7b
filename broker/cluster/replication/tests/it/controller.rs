//! Placement, the controller's times and limits, and which nodes are dead.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_model::{Incarnation, NodeId, Tick, TopicId, limits};
use levada_replication::{
    ClusterTiming, Controller, DeathCause, Membership, Nodes, PartitionImage, Placement, ReplicaChange, Sessions,
    TopicRows, TopicRules,
};
use uuid::Uuid;

use crate::support::{ids, node_mut, nodes};

const FIRST: Incarnation = Incarnation(1);

fn place(nodes: &Nodes, partitions: usize) -> Vec<Vec<NodeId>> {
    let mut placement = Placement::new(nodes, &levada_replication::Loads::default());
    (0..partitions).map(|_| placement.place(3)).collect()
}

fn react(
    controller: &mut Controller,
    nodes: &Nodes,
    partitions: &[Arc<PartitionImage>],
    now: u64,
) -> Vec<ReplicaChange> {
    let topic = TopicRows { id: TopicId(Uuid::nil()), rules: TopicRules::default(), partitions };
    controller
        .react(nodes, &topic.partitions.iter().map(|row| &**row).collect(), &[topic], Tick(now))
        .into_iter()
        .map(|entry| entry.change)
        .collect()
}

#[test]
fn leaders_replicas_and_successors_are_spread() {
    let placed = place(&nodes(5), 100);
    for node in ids(&[1, 2, 3, 4, 5]) {
        let successors: Vec<_> =
            placed.iter().filter(|replicas| replicas[0] == node).map(|replicas| replicas[1]).collect();
        assert_eq!(successors.len(), 20);
        assert!(successors.into_iter().collect::<BTreeSet<_>>().len() > 1);
        assert!(placed.iter().filter(|replicas| replicas.contains(&node)).count().abs_diff(60) <= 1);
    }
}

#[test]
fn replicas_are_in_different_racks_and_on_nodes_that_accept_work() {
    let mut nodes = nodes(7);
    for (node, rack) in nodes.0.values_mut().zip("aaabbcc".chars()) {
        node.details.rack = Some(rack.into());
    }
    node_mut(&mut nodes, NodeId(1)).is_live = false;
    node_mut(&mut nodes, NodeId(7)).membership = Membership::Draining;
    for replicas in place(&nodes, 20) {
        assert_eq!(replicas.iter().map(|node| nodes.rack(*node)).collect::<BTreeSet<_>>().len(), 3);
        assert!(replicas.iter().all(|node| nodes.accepts_work(*node)));
    }
}

#[test]
fn a_dead_replica_is_replaced_after_ten_minutes_if_a_node_is_spare() {
    for (count, expected) in [(3, vec![]), (4, vec![ReplicaChange::Reassign(ids(&[1, 2, 4]))])] {
        let mut nodes = nodes(count);
        let mut controller = Controller::new(ClusterTiming::default());
        node_mut(&mut nodes, NodeId(3)).is_live = false;
        let rows = [Arc::new(PartitionImage::new(ids(&[1, 2, 3]), &nodes))];
        assert_eq!(react(&mut controller, &nodes, &rows, 5), []);
        assert_eq!(react(&mut controller, &nodes, &rows, 600_004), []);
        assert_eq!(react(&mut controller, &nodes, &rows, 600_005), expected);
    }
}

#[test]
fn preferred_leaders_return_after_thirty_seconds_and_some_at_a_time() {
    let nodes = nodes(3);
    let mut controller = Controller::new(ClusterTiming::default());
    let row = Arc::new(PartitionImage { leader: Some(NodeId(2)), ..PartitionImage::new(ids(&[1, 2, 3]), &nodes) });
    let rows = vec![row; 300];
    let counts = [0, 29_999, 30_000, 30_001, 30_500].map(|now| react(&mut controller, &nodes, &rows, now).len());
    assert_eq!(counts, [0, 0, limits::PREFERRED_ELECTIONS_MAX, 0, limits::PREFERRED_ELECTIONS_MAX]);
}

#[test]
fn ten_thousand_partitions_grow_in_bounded_commands() {
    let row = Arc::new(PartitionImage::default());
    let rows = vec![row; 10_000];
    let changes = react(&mut Controller::new(ClusterTiming::default()), &nodes(3), &rows, 0);
    assert_eq!(changes.len(), limits::CONTROLLER_CHANGES_MAX);
    assert!(changes.iter().all(|change| matches!(change, ReplicaChange::Reassign(target) if target.len() == 3)));
}

#[test]
fn a_node_is_dead_after_a_silent_session_or_two_refused_connections() {
    let nodes = nodes(3);
    let mut sessions = Sessions::new(&nodes, ClusterTiming::default(), Tick(0));
    sessions.on_refused(NodeId(3), FIRST);
    for now in (500..=6_000).step_by(500) {
        assert_eq!(sessions.dead(), []);
        sessions.update(&nodes, Tick(now));
        sessions.on_heartbeat(NodeId(1), FIRST, false);
        sessions.on_heartbeat(NodeId(2), Incarnation(0), false);
    }
    assert_eq!(sessions.suspects(), [(NodeId(2), FIRST), (NodeId(3), FIRST)]);
    sessions.on_refused(NodeId(3), FIRST);
    assert_eq!(sessions.dead(), [(NodeId(2), FIRST, DeathCause::Silent), (NodeId(3), FIRST, DeathCause::Refused)]);
}

#[test]
fn a_pause_of_the_controller_or_a_full_disk_everywhere_ends_no_node() {
    let nodes = nodes(2);
    let mut sessions = Sessions::new(&nodes, ClusterTiming::default(), Tick(0));
    sessions.update(&nodes, Tick(60_000));
    sessions.on_heartbeat(NodeId(1), FIRST, true);
    assert_eq!(sessions.dead(), [(NodeId(1), FIRST, DeathCause::Fenced)]);
    sessions.on_heartbeat(NodeId(2), FIRST, true);
    assert_eq!(sessions.dead(), []);
}
