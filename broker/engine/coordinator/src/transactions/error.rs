//! Why the coordinator of transactions rejects a request.

use levada_model::TransactionOutcome;
use thiserror::Error;

use crate::Producer;

/// Why a request to start a producer, or to begin, extend or end a transaction, was rejected; nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TransactionError {
    /// The time-out is out of range.
    #[error("invalid transaction time-out: expected {min} to {max} ms")]
    InvalidTimeout { min: u64, max: u64 },
    #[error("transactional ids that begin with __ are reserved for the broker")]
    ReservedId,
    /// There are too many transactional ids.
    #[error("all {limit} transactional ids of this coordinator are in use")]
    TooManyIds { limit: usize },
    /// Call again with an unused producer id: the transactional id is new, or its producer id is in its last epoch.
    #[error("a new producer id is needed")]
    NeedsProducerId,
    /// The producer id with this epoch does not belong to a transactional id, or not to the one of the request.
    #[error("no transactional id has this producer id and epoch")]
    UnknownProducer(Producer),
    /// A newer producer has started.
    #[error("a newer producer with the same transactional id has started")]
    ProducerFenced,
    /// The previous transaction is still ending.
    #[error("the previous transaction is still ending")]
    ConcurrentTransactions,
    /// The transaction does not exist.
    #[error("the transaction does not exist")]
    UnknownTransaction,
    /// The transaction has ended or is ending.
    #[error("the transaction was {}", .outcome)]
    TransactionEnded { outcome: TransactionOutcome },
    /// The transaction has too many partitions.
    #[error("a transaction has at most {limit} partitions")]
    TooManyPartitions { limit: usize },
    /// The transaction has too many groups.
    #[error("a transaction has the offsets of at most {limit} groups")]
    TooManyGroups { limit: usize },
    /// The response is too large to be stored.
    #[error("a stored response has at most {limit} bytes")]
    AnswerTooLarge { limit: usize },
    /// An earlier request had the same key and another body.
    #[error("the key was used before with another body")]
    KeyReused,
}
