//! Streams, tables and functions; `INSERT` and `DELETE`; `SHOW`, `DESCRIBE` and `EXPLAIN`.

use std::assert_matches;

use levada_engine::ProduceError;
use levada_harness::{create, me, name, simulate};
use levada_sql::SqlErrorKind::{Invalid, NameConflict, TooLarge};

use super::*;
use crate::support::{sql_request, warnings_of};

#[test]
fn a_declaration_creates_its_topic_is_listed_and_outlives_a_power_cut() {
    simulate(1, async {
        let (cluster, node) = start(1).await;
        let done = node
            .sql("CREATE TABLE t (k INT PRIMARY KEY, v STRING) WITH (KAFKA_TOPIC='raw', PARTITIONS=3, FORMAT='KAFKA')")
            .await;
        assert_eq!(
            done,
            [json!({"type": "done", "statement": "CREATE TABLE", "name": "t", "topic": "raw", "change": "created"})]
        );
        node.sql("CREATE FUNCTION f(INT, STRING) RETURNS INT AS MODULE 'm'").await;
        drop(node);
        cluster.power_cut(1);
        cluster.restart(1).await;

        let node = cluster.node(1);
        assert_eq!(image(&node).topics[&name("raw")].config["cleanup.policy"], "compact");
        assert_eq!(node.rows("SHOW TOPICS").await[2], json!({"name": "raw", "partitions": 3, "replicas": 1}));
        assert_eq!(column(&node, "SHOW TOPICS", "name").await, ["customers", "orders", "raw"]);
        assert_eq!(column(&node, "SHOW STREAMS", "name").await, ["orders"]);
        let listed = json!({"name": "t", "topic": "raw", "key_format": "KAFKA", "value_format": "KAFKA"});
        assert_eq!(node.rows("SHOW TABLES").await[1], listed);
        let columns =
            [json!({"name": "k", "type": "INT", "key": true}), json!({"name": "v", "type": "STRING", "key": false})];
        assert_eq!(node.rows("DESCRIBE T").await, columns);
        let functions = node.rows("SHOW FUNCTIONS").await;
        assert_eq!(functions[0]["signatures"], json!(["f(INT, STRING) -> INT"]));
        assert!(functions.iter().any(|function| function["name"] == "SUM" && function["kind"] == "AGGREGATE"));
    });
}

#[test]
fn a_name_is_kept_replaced_or_dropped_only_as_the_statement_says() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        node.sql("CREATE FUNCTION f(INT) RETURNS INT AS MODULE 'm'").await;
        let wide = format!(
            "CREATE STREAM wide (a STRUCT<{}>)",
            (0..900).map(|n| format!("f{n:0>150} INT")).collect::<Vec<_>>().join(",")
        );
        for (sql, kind, words) in [
            (ORDERS, NameConflict, "the stream orders exists: use another name, OR REPLACE"),
            ("CREATE OR REPLACE STREAM customers (a INT)", NameConflict, "the table customers exists"),
            ("CREATE STREAM IF NOT EXISTS customers (a INT)", NameConflict, "DROP it first"),
            ("CREATE OR REPLACE STREAM ORDERS (a INT)", NameConflict, "orders exists: write its name in the same case"),
            ("CREATE FUNCTION f(INT) RETURNS INT AS MODULE 'm'", NameConflict, "the function f exists"),
            ("CREATE STREAM __audit (a INT)", Invalid, "broker's own"),
            ("CREATE STREAM s (a INT) WITH (KAFKA_TOPIC='__processor.p.rows')", Invalid, "broker's own"),
            ("DROP STREAM order_s", Invalid, "did you mean orders?"),
            ("DROP STREAM customers", Invalid, "write DROP TABLE"),
            (&wide, TooLarge, "a declaration has at most"),
        ] {
            assert_refused(&node, sql, kind, words).await;
        }
        let before = catalog(&node);
        node.sql("CREATE STREAM IF NOT EXISTS orders (a INT); DROP TABLE IF EXISTS none; DROP FUNCTION IF EXISTS none")
            .await;
        for sql in [
            "CREATE FUNCTION g(INT) RETURNS INT AS MODULE 'none'",
            "CREATE AGGREGATE FUNCTION g(INT) RETURNS INT AS MODULE 'm'",
        ] {
            assert_matches!(node.error(sql).await.cause, QueryCause::Module(_), "{sql}");
        }
        assert_matches!(node.error("CREATE STREAM s (a INT) WITH (REPLICAS=2)").await.cause, QueryCause::Topic(_));
        assert_eq!(catalog(&node), before);

        node.sql(
            "CREATE OR REPLACE STREAM orders (a INT); CREATE OR REPLACE FUNCTION f(DOUBLE) RETURNS INT AS MODULE 'm@1'",
        )
        .await;
        assert_eq!(column(&node, "DESCRIBE orders", "name").await, ["a"]);
        assert_eq!(node.rows("SHOW FUNCTIONS").await[0]["description"], "Calls the module m@1.");
        node.sql("DROP STREAM orders; DROP TABLE customers DELETE TOPIC; DROP FUNCTION f").await;
        assert_eq!(catalog(&node), json!([["orders"], {}, {}, {}, {}]));

        node.sql("CREATE SOURCE STREAM s (a INT) WITH (KAFKA_TOPIC='orders'); CREATE STREAM `S` (a INT)").await;
        assert_refused(&node, "DROP STREAM s DELETE TOPIC", Invalid, "leave out DELETE TOPIC").await;
    });
}

#[test]
fn inserted_and_deleted_rows_are_records_of_the_topic() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        let done = node
            .sql("INSERT INTO customers VALUES ('a', 'Porto'), ('b', 'Faro'); DELETE FROM customers WHERE id = 'a'")
            .await;
        assert_eq!([&done[0]["rows"], &done[1]["rows"]], [2, 1]);
        assert_eq!([&done[0]["statement"], &done[1]["statement"]], ["INSERT", "DELETE"]);
        assert_eq!(node.rows("SELECT * FROM customers").await, [json!({"id": "b", "city": "Faro"})]);

        let error = node.error("INSERT INTO customers VALUES ('c', 'Beja'); INSERT INTO nowhere VALUES (1)").await;
        assert!(error.is_partial, "{error:?}");
    });
}

#[test]
fn a_statement_that_is_probably_a_mistake_runs_with_a_warning() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        create(&node, "raw", 1, &[]).await;
        node.write(
            "raw",
            &[("", r#"{"order_id":9}"#, 1), ("", r#"{"order_id":"100"}"#, 1), ("", r#"{"order_id":200}"#, 1)],
        )
        .await;
        node.sql(TOTALS).await;
        for (sql, words) in [
            ("CREATE STREAM a (id INT) WITH (KAFKA_TOPIC='ordrs')", "was created: did you mean orders?"),
            ("CREATE STREAM IF NOT EXISTS a (id INT) WITH (KAFKA_TOPIC='other')", "differs, and stays"),
            ("CREATE STREAM b (orderid INT) WITH (KAFKA_TOPIC='raw')", "no field orderid: did you mean order_id?"),
            (
                "CREATE STREAM c (order_id INT KEY, n INT) WITH (KAFKA_TOPIC='raw', VALUE_FORMAT='DELIMITED')",
                "no key for order_id",
            ),
            ("CREATE STREAM d (ORDER_ID INT, h BYTES HEADER('h')) WITH (KAFKA_TOPIC='raw')", ""),
            (r#"CREATE STREAM e AS SELECT order_id FROM raw WHERE order_id = "A""#, "single quotes: 'A'"),
            ("INSERT INTO totals VALUES ('a', 1)", "the query totals writes totals, and overwrites this"),
            ("DELETE FROM totals WHERE customer = 'a'", "overwrites this"),
            ("INSERT INTO e (order_id) VALUES (1)", ""),
            ("DROP STREAM e; CREATE STREAM e AS SELECT order_id FROM raw", "e has doubled rows"),
            ("CREATE STREAM f WITH (KAFKA_TOPIC='raw') AS SELECT id FROM orders", "the topic raw already has records"),
        ] {
            let lines = node.sql(sql).await;
            let warnings = warnings_of(&lines);
            assert_eq!(warnings.len(), usize::from(!words.is_empty()), "{sql}: {warnings:?}");
            assert!(warnings.concat().contains(words), "{sql}: {warnings:?}");
        }
        let sorted = column(&node, "SELECT order_id FROM raw ORDER BY order_id", "order_id").await;
        assert_eq!(sorted, [json!(9), json!("100"), json!(200)]);
    });
}

#[test]
fn a_declaration_outlives_its_topic_and_says_what_is_missing() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        node.delete_topic(&me(), &name("orders")).await.expect("the topic exists");
        assert_eq!(column(&node, "DESCRIBE orders", "name").await, ["id", "customer", "total"]);
        let before = catalog(&node);
        for sql in ["SELECT * FROM orders", "INSERT INTO orders (id) VALUES ('a')", TOTALS] {
            let error = node.error(sql).await;
            let is_missing = matches!(error.cause, QueryCause::Produce(ProduceError::NotFound(_)));
            assert!(is_missing || error.to_string().contains("topic orders"), "{sql}: {error:?}");
        }
        assert_eq!(catalog(&node), before);
        node.sql("DROP STREAM orders DELETE TOPIC").await;
        assert_eq!(column(&node, "SHOW STREAMS", "name").await, [""; 0]);
    });
}

#[test]
fn a_topic_is_described_by_its_last_records_and_a_statement_by_its_documents() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        create(&node, "plain", 1, &[("cleanup.policy", json!("compact"))]).await;
        node.write("plain", &[("a", r#"{"x":1}"#, 1), ("b", r#"{"y":2}"#, 2)]).await;
        assert_eq!(column(&node, "DESCRIBE plain", "name").await, ["ROWKEY", "x", "y"]);
        assert_eq!(column(&node, "DESCRIBE plain", "key").await, [true, false, false]);

        let before = catalog(&node);
        let explained = node.rows(&format!("EXPLAIN {CITIES}")).await;
        let explained: Vec<_> = explained
            .iter()
            .map(|stage| json!({"processor": stage["processor"], "document": stage["document"]}))
            .collect();
        assert_eq!(catalog(&node), before);
        node.sql(CITIES).await;
        let stored = ["cities.1", "cities"].map(|stage| {
            let document: Value =
                serde_json::from_str(&image(&node).processors[&called(stage)].spec.document).expect("JSON");
            json!({"processor": stage, "document": document})
        });
        assert_eq!(explained, stored);
        assert_eq!(stored[1]["document"]["on_error"]["topic"], "customers.dead-letter");
    });
}

#[test]
fn of_two_nodes_that_declare_one_name_at_once_one_succeeds() {
    simulate(1, async {
        let (cluster, _) = start(3).await;
        let [a, b] = [2, 3].map(|number| {
            let node = cluster.node(number);
            let sql = format!("CREATE STREAM s (a INT) WITH (KAFKA_TOPIC='t{number}')");
            async move { node.try_sql(&me(), sql_request(&sql)).await }
        });
        let ((Ok(done), Err(error)) | (Err(error), Ok(done))) = tokio::join!(a, b) else {
            panic!("expected one error")
        };
        assert_matches!(&error.cause, QueryCause::Sql(found) if found.kind == NameConflict, "{error:?}");
        let topics = column(&cluster.node(1), "SHOW TOPICS", "name").await;
        assert_eq!(topics, [json!("customers"), json!("orders"), done[0]["topic"].clone()]);
    });
}

#[test]
fn a_declaration_in_any_case_wins_over_a_topic() {
    simulate(1, async {
        let (_cluster, node) = start(1).await;
        node.create_stream("users", 1).await;
        node.write("users", &[("a", r#"{"city":"Porto"}"#, 1), ("a", r#"{"city":"Faro"}"#, 2)]).await;
        let done = node.sql("CREATE TABLE USERS (id STRING PRIMARY KEY, city STRING) WITH (KAFKA_TOPIC='users')").await;
        assert_eq!(done.len(), 1, "{done:?}");
        node.sql("INSERT INTO users VALUES ('b', 'Braga')").await;
        assert_eq!(column(&node, "SELECT COUNT(*) AS n FROM users", "n").await, [2]);
        assert_eq!(column(&node, r#"SELECT COUNT(*) AS n FROM "users""#, "n").await, [3]);
        assert_eq!(column(&node, "DESCRIBE users", "name").await, ["id", "city"]);

        let lines = node.sql("DROP TABLE users; CREATE STREAM Users (city STRING)").await;
        assert!(crate::support::warnings_of(&lines)[0].contains("hides the topic users"), "{lines:?}");
    });
}
