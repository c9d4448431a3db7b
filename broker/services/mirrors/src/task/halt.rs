//! Why an attempt of a mirror's task ends.

use std::fmt::Display;

use levada_engine::{FetchError, PartitionError, ProduceError, TransactionError};
use levada_model::{ClusterError, Denied, TopicName};
use levada_postgres::{Description, Finding, PostgresError};
use levada_queries::QueryError;
use levada_streams::FileError;

use crate::error::MirrorError;

/// Each string is the cause, for users.
#[derive(Debug)]
pub(super) enum Halt {
    /// The next attempt finds out what to do.
    Again(String),
    /// Following this table cannot be right.
    NeedsCopy(TopicName, String),
    /// The table with this description cannot be copied.
    Uncopyable(Box<Description>, String),
    /// The stream cannot be decoded.
    NewSlot(String),
    /// The stream has ended.
    Broken(String),
    /// The database is not fit for a mirror.
    Refused(Finding),
    /// Any other failure of the database or the broker.
    Wait(String),
}

impl Halt {
    pub(super) fn wait(error: impl Display) -> Self {
        Self::Wait(error.to_string())
    }

    pub(super) fn gave_way() -> Self {
        Self::Again("the copy has given way to a statement that waited for it, and begins again".to_owned())
    }

    pub(super) fn of_stream(error: PostgresError) -> Self {
        if error.is_transient() {
            Self::Broken(error.to_string())
        } else {
            Self::NewSlot(format!("the stream cannot be decoded: {error}"))
        }
    }

    /// Whether the next attempt may well end in the same way.
    pub(super) fn is_failure(&self) -> bool {
        matches!(self, Self::Broken(_) | Self::Refused(_) | Self::Wait(_))
    }

    pub(super) fn reason(&self) -> String {
        match self {
            Self::Refused(finding) => finding.to_string(),
            Self::NeedsCopy(table, cause) => format!("{table} needs a copy: {cause}"),
            Self::Again(cause)
            | Self::Uncopyable(_, cause)
            | Self::NewSlot(cause)
            | Self::Broken(cause)
            | Self::Wait(cause) => cause.clone(),
        }
    }
}

impl From<PostgresError> for Halt {
    fn from(error: PostgresError) -> Self {
        match error {
            PostgresError::Unfit(finding) => Self::Refused(finding),
            error => Self::wait(error),
        }
    }
}

macro_rules! wait_after {
    ($($error:ty),*) => {$(
        impl From<$error> for Halt {
            fn from(error: $error) -> Self {
                Self::wait(error)
            }
        }
    )*};
}

wait_after!(
    ClusterError,
    Denied,
    FetchError,
    FileError,
    MirrorError,
    PartitionError,
    ProduceError,
    QueryError,
    TransactionError
);
