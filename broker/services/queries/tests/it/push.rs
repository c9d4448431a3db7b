//! Push queries: the current rows and then changes, streams and their cursors, joins and windows while records arrive.

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::Duration;

use levada_api::SqlRequest;
use levada_engine::{AlterTopic, FetchError, ProduceRecord};
use levada_harness::{me, name, p, pass, produce, simulate};
use levada_queries::QueryCause;
use serde_json::{Value, json};

use crate::support::{Cluster, Node, Subscription, on_one_node, record_at, rows_of, sql_request, warnings_of};

/// A query whose `columns` line was read.
async fn start(node: &Node, request: SqlRequest) -> Subscription {
    let mut live = node.subscribe(&me(), request).await;
    live.until("columns").await;
    live
}

fn row(key: &str, row: Value) -> Value {
    json!({"type": "row", "key": key, "row": row})
}

fn delete(key: &str) -> Value {
    json!({"type": "delete", "key": key})
}

async fn write_at(node: &Node, topic: &str, partition: u32, value: &str, time: i64) {
    produce(node, topic, vec![ProduceRecord { partition: Some(p(partition)), ..record_at("k", value, time) }]).await;
}

#[test]
fn a_stream_a_table_and_a_push_query_run_as_they_are_typed() {
    let text = "
# A stream over an existing topic
CREATE STREAM orders_stream (
  order_id VARCHAR, customer_id VARCHAR, total DOUBLE, status VARCHAR, created_at TIMESTAMP
) WITH (KAFKA_TOPIC='orders', VALUE_FORMAT='JSON', TIMESTAMP='created_at');

# Stays up to date as records arrive
CREATE TABLE orders_summary AS
  SELECT customer_id, COUNT(*) AS order_count, SUM(total) AS total_spent
  FROM orders_stream WHERE status = 'APPROVED' GROUP BY customer_id EMIT CHANGES;

# A push query
SELECT * FROM orders_summary WHERE customer_id = 'cust-123' EMIT CHANGES;
";
    async fn order(node: &Node, customer: &str, total: f64, status: &str) {
        let order = json!({"order_id": "o", "customer_id": customer, "total": total, "status": status, "created_at": "2026-01-01T00:00:00Z"});
        node.write("orders", &[("", &order.to_string(), 1)]).await;
    }
    on_one_node(async |node| {
        node.create_stream("orders", 2).await;
        for (customer, total, status) in
            [("cust-123", 10.5, "APPROVED"), ("cust-9", 1.0, "APPROVED"), ("cust-123", 2.0, "APPROVED")]
        {
            order(&node, customer, total, status).await;
        }
        let mut live = node.subscribe(&me(), sql_request(text)).await;
        let lines = live.until("caught_up").await;
        assert_eq!(lines.iter().map(|line| &line["type"]).collect::<Vec<_>>(), ["done", "done", "columns", "row"]);
        assert_eq!(
            lines[3],
            row("cust-123", json!({"customer_id": "cust-123", "order_count": 2, "total_spent": 12.5}))
        );
        for (customer, total, status) in
            [("cust-123", 9.0, "DENIED"), ("cust-9", 1.0, "APPROVED"), ("cust-123", 0.25, "APPROVED")]
        {
            order(&node, customer, total, status).await;
        }
        let changed = row("cust-123", json!({"customer_id": "cust-123", "order_count": 3, "total_spent": 12.75}));
        assert_eq!(live.lines_within(5_000).await, [changed]);
    });
}

#[test]
fn a_row_that_stops_passing_is_deleted_and_an_aggregate_over_a_table_subtracts() {
    on_one_node(async |node| {
        node.create_table("users", 1).await;
        node.write("users", &[("1", r#"{"r":"US"}"#, 1), ("1", r#"{"r":"EU"}"#, 2), ("2", r#"{"r":"EU"}"#, 3)]).await;
        let mut europe = start(&node, sql_request("SELECT r FROM users WHERE r = 'EU' EMIT CHANGES")).await;
        let mut counts = start(&node, sql_request("SELECT COUNT(*) AS n FROM users GROUP BY r EMIT CHANGES")).await;
        assert_eq!(europe.until("caught_up").await, [row("1", json!({"r": "EU"})), row("2", json!({"r": "EU"}))]);
        assert_eq!(counts.until("caught_up").await, [row("EU", json!({"n": 2}))]);
        node.write("users", &[("1", r#"{"r":"US"}"#, 4), ("2", "", 5), ("3", "", 6), ("1", r#"{"r":"US"}"#, 7)]).await;
        assert_eq!(europe.lines_within(100).await, [delete("1"), delete("2")]);
        let us = row("US", json!({"n": 1}));
        assert_eq!(counts.lines_within(100).await, [row("EU", json!({"n": 1})), us.clone(), delete("EU"), us]);
    });
}

#[test]
fn the_current_rows_have_no_gap_and_no_row_goes_back_while_compaction_removes_what_the_scan_needs() {
    const KEYS: usize = 3_000;
    async fn write_all(node: &Node, keys: impl Iterator<Item = usize>, value: &str) {
        produce(node, "t", keys.map(|key| record_at(&key.to_string(), value, 1)).collect()).await;
    }
    on_one_node(async |node| {
        node.create_table("t", 2).await;
        write_all(&node, 0..KEYS, r#"{"v":1}"#).await;
        // The clients take no rows, so both scans stop near their start.
        let mut live = start(&node, sql_request("SELECT v FROM t EMIT CHANGES")).await;
        let mut bounded = start(&node, sql_request("SELECT v FROM t")).await;
        pass(Duration::from_millis(100)).await;
        write_all(&node, (0..KEYS).step_by(2), r#"{"v":2}"#).await;
        write_all(&node, (0..KEYS).step_by(10), "").await;
        node.compact("t").await;
        write_all(&node, (2..KEYS).step_by(10), r#"{"v":3}"#).await;

        let mut rows = BTreeMap::new();
        for line in live.until("caught_up").await {
            let key: usize = line["key"].as_str().expect("only rows and deletions").parse().unwrap();
            match line["row"]["v"].as_u64() {
                Some(version) => assert!(rows.insert(key, version) < Some(version), "key {key} went back"),
                None => drop(rows.remove(&key)),
            }
        }
        let version = |key: usize| {
            [None, Some(1), Some(3), Some(1), Some(2), Some(1), Some(2), Some(1), Some(2), Some(1)][key % 10]
        };
        assert_eq!(rows, (0..KEYS).filter_map(|key| Some((key, version(key)?))).collect());
        node.write("t", &[("1", r#"{"v":4}"#, 1)]).await;
        assert_eq!(live.lines_within(100).await, [row("1", json!({"v": 4}))]);

        let lines = bounded.until("end").await;
        let mut keys: Vec<usize> = lines.iter().map(|line| line["key"].as_str().unwrap().parse().unwrap()).collect();
        keys.sort_unstable();
        assert!(keys.iter().filter(|key| *key % 10 != 0).eq(rows.keys()), "each key once");
        assert!(lines.iter().any(|line| line["row"]["v"] == 3), "it has looked keys up again");
    });
}

#[test]
fn a_client_so_slow_that_a_tombstone_is_dropped_must_start_again() {
    on_one_node(async |node| {
        node.create_table("t", 1).await;
        let mut live = start(&node, sql_request("SELECT * FROM t EMIT CHANGES")).await;
        for key in ["a", "b", "c", "d"] {
            node.write("t", &[(key, "{}", 1)]).await;
            pass(Duration::from_millis(10)).await;
        }
        node.write("t", &[("a", "", 2), ("e", "{}", 2)]).await;
        for _ in 0..2 {
            node.compact("t").await;
            pass(Duration::from_secs(2)).await;
        }
        let error = live.error().await;
        assert_matches!(&error.cause, QueryCause::Busy(detail) if detail.contains("dropped tombstones"), "{error:?}");
    });
}

#[test]
fn a_stream_begins_at_its_end_unless_it_is_told_and_a_limit_ends_it() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        node.write("s", &[("", r#"{"n":1}"#, 1), ("", r#"{"n":2}"#, 2)]).await;
        let sql = "SELECT n FROM s EMIT CHANGES LIMIT 3";
        let set = format!("SET 'auto.offset.reset'='earliest'; {sql}");
        let tail = SqlRequest { from: Some("tail:1".to_owned()), ..sql_request(sql) };
        let mut queries = Vec::new();
        for (request, first) in [(sql_request(sql), 3), (sql_request(&set), 1), (tail, 2)] {
            queries.push((start(&node, request).await, first));
        }
        node.write("s", &[("", r#"{"n":3}"#, 3), ("", r#"{"n":4}"#, 4), ("", r#"{"n":5}"#, 5), ("", r#"{"n":6}"#, 6)])
            .await;
        for (mut live, first) in queries {
            let wanted: Vec<_> = (first..first + 3).map(|n| json!({"type": "row", "row": {"n": n}})).collect();
            assert_eq!(live.until("end").await, wanted);
            assert!(live.next().await.is_none());
        }
    });
}

#[test]
fn a_cursor_continues_without_a_gap_also_in_new_partitions() {
    on_one_node(async |node| {
        node.create_stream("s", 2).await;
        write_at(&node, "s", 0, r#"{"n":0}"#, 1).await;
        let request = sql_request("SELECT n FROM s WHERE n <> 9 EMIT CHANGES");
        let mut live = start(&node, request.clone()).await;
        assert!(live.lines_within(1).await.is_empty());
        let first = live.cursor.clone().expect("the first chunk has one");
        write_at(&node, "s", 1, r#"{"n":1}"#, 1).await;
        assert_eq!(rows_of(&live.lines_within(100).await), [json!({"n": 1})]);
        let second = live.cursor.clone().expect("it has one");
        node.alter_topic(&me(), &name("s"), AlterTopic { partitions: Some(3), ..AlterTopic::default() }).await.unwrap();
        write_at(&node, "s", 2, r#"{"n":2}"#, 1).await;
        assert_eq!(rows_of(&live.lines_within(100).await), [json!({"n": 2})]);

        for (cursor, wanted) in [(&first, &[1, 2][..]), (&second, &[2])] {
            let mut again = node.subscribe(&me(), SqlRequest { cursor: Some(cursor.clone()), ..request.clone() }).await;
            let lines = again.lines_within(100).await;
            assert_eq!(lines[0]["resumed"], true);
            assert_eq!(rows_of(&lines), wanted.iter().map(|n| json!({"n": n})).collect::<Vec<_>>());
        }
        for cursor in [
            format!("{second}9"),
            format!("{second}.x"),
            format!("0{second}"),
            String::new(),
            second.clone() + &".0-0".repeat(20_000),
        ] {
            let error = node.try_sql(&me(), SqlRequest { cursor: Some(cursor), ..request.clone() }).await.unwrap_err();
            assert_matches!(error.cause, QueryCause::Field { field: "cursor", .. }, "{error:?}");
        }
    });
}

#[test]
fn each_cursor_is_after_all_earlier_rows_also_if_one_slice_needs_several_chunks() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        let request = sql_request("SELECT n, REPEAT('x', 100000) AS pad FROM s EMIT CHANGES");
        let mut live = start(&node, request.clone()).await;
        produce(&node, "s", (0..8).map(|n| record_at("", &json!({ "n": n }).to_string(), 1)).collect()).await;
        let mut rows = 0;
        while rows < 8 {
            let line = live.next().await.expect("it continues").expect("it has no error");
            rows += usize::from(line["type"] == "row");
            if let Some(cursor) = line["cursor"].as_str() {
                let mut again = start(&node, SqlRequest { cursor: Some(cursor.to_owned()), ..request.clone() }).await;
                assert_eq!(rows_of(&again.lines_within(100).await).len(), 8 - rows, "after {rows} rows");
            }
        }
    });
}

#[test]
fn an_interval_without_an_effect_gets_a_warning() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        node.write("s", &[("a", "{}", 1)]).await;
        for (sql, interval_ms, is_warned) in [
            ("SELECT ROWKEY FROM s EMIT CHANGES", 1_000, true),
            ("SELECT ROWKEY FROM s EMIT CHANGES", 0, false),
            ("SELECT COUNT(*) AS n FROM s GROUP BY ROWKEY EMIT CHANGES", 1_000, false),
        ] {
            let from = Some("earliest".to_owned());
            let mut query = start(&node, SqlRequest { interval_ms: Some(interval_ms), from, ..sql_request(sql) }).await;
            let lines = query.lines_within(100).await;
            assert_eq!(json!(lines).to_string().contains("interval_ms has no effect"), is_warned, "{sql}: {lines:?}");
        }
    });
}

#[test]
fn an_interval_sends_only_the_last_change_of_each_key_and_a_quiet_query_sends_progress() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        let sql = "SELECT COUNT(*) AS n FROM s GROUP BY ROWKEY EMIT CHANGES";
        let mut live = start(&node, SqlRequest { interval_ms: Some(1_000), ..sql_request(sql) }).await;
        assert!(live.until("caught_up").await.is_empty());
        node.write("s", &[("a", "{}", 1), ("a", "{}", 1)]).await;
        assert_eq!(live.lines_within(100).await, [row("a", json!({"n": 2}))]);
        for key in ["a", "b", "a"] {
            node.write("s", &[(key, "{}", 1)]).await;
            assert!(live.lines_within(200).await.is_empty());
        }
        assert_eq!(live.lines_within(400).await, [row("a", json!({"n": 4})), row("b", json!({"n": 1}))]);
        for _ in 0..3 {
            let line = tokio::time::timeout(Duration::from_secs(10), live.next()).await.expect("it is not silent");
            assert_eq!(line.unwrap().unwrap(), json!({"type": "progress", "read": 5, "lag": 0, "cursor": null}));
        }
    });
}

#[test]
fn windows_give_their_current_rows_wait_for_all_partitions_and_close_when_idle() {
    on_one_node(async |node| {
        node.create_stream("s", 2).await;
        node.write("s", &[("k", "{}", 100), ("k", "{}", 200), ("k", "{}", 1_100)]).await;
        let sql =
            "SELECT WINDOWSTART AS w, COUNT(*) AS n FROM s WINDOW TUMBLING (SIZE 1 SECOND, GRACE PERIOD 0 SECONDS)";
        let mut changes = start(&node, sql_request(&format!("{sql} EMIT CHANGES"))).await;
        let mut finals =
            start(&node, SqlRequest { idle_ms: Some(20_000), ..sql_request(&format!("{sql} EMIT FINAL")) }).await;
        assert_eq!(rows_of(&changes.until("caught_up").await), [json!({"w": 0, "n": 2}), json!({"w": 1_000, "n": 1})]);
        assert_eq!(rows_of(&finals.until("caught_up").await), [json!({"w": 0, "n": 2})]);

        write_at(&node, "s", 0, "{}", 2_500).await;
        assert!(finals.lines_within(300).await.is_empty());
        write_at(&node, "s", 1, "{}", 1_900).await;
        assert_eq!(rows_of(&finals.lines_within(3_000).await), [json!({"w": 1_000, "n": 2})]);
        write_at(&node, "s", 1, "{}", 1_950).await;
        let lines = finals.lines_within(19_000).await;
        assert!(lines.len() == 1 && warnings_of(&lines)[0].contains("late for a window"), "{lines:?}");
        assert_eq!(rows_of(&finals.lines_within(3_000).await), [json!({"w": 2_000, "n": 1})]);
    });
}

#[test]
fn a_stream_gets_the_row_that_was_valid_and_waits_for_the_writer_of_the_table() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        node.create_table("t", 1).await;
        node.write("t", &[("k", r#"{"v":"A"}"#, 100), ("k", r#"{"v":"B"}"#, 300), ("k", "", 500)]).await;
        node.write("s", &[("k", "{}", 50), ("k", "{}", 200), ("k", "{}", 300), ("k", "{}", 600)]).await;
        let sql = "SELECT t.v AS v FROM s LEFT JOIN t ON s.ROWKEY = t.ROWKEY";
        let wanted = [json!("A"), json!("A"), json!("B"), Value::Null].map(|v| json!({"v": v}));
        assert_eq!(node.rows(&sql.replace(" ON ", " FOR SYSTEM_TIME AS OF s.ROWTIME ON ")).await, wanted);
        let pushed = node.sql(&format!("SET 'auto.offset.reset'='earliest'; {sql} EMIT CHANGES LIMIT 4")).await;
        assert_eq!(rows_of(&pushed), wanted);

        let mut late =
            start(&node, sql_request(&format!("{} EMIT CHANGES", sql.replace(" ON ", " GRACE PERIOD 2 SECONDS ON "))))
                .await;
        pass(Duration::from_millis(10)).await;
        node.write("s", &[("j", "{}", 1_000)]).await;
        assert!(late.lines_within(1_000).await.is_empty());
        node.write("t", &[("j", r#"{"v":"C"}"#, 1_050)]).await;
        assert_eq!(rows_of(&late.lines_within(1_200).await), [json!({"v": "C"})]);

        node.sql("CREATE TABLE seen AS SELECT ROWKEY AS k, COUNT(*) AS n FROM s GROUP BY ROWKEY").await;
        let mut live =
            start(&node, sql_request("SELECT n FROM s LEFT JOIN seen ON s.ROWKEY = seen.k EMIT CHANGES")).await;
        for key in ["x", "y"] {
            node.write("s", &[(key, "{}", 2_000)]).await;
            assert_eq!(live.line().await["row"], json!({"n": 1}));
        }
    });
}

#[test]
fn joins_of_tables_give_their_current_rows_and_outer_rows_of_streams_wait_for_their_partners() {
    on_one_node(async |node| {
        node.create_table("orders", 2).await;
        node.create_table("people", 1).await;
        node.write("orders", &[("o1", r#"{"c":"c1"}"#, 1)]).await;
        node.write("people", &[("c1", r#"{"name":"W"}"#, 2), ("c1", r#"{"name":"X"}"#, 3)]).await;
        let sql = "SELECT p.name AS name FROM orders o JOIN people p ON o.c = p.ROWKEY EMIT CHANGES";
        let mut live = start(&node, sql_request(sql)).await;
        assert_eq!(live.until("caught_up").await, [row("o1", json!({"name": "X"}))]);
        node.write("people", &[("c1", r#"{"name":"Y"}"#, 4)]).await;
        assert_eq!(live.line().await, row("o1", json!({"name": "Y"})));
        node.write("orders", &[("o1", r#"{"c":"c2"}"#, 5)]).await;
        assert_eq!(live.lines_within(100).await, [delete("o1")]);

        node.create_stream("l", 1).await;
        node.create_stream("r", 1).await;
        let sql = "SELECT l.n AS a, r.n AS b FROM l LEFT JOIN r WITHIN 5 SECONDS GRACE PERIOD 0 SECONDS ON l.n = r.n EMIT CHANGES";
        let mut live = start(&node, SqlRequest { idle_ms: Some(2_000), ..sql_request(sql) }).await;
        node.write("l", &[("", r#"{"n":1}"#, 0), ("", r#"{"n":2}"#, 0)]).await;
        node.write("r", &[("", r#"{"n":1}"#, 4)]).await;
        assert_eq!(rows_of(&live.lines_within(4_000).await), [json!({"a": 1, "b": 1})]);
        assert_eq!(rows_of(&live.lines_within(3_000).await), [json!({"a": 2, "b": null})]);
    });
}

#[test]
fn a_query_ends_when_its_topic_is_deleted_or_the_engine_closes() {
    on_one_node(async |node| {
        node.create_stream("a", 1).await;
        node.create_stream("b", 1).await;
        let mut first = start(&node, sql_request("SELECT * FROM a EMIT CHANGES")).await;
        let mut second = start(&node, sql_request("SELECT * FROM b EMIT CHANGES")).await;
        let mut blocked = start(&node, sql_request("SELECT * FROM b EMIT CHANGES")).await;
        for _ in 0..4 {
            node.write("b", &[("", "{}", 1)]).await;
            assert_eq!(second.line().await["type"], "row");
        }
        node.delete_topic(&me(), &name("a")).await.unwrap();
        assert_matches!(first.error().await.cause, QueryCause::Fetch(FetchError::NotFound(_)));
        node.close().await.unwrap();
        assert_matches!(second.error().await.cause, QueryCause::Fetch(FetchError::Closing));
        assert_matches!(blocked.lines.failure().await.cause, QueryCause::Fetch(FetchError::Closing));
    });
}

#[test]
fn a_query_on_a_node_without_a_replica_continues_over_a_failover() {
    simulate(2, async {
        let cluster = Cluster::start(4).await;
        cluster.node(1).create_table("t", 1).await;
        cluster.in_sync().await;
        let leader = cluster.leader("t", 0).await;
        let replicas = cluster.replicas(1, "t", 0).row.replicas.clone();
        let outside =
            cluster.running().into_iter().find(|node| !replicas.contains(&cluster.id(*node))).expect("three of four");
        let node = cluster.node(outside);
        cluster.node(leader).write("t", &[("a", r#"{"n":1}"#, 1)]).await;
        let mut live = start(&node, sql_request("SELECT SUM(n) AS s FROM t EMIT CHANGES")).await;
        assert_eq!(live.until("caught_up").await, [row("[]", json!({"s": 1}))]);
        cluster.node(leader).write("t", &[("b", r#"{"n":2}"#, 1)]).await;
        assert_eq!(live.line().await, row("[]", json!({"s": 3})));
        cluster.kill(leader);
        let leader = cluster.leader("t", 0).await;
        cluster.node(leader).write("t", &[("a", "", 2)]).await;
        assert_eq!(live.line().await, row("[]", json!({"s": 2})));
    });
}
