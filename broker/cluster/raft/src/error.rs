//! Why the quorum did not complete a call.

use thiserror::Error;

/// Why a write is not durable.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{reason}")]
pub struct WriteError {
    pub reason: String,
    /// Whether the only cause is a full disk. No write is tried after any other failure.
    pub is_full: bool,
}

/// Why a call has no result.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum QuorumError {
    /// No leader with a majority of the voters answered in time.
    #[error("no majority of the voters answered in time")]
    NoQuorum {
        /// Whether the command may still be applied.
        possible: bool,
    },
    /// This node cannot write its log, or it has stopped.
    #[error("{error}")]
    Unavailable {
        error: WriteError,
        /// Whether the command may still be applied.
        possible: bool,
    },
}
