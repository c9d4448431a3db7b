//! Runs a text statement by statement. So each may return rows, what was done is printed before a later error, and a
//! file may be larger than a request.

use std::future::ready;
use std::pin::pin;
use std::time::Duration;

use anyhow::{anyhow, ensure};
use levada_api::{ErrorCode, Problem, SqlLine, SqlRequest, WarningDetail};
use levada_client::{Client, ClientError};
use levada_sql::Position;
use levada_sql::syntax::{Name, Statement, StatementText, parse_request, split_statements};
use serde_json::value::RawValue;
use tokio::time::{MissedTickBehavior, interval};

use super::caret::mark;
use super::results::Results;
use crate::confirmation::{Confirmation, DETAILS_MAX, Question};
use crate::dependents;
use crate::failure::Usage;
use crate::output::{Output, counted, note, one_line};
use crate::project::losses;
use crate::rebuild;

/// How often the line of progress is drawn. Its time also continues while the broker sends nothing.
const DRAW_INTERVAL: Duration = Duration::from_millis(250);

/// Runs texts, and keeps their `SET` for later ones.
pub(super) struct Runner {
    client: Client,
    /// The fields of all requests, with the parameters of the whole text.
    fields: SqlRequest,
    /// The last `SET` and a line break, or nothing. It lasts only for its request, so each request begins with it.
    set: String,
    results: Results,
    confirmation: Confirmation,
    /// What the question before the present text has shown about its `DELETE` statements.
    confirmed: Vec<Preview>,
}

/// What a `DELETE` would do, according to a `SELECT` with its condition.
#[derive(Default)]
struct Preview {
    /// The position of the statement in its text.
    start: u32,
    rows: u64,
    warnings: Vec<WarningDetail>,
}

/// How a text has ended without an error.
pub(super) enum Ending {
    /// The text has no statement.
    Empty,
    Complete,
    /// A signal has ended its last statement, a push query.
    Stopped {
        cursor: Option<String>,
    },
    /// A signal has come before it was complete.
    Interrupted,
}

/// A statement in its text.
#[derive(Default)]
struct Piece<'t> {
    whole: &'t str,
    extent: StatementText,
    is_set: bool,
    /// Whether it is `UPDATE`, `DELETE` or an `INSERT` with `ON CONFLICT`.
    changes_rows: bool,
    /// The stream or table whose records or rows the statement deletes.
    deletes_from: Option<Name>,
    /// Where `RETURNING` begins in the statement's own text.
    returning_start: Option<usize>,
    /// The stream, table or query that the statement drops or terminates.
    removes: Option<Name>,
    /// Whether the statement creates a stream, table, view or persistent query.
    is_definition: bool,
}

impl Runner {
    pub(super) fn new(client: Client, fields: SqlRequest, output: Output, confirmation: Confirmation) -> Self {
        Self { client, fields, set: String::new(), results: Results::new(output), confirmation, confirmed: Vec::new() }
    }

    pub(super) fn client(&self) -> &Client {
        &self.client
    }

    /// Asks before statements that delete a topic, rows or a persistent query.
    pub(super) async fn confirm(&mut self, text: &str) -> anyhow::Result<()> {
        let mut previews = Vec::new();
        let question = async {
            let mut details = Vec::new();
            let mut has_definitions = false;
            let mut params = self.fields.params.clone().into_iter();
            for extent in split_statements(text) {
                let piece = Piece::parse(text, extent)?;
                let own_params = params.by_ref().take(piece.extent.parameters).collect();
                let losses = Box::pin(piece.losses(&self.client)).await;
                let losses = losses.unwrap_or_else(|error| vec![format!("cannot check what is lost: {error}")]);
                // An earlier statement can declare the name on a topic that already has records.
                if !losses.is_empty() || (has_definitions && piece.deletes_from.is_some()) {
                    details.push(piece.in_one_line());
                    details.extend(losses);
                    if let Some(preview) = Box::pin(piece.preview(&self.client, own_params)).await {
                        details.push(format!("the statement selects {}", counted(preview.rows, "row")));
                        details.extend(preview.warnings.iter().map(warning_line));
                        if details.len() <= DETAILS_MAX {
                            previews.push(preview);
                        }
                    }
                }
                has_definitions |= piece.is_definition;
            }
            Ok(if details.is_empty() { None } else { Some(Question::new("This deletes data. Continue?", details)) })
        };
        self.confirmation.ask(question).await?;
        self.confirmed = previews;
        Ok(())
    }

    /// Runs the statements of a text until the first error, or until `stop` returns.
    pub(super) async fn run(&mut self, text: &str, stop: impl Future<Output = ()>) -> anyhow::Result<Ending> {
        let pieces = split_statements(text).into_iter().map(|extent| Piece::parse(text, extent));
        let pieces = pieces.collect::<anyhow::Result<Vec<_>>>()?;
        let needed = pieces.iter().map(|piece| piece.extent.parameters).sum::<usize>();
        let given = self.fields.params.len();
        if needed != given {
            return Err(
                Usage(format!("the text has {needed} `?`, and --param gives {given}: expected one for each")).into()
            );
        }
        let mut stop = pin!(stop);
        let mut params = self.fields.params.clone().into_iter();
        for (index, piece) in pieces.iter().enumerate() {
            let is_last = index + 1 == pieces.len();
            let mut request = self.request(piece, params.by_ref().take(piece.extent.parameters).collect(), is_last);
            let mut result = self.send_until(piece, &request, stop.as_mut()).await;
            if let Some(Err(error)) = &result
                && let Some(problem) = strict_refusal(error)
            {
                self.results.finish()?;
                if !self.confirmed.iter().any(|preview| preview.covers(piece, problem)) {
                    piece.confirm_warnings(problem, stop.as_mut()).await?;
                }
                request.strict_changes = false;
                result = self.send_until(piece, &request, stop.as_mut()).await;
            }
            let is_push = self.results.is_push();
            let cursor = self.results.take_cursor();
            // The rows before an error or a signal are printed too.
            self.results.finish()?;
            match result {
                Some(result) => result.map_err(|error| piece.locate(error, self.set.lines().count()))?,
                None if is_push && is_last => return Ok(Ending::Stopped { cursor }),
                None => {
                    note("stopped before the end; a statement that changes something may still have run");
                    return Ok(Ending::Interrupted);
                }
            }
            if piece.is_set {
                self.set = format!("{};\n", piece.text().replace('\r', "\n"));
            }
        }
        Ok(if pieces.is_empty() { Ending::Empty } else { Ending::Complete })
    }

    fn request(&self, piece: &Piece<'_>, params: Vec<Box<RawValue>>, is_last: bool) -> SqlRequest {
        let cursor = if is_last { self.fields.cursor.clone() } else { None };
        let from = if cursor.is_none() { self.fields.from.clone() } else { None };
        let strict_changes = piece.changes_rows && self.confirmation.asks();
        SqlRequest { sql: [&self.set, piece.text()].concat(), params, from, cursor, strict_changes, ..self.fields }
    }

    /// Sends a statement. Returns `None` if `stop` completes first.
    async fn send_until(
        &mut self,
        piece: &Piece<'_>,
        request: &SqlRequest,
        stop: impl Future<Output = ()>,
    ) -> Option<anyhow::Result<()>> {
        self.results.begin_statement(piece.after_keyword("EXPLAIN").is_some());
        tokio::select! {
            biased;
            () = stop => None,
            result = self.send(request) => Some(result),
        }
    }

    async fn send(&mut self, request: &SqlRequest) -> anyhow::Result<()> {
        let mut response = self.client.sql(request).await?;
        if !self.set.is_empty() {
            // Its `done` was printed when it was new.
            response.next().await?;
        }
        let mut rebuilt = None;
        let mut draws = interval(DRAW_INTERVAL);
        draws.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            // A push query shows its rows as soon as no more have arrived.
            tokio::select! {
                biased;
                _ = draws.tick(), if self.results.can_show_progress() => self.results.show_progress()?,
                line = response.next() => match line? {
                    Some(SqlLine::Done(done)) if done.statement == "REBUILD" => rebuilt = Some(done),
                    Some(line) => self.results.print(line)?,
                    None => break,
                },
                () = ready(()), if self.results.is_push() && self.results.has_unwritten() => self.results.flush()?,
            }
        }
        // The next statement expects the new rows.
        if let Some(mut done) = rebuilt {
            rebuild::follow(&self.client, done.name.as_deref().unwrap_or_default()).await?;
            done.rebuilt_tables = rebuild::rebuilt_tables(&self.client, &done.processors).await;
            self.results.print(SqlLine::Done(done))?;
        }
        Ok(())
    }
}

impl Preview {
    /// Whether a [`strict_refusal`] of this statement has nothing new for the user.
    fn covers(&self, piece: &Piece<'_>, problem: &Problem) -> bool {
        self.start == piece.extent.span.start
            && problem.members.rows.is_some_and(|rows| rows <= self.rows)
            && problem.members.warning_details.iter().all(|warning| self.warnings.contains(warning))
    }
}

impl<'t> Piece<'t> {
    fn parse(whole: &'t str, extent: StatementText) -> anyhow::Result<Self> {
        let piece = Self { whole, extent, ..Self::default() };
        match parse_request(piece.text()) {
            Ok(statements) => Ok(Self {
                is_set: statements.iter().any(Statement::is_set),
                changes_rows: statements
                    .iter()
                    .any(|statement| statement.is_update() || statement.is_delete() || statement.is_upsert()),
                deletes_from: statements.iter().find_map(Statement::deletes_from).cloned(),
                returning_start: statements.iter().find_map(Statement::returning_span).map(|span| span.start as usize),
                removes: statements.iter().find_map(Statement::removes).cloned(),
                is_definition: statements.iter().any(|statement| statement.outline().is_ok()),
                ..piece
            }),
            Err(error) => Err(match error.position(piece.text()) {
                Some(at) => piece.error_at(at, &error.detail),
                None => anyhow!("line {}: {error}", piece.start().line),
            }),
        }
    }

    /// What the statement destroys, and what depends on that. Empty if the statement names nothing that exists.
    async fn losses(&self, client: &Client) -> Result<Vec<String>, ClientError> {
        let mut sentences = Vec::new();
        if let Some(name) = &self.deletes_from
            && let Some(topic) = dependents::declared_topic(client, name).await?
        {
            if self.removes.is_some() {
                sentences = dependents::of_deletion(client, &topic).await;
            } else {
                sentences.push(format!("topic {} has {}", topic.name, losses::records_text(&topic.partitions)));
                sentences.extend(dependents::of_topic(client, &topic.name).await);
            }
        }
        if let Some(name) = &self.removes {
            let mut of_queries = dependents::of_queries(client, name).await?;
            of_queries.retain(|sentence| !sentences.contains(sentence));
            sentences.extend(of_queries);
        }
        Ok(sentences)
    }

    /// Previews a `DELETE` with a `SELECT`, whose warnings the prompt can show. `None` means no `DELETE`, or a failure.
    async fn preview(&self, client: &Client, mut params: Vec<Box<RawValue>>) -> Option<Preview> {
        let sql = format!("SELECT COUNT(*) AS n{}", self.after_keyword("DELETE")?);
        // The last parameters may belong to `RETURNING`.
        params.truncate(split_statements(&sql).first()?.parameters);
        let mut response = client.sql(&SqlRequest { sql, params, ..SqlRequest::default() }).await.ok()?;
        let mut preview = Preview { start: self.extent.span.start, ..Preview::default() };
        while let Some(line) = response.next().await.ok()? {
            match line {
                SqlLine::Row { row, .. } => preview.rows = levada_model::json::member(row.get(), "n")?.parse().ok()?,
                SqlLine::Warning(warning) => preview.warnings.push(warning),
                _ => (),
            }
        }
        Some(preview)
    }

    /// Asks whether to run the statement despite the warnings of a [`strict_refusal`]. Fails if the user declines.
    async fn confirm_warnings(&self, problem: &Problem, stop: impl Future<Output = ()>) -> anyhow::Result<()> {
        let rows = problem.members.rows.ok_or_else(|| anyhow!("{}", problem.detail))?;
        let warnings = problem.members.warning_details.iter().map(warning_line);
        let details = [self.in_one_line()].into_iter().chain(warnings).collect();
        let question = Question::new(format!("This changes {}. Continue?", counted(rows, "row")), details);
        let agrees = tokio::select! {
            biased;
            () = stop => false,
            agrees = question.ask() => agrees?,
        };
        ensure!(agrees, "cancelled; the statement in line {} and all later ones have not run", self.start().line);
        Ok(())
    }

    fn in_one_line(&self) -> String {
        self.text().split_whitespace().collect::<Vec<_>>().join(" ")
    }

    fn text(&self) -> &'t str {
        &self.whole[self.extent.span.start as usize..self.extent.span.end as usize]
    }

    /// The rest of the statement without `RETURNING`, if it begins with this word.
    fn after_keyword(&self, keyword: &str) -> Option<&'t str> {
        let text = self.returning_start.map_or(self.text(), |start| &self.text()[..start]);
        let (start, rest) = text.split_at_checked(keyword.len())?;
        start.eq_ignore_ascii_case(keyword).then_some(rest)
    }

    fn start(&self) -> Position {
        self.extent.span.position(self.whole).expect("a statement is a part of its text")
    }

    /// Adds the place in the whole text to the error of a request, which had other lines before this statement.
    fn locate(&self, error: anyhow::Error, lines_before: usize) -> anyhow::Error {
        let Some(problem) = error.downcast_ref::<ClientError>().and_then(ClientError::problem) else { return error };
        match position_of(problem, lines_before) {
            Some(at) => self.error_at(at, &format!("{} ({})", problem.detail, problem.code)),
            None if self.whole.trim().lines().count() > 1 => error.context(format!("line {}", self.start().line)),
            None => error,
        }
    }

    /// An error at a place of this statement.
    fn error_at(&self, at: Position, detail: &str) -> anyhow::Error {
        let start = self.start();
        let column = if at.line == 1 { start.column.saturating_add(at.column - 1) } else { at.column };
        let at = Position { line: start.line.saturating_add(at.line - 1), column, length: at.length };
        anyhow!("line {}, column {column}: {}\n{}", at.line, one_line(detail.as_bytes()), mark(self.whole, at))
    }
}

/// The problem of a request that has changed nothing, because its statement has a warning and `strict_changes` is set.
fn strict_refusal(error: &anyhow::Error) -> Option<&Problem> {
    let problem = error.downcast_ref::<ClientError>()?.problem()?;
    (problem.code == ErrorCode::SuspiciousChange).then_some(problem)
}

fn warning_line(warning: &WarningDetail) -> String {
    format!("warning: {}", warning.detail)
}

fn position_of(problem: &Problem, lines_before: usize) -> Option<Position> {
    let line = problem.members.line?.checked_sub(lines_before as u64);
    let [line, column, length] = [line, problem.members.column, problem.members.length].map(|n| u32::try_from(n?).ok());
    Some(Position { line: line?.max(1), column: column?.max(1), length: length? })
}
