//! A request while its statements run, and what is checked before the first one does.

use std::sync::Arc;
use std::time::Duration;

use levada_api::{SqlChunk, SqlColumns, SqlDone, SqlKind, SqlLine, SqlRequest};
use levada_model::{Principal, Warning};
use levada_processors::{START_RULE, named_start};
use levada_sql::limits::{SQL_INTERVAL_MS_MAX, SQL_TEXT_BYTES_MAX, SQL_WAIT_MS, SQL_WAIT_MS_MAX};
use levada_sql::syntax::Statement;
use levada_sql::{Span, SqlError};
use serde_json::value::RawValue;

use crate::error::QueryCause;
use crate::statements::{Answer, SqlWriteOptions};

/// A request while its statements run.
pub(crate) struct RequestContext {
    pub(crate) who: Principal,
    pub(crate) request: Arc<SqlRequest>,
    pub(crate) options: SqlWriteOptions,
    /// The lines of the statements that have run.
    pub(crate) lines: SqlChunk,
    /// Whether one of them has changed something.
    pub(crate) is_partial: bool,
    /// The value of the last `SET`.
    pub(crate) start: Option<String>,
    /// The value for [`Settings::page_params`](levada_sql::plan::Settings::page_params).
    pub(crate) page_params: Option<Vec<usize>>,
    /// The value for [`Settings::members`](levada_sql::plan::Settings::members).
    pub(crate) members: Vec<Box<RawValue>>,
    /// The value for [`Settings::keeps_member_joins`](levada_sql::plan::Settings::keeps_member_joins).
    pub(crate) keeps_member_joins: bool,
}

impl RequestContext {
    pub(crate) fn new(who: &Principal, request: impl Into<Arc<SqlRequest>>) -> Self {
        Self {
            who: who.clone(),
            request: request.into(),
            options: SqlWriteOptions::default(),
            lines: SqlChunk::default(),
            is_partial: false,
            start: None,
            page_params: None,
            keeps_member_joins: false,
            members: Vec::new(),
        }
    }

    /// Copies the request, to plan its last statement again for this principal.
    pub(crate) fn again_for(&self, who: Principal) -> Self {
        Self {
            start: self.start.clone(),
            page_params: self.page_params.clone(),
            keeps_member_joins: self.keeps_member_joins,
            ..Self::new(&who, self.request.clone())
        }
    }

    /// The longest wait for a writer of the sources, or for an open transaction.
    pub(crate) fn wait(&self) -> Duration {
        Duration::from_millis(self.request.wait_ms.unwrap_or(SQL_WAIT_MS).min(SQL_WAIT_MS_MAX))
    }

    pub(crate) fn text_of(&self, statement: &Statement) -> &str {
        &self.request.sql[statement.span.start as usize..statement.span.end as usize]
    }

    pub(crate) fn set(&mut self, start: String) {
        self.start = Some(start);
        self.lines.push(&SqlLine::Done(SqlDone { statement: "SET".to_owned(), ..SqlDone::default() }));
    }

    pub(crate) fn add(&mut self, answer: Answer, warnings: Vec<Warning>) {
        let further = if let Answer::Warned(_, further) = &answer { further.clone() } else { Vec::new() };
        let warnings = warnings.iter().chain(&further).map(SqlLine::from);
        match answer {
            Answer::Done(done) | Answer::Warned(done, _) | Answer::Inserted(done, _) => {
                self.is_partial = true;
                self.lines.push(&SqlLine::Done(done));
                warnings.for_each(|warning| self.lines.push(&warning));
            }
            Answer::Rows { columns, rows } => {
                self.lines.push(&SqlLine::Columns(SqlColumns {
                    kind: SqlKind::Stream,
                    columns,
                    push: false,
                    resumed: false,
                    live: false,
                }));
                rows.iter().for_each(|row| self.lines.push_row(None, row.as_bytes()));
                warnings.for_each(|warning| self.lines.push(&warning));
                self.lines.push(&SqlLine::End { rows: rows.len() as u64, read: 0, skipped: 0 });
            }
        }
    }
}

/// Checks which statements the request may have, before any of them runs.
pub(crate) fn check_order(statements: &[Statement], is_read_only: bool) -> Result<(), SqlError> {
    let Some((last, earlier)) = statements.split_last() else {
        return Err(SqlError::syntax(Span::default(), "the text has no statement: send one, such as SHOW TOPICS"));
    };
    if let Some(statement) = earlier.iter().find(|statement| statement.returns_rows()) {
        let detail = "only the last statement may return rows: send this one in a request of its own";
        return Err(SqlError::invalid(statement.span, detail));
    }
    let other = earlier.iter().find(|statement| !statement.is_set()).or(Some(last).filter(|last| !last.is_query()));
    match other {
        Some(other) if is_read_only => Err(SqlError::invalid(
            other.span,
            "this request takes one SELECT: send others with POST /v1/sql, and accept JSON",
        )),
        _ => Ok(()),
    }
}

pub(crate) fn check_fields(request: &SqlRequest, statements: &[Statement]) -> Result<(), QueryCause> {
    if request.params.iter().map(|value| value.get().len()).sum::<usize>() > SQL_TEXT_BYTES_MAX {
        return Err(QueryCause::too_large(format!(
            "params have more than {SQL_TEXT_BYTES_MAX} bytes together: send fewer or smaller values"
        )));
    }
    let placeholders = statements.iter().map(|statement| statement.parameters).sum::<usize>();
    let values = request.params.len();
    let (field, reason) = if placeholders != values {
        ("params", format!("it has {values} values, and the text has {placeholders} `?`: give one value for each"))
    } else if request.from.as_deref().is_some_and(|from| named_start(from).is_none()) {
        ("from", START_RULE.to_owned())
    } else if request.interval_ms > Some(SQL_INTERVAL_MS_MAX) {
        ("interval_ms", format!("expected at most {SQL_INTERVAL_MS_MAX}"))
    } else if request.cursor.is_some() && !statements.iter().any(Statement::is_query) {
        ("cursor", "it continues a push query, and the text has none: leave it out".to_owned())
    } else {
        return Ok(());
    };
    Err(QueryCause::Field { field, reason })
}
