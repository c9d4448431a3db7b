//! Why a node cannot open its metadata, or cannot be in its cluster.

use levada_log::StorageError;
use levada_metadata::NodeRefusal;
use levada_model::{ClusterId, NodeId};
use thiserror::Error;

/// Why the metadata could not be opened.
#[derive(Debug, Error)]
pub enum OpenError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The store cannot be used; nothing was changed.
    #[error("the metadata in {path}: {detail}")]
    Metadata {
        path: String,
        /// What is wrong and what to do.
        detail: String,
    },
    /// The node cannot take part in its cluster.
    #[error(transparent)]
    Node(#[from] NodeFailure),
}

/// Why a node cannot start or continue. The process should exit with this message.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum NodeFailure {
    /// The cluster knows a registration or a write of the metadata that this directory has not made.
    #[error(
        "this data directory is a stale copy of node {0}'s directory, so it may lack records and votes; start with the current \
         directory; only if that directory is lost, join with an empty one and run `levada cluster remove {0}`"
    )]
    OldCopy(NodeId),
    /// Another process runs as this node, from the directory of which this one is a copy.
    #[error(
        "node {node} runs elsewhere, at {address}, and this data directory is a copy of its directory; the cluster is unchanged; \
         to test a backup, follow \"Rehearse a restore\" in the manual's page on backups"
    )]
    RunsElsewhere {
        /// The node of this directory.
        node: NodeId,
        /// Where the original runs.
        address: String,
    },
    /// An earlier start has ended with [`RunsElsewhere`](Self::RunsElsewhere). The original may have stopped since.
    #[error(
        "this data directory is a copy that was rejected earlier, because node {node} ran at {address}; to restore \
         a backup, start a fresh copy of the backup; to turn this directory into a new cluster, run \
         `levada cluster recover`"
    )]
    RejectedCopy {
        /// The node of this directory.
        node: NodeId,
        /// Where the original ran.
        address: String,
    },
    /// An address to join belongs to another cluster.
    #[error(
        "{address} is a node of another cluster, {other}; this data directory belongs to cluster {own}; correct --join, or \
         join with an empty data directory; keep this directory, because the other cluster lacks its records"
    )]
    OtherCluster {
        /// The directory's cluster.
        own: ClusterId,
        address: String,
        /// The cluster at that address.
        other: ClusterId,
    },
    /// The node was removed from its cluster.
    #[error("{}", NodeRefusal::Removed(*.0))]
    Removed(NodeId),
    /// The node was removed, and another member has its address.
    #[error(
        "node {node} was replaced: node {successor} has started at its address with another data directory; start with that \
         directory, or with an empty data directory"
    )]
    Replaced {
        /// The node of this directory.
        node: NodeId,
        /// The member at its address.
        successor: NodeId,
    },
    /// The node may not join or register, for example because its version is too old.
    #[error("the cluster rejects this node: {0}")]
    Rejected(String),
    /// The cluster is older than the previous release, and one of its nodes still runs.
    #[error(
        "node {node} runs an older release, and the cluster has feature level {level}, from which this release cannot upgrade \
         node by node; stop all nodes and start them all with this release, or upgrade to each release in turn"
    )]
    OlderRelease {
        /// The first such node.
        node: NodeId,
        /// The level of the cluster.
        level: u32,
    },
    /// The node cannot read or write the metadata, or cannot open its logs.
    #[error("{0}")]
    Broken(String),
}

impl NodeFailure {
    pub(crate) fn of_removal(node: NodeId, successor: Option<NodeId>) -> Self {
        successor.map_or(Self::Removed(node), |successor| Self::Replaced { node, successor })
    }
}
