//! Tests of transactions under random load. A workload runs random transactions and writes down what it sent and which
//! responses it got (the history); the checks then look for violations of the guarantees. Only tests depend on this
//! crate.
//!
//! This crate does not contain the broker under test (each test implements [`Broker`], for example with an engine or
//! with a server over HTTP), its crashes and restarts, or a runtime.

mod account;
mod broker;
mod check;
mod dice;
mod event;
mod history;
mod violation;
mod workload;

pub use broker::{Broker, ReadResult, Refusal};
pub use check::check;
pub use dice::Dice;
pub use event::{At, Event, Life, Marks, OffsetFetch, Partition, Read, TransactionNumber, Value, View};
pub use history::History;
pub use levada_coordinator::TransactionOutcome;
pub use violation::{Rule, Violation};
pub use workload::{Setting, Workload};
