//! The names and ids in requests, as the engine's types.

use std::collections::{BTreeMap, BTreeSet};

use levada_engine::{Generation, KafkaCaller, KafkaTransaction, Producer, TopicPartition};
use levada_model::{
    GroupName, InstanceId, MemberId, Operation, ProducerEpoch, ProducerId, TopicId, TopicName, TransactionalId, limits,
};
use uuid::Uuid;

use crate::call::{Call, partition_index, topic_name};
use crate::error_code::ErrorCode;
use crate::failure::{Failure, invalid};

pub(super) fn group_name(name: &str) -> Result<GroupName, Failure> {
    GroupName::new(name).map_err(|error| Failure::new(ErrorCode::INVALID_GROUP_ID, error))
}

/// Converts a member id. With KIP-848 clients choose their ids, and some use `+`, `/` or `=`. Each such byte becomes
/// `_` and two hex digits. The zero byte that version 0 of ConsumerGroupHeartbeat adds to an id is removed.
pub(super) fn member_id(id: &str) -> Result<MemberId, Failure> {
    let mut escaped = String::new();
    for byte in id.trim_end_matches('\0').bytes().take(limits::MEMBER_ID_CHARS_MAX + 1) {
        if byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-') {
            escaped.push(byte.into());
        } else {
            escaped += &format!("_{byte:02x}");
        }
    }
    MemberId::new(&escaped).map_err(|error| Failure::new(ErrorCode::UNKNOWN_MEMBER_ID, error))
}

/// The id that a member has chosen itself, so an invalid one makes the request invalid.
pub(super) fn chosen_member_id(id: &str) -> Result<MemberId, Failure> {
    member_id(id).map_err(|failure| Failure { code: ErrorCode::INVALID_REQUEST, ..failure })
}

/// The topics of a subscription. A topic with an invalid name is like any other that does not exist.
pub(super) fn subscribed_topics(names: &[String]) -> Vec<TopicName> {
    names.iter().filter_map(|name| topic_name(name).ok()).collect()
}

/// Some clients send an empty text instead of null.
pub(super) fn instance_id(id: Option<&str>) -> Result<Option<InstanceId>, Failure> {
    let id = id.filter(|id| !id.is_empty()).map(InstanceId::new);
    id.transpose().map_err(invalid)
}

/// A negative generation becomes one that no group has.
pub(super) fn caller(member: &str, instance: Option<&str>, generation: i32) -> Result<KafkaCaller, Failure> {
    Ok(KafkaCaller {
        member_id: member_id(member)?,
        instance_id: instance_id(instance)?,
        generation: Generation(generation.cast_unsigned()),
    })
}

/// The client's address, as Kafka describes it.
pub(super) fn host(call: &Call<'_>) -> String {
    format!("/{}", call.session.peer.ip().to_canonical())
}

pub(super) fn transactional_id(id: &str) -> Result<TransactionalId, Failure> {
    TransactionalId::new(id).map_err(invalid)
}

pub(super) fn transaction(id: &str, is_older: bool) -> Result<KafkaTransaction, Failure> {
    Ok(KafkaTransaction { id: transactional_id(id)?, is_older })
}

pub(super) fn pair(id: i64, epoch: i16) -> Producer {
    Producer { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
}

pub(super) fn partition_at(topic: Uuid, index: i32) -> TopicPartition {
    TopicPartition { topic: TopicId(topic), partition: partition_index(index) }
}

/// The topic that a request names, for [`find_partition`]. If this node lacks the topic or one of the partitions, it
/// asks the controller first.
pub(super) async fn learn_topic<T>(
    call: &Call<'_>,
    operation: Operation,
    name: &str,
    id: Uuid,
    partitions: &[T],
    index: fn(&T) -> i32,
) -> Result<TopicName, Failure> {
    let topic = call.topic(name, id);
    let has_unknown = partitions.iter().any(|partition| {
        let found = find_partition(call, operation, &topic, index(partition));
        matches!(found, Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID))
    });
    if !has_unknown {
        return topic;
    }
    if !call.catch_up().await {
        // Clients expect the codes of coordinators in these responses, and retry after this one.
        let message = "this node does not know a partition, and cannot reach the controller";
        return Err(Failure::new(ErrorCode::COORDINATOR_NOT_AVAILABLE, message));
    }
    call.topic(name, id)
}

/// The partition, if this node knows it and the client may do `operation` with its topic.
pub(super) fn find_partition(
    call: &Call<'_>,
    operation: Operation,
    topic: &Result<TopicName, Failure>,
    index: i32,
) -> Result<TopicPartition, ErrorCode> {
    let topic = topic.as_ref().map_err(|failure| failure.code)?;
    let found = call.engine.find_partition(call.who, operation, topic, partition_index(index));
    found.map_err(|_| ErrorCode::TOPIC_AUTHORIZATION_FAILED)?.ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
}

/// The items of each topic id. They must be ordered by topic.
pub(super) fn per_topic<T>(items: impl IntoIterator<Item = (TopicPartition, T)>) -> Vec<(Uuid, Vec<T>)> {
    let mut topics: Vec<(Uuid, Vec<T>)> = Vec::new();
    for (at, item) in items {
        match topics.last_mut() {
            Some((topic, of_topic)) if *topic == at.topic.0 => of_topic.push(item),
            _ => topics.push((at.topic.0, vec![item])),
        }
    }
    topics
}

/// Each name once, in order: a small request must not get the same large description many times.
pub(super) fn distinct(mut names: Vec<String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(name.clone()));
    names
}

/// The first change of each topic or resource, in order. It has an error if the request has further ones: the client
/// may mean any of them, and expects one result.
pub(super) fn once_each<T, K: Ord>(changes: Vec<T>, subject: fn(&T) -> K) -> Vec<(T, Result<(), Failure>)> {
    let mut counts: BTreeMap<K, usize> = BTreeMap::new();
    for change in &changes {
        *counts.entry(subject(change)).or_default() += 1;
    }
    let first = changes.into_iter().filter_map(|change| {
        let checked = match counts.remove(&subject(&change))? {
            1 => Ok(()),
            count => Err(invalid(format!("the request names it {count} times"))),
        };
        Some((change, checked))
    });
    first.collect()
}

pub(super) fn code_of<T>(result: &Result<T, Failure>) -> ErrorCode {
    result.as_ref().map_or_else(|failure| failure.code, |_| ErrorCode::NONE)
}
