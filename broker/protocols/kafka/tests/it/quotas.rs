//! How a connection keeps to the quotas of its principal.

use std::num::NonZeroU64;
use std::time::Duration;

use levada_access::{AccessChange, Quota};
use levada_kafka::messages::{metadata, sasl_authenticate, sasl_handshake};
use levada_kafka::{ErrorCode, TestClient};
use levada_model::Operation::{Read, Write};
use levada_model::ResourceKind::{Group, Topic};
use tokio::time::timeout;

use crate::harness::Broker;
use crate::principals::{bearer_message, subject};
use crate::queues;
use crate::records::{BY_NAME, batch, fetch_request, produce, produce_request, store, waiting_fetch};

/// The clock of the broker stands still, so a request that is held back gets no response however long the test waits.
const A_WHILE: Duration = Duration::from_millis(100);

/// A broker with the topic `t`, and the token of a principal with this quota.
async fn start(quota: Quota, limit: u64) -> (Broker, TestClient, String) {
    let broker = Broker::start().await;
    broker.create_topic("t", 1).await;
    broker.change_access(vec![AccessChange::SetQuota(subject("a"), quota, NonZeroU64::new(limit))]).await;
    let (client, token) = broker.user("a", &[(Topic, Read), (Topic, Write)]).await;
    (broker, client, token)
}

#[tokio::test]
async fn a_producer_over_its_rate_gets_the_time_to_wait_and_is_not_read_on_any_connection() {
    let (broker, mut client, token) = start(Quota::BytesIn, 1_000).await;
    let request = produce_request(0, batch(&[&"a".repeat(2_000)]));
    let debt = TestClient::frame(BY_NAME, 1, &request).len() as i32 - 4 - 1_000;
    let response = client.call_in(BY_NAME, &request).await;
    assert_eq!((response.responses[0].partition_responses[0].base_offset, response.throttle_time_ms), (0, debt + 1));

    let mut second = broker.client_with(&token).await;
    let sent = second.send(BY_NAME, &request).await;
    assert!(timeout(A_WHILE, second.receive_frame()).await.is_err());
    let fetched = client.call_in(BY_NAME, &fetch_request(&[0])).await;
    assert_eq!((fetched.responses[0].partitions[0].high_watermark, fetched.throttle_time_ms), (1, 0));
    broker.clock.advance(response.throttle_time_ms.into());
    assert_eq!(second.receive(sent).await.responses[0].partition_responses[0].base_offset, 1);
}

#[tokio::test]
async fn a_producer_of_small_requests_continues_while_another_one_waits() {
    let (broker, mut large, token) = start(Quota::BytesIn, 10_000).await;
    store(&mut large, 0, batch(&[&"a".repeat(400_000)])).await;
    let mut small = broker.client_with(&token).await;
    let request = produce_request(0, batch(&["b"]));
    for offset in 1..=3 {
        let response = small.call_in(BY_NAME, &request).await;
        assert_eq!((response.responses[0].partition_responses[0].base_offset, response.throttle_time_ms), (offset, 0));
    }
    large.send(BY_NAME, &request).await;
    assert!(timeout(A_WHILE, large.receive_frame()).await.is_err(), "it has made the debt");
}

#[tokio::test]
async fn a_request_that_waited_is_not_stored_if_its_client_has_given_up() {
    for (acks, stored) in [(-1, 1), (0, 4)] {
        let (broker, mut client, token) = start(Quota::BytesIn, 1_000).await;
        let mut request = produce_request(0, batch(&[&"a".repeat(5_000)]));
        produce(&mut client, &request).await;
        request.acks = acks;
        for _ in 0..3 {
            client.send(BY_NAME, &request).await;
        }
        // The broker has one thread. So it has begun to wait when it has answered another client.
        let mut other = broker.client_with(&token).await;
        other.call_in(BY_NAME, &fetch_request(&[0])).await;
        drop(client);
        broker.change_access(vec![AccessChange::SetQuota(subject("a"), Quota::BytesIn, None)]).await;
        broker.wait_for_metric("connections 1").await;
        let fetched = other.call_in(BY_NAME, &waiting_fetch(&[stored - 1], 1)).await;
        assert_eq!(fetched.responses[0].partitions[0].high_watermark, stored, "acks={acks}");
    }
}

#[tokio::test]
async fn a_fetch_returns_the_bytes_of_one_second_so_that_other_consumers_wait_no_longer() {
    let (_broker, mut client, _) = start(Quota::BytesOut, 10_000).await;
    for _ in 0..20 {
        store(&mut client, 0, batch(&[&"a".repeat(1_500)])).await;
    }
    let response = client.call_in(BY_NAME, &waiting_fetch(&[0], 1 << 20)).await;
    let bytes = response.responses[0].partitions[0].records.0.concat().len();
    assert!((9_000..=10_000).contains(&bytes) && response.throttle_time_ms == 0, "{bytes}");
}

#[tokio::test]
async fn the_connections_of_one_principal_leave_a_reserve() {
    let broker = Broker::start().await.with_options(|options| options.max_connections = 5);
    let (_first, token) = broker.user("a", &[(Topic, Read)]).await;
    let _more = [broker.client_with(&token).await, broker.client_with(&token).await];
    let mut fourth = broker.client().await;
    fourth.call(&sasl_handshake::Request { mechanism: "OAUTHBEARER".into() }).await;
    fourth.send(2, &sasl_authenticate::Request { auth_bytes: bearer_message(&token).into() }).await;
    assert_eq!(fourth.receive_frame().await, None);
    broker.user("b", &[(Topic, Read)]).await.0.call(&metadata::Request::default()).await;
}

#[tokio::test]
async fn a_worker_over_its_rate_gets_no_records_but_can_acknowledge() {
    let (broker, mut client, _) = start(Quota::BytesOut, 1_000).await;
    broker.allow_only("a", &[(Topic, Read), (Topic, Write), (Group, Read)]).await;
    let topic = client.call(&queues::heartbeat(0)).await.assignment.expect("a topic").topic_partitions[0].topic_id;
    store(&mut client, 0, batch(&[&"a".repeat(2_000)])).await;
    let fetched = client.call(&queues::waiting_fetch(topic, 0)).await;
    let bytes = fetched.responses[0].partitions[0].records.0.concat().len() as i32;
    assert!(bytes > 4_000 && fetched.throttle_time_ms > bytes - 1_000, "{bytes} {}", fetched.throttle_time_ms);

    let accepted = client.call(&queues::acknowledge(topic, 1, &[(0, 0, &[queues::ACCEPT])])).await;
    assert_eq!((accepted.responses[0].partitions[0].error_code, accepted.throttle_time_ms), (ErrorCode::NONE, 0));
    client.send(2, &queues::fetch(topic, 2)).await;
    assert!(timeout(A_WHILE, client.receive_frame()).await.is_err());
}

#[tokio::test]
async fn a_consumer_over_its_rate_waits_until_the_quota_is_removed() {
    let (broker, mut client, _) = start(Quota::BytesOut, 1_000).await;
    store(&mut client, 0, batch(&[&"a".repeat(2_000)])).await;
    let response = client.call_in(BY_NAME, &fetch_request(&[0])).await;
    let bytes = response.responses[0].partitions[0].records.0.concat().len() as i32;
    assert_eq!(response.throttle_time_ms, bytes - 1_000 + 1);
    let sent = client.send(BY_NAME, &fetch_request(&[0])).await;
    assert!(timeout(A_WHILE, client.receive_frame()).await.is_err());
    broker.change_access(vec![AccessChange::SetQuota(subject("a"), Quota::BytesOut, None)]).await;
    assert_eq!(client.receive(sent).await.throttle_time_ms, 0);
}

#[tokio::test]
async fn all_requests_count_except_those_of_the_login() {
    let (broker, mut client, token) = start(Quota::Requests, 2).await;
    for throttle_time_ms in [0, 1] {
        assert_eq!(client.call(&metadata::Request::default()).await.throttle_time_ms, throttle_time_ms);
    }
    let mut second = broker.client_with(&token).await;
    let sent = second.send(12, &metadata::Request::default()).await;
    assert!(timeout(A_WHILE, second.receive_frame()).await.is_err());
    broker.clock.advance(1);
    assert_eq!(second.receive(sent).await.throttle_time_ms, 500);
}

/// Clients take an error of the login as final, but connect again after a close.
#[tokio::test]
async fn a_connection_over_the_quota_is_closed_without_an_error() {
    let (broker, first, token) = start(Quota::Connections, 1).await;
    let mut second = broker.client().await;
    second.call(&sasl_handshake::Request { mechanism: "OAUTHBEARER".into() }).await;
    second.send(2, &sasl_authenticate::Request { auth_bytes: bearer_message(&token).into() }).await;
    assert_eq!(second.receive_frame().await, None);
    drop((first, second));
    broker.wait_for_metric("connections 0").await;
    broker.client_with(&token).await;
}

#[tokio::test]
async fn a_topic_over_its_storage_quota_rejects_batches_with_a_policy_violation() {
    let (broker, mut client, _) = start(Quota::Connections, 1).await;
    store(&mut client, 0, batch(&[&"a".repeat(2_000)])).await;
    broker.change_access(vec![AccessChange::SetStorageQuota("t".into(), Some(1_000))]).await;
    let result = produce(&mut client, &produce_request(0, batch(&["a"]))).await;
    assert_eq!(result.error_code, ErrorCode::POLICY_VIOLATION, "{result:?}");
}

#[tokio::test]
async fn a_disk_below_its_minimum_rejects_batches_with_a_code_that_producers_retry() {
    let broker = Broker::start_with(|options| options.watermarks.min_free_bytes = Some(u64::MAX)).await;
    broker.create_topic("t", 1).await;
    let mut client = broker.client().await;
    let request = produce_request(0, batch(&["a"]));
    let result = produce(&mut client, &request).await;
    assert_eq!(result.error_code, ErrorCode::KAFKA_STORAGE_ERROR, "{result:?}");
    assert!(result.error_message.is_some_and(|message| message.contains("--disk-min-free-bytes")));
    let old = client.call_in(3, &request).await;
    assert_eq!(old.responses[0].partition_responses[0].error_code, ErrorCode::NOT_LEADER_OR_FOLLOWER);
}
