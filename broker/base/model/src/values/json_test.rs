//! Tests of a JSON value, as a processor's document states them. Not here: how they are evaluated.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::json::trees;

/// A condition for a JSON value. Numbers are compared by value (1 equals 1.0, and 64-bit integers are exact), texts by
/// their UTF-8 bytes. Only `Less` and `Greater` read a number in quotes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JsonTest {
    /// The value equals this one.
    Equals(#[serde(deserialize_with = "trees")] Value),
    /// The value differs from this one or does not exist.
    NotEquals(#[serde(deserialize_with = "trees")] Value),
    /// The value is a smaller number or an earlier text.
    Less(#[serde(deserialize_with = "trees")] Value),
    /// The value is a larger number or a later text.
    Greater(#[serde(deserialize_with = "trees")] Value),
    /// The value exists (null exists), or does not.
    Exists(bool),
    /// The value is a text that contains this text, or an array that contains this element.
    Contains(#[serde(deserialize_with = "trees")] Value),
}
