//! Queues, for a service that is their worker.

use levada_model::{GroupName, NodeId};
use levada_running_coordinators::{GroupKind, Kind, Queues, index_of};

use super::EngineHandle;

impl EngineHandle {
    /// The queues. Their calls that take a principal check its permissions.
    #[must_use]
    pub fn queues(&self) -> &Queues {
        &self.queues
    }

    /// The node that coordinates the queue of this name, in this node's image.
    #[must_use]
    pub fn queue_coordinator(&self, queue: &GroupName) -> Option<NodeId> {
        let index = index_of::<GroupKind>(queue.as_str());
        self.context.metadata.image().topics.get(&GroupKind::topic())?.partitions.get(index.0 as usize)?.leader
    }
}
