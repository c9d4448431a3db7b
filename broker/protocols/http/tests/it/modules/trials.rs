//! Dry runs of modules.

use http::Method;
use serde_json::{Value, json};

use super::{module, put, put_transform, store};
use crate::harness::{Answer, Harness};

async fn try_out(harness: &Harness, trial: Value) -> Answer {
    harness.json(Method::POST, "/v1/modules/m/dry-run", &trial).await
}

#[tokio::test]
async fn a_dry_run_compares_two_versions_of_a_transform() {
    let harness = Harness::start(|_| {}).await;
    put_transform(&harness, "m", json!({})).await;
    put_transform(&harness, "m", json!({ "upper": true })).await;
    let records = json!([
        { "value_text": "a", "timestamp": 7 }, { "value_text": "drop" }, { "value_text": "reject" }, { "value_text": "twice" }
    ]);
    let trial = json!({ "world": "transform", "version": 2, "records": records, "compare_with": 1 });
    let report = try_out(&harness, trial.clone()).await.expect(200).json();
    assert_eq!((&report["version"], &report["inputs"], &report["fault"]), (&json!(2), &json!(4), &Value::Null));
    let words: Vec<_> =
        report["verdicts"].as_array().expect("a list").iter().map(|verdict| verdict["verdict"].clone()).collect();
    assert_eq!(words, ["emit", "drop", "reject", "emit"]);
    assert_eq!(report["verdicts"][2]["reason"], "reject is not for us");
    let outputs: Vec<_> = report["outputs"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|output| {
            (output["input"].as_u64().expect("a place"), output["record"]["value_text"].as_str().expect("a text"))
        })
        .collect();
    assert_eq!(outputs, [(0, "A"), (3, "twice/1"), (3, "twice/2")]);
    assert_eq!(report["outputs"][0]["record"]["timestamp"], 7);
    assert_eq!((&report["instructions"], report["logs"].as_array().map(Vec::len)), (&json!(40), Some(1)));
    assert_eq!((&report["compared"]["version"], &report["differences"]), (&json!(1), &json!([{ "input": 0 }])));
    let mut again = try_out(&harness, trial).await.expect(200).json();
    again["elapsed_us"] = report["elapsed_us"].clone();
    again["compared"]["elapsed_us"] = report["compared"]["elapsed_us"].clone();
    assert_eq!(again, report, "the same trial is the same");
}

#[tokio::test]
async fn a_dry_run_with_stored_records_has_their_offsets() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    put_transform(&harness, "m", json!({})).await;
    store(&harness, "t", &["a", "drop", "b"]).await;
    let trial = json!({ "world": "transform", "config": {}, "topic": "t", "from": "tail:2" });
    let report = try_out(&harness, trial).await.expect(200).json();
    assert_eq!(report["verdicts"][0], json!({ "input": 0, "partition": 0, "offset": 1, "verdict": "drop" }));
    assert_eq!(report["outputs"][0]["record"]["offset"], 2);
    let end = harness.get("/v1/topics/t").await.expect(200).json()["partitions"][0]["high_watermark"].clone();
    assert_eq!(end, 3, "nothing is stored");
}

#[tokio::test]
async fn partitioners_and_aggregators_have_dry_runs() {
    let harness = Harness::start(|_| {}).await;
    put(&harness, "m", module(&["partitioner", "aggregator"], json!({}))).await.expect(201);
    let records = json!([{ "key": "aa", "value": 1 }, { "key": "b", "value": 2 }, { "key": "aa", "value": 3 }]);
    let trial = json!({ "world": "partitioner", "records": records, "partition_count": 2 });
    let report = try_out(&harness, trial).await.expect(200).json();
    assert_eq!(report["outputs"][1], json!({ "input": 1, "partition": 1 }));
    let report = try_out(&harness, json!({ "world": "aggregator", "records": records })).await.expect(200).json();
    assert_eq!(report["outputs"][0], json!({ "group": { "key": "aa", "value": 2 } }));

    harness.topic("t").await;
    let records = json!([{ "key": "aa", "value": 1 }, { "key_base64": "/w==", "value": 2 }, { "value": 3 }]);
    harness.json(Method::POST, "/v1/topics/t/records", &json!({ "records": records })).await.expect(200);
    let report = try_out(&harness, json!({ "world": "partitioner", "topic": "t" })).await.expect(200).json();
    assert_eq!(
        [0, 1, 2].map(|index| report["outputs"][index]["stored"].clone()),
        [
            json!({ "partition": 0, "offset": 0, "key": "aa" }),
            json!({ "partition": 0, "offset": 1, "key_base64": "/w==" }),
            json!({ "partition": 0, "offset": 2 })
        ]
    );
}

#[tokio::test]
async fn a_dry_run_of_an_assignor_needs_members_and_topics() {
    let harness = Harness::start(|_| {}).await;
    put(&harness, "m", module(&["assignor"], json!({}))).await.expect(201);
    let members = json!([{ "member_id": "m1" }, { "member_id": "m2", "owned": [{ "topic": "a", "partition": 0 }] }]);
    let topics = json!([{ "topic": "a", "partitions": 3, "lags": [5] }]);
    let trial = json!({ "world": "assignor", "members": members, "topics": topics, "compare_with": 1 });
    let report = try_out(&harness, trial).await.expect(200).json();
    assert_eq!((&report["inputs"], &report["fault"], &report["differences"]), (&json!(2), &Value::Null, &json!([])));
    let two = json!([{ "topic": "a", "partition": 0 }, { "topic": "a", "partition": 1 }]);
    assert_eq!(report["outputs"][0], json!({ "input": 0, "assignment": two }));
    assert_eq!(report["outputs"][1], json!({ "input": 1, "assignment": [{ "topic": "a", "partition": 2 }] }));
    let all = json!({ "world": "assignor", "members": members, "topics": topics, "config": { "only": "none" } });
    let report = try_out(&harness, all).await.expect(200).json();
    assert!(report["fault"].as_str().is_some_and(|fault| fault.contains("topic a was not assigned")), "{report}");
}

#[tokio::test]
async fn a_failed_version_has_an_error() {
    let harness = Harness::start(|_| {}).await;
    put_transform(&harness, "m", json!({})).await;
    let trial = json!({ "world": "transform", "records": [{ "value_text": "trap" }] });
    let report = try_out(&harness, trial).await.expect(200).json();
    assert_eq!((&report["fault"], &report["outputs"]), (&json!("it trapped"), &json!([])));
    harness.topic("t").await;
    store(&harness, "t", &["a", "trap", "b"]).await;
    let report = try_out(&harness, json!({ "world": "transform", "topic": "t" })).await.expect(200).json();
    let failed = json!([{ "input": 1, "partition": 0, "offset": 1, "reason": "it trapped" }]);
    assert_eq!((&report["fault"], &report["failed"]), (&json!("it trapped"), &failed));
    assert_eq!(
        (inputs_of(&report["verdicts"]), inputs_of(&report["outputs"])),
        (vec![json!(0), json!(2)], vec![json!(0), json!(2)])
    );
}

fn inputs_of(list: &Value) -> Vec<Value> {
    list.as_array().expect("a list").iter().map(|entry| entry["input"].clone()).collect::<Vec<_>>()
}

#[tokio::test]
async fn an_invalid_dry_run_is_rejected_with_a_pointer() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    put_transform(&harness, "m", json!({})).await;
    let record = json!([{ "value": 1 }]);
    for (trial, code, pointer) in [
        (json!({ "world": "transform" }), "invalid-field", ""),
        (json!({ "world": "transform", "records": record, "topic": "t" }), "invalid-field", ""),
        (json!({ "world": "transform", "records": [] }), "invalid-field", "/records"),
        (json!({ "world": "transform", "records": [{ "valeu": 1 }] }), "invalid-field", "/records/0/valeu"),
        (json!({ "world": "transform", "records": record, "from": "earliest" }), "invalid-field", "/from"),
        (json!({ "world": "transform", "topic": "t", "from": "now" }), "invalid-field", "/from"),
        (json!({ "world": "partitioner", "records": record }), "invalid-module-config", "/world"),
        (json!({ "world": "transform", "records": record, "config": [] }), "invalid-module-config", "/config"),
        (json!({ "world": "assignor", "members": [], "topics": [] }), "invalid-field", "/members"),
        (json!({ "world": "assignor", "members": [{ "member_id": "a" }] }), "invalid-field", ""),
        (json!({ "world": "assignor", "records": record }), "invalid-field", "/records"),
        (
            json!({ "world": "transform", "members": [{ "member_id": "a" }], "records": record }),
            "invalid-field",
            "/members",
        ),
        (
            json!({ "world": "assignor", "members": [{ "member_id": "a", "topics": ["t"] }], "topics": [] }),
            "invalid-field",
            "/members/0/topics/0",
        ),
    ] {
        let refused = try_out(&harness, trial.clone()).await.expect(422).json();
        assert_eq!((&refused["code"], &refused["errors"][0]["pointer"]), (&json!(code), &json!(pointer)), "{trial}");
    }
    let topic = try_out(&harness, json!({ "world": "transform", "topic": "none" })).await.expect(404);
    assert_eq!(topic.code(), "topic-not-found");
}
