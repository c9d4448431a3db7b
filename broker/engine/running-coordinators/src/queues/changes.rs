//! What operators do with a queue: they create it, change its settings, pause it, and reset it.

use std::collections::{BTreeMap, BTreeSet};

use levada_access_control::TallyKind;
use levada_api::Queue;
use levada_coordinator::{NewQueue, QueueOwner, QueueStart, Start};
use levada_engine_errors::{FetchError, QueueError};
use levada_extension::TopicPartition;
use levada_metadata::{Command, StartPosition};
use levada_model::{
    CollectTree, DefinitionKind, DenialCause, Denied, GroupName, Operation, Principal, ProjectMember, QueueConfig,
    QueueEpoch, Resource, TopicName, dead_letter,
};
use levada_partition::Isolation;
use levada_reads::PartitionReader;
use levada_threads::boxed;
use levada_topic_catalog::refresh_marks;

use super::{PutQueue, Queues, new_lock_id, queue_result, topics_of};

impl Queues {
    /// Creates a queue, or replaces the settings of an existing one.
    #[boxed]
    pub async fn put(
        &self,
        who: &Principal,
        queue: &GroupName,
        PutQueue { topic, config, start }: PutQueue,
    ) -> Result<(bool, Queue), QueueError> {
        let resource = Resource::Group(queue);
        if !self.context.allows(who, Operation::Alter, resource) {
            self.context.authorize(who, Operation::Create, resource)?;
        }
        self.context.authorize(who, Operation::Read, Resource::Topic(&topic))?;
        let config = QueueConfig::for_topic(&topic, config)?;
        let owner = self.check_dead_letter_topic(who, &config).await?;
        let existing = self.find(queue).await?;
        self.context.authorize_put(who, resource, existing.is_some())?;
        existing.map_or(Ok(()), |view| self.authorize_topics_of(who, &view))?;
        let start = self.find_start(who, &topic, start).await?.ok_or(QueueError::TopicNotFound(topic))?;
        let new = NewQueue { owner, ..new_queue(who) };
        let put = self.ensure_route(queue).await?.put_queue(queue.clone(), new, config, start).await;
        let is_new = queue_result(queue, put)?;
        Ok((is_new, self.changed(who, queue, if is_new { "create queue" } else { "alter queue" }).await?))
    }

    /// Changes single settings. The queue need not exist.
    #[boxed]
    pub async fn configure(
        &self,
        who: &Principal,
        queue: &GroupName,
        changes: &BTreeMap<String, Option<String>>,
        dry_run: bool,
    ) -> Result<(), QueueError> {
        self.context.authorize(who, Operation::Alter, Resource::Group(queue))?;
        let owner = self.check_dead_letter_topic(who, &QueueConfig::default().changed(changes)?).await?;
        self.find(queue).await?.map_or(Ok(()), |view| self.authorize_topics_of(who, &view))?;
        let route = self.ensure_route(queue).await?;
        loop {
            let known = route.queue_config(queue.clone()).await?;
            let config = known.changed(changes)?;
            let reply = match owner.clone() {
                Some(owner) => route.configure_owned_queue(queue.clone(), owner, known, config, dry_run).await,
                None => route.configure_queue(queue.clone(), who.as_str().into(), known, config, dry_run).await,
            };
            if queue_result(queue, reply)? {
                break;
            }
        }
        if !dry_run {
            self.audit(who, queue, "alter queue");
        }
        Ok(())
    }

    /// Pauses a queue, or resumes it.
    #[boxed]
    pub async fn pause(&self, who: &Principal, queue: &GroupName, is_paused: bool) -> Result<Queue, QueueError> {
        self.authorize_change(who, Operation::Alter, queue).await?;
        queue_result(queue, self.route(queue).await?.pause_queue(queue.clone(), is_paused).await)?;
        self.changed(who, queue, if is_paused { "pause queue" } else { "resume queue" }).await
    }

    /// Lets a queue begin again at `start`.
    #[boxed]
    pub async fn reset(&self, who: &Principal, queue: &GroupName, start: Start) -> Result<Queue, QueueError> {
        let view = self.authorize_change(who, Operation::Alter, queue).await?;
        self.authorize_topics_of(who, &view)?;
        let mut starts = Vec::new();
        for topic in topics_of(&view).collect_tree::<BTreeSet<_>>() {
            starts.extend(self.find_start(who, topic, start).await?);
        }
        queue_result(queue, self.route(queue).await?.reset_queue(queue.clone(), None, starts).await)?;
        self.changed(who, queue, "reset queue").await
    }

    /// Deletes a queue. Its topic stays.
    #[boxed]
    pub async fn delete(&self, who: &Principal, queue: &GroupName) -> Result<(), QueueError> {
        self.authorize_change(who, Operation::Delete, queue).await?;
        self.context.catch_up().await?;
        if self.context.metadata.image().webhooks.contains_key(queue) {
            return Err(QueueError::Conflict(format!("the queue {queue} has a webhook: delete the webhook first")));
        }
        queue_result(queue, self.route(queue).await?.delete_queue(queue.clone()).await)?;
        self.audit(who, queue, "delete queue");
        let member = ProjectMember::new(DefinitionKind::Queue, queue.as_str());
        let projects: Vec<_> = self.context.metadata.image().projects_of(&member).cloned().collect();
        for name in projects {
            let release = Command::ChangeProject { name, joined: Vec::new(), released: vec![member.clone()] };
            if let Err(error) = self.context.metadata.propose(release).await {
                tracing::warn!(%queue, %error, "a deleted queue stays a member of its project");
            }
        }
        Ok(())
    }

    pub(super) fn audit(&self, who: &Principal, queue: &GroupName, action: &'static str) {
        self.context.access.audit(TallyKind::Change, who, action, queue.as_str());
    }

    /// The offsets of a start, in each partition; none if the topic does not exist.
    pub(super) async fn find_start(
        &self,
        who: &Principal,
        name: &TopicName,
        start: Start,
    ) -> Result<Option<QueueStart>, FetchError> {
        // This node may know an earlier topic of the name, or only some of the partitions.
        self.context.catch_up().await?;
        let Some(topic) = self.context.catalog.get(name) else { return Ok(None) };
        let state = topic.state_full();
        refresh_marks(state.partitions()).await?;
        let position = match start {
            Start::Earliest => StartPosition::Earliest,
            Start::Latest => StartPosition::Latest,
            Start::Time(time) => StartPosition::Time(time),
        };
        let mut offsets = Vec::new();
        for partition in state.partitions() {
            let reader = PartitionReader::new(&self.context, &topic, partition, Isolation::ReadCommitted);
            let at = TopicPartition { topic: topic.id(), partition: partition.index() };
            offsets.push((at, reader.resolve_refreshed(who, position).await?, partition.leader_epoch()));
        }
        Ok(Some(QueueStart { topic: name.clone(), offsets }))
    }

    /// The broker writes the letters for the principal that names their topic. Returns that owner, if there is such
    /// a topic.
    async fn check_dead_letter_topic(
        &self,
        who: &Principal,
        config: &QueueConfig,
    ) -> Result<Option<QueueOwner>, QueueError> {
        let Some(topic) = &config.dead_letter_topic else { return Ok(None) };
        if topic.is_internal() {
            return Err(unfit_for_letters(topic, "is the broker's own topic"));
        }
        self.context.authorize(who, Operation::Write, Resource::Topic(topic)).map_err(|denied| {
            let is_redriven = denied.cause == DenialCause::NoGrant && topic.as_str().ends_with(dead_letter::SUFFIX);
            if is_redriven { Denied { cause: DenialCause::DeadLettersOfQueue, ..denied } } else { denied }
        })?;
        match self.context.find_topic(topic).await? {
            None => self.context.authorize(who, Operation::Create, Resource::Topic(topic))?,
            Some(existing) if existing.state().config.cleanup.compact => {
                return Err(unfit_for_letters(topic, "is compacted, so it accepts no record without a key"));
            }
            Some(_) => {}
        }
        let access = &self.context.access;
        let groups = if access.remembers_groups() {
            access.until_remembered(who).await;
            access.authorize(&who.without_login(), Operation::Write, Resource::Topic(topic))?;
            Vec::new()
        } else {
            who.read_login(|login| login.groups.clone())
        };
        Ok(Some(QueueOwner { name: who.as_str().into(), groups }))
    }

    /// Notes a change, and describes its result.
    async fn changed(&self, who: &Principal, queue: &GroupName, action: &'static str) -> Result<Queue, QueueError> {
        self.audit(who, queue, action);
        self.description(who, queue).await
    }
}

/// What a queue needs if this principal's request creates it.
pub(super) fn new_queue(who: &Principal) -> NewQueue {
    NewQueue { epoch: QueueEpoch(new_lock_id().0 as u32), creator: who.as_str().into(), owner: None }
}

fn unfit_for_letters(topic: &TopicName, reason: &str) -> QueueError {
    QueueError::Invalid(format!("{topic} {reason}: name another topic in {}", QueueConfig::DEAD_LETTER_TOPIC))
}
