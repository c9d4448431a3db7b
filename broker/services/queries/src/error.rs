//! Why a statement, a query or a look-up fails.

use std::sync::Arc;

use levada_engine::{
    ClusterError, ColdReadError, FetchError, ModuleError, ProduceError, RegistryError, StoreError, TopicError,
};
use levada_model::{Denied, TopicName, Warning};
use levada_processors::{ProcessorError, RunError};
use levada_sql::limits::{SQL_LIVE_BYTES_MAX, SQL_LIVE_ROWS_MAX, SQL_MEMBERSHIP_BYTES_MAX, SQL_MEMBERSHIP_VALUES_MAX};
use levada_sql::{Position, Span, SqlError};
use levada_streams::FileError;
use thiserror::Error;

/// Why a request failed, and where in its text.
#[derive(Debug, Error)]
#[error("{cause}")]
pub struct QueryError {
    pub cause: QueryCause,
    /// The place in the text, if one is the cause.
    pub position: Option<Position>,
    /// Whether an earlier statement of the request has changed something.
    pub is_partial: bool,
}

/// Why a request with files failed.
#[derive(Debug, Error)]
#[error("{error}")]
pub struct ApplyError {
    /// What happened, with its place in a file.
    pub error: Box<QueryError>,
    /// The JSON pointer to that file, or to another part of the request that is the cause.
    pub pointer: Option<String>,
}

/// What made a request fail.
#[derive(Debug, Error)]
pub enum QueryCause {
    /// The text is wrong, or the query is beyond a limit.
    #[error(transparent)]
    Sql(#[from] SqlError),
    /// Another field of the request is wrong.
    #[error("{field}: {reason}")]
    Field {
        field: &'static str,
        /// Why, and what to do.
        reason: String,
    },
    /// The result of a live query is beyond its limits.
    #[error(
        "the result of a LIVE query may have {SQL_LIVE_ROWS_MAX} rows and {SQL_LIVE_BYTES_MAX} bytes: add LIMIT, or \
        write EMIT CHANGES in place of LIVE to get each change"
    )]
    LiveResultTooLarge,
    /// The rows through which the query of a ticket selects another source are beyond their limits.
    #[error(
        "the query of a ticket may select a source through {SQL_MEMBERSHIP_VALUES_MAX} values and \
        {SQL_MEMBERSHIP_BYTES_MAX} bytes of a subquery or a joined table: give that source a column for the customer, \
        and compare that column with ?"
    )]
    MembershipTooLarge,
    /// A push query has another meaning than at its start.
    #[error(
        "a stream, table, view or function of the query was replaced, dropped or rebuilt: run the query again, without a cursor"
    )]
    NamesChanged,
    /// An `UPDATE` or a `DELETE` of several rows has failed while it wrote them.
    #[error("the statement has ended early, and has changed {rows} of its rows: {cause}")]
    EndedEarly {
        /// The number of changed rows. If the cause leaves a doubt, the rows of one more append may be changed too.
        rows: u64,
        cause: Box<QueryCause>,
    },
    /// An `UPDATE` or a `DELETE` has warnings, and its request has `strict_changes`. It has changed no row.
    #[error(
        "the statement would change {rows} of the table's rows, but has a warning: {}; correct the statement, or send \
        it without strict_changes",
        Warning::join(.warnings).unwrap_or_default()
    )]
    Suspicious {
        /// The whole statement.
        span: Span,
        /// The rows that it selects, or the keys that it names.
        rows: u64,
        warnings: Vec<Warning>,
    },
    /// The node cannot do it now. A retry may succeed.
    #[error("{0}")]
    Busy(String),
    /// A table of a mirror has no commit that can be read now. A retry may succeed.
    #[error("{0}")]
    MirrorNotReady(String),
    /// This table of a mirror can no longer be read at the commit of the query.
    #[error("{0} has changed too much since the commit at which the query reads it: run the query again")]
    CommitGone(TopicName),
    /// The mirror cannot keep this table.
    #[error("{table} gets no changes from its database: {cause}")]
    MirrorTableFailed {
        table: TopicName,
        /// Why, and what to do.
        cause: String,
        /// Whether the client should reconnect until the mirror has repaired the table.
        is_retryable: bool,
    },
    /// The key index of this topic needs a file, and the disk has no space for it.
    #[error(
        "the key index of {0} does not fit in memory, and the disk of this node is full or almost full \
        (--disk-min-free-bytes); retry later or at another node, and let an operator free space or raise --sql-memory-bytes"
    )]
    DiskLow(TopicName),
    /// The file of a key index is damaged, or its disk fails.
    #[error("the file of the key index of {topic} failed: {reason}; try again, which builds the index again")]
    IndexFailed {
        /// The topic of the index.
        topic: TopicName,
        /// What is wrong with the file.
        reason: String,
    },
    #[error(transparent)]
    Denied(#[from] Denied),
    /// A topic cannot be read, or the engine is closing.
    #[error(transparent)]
    Fetch(#[from] FetchError),
    /// Records were not stored.
    #[error(transparent)]
    Produce(#[from] ProduceError),
    /// A partition did not store a record; others may have.
    #[error(transparent)]
    Store(#[from] Arc<StoreError>),
    /// A topic cannot be created or deleted.
    #[error(transparent)]
    Topic(#[from] TopicError),
    /// A module cannot be used.
    #[error(transparent)]
    Module(#[from] ModuleError),
    /// A schema is invalid, or cannot be registered.
    #[error(transparent)]
    Registry(#[from] RegistryError),
    /// A processor cannot be changed.
    #[error(transparent)]
    Processor(#[from] ProcessorError),
}

impl QueryError {
    /// The error of a request with this text.
    pub(crate) fn in_text(cause: QueryCause, text: &str, is_partial: bool) -> Self {
        let position = match &cause {
            QueryCause::Sql(error) => error.position(text),
            QueryCause::Suspicious { span, .. } => span.position(text),
            _ => None,
        };
        Self { cause, position, is_partial }
    }
}

impl From<QueryCause> for QueryError {
    fn from(cause: QueryCause) -> Self {
        Self { cause, position: None, is_partial: false }
    }
}

impl ApplyError {
    /// Marks the error as one after which changes may have been made.
    pub(crate) fn partial(mut self) -> Self {
        self.error.is_partial = true;
        self
    }
}

impl From<QueryCause> for ApplyError {
    fn from(cause: QueryCause) -> Self {
        Self { error: Box::new(cause.into()), pointer: None }
    }
}

impl QueryCause {
    /// A limit that no place in the text has caused.
    pub(crate) fn too_large(detail: impl Into<String>) -> Self {
        SqlError::too_large(Span::default(), detail).into()
    }

    /// Whether a leader or object storage is unavailable, the memory for reads is full, or a module is busy.
    pub(crate) fn is_temporary(&self) -> bool {
        matches!(
            self,
            Self::Fetch(
                FetchError::Cluster(_) | FetchError::Overloaded | FetchError::Store(ColdReadError::Unavailable { .. })
            ) | Self::Processor(ProcessorError::Busy { .. })
        )
    }

    /// Whether a later commit of a mirror ends it.
    pub(crate) fn awaits_commit(&self) -> bool {
        matches!(self, Self::MirrorNotReady(_) | Self::CommitGone(_))
    }

    /// Adapts the error to a live or push query. An open page must outlast a table that fails for a while.
    pub(crate) fn for_lasting_query(mut self) -> Self {
        if let Self::MirrorTableFailed { is_retryable, .. } = &mut self {
            *is_retryable = true;
        }
        self
    }

    /// Copies the error for a further viewer of a run. What cannot be copied asks for a retry, which then finds the
    /// cause by itself.
    pub(crate) fn repeated(&self) -> Self {
        match self {
            Self::Sql(error) => error.clone().into(),
            Self::LiveResultTooLarge => Self::LiveResultTooLarge,
            Self::MembershipTooLarge => Self::MembershipTooLarge,
            Self::NamesChanged => Self::NamesChanged,
            Self::Denied(denied) => denied.clone().into(),
            Self::MirrorNotReady(reason) => Self::MirrorNotReady(reason.clone()),
            Self::CommitGone(table) => Self::CommitGone(table.clone()),
            Self::MirrorTableFailed { table, cause, is_retryable } => {
                Self::MirrorTableFailed { table: table.clone(), cause: cause.clone(), is_retryable: *is_retryable }
            }
            Self::DiskLow(topic) => Self::DiskLow(topic.clone()),
            Self::Fetch(FetchError::NotFound(topic)) => FetchError::NotFound(topic.clone()).into(),
            Self::Fetch(FetchError::Closing) => FetchError::Closing.into(),
            other => Self::Busy(other.to_string()),
        }
    }

    /// A failure of the file of a topic's key index.
    pub(crate) fn of_index(topic: &TopicName, error: FileError) -> Self {
        match error {
            FileError::Full => Self::DiskLow(topic.clone()),
            FileError::Failed(reason) => Self::IndexFailed { topic: topic.clone(), reason },
        }
    }
}

impl From<ClusterError> for QueryCause {
    fn from(error: ClusterError) -> Self {
        Self::Fetch(error.into())
    }
}

impl From<RunError> for QueryCause {
    fn from(error: RunError) -> Self {
        match error {
            RunError::TooLarge(detail) => Self::too_large(detail),
            RunError::LostHistory(detail) => SqlError::invalid(Span::default(), detail).into(),
            RunError::Processor(error) => Self::Processor(error),
        }
    }
}
