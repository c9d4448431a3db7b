//! The deletion of a topic. Not here: the removal of its files (`reconcile`).

use std::sync::Arc;

use levada_engine_errors::TopicError;
use levada_metadata::Command;
use levada_model::{Operation, Principal, Resource, TopicId, TopicName};
use levada_threads::{boxed, run_blocking, run_to_completion};

use super::TopicChanges;

impl TopicChanges {
    /// Deletes a topic for a client that may do so, and waits until the other nodes know it. With `if_version`, the
    /// topic must have this id and version.
    #[boxed]
    pub async fn delete_for(
        self: &Arc<Self>,
        who: &Principal,
        name: &TopicName,
        if_version: Option<(TopicId, u64)>,
    ) -> Result<(), TopicError> {
        self.context.authorize(who, Operation::Delete, Resource::Topic(name))?;
        if name.is_internal() {
            return Err(TopicError::Internal(name.clone()));
        }
        self.delete_topic(who, name, if_version).await?;
        self.wait_for_other_nodes().await;
        Ok(())
    }

    /// Deletes a topic with all its records, even if the caller stops waiting.
    pub(crate) async fn delete_topic(
        self: &Arc<Self>,
        who: &Principal,
        name: &TopicName,
        if_version: Option<(TopicId, u64)>,
    ) -> Result<(), TopicError> {
        let this = self.clone();
        let who = who.clone();
        let name = name.clone();
        run_to_completion(async move { this.remove(|| this.delete_topic_files(&who, &name, if_version)).await }).await
    }

    async fn delete_topic_files(
        self: &Arc<Self>,
        who: &Principal,
        name: &TopicName,
        if_version: Option<(TopicId, u64)>,
    ) -> Result<(), TopicError> {
        let _change = self.begin_removal().await?;
        if let Some(topic) = self.context.catalog.get(name) {
            run_blocking(move || topic.state().replicas().try_for_each(|replica| replica.check_removable(topic.id())))
                .await?;
        }
        let updates = self.context.metadata.image().updates_for_deleted_topic(name);
        let deleted =
            self.propose(who, Command::DeleteTopic { name: name.clone() }.with_result_updates(updates), |image| {
                if_version.zip(image.topics.get(name)).is_none_or(|(wanted, topic)| wanted == (topic.id, topic.version))
            });
        if !deleted.await? {
            let version = self.context.metadata.image().topics.get(name).map_or(0, |topic| topic.version);
            return Err(TopicError::VersionMismatch { name: name.clone(), version });
        }
        // An error would be that of a new topic of this name, and its creator handles it.
        drop(self.reconcile(name).await);
        Ok(())
    }
}
