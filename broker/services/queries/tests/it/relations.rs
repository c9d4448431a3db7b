//! Bounded queries with inner queries, `OVER` and joins on any condition. `.ci/sql` compares many more with DuckDB.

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
fn each_construct_gives_the_rows_of_the_usual_sql() {
    on_one_node(async |node| {
        node.sql(DATA).await;
        for (sql, expected) in [
            ("SELECT 1 + 1 AS v", json!([2])),
            ("SELECT id * 2 AS twice, twice + 1 AS v FROM s WHERE twice > 6", json!([9])),
            (
                "WITH j AS (SELECT * FROM s JOIN t ON s.g = t.g) SELECT id + m AS v FROM j WHERE t_g = 'a' ORDER BY v",
                json!([2, 3]),
            ),
            (
                "SELECT LAG(id) OVER w AS v FROM s WINDOW w AS (ORDER BY x DESC) QUALIFY ROW_NUMBER() OVER w = 1",
                json!([null]),
            ),
            (
                "SELECT id AS v FROM s WHERE id IN ((SELECT 1) UNION (SELECT ((SELECT 1) + 1))) ORDER BY v",
                json!([1, 2]),
            ),
            ("SELECT id AS v FROM s ORDER BY x DESC NULLS FIRST, id LIMIT 2 OFFSET 1", json!([1, 4])),
            ("SELECT DISTINCT x AS v FROM s ORDER BY v", json!([1, 3, null])),
            ("SELECT COUNT(*) AS v FROM t WHERE m > 0", json!([1])),
            ("SELECT MAX(k) AS v FROM (SELECT COUNT(*) AS k FROM s WHERE id > 9)", json!([0])),
            (
                "WITH a (v) AS (SELECT g FROM t) SELECT * FROM a UNION SELECT g FROM s ORDER BY v",
                json!(["a", "b", "c", null]),
            ),
            ("SELECT x AS v FROM s EXCEPT ALL SELECT 3 ORDER BY v", json!([1, 3, null])),
            ("SELECT x AS v FROM s INTERSECT SELECT m FROM t ORDER BY v", json!([1, null])),
            ("SELECT x IN (SELECT m FROM t) AS v FROM s ORDER BY id", json!([null, true, null, null])),
            ("SELECT id AS v FROM s WHERE NOT EXISTS (SELECT * FROM t WHERE t.g = s.g) ORDER BY v", json!([3, 4])),
            ("SELECT (SELECT COUNT(*) FROM s WHERE s.g = t.g) AS v FROM t ORDER BY g", json!([2, 0])),
            ("SELECT id AS v FROM t LEFT JOIN s ON s.g = t.g AND x > m ORDER BY v", json!([1, null])),
            ("SELECT g AS v FROM s FULL JOIN t USING (g) ORDER BY v", json!(["a", "a", "b", "c", null])),
            ("SELECT a.id * 10 + b.id AS v FROM s a, s b WHERE a.x < b.x ORDER BY v", json!([21, 24])),
            ("SELECT SUM(id) AS v FROM s GROUP BY ROLLUP (x) ORDER BY GROUPING(x), x", json!([2, 5, 3, 10])),
            (
                "SELECT SUM(id) OVER (ORDER BY id ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING) AS v FROM s",
                json!([3, 6, 9, 7]),
            ),
            (
                "SELECT DISTINCT WINDOWEND - WINDOWSTART + 0 * COUNT(*) AS v FROM s WINDOW TUMBLING (SIZE 1 SECOND)
                 WHERE g IN (SELECT g FROM t)",
                json!([1_000]),
            ),
            ("SELECT SUM(COUNT(*)) OVER (ORDER BY x) AS v FROM s GROUP BY x ORDER BY x", json!([1, 3, 4])),
        ] {
            assert_eq!(values(&node, sql).await, expected, "{sql}");
        }
    });
}

#[test]
fn the_last_records_decide_what_a_name_means_among_undeclared_fields() {
    on_one_node(async |node| {
        for topic in ["sales", "users", "empty"] {
            node.create_stream(topic, 1).await;
        }
        node.write(
            "sales",
            &[("", r#"{"id":1,"buyer":"a","amount":5}"#, 1), ("", r#"{"id":2,"buyer":"b","amount":7}"#, 2)],
        )
        .await;
        node.write("users", &[("", r#"{"id":"a","name":"Ana"}"#, 1)]).await;
        let joined = "FROM sales s JOIN users u ON buyer = u.id";
        for (sql, expected) in [
            (format!("SELECT name || amount AS v {joined}"), json!(["Ana5"])),
            (format!("SELECT name || amount AS v FROM (SELECT s.*, u.name {joined})"), json!(["Ana5"])),
            (format!("SELECT s_amount AS v FROM (SELECT * {joined})"), json!([5])),
            (
                "SELECT id AS v FROM sales WHERE NOT EXISTS (SELECT 1 FROM users WHERE id = buyer)".to_owned(),
                json!([2]),
            ),
            (
                "SELECT -amount AS loss, RANK() OVER (ORDER BY loss) AS v FROM sales ORDER BY id".to_owned(),
                json!([2, 1]),
            ),
            (
                "SELECT SUM(amount) AS n, RANK() OVER (ORDER BY n DESC) AS v FROM sales GROUP BY id ORDER BY id"
                    .to_owned(),
                json!([2, 1]),
            ),
            ("SELECT -id AS amount, SUM(amount) OVER () AS v FROM sales".to_owned(), json!([12, 12])),
        ] {
            assert_eq!(values(&node, &sql).await, expected, "{sql}");
        }
        for (sql, detail) in [
            (format!("SELECT id {joined}"), "write s.id or u.id"),
            (format!("SELECT amount FROM (SELECT * {joined})"), "write s_amount or u_amount"),
            ("SELECT amount FROM sales s JOIN empty e ON s.id = e.id".to_owned(), "write s.amount or e.amount"),
        ] {
            let error = node.error(&sql).await.to_string();
            assert!(error.contains(detail), "{sql}: {error}");
        }
    });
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
fn a_refusal_names_the_construct_and_a_way_round_it() {
    on_one_node(async |node| {
        node.sql(DATA).await;
        for (sql, detail) in [
            ("SELECT (SELECT x FROM s)", "has several rows"),
            ("SELECT id FROM s WHERE EXISTS (SELECT * FROM t) EMIT CHANGES", "EXISTS: write value IN"),
            ("SELECT (SELECT MAX(m) FROM t) FROM s EMIT CHANGES", "a query as a value: join"),
            ("SELECT LEAD(x) OVER (ORDER BY ROWTIME) FROM s EMIT CHANGES", "LEAD needs later rows"),
            ("SELECT SUM(x) OVER (ORDER BY id) FROM s EMIT CHANGES", "begin ORDER BY with ROWTIME"),
            ("SELECT RANK() OVER (ORDER BY m) FROM t EMIT CHANGES", "QUALIFY"),
            ("SELECT id FROM s ORDER BY id LIMIT 1 OFFSET 1 EMIT CHANGES", "OFFSET: number the rows"),
            ("SELECT id FROM s JOIN t ON x < m EMIT CHANGES", "needs an equality"),
            ("SELECT id FROM s ORDER BY id LIMIT 10001 EMIT CHANGES", "at most 10000 rows"),
        ] {
            let error = node.error(sql).await.to_string();
            assert!(error.contains(detail), "{sql}: {error}");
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
        assert_eq!(values(&node, &ranked(SQL_STAGES_MAX / 2 - 1)).await, json!([1]));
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
