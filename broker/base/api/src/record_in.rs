//! Parses the records of JSON produce requests in one pass, without building trees of values.
//!
//! A value is stored exactly as it was sent, so it is only validated. serde parses the other fields from their text.
//! Values, keys and strings without escapes share the body's memory. Errors have a JSON pointer. Not here: checks that
//! need a topic (sizes, partitions, timestamps), which the engine does.

mod execute;
mod fields;
mod headers;
mod scalars;

pub use execute::parse_execute;

use std::borrow::Cow;
use std::fmt;

use bytes::Bytes;
use levada_model::json::{Cursor, JsonError};
use levada_model::limits::{JSON_DEPTH_MAX, REQUEST_RECORDS_MAX};
use levada_model::{PartitionIndex, Record, SchemaId, Timestamp};
use serde::Deserializer;
use serde::de::{Error as _, IgnoredAny, Visitor};
use thiserror::Error;

use crate::problem::echo;
use crate::strict::{pointer_token, without_place};
use fields::read_record;

const RECORDS: &str = "records";
const UNKNOWN_FIELD: &str = "unknown field";
const REPEATED: &str = "the field is repeated";

/// A record of a produce request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordIn {
    /// Key, value and headers. Their bytes share the memory of the body where possible.
    pub record: Record,
    /// The producer's timestamp. Without one, the record gets the current time.
    pub timestamp: Option<Timestamp>,
    /// The target partition. Without one, the partitioner selects the partition.
    pub partition: Option<PartitionIndex>,
    /// The schemas that the record names for its key and value, if any.
    pub schemas: Option<Box<[PartSchema; 2]>>,
}

/// Why the records cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum InvalidRecords {
    /// The body is not JSON, or not UTF-8 (400).
    #[error("{detail} at line {line} column {column}")]
    Malformed {
        /// The error.
        detail: String,
        /// The line, from 1.
        line: usize,
        /// The column in bytes, from 1.
        column: usize,
    },
    /// There are more than `REQUEST_RECORDS_MAX` records (413).
    #[error("a request can have at most {REQUEST_RECORDS_MAX} records; send several requests, or NDJSON")]
    TooMany,
    /// A field is invalid (422).
    #[error("{pointer}: {detail}")]
    Field {
        /// JSON pointer (RFC 6901) to the field.
        pointer: String,
        /// The error.
        detail: String,
    },
}

impl InvalidRecords {
    /// Whether an object has an unknown field. This often means that a bare value was sent instead of a record.
    pub fn is_unknown_field(&self) -> bool {
        matches!(self, Self::Field { detail, .. } if detail.starts_with(UNKNOWN_FIELD))
    }
}

/// Reads the body of a produce request, `{"records":[…]}`.
///
/// # Errors
/// The first error; syntax errors come before all others.
pub fn parse_records(body: &Bytes) -> Result<Vec<RecordIn>, InvalidRecords> {
    parse(body, |path, cursor| {
        let mut records = None;
        read_object(cursor, "an object with the field records", |cursor, name| {
            if name != RECORDS {
                return Err(ReadError::Field(path.unknown(name, RECORDS)));
            }
            path.member(RECORDS);
            if records.is_some() {
                return Err(ReadError::rule(REPEATED));
            }
            records = Some(read_some_records(cursor, path, body)?);
            path.leave();
            Ok(())
        })?;
        records.ok_or_else(|| ReadError::rule("the field records is missing"))
    })
}

/// Reads the list of records alone, `[…]`. JSON pointers begin at the object that would contain it.
///
/// # Errors
/// As [`parse_records`].
pub fn parse_record_list(list: &Bytes) -> Result<Vec<RecordIn>, InvalidRecords> {
    parse(list, |path, cursor| {
        path.member(RECORDS);
        read_some_records(cursor, path, list)
    })
}

/// Reads one record object, a line of NDJSON. It may be a record as a read returns it; then it has no partition. JSON
/// pointers begin at this object.
///
/// # Errors
/// As [`parse_records`].
pub fn parse_record(line: &Bytes) -> Result<RecordIn, InvalidRecords> {
    parse(line, |path, cursor| read_record(cursor, path, line, None))
}

fn parse<'b, T>(
    body: &'b Bytes,
    read: impl FnOnce(&mut Path, &mut Cursor<'b>) -> Result<T, ReadError>,
) -> Result<T, InvalidRecords> {
    let mut cursor = Cursor::new(body).map_err(|error| not_utf8(body, error.position()))?;
    let text = cursor.rest();
    if text.trim_ascii().is_empty() {
        return Err(InvalidRecords::Malformed { detail: "the body is empty".to_owned(), line: 1, column: 1 });
    }
    let mut path = Path::default();
    let parsed = read(&mut path, &mut cursor).and_then(|value| Ok(cursor.end().map(|()| value)?));
    parsed.map_err(|error| explain(text, &path, &error))
}

fn not_utf8(body: &[u8], at: usize) -> InvalidRecords {
    let before = &body[..at];
    let line_start = before.iter().rposition(|byte| *byte == b'\n').map_or(0, |newline| newline + 1);
    InvalidRecords::Malformed {
        detail: "the body is not UTF-8".to_owned(),
        line: 1 + before.iter().filter(|byte| **byte == b'\n').count(),
        column: 1 + at - line_start,
    }
}

/// Invalid JSON is reported first, even if it comes after another error.
fn explain(text: &str, path: &Path, error: &ReadError) -> InvalidRecords {
    if let Err(syntax) = serde_json::from_str::<IgnoredAny>(text) {
        return InvalidRecords::Malformed {
            detail: without_place(&syntax.to_string()),
            line: syntax.line(),
            column: syntax.column(),
        };
    }
    if matches!(path.0[..], [Step::Member(_), Step::Index(REQUEST_RECORDS_MAX), ..]) {
        return InvalidRecords::TooMany;
    }
    InvalidRecords::Field { pointer: path.pointer(), detail: without_place(&error.to_string()) }
}

/// Why parsing stopped.
#[derive(Debug, Error)]
enum ReadError {
    /// The message assumes that the body is valid JSON, which [`explain`] checks.
    #[error("the value is nested deeper than {JSON_DEPTH_MAX}; send it as value_text")]
    Json,
    #[error(transparent)]
    Field(#[from] serde_json::Error),
}

impl From<JsonError> for ReadError {
    fn from(_: JsonError) -> Self {
        Self::Json
    }
}

impl ReadError {
    fn rule(rule: impl fmt::Display) -> Self {
        Self::Field(serde_json::Error::custom(rule))
    }

    /// The error for the next value, which is not of the expected type.
    fn wrong_type(cursor: &Cursor<'_>, expected: &'static str) -> Self {
        struct Expected(&'static str);
        impl Visitor<'_> for Expected {
            type Value = !;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.0)
            }
        }
        let Err(error) = serde_json::Deserializer::from_str(cursor.rest()).deserialize_any(Expected(expected));
        Self::Field(error)
    }
}

/// The position of the parser. It stops changing after an error.
#[derive(Debug, Default)]
struct Path(Vec<Step>);

#[derive(Debug)]
enum Step {
    Index(usize),
    Member(Cow<'static, str>),
}

impl Path {
    fn member(&mut self, name: &'static str) {
        self.0.push(Step::Member(Cow::Borrowed(name)));
    }

    fn unknown<E: serde::de::Error>(&mut self, name: &str, known: &str) -> E {
        self.0.push(Step::Member(Cow::Owned(echo(name).into_owned())));
        E::custom(format_args!("{UNKNOWN_FIELD}; allowed: {known}"))
    }

    fn leave(&mut self) {
        self.0.pop();
    }

    fn pointer(&self) -> String {
        let mut pointer = String::new();
        for step in &self.0 {
            pointer.push('/');
            match step {
                Step::Index(index) => pointer.push_str(&index.to_string()),
                Step::Member(name) => pointer.push_str(&pointer_token(name)),
            }
        }
        pointer
    }
}

/// Reads an object. `read` gets each name, and must take its value.
fn read_object<'b>(
    cursor: &mut Cursor<'b>,
    expected: &'static str,
    read: impl FnMut(&mut Cursor<'b>, &str) -> Result<(), ReadError>,
) -> Result<(), ReadError> {
    if cursor.take_object(read)? { Ok(()) } else { Err(ReadError::wrong_type(cursor, expected)) }
}

/// Reads a list of at least one record.
fn read_some_records(cursor: &mut Cursor<'_>, path: &mut Path, body: &Bytes) -> Result<Vec<RecordIn>, ReadError> {
    let records = read_list(cursor, path, |cursor, path| read_record(cursor, path, body, None))?;
    if records.is_empty() { Err(ReadError::rule("expected at least one record")) } else { Ok(records) }
}

/// Reads a list of records, each one with `read`.
fn read_list<T>(
    cursor: &mut Cursor<'_>,
    path: &mut Path,
    read: impl Fn(&mut Cursor<'_>, &mut Path) -> Result<T, ReadError>,
) -> Result<Vec<T>, ReadError> {
    let mut records = Vec::new();
    let is_list = cursor.take_array(|cursor| {
        path.0.push(Step::Index(records.len()));
        if records.len() == REQUEST_RECORDS_MAX {
            return Err(ReadError::rule("too many records"));
        }
        records.push(read(cursor, path)?);
        path.leave();
        Ok(())
    })?;
    if is_list { Ok(records) } else { Err(ReadError::wrong_type(cursor, "a list of records")) }
}

/// The schema fields of a key or a value, such as `value_schema_id` and `value_message`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartSchema {
    /// The schema's id.
    pub id: Option<SchemaId>,
    /// The full name of the Protobuf message.
    pub message: Option<String>,
    /// The decoded text, if the record has both forms, as when a read returned it. The key or value itself then holds
    /// the stored bytes.
    pub decoded: Option<Bytes>,
}

#[cfg(test)]
mod tests;
