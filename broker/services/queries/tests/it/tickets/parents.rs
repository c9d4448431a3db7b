//! A customer with so many parent rows that their list is packed.

use std::assert_matches;

use levada_api::NamedQuery;
use levada_harness::produce;
use levada_model::TicketQuery;
use levada_queries::{BearerError, BearerLines, QueryCause};
use levada_soak::quick_or_full;
use levada_sql::limits::{SQL_LIVE_ROWS_MAX, SQL_MEMBERSHIP_BYTES_MAX};
use serde_json::{Value, json};

use super::{next_lines, query_of, run_as};
use crate::support::{Node, on_one_node, record_at, rows_of};

const IN_CARDS: &str = "SELECT n FROM notes WHERE card IN (SELECT id FROM cards WHERE team = ?) ORDER BY n LIMIT 20";

/// Team 7 has so many cards, and two of them have a child. The child of team 8 has a bad value.
async fn declare(node: &Node, count: usize, id_bytes: usize) {
    node.sql(
        "CREATE TABLE cards (id STRING PRIMARY KEY, team INT) WITH (PARTITIONS=1);
         CREATE TABLE notes (id STRING PRIMARY KEY, card STRING, n INT) WITH (PARTITIONS=1);
         CREATE STREAM activity (card STRING, n INT) WITH (PARTITIONS=1);
         INSERT INTO cards VALUES ('foreign', 8)",
    )
    .await;
    let ids: Vec<_> = (0..count).map(|number| format!("'\"\\{number:0id_bytes$}")).collect();
    for ids in ids.chunks(100) {
        produce(node, "cards", ids.iter().map(|id| record_at(id, r#"{"team":7}"#, 1)).collect()).await;
    }
    let [first, last] = [0, count - 1].map(|index| ids[index].as_str());
    for (key, card, n) in [("a", first, json!(1)), ("b", last, json!(2)), ("c", "foreign", json!("x"))] {
        for topic in ["notes", "activity"] {
            node.write(topic, &[(key, &json!({ "card": card, "n": n }).to_string(), 2)]).await;
        }
    }
}

async fn open(node: &Node, sql: &str) -> Result<BearerLines, BearerError> {
    let query = TicketQuery { params: vec![Some("7".to_owned()); sql.matches('?').count()], ..query_of(sql) };
    run_as(node, "ana", query, NamedQuery::default()).await
}

/// The rows up to the end of the result or of a version, which must have no warning.
async fn next_rows(lines: &mut BearerLines) -> Value {
    let mut all = Vec::<Value>::new();
    while all.last().is_none_or(|line| line["type"] != "end" && line["type"] != "caught_up") {
        all.extend(next_lines(lines).await);
    }
    assert!(all.iter().all(|line| line["type"] != "warning" && line["warnings"][0].is_null()), "{all:?}");
    rows_of(&all).iter().map(|row| row["n"].clone()).collect()
}

#[test]
fn each_spelling_finds_the_children_of_more_than_a_thousand_parents() {
    on_one_node(async |node| {
        declare(&node, 1_001, 4).await;
        for sql in [
            IN_CARDS,
            "SELECT a.n FROM activity a JOIN cards c ON c.id = a.card WHERE c.team = ? ORDER BY a.ROWTIME, a.n LIMIT 20",
            "SELECT n FROM activity a WHERE EXISTS (SELECT 1 FROM cards c WHERE c.id = a.card AND team = ?) ORDER BY n",
            "SELECT n FROM notes WHERE id = CAST(? AS STRING) OR card IN (SELECT id FROM cards WHERE team = ?) ORDER BY n",
            "SELECT g.n FROM cards c JOIN (SELECT card, SUM(n) AS n FROM activity GROUP BY card) g ON g.card = c.id \
             WHERE c.team = ? ORDER BY g.n",
        ] {
            for sql in [sql.to_owned(), format!("LIVE {sql}")] {
                assert_eq!(next_rows(&mut open(&node, &sql).await.expect(&sql)).await, json!([1, 2]), "{sql}");
            }
        }
    });
}

#[test]
fn a_live_query_follows_parents_that_exceed_the_text_of_a_statement() {
    on_one_node(async |node| {
        let (count, id_bytes) = quick_or_full((600, 500), (SQL_LIVE_ROWS_MAX + 1, 36));
        declare(&node, count, id_bytes).await;
        let mut lines = open(&node, &format!("LIVE {IN_CARDS}")).await.expect("the query starts");
        assert_eq!(next_rows(&mut lines).await, json!([1, 2]));
        node.sql("INSERT INTO notes VALUES ('d', 'new', 3); INSERT INTO cards VALUES ('new', 7)").await;
        assert_eq!(next_rows(&mut lines).await, json!([3]));
    });
}

#[test]
fn the_bearer_reads_which_limit_its_parents_exceed() {
    on_one_node(async |node| {
        let id_bytes = 8 << 10;
        declare(&node, SQL_MEMBERSHIP_BYTES_MAX / id_bytes, id_bytes).await;
        let mut live = open(&node, &format!("LIVE {IN_CARDS}")).await.expect("the query starts");
        for error in [open(&node, IN_CARDS).await.err().expect("it fails"), live.failure().await] {
            let BearerError::Shown(error) = error else { panic!("{error:?}") };
            assert_matches!(error.cause, QueryCause::MembershipTooLarge, "{error:?}");
        }
    });
}
