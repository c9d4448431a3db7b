//! `UPDATE`, and `DELETE` with any condition: what they write, and that no change is lost.

use std::time::Duration;

use futures_util::future::{join, join_all};
use levada_api::SqlRequest;
use levada_engine::{Conflicts, Idempotence, ProduceRequest, StartPosition, TransactionOutcome};
use levada_harness::schemas::{AVRO_ORDER, OrderForm, Orders, framed, register};
use levada_harness::{Calls, Effect, begin_with, fetch, me, name, pass, produce, record, request, simulate};
use levada_model::{FEATURE_LEVEL, Feature, Header, Offset, Record, SchemaType, Timestamp, TransactionalId};
use levada_queries::{QueryCause, QueryError, SqlWriteOptions};
use serde_json::{Value, json};

use crate::cases::check;
use crate::key_index::in_partition;
use crate::support::{Cluster, Node, on_one_node, sql_request};
use crate::tables::{alter, remains, warnings};

const TABLE: &str = "CREATE TABLE t (id STRING PRIMARY KEY, n INT, m INT)";
const VOTE: &str = "UPDATE t SET n = n + 1 WHERE id = 'a'";
const APPENDS: &str = "partitions";

async fn changed(node: &Node, sql: &str) -> Value {
    node.sql(sql).await[0]["rows"].clone()
}

async fn row(node: &Node) -> Value {
    node.rows("SELECT n, m FROM t WHERE id = 'a'").await.remove(0)
}

async fn last_record(node: &Node, topic: &str, partition: u32) -> (Record, Timestamp) {
    let fetched = fetch(node, topic, partition, StartPosition::Earliest).await.expect("a read");
    let last = fetched.records().flatten().last().expect("a record");
    (last.record, last.timestamp)
}

/// Three nodes with these rows in a table of one partition.
async fn start(rows: &str) -> Cluster {
    let cluster = Cluster::start(3).await;
    cluster.node(1).create_table("t", 1).await;
    cluster.in_sync().await;
    cluster.node(1).sql(&format!("{TABLE}; INSERT INTO t VALUES {rows}")).await;
    cluster
}

#[test]
fn statements_take_any_condition_and_count_their_rows_and_a_bad_value_changes_nothing() {
    on_one_node(async |node| {
        node.create_table("t", 3).await;
        node.sql(&format!("{TABLE}; INSERT INTO t VALUES ('a', 1, 0), ('b', 2, 5), ('c', 3, 2147483647)")).await;
        for (sql, rows) in [
            ("UPDATE t SET n = n * 10 WHERE n >= 2", 2),
            ("UPDATE t SET n = 0 WHERE id = 'missing'", 0),
            ("UPDATE t x SET n = m, m = n WHERE n = (SELECT MIN(n) FROM t WHERE n > 1) AND x.id <> 'c'", 1),
        ] {
            assert_eq!(changed(&node, sql).await, rows, "{sql}");
        }
        check(
            &node,
            r#"UPDATE t SET n = 100 / m; -- error: division by zero
            UPDATE t SET n = CAST(m AS BIGINT) + 1; -- error: invalid INT 2147483648 for n
            SELECT ARRAY[n, m] AS v FROM t ORDER BY id; -- rows: [[1,0],[5,20],[30,2147483647]]
            INSERT INTO t (id, n) VALUES ('d', 4); -- warning: loses its m: write UPDATE
            UPDATE t SET m = (SELECT COUNT(*) FROM t u WHERE u.n < t.n);
            SELECT m AS v FROM t ORDER BY id; -- rows: [0,2,3,1]"#,
        )
        .await;
        assert_eq!(changed(&node, "DELETE FROM t WHERE n = (SELECT MAX(n) FROM t) OR m = 0").await, 2);
        assert_eq!(changed(&node, "DELETE FROM t WHERE id = 'b' AND n = 6").await, 0);
        assert_eq!(changed(&node, "DELETE FROM t").await, 2);
        assert_eq!(remains(&node, 3).await, []);
    });
}

#[test]
fn no_row_changes_by_a_value_that_cannot_be_read() {
    on_one_node(async |node| {
        node.sql(&format!("{TABLE}; INSERT INTO t VALUES ('a', 1, 0); {}", TABLE.replace(" t ", " u "))).await;
        node.write("t", &[("b", r#"{"n":"many","m":0}"#, 1)]).await;
        node.write("u", &[("a", r#"{"n":"few"}"#, 1), ("b", r#"{"n":1}"#, 1)]).await;
        check(
            &node,
            r#"UPDATE t SET n = COALESCE(n, 0) + 1; -- error: "many"
            UPDATE t SET m = 1 WHERE n IS NULL; -- error: "many"
            DELETE FROM t WHERE n IS NULL; -- error: "many"
            DELETE FROM t WHERE id NOT IN (SELECT id FROM t WHERE n > 0); -- error: "many"
            DELETE FROM t WHERE NOT EXISTS (SELECT 1 FROM u WHERE u.id = t.id AND u.n > 0); -- error: "few"
            SELECT ROWVALUE->n AS v FROM t WHERE m = 0 ORDER BY id; -- rows: [1,"many"]
            UPDATE t SET m = NULLIF(m, 0) WHERE n > 0; -- warning: "many"
            UPDATE t SET n = n + 1 WHERE n > 0 AND id IN (SELECT id FROM u); -- warning: "many"
            UPDATE t SET m = m + 1 WHERE id = 'b';
            UPDATE t SET n = 0 WHERE TRY_CAST(ROWVALUE->n AS INT) IS NULL;
            SELECT ARRAY[n, m] AS v FROM t ORDER BY id; -- rows: [[2,null],[0,1]]"#,
        )
        .await;
    });
}

#[test]
fn an_inner_query_that_drops_a_record_fails_the_statement_whichever_rows_are_selected() {
    on_one_node(async |node| {
        node.sql(&format!("{TABLE}; INSERT INTO t VALUES ('a', 1, 0), ('b', 2, 0); {}", TABLE.replace(" t ", " u ")))
            .await;
        node.sql("CREATE STREAM s (id STRING, at TIMESTAMP) WITH (TIMESTAMP='at')").await;
        node.write("s", &[("", r#"{"id":"b","at":"n/a"}"#, 1)]).await;
        node.write("u", &[("a", r#"{"n":1}"#, 1), ("b", r#"{"n":"few"}"#, 1)]).await;
        node.write("t", &[("c", r#"{"n":3,"m":" skipped, because module "}"#, 1)]).await;
        check(
            &node,
            r#"DELETE FROM t WHERE NOT EXISTS (SELECT 1 FROM s WHERE s.id = t.id); -- error: "n/a"
            DELETE FROM t WHERE EXISTS (SELECT 1 FROM s WHERE s.id = t.id); -- error: "n/a"
            UPDATE t SET n = (SELECT COUNT(*) FROM s) WHERE id = 'a'; -- error: "n/a"
            DELETE FROM t WHERE id IN ('a', 'b') AND EXISTS (SELECT 1 FROM u WHERE u.id = t.id AND u.n > 0); -- error: "few"
            DELETE FROM t WHERE id IN (SELECT id FROM t WHERE m > 0); -- error: because module
            UPDATE t SET n = n WHERE m = 0 AND id IN (SELECT id FROM t); -- warning: because module
            DELETE FROM t WHERE m > 0; -- warning: because module
            SELECT n AS v FROM t ORDER BY id; -- rows: [1,2,3]"#,
        )
        .await;
    });
}

#[test]
fn the_start_of_push_queries_does_not_hide_a_stream_from_a_change() {
    on_one_node(async |node| {
        node.sql(&format!("{TABLE}; INSERT INTO t VALUES ('a', 0, 0), ('b', 0, 0), ('c', 0, 0)")).await;
        node.sql("CREATE STREAM s (id STRING); INSERT INTO s VALUES ('a'), ('b')").await;
        let delete = "DELETE FROM t WHERE id NOT IN (SELECT id FROM s)";
        let count = "(SELECT COUNT(*) FROM s)";
        let update = format!("UPDATE t SET n = {count} WHERE id = 'a'");
        let upsert = format!("INSERT INTO t VALUES ('a', 0, 0) ON CONFLICT (id) DO UPDATE SET m = {count}");
        let restore = "INSERT INTO t VALUES ('a', 0, 0), ('c', 0, 0)";
        for from in ["latest", "tail:1"] {
            for sql in [delete, &update, &upsert] {
                let request = SqlRequest { from: Some(from.to_owned()), strict_changes: true, ..sql_request(sql) };
                assert_eq!(node.try_sql(&me(), request).await.expect(sql)[0]["rows"], 1, "{from}: {sql}");
            }
            assert_eq!(node.rows("SELECT n + m AS v FROM t ORDER BY id").await, [json!({"v": 4}), json!({"v": 0})]);
            node.sql(restore).await;
        }

        let set = "SET 'auto.offset.reset' = 'latest'";
        let explain = format!("EXPLAIN {delete}");
        assert_eq!(node.rows(&format!("{set}; {explain}")).await, node.rows(&explain).await);
        assert_eq!(node.sql(&format!("{set}; {delete}")).await[1]["rows"], 1);
    });
}

#[test]
fn with_strict_changes_a_warning_stops_a_statement_before_its_first_write() {
    on_one_node(async |node| {
        node.sql("CREATE TABLE t (id TIMESTAMP PRIMARY KEY, data JSON, due TIMESTAMP)").await;
        node.sql(r#"INSERT INTO t VALUES ('2026-01-01', '{"a":1}', NOW()), ('2026-01-02', '{"a":2}', NOW())"#).await;
        let strict = async |sql| node.try_sql(&me(), SqlRequest { strict_changes: true, ..sql_request(sql) }).await;
        for (sql, expected_rows, reason) in [
            ("DELETE FROM t WHERE data->aa IS NULL", 2, "no field aa"),
            ("UPDATE t SET data = 1 WHERE due > 1900000000", 2, "seconds"),
            ("DELETE FROM t WHERE id = 1900000000", 1, "seconds"),
        ] {
            let error = strict(sql).await.expect_err(sql);
            assert!(matches!(error.cause, QueryCause::Suspicious { rows, .. } if rows == expected_rows), "{error}");
            assert!(error.to_string().contains(reason), "{error}");
            assert_eq!(error.position.expect("a position").length as usize, sql.len());
        }
        assert_eq!(strict("DELETE FROM t WHERE data->aa = 1").await.unwrap()[0]["rows"], 0);
        assert_eq!(strict("DELETE FROM t WHERE data->a = 1").await.unwrap()[0]["rows"], 1);
        assert_eq!(changed(&node, "DELETE FROM t WHERE data->aa IS NULL").await, 1);
    });
}

/// The value of `data` after an `UPDATE` of the row with this value.
async fn assigned(node: &Node, old: &Value, value: &str, params: &Value) -> Result<Value, QueryError> {
    node.write("t", &[("a", &json!({"data": old, "name": "[7]"}).to_string(), 1)]).await;
    let params = serde_json::from_str(&params.to_string()).expect("an array");
    node.try_sql(&me(), SqlRequest { params, ..sql_request(&format!("UPDATE t SET data = {value}")) }).await?;
    Ok(node.rows("SELECT data FROM t").await[0]["data"].clone())
}

#[test]
fn a_value_for_a_json_column_or_for_a_field_stays_json() {
    on_one_node(async |node| {
        node.create_table("t", 1).await;
        let none = json!([]);
        let object = json!({"a": 1});
        let merged = json!({"a": 1, "z": 1});
        for (old, value, new) in [(json!("x"), "data || name", "x[7]"), (json!(1), "data || '[2]'", "1[2]")] {
            assert_eq!(assigned(&node, &old, value, &none).await.expect(value), new);
        }
        for is_declared in [false, true] {
            if is_declared {
                node.sql("CREATE TABLE t (id STRING PRIMARY KEY, data JSON, name STRING)").await;
            }
            for (old, value, params, new) in [
                (&object, r#"data || '{"z":1}'"#, json!([]), &merged),
                (&object, "data || ?", json!([{"z": 1}]), &merged),
                (&object, "data || ?::jsonb", json!([r#"{"z":1}"#]), &merged),
                (&object, "JSON_CONCAT(data, ?)", json!([{"z": 1}]), &merged),
                (&object, r#"'{"a":1,"z":1}'::jsonb"#, json!([]), &merged),
                (&object, "(SELECT u.data || JSON_BUILD_OBJECT('z', 1) FROM t u)", json!([]), &merged),
                (&object, "CASE WHEN name = '' THEN 'none' ELSE data END", json!([]), &object),
                (&Value::Null, "COALESCE(data, '{}') || ?", json!([{"a": 1}]), &object),
                (&json!([1]), "data || '2' || TO_JSON('[3]')", json!([]), &json!([1, 2, "[3]"])),
                (&json!("x"), "data || ' ' || data", json!([]), &json!("x x")),
                (&json!([1]), "data || ARRAY['x']", json!([]), &json!([1, "x"])),
                (&object, r#"data + '{"z":1}'"#, json!([]), &merged),
                (&object, r#"COALESCE(TRY_CAST('x' AS JSON), TRY_CAST('{"a":1}' AS JSON))"#, json!([]), &object),
                (&object, "?", json!(["[1]"]), &json!("[1]")),
                (
                    &object,
                    r#"STRUCT(x := data || '{"z":1}', y := '[1]')"#,
                    json!([]),
                    &json!({"x": merged, "y": "[1]"}),
                ),
                (&object, r#"ARRAY['{"a":1}'::jsonb]"#, json!([]), &json!([object])),
                (&object, "ARRAY[data, 'x']", json!([]), &json!([object, "x"])),
                (&object, r#"MAP('x' := '{"a":1}'::jsonb, 'y' := 'b')"#, json!([]), &json!({"x": object, "y": "b"})),
                (&object, "STRUCT(x := ARRAY[data || ?])", json!([{"z": 1}]), &json!({"x": [merged]})),
            ] {
                assert_eq!(assigned(&node, old, value, &params).await.expect(value), *new, "{value}");
            }
            for value in [r#"data || '{"z":'"#, "'x'::jsonb"] {
                assert!(assigned(&node, &object, value, &none).await.expect_err(value).to_string().contains("JSON"));
            }
        }
        check(
            &node,
            r#"INSERT INTO t VALUES ('a', '{"a":1}', ''), ('b', '[1]'::JSON || '2', ''), ('c', '1'::JSON || '2', '');
            SELECT data AS v FROM t ORDER BY id; -- rows: [{"a":1},[1,2],[1,2]]
            SELECT data || '[3]' AS v FROM t WHERE id = 'b'; -- rows: ["[1,2][3]"]
            UPDATE t SET data = CONCAT(data, '{"z":1}') WHERE id = 'a'; -- warning: write || to merge
            UPDATE t SET data = CONCAT(data, data) WHERE id = 'b'; -- warning: write || to merge
            UPDATE t SET data = CONCAT(data, ' ', name) WHERE id = 'c';
            INSERT INTO t VALUES ('a', CONCAT('[1]'::JSON, '[2]'), ''); -- warning: write || to merge
            CREATE TABLE u (id INT PRIMARY KEY, list ARRAY<JSON>, pair STRUCT<x JSON, y STRING>);
            INSERT INTO u VALUES (1, ARRAY['{"a":1}'::JSON, 'x'], STRUCT(x := '[1]'::JSON, y := '[1]'));
            UPDATE u SET pair = STRUCT(x := pair->x || '[2]', y := pair->y || '[2]');
            SELECT list AS v FROM u; -- rows: [[{"a":1},"x"]]
            SELECT pair AS v FROM u; -- rows: [{"x":[1,2],"y":"[1][2]"}]"#,
        )
        .await;
    });
}

const JSON_ROWS: &str = r#"CREATE TABLE w (id INT PRIMARY KEY, data JSON);
    INSERT INTO w VALUES (1, '{"done":true,"tags":["p"],"s":"x"}'), (2, '{"done":false,"tags":[],"s":"y"}')"#;

#[test]
fn a_compared_cast_to_json_parses_its_string_unless_the_text_is_stored() {
    on_one_node(async |node| {
        node.sql(JSON_ROWS).await;
        for condition in [
            "data->'tags' <> '[]'::jsonb",
            "jsonb 'true' = data->'done'",
            r#"data->'s' IN (CAST('"x"' AS JSON), '5'::json)"#,
            "id IN (SELECT id FROM w WHERE data->'done' IS DISTINCT FROM 'false'::jsonb)",
        ] {
            let sql = format!("SELECT id FROM w WHERE {condition}");
            assert_eq!(node.rows(&sql).await, [json!({"id": 1})], "{sql}");
            assert_eq!(warnings(&node, &sql).await, "", "{sql}");
        }
        for (sql, remedy) in [
            (r#"SELECT id FROM w WHERE data->'s' <> '"x"'"#, "PARSE_JSON"),
            ("SELECT id FROM w WHERE data->'s' = 'null'::jsonb", "IS NULL"),
            ("CREATE VIEW v AS SELECT id FROM w WHERE data->'done' <> 'true'::jsonb", "PARSE_JSON"),
            ("CREATE MATERIALIZED VIEW m AS SELECT id FROM w WHERE data->'done' <> 'true'::jsonb", "PARSE_JSON"),
        ] {
            assert!(warnings(&node, sql).await.contains(remedy), "{sql}");
        }
        assert_eq!(node.rows("SELECT id FROM v").await.len(), 2);
        assert_eq!(changed(&node, "DELETE FROM w WHERE data->'tags' <> '[]'::jsonb").await, 1);

        node.sql("CREATE TABLE k (id JSON PRIMARY KEY, n INT); INSERT INTO k VALUES ('[1]'::jsonb, 1)").await;
        assert_eq!(changed(&node, "UPDATE k SET n = 2 WHERE id = '[1]'::jsonb").await, 1);
    });
}

#[test]
fn mistakes_with_json_get_a_warning_or_a_remedy() {
    on_one_node(async |node| {
        node.sql(JSON_ROWS).await;
        for (sql, warning) in [
            (r#"SELECT id FROM w WHERE NOT data @> '{"dne":true}'"#, "did you mean done?"),
            (r#"UPDATE w SET data = REPLACE(data::text, '"p"', '"q"') WHERE id = 1"#, "replaces the JSON in data"),
            (r#"UPDATE w SET data = '{"done":true,}' WHERE id = 1"#, "is not valid JSON"),
            ("INSERT INTO w VALUES (1, '[1')", "is not valid JSON"),
            ("SELECT id FROM w WHERE data->>'dne' IS NULL", "did you mean done?"),
        ] {
            assert!(warnings(&node, sql).await.contains(warning), "{sql}");
        }
        for value in ["REPLACE(data::text, 'y', 'z')::JSON", "TO_JSON('{')"] {
            assert_eq!(warnings(&node, &format!("UPDATE w SET data = {value} WHERE id = 2")).await, "", "{value}");
        }
        for (sql, remedy) in [
            ("SELECT data - 'a' FROM w", "remove a field with FILTER"),
            ("UPDATE w SET data = jsonb_set(data, '{z}', '1')", "data || "),
            ("UPDATE w SET data['z'] = 1", "c || "),
            ("SELECT id FROM w WHERE data ? 'k'", "JSON_KEYS"),
            ("SELECT id FROM w WHERE data @@ 'k'", "no operator @@"),
        ] {
            assert!(node.error(sql).await.to_string().contains(remedy), "{sql}");
        }
    });
}

#[test]
fn a_row_keeps_a_time_and_a_new_column_is_no_misspelling() {
    on_one_node(async |node| {
        check(
            &node,
            "CREATE TABLE t (id INT PRIMARY KEY, at STRING, title STRING) WITH (TIMESTAMP='at');
            INSERT INTO t VALUES (1, '2026-01-31', 'x');
            UPDATE t SET at = NULL; -- error: it is the TIMESTAMP column
            UPDATE t SET at = title; -- error: it is the TIMESTAMP column
            UPDATE t SET at = '2026-02-01';
            CREATE OR REPLACE TABLE t (id INT PRIMARY KEY, at STRING, title STRING, titles INT) WITH (TIMESTAMP='at');
            CREATE OR REPLACE TABLE t (id INT PRIMARY KEY, at STRING, titel STRING) WITH (TIMESTAMP='at');
            -- warning: did you mean title?
            INSERT INTO t VALUES (2, NULL, 'x'), (3, NULL, 'x'); -- warning: no valid time in at
            INSERT INTO t VALUES (2, 'soon', 'x'); -- warning: no valid time in at
            CREATE STREAM s (id INT, at TIMESTAMP) WITH (TIMESTAMP='at');
            INSERT INTO s (id) VALUES (1); -- warning: no valid time in at",
        )
        .await;
    });
}

#[test]
fn an_update_outlasts_a_burst_of_writes_to_its_key_and_says_what_to_do_about_endless_ones() {
    simulate(1, async {
        let cluster = start("('a', 0, 0)").await;
        let leader = cluster.leader("t", 0).await;
        let node = cluster.node(cluster.other_than(&[leader]));
        // Each of its records waits for the followers, so it always has one that no query sees yet.
        let producer = async || {
            loop {
                produce(&cluster.node(leader), "t", vec![record("a", r#"{"n":10}"#)]).await;
            }
        };
        let error = tokio::select! {
            error = node.error(VOTE) => error.to_string(),
            () = producer() => unreachable!("it has no end"),
        };
        assert!(error.contains("use UPDATE or a table of its own"), "{error}");
        let burst = tokio::time::timeout(Duration::from_secs(2), producer());
        assert_eq!(join(changed(&node, VOTE), burst).await.0, 1);
    });
}

#[test]
fn a_row_keeps_its_partition_headers_time_and_each_byte_that_is_not_set() {
    on_one_node(async |node| {
        node.create_table("t", 3).await;
        node.sql(TABLE).await;
        let later = node.now().0 + 60_000;
        let old = r#"{ "N": 1, "price": 1.10, "big": 123456789012345678901234567890.5e3, "o": {"n": 2} }"#;
        for partition in 0..3 {
            let mut new = in_partition(partition, &format!("k{}", partition / 2), old, later + i64::from(partition));
            new.record.headers.push(Header { name: "origin".to_owned(), value: Some("app".into()) });
            produce(&node, "t", vec![new]).await;
        }
        // The partition of the row retires.
        alter(&node, Some(2), &[]).await;
        assert_eq!(warnings(&node, "UPDATE t SET n = n + 1, m = 7 WHERE id = 'k1'").await, "");
        let (record, time) = last_record(&node, "t", 2).await;
        assert_eq!(record.value.unwrap(), old.replacen('1', "2", 1).replace("} }", r#"} ,"m":7}"#));
        assert_eq!((record.headers[0].name.as_str(), time.0), ("origin", later + 2));

        assert!(warnings(&node, "UPDATE t SET n = 5 WHERE id = 'k0'").await.contains("is not atomic"));
        assert_eq!(changed(&node, "DELETE FROM t WHERE n = 5").await, 1);
        assert_eq!(node.rows("SELECT id FROM t").await, [json!({"id": "k1"})]);
        assert_eq!(node.rows("SELECT id FROM t WHERE id = 'k0'").await.len(), 0);
    });
}

#[test]
fn each_format_of_values_is_changed_in_place() {
    on_one_node(async |node| {
        for (topic, declaration, old, set, new) in [
            ("csv", "a DOUBLE, b STRING) WITH (VALUE_FORMAT='DELIMITED'", "1.10,x", "b = b || ','", r#"1.10,"x,""#),
            ("text", "a STRING) WITH (VALUE_FORMAT='KAFKA'", "x", "a = UCASE(a)", "X"),
            ("bare", "a INT) WITH (WRAP_SINGLE_VALUE=false", "1", "a = a + 1", "2"),
            ("open", "", r#"{"a":0.10}"#, "b = a, c = ARRAY[1]", r#"{"a":0.10,"b":0.10,"c":[1]}"#),
            (
                "parts",
                "a STRUCT<x INT, y STRUCT<z INT>, w INT>",
                r#"{"a":{"X":1,"own":1.10,"y":{"deep":[],"z":2}}}"#,
                "a = STRUCT(x := a->x + 1, y := a->y, w := 3)",
                r#"{"a":{"X":2,"own":1.10,"y":{"deep":[],"z":2},"w":3}}"#,
            ),
            (
                "part",
                "a STRUCT<x INT>) WITH (WRAP_SINGLE_VALUE=false",
                r#"{"own":1}"#,
                "a = STRUCT(x := 2)",
                r#"{"own":1,"x":2}"#,
            ),
            ("whole", "", "1", "ROWVALUE = STRUCT(a := 1)", r#"{"a":1}"#),
        ] {
            node.create_table(topic, 1).await;
            if !declaration.is_empty() {
                node.sql(&format!("CREATE TABLE {topic} (id STRING PRIMARY KEY, {declaration})")).await;
            }
            node.write(topic, &[("k", old, 1)]).await;
            node.sql(&format!("UPDATE {topic} SET {set} WHERE ROWKEY = 'k'")).await;
            assert_eq!(last_record(&node, topic, 0).await.0.value.unwrap(), new);
        }
        check(
            &node,
            "UPDATE bare SET a = NULL; -- error: would delete the row
            UPDATE part SET a = STRUCT(x := 1 / (a->x - 2)); -- error: division by zero",
        )
        .await;
    });
}

#[test]
fn a_row_keeps_its_schema_unless_that_lacks_the_column() {
    on_one_node(async |node| {
        for (topic, form) in ["avro", "proto", "header"].into_iter().zip(OrderForm::ALL) {
            node.create_table(topic, 1).await;
            let orders = Orders::register(&node, topic, form).await;
            let mut new = orders.record("x", 1);
            new.record.key = Some("a".into());
            produce(&node, topic, vec![new]).await;
            node.sql(&format!("UPDATE {topic} SET n = n + 1")).await;
            assert_eq!(node.rows(&format!("SELECT k, n FROM {topic}")).await, [json!({"k": "x", "n": 2})], "{topic}");
        }
        let first = register(&node, "avro-value", SchemaType::Avro, AVRO_ORDER).await;
        let wider = AVRO_ORDER.replace("]}", r#",{"name":"m","type":"long","default":0}]}"#);
        let second = register(&node, "avro-value", SchemaType::Avro, &wider).await;
        node.sql("UPDATE avro SET n = 3").await;
        assert_eq!(last_record(&node, "avro", 0).await.0.value.unwrap(), framed(first, &[2, b'x', 6]));
        node.sql("UPDATE avro SET m = n").await;
        assert_eq!(last_record(&node, "avro", 0).await.0.value.unwrap(), framed(second, &[2, b'x', 6, 6]));
        assert!(matches!(node.error("UPDATE avro SET k = NULL").await.cause, QueryCause::Produce(_)));
    });
}

#[test]
fn no_vote_and_no_edit_is_lost_at_three_nodes_beside_a_producer_also_if_no_turn_arrives() {
    for has_turns in [true, false] {
        simulate(1, async {
            let cluster = start("('a', 0, 0)").await;
            if !has_turns {
                cluster.block(Calls::all().named("key-turn"), Effect::Unknown);
            }
            let statements = [VOTE, VOTE, "UPDATE t SET m = m + 1 WHERE m >= 0 AND LEN(id) = 1"];
            let users = (0..9).map(async |user| {
                for _ in 0..4 {
                    assert_eq!(changed(&cluster.node(1 + user % 3), statements[user as usize / 3]).await, 1);
                }
            });
            let producer = async {
                loop {
                    produce(&cluster.node(2), "t", vec![record("other", "{}")]).await;
                    pass(Duration::from_millis(1)).await;
                }
            };
            tokio::select! {
                _ = join_all(users) => (),
                () = producer => (),
            }
            assert_eq!(row(&cluster.node(3)).await, json!({"n": 24, "m": 12}));
        });
    }
}

#[test]
fn each_worker_gets_a_job_of_its_own_from_an_inner_query_on_the_same_table() {
    simulate(1, async {
        let jobs: Vec<_> = (0..20).map(|job| format!("('{job}', 0, 0)")).collect();
        let cluster = start(&jobs.join(", ")).await;
        let claim = "UPDATE t SET n = n + 1 WHERE id IN (SELECT id FROM t WHERE n = 0 ORDER BY id LIMIT 1)";
        join_all((0..6).map(async |worker| {
            for _ in 0..3 {
                assert_eq!(changed(&cluster.node(1 + worker % 3), claim).await, 1);
            }
        }))
        .await;
        let totals = cluster.node(1).rows("SELECT SUM(n) AS claims, MAX(n) AS most FROM t").await;
        assert_eq!(totals, [json!({"claims": 18, "most": 1})]);
    });
}

#[test]
fn the_leader_rejects_an_append_only_if_its_own_key_has_changed_on_the_way() {
    for (key, expected) in [("a", json!({"n": 11, "m": 1})), ("other", json!({"n": 1, "m": 0}))] {
        simulate(1, async {
            let cluster = start("('a', 0, 0), ('b', 0, 0), ('c', 0, 0)").await;
            let leader = cluster.leader("t", 0).await;
            let other = cluster.other_than(&[leader]);
            let node = cluster.node(other);
            // The turn comes after the query, and before the index is asked again.
            let update = changed(&node, "UPDATE t SET n = n + 1 WHERE n IS NOT NULL");
            let turn = cluster.block(Calls::all().named("key-turn"), Effect::Hold);
            let producer = async {
                pass(Duration::from_millis(200)).await;
                let held_responses = cluster.block(Calls::all().from(other).named(APPENDS), Effect::HoldResponse);
                cluster.lift(turn);
                pass(Duration::from_millis(200)).await;
                let appends = cluster.block(Calls::all().from(other).named(APPENDS), Effect::Hold);
                cluster.lift(held_responses);
                pass(Duration::from_millis(200)).await;
                produce(&cluster.node(leader), "t", vec![record(key, r#"{"n":10,"m":1}"#)]).await;
                cluster.lift(appends);
            };
            assert_eq!(join(update, producer).await.0, 3);
            assert_eq!(row(&node).await, expected);
            assert_eq!(node.rows("SELECT n FROM t WHERE id IN ('b', 'c')").await, [json!({"n": 1}), json!({"n": 1})]);
        });
    }
}

#[test]
fn the_leader_finds_a_key_from_the_expected_offset_on_in_its_files_and_among_appends_at_the_same_time() {
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        cluster.node(1).create_table("t", 1).await;
        let keys = ["before", "after", "\0\0\0\0\x01framed"];
        produce(&cluster.node(1), "t", keys.map(|key| record(key, "1")).into()).await;
        cluster.stop(1).await;
        cluster.restart(1).await;
        let node = cluster.node(1);
        let cases = [
            ("before", Conflicts::SameKeys, true),
            ("before", Conflicts::SameKeys, false),
            ("after", Conflicts::SameKeys, false),
            ("\0\0\0\0\x02framed", Conflicts::SameFramedKeys, false),
            ("\0\0\0\0\x03framed", Conflicts::SameKeys, true),
        ];
        join_all(cases.map(async |(key, conflicts, is_stored)| {
            let new = ProduceRequest { expected_offset: Some(Offset(1)), conflicts, ..request(vec![record(key, "2")]) };
            let produced = node.produce(&me(), &name("t"), new).await.unwrap();
            assert_eq!(produced.records[0].is_ok(), is_stored, "{key:?}");
        }))
        .await;
    });
}

#[test]
fn a_vote_whose_answer_is_lost_with_its_leader_counts_once() {
    simulate(1, async {
        let cluster = start("('a', 0, 0)").await;
        let leader = cluster.leader("t", 0).await;
        let node = cluster.node(cluster.other_than(&[leader]));
        let partition = node.processors.engine().topic(&name("t")).unwrap().state().partitions().next().cloned();
        let partition = partition.expect("a partition");
        let killer = async {
            cluster
                .wait(&|| if partition.replica().unwrap().log_end().0 == 2 { Ok(()) } else { Err("no vote".into()) })
                .await;
            cluster.kill(leader);
        };
        assert_eq!(join(changed(&node, VOTE), killer).await.0, 1);
        assert_eq!(changed(&node, VOTE).await, 1);
        assert_eq!(row(&node).await["n"], 2);
    });
}

#[test]
fn a_statement_waits_for_an_open_transaction_only_if_that_can_hide_its_row() {
    for (outcome, votes) in [(TransactionOutcome::Commit, 11), (TransactionOutcome::Abort, 1)] {
        on_one_node(async |node| {
            node.create_table("t", 1).await;
            node.sql(&format!("{TABLE}; INSERT INTO t VALUES ('a', 0, 0), ('b', 0, 0), ('c', 0, 1)")).await;
            let id = TransactionalId::new("x").unwrap();
            let producer = node.init_transactional_producer(&me(), &id, 60_000).await.unwrap();
            let transaction = node.begin_transaction(&me(), producer.id, producer.epoch).await.unwrap();
            let once = Idempotence::Transaction { transaction, sequence: None };
            let hidden = ProduceRequest { once, ..request(vec![record("a", r#"{"n":10}"#)]) };
            node.produce(&me(), &name("t"), hidden).await.unwrap();

            let before = node.now();
            assert_eq!(changed(&node, "UPDATE t SET n = 1 WHERE id = 'b'").await, 1);
            assert!(node.now().0 - before.0 < 1_000);
            assert!(warnings(&node, "UPDATE t SET n = 1 WHERE m = 1").await.contains("behind an open transaction"));
            let error = node.try_sql(&me(), SqlRequest { wait_ms: Some(10), ..sql_request(VOTE) }).await.unwrap_err();
            assert!(matches!(&error.cause, QueryCause::Busy(text) if text.contains("open transaction")), "{error}");

            let end = async {
                pass(Duration::from_secs(1)).await;
                node.end_transaction(&me(), transaction, outcome).await.unwrap();
            };
            assert_eq!(join(changed(&node, VOTE), end).await.0, 1);
            assert_eq!(row(&node).await["n"], votes);
        });
    }
}

#[test]
fn an_error_after_some_rows_says_how_many_are_changed() {
    on_one_node(async |node| {
        node.create_table("t", 2).await;
        let rows = vec![in_partition(0, "a", "{}", 1), in_partition(1, "b", "7", 1)];
        produce(&node, "t", rows).await;
        let error = node.error("UPDATE t SET n = 1").await;
        assert!(matches!(error.cause, QueryCause::EndedEarly { rows: 1, .. }), "{error}");
    });
}

async fn run_with_key(node: &Node, sql: &str, key: &str) -> Result<String, QueryError> {
    let once = Idempotence::Key { key: key.to_owned(), body_digest: [1; 32] };
    let options = SqlWriteOptions { once, expected_offset: None };
    let chunk = node.queries.run_with(&me(), sql_request(sql), options).await?.next().await.expect("a line")?;
    let (_, line) = chunk.iter().next().expect("a line");
    Ok(serde_json::from_slice::<Value>(line).expect("JSON")["rows"].to_string())
}

#[test]
fn an_idempotency_key_counts_once_at_any_node_or_is_refused() {
    simulate(1, async {
        let cluster = start("('a', 0, 0), ('b', 0, 0)").await;
        let claim = "UPDATE t SET n = n + 1 WHERE id = (SELECT MIN(id) FROM t WHERE n = 0)";
        let attempts = join_all((1..=3).map(async |node| run_with_key(&cluster.node(node), claim, "k").await.unwrap()));
        assert_eq!(attempts.await, ["1"; 3]);
        let node = cluster.node(1);
        for (sql, reason) in [("UPDATE t SET n = 5", "selects 2"), (&format!("{VOTE}; {VOTE}"), "the only change")] {
            let error = run_with_key(&node, sql, "other").await.unwrap_err();
            assert!(error.to_string().contains(reason), "{error}");
        }
        assert_eq!(node.rows("SELECT n FROM t ORDER BY id").await, [json!({"n": 1}), json!({"n": 0})]);
    });
}

#[test]
fn an_insert_or_a_delete_with_an_idempotency_key_counts_once_at_any_node() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        cluster.node(1).create_table("t", 3).await;
        cluster.in_sync().await;
        cluster.node(1).sql(TABLE).await;
        let insert = "INSERT INTO t VALUES ('a', 0, 0), ('b', 0, 0), ('c', 0, 0), ('d', 0, 0), ('e', 0, 0)";
        let delete_two = "DELETE FROM t WHERE id IN (SELECT id FROM t ORDER BY id LIMIT 2)";
        for (sql, left) in [(insert, 5), ("DELETE FROM t WHERE id = 'a'", 4), (delete_two, 2), (insert, 2)] {
            join_all((1..=3).map(async |node| run_with_key(&cluster.node(node), sql, sql).await.unwrap())).await;
            assert_eq!(cluster.node(1).rows("SELECT id FROM t").await.len(), left, "{sql}");
        }
    });
}

#[test]
fn a_delete_stores_its_idempotency_key_although_its_tombstone_in_another_partition_conflicts() {
    on_one_node(async |node| {
        node.create_table("t", 2).await;
        node.sql(TABLE).await;
        produce(&node, "t", vec![in_partition(0, "a", r#"{"n":0}"#, 1)]).await;
        // The key index ends before this record, so the tombstone for it conflicts.
        let transaction = begin_with(&node, "t", "x", vec![in_partition(1, "a", r#"{"n":1}"#, 2)]).await;
        let delete = "DELETE FROM t WHERE n = 0";
        run_with_key(&node, delete, "k").await.unwrap();
        node.end_transaction(&me(), transaction, TransactionOutcome::Abort).await.unwrap();
        assert_eq!(node.rows("SELECT id FROM t").await.len(), 0);

        node.sql("INSERT INTO t VALUES ('b', 0, 0)").await;
        run_with_key(&node, delete, "k").await.unwrap();
        assert_eq!(node.rows("SELECT id FROM t").await, [json!({"id": "b"})]);
    });
}

#[test]
fn beside_an_older_node_only_insert_and_delete_by_key_change_rows() {
    simulate(1, async {
        let cluster = Cluster::start_with(2, |node, options| {
            options.cluster.feature_level = if node == 1 { Feature::Updates.level() - 1 } else { FEATURE_LEVEL };
        });
        let cluster = cluster.await;
        check(
            &cluster.node(2),
            &format!(
                "{TABLE};
                INSERT INTO t VALUES ('a', 0, 0), ('b', 0, 0);
                {VOTE}; -- error: does not know UPDATE
                DELETE FROM t WHERE n = 0; -- error: does not know UPDATE
                DELETE FROM t WHERE id = 'b';
                SELECT n AS v FROM t; -- rows: [0]"
            ),
        )
        .await;
    });
}
