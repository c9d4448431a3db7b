//! The codes for errors of transactions. Which codes a client knows depends on the API and its version.

use levada_engine::TransactionError;

use super::Failure;
use super::access::denied_code;
use super::groups::group_code;
use crate::error_code::ErrorCode;

/// The first versions of an API whose clients know the newer codes.
#[derive(Clone, Copy)]
pub(crate) struct TransactionCodes {
    /// `PRODUCER_FENCED` (KIP-588).
    fenced_from: i16,
    /// `TRANSACTION_ABORTABLE` (KIP-890).
    abortable_from: i16,
}

impl TransactionCodes {
    pub(crate) const INIT: Self = Self { fenced_from: 4, abortable_from: 5 };
    /// AddPartitionsToTxn, AddOffsetsToTxn and EndTxn.
    pub(crate) const COORDINATOR: Self = Self { fenced_from: 2, abortable_from: 4 };
    pub(crate) const OFFSET_COMMIT: Self = Self { fenced_from: i16::MAX, abortable_from: 4 };
    const PRODUCE: Self = Self { fenced_from: i16::MAX, abortable_from: 11 };

    /// The code that a client with this version understands.
    pub(crate) fn in_version(self, code: ErrorCode, version: i16) -> ErrorCode {
        match code {
            ErrorCode::PRODUCER_FENCED if version < self.fenced_from => ErrorCode::INVALID_PRODUCER_EPOCH,
            ErrorCode::TRANSACTION_ABORTABLE if version < self.abortable_from => ErrorCode::INVALID_TXN_STATE,
            // Producers know only the codes of the classic group protocol.
            ErrorCode::STALE_MEMBER_EPOCH => ErrorCode::ILLEGAL_GENERATION,
            code => code,
        }
    }
}

impl From<TransactionError> for Failure {
    fn from(error: TransactionError) -> Self {
        Self::new(transaction_code(&error), error)
    }
}

/// The code in a response to Produce.
pub(crate) fn produce_code(error: &TransactionError, version: i16) -> ErrorCode {
    match transaction_code(error) {
        // Older clients do not retry the codes of coordinators here.
        ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::NOT_COORDINATOR
        | ErrorCode::CONCURRENT_TRANSACTIONS => ErrorCode::NOT_ENOUGH_REPLICAS,
        code => TransactionCodes::PRODUCE.in_version(code, version),
    }
}

/// The code for the newest clients.
pub(super) fn transaction_code(error: &TransactionError) -> ErrorCode {
    match error {
        TransactionError::Denied(denied) => denied_code(denied),
        TransactionError::ReservedId => ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        TransactionError::InvalidTimeout { .. } => ErrorCode::INVALID_TRANSACTION_TIMEOUT,
        TransactionError::UnknownProducer(..) => ErrorCode::INVALID_PRODUCER_ID_MAPPING,
        // Every end of a transaction, also by its time-out, begins a new epoch. Kafka Streams recovers from the codes
        // for an old epoch, and stops at `TRANSACTION_ABORTABLE`.
        TransactionError::ProducerFenced | TransactionError::Ended { .. } => ErrorCode::PRODUCER_FENCED,
        TransactionError::ConcurrentTransactions => ErrorCode::CONCURRENT_TRANSACTIONS,
        TransactionError::NotFound => ErrorCode::TRANSACTION_ABORTABLE,
        TransactionError::TooManyIds { .. }
        | TransactionError::TooManyPartitions { .. }
        | TransactionError::TooManyGroups { .. } => ErrorCode::POLICY_VIOLATION,
        TransactionError::Group(error) => group_code(error),
        // The client retries until the result is certain.
        TransactionError::Loading | TransactionError::Unanswered(_) => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
        TransactionError::Closing | TransactionError::Fenced(_) => ErrorCode::NOT_COORDINATOR,
        TransactionError::Cluster(_) | TransactionError::Overloaded | TransactionError::Storage(_) => {
            ErrorCode::COORDINATOR_NOT_AVAILABLE
        }
        // Only transactions of one request have these.
        TransactionError::KeyReused
        | TransactionError::Empty
        | TransactionError::AnswerTooLarge { .. }
        | TransactionError::Produce { .. }
        | TransactionError::Queue(_)
        | TransactionError::Append { .. } => ErrorCode::INVALID_REQUEST,
    }
}
