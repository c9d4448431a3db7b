//! Why the cluster cannot serve a request now. Partitions, coordinators and the metadata all report this one error, so
//! that each protocol translates it once.

use std::fmt::Display;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{NodeId, PartitionIndex};

/// The cluster cannot serve a request now; a retry can succeed.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[error("{message}")]
pub struct ClusterError {
    pub cause: ClusterCause,
    /// Whether the request may have had its effect, or may still have it.
    pub possible: bool,
    /// What happened, where, and what to do.
    pub message: Arc<str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClusterCause {
    /// No replica that has all committed records is alive.
    NoLeader,
    /// The node does not lead the partition, or not any more.
    LeaderMoved,
    /// The leader does not know yet how far its log is committed.
    LeaderSettling,
    /// Fewer replicas are in sync than `min.insync.replicas`.
    NotEnoughReplicas,
    /// No majority of the voters answers.
    NoQuorum,
    /// The node that has to answer did not.
    NodeUnreachable,
}

impl ClusterError {
    /// An error of a request that had no effect.
    pub fn new(cause: ClusterCause, message: String) -> Self {
        Self { cause, possible: false, message: message.into() }
    }

    /// The partition has no leader. The message names the command that shows which nodes to start.
    pub fn no_leader(partition: PartitionIndex) -> Self {
        let message = format!(
            "partition {partition} has no leader, because no replica with all its records is alive; \
             `levada cluster describe` shows which nodes to start"
        );
        Self::new(ClusterCause::NoLeader, message)
    }

    /// The request has reached a node that does not lead the partition, or not any more.
    pub fn leader_moved(partition: PartitionIndex) -> Self {
        Self::new(ClusterCause::LeaderMoved, format!("the leader of partition {partition} has changed; try again"))
    }

    /// The leader of the partition waits for its followers, to learn how far its log is committed.
    pub fn leader_settling(partition: PartitionIndex) -> Self {
        let message = format!("the leader of partition {partition} waits for its followers; try again");
        Self::new(ClusterCause::LeaderSettling, message)
    }

    /// A [`ClusterCause::LeaderSettling`] during the search for an earlier attempt of a request.
    pub fn not_final(partition: PartitionIndex) -> Self {
        let message = format!(
            "partition {partition} may have an earlier attempt of this request; to find out, its leader waits for its followers \
             or the controller; try again"
        );
        Self::new(ClusterCause::LeaderSettling, message)
    }

    /// The partition has `in_sync` replicas in sync, and `min.insync.replicas` is `needed`.
    pub fn not_enough_replicas(partition: PartitionIndex, in_sync: usize, needed: usize) -> Self {
        let message = format!(
            "{in_sync} replicas of partition {partition} are in sync, min.insync.replicas is {needed}; \
             `levada cluster describe` shows which nodes are missing"
        );
        Self::new(ClusterCause::NotEnoughReplicas, message)
    }

    /// The node did not answer a call. The message ends with `reason`.
    pub fn unreachable(node: NodeId, reason: &dyn Display) -> Self {
        Self::new(ClusterCause::NodeUnreachable, format!("node {node} cannot be reached: {reason}"))
    }

    /// Marks this error as having a possible effect if `possible` is true. An earlier mark stays.
    #[must_use]
    pub fn or_possible(self, possible: bool) -> Self {
        Self { possible: self.possible || possible, ..self }
    }
}
