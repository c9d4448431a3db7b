//! The appends that a node keeps for a partition until they have results, and the producers with which it numbers those
//! of clients that have none, so that it can repeat them at a new leader.
//!
//! A log remembers only the last few batches of a producer. So each producer has one append under way, and a partition
//! gets as many producers as it has appends at the same time. Not here: how appends reach the leader (`outbox`), and
//! how a log recognizes repeats (`levada_log`).

use std::collections::VecDeque;

use bytes::Bytes;
use levada_engine_errors::ClusterError;
use levada_log::node_producer_id;
use levada_model::{LeaderEpoch, ProducerEpoch, ProducerId, Sequence};
use levada_partition::{AppendResults, PendingAppend};
use levada_threads::random_id;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::messages::AppendOptions;

/// The appends of one partition that have no result yet.
#[derive(Default)]
pub(crate) struct Outbox {
    pub(crate) waiting: VecDeque<QueuedAppend>,
    /// The number of appends, including those that the task has taken. The task runs while there are any.
    pub(crate) count: usize,
    pub(crate) size_bytes: usize,
    /// How many of them no leader on this node has. No later append may overtake these.
    pub(crate) unsent: usize,
    /// The epoch in which a leader on this node got the others.
    pub(crate) local_epoch: LeaderEpoch,
    pub(crate) idle_producers: IdleProducers,
}

pub(crate) struct QueuedAppend {
    pub(crate) options: AppendOptions,
    pub(crate) bytes: Bytes,
    pub(crate) batches: usize,
    /// Whether the log recognizes a repeat.
    pub(crate) is_idempotent: bool,
    /// The producer of its batch, if this node has numbered it.
    pub(crate) producer: Option<NodeProducer>,
    pub(crate) deadline: Instant,
    /// The append's attempt at the leader on this node.
    pub(crate) pending: Option<PendingAppend>,
    /// Whether it counts as unsent.
    pub(crate) is_unsent: bool,
    /// The error of an earlier try that may have stored it.
    pub(crate) doubt: Option<ClusterError>,
    pub(crate) reply: oneshot::Sender<AppendResults>,
}

/// The id of a producer, and the sequence of its next append. The sequence counts appends, not records.
#[derive(Debug)]
pub(crate) struct NodeProducer {
    id: ProducerId,
    sequence: Sequence,
}

/// The producers of one partition that have no append under way.
#[derive(Default)]
pub(crate) struct IdleProducers(Vec<NodeProducer>);

impl NodeProducer {
    pub(crate) fn numbers(&self) -> (ProducerId, ProducerEpoch, Sequence) {
        (self.id, ProducerEpoch(0), self.sequence)
    }
}

impl IdleProducers {
    /// The producer that was used last, or a new one. Its id is random, so that no write waits for the controller.
    pub(crate) fn take(&mut self) -> NodeProducer {
        self.0.pop().unwrap_or_else(|| {
            let (high, low) = random_id().as_u64_pair();
            NodeProducer { id: node_producer_id(high ^ low), sequence: Sequence(0) }
        })
    }

    /// Takes a producer back after its append, whatever the result was. A producer ends with its last sequence.
    pub(crate) fn put_back(&mut self, NodeProducer { id, sequence }: NodeProducer) {
        if let Some(next) = sequence.0.checked_add(1) {
            self.0.push(NodeProducer { id, sequence: Sequence(next) });
        }
    }
}
