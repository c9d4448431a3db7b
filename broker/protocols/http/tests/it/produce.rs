//! Produce requests of every kind: errors, and records that are stored once.

pub(crate) mod batches;
mod contents;
mod feeds;
mod habits;
mod json;
mod known_types;
mod ndjson;
mod once;
pub(crate) mod partial;
mod placing;
mod raw;
mod rest_proxy;
mod senders;
mod values;
mod wire_format;

use http::Method;
use serde_json::{Value, json};

use crate::harness::{Answer, Harness};

/// Sends a JSON body to a topic's records.
pub(crate) async fn produce(harness: &Harness, topic: &str, body: impl Into<reqwest::Body>) -> Answer {
    harness.body(Method::POST, &format!("/v1/topics/{topic}/records"), "application/json", body).await
}

/// A body without a Content-Length.
pub(crate) fn chunked(text: impl Into<String>) -> reqwest::Body {
    reqwest::Body::wrap_stream(futures_util::stream::iter([Ok::<_, !>(text.into())]))
}

/// Stores values, which are JSON texts.
pub(crate) async fn store(harness: &Harness, topic: &str, values: &[&str]) -> Value {
    let records: Vec<_> = values.iter().map(|value| format!("{{\"value\":{value}}}")).collect();
    produce(harness, topic, format!("{{\"records\":[{}]}}", records.join(","))).await.expect(200).json()
}

/// Creates a topic with partitions and settings.
pub(crate) async fn topic(harness: &Harness, name: &str, partitions: u32, config: Value) {
    let body = json!({ "name": name, "partitions": partitions, "config": config });
    harness.json(Method::POST, "/v1/topics", &body).await.expect(201);
}

/// A read of a partition from its beginning.
pub(crate) async fn read(harness: &Harness, topic: &str, partition: u32, query: &str) -> Value {
    harness.get(&format!("/v1/topics/{topic}/partitions/{partition}/records?{query}")).await.expect(200).json()
}

/// How many records a partition has.
pub(crate) async fn count(harness: &Harness, topic: &str) -> u64 {
    let topic = harness.get(&format!("/v1/topics/{topic}")).await.expect(200).json();
    let ends = topic["partitions"].as_array().expect("partitions").iter();
    ends.map(|partition| partition["high_watermark"].as_u64().expect("an offset")).sum()
}

/// One field of all records of partition 0.
pub(crate) async fn column(harness: &Harness, topic: &str, field: &str) -> Value {
    let read = read(harness, topic, 0, "").await;
    read["records"].as_array().expect("records").iter().map(|record| record[field].clone()).collect()
}

/// Asserts that the `detail` of a problem contains these words.
#[track_caller]
pub(crate) fn assert_says(answer: &Answer, words: &str) {
    assert!(answer.json()["detail"].as_str().is_some_and(|detail| detail.contains(words)), "no {words:?}: {answer:?}");
}

/// Text as Windows PowerShell writes it to a file.
pub(crate) fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// The stored bytes of the value.
pub(crate) async fn raw_value(harness: &Harness, topic: &str, partition: u32, offset: u64) -> Vec<u8> {
    let path = format!("/v1/topics/{topic}/partitions/{partition}/records/{offset}?raw");
    let response = harness.stream(harness.request(Method::GET, &path)).await;
    assert_eq!(response.status().as_u16(), 200, "{path}");
    response.bytes().await.expect("a whole body").to_vec()
}
