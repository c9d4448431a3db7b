//! Why a coordinator returned no result.

use levada_engine_errors::{ClusterError, GroupError, TopicError, TransactionError};
use levada_log::{AppendError, StorageError};
use levada_model::PartitionIndex;
use levada_partition::{FenceError, PartitionError};
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

/// Why a coordinator returned no result. Groups and transactions convert it to their own errors.
#[derive(Debug, Error)]
pub enum ShardError {
    /// The coordinator is loading its state again, and the change may be stored. Try again.
    #[error("the coordinator is loading")]
    Loading,
    /// A leader, replicas or the quorum are missing; the error says whether the change may be stored.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("the engine is closing")]
    Closing,
    /// The queue of its partition is full, or no file can be opened for it; nothing was changed.
    #[error("the coordinator accepts no changes now")]
    Overloaded,
    /// The coordinator's state cannot be read.
    #[error("the state of the coordinator cannot be read: {0}")]
    Storage(StorageError),
    /// The disk failed or is full.
    #[error("nothing can be changed now: {0}")]
    Fenced(FenceError),
}

/// The error of the calls to a kind of coordinators.
pub trait CallError: From<ShardError> + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The error as one of the cluster, if the next leader of the partition can answer. `can_move`: it has other
    /// replicas, so the controller replaces a leader whose disk has failed.
    fn failover_cause(&self, partition: PartitionIndex, can_move: bool) -> Option<ClusterError>;

    /// The error to return if an earlier attempt has failed with `doubt`, and may have had its effect.
    fn after(self, doubt: ClusterError) -> Self;
}

impl CallError for GroupError {
    fn failover_cause(&self, partition: PartitionIndex, can_move: bool) -> Option<ClusterError> {
        let possible = match self {
            Self::Cluster(error) => return Some(error.clone()),
            Self::Closing => false,
            Self::Fenced(error) if can_move => error.possible,
            _ => return None,
        };
        Some(ClusterError::leader_moved(partition).or_possible(possible))
    }

    fn after(self, doubt: ClusterError) -> Self {
        Self::Cluster(doubt)
    }
}

impl CallError for TransactionError {
    fn failover_cause(&self, partition: PartitionIndex, can_move: bool) -> Option<ClusterError> {
        match self {
            Self::Unanswered(error) => Some(error.failover_cause(partition, can_move)?.or_possible(true)),
            Self::Cluster(error) => Some(error.clone()),
            Self::Closing => Some(ClusterError::leader_moved(partition)),
            Self::Fenced(error) if can_move => Some(ClusterError::leader_moved(partition).or_possible(error.possible)),
            _ => None,
        }
    }

    fn after(self, _: ClusterError) -> Self {
        self.unanswered()
    }
}

impl From<&PartitionError> for ShardError {
    /// The error of a request whose entry, or an earlier one, was not stored.
    fn from(error: &PartitionError) -> Self {
        match error {
            PartitionError::Cluster(error) => Self::Cluster(error.clone()),
            PartitionError::Closing => Self::Closing,
            PartitionError::Overloaded(_) | PartitionError::OutOfFiles(_) => Self::Overloaded,
            PartitionError::Fenced(error) => Self::Fenced(error.clone()),
            PartitionError::Uncommitted(_) => Self::Fenced(FenceError::new(error).or_possible(true)),
            PartitionError::Unavailable(error) => Self::Storage(StorageError {
                operation: "open",
                path: error.partition.to_string(),
                source: std::io::Error::other(error.reason.to_string()),
            }),
            // An earlier entry was not stored.
            PartitionError::Rejected(AppendError::OffsetMismatch { .. }) => Self::Loading,
            PartitionError::Rejected(AppendError::TooLarge { .. } | AppendError::TooManyTransactions { .. }) => {
                tracing::error!(%error, "a change of a coordinator cannot be stored");
                Self::Overloaded
            }
            // The machine did not know something about a transaction that the log knows. After the load it does.
            PartitionError::Rejected(_) => {
                tracing::error!(%error, "the log rejected a change that a coordinator had accepted");
                Self::Loading
            }
            // Only another leader of the partition, or another broker, can have changed its topic.
            PartitionError::TopicDeleted
            | PartitionError::Retiring(_)
            | PartitionError::PlacementChanged
            | PartitionError::Keyless(_) => {
                tracing::error!(%error, "the topic of a coordinator was changed");
                Self::Loading
            }
        }
    }
}

impl From<PartitionError> for ShardError {
    fn from(error: PartitionError) -> Self {
        Self::from(&error)
    }
}

impl From<TopicError> for ShardError {
    /// The topic of the coordinators could not be created.
    fn from(error: TopicError) -> Self {
        match error {
            TopicError::Closing => Self::Closing,
            TopicError::OutOfFiles => Self::Overloaded,
            TopicError::Cluster(error) => Self::Cluster(ClusterError { possible: false, ..error }),
            TopicError::Storage(error) => Self::Storage(error),
            // Nothing can depend on a topic without records.
            TopicError::Fenced(error) => Self::Fenced(FenceError { possible: false, ..error }),
            error => {
                tracing::error!(%error, "the topic of a coordinator cannot be created");
                Self::Loading
            }
        }
    }
}

impl From<ShardError> for GroupError {
    fn from(error: ShardError) -> Self {
        match error {
            ShardError::Loading => Self::Loading,
            ShardError::Cluster(error) => Self::Cluster(error),
            ShardError::Closing => Self::Closing,
            ShardError::Overloaded => Self::Overloaded,
            ShardError::Storage(error) => Self::Storage(error),
            ShardError::Fenced(error) => Self::Fenced(error),
        }
    }
}

impl From<ShardError> for TransactionError {
    fn from(error: ShardError) -> Self {
        match error {
            ShardError::Loading => Self::Loading,
            ShardError::Cluster(error) => Self::Cluster(error),
            ShardError::Closing => Self::Closing,
            ShardError::Overloaded => Self::Overloaded,
            ShardError::Storage(error) => Self::Storage(error),
            ShardError::Fenced(error) => Self::Fenced(error),
        }
    }
}
