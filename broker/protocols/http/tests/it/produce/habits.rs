//! Bodies as other programs write them: they are accepted, or the problem names the cause and the remedy.

use http::Method;
use serde_json::{Value, json};

use super::{assert_says, column, count, produce, raw_value, read, topic, utf16};
use crate::harness::{Answer, Harness};

const NDJSON: &str = "application/x-ndjson";
const PATH: &str = "/v1/topics/t/records";

async fn send_lines(harness: &Harness, body: impl Into<reqwest::Body>) -> Answer {
    harness.body(Method::POST, PATH, NDJSON, body).await
}

#[tokio::test]
async fn a_byte_order_mark_and_utf16_are_read_in_json_bodies() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("sink").await;
    let encodings: [fn(&str) -> Vec<u8>; 2] = [|text| format!("\u{feff}{text}").into(), utf16];
    for (index, encode) in encodings.into_iter().enumerate() {
        let name = format!("t{index}");
        let record = json!({ "topic": name, "value": "Zoë" });
        let processor = json!({ "sources": [{ "topic": name }], "sink": { "topic": "sink" } });
        for (path, body, status) in [
            ("/v1/topics".to_owned(), json!({ "name": name }), 201),
            (format!("/v1/topics/{name}/records"), json!({ "records": [{ "value": "Zoë" }] }), 200),
            ("/v1/transactions/execute".to_owned(), json!({ "records": [record] }), 200),
        ] {
            harness.body(Method::POST, &path, "application/json", encode(&body.to_string())).await.expect(status);
        }
        assert_eq!(column(&harness, &name, "value").await, json!(["Zoë", "Zoë"]));
        let path = format!("/v1/processors/{name}");
        harness.body(Method::PUT, &path, "application/json", encode(&processor.to_string())).await.expect(201);
    }
}

#[tokio::test]
async fn ndjson_has_several_names_and_may_begin_with_a_byte_order_mark() {
    let harness = Harness::start(|_| {}).await;
    for (media, body) in
        [("application/jsonl", "\u{feff}{\"value\":1}"), ("application/ndjson", "\u{feff}\r\n{\"value\":2}")]
    {
        let answer = harness.body(Method::POST, &format!("{PATH}?results=none"), media, body).await.expect(200);
        assert_eq!(answer.json(), json!({ "done": true, "accepted": 1, "refused": 0 }));
    }
    assert_eq!(column(&harness, "t", "value").await, json!([1, 2]));
}

#[tokio::test]
async fn a_body_of_another_form_gets_the_cause_or_the_remedy() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let values = "/v1/topics/t/values";
    for (media, body, status, words) in [
        ("application/json", &b"{\"value\":1}\n{\"value\":2}\n"[..], 400, NDJSON),
        ("application/json", b"{\"id\":1}", 422, values),
        ("application/json", b"[{\"id\":1}]", 422, values),
        ("application/json", b"{\"records\":[{\"value\":NaN}]}", 400, "NaN"),
        ("application/json", b"\x1f\x8b\x08", 400, "Content-Encoding: gzip"),
        ("text/csv", b"id\n1\n", 415, values),
        (NDJSON, b"{\"id\":1}\n{\"id\":2}\n", 422, values),
        (NDJSON, b"{\"value\":NaN}\n", 422, "NaN"),
        (NDJSON, &utf16("{\"value\":1}\r\n"), 422, "UTF-16"),
    ] {
        assert_says(&harness.body(Method::POST, PATH, media, body.to_vec()).await.expect(status), words);
    }
    assert_eq!(count(&harness, "t").await, 0);
}

#[tokio::test]
async fn ndjson_of_a_known_length_is_an_error_only_if_no_line_is_stored() {
    let harness = Harness::start(|options| options.engine.auto_create_topics = Some(false)).await;
    assert_eq!(send_lines(&harness, "{\"value\":1}").await.expect(404).code(), "topic-not-found");
    harness.topic("t").await;
    let problem = send_lines(&harness, "\nx\n{\"vlaue\":1}\n").await.expect(422).json();
    assert_eq!((&problem["line"], &problem["effect"]), (&json!(2), &json!("none")));
    assert_eq!(problem["errors"][1]["pointer"], "/vlaue");

    let late = send_lines(&harness, format!("{}{{\"value\":1}}", "x\n".repeat(1_500))).await.expect(200);
    assert_eq!(late.body.split(|byte| *byte == b'\n').count(), 1_500 + 3, "each line has its result");
    assert_eq!(count(&harness, "t").await, 1);
}

#[tokio::test]
async fn the_lines_of_a_read_are_copied_to_a_topic_with_fewer_partitions() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "from", 3, json!({})).await;
    harness.topic("t").await;
    let records = json!([
        { "key": 42, "value": { "n": 1 }, "headers": [["h", null]], "timestamp": "2026-01-01T01:00:05+01:00", "partition": 2 },
        { "key_base64": "/w==", "value": null, "partition": 2 },
        { "value_text": "{\n  \"n\": 1.10\n}\n", "partition": 2 },
    ]);
    produce(&harness, "from", json!({ "records": records }).to_string()).await.expect(200);
    let request = harness.request(Method::GET, "/v1/topics/from/partitions/2/records").header("accept", NDJSON);
    send_lines(&harness, harness.send(request).await.expect(200).body).await.expect(200);

    let mut originals = read(&harness, "from", 2, "").await["records"].take();
    assert_eq!((&originals[0]["key"], &originals[0]["timestamp"]), (&json!("42"), &json!(1_767_225_605_000_u64)));
    originals.as_array_mut().expect("records").iter_mut().for_each(|record| record["partition"] = json!(0));
    assert_eq!(read(&harness, "t", 0, "").await["records"], originals);
}

#[tokio::test]
async fn raw_json_keeps_its_bytes_and_is_read_as_a_value() {
    let harness = Harness::start(|_| {}).await;
    let sent = "\u{feff}{\n  \"id\": \"o-1\"\n}\n";
    harness.body(Method::POST, "/v1/topics/t/raw", "application/json", sent).await.expect(200);
    assert_eq!(raw_value(&harness, "t", 0, 0).await, sent.as_bytes());
    let request = harness.request(Method::GET, "/v1/topics/t/partitions/0/records").header("accept", NDJSON);
    let line: Value = harness.send(request).await.expect(200).json();
    for record in [&line, &read(&harness, "t", 0, "").await["records"][0]] {
        assert_eq!((&record["value"], &record["value_text"]), (&json!({ "id": "o-1" }), &json!(sent)));
    }
}

#[tokio::test]
async fn the_attributes_of_a_binary_cloud_event_are_headers_as_in_its_kafka_binding() {
    let harness = Harness::start(|_| {}).await;
    let request = harness.request(Method::POST, "/v1/topics/t/raw").header("content-type", "application/json");
    let attributes =
        [("ce-id", "7"), ("CE-Subject", "Zo%C3%AB%2520"), ("ce-type", r#""a \"b\"""#), ("ce-share", "5%ff")];
    let request = attributes.into_iter().fold(request, |request, (name, value)| request.header(name, value));
    harness.send(request.body("{}")).await.expect(200);
    let headers = json!([
        ["content-type", "application/json"],
        ["ce_id", "7"],
        ["ce_subject", "Zoë%20"],
        ["ce_type", "a \"b\""],
        ["ce_share", "5%ff"]
    ]);
    assert_eq!(column(&harness, "t", "headers").await[0], headers);
}

#[tokio::test]
async fn a_stream_that_is_compressed_beyond_the_ratio_ends_with_the_limit() {
    let harness = Harness::start(|options| options.server.max_body_bytes = 100_000).await;
    let line = format!("{{\"value\":\"{}\"}}\n", "x".repeat(10_000));
    let packed = zstd::encode_all(line.repeat(500).as_bytes(), 1).expect("in memory");
    let allowed_lines = (100_000 + 200 * packed.len()) / line.len();
    let request = harness.request(Method::POST, &format!("{PATH}?results=none")).header("content-type", NDJSON);
    let last = harness.send(request.header("content-encoding", "zstd").body(packed)).await.expect(200).json();
    assert_eq!((&last["done"], &last["problem"]["limit"]), (&json!(false), &json!("compression ratio")));
    assert!((1..=allowed_lines as u64).contains(&count(&harness, "t").await));
}

#[tokio::test]
async fn each_time_of_a_request_may_be_a_date() {
    let harness = Harness::start(|_| {}).await;
    for time in ["2026-01-01", "2026-01-01T01:00:05+01:00"] {
        harness.body(Method::POST, &format!("/v1/topics/t/raw?timestamp={time}"), "text/plain", "x").await.expect(200);
    }
    assert_eq!(column(&harness, "t", "timestamp").await, json!([1_767_225_600_000_u64, 1_767_225_605_000_u64]));
    let date = "2026-01-01T01:00:01+01:00";
    for (path, pointer) in [
        (format!("partitions/0/records?offset=time:{date}"), "/records/0/offset"),
        (format!("records?from=time:{date}"), "/records/0/offset"),
        (format!("offsets?time={date}"), "/offsets/0/offset"),
        (format!("volume?from={date}&to=2026-01-02&buckets=1"), "/counts/0"),
    ] {
        let answer = harness.get(&format!("/v1/topics/t/{path}")).await.expect(200).json();
        assert_eq!(answer.pointer(pointer), Some(&json!(1)), "{path}");
    }
    let reset = json!({ "offsets": [{ "topic": "t", "partition": 0, "offset": format!("time:{date}") }] });
    harness.json(Method::PUT, "/v1/groups/g/offsets", &reset).await.expect(200);
    assert_eq!(harness.get("/v1/groups/g/offsets").await.json()["offsets"][0]["committed"], 1);
    assert_says(&harness.get("/v1/topics/t/offsets?time=01/02/2026").await.expect(400), "order of day and month");
}

#[tokio::test]
async fn a_valid_line_after_very_many_invalid_ones_is_stored() {
    let harness = Harness::start(|_| {}).await;
    let body = format!("{}{{\"value\":1}}\n", "x\n".repeat(12_000));
    let answer = harness.body(Method::POST, &format!("{PATH}?results=none"), NDJSON, body).await.expect(200);
    assert_eq!(answer.json(), json!({ "done": true, "accepted": 1, "refused": 12_000 }));
}
