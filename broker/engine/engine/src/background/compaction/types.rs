//! Results of the calls on compaction.

use std::sync::Arc;

use levada_log::{CompactionPass, Damage, Uncompacted};
use levada_model::{Offset, PartitionIndex, Timestamp};
use serde::{Deserialize, Serialize};

/// The result of a requested compaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactedTopic {
    /// The partitions that are done.
    pub partitions: Vec<CompactedPartition>,
    /// Whether these are all; if not, the passes over the others continue.
    pub is_done: bool,
}

/// The result of a requested pass over a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactedPartition {
    pub partition: PartitionIndex,
    /// Bytes of the segments of the pass: all except those that `min.compaction.lag.ms` excludes.
    pub before_bytes: u64,
    /// The bytes after the pass.
    pub after_bytes: u64,
    /// Records in them before.
    pub before_records: u64,
    /// The number of records after the pass.
    pub after_records: u64,
    /// Offsets whose damaged records were replaced by a gap.
    pub lost: Vec<Damage>,
}

/// How far a partition is compacted.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PartitionCompaction {
    /// Bytes that a pass could compact now.
    pub dirty_bytes: u64,
    /// The share of the dirty bytes in all bytes that are compacted or could be, from 0 to 1.
    pub dirty_ratio: f64,
    /// Below this offset only each key's newest record is left.
    pub cleaned_to: Offset,
    /// What is not compacted yet, in order, and why.
    pub uncompacted: Vec<Uncompacted>,
    /// The failure of the last pass, if it failed.
    pub failure: Option<CompactionFailure>,
}

/// A pass that failed; the log is unchanged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompactionFailure {
    pub reason: Arc<str>,
    /// When the first pass failed, without a successful one since.
    pub since: Timestamp,
    /// When the compaction is retried.
    pub retry_at: Timestamp,
}

impl CompactedPartition {
    /// Summarizes a pass. `None` means that there was nothing to compact.
    pub(super) fn new(partition: PartitionIndex, pass: Option<CompactionPass>) -> Self {
        let CompactionPass { before_bytes, after_bytes, before_records, after_records, lost, .. } =
            pass.unwrap_or_default();
        Self { partition, before_bytes, after_bytes, before_records, after_records, lost }
    }
}
