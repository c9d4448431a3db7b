//! What members do besides reading: join, heartbeat, commit, leave.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_api::{GroupHeartbeat, GroupMember, GroupPartition};
use levada_coordinator::{
    AssignmentEpoch, MemberCommit, MemberError, MemberState, MemberSummary, MemberView, NewMember, Now, OwnedPartition,
    Step,
};
use levada_engine_errors::{GroupCommitted, GroupError};
use levada_extension::TopicPartition;
use levada_model::{GroupName, InstanceId, MemberId, Offset, PartitionIndex, Principal, Tick, Timestamp, TopicName};
use levada_threads::{boxed, random_id};
use levada_topic_catalog::Topic;

use super::marks::learn_cursor;
use super::types::{CommitWhat, GroupCursor, GroupPosition, JoinGroup, Membership};
use super::{Groups, LastFetches, assignors};

impl Groups {
    /// Adds a new member. Never waits for other members.
    #[boxed]
    pub async fn join(&self, who: &Principal, group: &GroupName, join: JoinGroup) -> Result<Membership, GroupError> {
        // Before anything is stored for the group.
        self.context.learn_topics(&join.topics).await?;
        self.refuse_unknown(&join.topics)?;
        let _unchanged = assignors::hold(&self.context.modules, who, &join.assignor).await?;
        let coordinator = self.shards.ensure_route(group.as_str()).await?;
        let member = NewMember {
            member_id: new_member_id(),
            instance_id: join.instance_id,
            client: join.client,
            principal: self.principal_of_member(who),
            topics: join.topics,
            assignor: join.assignor.vote().into_owned().into(),
            session_timeout_ms: join.session_timeout_ms,
            rebalance_timeout_ms: join.rebalance_timeout_ms,
            max_poll_interval_ms: join.max_poll_interval_ms,
            start: join.start,
        };
        let (now, view) = coordinator.join(group.clone(), member).await?;
        Ok(membership(view, now))
    }

    /// Renews the member's session.
    #[boxed]
    pub async fn heartbeat(&self, group: &GroupName, member: &MemberId) -> Result<Membership, GroupError> {
        let coordinator = self.coordinator_of_member(group, member).await?;
        let (now, view) = coordinator.heartbeat(group.clone(), member.clone()).await?;
        Ok(membership(view, now))
    }

    /// Commits offsets of partitions that the member holds, durably.
    #[boxed]
    pub async fn commit(
        &self,
        group: &GroupName,
        member: &MemberId,
        what: CommitWhat,
    ) -> Result<GroupCommitted, GroupError> {
        let commits = match what {
            CommitWhat::Cursor(cursor) if cursor.group != *group => return Err(GroupError::OtherGroup),
            CommitWhat::Cursor(cursor) => {
                learn_cursor(&self.context, &cursor).await?;
                self.commits_of_cursor(cursor)
            }
            CommitWhat::Offsets(offsets) => {
                let learned = self.context.learn_offsets(&offsets, |context, (topic, index, offset)| {
                    Some((context.partition_named(topic, *index)?, *offset))
                });
                learned.await?;
                self.commits_of_offsets(offsets)
            }
        };
        let wrong = (0..).zip(&commits).filter_map(|(index, commit)| Some((index, commit.error.clone()?)));
        let wrong: Vec<_> = wrong.collect();
        if !wrong.is_empty() {
            // A client that is not a member gets that error first.
            self.owned_partitions(group, member).await?;
            return Err(GroupError::Offsets(wrong));
        }
        let accepted = commits.iter().filter_map(|commit| commit.commit.clone().ok()).collect();
        let coordinator = self.coordinator_of_member(group, member).await?;
        let mut results = coordinator.commit(group.clone(), member.clone(), accepted).await?.into_iter();
        let mut response = GroupCommitted::default();
        for PartitionCommit { topic, partition, commit, .. } in commits {
            let result = commit.and_then(|_| {
                let result = results.next().expect("the coordinator returns a result for each commit");
                result.map_err(|refusal| refusal.to_string())
            });
            match result {
                Ok(committed) => response.committed.push((topic, partition, committed.offset)),
                Err(reason) => response.refused.push((topic, partition, reason)),
            }
        }
        if response.committed.is_empty() && !response.refused.is_empty() {
            return Err(GroupError::IllegalGeneration(response));
        }
        Ok(response)
    }

    /// Removes the member. Its partitions are assigned to others at once.
    #[boxed]
    pub async fn leave(&self, group: &GroupName, member: &MemberId) -> Result<(), GroupError> {
        self.coordinator_of_member(group, member).await?.leave(group.clone(), member.clone()).await
    }

    /// The partitions that a member holds. This renews its session, but does not count as a response to it: it still
    /// has to learn which partitions it must give up.
    #[boxed]
    pub async fn owned_partitions(
        &self,
        group: &GroupName,
        member: &MemberId,
    ) -> Result<Vec<OwnedPartition>, GroupError> {
        let coordinator = self.coordinator_of_member(group, member).await?;
        let owned = coordinator.owned_partitions(group.clone(), member.clone()).await?;
        self.context.learn_partitions(&owned, |owned| owned.partition).await?;
        Ok(owned)
    }

    /// The principals of the member with this id, and of the member with this instance id, as far as they have one.
    #[boxed]
    pub async fn principals(
        &self,
        group: &GroupName,
        member: Option<&MemberId>,
        instance: Option<&InstanceId>,
    ) -> Result<Vec<Arc<str>>, GroupError> {
        if !self.context.access.has_principals() || (member.is_none() && instance.is_none()) {
            return Ok(Vec::new());
        }
        let Some(coordinator) = self.coordinator(group).await? else { return Ok(Vec::new()) };
        match coordinator.principals(group.clone(), member.cloned(), instance.cloned()).await {
            Err(GroupError::NotFound(_)) => Ok(Vec::new()),
            found => found,
        }
    }

    /// Describes a member, without the partitions of a classic assignment that do not exist.
    pub fn describe_member(&self, summary: MemberSummary, last_fetches: &LastFetches) -> GroupMember {
        let MemberSummary { view, instance_id, client, topics, classic_assignment } = summary;
        let (mut assignment, revoked) = split(view.owned_partitions);
        for (name, partitions) in classic_assignment {
            let Some(state) = self.context.catalog.get(&name).map(|topic| topic.state_full()) else { continue };
            let existing = partitions.into_iter().filter(|index| state.partition(*index).is_some());
            assignment.extend(existing.map(|index| (name.clone(), index)));
        }
        let (last_fetch_ago_ms, max_poll_interval_ms) = last_fetches.get(&view.member_id).copied().unzip();
        GroupMember {
            member_id: view.member_id.into(),
            instance_id: instance_id.map(Into::into),
            client,
            topics: topics.into_iter().map(Into::into).collect(),
            assignment: group_partitions(&assignment),
            revoked: group_partitions(&revoked),
            state: member_state(view.state),
            last_fetch_ago_ms,
            max_poll_interval_ms,
        }
    }

    /// What a member that joins now stores about its principal.
    pub(crate) fn principal_of_member(&self, who: &Principal) -> Option<Arc<str>> {
        self.context.access.has_principals().then(|| who.as_str().into())
    }

    fn refuse_unknown(&self, topics: &[TopicName]) -> Result<(), GroupError> {
        let existing = self.context.catalog.topics();
        let unknown = topics.iter().enumerate().filter(|(_, topic)| existing.by_name(topic).is_none());
        let unknown: Vec<_> = unknown.map(|(index, topic)| (index, topic.clone())).collect();
        if unknown.is_empty() { Ok(()) } else { Err(GroupError::UnknownTopics(unknown)) }
    }

    fn commits_of_cursor(&self, cursor: GroupCursor) -> Vec<PartitionCommit> {
        let topics = self.context.catalog.topics();
        let commits = cursor.positions.into_iter().map(|GroupPosition { topic, partition, epoch, next }| match topics
            .by_id(topic)
        {
            Some(topic) => PartitionCommit::new(topic, partition, next, Some(epoch)),
            None => {
                let topic = TopicName::new(&topic.to_string()).expect("an id is a valid name");
                PartitionCommit::refused(topic, partition, "the topic was deleted".to_owned())
            }
        });
        commits.collect()
    }

    fn commits_of_offsets(&self, offsets: Vec<(TopicName, PartitionIndex, Offset)>) -> Vec<PartitionCommit> {
        let topics = self.context.catalog.topics();
        let mut named = BTreeSet::new();
        let commits = offsets.into_iter().map(|(name, partition, offset)| {
            let mut commit = match topics.by_name(&name) {
                Some(topic) => PartitionCommit::new(topic, partition, offset, None),
                None => PartitionCommit::refused(name.clone(), partition, format!("there is no topic {name}")),
            };
            if !named.insert((name, partition)) {
                commit.error = Some("the partition is named twice".to_owned());
            }
            commit
        });
        commits.collect()
    }
}

impl Membership {
    /// The membership as responses and frames have it.
    pub fn describe(&self) -> GroupHeartbeat {
        GroupHeartbeat {
            generation: self.generation,
            assignment: group_partitions(&self.assignment),
            revoked: group_partitions(&self.revoked),
            revoke_deadline_ms: self.revoke_deadline.map(|deadline| deadline.0),
            state: member_state(self.state),
        }
    }
}

pub fn new_member_id() -> MemberId {
    MemberId::new(&random_id().simple().to_string()).expect("32 digits are a valid id")
}

/// Partitions with the names of their topics.
type PartitionNames = Vec<(TopicName, PartitionIndex)>;

/// The commit of one partition.
struct PartitionCommit {
    topic: TopicName,
    partition: PartitionIndex,
    /// The commit to send to the coordinator, or the reason why it is already rejected.
    commit: Result<MemberCommit, String>,
    /// Why the whole request is refused.
    error: Option<String>,
}

impl PartitionCommit {
    fn new(topic: &Topic, index: PartitionIndex, offset: Offset, epoch: Option<AssignmentEpoch>) -> Self {
        let state = topic.state();
        let Some(partition) = state.partition(index) else {
            let reason = format!("topic {} has no partition {index}", topic.name());
            return Self::refused(topic.name().clone(), index, reason);
        };
        let end = partition.high_watermark();
        let commit = MemberCommit {
            partition: TopicPartition { topic: topic.id(), partition: index },
            offset,
            leader_epoch: partition.leader_epoch(),
            epoch,
        };
        Self {
            topic: topic.name().clone(),
            partition: index,
            commit: Ok(commit),
            error: (offset > end).then(|| format!("offset {offset} is beyond the end {end}")),
        }
    }

    fn refused(topic: TopicName, partition: PartitionIndex, reason: String) -> Self {
        Self { topic, partition, commit: Err(reason), error: None }
    }
}

/// The part of each response to a member that describes its membership.
pub(super) fn membership(view: MemberView, now: Now) -> Membership {
    let (assignment, revoked) = split(view.owned_partitions);
    let revoke_deadline = view.revoke_deadline.map(|Tick(deadline)| {
        let left_ms = deadline.saturating_sub(now.tick.0);
        Timestamp(now.time.latest.0.saturating_add_unsigned(left_ms))
    });
    Membership {
        member_id: view.member_id,
        generation: view.generation.0,
        assignment,
        revoked,
        revoke_deadline,
        state: view.state,
    }
}

/// The partitions that a member keeps, and those that it must give up, both sorted.
fn split(owned_partitions: Vec<OwnedPartition>) -> (PartitionNames, PartitionNames) {
    let mut kept = Vec::new();
    let mut revoked = Vec::new();
    for OwnedPartition { topic, partition, revoked: is_revoked, .. } in owned_partitions {
        let names = if is_revoked { &mut revoked } else { &mut kept };
        names.push((topic, partition.partition));
    }
    kept.sort();
    revoked.sort();
    (kept, revoked)
}

fn group_partitions(names: &[(TopicName, PartitionIndex)]) -> Vec<GroupPartition> {
    names.iter().map(|(topic, index)| GroupPartition { topic: topic.to_string(), partition: index.0 }).collect()
}

fn member_state(state: MemberState) -> levada_api::MemberState {
    match state {
        MemberState::Assigning => levada_api::MemberState::Assigning,
        MemberState::Reconciling => levada_api::MemberState::Reconciling,
        MemberState::Stable => levada_api::MemberState::Stable,
        MemberState::Idle => levada_api::MemberState::Idle,
    }
}

pub(super) fn member_error(error: MemberError) -> GroupError {
    match error {
        MemberError::UnknownMember(member) => GroupError::UnknownMember(member),
        MemberError::FencedInstance { instance_id } => GroupError::FencedInstance { instance_id },
    }
}

/// Adds the time of a step to its result.
pub(super) fn with_time<T>(now: Now, step: Step<T>) -> Step<(Now, T)> {
    step.map(|result| (now, result))
}
