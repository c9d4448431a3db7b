//! The errors of all requests: what the server reported, or why there is no response.

use std::error::Error as _;
use std::io;
use std::time::Duration;

use levada_api::{ErrorCode, Problem};
use rustls::CertificateError;
use thiserror::Error;

/// Most wrong fields of a problem that its text lists.
const FIELDS_SHOWN_MAX: usize = 10;

/// Why a request failed.
#[derive(Debug, Error)]
pub enum ClientError {
    /// The address is not valid.
    #[error("invalid address {url:?}: expected http:// or https:// with a host, like http://127.0.0.1:8080")]
    Url {
        /// The address.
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
        /// The name.
        name: String,
    },
    /// There is no connection.
    #[error("cannot connect to {url}: {detail}")]
    Unreachable {
        /// The server's address.
        url: String,
        /// The error of the system.
        detail: String,
    },
    /// There is no secure connection.
    #[error("cannot connect securely to {url}: {reason}")]
    Tls {
        /// The server's address.
        url: String,
        /// Why not.
        reason: TlsError,
    },
    /// The connection was lost, or the server sent nothing for too long, before the response was complete. The server may have
    /// executed the request.
    #[error("the connection to {url} was lost before the response was complete: {detail}")]
    Broken {
        /// The server's address.
        url: String,
        /// What happened.
        detail: String,
    },
    /// The server returned a problem (RFC 9457).
    #[error("{}", describe(.problem))]
    Refused {
        /// The problem.
        problem: Box<Problem>,
        /// Its `Retry-After`.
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
        /// The status.
        status: u16,
        /// What is wrong with the response.
        detail: String,
    },
    /// Some records of the transaction may be missing, or stored without an acknowledgement. It accepts no more records and cannot
    /// be committed.
    #[error("transaction {transaction} can only be aborted, because an earlier request in it failed")]
    OnlyAbort {
        /// The transaction's id.
        transaction: String,
    },
    /// The request cannot be written as JSON.
    #[error("the request cannot be written as JSON: {0}")]
    Encode(#[from] serde_json::Error),
}

/// Why there is no secure connection.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum TlsError {
    /// No trusted authority has signed the server's certificate.
    #[error("its certificate is not signed by a trusted authority")]
    UnknownAuthority,
    /// The server's certificate is for other names.
    #[error("its certificate is for another name (it is for {names})")]
    WrongName {
        /// The names in the certificate.
        names: String,
    },
    /// The server's certificate has expired, or is not valid yet.
    #[error("its certificate has expired or is not valid yet")]
    Expired,
    /// The certificate belongs to an authority. Such a certificate signs others, and no server may use it.
    #[error("its certificate is that of an authority (CA:TRUE), not of a server")]
    AuthorityAsServer,
    /// The server speaks plain HTTP.
    #[error("the server does not use TLS")]
    PlainServer,
    /// Another error of TLS.
    #[error("{0}")]
    Other(String),
}

impl ClientError {
    /// What a failed attempt to connect to `url` means.
    pub(crate) fn connecting(url: &str, error: &reqwest::Error) -> Self {
        let url = url.to_owned();
        match TlsError::find(error) {
            Some(reason) => Self::Tls { url, reason },
            None => Self::Unreachable { url, detail: root_cause(error) },
        }
    }

    /// The server's problem, if it returned one.
    #[must_use]
    pub fn problem(&self) -> Option<&Problem> {
        match self {
            Self::Refused { problem, .. } => Some(problem),
            _ => None,
        }
    }

    /// Whether the same request may succeed later: after a connection failed or was lost, or after a problem that is `retryable`.
    /// A storage quota is the exception: it lasts until an operator or the retention makes room, so a retry would only hide it.
    #[must_use]
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Unreachable { .. } | Self::Broken { .. } => true,
            Self::Refused { problem, .. } => problem.retryable && problem.code != ErrorCode::StorageQuota,
            _ => false,
        }
    }

    /// The server's `Retry-After`.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Refused { retry_after, .. } => *retry_after,
            _ => None,
        }
    }
}

impl TlsError {
    /// The error of TLS that made a connection fail, if it was one.
    fn find(error: &reqwest::Error) -> Option<Self> {
        let mut cause = error.source();
        while let Some(error) = cause {
            if let Some(error) = error.downcast_ref() {
                return Some(Self::new(error));
            }
            let io_error = error.downcast_ref::<io::Error>();
            if io_error.is_some_and(|error| error.to_string() == HANDSHAKE_EOF) {
                return Some(Self::PlainServer);
            }
            // `source` of an I/O error skips the error that it wraps.
            let wrapped = io_error.and_then(io::Error::get_ref);
            cause = wrapped.map(|error| error as &dyn std::error::Error).or_else(|| error.source());
        }
        None
    }

    fn new(error: &rustls::Error) -> Self {
        match error {
            // The response of a plain server is not a message of TLS.
            rustls::Error::InvalidMessage(_) => Self::PlainServer,
            // The signature is wrong if an authority has a new key under the same name.
            rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
                Self::UnknownAuthority
            }
            rustls::Error::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. }) => {
                Self::WrongName { names: presented.join(", ") }
            }
            rustls::Error::InvalidCertificate(
                CertificateError::Expired
                | CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYet
                | CertificateError::NotValidYetContext { .. },
            ) => Self::Expired,
            rustls::Error::InvalidCertificate(CertificateError::Other(other))
                if other.to_string().contains("CaUsedAsEndEntity") =>
            {
                Self::AuthorityAsServer
            }
            other => Self::Other(other.to_string()),
        }
    }
}

/// The text of tokio-rustls for a server that closes the connection instead of starting TLS.
const HANDSHAKE_EOF: &str = "tls handshake eof";

/// The innermost cause, which names what happened.
pub(crate) fn root_cause(error: &reqwest::Error) -> String {
    let mut cause: &dyn std::error::Error = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

/// The detail of a problem with its code, and below it the fields that are wrong.
fn describe(problem: &Problem) -> String {
    let mut text = if problem.detail.is_empty() { problem.title.to_string() } else { problem.detail.clone() };
    text.push_str(&format!(" ({})", problem.code));
    for error in problem.errors.iter().take(FIELDS_SHOWN_MAX) {
        let pointer = if error.pointer.is_empty() { "the body" } else { &error.pointer };
        text.push_str(&format!("\n  {pointer}: {}", error.detail));
    }
    if problem.errors.len() > FIELDS_SHOWN_MAX {
        text.push_str(&format!("\n  and {} more", problem.errors.len() - FIELDS_SHOWN_MAX));
    }
    text
}
