//! Requests to queues, and their results. Records are always named as ranges of offsets, so that a batch costs one
//! entry.
//!
//! Not here: errors (`error`).

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use levada_extension::TopicPartition;
use levada_model::{
    GroupName, LeaderEpoch, LockId, MemberId, Offset, QueueConfig, QueueEpoch, QueueReceipt, Timestamp, TopicName,
};
use serde::{Deserialize, Serialize};

use crate::{ConsumerAction, Generation};

/// What a queue needs if a request creates it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewQueue {
    /// A random number.
    pub epoch: QueueEpoch,
    /// The name of the principal of the request. The queue counts towards its share of the limits.
    pub creator: Arc<str>,
    /// The owner, if the request names the topic for dead letters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<QueueOwner>,
}

/// The principal that has named the topic for a queue's dead letters. The broker stores the letters for it. The names
/// of the fields are part of the format of backups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueOwner {
    pub name: Arc<str>,
    /// The groups that its JWT had, each as `group:NAME`.
    pub groups: Vec<String>,
}

/// Where a queue starts in a topic. Partitions that are not listed are read from their start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueStart {
    pub topic: TopicName,
    /// The first offset of each partition, with the partition's leader epoch.
    pub offsets: Vec<(TopicPartition, Offset, LeaderEpoch)>,
}

/// The records that a worker can get.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum QueueScope {
    /// All partitions of the queue's own topic.
    Topic,
    /// The partitions of a share session. Partitions that the queue does not read are ignored.
    Partitions(BTreeSet<TopicPartition>),
    /// The records of the queue's own topic whose delivery has never failed.
    Untried,
    /// One of the untried records, which is seldom the oldest. It shows whether a worker fails only because of the
    /// oldest records.
    Probe,
    /// The records of that topic whose delivery has failed. Those with the fewest failures are the first.
    Retries,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueReceive {
    pub scope: QueueScope,
    /// The holder of the new locks.
    pub lock: LockId,
    /// The duration of the locks. `None` uses the queue's setting.
    pub lock_ms: Option<u64>,
    /// The maximum number of records.
    pub max_records: u64,
    /// The approximate byte limit: a batch's records count as equally large. The first record is always delivered.
    pub max_bytes: u64,
    /// Whether a first delivery continues to the end of its batch, beyond both limits (Kafka's `batch_optimized`).
    pub whole_batches: bool,
}

/// The records that a receive has locked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueDelivery {
    /// The epoch for their receipts.
    pub epoch: QueueEpoch,
    /// The runs of a partition follow each other, in order of offset.
    pub runs: Vec<DeliveredRun>,
}

/// Consecutive records of a delivery.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveredRun {
    pub partition: TopicPartition,
    pub offsets: Range<Offset>,
    /// The number of this delivery, from 1.
    pub delivery_count: u16,
    /// The approximate size of the records.
    pub size_bytes: u64,
}

/// What a worker does with records. The caller has checked the durations against the limits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Acknowledgement {
    /// The worker finishes the records.
    Accept,
    /// The worker gives the records back after a failed delivery.
    Release {
        /// How long the records wait. `None` uses the backoff of the settings.
        delay_ms: Option<u64>,
        /// Is added to the backoff. The caller draws it at random.
        jitter_percent: i8,
    },
    /// The worker gives the records back, and the delivery does not count.
    ReleaseUncounted {
        /// How long the records wait.
        delay_ms: u64,
    },
    /// The worker restarts the locks of the records.
    Extend {
        /// The new duration; `None` for the duration that each lock has.
        lock_ms: Option<u64>,
    },
    /// The worker rejects the records, which become dead.
    Reject {
        /// The error for their dead letters.
        reason: Arc<str>,
    },
}

/// What the holder of a lock does with records of one partition: all of it, or nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeAcknowledgements {
    pub partition: TopicPartition,
    /// The acknowledged ranges, which do not overlap and may have any size.
    pub ranges: Vec<(Range<Offset>, Acknowledgement)>,
}

/// What a worker does with the records of some receipts.
pub type ReceiptAcknowledgement = (Vec<QueueReceipt>, Acknowledgement);

/// Offsets that a read has passed without finding a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingRecords {
    pub partition: TopicPartition,
    pub offsets: Range<Offset>,
    /// Whether retention or damage has removed the records, and not compaction.
    pub is_lost: bool,
}

/// How much a queue knows of a partition, and what more it wants to know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutlineRequest {
    pub partition: TopicPartition,
    /// The outline must start here.
    pub from: Offset,
    /// The partition's leader epoch when the queue reached `from`; `None` if it has never read the partition.
    pub leader_epoch: Option<LeaderEpoch>,
    /// The queue keeps at most so many spans of the outline. With 0 it wants none.
    pub spans_max: u64,
    /// Whether the queue knows no further record of the partition. Otherwise it only reads ahead.
    pub is_exhausted: bool,
    /// What the outline must have.
    pub form: OutlineForm,
    /// The principal that has created the queue. Reading the outline is its work.
    pub creator: Arc<str>,
}

/// What the settings of a queue need of an outline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutlineForm {
    /// Whether it omits aborted batches, and ends at the last stable offset.
    pub reads_committed: bool,
    /// Whether it has the hashes of the keys.
    pub has_keys: bool,
    /// The header with the earliest time of delivery.
    pub delay_header: Option<String>,
}

/// Where a partition has records, from the offset of a request on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outline {
    /// The partition's log start. Unfinished records below it are lost.
    pub log_start: Offset,
    /// The read has passed all offsets below this one.
    pub to: Offset,
    /// The partition's leader epoch before the read.
    pub leader_epoch: LeaderEpoch,
    /// The spans, in order and without overlaps. Offsets between them have nothing to deliver.
    pub spans: Vec<OutlineSpan>,
}

/// Consecutive records of one batch that have the same key and time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutlineSpan {
    pub offsets: Range<Offset>,
    /// The span's share of the size of the batch.
    pub size_bytes: u64,
    /// Whether they are the last ones of the batch.
    pub ends_batch: bool,
    /// The hash of their key, if they have one and the form asks for it. It is stored, so the function must never
    /// change.
    pub key: Option<u64>,
    /// When the records can be delivered.
    pub due: Due,
}

/// When records can be delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Due {
    /// The records are due at once.
    Now,
    /// The records are due from the time in their header on.
    At(Timestamp),
    /// The records are never due, because their header has no time. They are dead.
    Unreadable,
    /// The records are never due, because damage has removed them. They are lost.
    Lost,
}

/// Records whose dead letters must be stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadRecords {
    /// The topic for the dead letters. `None` sends those of each topic `T` to `T.dead-letter`.
    pub topic: Option<TopicName>,
    /// The owner of the queue. `None` without `topic`, and if `topic` was set before queues had owners.
    pub owner: Option<QueueOwner>,
    /// The principal that has created the queue.
    pub creator: Arc<str>,
    /// The epoch of the queue.
    pub epoch: QueueEpoch,
    /// The runs of dead records, sorted by partition and offset. Never empty.
    pub runs: Vec<DeadRun>,
}

/// Consecutive records that are dead for the same reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadRun {
    pub partition: TopicPartition,
    pub offsets: Range<Offset>,
    /// How often the records were delivered.
    pub delivery_count: u16,
    /// How often the records have returned from the dead letters, as in [`ReturnedRecord`]; 0 if never.
    pub redrives: u32,
    /// The error for their dead letters.
    pub reason: Arc<str>,
}

/// A finished record that returns from the dead letters to its queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReturnedRecord {
    pub partition: TopicPartition,
    pub offset: Offset,
    pub size_bytes: u32,
    /// The record's key, in the same form as in [`OutlineSpan`].
    pub key: Option<u64>,
    /// How often the record was sent back, from 1. Its next dead letter differs from the earlier ones by this number.
    pub redrives: u32,
}

/// A heartbeat of a Kafka client (KIP-932).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareHeartbeat {
    /// The member's id, which the client chooses.
    pub member_id: MemberId,
    /// What the member does. To pause is to leave.
    pub action: ConsumerAction,
    /// The client's own name.
    pub client: String,
    pub host: String,
    /// The name of the principal that may use the member. The engine sets it; `None` means any principal.
    pub principal: Option<Arc<str>>,
    /// The member's topics, which need not exist. `None` if they have not changed.
    pub topics: Option<Vec<TopicName>>,
}

/// The response to a heartbeat of a member that stays.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareAssignment {
    /// The member epoch, from 1.
    pub epoch: Generation,
    /// When the member must send its next heartbeat.
    pub heartbeat_interval_ms: u64,
    /// All partitions of its topics; `None` if the member has them already.
    pub partitions: Option<BTreeSet<TopicPartition>>,
}

/// A Kafka client that is a member of a queue. It has all partitions of its topics.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareMember {
    pub member_id: MemberId,
    pub epoch: Generation,
    /// The client's own name.
    pub client: String,
    pub host: String,
    /// The subscription, in order.
    pub topics: Vec<TopicName>,
}

/// The description of a queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueView {
    pub name: GroupName,
    /// The topic of its HTTP workers; `None` if only Kafka clients use it.
    pub topic: Option<TopicName>,
    pub config: QueueConfig,
    /// The owner. `None` without a dead letter topic, and if that topic was set before queues had owners.
    #[serde(default)]
    pub owner: Option<QueueOwner>,
    /// The principal that has created it.
    #[serde(default)]
    pub creator: Arc<str>,
    /// Whether it delivers nothing.
    pub is_paused: bool,
    /// Rises whenever the partitions of a member may have changed (Kafka's group epoch).
    pub generation: Generation,
    /// The number of its Kafka clients.
    pub members: usize,
    /// What became of records that were not accepted.
    pub counts: QueueCounts,
    /// The partitions, sorted by topic id and partition.
    pub partitions: Vec<QueuePartitionView>,
    /// When the first of its delayed records can be delivered.
    pub first_delay_end: Option<Timestamp>,
}

/// The records of a queue that were finished without an accept. The names of the fields are part of the format of
/// backups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueCounts {
    /// Dead records whose dead letters were stored.
    pub dead_letters: u64,
    /// Dead records while the queue had no topic for dead letters.
    pub discarded: u64,
    /// Offsets that retention or damage removed, and open records that were deleted or lost with their partitions.
    pub lost: u64,
}

/// The state of a queue in one partition. Its lag is `open`, plus the offsets from `next` to the partition's end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuePartitionView {
    pub topic: TopicName,
    pub partition: TopicPartition,
    /// The oldest open record, or else `next`.
    pub start: Offset,
    /// The first offset that is neither open nor finished.
    pub next: Offset,
    /// All unfinished records below `next`.
    pub open: u64,
    /// The number of open records that are locked.
    pub locked: u64,
    /// The number of open records that are not due yet.
    pub delayed: u64,
    /// The number of open records whose dead letters are not stored yet.
    pub dead: u64,
    /// The limit that stops the partition, if any.
    pub limit: Option<QueueLimit>,
}

/// A limit that stops the delivery from a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueueLimit {
    /// The partition has `share.partition.max.record.locks` locked records, or its full share of the queue's locks.
    Locks,
    /// The partition has as many open records as a node below feature level 19 can load.
    OpenRecords,
    /// The queues of the node use all their memory.
    Memory,
}
