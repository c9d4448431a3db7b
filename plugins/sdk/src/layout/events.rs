//! The JSON form of the calls of a stateful module: a reader of events, and a writer of results.
//!
//! The contract fixes the order of an event's members, so the reader compares texts and searches nothing. Only the
//! state and the parts of a record need a JSON parser.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::stateful::Update;
use crate::transform::Source;
use crate::{Call, Emitted, Event, EventRecord, Fault, Reaction};

/// The rest of the events' text.
struct EventReader<'a>(&'a str);

/// Writes the JSON array of a result.
pub(crate) struct ResultWriter(Vec<u8>);

/// Calls a function for every event, in order.
pub(crate) fn each_event<S: for<'a> Deserialize<'a>>(
    events: &str,
    call: Call,
    mut run: impl FnMut(Event<'_, S>) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let mut reader = EventReader(events);
    reader.expect("[")?;
    while !reader.take("]") {
        reader.take(",");
        reader.expect(r#"{"key":"#)?;
        let key = reader.text()?;
        reader.expect(r#","time":"#)?;
        let time_ms = reader.integer()?;
        let state = if reader.take(r#","state":"#) { Some(reader.state()?) } else { None };
        let timer_ms = if reader.take(r#","timer":"#) { Some(reader.integer()?) } else { None };
        let record = if reader.take(r#","source":"#) { Some(reader.record()?) } else { None };
        reader.expect("}")?;
        run(Event { key: &key, time_ms, state, timer_ms, record: record.as_ref(), call })?;
    }
    Ok(())
}

impl<'a> EventReader<'a> {
    /// Reads from the name of the source on.
    fn record(&mut self) -> Result<EventRecord<'a>, Fault> {
        let mut record = EventRecord { source: self.text()?, ..EventRecord::default() };
        self.expect(r#","record":{"#)?;
        while !self.take("}") {
            self.take(",");
            if self.take(r#""value":"#) {
                record.value = Some(self.value::<&RawValue>()?.get());
            } else if self.take(r#""key":"#) {
                record.key = if self.take("null") { None } else { Some(self.text()?) };
            } else if self.take(r#""headers":"#) {
                record.headers = self.value()?;
            } else if self.take(r#""timestamp":"#) {
                // It is the event's time.
                self.integer()?;
            } else {
                self.expect(r#""topic":"#)?;
                record.topic = self.text()?;
                self.expect(r#","partition":"#)?;
                record.partition = self.value()?;
                self.expect(r#","offset":"#)?;
                record.offset = self.value()?;
            }
        }
        Ok(record)
    }

    fn state<S: Deserialize<'a>>(&mut self) -> Result<S, Fault> {
        self.value().map_err(|error| {
            Fault::Failed(format!(
                "the stored state does not fit the module's type: {error}; raise STATE_VERSION, and convert it in `migrate`"
            ))
        })
    }

    fn text(&mut self) -> Result<Cow<'a, str>, Fault> {
        if let Some(inside) = self.0.strip_prefix('"')
            && let Some(length) = inside.bytes().position(|byte| matches!(byte, b'"' | b'\\'))
            && let Some(rest) = inside[length..].strip_prefix('"')
        {
            self.0 = rest;
            return Ok(inside[..length].into());
        }
        Ok(Cow::Owned(self.value()?))
    }

    fn integer(&mut self) -> Result<i64, Fault> {
        let sign = if self.take("-") { -1 } else { 1 };
        let mut number = 0_i64;
        let mut digits = 0;
        while let Some(digit @ b'0'..=b'9') = self.0.as_bytes().get(digits) {
            number = number.wrapping_mul(10).wrapping_add(i64::from(digit - b'0'));
            digits += 1;
        }
        self.0 = &self.0[digits..];
        if digits > 0 { Ok(number.wrapping_mul(sign)) } else { Err(unexpected("an integer")) }
    }

    fn value<T: Deserialize<'a>>(&mut self) -> Result<T, serde_json::Error> {
        let mut values = serde_json::Deserializer::from_str(self.0).into_iter();
        let value = values.next().unwrap_or_else(|| Err(serde::de::Error::custom("the events end too early")))?;
        self.0 = &self.0[values.byte_offset()..];
        Ok(value)
    }

    /// Inlined, so that the comparison has a fixed length and needs no loop.
    #[inline(always)]
    fn take(&mut self, token: &str) -> bool {
        let Some(rest) = self.0.strip_prefix(token) else { return false };
        self.0 = rest;
        true
    }

    #[inline(always)]
    fn expect(&mut self, token: &str) -> Result<(), Fault> {
        if self.take(token) { Ok(()) } else { Err(unexpected(token)) }
    }
}

impl ResultWriter {
    pub(crate) fn with_capacity(bytes: usize) -> Self {
        let mut text = Vec::with_capacity(bytes);
        text.push(b'[');
        Self(text)
    }

    /// Adds an item to the result of `handle`.
    pub(crate) fn put_reaction<S: Serialize>(&mut self, reaction: &Reaction<S>) -> Result<(), Fault> {
        self.put("{");
        match &reaction.state {
            Update::Keep => (),
            Update::Remove => self.put(r#""state":null,"#),
            Update::Set(state) => {
                self.put(r#""state":"#);
                self.put_state(state)?;
            }
        }
        match reaction.timer_ms {
            Update::Keep => (),
            Update::Remove => self.put(r#""timer":null,"#),
            Update::Set(time_ms) => self.member(r#""timer":"#, &time_ms)?,
        }
        if !reaction.emit.is_empty() {
            self.put(r#""emit":["#);
            reaction.emit.iter().try_for_each(|(output, record)| self.put_record(output.as_deref(), record))?;
            self.close("],");
        }
        self.close("},");
        Ok(())
    }

    /// Adds an item to the result of `migrate`.
    pub(crate) fn put_state(&mut self, state: &impl Serialize) -> Result<(), Fault> {
        let start = self.0.len();
        self.member("", state)?;
        if self.0[start..] == *b"null," {
            let reason = "the JSON of the state is null, which means no state; use another type, or `remove_state`";
            return Err(Fault::Failed(reason.to_owned()));
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> String {
        self.close("]");
        String::from_utf8(self.0).expect("all parts are checked")
    }

    fn put_record(&mut self, output: Option<&str>, record: &Emitted) -> Result<(), Fault> {
        self.put("{");
        if let Some(output) = output {
            self.member(r#""to":"#, &output)?;
        }
        if let Source::Given(key) = &record.key {
            self.member(r#""key":"#, &utf8(key.as_deref(), "key")?)?;
        }
        match &record.value {
            Source::Input => (),
            Source::Given(None) => self.put(r#""tombstone":true,"#),
            Source::Given(Some(value)) => {
                let json: &RawValue = serde_json::from_slice(value)
                    .map_err(|error| Fault::Failed(format!("the value of an emitted record is not JSON: {error}")))?;
                self.member(r#""value":"#, &json)?;
            }
        }
        if let Source::Given(headers) = &record.headers {
            let texts = headers.iter().map(|(name, value)| Ok((name, utf8(value.as_deref(), "header")?)));
            self.member(r#""headers":"#, &texts.collect::<Result<Vec<_>, Fault>>()?)?;
        }
        if let Source::Given(timestamp_ms) = &record.timestamp_ms {
            self.member(r#""timestamp":"#, timestamp_ms)?;
        }
        self.close("},");
        Ok(())
    }

    /// Every member and item ends with a comma, which [`close`](Self::close) removes after the last one.
    #[inline(always)]
    fn member(&mut self, name: &str, value: &impl Serialize) -> Result<(), Fault> {
        self.put(name);
        serde_json::to_writer(&mut self.0, value)?;
        self.put(",");
        Ok(())
    }

    #[inline(always)]
    fn close(&mut self, bracket: &str) {
        self.0.pop_if(|last| *last == b',');
        self.put(bracket);
    }

    /// Inlined, so that the copy has a fixed length and needs no call.
    #[inline(always)]
    fn put(&mut self, token: &str) {
        self.0.extend_from_slice(token.as_bytes());
    }
}

fn utf8<'a>(bytes: Option<&'a [u8]>, part: &str) -> Result<Option<&'a str>, Fault> {
    let text = bytes.map(std::str::from_utf8).transpose();
    text.map_err(|_| Fault::Failed(format!("the {part} of an emitted record is not UTF-8")))
}

#[cold]
fn unexpected(token: &str) -> Fault {
    Fault::Failed(format!("invalid input from the broker: expected {token}"))
}
