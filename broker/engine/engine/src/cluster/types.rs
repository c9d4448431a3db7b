//! The cluster as operators and the protocols see it. All of it comes from this node's image, without a call to another
//! node.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_membership::Metadata;
use levada_metadata::{Image, TopicImage};
use levada_model::{ClusterId, NodeId, PartitionIndex, TopicId, TopicName};
use levada_replication::{NodeDetails, PartitionImage};

/// The cluster at one moment. It is cheap to get; only its methods visit the partitions.
#[derive(Clone, Debug)]
pub struct ClusterDescription {
    pub cluster_id: ClusterId,
    /// The node that describes it.
    pub node: NodeId,
    /// The controller, or `None` during its election and without a quorum.
    pub controller: Option<NodeId>,
    /// All nodes that are not removed, by id.
    pub nodes: Vec<NodeDescription>,
    image: Arc<Image>,
}

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeDescription {
    pub id: NodeId,
    /// The node's addresses, rack and feature level.
    pub details: NodeDetails,
    /// `HOST:PORT` for the Kafka clients of each listener that has a name.
    pub kafka_listeners: BTreeMap<String, String>,
    /// Whether it runs, as far as the controller knows.
    pub is_live: bool,
    /// Whether its work moves to other nodes.
    pub is_draining: bool,
    /// Whether it votes on changes of the metadata.
    pub is_voter: bool,
}

/// The replicas of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionReplicas {
    pub topic: TopicName,
    pub topic_id: TopicId,
    pub partition: PartitionIndex,
    /// The partition's epoch and its lists of replicas.
    pub row: Arc<PartitionImage>,
    /// The leader of the row, unless its node is dead.
    pub leader: Option<NodeId>,
    /// How many replicas must be in sync for `acks=all`.
    pub minimum: usize,
    /// The live replicas that copy from the leader to get in sync.
    pub catching_up: Vec<NodeId>,
}

/// The kinds of election that an operator can request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// The first replica leads, if it is in sync.
    Preferred,
    /// A partition without a leader gets a live replica. Committed records that this replica lacks are lost.
    Unclean,
}

/// The result of an election in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ElectionOutcome {
    /// The partition has a new leader.
    Elected,
    /// The partition already had such a leader.
    NotNeeded,
    /// No fitting replica is available.
    NoCandidate,
}

impl ClusterDescription {
    pub(crate) fn new(metadata: &dyn Metadata) -> Self {
        let image = metadata.image();
        let voters = metadata.voters();
        let nodes = image.nodes.members().map(|(id, node)| NodeDescription {
            id,
            details: node.details.clone(),
            kafka_listeners: node.kafka_listeners.clone(),
            is_live: node.is_live,
            is_draining: image.nodes.is_draining(id),
            is_voter: voters.contains(&id),
        });
        let nodes = nodes.collect();
        Self { cluster_id: image.cluster_id, node: metadata.node(), controller: metadata.controller(), nodes, image }
    }

    /// All partitions with a log, also those of internal topics, by topic and number.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionReplicas> {
        self.image.topics.iter().flat_map(move |(name, topic)| {
            topic.rows().map(move |(partition, _)| PartitionReplicas::new(&self.image, name, topic, partition))
        })
    }

    /// The lowest feature level of all nodes, also of dead ones. A version with a lower level cannot run in the
    /// cluster.
    pub fn feature_level(&self) -> u32 {
        self.image.nodes.feature_level().number()
    }

    pub fn is_rebalancing(&self) -> bool {
        self.image.running_rebalance().is_some()
    }

    /// Why a node does not get empty, or a partition not in sync, until an operator acts. Each sentence has its remedy.
    pub fn obstacles(&self) -> Vec<String> {
        self.image.obstacles()
    }

    /// One partition, if it has a log.
    pub fn partition(&self, name: &TopicName, partition: PartitionIndex) -> Option<PartitionReplicas> {
        let topic = self.image.topics.get(name)?;
        self.image.view(topic, partition).map(|_| PartitionReplicas::new(&self.image, name, topic, partition))
    }
}

impl PartitionReplicas {
    pub(crate) fn new(image: &Image, name: &TopicName, topic: &TopicImage, partition: PartitionIndex) -> Self {
        let row = topic.partitions[partition.0 as usize].clone();
        let leader = row.live_leader(&image.nodes);
        let rules = topic.rules();
        // The row's minimum is never above its replicas, but the setting applies to producers.
        let unreachable = rules.min_insync_replicas.map(|set| set as usize).filter(|set| *set > row.replicas.len());
        let minimum = unreachable.unwrap_or_else(|| row.minimum(rules));
        let behind = row.replicas.iter().copied().filter(|node| !row.isr.contains(node));
        let catching_up = behind.filter(|node| leader.is_some() && image.nodes.accepts_work(*node)).collect();
        Self { topic: name.clone(), topic_id: topic.id, partition, row, leader, minimum, catching_up }
    }

    /// Whether a replica is dead or not in sync. One that is being added does not count.
    pub fn is_under_replicated(&self) -> bool {
        let PartitionImage { replicas, isr, adding, .. } = &*self.row;
        self.leader.is_none() || replicas.iter().any(|node| !isr.contains(node) && !adding.contains(node))
    }

    /// Whether it rejects `acks=all`.
    pub fn is_below_minimum(&self) -> bool {
        self.leader.is_none() || self.row.isr.len() < self.minimum
    }
}
