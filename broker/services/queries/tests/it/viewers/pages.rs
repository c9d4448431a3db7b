//! What pages need of push queries: the order of a top, feeds over lost connections, notice of a stopped writer, and
//! room for all.

use std::assert_matches;

use levada_api::SqlRequest;
use levada_harness::{me, produce};
use levada_queries::QueryCause;
use serde_json::{Value, json};

use super::{SMALL_MEMORY_BYTES, watch, with_params};
use crate::support::{FEW_QUERIES, Node, Subscription, on_one_node, record_at, rows_of, sql_request, warnings_of};

const SHOP: &str = "CREATE STREAM events (c INT, n INT, p STRING) WITH (PARTITIONS=3);
    CREATE STREAM returns (c INT, n INT, p STRING);
    CREATE TABLE orders (id STRING PRIMARY KEY, c INT, n INT, p STRING);
    CREATE TABLE products (id STRING PRIMARY KEY, name STRING);
    CREATE TABLE names (id STRING PRIMARY KEY, label STRING);
    INSERT INTO products VALUES ('p', 'tea');
    INSERT INTO names VALUES ('tea', 'Tea')";

/// A viewer that keeps its rows as a JavaScript `Map` does.
struct Page {
    live: Subscription,
    rows: Vec<Value>,
}

impl Page {
    async fn open(node: &Node, request: &SqlRequest) -> Self {
        let mut page = Self { live: node.subscribe(&me(), request.clone()).await, rows: Vec::new() };
        page.rows_after(10).await;
        page
    }

    async fn rows_after(&mut self, ms: u64) -> Vec<Value> {
        for line in self.live.lines_within(ms).await {
            match (self.rows.iter().position(|row| row["key"] == line["key"]), line["type"] == "row") {
                (Some(at), true) => self.rows[at] = line,
                (Some(at), false) => drop(self.rows.remove(at)),
                (None, true) => self.rows.push(line),
                (None, false) => {}
            }
        }
        rows_of(&self.rows)
    }
}

fn sorted(mut rows: Vec<Value>) -> Vec<Value> {
    rows.sort_by_cached_key(Value::to_string);
    rows
}

#[test]
fn each_viewer_of_a_top_has_its_rows_in_order_however_late_or_slow_it_is() {
    let top = "SELECT id, n, REPEAT('x', 1000) AS pad FROM orders WHERE c = 1 ORDER BY n DESC, id LIMIT 12";
    for interval_ms in [None, Some(200)] {
        on_one_node(async |node| {
            let node = node.with_sql_memory(4 * SMALL_MEMORY_BYTES);
            node.sql(SHOP).await;
            let request = SqlRequest { interval_ms, ..sql_request(&format!("{top} EMIT CHANGES")) };
            let mut first = Page::open(&node, &request).await;
            let mut slow = Page::open(&node, &request).await;
            for step in 0..16 {
                // A viewer comes while the top is short, and the top grows again within the same interval.
                for id in 0..step % 5 * 3 {
                    node.write("orders", &[(&id.to_string(), "", 1)]).await;
                }
                let mut late = Page::open(&node, &request).await;
                for id in 0..=step {
                    let order = json!({ "c": 1, "n": (id * 7 + step * 5) % 23 }).to_string();
                    node.write("orders", &[(&id.to_string(), &order, 1)]).await;
                }
                let wanted = node.rows(top).await;
                assert!(first.rows_after(500).await == wanted, "first, {step}");
                assert!(late.rows_after(500).await == wanted, "late, {step}");
                assert!(Page::open(&node, &request).await.rows_after(0).await == wanted, "new, {step}");
            }
            assert!(slow.rows_after(500).await == node.rows(top).await, "slow");
        });
    }
}

#[test]
fn each_cursor_of_a_feed_with_look_ups_or_unions_continues_exactly_after_its_rows() {
    for feed in [
        "SELECT e.n, p.name FROM events e JOIN products p ON e.p = p.id WHERE e.c = 1",
        "SELECT e.n, l.label FROM events e LEFT JOIN products p ON e.p = p.id LEFT JOIN names l ON p.name = l.id",
        "SELECT EXPLODE(ARRAY[e.n, -e.n]) AS n FROM events e JOIN (SELECT * FROM products WHERE name > '') p ON e.p = p.id",
        "SELECT n FROM events WHERE p IN (SELECT id FROM products)",
        "SELECT n FROM events WHERE c = 1 UNION ALL SELECT -n FROM returns",
        "SELECT e.n FROM events e JOIN products p ON e.p = p.id UNION ALL SELECT -n FROM events",
    ] {
        on_one_node(async |node| {
            node.sql(SHOP).await;
            let request = sql_request(&format!("{feed} EMIT CHANGES"));
            let mut live = node.subscribe(&me(), request.clone()).await;
            let now = node.processors.engine().now().0;
            for topic in ["events", "returns"] {
                let records = (1..=300).map(|n| {
                    let event = json!({ "c": n % 2, "n": n, "p": if n % 5 == 0 { "none" } else { "p" } });
                    record_at(&n.to_string(), &event.to_string(), now + n)
                });
                produce(&node, topic, records.collect()).await;
            }
            let wanted = sorted(node.rows(feed).await);
            let mut rows = Vec::new();
            loop {
                let line = live.next().await.expect("it continues").expect("it has no error");
                rows.extend(line.get("row").cloned());
                if line["type"] != "progress" {
                    continue;
                }
                assert!(line["cursor"].is_string(), "{feed}");
                let mut again =
                    node.subscribe(&me(), SqlRequest { cursor: live.cursor.clone(), ..request.clone() }).await;
                let all = sorted([rows.clone(), rows_of(&again.lines_within(100).await)].concat());
                assert!(all == wanted, "{feed}: {} of {} rows after {}", all.len(), wanted.len(), rows.len());
                if rows.len() == wanted.len() {
                    break;
                }
            }
        });
    }
}

#[test]
fn open_viewers_are_warned_once_each_time_that_records_wait_for_a_stopped_writer() {
    on_one_node(async |node| {
        node.sql(SHOP).await;
        node.sql("CREATE STREAM copies AS SELECT * FROM events; CREATE TABLE sums AS SELECT c, SUM(n) AS n FROM copies GROUP BY c").await;
        let (mut open, _) = watch(&node, sql_request("SELECT n FROM sums WHERE c = 1 EMIT CHANGES")).await;
        for writer in ["sums", "sums", "copies"] {
            node.sql(&format!("PAUSE {writer}")).await;
            assert_eq!(open.lines_within(3_000).await, [Value::Null; 0], "no record waits");
            node.sql("INSERT INTO events VALUES (1, 1, 'p')").await;
            let mut new = node.subscribe(&me(), sql_request("SELECT n FROM sums EMIT CHANGES LIMIT 9")).await;
            for viewer in [&mut open, &mut new] {
                let lines = viewer.lines_within(5_000).await;
                let is_named =
                    matches!(warnings_of(&lines)[..], [only] if only.contains(&format!("{writer} is paused")));
                assert!(is_named, "{lines:?}");
            }
            node.sql(&format!("RESUME {writer}")).await;
            let lines = open.lines_within(5_000).await;
            assert_eq!((lines.len(), rows_of(&lines).len()), (1, 1), "{lines:?}");
        }
    });
}

#[test]
fn the_tiles_of_customers_do_not_count_for_the_limit_of_queries() {
    on_one_node(async |node| {
        node.sql(SHOP).await;
        node.sql("INSERT INTO orders VALUES ('a', 1, 5, 'p'); INSERT INTO events VALUES (1, 5, 'p')").await;
        for tile in [
            "SELECT SUM(n) FROM events WHERE c = ?",
            "SELECT p, COUNT(*) FROM orders WHERE c = ? GROUP BY p",
            "SELECT n FROM orders WHERE c IN (?, 7) ORDER BY n DESC LIMIT 3",
            // In a ticket, the planner moves the selector there by itself.
            "SELECT o.n, p.name FROM (SELECT * FROM orders WHERE c = ?) o JOIN products p ON o.p = p.id",
        ] {
            let (_viewer, rows) = watch(&node, with_params(&format!("{tile} EMIT CHANGES"), &[json!(1)])).await;
            assert_eq!((rows.len(), node.queries.stats().limited), (1, 0), "{tile}");
        }
    });
}

#[test]
fn with_full_memory_small_tiles_continue_and_count_for_the_limit_of_queries() {
    on_one_node(async |node| {
        let node = node.with_few_queries(SMALL_MEMORY_BYTES);
        node.sql(SHOP).await;
        let tile = "SELECT SUM(n) AS n FROM returns WHERE c = ? EMIT CHANGES";
        let mut viewers = Vec::new();
        for customer in 0..FEW_QUERIES {
            viewers.push(watch(&node, with_params(tile, &[json!(customer)])).await.0);
        }
        node.sql("INSERT INTO returns VALUES (0, 5, 'p')").await;
        assert_eq!(viewers[0].line().await["row"], json!({ "n": 5 }));
        let in_memory = FEW_QUERIES - node.queries.stats().limited as usize;
        assert!((10..50).contains(&in_memory), "{in_memory}");
        for customer in FEW_QUERIES..FEW_QUERIES + in_memory {
            viewers.push(watch(&node, with_params(tile, &[json!(customer)])).await.0);
        }
        assert_matches!(node.error(&tile.replace('?', "-1")).await.cause, QueryCause::Busy(_));
    });
}
