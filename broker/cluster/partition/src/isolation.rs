//! What a reader may see of transactions.

use serde::{Deserialize, Serialize};

/// What a reader may see of transactions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Isolation {
    /// Committed records, up to the last stable offset.
    #[default]
    ReadCommitted,
    /// All records up to the high watermark.
    ReadUncommitted,
}
