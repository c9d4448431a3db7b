//! What requests contain, and how many are open.

use std::assert_matches;

use levada_access::Secret;
use levada_engine::{ModuleError, ModuleUse};
use levada_fake_host::module;
use levada_harness::schemas::{OrderForm, Orders};
use levada_harness::{modules, simulate};
use levada_model::Header;
use levada_model::limits::WEBHOOK_REQUESTS_MAX;

use super::*;
use crate::signature::{key_of, sign};

/// The signature that a receiver with this secret expects.
fn expected_signature(post: &Post, secret: &str) -> String {
    let key = key_of(&Secret::new(secret.to_owned())).expect("a secret");
    let time_s = post.header("webhook-timestamp").parse().expect("seconds");
    sign([&key].into_iter(), post.header("webhook-id"), time_s, post.body.as_bytes())
}

#[test]
fn each_value_is_posted_once_with_its_type_the_headers_and_a_signature() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[]).await;
        let webhook = node.put(json!({"concurrency": 1, "headers": {"X-Key": "Zoë"}})).await;
        node.add(&[r#"{"n": 1}"#, "plain"]).await;
        node.until_finished().await;
        let posts = receiver.posts();
        let seen: Vec<_> = posts.iter().map(|post| (&*post.body, post.header("content-type"))).collect();
        assert_eq!(seen, [(r#"{"n": 1}"#, "application/json"), ("plain", "application/octet-stream")]);
        let secret = webhook.secret.expect("it is generated").0;
        for post in &posts {
            assert_eq!((&*post.url, post.header("x-key")), (URL, "Zoë"));
            assert_eq!(post.header("webhook-signature"), expected_signature(post, &secret));
            assert!(post.header("webhook-timestamp").starts_with("17000000"), "{post:?}");
        }
        assert_eq!(receiver.ids().len(), 2);
        assert_eq!(node.last_error().await, None);
    });
}

#[test]
fn after_a_change_both_secrets_sign_for_a_day() {
    simulate(1, async {
        let (cluster, node, receiver) = start(1, &[]).await;
        let old = node.put(json!({})).await.secret.expect("it is generated").0;
        node.put(json!({ "secret": SECRET })).await;
        node.put(json!({ "concurrency": 2 })).await;
        for hours in [23, 1] {
            cluster.jump_clock(1, hours * 60 * 60 * 1000);
            node.add(&["1"]).await;
            node.until_finished().await;
        }
        let [first, second] = &receiver.posts()[..] else { panic!("two requests") };
        let both = [SECRET, &old].map(|secret| expected_signature(first, secret)).join(" ");
        assert_eq!(first.header("webhook-signature"), both);
        assert_eq!(second.header("webhook-signature"), expected_signature(second, SECRET));
    });
}

#[test]
fn records_with_a_schema_are_decoded_for_the_steps_and_the_body() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[]).await;
        let orders = Orders::register(&node, "in", OrderForm::Avro).await;
        produce(&node, "in", vec![orders.record("a", 1), orders.broken("b"), orders.record("c", 3)]).await;
        node.put(json!({"body": "record", "steps": [{"filter": {"json": "/n", "greater": 1}}]})).await;
        node.until_finished().await;
        let [body] = &receiver.bodies()[..] else { panic!("one request") };
        let mut body: Value = serde_json::from_str(body).expect("JSON");
        assert!(body["timestamp"].take().is_i64());
        let expected = json!({"topic": "in", "partition": 0, "offset": 2, "timestamp": null, "timestamp_type": "create",
            "key": "c", "value": {"k": "c", "n": 3}, "headers": []});
        assert_eq!(body, expected);
        assert_eq!(node.queue().await.dead_letters, 1);
    });
}

#[test]
fn a_module_drops_rejects_and_multiplies_records_and_a_failure_repeats_all_outputs() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[]).await;
        modules::put(&node, "m", module(&["transform"], json!({}))).await;
        let mut replies = [200, 500].into_iter();
        receiver.follow(move |_| (Duration::ZERO, status(replies.next().unwrap_or(200))));
        node.put(json!({"steps": [{"transform": {"module": "m"}}]})).await;
        node.add(&["drop", "trap", "twice"]).await;
        node.until_finished().await;
        let ids: Vec<_> = receiver.posts().iter().map(|post| post.header("webhook-id").to_owned()).collect();
        assert_eq!((ids.len(), receiver.ids().len()), (4, 2), "{:?}", receiver.bodies());
        assert_eq!(ids[..2], ids[2..]);
        assert_eq!(node.dead_letters().await, ["trap"]);
        assert_eq!(node.dead_letter_error().await, "step 0: it trapped");

        let refused = node.delete_module(&me(), &modules::named("m")).await;
        assert_matches!(refused, Err(ModuleError::InUse { by, .. }) if by == [ModuleUse::Webhook(jobs())]);
        node.webhooks.delete_webhook(&me(), &jobs()).await.expect("it exists");
        node.delete_module(&me(), &modules::named("m")).await.expect("it is not in use");
    });
}

#[test]
fn slow_requests_keep_their_locks_and_their_number_also_over_a_change() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[("share.record.lock.duration.ms", json!(100))]).await;
        receiver.follow(|_| (40 * SECOND, status(204)));
        node.put(json!({"concurrency": 3, "timeout_ms": 60_000})).await;
        node.add(&["1", "2", "3", "4", "5"]).await;
        pass(35 * SECOND).await;
        assert_eq!(node.queue().await.locked, 3);
        node.put(json!({"url": "https://b.example/", "concurrency": 3, "timeout_ms": 60_000})).await;
        node.until_finished().await;
        let urls: Vec<_> = receiver.posts().into_iter().map(|post| post.url).collect();
        assert_eq!(urls, [URL, URL, URL, "https://b.example/", "https://b.example/"]);
        assert_eq!(receiver.0.lock().open_max, 3);
    });
}

#[test]
fn webhooks_that_hang_leave_requests_to_another_one() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[]).await;
        receiver.follow(|post| (if post.url == URL { Duration::ZERO } else { 100 * SECOND }, status(200)));
        node.add(&["1"; 256]).await;
        for number in 0..5 {
            let queue = GroupName::new(&format!("slow-{number}")).expect("a name");
            node.add_queue(&queue, &[]).await;
            let fields = json!({"url": "https://b.example/", "concurrency": 256, "timeout_ms": 200_000});
            node.try_put(&me(), &queue, fields).await.expect("the webhook is stored");
        }
        pass(SECOND).await;
        let began = Instant::now();
        node.put(json!({})).await;
        node.until_finished().await;
        assert!(began.elapsed() < 50 * SECOND);
        assert!((1_000..=WEBHOOK_REQUESTS_MAX).contains(&receiver.0.lock().open_max));
    });
}

#[test]
fn a_content_type_among_the_headers_replaces_that_of_each_value() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[]).await;
        node.put(json!({"headers": {"Content-Type": "application/cloudevents+json"}})).await;
        node.add(&["{}", "plain"]).await;
        node.until_finished().await;
        let posts = receiver.posts();
        let types: Vec<_> = posts.iter().flat_map(|post| post.headers.get_all("content-type")).collect();
        assert_eq!(types, ["application/cloudevents+json"; 2]);
    });
}

#[test]
fn a_request_has_the_trace_and_the_cloud_event_of_its_record_and_no_other_header() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[]).await;
        let headers = [
            ("traceparent", "00-1-2-01", Some("00-1-2-01")),
            ("tracestate", "a=1", Some("a=1")),
            ("content-type", "text/xml", Some("text/xml")),
            ("ce_specversion", "1.0", Some("1.0")),
            ("ce_subject", "5 €\n", Some("5%20%E2%82%AC%0A")),
            ("ce_source", "record", Some("webhook")),
            ("authorization", "x", None),
        ];
        let mut event = record("", "<a/>");
        event.record.headers =
            headers.map(|(name, value, _)| Header { name: name.to_owned(), value: Some(value.into()) }).into();
        produce(&node, "in", vec![event]).await;
        node.put(json!({"headers": {"ce-source": "webhook"}})).await;
        node.until_finished().await;
        for (name, _, sent) in headers {
            assert_eq!(
                receiver.posts()[0].headers.get(name.replace('_', "-")).map(HeaderValue::as_bytes),
                sent.map(str::as_bytes)
            );
        }
    });
}
