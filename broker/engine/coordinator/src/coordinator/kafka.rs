//! The requests of Kafka clients: members of both protocols, offsets, and descriptions.

use std::sync::Arc;

use bytes::Bytes;
use levada_extension::TopicPartition;
use levada_model::{GroupName, InstanceId, MemberId, TopicName, limits};

use super::Coordinator;
use crate::group::{Context, Group};
use crate::{
    AddOffsetsError, ClassicJoin, ClassicResponse, ClassicResult, ConsumerAssignment, ConsumerHeartbeat, DeleteError,
    KafkaCaller, KafkaCommit, KafkaGroup, KafkaMember, KafkaMemberError, KafkaOffsets, MatchedTopics, Now, Producer,
    Step, TopicsView,
};

impl Coordinator {
    /// A classic member joins, or joins again. The response is in the `responses` of this step or of a later one.
    pub fn classic_join(&mut self, now: Now, group: &GroupName, join: ClassicJoin) -> Step<()> {
        if self.is_queue(group) {
            let result = ClassicResult::Join(Err(KafkaMemberError::InconsistentProtocol));
            return Step { responses: vec![ClassicResponse { token: join.token, result }], ..Step::empty(()) };
        }
        self.at_any(now, group, |group, ctx| group.classic_join(ctx, join))
    }

    /// A classic member asks for its assignment; the leader also sends all assignments. The response is in the
    /// `responses` of this step or of a later one.
    pub fn classic_sync(
        &mut self,
        now: Now,
        topics: &dyn TopicsView,
        group: &GroupName,
        token: u64,
        caller: &KafkaCaller,
        assignments: Vec<(MemberId, Bytes)>,
    ) -> Step<()> {
        self.at_any(now, group, |group, ctx| group.classic_sync(ctx, topics, token, caller, assignments))
    }

    /// A classic member sends a heartbeat.
    pub fn classic_heartbeat(
        &mut self,
        now: Now,
        group: &GroupName,
        caller: &KafkaCaller,
    ) -> Step<Result<(), KafkaMemberError>> {
        self.at_any(now, group, |group, ctx| group.classic_heartbeat(ctx, caller))
    }

    /// A classic member leaves. An operator may remove any member.
    pub fn kafka_leave(
        &mut self,
        now: Now,
        group: &GroupName,
        member: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Step<Result<(), KafkaMemberError>> {
        self.at_any(now, group, |group, ctx| group.kafka_leave(ctx, member, instance))
    }

    /// Whether the join or sync with this token will get a response. It will not if the coordinator was loaded again.
    pub fn is_waiting(&self, group: &GroupName, token: u64) -> bool {
        self.groups.get(group).is_some_and(|group| group.is_waiting(token))
    }

    /// The member with this instance id.
    pub fn member_of_instance(&self, group: &GroupName, instance: &InstanceId) -> Option<MemberId> {
        self.groups.get(group)?.member_of_instance(instance).cloned()
    }

    /// The principals of the member with this id, and of the member with this instance id, as far as they have one.
    pub fn principals(
        &self,
        group: &GroupName,
        member: Option<&MemberId>,
        instance: Option<&InstanceId>,
    ) -> Vec<Arc<str>> {
        let Some(group) = self.groups.get(group) else {
            let of_queue = self.queues.get(group).zip(member).and_then(|(queue, member)| queue.principal_of(member));
            return of_queue.into_iter().cloned().collect();
        };
        let members = member.into_iter().chain(instance.and_then(|instance| group.member_of_instance(instance)));
        members.filter_map(|member| group.principal_of(member)).cloned().collect()
    }

    /// The regular expression whose topics the caller must pass with this heartbeat, if the topics have this version.
    pub fn unmatched_pattern(&self, group: &GroupName, heartbeat: &ConsumerHeartbeat, version: u64) -> Option<String> {
        // A topic that the member no longer names may still match.
        let version = heartbeat.topics.is_none().then_some(version);
        let stored = self.groups.get(group).and_then(|group| group.unmatched_pattern(&heartbeat.member_id, version));
        heartbeat.pattern.as_deref().or(stored).map(str::to_owned)
    }

    /// A member with the protocol of KIP-848 joins, stays, or leaves. The result is none if it leaves.
    pub fn consumer_heartbeat(
        &mut self,
        now: Now,
        topics: &dyn TopicsView,
        group: &GroupName,
        heartbeat: ConsumerHeartbeat,
        matched: Option<MatchedTopics>,
    ) -> Step<Result<Option<ConsumerAssignment>, KafkaMemberError>> {
        let timeout_ms = self.session_timeout(group).unwrap_or(limits::CONSUMER_SESSION_TIMEOUT_MS);
        self.at_consumers(now, group, |group, ctx| {
            group.consumer_heartbeat(ctx, topics, heartbeat, matched, timeout_ms)
        })
    }

    /// A member, or (none) another client, commits offsets: all or none.
    pub fn kafka_commit(
        &mut self,
        now: Now,
        topics: &dyn TopicsView,
        group: &GroupName,
        caller: Option<&KafkaCaller>,
        commits: Vec<KafkaCommit>,
    ) -> Step<Result<(), KafkaMemberError>> {
        self.at_consumers(now, group, |group, ctx| {
            group.check_kafka_commit(ctx, caller, &commits, false)?;
            group.kafka_commit(ctx, topics, commits);
            Ok(())
        })
    }

    /// Commits offsets in a transaction, like [`add_transaction_offsets`](Self::add_transaction_offsets).
    ///
    /// # Errors
    /// The outer error concerns the member, the inner one the transaction.
    pub fn kafka_commit_in_transaction(
        &mut self,
        now: Now,
        group: &GroupName,
        caller: Option<&KafkaCaller>,
        producer: Producer,
        commits: Vec<KafkaCommit>,
    ) -> Step<Result<Result<(), AddOffsetsError>, KafkaMemberError>> {
        // The check only renews the session, so its step has no effects.
        let checked = self.at_consumers(now, group, |group, ctx| group.check_kafka_commit(ctx, caller, &commits, true));
        if let Err(error) = checked.result {
            return Step::empty(Err(error));
        }
        let commits = commits.into_iter().filter_map(|commit| commit.committed(now.time.latest)).collect();
        self.add_checked_offsets(now, group, producer, commits, |_, _, _| Ok(())).map(Ok)
    }

    /// The offsets of a group; empty if it does not exist.
    pub fn kafka_offsets(&self, group: &GroupName) -> KafkaOffsets {
        self.groups.get(group).map(Group::kafka_offsets).unwrap_or_default()
    }

    /// Deletes offsets, except those of topics that members read. Returns for each one whether it was deleted.
    ///
    /// # Errors
    /// [`DeleteError::Active`] for classic members that are not consumers, whose topics the coordinator does not know.
    pub fn delete_offsets(
        &mut self,
        now: Now,
        group: &GroupName,
        partitions: &[(TopicName, TopicPartition)],
    ) -> Step<Result<Vec<bool>, DeleteError>> {
        if !self.groups.contains_key(group) {
            return Step::empty(Err(DeleteError::NotFound));
        }
        self.at(now, group, |group, _| group.delete_offsets(partitions))
    }

    pub fn kafka_groups(&self) -> Vec<(GroupName, KafkaGroup)> {
        let listed = self.groups.iter().filter(|(_, group)| group.is_listed());
        listed.map(|(name, group)| (name.clone(), group.kafka_group())).collect()
    }

    /// One group with its members; `None` if it does not exist.
    pub fn kafka_group(&self, group: &GroupName) -> Option<(KafkaGroup, Vec<KafkaMember>)> {
        let group = self.groups.get(group).filter(|group| group.is_listed())?;
        Some((group.kafka_group(), group.kafka_members()))
    }

    /// Applies an event that can create a consumer group, unless a queue has the name.
    fn at_consumers<T>(
        &mut self,
        now: Now,
        group: &GroupName,
        event: impl FnOnce(&mut Group, &mut Context<'_>) -> Result<T, KafkaMemberError>,
    ) -> Step<Result<T, KafkaMemberError>> {
        if self.is_queue(group) {
            return Step::empty(Err(KafkaMemberError::InconsistentProtocol));
        }
        self.at_any(now, group, event)
    }
}
