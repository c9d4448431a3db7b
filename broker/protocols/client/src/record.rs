//! Records as this client sends and receives them. A JSON value stays the text that it is, so that every digit and
//! space is kept.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use levada_api::PartSchema;
use levada_model::RecordPart;
use serde::de::{Error as _, IgnoredAny};
use serde::ser::{SerializeMap, SerializeSeq};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

/// The value of a new record.
#[derive(Clone, Debug, Default)]
pub enum NewValue {
    /// No value. On a compacted topic it deletes the key.
    #[default]
    Tombstone,
    /// A JSON text, stored unchanged. `null` is sent as text, because as JSON it would be a tombstone.
    Json(Box<RawValue>),
    /// Text, stored as UTF-8.
    Text(String),
    /// Bytes, sent as base64.
    Bytes(Bytes),
}

/// A record to store.
#[derive(Clone, Debug, Default)]
pub struct NewRecord {
    /// The key. One that is not UTF-8 is sent as base64.
    pub key: Option<Bytes>,
    /// The value.
    pub value: NewValue,
    /// The headers in order. Their values may be null.
    pub headers: Vec<(String, Option<Bytes>)>,
    /// The timestamp in milliseconds since 1970; without one the broker sets it.
    pub timestamp: Option<i64>,
    /// The partition; without one the partitioner chooses.
    pub partition: Option<u32>,
    /// The schemas of its key and its value, if it names any.
    pub schemas: Option<Box<[PartSchema; 2]>>,
}

impl NewRecord {
    /// A record with this JSON text as its value.
    ///
    /// # Errors
    /// If the text is not JSON.
    pub fn json(text: impl Into<String>) -> Result<Self, serde_json::Error> {
        let value = NewValue::Json(RawValue::from_string(text.into())?);
        Ok(Self { value, ..Self::default() })
    }

    /// A record with this text as its value.
    #[must_use]
    pub fn text(text: impl Into<String>) -> Self {
        Self { value: NewValue::Text(text.into()), ..Self::default() }
    }

    /// Sets the key of this record.
    #[must_use]
    pub fn with_key(mut self, key: impl Into<Bytes>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// The approximate size as JSON. It limits the size of requests.
    pub(crate) fn size_hint(&self) -> usize {
        let value = match &self.value {
            NewValue::Tombstone => 4,
            NewValue::Json(json) => json.get().len(),
            NewValue::Text(text) => text.len(),
            NewValue::Bytes(bytes) => bytes.len() * 4 / 3,
        };
        let headers: usize = self.headers.iter().map(|(n, v)| n.len() + v.as_ref().map_or(0, Bytes::len) + 8).sum();
        let decoded: usize = RecordPart::BOTH.into_iter().filter_map(|part| self.decoded(part)).map(str::len).sum();
        64 + self.key.as_ref().map_or(0, Bytes::len) + value + headers + decoded
    }

    /// The text that a read has returned beside the stored bytes of a part.
    fn decoded(&self, part: RecordPart) -> Option<&str> {
        str::from_utf8(self.schemas.as_ref()?[part as usize].decoded.as_ref()?).ok()
    }

    fn value_bytes(&self) -> &[u8] {
        match &self.value {
            NewValue::Tombstone => &[],
            NewValue::Json(json) => json.get().as_bytes(),
            NewValue::Text(text) => text.as_bytes(),
            NewValue::Bytes(bytes) => bytes,
        }
    }

    /// The record as one line of a stream. A JSON value with line breaks is sent as text, which stores the same bytes.
    pub(crate) fn to_line(&self) -> Result<String, serde_json::Error> {
        let mut line = match &self.value {
            NewValue::Json(json) if json.get().contains(['\n', '\r']) => {
                let value = NewValue::Text(json.get().to_owned());
                serde_json::to_string(&Self { value, ..self.clone() })?
            }
            _ => serde_json::to_string(self)?,
        };
        line.push('\n');
        Ok(line)
    }
}

impl Serialize for NewRecord {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        // With both forms of a part, the server stores the bytes, and checks that they still mean the text.
        let [decoded_key, decoded_value] = RecordPart::BOTH.map(|part| self.decoded(part));
        for (name, text) in [("key", decoded_key), ("value_text", decoded_value)] {
            text.map(|text| map.serialize_entry(name, text)).transpose()?;
        }
        match self.key.as_deref().map(|key| (key, str::from_utf8(key))) {
            None => {}
            Some((_, Ok(text))) if decoded_key.is_none() => map.serialize_entry("key", text)?,
            Some((key, _)) => map.serialize_entry("key_base64", &BASE64.encode(key))?,
        }
        match &self.value {
            _ if decoded_value.is_some() => map.serialize_entry("value_base64", &BASE64.encode(self.value_bytes()))?,
            NewValue::Tombstone => map.serialize_entry("value", &())?,
            NewValue::Json(json) if json.get() == "null" => map.serialize_entry("value_text", "null")?,
            NewValue::Json(json) => map.serialize_entry("value", json)?,
            NewValue::Text(text) => map.serialize_entry("value_text", text)?,
            NewValue::Bytes(bytes) => map.serialize_entry("value_base64", &BASE64.encode(bytes))?,
        }
        if !self.headers.is_empty() {
            map.serialize_entry("headers", &Headers(&self.headers))?;
        }
        if let Some(timestamp) = self.timestamp {
            map.serialize_entry("timestamp", &timestamp)?;
        }
        if let Some(partition) = self.partition {
            map.serialize_entry("partition", &partition)?;
        }
        for (part, schema) in RecordPart::BOTH.iter().zip(self.schemas.as_deref().into_iter().flatten()) {
            if let Some(id) = schema.id {
                map.serialize_entry(&format!("{part}_schema_id"), &id.0)?;
            }
            if let Some(message) = &schema.message {
                map.serialize_entry(&format!("{part}_message"), message)?;
            }
        }
        map.end()
    }
}

struct Headers<'a>(&'a [(String, Option<Bytes>)]);

impl Serialize for Headers<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(Some(self.0.len()))?;
        for (name, value) in self.0 {
            match value.as_deref().map(|bytes| std::str::from_utf8(bytes).map_err(|_| BASE64.encode(bytes))) {
                None => list.serialize_element(&(name, ()))?,
                Some(Ok(text)) => list.serialize_element(&(name, text))?,
                Some(Err(base64)) => list.serialize_element(&(name, HeaderBytes { base64 }))?,
            }
        }
        list.end()
    }
}

#[derive(Serialize, Deserialize)]
struct HeaderBytes {
    base64: String,
}

/// A record from the server. Key and value are the stored bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The record's partition.
    pub partition: u32,
    /// The record's offset.
    pub offset: u64,
    /// Milliseconds since 1970.
    pub timestamp: i64,
    /// Who set the timestamp: `create` is the producer, `append` the broker.
    pub timestamp_type: String,
    /// The key. None is a null key.
    pub key: Option<Bytes>,
    /// The value. None is a tombstone.
    pub value: Option<Bytes>,
    /// The headers in order.
    pub headers: Vec<(String, Option<Bytes>)>,
    /// What the server has decoded with a schema, for the key and for the value: JSON text, or why it has failed.
    pub decoded: [Option<Result<Bytes, String>>; 2],
    /// The record as the JSON object that the server sent.
    pub wire: String,
}

#[derive(Deserialize)]
struct WireRecord {
    partition: u32,
    offset: u64,
    timestamp: i64,
    timestamp_type: String,
    key: Option<String>,
    key_base64: Option<String>,
    value: Option<Box<RawValue>>,
    value_text: Option<String>,
    value_base64: Option<String>,
    key_schema_id: Option<IgnoredAny>,
    key_error: Option<String>,
    value_schema_id: Option<IgnoredAny>,
    value_error: Option<String>,
    #[serde(default)]
    headers: Vec<(String, Option<WireHeader>)>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum WireHeader {
    Text(String),
    Bytes(HeaderBytes),
}

impl Record {
    /// Parses the JSON object of a record.
    ///
    /// # Errors
    /// If it is not a record.
    pub fn from_wire(wire: &str) -> Result<Self, serde_json::Error> {
        let record: WireRecord = serde_json::from_str(wire)?;
        // Where there are both, the text has the exact bytes.
        let value = record.value_text.or_else(|| record.value.map(|json| json.get().to_owned()));
        let (key, decoded_key) = read_part(record.key, record.key_base64, record.key_schema_id, record.key_error)?;
        let (value, decoded_value) = read_part(value, record.value_base64, record.value_schema_id, record.value_error)?;
        let mut headers = Vec::with_capacity(record.headers.len());
        for (name, value) in record.headers {
            headers.push(match value {
                None => (name, None),
                Some(WireHeader::Text(text)) => (name, Some(Bytes::from(text))),
                Some(WireHeader::Bytes(HeaderBytes { base64 })) => (name, Some(decode(base64)?)),
            });
        }
        let WireRecord { partition, offset, timestamp, timestamp_type, .. } = record;
        let decoded = [decoded_key, decoded_value];
        Ok(Self { partition, offset, timestamp, timestamp_type, key, value, headers, decoded, wire: wire.to_owned() })
    }

    /// The key for people: decoded if it has a schema, and otherwise its stored bytes.
    #[must_use]
    pub fn readable_key(&self) -> Option<&[u8]> {
        self.decoded_part(RecordPart::Key).or(self.key.as_deref())
    }

    /// The value for display: decoded if it has a schema, and otherwise its stored bytes.
    #[must_use]
    pub fn readable_value(&self) -> Option<&[u8]> {
        self.decoded_part(RecordPart::Value).or(self.value.as_deref())
    }

    fn decoded_part(&self, part: RecordPart) -> Option<&[u8]> {
        self.decoded[part as usize].as_ref()?.as_deref().ok()
    }

    /// The JSON object in one line. A JSON value has spaces for its line breaks, and `value_text` has its exact bytes.
    #[must_use]
    pub fn to_line(&self) -> Cow<'_, str> {
        #[derive(Deserialize)]
        struct Value<'a> {
            #[serde(borrow)]
            value: Option<&'a RawValue>,
            value_text: Option<IgnoredAny>,
        }
        let wire = self.wire.as_str();
        if !wire.contains(['\n', '\r']) {
            return Cow::Borrowed(wire);
        }
        let mut line = wire.replace(['\n', '\r'], " ");
        if let Ok(Value { value: Some(value), value_text: None }) = serde_json::from_str(wire) {
            let end = value.get().as_ptr().addr() - wire.as_ptr().addr() + value.get().len();
            line.insert_str(end, &format!(",\"value_text\":{}", serde_json::Value::from(value.get())));
        }
        Cow::Owned(line)
    }
}

/// A key or value as it is stored, and as it is decoded.
type KeyOrValue = (Option<Bytes>, Option<Result<Bytes, String>>);

fn read_part(
    text: Option<String>,
    base64: Option<String>,
    schema_id: Option<IgnoredAny>,
    error: Option<String>,
) -> Result<KeyOrValue, serde_json::Error> {
    let text = text.map(Bytes::from);
    let bytes = base64.map(decode).transpose()?;
    if schema_id.is_some() && error.is_none() {
        return Ok((bytes, Some(Ok(text.unwrap_or(Bytes::from_static(b"null"))))));
    }
    Ok((text.or(bytes), error.map(Err)))
}

fn decode(base64: String) -> Result<Bytes, serde_json::Error> {
    BASE64.decode(base64).map(Bytes::from).map_err(serde_json::Error::custom)
}

impl<'de> Deserialize<'de> for Record {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::from_wire(Box::<RawValue>::deserialize(deserializer)?.get()).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::{NewRecord, NewValue, Record};
    use bytes::Bytes;

    fn to_json(record: &NewRecord) -> String {
        serde_json::to_string(record).expect("it is JSON")
    }

    #[test]
    fn a_json_value_is_sent_digit_for_digit() {
        let text = "{\"n\":1.0e5,  \"big\":123456789012345678901234567890,\"n\":2}";
        let record = NewRecord::json(text).expect("it is JSON");
        assert_eq!(to_json(&record), format!("{{\"value\":{text}}}"));
    }

    #[test]
    fn null_as_text_is_not_a_tombstone() {
        assert_eq!(to_json(&NewRecord::json("null").expect("it is JSON")), r#"{"value_text":"null"}"#);
        assert_eq!(to_json(&NewRecord::default()), r#"{"value":null}"#);
    }

    #[test]
    fn bytes_that_are_not_utf8_are_sent_as_base64() {
        let record = NewRecord {
            key: Some(Bytes::from_static(b"\xff")),
            value: NewValue::Bytes(Bytes::from_static(b"\x00\x01")),
            headers: vec![
                ("a".into(), Some(Bytes::from_static(b"x"))),
                ("a".into(), None),
                ("b".into(), Some(Bytes::from_static(b"\xfe"))),
            ],
            timestamp: Some(5),
            partition: Some(0),
            schemas: None,
        };
        let wire = r#"{"key_base64":"/w==","value_base64":"AAE=","headers":[["a","x"],["a",null],["b",{"base64":"/g=="}]],"timestamp":5,"partition":0}"#;
        assert_eq!(to_json(&record), wire);
    }

    #[test]
    fn a_json_text_with_line_breaks_fits_in_one_line() {
        let record = NewRecord::json("{\n\"a\": 1\n}").expect("it is JSON");
        assert_eq!(record.to_line().expect("it is JSON"), "{\"value_text\":\"{\\n\\\"a\\\": 1\\n}\"}\n");
    }

    #[test]
    fn a_parsed_record_has_the_stored_bytes() {
        let wire = r#"{"partition":1,"offset":7,"timestamp":5,"timestamp_type":"create","key":null,"value":{"n": 1.00},"headers":[["h",null],["g",{"base64":"/g=="}]]}"#;
        let record: Record = serde_json::from_str(wire).expect("it is a record");
        assert_eq!((record.partition, record.offset, record.timestamp), (1, 7, 5));
        assert_eq!(record.key, None);
        assert_eq!(record.value.as_deref(), Some(b"{\"n\": 1.00}".as_slice()));
        assert_eq!(record.headers[1], ("g".into(), Some(Bytes::from_static(b"\xfe"))));
        assert_eq!(record.wire, wire);
        let tombstone = r#"{"partition":1,"offset":8,"timestamp":5,"timestamp_type":"create","key":"","value":null}"#;
        let tombstone: Record = serde_json::from_str(tombstone).expect("it is a record");
        assert_eq!((tombstone.key.as_deref(), tombstone.value), (Some(b"".as_slice()), None));
    }

    #[test]
    fn a_parsed_record_fits_in_one_line() {
        let wire = "{\"partition\":1,\"offset\":7,\"timestamp\":5,\"timestamp_type\":\"create\",\"key\":\"\\\"value\\\"\",\
                    \"value\":{\n\"value\": 1},\"headers\":[]}";
        let record = Record::from_wire(wire).expect("it is a record");
        let line = record.to_line();
        assert!(!line.contains('\n') && line.contains(r#""value":{ "value": 1},"value_text""#), "{line}");
        let again = Record::from_wire(&line).expect("it is a record");
        assert_eq!((again.value, again.key), (record.value.clone(), record.key.clone()));
    }
}
