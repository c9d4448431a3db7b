//! Endpoints that fail.

use levada_harness::simulate;

use super::*;

const LIMIT: &str = "share.delivery.count.limit";
const BACKOFF: &str = "retry.backoff.ms";

#[test]
fn a_record_that_fails_returns_after_the_backoff_of_its_queue_and_then_is_dead() {
    for reply in [status(500), status(404), status(308), PostResult::NoResponse("reset".to_owned())] {
        simulate(1, async {
            let (_cluster, node, receiver) = start(1, &[(LIMIT, json!(4)), (BACKOFF, json!(2_000))]).await;
            receiver.always(reply);
            node.put(json!({})).await;
            node.add(&["bad"]).await;
            node.until_finished().await;
            assert_eq!(node.dead_letters().await, ["bad"]);
            let reason = node.last_error().await.expect("it has failed").reason;
            assert_eq!(node.dead_letter_error().await, format!("delivery 4 was the last one, and {reason}"));
            let percents: Vec<_> = receiver.gaps_ms().iter().zip([20, 40, 80]).map(|(gap, part)| gap / part).collect();
            assert!(percents.iter().all(|percent| (80..=125).contains(percent)), "{percents:?}");
            assert!(percents.iter().any(|percent| !(100..=102).contains(percent)), "no jitter: {percents:?}");
            assert_eq!((receiver.posts().len(), receiver.ids().len()), (4, 1));
            let [stats] = &node.webhooks.stats()[..] else { panic!("one sender") };
            assert_eq!((stats.requests, stats.failures, stats.failures_in_a_row), (4, 4, 4));
        });
    }
}

#[test]
fn a_stopped_endpoint_gets_single_requests_with_a_backoff_and_causes_no_dead_letters() {
    let refused = PostResult::NotConnected("refused".to_owned());
    // After a status, a new record is tried every second, later every five, and a failed one at last every minute.
    for (reply, requests) in [(refused, 16..=16), (status(429), 68..=88), (status(503), 68..=88)] {
        simulate(1, async {
            let (_cluster, node, receiver) = start(1, &[(LIMIT, json!(1)), (BACKOFF, json!(0))]).await;
            receiver.always(reply);
            node.add(&["1"; 100]).await;
            node.put(json!({"concurrency": 1})).await;
            pass(170 * SECOND).await;
            let tenths: Vec<_> = receiver.gaps_ms().iter().map(|gap| gap / 100).collect();
            assert!(tenths.starts_with(&[0, 0, 0, 0, 1, 2, 4]) && requests.contains(&(tenths.len() + 1)), "{tenths:?}");
            assert_eq!(node.last_error().await.expect("it fails").failures_in_a_row, tenths.len() as u64 + 1);
            receiver.always(status(200));
            pass(60 * SECOND).await;
            node.until_finished().await;
            assert_eq!(node.queue().await.dead_letters, 0);
            assert_eq!(node.last_error().await.expect("it has failed").failures_in_a_row, 0);
        });
    }
}

#[test]
fn requests_that_fail_together_are_followed_by_single_ones_and_after_a_success_by_many() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[]).await;
        let began = Instant::now();
        receiver.follow(move |post| (SECOND, status(if post.at < began + 5 * SECOND { 503 } else { 200 })));
        node.add(&["1"; 60]).await;
        node.put(json!({"concurrency": 20})).await;
        node.until_finished().await;
        let starts: Vec<_> = receiver.posts().iter().map(|post| (post.at - began).as_secs()).collect();
        let [first, failing, working] =
            [0..1, 1..5, 5..8].map(|seconds| starts.iter().filter(|start| seconds.contains(*start)).count());
        // One new record at a time, and one retry.
        assert!(first == 20 && failing <= 8 && working >= 20, "{starts:?}");
        assert_eq!(receiver.0.lock().open_max, 20);
    });
}

#[test]
fn retry_after_stops_all_requests_until_its_time_or_a_change() {
    // The tests begin at 22:13:20.
    let dates = ["Tue, 14 Nov 2023 22:14:00 GMT", "Tuesday, 14-Nov-23 22:14:00 GMT", "Tue Nov 14 22:14:00 2023"];
    for (value, wait_s) in dates.map(|date| (date, 35..=40)).into_iter().chain([
        ("20", 19..=20),
        ("8.5", 8..=8),
        ("-1.0", 0..=0),
        ("soon", 0..=0),
    ]) {
        simulate(1, async {
            let (_cluster, node, receiver) = start(1, &[]).await;
            receiver.always(retry_after(429, value));
            node.put(json!({"concurrency": 1})).await;
            node.add(&["1", "2"]).await;
            receiver.until_posts(2).await;
            assert!(wait_s.contains(&(receiver.gaps_ms()[0] / 1000)), "{value}: {:?}", receiver.gaps_ms());
        });
    }
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[]).await;
        receiver.always(retry_after(503, "18446744073709551615"));
        node.put(json!({})).await;
        for value in ["1", "2"] {
            node.add(&[value]).await;
            pass(10 * SECOND).await;
        }
        assert_eq!(receiver.bodies(), ["1"]);
        receiver.always(status(200));
        node.put(json!({"concurrency": 2})).await;
        node.until_finished().await;
    });
}

#[test]
fn a_record_that_is_always_deferred_does_not_stop_the_others() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[]).await;
        receiver.follow(|post| (Duration::ZERO, status(if post.body == "deferred" { 429 } else { 200 })));
        node.put(json!({})).await;
        node.add(&["deferred"]).await;
        pass(60 * SECOND).await;
        node.add(&["other"]).await;
        until("the other record has come", async || receiver.bodies().contains(&"other".to_owned())).await;
        assert!(receiver.gaps_ms()[..4].iter().all(|gap| *gap >= 800), "{:?}", receiver.gaps_ms());
    });
}

#[test]
fn gone_pauses_the_queue_and_the_record_comes_again_after_a_resume() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[(LIMIT, json!(1))]).await;
        receiver.always(status(410));
        node.put(json!({})).await;
        node.add(&["1"]).await;
        pass(20 * SECOND).await;
        assert!(node.queue().await.paused);
        let reason = node.last_error().await.expect("it has failed").reason;
        assert_eq!(reason, "the endpoint returned status 410, which pauses the queue; resume it to continue");
        receiver.always(status(200));
        node.pause_queue(&me(), &jobs(), false).await.expect("it exists");
        node.until_finished().await;
        assert_eq!(receiver.bodies(), ["1", "1"]);
    });
}

#[test]
fn a_record_that_fails_keeps_back_only_its_own_key() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[("order", json!("key")), (LIMIT, json!(2))]).await;
        receiver.follow(|post| (Duration::ZERO, status(if post.body == "a1" { 500 } else { 200 })));
        produce(&node, "in", ["a1", "a2", "b1", "b2"].map(|value| record(&value[..1], value)).into()).await;
        node.put(json!({})).await;
        node.until_finished().await;
        assert_eq!(receiver.bodies(), ["a1", "b1", "b2", "a1", "a2"]);
    });
}
