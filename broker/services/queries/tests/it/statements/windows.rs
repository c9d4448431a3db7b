//! `TUMBLE`, `HOP` and `SESSION` as functions, against windows that the test computes itself.

use std::collections::BTreeMap;

use super::spellings::{sorted, sorted_values};
use super::*;
use crate::support::{on_one_node, warnings_of};

/// A key, a number, and two times. The stream's own time is the first.
const ROWS: [(&str, i64, i64, i64); 9] = [
    ("a", 1, 100_000, 500_000),
    ("b", 2, 101_000, 512_000),
    ("a", 3, 109_999, 509_999),
    ("a", 4, 110_000, 503_000),
    ("b", 5, 111_000, 531_000),
    ("b", 6, 114_000, 531_000),
    ("a", 7, 131_000, 520_000),
    ("b", 7, 131_500, 547_000),
    ("c", 9, 900_000, 990_000),
];

async fn load(node: &Node) {
    node.create_stream("s", 1).await;
    node.sql("CREATE STREAM s (k STRING, n INT, at TIMESTAMP, other TIMESTAMP) WITH (TIMESTAMP='at')").await;
    node.sql("CREATE STREAM raw WITH (KAFKA_TOPIC='s'); CREATE VIEW v AS SELECT * FROM s WHERE n > 0").await;
    node.sql("CREATE TABLE t (k STRING PRIMARY KEY, n INT PRIMARY KEY, at TIMESTAMP, other TIMESTAMP)").await;
    for (k, n, at, other) in ROWS {
        let row = format!("VALUES ('{k}', {n}, FROM_UNIXTIME({at}), FROM_UNIXTIME({other}))");
        node.sql(&format!("INSERT INTO s {row}; INSERT INTO t {row}")).await;
    }
}

/// The start, the end, the key and the number of each row in each of its windows.
fn windowed(time: &str, [slide, size, offset]: [i64; 3]) -> Vec<(i64, i64, &'static str, i64)> {
    let rows = ROWS.iter().flat_map(|&(k, n, at, other)| {
        let time = if time == "at" { at } else { other };
        let starts = (time - size + 1..=time).filter(move |start| (start - offset) % slide == 0);
        starts.map(move |start| (start, start + size, k, n))
    });
    rows.collect()
}

fn sums(rows: &[(i64, i64, &str, i64)]) -> Vec<Value> {
    let mut sums = BTreeMap::new();
    for (start, end, k, n) in rows {
        *sums.entry((start, end, k)).or_insert(0) += n;
    }
    sums.into_iter()
        .map(|((start, end, k), n)| json!({"window_start": start, "window_end": end, "k": k, "n": n}))
        .collect()
}

/// Checks a query once, and as a persistent query of this kind.
async fn check(node: &Node, kind: &str, query: &str, columns: &str, expected: Vec<Value>) {
    let expected = sorted_values(expected);
    assert_eq!(sorted(node, query).await, expected, "{query}");
    node.sql(&format!("CREATE {kind} q AS {query}")).await;
    let stored = format!("SELECT {columns} FROM q");
    assert_eq!(sorted(node, &stored).await, expected, "stored: {query}");
    node.sql(&format!("DROP {kind} q DELETE TOPIC")).await;
}

#[test]
fn each_spelling_gives_each_row_its_windows_by_the_named_time() {
    on_one_node(async |node| {
        load(&node).await;
        let functions = [
            ("TABLE(TUMBLE(TABLE s, DESCRIPTOR(at), INTERVAL '10' SECOND))", "at", [10_000, 10_000, 0]),
            ("TUMBLE(s, other, INTERVAL '10 seconds') w", "other", [10_000, 10_000, 0]),
            (
                "TUMBLE(TABLE(v), DESCRIPTOR(at), INTERVAL '10' SECOND, INTERVAL '-3' SECOND)",
                "at",
                [10_000, 10_000, -3_000],
            ),
            ("HOP(raw, other, INTERVAL '4' SECOND, INTERVAL '10' SECOND)", "other", [4_000, 10_000, 0]),
            (
                "HOP((SELECT * FROM s), at, INTERVAL '5' SECOND, INTERVAL '10' SECOND, INTERVAL '1' SECOND)",
                "at",
                [5_000, 10_000, 1_000],
            ),
            (
                "TABLE(HOP(DATA => TABLE s, TIMECOL => DESCRIPTOR(other), SLIDE => INTERVAL '2' SECOND, SIZE => INTERVAL '6' SECOND))",
                "other",
                [2_000, 6_000, 0],
            ),
        ];
        let columns = "window_start, window_end, k, n";
        for (function, time, durations) in functions {
            let rows = windowed(time, durations);
            let each = rows.iter().flat_map(|row| sums(&[*row])).collect();
            check(&node, "STREAM", &format!("SELECT {columns} FROM {function}"), columns, each).await;
            let grouped = format!(
                "SELECT window_start, window_end, k, SUM(n) AS n FROM {function} GROUP BY window_start, window_end, k"
            );
            check(&node, "TABLE", &grouped, columns, sums(&rows)).await;
            assert!(
                column(&node, &format!("EXPLAIN {grouped}"), "document")
                    .await
                    .iter()
                    .any(|stage| stage["window"].is_object()),
                "{function}"
            );
        }
    });
}

#[test]
fn the_ways_to_group_by_a_window_give_the_same_rows() {
    on_one_node(async |node| {
        load(&node).await;
        let columns = "window_start, window_end, k, n";
        let window = "at, INTERVAL '10' SECOND";
        let selected = "SELECT window_start, window_end, k, SUM(n) AS n";
        for query in [
            format!("{selected} FROM TUMBLE(s, {window}) GROUP BY ALL"),
            format!("{selected} FROM TUMBLE(s, {window}) GROUP BY 3, 1, 2"),
            format!(
                "{selected} FROM TUMBLE(s, {window}) w WHERE w.window_start > '1970-01-01' AND n > 0 GROUP BY w.WINDOW_END, k"
            ),
            // These need the bounds for each row.
            format!("{selected} FROM TUMBLE(s, {window}) WHERE at >= window_start GROUP BY ALL"),
            format!(
                "SELECT window_start, MAX(window_end) AS window_end, k, SUM(n) AS n FROM TUMBLE(s, {window}) GROUP BY 1, k"
            ),
            format!("{selected} FROM TUMBLE(t, {window}) GROUP BY ALL"),
            format!(
                "SELECT window_start, window_end, s.k, SUM(t.n) AS n FROM TUMBLE(s, {window}) JOIN t ON t.k = s.k AND t.n = s.n GROUP BY ALL"
            ),
            format!(
                "SELECT TUMBLE_START({window}) AS window_start, TUMBLE_END({window}) AS window_end, k, SUM(n) AS n FROM s \
                 GROUP BY TUMBLE({window}), k"
            ),
            format!(
                "{selected} FROM TUMBLE(s, {window}) GROUP BY window_start, window_end, ROLLUP (k) HAVING GROUPING(k) = 0"
            ),
        ] {
            check(&node, "TABLE", &query, columns, sums(&windowed("at", [10_000, 10_000, 0]))).await;
        }
    });
}

#[test]
fn a_session_ends_a_gap_after_its_last_row() {
    on_one_node(async |node| {
        load(&node).await;
        let sessions = [
            (100_000, 120_000, "a", 8),
            (131_000, 141_000, "a", 7),
            (101_000, 124_000, "b", 13),
            (131_500, 141_500, "b", 7),
            (900_000, 910_000, "c", 9),
        ];
        let window = "at, INTERVAL '10' SECOND";
        let selected = "SELECT window_start, window_end, k, SUM(n) AS n";
        for query in [
            format!(
                "{selected} FROM TABLE(SESSION(TABLE s PARTITION BY k, DESCRIPTOR(at), INTERVAL '10' SECOND)) GROUP BY ALL"
            ),
            format!("{selected} FROM SESSION(s, {window}) GROUP BY k, window_start, window_end"),
            format!(
                "SELECT SESSION_START({window}) AS window_start, SESSION_END({window}) AS window_end, k, SUM(n) AS n FROM s \
                 GROUP BY k, SESSION({window})"
            ),
        ] {
            check(&node, "TABLE", &query, "window_start, window_end, k, n", sums(&sessions)).await;
        }
    });
}

#[test]
fn a_stream_gets_only_the_final_row_of_each_window_and_waits_for_the_grace() {
    on_one_node(async |node| {
        load(&node).await;
        let mut closed = windowed("other", [10_000, 10_000, 0]);
        closed.retain(|row| row.2 != "c");
        let query = "SELECT window_start, window_end, k, SUM(n) AS n \
                     FROM TUMBLE(s, other, INTERVAL '10' SECOND, GRACE PERIOD 1 MINUTE) GROUP BY ALL";
        node.sql(&format!("CREATE STREAM a AS {query}; CREATE TABLE b AS {query} EMIT ON WINDOW CLOSE")).await;
        for result in ["a", "b"] {
            let rows = sorted(&node, &format!("SELECT window_start, window_end, k, n FROM {result}")).await;
            assert_eq!(rows, sorted_values(sums(&closed)), "{result}");
        }
    });
}

#[test]
fn a_window_over_windows_gets_their_final_rows() {
    on_one_node(async |node| {
        load(&node).await;
        node.sql(
            "CREATE VIEW short AS SELECT window_time AS last, k, SUM(n) AS n \
             FROM TABLE(TUMBLE(TABLE s, DESCRIPTOR(at), INTERVAL '2' SECOND, GRACE PERIOD 0 SECONDS)) \
             GROUP BY window_start, window_end, window_time, k",
        )
        .await;
        let query = "SELECT window_start, window_end, k, SUM(n) AS n FROM TUMBLE(short, last, INTERVAL '10' SECOND) \
                     WHERE k <> 'c' GROUP BY ALL";
        let mut rows = windowed("at", [10_000, 10_000, 0]);
        rows.retain(|row| row.2 != "c");
        check(&node, "TABLE", query, "window_start, window_end, k, n", sums(&rows)).await;
    });
}

#[test]
fn windows_are_joined_and_ranked_by_their_bounds() {
    on_one_node(async |node| {
        load(&node).await;
        let rows = sums(&windowed("at", [5_000, 10_000, 0]));
        let best = rows.iter().filter(|row| {
            rows.iter()
                .all(|other| other["window_start"] != row["window_start"] || other["n"].as_i64() <= row["n"].as_i64())
        });
        let best: Vec<_> = best.cloned().collect();
        let sums = "SELECT window_start, window_end, k, SUM(n) AS n FROM HOP(s, at, INTERVAL '5' SECOND, INTERVAL '10' SECOND) GROUP BY ALL";
        let columns = "window_start, window_end, k, n";
        for query in [
            format!("{sums} QUALIFY RANK() OVER (PARTITION BY window_start, window_end ORDER BY SUM(n) DESC) = 1"),
            format!(
                "WITH w AS ({sums}) SELECT {columns} FROM w JOIN (SELECT window_end AS last, MAX(n) AS most FROM w GROUP BY 1) m \
                 ON window_end = last AND n = most"
            ),
            format!(
                "WITH w AS ({sums}), same (first, key) AS (SELECT window_start, k FROM w) SELECT {columns} FROM w JOIN same \
                 ON window_start = first AND k = key QUALIFY RANK() OVER (PARTITION BY first ORDER BY n DESC) = 1"
            ),
        ] {
            check(&node, "TABLE", &query, columns, best.clone()).await;
        }
    });
}

#[test]
fn a_temporal_join_gives_the_row_of_the_records_time_and_warns_of_another_time() {
    on_one_node(async |node| {
        load(&node).await;
        node.create_table("rates", 1).await;
        node.write("rates", &[("a", r#"{"rate":1}"#, 1), ("a", r#"{"rate":2}"#, 110_000)]).await;
        let expected: Vec<_> = [(1, 1), (3, 1), (4, 2), (7, 2)].map(|(n, rate)| json!({"n": n, "rate": rate})).into();
        let query = "SELECT n, r.rate FROM v JOIN rates FOR SYSTEM_TIME AS OF v.at AS r ON r.ROWKEY = k";
        check(&node, "STREAM", query, "n, rate", expected).await;
        assert_eq!(warnings_of(&node.sql(query).await), [""; 0]);
        let lines = node.sql(&query.replace("v.at", "v.other")).await;
        assert!(warnings_of(&lines).concat().contains("not that of FOR SYSTEM_TIME AS OF v.other"), "{lines:?}");
    });
}

#[test]
fn a_table_with_windows_warns_unless_it_has_a_retention() {
    on_one_node(async |node| {
        load(&node).await;
        let count = "SELECT k, COUNT(*) AS c FROM s WINDOW TUMBLING (SIZE 1 MINUTE) GROUP BY k";
        let of_function =
            "SELECT window_start, COUNT(*) AS c FROM TUMBLE(s, at, INTERVAL '1' MINUTE) GROUP BY window_start";
        for (statement, warns) in [
            (format!("CREATE TABLE a AS {count}"), true),
            (format!("CREATE TABLE b AS {of_function}"), true),
            ("CREATE TABLE c AS SELECT * FROM a WHERE c > 1".to_owned(), true),
            (format!("CREATE TABLE d AS {}", count.replace("MINUTE", "MINUTE, RETENTION 9 DAYS")), false),
            (format!("DROP TABLE d; CREATE TABLE e WITH (KAFKA_TOPIC='d') AS {count}"), false),
            (
                format!("CREATE STREAM f AS {} EMIT FINAL", count.replace("MINUTE", "MINUTE, GRACE PERIOD 1 SECOND")),
                false,
            ),
            ("CREATE TABLE g AS SELECT k, COUNT(*) AS c FROM s GROUP BY k".to_owned(), false),
        ] {
            let warnings = warnings_of(&node.sql(&statement).await).concat();
            assert_eq!(warnings.contains("has no RETENTION"), warns, "{statement}: {warnings}");
        }
    });
}
