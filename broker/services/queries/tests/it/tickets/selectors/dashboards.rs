//! The bounded queries of a dashboard in a ticket: the values of the page, and access by membership.

use std::assert_matches;

use levada_api::NamedQuery;
use levada_harness::{me, produce};
use levada_queries::BearerError;
use levada_soak::quick_or_full;
use serde_json::{Value, json};

use super::{declare, lines_of, run, run_as, ticket_query, write_rows};
use crate::support::{Node, on_one_node, record_at, rows_of, sql_request};

const MEMBERSHIP: &str = "shop IN (SELECT shop FROM members WHERE member = ?)";

/// Member 7 belongs to the shops 7 and 9. The row of member 8 has a bad value.
async fn write_members(node: &Node) {
    node.sql("CREATE TABLE members (id STRING PRIMARY KEY, member INT, shop INT) WITH (PARTITIONS=1)").await;
    let rows = [
        ("a", r#"{"member":7,"shop":7}"#, 1),
        ("b", r#"{"member":7,"shop":9}"#, 1),
        ("c", r#"{"member":8,"shop":"text"}"#, 1),
    ];
    node.write("members", &rows).await;
}

/// The column `n` of a bounded query that a ticket accepts, and that gives no warning.
async fn numbers(node: &Node, text: &str, of_page: Value) -> Result<Value, BearerError> {
    node.queries.check_ticket_query(&me(), &ticket_query(text)).await.expect(text);
    let request = NamedQuery { params: serde_json::from_str(&of_page.to_string()).unwrap(), ..NamedQuery::default() };
    let lines = lines_of(&mut run_as(node, "ana", ticket_query(text), request).await?, text).await;
    assert!(lines.iter().all(|line| line["type"] != "warning"), "{text}: {lines:?}");
    Ok(rows_of(&lines).iter().map(|row| row["n"].clone()).collect())
}

#[test]
fn the_usual_queries_of_a_dashboard_run_with_a_value_or_a_membership_as_their_selector() {
    let cases = r#"SELECT SUM(n) AS n FROM orders WHERE MINE GROUP BY product ORDER BY product ⇐ [] ⇒ [1,3]
        SELECT n FROM orders WHERE n > 0 AND MINE ORDER BY n LIMIT $ OFFSET $ ⇐ [5,1] ⇒ [3]
        SELECT n FROM orders WHERE MINE ORDER BY n LIMIT LEAST($, 1) OFFSET $ * 20 ⇐ [5,0] ⇒ [1]
        SELECT n FROM orders WHERE product IN ($) AND MINE ⇐ [["oak","elm"]] ⇒ [3]
        SELECT n FROM orders WHERE n = ANY($) AND MINE ⇐ [[]] ⇒ []
        SELECT n FROM orders WHERE product = ANY($::text[]) AND product ~ $ AND MINE ⇐ [["oak"],"^o"] ⇒ [3]
        SELECT 100 * SUM(n) / SUM(SUM(n)) OVER () AS n FROM orders WHERE MINE GROUP BY product ORDER BY n ⇐ [] ⇒ [25,75]
        SELECT 100 * n / (SELECT SUM(n) FROM orders WHERE MINE) AS n FROM orders WHERE MINE ORDER BY n ⇐ [] ⇒ [25,75]
        SELECT SUM(SUM(n)) OVER (ORDER BY product) AS n FROM orders WHERE MINE GROUP BY product ORDER BY n ⇐ [] ⇒ [1,4]
        SELECT DISTINCT ON (shop) n FROM orders WHERE MINE ORDER BY shop, n DESC ⇐ [] ⇒ [3]
        SELECT SUM(part) AS n FROM orders, UNNEST(ARRAY[n, $]) part WHERE MINE ⇐ [10] ⇒ [24]
        SELECT SUM(n) AS n FROM HOP(orders, ROWTIME, INTERVAL '1' DAY, INTERVAL '2' DAY) WHERE MINE ⇐ [] ⇒ [8]
        SELECT name AS n FROM s JOIN products p ON product = p.id WHERE n > 0 AND MINE ⇐ [] ⇒ ["Fig"]
        SELECT COUNT(n) AS n FROM GENERATE_SERIES(1, $) i LEFT JOIN (SELECT n FROM s WHERE MINE) ON n = i GROUP BY i ORDER BY i ⇐ [2] ⇒ [1,0]"#;
    on_one_node(async |node| {
        declare(&node).await;
        write_rows(&node).await;
        write_members(&node).await;
        node.write("orders", &[("d", r#"{"shop":7,"n":3,"product":"oak"}"#, 2)]).await;
        let nested = format!("shop IN (SELECT shop FROM parcels WHERE {MEMBERSHIP})");
        let selectors = ["shop = ?", MEMBERSHIP, &nested];
        // In the quick form, the selectors take turns.
        let turns = quick_or_full(selectors.len(), 1);
        for (index, selector) in selectors.into_iter().enumerate() {
            for line in cases.replace("MINE", selector).lines().skip(index % turns).step_by(turns) {
                let [text, of_page, expected] = line.split(['⇐', '⇒']).collect::<Vec<_>>()[..] else {
                    panic!("{line}")
                };
                let found = numbers(&node, text, of_page.parse().unwrap()).await.expect(line);
                assert_eq!(found.to_string(), expected.trim(), "{line}");
            }
        }
        node.sql("INSERT INTO s (shop, n) VALUES (7, 1), (8, 1)").await;
        let minutes = "SELECT COUNT(s.n) AS n \
            FROM GENERATE_SERIES(DATE_TRUNC('minute', NOW()) - INTERVAL $ MINUTE, NOW(), INTERVAL '1' MINUTE) m \
            LEFT JOIN s ON DATE_TRUNC('minute', s.ROWTIME) = m AND s.shop = ? GROUP BY m ORDER BY n";
        assert_eq!(numbers(&node, minutes, json!([2])).await.unwrap(), json!([0, 0, 1]));
    });
}

#[test]
fn a_bearer_reads_why_its_value_is_rejected() {
    on_one_node(async |node| {
        declare(&node).await;
        for (rest, value, words) in [
            ("LIMIT $", json!(null), "invalid LIMIT"),
            ("OFFSET $ * 20", json!(-1), "invalid OFFSET"),
            ("AND product = $", json!(["fig"]), "write IN (?)"),
        ] {
            let result = numbers(&node, &format!("SELECT n FROM s WHERE shop = ? {rest}"), json!([value])).await;
            assert_matches!(&result, Err(BearerError::Shown(error)) if error.to_string().contains(words));
        }
    });
}

#[test]
fn a_membership_selects_by_its_present_rows() {
    on_one_node(async |node| {
        declare(&node).await;
        write_rows(&node).await;
        write_members(&node).await;
        let text = format!("SELECT n FROM orders WHERE {MEMBERSHIP}");
        node.sql("DELETE FROM members WHERE id IN ('a', 'b')").await;
        assert_eq!(numbers(&node, &text, json!([])).await.unwrap(), json!([]));

        let rows: Vec<_> = (0..1_001).map(|n| format!("('{n}', 7, {})", 7 + 2 * n)).collect();
        node.sql(&format!("INSERT INTO members VALUES ('again', 7, 7), {}", rows.join(", "))).await;
        assert_eq!(numbers(&node, &text, json!([])).await.unwrap(), json!([1]));

        node.write("members", &[("a", r#"{"member":7,"shop":"text"}"#, 1)]).await;
        let lines = lines_of(&mut run(&node, &text).await.unwrap(), &text).await;
        assert!(lines.iter().any(|line| line["type"] == "warning"), "{lines:?}");
    });
}

#[test]
fn a_membership_gives_a_ticket_the_rows_of_a_token_for_each_pair_of_types() {
    let shops = r#"7 "7" "007" "7e0" 7.0 "7.0" 7.5 true "acme" "2026-01-01" "2026-01-01T00:00:00Z""#;
    let types = ["JSON", "STRING", "BIGINT", "DOUBLE", "DECIMAL(6, 2)"];
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        for (n, shop) in shops.split(' ').enumerate() {
            node.write("s", &[("", &format!(r#"{{"member":7,"n":{n},"shop":{shop}}}"#), 1)]).await;
        }
        // With these, a list is packed.
        let many = (100..=1_100).map(|number| json!({ "member": 7, "n": 99, "shop": number }));
        produce(&node, "s", many.map(|row| record_at("", &row.to_string(), 1)).collect()).await;
        for (index, sql_type) in types.iter().enumerate() {
            node.sql(&format!("CREATE STREAM s{index} (member INT, n INT, shop {sql_type}) WITH (KAFKA_TOPIC='s')"))
                .await;
        }
        let pairs = (0..types.len()).flat_map(|outer| (0..types.len()).map(move |inner| (outer, inner)));
        // A `STRING` cannot be compared with a number.
        for (outer, inner) in pairs.filter(|&(outer, inner)| outer == inner || types[outer.min(inner)] != "STRING") {
            let sets = ["0", "1", "2, 8", "5", "6, 7, 9", "10", "0, 99", "1, 6, 99", "2, 5, 7, 8, 9, 99"];
            // In the quick form, the pairs take turns.
            let turns = quick_or_full(3, 1);
            for members in sets.into_iter().skip((outer + inner) % turns).step_by(turns) {
                let shops = format!("SELECT shop FROM s{inner} WHERE member = ? AND n IN ({members})");
                let text = format!("SELECT n FROM s{outer} WHERE shop IN ({shops}) AND n < 99 ORDER BY n");
                let of_token = node.try_sql(&me(), sql_request(&text.replace('?', "7"))).await.expect(&text);
                let of_ticket = lines_of(&mut run(&node, &text).await.expect(&text), &text).await;
                assert_eq!(rows_of(&of_ticket), rows_of(&of_token), "{text}");
            }
        }
    });
}

#[test]
fn an_inner_query_that_does_not_select_a_customer_is_no_membership() {
    on_one_node(async |node| {
        declare(&node).await;
        write_members(&node).await;
        for rest in [
            &format!("{MEMBERSHIP} OR n > 0"),
            &format!("NOT {MEMBERSHIP}"),
            &format!("{MEMBERSHIP} UNION ALL SELECT n FROM s"),
            &format!("{MEMBERSHIP} EMIT CHANGES"),
            "shop IN (SELECT shop + $ FROM members WHERE member = ?)",
            "shop IN (SELECT shop FROM members WHERE member = ? OR shop > 0)",
            "shop IN (SELECT shop FROM members WHERE member = ? OR shop = $)",
            "shop IN (SELECT shop FROM members WHERE member = ? UNION ALL SELECT $)",
            "NOT EXISTS (SELECT 1 FROM members m WHERE m.member = ? AND m.shop = s.shop)",
            "EXISTS (SELECT 1 FROM members m WHERE m.member = ? AND m.shop = s.shop) OR n > 0",
            "EXISTS (SELECT 1 FROM members m WHERE m.member = ? AND m.shop + $ = s.shop)",
            "EXISTS (SELECT 1 FROM members m WHERE m.member = ? AND m.shop < s.shop)",
            "shop = (SELECT MAX(shop) + $ FROM members WHERE member = ?)",
            "? NOT IN (SELECT member FROM members m WHERE m.shop = s.shop)",
            "shop <> (SELECT shop FROM members WHERE member = ?)",
        ] {
            let query = ticket_query(&format!("SELECT n FROM s WHERE {rest}"));
            let error = node.queries.check_ticket_query(&me(), &query).await.expect_err(rest);
            assert!(error.to_string().contains("the rows of all customers"), "{rest}: {error}");
        }
    });
}
