//! Senders that nobody can change: dead letters, forms, envelopes, CloudEvents and traces.

use http::Method;
use serde_json::{Value, json};

use super::{assert_says, column, count, raw_value, topic};
use crate::harness::{Answer, Harness};
use crate::modules::put_transform;
use crate::secured::Secured;

const JSON: &str = "application/json";
const FORM: &str = "application/x-www-form-urlencoded";

async fn send(harness: &Harness, path: &str, media: &str, headers: &[(&str, &str)], body: &str) -> Answer {
    let request = harness.request(Method::POST, path).header("content-type", media).body(body.to_owned());
    harness.send(headers.iter().fold(request, |request, (name, value)| request.header(*name, *value))).await
}

async fn texts(harness: &Harness, topic: &str) -> Vec<String> {
    let mut texts = Vec::new();
    for offset in 0..count(harness, topic).await {
        texts.push(String::from_utf8(raw_value(harness, topic, 0, offset).await).expect("text"));
    }
    texts
}

#[tokio::test]
async fn an_invalid_value_of_each_format_is_a_dead_letter_with_its_bytes() {
    let harness = Harness::start(|_| {}).await;
    let large = json!({ "id": "x".repeat(100) }).to_string();
    let cases = [
        ("json", "{\"id\":1}\nBAD\r\n{\"id\":2}", "{\"id\":\"cu"),
        ("array", "{\"id\":1}\nBAD\n{\"id\":2}", "{\"id\":"),
        ("json", "{\"id\":1}\nBAD\n{\"id\":2}", "{\n  \"id\": oops\n}"),
        ("array", r#"[{"id":1},BAD,{"id":2}]"#, r#"{"id":NaN}"#),
        ("array", r#"[{"id":1},BAD,{"id":2}]"#, r#"{"other":1}"#),
        ("array", r#"[{"id":1},BAD,{"id":2}]"#, &large),
        ("csv", "id,n\n1,1\nBAD\n2,2", "3,3,3"),
        ("json&values_pointer=/a", r#"{"a":[{"id":1}]}BAD{"a":{"id":2}}"#, r#"{"b":[1]}"#),
    ];
    for (number, (format, body, bad)) in cases.into_iter().enumerate() {
        let name = format!("t{number}");
        topic(&harness, &name, 1, json!({ "max.message.bytes": 100 })).await;
        let path = format!("/v1/topics/{name}/values?on_error=dead-letter&key_pointer=/id&format={format}");
        send(&harness, &path, JSON, &[], &body.replace("BAD", bad)).await.expect(200);
        assert_eq!(column(&harness, &name, "key").await, json!(["1", "2"]), "{bad}");
        let letters = format!("{name}.dead-letter");
        assert_eq!(texts(&harness, &letters).await, [bad]);
        let described = harness.get(&format!("/v1/topics/{name}")).await.expect(200).json();
        let detail = described["rejected_writes"][0]["detail"].as_str().expect("the cause");
        let cause = detail.strip_suffix("; it is stored as a dead letter");
        assert_eq!(column(&harness, &letters, "headers").await, json!([[["error", cause], ["original_topic", name]]]));
    }
    let metrics = harness.stream(harness.request(Method::GET, "/metrics")).await.text().await.expect("text");
    assert!(metrics.contains("levada_http_rejected_writes_total{code=\"invalid-record\"} 7\n"), "{metrics}");
}

#[tokio::test]
async fn with_a_key_the_valid_records_and_the_dead_letters_are_stored_once() {
    let harness = Harness::start(|_| {}).await;
    put_transform(&harness, "v", json!({})).await;
    let body = format!("1\n{{oops}}\n\"reject this\"\n2\n\"{}\"\n\"trap\"\n3", "x".repeat(100));
    let key = [("idempotency-key", "k")];
    for (name, partitions) in [("one", 1), ("four", 4)] {
        topic(&harness, name, partitions, json!({ "validator": "module:v", "max.message.bytes": 100 })).await;
        let path = format!("/v1/topics/{name}/values?on_error=dead-letter&key_pointer=");
        let first = send(&harness, &path, JSON, &key, &body).await.expect(200);
        let again = send(&harness, &path, JSON, &key, &body).await.expect(200);
        assert_eq!((again.json(), again.header("idempotent-replayed")), (first.json(), "true"));
        assert_eq!(send(&harness, &path, JSON, &key, "1\n2\n3").await.code(), "idempotency-key-reused");
        assert_eq!((count(&harness, name).await, count(&harness, &format!("{name}.dead-letter")).await), (3, 4));
    }
}

#[tokio::test]
async fn if_a_dead_letter_cannot_be_stored_no_record_is() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "t", 1, json!({})).await;
    topic(&harness, "t.dead-letter", 1, json!({ "cleanup.policy": "compact" })).await;
    let answer = send(&harness, "/v1/topics/t/values?on_error=dead-letter", JSON, &[], "1\n{oops}").await;
    assert_says(&answer, "t.dead-letter is compacted");
    assert_eq!(count(&harness, "t").await, 0);
}

#[tokio::test]
async fn forms_and_envelopes_are_opened_on_request() {
    let harness = Harness::start(|_| {}).await;
    let form = "From=%2B15550100&Body=tea+%26+cake&a=1&a=&a=x=y&flag";
    let cases: [(&str, &str, &[&str]); 6] = [
        ("format=form", form, &[r#"{"Body":"tea & cake","From":"+15550100","a":["1","","x=y"],"flag":""}"#]),
        ("format=form&encoding=windows-1252", "name=Zo%EB", &[r#"{"name":"Zoë"}"#]),
        // Some versions of serde_json reserve this key.
        ("format=form", "$serde_json::private::RawValue=1", &[r#"{"$serde_json::private::RawValue":"1"}"#]),
        ("values_pointer=/batch", r#"{"batch":[{"n":1.50}, [2]]}"#, &[r#"{"n":1.50}"#, "[2]"]),
        ("values_pointer=/batch", r#"{"batch":[]}"#, &[]),
        ("values_pointer=/a/*/b/*", r#"{"a":[{"b":[1,2]},{"b":null},{"b":[3]}]}"#, &["1", "2", "3"]),
    ];
    for (number, (query, body, values)) in cases.into_iter().enumerate() {
        let name = format!("t{number}");
        topic(&harness, &name, 1, json!({})).await;
        send(&harness, &format!("/v1/topics/{name}/values?{query}"), FORM, &[], body).await.expect(200);
        assert_eq!(texts(&harness, &name).await, values);
    }
    for (query, body, words) in [
        ("", form, "format=form"),
        ("format=form", "name=Zo%EB", "not UTF-8"),
        ("values_pointer=/batch", r#"{"Batch":[1]}"#, "has no /batch; it has \"Batch\""),
        ("values_pointer=/batch&format=csv", "a\n1", "values_pointer is for JSON"),
    ] {
        assert_says(&send(&harness, &format!("/v1/topics/t0/values?{query}"), FORM, &[], body).await, words);
    }
}

#[tokio::test]
async fn a_binary_cloud_event_is_one_record() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "t", 1, json!({})).await;
    let events = [(JSON, r#"[{"n":1},{"n":2}]"#), ("text/plain", "a\nb"), ("application/xml", "<a/>"), (JSON, "")];
    for (media, data) in events {
        send(&harness, "/v1/topics/t/values", media, &[("ce-specversion", "1.0")], data).await.expect(200);
    }
    assert_eq!(texts(&harness, "t").await, events.map(|(_, data)| data));
    let headers = events.map(|(media, _)| json!([["content-type", media], ["ce_specversion", "1.0"]]));
    assert_eq!(column(&harness, "t", "headers").await, json!(headers));
}

#[tokio::test]
async fn each_route_stores_both_headers_of_a_trace() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "t", 1, json!({})).await;
    let long = format!("b=2,c={}", "x".repeat(600));
    let trace = [("traceparent", "00-1-2-01"), ("tracestate", "a=1"), ("tracestate", &long)];
    for (path, media, body) in [
        ("/v1/topics/t/values", JSON, "1"),
        ("/v1/topics/t/records", JSON, r#"{"records":[{"value":1}]}"#),
        ("/topics/t", "application/vnd.kafka.json.v2+json", r#"{"records":[{"value":1}]}"#),
        ("/v3/clusters/c/topics/t/records", JSON, r#"{"value":{"type":"JSON","data":1}}"#),
    ] {
        send(&harness, path, media, &trace, body).await.expect(200);
    }
    let stored = json!([["traceparent", "00-1-2-01"], ["tracestate", "a=1,b=2"]]);
    assert_eq!(column(&harness, "t", "headers").await, Value::from(vec![stored; 4]));
}

#[tokio::test]
async fn quotes_around_a_setting_and_a_long_spelling_of_a_key_are_named() {
    let harness = Harness::start(|_| {}).await;
    for config in [json!({ "retention.ms": "86400000" }), json!({ "iceberg.enable": "false" })] {
        let answer = harness.json(Method::POST, "/v1/topics", &json!({ "name": "t", "config": config })).await;
        assert_says(&answer, "remove the quotes");
    }
    topic(&harness, "t", 1, json!({})).await;
    for (id, has_note) in [("1.0", true), ("1e3", true), ("10", false), ("1.5", false), ("\"1.0\"", false)] {
        let answer =
            send(&harness, "/v1/topics/t/values?key_pointer=/id", JSON, &[], &format!("{{\"id\":{id}}}")).await;
        assert_eq!(answer.expect(200).json()["notes"].to_string().contains("two keys"), has_note, "{id}");
    }
}

#[tokio::test]
async fn only_a_reader_of_the_topic_sees_the_detail_of_a_rejected_write() {
    let broker = Secured::start(|_| {}).await;
    broker.topic("t").await;
    send(&broker, "/v1/topics/t/values", JSON, &[], "{oops}").await.expect(422);
    for (preset, has_detail) in [("produce", false), ("consume", true)] {
        broker.grant(preset, preset, "t").await;
        let described = broker.get_as(&broker.token(preset).await.secret, "/v1/topics/t").await.expect(200).json();
        let cause = &described["rejected_writes"][0];
        assert_eq!(cause["code"], "invalid-record");
        assert_eq!(cause["detail"].is_string(), has_detail, "{preset}");
    }
}
