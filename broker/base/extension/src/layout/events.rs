//! The JSON form of the calls of a stateful module. `plugins/wit/stateful-0.1.0` describes it.

use std::fmt;
use std::marker::PhantomData;

use bytes::Bytes;
use levada_model::limits::{
    MODULE_ANSWER_BYTES_MAX, MODULE_EMITTED_RECORDS_MAX, RECORD_HEADERS_MAX, STATEFUL_CALL_EVENTS_MAX,
};
use levada_model::{Timestamp, Unmarked, json};
use serde::de::value::MapAccessDeserializer;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;

use super::json::{Few, JsonFormError, RecordParts, Written, emitted, json_error, present, show};
use super::{ModuleResultError, at_most};
use crate::{EmittedPart, Events, Fields, Reaction, Update, check_reactions};

/// A reaction as the module writes it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reacted<'a> {
    #[serde(borrow, default, deserialize_with = "present")]
    state: Option<&'a RawValue>,
    #[serde(default, deserialize_with = "present")]
    timer: Option<Option<i64>>,
    #[serde(borrow)]
    emit: Option<Few<Object<Written<'a>>, MODULE_EMITTED_RECORDS_MAX>>,
}

/// A struct that must be written as an object. Serde would also read its fields from an array.
struct Object<T>(T);

struct ObjectVisitor<T>(PhantomData<T>);

/// Encodes events for a module that reads `fields` of their records.
///
/// # Errors
/// The first record without a JSON form. A value must be JSON even if the module does not read it, so that a processor
/// treats its input alike with every version of its module.
pub fn encode_events(events: &Events<'_>, fields: Fields) -> Result<String, JsonFormError> {
    let mut text = Vec::with_capacity(256 * events.events.len());
    text.push(b'[');
    for (index, event) in events.events.iter().enumerate() {
        text.extend_from_slice(if index == 0 { b"{\"key\":" } else { b",{\"key\":" });
        json::write_string(event.key, &mut text);
        put_member(&mut text, b",\"time\":", event.time.0);
        if let Some(state) = event.state {
            text.extend_from_slice(b",\"state\":");
            text.extend_from_slice(state);
        }
        if let Some(timer) = event.timer {
            put_member(&mut text, b",\"timer\":", timer.0);
        }
        if let Some(record) = event.record {
            if !fields.contains(Fields::VALUE) && record.value.is_some_and(|value| json::check(value).is_err()) {
                return Err(JsonFormError::Record { place: index, part: "value", wanted: "JSON" });
            }
            text.extend_from_slice(b",\"source\":");
            json::write_string(events.names.source_of(record.topic), &mut text);
            let headers = if fields.contains(Fields::HEADERS) { record.headers } else { &[] };
            let parts = RecordParts {
                key: record.key,
                value: record.value.map(Unmarked::unmarked),
                headers: headers.iter().map(|header| (&*header.name, header.value.as_deref())).collect(),
                timestamp: event.time,
                position: (record.topic, record.partition, record.offset),
            };
            let shown = show(parts, fields, index)?;
            if shown.has_unreadable_value() {
                return Err(JsonFormError::Record { place: index, part: "value", wanted: "JSON" });
            }
            put_member(&mut text, b",\"record\":", shown);
        }
        text.push(b'}');
    }
    text.push(b']');
    Ok(String::from_utf8(text).expect("states and records are checked"))
}

/// Reads and checks the result of `handle`. States share its memory.
///
/// # Errors
/// The first error in the result.
pub fn decode_reactions(answer: String, events: &Events<'_>) -> Result<Vec<Reaction>, ModuleResultError> {
    let answer = Bytes::from(answer);
    let mut reactions = Vec::with_capacity(events.events.len());
    for (item, Object(reacted)) in read_array::<Object<Reacted<'_>>>(&answer)?.into_iter().enumerate() {
        let state = match reacted.state.map(RawValue::get) {
            None => Update::Keep,
            Some("null") => Update::Remove,
            Some(state) => Update::Set(answer.slice_ref(state.as_bytes())),
        };
        let timer = match reacted.timer {
            None => Update::Keep,
            Some(None) => Update::Remove,
            Some(Some(time)) => Update::Set(Timestamp(time)),
        };
        let written = reacted.emit.map_or_else(Vec::new, |few| few.0);
        at_most(item, "records", written.len(), MODULE_EMITTED_RECORDS_MAX)?;
        let mut emit = Vec::with_capacity(written.len());
        for Object(mut written) in written {
            let output = written.to.take().map(|name| output_index(events, &name)).transpose()?;
            let record = emitted(written).map_err(|detail| ModuleResultError::json(detail.to_owned()))?;
            if let EmittedPart::Given(headers) = &record.headers {
                at_most(item, "headers", headers.len(), RECORD_HEADERS_MAX)?;
            }
            emit.push((output, record));
        }
        reactions.push(Reaction { state, timer, emit });
    }
    check_reactions(events, &reactions)?;
    Ok(reactions)
}

/// Encodes the states for `migrate`. Each is JSON text.
pub fn encode_states(states: &[&[u8]]) -> String {
    format!("[{}]", String::from_utf8_lossy(&states.join(&b',')))
}

/// Reads and checks the result of `migrate` for `count` states. The [processor](crate::StatefulAggregator) checks their
/// sizes.
///
/// # Errors
/// The first error in the result. Null is one: a function that forgets to return a value must not delete all states.
pub fn decode_states(answer: String, count: usize) -> Result<Vec<Bytes>, ModuleResultError> {
    let answer = Bytes::from(answer);
    let states = read_array::<&RawValue>(&answer)?;
    if states.len() != count {
        return Err(ModuleResultError::Count { expected: count, got: states.len() });
    }
    let checked = states.into_iter().map(RawValue::get).enumerate().map(|(item, state)| {
        if state == "null" { Err(ModuleResultError::Null { item }) } else { Ok(answer.slice_ref(state.as_bytes())) }
    });
    checked.collect()
}

fn read_array<'a, T: Deserialize<'a>>(answer: &'a [u8]) -> Result<Vec<T>, ModuleResultError> {
    if answer.len() > MODULE_ANSWER_BYTES_MAX {
        return Err(ModuleResultError::TooLarge { bytes: answer.len(), bytes_max: MODULE_ANSWER_BYTES_MAX });
    }
    // Checked once for all, and not again for each text in it.
    let answer = str::from_utf8(answer).expect("it was a string");
    serde_json::from_str::<Few<T, STATEFUL_CALL_EVENTS_MAX>>(answer).map(|few| few.0).map_err(json_error)
}

fn output_index(events: &Events<'_>, name: &str) -> Result<usize, ModuleResultError> {
    let outputs = &events.names.outputs;
    outputs.iter().position(|output| output == name).ok_or_else(|| {
        let known = if outputs.is_empty() { "none".to_owned() } else { outputs.join(", ") };
        ModuleResultError::UnknownOutput { name: name.chars().take(100).collect(), known }
    })
}

fn put_member(text: &mut Vec<u8>, name: &[u8], value: impl Serialize) {
    text.extend_from_slice(name);
    serde_json::to_writer(text, &value).expect("texts and numbers can be JSON");
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Object<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(ObjectVisitor(PhantomData))
    }
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for ObjectVisitor<T> {
    type Value = Object<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, members: A) -> Result<Self::Value, A::Error> {
        T::deserialize(MapAccessDeserializer::new(members)).map(Object)
    }
}
