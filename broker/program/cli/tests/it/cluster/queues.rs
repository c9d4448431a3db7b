//! The workers of a queue when its coordinator is killed.

use std::collections::BTreeSet;

use levada_api::Receive;
use levada_client::{AcksWord, NewRecord};
use levada_fixtures::CASES;
use levada_harness::patiently;
use serde_json::{Value, json};

use super::failover::partition_of_group;
use super::nodes::Nodes;
use super::socket::Socket;
use crate::module_proofs::broker::{header, texts};
use crate::program::PATIENCE;
use crate::queues::Endpoint;

/// Creates the queue `q` for the topic `t`. Returns the node of its coordinator, and another node.
async fn create_queue(nodes: &Nodes) -> (u32, u32) {
    nodes.levada(1, "topic create t --replication-factor 3").ok();
    nodes.levada(1, "queue create q --topic t").ok();
    nodes.wait_until_in_sync();
    let coordinator = partition_of_group(nodes).await.leader.expect("it is in sync");
    (coordinator, coordinator % 3 + 1)
}

async fn store(nodes: &Nodes, node: u32, value: &str) {
    let (client, records) = (&nodes.at(node).client, [NewRecord::text(value)]);
    client.produce_with_retries("t", &records, AcksWord::All, value, PATIENCE).await.expect("it is stored");
}

async fn kill(nodes: &mut Nodes, node: u32) {
    nodes.wait_until_in_sync();
    nodes.kill(node);
    nodes.until("the node is dead", |cluster| !cluster.nodes[node as usize - 1].alive).await;
}

async fn until_finished(nodes: &Nodes, node: u32) {
    patiently("all records are finished", async || nodes.at(node).client.queue("q").await.is_ok_and(|it| it.lag == 0))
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
    let mut nodes = Nodes::new().with_three().await;
    let (coordinator, other) = create_queue(&nodes).await;
    let mut socket = Socket::open(nodes.address(other)).await;
    socket.send(json!({ "type": "subscribe", "id": 1, "queue": "q", "lock_ms": 3_600_000 })).await;
    socket.send(json!({ "type": "credit", "id": 1, "records": 4 })).await;
    let mut receipts = Vec::new();
    for value in 1..=3 {
        store(&nodes, other, &value.to_string()).await;
        receipts.push(receive(&mut socket, value).await);
    }
    accept(&mut socket, receipts[0].take()).await;

    kill(&mut nodes, coordinator).await;
    store(&nodes, other, "4").await;
    let receipt = receive(&mut socket, 4).await;
    accept(&mut socket, receipt).await;
    accept(&mut socket, receipts[1].take()).await;
    drop(socket);
    let request = Receive { max_records: Some(9), wait_ms: Some(60_000), ..Receive::default() };
    let again = nodes.at(other).client.receive("q", &request).await.expect("a response").records;
    assert_eq!(Vec::from_iter(again.iter().map(|job| (job.record.offset, job.delivery_count))), [(2, 2)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_webhook_runs_its_module_at_each_coordinator() {
    let (mut endpoint, mut nodes) = (Endpoint::start().await, Nodes::new());
    nodes.flags = (1..=3).map(|node| (node, format!("--webhook-allow={}", endpoint.address))).collect();
    let mut nodes = nodes.with_three().await;
    let (coordinator, other) = create_queue(&nodes).await;
    nodes.at(coordinator).put("cases", CASES).await;
    let steps = r#"[{"transform":{"module":"cases"}}]"#;
    nodes.levada(other, &format!("queue webhook set q http://{}/ --steps {steps}", endpoint.address)).ok();
    for value in ["none", "bad", "first"] {
        store(&nodes, other, value).await;
    }
    assert_eq!(endpoint.next().await.1, "first");
    until_finished(&nodes, other).await;

    kill(&mut nodes, coordinator).await;
    for value in ["reject", "three"] {
        store(&nodes, other, value).await;
    }
    let mut bodies = BTreeSet::new();
    while !bodies.contains("three") {
        bodies.insert(endpoint.next().await.1);
    }
    assert_eq!(Vec::from_iter(bodies), ["one", "three", "two"]);
    until_finished(&nodes, other).await;
    let letters = nodes.at(other).all("t.dead-letter").await;
    assert_eq!(texts(&letters), ["bad", "reject"].map(|value| Some(value.to_owned())));
    let errors = Vec::from_iter(letters.iter().map(|letter| header(letter, "error")));
    assert!(errors[0].contains("a bad record") && errors[1].contains("it asked for it"), "{errors:?}");
}
