//! The broker accepts every cursor that it returns, however many partitions a topic has. The longest cursors are tested
//! in `cursor`.

use http::Method;
use levada_model::limits::{CURSOR_CHARS_MAX, PARTITIONS_MAX};
use serde_json::{Value, json};

use crate::groups::member::Member;
use crate::harness::Harness;
use crate::ws::client::Client;

#[tokio::test]
async fn the_longest_possible_cursor_is_accepted_everywhere() {
    let harness = Harness::start(|options| options.server.max_header_bytes = 2_000).await;
    harness.topic("t").await;
    // This cursor is invalid, so the response shows that all of it was read.
    let longest = "A".repeat(CURSOR_CHARS_MAX);
    assert_eq!(harness.get(&format!("/v1/topics/t/records?from={longest}")).await.expect(400).code(), "invalid-cursor");
    let resumed = harness.request(Method::GET, "/v1/topics/t/records").header("accept", "text/event-stream");
    assert_eq!(harness.send(resumed.header("last-event-id", &longest)).await.expect(400).code(), "invalid-cursor");
    let mut member = Member::join(&harness, "g", &["t"]).await;
    member.cursor = longest.clone();
    assert_eq!(member.try_fetch("").await.expect(400).code(), "invalid-cursor");
    assert_eq!(member.commit().await.expect(400).code(), "invalid-cursor");
    let mut client = Client::open(&harness).await;
    client.send(json!({ "type": "subscribe", "id": 1, "topics": ["t"], "cursor": longest })).await;
    assert_eq!(client.expect("error").await["problem"]["code"], "invalid-cursor");
    // The limit of all other headers does not change.
    harness.get(&format!("/v1/topics/t/records?from=latest&filter={longest}")).await.expect(431);
}

#[tokio::test]
async fn a_topic_with_the_maximum_number_of_partitions_is_read_with_cursors() {
    let harness = Harness::start(|_| {}).await;
    let new = json!({ "name": "t", "partitions": PARTITIONS_MAX, "config": { "durability": "page-cache" } });
    harness.json(Method::POST, "/v1/topics", &new).await.expect(201);
    store_in_many_partitions(&harness, 1).await;
    let first = harness.get("/v1/topics/t/records?from=earliest").await.expect(200).json();
    assert_eq!(first["records"].as_array().map(Vec::len), Some(100));
    store_in_many_partitions(&harness, 2).await;
    let cursor = first["cursor"].as_str().expect("a cursor");
    let rest = harness.get(&format!("/v1/topics/t/records?from={cursor}")).await.expect(200).json();
    let records = rest["records"].as_array().expect("records");
    assert!(records.len() == 100 && records.iter().all(|record| record["value"] == 2), "{}", records.len());
}

async fn store_in_many_partitions(harness: &Harness, value: u32) {
    let records: Vec<Value> =
        (0..PARTITIONS_MAX).step_by(100).map(|at| json!({ "value": value, "partition": at })).collect();
    harness.json(Method::POST, "/v1/topics/t/records", &json!({ "records": records })).await.expect(200);
}
