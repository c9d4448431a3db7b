//! Views: how queries read them, their names, their permissions, and what changes under a query.

use levada_harness::{me, simulate};
use levada_metadata::Command;
use levada_processors::StatementChange;
use levada_sql::SqlErrorKind::{Invalid, NameConflict, TooLarge};
use levada_sql::limits::SQL_QUERY_DEPTH_MAX;

use super::permissions::principal;
use super::spellings::sorted;
use super::*;
use crate::support::{rows_of, sql_request, warnings_of};

const ROWS: &str = "INSERT INTO orders VALUES ('1', 'a', 1), ('2', 'a', 20), ('3', 'b', 40)";
const LARGE: &str = "CREATE VIEW large (who) AS SELECT customer, total FROM orders WHERE total > 10";

#[test]
fn each_kind_of_query_reads_a_view_on_each_node_and_after_a_restart() {
    simulate(1, async {
        let (cluster, node) = start(3).await;
        let spent = "CREATE VIEW spent AS SELECT who, SUM(total) AS n FROM LARGE GROUP BY large.who";
        node.sql(&format!("{ROWS}; {LARGE}; {spent}; CREATE TABLE stored AS SELECT * FROM spent")).await;
        cluster.stop(2).await;
        cluster.restart(2).await;
        let node = cluster.node(2);
        let expected = [json!({"who": "a", "n": 20}), json!({"who": "b", "n": 40})];
        for sql in [
            "SELECT * FROM spent",
            "SELECT * FROM stored",
            "SELECT * FROM spent EMIT CHANGES LIMIT 2",
            "WITH large AS (SELECT 1) SELECT s.* FROM spent s",
            "SELECT customer AS who, total AS n FROM orders WHERE total IN (SELECT n FROM spent)",
        ] {
            assert_eq!(sorted(&node, sql).await, expected, "{sql}");
        }
        assert_eq!(column(&node, "SHOW VIEWS", "statement").await, [LARGE, spent]);
        assert_eq!(column(&node, "SHOW STREAMS", "name").await, ["orders"]);
        assert_eq!(column(&node, "DESCRIBE large", "name").await, ["who", "total"]);
        assert!(
            json!(node.rows("EXPLAIN CREATE VIEW x AS SELECT * FROM large").await).to_string().contains("total > 10")
        );

        node.create_stream("raw", 1).await;
        node.write("raw", &[("", r#"{"name":"a","age":7}"#, 1)]).await;
        node.sql("CREATE VIEW open AS SELECT *, 1 AS one FROM raw; CREATE VIEW aged AS SELECT age FROM raw JOIN spent ON name = who").await;
        assert_eq!(column(&node, "DESCRIBE open", "name").await, ["name", "age", "one"]);
        assert_eq!(column(&node, "SELECT * FROM aged", "age").await, [7]);
    });
}

#[test]
fn a_wrong_statement_about_a_view_changes_nothing() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        node.create_stream("raw", 1).await;
        node.sql(&format!(
            "{LARGE}; CREATE VIEW v0 AS SELECT * FROM large; CREATE VIEW IF NOT EXISTS large AS SELECT 1"
        ))
        .await;
        node.sql("DROP VIEW IF EXISTS missing").await;
        for (sql, kind, words) in [
            (LARGE, NameConflict, "the view large exists: use another name, OR REPLACE"),
            ("CREATE VIEW LARGE AS SELECT 1", NameConflict, "large exists"),
            ("CREATE STREAM LARGE (a INT)", NameConflict, "large exists"),
            ("CREATE OR REPLACE STREAM large (a INT)", NameConflict, "the view large exists"),
            ("CREATE OR REPLACE VIEW orders AS SELECT 1", NameConflict, "the stream orders exists"),
            ("CREATE VIEW raw AS SELECT 1", NameConflict, "the topic raw exists"),
            ("CREATE VIEW RAW AS SELECT * FROM raw", Invalid, "would read itself"),
            (
                "CREATE OR REPLACE VIEW large AS SELECT * FROM v0",
                Invalid,
                "in the view v0, the view large would read itself",
            ),
            ("CREATE VIEW x AS SELECT nothing FROM large", Invalid, "no column nothing"),
            ("CREATE VIEW x (a, b) AS SELECT 1", Invalid, "only 1 columns"),
            ("CREATE VIEW x AS SELECT ?", Invalid, "no parameters"),
            ("CREATE VIEW \"a b\" AS SELECT 1", Invalid, "name"),
            ("INSERT INTO large VALUES ('a', 1)", Invalid, "is a view"),
            ("INSERT INTO large SELECT customer FROM orders", Invalid, "is a view"),
            ("DELETE FROM large WHERE who = 'a'", Invalid, "is a view"),
            ("DROP STREAM IF EXISTS large", Invalid, "write DROP VIEW"),
            ("DROP VIEW orders", Invalid, "write DROP STREAM"),
            ("SELECT * FROM lagre", Invalid, "did you mean large?"),
        ] {
            assert_refused(&node, sql, kind, words).await;
        }
        // `v0` and `large` have two levels, and a reader has one.
        let deepest = SQL_QUERY_DEPTH_MAX - 3;
        for level in 1..=deepest {
            node.sql(&format!("CREATE VIEW v{level} AS SELECT * FROM v{}", level - 1)).await;
        }
        node.sql(&format!("SELECT * FROM v{deepest}")).await;
        assert_refused(&node, &format!("CREATE VIEW x AS SELECT * FROM v{deepest}"), TooLarge, "with its views").await;
        assert_refused(&node, &["SELECT * FROM v9"; 6].join(" UNION ALL "), TooLarge, "with its views").await;
    });
}

#[test]
fn a_stored_query_keeps_the_text_that_its_view_had() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        let copy = "CREATE OR REPLACE STREAM copy AS SELECT total FROM outer_view";
        node.sql(&format!("{LARGE}; CREATE VIEW outer_view AS SELECT total FROM large; {copy}")).await;
        let lines = node.sql("CREATE OR REPLACE VIEW large AS SELECT total FROM orders").await;
        assert!(
            warnings_of(&lines).concat().contains("the query copy keeps the earlier definition of large"),
            "{lines:?}"
        );
        node.sql(ROWS).await;
        assert_eq!(column(&node, "SELECT * FROM copy ORDER BY 1", "total").await, [20, 40]);
        node.sql(&format!("{copy}; INSERT INTO orders VALUES ('4', 'a', 2)")).await;
        assert_eq!(column(&node, "SELECT * FROM copy ORDER BY 1", "total").await, [2, 20, 40]);

        for sql in ["DROP VIEW large", "DROP VIEW outer_view", "DROP STREAM orders"] {
            assert_refused(&node, sql, NameConflict, "the query copy reads").await;
        }
        let lines = node.sql("TERMINATE copy; DROP STREAM orders DELETE TOPIC").await;
        assert!(warnings_of(&lines).concat().contains("the view large reads orders"), "{lines:?}");
        let error = node.error("SELECT * FROM outer_view").await;
        assert!(error.to_string().starts_with("in the view large, no stream, table or topic orders"), "{error}");
        assert_eq!(error.position.map(|at| (at.column, at.length)), Some((15, 10)));
        node.sql("DROP VIEW large; DROP VIEW outer_view").await;
        assert_eq!(node.rows("SHOW VIEWS").await, [Value::Null; 0]);
    });
}

#[test]
fn a_view_shows_its_reader_only_what_the_reader_may_read() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        node.sql(&format!("{ROWS}; {LARGE}")).await;
        let stranger = principal(&node, "stranger", &["read topic orders"]).await;
        let outsider = principal(&node, "outsider", &["read topic large", "create topic mine"]).await;
        let visitor = principal(&node, "visitor", &["read topic large", "describe topic orders"]).await;
        for (who, sql, words) in [
            (&stranger, "SELECT * FROM large", "stranger may not describe topic large"),
            (&outsider, "SELECT * FROM large", "outsider may not describe topic orders"),
            (&outsider, "DESCRIBE large", "outsider may not describe topic orders"),
            (&outsider, "EXPLAIN SELECT * FROM large", "outsider may not describe topic orders"),
            (&outsider, "CREATE VIEW mine AS SELECT * FROM large", "outsider may not describe topic orders"),
            (&visitor, "SELECT * FROM large", "visitor may not read topic orders"),
            (&visitor, "SELECT * FROM large EMIT CHANGES", "visitor may not read topic orders"),
        ] {
            let error = node.try_sql(who, sql_request(sql)).await.expect_err(sql);
            assert!(error.to_string().contains(words), "{who}, {sql}: {error}");
        }
        assert_eq!(rows_of(&node.try_sql(&stranger, sql_request("SHOW VIEWS")).await.expect("a list")).len(), 0);
        let reader = principal(&node, "reader", &["describe topic large", "read topic orders"]).await;
        assert_eq!(rows_of(&node.try_sql(&reader, sql_request("SELECT * FROM large")).await.expect("rows")).len(), 2);
    });
}

#[test]
fn a_statement_starts_again_only_for_a_change_that_concerns_it() {
    simulate(1, async {
        let (cluster, _) = start(1).await;
        let node = cluster.node(1);
        node.sql("CREATE VIEW other AS SELECT 1 AS x; CREATE VIEW used AS SELECT 1 AS x; CREATE VIEW own AS SELECT * FROM orders").await;
        for (between, is_applied) in [
            ("CREATE OR REPLACE VIEW other AS SELECT 2 AS x", true),
            ("CREATE STREAM copy AS SELECT * FROM orders", true),
            ("CREATE OR REPLACE VIEW used AS SELECT 2 AS x", false),
            ("CREATE STREAM reader AS SELECT * FROM own", false),
            ("CREATE OR REPLACE VIEW own AS SELECT 2 AS x", false),
        ] {
            let known = node.processors.engine().image();
            let name = levada_harness::name("own");
            let declaration = Some(Command::Declare { declaration: Some(known.declarations[&name].clone()), name });
            let change =
                StatementChange { declaration, used_names: ["used".to_owned()].into(), ..StatementChange::default() };
            node.sql(between).await;
            assert_eq!(
                node.processors.apply_statement(&me(), known, change).await.expect("it is valid"),
                is_applied,
                "{between}"
            );
        }
    });
}

#[test]
fn a_team_that_replaces_views_in_a_loop_delays_no_statement_of_another() {
    simulate(1, async {
        let (cluster, node) = start(3).await;
        node.sql(LARGE).await;
        let other = cluster.node(2);
        let replacing = async {
            for number in 0..50 {
                other.sql(&format!("CREATE OR REPLACE VIEW other AS SELECT {number} AS x")).await;
            }
        };
        tokio::select! {
            biased;
            () = replacing => panic!("the statement has waited for the end of the loop"),
            _ = node.sql("CREATE STREAM copy AS SELECT * FROM large") => {}
        }
    });
}

/// The `DROP` begins later in each round, so it also comes between the plan of the `CREATE` and its command.
#[test]
fn a_statement_starts_again_if_a_view_below_its_source_is_dropped_meanwhile() {
    for steps in 0..12 {
        simulate(1, async {
            let (_cluster, node) = start(1).await;
            node.sql(&format!("{LARGE}; CREATE VIEW outer_view AS SELECT * FROM large")).await;
            let who = me();
            let creating = node.try_sql(&who, sql_request("CREATE STREAM copy AS SELECT * FROM outer_view"));
            let dropping = async {
                for _ in 0..steps {
                    tokio::task::yield_now().await;
                }
                node.try_sql(&who, sql_request("DROP VIEW large")).await
            };
            let (created, dropped) = futures_util::future::join(creating, dropping).await;
            assert_ne!(created.is_ok(), dropped.is_ok(), "after {steps} steps: {created:?}, {dropped:?}");
        });
    }
}

#[test]
fn an_unreadable_definition_fails_only_the_statements_that_name_it() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        node.sql(LARGE).await;
        let declaration = Some(r#"{"name":"orders","topic":"orders","row":{"kind":"newer"}}"#.to_owned().into());
        let command = Command::Declare { name: levada_harness::name("orders"), declaration };
        node.processors.engine().propose(&me(), command).await.expect("it is stored");
        for sql in [
            "SELECT * FROM orders",
            "SELECT * FROM large",
            "CREATE STREAM orders (id STRING KEY)",
            "CREATE OR REPLACE VIEW orders AS SELECT 1 AS x",
            "DROP STREAM IF EXISTS orders",
            "SHOW CREATE orders",
        ] {
            assert_refused(&node, sql, Invalid, "cannot read the definition of orders").await;
        }
        for sql in ["SHOW STREAMS", "SHOW MATERIALIZED VIEWS", "SHOW CREATE ALL"] {
            assert!(warnings_of(&node.sql(sql).await).concat().contains("definition of orders"), "{sql}");
        }
        node.sql("SELECT * FROM customers").await;
        node.sql("DROP TABLE customers; DROP VIEW large").await;
    });
}
