//! The errors of a partition's log: one enum per operation.

use std::io;
use std::sync::Arc;

use levada_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::identity::LogIdentity;
use crate::{CoordinatorEpoch, StorageError};

/// Why a batch was rejected; nothing of it was stored.
#[derive(Clone, Debug, Error, Serialize, Deserialize)]
pub enum AppendError {
    /// A gap, or a repeat older than five batches.
    #[error("sequence {got} of producer {producer_id} is out of order; {expected} is next")]
    OutOfOrderSequence {
        producer_id: ProducerId,
        /// The rejected value.
        got: Sequence,
        /// The next value.
        expected: Sequence,
    },
    /// A newer epoch of the producer has written.
    #[error("producer {producer_id} with epoch {got} is fenced by epoch {current}")]
    ProducerFenced {
        producer_id: ProducerId,
        /// The rejected value.
        got: ProducerEpoch,
        /// The epoch in force.
        current: ProducerEpoch,
    },
    /// The idempotency key was used before with another body.
    #[error("the idempotency key was used before with another body")]
    KeyReused,
    /// The expected offset is not the next.
    #[error("the next offset is {next_offset}")]
    OffsetMismatch {
        /// The offset that would have been right.
        next_offset: Offset,
    },
    /// A newer leader has written to the log.
    #[error("leader epoch {} is fenced by {}", got.0, current.0)]
    StaleEpoch {
        /// The epoch of the batch.
        got: LeaderEpoch,
        /// The newest epoch of the log.
        current: LeaderEpoch,
    },
    /// The producer has a transaction open here, and the batch is not of it: it is not transactional, or of a newer
    /// epoch (Kafka's INVALID_TXN_STATE).
    #[error("producer {producer_id} has a transaction open since offset {first_offset}")]
    TransactionOpen {
        producer_id: ProducerId,
        /// The first offset of the producer's open transaction.
        first_offset: Offset,
    },
    /// The marker's epoch has ended its transaction the other way.
    #[error("the transaction of producer {producer_id} was ended otherwise at offset {marker_offset}")]
    TransactionEnded {
        producer_id: ProducerId,
        /// Where the marker lies that counts.
        marker_offset: Offset,
    },
    /// A newer coordinator has written a marker of the producer.
    #[error("coordinator epoch {got} is fenced by {current} for producer {producer_id}")]
    CoordinatorFenced {
        /// The producer of the marker.
        producer_id: ProducerId,
        /// The rejected value.
        got: CoordinatorEpoch,
        /// The epoch in force.
        current: CoordinatorEpoch,
    },
    /// The partition has as many open transactions as it may have.
    #[error("{limit} transactions are open in this partition (PRODUCERS_MAX)")]
    TooManyTransactions { limit: usize },
    /// A batch larger than a segment can address.
    #[error("a batch of {size_bytes} bytes is larger than the limit of {limit_bytes}")]
    TooLarge { size_bytes: usize, limit_bytes: usize },
    /// The log failed before, and accepts no more writes.
    #[error("the log accepts no writes since an error: {0}")]
    Poisoned(Arc<StorageError>),
}

/// Why a log could not be opened.
#[derive(Debug, Error)]
pub enum OpenError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The files contradict each other, and an operator must decide; nothing was changed.
    #[error("{path}: {detail}")]
    Inconsistent {
        path: String,
        /// What is wrong, and what to do.
        detail: String,
    },
    /// The files belong to another partition; nothing was changed.
    #[error(
        "{path} {}, not to {expected}: stop the broker and move the files back to their places",
        .found.map_or_else(|| "belongs to another partition".to_owned(), |found| format!("belongs to {found}"))
    )]
    Misplaced {
        /// The first file that shows this.
        path: String,
        /// The partition that was to be opened.
        expected: LogIdentity,
        /// The partition that it belongs to, if that is known.
        found: Option<LogIdentity>,
    },
}

impl From<Arc<StorageError>> for OpenError {
    /// The log keeps the error that stopped it, so this is a copy.
    fn from(error: Arc<StorageError>) -> Self {
        let source = match error.source.raw_os_error() {
            Some(code) => io::Error::from_raw_os_error(code),
            None => io::Error::new(error.source.kind(), error.source.to_string()),
        };
        Self::Storage(StorageError { operation: error.operation, path: error.path.clone(), source })
    }
}

#[derive(Debug, Error, Serialize, Deserialize)]
pub enum ReadError {
    /// The offset is below the log start.
    #[error("offset {requested} is below the log start {log_start}")]
    BelowStart {
        requested: Offset,
        /// The first readable offset.
        log_start: Offset,
    },
    /// The offset is beyond the bound of the read.
    #[error("offset {requested} is beyond the end {end}")]
    BeyondEnd {
        requested: Offset,
        /// The bound of the read.
        end: Offset,
    },
    #[error(transparent)]
    Storage(#[from] StorageError),
}
