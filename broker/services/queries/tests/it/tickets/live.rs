//! The live queries of tickets, while other customers write and rows move to them.

use std::time::Duration;

use levada_api::{BEARER_WARNING, NamedQuery};
use levada_harness::{pass, simulate};
use levada_model::TicketQuery;
use levada_queries::BearerLines;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use super::{follow, next_lines, query_of, run_as};
use crate::support::{Cluster, on_one_node, rows_of};

/// The lines up to the end of the next version.
async fn next_version(lines: &mut BearerLines) -> Vec<Value> {
    let mut version = Vec::<Value>::new();
    while version.last().is_none_or(|line| line["type"] != "caught_up") {
        version.extend(timeout(Duration::from_secs(5), next_lines(lines)).await.expect("a version comes"));
    }
    version
}

#[test]
fn no_line_comes_because_of_another_customer_and_all_warnings_are_the_fixed_one() {
    for selector in ["shop = 7", "shop + 0 = 7"] {
        on_one_node(async |node| {
            node.create_stream("s", 1).await;
            node.sql("CREATE STREAM s (shop INT, n INT)").await;
            let mut lines = follow(&node, &format!("LIVE SELECT SUM(n) FROM s WHERE {selector}"), None).await;
            next_version(&mut lines).await;
            for (value, warns) in [(r#"{"shop":8,"n":"text"}"#, false), ("broken", true), ("broken", false)] {
                let began = Instant::now();
                node.write("s", &[("", value, 1)]).await;
                let next = next_lines(&mut lines).await;
                if warns {
                    assert_eq!(next[0]["warnings"], json!([BEARER_WARNING]), "{next:?}");
                } else {
                    assert_eq!(next, [json!({"type": "progress", "age_ms": 0})]);
                    assert!(began.elapsed() > Duration::from_millis(8_900));
                }
            }
        });
    }
}

/// The bearer's node has no replica of the notes, and is cut off from them while it computes. So it reads them much
/// later than the orders.
#[test]
fn a_row_that_moves_during_a_computation_shows_no_partner_of_its_new_customer() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let first = cluster.node(1);
        first.sql("CREATE TABLE notes (id STRING PRIMARY KEY, text STRING) WITH (PARTITIONS=1, REPLICAS=1)").await;
        first.sql("CREATE TABLE orders (id STRING PRIMARY KEY, shop INT, n INT) WITH (PARTITIONS=1, REPLICAS=1)").await;
        first.sql("INSERT INTO notes VALUES ('a', 'own'); INSERT INTO orders VALUES ('a', 7, 1)").await;
        let of_orders = cluster.leader("orders", 0).await;
        let of_notes = cluster.leader("notes", 0).await;
        assert_ne!(of_orders, of_notes);
        let of_bearer = cluster.other_than(&[of_orders, of_notes]);
        let sql = "LIVE SELECT o.n, t.text FROM orders o JOIN notes t ON o.id = t.id WHERE o.shop = 7";
        let mut lines = follow(&cluster.node(of_bearer), sql, None).await;
        next_version(&mut lines).await;

        let writer = cluster.node(of_orders);
        let now = writer.processors.engine().now().0;
        cluster.cut(of_bearer, of_notes);
        writer.write("orders", &[("a", r#"{"shop":7,"n":2}"#, now)]).await;
        pass(Duration::from_millis(200)).await;
        writer.write("orders", &[("a", r#"{"shop":8,"n":2}"#, now)]).await;
        writer.write("notes", &[("a", r#"{"text":"foreign"}"#, now)]).await;
        cluster.heal();
        let version = next_version(&mut lines).await;
        assert_eq!(
            version.iter().map(|line| &line["type"]).collect::<Vec<_>>(),
            ["delete", "caught_up"],
            "{version:?}"
        );
    });
}

#[test]
fn rows_come_and_leave_with_a_membership_also_when_it_expires() {
    on_one_node(async |node| {
        node.sql("CREATE TABLE members (id STRING PRIMARY KEY, member STRING, shop INT, ends TIMESTAMP)").await;
        node.sql("CREATE STREAM s (shop INT, n INT); INSERT INTO s VALUES (7, 1), (8, 10)").await;
        let shops = "SELECT shop FROM members WHERE member = ? AND ends > NOW()";
        let sql = format!("LIVE SELECT SUM(n) AS n FROM s WHERE shop IN ({shops})");
        let query = TicketQuery { params: vec![Some(json!("ana").to_string())], ..query_of(&sql) };
        let mut lines = run_as(&node, "ana", query, NamedQuery::default()).await.expect("the query starts");
        for (change, sum) in [
            ("INSERT INTO members VALUES ('x', 'bob', 8, NOW() + INTERVAL '1' DAY)", None),
            ("INSERT INTO members VALUES ('a', 'ana', 7, NOW() + INTERVAL '1' DAY)", Some(1)),
            ("INSERT INTO s VALUES (7, 2)", Some(3)),
            ("INSERT INTO members VALUES ('b', 'ana', 8, NOW() + INTERVAL '3' SECOND)", Some(13)),
            ("DELETE FROM members WHERE id = 'a'; INSERT INTO s VALUES (7, 100)", Some(10)),
            ("DELETE FROM members WHERE id = 'x'", None),
        ] {
            node.sql(change).await;
            assert_eq!(rows_of(&next_version(&mut lines).await), [json!({"n": sum})], "{change}");
        }
    });
}
