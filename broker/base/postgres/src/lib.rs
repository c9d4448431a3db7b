//! A client of PostgreSQL for logical replication: the URL, one kind of connection, the catalog, `COPY`, the messages
//! of `pgoutput`, and rows as JSON.
//!
//! Not here: topics, retries, and when to copy a table (`levada_mirrors`).

mod catalog;
mod certificate;
mod checks;
mod connection;
mod continuation;
mod converter;
mod copy;
mod description;
mod error;
mod frames;
mod login;
mod lsn;
mod pgoutput;
mod replication;
mod slots;
mod tables;
#[cfg(test)]
mod tests;
mod tls;
mod url;
mod values;

pub use catalog::{CatalogState, Publication, missing_publication};
pub use checks::Report;
pub use connection::{Connection, TextRow};
pub use continuation::{NewPartitions, Storage};
pub use converter::{Converter, Row};
pub use description::{Column, ColumnKind, Description};
pub use error::{Finding, PostgresError, ServerError, Severity};
pub use login::{AddressCheck, ConnectOptions};
pub use lsn::Lsn;
pub use pgoutput::{Change, Relation, Tuple};
pub use replication::{Replication, StreamMessage};
pub use slots::{Blocker, ServerState, Slot};
pub use tls::check_ca;
pub use url::{DatabaseUrl, UrlError};
// For the fuzz target.
#[doc(hidden)]
pub use {certificate::Certificate, frames::Frames};
