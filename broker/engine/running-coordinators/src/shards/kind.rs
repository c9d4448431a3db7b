//! The differences between the kinds of coordinators: the machine, its topic, and the effects of a step.

use std::sync::Arc;

use levada_coordinator::{CoordinatorRecord, Now, Producer, TransactionOutcome};
use levada_log::{BatchBuf, BatchBuilder, Marker, NewBatch, SequenceCheck, TransactionEnd};
use levada_model::{LeaderEpoch, PartitionIndex, ProducerId, Record, Sequence, Tick, Timestamp, TopicName};
use levada_topic_catalog::Catalog;

use super::ShardSet;
use super::calls::CoordinatorCall;
use super::context::ShardContext;
use super::error::CallError;

/// A kind of coordinators. It must not keep an engine alive, since its tasks would.
pub trait Kind: Send + Sync + Sized + 'static {
    /// The state machine of one partition.
    type Machine: Send + 'static;
    /// The result of a step of the machine.
    type Step<T>;
    /// What requests can wait for, such as a member.
    type Watched: Clone + Ord + Send + Sync + 'static;
    /// The work that follows a step, besides storing it and notifying requests.
    type Effects;
    /// What any node can ask of a coordinator.
    type Call: CoordinatorCall<Self>;
    type Error: CallError;

    /// The name of this kind in log events, and of its calls between nodes.
    const NAME: &'static str;
    /// The partitions of its topic. Their number never changes.
    const PARTITIONS: u32;
    /// Whether the machine needs a tick when topics change.
    const FOLLOWS_TOPICS: bool;

    /// The topic with its state.
    fn topic() -> TopicName;

    /// A machine without state.
    fn machine(&self, partition: PartitionIndex, epoch: LeaderEpoch) -> Self::Machine;

    /// Adds the next record or marker of the log to the state. After an error the state is unchanged.
    ///
    /// # Errors
    /// What is wrong with the record.
    fn replay(machine: &mut Self::Machine, stored: Stored<'_>) -> Result<(), String>;

    /// Ends the replay.
    fn loaded(machine: &mut Self::Machine, now: Now) -> Self::Step<()>;

    /// When the machine needs the next tick.
    fn next_due(machine: &Self::Machine) -> Option<Tick>;

    /// Runs the timers that have ended.
    fn tick(machine: &mut Self::Machine, now: Now, topics: &Catalog) -> Self::Step<()>;

    /// Is called after the node has followed changes of the metadata.
    fn follow_metadata(_set: &Arc<ShardSet<Self>>) {}

    /// Splits the result of a step.
    fn parts<T>(step: Self::Step<T>) -> StepParts<T, Self>;

    /// Starts the effects of a step whose records are in the partition's queue. The shard is locked, so this must be
    /// short.
    fn start_effects(shard: &ShardContext<'_, Self>, effects: Self::Effects);
}

/// The parts of a step's result.
pub struct StepParts<T, K: Kind> {
    /// The result that the caller gets once the step is durable.
    pub(crate) result: T,
    /// Everything that the step changed; `None` if it changed nothing.
    pub(crate) entry: Option<Entry>,
    /// The producer whose commit waits for the entry, if any.
    pub(crate) producer: Option<ProducerId>,
    /// The requests to notify.
    pub(crate) news: Vec<K::Watched>,
    pub(crate) effects: K::Effects,
}

/// A record or marker in the log of a machine.
#[derive(Clone, Copy, Debug)]
pub enum Stored<'a> {
    Record {
        /// The record's transaction, if it is part of one.
        transaction: Option<Producer>,
        /// The record's key; empty if it has none.
        key: &'a [u8],
        value: Option<&'a [u8]>,
    },
    /// The end of a transaction.
    Marker {
        /// The transaction's producer id with the epoch of the marker.
        producer: Producer,
        marker: Marker,
    },
}

/// The records of one step, stored as one batch: all of them or none.
///
/// The machine has checked them, and knows about each producer what the log knows: it has read the same batches, and
/// remembers them for at least as long. If the log nevertheless rejects a batch, or has it already, the caller gets an
/// error, and the machine is loaded again and has the log's state then. So nothing is rejected for ever, as long as no
/// machine stores at each load what the log rejects.
#[derive(Debug)]
pub enum Entry {
    /// Records that count at once.
    Records(Vec<CoordinatorRecord>),
    /// Records that count when their transaction is committed. The log assigns their sequence.
    Transactional {
        /// The transaction's producer id and epoch.
        producer: Producer,
        /// The records to append. Never empty.
        records: Vec<CoordinatorRecord>,
    },
    /// The end of a transaction in this partition.
    Marker {
        /// The transaction's producer id with the epoch of the marker.
        producer: Producer,
        /// The outcome, and the epoch of the coordinator that decided it.
        marker: Marker,
    },
}

impl Entry {
    /// The producer of its transaction, if it belongs to one.
    pub(crate) fn producer(&self) -> Option<ProducerId> {
        match self {
            Self::Records(_) => None,
            Self::Transactional { producer, .. } | Self::Marker { producer, .. } => Some(producer.id),
        }
    }

    /// The batch, and how the log checks its sequence.
    pub fn batch(self, now: Timestamp) -> (BatchBuf, SequenceCheck) {
        let (new, check, records) = match self {
            Self::Marker { producer: Producer { id, epoch }, marker } => {
                return (marker.batch(id, epoch, now), SequenceCheck::Marker);
            }
            Self::Records(records) => (NewBatch::default(), SequenceCheck::Producer, records),
            Self::Transactional { producer: Producer { id, epoch }, records } => {
                let new =
                    NewBatch { producer: Some((id, epoch, Sequence(0))), transactional: true, ..NewBatch::default() };
                (new, SequenceCheck::Assigned, records)
            }
        };
        let mut builder = BatchBuilder::new(new, 0);
        for CoordinatorRecord { key, value } in records {
            builder.push(now, &Record { key: Some(key), value, headers: Vec::new() });
        }
        (builder.finish().expect("a batch without compression does not fail"), check)
    }
}

/// The outcome of a transaction, as the log stores it.
pub(crate) fn transaction_end(outcome: TransactionOutcome) -> TransactionEnd {
    match outcome {
        TransactionOutcome::Commit => TransactionEnd::Commit,
        TransactionOutcome::Abort => TransactionEnd::Abort,
    }
}

/// The outcome of a transaction, from its marker.
pub(crate) fn outcome_of(end: TransactionEnd) -> TransactionOutcome {
    match end {
        TransactionEnd::Commit => TransactionOutcome::Commit,
        TransactionEnd::Abort => TransactionOutcome::Abort,
    }
}
