//! What a stored result keeps of its query, and what a query of an earlier release says about itself.

use std::assert_matches;

use levada_harness::{me, name};
use levada_metadata::Command;
use levada_processors::StatementChange;
use serde_json::Value;

use crate::cases::check;
use crate::support::{Node, on_one_node, warnings_of};

const SALES: &str = "CREATE STREAM sales (shop INT, item INT, n INT); INSERT INTO sales VALUES (1, 20, 3)";
const BY_ITEM: &str = "TABLE b AS SELECT shop, item, SUM(n) AS n FROM sales GROUP BY item, shop";

async fn column_names(node: &Node, source: &str) -> String {
    let described = node.rows(&format!("DESCRIBE {source}")).await;
    let names: Vec<_> = described.iter().filter_map(|column| column["name"].as_str()).collect();
    let lines = node.sql(&format!("SELECT * FROM {source}")).await;
    let selected = lines[0]["columns"].as_array().expect("columns").iter().filter_map(|column| column["name"].as_str());
    assert_eq!(selected.take(names.len()).collect::<Vec<_>>(), names);
    names.join(" ")
}

/// Gives a query the declaration that the releases before feature level 15 stored.
async fn make_older(node: &Node, query: &str) {
    let image = node.processors.engine().image();
    let mut declared: Value = serde_json::from_str(&image.declarations[&name(query)]).expect("JSON");
    declared.as_object_mut().expect("an object").remove("selected").expect("a query has made it");
    let declaration = Some(Command::Declare { name: name(query), declaration: Some(declared.to_string().into()) });
    let change = StatementChange { declaration, ..StatementChange::default() };
    assert!(node.processors.apply_statement(&me(), image.clone(), change).await.expect("it is valid"));
}

#[test]
fn key_columns_keep_their_selected_places_and_the_key_keeps_its_order() {
    on_one_node(async |node| {
        node.sql(&format!("{SALES}; CREATE {BY_ITEM}")).await;
        node.sql(
            "CREATE TABLE a AS SELECT shop, item, SUM(n) AS n FROM sales GROUP BY shop, item;
            CREATE TABLE copy AS SELECT * FROM b WHERE n > 0;
            CREATE TABLE turned AS SELECT item, n, shop FROM a;
            CREATE TABLE top AS SELECT ROW_NUMBER() OVER (PARTITION BY shop ORDER BY n) AS place, shop, n FROM sales QUALIFY place <= 2;
            CREATE TABLE hourly AS SELECT shop, item, COUNT(*) AS n FROM sales WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY item, shop;
            CREATE STREAM keyed WITH (FORMAT='DELIMITED') AS SELECT shop, n, item FROM sales PARTITION BY item, shop",
        )
        .await;
        let orders = [
            ("b", "shop item n"),
            ("copy", "shop item n"),
            ("turned", "item n shop"),
            ("top", "place shop n"),
            ("hourly", "shop item n"),
            ("keyed", "shop n item"),
        ];
        for (source, order) in orders {
            assert_eq!(column_names(&node, source).await, order, "{source}");
        }
        check(
            &node,
            r#"SELECT shop AS v FROM (SELECT * FROM a UNION SELECT * FROM b UNION SELECT * FROM copy); -- rows: [1]
            SELECT ROWKEY AS v FROM b WHERE shop = 1 AND item = 20; -- rows: ["[20,1]"]
            SELECT a.n + b.n AS v FROM a JOIN b ON a.shop = b.shop AND a.item = b.item; -- rows: [6]
            INSERT INTO keyed VALUES (2, 4, 30); SELECT ARRAY[shop, n, item] AS v FROM keyed ORDER BY shop; -- rows: [[1,3,20],[2,4,30]]
            INSERT INTO b VALUES (2, 30, 4); -- warning: overwrites this
            SELECT n AS v FROM b WHERE shop = 2 AND item = 30; -- rows: [4]"#,
        )
        .await;
    });
}

#[test]
fn an_older_table_keeps_the_order_of_its_columns_until_it_is_rebuilt() {
    on_one_node(async |node| {
        node.sql(&format!("{SALES}; CREATE {BY_ITEM}")).await;
        make_older(&node, "b").await;
        for statement in [format!("CREATE OR REPLACE {BY_ITEM}"), "REBUILD b".to_owned()] {
            assert_eq!(column_names(&node, "b").await, "item shop n");
            node.sql(&statement).await;
        }
        assert_eq!(column_names(&node, "b").await, "shop item n");
    });
}

#[test]
fn an_older_query_warns_each_reader_until_it_is_rebuilt_or_its_warning_is_accepted() {
    for remedy in ["REBUILD b", "ACCEPT WARNINGS OF b"] {
        on_one_node(async |node| {
            node.sql(&format!("{SALES}; CREATE {BY_ITEM}; CREATE TABLE later AS SELECT * FROM b")).await;
            make_older(&node, "b").await;
            for _ in 0..2 {
                for sql in ["DESCRIBE b", "SELECT * FROM b", "SELECT * FROM later"] {
                    let lines = node.sql(sql).await;
                    assert_matches!(warnings_of(&lines)[..], [only] if only.contains("REBUILD b"), "{lines:?}");
                }
                // A replacement keeps the rows.
                node.sql(&format!("CREATE OR REPLACE {BY_ITEM}")).await;
            }
            node.sql(remedy).await;
            check(&node, "SELECT n AS v FROM b; -- rows: [3]\nSELECT n AS v FROM later; -- rows: [3]").await;
        });
    }
}
