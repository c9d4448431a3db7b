//! Filtered subscriptions of a WebSocket.

use http::Method;
use serde_json::json;

use super::{put_transform, store, texts};
use crate::harness::Harness;
use crate::log::Log;
use crate::ws::client::Client;

#[tokio::test]
async fn a_filtered_subscription_continues_after_removed_records() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    put_transform(&harness, "f", json!({})).await;
    store(&harness, "t", &["one", "noise", "twice", "noise"]).await;
    let mut client = Client::open(&harness).await;
    let filter = json!({ "from": "earliest", "filter": "module:f", "filter_config": { "drop": "noise" } });
    client.subscribe(filter).await;
    client.credit(10).await;
    let mut got = Vec::new();
    let mut last = json!(null);
    while got.len() < 3 {
        last = client.until("records").await;
        got.extend(texts(&last["records"]));
    }
    assert_eq!(got, ["one", "twice/1", "twice/2"]);
    let end = client.until("caught_up").await;
    store(&harness, "t", &["last"]).await;
    let mut next = Client::open(&harness).await;
    next.subscribe(json!({ "cursor": end["cursor"] })).await;
    next.credit(10).await;
    assert_eq!(texts(&next.until("records").await["records"]), ["last"], "{last}");
}

#[tokio::test]
async fn an_invalid_filter_is_rejected_with_a_pointer() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    put_transform(&harness, "f", json!({})).await;
    let mut client = Client::open(&harness).await;
    for (wish, code, pointer) in [
        (json!({ "progress": 1 }), "invalid-field", "/progress"),
        (json!({ "filter": "f" }), "invalid-field", "/filter"),
        (json!({ "filter": "module:none" }), "module-not-found", "/filter"),
        (json!({ "filter": "module:f", "filter_config": 7 }), "invalid-module-config", "/filter_config"),
    ] {
        let mut frame = json!({ "type": "subscribe", "id": "s", "topics": ["t"] });
        frame.as_object_mut().expect("an object").extend(wish.as_object().expect("an object").clone());
        client.send(frame).await;
        let problem = client.expect("error").await["problem"].clone();
        assert_eq!((&problem["code"], &problem["errors"][0]["pointer"]), (&json!(code), &json!(pointer)));
    }
}

#[tokio::test]
async fn dropped_records_are_counted_without_markers_and_also_if_none_passes() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    put_transform(&harness, "f", json!({})).await;
    let transaction = json!({ "records": [{ "topic": "t", "value_text": "noise" }] });
    harness.json(Method::POST, "/v1/transactions/execute", &transaction).await.expect(200);
    let mut client = Client::open(&harness).await;
    let config = json!({ "drop": "noise" });
    client
        .subscribe(json!({ "from": "earliest", "filter": "module:f", "filter_config": config, "progress": true }))
        .await;
    client.credit(10).await;
    let progress = client.expect("progress").await;
    assert_eq!((&progress["dropped"], &progress["lag"]), (&json!(1), &json!(0)));
    assert_eq!(client.expect("caught_up").await["cursor"], progress["cursor"]);
    store(&harness, "t", &["noise", "noise", "twice"]).await;
    assert_eq!(client.until("records").await["dropped"], 3);
    store(&harness, "t", &["noise"]).await;
    assert_eq!(client.until("progress").await["dropped"], 4);
}

#[tokio::test]
async fn dropped_records_that_are_read_again_are_counted_once() {
    let mut log = Log::record();
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    put_transform(&harness, "f", json!({})).await;
    store(&harness, "t", &["a", "b", "noise", "c"]).await;
    let mut client = Client::open(&harness).await;
    client.subscribe(json!({ "from": "earliest", "filter": "module:f", "filter_config": { "drop": "noise" } })).await;
    client.credit(1).await;
    assert_eq!(client.expect("records").await["dropped"], 1);
    log.wait_for(&["records that wait for credit are dropped"]).await;
    client.credit(2).await;
    assert_eq!(client.expect("records").await["dropped"], 1);
}
