//! `ANY`, `SOME` and `ALL` with a query, beside their definition.

use serde_json::{Value, json};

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
    });
}
