//! What the files of a project do to stored definitions: members, edited queries, other kinds, retention, and stored
//! values.

use std::sync::Arc;

use levada_api::{ChangeAction, SqlPlan};
use levada_metadata::Command;
use levada_model::TopicConfig;
use levada_processors::StatementChange;
use levada_queries::ApplyError;
use serde_json::value::to_raw_value;

use super::*;

const DECLARED: &str = "CREATE STREAM orders (shop STRING, total INT, status STRING)";
const INSERTED: &str = "CREATE STREAM paid (shop STRING, total INT); INSERT INTO paid SELECT shop, total FROM orders";

fn named(project: &str, sql: &str) -> ApplySql {
    ApplySql { project: Some(project.to_owned()), ..apply_request(sql) }
}

/// Sends a request again after its rebuild, and returns the first plan.
async fn finish_as(node: &Node, who: &Principal, request: ApplySql) -> Result<SqlPlan, ApplyError> {
    let plan = node.queries.apply(who, request.clone()).await?;
    until_ended(node).await;
    node.queries.apply(who, request.clone()).await?;
    let last = node.queries.apply(who, ApplySql { dry_run: true, ..request }).await?;
    assert!(last.changes.iter().all(|change| change.action == ChangeAction::Keep), "{last:?}");
    Ok(plan)
}

async fn finish(node: &Node, request: ApplySql) -> SqlPlan {
    finish_as(node, &me(), request).await.unwrap_or_else(|error| panic!("{error:?}"))
}

async fn refusal(node: &Node, request: ApplySql) -> String {
    node.queries.apply(&me(), request).await.expect_err("it is refused").to_string()
}

fn unresolved(plan: &SqlPlan) -> Vec<&str> {
    plan.changes.iter().filter(|change| !change.unresolved.is_empty()).map(|change| change.name.as_str()).collect()
}

fn retention_of(node: &Node, topic: &str) -> Option<i64> {
    node.processors.engine().image().topics[&name(topic)].config.get(TopicConfig::RETENTION)?.as_i64()
}

#[test]
fn a_project_names_and_prunes_only_what_has_left_its_own_files() {
    on_one_node(async |node| {
        start_shop(&node).await;
        let views = ["a", "b", "c", "shared"].map(|view| format!("CREATE VIEW {view} AS SELECT * FROM sums"));
        finish(&node, named("shop", &format!("{DECLARED}; {PAID}; {SUMS}; {}", views.join(";")))).await;
        node.sql(&format!("DROP VIEW a; {}", views[0])).await;
        assert_says(
            refusal(&node, named("other", &format!("{} LIMIT 1", views[3]))).await,
            "belongs to the project shop",
        );
        finish(&node, named("other", &views[3])).await;

        let request = named("shop", &format!("{DECLARED}; {PAID}; {SUMS}"));
        assert_eq!(unresolved(&finish(&node, request.clone()).await), ["b", "c"]);
        assert_eq!(unresolved(&finish(&node, apply_request(DECLARED)).await), [""; 0]);
        let stranger = principal(&node, "stranger", &["describe topic c"]).await;
        let seen = node.queries.apply(&stranger, ApplySql { forget: vec!["c".to_owned()], ..named("shop", "") }).await;
        assert_eq!(json!(seen.expect("a plan").projects), json!({"shop": [{"kind": "declaration", "name": "c"}]}));

        let operator = Principal::operator();
        let plan = finish_as(&node, &operator, request.clone()).await.expect("a plan");
        assert_eq!(unresolved(&plan), ["b", "c"], "who may only describe a member cannot release it");
        let pruning = ApplySql { prune_removed: true, forget: vec!["c".to_owned()], ..request.clone() };
        finish_as(&node, &operator, pruning).await.expect("it is pruned");
        assert_eq!(unresolved(&finish_as(&node, &operator, request).await.expect("a plan")), [""; 0]);
        let image = node.processors.engine().image();
        assert_eq!(
            ["a", "b", "c", "shared"].map(|view| image.declarations.contains_key(&name(view))),
            [true, false, true, true]
        );
    });
}

#[test]
fn an_unreadable_definition_stops_all_pruning_even_if_the_caller_may_not_see_it() {
    on_one_node(async |node| {
        node.sql(DECLARED).await;
        let declaration = Some(r#"{"name":"newer","topic":"orders","row":{"kind":"newer"}}"#.to_owned().into());
        let command = Command::Declare { name: name("newer"), declaration };
        node.processors.engine().propose(&me(), command).await.expect("it is stored");
        finish(&node, apply_request(DECLARED)).await;
        let stranger = principal(&node, "stranger", &["describe topic orders"]).await;
        for request in [
            ApplySql { prune: vec!["orders".to_owned()], dry_run: true, ..apply_request("") },
            ApplySql { prune_removed: true, dry_run: true, ..named("shop", "") },
        ] {
            let error = node.queries.apply(&Principal::operator(), request.clone()).await.expect_err("it is refused");
            assert_says(error, "cannot read the definition of newer");
            let error = node.queries.apply(&stranger, request).await.expect_err("it is refused");
            assert_says(error, "the definition of an object that you may not see");
        }
    });
}

#[test]
fn an_edited_insert_never_runs_twice_in_silence() {
    let clean = "CREATE STREAM clean AS SELECT * FROM orders WHERE status = 'paid'";
    let files = format!("{DECLARED}; {INSERTED}; {SUMS}");
    let through_clean = format!("{}; {clean}", files.replace("FROM orders", "FROM clean"));
    let other_source =
        format!("{}; CREATE STREAM app (shop STRING, total INT)", files.replace("FROM orders", "FROM app"));
    let after_as = format!("{DECLARED}; {PAID}; {SUMS}");
    let renamed = files
        .replace("INTO paid", "INTO paid WITH (QUERY_ID='b')")
        .replace("FROM orders", "FROM orders WHERE total > 1");
    for project in [None, Some("shop".to_owned())] {
        on_one_node(async |node| {
            let request = ApplySql { project: project.clone(), ..apply_request(&files) };
            node.sql(ORDERS).await;
            finish(&node, request).await;
            for edit in [&through_clean, &other_source, &after_as] {
                assert_says(
                    refusal(&node, ApplySql { project: project.clone(), ..apply_request(edit) }).await,
                    "could be doubled",
                );
            }
            let unconfirmed = ApplySql { project: project.clone(), accept_repeats: false, ..apply_request(&renamed) };
            assert_says(refusal(&node, unconfirmed).await, "doubled");
            let prune = if project.is_some() { Vec::new() } else { vec!["paid.".to_owned()] };
            finish(
                &node,
                ApplySql { project: project.clone(), prune, prune_removed: true, ..apply_request(&through_clean) },
            )
            .await;
            assert_eq!(sums(&node).await, (json!([10, 5]), String::new()));
        });
    }
}

#[test]
fn a_view_becomes_a_stream_and_a_pruned_stream_a_view() {
    let view = PAID.replace("STREAM", "VIEW");
    for stream in [PAID, INSERTED] {
        for keep_state in [false, true] {
            on_one_node(async |node| {
                let lone = "CREATE VIEW lone AS SELECT shop FROM orders";
                node.sql(&format!("{ORDERS}; {view}; {SUMS}; {lone}; SELECT * FROM sums")).await;
                finish(&node, ApplySql { keep_state, ..apply_request(&format!("{stream} WHERE status = 'paid'")) })
                    .await;
                assert_eq!(sums(&node).await, (json!([10, 5]), String::new()));
                assert_says(refusal(&node, apply_request(&view)).await, "--prune paid");
                let back = ApplySql { keep_state, prune: vec!["paid".to_owned()], ..apply_request(&view) };
                finish(&node, back.clone()).await;
                assert_eq!(sums(&node).await, (json!([10, 30, 7]), String::new()));
                assert_eq!(node.rows("SHOW QUERIES").await.len(), 1);

                finish(&node, apply_request("CREATE STREAM lone (shop STRING)")).await;
                assert_eq!(node.rows("SELECT * FROM lone").await.len(), 0);
                let back = ApplySql { prune: vec!["lone".to_owned()], ..apply_request(lone) };
                finish(&node, back).await;
                assert_eq!(node.rows("SELECT * FROM lone").await.len(), 5);
            });
        }
    }
}

#[test]
fn a_hidden_dependant_stops_only_a_change_of_its_plan() {
    on_one_node(async |node| {
        node.sql(&format!("{ORDERS}; CREATE TABLE theirs AS SELECT shop, SUM(total) AS n FROM orders GROUP BY shop"))
            .await;
        let team = principal(&node, "team", &["alter topic orders", "read topic orders"]).await;
        for columns in ["status STRING, one INT", "status STRING, one INT, two INT"] {
            let request = apply_request(&DECLARED.replace("status STRING", columns));
            finish_as(&node, &team, request).await.expect("its plan stays");
        }
        let error = finish_as(&node, &team, apply_request(&DECLARED.replace("total INT", "total DOUBLE"))).await;
        assert_says(error.expect_err("its plan changes"), "a query that you may not see");
    });
}

#[test]
fn a_new_stored_stream_keeps_its_records_as_long_as_its_sources() {
    const YEAR_MS: i64 = 365 * 24 * 3_600_000;
    on_one_node(async |node| {
        node.create_stream("orders", 1).await;
        levada_harness::create(&node, "yearly", 1, &[("retention.ms", json!(YEAR_MS))]).await;
        levada_harness::create(&node, "brief", 1, &[("retention.ms", json!(60_000))]).await;
        levada_harness::create(&node, "there", 1, &[]).await;
        node.sql(&format!(
            "{ORDERS}; {PAID}; {SUMS}; CREATE STREAM yearly (shop STRING); CREATE STREAM brief (shop STRING);
             CREATE STREAM of_brief AS SELECT * FROM brief; CREATE STREAM there AS SELECT * FROM paid;
             CREATE STREAM joined AS SELECT y.shop, s.total FROM yearly y JOIN sums s ON y.shop = s.shop"
        ))
        .await;
        let files = "CREATE STREAM last AS SELECT * FROM filled; CREATE STREAM filled (shop STRING);
            INSERT INTO filled SELECT * FROM brief; INSERT INTO filled SELECT * FROM first; CREATE STREAM first AS SELECT * FROM yearly";
        finish(&node, apply_request(files)).await;
        finish(&node, apply_request(&format!("{PAID} WHERE total > 1; CREATE STREAM rebuilt AS SELECT * FROM paid")))
            .await;
        for (topics, expected) in [
            (&["paid", "rebuilt"][..], Some(-1)),
            (&["joined", "first", "filled", "last"], Some(YEAR_MS)),
            (&["sums", "of_brief", "there"], None),
        ] {
            topics.iter().for_each(|topic| assert_eq!(retention_of(&node, topic), expected, "{topic}"));
        }
    });
}

#[test]
fn a_query_is_stored_with_its_values_and_one_without_them_is_named() {
    on_one_node(async |node| {
        start_shop(&node).await;
        let big = "CREATE OR REPLACE TABLE big AS SELECT shop, COUNT(*) AS n FROM paid WHERE total-? > ?AND shop IN (?) AND shop <> ? AND shop<>ALL(?) GROUP BY shop";
        let values = [json!("d"), json!(-1), json!(2), json!(["a", "c", "it's"]), json!("?"), json!(["x"])];
        let params = values.iter().map(|value| to_raw_value(value).expect("JSON")).collect();
        let request = SqlRequest { params, ..sql_request(&format!("INSERT INTO orders VALUES (?, 1, 'paid'); {big}")) };
        assert_eq!(warnings_of(&node.try_sql(&me(), request.clone()).await.expect("it is created")), [""; 0]);
        let shown = node.rows("SHOW CREATE TABLE big").await[0]["statement"].as_str().expect("a text").to_owned();
        assert_says(&shown, "total-(-1) > 2 AND shop IN ('a', 'c', 'it''s') AND shop <> '?' AND shop NOT IN ('x')");

        for with_files in [false, true] {
            store_text(&node, "big", big).await;
            assert_says(node.error("REBUILD paid ACCEPT REPEATS").await, "the table big is stored with ?");
            if with_files {
                assert_eq!(finish(&node, apply_request(&shown)).await.changes[0].action, ChangeAction::Replace);
            } else {
                assert_eq!(warnings_of(&node.try_sql(&me(), request.clone()).await.expect("it is replaced")), [""; 0]);
            }
            node.sql("REBUILD paid ACCEPT REPEATS").await;
            until_ended(&node).await;
            assert_eq!(node.rows("SELECT n FROM big ORDER BY shop").await, [json!({"n": 1}), json!({"n": 2})]);
        }
    });
}

/// Gives a query the text that a release has stored.
async fn store_text(node: &Node, query: &str, statement: &str) {
    let image = node.processors.engine().image();
    let stages = image.stages(&called(query)).into_iter().map(|stage| {
        let mut spec = Arc::unwrap_or_clone(image.processors[&stage].spec.clone());
        statement.clone_into(&mut spec.sql.query.as_mut().expect("a query").statement);
        (stage, Arc::new(spec))
    });
    let change = StatementChange { stages: stages.collect(), ..StatementChange::default() };
    assert!(node.processors.apply_statement(&me(), image.clone(), change).await.expect("it is valid"));
}
