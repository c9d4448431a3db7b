//! The identity of a data directory. It is stored with the vote and the log, so no crash can separate them.

use levada_model::{ClusterId, DirectoryId, Incarnation, NodeId, RegistrationId, limits};
use levada_partition::random_id;
use serde::{Deserialize, Serialize};

/// One incarnation. Two copies of a directory can reach the same number, but not the same id.
pub(crate) type IncarnationId = (Incarnation, RegistrationId);

/// The identity of a data directory.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Identity {
    pub(crate) directory: DirectoryId,
    /// None until it has founded or joined a cluster.
    pub(crate) member: Option<(ClusterId, NodeId)>,
    pub(crate) history: History,
    /// Set for ever when the cluster knows a newer state of this directory.
    pub(crate) is_old_copy: bool,
}

/// The last incarnations that a directory has begun, oldest first, whether they have registered or not.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct History(Vec<IncarnationId>);

impl Identity {
    pub(super) fn random() -> Self {
        Self { directory: DirectoryId(random_id()), member: None, history: History::default(), is_old_copy: false }
    }
}

impl History {
    pub(crate) fn newest(&self) -> IncarnationId {
        *self.0.last().expect("each start begins an incarnation")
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
