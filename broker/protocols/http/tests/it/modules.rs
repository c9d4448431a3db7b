//! Modules over HTTP, in a host that runs native functions.

mod calls;
mod contract;
mod faces;
mod filtering;
mod logs;
mod settings;
mod subscriptions;
mod trials;

use bytes::Bytes;
use http::Method;
pub(crate) use levada_fake_host::module;
use serde_json::{Value, json};

use crate::harness::{Answer, Harness};

/// Uploads a module.
pub(crate) async fn put(harness: &Harness, path: &str, wasm: Bytes) -> Answer {
    harness.body(Method::PUT, &format!("/v1/modules/{path}"), "application/wasm", wasm).await
}

/// Uploads a transform; `more` is its behaviour.
pub(crate) async fn put_transform(harness: &Harness, name: &str, more: Value) -> Value {
    put(harness, name, module(&["transform"], more)).await.expect(201).json()
}

/// Stores texts in partition 0, each with a key.
pub(crate) async fn store(harness: &Harness, topic: &str, texts: &[&str]) {
    let records: Vec<_> = texts.iter().map(|text| json!({ "key": "k", "value_text": text, "partition": 0 })).collect();
    let body = json!({ "records": records });
    harness.json(Method::POST, &format!("/v1/topics/{topic}/records"), &body).await.expect(200);
}

/// The texts of the records in a response.
pub(crate) fn texts(records: &Value) -> Vec<String> {
    records
        .as_array()
        .expect("records")
        .iter()
        .map(|record: &Value| record["value_text"].as_str().expect("a text").to_owned())
        .collect()
}
