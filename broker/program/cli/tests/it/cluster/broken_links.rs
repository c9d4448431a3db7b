//! What operators, load balancers and Kafka clients see of a broken link. Not here: that all work continues, which the
//! simulation's liveness mode tests.

use levada_harness::{Wait, patiently};
use levada_kafka::TestClient;
use levada_kafka::messages::metadata;

use super::links::Links;
use super::nodes::Nodes;
use crate::program::{ReservedPort, http_client};

async fn probe(nodes: &Nodes, node: u32, query: &str) -> u16 {
    let response = http_client().get(format!("{}/readyz{query}", nodes.at(node).server.url)).send().await;
    response.expect("a response").status().as_u16()
}

/// How many brokers a node names in its metadata, and its open connection. None if the node has closed it first.
async fn count_brokers(port: &ReservedPort) -> Option<(usize, TestClient)> {
    const HOST: &[u8] = b"127.0.0.1";
    let mut client = TestClient::connect(port.address()).await;
    client.send_bytes(&TestClient::frame(4, 1, &metadata::Request::default())).await;
    let response = client.receive_frame().await?;
    Some((response.windows(HOST.len()).filter(|bytes| *bytes == HOST).count(), client))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broken_link_is_named_and_the_clients_of_one_end_are_sent_away_until_the_repair() {
    let links = Links::default();
    let mut nodes = Nodes::new().without_join_secret();
    let kafka_ports = [(); 3].map(|()| ReservedPort::new());
    for (node, port) in (1..).zip(&kafka_ports) {
        let proxy = links.proxy(nodes.address(node)).await;
        nodes
            .flags
            .insert(node, format!("--advertise={proxy} --node-timeout-ms=3000 --kafka-listen={}", port.address()));
    }
    let nodes = nodes.with_three().await;

    links.cut(&[(nodes.address(3), nodes.address(2))]);
    patiently("node 1 names the link", async || {
        nodes.levada(1, "cluster describe").out.contains("warning: node 3 cannot call node 2")
            && nodes.metrics(1).await.contains("levada_link_broken{from=\"3\",to=\"2\"} 1\n")
    })
    .await;
    // On a busy machine, an election can make either end the controller.
    let mut client = Wait::patient()
        .until_ok(async || {
            for node in [2, 3] {
                if probe(&nodes, node, "?in_service=true").await == 503
                    && probe(&nodes, node, "").await == 200
                    && let Some((2, client)) = count_brokers(&kafka_ports[node as usize - 1]).await
                {
                    return Ok(client);
                }
            }
            Err("both ends are in service".to_owned())
        })
        .await;
    assert_eq!(client.receive_frame().await, None, "the node closes the connection");

    links.cut(&[]);
    nodes.until("no link is named", |cluster| cluster.broken_links.is_empty()).await;
    for (node, port) in (1..).zip(&kafka_ports) {
        patiently("the node is in service", async || {
            probe(&nodes, node, "?in_service=true").await == 200 && matches!(count_brokers(port).await, Some((3, _)))
        })
        .await;
    }
}
