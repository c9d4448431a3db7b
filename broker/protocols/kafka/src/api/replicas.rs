//! ElectLeaders, AlterPartitionReassignments and ListPartitionReassignments. Each partition succeeds or fails alone.

use std::collections::HashSet;

use levada_engine::{Election, ElectionOutcome};
use levada_model::{Operation, Resource};
use tokio::task::coop::consume_budget;

use super::brokers::{broker_ids, node_ids};
use crate::call::{Call, partition_index, topic_name};
use crate::error_code::ErrorCode;
use crate::failure::{Failure, code_and_message};
use crate::messages::{
    alter_partition_reassignments as alter, elect_leaders as elect, list_partition_reassignments as list,
};

const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

pub(super) async fn elect_leaders(call: &Call<'_>, request: elect::Request) -> elect::Response {
    let election = match request.election_type {
        PREFERRED => Election::Preferred,
        UNCLEAN => Election::Unclean,
        _ => return elect::Response { error_code: ErrorCode::INVALID_REQUEST, ..Default::default() },
    };
    let Some(topics) = request.topic_partitions else { return elect_all(call, election).await };
    // As in Kafka, a denial is at the top and in each partition.
    let allowed = call.authorize(Operation::Alter, Resource::Cluster);
    let mut response = elect::Response { error_code: code_and_message(&allowed).0, ..Default::default() };
    for elect::TopicPartitions { topic, partitions } in topics {
        let mut partition_result = Vec::with_capacity(partitions.len());
        for partition in partitions {
            consume_budget().await;
            let result =
                if allowed.is_ok() { elect_one(call, election, &topic, partition).await } else { allowed.clone() };
            partition_result.push(election_entry(partition, &result));
        }
        response.replica_election_results.push(elect::ReplicaElectionResult { topic, partition_result });
    }
    response
}

pub(super) async fn alter_partition_reassignments(call: &Call<'_>, request: alter::Request) -> alter::Response {
    let allow_replication_factor_change = request.allow_replication_factor_change;
    let mut response = alter::Response { allow_replication_factor_change, ..Default::default() };
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for wanted in &topic.partitions {
            consume_budget().await;
            let (error_code, error_message) = code_and_message(&reassign(call, &topic.name, wanted).await);
            let partition_index = wanted.partition_index;
            partitions.push(alter::ReassignablePartitionResponse { partition_index, error_code, error_message });
        }
        response.responses.push(alter::ReassignableTopicResponse { name: topic.name, partitions });
    }
    response
}

pub(super) async fn list_partition_reassignments(call: &Call<'_>, request: list::Request) -> list::Response {
    if let Err(Failure { code, message }) = call.authorize(Operation::Describe, Resource::Cluster) {
        return list::Response { error_code: code, error_message: Some(message), ..Default::default() };
    }
    call.catch_up().await;
    let requested: HashSet<_> = (request.topics.iter().flatten())
        .flat_map(|topic| topic.partition_indexes.iter().map(|index| (topic.name.as_str(), partition_index(*index))))
        .collect();
    let moving: Vec<_> = (call.engine.describe_cluster().partitions())
        .filter(|partition| partition.row.is_reassigning() && !partition.topic.is_internal())
        .filter(|partition| {
            request.topics.is_none() || requested.contains(&(partition.topic.as_str(), partition.partition))
        })
        .collect();
    let topics = moving.chunk_by(|a, b| a.topic == b.topic).map(|of_topic| {
        let partitions = of_topic.iter().map(|partition| list::OngoingPartitionReassignment {
            partition_index: partition.partition.0.cast_signed(),
            replicas: broker_ids(&partition.row.replicas),
            adding_replicas: broker_ids(&partition.row.adding),
            removing_replicas: broker_ids(&partition.row.removing),
        });
        list::OngoingTopicReassignment { name: of_topic[0].topic.to_string(), partitions: partitions.collect() }
    });
    list::Response { topics: topics.collect(), ..Default::default() }
}

/// Elects all leaders. As in Kafka, it includes internal topics, and omits partitions that needed no election.
async fn elect_all(call: &Call<'_>, election: Election) -> elect::Response {
    let mut outcomes = match call.engine.elect_leaders(call.who, election, None).await {
        Ok(outcomes) => outcomes,
        Err(error) => return elect::Response { error_code: Failure::from(error).code, ..Default::default() },
    };
    outcomes.retain(|(_, outcome)| *outcome != ElectionOutcome::NotNeeded);
    let topics = outcomes.chunk_by(|a, b| a.0.topic == b.0.topic).map(|of_topic| {
        let entries = of_topic.iter().map(|(partition, outcome)| {
            election_entry(partition.partition.0.cast_signed(), &election_result(election, *outcome))
        });
        elect::ReplicaElectionResult { topic: of_topic[0].0.topic.to_string(), partition_result: entries.collect() }
    });
    elect::Response { replica_election_results: topics.collect(), ..Default::default() }
}

async fn elect_one(call: &Call<'_>, election: Election, topic: &str, partition: i32) -> Result<(), Failure> {
    let topic = topic_name(topic)?;
    let outcomes =
        call.engine.elect_leaders(call.who, election, Some((&topic, Some(partition_index(partition))))).await?;
    outcomes.into_iter().try_for_each(|(_, outcome)| election_result(election, outcome))
}

fn election_result(election: Election, outcome: ElectionOutcome) -> Result<(), Failure> {
    let (code, message) = match (outcome, election) {
        (ElectionOutcome::Elected, _) => return Ok(()),
        (ElectionOutcome::NotNeeded, _) => (ErrorCode::ELECTION_NOT_NEEDED, "the partition has such a leader already"),
        (_, Election::Preferred) => {
            (ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE, "the first replica is not in sync, or is draining")
        }
        (_, Election::Unclean) => (ErrorCode::ELIGIBLE_LEADERS_NOT_AVAILABLE, "no node with a replica is live"),
    };
    Err(Failure::new(code, message))
}

fn election_entry(partition_id: i32, result: &Result<(), Failure>) -> elect::PartitionResult {
    let (error_code, error_message) = code_and_message(result);
    elect::PartitionResult { partition_id, error_code, error_message }
}

/// Reassigns a partition. A request without replicas cancels the running reassignment.
async fn reassign(call: &Call<'_>, topic: &str, wanted: &alter::ReassignablePartition) -> Result<(), Failure> {
    let topic = topic_name(topic)?;
    let partition = partition_index(wanted.partition_index);
    let replicas = wanted.replicas.as_deref().map(node_ids);
    call.engine.reassign_partition(call.who, &topic, partition, replicas.as_deref()).await?;
    Ok(())
}
