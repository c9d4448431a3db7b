//! The offsets of queues for operators: DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets.

use std::collections::{BTreeMap, BTreeSet};

use levada_engine::{QueueError, ShareOffset, TopicPartition};
use levada_model::{CollectTree, GroupName, Offset, Operation, Resource, TopicId, TopicName};
use uuid::Uuid;

use super::names::{find_partition, group_name, learn_topic};
use crate::call::Call;
use crate::error_code::ErrorCode;
use crate::failure::{Failure, code_and_message};
use crate::messages::{
    alter_share_group_offsets as alter, delete_share_group_offsets as delete, describe_share_group_offsets as describe,
};

pub(super) async fn describe_share_group_offsets(call: &Call<'_>, request: describe::Request) -> describe::Response {
    let mut response = describe::Response::default();
    let mut seen = BTreeSet::new();
    for describe::RequestGroup { group_id, topics } in request.groups {
        if seen.insert(group_id.clone()) {
            let result = describe_offsets(call, &group_id, topics).await;
            let (error_code, error_message) = code_and_message(&result);
            let topics = result.unwrap_or_default();
            response.groups.push(describe::ResponseGroup { group_id, topics, error_code, error_message });
        }
    }
    response
}

pub(super) async fn alter_share_group_offsets(call: &Call<'_>, request: alter::Request) -> alter::Response {
    let result = alter_offsets(call, request).await;
    let (error_code, error_message) = code_and_message(&result);
    alter::Response { error_code, error_message, responses: result.unwrap_or_default(), ..Default::default() }
}

pub(super) async fn delete_share_group_offsets(call: &Call<'_>, request: delete::Request) -> delete::Response {
    let result = delete_offsets(call, request).await;
    let (error_code, error_message) = code_and_message(&result);
    delete::Response { error_code, error_message, responses: result.unwrap_or_default(), ..Default::default() }
}

/// Returns a queue's offsets, all if `topics` is `None`. As in Kafka, a missing queue or partition is empty, no error.
async fn describe_offsets(
    call: &Call<'_>,
    queue: &str,
    topics: Option<Vec<describe::RequestTopic>>,
) -> Result<Vec<describe::ResponseTopic>, Failure> {
    let offsets = match call.engine.share_offsets(call.who, &group_name(queue)?).await {
        Err(QueueError::NotFound(_)) => Vec::new(),
        found => found?,
    };
    let topics = topics.unwrap_or_else(|| all_topics(&offsets));
    let offsets: BTreeMap<_, _> = offsets.iter().map(|offset| (offset.partition, offset)).collect_tree();
    let topics = topics.into_iter().map(|describe::RequestTopic { topic_name, partitions }| {
        let topic = call.topic(&topic_name, Uuid::nil());
        let partitions = partitions.into_iter().map(|partition_index| {
            let found = find_partition(call, Operation::Describe, &topic, partition_index);
            let offset = found.ok().and_then(|at| offsets.get(&at));
            describe::ResponsePartition {
                partition_index,
                start_offset: offset.map_or(-1, |offset| offset.start.0.cast_signed()),
                leader_epoch: -1,
                lag: offset.map_or(-1, |offset| offset.lag.cast_signed()),
                error_code: found
                    .err()
                    .filter(|code| *code == ErrorCode::TOPIC_AUTHORIZATION_FAILED)
                    .unwrap_or_default(),
                error_message: None,
            }
        });
        describe::ResponseTopic { topic_name, topic_id: topic_id(call, &topic), partitions: partitions.collect() }
    });
    Ok(topics.collect())
}

fn all_topics(offsets: &[ShareOffset]) -> Vec<describe::RequestTopic> {
    let topics = offsets.chunk_by(|a, b| a.topic == b.topic).map(|of_topic| describe::RequestTopic {
        topic_name: of_topic[0].topic.to_string(),
        partitions: of_topic.iter().map(|offset| offset.partition.partition.0.cast_signed()).collect(),
    });
    topics.collect()
}

/// Changes the partitions that have no error.
async fn alter_offsets(call: &Call<'_>, request: alter::Request) -> Result<Vec<alter::ResponseTopic>, Failure> {
    let queue = authorized_queue(call, Operation::Alter, &request.group_id)?;
    let mut responses = Vec::new();
    let mut starts = BTreeMap::new();
    for alter::RequestTopic { topic_name, partitions } in request.topics {
        let topic = learn_topic(call, Operation::Read, &topic_name, Uuid::nil(), &partitions, |partition| {
            partition.partition_index
        })
        .await;
        let mut results = Vec::new();
        for partition in partitions {
            let added = add_start(call, &topic, &partition, &mut starts);
            let partition_index = partition.partition_index;
            let error_code = added.err().unwrap_or_default();
            results.push(alter::ResponsePartition { partition_index, error_code, error_message: None });
        }
        responses.push(alter::ResponseTopic { topic_name, topic_id: topic_id(call, &topic), partitions: results });
    }
    // The call would create a missing queue.
    if !starts.is_empty() {
        call.engine.alter_share_offsets(call.who, &queue, starts.into_iter().collect()).await?;
    }
    Ok(responses)
}

fn add_start(
    call: &Call<'_>,
    topic: &Result<TopicName, Failure>,
    partition: &alter::RequestPartition,
    starts: &mut BTreeMap<TopicPartition, Offset>,
) -> Result<(), ErrorCode> {
    let at = find_partition(call, Operation::Read, topic, partition.partition_index)?;
    match u64::try_from(partition.start_offset) {
        Ok(start) if !starts.contains_key(&at) => starts.insert(at, Offset(start)),
        _ => return Err(ErrorCode::INVALID_REQUEST),
    };
    Ok(())
}

/// Deletes the offsets of the topics that have no error.
async fn delete_offsets(call: &Call<'_>, request: delete::Request) -> Result<Vec<delete::ResponseTopic>, Failure> {
    let queue = authorized_queue(call, Operation::Delete, &request.group_id)?;
    let mut responses = Vec::new();
    let mut topics = BTreeSet::new();
    for delete::RequestTopic { topic_name } in request.topics {
        let topic = learn_topic(call, Operation::Read, &topic_name, Uuid::nil(), &[0], |index| *index).await;
        let found = find_partition(call, Operation::Read, &topic, 0).map(|at| at.topic);
        topics.extend(found);
        let topic_id = found.map_or(Uuid::nil(), |TopicId(id)| id);
        let error_code = found.err().unwrap_or_default();
        responses.push(delete::ResponseTopic { topic_name, topic_id, error_code, error_message: None });
    }
    call.engine.delete_share_offsets(call.who, &queue, topics.into_iter().collect()).await?;
    Ok(responses)
}

/// The check comes first, so that a client without the permission learns nothing about the topics.
fn authorized_queue(call: &Call<'_>, operation: Operation, name: &str) -> Result<GroupName, Failure> {
    let queue = group_name(name)?;
    call.authorize(operation, Resource::Group(&queue))?;
    Ok(queue)
}

/// Nil if the topic does not exist, or if the client may not see it.
fn topic_id(call: &Call<'_>, topic: &Result<TopicName, Failure>) -> Uuid {
    find_partition(call, Operation::Describe, topic, 0).map_or(Uuid::nil(), |at| at.topic.0)
}
