//! REST Proxy's produce calls. The bodies and codes are those of its API reference.

use bytes::Bytes;
use http::Method;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::ndjson::{ResponseLines, body, lines};
use super::{chunked, column, count, raw_value, topic, utf16};
use crate::harness::{Answer, Harness};
use crate::secured::Secured;

pub(super) const V3: &str = "/v3/clusters/old/topics/t/records";
const USER: &str = r#"{"type":"record","name":"User","namespace":"shop","fields":[
    {"name":"name","type":["null","string"]},{"name":"photo","type":"bytes","default":""}]}"#;
const PROTO: &str = "syntax = \"proto3\"; package shop; message Item { int32 n = 1; }";
const COUNTED: &str = r#"{"title":"Counted","type":"object","properties":{"n":{"type":"integer"}}}"#;

pub(super) async fn start(partitions: u32, config: Value) -> Harness {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "t", partitions, config).await;
    harness
}

pub(super) async fn v2(harness: &Harness, path: &str, format: &str, body: impl ToString) -> Answer {
    harness.body(Method::POST, path, &format!("application/vnd.kafka.{format}.v2+json"), body.to_string()).await
}

/// The lines of a response with status 200.
pub(super) async fn v3(harness: &Harness, path: &str, body: impl Into<reqwest::Body>) -> Vec<Value> {
    let request = harness.request(Method::POST, path).header("content-type", "application/json");
    let response = harness.stream(request.body(body)).await;
    assert_eq!(response.status(), 200);
    lines(&response.bytes().await.expect("a whole body"))
}

fn concatenated(objects: &[Value]) -> String {
    objects.iter().map(|object| format!("{object:#}")).collect()
}

#[track_caller]
fn assert_error(error: &Value, code: u32, words: &str) {
    let has_words = error["message"].as_str().is_some_and(|message| message.contains(words));
    assert!(error["error_code"] == code && has_words, "expected {code} with {words:?}: {error}");
}

#[tokio::test]
async fn v2_stores_binary_and_json_as_rest_proxy_does() {
    let harness = start(2, json!({})).await;
    let records = json!({ "records": [{ "key": "a2V5", "value": "/wA", "partition": 1 }, { "partition": "0" }] });
    let answer = v2(&harness, "/topics/t", "binary", records).await.expect(200);
    assert_eq!(answer.header("content-type"), "application/vnd.kafka.v2+json");
    let offsets =
        [1, 0].map(|partition| json!({ "partition": partition, "offset": 0, "error_code": null, "error": null }));
    assert_eq!(answer.json(), json!({ "offsets": offsets, "key_schema_id": null, "value_schema_id": null }));
    assert_eq!(raw_value(&harness, "t", 1, 0).await, [0xff, 0]);

    let text = r#"{"records": [{"key": "k", "value": {"n": 1.10, "s": "a b"}}]}"#;
    let media = "application/vnd.kafka.json.v2+json; charset=utf-8";
    harness.body(Method::POST, "/topics/t/partitions/0?any=1", media, utf16(text)).await.expect(200);
    assert_eq!(column(&harness, "t", "key").await, json!([null, "\"k\""]));
    assert_eq!(raw_value(&harness, "t", 0, 1).await, br#"{"n":1.10,"s":"a b"}"#);
}

#[tokio::test]
async fn a_json_string_is_no_second_key_of_a_declared_table() {
    let harness = start(1, json!({ "cleanup.policy": "compact" })).await;
    let row = json!({ "records": [{ "key": 7, "value": { "n": 1 } }, { "key": "alice", "value": { "n": 1 } }] });
    let objects = ["JSON", "STRING"].map(
        |kind| json!({ "key": { "type": kind, "data": "alice" }, "value": { "type": "JSON", "data": { "n": 2 } } }),
    );
    for (format, is_rejected) in [("TEXT", true), ("KAFKA", true), ("DELIMITED", true), ("JSON", false)] {
        let sql = format!("CREATE TABLE t (id STRING PRIMARY KEY, n INT) WITH (KEY_FORMAT='{format}')");
        harness.json(Method::POST, "/v1/sql", &json!({ "sql": sql })).await.expect(200);
        let answer = v2(&harness, "/topics/t", "json", &row).await;
        let reports = v3(&harness, V3, concatenated(&objects)).await;
        if is_rejected {
            assert_error(&answer.expect(422).json(), 422, "/records/1/key: a JSON string keeps its quotes");
            assert_error(&reports[0], 400, "KEY_FORMAT='JSON'");
            v2(&harness, "/topics/t", "json", json!({ "records": [{ "key": "bob" }] })).await.expect(200);
        } else {
            answer.expect(200);
        }
        assert_eq!(reports[1]["error_code"], 200);
        harness.json(Method::POST, "/v1/sql", &json!({ "sql": "DROP TABLE t" })).await.expect(200);
    }
    let keys = column(&harness, "t", "key").await;
    assert_eq!(keys.as_array().expect("a list")[..6], ["alice", "\"bob\""].repeat(3));
}

#[tokio::test]
async fn v2_registers_a_schema_and_encodes_with_it_in_each_language() {
    let harness = start(1, json!({})).await;
    let records =
        json!([{ "key": 3, "value": { "name": { "string": "a" }, "photo": "ÿ" } }, { "value": { "name": "b" } }, {}]);
    let sent = json!({ "key_schema": r#""int""#, "value_schema": USER, "records": records });
    let answer = v2(&harness, "/topics/t", "avro", sent).await.expect(200).json();
    assert_eq!([&answer["key_schema_id"], &answer["value_schema_id"]], [1, 2]);
    assert_eq!(raw_value(&harness, "t", 0, 0).await, b"\0\0\0\0\x02\x02\x02a\x02\xff");
    let by_id = json!({ "value_schema_id": "2", "records": [{ "value": { "name": null } }] });
    v2(&harness, "/topics/t", "avro", by_id).await.expect(200);
    let values =
        json!([{ "name": "a", "photo": "/w==" }, { "name": "b", "photo": "" }, null, { "name": null, "photo": "" }]);
    assert_eq!(column(&harness, "t", "value").await, values);

    for (format, schema, stored) in
        [("protobuf", PROTO, &b"\0\0\0\0\x03\0\x08\x07"[..]), ("jsonschema", COUNTED, b"\0\0\0\0\x04{\"n\":7}")]
    {
        harness.topic(format).await;
        let sent = json!({ "value_schema": schema, "records": [{ "value": { "n": 7 } }] });
        v2(&harness, &format!("/topics/{format}"), format, format!("{sent:#}")).await.expect(200);
        assert_eq!(raw_value(&harness, format, 0, 0).await, stored);
    }
}

#[tokio::test]
async fn v2_rejects_a_whole_body_with_confluents_code_and_the_cause() {
    let harness = start(1, json!({})).await;
    let good = json!({ "value": { "name": null } });
    let too_many = format!("{{\"records\":[{}{{}}]}}", "{},".repeat(levada_model::limits::REQUEST_RECORDS_MAX));
    for (format, sent, status, code, words) in [
        (
            "avro",
            json!({ "value_schema": USER, "records": [good, { "value": { "nmae": "a" } }] }),
            422,
            42203,
            "/records/1",
        ),
        ("avro", json!({ "value_schema": USER, "records": [{ "key": 1 }] }), 422, 42201, "key_schema_id"),
        ("avro", json!({ "records": [good] }), 422, 42202, "value_schema_id"),
        ("avro", json!({ "value_schema": "{", "records": [good] }), 422, 42205, "the schema of the value"),
        ("avro", json!({ "value_schema": r#""int""#, "records": [{ "value": 1 }] }), 409, 409, "t-value"),
        ("avro", json!({ "value_schema_id": 9, "records": [good] }), 422, 422, "9"),
        ("protobuf", json!({ "value_schema_id": 1, "records": [good] }), 422, 42205, "AVRO"),
        (
            "binary",
            json!({ "records": [{}, { "value": "a b" }] }),
            422,
            422,
            "/records/1/value: expected a string in base64",
        ),
        ("json", json!({ "records": [{}, { "partition": 1 }] }), 404, 40402, "partition"),
        ("json", json!({ "records": [{ "headers": [] }] }), 422, 422, "headers"),
        ("json", json!({ "records": [] }), 422, 422, "record"),
        ("xml", json!({}), 415, 415, "application/vnd.kafka.avro.v2+json"),
    ] {
        assert_error(&v2(&harness, "/topics/t", format, sent).await.expect(status).json(), code, words);
    }
    assert_error(&v2(&harness, "/topics/t", "json", "{\"records\":[").await.expect(400).json(), 400, "not JSON");
    assert_error(&v2(&harness, "/topics/t", "json", too_many).await.expect(413).json(), 413, "at most");
    assert_eq!(count(&harness, "t").await, 0);
}

#[tokio::test]
async fn v3_reports_each_object_in_order_and_rejects_invalid_ones_alone() {
    let harness = start(1, json!({})).await;
    let whole = json!({
        "partition_id": 0,
        "headers": [{ "name": "a", "value": "eA==" }, { "name": "b" }],
        "key": { "type": "BINARY", "data": "Zm9v" },
        "value": { "type": "JSON", "data": { "s": "}{" } },
        "timestamp": "2021-02-05T20:14:42.5+01:00",
    });
    let invalid = [
        (json!({ "value": { "type": "BINARY", "data": 1 } }), 400, "/value/data"),
        (json!({ "value": { "type": "JSON", "schema_id": 1, "data": 1 } }), 400, "no schema"),
        (json!({ "value": { "schema": USER, "data": 1 } }), 400, "/value/type"),
        (json!({ "value": { "schema_id": 1, "schema_version": 1 } }), 400, "only one"),
        (json!({ "value": { "data": 1 } }), 400, "t-value"),
        (json!({ "vlaue": {} }), 400, "vlaue"),
        (json!({ "timestamp": "soon" }), 400, "/timestamp"),
        (json!({ "partition_id": 1 }), 40402, "partition"),
        (json!([{}]), 400, "object"),
    ];
    let mut objects = vec![whole];
    objects.extend(invalid.iter().map(|(object, ..)| object.clone()));
    objects.push(json!({ "value": { "type": "STRING", "data": "grüße" } }));
    let reports = v3(&harness, &format!("/kafka{V3}"), format!("\u{feff}{}\r\n", concatenated(&objects))).await;
    assert_eq!(reports.len(), objects.len());
    let first = json!({
        "error_code": 200, "cluster_id": "old", "topic_name": "t", "partition_id": 0, "offset": 0,
        "timestamp": "2021-02-05T19:14:42.500Z",
        "key": { "type": "BINARY", "size": 3 }, "value": { "type": "JSON", "size": 10 },
    });
    assert_eq!(reports[0], first);
    invalid.iter().zip(&reports[1..]).for_each(|((_, code, words), report)| assert_error(report, *code, words));
    assert_eq!(reports[objects.len() - 1]["value"], json!({ "type": "STRING", "size": 7 }));
    assert_eq!(column(&harness, "t", "headers").await[0], json!([["a", "x"], ["b", null]]));
    assert_eq!(raw_value(&harness, "t", 0, 1).await, "grüße".as_bytes());
}

#[tokio::test]
async fn v3_selects_a_schema_in_each_way() {
    let harness = start(1, json!({ "schema.decode": "any" })).await;
    let data = json!({ "name": "a" });
    let counted = json!({ "n": 1 });
    let second = USER.replace(r#""default":"""#, r#""default":"x""#);
    let cases = [
        (json!({ "type": "AVRO", "schema": USER, "data": data }), json!(["AVRO", "t-value", 1, 1, 9])),
        (json!({ "data": data }), json!(["AVRO", "t-value", 1, 1, 9])),
        (json!({ "type": "AVRO", "schema": second, "data": data }), json!(["AVRO", "t-value", 2, 2, 10])),
        (json!({ "data": data }), json!(["AVRO", "t-value", 2, 2, 10])),
        (json!({ "schema_version": 1, "data": data }), json!(["AVRO", "t-value", 1, 1, 9])),
        (json!({ "schema_id": 1, "data": data }), json!(["AVRO", "t-value", 1, 1, 9])),
        (
            json!({ "type": "AVRO", "subject_name_strategy": "RECORD_NAME", "schema": second, "data": data }),
            json!(["AVRO", "shop.User", 2, 1, 10]),
        ),
        (
            json!({ "subject_name_strategy": "RECORD_NAME", "schema_id": 2, "data": data }),
            json!(["AVRO", "shop.User", 2, 1, 10]),
        ),
        (
            json!({ "type": "PROTOBUF", "subject_name_strategy": "TOPIC_RECORD_NAME", "schema": PROTO, "data": counted }),
            json!(["PROTOBUF", "t-shop.Item", 3, 1, 8]),
        ),
        (
            json!({ "type": "JSONSCHEMA", "subject_name_strategy": "RECORD_NAME", "schema": COUNTED, "data": counted }),
            json!(["JSONSCHEMA", "Counted", 4, 1, 12]),
        ),
        (json!({ "subject": "Counted", "data": counted }), json!(["JSONSCHEMA", "Counted", 4, 1, 12])),
    ];
    let mut objects: Vec<_> = cases.iter().map(|(value, _)| json!({ "value": value })).collect();
    objects.insert(0, json!({ "key": { "type": "AVRO", "schema": "{", "data": 1 } }));
    objects
        .extend([json!({ "value": { "data": { "name": 1 } } }), json!({ "value": { "schema_id": 1, "data": null } })]);
    let reports = v3(&harness, V3, concatenated(&objects)).await;
    assert_error(&reports[0], 42205, "the schema of the key");
    for ((sent, expected), report) in cases.iter().zip(&reports[1..]) {
        let found = ["type", "subject", "schema_id", "schema_version", "size"].map(|name| &report["value"][name]);
        assert_eq!(json!(found), *expected, "{sent}: {report}");
    }
    assert_error(&reports[cases.len() + 1], 400, "name");
    assert_eq!(column(&harness, "t", "value_schema_id").await, json!([1, 1, 2, 2, 1, 1, 2, 2, 3, 4, 4, null]));
}

#[tokio::test]
async fn a_topic_that_requires_a_schema_checks_all_formats() {
    let harness = start(1, json!({ "schema.required": "value" })).await;
    harness.json(Method::POST, "/subjects/t-value/versions", &json!({ "schema": USER })).await.expect(200);
    let values = [
        ("JSON", json!({ "name": "a" })),
        ("STRING", json!("a")),
        ("BINARY", json!("AAAAAAEJ")),
        ("BINARY", json!("AAAAAAEAAA==")),
    ];
    let objects = values.map(|(format, data)| json!({ "value": { "type": format, "data": data } }));
    let reports = v3(&harness, V3, concatenated(&objects)).await;
    assert_eq!(reports.iter().map(|report| &report["error_code"]).collect::<Vec<_>>(), [200, 400, 400, 200]);
    assert_eq!(reports[0]["value"]["size"], 9);
}

#[tokio::test]
async fn v3_answers_each_object_before_the_next_one_comes_and_ends_with_its_login() {
    let broker = Secured::start(|_| {}).await;
    broker.topic("t").await;
    let token = broker.token("a").await;
    broker.grant("a", "produce", "t").await;
    let (pieces, received) = mpsc::channel(1);
    let request = broker.request_without_login(Method::POST, V3).basic_auth("key", Some(&token.secret));
    let response = broker.stream(request.header("content-type", "application/json").body(body(received))).await;
    let mut reports = ResponseLines { response, read: Vec::new() };
    for offset in 0..3 {
        for piece in [r#"{"value":{"type":"STRING","data":"\"#, r#""}"}"#, "}"] {
            pieces.send(Bytes::from_static(piece.as_bytes())).await.expect("the body is open");
        }
        assert_eq!(reports.next().await.expect("a line")["offset"], offset);
    }
    broker.delete(&format!("/v1/tokens/{}", token.id)).await.expect(204);
    assert_eq!(reports.next().await.expect("a line")["error_code"], 401);
    assert_eq!(reports.next().await, None);
}

#[tokio::test]
async fn v3_ends_at_text_that_is_not_json_and_continues_after_an_object_that_is_too_large() {
    let harness = Harness::start(|options| {
        options.server.max_body_bytes = 100;
        options.engine.auto_create_topics = Some(false);
    })
    .await;
    harness.topic("t").await;
    let large = json!({ "value": { "type": "STRING", "data": "}".repeat(100) } });
    let reports = v3(&harness, V3, chunked(format!("{{}}{large}{{}}{{\"key\":}}{{}}"))).await;
    assert_eq!(reports.iter().map(|report| &report["error_code"]).collect::<Vec<_>>(), [200, 413, 200, 400]);
    assert_error(&reports[3], 400, "the rest of the body is ignored");
    assert_error(&v3(&harness, V3, "{}{\"key\"").await[1], 400, "not JSON");
    assert_error(&v3(&harness, V3, chunked(" ")).await[0], 422, "empty");
    assert_error(&v3(&harness, "/v3/clusters/a/topics/none/records", chunked("{}")).await[0], 40403, "none");
    assert_eq!(count(&harness, "t").await, 3);
}

#[tokio::test]
async fn the_bytes_of_both_versions_count_against_the_quota() {
    let broker = Secured::start(|_| {}).await;
    broker.topic("t").await;
    broker.grant("everyone", "produce", "t").await;
    broker.json(Method::PATCH, "/v1/quotas/everyone", &json!({ "bytes_in_per_second": 1024 })).await.expect(200);
    let media = "application/vnd.kafka.json.v2+json";
    let data = "x".repeat(5_000);
    for (user, path, sent) in [
        ("a", "/topics/t", json!({ "records": [{ "value": data }] })),
        ("b", V3, json!({ "value": { "type": "STRING", "data": data } })),
    ] {
        let token = broker.token(user).await.secret;
        let request = broker.request_as(&token, Method::POST, path).header("content-type", media);
        assert_eq!(broker.stream(request.body(sent.to_string())).await.status(), 200);
        let request = broker.request_as(&token, Method::POST, "/topics/t").header("content-type", media);
        let answer = broker.send(request.body(r#"{"records":[{}]}"#)).await.expect(429);
        assert!(!answer.header("retry-after").is_empty());
        assert_error(&answer.json(), 429, "bytes_in_per_second");
    }
}

#[tokio::test]
async fn the_other_routes_say_what_to_use_instead() {
    let harness = start(1, json!({})).await;
    for (method, path, status) in [
        (Method::GET, "/topics", 404),
        (Method::GET, "/topics/t", 405),
        (Method::POST, "/consumers/group", 404),
        (Method::GET, "/brokers", 404),
        (Method::POST, "/kafka/v3/clusters/a/topics", 404),
    ] {
        let answer = harness.send(harness.request(method, path)).await.expect(status);
        assert_error(&answer.json(), status.into(), "only the calls that produce");
    }
    harness.get("/ui/topics/t").await.expect(200);
}
