//! The one reader of a row of CSV (RFC 4180), for files and for SQL's format `DELIMITED`. Not here: headers, and how a
//! cell becomes JSON.
//!
//! The `csv` crate does not serve: it does not report which cells had quotes, and it drops misplaced quotes without an
//! error.

use std::borrow::Cow;

/// What MySQL, PostgreSQL and SQL Server write for null.
const NULLS: [&str; 2] = ["NULL", r"\N"];

/// A cell of a row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cell<'a> {
    /// The content of the cell, without its quotes.
    pub text: Cow<'a, str>,
    /// Whether it had quotes.
    pub is_quoted: bool,
}

/// What the schema that will encode the rows of a table says about its columns. The default says nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CsvSchema {
    pub fields: Vec<CsvField>,
    /// What the cells of a column without a field are.
    pub others: CellKind,
    /// Whether a column fills only the field of exactly its name.
    pub has_exact_names: bool,
}

/// A field of a schema, as far as a table's column needs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CsvField {
    /// The name of the field in the schema.
    pub name: String,
    pub kind: CellKind,
    /// How a row says that it has no value.
    pub absence: Absence,
}

/// What the cells of a column are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CellKind {
    /// The text of each cell decides.
    #[default]
    Guessed,
    /// Strings.
    Text,
    /// Whole numbers.
    Integer,
    Number,
    Boolean,
    /// Arrays or objects, as JSON text.
    Nested,
    /// A union of strings and other types. A cell is what its text shows if the union has that type, and otherwise a
    /// string.
    TextOr {
        /// Whether it has whole numbers.
        integers: bool,
        /// Whether it has numbers with a fraction.
        fractions: bool,
        /// Whether it has true and false.
        booleans: bool,
    },
}

/// What a cell without a value becomes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Absence {
    #[default]
    Null,
    /// No member: the field cannot be null, but it is optional or has a default.
    Omitted,
    /// The field needs a value, so an empty cell of text is the empty string.
    Forbidden,
}

/// A misplaced double quote. Cells count from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuoteError {
    /// The row ends within the quotes.
    #[error("field {0} has no closing quote")]
    Open(usize),
    /// Text follows the closing quote, as in `"Big" pipe`.
    #[error("field {0} has text after its closing quote")]
    TextAfter(usize),
}

impl Cell<'_> {
    /// Returns a copy of the cell that does not borrow from its row.
    pub fn into_owned(self) -> Cell<'static> {
        Cell { text: self.text.into_owned().into(), is_quoted: self.is_quoted }
    }
}

/// Whether a text is the word for null of a database's export. In quotes, that word is text.
pub fn is_null_word(text: &str) -> bool {
    NULLS.contains(&text)
}

/// Gives `visit` each cell of a row, which has no line break at its end. Spaces after a closing quote are ignored.
///
/// # Errors
/// At the first misplaced quote. A quote within a cell that does not begin with one is text.
pub fn split<'a>(row: &'a str, delimiter: u8, mut visit: impl FnMut(Cell<'a>)) -> Result<(), QuoteError> {
    let delimiter = char::from(delimiter);
    let mut rest = row;
    for number in 1.. {
        let after = if let Some(quoted) = rest.strip_prefix('"') {
            let end = closing_quote(quoted.as_bytes()).ok_or(QuoteError::Open(number))?;
            let text = &quoted[..end];
            let text = if text.contains('"') { text.replace("\"\"", "\"").into() } else { text.into() };
            visit(Cell { text, is_quoted: true });
            quoted[end + 1..].trim_start_matches(|char| char == ' ' && char != delimiter)
        } else {
            let (text, after) = rest.split_at(rest.find(delimiter).unwrap_or(rest.len()));
            visit(Cell { text: text.into(), is_quoted: false });
            after
        };
        match after.strip_prefix(delimiter) {
            Some(next) => rest = next,
            None if after.is_empty() => break,
            None => return Err(QuoteError::TextAfter(number)),
        }
    }
    Ok(())
}

/// The place of the first quote that is not doubled.
fn closing_quote(bytes: &[u8]) -> Option<usize> {
    let mut at = 0;
    loop {
        at += bytes[at..].iter().position(|byte| *byte == b'"')?;
        if bytes.get(at + 1) != Some(&b'"') {
            return Some(at);
        }
        at += 2;
    }
}
