//! Topics: create, list, describe, alter, delete, truncate, compact.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use levada_access_control::TallyKind;
use levada_engine_errors::TopicError;
use levada_metadata::topic_modules;
use levada_model::{
    CollectTree, Denied, NodeId, Offset, Operation, PartitionIndex, Principal, Resource, TopicId, TopicName,
};
use levada_threads::{boxed, join_all};
use levada_topic_catalog::Topic;
use serde_json::Value;

use crate::background::compaction::{CompactedTopic, PartitionCompaction};
use crate::engine::Engine;
use crate::topics::{
    AlterTopic, CreateTopic, PartitionDescription, TopicDescription, TopicPage, Truncated, describe, inspect,
    inspect_partitions, try_catch_up,
};

impl Engine {
    /// Creates a topic, durably.
    #[boxed]
    pub async fn create_topic(&self, who: &Principal, new: CreateTopic) -> Result<TopicDescription, TopicError> {
        self.create_topic_on(who, new, Vec::new()).await
    }

    /// Creates a topic with the replicas of each partition. Without any, they are chosen by load and rack.
    #[boxed]
    pub async fn create_topic_on(
        &self,
        who: &Principal,
        new: CreateTopic,
        assignments: Vec<Vec<NodeId>>,
    ) -> Result<TopicDescription, TopicError> {
        self.authorize_creation(who, &new)?;
        let topic = self.parts.topics.create_topic(who, new, assignments).await?;
        self.parts.topics.wait_for_other_nodes().await;
        Ok(describe(&self.parts.context, &topic))
    }

    /// Checks whether [`create_topic`](Self::create_topic) would succeed, and changes nothing.
    #[boxed]
    pub async fn check_new_topic(&self, who: &Principal, new: CreateTopic) -> Result<(), TopicError> {
        self.authorize_creation(who, &new)?;
        self.parts.topics.check_new_topic(who, new).await
    }

    /// Describes a topic. A missing one is created first, if the first produce would create it.
    #[boxed]
    pub async fn describe_or_create_topic(
        &self,
        who: &Principal,
        name: &TopicName,
    ) -> Result<TopicDescription, TopicError> {
        match self.describe_topic(who, name) {
            Err(TopicError::NotFound(name)) if self.creates_topics() => {
                let new = CreateTopic { name, partitions: self.num_partitions(), config: BTreeMap::new() };
                self.authorize_creation(who, &new)?;
                Ok(describe(&self.parts.context, &*self.parts.topics.ensure_topic(who, new).await?))
            }
            described => described,
        }
    }

    /// Whether the first produce to a topic creates it.
    pub fn creates_topics(&self) -> bool {
        self.parts.writer.auto_create_topics
    }

    /// The number of partitions of such a topic.
    pub fn num_partitions(&self) -> u32 {
        self.parts.writer.num_partitions
    }

    /// The `retention.ms` that the operator has chosen for new topics.
    pub fn default_retention_ms(&self) -> Option<i64> {
        self.parts.context.default_retention_ms
    }

    /// Lists at most `limit` topics whose names come after `after`, including internal ones, without those that `who`
    /// may not see. Like [`describe_topic`](Self::describe_topic), it asks no other node.
    pub fn list_topics(
        &self,
        who: &Principal,
        after: Option<&TopicName>,
        limit: usize,
    ) -> Result<TopicPage, TopicError> {
        self.check_login(who)?;
        let (topics, next_after) = self.page_of_topics(who, after, limit);
        Ok(TopicPage { topics: topics.iter().map(|topic| describe(&self.parts.context, topic)).collect(), next_after })
    }

    /// Works like [`list_topics`](Self::list_topics), with the descriptions of [`inspect_topic`](Self::inspect_topic).
    #[boxed]
    pub async fn inspect_topics(&self, who: &Principal, after: Option<&TopicName>, limit: usize) -> TopicPage {
        try_catch_up(&self.parts.context).await;
        let (topics, next_after) = self.page_of_topics(who, after, limit);
        let topics = join_all(topics.into_iter().map(|topic| inspect(&self.parts.context, topic)));
        TopicPage { topics: topics.await, next_after }
    }

    /// Returns only the partitions of [`inspect_topics`](Self::inspect_topics), for all wanted topics. They cost much
    /// less than the settings.
    #[boxed]
    pub async fn inspect_partitions(
        &self,
        who: &Principal,
        is_wanted: &(dyn Fn(&TopicName) -> bool + Sync),
    ) -> BTreeMap<TopicName, Vec<PartitionDescription>> {
        try_catch_up(&self.parts.context).await;
        let (mut topics, _) = self.page_of_topics(who, None, usize::MAX);
        topics.retain(|topic| is_wanted(topic.name()));
        let partitions = join_all(topics.iter().map(|topic| inspect_partitions(&self.parts.context, topic))).await;
        topics.iter().map(|topic| topic.name().clone()).zip(partitions).collect_tree()
    }

    fn page_of_topics(
        &self,
        who: &Principal,
        after: Option<&TopicName>,
        limit: usize,
    ) -> (Vec<Arc<Topic>>, Option<TopicName>) {
        let all = self.parts.context.catalog.topics();
        let mut visible = all.after(after).filter(|topic| self.sees_topic(who, topic.name()));
        let topics: Vec<_> = visible.by_ref().take(limit).cloned().collect();
        let next_after = visible.next().and(topics.last()).map(|last| last.name().clone());
        (topics, next_after)
    }

    /// Describes a topic with the newest metadata and the marks of its leaders, as far as the other nodes answer.
    #[boxed]
    pub async fn inspect_topic(&self, who: &Principal, name: &TopicName) -> Result<TopicDescription, TopicError> {
        let context = &self.parts.context;
        context.authorize(who, Operation::Describe, Resource::Topic(name))?;
        try_catch_up(context).await;
        Ok(inspect(context, context.existing_topic(name).await?).await)
    }

    /// Describes a topic without asking another node. The marks of partitions that other nodes lead can be old.
    pub fn describe_topic(&self, who: &Principal, name: &TopicName) -> Result<TopicDescription, TopicError> {
        self.authorize(who, Operation::Describe, Resource::Topic(name))?;
        let topic = self.parts.context.catalog.get(name).ok_or_else(|| TopicError::NotFound(name.clone()))?;
        Ok(describe(&self.parts.context, &topic))
    }

    /// What the schemas of a topic do not do, although its users may expect it. Nothing if `who` may not see the topic.
    #[boxed]
    pub async fn schema_notes(&self, who: &Principal, name: &TopicName) -> Vec<String> {
        let context = &self.parts.context;
        let Some(topic) = context.catalog.get(name) else { return Vec::new() };
        if !self.sees_topic(who, name) {
            return Vec::new();
        }
        context.schemas.notes(who, name, &topic.state_full().config).await
    }

    /// The name of a topic; `None` if it does not exist, was deleted, or `who` may not see it.
    pub fn topic_name(&self, who: &Principal, id: TopicId) -> Option<TopicName> {
        let topic = self.parts.context.catalog.topics().by_id(id).cloned()?;
        self.sees_topic(who, topic.name()).then(|| topic.name().clone())
    }

    /// Changes a topic, durably.
    #[boxed]
    pub async fn alter_topic(
        &self,
        who: &Principal,
        name: &TopicName,
        change: AlterTopic,
    ) -> Result<TopicDescription, TopicError> {
        self.authorize_change(who, name, &change)?;
        let topic = self.parts.topics.alter_topic(who, name, change).await?;
        self.parts.topics.wait_for_other_nodes().await;
        Ok(inspect(&self.parts.context, topic).await)
    }

    /// Checks whether [`alter_topic`](Self::alter_topic) would succeed, and changes nothing.
    #[boxed]
    pub async fn check_topic_change(
        &self,
        who: &Principal,
        name: &TopicName,
        change: AlterTopic,
    ) -> Result<(), TopicError> {
        self.authorize_change(who, name, &change)?;
        self.parts.topics.check_change(who, name, &change).await
    }

    /// Deletes a topic with all its records.
    #[boxed]
    pub async fn delete_topic(&self, who: &Principal, name: &TopicName) -> Result<(), TopicError> {
        self.delete_topic_if(who, name, None).await
    }

    /// Works like `delete_topic`, but with `if_version` only while the topic has this id and version.
    #[boxed]
    pub async fn delete_topic_if(
        &self,
        who: &Principal,
        name: &TopicName,
        if_version: Option<(TopicId, u64)>,
    ) -> Result<(), TopicError> {
        self.parts.topics.delete_for(who, name, if_version).await
    }

    /// Deletes the records before these offsets.
    ///
    /// # Errors
    /// See [`TopicError`]. All partitions are checked before one is changed.
    #[boxed]
    pub async fn truncate_topic(
        &self,
        who: &Principal,
        name: &TopicName,
        offsets: Vec<(PartitionIndex, Offset)>,
    ) -> Result<Vec<Truncated>, TopicError> {
        self.authorize(who, Operation::Delete, Resource::Topic(name))?;
        refuse_internal(name)?;
        self.parts.context.existing_topic(name).await?;
        self.parts.context.metadata.image().check_unmirrored(name)?;
        let truncated = self.parts.topics.truncate_topic(name, offsets).await?;
        self.parts.context.access.audit(TallyKind::Change, who, "truncate topic", name.as_str());
        Ok(truncated)
    }

    /// Compacts a topic now: rolls its active segments, and compacts also what is clean. Waits at most `wait` for the
    /// result; the passes continue after that, also if the future is dropped. Requests share a pass that has not begun.
    /// Partitions that are dropped meanwhile are left out.
    ///
    /// With `accept_loss`, damaged records are replaced by a gap instead of failing the pass. Without a copy of the
    /// file, this is the only remedy. So it is also allowed for the broker's own topics, which clients otherwise cannot
    /// compact.
    ///
    /// # Errors
    /// See [`TopicError`]; [`TopicError::CompactionFailed`] or [`TopicError::Damaged`] if a partition could not be
    /// compacted (others may be).
    #[boxed]
    pub async fn compact_topic(
        &self,
        who: &Principal,
        name: &TopicName,
        wait: Duration,
        accept_loss: bool,
    ) -> Result<CompactedTopic, TopicError> {
        self.authorize(who, Operation::Alter, Resource::Topic(name))?;
        if !accept_loss {
            refuse_internal(name)?;
        }
        let compacted = self.parts.compaction.compact_everywhere(name, wait, accept_loss).await;
        if accept_loss {
            // Also after an error, because another replica may have made its gap.
            self.parts.topics.note_mirror_loss(name).await?;
        }
        let compacted = compacted?;
        let action = if accept_loss { "compact topic, accepting loss" } else { "compact topic" };
        self.parts.context.access.audit(TallyKind::Change, who, action, name.as_str());
        Ok(compacted)
    }

    /// How far the partitions of a topic are compacted, by number; empty if the topic is not compacted.
    #[boxed]
    pub async fn topic_compaction(
        &self,
        who: &Principal,
        name: &TopicName,
    ) -> Result<Vec<(PartitionIndex, PartitionCompaction)>, TopicError> {
        self.authorize(who, Operation::Describe, Resource::Topic(name))?;
        self.parts.compaction.states_at_leaders(name).await
    }

    fn authorize_creation(&self, who: &Principal, new: &CreateTopic) -> Result<(), TopicError> {
        self.authorize(who, Operation::Create, Resource::Topic(&new.name))?;
        self.authorize_modules(who, &new.config)?;
        self.authorize_decoding(who, &BTreeMap::new(), &new.config)?;
        if new.name.is_internal() { Err(TopicError::Reserved(new.name.clone())) } else { Ok(()) }
    }

    fn authorize_change(&self, who: &Principal, name: &TopicName, change: &AlterTopic) -> Result<(), TopicError> {
        self.authorize(who, Operation::Alter, Resource::Topic(name))?;
        let topic = self.parts.context.metadata.image().topics.get(name).map(|topic| topic.config.clone());
        let old = topic.unwrap_or_default();
        let mut config = old.clone();
        config
            .extend(change.config.iter().map(|(setting, value)| (setting.clone(), value.clone().unwrap_or_default())));
        self.authorize_modules(who, &config)?;
        self.authorize_decoding(who, &old, &config)?;
        refuse_internal(name)
    }

    /// Authorizes `schema.decode=any`, with which readers could learn every schema from frames that they write.
    fn authorize_decoding(
        &self,
        who: &Principal,
        old: &BTreeMap<String, Value>,
        new: &BTreeMap<String, Value>,
    ) -> Result<(), Denied> {
        let [was_any, is_any] = [old, new].map(|set| set.get("schema.decode").is_some_and(|value| value == "any"));
        if is_any && !was_any { self.authorize(who, Operation::Alter, Resource::Cluster) } else { Ok(()) }
    }

    fn authorize_modules(&self, who: &Principal, config: &BTreeMap<String, Value>) -> Result<(), Denied> {
        topic_modules(config)
            .try_for_each(|(_, module)| self.authorize(who, Operation::Read, Resource::Module(&module.name)))
    }
}

/// Clients cannot change the broker's own topics.
fn refuse_internal(name: &TopicName) -> Result<(), TopicError> {
    if name.is_internal() { Err(TopicError::Internal(name.clone())) } else { Ok(()) }
}
