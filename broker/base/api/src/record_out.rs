//! Writes records as JSON directly into a buffer, without trees; values keep their text.
//!
//! Producing the result again stores the same bytes: a JSON value that cannot be recovered exactly from `value` also
//! has `value_text`. Not here: which records are read.

use base64::Engine;
use levada_model::json::{self, in_one_line};
use levada_model::{Header, Offset, PartitionIndex, Record, SchemaId, Timestamp, TimestampType, TopicName};

/// How values are written (`format`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ValueForm {
    /// JSON as `value`, other UTF-8 as `value_text`, the rest as `value_base64`.
    #[default]
    Auto,
    /// UTF-8 as `value_text`, the rest as `value_base64`.
    Text,
    /// All values as `value_base64`.
    Base64,
}

/// How records are written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rendering {
    /// The form of values.
    pub form: ValueForm,
    /// Whether a record must be one line (NDJSON, SSE).
    pub one_line: bool,
}

/// A record with its position.
#[derive(Clone, Copy, Debug)]
pub struct RecordOut<'a> {
    /// The record's topic, if the response has records of several topics.
    pub topic: Option<&'a TopicName>,
    /// The record's partition.
    pub partition: PartitionIndex,
    /// The record's offset.
    pub offset: Offset,
    /// The record's time.
    pub timestamp: Timestamp,
    /// Whether the timestamp comes from the producer or the broker.
    pub timestamp_type: TimestampType,
    /// Key, value and headers.
    pub record: &'a Record,
}

/// The result of decoding a key or value with a schema.
#[derive(Clone, Copy, Debug)]
pub enum DecodedPart<'a> {
    /// The bytes have no schema frame, or the topic does not decode them.
    Plain,
    /// The bytes were decoded.
    Text {
        /// JSON in one line, or the bare string of a key.
        text: &'a [u8],
        /// The id of the schema.
        id: SchemaId,
        /// The name of the Protobuf message.
        message: Option<&'a str>,
    },
    /// The bytes have a schema frame, but decoding failed for this reason.
    Failed(&'a str),
}

impl RecordOut<'_> {
    /// Appends the record object to `out`, without a line break after it.
    pub fn write_json(&self, rendering: Rendering, out: &mut Vec<u8>) {
        self.write_decoded(rendering, [DecodedPart::Plain; 2], out);
    }

    /// Like `write_json`, with a decoded key and value. Each is written both as text and as its stored bytes.
    pub fn write_decoded(&self, rendering: Rendering, [key, value]: [DecodedPart<'_>; 2], out: &mut Vec<u8>) {
        out.push(b'{');
        if let Some(topic) = self.topic {
            // Names of topics need no escapes.
            out.extend_from_slice(b"\"topic\":\"");
            out.extend_from_slice(topic.as_str().as_bytes());
            out.extend_from_slice(b"\",");
        }
        out.extend_from_slice(b"\"partition\":");
        write_integer(out, i64::from(self.partition.0));
        out.extend_from_slice(b",\"offset\":");
        write_integer(out, self.offset.0.cast_signed());
        out.extend_from_slice(b",\"timestamp\":");
        write_integer(out, self.timestamp.0);
        out.extend_from_slice(match self.timestamp_type {
            TimestampType::CreateTime => b",\"timestamp_type\":\"create\",",
            TimestampType::LogAppendTime => b",\"timestamp_type\":\"append\",",
        });
        match key {
            DecodedPart::Text { text, .. } => write_key(out, Some(text)),
            _ => write_key(out, self.record.key.as_deref()),
        }
        key.write_fields(out, "key", self.record.key.as_deref());
        out.push(b',');
        match value {
            // Decoded text needs no check.
            DecodedPart::Text { text, .. } if rendering.form == ValueForm::Auto && text != b"null" => {
                out.extend_from_slice(b"\"value\":");
                out.extend_from_slice(text);
            }
            DecodedPart::Text { text, .. } => write_value(out, Some(text), rendering),
            _ => write_value(out, self.record.value.as_deref(), rendering),
        }
        value.write_fields(out, "value", self.record.value.as_deref());
        write_headers(out, &self.record.headers);
        out.push(b'}');
    }
}

impl DecodedPart<'_> {
    /// Appends the fields that follow the key or the value, such as `value_schema_id`.
    #[inline]
    fn write_fields(self, out: &mut Vec<u8>, part: &str, stored: Option<&[u8]>) {
        match self {
            Self::Plain => {}
            Self::Text { id, message, .. } => {
                write_name(out, part, "_schema_id");
                write_integer(out, id.0.into());
                if let Some(message) = message {
                    write_name(out, part, "_message");
                    json::write_string(message, out);
                }
                write_name(out, part, "_base64");
                write_base64(out, stored.unwrap_or_default());
            }
            Self::Failed(error) => {
                write_name(out, part, "_error");
                json::write_string(error, out);
            }
        }
    }
}

/// Appends an object with only a key and a value. The fields are those of records.
pub fn write_pair(out: &mut Vec<u8>, key: Option<&[u8]>, value: Option<&[u8]>, rendering: Rendering) {
    out.push(b'{');
    write_key(out, key);
    out.push(b',');
    write_value(out, value, rendering);
    out.push(b'}');
}

/// Appends a comma and then the bytes as one field of an object: JSON as `name`, other UTF-8 as `name_text`, and
/// anything else as `name_base64`.
pub fn write_member(out: &mut Vec<u8>, name: &str, bytes: &[u8]) {
    if let Ok(json) = json::check(bytes) {
        write_name(out, name, "");
        out.extend_from_slice(json.as_bytes());
    } else if let Ok(text) = std::str::from_utf8(bytes) {
        write_name(out, name, "_text");
        json::write_string(text, out);
    } else {
        write_name(out, name, "_base64");
        write_base64(out, bytes);
    }
}

#[inline]
fn write_name(out: &mut Vec<u8>, part: &str, suffix: &str) {
    for piece in [",\"", part, suffix, "\":"] {
        out.extend_from_slice(piece.as_bytes());
    }
}

fn write_integer(out: &mut Vec<u8>, n: i64) {
    serde_json::to_writer(out, &n).expect("a number into memory");
}

fn write_base64(out: &mut Vec<u8>, bytes: &[u8]) {
    out.push(b'"');
    let start = out.len();
    out.resize(start + bytes.len().div_ceil(3) * 4, 0);
    let written = base64_engine().encode_slice(bytes, &mut out[start..]).expect("the length is base64's");
    assert_eq!(start + written, out.len(), "the length is base64's");
    out.push(b'"');
}

/// Uses vector instructions if the processor has them.
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
fn base64_engine() -> &'static impl Engine {
    use std::sync::LazyLock;

    use base64::engine::{Simd, general_purpose};

    static ENGINE: LazyLock<Simd> = LazyLock::new(|| Simd::standard(general_purpose::PAD));
    &*ENGINE
}

#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
fn base64_engine() -> &'static impl Engine {
    &base64::engine::general_purpose::STANDARD
}

fn write_key(out: &mut Vec<u8>, key: Option<&[u8]>) {
    match key.map(|bytes| std::str::from_utf8(bytes).map_err(|_| bytes)) {
        None => out.extend_from_slice(b"\"key\":null"),
        Some(Ok(text)) => {
            out.extend_from_slice(b"\"key\":");
            json::write_string(text, out);
        }
        Some(Err(bytes)) => {
            out.extend_from_slice(b"\"key_base64\":");
            write_base64(out, bytes);
        }
    }
}

fn write_value(out: &mut Vec<u8>, value: Option<&[u8]>, rendering: Rendering) {
    let Some(bytes) = value else {
        out.extend_from_slice(b"\"value\":null");
        return;
    };
    // `"value":null` means a tombstone.
    if rendering.form == ValueForm::Auto
        && let Some(json) = json::check(bytes).ok().filter(|json| *json != "null")
    {
        return write_json_value(out, bytes, json.as_bytes(), rendering.one_line);
    }
    match std::str::from_utf8(bytes) {
        Ok(text) if rendering.form != ValueForm::Base64 => {
            out.extend_from_slice(b"\"value_text\":");
            json::write_string(text, out);
        }
        _ => {
            out.extend_from_slice(b"\"value_base64\":");
            write_base64(out, bytes);
        }
    }
}

/// Writes `value`, and `value_text` if that loses white space around the JSON, a byte order mark or line breaks.
fn write_json_value(out: &mut Vec<u8>, value: &[u8], json: &[u8], one_line: bool) {
    let loses_line_breaks = one_line && memchr::memchr2(b'\n', b'\r', json).is_some();
    out.extend_from_slice(b"\"value\":");
    if loses_line_breaks {
        out.extend(in_one_line(json));
    } else {
        out.extend_from_slice(json);
    }
    if loses_line_breaks || json.len() < value.len() {
        out.extend_from_slice(b",\"value_text\":");
        json::write_string(std::str::from_utf8(value).expect("JSON is UTF-8"), out);
    }
}

fn write_headers(out: &mut Vec<u8>, headers: &[Header]) {
    out.extend_from_slice(b",\"headers\":[");
    for (index, header) in headers.iter().enumerate() {
        out.extend_from_slice(if index == 0 { b"[" } else { b",[" });
        json::write_string(&header.name, out);
        out.push(b',');
        match header.value.as_deref().map(|bytes| std::str::from_utf8(bytes).map_err(|_| bytes)) {
            None => out.extend_from_slice(b"null"),
            Some(Ok(text)) => json::write_string(text, out),
            Some(Err(bytes)) => {
                out.extend_from_slice(b"{\"base64\":");
                write_base64(out, bytes);
                out.push(b'}');
            }
        }
        out.push(b']');
    }
    out.push(b']');
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;
    use serde_json::Value;

    use super::*;
    use crate::parse_record;

    fn render(record: &Record, rendering: Rendering) -> String {
        render_of(None, record, rendering)
    }

    fn render_of(topic: Option<&TopicName>, record: &Record, rendering: Rendering) -> String {
        let mut out = Vec::new();
        let shown = RecordOut {
            topic,
            partition: PartitionIndex(3),
            offset: Offset(7),
            timestamp: Timestamp(1_700_000_000_123),
            timestamp_type: TimestampType::CreateTime,
            record,
        };
        shown.write_json(rendering, &mut out);
        String::from_utf8(out).expect("JSON is UTF-8")
    }

    fn of_value(value: &[u8]) -> Record {
        Record { value: Some(Bytes::copy_from_slice(value)), ..Record::default() }
    }

    #[test]
    fn a_record_has_the_documented_shape() {
        let headers = vec![
            Header { name: "trace".to_owned(), value: Some(Bytes::from_static(b"abc")) },
            Header { name: "n".to_owned(), value: None },
            Header { name: "b".to_owned(), value: Some(Bytes::from_static(b"\xff")) },
        ];
        let record = Record { key: Some(Bytes::from_static(b"user-7")), headers, ..of_value(b"{\"n\" : 1.10}") };
        assert_eq!(
            render(&record, Rendering::default()),
            "{\"partition\":3,\"offset\":7,\"timestamp\":1700000000123,\"timestamp_type\":\"create\",\"key\":\"user-7\",\
             \"value\":{\"n\" : 1.10},\"headers\":[[\"trace\",\"abc\"],[\"n\",null],[\"b\",{\"base64\":\"/w==\"}]]}"
        );
    }

    #[test]
    fn a_record_among_those_of_several_topics_begins_with_its_own() {
        let topic = TopicName::new("orders").expect("within the rule");
        let rendered = render_of(Some(&topic), &of_value(b"1"), Rendering::default());
        assert!(rendered.starts_with("{\"topic\":\"orders\",\"partition\":3,\"offset\":7,"), "{rendered}");
    }

    fn nested(depth: usize) -> String {
        format!("{}{}", "[".repeat(depth), "]".repeat(depth))
    }

    #[test]
    fn the_name_of_the_value_says_its_form() {
        let line = Rendering { one_line: true, ..Rendering::default() };
        let text = Rendering { form: ValueForm::Text, one_line: false };
        let base64 = Rendering { form: ValueForm::Base64, one_line: false };
        for (value, rendering, member) in [
            (b"{}".as_slice(), Rendering::default(), "\"value\":{},"),
            (b"\"a\"", Rendering::default(), "\"value\":\"a\","),
            (b"true", Rendering::default(), "\"value\":true,"),
            (b"null", Rendering::default(), "\"value_text\":\"null\","),
            (b" null", Rendering::default(), "\"value_text\":\" null\","),
            (b"{}\n", Rendering::default(), "\"value\":{},\"value_text\":\"{}\\n\","),
            ("\u{feff}1".as_bytes(), Rendering::default(), "\"value\":1,\"value_text\":\"\u{feff}1\","),
            (b"", Rendering::default(), "\"value_text\":\"\","),
            (b"plain", Rendering::default(), "\"value_text\":\"plain\","),
            (b"{}{}", Rendering::default(), "\"value_text\":\"{}{}\","),
            (b"01", Rendering::default(), "\"value_text\":\"01\","),
            (b"\xff\x00", Rendering::default(), "\"value_base64\":\"/wA=\","),
            (b"\"\xff\"", Rendering::default(), "\"value_base64\":\"Iv8i\","),
            (b"[\n1]", Rendering::default(), "\"value\":[\n1],"),
            (b"[\n1]", line, "\"value\":[ 1],\"value_text\":\"[\\n1]\","),
            (b"[\r1]", line, "\"value\":[ 1],\"value_text\":\"[\\r1]\","),
            (b"{}", text, "\"value_text\":\"{}\","),
            (b"\xff", text, "\"value_base64\":\"/w==\","),
            (b"{}", base64, "\"value_base64\":\"e30=\","),
            (nested(128).as_bytes(), Rendering::default(), &format!("\"value\":{},", nested(128))),
            (nested(129).as_bytes(), Rendering::default(), &format!("\"value_text\":\"{}\",", nested(129))),
        ] {
            let rendered = render(&of_value(value), rendering);
            assert!(rendered.contains(&format!("\"key\":null,{member}")), "{rendered} has no {member}");
        }
        for form in [ValueForm::Auto, ValueForm::Text, ValueForm::Base64] {
            let tombstone = render(&Record::default(), Rendering { form, one_line: false });
            assert!(tombstone.contains("\"value\":null,"), "{tombstone}");
        }
    }

    #[test]
    fn a_decoded_record_has_both_forms_and_is_produced_with_its_stored_bytes() {
        let record = Record { key: Some(Bytes::from_static(b"\0\0\0\0\x01\x02k")), ..of_value(b"\0\0\0\0\x02\0") };
        let (partition, offset, timestamp) = Default::default();
        let timestamp_type = TimestampType::CreateTime;
        let object = RecordOut { topic: None, partition, offset, timestamp, timestamp_type, record: &record };
        let key = DecodedPart::Text { text: b"k", id: SchemaId(1), message: None };
        for (value, fields) in [
            (
                DecodedPart::Text { text: b"{}", id: SchemaId(2), message: Some("a.B") },
                r#""value":{},"value_schema_id":2,"value_message":"a.B","value_base64":"AAAAAAIA","#,
            ),
            (
                DecodedPart::Text { text: b"null", id: SchemaId(2), message: None },
                r#""value_text":"null","value_schema_id":2,"value_base64":"AAAAAAIA","#,
            ),
            (DecodedPart::Failed("why"), r#"\u0002\u0000","value_error":"why","#),
        ] {
            let mut out = Vec::new();
            object.write_decoded(Rendering::default(), [key, value], &mut out);
            let text = String::from_utf8(out).expect("JSON is UTF-8");
            assert!(text.contains(r#""key":"k","key_schema_id":1,"key_base64":"AAAAAAECaw==","#), "{text}");
            assert!(text.contains(fields), "{text}");
            let again = parse_record(&Bytes::from(text)).expect("it can be produced");
            assert_eq!(again.record, record);
            assert_eq!(again.schemas.expect("the key has one")[0].decoded.as_deref(), Some(&b"k"[..]));
        }
    }

    fn any_bytes() -> impl Strategy<Value = Option<Bytes>> {
        let bytes = prop_oneof![
            prop::collection::vec(any::<u8>(), 0..40).prop_map(Bytes::from),
            any::<String>().prop_map(Bytes::from),
            "[ \n]?(null|[0-9]{1,3}|\\{\"a\":[ \n]?1\\}|\"[a-z\\\\]{0,3}\")[ \n\r]?".prop_map(Bytes::from),
        ];
        prop::option::of(bytes)
    }

    fn any_record() -> impl Strategy<Value = Record> {
        let header = (any::<String>(), any_bytes()).prop_map(|(name, value)| Header { name, value });
        (any_bytes(), any_bytes(), prop::collection::vec(header, 0..3)).prop_map(|(key, value, headers)| Record {
            key,
            value,
            headers,
        })
    }

    proptest! {
        #[test]
        fn what_is_read_can_be_produced_again_and_stores_the_same_bytes(
            record in any_record(),
            form in prop_oneof![Just(ValueForm::Auto), Just(ValueForm::Text), Just(ValueForm::Base64)],
            one_line: bool,
        ) {
            let rendered = render(&record, Rendering { form, one_line });
            serde_json::from_str::<Value>(&rendered).expect("it is JSON");
            prop_assert!(!one_line || !rendered.contains(['\n', '\r']));
            let again = parse_record(&Bytes::from(rendered)).expect("it can be produced");
            prop_assert_eq!(again.record, record);
        }
    }
}
