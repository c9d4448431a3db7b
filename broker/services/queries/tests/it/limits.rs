//! The limits of queries: memory, their number, sizes in the text and of values, and a client that is slow or gone.

use std::assert_matches;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use levada_api::SqlRequest;
use levada_harness::{me, name, pass, produce};
use levada_queries::{QueryCause, QueryError};
use levada_sql::SqlErrorKind;
use levada_sql::limits::SQL_TEXT_BYTES_MAX;
use serde_json::json;
use serde_json::value::to_raw_value;
use tokio::time::{Instant, timeout};

use crate::support::{FEW_QUERIES, Node, on_one_node, record_at, sql_request};

const MEMORY_BYTES: u64 = 2 << 20;

/// Records with different keys, and the values `{"n":…}` in no order.
async fn fill(node: &Node, topic: &str, count: usize) {
    for first in (0..count).step_by(250) {
        let records =
            (first..first + 250).map(|key| record_at(&key.to_string(), &json!({"n": key * 7 % count}).to_string(), 1));
        produce(node, topic, records.collect()).await;
    }
}

#[track_caller]
fn assert_too_large(error: &QueryError, text: &str) {
    let is_too_large = matches!(&error.cause, QueryCause::Sql(error) if error.kind == SqlErrorKind::TooLarge);
    assert!(is_too_large && error.to_string().contains(text), "expected {text}: {error:?}");
}

#[test]
fn a_query_ends_beyond_its_memory_and_one_with_a_limit_stays_within_it() {
    on_one_node(async |node| {
        let node = node.with_sql_memory(MEMORY_BYTES);
        node.create_stream("s", 8).await;
        fill(&node, "s", 10_000).await;
        let too_large = [
            "SELECT * FROM s ORDER BY n",
            "SELECT n, COUNT(*) FROM s GROUP BY n",
            "SELECT COUNT(DISTINCT LPAD(ROWKEY, 64, 'xxxxxxxx')) FROM s",
            "SELECT n, COUNT(*) FROM s GROUP BY n EMIT CHANGES",
            "SELECT COUNT(*) FROM s a JOIN s b ON a.n = b.n",
            "SELECT COUNT(*) FROM s a JOIN s b ON a.n < b.n",
            "SELECT LEAD(n) OVER (ORDER BY n) FROM s",
            "SELECT n FROM s WHERE n IN (SELECT n + 1 FROM s)",
        ];
        for sql in too_large {
            assert_too_large(&node.error(sql).await, "more than 524288 bytes of memory");
            assert_eq!((node.queries.stats().memory_bytes, node.queries.stats().running), (0, 0), "{sql}");
        }
        let few = node.rows("SELECT COUNT(*) AS n FROM s a JOIN s b ON a.n < b.n WHERE b.n < 4").await;
        assert_eq!(few, [json!({"n": 6})]);
        let top = node.rows("SELECT n FROM s ORDER BY n DESC LIMIT 3").await;
        assert_eq!(top, [json!({"n": 9_999}), json!({"n": 9_998}), json!({"n": 9_997})]);
        assert_eq!(node.rows("SELECT COUNT(*) AS n FROM s").await, [json!({"n": 10_000})]);
    });
}

#[test]
fn queries_share_the_memory_of_the_node_with_indexes_which_are_dropped_first() {
    on_one_node(async |node| {
        let node = node.with_sql_memory(1 << 20);
        for (topic, keys) in [("a", 4_000), ("b", 4_000), ("c", 4_000), ("d", 4_000), ("large", 15_000)] {
            node.create_table(topic, 1).await;
            fill(&node, topic, keys).await;
        }
        for topic in ["a", "b", "c", "d"] {
            assert!(node.queries.lookup(&me(), &name(topic), b"7", Duration::ZERO).await.unwrap().record.is_some());
            assert!(node.queries.stats().memory_bytes <= 1 << 20);
        }
        assert_eq!(node.queries.stats().key_indexes, 3);
        assert!(node.queries.lookup(&me(), &name("large"), b"7", Duration::ZERO).await.unwrap().record.is_some());
        assert!(node.queries.stats().memory_bytes <= 1 << 20);

        node.create_stream("s", 1).await;
        fill(&node, "s", 750).await;
        let mut running = Vec::new();
        let error = loop {
            assert!(running.len() < 16, "the memory has no limit");
            let mut live = node
                .subscribe(&me(), sql_request("SELECT n, COUNT(*) FROM s GROUP BY n EMIT CHANGES LIMIT 9999"))
                .await;
            match tokio::time::timeout(Duration::from_secs(1), live.error()).await {
                Ok(error) => break error,
                Err(_) => running.push(live),
            }
        };
        assert!(
            running.len() >= 4 && matches!(error.cause, QueryCause::Busy(_)),
            "{} queries, then {error:?}",
            running.len()
        );
        assert_eq!(node.queries.stats().key_indexes, 0);
        assert_eq!(node.rows("SELECT n FROM s LIMIT 1").await.len(), 1, "a small query still runs");
    });
}

#[test]
fn each_limit_of_a_text_or_a_value_ends_the_query() {
    let joins: String = (1..=17).map(|at| format!(" JOIN s a{at} ON a0.n = a{at}.n")).collect();
    let cases = [
        (format!("SELECT '{}' FROM s", "x".repeat(SQL_TEXT_BYTES_MAX)), "262144"),
        (format!("SELECT {}n{} FROM s", "ABS(".repeat(65), ")".repeat(65)), "64"),
        (format!("SELECT a0.n FROM s a0{joins}"), "16"),
        (format!("SELECT {} FROM s", vec!["n + 1"; 1_001].join(", ")), "1000"),
        ("SELECT COLLECT_LIST(LPAD(ROWKEY, 2000, 'xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx')) FROM s".to_owned(), "a group"),
        ("SELECT TOPK(LPAD(ROWKEY, 2000, 'xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx'), 1000) FROM s".to_owned(), "1048576"),
        ("SELECT LPAD('', 2000000 + CAST(n AS INT), 'x') FROM s".to_owned(), "offset 0 of s"),
    ];
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        fill(&node, "s", 1_250).await;
        for (sql, text) in cases {
            assert_too_large(&node.error(&sql).await, text);
        }
        let params = vec![to_raw_value(&vec![1; SQL_TEXT_BYTES_MAX / 2]).unwrap()];
        let error = node.try_sql(&me(), SqlRequest { params, ..sql_request("SELECT ? FROM s") }).await.unwrap_err();
        assert_too_large(&error, "params");
    });
}

#[test]
fn a_node_runs_so_many_queries_and_a_dropped_request_frees_its_place() {
    on_one_node(async |node| {
        let node = node.with_few_queries(1 << 30);
        node.sql("CREATE STREAM s (n INT)").await;
        let mut running = Vec::new();
        for _ in 0..FEW_QUERIES {
            running.push(node.subscribe(&me(), sql_request("SELECT COUNT(*) FROM s EMIT CHANGES LIMIT 9")).await);
        }
        assert_matches!(node.error("SELECT n FROM s").await.cause, QueryCause::Busy(_));
        node.sql("INSERT INTO s VALUES (1)").await;
        running.truncate(1);
        pass(Duration::from_millis(1)).await;
        assert_eq!((node.queries.stats().running, node.rows("SELECT n FROM s").await.len()), (1, 1));
    });
}

#[test]
fn a_client_that_takes_no_lines_holds_its_query_back_and_no_other() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        fill(&node, "s", 6_000).await;
        let mut slow = node.subscribe(&me(), sql_request("SELECT ROWOFFSET AS at FROM s")).await;
        pass(Duration::from_secs(60)).await;
        assert_eq!(node.rows("SELECT COUNT(*) AS n FROM s").await, [json!({"n": 6_000})]);
        assert_eq!(node.queries.stats().running, 1);
        let mut next = 0;
        while let Some(chunk) = slow.lines.next().await {
            let chunk = chunk.unwrap();
            assert!(chunk.len() <= 1_000);
            for (_, line) in chunk.iter().filter(|(_, line)| line.starts_with(br#"{"type":"row""#)) {
                assert_eq!(str::from_utf8(line).unwrap(), format!(r#"{{"type":"row","row":{{"at":{next}}}}}"#));
                next += 1;
            }
        }
        assert_eq!(next, 6_000);
    });
}

/// A slice in the queue. If another one is before it, it keeps its turn until it is dropped, because nothing polls it
/// again.
fn queue_slice(node: &Node) -> LocalBoxFuture<'_, ()> {
    let mut slice = async { node.processors.slices(&me()).run(|| ()).await }.boxed_local();
    assert!((&mut slice).now_or_never().is_none());
    slice
}

#[test]
fn a_query_sends_progress_while_any_of_its_slices_waits_for_its_turn() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        fill(&node, "s", 250).await;
        let mut query = node.subscribe(&me(), sql_request("SELECT n FROM s ORDER BY n")).await;
        let [_, mut blocker] = [queue_slice(&node), queue_slice(&node)];
        let mut blocked_at = Instant::now();
        let mut turns = 0;
        let mut rows = 0;
        while let Some(line) = timeout(Duration::from_secs(10), query.next()).await.expect("a line in 10 s") {
            rows += usize::from(line.unwrap()["type"] == "row");
            if blocked_at.elapsed() > Duration::from_secs(10) {
                drop(std::mem::replace(&mut blocker, queue_slice(&node)));
                (blocked_at, turns) = (Instant::now(), turns + 1);
            }
        }
        assert!(rows == 250 && turns >= 3, "{rows} rows in {turns} turns");
    });
}

#[test]
fn a_look_up_gives_up_on_a_slow_build_of_its_index_which_continues() {
    on_one_node(async |node| {
        node.create_table("t", 1).await;
        fill(&node, "t", 500).await;
        node.write("t", &[("last", "{}", 1)]).await;
        let who = me();
        let topic = name("t");
        let [_, blocker] = [queue_slice(&node), queue_slice(&node)];
        let began = Instant::now();
        let busy = node.queries.lookup(&who, &topic, b"last", Duration::ZERO).await;
        assert_matches!(busy, Err(QueryError { cause: QueryCause::Busy(_), .. }));
        assert_eq!((began.elapsed().as_secs(), node.queries.stats().memory_bytes), (20, 0));
        drop(blocker);
        pass(Duration::from_millis(1)).await;
        assert!(node.queries.stats().memory_bytes > 0);
        assert!(node.queries.lookup(&who, &topic, b"last", Duration::ZERO).await.unwrap().record.is_some());
    });
}
