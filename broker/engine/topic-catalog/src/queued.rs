//! The appends that a node keeps for a partition until they have results. Not here: how they reach the leader
//! (`outbox`).

use std::collections::VecDeque;

use bytes::Bytes;
use levada_engine_errors::ClusterError;
use levada_model::LeaderEpoch;
use levada_partition::{AppendResults, PendingAppend};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::messages::AppendOptions;
use crate::node_producers::{IdleProducers, NodeProducer};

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
