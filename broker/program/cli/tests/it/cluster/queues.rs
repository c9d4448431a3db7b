//! The workers of a queue when its coordinator is killed.

use std::collections::BTreeSet;

use levada_api::Receive;
use levada_client::{AcksWord, NewRecord};
use levada_fixtures::CASES;
use levada_harness::patiently;
use serde_json::{Value, json};

use super::failover::coordinate_at_node_1;
use super::nodes::Nodes;
use super::socket::Socket;
use crate::module_proofs::broker::{header, texts};
use crate::program::PATIENCE;
use crate::queues::Endpoint;

/// The node that is killed.
const COORDINATOR: u32 = 1;
const OTHER: u32 = 2;

/// Three nodes with this flag, and the queue `q` for the topic `t`.
async fn start(flag: &str) -> Nodes {
    let mut nodes = Nodes::new();
    nodes.flags = (1..=3).map(|node| (node, flag.to_owned())).collect();
    let nodes = nodes.with_three().await;
    nodes.levada(1, "topic create t --replication-factor 3").ok();
    nodes.levada(1, "queue create q --topic t").ok();
    coordinate_at_node_1(&nodes).await;
    nodes
}

async fn store(nodes: &Nodes, value: &str) {
    let client = &nodes.at(OTHER).client;
    let records = [NewRecord::text(value)];
    client.produce_with_retries("t", &records, AcksWord::All, value, PATIENCE).await.expect("it is stored");
}

async fn kill_the_coordinator(nodes: &mut Nodes) {
    // On a busy machine, the leader may have moved.
    coordinate_at_node_1(nodes).await;
    nodes.fail_over(COORDINATOR).await;
}

async fn until_finished(nodes: &Nodes) {
    patiently("all records are finished", async || {
        nodes.at(OTHER).client.queue("q").await.is_ok_and(|queue| queue.lag == 0)
    })
    .await;
}

/// The next record must have this value. Returns its receipt.
async fn receive(socket: &mut Socket, value: u32) -> Value {
    let mut frame = socket.receive("records").await;
    assert_eq!(frame["records"][0]["value"], value, "{frame}");
    frame["records"][0]["receipt"].take()
}

async fn accept(socket: &mut Socket, receipt: Value) {
    socket.send(json!({ "type": "acknowledge", "id": 1, "accept": [receipt] })).await;
    assert_eq!(socket.receive("acknowledged").await["refused"], json!([]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscription_keeps_its_credit_and_its_locks_and_its_end_expires_them() {
    // The socket answers no ping while the test waits for the nodes.
    let mut nodes = start("--ws-ping-interval-ms=600000").await;
    let mut socket = Socket::open(nodes.address(OTHER)).await;
    socket.send(json!({ "type": "subscribe", "id": 1, "queue": "q", "lock_ms": 3_600_000 })).await;
    socket.send(json!({ "type": "credit", "id": 1, "records": 4 })).await;
    let mut receipts = Vec::new();
    for value in 1..=3 {
        store(&nodes, &value.to_string()).await;
        receipts.push(receive(&mut socket, value).await);
    }
    accept(&mut socket, receipts[0].take()).await;

    kill_the_coordinator(&mut nodes).await;
    store(&nodes, "4").await;
    let receipt = receive(&mut socket, 4).await;
    accept(&mut socket, receipt).await;
    accept(&mut socket, receipts[1].take()).await;
    drop(socket);
    let request = Receive { max_records: Some(9), wait_ms: Some(60_000), ..Receive::default() };
    let again = nodes.at(OTHER).client.receive("q", &request).await.expect("a response").records;
    assert_eq!(again.iter().map(|job| (job.record.offset, job.delivery_count)).collect::<Vec<_>>(), [(2, 2)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_webhook_runs_its_module_at_each_coordinator() {
    let mut endpoint = Endpoint::start().await;
    let mut nodes = start(&format!("--webhook-allow={}", endpoint.address)).await;
    nodes.at(COORDINATOR).put_shared("cases", CASES).await;
    let steps = r#"[{"transform":{"module":"cases"}}]"#;
    nodes.levada(OTHER, &format!("queue webhook set q http://{}/ --steps {steps}", endpoint.address)).ok();
    for value in ["none", "bad", "first"] {
        store(&nodes, value).await;
    }
    assert_eq!(endpoint.next().await.1, "first");
    until_finished(&nodes).await;

    kill_the_coordinator(&mut nodes).await;
    for value in ["reject", "three"] {
        store(&nodes, value).await;
    }
    let mut bodies = BTreeSet::new();
    while !bodies.contains("three") {
        bodies.insert(endpoint.next().await.1);
    }
    // A request can arrive twice.
    bodies.remove("first");
    assert_eq!(bodies.into_iter().collect::<Vec<_>>(), ["one", "three", "two"]);
    until_finished(&nodes).await;
    let letters = nodes.at(OTHER).all("t.dead-letter").await;
    assert_eq!(texts(&letters), ["bad", "reject"].map(|value| Some(value.to_owned())));
    let errors: Vec<_> = letters.iter().map(|letter| header(letter, "error")).collect();
    assert!(errors[0].contains("a bad record") && errors[1].contains("it asked for it"), "{errors:?}");
}
