//! The statements that are no queries: declarations, functions, writes, lists, persistent queries, and their
//! permissions.

mod declarations;
mod effects;
pub(crate) mod permissions;
pub(crate) mod persistent;
mod placement;
mod samples;
mod spellings;
mod upserts;
mod views;
mod windows;

use std::assert_matches;
use std::sync::Arc;

use levada_fake_host::module;
use levada_harness::processors::called;
use levada_metadata::Image;
use levada_model::{ModuleName, Principal};
use levada_queries::QueryCause;
use levada_sql::SqlErrorKind;
use serde_json::{Value, json};

use crate::support::{Cluster, Node, with_modules};

const ORDERS: &str = "CREATE STREAM orders (id STRING KEY, customer STRING, total INT)";
const CUSTOMERS: &str = "CREATE TABLE customers (id STRING PRIMARY KEY, city STRING)";
/// A query with one stage.
const TOTALS: &str = "CREATE TABLE totals AS SELECT customer, SUM(total) AS spent FROM orders GROUP BY customer";
/// A query with two stages.
const CITIES: &str = "CREATE TABLE cities AS SELECT city, COUNT(*) AS n FROM customers GROUP BY city";

/// A cluster with the stream `orders`, the table `customers`, and the transform `m`.
async fn start(nodes: u32) -> (Cluster, Node) {
    let cluster = Cluster::start_with(nodes, with_modules).await;
    let node = cluster.node(1);
    let m = ModuleName::new("m").expect("a name");
    node.put_module(&Principal::operator(), &m, module(&["transform"], json!({})), true).await.expect("a module");
    node.sql(&format!("{ORDERS}; {CUSTOMERS}")).await;
    (cluster, node)
}

fn image(node: &Node) -> Arc<Image> {
    node.processors.engine().image()
}

/// All that a statement can change in the metadata.
fn catalog(node: &Node) -> Value {
    let image = image(node);
    let topics: Vec<_> = image.topics.keys().filter(|topic| !topic.is_internal()).collect();
    json!([topics, image.declarations, image.functions, image.processors, image.states])
}

/// One column of a result.
async fn column(node: &Node, sql: &str, name: &str) -> Vec<Value> {
    node.rows(sql).await.into_iter().map(|row| row[name].clone()).collect()
}

/// Checks that a statement fails with this kind and these words, and changes nothing.
async fn assert_refused(node: &Node, sql: &str, kind: SqlErrorKind, words: &str) {
    let before = catalog(node);
    let error = node.error(sql).await;
    assert_matches!(&error.cause, QueryCause::Sql(found) if found.kind == kind && found.detail.contains(words),
        "{sql}: {error:?}");
    assert!(error.position.is_some(), "{sql}: {error:?}");
    assert_eq!(catalog(node), before, "{sql}");
}
