//! The types of queues that the coordinators of groups name, because they serve queues too: the arguments and results
//! of calls, and what a node remembers for each queue.
//!
//! Not here: what these calls do (`queues`).

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use levada_coordinator::{
    LockRefusal, MissingRecords, QueueDelivery, QueueRefusal, QueueView, RangeAcknowledgements, ReceiptAcknowledgement,
};
use levada_engine_errors::QueryError;
use levada_extension::TopicPartition;
use levada_model::{GroupName, LockId, PartitionIndex, QueueReceipt};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// How long an outline error is shown. While workers ask, the read is repeated sooner.
const SHOWN_FOR: Duration = Duration::from_mins(1);

/// The result by the rules of queues.
pub(crate) type QueueResult<T> = Result<T, QueueRefusal>;

/// A queue as its coordinator knows it.
#[derive(Serialize, Deserialize)]
pub struct QueueReport {
    /// The state of the queue.
    pub view: QueueView,
    /// Why the queue's dead letters cannot be stored.
    pub(crate) letters_error: Option<String>,
    /// A partition that cannot be read, and why.
    pub(crate) read_error: Option<(TopicPartition, String)>,
    /// Why the queue's worker inside the broker waits.
    pub(crate) worker_wait: Option<String>,
}

/// What a worker says about records that it has received.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcomes {
    Receipts(Vec<ReceiptAcknowledgement>),
    /// The outcomes by ranges of offsets, from the holder of a lock.
    Ranges(LockId, Vec<RangeAcknowledgements>, Vec<MissingRecords>),
}

/// What the coordinator says about [`Outcomes`].
#[derive(Default, Serialize, Deserialize)]
pub struct Refusals {
    pub(crate) receipts: Vec<(QueueReceipt, LockRefusal)>,
    /// The partitions whose ranges had no effect.
    pub(crate) partitions: Vec<TopicPartition>,
    /// The queue's duration of locks.
    pub(crate) lock_ms: u64,
}

/// The result of a receive.
#[derive(Serialize, Deserialize)]
pub struct ReceiveReply {
    pub(crate) refusals: Refusals,
    pub(crate) delivery: QueueDelivery,
    /// A partition that may have records but cannot be read. It is set only if no records were delivered.
    pub(crate) failure: Option<(PartitionIndex, QueryError)>,
}

/// The last failed read of an outline, for each queue that this node coordinates. Kafka's responses have no field for
/// it, and a request that still waits has no response.
#[derive(Default)]
pub(crate) struct OutlineErrors(Mutex<BTreeMap<GroupName, (TopicPartition, String, Instant)>>);

impl OutlineErrors {
    pub(crate) fn add(&self, queue: &GroupName, at: TopicPartition, error: &QueryError) {
        let mut errors = self.0.lock();
        if errors.insert(queue.clone(), (at, error.to_string(), Instant::now())).is_none() {
            tracing::warn!(%queue, topic_id = %at.topic, partition = %at.partition, %error, "a queue cannot read a partition");
            errors.retain(|_, (.., time)| time.elapsed() < SHOWN_FOR);
        }
    }

    /// The partition was read.
    pub(crate) fn remove(&self, queue: &GroupName, at: TopicPartition) {
        let mut errors = self.0.lock();
        if errors.get(queue).is_some_and(|(failed, ..)| *failed == at) {
            errors.remove(queue);
        }
    }

    pub(crate) fn get(&self, queue: &GroupName) -> Option<(TopicPartition, String)> {
        let (at, error, time) = self.0.lock().get(queue)?.clone();
        (time.elapsed() < SHOWN_FOR).then_some((at, error))
    }
}

/// The worker of a queue inside the broker, such as the sender of a webhook. It runs at the coordinator of its queue,
/// and only the worker knows why it asks for no records. Its methods must not block.
pub trait OwnWorker: Send + Sync {
    /// Why the worker takes no records now, and until when, for the field `waiting` of its queue.
    fn waiting(&self) -> Option<String>;

    /// A user has resumed its queue, which ends its waits.
    fn resume(&self);
}

/// The broker's own workers that run on this node.
#[derive(Default)]
pub(crate) struct OwnWorkers(Mutex<BTreeMap<GroupName, Weak<dyn OwnWorker>>>);

impl OwnWorkers {
    pub(crate) fn add(&self, queue: &GroupName, worker: Weak<dyn OwnWorker>) {
        let mut workers = self.0.lock();
        workers.retain(|_, worker| worker.strong_count() > 0);
        workers.insert(queue.clone(), worker);
    }

    pub(crate) fn get(&self, queue: &GroupName) -> Option<Arc<dyn OwnWorker>> {
        self.0.lock().get(queue)?.upgrade()
    }
}
