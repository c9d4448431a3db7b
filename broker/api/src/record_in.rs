//! Reads the records of JSON produce requests in one pass, without building trees of values.
//!
//! A value is stored exactly as its text, so only its end and its depth are found. Values, keys and texts without
//! escapes share the memory of the body. Errors have a JSON pointer. Not here: checks that need a topic (sizes,
//! partitions, times), which the engine does.

mod execute;
mod headers;
mod scalars;

pub use execute::parse_execute;

use std::borrow::Cow;
use std::fmt;

use bytes::Bytes;
use levada_model::limits::{JSON_DEPTH_MAX, REQUEST_RECORDS_MAX};
use levada_model::{PartitionIndex, Record, Timestamp};
use serde::Deserializer;
use serde::de::{DeserializeSeed, Error as _, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use thiserror::Error;

use crate::depth::is_deeper_than;
use crate::error::echo;
use crate::strict::{pointer_token, without_place};
use headers::HeadersSeed;
use scalars::{Decoded, Integer, Text};

/// A record of a produce request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordIn {
    /// Key, value and headers. Their bytes share the memory of the body where possible.
    pub record: Record,
    /// The producer's time; if it is none, the record gets the current time.
    pub timestamp: Option<Timestamp>,
    /// The partition; if it is none, the partitioner selects one.
    pub partition: Option<PartitionIndex>,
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

/// Reads the body of a produce request, `{"records":[…]}`.
///
/// # Errors
/// The first error; syntax errors come before all others.
pub fn parse_records(body: &Bytes) -> Result<Vec<RecordIn>, InvalidRecords> {
    parse(body, |path, de| BodySeed { path, body }.deserialize(de))
}

/// Reads the list of records alone, `[…]`. JSON pointers begin at the object that would contain it.
///
/// # Errors
/// As [`parse_records`].
pub fn parse_record_list(list: &Bytes) -> Result<Vec<RecordIn>, InvalidRecords> {
    parse(list, |path, de| {
        path.member("records");
        let records = RecordsSeed { path: &mut *path, body: list }.deserialize(de)?;
        if records.is_empty() {
            return Err(serde_json::Error::custom("expected at least one record"));
        }
        path.leave();
        Ok(records)
    })
}

/// Reads one record object, a line of NDJSON. JSON pointers begin at this object.
///
/// # Errors
/// As [`parse_records`].
pub fn parse_record(line: &Bytes) -> Result<RecordIn, InvalidRecords> {
    parse(line, |path, de| RecordSeed { path, body: line }.deserialize(de))
}

type Parser<'b> = serde_json::Deserializer<serde_json::de::StrRead<'b>>;

fn parse<'b, T>(
    body: &'b Bytes,
    read: impl FnOnce(&mut Path, &mut Parser<'b>) -> Result<T, serde_json::Error>,
) -> Result<T, InvalidRecords> {
    let text = std::str::from_utf8(body).map_err(|e| not_utf8(body, e.valid_up_to()))?;
    if text.trim_ascii().is_empty() {
        return Err(InvalidRecords::Malformed { detail: "the body is empty".to_owned(), line: 1, column: 1 });
    }
    let mut path = Path::default();
    let mut de = serde_json::Deserializer::from_str(text);
    let parsed = read(&mut path, &mut de);
    parsed.and_then(|value| de.end().map(|()| value)).map_err(|error| explain(text, &path, &error))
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
fn explain(text: &str, path: &Path, error: &serde_json::Error) -> InvalidRecords {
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

/// The position of the parser. After an error it is not changed any more.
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
        E::custom(format_args!("unknown field; allowed: {known}"))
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

/// Defines a type that reads a part of the body, with the position of the parser and the bytes to share.
macro_rules! seed {
    ($vis:vis $name:ident: $deserialize:ident => $value:ty) => {
        $vis struct $name<'p, 'b> {
            $vis path: &'p mut Path,
            $vis body: &'b Bytes,
        }

        impl<'de> DeserializeSeed<'de> for $name<'_, '_> {
            type Value = $value;
            fn deserialize<D: Deserializer<'de>>(self, de: D) -> Result<Self::Value, D::Error> {
                de.$deserialize(self)
            }
        }
    };
}
use seed;

seed!(BodySeed: deserialize_map => Vec<RecordIn>);

impl<'de> Visitor<'de> for BodySeed<'_, '_> {
    type Value = Vec<RecordIn>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with the field records")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut records = None;
        while let Some(Text(name)) = map.next_key()? {
            if name != "records" {
                return Err(self.path.unknown(&name, "records"));
            }
            self.path.member("records");
            if records.is_some() {
                return Err(A::Error::custom("the field is repeated"));
            }
            let read: Vec<RecordIn> = map.next_value_seed(RecordsSeed { path: &mut *self.path, body: self.body })?;
            if read.is_empty() {
                return Err(A::Error::custom("expected at least one record"));
            }
            self.path.leave();
            records = Some(read);
        }
        records.ok_or_else(|| A::Error::custom("the field records is missing"))
    }
}

seed!(RecordsSeed: deserialize_seq => Vec<RecordIn>);

impl<'de> Visitor<'de> for RecordsSeed<'_, '_> {
    type Value = Vec<RecordIn>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of records")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, seq: A) -> Result<Self::Value, A::Error> {
        let body = self.body;
        read_list(self.path, seq, |path, seq| seq.next_element_seed(RecordSeed { path, body }))
    }
}

/// Reads a list of records, each one with `next`.
fn read_list<'de, T, A: SeqAccess<'de>>(
    path: &mut Path,
    mut seq: A,
    next: impl Fn(&mut Path, &mut A) -> Result<Option<T>, A::Error>,
) -> Result<Vec<T>, A::Error> {
    let mut records = Vec::new();
    loop {
        path.0.push(Step::Index(records.len()));
        let record = next(path, &mut seq)?;
        if record.is_some() && records.len() == REQUEST_RECORDS_MAX {
            return Err(A::Error::custom("too many records"));
        }
        path.leave();
        match record {
            Some(record) => records.push(record),
            None => return Ok(records),
        }
    }
}

const RECORD_FIELDS: &str = "key, key_base64, value, value_text, value_base64, headers, timestamp, partition";

seed!(RecordSeed: deserialize_map => RecordIn);

impl<'de> Visitor<'de> for RecordSeed<'_, '_> {
    type Value = RecordIn;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a record object")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        read_record(map, self.path, self.body, None)
    }
}

/// Reads the fields of a record, and the field `topic` if it is expected.
fn read_record<'de, A: MapAccess<'de>>(
    mut map: A,
    path: &mut Path,
    body: &Bytes,
    mut topic: Option<&mut Option<String>>,
) -> Result<RecordIn, A::Error> {
    let mut record = RecordIn::default();
    let mut seen = Seen::default();
    while let Some(Text(name)) = map.next_key()? {
        let field = Field::named(&name).filter(|field| *field != Field::Topic || topic.is_some());
        let Some(field) = field else {
            let before = if topic.is_some() { "topic, " } else { "" };
            return Err(path.unknown(&name, &format!("{before}{RECORD_FIELDS}")));
        };
        path.member(field.name());
        seen.note(field).map_err(A::Error::custom)?;
        match field {
            Field::Key => {
                let key = map.next_value::<Option<Text>>()?.map(|text| text.share(body));
                set_once(&mut record.record.key, key, ONE_KEY).map_err(A::Error::custom)?;
            }
            Field::KeyBase64 => {
                let key = map.next_value::<Decoded>()?.0;
                set_once(&mut record.record.key, Some(key), ONE_KEY).map_err(A::Error::custom)?;
            }
            Field::Value => {
                let value = json_value(map.next_value()?, body).map_err(A::Error::custom)?;
                set_once(&mut record.record.value, value, ONE_VALUE).map_err(A::Error::custom)?;
            }
            Field::ValueText => {
                let value = map.next_value::<Text>()?.share(body);
                set_once(&mut record.record.value, Some(value), ONE_VALUE).map_err(A::Error::custom)?;
            }
            Field::ValueBase64 => {
                let value = map.next_value::<Decoded>()?.0;
                set_once(&mut record.record.value, Some(value), ONE_VALUE).map_err(A::Error::custom)?;
            }
            Field::Headers => record.record.headers = map.next_value_seed(HeadersSeed { path, body })?,
            Field::Timestamp => record.timestamp = map.next_value::<Option<Integer>>()?.map(Integer::timestamp),
            Field::Partition => {
                let partition = map.next_value::<Option<Integer>>()?.map(Integer::partition);
                record.partition = partition.transpose().map_err(A::Error::custom)?;
            }
            Field::Topic => {
                let name = map.next_value::<Text>()?.0.into_owned();
                **topic.as_mut().expect("only then it is a field") = Some(name);
            }
        }
        path.leave();
    }
    if seen.has_value() { Ok(record) } else { Err(A::Error::custom(NO_VALUE)) }
}

const ONE_KEY: &str = "expected only one of key and key_base64";
const ONE_VALUE: &str = "expected only one of value, value_text and value_base64";
const NO_VALUE: &str = "expected one of value, value_text and value_base64 (\"value\":null is a tombstone)";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Field {
    Key,
    KeyBase64,
    Value,
    ValueText,
    ValueBase64,
    Headers,
    Timestamp,
    Partition,
    Topic,
}

impl Field {
    fn named(name: &str) -> Option<Self> {
        Some(match name {
            "key" => Self::Key,
            "key_base64" => Self::KeyBase64,
            "value" => Self::Value,
            "value_text" => Self::ValueText,
            "value_base64" => Self::ValueBase64,
            "headers" => Self::Headers,
            "timestamp" => Self::Timestamp,
            "partition" => Self::Partition,
            "topic" => Self::Topic,
            _ => return None,
        })
    }

    fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::KeyBase64 => "key_base64",
            Self::Value => "value",
            Self::ValueText => "value_text",
            Self::ValueBase64 => "value_base64",
            Self::Headers => "headers",
            Self::Timestamp => "timestamp",
            Self::Partition => "partition",
            Self::Topic => "topic",
        }
    }

    fn bit(self) -> u16 {
        1 << (self as u16)
    }
}

/// The fields that were already read.
#[derive(Default)]
struct Seen(u16);

impl Seen {
    fn note(&mut self, field: Field) -> Result<(), &'static str> {
        if self.0 & field.bit() != 0 {
            return Err("the field is repeated");
        }
        self.0 |= field.bit();
        Ok(())
    }

    const VALUES: u16 = (1 << Field::Value as u16) | (1 << Field::ValueText as u16) | (1 << Field::ValueBase64 as u16);

    fn has_value(&self) -> bool {
        self.0 & Self::VALUES != 0
    }
}

/// Sets a key or value that has several forms. A null in addition to another form counts as absent, because clients
/// with objects of fixed types send null for each field that was not set.
fn set_once(field: &mut Option<Bytes>, bytes: Option<Bytes>, rule: &'static str) -> Result<(), &'static str> {
    if bytes.is_some() {
        if field.is_some() {
            return Err(rule);
        }
        *field = bytes;
    }
    Ok(())
}

fn json_value(value: &RawValue, body: &Bytes) -> Result<Option<Bytes>, String> {
    let text = value.get();
    if text == "null" {
        return Ok(None);
    }
    if is_deeper_than(text.as_bytes(), JSON_DEPTH_MAX) {
        return Err(format!("the value is nested deeper than {JSON_DEPTH_MAX}; send it as value_text"));
    }
    Ok(Some(body.slice_ref(text.as_bytes())))
}

#[cfg(test)]
mod tests;
