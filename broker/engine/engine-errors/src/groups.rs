//! Why calls on consumer groups are refused.

use levada_access::QuotaExceeded;
use levada_extension::ModuleConfigError;
use levada_log::StorageError;
use levada_model::{
    ClusterError, Denied, GroupName, InstanceId, MemberId, ModuleRef, Offset, PartitionIndex, TopicName,
};
use levada_partition::FenceError;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::ColdReadError;

/// The result of a member's commit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupCommitted {
    /// The committed offsets of the partitions whose commit was accepted, in the order of the request.
    pub committed: Vec<(TopicName, PartitionIndex, Offset)>,
    /// The offsets that were rejected, each with the reason. A deleted topic is named by its id.
    pub refused: Vec<(TopicName, PartitionIndex, String)>,
}

/// Why a call on a group was refused; nothing was changed unless the variant says so.
///
/// The variants that are not serialized arise only at the node of the client, never at a coordinator.
#[derive(Debug, Error, Serialize, Deserialize)]
pub enum GroupError {
    #[error(transparent)]
    #[serde(skip)]
    Denied(#[from] Denied),
    /// The group belongs to a processor, and only the broker changes it.
    #[error("{0} is a processor's group; pause, reset or delete the processor instead")]
    #[serde(skip)]
    Internal(GroupName),
    /// No group has this name.
    #[error("there is no group {0}")]
    NotFound(GroupName),
    /// Offsets or records were wrong, each with its index in the request.
    #[error("{} of the offsets are wrong", .0.len())]
    #[serde(skip)]
    Offsets(Vec<(usize, String)>),
    /// A member asks for an assignor that does not exist, or for a module that is none.
    #[error("there is no assignor module:{0}")]
    #[serde(skip)]
    NoAssignor(ModuleRef),
    /// A module rejects the config that a member has for it.
    #[error("module {module}: {error}")]
    #[serde(skip)]
    AssignorConfig { module: ModuleRef, error: ModuleConfigError },
    /// Topics of a join do not exist, each with its index in the request.
    #[error("{} of the topics do not exist", .0.len())]
    UnknownTopics(Vec<(usize, TopicName)>),
    /// The group does not have this member, perhaps since its session expired: join again.
    #[error("the group has no member {0}; join again")]
    UnknownMember(MemberId),
    /// A newer member has this member's instance id.
    #[error("another member took over instance id {instance_id}")]
    FencedInstance { instance_id: InstanceId },
    /// Nothing of a commit or rejection was accepted.
    #[error("the member does not hold the partitions, or lost them since the records were delivered")]
    #[serde(skip)]
    IllegalGeneration(GroupCommitted),
    /// The cursor belongs to another group.
    #[error("the cursor belongs to another group")]
    OtherGroup,
    /// The call needs a group without members.
    #[error("the group has {0} active members")]
    Active(usize),
    /// The group accepts no further member.
    #[error("the group has {limit} members already")]
    GroupFull { limit: usize },
    /// The subscriptions of all members are too large together.
    #[error("the subscriptions of the group's members would take more than {limit_bytes} bytes; name fewer topics")]
    SubscriptionsFull { limit_bytes: usize },
    /// Too many offsets or transactions wait for their end; try again when some have ended.
    #[error("{limit} {of} wait already for their end in the group's partition; try again")]
    #[serde(skip)]
    TooManyPending {
        limit: usize,
        /// What the limit counts.
        #[serde(skip)]
        of: &'static str,
    },
    /// The group has members that use Kafka's classic protocol, or its name is that of a queue.
    #[error(
        "the group has members of another protocol: stop them first; if it is a queue, use POST /v1/queues/NAME/receive"
    )]
    InconsistentProtocol,
    /// The topic can have no dead letters.
    #[error("{topic} can have no dead letters: {reason}")]
    #[serde(skip)]
    DeadLetters {
        /// The topic of the rejected records.
        topic: TopicName,
        reason: String,
    },
    /// The principal has used its quota of incoming bytes, for which its dead letters count.
    #[error(transparent)]
    #[serde(skip)]
    Quota(#[from] QuotaExceeded),
    /// The topic of the dead letters accepts none for the moment; try again.
    #[error("the dead letters of {topic} cannot be stored now: {reason}")]
    #[serde(skip)]
    DeadLettersBusy {
        /// The topic of the rejected records.
        topic: TopicName,
        reason: String,
    },
    /// Fewer replicas are in sync than the topic of the dead letters needs.
    #[error("{topic} has {in_sync} replicas in sync and needs {needed}")]
    NotEnoughReplicas {
        /// The topic of the dead letters.
        topic: TopicName,
        in_sync: u32,
        needed: u32,
    },
    /// The records of a rejection are too large together; one alone never is.
    #[error("the dead letters of one rejection take at most {limit_bytes} bytes; reject fewer records at once")]
    #[serde(skip)]
    RejectTooLarge { limit_bytes: usize },
    /// Some of the records of a rejection are stored as dead letters, and then this happened. The same request can be
    /// repeated.
    #[error("some of the records are stored as dead letters; then: {0}")]
    #[serde(skip)]
    InPart(Box<GroupError>),
    /// The group's coordinator is loading its state again; the change may be stored. Try again.
    #[error("the group's coordinator is loading")]
    Loading,
    /// A leader, replicas or the quorum are missing; the error says whether the change may be stored.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("the engine is closing")]
    Closing,
    /// The queue of the group's partition is full, or no file can be opened for it; try again.
    #[error("the group's partition accepts no commits now")]
    Overloaded,
    /// The state of the group, or a record, cannot be read.
    #[error("the group's state or records cannot be read: {0}")]
    Storage(StorageError),
    /// Records are only in the store, which does not return them.
    #[error(transparent)]
    #[serde(skip)]
    Store(#[from] ColdReadError),
    /// The disk failed or is full.
    #[error("groups cannot be changed now: {0}")]
    Fenced(FenceError),
}
