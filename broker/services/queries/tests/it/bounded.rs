//! Bounded queries: their lines, their fields, and what they say about records that they cannot use.

use std::assert_matches;

use levada_api::SqlRequest;
use levada_fake_host::module;
use levada_harness::me;
use levada_model::ModuleName;
use levada_queries::QueryCause;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::support::{Node, on_one_node, rows_of, sql_request, warnings_of};

async fn quakes(node: &Node) {
    node.create_stream("quakes", 1).await;
    let values =
        [r#"{"net":"us","mag":4.5}"#, r#"{"net":"ak","mag":2}"#, r#"{"net":"us","mag":1.50,"felt":3}"#, r#"{"mag":7}"#];
    let records: Vec<_> = values.into_iter().zip(1..).map(|(value, second)| ("", value, second * 1_000)).collect();
    node.write("quakes", &records).await;
}

fn end(lines: &[Value]) -> &Value {
    lines.last().expect("it has a line")
}

#[test]
fn a_topic_that_is_not_declared_gives_columns_rows_and_an_end() {
    on_one_node(async |node| {
        quakes(&node).await;
        let lines = node.sql("SELECT *, ROWOFFSET AS at FROM quakes WHERE mag > 4").await;
        let columns = [("net", "JSON"), ("mag", "JSON"), ("felt", "JSON"), ("at", "BIGINT")];
        let columns = columns.map(|(name, kind)| json!({"name": name, "type": kind, "key": false}));
        assert_eq!(
            lines[0],
            json!({"type": "columns", "kind": "stream", "columns": columns, "push": false, "resumed": false})
        );
        assert_eq!(lines[1], json!({"type": "row", "row": {"net": "us", "mag": 4.5, "at": 0}}));
        assert_eq!(rows_of(&lines)[1..], [json!({"mag": 7, "at": 3})]);
        assert_eq!(*end(&lines), json!({"type": "end", "rows": 2, "read": 4, "skipped": 0}));
        assert_eq!(node.queries.stats().running, 0);
    });
}

#[test]
fn groups_get_the_rows_of_all_partitions_in_the_order_of_time() {
    on_one_node(async |node| {
        node.create_stream("t", 3).await;
        let numbers = 0..3_000_i64;
        let texts = numbers.clone().map(|n| {
            let amount = if n == 2_001 { json!("none") } else { json!(n) };
            ((n % 11).to_string(), json!({"g": n * 7 % 100, "n": n, "amount": amount}).to_string())
        });
        let texts: Vec<_> = texts.collect();
        node.write(
            "t",
            &texts.iter().zip(1..).map(|((key, value), time)| (&**key, &**value, time)).collect::<Vec<_>>(),
        )
        .await;
        let sql = "SELECT g, COLLECT_LIST(n) AS numbers, SUM(amount) AS total FROM t WHERE n % 3 = 0 GROUP BY g";
        let lines = node.sql(sql).await;

        let passing = numbers.step_by(3);
        let wanted = passing.clone().take(100).map(|first| {
            let numbers: Vec<_> = passing.clone().filter(|n| n % 100 == first % 100).collect();
            let total: i64 = numbers.iter().filter(|n| **n != 2_001).sum();
            json!({"g": first * 7 % 100, "numbers": numbers, "total": total})
        });
        assert_eq!(rows_of(&lines), wanted.collect::<Vec<_>>());
        let bad = &node.rows("SELECT ROWOFFSET AS o, ROWPARTITION AS p FROM t WHERE n = 2001").await[0];
        let place = format!("offset {} of t partition {}", bad["o"], bad["p"]);
        assert_matches!(warnings_of(&lines)[..], [warning] if warning.contains(&place),
            "{place}: {:?}",
            warnings_of(&lines));
    });
}

#[test]
fn bounds_keys_and_a_start_spare_the_reading_of_other_records() {
    on_one_node(async |node| {
        quakes(&node).await;
        node.create_table("users", 3).await;
        let keys: Vec<_> = (0..50).map(|key| key.to_string()).collect();
        node.write("users", &keys.iter().map(|key| (&**key, r#"{"n":1}"#, 1)).collect::<Vec<_>>()).await;
        node.write("users", &[("7", r#"{"n":2}"#, 2), ("8", "", 2)]).await;
        node.sql("CREATE TABLE u (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='users')").await;
        let cases = [
            ("SELECT mag FROM quakes WHERE ROWTIME >= 3000 AND ROWTIME < 4000", None, 1, 2),
            ("SET 'auto.offset.reset'='latest'; SELECT mag FROM quakes", None, 4, 4),
            ("SELECT mag FROM quakes", Some("tail:1"), 1, 1),
            ("SELECT mag FROM quakes", Some("time:2000"), 3, 3),
            ("SELECT * FROM u WHERE id IN (7, 8, 9, 99)", None, 2, 2),
            ("SELECT * FROM users WHERE ROWKEY = '7' AND n = 1", None, 0, 1),
            ("SELECT * FROM u WHERE n = 2", None, 1, 1),
            ("SELECT * FROM u WHERE n > 1", Some("latest"), 1, 49),
        ];
        for (sql, from, rows, read) in cases {
            let request = SqlRequest { from: from.map(str::to_owned), ..sql_request(sql) };
            let lines = node.try_sql(&me(), request).await.expect(sql);
            assert_eq!(*end(&lines), json!({"type": "end", "rows": rows, "read": read, "skipped": 0}), "{sql}");
        }
        let lines = node.sql("SELECT * FROM u WHERE id = 7").await;
        assert_eq!(lines[1], json!({"type": "row", "key": "7", "row": {"id": 7, "n": 2}}));
    });
}

#[test]
fn each_cause_of_an_unused_record_has_one_warning_that_names_a_record() {
    on_one_node(async |node| {
        node.create_stream("t", 2).await;
        let values = [r#"{"total":1}"#, r#"{"total":"x"}"#, r#"{"total":2}"#, "", r#"{"total":"y"}"#];
        node.write("t", &values.map(|value| ("k", value, 1))).await;
        let lines = node.sql("SELECT SUM(total) AS s, MAX(totl) AS m FROM t").await;
        assert_eq!(rows_of(&lines), [json!({"s": 3, "m": null})]);
        let warnings = warnings_of(&lines);
        assert_eq!(warnings.len(), 3, "{warnings:?}");
        assert_eq!(warnings[0], "the last 100 records of t have no field totl: did you mean total?");
        let has = |parts: [&str; 2]| warnings.iter().any(|warning| parts.iter().all(|part| warning.contains(part)));
        assert!(has(["2 records", "offset 1 of t partition"]) && has(["tombstone", "offset 3 of t"]), "{warnings:?}");
        assert_eq!(end(&lines)["skipped"], 1);

        node.write("t", &[("k", "{", 1)]).await;
        let lines = node.sql("CREATE STREAM s (total STRING) WITH (KAFKA_TOPIC='t'); SELECT * FROM s").await;
        assert!(
            warnings_of(&lines)
                .iter()
                .any(|warning| warning.starts_with("1 record skipped, because of an error (offset 5 of t"))
        );
        assert_eq!((&end(&lines)["rows"], &end(&lines)["skipped"]), (&json!(4), &json!(2)));
    });
}

#[test]
fn modules_are_functions_and_aggregates_and_their_failures_skip_one_record() {
    on_one_node(async |node| {
        let wasm = module(&["transform", "aggregator"], json!({"upper": true}));
        node.put_module(&me(), &ModuleName::new("m").unwrap(), wasm, true).await.expect("it is a module");
        node.create_stream("t", 1).await;
        let values = [r#"{"w":"a"}"#, r#"{"w":"trap"}"#, r#"{"w":"drop"}"#, r#"{"w":"b"}"#];
        node.write("t", &values.map(|value| ("", value, 1))).await;
        node.sql("CREATE FUNCTION up(STRING) RETURNS STRING AS MODULE 'm'").await;
        node.sql("CREATE AGGREGATE FUNCTION tally(STRING) RETURNS BIGINT AS MODULE 'm'").await;
        let lines = node.sql("SELECT up(w) AS u FROM t").await;
        assert_eq!(rows_of(&lines), [json!({"u": "A"}), json!({"u": null}), json!({"u": "B"})]);
        assert_eq!(
            warnings_of(&lines),
            ["1 record skipped, because module m failed (offset 1 of t partition 0: it trapped)"]
        );
        let groups = node.rows("SELECT up(w) AS u, MAX(w) AS w FROM t WHERE LEN(w) = 1 GROUP BY up(w)").await;
        assert_eq!(groups, [json!({"u": "A", "w": "a"}), json!({"u": "B", "w": "b"})]);
        assert_eq!(node.rows("SELECT tally(w) AS n FROM t WHERE LEN(w) = 1").await, [json!({"n": 2})]);
        let none = node.rows("SELECT tally(w) AS n, COUNT(*) AS c FROM t WHERE w = 'z'").await;
        assert_eq!(none, [json!({"n": null, "c": 0})]);
    });
}

#[test]
fn a_query_sees_earlier_writes_through_all_writers_or_says_that_it_may_not() {
    on_one_node(async |node| {
        quakes(&node).await;
        node.sql("CREATE STREAM big AS SELECT net FROM quakes WHERE mag > 2").await;
        node.sql("CREATE TABLE total AS SELECT COUNT(*) AS n FROM big").await;
        node.write("quakes", &[("", r#"{"mag":9}"#, 9)]).await;
        assert_eq!(node.rows("SELECT n FROM total").await, [json!({"n": 3})]);
        node.sql("PAUSE big").await;
        node.write("quakes", &[("", r#"{"mag":9}"#, 9)]).await;
        let lines = node.sql("SELECT n FROM total").await;
        assert_eq!(rows_of(&lines), [json!({"n": 3})]);
        assert_matches!(warnings_of(&lines)[..], [warning] if warning.contains("processor big is paused"),
            "{lines:?}");
        let at_once = node.try_sql(&me(), SqlRequest { wait_ms: Some(0), ..sql_request("SELECT n FROM total") }).await;
        assert!(warnings_of(&at_once.unwrap()).is_empty());
    });
}

#[test]
fn an_error_has_its_place_and_says_whether_a_statement_has_run() {
    on_one_node(async |node| {
        quakes(&node).await;
        let cases = [
            ("SELECT *\n  FROM quaks", "did you mean quakes", Some((2, 8, 5)), false),
            ("CREATE STREAM a (n INT); SELEC 1", "SELEC", Some((1, 26, 5)), false),
            ("SHOW TOPICS; SELECT * FROM quakes", "only the last statement", Some((1, 1, 11)), false),
            ("CREATE STREAM a (n INT); SELECT m FROM a", "no column m", Some((1, 33, 1)), true),
            ("-- nothing", "no statement", None, false),
        ];
        for (sql, text, position, is_partial) in cases {
            let error = node.error(sql).await;
            assert!(error.to_string().contains(text), "{sql}: {error}");
            assert_eq!(
                (error.position.map(|at| (at.line, at.column, at.length)), error.is_partial),
                (position, is_partial),
                "{sql}"
            );
        }
        for sql in ["DROP STREAM a", "SHOW TOPICS", "DROP STREAM a; SELECT * FROM quakes"] {
            let error = node.queries.query(&me(), sql_request(sql)).await.err().expect(sql);
            assert!(error.to_string().contains("takes one SELECT"), "{sql}: {error}");
        }
        assert_eq!(node.rows("SHOW STREAMS").await.len(), 1);
    });
}

#[test]
fn the_fields_of_a_request_are_checked_and_a_parameter_is_only_a_value() {
    on_one_node(async |node| {
        quakes(&node).await;
        let plain = sql_request("SELECT mag FROM quakes WHERE net = ?");
        let with = |value: &str| SqlRequest {
            params: vec![RawValue::from_string(value.to_owned()).unwrap()],
            ..plain.clone()
        };
        for (value, rows) in [(r#""ak""#, 1), (r#""x' OR 'a' = 'a""#, 0)] {
            assert_eq!(rows_of(&node.try_sql(&me(), with(value)).await.unwrap()).len(), rows, "{value}");
        }
        let cases = [
            ("params", plain.clone()),
            ("from", SqlRequest { from: Some("yesterday".to_owned()), ..with("1") }),
            ("interval_ms", SqlRequest { interval_ms: Some(u64::MAX), ..with("1") }),
            ("cursor", SqlRequest { cursor: Some("x".to_owned()), ..with("1") }),
        ];
        for (wanted, request) in cases {
            let cause = node.try_sql(&me(), request).await.expect_err(wanted).cause;
            assert_matches!(cause, QueryCause::Field { field, .. } if field == wanted, "{wanted}: {cause:?}");
        }
    });
}
