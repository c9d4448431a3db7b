//! Records that are rejected, or have failed too often.

use levada_access::AccessChange;
use levada_engine::{ProduceRecord, Redrive};
use levada_harness::START;
use levada_model::{Header, Principal, limits};

use super::*;
use crate::access::RedriveFailed;

#[test]
fn a_rejected_record_becomes_one_letter_with_its_origin_and_a_redrive_to_its_topic_reaches_every_queue() {
    with_queue(&[], async |_, worker| {
        let other = Worker::create(&worker.engine, "other", "t", &[]).await;
        let mut bad = ProduceRecord { timestamp: Some(START), ..record("k", "bad") };
        bad.record.headers.push(Header { name: "own".to_owned(), value: None });
        produce(&worker.engine, "t", vec![record("", "good"), bad]).await;
        let jobs = expect(&worker, "good bad").await;
        worker.accept(&jobs[..1]).await;
        worker.release(&jobs[1..], Some(0)).await;
        let jobs = expect(&worker, "bad:2").await;
        for _ in 0..2 {
            worker.reject(&jobs).await;
        }
        wait_for_letters(&worker, 1).await;
        assert_eq!(worker.describe().await.lag, 0);
        let expected = DeadLetter {
            original_topic: "t".to_owned(),
            original_partition: Some(0),
            original_offset: Some(1),
            original_timestamp: Some(START.0),
            error: Some("wrong".to_owned()),
            group: Some("q".to_owned()),
            module: None,
            attempts: Some(2),
            redrive_count: 0,
        };
        assert_eq!(letters(&worker.engine, "t.dead-letter").await, [expected]);

        let from = Some(StartPosition::Earliest);
        let remaining = Vec::new();
        let redrive = Redrive {
            max: 10,
            rate: None,
            max_redrives: 3,
            to: Some(name("t")),
            force: true,
            from,
            dry_run: false,
            wait: SECOND,
            remaining,
        };
        worker.engine.redrive::<RedriveFailed>(&me(), &name("t.dead-letter"), redrive, None).await.expect("a redrive");
        let received = worker.engine.receive(&me(), &worker.queue, receiving(10, SECOND)).await.expect("a receive");
        let again = received.parts[0].fetched.records().next().expect("a record").expect("it is sound").record;
        assert_eq!(again.key.as_deref(), Some(&b"k"[..]));
        assert_eq!(again.headers.iter().map(|header| &*header.name).collect::<Vec<_>>(), ["own", "redrive_count"]);
        assert_eq!(other.finish_all().await, ["good", "bad", "bad"]);
    });
}

#[test]
fn the_letter_of_a_record_at_a_limit_can_be_read_and_sent_back() {
    with_queue(&[], async |_, worker| {
        let mut records = vec![record("", &"v".repeat(limits::MESSAGE_BYTES_MAX))];
        for count in [994, 999, limits::RECORD_HEADERS_MAX] {
            let mut full = record("", "v");
            full.record.headers.resize(count, Header { name: "h".to_owned(), value: None });
            records.push(full);
        }
        for record in records {
            produce(&worker.engine, "t", vec![record]).await;
            worker.reject(&worker.receive(1).await).await;
        }
        wait_for_letters(&worker, 4).await;
        let of_letters = Worker::create(&worker.engine, "of-letters", "t.dead-letter", &[]).await;
        assert_eq!(of_letters.finish_all().await.len(), 4);

        let from = Some(StartPosition::Earliest);
        let remaining = Vec::new();
        let redrive = Redrive {
            max: 10,
            rate: None,
            max_redrives: 3,
            to: Some(name("t")),
            force: true,
            from,
            dry_run: false,
            wait: SECOND,
            remaining,
        };
        worker.engine.redrive::<RedriveFailed>(&me(), &name("t.dead-letter"), redrive, None).await.expect("a redrive");
        let mut counts = Vec::new();
        for _ in 0..4 {
            let received = worker.engine.receive(&me(), &worker.queue, receiving(1, SECOND)).await.expect("a receive");
            let again = received.parts[0].fetched.records().next().expect("a record").expect("it is sound").record;
            counts.push(again.headers.len());
        }
        assert_eq!(counts, [0, 995, 1_000, 1_000]);
    });
}

#[test]
fn a_last_delivery_comes_alone_and_its_release_or_expiry_gives_a_letter() {
    with_queue(&[(DELIVERIES, "3"), (LOCK_MS, "1000"), (LETTERS_TOPIC, "failed")], async |_, worker| {
        send(&worker, "crashes released innocent").await;
        expect(&worker, "crashes released innocent").await;
        expect_after(&worker, SECOND, "crashes:2 released:2 innocent:2").await;
        send(&worker, "later").await;
        pass(2 * SECOND).await;
        let crashed = expect(&worker, "crashes:3").await;
        worker.release(&expect(&worker, "released:3").await, None).await;
        worker.accept(&expect(&worker, "innocent:3").await).await;
        worker.accept(&expect(&worker, "later").await).await;

        wait_for_letters(&worker, 2).await;
        assert_eq!(stored(&worker.engine, "failed").await, ["released", "crashes"]);
        assert!(
            letters(&worker.engine, "failed")
                .await
                .iter()
                .all(|letter| letter.attempts == Some(3) && letter.error.is_some())
        );
        assert_lock_lost(worker.acknowledge(extending(&crashed, None)).await);
        expect(&worker, "").await;
    });
}

#[test]
fn without_a_topic_for_letters_dead_records_are_counted() {
    with_queue(&[(LETTERS_TOPIC, "")], async |cluster, worker| {
        send(&worker, "a b").await;
        worker.reject(&expect(&worker, "a b").await).await;
        eventually("they are finished", async || worker.describe().await.lag == 0).await;
        let worker = restart(cluster, &worker).await;
        let queue = worker.describe().await;
        assert_eq!((queue.discarded, queue.dead_letters), (2, 0));
        assert!(worker.engine.describe_topic(&me(), &name("t.dead-letter")).is_err());
    });
}

#[test]
fn a_dead_record_stays_open_until_its_letter_fits_the_quota_also_over_a_restart() {
    with_queue(&[], async |cluster, worker| {
        send(&worker, "first dead").await;
        worker.reject(&worker.receive(1).await).await;
        wait_for_letters(&worker, 1).await;
        limit_letters(&worker, Some(1)).await;
        let dead = expect(&worker, "dead").await;
        worker.reject(&dead).await;
        send(&worker, "next").await;
        assert_eq!(worker.finish_all().await, ["next"]);
        assert_lock_lost(worker.acknowledge(accepting(&dead)).await);

        let worker = restart(cluster, &worker).await;
        pass(3 * SECOND).await;
        let queue = worker.describe().await;
        assert_eq!((queue.lag, queue.dead_letters), (1, 1));
        assert!(queue.waiting.as_ref().is_some_and(|why| why.contains("quota")), "{queue:?}");
        limit_letters(&worker, None).await;
        wait_for_letters(&worker, 2).await;
        assert_eq!(letters(&worker.engine, "t.dead-letter").await[1].error.as_deref(), Some("wrong"));
        assert_eq!(worker.describe().await.waiting, None);
    });
}

async fn limit_letters(worker: &Worker, bytes: Option<u64>) {
    let quota = AccessChange::SetStorageQuota("t.dead".to_owned(), bytes);
    worker.engine.change_access(&Principal::operator(), vec![quota]).await.expect("a quota");
}
