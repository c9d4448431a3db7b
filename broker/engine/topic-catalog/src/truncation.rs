//! How a leader removes the first records of its partition on request. With a tier, a command raises the log start
//! before any file goes. Not here: waiting for the followers (`queries`).

use std::sync::Arc;

use levada_engine_errors::ClusterError;
use levada_membership::MetadataError;
use levada_metadata::{Command, Image, TierChange, TierEntry};
use levada_model::{Offset, TopicName};
use levada_partition::{FenceError, Partition, PartitionError};
use levada_threads::run_blocking;

use crate::Catalog;
use crate::handle::PartitionHandle;
use crate::messages::Answer;

impl Catalog {
    /// Gives the replicas of a topic on this node the facts of their tiers.
    pub fn follow_tiers(&self, image: &Image, name: &TopicName) {
        if let Some(current) = image.topics.get(name).filter(|topic| image.stored.contains_key(&topic.id))
            && let Some(topic) = self.topics().by_id(current.id)
        {
            topic.state().replicas().for_each(|replica| replica.set_tier(image.tier_facts(current, replica.index())));
        }
    }
}

impl PartitionHandle {
    /// Removes the committed records below an offset.
    ///
    /// # Errors
    /// When a retry can succeed.
    pub(crate) async fn truncate_replica(
        &self,
        replica: Arc<Partition>,
        before: Offset,
    ) -> Result<Answer, ClusterError> {
        let before = before.min(replica.high_watermark());
        match self.raise_start(replica, before).await {
            // An upload has changed the row first, or the topic has just got its tier.
            Ok(start) if start < before => Err(ClusterError::leader_settling(self.index())),
            Err(PartitionError::Cluster(error)) => Err(error),
            result => Ok(Answer::Truncated(result)),
        }
    }

    async fn raise_start(&self, replica: Arc<Partition>, before: Offset) -> Result<Offset, PartitionError> {
        replica.check_available()?;
        let directory = &self.routes.directory;
        if let Some(reason) = directory.fenced()
            && !directory.is_full()
        {
            return Err(PartitionError::Fenced(FenceError { reason, possible: false }));
        }
        self.raise_stored_start(&replica, before).await?;
        run_blocking(move || replica.truncate_front(before)).await.map_err(|error| {
            if error.is_out_of_files() {
                PartitionError::OutOfFiles(self.index())
            } else {
                PartitionError::Fenced(FenceError { reason: directory.fence(&error), possible: true })
            }
        })
    }

    /// Proposes the new start if the partition has a tier, and gives the replica the facts that result.
    async fn raise_stored_start(&self, replica: &Partition, before: Offset) -> Result<(), PartitionError> {
        let image = self.routes.metadata.image();
        let (topic, partition) = replica.key();
        self.follow_tier(replica, &image);
        let Some(row) = image.tier(topic, partition) else { return Ok(()) };
        if !replica.tier().is_tiered {
            return Ok(());
        }
        if before <= row.start.unwrap_or_else(|| replica.local_start()) {
            return Ok(());
        }
        let leader_epoch = replica.leads_in().ok_or_else(|| ClusterError::leader_moved(partition))?;
        let change = TierChange::RaiseStart { start: before };
        let entry = TierEntry { topic, partition, leader_epoch, version: row.version, change };
        self.routes.metadata.propose(Command::ChangeTiers(vec![entry])).await.map_err(|error| match error {
            MetadataError::Cluster(error) => PartitionError::Cluster(error),
            MetadataError::Refused(_) => ClusterError::leader_moved(partition).into(),
            MetadataError::Fenced { error, .. } => PartitionError::Fenced(error),
        })?;
        self.follow_tier(replica, &self.routes.metadata.image());
        Ok(())
    }

    fn follow_tier(&self, replica: &Partition, image: &Image) {
        if image.stored.contains_key(&self.topic_id())
            && let Some((_, topic)) = image.topics.by_id(self.topic_id())
        {
            replica.set_tier(image.tier_facts(topic, self.index()));
        }
    }
}
