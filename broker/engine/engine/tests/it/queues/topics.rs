//! What happens to a queue when its topic changes: transactions, compaction, retention, more partitions, deletion.

use levada_engine::{AlterTopic, GroupStart, PutQueue, TransactionOutcome};
use levada_harness::{begin_with, to};
use levada_model::Offset;
use serde_json::json;

use super::*;

#[test]
fn only_a_queue_that_reads_uncommitted_records_gets_open_and_aborted_ones() {
    with_queue(&[], async |_, worker| {
        let engine = &worker.engine;
        let eager = Worker::create(engine, "eager", "t", &[("share.isolation.level", "read_uncommitted")]).await;
        send(&worker, "before").await;
        let aborted = begin_with(engine, "t", "aborted", vec![to(0, "aborted")]).await;
        let committed = begin_with(engine, "t", "committed", vec![to(0, "committed")]).await;
        send(&worker, "after").await;
        assert_eq!(worker.finish_all().await, ["before"]);
        assert_eq!(eager.finish_all().await, ["before", "aborted", "committed", "after"]);

        engine.end_transaction(&me(), aborted, TransactionOutcome::Abort).await.expect("it ends");
        expect(&worker, "").await;
        let commit = engine.end_transaction(&worker.who, committed, TransactionOutcome::Commit);
        let (jobs, ended) = tokio::join!(worker.wait_for(10, SECOND), commit);
        ended.expect("it ends");
        assert_eq!(summary(&jobs), "committed after");
        worker.accept(&jobs).await;
        for worker in [&worker, &eager] {
            expect(worker, "").await;
            let queue = worker.describe().await;
            assert_eq!((queue.lag, queue.lost), (0, 0), "markers are no records");
        }
    });
}

#[test]
fn compacted_records_finish_and_are_not_lost() {
    with_queue(&[], async |_, other| {
        let engine = &other.engine;
        create(engine, "c", 1, &[("cleanup.policy", json!("compact"))]).await;
        let worker = Worker::create(engine, "w", "c", &[]).await;
        send_to(engine, "c", "a=a1 b=b1 c=c1").await;
        let jobs = expect(&worker, "a1 b1 c1").await;
        worker.release(&jobs[..2], Some(0)).await;
        send_to(engine, "c", "d=d1 a=a2 c=c2 d=d2").await;
        engine.compact_topic(&me(), &name("c"), 10 * SECOND, true).await.expect("it is compacted");
        assert_eq!(stored(engine, "c").await, ["b1", "a2", "c2", "d2"]);

        // This record is gone before its letter is stored.
        worker.reject(&jobs[2..]).await;
        assert_eq!(worker.finish_all().await, ["b1", "a2", "c2", "d2"]);
        eventually("all are finished", async || worker.describe().await.lag == 0).await;
        assert_eq!(worker.describe().await.lost, 0);
    });
}

#[test]
fn records_that_retention_removes_count_as_lost_whatever_their_state() {
    with_queue(&[("order", "key")], async |cluster, worker| {
        send(&worker, "accepted k=delayed ready").await;
        let jobs = expect(&worker, "accepted delayed ready").await;
        worker.accept(&jobs[..1]).await;
        worker.release(&jobs[1..2], Some(3_600_000)).await;
        worker.release(&jobs[2..], Some(0)).await;
        send(&worker, "unread unread k=kept").await;
        worker.engine.truncate_topic(&me(), &name("t"), vec![(p(0), Offset(5))]).await.expect("it is truncated");
        assert_eq!(worker.finish_all().await, ["kept"]);
        let queue = restart(cluster, &worker).await.describe().await;
        assert_eq!((queue.lost, queue.lag, queue.delayed), (4, 0, 0));
    });
}

#[test]
fn a_queue_starts_where_the_topic_was_at_its_creation_and_skips_nothing_in_added_partitions() {
    with_queue(&[], async |_, other| {
        let engine = &other.engine;
        let worker = Worker::new(&other.engine, "latest");
        send(&worker, "old").await;
        let put = PutQueue { start: GroupStart::Latest, ..queue_of("t", &[]) };
        engine.put_queue(&me(), &worker.queue, put).await.expect("it is created");
        send(&worker, "new").await;
        grow(engine, 2).await;
        produce(engine, "t", vec![to(1, "second")]).await;
        let mut values = worker.finish_all().await;
        values.sort();
        assert_eq!(values, ["new", "second"]);

        let (jobs, _) = tokio::join!(worker.wait_for(1, 30 * SECOND), async {
            pass(SECOND).await;
            grow(engine, 3).await;
            produce(engine, "t", vec![to(2, "third")]).await
        });
        assert_eq!(summary(&jobs), "third");
    });
}

async fn grow(engine: &Engine, partitions: u32) {
    let more = AlterTopic { partitions: Some(partitions), ..AlterTopic::default() };
    engine.alter_topic(&me(), &name("t"), more).await.expect("it grows");
}

#[test]
fn a_queue_outlives_its_topic_and_delivers_all_of_the_next_topic_with_that_name() {
    with_queue(&[], async |_, worker| {
        send(&worker, "a b c").await;
        let old = expect(&worker, "a b c").await;
        worker.engine.delete_topic(&me(), &name("t")).await.expect("it is deleted");
        assert!(worker.try_receive(receiving(1, SECOND)).await.unwrap_or_default().is_empty());
        let queue = worker.describe().await;
        assert_eq!((queue.lag, queue.locked), (0, 0));
        assert!(queue.waiting.as_ref().is_some_and(|why| why.contains("topic")), "{queue:?}");

        create(&worker.engine, "t", 1, &[]).await;
        send(&worker, "x y").await;
        expect(&worker, "x y").await;
        assert_lock_lost(worker.acknowledge(accepting(&old)).await);
    });
}
