//! Processors with state get wrong documents, wrong records, and sources that change.

use http::Method;
use levada_fake_host::module;
use serde_json::json;

use super::windows::{counting, get_until, produce, sink, start, state, task_at};
use super::{document, post, put};
use crate::modules::{self, put_transform};

#[tokio::test]
async fn each_wrong_field_of_an_aggregation_has_its_pointer() {
    let harness = start().await;
    put_transform(&harness, "filter", json!({})).await;
    modules::put(&harness, "counter", module(&["aggregator"], json!({ "no_merge": true }))).await.expect(201);
    harness.topic("back").await;
    put(&harness, "back", &document("back", "in", json!([]))).await.expect(201);
    let session = json!({ "session": { "gap_ms": 1 } });
    for (more, pointer) in [
        (json!({ "window": {} }), "/window"),
        (json!({ "window": { "tumbling": { "size_ms": 1 }, "session": { "gap_ms": 1 } } }), "/window"),
        (json!({ "window": { "rolling": {} } }), "/window/rolling"),
        (json!({ "window": { "tumbling": { "size_ms": 0 } } }), "/window/tumbling/size_ms"),
        (json!({ "window": { "sliding": { "difference_ms": -5 } } }), "/window/sliding/difference_ms"),
        (json!({ "window": { "session": { "gap_ms": 1_u64 << 53 } } }), "/window/session/gap_ms"),
        (json!({ "window": { "hopping": { "size_ms": 5, "advance_ms": 6 } } }), "/window/hopping/advance_ms"),
        (json!({ "window": { "hopping": { "size_ms": 10_001, "advance_ms": 1 } } }), "/window/hopping/advance_ms"),
        (json!({ "window": null, "emit": "final" }), "/emit"),
        (json!({ "window": null, "idle_ms": 5 }), "/idle_ms"),
        (json!({ "idle_ms": 0 }), "/idle_ms"),
        (json!({ "group_by": { "json": "a", "of": "key" } }), "/group_by/json"),
        (json!({ "group_by": { "json": ["/a", "b"] } }), "/group_by/json/1"),
        (json!({ "aggregate": { "count": {}, "module": "counter" } }), "/aggregate"),
        (json!({ "aggregate": { "count": {}, "config": {} } }), "/aggregate/config"),
        (json!({ "aggregate": { "sum": { "json": "n" } } }), "/aggregate/sum/json"),
        (json!({ "aggregate": { "module": "none" } }), "/aggregate/module"),
        (json!({ "aggregate": { "module": "filter" } }), "/aggregate/module"),
        (json!({ "aggregate": { "module": "counter" }, "window": session }), "/aggregate/module"),
        (json!({ "steps": [{ "transform": { "module": "counter" } }] }), "/steps/0/transform/module"),
        (json!({ "steps": [{ "map": {} }] }), "/steps/0/map"),
        (json!({ "steps": [{ "map": { "set": { "/a".repeat(129): 1 } } }] }), "/steps/0/map/set"),
        (json!({ "steps": [{ "rekey": { "json": "id" } }] }), "/steps/0/rekey/json"),
        (json!({ "sink": { "topic": "in" } }), "/sink/topic"),
        (json!({ "sink": { "topic": "back" }, "emit": "final" }), "/sink/topic"),
        (json!({ "late": { "topic": "none" } }), "/late/topic"),
        (json!({ "late": { "topic": "in" } }), "/late/topic"),
        (json!({ "late": { "topic": "out" } }), "/late/topic"),
        (json!({ "late": { "topic": "back" } }), "/late/topic"),
    ] {
        let refused = put(&harness, "p", &counting(more.clone())).await.expect(422).json();
        assert_eq!(refused["errors"][0]["pointer"], pointer, "{more}: {refused}");
    }
    harness.get("/v1/processors/p").await.expect(404);
    harness.get("/v1/topics/__processor.p.state").await.expect(404);
}

#[tokio::test]
async fn records_without_a_valid_time_are_skipped_and_move_no_time() {
    let harness = start().await;
    let times = ["1", r#""500ms""#, "-1", "9007199254740992", "1e400", "null", "[]", "2"];
    produce(&harness, "in", &times.map(|time| format!(r#"k@900={{"g":"a","t":{time}}}"#)).join(" ")).await;
    produce(&harness, "in", r#"k@900=words k@900={"g":"a","t":3}"#).await;
    let more = json!({ "timestamp": { "json": "/t" }, "group_by": { "json": "/g" } });
    put(&harness, "p", &counting(more)).await.expect(201);
    let task = task_at(&harness, "p", 10).await;
    assert_eq!(["skipped", "stream_time", "dropped_late", "errors"].map(|name| task[name].clone()), [6, 3, 0, 1]);
    assert_eq!(state(&harness, "").await, "a@0=3");
}

#[tokio::test]
async fn a_time_far_in_the_future_makes_no_other_record_late() {
    let harness = start().await;
    produce(&harness, "in", "a@1=1 a@2=9000000000000000 a@3=3").await;
    put(&harness, "p", &counting(json!({ "timestamp": { "json": "", "unit": "ms" } }))).await.expect(201);
    let task = task_at(&harness, "p", 3).await;
    assert_eq!(["records_out", "dropped_late"].map(|name| task[name].clone()), [3, 0]);
}

#[tokio::test]
async fn sums_are_exact_beyond_2_to_the_53_and_other_values_are_counted() {
    let harness = start().await;
    produce(&harness, "in", r#"a@1=9007199254740993 a@1="7,5" a@1=true a@1=words a@1=2 b@1=1 b@1=0.5"#).await;
    put(&harness, "p", &counting(json!({ "aggregate": { "sum": { "json": "" } } }))).await.expect(201);
    assert_eq!(task_at(&harness, "p", 7).await["not_numbers"], 3);
    assert_eq!(state(&harness, "").await, "a@0=9007199254740995 b@0=1.5");
}

#[tokio::test]
async fn a_processor_that_is_deleted_while_it_runs_leaves_nothing() {
    let harness = start().await;
    put(&harness, "p", &counting(json!({ "commit_interval_ms": 60_000 }))).await.expect(201);
    produce(&harness, "in", &"a@1 ".repeat(2000)).await;
    get_until(&harness, "/v1/topics/out", |topic| topic["partitions"][0]["high_watermark"] != 0).await;
    harness.delete("/v1/processors/p").await.expect(204);
    harness.get("/v1/processors/p/state").await.expect(404);
    harness.get("/v1/topics/__processor.p.state").await.expect(404);
    get_until(&harness, "/v1/transactions", |list| list["transactions"] == json!([])).await;

    put(&harness, "p", &counting(json!({ "sources": [{ "topic": "in", "start": "tail:1" }] }))).await.expect(201);
    task_at(&harness, "p", 2000).await;
    assert_eq!(state(&harness, "").await, "a@0=1");
}

#[tokio::test]
async fn a_source_that_is_created_again_is_read_from_its_start_with_the_same_state() {
    let harness = start().await;
    produce(&harness, "in", "a@1 a@2").await;
    put(&harness, "p", &counting(json!({}))).await.expect(201);
    task_at(&harness, "p", 2).await;
    harness.delete("/v1/topics/in").await.expect(204);
    let failed = get_until(&harness, "/v1/processors/p", |processor| processor["state"] == "failed").await;
    assert!(failed["failure"]["reason"].as_str().is_some_and(|reason| reason.contains(" in ")), "{failed}");
    harness.topic("in").await;
    produce(&harness, "in", "a@3").await;
    post(&harness, "p/resume").await.expect(200);
    assert_eq!(sink(&harness, 3, "/value/value").await, json!([1, 2, 3]));
}

#[tokio::test]
async fn a_key_keeps_its_window_when_partitions_are_added() {
    let harness = start().await;
    produce(&harness, "in", "d@1 d@2").await;
    put(&harness, "p", &counting(json!({}))).await.expect(201);
    task_at(&harness, "p", 2).await;
    harness.json(Method::PATCH, "/v1/topics/in", &json!({ "partitions": 4 })).await.expect(200);
    produce(&harness, "in", "d@3").await;
    assert_eq!(harness.get("/v1/topics/in").await.json()["partitions"][0]["high_watermark"], 2, "the key has moved");
    assert_eq!(sink(&harness, 3, "/value/value").await, json!([1, 2, 3]));
}

#[tokio::test]
async fn only_a_dry_run_lists_its_options_among_the_expected_fields() {
    let harness = start().await;
    let document = counting(json!({ "colour": 1 }));
    let refused = put(&harness, "p", &document).await.expect(422).json().to_string();
    assert!(refused.contains("commit_interval_ms") && !refused.contains("max_records"), "{refused}");
    let refused = harness.json(Method::POST, "/v1/processors/p/dry-run", &document).await.expect(422).json();
    assert!(refused.to_string().contains("max_records"), "{refused}");
}
