//! Prints the results of commands, as text or JSON. Nothing else writes to standard output.
//!
//! A terminal gets no control characters from any of these calls. A file or a pipe gets records and JSON unchanged.

pub(crate) mod dry_run;
mod escape;
pub(crate) mod status;
pub(crate) mod stderr;

use std::fmt::Display;
use std::io::{self, BufWriter, IsTerminal as _, StdoutLock, Write as _};

use clap::ValueEnum;
use levada_model::Timestamp;
use serde::Serialize;
use serde_json::Value;

use escape::safe_lines;
pub(crate) use escape::{json_line, one_line, quoted_lines, safe_json};

/// How a command prints.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON document.
    Json,
    /// One JSON object per line.
    Ndjson,
}

/// The value of `--output`. All commands must parse it to one type, although only `levada sql` accepts `csv`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Output {
    Common(Format),
    Csv,
}

impl Output {
    pub(crate) fn format(self) -> Format {
        match self {
            Self::Common(format) => format,
            Self::Csv => Format::Text,
        }
    }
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

    pub(crate) fn is_terminal(&self) -> bool {
        self.is_terminal
    }

    /// Whether a terminal shows a line without its end. In a JSON array, the next item ends the line.
    pub(crate) fn is_within_line(&self) -> bool {
        self.is_terminal && self.format == Format::Json && self.items > 0
    }

    /// Prints one line of text in any format. Line breaks in it are escaped.
    pub(crate) fn line(&mut self, text: impl Display) -> io::Result<()> {
        writeln!(self.out, "{}", one_line(text.to_string().as_bytes()))
    }

    /// Prints bytes and a line break. A file or a pipe gets them unchanged, a terminal as one line without control
    /// characters.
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
        let output = match self.format {
            Format::Text => text.to_string(),
            Format::Json => serde_json::to_string_pretty(value)?,
            Format::Ndjson => serde_json::to_string(value)?,
        };
        self.write_result(&output)
    }

    /// Prints a list: `text`, or each item as JSON.
    pub(crate) fn list<T: Serialize>(&mut self, items: &[T], text: impl Display) -> io::Result<()> {
        if self.format == Format::Text {
            self.write(&format!("{text}\n"), safe_lines)?;
        } else {
            for item in items {
                self.serialized_item(item)?;
            }
        }
        self.end_items()
    }

    /// Serializes a value as JSON, and prints it like [`item`](Self::item).
    pub(crate) fn serialized_item(&mut self, value: &impl Serialize) -> io::Result<()> {
        self.item(&serde_json::to_string(value)?)
    }

    /// Prints one of many results, given as JSON in one line: an element of a JSON array, or a line.
    pub(crate) fn item(&mut self, json: &str) -> io::Result<()> {
        match self.format {
            Format::Json => {
                self.out.write_all(if self.items == 0 { b"[\n" } else { b",\n" })?;
                self.write(json, safe_json)?;
            }
            Format::Text | Format::Ndjson => {
                self.write(json, safe_json)?;
                self.out.write_all(b"\n")?;
            }
        }
        self.items += 1;
        Ok(())
    }

    /// Call this after the last [`item`](Self::item).
    pub(crate) fn end_items(&mut self) -> io::Result<()> {
        if self.format == Format::Json {
            let end = if std::mem::take(&mut self.items) == 0 { "[]" } else { "\n]" };
            writeln!(self.out, "{end}")?;
        }
        self.out.flush()
    }

    /// Lets the next line be the first one of an empty terminal.
    pub(crate) fn clear_screen(&mut self) -> io::Result<()> {
        self.out.write_all(b"\x1b[H\x1b[J")
    }

    pub(crate) fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }

    fn write_result(&mut self, output: &str) -> io::Result<()> {
        self.write(output, if self.format == Format::Text { safe_lines } else { safe_json })?;
        self.out.write_all(b"\n")?;
        self.out.flush()
    }

    fn write(&mut self, text: &str, for_terminal: fn(&str) -> String) -> io::Result<()> {
        if self.is_terminal {
            self.out.write_all(for_terminal(text).as_bytes())
        } else {
            self.out.write_all(text.as_bytes())
        }
    }
}

/// Prints one line to standard error, if that is possible. Line breaks in it are escaped.
pub(crate) fn note(text: impl Display) {
    status::erase();
    stderr::write((one_line(text.to_string().as_bytes()) + "\n").into_bytes());
    stderr::flush();
}

/// Whether notes go to a terminal, so that a progress bar is useful.
pub(crate) fn is_interactive() -> bool {
    io::stderr().is_terminal()
}

/// Aligned columns with a row of headings. Each cell is one line.
pub(crate) fn table<const N: usize>(headings: [&str; N], rows: impl IntoIterator<Item = [String; N]>) -> String {
    let mut cells = Vec::new();
    for row in rows {
        cells.extend(row);
    }
    align_cells(&headings, &cells)
}

/// The part of [`table`] that all its callers share. `cells` has one row after the other.
fn align_cells(headings: &[&str], cells: &[String]) -> String {
    /// A longer cell does not widen its column further. A format cannot fill more than 65,535 characters.
    const COLUMN_CHARS_MAX: usize = 1_000;
    let mut all: Vec<_> = headings.iter().map(|&heading| heading.to_owned()).collect();
    all.extend(cells.iter().map(|cell| one_line(cell.as_bytes())));
    let mut widths = vec![0; headings.len()];
    for row in all.chunks(headings.len()) {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().clamp(*width, COLUMN_CHARS_MAX);
        }
    }
    let lines = all.chunks(headings.len()).map(|row| {
        let cells = row.iter().zip(&widths).map(|(cell, &width)| format!("{cell:<width$}"));
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// A number with its noun, such as `1 record` or `2 records`.
pub(crate) fn counted(count: u64, noun: &str) -> String {
    match noun.strip_suffix("ry") {
        _ if count == 1 => format!("1 {noun}"),
        Some(stem) => format!("{count} {stem}ries"),
        None if noun.ends_with("ch") || noun.ends_with('s') => format!("{count} {noun}es"),
        None => format!("{count} {noun}s"),
    }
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
    Timestamp(ms).to_iso()
}

#[cfg(test)]
mod tests {
    use super::{counted, table, time_text};

    #[test]
    fn a_noun_agrees_with_its_number() {
        let nouns = [(1, "entry"), (2, "entry"), (0, "batch"), (2, "key")].map(|(count, noun)| counted(count, noun));
        assert_eq!(nouns, ["1 entry", "2 entries", "0 batches", "2 keys"]);
    }

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        assert_eq!(table(["A", "B"], [["long".to_owned(), "x".to_owned()]]), "A     B\nlong  x");
    }

    #[test]
    fn a_very_long_cell_is_printed_whole() {
        let long = "x".repeat(70_000);
        assert_eq!(table(["A"], [[long.clone()]]), format!("A\n{long}"));
    }

    #[test]
    fn a_cell_cannot_add_a_row() {
        assert_eq!(table(["A"], [["x\ny".to_owned()]]), "A\nx\\ny");
    }

    #[test]
    fn times_are_dates_or_stay_numbers() {
        assert_eq!(time_text(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(time_text(1_700_000_000_123), "2023-11-14T22:13:20.123Z");
        assert_eq!(time_text(i64::MAX), i64::MAX.to_string());
    }
}
