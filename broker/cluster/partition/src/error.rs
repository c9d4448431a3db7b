//! Why a partition did not store an append, and why a fenced log directory accepts no change.

use std::fmt::Display;
use std::sync::Arc;

use levada_log::AppendError;
use levada_model::{ClusterError, PartitionIndex};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::PartitionUnavailable;

/// Why a partition did not store an append.
#[derive(Clone, Debug, Error, Serialize, Deserialize)]
pub enum PartitionError {
    /// The log rejected it: its sequence, producer epoch, idempotency key or expected offset is wrong.
    #[error(transparent)]
    Rejected(#[from] AppendError),
    /// The queue is full; nothing was stored, and a retry can succeed.
    #[error("too many appends wait for partition {0}; try again")]
    Overloaded(PartitionIndex),
    /// No file can be opened; nothing was stored, and a retry can succeed.
    #[error("partition {0} cannot open a file, because the broker has reached its limit of open files; try again")]
    OutOfFiles(PartitionIndex),
    /// The log directory rejects writes.
    #[error("the log directory rejects writes: {0}")]
    Fenced(FenceError),
    /// The partition stopped before the records were committed: they may be stored, and a failover may take them back.
    #[error("partition {0} stopped before the records were committed; they may be stored")]
    Uncommitted(PartitionIndex),
    /// The leader or its followers are missing. The error says whether the records may be stored.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The broker is closing; nothing was stored.
    #[error("the broker is closing")]
    Closing,
    /// The topic was deleted; nothing was stored.
    #[error("the topic was deleted")]
    TopicDeleted,
    /// The append has records without a key, and the topic is or will soon be compacted; nothing was stored.
    #[error("partition {0} accepts no records without a key, because its topic is being changed to a compacted one")]
    Keyless(PartitionIndex),
    /// The partition is retiring; nothing was stored.
    #[error("partition {0} is being removed; send the records again, so that they go to another one")]
    Retiring(PartitionIndex),
    /// The partition was chosen before the topic got other partitions or another partitioner; nothing was stored.
    #[error("the partitions or the partitioner of the topic have changed; send the request again")]
    PlacementChanged,
    /// The partition's directory has another partition's log; nothing was stored.
    #[error(transparent)]
    Unavailable(#[from] PartitionUnavailable),
}

/// The node accepts no change, because its disk has failed or is full. The variant `Fenced` of each error has it.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[error("{reason}")]
pub struct FenceError {
    pub reason: Arc<str>,
    /// Whether the change may be stored all the same, and show after a restart.
    pub possible: bool,
}

impl FenceError {
    /// The error of a change that was not stored.
    pub fn new(reason: impl Display) -> Self {
        Self { reason: reason.to_string().into(), possible: false }
    }

    /// Marks this error as having a possible effect if `possible` is true. An earlier mark stays.
    #[must_use]
    pub fn or_possible(self, possible: bool) -> Self {
        Self { possible: self.possible || possible, ..self }
    }
}
