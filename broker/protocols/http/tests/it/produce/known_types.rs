//! `POST …/values` with what the broker knows: the fields of a schema, curl's habits, and the bytes of a signed body.

use http::Method;
use serde_json::json;

use super::{assert_says, column, raw_value, topic};
use crate::harness::{Answer, Harness};

const AVRO: &str = r#"{"type":"record","name":"R","fields":[
    {"name":"id","type":"long"},{"name":"zip","type":"string"},{"name":"n","type":"int","default":0}]}"#;
const PROTO: &str = "syntax = \"proto3\"; message R { int64 id = 1; string zip = 2; int32 n = 3; }";
const JSON_SCHEMA: &str = r#"{"type":"object","required":["id","zip"],"additionalProperties":false,
    "properties":{"id":{"type":"integer"},"zip":{"type":"string"},"n":{"type":"integer"}}}"#;

async fn post(harness: &Harness, path: &str, media: &str, body: &str) -> Answer {
    harness.body(Method::POST, path, media, body.to_owned()).await
}

#[tokio::test]
async fn the_fields_of_a_schema_give_the_types_of_cells_in_each_language() {
    let harness = Harness::start(|_| {}).await;
    for (kind, schema, config, query) in [
        ("AVRO", AVRO, json!({ "schema.required": "value" }), ""),
        ("PROTOBUF", PROTO, json!({}), "?value_schema=latest"),
        ("JSON", JSON_SCHEMA, json!({}), "?value_schema=3"),
    ] {
        topic(&harness, kind, 1, config).await;
        let body = json!({ "schemaType": kind, "schema": schema }).to_string();
        post(&harness, &format!("/subjects/{kind}-value/versions"), "application/json", &body).await.expect(200);
        let table = "ID,Zip,n\n1,01067,\n002,10115,5\n9007199254740993,,\n";
        post(&harness, &format!("/v1/topics/{kind}/values{query}"), "text/csv", table).await.expect(200);
        let values = column(&harness, kind, "value").await;
        let found = [0, 1, 2].map(|row| json!([values[row]["id"], values[row]["zip"]]));
        assert_eq!(json!(found), json!([[1, "01067"], [2, "10115"], [9_007_199_254_740_993_u64, ""]]), "{kind}");
    }
}

#[tokio::test]
async fn maps_unions_and_json_names_type_cells_too_and_a_legacy_topic_keeps_its_names_and_keys() {
    let harness = Harness::start(|_| {}).await;
    let union = r#"{"type":"record","name":"R","fields":[{"name":"a","type":["long","string"]},{"name":"b","type":["long","string"]}]}"#;
    let open = r#"{"properties":{"a":{"type":"integer"}},"additionalProperties":{"type":"string"}}"#;
    let named = r#"syntax = "proto3"; message R { int32 a = 1; string c = 2 [json_name = "b"]; }"#;
    for (index, (kind, schema, format, table, key, value)) in [
        (
            "AVRO",
            r#"{"type":"map","values":"string"}"#,
            "confluent",
            "a,b\n1,true",
            "1",
            json!({ "a": "1", "b": "true" }),
        ),
        ("AVRO", union, "confluent", "a,b\n1,1.50", "1", json!({ "a": 1, "b": "1.50" })),
        ("JSON", open, "confluent", "A,b\n007,1", "7", json!({ "a": 7, "b": "1" })),
        ("JSON", open, "legacy", "A,b\n007,1", "007", json!({ "A": "007", "b": "1" })),
        ("PROTOBUF", named, "confluent", "a,b\n007,1", "7", json!({ "a": 7, "c": "1" })),
        ("PROTOBUF", named, "legacy", "a,b\n007,1", "007", json!({ "a": 7, "c": "1" })),
    ]
    .into_iter()
    .enumerate()
    {
        let name = &format!("t{index}");
        topic(&harness, name, 1, json!({ "schema.required": "value", "wire.format": format })).await;
        let body = json!({ "schemaType": kind, "schema": schema }).to_string();
        post(&harness, &format!("/subjects/{name}-value/versions"), "application/json", &body).await.expect(200);
        post(&harness, &format!("/v1/topics/{name}/values?key_pointer=/{}", &table[..1]), "text/csv", table)
            .await
            .expect(200);
        assert_eq!(
            [column(&harness, name, "key").await, column(&harness, name, "value").await],
            [json!([key]), json!([value])]
        );
    }
}

#[tokio::test]
async fn a_table_without_line_breaks_is_told_how_curl_keeps_them() {
    let harness = Harness::start(|_| {}).await;
    for (query, media, body) in [
        ("", "text/csv", "id,zip1,010672,10115"),
        ("", "text/csv", "name,cityAda,Rome"),
        ("?columns=id,zip", "text/csv", "1,010672,10115"),
        ("", "application/x-www-form-urlencoded", "id,zip1,010672,10115"),
    ] {
        assert_says(
            &post(&harness, &format!("/v1/topics/t/values{query}"), media, body).await.expect(422),
            "--data-binary",
        );
    }
    let joined = post(&harness, "/v1/topics/t/records", "application/x-ndjson", r#"{"value":1}{"value":2}"#).await;
    assert!(String::from_utf8_lossy(&joined.body).contains("--data-binary"));
}

#[tokio::test]
async fn a_signed_body_keeps_its_bytes_and_its_signature_at_both_doors() {
    let harness = Harness::start(|_| {}).await;
    let body = "{\n  \"id\": \"evt_1\"\n}\n";
    for (name, door) in
        [("a", "values?format=whole&key_pointer=/id"), ("b", "values?format=whole&key=evt_1"), ("c", "raw?key=evt_1")]
    {
        let request = harness.request(Method::POST, &format!("/v1/topics/{name}/{door}&keep_headers=Stripe-Signature"));
        assert_eq!(harness.stream(request.header("stripe-signature", "t=1").body(body)).await.status(), 200, "{door}");
        assert_eq!(raw_value(&harness, name, 0, 0).await, body.as_bytes());
        assert_eq!(column(&harness, name, "key").await, json!(["evt_1"]));
        assert!(column(&harness, name, "headers").await.to_string().contains("t=1"), "{door}");
    }
}
