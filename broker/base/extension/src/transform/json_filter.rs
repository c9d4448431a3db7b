//! The built-in filter: conditions for one value inside a JSON record.

use std::cmp::Ordering;
use std::collections::HashMap;

use levada_model::{JsonTest, Number, json};
use serde_json::Value;

use super::{Transform, Verdicts};
use crate::JsonPointer;
use crate::{CallBatch, ModuleCallError};

/// Keeps records whose JSON value meets all conditions at one path.
///
/// If the record's value is not JSON, is a tombstone, or has no such path, only [`JsonTest::NotEquals`] and
/// [`JsonTest::Exists`]`(false)` are met.
#[derive(Clone, Debug, PartialEq)]
pub struct JsonFilter {
    pointer: JsonPointer,
    tests: Vec<JsonTest>,
}

impl JsonFilter {
    /// A filter with conditions that must all be met.
    pub fn new(pointer: JsonPointer, tests: Vec<JsonTest>) -> Self {
        Self { pointer, tests }
    }

    /// Whether a record with this value is kept.
    pub fn keeps(&self, value: Option<&[u8]>) -> bool {
        self.keeps_found(value.and_then(|value| self.pointer.find(value)))
    }

    /// Whether a record with this JSON text at the path is kept.
    pub fn keeps_found(&self, found: Option<&str>) -> bool {
        self.tests.iter().all(|test| holds(test, found))
    }

    /// Whether a condition is about the value at the path, and not about its absence.
    pub fn compares_values(&self) -> bool {
        !self.tests.contains(&JsonTest::Exists(false))
    }

    /// Whether this JSON text at the path is of a kind that can meet the conditions. If no record has one, the filter
    /// is probably mistyped.
    pub fn can_compare(&self, found: Option<&str>) -> bool {
        let is_text = found.is_some_and(|found| found.starts_with('"'));
        self.tests.iter().all(|test| match test {
            JsonTest::Exists(true) => found.is_some(),
            JsonTest::Exists(false) | JsonTest::NotEquals(_) => true,
            JsonTest::Less(Value::Number(_)) | JsonTest::Greater(Value::Number(_)) if is_text => {
                found.is_some_and(is_json_number)
            }
            JsonTest::Equals(operand) | JsonTest::Less(operand) | JsonTest::Greater(operand) => {
                found.is_some() && is_text == operand.is_string()
            }
            JsonTest::Contains(_) => found.is_some_and(|found| found.starts_with(['"', '['])),
        })
    }
}

impl Transform for JsonFilter {
    fn transform(&self, batch: &CallBatch) -> Result<Verdicts, ModuleCallError> {
        let mut kept = Vec::new();
        for (index, record) in (0..).zip(batch.records()) {
            if self.keeps(record?.value) {
                kept.push(index);
            }
        }
        Ok(Verdicts::Keep(kept))
    }
}

/// Whether JSON text is a number that a sum can use: one within the range of doubles, also in quotes.
pub fn is_json_number(json: &str) -> bool {
    Number::from_json(json).is_some_and(Number::is_finite)
}

/// Whether the JSON value at the path, if there is one, meets the condition.
fn holds(test: &JsonTest, found: Option<&str>) -> bool {
    match test {
        JsonTest::Exists(wanted) => found.is_some() == *wanted,
        JsonTest::Equals(operand) => found.is_some_and(|found| equals(found, operand)),
        JsonTest::NotEquals(operand) => !found.is_some_and(|found| equals(found, operand)),
        JsonTest::Less(operand) => found.and_then(|found| order(found, operand)) == Some(Ordering::Less),
        JsonTest::Greater(operand) => found.and_then(|found| order(found, operand)) == Some(Ordering::Greater),
        JsonTest::Contains(operand) => found.is_some_and(|found| contains(found, operand)),
    }
}

fn equals(found: &str, operand: &Value) -> bool {
    match operand {
        // An identifier such as "007" is not the number 7.
        Value::Number(_) if found.starts_with('"') => false,
        Value::Number(_) | Value::String(_) => order(found, operand) == Some(Ordering::Equal),
        Value::Null => found == "null",
        Value::Bool(bool) => found == if *bool { "true" } else { "false" },
        Value::Array(operands) => {
            let mut elements = json::elements(found);
            found.starts_with('[')
                && operands.iter().all(|operand| elements.next().is_some_and(|element| equals(element, operand)))
                && elements.next().is_none()
        }
        Value::Object(operands) => {
            let fields: HashMap<_, _> = json::members(found).collect();
            found.starts_with('{')
                && fields.len() == operands.len()
                && operands
                    .iter()
                    .all(|(name, operand)| fields.get(name.as_str()).is_some_and(|field| equals(field, operand)))
        }
    }
}

/// The order of two numbers or two texts. Beside a number, a number in quotes is one too.
fn order(found: &str, operand: &Value) -> Option<Ordering> {
    match operand {
        Value::Number(operand) => Some(Number::from_json(found)?.compare(Number::from(operand))),
        Value::String(operand) => Some(json::string(found)?.as_ref().cmp(operand.as_str())),
        _ => None,
    }
}

fn contains(found: &str, operand: &Value) -> bool {
    match operand {
        Value::String(operand) if found.starts_with('"') => {
            json::string(found).is_some_and(|found| found.contains(operand))
        }
        _ => json::elements(found).any(|element| equals(element, operand)),
    }
}
