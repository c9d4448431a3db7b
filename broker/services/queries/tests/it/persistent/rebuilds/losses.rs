//! What a rebuild must show before it replaces rows: that its sources are whole, that its queries work, and that the
//! disks have room.

use levada_engine::{AlterTopic, Watermarks};
use levada_harness::create;

use super::*;

const TOTALS: &str = "CREATE TABLE totals AS SELECT card, SUM(amount) AS total FROM ev GROUP BY card";

async fn truncate(node: &Node, topic: &str, before: u64) {
    node.truncate_topic(&me(), &name(topic), vec![(p(0), Offset(before))]).await.expect("it is truncated");
}

async fn warnings(node: &Node, result: &str) -> String {
    warnings_of(&node.sql(&format!("SELECT * FROM {result}")).await).concat()
}

#[test]
fn compaction_at_any_replica_is_a_loss_for_a_stream_also_after_it_is_turned_off() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let node = cluster.node(1);
        node.create_table("ev", 1).await;
        node.sql(&format!("CREATE STREAM ev (card STRING KEY, amount INT); {TOTALS}")).await;
        node.sql("INSERT INTO ev VALUES ('a', 10), ('a', 20), ('a', 30); REBUILD totals").await;
        node.compact("ev").await;
        assert_says(node.error("REBUILD totals").await, "compaction may have removed earlier records of its source ev");
        let config = [("cleanup.policy".to_owned(), Some(json!("delete")))].into();
        node.alter_topic(&me(), &name("ev"), AlterTopic { config, ..AlterTopic::default() }).await.expect("altered");
        assert_says(cluster.node(2).error("REBUILD totals").await, "add ACCEPT LOSS OF totals");
        assert_eq!(node.rows("SELECT total FROM totals").await, [json!({"total": 60})]);
    });
}

#[test]
fn compaction_of_a_table_is_a_loss_only_for_look_ups() {
    on_one_node(async |node| {
        node.sql(
            "CREATE TABLE prices (item STRING PRIMARY KEY, price INT); CREATE STREAM sold (item STRING, n INT);
             CREATE TABLE listed AS SELECT item, price FROM prices WHERE price > 0;
             CREATE TABLE tiers AS SELECT price, COUNT(*) AS n FROM prices GROUP BY price;
             CREATE STREAM direct AS SELECT s.n * p.price AS revenue FROM sold s JOIN prices p ON s.item = p.item;
             INSERT INTO prices VALUES ('tea', 10); INSERT INTO sold VALUES ('tea', 1); SELECT * FROM direct",
        )
        .await;
        // It has nothing to remove yet.
        node.compact("prices").await;
        node.sql("REBUILD direct ACCEPT REPEATS").await;
        node.sql("INSERT INTO prices VALUES ('tea', 99); SELECT * FROM listed").await;
        node.compact("prices").await;
        node.sql("REBUILD tiers; REBUILD listed").await;
        assert_says(node.error("REBUILD direct ACCEPT REPEATS").await, "earlier records of its source prices");
        node.sql("CREATE STREAM later AS SELECT s.n * l.price AS revenue FROM sold s JOIN listed l ON s.item = l.item")
            .await;
        assert_eq!(node.rows("SELECT * FROM later").await.len(), 1);
        let refusal = node.error("REBUILD listed ACCEPT REPEATS").await.to_string();
        assert!(refusal.ends_with("add ACCEPT LOSS OF later"), "{refusal}");
    });
}

#[test]
fn a_source_that_was_created_again_is_a_loss() {
    on_one_node(async |node| {
        node.sql(&format!(
            "CREATE STREAM ev (card STRING KEY, amount INT); {TOTALS}; CREATE STREAM copy AS SELECT * FROM ev;
             INSERT INTO ev VALUES ('a', 10); SELECT * FROM copy"
        ))
        .await;
        node.delete_topic(&me(), &name("ev")).await.expect("it is deleted");
        create(&node, "ev", 1, &[]).await;
        for statement in ["REBUILD totals", "REBUILD copy ACCEPT REPEATS"] {
            assert_says(node.error(statement).await, "its source ev was deleted and created again");
        }
        node.sql("REBUILD totals ACCEPT LOSS OF totals; REBUILD totals").await;
    });
}

#[test]
fn records_that_were_gone_before_the_old_query_began_are_no_loss() {
    on_one_node(async |node| {
        node.sql(ORDERS).await;
        truncate(&node, "orders", 1).await;
        node.sql(&format!("{PAID}; {SUMS}; SELECT * FROM sums")).await;
        for _ in 0..2 {
            node.sql("REBUILD paid ACCEPT REPEATS").await;
            assert_eq!(sums(&node).await, (json!([30, 7]), String::new()));
        }
        truncate(&node, "orders", 2).await;
        assert_says(node.error("REBUILD paid ACCEPT REPEATS").await, "orders has lost its first records");
    });
}

#[test]
fn a_new_query_over_a_shortened_stored_stream_warns_until_that_is_mended_or_accepted() {
    on_one_node(async |node| {
        start_shop(&node).await;
        truncate(&node, "paid", 2).await;
        assert_says(
            node.error("REBUILD sums").await,
            "paid has lost its first records (REBUILD paid brings them back)",
        );
        let [first, second] = ["first", "second"].map(|copy| SUMS.replace("sums", copy));
        let plan =
            node.queries.apply(&me(), ApplySql { dry_run: true, ..apply_request(&first) }).await.expect("a plan");
        assert_says(plan.changes[0].notes.concat(), "REBUILD paid brings them back");
        assert_says(
            warnings_of(&node.sql(&format!("{first}; {second}")).await).concat(),
            "REBUILD paid brings them back",
        );

        node.sql("REBUILD first; REBUILD second ACCEPT LOSS OF second; REBUILD second").await;
        assert_says(warnings(&node, "first").await, "first lacks records");
        assert_eq!(warnings(&node, "second").await, "");
        node.sql("REBUILD paid ACCEPT REPEATS").await;
        assert_eq!(warnings(&node, "first").await, "");
        assert_eq!(node.rows("SELECT * FROM first").await.len(), 3);

        let end = node
            .processors
            .engine()
            .topic(&name("paid"))
            .expect("it exists")
            .state()
            .partitions()
            .map(|own| own.high_watermark())
            .max();
        truncate(&node, "paid", end.expect("a partition").0).await;
        let request =
            ApplySql { accept_loss: vec!["third".to_owned()], ..apply_request(&SUMS.replace("sums", "third")) };
        node.queries.apply(&me(), request).await.expect("it is created");
        assert_eq!(warnings(&node, "third").await, "");
    });
}

#[test]
fn a_change_to_a_source_that_began_after_retention_is_a_loss() {
    on_one_node(async |node| {
        start_shop(&node).await;
        truncate(&node, "orders", 1).await;
        node.sql("CREATE STREAM clean AS SELECT shop, total FROM orders; SELECT * FROM clean").await;
        let refusal = node.queries.apply(&me(), apply_request(&SUMS.replace("paid", "clean"))).await;
        assert_says(refusal.expect_err("sums would lose a row").error, "its new source clean was computed after");
    });
}

#[test]
fn a_result_whose_topic_was_created_again_warns_until_its_rebuild() {
    on_one_node(async |node| {
        start_shop(&node).await;
        node.delete_topic(&me(), &name("sums")).await.expect("it is deleted");
        let request = ApplySql { dry_run: true, keep_state: true, ..apply_request(SUMS) };
        let plan = node.queries.apply(&me(), request).await.expect("a plan");
        assert_says(plan.changes[0].notes.join(", "), "its topic sums was deleted, it cannot keep its state");
        node.create_table("sums", 1).await;
        assert_says(sums(&node).await.1, "sums lacks records: its topic was deleted");
        node.sql("REBUILD sums").await;
        assert_eq!(sums(&node).await, (json!([10, 30, 7]), String::new()));
    });
}

#[test]
fn errors_in_most_records_end_a_rebuild_whose_old_query_had_more_errors() {
    on_one_node(async |node| {
        node.sql(&format!("{ORDERS}; {}", PAID.replace("total FROM", "100 / (total - 30) AS total FROM"))).await;
        results(&node, "paid").await;
        truncate(&node, "orders", 4).await;
        let broken = apply_request(&PAID.replace("total FROM", "100 / (total - 4) AS total FROM"));
        node.queries
            .apply(&me(), ApplySql { accept_loss: vec!["paid".to_owned()], ..broken })
            .await
            .expect("it begins");
        until_ended(&node).await;
        assert_eq!(node.rows("SELECT * FROM paid").await.len(), 5);
    });
}

#[test]
fn new_errors_end_a_rebuild_unless_they_are_accepted_by_name() {
    on_one_node(async |node| {
        start_shop(&node).await;
        let broken = SUMS.replace("SUM(total)", "SUM(100 / (total - 10))");
        node.queries
            .apply(&me(), ApplySql { accept_loss: vec!["sums".to_owned()], ..apply_request(&broken) })
            .await
            .expect("it begins");
        until_ended(&node).await;
        assert_says(shown_rebuild(&node).await, "division by zero");
        assert_says(shown_rebuild(&node).await, "ACCEPT ERRORS OF sums");
        assert_eq!(sums(&node).await, (json!([10, 30, 7]), String::new()));

        node.queries
            .apply(&me(), ApplySql { accept_errors: vec!["sums".to_owned()], ..apply_request(&broken) })
            .await
            .expect("it begins");
        until_ended(&node).await;
        assert_eq!(sums(&node).await.0[0], Value::Null);
        // The old query has the same error.
        node.sql("REBUILD sums").await;
        node.sql("PAUSE sums; INSERT INTO orders VALUES ('d', 10, 'paid'); SELECT * FROM paid").await;
        assert_says(node.error("REBUILD sums").await, "2 records gave NULL");
        node.sql("REBUILD sums ACCEPT ERRORS OF sums").await;
    });
}

#[test]
fn a_disk_without_room_for_the_published_rows_fails_the_rebuild_while_it_builds() {
    simulate(1, async {
        const MIN_BYTES: u64 = 10 << 20;
        let watermarks = Watermarks { warn_free_bytes: None, min_free_bytes: Some(MIN_BYTES) };
        let cluster = Cluster::start_with(1, move |_, options| options.watermarks = watermarks).await;
        let node = cluster.node(1);
        start_shop(&node).await;
        let order = json!({"shop": "s".repeat(1_000), "total": 1}).to_string();
        produce(&node, "orders", vec![record("", &order); 500]).await;
        node.sql(
            "CREATE STREAM openings (shop STRING); CREATE TABLE shops AS SELECT shop, COUNT(*) AS n FROM openings GROUP BY shop;
             CREATE STREAM held AS SELECT p.total FROM (SELECT * FROM paid WHERE total > 5) p LEFT JOIN shops s ON p.shop = s.shop;
             PAUSE shops; INSERT INTO openings VALUES ('a'); REBUILD paid ACCEPT REPEATS",
        )
        .await;
        cluster.disk(1).set_free_bytes(MIN_BYTES + (300 << 10));
        pass(Duration::from_secs(5)).await;
        node.sql("RESUME shops").await;
        until_ended(&node).await;
        assert_says(shown_rebuild(&node).await, "free some space");
    });
}
