//! The rows of CSV with their line numbers. The `csv` crate splits them.

use std::io::{self, BufRead as _, Read};

use crate::InputError;
use crate::source::Source;

pub(super) struct Rows<'a> {
    reader: csv::Reader<Feed<'a>>,
    record: csv::ByteRecord,
}

pub(super) struct Row {
    /// The line in which it begins.
    pub(super) line: u64,
    pub(super) cells: Vec<String>,
}

/// Gives the parser at most one line at a time. So it knows where a row begins, which the parser does not after empty lines.
struct Feed<'a> {
    source: Source<'a>,
    last_byte: u8,
    is_at_end: bool,
    /// The first line of the row that is read.
    row_line: Option<u64>,
    row_bytes: usize,
    row_quotes: usize,
    row_bytes_max: usize,
}

impl<'a> Rows<'a> {
    pub(super) fn new(source: Source<'a>, delimiter: u8, row_bytes_max: usize) -> Self {
        let feed = Feed {
            source,
            last_byte: b'\n',
            is_at_end: false,
            row_line: None,
            row_bytes: 0,
            row_quotes: 0,
            row_bytes_max,
        };
        let reader = csv::ReaderBuilder::new().delimiter(delimiter).has_headers(false).flexible(true).from_reader(feed);
        Self { reader, record: csv::ByteRecord::new() }
    }

    pub(super) fn read(&mut self) -> Result<Option<Row>, InputError> {
        let has_row = self.reader.read_byte_record(&mut self.record).map_err(|error| match error.into_kind() {
            csv::ErrorKind::Io(error) => InputError::from(error),
            other => unreachable!("rows of bytes of any length have no other errors: {other:?}"),
        })?;
        if !has_row {
            return Ok(None);
        }
        let feed = self.reader.get_mut();
        let line = feed.row_line.take().unwrap_or(feed.source.line);
        let has_lone_quote = feed.row_quotes % 2 == 1;
        (feed.row_bytes, feed.row_quotes) = (0, 0);
        // The feed ends with a line break, which ends a row unless it is in quotes.
        if feed.is_at_end {
            return Err(InputError::value("a double quote opens a cell, and none closes it").at(line).fatal());
        }
        // The parser takes the opening quote of a later cell as the missing one, and so joins rows.
        if has_lone_quote && self.record.as_slice().iter().any(|&byte| is_line_end(byte)) {
            let cause = format!("a double quote opens a cell, and joins the lines up to {}", feed.source.line - 1);
            return Err(InputError::value(cause).and("close it in its row").at(line));
        }
        let cells = self.record.iter().map(|cell| std::str::from_utf8(cell).map(str::to_owned));
        let cells = cells.collect::<Result<_, _>>().map_err(|_| InputError::not_utf8().at(line))?;
        Ok(Some(Row { line, cells }))
    }
}

impl Row {
    /// The cells that are not blank, trimmed.
    pub(super) fn filled(&self) -> impl Iterator<Item = &str> {
        self.cells.iter().map(|cell| cell.trim()).filter(|cell| !cell.is_empty())
    }

    /// The number of cells, without the blank ones at the end.
    pub(super) fn width(&self) -> usize {
        self.cells.iter().rposition(|cell| !cell.trim().is_empty()).map_or(0, |last| last + 1)
    }
}

impl Read for Feed<'_> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let line = self.source.line;
        let bytes = self.source.buffer()?;
        let length = match bytes.iter().take(to.len()).position(|&byte| is_line_end(byte)) {
            Some(end) => (&bytes[..=end]).read(to)?,
            None => (&bytes[..]).read(to)?,
        };
        self.source.consume(length);
        let Some(&last_byte) = to[..length].last() else {
            self.is_at_end = is_line_end(self.last_byte);
            self.last_byte = b'\n';
            return if self.is_at_end { Ok(0) } else { b"\n".as_slice().read(to) };
        };
        if !is_line_end(to[0]) {
            self.row_line.get_or_insert(line);
        }
        let ends_cr_lf = self.last_byte == b'\r' && to[0] == b'\n';
        self.source.line += u64::from(is_line_end(last_byte) && !ends_cr_lf);
        self.last_byte = last_byte;
        self.row_quotes += to[..length].iter().filter(|&&byte| byte == b'"').count();
        self.row_bytes += self.row_line.map_or(0, |_| length);
        if self.row_bytes > self.row_bytes_max {
            let error = InputError::too_large("the row", self.row_bytes_max).at(self.row_line.unwrap_or(line));
            return Err(io::Error::other(error));
        }
        Ok(length)
    }
}

fn is_line_end(byte: u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}
