//! Rebalances of the cluster: the plan, the request and the progress. Not here: rebalances of groups.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::strict::whole_if_there;

/// The request to begin a rebalance.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"bytes_per_second": 50_000_000}))]
pub struct BeginRebalance {
    /// The replication throttle: the maximum bytes per second that one node copies for the rebalance. Defaults to 100
    /// MiB, or to the limit of the running rebalance.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    pub bytes_per_second: Option<u64>,
}

/// The most recent cluster rebalance, and all partition moves.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Rebalance {
    /// Whether the rebalance is running.
    pub state: RebalanceState,
    /// Whether the rebalance started automatically because a node joined.
    pub automatic: bool,
    /// The replication throttle: the maximum bytes per second that one node copies for the rebalance; 0 before the
    /// first rebalance.
    pub bytes_per_second: u64,
    /// Why no further move can start, and what to do; absent if the rebalance is not blocked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waits_for: Option<String>,
    /// The progress of the rebalance.
    pub progress: RebalanceProgress,
    /// At most 1,000 moves. Running moves come first, including those of a drain or a reassignment, followed by waiting
    /// moves.
    pub moves: Vec<PartitionMove>,
}

/// The state of a cluster rebalance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RebalanceState {
    /// The cluster has had no rebalance.
    None,
    /// The rebalance has running or waiting moves.
    Running,
    /// All moves are complete or were skipped.
    Done,
    /// An operator cancelled the rebalance.
    Cancelled,
}

/// The progress of a cluster rebalance.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
pub struct RebalanceProgress {
    /// Number of moves in the plan.
    pub moves: u64,
    /// Number of completed moves, whose partitions have their new replicas.
    pub moves_done: u64,
    /// Number of moves that were skipped because their partition or nodes changed in some other way.
    pub moves_skipped: u64,
    /// Total bytes of all moves that were not skipped, based on the sizes at the start of the rebalance.
    pub bytes: u64,
    /// How many of `bytes` have been copied.
    pub bytes_copied: u64,
}

/// A move, which gives a partition different replicas or a different preferred leader.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct PartitionMove {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The nodes that hold the replicas before the move.
    pub from: Vec<u32>,
    /// The nodes that hold the replicas after the move. The first is the preferred leader.
    pub to: Vec<u32>,
    /// Total bytes that the new replicas must copy.
    pub bytes: u64,
    /// Bytes that the new replicas have copied so far.
    pub bytes_copied: u64,
    /// Whether the move has started.
    pub running: bool,
}

/// What a rebalance would do.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RebalancePlan {
    /// Number of moves; 0 if the cluster is balanced.
    pub move_count: u64,
    /// Total bytes that the moves would copy.
    pub bytes: u64,
    /// The first 1,000 moves, in the order in which they would begin.
    pub moves: Vec<PartitionMove>,
    /// The nodes that are alive and not draining, ordered by id.
    pub nodes: Vec<PlannedNode>,
}

/// What a rebalance would change on a node.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
pub struct PlannedNode {
    /// The node's id.
    pub id: u32,
    /// The node's load before the rebalance.
    pub before: NodeLoad,
    /// The node's load after the rebalance.
    pub after: NodeLoad,
}

/// The load of a node.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
pub struct NodeLoad {
    /// Number of partition replicas on the node.
    pub replicas: u64,
    /// Number of partitions for which the node is the preferred leader.
    pub leaders: u64,
    /// Total size of the node's replicas.
    pub bytes: u64,
}
