//! The permissions of queries and look-ups: each one missing in turn, and lost while a query runs.

use std::assert_matches;
use std::time::Duration;

use levada_access::{AccessChange, Grant, Pattern, Subject};
use levada_fake_host::module;
use levada_harness::{me, name, pass};
use levada_model::{ModuleName, Operation, Principal, ResourceKind};
use levada_queries::{QueryCause, QueryError};
use serde_json::json;

use crate::support::{Node, on_one_node, rows_of, sql_request, warnings_of};

/// After its first run, indexes have copies of its records.
const QUERY: &str =
    "SELECT up(t.w) AS u FROM orders o JOIN t FOR SYSTEM_TIME AS OF o.ROWTIME ON o.k = t.ROWKEY WHERE o.k = 'a'";
/// All that the query needs. The stream `orders` is the topic `s`.
const NEEDED: [(ResourceKind, &str); 3] =
    [(ResourceKind::Topic, "s"), (ResourceKind::Topic, "t"), (ResourceKind::Module, "m")];

async fn prepare(node: &Node) -> Principal {
    let wasm = module(&["transform"], json!({"upper": true}));
    node.put_module(&me(), &ModuleName::new("m").unwrap(), wasm, true).await.expect("it is a module");
    node.create_table("t", 1).await;
    node.sql("CREATE STREAM orders (k STRING) WITH (KAFKA_TOPIC='s'); INSERT INTO orders VALUES ('a')").await;
    node.sql("CREATE FUNCTION up(STRING) RETURNS STRING AS MODULE 'm'").await;
    node.sql("CREATE STREAM secret AS SELECT * FROM orders; PAUSE secret").await;
    node.write("t", &[("a", r#"{"w":"x"}"#, 1)]).await;
    for resource in NEEDED {
        change(node, AccessChange::Grant, resource, Operation::Read).await;
    }
    Principal::named("ann")
}

async fn change(
    node: &Node,
    how: fn(Subject, Grant) -> AccessChange,
    (kind, name): (ResourceKind, &str),
    operation: Operation,
) {
    let change = how(Subject::new("ann").unwrap(), Grant::new(kind, Pattern::Literal, name, &[operation]));
    node.change_access(&Principal::operator(), vec![change]).await.expect("the change is possible");
}

#[track_caller]
fn assert_denied(error: &QueryError, resource: &str) {
    assert_matches!(&error.cause, QueryCause::Denied(denied) if denied.resource == resource, "{resource}: {error:?}");
}

#[test]
fn a_query_needs_to_read_each_topic_and_module_and_nothing_else() {
    on_one_node(async |node| {
        let ann = prepare(&node).await;
        assert_eq!(rows_of(&node.try_sql(&ann, sql_request(QUERY)).await.unwrap()), [json!({"u": "X"})]);
        for resource in NEEDED {
            change(&node, AccessChange::Revoke, resource, Operation::Read).await;
            let unseen = node.queries.run(&ann, sql_request(QUERY)).await.err().expect("it does not start");
            assert_matches!(unseen.cause, QueryCause::Denied(_) | QueryCause::Sql(_), "{unseen:?}");
            change(&node, AccessChange::Grant, resource, Operation::Describe).await;
            assert_denied(
                &node.queries.run(&ann, sql_request(QUERY)).await.err().expect("it does not start"),
                resource.1,
            );
            change(&node, AccessChange::Grant, resource, Operation::Read).await;
        }
        assert!(node.queries.lookup(&ann, &name("t"), b"a", Duration::ZERO).await.unwrap().record.is_some());
        change(&node, AccessChange::Revoke, NEEDED[1], Operation::Read).await;
        assert!(
            node.queries.lookup(&ann, &name("t"), b"a", Duration::ZERO).await.unwrap_err().to_string().contains("read")
        );
    });
}

#[test]
fn a_revocation_ends_a_query_that_waits_and_drops_the_rows_that_its_client_has_not_taken() {
    on_one_node(async |node| {
        let ann = prepare(&node).await;
        for resource in NEEDED {
            let mut waiting = node.subscribe(&ann, sql_request(&format!("{QUERY} EMIT CHANGES"))).await;
            let mut ended = node.subscribe(&ann, sql_request(QUERY)).await;
            let mut without_credit = node.subscribe(&ann, sql_request(QUERY)).await;
            ended.until("columns").await;
            waiting.lines_within(1_000).await;
            change(&node, AccessChange::Revoke, resource, Operation::Read).await;
            pass(Duration::from_millis(10)).await;
            assert_eq!(node.queries.stats().running, 0);
            assert_denied(&waiting.next().await.unwrap().unwrap_err(), resource.1);
            assert_denied(&ended.next().await.unwrap().unwrap_err(), resource.1);
            assert_denied(&without_credit.lines.failure().await, resource.1);
            assert!(ended.next().await.is_none() && without_credit.next().await.is_none());
            change(&node, AccessChange::Grant, resource, Operation::Read).await;
        }
    });
}

#[test]
fn a_warning_names_a_writer_only_to_a_principal_that_may_describe_it() {
    on_one_node(async |node| {
        let ann = prepare(&node).await;
        node.write("s", &[("", "{}", 1)]).await;
        change(&node, AccessChange::Grant, (ResourceKind::Topic, "secret"), Operation::Read).await;
        for is_named in [false, true] {
            let lines = node.try_sql(&ann, sql_request("SELECT * FROM secret")).await.unwrap();
            assert_matches!(warnings_of(&lines)[..], [warning] if warning.contains("secret") == is_named,
                "{lines:?}");
            change(&node, AccessChange::Grant, (ResourceKind::Processor, "secret"), Operation::Describe).await;
        }
    });
}
