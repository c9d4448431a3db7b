//! `INSERT … ON CONFLICT` and `RETURNING`: their results, that they are atomic, and where they are refused.

use std::assert_matches;
use std::time::Duration;

use futures_util::future::{join, join_all};
use levada_engine::{Idempotence, TransactionOutcome};
use levada_harness::{Calls, Effect, begin_with, create, me, pass, produce, record, simulate};
use levada_queries::{QueryError, SqlWriteOptions};

use super::*;
use crate::cases::check;
use crate::key_index::in_partition;
use crate::support::{on_one_node, rows_of, sql_request};
use crate::tables::alter;

const TABLE: &str = "CREATE TABLE t (id STRING PRIMARY KEY, n INT, note STRING)";
const VOTE: &str = "INSERT INTO t (id, n) VALUES ('a', 1) ON CONFLICT (id) DO UPDATE SET n = t.n + 1 RETURNING n";

/// Three nodes with an empty table.
async fn start(partitions: u32) -> Cluster {
    let cluster = Cluster::start(3).await;
    cluster.node(1).create_table("t", partitions).await;
    cluster.in_sync().await;
    cluster.node(1).sql(TABLE).await;
    cluster
}

/// The column `n` of the only row of a statement.
async fn number(node: &Node, sql: &str) -> u64 {
    let rows = node.rows(sql).await;
    assert_eq!(rows.len(), 1, "{sql}");
    rows[0]["n"].as_u64().expect("a number")
}

async fn run_with(node: &Node, sql: &str, once: Idempotence) -> Result<Vec<Value>, QueryError> {
    let options = SqlWriteOptions { once, expected_offset: None };
    let chunk = node.queries.run_with(&me(), sql_request(sql), options).await?.next().await.expect("a line")?;
    Ok(chunk.iter().map(|(_, line)| serde_json::from_slice(line).expect("JSON")).collect())
}

fn key(key: &str) -> Idempotence {
    Idempotence::Key { key: key.to_owned(), body_digest: [1; 32] }
}

#[test]
fn do_nothing_warns_if_a_record_that_queries_skip_has_the_key() {
    on_one_node(async |node| {
        node.sql(&format!("{TABLE}; INSERT INTO t VALUES ('a', 1, 'x')")).await;
        node.write("t", &[("b", "junk", 1)]).await;
        check(
            &node,
            "INSERT INTO t VALUES ('a', 2, ''), ('c', 2, '') ON CONFLICT DO NOTHING;
            INSERT INTO t VALUES ('b', 2, '') ON CONFLICT DO NOTHING; -- warning: 1 record skipped",
        )
        .await;
    });
}

#[test]
fn the_response_counts_the_changed_rows_and_then_has_them_as_a_result() {
    on_one_node(async |node| {
        node.sql(&format!("{TABLE}; INSERT INTO t VALUES ('a', 1, 'x')")).await;
        let lines = node.sql("INSERT INTO t (id) VALUES ('a'), ('b') ON CONFLICT DO NOTHING RETURNING id").await;
        let columns = json!([{"name": "id", "type": "STRING", "key": true}]);
        assert_eq!(
            lines,
            [
                json!({"type": "done", "statement": "INSERT", "name": "t", "topic": "t", "rows": 1}),
                json!({"type": "columns", "kind": "stream", "columns": columns, "push": false, "resumed": false}),
                json!({"type": "row", "row": {"id": "b"}}),
                json!({"type": "end", "rows": 1, "read": 0, "skipped": 0}),
            ]
        );
    });
}

/// Apart from the errors, PostgreSQL 15 gives the same rows for these statements.
#[test]
fn the_rows_are_those_of_postgres() {
    on_one_node(async |node| {
        node.create_table("t", 3).await;
        node.sql(&format!("{TABLE}; CREATE TABLE u (id STRING PRIMARY KEY, m INT)")).await;
        check(
            &node,
            r#"INSERT INTO u VALUES ('a', 100), ('b', 200) RETURNING m + 1 AS v; -- rows: [101,201]
            INSERT INTO t VALUES ('a', 1, 'old'), ('b', 2, 'old'), ('a', 3, 'late') ON CONFLICT DO NOTHING
                RETURNING n AS v; -- rows: [1,2]
            INSERT INTO t VALUES ('a', 9, 'new') ON CONFLICT (id) DO NOTHING RETURNING *; -- rows: []
            INSERT INTO t AS x (id, n) VALUES ('d', 40), ('b', 20), ('c', 30), ('a', 10) ON CONFLICT (id)
                DO UPDATE SET n = x.n + EXCLUDED.n WHERE x.n > 1 RETURNING x.n AS v; -- rows: [40,22,30]
            INSERT INTO t (id, n) VALUES (?, ?) ON CONFLICT (id)
                DO UPDATE SET n = excluded.n + ?, note = COALESCE(excluded.note, t.note || ?)
                WHERE excluded.n > ? RETURNING *, n + ? AS more;
            -- params: ["a", 5, 1, "!", 4, 10]
            -- rows: [{"id":"a","n":6,"note":"old!","more":16}]
            INSERT INTO t (id) VALUES ('a'), ('b') ON CONFLICT (id)
                DO UPDATE SET n = (SELECT m FROM u WHERE u.id = excluded.id) + (SELECT MAX(n) FROM t)
                RETURNING n AS v; -- rows: [140,240]
            UPDATE t SET n = n + 1 WHERE id = 'a' RETURNING n - (SELECT m FROM u WHERE u.id = t.id) AS v; -- rows: [41]
            DELETE FROM t WHERE id IN ('b', 'missing') RETURNING *; -- rows: [{"id":"b","n":240,"note":"old"}]
            DELETE FROM t x WHERE n = 30 RETURNING x.id AS v; -- rows: ["c"]
            INSERT INTO t VALUES ('b', 0, 'again') ON CONFLICT (id) DO UPDATE SET n = 1 RETURNING n AS v; -- rows: [0]
            INSERT INTO t VALUES ('d', 0, '') ON CONFLICT (id) DO UPDATE SET id = EXCLUDED.id
                RETURNING n AS v; -- rows: [40]
            INSERT INTO t VALUES ('d', 0, 'z') ON CONFLICT (id) DO UPDATE SET id = t.id, note = excluded.note
                RETURNING note AS v; -- rows: ["z"]
            INSERT INTO t (id) VALUES ('d') ON CONFLICT (id) DO UPDATE SET id = excluded.note; -- error: it is the key
            INSERT INTO t (id) VALUES ('e'), ('e') ON CONFLICT (id) DO UPDATE SET n = 1; -- error: each row only once
            INSERT INTO t (id) VALUES ('e') ON CONFLICT (n) DO NOTHING; -- error: write ON CONFLICT (id)
            INSERT INTO t (id) VALUES ('e') ON CONFLICT (id) DO UPDATE SET n = n + 1; -- error: write t.n or excluded.n
            INSERT INTO t (id) VALUES ('e'), ('b') ON CONFLICT (id)
                DO UPDATE SET n = 1 / t.n; -- error: division by zero
            INSERT INTO t (id) VALUES ('e') RETURNING nothing; -- error: no column nothing
            DELETE FROM t RETURNING COUNT(*); -- error: one row from each changed row
            DELETE FROM t RETURNING (SELECT MAX(n) FROM t); -- error: cannot read t
            SELECT n AS v FROM t ORDER BY id; -- rows: [141,0,40]"#,
        )
        .await;
    });
}

#[test]
fn the_new_keywords_stay_names() {
    on_one_node(async |node| {
        check(
            &node,
            "CREATE TABLE conflict (do INT PRIMARY KEY, returning INT, excluded INT);
            INSERT INTO conflict (do, returning, excluded) VALUES (1, 2, 3);
            UPDATE conflict AS returning SET returning = excluded WHERE returning.returning < excluded;
            SELECT returning v FROM conflict returning; -- rows: [3]
            INSERT INTO conflict VALUES (1, 0, 7) ON CONFLICT (do) DO UPDATE SET returning = excluded.excluded
                RETURNING returning v; -- rows: [7]",
        )
        .await;
    });
}

#[test]
fn each_format_of_keys_and_values_has_conflicts_and_returns_its_rows() {
    on_one_node(async |node| {
        for (index, (key_columns, key, formats)) in [
            ("a INT PRIMARY KEY", "7", "KEY_FORMAT='KAFKA', VALUE_FORMAT='DELIMITED'"),
            ("a STRING PRIMARY KEY, b INT PRIMARY KEY", "'x', 7", "KEY_FORMAT='JSON'"),
            ("a STRING PRIMARY KEY, b DATE PRIMARY KEY", "'x', '2026-01-31'", "VALUE_FORMAT='PROTOBUF'"),
            ("a STRING PRIMARY KEY, b INT PRIMARY KEY", "'x', 7", "KEY_FORMAT='AVRO', VALUE_FORMAT='AVRO'"),
        ]
        .into_iter()
        .enumerate()
        {
            node.sql(&format!("CREATE TABLE t{index} ({key_columns}, n INT) WITH ({formats}, PARTITIONS=5)")).await;
            let insert = format!("INSERT INTO t{index} AS t VALUES ({key}, 2)");
            assert_eq!(number(&node, &format!("{insert} RETURNING n")).await, 2, "{formats}");
            let upsert = format!("{insert} ON CONFLICT DO UPDATE SET n = t.n + excluded.n RETURNING n");
            assert_eq!(number(&node, &upsert).await, 4, "{formats}");
            assert_eq!(number(&node, &format!("DELETE FROM t{index} RETURNING n")).await, 4, "{formats}");
            assert_eq!(number(&node, &upsert).await, 2, "{formats}");
            // A plain `INSERT` must replace that row, and not add one in another partition.
            node.sql(&insert).await;
            assert_eq!(number(&node, &upsert).await, 4, "{formats}");
        }
        node.create_table("open", 2).await;
        let upsert = "INSERT INTO open (ROWKEY, n) VALUES ('k', 2) ON CONFLICT (ROWKEY) \
                      DO UPDATE SET n = open.n + excluded.n RETURNING *";
        assert_eq!([number(&node, upsert).await, number(&node, upsert).await], [2, 4]);
    });
}

#[test]
fn twenty_requests_at_three_nodes_get_twenty_numbers_also_if_no_lock_is_granted() {
    for has_locks in [true, false] {
        simulate(1, async {
            let cluster = start(3).await;
            if !has_locks {
                cluster.block(Calls::all().named("key-turn"), Effect::Unknown);
            }
            for (sql, first) in [(VOTE, 1), ("UPDATE t SET n = n + 1 WHERE id = 'a' RETURNING n", 21)] {
                let mut numbers =
                    join_all((0..20).map(async |user| number(&cluster.node(1 + user % 3), sql).await)).await;
                numbers.sort_unstable();
                assert_eq!(numbers, (first..first + 20).collect::<Vec<_>>());
            }
            for sql in
                ["DELETE FROM t RETURNING id", "INSERT INTO t (id) VALUES ('b') ON CONFLICT DO NOTHING RETURNING id"]
            {
                let results = join_all((1..=3).map(async |node| cluster.node(node).rows(sql).await)).await;
                assert_eq!(results.concat().len(), 1, "{sql}");
            }
        });
    }
}

#[test]
fn a_row_that_a_producer_creates_or_deletes_while_the_append_travels_is_not_overwritten() {
    for (before, meanwhile, expected) in [("", r#"{"n":10}"#, 11), (r#"{"n":10}"#, "", 1)] {
        simulate(1, async {
            let cluster = start(1).await;
            let leader = cluster.leader("t", 0).await;
            let other = cluster.other_than(&[leader]);
            let node = cluster.node(other);
            node.write("t", &[("a", before, 1)]).await;
            let appends = cluster.block(Calls::all().from(other).named("partitions"), Effect::Hold);
            let producer = async {
                pass(Duration::from_millis(200)).await;
                cluster.node(leader).write("t", &[("a", meanwhile, 2)]).await;
                cluster.lift(appends);
            };
            assert_eq!(join(number(&node, VOTE), producer).await.0, expected);
            assert_eq!(number(&node, "SELECT n FROM t").await, expected);
        });
    }
}

#[test]
fn a_row_in_an_open_transaction_conflicts_only_if_that_commits() {
    for (outcome, expected) in [(TransactionOutcome::Commit, 11), (TransactionOutcome::Abort, 1)] {
        on_one_node(async |node| {
            node.sql(TABLE).await;
            let transaction = begin_with(&node, "t", "x", vec![record("a", r#"{"n":10}"#)]).await;
            let in_transaction = Idempotence::Transaction { transaction, sequence: None };
            let error = run_with(&node, VOTE, in_transaction.clone()).await.unwrap_err();
            assert!(error.to_string().contains("without ON CONFLICT"), "{error}");
            let lines = run_with(&node, "INSERT INTO t VALUES ('b', 5, '') RETURNING n", in_transaction).await.unwrap();
            assert_eq!(rows_of(&lines), [json!({"n": 5})]);
            let end = async {
                pass(Duration::from_secs(1)).await;
                node.end_transaction(&me(), transaction, outcome).await.unwrap();
            };
            assert_eq!(join(number(&node, VOTE), end).await.0, expected);
        });
    }
}

#[test]
fn a_row_stays_in_its_partition_when_their_number_changes() {
    on_one_node(async |node| {
        node.create_table("t", 1).await;
        node.sql(TABLE).await;
        let rows: Vec<_> = (0..10).map(|id| format!("('{id}', 1)")).collect();
        let upsert = format!("INSERT INTO t (id, n) VALUES {} ON CONFLICT DO UPDATE SET n = t.n + 1", rows.join(", "));
        for partitions in [4, 2, 3] {
            node.sql(&upsert).await;
            alter(&node, Some(partitions), &[]).await;
        }
        check(&node, "SELECT COUNT(*) AS v FROM t WHERE n = 3; -- rows: [10]").await;
    });
}

#[test]
fn a_statement_that_would_not_be_atomic_is_refused() {
    on_one_node(async |node| {
        let placer = module(&["partitioner"], json!({ "to": 1 }));
        node.put_module(&me(), &ModuleName::new("p").expect("a name"), placer, true).await.expect("a module");
        create(&node, "placed", 2, &[("cleanup.policy", json!("compact")), ("partitioner", json!("module:p"))]).await;
        node.create_table("t", 2).await;
        node.sql(&format!("{TABLE}; {ORDERS}; CREATE TABLE pairs (a STRING PRIMARY KEY, b STRING PRIMARY KEY, n INT)"))
            .await;
        produce(&node, "t", vec![in_partition(0, "a", r#"{"n":1}"#, 1), in_partition(1, "a", r#"{"n":2}"#, 2)]).await;
        node.write("pairs", &[(r#"["a", "u"]"#, r#"{"n":1}"#, 1)]).await;
        check(
            &node,
            &format!(
                "INSERT INTO placed (ROWKEY, n) VALUES ('a', 1) ON CONFLICT DO NOTHING; -- error: partitioner module
                INSERT INTO orders VALUES ('a', 'b', 1) ON CONFLICT DO NOTHING; -- error: is a stream
                INSERT INTO orders VALUES ('a', 'b', 1), ('a', 'b', 2) RETURNING total AS v; -- rows: [1,2]
                INSERT INTO pairs VALUES ('a', 'u', 2) ON CONFLICT DO NOTHING; -- error: spelled in another way
                DELETE FROM pairs WHERE a = 'a' AND b = 'u' RETURNING n AS v; -- rows: [1]
                INSERT INTO pairs VALUES ('a', 'u', 2) ON CONFLICT DO NOTHING RETURNING n AS v; -- rows: [2]
                {VOTE}; -- error: in two partitions
                UPDATE t SET n = 5 RETURNING n; -- error: in two partitions"
            ),
        )
        .await;
        let far_ahead =
            node.error("INSERT INTO t (id, ROWTIME) VALUES ('b', 9000000000000) ON CONFLICT DO NOTHING").await;
        assert_matches!(far_ahead.cause, QueryCause::Produce(_), "{far_ahead}");
        assert_eq!(number(&node, "SELECT n FROM t").await, 2);
    });
}

#[test]
fn a_retry_with_an_idempotency_key_returns_the_first_rows_at_any_node() {
    simulate(1, async {
        let cluster = start(3).await;
        let node = cluster.node(1);
        for (sql, expected) in [
            (VOTE, json!([{"n": 1}])),
            ("UPDATE t SET n = n + 1 WHERE id = 'a' RETURNING n", json!([{"n": 3}])),
            ("INSERT INTO t VALUES ('c', 8, ''), ('a', 7, '') RETURNING n", json!([{"n": 8}, {"n": 7}])),
        ] {
            let first = run_with(&node, sql, key(sql)).await.unwrap();
            assert_eq!(json!(rows_of(&first)), expected);
            node.sql(VOTE).await;
            assert_eq!(run_with(&cluster.node(2), sql, key(sql)).await.unwrap(), first);
        }
        let two = "INSERT INTO t (id) VALUES ('x'), ('y') ON CONFLICT DO";
        for (sql, reason) in [
            (format!("{two} UPDATE SET n = 1"), "takes one row"),
            (format!("{two} NOTHING RETURNING id"), "takes one row"),
            (format!("{two} NOTHING; DELETE FROM t WHERE id = 'x'"), "the last change"),
            ("DELETE FROM t RETURNING id".to_owned(), "without an Idempotency-Key"),
        ] {
            let error = run_with(&node, &sql, key("other")).await.unwrap_err();
            assert!(error.to_string().contains(reason), "{error}");
        }
        run_with(&node, &format!("{two} NOTHING"), key("two")).await.unwrap();
        node.sql("DELETE FROM t WHERE id = 'x'").await;
        run_with(&node, &format!("{two} NOTHING"), key("two")).await.unwrap();
        assert_eq!(
            node.rows("SELECT n FROM t ORDER BY id").await,
            [json!({"n": 8}), json!({"n": 8}), json!({"n": null})]
        );
    });
}

#[test]
fn a_retry_whose_record_is_compacted_fails_and_changes_nothing() {
    on_one_node(async |node| {
        node.create_table("t", 1).await;
        node.sql(TABLE).await;
        run_with(&node, VOTE, key("k")).await.unwrap();
        node.sql(VOTE).await;
        node.compact("t").await;
        let error = run_with(&node, VOTE, key("k")).await.unwrap_err();
        assert!(error.is_partial && error.to_string().contains("has taken effect"), "{error}");
        assert_eq!(number(&node, "SELECT n FROM t").await, 2);
    });
}
