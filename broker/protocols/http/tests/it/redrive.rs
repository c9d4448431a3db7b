//! Redrives in several requests. The tests of `levada dlq redrive` cover the rules for single dead letters.

mod repeats;

use http::Method;
use serde_json::{Value, json};

use crate::harness::{Answer, Harness};
use crate::produce::{count, produce, read, topic};

pub(crate) async fn redrive(harness: &Harness, topic: &str, body: Value) -> Answer {
    harness.json(Method::POST, &format!("/v1/topics/{topic}/redrive"), &body).await
}

/// A broker with the topics `t` and `dead`.
async fn start() -> Harness {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    topic(&harness, "dead", 2, json!({})).await;
    harness
}

/// Stores a dead letter from each of these topics.
async fn store_letters(harness: &Harness, partition: u32, origins: &[&str]) {
    let records = origins.iter().map(
        |origin| json!({ "value_base64": "/w==", "partition": partition, "headers": [["original_topic", origin]] }),
    );
    produce(harness, "dead", json!({ "records": records.collect::<Value>() }).to_string()).await.expect(200);
}

/// The broker cannot tell whether `t` has stored the records of these dead letters, so the request gives its consent.
async fn report(harness: &Harness, mut body: Value) -> Value {
    body["force"] = true.into();
    redrive(harness, "dead", body).await.expect(200).json()
}

pub(crate) fn outcomes(report: &Value) -> Vec<&str> {
    let results = report["results"].as_array().expect("a list").iter();
    results.map(|result| result["outcome"].as_str().expect("text")).collect()
}

#[tokio::test]
async fn a_run_keeps_its_ends_and_a_repeated_request_stores_nothing_twice() {
    let harness = start().await;
    store_letters(&harness, 0, &["t", "t"]).await;
    store_letters(&harness, 1, &["t"]).await;
    let first = report(&harness, json!({ "wait_ms": 0 })).await;
    let remaining = json!([{ "partition": 0, "from": 1, "to": 2 }, { "partition": 1, "from": 0, "to": 1 }]);
    assert_eq!((outcomes(&first), &first["remaining"]), (vec!["sent"], &remaining));
    store_letters(&harness, 0, &["t"]).await;
    for outcome in ["sent", "sent-already"] {
        let rest = report(&harness, json!({ "remaining": remaining, "rate": u32::MAX })).await;
        assert_eq!((outcomes(&rest), &rest["remaining"]), (vec![outcome; 2], &json!([])));
    }
    assert_eq!(count(&harness, "t").await, 3);
    let back = &read(&harness, "t", 0, "").await["records"][0];
    assert_eq!((&back["value_base64"], &back["headers"]), (&json!("/w=="), &json!([["redrive_count", "1"]])));
    assert_eq!(outcomes(&report(&harness, json!({})).await), ["sent"], "the next run has the new one");
}

#[tokio::test]
async fn a_refused_dead_letter_stops_only_its_partition_until_it_is_removed() {
    let harness = start().await;
    store_letters(&harness, 0, &["no name", "deleted", "t"]).await;
    store_letters(&harness, 1, &["t"]).await;
    let first = report(&harness, json!({})).await;
    assert_eq!((outcomes(&first), &first["remaining"]), (vec!["skipped", "refused", "sent"], &json!([])));
    assert_eq!(outcomes(&report(&harness, json!({})).await), ["refused"]);
    let truncation = json!({ "offsets": [{ "partition": 0, "before": 2 }] });
    harness.json(Method::POST, "/v1/topics/dead/truncate", &truncation).await.expect(200);
    let last = report(&harness, json!({})).await;
    assert_eq!((outcomes(&last), &last["lost"]), (vec!["sent"], &json!([{ "partition": 0, "from": 1, "to": 2 }])));
}

#[tokio::test]
async fn a_dry_run_has_at_most_a_thousand_results_and_changes_nothing() {
    let harness = start().await;
    store_letters(&harness, 0, &["t"; 1_001]).await;
    let dry = report(&harness, json!({ "dry_run": true })).await;
    assert_eq!(outcomes(&dry), ["would-be-sent"; 1_000]);
    assert_eq!(dry["remaining"], json!([{ "partition": 0, "from": 1_000, "to": 1_001 }]));
    assert_eq!(count(&harness, "t").await, 0);
    harness.get("/v1/groups/redrive.dead").await.expect(404);
}

#[tokio::test]
async fn the_dead_letter_of_a_window_is_sent_only_to_a_named_topic() {
    let harness = start().await;
    store_letters(&harness, 0, &["__processor.p.state", "t"]).await;
    let first = report(&harness, json!({})).await;
    assert_eq!(outcomes(&first), ["skipped", "sent"]);
    assert_eq!(first["results"][0]["reason"], "it comes from the state of a processor, not from a source");
    store_letters(&harness, 0, &["__processor.p.state"]).await;
    assert_eq!(outcomes(&report(&harness, json!({ "to": "t" })).await), ["sent"]);
    assert_eq!(count(&harness, "t").await, 2);
}

#[tokio::test]
async fn a_rate_of_zero_is_rejected_with_the_way_to_have_no_limit() {
    let refused = redrive(&start().await, "dead", json!({ "rate": 0 })).await.expect(422).json();
    let detail = "invalid value 0: expected 1 or more dead letters per second; omit the field for no limit";
    assert_eq!(refused["errors"], json!([{ "pointer": "/rate", "detail": detail }]));
}
