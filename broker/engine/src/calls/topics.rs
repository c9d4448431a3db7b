//! Topics: create, list, describe, alter, delete, truncate, compact.

use std::collections::BTreeMap;
use std::time::Duration;

use levada_model::{Offset, Operation, PartitionIndex, Principal, Resource, TopicId, TopicName};
use levada_partition::run_blocking;

use crate::catalog::TO_BE_PARTITIONS;
use crate::compaction::{CompactedTopic, PartitionCompaction};
use crate::engine::Engine;
use crate::error::TopicError;
use crate::topics::{AlterTopic, CreateTopic, TopicDescription, TopicPage, Truncated, describe};

impl Engine {
    /// Creates a topic, durably.
    ///
    /// # Errors
    /// See [`TopicError`].
    pub async fn create_topic(&self, who: &Principal, new: CreateTopic) -> Result<TopicDescription, TopicError> {
        self.authorize_creation(who, &new.name)?;
        let topics = self.parts.topics.clone();
        let topic = run_blocking(move || topics.create_topic(new)).await?;
        Ok(describe(&topic))
    }

    /// Checks whether [`create_topic`](Self::create_topic) would succeed, and changes nothing.
    ///
    /// # Errors
    /// See [`TopicError`].
    pub async fn check_new_topic(&self, who: &Principal, new: CreateTopic) -> Result<(), TopicError> {
        self.authorize_creation(who, &new.name)?;
        let topics = self.parts.topics.clone();
        run_blocking(move || topics.check_new_topic(new)).await
    }

    /// Describes a topic. A missing one is created first, if the first produce would create it.
    ///
    /// # Errors
    /// See [`TopicError`].
    pub async fn describe_or_create_topic(
        &self,
        who: &Principal,
        name: &TopicName,
    ) -> Result<TopicDescription, TopicError> {
        match self.describe_topic(who, name) {
            Err(TopicError::NotFound(name)) if self.creates_topics() => {
                self.authorize_creation(who, &name)?;
                let new = CreateTopic { name, partitions: TO_BE_PARTITIONS, config: BTreeMap::new() };
                Ok(describe(&*self.parts.topics.ensure_topic(new).await?))
            }
            described => described,
        }
    }

    /// Whether the first produce to a topic creates it.
    #[must_use]
    pub fn creates_topics(&self) -> bool {
        self.parts.writer.auto_create_topics
    }

    /// At most `limit` topics whose names come after `after`, including internal ones, without those that `who` may not
    /// see.
    ///
    /// # Errors
    /// See [`TopicError`].
    pub fn list_topics(
        &self,
        who: &Principal,
        after: Option<&TopicName>,
        limit: usize,
    ) -> Result<TopicPage, TopicError> {
        let context = &self.parts.context;
        let all = context.catalog.topics();
        let mut visible = all
            .after(after)
            .filter(|topic| context.authorize(who, Operation::Describe, Resource::Topic(topic.name())).is_ok());
        let topics: Vec<_> = visible.by_ref().take(limit).map(|topic| describe(topic)).collect();
        let next_after = visible.next().and(topics.last()).map(|last| last.name.clone());
        Ok(TopicPage { topics, next_after })
    }

    /// Describes a topic.
    ///
    /// # Errors
    /// See [`TopicError`].
    pub fn describe_topic(&self, who: &Principal, name: &TopicName) -> Result<TopicDescription, TopicError> {
        self.parts.context.authorize(who, Operation::Describe, Resource::Topic(name))?;
        let topic = self.parts.context.catalog.get(name).ok_or_else(|| TopicError::NotFound(name.clone()))?;
        Ok(describe(&topic))
    }

    /// The name of a topic; none if it does not exist, was deleted, or `who` may not see it.
    #[must_use]
    pub fn topic_name(&self, who: &Principal, id: TopicId) -> Option<TopicName> {
        let topic = self.parts.context.catalog.topics().by_id(id).cloned()?;
        let authorized = self.parts.context.authorize(who, Operation::Describe, Resource::Topic(topic.name()));
        authorized.is_ok().then(|| topic.name().clone())
    }

    /// Changes a topic, durably.
    ///
    /// # Errors
    /// See [`TopicError`].
    pub async fn alter_topic(
        &self,
        who: &Principal,
        name: &TopicName,
        change: AlterTopic,
    ) -> Result<TopicDescription, TopicError> {
        self.parts.context.authorize(who, Operation::Alter, Resource::Topic(name))?;
        refuse_internal(name)?;
        let topic = self.parts.topics.alter_topic(name, change).await?;
        Ok(describe(&topic))
    }

    /// Checks whether [`alter_topic`](Self::alter_topic) would succeed, and changes nothing.
    ///
    /// # Errors
    /// See [`TopicError`].
    pub async fn check_topic_change(
        &self,
        who: &Principal,
        name: &TopicName,
        change: AlterTopic,
    ) -> Result<(), TopicError> {
        self.parts.context.authorize(who, Operation::Alter, Resource::Topic(name))?;
        refuse_internal(name)?;
        let (topics, name) = (self.parts.topics.clone(), name.clone());
        run_blocking(move || topics.check_change(&name, &change)).await
    }

    /// Deletes a topic with all its records.
    ///
    /// # Errors
    /// See [`TopicError`].
    pub async fn delete_topic(&self, who: &Principal, name: &TopicName) -> Result<(), TopicError> {
        self.parts.context.authorize(who, Operation::Delete, Resource::Topic(name))?;
        refuse_internal(name)?;
        let (topics, name) = (self.parts.topics.clone(), name.clone());
        run_blocking(move || topics.delete_topic(&name)).await
    }

    /// Deletes the records before these offsets.
    ///
    /// # Errors
    /// See [`TopicError`]. All partitions are checked before one is changed.
    pub async fn truncate_topic(
        &self,
        who: &Principal,
        name: &TopicName,
        offsets: Vec<(PartitionIndex, Offset)>,
    ) -> Result<Vec<Truncated>, TopicError> {
        self.parts.context.authorize(who, Operation::Alter, Resource::Topic(name))?;
        refuse_internal(name)?;
        let (topics, name) = (self.parts.topics.clone(), name.clone());
        run_blocking(move || topics.truncate_topic(&name, &offsets)).await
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
    pub async fn compact_topic(
        &self,
        who: &Principal,
        name: &TopicName,
        wait: Duration,
        accept_loss: bool,
    ) -> Result<CompactedTopic, TopicError> {
        self.parts.context.authorize(who, Operation::Alter, Resource::Topic(name))?;
        if !accept_loss {
            refuse_internal(name)?;
        }
        self.parts.compaction.compact_topic(name, wait, accept_loss).await
    }

    /// How far the partitions of a topic are compacted, by number; empty if the topic is not compacted.
    ///
    /// # Errors
    /// See [`TopicError`].
    pub async fn topic_compaction(
        &self,
        who: &Principal,
        name: &TopicName,
    ) -> Result<Vec<(PartitionIndex, PartitionCompaction)>, TopicError> {
        self.parts.context.authorize(who, Operation::Describe, Resource::Topic(name))?;
        self.parts.compaction.states(name).await
    }

    fn authorize_creation(&self, who: &Principal, name: &TopicName) -> Result<(), TopicError> {
        self.parts.context.authorize(who, Operation::Create, Resource::Topic(name))?;
        if name.is_internal() { Err(TopicError::Reserved(name.clone())) } else { Ok(()) }
    }
}

/// Clients cannot change the broker's own topics.
fn refuse_internal(name: &TopicName) -> Result<(), TopicError> {
    if name.is_internal() { Err(TopicError::Internal(name.clone())) } else { Ok(()) }
}
