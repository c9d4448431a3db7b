//! The types that stand for records in the OpenAPI document. `record_in` and `record_out` do not use them. Not here:
//! the schemas that are written by hand (`openapi`).

use utoipa::ToSchema;

/// A produce request with several records.
#[derive(Debug)]
pub struct ProduceBody;

/// A record to store: one of `value`, `value_text` and `value_base64`, and at most one of `key` and `key_base64`.
///
/// It is one object and not a choice between forms, because generators give the forms names such as `OneOf5`, and some
/// send null for a record that is a map.
#[derive(Debug)]
pub struct ProduceRecord;

/// A record of a whole transaction: a record with its topic.
#[derive(Debug)]
pub struct ExecuteRecord;

/// A header of a record: `[name, value]`.
#[derive(Debug)]
#[cfg(feature = "openapi")]
pub(crate) struct RecordHeader;

/// A whole transaction.
#[derive(Debug)]
pub struct ExecuteBody;

/// A record in a response: one of `key` and `key_base64`, and one of `value`, `value_text` and `value_base64`.
#[derive(Debug)]
pub struct ReadRecord;

/// A record in the response to a member of a group: it has a topic.
#[derive(Debug)]
pub struct GroupRecord;

/// A record in the response to a worker of a queue: it has a receipt.
#[derive(Debug)]
pub struct QueueRecord;

/// Offsets that cannot be read any more.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, ToSchema)]
pub struct Gap {
    /// The partition.
    pub partition: u32,
    /// The first missing offset.
    pub from: u64,
    /// The offset after the last missing one.
    pub to: u64,
    /// The reason.
    pub cause: GapCause,
}

/// Why offsets are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum GapCause {
    /// The records were damaged.
    Damaged,
    /// The records were deleted before they were read.
    Removed,
}

/// An aborted transaction in a read of stored batches. Clients must ignore its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, ToSchema)]
pub struct Aborted {
    /// The producer of its batches.
    pub producer_id: i64,
    /// First offset of the transaction.
    pub first_offset: u64,
    /// Offset of the marker that ends it.
    pub last_offset: u64,
}

/// The response to a read of one partition.
#[derive(Debug, ToSchema)]
pub struct PartitionRecords {
    /// The records, in order.
    pub records: Vec<ReadRecord>,
    /// Offsets that were skipped; absent if there are none.
    #[schema(nullable = false)]
    pub gaps: Option<Vec<Gap>>,
    /// The offset to read next.
    pub next_offset: u64,
    /// The offset after the last record that readers can read.
    pub high_watermark: u64,
    /// The offset after the last record that `read_committed` readers can read.
    pub last_stable_offset: u64,
    /// The first offset of the partition.
    pub log_start_offset: u64,
}

/// The response to a read of a whole topic.
#[derive(Debug, ToSchema)]
pub struct TopicRecords {
    /// The records, in order within each partition.
    pub records: Vec<ReadRecord>,
    /// Offsets that were skipped; absent if there are none.
    #[schema(nullable = false)]
    pub gaps: Option<Vec<Gap>>,
    /// The cursor for the next request (`from`).
    pub cursor: String,
}
