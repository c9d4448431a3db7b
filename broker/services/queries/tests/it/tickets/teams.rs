//! The members of a team, whose live queries share one computation.

use std::time::Duration;

use levada_api::NamedQuery;
use levada_harness::{me, simulate};
use levada_model::TicketQuery;
use levada_queries::BearerLines;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{next_lines, query_of, run_as};
use crate::support::{Cluster, Node, on_one_node, rows_of};

const MEMBERS: &str =
    "CREATE TABLE members (id STRING PRIMARY KEY, member STRING, room INT) WITH (PARTITIONS=1, REPLICAS=1)";
const POSTS: &str = "CREATE STREAM posts (room INT, author STRING, n INT) WITH (PARTITIONS=1, REPLICAS=1)";
const ROOMS: &str = "room IN (SELECT room FROM members WHERE member = ?)";

/// Returns with the rows of the first version. Each `?` is the member.
async fn open(node: &Node, member: &str, sql: &str) -> (BearerLines, Vec<Value>) {
    let params = vec![Some(json!(member).to_string()); sql.matches('?').count()];
    let query = TicketQuery { params, ..query_of(sql) };
    let mut lines = run_as(node, member, query, NamedQuery::default()).await.expect("the query starts");
    let rows = sync(&mut lines).await;
    (lines, rows)
}

/// The rows that come up to the version with all earlier writes.
async fn sync(lines: &mut BearerLines) -> Vec<Value> {
    lines.sync();
    let mut rows = Vec::new();
    while !lines.query_lines().is_synced() {
        rows.extend(rows_of(&next_lines(lines).await));
    }
    rows
}

async fn computations(node: &Node) -> u64 {
    node.queries.running(&me()).await.0[0].live.expect("it is live").computations
}

#[test]
fn members_with_equal_rooms_share_a_computation_and_outlast_its_first_member_and_a_new_view() {
    on_one_node(async |node| {
        node.sql(&format!("{MEMBERS}; {POSTS}; CREATE VIEW shown AS SELECT room, n FROM posts")).await;
        node.sql("INSERT INTO members VALUES ('a', 'ana', 7), ('b', 'ben', 7), ('c', 'cy', 7), ('d', 'di', 8)").await;
        let sql = format!("LIVE SELECT n FROM shown WHERE {ROOMS} ORDER BY n DESC LIMIT 2");
        let mut team = Vec::new();
        for member in ["ana", "ben", "cy"] {
            team.push(open(&node, member, &sql).await.0);
        }
        let (mut other, _) = open(&node, "di", &sql).await;
        let before = computations(&node).await;
        node.sql("INSERT INTO posts VALUES (7, 'ana', 1)").await;
        for lines in &mut team {
            assert_eq!(rows_of(&next_lines(lines).await), [json!({"n": 1})]);
        }
        assert!(sync(&mut other).await.is_empty());
        assert_eq!((computations(&node).await - before, node.queries.stats().running), (1, 4));

        let mut removed = team.remove(0);
        node.sql("DELETE FROM members WHERE id = 'a'; INSERT INTO posts VALUES (7, 'ben', 2)").await;
        assert!(sync(&mut removed).await.is_empty());
        drop(removed);
        assert_eq!(sync(&mut team[0]).await, [json!({"n": 2})]);
        node.sql("CREATE OR REPLACE VIEW shown AS SELECT room, n * 10 AS n FROM posts").await;
        for lines in &mut team {
            assert!(sync(lines).await.ends_with(&[json!({"n": 20}), json!({"n": 10})]));
        }
    });
}

#[test]
fn members_share_nothing_if_the_rest_of_the_query_uses_their_values() {
    for select in [
        format!("SELECT COUNT(*) AS n FROM posts WHERE {ROOMS} AND author = ?"),
        format!("SELECT SUM(n) AS n FROM (SELECT n FROM posts WHERE {ROOMS} ORDER BY author = ? DESC LIMIT 1)"),
        format!(
            "SELECT MAX(n) AS n FROM (SELECT SUM(CASE WHEN author = ? THEN 1 END) OVER () AS n FROM posts WHERE {ROOMS})"
        ),
    ] {
        on_one_node(async |node| {
            node.sql(&format!("{MEMBERS}; {POSTS}; INSERT INTO members VALUES ('a', 'ana', 7), ('b', 'ben', 7)")).await;
            node.sql("INSERT INTO posts VALUES (7, 'ana', 1), (7, 'ben', 2), (7, 'ben', 2)").await;
            let sql = format!("LIVE {select}");
            let (_lines, of_ana) = open(&node, "ana", &sql).await;
            let (_, of_ben) = open(&node, "ben", &sql).await;
            assert_eq!([of_ana, of_ben], [[json!({"n": 1})], [json!({"n": 2})]], "{sql}");
        });
    }
}

/// The viewers' node is cut off from the members, so it hears of the post before it hears of the removal.
#[test]
fn a_removed_member_gets_no_later_row_of_the_shared_computation() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let first = cluster.node(1);
        first.sql(&format!("{MEMBERS}; {POSTS}; INSERT INTO members VALUES ('a', 'ana', 7), ('b', 'ben', 7)")).await;
        let of_members = cluster.leader("members", 0).await;
        let of_posts = cluster.leader("posts", 0).await;
        assert_ne!(of_members, of_posts);
        let of_viewers = cluster.other_than(&[of_members, of_posts]);
        let node = cluster.node(of_viewers);
        let sql = format!("LIVE SELECT n FROM posts WHERE {ROOMS}");
        let (mut ana, _) = open(&node, "ana", &sql).await;
        let (mut ben, _) = open(&node, "ben", &sql).await;

        let writer = cluster.node(of_posts);
        let now = writer.processors.engine().now().0;
        cluster.cut(of_viewers, of_members);
        writer.write("members", &[("a", "", now)]).await;
        writer.write("posts", &[("", r#"{"room":7,"n":1}"#, now)]).await;
        let while_cut = timeout(Duration::from_millis(300), next_lines(&mut ana)).await;
        assert!(while_cut.is_err(), "{while_cut:?}");
        cluster.heal();
        assert_eq!([sync(&mut ana).await, sync(&mut ben).await], [vec![], vec![json!({"n": 1})]]);
    });
}
