//! Logins, permissions, the audit topic and quotas in a cluster.

use std::assert_matches;
use std::sync::atomic::{AtomicBool, AtomicU32};

use levada_engine::{AccessError, ConsumerHeartbeat, KafkaSubscription, LoginMode, TransactionOutcome};
use levada_harness::modules::start_cluster;
use levada_harness::{Cluster, simulate, ticket_scope};
use levada_model::{FEATURE_LEVEL, NodeId, OlderNode};

use super::processors::{log_lines, write_log_lines};
use super::quotas::limit_storage;
use super::*;
use crate::cluster::groups::consumer_join;
use crate::groups::joining;

/// Joins a group by the pattern of all topics, and returns the topics that the member gets.
async fn matched_topics(engine: &Engine, who: &Principal, of: &str) -> Vec<String> {
    let join = ConsumerHeartbeat { topics: Some(Vec::new()), pattern: Some(".*".to_owned()), ..consumer_join() };
    engine.consumer_heartbeat(who, &group(of), join).await.expect("it joins");
    pass(MOMENT).await;
    let members = engine.describe_kafka_group(&operator(), &group(of)).await.expect("a group").1;
    let KafkaSubscription::Native { target, .. } = &members[0].subscription else { panic!("a classic member") };
    target.iter().map(|(topic, _)| topic.to_string()).collect()
}

#[test]
fn a_token_and_its_ticket_work_at_once_at_every_node_and_end_at_once() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        create(&cluster.node(1), "t", &[]).await;
        grant(&cluster.node(1), "a", "read topic t").await;
        let (info, secret) = token(&cluster.node(2), "a", None).await;
        let logins = [1, 2, 3].map(|node| log_in(&cluster.node(node), &secret).expect("a login"));
        let ticket =
            cluster.node(3).create_ticket(&logins[2], ticket_scope(&["t"]), 60_000).await.expect("a ticket").secret;
        let node = cluster.node(1);
        let who = log_in(&cluster.node(1), &ticket).expect("a login");
        let poll = tokio::spawn(async move {
            node.fetch(&who, &name("t"), p(0), FetchRequest { wait: HOUR, ..from_start() }).await
        });
        pass(MOMENT).await;
        assert!(!poll.is_finished());
        cluster.node(2).revoke_token(&operator(), info.id).await.expect("it is revoked");
        for node in [1, 2, 3] {
            assert_eq!(log_in(&cluster.node(node), &secret), Err(LoginError::UnknownToken));
        }
        assert_denied(tokio::time::timeout(MOMENT, poll).await.expect("it ends").expect("no panic"), "was revoked");
    });
}

#[test]
fn a_login_code_works_once_at_any_node() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        token(&cluster.node(1), "first", None).await;
        for order in [[1, 2, 3], [2, 1, 3], [3, 3, 2]] {
            let code = cluster.node(1).create_login_code(&operator()).expect("a code").secret;
            let presented = Presented::LoginCode(code.expose());
            for (node, is_valid) in order.into_iter().zip([true, false, false]) {
                let node = cluster.node(node);
                node.prepare_login(presented).await;
                assert_eq!(node.authenticate(presented, RequestSource::default()).is_ok(), is_valid, "{order:?}");
            }
        }
    });
}

#[test]
fn the_first_principal_waits_for_the_node_that_lets_everyone_in() {
    simulate(1, async {
        let is_off = Arc::new(AtomicBool::new(true));
        let own_is_off = is_off.clone();
        let cluster = Cluster::start_with(3, move |node, options| {
            options.access.mode =
                if node == 3 && own_is_off.load(Ordering::Relaxed) { LoginMode::Off } else { LoginMode::On };
        });
        let cluster = cluster.await;
        let first = async || cluster.node(2).create_token(&operator(), new_token("a", None)).await.map(drop);
        assert_eq!(first().await, Err(AccessError::OpenNode(NodeId(3))));

        // Meanwhile the clients of the open node reach all coordinators.
        create(&cluster.node(2), "t", &[]).await;
        for of in ["a", "b", "c", "d"] {
            assert_eq!(matched_topics(&cluster.node(3), &Principal::anonymous(), of).await, ["t"]);
        }

        is_off.store(false, Ordering::Relaxed);
        cluster.stop(3).await;
        cluster.restart(3).await;
        assert_eq!(first().await, Ok(()));
    });
}

#[test]
fn a_snapshot_carries_principals_and_revocations_to_a_node_that_was_cut_off() {
    simulate(4, async {
        let cluster = Cluster::start_with(3, |_, options| options.cluster.kept_entries = 2).await;
        let (old, old_secret) = token(&cluster.node(1), "a", None).await;
        cluster.isolate(3);
        cluster.node(1).revoke_token(&operator(), old.id).await.expect("it is revoked");
        let (_, secret) = token(&cluster.node(1), "b", None).await;
        for number in 0..8 {
            grant(&cluster.node(1), "b", &format!("read topic t{number}")).await;
            pass(Duration::from_secs(1)).await;
        }
        cluster.heal();
        cluster.in_sync().await;
        assert!(log_in(&cluster.node(3), &secret).is_ok() && log_in(&cluster.node(3), &old_secret).is_err());
        assert_eq!(cluster.node(3).describe_access(&operator()), cluster.node(1).describe_access(&operator()));
    });
}

/// Pulsar CVE-2026-105942: a forwarded call gets the permissions of the node that forwards it.
#[test]
fn a_request_that_another_node_executes_has_the_permissions_of_its_client() {
    simulate(1, async {
        let cluster = start_cluster(3).await;
        let first = cluster.node(1);
        for topic in ["t", "u"] {
            create(&first, topic, &[("replication.factor", json!(1))]).await;
        }
        put_module(&first, "m").await;
        write_log_lines(&[1, 2, 3].map(|node| cluster.node(node))).await;
        let who = grant(&first, "a", "read topic t, read group *, read module m, write id own").await;
        let member = join(&first, &operator(), joining(&["t"])).await;
        let producer = first.init_transactional_producer(&operator(), &id("x"), 60_000).await.expect("a producer");
        let transaction = first.begin_transaction(&operator(), producer.id, producer.epoch).await.expect("it begins");
        // Of the three nodes, two forward each request.
        for node in [1, 2, 3].map(|node| cluster.node(node)) {
            assert_denied(send(&node, &who, "t", "v").await, "a may not write topic t");
            assert_denied(node.fetch(&who, &name("u"), p(0), from_start()).await, "a may not read topic u");
            assert_denied(node.leave_group(&who, &group("g"), &member).await, "belongs to another principal");
            assert_denied(node.begin_transaction(&who, producer.id, producer.epoch).await, "transactional id");
            assert_denied(node.end_transaction(&who, transaction, TransactionOutcome::Abort).await, "transactional id");
            assert_eq!(log_lines(&node, &who).await, "13");
        }
        let by_pattern = cluster.other_than(&[first.group_coordinator("pattern").await.expect("a node").0]);
        assert_eq!(matched_topics(&cluster.node(by_pattern), &who, "pattern").await, ["t"]);
    });
}

#[test]
fn the_audit_topic_has_each_entry_once_although_controllers_die() {
    simulate(2, async {
        let cluster = Cluster::start(3).await;
        let mut expected = vec!["a".to_owned()];
        change(&cluster.node(1), vec![AccessChange::PutPrincipal { name: subject("a"), groups: None, disabled: None }])
            .await;
        for round in 0..4 {
            cluster.in_sync().await;
            let controller = cluster.controller().await;
            let topic = format!("t{round}");
            // The controller dies between the append and the command that forgets the entry, or before both.
            let node = cluster.node(cluster.other_than(&[controller]));
            create(&node, &topic, &[]).await;
            cluster.kill(controller);
            expected.push(topic);
            pass(Duration::from_secs(15)).await;
            cluster.restart(controller).await;
        }
        cluster.in_sync().await;
        cluster.node(3).truncate_topic(&operator(), &name("t0"), Vec::new()).await.expect("it is truncated");
        expected.push("t0".to_owned());
        assert_eq!(audit(&cluster.node(2)).await.into_iter().map(|entry| entry.resource).collect::<Vec<_>>(), expected);
        assert_eq!(cluster.replicas(1, "__audit", 0).row.isr.len(), 3);
    });
}

#[test]
fn a_storage_quota_counts_one_copy_of_the_partitions_of_all_nodes() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let who = &Principal::anonymous();
        let large = &"x".repeat(400);
        create(&cluster.node(1), "team.all", &[]).await;
        create(&cluster.node(1), "team.one", &[("replication.factor", json!(1))]).await;
        limit_storage(&cluster.node(1), "team.", Some(1_000)).await;
        let leader = cluster.node(cluster.leader("team.one", 0).await);
        for topic in ["team.all", "team.one", "team.one"] {
            send(&leader, who, topic, large).await.expect("it is stored");
            pass(Duration::from_secs(3)).await;
        }
        for node in [1, 2, 3] {
            assert_matches!(
                send(&cluster.node(node), who, "team.all", "v").await,
                Err(ProduceError::StorageQuota { .. })
            );
        }
    });
}

#[test]
fn one_node_that_requires_a_login_makes_all_others_require_it() {
    simulate(1, async {
        let cluster = Cluster::start_with(3, |node, options| {
            options.access.mode = if node == 2 { LoginMode::On } else { LoginMode::Auto };
        });
        let cluster = cluster.await;
        pass(Duration::from_secs(10)).await;
        assert_eq!([1, 2, 3].map(|node| cluster.node(node).needs_login()), [true; 3]);
    });
}

#[test]
fn the_last_principal_can_be_deleted_only_after_the_upgrade_and_the_login_stays_on() {
    simulate(1, async {
        let level = Arc::new(AtomicU32::new(FEATURE_LEVEL - 1));
        let own_level = level.clone();
        let cluster = Cluster::start_with(3, move |node, options| {
            options.cluster.feature_level = if node == 1 { own_level.load(Ordering::Relaxed) } else { FEATURE_LEVEL };
        });
        let cluster = cluster.await;
        let delete = async |name| {
            cluster.node(2).change_access(&operator(), vec![AccessChange::DeleteSubject(subject(name))]).await.map(drop)
        };
        for name in ["a", "b"] {
            token(&cluster.node(2), name, None).await;
        }
        assert_eq!(delete("a").await, Ok(()));
        assert_matches!(delete("b").await, Err(AccessError::OlderNode(OlderNode { node: NodeId(1), .. })));
        let access = cluster.node(2).describe_access(&operator()).expect("the operator may");
        assert!(!access.settings.requires_login, "the older node could not read it");

        level.store(FEATURE_LEVEL, Ordering::Relaxed);
        cluster.stop(1).await;
        cluster.restart(1).await;
        assert_eq!(delete("b").await, Ok(()));
        assert_eq!([1, 2, 3].map(|node| cluster.node(node).needs_login()), [true; 3]);
    });
}
