//! Decides which errors the bearer of a ticket may read. The text of any other error may quote or count the records of
//! other users.

use levada_sql::SqlErrorKind;

use crate::error::{QueryCause, QueryError};

/// Why a named query has failed.
#[derive(Debug)]
pub enum BearerError {
    /// The client has no ticket with a query of this name.
    NoQuery(String),
    /// The error is about the bearer's own request or ticket.
    Shown(QueryError),
    /// The bearer may learn only the kind of the error.
    Hidden(QueryError),
}

impl BearerError {
    /// The error of a query with this text.
    pub(super) fn of_query(error: QueryError, sql: &str) -> Self {
        // The same query may well succeed with a token, so only the log can tell its maker.
        if matches!(&error.cause, QueryCause::MembershipTooLarge)
            || matches!(&error.cause, QueryCause::Sql(fault) if fault.kind == SqlErrorKind::TooLarge)
        {
            tracing::warn!(%error, sql, "a query of a ticket exceeds a limit");
        }
        match &error.cause {
            QueryCause::Field { field: "cursor", .. } => Self::invalid_cursor(),
            QueryCause::Field { .. }
            | QueryCause::Denied(_)
            | QueryCause::LiveResultTooLarge
            | QueryCause::MembershipTooLarge
            | QueryCause::NamesChanged => Self::Shown(error),
            // The planner has rejected a value of the page.
            QueryCause::Sql(fault) if sql.get(fault.span.start as usize..fault.span.end as usize) == Some("?") => {
                Self::Shown(error)
            }
            _ => {
                tracing::debug!(%error, "a query of a ticket has failed");
                Self::Hidden(error)
            }
        }
    }

    pub(super) fn shown(cause: QueryCause) -> Self {
        Self::Shown(cause.into())
    }

    pub(super) fn invalid_cursor() -> Self {
        let reason =
            "it does not belong to this query with these values, or cannot be continued: run the query without it";
        Self::shown(QueryCause::Field { field: "cursor", reason: reason.to_owned() })
    }
}
