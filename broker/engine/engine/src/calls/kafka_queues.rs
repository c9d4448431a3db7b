//! Queues: the calls of Kafka clients, which know them as share groups. Their partitions come from
//! [`Engine::find_partition`].

use std::collections::BTreeMap;

use levada_coordinator::{ShareAssignment, ShareHeartbeat};
use levada_engine_errors::{GroupError, QueueError};
use levada_extension::TopicPartition;
use levada_model::{GroupName, Offset, Operation, Principal, QueueConfig, Resource, TopicId};
use levada_running_coordinators::{ShareFetch, ShareFetched, ShareGroup, ShareOffset};
use levada_threads::boxed;

use crate::engine::Engine;

impl Engine {
    /// A member joins, stays, or leaves. Returns none if it leaves. The first join creates the queue.
    #[boxed]
    pub async fn share_heartbeat(
        &self,
        who: &Principal,
        queue: &GroupName,
        heartbeat: ShareHeartbeat,
    ) -> Result<Option<ShareAssignment>, QueueError> {
        self.authorize_member(who, queue, Some(&heartbeat.member_id), None).await.map_err(|error| match error {
            GroupError::Denied(denied) => QueueError::Denied(denied),
            error => error.into(),
        })?;
        self.parts.context.authorize_topics(who, Operation::Read, heartbeat.topics.iter().flatten())?;
        self.parts.queues.share_heartbeat(who, queue, heartbeat).await
    }

    /// Acknowledges records, and locks further ones. The wait ends as soon as `who` may not read the queue or one of
    /// the topics.
    ///
    /// # Errors
    /// Only if the acknowledgements may not be stored.
    #[boxed]
    pub async fn share_fetch(
        &self,
        who: &Principal,
        queue: &GroupName,
        fetch: ShareFetch,
    ) -> Result<ShareFetched, QueueError> {
        self.authorize(who, Operation::Read, Resource::Group(queue))?;
        self.parts.queues.share_fetch(who, queue, fetch).await
    }

    /// All queues that `who` may see, by name, each with whether it has members.
    #[boxed]
    pub async fn list_share_groups(&self, who: &Principal) -> Result<Vec<(GroupName, bool)>, QueueError> {
        self.check_login(who)?;
        let reports = self.parts.queues.page(who, None, usize::MAX).await?;
        Ok(reports.into_iter().map(|report| (report.view.name, report.view.members > 0)).collect())
    }

    /// The members of a queue, without the topics that `who` may not see.
    #[boxed]
    pub async fn describe_share_group(&self, who: &Principal, queue: &GroupName) -> Result<ShareGroup, QueueError> {
        self.authorize(who, Operation::Describe, Resource::Group(queue))?;
        self.parts.queues.share_group(who, queue).await
    }

    /// The partitions of a queue in the topics that `who` may see, by topic and number.
    #[boxed]
    pub async fn share_offsets(&self, who: &Principal, queue: &GroupName) -> Result<Vec<ShareOffset>, QueueError> {
        self.authorize(who, Operation::Describe, Resource::Group(queue))?;
        self.parts.queues.share_offsets(who, queue).await
    }

    /// Resets some partitions of a queue without members. Creates the queue if it does not exist.
    #[boxed]
    pub async fn alter_share_offsets(
        &self,
        who: &Principal,
        queue: &GroupName,
        offsets: Vec<(TopicPartition, Offset)>,
    ) -> Result<(), QueueError> {
        self.authorize(who, Operation::Alter, Resource::Group(queue))?;
        self.authorize_topic_ids(who, Operation::Read, &mut offsets.iter().map(|(at, _)| at.topic))?;
        self.parts.queues.alter_share_offsets(who, queue, offsets).await
    }

    /// Makes a queue without members forget topics.
    #[boxed]
    pub async fn delete_share_offsets(
        &self,
        who: &Principal,
        queue: &GroupName,
        topics: Vec<TopicId>,
    ) -> Result<(), QueueError> {
        self.authorize(who, Operation::Delete, Resource::Group(queue))?;
        self.authorize_topic_ids(who, Operation::Read, &mut topics.iter().copied())?;
        self.parts.queues.delete_share_offsets(who, queue, topics).await
    }

    /// The settings of a name as a queue. Without a queue or settings, these are the defaults. A topic for dead letters
    /// that `who` may not see is missing.
    #[boxed]
    pub async fn queue_settings(&self, who: &Principal, queue: &GroupName) -> Result<QueueConfig, QueueError> {
        self.authorize(who, Operation::Describe, Resource::Group(queue))?;
        let config = match self.parts.queues.route(queue).await {
            Err(QueueError::NotFound(_)) => QueueConfig::default(),
            route => route?.queue_config(queue.clone()).await?,
        };
        if config.dead_letter_topic.as_ref().is_some_and(|topic| !self.sees_topic(who, topic)) {
            return Ok(config.changed(&[(QueueConfig::DEAD_LETTER_TOPIC.to_owned(), None)].into())?);
        }
        Ok(config)
    }

    /// Sets or (none) resets some settings, durably. The queue need not exist. With `dry_run`, nothing changes.
    #[boxed]
    pub async fn alter_queue_settings(
        &self,
        who: &Principal,
        queue: &GroupName,
        changes: BTreeMap<String, Option<String>>,
        dry_run: bool,
    ) -> Result<(), QueueError> {
        self.parts.queues.configure(who, queue, &changes, dry_run).await
    }
}
