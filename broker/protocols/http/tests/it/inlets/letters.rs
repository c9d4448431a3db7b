//! The dead letters of inlets in a redrive.

use super::*;
use crate::produce::{column, count, topic};
use crate::redrive::{outcomes, redrive};
use crate::secured::Secured;

async fn send_back(harness: &Harness, body: Value) -> Value {
    let report = redrive(harness, "t.dead-letter", body).await.expect(200).json();
    assert_eq!(report["warnings"], json!([]));
    report
}

fn alerts_at(pointer: &str) -> Value {
    json!({ "preset": "github", "secret": SECRET, "options": { "values_pointer": pointer } })
}

#[tokio::test]
async fn a_whole_request_passes_through_the_present_document_and_keeps_its_id() {
    let harness = Harness::start(|_| {}).await;
    let body = r#"{"alerts":[1,2],"card":"4242"}"#;
    put(&harness, "a", alerts_at("/alert")).await.expect(201);
    for id in ["redriven", "delivered"] {
        assert_eq!(counts(deliver_signed(&harness, "a", SECRET, id, body).await), [0, 0, 1]);
    }
    assert_eq!(outcomes(&send_back(&harness, json!({})).await), ["skipped"; 2]);
    assert_eq!(count(&harness, "t.dead-letter").await, 4);

    put(&harness, "a", alerts_at("/alerts")).await.expect(200);
    assert_eq!(counts(deliver_signed(&harness, "a", SECRET, "delivered", body).await), [2, 0, 0]);
    let report = send_back(&harness, json!({})).await;
    assert_eq!((outcomes(&report), &report["results"][0]["inlet"]), (vec!["sent", "sent-already"], &json!("a")));
    assert_eq!(counts(deliver_signed(&harness, "a", SECRET, "redriven", body).await), [0, 2, 0]);
    assert_eq!(column(&harness, "t", "value").await, json!([1, 2, 1, 2]));
}

#[tokio::test]
async fn each_value_is_stored_once_whether_the_redrive_or_a_new_delivery_comes_first() {
    let large = "x".repeat(2_000);
    let [first, second] = [1, 2].map(|n| json!({ "n": n, "text": large }));
    for (id, body) in [
        ("header:x-id", json!([first])),
        ("header:x-id", json!([first, second])),
        ("header:x-id", json!([first, { "n": 3 }, second])),
        ("value:/n", json!([first, { "n": 3 }, second])),
    ] {
        for redrives_first in [true, false] {
            let harness = Harness::start(|_| {}).await;
            topic(&harness, "t", 2, json!({ "max.message.bytes": 1024 })).await;
            put(&harness, "a", json!({ "id": id })).await.expect(201);
            deliver(&harness, "a", &[("x-id", "1")], &body.to_string()).await.expect(200);
            let change = json!({ "config": { "max.message.bytes": 8192 } });
            harness.json(Method::PATCH, "/v1/topics/t", &change).await.expect(200);
            if redrives_first {
                send_back(&harness, json!({})).await;
            }
            deliver(&harness, "a", &[("x-id", "1")], &body.to_string()).await.expect(200);
            send_back(&harness, json!({})).await;
            let values = body.as_array().expect("a list").len() as u64;
            assert_eq!(count(&harness, "t").await, values, "{id}, {values} values, {redrives_first}");
        }
    }
}

#[tokio::test]
async fn a_forged_request_reaches_neither_the_topic_nor_the_document_of_a_foreign_inlet() {
    let broker = Secured::start(|_| {}).await;
    let token = broker.token("ada").await.secret;
    broker.grant("ada", "develop", "own").await;
    put(&broker, "a", alerts_at("/alerts")).await.expect(201);
    for name in ["t", "own", "own.dead-letter"] {
        broker.topic(name).await;
    }
    for (origin, body, outcome) in
        [("own", json!({}), "skipped"), ("t", json!({}), "skipped"), ("t", json!({ "to": "own" }), "refused")]
    {
        let headers = [["original_topic", origin], ["original_inlet", "a"], ["original_request", "POST /?"]];
        crate::sql::produce(&broker, "own.dead-letter", json!([{ "value": { "alerts": [1] }, "headers": headers }]))
            .await;
        let report = broker.json_as(&token, Method::POST, "/v1/topics/own.dead-letter/redrive", &body).await;
        assert_eq!(outcomes(&report.expect(200).json()), [outcome], "{origin} {body}");
    }
    assert_eq!([count(&broker, "t").await, count(&broker, "own").await], [0, 0]);
    redrive(&broker, "own.dead-letter", json!({ "to": "own" })).await.expect(200);
    assert_eq!((count(&broker, "t").await, column(&broker, "own", "value").await), (0, json!([1])));
}
