//! What the audit topic says.

use std::net::IpAddr;

use levada_access::AuditOutcome;
use levada_engine::{AlterTopic, TransactionOutcome};
use levada_harness::processors::called;
use levada_harness::simulate;
use levada_model::Offset;
use levada_processors::ProcessorReset;

use super::processors::put;
use super::*;
use crate::groups::joining;

fn from_address(number: u32) -> RequestSource {
    RequestSource { address: Some(IpAddr::from(number.to_be_bytes())), request_id: Some("r1".into()) }
}

fn lines(entries: &[AuditEntry]) -> Vec<String> {
    entries.iter().map(|entry| format!("{}: {}", entry.action, entry.resource)).collect()
}

#[test]
fn a_broker_that_needs_no_login_has_no_audit_topic() {
    simulate(1, async {
        let (node, _) = open(&["t"]).await;
        assert!(node.authenticate(Presented::Bearer("wrong"), from_address(1)).is_err());
        node.truncate_topic(&operator(), &name("t"), vec![(p(0), Offset(0))]).await.expect("it is truncated");
        node.run_maintenance().await;
        pass(MOMENT).await;
        assert_eq!(node.list_topics(&operator(), None, 10).expect("a page").topics.len(), 1);
    });
}

#[test]
fn each_change_has_one_entry_that_names_its_client_and_reads_and_produces_have_none() {
    simulate(1, async {
        let (node, _) = open(&["in", "out"]).await;
        grant(&node, "a", "alter cluster").await;
        let (info, secret) = token(&node, "a", None).await;
        let who = node.authenticate(Presented::Bearer(secret.expose()), from_address(7)).expect("a login");
        node.change_access(&who, vec![AccessChange::SetStorageQuota("x".to_owned(), Some(9))])
            .await
            .expect("it is set");
        let entries = audit(&node).await;
        assert_eq!(
            lines(&entries[..2]),
            ["grant: a: alter on the cluster".to_owned(), format!("create token: {} of a", info.id)]
        );
        let AuditEntry { principal, credential, address, request_id, outcome, .. } = entries[2].clone();
        assert_eq!((principal.as_deref(), credential, outcome), (Some("a"), Some(info.id), AuditOutcome::Done));
        assert_eq!((address, request_id.as_deref()), (from_address(7).address, Some("r1")));

        let who = &operator();
        let t = &name("t");
        let processor = &called("p");
        create(&node, "t", &[]).await;
        assert!(node.create_topic(who, new_topic("t", &[])).await.is_err());
        let change = AlterTopic {
            config: [("retention.ms".to_owned(), Some(json!(1_000_000)))].into(),
            ..AlterTopic::default()
        };
        node.alter_topic(who, t, change).await.expect("it is changed");
        send(&node, who, "t", "v").await.expect("it is stored");
        node.truncate_topic(who, t, vec![(p(0), Offset(1))]).await.expect("it is truncated");
        let member = join(&node, who, joining(&["t"])).await;
        node.leave_group(who, &group("g"), &member).await.expect("it leaves");
        node.delete_group(who, &group("g")).await.expect("it is deleted");
        let producer = node.init_transactional_producer(who, &id("x"), 60_000).await.expect("a producer");
        let transaction = node.begin_transaction(who, producer.id, producer.epoch).await.expect("it begins");
        node.end_transaction(who, transaction, TransactionOutcome::Abort).await.expect("it ends");
        pass(MOMENT).await;
        put(&node, who).await.expect("the processor is taken");
        node.processors.pause_processor(who, processor, true).await.expect("it is paused");
        let reset = ProcessorReset { start: StartPosition::Latest, dry_run: false };
        node.processors.reset_processor(who, processor, reset).await.expect("it is reset");
        node.processors.delete_processor(who, processor, false).await.expect("it is deleted");
        node.delete_module(who, &named("m")).await.expect("it is deleted");
        node.delete_topic(who, t).await.expect("it is deleted");
        let expected = format!(
            "create topic: t, alter topic: t: retention.ms, truncate topic: t, delete group: g, abort transaction: {transaction}, \
             put processor: p, pause processor: p, reset processor: p, delete processor: p, delete module: m, delete topic: t"
        );
        assert_eq!(lines(&audit(&node).await[entries.len()..]).join(", "), expected);
        let topic = node.describe_topic(who, &name("__audit")).expect("it exists");
        assert_eq!((topic.partition_count, &topic.config["retention.ms"]), (1, &json!(90_u64 * 24 * 3_600_000)));
    });
}

#[test]
fn logins_and_rejections_are_summed_for_a_minute_and_written_at_the_close_too() {
    simulate(1, async {
        let (node, bench) = open(&["t"]).await;
        let (_, secret) = token(&node, "a", None).await;
        let wrong = secret.expose().replace("lvd_", "lvd_0");
        for _ in 0..3 {
            let who = node.authenticate(Presented::Bearer(secret.expose()), from_address(1)).expect("a login");
            assert!(node.authenticate(Presented::Bearer(&wrong), from_address(1)).is_err());
            assert!(send(&node, &who, "t", "v").await.is_err());
            assert!(node.list_topics(&who, None, 10).expect("a hidden topic is no rejection").topics.is_empty());
        }
        pass(Duration::from_secs(59)).await;
        assert_eq!(stored(&node, "__audit").await.len(), 1);
        pass(Duration::from_secs(2)).await;
        assert_eq!(stored(&node, "__audit").await.len(), 4);
        assert!(
            node.access()
                .authenticate_scram("a", levada_access::ScramMechanism::Sha256, None, from_address(1))
                .is_err()
        );
        node.close().await.expect("it closes");

        let entries = audit(&Node::open(options(&bench)).expect("the engine opens")).await;
        let sums = entries[1..]
            .iter()
            .map(|entry| (entry.principal.as_deref(), &*entry.action, &*entry.resource, entry.outcome, entry.count));
        let expected = [
            (Some("a"), "log in", "", AuditOutcome::Done, 3),
            (None, "log in", "the token is incomplete or mistyped", AuditOutcome::Denied, 3),
            (Some("a"), "write", "topic t", AuditOutcome::Denied, 3),
            (None, "log in", "SCRAM-SHA-256: the principal a has no password", AuditOutcome::Denied, 1),
        ];
        assert_eq!(sums.collect::<Vec<_>>(), expected);
    });
}

#[test]
fn a_flood_of_failed_logins_is_counted_in_few_entries_and_hides_no_other() {
    simulate(1, async {
        let (node, _) = open(&[]).await;
        let (_, secret) = token(&node, "a", None).await;
        for address in 0..5_000 {
            assert!(node.authenticate(Presented::Bearer("wrong"), from_address(address)).is_err());
        }
        log_in(&node, &secret).expect("a login");
        let (failed, done): (Vec<_>, Vec<_>) =
            audit(&node).await.into_iter().partition(|entry| entry.outcome == AuditOutcome::Denied);
        assert_eq!((failed.len(), failed.iter().map(|entry| entry.count).sum::<u64>()), (501, 5_000));
        assert_eq!(done[1].principal.as_deref(), Some("a"));
    });
}
