//! What the commands about nodes do to the image. Not here: how one row changes (`levada_replication`).

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_model::{
    ClusterId, DirectoryId, FeatureLevel, Incarnation, NodeId, PartitionIndex, RegistrationId, TopicName, limits,
};
use levada_replication::{Departure, FIRST_NODE, Membership, NodeDetails, NodeImage};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{Applied, Image, Refusal};

/// The image of a recovered node can be old. It skips this many producer ids, which the lost nodes may have given out.
const RECOVERY_PRODUCER_IDS: i64 = 1_000_000_000;

/// Below this level, any stale copy ended the incarnation of its node. Replaying an older log must give the same image.
const COPY_CHECKS_LEVEL: FeatureLevel = FeatureLevel::new(18);

/// The request of a node to begin an incarnation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Registration {
    pub node: NodeId,
    /// The new incarnation, counted from 1. The node has already stored it.
    pub incarnation: Incarnation,
    /// Generated once for this incarnation.
    pub id: RegistrationId,
    /// The node's addresses, rack and version.
    pub details: NodeDetails,
    /// Whether the node has all that it wrote since its last registration, synced or not.
    pub kept: bool,
}

/// Why the nodes of the cluster do not allow a command.
#[derive(Debug, Clone, PartialEq, Eq, Error, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum NodeRefusal {
    /// No node has this id.
    #[error("there is no node {0}")]
    Unknown(NodeId),
    /// The node was removed.
    #[error("node {0} was removed from the cluster; to add its machine again, start it with an empty data directory")]
    Removed(NodeId),
    /// The number of nodes has reached its limit.
    #[error("a cluster has at most {} nodes; remove one first", limits::NODES_MAX)]
    TooMany,
    /// A later incarnation has registered.
    #[error("node {0} has registered again since this request")]
    LateRegistration(NodeId),
    /// The node's version does not know all commands that the cluster may have used.
    #[error("the node has feature level {level}, and the cluster uses level {needed}; upgrade the node")]
    OldVersion {
        /// The level of the node.
        level: u32,
        /// The lowest level of the cluster.
        needed: u32,
    },
    /// No other node can take its work.
    #[error("no other live node can take the work of node {0}; add or start a node first")]
    LastNode(NodeId),
    /// The node is live, and it is not draining or its replicas still move.
    #[error("node {0} is live and has work; drain it, and wait until its reassignments have ended")]
    NotDrained(NodeId),
    /// No other replica is known to have all committed records.
    #[error(
        "only node {node} may have all records of partition {partition} of topic {topic}; start and drain the node, \
         or accept the loss with an unclean election (if no replica is live, first reassign the partition to live nodes)"
    )]
    LastCopy {
        node: NodeId,
        /// The first such topic.
        topic: TopicName,
        partition: PartitionIndex,
    },
}

impl Image {
    /// Founds the cluster again with one of its nodes. All others are removed, and all elections are unclean.
    pub fn recover(&mut self, node: NodeId, cluster_id: ClusterId) {
        self.cluster_id = cluster_id;
        self.next_producer_id.0 += RECOVERY_PRODUCER_IDS;
        Arc::make_mut(&mut self.registry).skip_ids();
        for (id, image) in &mut Arc::make_mut(&mut self.nodes).0 {
            image.is_live = false;
            image.membership = if *id == node { Membership::Active } else { Membership::Removed };
        }
        self.change_all_rows(&|view| Some(view.recover(node)));
        self.fence_writers();
        self.rebalance = None;
    }

    pub(crate) fn add_node(&mut self, directory: DirectoryId, details: &NodeDetails) -> Result<Applied, Refusal> {
        self.check_level(details)?;
        if let Some((&id, _)) = self.nodes.0.iter().find(|(_, node)| node.directory == directory) {
            if self.member(id)?.registrations.is_empty() {
                self.node_mut(id).details = details.clone();
            }
            return Ok(Applied::Node { id });
        }
        if self.nodes.members().count() >= limits::NODES_MAX {
            return Err(NodeRefusal::TooMany.into());
        }
        let id = self.nodes.0.last_key_value().map_or(FIRST_NODE, |(last, _)| NodeId(last.0 + 1));
        let node = NodeImage {
            directory,
            incarnation: Incarnation(0),
            registrations: Vec::new(),
            is_live: false,
            membership: Membership::Active,
            details: details.clone(),
            kafka_listeners: BTreeMap::new(),
        };
        Arc::make_mut(&mut self.nodes).0.insert(id, node);
        Ok(Applied::Node { id })
    }

    pub(crate) fn register_node(&mut self, registration: &Registration) -> Result<Applied, Refusal> {
        let &Registration { node, incarnation, id, ref details, kept } = registration;
        self.check_level(details)?;
        let known = self.member(node)?;
        if incarnation <= known.incarnation {
            let earlier = &known.registrations;
            let is_forgotten = earlier.len() == limits::REGISTRATIONS_KEPT && incarnation < earlier[0].0;
            if is_forgotten || earlier.iter().any(|(number, other)| *number == incarnation && *other != id) {
                // Only a copy that has taken the place of the node's directory shows that the node has lost records.
                let has_replaced = !known.is_live && known.details.address == details.address;
                if has_replaced || self.nodes.feature_level() < COPY_CHECKS_LEVEL {
                    self.end_incarnation(node, Departure::OldCopy);
                }
                return Ok(Applied::OldCopy);
            }
            let is_repeat = earlier.last() == Some(&(incarnation, id));
            return if is_repeat { Ok(Applied::Done) } else { Err(NodeRefusal::LateRegistration(node).into()) };
        }
        let image = self.node_mut(node);
        (image.incarnation, image.is_live, image.details) = (incarnation, true, details.clone());
        if image.registrations.len() == limits::REGISTRATIONS_KEPT {
            image.registrations.remove(0);
        }
        image.registrations.push((incarnation, id));
        let departure = if kept { Departure::Intact } else { Departure::UnsyncedLost };
        self.change_all_rows(&|view| view.depart(node, departure));
        Ok(Applied::Done)
    }

    pub(crate) fn raise_level(&mut self, level: FeatureLevel, nodes: &[(NodeId, Incarnation)]) -> Applied {
        for &(node, incarnation) in nodes {
            if let Ok(known) = self.member(node)
                && known.incarnation == incarnation
                && known.details.feature_level < level
            {
                self.node_mut(node).details.feature_level = level;
            }
        }
        Applied::Done
    }

    pub(crate) fn set_listeners(&mut self, node: NodeId, kafka: &BTreeMap<String, String>) -> Result<Applied, Refusal> {
        self.member(node)?;
        self.node_mut(node).kafka_listeners.clone_from(kafka);
        Ok(Applied::Done)
    }

    pub(crate) fn end_node(&mut self, node: NodeId, incarnation: Incarnation) -> Applied {
        if self.nodes.live_incarnation(node) == Some(incarnation) {
            self.end_incarnation(node, Departure::Intact);
        }
        Applied::Done
    }

    pub(crate) fn drain_node(&mut self, node: NodeId, draining: bool) -> Result<Applied, Refusal> {
        self.member(node)?;
        if draining {
            self.check_successor(node)?;
        }
        self.node_mut(node).membership = if draining { Membership::Draining } else { Membership::Active };
        Ok(Applied::Done)
    }

    pub(crate) fn remove_node(&mut self, node: NodeId) -> Result<Applied, Refusal> {
        let is_live = self.member(node)?.is_live;
        self.check_successor(node)?;
        if self.nodes.accepts_work(node) {
            return Err(NodeRefusal::NotDrained(node).into());
        }
        for (name, topic) in &self.topics {
            for (partition, row) in topic.rows().filter(|(_, row)| row.replicas.contains(&node)) {
                let has_spare = self
                    .nodes
                    .members()
                    .any(|(other, _)| self.nodes.accepts_work(other) && !row.replicas.contains(&other));
                if is_live && (has_spare || row.is_reassigning()) {
                    return Err(NodeRefusal::NotDrained(node).into());
                }
                if !row.can_resign(node) {
                    return Err(NodeRefusal::LastCopy { node, topic: name.clone(), partition }.into());
                }
            }
        }
        let image = self.node_mut(node);
        (image.is_live, image.membership, image.registrations) = (false, Membership::Removed, Vec::new());
        self.change_all_rows(&|view| view.remove_replica(node));
        Ok(Applied::Done)
    }

    fn end_incarnation(&mut self, node: NodeId, departure: Departure) {
        self.node_mut(node).is_live = false;
        self.change_all_rows(&|view| view.depart(node, departure));
    }

    fn check_successor(&self, node: NodeId) -> Result<(), NodeRefusal> {
        let has_successor = self.nodes.members().any(|(other, _)| other != node && self.nodes.accepts_work(other));
        if has_successor { Ok(()) } else { Err(NodeRefusal::LastNode(node)) }
    }

    fn check_level(&self, details: &NodeDetails) -> Result<(), NodeRefusal> {
        let level = details.feature_level.number();
        let needed = self.nodes.feature_level().number();
        if level < needed { Err(NodeRefusal::OldVersion { level, needed }) } else { Ok(()) }
    }

    fn member(&self, node: NodeId) -> Result<&NodeImage, NodeRefusal> {
        match self.nodes.get(node) {
            None => Err(NodeRefusal::Unknown(node)),
            Some(image) if image.membership == Membership::Removed => Err(NodeRefusal::Removed(node)),
            Some(image) => Ok(image),
        }
    }

    fn node_mut(&mut self, node: NodeId) -> &mut NodeImage {
        Arc::make_mut(&mut self.nodes).0.get_mut(&node).expect("the caller has found the node")
    }
}
