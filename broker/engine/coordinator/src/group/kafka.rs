//! What Kafka clients do with a group of any protocol: they commit, read and delete offsets, remove members, and
//! describe it.

use std::sync::Arc;

use bytes::Bytes;
use levada_extension::TopicPartition;
use levada_model::{InstanceId, MemberId, Timestamp, TopicName};

use super::{Context, Group};
use crate::records::{MemberRecord, OffsetRecord, Ownership};
use crate::{
    Committed, DeleteError, Generation, GroupState, KafkaCaller, KafkaCommit, KafkaGroup, KafkaMember,
    KafkaMemberError, KafkaOffsets, KafkaSubscription, StandaloneError, TopicsView, split_vote,
};

impl KafkaCommit {
    /// The offset to store; `None` if it is deleted.
    pub(crate) fn committed(self, committed_at: Timestamp) -> Option<(TopicPartition, Committed)> {
        let Self { partition, offset, leader_epoch, metadata } = self;
        Some((partition, Committed { offset: offset?, leader_epoch, committed_at, metadata }))
    }
}

impl Group {
    /// Checks whether a member, or (none) another client, may commit these offsets.
    pub(crate) fn check_kafka_commit(
        &mut self,
        ctx: &Context<'_>,
        caller: Option<&KafkaCaller>,
        commits: &[KafkaCommit],
        is_transactional: bool,
    ) -> Result<(), KafkaMemberError> {
        match caller {
            // Producers from before KIP-447 cannot name the member.
            None if is_transactional || self.active() == 0 => Ok(()),
            None => Err(StandaloneError::Active(self.active()).into()),
            Some(caller) if self.members.is_empty() => self.check_classic_commit(ctx, caller, is_transactional),
            Some(caller) => self.check_consumer_commit(caller, commits.iter().map(|commit| commit.partition)),
        }
    }

    /// Stores offsets that were checked.
    pub(crate) fn kafka_commit(&mut self, ctx: &mut Context<'_>, topics: &dyn TopicsView, commits: Vec<KafkaCommit>) {
        for commit in commits {
            let partition = commit.partition;
            if let Some((_, committed)) = commit.committed(ctx.now.time.latest) {
                self.fix_start(ctx, topics, partition.topic, None);
                self.offsets.insert(partition, OffsetRecord::Committed(committed));
            } else {
                self.delete_offset(partition);
            }
        }
        if self.active() == 0 {
            self.start_retention(ctx);
        }
    }

    pub(crate) fn kafka_offsets(&self) -> KafkaOffsets {
        KafkaOffsets { committed: self.committed(), pending: self.pending.partitions().collect() }
    }

    /// Deletes offsets, except those of topics that members read. Returns for each one whether it was deleted.
    pub(crate) fn delete_offsets(
        &mut self,
        partitions: &[(TopicName, TopicPartition)],
    ) -> Result<Vec<bool>, DeleteError> {
        if !self.is_listed() {
            return Err(DeleteError::NotFound);
        }
        let classic_topics = self.classic_topics().ok_or(DeleteError::Active(self.active()))?;
        let mut deleted = Vec::with_capacity(partitions.len());
        for (topic, partition) in partitions {
            let is_unread = !self.subscribed.contains_key(topic) && !classic_topics.contains(topic);
            if is_unread {
                self.delete_offset(*partition);
            }
            deleted.push(is_unread);
        }
        Ok(deleted)
    }

    /// The member of any protocol with this instance id.
    pub(crate) fn member_of_instance(&self, instance: &InstanceId) -> Option<&MemberId> {
        self.instances.get(instance).or_else(|| self.classic.instances.get(instance))
    }

    /// The principal of a member of any protocol, if it has one.
    pub(crate) fn principal_of(&self, member: &MemberId) -> Option<&Arc<str>> {
        match self.members.get(member) {
            Some(member) => member.principal.as_ref(),
            None => self.classic.members.get(member)?.principal.as_ref(),
        }
    }

    /// Removes a member of any protocol.
    pub(crate) fn kafka_leave(
        &mut self,
        ctx: &mut Context<'_>,
        member: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(), KafkaMemberError> {
        if !self.members.contains(member) {
            return self.classic_leave(ctx, member, instance);
        }
        self.remove_member(ctx, member);
        Ok(())
    }

    pub(crate) fn kafka_group(&self) -> KafkaGroup {
        let state = self.state();
        let generation = self.head.generation;
        // An empty group keeps the assignor of its last members, unless they were classic members.
        let is_native = !self.members.is_empty() || (self.active() == 0 && self.head.assignor.is_some());
        let (protocol_type, protocol) = match &self.head.classic {
            Some(classic) if state == GroupState::Stable => (&*classic.protocol_type, classic.protocol.as_deref()),
            Some(classic) => (&*classic.protocol_type, None),
            // Without the assignor's config.
            None if is_native => ("consumer", self.head.assignor.as_ref().map(|vote| split_vote(vote).0)),
            None if generation == Generation::default() => ("", None),
            None => ("consumer", None),
        };
        let protocol_type = protocol_type.to_owned();
        let protocol = protocol.unwrap_or_default().to_owned();
        KafkaGroup { state, generation, is_native, protocol_type, protocol }
    }

    pub(crate) fn kafka_members(&self) -> Vec<KafkaMember> {
        let KafkaGroup { state, protocol, generation, .. } = self.kafka_group();
        let classic = self.classic.members.iter().map(|(id, member)| KafkaMember {
            member_id: id.clone(),
            instance_id: member.instance_id.clone(),
            client: member.client.clone(),
            host: member.host.clone(),
            subscription: KafkaSubscription::Classic {
                metadata: member.metadata(&protocol).cloned().unwrap_or_default(),
                assignment: if state == GroupState::Stable { member.assignment.clone() } else { Bytes::new() },
            },
        });
        classic.chain(self.members.iter().map(|(id, member)| native_member(id, member, generation))).collect()
    }

    /// Deletes the committed offset, the offsets of open transactions, and the end offset at which the group started.
    fn delete_offset(&mut self, at: TopicPartition) {
        if self.offsets.remove(&at).is_none() && self.pending.has(at) {
            self.offsets.touch(at);
        }
        if let Some(start) = self.starts.get_mut(&at.topic) {
            start.ends.retain(|(partition, _)| *partition != at.partition);
        }
    }
}

fn native_member(id: &MemberId, member: &MemberRecord, generation: Generation) -> KafkaMember {
    let consumer = member.consumer.as_deref();
    let mut owned = Vec::new();
    let mut target = Vec::new();
    for (partition, entry) in &member.partitions {
        if entry.ownership != Ownership::Pending {
            owned.push((entry.topic.clone(), *partition));
        }
        if !matches!(entry.ownership, Ownership::Revoking(_)) {
            target.push((entry.topic.clone(), *partition));
        }
    }
    KafkaMember {
        member_id: id.clone(),
        instance_id: member.instance_id.clone(),
        client: member.client.clone(),
        host: consumer.map(|consumer| consumer.host.clone()).unwrap_or_default(),
        subscription: KafkaSubscription::Native {
            epoch: consumer.map_or(generation, |consumer| consumer.epoch),
            topics: member.split_topics().0.to_vec(),
            pattern: consumer.map(|consumer| consumer.pattern.clone()).unwrap_or_default(),
            owned,
            target,
        },
    }
}
