//! Notes on a table, for cells that are read as they stand but are probably meant otherwise.

use levada_model::csv::CellKind;

use super::cells::{Numbers, is_decorated_number};
use super::columns::Column;
use super::is_null;
use super::rows::Row;
use crate::InputError;
use crate::error::quoted;

/// The maximum number of columns that get a note.
const NOTES_MAX: usize = 10;
/// What programs write for a missing value. Unlike `NULL` and `\N`, these are often meant as text: `NA` is also
/// Namibia.
const MISSING: [&str; 9] = ["NA", "N/A", "#N/A", "NaN", "None", "nil", "null", "(null)", "-"];

/// Gives the first note of each column.
pub(super) struct Notes {
    columns: Vec<ColumnNotes>,
    count: usize,
    /// The notes that the reader has not taken yet.
    pub(super) new: Vec<String>,
}

#[derive(Clone, Default)]
struct ColumnNotes {
    is_noted: bool,
    /// The word for the first cell that is no text.
    others: Option<&'static str>,
    /// The first text, with its line.
    text: Option<(u64, String)>,
}

impl Notes {
    /// Begins with the first rows, which also get the checks that would slow all rows.
    ///
    /// # Errors
    /// If a number is ambiguous.
    pub(super) fn of_sample(
        rows: &[&Row],
        columns: &[Column],
        numbers: &Numbers,
        delimiter: u8,
    ) -> Result<Self, InputError> {
        let mut notes = Self { columns: vec![ColumnNotes::default(); columns.len()], count: 0, new: Vec::new() };
        for row in rows {
            for (index, (column, cell)) in columns.iter().zip(&row.cells).enumerate() {
                if column.is_verbatim || is_null(cell) || cell.text.trim().is_empty() {
                    continue;
                }
                let text = &*cell.text;
                let json = numbers.read(text, column).map_err(|error| error.at(row.line).fatal())?;
                if json.is_none() && column.kind == CellKind::Guessed && is_decorated_number(text) {
                    notes.add(index, column, (row.line, text), "is no plain number, so it stays text");
                } else if json.is_none() && joins_rows(text, delimiter, columns.len()) {
                    notes.add(index, column, (row.line, text), "has several rows between its quotes, and is one cell");
                }
                notes.check_kind(index, column, (row.line, text), json.as_deref());
            }
        }
        Ok(notes)
    }

    /// Notes a column that gets texts and other values. `json` is the value of a cell that is no text.
    pub(super) fn check_kind(&mut self, index: usize, column: &Column, (line, text): (u64, &str), json: Option<&str>) {
        let known = &mut self.columns[index];
        match json {
            _ if known.is_noted || column.kind != CellKind::Guessed => return,
            Some(json) if known.others.is_none() => {
                known.others = Some(if json.starts_with(['t', 'f']) { "booleans" } else { "numbers" });
            }
            None if known.text.is_none() && !text.trim().is_empty() => known.text = Some((line, text.to_owned())),
            Some(_) | None => return,
        }
        let Some(others) = known.others else { return };
        let Some((line, text)) = known.text.take() else { return };
        let remedy = if MISSING.iter().any(|word| word.eq_ignore_ascii_case(text.trim())) {
            r"only an empty cell, and NULL or \N without quotes, are null"
        } else {
            "--text-columns, or text_columns over HTTP, keeps all cells of a column as text"
        };
        self.add(
            index,
            column,
            (line, &text),
            &format!("stays text, so the column has {others} and strings; {remedy}"),
        );
    }

    fn add(&mut self, index: usize, column: &Column, (line, text): (u64, &str), doubt: &str) {
        if std::mem::replace(&mut self.columns[index].is_noted, true) {
            return;
        }
        self.count += 1;
        if self.count <= NOTES_MAX {
            self.new.push(format!("line {line}: {} in the column {} {doubt}", quoted(text), quoted(&column.name)));
        } else if self.count == NOTES_MAX + 1 {
            self.new.push(format!("further columns have such cells, first {}", quoted(&column.name)));
        }
    }
}

/// Two stray quotes in one column, such as an opening quote and an inch sign, make one valid cell of the rows between
/// them. That cell has exactly the delimiters of these rows. Prose has commas and semicolons by chance.
fn joins_rows(text: &str, delimiter: u8, width: usize) -> bool {
    let line_breaks = text.lines().count().saturating_sub(1);
    let delimiters = text.matches(char::from(delimiter));
    let is_prose = text.contains(", ") || text.contains("; ");
    !is_prose && line_breaks > 0 && width > 1 && delimiters.count() == line_breaks * (width - 1)
}
