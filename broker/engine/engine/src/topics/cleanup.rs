//! What a node proposes after it has reconciled a topic: that a deletion is finished, and that empty retiring
//! partitions are dropped.

use std::sync::Arc;

use levada_engine_errors::OpenError;
use levada_membership::MetadataError;
use levada_metadata::Command;
use levada_model::{TopicId, TopicName};
use levada_partition::{Partition, StopReason};

use super::TopicChanges;

impl TopicChanges {
    /// Makes a topic match the metadata, and drops its empty retiring partitions that this node leads. The caller has
    /// begun a change.
    ///
    /// # Errors
    /// When the topic does not match the image. Failures after that are logged: a later call tries again.
    pub(crate) async fn reconcile(self: &Arc<Self>, name: &TopicName) -> Result<(), OpenError> {
        let metadata = &self.context.metadata;
        for id in self.follow_topic(name).await? {
            // Any node could report it. One that is away finds an unknown directory at its next start.
            if metadata.controller() == Some(metadata.node())
                && let Err(error) = metadata
                    .propose_if(Command::ForgetDeletion { id }, &|image| image.deletions.contains_key(&id))
                    .await
            {
                tracing::warn!(topic = %name, %error, "the deletion is finished later");
            }
        }
        self.drop_empty(name).await;
        Ok(())
    }

    async fn follow_topic(self: &Arc<Self>, name: &TopicName) -> Result<Vec<TopicId>, OpenError> {
        let name = name.clone();
        self.blocking(move |this| this.reconciler.follow(&name)).await
    }

    async fn drop_empty(self: &Arc<Self>, name: &TopicName) {
        let is_retiring = self.context.catalog.get(name).is_some_and(|topic| topic.state().has_retiring());
        if !is_retiring || self.context.directory.fenced().is_some() {
            return;
        }
        // A caller and the reconciler's task both come here. The second finds nothing left to propose.
        let _dropping = self.dropping.lock().await;
        let topic = name.clone();
        let Some((command, empty)) = self.blocking(move |this| this.stop_empty(topic)).await else { return };
        let proposed = self.context.metadata.propose(command).await;
        if let Err(error) = self.follow_topic(name).await {
            self.context.directory.fence(&error);
            tracing::warn!(topic = %name, %error, "partitions that were dropped may stay until the next start");
        }
        match proposed {
            Ok(_) => (),
            // Another command was first.
            Err(MetadataError::Refused(_)) => empty.iter().for_each(|partition| partition.cancel_dropping()),
            // They stay stopped: the command may still be applied.
            Err(error) => tracing::warn!(topic = %name, %error, "its empty partitions could not be dropped"),
        }
    }

    /// Stops the retiring partitions that can be dropped, and returns them with the command for that. Blocks.
    fn stop_empty(&self, name: TopicName) -> Option<(Command, Vec<Arc<Partition>>)> {
        let _lock = self.reconciler.lock(&name);
        let state = self.context.catalog.get(&name)?.state_full();
        let retiring = state.partitions[state.active_count as usize..].iter().flatten();
        // Only from the end: Kafka's clients need partition numbers without gaps.
        let empty: Vec<_> =
            retiring.rev().map_while(|handle| handle.leading().filter(|replica| stop_if_empty(replica))).collect();
        let ends = empty.iter().map(|replica| (replica.index(), replica.leader_epoch(), replica.log_end())).collect();
        (!empty.is_empty()).then_some((Command::DropPartitions { name, id: state.image.id, ends }, empty))
    }
}

/// Stops a retiring partition, if it holds nothing.
fn stop_if_empty(partition: &Partition) -> bool {
    if !partition.is_available() || partition.appends_in().is_none() || partition.log_start() != partition.log_end() {
        return false;
    }
    // Appends may still have come until it accepts nothing at all.
    partition.stop_appends(StopReason::Dropping);
    let is_empty = partition.log_start() == partition.log_end();
    if !is_empty {
        partition.cancel_dropping();
    }
    is_empty
}
