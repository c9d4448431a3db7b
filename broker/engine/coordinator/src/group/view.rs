//! Descriptions of a group and of its members.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_model::MemberId;

use super::Group;
use crate::records::{MemberRecord, OffsetRecord, Ownership};
use crate::{
    GroupState, GroupSummary, GroupView, LastFetch, MemberState, MemberSummary, MemberView, OwnedPartition,
    PartitionStart,
};

impl Group {
    /// Whether the group is listed. One that has only notes of expired offsets is not.
    pub(crate) fn is_listed(&self) -> bool {
        self.has_members() || self.offsets.is_empty() || !self.pending.is_empty() || self.has_committed()
    }

    pub(crate) fn summary(&self) -> GroupSummary {
        GroupSummary { group: self.name.clone(), state: self.state(), members: self.active() }
    }

    /// The assignors that members vote for.
    pub(crate) fn votes(&self) -> impl Iterator<Item = &Arc<str>> {
        self.votes.keys()
    }

    /// `setting` is the assignor that is set for the group.
    pub(crate) fn describe(&self, setting: Option<&Arc<str>>) -> GroupView {
        let mut members: Vec<_> = Vec::with_capacity(self.members.len());
        for (id, member) in self.members.iter() {
            members.push(MemberSummary {
                view: self.view(id),
                instance_id: member.instance_id.clone(),
                client: member.client.clone(),
                topics: member.topics.clone(),
                classic_assignment: BTreeMap::new(),
            });
        }
        members.extend(self.classic_summaries());
        GroupView {
            state: self.state(),
            generation: self.head.generation,
            assignor: self.head.assignor.clone(),
            fallback: self.head.fallback.clone(),
            classic: self.classic_view(setting),
            members,
            offsets: self.committed().into_iter().collect(),
        }
    }

    pub(crate) fn last_fetch(&self, member: &MemberId) -> Option<LastFetch> {
        let max_poll_interval_ms = self.members.get(member)?.max_poll_interval_ms;
        Some(LastFetch { at: self.activities[member].last_fetch, max_poll_interval_ms })
    }

    /// The response to a member.
    pub(super) fn view(&self, member: &MemberId) -> MemberView {
        let record = self.members.get(member).expect("only members get responses");
        MemberView {
            member_id: member.clone(),
            generation: self.head.generation,
            owned_partitions: self.owned_partitions(record),
            revoke_deadline: self.activities[member].deadline(),
            state: self.member_state(record),
            heartbeat_within_ms: record.session_timeout_ms.min(record.max_poll_interval_ms),
        }
    }

    pub(crate) fn view_of(&self, member: &MemberId) -> Option<MemberView> {
        self.members.contains(member).then(|| self.view(member))
    }

    /// The partitions that a member owns.
    pub(crate) fn owned_partitions_of(&self, member: &MemberId) -> Option<Vec<OwnedPartition>> {
        self.members.get(member).map(|record| self.owned_partitions(record))
    }

    fn owned_partitions(&self, member: &MemberRecord) -> Vec<OwnedPartition> {
        let mut owned_partitions = Vec::new();
        for (partition, entry) in &member.partitions {
            let Some(epoch) = entry.ownership.epoch() else { continue };
            let offset = self.offsets.get(partition);
            let start = self.start_in(*partition);
            let committed = offset.and_then(OffsetRecord::committed);
            owned_partitions.push(OwnedPartition {
                partition: *partition,
                topic: entry.topic.clone(),
                epoch,
                revoked: matches!(entry.ownership, Ownership::Revoking(_)),
                committed: committed.map(|committed| committed.offset),
                committed_in: committed.map(|committed| committed.leader_epoch),
                start: start.unwrap_or(PartitionStart::Earliest),
                expired: matches!(offset, Some(OffsetRecord::Expired(_))),
                undecided: self.pending.has(*partition) || (committed.is_none() && start.is_none()),
            });
        }
        owned_partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        owned_partitions
    }

    pub(super) fn member_state(&self, member: &MemberRecord) -> MemberState {
        if self.head.rebalance_due {
            MemberState::Assigning
        } else if member.partitions.is_empty() {
            MemberState::Idle
        } else if member.partitions.values().all(|entry| matches!(entry.ownership, Ownership::Owned(_))) {
            MemberState::Stable
        } else {
            MemberState::Reconciling
        }
    }

    pub(super) fn state(&self) -> GroupState {
        if self.active() == 0 {
            GroupState::Empty
        } else if self.members.is_empty() {
            self.classic_state()
        } else if self.head.rebalance_due {
            GroupState::Assigning
        } else if self.revoking > 0 || !self.next_owners.is_empty() {
            GroupState::Reconciling
        } else {
            GroupState::Stable
        }
    }
}
