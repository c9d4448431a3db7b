//! Metadata and DescribeTopicPartitions: the topics, their partitions, and the nodes that lead them.

use std::collections::{BTreeSet, HashSet};

use levada_engine::{PartitionDescription, TopicDescription, TopicError};
use levada_model::{CollectTree, Resource, limits};
use uuid::Uuid;

use super::brokers::{Brokers, broker_ids};
use crate::call::Call;
use crate::error_code::ErrorCode;
use crate::failure::Failure;
use crate::messages::describe_topic_partitions as paged;
use crate::messages::metadata::{Request, RequestTopic, Response, ResponseBroker, ResponsePartition, ResponseTopic};

pub(super) async fn metadata(call: &Call<'_>, request: Request) -> Response {
    let with_operations = request.include_topic_authorized_operations;
    // Version 0 has no null, so there an empty list means all topics.
    let found = match request.topics.filter(|topics| call.version > 0 || !topics.is_empty()) {
        None => call.all_topics().into_iter().map(Ok).collect(),
        Some(requested) => find_all(call, requested, request.allow_auto_topic_creation).await,
    };
    let brokers = Brokers::new(call);
    let topics = found.into_iter().map(|found| match found {
        Ok(topic) => described(call, &brokers, &topic, with_operations),
        Err((RequestTopic { name, topic_id }, error_code)) => {
            ResponseTopic { error_code, name, topic_id, ..Default::default() }
        }
    });
    let live = brokers.live.iter().cloned();
    Response {
        brokers: live
            .map(|broker| ResponseBroker {
                node_id: broker.broker_id,
                host: broker.host,
                port: broker.port,
                rack: broker.rack,
            })
            .collect(),
        cluster_id: Some(call.engine.cluster_id().to_string()),
        controller_id: brokers.controller_id(),
        topics: topics.collect(),
        cluster_authorized_operations: call
            .operations(Resource::Cluster, request.include_cluster_authorized_operations),
        ..Response::default()
    }
}

/// Returns topics by name, in pages of partitions (KIP-966).
pub(super) async fn describe_topic_partitions(call: &Call<'_>, request: paged::Request) -> paged::Response {
    call.catch_up().await;
    let brokers = Brokers::new(call);
    let mut names: BTreeSet<_> = request.topics.into_iter().map(|topic| topic.name).collect_tree();
    if names.is_empty() {
        names.extend(call.all_topics().into_iter().map(|topic| topic.name.into()));
    }
    let cursor = request.cursor.unwrap_or_default();
    let mut response = paged::Response::default();
    let mut left = request.response_partition_limit.max(1) as usize;
    for name in names.split_off(&cursor.topic_name) {
        let mut entry = paged::ResponseTopic { name: Some(name.clone()), ..Default::default() };
        match call.describe_topic(&name, Uuid::nil()).await {
            Ok(topic) => {
                let first = if name == cursor.topic_name { cursor.partition_index.max(0) as usize } else { 0 };
                let mut rest = partitions(&brokers, &topic).into_iter().skip(first);
                entry.topic_id = topic.id.0;
                entry.topic_authorized_operations = call.operations(Resource::Topic(&topic.name), true);
                entry.partitions = rest.by_ref().take(left).collect();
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

async fn find_all(
    call: &Call<'_>,
    requested: Vec<RequestTopic>,
    may_create: bool,
) -> Vec<Result<TopicDescription, (RequestTopic, ErrorCode)>> {
    let mut creations_left =
        (may_create && call.engine.creates_topics()).then_some(limits::KAFKA_AUTO_CREATED_TOPICS_MAX);
    let mut found = Vec::new();
    let mut seen = HashSet::new();
    for topic in requested {
        let name = topic.name.clone().unwrap_or_default();
        // Otherwise a small request could ask for a response of any size.
        if seen.insert((name.clone(), name.is_empty().then_some(topic.topic_id))) {
            let result = find(call, &name, topic.topic_id, creations_left.as_mut()).await;
            found.push(result.map_err(|code| (topic, code)));
        }
    }
    found
}

/// Describes a topic, and creates it if allowed. After `LEADER_NOT_AVAILABLE` the client asks again.
async fn find(
    call: &Call<'_>,
    name: &str,
    id: Uuid,
    creations_left: Option<&mut usize>,
) -> Result<TopicDescription, ErrorCode> {
    let found = call.describe_topic(name, id).await.map_err(|failure| failure.code);
    let (Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION), Some(left)) = (&found, creations_left) else { return found };
    let name = call.topic(name, id).map_err(|failure| failure.code)?;
    *left = left.checked_sub(1).ok_or(ErrorCode::LEADER_NOT_AVAILABLE)?;
    call.engine.describe_or_create_topic(call.who, &name).await.map_err(|error| match error {
        TopicError::Cluster(_) => ErrorCode::LEADER_NOT_AVAILABLE,
        error => Failure::from(error).code,
    })
}

fn described(call: &Call<'_>, brokers: &Brokers, topic: &TopicDescription, with_operations: bool) -> ResponseTopic {
    ResponseTopic {
        name: Some(topic.name.to_string()),
        topic_id: topic.id.0,
        partitions: partitions(brokers, topic).into_iter().map(without_eligible).collect(),
        topic_authorized_operations: call.operations(Resource::Topic(&topic.name), with_operations),
        ..ResponseTopic::default()
    }
}

/// Clients need numbers without gaps. A partition that an earlier version of the broker dropped before a later one is
/// listed without a leader.
fn partitions(brokers: &Brokers, topic: &TopicDescription) -> Vec<paged::ResponsePartition> {
    let mut listed: Vec<_> = (0..listed_count(topic))
        .map(|partition_index| paged::ResponsePartition {
            partition_index,
            error_code: ErrorCode::LEADER_NOT_AVAILABLE,
            leader_id: -1,
            // Java's admin client fails on null.
            eligible_leader_replicas: Some(Vec::new()),
            last_known_elr: Some(Vec::new()),
            ..Default::default()
        })
        .collect();
    for PartitionDescription { partition, unavailable, .. } in &topic.partitions {
        let Some(replicas) = brokers.cluster.partition(&topic.name, *partition) else { continue };
        let entry = &mut listed[partition.0 as usize];
        let row = &replicas.row;
        let mut offline = row.replicas.clone();
        offline.retain(|node| !brokers.is_live(*node) || (unavailable.is_some() && *node == brokers.cluster.node));
        // Also without a leader: with epoch -1, Java forgets the epochs that it knows.
        entry.leader_epoch = row.leader_epoch.0;
        (entry.replica_nodes, entry.offline_replicas) = (broker_ids(&row.replicas), broker_ids(&offline));
        entry.eligible_leader_replicas = Some(broker_ids(&row.eligible));
        entry.last_known_elr = Some(broker_ids(row.last.as_slice()));
        if let Some(leader) = replicas.leader.filter(|leader| !offline.contains(leader)) {
            (entry.error_code, entry.leader_id) = (ErrorCode::NONE, brokers.serving(leader).broker_id);
            entry.isr_nodes = broker_ids(&row.isr);
        }
    }
    listed
}

fn without_eligible(partition: paged::ResponsePartition) -> ResponsePartition {
    ResponsePartition {
        error_code: partition.error_code,
        partition_index: partition.partition_index,
        leader_id: partition.leader_id,
        leader_epoch: partition.leader_epoch,
        replica_nodes: partition.replica_nodes,
        isr_nodes: partition.isr_nodes,
        offline_replicas: partition.offline_replicas,
    }
}
