//! What statements write in the formats with schemas, and what they register for that.

use std::assert_matches;

use levada_engine::RegistryError;
use levada_harness::simulate;
use levada_queries::QueryCause;

use super::*;
use crate::statements::persistent::wrong_fields;
use crate::support::Cluster;

const FORMATS: [&str; 3] = ["AVRO", "PROTOBUF", "JSON_SR"];

#[test]
fn each_type_and_null_survive_a_sink_in_each_format() {
    on_one_node(async |node| {
        node.sql(
            "CREATE STREAM s (id BIGINT KEY, yes BOOLEAN, i INT, d DOUBLE, price DECIMAL(28, 2), text STRING, raw BYTES, at TIMESTAMP,
               day DATE, hour TIME, list ARRAY<TIMESTAMP>, map MAP<STRING, INT>, place STRUCT<city STRING, since DATE>);
             INSERT INTO s VALUES (9007199254740993, true, -1, 0.1, 12345678901234567890123456.78, 'é\"', TO_BYTES('/+8=', 'base64'),
               '1969-12-31T23:59:59.123Z', '2026-01-31', '12:30:00.5', ARRAY[TIMESTAMP '2026-01-31'], MAP('a' := 1),
               STRUCT(city := 'Faro', since := DATE '2001-02-03'));
             INSERT INTO s (id, list, map) VALUES (2, ARRAY[TIMESTAMP '2026-01-31'], MAP('a' := 1))",
        )
        .await;
        for format in FORMATS {
            node.sql(&format!("CREATE STREAM {format} WITH (FORMAT='{format}') AS SELECT * FROM s")).await;
            let texts = decoded(&node, format, RecordPart::Value).await;
            assert!(texts[0].contains(r#""at":"1969-12-31T23:59:59.123Z""#), "{texts:?}");
            assert_eq!(decoded(&node, format, RecordPart::Key).await.len(), 2);
            let exact = "*, CAST(price AS STRING) AS digits";
            let lines = node.sql(&format!("SELECT {exact} FROM {format}")).await;
            assert_eq!(rows_of(&lines), node.rows(&format!("SELECT {exact} FROM s")).await, "{lines:?}");
        }
    });
}

#[test]
fn nan_and_the_infinities_pass_a_query_and_are_null_with_a_warning_in_an_expression() {
    on_one_node(async |node| {
        let schema = avro(&[("d", json!("double")), ("all", json!({"type": "array", "items": "float"}))]);
        let id = register(&node, "t-value", SchemaType::Avro, &schema).await;
        node.create_stream("t", 1).await;
        let values = [r#"{"d":"NaN","all":[1.5,"-Infinity"]}"#, r#"{"d":2.5,"all":[]}"#];
        encode(&node, "t", [None, Some(id)], &values.map(|value| ("", value))).await;
        for format in ["AVRO", "PROTOBUF"] {
            node.sql(&format!("CREATE STREAM {format} WITH (VALUE_FORMAT='{format}') AS SELECT d, `all` FROM t")).await;
            assert_eq!(decoded(&node, format, RecordPart::Value).await, values, "{format}");
        }
        let lines = node.sql("SELECT * FROM t").await;
        assert_eq!((&rows_of(&lines)[0]["d"], warnings_of(&lines)), (&json!("NaN"), Vec::new()));
        for sql in ["SELECT SUM(d) AS d FROM t", "SELECT d FROM t WHERE d > 1"] {
            let lines = node.sql(sql).await;
            assert_eq!(rows_of(&lines), [json!({"d": 2.5})]);
            assert!(warnings_of(&lines)[0].contains("NaN"), "{lines:?}");
        }
    });
}

#[test]
fn undeclared_fields_are_strings_in_avro_and_the_topics_between_stages_need_no_schema() {
    on_one_node(async |node| {
        node.create_table("t", 1).await;
        node.write("t", &[("a", r#"{"g":7,"o":{"x":1}}"#, 1), ("b", r#"{"g":"x"}"#, 1)]).await;
        let sql = "CREATE TABLE n WITH (FORMAT='AVRO') AS SELECT g, COUNT(*) AS n, MAX(o) AS o FROM t GROUP BY g";
        let plan = node.rows(&format!("EXPLAIN {sql}")).await;
        assert!(
            plan[1]["plan"].as_str().is_some_and(|text| text.contains("each value with the AVRO schema")),
            "{plan:?}"
        );
        assert_eq!(versions(&node, "n-value"), []);
        node.sql(sql).await;
        let values = [r#"{"g":"7","n":1,"o":"{\"x\":1}"}"#, r#"{"g":"x","n":1,"o":null}"#];
        assert_eq!(decoded(&node, "n", RecordPart::Value).await, values);
        assert_eq!(node.rows("SELECT o->x AS x FROM n WHERE g = 7").await, [json!({"x": 1})]);
        assert_eq!(node.processors.engine().image().registry.subjects.len(), 2);
    });
}

#[test]
fn a_new_column_is_a_new_version_and_an_incompatible_sink_changes_nothing() {
    on_one_node(async |node| {
        let create =
            "CREATE OR REPLACE STREAM out WITH (VALUE_FORMAT='AVRO', VALUE_AVRO_SCHEMA_FULL_NAME='shop.Out') AS SELECT";
        node.sql(&format!("CREATE STREAM s (a INT, b STRING); {create} a FROM s; {create} a, b FROM s")).await;
        let image = node.processors.engine().image();
        let ids = versions(&node, "out-value");
        assert!(ids.len() == 2 && image.registry.schemas[&ids[1]].text.contains("Out"), "{ids:?}");
        let error = node.error(&format!("{create} b AS a FROM s")).await;
        assert_matches!(error.cause, QueryCause::Registry(RegistryError::Incompatible { .. }), "{error:?}");
        // The value's schema is valid, and the statement is not.
        node.error("CREATE STREAM bad WITH (VALUE_FORMAT='AVRO', REPLICAS=9) AS SELECT a FROM s").await;
        let error = node.error(r#"CREATE STREAM bad WITH (VALUE_FORMAT='AVRO') AS SELECT a AS "a b" FROM s"#).await;
        assert!(error.to_string().contains("a b"), "{error}");
        let now = node.processors.engine().image();
        assert_eq!((&now.registry, &now.declarations), (&image.registry, &image.declarations));
    });
}

#[test]
fn a_named_schema_is_used_with_its_own_names_and_a_row_that_it_rejects_is_a_dead_letter() {
    on_one_node(async |node| {
        let orders = Orders::register(&node, "elsewhere", OrderForm::Avro).await;
        node.sql(&format!(
            "CREATE STREAM s (id STRING KEY, K STRING, N INT); INSERT INTO s VALUES ('1', 'x', NULL), ('2', 'x', 7);
             CREATE STREAM out WITH (VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID={}) AS SELECT * FROM s",
            orders.id
        ))
        .await;
        let values: Vec<_> = stored(&node, "out").await.into_iter().map(|record| record.value).collect();
        assert_eq!(values, [orders.record("x", 7).record.value]);
        assert_eq!((versions(&node, "out-value"), stored(&node, "s.dead-letter").await.len()), (vec![orders.id], 1));
    });
}

#[test]
fn an_insert_uses_the_latest_version_and_its_defaults_and_a_declaration_registers_only_a_missing_subject() {
    on_one_node(async |node| {
        let schema = AVRO_ORDER.replace(r#""type":"long""#, r#""type":"long","default":9"#);
        let id = register(&node, "t-value", SchemaType::Avro, &schema).await;
        node.sql(
            "CREATE STREAM t (K STRING, n BIGINT) WITH (VALUE_FORMAT='AVRO'); INSERT INTO t (k) VALUES ('x');
             CREATE STREAM own (k STRING, n INT) WITH (VALUE_FORMAT='JSON_SR'); INSERT INTO own VALUES ('y', 1);
             CREATE SOURCE STREAM later (a INT) WITH (VALUE_FORMAT='AVRO'); INSERT INTO t SELECT * FROM own",
        )
        .await;
        assert_eq!(decoded(&node, "t", RecordPart::Value).await, [r#"{"k":"x","n":9}"#, r#"{"k":"y","n":1}"#]);
        assert_eq!(["t-value", "own-value", "later-value"].map(|subject| versions(&node, subject).len()), [1, 1, 0]);
        assert_eq!(versions(&node, "t-value"), [id]);
        let error = node.error("INSERT INTO t VALUES ('z', 1), (NULL, 2)").await;
        assert_matches!(error.cause, QueryCause::Produce(_), "{error:?}");
        assert_eq!(stored(&node, "t").await.len(), 2);
    });
}

#[test]
fn a_document_needs_a_schema_that_its_sink_decodes() {
    on_one_node(async |node| {
        node.sql("CREATE STREAM s; CREATE STREAM out").await;
        let id = Orders::register(&node, "s", OrderForm::Avro).await.id;
        for (row, pointer) in [
            (json!({"format": {"value": "avro"}}), "/sink/row"),
            (json!({"format": {"value": "avro"}, "value_schema": {"id": id}}), "/sink/row/value_schema/id"),
        ] {
            let sink = json!({"topic": "out", "row": row});
            let document = json!({"sources": [{"topic": "s"}], "row": {"columns": "k STRING"}, "sink": sink});
            let errors = wrong_fields(&node, &document).await;
            assert_matches!(&errors[..], [(at, _)] if at == pointer, "{errors:?}");
        }
    });
}

#[test]
fn two_nodes_create_sinks_at_once_and_each_query_has_the_id_of_its_own_schema() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let [one, two] = [1, 2].map(|node| cluster.node(node));
        one.sql("CREATE STREAM s (a INT KEY, b STRING); INSERT INTO s VALUES (1, 'x')").await;
        tokio::join!(
            one.sql("CREATE STREAM one WITH (FORMAT='AVRO') AS SELECT a, b FROM s"),
            two.sql("CREATE STREAM two WITH (FORMAT='PROTOBUF') AS SELECT a, b AS c FROM s"),
        );
        assert_eq!(cluster.node(3).rows("SELECT * FROM one").await, [json!({"a": 1, "b": "x"})]);
        assert_eq!(cluster.node(3).rows("SELECT * FROM two").await, [json!({"a": 1, "c": "x"})]);
    });
}

#[test]
fn a_conflict_names_the_column_that_would_move_or_that_the_subject_lacks() {
    on_one_node(async |node| {
        let create = "CREATE OR REPLACE STREAM out WITH (VALUE_FORMAT='PROTOBUF') AS SELECT";
        node.sql(&format!("CREATE STREAM s (a INT, b INT); {create} a, b FROM s; {create} a, b, 1 AS c FROM s")).await;
        Orders::register(&node, "t", OrderForm::Avro).await;
        node.sql("CREATE STREAM t (k STRING, n BIGINT, more INT) WITH (VALUE_FORMAT='AVRO')").await;
        for (sql, part) in [
            (&*format!("{create} b, a, 1 AS c FROM s"), "the field a would get another number"),
            ("INSERT INTO t VALUES ('x', 1, 2)", "no field for the column more"),
        ] {
            let error = node.error(sql).await;
            assert_matches!(error.cause, QueryCause::Registry(RegistryError::Incompatible { .. }), "{error:?}");
            assert!(error.to_string().contains(part), "{error}");
        }
        assert_eq!(versions(&node, "out-value").len(), 2);
    });
}
