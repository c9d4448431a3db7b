//! What a fleet sends: records in any order, from wrong clocks, after outages and without a group.

use levada_harness::{simulate, simulate_within};
use serde_json::json;

use super::*;
use crate::support::{on_one_node, rows_of, warnings_of};

const MINUTE_MS: i64 = 60_000;
const DAY_MS: i64 = 24 * 60 * MINUTE_MS;
const PINGS: &str = "CREATE STREAM pings (van STRING, at BIGINT) WITH (TIMESTAMP='at', PARTITIONS=2)";

fn by_minute(grace: &str) -> String {
    format!(
        "SELECT van, WINDOWSTART AS w, COUNT(*) AS n FROM pings WINDOW TUMBLING (SIZE 1 MINUTE{grace}) GROUP BY van"
    )
}

async fn ping(node: &Node, van: Option<&str>, at: i64) {
    node.write("pings", &[(van.unwrap_or(""), &json!({"van": van, "at": at}).to_string(), node.now().0)]).await;
}

/// Checks that the table `counts` has the rows of the one-time query, and no warning.
async fn assert_complete(node: &Node) {
    let lines = node.sql("SELECT van, w, n FROM counts ORDER BY van, w").await;
    let expected = node.rows(&format!("{} ORDER BY van, w", by_minute(""))).await;
    assert_eq!((rows_of(&lines), warnings_of(&lines)), (expected, vec![]));
}

async fn pass_hours(hours: u32) {
    for _ in 0..hours * 12 {
        tokio::time::advance(Duration::from_mins(5)).await;
        pass(Duration::from_millis(500)).await;
    }
}

#[test]
fn a_window_without_grace_counts_a_reversed_week_and_the_null_group_also_after_a_crash() {
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        let mut node = cluster.node(1);
        node.sql(&format!("{PINGS}; CREATE TABLE counts AS {}", by_minute(""))).await;
        let now = node.now().0;
        for _ in 0..2 {
            for day in 0..7 {
                for van in [Some("a"), Some("null"), None] {
                    ping(&node, van, now - day * DAY_MS).await;
                }
                at_rest(&node, "counts").await;
            }
            assert_complete(&node).await;
            node = crash(&cluster).await;
        }
        assert_eq!(node.rows("SELECT n FROM counts WHERE van IS NULL").await, vec![json!({"n": 2}); 7]);
    });
}

#[test]
fn only_a_day_of_running_makes_a_record_late_and_a_rebuild_includes_it() {
    simulate_within(1, Duration::from_hours(100), async {
        let cluster = Cluster::start(1).await;
        let node = cluster.node(1);
        node.sql(&format!("{PINGS}; CREATE TABLE counts AS {}", by_minute(""))).await;
        let now = node.now().0;
        ping(&node, Some("a"), now).await;
        results(&node, "counts").await;
        node.sql("PAUSE counts").await;
        tokio::time::advance(Duration::from_hours(48)).await;
        node.sql("RESUME counts").await;
        pass_hours(23).await;
        ping(&node, Some("a"), now - 5 * MINUTE_MS).await;
        assert_complete(&node).await;
        pass_hours(3).await;
        ping(&node, Some("a"), now - 5 * MINUTE_MS).await;
        assert!(node.sql("SELECT * FROM counts").await.iter().any(|line| line["code"] == "late"));
        node.sql("REBUILD counts").await;
        assert_complete(&node).await;
    });
}

#[test]
fn a_fast_clock_makes_no_record_late_and_counts_in_its_own_window() {
    on_one_node(async |node| {
        node.sql(&format!("{PINGS}; CREATE TABLE counts AS {}", by_minute(", GRACE PERIOD 10 SECONDS"))).await;
        for ahead_ms in [10 * MINUTE_MS, 0, 0] {
            ping(&node, Some("a"), node.now().0 + ahead_ms).await;
            assert_complete(&node).await;
        }
        node.sql("REBUILD counts").await;
        assert_complete(&node).await;
    });
}

#[test]
fn a_result_that_waits_must_state_its_grace_period() {
    on_one_node(async |node| {
        node.sql(&format!("{PINGS}; CREATE STREAM orders (van STRING)")).await;
        for statement in [
            format!("CREATE TABLE r AS {} EMIT FINAL", by_minute("")),
            "CREATE STREAM r AS SELECT COUNT(*) AS n FROM TUMBLE(pings, ROWTIME, INTERVAL '1' MINUTE) GROUP BY window_start".to_owned(),
            "CREATE STREAM r AS SELECT LAG(at) OVER (ORDER BY ROWTIME) AS earlier FROM pings".to_owned(),
            "CREATE STREAM r AS SELECT at FROM orders o LEFT JOIN pings p WITHIN 1 HOUR ON o.van = p.van".to_owned(),
        ] {
            let error = node.error(&statement).await.to_string();
            assert!(error.contains("GRACE PERIOD 1 MINUTE"), "{statement}: {error}");
        }
    });
}

#[test]
fn a_quiet_key_gets_its_final_row() {
    on_one_node(async |node| {
        let query = by_minute(", GRACE PERIOD 0 SECONDS");
        node.sql(&format!("{PINGS}; CREATE TABLE counts AS {query} EMIT FINAL")).await;
        let now = node.now().0;
        // These keys have different partitions.
        ping(&node, Some("a"), now - 10 * MINUTE_MS).await;
        ping(&node, Some("d"), now).await;
        eventually("the row is final", async || column(&stored(&node, "counts").await, "n") == json!([1])).await;
    });
}

#[test]
fn a_stored_count_of_nothing_is_zero() {
    on_one_node(async |node| {
        node.sql(
            "CREATE TABLE t (id INT PRIMARY KEY, v INT); CREATE TABLE c AS SELECT COUNT(*) AS n, SUM(v) AS s FROM t",
        )
        .await;
        for change in ["SELECT 1", "INSERT INTO t VALUES (1, 5); DELETE FROM t WHERE id = 1"] {
            node.sql(change).await;
            assert_eq!(node.rows("SELECT n, s FROM c").await, [json!({"n": 0, "s": null})], "{change}");
        }
    });
}

#[test]
fn a_list_that_is_too_long_costs_the_count_no_record() {
    on_one_node(async |node| {
        node.sql("CREATE STREAM s (v STRING); CREATE TABLE c AS SELECT COUNT(*) AS n, ARRAY_AGG(v) AS list FROM s")
            .await;
        let value = json!({"v": "x".repeat(300_000)}).to_string();
        for _ in 0..5 {
            node.write("s", &[("", &value, 1)]).await;
        }
        let lines = node.sql("SELECT n, list FROM c").await;
        assert_eq!(rows_of(&lines), [json!({"n": 5, "list": null})]);
        assert!(lines.iter().any(|line| line["code"] == "list-too-long"), "{lines:?}");
    });
}
