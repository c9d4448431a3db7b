//! What could stop a queue: a missing replica, a time in the wrong unit, an unfit topic for dead letters.

use std::assert_matches;

use levada_engine::CreateTopic;
use levada_harness::{set, to};
use levada_model::{Header, NodeId};
use serde_json::json;

use super::*;
use crate::cluster::groups::set_offset;

#[test]
fn a_partition_without_its_replica_is_reported_until_it_can_be_read() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let new = CreateTopic { name: name("t"), partitions: 1, config: set(&[]) };
        cluster.node(1).create_topic_on(&me(), new, vec![vec![NodeId(3)]]).await.expect("a topic");
        let worker = Worker::create(&cluster.node(1), "q", "t", &[]).await;
        send(&worker, "a").await;
        cluster.kill(3);
        cluster.in_sync().await;
        worker.try_receive(receiving(1, SECOND)).await.expect_err("the record cannot be read");
        let waiting = worker.describe().await.waiting;
        assert!(waiting.as_ref().is_some_and(|why| why.starts_with("partition 0 of t has no leader")), "{waiting:?}");

        cluster.restart(3).await;
        cluster.in_sync().await;
        assert_eq!(summary(&worker.wait_for(1, 10 * SECOND).await), "a");
        assert_eq!(worker.describe().await.waiting, None);
    });
}

#[test]
fn a_compacted_topic_is_refused_for_dead_letters() {
    with_queue(&[], async |_, worker| {
        create(&worker.engine, "c", 1, &[("cleanup.policy", json!("compact"))]).await;
        let refused = worker.put("t", &[(LETTERS_TOPIC, "c")]).await;
        assert_matches!(&refused, Err(QueueError::Invalid(why)) if why.contains("compacted"));
    });
}

#[test]
fn a_topic_for_dead_letters_that_is_compacted_later_is_reported_with_the_remedy() {
    with_queue(&[(LETTERS_TOPIC, "c")], async |_, worker| {
        create(&worker.engine, "c", 1, &[("cleanup.policy", json!("compact"))]).await;
        send(&worker, "keyless").await;
        worker.reject(&worker.receive(1).await).await;
        pass(SECOND).await;
        let waiting = worker.describe().await.waiting;
        assert!(waiting.as_ref().is_some_and(|why| why.contains("set its cleanup.policy to delete")), "{waiting:?}");
    });
}

#[test]
fn a_time_in_another_unit_gives_a_dead_letter_and_a_far_time_waits() {
    with_queue(&[("delay.header", "at")], async |_, worker| {
        let wrong = ["1798602191", "1798602191.26", "20270131", "3600000", "1798602191000000", "1798602191000000000"];
        let records = wrong.into_iter().chain(["0", "1969-01-01", "32503680000000"]).map(|time| {
            let mut new = to(0, time);
            new.record.headers.push(Header { name: "at".to_owned(), value: Some(time.into()) });
            new
        });
        offsets(&produce(&worker.engine, "t", records.collect()).await);
        expect(&worker, "0 1969-01-01").await;
        wait_for_letters(&worker, 6).await;
        assert_eq!(stored(&worker.engine, "t.dead-letter").await, wrong);
        let error = letters(&worker.engine, "t.dead-letter").await.remove(0).error;
        assert!(error.as_ref().is_some_and(|error| error.contains("not seconds")), "{error:?}");
        assert_eq!(worker.describe().await.delayed, 1);
    });
}

#[test]
fn a_consumer_that_names_a_queue_is_told_to_receive() {
    with_queue(&[], async |_, worker| {
        let refused = set_offset(&worker.engine, "q", "t", 0).await.expect_err("it is a queue");
        assert!(refused.to_string().contains("/v1/queues/NAME/receive"), "{refused}");
    });
}
