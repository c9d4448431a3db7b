//! The quotas of bytes and of module time, for requests, event streams and uploads.

use std::time::Duration;

use http::Method;
use levada_access::Quota;
use serde_json::json;
use tokio::time::timeout;

use super::users::{Lines, assert_exceeds, body_for};
use crate::raw::Raw;
use crate::secured::Secured;

const BODY_TIMEOUT: Duration = Duration::from_millis(500);

/// Asserts that a stream sends nothing but heartbeats for a while.
async fn assert_is_paused(events: &mut Lines) {
    for _ in 0..2 {
        assert_eq!(events.event().await.expect("it continues").0, "heartbeat");
    }
}

#[tokio::test]
async fn a_produce_is_rejected_before_its_body_is_read_until_the_last_body_is_paid_for() {
    let node = Secured::with_topics(|_| {}).await;
    let user = node.user("user").await;
    node.set_quota(&user, Quota::BytesIn, 1000).await;
    for (path, media, status) in [
        ("/v1/topics/t/records", "application/json", 200),
        ("/v1/topics/t/values", "application/json", 200),
        ("/v1/topics/t/raw", "application/json", 200),
        ("/v1/transactions/execute", "application/json", 200),
        // The bytes of an invalid body count too.
        ("/v1/topics/t/records?partition=0", "application/vnd.levada.record-batch", 422),
    ] {
        let request = node.request_as(&user.token, Method::POST, path).header("content-type", media);
        node.send(request.body(format!("{:3000}", body_for(path)))).await.expect(status);
        let mut next = Raw::connect(node.node.address()).await;
        let headers = format!("host: localhost\r\nauthorization: Bearer {}\r\ncontent-type: {media}", user.token);
        next.send(format!("POST {path} HTTP/1.1\r\n{headers}\r\ncontent-length: 3000\r\n\r\n")).await;
        let answer = next.answer().await.expect("a response").expect(429);
        assert_exceeds(&answer.json(), Quota::BytesIn, 2001..=2001);
        assert_eq!(answer.header("retry-after"), "3");
        node.get_as(&user.token, "/v1/topics/t/records").await.expect(200);
        node.clock.advance(3000);
    }
}

#[tokio::test]
async fn an_upload_is_read_more_slowly_without_a_time_out() {
    let node = Secured::with_topics(|options| options.server.body_timeout = BODY_TIMEOUT).await;
    let user = node.user("user").await;
    node.set_quota(&user, Quota::BytesIn, 1000).await;
    let (lines, mut results) = node.upload(&user, &format!("{:2999}\n", r#"{"value":1}"#)).await;
    assert_eq!(results.json().await.expect("a result")["offset"], 0);
    lines.send(r#"{"value":2}"#.into()).expect("it is open");
    drop(lines);
    assert!(timeout(BODY_TIMEOUT + BODY_TIMEOUT / 5, results.json()).await.is_err(), "it is paused");
    node.clock.advance(3000);
    assert_eq!(results.json().await.expect("a result")["offset"], 1);
    assert_eq!(results.json().await, Some(json!({ "done": true, "accepted": 2, "refused": 0 })));
}

#[tokio::test]
async fn an_upload_waits_for_the_time_of_its_validator_where_a_request_is_rejected() {
    let node = Secured::with_topics(|_| {}).await;
    let config = json!({ "config": { "validator": "module:m" } });
    node.send(node.request(Method::PATCH, "/v1/topics/t").json(&config)).await.expect(200);
    let user = node.user("user").await;
    node.use_up(&user, Quota::ModuleMs).await;
    let (_open, mut results) = node.upload(&user, "{\"value\":1}\n").await;
    let rejected = node.send(node.request_as(&user.token, Method::POST, "/v1/topics/t/raw").body("x")).await;
    assert_exceeds(&rejected.expect(429).json(), Quota::ModuleMs, 1001..=1001);
    assert_eq!(node.count().await, 0);
    node.clock.advance(2000);
    assert_eq!(results.json().await, Some(json!({ "line": 1, "partition": 0, "offset": 0 })));
}

#[tokio::test]
async fn a_read_is_rejected_until_the_last_response_is_paid_for() {
    let node = Secured::with_topics(|_| {}).await;
    let user = node.user("user").await;
    let member = node.join(&user).await;
    node.store("t", 1000).await;
    node.set_quota(&user, Quota::BytesOut, 1000).await;
    let partition = "/v1/topics/t/partitions/0/records";
    let record = "/v1/topics/t/partitions/0/records/0";
    for path in [partition, record, &format!("{record}?raw"), "/v1/topics/t/records", &member] {
        let wait_ms = node.get_as(&user.token, path).await.expect(200).body.len() as u64 - 999;
        assert_exceeds(&node.get_as(&user.token, path).await.expect(429).json(), Quota::BytesOut, wait_ms..=wait_ms);
        node.get_as(&user.token, "/v1/modules/m/logs").await.expect(429);
        node.get_as(&user.token, "/v1/topics/t").await.expect(200);
        node.get(partition).await.expect(200);
        node.clock.advance(2000);
    }
}

#[tokio::test]
async fn an_event_stream_pauses_with_heartbeats_and_continues_without_a_gap() {
    let node = Secured::with_topics(|options| options.server.sse_heartbeat = Duration::from_millis(20)).await;
    let path = "/v1/topics/t/records?from=tail:1&filter=module:m";
    node.store("t", 3000).await;
    for quota in [Quota::BytesOut, Quota::ModuleMs] {
        let user = node.user(quota.as_str()).await;
        node.set_quota(&user, quota, 500).await;
        let mut events = node.events(node.request_as(&user.token, Method::GET, path)).await;
        let first = events.expect("message").await.0["offset"].as_u64().expect("an offset");
        node.store("t", 3000).await;
        assert_is_paused(&mut events).await;
        assert_exceeds(&node.get_as(&user.token, path).await.expect(429).json(), quota, 1000..=60_000);
        node.clock.advance(60_000);
        assert_eq!(events.expect("message").await.0["offset"], first + 1);
    }
}

#[tokio::test]
async fn a_stream_of_a_log_pauses_until_its_quota_is_removed() {
    let node = Secured::with_topics(|options| options.server.sse_heartbeat = Duration::from_millis(20)).await;
    let user = node.user("user").await;
    node.store("t", 1).await;
    node.get_as(&user.token, "/v1/topics/t/records?filter=module:m").await.expect(200);
    node.use_up(&user, Quota::BytesOut).await;
    let mut events = node.events(node.request_as(&user.token, Method::GET, "/v1/modules/m/logs")).await;
    assert_is_paused(&mut events).await;
    node.set_quota(&user, Quota::BytesOut, 0).await;
    assert_eq!(events.expect("message").await.0["message"], "called with 1");
}

#[tokio::test]
async fn each_read_returns_the_bytes_of_one_second_so_that_other_readers_wait_no_longer() {
    let node = Secured::with_topics(|_| {}).await;
    let user = node.user("user").await;
    let member = node.join(&user).await;
    for _ in 0..10 {
        node.store("t", 3000).await;
    }
    node.set_quota(&user, Quota::BytesOut, 10_000).await;
    for path in ["/v1/topics/t/partitions/0/records?offset=0", "/v1/topics/t/records?from=earliest", &member] {
        let read = node.get_as(&user.token, path).await.expect(200).json();
        assert_eq!(read["records"].as_array().map(Vec::len), Some(3), "{path}");
        node.clock.advance(2000);
    }
}

#[tokio::test]
async fn dry_runs_and_states_count_as_reads() {
    let node = Secured::with_topics(|_| {}).await;
    let user = node.user("user").await;
    node.store("t", 3000).await;
    node.set_quota(&user, Quota::BytesOut, 1000).await;
    for (path, body) in [
        ("/v1/modules/m/dry-run", json!({ "world": "transform", "topic": "t" })),
        ("/v1/processors/p/dry-run", json!({ "sources": [{ "topic": "t" }], "sink": { "topic": "other" } })),
    ] {
        node.json_as(&user.token, Method::POST, path, &body).await.expect(200);
        node.json_as(&user.token, Method::POST, path, &body).await.expect(429);
        node.get_as(&user.token, "/v1/processors/p/state").await.expect(429);
        node.clock.advance(60_000);
    }
}

#[tokio::test]
async fn a_filtered_read_that_uses_up_the_module_time_returns_the_position_that_it_has_reached() {
    let node = Secured::with_topics(|_| {}).await;
    let user = node.user("user").await;
    let records: Vec<_> =
        [["drop"; 5].as_slice(), &["last"]].concat().iter().map(|text| json!({ "value_text": text })).collect();
    node.json(Method::POST, "/v1/topics/t/records", &json!({ "records": records })).await.expect(200);
    node.set_quota(&user, Quota::ModuleMs, 1000).await;
    for (path, position) in [("partitions/0/records?offset=", "next_offset"), ("records?from=", "cursor")] {
        let mut from = "earliest".to_owned();
        for reads in 1.. {
            let path = format!("/v1/topics/t/{path}{from}&filter=module:m&max_records=2");
            let read = node.get_as(&user.token, &path).await.expect(200).json();
            node.clock.advance(10_000);
            if read["records"] != json!([]) {
                assert_eq!((reads, &read["records"][0]["offset"]), (3, &json!(5)));
                break;
            }
            from = read[position].to_string().replace('"', "");
        }
    }
}

#[tokio::test]
async fn the_connections_of_one_principal_leave_a_reserve() {
    let node = Secured::with_topics(|options| options.server.max_connections = 8).await;
    let [a, b] = [node.user("a").await, node.user("b").await];
    let mut open = Vec::new();
    for (user, status) in [[(&a, 200); 6].as_slice(), &[(&a, 429), (&b, 200)]].concat() {
        let mut client = Raw::connect(node.node.address()).await;
        client
            .send(format!("GET /v1/whoami HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {}\r\n\r\n", user.token))
            .await;
        client.answer().await.expect("a response").expect(status);
        open.push(client);
    }
}
