//! Metadata and DescribeTopicPartitions: the topics, their partitions, and the nodes that lead them.

use std::collections::{BTreeSet, HashSet};

use levada_engine::{PartitionDescription, TopicDescription};
use levada_model::{NodeId, Resource};

use crate::call::{Call, topic_name};
use crate::error_code::ErrorCode;
use crate::failure::Failure;
use crate::messages::describe_topic_partitions as paged;
use crate::messages::metadata::{Request, RequestTopic, Response, ResponseBroker, ResponsePartition, ResponseTopic};

pub(super) async fn metadata(call: &Call<'_>, request: Request) -> Response {
    let with_operations = request.include_topic_authorized_operations;
    let mut topics = Vec::new();
    // Version 0 has no null, so there an empty list means all topics.
    match request.topics.filter(|topics| call.version > 0 || !topics.is_empty()) {
        None => topics.extend(call.all_topics().iter().map(|topic| described(call, topic, with_operations))),
        Some(requested) => {
            let mut seen = HashSet::new();
            for RequestTopic { name, topic_id } in requested {
                let text = name.clone().unwrap_or_default();
                // Otherwise a small request could ask for a response of any size.
                if !seen.insert((text.clone(), text.is_empty().then_some(topic_id))) {
                    continue;
                }
                topics.push(match find(call, &text, topic_id, request.allow_auto_topic_creation).await {
                    Ok(topic) => described(call, &topic, with_operations),
                    Err(failure) => ResponseTopic { error_code: failure.code, name, topic_id, ..Default::default() },
                });
            }
        }
    }
    let (node_id, host, port) = call.session.node();
    Response {
        brokers: vec![ResponseBroker { node_id, host, port, rack: None }],
        cluster_id: Some(call.engine.cluster_id().to_string()),
        controller_id: node_id,
        topics,
        cluster_authorized_operations: call
            .operations(Resource::Cluster, request.include_cluster_authorized_operations),
        ..Response::default()
    }
}

/// Returns topics by name, in pages of partitions (KIP-966).
pub(super) async fn describe_topic_partitions(call: &Call<'_>, request: paged::Request) -> paged::Response {
    let mut names: BTreeSet<_> = request.topics.into_iter().map(|topic| topic.name).collect();
    if names.is_empty() {
        names.extend(call.all_topics().into_iter().map(|topic| topic.name.into()));
    }
    let (cursor, mut response) = (request.cursor.unwrap_or_default(), paged::Response::default());
    let mut left = request.response_partition_limit.max(1) as usize;
    for name in names.split_off(&cursor.topic_name) {
        let mut entry = paged::ResponseTopic { name: Some(name.clone()), ..Default::default() };
        match topic_name(&name).and_then(|name| Ok(call.engine.describe_topic(call.who, &name)?)) {
            Ok(topic) => {
                let first = if name == cursor.topic_name { cursor.partition_index.max(0) as usize } else { 0 };
                let mut rest = partitions(&topic).into_iter().skip(first);
                entry.topic_id = topic.id.0;
                entry.topic_authorized_operations = call.operations(Resource::Topic(&topic.name), true);
                entry.partitions = rest.by_ref().take(left).map(paged_partition).collect();
                response.next_cursor =
                    rest.next().map(|next| paged::Cursor { topic_name: name, partition_index: next.partition_index });
            }
            Err(failure) => entry.error_code = failure.code,
        }
        if left > 0 || response.next_cursor.is_none() {
            left -= entry.partitions.len();
            response.topics.push(entry);
        }
        if response.next_cursor.is_some() {
            break;
        }
    }
    response
}

/// The number of partitions that Kafka's clients see: the active ones and the retiring ones.
pub(super) fn listed_count(topic: &TopicDescription) -> i32 {
    topic.partitions.last().map_or(0, |last| last.partition.0.cast_signed() + 1)
}

async fn find(call: &Call<'_>, name: &str, id: uuid::Uuid, may_create: bool) -> Result<TopicDescription, Failure> {
    let topic = call.topic(name, id)?;
    if may_create && !name.is_empty() {
        return Ok(call.engine.describe_or_create_topic(call.who, &topic).await?);
    }
    Ok(call.engine.describe_topic(call.who, &topic)?)
}

fn described(call: &Call<'_>, topic: &TopicDescription, with_operations: bool) -> ResponseTopic {
    ResponseTopic {
        name: Some(topic.name.to_string()),
        topic_id: topic.id.0,
        partitions: partitions(topic),
        topic_authorized_operations: call.operations(Resource::Topic(&topic.name), with_operations),
        ..ResponseTopic::default()
    }
}

/// Clients need numbers without gaps. A partition that an earlier version of the broker dropped before a later one is
/// listed without a leader.
fn partitions(topic: &TopicDescription) -> Vec<ResponsePartition> {
    let mut listed: Vec<_> = (0..listed_count(topic))
        .map(|partition_index| ResponsePartition {
            partition_index,
            error_code: ErrorCode::LEADER_NOT_AVAILABLE,
            leader_id: -1,
            ..ResponsePartition::default()
        })
        .collect();
    for PartitionDescription { partition, leader, leader_epoch, replicas, isr, unavailable, .. } in &topic.partitions {
        let entry = &mut listed[partition.0 as usize];
        // Also without a leader: with epoch -1, Java forgets the epochs that it knows.
        (entry.leader_epoch, entry.replica_nodes) = (leader_epoch.0, numbers(replicas));
        match unavailable {
            Some(_) => entry.offline_replicas = vec![leader.0.cast_signed()],
            None => {
                (entry.error_code, entry.leader_id, entry.isr_nodes) =
                    (ErrorCode::NONE, leader.0.cast_signed(), numbers(isr))
            }
        }
    }
    listed
}

fn numbers(nodes: &[NodeId]) -> Vec<i32> {
    nodes.iter().map(|node| node.0.cast_signed()).collect()
}

fn paged_partition(partition: ResponsePartition) -> paged::ResponsePartition {
    paged::ResponsePartition {
        error_code: partition.error_code,
        partition_index: partition.partition_index,
        leader_id: partition.leader_id,
        leader_epoch: partition.leader_epoch,
        replica_nodes: partition.replica_nodes,
        isr_nodes: partition.isr_nodes,
        // Java's admin client fails on null.
        eligible_leader_replicas: Some(Vec::new()),
        last_known_elr: Some(Vec::new()),
        offline_replicas: partition.offline_replicas,
    }
}
