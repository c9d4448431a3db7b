//! Runs a stateful module on one event at a time. Not here: the rules of time, which only the broker has.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::{CALL, TOPIC, TestRecord, returned};
use crate::export::glue;
use crate::{Fault, Fields, Stateful};

/// One key of a stateful module, with its state and its timer.
///
/// The test chooses the order of the events: no timer fires by itself, and no state expires. To test a module with the
/// broker's clock, run `levada module test --processor`.
#[derive(Debug)]
pub struct TestKey<'a, M> {
    module: &'a M,
    key: String,
    /// The key's state, as a query shows it.
    pub state: Option<Value>,
    /// The key's timer.
    pub timer_ms: Option<i64>,
}

/// A record that a stateful module has emitted, with all its parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TestOutput {
    /// The name of its output, or none for the sink.
    pub to: Option<String>,
    /// The emitted record.
    pub record: TestRecord,
}

/// The members of an object in a result.
type Members<'a> = BTreeMap<&'a str, &'a RawValue>;

impl<'a, M: Stateful> TestKey<'a, M> {
    /// Creates a group key without a state and a timer.
    pub fn new(module: &'a M, key: &str) -> Self {
        Self { module, key: key.to_owned(), state: None, timer_ms: None }
    }

    /// Handles a record of the source [`TOPIC`], at the record's timestamp. Returns the emitted records.
    ///
    /// # Panics
    /// When the event fails.
    pub fn record(&mut self, record: &TestRecord) -> Vec<TestOutput> {
        returned(self.try_record(TOPIC, record))
    }

    /// Like [`record`](Self::record), for a record of any source.
    ///
    /// # Errors
    /// When the event fails; it changes nothing then.
    pub fn try_record(&mut self, source: &str, record: &TestRecord) -> Result<Vec<TestOutput>, Fault> {
        let mut members = self.timer_ms.map_or_else(String::new, |timer_ms| format!(r#","timer":{timer_ms}"#));
        write!(members, r#","source":{},"record":{}"#, json!(source), shown(record, M::FIELDS)?).expect("a String");
        self.handle(&members, record, false)
    }

    /// Fires the timer. Returns the emitted records.
    ///
    /// # Panics
    /// When the key has no timer, or the event fails.
    pub fn fire_timer(&mut self) -> Vec<TestOutput> {
        let fired_ms = self.timer_ms.take().expect("the key has a timer");
        let defaults = TestRecord { key: Some(self.key.clone().into()), ..TestRecord::default() }.at(fired_ms);
        let outputs = returned(self.handle("", &defaults, true));
        assert!(self.timer_ms.is_none_or(|next_ms| next_ms > fired_ms), "a timer may only set a later timer");
        outputs
    }

    /// `members` are those of the event after its state. `defaults` has its time, and the missing parts of emitted
    /// records.
    fn handle(&mut self, members: &str, defaults: &TestRecord, needs_value: bool) -> Result<Vec<TestOutput>, Fault> {
        let state = self.state.as_ref().map_or_else(String::new, |state| format!(r#","state":{state}"#));
        let events = format!(r#"[{{"key":{},"time":{}{state}{members}}}]"#, json!(self.key), defaults.timestamp_ms);
        let result = glue::handle(self.module, &events, CALL)?;
        let [reaction]: [Members<'_>; 1] = serde_json::from_str(&result)?;
        let mut outputs = Vec::new();
        for emitted in member::<Vec<Members<'_>>>(&reaction, "emit").unwrap_or_default() {
            let has_value = emitted.contains_key("value") || emitted.contains_key("tombstone");
            assert!(has_value || !needs_value, "a record of a timer needs a value, or must be a tombstone");
            outputs.push(TestOutput { to: member(&emitted, "to"), record: completed(&emitted, defaults.clone()) });
        }
        self.state = member(&reaction, "state").unwrap_or(self.state.take());
        self.timer_ms = member(&reaction, "timer").unwrap_or(self.timer_ms);
        Ok(outputs)
    }
}

impl TestOutput {
    /// The record's value as JSON; null for a tombstone.
    ///
    /// # Panics
    /// When the value is not JSON.
    #[must_use]
    pub fn json(&self) -> Value {
        self.record.value.as_ref().map_or(Value::Null, |value| serde_json::from_slice(value).expect("a value is JSON"))
    }
}

/// Converts a state that the module wrote with `from_version` as its state version.
///
/// # Errors
/// When the module cannot convert it.
pub fn migrate_state<M: Stateful>(module: &M, from_version: u32, state: &Value) -> Result<Value, Fault> {
    let [migrated] = serde_json::from_str(&glue::migrate_states(module, from_version, &json!([state]).to_string())?)?;
    Ok(migrated)
}

/// Encodes a record as the broker does for a module with these fields.
fn shown(record: &TestRecord, fields: Fields) -> Result<String, Fault> {
    let value = record.value.as_deref().map(serde_json::from_slice::<&RawValue>).transpose();
    let value = value.map_err(|_| Fault::Failed("the value of the record is not valid JSON".to_owned()))?;
    let mut members = Vec::new();
    if fields.contains(Fields::KEY) {
        members.push(format!(r#""key":{}"#, json!(text(record.key.as_deref())?)));
    }
    if fields.contains(Fields::VALUE) {
        members.extend(value.map(|value| format!(r#""value":{value}"#)));
    }
    if fields.contains(Fields::HEADERS) {
        let headers = record.headers.iter().map(|(name, value)| Ok((name, text(value.as_deref())?)));
        members.push(format!(r#""headers":{}"#, json!(headers.collect::<Result<Vec<_>, Fault>>()?)));
    }
    if fields.contains(Fields::TIMESTAMP) {
        members.push(format!(r#""timestamp":{}"#, record.timestamp_ms));
    }
    if fields.contains(Fields::PLACE) {
        members.push(format!(r#""topic":"{TOPIC}","partition":0,"offset":0"#));
    }
    Ok(format!("{{{}}}", members.join(",")))
}

fn text(bytes: Option<&[u8]>) -> Result<Option<&str>, Fault> {
    let text = bytes.map(std::str::from_utf8).transpose();
    text.map_err(|_| Fault::Failed("the key or a header of the record is not valid UTF-8".to_owned()))
}

fn completed(emitted: &Members<'_>, mut record: TestRecord) -> TestRecord {
    if let Some(key) = member::<Option<String>>(emitted, "key") {
        record.key = key.map(Vec::from);
    }
    if emitted.contains_key("value") || emitted.contains_key("tombstone") {
        record.value = emitted.get("value").map(|value| value.get().into());
    }
    if let Some(headers) = member::<Vec<(String, Option<String>)>>(emitted, "headers") {
        record.headers = headers.into_iter().map(|(name, value)| (name, value.map(Vec::from))).collect();
    }
    record.timestamp_ms = member(emitted, "timestamp").unwrap_or(record.timestamp_ms);
    record
}

fn member<'a, T: Deserialize<'a>>(object: &Members<'a>, name: &str) -> Option<T> {
    object.get(name).map(|value| serde_json::from_str(value.get()).expect("the SDK writes valid results"))
}
