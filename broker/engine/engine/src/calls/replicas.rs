//! The replicas of this node, for metrics and for the checks of a simulation.

use levada_replicas::ReplicationStats;

use crate::engine::Engine;

impl Engine {
    /// What replication has done on this node since its start.
    pub fn replication_stats(&self) -> ReplicationStats {
        self.parts.replicas.stats()
    }

    /// All replicas on this node, each with the name of its topic.
    #[cfg(feature = "sim")]
    pub fn local_replicas(&self) -> Vec<(levada_model::TopicName, std::sync::Arc<levada_partition::Partition>)> {
        let mut all = Vec::new();
        for topic in self.parts.context.catalog.topics().iter() {
            all.extend(topic.state().replicas().map(|replica| (topic.name().clone(), replica)));
        }
        all
    }
}
