//! Where REST Proxy has its own way. The spellings are those of Confluent's `KafkaJsonSerializer` 8.3.1.

use http::Method;
use serde_json::json;

use super::rest_proxy::{V3, start, v2, v3};
use super::{column, count};

/// A key as it is sent, and as REST Proxy stores it.
const KEYS: [(&str, &str); 5] = [
    (r#""m\u00fcller""#, r#""müller""#),
    (r#""eu\/42😀\u001f\u0008""#, r#""eu/42\uD83D\uDE00\u001F\b""#),
    ("[1.50,1e2,1e7,1e-3,1e-4,12345678.5,5e-324]", "[1.5,100.0,1.0E7,0.001,1.0E-4,1.23456785E7,4.9E-324]"),
    (
        "[-0,-0.0,1e999,true,123456789012345678901234567890]",
        r#"[0,-0.0,"Infinity",true,123456789012345678901234567890]"#,
    ),
    (r#"{"b":1,"\u0061":2,"b":3}"#, r#"{"b":3,"a":2}"#),
];

#[tokio::test]
async fn a_key_of_json_gets_confluents_bytes_unless_the_topic_is_legacy() {
    for (config, keys) in
        [(json!({}), KEYS.map(|key| key.1)), (json!({ "wire.format": "legacy" }), KEYS.map(|key| key.0))]
    {
        let harness = start(1, config).await;
        for (sent, _) in KEYS {
            v2(&harness, "/topics/t", "json", format!(r#"{{"records":[{{"key":{sent}}}]}}"#)).await.expect(200);
            v3(&harness, V3, format!(r#"{{"key":{{"type":"JSON","data":{sent}}}}}"#)).await;
        }
        assert_eq!(column(&harness, "t", "key").await, json!(keys.map(|key| [key; 2]).concat()));
    }
}

#[tokio::test]
async fn the_partition_of_a_record_comes_before_the_path_unless_the_topic_is_legacy() {
    for (format, partition) in [("confluent", 1), ("legacy", 0)] {
        let harness = start(2, json!({ "wire.format": format })).await;
        let answer = v2(&harness, "/topics/t/partitions/0", "json", json!({ "records": [{ "partition": 1 }] })).await;
        assert_eq!(answer.expect(200).json()["offsets"][0]["partition"], partition);
    }
}

#[tokio::test]
async fn avro_ignores_a_surplus_field_and_protobuf_takes_other_spellings() {
    let avro = r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int"}]}"#;
    let proto = "syntax = \"proto3\"; message R { bool a = 1; string b = 2; }";
    for (format, schema, sent, stored) in [
        ("avro", avro, json!({ "a": 1, "more": 2 }), json!({ "a": 1 })),
        ("protobuf", proto, json!({ "a": "true", "b": 5 }), json!({ "a": true, "b": "5" })),
    ] {
        let harness = start(1, json!({})).await;
        v2(&harness, "/topics/t", format, json!({ "value_schema": schema, "records": [{ "value": sent }] }))
            .await
            .expect(200);
        assert_eq!(column(&harness, "t", "value").await, json!([stored]));
    }
}

#[tokio::test]
async fn v3_takes_seconds_and_has_a_status_for_records_that_are_all_too_large() {
    let harness = start(1, json!({ "max.message.bytes": 100 })).await;
    let reports = v3(&harness, V3, r#"{"timestamp":1612552482.5} {"timestamp":1612552482500}"#).await;
    assert_eq!(reports[0]["timestamp"], "2021-02-05T19:14:42.500Z");
    assert_eq!(reports[1]["error_code"], 400);
    let large = json!({ "value": { "type": "STRING", "data": "x".repeat(200) } }).to_string();
    harness.body(Method::POST, V3, "application/json", large).await.expect(413);
    assert_eq!(count(&harness, "t").await, 1);
    let batch = harness.body(Method::POST, &format!("{V3}:batch"), "application/json", "{}").await.expect(404);
    assert!(batch.json()["message"].as_str().is_some_and(|message| message.contains("has no records:batch")));
}
