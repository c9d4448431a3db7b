//! Records, and what accompanies them: schemas, receipts, dead letters, warnings and the outcomes of transactions.

pub mod dead_letter;
pub(crate) mod receipt;
pub(crate) mod record;
pub(crate) mod schema;
pub(crate) mod transaction;
pub(crate) mod warning;
