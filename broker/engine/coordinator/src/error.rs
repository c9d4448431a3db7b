//! Why the coordinator of groups rejects a request.

use levada_model::{InstanceId, MemberId, ProducerId};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::Generation;

/// Why a join was rejected; nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum JoinError {
    /// Some topics do not exist; these are their indexes.
    #[error("{} of the topics do not exist", .0.len())]
    UnknownTopics(Vec<usize>),
    /// The group has members of Kafka's classic protocol, or is a queue.
    #[error("the group has members of another protocol")]
    InconsistentProtocol,
    /// The group has too many members.
    #[error("the group has {limit} members already")]
    GroupFull { limit: usize },
    /// The subscriptions of the members would be too large.
    #[error("the subscriptions of the group's members would have more than {limit_bytes} bytes")]
    SubscriptionsFull { limit_bytes: usize },
}

/// Why a member's request was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum MemberError {
    /// The group does not have this member, or no longer: join again.
    #[error("the group has no member {0}")]
    UnknownMember(MemberId),
    /// A newer member has the same instance id.
    #[error("a newer member has the instance id {instance_id}")]
    FencedInstance { instance_id: InstanceId },
}

/// Why the commit of one partition was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum Refusal {
    /// The member does not own the partition.
    #[error("the member does not own the partition")]
    NotOwned,
    /// The member lost the partition after it had received the records, and owns it again.
    #[error("the member lost the partition since the records were delivered")]
    LostSince,
}

/// Why a commit by a client that is not a member was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum StandaloneError {
    /// The group has members.
    #[error("the group has {0} active members")]
    Active(usize),
    /// Queues and consumer groups have one name space.
    #[error("a queue has this name")]
    Queue,
}

/// Why a group was not deleted.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum DeleteError {
    /// The group does not exist.
    #[error("the group does not exist")]
    NotFound,
    /// The group has members.
    #[error("the group has {0} active members")]
    Active(usize),
}

/// Why offsets were not added to a transaction. None of them was added.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum AddOffsetsError {
    /// The member's request was rejected.
    #[error(transparent)]
    Member(#[from] MemberError),
    /// The client is not a member, and the group has members.
    #[error(transparent)]
    Standalone(#[from] StandaloneError),
    /// The member does not own the partitions with these indexes.
    #[error("the member does not own {} of the partitions", .0.len())]
    NotOwned(Vec<usize>),
    /// The transaction has ended here, or a later one has started.
    #[error("the transaction has ended, or its producer has a later epoch")]
    ProducerFenced,
    /// The previous transaction of the producer has not ended here.
    #[error("the previous transaction of producer {0} has not ended")]
    TransactionOpen(ProducerId),
    /// Too many open transactions have offsets.
    #[error("{limit} transactions with offsets are open in this partition")]
    TooManyTransactions { limit: usize },
    /// Too many offsets belong to open transactions.
    #[error("at most {limit} offsets of open transactions fit in this partition")]
    TooManyOffsets { limit: usize },
}

/// Why a marker was rejected; nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum MarkerError {
    /// A later transaction coordinator has ended a transaction of this producer.
    #[error("a coordinator with epoch {current} has ended a transaction of this producer")]
    CoordinatorFenced { current: i32 },
    /// The transaction had the other outcome.
    #[error("the transaction had the other outcome")]
    OtherOutcome,
}

/// Why a request of a Kafka client was rejected (Kafka's error of the same name).
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum KafkaMemberError {
    /// The group does not have this member, or no longer: join again without an id.
    #[error("the group has no member {0}")]
    UnknownMember(MemberId),
    /// A newer member has the same instance id.
    #[error("a newer member has the instance id {instance_id}")]
    FencedInstance { instance_id: InstanceId },
    /// The member uses another generation: join again.
    #[error("the present generation is {}", .0.0)]
    IllegalGeneration(Generation),
    /// A heartbeat has an epoch that the member never had, or no longer: release all partitions and join again.
    #[error("the member has another epoch: release all partitions and join again")]
    FencedEpoch,
    /// The member did not own the partitions in the epoch of its request: retry with the next epoch.
    #[error("the member has another epoch")]
    StaleEpoch,
    /// A running member has the same instance id.
    #[error("another member still uses the instance id {0}: stop it first")]
    UnreleasedInstance(InstanceId),
    /// The subscription of the member, or those of all members together, are too large.
    #[error("the subscriptions are too large: {0}")]
    SubscriptionsFull(String),
    /// The client is not a member, and the group has members.
    #[error(transparent)]
    Standalone(#[from] StandaloneError),
    /// A rebalance is in progress: join again.
    #[error("a rebalance is in progress")]
    RebalanceInProgress,
    /// The group has members of the other protocol, no protocol is shared by all members, or the name is that of a
    /// queue.
    #[error(
        "the group has members with another protocol: stop all of them first, or use a share consumer if it is a queue"
    )]
    InconsistentProtocol,
    /// The group has too many members.
    #[error("the group has {limit} members already")]
    GroupFull { limit: usize },
}
