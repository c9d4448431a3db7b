//! Consumer groups: the calls of members and operators.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join3;
use levada_access_control::TallyKind;
use levada_api::AssignorFallback;
use levada_coordinator::{GroupSummary, GroupView, split_vote};
use levada_engine_errors::{GroupCommitted, GroupError};
use levada_model::{
    CollectTree, GroupName, MemberId, NodeId, Offset, Operation, PartitionIndex, Principal, Resource, TopicId,
    TopicName, dead_letter,
};
use levada_running_coordinators::{
    AssignorName, CommitWhat, CommittedOffset, GroupCursor, GroupDescription, GroupFetch, GroupFetched, JoinGroup, Lag,
    Membership, OffsetCommit, RejectRecords, refuse_internal,
};
use levada_threads::boxed;

use crate::engine::Engine;

impl Engine {
    /// Joins a group as a new member. Never waits for other members.
    #[boxed]
    pub async fn join_group(
        &self,
        who: &Principal,
        group: &GroupName,
        join: JoinGroup,
    ) -> Result<Membership, GroupError> {
        self.parts.context.authorize_topics(who, Operation::Read, &join.topics)?;
        if let AssignorName::Module { module, .. } = &join.assignor {
            self.authorize(who, Operation::Read, Resource::Module(&module.name))?;
        }
        self.authorize_member(who, group, None, join.instance_id.as_ref()).await?;
        refuse_internal(group)?;
        self.parts.groups.join(who, group, join).await
    }

    /// Renews the member's session.
    #[boxed]
    pub async fn heartbeat(
        &self,
        who: &Principal,
        group: &GroupName,
        member: &MemberId,
    ) -> Result<Membership, GroupError> {
        self.authorize_member(who, group, Some(member), None).await?;
        self.parts.groups.heartbeat(group, member).await
    }

    /// Reads the partitions of a member from its cursor on; waits at most `fetch.wait` for records or another
    /// assignment. The member releases the partitions that an earlier response listed as revoked. The fetch ends as
    /// soon as `who` may not read the group or a topic of the member.
    #[boxed]
    pub async fn fetch_group(
        &self,
        who: &Principal,
        group: &GroupName,
        member: &MemberId,
        fetch: GroupFetch,
    ) -> Result<GroupFetched, GroupError> {
        self.authorize_member(who, group, Some(member), None).await?;
        self.parts.groups.fetch(who, group, member, fetch).await
    }

    /// Whether a member continues exactly at a cursor: it holds partitions, and all that it keeps were delivered in the
    /// same holding and still have the records after the cursor.
    #[boxed]
    pub async fn member_resumes(
        &self,
        who: &Principal,
        group: &GroupName,
        member: &MemberId,
        cursor: &GroupCursor,
    ) -> Result<bool, GroupError> {
        self.authorize_member(who, group, Some(member), None).await?;
        self.parts.groups.resumes(group, member, cursor).await
    }

    /// Offsets between the positions of a member's cursor and the ends of the partitions.
    pub fn group_lag(&self, cursor: &GroupCursor) -> u64 {
        self.parts.groups.lag(cursor)
    }

    /// Commits offsets of partitions that the member holds, durably. If positions are beyond the end of their
    /// partition, the error is [`GroupError::Offsets`] with their indexes in the cursor or list, and nothing is
    /// committed.
    #[boxed]
    pub async fn commit_member(
        &self,
        who: &Principal,
        group: &GroupName,
        member: &MemberId,
        what: CommitWhat,
    ) -> Result<GroupCommitted, GroupError> {
        match &what {
            CommitWhat::Cursor(cursor) => {
                self.authorize_topic_ids(who, Operation::Read, &mut cursor.positions.iter().map(|at| at.topic))?;
            }
            CommitWhat::Offsets(offsets) => {
                self.parts.context.authorize_topics(who, Operation::Read, offsets.iter().map(|(topic, ..)| topic))?;
            }
        }
        self.authorize_member(who, group, Some(member), None).await?;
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
        for topic in reject.records.iter().map(|(topic, ..)| topic).collect_tree::<BTreeSet<_>>() {
            self.authorize(who, Operation::Read, Resource::Topic(topic))?;
            // A topic whose name is too long for dead letters is rejected later.
            self.parts.context.authorize_topics(who, Operation::Write, &dead_letter::topic_of(topic))?;
        }
        self.authorize_member(who, group, Some(member), None).await?;
        self.parts.dead_letters.reject(who, group, member, reject).await
    }

    /// Leaves the group. The member's partitions are assigned to others at once. The member of another principal also
    /// needs the permission to alter the group.
    #[boxed]
    pub async fn leave_group(&self, who: &Principal, group: &GroupName, member: &MemberId) -> Result<(), GroupError> {
        self.authorize_removal(who, group, Some(member), None).await?;
        self.parts.groups.leave(group, member).await
    }

    /// The first `limit` groups after a name that `who` may see, in order.
    #[boxed]
    pub async fn list_groups(
        &self,
        who: &Principal,
        after: Option<&GroupName>,
        limit: usize,
    ) -> Result<Vec<GroupSummary>, GroupError> {
        self.check_login(who)?;
        self.parts
            .groups
            .page(after.cloned(), limit, &|group| self.allows(who, Operation::Describe, Resource::Group(group)))
            .await
    }

    /// Describes a group, without the topics that `who` may not see.
    #[boxed]
    pub async fn describe_group(&self, who: &Principal, group: &GroupName) -> Result<GroupDescription, GroupError> {
        self.authorize_description(who, group)?;
        let groups = &self.parts.groups;
        // Before the view, so that a partition with a commit in between is in both, and not in neither.
        let mut uncommitted = groups.uncommitted(group).await?;
        let (view, last_fetches) = groups.view(group).await?;
        let GroupView { state, generation, assignor, fallback, classic, mut members, mut offsets } = view;
        offsets.retain(|(at, _)| self.sees_topic_id(who, at.topic));
        let committed: BTreeSet<_> = offsets.iter().map(|(at, _)| *at).collect_tree();
        uncommitted.retain(|reading| self.sees_topic_id(who, reading.at.topic) && !committed.contains(&reading.at));
        for member in &mut members {
            member.topics.retain(|topic| self.sees_topic(who, topic));
            member.classic_assignment.retain(|topic, _| self.sees_topic(who, topic));
            member.view.owned_partitions.retain(|owned| self.sees_topic(who, &owned.topic));
        }
        let (assignor, assignor_config) = assignor.as_deref().map(split_vote).unzip();
        let fallback = fallback.map(|fallback| AssignorFallback {
            generation: fallback.generation.0,
            assignor: split_vote(&fallback.assignor).0.to_owned(),
            reason: fallback.reason,
        });
        let (offsets, uncommitted_lags, forecast) = join3(
            groups.offsets_with_lag(offsets),
            groups.uncommitted_lags(&uncommitted),
            groups.forecast(group, &|readings| {
                readings.retain(|reading| committed.contains(&reading.at));
                readings.extend_from_slice(&uncommitted);
            }),
        )
        .await;
        let (classic, assignor_warning) = classic.map(|classic| groups.classic_group(classic)).unzip();
        Ok(GroupDescription {
            group: group.clone(),
            state,
            generation: generation.0,
            assignor: assignor.map(Arc::from),
            assignor_config: assignor_config.flatten().map(Arc::from),
            assignor_warning: assignor_warning.flatten(),
            fallback,
            classic,
            members: members.into_iter().map(|member| groups.describe_member(member, &last_fetches)).collect(),
            offsets,
            uncommitted: uncommitted_lags,
            forecast,
        })
    }

    /// The lags of the groups that this node coordinates, for metrics: without the broker's own, and those that read no
    /// partition. It waits only briefly for the leaders.
    #[boxed]
    pub async fn group_lags(&self) -> Vec<(GroupName, Lag)> {
        self.parts.groups.lags_here().await
    }

    /// The topics that a group reads, by name: those of its members or, without members, those of its committed
    /// offsets. Those that `who` may not see are missing.
    #[boxed]
    pub async fn group_topics(&self, who: &Principal, group: &GroupName) -> Result<Vec<TopicName>, GroupError> {
        self.authorize(who, Operation::Describe, Resource::Group(group))?;
        let (view, _) = self.parts.groups.view(group).await?;
        let mut names: BTreeSet<TopicName> = view.members.into_iter().flat_map(|member| member.topics).collect_tree();
        if names.is_empty() {
            let ids: BTreeSet<TopicId> = view.offsets.into_iter().map(|(at, _)| at.topic).collect_tree();
            let topics = self.parts.context.catalog.topics();
            names = ids.into_iter().filter_map(|id| Some(topics.by_id(id)?.name().clone())).collect_tree();
        }
        Ok(names.into_iter().filter(|topic| self.sees_topic(who, topic)).collect())
    }

    /// The committed offsets of a group, by topic and partition, without those of topics that are deleted or that `who`
    /// may not see.
    #[boxed]
    pub async fn group_offsets(&self, who: &Principal, group: &GroupName) -> Result<Vec<CommittedOffset>, GroupError> {
        self.authorize_description(who, group)?;
        let mut offsets = self.parts.groups.offsets(group).await?;
        offsets.retain(|offset| self.sees_topic(who, &offset.topic));
        Ok(offsets)
    }

    /// No grant on a topic's prefix matches the group of its redrives, so the readers of the topic may describe that
    /// group too.
    fn authorize_description(&self, who: &Principal, group: &GroupName) -> Result<(), GroupError> {
        let prefix = dead_letter::redrive_group("");
        let redriven = group.as_str().strip_prefix(&prefix).and_then(|name| TopicName::new(name).ok());
        if redriven.is_some_and(|topic| self.allows(who, Operation::Read, Resource::Topic(&topic))) {
            return Ok(());
        }
        Ok(self.authorize(who, Operation::Describe, Resource::Group(group))?)
    }

    /// Commits offsets of a group without members, durably, all in one batch. With `dry_run`, only returns them.
    #[boxed]
    pub async fn commit_group_offsets(
        &self,
        who: &Principal,
        group: &GroupName,
        offsets: Vec<OffsetCommit>,
        dry_run: bool,
    ) -> Result<Vec<CommittedOffset>, GroupError> {
        self.authorize(who, Operation::Read, Resource::Group(group))?;
        self.parts.context.authorize_topics(who, Operation::Read, offsets.iter().map(|commit| &commit.topic))?;
        refuse_internal(group)?;
        let committed = self.parts.groups.commit_offsets(who, group, offsets, dry_run).await?;
        if !dry_run {
            self.parts.context.access.audit(TallyKind::FrequentChange, who, "set offsets of group", group.as_str());
        }
        Ok(committed)
    }

    /// Deletes a group without members, with its offsets.
    #[boxed]
    pub async fn delete_group(&self, who: &Principal, group: &GroupName) -> Result<(), GroupError> {
        self.authorize(who, Operation::Delete, Resource::Group(group))?;
        refuse_internal(group)?;
        self.parts.groups.delete(group).await?;
        self.parts.context.access.audit(TallyKind::Change, who, "delete group", group.as_str());
        Ok(())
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
