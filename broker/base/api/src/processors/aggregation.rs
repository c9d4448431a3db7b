//! The fields of a processor's document about groups, windows and aggregates.

use levada_model::limits::JSON_INTEGER_MAX;
use serde::de::value::SeqAccessDeserializer;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::rows::SqlAggregate;
use crate::strict::{object_if_there, whole, whole_if_there, whole_within, word_or_object};

/// The group key of a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(untagged)]
pub enum GroupBy {
    /// Its key: the word `key`.
    #[schema(value_type = String)]
    Key(KeyWord),
    /// Fields of its value.
    Json(JsonKey),
}

/// The word `key`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum KeyWord {
    /// The word `key`.
    Key,
}

/// A key from fields of a record. A record without one of them is skipped and counted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JsonKey {
    /// A JSON pointer: the key is the text of a string, or the JSON text of another value. Or a list of pointers: the
    /// key is a JSON array. With an empty list, all records have the key `[]`.
    #[schema(value_type = Value)]
    pub json: Pointers,
    /// What the pointers point into; `value` if it is absent. Only with `key`, a tombstone gets a key too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub of: Option<RecordPartWord>,
}

/// A part of a record that is JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RecordPartWord {
    /// Its value.
    Value,
    /// Its key.
    Key,
}

/// One JSON pointer, or a list of them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(untagged)]
pub enum Pointers {
    /// A text.
    One(String),
    /// A list.
    Several(Vec<String>),
}

/// The windows of a processor: exactly one of the four kinds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProcessorWindow {
    /// Windows that follow each other.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub tumbling: Option<TumblingWindow>,
    /// Windows that overlap.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub hopping: Option<HoppingWindow>,
    /// One window for each set of records that are close enough in time.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub sliding: Option<SlidingWindow>,
    /// Windows that end with a pause.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub session: Option<SessionWindow>,
}

/// Windows that start at multiples of their size. A window does not contain its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TumblingWindow {
    /// The length of a window.
    #[serde(deserialize_with = "length")]
    #[schema(minimum = 1)]
    pub size_ms: u64,
    /// How much longer a window accepts records, in stream time; 0 if it is absent.
    #[serde(default, deserialize_with = "whole")]
    pub grace_ms: u64,
    /// The windows start this much later, or earlier if it is negative. -3600000 gives the days of the time zone
    /// +01:00.
    #[serde(default, deserialize_with = "offset", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub offset_ms: Option<i64>,
}

/// Windows that start at multiples of `advance_ms`. A window does not contain its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct HoppingWindow {
    /// The length of a window, at most 10000 times `advance_ms`.
    #[serde(deserialize_with = "length")]
    #[schema(minimum = 1)]
    pub size_ms: u64,
    /// The time between the starts of two windows, at most `size_ms`.
    #[serde(deserialize_with = "length")]
    #[schema(minimum = 1)]
    pub advance_ms: u64,
    /// How much longer a window accepts records, in stream time; 0 if it is absent.
    #[serde(default, deserialize_with = "whole")]
    pub grace_ms: u64,
    /// The windows start this much later, or earlier if it is negative. -3600000 gives the days of the time zone
    /// +01:00.
    #[serde(default, deserialize_with = "offset", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub offset_ms: Option<i64>,
}

/// Windows whose bounds follow the records. A window contains its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SlidingWindow {
    /// The largest difference between two times in a window.
    #[serde(deserialize_with = "length")]
    #[schema(minimum = 1)]
    pub difference_ms: u64,
    /// How much longer a window accepts records, in stream time; 0 if it is absent.
    #[serde(default, deserialize_with = "whole")]
    pub grace_ms: u64,
}

/// Windows from the first to the last record of a period of activity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SessionWindow {
    /// The longest pause within a session.
    #[serde(deserialize_with = "length")]
    #[schema(minimum = 1)]
    pub gap_ms: u64,
    /// How much longer a window accepts records, in stream time; 0 if it is absent.
    #[serde(default, deserialize_with = "whole")]
    pub grace_ms: u64,
}

/// What a processor computes for each group and window: exactly one of count, sum, min, max, avg, sql and module.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProcessorAggregate {
    /// The number of records.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub count: Option<CountAggregate>,
    /// The sum. A sum of integers is an integer.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub sum: Option<JsonField>,
    /// The smallest number.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub min: Option<JsonField>,
    /// The largest number.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub max: Option<JsonField>,
    /// The mean.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub avg: Option<JsonField>,
    /// Aggregates in SQL. A row of the result is a JSON object with their columns.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub sql: Option<SqlAggregate>,
    /// A module of the world `aggregator`: `NAME` (always the active version) or `NAME@2`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub module: Option<String>,
    /// The config of the module.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<Object>)]
    pub config: Option<Box<RawValue>>,
    /// The largest accumulator of the module: at most 1048576. If it is absent, 65536, or in `sql` the maximum.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, minimum = 1, maximum = 1_048_576)]
    pub state_bytes_max: Option<u64>,
}

/// An empty object: a count has no options.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CountAggregate {}

/// A field of the value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JsonField {
    /// A JSON pointer; an empty one is the whole value.
    pub json: String,
}

/// When a processor writes rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum EmitWord {
    /// For each record and window.
    Changes,
    /// Once, when the window closes.
    Final,
}

/// Where late records go.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LateRecords {
    /// The topic. It gets each late record once, as it was after the steps.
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
