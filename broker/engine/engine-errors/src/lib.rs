//! Why the engine refuses a call: an enum for each kind of call.
//!
//! They are together, and below all parts of the engine, because they contain each other: a produce can fail because of
//! its transaction, and a transaction because of its records.
//!
//! Not here: the error codes of the protocols (`levada_http`, `levada_kafka`). Crates above the engine get these types from
//! `levada_engine`.

mod access;
mod admin;
mod engine;
mod groups;
mod modules;
mod records;
mod redrive;
mod topics;
mod transactions;

pub use access::AccessError;
pub use admin::AdminError;
pub use engine::{CloseError, OpenError};
pub use groups::{GroupCommitted, GroupError};
pub use levada_model::{ClusterCause, ClusterError};
pub use modules::ModuleError;
pub use records::{
    ColdReadError, FetchError, FilteredAt, KafkaProduceError, KafkaReadError, ProduceError, QueryError, RecordFault,
    StoreError,
};
pub use redrive::{RedriveError, RedriveFailure};
pub use topics::TopicError;
pub use transactions::TransactionError;
