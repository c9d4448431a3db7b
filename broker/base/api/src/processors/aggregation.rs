//! The fields of a processor's definition that describe grouping, windows and aggregates.

use levada_model::limits::JSON_INTEGER_MAX;
use serde::de::value::SeqAccessDeserializer;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::rows::SqlAggregate;
use crate::strict::{object_if_there, whole_if_there, whole_within, word_or_object};

/// The key by which records are grouped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(untagged)]
pub enum GroupBy {
    /// The string `key`: group by the record's key.
    #[schema(value_type = String)]
    Key(KeyWord),
    /// Group by fields of the record's value.
    Json(JsonKey),
}

/// The string `key`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum KeyWord {
    /// The string `key`.
    Key,
}

/// A key built from fields of a record. A missing field counts as null, and null is a group like any other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JsonKey {
    /// A JSON pointer, or a list of them. With one pointer, the key is the field's string, or its JSON text if the
    /// field is not a string. With a list, the key is a JSON array. An empty list gives every record the key `[]`.
    #[schema(value_type = Value)]
    pub json: Pointers,
    /// The part of the record that the pointers refer to. Defaults to `value`. A tombstone gets a key only if this is
    /// `key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub of: Option<RecordPartWord>,
}

/// The part of a record that is read as JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RecordPartWord {
    /// The record's value.
    Value,
    /// The record's key.
    Key,
}

/// One JSON pointer, or a list of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Pointers {
    /// A single pointer.
    One(String),
    /// A list of pointers.
    Several(Vec<String>),
}

/// How a processor windows its records. Set exactly one of the four kinds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProcessorWindow {
    /// Fixed-size windows that do not overlap.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub tumbling: Option<TumblingWindow>,
    /// Fixed-size windows that overlap.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub hopping: Option<HoppingWindow>,
    /// One window for each set of records that are close enough in time.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub sliding: Option<SlidingWindow>,
    /// Windows that end after a gap of inactivity.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub session: Option<SessionWindow>,
}

/// Tumbling windows, which start at multiples of their size. The end of a window is exclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TumblingWindow {
    /// The length of a window.
    #[serde(deserialize_with = "length")]
    #[schema(minimum = 1)]
    pub size_ms: u64,
    /// The grace period: how long a window still accepts records after its end, in stream time. Final rows require it.
    /// Without it, a window stays open for 24 hours of real time after stream time has passed its end.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    pub grace_ms: Option<u64>,
    /// Shifts the start of each window later by this much, or earlier if it is negative. For example, -3600000 aligns
    /// daily windows with the time zone +01:00.
    #[serde(default, deserialize_with = "offset", skip_serializing_if = "Option::is_none")]
    pub offset_ms: Option<i64>,
}

/// Hopping windows, which start at multiples of `advance_ms`. The end of a window is exclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct HoppingWindow {
    /// The length of a window, at most 10000 times `advance_ms`.
    #[serde(deserialize_with = "length")]
    #[schema(minimum = 1)]
    pub size_ms: u64,
    /// The time between the starts of consecutive windows, at most `size_ms`.
    #[serde(deserialize_with = "length")]
    #[schema(minimum = 1)]
    pub advance_ms: u64,
    /// The grace period: how long a window still accepts records after its end, in stream time. Final rows require it.
    /// Without it, a window stays open for 24 hours of real time after stream time has passed its end.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    pub grace_ms: Option<u64>,
    /// Shifts the start of each window later by this much, or earlier if it is negative. For example, -3600000 aligns
    /// daily windows with the time zone +01:00.
    #[serde(default, deserialize_with = "offset", skip_serializing_if = "Option::is_none")]
    pub offset_ms: Option<i64>,
}

/// Sliding windows, whose bounds depend on the times of the records. The end of a window is inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SlidingWindow {
    /// The maximum time difference between two records in the same window.
    #[serde(deserialize_with = "length")]
    #[schema(minimum = 1)]
    pub difference_ms: u64,
    /// The grace period: how long a window still accepts records after its end, in stream time. Final rows require it.
    /// Without it, a window stays open for 24 hours of stream time.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    pub grace_ms: Option<u64>,
}

/// Session windows, each of which spans the first to the last record of a period of activity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SessionWindow {
    /// The longest gap of inactivity within a session.
    #[serde(deserialize_with = "length")]
    #[schema(minimum = 1)]
    pub gap_ms: u64,
    /// The grace period: how long a window still accepts records after its end, in stream time. Final rows require it.
    /// Without it, a window stays open for 24 hours of real time after stream time has passed its end.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    pub grace_ms: Option<u64>,
}

/// What a processor computes for each group and window. Set exactly one of `count`, `sum`, `min`, `max`, `avg`, `sql`
/// and `module`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProcessorAggregate {
    /// The number of records.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub count: Option<CountAggregate>,
    /// The sum. A sum of integers is an integer.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub sum: Option<JsonField>,
    /// The smallest number.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub min: Option<JsonField>,
    /// The largest number.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub max: Option<JsonField>,
    /// The mean.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub avg: Option<JsonField>,
    /// SQL aggregates. Each result row is a JSON object with their columns.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub sql: Option<SqlAggregate>,
    /// An `aggregator` module, as `NAME` (follows the active version) or `NAME@2`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub module: Option<String>,
    /// The config of the module.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub config: Option<Box<RawValue>>,
    /// The maximum size of the module's accumulator, at most 1048576. Defaults to 65536, or to the maximum for a module
    /// within `sql`.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 1_048_576)]
    pub state_bytes_max: Option<u64>,
}

/// An empty object: a count has no options.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CountAggregate {}

/// A field of the record's value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JsonField {
    /// A JSON pointer to the field. An empty pointer selects the whole value.
    pub json: String,
}

/// When a processor emits results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum EmitWord {
    /// On every change: one row for each record and window.
    Changes,
    /// Once, when the window closes.
    Final,
}

/// Where late records go.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LateRecords {
    /// The topic that receives each late record once, in the form that it had after the steps.
    pub topic: String,
}

/// The key of a row in the sink.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SinkKeyWord {
    /// JSON with the group key and the bounds of the window.
    Window,
    /// The group key.
    Group,
}

impl ProcessorWindow {
    /// The stated grace period, whichever kind the window is.
    pub fn grace_ms(&self) -> Option<u64> {
        let Self { tumbling, hopping, sliding, session } = self;
        let of_fixed_size = tumbling.and_then(|window| window.grace_ms).or(hopping.and_then(|window| window.grace_ms));
        of_fixed_size.or(sliding.and_then(|window| window.grace_ms)).or(session.and_then(|window| window.grace_ms))
    }

    /// Removes the grace period.
    pub fn clear_grace(&mut self) {
        self.tumbling.iter_mut().for_each(|window| window.grace_ms = None);
        self.hopping.iter_mut().for_each(|window| window.grace_ms = None);
        self.sliding.iter_mut().for_each(|window| window.grace_ms = None);
        self.session.iter_mut().for_each(|window| window.grace_ms = None);
    }
}

impl<'de> Deserialize<'de> for GroupBy {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let read = word_or_object(deserializer, "key", "{\"json\": a pointer or a list of pointers}")?;
        Ok(read.map_or(Self::Key(KeyWord::Key), Self::Json))
    }
}

impl<'de> Deserialize<'de> for Pointers {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct PointersVisitor;
        impl<'de> Visitor<'de> for PointersVisitor {
            type Value = Pointers;
            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a JSON pointer or a list of them")
            }
            fn visit_str<E: Error>(self, text: &str) -> Result<Pointers, E> {
                Ok(Pointers::One(text.to_owned()))
            }
            fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Pointers, A::Error> {
                Vec::deserialize(SeqAccessDeserializer::new(list)).map(Pointers::Several)
            }
        }
        deserializer.deserialize_any(PointersVisitor)
    }
}

fn length<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    whole_within(deserializer, 1..=JSON_INTEGER_MAX)
}

fn offset<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<i64>, D::Error> {
    i64::deserialize(deserializer).map(Some)
}
