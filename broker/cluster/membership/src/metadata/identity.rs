//! The identity of a data directory. It is stored with the vote and the log, so no crash can separate them.

use std::collections::BTreeMap;

use levada_model::{ClusterId, DirectoryId, Incarnation, NodeId, RegistrationId, limits};
use levada_threads::random_id;
use serde::{Deserialize, Serialize};

use crate::error::NodeFailure;

/// One incarnation. Two copies of a directory can reach the same number, but not the same id.
pub(crate) type IncarnationId = (Incarnation, RegistrationId);

/// The identity of a data directory.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Identity {
    pub(crate) directory: DirectoryId,
    /// The ids of the cluster and the node. `None` until the directory has founded or joined a cluster.
    pub(crate) member: Option<(ClusterId, NodeId)>,
    /// Set until all nodes that found a cluster together have registered.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_founding: bool,
    pub(crate) history: History,
    /// Set for ever when the cluster knows a newer state of this directory.
    pub(crate) is_old_copy: bool,
    /// Where the original of this copy ran. It stays set, or a supervisor would restart the copy until the original is
    /// down for a moment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) original_address: Option<String>,
    #[serde(default)]
    pub(crate) writes: WriteCounts,
    /// The last write that each other node has reported to this one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) seen: BTreeMap<NodeId, WriteId>,
}

/// How many durable writes of the metadata each of the last incarnations has made. A copy of the directory that lacks a
/// vote or an entry has a lower count than the nodes have seen that got the vote or the acknowledgement.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct WriteCounts(BTreeMap<Incarnation, u64>);

/// One durable write of a node's metadata.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct WriteId {
    incarnation: IncarnationId,
    count: u64,
}

/// The last incarnations that a directory has begun, oldest first, whether they have registered or not.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct History(Vec<IncarnationId>);

impl Identity {
    pub(super) fn random() -> Self {
        Self {
            directory: DirectoryId(random_id()),
            member: None,
            is_founding: false,
            history: History::default(),
            is_old_copy: false,
            original_address: None,
            writes: WriteCounts::default(),
            seen: BTreeMap::new(),
        }
    }

    /// Keeps a failure for all later starts if it shows that this directory is a copy. Returns whether it does.
    pub(crate) fn note_copy(&mut self, failure: &NodeFailure) -> bool {
        match failure {
            NodeFailure::OldCopy(_) => self.is_old_copy = true,
            NodeFailure::RunsElsewhere { address, .. } => self.original_address = Some(address.clone()),
            _ => return false,
        }
        true
    }

    /// The failure that [`note_copy`](Self::note_copy) has kept.
    pub(super) fn failure_as_copy(&self) -> Option<NodeFailure> {
        let (_, node) = self.member?;
        match self.original_address.clone() {
            Some(address) => Some(NodeFailure::RejectedCopy { node, address }),
            None => self.is_old_copy.then_some(NodeFailure::OldCopy(node)),
        }
    }

    /// Notes a write that another node has reported. The next own write stores it.
    pub(crate) fn note_write(&mut self, node: NodeId, write: WriteId) {
        let seen = self.seen.entry(node).or_insert(write);
        if (seen.incarnation.0, seen.count) < (write.incarnation.0, write.count) {
            *seen = write;
        }
    }
}

impl WriteCounts {
    /// The last write of the newest incarnation. One that was read at the start may not be synced.
    pub(crate) fn last(&self, history: &History) -> Option<WriteId> {
        let incarnation = history.last()?;
        Some(WriteId { incarnation, count: *self.0.get(&incarnation.0)? })
    }

    /// Whether the write came from another copy of the directory. Only the count of an ended incarnation is final.
    pub(crate) fn lacks(&self, history: &History, write: &WriteId) -> bool {
        let (number, _) = write.incarnation;
        let has_ended = self.0.last_key_value().is_some_and(|(newest, _)| *newest > number);
        has_ended && history.0.contains(&write.incarnation) && self.0.get(&number) < Some(&write.count)
    }

    pub(super) fn add(&mut self, history: &History) {
        *self.0.entry(history.newest().0).or_default() += 1;
        if self.0.len() > limits::REGISTRATIONS_KEPT {
            self.0.pop_first();
        }
    }
}

impl History {
    pub(crate) fn newest(&self) -> IncarnationId {
        self.last().expect("each start begins an incarnation")
    }

    /// Like [`newest`](Self::newest), for a history that another node has sent.
    pub(crate) fn last(&self) -> Option<IncarnationId> {
        self.0.last().copied()
    }

    pub(crate) fn contains(&self, incarnation: &IncarnationId) -> bool {
        self.0.contains(incarnation)
    }

    /// Begins the next incarnation. It must be stored before another node learns of it.
    pub(super) fn raise(&mut self) {
        let next = self.0.last().map_or(1, |(last, _)| last.0 + 1);
        if self.0.len() == limits::REGISTRATIONS_KEPT {
            self.0.remove(0);
        }
        self.0.push((Incarnation(next), RegistrationId(random_id())));
    }

    /// Whether a registration of this node came from another copy of the directory.
    pub(crate) fn lacks(&self, registered: &IncarnationId) -> bool {
        self.0.first().is_some_and(|(oldest, _)| *oldest <= registered.0) && !self.0.contains(registered)
    }
}
