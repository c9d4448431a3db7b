//! Why reads of records are refused.

use std::fmt;

use levada_access::QuotaExceeded;
use levada_extension::ModuleCallError;
use levada_log::{ReadError, StorageError};
use levada_model::{Denied, LeaderEpoch, ModuleRef, Offset, PartitionIndex, TopicName};
use levada_partition::PartitionUnavailable;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::ClusterError;

/// Why a read was refused.
#[derive(Debug, Error)]
pub enum FetchError {
    #[error(transparent)]
    Denied(#[from] Denied),
    /// The topic does not exist, or was deleted while the reader waited.
    #[error("there is no topic {0}")]
    NotFound(TopicName),
    /// The topic has no such partition.
    #[error("topic {topic} has no partition {partition}")]
    NoPartition { topic: TopicName, partition: PartitionIndex },
    #[error("offset {requested} is below the log start {log_start_offset}")]
    BelowStart { partition: PartitionIndex, requested: Offset, log_start_offset: Offset },
    #[error("offset {requested} is beyond the high watermark {high_watermark}")]
    BeyondEnd { partition: PartitionIndex, requested: Offset, high_watermark: Offset },
    /// The positions belong to another topic, or to one of the same name that was deleted.
    #[error("the positions belong to another topic than {topic}, or to one of this name that was deleted")]
    OtherTopic { topic: TopicName },
    /// The filter returned no usable result for the records.
    #[error("filter {module} failed{}: {fault}", .at.as_ref().map_or_else(String::new, |at| format!(" on {at}")))]
    Filter {
        module: ModuleRef,
        /// The record on which it failed, if it is one; all records before it were returned.
        at: Option<Box<FilteredAt>>,
        /// What happened; [`ModuleCallError::Busy`] if the host has no room now.
        fault: ModuleCallError,
    },
    /// The partition's log is not in its directory.
    #[error(transparent)]
    Unavailable(#[from] PartitionUnavailable),
    /// The memory for reads is full, and the next batch does not fit.
    #[error("the memory for reads is full, or your principal has its share of it; try again")]
    Overloaded,
    /// Modules have run as long for the principal as its quota allows.
    #[error(transparent)]
    Quota(#[from] QuotaExceeded),
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The records are only in the store, which does not return them. They are not removed.
    #[error(transparent)]
    Store(#[from] ColdReadError),
    /// The cluster cannot serve it now.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("the engine is closing")]
    Closing,
}

/// Why records that only the store has cannot be read.
#[derive(Clone, Debug, Error, Serialize, Deserialize)]
pub enum ColdReadError {
    /// The store is down or slow; a retry can succeed.
    #[error("the older records of partition {partition} cannot be read now: {reason}")]
    Unavailable {
        partition: PartitionIndex,
        /// What happened, and what to do.
        reason: String,
    },
    /// An object is missing, or has a wrong CRC.
    #[error("older records of partition {partition} cannot be read: {reason}")]
    Damaged {
        partition: PartitionIndex,
        /// What happened, and what to do.
        reason: String,
    },
}

/// Why no replica of a partition answered a query.
#[derive(Debug, Error, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum QueryError {
    /// The log of the replica cannot be read there.
    #[error(transparent)]
    Log(#[from] ReadError),
    /// The cluster cannot serve it now.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The partition's log is not in its directory.
    #[error(transparent)]
    Unavailable(#[from] PartitionUnavailable),
    /// A read from object storage failed. Only the coordinator of a queue sends this error, never a replica.
    #[error(transparent)]
    Store(#[from] ColdReadError),
}

impl QueryError {
    /// The error for a reader of this partition.
    pub fn in_partition(self, partition: PartitionIndex) -> FetchError {
        match self {
            Self::Log(ReadError::BelowStart { requested, log_start }) => {
                FetchError::BelowStart { partition, requested, log_start_offset: log_start }
            }
            Self::Log(ReadError::BeyondEnd { requested, end }) => {
                FetchError::BeyondEnd { partition, requested, high_watermark: end }
            }
            Self::Log(ReadError::Storage(error)) => error.into(),
            Self::Cluster(error) => error.into(),
            Self::Unavailable(error) => error.into(),
            Self::Store(error) => error.into(),
        }
    }
}

/// A record on which a filter fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilteredAt {
    pub topic: TopicName,
    pub partition: PartitionIndex,
    pub offset: Offset,
}

impl fmt::Display for FilteredAt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, partition, offset } = self;
        write!(f, "offset {offset} of partition {partition} of topic {topic}")
    }
}

impl FetchError {
    /// Whether the filter or the memory for reads is full now, a quota is used up, or a leader or the store is missing,
    /// so that a retry can succeed.
    pub fn is_busy(&self) -> bool {
        matches!(
            self,
            Self::Filter { fault: ModuleCallError::Busy(_), .. }
                | Self::Overloaded
                | Self::Quota(_)
                | Self::Cluster(_)
                | Self::Store(ColdReadError::Unavailable { .. })
        )
    }
}

/// Why a Kafka client cannot read a partition.
#[derive(Debug, Error)]
pub enum KafkaReadError {
    /// An error that any reader can get.
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// The client knows another leader epoch than this node.
    #[error("the request has leader epoch {requested}, but the partition has {current}")]
    LeaderEpoch {
        /// The epoch in the request.
        requested: LeaderEpoch,
        /// The epoch of the partition.
        current: LeaderEpoch,
    },
}
