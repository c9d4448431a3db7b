//! Batches and requests that the tests of Produce, Fetch and the lookups share. Their topic is `t`.

use bytes::{Bytes, BytesMut};
use levada_kafka::messages::{fetch, list_offsets, produce};
use levada_kafka::{ErrorCode, TestClient};
use levada_log::{Batch, BatchBuilder, NewBatch};
use levada_model::{LeaderEpoch, Offset, Record, Timestamp};

use crate::harness::START;

/// The last version of Produce and Fetch that has the names of topics.
pub(crate) const BY_NAME: i16 = 12;

/// A batch whose records have these texts as keys and as values.
pub(crate) fn batch(texts: &[&str]) -> BytesMut {
    batch_with(NewBatch::default(), &texts.iter().map(|text| (*text, START.0)).collect::<Vec<_>>())
}

/// Like [`batch`], with timestamps. An empty string means a record without key and value.
pub(crate) fn batch_with(new: NewBatch, records: &[(&str, i64)]) -> BytesMut {
    let mut builder = BatchBuilder::new(new, 0);
    for (text, time) in records {
        let bytes = (!text.is_empty()).then(|| Bytes::copy_from_slice(text.as_bytes()));
        builder.push(Timestamp(*time), &Record { key: bytes.clone(), value: bytes, headers: Vec::new() });
    }
    builder.finish().expect("it is compressed in memory").stamp(Offset(0), LeaderEpoch(0)).bytes()[..].into()
}

pub(crate) fn produce_request(index: i32, batch: BytesMut) -> produce::Request {
    let partition_data = vec![produce::PartitionProduceData { index, records: Some(batch) }];
    let topic_data = vec![produce::TopicProduceData { name: "t".into(), partition_data, ..Default::default() }];
    produce::Request { acks: -1, timeout_ms: 60_000, topic_data, ..Default::default() }
}

/// The result for the first partition.
pub(crate) async fn produce(client: &mut TestClient, request: &produce::Request) -> produce::PartitionProduceResponse {
    client.call_in(BY_NAME, request).await.responses.remove(0).partition_responses.remove(0)
}

/// Returns the first offset.
pub(crate) async fn store(client: &mut TestClient, partition: i32, batch: BytesMut) -> i64 {
    let result = produce(client, &produce_request(partition, batch)).await;
    assert_eq!(result.error_code, ErrorCode::NONE, "{result:?}");
    result.base_offset
}

/// Reads partition 0 from the first offset, partition 1 from the second, and so on. It does not wait.
pub(crate) fn fetch_request(offsets: &[i64]) -> fetch::Request {
    let partitions = (0..).zip(offsets).map(|(partition, offset)| fetch::Partition {
        partition,
        fetch_offset: *offset,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    });
    let topics = vec![fetch::Topic { topic: "t".into(), partitions: partitions.collect(), ..Default::default() }];
    fetch::Request { topics, ..Default::default() }
}

/// Like [`fetch_request`], but waits as long as possible for `min_bytes`.
pub(crate) fn waiting_fetch(offsets: &[i64], min_bytes: i32) -> fetch::Request {
    fetch::Request { min_bytes, max_wait_ms: i32::MAX, ..fetch_request(offsets) }
}

pub(crate) async fn fetch(client: &mut TestClient, request: &fetch::Request) -> Vec<fetch::PartitionData> {
    client.call_in(BY_NAME, request).await.responses.remove(0).partitions
}

pub(crate) fn batches(data: &fetch::PartitionData) -> Vec<Batch> {
    let mut bytes = Bytes::from(data.records.0.concat());
    std::iter::from_fn(|| (!bytes.is_empty()).then(|| Batch::parse(&mut bytes).expect("a whole batch"))).collect()
}

/// The kind of each batch, with its first and last offset.
pub(crate) fn outline(data: &fetch::PartitionData) -> String {
    let parts = batches(data).into_iter().map(|batch| {
        let header = batch.header();
        let kind = if header.is_control() { header.producer_id.map_or("gap ", |_| "marker ") } else { "" };
        format!("{kind}{}-{}", header.base_offset, header.last_offset())
    });
    parts.collect::<Vec<_>>().join(", ")
}

/// Offset and timestamp of a time in partition 0.
pub(crate) async fn list_offset(client: &mut TestClient, timestamp: i64, isolation_level: i8) -> (i64, i64) {
    let partitions = vec![list_offsets::Partition { timestamp, ..Default::default() }];
    let topics = vec![list_offsets::Topic { name: "t".into(), partitions }];
    let found = client
        .call(&list_offsets::Request { topics, isolation_level, ..Default::default() })
        .await
        .topics
        .remove(0)
        .partitions
        .remove(0);
    assert_eq!(found.error_code, ErrorCode::NONE);
    (found.offset, found.timestamp)
}
