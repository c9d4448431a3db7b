//! Webhooks with a `reply_topic`.

use std::assert_matches;
use std::num::NonZeroU64;

use levada_access::{AccessChange, Quota};
use levada_fake_host::module;
use levada_harness::{modules, p, read_from, simulate};
use levada_model::limits::WEBHOOK_RESPONSE_BYTES_MAX;
use levada_model::{Operation, Record, ResourceKind};

use super::calls::{ada, add_as_operator, change, grant, prepare_ada};
use super::cluster::sender;
use super::*;

const WRITE: (Operation, ResourceKind, &str) = (Operation::Write, ResourceKind::Topic, "out");

fn body(bytes: impl Into<Bytes>) -> PostResult {
    PostResult::Body(StatusCode::OK, bytes.into())
}

/// Starts like [`start`], with the topic `out`, and a receiver that returns each body after this time.
async fn start_echo(nodes: u32, config: &[(&str, Value)], time: Duration) -> (ClusterOf<Node>, Node, Receiver) {
    let (cluster, node, receiver) = start(nodes, config).await;
    create(&node, "out", 1, &[]).await;
    receiver.follow(move |post| (time, body(post.body.clone())));
    (cluster, node, receiver)
}

/// The committed records of `out`.
async fn replies(node: &Node) -> Vec<Record> {
    pass(SECOND).await;
    let fetched = node.fetch(&Principal::operator(), &name("out"), p(0), read_from(StartPosition::Earliest)).await;
    fetched.expect("a read").records().map(|record| record.expect("it is sound").record).collect()
}

fn value(reply: &Record) -> Value {
    serde_json::from_slice(reply.value.as_deref().expect("a value")).expect("JSON")
}

fn id(reply: &Record) -> String {
    assert_eq!(reply.headers[0].name, "webhook-id");
    String::from_utf8_lossy(reply.headers[0].value.as_deref().expect("a value")).into_owned()
}

/// The only wrong field of a document that is refused.
async fn wrong_field(node: &Node, fields: Value) -> String {
    match node.try_put(&me(), &jobs(), fields).await {
        Err(WebhookError::Document(wrong)) if wrong.len() == 1 => wrong[0].0.clone(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_reply_has_the_status_and_the_body_in_the_form_of_its_bytes() {
    simulate(1, async {
        let (_cluster, node, receiver) = start_echo(1, &[], Duration::ZERO).await;
        let mut results =
            [body(" [1]\n"), body("a\"b"), body(&b"\xff"[..]), PostResult::Body(StatusCode::NO_CONTENT, Bytes::new())]
                .into_iter();
        receiver.follow(move |_| (Duration::ZERO, results.next().expect("four requests")));
        node.add(&["1"; 4]).await;
        node.put(json!({"reply_topic": "out", "concurrency": 1})).await;
        node.until_finished().await;
        let expected = json!([
            {"status": 200, "body": [1]},
            {"status": 200, "body_text": "a\"b"},
            {"status": 200, "body_base64": "/w=="},
            {"status": 204, "body_text": ""},
        ]);
        assert_eq!(replies(&node).await.iter().map(value).collect::<Value>(), expected);
    });
}

#[test]
fn a_reply_has_the_key_and_the_record_from_before_the_steps_and_a_dropped_record_has_none() {
    simulate(1, async {
        let (_cluster, node, receiver) = start_echo(1, &[], Duration::ZERO).await;
        produce(&node, "in", vec![record("a", r#"{"n":1,"m":2}"#), record("b", "{}")]).await;
        let steps = json!([{"filter": {"json": "/n", "exists": true}}, {"map": {"pick": ["/n"]}}]);
        let webhook = node.put(json!({"reply_topic": "out", "reply_with_record": true, "steps": steps})).await;
        assert_eq!((webhook.reply_topic.as_deref(), webhook.reply_with_record), (Some("out"), true));
        node.until_finished().await;
        let [reply] = &replies(&node).await[..] else { panic!("one record passes the filter") };
        assert_eq!(reply.key.as_deref(), Some(&b"a"[..]));
        assert_eq!(id(reply), receiver.posts()[0].header("webhook-id"));
        let value = value(reply);
        let parts = json!([value["body"], value["record"]["value"], value["record"]["topic"]]);
        assert_eq!(parts, json!([{"n": 1}, {"n": 1, "m": 2}, "in"]));
    });
}

#[test]
fn each_output_of_a_record_has_one_reply_although_its_request_was_repeated() {
    simulate(1, async {
        let (_cluster, node, receiver) = start_echo(1, &[], Duration::ZERO).await;
        let mut count = 0;
        receiver.follow(move |_| {
            count += 1;
            (Duration::ZERO, if count == 2 { status(500) } else { body(count.to_string()) })
        });
        modules::put(&node, "m", module(&["transform"], json!({}))).await;
        node.add(&["twice"]).await;
        node.put(json!({"reply_topic": "out", "steps": [{"transform": {"module": "m"}}]})).await;
        node.until_finished().await;
        let bodies: Value = replies(&node).await.iter().map(|reply| value(reply)["body"].clone()).collect();
        assert_eq!(bodies, json!([3, 4]));
    });
}

#[test]
fn each_record_has_one_reply_after_a_crash_at_the_end_of_its_request() {
    for (seed, delay_ms) in (1..).zip([0, 3, 10]) {
        simulate(seed, async {
            let (cluster, node, receiver) = start_echo(3, &[], SECOND).await;
            node.add(&["1"; 12]).await;
            node.put(json!({"reply_topic": "out", "concurrency": 4})).await;
            drop(node);
            let first = sender(&cluster).await;
            receiver.until_posts(5).await;
            tokio::time::sleep_until(receiver.posts()[4].at + SECOND + Duration::from_millis(delay_ms)).await;
            cluster.kill(first);
            let node = cluster.node(sender(&cluster).await);
            node.until_finished().await;
            // An open transaction of the dead node hides later replies until it times out.
            until("all replies can be read", async || replies(&node).await.len() >= 12).await;
            let mut ids: Vec<_> = replies(&node).await.iter().map(id).collect();
            ids.sort_unstable();
            assert_eq!((ids.len(), ids), (12, receiver.ids().into_iter().collect::<Vec<_>>()), "after {delay_ms} ms");
        });
    }
}

#[test]
fn a_response_or_a_reply_that_is_too_large_fails_only_its_record() {
    let limit = format!("more than {WEBHOOK_RESPONSE_BYTES_MAX} bytes");
    for (result, reason) in [(PostResult::BodyTooLarge, &*limit), (body("x".repeat(5_000)), "max.message.bytes")] {
        simulate(1, async {
            let (_cluster, node, receiver) = start(1, &[("share.delivery.count.limit", json!(2))]).await;
            create(&node, "out", 1, &[("max.message.bytes", json!(4_096))]).await;
            let result = result.clone();
            receiver.follow(move |post| (Duration::ZERO, if post.body == "1" { result.clone() } else { body("2") }));
            node.add(&["1", "2"]).await;
            node.put(json!({"reply_topic": "out"})).await;
            node.until_finished().await;
            assert_eq!((receiver.count("1"), replies(&node).await.len()), (2, 1));
            let error = node.dead_letter_error().await;
            assert!(error.contains(reason), "{error}");
        });
    }
}

#[test]
fn no_request_is_sent_while_the_topic_of_the_replies_is_missing() {
    simulate(1, async {
        let (_cluster, node, receiver) =
            start_echo(1, &[("share.delivery.count.limit", json!(1))], Duration::ZERO).await;
        node.put(json!({"reply_topic": "out"})).await;
        node.delete_topic(&me(), &name("out")).await.expect("it exists");
        node.add(&["1"]).await;
        pass(10 * SECOND).await;
        assert_eq!(receiver.posts().len(), 0);
        assert_eq!(node.last_error().await.expect("it fails").reason, "cannot store replies: there is no topic out");
        create(&node, "out", 1, &[]).await;
        node.until_finished().await;
        assert_eq!((receiver.posts().len(), replies(&node).await.len()), (1, 1));
    });
}

#[test]
fn replies_need_their_own_address_another_existing_topic_and_the_headers_again() {
    simulate(1, async {
        let (_cluster, node, _) = start_echo(1, &[], Duration::ZERO).await;
        for topic in ["in", "missing", "__consumer_offsets", "a b"] {
            assert_eq!(wrong_field(&node, json!({ "reply_topic": topic })).await, "/reply_topic", "{topic}");
        }
        assert_eq!(wrong_field(&node, json!({"reply_with_record": true})).await, "/reply_topic");
        for (fields, remedy) in [
            (json!({"url": "https://b.example", "reply_topic": "out"}), "--webhook-reply-allow b.example:443"),
            (json!({"url": "https://r.example"}), "--webhook-allow r.example:443"),
        ] {
            let error = node.try_put(&me(), &jobs(), fields).await;
            assert_matches!(&error, Err(WebhookError::AddressNotAllowed(why)) if why.ends_with(remedy));
        }

        let headers = json!({"Authorization": "hidden"});
        node.put(json!({ "headers": headers })).await;
        assert_eq!(wrong_field(&node, json!({"reply_topic": "out"})).await, "/headers");
        node.put(json!({"reply_topic": "out", "headers": headers})).await;
        assert_eq!(
            wrong_field(&node, json!({"reply_topic": "out", "url": "https://a.example/echo"})).await,
            "/headers"
        );
        assert!(!node.put(json!({"reply_topic": "out", "concurrency": 2})).await.header_names.is_empty());
    });
}

#[test]
fn replies_need_the_permission_of_the_owner_also_at_the_end_of_a_request() {
    simulate(1, async {
        let (_cluster, node, receiver) = start_echo(1, &[("share.delivery.count.limit", json!(1))], 5 * SECOND).await;
        prepare_ada(&node).await;
        let who = Principal::named("ada");
        let refused = node.try_put(&who, &jobs(), json!({"reply_topic": "out"})).await;
        assert_matches!(refused, Err(WebhookError::Denied(_)));
        change(&node, AccessChange::Grant(ada(), grant(WRITE))).await;
        node.try_put(&who, &jobs(), json!({"reply_topic": "out"})).await.expect("it is allowed");
        add_as_operator(&node, "1").await;
        receiver.until_posts(1).await;
        change(&node, AccessChange::Revoke(ada(), grant(WRITE))).await;
        pass(20 * SECOND).await;
        assert_eq!((receiver.posts().len(), replies(&node).await.len(), node.queue().await.lag), (1, 0, 1));
        change(&node, AccessChange::Grant(ada(), grant(WRITE))).await;
        node.until_finished().await;
        assert_eq!((receiver.posts().len(), replies(&node).await.len()), (2, 1));
    });
}

#[test]
fn replies_count_for_the_quota_of_the_owner_and_no_request_is_repeated_for_it() {
    simulate(1, async {
        let (_cluster, node, receiver) = start_echo(1, &[], Duration::ZERO).await;
        node.add(&[&*"x".repeat(1_000); 10]).await;
        prepare_ada(&node).await;
        change(&node, AccessChange::Grant(ada(), grant(WRITE))).await;
        change(&node, AccessChange::SetQuota(ada(), Quota::BytesIn, NonZeroU64::new(1_000))).await;
        let document = json!({"reply_topic": "out", "concurrency": 1});
        node.try_put(&Principal::named("ada"), &jobs(), document).await.expect("it is allowed");
        until("it waits for the quota", async || node.waiting().await.ends_with("quota of bytes in")).await;
        node.until_finished().await;
        assert_eq!((receiver.posts().len(), replies(&node).await.len()), (10, 10));
        assert!(receiver.gaps_ms().iter().sum::<u128>() >= 7_000, "{:?}", receiver.gaps_ms());
    });
}

#[test]
fn further_statuses_are_checked_and_a_cycle_of_replies_gets_a_warning() {
    simulate(1, async {
        let (_cluster, node, _) = start_echo(1, &[], Duration::ZERO).await;
        for statuses in [json!([500]), json!([429]), json!([404, 404])] {
            assert_eq!(
                wrong_field(&node, json!({"reply_topic": "out", "reply_statuses": statuses})).await,
                "/reply_statuses"
            );
        }
        let webhook = node.put(json!({"reply_topic": "out", "reply_statuses": [404]})).await;
        assert_eq!((webhook.reply_statuses, webhook.warning), (vec![404], None));
        let back = GroupName::new("back").expect("a name");
        node.add_queue_of("out", &back, &[]).await;
        let (webhook, _) = node.try_put(&me(), &back, json!({"reply_topic": "in"})).await.expect("a cycle is allowed");
        assert!(webhook.warning.is_some_and(|warning| warning.contains("cycle")));
    });
}
