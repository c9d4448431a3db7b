//! Produce frames.

use futures_util::{SinkExt, StreamExt};
use serde_json::json;
use tokio_tungstenite::tungstenite::Message;

use super::client::{Client, offsets};
use crate::harness::Harness;

#[tokio::test]
async fn produce_frames_get_responses_in_order_with_positions() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let mut client = Client::open(&harness).await;
    for n in 0..300 {
        client.send(json!({ "type": "produce", "id": n, "topic": "t", "records": [{ "key": "k", "value": n }] })).await;
    }
    for n in 0..300 {
        let answer = client.expect("produced").await;
        assert_eq!((&answer["id"], &answer["records"][0]["offset"]), (&json!(n), &json!(n)));
        assert!(answer["records"][0]["timestamp"].is_i64());
    }
}

#[tokio::test]
async fn no_frame_is_lost_when_a_query_and_a_produce_resize_the_read_buffer() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let mut client = Client::open(&harness).await;
    client.send(json!({ "type": "subscribe", "id": "s", "sql": "SELECT * FROM t EMIT CHANGES" })).await;
    client.until("sql").await;
    for n in 0..20 {
        let records = json!([{ "value": { "text": "x".repeat(700 * n) } }]);
        client.send(json!({ "type": "produce", "id": n, "topic": "t", "records": records })).await;
    }
    for n in 0..20 {
        assert_eq!(client.until("produced").await["id"], n);
    }
}

#[tokio::test]
async fn an_invalid_record_rejects_its_request_and_nothing_is_stored() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let mut client = Client::open(&harness).await;
    for (n, records, code, pointer) in [
        (0, json!([{ "value": 1 }, { "value": 2, "partition": 7 }]), "invalid-record", "/records/1/partition"),
        (1, json!([{ "value": 1 }, { "values": 2 }]), "invalid-field", "/records/1/values"),
        (2, json!([]), "invalid-field", "/records"),
        (3, json!("all"), "invalid-field", "/records"),
        (4, json!([{ "value": 1 }, { "value_text": "x".repeat(2 << 20) }]), "record-too-large", "/records/1"),
    ] {
        client.send(json!({ "type": "produce", "id": n, "topic": "t", "records": records })).await;
        let error = client.expect("error").await;
        assert_eq!((&error["id"], &error["problem"]["code"]), (&json!(n), &json!(code)), "{error}");
        assert_eq!(error["problem"]["errors"][0]["pointer"], pointer, "{error}");
    }
    for (topic, code) in [("a b", "invalid-topic-name"), ("__consumer_offsets", "internal-topic")] {
        client.send(json!({ "type": "produce", "id": "x", "topic": topic, "records": [{ "value": 1 }] })).await;
        assert_eq!(client.refusal().await, (json!("x"), code.to_owned()));
    }
    client
        .send(json!({ "type": "produce", "id": "ok", "topic": "t", "acks": "none", "records": [{ "value": 1 }] }))
        .await;
    let answer = client.expect("produced").await;
    assert_eq!((&answer["id"], answer["records"][0].get("offset")), (&json!("ok"), None));
    client.subscribe(json!({ "from": 0 })).await;
    client.credit(10).await;
    assert_eq!(offsets(&client.records(1).await), [0], "only what was accepted is there");
}

#[tokio::test]
async fn produce_frames_of_any_size_are_stored_in_order() {
    let harness = Harness::start(|_| {}).await;
    let mut client = Client::open(&harness).await;
    // The first one creates the topic, and large ones are parsed on another thread; the small ones after them must not
    // be stored first.
    for n in 0..40 {
        let filler = if n % 4 == 0 { "x".repeat(900_000) } else { String::new() };
        let records = json!([{ "key": "k", "value": { "n": n, "filler": filler } }]);
        client.send(json!({ "type": "produce", "id": n, "topic": "made", "records": records })).await;
    }
    for n in 0..40 {
        let answer = client.expect("produced").await;
        assert_eq!((&answer["id"], &answer["records"][0]["offset"]), (&json!(n), &json!(n)));
    }
}

#[tokio::test]
async fn frames_with_many_tiny_records_get_responses_even_if_these_must_wait() {
    const FRAMES: usize = 12;
    const RECORDS: usize = 15_000;
    let harness = Harness::start(|_| {}).await;
    crate::produce::topic(&harness, "t", 1, json!({ "durability": "page-cache" })).await;
    let client = Client::open(&harness).await;
    let records = vec![r#"{"value":1}"#; RECORDS].join(",");
    let frames = (0..FRAMES).map(|n| format!(r#"{{"type":"produce","id":{n},"topic":"t","records":[{records}]}}"#));
    let frames = frames.map(|frame| Ok(Message::text(frame)));
    let (mut sink, mut stream) = client.inner.split();
    let mut frames = futures_util::stream::iter(frames);
    let reading = async {
        for n in 0..FRAMES {
            let answer = stream.next().await.expect("an answer").expect("sound").into_text().expect("text");
            let answer: serde_json::Value = serde_json::from_str(&answer).expect("JSON");
            assert_eq!((&answer["type"], &answer["id"]), (&json!("produced"), &json!(n)));
            assert_eq!(answer["records"][RECORDS - 1]["offset"], (n + 1) * RECORDS - 1);
        }
    };
    let (sent, ()) = tokio::join!(sink.send_all(&mut frames), reading);
    sent.expect("the server reads on");
}

#[tokio::test]
async fn a_disk_below_its_minimum_rejects_frames_and_requests_and_the_node_stays_ready() {
    let harness = Harness::start(|options| options.engine.watermarks.min_free_bytes = Some(u64::MAX)).await;
    harness.topic("t").await;
    let mut client = Client::open(&harness).await;
    client.send(json!({ "type": "produce", "id": 1, "topic": "t", "records": [{ "value": 1 }] })).await;
    assert_eq!(client.refusal().await, (json!(1), "disk-low".to_owned()));
    let records = json!({ "records": [{ "value": 1 }] });
    let response = harness.json(http::Method::POST, "/v1/topics/t/records", &records).await.expect(503);
    let problem = response.json();
    assert_eq!(json!([problem["code"], problem["retryable"], problem["effect"]]), json!(["disk-low", true, "none"]));
    assert_eq!(response.header("retry-after"), "1");
    harness.get("/readyz").await.expect(200);
}
