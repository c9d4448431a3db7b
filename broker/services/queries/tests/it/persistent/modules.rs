//! Modules as the functions and aggregates of persistent queries.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use levada_fake_host::{HostHandle, module};
use levada_harness::{me, pass, simulate};
use levada_model::ModuleName;
use serde_json::{Value, json};

use super::rebuilds::until_ended;
use super::{column, crash, current, info, results, stored, total};
use crate::support::{Cluster, Node, rows_of, sql_request, warnings_of};

/// A node with the function `shout` and the aggregate `tally`, which counts.
async fn start() -> (Cluster, HostHandle) {
    let host = HostHandle::simulated();
    let shared = host.clone();
    let cluster = Cluster::start_with(1, move |_, options| {
        options.modules = Some(Arc::new(shared.clone()));
    });
    let cluster = cluster.await;
    let node = cluster.node(1);
    upload(&node, "upper", "transform", json!({ "upper": true })).await;
    upload(&node, "counter", "aggregator", json!({})).await;
    node.sql(
        "CREATE FUNCTION shout(STRING) RETURNS STRING AS MODULE 'upper';
         CREATE AGGREGATE FUNCTION tally(STRING) RETURNS BIGINT AS MODULE 'counter';
         CREATE STREAM s (k STRING KEY, v STRING); CREATE TABLE t (k STRING PRIMARY KEY, v STRING)",
    )
    .await;
    (cluster, host)
}

/// Returns the warnings of the activation.
async fn upload(node: &Node, name: &str, world: &str, more: Value) -> Vec<String> {
    let put = node.put_module(&me(), &ModuleName::new(name).unwrap(), module(&[world], more), true).await.unwrap();
    put.module.warnings.iter().map(ToString::to_string).collect()
}

async fn write(node: &Node, topic: &str, values: &[&str]) {
    let values: Vec<_> = values.iter().map(|value| json!({ "v": value }).to_string()).collect();
    node.write(topic, &values.iter().map(|value| ("k", &**value, 1)).collect::<Vec<_>>()).await;
}

#[test]
fn a_version_that_gives_a_function_two_results_fails_its_trial() {
    simulate(1, async {
        let (cluster, _) = start().await;
        let node = cluster.node(1);
        let name = ModuleName::new("upper").unwrap();
        node.sql("CREATE STREAM out AS SELECT shout(v) AS a FROM s").await;
        node.put_module(&me(), &name, module(&["transform"], json!({ "emits": 2 })), false).await.unwrap();
        node.try_module(&me(), &name, 2, 600_000).await.unwrap();
        write(&node, "s", &["a", "b"]).await;
        pass(Duration::from_secs(5)).await;
        assert_eq!(node.module(&me(), &name).await.unwrap().active_version, 1);
        assert_eq!((levada_harness::all(&node, "out", 0, 0).await.len(), node.stats().dead_letters), (2, 0));
    });
}

#[test]
fn a_function_gets_whole_batches_and_its_failures_are_dead_letters() {
    simulate(1, async {
        let (cluster, host) = start().await;
        let node = cluster.node(1);
        node.sql(
            "CREATE STREAM out AS SELECT CONCAT(shout(v), '!') AS a, shout(v) IS NULL AS b FROM s WHERE v <> 'no'",
        )
        .await;
        write(&node, "s", &["x"; 50]).await;
        assert_eq!(column(&results(&node, "out").await, "a"), json!(vec!["X!"; 50]));
        assert!(host.0.calls.lock().len() < 10, "{:?}", host.0.calls.lock());

        write(&node, "s", &["drop", "trap", "reject", "y"]).await;
        assert_eq!(column(&results(&node, "out").await[50..], "b"), json!([true, false]));
        assert_eq!(column(&stored(&node, "s.dead-letter").await, "v"), json!(["trap", "reject"]));
    });
}

#[test]
fn a_function_after_a_join_loses_and_repeats_no_row_while_the_host_is_busy() {
    simulate(1, async {
        let (cluster, host) = start().await;
        let node = cluster.node(1);
        node.sql("CREATE STREAM out AS SELECT shout(CONCAT(s.v, t.v)) AS a FROM s JOIN t ON s.k = t.k").await;
        host.0.busy.store(true, Ordering::SeqCst);
        write(&node, "t", &["p"]).await;
        write(&node, "s", &["a", "tra", "b"]).await;
        pass(Duration::from_secs(5)).await;
        assert_eq!(stored(&node, "out").await, []);
        assert!(info(&node, "out").await.tasks.iter().any(|task| task.waiting.is_some()));
        host.0.busy.store(false, Ordering::SeqCst);
        assert_eq!(column(&results(&node, "out").await, "a"), json!(["AP", "BP"]));
        assert_eq!(total(&node, "out", |task| task.errors).await, 1);
        assert_eq!(stored(&node, "out.state-dead-letter").await.len(), 1);
    });
}

#[test]
fn an_aggregate_over_a_table_keeps_the_version_that_added_its_rows_until_it_is_rebuilt() {
    simulate(1, async {
        let (cluster, _) = start().await;
        let node = cluster.node(1);
        let name = ModuleName::new("counter").unwrap();
        node.sql(
            "CREATE TABLE out AS SELECT v, tally(k) AS n FROM t GROUP BY v;
             CREATE TABLE of_stream AS SELECT k, tally(v) AS n FROM s GROUP BY k;
             INSERT INTO t VALUES ('1', 'a'), ('2', 'a'); INSERT INTO s VALUES ('k', 'a')",
        )
        .await;
        results(&node, "out").await;
        results(&node, "of_stream").await;

        // Its migration adds 100.
        let warnings = upload(&node, "counter", "aggregator", json!({ "state_version": 2 })).await;
        let expected =
            "out keeps version 1 of counter, because only that version can subtract its old rows: run REBUILD out";
        assert!(warnings.len() == 1 && warnings[0].starts_with(expected), "{warnings:?}");
        let node = crash(&cluster).await;
        node.sql("INSERT INTO t VALUES ('1', 'b'); INSERT INTO s VALUES ('k', 'b')").await;
        assert_eq!(current(&results(&node, "out").await)["a"]["n"], 1);
        assert_eq!(current(&results(&node, "of_stream").await)["k"]["n"], 102);
        for result in ["out", "of_stream"] {
            assert_eq!(warnings_of(&node.sql(&format!("SELECT * FROM {result}")).await), [""; 0]);
        }
        let refused = node.delete_module_version(&me(), &name, 1).await.unwrap_err();
        assert!(format!("{refused:?}").contains(r#"ProcessorName("out")"#), "{refused:?}");
        assert_eq!(upload(&node, "counter", "aggregator", json!({ "state_version": 3 })).await, warnings);

        node.sql("REBUILD out").await;
        until_ended(&node).await;
        assert_eq!(node.module(&me(), &name).await.unwrap().warnings, []);
        node.sql("INSERT INTO t VALUES ('3', 'a')").await;
        assert_eq!(current(&results(&node, "out").await)["a"]["n"], 2);
        node.delete_module_version(&me(), &name, 1).await.unwrap();
    });
}

#[test]
fn an_aggregate_over_a_table_keeps_its_version_when_its_function_names_another() {
    simulate(1, async {
        let (cluster, _) = start().await;
        let node = cluster.node(1);
        let name = ModuleName::new("counter").unwrap();
        let query = "CREATE OR REPLACE TABLE out AS SELECT v, tally(k) AS n FROM t GROUP BY v";
        node.sql(&format!("{query}; INSERT INTO t VALUES ('1', 'a'), ('2', 'a'); SELECT * FROM out")).await;
        node.put_module(&me(), &name, module(&["aggregator"], json!({ "state_version": 2 })), false).await.unwrap();
        node.sql("CREATE OR REPLACE AGGREGATE FUNCTION tally(STRING) RETURNS BIGINT AS MODULE 'counter@2'").await;
        let warnings = warnings_of(&node.sql(query).await).concat();
        assert!(warnings.contains("out keeps version 1 of counter"), "{warnings}");
        node.sql("INSERT INTO t VALUES ('1', 'b')").await;
        assert_eq!(current(&results(&node, "out").await)["a"]["n"], 1);
    });
}

#[test]
fn a_row_that_an_aggregate_failed_to_add_is_never_subtracted() {
    simulate(1, async {
        let (cluster, _) = start().await;
        let mut node = cluster.node(1);
        let query = "SELECT g, tally(v) AS n, COUNT(*) AS c FROM u GROUP BY g";
        node.sql(&format!("CREATE TABLE u (k STRING PRIMARY KEY, g STRING, v STRING); CREATE TABLE out AS {query}"))
            .await;
        let insert = "INSERT INTO u VALUES";
        let steps = [
            (format!("{insert} ('1', 'g', 'a'), ('2', 'g', 'trap'), ('3', 'g', 'trap')"), Some(1)),
            (format!("{insert} ('2', 'g', 'b')"), Some(2)),
            ("DELETE FROM u WHERE k = '3'".to_owned(), Some(2)),
            (format!("{insert} ('1', 'g', 'trap')"), Some(1)),
            (format!("{insert} ('1', 'other', 'c')"), Some(1)),
            (format!("{insert} ('2', 'g', 'trap')"), None),
            (format!("{insert} ('4', 'g', 'd'), ('2', 'g', 'e')"), Some(2)),
        ];
        for (statement, count) in &steps {
            node.sql(statement).await;
            let expected = count.map(|count| json!({ "g": "g", "n": count, "c": count }));
            assert_eq!(current(&results(&node, "out").await).remove("g"), expected, "{statement}");
            node = crash(&cluster).await;
        }

        node.sql("DELETE FROM u WHERE k > '0'").await;
        let mut pushed = node.subscribe(&me(), sql_request(&format!("{query} EMIT CHANGES"))).await;
        for (statement, _) in &steps {
            node.sql(statement).await;
        }
        let rows = rows_of(&pushed.lines_within(5_000).await);
        assert_eq!(rows.last(), Some(&json!({ "g": "g", "n": 2, "c": 2 })), "{rows:?}");
    });
}

#[test]
fn a_large_group_beside_a_module_keeps_its_values_when_the_module_migrates() {
    simulate(1, async {
        let (cluster, _) = start().await;
        let node = cluster.node(1);
        let query = "SELECT k, tally(v) AS n, COUNT(DISTINCT v) AS different FROM s GROUP BY k";
        node.sql(&format!("CREATE TABLE out AS {query}")).await;
        let values: Vec<_> = (0..60).map(|number| format!("{number}{}", "v".repeat(20_000))).collect();
        let values: Vec<_> = values.iter().map(String::as_str).collect();
        write(&node, "s", &values[..40]).await;
        results(&node, "out").await;

        // Its migration adds 100.
        upload(&node, "counter", "aggregator", json!({ "state_version": 2 })).await;
        write(&node, "s", &values[30..]).await;
        assert_eq!(current(&results(&node, "out").await)["k"], json!({ "k": "k", "n": 170, "different": 60 }));
        assert_eq!(node.rows(query).await, [json!({ "k": "k", "n": 70, "different": 60 })]);
    });
}

#[test]
fn a_condition_keeps_its_other_rows_from_a_function() {
    simulate(1, async {
        let (cluster, _) = start().await;
        let node = cluster.node(1);
        write(&node, "s", &["a", "trap"]).await;
        for (value, expected) in [
            ("CASE WHEN v <> 'trap' THEN shout(v) ELSE '-' END", json!(["A", "-"])),
            ("CASE v WHEN 'trap' THEN '-' WHEN shout(v) THEN '?' ELSE shout(v) END", json!(["A", "-"])),
            ("IF(v = 'trap', shout(k), shout(shout(v)))", json!(["A", "K"])),
            ("COALESCE(NULLIF(v, 'a'), shout(v))", json!(["A", "trap"])),
            ("v = 'trap' OR shout(v) = 'B'", json!([false, true])),
            ("v = 'a' AND shout(v) = 'A'", json!([true, false])),
            ("IF(v = 'a', shout(k), '-') || shout(k)", json!(["KK", "-K"])),
            ("IF(v = 'b', shout(v), '') || IF(shout(SUBSTRING(v, 1, 1)) = 'A', shout(v), '-')", json!(["A", "-"])),
            ("IF(LEN(v) > 1, shout(CAST(6 / (LEN(v) - 1) AS STRING)), '-')", json!(["-", "2"])),
        ] {
            let lines = node.sql(&format!("SELECT {value} AS x FROM s")).await;
            assert_eq!(rows_of(&lines).iter().map(|row| row["x"].clone()).collect::<Value>(), expected, "{value}");
            assert_eq!(warnings_of(&lines), [""; 0], "{value}");
        }
        node.sql(
            "CREATE TABLE out AS SELECT k, COUNT(*) AS n, MAX(shout(v)) FILTER (WHERE v = 'a') AS m FROM s GROUP BY k",
        )
        .await;
        assert_eq!(current(&results(&node, "out").await)["k"], json!({ "k": "k", "n": 2, "m": "A" }));
    });
}

#[test]
fn an_aggregate_over_a_table_needs_remove_when_it_begins_and_in_each_later_version() {
    simulate(1, async {
        let (cluster, _) = start().await;
        let node = cluster.node(1);
        let query = "SELECT v, tally(k) AS n, tally(v) AS m FROM t GROUP BY v";
        node.sql("INSERT INTO t VALUES ('1', 'a'), ('1', 'b')").await;
        upload(&node, "counter", "aggregator", json!({ "no_remove": true })).await;
        for statement in [format!("CREATE TABLE out AS {query}"), format!("{query} EMIT CHANGES")] {
            let error = format!("{:?}", node.error(&statement).await);
            assert!(error.contains("add the function remove to the module counter"), "{error}");
        }
        assert_eq!(node.rows(query).await, [json!({ "v": "b", "n": 1, "m": 1 })]);

        let name = ModuleName::new("counter").unwrap();
        node.activate_module(&me(), &name, 1).await.unwrap();
        node.sql(&format!("CREATE TABLE out AS {query}")).await;
        assert_eq!(current(&results(&node, "out").await)["b"], json!({ "v": "b", "n": 1, "m": 1 }));
        let refused = node.activate_module(&me(), &name, 2).await.unwrap_err();
        assert!(refused.to_string().contains("add the function remove"), "{refused}");
    });
}

#[test]
fn a_version_that_a_function_names_is_not_deleted() {
    simulate(1, async {
        let (cluster, _) = start().await;
        let node = cluster.node(1);
        let name = ModuleName::new("upper").unwrap();
        upload(&node, "upper", "transform", json!({})).await;
        node.sql("CREATE FUNCTION pinned(STRING) RETURNS STRING AS MODULE 'upper@1'").await;
        node.delete_module_version(&me(), &name, 1).await.unwrap_err();
        node.sql("DROP FUNCTION pinned").await;
        node.delete_module_version(&me(), &name, 1).await.unwrap();
    });
}

/// A query of an older release has no guards, and the same text must be able to replace it.
#[test]
fn the_state_of_a_join_does_not_depend_on_the_guards_of_calls() {
    simulate(1, async {
        let (cluster, _) = start().await;
        let node = cluster.node(1);
        let left = "SELECT k, IF(v = 'a', shout(v), '-') AS loud FROM s";
        node.sql(&format!("CREATE STREAM out AS SELECT l.k, loud FROM ({left}) l JOIN t ON l.k = t.k")).await;
        let image = node.processors.engine().image();
        let spec = &image.processors[&info(&node, "out").await.name].spec;
        let fixed: String = spec.sql.fixed.iter().map(|(_, text)| text.as_str()).collect();
        assert!(spec.document.contains(r#""when":"#), "{}", spec.document);
        assert!(fixed.contains(r#""call":"#) && !fixed.contains(r#""when":"#), "{fixed}");
    });
}

/// The rows of a query that ends, in the order of their texts.
async fn sorted_rows(node: &Node, query: &str) -> Vec<String> {
    let mut rows: Vec<_> = node.rows(query).await.iter().map(Value::to_string).collect();
    rows.sort_unstable();
    rows
}

#[test]
fn a_function_gives_the_rows_of_its_built_in_equivalent_in_each_place() {
    simulate(1, async {
        let (cluster, _) = start().await;
        let node = cluster.node(1);
        node.sql(
            "CREATE TABLE u (k STRING PRIMARY KEY, v STRING); INSERT INTO u VALUES ('1', 'a'), ('2', 'z');
             INSERT INTO t VALUES ('A', 'x'), ('B', 'y'), ('a', 'lower');
             INSERT INTO s VALUES ('1', 'a'), ('1', 'b'), ('2', 'c,d')",
        )
        .await;
        let stored = [
            ("TABLE", "k, @(MAX(v)) AS a, @(k) AS b FROM s GROUP BY k HAVING @(MIN(v)) = 'A'"),
            ("TABLE", "@(v) AS g, @(@(v) || MIN(k)) AS a FROM u GROUP BY @(v)"),
            ("STREAM", "e FROM s CROSS JOIN UNNEST(SPLIT(@(v), ',')) AS x(e)"),
            ("STREAM", "s.v AS a, t.v AS b FROM s LEFT JOIN t ON @(s.v) = t.k"),
            ("STREAM", "l.v AS a, r.k AS b FROM s l JOIN s r WITHIN 1 HOUR ON @(l.v) = @(r.v)"),
            ("TABLE", "u.k AS a, t.v AS b FROM u JOIN t ON @(u.v) = t.k"),
            ("STREAM", "v FROM s WHERE @(v) IN (SELECT k FROM t)"),
        ];
        let once = [
            "k FROM s GROUP BY k ORDER BY @(MAX(v)) DESC LIMIT 1",
            "@(MAX(@(v)) OVER (PARTITION BY @(k))) AS a FROM s",
            "u.v AS a, t.v AS b FROM u FULL JOIN t ON @(u.v) = t.k AND @(t.v) = @('x')",
            "l.v AS a, r.v AS b FROM s l JOIN s r WITHIN 1 HOUR ON l.k = r.k AND @(l.v || r.v) = 'AB'",
            "u.k AS a, o.v AS b FROM u LEFT JOIN t ON u.v = t.k LEFT JOIN t o ON @(COALESCE(t.k, 'b')) = o.k",
            "v, @(v) NOT IN (SELECT k FROM t) AS a FROM s",
        ];
        for query in stored.map(|(_, query)| query).into_iter().chain(once) {
            let expected = sorted_rows(&node, &format!("SELECT {}", query.replace('@', "UCASE"))).await;
            assert!(!expected.is_empty(), "{query}");
            assert_eq!(
                sorted_rows(&node, &format!("SELECT {}", query.replace('@', "shout"))).await,
                expected,
                "{query}"
            );
        }
        for (number, (kind, query)) in stored.into_iter().enumerate() {
            let mut tables = Vec::new();
            for function in ["UCASE", "shout"] {
                let name = format!("{function}{number}");
                node.sql(&format!("CREATE {kind} {name} AS SELECT {}", query.replace('@', function))).await;
                tables.push(sorted_rows(&node, &format!("SELECT * FROM {name}")).await);
            }
            assert!(!tables[0].is_empty() && tables[0] == tables[1], "{query}: {tables:?}");
        }
        for (statement, limit) in [
            ("SELECT 1 FROM u LEFT JOIN t ON shout(u.v || t.v) = 'AX'", "the columns of only one side"),
            ("SELECT v FROM s LIMIT LEN(shout('a'))", "LIMIT can call only built-in functions"),
            ("CREATE TABLE keyless AS SELECT shout(MAX(v)) AS a FROM s GROUP BY k", "select k"),
        ] {
            let error = format!("{:?}", node.error(statement).await);
            assert!(error.contains(limit), "{statement}: {error}");
        }
    });
}

#[test]
fn a_bounded_join_with_a_call_in_its_key_gets_the_current_rows() {
    simulate(1, async {
        let (cluster, _) = start().await;
        let node = cluster.node(1);
        node.sql("CREATE TABLE u (k STRING PRIMARY KEY, v STRING)").await;
        for (topic, key) in [("t", "A"), ("u", "k")] {
            node.write(topic, &[(key, r#"{"v":"old"}"#, 1), (key, r#"{"v":"new"}"#, 9)]).await;
        }
        node.write("s", &[("k", r#"{"v":"a"}"#, 5)]).await;
        for (query, expected) in [
            ("t.v FROM s JOIN t ON shout(s.v) = t.k", "new"),
            ("t.v FROM t JOIN s ON shout(s.v) = t.k", "new"),
            ("t.v || u.v FROM s JOIN t ON shout(s.v) = t.k JOIN u ON s.k = u.k", "newnew"),
            ("t.v FROM s LEFT JOIN t ON shout(s.v) = t.k", "new"),
            ("t.v FROM (SELECT shout(v) AS v FROM s) x JOIN t ON x.v = t.k", "new"),
        ] {
            let rows = sorted_rows(&node, &format!("SELECT {query}")).await;
            assert!(rows.len() == 1 && rows[0].contains(&format!("{expected:?}")), "{query}: {rows:?}");
        }
    });
}

#[test]
fn a_change_whose_function_fails_for_one_row_changes_none() {
    simulate(1, async {
        let (cluster, _) = start().await;
        let node = cluster.node(1);
        node.sql("INSERT INTO t VALUES ('1', 'a'), ('2', 'trap')").await;
        let before = sorted_rows(&node, "SELECT * FROM t").await;
        for statement in ["UPDATE t SET v = shout(v) WHERE k > '0'", "DELETE FROM t WHERE shout(v) = 'A'"] {
            let error = format!("{:?}", node.error(statement).await);
            assert!(error.contains("would leave rows out: 1 record skipped"), "{statement}: {error}");
        }
        assert_eq!(sorted_rows(&node, "SELECT * FROM t").await, before);
    });
}

#[test]
fn a_replaced_function_names_the_queries_that_keep_its_code() {
    simulate(1, async {
        let (cluster, _) = start().await;
        let node = cluster.node(1);
        upload(&node, "plain", "transform", json!({})).await;
        write(&node, "s", &["a"]).await;
        node.sql(
            "CREATE STREAM one AS SELECT shout(v) AS a FROM s; CREATE STREAM other AS SELECT v FROM s;
             CREATE TABLE two AS SELECT k, MAX(shout(v)) AS a FROM s GROUP BY k",
        )
        .await;
        let same = "CREATE OR REPLACE FUNCTION shout(STRING) RETURNS STRING AS MODULE 'upper'";
        assert_eq!(warnings_of(&node.sql(same).await), [""; 0]);
        let warnings = warnings_of(&node.sql(&same.replace("upper", "plain")).await).concat();
        assert!(
            warnings.starts_with("the query one, the query two keep the earlier code of shout: REBUILD"),
            "{warnings}"
        );
    });
}
