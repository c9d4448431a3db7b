//! The responses to produce requests and to offset lookups by timestamp. Not here: the records themselves.

use serde::{Deserialize, Deserializer, Serialize};
use utoipa::ToSchema;

use crate::Problem;
use crate::strict::Whole;

/// The position of a stored record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Placed {
    /// The record's partition.
    pub partition: u32,
    /// The record's offset; absent with `acks=none`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    /// The record's stored timestamp, in milliseconds since 1970.
    pub timestamp: i64,
}

/// The result of one record of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Placement {
    /// The record was stored.
    Placed(Placed),
    /// The record was not stored, although other records in the request were.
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
    /// True if the producer's sequence number shows that all records had already been stored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub duplicate: bool,
    /// Notes about probable mistakes, such as a timestamp in seconds, or a CSV cell `$5` that is stored as a string.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

/// The response to a produce request whose raw body is a single record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RawAnswer {
    /// The record's partition.
    pub partition: u32,
    /// The record's offset; absent with `acks=none`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offset: Option<u64>,
    /// The record's stored timestamp, in milliseconds since 1970.
    pub timestamp: i64,
    /// True if the producer's sequence number shows that the record had already been stored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub duplicate: bool,
}

impl From<RawAnswer> for Placed {
    fn from(answer: RawAnswer) -> Self {
        Self { partition: answer.partition, offset: answer.offset, timestamp: answer.timestamp }
    }
}

/// A line of the response to an NDJSON produce request. There is one for each request line (see `results`), followed by
/// a final line with the totals.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(untagged)]
pub enum LineAnswer {
    /// A line was stored.
    #[schema(title = "StoredLine")]
    Stored {
        /// The 1-based line number in the request. Empty lines are counted.
        line: u64,
        /// The record's partition.
        partition: u32,
        /// The record's offset; absent with `acks=none`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        offset: Option<u64>,
    },
    /// A line was rejected.
    #[schema(title = "RefusedLine")]
    Refused {
        /// The 1-based line number in the request. Empty lines are counted.
        line: u64,
        /// Why the line was rejected.
        problem: Box<Problem>,
    },
    /// The final line, with the totals.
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
        problem: Option<Box<Problem>>,
    },
}

/// A request for a producer id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"transactional_id": "billing-1", "timeout_ms": 60_000}))]
pub struct ProducerRequest {
    /// The stable name of a transactional producer, which stays the same across restarts. Null for a producer that does
    /// not use transactions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 255)]
    pub transactional_id: Option<String>,
    /// The time after which the producer's transactions are aborted. Null means 60,000, as in Kafka. Requires a
    /// `transactional_id`. The maximum is the broker's `--transaction-max-timeout-ms`, which defaults to 900,000.
    #[serde(default, deserialize_with = "timeout", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 100, maximum = 86_400_000)]
    pub timeout_ms: Option<u64>,
}

/// A producer id and epoch. With a transactional id, they are for the producer's next transaction. Without one, the
/// producer id is newly assigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Producer {
    /// The value for the `Producer-Id` header. It is also needed to begin a transaction.
    pub producer_id: i64,
    /// The value for the `Producer-Epoch` header. It is also needed to begin the next transaction.
    pub producer_epoch: i16,
}

/// The result of looking up offsets by timestamp.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Offsets {
    /// One entry per partition, in partition order.
    pub offsets: Vec<PartitionOffset>,
}

/// The result of looking up an offset by timestamp in one partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PartitionOffset {
    /// The partition.
    pub partition: u32,
    /// The offset of the first record at or after the requested timestamp, or the end of the partition if there is no
    /// such record.
    pub offset: u64,
    /// The timestamp of the record at `offset`; null if there is no such record.
    pub timestamp: Option<i64>,
}

/// An integer or null. The coordinator checks its range.
fn timeout<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    Ok(Option::<Whole<u64>>::deserialize(deserializer)?.map(|Whole(timeout)| timeout))
}
