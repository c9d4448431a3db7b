//! Rebalances of the cluster: the plan, the request and the progress. Not here: rebalances of groups.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::strict::whole_if_there;

/// The request to begin a rebalance.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"bytes_per_second": 50_000_000}))]
pub struct BeginRebalance {
    /// The most that one node copies for it in a second. If it is absent: 100 MiB, or the limit of the running
    /// rebalance.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, minimum = 1)]
    pub bytes_per_second: Option<u64>,
}

/// The last rebalance, and all partitions that move.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Rebalance {
    /// Whether it runs.
    pub state: RebalanceState,
    /// Whether it began because a node has joined.
    pub automatic: bool,
    /// The most that one node copies for it in a second; 0 before the first rebalance.
    pub bytes_per_second: u64,
    /// Why no further move begins, and what to do; absent if nothing holds it up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub waits_for: Option<String>,
    /// How far it is.
    pub progress: RebalanceProgress,
    /// At most 1,000 moves: first those that run, also for a drain or a reassignment, then those that wait.
    pub moves: Vec<PartitionMove>,
}

/// Whether a rebalance runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RebalanceState {
    /// The cluster has had no rebalance.
    None,
    /// It has moves that run or wait.
    Running,
    /// All its moves are done or were skipped.
    Done,
    /// An operator has ended it.
    Cancelled,
}

/// How far a rebalance is.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
pub struct RebalanceProgress {
    /// The moves of its plan.
    pub moves: u64,
    /// Those whose partition has its new replicas.
    pub moves_done: u64,
    /// Those whose partition or nodes have changed in another way.
    pub moves_skipped: u64,
    /// The bytes of all moves that were not skipped, by the sizes when it began.
    pub bytes: u64,
    /// Those of them that are copied.
    pub bytes_copied: u64,
}

/// A partition that gets other replicas, or another preferred leader.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct PartitionMove {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// Its nodes before.
    pub from: Vec<u32>,
    /// Its nodes afterwards. The first is the preferred leader.
    pub to: Vec<u32>,
    /// What the new replicas must copy together.
    pub bytes: u64,
    /// What they have of it.
    pub bytes_copied: u64,
    /// Whether it has begun.
    pub running: bool,
}

/// What a rebalance would do.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct RebalancePlan {
    /// The number of its moves; 0 if the cluster is balanced.
    pub move_count: u64,
    /// What they copy together.
    pub bytes: u64,
    /// The first 1,000 moves, in the order in which they would begin.
    pub moves: Vec<PartitionMove>,
    /// The nodes that are alive and not draining, by id.
    pub nodes: Vec<PlannedNode>,
}

/// What a rebalance would change on a node.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
pub struct PlannedNode {
    /// The node's id.
    pub id: u32,
    /// Its load without the rebalance.
    pub before: NodeLoad,
    /// Its load afterwards.
    pub after: NodeLoad,
}

/// What a node has.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
pub struct NodeLoad {
    /// Number of partitions of which it has a replica.
    pub replicas: u64,
    /// Number of partitions whose preferred leader it is.
    pub leaders: u64,
    /// The bytes of its replicas.
    pub bytes: u64,
}
