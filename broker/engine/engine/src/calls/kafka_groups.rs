//! Consumer groups: the calls of Kafka clients. Their partitions come from [`Engine::find_partition`].

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use levada_access_control::TallyKind;
use levada_coordinator::{
    ClassicJoin, ClassicJoined, ConsumerAssignment, ConsumerHeartbeat, KafkaCaller, KafkaCommit, KafkaGroup,
    KafkaMember, KafkaOffsets, KafkaSubscription, split_vote,
};
use levada_engine_errors::GroupError;
use levada_extension::TopicPartition;
use levada_model::{
    CollectTree, Denied, GroupName, InstanceId, MemberId, ModuleRef, Operation, PartitionIndex, Principal, Resource,
    TopicName, ordered,
};
use levada_running_coordinators::{GroupSettingError, KafkaGroupError, refuse_internal};
use levada_threads::boxed;

use crate::engine::Engine;

impl Engine {
    /// A partition as groups and transactions name it; none if it does not exist.
    ///
    /// # Errors
    /// If `who` may not do `operation` with the topic.
    pub fn find_partition(
        &self,
        who: &Principal,
        operation: Operation,
        topic: &TopicName,
        partition: PartitionIndex,
    ) -> Result<Option<TopicPartition>, Denied> {
        self.authorize(who, operation, Resource::Topic(topic))?;
        let topic = self.parts.context.catalog.get(topic).filter(|topic| topic.state().partition(partition).is_some());
        Ok(topic.map(|topic| TopicPartition { topic: topic.id(), partition }))
    }

    /// Joins a group with the classic protocol. Waits until the generation begins. The engine chooses the token of
    /// `join`.
    #[boxed]
    pub async fn join_classic_group(
        &self,
        who: &Principal,
        group: &GroupName,
        join: ClassicJoin,
    ) -> Result<ClassicJoined, KafkaGroupError> {
        self.authorize_member(who, group, join.member_id.as_ref(), join.instance_id.as_ref()).await?;
        refuse_internal(group)?;
        self.parts.groups.classic_join(who, group, join).await
    }

    /// Returns a classic member's assignment. Waits until the leader has sent all assignments with this call.
    #[boxed]
    pub async fn sync_classic_group(
        &self,
        who: &Principal,
        group: &GroupName,
        caller: &KafkaCaller,
        assignments: Vec<(MemberId, Bytes)>,
    ) -> Result<Bytes, KafkaGroupError> {
        self.authorize_kafka_member(who, group, Some(caller)).await?;
        self.parts.groups.classic_sync(group, caller, assignments).await
    }

    /// Renews the session of a classic member.
    #[boxed]
    pub async fn classic_heartbeat(
        &self,
        who: &Principal,
        group: &GroupName,
        caller: &KafkaCaller,
    ) -> Result<(), KafkaGroupError> {
        self.authorize_kafka_member(who, group, Some(caller)).await?;
        self.parts.groups.classic_heartbeat(group, caller).await
    }

    /// Removes a member of any protocol. The member of another principal also needs the permission to alter the group.
    #[boxed]
    pub async fn remove_member(
        &self,
        who: &Principal,
        group: &GroupName,
        member: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(), KafkaGroupError> {
        self.authorize_removal(who, group, Some(member), instance).await?;
        refuse_internal(group)?;
        self.parts.groups.kafka_leave(group, member, instance).await
    }

    /// Removes the member that has this instance id.
    #[boxed]
    pub async fn remove_instance(
        &self,
        who: &Principal,
        group: &GroupName,
        instance: &InstanceId,
    ) -> Result<(), KafkaGroupError> {
        self.authorize_removal(who, group, None, Some(instance)).await?;
        refuse_internal(group)?;
        let member = self.parts.groups.member_of_instance(group, instance).await?;
        self.parts.groups.kafka_leave(group, &member, Some(instance)).await
    }

    /// A member with the protocol of KIP-848 joins, stays, or leaves. Returns none if it leaves. Never waits for other
    /// members.
    #[boxed]
    pub async fn consumer_heartbeat(
        &self,
        who: &Principal,
        group: &GroupName,
        heartbeat: ConsumerHeartbeat,
    ) -> Result<Option<ConsumerAssignment>, KafkaGroupError> {
        self.authorize_member(who, group, Some(&heartbeat.member_id), heartbeat.instance_id.as_ref()).await?;
        refuse_internal(group)?;
        let topics = heartbeat.topics.iter().flatten();
        self.parts.context.authorize_topics(who, Operation::Read, topics).map_err(KafkaGroupError::TopicDenied)?;
        self.authorize_assignor(who, heartbeat.assignor.as_deref())?;
        self.parts.groups.consumer_heartbeat(who, group, heartbeat).await
    }

    /// Commits offsets durably, all or none. Without `caller`, the group must have no members.
    #[boxed]
    pub async fn commit_kafka_offsets(
        &self,
        who: &Principal,
        group: &GroupName,
        caller: Option<&KafkaCaller>,
        commits: Vec<KafkaCommit>,
    ) -> Result<(), KafkaGroupError> {
        self.authorize_kafka_member(who, group, caller).await?;
        self.authorize_topic_ids(who, Operation::Read, &mut commits.iter().map(|commit| commit.partition.topic))
            .map_err(KafkaGroupError::TopicDenied)?;
        self.parts.groups.kafka_commit(group, caller, commits).await?;
        if caller.is_none() {
            self.parts.context.access.audit(TallyKind::FrequentChange, who, "set offsets of group", group.as_str());
        }
        Ok(())
    }

    /// The committed and the pending offsets of a group in the topics that `who` may see; empty if it does not exist.
    #[boxed]
    pub async fn kafka_offsets(&self, who: &Principal, group: &GroupName) -> Result<KafkaOffsets, GroupError> {
        self.authorize(who, Operation::Describe, Resource::Group(group))?;
        let mut offsets = self.parts.groups.kafka_offsets(group).await?;
        offsets.committed.retain(|at, _| self.sees_topic_id(who, at.topic));
        offsets.pending.retain(|at| self.sees_topic_id(who, at.topic));
        // The metadata of a processor's positions can quote records of its sources.
        if group.is_internal() {
            offsets.committed.values_mut().for_each(|committed| committed.metadata.clear());
        }
        Ok(offsets)
    }

    /// Deletes offsets, except those of topics that members read. Returns for each one whether it was deleted.
    #[boxed]
    pub async fn delete_group_offsets(
        &self,
        who: &Principal,
        group: &GroupName,
        partitions: &[(TopicName, TopicPartition)],
    ) -> Result<Vec<bool>, KafkaGroupError> {
        self.authorize(who, Operation::Delete, Resource::Group(group)).map_err(GroupError::from)?;
        self.authorize_topic_ids(who, Operation::Read, &mut partitions.iter().map(|(_, at)| at.topic))
            .map_err(KafkaGroupError::TopicDenied)?;
        refuse_internal(group)?;
        let deleted = self.parts.groups.delete_offsets(group, partitions).await?;
        self.parts.context.access.audit(TallyKind::Change, who, "delete offsets of group", group.as_str());
        Ok(deleted)
    }

    /// All groups that `who` may see, by name.
    #[boxed]
    pub async fn list_kafka_groups(&self, who: &Principal) -> Result<Vec<(GroupName, KafkaGroup)>, GroupError> {
        self.check_login(who)?;
        let mut groups = self.parts.groups.shards().kafka_groups().await?.concat().await?;
        groups.retain(|(name, _)| self.allows(who, Operation::Describe, Resource::Group(name)));
        ordered::sort_by(&mut groups, |a, b| a.0.cmp(&b.0));
        Ok(groups)
    }

    /// A group with its members of any protocol, without the topics that `who` may not see.
    #[boxed]
    pub async fn describe_kafka_group(
        &self,
        who: &Principal,
        group: &GroupName,
    ) -> Result<(KafkaGroup, Vec<KafkaMember>), GroupError> {
        self.authorize(who, Operation::Describe, Resource::Group(group))?;
        let (described, mut members) = self.parts.groups.kafka_group(group).await?;
        let with_hidden =
            if described.is_native { BTreeSet::new() } else { self.members_with_hidden_topics(who, group).await? };
        for member in &mut members {
            match &mut member.subscription {
                KafkaSubscription::Native { topics, owned, target, .. } => {
                    topics.retain(|topic| self.sees_topic(who, topic));
                    owned.retain(|(topic, _)| self.sees_topic(who, topic));
                    target.retain(|(topic, _)| self.sees_topic(who, topic));
                }
                // Both are the client's own bytes, so they are shown whole or not at all.
                KafkaSubscription::Classic { metadata, assignment } if with_hidden.contains(&member.member_id) => {
                    (*metadata, *assignment) = (Bytes::new(), Bytes::new());
                }
                KafkaSubscription::Classic { .. } => {}
            }
        }
        Ok((described, members))
    }

    /// Sets or (none) resets the session time-out of a group's members with the protocol of KIP-848, durably. The group
    /// need not exist. With `dry_run`, nothing changes.
    #[boxed]
    pub async fn set_group_session_timeout(
        &self,
        who: &Principal,
        group: &GroupName,
        timeout_ms: Option<u64>,
        dry_run: bool,
    ) -> Result<(), GroupSettingError> {
        self.authorize(who, Operation::Alter, Resource::Group(group)).map_err(GroupError::from)?;
        refuse_internal(group)?;
        self.parts.groups.set_session_timeout(group, timeout_ms, dry_run).await?;
        if !dry_run {
            self.parts.context.access.audit(TallyKind::Change, who, "alter group", group.as_str());
        }
        Ok(())
    }

    /// What [`set_group_session_timeout`](Self::set_group_session_timeout) has set.
    #[boxed]
    pub async fn group_session_timeout(&self, who: &Principal, group: &GroupName) -> Result<Option<u64>, GroupError> {
        self.authorize(who, Operation::Describe, Resource::Group(group))?;
        self.parts.groups.session_timeout(group).await
    }

    /// Sets or (none) resets the assignor that replaces the choices of a group's members, as for the time-out.
    #[boxed]
    pub async fn set_group_assignor(
        &self,
        who: &Principal,
        group: &GroupName,
        assignor: Option<&str>,
        dry_run: bool,
    ) -> Result<(), GroupSettingError> {
        self.authorize(who, Operation::Alter, Resource::Group(group)).map_err(GroupError::from)?;
        self.authorize_assignor(who, assignor)?;
        refuse_internal(group)?;
        self.parts.groups.set_assignor(who, group, assignor, dry_run).await?;
        if !dry_run {
            self.parts.context.access.audit(TallyKind::Change, who, "alter group", group.as_str());
        }
        Ok(())
    }

    /// What [`set_group_assignor`](Self::set_group_assignor) has set.
    #[boxed]
    pub async fn group_assignor(&self, who: &Principal, group: &GroupName) -> Result<Option<Arc<str>>, GroupError> {
        self.authorize(who, Operation::Describe, Resource::Group(group))?;
        self.parts.groups.assignor(group).await
    }

    /// The groups that have settings and that `who` may see, by name.
    #[boxed]
    pub async fn list_configured_groups(&self, who: &Principal) -> Result<Vec<GroupName>, GroupError> {
        self.check_login(who)?;
        let mut groups = self.parts.groups.configured_groups().await?;
        groups.retain(|name| self.allows(who, Operation::Describe, Resource::Group(name)));
        ordered::sort(&mut groups);
        Ok(groups)
    }

    fn authorize_assignor(&self, who: &Principal, assignor: Option<&str>) -> Result<(), GroupError> {
        if let Some(module) = assignor.and_then(|text| ModuleRef::in_setting(split_vote(text.trim()).0)) {
            self.authorize(who, Operation::Read, Resource::Module(&module.name))?;
        }
        Ok(())
    }

    /// The classic members that name a topic which `who` may not see.
    async fn members_with_hidden_topics(
        &self,
        who: &Principal,
        group: &GroupName,
    ) -> Result<BTreeSet<MemberId>, GroupError> {
        if !self.parts.context.access.has_principals() {
            return Ok(BTreeSet::new());
        }
        let members = self.parts.groups.view(group).await?.0.members.into_iter();
        let hidden = members.filter(|member| {
            member.topics.iter().chain(member.classic_assignment.keys()).any(|topic| !self.sees_topic(who, topic))
        });
        Ok(hidden.map(|member| member.view.member_id).collect_tree())
    }
}
