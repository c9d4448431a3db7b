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

/// A record in a single-request transaction, with its topic.
#[derive(Debug)]
pub struct ExecuteRecord;

/// A header of a record: `[name, value]`.
#[derive(Debug)]
#[cfg(feature = "openapi")]
pub(crate) struct RecordHeader;

/// A single-request transaction.
#[derive(Debug)]
pub struct ExecuteBody;

/// A record in a response: one of `key` and `key_base64`, and one of `value`, `value_text` and `value_base64`.
#[derive(Debug)]
pub struct ReadRecord;

/// A record delivered to a group member, with its topic.
#[derive(Debug)]
pub struct GroupRecord;

/// A record delivered to a queue worker, with its receipt.
#[derive(Debug)]
pub struct QueueRecord;

/// A range of offsets that can no longer be read.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, ToSchema)]
pub struct Gap {
    /// The partition.
    pub partition: u32,
    /// The first missing offset.
    pub from: u64,
    /// The offset after the last missing one.
    pub to: u64,
    /// Why the offsets are missing.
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

/// An aborted transaction within the returned record batches. Clients must ignore its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, ToSchema)]
pub struct Aborted {
    /// The id of the producer that wrote the transaction's batches.
    pub producer_id: i64,
    /// First offset of the transaction.
    pub first_offset: u64,
    /// The offset of the transaction marker that ends the transaction.
    pub last_offset: u64,
}

/// The response to a read of one partition.
#[derive(Debug, ToSchema)]
pub struct PartitionRecords {
    /// The records, in order.
    pub records: Vec<ReadRecord>,
    /// Offsets that were skipped; absent if there are none.
    pub gaps: Option<Vec<Gap>>,
    /// The offset to read next.
    pub next_offset: u64,
    /// The high watermark: the offset after the last record that is visible to readers.
    pub high_watermark: u64,
    /// The last stable offset: the offset after the last record that is visible to `read_committed` readers.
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
    pub gaps: Option<Vec<Gap>>,
    /// The cursor to pass as `from` in the next request.
    pub cursor: String,
}
