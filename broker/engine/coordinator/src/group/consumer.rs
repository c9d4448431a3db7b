//! Members with the protocol of KIP-848. They are ordinary members of the group, beside those over HTTP. They differ in
//! how they learn their partitions and release them: both with heartbeats.
//!
//! The member epoch follows the group's generation, but not while the member must release partitions. So a request with
//! the member's present epoch was not sent before it lost a partition.
//!
//! Not here: matching regular expressions. The caller does this, because it knows which topics the client may read.

use std::collections::BTreeSet;

use levada_extension::TopicPartition;
use levada_model::{MemberId, TopicName, limits};

use super::members::{RequestKind, cut_client, subscription_bytes};
use super::{Context, Group};
use crate::records::{ConsumerRecord, MemberRecord, Ownership};
use crate::{
    ConsumerAction, ConsumerAssignment, ConsumerHeartbeat, Generation, JoinError, KafkaCaller, KafkaMemberError,
    MatchedTopics, MemberError, NewMember, Start, TopicsView,
};

/// The vote of a member that names no assignor.
const DEFAULT_ASSIGNOR: &str = "cooperative-sticky";

/// What a member and the coordinator have sent to each other. After a load, nothing of it is known.
#[derive(Clone, Debug, Default)]
pub(super) struct ConsumerActivity {
    /// The last assignment in a response.
    sent: Option<BTreeSet<TopicPartition>>,
    /// The partitions that the member may be reading: those that it reported last, and all that were sent to it since.
    in_use: Option<BTreeSet<TopicPartition>>,
    /// The version of the topics with which its regular expression was matched.
    matched_version: Option<u64>,
}

impl Group {
    /// A member sends a heartbeat, which starts a session of `session_timeout_ms`. Returns none if it leaves.
    pub(crate) fn consumer_heartbeat(
        &mut self,
        ctx: &mut Context<'_>,
        topics: &dyn TopicsView,
        heartbeat: ConsumerHeartbeat,
        matched: Option<MatchedTopics>,
        session_timeout_ms: u64,
    ) -> Result<Option<ConsumerAssignment>, KafkaMemberError> {
        if !self.classic.members.is_empty() {
            return Err(KafkaMemberError::InconsistentProtocol);
        }
        let id = &heartbeat.member_id.clone();
        let subscription = subscription(self.members.get(id), &heartbeat, matched.as_ref())?;
        if heartbeat.action == ConsumerAction::Join && !self.members.contains(id) {
            self.add_consumer(ctx, topics, &heartbeat, subscription.0.clone())?;
        }
        let (member, consumer) = self.consumer(id)?;
        let known_epoch = match heartbeat.action {
            ConsumerAction::Join => None,
            ConsumerAction::Stay(epoch)
                if !consumer.is_paused && [consumer.epoch, consumer.previous_epoch].contains(&epoch) =>
            {
                Some(epoch)
            }
            ConsumerAction::Stay(_) => return Err(KafkaMemberError::FencedEpoch),
            ConsumerAction::Pause if member.instance_id.is_some() => {
                self.consumer_mut(id).is_paused = true;
                self.note_no_partitions(id);
                self.release_unused(ctx, id, None);
                return Ok(None);
            }
            ConsumerAction::Pause | ConsumerAction::Leave => {
                self.remove_member(ctx, id);
                return Ok(None);
            }
        };
        // A client sends all fields again when it has not received a response.
        let is_retry = known_epoch != Some(consumer.epoch) || heartbeat.rebalance_timeout_ms.is_some();
        self.update_consumer(ctx, &heartbeat, subscription)?;
        if self.consumer(id)?.0.session_timeout_ms != session_timeout_ms {
            let member = self.member_mut(id);
            (member.session_timeout_ms, member.max_poll_interval_ms) = (session_timeout_ms, session_timeout_ms);
        }
        if let Some(matched) = matched {
            self.activity(id).consumer.matched_version = Some(matched.version);
        }
        if known_epoch.is_none() {
            self.note_no_partitions(id);
        } else if is_retry {
            // The member would never report the release of a partition that was only in the lost response.
            self.activity(id).consumer.sent = None;
        }
        self.release_unused(ctx, id, heartbeat.owned);
        Ok(Some(self.respond_to_consumer(id, known_epoch)))
    }

    /// The member's regular expression, unless it was matched with this version of the topics.
    pub(crate) fn unmatched_pattern(&self, member: &MemberId, version: Option<u64>) -> Option<&str> {
        let (_, consumer) = self.consumer(member).ok()?;
        let is_matched = version.is_some() && self.activities[member].consumer.matched_version == version;
        (!is_matched && !consumer.pattern.is_empty()).then_some(&consumer.pattern)
    }

    /// Accepts the member's present epoch, and an earlier one if the member has owned all partitions since then
    /// (KIP-1251).
    pub(super) fn check_consumer_commit(
        &self,
        caller: &KafkaCaller,
        mut partitions: impl Iterator<Item = TopicPartition>,
    ) -> Result<(), KafkaMemberError> {
        let (member, consumer) = self.consumer(&caller.member_id)?;
        let has_owned = caller.generation < consumer.epoch
            && partitions.all(|partition| {
                let since = member.partitions.get(&partition).and_then(|entry| entry.ownership.epoch());
                since.is_some_and(|since| since.0 <= caller.generation.0)
            });
        let is_valid = !consumer.is_paused && (caller.generation == consumer.epoch || has_owned);
        if is_valid { Ok(()) } else { Err(KafkaMemberError::StaleEpoch) }
    }

    fn add_consumer(
        &mut self,
        ctx: &mut Context<'_>,
        topics: &dyn TopicsView,
        heartbeat: &ConsumerHeartbeat,
        subscribed: Vec<TopicName>,
    ) -> Result<(), KafkaMemberError> {
        if let Some(instance) = &heartbeat.instance_id
            && let Some(before) = self.instances.get(instance)
            && self.consumer(before).is_ok_and(|(_, before)| !before.is_paused)
        {
            return Err(KafkaMemberError::UnreleasedInstance(instance.clone()));
        }
        let assignor = heartbeat.assignor.clone().unwrap_or_else(|| DEFAULT_ASSIGNOR.into());
        let member = NewMember {
            member_id: heartbeat.member_id.clone(),
            instance_id: heartbeat.instance_id.clone(),
            client: heartbeat.client.clone(),
            principal: heartbeat.principal.clone(),
            topics: subscribed,
            assignor: assignor.clone(),
            session_timeout_ms: limits::CONSUMER_SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: heartbeat.rebalance_timeout_ms.unwrap_or(limits::CONSUMER_SESSION_TIMEOUT_MS),
            // The client checks its own poll interval, so each heartbeat counts as a fetch.
            max_poll_interval_ms: limits::CONSUMER_SESSION_TIMEOUT_MS,
            // The client applies its own `auto.offset.reset`. This start stores no offsets, and skips no record over
            // HTTP.
            start: Start::Earliest,
        };
        self.join(ctx, topics, member).map_err(|error| match error {
            JoinError::GroupFull { limit } => KafkaMemberError::GroupFull { limit },
            JoinError::SubscriptionsFull { .. } => group_subscriptions_full(),
            JoinError::InconsistentProtocol | JoinError::UnknownTopics(_) => KafkaMemberError::InconsistentProtocol,
        })?;
        // The group keeps its type also if the member leaves before the first assignment.
        self.head.assignor.get_or_insert(assignor);
        // Epoch 0 means that a member joins.
        if self.head.generation == Generation::default() {
            self.head.generation = self.head.generation.next(ctx.now.time.latest);
        }
        self.consumer_mut(&heartbeat.member_id).host = cut_client(heartbeat.host.clone());
        Ok(())
    }

    /// Stores the fields that a heartbeat changes.
    fn update_consumer(
        &mut self,
        ctx: &Context<'_>,
        heartbeat: &ConsumerHeartbeat,
        (topics, named_topics): (Vec<TopicName>, u16),
    ) -> Result<(), KafkaMemberError> {
        let id = &heartbeat.member_id;
        let (old, consumer) = self.consumer(id)?;
        let assignor = heartbeat.assignor.as_ref().unwrap_or(&old.assignor).clone();
        let rebalance_timeout_ms = heartbeat.rebalance_timeout_ms.unwrap_or(old.rebalance_timeout_ms);
        let pattern = heartbeat.pattern.as_ref().unwrap_or(&consumer.pattern).clone();
        let new = ConsumerRecord { pattern, named_topics, is_paused: false, ..consumer.clone() };
        let needs_rebalance = topics != old.topics || assignor != old.assignor;
        if !needs_rebalance && new == *consumer && rebalance_timeout_ms == old.rebalance_timeout_ms {
            return Ok(());
        }
        let others_bytes = self.subscription_bytes - subscription_bytes(&old.topics, &old.assignor);
        if others_bytes + subscription_bytes(&topics, &assignor) > limits::GROUP_SUBSCRIPTIONS_BYTES_MAX {
            return Err(group_subscriptions_full());
        }
        let old = self.remove_record(id).expect("just found");
        let record = MemberRecord { topics, assignor, rebalance_timeout_ms, consumer: Some(Box::new(new)), ..old };
        self.index_member(id, &record);
        self.members.insert(id.clone(), record);
        self.set_member_timer(id);
        if needs_rebalance {
            self.request_rebalance(ctx);
        }
        Ok(())
    }

    fn note_no_partitions(&mut self, member: &MemberId) {
        let activity = &mut self.activity(member).consumer;
        (activity.sent, activity.in_use) = (None, Some(BTreeSet::new()));
    }

    /// Releases the revoked partitions that the member has given up or has never learned of, and renews its session.
    fn release_unused(&mut self, ctx: &mut Context<'_>, member: &MemberId, owned: Option<BTreeSet<TopicPartition>>) {
        let activity = self.activity(member);
        if let Some(mut owned) = owned {
            // The member may still be starting to read the last assignment.
            owned.extend(activity.consumer.sent.iter().flatten());
            activity.consumer.in_use = Some(owned);
        }
        if let Some(in_use) = &activity.consumer.in_use {
            let unused: Vec<_> = activity.revocations.keys().filter(|at| !in_use.contains(at)).copied().collect();
            unused.into_iter().for_each(|partition| self.release(ctx, member, partition));
        }
        self.note_request(ctx, member, RequestKind::Fetch);
    }

    fn respond_to_consumer(&mut self, id: &MemberId, known_epoch: Option<Generation>) -> ConsumerAssignment {
        let (member, consumer) = self.consumer(id).expect("the caller has checked");
        let kept = member.partitions.iter().filter(|(_, entry)| matches!(entry.ownership, Ownership::Owned(_)));
        let partitions: BTreeSet<_> = kept.map(|(partition, _)| *partition).collect();
        let state = self.member_state(member);
        let is_releasing = known_epoch.is_some() && !self.activities[id].revocations.is_empty();
        let epoch = if is_releasing { consumer.epoch } else { self.head.generation };
        if epoch != consumer.epoch {
            let consumer = self.consumer_mut(id);
            (consumer.epoch, consumer.previous_epoch) = (epoch, known_epoch.unwrap_or(epoch));
        }
        let activity = &mut self.activity(id).consumer;
        if let Some(in_use) = &mut activity.in_use {
            in_use.extend(&partitions);
        }
        let is_new = activity.sent.replace(partitions.clone()).as_ref() != Some(&partitions);
        ConsumerAssignment { epoch, state, partitions: is_new.then_some(partitions) }
    }

    /// The member, if it has this protocol.
    pub(super) fn consumer(&self, id: &MemberId) -> Result<(&MemberRecord, &ConsumerRecord), KafkaMemberError> {
        if let Err(MemberError::FencedInstance { instance_id }) = self.check_member(id) {
            return Err(KafkaMemberError::FencedInstance { instance_id });
        }
        let found = self.members.get(id).and_then(|member| Some((member, member.consumer.as_deref()?)));
        found.ok_or_else(|| KafkaMemberError::UnknownMember(id.clone()))
    }

    fn consumer_mut(&mut self, id: &MemberId) -> &mut ConsumerRecord {
        self.member_mut(id).consumer.get_or_insert_default()
    }
}

/// The member's topics after a heartbeat, and how many of them it has named.
fn subscription(
    old: Option<&MemberRecord>,
    heartbeat: &ConsumerHeartbeat,
    matched: Option<&MatchedTopics>,
) -> Result<(Vec<TopicName>, u16), KafkaMemberError> {
    let (old_named, old_matched) = old.map(MemberRecord::split_topics).unwrap_or_default();
    let named: BTreeSet<_> = heartbeat.topics.as_deref().unwrap_or(old_named).iter().collect();
    let matched = matched.map_or(old_matched, |matched| &matched.topics).iter().filter(|topic| !named.contains(topic));
    let topics: Vec<_> = named.iter().copied().chain(matched).cloned().collect();
    let limit = limits::GROUP_TOPICS_MAX;
    if topics.len() > limit {
        return Err(KafkaMemberError::SubscriptionsFull(format!("a member has at most {limit} topics")));
    }
    Ok((topics, u16::try_from(named.len()).expect("within the limit")))
}

fn group_subscriptions_full() -> KafkaMemberError {
    let limit = limits::GROUP_SUBSCRIPTIONS_BYTES_MAX;
    KafkaMemberError::SubscriptionsFull(format!("those of a group have at most {limit} bytes"))
}
