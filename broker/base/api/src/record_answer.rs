//! The responses to produce requests and to searches by time. Not here: the records themselves.

use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

use crate::Problem;
use crate::strict::Whole;

/// The position of a stored record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Placed {
    /// Its partition.
    pub partition: u32,
    /// Its offset; absent with `acks=none`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub offset: Option<u64>,
    /// Its stored timestamp, in milliseconds since 1970.
    pub timestamp: i64,
}

/// The result of one record of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Placement {
    /// The record was stored.
    Placed(Placed),
    /// The record was not stored, while others of the request were.
    Failed {
        /// The error.
        problem: Box<Problem>,
    },
}

/// The response to a produce request with several records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ProduceAnswer {
    /// The results, in the order of the records.
    pub records: Vec<Placement>,
    /// True if the producer's sequence shows that all records were stored before.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub duplicate: bool,
    /// What was probably meant otherwise, such as a timestamp in seconds, or a cell `$5` of CSV that stays text.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// The response to a produce request with one raw body.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RawAnswer {
    /// The record's partition.
    pub partition: u32,
    /// Its offset; absent with `acks=none`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub offset: Option<u64>,
    /// Its stored timestamp, in milliseconds since 1970.
    pub timestamp: i64,
    /// True if the producer's sequence shows that the record was stored before.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub duplicate: bool,
}

impl From<RawAnswer> for Placed {
    fn from(answer: RawAnswer) -> Self {
        Self { partition: answer.partition, offset: answer.offset, timestamp: answer.timestamp }
    }
}

/// A line of the response to an NDJSON produce: one for each line of the request (see `results`), and a last one with
/// the totals.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum LineAnswer {
    /// A line was stored.
    #[schema(title = "StoredLine")]
    Stored {
        /// The number of the line, from 1; empty lines count.
        line: u64,
        /// The record's partition.
        partition: u32,
        /// Its offset; absent with `acks=none`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(nullable = false)]
        offset: Option<u64>,
    },
    /// A line was rejected.
    #[schema(title = "RefusedLine")]
    Refused {
        /// The number of the line, from 1; empty lines count.
        line: u64,
        /// The error.
        problem: Box<Problem>,
    },
    /// The last line.
    #[schema(title = "LastLine")]
    Done {
        /// True if all lines arrived. If false, the body ended early, and `problem` has the reason.
        done: bool,
        /// Number of stored lines.
        accepted: u64,
        /// Number of rejected lines.
        refused: u64,
        /// The error that ended the stream.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        #[schema(nullable = false)]
        problem: Option<Box<Problem>>,
    },
}

/// A request for a producer id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"transactional_id": "billing-1", "timeout_ms": 60_000}))]
pub struct ProducerRequest {
    /// A fixed name of a producer with transactions, which it keeps after a restart. Null: a producer without
    /// transactions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 255)]
    pub transactional_id: Option<String>,
    /// The producer's transactions are aborted after this time; null: 60,000, as in Kafka. Only allowed with a
    /// `transactional_id`. The broker accepts at most its `--transaction-max-timeout-ms`, 900,000 by default.
    #[serde(default, deserialize_with = "timeout", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 100, maximum = 86_400_000)]
    pub timeout_ms: Option<u64>,
}

/// A producer id with its epoch. With a transactional id they belong to its next transaction; without one the id is
/// new.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Producer {
    /// The value of the header `Producer-Id`, also needed to begin transactions.
    pub producer_id: i64,
    /// The value of the header `Producer-Epoch`, also needed to begin the next transaction.
    pub producer_epoch: i16,
}

/// The offsets that belong to a time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Offsets {
    /// One for each partition, in order.
    pub offsets: Vec<PartitionOffset>,
}

/// The offset that belongs to a time in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PartitionOffset {
    /// The partition.
    pub partition: u32,
    /// The first offset whose record has this timestamp or a later one; the end if there is none.
    pub offset: u64,
    /// The timestamp of this record; null if there is none.
    pub timestamp: Option<i64>,
}

/// An integer or null. The coordinator checks its range.
fn timeout<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    Ok(Option::<Whole<u64>>::deserialize(deserializer)?.map(|Whole(timeout)| timeout))
}
