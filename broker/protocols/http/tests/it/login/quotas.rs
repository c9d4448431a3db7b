//! The quotas that the gate counts: requests and connections.

use http::Method;
use levada_harness::patiently;
use serde_json::json;

use super::{bearer, get_with};
use crate::harness::{Answer, event_names};
use crate::raw::{PATIENCE, Raw};
use crate::secured::Secured;
use crate::ws::client::Client;

#[tokio::test]
async fn a_request_beyond_the_quota_gets_429_with_its_wait_and_has_no_effect() {
    let broker = Secured::start(|_| {}).await;
    broker.grant("everyone", "develop", "").await;
    let a = broker.token("a").await.secret;
    let b = broker.token("b").await.secret;
    broker.json(Method::PATCH, "/v1/quotas/everyone", &json!({ "requests_per_second": 2 })).await.expect(200);
    for token in [&a, &a, &b] {
        broker.get_as(token, "/v1/topics").await.expect(200);
    }
    let create = json!({ "name": "t" });
    let rejected = broker.json_as(&a, Method::POST, "/v1/topics", &create).await.expect(429);
    let problem = rejected.json();
    let members = ["code", "effect", "retryable", "limit", "limit_value", "retry_after_ms"].map(|name| &problem[name]);
    assert_eq!(json!(members), json!(["quota-exceeded", "none", true, "requests_per_second", 2, 1]));
    assert_eq!(rejected.header("retry-after"), "1");
    let stream =
        get_with(&broker, "/v1/topics/t/records", &[("authorization", &bearer(&a)), ("accept", "text/event-stream")])
            .await;
    assert_eq!(
        event_names(str::from_utf8(&stream.expect(200).body).expect("text")),
        ["problem"],
        "so a browser connects again"
    );
    assert_eq!(broker.metric("levada_http_exceeded_quotas_total{quota=\"requests_per_second\"}").await, 2);
    broker.clock.advance(1);
    broker.json_as(&a, Method::POST, "/v1/topics", &create).await.expect(201);
}

async fn ask(connection: &mut Raw, token: &str) -> Answer {
    connection
        .send(format!("GET /v1/whoami HTTP/1.1\r\nhost: localhost\r\nauthorization: Bearer {token}\r\n\r\n"))
        .await;
    connection.answer().await.expect("an answer")
}

#[tokio::test]
async fn a_connection_counts_once_until_it_is_closed_also_as_a_websocket() {
    let broker = Secured::start(|_| {}).await;
    let token = broker.token("a").await.secret;
    let address = broker.node.address();
    let mut older = Raw::connect(address).await;
    ask(&mut older, &token).await.expect(200);
    broker.json(Method::PATCH, "/v1/quotas/a", &json!({ "connections": 2 })).await.expect(200);
    ask(&mut older, &token).await.expect(200);
    let mut socket = Client::open_with(&broker, &[("authorization", &bearer(&token))]).await.expect("a WebSocket");
    socket.expect("welcome").await;

    let mut third = Raw::connect(address).await;
    assert_eq!(ask(&mut third, &token).await.expect(429).json()["limit"], "connections");
    assert!(third.is_closed().await);
    ask(&mut older, &token).await.expect(200);
    drop(socket);
    let freed = async {
        patiently("another connection is accepted", async || {
            ask(&mut Raw::connect(address).await, &token).await.status == 200
        })
        .await;
    };
    tokio::time::timeout(PATIENCE, freed).await.expect("the place of the WebSocket is free again");
}
