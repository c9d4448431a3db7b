//! `max_bytes` cuts a stored batch in each read that has this parameter, and the next read continues after the cut.

use serde_json::{Value, json};

use crate::groups::member::{Member, places};
use crate::harness::Harness;
use crate::produce::{produce, topic};
use crate::queues::{post, put};

const BATCH_RECORDS: u64 = 6;
const VALUE_BYTES: usize = 1_000;
/// Values of `max_bytes`, each with the records of one response.
const LIMITS: [(usize, usize); 2] = [(1, 1), (VALUE_BYTES * 5 / 2, 2)];

#[tokio::test]
async fn max_bytes_cuts_the_read_of_a_partition_and_of_a_topic() {
    let harness = with_batches(1).await;
    for (max_bytes, count) in LIMITS {
        for (path, start, next) in [("partitions/0/records", "offset", "next_offset"), ("records", "from", "cursor")] {
            let mut position = String::new();
            assert_pages(count, async || {
                let path = format!("/v1/topics/t/{path}?max_bytes={max_bytes}{position}");
                let answer = harness.get(&path).await.expect(200).json();
                position = format!("&{start}={}", answer[next].to_string().trim_matches('"'));
                records(&answer)
            })
            .await;
        }
    }
}

#[tokio::test]
async fn max_bytes_cuts_the_read_of_a_group_and_of_a_queue() {
    let harness = with_batches(1).await;
    for (max_bytes, count) in LIMITS {
        let mut member = Member::join(&harness, &format!("g{count}"), &["t"]).await;
        assert_pages(count, async || member.fetch(&format!("max_bytes={max_bytes}&wait_ms=60000")).await).await;

        put(&harness, &format!("q{count}"), "t", json!({})).await.expect(201);
        assert_pages(count, async || {
            let body = json!({ "max_records": 100, "max_bytes": max_bytes, "wait_ms": 60_000, "lock_ms": 600_000 });
            records(&post(&harness, &format!("q{count}/receive"), body).await.expect(200).json())
        })
        .await;
    }
}

#[tokio::test]
async fn the_partitions_of_a_topic_share_max_bytes_and_exceed_it_by_one_record_at_most() {
    let harness = with_batches(3).await;
    for (max_bytes, count) in [(1, 1), (6_500, 7), (8_500, 8)] {
        let answer = harness.get(&format!("/v1/topics/t/records?max_bytes={max_bytes}")).await.expect(200).json();
        assert_eq!(records(&answer).len(), count, "{max_bytes}");
    }
}

/// A node with the topic `t`, which has one batch in each partition.
async fn with_batches(partitions: u32) -> Harness {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "t", partitions, json!({})).await;
    for partition in 0..partitions {
        let records = vec![json!({ "partition": partition, "value": "x".repeat(VALUE_BYTES) }); BATCH_RECORDS as usize];
        produce(&harness, "t", json!({ "records": records }).to_string()).await.expect(200);
    }
    harness
}

/// Asserts that the reads return the batch of the first partition, `count` records at a time.
async fn assert_pages(count: usize, mut read: impl AsyncFnMut() -> Vec<Value>) {
    let all: Vec<_> = (0..BATCH_RECORDS).map(|offset| (0, offset)).collect();
    for page in all.chunks(count) {
        assert_eq!(places(&read().await), page);
    }
}

fn records(answer: &Value) -> Vec<Value> {
    answer["records"].as_array().expect("records").clone()
}
