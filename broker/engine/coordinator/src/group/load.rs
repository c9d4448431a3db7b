//! Loading a group from its records.

use std::collections::BTreeMap;

use levada_extension::TopicPartition;
use levada_model::{MemberId, TopicId};

use super::members::{Activity, Revocation};
use super::{Context, Group};
use crate::records::{ClassicMemberRecord, GroupRecord, MemberRecord, OffsetRecord, Ownership, StartRecord};
use crate::timers::after;
use crate::{AssignmentEpoch, Generation};

impl Group {
    pub(crate) fn load_head(&mut self, head: Option<GroupRecord>) {
        self.head = head.clone().unwrap_or_default();
        self.stored = head;
    }

    pub(crate) fn load_member(&mut self, id: MemberId, member: Option<MemberRecord>) {
        self.members.load(id, member);
    }

    pub(crate) fn load_classic(&mut self, id: MemberId, member: Option<ClassicMemberRecord>) {
        self.classic.members.load(id, member);
    }

    pub(crate) fn load_offset(&mut self, partition: TopicPartition, offset: Option<OffsetRecord>) {
        self.pending.supersede_all(partition);
        self.offsets.load(partition, offset);
        self.measure(partition);
    }

    pub(crate) fn load_start(&mut self, topic: TopicId, start: Option<StartRecord>) {
        self.starts.load(topic, start);
    }

    /// All records are loaded: derives the rest of the state and starts the timers.
    pub(crate) fn loaded(&mut self, ctx: &mut Context<'_>) {
        if self.active() == 0 {
            self.head.rebalance_due = false;
            self.continue_retention(ctx);
            return;
        }
        self.head.empty_since = None;
        if self.members.is_empty() {
            self.classic_loaded(ctx);
            return;
        }
        self.remove_classic_members();
        let consistent = self.remove_conflicts();
        self.index(ctx);
        if std::mem::take(&mut self.head.rebalance_due) {
            // As before the restart: without any assignment, the group waits for more members.
            if self.owners.is_empty() { self.delay_first_rebalance(ctx) } else { self.request_rebalance(ctx) }
        }
        if !consistent {
            self.request_rebalance(ctx);
        }
    }

    fn index(&mut self, ctx: &Context<'_>) {
        let members: Vec<_> = self.members.iter().map(|(id, member)| (id.clone(), member.clone())).collect();
        for (id, member) in members {
            self.index_member(&id, &member);
            let mut activity = Activity::new(ctx.now.tick);
            let deadline = after(ctx.now.tick, member.rebalance_timeout_ms);
            for (partition, entry) in &member.partitions {
                let index = if entry.ownership.epoch().is_some() { &mut self.owners } else { &mut self.next_owners };
                index.insert(*partition, id.clone());
                if matches!(entry.ownership, Ownership::Revoking(_)) {
                    self.revoking += 1;
                    activity.revocations.insert(*partition, Revocation { is_reported: false, deadline });
                }
            }
            self.activities.insert(id.clone(), activity);
            self.set_member_timer(&id);
        }
        self.restore_topics();
    }

    /// Removes contradictions that damage to the log has caused. Of two owners of a partition the later one stays, of
    /// two owners of the same generation none. A partition can have a next owner only if it has an owner. Returns
    /// whether the log was consistent.
    fn remove_conflicts(&mut self) -> bool {
        let mut owners: BTreeMap<TopicPartition, (AssignmentEpoch, Option<MemberId>)> = BTreeMap::new();
        let mut next_owners: BTreeMap<TopicPartition, MemberId> = BTreeMap::new();
        for (id, member) in self.members.iter() {
            for (partition, entry) in &member.partitions {
                let Some(epoch) = entry.ownership.epoch() else {
                    next_owners.entry(*partition).or_insert_with(|| id.clone());
                    continue;
                };
                let best = owners.entry(*partition).or_insert_with(|| (epoch, Some(id.clone())));
                match epoch.cmp(&best.0) {
                    std::cmp::Ordering::Greater => *best = (epoch, Some(id.clone())),
                    std::cmp::Ordering::Equal if best.1.as_ref() != Some(id) => best.1 = None,
                    _ => {}
                }
            }
        }
        let newest = owners.values().map(|(epoch, _)| epoch.0).max().unwrap_or_default();
        self.head.generation = self.head.generation.max(Generation(newest));
        let mut conflicts = Vec::new();
        for (id, member) in self.members.iter() {
            for (partition, entry) in &member.partitions {
                let owner = owners.get(partition).and_then(|(_, owner)| owner.as_ref());
                let is_valid = match entry.ownership {
                    Ownership::Pending => owner.is_some() && next_owners.get(partition) == Some(id),
                    Ownership::Owned(_) | Ownership::Revoking(_) => owner == Some(id),
                };
                if !is_valid {
                    conflicts.push((id.clone(), *partition));
                }
            }
        }
        for (id, partition) in &conflicts {
            self.member_mut(id).partitions.remove(partition);
        }
        conflicts.is_empty()
    }
}
