//! ListOffsets and OffsetForLeaderEpoch: where a consumer starts, and whether its position is still in the log.

use std::collections::HashSet;

use futures_util::future::join_all;
use levada_engine::{Isolation, OffsetQuery, PartitionAddress};
use levada_model::{LeaderEpoch, Offset, Timestamp, TopicName};
use tokio::task::coop::consume_budget;

use crate::call::{Call, partition_index, topic_name};
use crate::error_code::ErrorCode;
use crate::failure::read_code;
use crate::messages::{list_offsets, offset_for_leader_epoch as epochs};

// Timestamps with a special meaning.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const LARGEST_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_NOT_TIERED: i64 = -6;

/// Partitions that are searched at once, so that their waits for the store overlap.
const LOOKUPS_AT_ONCE: usize = 30;

pub(super) async fn list_offsets(call: &Call<'_>, request: list_offsets::Request) -> list_offsets::Response {
    let mut response = list_offsets::Response::default();
    let mut seen = HashSet::new();
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for some in topic.partitions.chunks(LOOKUPS_AT_ONCE) {
            let mut lookups = Vec::with_capacity(some.len());
            for wanted in some {
                consume_budget().await;
                let query = offset_query(&topic.name, wanted, &mut seen);
                lookups.push(list_offset(call, wanted.partition_index, query, isolation(request.isolation_level)));
            }
            partitions.extend(join_all(lookups).await);
        }
        response.topics.push(list_offsets::TopicResponse { name: topic.name, partitions });
    }
    response
}

pub(super) async fn offset_for_leader_epoch(call: &Call<'_>, request: epochs::Request) -> epochs::Response {
    let mut response = epochs::Response::default();
    for topic in request.topics {
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        for wanted in &topic.partitions {
            consume_budget().await;
            let result = end_of_epoch(call, &topic.topic, wanted).await;
            let (leader_epoch, end_offset) =
                result.unwrap_or_default().map_or((-1, -1), |(epoch, end)| (epoch.0, end.0.cast_signed()));
            let error_code = result.err().unwrap_or_default();
            partitions.push(epochs::EpochEndOffset {
                error_code,
                partition: wanted.partition,
                leader_epoch,
                end_offset,
            });
        }
        response.topics.push(epochs::OffsetForLeaderTopicResult { topic: topic.topic, partitions });
    }
    response
}

/// A client that knows no leader epoch sends -1.
pub(super) fn address(topic: &TopicName, partition: i32, leader_epoch: i32) -> PartitionAddress {
    let leader_epoch = (leader_epoch >= 0).then_some(LeaderEpoch(leader_epoch));
    PartitionAddress { topic: topic.clone(), partition: partition_index(partition), leader_epoch }
}

pub(super) fn isolation(level: i8) -> Isolation {
    if level == 0 { Isolation::ReadUncommitted } else { Isolation::ReadCommitted }
}

async fn list_offset(
    call: &Call<'_>,
    partition_index: i32,
    query: Result<(PartitionAddress, OffsetQuery), ErrorCode>,
    isolation: Isolation,
) -> list_offsets::PartitionResponse {
    let result = match query {
        Ok((address, query)) => {
            call.engine.find_offset(call.who, &address, query, isolation).await.map_err(|error| read_code(&error))
        }
        Err(code) => Err(code),
    };
    let found = result.unwrap_or_default();
    list_offsets::PartitionResponse {
        partition_index,
        error_code: result.err().unwrap_or_default(),
        timestamp: found.and_then(|found| found.timestamp).map_or(-1, |time| time.0),
        offset: found.map_or(-1, |found| found.offset.0.cast_signed()),
        leader_epoch: found.and_then(|found| found.leader_epoch).map_or(-1, |epoch| epoch.0),
    }
}

fn offset_query(
    topic: &str,
    wanted: &list_offsets::Partition,
    seen: &mut HashSet<(TopicName, i32)>,
) -> Result<(PartitionAddress, OffsetQuery), ErrorCode> {
    let topic = topic_name(topic).map_err(|failure| failure.code)?;
    // Kafka rejects this too. Otherwise a small request could unpack the same batch for hours.
    if !seen.insert((topic.clone(), wanted.partition_index)) {
        return Err(ErrorCode::INVALID_REQUEST);
    }
    let query = match wanted.timestamp {
        LATEST => OffsetQuery::Latest,
        EARLIEST => OffsetQuery::Earliest,
        EARLIEST_LOCAL => OffsetQuery::EarliestLocal,
        LATEST_TIERED => OffsetQuery::LatestStored,
        EARLIEST_NOT_TIERED => OffsetQuery::EarliestNotStored,
        LARGEST_TIMESTAMP => OffsetQuery::LargestTimestamp,
        time @ 0.. => OffsetQuery::Time(Timestamp(time)),
        _ => return Err(ErrorCode::UNSUPPORTED_VERSION),
    };
    Ok((address(&topic, wanted.partition_index, wanted.current_leader_epoch), query))
}

async fn end_of_epoch(
    call: &Call<'_>,
    topic: &str,
    wanted: &epochs::OffsetForLeaderPartition,
) -> Result<Option<(LeaderEpoch, Offset)>, ErrorCode> {
    let topic = topic_name(topic).map_err(|failure| failure.code)?;
    let address = address(&topic, wanted.partition, wanted.current_leader_epoch);
    call.engine
        .end_of_epoch(call.who, &address, LeaderEpoch(wanted.leader_epoch))
        .await
        .map_err(|error| read_code(&error))
}
