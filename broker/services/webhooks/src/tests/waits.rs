//! What the queue says while its webhook waits, and what ends the wait.

use levada_harness::simulate;
use levada_model::limits::{READ_BYTES_DEFAULT, READS_BYTES_MAX};

use super::*;

#[test]
fn each_node_names_the_end_of_retry_after_and_a_resume_ends_it() {
    simulate(1, async {
        let (cluster, node, receiver) = start(3, &[]).await;
        receiver.always(retry_after(503, "Tue, 14 Nov 2023 23:00:00 GMT"));
        node.put(json!({})).await;
        node.add(&["1"]).await;
        pass(5 * SECOND).await;
        for node in 1..=3 {
            let waiting = cluster.node(node).waiting().await;
            let (first, rest) = waiting.split_once("2023-11-14T").expect(&waiting);
            assert_eq!(first, "the webhook sends no new record before ");
            assert!(("22:59:59".."23:00:01").contains(&rest), "{waiting}");
            assert!(
                rest.ends_with("Z, as Retry-After asks; the last failure: the endpoint returned status 503"),
                "{rest}"
            );
        }
        receiver.always(status(200));
        node.pause_queue(&me(), &jobs(), false).await.expect("it exists");
        pass(SECOND).await;
        let queue = node.queue().await;
        assert_eq!((queue.lag, queue.waiting), (0, None));
    });
}

#[test]
fn a_backoff_names_its_records_its_end_and_its_cause() {
    let unreachable = PostResult::NotConnected("refused".to_owned());
    for (reply, what, cause) in [
        (unreachable, "sends no new record before 2023-", "cannot connect: refused"),
        (status(429), "sends new records, but repeats no failed one before 2023-", "status 429"),
    ] {
        simulate(1, async {
            let (_cluster, node, receiver) = start(1, &[]).await;
            receiver.always(reply);
            node.put(json!({})).await;
            node.add(&["1"]).await;
            pass(20 * SECOND).await;
            let waiting = node.waiting().await;
            assert!(waiting.contains(what) && waiting.ends_with(cause), "{waiting}");
        });
    }
}

#[test]
fn an_endpoint_that_hangs_leaves_half_of_the_memory_for_reads() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[]).await;
        // The sender's own share is small, as if other webhooks hung.
        let mut others = node.webhooks.senders.memory.join();
        _ = others.set(READS_BYTES_MAX / 2 - 4 * READ_BYTES_DEFAULT);
        receiver.follow(|_| (10 * SECOND, status(200)));
        let large = "x".repeat(600_000);
        for _ in 0..8 {
            node.add(&[&large]).await;
        }
        node.put(json!({"concurrency": 256})).await;
        pass(5 * SECOND).await;
        assert!((2..=5).contains(&receiver.0.lock().open), "{}", receiver.0.lock().open);
        assert!(node.waiting().await.ends_with("the memory for webhooks is full"));
        node.until_finished().await;
    });
}

#[test]
fn requests_that_hang_are_named_after_some_seconds() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[]).await;
        receiver.follow(|_| (100 * SECOND, status(200)));
        node.add(&["1"; 9]).await;
        node.put(json!({})).await;
        pass(2 * SECOND).await;
        assert_eq!(node.waiting().await, "");
        pass(5 * SECOND).await;
        let waiting = node.waiting().await;
        assert!(waiting.starts_with("the webhook waits for a response, at most until 2023-"), "{waiting}");
    });
}
