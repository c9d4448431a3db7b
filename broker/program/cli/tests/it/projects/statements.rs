//! Changes of `*.sql` files.

use super::{PIPELINE, Project, SALES, assert_has};
use crate::program::{run, slowly};

#[test]
fn a_changed_query_is_rebuilt_with_its_dependants_after_a_confirmation() {
    let project = Project::running(PIPELINE);
    project.sql("CREATE TABLE outside AS SELECT COUNT(*) AS n, MAX(total) AS largest FROM paid");
    project.edit("a.sql", "CREATE STREAM paid AS SELECT", "create or replace stream paid as -- only words\r\n select");
    project.edit("a.sql", "status STRING", "status STRING, unused INT");
    assert_has(&project.apply(""), "replace stream sales\n1 change, 2 unchanged");

    project.edit("a.sql", "<> 'declined'", "= 'paid'");
    assert_eq!(project.levada("apply . --check").code, Some(1));
    assert_has(&project.levada("apply . --dry-run --yes").ok(), "rebuild table outside");
    project.assert_fails("", "add --yes");
    assert_eq!(project.sums(), ["a,10", "b,30"]);
    project.write("b.sql", "CREATE TABLE later AS SELECT shop, total * 2 AS twice FROM sums");
    project.apply("--yes");
    assert_eq!(project.sums(), ["a,10"]);
    assert_eq!(project.server.select("n, largest FROM outside"), ["1,10"]);
    assert_eq!(project.server.select("* FROM later"), ["a,20"]);

    project.edit("a.sql", "shop, total FROM", "shop, total AS amount FROM");
    project.edit("a.sql", "SUM(total)", "SUM(amount)");
    project.assert_fails("--yes", "the stored text of the table outside no longer fits");
}

#[test]
fn a_loss_needs_its_own_flag_and_keep_state_avoids_it() {
    let project = Project::running(PIPELINE);
    project.write("project.toml", "[topics.sums]\npartitions = 2");
    project.assert_fails("--yes", "add --accept-loss sums");
    project.write("project.toml", "");
    project.levada("topic truncate paid --before 0:1").ok();
    project.edit("a.sql", "FROM paid GROUP", "FROM paid WHERE total < 20 GROUP");
    project.assert_fails("--yes", "add --accept-loss sums");
    assert_has(&project.apply("--keep-state"), "replace table sums");
    project.levada("apply . --check").ok();
    project.sql(SALES);
    assert_eq!(project.sums(), ["a,20", "b,30"]);

    project.edit("a.sql", "SUM(total)", "COUNT(*)");
    assert_has(&project.apply("--keep-state --accept-loss sums"), "it cannot keep its state");
    assert_eq!(project.sql("SELECT * FROM sums").lines().collect::<Vec<_>>(), ["shop,total", "a,1"]);
}

#[test]
fn what_statements_have_left_behind_is_a_difference() {
    let project = Project::running(&PIPELINE.replace("STREAM paid", "VIEW paid"));
    project.edit("a.sql", "<> 'declined'", "= 'test'");
    project.apply("");
    assert_eq!(project.sums(), ["b,30"]);

    project.sql("CREATE OR REPLACE VIEW paid AS SELECT shop, total FROM sales WHERE status = 'paid'");
    project.edit("a.sql", "'test'", "'paid'");
    project.apply("");
    assert_eq!(project.sums(), ["a,10"]);

    project.sql("CREATE OR REPLACE TABLE sums AS SELECT shop, SUM(total) + 1 AS total FROM paid GROUP BY shop");
    project.edit("a.sql", "SUM(total)", "SUM(total) + 1");
    assert_has(&project.apply(""), "the rows of the earlier definition stay");
    assert_eq!(project.sums(), ["a,11"]);

    project.sql("TERMINATE sums");
    project.edit("a.sql", "'paid'", "'test'");
    project.apply("");
    assert_eq!(project.sums(), ["b,31"]);
}

#[test]
fn inserts_are_known_by_their_sources_and_only_prune_deletes() {
    let project = Project::running(PIPELINE);
    project.write("b.sql", "INSERT INTO paid SELECT shop, total FROM app; CREATE STREAM app (shop STRING, total INT)");
    project.apply("");
    project.sql("INSERT INTO app VALUES ('a', 50)");
    assert_eq!(project.sums(), ["a,60", "b,30"]);
    project.edit("b.sql", "total FROM", "total + 1 AS total FROM");
    assert_has(&project.apply("--yes"), "rebuild query paid.insert-1");
    assert_eq!(project.sums(), ["a,61", "b,30"]);
    assert_has(&project.sql("SHOW CREATE STREAM paid"), "INSERT INTO paid WITH (QUERY_ID='paid.insert-1') SELECT");

    project.write("b.sql", "");
    assert_has(&project.apply(""), "it still writes paid");
    project.assert_fails("--prune app", "uses app, which would be pruned");
    project.assert_fails("--prune app --prune paid --yes", "--accept-loss app");
    project.apply("--prune app --prune paid --yes --accept-loss app,paid");
    assert_eq!(project.sums(), ["a,10", "b,30"]);
    project.levada("topic describe app").failed(1);
}

#[test]
fn an_insert_that_gains_a_view_does_not_run_twice() {
    let project = Project::running(&with_insert());
    project.write("b.sql", "CREATE VIEW small AS SELECT * FROM sales WHERE total < 20");
    project.edit("a.sql", "FROM sales", "FROM small");
    project.assert_fails("--yes", "add WITH (QUERY_ID='paid.insert-1') or prune it");
    project.apply("--yes --prune paid.");
    assert_eq!(project.sums(), ["a,10"]);

    project.edit("a.sql", "INSERT", "-- INSERT");
    assert_has(&project.apply("--prune paid."), "its records stay in paid");
}

#[test]
fn a_renamed_column_is_rebuilt_in_spite_of_keep_state() {
    let project = Project::running(&with_insert());
    project.edit("a.sql", "AS total", "AS amount");
    assert_has(&project.apply("--keep-state"), "it cannot keep its state");
    assert_eq!(project.sums(), ["a,10", "b,30"]);

    project.edit("a.sql", "total INT)", "price INT)");
    project.edit("a.sql", "total FROM sales", "total AS price FROM sales");
    project.edit("a.sql", "SUM(total)", "SUM(price)");
    project.apply("--keep-state --yes");
    assert_eq!(project.sums(), ["a,10", "b,30"]);
}

#[test]
fn new_schemas_of_files_and_of_results_are_planned_together() {
    let project = Project::new(&[]);
    let fields = r#"{"name":"shop","type":"string"},{"name":"total","type":"int"},{"name":"status","type":"string"}"#;
    project.write("sale.avsc", format!(r#"{{"type":"record","name":"Sale","fields":[{fields}]}}"#));
    project.write("project.toml", "[schemas.sales-value]\nfile = 'sale.avsc'");
    project.write("a.sql", PIPELINE.replace("(shop STRING, total INT, status STRING)", "WITH (VALUE_FORMAT='AVRO')"));
    project.apply("");
    project.sql(SALES);
    project.edit("sale.avsc", "}]", r#"},{"name":"tax","type":"int"}]"#);
    project.assert_fails("", "project.toml:2:1: schemas.sales-value.file");
    project.edit("sale.avsc", r#""int"}]"#, r#"["null","int"],"default":null}]"#);
    project.edit("a.sql", "total FROM sales", "total, COALESCE(tax, 2) AS tax FROM sales");
    project.edit("a.sql", "AS total FROM paid", "AS total, SUM(tax) AS tax FROM paid");
    project.apply("--yes");
    assert_eq!(project.sums(), ["a,10,2", "b,30,2"]);
}

#[test]
fn a_query_that_has_failed_is_a_difference() {
    let project = Project::running(&PIPELINE.replace("STREAM paid AS", "STREAM paid WITH (ON_ERROR='pause') AS"));
    project.server.pipe(&["produce", "sales", "--format=text"], "no JSON").ok();
    slowly().block_until("the query has failed", || project.levada("apply . --check").code == Some(1));
    assert_has(&project.levada("apply .").ok(), "keep stream paid\n  unresolved: it has failed");
}

#[test]
fn a_bad_statement_has_its_place_and_changes_nothing() {
    let project = Project::new(&[]);
    project.write("a.sql", PIPELINE);
    project.write("project.toml", "[topics.first]");
    for (text, expected) in [
        ("\u{feff}\r\nCREATE STREAM x AS SELECT totl FROM paid", "2:27: no column totl"),
        ("CREATE STREM x", "1:8: "),
        (SALES, "1:1: expected CREATE or INSERT … SELECT"),
        ("CREATE VIEW paid AS SELECT 1", "1:13: line 2 of ./a.sql defines paid too"),
        ("CREATE STREAM x AS SELECT * FROM y;\nCREATE STREAM y AS SELECT * FROM x", "1:15: x needs y"),
        (
            "INSERT INTO paid SELECT shop FROM sales;\nINSERT INTO paid SELECT total FROM sales",
            "2:13: the INSERT in line 1",
        ),
        ("CREATE FUNCTION f(INT) RETURNS INT AS MODULE 'none'", "1:17: "),
    ] {
        project.write("b.sql", text);
        project.assert_fails("", &format!("./b.sql:{expected}"));
    }
    assert_eq!(project.levada("topic list").ok(), "no topics\n");
    project.write("b.sql", "CREATE STREAM x WITH (START='latest') AS SELECT shop, NOW() AS seen FROM paid");
    assert_has(&project.levada("apply . --dry-run").ok(), "when it runs: NOW(), a start at the latest records");
}

#[test]
fn a_team_changes_its_own_queries_and_learns_nothing_of_others() {
    let project = Project::new(&["--auth=on"]);
    let token = project.levada("token create team").ok();
    project.write("project.toml", "[[presets]]\nto = 'team'\npreset = 'develop'\nprefix = 's'");
    project.apply("");
    project.write("project.toml", "");
    let mut apply = project.command(&["apply", ".", "--yes"]);
    apply.env("LEVADA_TOKEN", token.trim());
    project.write("a.sql", PIPELINE);
    assert_has(&run(&mut apply, b"").failed(1), "a.sql:2:15: ");
    project.levada("topic describe sales").failed(1);
    project.edit("a.sql", "paid", "sold");
    run(&mut apply, b"").ok();
    project.sql(SALES);
    project.edit("a.sql", "'declined'", "'test'");
    run(&mut apply, b"").ok();
    assert_eq!(project.sql("SELECT * FROM sums").lines().collect::<Vec<_>>(), ["shop,total", "a,10"]);

    project.sql("CREATE STREAM hidden AS SELECT shop FROM sold");
    project.edit("a.sql", "'test'", "'other'");
    let plan = run(&mut apply, b"").ok();
    assert!(plan.contains("is not computed again") && !plan.contains("hidden"), "{plan}");
    assert_has(&project.levada("processor describe hidden").ok(), "doubled rows");
    project.edit("a.sql", "sold AS SELECT shop,", "sold AS SELECT shop AS store,");
    project.edit("a.sql", "SELECT shop, SUM", "SELECT store, SUM");
    project.edit("a.sql", "BY shop", "BY store");
    let error = run(&mut apply, b"").failed(1);
    assert!(error.contains("a query that you may not see") && !error.contains("hidden"), "{error}");
}

/// The pipeline, in which only an `INSERT` writes `paid`.
fn with_insert() -> String {
    PIPELINE.replace("paid AS SELECT", "paid (shop STRING, total INT);\nINSERT INTO paid SELECT")
}

#[test]
fn one_apply_rebuilds_a_table_and_then_the_join_behind_its_view() {
    let joined = "CREATE MATERIALIZED VIEW shown AS SELECT shop, total FROM sums;
        CREATE STREAM joined AS SELECT p.shop AS shop, s.total FROM sales p JOIN shown s ON p.shop = s.shop";
    let project = Project::running(PIPELINE);
    project.write("b.sql", joined);
    project.apply("");
    project.server.select("* FROM joined");
    project.edit("a.sql", "SUM(total)", "SUM(total) + 1");
    project.assert_fails("", "add --yes");
    let ended = project.levada("apply . --yes");
    assert_has(&ended.err, "rebuilt sums: 0 rows added, 2 changed, 0 removed");
    assert_has(&ended.ok(), "it reads a materialized view over sums, which is rebuilt");
    project.levada("apply . --check").ok();
    assert_eq!(project.server.select("DISTINCT total FROM joined WHERE shop = 'a'"), ["11"]);
}
