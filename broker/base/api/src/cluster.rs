//! The cluster, its health, and the changes that operators request.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::strict::{whole, whole_if_there};

/// The cluster, as the responding node knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Cluster {
    /// Its id, created when its first node started.
    #[schema(format = Uuid)]
    pub cluster_id: String,
    /// The version of the node that responds.
    pub version: String,
    /// The commit that the program of the responding node is built from; absent if its build had no git.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub commit: Option<String>,
    /// The lowest feature level of all nodes. A node can return to an older version only if that version has at least
    /// this level. Absent in the response of a version below level 15.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub feature_level: Option<u32>,
    /// The node that responds.
    pub node: u32,
    /// All nodes, by id.
    pub nodes: Vec<Node>,
    /// The node that manages the metadata; null during its election, and without a quorum.
    #[schema(required = true)]
    pub controller: Option<u32>,
    /// Why the rest may be out of date, and what to do; absent if the controller has confirmed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub warning: Option<String>,
    /// Whether the nodes call each other only over TLS.
    #[serde(default)]
    pub secured: bool,
    /// Numbers of partitions, also those of internal topics.
    pub partitions: PartitionCounts,
    /// Partitions with a replica that is not in sync: at most 1,000, those without a leader first.
    pub out_of_sync: Vec<PartitionReplicas>,
    /// Whether a rebalance runs.
    #[serde(default)]
    pub rebalancing: bool,
    /// Why a node does not get empty, or a partition not in sync, until an operator acts. Each sentence has its remedy.
    #[serde(default)]
    pub obstacles: Vec<String>,
}

/// What lets one node join the cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeInvitation {
    /// The content of the new node's `--cluster-secret-file`.
    pub invitation: String,
    /// When it ends, in milliseconds since 1970.
    pub expires_at: i64,
}

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Node {
    /// The node's id.
    pub id: u32,
    /// Its address, as host:port.
    pub address: String,
    /// Its rack; absent if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub rack: Option<String>,
    /// Whether it runs, as far as the controller knows.
    pub alive: bool,
    /// Whether its replicas move to other nodes.
    pub draining: bool,
    /// Whether it votes on changes of the metadata.
    pub voter: bool,
    /// The feature level of the version that it has started last, unless it holds an upgrade. Absent in the response of
    /// a version below level 15.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub feature_level: Option<u32>,
    /// The higher level of its program, while it holds an upgrade. Absent if it does not respond, or the responding
    /// node is not upgraded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub pending_level: Option<u32>,
    /// Number of partitions that it leads.
    pub leaders: u64,
    /// Number of partitions of which it has a replica.
    pub replicas: u64,
    /// The disk of its data directory; absent if the node is down, or a node has an older version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub disk: Option<NodeDisk>,
    /// How its clock is wrong; absent if the clock is right, the node does not respond, or a node has an older version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub clock_skew: Option<ClockSkew>,
}

/// The clock of a node's machine is more than a minute from those of the voters.
// Nodes also send it to each other, and those of older releases must be able to read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClockSkew {
    /// How far it is ahead of the majority of the voters, or without a majority, of the furthest voter. Negative if it
    /// is behind.
    pub ahead_ms: i64,
    /// Whether the node uses the time of the majority, and deletes nothing by age. False if no majority agrees on the
    /// time.
    pub uses_majority_time: bool,
}

/// The disk of a node, some seconds ago.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeDisk {
    /// The bytes that the node can still write.
    pub free_bytes: u64,
    /// Its size.
    pub total_bytes: u64,
    /// Which watermark it has passed.
    pub state: DiskState,
}

/// `low`: below `--disk-warn-free-bytes`. `critical`: below `--disk-min-free-bytes`, so producers are rejected.
// Nodes also send it to each other, and those of older releases must be able to read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DiskState {
    /// It has enough space.
    Ok,
    /// It has passed the first watermark.
    Low,
    /// It has passed the second one.
    Critical,
}

impl DiskState {
    /// The value as a string.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Low => "low",
            Self::Critical => "critical",
        }
    }
}

/// How many partitions are in which condition. A partition can count several times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PartitionCounts {
    /// All partitions.
    pub total: u64,
    /// Those with a replica that is not in sync. A replica that is being added does not count.
    pub under_replicated: u64,
    /// Those with fewer replicas in sync than `min.insync.replicas`. They reject `acks=all`.
    pub below_minimum: u64,
    /// Those without a leader. They reject all writes.
    pub leaderless: u64,
    /// Those with a replica that is copying from the leader, to get in sync.
    pub catching_up: u64,
}

/// The replicas of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PartitionReplicas {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The node that is its leader; null if it has none.
    #[schema(required = true)]
    pub leader: Option<u32>,
    /// Nodes with a copy. The first is the preferred leader.
    pub replicas: Vec<u32>,
    /// Nodes whose copy is in sync.
    pub isr: Vec<u32>,
    /// Nodes that are not in sync, but have all committed records, and so can become the leader.
    pub eligible: Vec<u32>,
    /// Nodes that are copying from the leader, to get in sync.
    pub catching_up: Vec<u32>,
    /// Nodes that a reassignment adds.
    pub adding: Vec<u32>,
    /// Nodes that a reassignment removes, when the added ones are in sync.
    pub removing: Vec<u32>,
}

/// Partitions after a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChangedPartitions {
    /// The partitions.
    pub partitions: Vec<PartitionReplicas>,
}

/// New replicas for a partition.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"topic": "orders", "partition": 0, "replicas": [2, 3, 4]}))]
pub struct ReassignPartition {
    /// The topic.
    pub topic: String,
    /// The partition.
    #[serde(deserialize_with = "whole")]
    pub partition: u32,
    /// The nodes that should have a copy. The first is the preferred leader.
    pub replicas: Vec<u32>,
}

/// Partitions that should get their preferred leaders.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"topic": "orders"}))]
pub struct ElectLeaders {
    /// Only partitions of this topic. Defaults to all topics.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub topic: Option<String>,
    /// Only this partition of the topic.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub partition: Option<u32>,
    /// Instead, give each partition without a leader any live replica. Acknowledged records that it lacks are lost.
    #[serde(default)]
    pub unclean: bool,
}

/// The response of a successful health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct HealthReport {
    /// `alive` or `ready`.
    pub status: HealthStatus,
}

/// The result of a health check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum HealthStatus {
    /// The process is running.
    Alive,
    /// The node accepts requests.
    Ready,
}
