//! An equality with the bearer's own rows selects a source in each spelling. The bearer is member 7, in the rooms 1 and
//! 2 of team 7. All rows of room 3 belong to member 8, and have a bad value.

use std::time::Duration;

use levada_api::{NamedQuery, SqlRequest};
use levada_harness::{me, pass};
use levada_soak::quick_or_full;
use serde_json::value::to_raw_value;
use serde_json::{Value, json};

use super::{OF_PAGE, lines_of, run, run_as, ticket_query};
use crate::support::{Node, on_one_node, rows_of, sql_request, warnings_of};

const KINDS: [&str; 2] = ["STREAM posts (id INT KEY,", "TABLE posts (id INT PRIMARY KEY,"];

async fn declare(node: &Node, kind: &str) {
    node.sql(&format!(
        "CREATE {kind} room INT, team INT, author INT, n INT) WITH (PARTITIONS=1);
         CREATE TABLE members (id INT PRIMARY KEY, member INT, room INT, team INT, n INT) WITH (PARTITIONS=1);
         CREATE TABLE rooms (id INT PRIMARY KEY, team INT, n INT) WITH (PARTITIONS=1);
         CREATE TABLE people (id INT PRIMARY KEY, team INT, n INT) WITH (PARTITIONS=1);
         CREATE VIEW feed AS SELECT p.n, r.team FROM posts p JOIN rooms r ON r.id = p.room;
         INSERT INTO members VALUES (1, 7, 1, 7, 1), (2, 7, 2, 7, 0), (3, 9, 2, 7, 5);
         INSERT INTO rooms VALUES (1, 7, 0), (2, 7, 0); INSERT INTO people VALUES (7, 7, 70), (9, 7, 90), (8, 8, 80);
         INSERT INTO posts VALUES (1, 1, 7, 7, 1), (2, 1, 7, 9, 2), (3, 2, 7, 9, 3)"
    ))
    .await;
    for topic in ["members", "rooms", "posts"] {
        let key = if topic == "rooms" { "3" } else { "8" };
        node.write(topic, &[(key, r#"{"member":8,"room":3,"team":8,"author":8,"n":"text"}"#, 1)]).await;
    }
}

fn numbers(lines: &[Value]) -> Value {
    let mut numbers: Vec<_> = rows_of(lines).iter().map(|row| row["n"].clone()).collect();
    numbers.sort_by_key(Value::as_i64);
    numbers.into()
}

/// The records that the bearer's live query has read for its first version.
async fn records_read(node: &Node, text: &str) -> u64 {
    let mut lines = run(node, &format!("LIVE {text}")).await.expect(text);
    lines_of(&mut lines, text).await;
    let (queries, _) = node.queries.running(&me()).await;
    queries.iter().filter(|query| query.sql.contains(&text.replace('$', "?"))).map(|query| query.read).sum()
}

#[test]
fn each_spelling_gives_the_rows_of_a_token_without_a_warning() {
    let cases = "p.n FROM posts p JOIN members b ON b.room = p.room WHERE b.member = ? ⇒ [1,2,3]
        p.n FROM members b, posts p WHERE b.member = ? AND p.room = b.room AND p.room = $ ⇒ [1,2]
        p.n FROM posts p JOIN members b USING (team, room) WHERE b.member = ? AND b.room = $ ⇒ [1,2]
        p.n FROM posts p LEFT JOIN members b ON b.room = p.room WHERE b.member = ? ⇒ [1,2,3]
        p.n FROM posts p JOIN (SELECT DISTINCT room FROM members WHERE member = ?) b ON b.room = p.room ⇒ [1,2,3]
        n FROM posts WHERE room IN (SELECT room FROM members WHERE member = ? AND room = $) ⇒ [1,2]
        n FROM posts WHERE room = ANY (SELECT room FROM members WHERE member = ?) AND room = $ ⇒ [1,2]
        n FROM posts WHERE room IN (SELECT room FROM members WHERE member = ?) AND room = $ + 2 ⇒ []
        n FROM posts WHERE (team, room) IN (SELECT team, room FROM members WHERE member = ?) ⇒ [1,2,3]
        n FROM posts p WHERE EXISTS (SELECT 1 FROM members b WHERE b.room = p.room AND b.member = ? AND b.n < p.n) ⇒ [2,3]
        n FROM posts p WHERE room = $ AND EXISTS (SELECT 1 FROM members b WHERE b.room = p.room AND b.member = ?) ⇒ [1,2]
        p.n FROM posts p LEFT JOIN members b ON b.room = p.room AND b.member = ? WHERE b.id IS NOT NULL ⇒ [1,2,3]
        n FROM posts p WHERE ? IN (SELECT member FROM members b WHERE b.room = p.room) ⇒ [1,2,3]
        n FROM posts WHERE ? IN (author, room) ⇒ [1]
        n FROM posts p WHERE (SELECT COUNT(*) FROM members b WHERE b.room = p.room AND b.member = ?) > 0 ⇒ [1,2,3]
        n FROM posts p WHERE 1 = (SELECT COUNT(id) FROM members b WHERE b.room = p.room AND b.member = ?) ⇒ [1,2,3]
        n FROM posts p WHERE (SELECT b.n FROM members b WHERE b.room = p.room AND b.member = ?) = 1 ⇒ [1,2]
        n FROM posts p WHERE author = ? OR EXISTS (SELECT 1 FROM members b WHERE p.room = b.room AND member = ? AND b.n = 0) ⇒ [1,3]
        n FROM posts WHERE team = (SELECT team FROM people WHERE id = ?) ⇒ [1,2,3]
        p.n FROM posts p JOIN rooms r ON r.id = p.room WHERE r.team = ? ⇒ [1,2,3]
        n FROM feed WHERE team = ? ⇒ [1,2,3]
        p.n FROM posts p JOIN rooms r ON r.id = p.room JOIN people u ON u.team = r.team WHERE u.id = ? ⇒ [1,2,3]
        n FROM posts WHERE room IN (SELECT a.room FROM members a JOIN members b USING (room) WHERE b.member = ?) ⇒ [1,2,3]
        u.n FROM posts p JOIN people FOR CURRENT ROWS u ON u.id = p.author JOIN members b ON b.room = p.room WHERE b.member = ? ⇒ [70,90,90]
        a.n FROM members a JOIN members b ON a.room = b.room WHERE b.member = ? ⇒ [0,1,5]
        COUNT(p.n) AS n FROM members b LEFT JOIN posts p ON p.room = b.room AND p.n > b.n WHERE b.member = ? GROUP BY b.room ⇒ [1,1]
        (SELECT SUM(p.n) FROM posts p WHERE p.room = b.room AND p.n > b.n) AS n FROM members b WHERE member = ? ⇒ [2,3]
        n FROM members b WHERE member = ? AND NOT EXISTS (SELECT 1 FROM posts p WHERE p.room = b.room AND p.n > b.n + 2) ⇒ [1]
        c.n FROM members b LEFT JOIN (SELECT room, MAX(n) AS n FROM posts GROUP BY room) c ON c.room = b.room WHERE b.member = ? ⇒ [2,3]
        l.n FROM members b JOIN (SELECT DISTINCT ON (room) room, n FROM posts ORDER BY room, n) l ON l.room = b.room WHERE b.member = ? ⇒ [1,3]
        n FROM (SELECT team, SUM(n) AS n FROM posts GROUP BY team) WHERE team = ? ⇒ [6]";
    // In the quick form, the kinds take turns.
    let turns = quick_or_full(KINDS.len(), 1);
    for (index, kind) in KINDS.into_iter().enumerate() {
        on_one_node(async |node| {
            declare(&node, kind).await;
            let mut faults = Vec::new();
            for line in cases.lines().skip(index % turns).step_by(turns) {
                let (rest, expected) = line.trim().split_once(" ⇒ ").expect(line);
                let text = format!("SELECT {rest}");
                let checked = node.queries.check_ticket_query(&me(), &ticket_query(&format!("LIVE {text}"))).await;
                if !checked.as_ref().is_ok_and(Vec::is_empty) {
                    faults.push(format!("{text}: {checked:?}"));
                    continue;
                }
                let values = text.matches(['?', '$']).map(|placeholder| if placeholder == "?" { 7 } else { OF_PAGE });
                let params = values.map(|value| to_raw_value(&value).unwrap()).collect();
                let request = SqlRequest { params, ..sql_request(&text.replace('$', "?")) };
                let of_token = node.try_sql(&me(), request).await.expect(&text);
                assert_eq!(numbers(&of_token).to_string(), expected, "{text}");
                for text in [format!("LIVE {text}"), text] {
                    let lines = lines_of(&mut run(&node, &text).await.expect(&text), &text).await;
                    let has_warning = lines.iter().any(|line| line["warnings"][0].is_string());
                    if numbers(&lines) != numbers(&of_token) || has_warning || !warnings_of(&lines).is_empty() {
                        faults.push(format!("{text}: {}", json!(lines)));
                    }
                }
            }
            assert!(faults.is_empty(), "{kind}\n{}", faults.join("\n"));
        });
    }
}

#[test]
fn a_spelling_that_may_admit_other_rows_is_rejected_with_one_that_works() {
    on_one_node(async |node| {
        declare(&node, KINDS[0]).await;
        let own = "FROM members b WHERE b.room = p.room AND b.member = ?";
        for condition in [
            format!("(SELECT COUNT(*) {own}) >= 0"),
            format!("(SELECT COUNT(*) {own}) < 1"),
            format!("(SELECT COUNT(*) {own}) > $"),
            format!("(SELECT COUNT(*) {own}) > 0 OR n = 1"),
            format!("(SELECT COALESCE(MAX(b.n), 1) {own}) = 1"),
            format!("(SELECT b.n {own}) IS NULL"),
            format!("author = ? OR NOT EXISTS (SELECT 1 {own})"),
            format!("author = ? OR EXISTS (SELECT 1 {own} AND b.n < p.n)"),
            "EXISTS (SELECT 1 FROM members b WHERE CAST(b.id AS STRING) = CONCAT(?, '/', p.room))".to_owned(),
        ] {
            let text = format!("SELECT n FROM posts p WHERE {condition}");
            let error = node.queries.check_ticket_query(&me(), &ticket_query(&text)).await.expect_err(&text);
            assert!(
                error.to_string().contains("room IN (SELECT room FROM members WHERE member = ?)"),
                "{text}: {error}"
            );
        }
    });
}

#[test]
fn a_room_that_has_left_a_team_admits_none_of_its_posts() {
    on_one_node(async |node| {
        declare(&node, KINDS[0]).await;
        pass(Duration::from_secs(1)).await;
        node.sql("INSERT INTO rooms VALUES (1, 8, 0)").await;
        let own = "(SELECT * FROM rooms WHERE team = ?)";
        let joined = "p.n FROM posts p JOIN rooms r ON r.id = p.room WHERE p.team = ? AND";
        for (rest, expected) in [
            (format!("p.n FROM posts p JOIN {own} r ON r.id = p.room WHERE p.team = ?"), json!([3])),
            ("p.n FROM posts p JOIN rooms r ON r.id = p.room WHERE p.team = ? AND r.team = ?".to_owned(), json!([3])),
            ("p.n FROM posts p JOIN rooms r ON r.id = p.room WHERE p.team = 7 AND r.team = 7".to_owned(), json!([3])),
            ("n FROM feed WHERE team = ?".to_owned(), json!([3])),
            (
                "r.n FROM posts p LEFT JOIN rooms r ON r.id = p.room AND r.team = ? WHERE p.team = ?".to_owned(),
                json!([null, null, 0]),
            ),
            // A membership selects the rooms, although the posts have a selector of their own.
            (format!("{joined} r.team IN (SELECT team FROM members WHERE member = ?)"), json!([3])),
            (format!("{joined} r.team + 0 = (SELECT team FROM people WHERE id = ?)"), json!([3])),
            (format!("{joined} EXISTS (SELECT 1 FROM members WHERE team = r.team AND member = ?)"), json!([3])),
            (
                "p.n FROM posts p JOIN rooms r ON r.id = p.room JOIN people u ON u.team = r.team \
                 WHERE p.team = ? AND u.id = ?"
                    .to_owned(),
                json!([3]),
            ),
            (
                "p.n FROM posts p JOIN rooms r ON r.id = p.room JOIN people u ON u.id = r.team \
                 WHERE p.team = ? AND u.team = ?"
                    .to_owned(),
                json!([3]),
            ),
            (
                "n FROM (SELECT r.team, SUM(p.n) AS n FROM posts p JOIN rooms r ON r.id = p.room WHERE p.team = ? \
                 GROUP BY r.team) WHERE team = ?"
                    .to_owned(),
                json!([3]),
            ),
            (
                "r.team AS n FROM posts p JOIN rooms r ON r.id = p.room + ? - 7 WHERE p.team = ?".to_owned(),
                json!([7, 8, 8]),
            ),
            (
                "r.team AS n FROM posts p JOIN rooms r ON r.id = p.room \
                 WHERE p.team = ? AND p.room IN (SELECT room FROM members WHERE member = ?)"
                    .to_owned(),
                json!([7, 8, 8]),
            ),
            ("r.team AS n FROM posts p JOIN rooms r ON r.id = p.room WHERE p.team = ?".to_owned(), json!([7, 8, 8])),
            // Only a text that asks for the earlier rows keeps them.
            (
                format!(
                    "p.n FROM posts p JOIN {own} FOR SYSTEM_TIME AS OF p.ROWTIME r ON r.id = p.room WHERE p.team = ?"
                ),
                json!([1, 2, 3]),
            ),
        ] {
            for text in [format!("SELECT {rest}"), format!("LIVE SELECT {rest}")] {
                let lines = lines_of(&mut run(&node, &text).await.expect(&text), &text).await;
                assert_eq!((numbers(&lines), warnings_of(&lines)), (expected.clone(), vec![]), "{text}");
            }
        }
    });
}

#[test]
fn a_page_that_names_a_room_reads_only_that_room_and_only_as_its_member() {
    for kind in KINDS {
        on_one_node(async |node| {
            declare(&node, kind).await;
            let posts: Vec<_> = (100..400).map(|id| format!("({id}, 2, 7, 9, 0)")).collect();
            for rest in [
                "WHERE room IN (SELECT room FROM members WHERE member = ?) AND room = $",
                "JOIN members b ON b.room = p.room WHERE b.member = ? AND p.room = $",
                "WHERE p.room = $ AND EXISTS (SELECT 1 FROM members b WHERE b.room = p.room AND b.member = ?)",
            ] {
                node.sql(&format!("INSERT INTO posts VALUES {}", posts.join(", "))).await;
                let text = format!("SELECT p.n FROM posts p {rest}");
                // This builds the indexes.
                lines_of(&mut run(&node, &text).await.expect(&text), &text).await;
                let read = records_read(&node, &text).await;
                assert!((2..50).contains(&read), "{kind} {text}: {read}");

                let foreign = NamedQuery { params: vec![to_raw_value(&3).unwrap()], ..NamedQuery::default() };
                let mut lines = run_as(&node, "ana", ticket_query(&text), foreign).await.expect(&text);
                let lines = lines_of(&mut lines, &text).await;
                assert_eq!((numbers(&lines), warnings_of(&lines)), (json!([]), vec![]), "{text}");
            }
        });
    }
}

#[test]
fn the_maker_is_warned_of_a_customer_s_query_that_reads_all_rows() {
    on_one_node(async |node| {
        declare(&node, KINDS[0]).await;
        for (rest, words) in [
            ("n FROM posts WHERE ABS(team) = ?", "all rows of posts"),
            ("n FROM posts WHERE room IN (SELECT room FROM members WHERE ABS(member) = ?)", "all rows of members"),
            ("n FROM posts WHERE team = ? AND author NOT IN (SELECT id FROM people)", "all rows of people"),
            ("u.n FROM posts p JOIN people u ON u.id = p.author WHERE p.team = ?", ""),
            ("n FROM posts WHERE team = ? OR author = ?", ""),
            ("n FROM posts WHERE (team = ? AND author = $) OR (team = $ AND author = ?)", ""),
            ("n FROM posts p WHERE team = ? AND NOT EXISTS (SELECT 1 FROM people WHERE id = p.author)", ""),
            ("COUNT(*) AS n FROM posts WHERE room > $", ""),
        ] {
            let text = format!("LIVE SELECT {rest}");
            let warnings = node.queries.check_ticket_query(&me(), &ticket_query(&text)).await.expect(&text);
            assert_eq!(warnings.len(), usize::from(!words.is_empty()), "{text}: {warnings:?}");
            assert!(
                warnings.iter().map(ToString::to_string).collect::<String>().contains(words),
                "{text}: {warnings:?}"
            );
            let lines = lines_of(&mut run(&node, &text).await.expect(&text), &text).await;
            assert!(lines.iter().any(|line| line["warnings"] == json!([])), "{text}: {lines:?}");
        }
    });
}

#[test]
fn a_join_by_time_after_a_selected_table_keeps_the_rows_of_that_time() {
    on_one_node(async |node| {
        declare(&node, KINDS[0]).await;
        pass(Duration::from_secs(1)).await;
        node.sql("UPDATE people SET n = 71 WHERE id = 7").await;
        let text = "SELECT u.n FROM posts p JOIN (SELECT * FROM rooms WHERE team = ?) r ON r.id = p.room \
                    JOIN people FOR SYSTEM_TIME AS OF p.ROWTIME u ON u.id = r.team WHERE p.team = ?";
        let warnings = node.queries.check_ticket_query(&me(), &ticket_query(text)).await.expect(text);
        assert!(warnings.is_empty(), "{warnings:?}");
        let lines = lines_of(&mut run(&node, text).await.expect(text), text).await;
        assert_eq!(numbers(&lines), json!([70, 70, 70]));
    });
}

#[test]
fn a_membership_that_a_processor_writes_is_rejected_in_each_spelling_and_a_plain_view_is_not() {
    on_one_node(async |node| {
        declare(&node, KINDS[0]).await;
        let rows = "AS SELECT id, room, member FROM members WHERE member = 7";
        node.sql(&format!(
            "CREATE TABLE stored {rows}; CREATE MATERIALIZED VIEW kept {rows}; CREATE VIEW plain {rows}"
        ))
        .await;
        node.sql("CREATE VIEW hidden AS SELECT room, member FROM stored").await;
        for (members, is_derived) in [("stored", true), ("kept", true), ("hidden", true), ("plain", false)] {
            for rest in [
                format!("WHERE room IN (SELECT room FROM {members} WHERE member = ?)"),
                format!("WHERE EXISTS (SELECT 1 FROM {members} b WHERE b.room = p.room AND b.member = ?)"),
                format!("JOIN {members} b ON b.room = p.room WHERE b.member = ?"),
            ] {
                for kind in ["", "LIVE "] {
                    let text = format!("{kind}SELECT p.n FROM posts p {rest}");
                    let checked = node.queries.check_ticket_query(&me(), &ticket_query(&text)).await;
                    let reason = checked.err().map(|error| error.to_string()).unwrap_or_default();
                    assert_eq!(reason.contains("a removed member would keep access"), is_derived, "{text}: {reason}");
                    assert_eq!(run(&node, &text).await.is_err(), is_derived, "{text}");
                }
            }
        }
    });
}
