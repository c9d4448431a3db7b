//! Produce: what is stored, what is rejected with which code, and retries.

use std::sync::Arc;

use bytes::BytesMut;
use levada_doubles::{HostHandle, module};
use levada_kafka::ErrorCode;
use levada_kafka::messages::produce::Request;
use levada_log::{BatchBuf, NewBatch};
use levada_model::{Compression, LeaderEpoch, ModuleName, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use serde_json::json;

use crate::harness::{Broker, START, me};
use crate::records::{
    BY_NAME, batch, batch_with, batches, fetch, fetch_request, list_offset, outline, produce, produce_request, store,
};

/// Two records from the first second of 1970.
fn idempotent(id: ProducerId, epoch: i16, sequence: i32) -> BytesMut {
    let producer = Some((id, ProducerEpoch(epoch), Sequence(sequence)));
    batch_with(NewBatch { producer, ..NewBatch::default() }, &[("a", 1), ("b", 2)])
}

fn changed(at: usize, byte: u8) -> BytesMut {
    let mut bytes = batch(&["a"]);
    bytes[at] = byte;
    bytes
}

#[tokio::test]
async fn a_batch_of_every_version_and_compression_is_fetched_unchanged_in_every_version() {
    use Compression::{Gzip, Lz4, Snappy, Zstd};
    let broker = Broker::start().await;
    let (id, mut client, mut expected) = (broker.create_topic("t", 1).await, broker.client().await, Vec::new());
    for (version, compression) in (3..=13).zip([Compression::None, Gzip, Snappy, Lz4, Zstd].into_iter().cycle()) {
        let bytes = batch_with(NewBatch { compression, ..NewBatch::default() }, &[(&"x".repeat(20_000), START.0)]);
        let (mut request, offset) = (produce_request(0, bytes.clone()), i64::from(version - 3));
        request.topic_data[0].topic_id = id;
        let result = &client.call_in(version, &request).await.responses[0].partition_responses[0];
        assert_eq!((result.error_code, result.base_offset, result.log_append_time_ms), (ErrorCode::NONE, offset, -1));
        expected.extend([&offset.to_be_bytes(), &bytes[8..]].concat());
    }
    let broker = broker.restart().await;
    let (mut client, mut request) = (broker.client().await, fetch_request(&[0]));
    request.topics[0].topic_id = id;
    for version in 4..=18 {
        let data = &client.call_in(version, &request).await.responses[0].partitions[0];
        assert!(data.records.0.concat() == expected && data.high_watermark == 11, "version {version}");
    }
}

#[tokio::test]
async fn an_invalid_batch_gets_the_code_of_its_error_and_is_not_stored() {
    let broker = Broker::start().await;
    broker.create_topic_with("t", 1, json!({ "cleanup.policy": "compact", "max.message.bytes": 100 })).await;
    let mut client = broker.client().await;
    for (bytes, code, record) in [
        (changed(66, b'x'), ErrorCode::CORRUPT_MESSAGE, None),
        (changed(16, 0), ErrorCode::INVALID_RECORD, None),
        (changed(16, 1), ErrorCode::INVALID_RECORD, None),
        (BytesMut::new(), ErrorCode::INVALID_RECORD, None),
        (batch(&["a"]).repeat(2)[..].into(), ErrorCode::INVALID_RECORD, None),
        (batch_with(NewBatch { control: true, ..NewBatch::default() }, &[("a", 1)]), ErrorCode::INVALID_RECORD, None),
        (batch(&["a", ""]), ErrorCode::INVALID_RECORD, Some(1)),
        (batch(&["a", "b", &"c".repeat(51)]), ErrorCode::MESSAGE_TOO_LARGE, Some(2)),
        (batch_with(NewBatch::default(), &[("a", 2 * START.0)]), ErrorCode::INVALID_TIMESTAMP, Some(0)),
        (idempotent(ProducerId(999), 0, 0), ErrorCode::UNKNOWN_PRODUCER_ID, None),
    ] {
        let result = produce(&mut client, &produce_request(0, bytes)).await;
        let found = (result.error_code, result.record_errors.first().map(|error| error.batch_index));
        assert!(found == (code, record) && result.error_message.is_some(), "{code:?}: {result:?}");
    }
    assert_eq!(store(&mut client, 0, batch(&["a"])).await, 0);
}

#[tokio::test]
async fn each_partition_of_a_request_has_its_own_result_in_order() {
    let broker = Broker::start().await;
    broker.create_topic("t", 2).await;
    let (mut client, mut request) = (broker.client().await, Request { acks: 1, ..Request::default() });
    for (topic, partition) in [("t", 1), ("missing", 0), ("t", -1), ("a b", 0), ("__consumer_offsets", 0), ("t", 0)] {
        let mut data = produce_request(partition, batch(&["a"])).topic_data.remove(0);
        (data.name, data.topic_id) = (topic.into(), uuid::Uuid::max());
        request.topic_data.push(data);
    }
    for (version, expected) in [(BY_NAME, [0, 3, 3, 17, 3, 0]), (13, [100; 6])] {
        let topics = client.call_in(version, &request).await.responses;
        assert_eq!(topics.iter().map(|topic| topic.partition_responses[0].error_code.0).collect::<Vec<_>>(), expected);
    }
}

#[tokio::test]
async fn acks_decide_about_replicas_and_about_the_response() {
    let broker = Broker::start().await;
    broker.create_topic_with("t", 1, json!({ "min.insync.replicas": 2 })).await;
    let mut client = broker.client().await;
    for (acks, code) in
        [(2, ErrorCode::INVALID_REQUIRED_ACKS), (-1, ErrorCode::NOT_ENOUGH_REPLICAS), (1, ErrorCode::NONE)]
    {
        assert_eq!(produce(&mut client, &Request { acks, ..produce_request(0, batch(&["a"])) }).await.error_code, code);
    }
    client.send(BY_NAME, &Request { acks: 0, ..produce_request(0, batch(&["b"])) }).await;
    assert_eq!(outline(&fetch(&mut client, &fetch_request(&[0])).await[0]), "0-0, 1-1");
    client.send(BY_NAME, &Request { acks: 0, ..produce_request(9, batch(&["c"])) }).await;
    assert_eq!(client.receive_frame().await, None, "only the end of the connection can report the error");
}

#[tokio::test]
async fn the_broker_sets_a_missing_largest_timestamp_and_accepts_records_without_one() {
    let broker = Broker::start().await;
    broker.create_topic("t", 1).await;
    let (mut client, correct) =
        (broker.client().await, batch_with(NewBatch::default(), &[("a", -1), ("b", 70), ("c", 60)]));
    let mut sent = BatchBuf::parse(&mut correct.clone()).expect("a batch");
    sent.set_max_timestamp(Timestamp(-1));
    store(&mut client, 0, sent.stamp(Offset(0), LeaderEpoch(-1)).bytes()[..].into()).await;
    assert_eq!(fetch(&mut client, &fetch_request(&[0])).await[0].records.0.concat(), correct);
    store(&mut client, 0, batch_with(NewBatch::default(), &[("d", -1)])).await;
    let broker = broker.restart().await;
    assert_eq!(list_offset(&mut broker.client().await, 65, 0).await, (1, 70));
}

#[tokio::test]
async fn a_topic_with_append_time_returns_and_stores_the_time_of_the_broker() {
    let broker = Broker::start().await;
    broker.create_topic_with("t", 1, json!({ "message.timestamp.type": "LogAppendTime" })).await;
    let mut client = broker.client().await;
    let result = produce(&mut client, &produce_request(0, batch_with(NewBatch::default(), &[("a", 5)]))).await;
    let stored = batches(&fetch(&mut client, &fetch_request(&[0])).await[0]);
    assert_eq!((result.log_append_time_ms, stored[0].header().max_timestamp), (START.0, START));
}

#[tokio::test]
async fn a_retry_gets_its_first_offset_however_old_its_records_are() {
    let broker = Broker::start().await;
    broker.create_topic("t", 1).await;
    let (id, _) = broker.engine.init_producer(&me()).await.expect("an id");
    for sequence in [0, 2] {
        store(&mut broker.client().await, 0, idempotent(id, 0, sequence)).await;
    }
    broker.engine.run_maintenance().await;
    let broker = broker.restart().await;
    let mut client = broker.client().await;
    // The producer increases its own epoch after the error.
    for (epoch, sequence, expected) in
        [(0, 2, (0, 2)), (0, 0, (0, 0)), (0, 4, (0, 4)), (0, 9, (45, -1)), (1, 0, (0, 6)), (0, 6, (47, -1))]
    {
        let result = produce(&mut client, &produce_request(0, idempotent(id, epoch, sequence))).await;
        assert_eq!((result.error_code.0, result.base_offset), expected, "{result:?}");
    }
}

#[tokio::test]
async fn the_validator_of_a_topic_names_the_record_that_it_rejects() {
    let broker = Broker::start_with(|options| options.modules = Some(Arc::new(HostHandle::default()))).await;
    let name = ModuleName::new("rules").expect("a valid name");
    broker.engine.put_module(&me(), &name, module(&["transform"], json!({})), true).await.expect("a module");
    broker.create_topic_with("t", 1, json!({ "validator": "module:rules" })).await;
    let mut client = broker.client().await;
    let result = produce(&mut client, &produce_request(0, batch(&["a", "reject"]))).await;
    assert_eq!((result.error_code, result.record_errors[0].batch_index), (ErrorCode::INVALID_RECORD, 1));
    assert_eq!(store(&mut client, 0, batch(&["a"])).await, 0);
}

#[tokio::test]
async fn a_failed_disk_has_a_code_that_the_version_of_the_client_retries() {
    let broker = Broker::start().await;
    broker.create_topic("t", 1).await;
    broker.disk.fail_sync(true);
    for (version, code) in [(BY_NAME, ErrorCode::KAFKA_STORAGE_ERROR), (3, ErrorCode::NOT_LEADER_OR_FOLLOWER)] {
        let response = broker.client().await.call_in(version, &produce_request(0, batch(&["a"]))).await;
        assert_eq!(response.responses[0].partition_responses[0].error_code, code);
    }
}
