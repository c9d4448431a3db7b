//! Readers that need the history of a table which compaction removes: joins with the rows of earlier times, and stored
//! queries that have missed tombstones.

use levada_harness::{create, simulate};
use serde_json::json;

use super::*;
use crate::live::Page;
use crate::support::{on_one_node, rows_of, sql_request, warnings_of};

const DECLARATIONS: &str =
    "CREATE TABLE prices (id STRING PRIMARY KEY, eur INT); CREATE STREAM sales (product STRING KEY, n INT)";
const JOIN: &str = "FROM sales s JOIN prices FOR SYSTEM_TIME AS OF s.ROWTIME p ON p.id = s.product";
const GONE: &str = "compaction or retention may have removed it";

async fn create_shop(node: &Node) {
    node.create_table("prices", 1).await;
    node.create_stream("sales", 1).await;
    node.sql(DECLARATIONS).await;
}

async fn set_price(node: &Node, product: &str, eur: u32, time: i64) {
    node.write("prices", &[(product, &json!({"eur": eur}).to_string(), time)]).await;
}

async fn sell(node: &Node, product: &str, time: i64) {
    node.write("sales", &[(product, r#"{"n":1}"#, time)]).await;
}

/// Tea is sold for 10 and for 99. Milk always costs 1, and salt has no price. The sum is 110.
async fn write_sales(node: &Node) {
    set_price(node, "tea", 10, 100).await;
    set_price(node, "milk", 1, 110).await;
    for product in ["tea", "milk", "salt"] {
        sell(node, product, 200).await;
    }
    set_price(node, "tea", 99, 300).await;
    sell(node, "tea", 400).await;
}

/// The second pass drops the tombstones that the first one has found.
async fn expire_tombstones(node: &Node) {
    node.compact("prices").await;
    pass(Duration::from_secs(5)).await;
    node.compact("prices").await;
}

/// Checks the sum of the column `eur`, and the only warning.
async fn assert_sum(node: &Node, query: &str, sum: i64, warning: Option<&str>) {
    let lines = node.sql(query).await;
    assert_eq!(rows_of(&lines).iter().filter_map(|row| row["eur"].as_i64()).sum::<i64>(), sum, "{query}: {lines:?}");
    let warnings = warnings_of(&lines);
    assert_eq!(warnings.len(), warning.iter().count(), "{query}: {warnings:?}");
    assert!(warning.is_none_or(|text| warnings[0].contains(text)), "{query}: {warnings:?}");
}

async fn assert_gone(node: &Node, query: &str) {
    let error = node.error(query).await.to_string();
    assert!(error.contains(GONE), "{query}: {error}");
}

/// Waits until a query has stopped because compaction has overtaken it.
async fn until_overtaken(node: &Node, query: &str) {
    eventually("the query names REBUILD", async || {
        json!(node.rows("SHOW QUERIES").await).to_string().contains(&format!("run REBUILD {query}"))
    })
    .await;
}

#[test]
fn a_query_fails_only_for_records_whose_row_compaction_may_have_removed() {
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        let node = cluster.node(1);
        create_shop(&node).await;
        write_sales(&node).await;
        let all = format!("SELECT p.eur {JOIN}");
        assert_sum(&node, &all, 110, None).await;
        node.compact("prices").await;
        assert_gone(&node, &all).await;
        let node = crash(&cluster).await;
        assert_gone(&node, &all).await;
        assert_gone(&node, &format!("{all} WHERE s.product = 'tea'")).await;
        assert_sum(&node, &format!("{all} WHERE s.product <> 'tea'"), 1, None).await;
        assert_sum(&node, &format!("{all} WHERE s.ROWTIME >= 300"), 99, None).await;
        let current = "SELECT p.eur FROM sales s JOIN prices p ON p.id = s.product";
        assert_sum(&node, current, 199, None).await;
    });
}

#[test]
fn a_compaction_that_keeps_all_rows_gives_no_warning_for_a_record_before_its_row() {
    on_one_node(async |node| {
        create_shop(&node).await;
        sell(&node, "tea", 100).await;
        set_price(&node, "tea", 10, 200).await;
        node.compact("prices").await;
        assert_sum(&node, &format!("SELECT p.eur {JOIN}"), 10, None).await;
    });
}

#[test]
fn the_sale_of_a_deleted_product_fails_before_and_after_its_tombstone_expires() {
    on_one_node(async |node| {
        create_shop(&node).await;
        set_price(&node, "tea", 10, 100).await;
        sell(&node, "tea", 200).await;
        node.write("prices", &[("tea", "", 300)]).await;
        sell(&node, "tea", 400).await;
        let query = format!("SELECT p.eur {JOIN}");
        node.compact("prices").await;
        assert_gone(&node, &query).await;
        expire_tombstones(&node).await;
        assert_gone(&node, &query).await;
    });
}

#[test]
fn live_queries_and_materialized_views_join_the_current_rows_and_a_push_query_has_a_late_record() {
    on_one_node(async |node| {
        create_shop(&node).await;
        write_sales(&node).await;
        let totals =
            "SELECT s.product, SUM(p.eur) AS eur FROM sales s JOIN prices p ON p.id = s.product GROUP BY s.product";
        node.sql(&format!("CREATE MATERIALIZED VIEW totals AS {totals}")).await;
        let mut page = Page::open(&node, &format!("LIVE {totals}")).await;
        assert_sum(&node, "SELECT * FROM totals", 199, None).await;
        node.compact("prices").await;
        page.follow(5_000).await;
        assert_eq!(page.warnings, json!([]));
        assert_sum(&node, "SELECT * FROM totals", 199, None).await;

        let mut request = sql_request(&format!("SELECT p.eur {JOIN} EMIT CHANGES"));
        request.from = Some("earliest".to_owned());
        let lines = node.subscribe(&me(), request).await.lines_within(2_000).await;
        assert_eq!(rows_of(&lines), [json!({"eur": 1}), json!({"eur": 99})]);
        assert!(lines.iter().any(|line| line["code"] == "late"), "{lines:?}");
    });
}

#[test]
fn a_stored_join_never_uses_a_newer_row_for_one_that_is_gone() {
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        let node = cluster.node(1);
        create_shop(&node).await;
        node.sql(&format!("CREATE STREAM running AS SELECT p.eur {JOIN}; PAUSE running")).await;
        write_sales(&node).await;
        node.sql("RESUME running").await;
        assert_sum(&node, "SELECT * FROM running", 110, None).await;
        node.compact("prices").await;
        node.sql(&format!("CREATE STREAM later AS SELECT p.eur {JOIN}")).await;
        assert_sum(&node, "SELECT * FROM later", 100, Some("1 record")).await;

        let node = crash(&cluster).await;
        sell(&node, "tea", 250).await;
        assert_sum(&node, "SELECT * FROM running", 120, None).await;
        assert_sum(&node, "SELECT * FROM later", 100, Some("2 records")).await;
    });
}

#[test]
fn a_join_stops_if_a_forced_compaction_has_removed_a_version_that_it_has_not_read() {
    on_one_node(async |node| {
        create_shop(&node).await;
        set_price(&node, "milk", 1, 50).await;
        node.sql(&format!("CREATE STREAM priced AS SELECT p.eur {JOIN}; SELECT * FROM priced")).await;
        node.sql("PAUSE priced").await;
        write_sales(&node).await;
        node.compact("prices").await;
        node.sql("RESUME priced").await;
        until_overtaken(&node, "priced").await;
        assert_eq!(stored(&node, "priced").await, []);
    });
}

#[test]
fn the_metadata_holds_compaction_at_the_first_record_that_a_query_has_not_read() {
    on_one_node(async |node| {
        create_shop(&node).await;
        write_sales(&node).await;
        node.sql(&format!("CREATE STREAM priced AS SELECT p.eur {JOIN}; SELECT * FROM priced")).await;
        node.sql("PAUSE priced").await;
        set_price(&node, "tea", 5, 500).await;
        let held_from = || {
            let image = node.processors.engine().image();
            let unread =
                image.unread_records(image.topics.get(&name("prices")).expect("it exists").id, levada_harness::p(0));
            [unread.tombstones_from.0, unread.versions_from.0]
        };
        assert_eq!(held_from(), [0, 0]);
        pass(Duration::from_secs(70)).await;
        assert_eq!(held_from(), [3, 3]);
        node.sql("DROP STREAM priced").await;
        assert_eq!(held_from(), [u64::MAX; 2]);
    });
}

#[test]
fn a_paused_join_that_has_read_the_removed_row_has_no_warning() {
    on_one_node(async |node| {
        create_shop(&node).await;
        set_price(&node, "tea", 10, 100).await;
        node.sql(&format!("CREATE STREAM priced AS SELECT p.eur {JOIN}; SELECT * FROM priced")).await;
        node.sql("PAUSE priced").await;
        sell(&node, "tea", 200).await;
        set_price(&node, "tea", 99, 300).await;
        node.compact("prices").await;
        node.sql("RESUME priced").await;
        assert_sum(&node, "SELECT * FROM priced", 10, None).await;
    });
}

#[test]
fn a_join_with_a_table_that_an_inner_query_computes_has_a_late_record() {
    on_one_node(async |node| {
        create_shop(&node).await;
        node.sql("CREATE TABLE names (id STRING PRIMARY KEY, name STRING)").await;
        node.write("names", &[("tea", r#"{"name":"Tea"}"#, 50)]).await;
        write_sales(&node).await;
        node.compact("prices").await;
        let query = "SELECT p.eur FROM sales s JOIN (SELECT a.id, a.eur FROM prices a JOIN names b ON a.id = b.id) p
                     ON p.id = s.product";
        node.sql(&format!("CREATE STREAM priced AS {query}")).await;
        assert_sum(&node, query, 198, None).await;
        assert_sum(&node, "SELECT * FROM priced", 99, Some("1 record")).await;
    });
}

#[test]
fn a_query_that_resumes_after_a_tombstone_has_expired_stops_until_it_is_rebuilt() {
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        let node = cluster.node(1);
        create_shop(&node).await;
        set_price(&node, "tea", 10, 100).await;
        set_price(&node, "milk", 1, 100).await;
        let total = "SELECT 'all' AS id, SUM(eur) AS eur FROM prices GROUP BY 'all'";
        for (name, query) in [("running", total), ("total", total), ("copy", "SELECT * FROM prices")] {
            node.sql(&format!("CREATE TABLE {name} AS {query}; SELECT * FROM {name}")).await;
        }
        node.sql("PAUSE total; PAUSE copy; DELETE FROM prices WHERE id = 'tea'; SELECT * FROM running").await;
        expire_tombstones(&node).await;
        node.sql(&format!("RESUME total; RESUME copy; CREATE TABLE later AS {total}")).await;
        for name in ["running", "later"] {
            assert_sum(&node, &format!("SELECT * FROM {name}"), 1, None).await;
        }
        for name in ["total", "copy"] {
            until_overtaken(&node, name).await;
            node.sql(&format!("REBUILD {name}")).await;
            assert_sum(&node, &format!("SELECT * FROM {name}"), 1, None).await;
        }

        // The query of a rebuild has read rows too.
        node.sql("PAUSE total; DELETE FROM prices WHERE id = 'milk'").await;
        expire_tombstones(&node).await;
        node.sql("RESUME total").await;
        until_overtaken(&node, "total").await;
    });
}

#[test]
fn replaced_rows_and_expired_markers_are_no_loss_for_a_paused_query_of_a_table() {
    on_one_node(async |node| {
        node.create_table("prices", 2).await;
        node.sql(DECLARATIONS).await;
        node.sql(
            "CREATE TABLE offers (id STRING PRIMARY KEY, eur INT); INSERT INTO offers VALUES ('tea', 1);
             CREATE OR REPLACE TABLE prices AS SELECT * FROM offers;
             CREATE TABLE copy AS SELECT * FROM prices; SELECT * FROM copy",
        )
        .await;
        node.sql("PAUSE copy").await;
        for eur in 2..10 {
            node.sql(&format!("INSERT INTO offers VALUES ('tea', {eur}); SELECT * FROM prices")).await;
        }
        expire_tombstones(&node).await;
        let topic = node.processors.engine().topic(&name("prices")).expect("it exists");
        assert!(topic.state().partitions().any(|partition| partition.dropped_end() > Offset(2)));
        node.sql("RESUME copy").await;
        assert_sum(&node, "SELECT * FROM copy", 9, None).await;
    });
}

#[test]
fn each_node_knows_the_loss_also_without_a_replica_or_with_one_that_was_copied_after_the_compaction() {
    simulate(1, async {
        let cluster = Cluster::start(4).await;
        let node = cluster.node(1);
        create(&node, "prices", 1, &[("cleanup.policy", json!("compact")), ("replication.factor", json!(3))]).await;
        node.create_stream("sales", 1).await;
        node.sql(DECLARATIONS).await;
        cluster.in_sync().await;
        let leader = cluster.leader("prices", 0).await;
        let removal_at = |node| {
            let topic = cluster.node(node).processors.engine().topic(&name("prices")).expect("it exists");
            topic.state().partitions().find_map(|partition| Some(partition.replica()?.removal()))
        };
        let follower = (1..=4).find(|node| *node != leader && removal_at(*node).is_some()).expect("it has three");
        cluster.stop(follower).await;
        write_sales(&cluster.node(leader)).await;
        cluster.node(leader).compact("prices").await;
        cluster.restart(follower).await;
        cluster.in_sync().await;
        assert_eq!(removal_at(follower), removal_at(leader));
        for node in 1..=4 {
            assert_gone(&cluster.node(node), &format!("SELECT p.eur {JOIN}")).await;
        }
    });
}
