//! The order of responses, the limits of connections, and the shutdown.

use std::time::Duration;

use levada_kafka::codec::{ApiRequest, Sample};
use levada_kafka::messages::api_versions;
use levada_kafka::{ApiVisitor, ErrorCode, TestClient, visit_apis};
use serde_json::json;
use tokio::time::Instant;

use crate::harness::{Broker, LONG};
use crate::records::{BY_NAME, batch, fetch_request, produce_request, store, waiting_fetch};

/// For each version of each API, an empty request and one with values that make no sense.
struct AllRequests(Vec<(String, Vec<u8>)>);

impl ApiVisitor for AllRequests {
    fn visit<R: ApiRequest>(&mut self) {
        for version in R::API.versions.clone() {
            let mut requests: Vec<R> = vec![Sample::message(version)];
            // An empty Produce has acks=0, and so no response.
            if R::API.name != "Produce" {
                requests.push(R::default());
            }
            for request in requests {
                self.0
                    .push((format!("{} {version} {request:?}", R::API.name), TestClient::frame(version, 1, &request)));
            }
        }
    }
}

#[tokio::test]
async fn every_offered_version_gets_a_response() {
    let broker = Broker::start().await;
    let mut all = AllRequests(Vec::new());
    visit_apis(&mut all);
    let mut client = broker.client().await;
    for (request, frame) in all.0 {
        assert!(client.send_bytes(&frame).await && client.receive_frame().await.is_some(), "{request}");
        // A failed login closes the connection.
        if request.starts_with("Sasl") {
            client = broker.client().await;
        }
    }
}

#[tokio::test]
async fn pipelined_requests_are_stored_and_answered_in_order() {
    let broker = Broker::start().await;
    broker.create_topic("t", 1).await;
    let mut client = broker.client().await;
    let mut sent = Vec::new();
    // Every second one names a missing partition, so its result is known before that of the one before it.
    for number in 0..300 {
        sent.push(client.send(BY_NAME, &produce_request(number % 2, batch(&["a"]))).await);
    }
    let fetch = client.send(BY_NAME, &fetch_request(&[149])).await;
    let versions = client.send(0, &api_versions::Request::default()).await;
    for (number, sent) in (0..).zip(sent) {
        let offset = client.receive(sent).await.responses[0].partition_responses[0].base_offset;
        assert_eq!(offset, if number % 2 == 0 { number / 2 } else { -1 });
    }
    assert_eq!(client.receive(fetch).await.responses[0].partitions[0].high_watermark, 150);
    client.receive(versions).await;
}

#[tokio::test]
async fn a_request_before_an_invalid_frame_gets_its_response() {
    let broker = Broker::start().await;
    broker.create_topic("t", 1).await;
    let mut client = broker.client().await;
    client
        .send_bytes(&[TestClient::frame(BY_NAME, 1, &produce_request(0, batch(&["a"]))), vec![0xff; 8]].concat())
        .await;
    assert!(client.receive_frame().await.is_some());
    assert_eq!(client.receive_frame().await, None);
}

#[tokio::test]
async fn a_frame_that_stops_at_any_byte_ends_its_connection_after_the_timeout() {
    let broker = Broker::start().await.with_options(|options| options.read_timeout = Duration::from_millis(10));
    let frame = TestClient::frame(4, 1, &api_versions::Request::default());
    for length in 1..frame.len() {
        let mut client = broker.client().await;
        client.send_bytes(&frame[..length]).await;
        assert_eq!(client.receive_frame().await, None);
    }
}

#[tokio::test]
async fn a_client_that_does_not_read_loses_its_connection_and_its_memory() {
    let broker = Broker::start().await;
    broker.create_topic_with("t", 1, json!({ "max.message.bytes": 4 << 20 })).await;
    store(&mut broker.client().await, 0, batch(&[&"a".repeat(1 << 20)])).await;
    let broker = broker.with_options(|options| options.write_timeout = Duration::from_millis(10));
    let mut client = broker.client().await;
    client.send_bytes(&TestClient::frame(BY_NAME, 1, &fetch_request(&[0])).repeat(200)).await;
    broker.wait_for_metric("connections_rejected_total 1").await;
    assert_eq!(broker.engine.stats().reads_held_bytes, 0);
}

#[tokio::test]
async fn unfinished_frames_share_a_limit_of_memory_and_small_requests_still_pass() {
    let broker = Broker::start().await;
    let piece = vec![0; 1 << 20];
    let mut open = Vec::new();
    // The memory is enough for two frames of 96 MiB. A frame needs all of it after its first 64 MiB.
    for _ in 0..3 {
        let mut client = broker.client().await;
        client.send_bytes(b"\x06\0\0\0\0\0\0\x09").await;
        for _ in 0..64 {
            client.send_bytes(&piece).await;
        }
        open.push(client);
    }
    broker.client().await.call(&api_versions::Request::default()).await;
    broker.wait_for_metric("connections_rejected_total 1").await;
}

#[tokio::test]
async fn a_waiting_fetch_ends_with_its_connection() {
    let broker = Broker::start().await;
    broker.create_topic("t", 1).await;
    let mut client = broker.client().await;
    client.send(BY_NAME, &waiting_fetch(&[0], 1)).await;
    broker.wait_for_metric("connections 1").await;
    drop(client);
    broker.wait_for_metric("connections 0").await;
}

#[tokio::test]
async fn at_the_limit_a_new_connection_replaces_a_silent_one_and_never_a_working_one() {
    let broker = Broker::start().await.with_options(|options| options.max_connections = 2);
    let mut working = broker.client().await;
    let request = api_versions::Request::default();
    working.call(&request).await;
    let mut silent = broker.client().await;
    broker.wait_for_metric("connections 2").await;
    let mut new = broker.client().await;
    new.call(&request).await;
    assert_eq!((silent.receive_frame().await, broker.client().await.receive_frame().await), (None, None));
    working.call(&request).await;
}

#[tokio::test]
async fn a_shutdown_answers_the_requests_that_have_begun() {
    let broker = Broker::start().await;
    broker.create_topic("t", 2).await;
    let mut idle = broker.client().await;
    let mut consumer = broker.client().await;
    let mut producer = broker.client().await;
    let fetch = consumer.send(BY_NAME, &waiting_fetch(&[0], 1)).await;
    let produce = producer.send(BY_NAME, &produce_request(1, batch(&["a"]))).await;
    broker.wait_for_metric("requests_total{api=\"Fetch\"} 1").await;
    broker.wait_for_metric("requests_total{api=\"Produce\"} 1").await;
    broker.listener.drain();
    assert_eq!(producer.receive(produce).await.responses[0].partition_responses[0].base_offset, 0);
    broker.engine.close().await.expect("it closes");
    broker.listener.stop(Instant::now() + LONG).await;
    assert_eq!(consumer.receive(fetch).await.responses[0].partitions[0].error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    for client in [&mut idle, &mut consumer, &mut producer] {
        assert_eq!(client.receive_frame().await, None);
    }
}
