//! Windows and joins over topics whose writers put sorted records out of order: no record is late, and windows still
//! close.

use levada_engine::StartPosition;
use levada_harness::{eventually, me, simulate};
use levada_processors::{ProcessorSpec, to_spec};
use serde_json::{Value, json};

use super::{at_rest, called, current, info, results, total};
use crate::support::{Cluster, Node, on_one_node, rows_of, sql_request, warnings_of};

const QUARTER_MS: i64 = 15 * 60_000;
const DAY_MS: i64 = 96 * QUARTER_MS;
const BY_PAGE: &str = "CREATE STREAM p AS SELECT * FROM x PARTITION BY page";
const DAYS: &str =
    "SELECT page, COUNT(*) AS n FROM p WINDOW TUMBLING (SIZE 1 DAY, GRACE PERIOD 0 SECONDS) GROUP BY page";

/// Stores records that are a quarter of an hour apart, with 17 keys and 3 pages.
async fn write_visits(node: &Node, topic: &str, numbers: impl Iterator<Item = i64>) {
    let texts: Vec<_> = numbers
        .map(|number| (format!("u{}", number % 17), json!({"page": format!("p{}", number % 3)}).to_string(), number))
        .collect();
    let records: Vec<_> = texts.iter().map(|(key, value, number)| (&**key, &**value, number * QUARTER_MS)).collect();
    for request in records.chunks(1_000) {
        node.write(topic, request).await;
    }
}

/// The sum of a column over the current rows of a processor's sink. No record may be late.
async fn counted(node: &Node, name: &str, column: &str) -> i64 {
    results(node, name).await;
    at_rest(node, name).await;
    assert_eq!(total(node, name, |task| task.dropped_late).await, 0, "{name}");
    assert_eq!(info(node, name).await.warning(), None, "{name}");
    current(&results(node, name).await).values().map(|row| row[column].as_i64().expect("a count")).sum()
}

fn spec(document: &Value) -> ProcessorSpec {
    to_spec(&serde_json::from_value(document.clone()).expect("a document"), document.to_string()).expect("it is valid")
}

/// Stores a processor that writes a new topic with its name.
async fn put(node: &Node, name: &str, source: &str, mut document: Value) {
    node.create_stream(name, 4).await;
    (document["sources"], document["sink"]) = (json!([{"topic": source}]), json!({"topic": name}));
    node.processors.put_processor(&me(), &called(name), spec(&document)).await.expect("it is stored");
}

fn count_by_day(emit: &str) -> Value {
    json!({"window": {"tumbling": {"size_ms": DAY_MS, "grace_ms": 0}}, "aggregate": {"count": {}}, "emit": emit})
}

#[test]
fn windows_count_a_sorted_history_after_each_kind_of_step() {
    for steps in [
        BY_PAGE,
        "CREATE STREAM p WITH (PARTITIONS=1) AS SELECT * FROM x",
        "CREATE STREAM q WITH (PARTITIONS=1) AS SELECT * FROM x; CREATE STREAM p AS SELECT * FROM q",
        "CREATE STREAM p (page STRING);
         INSERT INTO p SELECT page FROM x WHERE ROWPARTITION < 2; INSERT INTO p SELECT page FROM x WHERE ROWPARTITION >= 2",
        "CREATE STREAM p WITH (PARTITIONS=1) AS SELECT a.page AS page FROM x a JOIN x b WITHIN 1 SECOND ON a.ROWKEY = b.ROWKEY",
    ] {
        on_one_node(async |node| {
            node.create_stream("x", 4).await;
            write_visits(&node, "x", 0..960).await;
            node.sql(&format!("{steps}; CREATE TABLE d AS {DAYS}; CREATE TABLE closed AS {DAYS} EMIT FINAL")).await;
            assert_eq!(counted(&node, "d", "n").await, 960, "{steps}");
            assert_eq!(counted(&node, "closed", "n").await, 864, "the last day is open: {steps}");
        });
    }
}

#[test]
fn the_stream_of_a_terminated_query_stays_mixed() {
    on_one_node(async |node| {
        node.create_stream("x", 4).await;
        write_visits(&node, "x", 0..960).await;
        node.sql("CREATE STREAM p WITH (KAFKA_TOPIC='pages', PARTITIONS=1) AS SELECT * FROM x").await;
        results(&node, "pages").await;
        node.sql(&format!("TERMINATE p; CREATE TABLE d AS {DAYS}")).await;
        assert_eq!(counted(&node, "d", "n").await, 960);
    });
}

#[test]
fn a_long_history_is_surveyed_and_counted() {
    on_one_node(async |node| {
        node.create_stream("x", 4).await;
        write_visits(&node, "x", 0..10_560).await;
        node.sql(&format!("{BY_PAGE}; CREATE TABLE d AS {DAYS} EMIT FINAL")).await;
        assert_eq!(counted(&node, "d", "n").await, 10_464);
    });
}

#[test]
fn in_a_cluster_queries_and_processors_count_a_history_and_new_records() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let node = cluster.node(2);
        node.create_stream("x", 4).await;
        write_visits(&node, "x", 0..480).await;
        node.sql(&format!("{BY_PAGE}; CREATE TABLE d AS {DAYS}")).await;
        put(&node, "plain", "p", count_by_day("final")).await;
        assert_eq!(counted(&node, "d", "n").await, 480);
        write_visits(&node, "x", 480..960).await;
        assert_eq!(counted(&node, "d", "n").await, 960);
        assert_eq!(counted(&node, "plain", "value").await, 864);
    });
}

#[test]
fn a_processor_that_read_its_source_directly_holds_time_for_a_new_writer() {
    on_one_node(async |node| {
        node.create_stream("x", 4).await;
        write_visits(&node, "x", 0..960).await;
        node.create_stream("p", 4).await;
        put(&node, "d", "p", count_by_day("changes")).await;
        at_rest(&node, "d").await;
        let rekey =
            json!({"sources": [{"topic": "x"}], "steps": [{"rekey": {"json": "/page"}}], "sink": {"topic": "p"}});
        node.processors.put_processor(&me(), &called("p"), spec(&rekey)).await.expect("it is stored");
        assert_eq!(counted(&node, "d", "value").await, 960);
    });
}

#[test]
fn a_paused_writer_keeps_the_windows_open_and_is_named() {
    on_one_node(async |node| {
        for topic in ["x", "y"] {
            node.create_stream(topic, 1).await;
        }
        node.sql(
            r#"CREATE STREAM p; INSERT INTO p SELECT * FROM x; INSERT INTO p SELECT * FROM y; PAUSE "p.insert-2""#,
        )
        .await;
        put(
            &node,
            "d",
            "p",
            json!({"group_by": {"json": []}, "window": {"tumbling": {"size_ms": DAY_MS, "grace_ms": 0}}, "aggregate": {"count": {}}}),
        )
        .await;
        write_visits(&node, "x", (0..960).step_by(2)).await;
        write_visits(&node, "y", (1..960).step_by(2)).await;
        eventually("the status names the writer", async || {
            let mut waiting = info(&node, "d").await.tasks.into_iter().filter_map(|task| task.waiting);
            waiting.any(|wait| wait.reason.contains("p.insert-2 is paused") && wait.reason.contains("stay open"))
        })
        .await;
        node.sql(r#"RESUME "p.insert-2""#).await;
        assert_eq!(counted(&node, "d", "value").await, 960);
    });
}

#[test]
fn a_record_that_comes_after_its_window_has_closed_is_still_late() {
    on_one_node(async |node| {
        node.create_stream("x", 4).await;
        write_visits(&node, "x", 0..960).await;
        node.sql(&format!("{BY_PAGE}; CREATE TABLE d AS {DAYS}")).await;
        counted(&node, "d", "n").await;
        write_visits(&node, "x", 0..1).await;
        results(&node, "d").await;
        assert_eq!(total(&node, "d", |task| task.dropped_late).await, 1);
    });
}

#[test]
fn push_queries_and_dry_runs_count_a_history_and_new_records() {
    on_one_node(async |node| {
        node.create_stream("x", 4).await;
        write_visits(&node, "x", 0..480).await;
        node.sql(BY_PAGE).await;
        let request = sql_request(&format!("{DAYS} EMIT FINAL"));
        let mut push = node.subscribe(&me(), request).await;
        let mut lines = push.until("caught_up").await;
        assert_eq!(rows_of(&lines).len(), 12, "four days are closed");
        write_visits(&node, "x", 480..960).await;
        lines.extend(push.lines_within(5_000).await);
        assert_eq!(warnings_of(&lines), [""; 0]);
        assert_eq!(rows_of(&lines).iter().filter_map(|row| row["n"].as_i64()).collect::<Vec<_>>(), [32; 27]);

        node.create_stream("out", 1).await;
        let mut document = count_by_day("final");
        (document["sources"], document["sink"]) = (json!([{"topic": "p"}]), json!({"topic": "out"}));
        let who = me();
        let tried =
            node.processors.dry_run_processor(&who, spec(&document), StartPosition::Earliest, 4_000, None, None);
        let tried = tried.await.expect("it runs");
        assert_eq!((tried.rows.len(), tried.warning), (27, None));
    });
}

#[test]
fn the_rows_of_an_outer_join_are_not_late_although_they_wait_for_a_partner() {
    const HOURS: &str = "SELECT COUNT(*) AS n FROM x LEFT JOIN y WITHIN 3 HOURS GRACE PERIOD 1 MINUTE ON x.id = y.id
                         WINDOW TUMBLING (SIZE 1 HOUR, GRACE PERIOD 0 SECONDS) EMIT FINAL";
    on_one_node(async |node| {
        node.sql(&format!("CREATE STREAM x (id INT); CREATE STREAM y (id INT); CREATE TABLE d AS {HOURS}")).await;
        let mut push = node.subscribe(&me(), sql_request(HOURS)).await;
        let mut lines = Vec::new();
        for hour in 0..8 {
            let [matched, alone] = [2 * hour, 2 * hour + 1].map(|id| json!({"id": id}).to_string());
            node.write("y", &[("", &matched, 4 * hour * QUARTER_MS)]).await;
            node.write("x", &[("", &matched, 4 * hour * QUARTER_MS), ("", &alone, (4 * hour + 1) * QUARTER_MS)]).await;
            lines.extend(push.lines_within(4_000).await);
        }
        assert_eq!(counted(&node, "d", "n").await, 8, "four hours are complete");
        assert_eq!((rows_of(&lines), warnings_of(&lines)), (vec![json!({"n": 2}); 4], vec![]));
    });
}
