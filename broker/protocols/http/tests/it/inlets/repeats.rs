//! A delivery is stored once, and 200 means that nothing is lost.

use std::sync::Arc;

use levada_model::limits::INLET_ID_MS;

use super::*;
use crate::contract::Contract;
use crate::produce::partial::{Damaged, VALUES};
use crate::produce::{column, count, topic};
use crate::secured::Secured;

const ID: &[(&str, &str)] = &[("idempotency-key", "1")];

#[tokio::test]
async fn an_id_belongs_to_one_inlet_and_outlasts_its_body_and_its_owner_for_a_week() {
    let broker = Secured::start(|_| {}).await;
    topic(&broker, "t", 4, json!({})).await;
    let mut document = json!({ "topic": "t", "preset": "github", "secret": SECRET });
    for name in ["a", "b"] {
        put(&broker, name, document.clone()).await.expect(201);
        assert_eq!(counts(deliver_signed(&broker, name, SECRET, "1", "{}").await), [1, 0, 0]);
    }
    broker.grant("ada", "develop", "t").await;
    document["options"] = json!({ "key_pointer": "/id" });
    let changed = broker.json_as(&broker.token("ada").await.secret, Method::PUT, "/v1/inlets/a", &document).await;
    assert_eq!(changed.expect(200).json()["owner"], "ada");
    broker.advance(INLET_ID_MS - 1_000).await;
    for (body, values) in [(r#"{"id":"a"}"#, 1), (r#"{"id":"d"}"#, 1), (VALUES, 6), ("{}", 1)] {
        assert_eq!(counts(deliver_signed(&broker, "a", SECRET, "1", body).await), [0, values, 0], "{body}");
    }
    assert_eq!(count(&broker, "t").await, 2);
    broker.advance(2_000).await;
    assert_eq!(counts(deliver_signed(&broker, "b", SECRET, "1", "{}").await), [1, 0, 0]);
}

#[tokio::test]
async fn the_list_of_deliveries_warns_of_a_forgotten_id_until_that_id_would_have_expired() {
    let broker = Secured::start(|_| {}).await;
    topic(&broker, "t", 1, json!({ "max.idempotency.keys": 2 })).await;
    put(&broker, "a", json!({ "preset": "github", "secret": SECRET })).await.expect(201);
    for (id, wait_ms, warns) in
        [("1", 0, false), ("2", 0, false), ("3", INLET_ID_MS - 1_000, true), ("3", 2_000, false)]
    {
        deliver_signed(&broker, "a", SECRET, id, "{}").await.expect(200);
        broker.advance(wait_ms).await;
        let warnings = broker.get("/v1/inlets/a/deliveries").await.json()["warnings"].to_string();
        assert_eq!(warnings.contains("max.idempotency.keys"), warns, "{id}: {warnings}");
    }
}

#[tokio::test]
async fn after_a_partial_write_the_same_body_is_completed_and_a_changed_body_is_stored_in_full() {
    let changed = VALUES.replace('}', r#","try":2}"#);
    let damaged = Damaged::start(Arc::new(Contract::load())).await;
    for name in ["same", "changed"] {
        put(&damaged.harness, name, json!({ "options": { "key_pointer": "/id" } })).await.expect(201);
        assert_eq!(deliver(&damaged.harness, name, ID, VALUES).await.expect(503).json()["effect"], "partial");
    }
    deliver(&damaged.harness, "changed", ID, &changed).await.expect(503);

    let harness = damaged.restored().await;
    let part = (count(&harness, "t").await - 2) / 3;
    assert!((1..6).contains(&part), "{part}");
    deliver(&harness, "same", ID, VALUES).await.expect(200);
    deliver(&harness, "changed", ID, &changed).await.expect(200);
    for (name, body) in [("same", &*changed), ("changed", VALUES)] {
        assert_eq!(counts(deliver(&harness, name, ID, body).await), [0, 6, 0]);
    }
    assert_eq!(count(&harness, "t").await, 2 + 6 + part + 6);
}

#[tokio::test]
async fn invalid_values_become_dead_letters_once_or_fail_the_whole_delivery() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "t", 2, json!({ "max.message.bytes": 1024 })).await;
    let lines = format!("{{\"id\":\"a\"}}\n{{\"id\":\"d\"}}\n{{\"id\":\"{}\"}}\n", "x".repeat(2_000));
    let headers = [ID[0], ("content-type", "application/x-ndjson")];
    put(&harness, "strict", json!({ "options": { "key_pointer": "/id", "on_error": "fail" } })).await.expect(201);
    assert_eq!(deliver(&harness, "strict", &headers, &lines).await.expect(413).code(), "record-too-large");
    assert_eq!(count(&harness, "t").await, 0);

    put(&harness, "a", json!({ "options": { "key_pointer": "/id" } })).await.expect(201);
    let lines = lines + "{\"id\":\"cut\n";
    assert_eq!(counts(deliver(&harness, "a", &headers, &lines).await), [2, 0, 2]);
    assert_eq!(counts(deliver(&harness, "a", &headers, &lines).await), [0, 4, 0]);
    assert_eq!([count(&harness, "t").await, count(&harness, "t.dead-letter").await], [2, 2]);
    assert!(column(&harness, "t.dead-letter", "headers").await.to_string().contains("max.message.bytes"));
}

#[tokio::test]
async fn values_with_their_own_ids_are_stored_once_in_any_batch() {
    let harness = Harness::start(|_| {}).await;
    put(&harness, "a", json!({ "id": "value:/n", "batch_pointer": "/batch" })).await.expect(201);
    for (body, expected) in [
        (r#"{"batch":[{"n":1},{"n":2},{"n":1}]}"#, [2, 1, 0]),
        (r#"{"batch":[{"n":2},{},{"n":3}]}"#, [2, 1, 0]),
        (r#"{"n":3}"#, [0, 1, 0]),
        (r#"{"batch":[]}"#, [0, 0, 0]),
    ] {
        assert_eq!(counts(deliver(&harness, "a", &[("record-header-event_id", "1")], body).await), expected, "{body}");
    }
    assert_eq!(column(&harness, "t", "value").await, json!([{ "n": 1 }, { "n": 2 }, {}, { "n": 3 }]));
}

#[tokio::test]
async fn an_id_that_one_batch_has_with_several_keys_is_stored_once() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "t", 4, json!({})).await;
    put(&harness, "a", json!({ "id": "value:/n", "options": { "key_pointer": "/id" } })).await.expect(201);
    assert_eq!(counts(deliver(&harness, "a", &[], &VALUES.replace('}', r#","n":1}"#)).await), [1, 5, 0]);
    assert_eq!(count(&harness, "t").await, 1);
}

#[tokio::test]
async fn the_warning_of_a_form_names_the_place_that_finds_its_id() {
    let harness = Harness::start(|_| {}).await;
    let form = [("content-type", "application/x-www-form-urlencoded")];
    put(&harness, "a", json!({ "id": "body:/n" })).await.expect(201);
    deliver(&harness, "a", &form, "n=1").await.expect(200);
    let listed = harness.get("/v1/inlets/a/deliveries").await.json();
    assert!(listed["deliveries"][0]["reason"].to_string().contains("value:"), "{listed}");
    put(&harness, "a", json!({ "id": "value:/n" })).await.expect(200);
    for expected in [[1, 0, 0], [0, 1, 0]] {
        assert_eq!(counts(deliver(&harness, "a", &form, "n=2").await), expected);
    }
}

#[tokio::test]
async fn the_list_of_deliveries_warns_of_a_missing_id_and_of_a_doubtful_table() {
    let harness = Harness::start(|_| {}).await;
    put(&harness, "a", json!({ "id": "header:x-id", "options": { "format": "csv" } })).await.expect(201);
    for (header, words) in [("x-other", "no id"), ("x-id", "no plain number")] {
        deliver(&harness, "a", &[(header, "1")], "id,amount\n1,$19.5\n").await.expect(200);
        let listed = harness.get("/v1/inlets/a/deliveries").await.json();
        assert!(listed["deliveries"][0]["reason"].to_string().contains(words), "{listed}");
    }
}

#[tokio::test]
async fn the_sender_retries_until_the_dead_letters_can_be_stored() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "t.dead-letter", 1, json!({ "cleanup.policy": "compact" })).await;
    put(&harness, "a", json!({})).await.expect(201);
    assert_eq!(deliver(&harness, "a", ID, "1\n{oops}\n2").await.expect(503).code(), "inlet-unavailable");
    let change = json!({ "config": { "cleanup.policy": "delete" } });
    harness.json(Method::PATCH, "/v1/topics/t.dead-letter", &change).await.expect(200);
    assert_eq!(counts(deliver(&harness, "a", ID, "1\n{oops}\n2").await), [2, 0, 1]);
}
