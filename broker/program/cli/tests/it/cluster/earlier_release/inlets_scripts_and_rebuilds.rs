//! The cluster of release c7fe24c9 keeps the ids of its inlets, its dead letters, its scripts, and its rebuilt and
//! marked results. Its single node keeps the groups of an owner.

use std::process::Command;

use levada_api::JoinGroup;
use levada_harness::patiently;
use serde_json::{Value, json};

use super::{command, repeat_exchanges, unpack, wait_for_rows};
use crate::cluster::nodes::Nodes;
use crate::module_proofs::broker::Broker;
use crate::program::{PATIENCE, Server, http_client, run, slowly};

const SECRET: &str = "only-for-this-old-cluster";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_opens_with_all_its_data_and_continues() {
    let mut nodes = unpack("cluster-c7fe24c9");
    nodes.flags = [1, 3].map(|node| (node, "--modules=false".to_owned())).into();
    nodes.start_together(&[1, 2, 3]);
    nodes.wait_until_in_sync();
    repeat_exchanges(&nodes, "c7fe24c9").await;
    commit_after_the_unclean_election(nodes.at(1)).await;
    keep_the_schema_and_the_assignor(nodes.at(3)).await;
    continue_the_inlets(&nodes.at(2).server).await;
    share_the_compiled_interpreter(&mut nodes);

    let server = &nodes.at(2).server;
    redrive_the_dead_letters(server).await;
    continue_the_processors(server).await;
    continue_and_rebuild_the_queries(server).await;
    warn_of_wrong_results(server).await;

    let ticket = std::fs::read_to_string(nodes.path("ana.ticket")).expect("it is in the fixture");
    watch_with_the_ticket(server, &ticket).await;
}

#[test]
fn a_query_continues_with_the_remembered_groups_of_its_owner() {
    let nodes = unpack("node-c7fe24c9");
    let keys = format!("--jwt-keys={}", nodes.path("jwks.json").display());
    let flags = [&keys, "--jwt-issuer=https://login.test", "--jwt-audience=levada", "--owner-groups-ms=31536000000"];
    let server = Server::on(&nodes.path(1), &flags);
    let mut sql = server.command(&["sql", "--output=csv", "--wait-ms=60000"]);
    sql.env("LEVADA_TOKEN_FILE", nodes.path("1/operator-token"));
    let printed = run(&mut sql, b"INSERT INTO sales VALUES (2); SELECT id FROM copies").ok();
    assert_eq!(printed.lines().skip_while(|line| *line != "id").collect::<Vec<_>>(), ["id", "1", "2"]);
}

/// The coordinator aborts a transaction that has lost its note of that election.
async fn commit_after_the_unclean_election(broker: &Broker) {
    let open = broker.client.transactions().await.expect("a list");
    let open = open.iter().find(|open| open.transactional_id == "open").expect("it is still open");
    broker.client.commit_transaction(&open.transaction).await.expect("it commits");
    wait_for_rows(&broker.server, "n FROM ledger", "1 2").await;
}

async fn keep_the_schema_and_the_assignor(broker: &Broker) {
    let error = broker.server.pipe(&["produce", "accounts"], r#"{"name":"bo","age":40}"#).failed(1);
    assert!(error.contains("no such property"), "{error}");

    broker.client.join_group("audit", &JoinGroup::new(vec!["accounts".into()])).await.expect("it joins");
    patiently("the setting decides", async || {
        let group = broker.client.group("audit").await.expect("it exists");
        group.assignor.as_deref() == Some("range")
    })
    .await;
}

/// The exchanges have repeated the deliveries that need no script.
async fn continue_the_inlets(server: &Server) {
    let counts = deliver(server, "cards", "c-1", json!({"charge": {"amount": 50}})).await;
    assert_eq!(counts["repeated"], 1, "{counts}");
    deliver(server, "cards", "c-3", json!({"charge": {"amount": 9}})).await;
    deliver(server, "shop", "p-4", json!({"n": 6})).await;
    wait_for_rows(server, "amount FROM charges", "5 9").await;
    wait_for_rows(server, "n FROM payments ORDER BY n", "1 2 3 4 6").await;
}

/// Retries as a sender does, because the node first compiles the interpreter. Returns the counts.
async fn deliver(server: &Server, inlet: &str, id: &str, body: Value) -> Value {
    let url = format!("{}/in/{inlet}/{SECRET}", server.url);
    slowly()
        .until_ok(async || {
            let response = http_client().post(&url).header("x-id", id).json(&body).send().await.expect("a response");
            let is_unavailable = response.status() == 503;
            let body: Value = response.json().await.expect("JSON");
            if is_unavailable { Err(body.to_string()) } else { Ok(body) }
        })
        .await
}

/// Turns modules on at nodes 1 and 3. Each would need many seconds of CPU time to compile the interpreter.
fn share_the_compiled_interpreter(nodes: &mut Nodes) {
    nodes.flags.clear();
    for node in [1, 3] {
        nodes.stop(node);
        let mut copy = Command::new("cp");
        run(copy.arg("-Rp").arg(nodes.path("2/compiled-modules")).arg(nodes.path(node)), b"").ok();
        nodes.start(node);
        nodes.wait_until_in_sync();
    }
}

/// Each returns to its topic with its own bytes, also the request that the decoder has rejected.
async fn redrive_the_dead_letters(server: &Server) {
    for topic in ["payments", "charges", "emails"] {
        command(server, &format!("dlq redrive {topic}.dead-letter --from=earliest --yes")).ok();
    }
    wait_for_rows(server, "COUNT(*) FROM payments", "6").await;
    wait_for_rows(server, "amount, refund->amount AS refund FROM charges", "5, 9, ,7").await;
    let job = command(server, "queue receive mailer --wait-ms=60000").ok();
    assert!(job.ends_with(" 1 {\"to\": \"bob\"}\n"), "{job}");
}

/// Except for `carts`, the sources are truncated, so only the state has their records.
async fn continue_the_processors(server: &Server) {
    server.pipe(&["produce", "carts"], r#"{"items":[300,2]}"#).ok();
    server.pipe(&["produce", "rolls"], r#"{"at":"2024-03-31 09:10","items":[6]}"#).ok();
    server.pipe(&["produce", "visits"], r#"{"at":"2024-03-31 09:10","page":"/c"}"#).ok();
    server.pipe(&["sql"], "INSERT INTO games VALUES ('a', 5, 6)").ok();
    for (query, expected) in [
        ("n FROM small", "1 2"),
        ("n FROM big", "200 300"),
        ("text FROM texts", "1 12 125 1254 12543"),
        ("key, value FROM counts ORDER BY 1", "/a,2 /b,1"),
        ("won, lost FROM scores", "135,246"),
    ] {
        wait_for_rows(server, query, expected).await;
    }
}

async fn continue_and_rebuild_the_queries(server: &Server) {
    // A query would get 503 until the rebuild that the release has begun is published.
    patiently("the rebuild ends", async || {
        command(server, "processor describe best --output=json").json()["rebuild"].is_null()
    })
    .await;
    server.pipe(&["sql"], "INSERT INTO tips VALUES ('bo', 10), ('bo', 20)").ok();
    wait_for_rows(server, "waiter, cents FROM best ORDER BY 1", "ana,70 bo,70").await;

    server.pipe(&["sql"], "INSERT INTO sales VALUES (6, 'south', 16), (7, 'west', 15)").ok();
    wait_for_totals(server).await;

    // Only the text with its value can be planned again.
    let rebuild = "REBUILD paid ACCEPT REPEATS";
    let error = server.pipe(&["sql"], rebuild).failed(1);
    assert!(error.contains("large") && error.contains("OR REPLACE"), "{error}");
    let large = "CREATE OR REPLACE TABLE large AS SELECT shop, COUNT(*) AS n FROM paid WHERE total > ? GROUP BY shop";
    server.pipe(&["sql", "--param=15"], large).ok();
    wait_for_totals(server).await;
    server.pipe(&["sql"], rebuild).ok();
    wait_for_totals(server).await;
}

async fn wait_for_totals(server: &Server) {
    for (query, expected) in [
        ("id FROM paid", "1 2 3 5 6 7"),
        ("shop, total FROM totals ORDER BY 1", "NORTH,40 SOUTH,41 WEST,15"),
        ("shops, total FROM overall", "3,96"),
        ("shop, n FROM large ORDER BY 1", "NORTH,1 SOUTH,2"),
    ] {
        wait_for_rows(server, query, expected).await;
    }
}

/// The exchanges have read `prices`, which is complete, without a warning.
async fn warn_of_wrong_results(server: &Server) {
    for (table, warning) in
        [("shops", "shops has rows of two definitions of its query"), ("shops", "the column twice is NULL")]
    {
        let printed = server.pipe(&["sql"], format!("SELECT * FROM {table}"));
        assert!(printed.err.contains(warning), "{printed:?}");
    }
    server.pipe(&["sql"], "REBUILD shops").ok();
    wait_for_rows(server, "shop, twice FROM shops ORDER BY 1", "east,2 north,4 south,6 west,2").await;
}

async fn watch_with_the_ticket(server: &Server, ticket: &str) {
    let request = http_client().post(format!("{}/v1/sql", server.url)).bearer_auth(ticket).timeout(PATIENCE);
    let mut response = request.json(&json!({"name": "live"})).send().await.expect("a response");
    let mut lines = String::new();
    while !lines.contains(r#""product":"tea""#) {
        let chunk = response.chunk().await.expect("a chunk").unwrap_or_else(|| panic!("it ends after {lines}"));
        lines.push_str(&String::from_utf8_lossy(&chunk));
    }
}
