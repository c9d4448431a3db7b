//! The sender in a cluster.

use levada_harness::simulate;

use super::*;

/// The only node with a sender.
pub(super) async fn sender(cluster: &ClusterOf<Node>) -> u32 {
    let mut nodes = Vec::new();
    until("one node has the sender", async || {
        nodes = cluster.running();
        nodes.retain(|node| !cluster.node(*node).webhooks.stats().is_empty());
        nodes.len() == 1
    })
    .await;
    nodes[0]
}

#[test]
fn after_a_crash_another_node_repeats_only_the_open_requests() {
    simulate(1, async {
        let (cluster, node, receiver) = start(3, &[]).await;
        receiver.follow(|_| (SECOND, status(200)));
        node.add(&["1"; 20]).await;
        node.put(json!({"concurrency": 4})).await;
        drop(node);
        receiver.until_posts(8).await;
        let first = sender(&cluster).await;
        cluster.kill(first);
        let second = sender(&cluster).await;
        cluster.node(second).until_finished().await;
        assert_eq!((receiver.ids().len(), receiver.posts().len()), (20, 24));
    });
}

#[test]
fn a_shutdown_repeats_no_quick_request() {
    simulate(1, async {
        let (cluster, node, receiver) = start(3, &[]).await;
        receiver.follow(|_| (SECOND / 2, status(200)));
        node.add(&["1"; 40]).await;
        node.put(json!({"concurrency": 4})).await;
        drop(node);
        receiver.until_posts(8).await;
        cluster.stop(sender(&cluster).await).await;
        cluster.node(sender(&cluster).await).until_finished().await;
        assert_eq!((receiver.ids().len(), receiver.posts().len()), (40, 40));
    });
}

#[test]
fn each_node_shows_the_last_error_and_a_deletion_at_any_node_ends_the_sender() {
    simulate(1, async {
        let (cluster, node, receiver) = start(3, &[]).await;
        receiver.always(status(503));
        node.put(json!({})).await;
        node.add(&["1"]).await;
        receiver.until_posts(2).await;
        for node in 1..=3 {
            let error = cluster.node(node).last_error().await.expect("it fails");
            assert_eq!(error.reason, "the endpoint returned status 503");
        }
        let sender = sender(&cluster).await;
        cluster.node(cluster.other_than(&[sender])).webhooks.delete_webhook(&me(), &jobs()).await.expect("it exists");
        until("the sender has ended", async || cluster.node(sender).webhooks.stats().is_empty()).await;
        let count = receiver.posts().len();
        pass(5 * SECOND).await;
        assert_eq!((receiver.posts().len(), node.queue().await.locked), (count, 0));
    });
}

#[test]
fn changes_of_a_busy_webhook_cost_no_delivery() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(3, &[("share.delivery.count.limit", json!(1))]).await;
        node.add(&["1"; 100]).await;
        for timeout_ms in 1_000..1_020 {
            node.put(json!({"concurrency": 1, "timeout_ms": timeout_ms})).await;
        }
        node.until_finished().await;
        assert_eq!((receiver.ids().len(), receiver.posts().len()), (100, 100));
    });
}
