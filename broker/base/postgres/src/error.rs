//! What can fail, and what a check finds. No text here has the password.

use std::{fmt, io};

use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Why a call to the database has failed. Each text has the cause, and the remedy if one is known.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum PostgresError {
    /// The caller's check has refused all addresses of the host.
    #[error("{0}")]
    NotAllowed(String),
    /// No PostgreSQL answers at the host and port.
    #[error("{0}")]
    Unreachable(String),
    /// No TLS connection could be established.
    #[error("{0}")]
    Tls(String),
    /// The server does not accept the user, the password or the database.
    #[error("{0}")]
    Login(String),
    /// The URL is that of a pooler.
    #[error(
        "the server is a connection pooler, such as PgBouncer, and a mirror needs PostgreSQL itself: use the host and \
         port of the direct connection"
    )]
    Pooler,
    /// The server or the role cannot replicate.
    #[error("{0}")]
    Unfit(Finding),
    /// The server has rejected a statement, or has ended the session.
    #[error("PostgreSQL reports: {0}")]
    Server(ServerError),
    /// The connection has ended, or the server does not answer.
    #[error("the connection to PostgreSQL is lost: {0}")]
    Lost(String),
    /// The server has sent bytes that this client cannot decode.
    #[error("cannot decode the data of PostgreSQL: {0}")]
    Protocol(String),
}

/// An `ErrorResponse` of the server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerError {
    /// The SQLSTATE, such as `42501`.
    pub code: String,
    /// The message, in the server's language.
    pub message: String,
    /// The detail of the message; empty if there is none.
    pub detail: String,
}

/// Something about the server, the publication or a table that the user should change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// Whether a mirror can be created in spite of it.
    pub severity: Severity,
    /// The cause and its effect.
    pub message: String,
    /// The SQL that fixes the problem. Each statement has its own line, and ends with a semicolon.
    pub statement: Option<String>,
}

/// The severity of a [`Finding`]. Refusals sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// A mirror would be wrong, or would harm the database.
    Refusal,
    /// A mirror works, perhaps without a table or a column.
    Warning,
}

impl PostgresError {
    /// Whether the same call may succeed on a new connection, although nobody has changed a setting.
    pub fn is_transient(&self) -> bool {
        // Connections, rollbacks, resources, operators; then a lock, a slot in use, and an idle transaction.
        const CODES: [&str; 7] = ["08", "40", "53", "57", "55P03", "55006", "25P03"];
        match self {
            Self::Unreachable(_) | Self::Lost(_) => true,
            Self::Server(error) => CODES.iter().any(|code| error.code.starts_with(code)),
            Self::NotAllowed(_) | Self::Tls(_) | Self::Login(_) | Self::Pooler | Self::Unfit(_) | Self::Protocol(_) => {
                false
            }
        }
    }

    /// The SQLSTATE of an error of the server.
    pub fn code(&self) -> Option<&str> {
        if let Self::Server(error) = self { Some(&error.code) } else { None }
    }

    pub(crate) fn protocol(cause: impl fmt::Display) -> Self {
        Self::Protocol(cause.to_string())
    }

    pub(crate) fn unexpected(tag: u8) -> Self {
        Self::Protocol(format!("a message of the type '{}' is not expected here", tag.escape_ascii()))
    }

    /// The error in the body of an `ErrorResponse`.
    pub(crate) fn of_response(body: &[u8]) -> Self {
        const FIELD_BYTES_MAX: usize = 1000;
        let mut error = ServerError::default();
        for (kind, text) in body.split(|byte| *byte == 0).filter_map(<[u8]>::split_first) {
            let field = match kind {
                b'C' => &mut error.code,
                b'M' => &mut error.message,
                b'D' => &mut error.detail,
                _ => continue,
            };
            *field = String::from_utf8_lossy(&text[..text.len().min(FIELD_BYTES_MAX)]).into_owned();
        }
        Self::Server(error)
    }
}

impl From<io::Error> for PostgresError {
    fn from(error: io::Error) -> Self {
        // The text of rustls for this case is a link to its manual.
        let is_closed = error.kind() == io::ErrorKind::UnexpectedEof;
        Self::Lost(if is_closed { "the server has closed it".to_owned() } else { error.to_string() })
    }
}

impl fmt::Display for ServerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.detail.as_str() {
            "" => f.write_str(&self.message),
            detail => write!(f, "{} ({})", self.message, detail.trim_end_matches('.')),
        }
    }
}

impl Finding {
    pub(crate) fn refusal(message: impl Into<String>) -> Self {
        Self { severity: Severity::Refusal, message: message.into(), statement: None }
    }

    pub(crate) fn warning(message: impl Into<String>) -> Self {
        Self { severity: Severity::Warning, message: message.into(), statement: None }
    }

    pub(crate) fn mended_by(self, statement: impl Into<Option<String>>) -> Self {
        Self { statement: statement.into(), ..self }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        match &self.statement {
            Some(statement) => write!(f, "; run in PostgreSQL: {}", statement.replace(";\n", "; ")),
            None => Ok(()),
        }
    }
}
