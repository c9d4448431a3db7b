//! The appends that a node keeps for a partition until they have results. Not here: how they reach the leader (`outbox`).

use std::collections::VecDeque;

use bytes::Bytes;
use levada_engine_errors::ClusterError;
use levada_model::LeaderEpoch;
use levada_partition::{AppendResults, PendingAppend};
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::messages::AppendOptions;

/// The appends of one partition that have no result yet.
#[derive(Default)]
pub(super) struct Outbox {
    pub(super) waiting: VecDeque<QueuedAppend>,
    /// With those that the task has taken. It runs while there are any.
    pub(super) count: usize,
    pub(super) size_bytes: usize,
    /// How many of them no leader on this node has. No later append may overtake these.
    pub(super) unsent: usize,
    /// The epoch in which a leader on this node got the others.
    pub(super) local_epoch: LeaderEpoch,
}

pub(super) struct QueuedAppend {
    pub(super) options: AppendOptions,
    pub(super) bytes: Bytes,
    pub(super) batches: usize,
    /// Whether the log recognizes a repeat.
    pub(super) is_idempotent: bool,
    pub(super) deadline: Instant,
    /// Its try at the leader on this node.
    pub(super) pending: Option<PendingAppend>,
    /// Whether it counts as unsent.
    pub(super) is_unsent: bool,
    /// The error of an earlier try that may have stored it.
    pub(super) doubt: Option<ClusterError>,
    pub(super) reply: oneshot::Sender<AppendResults>,
}
