//! One client cannot take the memory or the threads that the others need.

use std::time::Duration;

use levada_engine::{Isolation, KafkaFetch, KafkaFetchPartition, PartitionAddress};
use levada_harness::{patiently, schemas};
use levada_kafka::messages::{list_offsets, produce};
use levada_kafka::{ErrorCode, TestClient};
use levada_model::{Offset, Operation, PartitionIndex, ResourceKind, SchemaType, limits};
use levada_threads::{WorkKind, core_count, work_times};
use serde_json::json;

use crate::harness::{Broker, me, name};
use crate::records::{BY_NAME, batch, fetch, outline, produce_request, store, waiting_fetch};

async fn start() -> (Broker, TestClient) {
    let broker = Broker::start().await;
    broker.create_topic("t", 2).await;
    let client = broker.client().await;
    (broker, client)
}

#[tokio::test]
async fn fetches_of_many_small_parts_stay_within_the_memory_for_reads() {
    let (broker, mut client) = start().await;
    store(&mut client, 0, batch(&[&"a".repeat(30_000)])).await;
    let address = PartitionAddress { topic: name("t"), partition: PartitionIndex(0), leader_epoch: None };
    let request = KafkaFetch {
        may_map: false,
        partitions: vec![KafkaFetchPartition { address, from: Offset(0), max_bytes: 1 }; 1_000],
        min_bytes: 1,
        max_bytes: limits::READ_BYTES_MAX,
        wait: Duration::ZERO,
        isolation: Isolation::ReadUncommitted,
    };
    let mut unsent = Vec::new();
    for _ in 0..6 {
        let (results, held) = broker.engine.kafka_fetch(&me(), request.clone()).await;
        let bytes: usize =
            results.iter().flatten().flat_map(|read| &read.batches).map(|batch| batch.bytes().len()).sum();
        assert!(bytes > 0 && bytes == held.bytes());
        unsent.push(held);
    }
    assert!(unsent[0].budget().used_bytes() <= limits::READS_BYTES_MAX + limits::READ_BYTES_FREE);
}

#[tokio::test]
async fn a_fetch_does_not_wait_while_it_holds_much_memory() {
    let (_broker, mut client) = start().await;
    for partition in 0..2 {
        store(&mut client, partition, batch(&[&"a".repeat(300_000)])).await;
    }
    assert_eq!(outline(&fetch(&mut client, &waiting_fetch(&[0, 0], i32::MAX)).await[1]), "0-0");
}

#[tokio::test]
async fn large_waiting_requests_leave_the_memory_of_producers_free() {
    let (broker, mut producer) = start().await;
    let request = TestClient::frame(BY_NAME, 1, &waiting_fetch(&[0], 1));
    let length = limits::KAFKA_REQUEST_BYTES_MAX - 4_096;
    let frame = [&(length as u32).to_be_bytes()[..], &request[4..], &vec![0; length + 4 - request.len()]].concat();
    let mut waiting = Vec::new();
    for _ in 0..limits::INCOMING_BYTES_MAX / length {
        let mut client = broker.client().await;
        client.send_bytes(&frame).await;
        waiting.push(client);
    }
    broker.wait_for_metric(&format!("requests_total{{api=\"Fetch\"}} {}", waiting.len())).await;
    store(&mut producer, 1, batch(&[&"a".repeat(100_000)])).await;
}

/// The test and the listener share one thread, so a busy machine does not change their order.
#[tokio::test]
async fn other_connections_are_served_during_a_request_with_many_partitions() {
    let (broker, mut client) = start().await;
    let mut other = broker.client().await;
    let mut request = produce_request(0, batch(&["last"]));
    let missing = produce::PartitionProduceData { index: 9, records: None };
    request.topic_data[0].partition_data.splice(..0, vec![missing; 90_000]);
    client.send(BY_NAME, &request).await;
    broker.wait_for_metric("requests_total{api=\"Produce\"} 1").await;
    assert_eq!(store(&mut other, 0, batch(&["first"])).await, 0);
}

#[tokio::test]
async fn a_request_searches_each_partition_only_once() {
    let (_broker, mut client) = start().await;
    let topic = list_offsets::Topic { name: "t".into(), partitions: vec![list_offsets::Partition::default()] };
    let response = client.call(&list_offsets::Request { topics: vec![topic; 2], ..Default::default() }).await;
    let codes: Vec<_> = response.topics.iter().map(|topic| topic.partitions[0].error_code).collect();
    assert_eq!(codes, [ErrorCode::NONE, ErrorCode::INVALID_REQUEST]);
}

/// Each costly item fits only the last branch of the schema, so the checks of the crowd would take minutes.
#[tokio::test]
async fn costly_produces_take_turns_and_end_soon_after_their_clients_have_left() {
    const WRITE: &[(ResourceKind, Operation)] = &[(ResourceKind::Topic, Operation::Write)];
    let broker = Broker::start().await;
    broker.create_topic_with("t", 1, json!({ "schema.required": "value" })).await;
    let branches: Vec<_> = (0..3_000).map(|code| json!({ "minimum": code, "maximum": code })).collect();
    let schema = json!({ "type": "array", "items": { "anyOf": branches } });
    schemas::register(&broker.engine, "t-value", SchemaType::Json, &schema.to_string()).await;
    let costly = format!("\0\0\0\0\x01{}", json!(vec![2_999; 700]));
    // It is too large for the thread that serves the connection.
    let cheap = format!("\0\0\0\0\x01{}", json!(vec![0; 40_000]));

    let (first, token) = broker.user("costly", WRITE).await;
    let mut crowd = vec![first];
    while crowd.len() < core_count() + 4 {
        crowd.push(broker.client_with(&token).await);
    }
    for client in &mut crowd {
        client.send(BY_NAME, &produce_request(0, batch(&[costly.as_str(); 140]))).await;
    }
    patiently("the work is counted", async || {
        work_times().iter().any(|work| work.principal == "costly" && work.kind == WorkKind::Schema)
    })
    .await;
    let (mut other, _) = broker.user("other", WRITE).await;
    assert_eq!(store(&mut other, 0, batch(&[&cheap])).await, 0);

    drop(crowd);
    broker.wait_for_metric("connections 1").await;
    assert_eq!(store(&mut other, 0, batch(&[&cheap])).await, 1, "a client that had left has stored records");
}
