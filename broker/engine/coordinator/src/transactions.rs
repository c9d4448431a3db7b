//! Transactions: the coordinator of one partition of `__transaction_state`, as a state machine.
//!
//! It follows Kafka's second protocol (KIP-98, KIP-890): each transaction has its own epoch, so producer id and epoch
//! identify it for ever.

mod coordinator;
mod entry;
mod error;
mod handle;
mod record;
mod types;

pub use coordinator::TransactionCoordinator;
pub use error::{AddError, BeginError, EndError, ExecuteError, InitError, ResolveError, TransactionError};
pub use handle::{HandleError, TransactionHandle};
pub use types::{
    BodyDigest, ElectionsView, Executing, KafkaTransaction, Participants, ProcessorsView, Producer, Progress,
    TRANSACTION_TIMEOUT_MS_CEILING, TransactionCounts, TransactionOptions, TransactionState, TransactionStep,
    TransactionUse, TransactionView, TransactionalIdView, UncleanElections, WriteMarkers,
};
