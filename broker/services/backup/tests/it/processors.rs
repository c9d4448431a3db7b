//! Processors and queries after a restore: they give the results of a cluster that stopped at the backup, or say why
//! not.

mod chains;
mod complete;
mod mismatches;
mod rebuilds;
mod stateful;
mod views;

use std::ops::Range;

use levada_api::SqlRequest;
use levada_backup::RestoreReport;
use levada_engine::TransactionOutcome;
use levada_harness::processors::{called, spec};
use levada_model::Offset;
use levada_processors::{ProcessorSpec, SourceSpec};
use levada_queries::QueryService;
use serde_json::{Value, json};

use crate::support::*;

const ORDERS: &str = "CREATE STREAM orders (id BIGINT, cust STRING, total BIGINT) WITH (PARTITIONS=1);";
const ACCOUNTS: &str = "CREATE TABLE accounts (cust STRING PRIMARY KEY, city STRING) WITH (PARTITIONS=1);
    INSERT INTO accounts VALUES ('c0', 'Lisbon'), ('c1', 'Porto'), ('c2', 'Lisbon'), ('c3', 'Faro');";
const NAMED: &str = "CREATE STREAM named AS
    SELECT o.id, o.total, a.city FROM orders o JOIN accounts a ON o.cust = a.cust;";
const CITIES: &str = "CREATE TABLE cities AS SELECT city, SUM(total) AS total FROM named GROUP BY city;";
const TOTALS: &str = "CREATE TABLE totals AS SELECT cust, COUNT(*) AS n FROM orders GROUP BY cust;";

/// All lines of the response.
async fn sql(node: &Node, text: &str) -> Vec<Value> {
    let queries = QueryService::new(node.processors.clone(), 1 << 30);
    let mut lines = queries.run(&me(), SqlRequest::new(text)).await.unwrap_or_else(|error| panic!("{text}: {error:?}"));
    let mut all = Vec::new();
    while let Some(chunk) = lines.next().await {
        let chunk = chunk.unwrap_or_else(|error| panic!("{text}: {error:?}"));
        all.extend(chunk.iter().map(|(_, line)| serde_json::from_slice::<Value>(line).expect("JSON")));
    }
    all
}

async fn rows(node: &Node, text: &str) -> Vec<Value> {
    sql(node, text).await.iter().filter_map(|line| line.get("row").cloned()).collect()
}

/// The value of a query with one row and one column.
async fn number(node: &Node, text: &str) -> u64 {
    let rows = rows(node, &format!("{text};")).await;
    rows[0]["n"].as_u64().unwrap_or_else(|| panic!("{text}: {rows:?}"))
}

fn order(id: u64) -> levada_engine::ProduceRecord {
    record(&id.to_string(), &json!({"id": id, "cust": format!("c{}", id % 4), "total": id % 10}).to_string())
}

/// Stores orders, and lets the processors follow.
async fn write_orders(node: &Node, ids: Range<u64>) {
    offsets(&produce(node, "orders", ids.map(order).collect()).await);
    pass(5 * SECOND).await;
}

/// A processor that copies a topic to the one with its name.
fn copy(source: &str, sink: &str) -> ProcessorSpec {
    let sources = vec![SourceSpec::new(name(source), levada_engine::StartPosition::Earliest)];
    ProcessorSpec { sources, sink: name(sink), commit_interval_ms: 100, ..spec(Vec::new()) }
}

async fn put(node: &Node, spec: ProcessorSpec) {
    node.processors.put_processor(&me(), &called(spec.sink.as_str()), spec).await.expect("it is taken");
}

async fn resume_all(node: &Node) {
    for name in node.image().processors.keys() {
        node.processors.pause_processor(&me(), name, false).await.expect("it resumes");
    }
    pass(10 * SECOND).await;
}

async fn warning(node: &Node, processor: &str) -> Option<String> {
    node.processors.processor(&me(), &called(processor)).await.expect("it is there").warning()
}

#[track_caller]
fn assert_all_fit(report: &RestoreReport) {
    assert!(report.unfit_processors.is_empty() && report.reset_processors.is_empty(), "{report}");
}
