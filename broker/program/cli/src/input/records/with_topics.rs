//! Records that name their topic, for the test of a processor. Not here: which source that is.

use std::collections::BTreeMap;

use anyhow::{Context as _, anyhow};
use levada_api::timestamp_note;
use levada_client::{NewRecord, NewValue};
use levada_input_formats::Value;
use levada_model::Timestamp;
use serde_json::value::{RawValue, to_raw_value};

use super::{InputFormat, RECORDS_HINT, RecordArgs, cannot_read, copied_record, decoded_record};
use crate::output::note;

const TOPIC: &str = "topic";
const VALUE_FIELDS: [&str; 3] = ["value", "value_text", "value_base64"];
#[rustfmt::skip]
const OTHER_FIELDS: [&str; 13] = [
    "key", "key_base64", "timestamp", "headers", "partition", "offset", "timestamp_type",
    "key_schema_id", "key_message", "key_error", "value_schema_id", "value_message", "value_error",
];

/// The members of a JSON object.
type Members<'a> = BTreeMap<String, &'a RawValue>;

/// A record of the input.
pub(crate) struct LineRecord {
    pub(crate) line: u64,
    pub(crate) topic: Option<String>,
    pub(crate) record: NewRecord,
}

impl RecordArgs {
    /// Reads all records. JSON is read as with `--format records` if it has a whole record, and no flag is about
    /// values. Otherwise the field or column `topic` of a value is its topic, but only if the records `need_topics`.
    pub(crate) fn read_with_topics(&self, need_topics: bool) -> anyhow::Result<Vec<LineRecord>> {
        let says_records = self.format == Some(InputFormat::Records);
        let as_values =
            Self { format: if says_records { Some(InputFormat::Array) } else { self.format }, ..self.clone() };
        let (values, mut notes) = as_values.read_all(self.open()?)?;
        let has_record = values.iter().any(|(_, value)| is_record(&members(value)));
        let records_hint = format!("hint: {RECORDS_HINT}");
        if says_records || (has_record && self.may_have_records()) {
            return whole_records(&values).with_context(|| cannot_read(self.path()));
        }
        if has_record && !notes.contains(&records_hint) {
            notes.push(records_hint);
        }
        notes.into_iter().for_each(note);
        let records = values.into_iter().map(|(line, record)| {
            let topic = if need_topics { members(&record).get(TOPIC).map(|topic| text_of(topic)) } else { None };
            LineRecord { line, topic, record }
        });
        Ok(records.collect())
    }

    fn may_have_records(&self) -> bool {
        matches!(self.format, None | Some(InputFormat::Array))
            && self.key.is_none()
            && self.key_separator.is_none()
            && self.key_pointer.is_none()
            && self.time_pointer.is_none()
    }
}

/// Returns the fields of a record's value, or nothing if the value is not a JSON object.
fn members(record: &NewRecord) -> Members<'_> {
    let json = match &record.value {
        NewValue::Json(json) => json.get(),
        NewValue::Text(text) => text,
        NewValue::Bytes(_) | NewValue::Tombstone => "",
    };
    serde_json::from_str(json).unwrap_or_default()
}

/// `{"key":"a","value":3}` is a record, but `{"value":3}` and `{"sensor":"a","timestamp":5,"value":3}` are values. An
/// object with a topic and a value is a record with any other fields, so that a misspelled field is an error.
fn is_record(members: &Members<'_>) -> bool {
    let (values, others): (Vec<_>, Vec<_>) =
        members.keys().map(String::as_str).partition(|name| VALUE_FIELDS.contains(name));
    !values.is_empty()
        && !others.is_empty()
        && (others.contains(&TOPIC) || others.iter().all(|name| OTHER_FIELDS.contains(name)))
}

fn whole_records(values: &[(u64, NewRecord)]) -> anyhow::Result<Vec<LineRecord>> {
    let mut records = Vec::with_capacity(values.len());
    for (line, value) in values {
        let mut members = members(value);
        let topic = members.remove(TOPIC).filter(|topic| topic.get() != "null").map(text_of);
        let record = copied_record(Value::Json(to_raw_value(&members)?)).map(decoded_record);
        let record =
            record.map_err(|reason| anyhow!("line {line}: {}", reason.replace("allowed: ", "allowed: topic, ")))?;
        records.push(LineRecord { line: *line, topic, record });
    }
    let doubt =
        records.iter().find_map(|input| Some((input.line, timestamp_note(Timestamp(input.record.timestamp?))?)));
    if let Some((line, doubt)) = doubt {
        note(format!("line {line}: {doubt}"));
    }
    Ok(records)
}

/// A string without its quotes. A table makes a number of a name such as `2024`.
fn text_of(json: &RawValue) -> String {
    serde_json::from_str(json.get()).unwrap_or_else(|_| json.get().to_owned())
}
