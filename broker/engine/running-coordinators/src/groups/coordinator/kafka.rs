//! What a coordinator does for the requests of Kafka clients. Not here: their limits, and how joins and syncs wait.

use std::collections::BTreeSet;

use levada_coordinator::{
    AddOffsetsError, ClassicJoin, ClassicJoined, ClassicResult, ConsumerAction, ConsumerAssignment, ConsumerHeartbeat,
    KafkaCaller, KafkaCommit, MatchedTopics, Producer, Step, TopicsView,
};
use levada_engine_errors::GroupError;
use levada_extension::TopicPartition;
use levada_model::base64_bytes::Base64Bytes;
use levada_model::{GroupName, MemberId, Operation, Principal, Resource, TopicName};

use super::{GroupCoordinator, KafkaResult, Offsets, delete_error, refresh_soon};
use crate::pattern::{PatternError, select_by_pattern};
use crate::shards::{LastChange, OrderedReply};

impl GroupCoordinator {
    pub(super) async fn classic_join(
        &self,
        group: GroupName,
        join: ClassicJoin,
    ) -> Result<KafkaResult<ClassicJoined>, GroupError> {
        let member = join.new_id.clone();
        let response = self.request_with_token(&group, &member, |machine, now, _, token| {
            machine.classic_join(now, &group, ClassicJoin { token, ..join })
        });
        let ClassicResult::Join(joined) = response.await? else { unreachable!("the token belongs to a join") };
        if joined.as_ref().is_ok_and(|joined| joined.leader == joined.member_id && !joined.skip_assignment) {
            self.context().counters.group_rebalances.add(1);
        }
        Ok(joined)
    }

    pub(super) async fn classic_sync(
        &self,
        group: GroupName,
        caller: KafkaCaller,
        assignments: Vec<(MemberId, Base64Bytes)>,
    ) -> Result<KafkaResult<Base64Bytes>, GroupError> {
        let assignments = assignments.into_iter().map(|(member, assignment)| (member, assignment.0)).collect();
        let response = self.request_with_token(&group, &caller.member_id, |machine, now, topics, token| {
            machine.classic_sync(now, topics, &group, token, &caller, assignments)
        });
        let ClassicResult::Sync(assignment) = response.await? else { unreachable!("the token belongs to a sync") };
        Ok(assignment.map(Base64Bytes))
    }

    pub(super) async fn consumer_heartbeat(
        &self,
        who: Principal,
        group: GroupName,
        heartbeat: ConsumerHeartbeat,
    ) -> Result<Result<KafkaResult<Option<ConsumerAssignment>>, PatternError>, GroupError> {
        // A pattern is matched again when the topics or the permissions have changed.
        let version = self.context().catalog.version() + self.context().access.version();
        let pattern = self.read_latest(|machine| machine.unmatched_pattern(&group, &heartbeat, version)).await?;
        let matched = match (pattern, heartbeat.action) {
            (Some(pattern), ConsumerAction::Join | ConsumerAction::Stay(_)) => {
                match self.match_topics(&who, pattern).await {
                    Ok(topics) => Some(MatchedTopics { version, topics }),
                    Err(error) => return Ok(Err(error)),
                }
            }
            _ => None,
        };
        Ok(Ok(self
            .step(|machine, now, topics| machine.consumer_heartbeat(now, topics, &group, heartbeat, matched))
            .await?))
    }

    pub(super) async fn kafka_commit(
        &self,
        group: GroupName,
        caller: Option<KafkaCaller>,
        commits: Vec<KafkaCommit>,
    ) -> Result<KafkaResult<()>, GroupError> {
        self.context().learn_partitions(&commits, |commit| commit.partition).await?;
        refresh_soon(self.unstarted(&group, &commits, |commit| commit.partition.topic).await?).await;
        Ok(self
            .step(|machine, now, topics| machine.kafka_commit(now, topics, &group, caller.as_ref(), commits))
            .await?)
    }

    pub(super) async fn add_kafka_pending(
        &self,
        group: GroupName,
        caller: Option<KafkaCaller>,
        producer: Producer,
        commits: Vec<KafkaCommit>,
        last: LastChange<u64>,
    ) -> Result<OrderedReply<KafkaResult<Result<(), AddOffsetsError>>, u64>, GroupError> {
        self.context().learn_partitions(&commits, |commit| commit.partition).await?;
        let step = self.step(|machine, now, _| {
            if let Some(rejected) = self.reject_outdated(last, machine.last_pending_write(producer)) {
                return Step::empty(rejected);
            }
            machine.kafka_commit_in_transaction(now, &group, caller.as_ref(), producer, commits).map(OrderedReply::Done)
        });
        Ok(step.await?)
    }

    /// The committed offsets, and the partitions with pending ones.
    pub(super) async fn kafka_offsets(
        &self,
        group: GroupName,
    ) -> Result<(Offsets, BTreeSet<TopicPartition>), GroupError> {
        let offsets = self.read_durable(|machine| machine.kafka_offsets(&group)).await?;
        Ok((offsets.committed.into_iter().collect(), offsets.pending))
    }

    pub(super) async fn delete_offsets(
        &self,
        group: GroupName,
        partitions: Vec<(TopicName, TopicPartition)>,
    ) -> Result<Vec<bool>, GroupError> {
        let deleted = self.step(|machine, now, _| machine.delete_offsets(now, &group, &partitions)).await?;
        deleted.map_err(|error| delete_error(&group, &error))
    }

    /// The topics that match and that `who` may read, without the broker's own. Only a node that has allowed everything
    /// to the client sends `anonymous`.
    async fn match_topics(&self, who: &Principal, pattern: String) -> Result<Vec<TopicName>, PatternError> {
        if pattern.is_empty() {
            return Ok(Vec::new());
        }
        let names = self.context().catalog.topics().iter().map(|topic| topic.name().clone()).collect();
        let mut names = select_by_pattern(who, pattern, names, TopicName::as_str).await?;
        let who = &self.context().access.owner(who);
        names.retain(|name| !name.is_internal() && self.context().allows(who, Operation::Read, Resource::Topic(name)));
        Ok(names)
    }
}
