//! The checks that `tests/cases/spellings.sql` cannot make: very long texts, a comment that ends with its line, and
//! that a query can be stored.

use std::collections::BTreeMap;

use levada_model::TicketQuery;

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

#[test]
fn values_have_many_rows_and_a_type_only_few_levels() {
    on_one_node(async |node| {
        let many: Vec<_> = (1..=2_000).map(|n| format!("({n})")).collect();
        let sum = format!("SELECT SUM(n) AS n FROM (VALUES {}) t (n)", many.join(", "));
        assert_eq!(node.rows(&sum).await, [json!({"n": 2_001_000})]);
        let error = node.error(&format!("CREATE STREAM u (a INT{})", "[]".repeat(1_000))).await.to_string();
        assert!(error.contains("levels"), "{error}");
    });
}

#[test]
fn a_stored_table_groups_by_all_values_without_aggregates() {
    on_one_node(async |node| {
        node.sql(&format!("{ORDERS}; INSERT INTO orders VALUES ('1', 'a', 1), ('2', 'a', 2), ('3', 'b', 4)")).await;
        let query = "SELECT ALL UCASE(customer) AS c, 1 AS one, SUM(total) + 1 AS n FROM orders GROUP BY ALL";
        node.sql(&format!("CREATE TABLE t AS {query}")).await;
        let groups = [json!({"c": "A", "one": 1, "n": 4}), json!({"c": "B", "one": 1, "n": 5})];
        assert_eq!(sorted(&node, "SELECT * FROM t").await, groups);
    });
}

#[test]
fn a_statement_warns_of_a_comment_that_looks_like_an_operator() {
    on_one_node(async |node| {
        node.sql(ORDERS).await;
        for sql in ["SELECT 5 # 3", "CREATE STREAM s AS SELECT total # 4\nFROM orders"] {
            assert!(warnings_of(&node.sql(sql).await).concat().contains("# is no operator"), "{sql}");
        }
    });
}

#[test]
fn a_json_path_with_a_hash_hides_no_condition_and_a_ticket_cannot_have_one() {
    on_one_node(async |node| {
        node.sql("CREATE TABLE t (id INT PRIMARY KEY, title STRING, data JSON) WITH (PARTITIONS=1)").await;
        node.write("t", &[("1", r#"{"data":{"from":{"2024":["x"]}}}"#, 1), ("2", r#"{"title":"kept"}"#, 1)]).await;
        node.sql("UPDATE t SET title = data->from #>> '{2024,0}' WHERE id = 1").await;
        let titles = node.rows("SELECT title FROM t ORDER BY id").await;
        assert_eq!(titles, [json!({"title": "x"}), json!({"title": "kept"})]);

        let query = TicketQuery { sql: "SELECT data #> '{a}'\nFROM t".to_owned(), ..TicketQuery::default() };
        let error = node.queries.check_ticket_query(&levada_harness::me(), &query).await.expect_err("a stored text");
        assert!(error.to_string().contains("cannot have the operator #>"), "{error}");
    });
}
