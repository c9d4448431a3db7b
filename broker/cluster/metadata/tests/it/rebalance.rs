//! The commands of a rebalance, the placement of new topics, the replicas of internal topics, and obstacles.

use std::assert_matches;
use std::sync::Arc;

use levada_metadata::{Command, Image, RebalanceChange, RebalanceState, Registration};
use levada_model::{
    DirectoryId, FEATURE_LEVEL, FeatureLevel, Incarnation, NodeId, PartitionIndex, RegistrationId, TopicId, TopicName,
    limits,
};
use levada_replication::{IsrProposal, NodeDetails, ReplicaChange, RowChange};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::naive::nothing;

const OFFSETS: &str = "__consumer_offsets";

fn name(topic: &str) -> TopicName {
    TopicName::new(topic).expect("it is valid")
}

/// Each command goes through its serialized form.
fn apply(image: &mut Image, command: &Command) {
    image.apply(&Command::from_bytes(&command.to_bytes()).expect("it can be read")).expect("it is applied");
}

fn join(image: &mut Image, count: u32, feature_level: u32) {
    for node in (image.nodes.0.len() as u32 + 1..).take(count as usize) {
        let details = NodeDetails { feature_level: FeatureLevel::new(feature_level), ..NodeDetails::default() };
        let id = Uuid::from_u128(node.into());
        apply(image, &Command::AddNode { directory: DirectoryId(id), details: details.clone() });
        let node = NodeId(node);
        let incarnation = Incarnation(1);
        let id = RegistrationId(id);
        apply(image, &Command::RegisterNode(Registration { node, incarnation, id, details, kept: true }));
    }
}

fn creation(image: &Image, topic: &str, partitions: u32, config: Value) -> Command {
    let id = TopicId(Uuid::from_u128(image.topics.len() as u128));
    let fields = json!({"name": topic, "id": id, "partitions": partitions, "config": config});
    serde_json::from_value(json!({ "create_topic": fields })).expect("a command")
}

/// A topic on the first nodes, and then further nodes.
fn cluster(nodes: [u32; 2], topic: &str, partitions: u32, config: Value) -> Image {
    let mut image = nothing();
    join(&mut image, nodes[0], FEATURE_LEVEL);
    let create = creation(&image, topic, partitions, config);
    apply(&mut image, &create);
    join(&mut image, nodes[1], FEATURE_LEVEL);
    image
}

fn replicas(image: &Image, topic: &str) -> Value {
    json!(image.topics[&name(topic)].partitions.iter().map(|row| &row.replicas).collect::<Vec<_>>())
}

fn change_row(image: &mut Image, topic: &str, partition: u32, change: ReplicaChange) {
    let topic = &image.topics[&name(topic)];
    let partition = PartitionIndex(partition);
    let entry =
        RowChange { topic: topic.id, partition, version: topic.partitions[partition.0 as usize].version, change };
    apply(image, &Command::ChangeReplicas(vec![entry]));
}

/// Does the work of leaders and of the controller for all running reassignments.
fn finish_copies(image: &mut Image, topic: &str) {
    let before = image.topics[&name(topic)].clone();
    for (partition, row) in before.rows().filter(|(_, row)| row.is_reassigning()) {
        let members = row.replicas.iter().map(|node| (*node, Incarnation(1))).collect();
        let change = IsrProposal { epoch: row.leader_epoch, members, epoch_start: None };
        apply(image, &Command::AlterIsr(vec![RowChange { topic: before.id, partition, version: row.version, change }]));
        change_row(image, topic, partition.0, ReplicaChange::Complete);
    }
}

fn begin(image: &mut Image) -> Command {
    let moves = Arc::new(image.plan_rebalance(&|_, _| 10, &[]).moves);
    let change =
        RebalanceChange::Begin { number: 1, is_automatic: false, bytes_per_second: 1, nodes: Vec::new(), moves };
    let command = Command::Rebalance(change);
    apply(image, &command);
    command
}

/// Returns whether the controller had something to propose.
fn step(image: &mut Image) -> bool {
    image.next_rebalance_change(&[]).map(|change| apply(image, &Command::Rebalance(change))).is_some()
}

/// Done and skipped moves, and copied bytes, if a running move has 3.
fn progress(image: &Image) -> [u64; 3] {
    let progress = image.rebalance_progress(&|_| 3);
    [progress.moves_done, progress.moves_skipped, progress.bytes_copied]
}

fn end_node(image: &mut Image, node: u32) {
    apply(image, &Command::EndNode { node: NodeId(node), incarnation: Incarnation(1) });
}

#[test]
fn a_rebalance_runs_some_copies_at_a_time_and_ends_with_its_leaders() {
    let mut image = cluster([3, 1], "t", 16, json!({}));
    begin(&mut image);
    assert!(step(&mut image) && !step(&mut image));
    assert_eq!(image.all_rows().filter(|row| row.is_reassigning()).count(), limits::CATCH_UP_PARTITIONS_MAX);
    assert_eq!(progress(&image)[2], 8 * 3);
    finish_copies(&mut image, "t");
    assert_eq!(image.next_rebalance_change(&[NodeId(4)]), None, "the node is full");
    assert!(step(&mut image) && !step(&mut image));
    finish_copies(&mut image, "t");
    assert!(step(&mut image) && image.running_rebalance().is_none());
    assert_eq!(progress(&image)[1..], [0, 12 * 10]);
    assert!((1..=4).all(|node| image.all_rows().filter(|row| row.leader == Some(NodeId(node))).count() == 4));
    assert_eq!(image.plan_rebalance(&|_, _| 10, &[]).moves, []);
}

#[test]
fn a_cancellation_undoes_the_running_moves_and_late_commands_change_nothing() {
    let mut image = cluster([1, 1], "t", 20, json!({"replication.factor": 1}));
    let before = replicas(&image, "t");
    let begin = begin(&mut image);
    step(&mut image);
    apply(&mut image, &Command::Rebalance(RebalanceChange::Cancel));
    let cancelled = image.clone();
    for late in [RebalanceChange::Continue { number: 1, until: 10 }, RebalanceChange::End { number: 1 }] {
        apply(&mut image, &Command::Rebalance(late));
    }
    apply(&mut image, &begin);
    assert_eq!((replicas(&image, "t"), &image), (before, &cancelled));
    assert_matches!(image.rebalance.expect("it stays").state, RebalanceState::Cancelled(progress) if progress.moves == 10);
}

#[test]
fn a_rebalance_skips_what_has_changed_and_waits_for_a_dead_node() {
    let mut image = cluster([1, 2], "t", 3, json!({"replication.factor": 1}));
    begin(&mut image);
    let first = image.running_rebalance().expect("it runs").moves[0].clone();
    change_row(&mut image, "t", first.partition.0, ReplicaChange::Reassign(vec![NodeId(5 - first.to[0].0)]));
    let mut with_dead = image.clone();
    end_node(&mut with_dead, 1);
    assert!(
        !step(&mut with_dead)
            && with_dead.rebalance_obstacle().is_some_and(|obstacle| obstacle.contains("node 1 is dead"))
    );
    step(&mut image);
    finish_copies(&mut image, "t");
    step(&mut image);
    assert_eq!((progress(&image), image.running_rebalance()), ([1, 1, 10], None));
}

#[test]
fn only_the_newer_command_spreads_a_topic_and_a_single_node_does_not_get_it() {
    let image = cluster([3, 1], "old", 9, json!({}));
    let plain = creation(&image, "t", 4, json!({"replication.factor": 2}));
    let spread = image.with_spread(Command::All(vec![plain.clone()]));
    // The first result is that of all earlier versions.
    for (command, expected) in
        [(&plain, json!([[4, 1], [2, 4], [3, 4], [1, 4]])), (&spread, json!([[4, 1], [2, 3], [1, 4], [3, 2]]))]
    {
        let mut image = image.clone();
        apply(&mut image, command);
        assert_eq!(replicas(&image, "t"), expected);
    }
    assert_eq!(cluster([1, 0], "old", 1, json!({})).with_spread(plain.clone()), plain);
}

#[test]
fn internal_topics_follow_the_voters_and_get_their_minimum_when_they_have_grown() {
    fn follow(image: &mut Image, voters: usize) -> Value {
        image.internal_topic_changes(voters).iter().for_each(|command| apply(image, command));
        assert_eq!(image.internal_topic_changes(voters), []);
        json!(image.topics[&name(OFFSETS)].config)
    }
    let mut image = cluster([3, 2], OFFSETS, 1, json!({}));
    let create = creation(&image, "__of-a-user", 1, json!({}));
    apply(&mut image, &create);
    assert_eq!(
        [3, 4, 5].map(|voters| follow(&mut image, voters)),
        [json!({}), json!({}), json!({"replication.factor": 5})]
    );
    change_row(&mut image, OFFSETS, 0, ReplicaChange::Reassign((1..=5).map(NodeId).collect()));
    assert_eq!(follow(&mut image, 5), json!({"replication.factor": 5}));
    finish_copies(&mut image, OFFSETS);
    assert_eq!(follow(&mut image, 5), json!({"replication.factor": 5, "min.insync.replicas": 3}));
    apply(&mut image, &Command::DrainNode { node: NodeId(1), draining: true });
    assert_eq!((image.obstacles(), follow(&mut image, 5)), (Vec::new(), json!({})));
    assert_eq!(image.topics[&name("__of-a-user")].version, 1);
}

#[test]
fn obstacles_are_named_only_if_no_wait_removes_them() {
    // Further nodes, the factor, the node that dies, and what a drain of node 1 meets.
    for (more, factor, dead, expected) in [
        (0, 3, None, Some("still has replicas of partition 0 of topic t and 2 more")),
        (1, 3, None, None),
        (1, 3, Some(4), None),
        (0, 2, Some(1), None),
        (0, 1, Some(1), Some("only it may have all records of partition 0 of topic t;")),
        (0, 1, Some(2), None),
    ] {
        let mut image = cluster([3, more], "t", 3, json!({ "replication.factor": factor }));
        dead.into_iter().for_each(|node| end_node(&mut image, node));
        assert!(image.obstacles().is_empty());
        apply(&mut image, &Command::DrainNode { node: NodeId(1), draining: true });
        let obstacles = image.obstacles();
        assert!(expected.map_or(obstacles.is_empty(), |text| obstacles.concat().contains(text)), "{obstacles:?}");
    }
    let mut image = cluster([2, 0], "t", 1, json!({"replication.factor": 1}));
    end_node(&mut image, 1);
    let node = NodeId(1);
    let incarnation = Incarnation(1);
    let id = RegistrationId(Uuid::max());
    let details = NodeDetails { feature_level: FeatureLevel::new(FEATURE_LEVEL), ..NodeDetails::default() };
    apply(&mut image, &Command::RegisterNode(Registration { node, incarnation, id, details, kept: true }));
    assert!(image.obstacles().concat().contains("no replica is known to have all records"), "it is an old copy");
}
