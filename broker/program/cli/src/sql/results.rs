//! Prints the lines of a response: rows to standard output, and all else to standard error unless the output is a table.

use std::io;

use levada_api::{SqlDone, SqlKind, SqlLine};

use super::grid::{Grid, Style};
use crate::output::{Format, Output, Printer, counted, is_interactive, note};

/// Prints one result after the other.
pub(super) struct Results {
    printer: Printer,
    output: Output,
    /// None between two results.
    current: Option<Current>,
    has_unwritten: bool,
    cursor: Option<String>,
}

/// A result that has begun.
struct Current {
    is_push: bool,
    /// Whether its rows replace and delete earlier ones.
    has_changes: bool,
    /// None for JSON.
    grid: Option<Grid>,
}

impl Results {
    pub(super) fn new(output: Output) -> Self {
        Self { printer: Printer::new(output.format()), output, current: None, has_unwritten: false, cursor: None }
    }

    /// Whether the result of a push query has begun.
    pub(super) fn is_push(&self) -> bool {
        self.current.as_ref().is_some_and(|current| current.is_push)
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
                    Output::Csv => Some(Style::Csv { has_changes }),
                    _ => self.is_table().then_some(Style::Table),
                };
                let grid = style.map(|style| Grid::new(style, columns.columns));
                self.current = Some(Current { is_push: columns.push, has_changes, grid });
                if columns.push && !has_changes {
                    self.inform("waiting for records; Ctrl-C ends the query")?;
                }
            }
            SqlLine::Row { .. } | SqlLine::Delete { .. } => self.print_change(&line)?,
            SqlLine::CaughtUp => self.inform("waiting for changes; Ctrl-C ends the query")?,
            SqlLine::Progress { cursor, .. } => self.cursor = cursor,
            SqlLine::Warning { detail } => note(format!("warning: {detail}")),
            SqlLine::End { rows, read, .. } => {
                self.finish()?;
                self.inform(&format!("{}, {} read", counted(rows, "row"), counted(read, "record")))?;
            }
            SqlLine::Problem { .. } => unreachable!("the client returns it as an error"),
        }
        Ok(())
    }

    /// Writes all rows so far.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        self.has_unwritten = false;
        if let Some(Current { grid: Some(grid), .. }) = &mut self.current {
            grid.flush(&mut self.printer)?;
        }
        self.printer.flush()
    }

    /// Ends the result, if one has begun.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        self.has_unwritten = false;
        match self.current.take() {
            Some(Current { grid: Some(grid), .. }) => grid.finish(&mut self.printer).and(self.printer.flush()),
            Some(_) => self.printer.end_items(),
            None => Ok(()),
        }
    }

    fn print_change(&mut self, line: &SqlLine) -> io::Result<()> {
        let Some(current) = &mut self.current else { return Err(io::Error::other("a row has come without columns")) };
        self.has_unwritten = true;
        match (&mut current.grid, line) {
            (Some(grid), SqlLine::Row { key, row }) => grid.add_row(key.as_deref(), row, &mut self.printer),
            (Some(grid), SqlLine::Delete { key }) => grid.add_deletion(key, &mut self.printer),
            (_, SqlLine::Row { row, .. }) if !current.has_changes => self.printer.item(row.get()),
            _ => self.printer.item(&serde_json::to_string(line)?),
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

/// Such as `CREATE TABLE totals (topic sums, processor totals)`.
fn describe(SqlDone { statement, name, topic, processors, rows }: &SqlDone) -> String {
    let topic = topic.iter().filter(|topic| Some(*topic) != name.as_ref()).map(|topic| format!("topic {topic}"));
    let processors = processors.iter().map(|processor| format!("processor {processor}"));
    let details: Vec<_> = topic.chain(processors).chain(rows.map(|rows| counted(rows, "row"))).collect();
    let details = (!details.is_empty()).then(|| format!("({})", details.join(", ")));
    [Some(statement), name.as_ref(), details.as_ref()].into_iter().flatten().cloned().collect::<Vec<_>>().join(" ")
}
