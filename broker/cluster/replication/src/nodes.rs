//! The nodes of a cluster as the metadata know them. Not here: the commands that change them.

use std::collections::BTreeMap;

use levada_model::{DirectoryId, FeatureLevel, Incarnation, NodeId, OlderNode, RegistrationId};
use serde::{Deserialize, Serialize};

/// The node that founds a cluster. It has all partitions of a data directory from before there were clusters.
pub const FIRST_NODE: NodeId = NodeId(1);

/// All nodes that have ever joined. Removed ones stay, so that no id is given twice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Nodes(pub BTreeMap<NodeId, NodeImage>);

/// A node in the metadata.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeImage {
    /// The identity of its data directory.
    pub directory: DirectoryId,
    /// The node's newest registration, or 0 before the first.
    pub incarnation: Incarnation,
    /// The node's last registrations, oldest first. They distinguish a late request from a stale copy of the directory.
    pub registrations: Vec<(Incarnation, RegistrationId)>,
    /// False when the incarnation has ended.
    pub is_live: bool,
    /// What an operator has decided.
    pub membership: Membership,
    /// What the node has reported about itself.
    pub details: NodeDetails,
    /// `HOST:PORT` for the Kafka clients of each listener that has a name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub kafka_listeners: BTreeMap<String, String>,
}

/// What a node reports about itself when it registers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeDetails {
    /// `HOST:PORT` for peers and HTTP clients.
    pub address: String,
    /// `HOST:PORT` for the Kafka clients of the listener without a name.
    pub kafka_address: Option<String>,
    /// Nodes of one rack can fail together.
    pub rack: Option<String>,
    /// The level of its version, or that of the cluster while it holds an upgrade.
    pub feature_level: FeatureLevel,
}

/// Whether a node is meant to stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Membership {
    /// The node gets replicas and leaderships.
    Active,
    /// The node's leaderships, replicas and vote move to other nodes.
    Draining,
    /// The node can never register again.
    Removed,
}

impl Nodes {
    /// A node, also a removed one.
    pub fn get(&self, node: NodeId) -> Option<&NodeImage> {
        self.0.get(&node)
    }

    /// The nodes that are not removed, in order of id.
    pub fn members(&self) -> impl Iterator<Item = (NodeId, &NodeImage)> {
        self.0.iter().filter(|(_, node)| node.membership != Membership::Removed).map(|(id, node)| (*id, node))
    }

    /// Whether the node exists and is not removed.
    pub fn is_member(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|node| node.membership != Membership::Removed)
    }

    /// Whether the node's newest incarnation has not ended.
    pub fn is_live(&self, node: NodeId) -> bool {
        self.live_incarnation(node).is_some()
    }

    /// The node's newest incarnation, if it has not ended.
    pub fn live_incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.get(node).filter(|node| node.is_live).map(|node| node.incarnation)
    }

    /// Whether the node is draining.
    pub fn is_draining(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|node| node.membership == Membership::Draining)
    }

    /// Whether the node is live and not draining.
    pub fn accepts_work(&self, node: NodeId) -> bool {
        self.get(node).is_some_and(|node| node.is_live && node.membership == Membership::Active)
    }

    /// The nodes that accept work, in order of id.
    pub fn working(&self) -> impl Iterator<Item = NodeId> {
        self.0.keys().copied().filter(|node| self.accepts_work(*node))
    }

    /// The other members that last had the address of `node`.
    pub fn others_at_address_of(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        let address = self.get(node).map(|own| &own.details.address);
        let there = self.members().filter(move |(_, other)| Some(&other.details.address) == address);
        there.map(|(id, _)| id).filter(move |id| *id != node)
    }

    /// The dead, draining nodes that `node` replaces, because it runs at their address with another disk.
    pub fn predecessors(&self, node: NodeId) -> impl Iterator<Item = NodeId> {
        self.others_at_address_of(node).filter(|other| self.is_draining(*other) && !self.is_live(*other))
    }

    /// The member that has the address of a removed node.
    pub fn successor(&self, removed: NodeId) -> Option<NodeId> {
        self.others_at_address_of(removed).min_by_key(|other| self.is_draining(*other))
    }

    /// Whether the node was removed, and a member has its address.
    pub fn is_replaced(&self, node: NodeId) -> bool {
        !self.is_member(node) && self.successor(node).is_some()
    }

    /// The rack of a node.
    pub fn rack(&self, node: NodeId) -> Option<&str> {
        self.get(node)?.details.rack.as_deref()
    }

    /// The lowest feature level of all members, also of dead ones.
    pub fn feature_level(&self) -> FeatureLevel {
        self.members().map(|(_, node)| node.details.feature_level).min().unwrap_or_default()
    }

    /// Whether the cluster may use the features of this release. Until then, a node stores and sends only what the
    /// previous release reads.
    pub fn is_upgraded(&self) -> bool {
        self.feature_level().is_upgraded()
    }

    /// Checks that the cluster may use a feature of this release. `feature` ends the sentence "The node does not
    /// know …".
    ///
    /// # Errors
    /// When a member runs the previous release, or holds the upgrade. The error names the first such member.
    pub fn require_upgrade(&self, feature: &'static str) -> Result<(), OlderNode> {
        match self.members().find(|(_, node)| !node.details.feature_level.is_upgraded()) {
            Some((node, _)) => Err(OlderNode { node, feature }),
            None => Ok(()),
        }
    }
}
