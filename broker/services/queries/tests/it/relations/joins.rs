//! Which rows of a table a join sees, what a join keeps, and the time span of a join in its conditions.

use levada_api::SqlRequest;
use levada_harness::{me, produce};
use levada_soak::quick_or_full;
use levada_sql::limits::SQL_JOINS_MAX;
use serde_json::{Value, json};

use super::values;
use crate::support::{Node, on_one_node, record_at, rows_of, sql_request, warnings_of};

/// Both payments are older than the changes of the tiers.
const CHANGES: &str = "CREATE TABLE acc (id INT PRIMARY KEY, bal INT); CREATE TABLE card (id INT PRIMARY KEY, acc INT);
    CREATE TABLE tier (id INT PRIMARY KEY, name STRING); CREATE STREAM pay (acc INT, v INT);
    INSERT INTO tier (ROWTIME, id, name) VALUES (1, 1, 'old'), (1, 2, 'gone');
    INSERT INTO acc (ROWTIME, id, bal) VALUES (2, 1, 10), (2, 2, 20), (2, 3, 5);
    INSERT INTO card (ROWTIME, id, acc) VALUES (3, 7, 1), (3, 8, 2); INSERT INTO pay (ROWTIME, acc, v) VALUES (4, 1, 5), (4, 2, 6);
    INSERT INTO acc (ROWTIME, id, bal) VALUES (5, 1, 12); DELETE FROM acc WHERE id = 3;
    INSERT INTO tier (ROWTIME, id, name) VALUES (6, 1, 'new'); DELETE FROM tier WHERE id = 2";

async fn plan_of(node: &Node, sql: &str) -> String {
    let stages = node.rows(&format!("EXPLAIN {sql}")).await;
    stages.iter().map(|stage| stage["plan"].as_str().expect("a text")).collect::<Vec<_>>().join("\n")
}

fn sorted(rows: Vec<Value>) -> Value {
    let mut values: Vec<_> = rows.iter().map(|row| row["v"].clone()).collect();
    values.sort_by_key(Value::to_string);
    values.into()
}

/// The column `v` of a stream, which is the same pushed and stored.
async fn continuous_values(node: &Node, sql: &str) -> Value {
    let request = SqlRequest { from: Some("earliest".to_owned()), ..sql_request(&format!("{sql} EMIT CHANGES")) };
    let pushed = sorted(rows_of(&node.subscribe(&me(), request).await.lines_within(3_000).await));
    node.sql(&format!("CREATE STREAM stored AS {sql}")).await;
    assert_eq!(sorted(node.rows("SELECT v FROM stored").await), pushed, "stored: {sql}");
    node.sql("DROP STREAM stored DELETE TOPIC").await;
    pushed
}

/// The column `v` of a stream, which is the same once, pushed and stored.
async fn values_of_all_kinds(node: &Node, sql: &str) -> Value {
    let once = sorted(node.rows(sql).await);
    assert_eq!(continuous_values(node, sql).await, once, "{sql}");
    once
}

/// `big` has so many records with ten values of `g`, and `names` has one for each.
async fn fill(node: &Node, count: i64) {
    node.sql("CREATE STREAM big (id INT, g INT, at TIMESTAMP); CREATE STREAM names (g INT, name STRING)").await;
    for first in (0..count).step_by(500) {
        let records = (first..first + 500)
            .map(|id| record_at("", &json!({"id": id, "g": id % 10, "at": id * 1000}).to_string(), id));
        produce(node, "big", records.collect()).await;
    }
    let names: Vec<_> = (0..10).map(|g| format!("({g}, 'n{g}')")).collect();
    node.sql(&format!("INSERT INTO names VALUES {}", names.join(", "))).await;
}

#[test]
fn a_plain_join_that_runs_once_sees_the_current_rows_and_explain_says_so() {
    on_one_node(async |node| {
        node.sql(CHANGES).await;
        let current = json!(["new", null]);
        for (rows, expected) in [
            ("SELECT acc AS id FROM pay", current.clone()),
            ("SELECT acc AS id FROM pay WHERE v = 5 UNION ALL SELECT acc FROM pay WHERE v = 6", current.clone()),
            ("SELECT a.acc AS id FROM pay a JOIN pay b ON a.v = b.v", current.clone()),
            ("SELECT id FROM acc UNION ALL SELECT id FROM card", json!(["new", null, null, null])),
            ("SELECT id FROM acc WHERE id = 1 UNION ALL SELECT acc FROM pay WHERE v = 6", current.clone()),
            ("SELECT DISTINCT acc AS id FROM pay UNION ALL SELECT DISTINCT 1 FROM pay", json!(["new", "new", null])),
            ("SELECT a.id FROM acc a LEFT JOIN card c ON c.acc = a.id", current.clone()),
            ("SELECT id FROM acc GROUP BY ROLLUP (id)", json!(["new", null, null])),
            ("SELECT acc AS id FROM pay ORDER BY v DESC LIMIT 5", current.clone()),
            ("SELECT EXPLODE(ARRAY[1, n]) AS id FROM (SELECT COUNT(*) AS n FROM pay)", current.clone()),
            (
                "SELECT p.acc AS id FROM pay p JOIN (SELECT acc FROM pay GROUP BY acc) g ON g.acc = p.acc",
                current.clone(),
            ),
        ] {
            for sources in [format!("({rows}) x LEFT JOIN tier t"), format!("tier t RIGHT JOIN ({rows}) x")] {
                let sql = format!("SELECT t.name AS v FROM {sources} ON t.id = x.id ORDER BY x.id");
                let lines = node.sql(&sql).await;
                assert_eq!(rows_of(&lines).iter().map(|row| row["v"].clone()).collect::<Value>(), expected, "{sql}");
                assert_eq!(warnings_of(&lines), [""; 0], "{sql}");
                let plan = plan_of(&node, &sql).await;
                let last_join = plan.lines().rfind(|line| line.trim_start().starts_with("Join")).expect("a join");
                assert!(last_join.ends_with("the current rows"), "{plan}");
            }
        }
        let chain = "SELECT t.name AS v FROM acc a LEFT JOIN card c ON c.acc = a.id LEFT JOIN tier t ON t.id = a.id ORDER BY a.id";
        assert_eq!(values(&node, chain).await, current);
    });
}

#[test]
fn each_table_shows_the_rows_that_its_words_ask_for_in_all_kinds_of_queries() {
    on_one_node(async |node| {
        node.sql(CHANGES).await;
        node.sql("CREATE VIEW tiers AS SELECT * FROM tier FOR CURRENT ROWS").await;
        let current = "tier FOR CURRENT ROWS t ON t.id = p.acc";
        let earlier = "acc FOR SYSTEM_TIME AS OF p.ROWTIME a ON a.id = p.acc";
        for (value, sources, expected) in [
            ("name", format!("pay p JOIN {current}"), json!(["new"])),
            ("name", "pay p LEFT JOIN tier t FOR CURRENT ROWS ON t.id = p.acc".to_owned(), json!(["new", null])),
            ("name", "tier FOR CURRENT ROWS t JOIN pay p ON t.id = p.acc".to_owned(), json!(["new"])),
            ("name", "pay p JOIN (SELECT * FROM tier) FOR CURRENT ROWS t ON t.id = p.acc".to_owned(), json!(["new"])),
            ("name", "pay p JOIN tiers t ON t.id = p.acc".to_owned(), json!(["new"])),
            ("v", "pay WHERE acc IN (SELECT id FROM tier FOR CURRENT ROWS)".to_owned(), json!([5])),
            ("CONCAT(name, bal)", format!("pay p JOIN {earlier} JOIN {current}"), json!(["new10"])),
            ("CONCAT(name, bal)", format!("pay p JOIN {current} JOIN {earlier}"), json!(["new10"])),
            ("CONCAT(name, bal)", format!("pay p JOIN {current} LEFT JOIN {earlier}"), json!(["new10"])),
        ] {
            let sql = format!("SELECT {value} AS v FROM {sources}");
            let lines = node.sql(&sql).await;
            assert_eq!((sorted(rows_of(&lines)), warnings_of(&lines)), (expected.clone(), vec![]), "{sql}");
            node.sql(&format!("CREATE TABLE stored AS {sql}")).await;
            assert_eq!(sorted(node.rows("SELECT v FROM stored").await), expected, "stored: {sql}");
            node.sql("DROP TABLE stored DELETE TOPIC").await;
        }

        let sql = format!("SELECT name AS v FROM pay p JOIN {current}");
        let mut viewer = node.subscribe(&me(), sql_request(&format!("{sql} EMIT CHANGES"))).await;
        viewer.until("caught_up").await;
        node.sql("INSERT INTO tier VALUES (1, 'renamed')").await;
        assert_eq!(sorted(rows_of(&viewer.lines_within(3_000).await)), json!(["renamed"]));
        for (sql, words) in [
            (format!("CREATE STREAM stored AS {sql}"), "CREATE TABLE"),
            ("SELECT v FROM pay FOR CURRENT ROWS".to_owned(), "only a table has current rows"),
        ] {
            let error = node.error(&sql).await.to_string();
            assert!(error.contains(words), "{sql}: {error}");
        }
        // Neither word is reserved.
        node.sql(
            "CREATE TABLE current (id INT PRIMARY KEY); SELECT for.id FROM current for JOIN current rows USING (id)",
        )
        .await;
    });
}

#[test]
fn a_stream_gets_the_same_rows_in_each_order_of_its_tables_also_if_they_are_loaded_later() {
    on_one_node(async |node| {
        node.sql(
            "CREATE TABLE cust (id INT PRIMARY KEY, name STRING); CREATE TABLE ord (id INT PRIMARY KEY, cust INT);
             CREATE STREAM line (ord INT, n INT); INSERT INTO cust (ROWTIME, id, name) VALUES (1, 1, 'a'), (5, 1, 'b');
             INSERT INTO line (ROWTIME, ord, n) VALUES (2, 5, 1), (4, 5, 2), (6, 5, 3), (8, 5, 4);
             INSERT INTO ord (ROWTIME, id, cust) VALUES (3, 5, 1), (7, 5, 2)",
        )
        .await;
        for sources in [
            "line l JOIN ord o ON l.ord = o.id JOIN cust c ON o.cust = c.id",
            "cust c JOIN ord o ON o.cust = c.id JOIN line l ON l.ord = o.id",
            "cust c, line l, ord o WHERE o.cust = c.id AND l.ord = o.id",
            "line l, cust c, ord o WHERE o.cust = c.id AND l.ord = o.id",
            "line l JOIN (SELECT o.id, name FROM ord o JOIN cust c ON o.cust = c.id) x ON l.ord = x.id",
        ] {
            let sql = format!("SELECT CONCAT(name, n) AS v FROM {sources}");
            assert_eq!(continuous_values(&node, &sql).await, json!(["a1", "a2", "b3"]), "{sql}");
        }
    });
}

#[test]
fn a_stream_after_distinct_or_in_sees_the_current_rows_as_a_table() {
    on_one_node(async |node| {
        node.sql(CHANGES).await;
        let current = json!(["new"]);
        let of_their_time = json!(["gone", "old"]);
        let mut cases = vec![
            (
                "pay p JOIN (SELECT DISTINCT acc FROM pay) d ON d.acc = p.acc JOIN tier t ON t.id = p.acc".to_owned(),
                &current,
            ),
            (
                "tier t, (SELECT DISTINCT acc FROM pay) d, pay p WHERE d.acc = p.acc AND t.id = p.acc".to_owned(),
                &current,
            ),
            (
                "tier t, pay p, (SELECT DISTINCT acc FROM pay) d WHERE d.acc = p.acc AND t.id = p.acc".to_owned(),
                &of_their_time,
            ),
        ];
        for (test, expected) in [
            ("IN (SELECT acc FROM pay GROUP BY acc)", &current),
            ("IN (SELECT acc FROM card UNION ALL SELECT bal FROM acc)", &current),
            ("NOT IN (SELECT v FROM pay)", &current),
            ("IN (SELECT acc FROM pay)", &of_their_time),
        ] {
            cases.push((format!("(SELECT acc FROM pay WHERE acc {test}) p JOIN tier t ON t.id = p.acc"), expected));
        }
        for (sources, expected) in cases {
            let sql = format!("SELECT t.name AS v FROM {sources}");
            assert_eq!(sorted(node.rows(&sql).await), current, "{sql}");
            node.sql(&format!("CREATE TABLE stored AS {sql} GROUP BY t.name")).await;
            assert_eq!(&sorted(node.rows("SELECT v FROM stored").await), expected, "stored: {sql}");
            node.sql("DROP TABLE stored DELETE TOPIC").await;
        }
        for (name, rows) in [
            ("s1", "pay p JOIN (SELECT DISTINCT acc FROM pay) d ON d.acc = p.acc"),
            (
                "s2",
                "(SELECT acc FROM pay QUALIFY ROW_NUMBER() OVER (PARTITION BY acc ORDER BY ROWTIME GRACE PERIOD 0 SECONDS) = 1) p",
            ),
        ] {
            let sql = format!("CREATE STREAM {name} AS SELECT t.name FROM {rows} JOIN tier t ON t.id = p.acc");
            let warnings = warnings_of(&node.sql(&sql).await).join("\n");
            assert!(warnings.contains("the same query run once gets the current row"), "{rows}: {warnings}");
        }
    });
}

#[test]
fn a_stream_gets_the_current_rows_wherever_a_join_on_another_column_stands() {
    on_one_node(async |node| {
        node.sql(CHANGES).await;
        for sources in [
            "card c JOIN pay p ON c.acc = p.acc JOIN tier t ON t.id = p.acc",
            "pay p JOIN card c ON c.acc = p.acc JOIN tier t ON t.id = p.acc",
            "card c JOIN tier t ON t.id = c.acc JOIN pay p ON t.id = p.acc",
            "tier t JOIN pay p ON t.id = p.acc JOIN card c ON c.acc = p.acc",
        ] {
            let sql = format!("SELECT t.name AS v FROM {sources}");
            assert_eq!(sorted(node.rows(&sql).await), json!(["new"]), "{sql}");
        }
    });
}

#[test]
fn a_stored_join_that_can_differ_from_its_text_run_once_says_so_with_the_remedy() {
    on_one_node(async |node| {
        node.sql(CHANGES).await;
        let distinct =
            "(SELECT DISTINCT acc FROM pay UNION ALL SELECT DISTINCT v FROM pay) x JOIN tier t ON t.id = x.acc";
        let outer = "acc a LEFT JOIN tier t ON t.id = a.bal JOIN pay p ON p.acc = a.id";
        let stream_first = "pay p JOIN acc a ON p.acc = a.id LEFT JOIN tier t ON t.id = a.bal";
        for (name, kind, sources, remedy) in [
            ("q1", "STREAM", distinct, Some("CREATE TABLE")),
            ("q2", "TABLE", distinct, None),
            ("q3", "STREAM", outer, Some("name the stream first")),
            ("q4", "STREAM", stream_first, None),
        ] {
            node.sql(&format!("CREATE {kind} {name} AS SELECT t.name AS v FROM {sources}")).await;
            let lines = node.sql(&format!("SELECT v FROM {name}")).await;
            match (&warnings_of(&lines)[..], remedy) {
                ([warning], Some(remedy)) => {
                    assert!(warning.contains("may be wrong") && warning.contains(remedy), "{warning}")
                }
                (warnings, remedy) => assert_eq!((warnings, remedy), (&[][..], None), "{name}"),
            }
        }
        assert_eq!(values(&node, "SELECT v FROM q2").await, json!(["new"]));
    });
}

#[test]
fn a_join_keeps_only_its_smaller_side_and_a_query_in_an_expression_only_what_differs() {
    on_one_node(async |node| {
        // A quarter of that memory is for one query. The records of `big` need more, even as bare rows.
        let node = node.with_sql_memory(1 << 20);
        fill(&node, 8_000).await;
        let cases = [
            ("SELECT COUNT(id + b.g) AS v FROM big b JOIN names n ON b.g = n.g", 8_000),
            ("SELECT COUNT(id + b.g) AS v FROM names n LEFT JOIN big b ON b.g = n.g", 8_000),
            ("SELECT COUNT(id + b.g) AS v FROM big b JOIN names n WITHIN 36500 DAYS ON b.g = n.g", 8_000),
            ("SELECT COUNT(*) AS v FROM names n FULL JOIN big b ON b.id = n.g * 1000", 8_002),
            ("SELECT COUNT(*) AS v FROM names WHERE (g - 20 IN (SELECT NULLIF(id, 7999) FROM big)) IS NULL", 10),
            ("SELECT COUNT(*) AS v FROM big WHERE g IN (SELECT g FROM big)", 8_000),
            ("SELECT COUNT(*) AS v FROM names WHERE g * 800 + 1 IN (SELECT id FROM big)", 10),
            (
                "SELECT COUNT(*) AS v FROM names n WHERE EXISTS (SELECT * FROM big b WHERE b.id = n.g * 800 AND b.g <> n.g)",
                9,
            ),
            ("SELECT COUNT(*) AS v FROM big a WHERE id = (SELECT MAX(id) FROM big b WHERE b.g = a.g)", 10),
        ];
        for (sql, expected) in cases.into_iter().step_by(quick_or_full(3, 1)) {
            assert_eq!(values(&node, sql).await, json!([expected]), "{sql}");
        }
    });
}

/// Each query has a first condition that warns for each pair that it is tested on, so the warning counts the
/// comparisons.
#[test]
fn the_usual_joins_compare_only_rows_that_can_be_partners() {
    on_one_node(async |node| {
        fill(&node, 500).await;
        let counted = "(a.id + b.id) / 0 IS NULL";
        for (condition, pairs) in [
            ("a.g = b.g AND b.at BETWEEN a.at AND a.at + INTERVAL '10' SECOND", 990),
            ("a.at BETWEEN b.at - INTERVAL '1' SECOND AND b.at", 999),
            ("b.id - a.id BETWEEN 1 AND 2", 997),
            ("b.id BETWEEN a.id AND a.id + CASE a.id WHEN 0 THEN 499 ELSE 1 END", 1_497),
            ("a.id BETWEEN b.id AND b.id + CASE b.id WHEN 0 THEN 499 ELSE 1 END", 1_497),
            ("ABS(a.id - b.id) <= 1", 1_498),
            ("a.id IS NOT DISTINCT FROM b.id", 500),
            ("(a.id = b.id OR a.id = b.id + 1)", 999),
            ("((a.id = b.id AND a.g + b.g < 9) OR (b.id = a.id AND a.g + b.g > 9))", 500),
        ] {
            let lines =
                node.sql(&format!("SELECT COUNT(*) AS v FROM big a JOIN big b ON {counted} AND {condition}")).await;
            assert_eq!(rows_of(&lines), [json!({"v": pairs})], "{condition}");
            let warnings = warnings_of(&lines);
            assert!(warnings[0].starts_with(&format!("{pairs} rows")), "{condition}: {warnings:?}");
        }
        let plan = plan_of(&node, "SELECT COUNT(*) FROM names x, names y, big f WHERE f.g = x.g AND f.id = y.g").await;
        assert_eq!(plan.matches("Join inner on").count(), 2, "{plan}");
    });
}

#[test]
fn a_join_of_streams_takes_its_span_from_on_or_where() {
    on_one_node(async |node| {
        node.sql(
            "CREATE STREAM a (k INT, at TIMESTAMP, until TIMESTAMP) WITH (TIMESTAMP='at'); CREATE STREAM b (k INT, v INT, at TIMESTAMP);
             INSERT INTO a VALUES (1, 10000::TIMESTAMP, 11000::TIMESTAMP);
             INSERT INTO b VALUES (1, 1, 9000::TIMESTAMP), (1, 2, 10000::TIMESTAMP), (1, 3, 12000::TIMESTAMP), (1, 4, 13000::TIMESTAMP)",
        )
        .await;
        for (sources, span, expected) in [
            ("a JOIN b ON a.k = b.k AND b.at BETWEEN a.at AND a.at + INTERVAL '2' SECOND", [0, 2_000], json!([2, 3])),
            ("a, b WHERE a.k = b.k AND a.at > b.at - INTERVAL '2' SECOND AND a.at <= b.at", [0, 1_999], json!([2])),
            ("a JOIN b ON a.k = b.k WHERE ABS(b.at - a.at) <= INTERVAL '1' SECOND", [1_000, 1_000], json!([1, 2])),
            ("a JOIN b ON b.at - a.at BETWEEN 1000 AND 3000 WHERE a.k = b.k", [0, 3_000], json!([3, 4])),
            (
                "a LEFT JOIN b GRACE PERIOD 1 MINUTE ON a.k = b.k AND b.at BETWEEN TIMESTAMPSUB(SECONDS, 1, a.at) AND a.at",
                [1_000, 0],
                json!([1, 2]),
            ),
        ] {
            let sql = format!("SELECT v FROM {sources}");
            assert_eq!(values_of_all_kinds(&node, &sql).await, expected, "{sql}");
            let plan = plan_of(&node, &format!("CREATE STREAM q AS {sql}")).await;
            assert!(
                plan.contains(&format!("from {} ms before the left one to {} ms after it", span[0], span[1])),
                "{plan}"
            );
        }
        for (name, condition, kept, expected) in [
            ("q1", "TRUE", "both sides", json!([1, 2, 3, 4])),
            ("q2", "b.ROWTIME >= a.at AND b.at < a.until", "the other side", json!([1, 2])),
        ] {
            let lines =
                node.sql(&format!("CREATE STREAM {name} AS SELECT v FROM a, b WHERE a.k = b.k AND {condition}")).await;
            assert!(warnings_of(&lines)[0].contains(&format!("keeps all rows of {kept} for ever")), "{lines:?}");
            assert_eq!(values(&node, &format!("SELECT v FROM {name} ORDER BY v")).await, expected);
        }
        for (sources, detail) in [
            ("a LEFT JOIN b ON a.k = b.k", "needs a limit in time"),
            (
                "a LEFT JOIN b ON a.k = b.k AND b.at > a.at AND b.at < a.at + INTERVAL '1' HOUR",
                "must include equal times",
            ),
            ("a CROSS JOIN (SELECT SUM(v) AS v FROM b) t", "1 AS one"),
        ] {
            let error = node.error(&format!("CREATE STREAM q AS SELECT v FROM {sources}")).await.to_string();
            assert!(error.contains(detail), "{sources}: {error}");
        }
    });
}

#[test]
fn a_select_has_sixteen_joins_in_each_kind_of_query() {
    on_one_node(async |node| {
        node.sql("CREATE STREAM s (k INT); CREATE TABLE t (id INT PRIMARY KEY, k INT); INSERT INTO s VALUES (0)").await;
        let rows: Vec<_> = (0..SQL_JOINS_MAX).map(|id| format!("({id}, {})", id + 1)).collect();
        node.sql(&format!("INSERT INTO t VALUES {}", rows.join(", "))).await;
        let joins: String = (1..=16).map(|at| format!(" JOIN t t{at} ON t{at}.id = t{}.k", at - 1)).collect();
        assert_eq!(values_of_all_kinds(&node, &format!("SELECT t16.k AS v FROM s t0{joins}")).await, json!([16]));
        assert_eq!(
            values(&node, &format!("SELECT t16.k AS v FROM (SELECT MIN(k) AS k FROM s) t0{joins}")).await,
            json!([16])
        );
    });
}
