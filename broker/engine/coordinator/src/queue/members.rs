//! The Kafka clients of a queue (KIP-932). Each gets all partitions of its topics, so nothing rebalances.
//!
//! The queue's generation rises when an assignment may have changed. A member gets it as its epoch, together with its
//! partitions. Not here: locks, which belong to share sessions and not to members.

use std::sync::Arc;

use levada_model::{MemberId, TopicName, limits, ordered};

use super::Queue;
use super::topics::check_start;
use crate::group::cut_client;
use crate::records::ShareMemberRecord;
use crate::timers::after;
use crate::{
    ConsumerAction, Generation, KafkaMemberError, NewQueue, Now, QueueRefusal, QueueStart, ShareAssignment,
    ShareHeartbeat, ShareMember, TopicsView,
};

impl Queue {
    /// Returns none if the member leaves.
    pub(crate) fn heartbeat(
        &mut self,
        now: Now,
        topics: &dyn TopicsView,
        new: &NewQueue,
        heartbeat: ShareHeartbeat,
        starts: &[QueueStart],
    ) -> Result<Option<ShareAssignment>, QueueRefusal> {
        let ShareHeartbeat { member_id: id, action, client, host, principal, topics: named } = heartbeat;
        let known = self.members.get(&id).cloned();
        let known_epoch = match (action, &known) {
            (ConsumerAction::Join, None) if self.members.len() >= limits::GROUP_MEMBERS_MAX => {
                return Err(KafkaMemberError::GroupFull { limit: limits::GROUP_MEMBERS_MAX }.into());
            }
            (ConsumerAction::Join, _) => None,
            (_, None) => return Err(KafkaMemberError::UnknownMember(id).into()),
            (ConsumerAction::Stay(epoch), Some(known)) if [known.epoch, known.previous_epoch].contains(&epoch) => {
                Some(epoch)
            }
            (ConsumerAction::Stay(_), _) => return Err(KafkaMemberError::FencedEpoch.into()),
            (ConsumerAction::Leave | ConsumerAction::Pause, _) => {
                self.remove_member(&id);
                return Ok(None);
            }
        };
        // A client names its topics again when it has not received a response.
        let may_lack_partitions = named.is_some();
        let before = known.as_ref().map(|known| &known.topics);
        let mut subscribed = named.or_else(|| before.cloned()).unwrap_or_default();
        ordered::sort(&mut subscribed);
        subscribed.dedup();
        if before != Some(&subscribed) {
            self.subscribe(topics, &id, &subscribed, starts)?;
            self.create(new);
            if before.is_some() || self.head.generation == Generation::default() {
                self.change_assignments();
            }
        }
        let epoch = self.head.generation;
        let previous_epoch = match &known {
            Some(known) if known_epoch == Some(epoch) => known.previous_epoch,
            _ => known_epoch.unwrap_or(epoch),
        };
        let partitions = (may_lack_partitions || known_epoch != Some(epoch))
            .then(|| subscribed.iter().filter_map(|name| self.topics.get(name)).flat_map(|id| self.partitions(*id)))
            .map(Iterator::collect);
        let client = cut_client(client);
        let host = cut_client(host);
        let member = ShareMemberRecord { epoch, previous_epoch, client, host, principal, topics: subscribed };
        self.start_session(now, &id);
        if known.as_ref() != Some(&member) {
            self.members.insert(id, member);
        }
        Ok(Some(ShareAssignment { epoch, heartbeat_interval_ms: self.config().heartbeat_interval_ms, partitions }))
    }

    pub(crate) fn members(&self) -> Vec<ShareMember> {
        let members = self.members.iter().map(|(id, member)| {
            let ShareMemberRecord { epoch, client, host, topics, .. } = member.clone();
            ShareMember { member_id: id.clone(), epoch, client, host, topics }
        });
        members.collect()
    }

    pub(crate) fn principal_of(&self, member: &MemberId) -> Option<&Arc<str>> {
        self.members.get(member)?.principal.as_ref()
    }

    pub(super) fn start_session(&mut self, now: Now, member: &MemberId) {
        self.sessions.set(member, Some(after(now.tick, self.config().session_timeout_ms)));
    }

    pub(super) fn remove_member(&mut self, member: &MemberId) {
        self.members.remove(member);
        self.sessions.set(member, None);
    }

    /// Each member gets its partitions again, with its next heartbeat.
    pub(super) fn change_assignments(&mut self) {
        // Kafka's epochs have a sign.
        self.head.generation = Generation(self.head.generation.0 % i32::MAX.cast_unsigned() + 1);
    }

    /// Checks the new subscription of a member, and starts to read its topics.
    fn subscribe(
        &mut self,
        topics: &dyn TopicsView,
        id: &MemberId,
        subscribed: &[TopicName],
        starts: &[QueueStart],
    ) -> Result<(), QueueRefusal> {
        self.follow_topics(topics);
        self.check_topics(self.config(), subscribed)?;
        let others = self.members.iter().filter(|(other, _)| *other != id).flat_map(|(_, member)| &member.topics);
        let limit_bytes = limits::GROUP_SUBSCRIPTIONS_BYTES_MAX;
        if others.chain(subscribed).map(|name| size_of::<TopicName>() + name.as_str().len()).sum::<usize>()
            > limit_bytes
        {
            let rule = format!("those of all members may have {limit_bytes} bytes");
            return Err(KafkaMemberError::SubscriptionsFull(rule).into());
        }
        let mut found = Vec::new();
        let mut needed = Vec::new();
        for name in subscribed.iter().filter(|name| !self.topics.contains_key(name) && topics.topic(name).is_some()) {
            match starts.iter().find(|start| start.topic == *name && check_start(topics, start).is_ok()) {
                Some(start) => found.push(start),
                None => needed.push(name.clone()),
            }
        }
        if !needed.is_empty() {
            return Err(QueueRefusal::StartsNeeded(needed));
        }
        found.into_iter().for_each(|start| self.start_at(topics, start));
        Ok(())
    }
}
