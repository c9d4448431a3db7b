//! An inlet at three nodes, of which one is killed.

use levada_harness::patiently;
use serde_json::Value;

use super::nodes::Nodes;
use crate::program::http_client;

/// Retries as a sender does. Returns the counts.
async fn deliver(nodes: &Nodes, node: u32, id: u32, body: String) -> Value {
    let url = format!("http://{}/in/shop/secret", nodes.address(node));
    let mut counts = Value::Null;
    patiently("the inlet responds with 200", async || {
        let response = http_client().post(&url).header("x-id", id).body(body.clone()).send().await.expect("a response");
        let status = response.status();
        counts = response.json().await.expect("JSON");
        assert!(status == 200 || status == 503, "{counts}");
        status == 200
    })
    .await;
    counts
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_repeat_is_known_at_another_node_and_after_a_failover() {
    let mut nodes = Nodes::patient().with_three().await;
    nodes.levada(1, "topic create t --partitions 3 --replication-factor 3").ok();
    nodes.levada(1, "inlet set shop --topic t --secret secret --id header:x-id --option key_pointer=/n").ok();
    for id in 0..12 {
        assert_eq!(deliver(&nodes, 1 + id % 3, id, format!(r#"{{"n":{id}}}"#)).await["stored"], 1);
        assert_eq!(deliver(&nodes, 1 + (id + 1) % 3, id, r#"{"n":-1}"#.to_owned()).await["repeated"], 1);
    }
    let listed = nodes.at(2).client.inlet_deliveries("shop").await.expect("a list");
    assert!(listed.deliveries.len() >= 8 * (3 - listed.missing_nodes.len()), "{listed:?}");
    let wrong = http_client().post(format!("http://{}/in/shop/wrong", nodes.address(3))).send().await;
    assert_eq!(wrong.expect("a response").status(), 401);
    patiently("the list has the failure at another node", async || {
        nodes.levada(2, "inlet list").ok().contains("failed with 401")
    })
    .await;

    nodes.fail_over(1).await;
    for id in 0..12 {
        assert_eq!(deliver(&nodes, 2, id, format!(r#"{{"n":{id},"try":2}}"#)).await["repeated"], 1);
        assert_eq!(deliver(&nodes, 3, id, r#"[{"n":1},{"n":2}]"#.to_owned()).await["repeated"], 2);
    }
    assert_eq!(nodes.at(2).all("t").await.len(), 12);
}
