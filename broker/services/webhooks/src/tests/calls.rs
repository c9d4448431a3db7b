//! Documents, permissions and secrets.

use std::assert_matches;
use std::io;
use std::num::NonZeroU64;

use levada_access::{AccessChange, Grant, Pattern, Quota, Secret, Subject};
use levada_engine::QueueError;
use levada_fake_host::module;
use levada_harness::{modules, request, simulate};
use levada_metadata::Command;
use levada_model::limits::WEBHOOKS_MAX;
use levada_model::{Operation, ResourceKind, Timestamp};
use levada_processors::ProcessorError;
use tracing::Level;

use super::*;
use crate::document::to_image;

/// All that a webhook with the module `m` needs. The first is needed only for changes.
const NEEDED: [(Operation, ResourceKind, &str); 4] = [
    (Operation::Alter, ResourceKind::Group, "jobs"),
    (Operation::Read, ResourceKind::Group, "jobs"),
    (Operation::Read, ResourceKind::Topic, "in"),
    (Operation::Read, ResourceKind::Module, "m"),
];

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) fn ada() -> Subject {
    Subject::new("ada").expect("a name")
}

pub(super) fn grant((operation, kind, name): (Operation, ResourceKind, &str)) -> Grant {
    Grant::new(kind, Pattern::Literal, name, &[operation])
}

pub(super) async fn change(node: &Node, change: AccessChange) {
    node.change_access(&Principal::operator(), vec![change]).await.expect("the change is possible");
}

/// Gives Ada all that is [`NEEDED`], which turns the login on. Returns a document with the module.
pub(super) async fn prepare_ada(node: &Node) -> Value {
    modules::put(node, "m", module(&["transform"], json!({}))).await;
    for needed in NEEDED {
        change(node, AccessChange::Grant(ada(), grant(needed))).await;
    }
    json!({"steps": [{"transform": {"module": "m"}}], "concurrency": 1})
}

pub(super) async fn add_as_operator(node: &Node, value: &str) {
    node.produce(&Principal::operator(), &name("in"), request(vec![record("", value)])).await.expect("it is stored");
}

#[test]
fn a_wrong_document_is_rejected_with_its_field_and_changes_nothing() {
    simulate(1, async {
        let (_cluster, node, _) = start(1, &[]).await;
        node.put(json!({"headers": {"Authorization": "hidden"}})).await;
        let before = node.webhooks.senders.engine.image();
        for (fields, pointer) in [
            (json!({"url": "a.example/hidden", "headers": {}}), "/url"),
            (json!({"url": "ftp://a.example/hidden", "headers": {}}), "/url"),
            (json!({"url": "https://user:hidden@a.example"}), "/url"),
            (json!({"url": format!("{URL}{}", "x".repeat(9_000))}), "/url"),
            (json!({"url": "https://b.example"}), "/headers"),
            (json!({"url": "http://a.example"}), "/headers"),
            (json!({"concurrency": 0}), "/concurrency"),
            (json!({"concurrency": 257}), "/concurrency"),
            (json!({"timeout_ms": 0}), "/timeout_ms"),
            (json!({"secret": "hidden"}), "/secret"),
            (json!({"secret": "whsec_hiddenAA"}), "/secret"),
            (json!({"headers": {"Via": "hidden"}}), "/headers"),
            (json!({"headers": {"Webhook-Signature": "hidden"}}), "/headers"),
            (json!({"headers": {"X-Key: hidden": ""}}), "/headers"),
            (json!({"headers": {"X-Key": "hidden\r\nHost: b"}}), "/headers"),
            (json!({"headers": {"X-Key": "hidden", "x-key": "hidden"}}), "/headers"),
            (json!({"headers": {"X-Key": "hidden".repeat(2_000)}}), "/headers"),
            (json!({"steps": [{"filter": {"json": "n", "exists": true}}]}), "/steps/0/filter/json"),
            (json!({"steps": [{"select": {"where": "1 +"}}]}), "/steps/0"),
            (json!({"steps": [{"transform": {"module": "missing"}}]}), "/steps/0/transform/module"),
        ] {
            let error = node.try_put(&me(), &jobs(), fields.clone()).await.expect_err(pointer);
            let (WebhookError::Document(wrong) | WebhookError::Steps(ProcessorError::Document(wrong))) = error else {
                panic!("{fields}: {error}")
            };
            assert_matches!(&wrong[..], [(at, why)] if at == pointer && !why.contains("hidden"),
                "{fields}: {wrong:?}");
        }
        let error = node.try_put(&me(), &jobs(), json!({"url": "https://c.example/hidden", "headers": {}})).await;
        let expected = "the broker may not call https://c.example; start all nodes with --webhook-allow c.example:443";
        assert_matches!(error, Err(WebhookError::AddressNotAllowed(reason)) if reason == expected);
        assert_eq!(node.webhooks.senders.engine.image().webhooks, before.webhooks);
    });
}

#[test]
fn a_webhook_needs_its_queue_and_keeps_it_from_being_deleted() {
    simulate(1, async {
        let (_cluster, node, _) = start(1, &[]).await;
        assert_matches!(node.webhooks.webhook(&me(), &jobs()).await, Err(WebhookError::NotFound(_)));
        for is_new in [true, false] {
            assert_eq!(node.try_put(&me(), &jobs(), json!({})).await.expect("it is stored").1, is_new);
        }
        assert_matches!(node.delete_queue(&me(), &jobs()).await, Err(QueueError::Conflict(_)));
        node.webhooks.delete_webhook(&me(), &jobs()).await.expect("it exists");
        assert_matches!(node.webhooks.delete_webhook(&me(), &jobs()).await, Err(WebhookError::NotFound(_)));
        node.delete_queue(&me(), &jobs()).await.expect("it has no webhook");
        let refused = node.try_put(&me(), &jobs(), json!({})).await;
        assert_matches!(refused, Err(WebhookError::Queue(QueueError::NotFound(_))));
    });
}

#[test]
fn one_principal_cannot_use_all_webhooks_and_the_operator_cannot_exceed_the_limit() {
    simulate(1, async {
        let (_cluster, node, _) = start(1, &[]).await;
        let operator = Principal::operator();
        let other = GroupName::new("other").expect("a name");
        node.add_queue(&other, &[]).await;
        let document = prepare_ada(&node).await;
        let ada = Principal::named("ada");
        node.try_put(&ada, &jobs(), document.clone()).await.expect("it is the first");
        let engine = &node.webhooks.senders.engine;
        let webhook = engine.image().webhooks.get(&jobs()).expect("it is stored").clone();
        node.webhooks.delete_webhook(&ada, &jobs()).await.expect("it exists");
        let others = (1..WEBHOOKS_MAX).map(|number| {
            let queue = GroupName::new(&format!("q{number}")).expect("a name");
            Command::PutWebhook { queue, webhook: webhook.clone() }
        });
        engine.propose(&operator, Command::All(others.collect())).await.expect("they are stored");
        let refused = node.try_put(&ada, &jobs(), document).await;
        assert_matches!(&refused, Err(WebhookError::TooMany(why)) if why.ends_with("one of its own"));
        for is_new in [true, false] {
            assert_eq!(node.try_put(&operator, &jobs(), json!({})).await.expect("it is stored").1, is_new);
        }
        let refused = node.try_put(&operator, &other, json!({})).await;
        assert_matches!(&refused, Err(WebhookError::TooMany(why)) if why.contains("already"));
    });
}

#[test]
fn the_secret_and_the_headers_are_kept_and_reach_no_response_log_or_backup() {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt().with_max_level(Level::TRACE).with_writer(move || writer.clone());
    // With only one subscriber, `tracing` lets the thread that first reaches an event disable it, also the thread of
    // another test.
    let _second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    let _log = tracing::subscriber::set_default(subscriber.finish());
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[]).await;
        receiver.always(status(500));
        let first = node.put(json!({"headers": {"Authorization": "Bearer hidden"}})).await;
        let secret = first.secret.expect("it is generated").0;
        let second = node.put(json!({"concurrency": 2})).await;
        node.add(&["1"]).await;
        receiver.until_posts(2).await;
        assert_eq!(receiver.posts()[0].header("authorization"), "Bearer hidden");
        let third = node.put(json!({ "secret": SECRET })).await;
        let read = node.webhooks.webhook(&me(), &jobs()).await.expect("it exists");
        let responses = serde_json::to_string(&[second, third, read]).expect("JSON");
        let image = node.webhooks.senders.engine.image();
        let backup = serde_json::to_string(&image.without_secrets()).expect("JSON");
        let log = String::from_utf8_lossy(&log.0.lock()).into_owned();
        assert!(log.contains("a webhook has failed"));
        let others = format!("{log} {backup} {image:?}");
        for hidden in [&secret, SECRET, "Bearer hidden"] {
            assert!(!responses.contains(hidden) && !others.contains(hidden), "{hidden}");
        }
        assert!(!others.contains("token-in-path"));
        assert!(node.put(json!({"headers": {}})).await.header_names.is_empty());
    });
}

#[test]
fn a_change_needs_each_permission_and_a_reader_sees_no_path_and_no_hidden_topic() {
    simulate(1, async {
        let (_cluster, node, _) = start(1, &[]).await;
        let document = prepare_ada(&node).await;
        let who = Principal::named("ada");
        for needed in NEEDED {
            change(&node, AccessChange::Revoke(ada(), grant(needed))).await;
            let refused = node.try_put(&who, &jobs(), document.clone()).await;
            assert_matches!(refused, Err(WebhookError::Denied(_)), "{needed:?}: {refused:?}");
            change(&node, AccessChange::Grant(ada(), grant(needed))).await;
        }
        node.try_put(&who, &jobs(), document).await.expect("it is allowed");
        let (changed, _) = node.try_put(&Principal::operator(), &jobs(), json!({})).await.expect("it is allowed");
        assert_eq!(changed.owner, "ada");
        for (caller, url) in [(&Principal::operator(), "https://a.example/other"), (&who, URL)] {
            let (changed, _) = node.try_put(caller, &jobs(), json!({ "url": url })).await.expect("it is allowed");
            assert_eq!(changed.owner, caller.as_str(), "it has chosen the URL");
        }
        assert_eq!(node.webhooks.webhook(&who, &jobs()).await.expect("it is allowed").url, URL);

        change(&node, AccessChange::Revoke(ada(), grant(NEEDED[0]))).await;
        assert_eq!(node.webhooks.webhook(&who, &jobs()).await.expect("it is allowed").url, "https://a.example/…");
        change(&node, AccessChange::Revoke(ada(), grant(NEEDED[2]))).await;
        until("the sender has stopped", async || node.last_error().await.is_some()).await;
        let error = node.webhooks.webhook(&who, &jobs()).await.expect("it is allowed").last_error;
        assert!(error.expect("it is stopped").reason.starts_with("to see the reason"));
        add_as_operator(&node, "1").await;
        let waiting = node.describe_queue(&who, &jobs()).await.expect("it is allowed").waiting;
        assert!(waiting.expect("it is stopped").ends_with("you need describe on its topic"));
        assert_matches!(node.webhooks.delete_webhook(&who, &jobs()).await, Err(WebhookError::Denied(_)));
        assert_matches!(node.webhooks.webhook(&Principal::named("bob"), &jobs()).await, Err(WebhookError::Denied(_)));
    });
}

#[test]
fn a_webhook_sends_nothing_while_its_owner_lacks_a_permission() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[("share.delivery.count.limit", json!(1))]).await;
        let document = prepare_ada(&node).await;
        node.try_put(&Principal::named("ada"), &jobs(), document).await.expect("it is allowed");
        let grants = NEEDED[1..]
            .iter()
            .map(|&needed| (AccessChange::Revoke(ada(), grant(needed)), AccessChange::Grant(ada(), grant(needed))));
        let [disable, enable] = [true, false].map(|disabled| AccessChange::PutPrincipal {
            name: ada(),
            groups: None,
            disabled: Some(disabled),
        });
        for (sent, (stop, resume)) in grants.chain([(disable, enable)]).enumerate() {
            pass(SECOND).await;
            change(&node, stop).await;
            add_as_operator(&node, "1").await;
            pass(3 * SECOND).await;
            assert_eq!(receiver.posts().len(), sent);
            let error = node.last_error().await.expect("it is stopped");
            assert!(error.reason.starts_with("its owner ada ") && error.failures_in_a_row > 0, "{error:?}");
            assert!(node.waiting().await.ends_with(&error.reason));
            change(&node, resume).await;
            node.until_finished().await;
            assert_eq!(receiver.posts().len(), sent + 1);
            assert_eq!(node.last_error().await.expect("it has failed").failures_in_a_row, 0);
        }
    });
}

#[test]
fn the_bodies_count_for_the_quota_of_the_owner() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[]).await;
        node.add(&[&*"x".repeat(1_000); 10]).await;
        let document = prepare_ada(&node).await;
        change(&node, AccessChange::SetQuota(ada(), Quota::BytesOut, NonZeroU64::new(1_000))).await;
        node.try_put(&Principal::named("ada"), &jobs(), document).await.expect("it is allowed");
        pass(3 * SECOND).await;
        assert!(node.waiting().await.ends_with("for its owner's quota of bytes out"));
        node.until_finished().await;
        assert!((7_000..=10_000).contains(&receiver.gaps_ms().iter().sum::<u128>()), "{:?}", receiver.gaps_ms());
    });
}

/// The first call uses all module time of the owner, so the other records wait in their step, as for a module that
/// loops.
#[test]
fn records_that_wait_for_a_step_do_not_call_its_module_after_the_webhook_has_changed() {
    for ending in ["delete", "put", "revoke"] {
        simulate(1, async {
            let (_cluster, node, receiver) = start(1, &[]).await;
            modules::put(&node, "m", module(&["transform"], json!({"us_a_record": 1_000_000}))).await;
            for needed in NEEDED {
                change(&node, AccessChange::Grant(ada(), grant(needed))).await;
            }
            change(&node, AccessChange::SetQuota(ada(), Quota::ModuleMs, NonZeroU64::new(1))).await;
            let who = Principal::named("ada");
            let document = json!({"steps": [{"transform": {"module": "m"}}], "concurrency": 16});
            node.try_put(&who, &jobs(), document).await.expect("it is stored");
            for _ in 0..5 {
                add_as_operator(&node, "1").await;
                pass(SECOND).await;
            }
            assert_eq!((node.queue().await.locked, node.host.0.calls.lock().len()), (4, 1));
            match ending {
                "delete" => node.webhooks.delete_webhook(&who, &jobs()).await.expect("it exists"),
                "put" => drop(node.try_put(&who, &jobs(), json!({})).await.expect("it has no steps")),
                _ => change(&node, AccessChange::Revoke(ada(), grant(NEEDED[3]))).await,
            }
            pass(2 * SECOND).await;
            assert_eq!(node.queue().await.locked, 0, "{ending}");
            assert_eq!(receiver.posts().len(), if ending == "put" { 5 } else { 1 }, "{ending}");
            change(&node, AccessChange::SetQuota(ada(), Quota::ModuleMs, None)).await;
            pass(30 * SECOND).await;
            assert_eq!(node.host.0.calls.lock().len(), 1, "{ending}");
        });
    }
}

#[test]
fn a_url_that_an_earlier_release_encoded_differently_keeps_its_owner() {
    let url = "https://a.example/a^b";
    let document = serde_json::from_value(json!({ "url": url })).expect("a document");
    let (mut old, encoded) =
        to_image(&document, None, (Principal::named("ada"), name("in")), Timestamp(0)).expect("it is valid");
    assert_eq!(encoded.as_str(), "https://a.example/a%5Eb");
    old.url = Secret::new(url.to_owned());
    let (new, _) = to_image(&document, Some(&old), (me(), name("in")), Timestamp(0)).expect("it is valid");
    assert_eq!(new.owner, Principal::named("ada"));
}

#[test]
fn enabling_authentication_is_no_failure_of_a_webhook() {
    simulate(1, async {
        let (_cluster, node, receiver) = start(1, &[]).await;
        node.put(json!({})).await;
        pass(SECOND).await;
        change(&node, AccessChange::Grant(ada(), grant(NEEDED[0]))).await;
        add_as_operator(&node, "1").await;
        receiver.until_posts(1).await;
        assert_eq!(node.last_error().await.map(|error| error.reason), None);
    });
}
