//! The fields of one record object.
//!
//! A record that a read returned can be produced again. Its `offset` shows that `topic` and `partition` describe its
//! origin rather than its destination. They are therefore ignored, so that copying works for any number of partitions.

use std::borrow::Cow;

use bytes::Bytes;
use levada_model::json::{Cursor, is_same_json, string};
use levada_model::{RecordPart, SchemaId};
use serde::de::DeserializeSeed;
use serde_json::from_str;

use super::headers::HeadersSeed;
use super::scalars::{Decoded, Integer, Key, Text, Time};
use super::{PartSchema, Path, REPEATED, ReadError, RecordIn, read_object};

const RECORD_FIELDS: &str = "key, key_base64, value, value_text, value_base64, headers, timestamp, partition, \
    key_schema_id, key_message, value_schema_id, value_message";

/// Parses a record object. With `topic`, the record belongs to a transaction and names its target topic.
pub(super) fn read_record(
    cursor: &mut Cursor<'_>,
    path: &mut Path,
    body: &Bytes,
    mut topic: Option<&mut Option<String>>,
) -> Result<RecordIn, ReadError> {
    let mut record = RecordIn::default();
    let mut seen = Seen::default();
    let mut json = None;
    let mut base64 = [None, None];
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
            Field::Key if let Some(Cow::Borrowed(key)) = string(text) => {
                record.record.key = Some(body.slice_ref(key.as_bytes()))
            }
            // A null in addition to another form counts as absent, because clients with objects of fixed types send
            // null for each field that was not set.
            Field::Key => record.record.key = from_str::<Option<Key>>(text)?.map(|Key(text)| text.share(body)),
            Field::Value => json = (text != "null").then(|| body.slice_ref(text.as_bytes())),
            Field::ValueText => record.record.value = Some(from_str::<Text>(text)?.share(body)),
            Field::KeyBase64 | Field::ValueBase64 => base64[field.part() as usize] = Some(from_str::<Decoded>(text)?.0),
            Field::KeySchemaId | Field::ValueSchemaId => {
                if let Some(id) = from_str::<Option<u32>>(text)? {
                    schema_of(&mut record, field.part()).id = Some(SchemaId(id));
                }
            }
            Field::KeyMessage | Field::ValueMessage => {
                if let Some(message) = from_str(text)? {
                    schema_of(&mut record, field.part()).message = Some(message);
                }
            }
            Field::KeyError | Field::ValueError => _ = from_str::<Option<Text>>(text)?,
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
        (Some(json), Some(text)) if !is_same_json(&json, text) => Some((Field::ValueText, OTHER_TEXT)),
        (json, _) => {
            record.record.value = record.record.value.take().or(json);
            let misplaced = if topic.is_none() { seen.misplaced() } else { None };
            take_base64(&mut record, base64).or(misplaced)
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

fn schema_of(record: &mut RecordIn, part: RecordPart) -> &mut PartSchema {
    &mut record.schemas.get_or_insert_default()[part as usize]
}

/// Stores the key and value that were sent in base64. Only a decoded record may have a second form as well. Returns the
/// field that breaks this rule.
fn take_base64(record: &mut RecordIn, base64: [Option<Bytes>; 2]) -> Option<(Field, &'static str)> {
    for (part, bytes) in RecordPart::BOTH.into_iter().zip(base64) {
        let Some(other) = bytes.and_then(|bytes| record.record.part_mut(part).replace(bytes)) else { continue };
        let schema = schema_of(record, part);
        if schema.id.is_none() {
            return Some([(Field::KeyBase64, ONE_KEY), (Field::ValueBase64, ONE_VALUE)][part as usize]);
        }
        schema.decoded = Some(other);
    }
    None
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
    KeySchemaId,
    KeyMessage,
    KeyError,
    ValueSchemaId,
    ValueMessage,
    ValueError,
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
            "key_schema_id" => Self::KeySchemaId,
            "key_message" => Self::KeyMessage,
            "key_error" => Self::KeyError,
            "value_schema_id" => Self::ValueSchemaId,
            "value_message" => Self::ValueMessage,
            "value_error" => Self::ValueError,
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
            Self::KeySchemaId => "key_schema_id",
            Self::KeyMessage => "key_message",
            Self::KeyError => "key_error",
            Self::ValueSchemaId => "value_schema_id",
            Self::ValueMessage => "value_message",
            Self::ValueError => "value_error",
        }
    }

    /// Whether this field describes the key or the value.
    fn part(self) -> RecordPart {
        if self.name().starts_with("key") { RecordPart::Key } else { RecordPart::Value }
    }

    fn bit(self) -> u32 {
        1 << (self as u32)
    }
}

/// The fields that were already read.
#[derive(Default)]
struct Seen(u32);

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

    /// Finds a field that belongs only in records returned by a read, in a record that is not one. The producer expects
    /// such a field to have an effect, but it has none.
    fn misplaced(&self) -> Option<(Field, &'static str)> {
        if !self.has(Field::Offset) {
            return self.has(Field::Topic).then_some((Field::Topic, CHOSEN_TOPIC));
        }
        (!self.has(Field::Partition) && !self.has(Field::TimestampType)).then_some((Field::Offset, CHOSEN_OFFSET))
    }

    const VALUES: u32 = (1 << Field::Value as u32) | (1 << Field::ValueText as u32) | (1 << Field::ValueBase64 as u32);

    fn has_value(&self) -> bool {
        self.0 & Self::VALUES != 0
    }
}
