//! The rows of CSV with their line numbers. Not here: how a row is split into cells (`levada_model::csv`).

use std::io::BufRead as _;

use levada_model::Unmarked as _;
use levada_model::csv::{self, Cell, QuoteError};

use crate::error::Remedy;
use crate::source::Source;
use crate::{InputError, Quoting};

const NO_QUOTING: Remedy = Remedy { option: "quoting", value: "none", effect: "keeps all quotes as text" };

pub(super) struct Rows<'a> {
    source: Source<'a>,
    delimiter: u8,
    quoting: Quoting,
    row_bytes_max: usize,
    /// Whether the last line ended with a CR, so that an LF belongs to that line.
    follows_cr: bool,
}

pub(super) struct Row {
    /// The line in which it begins.
    pub(super) line: u64,
    pub(super) cells: Vec<Cell<'static>>,
    pub(super) bytes: Vec<u8>,
}

impl<'a> Rows<'a> {
    pub(super) fn new(source: Source<'a>, delimiter: u8, quoting: Quoting, row_bytes_max: usize) -> Self {
        Self { source, delimiter, quoting, row_bytes_max, follows_cr: false }
    }

    /// The next row. An empty line is a row with one empty cell.
    pub(super) fn read(&mut self) -> Result<Option<Row>, InputError> {
        let line = self.source.line;
        let mut bytes = Vec::new();
        self.take_lf_after_cr()?;
        if !self.read_line(&mut bytes, line)? {
            return Ok(None);
        }
        let mut cells = self.split(&bytes);
        if let Err(QuoteError::Open(_)) = cells {
            self.read_rest_of_row(&mut bytes, line)?;
            cells = self.split(&bytes);
        }
        let cells = cells.map_err(|error| self.misplaced_quote(error, line).about(&bytes))?;
        str::from_utf8(&bytes).map_err(|_| InputError::not_utf8().at(line).about(&bytes))?;
        Ok(Some(Row { line, cells, bytes }))
    }

    /// Adds the lines up to the one that closes the quotes. Each line is split alone, so a long cell takes linear time.
    fn read_rest_of_row(&mut self, bytes: &mut Vec<u8>, line: u64) -> Result<(), InputError> {
        loop {
            if self.take_lf_after_cr()? {
                bytes.push(b'\n');
            }
            let start = bytes.len();
            if !self.read_line(bytes, line)? {
                let error = InputError::value("a double quote opens a cell, and none closes it");
                return Err(error.with(NO_QUOTING).at(line).fatal());
            }
            let within_quotes = [b"\"", &bytes[start..]].concat();
            if !matches!(self.split(&within_quotes), Err(QuoteError::Open(_))) {
                return Ok(());
            }
        }
    }

    /// Adds the next line with its CR or LF to the row that begins in `row_line`. Returns false at the end of the
    /// input.
    fn read_line(&mut self, row: &mut Vec<u8>, row_line: u64) -> Result<bool, InputError> {
        let start = row.len();
        loop {
            let bytes = self.source.buffer()?;
            let end = bytes.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
            let length = end.map_or(bytes.len(), |end| end + 1);
            row.extend_from_slice(&bytes[..length]);
            self.source.consume(length);
            if row.len() > self.row_bytes_max {
                return Err(InputError::too_large("the row", self.row_bytes_max).at(row_line));
            }
            if end.is_some() || length == 0 {
                self.follows_cr = row.ends_with(b"\r");
                self.source.line += 1;
                return Ok(row.len() > start);
            }
        }
    }

    /// Consumes an LF that follows a CR. It is not consumed with its CR, because live input can pause between them.
    fn take_lf_after_cr(&mut self) -> Result<bool, InputError> {
        let is_there = std::mem::take(&mut self.follows_cr) && self.source.buffer()?.starts_with(b"\n");
        self.source.consume(usize::from(is_there));
        Ok(is_there)
    }

    fn split(&self, row: &[u8]) -> Result<Vec<Cell<'static>>, QuoteError> {
        // Each of several joined files can begin with a byte order mark.
        let row = String::from_utf8_lossy(row.unmarked());
        let row = row.trim_end_matches(['\r', '\n']);
        let mut cells = Vec::new();
        match self.quoting {
            Quoting::Double => csv::split(row, self.delimiter, |cell| cells.push(cell.into_owned()))?,
            Quoting::None => {
                let texts = row.split(char::from(self.delimiter));
                cells.extend(texts.map(|text| Cell { text: text.to_owned().into(), is_quoted: false }));
            }
        }
        Ok(cells)
    }

    fn misplaced_quote(&self, error: QuoteError, line: u64) -> InputError {
        let last_line = self.source.line - 1;
        let error = if last_line > line {
            // The opening quote of a later cell was taken as the missing one.
            let cause = format!("a double quote opens a cell, and joins the lines up to {last_line}");
            InputError::value(cause).and("close it in its row")
        } else {
            InputError::value(error.to_string()).and("put the whole cell in quotes, and double those within it")
        };
        error.with(NO_QUOTING).at(line)
    }
}

impl Row {
    pub(super) fn texts(&self) -> impl DoubleEndedIterator<Item = &str> + ExactSizeIterator {
        self.cells.iter().map(|cell| &*cell.text)
    }

    /// The cells that are not blank, trimmed.
    pub(super) fn filled(&self) -> impl Iterator<Item = &str> {
        self.texts().map(str::trim).filter(|cell| !cell.is_empty())
    }

    /// The number of cells, without the blank ones at the end.
    pub(super) fn width(&self) -> usize {
        self.texts().rposition(|cell| !cell.trim().is_empty()).map_or(0, |last| last + 1)
    }
}
