//! How long a result says that it lacks records, and at which nodes. Not here: each way to read it (the tests of the
//! program).

use std::time::Duration;

use levada_engine::{StartPosition, Watermarks};
use levada_harness::{eventually, me, name, p, pass, simulate};
use levada_model::{GroupName, Offset};
use levada_processors::ProcessorReset;

use super::{at_rest, called, info, results, total};
use crate::support::{Cluster, Node, on_one_node, sql_request, warnings_of};

const STREAM: &str = "CREATE STREAM s (g STRING, n INT) WITH (PARTITIONS=3)";
const GOOD: &str = r#"{"g":"a","n":1}"#;
const WINDOWS: &str =
    "AS SELECT g, COUNT(*) AS n FROM s WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 0 SECONDS) GROUP BY g";

async fn warnings(node: &Node, sql: &str) -> String {
    warnings_of(&node.sql(sql).await).join("\n")
}

async fn message(node: &Node, query: &str) -> String {
    let rows = node.rows("SHOW QUERIES").await;
    rows.iter().find(|row| row["name"] == query).expect(query)["message"].as_str().unwrap_or_default().to_owned()
}

/// Stores a late record, one without a group, and one that is no JSON. Each kind of task then has one cause.
async fn write_bad_records(node: &Node) {
    node.skip_null_group("w").await;
    node.write("s", &[("k", GOOD, 40_000_000)]).await;
    results(node, "w").await;
    at_rest(node, "w").await;
    node.write("s", &[("k", GOOD, 2_637_160), ("k", r#"{"n":1}"#, 40_000_001), ("k", "#{", 40_000_002)]).await;
    results(node, "w").await;
}

async fn assert_names_bad_records(node: Node) {
    let of_windows = results(&node, "w").await;
    let of_copy = results(&node, "copy").await;
    assert_eq!((of_windows.len(), of_copy.len()), (1, 3));
    let causes = [
        "1 record late for a window: raise GRACE PERIOD",
        "its time is 10 h 23 min before",
        "1 record skipped, because a column of GROUP BY is NULL",
        "1 record failed, and went to the dead letters in s.dead-letter",
    ];
    for text in [warnings(&node, "SELECT * FROM w").await, message(&node, "w").await] {
        causes.iter().for_each(|cause| assert_eq!(text.matches(cause).count(), 1, "{cause}: {text}"));
    }
    assert!(warnings(&node, "SELECT * FROM copy").await.starts_with("copy lacks records: 1 record failed"));
    assert_eq!(
        (total(&node, "copy", |counts| counts.errors).await, total(&node, "w", |counts| counts.skipped).await),
        (1, 1)
    );
}

#[test]
fn every_node_knows_the_omissions_after_failovers_and_after_a_restart_while_paused() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let sql = format!("{STREAM}; CREATE TABLE w {WINDOWS}; CREATE STREAM copy AS SELECT n FROM s");
        cluster.node(1).sql(&sql).await;
        write_bad_records(&cluster.node(1)).await;
        for killed in 1..=3 {
            cluster.kill(killed);
            for node in cluster.running() {
                assert_names_bad_records(cluster.node(node)).await;
            }
            cluster.restart(killed).await;
            cluster.in_sync().await;
        }
        cluster.node(1).sql("PAUSE w; PAUSE copy").await;
        (1..=3).for_each(|node| cluster.power_cut(node));
        for started in [1, 2, 3].map(|node| cluster.launch(node)) {
            started.await.expect("no panic").expect("it starts");
        }
        cluster.in_sync().await;
        at_rest(&cluster.node(2), "w").await;
        assert_names_bad_records(cluster.node(2)).await;
    });
}

#[test]
fn a_push_query_warns_once_when_a_record_comes_late_although_no_row_changes() {
    on_one_node(async |node| {
        node.sql(&format!("{STREAM}; CREATE TABLE w {WINDOWS}")).await;
        node.write("s", &[("k", GOOD, 600_000)]).await;
        let mut push = node.subscribe(&me(), sql_request("SELECT * FROM w EMIT CHANGES")).await;
        assert_eq!(warnings_of(&push.lines_within(10_000).await), [""; 0]);
        for expected in [1, 0] {
            node.write("s", &[("k", GOOD, 1)]).await;
            let lines = push.lines_within(10_000).await;
            assert_eq!((lines.len(), warnings_of(&lines).len()), (expected, expected), "{lines:?}");
        }
    });
}

#[test]
fn one_late_record_among_many_shows_also_after_a_replacement_and_until_a_reset() {
    on_one_node(async |node| {
        node.sql(&format!("{STREAM}; CREATE TABLE w {WINDOWS}")).await;
        node.write("s", &[("k", GOOD, 600_000); 200]).await;
        results(&node, "w").await;
        at_rest(&node, "w").await;
        node.write("s", &[("k", GOOD, 1)]).await;
        assert!(warnings(&node, "SELECT * FROM w").await.starts_with("w lacks records: 1 record late"));
        assert_eq!(info(&node, "w").await.warning(), None);
        assert!(message(&node, "w").await.starts_with("w lacks records: 1 record late"));

        node.sql(&format!("CREATE OR REPLACE TABLE w {}", WINDOWS.replace("0 SECONDS", "1 DAY"))).await;
        let earlier = "w lacks records: 1 record late before the last change of the query";
        assert_eq!(warnings(&node, "SELECT * FROM w").await.lines().last(), Some(earlier));
        node.write("s", &[("k", "{", 600_000)]).await;
        let both = warnings(&node, "SELECT * FROM w").await;
        assert!(both.contains("1 record failed") && both.ends_with(earlier), "{both}");

        node.sql("PAUSE w").await;
        let reset = ProcessorReset { start: StartPosition::Latest, dry_run: false };
        node.processors.reset_processor(&me(), &called("w"), reset).await.expect("it is paused");
        node.sql("RESUME w").await;
        let left = warnings(&node, "SELECT * FROM w").await + &message(&node, "w").await;
        assert!(left.contains("deleted or skipped") && !left.contains("1 record"), "{left}");
    });
}

#[test]
fn a_reset_of_a_query_without_state_counts_each_dead_letter_once() {
    on_one_node(async |node| {
        node.sql(&format!("{STREAM}; CREATE STREAM copy AS SELECT n FROM s")).await;
        node.write("s", &[("k", "{", 1)]).await;
        results(&node, "copy").await;
        node.sql("PAUSE copy").await;
        let reset = ProcessorReset { start: StartPosition::Earliest, dry_run: false };
        node.processors.reset_processor(&me(), &called("copy"), reset).await.expect("it is paused");
        node.sql("RESUME copy").await;
        assert!(warnings(&node, "SELECT * FROM copy").await.starts_with("copy lacks records: 1 record failed"));
        // The committed counts quote the record, and this call needs no permission to read it.
        let offsets = node.kafka_offsets(&me(), &GroupName::of_processor(&called("copy"))).await.unwrap();
        assert_eq!(offsets.committed.values().map(|offset| &*offset.metadata).collect::<Vec<_>>(), [""; 3]);
    });
}

#[test]
fn a_query_names_the_records_of_all_its_stages_and_all_queries_that_insert() {
    on_one_node(async |node| {
        node.sql(
            "CREATE TABLE t (k STRING PRIMARY KEY, g STRING); CREATE TABLE sizes AS SELECT g, COUNT(*) AS n FROM t GROUP BY g;
             CREATE STREAM a (n INT); CREATE STREAM b (n INT); CREATE STREAM ab AS SELECT n FROM a;
             INSERT INTO ab SELECT n FROM b",
        )
        .await;
        node.skip_null_group("sizes").await;
        node.write("t", &[("x", "{", 1), ("y", "{}", 1)]).await;
        for text in [warnings(&node, "SELECT * FROM sizes").await, message(&node, "sizes").await] {
            assert!(
                text.contains("1 record failed") && text.contains("GROUP BY is NULL") && !text.contains("__"),
                "{text}"
            );
        }
        node.write("b", &[("", "{", 1)]).await;
        assert!(warnings(&node, "SELECT * FROM ab").await.contains("offset 0 of b partition 0"));
    });
}

#[test]
fn skipped_and_lost_records_have_the_words_of_sql_and_a_tombstone_is_no_omission() {
    on_one_node(async |node| {
        node.sql("CREATE STREAM s (n INT); CREATE STREAM copy WITH (ON_ERROR='skip') AS SELECT n FROM s").await;
        node.write("s", &[("k", GOOD, 1), ("k", "", 1)]).await;
        assert_eq!(warnings(&node, "SELECT * FROM copy").await, "");
        node.sql("PAUSE copy").await;
        node.write("s", &[("k", GOOD, 1), ("k", "{", 1)]).await;
        node.truncate_topic(&me(), &name("s"), vec![(p(0), Offset(3))]).await.expect("it is truncated");
        node.sql("RESUME copy").await;
        let text = warnings(&node, "SELECT * FROM copy").await;
        for cause in ["1 record failed, and skipped by ON_ERROR", "1 record lost before the query could read them"] {
            assert!(text.contains(cause), "{cause}: {text}");
        }
    });
}

#[test]
fn a_result_says_that_a_value_gave_null_or_a_time_has_another_unit() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        node.write("s", &[("", r#"{"n":"7,5","t":1767225630}"#, 1)]).await;
        for (result, condition, cause) in [("a", "n > 1", "gave NULL"), ("b", "t > '2026-01-01 00:00:10'", "seconds")] {
            node.sql(&format!("CREATE STREAM {result} AS SELECT n FROM s WHERE {condition}")).await;
            let text = warnings(&node, &format!("SELECT * FROM {result}")).await;
            assert!(text.starts_with(&format!("{result} may be wrong: 1 record")) && text.contains(cause), "{text}");
        }
    });
}

#[test]
fn a_sum_over_the_updates_of_an_aggregate_warns_unless_it_reads_a_table() {
    on_one_node(async |node| {
        node.sql(&format!("{STREAM}; CREATE TABLE w {WINDOWS}; CREATE TABLE f {WINDOWS} EMIT FINAL")).await;
        node.sql(
            "CREATE STREAM updates (n INT) WITH (KAFKA_TOPIC='w'); CREATE STREAM finals (n INT) WITH (KAFKA_TOPIC='f')",
        )
        .await;
        assert!(warnings(&node, "SELECT SUM(n) FROM updates").await.contains("use EMIT FINAL"));
        let refusal = node.error("CREATE TABLE total AS SELECT COUNT(n) AS n FROM updates").await;
        assert!(format!("{refusal:?}").contains("use EMIT FINAL"), "{refusal:?}");
        for sql in ["SELECT SUM(n) FROM w", "SELECT SUM(n) FROM finals", "SELECT LATEST_BY_OFFSET(n) FROM updates"] {
            assert_eq!(warnings(&node, sql).await, "", "{sql}");
        }
    });
}

#[test]
fn the_message_of_a_query_says_once_why_its_tasks_wait() {
    simulate(1, async {
        let watermarks = Watermarks { warn_free_bytes: None, min_free_bytes: Some(2 << 30) };
        let cluster = Cluster::start_with(1, move |_, options| options.watermarks = watermarks).await;
        let node = cluster.node(1);
        node.sql(&format!("{STREAM}; CREATE TABLE w {WINDOWS}; PAUSE w")).await;
        node.write("s", &[("k", GOOD, 1)]).await;
        cluster.disk(1).set_free_bytes(1 << 30);
        pass(Duration::from_secs(2)).await;
        node.sql("RESUME w").await;
        pass(Duration::from_secs(2)).await;
        let waiting = info(&node, "w").await.tasks.remove(0).waiting.expect("the disk is critical");
        assert_eq!(message(&node, "w").await, waiting.reason);
        cluster.disk(1).heal();
        eventually("it continues", async || message(&node, "w").await.is_empty()).await;
    });
}
