//! The topics of a queue: who may add one, who sees them, and who may name the one for dead letters.

use levada_engine::{ConsumerAction, GroupStart, ShareHeartbeat, new_lock_id};
use levada_harness::queues::Worker;
use levada_harness::{eventually, simulate};

use super::*;
use crate::queues::sessions::{share_fetch, share_join};
use crate::queues::{LETTERS_TOPIC, wait_for_letters};

#[test]
fn a_worker_cannot_add_a_topic_to_a_queue_that_has_its_own() {
    simulate(1, async {
        let (node, _) = open(&["t", "other"]).await;
        Worker::create(&node, "q", "t", &[]).await;
        let who = grant(&node, "a", "read group q, read topic t, read topic other").await;
        assert_denied(node.share_heartbeat(&who, &group("q"), share_join("other")).await, "a may not alter group q");
        assert_eq!(node.describe_queue(&operator(), &group("q")).await.expect("it exists").topics, ["t"]);
        node.share_heartbeat(&who, &group("q"), share_join("t")).await.expect("it joins");
    });
}

#[test]
fn the_dead_letters_of_share_consumers_wait_until_the_creator_of_the_queue_may_write_them() {
    simulate(1, async {
        let (node, _) = open(&["t"]).await;
        let who = grant(&node, "a", "read group q, read topic t").await;
        let worker = Worker { who: operator(), ..Worker::new(&node, "q") };
        let joined = node.share_heartbeat(&who, &worker.queue, share_join("t")).await.expect("it joins");
        let partition = joined.and_then(|reply| reply.partitions?.pop_first()).expect("it has the partition");
        send(&node, &operator(), "t", "job").await.expect("it is stored");
        let lock = new_lock_id();
        for _ in 0..5 {
            node.share_fetch(&who, &worker.queue, share_fetch(lock, partition, 1)).await.expect("a fetch");
            node.expire_locks(&worker.queue, lock).await;
        }
        eventually("the dead letter waits", async || {
            worker.describe().await.waiting.is_some_and(|why| why.contains("a may not write topic t.dead-letter"))
        })
        .await;
        grant(&node, "a", "write topic t.dead-letter").await;
        wait_for_letters(&worker, 1).await;
        assert_eq!(worker.describe().await.config[LETTERS_TOPIC], "t.dead-letter");
    });
}

#[test]
fn an_added_topic_does_not_keep_the_owner_from_pausing_and_deleting_the_queue() {
    simulate(1, async {
        let (node, _) = open(&["t", "other"]).await;
        let queue = Worker::create(&node, "q", "t", &[]).await.queue;
        for action in [ConsumerAction::Join, ConsumerAction::Leave] {
            let heartbeat = ShareHeartbeat { action, ..share_join("other") };
            node.share_heartbeat(&operator(), &queue, heartbeat).await.expect("a heartbeat");
        }
        let owner = grant(&node, "a", "alter group q, delete group q, read topic t").await;
        assert_denied(node.reset_queue(&owner, &queue, GroupStart::Latest).await, "a may not read topic other");
        node.pause_queue(&owner, &queue, true).await.expect("it is paused");
        node.delete_queue(&owner, &queue).await.expect("it is deleted");
    });
}

#[test]
fn the_settings_of_a_queue_name_its_topic_for_dead_letters_only_to_those_who_may_see_that_topic() {
    simulate(1, async {
        let (node, _) = open(&["t"]).await;
        let queue = Worker::create(&node, "q", "t", &[]).await.queue;
        for (grants, expected) in [("describe group q", None), ("describe topic t.*", Some(name("t.dead-letter")))] {
            let who = grant(&node, "a", grants).await;
            assert_eq!(node.queue_settings(&who, &queue).await.expect("it may").dead_letter_topic, expected);
        }
    });
}

#[test]
fn the_denial_of_the_default_topic_for_dead_letters_recommends_no_grant() {
    simulate(1, async {
        let (node, _) = open(&["t"]).await;
        let team = Worker { who: grant(&node, "a", "create group q, read topic t").await, ..Worker::new(&node, "q") };
        assert_denied(team.put("t", &[]).await, "to a topic of your own");
    });
}

#[test]
fn the_lag_of_a_queue_includes_the_topics_that_the_client_may_not_see() {
    simulate(1, async {
        let (node, _) = open(&["t"]).await;
        let owner = Worker::create(&node, "q", "t", &[]).await;
        send(&node, &operator(), "t", "job").await.expect("it is stored");
        let seen = Worker { who: grant(&node, "a", "read group q").await, ..owner }.describe().await;
        assert_eq!((seen.lag, seen.topic, seen.partitions), (1, None, Vec::new()));
    });
}
