//! Bounded queries with inner queries, `OVER` and joins on any condition. `tests/cases/relations.sql` has more, and
//! `.ci/sql` compares many more with DuckDB.

mod joins;

use levada_soak::quick_or_full;
use levada_sql::limits::{SQL_QUERY_DEPTH_MAX, SQL_STAGES_MAX};
use levada_sql::{FunctionKind, functions};
use serde_json::{Value, json};

use crate::support::{Node, on_one_node, rows_of, warnings_of};

const DATA: &str = "CREATE STREAM s (id INT, g STRING, x INT); CREATE TABLE t (g STRING PRIMARY KEY, m INT);
    INSERT INTO s VALUES (1, 'a', 3), (2, 'a', 1), (3, 'b', NULL), (4, NULL, 3); INSERT INTO t VALUES ('a', 1), ('c', NULL)";

/// The column `v` of each row.
async fn values(node: &Node, sql: &str) -> Value {
    let lines = node.sql(sql).await;
    assert_eq!(warnings_of(&lines), [] as [&str; 0], "{sql}");
    rows_of(&lines).iter().map(|row| row["v"].clone()).collect()
}

#[test]
fn the_example_of_each_function_with_over_has_its_result() {
    on_one_node(async |node| {
        node.sql(DATA).await;
        for function in functions().filter(|function| function.kind() == FunctionKind::Over) {
            let sql = format!("SELECT {} AS v FROM s ORDER BY x, id", function.example);
            assert_eq!(values(&node, &sql).await.to_string(), function.result, "{sql}");
        }
    });
}

#[test]
fn nesting_selects_and_stages_are_bounded() {
    on_one_node(async |node| {
        node.sql(DATA).await;
        let nested = |depth| {
            (1..depth).fold("SELECT id AS v FROM s".to_owned(), |sql, _| format!("SELECT v + 1 AS v FROM ({sql})"))
        };
        assert_eq!(values(&node, &nested(SQL_QUERY_DEPTH_MAX)).await, json!([16, 17, 18, 19]));
        let in_values =
            (1..SQL_QUERY_DEPTH_MAX).fold("SELECT 1 AS v".to_owned(), |sql, _| format!("SELECT ({sql}) AS v"));
        assert_eq!(values(&node, &in_values).await, json!([1]));
        let orders =
            |count| (0..count).map(|at| format!("RANK() OVER (ORDER BY id + {at}) AS r{at}")).collect::<Vec<_>>();
        let ranked = |count| format!("SELECT id AS v, {} FROM s LIMIT 1", orders(count).join(", "));
        assert_eq!(values(&node, &ranked(quick_or_full(8, SQL_STAGES_MAX / 2 - 1))).await, json!([1]));
        let doubled = (1..40).map(|at| format!(", a{at} AS (SELECT * FROM a{0} UNION ALL SELECT * FROM a{0})", at - 1));
        let counts = ["SELECT COUNT(*) FROM s GROUP BY CUBE (id, g, x)"; SQL_STAGES_MAX / 8];
        for (sql, detail) in [
            (nested(SQL_QUERY_DEPTH_MAX + 1), "16"),
            (nested(5_000), "16"),
            (format!("WITH a0 AS (SELECT id FROM s){} SELECT * FROM a39", doubled.collect::<String>()), "64 SELECTs"),
            (ranked(quick_or_full(SQL_STAGES_MAX + 1, 200)), "96 stages"),
            (counts.join(" UNION ALL "), "96 stages"),
        ] {
            let error = node.error(&sql).await.to_string();
            assert!(error.contains(detail), "{error}");
        }
    });
}

#[test]
fn explain_shows_the_tree_and_steps_without_state_need_no_stage() {
    on_one_node(async |node| {
        node.sql(DATA).await;
        let inner = "SELECT g, SUM(y) AS total FROM (SELECT g, x * 2 AS y FROM s WHERE id > 1) GROUP BY g";
        let rows = node
            .rows(&format!("EXPLAIN CREATE TABLE q AS SELECT g, total + 1 AS v FROM ({inner}) WHERE total > 2"))
            .await;
        let [stage] = &rows[..] else { panic!("{rows:?}") };
        let lines = stage["plan"].as_str().expect("a text").lines();
        let words: Vec<_> = lines.map(|line| line.split_whitespace().next().unwrap_or_default()).collect();
        assert_eq!(words, ["Project", "Filter", "Aggregate", "Project", "Filter", "Scan"]);
    });
}
