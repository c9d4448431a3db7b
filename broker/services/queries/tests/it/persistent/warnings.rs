//! The codes of warnings, `ACCEPT WARNINGS`, and the decisions that follow from a code.

use std::time::Duration;

use levada_engine::{AlterTopic, StartPosition};
use levada_harness::{me, name, p, pass, simulate};
use levada_model::Offset;
use levada_processors::ProcessorReset;
use serde_json::{Value, json};

use super::{called, info, results, stored};
use crate::statements::permissions::principal;
use crate::support::{Cluster, Node, on_one_node, rows_of, sql_request, warnings_of};

const PIPELINE: &str = "CREATE STREAM trips (vehicle STRING, km INT);
    CREATE STREAM clean AS SELECT vehicle, km FROM trips;
    CREATE TABLE total AS SELECT vehicle, SUM(km) AS km FROM clean GROUP BY vehicle";
const GOOD: &str = r#"{"vehicle":"a","km":5}"#;
const BAD: &str = r#"{"vehicle":"a","km":"n/a"}"#;
const NONE: [&str; 0] = [];

async fn warning_lines(node: &Node, sql: &str) -> Vec<Value> {
    node.sql(sql).await.into_iter().filter(|line| line["type"] == "warning").collect()
}

async fn codes(node: &Node, result: &str) -> Vec<String> {
    let warnings = warning_lines(node, &format!("SELECT * FROM {result}")).await;
    warnings.iter().map(|line| line["code"].as_str().expect("a code").to_owned()).collect()
}

async fn start_with_bad_value(node: &Node) {
    node.sql(PIPELINE).await;
    node.write("trips", &[("k", GOOD, 1), ("k", BAD, 2)]).await;
    assert_eq!(codes(node, "total").await, ["null-value"]);
}

#[test]
fn an_acceptance_keeps_the_rows_and_ends_the_inherited_warnings_until_the_next_occurrence() {
    on_one_node(async |node| {
        start_with_bad_value(&node).await;
        let line = &warning_lines(&node, "SELECT * FROM total").await[0];
        assert_eq!((&line["result"], &line["acceptable"]), (&json!("total"), &json!(true)));
        assert!(line["last_at"].is_i64(), "{line}");

        assert_eq!(warnings_of(&node.sql("ACCEPT WARNINGS OF clean").await), NONE);
        node.write("trips", &[("k", GOOD, 3)]).await;
        assert_eq!(codes(&node, "clean").await, NONE);
        assert_eq!(codes(&node, "total").await, NONE);
        assert_eq!(info(&node, "clean").await.warning(), None);
        assert_eq!(node.rows("SELECT km FROM total").await, [json!({"km": 10})]);

        node.write("trips", &[("k", BAD, 4)]).await;
        let text = warnings_of(&node.sql("SELECT * FROM total").await).concat();
        assert!(text.contains("1 record gave NULL") && text.contains("offset 3 of trips"), "{text}");
    });
}

#[test]
fn an_acceptance_of_a_dependent_covers_neither_its_source_nor_another_way_from_that_source() {
    on_one_node(async |node| {
        start_with_bad_value(&node).await;
        node.sql(
            "CREATE TABLE after AS SELECT vehicle, km FROM total;
             CREATE STREAM around AS SELECT c.km AS km FROM clean c JOIN total t ON c.vehicle = t.vehicle",
        )
        .await;
        results(&node, "around").await;
        node.sql("ACCEPT WARNINGS OF total").await;
        for (result, warns) in [("total", false), ("after", false), ("clean", true), ("around", true)] {
            assert_eq!(codes(&node, result).await.contains(&"null-value".to_owned()), warns, "{result}");
        }
    });
}

#[test]
fn after_a_reset_the_same_record_warns_again() {
    on_one_node(async |node| {
        start_with_bad_value(&node).await;
        node.sql("ACCEPT WARNINGS OF clean; PAUSE clean").await;
        let reset = ProcessorReset { start: StartPosition::Earliest, dry_run: false };
        node.processors.reset_processor(&me(), &called("clean"), reset).await.expect("it is paused");
        node.sql("RESUME clean").await;
        assert_eq!(codes(&node, "clean").await, ["doubled-rows", "null-value"]);
        node.sql("ACCEPT WARNINGS OF clean").await;
        assert_eq!(codes(&node, "total").await, NONE);
    });
}

#[test]
fn an_inherited_flaw_can_be_accepted_and_warns_again_when_it_recurs() {
    on_one_node(async |node| {
        node.sql(PIPELINE).await;
        node.write("trips", &[("k", GOOD, 1)]).await;
        for limit in [1, 2] {
            results(&node, "total").await;
            node.sql(&format!("CREATE OR REPLACE STREAM clean AS SELECT vehicle, km FROM trips WHERE km > {limit}"))
                .await;
            assert_eq!(codes(&node, "total").await, ["mixed-definitions"]);
            node.sql("ACCEPT WARNINGS OF total").await;
            assert_eq!(codes(&node, "total").await, NONE);
            assert_eq!(codes(&node, "clean").await, ["mixed-definitions"]);
        }
    });
}

#[test]
fn a_warning_about_the_text_of_a_query_stays_and_the_response_has_it() {
    on_one_node(async |node| {
        node.sql(
            "CREATE STREAM trips (vehicle STRING); CREATE TABLE cars (id STRING PRIMARY KEY, region STRING);
             CREATE MATERIALIZED VIEW fleet WITH (REFRESH = '3 SECONDS') AS SELECT id, region FROM cars;
             CREATE STREAM joined AS SELECT f.region FROM trips t JOIN fleet f ON t.vehicle = f.id",
        )
        .await;
        let remaining = warning_lines(&node, "ACCEPT WARNINGS OF joined").await;
        assert_eq!(remaining.len(), 1, "{remaining:?}");
        assert_eq!((&remaining[0]["code"], &remaining[0]["acceptable"]), (&json!("doubtful-query"), &Value::Null));
        assert!(remaining[0]["detail"].to_string().contains("REFRESH"), "{remaining:?}");
    });
}

#[test]
fn a_view_warns_of_each_column_and_again_of_a_record_after_the_acceptance() {
    on_one_node(async |node| {
        node.sql(
            "CREATE STREAM s (temp1 INT, temp2 INT);
             CREATE MATERIALIZED VIEW v AS SELECT SUM(temp1) AS one, SUM(temp2) AS other FROM s",
        )
        .await;
        node.write("s", &[("k", r#"{"temp1":"n/a","temp2":"n/a"}"#, 1)]).await;
        assert_eq!(codes(&node, "v").await, ["null-value", "null-value"]);
        node.sql("ACCEPT WARNINGS OF v").await;
        node.write("s", &[("k", r#"{"temp1":1,"temp2":2}"#, 2)]).await;
        assert_eq!(codes(&node, "v").await, NONE);
        node.write("s", &[("k", r#"{"temp1":1,"temp2":"n/a"}"#, 3)]).await;
        assert_eq!(codes(&node, "v").await, ["null-value"]);
    });
}

#[test]
fn a_view_warns_of_a_new_bad_row_although_the_count_falls() {
    on_one_node(async |node| {
        node.sql(
            "CREATE TABLE t (id STRING PRIMARY KEY, km INT); CREATE MATERIALIZED VIEW v AS SELECT SUM(km) AS km FROM t",
        )
        .await;
        node.write("t", &[("a", BAD, 1), ("b", BAD, 2)]).await;
        assert_eq!(codes(&node, "v").await, ["null-value"]);
        node.sql("ACCEPT WARNINGS OF v").await;
        node.write("t", &[("a", GOOD, 3), ("b", GOOD, 4), ("c", BAD, 5)]).await;
        assert_eq!(codes(&node, "v").await, ["null-value"]);
    });
}

#[test]
fn accepted_errors_are_no_new_errors_for_a_rebuild() {
    on_one_node(async |node| {
        start_with_bad_value(&node).await;
        node.sql("ACCEPT WARNINGS OF clean").await;
        node.write("trips", &[("k", BAD, 3), ("k", GOOD, 4), ("k", GOOD, 5)]).await;
        assert_eq!(codes(&node, "total").await, ["null-value"]);
        node.sql("REBUILD clean ACCEPT REPEATS").await;
        super::rebuilds::until_ended(&node).await;
        assert!(warnings_of(&node.sql("SELECT * FROM clean").await).concat().contains("2 records gave NULL"));
    });
}

#[test]
fn a_new_subscriber_of_a_shared_query_gets_no_accepted_warning() {
    on_one_node(async |node| {
        start_with_bad_value(&node).await;
        let query = || sql_request("SELECT * FROM total EMIT CHANGES");
        let mut first = node.subscribe(&me(), query()).await;
        assert_eq!(warnings_of(&first.lines_within(2_000).await).len(), 1);
        node.sql("ACCEPT WARNINGS OF clean").await;
        let mut second = node.subscribe(&me(), query()).await;
        assert_eq!(warnings_of(&second.lines_within(2_000).await), NONE);
    });
}

#[test]
fn an_acceptance_needs_the_permission_to_alter_the_result() {
    on_one_node(async |node| {
        start_with_bad_value(&node).await;
        let accept = || sql_request("ACCEPT WARNINGS OF total");
        let reader = principal(&node, "reader", &["read topic total"]).await;
        let error = node.try_sql(&reader, accept()).await.expect_err("it may only read");
        assert!(error.to_string().contains("reader may not"), "{error}");
        let owner = principal(&node, "owner", &["alter topic total"]).await;
        node.try_sql(&owner, accept()).await.expect("it may alter the result");
        let lines = node.try_sql(&reader, sql_request("SELECT * FROM total")).await.expect("it may read");
        assert_eq!((rows_of(&lines).len(), warnings_of(&lines).len()), (1, 0));
    });
}

#[test]
fn warnings_have_their_codes_and_can_be_accepted_at_any_node() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        start_with_bad_value(&cluster.node(1)).await;
        cluster.node(1).sql("CREATE MATERIALIZED VIEW v AS SELECT SUM(km) AS km FROM trips").await;
        assert_eq!(codes(&cluster.node(2), "v").await, ["null-value"]);
        assert_eq!(codes(&cluster.node(2), "total").await, ["null-value"]);
        cluster.node(2).sql("ACCEPT WARNINGS OF total").await;
        cluster.kill(2);
        cluster.restart(2).await;
        cluster.in_sync().await;
        for node in 1..=3 {
            assert_eq!(codes(&cluster.node(node), "total").await, NONE);
        }
    });
}

#[test]
fn a_change_fails_if_its_inner_query_has_skipped_a_record() {
    on_one_node(async |node| {
        node.sql(
            "CREATE TABLE users (id INT PRIMARY KEY, total INT); INSERT INTO users VALUES (2, 200);
             CREATE STREAM orders (uid INT, amount INT, at TIMESTAMP) WITH (TIMESTAMP='at')",
        )
        .await;
        node.write("orders", &[("k", r#"{"uid":2,"amount":200,"at":"n/a"}"#, 1)]).await;
        for sql in [
            "DELETE FROM users u WHERE NOT EXISTS (SELECT 1 FROM orders o WHERE o.uid = u.id AND at > '2025-01-01')",
            "UPDATE users u SET total = (SELECT SUM(amount) FROM orders o WHERE o.uid = u.id AND at > '2025-01-01')",
        ] {
            let error = node.error(sql).await.to_string();
            assert!(error.contains("offset 0 of orders"), "{sql}: {error}");
            assert!(error.contains("list their keys in the statement"), "{sql}: {error}");
        }
        assert_eq!(node.rows("SELECT total FROM users").await, [json!({"total": 200})]);
    });
}

#[test]
fn the_words_in_a_bad_value_do_not_fail_a_change_of_another_row() {
    on_one_node(async |node| {
        node.sql("CREATE TABLE t (id STRING PRIMARY KEY, n INT)").await;
        node.write("t", &[("a", r#"{"n":"1 skipped, because module m"}"#, 1), ("b", r#"{"n":1}"#, 2)]).await;
        node.sql("UPDATE t SET n = 2 WHERE n = 1").await;
        assert_eq!(node.rows("SELECT n FROM t WHERE id = 'b'").await, [json!({"n": 2})]);
    });
}

#[test]
fn live_and_push_queries_warn_while_a_running_writer_makes_no_progress() {
    on_one_node(async |node| {
        node.sql("CREATE STREAM t (w STRING); CREATE TABLE r AS SELECT w, COUNT(*) AS c FROM t GROUP BY w").await;
        node.sql("INSERT INTO t VALUES ('a'); SELECT * FROM r").await;
        let mut live = node.subscribe(&me(), sql_request("LIVE SELECT c FROM r")).await;
        let mut push = node.subscribe(&me(), sql_request("SELECT w, c FROM r EMIT CHANGES")).await;
        pass(Duration::from_secs(20)).await;
        for lines in [live.lines_within(100).await, push.lines_within(100).await] {
            assert!(!json!(lines).to_string().contains("writer-behind"), "an idle writer is not behind: {lines:?}");
        }

        set_min_replicas(&node, "r", 2).await;
        node.sql("INSERT INTO t VALUES ('a')").await;
        pass(Duration::from_secs(15)).await;
        for lines in [live.lines_within(100).await, push.lines_within(100).await] {
            assert!(json!(lines).to_string().contains("writer-behind"), "{lines:?}");
        }

        set_min_replicas(&node, "r", 1).await;
        let lines = live.lines_within(30_000).await;
        let last = lines.iter().rfind(|line| line["type"] == "caught_up").expect("a version");
        assert_eq!((&last["warnings"], rows_of(&lines).pop()), (&json!([]), Some(json!({"c": 2}))));
    });
}

#[test]
fn a_live_query_warns_of_a_second_pause_that_follows_the_first_one_at_once() {
    on_one_node(async |node| {
        node.sql("CREATE STREAM t (w STRING); CREATE TABLE r AS SELECT w, COUNT(*) AS c FROM t GROUP BY w").await;
        let mut live = node.subscribe(&me(), sql_request("LIVE SELECT c FROM r")).await;
        for _ in 0..3 {
            node.sql("PAUSE r; INSERT INTO t VALUES ('a')").await;
            pass(Duration::from_secs(3)).await;
            let lines = live.lines_within(100).await;
            let last = lines.iter().rfind(|line| line["type"] == "caught_up").expect("a version");
            assert!(last.to_string().contains("writer-behind"), "{lines:?}");
            node.sql("RESUME r; SELECT * FROM r").await;
            pass(Duration::from_millis(100)).await;
        }
    });
}

#[test]
fn a_paused_query_warns_also_after_retention_has_removed_its_unread_records() {
    on_one_node(async |node| {
        node.sql(&format!("{PIPELINE}; PAUSE clean")).await;
        node.write("trips", &[("k", GOOD, 1)]).await;
        node.truncate_topic(&me(), &name("trips"), vec![(p(0), Offset(1))]).await.expect("it is truncated");
        assert_eq!(codes(&node, "total").await, ["writer-behind"]);
        node.sql("RESUME clean").await;
        assert_eq!(codes(&node, "total").await, ["lost"]);
    });
}

#[test]
fn the_warning_of_a_late_record_ends_with_its_window_except_for_a_total_that_has_read_it() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        node.sql(
            "CREATE STREAM s (k STRING);
             CREATE TABLE minutes AS SELECT k, COUNT(*) AS n FROM s
               WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 0 SECONDS, RETENTION 7 DAYS) GROUP BY k;
             CREATE TABLE total AS SELECT k, SUM(n) AS n FROM minutes GROUP BY k",
        )
        .await;
        let mut ends = Vec::new();
        for time in [1_000, 600_000, 2_000] {
            node.write("s", &[("k", r#"{"k":"a"}"#, time)]).await;
            results(&node, "total").await;
            ends.push(stored(&node, "minutes").await.len());
            pass(Duration::from_secs(10)).await;
        }
        assert_eq!(ends, [1, 2, 2]);
        assert_eq!(codes(&node, "minutes").await, ["late"]);
        node.truncate_topic(&me(), &name("minutes"), vec![(p(0), Offset(1))]).await.expect("it is truncated");
        assert_eq!(codes(&node, "minutes").await, NONE);
        assert_eq!(codes(&node, "total").await, ["late"]);
    });
}

/// Each vehicle reports 1, and after the source has got more partitions 2. The first partition has a long backlog.
async fn report_twice(node: &Node) {
    let padded = format!(r#"{{"odo":0,"padding":"{}"}}"#, "x".repeat(500_000));
    for _ in 0..20 {
        node.write("pings", &[("a", &padded, 1)]).await;
    }
    for odo in [1, 2] {
        for vehicle in ["a", "b", "c", "d", "e", "f", "g", "h"] {
            node.write("pings", &[(vehicle, &format!(r#"{{"odo":{odo}}}"#), odo * 1_000)]).await;
        }
        let growth = AlterTopic { partitions: Some(3), ..AlterTopic::default() };
        node.alter_topic(&me(), &name("pings"), growth).await.expect("it is altered");
    }
}

#[test]
fn the_last_value_of_a_key_is_right_or_warns_after_several_tasks_have_forwarded_a_backlog() {
    let last = "SELECT vehicle, LATEST_BY_OFFSET(odo) AS odo FROM moving GROUP BY vehicle";
    let mut wrong_runs = 0;
    for seed in 1..=2 {
        wrong_runs += simulate(seed, async {
            let node = Cluster::start(1).await.node(1);
            node.create_stream("pings", 1).await;
            node.sql(&format!(
                "CREATE STREAM pings (vehicle STRING KEY, odo INT);
                 CREATE STREAM moving AS SELECT vehicle, odo FROM pings;
                 CREATE TABLE last AS {last}; CREATE TABLE most AS {}; PAUSE moving",
                last.replace("LATEST_BY_OFFSET", "MAX")
            ))
            .await;
            report_twice(&node).await;
            node.sql("RESUME moving").await;
            assert_eq!(codes(&node, "most").await, NONE);
            let mut is_wrong = false;
            for reader in ["last".to_owned(), format!("({last}) q")] {
                is_wrong = node.rows(&format!("SELECT odo FROM {reader}")).await.contains(&json!({"odo": 1}));
                assert_eq!(codes(&node, &reader).await, if is_wrong { &["out-of-order"][..] } else { &[] }, "{reader}");
            }
            usize::from(is_wrong)
        });
    }
    assert!(wrong_runs > 0, "no seed has reordered the records");
}

#[test]
fn an_old_event_is_no_reordering_if_its_key_passes_through_one_task() {
    on_one_node(async |node| {
        node.create_stream("pings", 3).await;
        let last = "SELECT vehicle, LATEST_BY_OFFSET(odo) AS odo FROM moving GROUP BY vehicle";
        node.sql(&format!(
            "CREATE STREAM pings (vehicle STRING KEY, odo INT); CREATE STREAM moving AS SELECT vehicle, odo FROM pings;
             CREATE TABLE last AS {last}"
        ))
        .await;
        node.write("pings", &[("a", r#"{"odo":2}"#, 2_000), ("a", r#"{"odo":1}"#, 1_000)]).await;
        for reader in ["last".to_owned(), format!("({last}) q")] {
            assert_eq!(codes(&node, &reader).await, NONE, "{reader}");
        }
    });
}

async fn set_min_replicas(node: &Node, topic: &str, count: u32) {
    let config = [("min.insync.replicas".to_owned(), Some(json!(count)))].into();
    node.alter_topic(&me(), &name(topic), AlterTopic { config, ..AlterTopic::default() }).await.expect("it is altered");
}

#[test]
fn an_acceptance_survives_more_partitions() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        node.sql(
            "CREATE STREAM s (k STRING KEY, km INT); CREATE TABLE sums AS SELECT k, SUM(km) AS km FROM s GROUP BY k",
        )
        .await;
        node.write("s", &[("k", GOOD, 1), ("k", BAD, 2)]).await;
        assert_eq!(codes(&node, "sums").await, ["null-value"]);
        node.sql("ACCEPT WARNINGS OF sums").await;
        let wider = AlterTopic { partitions: Some(3), ..AlterTopic::default() };
        node.alter_topic(&me(), &name("s"), wider).await.expect("it grows");
        pass(Duration::from_secs(30)).await;
        node.write("s", &[("k", GOOD, 3)]).await;
        assert_eq!(codes(&node, "sums").await, NONE);
        node.write("s", &[("k", BAD, 4)]).await;
        assert_eq!(codes(&node, "sums").await, ["null-value"]);
    });
}
