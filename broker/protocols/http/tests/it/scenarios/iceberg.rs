//! The Iceberg catalog: what engines ask for, and its errors.

use http::Method;
use levada_harness::Wait;
use serde_json::json;

use crate::harness::{Answer, Harness};

const TABLES: &str = "/iceberg/v1/namespaces/topics/tables";

pub(crate) async fn run(harness: &Harness) {
    harness.topic("no-table").await;
    let config = json!({ "iceberg.enable": true, "iceberg.schema": { "properties": { "n": { "type": "integer" } } } });
    harness.json(Method::POST, "/v1/topics", &json!({ "name": "tabled", "config": config })).await.expect(201);
    reads(harness).await;
    errors(harness).await;
    harness.delete("/v1/topics/tabled").await.expect(204);
    harness.get(&format!("{TABLES}/tabled")).await.expect(404);
    harness.delete("/v1/topics/no-table").await.expect(204);
}

async fn reads(harness: &Harness) {
    let config = harness.get("/iceberg/v1/config?warehouse=any").await.expect(200).json();
    for endpoint in config["endpoints"].as_array().expect("a list") {
        let (method, path) = endpoint.as_str().and_then(|text| text.split_once(' ')).expect("two words");
        let path = path.replace("/{prefix}", "").replace("{namespace}", "topics").replace("{table}", "tabled");
        let request = harness.request(method.parse().expect("a method"), &format!("/iceberg{path}?pageToken=&a=1"));
        let answer = harness.send(request).await.expect(if method == "HEAD" { 204 } else { 200 });
        assert_eq!(answer.header("cache-control"), "no-store");
    }
    for (query, namespaces) in
        [("", json!([["topics"]])), ("?parent=", json!([["topics"]])), ("?parent=topics", json!([]))]
    {
        assert_eq!(harness.get(&format!("/iceberg/v1/namespaces{query}")).await.json()["namespaces"], namespaces);
    }
    assert_eq!(harness.get(TABLES).await.json()["identifiers"], json!([{ "namespace": ["topics"], "name": "tabled" }]));

    harness.json(Method::POST, "/v1/topics/tabled/values", &json!([{ "n": 1 }, { "n": "a" }])).await.expect(200);
    let mut status = json!({ "rows": 0 });
    let wait = Wait::patient();
    while status["rows"] == 0 {
        wait.pause("the table has rows").await;
        status = harness.get("/v1/topics/tabled").await.json()["table"].take();
    }
    assert_eq!([&status["rows"], &status["bad_rows"], &status["lag"]], [2, 1, 0]);
    let table = harness.get(&format!("{TABLES}/tabled?snapshots=all")).await.expect(200).json();
    assert_eq!(table["metadata-location"], status["metadata_location"]);
    assert_eq!(table["metadata"]["snapshots"][0]["summary"]["levada.offsets"], r#"{"0":2}"#);
}

async fn errors(harness: &Harness) {
    for (path, expected) in [
        ("namespaces?parent=other", "NoSuchNamespaceException"),
        ("namespaces/other", "NoSuchNamespaceException"),
        ("namespaces/tables/tables", "NoSuchNamespaceException"),
        ("namespaces/topics/tables/no-table", "NoSuchTableException"),
        ("namespaces/topics/tables/no%20name", "NoSuchTableException"),
        ("namespaces/topics%1Ftabled/tables/snapshots", "NoSuchTableException"),
        ("nothing", "NotFoundException"),
    ] {
        let path = format!("/iceberg/v1/{path}");
        assert_eq!(exception(harness.get(&path).await, 404), expected, "{path}");
        harness.send(harness.request(Method::HEAD, &path)).await.expect(404);
    }
    for (method, path, status) in
        [(Method::DELETE, "namespaces/topics/tables/tabled", 405), (Method::POST, "tables/rename", 404)]
    {
        let answer = harness.send(harness.request(method, &format!("/iceberg/v1/{path}"))).await;
        assert_eq!(exception(answer, status), "UnsupportedOperationException");
    }
}

/// Checks the errors that each operation of the catalog has. `starting` has no open engine.
pub(super) async fn rejected_by_the_gate(harness: &Harness, starting: &Harness, path: &str) {
    for (host, status) in [("a b", 400), ("rebound.example.net", 421)] {
        let answer = harness.send(harness.request(Method::GET, path).header("host", host)).await;
        assert_eq!(exception(answer, status), "BadRequestException");
    }
    let flood = (0..97).fold(harness.request(Method::GET, path), |request, n| request.header(format!("x-{n}"), "1"));
    harness.send(flood).await.expect(431);
    assert_eq!(exception(starting.get(path).await, 503), "ServiceUnavailableException");
}

fn exception(answer: Answer, status: u16) -> String {
    let error = answer.expect(status).json()["error"].take();
    assert!(error["code"] == status && error["message"] != "", "{error}");
    error["type"].as_str().expect("text").to_owned()
}
