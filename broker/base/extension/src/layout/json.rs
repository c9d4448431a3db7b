//! The JSON form of batches and verdicts, for modules in script languages.

use std::fmt;
use std::marker::PhantomData;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use levada_model::{Header, Offset, PartitionIndex, Timestamp, limits};
use serde::de::{IgnoredAny, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use thiserror::Error;

use super::decode::at_most_in_all;
use super::{ModuleResultError, ModuleResultLimits, check_verdicts};
use crate::{CallBatch, CallHeader, EmittedPart, EmittedRecord, Fields, MalformedRecord, Verdict, Verdicts};

/// Why a batch has no JSON form.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum JsonFormError {
    /// A requested part of a record cannot be JSON. The caller must handle this record separately; the others can be
    /// sent again.
    #[error("the {part} of record {place} in the call is not valid {wanted}")]
    Record {
        /// The index of the record.
        place: usize,
        part: &'static str,
        /// The required format.
        wanted: &'static str,
    },
    #[error(transparent)]
    Malformed(#[from] MalformedRecord),
}

/// A record before it is [shown](show). The headers may be left out if the module does not declare them.
pub(super) struct RecordParts<'a> {
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
    pub(super) headers: Vec<CallHeader<'a>>,
    pub(super) timestamp: Timestamp,
    pub(super) position: (&'a str, PartitionIndex, Offset),
}

/// A record as the module receives it, with only the parts that it declares.
#[derive(Default, Serialize)]
pub(super) struct Shown<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<Option<&'a str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<&'a RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    headers: Option<Vec<HeaderPair<&'a str>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none", flatten)]
    position: Option<RecordPosition<'a>>,
    /// See [`Fields::UNREADABLE`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unreadable: Vec<&'static str>,
}

type HeaderPair<T> = (T, Option<HeaderValue<T>>);

/// A header's value. Only a record with [`Fields::UNREADABLE`] has bytes here, which the module may emit again.
#[derive(Deserialize, Serialize)]
#[serde(untagged, expecting = "a string as the value of a header")]
enum HeaderValue<T> {
    Text(T),
    Bytes { base64: String },
}

#[derive(Serialize)]
struct RecordPosition<'a> {
    topic: &'a str,
    partition: u32,
    offset: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Judged<'a> {
    Pass,
    Drop,
    Reject(String),
    #[serde(borrow)]
    Emit(Few<Written<'a>, { limits::MODULE_EMITTED_RECORDS_SETTING_MAX }>),
}

/// An emitted record. Missing parts are those of the input.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Written<'a> {
    pub(super) to: Option<String>,
    #[serde(default, deserialize_with = "present")]
    key: Option<Option<String>>,
    #[serde(borrow, default, deserialize_with = "present")]
    value: Option<&'a RawValue>,
    text: Option<String>,
    key_base64: Option<String>,
    value_base64: Option<String>,
    #[serde(default)]
    tombstone: bool,
    headers: Option<Few<HeaderPair<String>, { limits::RECORD_HEADERS_MAX }>>,
    timestamp: Option<i64>,
}

/// An array that stops reading after `MAX` items and one more, which shows that there are too many. An item may need a
/// few bytes in the result, but a hundred in memory.
pub(super) struct Few<T, const MAX: usize>(pub(super) Vec<T>);

/// Encodes the batch as JSON for a module that reads `fields`. Values are inserted unchanged. They are checked first,
/// so that no value can end its own field and add others.
///
/// # Errors
/// The first record without a JSON form.
pub fn encode_json(batch: &CallBatch, fields: Fields) -> Result<String, JsonFormError> {
    let mut text = String::from("[");
    for (index, record) in batch.records().enumerate() {
        if index > 0 {
            text.push(',');
        }
        let record = record?;
        let parts = RecordParts {
            key: record.key,
            value: record.value,
            headers: if fields.contains(Fields::HEADERS) { record.headers()? } else { Vec::new() },
            timestamp: record.timestamp,
            position: (record.topic.as_str(), record.partition, record.offset),
        };
        let shown = show(parts, fields, index)?;
        text.push_str(&serde_json::to_string(&shown).expect("texts and numbers can be JSON"));
    }
    text.push(']');
    Ok(text)
}

/// Reads and checks the JSON verdicts for `records` records.
///
/// # Errors
/// The first error in the result.
pub fn decode_json_verdicts(
    answer: &str,
    records: usize,
    limits: &ModuleResultLimits,
) -> Result<Vec<Verdict>, ModuleResultError> {
    if answer.len() > limits.result_bytes_max {
        return Err(ModuleResultError::TooLarge { bytes: answer.len(), bytes_max: limits.result_bytes_max });
    }
    let mut deserializer = serde_json::Deserializer::from_str(answer);
    let emitted_max = limits.emitted_in_all_max;
    let each = deserializer.deserialize_seq(AtMost { records, emitted_max }).map_err(json_error)?;
    deserializer.end().map_err(json_error)?;
    let verdicts = Verdicts::Each(each);
    check_verdicts(&verdicts, records, limits)?;
    let Verdicts::Each(each) = verdicts else { unreachable!("just created") };
    Ok(each)
}

pub(super) fn json_error(error: serde_json::Error) -> ModuleResultError {
    ModuleResultError::json(error.to_string())
}

pub(super) fn show(record: RecordParts<'_>, fields: Fields, index: usize) -> Result<Shown<'_>, JsonFormError> {
    let mut shown = Shown::default();
    if fields.contains(Fields::KEY) {
        shown.key = record.key.map(str::from_utf8).transpose().ok();
        if shown.key.is_none() {
            shown.add_unreadable(
                "key",
                fields,
                JsonFormError::Record { place: index, part: "key", wanted: "UTF-8" },
            )?;
        }
    }
    if fields.contains(Fields::VALUE)
        && let Some(value) = record.value
    {
        shown.value = serde_json::from_slice(value).ok();
        if shown.value.is_none() {
            shown.add_unreadable(
                "value",
                fields,
                JsonFormError::Record { place: index, part: "value", wanted: "JSON" },
            )?;
        }
    }
    if fields.contains(Fields::HEADERS) {
        let headers: Vec<_> = record.headers.into_iter().map(|(name, value)| (name, value.map(header_value))).collect();
        if headers.iter().any(|(_, value)| matches!(value, Some(HeaderValue::Bytes { .. }))) {
            let error = JsonFormError::Record { place: index, part: "header value", wanted: "UTF-8" };
            shown.add_unreadable("headers", fields, error)?;
        }
        shown.headers = Some(headers);
    }
    shown.timestamp = fields.contains(Fields::TIMESTAMP).then_some(record.timestamp.0);
    if fields.contains(Fields::PLACE) {
        let (topic, partition, offset) = record.position;
        shown.position = Some(RecordPosition { topic, partition: partition.0, offset: offset.0 });
    }
    Ok(shown)
}

impl Shown<'_> {
    /// Lists a part, or returns its error if the module does not get that list.
    fn add_unreadable(
        &mut self,
        part: &'static str,
        fields: Fields,
        error: JsonFormError,
    ) -> Result<(), JsonFormError> {
        if !fields.contains(Fields::UNREADABLE) {
            return Err(error);
        }
        self.unreadable.push(part);
        Ok(())
    }

    pub(super) fn has_unreadable_value(&self) -> bool {
        self.unreadable.contains(&"value")
    }
}

fn header_value(bytes: &[u8]) -> HeaderValue<&str> {
    match str::from_utf8(bytes) {
        Ok(text) => HeaderValue::Text(text),
        Err(_) => HeaderValue::Bytes { base64: BASE64_STANDARD.encode(bytes) },
    }
}

/// Stops reading after `records` verdicts and one more, which shows that there are too many, and after `emitted_max`
/// records.
struct AtMost {
    records: usize,
    emitted_max: usize,
}

impl<'de> Visitor<'de> for AtMost {
    type Value = Vec<Verdict>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an array of {} verdicts", self.records)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Self::Value, A::Error> {
        let mut verdicts = Vec::new();
        let mut emitted = 0;
        while let Some(judged) = sequence.next_element::<Judged<'de>>()? {
            let item = verdicts.len();
            if item == self.records {
                return Err(serde::de::Error::invalid_length(item + 1, &self));
            }
            let verdict = verdict(judged).map_err(serde::de::Error::custom)?;
            if let Verdict::Emit(records) = &verdict {
                emitted += records.len();
                at_most_in_all(item, "records", emitted, self.emitted_max).map_err(serde::de::Error::custom)?;
            }
            verdicts.push(verdict);
        }
        Ok(verdicts)
    }
}

fn verdict(judged: Judged<'_>) -> Result<Verdict, &'static str> {
    Ok(match judged {
        Judged::Pass => Verdict::Pass,
        Judged::Drop => Verdict::Drop,
        Judged::Reject(reason) => Verdict::Reject(reason),
        Judged::Emit(Few(records)) => Verdict::Emit(records.into_iter().map(emitted).collect::<Result<_, _>>()?),
    })
}

pub(super) fn emitted(written: Written<'_>) -> Result<EmittedRecord, &'static str> {
    let value = match (written.value, written.text, written.value_base64) {
        (None, None, None) if written.tombstone => EmittedPart::Given(None),
        (None, None, None) => EmittedPart::Input,
        _ if written.tombstone => return Err("a tombstone has a value"),
        (Some(json), None, None) => EmittedPart::Given(Some(Bytes::copy_from_slice(json.get().as_bytes()))),
        (None, Some(text), None) => EmittedPart::Given(Some(text.into())),
        (None, None, Some(base64)) => EmittedPart::Given(Some(from_base64(&base64)?)),
        _ => return Err("a record has its value in several forms; give it only JSON, a string or bytes"),
    };
    let key = match (written.key, written.key_base64) {
        (None, None) => EmittedPart::Input,
        (Some(text), None) => EmittedPart::Given(text.map(Bytes::from)),
        (None, Some(base64)) => EmittedPart::Given(Some(from_base64(&base64)?)),
        (Some(_), Some(_)) => return Err("a record has its key as a string and as bytes; give it only one"),
    };
    let headers = match written.headers {
        Some(Few(list)) => {
            let mut headers = Vec::with_capacity(list.len());
            for (name, value) in list {
                let value = match value {
                    Some(HeaderValue::Text(text)) => Some(Bytes::from(text)),
                    Some(HeaderValue::Bytes { base64 }) => Some(from_base64(&base64)?),
                    None => None,
                };
                headers.push(Header { name, value });
            }
            EmittedPart::Given(headers)
        }
        None => EmittedPart::Input,
    };
    Ok(EmittedRecord {
        to: written.to,
        key,
        value,
        headers,
        timestamp: written.timestamp.map_or(EmittedPart::Input, |timestamp| EmittedPart::Given(Timestamp(timestamp))),
    })
}

fn from_base64(text: &str) -> Result<Bytes, &'static str> {
    BASE64_STANDARD.decode(text).map(Bytes::from).map_err(|_| "the bytes of a record are not Base64 with padding")
}

impl<'de, T: Deserialize<'de>, const MAX: usize> Deserialize<'de> for Few<T, MAX> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(FewVisitor(PhantomData))
    }
}

struct FewVisitor<T, const MAX: usize>(PhantomData<T>);

impl<'de, T: Deserialize<'de>, const MAX: usize> Visitor<'de> for FewVisitor<T, MAX> {
    type Value = Few<T, MAX>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "an array of at most {MAX} items")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut sequence: A) -> Result<Self::Value, A::Error> {
        let mut few = Vec::new();
        while few.len() <= MAX {
            match sequence.next_element()? {
                Some(item) => few.push(item),
                None => return Ok(Few(few)),
            }
        }
        while sequence.next_element::<IgnoredAny>()?.is_some() {}
        Ok(Few(few))
    }
}

/// Distinguishes null from a missing field.
pub(super) fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}
