//! CreateTopics, DeleteTopics, CreatePartitions and DeleteRecords. Each topic of a request succeeds or fails alone.

use std::collections::BTreeMap;

use levada_engine::{AlterTopic, CreateTopic, Isolation, OffsetQuery, TopicDescription, TopicError};
use levada_model::{CollectTree, NodeId, Offset, Operation, Principal, Resource, TopicName};
use tokio::task::coop::consume_budget;
use uuid::Uuid;

use super::brokers::node_ids;
use super::metadata::listed_count;
use super::names::{code_of, once_each};
use super::settings::{CLEANUP_POLICY, REPLICATION_FACTOR};
use super::{lookups, settings};
use crate::call::{Call, topic_name};
use crate::error_code::ErrorCode;
use crate::failure::{Failure, code_and_message, read_code};
use crate::messages::create_topics::{CreatableTopic, CreatableTopicConfigs, CreatableTopicResult};
use crate::messages::{create_partitions, create_topics, delete_records, delete_topics};

/// The offset in DeleteRecords that means all records up to the high watermark.
const ALL_RECORDS: i64 = -1;

/// The partitions and replicas of a new topic.
struct Layout {
    partitions: u32,
    /// The replication factor. `None` means the default, which grows with the cluster.
    factor: Option<usize>,
    /// The replicas of each partition. If the list is empty, the cluster chooses the nodes.
    assignments: Vec<Vec<NodeId>>,
}

pub(super) async fn create_topics(call: &Call<'_>, request: create_topics::Request) -> create_topics::Response {
    call.catch_up().await;
    let mut response = create_topics::Response::default();
    let is_too_many = request.topics.len() > levada_model::limits::KAFKA_NEW_TOPICS_MAX;
    for (topic, is_once) in once_each(request.topics, |topic| topic.name.clone()) {
        let result = match is_once {
            _ if is_too_many => Err(too_many_topics()),
            Ok(()) => create(call, &topic, request.validate_only).await,
            Err(failure) => Err(failure),
        };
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
    for (topic, is_once) in once_each(request.topics, |topic| (topic.name.clone(), topic.topic_id)) {
        let delete_topics::DeleteTopicState { name, topic_id } = topic;
        let result = match is_once {
            Ok(()) => delete(call, name.as_deref().unwrap_or_default(), topic_id).await,
            Err(failure) => Err(failure),
        };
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
    for (wanted, is_once) in once_each(request.topics, |topic| topic.name.clone()) {
        let result = match is_once {
            Ok(()) => {
                change_topic(call, &wanted.name, request.validate_only, |topic| growth(call, topic, &wanted)).await
            }
            Err(failure) => Err(failure),
        };
        let (error_code, error_message) = code_and_message(&result);
        response.results.push(create_partitions::TopicResult { name: wanted.name, error_code, error_message });
    }
    response
}

pub(super) async fn delete_records(call: &Call<'_>, request: delete_records::Request) -> delete_records::Response {
    call.catch_up().await;
    let mut response = delete_records::Response::default();
    for topic in request.topics {
        let deletable = deletable_topic(call, &topic.name).await;
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for wanted in &topic.partitions {
            consume_budget().await;
            let result = match &deletable {
                Ok(name) => truncate(call, name, wanted).await,
                Err(failure) => Err(failure.clone()),
            };
            partitions.push(delete_records::PartitionResult {
                partition_index: wanted.partition_index,
                error_code: code_of(&result),
                low_watermark: result.map_or(-1, |log_start| log_start.0.cast_signed()),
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
    call.catch_up().await;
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
    let config = topic
        .configs
        .iter()
        .map(|config| Ok((config.name.clone(), settings::parse(&config.name, config.value.as_deref())?)));
    let Layout { partitions, factor, assignments } = layout(call, topic)?;
    let mut new = CreateTopic { name, partitions, config: config.collect::<Result<_, Failure>>()? };
    new.config.extend(factor.map(|factor| (REPLICATION_FACTOR.to_owned(), factor.into())));
    let (topic_id, effective) = if validate_only {
        call.engine.check_new_topic(call.who, new.clone()).await?;
        let factor =
            new.config.get(REPLICATION_FACTOR).cloned().unwrap_or_else(|| settings::default_factor(call).into());
        (Uuid::nil(), BTreeMap::from([(REPLICATION_FACTOR.to_owned(), factor)]))
    } else {
        let created = call.engine.create_topic_on(call.who, new.clone(), assignments).await?;
        (created.id.0, created.effective_config)
    };
    let replication_factor = effective[REPLICATION_FACTOR].as_i64().map_or(-1, |factor| factor as i16);
    let configs = settings::of_topic(&new.config, &effective).into_iter().map(|setting| CreatableTopicConfigs {
        name: setting.name,
        value: setting.value,
        config_source: setting.config_source,
        ..Default::default()
    });
    let num_partitions = new.partitions.cast_signed();
    let configs = Some(configs.collect());
    Ok(CreatableTopicResult { topic_id, num_partitions, replication_factor, configs, ..Default::default() })
}

fn too_many_topics() -> Failure {
    let message = format!("one request creates at most {} topics", levada_model::limits::KAFKA_NEW_TOPICS_MAX);
    Failure::new(ErrorCode::POLICY_VIOLATION, message)
}

/// A request has either the replicas of each partition, or their numbers. The number -1 means the default.
fn layout(call: &Call<'_>, topic: &CreatableTopic) -> Result<Layout, Failure> {
    match (topic.num_partitions, topic.replication_factor, &topic.assignments[..]) {
        (count @ ..-1, _, []) => {
            let message = format!("invalid number {count} of partitions: expected 1 or more");
            Err(Failure::new(ErrorCode::INVALID_PARTITIONS, message))
        }
        (count, factor, []) => Ok(Layout {
            partitions: count.try_into().unwrap_or(call.engine.num_partitions()),
            factor: check_factor(call, factor)?,
            assignments: Vec::new(),
        }),
        (-1, -1, all) => {
            let by_number: BTreeMap<_, _> =
                all.iter().map(|assignment| (assignment.partition_index, &assignment.broker_ids)).collect_tree();
            let assignments: Vec<_> = by_number.range(0..all.len() as i32).map(|(_, ids)| node_ids(ids)).collect();
            let factor = all[0].broker_ids.len().max(1);
            check_replicas(call, &assignments, all.len(), factor)?;
            Ok(Layout { partitions: all.len() as u32, factor: Some(factor), assignments })
        }
        _ => Err(Failure::new(
            ErrorCode::INVALID_REQUEST,
            "with assignments, partitions and replication factor must be -1",
        )),
    }
}

fn check_factor(call: &Call<'_>, factor: i16) -> Result<Option<usize>, Failure> {
    let expected = match call.engine.describe_cluster().nodes.len() {
        _ if factor == -1 => return Ok(None),
        nodes if (1..=nodes).contains(&(factor as usize)) => return Ok(Some(factor as usize)),
        1 => "1, because the cluster has one node".to_owned(),
        nodes => format!("1 to {nodes}, the number of nodes"),
    };
    Err(Failure::new(
        ErrorCode::INVALID_REPLICATION_FACTOR,
        format!("invalid replication factor {factor}: expected {expected}"),
    ))
}

fn check_replicas(
    call: &Call<'_>,
    assignments: &[Vec<NodeId>],
    partitions: usize,
    factor: usize,
) -> Result<(), Failure> {
    let nodes: Vec<_> = call.engine.describe_cluster().nodes.iter().map(|node| node.id).collect();
    let are_valid = assignments.iter().all(|replicas| {
        replicas.len() == factor && nodes.iter().filter(|node| replicas.contains(node)).count() == factor
    });
    if are_valid && assignments.len() == partitions {
        return Ok(());
    }
    let nodes = nodes.iter().map(|node| format!("node {node}")).collect::<Vec<_>>().join(", ");
    let message =
        format!("expected one assignment for each new partition, with {factor} of these as its replicas: {nodes}");
    Err(Failure::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, message))
}

fn growth(call: &Call<'_>, topic: &TopicDescription, wanted: &create_partitions::Topic) -> Result<AlterTopic, Failure> {
    let count = wanted.count;
    let listed = listed_count(topic);
    if count <= listed {
        let message =
            format!("invalid number {count} of partitions: expected more than the {listed} that the topic has");
        return Err(Failure::new(ErrorCode::INVALID_PARTITIONS, message));
    }
    let mut assignments: Vec<_> =
        wanted.assignments.iter().flatten().map(|assignment| node_ids(&assignment.broker_ids)).collect();
    if !assignments.is_empty() {
        let factor = topic.effective_config[REPLICATION_FACTOR].as_u64().map_or(1, |factor| factor as usize);
        check_replicas(call, &assignments, (count - listed) as usize, factor)?;
        // The engine also expects one for each retiring partition, although that keeps its replicas.
        let retiring = vec![assignments[0].clone(); listed as usize - topic.partition_count as usize];
        assignments = [retiring, assignments].concat();
    }
    Ok(AlterTopic { partitions: Some(count.cast_unsigned()), assignments, ..AlterTopic::default() })
}

async fn delete(call: &Call<'_>, name: &str, id: Uuid) -> Result<TopicDescription, Failure> {
    let topic = call.describe_topic(name, id).await?;
    call.engine.delete_topic(call.who, &topic.name).await?;
    Ok(topic)
}

/// A topic that is only compacted keeps the last record of each key for ever. Kafka's users rely on that when they
/// delete the records of many topics at once.
async fn deletable_topic(call: &Call<'_>, name: &str) -> Result<TopicName, Failure> {
    let topic = call.describe_topic(name, Uuid::nil()).await?;
    if topic.effective_config[CLEANUP_POLICY] == "compact" {
        return Err(Failure::new(ErrorCode::POLICY_VIOLATION, "the topic's cleanup.policy does not contain delete"));
    }
    Ok(topic.name)
}

/// Returns the new log start.
async fn truncate(call: &Call<'_>, topic: &TopicName, wanted: &delete_records::Partition) -> Result<Offset, Failure> {
    let address = lookups::address(topic, wanted.partition_index, -1);
    let before = if wanted.offset == ALL_RECORDS {
        // The lookup needs the permission to read, which a client that deletes may lack.
        call.authorize(Operation::Delete, Resource::Topic(topic))?;
        let broker = Principal::broker();
        let end = call.engine.find_offset(&broker, &address, OffsetQuery::Latest, Isolation::ReadUncommitted).await;
        end.map_err(|error| Failure::new(read_code(&error), error))?.expect("a log has an end").offset
    } else {
        // Another negative offset becomes one beyond every end.
        Offset(wanted.offset.cast_unsigned())
    };
    Ok(call.engine.truncate_topic(call.who, &address.topic, vec![(address.partition, before)]).await?[0]
        .log_start_offset)
}
