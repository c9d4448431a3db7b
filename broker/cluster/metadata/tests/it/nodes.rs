//! Nodes come and go, and the rows of partitions follow.

use std::assert_matches;
use std::sync::Arc;

use levada_metadata::{Applied, Command, Image, NodeRefusal, PartitionImage, Refusal, Registration};
use levada_model::{
    ClusterId, DirectoryId, FEATURE_LEVEL, FeatureLevel, Incarnation, LeaderEpoch, NodeId, RegistrationId, TopicId,
    TopicName, limits,
};
use levada_replication::NodeDetails;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::naive::{check_indexes, nothing};

fn name() -> TopicName {
    TopicName::new("t").expect("it is valid")
}

fn add(image: &mut Image, directory: u32, feature_level: u32) -> Result<Applied, Refusal> {
    let details = NodeDetails { feature_level: FeatureLevel::new(feature_level), ..NodeDetails::default() };
    image.apply(&Command::AddNode { directory: DirectoryId(Uuid::from_u128(directory.into())), details })
}

/// After a power cut. `copy` distinguishes the copies of a directory.
fn register(image: &mut Image, node: u32, incarnation: u64, copy: u64) -> Result<Applied, Refusal> {
    image.apply(&Command::RegisterNode(Registration {
        node: NodeId(node),
        incarnation: Incarnation(incarnation),
        id: RegistrationId(Uuid::from_u64_pair(incarnation, copy)),
        details: NodeDetails { feature_level: FeatureLevel::new(1), ..NodeDetails::default() },
        kept: false,
    }))
}

fn end(image: &mut Image, node: u32) {
    image.apply(&Command::EndNode { node: NodeId(node), incarnation: Incarnation(1) }).expect("it is never refused");
}

fn create(image: &mut Image, config: Value, assignments: Value) -> Result<Applied, Refusal> {
    let fields =
        json!({"name": "t", "id": TopicId(Uuid::nil()), "partitions": 1, "config": config, "assignments": assignments});
    image.apply(&serde_json::from_value(json!({"create_topic": fields})).expect("a command"))
}

/// Live nodes, and a topic with one partition.
fn cluster(nodes: u32, config: Value) -> Image {
    let mut image = nothing();
    for node in 1..=nodes {
        assert_eq!(add(&mut image, node, 1), Ok(Applied::Node { id: NodeId(node) }));
        assert_eq!(register(&mut image, node, 1, 0), Ok(Applied::Done));
    }
    create(&mut image, config, json!([])).expect("the topic is new");
    image
}

fn row(image: &Image) -> &Arc<PartitionImage> {
    check_indexes(image);
    &image.topics[&name()].partitions[0]
}

/// The leader, the in-sync set and the eligible replicas.
fn lists(image: &Image) -> Value {
    json!([row(image).leader, row(image).isr, row(image).eligible])
}

#[test]
fn a_row_from_before_clusters_belongs_to_node_1_and_stays_when_it_restarts() {
    let old = json!({"stage": "active", "leader_epoch": 0, "start_at": 0});
    let mut image = cluster(1, json!({}));
    let before = row(&image).clone();
    assert_eq!((json!(before), lists(&image)), (old.clone(), json!([1, [1], []])));
    assert_eq!(serde_json::from_value::<PartitionImage>(old).expect("a row"), *before);
    end(&mut image, 1);
    register(&mut image, 1, 2, 0).expect("a new incarnation");
    assert!(Arc::ptr_eq(row(&image), &before));
}

#[test]
fn only_a_replica_with_all_committed_records_is_elected() {
    let mut image = cluster(3, json!({}));
    for (node, expected) in [(1, json!([2, [2, 3], []])), (2, json!([3, [3], [2]])), (3, json!([null, [], [2, 3]]))] {
        end(&mut image, node);
        assert_eq!(lists(&image), expected);
    }
    assert_eq!(serde_json::from_str::<Image>(&json!(image).to_string()).expect("an image"), image);
    for (node, expected) in [(1, json!([null, [], [2, 3]])), (2, json!([2, [2], [3]]))] {
        register(&mut image, node, 2, 0).expect("a new incarnation");
        end(&mut image, node);
        assert_eq!(lists(&image), expected);
    }
    let config = [("min.insync.replicas".to_owned(), Some(json!(1)))].into();
    let alter =
        Command::AlterTopic { name: name(), if_version: None, partitions: None, config, assignments: Vec::new() };
    image.apply(&alter).expect("the topic exists");
    assert_eq!((lists(&image), row(&image).unclean), (json!([2, [2], []]), None));
}

#[test]
fn a_page_cache_partition_gets_its_last_replica_after_all_have_lost_power() {
    for nodes in [1, 3] {
        let mut image = cluster(nodes, json!({"durability": "page-cache"}));
        (1..=nodes).for_each(|node| assert_eq!(register(&mut image, node, 2, 0), Ok(Applied::Done)));
        assert_eq!(lists(&image), json!([nodes, [nodes], []]));
        assert_eq!(row(&image).unclean, Some(row(&image).leader_epoch));
    }
}

#[test]
fn an_old_copy_leaves_all_lists_and_a_late_registration_changes_nothing() {
    let mut image = cluster(3, json!({"min.insync.replicas": 3}));
    register(&mut image, 1, 3, 0).expect("a new incarnation");
    let before = image.clone();
    let late = Err(NodeRefusal::LateRegistration(NodeId(1)).into());
    assert_eq!([1, 2, 3].map(|number| register(&mut image, 1, number, 0)), [late.clone(), late, Ok(Applied::Done)]);
    assert_eq!((&image, lists(&image)), (&before, json!([2, [2, 3], [1]])));
    assert_eq!(register(&mut image, 1, 3, 1), Ok(Applied::OldCopy));
    assert_eq!((lists(&image), image.nodes.is_live(NodeId(1))), (json!([2, [2, 3], []]), false));
    for number in (3..).take(limits::REGISTRATIONS_KEPT) {
        register(&mut image, 2, number, 0).expect("a new incarnation");
    }
    assert_eq!(register(&mut image, 2, 2, 1), Ok(Applied::OldCopy));
}

#[test]
fn the_registration_of_a_copy_changes_nothing_unless_the_copy_has_replaced_a_dead_node() {
    let registration = |copy: u64, address: &str| {
        Command::RegisterNode(Registration {
            node: NodeId(1),
            incarnation: Incarnation(2),
            id: RegistrationId(Uuid::from_u64_pair(2, copy)),
            details: NodeDetails {
                address: address.to_owned(),
                feature_level: FeatureLevel::new(FEATURE_LEVEL),
                ..NodeDetails::default()
            },
            kept: true,
        })
    };
    let mut image = cluster(1, json!({}));
    assert_eq!(image.apply(&registration(0, "original")), Ok(Applied::Done));
    let live = image.clone();
    for address in ["original", "spare"] {
        assert_eq!(image.apply(&registration(1, address)), Ok(Applied::OldCopy));
        assert_eq!(image, live);
    }
    image.apply(&Command::EndNode { node: NodeId(1), incarnation: Incarnation(2) }).expect("it is never refused");
    let dead = image.clone();
    assert_eq!(image.apply(&registration(1, "spare")), Ok(Applied::OldCopy));
    assert_eq!(image, dead);
    assert!(row(&image).has_committed(NodeId(1)));
    assert_eq!(image.apply(&registration(1, "original")), Ok(Applied::OldCopy));
    assert!(!row(&image).has_committed(NodeId(1)));
}

#[test]
fn a_node_is_removed_only_without_a_loss_and_never_returns() {
    let mut image = cluster(3, json!({"replication.factor": 1}));
    let [first, third] = [1, 3].map(|node| Command::RemoveNode { node: NodeId(node) });
    assert_eq!(image.apply(&third), Err(NodeRefusal::NotDrained(NodeId(3)).into()));
    end(&mut image, 1);
    end(&mut image, 3);
    assert_matches!(image.apply(&first), Err(Refusal::Node(NodeRefusal::LastCopy { .. })));
    assert_eq!(image.apply(&third), Ok(Applied::Done));
    for result in [add(&mut image, 3, 1), register(&mut image, 3, 2, 0)] {
        assert_eq!(result, Err(NodeRefusal::Removed(NodeId(3)).into()));
    }
    assert_eq!(add(&mut image, 9, 0), Err(NodeRefusal::OldVersion { level: 0, needed: 1 }.into()));
    assert_eq!(add(&mut image, 9, 2), Ok(Applied::Node { id: NodeId(4) }));
}

#[test]
fn assignments_and_factors_must_fit_the_nodes() {
    let mut image = cluster(3, json!({}));
    image.topics = levada_metadata::Topics::default();
    for wrong in [json!([[1, 1]]), json!([[4]]), json!([[]]), json!([[1], [2]])] {
        assert_matches!(create(&mut image, json!({}), wrong), Err(Refusal::Assignment(_)));
    }
    let too_many = create(&mut image, json!({"replication.factor": 4}), json!([]));
    assert_eq!(too_many, Err(Refusal::ReplicationFactor { factor: 4, nodes: 3 }));
    create(&mut image, json!({}), json!([[3, 1]])).expect("both nodes exist");
    assert_eq!((lists(&image), image.topics[&name()].rules().replication_factor), (json!([3, [3, 1], []]), Some(2)));
}

#[test]
fn a_recovered_node_leads_everything_in_epochs_that_the_lost_nodes_never_had() {
    let mut image = cluster(3, json!({}));
    image.recover(NodeId(2), ClusterId(Uuid::max()));
    register(&mut image, 2, 2, 0).expect("it is still a member");
    assert_eq!((lists(&image), row(&image).unclean), (json!([2, [2], []]), Some(LeaderEpoch(1_000))));
    assert_eq!(image.nodes.members().count(), 1);
}
