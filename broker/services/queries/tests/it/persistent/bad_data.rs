//! Records that a query cannot use: each is counted once, and the warning names its cause.

use levada_harness::{create, eventually};
use levada_processors::ProcessorState;
use serde_json::json;

use super::{column, current, info, results, stored, total};
use crate::support::{Node, on_one_node};

async fn assert_warns(node: &Node, name: &str, parts: &[&str]) {
    let warning = info(node, name).await.warning().unwrap_or_default();
    parts.iter().for_each(|part| assert!(warning.contains(part), "{part:?} is not in {warning:?}"));
}

#[test]
fn a_wrong_type_and_a_tombstone_are_counted_and_named() {
    on_one_node(async |node| {
        node.sql(
            "CREATE STREAM s (g STRING, n INT, d INT);
             CREATE TABLE out AS SELECT g, SUM(n) AS total, SUM(10 / d) AS shares FROM s GROUP BY g",
        )
        .await;
        let values = [
            r#"{"g":"a","n":1,"d":5}"#,
            r#"{"g":"a","n":"many","d":5}"#,
            r#"{"g":"a","n":2,"d":0}"#,
            r#"{"n":4,"d":1}"#,
            "",
            "{broken",
        ];
        node.write("s", &values.map(|value| ("k", value, 1))).await;
        assert_eq!(current(&results(&node, "out").await)["a"], json!({ "g": "a", "total": 3, "shares": 4 }));
        let task = info(&node, "out").await.tasks.remove(0);
        assert_eq!((task.records_in, task.failed_expressions, task.skipped, task.errors), (6, 2, 1, 1));
        let causes = ["many", "offset 1 of s", "division by zero", "offset 2 of s", "tombstone"];
        assert_warns(&node, "out", &causes).await;
        assert_eq!(stored(&node, "s.dead-letter").await[0].value, Some(json!("{broken")));
    });
}

#[test]
fn each_row_of_an_aggregate_that_the_sink_refuses_is_a_dead_letter() {
    on_one_node(async |node| {
        create(&node, "out", 1, &[("cleanup.policy", json!("compact")), ("max.message.bytes", json!(100))]).await;
        node.sql(
            "CREATE STREAM s (g STRING);
             CREATE TABLE out WITH (KAFKA_TOPIC='out') AS SELECT g, COUNT(*) AS n FROM s GROUP BY g",
        )
        .await;
        let long = "x".repeat(100);
        let values = ["a", &long, "bc", &long].map(|group| json!({ "g": group }).to_string());
        node.write("s", &values.each_ref().map(|value| ("k", value.as_str(), 1))).await;
        assert_eq!(current(&results(&node, "out").await).into_keys().collect::<Vec<_>>(), ["a", "bc"]);
        let letters = stored(&node, "out.state-dead-letter").await;
        assert_eq!((letters[0].key_text(), column(&letters, "n")), (long, json!([1, 2])));
        assert_warns(&node, "out", &["the row of key"]).await;
    });
}

#[test]
fn the_table_of_a_join_is_read_twice_and_counted_once() {
    on_one_node(async |node| {
        node.sql("CREATE STREAM s (k STRING KEY, n INT); CREATE TABLE t (k STRING PRIMARY KEY, d INT) WITH (KAFKA_TOPIC='plain')").await;
        node.write("plain", &[("a", r#"{"d":0}"#, 1), ("b", "{broken", 1), ("c", r#"{"d":2}"#, 1)]).await;
        node.write("s", &[("c", r#"{"n":8}"#, 2), ("a", r#"{"n":8}"#, 2)]).await;
        node.sql("CREATE STREAM out AS SELECT n / d AS share FROM s JOIN t ON s.k = t.k").await;
        assert_eq!(column(&results(&node, "out").await, "share"), json!([4, null]));
        assert_eq!(stored(&node, "plain.dead-letter").await.len(), 1);
        assert_eq!(total(&node, "out", |task| task.errors).await, 1);
        assert_eq!(total(&node, "out", |task| task.failed_expressions).await, 1);
        assert_warns(&node, "out", &["division by zero", "offset 1 of s partition 0"]).await;
    });
}

#[test]
fn a_table_says_that_its_records_have_no_key() {
    on_one_node(async |node| {
        create(&node, "t", 1, &[]).await;
        node.write("t", &[("", r#"{"code":"A","n":1}"#, 1)]).await;
        node.sql(
            "CREATE TABLE t (code STRING PRIMARY KEY, n INT); CREATE TABLE out AS SELECT code, n FROM t WHERE n > 0",
        )
        .await;
        assert_eq!(results(&node, "out").await, []);
        assert_eq!(total(&node, "out", |task| task.skipped).await, 1);
        assert_warns(&node, "out", &["1 record skipped", "key"]).await;
    });
}

#[test]
fn a_record_that_cannot_be_decoded_is_skipped_or_stops_the_query_as_on_error_says() {
    on_one_node(async |node| {
        node.sql(
            "CREATE STREAM s (n INT);
             CREATE STREAM skips WITH (ON_ERROR='skip') AS SELECT n FROM s; CREATE STREAM stops WITH (ON_ERROR='pause') AS SELECT n FROM s",
        )
        .await;
        node.write("s", &[("", r#"{"n":1}"#, 1), ("", "{broken", 1), ("", r#"{"n":3}"#, 1)]).await;
        assert_eq!(column(&results(&node, "skips").await, "n"), json!([1, 3]));
        eventually("it stops at the record", async || {
            matches!(info(&node, "stops").await.state, ProcessorState::Failed { at: Some(at), .. } if at.offset.0 == 1)
        })
        .await;
        assert_eq!(column(&stored(&node, "stops").await, "n"), json!([1]));
    });
}
