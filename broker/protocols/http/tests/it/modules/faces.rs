//! Modules in every kind of produce request and read: the errors are the same in all of them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use http::Method;
use levada_harness::Wait;
use levada_log::NewBatch;
use serde_json::{Value, json};

use super::{module, put, put_transform, store, texts};
use crate::harness::{Answer, Harness};
use crate::produce::batches::batch;
use crate::produce::{chunked, count, topic};
use crate::ws::client::Client;

const RECORDS: &str = "/v1/topics/t/records";

async fn json_produce(harness: &Harness, texts: &[&str]) -> Answer {
    let records: Vec<_> = texts.iter().map(|text| json!({ "key": "k", "value_text": text })).collect();
    harness.json(Method::POST, RECORDS, &json!({ "records": records })).await
}

async fn raw(harness: &Harness, text: &str) -> Answer {
    harness.send(harness.request(Method::POST, "/v1/topics/t/raw?key=k").body(text.to_owned())).await
}

async fn batches(harness: &Harness, texts: &[&'static str]) -> Answer {
    let bytes = batch(NewBatch::default(), texts);
    harness.body(Method::POST, &format!("{RECORDS}?partition=0"), "application/vnd.levada.record-batch", bytes).await
}

/// The lines of the response to a stream of these values.
async fn lines(harness: &Harness, texts: &[&str]) -> Vec<Value> {
    let body: String = texts.iter().map(|text| format!("{{\"key\":\"k\",\"value_text\":\"{text}\"}}\n")).collect();
    let answer = harness.body(Method::POST, RECORDS, "application/x-ndjson", chunked(body)).await.expect(200);
    answer.body.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok()).collect()
}

async fn execute(harness: &Harness, texts: &[&str]) -> Answer {
    let records: Vec<_> = texts.iter().map(|text| json!({ "topic": "t", "key": "k", "value_text": text })).collect();
    let body = json!({ "records": records });
    harness.json(Method::POST, "/v1/transactions/execute", &body).await
}

async fn socket(client: &mut Client, texts: &[&str]) -> Value {
    let records: Vec<_> = texts.iter().map(|text| json!({ "key": "k", "value_text": text })).collect();
    client.send(json!({ "type": "produce", "id": 1, "topic": "t", "records": records })).await;
    client.next().await
}

#[tokio::test]
async fn a_validator_rejects_records_in_every_kind_of_produce_request() {
    let harness = Harness::start(|_| {}).await;
    put_transform(&harness, "v", json!({})).await;
    topic(&harness, "t", 1, json!({ "validator": "module:v" })).await;
    let mut client = Client::open(&harness).await;
    let two = ["fine", "reject this"];
    let problems = [
        (json_produce(&harness, &two).await.expect(422).json(), Some("/records/1")),
        (raw(&harness, two[1]).await.expect(422).json(), None),
        (batches(&harness, &two).await.expect(422).json(), None),
        (execute(&harness, &two).await.expect(422).json(), Some("/records/1")),
        (socket(&mut client, &two).await["problem"].clone(), Some("/records/1")),
        (lines(&harness, &two[1..]).await[0]["problem"].clone(), Some("")),
    ];
    for (problem, pointer) in problems {
        assert_eq!((&problem["code"], &problem["effect"]), (&json!("record-rejected"), &json!("none")), "{problem}");
        assert_eq!(problem["errors"][0]["pointer"].as_str(), pointer, "{problem}");
        assert!(
            problem["detail"].as_str().is_some_and(|detail| detail.contains("reject this is not for us")),
            "{problem}"
        );
    }
    assert_eq!(count(&harness, "t").await, 0);
    assert_eq!(lines(&harness, &two).await.last(), Some(&json!({ "done": true, "accepted": 1, "refused": 1 })));
    assert_eq!(count(&harness, "t").await, 1, "of a stream the others are stored");
}

#[tokio::test]
async fn a_validators_timeout_has_its_own_code_in_every_kind_of_produce_request() {
    let harness = Harness::start(|_| {}).await;
    put_transform(&harness, "v", json!({})).await;
    topic(&harness, "t", 1, json!({ "validator": "module:v" })).await;
    let mut client = Client::open(&harness).await;
    // After a time-out a retry may succeed; after a trap it fails again.
    for (value, code, retryable) in [("deadline", "module-timeout", true), ("trap", "module-failed", false)] {
        for problem in [
            json_produce(&harness, &[value]).await.expect(503).json(),
            raw(&harness, value).await.expect(503).json(),
            batches(&harness, &[value]).await.expect(503).json(),
            execute(&harness, &[value]).await.expect(503).json(),
            socket(&mut client, &[value]).await["problem"].clone(),
            lines(&harness, &[value]).await[0]["problem"].clone(),
        ] {
            let reported = (&problem["code"], &problem["retryable"], &problem["effect"], &problem["status"]);
            assert_eq!(reported, (&json!(code), &json!(retryable), &json!("none"), &json!(503)), "{problem}");
            assert!(
                problem["detail"].as_str().is_some_and(|detail| detail.contains("validator v failed")),
                "{problem}"
            );
        }
    }
    assert_eq!(count(&harness, "t").await, 0);
}

#[tokio::test]
async fn the_record_on_which_a_validator_fails_is_named() {
    let harness = Harness::start(|_| {}).await;
    put_transform(&harness, "v", json!({})).await;
    topic(&harness, "t", 1, json!({ "validator": "module:v" })).await;
    let problem = json_produce(&harness, &["a", "b", "trap", "c"]).await.expect(503).json();
    assert_eq!(problem["errors"], json!([{ "pointer": "/records/2", "detail": "it trapped" }]), "{problem}");
    assert_eq!(count(&harness, "t").await, 0, "nothing is stored");
}

#[tokio::test]
async fn a_partitioner_selects_partitions_in_every_kind_of_produce_request() {
    let harness = Harness::start(|_| {}).await;
    put(&harness, "p", module(&["partitioner"], json!({}))).await.expect(201);
    let config = json!({ "partitioner": "module:p", "partitioner.config": { "to": 2 } });
    topic(&harness, "t", 3, config).await;
    let mut client = Client::open(&harness).await;
    let placed = [
        json_produce(&harness, &["v"]).await.expect(200).json()["records"][0].clone(),
        raw(&harness, "v").await.expect(200).json(),
        execute(&harness, &["v"]).await.expect(200).json()["records"][0].clone(),
        socket(&mut client, &["v"]).await["records"][0].clone(),
        lines(&harness, &["v"]).await[0].clone(),
    ];
    assert_eq!(placed.map(|placed| placed["partition"].clone()), [2, 2, 2, 2, 2].map(Value::from));
    let described = harness.get("/v1/topics/t").await.expect(200).json();
    assert_eq!(described.get("partitioner_fallbacks"), None);
}

#[tokio::test]
async fn a_topic_shows_how_often_murmur2_replaced_its_partitioner() {
    let harness = Harness::start(|_| {}).await;
    put(&harness, "p", module(&["partitioner"], json!({}))).await.expect(201);
    topic(&harness, "t", 3, json!({ "partitioner": "module:p", "partitioner.config": { "to": 3 } })).await;
    for _ in 0..2 {
        json_produce(&harness, &["v", "w"]).await.expect(200);
    }
    assert_two_fallbacks(&harness.get("/v1/topics/t").await.expect(200).json()["partitioner_fallbacks"]);
    assert_two_fallbacks(&harness.get("/v1/topics").await.expect(200).json()["topics"][0]["partitioner_fallbacks"]);
    let metrics = harness.get("/metrics").await.expect(200).body;
    let metrics = String::from_utf8(metrics.to_vec()).expect("text");
    assert!(metrics.lines().any(|line| line == "levada_partitioner_fallbacks_total 2"), "{metrics}");
}

fn assert_two_fallbacks(reported: &Value) {
    assert_eq!(reported["count"], 2, "requests, not records: {reported}");
    let reason = reported["reason"].as_str().expect("a reason");
    assert!(reason.starts_with("module p: ") && reason.contains('3'), "{reported}");
}

/// Checks that the problem names the record on which a filter failed.
fn names(problem: &Value, code: &str, offset: u64) {
    let at = (&problem["code"], &problem["topic"], &problem["partition"], &problem["offset"]);
    assert_eq!(at, (&json!(code), &json!("t"), &json!(0), &json!(offset)), "{problem}");
}

#[tokio::test]
async fn a_filters_failed_record_is_reported_in_every_kind_of_read() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    put_transform(&harness, "f", json!({})).await;
    store(&harness, "t", &["one", "drop", "trap", "deadline", "last"]).await;
    let front = read_filtered(&harness, "partitions/0/records?offset=0").await.expect(200).json();
    assert_eq!((texts(&front["records"]), &front["next_offset"]), (vec!["one".to_owned()], &json!(2)));
    let failed = read_filtered(&harness, "partitions/0/records?offset=1&wait_ms=30000").await.expect(503).json();
    names(&failed, "module-failed", 2);
    assert_eq!(failed["next_offset"], 3);
    names(&read_filtered(&harness, "partitions/0/records?offset=3").await.expect(503).json(), "module-timeout", 3);
    let behind = read_filtered(&harness, "partitions/0/records?offset=4").await.expect(200).json();
    assert_eq!(texts(&behind["records"]), ["last"], "a client can continue after the record");

    let front = read_filtered(&harness, "records?from=earliest").await.expect(200).json();
    assert_eq!(texts(&front["records"]), ["one"]);
    let on = format!("records?from={}", front["cursor"].as_str().expect("a cursor"));
    let failed = read_filtered(&harness, &format!("{on}&wait_ms=30000")).await.expect(503).json();
    names(&failed, "module-failed", 2);
    let on = format!("records?from={}", failed["cursor"].as_str().expect("a cursor"));
    let failed = read_filtered(&harness, &on).await.expect(503).json();
    names(&failed, "module-timeout", 3);
    let on = format!("records?from={}", failed["cursor"].as_str().expect("a cursor"));
    assert_eq!(texts(&read_filtered(&harness, &on).await.expect(200).json()["records"]), ["last"]);

    let request = harness.request(Method::GET, "/v1/topics/t/records?from=earliest&filter=module:f");
    let mut stream = harness.stream(request.header("accept", "text/event-stream")).await;
    let mut text = String::new();
    while !text.contains("\"last\"") {
        text.push_str(&String::from_utf8_lossy(&stream.chunk().await.expect("a piece").expect("it continues")));
    }
    let events: Vec<_> = text.split("\n\n").filter(|event| event.contains("data: ")).collect();
    assert_eq!((events.len(), &event_data(events[0])["value_text"]), (4, &json!("one")), "{text}");
    names(&event_data(events[1]), "module-failed", 2);
    names(&event_data(events[2]), "module-timeout", 3);
    // A client that reconnects there continues after the record.
    let on = format!("records?from={}", event_field(events[2], "id: "));
    assert_eq!(texts(&read_filtered(&harness, &on).await.expect(200).json()["records"]), ["last"]);

    let mut client = Client::open(&harness).await;
    client.subscribe(json!({ "from": "earliest", "filter": "module:f" })).await;
    client.credit(10).await;
    assert_eq!(texts(&client.until("records").await["records"]), ["one"]);
    let failed = client.until("error").await["problem"].clone();
    names(&failed, "module-failed", 2);
    client.subscribe(json!({ "cursor": failed["cursor"], "filter": "module:f" })).await;
    client.credit(10).await;
    let failed = client.until("error").await["problem"].clone();
    names(&failed, "module-timeout", 3);
    client.subscribe(json!({ "cursor": failed["cursor"], "filter": "module:f" })).await;
    client.credit(10).await;
    assert_eq!(texts(&client.until("records").await["records"]), ["last"]);
}

async fn read_filtered(harness: &Harness, query: &str) -> Answer {
    harness.get(&format!("/v1/topics/t/{query}&filter=module:f")).await
}

fn event_field(event: &str, name: &str) -> String {
    event.lines().find_map(|line| line.strip_prefix(name)).expect(name).to_owned()
}

fn event_data(event: &str) -> Value {
    serde_json::from_str::<Value>(&event_field(event, "data: ")).expect("JSON")
}

#[tokio::test]
async fn a_record_that_is_too_large_for_a_module_stops_no_reader() {
    let harness = Harness::start(|_| {}).await;
    put_transform(&harness, "f", json!({})).await;
    topic(&harness, "judged", 1, json!({ "validator": "module:f" })).await;
    let records = json!({ "records": [{ "value_text": "fine" }, { "value_text": "a huge record" }] });
    let refused = harness.json(Method::POST, "/v1/topics/judged/records", &records).await.expect(413).json();
    assert_eq!((&refused["code"], &refused["retryable"]), (&json!("record-too-large"), &json!(false)));
    assert_eq!((&refused["limit"], &refused["limit_value"]), (&json!("bytes per module call"), &json!(1)));
    assert_eq!(refused["errors"][0]["pointer"], "/records/1", "{refused}");

    harness.topic("t").await;
    store(&harness, "t", &["huge", "last"]).await;
    let failed = harness.get("/v1/topics/t/records?from=earliest&filter=module:f").await.expect(503);
    assert_eq!(failed.header("retry-after"), "", "it will not pass");
    let failed = failed.json();
    names(&failed, "module-failed", 0);
    assert_eq!(failed["retryable"], false);
    let on = format!("/v1/topics/t/records?from={}&filter=module:f", failed["cursor"].as_str().expect("a cursor"));
    assert_eq!(texts(&harness.get(&on).await.expect(200).json()["records"]), ["last"]);
}

#[tokio::test]
async fn a_broker_without_modules_rejects_records_for_a_topic_with_a_validator() {
    let harness = Harness::start(|_| {}).await;
    put_transform(&harness, "v", json!({})).await;
    topic(&harness, "t", 1, json!({ "validator": "module:v" })).await;
    let harness = harness.restart_with(|_| {}, Ok).await;
    let refused = json_produce(&harness, &["a"]).await.expect(409).json();
    assert_eq!((&refused["code"], &refused["retryable"]), (&json!("modules-off"), &json!(false)));
}

#[tokio::test]
async fn a_subscription_delivers_all_records_before_one_on_which_its_filter_fails() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    put_transform(&harness, "f", json!({})).await;
    let before = ["a", "b", "c", "d"];
    store(&harness, "t", &before).await;
    store(&harness, "t", &["trap"]).await;
    let mut client = Client::open(&harness).await;
    client.subscribe(json!({ "from": "earliest", "filter": "module:f" })).await;
    let mut first = 0;
    for text in before {
        client.credit(1).await;
        assert_eq!(texts(&client.until("records").await["records"]), [text]);
        match text {
            "a" => first = call_count(&harness),
            // It reads further records while half of them are sent.
            "c" => {
                Wait::busy().until("the module is called again", async || call_count(&harness) != first).await;
            }
            _ => {}
        }
    }
    names(&client.until("error").await["problem"], "module-failed", 4);
}

fn call_count(harness: &Harness) -> usize {
    harness.modules.0.calls.lock().len()
}

#[tokio::test]
async fn streams_wait_if_too_many_filters_are_running() {
    let harness = Harness::start(|options| options.server.sse_heartbeat = Duration::from_millis(1)).await;
    harness.topic("t").await;
    put_transform(&harness, "f", json!({})).await;
    let request = harness.request(Method::GET, "/v1/topics/t/records?from=earliest&filter=module:f");
    let mut stream = harness.stream(request.header("accept", "text/event-stream")).await;
    let mut client = Client::open(&harness).await;
    client.subscribe(json!({ "from": "earliest", "filter": "module:f" })).await;
    client.credit(10).await;
    harness.modules.0.busy.store(true, Ordering::SeqCst);
    store(&harness, "t", &["one"]).await;
    let refused = harness.get("/v1/topics/t/partitions/0/records?filter=module:f").await.expect(503);
    assert_eq!(refused.code(), "overloaded", "a read without a wait fails");
    let mut text = String::new();
    while text.matches("heartbeat").count() < 3 {
        text.push_str(&String::from_utf8_lossy(&stream.chunk().await.expect("a piece").expect("it continues")));
    }
    harness.modules.0.busy.store(false, Ordering::SeqCst);
    while !text.contains("\"one\"") {
        text.push_str(&String::from_utf8_lossy(&stream.chunk().await.expect("a piece").expect("it continues")));
    }
    assert!(!text.contains("event: problem"), "{text}");
    assert_eq!(texts(&client.until("records").await["records"]), ["one"]);
}
