//! Two principals on one node: one takes all that it gets of a limit or of its quota, and the other one continues.

use std::num::NonZeroU64;
use std::time::Duration;

use levada_access::{AccessChange, Grant, Pattern, Quota, Subject};
use levada_fake_host::module;
use levada_harness::{me, pass, produce};
use levada_metadata::Command;
use levada_model::{ModuleName, Operation, Principal, ResourceKind, TopicName};
use levada_queries::SqlLines;
use levada_soak::quick_or_full;
use serde_json::json;
use tokio::time::timeout;

use crate::support::{Node, Subscription, on_one_node, record_at, rows_of, sql_request};

/// A node with the stream `s` and the module `m`, which takes a second for each record. Both principals may do
/// everything with them.
async fn prepare(node: &Node) -> [Principal; 2] {
    node.sql("CREATE STREAM s (n INT); INSERT INTO s VALUES (1)").await;
    let wasm = module(&["transform"], json!({ "us_a_record": 1_000_000 }));
    node.put_module(&me(), &ModuleName::new("m").unwrap(), wasm, true).await.expect("it is a module");
    let mut changes = Vec::new();
    for name in ["a", "b"] {
        for kind in [ResourceKind::Topic, ResourceKind::Module, ResourceKind::Processor] {
            let grant = Grant::new(kind, Pattern::Prefix, "", &Operation::ALL);
            changes.push(AccessChange::Grant(Subject::new(name).unwrap(), grant));
        }
    }
    node.change_access(&Principal::operator(), changes).await.expect("the change is possible");
    ["a", "b"].map(Principal::named)
}

async fn set_module_quota(node: &Node, limit: u64) {
    let change = AccessChange::SetQuota(Subject::new("a").unwrap(), Quota::ModuleMs, NonZeroU64::new(limit));
    node.change_access(&Principal::operator(), vec![change]).await.expect("the change is possible");
}

/// Runs a statement with a new name for `$`, or else uploads a module.
async fn take_one(node: &Node, who: &Principal, sql: &str, name: &str) -> Result<Option<SqlLines>, String> {
    if sql.is_empty() {
        let name = ModuleName::new(name).unwrap();
        let wasm = module(&["transform"], json!({}));
        return node.put_module(who, &name, wasm, true).await.map(|_| None).map_err(|error| error.to_string());
    }
    node.queries.run(who, sql_request(&sql.replace('$', name))).await.map(Some).map_err(|error| error.to_string())
}

/// Stores copies of a declaration, a function and a module for the operator, so that only 8 of each are left. One
/// command for all is much faster than their statements.
async fn fill_limits(node: &Node) {
    let engine = node.processors.engine();
    let operator = Principal::operator();
    node.try_sql(&operator, sql_request("CREATE FUNCTION f(INT) RETURNS INT AS MODULE 'm'")).await.unwrap();
    let image = engine.image();
    let mut commands = Vec::new();
    for copy in (0..991).map(|number| format!("copy_{number}")) {
        let name = ModuleName::new(&copy).unwrap();
        let version = &image.modules.values().next().unwrap().versions[0];
        commands.extend([
            Command::Declare {
                name: TopicName::new(&copy).unwrap(),
                declaration: image.declarations.values().next().cloned(),
            },
            Command::DeclareFunction { name: name.clone(), declaration: image.functions.values().next().cloned() },
            Command::PutModule { name, owner: operator.clone(), version: (**version).clone(), activate: true },
        ]);
    }
    assert!(engine.propose_if(&Principal::broker(), Command::All(commands), &|_| true).await.is_ok());
}

#[test]
fn one_principal_leaves_a_quarter_of_each_counted_limit_to_the_others() {
    let persistent = "CREATE STREAM $ WITH (KAFKA_TOPIC='out', START='latest') AS SELECT n FROM s";
    let limits = [
        ("SELECT COUNT(*) AS $ FROM s EMIT CHANGES", "a has 750 of the 1000 queries of this node"),
        (persistent, "a has 150 of the 200 processors"),
        ("CREATE STREAM $ (n INT) WITH (KAFKA_TOPIC='s')", "a has 6 of the 1000 streams and tables"),
        ("CREATE FUNCTION $(INT) RETURNS INT AS MODULE 'm'", "a has 6 of the 1000 functions"),
        ("", "a has 6 of the 1000 modules"),
    ];
    // The first two need a statement for each place.
    for (sql, share) in limits.into_iter().skip(quick_or_full(2, 0)) {
        on_one_node(async |node| {
            let [a, b] = prepare(&node).await;
            let mut taken = Vec::new();
            if share.starts_with("a has 6 ") {
                fill_limits(&node).await;
            }
            let error = loop {
                match take_one(&node, &a, sql, &format!("a_{}", taken.len())).await {
                    Ok(kept) => taken.push(kept),
                    Err(error) => break error,
                }
            };
            assert!(error.starts_with(share) && error.contains("reserved for other principals"), "{error}");
            for who in [b, Principal::operator()] {
                take_one(&node, &who, sql, who.as_str()).await.expect(sql);
            }
        });
    }
}

/// A query that keeps much memory; none if it does not get that.
async fn start_large(node: &Node, who: &Principal) -> Option<Subscription> {
    let mut live =
        node.subscribe(who, sql_request("SELECT n, COUNT(*) FROM s GROUP BY n EMIT CHANGES LIMIT 9999")).await;
    timeout(Duration::from_secs(1), live.error()).await.is_err().then_some(live)
}

#[test]
fn the_queries_of_one_principal_leave_memory_for_those_of_another() {
    on_one_node(async |node| {
        let node = node.with_sql_memory(2 << 20);
        let records = (0..750).map(|n| record_at("k", &json!({ "n": n }).to_string(), 1));
        node.create_stream("s", 1).await;
        produce(&node, "s", records.collect()).await;
        let [a, b] = prepare(&node).await;
        let mut running = Vec::new();
        while let Some(live) = start_large(&node, &a).await {
            running.push(live);
            assert!(running.len() < 100, "the memory has no limit");
        }
        assert!(start_large(&node, &b).await.is_some(), "after {} queries", running.len());
    });
}

#[test]
fn a_push_query_waits_for_the_module_time_of_its_principal() {
    on_one_node(async |node| {
        let [a, b] = prepare(&node).await;
        let insert = sql_request("INSERT INTO s VALUES (2)");
        node.try_sql(&a, sql_request("CREATE FUNCTION f(INT) RETURNS INT AS MODULE 'm'")).await.unwrap();
        set_module_quota(&node, 1).await;
        let mut live = node.subscribe(&a, sql_request("SELECT f(n) AS n FROM s EMIT CHANGES")).await;
        for expected in [1, 0] {
            node.try_sql(&b, insert.clone()).await.unwrap();
            pass(Duration::from_secs(1)).await;
            assert_eq!(rows_of(&live.lines_within(1_000).await).len(), expected);
        }
        set_module_quota(&node, 0).await;
        assert_eq!(rows_of(&live.lines_within(1_000).await), [json!({ "n": 2 })]);
    });
}

#[test]
fn a_live_query_gets_its_version_when_its_principal_has_module_time_again() {
    on_one_node(async |node| {
        let [a, b] = prepare(&node).await;
        node.try_sql(&a, sql_request("CREATE FUNCTION f(INT) RETURNS INT AS MODULE 'm'")).await.unwrap();
        set_module_quota(&node, 1).await;
        let mut live = node.subscribe(&a, sql_request("LIVE SELECT f(n) AS n FROM s WHERE n = 7")).await;
        for expected in [1, 0] {
            node.try_sql(&b, sql_request("INSERT INTO s VALUES (7)")).await.unwrap();
            assert_eq!(rows_of(&live.lines_within(3_000).await).len(), expected);
        }
        set_module_quota(&node, 0).await;
        assert_eq!(rows_of(&live.lines_within(5_000).await), [json!({ "n": 7 })]);
    });
}
