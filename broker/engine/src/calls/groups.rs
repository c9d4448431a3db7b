//! Consumer groups: the calls of members and operators.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_coordinator::{AssignorFallback, GroupSummary, GroupView, MemberSummary};
use levada_model::{
    GroupName, MemberId, NodeId, Offset, Operation, PartitionIndex, Principal, Resource, TopicId, TopicName,
};
use levada_threads::boxed;

use crate::context::Context;
use crate::engine::Engine;
use crate::error::{GroupCommitted, GroupError};
use crate::groups::{
    AssignorName, CommitWhat, CommittedOffset, GroupCursor, GroupDescription, GroupFetch, GroupFetched, GroupMember,
    JoinGroup, LastFetches, Membership, OffsetCommit, RejectRecords, refuse_internal, split,
};

impl Engine {
    /// Joins a group as a new member. Never waits for other members.
    ///
    /// # Errors
    /// See [`GroupError`].
    #[boxed]
    pub async fn join_group(
        &self,
        who: &Principal,
        group: &GroupName,
        join: JoinGroup,
    ) -> Result<Membership, GroupError> {
        self.parts.context.authorize(who, Operation::Read, Resource::Group(group))?;
        refuse_internal(group)?;
        for topic in &join.topics {
            self.parts.context.authorize(who, Operation::Read, Resource::Topic(topic))?;
        }
        self.parts.groups.join(group, join).await
    }

    /// Renews the member's session.
    ///
    /// # Errors
    /// See [`GroupError`].
    #[boxed]
    pub async fn heartbeat(
        &self,
        who: &Principal,
        group: &GroupName,
        member: &MemberId,
    ) -> Result<Membership, GroupError> {
        self.parts.context.authorize(who, Operation::Read, Resource::Group(group))?;
        self.parts.groups.heartbeat(group, member).await
    }

    /// Reads the partitions of a member from its cursor on; waits at most `fetch.wait` for records or another
    /// assignment. The member releases the partitions that an earlier response listed as revoked.
    ///
    /// # Errors
    /// See [`GroupError`].
    #[boxed]
    pub async fn fetch_group(
        &self,
        who: &Principal,
        group: &GroupName,
        member: &MemberId,
        fetch: GroupFetch,
    ) -> Result<GroupFetched, GroupError> {
        self.parts.context.authorize(who, Operation::Read, Resource::Group(group))?;
        self.parts.groups.fetch(who, group, member, fetch).await
    }

    /// Whether a member continues exactly at a cursor: it holds partitions, and all that it keeps were delivered in the
    /// same holding and still have the records after the cursor.
    ///
    /// # Errors
    /// See [`GroupError`].
    #[boxed]
    pub async fn member_resumes(
        &self,
        who: &Principal,
        group: &GroupName,
        member: &MemberId,
        cursor: &GroupCursor,
    ) -> Result<bool, GroupError> {
        self.parts.context.authorize(who, Operation::Read, Resource::Group(group))?;
        self.parts.groups.resumes(group, member, cursor).await
    }

    /// Offsets between the positions of a member's cursor and the ends of the partitions.
    #[must_use]
    pub fn group_lag(&self, cursor: &GroupCursor) -> u64 {
        self.parts.groups.lag(cursor)
    }

    /// Commits offsets of partitions that the member holds, durably. If positions are beyond the end of their
    /// partition, the error is [`GroupError::Offsets`] with their indexes in the cursor or list, and nothing is
    /// committed.
    ///
    /// # Errors
    /// See [`GroupError`].
    #[boxed]
    pub async fn commit_member(
        &self,
        who: &Principal,
        group: &GroupName,
        member: &MemberId,
        what: CommitWhat,
    ) -> Result<GroupCommitted, GroupError> {
        self.parts.context.authorize(who, Operation::Read, Resource::Group(group))?;
        self.parts.groups.commit(group, member, what).await
    }

    /// Copies records that the member cannot process to `<topic>.dead-letter`, each once even if the request is
    /// repeated. Returns where they are, in order. The member must hold their partitions. Commits nothing.
    ///
    /// # Errors
    /// See [`GroupError`]; [`GroupError::Offsets`] has the indexes of offsets without a record. If storing fails after
    /// some were stored, it is [`GroupError::InPart`]; then the same request can be repeated.
    #[boxed]
    pub async fn reject(
        &self,
        who: &Principal,
        group: &GroupName,
        member: &MemberId,
        reject: RejectRecords,
    ) -> Result<Vec<(TopicName, PartitionIndex, Offset)>, GroupError> {
        self.parts.context.authorize(who, Operation::Read, Resource::Group(group))?;
        self.parts.dead_letters.reject(who, group, member, reject).await
    }

    /// Leaves the group. The member's partitions are assigned to others at once.
    ///
    /// # Errors
    /// See [`GroupError`].
    #[boxed]
    pub async fn leave_group(&self, who: &Principal, group: &GroupName, member: &MemberId) -> Result<(), GroupError> {
        self.parts.context.authorize(who, Operation::Read, Resource::Group(group))?;
        self.parts.groups.leave(group, member).await
    }

    /// All groups that `who` may see, by name.
    ///
    /// # Errors
    /// See [`GroupError`].
    #[boxed]
    pub async fn list_groups(&self, who: &Principal) -> Result<Vec<GroupSummary>, GroupError> {
        let mut groups = self.parts.groups.list().await?;
        groups.retain(|summary| {
            self.parts.context.authorize(who, Operation::Describe, Resource::Group(&summary.group)).is_ok()
        });
        groups.sort_by(|a, b| a.group.cmp(&b.group));
        Ok(groups)
    }

    /// Describes a group.
    ///
    /// # Errors
    /// See [`GroupError`].
    #[boxed]
    pub async fn describe_group(&self, who: &Principal, group: &GroupName) -> Result<GroupDescription, GroupError> {
        self.parts.context.authorize(who, Operation::Describe, Resource::Group(group))?;
        let (view, last_fetches) = self.parts.groups.view(group).await?;
        let GroupView { state, generation, assignor, fallback, members, offsets, .. } = view;
        let (assignor, assignor_config) = assignor.as_deref().map(AssignorName::of_vote).unzip();
        let fallback = fallback.map(|fallback| AssignorFallback {
            assignor: AssignorName::of_vote(&fallback.assignor).0.into(),
            ..fallback
        });
        Ok(GroupDescription {
            group: group.clone(),
            state,
            generation: generation.0,
            assignor: assignor.map(Arc::from),
            assignor_config: assignor_config.flatten().map(Arc::from),
            fallback,
            members: members
                .into_iter()
                .map(|member| group_member(&self.parts.context, member, &last_fetches))
                .collect(),
            offsets: self.parts.groups.offsets_with_lag(offsets).await,
        })
    }

    /// The topics that a group reads, by name: those of its members or, without members, those of its committed
    /// offsets.
    ///
    /// # Errors
    /// See [`GroupError`].
    #[boxed]
    pub async fn group_topics(&self, who: &Principal, group: &GroupName) -> Result<Vec<TopicName>, GroupError> {
        self.parts.context.authorize(who, Operation::Describe, Resource::Group(group))?;
        let (view, _) = self.parts.groups.view(group).await?;
        let mut names: BTreeSet<TopicName> = view.members.into_iter().flat_map(|member| member.topics).collect();
        if names.is_empty() {
            let ids: BTreeSet<TopicId> = view.offsets.into_iter().map(|(at, _)| at.topic).collect();
            let topics = self.parts.context.catalog.topics();
            names = ids.into_iter().filter_map(|id| Some(topics.by_id(id)?.name().clone())).collect();
        }
        Ok(names.into_iter().collect())
    }

    /// The committed offsets of a group, by topic and partition, without those of deleted topics.
    ///
    /// # Errors
    /// See [`GroupError`].
    #[boxed]
    pub async fn group_offsets(&self, who: &Principal, group: &GroupName) -> Result<Vec<CommittedOffset>, GroupError> {
        self.parts.context.authorize(who, Operation::Read, Resource::Group(group))?;
        self.parts.groups.offsets(group).await
    }

    /// Commits offsets of a group without members, durably, all in one batch. With `dry_run`, only returns them.
    ///
    /// # Errors
    /// See [`GroupError`].
    #[boxed]
    pub async fn commit_group_offsets(
        &self,
        who: &Principal,
        group: &GroupName,
        offsets: Vec<OffsetCommit>,
        dry_run: bool,
    ) -> Result<Vec<CommittedOffset>, GroupError> {
        self.parts.context.authorize(who, Operation::Write, Resource::Group(group))?;
        refuse_internal(group)?;
        for commit in &offsets {
            self.parts.context.authorize(who, Operation::Read, Resource::Topic(&commit.topic))?;
        }
        self.parts.groups.commit_offsets(group, offsets, dry_run).await
    }

    /// Deletes a group without members, with its offsets.
    ///
    /// # Errors
    /// See [`GroupError`].
    #[boxed]
    pub async fn delete_group(&self, who: &Principal, group: &GroupName) -> Result<(), GroupError> {
        self.parts.context.authorize(who, Operation::Delete, Resource::Group(group))?;
        refuse_internal(group)?;
        self.parts.groups.delete(group).await
    }

    /// The node that coordinates the group of this name now. Calls at other nodes take one more step.
    ///
    /// # Errors
    /// When there is no coordinator now.
    #[boxed]
    pub async fn group_coordinator(&self, group: &str) -> Result<NodeId, GroupError> {
        Ok(self.parts.groups.shards().node_of(group).await?)
    }
}

fn group_member(context: &Context, summary: MemberSummary, last_fetches: &LastFetches) -> GroupMember {
    let MemberSummary { view, instance_id, client, topics, classic_assignment } = summary;
    let (mut assignment, revoked) = split(view.owned_partitions);
    for (name, partitions) in classic_assignment {
        let Some(state) = context.catalog.get(&name).map(|topic| topic.state_full()) else { continue };
        let existing = partitions.into_iter().filter(|index| state.partition(*index).is_some());
        assignment.extend(existing.map(|index| (name.clone(), index)));
    }
    let (last_fetch_ago_ms, max_poll_interval_ms) = last_fetches.get(&view.member_id).copied().unzip();
    GroupMember {
        member_id: view.member_id,
        instance_id,
        client,
        topics,
        assignment,
        revoked,
        state: view.state,
        last_fetch_ago_ms,
        max_poll_interval_ms,
    }
}
