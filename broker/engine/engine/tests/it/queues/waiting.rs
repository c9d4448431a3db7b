//! Records that wait: they block no others, and neither they nor dead letters expire under a retention that nobody
//! chose for them. Not here: the cost of many (`levada_coordinator`).

use levada_engine::{Acknowledgement, ProduceRecord, RangeAcknowledgements, ShareFetch, ShareHeartbeat, new_lock_id};
use levada_harness::{Bench, START, alter};
use levada_log::Storage;
use levada_model::{Header, Offset};
use levada_soak::quick_or_full;
use serde_json::json;

use super::sessions::{share_fetch, share_join};
use super::*;
use crate::cluster::availability::create_on;
use crate::cluster::groups::group_at;

const DAY_MS: i64 = 86_400_000;
const DELAYED: (&str, &str) = ("delay.header", "at");

/// A record that is due this long after the start of the simulation.
fn delayed(key: &str, value: &str, delay_ms: i64) -> ProduceRecord {
    let mut new = record(key, value);
    new.record.headers.push(Header { name: "at".to_owned(), value: Some((START.0 + delay_ms).to_string().into()) });
    new
}

/// Lets seconds pass, and runs retention on all nodes. Returns the log start of a topic at a node.
async fn log_start_after(cluster: &Cluster, seconds: u32, node: u32, topic: &str) -> u64 {
    pass(seconds * SECOND).await;
    for node in cluster.running() {
        cluster.node(node).run_maintenance().await;
    }
    log_start(&cluster.node(node), topic)
}

fn log_start(engine: &Engine, topic: &str) -> u64 {
    engine.describe_topic(&me(), &name(topic)).expect("it exists").partitions[0].log_start_offset.0
}

#[test]
fn a_due_record_passes_many_delayed_ones_also_after_a_failover() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let engine = cluster.node(1);
        create(&engine, "t", 1, &[]).await;
        let queue = group_at(&cluster, 2).await;
        let worker = Worker::create(&engine, &queue, "t", &[DELAYED, ("order", "key")]).await;
        cluster.in_sync().await;
        let count = quick_or_full(15_000, 1_000_000);
        for first in (0..count).step_by(5_000) {
            let records = (first..first + 5_000).map(|n| delayed(&n.to_string(), "later", DAY_MS + n * 7_919 % DAY_MS));
            offsets(&produce(&engine, "t", records.collect()).await);
        }
        send(&worker, "7=behind new=now").await;
        worker.accept(&expect(&worker, "now").await).await;
        let scratch = cluster.options(2).data_dir.join("state/scratch");
        assert_eq!(cluster.disk(2).list(&scratch).expect("the folder exists").len(), 1);

        cluster.power_cut(2);
        cluster.in_sync().await;
        send(&worker, "8=behind new=again").await;
        worker.accept(&expect(&worker, "again").await).await;
        let queue = worker.describe().await;
        assert_eq!((queue.delayed, queue.lag, queue.waiting), (count as u64, count as u64 + 2, None));
        engine.delete_queue(&me(), &worker.queue).await.expect("it is deleted");
    });
}

#[test]
fn retention_keeps_a_delayed_record_on_another_node_until_it_is_finished() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let engine = cluster.node(1);
        create_on(&cluster, &[&[3]], &[("retention.ms", json!(1_000))]).await;
        let worker = Worker::create(&engine, &group_at(&cluster, 2).await, "t", &[DELAYED]).await;
        cluster.in_sync().await;
        let due_ms = engine.now().0 - START.0 + 20_000;
        offsets(&produce(&engine, "t", vec![delayed("", "job", due_ms)]).await);
        assert_eq!(log_start_after(&cluster, 5, 3, "t").await, 0);
        cluster.power_cut(3);
        cluster.restart(3).await;
        cluster.in_sync().await;
        assert_eq!(log_start_after(&cluster, 20, 3, "t").await, 0);
        worker.accept(&expect(&worker, "job").await).await;
        assert_eq!(log_start_after(&cluster, 0, 3, "t").await, 1);
    });
}

#[test]
fn retention_keeps_a_record_that_waits_for_its_retry() {
    with_queue(&[], async |cluster, worker| {
        alter(&worker.engine, "t", &[("retention.ms", json!(1_000))]).await;
        send(&worker, "job").await;
        worker.release(&expect(&worker, "job").await, Some(10_000)).await;
        assert_eq!(log_start_after(cluster, 12, 1, "t").await, 0);
        worker.accept(&expect(&worker, "job:2").await).await;
        assert_eq!(log_start_after(cluster, 0, 1, "t").await, 1);
    });
}

#[test]
fn a_queue_counts_what_retention_removes_also_while_no_worker_receives() {
    with_queue(&[], async |cluster, worker| {
        alter(&worker.engine, "t", &[("retention.ms", json!(1_000))]).await;
        send(&worker, "old").await;
        assert_eq!(log_start_after(cluster, 5, 1, "t").await, 1);
        assert_eq!(worker.describe().await.lost, 1);
        send(&worker, "new").await;
        expect(&worker, "new").await;
        assert_eq!(worker.describe().await.lost, 1);
    });
}

#[test]
fn dead_letters_expire_under_their_own_retention_but_not_under_that_of_the_node() {
    simulate(1, async {
        let cluster = Cluster::start_with(1, |_, options| options.default_retention_ms = Some(1_000)).await;
        let engine = cluster.node(1);
        create(&engine, "t", 1, &[]).await;
        send_to(&engine, "t", "job").await;
        for topic in ["t.dead-letter", "failed"] {
            let worker = Worker::create(&engine, topic, "t", &[(LETTERS_TOPIC, topic)]).await;
            worker.reject(&expect(&worker, "job").await).await;
            wait_for_letters(&worker, 1).await;
        }
        assert_eq!(log_start_after(&cluster, 5, 1, "t").await, 1);
        for topic in ["t.dead-letter", "failed"] {
            assert_eq!(stored(&engine, topic).await, ["job"]);
            alter(&engine, topic, &[("retention.ms", json!(1_000))]).await;
            assert_eq!(log_start_after(&cluster, 0, 1, topic).await, 1);
        }
    });
}

#[tokio::test]
async fn the_built_in_retention_does_not_apply_to_a_default_dead_letter_topic() {
    let (bench, _) = Bench::sim();
    let engine = Engine::open(bench.options()).expect("it opens");
    for (topic, retention_ms, expected) in [("t", 14 * DAY_MS, 1), ("t.dead-letter", -1, 0)] {
        assert_eq!(create(&engine, topic, 1, &[]).await.effective_config["retention.ms"], retention_ms);
        send_to(&engine, topic, "old").await;
        bench.clock.advance(40 * DAY_MS);
        engine.run_maintenance().await;
        assert_eq!(log_start(&engine, topic), expected);
    }
}

#[test]
fn a_queue_of_share_consumers_stores_the_dead_letters_of_each_topic_in_its_default_topic() {
    with_queue(&[], async |_, other| {
        let worker = Worker::new(&other.engine, "kafka");
        let engine = &worker.engine;
        create(engine, "u", 1, &[]).await;
        let join = ShareHeartbeat { topics: Some(vec![name("t"), name("u")]), ..share_join("t") };
        let joined = engine.share_heartbeat(&me(), &worker.queue, join).await.expect("it joins");
        for topic in ["t", "u"] {
            send_to(engine, topic, topic).await;
        }
        let lock = new_lock_id();
        for partition in joined.and_then(|reply| reply.partitions).expect("it has partitions") {
            for _ in 0..5 {
                let request = share_fetch(lock, partition, 1);
                engine.share_fetch(&me(), &worker.queue, request).await.expect("a fetch");
                let release = Acknowledgement::Release { delay_ms: None, jitter_percent: 0 };
                let acknowledgements =
                    vec![RangeAcknowledgements { partition, ranges: vec![(Offset(0)..Offset(1), release)] }];
                let request = ShareFetch { acknowledgements, ..share_fetch(lock, partition, 0) };
                engine.share_fetch(&me(), &worker.queue, request).await.expect("an acknowledgement");
            }
        }
        wait_for_letters(&worker, 2).await;
        for topic in ["t", "u"] {
            assert_eq!(stored(engine, &format!("{topic}.dead-letter")).await, [topic]);
        }
        assert_eq!(worker.describe().await.discarded, 0);
    });
}
