//! The only way from the lines of a named query to the bearer of the ticket. Only rows, deletions and the ends of
//! versions without warnings pass. Each other line is written again as a [`BearerLine`], or dropped.

use std::sync::Arc;

use levada_access::QuerySecret;
use levada_api::{BearerLine, SqlChunk, SqlLine, SqlLineType};
use levada_model::{Principal, TicketQuery, json};
use tokio::time::{Instant, timeout_at};

use super::cursor::BearerCursors;
use super::error::BearerError;
use crate::lines::{SILENCE_MAX, SqlLines};

/// The lines of a named query. Dropping it ends the query.
pub struct BearerLines {
    lines: SqlLines,
    name: String,
    query: Arc<TicketQuery>,
    secret: QuerySecret,
    cursors: BearerCursors,
    /// Whether the keys are no secret: the rows have their columns, or a live query has made them.
    shows_keys: bool,
    has_warned: bool,
    /// Whether rows have come after the last cursor. With that cursor after them, a client would get these rows twice.
    is_ahead_of_cursor: bool,
    /// When `progress` comes without other lines. The query's own lines would show when others write.
    progress_at: Instant,
}

impl BearerLines {
    pub(super) fn new(lines: SqlLines, name: String, query: Arc<TicketQuery>, secret: QuerySecret) -> Self {
        let cursors = BearerCursors::new();
        let progress_at = Instant::now() + SILENCE_MAX;
        Self {
            lines,
            name,
            query,
            secret,
            cursors,
            shows_keys: false,
            has_warned: false,
            is_ahead_of_cursor: false,
            progress_at,
        }
    }

    /// Returns the next lines, as [`SqlLines::next`] does.
    pub async fn next(&mut self) -> Option<Result<SqlChunk, BearerError>> {
        let mut shown = SqlChunk::default();
        while shown.is_empty() {
            // The `progress` lines of a live query have fixed times already.
            let is_live = self.lines.is_live();
            let next = self.lines.next();
            let next = if is_live { Ok(next.await) } else { timeout_at(self.progress_at, next).await };
            match next {
                Ok(Some(Ok(chunk))) => self.rewrite(&chunk, &mut shown),
                Ok(Some(Err(error))) => return Some(Err(BearerError::of_query(error, &self.query.sql))),
                Ok(None) => return None,
                Err(_) if self.is_ahead_of_cursor => self.progress_at += SILENCE_MAX,
                Err(_) => self.write_progress(&mut shown),
            }
        }
        Some(Ok(shown))
    }

    /// Waits for a failure, as [`SqlLines::failure`] does.
    pub async fn failure(&mut self) -> BearerError {
        BearerError::of_query(self.lines.failure().await, &self.query.sql)
    }

    /// Checks that the ticket of `who` still has this query, after a renewal.
    ///
    /// # Errors
    /// When the name is missing, or means another query.
    pub fn check_ticket(&self, who: &Principal) -> Result<(), BearerError> {
        match who.ticket_query(&self.name) {
            Some((_, query)) if query == self.query => Ok(()),
            _ => Err(BearerError::NoQuery(self.name.clone())),
        }
    }

    /// Calls [`SqlLines::sync`].
    pub fn sync(&mut self) {
        self.lines.sync();
    }

    /// The query, for questions about its kind and its topics. A shared reference gives none of its lines.
    pub fn query_lines(&self) -> &SqlLines {
        &self.lines
    }

    fn rewrite(&mut self, chunk: &SqlChunk, shown: &mut SqlChunk) {
        let mut hasher = None;
        for (line_type, line) in chunk.iter() {
            self.is_ahead_of_cursor |= line_type == SqlLineType::Row && self.cursors.position.is_some();
            if line_type == SqlLineType::CaughtUp && has_no_warnings(line) {
                shown.push_copy(line_type, line);
            } else if !matches!(line_type, SqlLineType::Row | SqlLineType::Delete) {
                self.rewrite_other(SqlLine::from_json(line).expect("a chunk has only valid lines"), shown);
            } else if self.shows_keys {
                shown.push_copy(line_type, line);
            } else {
                shown.push_with_key(line_type, line, |key| hasher.get_or_insert_with(|| self.secret.key_hasher())(key));
            }
        }
    }

    /// A line that is no change of the rows.
    fn rewrite_other(&mut self, line: SqlLine, shown: &mut SqlChunk) {
        match line {
            SqlLine::Columns(columns) => {
                // A column is a key only if the query selects all parts of the key.
                self.shows_keys = columns.live || columns.columns.iter().any(|column| column.key);
                BearerLine::Columns(&columns).write(shown);
            }
            SqlLine::CaughtUp => BearerLine::CaughtUp.write(shown),
            SqlLine::Version(version) => BearerLine::Version(&version).write(shown),
            SqlLine::Age { age_ms } => BearerLine::Age { age_ms }.write(shown),
            SqlLine::Progress { cursor, .. } => {
                self.cursors.position = cursor;
                if std::mem::take(&mut self.is_ahead_of_cursor)
                    || !shown.is_empty()
                    || self.progress_at <= Instant::now()
                {
                    self.write_progress(shown);
                }
            }
            SqlLine::Warning(warning) if self.has_warned || !warning.code.affects_rows() => {}
            SqlLine::Warning(_) => {
                self.has_warned = true;
                BearerLine::Incomplete.write(shown);
            }
            SqlLine::End { rows, .. } => BearerLine::End { rows }.write(shown),
            SqlLine::Done(_) | SqlLine::Problem { .. } | SqlLine::Row { .. } | SqlLine::Delete { .. } => {
                unreachable!("a SELECT has no such line, or it is a change")
            }
        }
    }

    fn write_progress(&mut self, shown: &mut SqlChunk) {
        BearerLine::Progress { cursor: self.cursors.seal(&self.secret).as_deref() }.write(shown);
        self.progress_at = Instant::now() + SILENCE_MAX;
    }
}

/// Whether this is the end of a version that has only its time and the keys of the rows. It does not read that long
/// list.
fn has_no_warnings(line: &[u8]) -> bool {
    json::members(str::from_utf8(line).expect("a line is JSON"))
        .any(|(name, value)| name == "warnings" && value == "[]")
}
