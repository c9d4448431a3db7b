//! Why a redrive fails.

use std::sync::Arc;

use levada_log::RecordsError;
use levada_model::{NameError, PartitionIndex};
use thiserror::Error;

use crate::{FetchError, GroupError, ProduceError, QueueError, StoreError, TopicError};

/// Why a request of a redrive failed, or a dead letter was not stored. A request is always safe to repeat.
#[derive(Debug, Error)]
pub enum RedriveError {
    /// The target is the topic of the dead letters.
    #[error("expected another topic than that of the dead letters")]
    SameTopic,
    /// The request needs a target: only the headers say where the dead letters come from.
    #[error(
        "name the topic that gets the dead letters: their topic is not named TOPIC.dead-letter, and no processor names \
         it whose owner may write to its sources"
    )]
    UnknownOrigin,
    /// The name of the topic is too long for that of the group which keeps the progress.
    #[error(transparent)]
    GroupName(#[from] NameError),
    /// The request needs a start: these partitions have no committed offsets, and dead letters that are older than
    /// idempotency keys.
    #[error(
        "no committed offsets for partition {}, and its dead letters are older than a day: they may have been sent back before",
        .0.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
    )]
    UnknownProgress(Vec<PartitionIndex>),
    /// The remaining range with this index is invalid.
    #[error("expected offsets of the topic, once for each partition, as in the last response")]
    Range(usize),
    /// The topic of the dead letters, or a target, cannot be used.
    #[error(transparent)]
    Topic(#[from] TopicError),
    /// The progress cannot be read or committed. Nothing was sent.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// Dead letters were sent, but the progress was not committed.
    #[error(transparent)]
    Uncommitted(GroupError),
    /// The dead letters cannot be read.
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// A stored batch of dead letters cannot be decoded.
    #[error(transparent)]
    Undecodable(#[from] RecordsError),
    /// The target topic did not accept a record.
    #[error(transparent)]
    Produce(#[from] ProduceError),
    /// A queue did not take a record back.
    #[error(transparent)]
    Queue(#[from] QueueError),
    /// The partition did not store a record.
    #[error(transparent)]
    Store(#[from] Arc<StoreError>),
}

/// A [`RedriveError`] in the terms of the client's protocol, which decides what is worth a retry.
pub trait RedriveFailure: From<RedriveError> + Send {
    /// The reason for the report, if a dead letter that failed with this error is refused for good; `None` if the error
    /// may pass.
    fn refusal(&self) -> Option<String>;
}
