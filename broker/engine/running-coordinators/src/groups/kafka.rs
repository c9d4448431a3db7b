//! The requests of Kafka clients to groups: their limits, and the calls to the coordinator.
//!
//! Not here: permissions for the group (the engine's `calls`), and what the coordinator does (`coordinator`).

use bytes::Bytes;
use levada_coordinator::{
    ClassicJoin, ClassicJoined, ConsumerAssignment, ConsumerHeartbeat, KafkaCaller, KafkaCommit, KafkaGroup,
    KafkaMember, KafkaMemberError, KafkaOffsets, Producer,
};
use levada_engine_errors::{GroupError, TransactionError};
use levada_extension::TopicPartition;
use levada_model::base64_bytes::Base64Bytes;
use levada_model::{Denied, GroupName, InstanceId, MemberId, Operation, Principal, Resource, TopicName, limits};
use levada_threads::boxed;
use thiserror::Error;

use super::Groups;
use super::assignors::{self, UnknownAssignor};
use super::transaction_offsets::pending_error;
use crate::pattern::PatternError;
use crate::shards::ShardError;

/// Why the request of a Kafka client to a group was refused.
#[derive(Debug, Error)]
pub enum KafkaGroupError {
    /// An error that other clients can get too.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// The rules of the group's protocol reject it.
    #[error(transparent)]
    Member(#[from] KafkaMemberError),
    /// The transaction of the offsets rejects it.
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// The regular expression of a subscription is invalid.
    #[error(transparent)]
    Pattern(#[from] PatternError),
    /// The client may not read a topic of its subscription.
    #[error(transparent)]
    TopicDenied(Denied),
    /// No member has this instance id.
    #[error("the group has no member with the instance id {0}")]
    UnknownInstance(InstanceId),
    /// The session timeout is out of bounds.
    #[error("invalid session timeout {0} ms: expected {range:?}", range = limits::SESSION_TIMEOUT_MS)]
    SessionTimeout(u64),
    /// The broker has no assignor of this name.
    #[error(transparent)]
    UnknownAssignor(#[from] UnknownAssignor),
    /// A part of the request exceeds a limit.
    #[error("the request has {count} {of}: expected at most {limit}")]
    TooLarge {
        /// What is counted.
        of: &'static str,
        /// The number in the request.
        count: usize,
        limit: usize,
    },
}

impl From<ShardError> for KafkaGroupError {
    fn from(error: ShardError) -> Self {
        Self::Group(error.into())
    }
}

impl Groups {
    /// Joins a member of Kafka's classic protocol. Returns when the rebalance has all members.
    #[boxed]
    pub async fn classic_join(
        &self,
        who: &Principal,
        group: &GroupName,
        join: ClassicJoin,
    ) -> Result<ClassicJoined, KafkaGroupError> {
        check_join(&join)?;
        let rebalance_timeout_ms = rebalance_timeout(join.rebalance_timeout_ms);
        let has_hidden_topic =
            join.topics().iter().any(|topic| !self.context.allows(who, Operation::Describe, Resource::Topic(topic)));
        let principal = self.principal_of_member(who);
        let join = ClassicJoin { rebalance_timeout_ms, principal, has_hidden_topic, ..join };
        Ok(self.shards.ensure_route(group.as_str()).await?.classic_join(group.clone(), join).await??)
    }

    /// Returns the assignment of a classic member, when the leader of the group has sent all assignments.
    #[boxed]
    pub async fn classic_sync(
        &self,
        group: &GroupName,
        caller: &KafkaCaller,
        assignments: Vec<(MemberId, Bytes)>,
    ) -> Result<Bytes, KafkaGroupError> {
        for (_, assignment) in &assignments {
            check_limit("bytes in an assignment", assignment.len(), limits::CLASSIC_METADATA_BYTES_MAX)?;
        }
        let coordinator = self.coordinator_of_member(group, &caller.member_id).await?;
        let assignments = assignments.into_iter().map(|(member, bytes)| (member, Base64Bytes(bytes))).collect();
        Ok(coordinator.classic_sync(group.clone(), caller.clone(), assignments).await??.0)
    }

    /// Keeps the session of a classic member alive.
    #[boxed]
    pub async fn classic_heartbeat(&self, group: &GroupName, caller: &KafkaCaller) -> Result<(), KafkaGroupError> {
        let coordinator = self.coordinator_of_member(group, &caller.member_id).await?;
        Ok(coordinator.classic_heartbeat(group.clone(), caller.clone()).await??)
    }

    /// Removes a member that uses one of Kafka's protocols.
    #[boxed]
    pub async fn kafka_leave(
        &self,
        group: &GroupName,
        member: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(), KafkaGroupError> {
        let coordinator = self.coordinator_of_member(group, member).await?;
        Ok(coordinator.kafka_leave(group.clone(), member.clone(), instance.cloned()).await??)
    }

    /// The member that has this static instance id.
    #[boxed]
    pub async fn member_of_instance(
        &self,
        group: &GroupName,
        instance: &InstanceId,
    ) -> Result<MemberId, KafkaGroupError> {
        let member = match self.coordinator(group).await? {
            Some(coordinator) => coordinator.member_of_instance(group.clone(), instance.clone()).await?,
            None => None,
        };
        member.ok_or_else(|| KafkaGroupError::UnknownInstance(instance.clone()))
    }

    /// A heartbeat of Kafka's consumer protocol (KIP-848), which also joins and leaves.
    #[boxed]
    pub async fn consumer_heartbeat(
        &self,
        who: &Principal,
        group: &GroupName,
        mut heartbeat: ConsumerHeartbeat,
    ) -> Result<Option<ConsumerAssignment>, KafkaGroupError> {
        let assignor = heartbeat.assignor.as_deref().map(assignors::parse).transpose()?;
        heartbeat.assignor = assignor.as_ref().map(|assignor| assignor.vote().into());
        let _unchanged = assignors::hold(&self.context.modules, who, &assignor.unwrap_or_default()).await?;
        check_limit(
            "owned partitions",
            heartbeat.owned.as_ref().map_or(0, |owned| owned.len()),
            limits::CONSUMER_PARTITIONS_MAX,
        )?;
        heartbeat.rebalance_timeout_ms = heartbeat.rebalance_timeout_ms.map(rebalance_timeout);
        heartbeat.principal = self.principal_of_member(who);
        // Without grants this client may read all topics, and the coordinator may be too old for a login.
        let who = if heartbeat.principal.is_some() { who.clone() } else { Principal::anonymous() };
        let coordinator = self.shards.ensure_route(group.as_str()).await?;
        Ok(coordinator.consumer_heartbeat(who, group.clone(), heartbeat).await???)
    }

    /// Commits the offsets of a Kafka client. Without a caller, the client is no member.
    #[boxed]
    pub async fn kafka_commit(
        &self,
        group: &GroupName,
        caller: Option<&KafkaCaller>,
        commits: Vec<KafkaCommit>,
    ) -> Result<(), KafkaGroupError> {
        check_limit("offsets", commits.len(), limits::GROUP_OFFSETS_MAX)?;
        let coordinator = self.shards.ensure_route(group.as_str()).await?;
        Ok(coordinator.kafka_commit(group.clone(), caller.cloned(), commits).await??)
    }

    /// Adds offsets to a transaction that already has this group. The inner error concerns the transaction.
    pub(crate) async fn add_kafka_pending(
        &self,
        group: &GroupName,
        caller: Option<&KafkaCaller>,
        transaction: Producer,
        commits: Vec<KafkaCommit>,
    ) -> Result<Result<(), TransactionError>, KafkaGroupError> {
        check_limit("offsets", commits.len(), limits::GROUP_OFFSETS_MAX)?;
        let coordinator = self.existing_coordinator(group).await?;
        let added = coordinator.call_in_order(|last| {
            coordinator.add_kafka_pending(group.clone(), caller.cloned(), transaction, commits.clone(), last)
        });
        Ok(added.await??.map_err(|error| pending_error(error, &[])))
    }

    /// The committed offsets, and the partitions with offsets in open transactions.
    #[boxed]
    pub async fn kafka_offsets(&self, group: &GroupName) -> Result<KafkaOffsets, GroupError> {
        let (committed, pending) = match self.existing_coordinator(group).await {
            Err(GroupError::NotFound(_)) => return Ok(KafkaOffsets::default()),
            coordinator => coordinator?.kafka_offsets(group.clone()).await?,
        };
        self.context.learn_partitions(&committed, |(at, _)| *at).await?;
        self.context.learn_partitions(&pending.iter().copied().collect::<Vec<_>>(), |at| *at).await?;
        Ok(KafkaOffsets { committed: committed.into_iter().collect(), pending })
    }

    /// Deletes committed offsets. The result has one entry for each partition.
    #[boxed]
    pub async fn delete_offsets(
        &self,
        group: &GroupName,
        partitions: &[(TopicName, TopicPartition)],
    ) -> Result<Vec<bool>, KafkaGroupError> {
        check_limit("offsets", partitions.len(), limits::GROUP_OFFSETS_MAX)?;
        let coordinator = self.existing_coordinator(group).await?;
        Ok(coordinator.delete_offsets(group.clone(), partitions.to_vec()).await?)
    }

    /// A group and its members, as Kafka's clients see them.
    #[boxed]
    pub async fn kafka_group(&self, group: &GroupName) -> Result<(KafkaGroup, Vec<KafkaMember>), GroupError> {
        let found = self.existing_coordinator(group).await?.kafka_group(group.clone()).await?;
        found.ok_or_else(|| GroupError::NotFound(group.clone()))
    }
}

fn check_join(join: &ClassicJoin) -> Result<(), KafkaGroupError> {
    if !limits::SESSION_TIMEOUT_MS.contains(&join.session_timeout_ms) {
        return Err(KafkaGroupError::SessionTimeout(join.session_timeout_ms));
    }
    check_limit("protocols", join.protocols.len(), limits::CLASSIC_PROTOCOLS_MAX)?;
    for name in join.protocols.iter().map(|protocol| &protocol.name).chain([&join.protocol_type]) {
        check_limit("bytes in the name of a protocol", name.len(), limits::ASSIGNOR_NAME_BYTES_MAX)?;
    }
    let metadata_bytes = join.protocols.iter().map(|protocol| protocol.metadata.len()).sum();
    check_limit("bytes of metadata", metadata_bytes, limits::CLASSIC_METADATA_BYTES_MAX)
}

fn check_limit(of: &'static str, count: usize, limit: usize) -> Result<(), KafkaGroupError> {
    if count > limit { Err(KafkaGroupError::TooLarge { of, count, limit }) } else { Ok(()) }
}

/// Clients send their `max.poll.interval.ms`, which is often the largest number. So it is reduced, and never rejected.
fn rebalance_timeout(requested_ms: u64) -> u64 {
    requested_ms.clamp(*limits::REBALANCE_TIMEOUT_MS.start(), *limits::REBALANCE_TIMEOUT_MS.end())
}
