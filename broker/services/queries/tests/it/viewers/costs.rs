//! The index of a column, and what `EXPLAIN` says about the cost of a query.

use std::time::Duration;

use levada_api::SqlRequest;
use levada_harness::{me, pass, produce, simulate};
use levada_history::Dice;
use serde_json::{Value, json};

use super::{watch, with_params};
use crate::key_index::in_partition;
use crate::support::{Cluster, Node, on_one_node, record_at, rows_of, sql_request, warnings_of};

/// The keys of a bounded query's rows, and the number of records that it has read.
async fn keys_of(node: &Node, sql: &str) -> (Vec<String>, u64) {
    let lines = node.sql(sql).await;
    let mut keys: Vec<_> = lines.iter().filter_map(|line| Some(line["key"].as_str()?.to_owned())).collect();
    keys.sort_unstable();
    (keys, lines.last().and_then(|end| end["read"].as_u64()).expect("the query has ended"))
}

#[test]
fn an_index_gives_the_rows_of_a_scan_from_its_copies_from_the_log_and_from_its_file() {
    for (memory_bytes, has_file) in [(1 << 30, false), (1 << 20, false), (128 << 10, true)] {
        simulate(1, async {
            let cluster = Cluster::start(1).await;
            let node = cluster.node(1).with_sql_memory(memory_bytes);
            let scanning = cluster.node(1);
            node.create_table("t", 2).await;
            let mut dice = Dice::new(memory_bytes);
            for round in 0..4 {
                for _ in 0..10 {
                    let records = (0..100).map(|_| {
                        let value = json!({"shop": dice.below(50), "pad": "x".repeat(200)}).to_string();
                        record_at(&dice.below(1_500).to_string(), if dice.falls(10) { "" } else { &value }, 1)
                    });
                    produce(&node, "t", records.collect()).await;
                }
                if round == 2 {
                    node.compact("t").await;
                }
                for term in ["shop = 7", "shop IN (1, 2, 99)"] {
                    let (keys, read) = keys_of(&node, &format!("SELECT shop FROM t WHERE {term}")).await;
                    let (scanned, _) =
                        keys_of(&scanning, &format!("SELECT shop FROM t WHERE COALESCE({term}, FALSE)")).await;
                    assert_eq!((&keys, read), (&scanned, scanned.len() as u64), "{memory_bytes}, {round}: {term}");
                    assert!(!keys.is_empty());
                }
            }
            let files = cluster.disk(1).paths().into_iter().filter(|path| path.contains("/scratch/")).count();
            assert_eq!((node.queries.stats().key_indexes, files), (1, usize::from(has_file)), "{memory_bytes}");
        });
    }
}

#[test]
fn an_index_accepts_what_equality_accepts_and_keeps_the_warning_about_a_broken_row() {
    on_one_node(async |node| {
        node.create_table("t", 2).await;
        let values =
            [("a", r#"{"shop":7}"#), ("b", r#"{"shop":"7"}"#), ("c", r#"{"shop":7.0}"#), ("d", "{}"), ("e", "{")];
        produce(&node, "t", values.map(|(key, value)| in_partition(0, key, value, 1)).into()).await;
        produce(&node, "t", vec![in_partition(1, "a", r#"{"shop":8}"#, 2), in_partition(1, "d", r#"{"shop":7}"#, 0)])
            .await;
        let (keys, read) = keys_of(&node, "SELECT shop FROM t WHERE shop = 7").await;
        assert_eq!((keys, read), (vec!["b".to_owned(), "c".to_owned()], 3));
        let lines = node.sql("SELECT shop FROM t WHERE shop = 7").await;
        let [split_key, broken_row] = warnings_of(&lines)[..] else { panic!("{lines:?}") };
        assert!(split_key.contains("a key in two partitions") && broken_row.contains("1 record skipped"), "{lines:?}");

        let (mut live, rows) = watch(&node, sql_request("SELECT shop FROM t WHERE shop = 8 EMIT CHANGES")).await;
        assert_eq!(rows, [json!({"shop": 8})]);
        live.lines_within(100).await;
        produce(&node, "t", vec![in_partition(1, "a", r#"{"shop":9}"#, 3)]).await;
        assert_eq!(live.lines_within(100).await, [json!({"type": "delete", "key": "a"})]);
        assert_eq!(node.queries.stats().key_indexes, 1, "one scan has served all");
    });
}

async fn explain(node: &Node, sql: &str, params: &[Value]) -> Value {
    let lines = node.try_sql(&me(), with_params(&format!("EXPLAIN {sql}"), params)).await.expect(sql);
    rows_of(&lines).pop().expect("a stage")
}

#[test]
fn explain_says_whether_a_query_is_routed_indexed_and_shared() {
    on_one_node(async |node| {
        node.sql("CREATE STREAM s (shop INT, n INT); CREATE TABLE t (id STRING PRIMARY KEY, shop INT)").await;
        for (sql, wanted) in [
            ("SELECT * FROM t WHERE shop = 7 EMIT CHANGES", "routed, indexed, shared"),
            ("SELECT 'Date.now()' AS v FROM t WHERE shop = 7 EMIT CHANGES", "routed, indexed, shared"),
            ("SELECT * FROM t WHERE id = 'a'", "indexed, not shared"),
            ("SELECT * FROM s WHERE n > 1", "not indexed, not shared"),
            ("SELECT t.shop FROM s JOIN t ON s.ROWKEY = t.id WHERE s.shop = 7", "indexed, indexed, not shared"),
            ("SELECT * FROM t WHERE shop > 7 EMIT CHANGES LIMIT 1", "not routed, not indexed, not shared"),
            ("SELECT * FROM s WHERE shop IN (1, 2) EMIT CHANGES", "routed, shared"),
            ("SELECT shop, SUM(n) AS n FROM s GROUP BY shop EMIT CHANGES", "not routed, shared"),
        ] {
            let row = explain(&node, sql, &[]).await;
            let cost = row["cost"].as_str().expect(sql);
            let words: Vec<_> = cost.lines().filter_map(|line| line.split(':').next()).collect();
            assert_eq!((&*words.join(", "), &row["advice"]), (wanted, &Value::Null), "{sql}: {cost}");
        }
    });
}

#[test]
fn the_advice_for_an_aggregate_with_a_parameter_runs_and_gives_the_same_rows_from_an_index() {
    let cases = [
        "SELECT day, SUM(n) AS total FROM s WHERE shop = ? AND n > 0 AND day >= ? GROUP BY day EMIT CHANGES",
        "SELECT SUM(o.n) AS total FROM s o WHERE (? = o.shop AND day = ?) HAVING COUNT(*) > 0 EMIT CHANGES",
        "SELECT SUM(n) AS total FROM s WINDOW TUMBLING (SIZE 1 DAY) WHERE shop = ? AND day = ? EMIT CHANGES",
    ];
    for sql in cases {
        on_one_node(async |node| {
            node.sql("CREATE STREAM s (shop INT, day INT, n INT)").await;
            node.sql("INSERT INTO s VALUES (7, 1, 1), (7, 2, 2), (7, 2, 4), (8, 2, 8)").await;
            let params = [json!(7), json!(2)];
            let row = explain(&node, sql, &params).await;
            let advice = row["advice"].as_str().unwrap_or_else(|| panic!("{sql}: {row}"));
            let (_viewer, rows) = watch(&node, with_params(sql, &params)).await;
            assert_eq!(node.queries.running(&me()).await.0[0].advice.as_deref(), Some(advice));

            let (create, select) = advice.split_once('\n').expect(advice);
            assert!(create.starts_with("CREATE TABLE s_by_shop AS SELECT") && create.contains("GROUP BY"), "{advice}");
            node.sql(create).await;
            pass(Duration::from_secs(1)).await;
            let (_viewer, cheap) =
                watch(&node, SqlRequest { wait_ms: Some(60_000), ..with_params(select, &params) }).await;
            for rows in [rows, cheap] {
                assert_eq!(rows.iter().map(|row| &row["total"]).collect::<Vec<_>>(), [6], "{advice}");
            }
            let cost = explain(&node, select, &params).await["cost"].to_string();
            assert!(!cost.contains("not "), "{advice}: {cost}");
        });
    }
    on_one_node(async |node| {
        node.sql("CREATE STREAM s (shop INT, n INT)").await;
        for sql in ["SELECT SUM(n) FROM s WHERE shop = ? AND n > ?", "SELECT SUM(n * ?) FROM s WHERE shop = ?"] {
            assert_eq!(explain(&node, sql, &[json!(1), json!(1)]).await["advice"], Value::Null, "{sql}");
        }
    });
}
