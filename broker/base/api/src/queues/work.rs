//! The calls of workers: they receive records, and acknowledge them by their receipts.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::FormatWord;
use crate::record_schema::QueueRecord;
use crate::strict::whole_if_there;

/// A request to receive records from a queue. All fields are optional, and so is the body.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"max_records": 10, "wait_ms": 1000, "lock_ms": 30000}))]
pub struct Receive {
    /// Maximum number of records to return, at most 10000. Defaults to 1.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 10_000)]
    pub max_records: Option<u64>,
    /// Maximum number of bytes to return, measured as stored, at most 64 MiB. Defaults to 1 MiB. The first record may
    /// exceed the limit.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 67_108_864)]
    pub max_bytes: Option<u64>,
    /// How long to wait if no record is available, at most 60000. Defaults to 0.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 60_000)]
    pub wait_ms: Option<u64>,
    /// How long the records are locked, from 100 ms to 12 hours. Defaults to the queue's
    /// `share.record.lock.duration.ms`.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 100, maximum = 43_200_000)]
    pub lock_ms: Option<u64>,
    /// Return all values in this form: `text` or `base64`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<FormatWord>,
    /// Receipts of records to accept before receiving new ones, at most 10000.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(max_items = 10_000)]
    pub accept: Vec<String>,
}

/// The response to a receive request.
#[derive(Debug, ToSchema)]
pub struct ReceivedRecords {
    /// The locked records, in order within each partition.
    pub records: Vec<QueueRecord>,
    /// The receipts of `accept` that had no effect.
    pub refused: Vec<RefusedReceipt>,
}

/// Acknowledges received records by their receipts. The lists must contain 1 to 10000 receipts in total, and each
/// receipt may occur only once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"accept": ["RECEIPT-1"], "release": ["RECEIPT-2"], "delay_ms": 5000}))]
pub struct Acknowledge {
    /// Receipts of records that were processed successfully.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accept: Vec<String>,
    /// Receipts of records to deliver again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub release: Vec<String>,
    /// How long the records in `release` wait before redelivery, at most 7 days. Defaults to the queue's backoff.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(maximum = 604_800_000)]
    pub delay_ms: Option<u64>,
    /// Receipts of records whose lock is renewed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extend: Vec<String>,
    /// How long the records in `extend` are locked, from 100 ms to 12 hours. Defaults to their previous lock duration.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 100, maximum = 43_200_000)]
    pub lock_ms: Option<u64>,
    /// Receipts of records that become dead letters.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reject: Vec<String>,
    /// Why the records in `reject` failed. It is stored in the `error` header of their dead letters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(max_length = 4096)]
    pub reason: Option<String>,
}

/// The response to an acknowledgement.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Acknowledged {
    /// The receipts that had no effect. All other receipts are durably acknowledged.
    pub refused: Vec<RefusedReceipt>,
}

/// A receipt that had no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RefusedReceipt {
    /// The receipt.
    pub receipt: String,
    /// Why the receipt had no effect.
    pub reason: String,
}

/// Queue records that are accepted as part of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"queue": "billing", "receipts": ["RECEIPT-1"]}))]
pub struct TransactionAccept {
    /// The queue.
    pub queue: String,
    /// The receipts of the records.
    #[schema(min_items = 1, max_items = 10_000)]
    pub receipts: Vec<String>,
}
