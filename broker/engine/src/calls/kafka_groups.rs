//! Consumer groups: the calls of Kafka clients. Their partitions come from [`Engine::find_partition`], which checks the
//! permission for the topic.

use bytes::Bytes;
use levada_coordinator::{
    ClassicJoin, ClassicJoined, ConsumerAssignment, ConsumerHeartbeat, KafkaCaller, KafkaCommit, KafkaGroup,
    KafkaMember, KafkaOffsets,
};
use levada_extension::TopicPartition;
use levada_model::{
    Denied, GroupName, InstanceId, MemberId, Operation, PartitionIndex, Principal, Resource, TopicName,
};
use levada_threads::boxed;

use crate::engine::Engine;
use crate::error::GroupError;
use crate::groups::{GroupSettingError, KafkaGroupError, refuse_internal};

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
        self.parts.context.authorize(who, operation, Resource::Topic(topic))?;
        let topic = self.parts.context.catalog.get(topic).filter(|topic| topic.state().partition(partition).is_some());
        Ok(topic.map(|topic| TopicPartition { topic: topic.id(), partition }))
    }

    /// Joins a group with the classic protocol. Waits until the generation begins. The engine chooses the token of `join`.
    ///
    /// # Errors
    /// See [`KafkaGroupError`].
    #[boxed]
    pub async fn join_classic_group(
        &self,
        who: &Principal,
        group: &GroupName,
        join: ClassicJoin,
    ) -> Result<ClassicJoined, KafkaGroupError> {
        self.authorize_member(who, group)?;
        self.parts.groups.classic_join(group, join).await
    }

    /// Returns a classic member's assignment. Waits until the leader has sent all assignments with this call.
    ///
    /// # Errors
    /// See [`KafkaGroupError`].
    #[boxed]
    pub async fn sync_classic_group(
        &self,
        who: &Principal,
        group: &GroupName,
        caller: &KafkaCaller,
        assignments: Vec<(MemberId, Bytes)>,
    ) -> Result<Bytes, KafkaGroupError> {
        self.authorize_member(who, group)?;
        self.parts.groups.classic_sync(group, caller, assignments).await
    }

    /// Renews the session of a classic member.
    ///
    /// # Errors
    /// See [`KafkaGroupError`].
    #[boxed]
    pub async fn classic_heartbeat(
        &self,
        who: &Principal,
        group: &GroupName,
        caller: &KafkaCaller,
    ) -> Result<(), KafkaGroupError> {
        self.authorize_member(who, group)?;
        self.parts.groups.classic_heartbeat(group, caller).await
    }

    /// Removes a member of any protocol.
    ///
    /// # Errors
    /// See [`KafkaGroupError`].
    #[boxed]
    pub async fn remove_member(
        &self,
        who: &Principal,
        group: &GroupName,
        member: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(), KafkaGroupError> {
        self.authorize_member(who, group)?;
        self.parts.groups.kafka_leave(group, member, instance).await
    }

    /// Removes the member that has this instance id.
    ///
    /// # Errors
    /// See [`KafkaGroupError`].
    #[boxed]
    pub async fn remove_instance(
        &self,
        who: &Principal,
        group: &GroupName,
        instance: &InstanceId,
    ) -> Result<(), KafkaGroupError> {
        self.authorize_member(who, group)?;
        let member = self.parts.groups.member_of_instance(group, instance).await?;
        self.parts.groups.kafka_leave(group, &member, Some(instance)).await
    }

    /// A member with the protocol of KIP-848 joins, stays, or leaves. Returns none if it leaves. Never waits for other members.
    ///
    /// # Errors
    /// See [`KafkaGroupError`].
    #[boxed]
    pub async fn consumer_heartbeat(
        &self,
        who: &Principal,
        group: &GroupName,
        heartbeat: ConsumerHeartbeat,
    ) -> Result<Option<ConsumerAssignment>, KafkaGroupError> {
        self.authorize_member(who, group)?;
        for topic in heartbeat.topics.iter().flatten() {
            self.parts
                .context
                .authorize(who, Operation::Read, Resource::Topic(topic))
                .map_err(KafkaGroupError::TopicDenied)?;
        }
        self.parts.groups.consumer_heartbeat(who, group, heartbeat).await
    }

    /// Commits offsets durably, all or none. Without `caller`, the group must have no members.
    ///
    /// # Errors
    /// See [`KafkaGroupError`].
    #[boxed]
    pub async fn commit_kafka_offsets(
        &self,
        who: &Principal,
        group: &GroupName,
        caller: Option<&KafkaCaller>,
        commits: Vec<KafkaCommit>,
    ) -> Result<(), KafkaGroupError> {
        self.authorize_member(who, group)?;
        self.parts.groups.kafka_commit(group, caller, commits).await
    }

    /// The committed and the pending offsets of a group; empty if it does not exist.
    ///
    /// # Errors
    /// See [`GroupError`].
    #[boxed]
    pub async fn kafka_offsets(&self, who: &Principal, group: &GroupName) -> Result<KafkaOffsets, GroupError> {
        self.parts.context.authorize(who, Operation::Describe, Resource::Group(group))?;
        self.parts.groups.kafka_offsets(group).await
    }

    /// Deletes offsets, except those of topics that members read. Returns for each one whether it was deleted.
    ///
    /// # Errors
    /// See [`KafkaGroupError`].
    #[boxed]
    pub async fn delete_group_offsets(
        &self,
        who: &Principal,
        group: &GroupName,
        partitions: &[(TopicName, TopicPartition)],
    ) -> Result<Vec<bool>, KafkaGroupError> {
        self.parts.context.authorize(who, Operation::Delete, Resource::Group(group)).map_err(GroupError::from)?;
        refuse_internal(group)?;
        self.parts.groups.delete_offsets(group, partitions).await
    }

    /// All groups that `who` may see, by name.
    ///
    /// # Errors
    /// See [`GroupError`].
    #[boxed]
    pub async fn list_kafka_groups(&self, who: &Principal) -> Result<Vec<(GroupName, KafkaGroup)>, GroupError> {
        let mut groups = self.parts.groups.shards().kafka_groups().await?.concat().await?;
        groups
            .retain(|(name, _)| self.parts.context.authorize(who, Operation::Describe, Resource::Group(name)).is_ok());
        groups.sort_by(|a, b| a.0.cmp(&b.0));
        Ok(groups)
    }

    /// A group with its members of any protocol.
    ///
    /// # Errors
    /// See [`GroupError`].
    #[boxed]
    pub async fn describe_kafka_group(
        &self,
        who: &Principal,
        group: &GroupName,
    ) -> Result<(KafkaGroup, Vec<KafkaMember>), GroupError> {
        self.parts.context.authorize(who, Operation::Describe, Resource::Group(group))?;
        self.parts.groups.kafka_group(group).await
    }

    /// Sets or (none) resets the session time-out of a group's members with the protocol of KIP-848, durably. The group need
    /// not exist. With `dry_run`, nothing changes.
    ///
    /// # Errors
    /// See [`GroupSettingError`].
    #[boxed]
    pub async fn set_group_session_timeout(
        &self,
        who: &Principal,
        group: &GroupName,
        timeout_ms: Option<u64>,
        dry_run: bool,
    ) -> Result<(), GroupSettingError> {
        self.parts.context.authorize(who, Operation::Alter, Resource::Group(group)).map_err(GroupError::from)?;
        refuse_internal(group)?;
        self.parts.groups.set_session_timeout(group, timeout_ms, dry_run).await
    }

    /// What [`set_group_session_timeout`](Self::set_group_session_timeout) has set.
    ///
    /// # Errors
    /// See [`GroupError`].
    #[boxed]
    pub async fn group_session_timeout(&self, who: &Principal, group: &GroupName) -> Result<Option<u64>, GroupError> {
        self.parts.context.authorize(who, Operation::Describe, Resource::Group(group))?;
        self.parts.groups.session_timeout(group).await
    }

    /// The groups that have settings and that `who` may see, by name.
    ///
    /// # Errors
    /// See [`GroupError`].
    #[boxed]
    pub async fn list_configured_groups(&self, who: &Principal) -> Result<Vec<GroupName>, GroupError> {
        let mut groups = self.parts.groups.configured_groups().await?;
        groups.retain(|name| self.parts.context.authorize(who, Operation::Describe, Resource::Group(name)).is_ok());
        groups.sort();
        Ok(groups)
    }

    pub(super) fn authorize_member(&self, who: &Principal, group: &GroupName) -> Result<(), GroupError> {
        self.parts.context.authorize(who, Operation::Read, Resource::Group(group))?;
        refuse_internal(group)
    }
}
