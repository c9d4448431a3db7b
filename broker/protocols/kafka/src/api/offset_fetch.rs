//! OffsetFetch: the committed offsets of groups.

use std::collections::BTreeSet;

use levada_engine::{KafkaOffsets, TopicPartition};
use levada_model::Operation;

use super::names::{code_of, find_partition, group_name};
use crate::call::Call;
use crate::error_code::ErrorCode;
use crate::failure::Failure;
use crate::messages::offset_fetch::{
    Request, RequestTopic, RequestTopics, Response, ResponseGroup, ResponsePartition, ResponsePartitions,
    ResponseTopic, ResponseTopics,
};

/// The first version whose requests have a list of groups.
const MANY_GROUPS_FROM: i16 = 8;

pub(super) async fn offset_fetch(call: &Call<'_>, request: Request) -> Response {
    if call.version < MANY_GROUPS_FROM {
        let topics = request.topics.map(|topics| topics.into_iter().map(newer_topic).collect());
        let ResponseGroup { topics, error_code, .. } =
            of_group(call, request.group_id, topics, request.require_stable).await;
        return Response { topics: topics.into_iter().map(older_topic).collect(), error_code, ..Default::default() };
    }
    let mut response = Response::default();
    let mut seen = BTreeSet::new();
    for group in request.groups {
        if seen.insert(group.group_id.clone()) {
            response.groups.push(of_group(call, group.group_id, group.topics, request.require_stable).await);
        }
    }
    response
}

/// Returns a group's committed offsets in `topics`, or all of them if `topics` is `None`.
async fn of_group(
    call: &Call<'_>,
    group_id: String,
    topics: Option<Vec<RequestTopics>>,
    require_stable: bool,
) -> ResponseGroup {
    let offsets = read(call, &group_id).await;
    let error_code = code_of(&offsets);
    let mut offsets = offsets.unwrap_or_default();
    if !require_stable {
        offsets.pending.clear();
    }
    let mut seen = BTreeSet::new();
    let topics = topics.unwrap_or_else(|| all_topics(call, &offsets)).into_iter().map(|requested| {
        let RequestTopics { name, topic_id, partition_indexes } = requested;
        let topic = call.topic(&name, topic_id);
        let partitions = partition_indexes.into_iter().filter_map(|index| {
            match find_partition(call, Operation::Describe, &topic, index) {
                // Version 1 has no error of the group. Without one here, its clients would start again from the
                // beginning.
                _ if error_code != ErrorCode::NONE => Some(no_offset(index, error_code)),
                Ok(at) => seen.insert(at).then(|| offset_of(&offsets, at)),
                Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::INVALID_TOPIC_EXCEPTION) => {
                    Some(no_offset(index, ErrorCode::NONE))
                }
                Err(code) => Some(no_offset(index, code)),
            }
        });
        ResponseTopics { name, topic_id, partitions: partitions.collect() }
    });
    ResponseGroup { group_id, topics: topics.collect(), error_code }
}

async fn read(call: &Call<'_>, group: &str) -> Result<KafkaOffsets, Failure> {
    Ok(call.engine.kafka_offsets(call.who, &group_name(group)?).await?)
}

/// The partitions with offsets, of those topics that the client can see.
fn all_topics(call: &Call<'_>, offsets: &KafkaOffsets) -> Vec<RequestTopics> {
    let partitions: BTreeSet<_> = offsets.committed.keys().chain(&offsets.pending).collect();
    let partitions: Vec<_> = partitions.into_iter().collect();
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic).filter_map(|of_topic| {
        let topic_id = of_topic[0].topic.0;
        let partition_indexes = of_topic.iter().map(|at| at.partition.0.cast_signed()).collect();
        Some(RequestTopics { name: call.topic("", topic_id).ok()?.into(), topic_id, partition_indexes })
    });
    topics.collect()
}

fn offset_of(offsets: &KafkaOffsets, at: TopicPartition) -> ResponsePartitions {
    let partition_index = at.partition.0.cast_signed();
    match offsets.committed.get(&at) {
        _ if offsets.pending.contains(&at) => no_offset(partition_index, ErrorCode::UNSTABLE_OFFSET_COMMIT),
        None => no_offset(partition_index, ErrorCode::NONE),
        Some(committed) => ResponsePartitions {
            partition_index,
            committed_offset: committed.offset.0.cast_signed(),
            committed_leader_epoch: committed.leader_epoch.0,
            metadata: Some(committed.metadata.clone()),
            error_code: ErrorCode::NONE,
        },
    }
}

fn no_offset(partition_index: i32, error_code: ErrorCode) -> ResponsePartitions {
    ResponsePartitions {
        partition_index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(String::new()),
        error_code,
    }
}

fn newer_topic(topic: RequestTopic) -> RequestTopics {
    RequestTopics { name: topic.name, partition_indexes: topic.partition_indexes, ..Default::default() }
}

fn older_topic(topic: ResponseTopics) -> ResponseTopic {
    let partitions = topic.partitions.into_iter().map(|partition| {
        let ResponsePartitions { partition_index, committed_offset, committed_leader_epoch, metadata, error_code } =
            partition;
        ResponsePartition { partition_index, committed_offset, committed_leader_epoch, metadata, error_code }
    });
    ResponseTopic { name: topic.name, partitions: partitions.collect() }
}
