//! The types of a partition's log: options, marks, appends and their results.

use levada_model::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use serde::{Deserialize, Serialize};

use super::compaction::CompactionOptions;
use crate::{Batch, BatchBuf, BatchHeader, ProducerMemory};

/// Settings of one partition's log; all but `producer_expiration_ms` and `producer_memory` may change while it runs.
#[derive(Clone, Debug)]
pub struct LogOptions {
    /// Roll before the active segment grows beyond this.
    pub segment_bytes: u64,
    /// Maintenance rolls an active segment that is larger, so that retention can remove it.
    pub roll_bytes: Option<u64>,
    /// Roll when the active segment's first append is older.
    pub segment_ms: i64,
    /// Remove oldest segments while all hold more; none is unbounded.
    pub retention_bytes: Option<u64>,
    /// Segments are removed if their last append is older than this, and their largest timestamp is also older or in
    /// the future. `None` means never.
    pub retention_ms: Option<i64>,
    /// Forget a producer this long after its last append.
    pub producer_expiration_ms: i64,
    /// The maximum number of idempotency keys that are remembered. The oldest go first.
    pub idempotency_keys_max: usize,
    /// The limit for all logs together on what they remember of producers and idempotency keys; it does not change
    /// either.
    pub producer_memory: ProducerMemory,
    /// Write zeros ahead of small synced groups; off for page-cache topics.
    pub write_ahead_zeros: bool,
    /// Keep of each key the newest record only (`cleanup.policy=compact`); none is not to.
    pub compaction: Option<CompactionOptions>,
    /// Whether `retention_bytes` and `retention_ms` hold (`cleanup.policy=delete`, alone or beside `compact`).
    pub retains: bool,
}

/// The marks of a partition as its log knows them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marks {
    /// First readable offset.
    pub log_start: Offset,
    /// The offset after the last one written.
    pub log_end: Offset,
    /// All before this is known to be synced in the segments.
    pub synced_end: Offset,
    /// All before this is synced, or in the journal: a power cut loses nothing of it.
    pub durable_end: Offset,
    /// The last one that the log was given
    /// ([`PartitionLog::raise_high_watermark`](crate::PartitionLog::raise_high_watermark)), also before a restart. It
    /// may be lower than the one in force.
    pub high_watermark: Offset,
    /// The last stable offset of what is written: the first offset of the earliest transaction that is open, else
    /// `log_end`; never below `log_start`. For a high watermark of `log_end` (`page-cache` topics).
    pub last_stable: Offset,
    /// The last stable offset of what is durable: a marker that a power cut could take back ends nothing. At most
    /// `durable_end`; for a high watermark of `durable_end` (`fsync` topics).
    pub durable_stable: Offset,
}

/// A transaction of which a partition holds records and not yet the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpenTransaction {
    /// The transaction's producer.
    pub producer_id: ProducerId,
    /// The epoch of its batches.
    pub producer_epoch: ProducerEpoch,
    /// The transaction's first offset in this partition.
    pub first_offset: Offset,
}

/// A transaction that was aborted. Its batches are the transactional ones of its producer from its first offset up to
/// its marker, and no others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct AbortedTransaction {
    /// The transaction's first offset in this partition.
    pub first_offset: Offset,
    /// The offset of the transaction's marker.
    pub last_offset: Offset,
    /// The transaction's producer.
    pub producer_id: ProducerId,
}

impl AbortedTransaction {
    /// Whether a batch's records are of this transaction. A marker's are not: it has none.
    pub fn holds(&self, header: &BatchHeader) -> bool {
        header.is_transactional()
            && !header.is_control()
            && header.producer_id == Some(self.producer_id)
            && self.first_offset <= header.base_offset
            && header.base_offset <= self.last_offset
    }
}

/// A stretch of offsets whose bytes are damaged below the recovery point: lost, reported, and skipped by readers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Damage {
    /// First offset lost.
    pub from: Offset,
    /// The offset after the last one lost.
    pub to: Offset,
}

/// What opening a log found and did.
#[derive(Clone, Debug, Default)]
pub struct Recovery {
    /// Whether the clean-shutdown marker spared the scan.
    pub clean: bool,
    /// Bytes that were read to find the end.
    pub scanned_bytes: u64,
    /// Bytes cut off after the last valid batch (zeros written ahead do not count).
    pub cut_bytes: u64,
    /// Records that are lost: damage below the recovery point that the scan found, and the first damage that was known
    /// before, unless it was repaired. The log continues after them, but it is no copy of the partition any more.
    pub damage: Vec<Damage>,
}

/// How an append's producer sequence is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SequenceCheck {
    /// Kafka's rule: contiguous per producer and epoch, the last five batches are recognised as duplicates.
    Producer,
    /// An `Idempotency-Key`: the id is derived from the key, epoch and sequence are the body's digest. The first
    /// append with the id wins; the same digest again is a duplicate, another one
    /// [`AppendError::KeyReused`](crate::AppendError::KeyReused).
    Key,
    /// A batch of a transaction that has no sequence of its own: the partition assigns it the next of its producer and
    /// epoch, which is written into its header. So it is never a repeat, and batches with their own sequences continue
    /// after it.
    Assigned,
    /// A batch of a transaction whose client continues its sequences across transactions, as before KIP-890. The first
    /// batch of a transaction follows the producer's last record. A sequence of an earlier transaction is not a
    /// duplicate. If the log knows no record of the producer, it accepts any first sequence.
    Continued {
        /// The epoch in which the client started. If the last record is older, the first sequence is 0.
        since: ProducerEpoch,
    },
    /// A coordinator's marker, the one kind of control batch that is accepted, and by this check alone. Its epoch must
    /// be higher than the producer's, and is the producer's from then on (KIP-890, KIP-1228). The same end by the same
    /// epoch again is a duplicate. Where no transaction is open it is stored too: it fences.
    Marker,
}

/// What a log remembers of one producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerState {
    pub producer_id: ProducerId,
    /// The epoch of its last batch or marker.
    pub producer_epoch: ProducerEpoch,
    /// The sequence of its last record, if that is known.
    pub last_sequence: Option<Sequence>,
    /// The time of its last append, by the broker's clock.
    pub last_append: Timestamp,
    /// The epoch of the coordinator that wrote its last marker.
    pub coordinator_epoch: Option<crate::CoordinatorEpoch>,
    /// The first offset of its open transaction.
    pub open_since: Option<Offset>,
}

/// One batch on its way into the log.
#[derive(Debug)]
pub struct Append {
    /// The batch; its producer id, epoch and sequence are in its header.
    pub batch: BatchBuf,
    /// How its sequence is checked; ignored without a producer id.
    pub check: SequenceCheck,
    /// Store only if this is the next offset.
    pub expected_offset: Option<Offset>,
}

/// The numbers in a batch's header by which a repeated append is recognised.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppendNumbers {
    /// The producer, or the id derived from an idempotency key.
    pub producer_id: ProducerId,
    /// The producer's epoch. For an idempotency key, it is a part of the body's digest.
    pub producer_epoch: ProducerEpoch,
    /// The first record's sequence; of a key, the rest of that digest.
    pub base_sequence: Sequence,
    /// Number of records; ignored for a key.
    pub record_count: u32,
}

/// The result of staging a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Appended {
    /// The batch has its offset and will be written by the next [`PartitionLog::write`](crate::PartitionLog::write).
    /// The stamped batch is for the tail cache.
    Stored(Batch),
    /// The batch was stored before.
    Duplicate {
        /// The offset that the batch's first record got then.
        base_offset: Offset,
        /// The batch's largest timestamp.
        timestamp: Timestamp,
    },
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadChunk {
    /// Whole batches in order, from the one that holds the wanted offset; none starts at or beyond the bound.
    pub batches: Vec<Batch>,
    /// Damage that was skipped on the way.
    pub gaps: Vec<Damage>,
    /// Where the next read continues.
    pub next_offset: Offset,
    /// The aborted transactions that may have records among these, by their first offsets; none unless committed
    /// records were requested ([`LogReader::read_committed`](crate::LogReader::read_committed)). Their batches are
    /// still here: see [`AbortedTransaction::holds`].
    pub aborted: Vec<AbortedTransaction>,
}

impl ReadChunk {
    /// A read that has nothing, and continues at this offset.
    pub fn empty_at(next_offset: Offset) -> Self {
        Self { batches: Vec::new(), gaps: Vec::new(), next_offset, aborted: Vec::new() }
    }
}

/// What a retention pass removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retained {
    /// The number of removed segments.
    pub segments: usize,
    /// The number of removed bytes.
    pub bytes: u64,
}

impl std::ops::Add for Retained {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { segments: self.segments + other.segments, bytes: self.bytes + other.bytes }
    }
}

/// Mistakes that tests plant, to show that they are found. All are false where the feature `sim` is off.
#[cfg_attr(not(feature = "sim"), expect(unreachable_pub, reason = "only tests can plant"))]
#[derive(Clone, Copy, Debug, Default)]
pub struct PlantedFaults {
    /// An index entry is used without a proof in the log.
    pub trust_index: bool,
    /// A head of zeros passes as a batch of one record.
    #[cfg(feature = "sim")]
    pub zeros_are_a_batch: bool,
    /// The recovery point is noted before the sync.
    pub recovery_point_ahead: bool,
    /// A sync returns Ok and does nothing, and no batch goes to the journal.
    pub skip_sync: bool,
    /// After a restart no transaction is known to have been aborted before.
    pub forget_aborted: bool,
    /// A producer's old epoch is as good as its newest.
    pub ignore_epoch: bool,
    /// Write no partition into the files, as older releases did.
    pub is_nameless: bool,
    /// A batch of an old leader epoch is stored with the newest one.
    pub raise_epochs: bool,
    /// A cut of the tail forgets the leader epochs of the batches before it removes them.
    pub forget_epochs_first: bool,
    /// A marker above the high watermark ends its transaction, too.
    pub any_marker_ends: bool,
    /// A roll is unsynced without the checkpoint's roll tag.
    pub roll_untagged: bool,
    /// A sync also counts for what was written after it had begun.
    pub sync_covers_later: bool,
}
