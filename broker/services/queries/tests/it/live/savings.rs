//! What a live query does not compute: for the clock, for a table that it looks up, and for groups that it keeps.

use std::time::Duration;

use levada_api::{LiveClock, SqlRequest};
use levada_harness::{me, name, p, pass, produce, simulate};
use levada_model::Offset;
use serde_json::json;

use super::{Page, TABLE, costs, now_ms};
use crate::support::{Cluster, Node, on_one_node, record_at, sql_request, warnings_of};

const STREAM: &str = "CREATE STREAM s (g JSON, n DOUBLE, ts TIMESTAMP) WITH (PARTITIONS=1)";

/// Waits for the middle of a second, and returns its start.
async fn middle_of_second(node: &Node) -> i64 {
    pass(Duration::from_millis(1_500 - now_ms(node) as u64 % 1_000)).await;
    now_ms(node) / 1_000 * 1_000
}

async fn records_read(node: &Node) -> u64 {
    node.queries.running(&me()).await.0[0].read
}

#[test]
fn customers_whose_aggregates_share_an_operator_get_their_own_rows() {
    on_one_node(async |node| {
        node.sql("CREATE STREAM hits (shop INT, n INT); INSERT INTO hits VALUES (7, 1), (8, 10), (8, 20)").await;
        let sql = "LIVE SELECT SUM(n) + ? AS n FROM hits WHERE shop = ? HAVING COUNT(*) >= ?";
        let mut pages = Vec::new();
        // The first two differ only in their filters. The others have operators of their own.
        for params in ["[0, 7, 1]", "[0, 8, 1]", "[100, 7, 1]", "[0, 7, 2]"] {
            let request = SqlRequest { params: serde_json::from_str(params).unwrap(), ..sql_request(sql) };
            pages.push(Page::open_as(&node, &me(), request).await);
        }
        let rows: Vec<_> = pages.iter().map(|page| page.column("n")).collect();
        assert_eq!(json!(rows), json!([[1], [30], [101], []]));
        node.sql("INSERT INTO hits VALUES (7, 2), (8, 40)").await;
        for (page, rows) in pages.iter_mut().zip([[3], [70], [103], [3]]) {
            page.sync().await;
            assert_eq!(page.column("n"), json!(rows));
        }
    });
}

#[test]
fn a_run_sleeps_until_a_row_enters_or_leaves() {
    for (query, before, after) in [
        ("SELECT n FROM s WHERE ts > NOW() - INTERVAL '100' SECOND", json!([1.5]), json!([])),
        ("SELECT n FROM s WHERE ROWTIME >= NOW() - INTERVAL '100' SECOND", json!([1.5]), json!([])),
        ("SELECT n FROM s WHERE ROWTIME > UNIX_TIMESTAMP() - 100000", json!([1.5]), json!([])),
        ("SELECT n FROM (SELECT n, ts AS at FROM s) WHERE NOW() - INTERVAL '100' SECOND > at", json!([]), json!([1.5])),
        ("SELECT COUNT(*) AS n FROM s WHERE ts > NOW() - INTERVAL '100' SECOND", json!([1]), json!([0])),
        ("SELECT COUNT(*) FILTER (WHERE ts > NOW() - INTERVAL '100' SECOND) AS n FROM s", json!([1]), json!([0])),
    ] {
        on_one_node(async |node| {
            node.sql(STREAM).await;
            let ts = middle_of_second(&node).await - 1;
            node.write("s", &[("", &json!({"n": 1.5, "ts": ts}).to_string(), ts)]).await;
            let mut page = Page::open(&node, &format!("LIVE {query}")).await;
            page.follow(99_000).await;
            assert_eq!(page.column("n"), before, "{query}");
            page.follow(1_000).await;
            assert_eq!(page.column("n"), after, "{query}");
            page.follow(40_000).await;
            let costs = costs(&node).await;
            assert_eq!((costs.computations, costs.clock), (2, LiveClock::OnChange), "{query}");
        });
    }
}

#[test]
fn rows_come_back_when_the_clock_jumps_back() {
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        let node = cluster.node(1);
        node.sql(&format!("{STREAM}; INSERT INTO s (ts) VALUES (NOW())")).await;
        let mut page =
            Page::open(&node, "LIVE SELECT COUNT(*) AS n FROM s WHERE ts > NOW() - INTERVAL '5' SECOND").await;
        page.follow(10_000).await;
        assert_eq!(page.column("n"), json!([0]));
        cluster.jump_clock(1, -60_000);
        page.follow(31_000).await;
        assert_eq!(page.column("n"), json!([1]));
    });
}

#[test]
fn only_the_keys_of_a_look_up_start_a_computation_also_missing_ones() {
    for kind in ["TABLE sales (id STRING PRIMARY KEY,", "STREAM sales (id STRING KEY,"] {
        on_one_node(async |node| {
            node.sql(&format!("{TABLE}; CREATE {kind} shop INT, item STRING)")).await;
            node.sql("INSERT INTO t VALUES ('a', 0, 1); INSERT INTO sales VALUES ('x', 7, 'a'), ('y', 7, 'b')").await;
            let sql = "LIVE SELECT t.n FROM sales s LEFT JOIN t ON s.item = t.id WHERE s.shop = 7 ORDER BY s.id";
            let mut page = Page::open(&node, sql).await;
            node.sql("INSERT INTO t VALUES ('c', 0, 3); DELETE FROM t WHERE id = 'c'").await;
            page.follow(2_000).await;
            assert_eq!((page.column("n"), costs(&node).await.computations), (json!([1, null]), 1), "{kind}");
            node.sql("INSERT INTO t VALUES ('b', 0, 2)").await;
            page.follow(100).await;
            assert_eq!(page.column("n"), json!([1, 2]), "{kind}");
            let explained = json!(node.rows(&format!("EXPLAIN {sql}")).await).to_string();
            assert!(explained.contains("with its looked-up keys") && !explained.contains("not routed"), "{explained}");
        });
    }
}

#[test]
fn an_aggregate_over_a_stream_reads_each_record_once_if_it_can_keep_its_groups() {
    let recent = "WHERE ts > NOW() - INTERVAL '1' HOUR";
    for (call, condition, keeps) in [
        ("COUNT(DISTINCT n)", "", true),
        ("MAX(n)", "WHERE ts >= CURRENT_DATE", true),
        ("AVG(n)", recent, true),
        ("MAX(n)", recent, false),
        ("LATEST_BY_OFFSET(n)", "", false),
        ("COUNT(*)", "WHERE ts < NOW() + INTERVAL '1' HOUR", false),
    ] {
        on_one_node(async |node| {
            node.sql(STREAM).await;
            let ts = now_ms(&node);
            let records = (0..100).map(|n| record_at("", &json!({"g": n % 3, "n": n, "ts": ts}).to_string(), ts));
            produce(&node, "s", records.collect()).await;
            let sql = format!("SELECT g, {call} AS n FROM s {condition} GROUP BY g ORDER BY g LIMIT 2");
            let mut page = Page::open(&node, &format!("LIVE {sql}")).await;
            node.write("s", &[("", &json!({"g": 0, "n": 500, "ts": ts}).to_string(), ts)]).await;
            page.follow(2_000).await;
            assert_eq!(records_read(&node).await, if keeps { 101 } else { 201 }, "{sql}");
            let explained = json!(node.rows(&format!("EXPLAIN LIVE {sql}")).await).to_string();
            assert_eq!([explained.contains("keeps its groups"), costs(&node).await.keeps_groups], [keeps; 2], "{sql}");
            assert!(page.rows.iter().map(|(_, row)| row).eq(&node.rows(&sql).await), "{sql}");

            node.truncate_topic(&me(), &name("s"), vec![(p(0), Offset(98))]).await.unwrap();
            page.follow(2_000).await;
            assert!(page.rows.iter().map(|(_, row)| row).eq(&node.rows(&sql).await), "{sql}");
        });
    }
}

#[test]
fn an_aggregate_over_a_table_reads_only_new_rows_until_one_is_updated_or_deleted() {
    on_one_node(async |node| {
        node.sql(&format!("{TABLE}; INSERT INTO t VALUES ('a', 7, 1), ('b', 7, 2), ('c', 8, 4)")).await;
        let sql = "SELECT SUM(n) AS n FROM t WHERE shop = 7";
        let mut page = Page::open(&node, &format!("LIVE {sql}")).await;
        // The index reads each written record too.
        for (change, sum, rows_read) in [
            ("INSERT INTO t VALUES ('d', 7, 8)", 11, 1),
            ("INSERT INTO t VALUES ('c', 7, 4)", 15, 1),
            // The last computation has not read this row, and its key must still wake the run.
            ("INSERT INTO t VALUES ('a', 8, 1)", 14, 3),
            ("INSERT INTO t VALUES ('e', 7, 16)", 30, 1),
            ("INSERT INTO t VALUES ('b', 7, 32)", 60, 4),
            ("DELETE FROM t WHERE id = 'c'", 56, 3),
        ] {
            let before = records_read(&node).await;
            node.sql(change).await;
            page.follow(100).await;
            assert_eq!(page.column("n"), json!([sum]), "{change}");
            assert_eq!(records_read(&node).await - before, rows_read + 1, "{change}");
        }
        for change in [r#"{"shop":7,"n":"text"}"#, r#"{"shop":7,"n":64}"#] {
            for key in ["f", "g"] {
                node.write("t", &[(key, change, now_ms(&node))]).await;
                page.follow(100).await;
                assert_eq!(page.warnings, json!(warnings_of(&node.sql(sql).await)), "{key}: {change}");
            }
        }
        assert_eq!(page.column("n"), json!([184]));
    });
}

#[test]
fn a_row_that_leaves_kept_groups_leaves_no_trace() {
    for (operator, seconds) in [(">", 10), (">=", 11)] {
        on_one_node(async |node| {
            node.sql(STREAM).await;
            let ts = middle_of_second(&node).await;
            for row in [
                json!({"g": 7, "n": 0.1, "ts": ts + 5_000}),
                json!({"g": "7", "n": 1e30, "ts": ts}),
                json!({"g": 8, "n": 1, "ts": ts}),
            ] {
                node.write("s", &[("", &row.to_string(), ts)]).await;
            }
            let sql = format!(
                "LIVE SELECT g, SUM(n) AS n FROM s WHERE ts {operator} NOW() - INTERVAL '10' SECOND GROUP BY g"
            );
            let mut page = Page::open(&node, &sql).await;
            assert_eq!(page.follow((seconds - 1) * 1_000).await, "", "{operator}");
            page.follow(1_000).await;
            assert_eq!((page.column("g"), page.column("n")), (json!([7]), json!([0.1])), "{operator}");
            assert_eq!(records_read(&node).await, 3);

            // Rows still leave in time beside a warning.
            node.write("s", &[("", &json!({"g": 9, "n": "text", "ts": ts + 60_000}).to_string(), ts)]).await;
            page.follow(5_000).await;
            assert_eq!(page.column("g"), json!([9]));
            assert!(page.warnings.to_string().contains("text"), "{}", page.warnings);
        });
    }
}

#[test]
fn an_undeclared_topic_keeps_its_groups_over_writes_and_new_viewers() {
    on_one_node(async |node| {
        node.create_stream("raw", 1).await;
        let ts = now_ms(&node);
        produce(&node, "raw", (0..100).map(|_| record_at("", r#"{"price":1}"#, ts)).collect()).await;
        let sql = "LIVE SELECT SUM(price) AS n FROM raw WHERE ROWTIME >= CURRENT_DATE";
        let mut page = Page::open(&node, sql).await;
        for _ in 0..3 {
            node.write("raw", &[("", r#"{"price":1}"#, ts)]).await;
            page.follow(100).await;
            Page::open(&node, sql).await;
        }
        assert_eq!((page.column("n")[0].as_f64(), records_read(&node).await), (Some(103.0), 103));
    });
}

#[test]
fn kept_groups_have_the_warnings_of_the_query_run_once() {
    for condition in ["", "WHERE ts > NOW() - INTERVAL '10' SECOND"] {
        on_one_node(async |node| {
            node.sql(STREAM).await;
            let ts = middle_of_second(&node).await;
            let later = ts + 60_000;
            let sql = format!("SELECT SUM(n) AS n, 1 / (COUNT(*) - 4) AS ratio FROM s {condition}");
            node.write("s", &[("", &json!({"n": "text", "ts": ts}).to_string(), ts)]).await;
            let mut page = Page::open(&node, &format!("LIVE {sql}")).await;
            // The second has no time, so it never leaves. With one of them, the division fails in only that version.
            let rows = [("text", json!(later)), ("1", json!("never")), ("1", json!(later)), ("1", json!(later))];
            for (count, (n, time)) in (2..).zip(rows.iter().chain(&rows[3..])) {
                node.write("s", &[("", &json!({"n": n, "ts": time}).to_string(), ts)]).await;
                page.follow(100).await;
                assert_eq!(page.warnings, json!(warnings_of(&node.sql(&sql).await)), "{sql}: {count}");
                assert_eq!(records_read(&node).await, count, "{sql}");
            }
            page.follow(15_000).await;
            assert_eq!(page.warnings, json!(warnings_of(&node.sql(&sql).await)), "{sql}");
            assert!(costs(&node).await.keeps_groups, "{sql}");
        });
    }
}
