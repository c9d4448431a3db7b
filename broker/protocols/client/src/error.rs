//! The errors of all requests: what the server reported, or why there is no response.

use std::time::Duration;

use levada_api::{ErrorCode, Problem};
pub use levada_tls::HandshakeError as TlsError;
use thiserror::Error;

/// The maximum number of wrong fields of a problem that its text lists.
const FIELDS_SHOWN_MAX: usize = 10;

/// Why a request failed.
#[derive(Debug, Error)]
pub enum ClientError {
    /// The address is not valid.
    #[error("invalid address {url:?}: expected http:// or https:// with a host, like http://127.0.0.1:8080")]
    Url {
        /// The invalid URL.
        url: String,
    },
    /// The certificates of authorities cannot be read.
    #[error("cannot read the certificates: {detail}")]
    Authorities {
        /// What is wrong with them.
        detail: String,
    },
    /// The client certificate or its key cannot be used.
    #[error("cannot use the client certificate: {detail}")]
    Identity {
        /// What is wrong with them.
        detail: String,
    },
    /// The token cannot be sent in a header.
    #[error("invalid token: expected one line without control characters")]
    Token,
    /// A name that cannot be part of an address (empty, `.` or `..`), so no request is sent.
    #[error("invalid name {name:?}: expected 1 to 249 characters of a-z A-Z 0-9 . _ - that are not \".\" or \"..\"")]
    Name {
        /// The invalid name.
        name: String,
    },
    /// The client could not connect.
    #[error("cannot connect to {url}: {detail}")]
    Unreachable {
        /// The server's address.
        url: String,
        /// The error of the system.
        detail: String,
    },
    /// The client could not establish a TLS connection.
    #[error("cannot connect securely to {url}: {reason}")]
    Tls {
        /// The server's address.
        url: String,
        /// The reason why TLS failed.
        reason: TlsError,
    },
    /// The connection was lost, or the server sent nothing for too long, before the response was complete. The server
    /// may have executed the request.
    #[error("the connection to {url} was lost before the response was complete: {detail}")]
    Broken {
        /// The server's address.
        url: String,
        /// A description of the failure.
        detail: String,
    },
    /// The server returned a problem (RFC 9457).
    #[error("{}", describe(.problem))]
    Refused {
        /// The problem that the server reported.
        problem: Box<Problem>,
        /// The `Retry-After` header of the response.
        retry_after: Option<Duration>,
    },
    /// A schema registry returned an error, in Confluent's form.
    #[error("{message} ({code})")]
    Registry {
        /// The HTTP status.
        status: u16,
        /// Confluent's code, such as 40401 for an unknown subject, or the status.
        code: u32,
        /// What has failed.
        message: String,
        /// The `Retry-After` header of the response.
        retry_after: Option<Duration>,
    },
    /// The server redirects to another address. A client that followed would repeat a POST as a GET.
    #[error("{url} redirects to {location}; use that address")]
    Redirected {
        /// The server's address.
        url: String,
        /// Where it redirects to.
        location: String,
    },
    /// The response is not one of Levada's: another program listens there, or another version.
    #[error("unexpected response from {url} with status {status}: {detail}")]
    Unexpected {
        /// The server's address.
        url: String,
        /// The HTTP status of the response.
        status: u16,
        /// What is wrong with the response.
        detail: String,
    },
    /// Some records of the transaction may be missing, or stored without an acknowledgement. It accepts no more records
    /// and cannot be committed.
    #[error("transaction {transaction} can only be aborted, because an earlier request in it failed")]
    OnlyAbort {
        /// The transaction's id.
        transaction: String,
    },
    /// The request cannot be written as JSON.
    #[error("the request cannot be written as JSON: {0}")]
    Encode(#[from] serde_json::Error),
}

impl ClientError {
    /// The server's problem, if it returned one.
    #[must_use]
    pub fn problem(&self) -> Option<&Problem> {
        match self {
            Self::Refused { problem, .. } => Some(problem),
            _ => None,
        }
    }

    /// Whether the server returned a problem with this code.
    #[must_use]
    pub fn has_code(&self, code: ErrorCode) -> bool {
        self.problem().is_some_and(|problem| problem.code == code)
    }

    /// Whether the same request may succeed later: after a connection failed or was lost, or after a problem that is
    /// `retryable`. A storage quota is the exception: it lasts until an operator or the retention makes room, so a
    /// retry would only hide it.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Unreachable { .. } | Self::Broken { .. } => true,
            Self::Refused { problem, .. } => problem.retryable && problem.code != ErrorCode::StorageQuota,
            Self::Registry { status, .. } => matches!(status, 429 | 503),
            _ => false,
        }
    }

    /// The server's `Retry-After`.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Refused { retry_after, .. } | Self::Registry { retry_after, .. } => *retry_after,
            _ => None,
        }
    }
}

/// The innermost cause, which names what happened.
pub(crate) fn root_cause(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

/// The detail of a problem with its code, and below it the wrong fields that the detail does not name.
fn describe(problem: &Problem) -> String {
    let mut text = if problem.detail.is_empty() { problem.title.to_string() } else { problem.detail.clone() };
    text.push_str(&format!(" ({})", problem.code));
    for error in problem.errors.iter().take(FIELDS_SHOWN_MAX) {
        // The detail names a setting, such as retention.ms, without its pointer.
        let field = error.pointer.rsplit('/').next().unwrap_or_default();
        let is_named = problem.detail.contains(&error.pointer) || field.contains('.') && problem.detail.contains(field);
        let is_repeated = problem.detail.contains(&error.detail);
        if is_named && is_repeated {
            continue;
        }
        let pointer = if error.pointer.is_empty() { "the body" } else { &error.pointer };
        if is_repeated && problem.errors.len() == 1 {
            text.push_str(&format!("\n  at {pointer}"));
        } else {
            text.push_str(&format!("\n  {pointer}: {}", error.detail));
        }
    }
    if problem.errors.len() > FIELDS_SHOWN_MAX {
        text.push_str(&format!("\n  and {} more", problem.errors.len() - FIELDS_SHOWN_MAX));
    }
    text
}
