//! The calls of clients. Each checks the permissions of the principal, refuses the broker's own topics and groups, and
//! calls the part of the engine that does the work. The checks come before any look-up, so a rejection does not say
//! what exists.
//!
//! Only work that waits, or that learns its topics later, checks again where it runs. The calls of other nodes begin in
//! `peer_dispatch`.

mod access;
mod checks;
mod cluster;
mod credentials;
mod groups;
mod kafka_groups;
mod kafka_queues;
mod kafka_records;
mod kafka_transactions;
mod login;
mod modules;
mod node_keys;
mod peer_dispatch;
mod producers;
mod queues;
mod records;
mod redrive;
mod registry;
mod tickets;
mod topics;
mod transactions;
mod valid_records;

pub use access::OwnAccess;
pub use credentials::{Issued, NewToken, TokenInfo};
pub use registry::{FoundSchema, SettingsChange, Versions};
pub use tickets::TicketScope;
pub use valid_records::{
    AppendedRecord, InvalidCause, InvalidRecord, PendingRecord, StorePlan, StorePlanner, ValidProduced,
    ValidRecordsError,
};
