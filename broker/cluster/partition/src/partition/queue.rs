//! Accepted appends that wait for the partition's owner. Their number and bytes are limited.

use std::collections::VecDeque;

use levada_log::{BatchBuf, SequenceCheck};
use levada_model::{ClusterError, LeaderEpoch, MemoryBudget, Offset, PartitionIndex, Timestamp, limits};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::conflicts::Conflicts;
use crate::{FenceError, PartitionError};

/// Batches to append, one after another, to one partition.
#[derive(Debug)]
pub struct NewAppend {
    /// The batches. An append without any only waits for earlier appends.
    pub batches: Vec<BatchBuf>,
    /// How to judge the sequences of those that have a producer id.
    pub check: SequenceCheck,
    /// Store the first only if this is the next offset, or no record from there on is one of the `conflicts`.
    pub expected_offset: Option<Offset>,
    /// The records that make the append fail. It has no effect without an `expected_offset`.
    pub conflicts: Conflicts,
    /// Whether one of the records has no key, so that a compacted log cannot store it.
    pub keyless: bool,
    /// When the results are sent.
    pub acks: Acks,
    /// Store only while this replica leads in this epoch.
    pub leader_epoch: Option<LeaderEpoch>,
    /// Whether the append waits a moment for an append to another partition, so that both share a sync.
    pub waits_for_next: bool,
}

/// When a produce returns (Kafka's `acks`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Acks {
    /// When all in-sync replicas have the records, and there are at least `min.insync.replicas`.
    #[default]
    All,
    /// When the leader has them as durably as the topic requires.
    Leader,
    /// Immediately.
    None,
}

impl NewAppend {
    /// An append without conditions, whose records have keys. Its results are sent when it is committed.
    pub fn new(batches: Vec<BatchBuf>, check: SequenceCheck) -> Self {
        Self {
            batches,
            check,
            expected_offset: None,
            conflicts: Conflicts::All,
            keyless: false,
            acks: Acks::All,
            leader_epoch: None,
            waits_for_next: false,
        }
    }

    /// Whether the append ends transactions.
    pub fn is_end(&self) -> bool {
        self.check == SequenceCheck::Marker
    }

    /// Whether the append has records of a transaction, or its end.
    pub(crate) fn is_transactional(&self) -> bool {
        self.batches.iter().any(|batch| batch.header().is_transactional())
    }

    /// Whether the append has no new records, so that a retiring partition accepts it.
    pub fn is_without_records(&self) -> bool {
        self.is_end() || self.batches.is_empty()
    }
}

/// Where a batch is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppendResult {
    /// The offset of the batch's first record.
    pub base_offset: Offset,
    /// The broker's time of the append; of a duplicate, the largest timestamp of the first one's records.
    pub appended_at: Timestamp,
    /// Whether the broker's time is its records' time.
    pub append_time: bool,
    /// Whether an earlier append had stored the batch.
    pub duplicate: bool,
}

/// One result for each batch of an append. After the first error nothing more of the append is stored.
pub type AppendResults = Vec<Result<AppendResult, PartitionError>>;

/// An append that the partition's owner has accepted. It is stored even if this is dropped.
#[derive(Debug)]
pub struct PendingAppend {
    results: oneshot::Receiver<AppendResults>,
    batches: usize,
}

impl PendingAppend {
    /// Waits until every batch is committed or rejected. Returns one result for each.
    pub async fn results(self) -> AppendResults {
        self.results.await.unwrap_or_else(|_| {
            let reason = "the owner of the partition panicked".into();
            vec![Err(PartitionError::Fenced(FenceError { reason, possible: true })); self.batches]
        })
    }

    /// Waits until an append of one batch is committed or rejected.
    pub async fn result(self) -> Result<AppendResult, PartitionError> {
        self.results().await.pop().expect("one result a batch")
    }
}

impl From<AppendResult> for PendingAppend {
    /// An append whose result is known.
    fn from(result: AppendResult) -> Self {
        let (reply, results) = oneshot::channel();
        reply.send(vec![Ok(result)]).expect("the receiver is here");
        Self { results, batches: 1 }
    }
}

/// An append that waits for the owner.
#[derive(Debug)]
pub(crate) struct Pending {
    pub(crate) append: NewAppend,
    pub(crate) size_bytes: usize,
    /// The number of offsets that the append needs.
    pub(crate) offsets: u64,
    pub(crate) accepted_at: Instant,
    pub(crate) reply: oneshot::Sender<AppendResults>,
}

impl Pending {
    pub(crate) fn new(append: NewAppend) -> (Self, PendingAppend) {
        let (reply, results) = oneshot::channel();
        let pending = PendingAppend { results, batches: append.batches.len() };
        let size_bytes = append.batches.iter().map(|batch| batch.header().size_bytes).sum();
        let offsets = append.batches.iter().map(|batch| u64::from(batch.header().last_offset_delta) + 1).sum();
        (Self { append, size_bytes, offsets, accepted_at: Instant::now(), reply }, pending)
    }

    /// Sends the same error for each batch.
    pub(crate) fn reject(self, error: &PartitionError) {
        // The client may have disconnected.
        drop(self.reply.send(vec![Err(error.clone()); self.append.batches.len()]));
    }
}

/// The appends that wait for one partition's owner.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    waiting: VecDeque<Pending>,
    size_bytes: usize,
    offsets: u64,
    has_transaction: bool,
    has_search: bool,
    /// Whether a thread stores the appends, or is scheduled to.
    pub(crate) has_owner: bool,
    /// Why no more appends are accepted.
    pub(crate) stopped: Option<StopReason>,
}

/// Why a partition accepts no more appends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopReason {
    /// The engine is closing.
    Closing,
    /// The partition's topic was deleted.
    Deleted,
    /// The partition is retiring: it accepts only the ends of transactions, and the batches of Kafka producers.
    Retiring,
    /// The partition is retired and empty, and will be deleted.
    Dropping,
    /// This node gives up its replica.
    Moved,
}

impl StopReason {
    pub(crate) fn error(self, partition: PartitionIndex) -> PartitionError {
        match self {
            Self::Closing => PartitionError::Closing,
            Self::Moved => ClusterError::leader_moved(partition).into(),
            Self::Deleted => PartitionError::TopicDeleted,
            Self::Retiring | Self::Dropping => PartitionError::Retiring(partition),
        }
    }
}

impl Queue {
    /// Adds an append, or returns it if too many wait. An empty queue accepts an append of any size.
    pub(crate) fn push(&mut self, pending: Pending) -> Result<(), Pending> {
        let full = self.waiting.len() >= limits::PARTITION_QUEUE_APPENDS_MAX
            || self.size_bytes + pending.size_bytes > MemoryBudget::PartitionQueue.bytes();
        if full && !self.waiting.is_empty() {
            return Err(pending);
        }
        self.size_bytes += pending.size_bytes;
        self.offsets += pending.offsets;
        self.has_transaction |= pending.append.is_transactional();
        self.has_search |= !pending.append.conflicts.is_all();
        self.waiting.push_back(pending);
        Ok(())
    }

    /// Whether one more append is accepted, if it has at most half of the bytes.
    pub(crate) fn has_room(&self) -> bool {
        self.waiting.len() < limits::PARTITION_QUEUE_APPENDS_MAX
            && self.size_bytes <= MemoryBudget::PartitionQueue.bytes() / 2
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Bytes and offsets of all waiting appends.
    pub(crate) fn extent(&self) -> (usize, u64) {
        (self.size_bytes, self.offsets)
    }

    /// Whether the queue has appends, and all of them wait for another one.
    pub(crate) fn waits_for_next(&self) -> bool {
        !self.waiting.is_empty() && self.waiting.iter().all(|queued| queued.append.waits_for_next)
    }

    /// Whether a waiting append belongs to a transaction.
    pub(crate) fn has_transaction(&self) -> bool {
        self.has_transaction
    }

    /// Whether a waiting append searches the log for its keys.
    pub(crate) fn has_search(&self) -> bool {
        self.has_search
    }

    /// Removes all waiting appends. If there are none, the queue has no owner from now on.
    pub(crate) fn take_group(&mut self) -> Option<VecDeque<Pending>> {
        if self.waiting.is_empty() {
            self.has_owner = false;
            return None;
        }
        (self.size_bytes, self.offsets, self.has_transaction) = (0, 0, false);
        self.has_search = false;
        Some(std::mem::take(&mut self.waiting))
    }

    /// Whether appends wait. If not, the queue has no owner from now on.
    pub(crate) fn has_more(&mut self) -> bool {
        self.has_owner = !self.waiting.is_empty();
        self.has_owner
    }

    /// Whether all accepted appends are stored or rejected.
    pub(crate) fn is_idle(&self) -> bool {
        !self.has_owner && self.waiting.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pending(size_bytes: usize) -> Pending {
        let append = NewAppend::new(Vec::new(), SequenceCheck::Producer);
        Pending { size_bytes, ..Pending::new(append).0 }
    }

    #[test]
    fn a_full_queue_returns_the_append() {
        let mut queue = Queue::default();
        for _ in 0..limits::PARTITION_QUEUE_APPENDS_MAX {
            assert!(queue.push(pending(1)).is_ok());
        }
        assert!(queue.push(pending(1)).is_err());
        assert_eq!(queue.take_group().expect("much waits").len(), limits::PARTITION_QUEUE_APPENDS_MAX);
        assert!(queue.push(pending(1)).is_ok());
    }

    #[test]
    fn one_append_always_fits_and_a_second_one_beyond_the_bytes_does_not() {
        let mut queue = Queue::default();
        assert!(queue.push(pending(MemoryBudget::PartitionQueue.bytes() + 1)).is_ok());
        assert!(queue.push(pending(1)).is_err());
    }
}
