//! Mirrors: stored documents that keep the tables of a PostgreSQL database as tables of the broker.
//!
//! A good place to start is `task`, which follows the database and copies its tables. `runner` says when a task runs.
//!
//! Not here: the protocol of PostgreSQL (`levada_postgres`), what a mirror's tables refuse (`levada_metadata`), and how
//! a query reads them at one commit (`levada_queries`).

// What a mirror is.
mod context;
mod document;
mod error;

// A mirror that runs.
mod runner;
mod task;

// The service as a whole, and its calls.
mod calls;
mod check;
mod service;

#[cfg(test)]
mod tests;

pub use error::MirrorError;
pub use service::MirrorService;
