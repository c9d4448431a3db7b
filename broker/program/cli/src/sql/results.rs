//! Prints the lines of a response: rows to standard output, and all else to standard error unless the output is a
//! table.

use std::io;

use levada_api::{SqlDone, SqlKind, SqlLine, SqlVersion};
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::time::Instant;

use super::grid::{Grid, LiveTable, Style};
use super::progress::Progress;
use crate::output::{Format, Output, Printer, counted, is_interactive, note, status, time_text};

/// Prints one result after the other.
pub(super) struct Results {
    printer: Printer,
    output: Output,
    /// The result that is being printed; `None` between two results.
    current: Option<Current>,
    has_unwritten: bool,
    cursor: Option<String>,
    can_show_progress: bool,
    /// When the current statement was sent.
    started: Instant,
    /// Whether the current statement is `EXPLAIN`, and its rows are for people.
    is_plan: bool,
}

/// A row of `EXPLAIN`.
#[derive(Deserialize)]
struct Stage {
    /// The tree of relations.
    plan: Option<String>,
    processor: String,
    /// The processor's definition; `None` for a stage that only a one-time query has.
    document: Option<Box<RawValue>>,
    /// Whether the query is routed, indexed and shared. Only the last stage of a `SELECT` has this.
    cost: Option<String>,
    /// Statements that make it cheaper.
    advice: Option<String>,
}

/// A result that has begun.
struct Current {
    progress: Progress,
    /// Whether its rows replace and delete earlier ones.
    has_changes: bool,
    /// The grid of rows; `None` for JSON, for a plan, and for a live result.
    grid: Option<Grid>,
    /// A live result, unless the output is JSON.
    live: Option<LiveTable>,
}

impl Results {
    pub(super) fn new(output: Output) -> Self {
        Self {
            printer: Printer::new(output.format()),
            output,
            current: None,
            has_unwritten: false,
            cursor: None,
            can_show_progress: status::is_available(),
            started: Instant::now(),
            is_plan: false,
        }
    }

    /// Call this before a statement is sent.
    pub(super) fn begin_statement(&mut self, is_explain: bool) {
        self.started = Instant::now();
        self.is_plan = is_explain && self.is_table();
    }

    pub(super) fn can_show_progress(&self) -> bool {
        self.can_show_progress
    }

    /// Whether the result of a push query has begun.
    pub(super) fn is_push(&self) -> bool {
        self.current.as_ref().is_some_and(|current| current.progress.is_push)
    }

    /// Whether rows have come since the last [`flush`](Self::flush).
    pub(super) fn has_unwritten(&self) -> bool {
        self.has_unwritten
    }

    /// The last cursor of the query.
    pub(super) fn take_cursor(&mut self) -> Option<String> {
        self.cursor.take()
    }

    pub(super) fn print(&mut self, line: SqlLine) -> io::Result<()> {
        match line {
            SqlLine::Done(done) if self.is_table() => self.printer.line(describe(&done)).and(self.printer.flush())?,
            SqlLine::Done(done) => note(describe(&done)),
            SqlLine::Columns(columns) => {
                let has_changes = columns.push && columns.kind == SqlKind::Table;
                let style = match self.output {
                    Output::Csv => Some(Style::Csv { has_changes: has_changes && !columns.live }),
                    _ if self.is_plan => None,
                    _ => self.is_table().then_some(Style::Table),
                };
                let (grid, live) = match style {
                    Some(style) if columns.live => (None, Some(LiveTable::new(style, columns.columns))),
                    Some(style) => (Some(Grid::new(style, columns.columns)), None),
                    None if columns.live => {
                        // It tells the reader to drop its rows.
                        self.printer.serialized_item(&SqlLine::Columns(columns.clone()))?;
                        (None, None)
                    }
                    None => (None, None),
                };
                let progress = Progress { started: self.started, is_push: columns.push, read: 0, lag: 0 };
                self.current = Some(Current { progress, has_changes, grid, live });
                if columns.push && !has_changes {
                    self.inform("waiting for records; Ctrl-C ends the query")?;
                }
            }
            SqlLine::Row { .. } | SqlLine::Delete { .. } => self.print_change(&line)?,
            SqlLine::CaughtUp => self.inform("waiting for changes; Ctrl-C ends the query")?,
            SqlLine::Version(version) => self.print_version(version)?,
            SqlLine::Age { age_ms: 0 } => (),
            SqlLine::Age { age_ms } => note(format!("warning: the next version has been due for {} s", age_ms / 1_000)),
            SqlLine::Progress { read, lag, cursor } => {
                self.cursor = cursor;
                if let Some(Current { progress, .. }) = &mut self.current {
                    (progress.read, progress.lag) = (read, lag);
                }
                // Rows may have erased the line.
                if self.can_show_progress && !status::is_shown() {
                    self.show_progress()?;
                }
            }
            SqlLine::Warning(warning) => note(format!("warning: {}", warning.detail)),
            SqlLine::End { rows, read, .. } => {
                self.finish()?;
                self.inform(&format!("{}, {} read", counted(rows, "row"), counted(read, "record")))?;
            }
            SqlLine::Problem { .. } => unreachable!("the client returns it as an error"),
        }
        Ok(())
    }

    /// Brings the line of progress up to date. Call it only if it [can be shown](Self::can_show_progress).
    pub(super) fn show_progress(&mut self) -> io::Result<()> {
        match self.current.as_ref().and_then(|current| current.progress.describe(Instant::now())) {
            Some(text) if !self.printer.is_within_line() => {
                // The terminal may have only the start of a row.
                self.printer.flush()?;
                status::show(&text);
            }
            _ => status::erase(),
        }
        Ok(())
    }

    /// Writes all rows so far.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.make_room_for_rows();
        self.has_unwritten = false;
        if let Some(Current { grid: Some(grid), .. }) = &mut self.current {
            grid.flush(&mut self.printer)?;
        }
        self.printer.flush()
    }

    /// Ends the result, if one has begun.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        status::erase();
        self.has_unwritten = false;
        match self.current.take() {
            Some(Current { grid: Some(grid), .. }) => grid.finish(&mut self.printer).and(self.printer.flush()),
            Some(_) => self.printer.end_items(),
            None => Ok(()),
        }
    }

    fn print_change(&mut self, line: &SqlLine) -> io::Result<()> {
        self.make_room_for_rows();
        let Some(current) = &mut self.current else { return Err(io::Error::other("a row has come without columns")) };
        self.has_unwritten = true;
        match (&mut current.grid, line) {
            (_, SqlLine::Row { key: Some(key), row }) if let Some(table) = &mut current.live => {
                table.set_row(key.clone(), row.clone());
                Ok(())
            }
            (_, SqlLine::Delete { key }) if let Some(table) = &mut current.live => {
                table.delete_row(key);
                Ok(())
            }
            (Some(grid), SqlLine::Row { key, row }) => grid.add_row(key.as_deref(), row, &mut self.printer),
            (Some(grid), SqlLine::Delete { key }) => grid.add_deletion(key, &mut self.printer),
            (_, SqlLine::Row { row, .. }) if self.is_plan => print_stage(row, &mut self.printer),
            (_, SqlLine::Row { row, .. }) if !current.has_changes => self.printer.item(row.get()),
            _ => self.printer.serialized_item(line),
        }
    }

    fn print_version(&mut self, version: SqlVersion) -> io::Result<()> {
        self.make_room_for_rows();
        let Some(Current { live: Some(table), .. }) = &mut self.current else {
            return self.print_change(&SqlLine::Version(version));
        };
        table.print(&version, &mut self.printer)?;
        let rows = counted(table.row_count(), "row");
        self.flush()?;
        version.warnings.iter().for_each(|warning| note(format!("warning: {warning}")));
        self.inform(&format!("{rows} as of {}; Ctrl-C ends the query", time_text(version.as_of)))
    }

    /// Erases the progress line, unless the rows go to a file.
    fn make_room_for_rows(&self) {
        if self.printer.is_terminal() {
            status::erase();
        }
    }

    /// A note for a person who watches a table.
    fn inform(&mut self, text: &str) -> io::Result<()> {
        if self.is_table() && is_interactive() {
            self.flush()?;
            note(format!("({text})"));
        }
        Ok(())
    }

    fn is_table(&self) -> bool {
        self.output == Output::Common(Format::Text)
    }
}

/// Prints the name of a stage, and below it the tree and the document. The costs of the query follow its last stage.
/// A table would put each tree on one line.
fn print_stage(row: &RawValue, printer: &mut Printer) -> io::Result<()> {
    let stage: Stage = serde_json::from_str(row.get())?;
    printer.line(format!("stage {}", stage.processor))?;
    for line in stage.plan.unwrap_or_default().lines() {
        printer.line(format!("  {line}"))?;
    }
    if let Some(document) = stage.document {
        printer.line(format!("  definition: {}", document.get()))?;
    }
    for (title, text) in [("cost", stage.cost), ("to scan once for all values of the parameters", stage.advice)] {
        if let Some(text) = text {
            printer.line(title)?;
            text.lines().try_for_each(|line| printer.line(format!("  {line}")))?;
        }
    }
    Ok(())
}

/// Such as `CREATE TABLE totals (created, topic sums, processor totals)`.
fn describe(SqlDone { statement, name, topic, processors, rows, change, rebuilt_tables }: &SqlDone) -> String {
    let topic = topic.iter().filter(|topic| Some(*topic) != name.as_ref()).map(|topic| format!("topic {topic}"));
    let processors = processors.iter().map(|processor| format!("processor {processor}"));
    let change = change.iter().map(|change| change.as_str().to_owned());
    let details: Vec<_> = change.chain(topic).chain(processors).chain(rows.map(|rows| counted(rows, "row"))).collect();
    let details = (!details.is_empty()).then(|| format!("({})", details.join(", ")));
    let words: Vec<_> = [Some(statement), name.as_ref(), details.as_ref()].into_iter().flatten().cloned().collect();
    rebuilt_tables.iter().fold(words.join(" "), |text, table| format!("{text}; {table}"))
}
