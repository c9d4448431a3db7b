//! Rebuilds: what readers get, the confirmations, permissions and quotas, and what a failure leaves. Not here: kills
//! (`seeded`).

mod dependents;
mod files;
mod losses;
mod others;
mod readers;
mod seeded;
mod views;

use std::assert_matches;

use levada_access::AccessChange;
use levada_api::{ApplySql, SqlFile, SqlRequest};
use levada_engine::FetchError;
use levada_harness::{p, produce, record, simulate};
use levada_model::Principal;
use levada_queries::QueryCause;
use serde_json::json;

use super::*;
use crate::statements::permissions::principal;
use crate::support::{on_one_node, rows_of, set_streams_memory, sql_request, warnings_of};

const ORDERS: &str = "CREATE STREAM orders (shop STRING, total INT, status STRING);
    INSERT INTO orders VALUES ('a', 10, 'paid'), ('b', 30, 'test'), ('c', 1, 'paid'), ('c', 2, 'test'), ('c', 4, 'paid')";
const PAID: &str = "CREATE OR REPLACE STREAM paid AS SELECT shop, total FROM orders";
const JOINED: &str =
    "CREATE STREAM paid AS SELECT o.shop AS shop, o.total FROM orders o LEFT JOIN shops s ON o.shop = s.shop";
const SUMS: &str = "CREATE TABLE sums AS SELECT shop, SUM(total) AS total FROM paid GROUP BY shop";

async fn start_shop(node: &Node) {
    node.sql(&format!("{ORDERS}; {PAID}; {SUMS}")).await;
    results(node, "sums").await;
}

/// A rebuild of this `paid` builds until `RESUME shops`, because its join waits for that query.
async fn start_held_shop(node: &Node) {
    let shops = "CREATE STREAM openings (shop STRING); CREATE TABLE shops AS SELECT shop, COUNT(*) AS n FROM openings GROUP BY shop";
    node.sql(&format!("{ORDERS}; {shops}; {JOINED}; {SUMS}")).await;
    results(node, "sums").await;
    node.sql("PAUSE shops; INSERT INTO openings VALUES ('a')").await;
}

async fn start_held_rebuild(node: &Node) {
    start_held_shop(node).await;
    let lines = node.sql("REBUILD paid ACCEPT REPEATS").await;
    assert!(warnings_of(&lines).concat().contains("the rebuild of paid continues"), "{lines:?}");
}

fn apply_request(sql: &str) -> ApplySql {
    let files = vec![SqlFile { name: "pipeline.sql".to_owned(), sql: sql.to_owned() }];
    ApplySql { files, accept_repeats: true, ..ApplySql::default() }
}

/// Returns when the rebuild has begun.
async fn apply(node: &Node, sql: &str) {
    node.queries.apply(&me(), apply_request(sql)).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
}

pub(super) async fn until_ended(node: &Node) {
    let engine = node.processors.engine();
    let ended = engine.wait_for_image(|image| image.running_rebuilds().next().is_none());
    assert!(tokio::time::timeout(Duration::from_secs(120), ended).await.is_ok(), "{:?}", engine.image().rebuilds);
    let image = engine.image();
    assert!(!json!([image.topics, image.processors, image.resets]).to_string().contains("__rebuild"));
}

/// The totals of `sums` by shop, and the reader's warnings.
async fn sums(node: &Node) -> (Value, String) {
    let lines = node.sql("SELECT shop, total FROM sums ORDER BY shop").await;
    (rows_of(&lines).iter().map(|row| row["total"].clone()).collect(), warnings_of(&lines).concat())
}

async fn shown_rebuild(node: &Node) -> String {
    let queries = node.rows("SHOW QUERIES").await;
    queries.iter().find(|query| query["name"] == "sums").expect("it is listed")["rebuild"].to_string()
}

#[track_caller]
fn assert_says(text: impl ToString, words: &str) {
    assert!(text.to_string().contains(words), "{}", text.to_string());
}

#[test]
fn a_table_gets_only_its_differences_and_a_stream_begins_after_its_old_records() {
    on_one_node(async |node| {
        start_shop(&node).await;
        let before = stored(&node, "sums").await.len();
        node.sql(&format!("{PAID} WHERE status = 'paid'")).await;
        assert_says(node.error("REBUILD paid").await, "add ACCEPT REPEATS");
        let follow = sql_request("SELECT * FROM paid EMIT CHANGES");
        let mut push = node.subscribe(&me(), follow.clone()).await;
        push.lines_within(20_000).await;
        for _ in 0..2 {
            node.sql("REBUILD paid ACCEPT REPEATS; REBUILD sums").await;
            assert_eq!(sums(&node).await, (json!([10, 5]), String::new()));
            assert_eq!(column(&stored(&node, "sums").await[before..], "total"), json!([null, 5]));
            assert_eq!(node.rows("SELECT * FROM paid").await.len(), 3);
        }
        assert_matches!(push.error().await.cause, QueryCause::NamesChanged);
        let resumed = node.queries.run(&me(), SqlRequest { cursor: push.cursor, ..follow }).await;
        assert_says(resumed.map(drop).expect_err("the cursor is old"), "rebuilt");
        let old = fetch(&node, "paid", 0, StartPosition::Offset(Offset(1))).await;
        assert_matches!(old, Err(FetchError::BelowStart { .. }));
        node.sql("INSERT INTO orders VALUES ('a', 100, 'paid')").await;
        assert_eq!(sums(&node).await.0, json!([110, 5]));

        let join = "SELECT o.shop, s.total FROM orders o JOIN sums s ON o.shop = s.shop";
        node.sql(&format!("CREATE STREAM joined AS {join}")).await;
        assert_eq!(warnings_of(&node.sql(join).await).concat(), "");
        assert_says(warnings_of(&node.sql("SELECT * FROM joined").await).concat(), "rows from before the rebuild");
        node.sql("REBUILD sums ACCEPT REPEATS").await;
        assert_eq!(warnings_of(&node.sql("SELECT * FROM joined").await).concat(), "");
    });
}

#[test]
fn lost_source_records_and_rows_of_other_writers_need_a_confirmation_which_leaves_no_warning() {
    on_one_node(async |node| {
        start_shop(&node).await;
        node.sql("INSERT INTO sums VALUES ('z', 1)").await;
        assert_says(node.error("REBUILD sums ACCEPT REPEATS").await, "no query of the rebuild wrote");
        node.sql("DELETE FROM sums WHERE shop = 'z'; REBUILD sums").await;
        node.truncate_topic(&me(), &name("paid"), vec![(p(0), Offset(1))]).await.expect("it is truncated");
        assert_says(node.error("REBUILD sums").await, "paid has lost its first records");
        node.sql("REBUILD sums ACCEPT LOSS OF sums").await;
        assert_eq!(sums(&node).await, (json!([30, 7]), String::new()));
        node.sql("INSERT INTO sums VALUES ('z', 1); REBUILD sums ACCEPT LOSS OF sums").await;
        assert_eq!(sums(&node).await, (json!([30, 7]), String::new()));
        node.sql("REBUILD paid ACCEPT REPEATS").await;
        assert_eq!(sums(&node).await, (json!([10, 30, 7]), String::new()));
    });
}

#[test]
fn all_inserts_of_a_stream_are_rebuilt_and_an_ended_one_is_a_loss() {
    on_one_node(async |node| {
        node.sql(&format!(
            "{ORDERS}; CREATE STREAM app (shop STRING, total INT); CREATE STREAM paid (shop STRING, total INT); {SUMS};
             INSERT INTO paid SELECT shop, total FROM orders; INSERT INTO paid SELECT shop, total FROM app;
             INSERT INTO app VALUES ('a', 50); REBUILD paid ACCEPT REPEATS"
        ))
        .await;
        assert_eq!(sums(&node).await, (json!([60, 30, 7]), String::new()));
        assert_says(node.error("TERMINATE `paid.insert-2`; REBUILD paid ACCEPT REPEATS").await, "ACCEPT LOSS OF paid");
    });
}

#[test]
fn while_it_builds_readers_are_warned_and_changes_refused_and_a_cancellation_loses_nothing() {
    on_one_node(async |node| {
        start_held_rebuild(&node).await;
        assert_says(shown_rebuild(&node).await, "building, 0 %: ");
        assert_says(sums(&node).await.1, "sums is being rebuilt, and has its old rows until then: 0 % done");
        assert_eq!(node.processors.processors(&me(), None, 10).await.expect("a list").0.len(), 3);
        for change in ["TERMINATE sums", "DROP TABLE sums", "CREATE STREAM copy AS SELECT * FROM paid", "REBUILD sums"]
        {
            assert_says(node.error(change).await, "is part of a running rebuild");
        }
        node.sql("INSERT INTO orders VALUES ('a', 100, 'paid'); CANCEL REBUILD sums; RESUME shops").await;
        until_ended(&node).await;
        assert_eq!(sums(&node).await, (json!([110, 30, 7]), String::new()));
        assert_says(shown_rebuild(&node).await, "has cancelled it");
        node.sql("CANCEL REBUILD sums").await;
        assert_eq!(shown_rebuild(&node).await, "null");
    });
}

#[test]
fn a_loss_that_arises_while_it_builds_fails_it() {
    on_one_node(async |node| {
        start_held_rebuild(&node).await;
        node.sql("INSERT INTO paid (shop, total) VALUES ('a', 5); RESUME shops").await;
        until_ended(&node).await;
        assert_says(shown_rebuild(&node).await, "failed: paid may lose rows");
        assert_eq!(sums(&node).await.0, json!([15, 30, 7]));
    });
}

#[test]
fn hidden_topics_count_for_the_storage_quota_and_a_full_one_fails_the_rebuild() {
    on_one_node(async |node| {
        start_shop(&node).await;
        let paid = node.processors.engine().topic(&name("paid")).expect("it exists");
        let bytes: u64 = paid.state().partitions().map(|partition| partition.size_bytes()).sum();
        let quota = AccessChange::SetStorageQuota("paid".to_owned(), Some(bytes * 3 / 2));
        node.change_access(&Principal::operator(), vec![quota]).await.expect("it is set");
        assert_says(node.error("REBUILD paid ACCEPT REPEATS").await, "quota");
        node.sql("INSERT INTO orders VALUES ('a', 100, 'paid')").await;
        assert_eq!(sums(&node).await.0, json!([110, 30, 7]));
    });
}

#[test]
fn a_rebuild_needs_each_permission_for_its_queries_and_none_for_its_hidden_topics() {
    const NEEDED: &str = "alter processor paid, alter processor sums, delete topic paid, read topic orders, read topic paid, \
        write topic paid, write topic sums, write topic orders.dead-letter, write topic paid.dead-letter, alter topic paid, \
        alter topic sums";
    on_one_node(async |node| {
        start_shop(&node).await;
        let needed: Vec<_> = NEEDED.split(", ").collect();
        let owner = principal(&node, "owner", &needed).await;
        for query in ["paid", "sums"] {
            node.processors.set_owner(&Principal::operator(), &called(query), "owner").await.expect("an owner");
        }
        for missing in 0..needed.len() {
            let who =
                principal(&node, &format!("u{missing}"), &[&needed[..missing], &needed[missing + 1..]].concat()).await;
            node.try_sql(&who, sql_request("REBUILD paid ACCEPT REPEATS")).await.expect_err(needed[missing]);
        }
        node.try_sql(&owner, sql_request("REBUILD paid ACCEPT REPEATS")).await.expect("it is allowed");
        assert_eq!(node.processors.engine().image().rebuilds_of(&name("sums")), 1);
    });
}

#[test]
fn a_cancellation_needs_the_permission_to_alter_the_query() {
    on_one_node(async |node| {
        start_held_rebuild(&node).await;
        let viewer = principal(&node, "viewer", &["describe processor sums"]).await;
        let error = node.try_sql(&viewer, sql_request("CANCEL REBUILD sums")).await.expect_err("it may only look");
        assert_says(format!("{error:?}"), "operation: Alter");
    });
}

#[test]
fn results_with_schemas_get_a_new_column_under_their_own_subjects() {
    for format in ["AVRO", "PROTOBUF", "JSON_SR"] {
        on_one_node(async |node| {
            let paid = format!("CREATE STREAM paid WITH (VALUE_FORMAT='{format}') AS SELECT shop, total");
            let sums = format!("CREATE TABLE sums WITH (FORMAT='{format}') AS SELECT shop, SUM(total) AS total");
            node.sql(&format!("{ORDERS}; {paid} FROM orders; {sums} FROM paid GROUP BY shop; SELECT * FROM sums"))
                .await;
            let changed = format!(
                "{paid}, total * 2 AS tax FROM orders WHERE status = 'paid'; {sums}, SUM(tax) AS tax FROM paid GROUP BY shop"
            );
            apply(&node, &changed).await;
            until_ended(&node).await;
            let lines =
                node.sql("INSERT INTO orders VALUES ('a', 1, 'paid'); SELECT tax FROM sums ORDER BY shop").await;
            assert_eq!(rows_of(&lines), [json!({"tax": 22}), json!({"tax": 10})], "{format}: {lines:?}");
        });
    }
}

#[test]
fn a_table_beyond_memory_gets_its_differences_and_keeps_its_state_file() {
    set_streams_memory(128 << 10);
    on_one_node(async |node| {
        start_shop(&node).await;
        let orders =
            (0..3_000).map(|shop| record("", &json!({"shop": format!("s{shop}"), "total": shop % 100}).to_string()));
        produce(&node, "orders", orders.collect()).await;
        let before = results(&node, "sums").await.len();
        apply(&node, &format!("{PAID} WHERE total > 0")).await;
        until_ended(&node).await;
        assert_eq!(column(&results(&node, "sums").await[before..], "total"), json!(vec![Value::Null; 30]));
        assert!(total(&node, "sums", |task| task.file_bytes).await > 0);
        node.sql("INSERT INTO orders VALUES ('s1', 100, 'paid')").await;
        assert_eq!(current(&results(&node, "sums").await)["s1"]["total"], 101);
    });
}
