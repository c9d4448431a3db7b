//! The mistakes that fail a change before its first write, and the suspicions that `strict_changes` stops.

use std::assert_matches;

use levada_api::SqlRequest;
use levada_harness::{me, simulate};
use levada_queries::QueryCause;
use serde_json::json;

use super::{TABLE, changed, start};
use crate::cases::check;
use crate::statements::permissions::principal;
use crate::support::{on_one_node, rows_of, sql_request};

#[test]
fn no_row_changes_by_a_value_that_cannot_be_read() {
    on_one_node(async |node| {
        node.sql(&format!("{TABLE}; INSERT INTO t VALUES ('a', 1, 0); {}", TABLE.replace(" t ", " u "))).await;
        node.write("t", &[("b", r#"{"n":"many","m":0}"#, 1)]).await;
        node.write("u", &[("a", r#"{"n":"few"}"#, 1), ("b", r#"{"n":1}"#, 1)]).await;
        check(
            &node,
            r#"UPDATE t SET n = COALESCE(n, 0) + 1; -- error: "many"
            UPDATE t SET m = 1 WHERE n IS NULL; -- error: "many"
            DELETE FROM t WHERE n IS NULL; -- error: "many"
            DELETE FROM t WHERE id NOT IN (SELECT id FROM t WHERE n > 0); -- error: "many"
            DELETE FROM t WHERE NOT EXISTS (SELECT 1 FROM u WHERE u.id = t.id AND u.n > 0); -- error: "few"
            SELECT ROWVALUE->n AS v FROM t WHERE m = 0 ORDER BY id; -- rows: [1,"many"]
            UPDATE t SET m = NULLIF(m, 0) WHERE n > 0; -- warning: "many"
            UPDATE t SET n = n + 1 WHERE n > 0 AND id IN (SELECT id FROM u); -- warning: "many"
            UPDATE t SET m = m + 1 WHERE id = 'b';
            UPDATE t SET n = 0 WHERE TRY_CAST(ROWVALUE->n AS INT) IS NULL;
            SELECT ARRAY[n, m] AS v FROM t ORDER BY id; -- rows: [[2,null],[0,1]]"#,
        )
        .await;
    });
}

#[test]
fn an_inner_query_that_drops_a_record_fails_the_statement_whichever_rows_are_selected() {
    on_one_node(async |node| {
        node.sql(&format!("{TABLE}; INSERT INTO t VALUES ('a', 1, 0), ('b', 2, 0); {}", TABLE.replace(" t ", " u ")))
            .await;
        node.sql("CREATE STREAM s (id STRING, at TIMESTAMP) WITH (TIMESTAMP='at')").await;
        node.write("s", &[("", r#"{"id":"b","at":"n/a"}"#, 1)]).await;
        node.write("u", &[("a", r#"{"n":1}"#, 1), ("b", r#"{"n":"few"}"#, 1)]).await;
        node.write("t", &[("c", r#"{"n":3,"m":" skipped, because module "}"#, 1)]).await;
        check(
            &node,
            r#"DELETE FROM t WHERE NOT EXISTS (SELECT 1 FROM s WHERE s.id = t.id); -- error: "n/a"
            DELETE FROM t WHERE EXISTS (SELECT 1 FROM s WHERE s.id = t.id); -- error: "n/a"
            UPDATE t SET n = (SELECT COUNT(*) FROM s) WHERE id = 'a'; -- error: "n/a"
            DELETE FROM t WHERE id IN ('a', 'b') AND EXISTS (SELECT 1 FROM u WHERE u.id = t.id AND u.n > 0); -- error: "few"
            DELETE FROM t WHERE id IN (SELECT id FROM t WHERE m > 0); -- error: because module
            UPDATE t SET n = n WHERE m = 0 AND id IN (SELECT id FROM t); -- warning: because module
            DELETE FROM t WHERE m > 0; -- warning: because module
            SELECT n AS v FROM t ORDER BY id; -- rows: [1,2,3]"#,
        )
        .await;
    });
}

#[test]
fn the_start_of_push_queries_does_not_hide_a_stream_from_a_change() {
    on_one_node(async |node| {
        node.sql(&format!("{TABLE}; INSERT INTO t VALUES ('a', 0, 0), ('b', 0, 0), ('c', 0, 0)")).await;
        node.sql("CREATE STREAM s (id STRING); INSERT INTO s VALUES ('a'), ('b')").await;
        let delete = "DELETE FROM t WHERE id NOT IN (SELECT id FROM s)";
        let count = "(SELECT COUNT(*) FROM s)";
        let update = format!("UPDATE t SET n = {count} WHERE id = 'a'");
        let upsert = format!("INSERT INTO t VALUES ('a', 0, 0) ON CONFLICT (id) DO UPDATE SET m = {count}");
        let restore = "INSERT INTO t VALUES ('a', 0, 0), ('c', 0, 0)";
        for from in ["latest", "tail:1"] {
            for sql in [delete, &update, &upsert] {
                let request = SqlRequest { from: Some(from.to_owned()), strict_changes: true, ..sql_request(sql) };
                assert_eq!(node.try_sql(&me(), request).await.expect(sql)[0]["rows"], 1, "{from}: {sql}");
            }
            assert_eq!(node.rows("SELECT n + m AS v FROM t ORDER BY id").await, [json!({"v": 4}), json!({"v": 0})]);
            node.sql(restore).await;
        }

        let set = "SET 'auto.offset.reset' = 'latest'";
        let explain = format!("EXPLAIN {delete}");
        assert_eq!(node.rows(&format!("{set}; {explain}")).await, node.rows(&explain).await);
        assert_eq!(node.sql(&format!("{set}; {delete}")).await[1]["rows"], 1);
    });
}

#[test]
fn with_strict_changes_a_warning_stops_a_statement_before_its_first_write() {
    on_one_node(async |node| {
        node.sql("CREATE TABLE t (id TIMESTAMP PRIMARY KEY, data JSON, due TIMESTAMP)").await;
        node.sql(r#"INSERT INTO t VALUES ('2026-01-01', '{"a":1}', NOW()), ('2026-01-02', '{"a":2}', NOW())"#).await;
        let strict = async |sql| node.try_sql(&me(), SqlRequest { strict_changes: true, ..sql_request(sql) }).await;
        for (sql, expected_rows, reason) in [
            ("DELETE FROM t WHERE data->aa IS NULL", 2, "no field aa"),
            ("UPDATE t SET data = 1 WHERE due > 1900000000", 2, "seconds"),
            ("DELETE FROM t WHERE id = 1900000000", 1, "seconds"),
        ] {
            let error = strict(sql).await.expect_err(sql);
            assert_matches!(error.cause, QueryCause::Suspicious { rows, .. } if rows == expected_rows, "{error}");
            assert!(error.to_string().contains(reason), "{error}");
            assert_eq!(error.position.expect("a position").length as usize, sql.len());
        }
        assert_eq!(strict("DELETE FROM t WHERE data->aa = 1").await.unwrap()[0]["rows"], 0);
        assert_eq!(strict("DELETE FROM t WHERE data->a = 1").await.unwrap()[0]["rows"], 1);
        assert_eq!(changed(&node, "DELETE FROM t WHERE data->aa IS NULL").await, 1);
    });
}

#[test]
fn strict_changes_stop_a_principal_at_each_node_and_tell_nothing_without_the_permission_to_read() {
    simulate(1, async {
        let cluster = start("('a', 1, 0), ('b', 2, 0)").await;
        let first = cluster.node(1);
        first.write("t", &[("c", r#"{"n":"many"}"#, 1)]).await;
        let editor = principal(&first, "editor", &["read topic t", "write topic t"]).await;
        let writer = principal(&first, "writer", &["write topic t"]).await;
        let strict = SqlRequest { strict_changes: true, ..sql_request("DELETE FROM t WHERE n > 0") };
        for node in [1, 2, 3].map(|node| cluster.node(node)) {
            let error = node.try_sql(&editor, strict.clone()).await.expect_err("it is suspicious");
            assert_matches!(error.cause, QueryCause::Suspicious { rows: 2, .. }, "{error}");
            assert!(error.to_string().contains("many"), "{error}");
            let error = node.try_sql(&writer, strict.clone()).await.expect_err("it needs read").to_string();
            assert!(error.contains("writer may not") && !error.contains("many"), "{error}");
        }
        for (who, condition) in [(&writer, "id = 'a'"), (&editor, "id = 'b' AND n > 0")] {
            let request = SqlRequest { sql: format!("DELETE FROM t WHERE {condition}"), ..strict.clone() };
            assert_eq!(cluster.node(2).try_sql(who, request).await.expect(condition)[0]["rows"], 1);
        }
        let left = cluster.node(3).try_sql(&editor, sql_request("SELECT id FROM t")).await.expect("it may read");
        assert_eq!(rows_of(&left), [json!({"id": "c"})]);
    });
}

#[test]
fn a_row_keeps_a_time_and_a_new_column_is_no_misspelling() {
    on_one_node(async |node| {
        check(
            &node,
            "CREATE TABLE t (id INT PRIMARY KEY, at STRING, title STRING) WITH (TIMESTAMP='at');
            INSERT INTO t VALUES (1, '2026-01-31', 'x');
            UPDATE t SET at = NULL; -- error: it is the TIMESTAMP column
            UPDATE t SET at = title; -- error: it is the TIMESTAMP column
            UPDATE t SET at = '2026-02-01';
            CREATE OR REPLACE TABLE t (id INT PRIMARY KEY, at STRING, title STRING, titles INT) WITH (TIMESTAMP='at');
            CREATE OR REPLACE TABLE t (id INT PRIMARY KEY, at STRING, titel STRING) WITH (TIMESTAMP='at');
            -- warning: did you mean title?
            INSERT INTO t VALUES (2, NULL, 'x'), (3, NULL, 'x'); -- warning: no valid time in at
            INSERT INTO t VALUES (2, 'soon', 'x'); -- warning: no valid time in at
            CREATE STREAM s (id INT, at TIMESTAMP) WITH (TIMESTAMP='at');
            INSERT INTO s (id) VALUES (1); -- warning: no valid time in at",
        )
        .await;
    });
}
