//! The calls that run at a group's coordinator. All other work of a request, reading records too, stays at the client's
//! node.
//!
//! The coordinator drops the offsets of topics that its node does not know. So it learns the topics of a call first.
//!
//! The table of calls also has those of queues, because they share the messages between nodes. Not here: the methods
//! that run them (`queues`).

mod kafka;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use levada_coordinator::{
    AddOffsetsError, ClassicJoin, ClassicJoined, CommitResults, Committed, ConsumerAssignment, ConsumerHeartbeat,
    Coordinator, GroupSummary, GroupView, JoinError, KafkaCaller, KafkaCommit, KafkaGroup, KafkaMember,
    KafkaMemberError, MarkerError, MemberCommit, MemberView, NewMember, NewQueue, Now, OffsetsMarker, OwnedPartition,
    Producer, QueueOwner, QueueReceive, QueueScope, QueueStart, Reading, ReturnedRecord, SavedGroup, ShareAssignment,
    ShareHeartbeat, ShareMember, Start, Step, UncommittedPartition,
};
use levada_engine_errors::GroupError;
use levada_extension::TopicPartition;
use levada_model::base64_bytes::Base64Bytes;
use levada_model::{
    GroupName, InstanceId, LockId, MemberId, Offset, Principal, QueueConfig, QueueReceipt, TopicId, TopicName,
};
use levada_topic_catalog::{PartitionHandle, refresh_marks};
use tokio::time::timeout;

use super::assignors::{AssignorVote, votes_of};
use super::kind::Watched;
use super::marks::refresh_soon;
use super::members::{member_error, with_time};
use super::offsets::{highest_reset_epoch, remove_outdated};
use super::{GroupCoordinator, GroupKind, delete_error, standalone_error};
use crate::pattern::PatternError;
use crate::queue_types::{Outcomes, QueueReport, QueueResult, ReceiveReply, Refusals};
use crate::shards::{LastChange, OrderedReply, coordinator_calls};

/// How long one call waits for news of a member or a queue: not so long that it counts as lost.
pub(crate) const NEWS_WAIT: Duration = Duration::from_secs(3);

type Offsets = Vec<(TopicPartition, Committed)>;
/// The result by the rules of Kafka's protocols.
type KafkaResult<T> = Result<T, KafkaMemberError>;
/// The milliseconds since each member last fetched, and the milliseconds after which it is removed.
pub type LastFetches = BTreeMap<MemberId, (u64, u64)>;

coordinator_calls! {
    GroupKind: GroupCall -> GroupReply;

    OncePerEpoch Join = join(group: GroupName, member: NewMember) -> (Now, MemberView);
    Repeatable Heartbeat = heartbeat(group: GroupName, member: MemberId) -> (Now, MemberView);
    Repeatable Poll = poll(group: GroupName, member: MemberId, again: bool) -> (Now, MemberView);
    Unconfirmed WaitForNews = wait_for_news(group: GroupName, known: MemberView) -> ();
    Repeatable OwnedPartitions = owned_partitions(group: GroupName, member: MemberId) -> Vec<OwnedPartition>;
    OncePerEpoch Commit = commit(group: GroupName, member: MemberId, commits: Vec<MemberCommit>) -> CommitResults;
    Idempotent Leave = leave(group: GroupName, member: MemberId) -> ();
    Unconfirmed Principals = principals(group: GroupName, member: Option<MemberId>, instance: Option<InstanceId>)
        -> Vec<Arc<str>>;

    Gathered SummariesAfter = summaries_after(after: Option<GroupName>, count: usize) -> Vec<GroupSummary>
        => read_durable(|machine| machine.groups_after(after.as_ref(), count));
    Gathered Votes = votes() -> Vec<AssignorVote> => read_durable(votes_of);
    Gathered Saved = saved() -> Vec<SavedGroup> => read_durable(Coordinator::saved_groups);
    Repeatable View = view(group: GroupName) -> Option<(GroupView, LastFetches)>;
    Repeatable Committed = committed(group: GroupName) -> Option<Offsets>
        => read_durable(|machine| machine.committed(&group));
    Unconfirmed Readings = readings(group: GroupName) -> Vec<Reading>;
    OncePerEpoch CommitStandalone = commit_standalone(group: GroupName, commits: Offsets, only_first: bool) -> ();
    OncePerEpoch Delete = delete(group: GroupName) -> ();
    Idempotent DeletePositions = delete_positions(group: GroupName, epoch: u64) -> ();

    // Offsets that arrive late would replace newer ones of the same transaction.
    OncePerEpoch AddPending = add_pending(
        group: GroupName, member: Option<MemberId>, producer: Producer, commits: Offsets, last: LastChange<u64>
    ) -> OrderedReply<Result<(), AddOffsetsError>, u64>;
    Idempotent EndTransaction = end_transaction(marker: OffsetsMarker) -> Result<(), MarkerError>
        => step(|machine, now, _| machine.end_transaction(now, marker));

    Once ClassicJoin = classic_join(group: GroupName, join: ClassicJoin) -> KafkaResult<ClassicJoined>;
    Once ClassicSync = classic_sync(group: GroupName, caller: KafkaCaller, assignments: Vec<(MemberId, Base64Bytes)>)
        -> KafkaResult<Base64Bytes>;
    Repeatable ClassicHeartbeat = classic_heartbeat(group: GroupName, caller: KafkaCaller) -> KafkaResult<()>
        => step(|machine, now, _| machine.classic_heartbeat(now, &group, &caller));
    Once ConsumerHeartbeat = consumer_heartbeat(who: Principal, group: GroupName, heartbeat: ConsumerHeartbeat)
        -> Result<KafkaResult<Option<ConsumerAssignment>>, PatternError>;
    OncePerEpoch KafkaLeave = kafka_leave(group: GroupName, member: MemberId, instance: Option<InstanceId>)
        -> KafkaResult<()> => step(|machine, now, _| machine.kafka_leave(now, &group, &member, instance.as_ref()));
    Repeatable MemberOfInstance = member_of_instance(group: GroupName, instance: InstanceId) -> Option<MemberId>
        => read_durable(|machine| machine.member_of_instance(&group, &instance));
    OncePerEpoch KafkaCommit = kafka_commit(group: GroupName, caller: Option<KafkaCaller>, commits: Vec<KafkaCommit>)
        -> KafkaResult<()>;
    OncePerEpoch AddKafkaPending = add_kafka_pending(
        group: GroupName, caller: Option<KafkaCaller>, producer: Producer, commits: Vec<KafkaCommit>, last: LastChange<u64>
    ) -> OrderedReply<KafkaResult<Result<(), AddOffsetsError>>, u64>;
    Repeatable KafkaOffsets = kafka_offsets(group: GroupName) -> (Offsets, BTreeSet<TopicPartition>);
    OncePerEpoch DeleteOffsets = delete_offsets(group: GroupName, partitions: Vec<(TopicName, TopicPartition)>)
        -> Vec<bool>;
    Repeatable KafkaGroup = kafka_group(group: GroupName) -> Option<(KafkaGroup, Vec<KafkaMember>)>
        => read_durable(|machine| machine.kafka_group(&group));
    Gathered KafkaGroups = kafka_groups() -> Vec<(GroupName, KafkaGroup)> => read_durable(Coordinator::kafka_groups);

    // This returns false if too many groups have a time-out of their own.
    OncePerEpoch SetSessionTimeout = set_session_timeout(group: GroupName, timeout_ms: Option<u64>) -> bool
        => step(|machine, _, _| machine.set_session_timeout(&group, timeout_ms));
    Repeatable SessionTimeout = session_timeout(group: GroupName) -> Option<u64>
        => read_durable(|machine| machine.session_timeout(&group));
    Gathered ConfiguredGroups = configured_groups() -> Vec<GroupName> => read_durable(Coordinator::configured_groups);

    // The first returns false if too many groups have settings.
    OncePerEpoch SetAssignor = set_assignor(group: GroupName, assignor: Option<Arc<str>>) -> bool
        => step(|machine, now, _| machine.set_assignor(now, &group, assignor));
    Repeatable Assignor = assignor(group: GroupName) -> Option<Arc<str>>
        => read_durable(|machine| machine.assignor(&group));

    Unconfirmed Uncommitted = uncommitted(group: GroupName) -> Vec<UncommittedPartition>;

    OncePerEpoch PutQueue = put_queue(queue: GroupName, new: NewQueue, config: QueueConfig, start: QueueStart)
        -> QueueResult<bool>;
    OncePerEpoch ConfigureQueue = configure_queue(
        queue: GroupName, principal: Arc<str>, known: QueueConfig, config: QueueConfig, dry_run: bool
    ) -> QueueResult<bool> => replace_config(queue, principal, None, known, config, dry_run);
    OncePerEpoch PauseQueue = pause_queue(queue: GroupName, is_paused: bool) -> QueueResult<()>;
    OncePerEpoch ResetQueue = reset_queue(queue: GroupName, new: Option<NewQueue>, starts: Vec<QueueStart>)
        -> QueueResult<()>;
    OncePerEpoch DeleteQueueOffsets = delete_queue_offsets(queue: GroupName, topics: Vec<TopicId>) -> QueueResult<()>
        => step(|machine, now, _| machine.delete_queue_offsets(now, &queue, &topics));
    OncePerEpoch DeleteQueue = delete_queue(queue: GroupName) -> QueueResult<()>;
    Repeatable Queue = queue(queue: GroupName) -> Option<Box<QueueReport>>;
    Gathered QueuesAfter = queues_after(after: Option<GroupName>, count: usize) -> Vec<QueueReport>;
    Unconfirmed QueueTopic = queue_topic(queue: GroupName) -> QueueResult<TopicName>;
    Repeatable QueueConfig = queue_config(queue: GroupName) -> QueueConfig
        => read_durable(|machine| machine.queue_config(&queue).cloned().unwrap_or_default());

    OncePerEpoch Receive = receive(queue: GroupName, outcomes: Outcomes, request: QueueReceive, is_last: bool)
        -> QueueResult<ReceiveReply>;
    OncePerEpoch Acknowledge = acknowledge(queue: GroupName, outcomes: Outcomes) -> QueueResult<Refusals>
        => step(|machine, now, _| outcomes.apply(machine, now, &queue));
    Unconfirmed WaitForRecords = wait_for_records(queue: GroupName, scope: QueueScope, most: u64) -> u64;
    Idempotent ExpireLocks = expire_locks(queue: GroupName, lock: LockId) -> ()
        => step(|machine, now, _| machine.expire_locks(now, &queue, lock));
    Idempotent AcceptPending = accept_pending(queue: GroupName, producer: Producer, receipts: Vec<QueueReceipt>)
        -> QueueResult<()> => step(|machine, _, _| machine.accept_in_transaction(&queue, producer, &receipts));
    Once ShareHeartbeat = share_heartbeat(
        queue: GroupName, new: NewQueue, heartbeat: ShareHeartbeat, starts: Vec<QueueStart>
    ) -> QueueResult<Option<ShareAssignment>>;
    Repeatable ShareMembers = share_members(queue: GroupName) -> Vec<ShareMember>
        => read_durable(|machine| machine.share_members(&queue));

    // This is for a change that names the dead letter topic.
    OncePerEpoch ConfigureOwnedQueue = configure_owned_queue(
        queue: GroupName, owner: QueueOwner, known: QueueConfig, config: QueueConfig, dry_run: bool
    ) -> QueueResult<bool> => replace_config(queue, owner.name.clone(), Some(owner), known, config, dry_run);

    OncePerEpoch ReturnRecord = return_record(queue: GroupName, record: ReturnedRecord) -> QueueResult<bool>
        => step(|machine, now, _| machine.return_record(now, &queue, &record));

    // This needs feature level 19.
    Gathered RetentionHolds = retention_holds() -> Vec<(TopicPartition, Offset)>;
}

impl GroupCoordinator {
    async fn join(&self, group: GroupName, member: NewMember) -> Result<(Now, MemberView), GroupError> {
        let names = member.topics.clone();
        self.context().learn_topics(&names).await?;
        if member.start != Start::Earliest {
            let ids: Vec<_> = names.iter().filter_map(|name| Some(self.context().catalog.get(name)?.id())).collect();
            let unstarted = self.unstarted(&group, &ids, |topic| *topic).await?;
            refresh_marks(&unstarted).await?;
        }
        let step = self.step(|machine, now, topics| {
            // The previous coordinator may have stored this join.
            let step = if machine.member_view(&group, &member.member_id).is_some() {
                machine.heartbeat(now, &group, &member.member_id).map(|result| result.map_err(member_error))
            } else {
                machine
                    .join(now, topics, &group, member)
                    .map(|result| result.map_err(|error| join_error(error, &names)))
            };
            with_time(now, step)
        });
        let (now, view) = step.await?;
        Ok((now, view?))
    }

    async fn heartbeat(&self, group: GroupName, member: MemberId) -> Result<(Now, MemberView), GroupError> {
        let (now, view) = self.step(|machine, now, _| with_time(now, machine.heartbeat(now, &group, &member))).await?;
        Ok((now, view.map_err(member_error)?))
    }

    async fn poll(&self, group: GroupName, member: MemberId, again: bool) -> Result<(Now, MemberView), GroupError> {
        let (now, view) =
            self.step(|machine, now, _| with_time(now, machine.poll(now, &group, &member, again))).await?;
        Ok((now, view.map_err(member_error)?))
    }

    /// Returns when a poll may return something else than `known`, or after a while.
    async fn wait_for_news(&self, group: GroupName, known: MemberView) -> Result<(), GroupError> {
        let woken = Arc::default();
        let _watch = self.watches().register(&Watched::Member(known.member_id.clone()), &woken);
        if self.read_latest(|machine| machine.member_view(&group, &known.member_id).as_ref() == Some(&known)).await? {
            // The caller polls with or without news.
            let _ = timeout(NEWS_WAIT, woken.notified()).await;
        }
        Ok(())
    }

    async fn owned_partitions(&self, group: GroupName, member: MemberId) -> Result<Vec<OwnedPartition>, GroupError> {
        let step = self.step(|machine, now, _| {
            let step = machine.commit(now, &group, &member, Vec::new());
            let owned_partitions = machine.owned_partitions(&group, &member).unwrap_or_default();
            step.map(|result| result.map(|_| owned_partitions))
        });
        step.await?.map_err(member_error)
    }

    async fn commit(
        &self,
        group: GroupName,
        member: MemberId,
        commits: Vec<MemberCommit>,
    ) -> Result<CommitResults, GroupError> {
        self.step(|machine, now, _| machine.commit(now, &group, &member, commits)).await?.map_err(member_error)
    }

    async fn leave(&self, group: GroupName, member: MemberId) -> Result<(), GroupError> {
        self.step(|machine, now, _| machine.leave(now, &group, &member)).await?.map_err(member_error)
    }

    /// Finding none is an error, so that it is confirmed: a deposed coordinator does not know the members that joined
    /// since.
    async fn principals(
        &self,
        group: GroupName,
        member: Option<MemberId>,
        instance: Option<InstanceId>,
    ) -> Result<Vec<Arc<str>>, GroupError> {
        let found = self.read_latest(|machine| machine.principals(&group, member.as_ref(), instance.as_ref())).await?;
        if found.is_empty() { Err(GroupError::NotFound(group)) } else { Ok(found) }
    }

    async fn view(&self, group: GroupName) -> Result<Option<(GroupView, LastFetches)>, GroupError> {
        let read = self.read_durable(|machine| {
            let view = machine.group(&group)?;
            let now = self.context().directory.tick();
            let last_fetches = view.members.iter().filter_map(|member| {
                let last = machine.last_fetch(&group, &member.view.member_id)?;
                Some((member.view.member_id.clone(), (now.0.saturating_sub(last.at.0), last.max_poll_interval_ms)))
            });
            let last_fetches = last_fetches.collect();
            Some((view, last_fetches))
        });
        Ok(read.await?)
    }

    /// Returns the readings of a group.
    async fn readings(&self, group: GroupName) -> Result<Vec<Reading>, GroupError> {
        Ok(self.read_latest(|machine| machine.readings(&group, self.context().directory.time_range().latest)).await?)
    }

    async fn uncommitted(&self, group: GroupName) -> Result<Vec<UncommittedPartition>, GroupError> {
        let context = self.context();
        let now = context.directory.time_range().latest;
        Ok(self.read_latest(|machine| machine.uncommitted(&group, &*context.catalog, now)).await?)
    }

    /// Commits offsets without a member. For `only_first`, see [`remove_outdated`].
    async fn commit_standalone(
        &self,
        group: GroupName,
        mut commits: Offsets,
        only_first: bool,
    ) -> Result<(), GroupError> {
        self.context().learn_partitions(&commits, |(at, _)| *at).await?;
        // The group of a processor stores no ends.
        if !group.is_internal() {
            refresh_soon(self.unstarted(&group, &commits, |(at, _)| at.topic).await?).await;
        }
        let step = self.step(|machine, now, topics| {
            remove_outdated(machine, &group, &mut commits, only_first);
            machine.commit_standalone(now, topics, &group, commits)
        });
        step.await?.map_err(standalone_error)
    }

    async fn delete(&self, group: GroupName) -> Result<(), GroupError> {
        self.step(|machine, now, _| machine.delete(now, &group)).await?.map_err(|error| delete_error(&group, &error))
    }

    async fn delete_positions(&self, group: GroupName, epoch: u64) -> Result<(), GroupError> {
        let step = self.step(|machine, now, _| {
            let highest = highest_reset_epoch(machine.committed(&group).iter().flatten().map(|(_, position)| position));
            if highest < epoch { machine.delete(now, &group) } else { Step::empty(Ok(())) }
        });
        step.await?.map_err(|error| delete_error(&group, &error))
    }

    async fn add_pending(
        &self,
        group: GroupName,
        member: Option<MemberId>,
        producer: Producer,
        mut commits: Offsets,
        last: LastChange<u64>,
    ) -> Result<OrderedReply<Result<(), AddOffsetsError>, u64>, GroupError> {
        self.context().learn_partitions(&commits, |(at, _)| *at).await?;
        let step = self.step(|machine, now, _| {
            if let Some(rejected) = self.reject_outdated(last, machine.last_pending_write(producer)) {
                return Step::empty(rejected);
            }
            remove_outdated(machine, &group, &mut commits, false);
            machine.add_transaction_offsets(now, &group, member.as_ref(), producer, commits).map(OrderedReply::Done)
        });
        Ok(step.await?)
    }

    /// The partitions whose ends the next step stores, because their topics are new to the group. Older ends than those
    /// of the leaders would skip no record, but deliver some from before the start.
    async fn unstarted<T>(
        &self,
        group: &GroupName,
        items: &[T],
        topic_of: fn(&T) -> TopicId,
    ) -> Result<Vec<Arc<PartitionHandle>>, GroupError> {
        let new: BTreeSet<_> = self
            .read_latest(|machine| {
                items.iter().map(topic_of).filter(|topic| !machine.has_start(group, *topic)).collect()
            })
            .await?;
        let topics = self.context().catalog.topics();
        let mut partitions = Vec::new();
        for topic in new.into_iter().filter_map(|id| topics.by_id(id)) {
            partitions.extend(topic.state().partitions().cloned());
        }
        Ok(partitions)
    }
}

fn join_error(error: JoinError, topics: &[TopicName]) -> GroupError {
    match error {
        JoinError::UnknownTopics(unknown) => {
            GroupError::UnknownTopics(unknown.into_iter().map(|index| (index, topics[index].clone())).collect())
        }
        JoinError::SubscriptionsFull { limit_bytes } => GroupError::SubscriptionsFull { limit_bytes },
        JoinError::InconsistentProtocol => GroupError::InconsistentProtocol,
        JoinError::GroupFull { limit } => GroupError::GroupFull { limit },
    }
}
