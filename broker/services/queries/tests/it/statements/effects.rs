//! What statements and resets say about a pipeline that they change, and what its readers learn.

use std::assert_matches;

use levada_engine::StartPosition;
use levada_harness::{me, name, p, simulate};
use levada_model::Offset;
use levada_processors::ProcessorReset;

use super::*;
use crate::support::{on_one_node, sql_request, warnings_of};

const PAID: &str = "CREATE OR REPLACE STREAM paid AS SELECT shop, total FROM sales WHERE status <> 'declined'";
const SUMS: &str = "CREATE OR REPLACE TABLE sums AS SELECT shop, SUM(total) AS total FROM paid GROUP BY shop";
const FROM_APP: &str = "INSERT INTO paid SELECT shop, total FROM app";
const READ: &str = "SELECT * FROM sums";

async fn load(node: &Node) {
    node.sql(&format!(
        "CREATE STREAM sales (shop STRING, total INT, status STRING); CREATE STREAM app (shop STRING, total INT);
         INSERT INTO sales VALUES ('a', 10, 'paid'), ('b', 30, 'test'); INSERT INTO app VALUES ('c', 50); {PAID}; {SUMS}"
    ))
    .await;
    assert_warns(node, READ, &[]).await;
}

/// Checks that each warning has the next of these words. Returns the `change` of the first statement.
async fn assert_warns(node: &Node, sql: &str, words: &[&str]) -> Value {
    let lines = node.sql(sql).await;
    let warnings = warnings_of(&lines);
    let fits = warnings.len() == words.len() && warnings.iter().zip(words).all(|(text, words)| text.contains(words));
    assert!(fits, "{sql}: {warnings:#?}");
    lines[0]["change"].clone()
}

/// Pauses a query and resets it. Returns the warnings, which its dry run must have too.
async fn reset(node: &Node, query: &str, start: StartPosition) -> String {
    node.sql(&format!("PAUSE {query}")).await;
    let mut warnings = Vec::new();
    for dry_run in [true, false] {
        let outcome = node.processors.reset_processor(&me(), &called(query), ProcessorReset { start, dry_run }).await;
        warnings.push(outcome.expect("it is paused").warnings.iter().map(ToString::to_string).collect::<String>());
    }
    assert_eq!(warnings[0], warnings[1]);
    warnings.remove(0)
}

/// Removes all records.
async fn truncate(node: &Node, topic: &str) {
    let state = node.processors.engine().topic(&name(topic)).expect("a topic").state_full();
    let end: Offset = state.partitions().next().expect("a partition").high_watermark();
    node.truncate_topic(&me(), &name(topic), vec![(p(0), end)]).await.expect("it is truncated");
}

#[test]
fn each_definition_is_created_unchanged_or_replaced() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        for (kind, text) in [
            ("STREAM", "s (a1 INT)"),
            ("VIEW", "v AS SELECT total + 1 AS n FROM orders"),
            ("TABLE", "t AS SELECT city, COUNT(*) + 1 AS n FROM customers GROUP BY city"),
            ("FUNCTION", "f(DECIMAL(1)) RETURNS INT AS MODULE 'm'"),
        ] {
            let other = text.replace('1', "2");
            for (sql, change, warnings) in [
                (format!("CREATE {kind} {text}"), "created", &[][..]),
                (format!("create or replace {kind} {}", text.replace(' ', " -- note\n")), "unchanged", &[]),
                (format!("CREATE {kind} IF NOT EXISTS {text}"), "unchanged", &[]),
                (format!("CREATE {kind} IF NOT EXISTS {other}"), "unchanged", &["differs, and stays"]),
                (format!("CREATE OR REPLACE {kind} {other}"), "replaced", &[]),
            ] {
                assert_eq!(assert_warns(&node, &sql, warnings).await, change, "{sql}");
            }
        }
    });
}

#[test]
fn an_insert_runs_once_and_its_id_replaces_it() {
    on_one_node(async |node| {
        load(&node).await;
        assert_eq!(assert_warns(&node, FROM_APP, &[]).await, "created");
        assert_eq!(assert_warns(&node, &FROM_APP.to_lowercase(), &[]).await, "unchanged");
        node.sql("CREATE OR REPLACE STREAM app (shop STRING, total INT, tax INT)").await;
        assert_eq!(assert_warns(&node, FROM_APP, &["runs already"]).await, "unchanged");
        assert_eq!(column(&node, "SELECT total FROM sums WHERE shop = 'c'", "total").await, [50]);

        let named = "INSERT INTO paid WITH (QUERY_ID='large') SELECT shop, total FROM app WHERE total > 100";
        assert_eq!(assert_warns(&node, named, &["paid.insert-1 also writes"]).await, "created");
        assert_eq!(assert_warns(&node, named, &[]).await, "unchanged");
        assert_eq!(
            assert_warns(&node, &format!("{named}0"), &["has rows of two definitions of its query"]).await,
            "replaced"
        );
        assert_eq!(column(&node, "SHOW QUERIES", "name").await, ["large", "paid", "paid.insert-1", "sums"]);
        assert_refused(&node, &named.replace("large", "paid"), SqlErrorKind::Invalid, "name of the stream").await;
        assert_refused(&node, &named.replace("large", "sums"), SqlErrorKind::NameConflict, "another name").await;
    });
}

#[test]
fn an_insert_is_not_repeated_for_a_wider_target_and_warns_of_a_renamed_one() {
    on_one_node(async |node| {
        load(&node).await;
        let file = "CREATE OR REPLACE STREAM shops (shop STRING); INSERT INTO shops SELECT shop FROM app";
        assert_warns(&node, file, &[]).await;
        assert_warns(&node, &file.replace("STRING", "STRING, city STRING"), &["runs already"]).await;
        assert_eq!(node.rows("SELECT * FROM shops").await.len(), 1);
        assert_warns(&node, "CREATE OR REPLACE STREAM shops (store STRING)", &["shops.insert-1 still writes"]).await;
        assert!(warnings_of(&node.sql("SELECT * FROM shops").await).concat().contains("store is NULL"));
    });
}

#[test]
fn only_a_query_that_reads_the_source_of_a_deleted_one_doubles_rows() {
    for (steps, warnings) in [
        (format!("TERMINATE paid; {PAID}"), &["has doubled rows"][..]),
        (format!("{FROM_APP}; TERMINATE `paid.insert-1`; {FROM_APP}"), &["has doubled rows"]),
        (format!("TERMINATE paid; {FROM_APP}"), &[]),
        (format!("DROP TABLE sums DELETE TOPIC; DROP STREAM paid DELETE TOPIC; {PAID}; {SUMS}"), &[]),
    ] {
        on_one_node(async |node| {
            load(&node).await;
            assert_warns(&node, &steps, warnings).await;
            assert_warns(&node, READ, warnings).await;
        });
    }
}

#[test]
fn the_reset_of_a_stream_warns_the_readers_at_each_node_until_a_rebuild() {
    simulate(1, async {
        let cluster = Cluster::start_with(3, with_modules).await;
        let node = cluster.node(1);
        load(&node).await;
        assert_eq!(reset(&node, "paid", StartPosition::Latest).await, "");
        assert!(reset(&node, "paid", StartPosition::Earliest).await.contains("REBUILD paid"));
        node.sql("RESUME paid").await;
        cluster.stop(3).await;
        cluster.restart(3).await;
        assert_warns(&cluster.node(3), READ, &["sums is made from paid, which has doubled rows"]).await;
        node.sql("REBUILD paid ACCEPT REPEATS").await;
        node.processors.engine().wait_for_image(|image| image.rebuilds_of(&name("sums")) == 1).await;
        assert_warns(&node, READ, &[]).await;
        assert_eq!(reset(&node, "sums", StartPosition::Earliest).await, "");
    });
}

#[test]
fn an_emptied_stream_that_is_written_again_doubles_only_its_dependants() {
    on_one_node(async |node| {
        load(&node).await;
        truncate(&node, "paid").await;
        assert!(reset(&node, "paid", StartPosition::Earliest).await.starts_with("a result that is made from paid"));
        assert_warns(&node, "RESUME paid; SELECT * FROM paid", &[]).await;
        assert_warns(&node, READ, &["sums has doubled rows"]).await;
    });
}

#[test]
fn a_table_that_begins_again_warns_of_old_keys_and_lost_records() {
    on_one_node(async |node| {
        load(&node).await;
        let upper = SUMS.replace("shop,", "UCASE(shop) AS shop,").replace("BY shop", "BY UCASE(shop)");
        assert_warns(&node, &format!("EXPLAIN {}", SUMS.replace("SUM", "MAX")), &["would fail"]).await;
        assert_eq!(reset(&node, "sums", StartPosition::Earliest).await, "");
        assert_warns(&node, &format!("{upper}; RESUME sums"), &["old keys"]).await;
        assert_warns(&node, READ, &["old keys"]).await;
        truncate(&node, "paid").await;
        assert!(reset(&node, "sums", StartPosition::Earliest).await.contains("sums lacks records"));
        assert_warns(&node, &format!("RESUME sums; {READ}"), &["old keys", "sums lacks records"]).await;
    });
}

#[test]
fn a_renamed_column_names_only_the_queries_that_use_it() {
    on_one_node(async |node| {
        load(&node).await;
        node.sql("CREATE TABLE counts AS SELECT shop, COUNT(*) AS total FROM paid GROUP BY shop").await;
        assert_warns(&node, &PAID.replace(" AS ", " WITH (ON_ERROR='skip') AS "), &[]).await;
        let renamed = PAID.replace("total", "total AS amount");
        let warnings = [
            "has rows of two definitions of its query",
            "amount is NULL",
            "sums may be wrong: its query reads total of paid",
        ];
        assert_warns(&node, &format!("EXPLAIN {renamed}"), &warnings).await;
        assert_warns(&node, READ, &[]).await;
        assert_warns(&node, &renamed, &warnings).await;
        assert_warns(&node, READ, &warnings).await;
    });
}

#[test]
fn a_push_query_ends_only_when_one_of_its_own_names_changes() {
    for change in [
        "CREATE OR REPLACE VIEW page AS SELECT shop FROM sums",
        "DROP VIEW page",
        "DROP TABLE sums DELETE TOPIC",
        "REBUILD sums",
    ] {
        on_one_node(async |node| {
            load(&node).await;
            node.sql("CREATE VIEW page AS SELECT * FROM sums").await;
            let mut viewers = Vec::new();
            for source in ["sums", "page", "page"] {
                let mut viewer =
                    node.subscribe(&me(), sql_request(&format!("SELECT * FROM {source} EMIT CHANGES"))).await;
                viewer.until("caught_up").await;
                viewers.push(viewer);
            }
            node.sql(&format!("{SUMS}; CREATE OR REPLACE VIEW page AS select * from sums; DROP STREAM app")).await;
            assert_eq!(viewers[1].lines_within(100).await, [Value::Null; 0]);
            node.sql(change).await;
            for viewer in &mut viewers[1..] {
                let error = viewer.error().await;
                assert_matches!(error.cause, QueryCause::NamesChanged, "{change}: {error}");
            }
        });
    }
}

#[test]
fn readers_learn_of_the_clock_in_a_condition_and_of_the_order_of_a_key() {
    on_one_node(async |node| {
        load(&node).await;
        node.sql(
            "CREATE VIEW fresh AS SELECT * FROM sales WHERE ROWTIME > NOW() - INTERVAL '5' MINUTE;
             CREATE TABLE recent AS SELECT shop, COUNT(*) AS n FROM fresh GROUP BY shop;
             CREATE TABLE pairs AS SELECT shop, status, COUNT(*) AS n FROM sales GROUP BY status, shop",
        )
        .await;
        assert_warns(&node, "SELECT * FROM recent", &["LIVE SELECT"]).await;
        assert_warns(&node, "DESCRIBE pairs", &["[status, shop]"]).await;
        let copy =
            "CREATE TABLE c (shop STRING, status STRING, n INT, PRIMARY KEY (shop, status)) WITH (KAFKA_TOPIC='pairs')";
        assert_warns(&node, copy, &["[status, shop]"]).await;
    });
}
