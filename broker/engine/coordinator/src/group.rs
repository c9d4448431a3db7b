//! One group: its members, the owner of each partition, and the committed offsets.
//!
//! `head`, `members`, `offsets` and `starts` are exactly what is stored, and survive a restart. Everything else is
//! derived from them or temporary (sessions, deadlines, reported revocations), and starts empty when the group is
//! loaded. Offsets of open transactions are in `pending`; the log has them, too.

mod classic;
mod consumer;
mod kafka;
mod load;
mod members;
mod offsets;
mod ownership;
mod rebalance;
mod topics;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_extension::TopicPartition;
use levada_model::{GroupName, InstanceId, MemberId, RateMeter, Tick, TopicId, TopicName};

use crate::records::{ClassicMemberRecord, GroupRecord, Key, MemberRecord, OffsetRecord, StartRecord};
use crate::saved::{SavedGroup, SavedStart};
use crate::timers::Timers;
use crate::tracked::Tracked;
use crate::{
    AssignTask, ClassicResponse, CoordinatorOptions, CoordinatorRecord, MemberError, Now, TopicInfo, TopicsView,
};
use classic::Classic;
pub use classic::MODULE_PROTOCOLS;
use members::Activity;
pub(crate) use members::cut_client;
use offsets::Pending;
use rebalance::Rebalance;

#[derive(Clone, Debug)]
pub(crate) struct Group {
    name: GroupName,
    head: GroupRecord,
    /// The head as it is stored.
    stored: Option<GroupRecord>,
    members: Tracked<MemberId, MemberRecord>,
    offsets: Tracked<TopicPartition, OffsetRecord>,
    /// How fast the committed offsets move. A load measures it again, from the commits that compaction has left.
    meters: BTreeMap<TopicPartition, RateMeter>,
    /// Where the group started to read each topic.
    starts: Tracked<TopicId, StartRecord>,
    pending: Pending,
    /// The owner of each partition, also while it is being revoked.
    owners: BTreeMap<TopicPartition, MemberId>,
    /// The next owner of each partition that another member still owns.
    next_owners: BTreeMap<TopicPartition, MemberId>,
    /// Partitions that are being revoked.
    revoking: usize,
    instances: BTreeMap<InstanceId, MemberId>,
    replaced: BTreeMap<MemberId, InstanceId>,
    /// How many members subscribe to each topic.
    subscribed: BTreeMap<TopicName, usize>,
    /// Size of all subscriptions in the members' records.
    subscription_bytes: usize,
    /// How many members vote for each assignor.
    votes: BTreeMap<Arc<str>, usize>,
    /// The subscribed topics. Members own partitions of these only.
    known_topics: BTreeMap<TopicName, TopicInfo>,
    activities: BTreeMap<MemberId, Activity>,
    rebalance: Rebalance,
    /// Members of Kafka's classic protocol. A group has members of one protocol only.
    classic: Classic,
    timers: Timers<Timer>,
}

/// The kinds of pending work. Work that is due at the same time is done in this order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    /// A member's session, fetch interval or revocation deadline ends.
    Member(MemberId),
    /// A classic member's session ends.
    ClassicMember(MemberId),
    /// A phase of a classic rebalance ends, or the time of its module, or the wait for its second round.
    ClassicPhase,
    /// The assignor's time is over.
    Assignor,
    /// A rebalance starts.
    Rebalance,
    /// The offsets of a group without members expire.
    Expiry,
}

/// What an event may use, and its effects.
pub(crate) struct Context<'a> {
    pub(crate) now: Now,
    pub(crate) options: &'a CoordinatorOptions,
    /// The group's setting, which replaces the votes of its members.
    pub(crate) assignor: Option<&'a Arc<str>>,
    pub(crate) next_token: &'a mut u64,
    /// Members whose waiting fetches must check their partitions again.
    pub(crate) changed: BTreeSet<MemberId>,
    pub(crate) assign: Vec<AssignTask>,
    pub(crate) responses: Vec<ClassicResponse>,
}

impl Group {
    pub(crate) fn new(name: GroupName) -> Self {
        Self {
            name,
            head: GroupRecord::default(),
            stored: None,
            members: Tracked::default(),
            offsets: Tracked::default(),
            meters: BTreeMap::new(),
            starts: Tracked::default(),
            pending: Pending::default(),
            owners: BTreeMap::new(),
            next_owners: BTreeMap::new(),
            revoking: 0,
            instances: BTreeMap::new(),
            replaced: BTreeMap::new(),
            subscribed: BTreeMap::new(),
            subscription_bytes: 0,
            votes: BTreeMap::new(),
            known_topics: BTreeMap::new(),
            activities: BTreeMap::new(),
            rebalance: Rebalance::default(),
            classic: Classic::default(),
            timers: Timers::default(),
        }
    }

    /// Whether the group has no state.
    pub(crate) fn is_unused(&self) -> bool {
        let is_empty = self.offsets.is_empty() && self.pending.is_empty() && self.starts.is_empty();
        self.active() == 0 && is_empty && self.head == GroupRecord::default()
    }

    pub(crate) fn has_members(&self) -> bool {
        self.active() > 0
    }

    /// Members of both protocols.
    fn active(&self) -> usize {
        self.members.len() + self.classic.members.len()
    }

    /// When the group has pending work.
    pub(crate) fn next_due(&self) -> Option<Tick> {
        self.timers.next()
    }

    /// Does the pending work.
    pub(crate) fn tick(&mut self, ctx: &mut Context<'_>, topics: &dyn TopicsView) {
        while let Some(timer) = self.timers.pop(ctx.now.tick) {
            match timer {
                Timer::Member(member) => self.member_due(ctx, &member),
                Timer::ClassicMember(member) => self.remove_classic_member(ctx, &member),
                Timer::ClassicPhase => self.classic_phase_ended(ctx),
                Timer::Assignor => self.assignor_timed_out(ctx),
                Timer::Rebalance => self.start_rebalance(ctx, topics),
                Timer::Expiry => self.expire(ctx, topics),
            }
        }
    }

    /// Whether `member` belongs to the group.
    pub(crate) fn check_member(&self, member: &MemberId) -> Result<(), MemberError> {
        if self.members.contains(member) {
            return Ok(());
        }
        Err(match self.replaced.get(member) {
            Some(instance_id) => MemberError::FencedInstance { instance_id: instance_id.clone() },
            None => MemberError::UnknownMember(member.clone()),
        })
    }

    /// The records of all changes since the last call. They come after all offsets of open transactions in the log, so
    /// they replace these; owners of such partitions are added to `changed`.
    pub(crate) fn take_records(&mut self, changed: &mut BTreeSet<MemberId>) -> Vec<CoordinatorRecord> {
        let mut records = Vec::new();
        let head = (self.head != GroupRecord::default()).then(|| self.head.clone());
        if head != self.stored {
            records.push(self.head_record(head.as_ref()));
            self.stored = head;
        }
        records.extend(self.members.take_changed().iter().map(|member| self.member_record(member)));
        let classic = self.classic.members.take_changed();
        records.extend(classic.iter().map(|member| self.classic_record(member)));
        records.extend(self.starts.take_changed().iter().map(|topic| self.start_record(*topic)));
        for partition in self.offsets.take_changed() {
            if self.pending.supersede_all(partition) {
                changed.extend(self.owners.get(&partition).cloned());
            }
            self.measure(partition);
            records.push(self.offset_record(partition));
        }
        records
    }

    /// Records with the whole state of the group.
    pub(crate) fn all_records(&self) -> Vec<CoordinatorRecord> {
        let head = self.stored.iter().map(|head| self.head_record(Some(head)));
        let members = self.members.keys().map(|member| self.member_record(member));
        let classic = self.classic.members.keys().map(|member| self.classic_record(member));
        let starts = self.starts.keys().map(|topic| self.start_record(*topic));
        let offsets = self.offsets.keys().map(|partition| self.offset_record(*partition));
        head.chain(members).chain(classic).chain(starts).chain(offsets).collect()
    }

    /// What a backup has of the group, without its settings.
    pub(crate) fn saved(&self) -> SavedGroup {
        let offsets = self.offsets.iter().filter_map(|(at, record)| Some((*at, record.committed()?.clone())));
        let starts = self.starts.iter().map(|(topic, record)| SavedStart {
            topic: *topic,
            start: record.start,
            ends: record.ends.clone(),
        });
        SavedGroup { offsets: offsets.collect(), starts: starts.collect(), ..SavedGroup::new(self.name.clone()) }
    }

    fn head_record(&self, head: Option<&GroupRecord>) -> CoordinatorRecord {
        Key::Group.record(&self.name, head.map(GroupRecord::encode))
    }

    fn member_record(&self, member: &MemberId) -> CoordinatorRecord {
        Key::Member(member.clone()).record(&self.name, self.members.get(member).map(MemberRecord::encode))
    }

    fn classic_record(&self, member: &MemberId) -> CoordinatorRecord {
        let value = self.classic.members.get(member).map(ClassicMemberRecord::encode);
        Key::ClassicMember(member.clone()).record(&self.name, value)
    }

    fn start_record(&self, topic: TopicId) -> CoordinatorRecord {
        Key::Start(topic).record(&self.name, self.starts.get(&topic).map(StartRecord::encode))
    }

    fn offset_record(&self, partition: TopicPartition) -> CoordinatorRecord {
        Key::Offset(partition).record(&self.name, self.offsets.get(&partition).map(OffsetRecord::encode))
    }
}
