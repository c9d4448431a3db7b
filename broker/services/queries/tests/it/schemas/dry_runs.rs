//! The dry run of a schema.

use std::assert_matches;
use std::sync::Arc;

use levada_api::{DryRunSchema, SchemaDryRun};
use levada_engine::RegistryError;
use levada_model::Principal;
use levada_queries::{QueryCause, QueryError};

use super::*;
use crate::statements::permissions::principal;

async fn try_run(node: &Node, who: &Principal, subject: &str, request: Value) -> Result<SchemaDryRun, QueryError> {
    let request: DryRunSchema = serde_json::from_value(request).expect("a request");
    node.queries.dry_run_schema(who, &Subject::new(subject).expect("a subject"), request).await
}

async fn run(node: &Node, subject: &str, schema: &str) -> SchemaDryRun {
    try_run(node, &me(), subject, json!({"schema": schema})).await.expect("a dry run")
}

fn breaks(report: &SchemaDryRun) -> Vec<String> {
    report.breaks.iter().map(|broken| format!("{:?} {} {}", broken.kind, broken.name, broken.column)).collect()
}

fn failed(report: &SchemaDryRun) -> Vec<u64> {
    report.failed.iter().map(|failure| failure.offset).collect()
}

#[test]
fn it_tries_decoded_and_plain_records_and_stores_nothing() {
    on_one_node(async |node| {
        node.create_stream("t", 1).await;
        let orders = Orders::register(&node, "t", OrderForm::Header).await;
        produce(&node, "t", vec![orders.record("x", 1), orders.broken("y")]).await;
        let plain = [r#"{"n":1,"surplus":2}"#, r#"{"n":"many"}"#, "", "no JSON"];
        node.write("t", &plain.map(|value| ("7", value, 1))).await;
        let before = node.processors.engine().image().registry.clone();

        let report = run(&node, "t-value", &avro(&[("n", json!("int"))])).await;
        assert_eq!(
            (report.compatible, report.read, failed(&report), report.truncated),
            (false, 6, vec![1, 3, 5], false)
        );
        assert!(!report.messages.is_empty() && report.failed[1].reason.contains("at /n"), "{report:?}");
        assert_eq!(failed(&run(&node, "t-key", r#""string""#).await), [0; 0]);
        assert_eq!(failed(&run(&node, "t-key", r#""long""#).await), [0, 1]);
        let request = json!({"schema": r#"{"type":"object"}"#, "schema_type": "JSON", "topic": "t", "from": "tail:2"});
        let report = try_run(&node, &me(), "other", request).await.expect("a dry run");
        assert_eq!((report.compatible, report.read, failed(&report)), (true, 2, vec![5]));
        assert!(Arc::ptr_eq(&before, &node.processors.engine().image().registry));

        let error = try_run(&node, &me(), "t-value", json!({"schema": "{"})).await.expect_err("no schema");
        assert_matches!(error.cause, QueryCause::Registry(RegistryError::Invalid(_)), "{error:?}");
    });
}

#[test]
fn it_ends_at_its_limit_of_failures_and_says_so() {
    on_one_node(async |node| {
        node.create_stream("t", 1).await;
        node.write("t", &[("", "1", 1); 10_001]).await;
        let request = json!({"schema": r#""boolean""#, "from": "earliest"});
        let report = try_run(&node, &me(), "t-value", request).await.expect("a dry run");
        assert_eq!((report.read, report.failed.len(), report.truncated), (10_000, 10_000, true));
        assert_eq!(run(&node, "t-value", r#""int""#).await.read, 1_000);
    });
}

#[test]
fn a_compatible_schema_breaks_the_declarations_and_only_the_queries_that_use_the_column() {
    on_one_node(async |node| {
        let place = json!({"type": "record", "name": "P", "fields": [{"name": "city", "type": "string"}]});
        let fields = [("k", json!("string")), ("n", json!("int")), ("place", place)];
        register(&node, "t-value", SchemaType::Avro, &avro(&fields)).await;
        node.create_stream("t", 1).await;
        node.sql(
            "CREATE STREAM s WITH (KAFKA_TOPIC='t', VALUE_FORMAT='AVRO');
             CREATE STREAM raw (n BYTES) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='KAFKA');
             CREATE STREAM typo (m INT) WITH (KAFKA_TOPIC='t'); CREATE STREAM open WITH (KAFKA_TOPIC='t');
             CREATE TABLE names (k STRING PRIMARY KEY, name STRING);
             CREATE TABLE sums AS SELECT k, SUM(n) AS total FROM s GROUP BY k;
             CREATE TABLE counts AS SELECT k, COUNT(*) AS total FROM s GROUP BY k;
             CREATE STREAM filtered AS SELECT k FROM open WHERE n > 1;
             CREATE STREAM joined AS SELECT name FROM s JOIN names ON s.k = names.k;
             CREATE STREAM copy AS SELECT * FROM t",
        )
        .await;
        assert_eq!(breaks(&run(&node, "t-value", &avro(&fields)).await), [""; 0]);

        let without = avro(&[fields[0].clone(), fields[2].clone()]);
        let report = run(&node, "t-value", &without).await;
        assert!(report.compatible && report.breaks[0].detail.contains("no such field"), "{report:?}");
        assert_eq!(breaks(&report), ["Declaration s n", "Query copy n", "Query filtered n", "Query sums n"]);

        let report = run(&node, "t-value", &avro(&fields).replace("int", "long").replace("city", "town")).await;
        assert!(report.breaks[0].detail.contains("gives BIGINT, and the column is INT"), "{report:?}");
        let expected =
            ["Declaration s n", "Declaration s place->city", "Query copy n", "Query copy place->city", "Query sums n"];
        assert_eq!(breaks(&report), expected);

        let reader = principal(&node, "reader", &["read topic t", "describe processor sums"]).await;
        let report = try_run(&node, &reader, "t-value", json!({"schema": without})).await.expect("a dry run");
        assert_eq!(breaks(&report), ["Declaration s n", "Query sums n"]);
    });
}

#[test]
fn a_new_schema_of_keys_breaks_the_key_columns() {
    on_one_node(async |node| {
        node.sql(
            "CREATE TABLE one (id INT PRIMARY KEY, a INT) WITH (FORMAT='AVRO');
             CREATE TABLE two (x INT PRIMARY KEY, y INT PRIMARY KEY, a INT) WITH (FORMAT='AVRO');
             CREATE TABLE n AS SELECT a, COUNT(*) AS n FROM one GROUP BY a",
        )
        .await;
        assert_eq!(
            breaks(&run(&node, "one-key", r#""long""#).await),
            ["Table one ROWKEY", "Declaration one id", "Query n id"]
        );
        assert_eq!(
            breaks(&run(&node, "two-key", &avro(&[("x", json!("int"))])).await),
            ["Table two ROWKEY", "Declaration two y"]
        );
        assert_eq!(breaks(&run(&node, "one-key", r#"{"type":"int"}"#).await), [""; 0]);

        node.create_stream("log", 1).await;
        node.write("log", &[("a", "{}", 1)]).await;
        assert_eq!(breaks(&run(&node, "log-key", r#""string""#).await), [""; 0]);
        node.sql("CREATE TABLE last WITH (KAFKA_TOPIC='log')").await;
        assert_eq!(breaks(&run(&node, "log-key", r#""string""#).await), ["Declaration last ROWKEY"]);
    });
}
