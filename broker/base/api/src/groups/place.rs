//! Partitions and offsets in the topics of a group, and where a group begins.

use std::fmt;
use std::str::FromStr;

use levada_model::limits::JSON_INTEGER_MAX;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use utoipa::ToSchema;

use crate::read_time;
use crate::strict::whole;

/// A topic partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, ToSchema)]
pub struct GroupPartition {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: u32,
}

/// An offset in a topic partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"topic": "orders", "partition": 0, "offset": 10}))]
pub struct GroupPlace {
    /// The topic.
    pub topic: String,
    /// The partition.
    #[serde(deserialize_with = "whole")]
    pub partition: u32,
    /// The offset.
    #[serde(deserialize_with = "whole")]
    pub offset: u64,
}

/// Where a group begins in topics that are new to it: `earliest`, `latest`, `time:MS` or `time:DATE`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum GroupStart {
    /// At the first offset.
    #[default]
    Earliest,
    /// At the end.
    Latest,
    /// At the first record with this timestamp (milliseconds since 1970) or a later one.
    Time(i64),
}

/// An invalid start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error(
    "expected \"earliest\", \"latest\" or \"time:MS\" (milliseconds since 1970) or a date like \"time:2026-01-31T12:00:00Z\""
)]
pub struct UnknownStart;

impl FromStr for GroupStart {
    type Err = UnknownStart;

    fn from_str(text: &str) -> Result<Self, UnknownStart> {
        match (text, text.strip_prefix("time:")) {
            ("earliest", _) => Ok(Self::Earliest),
            ("latest", _) => Ok(Self::Latest),
            (_, Some(time)) => match time.parse::<i64>() {
                Ok(ms) if ms.unsigned_abs() <= JSON_INTEGER_MAX => Ok(Self::Time(ms)),
                _ => read_time(time).map(|time| Self::Time(time.0)).map_err(|_| UnknownStart),
            },
            _ => Err(UnknownStart),
        }
    }
}

impl fmt::Display for GroupStart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Earliest => f.write_str("earliest"),
            Self::Latest => f.write_str("latest"),
            Self::Time(time) => write!(f, "time:{time}"),
        }
    }
}

levada_model::string_form!(GroupStart);
