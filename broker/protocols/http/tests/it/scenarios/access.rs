//! The rejections of the gate, which all operations with a login have, and all operations of access with their errors.

use std::sync::{Arc, mpsc};

use http::Method;
use levada_engine::OpenError;
use levada_node::LoginMode;
use serde_json::json;

use super::all_operations::{filled, method_of};
use crate::harness::Harness;
use crate::login::company::log_in_through_a_provider;
use crate::login::{log_in, request_with, session};
use crate::secured::Secured;

const NO_TOKEN: &str = "/v1/tokens/0000000000000000";

pub(crate) async fn run(harness: &Harness) {
    let broker = Secured::start_under(Arc::clone(&harness.contract), |_| {}, |_| {}).await;
    rejected_by_the_gate(&broker).await;
    operations(&broker).await;
    log_in_through_a_provider(Arc::clone(&harness.contract)).await;
    with_the_login_off(harness).await;
    metrics_while_it_starts_on_a_network(harness).await;
}

async fn rejected_by_the_gate(broker: &Secured) {
    let token = broker.token("slowed").await.secret;
    broker.json(Method::PATCH, "/v1/quotas/slowed", &json!({ "requests_per_second": 1 })).await.expect(200);
    let cookie = session(broker, &token).await;
    log_in(broker, &json!({ "token": token })).await.expect(429);
    for (path, method, _) in broker.contract.operations().filter(|(_, _, operation)| operation["security"].is_null()) {
        let method = method_of(method);
        let path = filled(path);
        broker.send(broker.request_without_login(method.clone(), &path)).await.expect(401);
        let of_neighbor =
            request_with(broker, method.clone(), &path, &[("cookie", &cookie), ("sec-fetch-site", "same-site")]);
        broker.send(of_neighbor).await.expect(403);
        broker.send(broker.request_as(&token, method, &path)).await.expect(429);
    }
}

async fn operations(broker: &Secured) {
    let token = format!("/v1/tokens/{}", broker.token("a").await.id);
    let presets = json!({ "presets": [{ "to": "a", "preset": "produce", "prefix": "t" }] });
    for (method, path, body, status) in [
        (Method::POST, "/v1/session", json!({ "token": "wrong" }), 401),
        (Method::POST, "/v1/session", json!({}), 422),
        (Method::POST, "/v1/tokens", json!({ "principal": "jwt:a" }), 422),
        (Method::POST, &format!("{token}/rotate"), json!({ "grace_ms": 0 }), 201),
        (Method::POST, &format!("{token}/rotate"), json!({ "grace_ms": -1 }), 422),
        (Method::POST, &format!("{NO_TOKEN}/rotate"), json!({}), 404),
        (Method::POST, "/v1/tickets", json!({ "topics": ["t"] }), 201),
        (Method::POST, "/v1/tickets", json!({ "topics": [] }), 422),
        (Method::POST, "/v1/tickets", json!({ "writes": { "missing": {} } }), 404),
        (Method::PATCH, "/v1/principals/cert:spiffe:%2F%2Fa%2Fb", json!({ "groups": ["g"] }), 200),
        (Method::PATCH, "/v1/principals/everyone", json!({}), 422),
        (Method::POST, "/v1/grants", presets.clone(), 200),
        (Method::POST, "/v1/grants", json!({}), 422),
        (Method::POST, "/v1/grants/revoke", presets, 200),
        (Method::POST, "/v1/grants/revoke", json!({}), 422),
        (Method::PATCH, "/v1/quotas/a", json!({ "connections": 0 }), 422),
        (Method::PATCH, "/v1/storage-quotas", json!({ "quotas": [{ "prefix": "t", "max_bytes": 1 }] }), 200),
        (Method::PATCH, "/v1/storage-quotas", json!({ "quotas": [{ "prefix": "t*", "max_bytes": 1 }] }), 422),
    ] {
        broker.json(method, path, &body).await.expect(status);
    }
    assert_eq!(broker.get("/v1/storage-quotas").await.json(), json!({ "quotas": [{ "prefix": "t", "max_bytes": 1 }] }));
    for path in ["login", "whoami", "tokens", "principals", "principals/a", "grants", "quotas"] {
        broker.get(&format!("/v1/{path}")).await.expect(200);
    }
    broker.send(broker.request(Method::POST, "/v1/login-codes")).await.expect(200);
    broker.send(broker.request(Method::POST, "/v1/cluster/finalize")).await.expect(204);
    broker.send(broker.request(Method::POST, "/v1/cluster/secure")).await.expect(204);
    broker.send(broker.request(Method::POST, "/v1/cluster/invitations")).await.expect(201);
    broker.delete("/v1/session").await.expect(204);
    for (path, code) in [(token.as_str(), "token-not-found"), ("/v1/principals/a", "principal-not-found")] {
        broker.delete(path).await.expect(204);
        assert_eq!(broker.delete(path).await.expect(404).code(), code);
    }
    for path in ["principals/a", "session/oidc", "session/oidc/callback"] {
        broker.get(&format!("/v1/{path}")).await.expect(404);
    }
}

async fn with_the_login_off(harness: &Harness) {
    let mut open = Harness::start_under(Arc::clone(&harness.contract), |options| options.auth = LoginMode::Off).await;
    open.token = Some(open.node.operator_token().expose().to_owned());
    for (method, path, body) in [
        (Method::POST, "/v1/tokens", json!({ "principal": "a" })),
        (Method::PATCH, "/v1/principals/a", json!({})),
        (Method::POST, "/v1/grants", json!({ "presets": [{ "to": "a", "preset": "admin", "prefix": "" }] })),
        (Method::PATCH, "/v1/quotas/a", json!({ "connections": 1 })),
    ] {
        assert_eq!(open.json(method, path, &body).await.expect(409).code(), "login-off");
    }
}

/// The node cannot check a credential yet.
async fn metrics_while_it_starts_on_a_network(harness: &Harness) {
    let (release, held) = mpsc::channel::<()>();
    let starting = Harness::start_with(
        Arc::clone(&harness.contract),
        |options| options.server.listen = "0.0.0.0:0".parse().expect("an address"),
        move |_| {
            let _ = held.recv();
            Err(OpenError::Metadata { path: "held".to_owned(), detail: "by the test".to_owned() })
        },
    )
    .await;
    starting.send(starting.request(Method::GET, "/metrics").header("host", "broker.example.org")).await.expect(503);
    drop(release);
    starting.node.shutdown().await.expect("nothing was open");
}
