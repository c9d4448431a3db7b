//! Notes on the first rows of a table, for cells that are read as they stand but are probably meant otherwise.

use std::collections::HashSet;

use levada_model::csv::CellKind;

use super::cells::{Numbers, is_decorated_number};
use super::columns::Column;
use super::is_null;
use super::rows::Row;
use crate::InputError;
use crate::error::quoted;

/// Most columns that get a note.
const NOTES_MAX: usize = 10;
/// What programs write for a missing value. Unlike `NULL` and `\N`, these are often meant as text: `NA` is also Namibia.
const MISSING: [&str; 9] = ["NA", "N/A", "#N/A", "NaN", "None", "nil", "null", "(null)", "-"];

/// The first note for each column.
///
/// # Errors
/// If a number is ambiguous.
pub(super) fn of_rows(
    rows: &[&Row],
    columns: &[Column],
    numbers: &Numbers,
    delimiter: u8,
) -> Result<Vec<String>, InputError> {
    let mut with_numbers = HashSet::new();
    let mut texts = Vec::new();
    for row in rows {
        for (column, cell) in
            columns.iter().zip(&row.cells).filter(|(column, cell)| !column.is_verbatim && !is_null(cell))
        {
            match numbers.read(&cell.text, column).map_err(|error| error.at(row.line).fatal())? {
                Some(_) => _ = with_numbers.insert(&column.name),
                None => texts.push((row.line, column, &*cell.text)),
            }
        }
    }
    let mut noted = HashSet::new();
    let mut notes = Vec::new();
    for (line, Column { name, kind, .. }, text) in texts {
        let is_missing =
            with_numbers.contains(name) && MISSING.iter().any(|word| word.eq_ignore_ascii_case(text.trim()));
        let is_guessed = *kind == CellKind::Guessed;
        let doubt = if is_guessed && is_decorated_number(text) {
            "is no plain number, so it stays text"
        } else if is_guessed && is_missing {
            r"stays text; only an empty cell, and NULL or \N without quotes, are null"
        } else if joins_rows(text, delimiter, columns.len()) {
            "has several rows between its quotes, and is one cell"
        } else {
            continue;
        };
        if notes.len() < NOTES_MAX && noted.insert(name) {
            notes.push(format!("line {line}: {} in the column {} {doubt}", quoted(text), quoted(name)));
        }
    }
    Ok(notes)
}

/// Two stray quotes in one column, such as an opening quote and an inch sign, make one valid cell of the rows between them. That
/// cell has exactly the delimiters of these rows. Prose has commas and semicolons by chance.
fn joins_rows(text: &str, delimiter: u8, width: usize) -> bool {
    let line_breaks = text.lines().count().saturating_sub(1);
    let delimiters = text.matches(char::from(delimiter));
    let is_prose = text.contains(", ") || text.contains("; ");
    !is_prose && line_breaks > 0 && width > 1 && delimiters.count() == line_breaks * (width - 1)
}
