//! All operations of processors, and all their errors.

use std::sync::Arc;

use http::Method;
use levada_fake_host::module;
use levada_model::limits::PROCESSORS_MAX;
use levada_soak::quick_or_full;
use serde_json::json;

use crate::harness::Harness;
use crate::modules;
use crate::processors::windows::{counting, produce, task_at};
use crate::processors::{document, post, put};

pub(crate) async fn run(harness: &Harness) {
    harness.topic("raw").await;
    harness.topic("done").await;
    let plain = document("raw", "done", json!([]));
    put(harness, "copy", &plain).await.expect(201);
    put(harness, "copy", &plain).await.expect(200);
    put(harness, "copy", &json!({})).await.expect(422);
    harness.get("/v1/processors").await.expect(200);
    harness.get("/v1/processors/copy").await.expect(200);
    let reset = json!({ "start": "earliest" });
    let refused = harness.json(Method::POST, "/v1/processors/copy/reset", &reset).await.expect(409);
    assert_eq!(refused.code(), "processor-running");
    post(harness, "copy/pause").await.expect(200);
    harness.json(Method::POST, "/v1/processors/copy/reset", &reset).await.expect(200);
    harness.json(Method::POST, "/v1/processors/copy/reset", &json!({ "start": "now" })).await.expect(422);
    post(harness, "copy/resume").await.expect(200);
    for (name, owner, status) in [("copy", "operator", 200), ("copy", "nobody", 422), ("none", "operator", 404)] {
        let request =
            harness.request(Method::PUT, &format!("/v1/processors/{name}/owner")).json(&json!({ "owner": owner }));
        harness.send(request).await.expect(status);
    }
    harness.json(Method::POST, "/v1/processors/copy/dry-run", &plain).await.expect(200);
    harness.json(Method::POST, "/v1/processors/copy/dry-run", &json!({})).await.expect(422);

    assert_eq!(harness.get("/v1/processors/none").await.expect(404).code(), "processor-not-found");
    post(harness, "none/pause").await.expect(404);
    post(harness, "none/resume").await.expect(404);
    harness.json(Method::POST, "/v1/processors/none/reset", &reset).await.expect(404);
    harness.delete("/v1/processors/none").await.expect(404);
    assert_eq!(harness.get("/v1/processors/a%20b").await.expect(400).code(), "invalid-processor-name");
    with_state(harness).await;
    the_number_of_processors_is_limited(harness).await;
    harness.delete("/v1/processors/copy").await.expect(204);
}

async fn with_state(harness: &Harness) {
    modules::put(harness, "counter", module(&["aggregator"], json!({}))).await.expect(201);
    produce(harness, "raw", "a@1").await;
    let more =
        json!({ "sources": [{ "topic": "raw" }], "aggregate": { "module": "counter" }, "sink": { "topic": "done" } });
    let mut document = counting(more);
    put(harness, "count", &document).await.expect(201);
    task_at(harness, "count", 1).await;
    for query in ["state?from=", "explain?key=a&window_start=", "logs?from="] {
        harness.get(&format!("/v1/processors/count/{query}0")).await.expect(200);
        harness.get(&format!("/v1/processors/count/{query}9007199254740992")).await.expect(422);
        harness.get(&format!("/v1/processors/none/{query}0")).await.expect(404);
    }
    for query in ["state", "explain?key=a"] {
        assert_eq!(
            harness.get(&format!("/v1/processors/copy/{query}")).await.expect(409).code(),
            "processor-stateless"
        );
    }
    let follow = harness.request(Method::GET, "/v1/processors/count/logs").header("accept", "text/event-stream");
    harness.stream(follow).await;

    let incompatible = module(&["aggregator"], json!({ "state_version": 9, "migrate_fails": true }));
    modules::put(harness, "counter", incompatible).await.expect(201);
    let activate = harness.request(Method::POST, "/v1/modules/counter/versions/2/activate");
    assert_eq!(harness.send(activate).await.expect(409).code(), "processor-state-conflict");
    document["window"]["tumbling"]["size_ms"] = json!(20);
    assert_eq!(put(harness, "count", &document).await.expect(409).code(), "processor-state-conflict");
    document["compare_with"] = json!("active");
    harness.json(Method::POST, "/v1/processors/count/dry-run", &document).await.expect(200);
    harness.json(Method::POST, "/v1/processors/none/dry-run", &document).await.expect(404);
    harness.delete("/v1/processors/count").await.expect(204);
    harness.delete("/v1/modules/counter").await.expect(204);
}

async fn the_number_of_processors_is_limited(harness: &Harness) {
    let limit = quick_or_full(2, PROCESSORS_MAX);
    let harness = &Harness::start_under(Arc::clone(&harness.contract), |options| {
        options.engine.max_processors = quick_or_full(limit, options.engine.max_processors);
    })
    .await;
    harness.topic("raw").await;
    harness.topic("done").await;
    let plain = document("raw", "done", json!([]));
    for number in 0..limit {
        put(harness, &format!("many-{number}"), &plain).await.expect(201);
    }
    assert_eq!(put(harness, "one-more", &plain).await.expect(409).code(), "processors-full");
    for number in 0..limit {
        harness.delete(&format!("/v1/processors/many-{number}")).await.expect(204);
    }
}
