//! `VALUES`, `GROUP BY ALL` and `SELECT ALL`, and the warnings about the words of other dialects.

use std::collections::BTreeMap;

use super::*;
use crate::support::{on_one_node, warnings_of};

pub(super) async fn sorted(node: &Node, sql: &str) -> Vec<Value> {
    sorted_values(node.rows(sql).await)
}

pub(super) fn sorted_values(mut rows: Vec<Value>) -> Vec<Value> {
    rows.sort_by_key(|row| {
        row.as_object()
            .map(|row| row.iter().map(|(name, value)| (name.clone(), value.to_string())).collect::<BTreeMap<_, _>>())
    });
    rows
}

async fn load(node: &Node) {
    node.sql(&format!("{ORDERS}; INSERT INTO orders VALUES ('1', 'a', 1), ('2', 'a', 2), ('3', 'b', 4)")).await;
}

#[test]
fn values_are_rows_with_common_types() {
    on_one_node(async |node| {
        load(&node).await;
        let many: Vec<_> = (1..=2_000).map(|n| format!("({n})")).collect();
        let many = format!("SELECT SUM(n) AS n FROM (VALUES {}) t (n)", many.join(", "));
        for (sql, expected) in [
            (
                "SELECT * FROM (VALUES (1, 'a'), (2.5, NULL)) AS t (n)",
                json!([{"n": 1.0, "col_1": "a"}, {"n": 2.5, "col_1": null}]),
            ),
            ("SELECT COUNT(*) AS n FROM (VALUES ROW(NULL, 1, 1), ROW(NULL, 1, 1))", json!([{"n": 2}])),
            (
                "WITH t (a) AS (VALUES (ARRAY[1]), (ARRAY[2, 3]) ORDER BY 1 LIMIT 1) SELECT a FROM t",
                json!([{"a": [1]}]),
            ),
            ("SELECT total AS n FROM orders WHERE id = '3' UNION ALL VALUES (7)", json!([{"n": 4}, {"n": 7}])),
            (
                "SELECT id, name FROM orders JOIN (VALUES ('b', 'Bo'), ('c', 'Cy')) v (k, name) ON k = customer",
                json!([{"id": "3", "name": "Bo"}]),
            ),
            (&many, json!([{"n": 2_001_000}])),
        ] {
            assert_eq!(json!(sorted(&node, sql).await), expected, "{sql}");
        }
    });
}

#[test]
fn all_groups_by_the_values_without_aggregates_unless_it_is_a_name() {
    on_one_node(async |node| {
        load(&node).await;
        let query = "SELECT ALL UCASE(customer) AS c, 1 AS one, SUM(total) + 1 AS n FROM orders GROUP BY ALL";
        node.sql(&format!("CREATE TABLE t AS {query}; CREATE STREAM typed (all INT) WITH (KAFKA_TOPIC='raw')")).await;
        node.write("raw", &[("", r#"{"all":1,"k":5}"#, 1), ("", r#"{"all":2,"k":5}"#, 2)]).await;
        let groups = json!([{"c": "A", "one": 1, "n": 4}, {"c": "B", "one": 1, "n": 5}]);
        for (sql, expected) in [
            (query, groups.clone()),
            ("SELECT * FROM t", groups),
            ("SELECT customer FROM orders GROUP BY ALL", json!([{"customer": "a"}, {"customer": "b"}])),
            ("SELECT COUNT(*) AS n FROM orders GROUP BY ALL", json!([{"n": 3}])),
            ("SELECT ALL * FROM orders WHERE id = '3'", json!([{"id": "3", "customer": "b", "total": 4}])),
            ("SELECT ALL k FROM raw", json!([{"k": 5}, {"k": 5}])),
            ("SELECT all * 2 AS n FROM typed", json!([{"n": 2}, {"n": 4}])),
            ("SELECT all NOT IN (1) AS n, all FROM typed LIMIT 1", json!([{"n": false, "all": 1}])),
            ("SELECT COUNT(*) AS n FROM typed GROUP BY all", json!([{"n": 1}, {"n": 1}])),
            ("SELECT COUNT(*) AS n FROM raw GROUP BY all", json!([{"n": 1}, {"n": 1}])),
        ] {
            assert_eq!(json!(sorted(&node, sql).await), expected, "{sql}");
        }
    });
}

#[test]
fn a_statement_warns_of_a_comment_that_looks_like_an_operator() {
    on_one_node(async |node| {
        load(&node).await;
        for sql in ["SELECT 5 # 3", "CREATE STREAM s AS SELECT total # 4\nFROM orders"] {
            assert!(warnings_of(&node.sql(sql).await).concat().contains("# is no operator"), "{sql}");
        }
    });
}

#[test]
fn standard_spellings_run_and_each_refusal_names_a_way_round() {
    on_one_node(async |node| {
        node.sql(
            "CREATE TABLE t (a INT, tags INT[][], at TIMESTAMP, CONSTRAINT k PRIMARY KEY (A) NOT ENFORCED);
             INSERT INTO t VALUES (1, ARRAY[ARRAY[7]], '1970-01-01 01:59:00')",
        )
        .await;
        let rows = node.rows("SELECT tags[1]::STRING[] AS s, FLOOR(at TO hour) AS h FROM t WHERE a = 1").await;
        assert_eq!(rows, [json!({"s": ["7"], "h": 3_600_000})]);
        for (sql, words) in [
            ("CREATE TABLE u (a INT, b INT, PRIMARY KEY (b, a))", "in the order of PRIMARY KEY"),
            ("CREATE TABLE u (a INT PRIMARY KEY, b INT, PRIMARY KEY (b))", "twice"),
            ("CREATE TABLE u (a INT, PRIMARY KEY (c))", "no column c"),
            ("CREATE TABLE u (a INT NOT NULL PRIMARY KEY)", "leave it out"),
            (&format!("CREATE STREAM u (a INT{})", "[]".repeat(1_000)), "levels"),
            ("SELECT 'a' NOT SIMILAR TO 'b'", "REGEXP_LIKE"),
            ("SELECT CEIL(at TO DAY) FROM t", "write FLOOR"),
            ("CREATE TABLE u AS SELECT at FROM t", "MATERIALIZED VIEW"),
            ("CREATE TABLE u AS SELECT a FROM t ORDER BY at", "MATERIALIZED VIEW"),
            ("CREATE TABLE u AS SELECT a, EXPLODE(tags) AS tag FROM t", "MATERIALIZED VIEW"),
            ("CREATE TABLE u AS SELECT a FROM t WHERE a > (SELECT AVG(a) FROM t)", "MATERIALIZED VIEW"),
        ] {
            let error = node.error(sql).await.to_string();
            assert!(error.contains(words), "{sql}: {error}");
        }
    });
}
