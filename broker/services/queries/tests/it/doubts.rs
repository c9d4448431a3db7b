//! Warnings about values that a query uses as they are, and about rows that are in no group.

use std::time::Duration;

use levada_harness::pass;
use serde_json::json;

use crate::support::{on_one_node, rows_of, warnings_of};
use crate::tables::warnings;

#[test]
fn an_aggregate_of_0_4_0_warns_only_while_a_row_of_its_table_has_no_group() {
    on_one_node(async |node| {
        node.sql(
            "CREATE TABLE orders (id STRING PRIMARY KEY, customer STRING) WITH (PARTITIONS=2);
             CREATE TABLE paid (id STRING PRIMARY KEY, order_id STRING, amount INT) WITH (PARTITIONS=2);
             CREATE TABLE worth AS SELECT o.customer, SUM(amount) AS n
               FROM paid p LEFT JOIN orders o ON p.order_id = o.id GROUP BY o.customer",
        )
        .await;
        node.skip_null_group("worth").await;
        for (change, left_out) in [
            ("INSERT INTO paid VALUES ('p', 'o', 5), ('q', 'x', 1)", "2 records"),
            ("INSERT INTO paid VALUES ('q', 'x', 2)", "2 records"),
            ("INSERT INTO orders VALUES ('o', 'ana')", "1 record"),
            ("DELETE FROM paid WHERE id = 'q'", ""),
            ("REBUILD worth", ""),
        ] {
            node.sql(change).await;
            pass(Duration::from_secs(10)).await;
            let found = warnings(&node, "SELECT * FROM worth").await;
            let count = found.trim_start_matches("worth lacks records: ").split(" skipped, because a column").next();
            assert_eq!(count, Some(left_out), "{change}: {found}");
        }
        assert_eq!(node.rows("SELECT * FROM worth").await, [json!({"customer": "ana", "n": 5})]);
        assert_eq!(node.rows("SHOW QUERIES").await[0]["message"], json!(null));
    });
}

#[test]
fn the_placeholder_of_debezium_warns_the_queries_that_use_or_return_it() {
    on_one_node(async |node| {
        node.create_table("t", 1).await;
        node.write("t", &[("1", r#"{"after":{"city":"Faro","body":"__debezium_unavailable_value"}}"#, 1)]).await;
        node.sql(
            "CREATE TABLE typed (id INT PRIMARY KEY, after STRUCT<city STRING, body STRING>) WITH (KAFKA_TOPIC='t');
             CREATE TABLE cities AS SELECT after->city AS city, COUNT(*) AS n
               FROM t WHERE after IS NOT NULL GROUP BY city;
             CREATE TABLE found AS SELECT ROWKEY, after->city AS city FROM t WHERE after->body LIKE '%a'",
        )
        .await;
        for (sql, is_warned) in [
            ("SELECT ROWKEY FROM t WHERE after->body LIKE '%a'", true),
            ("SELECT id FROM typed WHERE after->body LIKE '%a'", true),
            ("SELECT MAX(after->body) FROM t", true),
            ("SELECT * FROM t", true),
            ("SELECT after FROM typed", true),
            ("SELECT * FROM found", true),
            ("SELECT after->city FROM t", false),
            ("SELECT after->city FROM typed ORDER BY 1", false),
            ("SELECT * FROM cities", false),
        ] {
            let found = warnings(&node, sql).await;
            assert_eq!(found.matches("REPLICA IDENTITY FULL").count(), usize::from(is_warned), "{sql}: {found}");
        }
    });
}

#[test]
fn an_order_and_a_join_warn_of_texts_among_numbers() {
    on_one_node(async |node| {
        for (topic, values) in
            [("a", ["12", "120", "7"]), ("b", [r#""012""#, "120", r#""7""#]), ("r", ["1", r#""NA""#, "2"])]
        {
            node.create_stream(topic, 1).await;
            for (index, value) in values.iter().enumerate() {
                node.write(topic, &[(&index.to_string(), &format!(r#"{{"v":{value}}}"#), 1)]).await;
            }
            node.sql(&format!("CREATE TABLE t{topic} WITH (KAFKA_TOPIC='{topic}')")).await;
        }
        node.sql("CREATE TABLE stored AS SELECT MAX(v) AS v FROM r").await;
        for (sql, example) in [
            ("SELECT v FROM r ORDER BY v DESC LIMIT 1", "NA"),
            ("SELECT MAX(v) FROM r", "NA"),
            ("SELECT MIN(v) FROM tr", "NA"),
            ("SELECT * FROM stored", "NA"),
            ("SELECT MAX_BY(ROWKEY, v) FROM r", "NA"),
            ("SELECT RANK() OVER (ORDER BY v) FROM r", "NA"),
            ("SELECT ARRAY_MAX(ARRAY_AGG(v)) FROM r", "NA"),
            ("SELECT ARRAY_SORT(ARRAY_AGG(v)) FROM r", "NA"),
            ("SELECT a.v FROM a JOIN b ON a.v = b.v", "012"),
            ("SELECT a.v FROM a WHERE v IN (SELECT v FROM b)", "012"),
            ("SELECT ta.v FROM ta JOIN tb ON ta.v = tb.v", "012"),
            ("SELECT a.v FROM a JOIN b WITHIN 1 HOUR ON a.v = b.v", "012"),
        ] {
            let found = warnings(&node, sql).await;
            assert!(found.contains("with a text among the numbers of") && found.contains(example), "{sql}: {found}");
        }
        for (sql, count) in [
            ("SELECT v FROM b ORDER BY v", 3),
            ("SELECT MAX(TRY_CAST(v AS DOUBLE)) FROM r", 1),
            ("SELECT v FROM r ORDER BY CAST(v AS STRING)", 3),
            ("SELECT a.v FROM a JOIN r ON a.v = r.v", 0),
            ("SELECT a.v FROM a JOIN b ON CAST(a.v AS BIGINT) = CAST(b.v AS BIGINT)", 3),
        ] {
            let lines = node.sql(sql).await;
            assert_eq!((rows_of(&lines).len(), warnings_of(&lines)), (count, vec![]), "{sql}");
        }
    });
}

#[test]
fn an_extreme_and_a_join_warn_of_intervals_whose_days_overlap_months() {
    on_one_node(async |node| {
        for (table, lengths, is_mixed, overlaps) in [
            ("mixed", ["1 month", "30 days", "40 days"], true, true),
            ("signs", ["1 month -25 days", "10 days", "1 day"], true, true),
            ("days", ["10 days", "30 days", "40 days"], false, true),
            ("months", ["1 month", "-29 days", "1 year 3 days"], false, false),
        ] {
            let [a, b, c] = lengths;
            node.sql(&format!("CREATE STREAM {table} (id INT, s STRING)")).await;
            node.sql(&format!("INSERT INTO {table} VALUES (1, '{a}'), (2, '{b}'), (3, '{c}')")).await;
            for (query, may_differ) in [
                ("SELECT id FROM t ORDER BY x", false),
                ("SELECT MAX_BY(id, x) FROM t", false),
                ("SELECT RANK() OVER (ORDER BY x) FROM t", false),
                ("SELECT MAX(x) FROM t", is_mixed),
                ("SELECT ARRAY_MAX(ARRAY_AGG(x)) FROM t", is_mixed),
                ("SELECT ARRAY_SORT(ARRAY_AGG(x)) FROM t", is_mixed),
                ("SELECT a.id FROM t a JOIN t b ON a.x = b.x", overlaps),
                ("SELECT a.id FROM t a JOIN t b WITHIN 1 HOUR ON a.x = b.x", overlaps),
                ("SELECT id FROM t WHERE x IN (SELECT x FROM t)", overlaps),
            ] {
                for (value, is_warned) in [("s::INTERVAL", may_differ), ("EXTRACT(EPOCH FROM s::INTERVAL)", false)] {
                    let sql = format!("WITH t AS (SELECT id, {value} AS x FROM {table}) {query}");
                    let found = warnings(&node, &sql).await;
                    assert_eq!(found.contains("not compared by its length"), is_warned, "{sql}: {found}");
                }
            }
        }
    });
}

#[test]
fn an_extreme_does_not_count_the_numbers_after_a_text_as_texts() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        let values = ["1", r#""NA""#, "2", "3", "4"].map(|value| format!(r#"{{"v":{value}}}"#));
        node.write("s", &values.each_ref().map(|value| ("k", value.as_str(), 1))).await;
        let found = warnings(&node, "SELECT MAX(v) FROM s").await;
        assert!(found.contains("1 record with a text") && !found.contains("records"), "{found}");
    });
}

#[test]
fn a_day_of_a_spreadsheet_gets_a_warning_unless_its_column_is_declared() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        node.write("s", &[("k", r#"{"day":46053}"#, 1)]).await;
        node.sql("CREATE STREAM declared (day DATE) WITH (KAFKA_TOPIC='s')").await;
        for (sql, is_warned) in [
            ("SELECT day FROM s WHERE day >= '2026-02-01'", true),
            ("SELECT CAST(day AS DATE) FROM s", true),
            ("SELECT CAST(CAST(day AS INT) - 25569 AS DATE) FROM s", false),
            ("SELECT day FROM declared WHERE day >= '2026-02-01'", false),
        ] {
            let found = warnings(&node, sql).await;
            let expected = "read as days since 1970, but looks like a day of a spreadsheet";
            assert_eq!(found.contains(expected), is_warned, "{sql}: {found}");
        }
    });
}
