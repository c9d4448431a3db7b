//! The workers of queues: waits that lose their permission, and who may have dead letters written. Not here: each
//! call's permissions (`table`).

use levada_engine::{ShareFetch, TopicPartition, new_lock_id};
use levada_harness::queues::{Worker, receiving, summary};
use levada_harness::simulate;

use super::*;
use crate::queues::LETTERS_TOPIC;
use crate::queues::sessions::share_fetch;

const WORKER: &str = "read group q, read topic t";

async fn queue(node: &Node) -> Worker {
    let owner = Worker { who: operator(), ..Worker::new(node, "q") };
    owner.put("t", &[]).await.expect("the queue is created");
    owner
}

#[test]
fn a_waiting_worker_ends_with_its_permission_and_locks_nothing_afterwards() {
    for lost in WORKER.split(", ") {
        simulate(1, async {
            let (node, _) = open(&["t"]).await;
            let owner = queue(&node).await;
            let worker = Worker { who: grant(&node, "a", WORKER).await, ..owner.clone() };
            let topic = node.describe_topic(&operator(), &name("t")).expect("it exists").id;
            let fetch = share_fetch(new_lock_id(), TopicPartition { topic, partition: p(0) }, 1);
            let kafka = node.share_fetch(&worker.who, &worker.queue, ShareFetch { wait: HOUR, ..fetch });
            let begun = tokio::time::Instant::now();
            let (received, fetched, ()) = tokio::join!(worker.try_receive(receiving(1, HOUR)), kafka, async {
                pass(MOMENT).await;
                revoke(&node, "a", lost).await;
            });
            assert!(begun.elapsed() < 2 * MOMENT);
            assert_denied(received, &format!("a may not {lost}"));
            assert!(fetched.expect("only its next fetch has the error").partitions.is_empty());
            send(&node, &operator(), "t", "later").await.expect("it is stored");
            assert_eq!(summary(&owner.receive(1).await), "later");
        });
    }
}

#[test]
fn a_worker_needs_no_permission_for_its_dead_letters() {
    simulate(1, async {
        let (node, _) = open(&["t"]).await;
        let owner = queue(&node).await;
        let worker = Worker { who: grant(&node, "a", WORKER).await, ..owner };
        send(&node, &operator(), "t", "bad").await.expect("it is stored");
        worker.reject(&worker.receive(1).await).await;
        pass(MOMENT).await;
        assert_eq!(stored(&node, "t.dead-letter").await, ["bad"]);
    });
}

#[test]
fn a_principal_that_may_not_read_the_topic_cannot_redirect_its_dead_letters() {
    simulate(1, async {
        let (node, _) = open(&["t", "own"]).await;
        queue(&node).await;
        let who = grant(&node, "a", "alter group q, read topic own, write topic own").await;
        let change = [(LETTERS_TOPIC.to_owned(), Some("own".to_owned()))].into();
        assert_denied(node.alter_queue_settings(&who, &group("q"), change, false).await, "a may not read topic t");
    });
}
