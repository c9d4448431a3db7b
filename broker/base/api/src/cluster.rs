//! The cluster, its health, and the changes that operators request.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::strict::{whole, whole_if_there};

/// The cluster, as the responding node sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Cluster {
    /// The cluster id, which was generated when the first node started.
    #[schema(format = Uuid)]
    pub cluster_id: String,
    /// The version of the node that responds.
    pub version: String,
    /// The git commit from which the responding node's binary was built; absent if git was not available to the build.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// The lowest feature level among all nodes. A node can be downgraded only to a version that supports at least this
    /// level.
    pub feature_level: u32,
    /// The id of the responding node.
    pub node: u32,
    /// All nodes, ordered by id.
    pub nodes: Vec<Node>,
    /// The id of the controller, which manages the metadata; null during a controller election, and without a quorum.
    #[schema(required = true)]
    pub controller: Option<u32>,
    /// Why this response may be out of date, and what to do; absent if the controller has confirmed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
    /// Whether all traffic between the nodes uses TLS.
    #[serde(default)]
    pub secured: bool,
    /// Partition counts, including the partitions of internal topics.
    pub partitions: PartitionCounts,
    /// Partitions with an out-of-sync replica: at most 1,000, with leaderless partitions first.
    pub out_of_sync: Vec<PartitionReplicas>,
    /// Whether a rebalance is running.
    #[serde(default)]
    pub rebalancing: bool,
    /// Problems that keep a node from draining or a partition from getting in sync until an operator acts. Each message
    /// includes the remedy.
    #[serde(default)]
    pub obstacles: Vec<String>,
    /// The broken links between running nodes that the responding node knows of. The controller counts one end of each
    /// link as dead until the link is repaired.
    #[serde(default)]
    pub broken_links: Vec<BrokenLink>,
}

/// One direction of a network link that does not work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BrokenLink {
    /// The node whose calls fail.
    pub from: u32,
    /// The node that it cannot call.
    pub to: u32,
}

/// An invitation that lets one node join the cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeInvitation {
    /// The content of the new node's `--cluster-secret-file`.
    pub invitation: String,
    /// When the invitation expires, in milliseconds since 1970.
    pub expires_at: i64,
}

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Node {
    /// The node's id.
    pub id: u32,
    /// The node's address, as host:port.
    pub address: String,
    /// The node's rack; absent if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rack: Option<String>,
    /// Whether the node is running, as far as the controller knows.
    pub alive: bool,
    /// Whether the node is being drained, so that its replicas move to other nodes.
    pub draining: bool,
    /// Whether the node votes on metadata changes.
    pub voter: bool,
    /// The feature level of the version that the node last started with, unless it is holding back an upgrade
    /// (`--hold-upgrade`).
    pub feature_level: u32,
    /// The higher feature level of the node's binary, while the node is holding back an upgrade (`--hold-upgrade`).
    /// Absent if the node does not respond, or if the responding node has not been upgraded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pending_level: Option<u32>,
    /// Number of partitions that the node leads.
    pub leaders: u64,
    /// Number of partition replicas on the node.
    pub replicas: u64,
    /// The disk that holds the node's data directory; absent if the node is down.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<NodeDisk>,
    /// The node's clock skew; absent if its clock is correct, or if it does not respond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock_skew: Option<ClockSkew>,
}

/// Clock skew: the clock of a node's machine differs from the voters' clocks by more than a minute.
// Nodes also send it to each other, and those of older releases must be able to read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ClockSkew {
    /// How far the clock is ahead of the majority of the voters or, if there is no majority, of the most distant voter.
    /// Negative if the clock is behind.
    pub ahead_ms: i64,
    /// True if the node uses the majority's time instead of its own, and deletes nothing by age. False if no majority
    /// agrees on the time.
    pub uses_majority_time: bool,
}

/// A node's disk usage, as of a few seconds ago.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NodeDisk {
    /// The bytes that the node can still write.
    pub free_bytes: u64,
    /// The total size of the disk.
    pub total_bytes: u64,
    /// Which free-space watermark the disk has crossed.
    pub state: DiskState,
}

/// The free-space state of a disk. `low`: below `--disk-warn-free-bytes`. `critical`: below `--disk-min-free-bytes`, so
/// producers are rejected.
// Nodes also send it to each other, and those of older releases must be able to read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DiskState {
    /// The disk has enough free space.
    Ok,
    /// Free space is below `--disk-warn-free-bytes`.
    Low,
    /// Free space is below `--disk-min-free-bytes`.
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

/// Partition counts by condition. A partition can be counted under several conditions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PartitionCounts {
    /// All partitions.
    pub total: u64,
    /// Partitions with an out-of-sync replica. A replica that is being added does not count.
    pub under_replicated: u64,
    /// Partitions with fewer in-sync replicas than `min.insync.replicas`. They reject writes with `acks=all`.
    pub below_minimum: u64,
    /// Partitions without a leader. They reject all writes.
    pub leaderless: u64,
    /// Partitions with a replica that is catching up with the leader.
    pub catching_up: u64,
}

/// The replicas of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PartitionReplicas {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The id of the leader node; null if the partition has no leader.
    #[schema(required = true)]
    pub leader: Option<u32>,
    /// The nodes that hold a replica. The first is the preferred leader.
    pub replicas: Vec<u32>,
    /// The nodes whose replica is in sync.
    pub isr: Vec<u32>,
    /// The nodes whose replica is out of sync but has all committed records, and can therefore become the leader.
    pub eligible: Vec<u32>,
    /// The nodes whose replica is catching up with the leader.
    pub catching_up: Vec<u32>,
    /// Nodes that a reassignment adds.
    pub adding: Vec<u32>,
    /// Nodes that a reassignment removes once the added replicas are in sync.
    pub removing: Vec<u32>,
}

/// Partitions after a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChangedPartitions {
    /// The partitions.
    pub partitions: Vec<PartitionReplicas>,
}

/// A request to reassign a partition's replicas.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"topic": "orders", "partition": 0, "replicas": [2, 3, 4]}))]
pub struct ReassignPartition {
    /// The topic.
    pub topic: String,
    /// The partition.
    #[serde(deserialize_with = "whole")]
    pub partition: u32,
    /// The nodes that should hold a replica. The first is the preferred leader.
    pub replicas: Vec<u32>,
}

/// A request for a preferred leader election, or for an unclean election.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"topic": "orders"}))]
pub struct ElectLeaders {
    /// Limits the election to this topic. Defaults to all topics.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    /// Limits the election to this partition of the topic.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    pub partition: Option<u32>,
    /// If true, runs an unclean election instead: any live replica can become the leader of a leaderless partition.
    /// Acknowledged records that this replica does not have are lost.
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
