//! Errors of statements, queries and look-ups.

use levada_api::{Effect, ErrorCode, Problem, WarningDetail, echo};
use levada_queries::{ApplyError, BearerError, QueryCause, QueryError};
use levada_sql::SqlErrorKind;

use super::{denied, fetch, invalid_field, modules, processors, produce, registry};
use crate::response::ProblemResponse;

/// Where a request has its fields, such as `from`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FieldsIn {
    /// The fields are in a body or a frame.
    Json,
    /// The fields are query parameters.
    Url,
}

/// A call that failed, or a query that has ended with an error.
pub(crate) fn problem(error: QueryError, fields: FieldsIn) -> Problem {
    let mut problem = match error.cause {
        QueryCause::Sql(error) => Problem::new(code(error.kind), error.detail),
        QueryCause::Field { field, reason } => invalid_value(field, reason, fields),
        QueryCause::EndedEarly { rows, cause } => ended_early(rows, self::problem((*cause).into(), fields)),
        ref cause @ QueryCause::Suspicious { rows, ref warnings, .. } => {
            Problem::new(ErrorCode::SuspiciousChange, cause.to_string()).with(|members| {
                members.rows = Some(rows);
                members.warning_details = warnings.iter().map(WarningDetail::from).collect();
            })
        }
        QueryCause::Busy(reason) => Problem::new(ErrorCode::Overloaded, reason),
        cause @ (QueryCause::LiveResultTooLarge | QueryCause::MembershipTooLarge) => {
            Problem::new(ErrorCode::SqlTooLarge, cause.to_string())
        }
        cause @ QueryCause::NamesChanged => Problem::new(ErrorCode::QueryChanged, cause.to_string()),
        cause @ (QueryCause::MirrorNotReady(_) | QueryCause::CommitGone(_)) => {
            Problem::new(ErrorCode::MirrorNotReady, cause.to_string())
        }
        cause @ QueryCause::MirrorTableFailed { is_retryable, .. } => {
            Problem { retryable: is_retryable, ..Problem::new(ErrorCode::MirrorTableFailed, cause.to_string()) }
        }
        cause @ QueryCause::DiskLow(_) => Problem::new(ErrorCode::DiskLow, cause.to_string()),
        cause @ QueryCause::IndexFailed { .. } => Problem::new(ErrorCode::StorageFailed, cause.to_string()),
        QueryCause::Denied(error) => denied(&error),
        QueryCause::Fetch(error) => fetch::problem(&error),
        QueryCause::Produce(error) => without_pointers(produce::problem(error, produce::no_pointer)),
        QueryCause::Store(error) => produce::append(&error),
        QueryCause::Topic(error) => without_pointers(ProblemResponse::from(error).0),
        QueryCause::Module(error) => without_pointers(modules::problem(error)),
        QueryCause::Registry(error) => registry::problem(&error),
        QueryCause::Processor(error) => without_pointers(processors::problem(error)),
    };
    if let Some(at) = error.position {
        problem = problem.in_sql(at.line.into(), at.column.into(), at.length.into());
    }
    if error.is_partial { problem.effect(Effect::Partial) } else { problem }
}

/// The problem that the bearer of a ticket sees for a failed call or query.
pub(crate) fn for_bearer(error: BearerError, fields: FieldsIn) -> Problem {
    match error {
        BearerError::NoQuery(name) => Problem::new(
            ErrorCode::Denied,
            format!("this needs a ticket with the query {}; get one from POST /v1/tickets", echo(&name)),
        ),
        BearerError::Shown(error) => problem(error, fields),
        BearerError::Hidden(error) => {
            let Problem { code, retryable, members, .. } = problem(error, fields);
            let remedy = if retryable { "try again" } else { "to see why, run the query with a token" };
            let hidden =
                Problem { retryable, ..Problem::new(code, format!("the query of the ticket has failed; {remedy}")) };
            hidden.with(|m| m.retry_after_ms = members.retry_after_ms)
        }
    }
}

/// The problem for a failed SQL request with files. It points to the place of the error, if that is known.
pub(crate) fn of_files(ApplyError { error, pointer }: ApplyError) -> Problem {
    let problem = problem(*error, FieldsIn::Json);
    let detail = problem.detail.clone();
    match pointer {
        Some(pointer) => Problem { errors: Vec::new(), ..problem }.at(pointer, detail),
        None => problem,
    }
}

/// The problem that has ended a statement after this many rows.
fn ended_early(rows: u64, cause: Problem) -> Problem {
    let count = if cause.effect == Effect::None { rows.to_string() } else { format!("at least {rows}") };
    let detail = format!("the statement has ended early, and has changed {count} of its rows: {}", cause.detail);
    let effect = if rows > 0 { Effect::Partial } else { cause.effect };
    // The same request would change these rows a second time.
    Problem { detail, effect, retryable: cause.retryable && effect == Effect::None, ..cause }
}

fn code(kind: SqlErrorKind) -> ErrorCode {
    match kind {
        SqlErrorKind::Syntax => ErrorCode::SqlSyntax,
        SqlErrorKind::Invalid => ErrorCode::InvalidSql,
        SqlErrorKind::NameConflict => ErrorCode::SqlNameConflict,
        SqlErrorKind::TooLarge => ErrorCode::SqlTooLarge,
    }
}

fn invalid_value(field: &str, reason: String, fields: FieldsIn) -> Problem {
    match fields {
        _ if field == "cursor" => Problem::new(ErrorCode::InvalidCursor, format!("cursor: {reason}")),
        FieldsIn::Json => invalid_field(format!("/{field}"), reason),
        FieldsIn::Url => Problem::new(ErrorCode::InvalidParameter, format!("{field}: {reason}")),
    }
}

/// The pointers of other routes' errors name places that a request with SQL does not have. What only they say moves to
/// the detail.
fn without_pointers(mut problem: Problem) -> Problem {
    for error in std::mem::take(&mut problem.errors) {
        if let Some(rest) = problem.detail.strip_prefix(&format!("{}: ", error.pointer)) {
            problem.detail = rest.to_owned();
        }
        if !problem.detail.contains(&error.detail) {
            problem = problem.hint(&error.detail);
        }
    }
    problem
}
