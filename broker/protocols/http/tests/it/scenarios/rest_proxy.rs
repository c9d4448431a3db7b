//! REST Proxy: each status of its operations.

use std::sync::Arc;

use http::Method;
use serde_json::json;

use crate::harness::Harness;

const AVRO: &str = "application/vnd.kafka.avro.v2+json";

pub(crate) async fn run(harness: &Harness) {
    let contract = Arc::clone(&harness.contract);
    let harness = Harness::start_under(contract, |options| options.engine.auto_create_topics = Some(false)).await;
    harness.topic("proxied").await;
    for end in ["", "/partitions/0"] {
        for (topic, schema, status, code) in [
            ("proxied", r#""int""#, 200, None),
            ("proxied", r#""string""#, 409, Some(409)),
            ("proxied", "int", 422, Some(42205)),
            ("not-proxied", r#""int""#, 404, Some(40401)),
        ] {
            let body = json!({ "value_schema": schema, "records": [{ "value": 1 }] }).to_string();
            let answer = harness.body(Method::POST, &format!("/topics/{topic}{end}"), AVRO, body).await.expect(status);
            assert_eq!(answer.json()["error_code"].as_u64(), code);
        }
        let request = harness.request(Method::POST, &format!("/topics/proxied{end}")).header("content-type", AVRO);
        let body = json!({ "value_schema": r#""int""#, "records": [{ "value": 1 }] }).to_string();
        harness.send(request.header("expected-offset", 0).body(body)).await.expect(412);
    }
    let clusters = harness.get("/v3/clusters").await.expect(200).json();
    assert_eq!(harness.get("/kafka/v3/clusters").await.expect(200).json(), clusters);
    let id = clusters["data"][0]["cluster_id"].as_str().expect("an id");
    assert_eq!(harness.get("/v1/cluster").await.json()["cluster_id"], id);
    let object = r#"{"key":{"type":"STRING","data":"a"},"value":{"data":1}}"#;
    for (topic, body, status, code) in [
        ("proxied", object, 200, 200),
        ("proxied", "{\"a\":1}", 200, 400),
        ("not-proxied", "{}", 404, 40403),
        ("proxied", "", 422, 422),
    ] {
        let path = format!("/v3/clusters/{id}/topics/{topic}/records");
        assert_eq!(
            harness.body(Method::POST, &path, "application/json", body).await.expect(status).json()["error_code"],
            code
        );
    }
}
