//! Why a queue rejects a request. Nothing was changed then.

use levada_model::{QueueReceipt, TopicName};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{AddOffsetsError, KafkaMemberError};

/// Why a request to a queue was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum QueueRefusal {
    /// The queue does not exist.
    #[error("the queue does not exist")]
    NotFound,
    /// Queues and consumer groups have one name space.
    #[error("a consumer group has this name: delete the group, or use another name")]
    ConsumerGroup,
    /// The queue has no topic for HTTP workers.
    #[error("only Kafka clients use the queue: give it a topic with PUT first")]
    NoTopic,
    /// The topic of a queue never changes.
    #[error("the queue has the topic {0}, which cannot change: delete the queue first, or use another name")]
    OtherTopic(TopicName),
    /// Open records have the hashes of their keys only if the queue was ordered from its start.
    #[error("the setting order of a queue cannot change: delete the queue first, or use another name")]
    OtherOrder,
    /// The queue would deliver its own dead letters.
    #[error("the queue cannot read the topic {0} and store its dead letters there: use another topic for them")]
    OwnDeadLetters(TopicName),
    /// A transaction has accepted records of the queue.
    #[error("an open transaction has accepted records of the queue: try again when it has ended")]
    TransactionOpen,
    /// The queue has Kafka clients.
    #[error("the queue has {0} active members: stop them first")]
    Active(usize),
    /// The coordinator has too many queues, or the principal has its share of them.
    #[error(
        "the coordinator of this name has no room for a further queue, of at most {0}: delete one, or use another name"
    )]
    TooManyQueues(usize),
    /// The queues of the coordinator's node use all their memory, or those of the creator their share.
    #[error("the memory for queues is full, so no queue or topic can be added: finish open records, or delete a queue")]
    MemoryFull,
    /// A record cannot return, because its partition may open no more.
    #[error("the queue has no room for another open record: continue when its workers have finished some")]
    TooManyOpen,
    /// A record cannot return yet, because the step that finishes it would undo the return.
    #[error("the queue is still storing the dead letter of the record: try again")]
    StillDead,
    /// The queue has too many topics.
    #[error("a queue reads at most {0} topics: delete its offsets of other topics")]
    TooManyTopics(usize),
    /// The caller must find where the queue starts in these topics, and repeat the request.
    #[error("the start of the queue in {} topics is not known yet: try again", .0.len())]
    StartsNeeded(Vec<TopicName>),
    /// The heartbeat of a Kafka client was rejected.
    #[error(transparent)]
    Member(#[from] KafkaMemberError),
    /// A transaction cannot accept the record of a receipt.
    #[error("the receipt {0} was refused: {1}")]
    Receipt(QueueReceipt, LockRefusal),
    /// The transaction cannot write to the coordinator's partition.
    #[error(transparent)]
    Transaction(#[from] AddOffsetsError),
}

/// Why the acknowledgement of a record was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum LockRefusal {
    /// The queue has made no such delivery.
    #[error("the delivery is from another queue, or from before a reset of the queue or a loss of records")]
    Unknown,
    /// A later delivery has replaced it.
    #[error("the record was delivered again")]
    DeliveredAgain,
    /// A release or an extension needs the lock.
    #[error("the lock has expired, or the record was released")]
    Unlocked,
    /// The record was rejected, or its last delivery has failed.
    #[error("the record is dead")]
    Dead,
    /// The record is no longer open.
    #[error("the record is finished")]
    Finished,
    /// The record cannot change until a transaction ends.
    #[error("an open transaction has accepted the record")]
    InTransaction,
}
