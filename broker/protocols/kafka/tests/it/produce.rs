//! Produce: what is stored, what is rejected with which code, and retries.

use std::sync::Arc;

use bytes::BytesMut;
use levada_engine::{Acks, BatchesRequest, KAFKA_RECORD_ERRORS_MAX, KafkaProduceError, PartitionError, ProduceError};
use levada_fake_host::{HostHandle, module};
use levada_kafka::messages::produce::Request;
use levada_kafka::{ErrorCode, batch_code};
use levada_log::{BatchBuf, HEADER_BYTES, NewBatch};
use levada_model::{
    ClusterCause, ClusterError, Compression, LeaderEpoch, ModuleName, Offset, PartitionIndex, ProducerEpoch,
    ProducerId, Sequence, Timestamp,
};
use serde_json::json;

use crate::harness::{Broker, START, me, name};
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
    let id = broker.create_topic("t", 1).await;
    let mut client = broker.client().await;
    let mut expected = Vec::new();
    for (version, compression) in (3..=13).zip([Compression::None, Gzip, Snappy, Lz4, Zstd].into_iter().cycle()) {
        let bytes = batch_with(NewBatch { compression, ..NewBatch::default() }, &[(&"x".repeat(20_000), START.0)]);
        let mut request = produce_request(0, bytes.clone());
        let offset = i64::from(version - 3);
        request.topic_data[0].topic_id = id;
        let result = &client.call_in(version, &request).await.responses[0].partition_responses[0];
        assert_eq!((result.error_code, result.base_offset, result.log_append_time_ms), (ErrorCode::NONE, offset, -1));
        expected.extend([&offset.to_be_bytes(), &bytes[8..]].concat());
    }
    let broker = broker.restart().await;
    let mut client = broker.client().await;
    let mut request = fetch_request(&[0]);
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
    let mut client = broker.client().await;
    let mut request = Request { acks: 1, ..Request::default() };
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
    let mut client = broker.client().await;
    let correct = batch_with(NewBatch::default(), &[("a", -1), ("b", 70), ("c", 60)]);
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
async fn the_validator_of_a_topic_names_the_records_that_it_rejects() {
    let broker = Broker::start_with(|options| options.modules = Some(Arc::new(HostHandle::default()))).await;
    let name = ModuleName::new("rules").expect("a valid name");
    broker.engine.put_module(&me(), &name, module(&["transform"], json!({})), true).await.expect("a module");
    broker.create_topic_with("t", 1, json!({ "validator": "module:rules" })).await;
    let mut client = broker.client().await;
    let result = produce(&mut client, &produce_request(0, batch(&["a", "reject", "b", "reject"]))).await;
    let named: Vec<_> = result.record_errors.iter().map(|error| error.batch_index).collect();
    assert_eq!((result.error_code, named), (ErrorCode::INVALID_RECORD, vec![1, 3]));
    assert_eq!(store(&mut client, 0, batch(&["a"])).await, 0);
}

#[tokio::test]
async fn a_required_schema_names_the_records_whose_payload_does_not_fit() {
    let broker = Broker::start().await;
    broker.create_topic_with("t", 1, json!({ "schema.required": "value" })).await;
    levada_harness::schemas::register(&broker.engine, "t-value", levada_model::SchemaType::Avro, r#""string""#).await;
    let mut client = broker.client().await;
    let fits = "\0\0\0\0\x01\x02a";
    let cut = "\0\0\0\0\x01\x04a";
    let result = produce(&mut client, &produce_request(0, batch(&[fits, cut, "", r#""a""#]))).await;
    let named: Vec<_> = result.record_errors.iter().map(|error| error.batch_index).collect();
    assert_eq!((result.error_code, named), (ErrorCode::INVALID_RECORD, vec![1, 3]));
    assert_eq!(store(&mut client, 0, batch(&[fits])).await, 0);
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

#[tokio::test]
async fn all_invalid_records_of_a_batch_are_named_up_to_a_limit_for_the_request() {
    let broker = Broker::start().await;
    broker.create_topic_with("t", 2, json!({ "cleanup.policy": "compact" })).await;
    let mut client = broker.client().await;
    let records = [("", 1), ("a", 1), ("b", 2 * START.0), ("", 1), ("c", 1)];
    let result = produce(&mut client, &produce_request(0, batch_with(NewBatch::default(), &records))).await;
    let named: Vec<_> = result.record_errors.iter().map(|error| error.batch_index).collect();
    assert_eq!((result.error_code, named), (ErrorCode::INVALID_TIMESTAMP, vec![0, 2, 3]));

    let keyless = batch(&vec![""; KAFKA_RECORD_ERRORS_MAX + 1]);
    let mut request = produce_request(0, keyless.clone());
    request.topic_data.extend(produce_request(1, keyless).topic_data);
    let topics = client.call_in(BY_NAME, &request).await.responses;
    let counts: Vec<_> = topics.iter().map(|topic| topic.partition_responses[0].record_errors.len()).collect();
    assert_eq!(counts, [KAFKA_RECORD_ERRORS_MAX, 1]);
}

#[tokio::test]
async fn no_client_fences_a_producer_with_a_fixed_epoch() {
    let broker = Broker::start().await;
    broker.create_topic("t", 1).await;
    let (id, _) = broker.engine.init_producer_with_fixed_epoch(&me()).await.expect("an id");
    let mut client = broker.client().await;
    store(&mut client, 0, idempotent(id, 0, 0)).await;
    let fencing = produce(&mut client, &produce_request(0, idempotent(id, i16::MAX, 0))).await;
    assert_eq!(fencing.error_code, ErrorCode::UNKNOWN_PRODUCER_ID);
    assert_eq!(store(&mut client, 0, idempotent(id, 0, 2)).await, 2);
}

/// A batch of one record, whose packed bytes are `pack` of the plain ones.
fn packed_by_hand(compression: Compression, pack: impl Fn(&[u8]) -> Vec<u8>) -> BytesMut {
    let mut bytes = batch_with(NewBatch { compression, ..NewBatch::default() }, &[("a", START.0)]);
    bytes.truncate(HEADER_BYTES);
    bytes.extend(pack(&batch(&["a"])[HEADER_BYTES..]));
    let length = bytes.len() as u32 - 12;
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    let crc = bytes[21..].iter().fold(!0_u32, |crc, byte| {
        (0..8).fold(crc ^ u32::from(*byte), |crc, _| (crc >> 1) ^ (0x82f6_3b78 & (crc & 1).wrapping_neg()))
    });
    bytes[17..21].copy_from_slice(&(!crc).to_be_bytes());
    bytes
}

#[tokio::test]
async fn an_lz4_frame_with_linked_blocks_is_rejected_on_every_face() {
    let broker = Broker::start().await;
    broker.create_topic("t", 1).await;
    let mut client = broker.client().await;
    for (descriptor, is_stored) in [(b"\x40\x40\xc0", false), (b"\x60\x40\x82", true)] {
        let bytes = packed_by_hand(Compression::Lz4, |plain| {
            [&b"\x04\x22\x4d\x18"[..], descriptor, &[plain.len() as u8, 0, 0, 0x80], plain, &[0; 4]].concat()
        });
        let result = produce(&mut client, &produce_request(0, bytes.clone())).await;
        assert_eq!(result.error_code, if is_stored { ErrorCode::NONE } else { ErrorCode::INVALID_RECORD });
        let request = BatchesRequest {
            partition: PartitionIndex(0),
            bytes,
            acks: Acks::All,
            expected_offset: None,
            transaction: None,
        };
        let error = broker.engine.produce_batches(&me(), &name("t"), request).await.err();
        assert_eq!(error.map(|error| error.to_string().contains("linked blocks")), (!is_stored).then_some(true));
    }
}

#[tokio::test]
async fn the_window_of_the_highest_zstd_level_is_accepted() {
    let bytes = packed_by_hand(Compression::Zstd, |plain| {
        [&b"\x28\xb5\x2f\xfd\0\x88"[..], &[(plain.len() as u8) << 3 | 1, 0, 0], plain].concat()
    });
    let broker = Broker::start().await;
    broker.create_topic("t", 1).await;
    assert_eq!(produce(&mut broker.client().await, &produce_request(0, bytes)).await.error_code, ErrorCode::NONE);
}

#[test]
fn the_code_of_a_failed_batch_says_whether_it_may_be_stored() {
    for (cause, possible, code) in [
        (ClusterCause::NotEnoughReplicas, false, ErrorCode::NOT_ENOUGH_REPLICAS),
        (ClusterCause::NotEnoughReplicas, true, ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND),
        (ClusterCause::LeaderMoved, false, ErrorCode::NOT_LEADER_OR_FOLLOWER),
        (ClusterCause::LeaderMoved, true, ErrorCode::REQUEST_TIMED_OUT),
        (ClusterCause::NodeUnreachable, false, ErrorCode::NOT_LEADER_OR_FOLLOWER),
        (ClusterCause::NodeUnreachable, true, ErrorCode::REQUEST_TIMED_OUT),
    ] {
        let error = ClusterError::new(cause, String::new()).or_possible(possible);
        let refused = KafkaProduceError::Refused(ProduceError::Cluster(error.clone()));
        for error in [refused, KafkaProduceError::Partition(PartitionError::Cluster(error))] {
            assert_eq!(batch_code(&error, 12), code, "{error:?}");
        }
    }
}
