//! A row of `COPY` or of the stream as the key and the value of a record. Both give the same bytes for the same row, so
//! that a copy finds no false differences. Not here: single values (`values`).

use std::cmp::Reverse;
use std::mem;
use std::ops::Range;

use levada_model::limits::MIRROR_ROW_BYTES_MAX;
use levada_model::{json, ordered};

use crate::frames::DROPPED_FIELD;
use crate::pgoutput::Cell;
use crate::values::ValueWriter;
use crate::{ColumnKind, Description, PostgresError, Tuple};

/// The maximum capacity that a buffer keeps after a large row. A mirror has a converter for each table.
const BUFFER_BYTES_MAX: usize = 64 << 10;

/// Converts the rows of one table. It reuses its buffers.
pub struct Converter {
    fields: Vec<Field>,
    key_columns: Vec<usize>,
    values: ValueWriter,
    key: Vec<u8>,
    value: Vec<u8>,
    /// Where each column is in `value`, with its name and the comma after it. Empty for NULL.
    members: Vec<Range<usize>>,
    left_out: Vec<usize>,
    /// A buffer for a field of `COPY` that has escapes.
    unescaped: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Row<'a> {
    /// The key in the format `TEXT`: the text of one column, or a JSON array of several.
    pub key: &'a [u8],
    /// A JSON object with all columns that are not NULL.
    pub value: &'a [u8],
    /// The indexes of the columns that are left out for their size.
    pub left_out: &'a [usize],
}

struct Field {
    name: String,
    /// The name as JSON, and a colon.
    label: Vec<u8>,
    kind: ColumnKind,
    is_key: bool,
}

impl Converter {
    /// Creates a converter for a table that has no `fault`.
    pub fn new(table: &Description) -> Self {
        let fields = table.columns.iter().enumerate().map(|(position, column)| {
            let mut label = Vec::new();
            json::write_string(&column.name, &mut label);
            label.push(b':');
            Field { name: column.name.clone(), label, kind: column.kind.clone(), is_key: table.key.contains(&position) }
        });
        let fields: Vec<_> = fields.collect();
        Self {
            key_columns: (0..fields.len()).filter(|position| fields[*position].is_key).collect(),
            fields,
            values: ValueWriter::default(),
            key: Vec::new(),
            value: Vec::new(),
            members: Vec::new(),
            left_out: Vec::new(),
            unescaped: Vec::new(),
        }
    }

    /// Converts a line of `COPY` in its text format.
    ///
    /// # Errors
    /// If the line does not fit the table's columns.
    pub fn copied(&mut self, line: &[u8]) -> Result<Row<'_>, PostgresError> {
        self.begin();
        let line = line.trim_suffix(b"\n");
        // Most lines have no escape, and one check of UTF-8 is faster than one for each field.
        let line = str::from_utf8(line).map_err(|_| PostgresError::protocol("a row is not UTF-8"))?;
        let has_escapes = memchr::memchr(b'\\', line.as_bytes()).is_some();
        let mut start = 0;
        for end in memchr::memchr_iter(b'\t', line.as_bytes()).chain([line.len()]) {
            let field = &line[start..end];
            start = end + 1;
            match field.as_bytes() {
                bytes if !has_escapes || memchr::memchr(b'\\', bytes).is_none() => self.add_text(field)?,
                b"\\N" => self.add(Cell::Null)?,
                DROPPED_FIELD => self.add(Cell::Dropped)?,
                escaped => {
                    let mut text = mem::take(&mut self.unescaped);
                    unescape(escaped, &mut text)
                        .ok_or_else(|| PostgresError::protocol("a row has an unknown escape"))?;
                    self.add(Cell::Text(&text))?;
                    self.unescaped = text;
                }
            }
        }
        self.finish()
    }

    /// Converts the new row of an insert or an update. `previous` is the value of the row's last record. It is only
    /// read if [`Tuple::needs_previous`]. A tuple from before the last columns were added has NULL in them.
    ///
    /// # Errors
    /// If the tuple does not fit the table's columns, or `previous` is needed and missing.
    pub fn changed(
        &mut self,
        new: Tuple<'_>,
        old: Option<Tuple<'_>>,
        previous: Option<&[u8]>,
    ) -> Result<Row<'_>, PostgresError> {
        self.begin();
        for cell in new.cells_with(old) {
            match (cell, previous) {
                (Cell::Unchanged, Some(previous)) => self.add_previous(previous)?,
                _ => self.add(cell)?,
            }
        }
        self.add_later_columns();
        self.finish()
    }

    /// The key of an old or a new tuple.
    ///
    /// # Errors
    /// If the tuple does not fit the table's columns, or lacks a part of the key.
    pub fn key(&mut self, tuple: Tuple<'_>) -> Result<&[u8], PostgresError> {
        self.begin();
        for cell in tuple.cells_with(None) {
            self.add(if self.next_field()?.is_key { cell } else { Cell::Null })?;
        }
        self.add_later_columns();
        Ok(self.finish()?.key)
    }

    fn begin(&mut self) {
        for buffer in [&mut self.key, &mut self.value, &mut self.unescaped] {
            // Large rows in a series keep their buffer.
            if buffer.capacity() > BUFFER_BYTES_MAX && buffer.len() < buffer.capacity() / 64 {
                *buffer = Vec::new();
            }
            buffer.clear();
        }
        self.members.clear();
        self.left_out.clear();
        self.value.push(b'{');
    }

    fn next_field(&self) -> Result<&Field, PostgresError> {
        self.fields.get(self.members.len()).ok_or_else(other_columns)
    }

    fn add(&mut self, cell: Cell<'_>) -> Result<(), PostgresError> {
        match cell {
            Cell::Text(text) => {
                return self.add_text(str::from_utf8(text).map_err(|_| PostgresError::protocol("a row is not UTF-8"))?);
            }
            Cell::Null => (),
            Cell::Dropped => self.left_out.push(self.members.len()),
            Cell::Unchanged => {
                let name = &self.next_field()?.name;
                return Err(PostgresError::Protocol(format!("an update omits the value of the column {name}")));
            }
        }
        self.members.push(0..0);
        Ok(())
    }

    fn add_later_columns(&mut self) {
        self.members.resize(self.members.len().max(self.fields.len()), 0..0);
    }

    fn add_text(&mut self, text: &str) -> Result<(), PostgresError> {
        let field = self.fields.get(self.members.len()).ok_or_else(other_columns)?;
        let start = self.value.len();
        self.value.extend_from_slice(&field.label);
        self.values.write(&field.kind, text, &mut self.value).ok_or_else(|| {
            PostgresError::Protocol(format!("a value of the column {} is no {}", field.name, field.kind))
        })?;
        self.value.push(b',');
        self.members.push(start..self.value.len());
        Ok(())
    }

    fn add_previous(&mut self, previous: &[u8]) -> Result<(), PostgresError> {
        let field = self.fields.get(self.members.len()).ok_or_else(other_columns)?;
        let previous = str::from_utf8(previous).map_err(|_| PostgresError::protocol("a record is not UTF-8"))?;
        // An unchanged large value is not NULL. So if the record lacks it, it was left out.
        let Some(value) = json::member(previous, &field.name) else { return self.add(Cell::Dropped) };
        let start = self.value.len();
        self.value.extend_from_slice(&field.label);
        self.value.extend_from_slice(value.as_bytes());
        self.value.push(b',');
        self.members.push(start..self.value.len());
        Ok(())
    }

    fn finish(&mut self) -> Result<Row<'_>, PostgresError> {
        if self.members.len() != self.fields.len() {
            return Err(other_columns());
        }
        self.write_key()?;
        if self.value.len() > MIRROR_ROW_BYTES_MAX {
            self.leave_out_largest();
        }
        // The key's member is there, so the value ends with a comma.
        self.value.pop();
        self.value.push(b'}');
        Ok(Row { key: &self.key, value: &self.value, left_out: &self.left_out })
    }

    fn write_key(&mut self) -> Result<(), PostgresError> {
        if self.key_columns.is_empty() {
            return Err(PostgresError::protocol("the table has no key"));
        }
        for (index, &position) in self.key_columns.iter().enumerate() {
            let field = &self.fields[position];
            let [value @ .., b','] =
                self.value[self.members[position].clone()].get(field.label.len()..).unwrap_or_default()
            else {
                return Err(PostgresError::Protocol(format!("a row lacks the column {} of its key", field.name)));
            };
            match value {
                _ if self.key_columns.len() > 1 => {
                    self.key.push(if index == 0 { b'[' } else { b',' });
                    self.key.extend_from_slice(value);
                }
                // Without their quotes, the JSON values "1" and 1 would have one key.
                [b'"', ..] if field.kind != ColumnKind::Json => {
                    let text = str::from_utf8(value).ok().and_then(json::string).unwrap_or_default();
                    self.key.extend_from_slice(text.as_bytes());
                }
                _ => self.key.extend_from_slice(value),
            }
        }
        if self.key_columns.len() > 1 {
            self.key.push(b']');
        }
        Ok(())
    }

    fn leave_out_largest(&mut self) {
        let mut positions: Vec<_> = (0..self.fields.len()).filter(|position| !self.fields[*position].is_key).collect();
        ordered::sort_by_key(&mut positions, |position| Reverse(self.members[*position].len()));
        let mut size = self.value.len();
        for position in positions {
            if size > MIRROR_ROW_BYTES_MAX && !self.members[position].is_empty() {
                size -= mem::take(&mut self.members[position]).len();
                self.left_out.push(position);
            }
        }
        self.left_out.sort_unstable();
        let mut end = 1;
        for member in &self.members {
            self.value.copy_within(member.clone(), end);
            end += member.len();
        }
        self.value.truncate(end);
    }
}

/// Decodes the escapes that `COPY TO` writes.
fn unescape(mut field: &[u8], out: &mut Vec<u8>) -> Option<()> {
    out.clear();
    while let Some(at) = memchr::memchr(b'\\', field) {
        out.extend_from_slice(&field[..at]);
        out.push(match field.get(at + 1)? {
            b'\\' => b'\\',
            b'b' => 0x08,
            b'f' => 0x0c,
            b'n' => b'\n',
            b'r' => b'\r',
            b't' => b'\t',
            b'v' => 0x0b,
            _ => return None,
        });
        field = &field[at + 2..];
    }
    out.extend_from_slice(field);
    Some(())
}

fn other_columns() -> PostgresError {
    PostgresError::protocol("a row has other columns than its table")
}
