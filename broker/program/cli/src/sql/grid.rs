//! Rows as a table or as CSV, in which users' text stays text: it cannot send a command to a terminal, or be a formula
//! in a spreadsheet.
//!
//! The first rows wait, because they decide the widths. After `*` on a topic without declared columns, they also add
//! their fields.

use std::collections::{BTreeMap, HashMap};
use std::io;

use levada_api::{SqlColumn, SqlVersion, cell_text, csv_cell};
use levada_sql::limits::SQL_COLUMNS_MAX;
use serde_json::value::RawValue;
use unicode_width::UnicodeWidthStr as _;

use crate::output::{Printer, note, one_line, status};

/// The maximum number of waiting rows, and their maximum size in bytes.
const WAITING_MAX: (usize, usize) = (1_000, 4 << 20);
/// A longer value does not widen its column, and shifts only the rest of its own row.
const WIDTH_MAX: usize = 80;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Style {
    Table,
    /// CSV output. With `has_changes`, each row begins with `row` or `delete`, and its key.
    Csv {
        has_changes: bool,
    },
}

/// The rows of one result.
pub(super) struct Grid {
    style: Style,
    columns: Vec<Column>,
    waiting: Vec<Row>,
    waiting_bytes: usize,
    /// Number of columns in the last heading; none before the first.
    headed: Option<usize>,
    has_lost_fields: bool,
}

/// The rows of a live result, whose versions are printed as whole tables. A terminal shows only the last one.
pub(super) struct LiveTable {
    style: Style,
    columns: Vec<SqlColumn>,
    rows: HashMap<String, Box<RawValue>>,
    /// The keys, in the order of the rows. Until a version ends, it also has those of deleted rows.
    order: Vec<String>,
}

struct Column {
    name: String,
    sql_type: String,
    width: usize,
}

struct Row {
    key: String,
    /// The printable cells, which end before columns that were added later; `None` for a deletion.
    cells: Option<Vec<String>>,
}

impl Grid {
    pub(super) fn new(style: Style, columns: Vec<SqlColumn>) -> Self {
        let columns = columns.into_iter().map(|column| Column::new(column.name, column.sql_type)).collect();
        Self { style, columns, waiting: Vec::new(), waiting_bytes: 0, headed: None, has_lost_fields: false }
    }

    pub(super) fn add_row(&mut self, key: Option<&str>, row: &RawValue, printer: &mut Printer) -> io::Result<()> {
        let mut fields: BTreeMap<String, &RawValue> = serde_json::from_str(row.get())?;
        let cells = self.columns.iter().map(|column| self.style.cell(fields.remove(&column.name), &column.sql_type));
        let mut cells: Vec<_> = cells.collect();
        for (name, value) in fields {
            if self.columns.len() < SQL_COLUMNS_MAX && (self.style == Style::Table || self.headed.is_none()) {
                cells.push(self.style.cell(Some(value), ""));
                self.columns.push(Column::new(name, String::new()));
            } else if !std::mem::replace(&mut self.has_lost_fields, true) {
                note(format!(
                    "warning: the field {name} is left out, because the heading does not have it; name the columns, or use --output ndjson"
                ));
            }
        }
        self.waiting_bytes += row.get().len();
        self.add(Row { key: key.unwrap_or_default().to_owned(), cells: Some(cells) }, printer)
    }

    pub(super) fn add_deletion(&mut self, key: &str, printer: &mut Printer) -> io::Result<()> {
        self.add(Row { key: key.to_owned(), cells: None }, printer)
    }

    /// Prints the rows that wait, after a heading if the columns are new.
    pub(super) fn flush(&mut self, printer: &mut Printer) -> io::Result<()> {
        if self.waiting.is_empty() {
            return Ok(());
        }
        let rows = std::mem::take(&mut self.waiting);
        self.waiting_bytes = 0;
        if self.style == Style::Table {
            for cells in rows.iter().filter_map(|row| row.cells.as_ref()) {
                for (column, cell) in self.columns.iter_mut().zip(cells) {
                    column.width = column.width.max(cell.width().min(WIDTH_MAX));
                }
            }
        }
        self.print_heading(printer)?;
        rows.iter().try_for_each(|row| printer.bytes_line(&[self.line(row).as_bytes()]))
    }

    /// Prints the rest. A result without rows has its heading.
    pub(super) fn finish(mut self, printer: &mut Printer) -> io::Result<()> {
        self.flush(printer)?;
        self.print_heading(printer)
    }

    fn add(&mut self, row: Row, printer: &mut Printer) -> io::Result<()> {
        self.waiting.push(row);
        let (rows_max, bytes_max) = WAITING_MAX;
        if self.waiting.len() < rows_max && self.waiting_bytes < bytes_max { Ok(()) } else { self.flush(printer) }
    }

    fn print_heading(&mut self, printer: &mut Printer) -> io::Result<()> {
        if self.headed.replace(self.columns.len()) == Some(self.columns.len()) {
            return Ok(());
        }
        let names: Vec<_> = self.columns.iter().map(|column| self.style.text(&column.name)).collect();
        printer.bytes_line(&[self.join("change", "key", &names).as_bytes()])
    }

    fn line(&self, row: &Row) -> String {
        match &row.cells {
            Some(cells) => self.join("row", &row.key, cells),
            None if self.style == Style::Table => format!("deleted {}", self.style.text(&row.key)),
            None => self.join("delete", &row.key, &[]),
        }
    }

    fn join(&self, change: &str, key: &str, cells: &[String]) -> String {
        let null = self.style.cell(None, "");
        let cells = (0..self.columns.len()).map(|index| cells.get(index).unwrap_or(&null));
        let mut line = String::new();
        let mut separator = String::new();
        if self.style == (Style::Csv { has_changes: true }) {
            (line, separator) = (format!("{change},{}", self.style.text(key)), ",".to_owned());
        }
        for (cell, column) in cells.zip(&self.columns) {
            line.extend([&separator, cell].map(String::as_str));
            separator.clear();
            match self.style {
                Style::Table => {
                    separator.extend(std::iter::repeat_n(' ', column.width.saturating_sub(cell.width()) + 2))
                }
                Style::Csv { .. } => separator.push(','),
            }
        }
        // Readers of CSV skip an empty line.
        if line.is_empty() && self.style != Style::Table { "\"\"".to_owned() } else { line }
    }
}

impl LiveTable {
    pub(super) fn new(style: Style, columns: Vec<SqlColumn>) -> Self {
        Self { style, columns, rows: HashMap::new(), order: Vec::new() }
    }

    pub(super) fn set_row(&mut self, key: String, row: Box<RawValue>) {
        if self.rows.insert(key.clone(), row).is_none() {
            self.order.push(key);
        }
    }

    pub(super) fn delete_row(&mut self, key: &str) {
        self.rows.remove(key);
    }

    pub(super) fn row_count(&self) -> u64 {
        self.rows.len() as u64
    }

    /// Prints all rows of the version that this line ends, and an empty line after them.
    pub(super) fn print(&mut self, version: &SqlVersion, printer: &mut Printer) -> io::Result<()> {
        if let Some(order) = &version.order {
            self.order.clone_from(order);
        }
        self.order.retain(|key| self.rows.contains_key(key));
        if self.style == Style::Table && printer.is_terminal() && status::is_available() {
            printer.clear_screen()?;
        }
        let mut grid = Grid::new(self.style, self.columns.clone());
        self.order.iter().try_for_each(|key| grid.add_row(None, &self.rows[key], printer))?;
        grid.finish(printer)?;
        printer.line("")
    }
}

impl Column {
    fn new(name: String, sql_type: String) -> Self {
        Self { width: one_line(name.as_bytes()).width().min(WIDTH_MAX), name, sql_type }
    }
}

impl Style {
    fn cell(self, value: Option<&RawValue>, sql_type: &str) -> String {
        match value.and_then(|value| cell_text(value, sql_type)) {
            Some(text) => self.text(&text),
            None if self == Self::Table => "NULL".to_owned(),
            None => String::new(),
        }
    }

    fn text(self, text: &str) -> String {
        if self == Self::Table { one_line(text.as_bytes()) } else { csv_cell(text) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_stays_text_in_a_terminal_and_in_a_spreadsheet() {
        for (json, sql_type, table, csv) in [
            ("null", "STRING", "NULL", ""),
            (r#""""#, "STRING", "", r#""""#),
            (r#""a,\"b\"""#, "STRING", r#"a,"b""#, r#""a,""b""""#),
            (r#""a\u001b[2J\nb""#, "STRING", r"a\u{1b}[2J\nb", "\"a\x1b[2J\nb\""),
            (r#""=1+1""#, "STRING", "=1+1", "'=1+1"),
            (r#"" @SUM(A1;B1)""#, "JSON", " @SUM(A1;B1)", r#""' @SUM(A1;B1)""#),
            (r#""-2+cmd""#, "STRING", "-2+cmd", "'-2+cmd"),
            (r#""\ud800""#, "JSON", r#""\ud800""#, r#""""\ud800""""#),
            ("-12345678901234567890.10", "JSON", "-12345678901234567890.10", "-12345678901234567890.10"),
            ("[1,2]", "ARRAY<INT>", "[1,2]", r#""[1,2]""#),
            ("1500", "TIMESTAMP", "1970-01-01T00:00:01.500Z", "1970-01-01T00:00:01.500Z"),
            ("-1", "DATE", "1969-12-31", "1969-12-31"),
            ("9007199254740991", "DATE", "9007199254740991", "9007199254740991"),
            ("61000", "TIME", "00:01:01.000", "00:01:01.000"),
        ] {
            let value: &RawValue = serde_json::from_str(json).expect(json);
            let cells =
                [Style::Table, Style::Csv { has_changes: false }].map(|style| style.cell(Some(value), sql_type));
            assert_eq!(cells, [table, csv], "{json}");
        }
    }
}
