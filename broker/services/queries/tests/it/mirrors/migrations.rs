//! What the migration of a mirrored table does to the stored queries that read it.

use std::sync::Arc;
use std::time::Duration;

use levada_api::{ApplySql, ChangeAction, SqlFile};
use levada_engine::TransactionOutcome;
use levada_harness::{all, me, name, pass, simulate};
use levada_metadata::{MigrationStep, MirrorChange};
use levada_sql::Type;
use serde_json::{Value, json};

use super::fake::FakeMirror;
use super::warnings;
use crate::support::{Cluster, Node};

const SUMS: &str = "CREATE TABLE sums AS SELECT shop, SUM(TOTAL) AS total FROM t GROUP BY shop";
const LOOKUP: &str = "CREATE STREAM looked_up AS SELECT s.id, t.total FROM s JOIN t ON s.id = t.id";
const CENTS: Type = Type::Decimal { precision: 9, scale: 2 };
const FINER: Type = Type::Decimal { precision: 12, scale: 4 };
const FAILED: &str = "FAILED";
const RUNNING: &str = "RUNNING";

/// The table `t` has the row 1, and `sums` has read it.
async fn start(nodes: u32) -> (Cluster, Node, Arc<FakeMirror>) {
    let cluster = Cluster::start(nodes).await;
    let mirror = FakeMirror::start(&cluster, &[("t", &[])]).await;
    mirror.change(mirror.set_typed_columns("t", &["id"], &columns("total", CENTS))).await;
    mirror.commit(&[("t", 1, json!({"shop": 1, "total": 10.25}))]).await;
    let node = cluster.node(nodes);
    node.sql(&format!("CREATE STREAM s (id BIGINT); {SUMS}")).await;
    assert_eq!(totals(&node, "sums").await, [10.25]);
    (cluster, node, mirror)
}

fn columns(total: &str, sql_type: Type) -> [(&str, Type); 2] {
    [("shop", Type::BigInt), (total, sql_type)]
}

async fn migrate(mirror: &FakeMirror, total: &str, sql_type: Type, value: Value) {
    let declare = mirror.set_typed_columns("t", &["id"], &columns(total, sql_type));
    mirror.migrate(declare, &[("t", 1, json!({"shop": 1, total: value}))]).await;
}

async fn totals(node: &Node, result: &str) -> Vec<f64> {
    let rows = node.rows(&format!("SELECT total FROM {result} ORDER BY total")).await;
    rows.iter().map(|row| row["total"].as_f64().unwrap_or(f64::NAN)).collect()
}

/// The state and the message of a query, when it has had time for its records.
async fn state(node: &Node, query: &str) -> (String, String) {
    pass(Duration::from_secs(2)).await;
    let queries = node.rows("SHOW QUERIES").await;
    let row = queries.iter().find(|row| row["name"] == query).expect("it is listed");
    (row["state"].as_str().expect("a string").to_owned(), row["message"].to_string())
}

fn project(sql: &str) -> ApplySql {
    ApplySql { files: vec![SqlFile { name: "shop.sql".to_owned(), sql: sql.to_owned() }], ..ApplySql::default() }
}

async fn planned_action(node: &Node, sql: &str) -> ChangeAction {
    let plan = node.queries.apply(&me(), ApplySql { dry_run: true, ..project(sql) }).await.expect("a plan");
    plan.changes[0].action
}

#[test]
fn a_migration_stops_the_queries_that_read_its_column_and_no_others() {
    let changes = [("amount", CENTS), ("Total", CENTS), ("total", FINER), ("total", Type::Double)];
    for (nodes, (column, sql_type)) in [3, 1, 1, 1].into_iter().zip(changes) {
        simulate(1, async {
            let (_cluster, node, mirror) = start(nodes).await;
            let queries = [
                ("copied", "TABLE", "* FROM t", FAILED),
                ("filtered", "TABLE", "id, shop FROM t WHERE total > 1", FAILED),
                ("looked_up", "STREAM", "s.id, t.total FROM s JOIN t ON s.id = t.id", FAILED),
                ("counts", "TABLE", "shop, COUNT(*) AS total FROM t GROUP BY shop", RUNNING),
                ("shops", "TABLE", "id, shop FROM t WHERE shop > 0", RUNNING),
                ("joined", "STREAM", "s.id, t.shop FROM s JOIN t ON s.id = t.id", RUNNING),
            ];
            for (query, kind, select, _) in queries {
                node.sql(&format!("CREATE {kind} {query} AS SELECT {select}")).await;
            }
            migrate(&mirror, column, sql_type.clone(), json!(10.2549)).await;
            mirror.commit(&[("t", 2, json!({"shop": 1, column: 1}))]).await;

            for (query, _, _, expected) in queries {
                assert_eq!(state(&node, query).await.0, expected, "{query} after {column} {sql_type}");
            }
            let (state, message) = state(&node, "sums").await;
            assert_eq!(state, FAILED);
            assert!(message.contains("changed total of t") && message.contains("REBUILD sums"), "{message}");
            assert_eq!(totals(&node, "sums").await, [10.25]);
            assert!(warnings(&node, &me(), "SELECT * FROM sums").await.contains("REBUILD sums"));
            assert_eq!(totals(&node, "counts").await, [2.0]);
            assert_eq!(warnings(&node, &me(), "SELECT * FROM counts").await, "");
        });
    }
}

#[test]
fn a_further_key_column_stops_a_query_that_names_no_key() {
    simulate(1, async {
        let (_cluster, node, mirror) = start(1).await;
        let declare = mirror.set_typed_columns("t", &["id", "line"], &columns("total", CENTS));
        mirror.migrate(declare, &[("t", 1, Value::Null)]).await;
        let (state, message) = state(&node, "sums").await;
        assert!(state == FAILED && message.contains("changed id of t"), "{message}");
    });
}

#[test]
fn a_query_that_is_behind_processes_all_records_before_the_migration() {
    simulate(1, async {
        let (_cluster, node, mirror) = start(1).await;
        node.sql("CREATE TABLE copied AS SELECT id, total FROM t; PAUSE copied").await;
        mirror.commit(&[("t", 2, json!({"shop": 1, "total": 5}))]).await;
        migrate(&mirror, "amount", CENTS, json!(10.25)).await;
        for _ in 0..2 {
            node.sql("RESUME copied").await;
            assert_eq!(state(&node, "copied").await.0, FAILED);
            assert_eq!(totals(&node, "copied").await, [5.0, 10.25]);
        }
    });
}

#[test]
fn a_migration_that_is_withdrawn_stops_nothing() {
    simulate(1, async {
        let (_cluster, node, mirror) = start(1).await;
        let declare = mirror.set_typed_columns("t", &["id"], &columns("amount", CENTS));
        mirror.announce(&declare).await;
        mirror.write(&[("t", 1, json!({"shop": 1, "amount": 10.25}))], TransactionOutcome::Abort).await;
        mirror.set_typed_columns("t", &["id"], &columns("total", CENTS));
        assert_eq!(state(&node, "sums").await.0, RUNNING);
        assert_eq!(planned_action(&node, SUMS).await, ChangeAction::Keep);

        mirror.change(MirrorChange::Migrate { table: name("t"), step: MigrationStep::Withdraw }).await;
        mirror.commit(&[("t", 2, json!({"shop": 1, "total": 5}))]).await;
        assert_eq!(totals(&node, "sums").await, [15.25]);
    });
}

#[test]
fn later_queries_and_rebuilds_read_no_row_of_the_earlier_declaration() {
    simulate(1, async {
        let (_cluster, node, mirror) = start(1).await;
        node.sql(&format!("{LOOKUP}; INSERT INTO s VALUES (1)")).await;
        assert_eq!(totals(&node, "looked_up").await, [10.25]);
        migrate(&mirror, "total", Type::Double, json!(10.5)).await;
        migrate(&mirror, "total", Type::Int, json!(1025)).await;
        // A compatible change, whose column the last migration did not know.
        let wider = [("shop", Type::BigInt), ("total", Type::Int), ("tip", Type::Int)];
        mirror.change(mirror.set_typed_columns("t", &["id"], &wider)).await;
        mirror.commit(&[("t", 1, json!({"shop": 1, "total": 1025, "tip": 5}))]).await;

        node.sql("REBUILD sums; CREATE TABLE later AS SELECT id, total + tip AS total FROM t").await;
        for (result, total) in [("sums", 1025.0), ("later", 1030.0)] {
            assert_eq!(totals(&node, result).await, [total]);
            assert_eq!(warnings(&node, &me(), &format!("SELECT * FROM {result}")).await, "");
        }
        let refusal = node.error("REBUILD looked_up ACCEPT REPEATS").await.to_string();
        assert!(refusal.contains("a migration has replaced the earlier rows of its source t"), "{refusal}");
        node.sql("REBUILD looked_up ACCEPT REPEATS ACCEPT LOSS OF looked_up").await;
        assert_eq!(totals(&node, "looked_up").await, [1025.0]);
    });
}

#[test]
fn a_plan_rebuilds_a_stopped_query_even_if_a_second_migration_has_restored_its_columns() {
    simulate(1, async {
        let (_cluster, node, mirror) = start(1).await;
        migrate(&mirror, "total", FINER, json!(10.2549)).await;
        assert_eq!(planned_action(&node, SUMS).await, ChangeAction::Rebuild);
        migrate(&mirror, "total", CENTS, json!(11.25)).await;
        assert_eq!(state(&node, "sums").await.0, FAILED);
        assert_eq!(planned_action(&node, SUMS).await, ChangeAction::Rebuild);

        node.queries.apply(&me(), project(SUMS)).await.expect("the rebuild begins");
        assert_eq!(state(&node, "sums").await.0, RUNNING);
        assert_eq!(totals(&node, "sums").await, [11.25]);
        assert_eq!(planned_action(&node, SUMS).await, ChangeAction::Keep);
    });
}

#[test]
fn a_join_that_reads_the_history_again_warns_that_a_migration_has_cut_it() {
    simulate(1, async {
        let (_cluster, node, mirror) = start(1).await;
        let join = "SELECT s.id, t.shop FROM s JOIN t FOR SYSTEM_TIME AS OF s.ROWTIME ON s.id = t.id";
        let current = join.replace("SYSTEM_TIME AS OF s.ROWTIME", "CURRENT ROWS");
        node.sql(&format!("INSERT INTO s VALUES (1); CREATE MATERIALIZED VIEW v AS {join}")).await;
        for is_migrated in [false, true] {
            if is_migrated {
                migrate(&mirror, "amount", CENTS, json!(1)).await;
            }
            pass(Duration::from_secs(2)).await;
            for (query, warns) in [(join, is_migrated), ("SELECT * FROM v", is_migrated), (&current, false)] {
                let text = warnings(&node, &me(), query).await;
                assert_eq!(text.contains("begins at its last migration"), warns, "{query}: {text}");
            }
        }
    });
}

#[test]
fn an_erasure_removes_the_replaced_records_as_soon_as_compaction_may() {
    simulate(1, async {
        let (cluster, node, mirror) = start(1).await;
        migrate(&mirror, "amount", CENTS, json!(1)).await;
        let end = mirror.tables.lock()[&name("t")].end;
        mirror.change(MirrorChange::Migrate { table: name("t"), step: MigrationStep::Erase(end) }).await;
        for (wait_ms, is_kept) in [(1_000, true), (61_000, false)] {
            cluster.pass_on_all_clocks(wait_ms).await;
            node.run_compaction();
            assert_eq!(all(&node, "t", 0, 0).await.iter().any(|(_, value)| value.contains("total")), is_kept);
        }
        assert_eq!(node.rows("SELECT id FROM t").await, [json!({"id": 1})]);
    });
}
