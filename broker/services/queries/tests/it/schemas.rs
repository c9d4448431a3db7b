//! Topics with schemas as sources: their columns, their keys, and the records that do not decode.

mod connect_types;
mod dry_runs;
mod sinks;

use std::assert_matches;
use std::time::Duration;

use bytes::Bytes;
use levada_engine::{Encoding, ProduceRecord, ProduceRequest, StartPosition};
use levada_harness::schemas::{AVRO_ORDER, OrderForm, Orders, avro_string, framed, register};
use levada_harness::{fetch, me, name, offsets, produce, record};
use levada_model::{Offset, Record, RecordPart, SchemaChoice, SchemaId, SchemaType, Subject};
use serde_json::{Value, json};

use crate::support::{Node, on_one_node, rows_of, warnings_of};

/// A record with these fields, each of which is a name and a type.
fn avro(fields: &[(&str, Value)]) -> String {
    let fields: Vec<_> = fields.iter().map(|(name, kind)| json!({"name": name, "type": kind})).collect();
    json!({"type": "record", "name": "R", "fields": fields}).to_string()
}

/// Encodes keys and values with these schemas, and stores them. An empty key is none, and an empty value is a
/// tombstone.
async fn encode(node: &Node, topic: &str, ids: [Option<SchemaId>; 2], records: &[(&str, &str)]) {
    let all = ids.map(|id| id.map(|id| SchemaChoice { id: Some(id), message: None }));
    let request = ProduceRequest {
        records: records.iter().map(|(key, value)| crate::support::record_at(key, value, 1)).collect(),
        encoding: Some(Encoding { all, ..Encoding::default() }.into()),
        ..ProduceRequest::default()
    };
    offsets(&node.produce(&me(), &name(topic), request).await.expect("the records fit"));
}

/// The records of the first partition, after the wait for the topic's writers.
async fn stored(node: &Node, topic: &str) -> Vec<Record> {
    node.processors.wait_for_writers(&[name(topic)], Duration::from_secs(120)).await.expect("the writers catch up");
    let fetched = fetch(node, topic, 0, StartPosition::Offset(Offset(0))).await.expect("a read");
    fetched.records().map(|stored| stored.expect("it is sound").record).collect()
}

/// The decoded text of one part of each record. A part without a frame fails the test.
async fn decoded(node: &Node, topic: &str, part: RecordPart) -> Vec<String> {
    let records = stored(node, topic).await;
    let mut decoder = node.processors.engine().schemas().decoder(&name(topic), Default::default()).expect("a subject");
    let texts = records.iter().filter_map(|record| record.part(part)).map(|bytes| {
        let mut text = Vec::new();
        decoder.decode(part, bytes, None, &mut text).expect("it decodes").expect("it has a frame");
        String::from_utf8(text).expect("it is text")
    });
    texts.collect()
}

fn versions(node: &Node, subject: &str) -> Vec<SchemaId> {
    let image = node.processors.engine().image();
    let subject = Subject::new(subject).expect("a subject");
    image.registry.subjects.get(&subject).iter().flat_map(|subject| subject.live_versions()).map(|(_, id)| id).collect()
}

async fn columns(node: &Node, source: &str) -> String {
    let rows = node.rows(&format!("DESCRIBE {source}")).await;
    let columns = rows.iter().map(|row| {
        let [name, sql_type] = ["name", "type"].map(|member| row[member].as_str().expect("a string"));
        format!("{name} {sql_type}{}", if row["key"] == true { " KEY" } else { "" })
    });
    columns.collect::<Vec<_>>().join(", ")
}

async fn look_up(node: &Node, topic: &str, key: &[u8]) -> Option<u64> {
    let fetched = node.queries.lookup(&me(), &name(topic), key, Duration::ZERO).await.expect("a look-up").record;
    fetched.map(|fetched| fetched.records().next().expect("a record").expect("it is sound").offset.0)
}

fn with_key(key: Bytes, value: &str) -> ProduceRecord {
    let mut new = record("", value);
    new.record.key = Some(key);
    new
}

#[test]
fn an_undeclared_topic_has_the_columns_of_its_latest_version_and_its_sinks_are_json() {
    on_one_node(async |node| {
        for (form, topic) in OrderForm::ALL.into_iter().zip(["a", "b", "c"]) {
            node.create_stream(topic, 1).await;
            let orders = Orders::register(&node, topic, form).await;
            produce(&node, topic, vec![orders.record("x", 7), orders.broken("y"), orders.record("x", 2)]).await;
            assert_eq!(columns(&node, topic).await, "k STRING, n BIGINT");
            let lines = node.sql(&format!("SELECT k, SUM(n) / 2 AS half FROM {topic} GROUP BY k")).await;
            assert_eq!(rows_of(&lines), [json!({"k": "x", "half": 4})], "{form:?}");
            assert_matches!(warnings_of(&lines)[..], [warning] if warning.contains("offset 1 of"), "{lines:?}");
            assert_eq!(lines.last().expect("an end")["skipped"], 1);

            node.sql(&format!("CREATE STREAM copy_{topic} AS SELECT * FROM {topic}")).await;
            let copies = stored(&node, &format!("copy_{topic}")).await;
            assert_eq!(copies[0].value.as_deref(), Some(&br#"{"k":"x","n":7}"#[..]));
            assert_eq!(stored(&node, &format!("{topic}.dead-letter")).await[0].value, orders.broken("y").record.value);
        }
    });
}

#[test]
fn a_declaration_copies_its_columns_once_and_a_topic_for_each_statement() {
    on_one_node(async |node| {
        let first = Orders::register(&node, "t", OrderForm::Avro).await;
        node.sql(
            "CREATE STREAM s WITH (KAFKA_TOPIC='t', VALUE_FORMAT='AVRO');
             CREATE TABLE keyed (K STRING PRIMARY KEY) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='avro')",
        )
        .await;
        let more = AVRO_ORDER.replace("]}", r#",{"name":"more","type":"int","default":3}]}"#);
        let second = register(&node, "t-value", SchemaType::Avro, &more).await;
        produce(&node, "t", vec![first.record("x", 1)]).await;
        encode(&node, "t", [None, Some(second)], &[("x", r#"{"k":"x","n":2}"#)]).await;
        assert_eq!(node.rows("SELECT * FROM s").await, [json!({"k": "x", "n": 1}), json!({"k": "x", "n": 2})]);
        assert_eq!(node.rows("SELECT more FROM t").await, [json!({"more": null}), json!({"more": 3})]);
        assert_eq!(node.rows("SELECT * FROM keyed").await, [json!({"K": "x", "n": 2})]);
        node.sql(&format!(
            "CREATE STREAM old WITH (KAFKA_TOPIC='t', VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID={})",
            first.id
        ))
        .await;
        assert_eq!(columns(&node, "old").await, "k STRING, n BIGINT");
        assert_eq!(node.rows("SHOW STREAMS").await[0]["value_format"], "AVRO");
        assert_eq!(versions(&node, "t-value"), [first.id, second]);
    });
}

#[test]
fn what_no_type_of_sql_holds_is_json_and_a_protobuf_message_can_be_named() {
    on_one_node(async |node| {
        let decimal = json!({"type": "bytes", "logicalType": "decimal", "precision": 29, "scale": 2});
        let fields = [("next", json!(["null", "R"])), ("mixed", json!(["int", "string"])), ("large", decimal)];
        register(&node, "odd-value", SchemaType::Avro, &avro(&fields)).await;
        register(&node, "bare-value", SchemaType::Avro, r#""long""#).await;
        let messages =
            r#"syntax = "proto3"; package shop; message A { int32 a = 1; } message B { repeated string b = 1; }"#;
        register(&node, "two-value", SchemaType::Protobuf, messages).await;
        node.sql(
            "CREATE STREAM odd WITH (VALUE_FORMAT='AVRO'); CREATE STREAM bare WITH (VALUE_FORMAT='AVRO');
             CREATE STREAM two WITH (VALUE_FORMAT='PROTOBUF', VALUE_SCHEMA_FULL_NAME='shop.B');
             INSERT INTO two VALUES (ARRAY['x']); INSERT INTO bare VALUES (5); INSERT INTO odd VALUES (NULL, 7, 1.5)",
        )
        .await;
        assert_eq!(columns(&node, "odd").await, "next JSON, mixed JSON, large JSON");
        assert_eq!(node.rows("SELECT mixed, large FROM odd").await, [json!({"mixed": 7, "large": 1.5})]);
        assert_eq!(node.rows("SELECT * FROM bare").await, [json!({"ROWVALUE": 5})]);
        assert_eq!(decoded(&node, "two", RecordPart::Value).await, [r#"{"b":["x"]}"#]);
        let unknown = "CREATE STREAM c WITH (KAFKA_TOPIC='two', VALUE_FORMAT='PROTOBUF', VALUE_SCHEMA_FULL_NAME='C')";
        assert!(node.error(unknown).await.to_string().contains("message"));
    });
}

#[test]
fn a_look_up_finds_a_decoded_key_of_any_version_also_when_its_subject_comes_later() {
    on_one_node(async |node| {
        node.create_table("t", 1).await;
        let keys = [1, 2].map(|id| framed(SchemaId(id), &avro_string("a")));
        produce(&node, "t", vec![with_key(keys[0].clone(), r#"{"n":1}"#), with_key(keys[1].clone(), r#"{"n":2}"#)])
            .await;
        assert_eq!([look_up(&node, "t", b"a").await, look_up(&node, "t", &keys[0]).await], [None, Some(0)]);
        register(&node, "t-key", SchemaType::Avro, r#""string""#).await;
        assert_eq!(look_up(&node, "t", b"a").await, Some(0));
        register(&node, "t-key", SchemaType::Avro, r#"{"type":"string","note":"A name"}"#).await;
        assert_eq!([look_up(&node, "t", b"a").await, look_up(&node, "t", &keys[0]).await], [Some(1); 2]);

        node.sql(
            "CREATE TABLE named (id STRING PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='t', KEY_FORMAT='AVRO');
             CREATE TABLE raw (id BYTES PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='t', KEY_FORMAT='KAFKA');
             INSERT INTO named VALUES ('null', 3)",
        )
        .await;
        for sql in ["SELECT n FROM named WHERE id = 'a'", "SELECT n FROM t WHERE ROWKEY = 'a'"] {
            let lines = node.sql(sql).await;
            assert_eq!((rows_of(&lines), &lines.last().expect("an end")["read"]), (vec![json!({"n": 2})], &json!(1)));
        }
        assert_eq!(node.rows("SELECT COUNT(*) AS n FROM raw").await, [json!({"n": 3})]);
        node.sql("DELETE FROM t WHERE ROWKEY = 'a'").await;
        assert_eq!(node.rows("SELECT * FROM named").await, [json!({"id": "null", "n": 3})]);
        assert_eq!(decoded(&node, "t", RecordPart::Key).await, ["a", "a", "null", "a", "a"]);
    });
}

#[test]
fn the_fields_of_a_key_are_key_columns_in_joins_and_in_sinks() {
    on_one_node(async |node| {
        let key = register(&node, "users-key", SchemaType::Avro, &avro(&[("id", json!("int"))])).await;
        let value = avro(&[("id", json!("int")), ("city", json!("string"))]);
        let ids = [Some(key), Some(register(&node, "users-value", SchemaType::Avro, &value).await)];
        node.sql(
            "CREATE TABLE users WITH (FORMAT='AVRO'); CREATE STREAM visits (who INT);
             CREATE TABLE renamed WITH (FORMAT='JSON') AS SELECT id AS who, city FROM users WHERE city <> 'Faro';
             CREATE TABLE same AS SELECT * FROM users;
             CREATE TABLE cities AS SELECT city, COUNT(*) AS n FROM users GROUP BY city",
        )
        .await;
        assert_eq!(columns(&node, "users").await, "id INT KEY, city STRING");
        let rows = [(r#"{"id":1}"#, r#"{"id":1,"city":"Faro"}"#), (r#"{"id":2}"#, r#"{"id":2,"city":"Braga"}"#)];
        encode(&node, "users", ids, &rows).await;
        node.sql(
            "INSERT INTO users VALUES (3, 'Braga'); DELETE FROM users WHERE id = 2; INSERT INTO visits VALUES (3)",
        )
        .await;
        assert_eq!(look_up(&node, "users", br#"{"id":3}"#).await, Some(2));
        assert_eq!(look_up(&node, "users", br#"{"id": 3}"#).await, Some(2));
        assert_eq!(node.rows("SELECT city FROM users WHERE id = 1").await, [json!({"city": "Faro"})]);
        assert_eq!(node.rows("SELECT * FROM renamed").await, [json!({"who": 3, "city": "Braga"})]);
        assert_eq!(node.rows("SELECT city FROM same WHERE id = 3").await, [json!({"city": "Braga"})]);
        assert_eq!(decoded(&node, "same", RecordPart::Key).await, ["1", "2", "3", "2"]);
        assert_eq!(node.rows("SELECT n FROM cities WHERE city = 'Braga'").await, [json!({"n": 1})]);
        assert_eq!(node.rows("SELECT city FROM visits JOIN users ON who = id").await, [json!({"city": "Braga"})]);
    });
}

#[test]
fn a_compacted_topic_with_a_subject_is_copied_with_its_keys() {
    on_one_node(async |node| {
        node.create_table("t", 1).await;
        let orders = Orders::register(&node, "t", OrderForm::Protobuf).await;
        produce(&node, "t", vec![orders.record("x", 1), orders.record("x", 2)]).await;
        assert_eq!(node.rows("SELECT * FROM t").await, [json!({"k": "x", "n": 2})]);
        node.sql("CREATE TABLE copy AS SELECT * FROM t").await;
        assert_eq!(node.rows("SELECT n FROM copy WHERE ROWKEY = 'x'").await, [json!({"n": 2})]);
    });
}

#[test]
fn the_format_kafka_reads_stored_bytes_and_a_frame_without_a_subject_is_reported() {
    on_one_node(async |node| {
        let orders = Orders::register(&node, "t", OrderForm::Avro).await;
        node.sql("CREATE STREAM t (bytes BYTES) WITH (VALUE_FORMAT='KAFKA'); CREATE STREAM other (n INT)").await;
        for topic in ["t", "other"] {
            produce(&node, topic, vec![orders.record("x", 1)]).await;
        }
        assert_eq!(node.rows("SELECT * FROM t").await, [json!({"bytes": "AAAAAAECeAI="})]);
        let lines = node.sql("SELECT * FROM other").await;
        assert!(warnings_of(&lines)[0].contains("a schema that its topic does not decode"), "{lines:?}");
    });
}

#[test]
fn a_statement_warns_of_a_used_column_that_another_version_has_under_another_name_or_type() {
    on_one_node(async |node| {
        node.create_stream("t", 1).await;
        for fields in ["int32 amt = 1; string note = 2;", "int32 amount = 1; bytes note = 2;"] {
            register(
                &node,
                "t-value",
                SchemaType::Protobuf,
                &format!(r#"syntax = "proto3"; message M {{ {fields} }}"#),
            )
            .await;
        }
        let renamed = "version 1 of t-value has amt and no amount";
        for (sql, expected) in [
            ("SELECT SUM(amount) FROM t", &[renamed][..]),
            ("CREATE STREAM notes AS SELECT note FROM t", &["gives STRING for note, which is BYTES"]),
            ("CREATE STREAM s WITH (KAFKA_TOPIC='t', VALUE_FORMAT='PROTOBUF')", &[renamed, "for note"]),
            ("SELECT COUNT(*) FROM s", &[]),
            ("CREATE STREAM two (amt INT, amount INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='PROTOBUF')", &[]),
            ("SELECT COALESCE(amount, amt) FROM two", &[]),
            ("SELECT amt FROM two", &["version 2 of t-value has amount and no amt"]),
        ] {
            let lines = node.sql(sql).await;
            let warnings = warnings_of(&lines);
            let has_all = warnings.iter().zip(expected).all(|(warning, part)| warning.contains(part));
            assert!(has_all && warnings.len() == expected.len(), "{sql}: {warnings:?}");
        }
    });
}

#[test]
fn a_renamed_field_is_found_although_its_column_has_a_narrower_type() {
    on_one_node(async |node| {
        node.create_stream("t", 1).await;
        let version = async |field: &str| {
            let fields = json!([{"name": field, "type": ["null", "long"], "default": null}]);
            let schema = json!({"type": "record", "name": "R", "fields": fields}).to_string();
            [None, Some(register(&node, "t-value", SchemaType::Avro, &schema).await)]
        };
        version("km").await;
        node.sql("CREATE STREAM t (km INT); CREATE TABLE total AS SELECT SUM(km) AS km FROM t").await;
        encode(&node, "t", version("distance").await, &[("", r#"{"distance":2}"#)]).await;
        for source in ["t", "total"] {
            let text = warnings_of(&node.sql(&format!("SELECT km FROM {source}")).await).concat();
            assert!(text.contains("has distance"), "{source}: {text}");
        }
    });
}

#[test]
fn a_stored_result_counts_the_records_whose_version_has_renamed_its_field() {
    on_one_node(async |node| {
        node.create_stream("t", 1).await;
        let version = async |field: &str| {
            let fields = json!([{"name": field, "type": ["null", "int"], "default": null}]);
            let schema = json!({"type": "record", "name": "R", "fields": fields}).to_string();
            [None, Some(register(&node, "t-value", SchemaType::Avro, &schema).await)]
        };
        let old = version("km").await;
        node.sql(
            "CREATE STREAM t (km INT, distance INT);
             CREATE TABLE total AS SELECT SUM(km) AS km FROM t;
             CREATE TABLE both_names AS SELECT SUM(COALESCE(km, distance)) AS km FROM t;
             CREATE MATERIALIZED VIEW shown AS SELECT SUM(km) AS km FROM t",
        )
        .await;
        let new = version("distance").await;
        encode(&node, "t", old, &[("", r#"{"km":1}"#)]).await;
        assert_eq!(warnings_of(&node.sql("SELECT * FROM total").await), [""; 0], "no record has the new version");
        encode(&node, "t", new, &[("", r#"{"distance":2}"#), ("", r#"{"distance":4}"#)]).await;
        for result in ["total", "shown"] {
            let text = warnings_of(&node.sql(&format!("SELECT * FROM {result}")).await).concat();
            assert!(
                text.contains("2 records with a schema that has no field km") && text.contains("has distance"),
                "{text}"
            );
        }
        let lines = node.sql("SELECT km FROM both_names").await;
        assert_eq!((rows_of(&lines), warnings_of(&lines).len()), (vec![json!({"km": 7})], 0));

        let fields = ["distance", "stops"].map(|name| json!({"name": name, "type": ["null", "int"], "default": null}));
        let schema = json!({"type": "record", "name": "R", "fields": fields}).to_string();
        let wider = [None, Some(register(&node, "t-value", SchemaType::Avro, &schema).await)];
        encode(&node, "t", wider, &[("", r#"{"distance":8,"stops":1}"#)]).await;
        let lines = node.sql("SELECT km FROM both_names").await;
        assert_eq!((rows_of(&lines), warnings_of(&lines).len()), (vec![json!({"km": 15})], 0));
    });
}

#[test]
fn a_query_warns_if_the_records_have_another_message_than_the_first_one() {
    on_one_node(async |node| {
        let messages = r#"syntax = "proto3"; message Addr { string city = 1; } message Order { int32 n = 1; }"#;
        register(&node, "t-value", SchemaType::Protobuf, messages).await;
        let declare = "CREATE STREAM s WITH (KAFKA_TOPIC='t', VALUE_FORMAT='PROTOBUF', VALUE_SCHEMA_FULL_NAME='Order')";
        node.sql(&format!("{declare}; INSERT INTO s VALUES (1)")).await;
        let lines = node.sql("SELECT * FROM t").await;
        assert_matches!(warnings_of(&lines)[..], [warning] if warning.contains("VALUE_SCHEMA_FULL_NAME='Order'"),
            "{lines:?}");
        assert_eq!(warnings_of(&node.sql("SELECT * FROM s").await), [""; 0]);
    });
}

#[test]
fn a_live_query_gets_the_column_of_a_new_schema() {
    on_one_node(async |node| {
        node.create_stream("s", 1).await;
        let first = register(&node, "s-value", SchemaType::Avro, &avro(&[("a", json!("int"))])).await;
        encode(&node, "s", [None, Some(first)], &[("", r#"{"a":1}"#)]).await;
        let mut live = node.subscribe(&me(), crate::support::sql_request("LIVE SELECT * FROM s")).await;
        assert_eq!(rows_of(&live.lines_within(500).await), [json!({"a": 1})]);

        let fields = json!([{"name": "a", "type": "int"}, {"name": "b", "type": ["null", "int"], "default": null}]);
        let wider = json!({"type": "record", "name": "R", "fields": fields});
        register(&node, "s-value", SchemaType::Avro, &wider.to_string()).await;
        assert_eq!(rows_of(&live.lines_within(500).await), [json!({"a": 1, "b": null})]);
    });
}
