//! Why calls on queues are refused.

use levada_api::RefusedReceipt;
use levada_coordinator::KafkaMemberError;
use levada_model::{ClusterError, ConfigError, Denied, GroupName, TopicName};
use thiserror::Error;

use crate::{FetchError, GroupError};

/// Why a call on a queue was refused; nothing was changed unless the variant says so.
#[derive(Debug, Error)]
pub enum QueueError {
    /// The caller lacks a permission on the group or on a topic.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// No queue has this name.
    #[error("there is no queue {0}")]
    NotFound(GroupName),
    /// The topic of a new queue does not exist.
    #[error("there is no topic {0}; create it first")]
    TopicNotFound(TopicName),
    /// Queues and consumer groups share their names.
    #[error("{0} is a consumer group; choose another name for the queue, or delete the group")]
    ConsumerGroup(GroupName),
    /// A setting is unknown, or has an invalid value.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A receipt or a number of the request is wrong, or a topic that it names.
    #[error("{0}")]
    Invalid(String),
    /// The request does not fit the present state of the queue.
    #[error("{0}")]
    Conflict(String),
    /// No further queue can be created.
    #[error("{0}")]
    Full(String),
    /// All receipts of an acknowledgement were refused, or some of a transaction.
    #[error("{} of the receipts are no longer valid; receive the records again", .refused.len())]
    LockLost {
        /// The rejected receipts, in the order of the request.
        refused: Vec<RefusedReceipt>,
    },
    /// The protocol of Kafka's share groups rejects the member.
    #[error(transparent)]
    Member(#[from] KafkaMemberError),
    /// The records cannot be read now, and stay in the queue. The acknowledgements of the same request are stored.
    #[error(transparent)]
    Read(#[from] FetchError),
    /// An error shared with groups: the coordinator fails, the name is the broker's own, or Kafka members are active.
    #[error(transparent)]
    Group(#[from] GroupError),
}

impl From<ClusterError> for QueueError {
    fn from(error: ClusterError) -> Self {
        Self::Group(error.into())
    }
}

/// Why a Kafka client's request failed for one partition of a queue.
#[derive(Debug, Error)]
pub enum SharePartitionError {
    /// The client may not read the topic.
    #[error(transparent)]
    Denied(#[from] Denied),
    /// The topic or the partition does not exist.
    #[error("there is no such partition")]
    UnknownPartition,
    /// The session lacks the lock of a record. No acknowledgement of this partition had an effect.
    #[error("the session does not have the lock of each acknowledged record")]
    LockLost,
    /// The records cannot be read now, and stay in the queue.
    #[error(transparent)]
    Read(#[from] FetchError),
}
