//! Requests to the coordinator of transactions, and their results.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::ops::AddAssign;

use bytes::Bytes;
use levada_extension::TopicPartition;
use levada_model::{
    GroupName, LeaderEpoch, PartitionIndex, ProducerEpoch, ProducerId, Timestamp, TransactionOutcome, TransactionalId,
};
use serde::{Deserialize, Serialize};

use super::TransactionHandle;
use crate::CoordinatorRecord;

/// The longest time-out of a transaction that an operator can allow: a day. An open one stops all `read_committed`
/// readers.
pub const TRANSACTION_TIMEOUT_MS_CEILING: u64 = 24 * 60 * 60 * 1000;

/// The epoch that the last unclean election began, for partitions that had one.
pub type UncleanElections = BTreeMap<TopicPartition, LeaderEpoch>;

/// What a coordinator needs to know about unclean elections.
pub trait ElectionsView: Debug + Send + Sync {
    /// Returns the participants' last unclean elections. A group counts as its partition of `__consumer_offsets`.
    fn last_unclean(&self, participants: &Participants) -> UncleanElections;
}

/// What a coordinator needs to know about processors.
pub trait ProcessorsView: Debug + Send + Sync {
    /// Whether a processor has this name.
    fn exists(&self, name: &str) -> bool;
}

/// The settings of a coordinator of transactions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionOptions {
    /// The coordinator's partition of `__transaction_state`.
    pub partition: PartitionIndex,
    /// The epoch of this coordinator. Partitions reject markers of an earlier one (KIP-98).
    pub coordinator_epoch: i32,
    /// How long an id without a transaction is kept (`transactional.id.expiration.ms`).
    pub id_expiration_ms: u64,
    /// How long ids of transactions of one request are kept, with their stored responses.
    pub execute_response_ms: u64,
    /// Wait before a marker that could not be written is sent again.
    pub marker_retry_ms: u64,
}

/// A result with its effects. The state has changed already. The caller may return the result, and send markers, only
/// when all `records` of this and all earlier steps are durable, in the order of the steps. If they cannot be stored,
/// the coordinator must be loaded again.
#[derive(Clone, Debug)]
#[must_use]
pub struct TransactionStep<T> {
    /// The result for the caller.
    pub result: T,
    /// Records to append to `__transaction_state` as one batch.
    pub records: Vec<CoordinatorRecord>,
    /// Markers to write. The results go to [`markers_written`](crate::TransactionCoordinator::markers_written) and
    /// [`markers_failed`](crate::TransactionCoordinator::markers_failed), possibly in parts.
    pub markers: Vec<WriteMarkers>,
    /// Ids that [`Progress::Wait`] named and whose transactions have ended: the waiting requests must call again.
    pub completed: Vec<TransactionalId>,
    /// What happened to transactions.
    pub counts: TransactionCounts,
}

/// The number of transactions that changed in a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TransactionCounts {
    /// Transactions that began. An empty transaction that began before a restart counts again.
    pub begun: u64,
    /// Transactions whose commit was decided.
    pub committed: u64,
    /// Transactions whose abort was decided.
    pub aborted: u64,
    /// Transactions that were aborted because of their timeout. They also count in `aborted`.
    pub timed_out: u64,
}

/// A result, or the request to wait for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress<T> {
    Done(T),
    /// The markers of a transaction are being written. The caller must call again when the `completed` of a step names
    /// this id. It must register before the step that returns this.
    Wait(TransactionalId),
}

/// A producer id, with the epoch in which its next transaction may begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

/// The partitions and groups that a transaction may have written to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Participants {
    /// Partitions with its records.
    pub partitions: BTreeSet<TopicPartition>,
    /// Groups with its offsets. Their markers go to the group's partition of `__consumer_offsets`.
    pub groups: BTreeSet<GroupName>,
}

/// Markers to write. The coordinator retries, not the caller. A partition whose topic was deleted counts as written. So
/// does one that has the marker already: one where the producer's epoch is this one or higher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteMarkers {
    /// The ending transaction.
    pub transaction: TransactionHandle,
    /// The epoch of the markers: the next one after the transaction's (KIP-890, KIP-1228).
    pub producer_epoch: ProducerEpoch,
    /// The epoch of the coordinator.
    pub coordinator_epoch: i32,
    pub outcome: TransactionOutcome,
    /// Where to write them.
    pub participants: Participants,
}

/// The SHA-256 of a request's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BodyDigest(pub [u8; 32]);

/// The start of a transaction of one request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Executing {
    Begun(TransactionHandle),
    /// An earlier request was done; this is its response.
    Replayed(#[serde(with = "levada_model::base64_bytes")] Bytes),
}

/// An open or ending transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionView {
    pub transactional_id: TransactionalId,
    pub transaction: TransactionHandle,
    pub state: TransactionState,
    pub started_at: Timestamp,
    pub timeout_ms: u64,
    /// The first of its partitions, and all its groups.
    pub participants: Participants,
    /// The number of its partitions.
    pub partition_count: usize,
    /// How many participants have no marker yet, as far as the coordinator knows; `None` while the transaction is open.
    pub markers_missing: Option<usize>,
}

/// The state of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum TransactionState {
    /// The transaction is open.
    Ongoing,
    /// The outcome is decided, and the markers are being written.
    Prepared(TransactionOutcome),
}

/// The transactional id in a request of a Kafka client, and the protocol of the request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KafkaTransaction {
    pub id: TransactionalId,
    /// Whether the client keeps its epoch and continues its sequences after a transaction, as before KIP-890.
    pub is_older: bool,
}

/// What a Kafka client wants to do in its transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransactionUse {
    /// Add partitions or a group.
    Extend,
    /// Store records in a partition.
    Produce(TopicPartition),
    /// Store offsets of a group.
    CommitOffsets(GroupName),
    End(TransactionOutcome),
}

/// A transactional id, with or without a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionalIdView {
    pub id: TransactionalId,
    /// The producer of its open or next transaction, as partitions know it.
    pub producer: Producer,
    /// The time-out of its transactions.
    pub timeout_ms: u64,
    /// The open or ending transaction.
    pub open: Option<TransactionView>,
    /// The outcome of the last transaction since the producer started.
    pub last_outcome: Option<TransactionOutcome>,
}

impl<T> TransactionStep<T> {
    /// Maps the result, and keeps the effects.
    pub fn map<U>(self, map: impl FnOnce(T) -> U) -> TransactionStep<U> {
        let Self { result, records, markers, completed, counts } = self;
        TransactionStep { result: map(result), records, markers, completed, counts }
    }
}

impl AddAssign for TransactionCounts {
    fn add_assign(&mut self, more: Self) {
        self.begun += more.begun;
        self.committed += more.committed;
        self.aborted += more.aborted;
        self.timed_out += more.timed_out;
    }
}

impl Participants {
    pub fn len(&self) -> usize {
        self.partitions.len() + self.groups.len()
    }

    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty() && self.groups.is_empty()
    }

    /// Returns the approximate size of the participants.
    pub(super) fn size_bytes(&self) -> usize {
        let groups = self.groups.iter().map(|group| group.as_str().len());
        self.partitions.len() * size_of::<TopicPartition>() + groups.sum::<usize>()
    }

    pub(super) fn contains_all(&self, others: &Self) -> bool {
        self.partitions.is_superset(&others.partitions) && self.groups.is_superset(&others.groups)
    }

    pub(super) fn add_all(&mut self, others: &Self) {
        self.partitions.extend(&others.partitions);
        self.groups.extend(others.groups.iter().cloned());
    }

    pub(super) fn remove_all(&mut self, others: &Self) {
        for partition in &others.partitions {
            self.partitions.remove(partition);
        }
        for group in &others.groups {
            self.groups.remove(group);
        }
    }

    /// Adds the common participants of `these` and `others`.
    pub(super) fn add_among(&mut self, these: &Self, others: &Self) {
        self.partitions.extend(others.partitions.intersection(&these.partitions));
        self.groups.extend(others.groups.intersection(&these.groups).cloned());
    }
}
