//! Consume, transform and produce exactly once, with requests such as `curl` sends, and workers that crash.

use http::Method;
use serde_json::{Value, json};

use super::{add_offsets, begin, committed, committed_offset, end, init, producing};
use crate::groups::member::store;
use crate::harness::Harness;

const RECORDS: usize = 60;

/// Where a worker crashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Death {
    None,
    AfterProduce,
    AfterOffsets,
    /// The client has sent its commit and does not know the result.
    AfterCommit,
}

/// One iteration of a worker. It begins with the committed offset of the group, and returns whether there were records.
async fn run_iteration(harness: &Harness, death: Death) -> bool {
    let producer = init(harness, "doubler").await;
    let from = committed_offset(harness, "g").await.unwrap_or_default();
    let path = format!("/v1/topics/in/partitions/0/records?offset={from}&max_records=7");
    let page = harness.get(&path).await.expect(200).json();
    let records = page["records"].as_array().expect("records");
    if records.is_empty() {
        return false;
    }
    let doubled: Vec<_> = records
        .iter()
        .map(|record| json!({ "value": record["value"].as_u64().expect("a number") * 2, "partition": 0 }))
        .collect();
    let transaction = begin(harness, &producer).await;
    let request = producing(harness, &transaction, "out", json!(doubled)).header("producer-sequence", "0");
    harness.send(request.try_clone().expect("text")).await.expect(200);
    if records.len() % 2 == 1 {
        // A retry after a lost response.
        assert_eq!(harness.send(request).await.expect(200).json()["duplicate"], true);
    }
    if death == Death::AfterProduce {
        return true;
    }
    let offsets = json!({ "group": "g", "member_id": null,
        "offsets": [{ "topic": "in", "partition": 0, "offset": page["next_offset"] }] });
    add_offsets(harness, &transaction, &offsets).await.expect(200);
    if death == Death::AfterOffsets {
        return true;
    }
    let next = end(harness, &transaction, "commit").await.expect(200).json();
    if death != Death::AfterCommit {
        assert_eq!(end(harness, &transaction, "commit").await.expect(200).json(), next);
    }
    true
}

#[tokio::test]
async fn every_record_is_processed_once_despite_crashes_and_restarts() {
    let mut harness = Harness::start(|_| {}).await;
    harness.topic("in").await;
    harness.topic("out").await;
    store(&harness, "in", RECORDS).await;
    let deaths = [Death::None, Death::AfterProduce, Death::AfterOffsets, Death::AfterCommit];
    for round in 0_usize.. {
        if !run_iteration(&harness, deaths[round % deaths.len()]).await {
            break;
        }
        if round % 5 == 4 {
            harness = harness.restart(|_| {}).await;
        }
        let done = committed(&harness, "out").await;
        assert_eq!(committed_offset(&harness, "g").await.unwrap_or_default(), done.len() as u64, "both or neither");
    }
    let expected: Vec<_> =
        read_values(&harness, "in").await.iter().map(|value| json!(value.as_u64().expect("a number") * 2)).collect();
    assert_eq!(expected.len(), RECORDS);
    assert_eq!(read_values(&harness, "out").await, expected);
}

async fn read_values(harness: &Harness, topic: &'static str) -> Vec<Value> {
    let path = format!("/v1/topics/{topic}/partitions/0/records?max_records=1000");
    super::values(&harness.get(&path).await.expect(200).json())
}

#[tokio::test]
async fn a_fenced_producer_and_its_successor_never_both_store_records() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("in").await;
    harness.topic("out").await;
    store(&harness, "in", 1).await;
    let zombie = begin(&harness, &init(&harness, "doubler").await).await;
    harness.send(producing(&harness, &zombie, "out", one_record("zombie"))).await.expect(200);
    let offsets = super::group_offsets("g", "in", 1);
    add_offsets(&harness, &zombie, &offsets).await.expect(200);
    // It stalls, and another one replaces it.
    let successor = begin(&harness, &init(&harness, "doubler").await).await;
    harness.send(producing(&harness, &successor, "out", one_record("successor"))).await.expect(200);
    assert_eq!(end(&harness, &zombie, "commit").await.expect(403).code(), "producer-fenced");
    assert_eq!((committed_offset(&harness, "g").await, committed(&harness, "out").await), (None, vec![] as Vec<Value>));
    add_offsets(&harness, &successor, &offsets).await.expect(200);
    end(&harness, &successor, "commit").await.expect(200);
    assert_eq!(
        (committed_offset(&harness, "g").await, committed(&harness, "out").await),
        (Some(1), vec![json!("successor")])
    );
    let all = harness.get("/v1/topics/out/partitions/0/records?isolation=read_uncommitted").await.expect(200).json();
    assert_eq!(super::values(&all), ["zombie", "successor"].map(Value::from));
}

fn one_record(value: &'static str) -> Value {
    json!([{ "value": value, "partition": 0 }])
}

#[tokio::test]
async fn a_whole_transaction_in_one_request_does_the_same() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("in").await;
    harness.topic("out").await;
    store(&harness, "in", 20).await;
    loop {
        let from = committed_offset(&harness, "g").await.unwrap_or_default();
        let page = harness.get(&format!("/v1/topics/in/partitions/0/records?offset={from}&max_records=3")).await;
        let page = page.expect(200).json();
        let read = page["records"].as_array().expect("records");
        if read.is_empty() {
            break;
        }
        let records: Vec<_> = read.iter().map(|record| json!({ "topic": "out", "value": record["value"] })).collect();
        let body = json!({ "records": records, "group_offsets": { "group": "g",
            "offsets": [{ "topic": "in", "partition": 0, "offset": page["next_offset"] }] } });
        // Twice, like a client that did not receive the first response.
        for replayed in ["", "true"] {
            let request = harness.request(Method::POST, "/v1/transactions/execute");
            let answer = harness.send(request.header("idempotency-key", format!("from {from}")).json(&body)).await;
            assert_eq!(answer.expect(200).header("idempotent-replayed"), replayed);
        }
    }
    assert_eq!(committed(&harness, "out").await, committed(&harness, "in").await);
}
