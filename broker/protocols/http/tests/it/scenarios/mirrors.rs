//! All operations of mirrors, and all their errors.

use std::sync::Arc;

use http::Method;
use levada_model::limits::MIRRORS_MAX;
use serde_json::json;

use crate::harness::Harness;
use crate::mirrors::Database;

pub(crate) async fn run(harness: &Harness) {
    let database = Database::start().await;
    let harness = &Harness::start_under(Arc::clone(&harness.contract), |options| database.allow(options)).await;
    let document = json!({ "url": database.url() });
    for (document, status) in [(&json!({ "url": "" }), 422), (&document, 201), (&document, 200)] {
        harness.json(Method::PUT, "/v1/mirrors/a", document).await.expect(status);
    }
    assert_eq!(harness.get("/v1/mirrors").await.expect(200).json()["mirrors"][0]["name"], "a");
    for (status, of_paused) in [(200, 409), (404, 404)] {
        harness.get("/v1/mirrors/a").await.expect(status);
        for (action, status) in [("pause", status), ("copy", of_paused), ("resume", status), ("copy", status)] {
            harness.send(harness.request(Method::POST, &format!("/v1/mirrors/a/{action}"))).await.expect(status);
        }
        harness.delete("/v1/mirrors/a").await.expect(status);
    }
    let with_notes = json!({ "url": database.url(), "publication": "with_notes" });
    harness.json(Method::PUT, "/v1/mirrors/b", &with_notes).await.expect(201);
    assert_eq!(harness.delete("/v1/topics/notes").await.expect(409).code(), "mirrored-topic");
    let truncation = json!({ "offsets": [{ "partition": 0, "before": 0 }] });
    harness.json(Method::POST, "/v1/topics/notes/truncate", &truncation).await.expect(409);
    for number in 1..MIRRORS_MAX {
        let request = harness.request(Method::PUT, &format!("/v1/mirrors/{number}")).json(&document);
        assert_eq!(request.send().await.expect("a response").status(), 201);
        // A mirror that runs would keep several connections.
        let request = harness.request(Method::POST, &format!("/v1/mirrors/{number}/pause"));
        assert_eq!(request.send().await.expect("a response").status(), 200);
    }
    assert_eq!(harness.json(Method::PUT, "/v1/mirrors/one-more", &document).await.expect(409).code(), "mirrors-full");
}
