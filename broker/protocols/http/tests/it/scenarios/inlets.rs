//! All operations of inlets, and all their errors.

use std::sync::Arc;

use http::Method;
use levada_model::limits::INLETS_MAX;
use serde_json::json;

use crate::harness::Harness;
use crate::inlets::put;

pub(crate) async fn run(harness: &Harness) {
    let harness = &Harness::start_under(Arc::clone(&harness.contract), |_| {}).await;
    for (document, status) in [(json!({ "id": "" }), 422), (json!({}), 201), (json!({}), 200)] {
        put(harness, "a", document).await.expect(status);
    }
    assert_eq!(harness.get("/v1/inlets").await.expect(200).json()["inlets"][0]["url"], harness.url("/in/a"));
    for (read, deleted) in [(200, 204), (404, 404)] {
        harness.get("/v1/inlets/a").await.expect(read);
        harness.get("/v1/inlets/a/deliveries").await.expect(read);
        harness.delete("/v1/inlets/a").await.expect(deleted);
    }
    for number in 0..INLETS_MAX {
        let request = harness.request(Method::PUT, &format!("/v1/inlets/{number}")).json(&json!({ "topic": "t" }));
        assert_eq!(request.send().await.expect("a response").status(), 201);
    }
    assert_eq!(put(harness, "one-more", json!({})).await.expect(409).code(), "inlets-full");
}
