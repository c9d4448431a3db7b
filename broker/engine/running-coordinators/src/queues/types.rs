//! Requests and results of the calls on queues. Descriptions are types of `levada_api`.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use levada_api::RefusedReceipt;
use levada_coordinator::{Generation, RangeAcknowledgements, ShareMember, Start};
use levada_engine_errors::SharePartitionError;
use levada_extension::TopicPartition;
use levada_model::{HeldBytes, LeaderEpoch, LockId, Offset, QueueReceipt, TopicId, TopicName};
use levada_reads::Fetched;
use serde_json::Value;

/// The header `error` of a dead letter, if the worker gives no reason.
pub const DEFAULT_REJECT_REASON: &str = "rejected by a worker";

/// Creates a queue, or replaces its settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutQueue {
    /// The topic of its records. It cannot change.
    pub topic: TopicName,
    /// Some settings. All others get the defaults of a `PUT`.
    pub config: BTreeMap<String, Value>,
    /// Where a new queue starts.
    pub start: Start,
}

/// A worker's request for records.
#[derive(Clone, Debug)]
pub struct Receive {
    /// The maximum number of records; at least 1.
    pub max_records: usize,
    /// The approximate limit of stored bytes. The first record is returned whatever its size.
    pub max_bytes: usize,
    /// How long to wait for the first record.
    pub wait: Duration,
    /// The duration of the locks; `None` means that of the queue.
    pub lock_ms: Option<u64>,
    /// The id for all locks of a subscription, so that they can expire together; `None` means a new one.
    pub lock: Option<LockId>,
    /// Records to accept first.
    pub accept: Vec<QueueReceipt>,
}

/// The result of a [`Receive`].
#[derive(Clone, Debug, Default)]
pub struct Received {
    /// A part for each partition with records.
    pub parts: Vec<ReceivedPart>,
    /// The receipts of `accept` that were refused.
    pub refused: Vec<RefusedReceipt>,
}

/// Locked records of one partition.
#[derive(Clone, Debug)]
pub struct ReceivedPart {
    pub topic: TopicName,
    pub topic_id: TopicId,
    /// Exactly the locked records, by offset: see [`Fetched::take_records`].
    pub fetched: Fetched,
    /// The receipt of each of these records, in the same order.
    pub receipts: Vec<QueueReceipt>,
    /// The leader epoch in which each of these records was written.
    pub leader_epochs: Vec<LeaderEpoch>,
}

/// What a worker says about received records. Each receipt occurs once, and there is at least one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acknowledge {
    /// Records that are done.
    pub accept: Vec<QueueReceipt>,
    /// Records to deliver again.
    pub release: Vec<QueueReceipt>,
    /// The delay of released records; `None` means the backoff of the queue.
    pub delay_ms: Option<u64>,
    /// Is added to that backoff.
    pub jitter_percent: i8,
    /// Whether the deliveries of the released records do not count. Only the broker sets it.
    pub is_uncounted: bool,
    /// Records whose locks begin again.
    pub extend: Vec<QueueReceipt>,
    /// The new duration of these locks; `None` means the duration that each one has.
    pub lock_ms: Option<u64>,
    /// Records that become dead letters.
    pub reject: Vec<QueueReceipt>,
    /// The header `error` of these letters.
    pub reason: Option<String>,
}

/// The request of a share session: acknowledgements first, and then a fetch.
#[derive(Clone, Debug)]
pub struct ShareFetch {
    /// The id of all locks of the session.
    pub lock: LockId,
    /// Each partition occurs once. They are stored before the fetch waits.
    pub acknowledgements: Vec<RangeAcknowledgements>,
    /// The partitions to fetch, each once; none for a request that only acknowledges.
    pub partitions: Vec<TopicPartition>,
    /// The maximum number of records; with 0 the request only acknowledges.
    pub max_records: usize,
    /// The approximate byte limit. The first batch is returned whatever its size.
    pub max_bytes: usize,
    /// Whether locks may exceed `max_records` up to the end of a batch (KIP-1206).
    pub whole_batches: bool,
    /// How long to wait for the first record.
    pub wait: Duration,
    /// Whether the batches go to a socket without TLS, so that they may be [mapped](levada_partition::MappedBatches).
    pub may_map: bool,
}

/// The result of a [`ShareFetch`].
#[derive(Debug)]
pub struct ShareFetched {
    /// The result for each partition of the acknowledgements, in their order.
    pub acknowledged: Vec<Result<(), SharePartitionError>>,
    /// The partitions with records or an error.
    pub partitions: Vec<(TopicPartition, Result<SharePartition, SharePartitionError>)>,
    /// The duration of the locks.
    pub lock_ms: u64,
    /// The memory of the batches.
    pub memory: HeldBytes,
}

/// Locked records of one partition, for a Kafka client.
#[derive(Clone, Debug)]
pub struct SharePartition {
    /// The stored batches with these records, each once and in order. A piece has whole batches.
    pub pieces: Vec<Bytes>,
    /// The acquired ranges, in order.
    pub acquired: Vec<Acquired>,
}

/// Consecutive offsets that were locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acquired {
    pub first: Offset,
    /// The last offset, which is included.
    pub last: Offset,
    /// 1 for the first delivery.
    pub delivery_count: u32,
}

/// The Kafka clients of a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroup {
    /// Kafka's group epoch.
    pub epoch: Generation,
    /// The members, sorted by id, each with its partitions.
    pub members: Vec<(ShareMember, Vec<(TopicName, TopicPartition)>)>,
}

/// How far a queue has come in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareOffset {
    pub topic: TopicName,
    pub partition: TopicPartition,
    /// The oldest offset that is not finished.
    pub start: Offset,
    /// The number of offsets that are not finished.
    pub lag: u64,
}
