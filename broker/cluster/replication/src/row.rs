//! The row of a partition in the metadata, and what follows from it. Not here: how it changes (`transitions`).

use levada_model::{Incarnation, LeaderEpoch, NodeId, Offset, limits};
use serde::{Deserialize, Serialize};

use crate::nodes::{FIRST_NODE, Nodes};

/// A partition in the metadata. The serialized form omits what a partition of a single node has, so rows from before
/// there were clusters are valid.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PartitionImage {
    /// Whether the partition accepts writes, or has a log at all.
    pub stage: Stage,
    pub leader_epoch: LeaderEpoch,
    /// Where a new log of this partition begins: after all offsets of an earlier, dropped one.
    pub start_at: Offset,
    /// Counts the changes of the row and of its minimum.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub version: u64,
    /// The nodes with a copy, `adding` and `removing` included. The first is the preferred leader.
    #[serde(default = "first_node_alone", skip_serializing_if = "is_first_node_alone")]
    pub replicas: Vec<NodeId>,
    /// The replicas that a running reassignment adds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub adding: Vec<NodeId>,
    /// The replicas that a running reassignment removes at its end.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removing: Vec<NodeId>,
    /// The only replica stays the leader while its node is dead: see [`Self::live_leader`].
    #[serde(default = "first_node", skip_serializing_if = "is_first_node")]
    pub leader: Option<NodeId>,
    /// The in-sync set.
    #[serde(default = "first_node_alone", skip_serializing_if = "is_first_node_alone")]
    pub isr: Vec<NodeId>,
    /// Replicas that are not in sync, but have all that is committed (KIP-966).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub eligible: Vec<NodeId>,
    /// The replica that left `isr` and `eligible` last, while both are empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<NodeId>,
    /// The epoch that the last unclean election began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unclean: Option<LeaderEpoch>,
    /// The first epoch in which a record can have the offset of a lost one. The first unclean election or recovery sets
    /// it. It never changes afterwards, because the ids of webhooks depend on it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reused_from: Option<LeaderEpoch>,
    /// The newest start of an epoch that a leader has stored. An unclean election removes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch_start: Option<EpochStart>,
}

/// Where a leader's epoch begins. All records below are committed. Records of earlier epochs from here on never will
/// be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EpochStart {
    pub epoch: LeaderEpoch,
    /// The end of the leader's log at its election.
    pub offset: Offset,
}

/// The stages of a partition's life. From the last two it can become active again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    /// The partition accepts writes.
    Active,
    /// Can only be read, until retention has emptied it.
    Retiring,
    /// The partition's log was deleted.
    Dropped,
}

/// The settings of a topic on which replication depends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct TopicRules {
    /// `replication.factor`, if it is set.
    pub replication_factor: Option<u32>,
    /// `min.insync.replicas`, if it is set.
    pub min_insync_replicas: Option<u32>,
    /// Whether `durability` is `page-cache`.
    pub is_page_cache: bool,
}

/// A row with all that it depends on. All three must come from the same image.
#[derive(Clone, Copy, Debug)]
pub struct RowView<'a> {
    pub row: &'a PartitionImage,
    /// The settings of its topic.
    pub rules: TopicRules,
    /// The nodes of the cluster.
    pub nodes: &'a Nodes,
}

impl TopicRules {
    /// How many replicas a partition has if there are enough nodes.
    pub fn factor(self) -> usize {
        self.replication_factor.unwrap_or(limits::REPLICATION_FACTOR_DEFAULT) as usize
    }

    /// How many of this number of replicas must be in sync.
    pub fn minimum_of(self, replicas: usize) -> usize {
        self.min_insync_replicas.map_or(replicas.saturating_sub(1), |set| replicas.min(set as usize)).max(1)
    }
}

impl Default for PartitionImage {
    /// A new partition of a single node.
    fn default() -> Self {
        Self {
            stage: Stage::Active,
            leader_epoch: LeaderEpoch(0),
            start_at: Offset(0),
            version: 0,
            replicas: first_node_alone(),
            adding: Vec::new(),
            removing: Vec::new(),
            leader: first_node(),
            isr: first_node_alone(),
            eligible: Vec::new(),
            last: None,
            unclean: None,
            reused_from: None,
            epoch_start: None,
        }
    }
}

impl PartitionImage {
    /// A new partition. It has no records, so all its live replicas are in sync.
    pub fn new(replicas: Vec<NodeId>, nodes: &Nodes) -> Self {
        // Before the first registration.
        if nodes.0.is_empty() {
            return Self::default();
        }
        let isr: Vec<_> = replicas.iter().copied().filter(|node| nodes.is_live(*node)).collect();
        let eligible = if isr.is_empty() { replicas.clone() } else { Vec::new() };
        Self { leader: isr.first().copied(), replicas, isr, eligible, ..Self::default() }
    }

    /// How many replicas must be in sync for the high watermark to move. Those in `adding` do not raise it.
    pub fn minimum(&self, rules: TopicRules) -> usize {
        rules.minimum_of(self.replicas.len() - self.adding.len())
    }

    /// The leader, unless its node is dead.
    pub fn live_leader(&self, nodes: &Nodes) -> Option<NodeId> {
        self.leader.filter(|leader| nodes.is_live(*leader))
    }

    /// Whether a reassignment runs.
    pub fn is_reassigning(&self) -> bool {
        !self.adding.is_empty() || !self.removing.is_empty()
    }

    /// The replicas that it has after its reassignment.
    pub fn target(&self) -> impl Iterator<Item = NodeId> {
        self.replicas.iter().copied().filter(|node| !self.removing.contains(node))
    }

    /// Whether the replica is in sync or eligible.
    pub fn has_committed(&self, node: NodeId) -> bool {
        self.isr.contains(&node) || self.eligible.contains(&node)
    }

    /// Whether another replica is in sync or eligible. If none is, this one must keep what it has.
    pub fn can_resign(&self, node: NodeId) -> bool {
        self.isr.iter().chain(&self.eligible).any(|other| *other != node)
    }

    /// Whether a replica may discard its copy, which has neither led nor fetched in an epoch after `stopped_in`.
    pub fn has_resigned(&self, node: NodeId, stopped_in: LeaderEpoch) -> bool {
        self.leader_epoch > stopped_in && !self.has_committed(node) && self.can_resign(node)
    }
}

impl RowView<'_> {
    /// Whether this incarnation of the node is the leader.
    pub fn is_led_by(&self, node: NodeId, incarnation: Incarnation) -> bool {
        self.row.leader == Some(node) && self.nodes.get(node).is_some_and(|node| node.incarnation == incarnation)
    }
}

fn is_zero(version: &u64) -> bool {
    *version == 0
}

fn first_node() -> Option<NodeId> {
    Some(FIRST_NODE)
}

fn is_first_node(leader: &Option<NodeId>) -> bool {
    *leader == first_node()
}

fn first_node_alone() -> Vec<NodeId> {
    vec![FIRST_NODE]
}

fn is_first_node_alone(nodes: &[NodeId]) -> bool {
    nodes == [FIRST_NODE]
}
