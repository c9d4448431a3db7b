//! The types of queues that the coordinators of groups name, because they serve queues too: the arguments and results
//! of calls, and what a node remembers for each queue.
//!
//! Not here: what these calls do (`queues`).

mod host;
mod outline_errors;
mod own_workers;

use levada_coordinator::{
    LockRefusal, MissingRecords, QueueDelivery, QueueRefusal, QueueView, RangeAcknowledgements, ReceiptAcknowledgement,
};
use levada_engine_errors::QueryError;
use levada_extension::TopicPartition;
use levada_model::{LockId, PartitionIndex, QueueReceipt};
use serde::{Deserialize, Serialize};

pub(crate) use host::NodeHost;
pub(crate) use outline_errors::OutlineErrors;
pub use own_workers::OwnWorker;
pub(crate) use own_workers::OwnWorkers;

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
