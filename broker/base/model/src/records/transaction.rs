//! How transactions end.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The outcome of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum TransactionOutcome {
    /// The transaction's records and offsets take effect.
    Commit,
    /// The transaction's records and offsets are ignored.
    Abort,
}

impl fmt::Display for TransactionOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Commit => "committed",
            Self::Abort => "aborted",
        })
    }
}
