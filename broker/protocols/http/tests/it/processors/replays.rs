//! What reads history again: explanations of windows, and dry runs with windows or a second document.

use http::Method;
use serde_json::{Value, json};

use super::windows::{column, counting, produce, sink, start, task_at};
use super::{document, put};
use crate::harness::Harness;
use crate::modules::{self, module};

async fn explain(harness: &Harness, key: &str, start: i64) -> Value {
    harness.get(&format!("/v1/processors/p/explain?key={key}&window_start={start}")).await.expect(200).json()
}

async fn dry_run(harness: &Harness, document: &Value) -> Value {
    harness.json(Method::POST, "/v1/processors/p/dry-run", document).await.expect(200).json()
}

/// `value`, `recomputed`, `matches`, `truncated` and `expired`.
fn summary(explained: &Value) -> Value {
    json!(["value", "recomputed", "matches", "truncated", "expired"].map(|field| &explained[field]))
}

#[tokio::test]
async fn an_explanation_shows_changed_steps_and_deleted_records() {
    let harness = start().await;
    produce(&harness, "in", "a@1=1 b@2=1 a@12=1 a@3=2 a@16=1 a@4=1").await;
    let mut document = counting(json!({ "window": { "tumbling": { "size_ms": 10, "grace_ms": 5 } } }));
    put(&harness, "p", &document).await.expect(201);
    task_at(&harness, "p", 6).await;
    let explained = explain(&harness, "a", 0).await;
    assert_eq!(column(&explained["offsets"], "/offset"), json!([0, 3]));
    assert_eq!(summary(&explained), json!([2, 2, true, false, false]));

    document["steps"] = json!([{ "filter": { "json": "", "equals": 2 } }]);
    put(&harness, "p", &document).await.expect(200);
    assert_eq!(summary(&explain(&harness, "a", 0).await), json!([2, 1, false, false, false]));

    let first_three = json!({ "offsets": [{ "partition": 0, "before": 3 }] });
    harness.json(Method::POST, "/v1/topics/in/truncate", &first_three).await.expect(200);
    assert_eq!(summary(&explain(&harness, "a", 0).await), json!([2, 1, null, false, true]));
    assert_eq!(summary(&explain(&harness, "b", 0).await), json!([1, null, null, false, true]));
}

#[tokio::test]
async fn an_explanation_says_when_a_limit_cuts_it() {
    let harness = start().await;
    for records in ["a@1", &"b@1 ".repeat(1_001), &"c@1 ".repeat(9_000), "a@1"] {
        produce(&harness, "in", records).await;
    }
    put(&harness, "p", &counting(json!({ "emit": "final" }))).await.expect(201);
    task_at(&harness, "p", 10_003).await;
    assert_eq!(summary(&explain(&harness, "a", 0).await), json!([2, 1, null, true, false]));
    let many = explain(&harness, "b", 0).await;
    assert_eq!(summary(&many), json!([1_001, 1_001, true, true, false]));
    assert_eq!(column(&many["offsets"], "/offset"), (1..=1_000).collect::<Value>());
}

#[tokio::test]
async fn an_explanation_names_the_versions_that_processed_its_records() {
    let harness = start().await;
    let old = modules::put(&harness, "m", module(&["aggregator"], json!({}))).await.expect(201).json();
    produce(&harness, "in", "a@1 a@1=trap").await;
    let more = json!({ "aggregate": { "module": "m" }, "on_error": { "attempts": 1, "then": "skip" } });
    put(&harness, "p", &counting(more)).await.expect(201);
    task_at(&harness, "p", 2).await;
    let new =
        modules::put(&harness, "m?activate=true", module(&["aggregator"], json!({ "n": 2 }))).await.expect(201).json();
    produce(&harness, "in", "a@2 b@2").await;
    task_at(&harness, "p", 4).await;
    let both = explain(&harness, "a", 0).await;
    assert_eq!(column(&both["modules"], "/digest"), json!([old["digest"], new["digest"]]));
    assert_eq!(column(&both["offsets"], "/offset"), json!([0, 2]));
    assert_eq!(column(&explain(&harness, "b", 0).await["modules"], "/digest"), json!([new["digest"]]));
}

#[tokio::test]
async fn a_dry_run_of_two_sources_has_the_rows_that_the_processor_writes() {
    let harness = start().await;
    harness.topic("more").await;
    produce(&harness, "in", "a@1 a@12 a@2 a@31").await;
    produce(&harness, "more", "a@3 b@13 b@22").await;
    let document = counting(json!({ "sources": [{ "topic": "in" }, { "topic": "more" }], "emit": "final" }));
    let report = dry_run(&harness, &document).await;
    assert_eq!(column(&report["rows"], "/value/value"), json!([2, 1, 1, 1]));
    put(&harness, "p", &document).await.expect(201);
    assert_eq!(sink(&harness, 4, "/value").await, column(&report["rows"], "/value"));
}

#[tokio::test]
async fn a_dry_run_lists_the_records_and_windows_that_fail() {
    let harness = start().await;
    modules::put(&harness, "m", module(&["aggregator"], json!({}))).await.expect(201);
    produce(&harness, "in", "a@1 a@2=trap bad@3 a@4").await;
    let report = dry_run(&harness, &counting(json!({ "aggregate": { "module": "m" } }))).await;
    assert_eq!(column(&report["rows"], "/value/value"), json!([1, 2]));
    assert_eq!(column(&report["failed"], "/offset"), json!([1, 2]));
}

#[tokio::test]
async fn documents_without_an_aggregate_are_compared_record_by_record() {
    let harness = start().await;
    produce(&harness, "in", "a@1=1 a@1=2 a@1=3").await;
    put(&harness, "p", &document("in", "out", json!([{ "filter": { "json": "", "less": 3 } }]))).await.expect(201);
    let mut new = document("in", "out", json!([{ "filter": { "json": "", "greater": 1 } }]));
    new["compare_with"] = json!("active");
    let report = dry_run(&harness, &new).await;
    assert_eq!(column(&report["differences"], "/row/value"), json!([null, 3]));
    assert_eq!(column(&report["differences"], "/compared/value"), json!([1, null]));
}

#[tokio::test]
async fn a_comparison_at_the_limit_of_rows_has_no_false_differences() {
    let harness = start().await;
    // Each record changes 50 windows, whose rows have 2 MB together. Only the other document writes them all.
    produce(&harness, "in", &format!("{}@100 ", "k".repeat(20_000)).repeat(18)).await;
    let other = counting(json!({ "window": { "hopping": { "size_ms": 50, "advance_ms": 1, "grace_ms": 0 } } }));
    let more = json!({ "window": { "tumbling": { "size_ms": 50, "grace_ms": 0 } }, "compare_with": other });
    let report = dry_run(&harness, &counting(more)).await;
    assert_eq!(json!([report["truncated"], report["records_in"], report["rows"]]), json!([true, 9, []]));
}

#[tokio::test]
async fn the_response_of_a_dry_run_stays_within_the_limit_although_json_is_longer_than_its_records() {
    let harness = start().await;
    // JSON has six bytes for each of these characters.
    let records = json!({ "records": [{ "value_text": "\u{1}".repeat(1_000_000) }] });
    for _ in 0..6 {
        harness.json(Method::POST, "/v1/topics/in/records", &records).await.expect(200);
    }
    let mut copying = document("in", "out", json!([]));
    let dropping = document("in", "out", json!([{ "filter": { "json": "/a", "exists": true } }]));
    for (compare_with, rows) in [(None, 5), (Some(dropping), 2)] {
        copying
            .as_object_mut()
            .expect("an object")
            .extend(compare_with.map(|other| ("compare_with".to_owned(), other)));
        let report = dry_run(&harness, &copying).await;
        assert_eq!((report["rows"].as_array().map(Vec::len), &report["truncated"]), (Some(rows), &json!(true)));
    }
}

#[tokio::test]
async fn an_explanation_names_the_versions_of_the_steps_before_a_repartitioning() {
    let harness = start().await;
    harness.topic("more").await;
    let old = modules::put(&harness, "m", module(&["transform"], json!({}))).await.expect(201).json();
    let more =
        json!({ "sources": [{ "topic": "in" }, { "topic": "more" }], "steps": [{ "transform": { "module": "m" } }] });
    put(&harness, "p", &counting(more)).await.expect(201);
    produce(&harness, "in", "a@1 b@1").await;
    sink(&harness, 2, "/value").await;
    let new = module(&["transform"], json!({ "n": 2 }));
    let new = modules::put(&harness, "m?activate=true", new).await.expect(201).json();
    produce(&harness, "more", "b@2 c@2").await;
    sink(&harness, 4, "/value").await;
    let old = &old["digest"];
    let new = &new["digest"];
    for (key, digests) in [("a", json!([old])), ("b", json!([old, new])), ("c", json!([new]))] {
        assert_eq!(column(&explain(&harness, key, 0).await["modules"], "/digest"), digests, "{key}");
    }
}
