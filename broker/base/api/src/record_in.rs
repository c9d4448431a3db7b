//! Reads the records of JSON produce requests in one pass, without building trees of values.
//!
//! A value is stored exactly as its text, so only its end and its depth are found. Values, keys and texts without
//! escapes share the memory of the body. Errors have a JSON pointer. Not here: checks that need a topic (sizes,
//! partitions, times), which the engine does.

mod execute;
mod fields;
mod headers;
mod scalars;

pub use execute::parse_execute;

use std::borrow::Cow;
use std::fmt;

use bytes::Bytes;
use levada_model::limits::REQUEST_RECORDS_MAX;
use levada_model::{PartitionIndex, Record, Timestamp, Unmarked as _};
use serde::Deserializer;
use serde::de::{DeserializeSeed, Error as _, IgnoredAny, MapAccess, SeqAccess, Visitor};
use thiserror::Error;

use crate::problem::echo;
use crate::strict::{pointer_token, without_place};
use fields::RecordSeed;
use scalars::Text;

const UNKNOWN_FIELD: &str = "unknown field";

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

impl InvalidRecords {
    /// Whether an object has an unknown field. Then it is often a value without a record around it.
    #[must_use]
    pub fn is_unknown_field(&self) -> bool {
        matches!(self, Self::Field { detail, .. } if detail.starts_with(UNKNOWN_FIELD))
    }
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

/// Reads one record object, a line of NDJSON. It may be a record as a read returns it; then it has no partition. JSON pointers
/// begin at this object.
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
    let text = text.unmarked();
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

#[cfg(test)]
mod tests;
