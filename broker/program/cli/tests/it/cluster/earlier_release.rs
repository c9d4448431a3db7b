//! The data directories of the clusters of earlier releases open unchanged, and the clusters continue their work.
//!
//! The README in `broker/engine/engine/tests/fixtures` says what they contain, and why the date and free ports do not
//! matter.

mod inlets_scripts_and_rebuilds;
mod large_groups;
mod logins_sql_and_store;
mod mirrors_views_and_warnings;
mod schemas_queues_and_state;
mod views_tickets_and_rules;
mod windows_joins_and_defaults;

use std::collections::HashMap;
use std::fs::{self, File};

use levada_client::NewRecord;
use levada_harness::Wait;
use serde::Deserialize;
use serde_json::{Value, json};

use super::nodes::Nodes;
use crate::module_proofs::broker::{Broker, texts};
use crate::program::{Printed, Server, http_client, slowly};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../engine/engine/tests/fixtures");
/// A restored node trusts the present date, so its retention would delete the records of a fixture.
const NO_MAINTENANCE: &str = "--maintenance-interval-ms=3600000";
/// The fields of recorded responses that the API no longer has. The changelog has an entry for each.
const REMOVED_FIELDS: [&str; 1] = ["has_headers"];

/// A request that changes nothing, with the response of the release just before it stopped.
#[derive(Deserialize)]
struct Exchange {
    /// The method and the path.
    request: String,
    #[serde(default)]
    headers: HashMap<String, String>,
    /// A text, because a retry must have the same bytes.
    body: Option<String>,
    response: Value,
}

impl Exchange {
    async fn repeat(&self, broker: &Broker) -> Result<(), String> {
        let (method, path) = self.request.split_once(' ').expect("a method and a path");
        let url = format!("{}{path}", broker.server.url);
        let mut request = http_client().request(method.parse().expect("a method"), url);
        request = request.headers((&self.headers).try_into().expect("valid headers"));
        if let Some(body) = &self.body {
            request = request.header("Content-Type", "application/json").body(body.clone());
        }
        let response: Value = request.send().await.expect("a response").json().await.expect("JSON");
        if extends(&without_notices(&response), &without_notices(&self.response)) {
            return Ok(());
        }
        Err(format!("{} returns\n{response}\ninstead of\n{}", self.request, self.response))
    }
}

/// A query may send its progress at any time. The warnings about its release and about a lookup in a mirror have
/// changed, and so has the advice for the group NULL.
fn without_notices(response: &Value) -> Value {
    let text = response.to_string().replace("use COALESCE or LIVE to keep", "REBUILD the query to keep");
    let mut response: Value = serde_json::from_str(&text).expect("JSON");
    if let Some(Value::Array(lines)) = response.get_mut("lines") {
        lines.retain(|line| line["type"] != "progress" && line["code"] != "earlier-release");
        lines.retain(|line| !line["detail"].to_string().contains("a stream looks up rows of a mirror"));
    }
    response
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_of_an_earlier_release_opens_with_all_its_data_and_continues() {
    let mut nodes = unpack("cluster-184a6fcc");
    nodes.start_together(&[1, 2, 3]);
    nodes.wait_until_in_sync();
    repeat_exchanges(&nodes, "184a6fcc").await;
    commit_the_open_transaction(nodes.at(1)).await;
    continue_the_open_windows(nodes.at(2)).await;
    write_to_an_old_and_a_new_topic(nodes.at(3)).await;
    nodes.wait_until_in_sync();
}

/// Nodes that have the directories of a release, and do not run yet.
fn unpack(fixture: &str) -> Nodes {
    let nodes = Nodes::new().without_join_secret();
    let archive = File::open(format!("{FIXTURES}/{fixture}.tar.zst")).expect("the fixture");
    let archive = zstd::Decoder::new(archive).expect("a decoder");
    tar::Archive::new(archive).unpack(nodes.path("")).expect("the archive is whole");
    nodes
}

fn store_flag(nodes: &Nodes) -> String {
    format!("--store-url=file://{}", nodes.path("store").display())
}

/// Spaces separate the arguments.
fn command(server: &Server, line: &str) -> Printed {
    server.levada(&line.split(' ').collect::<Vec<_>>())
}

/// Queries from before feature level 15 carry a warning until a user accepts it.
fn accept_early_queries(server: &Server, results: &[&str]) {
    let is_warned = |result| {
        let printed = server.pipe(&["sql"], format!("DESCRIBE {result}"));
        printed.err.contains("an early release has planned its query")
    };
    for result in results {
        assert!(is_warned(result), "{result}");
        slowly().block_until("the warning is accepted", || {
            server.pipe(&["sql"], format!("ACCEPT WARNINGS OF {result}"));
            !is_warned(result)
        });
    }
}

/// Spaces separate the expected rows.
async fn wait_for_rows(server: &Server, query: &str, expected: &str) {
    Wait::patient()
        .until_ok(async || {
            let rows = server.select(query).join(" ");
            if rows == expected { Ok(()) } else { Err(format!("{query}: {rows}")) }
        })
        .await;
}

async fn repeat_exchanges(nodes: &Nodes, release: &str) {
    let exchanges = fs::read_to_string(format!("{FIXTURES}/cluster-{release}.ndjson")).expect("the fixture");
    for (line, node) in exchanges.lines().zip((1..=3).cycle()) {
        let exchange: Exchange = serde_json::from_str(line).expect("an exchange");
        // After a start, high watermarks must catch up, and coordinators and tasks must load their state.
        Wait::patient().until_ok(async || exchange.repeat(nodes.at(node)).await).await;
    }
}

async fn commit_the_open_transaction(broker: &Broker) {
    let open = broker.client.transactions().await.expect("a list");
    let open = open.iter().find(|open| open.transactional_id == "open").expect("it is still open");
    broker.client.commit_transaction(&open.transaction).await.expect("it commits");
    Wait::patient()
        .until_ok(async || {
            let values: Vec<_> = texts(&broker.all("invoices").await).into_iter().flatten().collect();
            let offsets = broker.client.committed_offsets("invoicing").await.expect("the group exists");
            let found = format!("{} {:?}", values.join(" "), offsets.values().collect::<Vec<_>>());
            if found == r#""executed" "committed" "open" "plain" "committed" "open" [1, 3]"# {
                Ok(())
            } else {
                Err(found)
            }
        })
        .await;
}

async fn continue_the_open_windows(broker: &Broker) {
    // The first click is late, unless the window has a grace. Only the stored stream time says so.
    let clicks = [5_000, 65_000].map(|at| json!({ "page": "/a", "at": at, "seconds": 5 }).to_string());
    broker.store("clicks", &clicks.map(|click| NewRecord::json(click).expect("JSON").with_key("ada"))).await;
    for (sink, old_rows, expected) in [
        ("per-user", 6, vec!["ada [60000,120000)=4"]),
        ("per-page", 6, vec!["/a [0,60000)=3", "/a [60000,120000)=2"]),
        ("visits", 8, vec!["ada [61000,64000)=null", "ada [61000,65000)=20"]),
    ] {
        assert_eq!(broker.rows(sink, old_rows + expected.len()).await[old_rows..], expected, "{sink}");
    }
}

async fn write_to_an_old_and_a_new_topic(broker: &Broker) {
    broker.topic("new", 1, json!({})).await;
    for (topic, expected) in [("customers", vec![2, 3, 4, 5, 6]), ("new", vec![0])] {
        broker.store(topic, &[NewRecord::text("Eve").with_key("c-5")]).await;
        Wait::patient()
            .until_ok(async || {
                let offsets: Vec<_> = broker.all(topic).await.iter().map(|record| record.offset).collect();
                if offsets == expected { Ok(()) } else { Err(format!("{topic} has the offsets {offsets:?}")) }
            })
            .await;
    }
}

/// Whether a value is the old one, except for fields that were added, and for [`REMOVED_FIELDS`].
fn extends(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => {
            let mut kept = old.iter().filter(|(name, _)| !REMOVED_FIELDS.contains(&name.as_str()));
            kept.all(|(name, old)| new.get(name).is_some_and(|new| extends(new, old)))
        }
        (Value::Array(new), Value::Array(old)) => {
            new.len() == old.len() && new.iter().zip(old).all(|(new, old)| extends(new, old))
        }
        _ => new == old,
    }
}
