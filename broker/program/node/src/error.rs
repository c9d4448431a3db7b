//! Why a node did not start, become ready, or shut down cleanly.

use std::io;
use std::net::SocketAddr;

use levada_engine::{CloseError, NodeFailure, OpenError};
use levada_http::OptionError;
use thiserror::Error;

/// Why a node did not start; nothing was changed.
#[derive(Debug, Error)]
pub enum StartError {
    /// An option has an invalid value.
    #[error(transparent)]
    Option(#[from] OptionError),
    /// A setting of the object store is invalid, or its keys are missing.
    #[error("{0}")]
    Store(String),
    /// The data directory cannot be used.
    #[error("cannot use the data directory {path}; choose another with --data-dir")]
    DataDir {
        path: String,
        /// The error of the system.
        source: io::Error,
    },
    /// Another broker uses the data directory.
    #[error(
        "the data directory {path} is in use by another broker; stop that broker, or choose another with --data-dir"
    )]
    InUse { path: String },
    /// A certificate or a key cannot be used.
    #[error(transparent)]
    Tls(#[from] levada_tls::TlsError),
    /// The HTTP server did not start.
    #[error(transparent)]
    Server(#[from] levada_http::StartError),
    /// The Kafka listener did not start.
    #[error("cannot listen for Kafka clients on {address}: {error}; choose another address with --kafka-listen")]
    Kafka {
        address: SocketAddr,
        /// The error of the system.
        error: io::Error,
    },
}

/// Why a node did not become ready for clients.
#[derive(Debug, Error)]
pub enum ReadyError {
    /// The data directory could not be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The node cannot be a member of its cluster.
    #[error(transparent)]
    Failed(#[from] NodeFailure),
}

/// Why a shutdown was not clean; the next start recovers.
#[derive(Debug, Error)]
pub enum ShutdownError {
    /// A log could not be closed.
    #[error(transparent)]
    Close(#[from] CloseError),
    /// The logs were not closed in time.
    #[error("the logs were not closed within --shutdown-timeout-ms")]
    TimedOut,
}
