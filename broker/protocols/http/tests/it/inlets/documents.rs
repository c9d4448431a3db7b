//! The checks and changes of documents.

use super::*;
use crate::modules::put_transform;

#[tokio::test]
async fn each_preset_needs_only_a_secret() {
    let harness = Harness::start(|_| {}).await;
    for preset in ["github", "segment", "shopify", "slack", "standard-webhooks", "stripe", "svix", "twilio"] {
        put(&harness, preset, json!({ "preset": preset })).await.expect(422);
        put(&harness, preset, json!({ "preset": preset, "secret": SECRET })).await.expect(201);
        deliver(&harness, preset, &[], "{}").await.expect(401);
    }
}

#[tokio::test]
async fn an_error_names_its_field_and_never_the_secret() {
    let harness = Harness::start(|_| {}).await;
    for (document, pointer) in [
        (json!({ "preset": "githab" }), "/preset"),
        (json!({ "secret": 31_415 }), "/secret"),
        (json!({ "secret": "31415\n" }), "/secret"),
        (json!({ "preset": "standard-webhooks", "secret": "31415!" }), "/secret"),
        (json!({ "secret": "31415", "secret_in": ["31415"] }), "/secret_in"),
        (json!({ "signature": { "header": "x", "template": "{url}" } }), "/signature/template"),
        (json!({ "signature": { "header": "x", "time": "header:t" } }), "/signature/time"),
        (json!({ "id": "/id" }), "/id"),
        (json!({ "id": "header:authorization" }), "/id"),
        (json!({ "options": { "acks": "none" } }), "/options"),
        (json!({ "options": { "on_error": "skip" } }), "/options"),
        (json!({ "preset": "segment", "options": { "keep_members": "/batch" } }), "/options"),
        (json!({ "decoder": { "module": "absent" } }), "/decoder/module"),
    ] {
        let problem = put(&harness, "a", document).await.expect(422).json();
        assert_eq!(problem["errors"][0]["pointer"], pointer, "{problem}");
        assert!(!problem.to_string().contains("31415"), "{problem}");
    }
}

#[tokio::test]
async fn a_dry_run_compares_the_secret_and_another_login_needs_the_secret_again() {
    let harness = Harness::start(|_| {}).await;
    put(&harness, "a", json!({ "secret": SECRET })).await.expect(201);
    for (document, is_changed) in
        [(json!({ "secret": "new" }), true), (json!({ "secret": SECRET }), false), (json!({}), false)]
    {
        assert_eq!(put(&harness, "a?dry_run=true", document).await.expect(200).json()["changed"], is_changed);
    }
    put(&harness, "a", json!({ "preset": "github" })).await.expect(422);
}

#[tokio::test]
async fn the_error_of_an_unsupported_type_names_the_option_that_stores_the_body() {
    let harness = Harness::start(|_| {}).await;
    put(&harness, "a", json!({ "options": { "on_error": "fail" } })).await.expect(201);
    put(&harness, "whole", json!({ "options": { "format": "whole" } })).await.expect(201);
    for (media, body) in [("text/xml", "<a>\n</a>"), ("multipart/form-data; boundary=x", "--x--")] {
        let headers = [("content-type", media)];
        let problem = deliver(&harness, "a", &headers, body).await.expect(415).json();
        assert!(problem["detail"].to_string().contains("format=whole"), "{problem}");
        assert_eq!(counts(deliver(&harness, "whole", &headers, body).await), [1, 0, 0]);
    }
}

#[tokio::test]
async fn a_decoder_is_a_use_of_its_module() {
    let harness = Harness::start(|_| {}).await;
    put_transform(&harness, "m", json!({})).await;
    put(&harness, "a", json!({ "decoder": { "module": "m" } })).await.expect(201);
    assert_eq!(
        harness.delete("/v1/modules/m").await.expect(409).json()["used_by"],
        json!([{ "kind": "inlet", "name": "a" }])
    );
    harness.delete("/v1/inlets/a").await.expect(204);
    harness.delete("/v1/modules/m").await.expect(204);
    assert_eq!(deliver(&harness, "a", &[], "1").await.expect(404).code(), "inlet-not-found");
}

#[tokio::test]
async fn the_topic_must_have_the_partition_of_the_options() {
    let harness = Harness::start(|_| {}).await;
    harness.json(Method::POST, "/v1/topics", &json!({ "name": "t", "partitions": 3 })).await.expect(201);
    put(&harness, "a", json!({ "options": { "partition": "3" } })).await.expect(422);
    put(&harness, "a", json!({ "options": { "partition": "2" } })).await.expect(201);
}

#[tokio::test]
async fn the_list_has_the_last_request_and_the_last_success_of_each_inlet() {
    let harness = Harness::start(|_| {}).await;
    put(&harness, "a", json!({ "preset": "github", "secret": SECRET })).await.expect(201);
    assert_eq!(harness.get("/v1/inlets").await.json()["inlets"][0].get("health"), None);
    for (id, secret, body, expected) in [
        ("1", "wrong", "{}", json!([401, 0, false])),
        ("2", SECRET, "{", json!([200, 1, false])),
        ("3", SECRET, "{}", json!([200, 0, true])),
        ("4", "wrong", "{}", json!([401, 0, true])),
    ] {
        deliver_signed(&harness, "a", secret, id, body).await;
        let health = harness.get("/v1/inlets").await.json()["inlets"][0]["health"].take();
        let seen = json!([health["status"], health["counts"]["dead_letters"], health["last_success_at"].is_number()]);
        assert_eq!(seen, expected, "{id}");
    }
}
