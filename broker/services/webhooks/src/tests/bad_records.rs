//! An endpoint that works, and fails only for the records with the value `bad`.

use levada_harness::{simulate, to};

use super::*;

/// Each failure that one record can cause.
fn failures() -> Vec<PostResult> {
    let statuses = [400, 401, 404, 422, 429, 500, 503].map(status);
    statuses.into_iter().chain([PostResult::NoResponse("reset".to_owned())]).collect()
}

fn fail_bad(receiver: &Receiver, time: Duration, reply: PostResult) {
    receiver.follow(move |post| if post.body == "bad" { (time, reply.clone()) } else { (Duration::ZERO, status(200)) });
}

/// Stores this many bad and good records in turn, and returns how long the good ones take.
fn time_of_good_records(runs: &[usize], reply: &PostResult, config: &[(&str, Value)]) -> Duration {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, config).await;
        fail_bad(&receiver, Duration::ZERO, reply.clone());
        let values =
            runs.iter().zip(["bad", "good"].into_iter().cycle()).flat_map(|(count, value)| vec![value; *count]);
        let records = values.enumerate().map(|(key, value)| record(&key.to_string(), value));
        produce(&node, "in", records.collect()).await;
        let began = Instant::now();
        node.put(json!({})).await;
        let good: usize = runs.iter().skip(1).step_by(2).sum();
        until("the good records have come", async || receiver.count("good") == good).await;
        began.elapsed()
    })
}

#[test]
fn a_run_of_bad_records_delays_the_good_ones_only_for_seconds() {
    for reply in failures() {
        let time = time_of_good_records(&[12, 50], &reply, &[]);
        assert!(time < 3 * SECOND, "{reply:?}: {time:?}");
    }
    for config in [&[][..], &[("order", json!("key"))]] {
        let time = time_of_good_records(&[300, 20], &status(429), config);
        assert!(time < 15 * SECOND, "{config:?}: {time:?}");
    }
    let time = time_of_good_records(&[200, 5, 200], &status(422), &[]);
    assert!(time < 3 * SECOND, "{time:?}");
    let time = time_of_good_records(&[100, 25, 100], &status(404), &[]);
    assert!(time < 30 * SECOND, "{time:?}");
}

#[test]
fn good_records_between_hundreds_that_look_like_a_stopped_server_come_within_a_minute() {
    for code in [429, 500] {
        let time = time_of_good_records(&[0, 5, 200, 25, 200], &status(code), &[]);
        assert!(time < 60 * SECOND, "{code}: {time:?}");
    }
}

#[test]
fn retry_after_with_a_refusal_delays_only_its_record() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[]).await;
        fail_bad(&receiver, Duration::ZERO, retry_after(422, "20"));
        node.add(&["bad", "good"]).await;
        node.put(json!({"concurrency": 1})).await;
        for expected in [1, 2] {
            pass(15 * SECOND).await;
            assert_eq!((receiver.count("bad"), receiver.count("good")), (expected, 1));
        }
    });
}

#[test]
fn good_records_among_many_more_bad_ones_come_within_seconds() {
    let time = time_of_good_records(&[19, 1].repeat(20), &status(429), &[]);
    assert!(time < 30 * SECOND, "{time:?}");
}

#[test]
fn the_retries_of_bad_records_in_a_quiet_moment_delay_no_later_record() {
    let at_once = failures().into_iter().chain([retry_after(429, "4")]).map(|reply| (Duration::ZERO, reply));
    for (time, reply) in at_once.chain([(100 * SECOND, status(200))]) {
        simulate(1, async {
            let (_cluster, node, receiver) = start(1, &[]).await;
            fail_bad(&receiver, time, reply.clone());
            node.put(json!({})).await;
            node.add(&["bad"; 8]).await;
            pass(40 * SECOND).await;
            for sent in 1..=2 {
                node.add(&["good"]).await;
                pass(SECOND).await;
                assert_eq!(receiver.count("good"), sent, "{reply:?}");
                pass(9 * SECOND).await;
            }
            assert!(receiver.count("bad") > 8 && receiver.0.lock().open_max <= 8);
        });
    }
}

#[test]
fn a_new_record_is_tried_before_the_bad_backlog_of_any_partition() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[]).await;
        create(&node, "wide", 4, &[]).await;
        let queue = GroupName::new("wide").expect("a name");
        let new = PutQueue { topic: name("wide"), config: set(&[]), start: GroupStart::Earliest };
        node.put_queue(&me(), &queue, new).await.expect("the queue is created");
        fail_bad(&receiver, Duration::ZERO, status(500));
        produce(&node, "wide", (0..400).map(|number| to(number % 4, "bad")).collect()).await;
        node.try_put(&me(), &queue, json!({})).await.expect("the webhook is stored");
        pass(30 * SECOND).await;
        produce(&node, "wide", vec![to(2, "good")]).await;
        pass(6 * SECOND).await;
        assert_eq!(receiver.count("good"), 1);
    });
}

#[test]
fn an_endpoint_that_fails_each_record_once_gets_all_of_them() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[]).await;
        let mut seen = BTreeSet::new();
        receiver.follow(move |post| {
            (Duration::ZERO, status(if seen.insert(post.header("webhook-id").to_owned()) { 500 } else { 200 }))
        });
        node.add(&["1"; 200]).await;
        node.put(json!({})).await;
        pass(20 * SECOND).await;
        assert_eq!((node.queue().await.lag, receiver.posts().len()), (0, 400));
    });
}
