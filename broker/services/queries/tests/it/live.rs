//! Live queries: their versions, what starts a computation, and their limits. Not here: random ones (`seeded`), and
//! those of tickets (`tickets::live`).

mod savings;
mod seeded;

use std::assert_matches;
use std::time::Duration;

use levada_access::{AccessChange, Grant, Pattern, Subject};
use levada_api::{LiveClock, LiveCosts, SqlRequest};
use levada_fake_host::module;
use levada_harness::{me, pass, produce, simulate};
use levada_model::{Login, ModuleName, Operation, Principal, RequestSource, ResourceKind};
use levada_queries::QueryCause;
use levada_sql::limits::SQL_LIVE_ROWS_MAX;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::support::{Cluster, Node, Subscription, on_one_node, record_at, rows_of, sql_request};

const TABLE: &str = "CREATE TABLE t (id STRING PRIMARY KEY, shop INT, n INT)";

/// A client of a live query.
pub(crate) struct Page {
    pub(crate) lines: Subscription,
    /// Each with its key.
    pub(crate) rows: Vec<(Value, Value)>,
    pub(crate) warnings: Value,
}

impl Page {
    /// Returns with the first version.
    pub(crate) async fn open(node: &Node, sql: &str) -> Self {
        Self::open_as(node, &me(), sql_request(sql)).await
    }

    async fn open_as(node: &Node, who: &Principal, request: SqlRequest) -> Self {
        let mut page = Self { lines: node.subscribe(who, request).await, rows: Vec::new(), warnings: Value::Null };
        page.take_version().await;
        page
    }

    pub(crate) async fn take_version(&mut self) {
        loop {
            let line = self.lines.line().await;
            self.apply(&line);
            if line["type"] == "caught_up" {
                return;
            }
        }
    }

    pub(crate) async fn sync(&mut self) {
        self.lines.lines.sync();
        while !self.lines.lines.is_synced() {
            self.take_version().await;
        }
    }

    /// Takes the lines of some time, and returns their types.
    pub(crate) async fn follow(&mut self, ms: u64) -> String {
        let lines = self.lines.lines_within(ms).await;
        lines.iter().for_each(|line| self.apply(line));
        lines.iter().filter_map(|line| line["type"].as_str()).collect::<Vec<_>>().join(" ")
    }

    fn apply(&mut self, line: &Value) {
        let known = self.rows.iter().position(|(key, _)| *key == line["key"]);
        match (line["type"].as_str().expect("a type"), known) {
            ("columns", _) if line["live"] == true => self.rows.clear(),
            ("row", Some(index)) => self.rows[index].1 = line["row"].clone(),
            ("row", None) => self.rows.push((line["key"].clone(), line["row"].clone())),
            ("delete", Some(index)) => drop(self.rows.remove(index)),
            ("caught_up", _) => {
                self.warnings = line["warnings"].clone();
                if let Some(order) = line["order"].as_array() {
                    assert_eq!(order.len(), self.rows.len(), "{line}");
                    self.rows
                        .sort_by_cached_key(|(key, _)| order.iter().position(|listed| listed == key).expect("a key"));
                }
            }
            _ => panic!("unexpected {line}"),
        }
    }

    fn column(&self, name: &str) -> Value {
        self.rows.iter().map(|(_, row)| row[name].clone()).collect()
    }
}

/// The costs of the only running query.
async fn costs(node: &Node) -> LiveCosts {
    let (queries, _) = node.queries.running(&me()).await;
    assert_eq!(queries.len(), 1, "{queries:?}");
    queries[0].live.expect("it is live")
}

fn now_ms(node: &Node) -> i64 {
    node.processors.engine().now().0
}

#[test]
fn a_top_has_its_order_for_each_viewer_and_only_changed_rows_are_sent() {
    on_one_node(async |node| {
        node.sql(&format!("{TABLE}; INSERT INTO t VALUES ('a', 7, 30), ('b', 7, 20), ('c', 7, 10)")).await;
        let top = "LIVE SELECT id, n FROM t WHERE shop = 7 ORDER BY n DESC LIMIT 3";
        let mut first = Page::open(&node, top).await;
        for (change, lines, rows) in [
            ("INSERT INTO t VALUES ('a', 7, 31)", "row caught_up", json!([31, 20, 10])),
            ("INSERT INTO t VALUES ('c', 7, 40)", "row caught_up", json!([40, 31, 20])),
            ("INSERT INTO t VALUES ('d', 7, 5)", "", json!([40, 31, 20])),
            ("INSERT INTO t VALUES ('a', 8, 31)", "delete row caught_up", json!([40, 20, 5])),
            ("DELETE FROM t WHERE id = 'c'", "delete caught_up", json!([20, 5])),
        ] {
            node.sql(change).await;
            let second = Page::open(&node, top).await;
            assert_eq!(first.follow(100).await, lines, "{change}");
            assert_eq!([first.column("n"), second.column("n")], [rows.clone(), rows], "{change}");
            assert_eq!((node.queries.stats().running, node.queries.stats().viewers), (1, 2));
        }
        drop(first);
        pass(Duration::from_millis(10)).await;
        assert_eq!(node.queries.stats().running, 0);
    });
}

#[test]
fn zero_the_null_group_and_equal_rows_are_rows() {
    on_one_node(async |node| {
        node.sql("CREATE STREAM live (live STRING)").await;
        let count = Page::open(&node, "LIVE SELECT COUNT(*) AS n FROM live").await;
        assert_eq!(count.column("n"), json!([0]));
        node.sql("INSERT INTO live VALUES ('a'), ('a'), (NULL)").await;
        let groups = Page::open(&node, "live SELECT live, COUNT(*) AS n FROM live GROUP BY live ORDER BY n").await;
        assert_eq!(groups.column("live"), json!([null, "a"]));
        let mut equal = Page::open(&node, "LIVE SELECT live FROM live WHERE live = 'a'").await;
        node.sql("INSERT INTO live VALUES ('a')").await;
        assert_eq!(equal.follow(100).await, "row caught_up");
        assert_eq!(equal.column("live"), json!(["a", "a", "a"]));
    });
}

#[test]
fn foreign_records_further_viewers_and_other_definitions_start_no_computation() {
    for condition in ["shop = 7", "id IN ('a', 'missing')"] {
        on_one_node(async |node| {
            node.sql(&format!("{TABLE}; INSERT INTO t VALUES ('a', 7, 1)")).await;
            let sql = format!("LIVE SELECT SUM(n) AS n FROM t WHERE {condition}");
            let mut page = Page::open(&node, &sql).await;
            node.sql("INSERT INTO t VALUES ('b', 8, 2); DELETE FROM t WHERE id = 'b'; CREATE STREAM s (n INT)").await;
            node.compact("t").await;
            Page::open(&node, &sql).await;
            assert_eq!(page.follow(20_000).await, "");
            assert_eq!(costs(&node).await.computations, 1, "{condition}");
            node.sql("INSERT INTO t VALUES ('missing', 7, 4)").await;
            page.follow(100).await;
            assert_eq!((page.column("n"), costs(&node).await.computations), (json!([5]), 2), "{condition}");
        });
    }
}

#[test]
fn a_value_of_the_clock_starts_a_computation_when_it_changes() {
    for (value, clock, changes) in
        [("DATE_TRUNC('minute', NOW())", LiveClock::OnChange, 2), ("CURRENT_TIMESTAMP", LiveClock::EachSecond, 120)]
    {
        on_one_node(async |node| {
            pass(Duration::from_millis(1_500 - now_ms(&node) as u64 % 1_000)).await;
            let mut page = Page::open(&node, &format!("LIVE SELECT {value} AS at")).await;
            assert_eq!(page.follow(120_000).await.matches("caught_up").count(), changes, "{value}");
            let costs = costs(&node).await;
            assert_eq!((costs.computations, costs.clock), (changes as u64 + 1, clock), "{value}");
        });
    }
}

#[test]
fn a_table_that_a_stream_looks_up_has_the_same_clock_as_the_rest_of_the_query() {
    on_one_node(async |node| {
        node.sql(&format!("{TABLE}; INSERT INTO t VALUES ('a', 7, 1)")).await;
        node.sql("CREATE STREAM s (id STRING); INSERT INTO s VALUES ('a')").await;
        pass(Duration::from_millis(1_500 - now_ms(&node) as u64 % 1_000)).await;
        let sql =
            "LIVE SELECT x.at FROM s JOIN (SELECT a.id, NOW() AS at FROM t a JOIN t b ON a.id = b.id) x ON s.id = x.id";
        assert_eq!(Page::open(&node, sql).await.column("at"), json!([now_ms(&node)]));
    });
}

#[test]
fn an_interval_and_a_slow_viewer_skip_versions() {
    on_one_node(async |node| {
        node.sql(TABLE).await;
        let sql = "LIVE SELECT id, n FROM t";
        let mut slow = Page::open(&node, sql).await;
        let mut paced = Page::open_as(&node, &me(), SqlRequest { interval_ms: Some(5_000), ..sql_request(sql) }).await;
        for n in 1..=3 {
            node.sql(&format!("INSERT INTO t VALUES ('a', 7, {n})")).await;
            assert_eq!(paced.follow(1_000).await, "");
        }
        for page in [&mut paced, &mut slow] {
            assert_eq!(page.follow(3_000).await, "row caught_up");
            assert_eq!(page.column("n"), json!([3]));
        }
    });
}

/// The viewer's node has no replica, and the interval would hold each version back.
#[test]
fn a_sync_gives_a_version_with_the_writes_at_another_node_and_computes_only_after_one() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        cluster.node(1).sql(&format!("{TABLE} WITH (PARTITIONS=1, REPLICAS=1)")).await;
        let leader = cluster.leader("t", 0).await;
        let node = cluster.node(cluster.other_than(&[leader]));
        let request = SqlRequest { interval_ms: Some(60_000), ..sql_request("LIVE SELECT n FROM t WHERE shop = 7") };
        let mut page = Page::open_as(&node, &me(), request).await;
        let began = Instant::now();
        for n in 1..=5 {
            cluster.node(leader).sql(&format!("INSERT INTO t VALUES ('a', 7, {n})")).await;
            page.sync().await;
            assert_eq!(page.column("n"), json!([n]));
        }
        let computations = costs(&node).await.computations;
        page.sync().await;
        assert_eq!((page.column("n"), costs(&node).await.computations), (json!([5]), computations));
        assert!(began.elapsed() < Duration::from_secs(5));
    });
}

#[test]
fn now_is_never_before_an_earlier_write() {
    on_one_node(async |node| {
        node.sql("CREATE STREAM s (at TIMESTAMP)").await;
        pass(Duration::from_millis(1_300 - now_ms(&node) as u64 % 1_000)).await;
        node.sql("INSERT INTO s VALUES (NOW())").await;
        let mut page = Page::open(&node, "LIVE SELECT COUNT(*) AS n FROM s WHERE at <= NOW()").await;
        assert_eq!(page.column("n"), json!([1]));
        pass(Duration::from_millis(100)).await;
        node.sql("INSERT INTO s VALUES (NOW())").await;
        page.follow(100).await;
        assert_eq!(page.column("n"), json!([2]));
    });
}

#[test]
fn a_warning_ends_with_its_cause() {
    on_one_node(async |node| {
        node.sql(TABLE).await;
        let mut page = Page::open(&node, "LIVE SELECT SUM(n) AS n FROM t WHERE shop = 7").await;
        for (value, is_warned) in [(r#"{"shop":7,"n":"text"}"#, true), ("", false)] {
            node.write("t", &[("a", value, now_ms(&node))]).await;
            assert_eq!(page.follow(100).await, "caught_up");
            assert_eq!(page.warnings.to_string().contains("text"), is_warned, "{}", page.warnings);
        }
    });
}

#[test]
fn a_paused_writer_is_a_warning_while_records_wait_for_it() {
    on_one_node(async |node| {
        node.sql("CREATE STREAM s (k STRING); CREATE TABLE counts AS SELECT k, COUNT(*) AS n FROM s GROUP BY k").await;
        node.sql("INSERT INTO s VALUES ('a')").await;
        let mut page = Page::open(&node, "LIVE SELECT n FROM counts WHERE k = 'a'").await;
        assert_eq!(page.column("n"), json!([1]));
        node.sql("PAUSE counts; INSERT INTO s VALUES ('b')").await;
        page.follow(3_000).await;
        assert!(page.warnings.to_string().contains("counts is paused"), "{}", page.warnings);
        node.sql("RESUME counts").await;
        page.follow(10_000).await;
        assert_eq!(page.warnings, json!([]));
    });
}

#[test]
fn a_version_follows_rows_with_schemas_and_a_new_module() {
    on_one_node(async |node| {
        let name = ModuleName::new("m").unwrap();
        node.put_module(&me(), &name, module(&["transform"], json!({})), true).await.unwrap();
        node.sql(&format!("{TABLE} WITH (KEY_FORMAT='AVRO', VALUE_FORMAT='AVRO')")).await;
        node.sql("CREATE FUNCTION f(STRING) RETURNS STRING AS MODULE 'm'").await;
        let mut page = Page::open(&node, "LIVE SELECT f(id) AS name FROM t WHERE shop = 7 ORDER BY name").await;
        for (rows, names) in [("('a', 7, 1), ('b', 7, 1)", json!(["a", "b"])), ("('b', 8, 1)", json!(["a"]))] {
            node.sql(&format!("INSERT INTO t VALUES {rows}")).await;
            page.follow(500).await;
            assert_eq!(page.column("name"), names);
        }
        node.put_module(&me(), &name, module(&["transform"], json!({"upper": true})), true).await.unwrap();
        page.follow(500).await;
        assert_eq!(page.column("name"), json!(["A"]));
    });
}

#[test]
fn a_replaced_view_gives_other_columns_and_needs_the_permissions_for_its_new_topics() {
    on_one_node(async |node| {
        node.sql(&format!("{TABLE}; INSERT INTO t VALUES ('a', 7, 1); CREATE STREAM secret (n INT)")).await;
        node.sql("CREATE VIEW top AS SELECT n FROM t").await;
        let grant = Grant::new(ResourceKind::Topic, Pattern::Prefix, "t", &Operation::ALL);
        let change = AccessChange::Grant(Subject::new("ann").unwrap(), grant);
        node.change_access(&Principal::operator(), vec![change]).await.unwrap();
        let ann = Principal::new("ann", Login::default(), RequestSource::default());
        let mut page = Page::open_as(&node, &ann, sql_request("LIVE SELECT * FROM top")).await;
        let operator = Principal::operator();
        node.try_sql(&operator, sql_request("CREATE OR REPLACE VIEW top AS SELECT shop FROM t")).await.unwrap();
        assert_eq!(page.follow(100).await, "columns row caught_up");
        assert_eq!(page.column("shop"), json!([7]));
        node.try_sql(&operator, sql_request("CREATE OR REPLACE VIEW top AS SELECT n FROM secret")).await.unwrap();
        let next = page.lines.next().await.expect("an error");
        assert_matches!(&next, Err(error) if matches!(error.cause, QueryCause::Denied(_)));
    });
}

#[test]
fn compaction_takes_records_out_of_a_stream_and_a_deleted_topic_ends_the_query() {
    on_one_node(async |node| {
        node.create_table("s", 1).await;
        node.sql("CREATE STREAM s (n INT)").await;
        node.write("s", &[("a", r#"{"n":1}"#, 1), ("a", r#"{"n":2}"#, 2)]).await;
        let mut page = Page::open(&node, "LIVE SELECT SUM(n) AS n FROM s").await;
        assert_eq!(page.column("n"), json!([3]));
        node.compact("s").await;
        page.follow(2_000).await;
        assert_eq!(page.column("n"), json!([2]));
        node.sql("DROP STREAM s DELETE TOPIC").await;
        let cause = page.lines.error().await.cause;
        assert_matches!(cause, QueryCause::Sql(_) | QueryCause::Fetch(_));
    });
}

#[test]
fn a_larger_foreign_record_does_not_hide_a_compaction() {
    on_one_node(async |node| {
        node.create_table("s", 1).await;
        node.sql("CREATE STREAM s (shop INT, n INT)").await;
        node.write("s", &[("a", r#"{"shop":7,"n":1}"#, 1), ("a", r#"{"shop":7,"n":2}"#, 2)]).await;
        let mut page = Page::open(&node, "LIVE SELECT SUM(n) AS n FROM s WHERE shop = 7").await;
        page.follow(100).await;
        assert_eq!(page.column("n"), json!([3]));
        node.compact("s").await;
        node.write("s", &[("b", &json!({"shop": 8, "note": "x".repeat(1_000)}).to_string(), 3)]).await;
        page.follow(35_000).await;
        assert_eq!(page.column("n"), json!([2]));
    });
}

#[test]
fn a_request_that_cannot_be_live_gets_an_error_with_the_remedy() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        node.sql("CREATE STREAM s (n INT)").await;
        for (sql, remedy) in [
            ("LIVE SELECT n FROM s EMIT CHANGES", "remove one of them"),
            ("LIVE SHOW TOPICS", "expected SELECT or WITH"),
            ("SELECT n FROM s ORDER BY n EMIT CHANGES", "LIVE"),
            ("SELECT n, SUM(COUNT(*)) OVER (ORDER BY n) FROM s GROUP BY n EMIT CHANGES", "LIVE"),
        ] {
            let error = node.error(sql).await.to_string();
            assert!(error.contains(remedy), "{sql}: {error}");
        }
        assert!(!node.error("SELECT m FROM s EMIT CHANGES").await.to_string().contains("LIVE"));
        let request = sql_request("LIVE SELECT n FROM s");
        let error = node.try_sql(&me(), SqlRequest { cursor: Some("x".to_owned()), ..request.clone() }).await;
        assert_matches!(error.unwrap_err().cause, QueryCause::Field { field: "cursor", .. });

        produce(&node, "s", (0..SQL_LIVE_ROWS_MAX).map(|_| record_at("", "{}", 1)).collect()).await;
        let mut lines = node.subscribe(&me(), request).await;
        assert_eq!(rows_of(&lines.until("caught_up").await).len(), SQL_LIVE_ROWS_MAX);
        node.write("s", &[("", "{}", 1)]).await;
        let error = lines.error().await.to_string();
        assert!(error.contains("add LIMIT") && error.contains("EMIT CHANGES"), "{error}");
    });
}

#[test]
fn a_push_query_that_reads_the_clock_is_advised_to_be_live() {
    on_one_node(async |node| {
        node.sql("CREATE STREAM s (ts TIMESTAMP)").await;
        let count = "SELECT COUNT(*) FROM s WHERE ts > NOW() - INTERVAL '1' MINUTE";
        let mut push = node.subscribe(&me(), sql_request(&format!("{count} EMIT CHANGES"))).await;
        let lines = json!(push.lines_within(100).await).to_string();
        assert!(lines.contains("write LIVE"), "{lines}");
        assert_eq!(node.queries.running(&me()).await.0[0].advice, Some(format!("LIVE {count};")));
    });
}

#[test]
fn runs_with_one_text_never_get_the_parameters_of_another() {
    on_one_node(async |node| {
        node.sql(&format!("{TABLE}; INSERT INTO t VALUES ('a', 1, 10), ('b', 2, 20), ('c', 3, 30)")).await;
        // The runs share the statement, the columns of the terms, and each aggregate without a parameter.
        let cases = [
            ("SELECT SUM(n) AS n FROM t WHERE shop = ?", [11, 20, 30]),
            ("SELECT SUM(n) FILTER (WHERE shop = ?) AS n FROM t", [11, 20, 30]),
            ("SELECT SUM(n) + ? AS n FROM t", [62, 63, 64]),
            ("SELECT SUM(n) AS n FROM t GROUP BY shop HAVING MAX(shop) = ?", [11, 20, 30]),
            ("SELECT SUM(b.n) AS n FROM t a JOIN t b ON b.shop = a.shop + ? - 1 WHERE a.id = 'a'", [11, 20, 30]),
        ];
        let mut pages = Vec::new();
        for (sql, results) in cases {
            for (shop, result) in (1..).zip(results) {
                let params = vec![serde_json::value::to_raw_value::<i32>(&shop).unwrap()];
                let request = SqlRequest { params, ..sql_request(&format!("LIVE {sql}")) };
                pages.push((Page::open_as(&node, &me(), request).await, sql, result));
            }
        }
        node.sql("INSERT INTO t VALUES ('d', 1, 1)").await;
        // With a new declaration, each run plans again from the statement that it shares.
        for change in ["SELECT 1", "CREATE OR REPLACE TABLE t (id STRING PRIMARY KEY, shop INT, n INT, more INT)"] {
            node.sql(change).await;
            for (page, sql, result) in &mut pages {
                page.sync().await;
                assert_eq!(page.column("n"), json!([result]), "{sql}, after {change}");
            }
        }
    });
}

#[test]
fn only_memory_limits_the_number_of_runs() {
    on_one_node(async |node| {
        let node = node.with_sql_memory(1 << 20);
        node.sql(TABLE).await;
        let mut viewers = Vec::new();
        let error = loop {
            let sql = format!("LIVE SELECT COUNT(*) FROM t WHERE shop = {}", viewers.len());
            match node.queries.run(&me(), sql_request(&sql)).await {
                Ok(lines) => viewers.push(lines),
                Err(error) => break error,
            }
            assert!(viewers.len() < 100, "the memory has no limit");
        };
        assert!(error.to_string().contains("memory") && viewers.len() > 20, "{error}");
        assert_eq!(node.queries.stats().limited, 0);
    });
}

#[test]
fn progress_says_how_old_the_version_is_while_a_leader_is_missing() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        cluster.node(1).sql("CREATE STREAM s (n INT) WITH (PARTITIONS=1, REPLICAS=1); INSERT INTO s VALUES (1)").await;
        let leader = cluster.leader("s", 0).await;
        let node = cluster.node(cluster.other_than(&[leader]));
        let mut page = Page::open(&node, "LIVE SELECT COUNT(*) AS n FROM s").await;
        let fresh = json!({"type": "progress", "age_ms": 0});
        assert_eq!(page.lines.next().await.unwrap().unwrap(), fresh);
        cluster.kill(leader);
        let killed = Instant::now();
        while page.lines.next().await.unwrap().unwrap()["age_ms"].as_u64() < Some(20_000) {
            assert!(killed.elapsed() < Duration::from_secs(60), "the version still counts as fresh");
        }
        cluster.restart(leader).await;
        cluster.in_sync().await;
        node.sql("INSERT INTO s VALUES (2)").await;
        page.follow(5_000).await;
        assert_eq!(page.column("n"), json!([2]));
        assert_eq!(page.lines.next().await.unwrap().unwrap(), fresh);
    });
}
