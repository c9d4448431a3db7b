//! Connections: slow headers, idle connections, and their maximum number.

use std::time::Duration;

use crate::harness::Harness;
use crate::log::Log;
use crate::raw::Raw;

const GET: &str = "GET /healthz HTTP/1.1\r\nhost: localhost\r\n\r\n";
const LONG: Duration = Duration::from_secs(3600);

#[tokio::test]
async fn a_head_that_does_not_arrive_in_time_closes_the_connection() {
    let harness = Harness::start(|options| {
        options.server.header_timeout = Duration::from_millis(500);
        options.server.idle_timeout = LONG;
    })
    .await;
    let mut silent = Raw::connect(harness.node.address()).await;
    assert!(silent.is_closed().await);
    let mut slow = Raw::connect(harness.node.address()).await;
    slow.send("GET /healthz HTTP/1.1\r\nhost: loc").await;
    assert!(slow.is_closed().await);
    // After a response the same applies to the next head.
    let mut second = Raw::connect(harness.node.address()).await;
    second.send(GET).await;
    second.answer().await.expect("an answer").expect(200);
    second.send("GET /healthz").await;
    assert!(second.is_closed().await);
}

#[tokio::test]
async fn an_idle_connection_is_closed_after_its_own_time() {
    let harness = Harness::start(|options| {
        options.server.header_timeout = LONG;
        options.server.idle_timeout = Duration::from_millis(50);
    })
    .await;
    let mut raw = Raw::connect(harness.node.address()).await;
    raw.send(GET).await;
    raw.answer().await.expect("an answer").expect(200);
    assert!(raw.is_closed().await);
}

#[tokio::test]
async fn a_connection_serves_several_requests_even_if_they_are_sent_at_once() {
    let harness = Harness::start(|_| {}).await;
    let mut raw = Raw::connect(harness.node.address()).await;
    raw.send(GET.repeat(3)).await;
    for _ in 0..3 {
        raw.answer().await.expect("an answer").expect(200);
    }
}

#[tokio::test]
async fn further_connections_wait_while_all_are_busy() {
    let harness = Harness::start(|options| options.server.max_connections = 2).await;
    harness.topic("t").await;
    let address = harness.node.address();
    let mut busy = [Raw::connect(address).await, Raw::connect(address).await];
    for raw in &mut busy {
        let path = "/v1/topics/t/partitions/0/records?wait_ms=60000";
        raw.send(format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n\r\n")).await;
    }
    let mut third = Raw::connect(address).await;
    third.send("GET /metrics HTTP/1.1\r\nhost: localhost\r\n\r\n").await;
    let [first, second] = busy;
    drop(second);
    let page = third.answer().await.expect("an answer").expect(200);
    let page = String::from_utf8_lossy(&page.body);
    assert!(
        page.lines().any(|line| line == "levada_http_connections 2"),
        "there are more connections than allowed: {page}"
    );
    assert!(first.has_nothing(), "it still waits");
}

#[tokio::test]
async fn the_connection_that_is_idle_for_longest_is_closed_for_a_new_one() {
    let harness = Harness::start(|options| {
        options.server.max_connections = 3;
        options.server.idle_timeout = LONG;
    })
    .await;
    let address = harness.node.address();
    let mut idle = Vec::new();
    for _ in 0..3 {
        let mut raw = Raw::connect(address).await;
        raw.send(GET).await;
        raw.answer().await.expect("an answer").expect(200);
        idle.push(raw);
    }
    // The others are used again, often enough for the clock to advance, so the second is idle for longest.
    for other in [0, 2].repeat(20) {
        idle[other].send(GET).await;
        idle[other].answer().await.expect("an answer").expect(200);
    }
    let mut new = Raw::connect(address).await;
    new.send(GET).await;
    new.answer().await.expect("an answer").expect(200);
    assert!(idle[1].is_closed().await);
    for other in [0, 2] {
        assert!(idle[other].has_nothing(), "it is still open");
    }
}

#[tokio::test]
async fn a_connection_without_a_request_is_closed_for_a_new_one() {
    let harness = Harness::start(|options| {
        options.server.max_connections = 1;
        options.server.header_timeout = LONG;
    })
    .await;
    let address = harness.node.address();
    for begun in ["", "GET /healthz HTTP/1.1\r\nhost: loc"] {
        let mut silent = Raw::connect(address).await;
        silent.send(begun).await;
        let mut new = Raw::connect(address).await;
        new.send(GET).await;
        new.answer().await.expect("an answer").expect(200);
        assert!(silent.is_closed().await);
    }
}

#[tokio::test]
async fn a_connection_whose_client_reads_nothing_is_closed_and_its_records_are_dropped() {
    let mut log = Log::record();
    let harness = Harness::start(|options| options.server.write_timeout = Duration::from_secs(1)).await;
    harness.topic("t").await;
    let value = "x".repeat(1 << 19);
    for _ in 0..32 {
        harness.body(http::Method::POST, "/v1/topics/t/raw", "text/plain", value.clone()).await.expect(200);
    }
    let mut stalled = Raw::connect(harness.node.address()).await;
    let path = "/v1/topics/t/partitions/0/records?max_bytes=67108864";
    stalled.send(format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n\r\n")).await;
    log.wait_for(&["responded", "partitions/0/records"]).await;
    assert!(harness.metric("levada_reads_held_bytes").await > 0);
    log.wait_for(&["a connection is closed"]).await;
    assert!(stalled.ends().await);
    assert_eq!(harness.metric("levada_reads_held_bytes").await, 0);
}

#[tokio::test]
async fn a_node_joins_while_clients_use_all_connections_and_more_wait() {
    let first = Harness::start(|options| options.server.max_connections = 1).await;
    let second = Harness::start(|options| options.cluster.join.push(first.authority())).await;
    second.topic("t").await;
    assert_eq!(first.metric("levada_http_connections").await, 1, "those of nodes do not count");
    let mut clients = Vec::new();
    for _ in 0..150 {
        let mut client = Raw::connect(first.node.address()).await;
        client.send("GET /v1/topics/t/records HTTP/1.1\r\nhost: localhost\r\naccept: text/event-stream\r\n\r\n").await;
        clients.push(client);
    }
    let third = Harness::start(|options| options.cluster.join.push(first.authority()));
    tokio::time::timeout(Duration::from_secs(120), third).await.expect("it joins");
}
