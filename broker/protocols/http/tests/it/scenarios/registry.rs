//! The schema registry: each status of its operations. `registry.rs` has what they do.

use http::Method;
use serde_json::{Value, json};

use super::all_operations::method_of;
use crate::harness::Harness;

pub(crate) async fn run(harness: &Harness) {
    let int = json!({ "schema": r#""int""#, "compatibility": "BACKWARD", "mode": "READWRITE" });
    let operations = harness.contract.operations();
    for (template, method, operation) in
        operations.filter(|(path, _, operation)| operation["tags"][0] == "Schemas" && !path.starts_with("/v1"))
    {
        let stored = harness.json(Method::POST, "/subjects/known/versions", &int).await.expect(200).json();
        for path in ["/config/known", "/mode/known"] {
            harness.json(Method::PUT, path, &int).await.expect(200);
        }
        let unknown = json!({ "id": 0, "guid": "none", "version": 1 });
        let mut cases = vec![(filled(template, "known", &stored), &int, 200)];
        if operation["responses"].get("404").is_some() {
            cases.push((filled(template, "unknown", &unknown), &int, 404));
        }
        if template.contains("{subject}") {
            cases.push((filled(template, ":.context:known", &stored), &int, 422));
        }
        for (path, body, status) in cases {
            harness.json(method_of(method), &format!("{path}?no_such=1&no_such=2"), body).await.expect(status);
        }
    }
    harness.json(Method::POST, "/subjects/known/versions", &int).await.expect(200);
    harness.json(Method::POST, "/subjects/known/versions", &json!({ "schema": r#""string""# })).await.expect(409);
    harness.json(Method::PUT, "/mode", &json!({ "mode": "READONLY" })).await.expect(200);
    harness.delete("/config").await.expect(422);
    for path in ["/config", "/mode"] {
        harness.json(Method::PUT, path, &json!({ "compatibility": "x", "mode": "x" })).await.expect(422);
    }
    harness.delete("/mode").await.expect(200);
}

fn filled(template: &str, subject: &str, stored: &Value) -> String {
    let path = template.replace("{subject}", subject).replace("{guid}", stored["guid"].as_str().expect("a GUID"));
    path.replace("{id}", &stored["id"].to_string()).replace("{version}", &stored["version"].to_string())
}
