//! Why the engine refuses a call: an enum for each kind of call.
//!
//! They are together, and below all parts of the engine, because they contain each other: a produce can fail because of
//! its transaction, and a transaction because of its records.
//!
//! Three causes occur in most of them, and each has one type: `Denied`, `ClusterError` and `FenceError`. A protocol
//! translates the type, not each variant. The variants stay in each enum, because the message and Kafka's code depend
//! on the kind of call.
//!
//! Not here: the error codes of the protocols (`levada_http`, `levada_kafka`). Crates above the engine get these types
//! from `levada_engine`.

mod access;
mod admin;
mod engine;
mod groups;
mod modules;
mod produce;
mod queues;
mod reads;
mod redrive;
mod registry;
mod topics;
mod transactions;

pub use access::AccessError;
pub use admin::AdminError;
pub use engine::{CloseError, OpenError};
pub use groups::{GroupCommitted, GroupError};
pub use levada_model::{ClusterCause, ClusterError};
pub use modules::ModuleError;
pub use produce::{KafkaProduceError, ProduceError, RecordFault, StoreError};
pub use queues::{QueueError, SharePartitionError};
pub use reads::{ColdReadError, FetchError, FilteredAt, KafkaReadError, QueryError};
pub use redrive::{RedriveError, RedriveFailure};
pub use registry::RegistryError;
pub use topics::TopicError;
pub use transactions::TransactionError;
