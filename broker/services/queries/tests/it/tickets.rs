//! The named queries of tickets in a cluster, and in time. Not here: their routes and frames (the tests of
//! `levada-http`).

#![expect(clippy::result_large_err, reason = "the helpers return the error of the service")]

mod live;
mod moves;
mod neighbours;
mod parents;
mod selectors;
mod teams;

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use levada_api::NamedQuery;
use levada_engine::{Presented, TicketScope};
use levada_harness::{me, pass, produce, simulate};
use levada_model::{RequestSource, TicketQuery};
use levada_queries::{BearerError, BearerLines, QueryCause, QueryError};
use levada_sql::limits::SQL_INTERVAL_MS_MAX;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

pub(crate) use self::selectors::lines_of;
use crate::support::{Cluster, Node, on_one_node, record_at, rows_of};

const SALES: &str = "SELECT n FROM s WHERE shop = 7 EMIT CHANGES";

fn query_of(sql: &str) -> TicketQuery {
    TicketQuery { sql: sql.to_owned(), from: Some("earliest".to_owned()), ..TicketQuery::default() }
}

/// Runs a query with a new ticket.
pub(crate) async fn run_as(
    node: &Node,
    subject: &str,
    query: TicketQuery,
    request: NamedQuery,
) -> Result<BearerLines, BearerError> {
    let mut scope = TicketScope { subject: Some(subject.to_owned()), ..TicketScope::default() };
    scope.rights.queries.insert("q".to_owned(), Arc::new(query));
    let ticket = node.create_ticket(&me(), scope, 600_000).await.expect("a ticket").secret;
    let who = node.authenticate(Presented::Ticket(ticket.expose()), RequestSource::default()).expect("a login");
    node.queries.run_named(&who, NamedQuery { name: "q".to_owned(), ..request }).await
}

pub(crate) async fn follow(node: &Node, sql: &str, cursor: Option<String>) -> BearerLines {
    run_as(node, "ana", query_of(sql), NamedQuery { cursor, ..NamedQuery::default() }).await.expect("the query starts")
}

pub(crate) async fn next_lines(lines: &mut BearerLines) -> Vec<Value> {
    let chunk = lines.next().await.expect("the query continues").expect("the query has no error");
    chunk.iter().map(|(_, line)| serde_json::from_slice(line).expect("JSON")).collect()
}

/// The lines of the next chunk that has a row or a deletion.
async fn next_changes(lines: &mut BearerLines) -> Vec<Value> {
    loop {
        let next = next_lines(lines).await;
        if next.iter().any(|line| line["type"] == "row" || line["type"] == "delete") {
            return next;
        }
    }
}

/// All lines up to the end, or up to a second without one.
pub(crate) async fn lines_until_quiet(mut lines: BearerLines) -> Vec<Value> {
    let mut all = Vec::new();
    while let Ok(Some(chunk)) = timeout(Duration::from_secs(1), lines.next()).await {
        let chunk = chunk.expect("the query has no error");
        all.extend(chunk.iter().map(|(_, line)| serde_json::from_slice::<Value>(line).expect("JSON")));
    }
    all
}

#[test]
fn a_cursor_and_a_hashed_key_are_the_same_at_another_node_after_the_first_has_failed() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let first = cluster.node(1);
        first.create_stream("s", 3).await;
        first.create_table("t", 3).await;
        cluster.in_sync().await;
        let table = "SELECT n FROM t WHERE shop = 7 EMIT CHANGES";
        for topic in ["s", "t"] {
            first.write(topic, &[("a", r#"{"shop":7,"n":1}"#, 1), ("b", r#"{"shop":8,"n":2}"#, 1)]).await;
        }
        let key = next_changes(&mut follow(&first, table, None).await).await[0]["key"].clone();
        assert!(key.is_string() && key != "a", "{key}");
        let lines = next_changes(&mut follow(&first, SALES, None).await).await;
        let cursor = lines.last().and_then(|line| line["cursor"].as_str()).expect("a cursor").to_owned();

        drop(first);
        cluster.kill(1);
        pass(Duration::from_secs(30)).await;
        let second = cluster.node(2);
        second.write("s", &[("a", r#"{"shop":7,"n":3}"#, 2)]).await;
        assert_eq!(rows_of(&next_changes(&mut follow(&second, SALES, Some(cursor)).await).await), [json!({"n": 3})]);
        let mut lines = follow(&second, table, None).await;
        assert_eq!(next_changes(&mut lines).await[0]["key"], key);
        second.write("t", &[("b", "", 2), ("a", "", 2)]).await;
        assert!(next_changes(&mut lines).await.contains(&json!({"type": "delete", "key": key})));
    });
}

#[test]
fn progress_comes_at_a_fixed_interval_and_always_differs_whether_or_not_others_write() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        let mut lines = follow(&node, SALES, None).await;
        let mut last = next_lines(&mut lines).await;
        for others in [0, 0, 5, 0] {
            let began = Instant::now();
            let writing = async {
                for _ in 0..others {
                    node.write("s", &[("", r#"{"shop":8}"#, 1)]).await;
                    pass(Duration::from_secs(1)).await;
                }
            };
            let (next, ()) = tokio::join!(next_lines(&mut lines), writing);
            assert_eq!(
                (next.len(), &next[0]["type"], began.elapsed().as_secs()),
                (1, &json!("progress"), 9),
                "{next:?}"
            );
            assert_ne!(next.last(), last.last());
            last = next;
        }
    });
}

#[test]
fn an_interval_is_rounded_up_so_that_pages_share_runs() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        let count = query_of("SELECT COUNT(*) AS n FROM s EMIT CHANGES");
        let mut viewers = Vec::new();
        for (interval_ms, runs) in
            [(None, 1), (Some(0), 1), (Some(1), 2), (Some(100), 2), (Some(500), 3), (Some(201), 3)]
        {
            let request = NamedQuery { interval_ms, ..NamedQuery::default() };
            let mut viewer = run_as(&node, "ana", count.clone(), request).await.expect("the query starts");
            while next_lines(&mut viewer).await.iter().all(|line| line["type"] != "caught_up") {}
            assert_eq!(node.queries.stats().running, runs, "{interval_ms:?}");
            viewers.push(viewer);
        }
        let mut last = viewers.pop().expect("a viewer");
        let began = Instant::now();
        for _ in 0..2 {
            node.write("s", &[("", "{}", 1)]).await;
            next_changes(&mut last).await;
        }
        assert!((500..600).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());

        let request = NamedQuery { interval_ms: Some(SQL_INTERVAL_MS_MAX + 1), ..NamedQuery::default() };
        let error = run_as(&node, "ana", count, request).await.err();
        let Some(BearerError::Shown(QueryError { cause, .. })) = error else { panic!("{error:?}") };
        assert_matches!(cause, QueryCause::Field { field: "interval_ms", .. });
    });
}

/// A query that keeps much memory; none if it does not get that.
async fn start_large(node: &Node, subject: &str) -> Option<BearerLines> {
    let query = query_of("SELECT n, COUNT(*) FROM s GROUP BY n EMIT CHANGES LIMIT 9999");
    let mut lines = run_as(node, subject, query, NamedQuery::default()).await.expect("the query starts");
    let failure = async { while lines.next().await.expect("the query continues").is_ok() {} };
    timeout(Duration::from_secs(1), failure).await.is_err().then_some(lines)
}

#[test]
fn the_queries_of_one_subject_leave_memory_for_those_of_another() {
    on_one_node(async |node| {
        let node = node.with_sql_memory(2 << 20);
        node.create_stream("s", 1).await;
        produce(&node, "s", (0..750).map(|n| record_at("k", &json!({ "n": n }).to_string(), 1)).collect()).await;
        let mut running = Vec::new();
        while let Some(lines) = start_large(&node, "greedy").await {
            running.push(lines);
            assert!(running.len() < 100, "the memory has no limit");
        }
        assert!(running.len() > 1, "only {} queries have fitted", running.len());
        assert!(start_large(&node, "modest").await.is_some(), "after {} queries", running.len());
    });
}

#[test]
fn a_bearer_continues_a_union_with_a_look_up_at_its_cursor() {
    on_one_node(async |node| {
        node.sql("CREATE STREAM s (shop INT, n INT); CREATE STREAM r (shop INT, n INT); CREATE TABLE t (n INT PRIMARY KEY, m INT)").await;
        node.sql("INSERT INTO t VALUES (1, 10), (2, 20); INSERT INTO s VALUES (7, 1); INSERT INTO r VALUES (8, 9)")
            .await;
        let sql = "SELECT t.m FROM s JOIN t ON s.n = t.n WHERE s.shop = 7 UNION ALL SELECT n FROM r WHERE shop = 7 EMIT CHANGES";
        let mut cursor = None;
        for (wanted, next) in [(10, "r VALUES (7, 3)"), (3, "s VALUES (7, 2)"), (20, "s VALUES (8, 2)")] {
            let lines = lines_until_quiet(follow(&node, sql, cursor).await).await;
            assert_eq!(rows_of(&lines), [json!({ "m": wanted })]);
            cursor = lines.last().and_then(|line| line["cursor"].as_str()).map(str::to_owned);
            node.sql(&format!("INSERT INTO {next}")).await;
        }
    });
}

#[test]
fn a_tail_counts_only_the_records_of_the_bearer() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        let values = (0..9_000).map(|n| json!({ "shop": if n % 2_000 == 0 { 7 } else { 8 }, "n": n / 2_000 }));
        produce(&node, "s", values.map(|value| record_at("", &value.to_string(), 1)).collect()).await;
        for (sql, from, wanted) in [
            (SALES, "tail:3", &[2, 3, 4][..]),
            (SALES, "tail:50", &[0, 1, 2, 3, 4]),
            ("SELECT n FROM s WHERE shop = 9 EMIT CHANGES", "tail:3", &[]),
            ("SELECT COUNT(*) AS n FROM s WHERE shop IN (6, 7)", "tail:4", &[4]),
        ] {
            let query = TicketQuery { from: Some(from.to_owned()), ..query_of(sql) };
            let lines = run_as(&node, "ana", query, NamedQuery::default()).await.expect("the query starts");
            let wanted: Vec<_> = wanted.iter().map(|n| json!({ "n": n })).collect();
            assert_eq!(rows_of(&lines_until_quiet(lines).await), wanted, "{sql}, {from}");
        }
    });
}

#[test]
fn the_maker_of_a_ticket_is_warned_of_a_tail_that_counts_all_records() {
    on_one_node(async |node| {
        node.sql("CREATE STREAM s (shop STRING, n INT) WITH (PARTITIONS=1)").await;
        for (rest, from, count) in [
            ("shop = 'a'", "tail:3", 0),
            ("shop LIKE 'a%'", "earliest", 0),
            ("shop LIKE 'a%'", "tail:3", 1),
            ("LOWER(shop) = 'a'", "tail:3", 1),
            ("shop = 'a' UNION ALL SELECT n FROM s WHERE shop = 'b'", "tail:3", 1),
        ] {
            let sql = format!("SELECT n FROM s WHERE {rest} EMIT CHANGES");
            let query = TicketQuery { from: Some(from.to_owned()), ..query_of(&sql) };
            let warnings = node.queries.check_ticket_query(&me(), &query).await.expect(rest);
            assert_eq!(
                warnings.iter().filter(|warning| warning.cause.contains("tail:N counts")).count(),
                count,
                "{rest}, {from}"
            );
        }
    });
}
