//! The requests of Kafka clients to groups: their limits, and the steps of the coordinator.
//!
//! Not here: permissions for the group (`calls`), and how joins and syncs wait (`responses`).

use bytes::Bytes;
use levada_coordinator::{
    ClassicJoin, ClassicJoined, ClassicResult, ConsumerAction, ConsumerAssignment, ConsumerHeartbeat, KafkaCaller,
    KafkaCommit, KafkaGroup, KafkaMember, KafkaMemberError, KafkaOffsets, MatchedTopics, Producer, TopicsView,
};
use levada_extension::{NATIVE_ASSIGNORS, TopicPartition};
use levada_model::{Denied, GroupName, InstanceId, MemberId, Operation, Principal, Resource, TopicName, limits};
use thiserror::Error;

use super::transaction_offsets::{PendingOffsetsError, pending_error};
use super::{Groups, delete_error};
use crate::error::{GroupError, TransactionError};
use crate::pattern::{PatternError, select_by_pattern};
use crate::shards::ShardError;

/// Why the request of a Kafka client to a group was refused.
#[derive(Debug, Error)]
pub enum KafkaGroupError {
    /// As for other clients.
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
    #[error("unknown assignor: expected uniform, {}", NATIVE_ASSIGNORS.join(", "))]
    UnknownAssignor,
    /// A part of the request exceeds a limit.
    #[error("the request has {count} {of}: expected at most {limit}")]
    TooLarge {
        /// What is counted.
        of: &'static str,
        /// The number in the request.
        count: usize,
        /// The largest number.
        limit: usize,
    },
}

impl From<ShardError> for KafkaGroupError {
    fn from(error: ShardError) -> Self {
        Self::Group(error.into())
    }
}

impl Groups {
    pub(crate) async fn classic_join(
        &self,
        group: &GroupName,
        join: ClassicJoin,
    ) -> Result<ClassicJoined, KafkaGroupError> {
        check_join(&join)?;
        let rebalance_timeout_ms = rebalance_timeout(join.rebalance_timeout_ms);
        let coordinator = self.shards.ensure_by_key(group.as_str()).await?;
        let member = join.new_id.clone();
        let response = self.request_with_token(&coordinator, group, &member, |machine, now, token| {
            machine.classic_join(now, group, ClassicJoin { token, rebalance_timeout_ms, ..join })
        });
        let ClassicResult::Join(joined) = response.await? else { unreachable!("the token belongs to a join") };
        let joined = joined?;
        // Only the leader of a new generation gets the members.
        self.context.counters.group_rebalances.add((!joined.members.is_empty()).into());
        Ok(joined)
    }

    pub(crate) async fn classic_sync(
        &self,
        group: &GroupName,
        caller: &KafkaCaller,
        assignments: Vec<(MemberId, Bytes)>,
    ) -> Result<Bytes, KafkaGroupError> {
        for (_, assignment) in &assignments {
            check_limit("bytes in an assignment", assignment.len(), limits::CLASSIC_METADATA_BYTES_MAX)?;
        }
        let coordinator = self.coordinator_of_member(group, &caller.member_id)?;
        let response = self.request_with_token(&coordinator, group, &caller.member_id, |machine, now, token| {
            machine.classic_sync(now, group, token, caller, assignments)
        });
        let ClassicResult::Sync(assignment) = response.await? else { unreachable!("the token belongs to a sync") };
        Ok(assignment?)
    }

    pub(crate) async fn classic_heartbeat(
        &self,
        group: &GroupName,
        caller: &KafkaCaller,
    ) -> Result<(), KafkaGroupError> {
        let coordinator = self.coordinator_of_member(group, &caller.member_id)?;
        Ok(coordinator.step(|machine, now, _| machine.classic_heartbeat(now, group, caller)).await??)
    }

    pub(crate) async fn kafka_leave(
        &self,
        group: &GroupName,
        member: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(), KafkaGroupError> {
        let coordinator = self.coordinator_of_member(group, member)?;
        Ok(coordinator.step(|machine, now, _| machine.kafka_leave(now, group, member, instance)).await??)
    }

    pub(crate) async fn member_of_instance(
        &self,
        group: &GroupName,
        instance: &InstanceId,
    ) -> Result<MemberId, KafkaGroupError> {
        let member = match self.coordinator(group) {
            Some(coordinator) => {
                coordinator.read_durable(|machine| machine.member_of_instance(group, instance)).await?
            }
            None => None,
        };
        member.ok_or_else(|| KafkaGroupError::UnknownInstance(instance.clone()))
    }

    pub(crate) async fn consumer_heartbeat(
        &self,
        who: &Principal,
        group: &GroupName,
        mut heartbeat: ConsumerHeartbeat,
    ) -> Result<Option<ConsumerAssignment>, KafkaGroupError> {
        match heartbeat.assignor.as_deref() {
            // Kafka's name for an even assignment that moves few partitions.
            Some("uniform") => heartbeat.assignor = Some("cooperative-sticky".into()),
            Some(name) if !NATIVE_ASSIGNORS.contains(&name) => return Err(KafkaGroupError::UnknownAssignor),
            _ => {}
        }
        check_limit(
            "owned partitions",
            heartbeat.owned.as_ref().map_or(0, |owned| owned.len()),
            limits::CONSUMER_PARTITIONS_MAX,
        )?;
        heartbeat.rebalance_timeout_ms = heartbeat.rebalance_timeout_ms.map(rebalance_timeout);
        let coordinator = self.shards.ensure_by_key(group.as_str()).await?;
        let version = self.context.catalog.version();
        let pattern = coordinator.read_latest(|machine| machine.unmatched_pattern(group, &heartbeat, version)).await?;
        let matched = match (pattern, heartbeat.action) {
            (Some(pattern), ConsumerAction::Join | ConsumerAction::Stay(_)) => {
                Some(MatchedTopics { version, topics: self.match_topics(who, pattern).await? })
            }
            _ => None,
        };
        Ok(coordinator
            .step(|machine, now, topics| machine.consumer_heartbeat(now, topics, group, heartbeat, matched))
            .await??)
    }

    pub(crate) async fn kafka_commit(
        &self,
        group: &GroupName,
        caller: Option<&KafkaCaller>,
        commits: Vec<KafkaCommit>,
    ) -> Result<(), KafkaGroupError> {
        check_limit("offsets", commits.len(), limits::GROUP_OFFSETS_MAX)?;
        let coordinator = self.shards.ensure_by_key(group.as_str()).await?;
        Ok(coordinator.step(|machine, now, topics| machine.kafka_commit(now, topics, group, caller, commits)).await??)
    }

    /// Adds offsets to a transaction that already has this group. The inner error concerns the transaction.
    pub(crate) async fn add_kafka_pending(
        &self,
        group: &GroupName,
        caller: Option<&KafkaCaller>,
        transaction: Producer,
        commits: Vec<KafkaCommit>,
    ) -> Result<Result<(), PendingOffsetsError>, KafkaGroupError> {
        check_limit("offsets", commits.len(), limits::GROUP_OFFSETS_MAX)?;
        let coordinator = self.existing_coordinator(group)?;
        let step = coordinator
            .step(|machine, now, _| machine.kafka_commit_in_transaction(now, group, caller, transaction, commits));
        Ok(step.await??.map_err(|error| pending_error(error, &[])))
    }

    pub(crate) async fn kafka_offsets(&self, group: &GroupName) -> Result<KafkaOffsets, GroupError> {
        match self.existing_coordinator(group) {
            Ok(coordinator) => Ok(coordinator.read_durable(|machine| machine.kafka_offsets(group)).await?),
            Err(GroupError::NotFound(_)) => Ok(KafkaOffsets::default()),
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn delete_offsets(
        &self,
        group: &GroupName,
        partitions: &[(TopicName, TopicPartition)],
    ) -> Result<Vec<bool>, KafkaGroupError> {
        check_limit("offsets", partitions.len(), limits::GROUP_OFFSETS_MAX)?;
        let coordinator = self.existing_coordinator(group)?;
        let deleted = coordinator.step(|machine, now, _| machine.delete_offsets(now, group, partitions)).await?;
        Ok(deleted.map_err(|error| delete_error(group, &error))?)
    }

    pub(crate) async fn kafka_group(&self, group: &GroupName) -> Result<(KafkaGroup, Vec<KafkaMember>), GroupError> {
        let found = self.existing_coordinator(group)?.read_durable(|machine| machine.kafka_group(group)).await?;
        found.ok_or_else(|| GroupError::NotFound(group.clone()))
    }

    /// The topics that match and that `who` may read, without the broker's own.
    async fn match_topics(&self, who: &Principal, pattern: String) -> Result<Vec<TopicName>, PatternError> {
        if pattern.is_empty() {
            return Ok(Vec::new());
        }
        let names = self.context.catalog.topics().iter().map(|topic| topic.name().clone()).collect();
        let mut names = select_by_pattern(pattern, names, TopicName::as_str).await?;
        names.retain(|name| {
            !name.is_internal() && self.context.authorize(who, Operation::Read, Resource::Topic(name)).is_ok()
        });
        Ok(names)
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
