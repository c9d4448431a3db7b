//! Why calls on topics are refused.

use levada_log::StorageError;
use levada_metadata::MirroredTable;
use levada_model::{ConfigError, Denied, Offset, OlderNode, PartitionIndex, TopicName};
use levada_partition::{FenceError, PartitionUnavailable};
use thiserror::Error;

use crate::{ClusterError, ModuleError};

/// Why a topic call was refused; nothing was changed.
#[derive(Debug, Error)]
pub enum TopicError {
    #[error(transparent)]
    Denied(#[from] Denied),
    /// No topic has this name.
    #[error("there is no topic {0}")]
    NotFound(TopicName),
    /// A topic of this name exists.
    #[error("topic {0} exists")]
    Exists(TopicName),
    /// The name is reserved for the broker's own topics.
    #[error("the name {0} is reserved for the broker's own topics; choose another name")]
    Reserved(TopicName),
    /// The broker's own topics cannot be changed by this call.
    #[error("{0} is the broker's own topic and cannot be changed")]
    Internal(TopicName),
    /// The topic belongs to a mirror.
    #[error(transparent)]
    Mirrored(#[from] MirroredTable),
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A topic has 1 to `PARTITIONS_MAX` partitions.
    #[error("a topic has 1 to {max} partitions, not {got}")]
    PartitionCount { got: u32, max: u32 },
    /// The topic has another version than the requested one.
    #[error("topic {name} is at version {version}")]
    VersionMismatch { name: TopicName, version: u64 },
    /// The topic has no such partition.
    #[error("topic {topic} has no partition {partition}")]
    NoPartition { topic: TopicName, partition: PartitionIndex },
    /// The same partition was named twice.
    #[error("partition {0} is named twice")]
    Repeated(PartitionIndex),
    #[error("offset {before} of partition {partition} is beyond its end {high_watermark}")]
    BeyondEnd { partition: PartitionIndex, before: Offset, high_watermark: Offset },
    /// The topic would be compacted, and has a record without a key.
    #[error(
        "partition {partition} of topic {topic} holds a record without a key at offset {offset}, so the topic cannot be \
         compacted; truncate the records without a key, or wait until retention removes them"
    )]
    Keyless {
        topic: TopicName,
        partition: PartitionIndex,
        /// The offset of the partition's first such record.
        offset: Offset,
    },
    /// A compacted topic with records would get another number of partitions.
    #[error(
        "topic {0} is compacted, and another number of partitions would move its keys, so that deleted rows can reappear; \
         copy its records to a new topic, or confirm with `levada topic alter --yes` (accept_loss in the HTTP API)"
    )]
    KeysWouldMove(TopicName),
    /// The topic's `cleanup.policy` does not compact.
    #[error("the cleanup.policy of topic {0} does not compact it")]
    NotCompacted(TopicName),
    /// A partition could not be compacted; its log is unchanged, and other partitions may be compacted.
    #[error("partition {partition} of topic {topic} could not be compacted: {reason}")]
    CompactionFailed { topic: TopicName, partition: PartitionIndex, reason: String },
    /// A partition has damaged records, so it is not compacted until an operator acts; other partitions may be
    /// compacted.
    #[error("partition {partition} of topic {topic} could not be compacted: {reason}")]
    Damaged {
        topic: TopicName,
        partition: PartitionIndex,
        /// Which offsets are damaged, and what to do.
        reason: String,
    },
    /// A setting names a module that does not exist, has another world, or rejects its config.
    #[error("{setting}: {error}")]
    Module { setting: &'static str, error: Box<ModuleError> },
    /// The records of the topic could not be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A partition's log is not in its directory.
    #[error(transparent)]
    Unavailable(#[from] PartitionUnavailable),
    /// The requested replicas are not possible, for this reason.
    #[error("invalid assignment of replicas: {0}")]
    Assignment(String),
    /// A setting needs an object store, and the cluster has none that all nodes can use. The text has the remedy.
    #[error("{0}")]
    StoreRequired(String),
    /// A node does not know a feature of the request.
    #[error(transparent)]
    OlderNode(#[from] OlderNode),
    /// The cluster cannot serve it now.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("the engine is closing")]
    Closing,
    /// No file can be opened; this partition or topic was not changed. Try again.
    #[error("the broker has reached its limit of open files, so this is not possible now; try again")]
    OutOfFiles,
    /// The disk failed or is full.
    #[error("no changes are accepted now: {0}")]
    Fenced(FenceError),
}
