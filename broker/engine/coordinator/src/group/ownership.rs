//! The moves of partitions between members. All changes of ownership are here, so that a partition never has two
//! owners.

use levada_extension::TopicPartition;
use levada_model::{MemberId, Tick, TopicName};

use super::members::Revocation;
use super::{Context, Group};
use crate::AssignmentEpoch;
use crate::records::{MemberPartition, MemberRecord, Ownership};

impl Group {
    /// Makes `member` the owner of a free partition.
    pub(super) fn assign_partition(
        &mut self,
        ctx: &mut Context<'_>,
        member: &MemberId,
        partition: TopicPartition,
        topic: TopicName,
    ) {
        let before = self.owners.insert(partition, member.clone());
        assert!(before.is_none(), "the partition has no owner");
        let ownership = Ownership::Owned(AssignmentEpoch(self.head.generation.0));
        self.member_mut(member).partitions.insert(partition, MemberPartition { topic, ownership });
        ctx.changed.insert(member.clone());
    }

    /// Makes `member` the next owner of a partition that another member owns.
    pub(super) fn wait_for_partition(&mut self, member: &MemberId, partition: TopicPartition, topic: TopicName) {
        self.next_owners.insert(partition, member.clone());
        self.member_mut(member).partitions.insert(partition, MemberPartition { topic, ownership: Ownership::Pending });
    }

    /// `member` no longer waits for a partition.
    pub(super) fn stop_waiting(&mut self, member: &MemberId, partition: TopicPartition) {
        self.next_owners.remove(&partition);
        self.member_mut(member).partitions.remove(&partition);
    }

    /// Revokes a partition: `member` must release it before `deadline`.
    pub(super) fn revoke(
        &mut self,
        ctx: &mut Context<'_>,
        member: &MemberId,
        partition: TopicPartition,
        deadline: Tick,
    ) {
        let entry = self.partition_mut(member, partition);
        let epoch = entry.ownership.epoch().expect("only owned partitions are revoked");
        entry.ownership = Ownership::Revoking(epoch);
        self.revoking += 1;
        self.activity(member).revocations.insert(partition, Revocation { is_reported: false, deadline });
        ctx.changed.insert(member.clone());
    }

    /// Cancels a revocation: `member` keeps the partition with the same epoch.
    pub(super) fn cancel_revocation(&mut self, ctx: &mut Context<'_>, member: &MemberId, partition: TopicPartition) {
        let entry = self.partition_mut(member, partition);
        let epoch = entry.ownership.epoch().expect("only owned partitions are kept");
        entry.ownership = Ownership::Owned(epoch);
        self.revoking -= 1;
        self.activity(member).revocations.remove(&partition);
        ctx.changed.insert(member.clone());
    }

    /// Releases a partition of `member`. The next owner gets it.
    pub(super) fn release(&mut self, ctx: &mut Context<'_>, member: &MemberId, partition: TopicPartition) {
        let entry = self.member_mut(member).partitions.remove(&partition).expect("the member has the partition");
        self.activity(member).revocations.remove(&partition);
        ctx.changed.insert(member.clone());
        self.free(ctx, partition, entry);
    }

    /// Frees the partition of an entry that was removed from its member. The next owner gets it.
    pub(super) fn free(&mut self, ctx: &mut Context<'_>, partition: TopicPartition, entry: MemberPartition) {
        match entry.ownership {
            Ownership::Pending => {
                self.next_owners.remove(&partition);
                return;
            }
            Ownership::Revoking(_) => self.revoking -= 1,
            Ownership::Owned(_) => {}
        }
        self.owners.remove(&partition);
        if let Some(next_owner) = self.next_owners.remove(&partition) {
            self.assign_partition(ctx, &next_owner, partition, entry.topic);
        }
    }

    /// Removes a partition that was deleted from its owner and from its next owner.
    pub(super) fn remove_partition(&mut self, ctx: &mut Context<'_>, partition: TopicPartition) {
        if let Some(next_owner) = self.next_owners.get(&partition).cloned() {
            self.stop_waiting(&next_owner, partition);
            ctx.changed.insert(next_owner);
        }
        if let Some(owner) = self.owners.get(&partition).cloned() {
            self.release(ctx, &owner, partition);
        }
    }

    pub(super) fn member_mut(&mut self, member: &MemberId) -> &mut MemberRecord {
        self.members.get_mut(member).expect("only members of the group have partitions")
    }

    fn partition_mut(&mut self, member: &MemberId, partition: TopicPartition) -> &mut MemberPartition {
        self.member_mut(member).partitions.get_mut(&partition).expect("the member has the partition")
    }
}
