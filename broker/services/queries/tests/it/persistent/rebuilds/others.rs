//! A rebuild and what is no part of it: retention, other writers, other statements, and queries that it leaves out or
//! ends.

use levada_access::{Grant, Pattern, Subject};
use levada_fake_host::module;
use levada_model::{ModuleName, Operation, ResourceKind};

use super::*;

#[test]
fn a_loss_names_the_dependants_and_is_found_through_a_new_stream() {
    on_one_node(async |node| {
        start_shop(&node).await;
        node.truncate_topic(&me(), &name("orders"), vec![(p(0), Offset(1))]).await.expect("it is truncated");
        assert_says(node.error("REBUILD paid ACCEPT REPEATS").await, "the loss also reaches sums");
        let request = apply_request(&format!("{PAID}; {SUMS}").replace("paid", "checked"));
        let refusal = node.queries.apply(&me(), request).await.expect_err("sums would lose a row");
        assert_says(refusal.error, "1 of the 5 records that sums is computed from: add sums to accept_loss");
    });
}

#[test]
fn the_unchanged_rows_of_a_rebuilt_table_can_be_lost() {
    on_one_node(async |node| {
        start_shop(&node).await;
        node.sql("CREATE TABLE sizes AS SELECT total, COUNT(*) AS n FROM sums GROUP BY total").await;
        apply(&node, &format!("{PAID} WHERE status = 'paid'")).await;
        until_ended(&node).await;
        node.truncate_topic(&me(), &name("sums"), vec![(p(0), Offset(1))]).await.expect("it is truncated");
        assert_says(node.error("REBUILD sizes").await, "sums has lost its first records");
    });
}

#[test]
fn readers_are_warned_of_a_row_that_came_after_the_last_check_and_was_deleted() {
    on_one_node(async |node| {
        start_held_rebuild(&node).await;
        tokio::join!(node.sql("RESUME shops"), async {
            node.processors.engine().wait_for_image(|image| image.is_publishing(&name("sums"))).await;
            produce(&node, "sums", vec![record("z", r#"{"total":1}"#)]).await;
        });
        until_ended(&node).await;
        let (totals, warning) = sums(&node).await;
        assert_eq!(totals, json!([10, 30, 7]));
        assert_says(warning, "lack");
    });
}

#[test]
fn a_view_or_function_that_only_the_new_query_uses_cannot_change_while_it_builds() {
    on_one_node(async |node| {
        start_held_shop(&node).await;
        let wasm = module(&["transform"], json!({"upper": true}));
        node.put_module(&me(), &ModuleName::new("m").expect("a name"), wasm, true).await.expect("it is a module");
        let view = "CREATE OR REPLACE VIEW large AS SELECT shop, total FROM orders WHERE total > 1";
        node.sql(&format!("{view}; CREATE FUNCTION up(STRING) RETURNS STRING AS MODULE 'm'")).await;
        apply(&node, &JOINED.replace("orders", "large").replace("o.shop AS", "up(o.shop) AS")).await;
        for change in [&format!("{view}0"), "DROP VIEW large", "DROP FUNCTION up"] {
            assert_says(node.error(change).await, "is part of a running rebuild");
        }
    });
}

#[test]
fn a_query_whose_owner_may_not_read_is_not_rebuilt_and_says_so() {
    on_one_node(async |node| {
        start_shop(&node).await;
        let operator = Principal::operator();
        principal(&node, "owner", &["read topic paid", "write topic sums", "write topic paid.dead-letter"]).await;
        node.processors.set_owner(&operator, &called("sums"), "owner").await.expect("an owner");
        let owner = Subject::new("owner").expect("a name");
        let read = Grant::new(ResourceKind::Topic, Pattern::Literal, "paid", &[Operation::Read]);
        node.change_access(&operator, vec![AccessChange::Revoke(owner.clone(), read.clone())]).await.expect("revoked");
        assert_says(node.try_sql(&operator, sql_request("REBUILD sums")).await.expect_err("it is denied"), "owner");
        node.try_sql(&operator, sql_request("REBUILD paid ACCEPT REPEATS")).await.expect("sums is not in the way");
        node.change_access(&operator, vec![AccessChange::Grant(owner, read)]).await.expect("granted");
        pass(Duration::from_secs(5)).await;
        let lines = node.try_sql(&operator, sql_request("SELECT * FROM sums")).await.expect("it runs again");
        assert_says(warnings_of(&lines).concat(), "doubled rows");
    });
}

#[test]
fn an_insert_that_a_rebuild_has_pruned_doubles_nothing_when_it_comes_back() {
    on_one_node(async |node| {
        start_shop(&node).await;
        let insert = "INSERT INTO copies SELECT shop FROM orders";
        node.sql(&format!("CREATE STREAM copies (shop STRING); {insert}; SELECT * FROM copies")).await;
        let request =
            ApplySql { prune: vec!["copies.".to_owned()], ..apply_request(&format!("{PAID} WHERE total > 1")) };
        node.queries.apply(&me(), request).await.expect("it begins");
        until_ended(&node).await;
        apply(&node, insert).await;
        until_ended(&node).await;
        assert_eq!(node.rows("SELECT * FROM copies").await.len(), 5);
    });
}

#[test]
fn the_groups_of_shadows_are_deleted_after_a_kill_at_the_end() {
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        let node = cluster.node(1);
        start_shop(&node).await;
        tokio::select! {
            biased;
            () = node.processors.engine().wait_for_image(|image| image.rebuilds_of(&name("sums")) > 0) => {}
            _ = node.sql("REBUILD paid ACCEPT REPEATS") => {}
        }
        assert!(has_shadow_groups(&node).await, "the kill comes before the clean-up");
        cluster.power_cut(1);
        cluster.restart(1).await;
        pass(Duration::from_secs(10)).await;
        assert!(!has_shadow_groups(&cluster.node(1)).await);
        assert_eq!(sums(&cluster.node(1)).await, (json!([10, 30, 7]), String::new()));
    });
}

async fn has_shadow_groups(node: &Node) -> bool {
    let groups = node.processors.engine().saved_groups().await.expect("a list");
    groups.iter().any(|group| group.name.as_str().contains("__rebuild"))
}

#[test]
fn damaged_hidden_topics_are_published_and_their_results_say_that_they_lack_records() {
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        let node = cluster.node(1);
        start_shop(&node).await;
        node.sql(
            "CREATE STREAM copies AS SELECT * FROM paid; CREATE STREAM openings (shop STRING);
             CREATE TABLE shops AS SELECT shop, COUNT(*) AS n FROM openings GROUP BY shop;
             CREATE STREAM held AS SELECT p.total FROM paid p LEFT JOIN shops s ON p.shop = s.shop;
             PAUSE shops; INSERT INTO openings VALUES ('a'); REBUILD paid ACCEPT REPEATS",
        )
        .await;
        let image = node.processors.engine().image();
        let rebuild = image.running_rebuilds().next().expect("the join waits for shops");
        cluster.stop(1).await;
        let disk = cluster.disk(1);
        for result in ["sums", "copies"] {
            let hidden = rebuild.hidden_topic(&name(result)).expect("it is rebuilt");
            let id = image.topics.get(&hidden).expect("it exists").id.to_string();
            let path = disk.paths().into_iter().find(|path| path.contains(&id) && path.ends_with(".log"));
            disk.corrupt(path.expect("a segment"), 100, 1);
        }
        cluster.restart(1).await;
        let node = cluster.node(1);
        node.sql("RESUME shops").await;
        until_ended(&node).await;
        for result in ["sums", "copies"] {
            assert_says(warnings_of(&node.sql(&format!("SELECT * FROM {result}")).await).concat(), "lack");
        }
        node.sql("REBUILD sums").await;
        assert_eq!(sums(&node).await, (json!([10, 30, 7]), String::new()));
    });
}
