//! Why the coordinator of transactions rejects a request.

use levada_model::TransactionOutcome;
use thiserror::Error;

/// Why a producer could not start; nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum InitError {
    /// The time-out is out of range.
    #[error("invalid transaction time-out: expected {min} to {max} ms")]
    InvalidTimeout { min: u64, max: u64 },
    #[error("transactional ids that begin with __ are reserved for the broker")]
    ReservedId,
    /// The producer that wants a new epoch is not the newest one.
    #[error("a newer producer with the same transactional id has started")]
    ProducerFenced,
    /// There are too many transactional ids.
    #[error("all {limit} transactional ids of this coordinator are in use")]
    TooManyIds { limit: usize },
    /// Call again with an unused producer id.
    #[error("a new producer id is needed")]
    NeedsProducerId,
}

/// Why a transaction could not begin; nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum BeginError {
    /// The producer id with this epoch does not belong to a transactional id.
    #[error("no transactional id has this producer id and epoch")]
    UnknownProducer,
    /// A newer producer has started.
    #[error("a newer producer with the same transactional id has started")]
    ProducerFenced,
    /// The previous transaction is still ending.
    #[error("the previous transaction is still ending")]
    ConcurrentTransactions,
    /// Call again with an unused producer id: this is the last epoch of the present one.
    #[error("a new producer id is needed")]
    NeedsProducerId,
}

/// Why a transaction rejects a request; nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TransactionError {
    /// The transaction does not exist.
    #[error("the transaction does not exist")]
    UnknownTransaction,
    /// A newer producer has started.
    #[error("a newer producer with the same transactional id has started")]
    ProducerFenced,
    /// The transaction has ended or is ending.
    #[error("the transaction was {}", .outcome)]
    TransactionEnded { outcome: TransactionOutcome },
}

/// Why a partition or group was not added to a transaction; nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum AddError {
    /// The transaction rejects every request.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// The transaction has too many partitions.
    #[error("a transaction has at most {limit} partitions")]
    TooManyPartitions { limit: usize },
    /// The transaction has too many groups.
    #[error("a transaction has the offsets of at most {limit} groups")]
    TooManyGroups { limit: usize },
}

/// Why a transaction could not end with this outcome; nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum EndError {
    /// The transaction rejects every request.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// The response is too large to be stored.
    #[error("a stored response has at most {limit} bytes")]
    AnswerTooLarge { limit: usize },
}

/// Why a transaction of one request could not begin; nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ExecuteError {
    /// An earlier request had the same key and another body.
    #[error("the key was used before with another body")]
    KeyReused,
    /// There are too many transactional ids.
    #[error("all {limit} transactional ids of this coordinator are in use")]
    TooManyIds { limit: usize },
    /// Call again with an unused producer id.
    #[error("a new producer id is needed")]
    NeedsProducerId,
}

/// Why the request of a Kafka client belongs to no transaction; nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ResolveError {
    /// The transactional id does not exist, or has another producer id.
    #[error("the transactional id does not have this producer id")]
    UnknownProducer,
    /// The transaction rejects the request.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// Call again with an unused producer id.
    #[error("a new producer id is needed")]
    NeedsProducerId,
}
