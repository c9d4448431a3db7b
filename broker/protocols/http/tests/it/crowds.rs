//! Viewers that want more connections than a node has, and the quota of bytes for reads of schemas.

use http::{Method, StatusCode};
use levada_harness::patiently;
use serde_json::json;

use crate::harness::{Harness, event_names};
use crate::log::Log;
use crate::raw::Raw;
use crate::secured::Secured;
use crate::ws::client::Client;

const EVENTS: &str = "/v1/topics/t/records";
const PUSH_QUERY: &str = "/v1/sql?sql=SELECT%20*%20FROM%20t%20EMIT%20CHANGES";
const LONG_POLL: &str = "/v1/topics/t/partitions/0/records?wait_ms=60000";

fn get(harness: &Harness, path: &str, media: &str) -> reqwest::RequestBuilder {
    harness.request(Method::GET, path).header("accept", media)
}

#[tokio::test]
async fn streams_of_all_kinds_leave_a_tenth_of_the_connections_and_further_ones_are_refused_at_once() {
    let mut log = Log::record();
    let harness = Harness::start(|options| options.server.max_connections = 20).await;
    harness.topic("t").await;
    let mut streams = Vec::new();
    let mut sockets = Vec::new();
    for _ in 0..6 {
        streams.push(harness.stream(get(&harness, EVENTS, "text/event-stream")).await);
        streams.push(harness.stream(get(&harness, PUSH_QUERY, "application/x-ndjson")).await);
        sockets.push(Client::open(&harness).await);
    }
    assert_eq!(harness.metric("levada_http_streams").await, 18);

    let events = harness.send(get(&harness, EVENTS, "text/event-stream")).await.expect(200);
    let text = String::from_utf8_lossy(&events.body);
    assert!(event_names(&text) == ["problem"] && text.contains("--max-connections"), "{text}");
    assert_eq!(events.header("connection"), "close");
    let query = harness.send(get(&harness, PUSH_QUERY, "application/x-ndjson")).await.expect(503);
    assert_eq!([query.header("retry-after"), query.header("connection")], ["1", "close"]);
    assert_eq!(Client::open_with(&harness, &[]).await.err(), Some(StatusCode::SERVICE_UNAVAILABLE));
    // That is how a page learns why its socket did not open.
    harness.get("/v1/ws").await.expect(503);
    log.wait_for(&["streams or long polls are refused"]).await;
    assert_eq!(harness.metric("levada_http_refused_streams_total").await, 4);

    let mut poll = Raw::connect(harness.node.address()).await;
    poll.send(format!("GET {LONG_POLL} HTTP/1.1\r\nhost: localhost\r\n\r\n")).await;
    patiently("the poll waits", async || harness.metric("levada_http_requests_in_flight").await == 2).await;
    harness.get(LONG_POLL).await.expect(503);
    harness.get("/healthz").await.expect(200);
    harness.json(Method::POST, "/v1/sql", &json!({ "sql": "SELECT 1" })).await.expect(200);
    harness.json(Method::POST, EVENTS, &json!({ "records": [{ "value": 1 }] })).await.expect(200);

    drop((streams, sockets));
    patiently("the places are free", async || harness.metric("levada_http_streams").await == 0).await;
    Client::open(&harness).await;
}

#[tokio::test]
async fn waiting_workers_count_as_long_polls_and_leave_a_connection_to_producers() {
    const RECEIVE: &str = "/v1/queues/q/receive";
    let harness = Harness::start(|options| options.server.max_connections = 20).await;
    harness.topic("t").await;
    harness.json(Method::PUT, "/v1/queues/q", &json!({ "topic": "t" })).await.expect(201);
    let body = json!({ "wait_ms": 60_000 });
    let text = body.to_string();
    let head = format!("host: localhost\r\ncontent-type: application/json\r\ncontent-length: {}", text.len());
    let mut workers = Vec::new();
    for _ in 0..19 {
        let mut worker = Raw::connect(harness.node.address()).await;
        worker.send(format!("POST {RECEIVE} HTTP/1.1\r\n{head}\r\n\r\n{text}")).await;
        workers.push(worker);
    }
    patiently("the workers wait", async || harness.metric("levada_http_requests_in_flight").await == 20).await;
    harness.json(Method::POST, RECEIVE, &body).await.expect(503);
    harness.json(Method::POST, EVENTS, &json!({ "records": [{ "value": 1 }] })).await.expect(200);
}

#[tokio::test]
async fn the_viewers_of_a_principal_leave_connections_to_its_producers_and_streams_to_others() {
    let node = Secured::start(|options| options.server.max_connections = 20).await;
    node.topic("t").await;
    let mut tokens = Vec::new();
    for name in ["a", "b"] {
        tokens.push(node.token(name).await.secret);
        node.grant(name, "develop", "t").await;
    }
    let mut streams = Vec::new();
    for (token, is_refused) in
        [[(&tokens[0], false); 13].as_slice(), &[(&tokens[0], true), (&tokens[1], false)]].concat()
    {
        let stream =
            node.stream(node.request_as(token, Method::GET, EVENTS).header("accept", "text/event-stream")).await;
        assert_eq!((stream.status(), stream.headers().contains_key("connection")), (StatusCode::OK, is_refused));
        streams.push(stream);
    }
    node.json_as(&tokens[0], Method::POST, EVENTS, &json!({ "records": [{ "value": 1 }] })).await.expect(200);
}

#[tokio::test]
async fn reads_of_schemas_count_as_bytes_out() {
    let node = Secured::start(|_| {}).await;
    let schema = json!({ "type": "record", "name": "R", "doc": "x".repeat(100_000), "fields": [] });
    node.json(Method::POST, "/subjects/t-value/versions", &json!({ "schema": schema.to_string() })).await.expect(200);
    let token = node.token("a").await.secret;
    node.grant("a", "consume", "t").await;
    node.json(Method::PATCH, "/v1/quotas/a", &json!({ "bytes_out_per_second": 1_000 })).await.expect(200);
    node.get_as(&token, "/schemas/ids/1").await.expect(200);
    node.get_as(&token, "/subjects/t-value/versions/1").await.expect(429);
    node.advance(101_000).await;
    node.get_as(&token, "/subjects/t-value/versions/1").await.expect(200);
}
