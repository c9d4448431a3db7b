//! Records that wait: for an earlier record of their key, or for the time in a header.

use levada_engine::{ProduceRecord, Redrive};
use levada_model::{Header, Timestamp};

use super::*;
use crate::access::RedriveFailed;

const BY_KEY: (&str, &str) = ("order", "key");
const BY_HEADER: (&str, &str) = ("delay.header", "due");

fn due(at: &str, key: &str, value: &str) -> ProduceRecord {
    let mut new = record(key, value);
    new.record.headers.push(Header { name: "due".to_owned(), value: Some(at.to_owned().into()) });
    new
}

#[test]
fn a_record_waits_while_an_earlier_one_of_its_key_is_locked_delayed_or_dead() {
    with_queue(&[BY_KEY], async |cluster, worker| {
        send(&worker, "a=a1 a=a2 b=b1 x y b=b2 a=a3").await;
        let jobs = expect(&worker, "a1 b1 x y").await;
        worker.accept(&jobs[1..]).await;
        worker.release(&jobs[..1], Some(3_000)).await;
        worker.accept(&expect(&worker, "b2").await).await;

        let worker = restart(cluster, &worker).await;
        send(&worker, "a=a4 b=b3").await;
        worker.accept(&expect(&worker, "b3").await).await;
        let jobs = worker.wait_for(10, 5 * SECOND).await;
        assert_eq!(summary(&jobs), "a1:2");
        worker.reject(&jobs).await;
        let jobs = worker.wait_for(10, 5 * SECOND).await;
        assert_eq!(summary(&jobs), "a2");
        assert_eq!(stored(&worker.engine, "t.dead-letter").await, ["a1"]);
        expect(&worker, "").await;
        worker.accept(&jobs).await;
        assert_eq!(worker.finish_all().await, ["a3", "a4"]);
    });
}

#[test]
fn a_record_that_returns_from_the_dead_letters_waits_for_the_lock_of_its_key_and_passes_the_other_records() {
    with_queue(&[BY_KEY], async |cluster, worker| {
        send(&worker, "a=a1 a=a2 a=a3 b=b1 b=b2").await;
        worker.reject(&expect(&worker, "a1 b1").await).await;
        wait_for_letters(&worker, 2).await;
        let locked = worker.receive(1).await;
        assert_eq!(summary(&locked), "a2");
        let redrive = Redrive {
            max: 10,
            rate: None,
            max_redrives: 3,
            to: None,
            force: false,
            from: None,
            dry_run: false,
            wait: SECOND,
            remaining: Vec::new(),
        };
        worker.engine.redrive::<RedriveFailed>(&me(), &name("t.dead-letter"), redrive, None).await.expect("a redrive");
        worker.accept(&expect(&worker, "b1").await).await;

        let worker = restart(cluster, &worker).await;
        worker.accept(&expect(&worker, "b2").await).await;
        worker.accept(&locked).await;
        worker.reject(&expect(&worker, "a1").await).await;
        wait_for_letters(&worker, 3).await;
        assert_eq!(letters(&worker.engine, "t.dead-letter").await[2].redrive_count, 1);
        assert_eq!(worker.finish_all().await, ["a3"]);
    });
}

#[test]
fn a_key_behind_a_long_backlog_of_a_blocked_key_is_delivered_at_once() {
    with_queue(&[BY_KEY], async |_, worker| {
        for _ in 0..3 {
            send(&worker, &["a=a"; 1_000].join(" ")).await;
        }
        send(&worker, "b=b").await;
        assert_eq!(summary(&worker.receive(1).await), "a");
        expect(&worker, "b").await;
    });
}

#[test]
fn a_record_is_delivered_at_the_time_in_its_header_and_an_unreadable_time_gives_a_letter() {
    with_queue(&[BY_HEADER, (LOCKS_MAX, "1")], async |cluster, worker| {
        let now = worker.engine.now();
        let begun = Instant::now();
        let records = vec![
            due(&(now.0 + 6_000).to_string(), "", "late"),
            due(&Timestamp(now.0 + 3_000).to_iso(), "", "early"),
            due("soon", "", "unreadable"),
            due("2020-01-01T00:00:00Z", "", "past"),
            record("", "plain"),
        ];
        produce(&worker.engine, "t", records).await;
        assert_eq!(worker.finish_all().await, ["past", "plain"], "delayed records need no lock");
        wait_for_letters(&worker, 1).await;
        let letter = letters(&worker.engine, "t.dead-letter").await.remove(0);
        assert!(letter.original_offset == Some(2) && letter.error.is_some_and(|error| error.contains("header")));
        assert_eq!(worker.describe().await.delayed, 2);

        let worker = restart(cluster, &worker).await;
        worker.accept(&expect_after(&worker, 3 * SECOND - begun.elapsed(), "early").await).await;
        expect_after(&worker, 6 * SECOND - begun.elapsed(), "late").await;
    });
}

#[test]
fn a_record_that_waits_for_its_time_keeps_back_its_key() {
    with_queue(&[BY_KEY, BY_HEADER], async |_, worker| {
        let at = (worker.engine.now().0 + 2_000).to_string();
        produce(&worker.engine, "t", vec![due(&at, "a", "a1"), record("a", "a2"), record("b", "b1")]).await;
        assert_eq!(worker.finish_all().await, ["b1"]);
        pass(2 * SECOND).await;
        assert_eq!(worker.finish_all().await, ["a1", "a2"]);
    });
}

#[test]
fn the_case_of_the_header_counts_only_if_a_record_has_the_exact_name_too() {
    with_queue(&[("delay.header", "Due")], async |_, worker| {
        let mut both = due("2099-01-01", "", "exact");
        both.record.headers.insert(0, Header { name: "Due".to_owned(), value: Some("0".into()) });
        offsets(&produce(&worker.engine, "t", vec![due("2099-01-01", "", "later"), both]).await);
        expect(&worker, "exact").await;
    });
}
