//! Changes with an `Idempotency-Key`.

use futures_util::future::join_all;
use levada_engine::{Idempotence, TransactionOutcome};
use levada_harness::{begin_with, me, produce, simulate};
use levada_queries::{QueryError, SqlWriteOptions};
use serde_json::{Value, json};

use super::{TABLE, VOTE, start};
use crate::key_index::in_partition;
use crate::support::{Cluster, Node, on_one_node, sql_request};

async fn run_with_key(node: &Node, sql: &str, key: &str) -> Result<String, QueryError> {
    let once = Idempotence::Key { key: key.to_owned(), body_digest: [1; 32] };
    let options = SqlWriteOptions { once, expected_offset: None };
    let chunk = node.queries.run_with(&me(), sql_request(sql), options).await?.next().await.expect("a line")?;
    let (_, line) = chunk.iter().next().expect("a line");
    Ok(serde_json::from_slice::<Value>(line).expect("JSON")["rows"].to_string())
}

#[test]
fn an_idempotency_key_counts_once_at_any_node_or_is_refused() {
    simulate(1, async {
        let cluster = start("('a', 0, 0), ('b', 0, 0)").await;
        let claim = "UPDATE t SET n = n + 1 WHERE id = (SELECT MIN(id) FROM t WHERE n = 0)";
        let attempts = join_all((1..=3).map(async |node| run_with_key(&cluster.node(node), claim, "k").await.unwrap()));
        assert_eq!(attempts.await, ["1"; 3]);
        let node = cluster.node(1);
        for (sql, reason) in [("UPDATE t SET n = 5", "selects 2"), (&format!("{VOTE}; {VOTE}"), "the only change")] {
            let error = run_with_key(&node, sql, "other").await.unwrap_err();
            assert!(error.to_string().contains(reason), "{error}");
        }
        assert_eq!(node.rows("SELECT n FROM t ORDER BY id").await, [json!({"n": 1}), json!({"n": 0})]);
    });
}

#[test]
fn an_insert_or_a_delete_with_an_idempotency_key_counts_once_at_any_node() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        cluster.node(1).create_table("t", 3).await;
        cluster.in_sync().await;
        cluster.node(1).sql(TABLE).await;
        let insert = "INSERT INTO t VALUES ('a', 0, 0), ('b', 0, 0), ('c', 0, 0), ('d', 0, 0), ('e', 0, 0)";
        let delete_two = "DELETE FROM t WHERE id IN (SELECT id FROM t ORDER BY id LIMIT 2)";
        for (sql, left) in [(insert, 5), ("DELETE FROM t WHERE id = 'a'", 4), (delete_two, 2), (insert, 2)] {
            join_all((1..=3).map(async |node| run_with_key(&cluster.node(node), sql, sql).await.unwrap())).await;
            assert_eq!(cluster.node(1).rows("SELECT id FROM t").await.len(), left, "{sql}");
        }
    });
}

#[test]
fn a_delete_stores_its_idempotency_key_although_its_tombstone_in_another_partition_conflicts() {
    on_one_node(async |node| {
        node.create_table("t", 2).await;
        node.sql(TABLE).await;
        produce(&node, "t", vec![in_partition(0, "a", r#"{"n":0}"#, 1)]).await;
        // The key index ends before this record, so the tombstone for it conflicts.
        let transaction = begin_with(&node, "t", "x", vec![in_partition(1, "a", r#"{"n":1}"#, 2)]).await;
        let delete = "DELETE FROM t WHERE n = 0";
        run_with_key(&node, delete, "k").await.unwrap();
        node.end_transaction(&me(), transaction, TransactionOutcome::Abort).await.unwrap();
        assert_eq!(node.rows("SELECT id FROM t").await.len(), 0);

        node.sql("INSERT INTO t VALUES ('b', 0, 0)").await;
        run_with_key(&node, delete, "k").await.unwrap();
        assert_eq!(node.rows("SELECT id FROM t").await, [json!({"id": "b"})]);
    });
}
