//! Receiving, locks, and the four acknowledgements.

use std::assert_matches;

use levada_engine::{Acknowledge, Receive, new_lock_id};
use levada_harness::to;
use tokio::time::timeout;

use super::*;

#[test]
fn each_record_goes_to_one_worker_and_is_finished_alone() {
    with_queue(&[(LOCK_MS, "1000")], async |_, worker| {
        expect(&worker, "").await;
        send(&worker, "a b c d e").await;
        let first = worker.receive(2).await;
        assert_eq!(summary(&first), "a b");
        let second = expect(&worker, "c d e").await;
        expect(&worker, "").await;
        worker.accept(&[first[1].clone(), second[1].clone()]).await;
        let queue = worker.describe().await;
        assert_eq!((queue.lag, queue.locked), (3, 3));
        assert_eq!((queue.partitions[0].start_offset, queue.partitions[0].next_offset), (0, 5));

        pass(2 * SECOND).await;
        worker.accept(&expect(&worker, "a:2 c:2 e:2").await).await;
        pass(2 * SECOND).await;
        expect(&worker, "").await;
        let queue = worker.describe().await;
        assert_eq!((queue.lag, queue.locked, queue.partitions[0].start_offset), (0, 0, 5));
    });
}

#[test]
fn partitions_take_turns_and_max_bytes_allows_one_record() {
    with_queue(&[], async |_, other| {
        create(&other.engine, "wide", 3, &[]).await;
        let worker = Worker::create(&other.engine, "w", "wide", &[]).await;
        let large = "x".repeat(1_000);
        produce(&worker.engine, "wide", (0..12).map(|index| to(index % 3, &large)).collect()).await;
        let mut partitions = Vec::new();
        for _ in 0..6 {
            let jobs = worker.try_receive(Receive { max_bytes: 1, ..receiving(10, SECOND) }).await.expect("a receive");
            assert_eq!(jobs.len(), 1);
            partitions.push(jobs[0].partition);
        }
        partitions.sort_unstable();
        assert_eq!(partitions, [0, 0, 1, 1, 2, 2]);
    });
}

#[test]
fn an_accept_counts_until_the_next_delivery_but_release_and_extend_need_the_lock() {
    with_queue(&[(LOCK_MS, "1000")], async |_, worker| {
        send(&worker, "a b").await;
        let old = expect(&worker, "a b").await;
        pass(2 * SECOND).await;
        assert_lock_lost(worker.acknowledge(releasing(&old, None)).await);
        assert_lock_lost(worker.acknowledge(extending(&old, None)).await);
        worker.accept(&old[..1]).await;

        let new = expect(&worker, "b:2").await;
        assert_lock_lost(worker.acknowledge(rejecting(&old[1..])).await);
        let refused = worker.acknowledge(accepting(&old)).await.expect("the first accept is repeated");
        assert_eq!(
            refused.iter().map(|refusal| refusal.receipt.clone()).collect::<Vec<_>>(),
            [old[1].receipt.to_string()]
        );
        assert_eq!(worker.describe().await.locked, 1);

        worker.accept(&new).await;
        worker.reject(&old).await;
        pass(SECOND).await;
        let queue = worker.describe().await;
        assert_eq!((queue.lag, queue.dead_letters), (0, 0));
    });
}

#[test]
fn a_lock_lasts_as_long_as_the_queue_the_receive_or_the_last_extension_says() {
    with_queue(&[(LOCK_MS, "1000")], async |_, worker| {
        send(&worker, "a").await;
        let longer = Receive { lock_ms: Some(3_000), ..receiving(1, SECOND) };
        worker.try_receive(longer).await.expect("a receive");
        let jobs = expect_after(&worker, 3 * SECOND, "a:2").await;
        pass(SECOND / 2).await;
        worker.acknowledge(extending(&jobs, None)).await.expect("it has the lock");
        let jobs = expect_after(&worker, SECOND, "a:3").await;
        worker.acknowledge(extending(&jobs, Some(2_000))).await.expect("it has the lock");
        expect_after(&worker, 2 * SECOND, "a:4").await;
    });
}

#[test]
fn the_backoff_doubles_up_to_its_limit_unless_a_release_names_its_delay() {
    with_queue(&[("retry.backoff.ms", "500"), ("retry.backoff.max.ms", "1500")], async |_, worker| {
        send(&worker, "a").await;
        let mut jobs = expect(&worker, "a").await;
        for (delay_ms, wait_ms, next) in
            [(None, 500, "a:2"), (None, 1_000, "a:3"), (None, 1_500, "a:4"), (Some(3_000), 3_000, "a:5")]
        {
            worker.release(&jobs, delay_ms).await;
            let queue = worker.describe().await;
            assert_eq!((queue.lag, queue.locked, queue.delayed), (1, 0, 1));
            jobs = expect_after(&worker, Duration::from_millis(wait_ms), next).await;
        }
        let uncounted = Acknowledge { is_uncounted: true, ..releasing(&jobs, Some(0)) };
        worker.acknowledge(uncounted).await.expect("it has the lock");
        expect(&worker, "a:5").await;
    });
}

#[test]
fn a_receive_stores_its_accepts_before_it_waits() {
    with_queue(&[(LOCK_MS, "1000")], async |_, worker| {
        send(&worker, "a b").await;
        let old = expect(&worker, "a b").await;
        pass(2 * SECOND).await;
        let new = worker.receive(1).await;
        let request = Receive { accept: receipts(&old), ..receiving(10, Duration::ZERO) };
        let received = worker.engine.receive(&me(), &worker.queue, request).await.expect("a refusal is no error");
        assert_eq!((received.parts.len(), received.refused.len()), (0, 1));
        assert_eq!(received.refused[0].receipt, old[0].receipt.to_string());

        let request = Receive { accept: receipts(&new), ..receiving(10, 60 * SECOND) };
        assert!(timeout(SECOND / 2, worker.try_receive(request)).await.is_err());
        assert_eq!(worker.describe().await.lag, 0);
    });
}

#[test]
fn waiting_workers_are_served_in_order_and_one_that_has_left_locks_nothing() {
    with_queue(&[], async |_, worker| {
        let mut waiting = Vec::new();
        for _ in 0..4 {
            let worker = worker.clone();
            waiting.push(tokio::spawn(async move { worker.wait_for(1, 20 * SECOND).await }));
            pass(SECOND / 10).await;
        }
        waiting.remove(0).abort();
        pass(SECOND / 10).await;
        let begun = Instant::now();
        send(&worker, "a b").await;
        for expected in ["a", "b"] {
            assert_eq!(summary(&waiting.remove(0).await.expect("no panic")), expected);
        }
        assert!(begun.elapsed() < SECOND / 5, "{:?}", begun.elapsed());
        assert_eq!(waiting.remove(0).await.expect("no panic"), []);
        assert!(begun.elapsed() > 19 * SECOND);
        send(&worker, "c").await;
        expect(&worker, "c").await;
    });
}

#[test]
fn the_end_of_a_subscription_expires_only_its_own_locks() {
    with_queue(&[], async |_, worker| {
        send(&worker, "a b c").await;
        let lock = new_lock_id();
        for lock in [Some(lock), None, Some(lock)] {
            worker.try_receive(Receive { lock, ..receiving(1, SECOND) }).await.expect("a receive");
        }
        worker.engine.expire_locks_later(&worker.queue, lock);
        assert_eq!(summary(&worker.wait_for(10, SECOND).await), "a:2 c:2");
    });
}

#[test]
fn locks_receipts_counts_and_delays_survive_a_power_cut() {
    with_queue(&[(LOCK_MS, "2000")], async |cluster, worker| {
        send(&worker, "accepted delayed locked kept new").await;
        let jobs = worker.receive(4).await;
        worker.accept(&jobs[..1]).await;
        worker.release(&jobs[1..2], Some(5_000)).await;
        let due = Instant::now() + 5 * SECOND;
        pass(SECOND).await;

        let worker = restart(cluster, &worker).await;
        worker.accept(&expect(&worker, "new").await).await;
        worker.acknowledge(extending(&jobs[3..], Some(60_000))).await.expect("it still has the lock");
        worker.accept(&expect_after(&worker, 2 * SECOND, "locked:2").await).await;
        expect_after(&worker, due - Instant::now(), "delayed:2").await;
    });
}

#[test]
fn a_wrong_acknowledgement_changes_nothing() {
    with_queue(&[], async |_, worker| {
        let other = Worker::create(&worker.engine, "other", "t", &[]).await;
        send(&worker, "a b").await;
        let jobs = expect(&worker, "a b").await;
        let (first, second) = jobs.split_at(1);
        let wrong = [
            Acknowledge::default(),
            Acknowledge { release: receipts(first), ..accepting(&jobs) },
            Acknowledge { accept: receipts(first), ..releasing(second, Some(7 * 86_400_000 + 1)) },
            Acknowledge { accept: receipts(first), ..extending(second, Some(99)) },
            Acknowledge { accept: vec![jobs[0].receipt; 10_001], ..Acknowledge::default() },
        ];
        for (index, request) in wrong.into_iter().enumerate() {
            let result = worker.acknowledge(request).await;
            assert_matches!(result, Err(QueueError::Invalid(_)), "{index}: {result:?}");
        }
        let short = Receive { lock_ms: Some(99), accept: receipts(first), ..receiving(1, SECOND) };
        assert_matches!(worker.try_receive(short).await, Err(QueueError::Invalid(_)));
        // The other queue has finished the same offsets.
        assert_eq!(other.finish_all().await, ["a", "b"]);
        assert_lock_lost(other.acknowledge(accepting(&jobs)).await);
        assert_eq!(worker.describe().await.locked, 2);
    });
}
