//! Finds the delimiter and the header of a table in its first rows.

use std::collections::BTreeMap;

use levada_model::ordered;

use super::cells::is_number;
use super::rows::{Row, Rows};
use crate::error::{Remedy, quoted};
use crate::source::Source;
use crate::{CsvOptions, ErrorKind, InputError, Quoting};

const DELIMITERS: [u8; 4] = *b",;\t|";
/// The maximum number of rows that are taken as a title.
const TITLE_ROWS_MAX: usize = 20;

const HEADER_LINE: Remedy = Remedy { option: "header_line", value: "N", effect: "says which line is the header" };
const COLUMNS: Remedy =
    Remedy { option: "columns", value: "a,b,c", effect: "names the columns of a table without one" };

pub(super) struct Layout {
    pub(super) delimiter: u8,
    /// The names of the columns, which can be empty or repeated.
    pub(super) names: Vec<String>,
    /// Whether a space follows each delimiter, as people type it.
    pub(super) is_padded: bool,
    /// The cells of the header.
    header: Vec<String>,
    /// The line of the header, or else of the last directive, or 0.
    header_line: u64,
}

impl Layout {
    /// The layout, and the rows of the sample.
    pub(super) fn detect(
        sample: &[u8],
        options: &CsvOptions,
        notes: &mut Vec<String>,
    ) -> Result<(Self, Vec<Row>), InputError> {
        if options.delimiter.is_none() && is_json(sample) {
            let remedy = Remedy { option: "format", value: "array", effect: "reads JSON values and arrays" };
            return Err(InputError::value("the input is JSON, not a table").with(remedy).fatal());
        }
        let from_line = options.header_line.unwrap_or(1);
        let delimiter = match options.delimiter.map(|stated| stated.0).or_else(|| declared_delimiter(sample)) {
            Some(delimiter) => delimiter,
            None => detect_delimiter(sample, options.quoting, from_line)?,
        };
        let (rows, first_error) = read_rows(sample, delimiter, options.quoting, from_line);
        if let Some(error) = first_error {
            return Err(error.fatal());
        }
        let header = match (rows.first(), options.header_line) {
            (Some(first), Some(line)) if first.line == line => Some(first),
            (_, Some(line)) => return Err(InputError::value("no header begins in this line").at(line).fatal()),
            (Some(_), None) if options.columns.is_empty() => Some(find_header(&rows)?),
            _ => None,
        };
        if let Some(header) = header.filter(|header| header.line > rows[0].line) {
            notes.push(format!("line {} is the header; the lines before it are skipped as a title", header.line));
        }
        let header_line = header.map_or_else(|| rows.first().map_or(0, |first| first.line - 1), |row| row.line);
        let header = header.map(|row| row.texts().map(str::to_owned).collect::<Vec<_>>()).unwrap_or_default();
        let names = if options.columns.is_empty() { &header } else { &options.columns };
        let names = names.iter().map(|name| name.trim().to_owned()).collect();
        let is_padded = header.len() > 1 && header[1..].iter().all(|name| name.starts_with(' '));
        Ok((Self { delimiter, names, is_padded, header, header_line }, rows))
    }

    /// Whether a row has data. Empty rows do not, and neither does the header where concatenated files repeat it.
    pub(super) fn is_data(&self, row: &Row) -> bool {
        let repeats_header = self.header.len() > 1 && row.texts().eq(&self.header);
        row.line > self.header_line && row.width() > 0 && !repeats_header
    }

    /// Whether an error is about one of the lines before the header, which can have any form.
    pub(super) fn is_in_title(&self, error: &InputError) -> bool {
        error.kind == ErrorKind::Value && error.line < Some(self.header_line)
    }
}

fn is_json(sample: &[u8]) -> bool {
    let mut bytes = sample.iter().filter(|byte| !byte.is_ascii_whitespace());
    matches!((bytes.next(), bytes.next()), (Some(b'{'), Some(b'"')) | (Some(b'['), Some(b'{')))
}

/// Excel reads the delimiter from a first line like `sep=;`.
fn declared_delimiter(sample: &[u8]) -> Option<u8> {
    match sample.trim_prefix(b"\"") {
        [b's', b'e', b'p', b'=', delimiter, b'\r' | b'\n' | b'"', ..] => Some(*delimiter),
        _ => None,
    }
}

/// The rows from a line on that are not empty, without Excel's `sep=` and PowerShell's `#TYPE` before them. Also the
/// error of the first row that cannot be read.
fn read_rows(sample: &[u8], delimiter: u8, quoting: Quoting, from_line: u64) -> (Vec<Row>, Option<InputError>) {
    let mut reader = Rows::new(Source::new(sample), delimiter, quoting, usize::MAX);
    let mut rows = Vec::new();
    let mut first_error = None;
    loop {
        let row = match reader.read() {
            Ok(Some(row)) => row,
            // The sample can end inside of quotes.
            Err(error) if error.kind != ErrorKind::Value && !rows.is_empty() => continue,
            Err(error) if error.kind == ErrorKind::Value && error.line < Some(from_line) => continue,
            Err(error) => {
                first_error.get_or_insert(error);
                continue;
            }
            Ok(None) => return (rows, first_error),
        };
        let is_directive =
            rows.is_empty() && ["sep=", "#TYPE "].iter().any(|start| row.cells[0].text.starts_with(start));
        if row.line >= from_line && row.width() > 0 && !is_directive {
            rows.push(row);
        }
    }
}

/// The delimiter with which most rows have the same number of cells. With none of them, the table has one column.
fn detect_delimiter(sample: &[u8], quoting: Quoting, from_line: u64) -> Result<u8, InputError> {
    let mut scores = Vec::new();
    for delimiter in DELIMITERS {
        let (rows, _) = read_rows(sample, delimiter, quoting, from_line);
        let (count, width) = usual_length(&rows);
        let has_names = rows.iter().find(|row| has_cells(row)).is_some_and(|row| !row.filled().all(is_number));
        let follows_title = has_names && count > 1 && 2 * count >= rows.len().saturating_sub(TITLE_ROWS_MAX);
        if rows.first().is_some_and(has_cells) || follows_title {
            scores.push(((count, width), delimiter));
        }
    }
    ordered::sort(&mut scores);
    match scores[..] {
        [.., (second, one), (best, other)] if second == best => {
            let cause = format!("the delimiter could be {:?} or {:?}", char::from(one), char::from(other));
            let remedy = Remedy { option: "delimiter", value: "comma|semicolon|tab", effect: "states it" };
            Err(InputError::value(cause).with(remedy).fatal())
        }
        [.., (_, delimiter)] => Ok(delimiter),
        // A comma in the only column, as in 19,5, separates nothing.
        [] => Ok(b'\t'),
    }
}

fn has_cells(row: &Row) -> bool {
    row.cells.len() > 1
}

/// How many rows have the most frequent number of cells above 1, and that number.
fn usual_length(rows: &[Row]) -> (usize, usize) {
    let mut counts = BTreeMap::new();
    for row in rows.iter().filter(|row| has_cells(row)) {
        *counts.entry(row.cells.len()).or_insert(0) += 1;
    }
    counts.into_iter().map(|(length, count)| (count, length)).max().unwrap_or_default()
}

/// The first row after the title. A title is rows with one cell, comments, or narrower rows that an empty line follows.
fn find_header(rows: &[Row]) -> Result<&Row, InputError> {
    let top = &rows[..rows.len().min(TITLE_ROWS_MAX + 1)];
    let after_title = (1..top.len()).rev().find(|&index| {
        let title = &top[..index];
        let row = &top[index];
        let is_apart = row.line > title[index - 1].line + 1 && !row.filled().any(is_number);
        title.iter().all(|title| {
            title.width() < row.width()
                && (is_apart || title.filled().count() == 1 || title.cells[0].text.starts_with("# "))
        })
    });
    let rows = &rows[after_title.unwrap_or(0)..];
    let header = &rows[0];
    let wider = rows.iter().filter(|row| row.width() > header.cells.len()).count();
    let has_wider_names = rows.get(1).is_some_and(|next| {
        next.width() > header.width()
            && !next.filled().any(is_number)
            && rows[2..].iter().any(|row| row.filled().any(is_number))
    });
    let doubt = if let Some(number) = header.filled().find(|cell| is_number(cell) && !is_year(cell)) {
        format!("it has the number {}", quoted(number))
    } else if 2 * wider >= rows.len() || has_wider_names {
        "the rows after it have more cells".to_owned()
    } else {
        return Ok(header);
    };
    let error = InputError::value(format!("this line may not be the header: {doubt}"));
    Err(error.at(header.line).with(HEADER_LINE).with(COLUMNS).fatal())
}

fn is_year(cell: &str) -> bool {
    cell.parse().is_ok_and(|year: u16| (1900..2100).contains(&year))
}
