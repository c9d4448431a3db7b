//! Fetch. The broker starts no fetch sessions (KIP-227): it returns session id 0, and clients then send full requests.
//!
//! Followers have their own calls between nodes. So a replica id has no meaning here: every client is a consumer.

use std::sync::atomic::Ordering;

use levada_engine::{Isolation, KafkaFetch, KafkaFetchPartition, KafkaFetched};
use levada_model::{Offset, limits};

use super::brokers::Brokers;
use super::lookups::{address, isolation};
use crate::call::{Call, wait_time};
use crate::codec::Records;
use crate::error_code::ErrorCode;
use crate::failure::read_code;
use crate::messages::fetch::{FetchableTopicResponse, PartitionData, Request, Response};

pub(super) async fn fetch(call: &Call<'_>, request: Request) -> Response {
    // Epoch 0 asks for a new session, and -1 for none. Both name all their partitions.
    if request.session_epoch > 0 {
        return Response { error_code: ErrorCode::FETCH_SESSION_ID_NOT_FOUND, ..Response::default() };
    }
    let isolation = isolation(request.isolation_level);
    let (mut responses, mut partitions) = prepare(call, &request, isolation);
    let has_errors = partitions.len() < responses.iter().map(|topic| topic.partitions.len()).sum();
    let read_replicas = read_replicas(call, &request.rack_id, &partitions);
    let is_urgent = has_errors || partitions.is_empty() || read_replicas.iter().any(Option::is_some);
    // Otherwise the first partitions could use all of `max_bytes` in every request.
    let first = call.session.first_partition.load(Ordering::Relaxed).checked_rem(partitions.len()).unwrap_or(0);
    partitions.rotate_left(first);
    // A waiting fetch keeps its batches, in the memory that all readers share.
    let min_bytes = byte_count(request.min_bytes).min(limits::READ_BYTES_DEFAULT);
    let read = KafkaFetch {
        min_bytes: if is_urgent { 0 } else { min_bytes },
        max_bytes: byte_count(request.max_bytes),
        wait: wait_time(request.max_wait_ms),
        partitions,
        isolation,
        may_map: !call.session.login.is_tls(),
    };
    let (mut results, held) = call.engine.kafka_fetch(call.who, read).await;
    *call.read_memory.lock() = Some(held);
    if let Some(last) = results.iter().rposition(|result| result.as_ref().is_ok_and(|read| !read.is_empty())) {
        call.session.first_partition.store(first + last + 1, Ordering::Relaxed);
    }
    results.rotate_right(first);
    let entries = responses.iter_mut().flat_map(|topic| &mut topic.partitions);
    for (index, (entry, result)) in entries.filter(|entry| entry.error_code == ErrorCode::NONE).zip(results).enumerate()
    {
        match result.map_err(|error| read_code(&error)) {
            Ok(fetched) => set_records(entry, fetched, read_replicas.get(index).copied().flatten()),
            // Clients know this code only from version 6 on.
            Err(ErrorCode::KAFKA_STORAGE_ERROR) if call.version < 6 => {
                entry.error_code = ErrorCode::NOT_LEADER_OR_FOLLOWER
            }
            Err(code) => entry.error_code = code,
        }
    }
    Response { responses, ..Response::default() }
}

/// The response without records, and the read for each of its partitions that has no error yet.
fn prepare(
    call: &Call<'_>,
    request: &Request,
    isolation: Isolation,
) -> (Vec<FetchableTopicResponse>, Vec<KafkaFetchPartition>) {
    let mut responses = Vec::with_capacity(request.topics.len());
    let mut reads = Vec::new();
    for topic in &request.topics {
        let name = call.topic(&topic.topic, topic.topic_id).map_err(|failure| failure.code);
        if let Ok(name) = &name {
            reads.extend(topic.partitions.iter().map(|wanted| KafkaFetchPartition {
                address: address(name, wanted.partition, wanted.current_leader_epoch),
                // A negative offset becomes one beyond every end.
                from: Offset(wanted.fetch_offset.cast_unsigned()),
                max_bytes: byte_count(wanted.partition_max_bytes),
            }));
        }
        let error_code = name.err().unwrap_or_default();
        let partitions = topic.partitions.iter().map(|wanted| PartitionData {
            partition_index: wanted.partition,
            error_code,
            high_watermark: -1,
            // The engine omits aborted batches, because some clients ignore this list.
            aborted_transactions: (isolation == Isolation::ReadCommitted).then(Vec::new),
            ..PartitionData::default()
        });
        let partitions = partitions.collect();
        responses.push(FetchableTopicResponse { topic: topic.topic.clone(), topic_id: topic.topic_id, partitions });
    }
    (responses, reads)
}

/// Returns the read replica in the consumer's rack for each partition, or nothing if the consumer has no rack.
fn read_replicas(call: &Call<'_>, rack: &str, partitions: &[KafkaFetchPartition]) -> Vec<Option<i32>> {
    if rack.is_empty() {
        return Vec::new();
    }
    let brokers = Brokers::new(call);
    partitions.iter().map(|wanted| brokers.read_replica(&wanted.address, rack)).collect()
}

/// Fills in an entry. With a `read_replica` it gets no records: the read only checked permission, epoch and offset.
fn set_records(entry: &mut PartitionData, fetched: KafkaFetched, read_replica: Option<i32>) {
    entry.high_watermark = fetched.high_watermark.0.cast_signed();
    entry.last_stable_offset = fetched.last_stable_offset.0.cast_signed();
    entry.log_start_offset = fetched.log_start_offset.0.cast_signed();
    match read_replica {
        Some(broker) => entry.preferred_read_replica = broker,
        None => entry.records = Records(fetched.pieces()),
    }
}

pub(super) fn byte_count(requested: i32) -> usize {
    usize::try_from(requested).unwrap_or(0).min(limits::READ_BYTES_MAX)
}
