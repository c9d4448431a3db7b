//! The members of a group: they join, return with their instance id, send requests, and leave.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_extension::TopicPartition;
use levada_model::{CollectTree, MemberId, Tick, TopicName, limits};

use super::consumer::ConsumerActivity;
use super::{Context, Group, Timer};
use crate::records::{MemberPartition, MemberRecord};
use crate::timers::after;
use crate::{JoinError, MemberView, NewMember, TopicsView};

/// Every request renews a member's session. Only a fetch also shows that the member still reads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestKind {
    Fetch,
    Other,
}

impl Group {
    pub(crate) fn join(
        &mut self,
        ctx: &mut Context<'_>,
        topics: &dyn TopicsView,
        member: NewMember,
    ) -> Result<MemberView, JoinError> {
        if !self.classic.members.is_empty() {
            return Err(JoinError::InconsistentProtocol);
        }
        let id = member.member_id.clone();
        assert!(!self.members.contains(&id), "every join has a new member id");
        let before = member.instance_id.as_ref().and_then(|instance| self.instances.get(instance)).cloned();
        let old = before.as_ref().and_then(|before| self.members.get(before));
        let others_bytes =
            self.subscription_bytes - old.map_or(0, |old| subscription_bytes(&old.topics, &old.assignor));
        if others_bytes + subscription_bytes(&member.topics, &member.assignor) > limits::GROUP_SUBSCRIPTIONS_BYTES_MAX {
            return Err(JoinError::SubscriptionsFull { limit_bytes: limits::GROUP_SUBSCRIPTIONS_BYTES_MAX });
        }
        let starts = self.starts_with(topics, &member.topics, member.start);
        match before {
            Some(before) => self.take_over(ctx, &before, member),
            None => self.add_member(ctx, member)?,
        }
        for (topic, start) in starts {
            self.fix_start(ctx, topics, topic, Some(start));
        }
        Ok(self.view(&id))
    }

    /// A member fetches.
    pub(crate) fn poll(&mut self, ctx: &mut Context<'_>, member: &MemberId, again: bool) -> MemberView {
        if !again {
            let reported = self.activities[member].revocations.iter().filter(|(_, revocation)| revocation.is_reported);
            let reported: Vec<_> = reported.map(|(partition, _)| *partition).collect();
            reported.into_iter().for_each(|partition| self.release(ctx, member, partition));
        }
        self.note_request(ctx, member, RequestKind::Fetch);
        self.respond(member)
    }

    /// A member sends a heartbeat.
    pub(crate) fn heartbeat(&mut self, ctx: &mut Context<'_>, member: &MemberId) -> MemberView {
        self.note_request(ctx, member, RequestKind::Other);
        self.respond(member)
    }

    /// The response to a member. It reports all revocations.
    fn respond(&mut self, member: &MemberId) -> MemberView {
        self.activity(member).revocations.values_mut().for_each(|revocation| revocation.is_reported = true);
        self.view(member)
    }

    fn add_member(&mut self, ctx: &mut Context<'_>, member: NewMember) -> Result<(), JoinError> {
        if self.members.len() >= limits::GROUP_MEMBERS_MAX {
            return Err(JoinError::GroupFull { limit: limits::GROUP_MEMBERS_MAX });
        }
        let id = member.member_id.clone();
        let first = self.members.is_empty();
        self.insert_member(ctx, id, record(member, Vec::new(), BTreeMap::new()));
        if first {
            self.head.empty_since = None;
            self.timers.set(&Timer::Expiry, None);
            self.delay_first_rebalance(ctx);
        } else {
            self.request_rebalance(ctx);
        }
        Ok(())
    }

    /// A member replaces the one with the same instance id. It gets the same partitions with their epochs. With the
    /// same subscription nothing changes for the others (KIP-345).
    fn take_over(&mut self, ctx: &mut Context<'_>, before: &MemberId, member: NewMember) {
        let id = member.member_id.clone();
        let activity = self.activities.remove(before).expect("every member has one");
        let old = self.remove_record(before).expect("an instance id belongs to a member");
        ctx.changed.insert(before.clone());
        let topics: BTreeSet<_> = member.topics.iter().cloned().collect_tree();
        let same =
            old.topics.iter().cloned().collect_tree::<BTreeSet<_>>() == topics && old.assignor == member.assignor;
        let mut replaced = old.replaced;
        replaced.push(before.clone());
        if replaced.len() > limits::REPLACED_MEMBERS_REMEMBERED {
            replaced.remove(0);
        }
        self.insert_member(ctx, id.clone(), record(member, replaced, old.partitions));
        // Revocations were reported to the old process only.
        let revocations = activity
            .revocations
            .into_iter()
            .map(|(partition, revocation)| (partition, Revocation { is_reported: false, ..revocation }));
        self.activity(&id).revocations = revocations.collect_tree();
        for (partition, entry) in self.members.get(&id).expect("just inserted").partitions.clone() {
            let index = if entry.ownership.epoch().is_some() { &mut self.owners } else { &mut self.next_owners };
            index.insert(partition, id.clone());
            if topics.contains(&entry.topic) {
                continue;
            }
            // The new process does not read this topic, and the old one has stopped.
            if entry.ownership.epoch().is_some() {
                self.release(ctx, &id, partition);
            } else {
                self.stop_waiting(&id, partition);
            }
        }
        self.set_member_timer(&id);
        if !same {
            self.request_rebalance(ctx);
        }
    }

    pub(crate) fn remove_member(&mut self, ctx: &mut Context<'_>, member: &MemberId) {
        self.activities.remove(member);
        let record = self.remove_record(member).expect("only members of the group are removed");
        ctx.changed.insert(member.clone());
        for (partition, entry) in record.partitions {
            self.free(ctx, partition, entry);
        }
        if self.members.is_empty() {
            self.last_member_left(ctx);
        } else {
            self.request_rebalance(ctx);
        }
    }

    fn insert_member(&mut self, ctx: &Context<'_>, id: MemberId, record: MemberRecord) {
        self.index_member(&id, &record);
        self.members.insert(id.clone(), record);
        self.activities.insert(id.clone(), Activity::new(ctx.now.tick));
        self.set_member_timer(&id);
    }

    pub(super) fn remove_record(&mut self, id: &MemberId) -> Option<MemberRecord> {
        let record = self.members.remove(id)?;
        self.timers.set(&Timer::Member(id.clone()), None);
        if let Some(instance) = &record.instance_id {
            self.instances.remove(instance);
        }
        record.replaced.iter().for_each(|replaced| drop(self.replaced.remove(replaced)));
        record.topics.iter().for_each(|topic| uncount(&mut self.subscribed, topic));
        self.subscription_bytes -= subscription_bytes(&record.topics, &record.assignor);
        uncount(&mut self.votes, &record.assignor);
        Some(record)
    }

    /// Updates what is derived from a member's record.
    pub(super) fn index_member(&mut self, id: &MemberId, record: &MemberRecord) {
        if let Some(instance) = &record.instance_id {
            self.instances.insert(instance.clone(), id.clone());
            let replaced = record.replaced.iter().map(|replaced| (replaced.clone(), instance.clone()));
            self.replaced.extend(replaced);
        }
        record.topics.iter().for_each(|topic| *self.subscribed.entry(topic.clone()).or_default() += 1);
        self.subscription_bytes += subscription_bytes(&record.topics, &record.assignor);
        *self.votes.entry(Arc::clone(&record.assignor)).or_default() += 1;
    }
}

/// Size of a member's subscription in its record: the assignor, the name of each topic, and name, id and count of each
/// topic with partitions.
pub(super) fn subscription_bytes(topics: &[TopicName], assignor: &str) -> usize {
    let topics: usize = topics.iter().map(|topic| 2 * (2 + topic.as_str().len()) + 16 + 4).sum();
    topics + assignor.len()
}

fn record(
    member: NewMember,
    replaced: Vec<MemberId>,
    partitions: BTreeMap<TopicPartition, MemberPartition>,
) -> MemberRecord {
    assert!(member.topics.len() <= limits::GROUP_TOPICS_MAX, "the caller limits subscriptions");
    let assignor_bytes_max = limits::ASSIGNOR_NAME_BYTES_MAX + 1 + limits::ASSIGNOR_CONFIG_BYTES_MAX;
    assert!(member.assignor.len() <= assignor_bytes_max, "the caller limits the assignor's name and config");
    MemberRecord {
        instance_id: member.instance_id,
        replaced,
        client: cut_client(member.client),
        principal: member.principal,
        topics: member.topics,
        assignor: member.assignor,
        session_timeout_ms: member.session_timeout_ms,
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        max_poll_interval_ms: member.max_poll_interval_ms,
        start: member.start,
        partitions,
        consumer: None,
    }
}

/// The client's own name, cut to its limit.
pub(crate) fn cut_client(mut client: String) -> String {
    client.truncate(client.floor_char_boundary(limits::CLIENT_BYTES_MAX));
    client
}

fn uncount<K: Ord + Clone>(counts: &mut BTreeMap<K, usize>, key: &K) {
    if let Entry::Occupied(mut entry) = counts.entry(key.clone()) {
        *entry.get_mut() -= 1;
        if *entry.get() == 0 {
            entry.remove();
        }
    }
}

/// The last requests of a member.
#[derive(Clone, Debug)]
pub(super) struct Activity {
    pub(super) last_request: Tick,
    pub(super) last_fetch: Tick,
    /// The partitions that it must release.
    pub(super) revocations: BTreeMap<TopicPartition, Revocation>,
    /// The state that only members with the protocol of KIP-848 use.
    pub(super) consumer: ConsumerActivity,
}

/// A partition that a member must release.
#[derive(Clone, Copy, Debug)]
pub(super) struct Revocation {
    /// Whether a response has reported this.
    pub(super) is_reported: bool,
    /// When the coordinator takes the partition.
    pub(super) deadline: Tick,
}

impl Activity {
    pub(super) fn new(now: Tick) -> Self {
        Self { last_request: now, last_fetch: now, revocations: BTreeMap::new(), consumer: ConsumerActivity::default() }
    }

    /// When the coordinator takes the first revoked partition.
    pub(super) fn deadline(&self) -> Option<Tick> {
        self.revocations.values().map(|revocation| revocation.deadline).min()
    }

    /// When a silent member is removed.
    fn end(&self, record: &MemberRecord) -> Tick {
        after(self.last_request, record.session_timeout_ms).min(after(self.last_fetch, record.max_poll_interval_ms))
    }
}

impl Group {
    pub(super) fn note_request(&mut self, ctx: &Context<'_>, member: &MemberId, kind: RequestKind) {
        let activity = self.activity(member);
        activity.last_request = ctx.now.tick;
        if kind == RequestKind::Fetch {
            activity.last_fetch = ctx.now.tick;
        }
        self.set_member_timer(member);
    }

    /// Sets the timer for the next work of a member.
    pub(super) fn set_member_timer(&mut self, member: &MemberId) {
        let (Some(activity), Some(record)) = (self.activities.get(member), self.members.get(member)) else {
            panic!("only members have timers");
        };
        let end = activity.end(record);
        let due = activity.deadline().map_or(end, |deadline| deadline.min(end));
        self.timers.set(&Timer::Member(member.clone()), Some(due));
    }

    /// A member's session, fetch interval or revocation deadline has ended.
    pub(super) fn member_due(&mut self, ctx: &mut Context<'_>, member: &MemberId) {
        let now = ctx.now.tick;
        let record = self.members.get(member).expect("only members have timers");
        // A Kafka client fetches without its coordinator. It stops reading late partitions only when it is fenced.
        if self.activities[member].end(record) <= now
            || record.consumer.as_ref().is_some_and(|consumer| !consumer.is_paused)
        {
            self.remove_member(ctx, member);
            return;
        }
        let late = self.activities[member].revocations.iter().filter(|(_, revocation)| revocation.deadline <= now);
        let late: Vec<_> = late.map(|(partition, _)| *partition).collect();
        late.into_iter().for_each(|partition| self.release(ctx, member, partition));
        self.set_member_timer(member);
    }

    pub(super) fn activity(&mut self, member: &MemberId) -> &mut Activity {
        self.activities.get_mut(member).expect("every member has an entry")
    }
}
