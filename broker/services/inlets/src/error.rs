//! Why calls on inlets, and the requests of their senders, are refused. No message has a secret or a signature.

use std::fmt::Display;

use http::HeaderName;
use levada_engine::{CommandError, ModuleError};
use levada_extension::ModuleCallError;
use levada_model::{ClusterError, Denied, InletName};
use thiserror::Error;

/// Why a call on an inlet was refused.
#[derive(Debug, Error)]
pub enum InletError {
    #[error(transparent)]
    Denied(#[from] Denied),
    /// The inlet does not exist, or the client may not describe its topic.
    #[error("inlet {0} does not exist")]
    NotFound(InletName),
    /// A field of the document is wrong.
    #[error("{pointer}: {reason}")]
    Field {
        /// The field, as a JSON pointer.
        pointer: &'static str,
        /// What is wrong, and the remedy.
        reason: String,
    },
    /// The cluster has too many inlets, or the principal has its share.
    #[error("{0}")]
    TooMany(String),
    /// The inlet accepts no request until a user changes something.
    #[error("{0}")]
    Unavailable(String),
    /// The module is no decoder with this config, or cannot be checked now.
    #[error(transparent)]
    Decoder(#[from] ModuleError),
    /// There is no quorum.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The metadata were not changed.
    #[error(transparent)]
    Command(#[from] CommandError),
}

/// Why a request does not prove that its sender has the secret.
#[derive(Debug, Error)]
pub enum VerifyError {
    /// A header of the signature is missing.
    #[error("the request has no header {0}; check the inlet's preset, and that the sender has a secret")]
    NoHeader(HeaderName),
    /// No signature is that of a valid secret.
    #[error("the signature in {0} does not match; check the secret, and that no proxy changes the request")]
    Signature(HeaderName),
    /// The signed time is missing.
    #[error("the header {0} has no time: expected a whole number that counts from 1970")]
    NoTime(HeaderName),
    /// The signature is right, but too old or too new.
    #[error(
        "the signed time differs by {age_ms} ms from the broker's, and max_age_ms is {age_ms_max}; check both clocks"
    )]
    Age {
        /// The difference between the signed time and the broker's clock.
        age_ms: u64,
        /// The maximum allowed difference.
        age_ms_max: u64,
    },
    /// The request has no valid secret in any of these locations.
    #[error("the secret is wrong or missing: expected it in {0}")]
    Secret(String),
}

/// Why a decoder has no records for a request.
#[derive(Debug, Error)]
pub enum DecodeError {
    /// The decoder rejects the request, or fails on it. A retry has the same result.
    #[error("{0}")]
    Rejected(String),
    /// The decoder cannot be called now.
    #[error("the decoder cannot run now: {0}")]
    Unavailable(ModuleCallError),
}

impl InletError {
    pub(crate) fn field(pointer: &'static str, reason: impl Display) -> Self {
        Self::Field { pointer, reason: reason.to_string() }
    }
}
