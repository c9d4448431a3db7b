//! An index of several equalities, with a range or an order after them: by the rows that queries read.

use levada_engine::ProduceRecord;
use levada_harness::{me, produce};
use serde_json::{Value, json};

use super::{compare, log_reads};
use crate::live::Page;
use crate::support::{Node, on_one_node, record_at, rows_of, warnings_of};
use crate::tickets::{follow, next_lines};

const COLUMNS: &str = "team INT, col STRING, slug STRING, pos INT, at TIMESTAMP, is_open BOOLEAN, closed_at TIMESTAMP";
const START_MS: i64 = 1_500_000_000_000;
const OPEN_COLUMN: &str = "SELECT id FROM cards WHERE team = 1 AND col = 'todo' ORDER BY pos LIMIT 50";

/// Each of two teams has 200 cards, of which the last five are open.
async fn write_boards(node: &Node) {
    node.create_table("cards", 1).await;
    node.create_stream("moves", 1).await;
    node.sql(&format!(
        "CREATE TABLE cards (id INT PRIMARY KEY, {COLUMNS}); CREATE STREAM moves (id INT KEY, {COLUMNS})"
    ))
    .await;
    for topic in ["cards", "moves"] {
        produce(node, topic, (0..400).map(|id| card(id, id >= 390)).collect()).await;
    }
}

fn card(id: i64, is_open: bool) -> ProduceRecord {
    let at = START_MS + id * 1_000;
    let value = json!({
        "team": id % 2, "col": if is_open { "todo" } else { "done" }, "slug": format!("s{}", id / 2), "pos": id,
        "at": at, "is_open": is_open, "closed_at": if is_open { Value::Null } else { json!(at) },
    });
    record_at(&id.to_string(), &value.to_string(), at)
}

async fn records_read(node: &Node) -> u64 {
    node.queries.running(&me()).await.0[0].read
}

#[test]
fn a_query_reads_only_the_rows_that_meet_all_its_equalities_and_its_range() {
    on_one_node(async |node| {
        write_boards(&node).await;
        let late = START_MS + 394_500;
        for (condition, read) in [
            ("team = 1 AND slug = 's9'".to_owned(), 1),
            ("slug = 's9' AND 1 = team".to_owned(), 1),
            ("pos % 2 = 1 AND team = 1 AND pos <> 7 AND col = 'todo'".to_owned(), 5),
            ("col = 'done' AND team IN (0, 1) AND slug IN ('s1', 's2', 's199')".to_owned(), 4),
            ("team IN (0, 1) AND team = 1".to_owned(), 200),
            ("team = 1 AND (col = 'todo' OR col = 'doing')".to_owned(), 5),
            ("team = 1 AND is_open".to_owned(), 5),
            ("team = 1 AND NOT is_open".to_owned(), 195),
            ("closed_at IS NULL AND team = 1".to_owned(), 5),
            ("team = 1 AND col = NULL".to_owned(), 0),
            (format!("team = 1 AND at > {late}"), 3),
            (format!("at < {late} AND col = 'todo' AND team = 1"), 2),
        ] {
            for source in ["cards", "moves"] {
                let sql = format!("SELECT id FROM {source} WHERE [{condition}]");
                assert_eq!(compare(&node, &sql).await, [read, 400], "{sql}");
            }
        }
        for (sql, read) in [
            ("SELECT id FROM cards WHERE [team = 1 AND pos BETWEEN 10 AND 20]", 5),
            ("SELECT id FROM (SELECT id, col AS c FROM cards WHERE [team = 1]) t WHERE [c = 'todo']", 5),
        ] {
            assert_eq!(compare(&node, sql).await, [read, 400], "{sql}");
        }
    });
}

#[test]
fn an_update_by_two_columns_reads_only_its_row() {
    on_one_node(async |node| {
        write_boards(&node).await;
        // No row has a copy, so the log counts each row that a statement reads.
        let node = node.with_sql_memory(100 << 10);
        let update = "UPDATE cards SET pos = pos + 1 WHERE team = 1 AND slug = 's9'";
        node.sql(update).await;
        let before = log_reads(&node, "cards");
        assert_eq!(node.sql(update).await[0]["rows"], 1);
        let read = log_reads(&node, "cards") - before;
        assert!(read < 20, "{read}");
        assert_eq!(node.rows("SELECT pos FROM cards WHERE id = 19").await, [json!({"pos": 21})]);
    });
}

#[test]
fn a_version_of_an_open_column_reads_only_the_open_cards() {
    on_one_node(async |node| {
        write_boards(&node).await;
        let mut page = Page::open(&node, &format!("LIVE {OPEN_COLUMN}")).await;
        for (change, open_cards) in [(card(1, true), 6), (card(399, false), 5)] {
            let before = records_read(&node).await;
            produce(&node, "cards", vec![change]).await;
            page.follow(2_000).await;
            assert_eq!((page.rows.len(), &page.rows[0].1), (open_cards, &json!({"id": 1})));
            assert_eq!(records_read(&node).await - before, 1 + open_cards as u64, "the index reads the new record");
        }
        let explained = json!(node.rows(&format!("EXPLAIN LIVE {OPEN_COLUMN}")).await).to_string();
        assert!(explained.contains("an index of team and col finds the rows of cards"), "{explained}");
        let explained = json!(node.rows("EXPLAIN SELECT id FROM cards WHERE team = 1 AND pos > 7").await).to_string();
        assert!(explained.contains("an index of team and pos finds the rows of cards"), "{explained}");
    });
}

#[test]
fn the_open_column_of_a_ticket_reads_only_the_open_cards() {
    on_one_node(async |node| {
        write_boards(&node).await;
        let mut lines = follow(&node, &format!("LIVE {OPEN_COLUMN}"), None).await;
        while !next_lines(&mut lines).await.iter().any(|line| line["type"] == "caught_up") {}
        let before = records_read(&node).await;
        produce(&node, "cards", vec![card(1, true)]).await;
        while !rows_of(&next_lines(&mut lines).await).contains(&json!({"id": 1})) {}
        assert_eq!(records_read(&node).await - before, 1 + 6);
    });
}

#[test]
fn an_unreadable_later_column_warns_only_the_queries_of_its_team() {
    on_one_node(async |node| {
        write_boards(&node).await;
        for source in ["cards", "moves"] {
            node.write(source, &[("-1", r#"{"team":0,"pos":"x"}"#, 1)]).await;
            for (team, warnings, read) in [(0, 1, 2), (1, 0, 0)] {
                let lines = node.sql(&format!("SELECT id FROM {source} WHERE team = {team} AND pos = 8")).await;
                assert_eq!((warnings_of(&lines).len(), &lines[lines.len() - 1]["read"]), (warnings, &json!(read)));
            }
        }
    });
}
