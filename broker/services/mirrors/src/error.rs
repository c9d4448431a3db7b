//! Why calls on mirrors, and the steps of their tasks, are refused. No message has a password.

use std::fmt::Display;

use levada_api::{FindingSeverity, MirrorFinding};
use levada_engine::CommandError;
use levada_model::{ClusterError, Denied, MirrorName};
use levada_postgres::{Finding, PostgresError, Severity};
use thiserror::Error;

/// Why a call on a mirror was refused.
#[derive(Debug, Error)]
pub enum MirrorError {
    #[error(transparent)]
    Denied(#[from] Denied),
    #[error("mirror {0} does not exist")]
    NotFound(MirrorName),
    /// A field of the document is wrong.
    #[error("{pointer}: {reason}")]
    Field {
        /// The field, as a JSON pointer.
        pointer: &'static str,
        /// What is wrong, and the remedy.
        reason: String,
    },
    /// The cluster has too many mirrors, or the principal has its share.
    #[error("{0}")]
    TooMany(String),
    /// The state of the mirror does not allow the call, or a table cannot have its name.
    #[error("{0}")]
    Conflict(String),
    /// No entry of `--mirror-allow` allows the database.
    #[error("{0}")]
    AddressNotAllowed(String),
    /// The broker cannot connect, or the database is not ready. The first finding is an error.
    #[error("{}", .0.first().map_or("", |finding| finding.detail.as_str()))]
    CheckFailed(Vec<MirrorFinding>),
    /// There is no quorum.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The metadata were not changed.
    #[error(transparent)]
    Command(#[from] CommandError),
}

impl MirrorError {
    pub(crate) fn field(pointer: &'static str, reason: impl Display) -> Self {
        Self::Field { pointer, reason: reason.to_string() }
    }

    /// Whether only one table cannot be stored, so that the other tables continue.
    pub(crate) fn is_of_table(&self) -> bool {
        matches!(self, Self::Denied(_) | Self::Conflict(_))
    }
}

impl From<PostgresError> for MirrorError {
    fn from(error: PostgresError) -> Self {
        match error {
            PostgresError::NotAllowed(reason) => Self::AddressNotAllowed(reason),
            PostgresError::Unfit(finding) => Self::CheckFailed(vec![to_finding(finding)]),
            error => Self::CheckFailed(vec![plain_finding(FindingSeverity::Error, error)]),
        }
    }
}

/// A finding as clients get it.
pub(crate) fn to_finding(Finding { severity, message, statement }: Finding) -> MirrorFinding {
    let severity = match severity {
        Severity::Refusal => FindingSeverity::Error,
        Severity::Warning => FindingSeverity::Warning,
    };
    MirrorFinding { severity, detail: message, statement }
}

/// A finding that no statement fixes.
pub(crate) fn plain_finding(severity: FindingSeverity, detail: impl Display) -> MirrorFinding {
    MirrorFinding { severity, detail: detail.to_string(), statement: None }
}
