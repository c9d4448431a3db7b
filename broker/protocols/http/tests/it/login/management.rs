//! The routes of tokens, principals, grants and quotas.

use http::Method;
use serde_json::{Value, json};

use crate::harness::Harness;
use crate::secured::{Secured, Token};

/// One field of all entries of a list, read in pages of two.
async fn listed(broker: &Harness, list: &str, query: &str, field: &str) -> Vec<Value> {
    let mut all = Vec::new();
    let mut cursor = String::new();
    loop {
        let page = broker.get(&format!("/v1/{list}?limit=2&{query}{cursor}")).await.expect(200).json();
        let entries = page[list].as_array().expect("a list");
        all.extend(entries.iter().map(|entry| entry[field].clone()));
        let Some(next) = page["next_cursor"].as_str() else { return all };
        assert_eq!(entries.len(), 2);
        cursor = format!("&cursor={next}");
    }
}

fn grant(to: &str, name: &str, operations: &[&str]) -> Value {
    json!({ "to": to, "resource": "topic", "pattern": "literal", "name": name, "operations": operations })
}

#[tokio::test]
async fn all_lists_have_pages_and_filters() {
    let broker = Secured::start(|_| {}).await;
    let mut ids = Vec::new();
    for name in ["a", "b1", "b1", "b2", "b3", "c"] {
        ids.push(broker.token(name).await.id);
        broker.json(Method::PATCH, &format!("/v1/quotas/{name}"), &json!({ "connections": 9 })).await.expect(200);
    }
    let grants = [("b1", "z"), ("a", "w"), ("b1", "x"), ("b1", "y"), ("group:g", "v")]
        .map(|(to, name)| grant(to, name, &["read"]));
    broker.json(Method::POST, "/v1/grants", &json!({ "grants": grants })).await.expect(200);
    ids.sort();
    assert_eq!(listed(&broker, "tokens", "", "id").await, ids);
    assert_eq!(listed(&broker, "tokens", "principal=b1", "principal").await, ["b1", "b1"]);
    assert_eq!(listed(&broker, "principals", "", "name").await, ["a", "b1", "b2", "b3", "c"]);
    assert_eq!(listed(&broker, "principals", "prefix=b", "name").await, ["b1", "b2", "b3"]);
    assert_eq!(listed(&broker, "quotas", "", "subject").await, ["a", "b1", "b2", "b3", "c"]);
    assert_eq!(listed(&broker, "grants", "", "name").await, ["w", "x", "y", "z", "v"]);
    assert_eq!(listed(&broker, "grants", "to=b1", "name").await, ["x", "y", "z"]);
    assert_eq!(listed(&broker, "grants", "to=b0", "name").await, [""; 0]);
}

#[tokio::test]
async fn a_change_of_grants_returns_what_it_has_changed() {
    let broker = Secured::start(|_| {}).await;
    for (path, sent, changed) in [
        ("/v1/grants", &["read"][..], &["read"][..]),
        ("/v1/grants", &["read", "write"], &["write"]),
        ("/v1/grants", &["write"], &[]),
        ("/v1/grants/revoke", &["read", "delete"], &["read"]),
        ("/v1/grants/revoke", &["read"], &[]),
    ] {
        let answer = broker.json(Method::POST, path, &json!({ "grants": [grant("a", "t", sent)] })).await.expect(200);
        let expected = if changed.is_empty() { Vec::new() } else { vec![grant("a", "t", changed)] };
        assert_eq!(answer.json()["grants"], json!(expected), "{path} {sent:?}");
    }
}

#[tokio::test]
async fn a_principal_has_the_grants_and_quotas_of_its_groups_until_it_is_disabled() {
    let broker = Secured::start(|_| {}).await;
    let body = json!({ "principal": "a", "groups": ["g", "group:h"], "lifetime_ms": null });
    let token = Token::of(&broker.json(Method::POST, "/v1/tokens", &body).await.expect(201));
    broker.json(Method::POST, "/v1/grants", &json!({ "grants": [grant("group:g", "t", &["read"])] })).await.expect(200);
    let limits = json!({ "connections": 9, "bytes_in_per_second": 8, "module_ms_per_second": 7 });
    broker.json(Method::PATCH, "/v1/quotas/group:h", &limits).await.expect(200);
    let removal = json!({ "bytes_in_per_second": null, "remove": ["module_ms_per_second"] });
    broker.json(Method::PATCH, "/v1/quotas/group:h", &removal).await.expect(200);
    let quotas = json!({
        "subject": "a", "connections": 9, "bytes_in_per_second": null, "bytes_out_per_second": null,
        "requests_per_second": null, "module_ms_per_second": null,
    });
    let expected = json!({
        "principal": "a", "groups": ["g", "h"], "grants": [grant("group:g", "t", &["read"])], "quotas": quotas,
        "expires_at": null, "credential_id": token.id, "may_manage": false,
    });
    assert_eq!(broker.get_as(&token.secret, "/v1/whoami").await.json(), expected);
    for (disabled, status) in [(true, 401), (false, 200)] {
        let changed =
            broker.json(Method::PATCH, "/v1/principals/a", &json!({ "disabled": disabled })).await.expect(200);
        assert_eq!(changed.json(), json!({ "name": "a", "groups": ["g", "h"], "disabled": disabled }));
        broker.get_as(&token.secret, "/v1/whoami").await.expect(status);
    }
}

#[tokio::test]
async fn a_principal_rotates_its_own_token_and_cannot_join_a_group() {
    let broker = Secured::start(|_| {}).await;
    let old = broker.token("a").await;
    broker
        .json_as(&old.secret, Method::POST, "/v1/tokens", &json!({ "principal": "a", "groups": ["admins"] }))
        .await
        .expect(403);
    let new = broker.json_as(&old.secret, Method::POST, &format!("/v1/tokens/{}/rotate", old.id), &json!({})).await;
    let new = Token::of(&new.expect(201));
    for (ms, status) in [(3_599_999, 200), (1, 401)] {
        broker.advance(ms).await;
        broker.get_as(&old.secret, "/v1/whoami").await.expect(status);
        broker.get_as(&new.secret, "/v1/whoami").await.expect(200);
    }
}

#[tokio::test]
async fn an_invalid_field_is_named_and_nothing_is_stored() {
    let broker = Secured::start(|_| {}).await;
    for (request, body, pointer) in [
        ("POST /v1/tokens", json!({ "principal": "operator" }), "/principal"),
        ("POST /v1/tokens", json!({ "principal": "a", "lifetime_ms": 0 }), "/lifetime_ms"),
        ("POST /v1/tokens", json!({ "principal": "a", "lifetime_ms": 1, "never_expires": true }), "/never_expires"),
        ("POST /v1/tokens", json!({ "principal": "a", "groups": ["g", ""] }), "/groups/1"),
        ("POST /v1/grants", json!({}), ""),
        (
            "POST /v1/grants",
            json!({ "grants": [grant("a", "t", &["read"]), grant("a", "t*", &["read"])] }),
            "/grants/1",
        ),
        ("POST /v1/grants", json!({ "grants": [grant("User:a", "t", &["read"])] }), "/grants/0/to"),
        ("POST /v1/grants", json!({ "grants": [grant("a", "t", &["all"])] }), "/grants/0/operations/0"),
        (
            "POST /v1/grants",
            json!({ "presets": [{ "to": "a", "preset": "admin", "prefix": "team." }] }),
            "/presets/0/prefix",
        ),
        ("PATCH /v1/quotas/a", json!({ "connections": 0 }), "/connections"),
        ("PATCH /v1/quotas/a", json!({ "connections": 1, "remove": ["connections"] }), "/remove/0"),
        ("PATCH /v1/quotas/a", json!({ "remove": ["bytes"] }), "/remove/0"),
        ("PATCH /v1/storage-quotas", json!({ "quotas": [{ "prefix": "t" }] }), "/quotas/0"),
    ] {
        let (method, path) = request.split_once(' ').expect("two words");
        let answer = broker.json(method.parse().expect("a method"), path, &body).await.expect(422);
        assert_eq!(answer.json()["errors"][0]["pointer"], pointer, "{answer:?}");
    }
    assert_eq!(listed(&broker, "principals", "", "name").await, [""; 0]);
}
