//! Committed offsets of consumer groups.

use std::fmt;

use levada_model::limits::JSON_INTEGER_MAX;
use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use utoipa::ToSchema;

use super::GroupStart;
use crate::strict::{objects, whole};

/// The committed offsets of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupOffsets {
    /// The group.
    pub group: String,
    /// One entry for each partition, in order.
    pub offsets: Vec<GroupOffset>,
}

/// The committed offset of a group in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct GroupOffset {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// The committed offset, which is the next offset to read.
    pub committed: u64,
    /// The partition's high watermark.
    pub high_watermark: u64,
    /// Number of offsets between `committed` and the last stable offset, excluding deleted offsets.
    pub lag: u64,
    /// When the offset was committed, in milliseconds since 1970.
    pub committed_at: i64,
}

/// Offsets to commit for a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"offsets": [{"topic": "orders", "partition": 0, "offset": "earliest"}], "dry_run": true}))]
pub struct SetGroupOffsets {
    /// One entry for each partition.
    #[serde(deserialize_with = "objects")]
    pub offsets: Vec<SetGroupOffset>,
    /// If true, nothing is committed.
    #[serde(default)]
    pub dry_run: bool,
}

/// The offset to commit for one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetGroupOffset {
    /// The topic.
    pub topic: String,
    /// The partition.
    #[serde(deserialize_with = "whole")]
    pub partition: u32,
    /// The offset to read next.
    #[schema(schema_with = crate::openapi::groups::offset)]
    pub offset: OffsetPlace,
}

/// A position in a partition: an offset, `earliest`, `latest`, `time:MS` or `time:DATE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetPlace {
    /// This offset.
    At(u64),
    /// The first offset.
    Earliest,
    /// The end.
    Latest,
    /// The first record with this timestamp (milliseconds since 1970) or a later one.
    Time(i64),
}

pub(crate) const PLACE_RULE: &str = "an integer from 0 to 9007199254740991, \"earliest\", \"latest\", \"time:MS\" or a date like \"time:2026-01-31T12:00:00Z\"";

impl Serialize for OffsetPlace {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::At(offset) => serializer.serialize_u64(*offset),
            Self::Earliest => serializer.serialize_str("earliest"),
            Self::Latest => serializer.serialize_str("latest"),
            Self::Time(time) => serializer.collect_str(&format_args!("time:{time}")),
        }
    }
}

impl<'de> Deserialize<'de> for OffsetPlace {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct PlaceVisitor;
        impl Visitor<'_> for PlaceVisitor {
            type Value = OffsetPlace;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(PLACE_RULE)
            }
            fn visit_u64<E: Error>(self, n: u64) -> Result<OffsetPlace, E> {
                if n > JSON_INTEGER_MAX {
                    return Err(E::invalid_value(Unexpected::Unsigned(n), &self));
                }
                Ok(OffsetPlace::At(n))
            }
            fn visit_str<E: Error>(self, text: &str) -> Result<OffsetPlace, E> {
                match text.parse() {
                    Ok(GroupStart::Earliest) => Ok(OffsetPlace::Earliest),
                    Ok(GroupStart::Latest) => Ok(OffsetPlace::Latest),
                    Ok(GroupStart::Time(time)) => Ok(OffsetPlace::Time(time)),
                    Err(_) => Err(E::invalid_value(Unexpected::Str(text), &self)),
                }
            }
        }
        deserializer.deserialize_any(PlaceVisitor)
    }
}

/// The offsets that were committed or, with `dry_run`, would be committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SetGroupOffsetsResult {
    /// One entry for each partition, in the order of the request.
    pub offsets: Vec<GroupOffset>,
    /// Whether this was a dry run, which changes nothing.
    pub dry_run: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strict::from_json;

    #[test]
    fn places_are_numbers_or_words() {
        for (text, expected) in [
            ("7", OffsetPlace::At(7)),
            ("\"earliest\"", OffsetPlace::Earliest),
            ("\"latest\"", OffsetPlace::Latest),
            ("\"time:1700000000123\"", OffsetPlace::Time(1_700_000_000_123)),
        ] {
            assert_eq!(serde_json::from_str::<OffsetPlace>(text).expect(text), expected);
            assert_eq!(serde_json::to_string(&expected).expect("plain"), text);
        }
        for bad in ["-1", "1.5", "9007199254740992", "\"7\"", "\"time:\"", "\"time:9007199254740992\"", "null", "{}"] {
            let error = serde_json::from_str::<OffsetPlace>(bad).expect_err(bad).to_string();
            assert!(error.contains("\"earliest\", \"latest\""), "{error}");
        }
    }

    #[test]
    fn a_wrong_place_is_named() {
        let body = br#"{"offsets":[{"topic":"t","partition":0,"offset":0},{"topic":"t","partition":1,"offset":"x"}]}"#;
        let problem = from_json::<SetGroupOffsets>(body).expect_err("x is not a position");
        assert_eq!(problem.errors[0].pointer, "/offsets/1/offset");
    }
}
