//! The permissions of each statement, and what lists show.

use std::assert_matches;
use std::time::Duration;

use levada_access::{AccessChange, Grant, Pattern, Subject};
use levada_engine::StartPosition;
use levada_harness::{name, p, pass, read_from, simulate, values};
use levada_model::{Operation, ResourceKind};
use levada_processors::ProcessorState;

use super::*;
use crate::support::{rows_of, sql_request};

/// Statements in the order in which they run, each with all permissions that it needs.
const STATEMENTS: [(&str, &str); 31] = [
    ("CREATE STREAM s (a INT) WITH (KAFKA_TOPIC='t')", "create topic s, create topic t"),
    ("CREATE OR REPLACE STREAM s (b INT) WITH (KAFKA_TOPIC='t')", "alter topic s, describe topic t"),
    ("INSERT INTO s VALUES (1)", "write topic t"),
    ("DELETE FROM customers WHERE id = 'a'", "write topic customers"),
    ("DESCRIBE s", "describe topic t"),
    ("DESCRIBE t", "read topic t"),
    ("EXPLAIN SELECT * FROM s", "describe topic t"),
    ("CREATE FUNCTION f(INT) RETURNS INT AS MODULE 'm'", "create module f, read module m"),
    ("CREATE OR REPLACE FUNCTION f(INT) RETURNS INT AS MODULE 'm@1'", "alter module f, read module m"),
    (
        "INSERT INTO s SELECT f(total) AS b FROM orders",
        "create processor s.insert-1, read topic orders, read module m, write topic t, write topic orders.dead-letter",
    ),
    (
        CITIES,
        "create topic cities, write topic cities, create processor cities, create processor cities.1, read topic customers, \
         write topic customers.dead-letter",
    ),
    ("PAUSE cities", "alter processor cities, alter processor cities.1"),
    ("RESUME cities", "alter processor cities, alter processor cities.1"),
    ("TERMINATE cities", "delete processor cities, delete processor cities.1"),
    ("DROP STREAM s DELETE TOPIC", "delete topic s, delete topic t, delete processor s.insert-1"),
    ("DROP FUNCTION f", "delete module f"),
    ("CREATE STREAM a (n INT) WITH (VALUE_FORMAT='AVRO')", "create topic a, write topic a"),
    ("CREATE STREAM b WITH (KAFKA_TOPIC='a', VALUE_FORMAT='AVRO')", "create topic b, describe topic a"),
    ("INSERT INTO b VALUES (1)", "write topic a"),
    ("CREATE VIEW v AS SELECT * FROM orders", "create topic v, describe topic orders"),
    ("CREATE OR REPLACE VIEW v AS SELECT total FROM orders", "alter topic v, describe topic orders"),
    ("DESCRIBE v", "describe topic v, describe topic orders"),
    ("DROP VIEW v", "delete topic v"),
    ("CREATE VIEW w AS SELECT total AS n FROM orders", "create topic w, describe topic orders"),
    (
        "INSERT INTO b SELECT n FROM w",
        "create processor b.insert-1, describe topic w, read topic orders, write topic a, write topic orders.dead-letter",
    ),
    ("UPDATE customers SET city = 'Faro' WHERE id = 'a'", "read topic customers, write topic customers"),
    ("INSERT INTO customers VALUES ('b', 'Faro') RETURNING id", "read topic customers, write topic customers"),
    ("DELETE FROM customers WHERE id = 'b' RETURNING id", "read topic customers, write topic customers"),
    (
        "INSERT INTO customers VALUES ('b', 'Faro') ON CONFLICT DO NOTHING",
        "read topic customers, write topic customers",
    ),
    (
        "INSERT INTO customers VALUES ('c', 'Faro') ON CONFLICT DO UPDATE SET city = (SELECT MAX(id) FROM orders)",
        "read topic customers, write topic customers, read topic orders",
    ),
    (
        "DELETE FROM customers WHERE NOT EXISTS (SELECT 1 FROM orders)",
        "read topic customers, write topic customers, read topic orders",
    ),
];

/// A principal with permissions such as `read topic t`.
pub(crate) async fn principal(node: &Node, name: &str, permissions: &[&str]) -> Principal {
    let subject = Subject::new(name).expect("a name");
    let mut changes = vec![AccessChange::PutPrincipal { name: subject.clone(), groups: None, disabled: None }];
    for permission in permissions {
        let words: Vec<_> = permission.split(' ').collect();
        let operation =
            Operation::ALL.into_iter().find(|operation| operation.as_str() == words[0]).expect("an operation");
        let kind = ResourceKind::ALL.into_iter().find(|kind| kind.as_str() == words[1]).expect("a kind");
        changes.push(AccessChange::Grant(subject.clone(), Grant::new(kind, Pattern::Literal, words[2], &[operation])));
    }
    node.change_access(&Principal::operator(), changes).await.expect("the change is possible");
    Principal::named(name)
}

async fn names(node: &Node, who: &Principal, sql: &str) -> Vec<Value> {
    let lines = node.try_sql(who, sql_request(sql)).await.expect(sql);
    rows_of(&lines).into_iter().map(|row| row["name"].clone()).collect()
}

/// The metadata, and the number of records in the topics that statements write.
fn stored(node: &Node) -> (Value, Vec<u64>) {
    let topics = ["t", "customers"].into_iter().filter_map(|topic| node.processors.engine().topic(&name(topic)));
    (
        catalog(node),
        topics.map(|topic| topic.state().partitions().map(|partition| partition.high_watermark().0).sum()).collect(),
    )
}

#[test]
fn each_statement_is_rejected_and_changes_nothing_while_one_permission_is_missing() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        for (number, (sql, needed)) in STATEMENTS.into_iter().enumerate() {
            let needed: Vec<_> = needed.split(", ").collect();
            for (index, missing) in needed.iter().enumerate() {
                let others: Vec<_> = needed.iter().copied().filter(|grant| grant != missing).collect();
                let who = principal(&node, &format!("user-{number}-{index}"), &others).await;
                let before = stored(&node);
                let error = node.try_sql(&who, sql_request(sql)).await.expect_err(missing);
                let is_denied = error.to_string().contains(&format!("{who} may not"));
                // A function is absent for a principal that sees neither it nor its module.
                let is_hidden = missing.contains("module") && error.to_string().contains("function f");
                assert!(is_denied || is_hidden, "{sql} without {missing}: {error:?}");
                assert_eq!(stored(&node), before, "{sql} without {missing}");
            }
            let who = principal(&node, &format!("user-{number}"), &needed).await;
            node.try_sql(&who, sql_request(sql)).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
        }
    });
}

#[test]
fn stages_are_audited_and_need_the_sources_of_their_query_but_not_the_topic_between_them() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        node.sql("INSERT INTO customers VALUES ('a', 'Faro')").await;
        let needed: Vec<_> = STATEMENTS[10].1.split(", ").chain(["read topic cities"]).collect();
        let ann = principal(&node, "ann", &needed).await;
        let lines = node.try_sql(&ann, sql_request(&format!("{CITIES}; SELECT n FROM cities"))).await.expect("it may");
        assert_eq!(rows_of(&lines), [json!({"n": 1})]);

        let error = node
            .try_sql(&ann, sql_request(r#"SELECT * FROM "__processor.cities.1.rows""#))
            .await
            .expect_err("internal");
        assert!(error.to_string().contains("ann may not"), "{error:?}");
        node.run_maintenance().await;
        pass(Duration::from_secs(1)).await;
        let read = node.fetch(&Principal::operator(), &name("__audit"), p(0), read_from(StartPosition::Earliest)).await;
        let entries =
            values(&read.expect("a read")).into_iter().flat_map(|(_, entry)| serde_json::from_str::<Value>(&entry));
        let changes =
            entries.filter(|entry| entry["resource"].as_str().is_some_and(|resource| resource.starts_with("cities")));
        let actions: Vec<_> = changes.map(|entry| entry["action"].clone()).collect();
        assert_eq!(actions, ["create topic", "put declaration", "put processor", "put processor"]);

        // The last stage reads only the topic between the stages, but needs the query's source too.
        let others: Vec<_> = needed.into_iter().filter(|grant| *grant != "read topic customers").collect();
        principal(&node, "bob", &others).await;
        let last =
            node.processors.set_owner(&Principal::operator(), &called("cities"), "bob").await.expect("it exists");
        assert_matches!(&last.state, ProcessorState::Failed { reason, .. } if reason.contains("read topic customers"),
            "{last:?}");
        assert_eq!(image(&node).processors[&called("cities.1")].owner.as_str(), "bob");
    });
}

#[test]
fn lists_suggestions_and_conflicts_name_only_what_the_principal_may_describe() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        node.sql(&format!("{TOTALS}; CREATE STREAM view (total INT) WITH (KAFKA_TOPIC='orders')")).await;
        node.sql("CREATE FUNCTION f(INT) RETURNS INT AS MODULE 'm'").await;
        let ann = principal(&node, "ann", &["delete topic orders", "describe topic total"]).await;
        assert_eq!(names(&node, &ann, "SHOW TOPICS").await, ["orders"]);
        assert_eq!(names(&node, &ann, "SHOW STREAMS").await, ["orders", "view"]);
        for sql in ["SHOW TABLES", "SHOW QUERIES"] {
            assert_eq!(names(&node, &ann, sql).await, [""; 0], "{sql}");
        }
        assert!(!names(&node, &ann, "SHOW FUNCTIONS").await.contains(&json!("f")));
        for (sql, words) in [
            ("DESCRIBE total", "expected one of orders, view"),
            ("DESCRIBE totals", "ann may not describe topic totals"),
            ("DESCRIBE nothing", "ann may not describe topic nothing"),
            ("EXPLAIN SELECT none FROM ORDERS", "no column none"),
            ("DROP STREAM orders", "a query that you may not see reads orders"),
        ] {
            let error = node.try_sql(&ann, sql_request(sql)).await.expect_err(sql);
            assert!(error.to_string().contains(words), "{sql}: {error:?}");
        }
    });
}

#[test]
fn a_name_cannot_hide_the_topic_of_another_principal_in_another_case() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        node.create_stream("pay", 1).await;
        let who = principal(&node, "eve", &["create topic PAY"]).await;
        let error = node.try_sql(&who, sql_request("CREATE STREAM PAY (n INT)")).await.expect_err("it is denied");
        assert!(error.to_string().contains("PAY is taken in another case"), "{error}");
    });
}
