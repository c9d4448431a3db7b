//! The values inside of a JSON value, such as the elements of `batch` in `{"batch":[…]}`.

use std::collections::VecDeque;
use std::ops::Range;

use levada_model::Header;
use levada_model::json::{self, JsonPointer};
use serde_json::value::RawValue;

use crate::pointer::missing;
use crate::{InputError, KeptMembers};

/// Opens envelopes by one pointer.
pub(crate) struct Envelopes {
    /// The parts of the pointer between its `*`.
    steps: Vec<JsonPointer>,
    members: KeptMembers,
    /// The envelope that is open, and the line in which it begins.
    text: String,
    pub(crate) line: u64,
    /// For each step that has begun, the ranges of the values that it has found and that are not taken yet. The first
    /// entry has the envelope.
    found: Vec<VecDeque<Range<usize>>>,
}

impl Envelopes {
    pub(crate) fn new(pointer: &JsonPointer, members: KeptMembers) -> Self {
        Self { steps: steps_of(pointer), members, text: String::new(), line: 1, found: Vec::new() }
    }

    /// The kept members around the last value or error.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Header> {
        self.members.headers(self.found.len())
    }

    pub(crate) fn open(&mut self, line: u64, envelope: &RawValue) {
        envelope.get().clone_into(&mut self.text);
        self.line = line;
        self.found = vec![std::iter::once(0..self.text.len()).collect()];
    }

    /// The next value of the open envelope. After an error, the values of its other parts follow.
    pub(crate) fn take_value(&mut self) -> Result<Option<Box<RawValue>>, InputError> {
        while let Some(left) = self.found.last_mut() {
            let Some(range) = left.pop_front() else {
                self.found.pop();
                continue;
            };
            let outer = &self.text[range];
            let Some(step) = self.steps.get(self.found.len() - 1) else {
                return Ok(Some(RawValue::from_string(outer.to_owned()).expect("it is a value of valid JSON")));
            };
            self.members.read(self.found.len() - 1, outer);
            let inner = step.find(outer.as_bytes());
            let inner = inner.ok_or_else(|| missing(step, outer).at(self.line).about(outer.as_bytes()))?;
            let values = match inner {
                // Go writes an empty list so.
                "null" => VecDeque::new(),
                _ if inner.starts_with('[') => json::elements(inner).map(|element| self.range_of(element)).collect(),
                _ => VecDeque::from([self.range_of(inner)]),
            };
            self.found.push(values);
        }
        Ok(None)
    }

    fn range_of(&self, part: &str) -> Range<usize> {
        let start = part.as_ptr().addr() - self.text.as_ptr().addr();
        start..start + part.len()
    }
}

/// The parts of a pointer between its `*`.
pub(crate) fn steps_of(pointer: &JsonPointer) -> Vec<JsonPointer> {
    let names: Vec<&str> = pointer.names().collect();
    // The last array gives its elements anyway.
    let names = names.strip_suffix(&["*"]).unwrap_or(&names);
    let steps = names.split(|name| *name == "*").map(|names| {
        let parts = names.iter().flat_map(|name| ["/".to_owned(), name.replace('~', "~0").replace('/', "~1")]);
        parts.collect::<String>().parse().expect("the names are escaped")
    });
    steps.collect()
}
