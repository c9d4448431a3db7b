//! Creating, changing, pausing, resetting and deleting queues, and their limits.

use std::assert_matches;

use levada_engine::{GroupError, GroupStart};
use levada_harness::to;

use super::*;
use crate::cluster::groups::set_offset;
use crate::groups::{group, joining};

#[test]
fn a_put_replaces_the_settings_and_keeps_the_records_and_a_wrong_one_changes_nothing() {
    with_queue(&[(DELIVERIES, "3")], async |_, worker| {
        create(&worker.engine, "u", 1, &[]).await;
        send(&worker, "a b").await;
        worker.accept(&worker.receive(1).await).await;
        let before = worker.describe().await;
        for (topic, config) in [("u", &[][..]), ("t", &[("order", "key")][..])] {
            let result = worker.put(topic, config).await;
            assert_matches!(result, Err(QueueError::Conflict(_)));
        }
        let new = Worker::new(&worker.engine, "new");
        for wrong in [(LOCK_MS, "99"), (DELIVERIES, "0"), (LETTERS_TOPIC, "t"), (LETTERS_TOPIC, "__audit"), ("x", "1")]
        {
            for worker in [&worker, &new] {
                let error = worker.put("t", &[wrong]).await.expect_err("it is wrong");
                assert_matches!(error, QueueError::Config(_) | QueueError::Invalid(_), "{wrong:?}: {error}");
            }
        }
        assert_matches!(new.put("missing", &[]).await, Err(QueueError::TopicNotFound(_)));
        assert_matches!(new.try_receive(receiving(1, SECOND)).await, Err(QueueError::NotFound(_)));
        assert_eq!(worker.describe().await, before);

        assert!(!worker.put("t", &[(LOCK_MS, "500")]).await.expect("it is valid"));
        assert_eq!(worker.describe().await.config[DELIVERIES], 10);
        expect(&worker, "b").await;
        expect_after(&worker, SECOND / 2, "b:2").await;
    });
}

#[test]
fn queues_and_consumer_groups_share_their_names_but_not_their_lists() {
    with_queue(&[], async |_, worker| {
        let engine = &worker.engine;
        engine.join_group(&me(), &group("g"), joining(&["t"])).await.expect("it joins");
        assert_matches!(Worker::new(engine, "g").put("t", &[]).await, Err(QueueError::ConsumerGroup(_)));
        let joined = engine.join_group(&me(), &worker.queue, joining(&["t"])).await;
        assert_matches!(joined, Err(GroupError::InconsistentProtocol));
        assert!(set_offset(engine, "q", "t", 0).await.is_err());
        assert!(Worker::new(engine, "__processor.p").put("t", &[]).await.is_err());

        for queue in ["r", "s"] {
            Worker::create(engine, queue, "t", &[]).await;
        }
        let page = engine.list_queues(&me(), Some(&worker.queue), 1).await.expect("a page");
        assert_eq!(page.iter().map(|queue| &*queue.name).collect::<Vec<_>>(), ["r"]);
        let groups = engine.list_groups(&me(), None, 10).await.expect("a page");
        assert_eq!(groups.iter().map(|summary| summary.group.as_str()).collect::<Vec<_>>(), ["g"]);
    });
}

#[test]
fn a_paused_queue_takes_acknowledgements_and_its_waiting_workers_continue_after_the_resume() {
    with_queue(&[], async |cluster, worker| {
        send(&worker, "a b").await;
        let jobs = worker.receive(1).await;
        worker.pause(true).await;
        let worker = restart(cluster, &worker).await;
        worker.accept(&jobs).await;
        let queue = worker.describe().await;
        assert!(queue.paused && queue.waiting.is_some() && queue.lag == 1, "{queue:?}");
        tokio::join!(expect_after(&worker, 2 * SECOND, "b"), async {
            pass(2 * SECOND).await;
            worker.pause(false).await;
        });
    });
}

#[test]
fn a_reset_repeats_or_skips_records_and_no_receipt_outlives_a_reset_or_a_deletion() {
    with_queue(&[], async |cluster, worker| {
        send(&worker, "a b").await;
        let old = expect(&worker, "a b").await;
        worker.accept(&old[..1]).await;
        worker.engine.reset_queue(&me(), &worker.queue, GroupStart::Earliest).await.expect("a reset");
        let new = expect(&worker, "a b").await;
        assert_lock_lost(worker.acknowledge(accepting(&old)).await);

        send(&worker, "skipped").await;
        let queue = worker.engine.reset_queue(&me(), &worker.queue, GroupStart::Latest).await.expect("a reset");
        assert_eq!((queue.lag, queue.locked), (0, 0));
        assert_lock_lost(worker.acknowledge(accepting(&new)).await);
        send(&worker, "c").await;
        let last = expect(&worker, "c").await;

        let (waited, deleted) = tokio::join!(worker.try_receive(receiving(1, 20 * SECOND)), async {
            pass(SECOND).await;
            worker.engine.delete_queue(&me(), &worker.queue).await
        });
        assert!(deleted.is_ok() && matches!(waited, Err(QueueError::NotFound(_))), "{deleted:?} {waited:?}");
        let worker = restart(cluster, &worker).await;
        assert!(worker.put("t", &[]).await.expect("it is created"));
        assert_eq!(worker.finish_all().await, ["a", "b", "skipped", "c"]);
        assert_lock_lost(worker.acknowledge(accepting(&last)).await);
    });
}

#[test]
fn the_limit_of_locks_counts_records_so_a_stuck_record_does_not_stop_its_partition() {
    with_queue(&[(LOCKS_MAX, "2")], async |_, worker| {
        send(&worker, "stuck b c d e").await;
        let jobs = expect(&worker, "stuck b").await;
        expect(&worker, "").await;
        let waiting = worker.describe().await.waiting;
        assert!(waiting.as_ref().is_some_and(|why| why.contains(LOCKS_MAX)), "{waiting:?}");
        worker.accept(&jobs[1..]).await;
        assert_eq!(worker.finish_all().await, ["c", "d", "e"]);
        let queue = worker.describe().await;
        assert_eq!((queue.lag, queue.waiting), (1, None));
    });
}

#[test]
fn a_partition_opens_more_than_its_even_part_and_the_queue_says_until_when_records_are_delayed() {
    with_queue(&[], async |_, other| {
        create(&other.engine, "wide", 50, &[]).await;
        let worker = Worker::create(&other.engine, "w", "wide", &[]).await;
        let records = (0..2_001).map(|_| to(0, "x"));
        produce(&worker.engine, "wide", records.collect()).await;
        let jobs = worker.receive(3_000).await;
        assert_eq!(jobs.len(), 2_000);
        worker.release(&jobs, Some(3_600_000)).await;
        expect(&worker, "x").await;
        let queue = worker.describe().await;
        let minutes = queue.delayed_until.map(|end| (end - levada_harness::START.0) / 60_000);
        assert_eq!((queue.waiting, minutes), (None, Some(60)));
    });
}
