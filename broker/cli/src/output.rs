//! Prints the results of commands, as text or JSON. Nothing else writes to standard output.

use std::fmt::Display;
use std::io::{self, BufWriter, IsTerminal as _, StdoutLock, Write as _};

use clap::ValueEnum;
use jiff::Timestamp;
use serde::Serialize;
use serde_json::Value;

/// How a command prints.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Text for people.
    #[default]
    Text,
    /// One JSON document.
    Json,
    /// One JSON object per line.
    Ndjson,
}

/// Standard output in one format. It buffers until [`flush`](Self::flush) or the end.
pub(crate) struct Printer {
    format: Format,
    out: BufWriter<StdoutLock<'static>>,
    is_terminal: bool,
    items: u64,
}

impl Printer {
    pub(crate) fn new(format: Format) -> Self {
        let stdout = io::stdout();
        let is_terminal = stdout.is_terminal();
        Self { format, out: BufWriter::with_capacity(64 << 10, stdout.lock()), is_terminal, items: 0 }
    }

    pub(crate) fn format(&self) -> Format {
        self.format
    }

    /// Prints a line of text in any format.
    pub(crate) fn line(&mut self, text: impl Display) -> io::Result<()> {
        writeln!(self.out, "{text}")
    }

    /// Prints bytes and a line break. A file or a pipe gets them unchanged, a terminal as one line without control characters.
    pub(crate) fn bytes_line(&mut self, parts: &[&[u8]]) -> io::Result<()> {
        for part in parts {
            if self.is_terminal {
                self.out.write_all(one_line(part).as_bytes())?;
            } else {
                self.out.write_all(part)?;
            }
        }
        self.out.write_all(b"\n")
    }

    /// Prints the only result of a command: `value` as JSON, or `text`.
    pub(crate) fn result(&mut self, value: &impl Serialize, text: impl Display) -> io::Result<()> {
        match self.format {
            Format::Text => writeln!(self.out, "{text}")?,
            Format::Json => writeln!(self.out, "{}", serde_json::to_string_pretty(value)?)?,
            Format::Ndjson => writeln!(self.out, "{}", serde_json::to_string(value)?)?,
        }
        self.out.flush()
    }

    /// Prints a list: `text`, or each item as JSON.
    pub(crate) fn list<T: Serialize>(&mut self, items: &[T], text: impl Display) -> io::Result<()> {
        if self.format == Format::Text {
            self.line(text)?;
        } else {
            for item in items {
                self.item(&serde_json::to_string(item)?)?;
            }
        }
        self.end_items()
    }

    /// Prints one of many results, given as JSON in one line: an element of a JSON array, or a line.
    pub(crate) fn item(&mut self, json: &str) -> io::Result<()> {
        match self.format {
            Format::Json => {
                let before = if self.items == 0 { "[\n" } else { ",\n" };
                write!(self.out, "{before}{json}")?;
            }
            Format::Text | Format::Ndjson => writeln!(self.out, "{json}")?,
        }
        self.items += 1;
        Ok(())
    }

    /// Call this after the last [`item`](Self::item).
    pub(crate) fn end_items(&mut self) -> io::Result<()> {
        if self.format == Format::Json {
            let end = if self.items == 0 { "[]" } else { "\n]" };
            writeln!(self.out, "{end}")?;
        }
        self.out.flush()
    }

    pub(crate) fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Prints a note to standard error.
#[expect(clippy::print_stderr, reason = "the only function that writes notes for people")]
pub(crate) fn note(text: impl Display) {
    eprintln!("{text}");
}

/// Whether notes go to a terminal, so that a progress bar is useful.
pub(crate) fn is_interactive() -> bool {
    io::stderr().is_terminal()
}

/// Aligned columns with a row of headings.
pub(crate) fn table<const N: usize>(headings: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let rows: Vec<_> = std::iter::once(headings.map(str::to_owned)).chain(rows).collect();
    let mut widths = [0; N];
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().max(*width);
        }
    }
    let lines = rows.iter().map(|row| {
        let cells = row.iter().zip(widths).map(|(cell, width)| format!("{cell:<width$}"));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Ids of nodes for a table, such as `1,2`, or `-` for none.
pub(crate) fn node_list(nodes: &[u32]) -> String {
    if nodes.is_empty() { "-".to_owned() } else { nodes.iter().map(u32::to_string).collect::<Vec<_>>().join(",") }
}

/// The value of a setting without JSON's quotes.
pub(crate) fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// A time in milliseconds since 1970 as RFC 3339 (UTC). A time outside the calendar stays a number.
pub(crate) fn time_text(ms: i64) -> String {
    Timestamp::from_millisecond(ms).map_or_else(|_| ms.to_string(), |time| format!("{time:.3}"))
}

/// Bytes as one line that is safe for a terminal: control characters are escaped, and all bytes that are not ASCII if the bytes are
/// not UTF-8.
pub(crate) fn one_line(bytes: &[u8]) -> String {
    let Ok(text) = std::str::from_utf8(bytes) else { return bytes.escape_ascii().to_string() };
    let mut line = String::with_capacity(text.len());
    for char in text.chars() {
        if char.is_control() { line.extend(char.escape_default()) } else { line.push(char) }
    }
    line
}

#[cfg(test)]
mod tests {
    use super::{one_line, table, time_text};

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        assert_eq!(table(["A", "B"], [["long".to_owned(), "x".to_owned()]]), "A     B\nlong  x");
    }

    #[test]
    fn a_line_has_no_control_characters() {
        assert_eq!(one_line("ü {\"a\":1}".as_bytes()), "ü {\"a\":1}");
        assert_eq!(one_line(b"a\r\nb\x1b[2J"), "a\\r\\nb\\u{1b}[2J");
        assert_eq!(one_line(b"\xffa\n"), "\\xffa\\n");
    }

    #[test]
    fn times_are_dates_or_stay_numbers() {
        assert_eq!(time_text(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(time_text(1_700_000_000_123), "2023-11-14T22:13:20.123Z");
        assert_eq!(time_text(i64::MAX), i64::MAX.to_string());
    }
}
