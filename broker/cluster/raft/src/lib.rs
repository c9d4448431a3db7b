//! A log of commands that all nodes apply in the same order. This is the only crate that knows `openraft`.
//!
//! Nothing in its interface is generic, so Raft is compiled here once. Not here: what commands mean ([`State`]), the
//! disk and the network ([`Host`]), and which nodes should vote.

// What the crate needs, and what it stores and sends.
mod error;
mod host;
mod runtime;
mod types;

// The state of one node, and what Raft needs of it.
mod member;
mod network;
mod storage;

// What runs.
mod driver;
mod proposals;
mod quorum;

pub use error::{QuorumError, WriteError};
pub use host::{Host, SendError, SendFuture, State, Stored, Write};
pub use member::QuorumOptions;
pub use quorum::{Members, Quorum};
