//! CreateTopics, DeleteTopics, CreatePartitions and DeleteRecords. Each topic of a request succeeds or fails alone.

use levada_engine::{AlterTopic, CreateTopic, OffsetQuery, TopicDescription, TopicError};
use levada_model::{Offset, TopicName};
use tokio::task::coop::consume_budget;
use uuid::Uuid;

use super::metadata::listed_count;
use super::{lookups, settings};
use crate::call::{Call, topic_name};
use crate::error_code::ErrorCode;
use crate::failure::{Failure, code_and_message, read_code};
use crate::messages::create_topics::{CreatableTopic, CreatableTopicConfigs, CreatableTopicResult};
use crate::messages::{create_partitions, create_topics, delete_records, delete_topics};

/// In DeleteRecords: all records up to the high watermark.
const ALL_RECORDS: i64 = -1;

pub(super) async fn create_topics(call: &Call<'_>, request: create_topics::Request) -> create_topics::Response {
    let mut response = create_topics::Response::default();
    let is_too_many = request.topics.len() > levada_model::limits::KAFKA_NEW_TOPICS_MAX;
    for topic in request.topics {
        let result =
            if is_too_many { Err(too_many_topics()) } else { create(call, &topic, request.validate_only).await };
        let (error_code, error_message) = code_and_message(&result);
        response.topics.push(CreatableTopicResult {
            name: topic.name,
            error_code,
            error_message,
            ..result.unwrap_or_default()
        });
    }
    response
}

pub(super) async fn delete_topics(call: &Call<'_>, mut request: delete_topics::Request) -> delete_topics::Response {
    for name in request.topic_names {
        request.topics.push(delete_topics::DeleteTopicState { name: Some(name), topic_id: Uuid::nil() });
    }
    let mut response = delete_topics::Response::default();
    for delete_topics::DeleteTopicState { name, topic_id } in request.topics {
        let result = delete(call, name.as_deref().unwrap_or_default(), topic_id).await;
        let (error_code, error_message) = code_and_message(&result);
        let (name, topic_id) = result.map_or((name, topic_id), |topic| (Some(topic.name.into()), topic.id.0));
        response.responses.push(delete_topics::DeletableTopicResult { name, topic_id, error_code, error_message });
    }
    response
}

pub(super) async fn create_partitions(
    call: &Call<'_>,
    request: create_partitions::Request,
) -> create_partitions::Response {
    let mut response = create_partitions::Response::default();
    for wanted in request.topics {
        let result =
            change_topic(call, &wanted.name, request.validate_only, |topic| growth(call, topic, &wanted)).await;
        let (error_code, error_message) = code_and_message(&result);
        response.results.push(create_partitions::TopicResult { name: wanted.name, error_code, error_message });
    }
    response
}

pub(super) async fn delete_records(call: &Call<'_>, request: delete_records::Request) -> delete_records::Response {
    let mut response = delete_records::Response::default();
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for wanted in &topic.partitions {
            consume_budget().await;
            let (low_watermark, error_code) = match truncate(call, &topic.name, wanted).await {
                Ok(log_start) => (log_start.0.cast_signed(), ErrorCode::NONE),
                Err(failure) => (-1, failure.code),
            };
            partitions.push(delete_records::PartitionResult {
                partition_index: wanted.partition_index,
                low_watermark,
                error_code,
            });
        }
        response.topics.push(delete_records::TopicResult { name: topic.name, partitions });
    }
    response
}

/// Makes a change that depends on the topic's state. If another request changes the topic first, it is computed again.
pub(super) async fn change_topic(
    call: &Call<'_>,
    name: &str,
    validate_only: bool,
    compute: impl Fn(&TopicDescription) -> Result<AlterTopic, Failure>,
) -> Result<(), Failure> {
    let name = topic_name(name)?;
    loop {
        consume_budget().await;
        let topic = call.engine.describe_topic(call.who, &name)?;
        let change = AlterTopic { if_version: Some(topic.version), ..compute(&topic)? };
        if validate_only {
            return Ok(call.engine.check_topic_change(call.who, &name, change).await?);
        }
        match call.engine.alter_topic(call.who, &name, change).await {
            Err(TopicError::VersionMismatch { .. }) => {}
            result => return Ok(result.map(drop)?),
        }
    }
}

async fn create(call: &Call<'_>, topic: &CreatableTopic, validate_only: bool) -> Result<CreatableTopicResult, Failure> {
    let name = TopicName::new(&topic.name).map_err(|error| Failure::new(ErrorCode::INVALID_TOPIC_EXCEPTION, error))?;
    let config = topic.configs.iter().map(|it| Ok((it.name.clone(), settings::parse(&it.name, it.value.as_deref())?)));
    let new = CreateTopic {
        name,
        partitions: partition_count(call, topic)?,
        config: config.collect::<Result<_, Failure>>()?,
    };
    let topic_id = if validate_only {
        call.engine.check_new_topic(call.who, new.clone()).await?;
        Uuid::nil()
    } else {
        call.engine.create_topic(call.who, new.clone()).await?.id.0
    };
    let configs = settings::of_topic(&new.config).into_iter().map(|setting| CreatableTopicConfigs {
        name: setting.name,
        value: setting.value,
        config_source: setting.config_source,
        ..Default::default()
    });
    let (num_partitions, configs) = (new.partitions.cast_signed(), Some(configs.collect()));
    Ok(CreatableTopicResult { topic_id, num_partitions, replication_factor: 1, configs, ..Default::default() })
}

fn too_many_topics() -> Failure {
    let message = format!("one request creates at most {} topics", levada_model::limits::KAFKA_NEW_TOPICS_MAX);
    Failure::new(ErrorCode::POLICY_VIOLATION, message)
}

/// A request has either the replicas of each partition, or their numbers. The number -1 means the default.
fn partition_count(call: &Call<'_>, topic: &CreatableTopic) -> Result<u32, Failure> {
    match (topic.num_partitions, topic.replication_factor, &topic.assignments[..]) {
        (-1, -1 | 1, []) => Ok(1),
        (count, -1 | 1, []) => count.try_into().map_err(|_| {
            Failure::new(
                ErrorCode::INVALID_PARTITIONS,
                format!("invalid number {count} of partitions: expected 1 or more"),
            )
        }),
        (_, factor, []) => {
            let message = format!("invalid replication factor {factor}: expected 1, because the cluster has one node");
            Err(Failure::new(ErrorCode::INVALID_REPLICATION_FACTOR, message))
        }
        (-1, -1, assignments) => {
            let mut numbers: Vec<_> = assignments.iter().map(|assignment| assignment.partition_index).collect();
            numbers.sort_unstable();
            let is_complete = numbers.into_iter().eq(0..assignments.len() as i32);
            check_replicas(call, is_complete, assignments.iter().map(|assignment| &assignment.broker_ids))?;
            Ok(assignments.len() as u32)
        }
        _ => Err(Failure::new(
            ErrorCode::INVALID_REQUEST,
            "with assignments, partitions and replication factor must be -1",
        )),
    }
}

fn check_replicas<'a>(
    call: &Call<'_>,
    is_complete: bool,
    mut replicas: impl Iterator<Item = &'a Vec<i32>>,
) -> Result<(), Failure> {
    let node = call.session.node_id;
    if is_complete && replicas.all(|nodes| *nodes == [node]) {
        return Ok(());
    }
    let message = format!("expected one assignment for each new partition, with node {node} as its only replica");
    Err(Failure::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message))
}

fn growth(call: &Call<'_>, topic: &TopicDescription, wanted: &create_partitions::Topic) -> Result<AlterTopic, Failure> {
    let (count, listed) = (wanted.count, listed_count(topic));
    if count <= listed {
        let message =
            format!("invalid number {count} of partitions: expected more than the {listed} that the topic has");
        return Err(Failure::new(ErrorCode::INVALID_PARTITIONS, message));
    }
    if let Some(assignments) = wanted.assignments.as_ref().filter(|assignments| !assignments.is_empty()) {
        let is_complete = assignments.len() == (count - listed) as usize;
        check_replicas(call, is_complete, assignments.iter().map(|assignment| &assignment.broker_ids))?;
    }
    Ok(AlterTopic { partitions: Some(count.cast_unsigned()), ..AlterTopic::default() })
}

async fn delete(call: &Call<'_>, name: &str, id: Uuid) -> Result<TopicDescription, Failure> {
    let topic = call.engine.describe_topic(call.who, &call.topic(name, id)?)?;
    call.engine.delete_topic(call.who, &topic.name).await?;
    Ok(topic)
}

/// Returns the new log start.
async fn truncate(call: &Call<'_>, topic: &str, wanted: &delete_records::Partition) -> Result<Offset, Failure> {
    let address = lookups::address(&topic_name(topic)?, wanted.partition_index, -1);
    let before = if wanted.offset == ALL_RECORDS {
        let end = call
            .engine
            .find_offset(call.who, &address, OffsetQuery::Latest, levada_engine::Isolation::ReadUncommitted)
            .await;
        end.map_err(|error| Failure::new(read_code(&error), error))?.expect("a log has an end").offset
    } else {
        // Another negative offset becomes one beyond every end.
        Offset(wanted.offset.cast_unsigned())
    };
    Ok(call.engine.truncate_topic(call.who, &address.topic, vec![(address.partition, before)]).await?[0]
        .log_start_offset)
}
