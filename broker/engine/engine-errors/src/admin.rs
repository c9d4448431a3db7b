//! Why an operator's change of nodes, replicas or leaders failed.

use levada_metadata::NodeRefusal;
use levada_model::{ClusterError, Denied, NodeId, PartitionIndex, TopicName};
use levada_partition::FenceError;
use thiserror::Error;

/// Why a drain, a removal, a reassignment, a rebalance or an election failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum AdminError {
    /// The principal may not change the cluster.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// The node does not exist, or was removed.
    #[error("there is no node {0}")]
    NoNode(NodeId),
    /// The topic does not exist.
    #[error("there is no topic {0}")]
    NoTopic(TopicName),
    /// The topic has no such partition.
    #[error("topic {0} has no partition {1}")]
    NoPartition(TopicName, PartitionIndex),
    /// The list of replicas is not possible, for this reason.
    #[error("{0}")]
    InvalidReplicas(String),
    /// There is no reassignment to cancel.
    #[error("partition {1} of topic {0} is not being reassigned")]
    NotReassigning(TopicName, PartitionIndex),
    /// The cluster still needs the node.
    #[error(transparent)]
    NodeNeeded(NodeRefusal),
    /// The cluster is not ready for a rebalance, for this reason.
    #[error("cannot plan a rebalance: {0}")]
    RebalanceBlocked(String),
    /// The upgrade cannot be finalized yet.
    #[error(
        "node {node} does not respond with feature level {level}; start it with the new version or remove it, and finalize again"
    )]
    NotUpgraded {
        /// The first such node.
        node: NodeId,
        /// The level of the newest program.
        level: u32,
    },
    /// The metadata cannot be written.
    #[error("{0}")]
    Fenced(FenceError),
    /// The cluster cannot make the change now.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
}
