//! How a record becomes a row. No record is rejected: `record_value` has its bytes whenever the other columns lack
//! something.

use std::collections::HashMap;
use std::io::Write as _;

use base64::display::Base64Display;
use base64::prelude::BASE64_STANDARD;
use levada_model::json::{self, Choice};
use levada_model::limits::ECHO_CHARS_MAX;
use levada_model::{Header, LeaderEpoch, Offset, PartitionIndex, Record, Timestamp, cancellation_point};

use crate::TableError;
use crate::column::{Cell, Column};
use crate::conversion::{push_member, scan_object};
use crate::data_file::FileBuilder;
use crate::manifest::FileStats;
use crate::schema::{Field, RECORD_COLUMNS, Schema};

const RECENT_NAMES: usize = 64;
/// The maximum number of fields that one `record_error` names.
const ERRORS_MAX: usize = 5;

/// Where a record is in its topic.
#[derive(Clone, Copy, Debug)]
pub struct RecordPlace {
    pub partition: PartitionIndex,
    pub offset: Offset,
    /// The leader epoch of its batch.
    pub epoch: LeaderEpoch,
    pub timestamp: Timestamp,
}

/// Writes records into one data file, in memory.
pub struct DataWriter {
    pub(crate) file: FileBuilder,
    pub(crate) stats: FileStats,
    properties: Properties,
    headers: Vec<u8>,
}

/// Fills the columns that `iceberg.schema` adds.
struct Properties {
    fields: Vec<Field>,
    names: Names,
}

/// Finds the field for a member's name, in any case.
struct Names {
    by_lowercase: HashMap<String, usize>,
    /// The last name at each position of an object, with its field. Most records have the order of the one before.
    recent: Vec<(String, Option<usize>)>,
    /// No longer name has a field.
    longest_bytes: usize,
}

impl DataWriter {
    pub(crate) fn new(schema: &Schema) -> Self {
        let properties = Properties::new(&schema.fields[RECORD_COLUMNS..]);
        Self { file: FileBuilder::new(schema), stats: FileStats::EMPTY, properties, headers: Vec::new() }
    }

    /// Adds a row.
    ///
    /// # Errors
    /// Only if the Parquet library fails. The writer must not be used again.
    pub fn push(&mut self, position: RecordPlace, record: &Record) -> Result<(), TableError> {
        self.push_decoded(position, record, Ok(record.value.as_deref()))
    }

    /// Adds a row, given the decoded text for its columns, or the reason why the record's value cannot be decoded.
    ///
    /// # Errors
    /// As for [`push`](Self::push).
    pub fn push_decoded(
        &mut self,
        position: RecordPlace,
        record: &Record,
        text: Result<Option<&[u8]>, String>,
    ) -> Result<(), TableError> {
        cancellation_point();
        let (own, others) = self.file.columns.split_at_mut(RECORD_COLUMNS);
        let row = own[0].rows();
        let filled = text.and_then(|text| match text {
            Some(text) if !others.is_empty() => {
                self.properties.fill(text, record.value.as_deref() != Some(text), others)
            }
            _ => Ok(false),
        });
        // The columns of a value that is no JSON object, and of a tombstone, are null.
        others.iter_mut().for_each(|column| column.fill_up(row + 1));
        let partition = i64::from(position.partition.0);
        let offset = position.offset.0.cast_signed();
        let timestamp = position.timestamp.0.saturating_mul(1_000);
        let cells = [
            Cell::Integer(partition),
            Cell::Integer(offset),
            Cell::Integer(position.epoch.0.into()),
            Cell::Integer(timestamp),
            record.key.as_deref().map_or(Cell::Null, Cell::Bytes),
            write_headers(&record.headers, &mut self.headers),
            if filled == Ok(true) { Cell::Null } else { record.value.as_deref().map_or(Cell::Null, Cell::Bytes) },
            filled.as_ref().err().map_or(Cell::Null, |error| Cell::Bytes(error.as_bytes())),
        ];
        own.iter_mut().zip(cells).for_each(|(column, cell)| column.push(cell));
        let bounds = [partition, offset, timestamp];
        self.stats.add(&FileStats { rows: 1, bad_rows: filled.is_err().into(), lower: bounds, upper: bounds });
        Ok(self.file.end_full_row_group()?)
    }

    /// The rows so far.
    pub fn rows(&self) -> u64 {
        self.stats.rows
    }

    /// The file so far, and at most about 16 MiB of rows that are not compressed yet.
    pub fn memory_bytes(&self) -> usize {
        self.file.memory_bytes()
    }

    /// Whether the file is large enough to be committed at once.
    pub fn is_full(&self) -> bool {
        self.file.is_full()
    }
}

impl Properties {
    fn new(fields: &[Field]) -> Self {
        let by_lowercase = fields.iter().zip(0..).map(|(field, index)| (lowercase(&field.name), index)).collect();
        let longest_chars = fields.iter().map(|field| lowercase(&field.name).chars().count()).max().unwrap_or(0);
        let longest_bytes = longest_chars * char::MAX.len_utf8();
        let names = Names { by_lowercase, recent: vec![(String::new(), None); RECENT_NAMES], longest_bytes };
        Self { fields: fields.to_vec(), names }
    }

    /// Adds a cell to each column, unless the value is no JSON object. Returns whether they have all of the value, or
    /// what does not fit.
    fn fill(&mut self, value: &[u8], is_decoded: bool, columns: &mut [Column]) -> Result<bool, String> {
        let mut members = vec![Choice::Missing; self.fields.len()];
        let mut is_whole = true;
        let mut position = 0;
        scan_object(value, &mut |member| {
            position += 1;
            let name = member.name();
            let Some(index) = self.names.find(&name, position) else {
                is_whole = false;
                return;
            };
            is_whole &= matches!(members[index], Choice::Missing);
            if self.fields[index].name == name {
                members[index] = Choice::Exact(member.value);
            } else {
                members[index].offer_similar(name, member.value);
            }
        })?;
        // A row of nulls would look like a tombstone.
        let mut has_cell = false;
        let mut errors = Vec::new();
        for ((field, choice), column) in self.fields.iter().zip(&members).zip(columns) {
            let name = &field.name;
            match choice.get() {
                Ok(None | Some(&"null")) => column.push(Cell::Null),
                Ok(Some(member)) => {
                    has_cell = true;
                    match push_member(field, member, is_decoded, column) {
                        Ok(is_exact) => is_whole &= is_exact,
                        Err(cause) => errors.push(format!(
                            "invalid value {member:.ECHO_CHARS_MAX$} for {name:.ECHO_CHARS_MAX$}: {cause}"
                        )),
                    }
                }
                Err(cause) => {
                    column.push(Cell::Null);
                    errors.push(format!("no value for {name:.ECHO_CHARS_MAX$}: {cause}"));
                }
            }
        }
        match errors.len() {
            0 => Ok(is_whole && has_cell),
            1..=ERRORS_MAX => Err(errors.join("; ")),
            all => Err(format!("{}; and {} more", errors[..ERRORS_MAX].join("; "), all - ERRORS_MAX)),
        }
    }
}

impl Names {
    fn find(&mut self, name: &str, position: usize) -> Option<usize> {
        if name.len() > self.longest_bytes {
            return None;
        }
        let (recent, index) = &mut self.recent[position % RECENT_NAMES];
        if recent != name {
            name.clone_into(recent);
            *index = self.by_lowercase.get(&lowercase(name)).copied();
        }
        *index
    }
}

/// Converts to lower case letter by letter, as SQL compares names.
fn lowercase(name: &str) -> String {
    if name.is_ascii() { name.to_ascii_lowercase() } else { name.chars().flat_map(char::to_lowercase).collect() }
}

/// Writes headers as in the HTTP API: `[["name", "text"], ["name", null], ["name", {"base64": "/w=="}]]`. The cell is
/// null if there are none.
fn write_headers<'a>(headers: &[Header], out: &'a mut Vec<u8>) -> Cell<'a> {
    if headers.is_empty() {
        return Cell::Null;
    }
    out.clear();
    for header in headers {
        out.extend_from_slice(if out.is_empty() { b"[[" } else { b"],[" });
        json::write_string(&header.name, out);
        out.push(b',');
        match header.value.as_deref().map(|bytes| str::from_utf8(bytes).map_err(|_| bytes)) {
            None => out.extend_from_slice(b"null"),
            Some(Ok(text)) => json::write_string(text, out),
            Some(Err(bytes)) => {
                write!(out, r#"{{"base64":"{}"}}"#, Base64Display::new(bytes, &BASE64_STANDARD))
                    .expect("it writes to memory");
            }
        }
    }
    out.extend_from_slice(b"]]");
    Cell::Bytes(out)
}
