//! Who can end the trial of a version, who pays for it, and who learns why it ended.

use std::assert_matches;
use std::num::NonZeroU64;

use levada_access::Quota;
use levada_harness::modules::of;
use levada_harness::simulate;

use super::processors::{NEEDS, put};
use super::*;

/// Version 2 of `m` fails on the value `secret`, and takes no time.
async fn begin(node: &Node) {
    let wasm = module(&["transform"], json!({ "traps_on": "secret" }));
    node.put_module(&operator(), &named("m"), wasm, false).await.expect("it is stored");
    node.try_module(&operator(), &named("m"), 2, 60_000).await.expect("it begins");
}

async fn reason(node: &Node, who: &Principal) -> Option<String> {
    pass(MOMENT).await;
    node.module(who, &named("m")).await.expect("it is there").trial.expect("it has one").reason
}

#[test]
fn only_a_processor_whose_owner_may_alter_the_module_ends_a_trial_and_only_readers_get_the_error() {
    simulate(1, async {
        let (node, _) = open(&["in", "out"]).await;
        let owner = grant(&node, "a", &format!("{NEEDS}, create processor p, describe processor p")).await;
        put(&node, &owner).await.expect("the processor is taken");
        begin(&node).await;
        send(&node, &operator(), "in", "secret").await.expect("it is stored");
        assert_eq!(reason(&node, &owner).await, None);
        assert_eq!(stored(&node, "out").await, ["secret"], "the repeated call counts");

        grant(&node, "a", "alter module m").await;
        send(&node, &operator(), "in", "secret").await.expect("it is stored");
        assert_eq!(reason(&node, &owner).await.as_deref(), Some("a call of processor p failed: it trapped on secret"));
        assert_eq!(stored(&node, "out").await, ["secret", "secret"]);

        let reader = grant(&node, "b", "read module m, read topic in").await;
        assert_eq!(reason(&node, &reader).await.as_deref(), Some("a call of a processor failed: it trapped on secret"));
        let author = grant(&node, "c", "read module m, alter module m").await;
        assert!(reason(&node, &author).await.is_some_and(|reason| !reason.contains("secret")));
        for (who, sees_lines) in [(&reader, true), (&author, false)] {
            let log = node.processors.module_logs(who, &of("m@1"), 0, 100).await.expect("a log");
            assert_eq!(!log.lines.is_empty(), sees_lines, "{log:?}");
        }

        let entries = audit(&node).await;
        let rollbacks = entries.iter().filter(|entry| entry.action == "roll back module");
        let rollbacks: Vec<_> = rollbacks.map(|entry| (entry.principal.as_deref(), &*entry.resource)).collect();
        assert_eq!(rollbacks, [(Some("broker"), "m@1: version 2 failed in processor p")]);
    });
}

#[test]
fn a_topic_ends_a_trial_only_if_all_who_may_set_its_validator_may_alter_the_module() {
    simulate(1, async {
        let (node, _) = open(&[]).await;
        create(&node, "t", &[("validator", json!("module:m"))]).await;
        let producer = grant(&node, "sensor", "write topic t, create topic t").await;
        grant(&node, "group:team", "alter topic t, read module m").await;
        begin(&node).await;
        send(&node, &operator(), "t", "secret").await.expect("the repeated call counts");
        assert_eq!(reason(&node, &operator()).await, None);

        grant(&node, "group:team", "alter module m").await;
        send(&node, &producer, "t", "secret").await.expect("the repeated call counts");
        assert!(reason(&node, &operator()).await.is_some());
    });
}

#[test]
fn the_caller_pays_for_the_repeated_call() {
    simulate(1, async {
        let (node, _) = open(&[]).await;
        create(&node, "t", &[("validator", json!("module:m"))]).await;
        let who = grant(&node, "a", "write topic t, alter topic t, read module m").await;
        change(&node, vec![AccessChange::SetQuota(subject("a"), Quota::ModuleMs, NonZeroU64::new(2))]).await;
        begin(&node).await;
        for _ in 0..10 {
            send(&node, &who, "t", "free").await.expect("it takes no time");
        }
        node.produce(&who, &name("t"), request(vec![record("k", "secret"); 10])).await.expect("it is stored");
        assert_matches!(send(&node, &who, "t", "free").await, Err(ProduceError::Quota(_)));
    });
}
