//! Inner queries, ranks and `OVER` in queries that continue: the records that they write, and their rows after faults.

use std::collections::BTreeMap;

use levada_engine::StartPosition;
use levada_harness::{me, simulate};
use levada_history::Dice;
use levada_processors::ProcessorReset;
use levada_soak::quick_or_full;
use serde_json::{Value, json};

use super::{called, column, crash, current, results, run_for, seeds};
use crate::support::{Cluster, Node, on_one_node, rows_of, set_streams_memory, sql_request, warnings_of};

const SOURCES: &str = "CREATE STREAM s (id INT, g STRING, n INT) WITH (PARTITIONS=2);
    CREATE TABLE t (g STRING PRIMARY KEY, c STRING, m INT) WITH (PARTITIONS=3)";
const ONE_PARTITION: &str = "CREATE STREAM s (g STRING, n INT)";

/// Each with the kind of its result.
pub(crate) const QUERIES: [(&str, &str); 14] = [
    ("TABLE", "SELECT DISTINCT g, n FROM s"),
    ("TABLE", "SELECT DISTINCT c FROM t"),
    ("STREAM", "SELECT g, n FROM s WHERE n < 3 UNION ALL SELECT g, -id FROM s"),
    ("TABLE", "SELECT g, id, n, ROW_NUMBER() OVER (PARTITION BY g ORDER BY n DESC, id) AS r FROM s QUALIFY r <= 3"),
    ("TABLE", "SELECT * FROM (SELECT c, g, RANK() OVER (PARTITION BY c ORDER BY m) AS r FROM t) WHERE r <= 2"),
    ("TABLE", "SELECT g, SUM(id) AS total FROM s GROUP BY g ORDER BY total DESC, g LIMIT 4"),
    ("TABLE", "WITH a AS (SELECT g, COUNT(*) AS k FROM s GROUP BY g) SELECT k, COUNT(*) AS groups FROM a GROUP BY k"),
    ("TABLE", "SELECT id FROM s WHERE g IN (SELECT g FROM t WHERE m > 4)"),
    ("TABLE", "SELECT id FROM s WHERE n NOT IN (SELECT m FROM t WHERE c = 'x')"),
    ("TABLE", "SELECT g FROM s EXCEPT SELECT g FROM t"),
    ("TABLE", "SELECT c, SUM(m) AS total FROM t GROUP BY ROLLUP (c)"),
    ("TABLE", "SELECT s.id, a.most FROM s JOIN (SELECT g, MAX(n) AS most FROM s GROUP BY g) a ON s.g = a.g AND n = most"),
    (
        "TABLE",
        "SELECT a.g, a.start, k, total
         FROM (SELECT g, WINDOWSTART AS start, COUNT(*) AS k FROM s WINDOW TUMBLING (SIZE 1 SECOND) GROUP BY g) a
         JOIN (SELECT WINDOWSTART AS start, SUM(n) AS total FROM s WINDOW TUMBLING (SIZE 1 SECOND)) b ON a.start = b.start",
    ),
    (
        "STREAM",
        "SELECT id, LAG(n, 2) OVER w AS earlier, MEDIAN(n) OVER (w ROWS 40 PRECEDING) AS usual FROM s
         WINDOW w AS (PARTITION BY g ORDER BY ROWTIME GRACE PERIOD 1 SECOND) QUALIFY id >= 0",
    ),
];

/// The rows as sorted strings, without the bounds that `*` adds to a table with windows.
fn sorted(rows: impl IntoIterator<Item = Value>) -> Vec<String> {
    let mut texts = Vec::new();
    for mut row in rows {
        row.as_object_mut().expect("a row").retain(|name, _| !name.starts_with("WINDOW"));
        texts.push(row.to_string());
    }
    texts.sort();
    texts
}

async fn write_rows(node: &Node, rows: &[(&str, i64, i64)]) {
    for (group, n, time) in rows {
        node.write("s", &[("k", &json!({"g": group, "n": n}).to_string(), *time)]).await;
    }
}

async fn reset(node: &Node, query: &str) {
    let reset = ProcessorReset { start: StartPosition::Earliest, dry_run: false };
    node.processors.reset_processor(&me(), &called(query), reset).await.expect("it is paused");
}

/// Records with the ids from `first` on, a little out of order, and changes of the table.
async fn write_wave(node: &Node, dice: &mut Dice, first: i64) {
    let records: Vec<_> = (first..first + 100)
        .map(|id| {
            let number = dice.below(10);
            let n = if dice.falls(10) { None } else { Some(number) };
            let value = json!({"id": id, "g": format!("g{}", dice.below(30)), "n": n});
            (id.to_string(), value.to_string(), 10_000 + (id ^ 3) * 50)
        })
        .collect();
    node.write("s", &records.iter().map(|(key, value, time)| (&**key, &**value, *time)).collect::<Vec<_>>()).await;
    for _ in 0..20 {
        let row = json!({"c": dice.pick(&["x", "y", "z"]), "m": dice.below(10)}).to_string();
        node.write("t", &[(&format!("g{}", dice.below(25)), if dice.falls(25) { "" } else { &row }, 1)]).await;
    }
}

#[test]
fn each_relation_has_the_rows_of_a_bounded_query_after_power_cuts_also_in_a_state_file() {
    // The odd seeds have state files.
    for seed in seeds(2).skip(quick_or_full(1, 0)) {
        simulate(seed, async {
            set_streams_memory(if seed % 2 == 0 { 1 << 30 } else { 128 << 10 });
            let cluster = Cluster::start(1).await;
            let mut dice = Dice::new(seed);
            let mut node = cluster.node(1);
            node.sql(SOURCES).await;
            for (index, (kind, query)) in QUERIES.iter().enumerate() {
                node.sql(&format!("CREATE {kind} q{index} AS {query}")).await;
            }
            for wave in 0..quick_or_full(2, 3) {
                write_wave(&node, &mut dice, wave * 100).await;
                run_for(dice.below(400), dice.below(200)).await;
                node = crash(&cluster).await;
            }
            // Stream time then passes the grace in each task.
            for key in ["a", "b", "c", "d", "e", "f"] {
                node.write("s", &[(key, &json!({"id": -1, "g": key, "n": 0}).to_string(), 100_000)]).await;
            }
            for (index, (_, query)) in QUERIES.iter().enumerate() {
                results(&node, &format!("q{index}")).await;
                let stored = node.sql(&format!("SELECT * FROM q{index}")).await;
                let once = node.rows(query).await;
                assert!(warnings_of(&stored).is_empty() && !once.is_empty(), "seed {seed}, {query}: {stored:?}");
                assert_eq!(sorted(rows_of(&stored)), sorted(once), "seed {seed}, {query}");
            }
        });
    }
}

#[test]
fn a_row_that_leaves_the_top_is_replaced_or_deleted() {
    on_one_node(async |node| {
        node.sql(
            "CREATE TABLE t (id STRING PRIMARY KEY, n INT);
             CREATE TABLE top AS SELECT id, n FROM t ORDER BY n DESC LIMIT 2",
        )
        .await;
        for (statement, expected) in [
            ("INSERT INTO t VALUES ('a', 1), ('b', 2)", json!({"1": "b", "2": "a"})),
            ("INSERT INTO t VALUES ('c', 3)", json!({"1": "c", "2": "b"})),
            ("DELETE FROM t WHERE id = 'c'", json!({"1": "b", "2": "a"})),
            ("DELETE FROM t WHERE id = 'b'", json!({"1": "a"})),
        ] {
            node.sql(statement).await;
            let rows = current(&results(&node, "top").await);
            let ids: BTreeMap<_, _> = rows.iter().map(|(key, row)| (key, &row["id"])).collect();
            assert_eq!(json!(ids), expected, "{statement}");
        }
    });
}

#[test]
fn a_number_with_and_without_quotes_is_one_partition_with_one_key_for_each_position() {
    on_one_node(async |node| {
        node.create_stream("raw", 1).await;
        node.sql("CREATE TABLE top AS SELECT n FROM raw QUALIFY ROW_NUMBER() OVER (PARTITION BY g ORDER BY n) <= 2")
            .await;
        for (group, n) in
            [(json!(7), 3), (json!("7"), 2), (json!(7), 1), (json!("7.0"), 4), (json!("null"), 5), (json!(null), 6)]
        {
            node.write("raw", &[("k", &json!({"g": group, "n": n}).to_string(), 1)]).await;
            results(&node, "top").await;
        }
        assert_eq!(node.rows("SELECT n FROM top ORDER BY n").await, [1, 2, 4, 5, 6].map(|n| json!({"n": n})));
    });
}

#[test]
fn the_newest_row_is_the_last_record_and_a_stream_gets_each_first_row_once() {
    on_one_node(async |node| {
        let rank =
            |order| format!("SELECT g, n FROM s QUALIFY ROW_NUMBER() OVER (PARTITION BY g ORDER BY {order}) = 1");
        let newest = rank("ROWTIME DESC");
        let first = rank("ROWTIME GRACE PERIOD 0 SECONDS");
        node.sql(&format!("{ONE_PARTITION}; CREATE TABLE newest AS {newest}; CREATE STREAM first AS {first}")).await;
        write_rows(&node, &[("a", 5, 10), ("a", 9, 20), ("b", 7, 20), ("a", 2, 20)]).await;
        let rows = current(&results(&node, "newest").await);
        assert_eq!(json!(rows), json!({"a": {"g": "a", "n": 2}, "b": {"g": "b", "n": 7}}));
        assert_eq!(sorted(rows.into_values()), sorted(node.rows(&newest).await));
        assert_eq!(column(&results(&node, "first").await, "n"), json!([5, 7]));
    });
}

#[test]
fn over_waits_for_the_grace_and_a_row_is_late_only_behind_its_own_partition() {
    on_one_node(async |node| {
        node.create_stream("late", 1).await;
        node.sql(&format!(
            "{ONE_PARTITION}; CREATE STREAM sums WITH (LATE_TOPIC='late') AS
             SELECT SUM(n) OVER (PARTITION BY g ORDER BY ROWTIME ROWS UNBOUNDED PRECEDING GRACE PERIOD 100 MILLISECONDS) AS total FROM s"
        ))
        .await;
        write_rows(&node, &[("a", 1, 1_050), ("a", 10, 1_000)]).await;
        assert_eq!(results(&node, "sums").await, []);
        write_rows(&node, &[("a", 100, 2_000), ("b", 5, 500), ("a", 1_000, 1_020)]).await;
        assert_eq!(column(&results(&node, "sums").await, "total"), json!([10, 11, 5]));
        assert_eq!(column(&results(&node, "late").await, "n"), json!([1_000]));
        let lines = node.sql("SELECT * FROM sums").await;
        assert!(warnings_of(&lines).concat().contains("sums lacks records: 1 record late"), "{lines:?}");
    });
}

#[test]
fn a_push_query_gives_the_current_top_and_then_its_changes() {
    on_one_node(async |node| {
        node.sql(ONE_PARTITION).await;
        write_rows(&node, &[("a", 5, 1), ("b", 3, 2), ("a", 1, 3)]).await;
        let best = "SELECT g, SUM(n) AS total FROM s GROUP BY g ORDER BY total DESC LIMIT 1 EMIT CHANGES";
        let mut lines = node.subscribe(&me(), sql_request(best)).await;
        assert_eq!(rows_of(&lines.until("caught_up").await), [json!({"g": "a", "total": 6})]);
        write_rows(&node, &[("b", 1, 4)]).await;
        assert_eq!(lines.lines_within(1_000).await, [] as [Value; 0]);
        write_rows(&node, &[("b", 3, 5)]).await;
        assert_eq!(rows_of(&lines.lines_within(1_000).await), [json!({"g": "b", "total": 7})]);
    });
}

#[test]
fn a_stream_looks_up_the_keys_of_a_table_and_a_table_follows_them() {
    on_one_node(async |node| {
        let query = "SELECT n FROM s WHERE g IN (SELECT g FROM t)";
        node.sql(&format!(
            "{ONE_PARTITION}; CREATE TABLE t (g STRING PRIMARY KEY, m INT); INSERT INTO t VALUES ('a', 0);
             CREATE STREAM looked_up AS {query}; CREATE TABLE followed AS {query}"
        ))
        .await;
        write_rows(&node, &[("a", 1, 1), ("b", 2, 2)]).await;
        assert_eq!(
            node.rows("SELECT n FROM looked_up UNION ALL SELECT n FROM followed").await,
            vec![json!({"n": 1}); 2]
        );
        node.sql("INSERT INTO t VALUES ('b', 0); DELETE FROM t WHERE g = 'a'").await;
        assert_eq!(node.rows("SELECT n FROM looked_up").await, [json!({"n": 1})]);
        assert_eq!(node.rows("SELECT n FROM followed").await, [json!({"n": 2})]);
    });
}

#[test]
fn a_bad_record_goes_to_the_dead_letters_of_its_own_side() {
    on_one_node(async |node| {
        node.sql(&format!("{SOURCES}; CREATE TABLE q AS SELECT id FROM s WHERE n IN (SELECT m FROM t)")).await;
        node.write("s", &[("k", "#{", 1)]).await;
        results(&node, "q").await;
        assert_eq!(results(&node, "s.dead-letter").await.len(), 1);
    });
}

#[test]
fn a_last_stage_without_state_begins_again_after_a_reset() {
    on_one_node(async |node| {
        node.sql(&format!("{ONE_PARTITION}; CREATE TABLE q AS SELECT g, SUM(n) AS n FROM s GROUP BY ROLLUP (g)")).await;
        write_rows(&node, &[("a", 1, 1), ("b", 2, 2)]).await;
        let totals = async || node.rows("SELECT n FROM q ORDER BY n").await;
        assert_eq!(totals().await, [1, 2, 3].map(|n| json!({"n": n})));
        node.sql("PAUSE q").await;
        write_rows(&node, &[("a", 10, 3)]).await;
        reset(&node, "q").await;
        node.sql("RESUME q").await;
        assert_eq!(totals().await, [2, 11, 13].map(|n| json!({"n": n})));
    });
}

#[test]
fn a_new_text_after_a_reset_warns_of_the_rows_that_the_topic_keeps() {
    on_one_node(async |node| {
        let top = |limit| format!("CREATE OR REPLACE TABLE top AS SELECT g, n FROM s ORDER BY n LIMIT {limit}");
        node.sql(&format!("{ONE_PARTITION}; {}", top(2))).await;
        write_rows(&node, &[("a", 1, 1), ("b", 2, 2)]).await;
        results(&node, "top").await;
        assert!(!warnings_of(&node.sql(&top(2)).await).concat().contains("old keys"));
        node.sql("PAUSE top").await;
        reset(&node, "top").await;
        let lines = node.sql(&top(1)).await;
        assert!(warnings_of(&lines).concat().contains("old keys"), "{lines:?}");
    });
}
