//! Sorts with a limit, which read only the first rows of a source, and the memory of indexes: against queries that
//! scan, and by the records that they read.

use std::assert_matches;
use std::time::Duration;

use levada_engine::ProduceRecord;
use levada_harness::{me, name, p, pass, produce, simulate};
use levada_history::Dice;
use levada_model::{Offset, Timestamp};
use levada_soak::{quick_or_full, soak};
use serde_json::{Value, json};

use crate::live::Page;
use crate::support::{Cluster, Node, on_one_node, record_at, rows_of, warnings_of};

const START_MS: i64 = 1_500_000_000_000;
const COLUMNS: &str = "room INT, author INT, at TIMESTAMP, iso STRING, score DOUBLE, loose JSON";
/// `$M` is the table or the stream. No index can use a column in braces, once the braces are a call.
const QUERIES: [&str; 17] = [
    "SELECT id FROM $M ORDER BY {at} DESC, id DESC LIMIT 3",
    "SELECT id FROM $M WHERE room = $R ORDER BY {at}, id LIMIT 2 OFFSET 2",
    "SELECT id FROM $M WHERE room IN (0, $R) AND author < 2 ORDER BY {score} DESC NULLS FIRST, id LIMIT 9",
    "SELECT id FROM $M WHERE room = $R AND at < $T ORDER BY {at} DESC, id DESC LIMIT 3",
    "SELECT id FROM $M WHERE (at, id) > (CAST($T AS TIMESTAMP), 20) ORDER BY {at}, id LIMIT 3",
    "SELECT id FROM $M WHERE at < $T OR (at = $T AND id < 30) OR 1 IS NULL ORDER BY {at} DESC, id LIMIT 3",
    "SELECT id FROM $M WHERE at < $T OR author = 1 ORDER BY {at} DESC, id LIMIT 3",
    "SELECT id FROM $M WHERE iso < '$I' ORDER BY {iso} DESC, id LIMIT 3",
    "SELECT id FROM $M WHERE author IN (0, 1, 2) AND room = $R ORDER BY {score}, id LIMIT 2",
    "SELECT id FROM $M WHERE {room} = $R AND {loose} > 3 ORDER BY id",
    "SELECT id FROM $M WHERE {author} = 1 AND {iso} <= '$I' AND {room} IN (0, $R) ORDER BY id",
    "SELECT id FROM $M ORDER BY {loose} DESC, id LIMIT 3",
    "SELECT id FROM $M WHERE loose > 3 ORDER BY {loose}, id LIMIT 3",
    "SELECT id FROM $M WHERE loose < CAST($T AS TIMESTAMP) ORDER BY {loose} DESC, id LIMIT 3",
    "SELECT m.id, u.name FROM $M m JOIN users u ON u.id = m.author ORDER BY {m.at} DESC, m.id LIMIT 3",
    "SELECT id FROM $M WHERE author IN (SELECT id FROM users WHERE name = 'b') ORDER BY {id} DESC LIMIT 2",
    "SELECT id FROM (SELECT id FROM $M ORDER BY {at}, id LIMIT 2) a \
     UNION ALL SELECT id FROM (SELECT id FROM $M WHERE author = 0 ORDER BY {id} DESC LIMIT 4) b ORDER BY id",
];

async fn declare(node: &Node, partitions: u32) {
    node.create_table("messages", partitions).await;
    node.create_stream("posts", partitions).await;
    node.sql(&format!(
        "CREATE TABLE messages (id INT PRIMARY KEY, {COLUMNS}); CREATE STREAM posts (id INT KEY, {COLUMNS});
        CREATE TABLE users (id INT PRIMARY KEY, name STRING); INSERT INTO users VALUES (0, 'a'), (1, 'b'), (2, 'c')"
    ))
    .await;
}

/// Compares the rows of a query with those of its scan. Returns the records that each has read.
async fn compare(node: &Node, sql: &str) -> [u64; 2] {
    let indexed = node.sql(&sql.replace(['{', '}'], "")).await;
    let scanned = node.sql(&sql.replace('{', "COALESCE(").replace('}', ", NULL)")).await;
    assert_eq!(rows_of(&indexed), rows_of(&scanned), "{sql}");
    [indexed, scanned].map(|lines| lines[lines.len() - 1]["read"].as_u64().expect("it has ended"))
}

/// The two rooms and the three authors take turns.
fn message(id: i64) -> ProduceRecord {
    let at = START_MS + id * 1_000;
    let value = json!({"room": id % 2, "author": id % 3, "at": at, "iso": Timestamp(at).to_iso(), "score": -id});
    record_at(&id.to_string(), &value.to_string(), at)
}

fn random_message(dice: &mut Dice, id: usize, time: i64) -> ProduceRecord {
    let at = START_MS + dice.below(40) as i64 * 1_000;
    let iso = Timestamp(at).to_iso();
    let compact = iso[..19].replace(['-', ':'], "") + "Z";
    let loose = [json!(dice.below(20)), json!(0.5), json!("7"), json!(iso), json!(compact), json!(at), json!(true)];
    let mut value = json!({
        "room": dice.below(3), "author": dice.below(5), "at": at, "iso": iso, "score": dice.below(30) as f64 - 9.5,
        "loose": dice.pick(&loose),
    });
    if dice.falls(20) {
        value[*dice.pick(&["room", "at", "iso", "score", "loose"])] = dice.pick(&[Value::Null, json!("x")]).clone();
    }
    let value = if dice.falls(8) { (*dice.pick(&["", "{"])).to_owned() } else { value.to_string() };
    record_at(&id.to_string(), &value, time)
}

async fn records_read(node: &Node) -> u64 {
    node.queries.running(&me()).await.0[0].read
}

/// The records that the logs of a topic have given.
fn log_reads(node: &Node, topic: &str) -> u64 {
    node.processors.engine().topic(&name(topic)).expect("it exists").records_read().get()
}

/// Returns the records that it has read from the log.
async fn count_documents(node: &Node, column: usize, value: usize) -> u64 {
    let before = log_reads(node, "docs");
    let sql = format!("SELECT COUNT(*) AS n FROM docs WHERE c{column} = {value}");
    assert_eq!(node.rows(&sql).await, [json!({"n": 10})]);
    log_reads(node, "docs") - before
}

#[test]
fn the_first_rows_equal_those_of_a_scan_after_changes_truncation_compaction_and_eviction() {
    // The odd seeds evict.
    for seed in quick_or_full(1, 0)..2 * soak() {
        simulate(seed, async {
            let cluster = Cluster::start(1).await;
            let node = cluster.node(1).with_sql_memory([1 << 30, 400 << 10][seed as usize % 2]);
            declare(&node, 2).await;
            let mut dice = Dice::new(seed);
            let mut spared = [0; QUERIES.len()];
            for step in 0..3 {
                let time = START_MS + step as i64;
                let rows = (0..60).map(|row| random_message(&mut dice, step * 25 + row, time));
                produce(&node, "messages", rows.collect()).await;
                let posts = (0..60).map(|row| random_message(&mut dice, step * 60 + row, time));
                produce(&node, "posts", posts.collect()).await;
                if step == 1 {
                    node.compact("messages").await;
                    pass(Duration::from_millis(1_100)).await;
                } else if step == 2 {
                    for topic in ["messages", "posts"] {
                        node.truncate_topic(&me(), &name(topic), vec![(p(0), Offset(30))]).await.unwrap();
                    }
                }
                for (sql, spared) in QUERIES.iter().zip(&mut spared) {
                    for source in ["messages", "posts"] {
                        let cursor = START_MS + dice.below(40) as i64 * 1_000;
                        let sql = sql.replace("$M", source).replace("$R", &dice.below(3).to_string());
                        let sql = sql.replace("$T", &cursor.to_string()).replace("$I", &Timestamp(cursor).to_iso());
                        let [indexed, scanned] = compare(&node, &sql).await;
                        *spared += u64::from(indexed != scanned);
                    }
                }
            }
            assert!(!spared.contains(&0), "seed {seed}: a query has used no order: {spared:?}");
        });
    }
}

#[test]
fn the_last_rows_cost_what_they_show_also_from_a_file() {
    on_one_node(async |node| {
        declare(&node, 2).await;
        for topic in ["messages", "posts"] {
            produce(&node, topic, (0..2_000).map(message).collect()).await;
        }
        let cursor = START_MS + 1_000_000;
        let small = node.with_sql_memory(300 << 10);
        for (node, source) in [(&node, "messages"), (&node, "posts"), (&small, "messages")] {
            // A bound leaves a quarter more rows than the sort needs.
            for (rest, first, read) in [
                ("ORDER BY at DESC LIMIT 8".to_owned(), 1_999, 10),
                ("ORDER BY ROWTIME DESC LIMIT 8".to_owned(), 1_999, 10),
                ("ORDER BY iso DESC LIMIT 8".to_owned(), 1_999, 10),
                ("ORDER BY score LIMIT 8".to_owned(), 1_999, 10),
                ("WHERE room = 0 ORDER BY at DESC, id DESC LIMIT 8".to_owned(), 1_998, 10),
                ("WHERE room IN (1, 0, 7) ORDER BY at LIMIT 4 OFFSET 4".to_owned(), 4, 10),
                (format!("WHERE room = 0 AND at < {cursor} ORDER BY at DESC LIMIT 8"), 998, 11),
                (format!("WHERE room = 0 AND (at, id) < ({cursor}, 1000) ORDER BY at DESC, id DESC LIMIT 8"), 998, 11),
                (format!("WHERE room = 0 AND at < COALESCE({cursor}, NOW()) ORDER BY at DESC LIMIT 8"), 998, 11),
                ("WHERE room = 0 AND author + 0 = 1 ORDER BY at DESC LIMIT 8".to_owned(), 1_996, 10 + 40),
            ] {
                let lines = node.sql(&format!("SELECT id FROM {source} {rest}")).await;
                let seen = (&rows_of(&lines)[0]["id"], &lines[lines.len() - 1]["read"]);
                assert_eq!(seen, (&json!(first), &json!(read)), "{source} {rest}");
            }
        }
        node.create_table("mails", 1).await;
        node.sql("CREATE TABLE mails (id STRING PRIMARY KEY, n INT)").await;
        produce(&node, "mails", (0..200).map(|id| record_at(&format!("msg_{id:010}"), "{}", 1)).collect()).await;
        assert_eq!(compare(&node, "SELECT id FROM mails ORDER BY {id} DESC LIMIT 8").await, [10, 200]);
        for source in ["messages", "posts"] {
            let sql =
                format!("SELECT u.name FROM {source} m JOIN users u ON u.id = m.author ORDER BY {{m.at}} DESC LIMIT 1");
            assert_eq!(compare(&node, &sql).await, [2 + 2, 2_000 + 3], "{sql}");
            let sql = format!("SELECT id FROM {source} WHERE id + 0 = 3 ORDER BY {{at}} DESC LIMIT 1");
            assert!(compare(&node, &sql).await[0] < 3 * 2_000, "the last widening removes the bound: {sql}");
        }
        for (source, scanned) in [("messages", 667), ("posts", 2_000)] {
            let own = "author IN (SELECT id FROM users WHERE name = 'b')";
            let sql = format!("SELECT id FROM {source} WHERE {own} ORDER BY {{at}} LIMIT 8");
            assert_eq!(compare(&node, &sql).await, [10 + 1, scanned + 1], "{sql}");
        }

        let sql =
            "SELECT m.id FROM messages m RIGHT JOIN users u ON u.id = m.author ORDER BY {m.at} NULLS FIRST LIMIT 1";
        assert_eq!(compare(&node, sql).await, [2_003; 2], "a join that pads the source needs all its rows");
        let explained = json!(node.rows("EXPLAIN SELECT id FROM posts ORDER BY at DESC LIMIT 8").await).to_string();
        assert!(explained.contains("ordered: a run reads about 8 records of posts by at DESC"), "{explained}");
    });
}

#[test]
fn an_old_value_that_is_unreadable_or_of_another_kind_still_gives_its_warning() {
    on_one_node(async |node| {
        declare(&node, 1).await;
        for topic in ["messages", "posts"] {
            node.write(topic, &[("-1", r#"{"at":"soon","loose":"a"}"#, 1)]).await;
            let rows = (0..100)
                .map(|id| record_at(&id.to_string(), &json!({"at": START_MS + id, "loose": id}).to_string(), 1));
            produce(&node, topic, rows.collect()).await;
            for (order, warning) in [("at DESC", "soon"), ("loose", "a text among the numbers")] {
                let lines = node.sql(&format!("SELECT id FROM {topic} ORDER BY {order} LIMIT 4")).await;
                assert_matches!(warnings_of(&lines)[..], [only] if only.contains(warning), "{lines:?}");
                assert_eq!(lines[lines.len() - 1]["read"], 5 + 1);
            }
        }
    });
}

#[test]
fn a_version_of_the_last_rows_reports_what_it_has_read() {
    for source in ["messages", "posts"] {
        on_one_node(async |node| {
            declare(&node, 1).await;
            produce(&node, source, (0..1_000).map(message).collect()).await;
            let sql = format!("LIVE SELECT id FROM {source} WHERE room = 0 ORDER BY at DESC LIMIT 8");
            let mut page = Page::open(&node, &sql).await;
            assert_eq!(records_read(&node).await, 1_000 + 10, "it has built the index");
            produce(&node, source, vec![message(1_000)]).await;
            page.follow(2_000).await;
            assert_eq!(page.rows[0].1, json!({"id": 1_000}));
            assert_eq!(records_read(&node).await, 1_010 + 1 + 10, "the index has read the new record");
            let explained = json!(node.rows(&format!("EXPLAIN {sql}")).await).to_string();
            assert!(explained.contains("as the mean of 2 on this node: 510"), "{explained}");
        });
    }
}

#[test]
fn the_last_posts_of_a_membership_follow_its_rooms_and_no_other() {
    on_one_node(async |node| {
        declare(&node, 1).await;
        node.sql("CREATE TABLE members (room INT PRIMARY KEY, member INT); INSERT INTO members VALUES (0, 7)").await;
        produce(&node, "posts", (0..100).map(message).collect()).await;
        let sql = "LIVE SELECT id FROM posts WHERE room IN (SELECT room FROM members WHERE member = 7) \
            ORDER BY at DESC LIMIT 1";
        let mut page = Page::open(&node, sql).await;
        let before = records_read(&node).await;
        produce(&node, "posts", vec![message(103)]).await;
        page.follow(2_000).await;
        assert_eq!(records_read(&node).await, before);
        produce(&node, "posts", vec![message(100)]).await;
        page.follow(2_000).await;
        assert_eq!(page.rows[0].1, json!({"id": 100}));
        node.sql("INSERT INTO members VALUES (1, 7)").await;
        page.follow(2_000).await;
        assert_eq!(page.rows[0].1, json!({"id": 103}));
    });
}

#[test]
fn any_number_of_columns_share_the_copies_and_the_least_used_go_first() {
    on_one_node(async |node| {
        node.create_table("docs", 1).await;
        let rows = (0..300).map(|id| {
            let mut row: Value = (0..12).map(|column| (format!("c{column}"), json!(id % 30))).collect();
            row["body"] = "x".repeat(10_000).into();
            record_at(&id.to_string(), &row.to_string(), 1)
        });
        produce(&node, "docs", rows.collect()).await;
        let columns: Vec<_> = (0..12).map(|column| format!("c{column} INT")).collect();
        node.sql(&format!("CREATE TABLE docs (id INT PRIMARY KEY, {})", columns.join(", "))).await;
        for round in 0..2 {
            for column in 0..12 {
                assert_eq!(count_documents(&node, column, round).await > 0, round == 0, "c{column}");
            }
        }
        assert!(node.queries.stats().memory_bytes < 4 << 20, "each row has one copy");

        // A third of the rows fit.
        let small = node.with_sql_memory(1_500 << 10);
        count_documents(&small, 0, 0).await;
        for value in 1..30 {
            count_documents(&small, 0, value).await;
            assert_eq!(count_documents(&small, 0, 0).await, 0, "the rows that are used most stay");
            assert!(small.queries.stats().memory_bytes <= 1_500 << 10);
        }
        assert!(count_documents(&small, 0, 1).await > 0);
        assert_eq!(count_documents(&small, 0, 1).await, 0, "a row that is used again gets a new copy");
    });
}
