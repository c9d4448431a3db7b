//! Which requests are accepted: `Host` (against DNS rebinding), and web pages of other sites. The rules are tested in
//! `connection/head_rules.rs`; these tests use sockets.

use http::Method;
use serde_json::json;

use crate::harness::Harness;
use crate::raw::exchange;

#[tokio::test]
async fn unknown_host_names_on_loopback_are_rejected() {
    let harness = Harness::start(|_| {}).await;
    for path in ["/", "/v1/topics", "/docs/", "/openapi.json", "/metrics", "/nowhere"] {
        let request = harness.request(Method::GET, path).header("host", "rebound.example.net:8080");
        assert_eq!(harness.send(request).await.expect(421).code(), "misdirected-request", "{path}");
    }
}

#[tokio::test]
async fn allowed_hosts_get_a_response() {
    let harness = Harness::start(|options| {
        options.auth = levada_node::LoginMode::Off;
        options.server.allowed_hosts = vec!["broker.example.org".to_owned()];
    });
    let harness = harness.await;
    let request = harness.request(Method::GET, "/v1/topics").header("host", "broker.example.org:8080");
    harness.send(request).await.expect(200);
}

#[tokio::test]
async fn requests_without_one_host_are_malformed() {
    let harness = Harness::start(|_| {}).await;
    let address = harness.node.address();
    for head in ["", "host: localhost\r\nhost: localhost\r\n", "host: a b\r\n"] {
        let answer = exchange(address, format!("GET /v1/topics HTTP/1.1\r\n{head}\r\n")).await.expect("an answer");
        assert_eq!(answer.expect(400).code(), "invalid-request", "{head:?}");
    }
    // The host of an absolute target is checked, too (RFC 9112 §3.2.2).
    let target = "GET http://rebound.example.net/v1/topics HTTP/1.1\r\nhost: localhost\r\n\r\n";
    exchange(address, target).await.expect("an answer").expect(421);
}

#[tokio::test]
async fn a_page_of_another_site_stores_nothing() {
    let harness =
        Harness::start(|options| options.server.allowed_origins = vec!["https://app.example.org".to_owned()]).await;
    for origin in ["http://evil.example.net", "null", "http://localhost:1"] {
        assert_eq!(create_from_origin(&harness, origin).await.expect(403).code(), "cross-site", "{origin}");
    }
    let request = harness.request(Method::POST, "/v1/topics").header("sec-fetch-site", "cross-site");
    harness.send(request.json(&json!({ "name": "written" }))).await.expect(403);
    harness.get("/v1/topics/written").await.expect(404);
    create_from_origin(&harness, "https://app.example.org").await.expect(201);
    let own = format!("http://{}", harness.authority());
    harness.send(harness.request(Method::DELETE, "/v1/topics/written").header("origin", own)).await.expect(204);
}

async fn create_from_origin(harness: &Harness, origin: &'static str) -> crate::harness::Answer {
    let request = harness.request(Method::POST, "/v1/topics").header("origin", origin);
    harness.send(request.json(&json!({ "name": "written" }))).await
}

#[tokio::test]
async fn load_balancers_need_no_host_that_is_allowed() {
    let harness = Harness::start(|_| {}).await;
    for (head, status) in [
        ("GET /healthz HTTP/1.0", 200),
        ("GET /v1/topics HTTP/1.0", 200),
        ("GET /healthz HTTP/1.1\r\nhost: balancer.example.net", 200),
        ("GET /readyz HTTP/1.1\r\nhost: balancer.example.net", 200),
        ("GET /v1/topics HTTP/1.0\r\nhost: rebound.example.net", 421),
        ("DELETE /v1/topics/t HTTP/1.0\r\norigin: http://localhost", 403),
    ] {
        exchange(harness.node.address(), format!("{head}\r\n\r\n")).await.expect("an answer").expect(status);
    }
}
