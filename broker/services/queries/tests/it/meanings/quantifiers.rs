//! `ANY`, `SOME` and `ALL` with a query, and the errors for the queries in expressions that cannot run.

use serde_json::{Value, json};

use super::{check, check_errors};
use crate::support::on_one_node;

const SOURCES: &str = "CREATE STREAM l (id INT, k INT); CREATE STREAM r (id INT, k INT);
    INSERT INTO l VALUES (1, 1), (2, 2), (3, 3), (4, NULL); INSERT INTO r VALUES (1, 2), (2, 1), (2, 3), (3, NULL)";

/// SQL's definition: `OR` of the comparisons for `ANY`, and `AND` for `ALL`.
fn expected(value: Option<i32>, operator: &str, is_all: bool, others: &[Option<i32>]) -> Option<bool> {
    let tests: Vec<_> = others
        .iter()
        .map(|other| {
            let order = value?.cmp(&(*other)?);
            Some(operator.contains(["<", "=", ">"][(order as i8 + 1) as usize]))
        })
        .collect();
    match tests.contains(&Some(!is_all)) {
        true => Some(!is_all),
        false => (!tests.contains(&None)).then_some(is_all),
    }
}

#[test]
fn any_and_all_follow_the_rules_for_null_and_for_no_rows() {
    on_one_node(async |node| {
        node.sql(SOURCES).await;
        let values = [Some(1), Some(2), Some(3), None];
        let by_id: [&[Option<i32>]; 4] = [&[Some(2)], &[Some(1), Some(3)], &[None], &[]];
        let conditions = [
            ("r.id = 1", [by_id[0]; 4]),
            ("r.id = 2", [by_id[1]; 4]),
            ("r.id = 4", [by_id[3]; 4]),
            ("r.id IN (1, 3)", [&[Some(2), None][..]; 4]),
            ("r.id = l.id", by_id),
        ];
        for operator in ["=", "<>", "<", "<=", ">", ">="] {
            for word in ["ANY", "ALL"] {
                for (condition, others) in conditions {
                    let sql = format!(
                        "SELECT k {operator} {word} (SELECT k FROM r WHERE {condition}) AS v FROM l ORDER BY id"
                    );
                    let rows: Value = node.rows(&sql).await.iter().map(|row| row["v"].clone()).collect();
                    let pairs = values.iter().zip(others);
                    let right: Vec<_> =
                        pairs.map(|(value, others)| expected(*value, operator, word == "ALL", others)).collect();
                    assert_eq!(rows, json!(right), "{sql}");
                }
            }
        }
        check(
            &node,
            "SELECT id AS v FROM l WHERE k > SOME (SELECT k FROM r WHERE id = 1 UNION SELECT 7) ⇒ [3]
            SELECT id AS v FROM r GROUP BY id HAVING COUNT(*) >= ALL (SELECT COUNT(*) FROM r GROUP BY id) ⇒ [2]
            SELECT id AS v FROM l WHERE (id, k + 1) = ANY (SELECT id, k FROM r) ORDER BY id ⇒ [1,2]
            SELECT id AS v FROM l WHERE id <> ALL ((SELECT 1) UNION (SELECT 2)) AND k + 1 < ALL (SELECT 5.5) ⇒ [3]
            SELECT all > any AS v FROM (SELECT 2 AS all, 1 AS any) ⇒ [true]
            CREATE TABLE both AS SELECT COUNT(*) AS v FROM l WHERE k = ANY (SELECT id FROM r); SELECT v FROM both ⇒ [3]",
        )
        .await;
    });
}

#[test]
fn a_query_in_an_expression_that_cannot_run_names_the_construct_and_a_way_round() {
    on_one_node(async |node| {
        node.sql(SOURCES).await;
        check_errors(
            &node,
            "SELECT (SELECT MAX(l.k) FROM r LIMIT 1) FROM l ⇒ only columns of the outer query
            SELECT id FROM l WHERE 1 < (SELECT COUNT(*) FROM r HAVING SUM(l.k + 1) > 0) ⇒ only columns of the outer query
            SELECT id FROM l x WHERE EXISTS (SELECT 1 FROM r WHERE EXISTS (SELECT 1 FROM r y WHERE y.k = x.k)) ⇒ x.k is an outer column two levels up
            SELECT id FROM l x WHERE EXISTS (SELECT 1 FROM (SELECT k FROM r WHERE r.k = x.k)) ⇒ two levels up
            SELECT id FROM l WHERE EXISTS (SELECT 1 FROM r WHERE z.k = 1) ⇒ no source z
            SELECT k + ANY (SELECT k FROM r) FROM l ⇒ ANY needs a comparison
            SELECT k > ALL (SELECT id, k FROM r) FROM l ⇒ select one column
            SELECT k > ALL (SELECT ARRAY[k] FROM r) FROM l ⇒ write CAST
            SELECT k FROM l WHERE k > ALL (SELECT k FROM r) EMIT CHANGES ⇒ ANY and ALL, except = ANY and <> ALL
            CREATE STREAM s AS SELECT k / (SELECT SUM(k) FROM l) AS part FROM l ⇒ For a share of the total
            CREATE STREAM s AS SELECT k / SUM(k) OVER () AS part FROM l ⇒ SUM with OVER needs ORDER BY
            CREATE TABLE s AS SELECT id, COUNT(*) / SUM(COUNT(*)) OVER () AS part FROM l GROUP BY id ⇒ share of the total",
        )
        .await;
        check(
            &node,
            "SELECT (SELECT MAX(l.k + r.k) FROM r) AS v FROM l ORDER BY id ⇒ [4,5,6,null]
            CREATE TABLE shares AS SELECT id, 100 * n / total AS v FROM (SELECT id, SUM(k) AS n, 1 AS one FROM r GROUP BY id) a JOIN (SELECT 1 AS one, SUM(k) AS total FROM r GROUP BY one) b ON a.one = b.one ⇒ []
            SELECT v FROM shares ORDER BY id ⇒ [33,66,null]",
        )
        .await;
    });
}
