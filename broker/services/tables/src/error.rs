//! The errors of a table's task, and of the calls behind the catalog.

use levada_engine::FetchError;
use levada_iceberg::TableError;
use levada_model::{ClusterError, Denied, PartitionIndex, TopicName};
use levada_object_store::StoreError;
use thiserror::Error;

/// Why the catalog has no answer.
#[derive(Debug, Error)]
pub enum CatalogError {
    /// The client lacks a permission.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// There is no such topic, or it has no table.
    #[error("there is no table {0}; `levada table enable {0}` makes one from the topic of this name")]
    NotFound(TopicName),
    /// The table has no commit yet, or none since its store has moved.
    #[error("the table {topic} has no metadata yet: {cause}")]
    NotReady {
        topic: TopicName,
        /// The error of its task, or that it starts.
        cause: String,
    },
    /// The store did not return the metadata.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// There is no quorum, and this node does not know the table.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
}

/// Why a task does not advance. It always tries again.
#[derive(Debug, Error)]
pub(crate) enum TaskError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Table(#[from] TableError),
    #[error("partition {0} cannot be read: {1}")]
    Read(PartitionIndex, FetchError),
    #[error("partition {0} cannot be read: it has no leader")]
    NoLeader(PartitionIndex),
    #[error("another cluster uses the object store, so this one writes no table; see `levada store describe`")]
    TakenOver,
    #[error("{0}")]
    Node(String),
}
