//! The query of a ticket either reveals nothing of the rows that it excludes, or is rejected. In the texts, `$` is a
//! value of the page. Each `?` is 7, the bearer's shop.

mod dashboards;
mod memberships;

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::Duration;

use levada_api::{NamedQuery, SqlRequest};
use levada_harness::{me, pass};
use levada_model::TicketQuery;
use levada_queries::{BearerError, BearerLines};
use serde_json::value::to_raw_value;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{query_of, run_as};
use crate::support::{Node, on_one_node, rows_of, sql_request};

/// What the page sends for each `$`.
const OF_PAGE: u32 = 1;

async fn declare(node: &Node) {
    node.create_stream("s", 1).await;
    for table in ["orders", "parcels", "products"] {
        node.create_table(table, 1).await;
    }
    node.sql(
        "CREATE STREAM s (shop INT, seller INT, n INT, size INT, product STRING) WITH (KAFKA_TOPIC='s');
         CREATE TABLE orders (id STRING PRIMARY KEY, shop INT, n INT, product STRING) WITH (KAFKA_TOPIC='orders');
         CREATE TABLE parcels (id STRING PRIMARY KEY, shop INT, n INT) WITH (KAFKA_TOPIC='parcels');
         CREATE TABLE products (id STRING PRIMARY KEY, name STRING, size INT) WITH (KAFKA_TOPIC='products');
         CREATE VIEW positive AS SELECT shop AS owner, n FROM s WHERE n > 0;
         CREATE VIEW totals AS SELECT shop, SUM(n) AS n FROM s GROUP BY shop",
    )
    .await;
}

/// Each topic has a row of shop 7. In the rows of shop 8, `n` is no number, or `size` is too large for `REPEAT`.
async fn write_rows(node: &Node) {
    let products = [("fig", r#"{"name":"Fig","size":1}"#, 1), ("oak", r#"{"name":"Oak","size":1000000000}"#, 1)];
    node.write("products", &products).await;
    let rows = [
        ("a", r#"{"shop":7,"seller":1,"n":1,"size":1,"product":"fig"}"#, 2),
        ("b", r#"{"shop":8,"seller":1,"n":"text","size":1,"product":"fig"}"#, 2),
        ("c", r#"{"shop":8,"seller":1,"n":1,"size":1000000000,"product":"oak"}"#, 2),
    ];
    for topic in ["s", "orders", "parcels"] {
        node.write(topic, &rows).await;
    }
}

fn ticket_query(text: &str) -> TicketQuery {
    let params = text.matches(['?', '$']).map(|placeholder| (placeholder == "?").then(|| "7".to_owned())).collect();
    TicketQuery { params, ..query_of(&text.replace('$', "?")) }
}

async fn run(node: &Node, text: &str) -> Result<BearerLines, BearerError> {
    let params = text.matches('$').map(|_| to_raw_value(&OF_PAGE).unwrap()).collect();
    run_as(node, "ana", ticket_query(text), NamedQuery { params, ..NamedQuery::default() }).await
}

/// The lines until the end, or until none comes for a while.
pub(crate) async fn lines_of(lines: &mut BearerLines, text: &str) -> Vec<Value> {
    let mut all = Vec::new();
    while let Ok(Some(chunk)) = timeout(Duration::from_secs(3), lines.next()).await {
        let chunk = chunk.unwrap_or_else(|error| panic!("{text}: {error:?}"));
        all.extend(chunk.iter().map(|(_, line)| serde_json::from_slice::<Value>(line).expect("JSON")));
    }
    all
}

/// Each query must be accepted, and give this many rows and no warning, with and without `EMIT CHANGES`.
async fn assert_quiet(node: &Node, cases: &[(&str, usize)]) {
    let mut faults = BTreeMap::new();
    for (bounded, count) in cases {
        for text in [(*bounded).to_owned(), format!("{bounded} EMIT CHANGES")] {
            if let Err(error) = node.queries.check_ticket_query(&me(), &ticket_query(&text)).await {
                faults.insert(text, error.to_string());
                continue;
            }
            let lines = lines_of(&mut run(node, &text).await.expect(&text), &text).await;
            if rows_of(&lines).len() != *count || lines.iter().any(|line| line["type"] == "warning") {
                faults.insert(text, json!(lines).to_string());
            }
        }
    }
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn a_bad_value_of_another_customer_causes_no_warning_and_no_error() {
    let queries = [
        "SELECT n FROM s WHERE n > 0 AND shop + 0 = ?",
        "SELECT n FROM s WHERE n = $ AND shop = ?",
        "SELECT n FROM s WHERE n = 1 AND shop = ?",
        "SELECT n FROM s WHERE n > 0 AND CAST(shop AS STRING) = '7'",
        "SELECT n FROM s WHERE n >= $ AND shop BETWEEN ? AND ?",
        "SELECT n FROM s WHERE n > 0 AND (shop = ? OR seller = ?)",
        "SELECT n FROM s WHERE (n = $ AND shop = ?) OR (size = $ AND seller = ?)",
        "SELECT n FROM orders WHERE (shop = ? AND n > 0) OR (shop = 9 AND n < 0)",
        "SELECT n FROM s WHERE LEN(REPEAT('x', size * $)) > 0 AND shop < 8",
        "SELECT n FROM positive WHERE n = $ AND ABS(owner) = ?",
        "SELECT n FROM (SELECT shop, n FROM s UNION ALL SELECT shop, n + 1 FROM s WHERE n > 1) WHERE shop = ?",
        "SELECT SUM(n) AS n FROM orders WHERE n = $ AND shop = ?",
        "SELECT s.n, p.name FROM s JOIN products p ON s.product = p.id WHERE s.n = $ AND s.shop = ?",
        "SELECT o.n, p.name FROM orders o LEFT JOIN products p ON o.product = p.id WHERE o.shop = ?",
        "SELECT o.n FROM orders o JOIN products p ON o.product = p.id WHERE LEN(REPEAT('x', p.size * $)) > 0 AND o.shop = ?",
        "SELECT o.n, p.n AS m FROM orders o JOIN parcels p ON o.id = p.id WHERE o.shop = ? AND p.shop = ?",
        "SELECT o.n, p.n AS m FROM orders o JOIN parcels p ON o.id = p.id AND p.shop = ? WHERE o.shop = ?",
        "SELECT a.n, b.n AS m FROM s a JOIN s b WITHIN 1 HOUR ON a.product = b.product WHERE a.shop = ? AND b.shop = ?",
        "SELECT n FROM s WHERE product IN (SELECT id FROM products) AND n > 0 AND shop = ?",
    ];
    on_one_node(async |node| {
        declare(&node).await;
        write_rows(&node).await;
        assert_quiet(&node, &queries.map(|text| (text, 1))).await;
        let of_token = SqlRequest { params: vec![to_raw_value(&7).unwrap()], ..sql_request(queries[0]) };
        let lines = node.try_sql(&me(), of_token).await.expect("it runs");
        assert!(lines.iter().any(|line| line["type"] == "warning"), "the records are harmless: {lines:?}");
    });
}

#[test]
fn a_stream_looks_up_the_same_rows_as_with_a_token_and_the_page_meets_only_the_accepted_ones() {
    on_one_node(async |node| {
        declare(&node).await;
        node.write("s", &[("", r#"{"shop":7,"product":"fig"}"#, 1)]).await;
        node.write("products", &[("fig", r#"{"size":1000000000}"#, 2), ("fig", r#"{"size":1}"#, 3)]).await;
        let text = "SELECT p.size FROM s JOIN products FOR SYSTEM_TIME AS OF s.ROWTIME p ON s.product = p.id \
                    WHERE LEN(REPEAT('x', p.size * $)) > 0 AND s.shop = ? AND p.size < 5";
        assert_quiet(&node, &[(text, 0)]).await;
    });
}

#[test]
fn a_public_page_needs_no_selector() {
    on_one_node(async |node| {
        declare(&node).await;
        write_rows(&node).await;
        let cases = [
            ("SELECT shop, SUM(seller) AS n FROM s GROUP BY shop", 2),
            ("SELECT shop, COUNT(*) AS n FROM s WHERE seller = $ GROUP BY shop HAVING COUNT(*) = 2", 1),
            ("SELECT shop FROM s WHERE shop > seller AND size >= $", 3),
            (
                "SELECT p.name, COUNT(*) AS n FROM s JOIN products p ON s.product = p.id WHERE p.size < 5 GROUP BY p.name",
                1,
            ),
            ("SELECT shop FROM orders EXCEPT SELECT seller FROM s", 2),
            ("SELECT o.shop FROM orders o JOIN parcels p ON o.id = p.id", 3),
            ("SELECT shop FROM s QUALIFY ROW_NUMBER() OVER (PARTITION BY shop ORDER BY size DESC) = 1", 2),
        ];
        assert_quiet(&node, &cases).await;
    });
}

#[test]
fn a_query_that_works_on_the_rows_of_all_customers_is_rejected_at_its_place() {
    // Each with the text from the place of the error on.
    let cases = [
        ("SELECT n FROM s WHERE shop = ? OR n > 0", "? OR"),
        ("SELECT n FROM s WHERE shop = 7 OR n > 0", "shop = 7"),
        ("SELECT n FROM s WHERE seller = 1 AND shop + n = ?", "?"),
        ("SELECT n FROM s WHERE shop IN (?, $)", "?, "),
        ("SELECT SUM(n) FILTER (WHERE shop = ?) AS n FROM s", "?)"),
        ("SELECT shop, SUM(n) AS n FROM s GROUP BY shop HAVING shop = ?", "?"),
        ("SELECT shop, SUM(n) AS n FROM s GROUP BY shop HAVING shop = 7", "SELECT"),
        ("SELECT n FROM s WHERE (shop = ? AND n > 0) OR seller = $", "? AND"),
        ("SELECT n FROM (SELECT * FROM s ORDER BY n LIMIT 5) WHERE shop = ?", "?"),
        ("SELECT s.n FROM s JOIN orders FOR SYSTEM_TIME AS OF s.ROWTIME o ON s.product = o.id WHERE o.shop = ?", "?"),
        ("SELECT n FROM s WHERE shop = ? UNION ALL SELECT n FROM s WHERE n > 0", "s WHERE n"),
    ];
    let only_as_push_queries = [
        ("SELECT n FROM totals WHERE shop = ?", "?"),
        ("SELECT b.n FROM orders a JOIN orders b ON a.product = b.id WHERE a.shop = ?", "orders b"),
        ("SELECT s.n FROM s JOIN orders o ON s.product = o.id WHERE o.shop = ?", "?"),
        ("SELECT s.n FROM s JOIN (SELECT id FROM orders WHERE shop = ?) o ON s.product = o.id", "s JOIN"),
        ("SELECT b.n FROM s a JOIN s b WITHIN 1 HOUR ON a.n = b.n WHERE a.shop = ? AND b.seller = 1", "s b"),
        (
            "SELECT s.n FROM s JOIN (SELECT id FROM products WHERE size = $) p ON s.product = p.id WHERE shop = ?",
            "products",
        ),
    ];
    on_one_node(async |node| {
        declare(&node).await;
        let mut faults = BTreeMap::new();
        for (cases, endings) in [(&cases[..], &["", " EMIT CHANGES"][..]), (&only_as_push_queries, &[" EMIT CHANGES"])]
        {
            let texts =
                cases.iter().flat_map(|(text, place)| endings.iter().map(move |end| (format!("{text}{end}"), place)));
            for (text, place) in texts {
                let error = node.queries.check_ticket_query(&me(), &ticket_query(&text)).await.err();
                let found = error
                    .as_ref()
                    .and_then(|error| error.position)
                    .map(|position| &text[position.column as usize - 1..]);
                let has_remedy = error.as_ref().is_some_and(|error| error.to_string().contains("`column = "));
                if !has_remedy || !found.is_some_and(|rest| rest.starts_with(place)) {
                    faults.insert(text, error);
                }
            }
        }
        assert!(faults.is_empty(), "{faults:#?}");
    });
}

#[test]
fn a_row_that_moves_to_another_customer_never_shows_its_new_values() {
    on_one_node(async |node| {
        declare(&node).await;
        write_rows(&node).await;
        let one_side = "SELECT p.n FROM orders o JOIN parcels p ON o.id = p.id WHERE o.shop = ?";
        assert_eq!(rows_of(&lines_of(&mut run(&node, one_side).await.unwrap(), one_side).await), [json!({"n": 1})]);
        assert!(matches!(run(&node, &format!("{one_side} EMIT CHANGES")).await, Err(BearerError::Hidden(_))));

        let text = format!("{one_side} AND p.shop = ? EMIT CHANGES");
        let mut viewer = run(&node, &text).await.unwrap();
        lines_of(&mut viewer, &text).await;
        for topic in ["parcels", "orders"] {
            node.write(topic, &[("a", r#"{"shop":8,"n":2}"#, 3)]).await;
        }
        let mut lines = lines_of(&mut viewer, &text).await;
        lines.retain(|line| line["type"] != "progress");
        assert_matches!(&lines[..], [only] if only["type"] == "delete", "{lines:?}");
    });
}

#[test]
fn no_record_of_another_customer_decides_what_a_name_means() {
    on_one_node(async |node| {
        declare(&node).await;
        node.create_stream("plain", 1).await;
        for text in [
            "SELECT CURRENT_DATE AS today FROM plain WHERE shop = ?",
            "SELECT name FROM plain JOIN products p ON plain.product = p.id WHERE plain.shop = ?",
        ] {
            let error = node.queries.check_ticket_query(&me(), &ticket_query(text)).await.expect_err(text);
            assert!(error.to_string().contains("declare the columns of plain"), "{error}");
            assert!(matches!(run(&node, text).await, Err(BearerError::Hidden(_))), "{text}");
        }
        assert_quiet(
            &node,
            &[("SELECT n FROM plain WHERE shop = ?", 0), ("SELECT CURRENT_DATE FROM s WHERE shop = ?", 0)],
        )
        .await;
    });
}

#[test]
fn the_values_of_the_ticket_and_of_a_public_page_route_their_queries() {
    on_one_node(async |node| {
        declare(&node).await;
        let mut viewers = Vec::new();
        for text in [
            "SELECT n FROM positive WHERE n > $ AND owner = ?",
            "SELECT m FROM (SELECT shop, n + 1 AS m FROM s) WHERE m > $ AND shop = $",
        ] {
            viewers.push(run(&node, &format!("{text} EMIT CHANGES")).await.expect(text));
        }
        pass(Duration::from_millis(100)).await;
        let (listed, _) = node.queries.running(&me()).await;
        assert_eq!(listed.iter().filter(|query| query.routed).count(), viewers.len(), "{listed:?}");
    });
}
