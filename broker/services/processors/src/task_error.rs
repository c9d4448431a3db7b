//! Why a task of a processor does not continue, and which errors of the engine's other parts lead to what.

use levada_access::QuotaExceeded;
use levada_engine::{DeadLetterError, FetchError, GroupError, ProduceError, StoreError, TopicError, TransactionError};
use levada_model::ClusterError;
use levada_partition::PartitionError;
use levada_streams::FileError;
use serde::{Deserialize, Serialize};

use crate::types::FailedRecord;

/// Why a processor stopped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Failure {
    pub(crate) reason: String,
    /// The record that failed, if it is one.
    pub(crate) at: Option<Box<FailedRecord>>,
}

/// How a task has ended.
pub(crate) enum TaskEnd {
    /// The task was stopped, or has nothing left to do. Its work is committed unless the engine closes.
    Stopped,
    /// The task's work is committed, and the processor must repartition its records from here on.
    Repartition,
    /// The processor must stop.
    Failed(Failure),
}

/// Why a task does not continue with the next batch.
#[derive(Debug)]
pub(crate) enum Halt {
    /// The task starts again at its committed position.
    Restart(String),
    /// The task continues after a wait. Nothing after its position is stored.
    Backoff(String),
    /// The processor must stop.
    Failed(Failure),
    /// The task has nothing left to do: the partition was dropped or has no committed position, or the task has moved.
    /// The runner decides what follows.
    Finished,
    /// The next records have a group that belongs to another task.
    Repartition,
    /// The engine is closed or dropped.
    Shutdown,
}

impl Halt {
    /// An error that a retry does not solve.
    pub(crate) fn failed(reason: impl ToString) -> Self {
        Self::Failed(Failure { reason: reason.to_string(), at: None })
    }

    /// Returns the reason, for work that is not a task and only reports why it cannot continue.
    pub(crate) fn into_reason(self) -> String {
        match self {
            Self::Restart(reason) | Self::Backoff(reason) | Self::Failed(Failure { reason, .. }) => reason,
            Self::Finished | Self::Repartition => "the metadata have changed".to_owned(),
            Self::Shutdown => "the engine is closing".to_owned(),
        }
    }

    /// An error of a state file, with its remedy.
    pub(crate) fn describe_file_error(error: &FileError) -> String {
        let remedy = match error {
            FileError::Full => "free some space on the disk of the data directory, or raise --streams-memory-bytes",
            FileError::Failed(_) => "if this message stays, check the disk of the data directory",
        };
        format!("{error}; {remedy}")
    }

    /// Adds the record that caused it.
    pub(crate) fn with_record(self, record: FailedRecord) -> Self {
        match self {
            Self::Failed(Failure { reason, at: None }) => Self::Failed(Failure { reason, at: Some(Box::new(record)) }),
            other => other,
        }
    }
}

impl From<TransactionError> for Halt {
    fn from(error: TransactionError) -> Self {
        match error {
            TransactionError::Closing | TransactionError::Group(GroupError::Closing) => Self::Shutdown,
            error => Self::Restart(error.to_string()),
        }
    }
}

impl From<GroupError> for Halt {
    fn from(error: GroupError) -> Self {
        match error {
            GroupError::Closing => Self::Shutdown,
            error => Self::Restart(error.to_string()),
        }
    }
}

impl From<ProduceError> for Halt {
    fn from(error: ProduceError) -> Self {
        match error {
            ProduceError::Closing => Self::Shutdown,
            ProduceError::NotFound(_) | ProduceError::Internal(_) | ProduceError::Mirrored(_) => Self::failed(error),
            ProduceError::Transaction(error) => (*error).into(),
            // If a permission is missing, the runner stops the tasks until it is granted again.
            error @ (ProduceError::Denied(_)
            | ProduceError::StorageQuota { .. }
            | ProduceError::DiskLow { .. }
            | ProduceError::PartitionerBusy { .. }
            | ProduceError::KeysUnchecked(_)
            | ProduceError::Validator { .. }) => Self::Backoff(error.to_string()),
            error => Self::Restart(error.to_string()),
        }
    }
}

impl From<FetchError> for Halt {
    fn from(error: FetchError) -> Self {
        match error {
            FetchError::Closing => Self::Shutdown,
            FetchError::Denied(_) | FetchError::NotFound(_) => Self::failed(error),
            // The state stays in memory, however long the store is down.
            FetchError::Store(_) => Self::Backoff(error.to_string()),
            error => Self::Restart(error.to_string()),
        }
    }
}

impl From<&StoreError> for Halt {
    fn from(error: &StoreError) -> Self {
        match error {
            StoreError::Partition(PartitionError::Closing) => Self::Shutdown,
            error => Self::Restart(error.to_string()),
        }
    }
}

impl From<DeadLetterError> for Halt {
    fn from(error: DeadLetterError) -> Self {
        match error {
            DeadLetterError::Topic(TopicError::Closing) => Self::Shutdown,
            DeadLetterError::Topic(
                error @ (TopicError::Cluster(_)
                | TopicError::OutOfFiles
                | TopicError::Storage(_)
                | TopicError::Fenced(_)),
            ) => Self::Restart(error.to_string()),
            error @ (DeadLetterError::Topic(_) | DeadLetterError::Keyless(_) | DeadLetterError::Refused { .. }) => {
                Self::failed(error)
            }
            DeadLetterError::Produce(error) => error.into(),
            DeadLetterError::Transaction(error) => error.into(),
            DeadLetterError::Store(error) => Self::from(&error),
        }
    }
}

/// The reason omits the wait, which differs each time, because each new reason adds a line to the log.
impl From<QuotaExceeded> for Halt {
    fn from(QuotaExceeded { quota, limit, .. }: QuotaExceeded) -> Self {
        Self::Backoff(format!("its owner has reached the quota of {limit} {}", quota.as_str()))
    }
}

impl From<FileError> for Halt {
    fn from(error: FileError) -> Self {
        Self::Restart(Self::describe_file_error(&error))
    }
}

impl From<PartitionError> for Halt {
    fn from(error: PartitionError) -> Self {
        Self::from(&StoreError::from(error))
    }
}

impl From<ClusterError> for Halt {
    fn from(error: ClusterError) -> Self {
        Self::Restart(error.to_string())
    }
}
