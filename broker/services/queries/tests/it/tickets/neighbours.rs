//! What the page of one customer writes neither removes the records of another customer from a result, nor warns that
//! customer.

use std::sync::Arc;
use std::time::Duration;

use levada_api::BEARER_WARNING;
use levada_engine::{Presented, TicketScope};
use levada_harness::{me, name, pass, record, request, simulate};
use levada_model::limits::OMITTED_KEYS_BYTES_MAX;
use levada_model::{RequestSource, TicketWrite};
use serde_json::{Value, json};

use super::follow;
use super::selectors::lines_of;
use crate::support::{Cluster, Node, on_one_node, rows_of, sql_request, warnings_of};

const VISITS: &str = "CREATE STREAM visits (c STRING KEY, ts TIMESTAMP, product STRING, n INT) \
    WITH (TIMESTAMP='ts', PARTITIONS=2)";
const MINUTES: &str = "WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 1 MINUTE)";
const INTEREST: &str = "CREATE TABLE interest AS SELECT c, product, COUNT(*) AS n FROM visits GROUP BY c, product";

/// Writes a visit with a ticket, and lets all queries process it. Its time is `minutes` after the broker's clock.
async fn visit(node: &Node, customer: &str, minutes: i64, mut value: Value) {
    let mut scope = TicketScope::default();
    let write = TicketWrite { key: Some(customer.to_owned()), ..TicketWrite::default() };
    scope.rights.writes.insert(name("visits"), Arc::new(write));
    let ticket = node.create_ticket(&me(), scope, 600_000).await.expect("a ticket").secret;
    let who = node.authenticate(Presented::Ticket(ticket.expose()), RequestSource::default()).expect("a login");
    if value.is_object() {
        value["ts"] = json!(node.processors.engine().now().0 + minutes * 60_000);
    }
    node.produce(&who, &name("visits"), request(vec![record(customer, &value.to_string())])).await.expect("stored");
    pass(Duration::from_secs(5)).await;
}

async fn is_warned(node: &Node, sql: &str) -> bool {
    !warnings_of(&lines_of(&mut follow(node, sql, None).await, sql).await).is_empty()
}

async fn total(node: &Node, table: &str) -> Value {
    node.rows(&format!("SELECT SUM(n) AS n FROM {table}")).await[0]["n"].clone()
}

#[test]
fn a_fast_clock_of_a_page_makes_no_record_late_in_any_query_that_it_reaches() {
    on_one_node(async |node| {
        node.sql(&format!("{VISITS}; CREATE STREAM copy AS SELECT * FROM visits")).await;
        let mut viewers = Vec::new();
        for source in ["visits", "copy"] {
            let query = format!("SELECT product, COUNT(*) AS n FROM {source} {MINUTES} GROUP BY product");
            node.sql(&format!("CREATE TABLE of_{source} AS {query}")).await;
            let mut viewer = node.subscribe(&me(), sql_request(&format!("{query} EMIT CHANGES"))).await;
            viewer.until("caught_up").await;
            viewers.push(viewer);
        }
        for (customer, minutes) in [("ben", 10), ("ana", 0), ("ben", 0)] {
            visit(&node, customer, minutes, json!({"product": "fig"})).await;
            for viewer in &mut viewers {
                let lines = viewer.lines_within(3_000).await;
                assert_eq!((rows_of(&lines).len(), warnings_of(&lines)), (1, vec![]), "{customer}");
            }
        }
        // When the fast clock's time has passed, only the records' timestamps show that it was ahead.
        pass(Duration::from_mins(11)).await;
        node.sql(&format!("CREATE TABLE later AS SELECT c, COUNT(*) AS n FROM visits {MINUTES} GROUP BY c")).await;
        for table in ["of_visits", "of_copy", "later"] {
            assert_eq!(total(&node, table).await, 3, "{table}");
        }
        visit(&node, "ana", 0, json!({"product": "fig"})).await;
        visit(&node, "ana", -5, json!({"product": "fig"})).await;
        assert_eq!(total(&node, "of_visits").await, 4, "a right clock still closes windows");
    });
}

#[test]
fn each_kind_of_omitted_record_warns_only_the_bearer_with_its_key() {
    on_one_node(async |node| {
        node.sql(&format!(
            "{VISITS}; CREATE STREAM renamed AS SELECT c AS who, product, n FROM visits;
             CREATE TABLE sums AS SELECT who AS buyer, product, SUM(10 / n) AS n FROM renamed {MINUTES} GROUP BY who, product"
        ))
        .await;
        node.skip_null_group("sums").await;
        let of_ana = "SELECT n FROM sums WHERE buyer = 'ana' EMIT CHANGES";
        let mut open_page = follow(&node, of_ana, None).await;
        for (customer, minutes, value) in [
            ("skipped", 0, json!({"n": 1})),
            ("late", -5, json!({"product": "fig", "n": 1})),
            ("misread", 0, json!({"product": "fig", "n": "many"})),
            ("divided", 0, json!({"product": "fig", "n": 0})),
            ("failed", 0, json!("no object")),
        ] {
            let own = format!("SELECT n FROM sums WHERE buyer IN ('{customer}', 'nobody')");
            visit(&node, customer, 0, json!({"product": "fig", "n": 1})).await;
            assert!(!is_warned(&node, &own).await, "{customer}");
            visit(&node, customer, minutes, value).await;
            assert!(is_warned(&node, &own).await, "{customer}");
            assert_eq!(warnings_of(&lines_of(&mut open_page, of_ana).await), [""; 0], "{customer}");
        }
        assert!(!warnings_of(&node.sql("SELECT n FROM sums WHERE buyer = 'ana'").await).is_empty(), "with a token");
        visit(&node, "ana", 0, json!({"n": 1})).await;
        assert_eq!(warnings_of(&lines_of(&mut open_page, of_ana).await).len(), 1, "a known cause with a new key");
    });
}

#[test]
fn all_bearers_are_warned_if_the_key_does_not_say_whose_rows_lack_the_record() {
    on_one_node(async |node| {
        node.sql(&format!(
            "{VISITS}; {INTEREST};
             CREATE TABLE lowered AS SELECT LOWER(c) AS c, product, COUNT(*) AS n FROM visits GROUP BY LOWER(c), product;
             CREATE TABLE latest AS SELECT product, LATEST_BY_OFFSET(c) AS c FROM visits GROUP BY product;
             CREATE TABLE swapped AS SELECT product AS c, c AS who, COUNT(*) AS n FROM visits GROUP BY product, visits.c"
        ))
        .await;
        for table in ["interest", "lowered", "latest", "swapped"] {
            node.skip_null_group(table).await;
        }
        visit(&node, "ANA", 0, json!({})).await;
        for table in ["lowered", "latest", "swapped"] {
            assert!(is_warned(&node, &format!("SELECT * FROM {table} WHERE c = 'ana'")).await, "{table}");
        }
        assert!(is_warned(&node, "SELECT * FROM interest").await);
        let of_ana = "SELECT * FROM interest WHERE c = 'ana'";
        node.write("visits", &[(&"k".repeat(OMITTED_KEYS_BYTES_MAX - 20), "{}", 1)]).await;
        assert!(!is_warned(&node, of_ana).await);
        node.write("visits", &[(&"k".repeat(OMITTED_KEYS_BYTES_MAX), "{}", 1)]).await;
        assert!(is_warned(&node, of_ana).await, "the keys do not fit");
    });
}

#[test]
fn the_warning_of_a_materialized_view_reaches_only_the_bearers_whose_records_cause_it() {
    on_one_node(async |node| {
        node.sql(&format!(
            "{VISITS}; CREATE TABLE orders (id INT PRIMARY KEY, c STRING, day INT, n INT);
             CREATE MATERIALIZED VIEW kept AS SELECT c AS who, SUM(n) AS n FROM visits GROUP BY c;
             CREATE MATERIALIZED VIEW sums AS SELECT day, c AS who, SUM(10 / n) AS n FROM orders GROUP BY c, day;
             CREATE MATERIALIZED VIEW large AS SELECT id, c AS who FROM orders WHERE n > 5;
             CREATE MATERIALIZED VIEW lowered AS SELECT LOWER(c) AS who, n FROM orders;
             CREATE MATERIALIZED VIEW top AS SELECT c AS who, n FROM orders ORDER BY n LIMIT 1;
             CREATE MATERIALIZED VIEW failing AS SELECT c AS who, 1 / COUNT(n) AS n FROM orders GROUP BY c"
        ))
        .await;
        let mut open_page = follow(&node, "LIVE SELECT * FROM large WHERE who = 'ana'", None).await;
        lines_of(&mut open_page, "").await;
        visit(&node, "ben", 0, json!({"n": "many"})).await;
        visit(&node, "cy", 0, json!({"n": "few"})).await;
        node.write("orders", &[("1", r#"{"c":"ben","day":1,"n":"many"}"#, 1), ("2", r#"{"c":"ana","n":1}"#, 1)]).await;
        for view in ["kept", "sums", "large", "lowered", "top", "failing"] {
            let are_apart = ["kept", "sums", "large"].contains(&view);
            for (who, expected) in [("ben", true), ("ana", !are_apart)] {
                let sql = format!("SELECT * FROM {view} WHERE who = '{who}'");
                assert_eq!(is_warned(&node, &sql).await, expected, "{sql}");
                assert!(!warnings_of(&node.sql(&sql).await).is_empty(), "{sql} with a token");
            }
        }
        assert!(is_warned(&node, "SELECT * FROM kept WHERE who = 'cy'").await);
        assert!(lines_of(&mut open_page, "").await.iter().all(|line| line["type"] == "progress"));

        // The view keeps its rows, and its warning the same words.
        node.write("orders", &[("1", r#"{"c":"ana","n":"many"}"#, 2)]).await;
        let lines = lines_of(&mut open_page, "").await;
        assert!(lines.iter().any(|line| line["warnings"] == json!([BEARER_WARNING])), "{lines:?}");
        assert!(!is_warned(&node, "SELECT * FROM large WHERE who = 'ben'").await);
        node.write("orders", &[("3", "no JSON", 2)]).await;
        assert!(is_warned(&node, "SELECT * FROM large WHERE who = 'ben'").await, "it belongs to no customer");
    });
}

#[test]
fn customers_stay_apart_after_a_failover() {
    simulate(1, async move {
        let cluster = Cluster::start(3).await;
        let minutes =
            format!("CREATE TABLE minutes AS SELECT n AS k, COUNT(*) AS n FROM visits {MINUTES} GROUP BY visits.n");
        cluster.node(1).sql(&format!("{VISITS}; {INTEREST}; {minutes}")).await;
        cluster.node(1).skip_null_group("interest").await;
        cluster.in_sync().await;
        visit(&cluster.node(1), "ben", 10, json!({"n": 1})).await;
        cluster.kill(1);
        pass(Duration::from_secs(30)).await;
        let node = cluster.node(2);
        visit(&node, "ana", 0, json!({"product": "fig", "n": 1})).await;
        assert_eq!(total(&node, "minutes").await, 2);
        assert!(!is_warned(&node, "SELECT n FROM interest WHERE c = 'ana'").await);
        assert!(is_warned(&node, "SELECT n FROM interest WHERE c = 'ben'").await);
    });
}
