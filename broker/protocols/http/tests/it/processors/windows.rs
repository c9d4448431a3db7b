//! Processors with state: their rows, queries, logs and dry runs.

use http::Method;
use levada_extension::{Reaction, Update};
use levada_fake_host::stateful_fn;
use levada_harness::Wait;
use levada_model::Timestamp;
use serde_json::{Value, json};

use super::{document, put};
use crate::harness::Harness;

/// A document that counts from `in` to `out` in windows of 10 ms. The fields of `more` replace others, and null removes
/// one.
pub(crate) fn counting(more: Value) -> Value {
    let mut document = document("in", "out", json!([]));
    document["window"] = json!({ "tumbling": { "size_ms": 10, "grace_ms": 0 } });
    document["aggregate"] = json!({ "count": {} });
    let fields = document.as_object_mut().expect("an object");
    fields.extend(more.as_object().expect("an object").clone());
    fields.retain(|_, value| !value.is_null());
    document
}

/// A broker with the topics `in` and `out`.
pub(super) async fn start() -> Harness {
    let harness = Harness::start(|_| {}).await;
    harness.topic("in").await;
    harness.topic("out").await;
    harness
}

/// Stores records that are written as `KEY@TIME` or `KEY@TIME=VALUE`, with spaces between them.
pub(crate) async fn produce(harness: &Harness, topic: &str, records: &str) {
    let records = records.split_whitespace().map(|record| {
        let (head, value) = record.split_once('=').unwrap_or((record, "{}"));
        let (key, time) = head.split_once('@').expect("a time");
        json!({ "key": key, "timestamp": time.parse::<u64>().expect("a time"), "value_text": value })
    });
    let body = json!({ "records": records.collect::<Vec<_>>() });
    harness.json(Method::POST, &format!("/v1/topics/{topic}/records"), &body).await.expect(200);
}

/// Repeats a request until its response meets a condition.
pub(crate) async fn get_until(harness: &Harness, path: &str, is_done: impl Fn(&Value) -> bool) -> Value {
    let wait = Wait::patient();
    loop {
        let response = harness.get(path).await.json();
        if is_done(&response) {
            return response;
        }
        wait.pause(&format!("{path} has changed: {response}")).await;
    }
}

/// The first task of a processor, after it has committed this position.
pub(crate) async fn task_at(harness: &Harness, name: &str, position: u64) -> Value {
    let path = format!("/v1/processors/{name}");
    get_until(harness, &path, |processor| processor["tasks"][0]["position"] == position).await["tasks"][0].take()
}

/// One field of each record of `out`, after it has this number of records.
pub(super) async fn sink(harness: &Harness, count: usize, pointer: &str) -> Value {
    let read = get_until(harness, "/v1/topics/out/partitions/0/records", |read| read["records"][count - 1].is_object());
    column(&read.await["records"], pointer)
}

pub(super) fn column(list: &Value, pointer: &str) -> Value {
    list.as_array().expect("a list").iter().map(|item| item.pointer(pointer).cloned()).collect()
}

/// The entries of processor `p` as `KEY@START=VALUE`, from all pages.
pub(super) async fn state(harness: &Harness, query: &str) -> String {
    let mut entries = Vec::new();
    let mut cursor = String::new();
    loop {
        let page = harness.get(&format!("/v1/processors/p/state?{query}{cursor}")).await.expect(200).json();
        for entry in page["entries"].as_array().expect("a list") {
            let key = entry["key"].as_str().expect("a key");
            entries.push(format!("{key}@{}={}", entry["window_start"], entry["value"]));
        }
        let Some(next) = page["next_cursor"].as_str() else { return entries.join(" ") };
        cursor = format!("&cursor={next}");
    }
}

#[tokio::test]
async fn state_is_selected_by_key_and_time_and_comes_in_pages() {
    let harness = start().await;
    produce(&harness, "in", "b@1 ab@2 ab@3 a@11 b@12 b@13 b@14").await;
    put(&harness, "p", &counting(json!({}))).await.expect(201);
    assert_eq!(task_at(&harness, "p", 7).await["state_entries"], 4);
    for (query, expected) in [
        ("limit=1", "a@10=1 ab@0=2 b@0=1 b@10=3"),
        ("key=b&limit=1", "b@0=1 b@10=3"),
        ("key=c", ""),
        ("prefix=a", "a@10=1 ab@0=2"),
        ("key_from=ab&key_to=b", "ab@0=2"),
        ("from=10&to=10", "a@10=1 b@10=3"),
        ("to=9", "ab@0=2 b@0=1"),
        ("from=10&to=0", ""),
        ("open=false", "ab@0=2 b@0=1"),
        ("order=largest&limit=2", "b@10=3 ab@0=2"),
    ] {
        assert_eq!(state(&harness, query).await, expected, "{query}");
    }
    let entry = json!({ "key": "a", "window_start": 10, "window_end": 20, "value": 1, "open": true });
    let page = harness.get("/v1/processors/p/state?key=a").await.json();
    assert_eq!(page, json!({ "entries": [entry], "next_cursor": null }));
    for query in ["state?from=-1", "state?open=1", "state?order=x", "state?cursor=YQ", "state?limit=0", "explain"] {
        harness.get(&format!("/v1/processors/p/{query}")).await.expect(400);
    }
}

#[tokio::test]
async fn steps_filter_rekey_and_map_and_each_has_a_count() {
    let harness = start().await;
    produce(&harness, "in", r#"k@1={"n":0} k@2={"n":1} k@3={"n":2,"user":{"id":7,"city":"Porto"}}"#).await;
    let steps = json!([
        { "filter": { "json": "/n", "greater": 0 } },
        { "rekey": { "json": "/user/id" } },
        { "map": { "pick": ["/n"], "copy": { "/city": "/user/city" }, "set": { "/unit": null } } },
    ]);
    put(&harness, "p", &document("in", "out", steps)).await.expect(201);
    assert_eq!(sink(&harness, 2, "/key").await, json!([null, "7"]));
    assert_eq!(sink(&harness, 2, "/value").await[1], json!({ "n": 2, "city": "Porto", "unit": null }));
    let processor = get_until(&harness, "/v1/processors/p", |processor| processor["tasks"][0]["records_in"] == 3).await;
    assert_eq!(
        (&processor["tasks"][0]["steps_out"], &processor["tasks"][0]["skipped"]),
        (&json!([2, 2, 2]), &json!(0))
    );
}

#[tokio::test]
async fn a_running_aggregate_of_two_sources_is_grouped_by_several_pointers() {
    let harness = start().await;
    harness.topic("more").await;
    produce(&harness, "in", r#"x@1={"a":"A","b":1,"n":5}"#).await;
    produce(&harness, "more", r#"y@2={"a":"A","b":1,"n":-2}"#).await;
    let more = json!({
        "sources": [{ "topic": "in" }, { "topic": "more" }],
        "group_by": { "json": ["/a", "/b"] },
        "window": null,
        "aggregate": { "min": { "json": "/n" } },
    });
    put(&harness, "p", &counting(more)).await.expect(201);
    let key = r#"["A",1]"#;
    assert_eq!(sink(&harness, 2, "/value").await, json!([{ "key": key, "value": 5 }, { "key": key, "value": -2 }]));
    assert_eq!(sink(&harness, 2, "/key").await, json!([key, key]));
    let explained =
        get_until(&harness, &format!("/v1/processors/p/explain?key={key}"), |explained| explained["value"] == -2).await;
    assert_eq!((column(&explained["offsets"], "/topic"), &explained["matches"]), (json!(["in", "more"]), &json!(true)));
}

#[tokio::test]
async fn rows_can_have_the_plain_group_key() {
    let harness = start().await;
    produce(&harness, "in", "a@1=3 a@2=2.5").await;
    let more = json!({ "aggregate": { "max": { "json": "" } }, "sink": { "topic": "out", "key": "group" } });
    put(&harness, "p", &counting(more)).await.expect(201);
    assert_eq!(sink(&harness, 2, "/key").await, json!(["a", "a"]));
    assert_eq!(
        sink(&harness, 2, "/value").await[1],
        json!({ "key": "a", "window_start": 0, "window_end": 10, "value": 3 })
    );
}

#[tokio::test]
async fn a_dry_run_has_rows_or_differences_and_stores_nothing() {
    let harness = start().await;
    produce(&harness, "in", "a@1 a@11 b@2").await;
    let path = "/v1/processors/p/dry-run";
    let report = harness.json(Method::POST, path, &counting(json!({}))).await.expect(200).json();
    assert_eq!((column(&report["rows"], "/value/window_start"), &report["dropped_late"]), (json!([0, 10]), &json!(1)));
    assert_eq!(report["late"], json!([{ "topic": "in", "partition": 0, "offset": 2, "key": "b", "time": 2 }]));
    assert_eq!(report["stream_time"], 11);

    let other = counting(json!({ "window": { "tumbling": { "size_ms": 10, "grace_ms": 5 } } }));
    let report = harness.json(Method::POST, path, &counting(json!({ "compare_with": other }))).await.expect(200).json();
    assert_eq!(column(&report["differences"], "/compared/value/key"), json!(["b"]));
    assert_eq!(column(&report["differences"], "/row"), json!([null]));
    for (other, pointer) in [
        (json!("newest"), "/compare_with"),
        (counting(json!({ "colour": 1 })), "/compare_with/colour"),
        (counting(json!({ "compare_with": "active" })), "/compare_with/compare_with"),
        (counting(json!({ "aggregate": { "module": "none" } })), "/compare_with/aggregate/module"),
    ] {
        let refused = harness.json(Method::POST, path, &counting(json!({ "compare_with": other }))).await.expect(422);
        assert_eq!(refused.json()["errors"][0]["pointer"], pointer);
    }
    assert_eq!(harness.get("/v1/topics/out").await.json()["partitions"][0]["high_watermark"], 0);
}

#[tokio::test]
async fn the_log_stream_continues_after_its_last_event_and_ends_with_the_processor() {
    let harness = start().await;
    produce(&harness, "in", "a@11 a@1").await;
    put(&harness, "p", &counting(json!({}))).await.expect(201);
    let log = get_until(&harness, "/v1/processors/p/logs", |log| log["lines"].to_string().contains("offset 1")).await;
    let last = log["next"].as_u64().expect("a number") - 1;
    let request = harness.request(Method::GET, "/v1/processors/p/logs").header("accept", "text/event-stream");
    let mut stream = harness.stream(request.header("last-event-id", last)).await;
    produce(&harness, "in", "a@2").await;
    let mut text = String::new();
    while !text.contains("offset 2") {
        text.push_str(&String::from_utf8_lossy(&stream.chunk().await.expect("a chunk").expect("it continues")));
    }
    assert!(!text.contains("offset 1"), "{text}");
    harness.delete("/v1/processors/p").await.expect(204);
    assert!(stream.text().await.expect("it ends").contains("event: problem"));
}

#[tokio::test]
async fn the_state_of_a_stateful_module_has_values_and_timers_and_no_windows() {
    let harness = start().await;
    // The value of a record is its state. The key `b` gets no timer, and `ab` only a timer.
    let module = stateful_fn(json!({}), |_, event| {
        let value = if event.key == "ab" { None } else { event.record.and_then(|record| record.value) };
        let state = value.map_or(Update::Keep, |value| Update::Set(value.to_vec().into()));
        let timer = if event.key == "b" { Update::Keep } else { Update::Set(Timestamp(event.time.0 + 100)) };
        Ok(Reaction { state, timer, emit: Vec::new() })
    });
    crate::modules::put(&harness, "m", module).await.expect(201);
    produce(&harness, "in", r#"b@1=9007199254740993 ab@2 a@3={"n":1}"#).await;
    put(&harness, "p", &counting(json!({ "window": null, "aggregate": null, "stateful": { "module": "m" } })))
        .await
        .expect(201);
    task_at(&harness, "p", 3).await;
    assert_eq!(state(&harness, "limit=1").await, r#"a@null={"n":1} ab@null=null b@null=9007199254740993"#);
    let page = harness.get("/v1/processors/p/state").await.json();
    assert_eq!(column(&page["entries"], "/timer"), json!([103, 102, null]));
    for (query, parameter) in [("from=1", "from"), ("to=1", "to"), ("open=true", "open")] {
        let refused = harness.get(&format!("/v1/processors/p/state?{query}")).await.expect(400).json();
        assert!(refused["detail"].as_str().is_some_and(|detail| detail.ends_with(parameter)), "{refused}");
    }
}
