//! Subscriptions: where they begin, what they deliver, and how credit limits them.

use futures_util::StreamExt;
use http::Method;
use serde_json::{Value, json};

use super::client::{Client, offsets};
use crate::harness::Harness;
use crate::log::Log;
use crate::produce::{store, topic};

async fn numbers(harness: &Harness, range: std::ops::Range<u64>) {
    let values: Vec<String> = range.map(|n| n.to_string()).collect();
    store(harness, "t", &values.iter().map(String::as_str).collect::<Vec<_>>()).await;
}

#[tokio::test]
async fn records_have_topic_partition_offset_and_the_next_position() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    store(&harness, "t", &[r#"{"n":  1.10}"#]).await;
    let mut client = Client::open(&harness).await;
    let subscribed = client.subscribe(json!({ "from": "earliest" })).await;
    assert_eq!(subscribed["positions"], json!([{ "topic": "t", "partition": 0, "offset": 0 }]));
    assert_eq!(subscribed["resumed"], false, "no exact place was asked for");
    assert_eq!(subscribed["waiting_for"], "credit", "or its user waits for records and does not know why");
    client.is_quiet().await;
    client.credit(5).await;
    let message = client.message().await.expect("a frame").into_text().expect("text");
    assert!(message.contains(r#""value":{"n":  1.10}"#), "verbatim: {message}");
    let frame: Value = serde_json::from_str(&message).expect("JSON");
    assert_eq!((&frame["type"], &frame["id"], &frame["lag"]), (&json!("records"), &json!("s"), &json!(0)));
    let record = &frame["records"][0];
    assert_eq!((&record["topic"], &record["partition"], &record["offset"]), (&json!("t"), &json!(0), &json!(0)));
    let caught_up = client.expect("caught_up").await;
    assert_eq!(caught_up["cursor"], frame["cursor"]);
}

#[tokio::test]
async fn exactly_the_granted_number_of_records_is_sent() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    numbers(&harness, 0..5).await;
    let mut client = Client::open(&harness).await;
    client.subscribe(json!({ "from": 0 })).await;
    for records in [0, 2, 1] {
        client.credit(records).await;
        let sent = client.records(usize::try_from(records).expect("small")).await;
        assert_eq!(sent.len() as u64, records);
        client.is_quiet().await;
    }
    client.credit(9_007_199_254_740_991).await;
    client.credit(9_007_199_254_740_991).await;
    assert_eq!(offsets(&client.records(2).await), [3, 4]);
    client.expect("caught_up").await;
    numbers(&harness, 5..6).await;
    assert_eq!(offsets(&client.records(1).await), [5], "a huge sum continues");
}

#[tokio::test]
async fn records_that_wait_for_credit_are_soon_dropped_and_read_again_later() {
    let mut log = Log::record();
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    numbers(&harness, 0..5).await;
    let mut client = Client::open(&harness).await;
    client.subscribe(json!({ "from": 0 })).await;
    client.credit(2).await;
    assert_eq!(offsets(&client.records(2).await), [0, 1]);
    log.wait_for(&["records that wait for credit are dropped"]).await;
    assert_eq!(harness.metric("levada_reads_held_bytes").await, 0);
    client.credit(10).await;
    assert_eq!(offsets(&client.records(3).await), [2, 3, 4]);
    client.expect("caught_up").await;
}

#[tokio::test]
async fn a_record_larger_than_the_bytes_left_is_sent_alone() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let large = format!("\"{}\"", "x".repeat(200_000));
    store(&harness, "t", &["1", &large, "3"]).await;
    let mut client = Client::open(&harness).await;
    client.subscribe(json!({ "from": 0 })).await;
    client.send(json!({ "type": "credit", "id": "s", "bytes": 1_000 })).await;
    assert_eq!(offsets(client.expect("records").await["records"].as_array().expect("a list")), [0]);
    let alone = client.expect("records").await;
    assert_eq!((offsets(alone["records"].as_array().expect("a list")), &alone["lag"]), (vec![1], &json!(1)));
    client.is_quiet().await;
    client.send(json!({ "type": "credit", "id": "s", "bytes": 1 })).await;
    assert_eq!(offsets(client.expect("records").await["records"].as_array().expect("a list")), [2]);
}

#[tokio::test]
async fn a_client_continues_without_gaps_or_repetitions_after_a_disconnect() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    numbers(&harness, 0..10).await;
    let mut client = Client::open(&harness).await;
    client.subscribe(json!({ "from": "earliest" })).await;
    client.credit(5).await;
    let frame = client.expect("records").await;
    assert_eq!(offsets(frame["records"].as_array().expect("a list")), [0, 1, 2, 3, 4]);
    let cursor = frame["cursor"].as_str().expect("a cursor").to_owned();
    drop(client);
    numbers(&harness, 10..13).await;
    for start in [
        json!({ "from": 5 }),
        json!({ "from": cursor }),
        json!({ "cursor": cursor }),
        json!({ "positions": [{ "topic": "t", "partition": 0, "offset": 5 }] }),
    ] {
        let mut client = Client::open(&harness).await;
        let subscribed = client.subscribe(start).await;
        assert_eq!((&subscribed["resumed"], &subscribed["positions"][0]["offset"]), (&json!(true), &json!(5)));
        client.credit(100).await;
        assert_eq!(offsets(&client.records(8).await), [5, 6, 7, 8, 9, 10, 11, 12]);
        client.expect("caught_up").await;
    }
    let mut client = Client::open(&harness).await;
    client.send(json!({ "type": "subscribe", "id": "s", "topics": ["t"], "from": 999 })).await;
    let error = client.expect("error").await;
    let problem = &error["problem"];
    assert_eq!((&problem["code"], &problem["high_watermark"]), (&json!("offset-beyond-end"), &json!(13)));

    let truncate = json!({ "offsets": [{ "partition": 0, "before": 7 }] });
    harness.json(Method::POST, "/v1/topics/t/truncate", &truncate).await.expect(200);
    let subscribed = client.subscribe(json!({ "from": 5 })).await;
    assert_eq!((&subscribed["resumed"], &subscribed["positions"][0]["offset"]), (&json!(false), &json!(5)));
    let gap = client.expect("gap").await;
    let reported =
        json!({ "type": "gap", "id": "s", "topic": "t", "partition": 0, "from": 5, "to": 7, "cause": "removed" });
    assert_eq!(gap, reported, "before any credit");
    client.is_quiet().await;
    client.credit(100).await;
    assert_eq!(offsets(&client.records(6).await), [7, 8, 9, 10, 11, 12]);
    client.expect("caught_up").await;
    numbers(&harness, 13..14).await;
    assert_eq!(offsets(&client.records(1).await), [13], "and on");
}

#[tokio::test]
async fn a_subscription_without_a_start_begins_at_the_end() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    numbers(&harness, 0..3).await;
    let mut client = Client::open(&harness).await;
    client.subscribe(json!({})).await;
    client.expect("caught_up").await;
    client.credit(10).await;
    client.is_quiet().await;
    numbers(&harness, 3..4).await;
    assert_eq!(offsets(&client.records(1).await), [3]);
}

#[tokio::test]
async fn several_topics_are_one_subscription_with_one_cursor() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "a", 2, json!({})).await;
    harness.topic("b").await;
    for n in 0..20 {
        store(&harness, if n % 2 == 0 { "a" } else { "b" }, &[&n.to_string()]).await;
    }
    let mut seen = Vec::new();
    let mut cursor = Value::Null;
    for take in [3, 8, 9] {
        let mut client = Client::open(&harness).await;
        let start = if cursor.is_null() { json!({ "from": "earliest" }) } else { json!({ "cursor": cursor }) };
        let mut frame = json!({ "topics": ["b", "a"] });
        frame.as_object_mut().expect("an object").extend(start.as_object().expect("an object").clone());
        let subscribed = client.subscribe(frame).await;
        assert_eq!(subscribed["positions"].as_array().map(Vec::len), Some(3));
        client.credit(take).await;
        let mut count = 0;
        while count < take {
            let frame = client.expect("records").await;
            let records = frame["records"].as_array().expect("a list");
            count += records.len() as u64;
            seen.extend(records.iter().map(|record| record["value"].as_u64().expect("a number")));
            cursor = frame["cursor"].clone();
        }
    }
    seen.sort_unstable();
    assert_eq!(seen, (0..20).collect::<Vec<_>>());
    let mut client = Client::open(&harness).await;
    client.send(json!({ "type": "subscribe", "id": 1, "topics": ["a"], "cursor": cursor })).await;
    assert_eq!(client.refusal().await.1, "cursor-gone", "the cursor has a topic more");
}

#[tokio::test]
async fn a_subscription_ends_with_an_error_when_its_topic_is_deleted() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    let mut client = Client::open(&harness).await;
    client.subscribe(json!({})).await;
    client.expect("caught_up").await;
    client.credit(10).await;
    harness.delete("/v1/topics/t").await.expect(204);
    assert_eq!(client.refusal().await, (json!("s"), "topic-not-found".to_owned()));
    client.credit(1).await;
    assert_eq!(client.refusal().await.1, "unknown-subscription");
}

#[tokio::test]
async fn event_streams_and_sockets_accept_each_others_cursors() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    numbers(&harness, 0..6).await;
    let page = harness.get("/v1/topics/t/records?max_records=2").await.expect(200).json();
    let mut client = Client::open(&harness).await;
    client.subscribe(json!({ "cursor": page["cursor"] })).await;
    client.credit(2).await;
    let frame = client.expect("records").await;
    assert_eq!(offsets(frame["records"].as_array().expect("a list")), [2, 3]);
    let request = harness.request(Method::GET, "/v1/topics/t/records").header("accept", "text/event-stream");
    let request = request.header("last-event-id", frame["cursor"].as_str().expect("a cursor"));
    let mut events = harness.stream(request).await.bytes_stream();
    let mut text = String::new();
    while !text.contains("\"offset\":5") {
        text.push_str(std::str::from_utf8(&events.next().await.expect("more").expect("bytes")).expect("UTF-8"));
    }
    assert!(text.contains("\"offset\":4") && !text.contains("\"offset\":3"));
}

#[tokio::test]
async fn a_subscription_can_deliver_stored_batches() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    for n in 0..3 {
        numbers(&harness, n * 4..n * 4 + 4).await;
    }
    let mut client = Client::open(&harness).await;
    client.subscribe(json!({ "from": 5, "format": "batches" })).await;
    client.credit(4).await;
    let (header, mut batches) = client.binary().await;
    let batch = levada_log::Batch::parse(&mut batches).expect("a batch");
    assert!(batches.is_empty(), "what credit is left for is sent");
    let values: Vec<_> = batch.records().expect("sound").map(|record| record.expect("sound").offset.0).collect();
    assert_eq!(values, [4, 5, 6, 7], "from the batch that holds the offset");
    assert_eq!((&header["type"], &header["id"], &header["topic"]), (&json!("records"), &json!("s"), &json!("t")));
    assert_eq!((&header["partition"], &header["next_offset"], &header["lag"]), (&json!(0), &json!(8), &json!(4)));
    client.is_quiet().await;
    client.credit(1).await;
    let (header, mut batches) = client.binary().await;
    assert_eq!((levada_log::Batch::parse(&mut batches).is_ok(), &header["next_offset"]), (true, &json!(12)));
    client.expect("caught_up").await;
}

#[tokio::test]
async fn a_position_in_a_compacted_range_continues_at_the_next_record() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "t", 1, json!({ "cleanup.policy": "compact" })).await;
    for key in ["a", "b", "c", "d", "a", "b", "c", "a", "b", "c"] {
        store_key(&harness, key).await;
    }
    compact_topic(&harness).await;
    store_key(&harness, "e").await;
    let commit = json!({ "offsets": [{ "topic": "t", "partition": 0, "offset": 4 }] });
    harness.json(Method::PUT, "/v1/groups/g/offsets", &commit).await.expect(200);
    let mut client = Client::open(&harness).await;
    let subscribed = client.subscribe(json!({ "from": 4 })).await;
    assert_eq!(subscribed["resumed"], true, "a hole is no loss");
    client.credit(100).await;
    let frame = client.expect("records").await;
    assert_eq!(offsets(frame["records"].as_array().expect("a list")), [7, 8, 9, 10]);
    assert_eq!(frame["lag"], 0);
    client.expect("caught_up").await;

    let mut member = Client::open(&harness).await;
    member.send(json!({ "type": "subscribe", "id": "s", "group": "g", "topics": ["t"] })).await;
    member.expect("subscribed").await;
    member.credit(100).await;
    let frame = member.until("records").await;
    assert_eq!((offsets(frame["records"].as_array().expect("a list")), &frame["lag"]), (vec![7, 8, 9, 10], &json!(0)));
    member.send(json!({ "type": "commit", "id": "s", "cursor": frame["cursor"] })).await;
    assert_eq!(member.until("committed").await["committed"][0]["offset"], 11);

    // The position before an empty segment is valid, and nothing is lost.
    for key in ["a", "b", "c", "d", "e"] {
        store_key(&harness, key).await;
    }
    compact_topic(&harness).await;
    let mut again = Client::open(&harness).await;
    again.subscribe(json!({ "from": 3 })).await;
    again.credit(100).await;
    let frame = again.expect("records").await;
    assert_eq!(
        (offsets(frame["records"].as_array().expect("a list")), &frame["lag"]),
        (vec![11, 12, 13, 14, 15], &json!(0))
    );
    again.expect("caught_up").await;
}

async fn compact_topic(harness: &Harness) -> crate::harness::Answer {
    harness.send(harness.request(Method::POST, "/v1/topics/t/compact")).await.expect(200)
}

async fn store_key(harness: &Harness, key: &str) {
    let record = json!({ "records": [{ "key": key, "value": key }] });
    harness.json(Method::POST, "/v1/topics/t/records", &record).await.expect(200);
}

#[tokio::test]
async fn a_gap_is_sent_without_credit_even_if_another_partition_has_records() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "t", 3, json!({})).await;
    for partition in 0..3 {
        let records =
            json!({ "records": [{ "partition": partition, "value": 0 }, { "partition": partition, "value": 1 }] });
        harness.json(Method::POST, "/v1/topics/t/records", &records).await.expect(200);
    }
    let truncate = json!({ "offsets": [{ "partition": 1, "before": 1 }, { "partition": 2, "before": 1 }] });
    harness.json(Method::POST, "/v1/topics/t/truncate", &truncate).await.expect(200);
    let mut client = Client::open(&harness).await;
    client.subscribe(json!({ "from": 0 })).await;
    let mut partitions = Vec::new();
    for _ in 0..2 {
        let gap = client.expect("gap").await;
        assert_eq!((&gap["from"], &gap["to"]), (&json!(0), &json!(1)));
        partitions.push(gap["partition"].as_u64().expect("a number"));
    }
    partitions.sort_unstable();
    assert_eq!(partitions, [1, 2]);
    client.is_quiet().await;
    client.credit(100).await;
    assert_eq!(client.records(4).await.len(), 4);
}

#[tokio::test]
async fn the_formats_text_and_base64_keep_every_digit_of_a_json_value() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    store(&harness, "t", &["9007199254740993", "null"]).await;
    for (format, value) in [("text", "9007199254740993"), ("base64", "OTAwNzE5OTI1NDc0MDk5Mw==")] {
        let mut client = Client::open(&harness).await;
        client.subscribe(json!({ "from": "earliest", "format": format })).await;
        client.credit(2).await;
        let records = client.records(2).await;
        assert_eq!(records[0][format!("value_{format}")], value);
        assert_eq!(records[1].get("value"), Some(&json!(null)), "a tombstone");
    }
}
