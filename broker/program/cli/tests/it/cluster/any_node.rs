//! Each kind of request at a node that has no copy of its records.

use levada_client::NewRecord;
use serde_json::json;

use super::nodes::Nodes;
use super::socket::Socket;
use crate::module_proofs::broker::texts;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cursors_long_polls_event_streams_websockets_and_groups_work_at_every_node() {
    let nodes = Nodes::new().with_three().await;
    nodes.levada(2, "topic create t --replication-factor 1").ok();
    let mut cursor = nodes.at(3).client.fetch_topic("t", "latest", None, 0).await.expect("it exists at once").cursor;
    for node in 1..=3 {
        let events = nodes.spawn(node, &format!("consume t --follow --from={cursor}"));
        let mut socket = Socket::open(nodes.address(node)).await;
        assert_eq!(socket.receive("welcome").await["node"], node);
        socket.send(json!({ "type": "subscribe", "id": 1, "topics": ["t"], "cursor": cursor })).await;
        socket.receive("subscribed").await;
        socket.send(json!({ "type": "credit", "id": 1, "records": 10 })).await;

        let produce = json!({ "type": "produce", "id": 2, "topic": "t", "records": [{ "value": node }] });
        let poll = nodes.at(node).client.fetch_topic("t", &cursor, None, 60_000);
        let polled = tokio::join!(poll, socket.send(produce)).0.expect("a page");
        assert_eq!(texts(&polled.records), [Some(node.to_string())]);
        assert_eq!(events.line(), node.to_string());
        assert_eq!(socket.receive("records").await["records"][0]["value"], node);
        // The group continues after what it has committed at the node before.
        assert_eq!(nodes.levada(node, "consume t --group g --follow --max 1").ok(), format!("{node}\n"));
        cursor = polled.cursor;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_module_counts_each_record_once_after_the_node_of_its_upload_and_of_its_task_is_killed() {
    let mut nodes = Nodes::new().with_three().await;
    let source = nodes.at(1).client.create_topic("in", 1, [].into()).await.expect("it is created");
    let first = source.partitions[0].replicas[0];
    let other = first % 3 + 1;
    nodes.at(first).put_example("record-count").await;
    let count = json!({ "window": { "tumbling": { "size_ms": 1000 } }, "aggregate": { "module": "record-count" } });
    nodes.at(other).aggregate("counts", 1, count).await;
    let record = [NewRecord { timestamp: Some(1), ..NewRecord::text("x").with_key("k") }];
    nodes.at(other).store("in", &record).await;
    assert_eq!(nodes.at(other).rows("counts", 1).await, ["k [0,1000)=1"]);
    nodes.fail_over(first).await;
    nodes.at(other).store("in", &record).await;
    assert_eq!(nodes.at(other).rows("counts", 2).await, ["k [0,1000)=1", "k [0,1000)=2"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_redrive_continues_at_each_node_and_sends_each_dead_letter_back_once() {
    let nodes = Nodes::new().with_three().await;
    for topic in ["t", "t.dead-letter"] {
        nodes.levada(1, &format!("topic create {topic} --partitions 1 --replication-factor 1")).ok();
    }
    nodes.at(2).server.pipe(&["produce", "t.dead-letter", "--header", "original_topic=t"], "1\n2\n3\n").ok();
    for node in 1..=3 {
        let sent = nodes.levada(node, "dlq redrive t.dead-letter --yes --max 1 --output json").json();
        assert_eq!((&sent[0]["offset"], &sent[0]["outcome"]), (&json!(node - 1), &json!("sent")), "{sent}");
    }
    assert_eq!(nodes.levada(1, "dlq redrive t.dead-letter --output json").json(), json!([]));
    assert_eq!(nodes.levada(2, "consume t").ok(), "1\n2\n3\n");
}
