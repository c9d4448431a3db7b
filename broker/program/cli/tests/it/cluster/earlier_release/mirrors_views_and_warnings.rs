//! The cluster of release cc758ea2 keeps its mirror, its materialized views, its updated rows and its stored warnings.
//! Its single node keeps the accumulators of a script, and finishes a rebuild.
//!
//! The exchanges have the whole text of each warning that does not name an age. The nodes get no `--mirror-allow`, so
//! the mirror connects to no database.

use std::fs;

use levada_harness::{Wait, patiently};
use serde_json::json;

use super::{NO_MAINTENANCE, command, repeat_exchanges, store_flag, unpack, wait_for_rows};
use crate::cluster::nodes::Nodes;
use crate::program::{Server, http_client, levada, slowly, write_file};

const CLUSTER: &str = "cluster-cc758ea2";
const COUNTED_TWICE: &str = "weight may count records twice: a redrive has stored them in its source a second time";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_opens_with_all_its_data_and_warnings_and_continues() {
    let mut nodes = unpack(CLUSTER);
    nodes.flags = (1..=3).map(|node| (node, format!("{} {NO_MAINTENANCE}", store_flag(&nodes)))).collect();
    nodes.start_together(&[1, 2, 3]);
    nodes.wait_until_in_sync();
    repeat_exchanges(&nodes, "cc758ea2").await;

    let server = &nodes.at(2).server;
    read_the_last_commit_of_the_mirror(server).await;
    continue_the_views(server).await;
    continue_the_warnings(server).await;
    rebuild_the_queries(server).await;
    continue_the_redrives(server).await;
    keep_the_members_of_the_project(&nodes);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_backup_restores_with_its_mirror_views_and_warnings() {
    let nodes = unpack(CLUSTER);
    let store = store_flag(&nodes);
    let restored = nodes.path("restored");
    levada(&["store", "restore", &store, "--accept-loss", "--data-dir", restored.to_str().expect("text")]).ok();
    let server = Server::on(&restored, &[&store, NO_MAINTENANCE]);
    for (query, rows, warning) in [
        ("id FROM orders ORDER BY 1", "1 2 4", "the rows of orders may be old and have half a transaction"),
        ("cents FROM tipped WHERE waiter = 'ana'", "10", "tipped may be wrong: 2 records gave NULL for cents"),
        ("total FROM spent_paused ORDER BY 1", "5 7", "spent_paused may be wrong: 1 record gave NULL for total"),
        ("kg FROM weight", "17", COUNTED_TWICE),
    ] {
        wait_for_warning(&server, query, rows, warning).await;
    }
    server.pipe(&["sql"], "RESUME scarce; UPDATE stock SET n = 20 WHERE item = 'tea'").ok();
    wait_for_rows(&server, "item FROM scarce ORDER BY 1", "rice salt").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_continues_its_scripts_and_its_rebuild() {
    let nodes = unpack("node-cc758ea2");
    let server = Server::on(&nodes.path(1), &[]);
    patiently("the group has its assignor", async || {
        command(&server, "group describe billing --output=json").out.contains(r#""module:turns""#)
    })
    .await;

    server.pipe(&["sql"], "DELETE FROM accounts WHERE id = 1; UPDATE accounts SET branch = 'north' WHERE id = 3").ok();
    // The node first compiles the interpreter, which can take longer than a query waits for its sources.
    slowly().block_until("the scripts have processed the changes", || {
        let printed = server.pipe(&["sql", "--output=csv"], "SELECT * FROM branches; SELECT * FROM balances");
        printed.code == Some(0) && !printed.out.contains("south") && printed.err.is_empty()
    });
    // After the slash, the accumulator counts the calls of `remove`. The release has made the first of them.
    wait_for_rows(&server, "branch, tally FROM branches", "north,700/2").await;
    wait_for_rows(&server, "branch, total FROM balances", "north,7 EUR").await;
    let failure = "receipts lacks records: 1 record failed, and went to the dead letters in payments.dead-letter: remove \
                   the cause, and REBUILD receipts (offset 1 of payments partition 0: negative (script.js:1))";
    wait_for_warning(&server, "amount FROM receipts", "2.5 EUR", failure).await;

    // The rebuild would fail without its stored consent to this error.
    let error = "speeds may be wrong: 1 record gave NULL for 100 / CAST(s AS INT): division by zero";
    wait_for_warning(&server, "ROWOFFSET > 1, speed FROM speeds", "true,25 true,", error).await;
}

/// Waits until `SELECT query` has these rows, which spaces separate, and a warning that begins with these words.
async fn wait_for_warning(server: &Server, query: &str, expected: &str, warning: &str) {
    Wait::patient()
        .until_ok(async || {
            let printed = server.pipe(&["sql", "--output=csv"], format!("SELECT {query}"));
            let rows = printed.out.lines().skip(1).collect::<Vec<_>>().join(" ");
            if rows == expected && printed.err.contains(&format!("warning: {warning}")) {
                Ok(())
            } else {
                Err(format!("{query}: {printed:?}"))
            }
        })
        .await;
}

async fn read_the_last_commit_of_the_mirror(server: &Server) {
    for (table, columns, rows) in [
        (
            "orders",
            "id, total, at, details->gift",
            "1,12.50,2024-03-30T09:00:00.000Z,true 2,5.20,2024-03-30T10:00:00.000Z, 4,7.50,,",
        ),
        ("customers", "name, tags[2], since, city", "Ana,north,2024-01-31,Porto Ben,,,Funchal"),
        ("revenue", "customer_id, total", "1,20.00 2,5.20"),
        ("spending", "name, total", "Ana,20.00 Ben,5.20"),
    ] {
        let age = format!("the rows of {table} are as of 2024-03-31T10:01:10.596Z");
        wait_for_warning(server, &format!("{columns} FROM {table} ORDER BY 1"), rows, &age).await;
    }
    let look_ups = "may be wrong: before 0.5.0, a stream did not wait for the mirror";
    wait_for_warning(server, "name FROM greeted", "Ana", &format!("greeted {look_ups}")).await;
    wait_for_warning(server, "name FROM located", "North", &format!("located {look_ups}")).await;

    let error = server.pipe(&["sql"], "SELECT * FROM notes").failed(1);
    assert!(error.contains("it has no primary key") && error.contains("mirror-table-failed"), "{error}");
    let error = server.pipe(&["sql"], "DELETE FROM orders WHERE id = 1").failed(1);
    assert!(error.contains("mirrored-topic"), "{error}");
}

async fn continue_the_views(server: &Server) {
    let changes = "UPDATE stock SET n = n + 10 WHERE item = 'tea'; DELETE FROM stock WHERE n < 6;
                   INSERT INTO picks VALUES ('tea', 4, '2024-03-31 10:10')";
    server.pipe(&["sql"], changes).ok();
    for (query, expected) in [
        ("shelf, n FROM shelves ORDER BY 1", "a,17 b,7 c,40"),
        ("shelf, items FROM scarce_shelves", "b,1"),
        ("n FROM amounts ORDER BY 1", "7 17 40"),
        ("item, n FROM picked", "tea,9"),
        ("hash, text, is_tea FROM labels WHERE n = 4", "a9f74d1e,4,true"),
    ] {
        wait_for_rows(server, query, expected).await;
    }
    // The release has written five records. Now only the two tombstones follow, and no unchanged row.
    let records = command(server, "consume scarce --output=ndjson").ok();
    assert_eq!(records.lines().count(), 7, "{records}");

    wait_for_warning(server, "id FROM guests", "1", "guests is as of 2024-03-31T10:00:23.765Z").await;
    let printed = server.pipe(&["sql"], "SELECT * FROM guests");
    assert!(printed.err.contains(r#"its next version has failed: two rows have the key guest = "ana""#), "{printed:?}");
    server.pipe(&["sql"], "DELETE FROM seats WHERE id = 1; RESUME guests").ok();
    wait_for_rows(server, "id FROM guests", "2").await;
}

/// New records add to a stored warning, or end it.
async fn continue_the_warnings(server: &Server) {
    server.pipe(&["produce", "tips"], r#"{"waiter":"ana","cents":"none"}"#).ok();
    let warning = r#"tipped may be wrong: 3 records gave NULL for cents: expected a whole number (offset 2 of tips partition 0: the value is "7,5")"#;
    wait_for_warning(server, "cents FROM tipped WHERE waiter = 'ana'", "10", warning).await;
    let earlier = "small_tips lacks records: 1 record failed before the last change of the query";
    wait_for_warning(server, "cents FROM small_tips WHERE waiter = 'ana'", "10", earlier).await;

    server.pipe(&["sql"], "UPDATE members SET team = 'blue' WHERE id = 2").ok();
    wait_for_rows(server, "team, n FROM teams ORDER BY 1", "blue,1 red,2").await;
}

/// Both sources are truncated. Only the stored offsets show that `rolled` has never read the deleted records.
async fn rebuild_the_queries(server: &Server) {
    let error = server.pipe(&["sql"], "REBUILD pinged ACCEPT REPEATS").failed(1);
    assert!(error.contains("ACCEPT LOSS OF pinged"), "{error}");
    server.pipe(&["sql"], "REBUILD rolled; REBUILD outdated ACCEPT REPEATS").ok();
    wait_for_rows(server, "n FROM rolled", "5").await;
    wait_for_rows(server, "city FROM outdated", "porto lisbon faro").await;
}

async fn continue_the_redrives(server: &Server) {
    command(server, "dlq accept weight").ok();
    wait_for_rows(server, "kg FROM weight", "17").await;

    // The job has returned to its queue once, and its next dead letter says so.
    let job = command(server, "queue receive mailer --wait-ms=60000").ok();
    let (receipt, _) = job.split_once(' ').expect("a receipt and a record");
    command(server, &format!("queue reject mailer {receipt}")).ok();
    patiently("the second dead letter is stored", async || {
        command(server, "dlq show emails.dead-letter --output=ndjson").out.contains(r#""redrive_count":1"#)
    })
    .await;

    // The dead letter is a whole request. It passes through its inlet again, which now finds the values.
    let options = json!({"values_pointer": "/items", "keep_members": "/site", "key_pointer": "/id"});
    let request = http_client().put(format!("{}/v1/inlets/sensors", server.url));
    let response = request.json(&json!({"topic": "batches", "id": "header:x-id", "options": options})).send().await;
    response.expect("a response").error_for_status().expect("the inlet is changed");
    command(server, "dlq redrive batches.dead-letter --from=earliest").ok();
    wait_for_rows(server, "id FROM batches", "1 2").await;
}

fn keep_the_members_of_the_project(nodes: &Nodes) {
    let project = nodes.path("garden");
    fs::create_dir(&project).expect("a directory");
    write_file(&project.join("project.toml"), "name = 'garden'");
    write_file(&project.join("plants.sql"), "CREATE STREAM plants (name STRING, cm INT);");
    let printed = nodes.at(1).server.levada(&["apply", "--check", project.to_str().expect("text")]);
    assert!(printed.out.contains("keep stream tall\n  unresolved"), "{printed:?}");
}
