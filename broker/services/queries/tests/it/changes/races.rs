//! No change is lost beside other statements, producers, transactions and failovers.

use std::assert_matches;
use std::time::Duration;

use futures_util::future::{join, join_all};
use levada_api::SqlRequest;
use levada_engine::{Conflicts, Idempotence, ProduceRequest, TransactionOutcome};
use levada_harness::{Calls, Effect, me, name, pass, produce, record, request, simulate};
use levada_model::{Offset, TransactionalId};
use levada_queries::QueryCause;
use serde_json::{Value, json};

use super::{TABLE, VOTE, changed, start};
use crate::support::{Cluster, Node, on_one_node, sql_request};
use crate::tables::warnings;

const APPENDS: &str = "partitions";

async fn row(node: &Node) -> Value {
    node.rows("SELECT n, m FROM t WHERE id = 'a'").await.remove(0)
}

#[test]
fn an_update_outlasts_a_burst_of_writes_to_its_key_and_says_what_to_do_about_endless_ones() {
    simulate(1, async {
        let cluster = start("('a', 0, 0)").await;
        let leader = cluster.leader("t", 0).await;
        let node = cluster.node(cluster.other_than(&[leader]));
        // Each of its records waits for the followers, so it always has one that no query sees yet.
        let producer = async || {
            loop {
                produce(&cluster.node(leader), "t", vec![record("a", r#"{"n":10}"#)]).await;
            }
        };
        let error = tokio::select! {
            error = node.error(VOTE) => error.to_string(),
            () = producer() => unreachable!("it has no end"),
        };
        assert!(error.contains("use UPDATE or a table of its own"), "{error}");
        let burst = tokio::time::timeout(Duration::from_secs(2), producer());
        assert_eq!(join(changed(&node, VOTE), burst).await.0, 1);
    });
}

#[test]
fn no_vote_and_no_edit_is_lost_at_three_nodes_beside_a_producer_also_if_no_lock_is_granted() {
    for has_locks in [true, false] {
        simulate(1, async {
            let cluster = start("('a', 0, 0)").await;
            if !has_locks {
                cluster.block(Calls::all().named("key-turn"), Effect::Unknown);
            }
            let statements = [VOTE, VOTE, "UPDATE t SET m = m + 1 WHERE m >= 0 AND LEN(id) = 1"];
            let users = (0..9).map(async |user| {
                for _ in 0..4 {
                    assert_eq!(changed(&cluster.node(1 + user % 3), statements[user as usize / 3]).await, 1);
                }
            });
            let producer = async {
                loop {
                    produce(&cluster.node(2), "t", vec![record("other", "{}")]).await;
                    pass(Duration::from_millis(1)).await;
                }
            };
            tokio::select! {
                _ = join_all(users) => (),
                () = producer => (),
            }
            assert_eq!(row(&cluster.node(3)).await, json!({"n": 24, "m": 12}));
        });
    }
}

#[test]
fn each_worker_gets_a_job_of_its_own_from_an_inner_query_on_the_same_table() {
    simulate(1, async {
        let jobs: Vec<_> = (0..20).map(|job| format!("('{job}', 0, 0)")).collect();
        let cluster = start(&jobs.join(", ")).await;
        let claim = "UPDATE t SET n = n + 1 WHERE id IN (SELECT id FROM t WHERE n = 0 ORDER BY id LIMIT 1)";
        join_all((0..6).map(async |worker| {
            for _ in 0..3 {
                assert_eq!(changed(&cluster.node(1 + worker % 3), claim).await, 1);
            }
        }))
        .await;
        let totals = cluster.node(1).rows("SELECT SUM(n) AS claims, MAX(n) AS most FROM t").await;
        assert_eq!(totals, [json!({"claims": 18, "most": 1})]);
    });
}

#[test]
fn the_leader_rejects_an_append_only_if_its_own_key_has_changed_on_the_way() {
    for (key, expected) in [("a", json!({"n": 11, "m": 1})), ("other", json!({"n": 1, "m": 0}))] {
        simulate(1, async {
            let cluster = start("('a', 0, 0), ('b', 0, 0), ('c', 0, 0)").await;
            let leader = cluster.leader("t", 0).await;
            let other = cluster.other_than(&[leader]);
            let node = cluster.node(other);
            // The lock comes after the query, and before the index is asked again.
            let update = changed(&node, "UPDATE t SET n = n + 1 WHERE n IS NOT NULL");
            let lock_calls = cluster.block(Calls::all().named("key-turn"), Effect::Hold);
            let producer = async {
                pass(Duration::from_millis(200)).await;
                let held_responses = cluster.block(Calls::all().from(other).named(APPENDS), Effect::HoldResponse);
                cluster.lift(lock_calls);
                pass(Duration::from_millis(200)).await;
                let appends = cluster.block(Calls::all().from(other).named(APPENDS), Effect::Hold);
                cluster.lift(held_responses);
                pass(Duration::from_millis(200)).await;
                produce(&cluster.node(leader), "t", vec![record(key, r#"{"n":10,"m":1}"#)]).await;
                cluster.lift(appends);
            };
            assert_eq!(join(update, producer).await.0, 3);
            assert_eq!(row(&node).await, expected);
            assert_eq!(node.rows("SELECT n FROM t WHERE id IN ('b', 'c')").await, [json!({"n": 1}), json!({"n": 1})]);
        });
    }
}

#[test]
fn the_leader_finds_a_key_from_the_expected_offset_on_in_its_files_and_among_appends_at_the_same_time() {
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        cluster.node(1).create_table("t", 1).await;
        let keys = ["before", "after", "\0\0\0\0\x01framed"];
        produce(&cluster.node(1), "t", keys.map(|key| record(key, "1")).into()).await;
        cluster.stop(1).await;
        cluster.restart(1).await;
        let node = cluster.node(1);
        let cases = [
            ("before", Conflicts::SameKeys, true),
            ("before", Conflicts::SameKeys, false),
            ("after", Conflicts::SameKeys, false),
            ("\0\0\0\0\x02framed", Conflicts::SameFramedKeys, false),
            ("\0\0\0\0\x03framed", Conflicts::SameKeys, true),
        ];
        join_all(cases.map(async |(key, conflicts, is_stored)| {
            let new = ProduceRequest { expected_offset: Some(Offset(1)), conflicts, ..request(vec![record(key, "2")]) };
            let produced = node.produce(&me(), &name("t"), new).await.unwrap();
            assert_eq!(produced.records[0].is_ok(), is_stored, "{key:?}");
        }))
        .await;
    });
}

#[test]
fn a_vote_whose_answer_is_lost_with_its_leader_counts_once() {
    simulate(1, async {
        let cluster = start("('a', 0, 0)").await;
        let leader = cluster.leader("t", 0).await;
        let node = cluster.node(cluster.other_than(&[leader]));
        let partition = node.processors.engine().topic(&name("t")).unwrap().state().partitions().next().cloned();
        let partition = partition.expect("a partition");
        let killer = async {
            cluster
                .wait(&|| if partition.replica().unwrap().log_end().0 == 2 { Ok(()) } else { Err("no vote".into()) })
                .await;
            cluster.kill(leader);
        };
        assert_eq!(join(changed(&node, VOTE), killer).await.0, 1);
        assert_eq!(changed(&node, VOTE).await, 1);
        assert_eq!(row(&node).await["n"], 2);
    });
}

#[test]
fn a_statement_waits_for_an_open_transaction_only_if_that_can_hide_its_row() {
    for (outcome, votes) in [(TransactionOutcome::Commit, 11), (TransactionOutcome::Abort, 1)] {
        on_one_node(async |node| {
            node.create_table("t", 1).await;
            node.sql(&format!("{TABLE}; INSERT INTO t VALUES ('a', 0, 0), ('b', 0, 0), ('c', 0, 1)")).await;
            let id = TransactionalId::new("x").unwrap();
            let producer = node.init_transactional_producer(&me(), &id, 60_000).await.unwrap();
            let transaction = node.begin_transaction(&me(), producer.id, producer.epoch).await.unwrap();
            let once = Idempotence::Transaction { transaction, sequence: None };
            let hidden = ProduceRequest { once, ..request(vec![record("a", r#"{"n":10}"#)]) };
            node.produce(&me(), &name("t"), hidden).await.unwrap();

            let before = node.now();
            assert_eq!(changed(&node, "UPDATE t SET n = 1 WHERE id = 'b'").await, 1);
            assert!(node.now().0 - before.0 < 1_000);
            assert!(warnings(&node, "UPDATE t SET n = 1 WHERE m = 1").await.contains("behind an open transaction"));
            let error = node.try_sql(&me(), SqlRequest { wait_ms: Some(10), ..sql_request(VOTE) }).await.unwrap_err();
            assert_matches!(&error.cause, QueryCause::Busy(text) if text.contains("open transaction"), "{error}");

            let end = async {
                pass(Duration::from_secs(1)).await;
                node.end_transaction(&me(), transaction, outcome).await.unwrap();
            };
            assert_eq!(join(changed(&node, VOTE), end).await.0, 1);
            assert_eq!(row(&node).await["n"], votes);
        });
    }
}
