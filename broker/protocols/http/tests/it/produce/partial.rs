//! Produces of which one partition stores its records and another fails.

use std::path::PathBuf;
use std::sync::Arc;

use http::Method;
use levada_engine::{EngineOptions, OpenError};
use levada_log::SimStorage;
use levada_model::SystemClock;
use serde_json::json;

use super::{count, produce, topic};
use crate::contract::Contract;
use crate::harness::{Answer, Harness};
use crate::ws::client::Client;

/// The keys of these values belong to both partitions.
pub(crate) const VALUES: &str = r#"[{"id":"a"},{"id":"b"},{"id":"c"},{"id":"d"},{"id":"e"},{"id":"f"}]"#;

/// A broker whose topic `t` has two partitions, of which the second has lost its files.
pub(crate) struct Damaged {
    pub(crate) harness: Harness,
    disk: SimStorage,
    lost: Vec<(String, Vec<u8>)>,
}

impl Damaged {
    pub(crate) async fn start(contract: Arc<Contract>) -> Self {
        let disk = SimStorage::new(Arc::new(SystemClock));
        let mut harness = Harness::start_with(contract, |_| {}, on(&disk, Vec::new())).await;
        harness.node.opened().await.expect("it opens");
        topic(&harness, "t", 2, json!({})).await;
        let first = r#"{"records":[{"value":0,"partition":0},{"value":0,"partition":1}]}"#;
        produce(&harness, "t", first).await.expect(200);
        let id = harness.get("/v1/topics/t").await.json()["id"].as_str().expect("an id").to_owned();
        let harness = harness.restart_with(|_| {}, on(&disk, Vec::new())).await;
        let paths = disk.paths().into_iter().filter(|path| path.contains(&format!("{id}/1/")));
        let lost: Vec<_> = paths.map(|path| (path.clone(), disk.contents(path))).collect();
        let others = lost
            .iter()
            .map(|(path, _)| (path.clone(), disk.contents(path.replace(&format!("{id}/1/"), &format!("{id}/0/")))));
        let harness = harness.restart_with(|_| {}, on(&disk, others.collect())).await;
        Self { harness, disk, lost }
    }

    /// The broker after a restart with the lost files.
    pub(crate) async fn restored(self) -> Harness {
        self.harness.restart_with(|_| {}, on(&self.disk, self.lost)).await
    }
}

/// Overwrites files, and opens the engine on this disk.
fn on(
    disk: &SimStorage,
    files: Vec<(String, Vec<u8>)>,
) -> impl FnOnce(EngineOptions) -> Result<EngineOptions, OpenError> + Send + use<> {
    let disk = disk.clone();
    move |options| {
        files.iter().for_each(|(path, bytes)| disk.overwrite(path, bytes));
        Ok(EngineOptions { storage: Arc::new(disk), data_dir: PathBuf::from("data"), ..options })
    }
}

async fn send_with_key(harness: &Harness, path: &str, body: &'static str) -> Answer {
    let request = harness.request(Method::POST, &format!("/v1/topics/t/{path}")).header("idempotency-key", path);
    harness.send(request.header("content-type", "application/json").body(body)).await
}

#[tokio::test]
async fn with_a_key_a_partial_failure_is_an_error_whose_retry_stores_the_rest() {
    const RECORDS: &str = r#"{"records":[{"value":1,"partition":0},{"value":2,"partition":1}]}"#;
    let requests = [("records", RECORDS, 2), ("values?key_pointer=/id", VALUES, 6)];
    let damaged = Damaged::start(Arc::new(Contract::load())).await;
    let mut results = Vec::new();
    for (path, body, records) in requests {
        let answer = send_with_key(&damaged.harness, path, body).await.expect(503);
        let problem = answer.json();
        assert_eq!((answer.code().as_str(), answer.header("retry-after")), ("partition-unavailable", "1"));
        assert_eq!((&problem["effect"], &problem["retryable"]), (&json!("partial"), &json!(true)));
        let listed = problem["records"].as_array().expect("the results").clone();
        assert_eq!(listed.len(), records);
        results.push(listed);
    }
    let harness = damaged.restored().await;
    for ((path, body, _), before) in requests.into_iter().zip(results) {
        let after = send_with_key(&harness, path, body).await.expect(200).json();
        for (before, after) in before.iter().zip(after["records"].as_array().expect("the results")) {
            if after["partition"] == 0 {
                assert_eq!(before["offset"], after["offset"]);
            } else {
                assert_eq!(before["problem"]["code"], "partition-unavailable");
            }
        }
    }
    assert_eq!(count(&harness, "t").await, 2 + 2 + 6, "each record is stored once");
}

#[tokio::test]
async fn without_a_key_a_partial_failure_is_503_with_each_result_and_so_are_lines_that_cannot_be_stored_now() {
    let Damaged { harness, .. } = Damaged::start(Arc::new(Contract::load())).await;
    let records = r#"{"records":[{"value":1,"partition":0},{"value":2,"partition":1}]}"#;
    let problem = produce(&harness, "t", records).await.expect(503).json();
    assert_eq!((&problem["effect"], &problem["records"][0]["offset"]), (&json!("partial"), &json!(1)));
    assert_eq!(problem["records"][1]["problem"]["code"], "partition-unavailable");
    let lines = "x\n{\"value\":1,\"partition\":1}\n";
    let answer = harness.body(Method::POST, "/v1/topics/t/records", "application/x-ndjson", lines).await;
    assert_eq!(answer.expect(503).code(), "partition-unavailable");
}

#[tokio::test]
async fn only_a_sender_that_asks_for_a_report_gets_207_and_the_topic_names_the_cause() {
    let Damaged { harness, .. } = Damaged::start(Arc::new(Contract::load())).await;
    for (query, status) in [
        ("partial=report", 207),
        ("", 503),
        ("partial=fail", 503),
        ("on_error=skip", 503),
        ("on_error=dead-letter", 503),
    ] {
        let path = format!("/v1/topics/t/values?key_pointer=/id&{query}");
        let answer = harness.body(Method::POST, &path, "application/json", VALUES).await.expect(status).json();
        assert_eq!(answer["effect"] == "partial", status == 503, "{answer}");
    }
    let cause = &harness.get("/v1/topics/t").await.expect(200).json()["rejected_writes"][0];
    assert_eq!((&cause["code"], &cause["count"]), (&json!("partition-unavailable"), &json!(5)));
}

#[tokio::test]
async fn the_retry_of_a_partial_write_with_dead_letters_stores_only_the_rest() {
    const BODY: &str =
        r#"{"records":[{"value":1,"partition":0},{"value":0,"partition":9},{"value":2,"partition":1},7]}"#;
    let damaged = Damaged::start(Arc::new(Contract::load())).await;
    send_with_key(&damaged.harness, "records?on_error=dead-letter", BODY).await.expect(503);
    let harness = damaged.restored().await;
    send_with_key(&harness, "records?on_error=dead-letter", BODY).await.expect(200);
    assert_eq!((count(&harness, "t").await, count(&harness, "t.dead-letter").await), (2 + 2, 2));
}

#[tokio::test]
async fn rest_proxy_fails_a_partial_write_and_lists_each_result() {
    const V2: &str = "application/vnd.kafka.json.v2+json";
    let Damaged { harness, .. } = Damaged::start(Arc::new(Contract::load())).await;
    let records = r#"{"records":[{"value":1,"partition":0},{"value":2,"partition":1}]}"#;
    let error = harness.body(Method::POST, "/topics/t", V2, records).await.expect(503).json();
    assert_eq!([&error["error_code"], &error["offsets"][0]["offset"], &error["offsets"][1]["error_code"]], [503, 1, 2]);
    harness.body(Method::POST, "/topics/t/partitions/1", V2, r#"{"records":[{"value":3}]}"#).await.expect(503);
}

#[tokio::test]
async fn a_partial_write_over_a_websocket_gets_an_error_with_each_result() {
    let Damaged { harness, .. } = Damaged::start(Arc::new(Contract::load())).await;
    let mut socket = Client::open(&harness).await;
    let records = json!([{ "value": 1, "partition": 0 }, { "value": 2, "partition": 1 }]);
    socket.send(json!({ "type": "produce", "id": 1, "topic": "t", "records": records })).await;
    let problem = &socket.expect("error").await["problem"];
    assert_eq!((&problem["effect"], &problem["records"][0]["offset"]), (&json!("partial"), &json!(1)));
}
