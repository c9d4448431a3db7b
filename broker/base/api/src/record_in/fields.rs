//! The fields of one record object.
//!
//! A record as a read returns it can be produced again. Its `offset` shows that `topic` and `partition` say where it was, and not
//! where it goes. So they are ignored, and a copy works for any number of partitions.

use bytes::Bytes;
use levada_model::json::Cursor;
use serde::de::DeserializeSeed;
use serde_json::from_str;

use super::headers::HeadersSeed;
use super::scalars::{Decoded, Integer, Key, Text, Time};
use super::{Path, REPEATED, ReadError, RecordIn, read_object};
use crate::value_text::is_same_json;

const RECORD_FIELDS: &str = "key, key_base64, value, value_text, value_base64, headers, timestamp, partition";

/// Reads a record object. With `topic` it is a record of a transaction, which names the topic that it goes to.
pub(super) fn read_record(
    cursor: &mut Cursor<'_>,
    path: &mut Path,
    body: &Bytes,
    mut topic: Option<&mut Option<String>>,
) -> Result<RecordIn, ReadError> {
    let mut record = RecordIn::default();
    let mut seen = Seen::default();
    let mut json = None;
    let expected = if topic.is_some() { "a record object with the field topic" } else { "a record object" };
    read_object(cursor, expected, |cursor, name| {
        let field = Field::named(name)
            .filter(|field| topic.is_none() || !matches!(field, Field::Offset | Field::TimestampType));
        let Some(field) = field else {
            let before = if topic.is_some() { "topic, " } else { "" };
            return Err(ReadError::Field(path.unknown(name, &format!("{before}{RECORD_FIELDS}"))));
        };
        path.member(field.name());
        seen.note(field)?;
        let text = cursor.take_value()?;
        match field {
            Field::Key => {
                let key = from_str::<Option<Key>>(text)?.map(|Key(text)| text.share(body));
                set_once(&mut record.record.key, key, ONE_KEY)?;
            }
            Field::KeyBase64 => set_once(&mut record.record.key, Some(from_str::<Decoded>(text)?.0), ONE_KEY)?,
            Field::Value => json = (text != "null").then(|| body.slice_ref(text.as_bytes())),
            Field::ValueText => {
                set_once(&mut record.record.value, Some(from_str::<Text>(text)?.share(body)), ONE_VALUE)?
            }
            Field::ValueBase64 => set_once(&mut record.record.value, Some(from_str::<Decoded>(text)?.0), ONE_VALUE)?,
            Field::Headers => {
                record.record.headers =
                    HeadersSeed { path, body }.deserialize(&mut serde_json::Deserializer::from_str(text))?;
            }
            Field::Timestamp => record.timestamp = from_str::<Option<Time>>(text)?.map(|Time(time)| time),
            Field::Partition => {
                let partition = from_str::<Option<Integer>>(text)?.map(Integer::partition);
                record.partition = partition.transpose().map_err(ReadError::rule)?;
            }
            Field::Topic => {
                let Text(name) = from_str(text)?;
                if let Some(topic) = &mut topic {
                    **topic = Some(name.into_owned());
                }
            }
            Field::Offset => _ = from_str::<Integer>(text)?,
            Field::TimestampType => _ = from_str::<Text>(text)?,
        }
        path.leave();
        Ok(())
    })?;
    if !seen.has_value() {
        return Err(ReadError::rule(NO_VALUE));
    }
    let broken = match (json, &record.record.value) {
        (Some(_), Some(_)) if seen.has(Field::ValueBase64) => Some((Field::ValueBase64, ONE_VALUE)),
        (Some(json), Some(text)) if !is_same_json(&json, text) => Some((Field::ValueText, OTHER_TEXT)),
        (json, _) => {
            record.record.value = record.record.value.take().or(json);
            seen.misplaced().filter(|_| topic.is_none())
        }
    };
    if let Some((field, rule)) = broken {
        path.member(field.name());
        return Err(ReadError::rule(rule));
    }
    if seen.has(Field::Offset) {
        record.partition = None;
    }
    Ok(record)
}

const ONE_KEY: &str = "expected only one of key and key_base64";
const ONE_VALUE: &str = "expected only one of value, value_text and value_base64";
const OTHER_TEXT: &str = "value and value_text differ; remove the one that is not to be stored";
const CHOSEN_OFFSET: &str = "the broker assigns offsets; the header Expected-Offset requires a certain one";
const CHOSEN_TOPIC: &str = "the request names the topic; remove this field";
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
    Offset,
    TimestampType,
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
            "offset" => Self::Offset,
            "timestamp_type" => Self::TimestampType,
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
            Self::Offset => "offset",
            Self::TimestampType => "timestamp_type",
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
    fn note(&mut self, field: Field) -> Result<(), ReadError> {
        if self.has(field) {
            return Err(ReadError::rule(REPEATED));
        }
        self.0 |= field.bit();
        Ok(())
    }

    fn has(&self, field: Field) -> bool {
        self.0 & field.bit() != 0
    }

    /// A field of records that were read, in a record that was not. Its producer expects an effect that it does not have.
    fn misplaced(&self) -> Option<(Field, &'static str)> {
        if !self.has(Field::Offset) {
            return self.has(Field::Topic).then_some((Field::Topic, CHOSEN_TOPIC));
        }
        (!self.has(Field::Partition) && !self.has(Field::TimestampType)).then_some((Field::Offset, CHOSEN_OFFSET))
    }

    const VALUES: u16 = (1 << Field::Value as u16) | (1 << Field::ValueText as u16) | (1 << Field::ValueBase64 as u16);

    fn has_value(&self) -> bool {
        self.0 & Self::VALUES != 0
    }
}

/// Sets a key or value that has several forms. A null in addition to another form counts as absent, because clients
/// with objects of fixed types send null for each field that was not set.
fn set_once(field: &mut Option<Bytes>, bytes: Option<Bytes>, rule: &'static str) -> Result<(), ReadError> {
    if bytes.is_some() {
        if field.is_some() {
            return Err(ReadError::rule(rule));
        }
        *field = bytes;
    }
    Ok(())
}
