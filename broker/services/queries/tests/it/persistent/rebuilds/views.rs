//! Materialized views in the files of a project, and beside the rebuilds of their sources.

use levada_api::ChangeAction;

use super::*;

const DECLARED: &str = "CREATE STREAM orders (shop STRING, total INT, status STRING)";
const TOP: &str = "CREATE MATERIALIZED VIEW top AS SELECT shop, SUM(total) AS total FROM paid GROUP BY shop";

/// The action that a dry run plans for `top`.
async fn action(node: &Node, sql: &str) -> ChangeAction {
    let plan = node.queries.apply(&me(), ApplySql { dry_run: true, ..apply_request(sql) }).await.expect("a plan");
    let change = plan.changes.iter().find(|change| change.name == "top").expect("it is planned");
    assert_eq!((change.kind.as_str(), change.repeats.len()), ("materialized view", 0), "{change:?}");
    change.action
}

async fn top(node: &Node) -> (Value, String) {
    let lines = node.sql("SELECT total FROM top ORDER BY shop").await;
    (column_of(&rows_of(&lines)), warnings_of(&lines).concat())
}

fn column_of(rows: &[Value]) -> Value {
    rows.iter().map(|row| row["total"].clone()).collect()
}

#[test]
fn a_view_follows_the_rebuild_of_its_source_and_gets_its_new_text_after_it() {
    on_one_node(async |node| {
        node.sql(ORDERS).await;
        let first = format!("{TOP}; {DECLARED}; {PAID}");
        assert_eq!(action(&node, &first).await, ChangeAction::Create);
        apply(&node, &first).await;
        assert_eq!(top(&node).await, (json!([10, 30, 7]), String::new()));
        assert_eq!(action(&node, &first.replace("GROUP", "-- all\n GROUP")).await, ChangeAction::Keep);

        let fixed = format!("{first} WHERE status = 'paid'");
        assert_eq!(action(&node, &fixed).await, ChangeAction::Keep);
        apply(&node, &fixed).await;
        until_ended(&node).await;
        assert_eq!(top(&node).await, (json!([10, 5]), String::new()));
        node.sql("REBUILD paid ACCEPT REPEATS").await;
        assert_eq!(top(&node).await, (json!([10, 5]), String::new()));
        assert_eq!(column(&stored(&node, "top").await, "total"), json!([10, 30, 7, null, 5]));

        let renamed = fixed.replace("shop, total FROM orders", "shop, total * 2 AS twice FROM orders");
        let error = node.queries.apply(&me(), apply_request(&renamed)).await.expect_err("the view needs the column");
        assert_says(error, "total");
        let renamed = renamed.replace("SUM(total)", "SUM(twice)");
        assert_eq!(action(&node, &renamed).await, ChangeAction::Replace);
        apply(&node, &renamed).await;
        until_ended(&node).await;
        apply(&node, &renamed).await;
        assert_eq!(top(&node).await, (json!([20, 10]), String::new()));
        assert_eq!(action(&node, &renamed).await, ChangeAction::Keep);
    });
}

#[test]
fn a_plain_view_becomes_a_materialized_one_and_its_reader_is_rebuilt() {
    for prune in [vec![], vec!["top".to_owned()]] {
        on_one_node(async |node| {
            node.sql(ORDERS).await;
            let reader = "CREATE TABLE sums AS SELECT shop, total FROM top WHERE total > 7";
            let files = format!("{DECLARED}; {PAID}; {TOP}; {reader}");
            apply(&node, &files.replace("MATERIALIZED ", "")).await;
            assert_eq!(sums(&node).await.0, json!([10, 30]));
            node.queries.apply(&me(), ApplySql { prune, ..apply_request(&files) }).await.expect("the rebuild begins");
            until_ended(&node).await;
            node.sql("INSERT INTO orders VALUES ('c', 1, 'paid')").await;
            assert_eq!(sums(&node).await, (json!([10, 30, 8]), String::new()));
            assert_eq!(action(&node, &files).await, ChangeAction::Keep);
        });
    }
}
