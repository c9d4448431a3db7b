//! `UPDATE`, and `DELETE` with any condition: what they write.

mod json;
mod mistakes;
mod races;
mod retries;

use std::assert_matches;

use levada_engine::StartPosition;
use levada_harness::schemas::{AVRO_ORDER, OrderForm, Orders, framed, register};
use levada_harness::{fetch, produce, simulate};
use levada_model::{FEATURE_LEVEL, Header, Record, SchemaType, Timestamp};
use levada_queries::QueryCause;
use serde_json::{Value, json};

use crate::cases::check;
use crate::key_index::in_partition;
use crate::support::{Cluster, Node, on_one_node};
use crate::tables::{alter, remains, warnings};

const TABLE: &str = "CREATE TABLE t (id STRING PRIMARY KEY, n INT, m INT)";
const VOTE: &str = "UPDATE t SET n = n + 1 WHERE id = 'a'";

async fn changed(node: &Node, sql: &str) -> Value {
    node.sql(sql).await[0]["rows"].clone()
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
        assert_matches!(node.error("UPDATE avro SET k = NULL").await.cause, QueryCause::Produce(_));
    });
}

#[test]
fn an_error_after_some_rows_says_how_many_are_changed() {
    on_one_node(async |node| {
        node.create_table("t", 2).await;
        let rows = vec![in_partition(0, "a", "{}", 1), in_partition(1, "b", "7", 1)];
        produce(&node, "t", rows).await;
        let error = node.error("UPDATE t SET n = 1").await;
        assert_matches!(error.cause, QueryCause::EndedEarly { rows: 1, .. }, "{error}");
    });
}

#[test]
fn beside_a_node_of_the_last_release_changes_work() {
    simulate(1, async {
        let cluster = Cluster::start_with(2, |node, options| {
            options.cluster.feature_level = FEATURE_LEVEL - u32::from(node == 1);
        });
        let cluster = cluster.await;
        let node = cluster.node(2);
        // Each node leads one partition.
        check(
            &node,
            r#"CREATE TABLE t (id INT PRIMARY KEY, data JSON) WITH (PARTITIONS=2, REPLICAS=1);
            INSERT INTO t VALUES (1, '[1]'), (2, '[2]'), (3, '[3]'), (4, '[4]') ON CONFLICT DO NOTHING;
            INSERT INTO t VALUES (1, '[5]'), (2, '[6]') ON CONFLICT (id) DO UPDATE SET data = t.data || excluded.data;
            UPDATE t SET data = data || '[7]'::jsonb;
            SELECT data AS v FROM t ORDER BY id; -- rows: [[1,5,7],[2,6,7],[3,7],[4,7]]"#,
        )
        .await;
        assert_eq!(node.rows("DELETE FROM t WHERE id = 3 RETURNING data").await, [json!({"data": [3, 7]})]);
    });
}
