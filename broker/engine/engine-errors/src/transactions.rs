//! Why calls on transactions are refused.

use std::sync::Arc;

use levada_coordinator::{self as coordinator, AddError, TransactionOutcome};
use levada_log::StorageError;
use levada_model::{ClusterError, Denied, ProducerEpoch, ProducerId, TopicName};
use levada_partition::FenceError;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{GroupError, ProduceError, QueueError, StoreError};

/// Why a call on transactions was refused; nothing was changed unless the variant says so.
///
/// The variants that are not serialized arise only at the node of the client, never at a coordinator.
#[derive(Debug, Error, Serialize, Deserialize)]
pub enum TransactionError {
    #[error(transparent)]
    Denied(#[from] Denied),
    /// The timeout is out of bounds.
    #[error("a transaction's timeout is {min} to {max} ms")]
    InvalidTimeout { min: u64, max: u64 },
    /// The id is reserved for the broker.
    #[error("transactional ids that begin with __ are reserved for the broker")]
    ReservedId,
    /// There are too many transactional ids.
    #[error("{limit} transactional ids are in use already")]
    TooManyIds { limit: usize },
    /// This producer id with this epoch was not assigned for transactions.
    #[error("producer id {0} with epoch {1} was not assigned for transactions")]
    UnknownProducer(ProducerId, ProducerEpoch),
    /// A later epoch of this producer exists.
    #[error("a later epoch of this producer was assigned")]
    ProducerFenced,
    /// The producer's previous transaction has not ended in all partitions yet; try again.
    #[error("the producer's previous transaction is still being ended")]
    ConcurrentTransactions,
    /// The transaction does not exist.
    #[error("there is no such transaction")]
    NotFound,
    /// The transaction has ended with the other outcome, or accepts nothing any more.
    #[error("the transaction was {}", match .outcome { TransactionOutcome::Commit => "committed", TransactionOutcome::Abort => "aborted" })]
    Ended { outcome: TransactionOutcome },
    /// The transaction has too many partitions.
    #[error("a transaction has at most {limit} partitions")]
    TooManyPartitions { limit: usize },
    /// The transaction has too many groups.
    #[error("a transaction has the offsets of at most {limit} groups")]
    TooManyGroups { limit: usize },
    /// An earlier request with this `Idempotency-Key` had another body.
    #[error("the idempotency key was used before with another body")]
    KeyReused,
    /// A transaction of one request has nothing to commit.
    #[error("there are neither records, offsets nor receipts")]
    Empty,
    /// The response is larger than what the broker keeps for an `Idempotency-Key`.
    #[error("a response that is kept for an Idempotency-Key has at most {limit} bytes; send fewer records with one")]
    AnswerTooLarge { limit: usize },
    /// Records of a transaction of one request were refused; it was aborted. Indexes in `error` are those in the
    /// request.
    #[error("{topic}: {error}")]
    #[serde(skip)]
    Produce {
        topic: TopicName,
        /// The index in the request of the topic's first record.
        index: usize,
        error: Box<ProduceError>,
    },
    /// A partition did not store its part of a transaction of one request; it was aborted.
    #[error("{topic}: {fault}")]
    #[serde(skip)]
    Append { topic: TopicName, fault: Arc<StoreError> },
    /// The offsets were refused.
    #[error(transparent)]
    #[serde(skip)]
    Group(#[from] GroupError),
    /// The accept of a transaction of one request was refused; it was aborted.
    #[error(transparent)]
    #[serde(skip)]
    Queue(#[from] QueueError),
    /// The change is stored or in progress, but its result is not available.
    #[error("the request was accepted, but its result is not available: {0}")]
    Unanswered(Box<Self>),
    /// The coordinator is loading its state again; the change may be stored. Try again.
    #[error("the coordinator of transactions is loading")]
    Loading,
    /// A leader, replicas or the quorum are missing; the error says whether the change may be stored.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("the engine is closing")]
    Closing,
    /// The queue of the coordinator's partition is full, or no file can be opened for it; try again.
    #[error("the coordinator of transactions accepts no changes now")]
    Overloaded,
    /// The coordinator's state cannot be read.
    #[error("the state of transactions cannot be read: {0}")]
    Storage(StorageError),
    /// The disk failed or is full.
    #[error("transactions cannot be changed now: {0}")]
    Fenced(FenceError),
}

impl TransactionError {
    /// Whether the principal lacks a permission.
    pub fn is_denied(&self) -> bool {
        match self {
            Self::Denied(_) | Self::Group(GroupError::Denied(_)) | Self::Queue(QueueError::Denied(_)) => true,
            Self::Produce { error, .. } => matches!(**error, ProduceError::Denied(_)),
            _ => false,
        }
    }

    /// Converts this into the error of a change that may be stored. An error that is itself the result is unchanged.
    pub fn unanswered(self) -> Self {
        match self {
            // A transaction is unknown, or its producer fenced, when it ended so long ago that others followed.
            Self::Closing
            | Self::Overloaded
            | Self::Storage(_)
            | Self::Fenced(_)
            | Self::NotFound
            | Self::ProducerFenced => Self::Unanswered(Box::new(self)),
            Self::Cluster(error) => Self::Cluster(error.or_possible(true)),
            other => other,
        }
    }
}

impl From<coordinator::TransactionError> for TransactionError {
    fn from(error: coordinator::TransactionError) -> Self {
        match error {
            coordinator::TransactionError::UnknownTransaction => Self::NotFound,
            coordinator::TransactionError::ProducerFenced => Self::ProducerFenced,
            coordinator::TransactionError::TransactionEnded { outcome } => Self::Ended { outcome },
        }
    }
}

impl From<AddError> for TransactionError {
    fn from(error: AddError) -> Self {
        match error {
            AddError::Transaction(error) => error.into(),
            AddError::TooManyPartitions { limit } => Self::TooManyPartitions { limit },
            AddError::TooManyGroups { limit } => Self::TooManyGroups { limit },
        }
    }
}
