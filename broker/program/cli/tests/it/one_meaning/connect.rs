//! The logical types of Kafka Connect and Debezium in each format, and other values that only a schema can have.

use serde_json::{Value, json};

use super::round_trips::{store, stored};
use super::{register, table_row};
use crate::program::Server;

const DATE: &str = "io.debezium.time.Date";
const MICROS: &str = "io.debezium.time.MicroTimestamp";
const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";
const VARIABLE: &str = "io.debezium.data.VariableScaleDecimal";
const MEANINGS: &str = "YEAR(ROW->day), CAST(CAST(ROW->ts AS TIMESTAMP) AS STRING), CAST(ROW->n AS DOUBLE), CAST(ROW->total AS DECIMAL(6,2))";

fn row() -> Value {
    json!({ "day": 20_484, "ts": 1_709_168_523_123_456_i64, "n": { "scale": 5, "value": "BMsv" }, "total": "CAI=" })
}

fn avro_row() -> Value {
    json!({ "type": "record", "name": "Value", "fields": [
        { "name": "day", "type": ["null", { "type": "int", "connect.name": DATE }] },
        { "name": "ts", "type": { "type": "long", "connect.name": MICROS } },
        { "name": "n", "type": { "type": "record", "name": VARIABLE, "connect.name": VARIABLE, "fields": [
            { "name": "scale", "type": "int" }, { "name": "value", "type": "bytes" }] } },
        { "name": "total", "type": { "type": "bytes", "connect.name": DECIMAL, "connect.parameters": { "scale": "2" } } },
    ]})
}

fn avro_change() -> String {
    json!({ "type": "record", "name": "Envelope", "fields": [{ "name": "after", "type": ["null", avro_row()] }] })
        .to_string()
}

#[test]
fn a_change_of_debezium_has_one_meaning_in_each_format() {
    let server = Server::new(&[]);
    let bytes = json!({ "type": "string", "connect.type": "bytes" });
    let json_schema = json!({ "properties": { "after": { "oneOf": [{ "type": "null" }, { "type": "object", "properties": {
        "day": { "oneOf": [{ "type": "null" }, { "type": "integer", "title": DATE, "connect.type": "int32" }] },
        "ts": { "type": "integer", "title": MICROS },
        "n": { "type": "object", "title": VARIABLE, "properties": { "scale": { "type": "integer" }, "value": bytes } },
        "total": { "type": "string", "title": DECIMAL, "connect.type": "bytes", "connect.parameters": { "scale": "2" } },
    }}]}}});
    for (topic, kind, format, schema) in
        [("a", "avro", "AVRO", avro_change()), ("j", "json", "JSON_SR", json_schema.to_string())]
    {
        let id = register(&server, topic, kind, &schema);
        server.pipe(&["produce", topic], json!({ "after": row() }).to_string()).ok();
        let query = format!(
            "{} FROM {topic} WHERE after->ts < TIMESTAMP '2025-01-01 00:00:00'",
            MEANINGS.replace("ROW", "after")
        );
        let printed = server.levada(&["sql", "--output=csv", &format!("SELECT {query}")]);
        assert!(printed.err.contains("below a millisecond are cut off"), "{printed:?}");
        assert_eq!(printed.ok().lines().nth(1), Some("2026,2024-02-29T01:02:03.123,3.14159,20.50"), "{format}");

        let copy = format!(
            "CREATE STREAM {topic}2 WITH (VALUE_FORMAT='{format}', VALUE_SCHEMA_ID={id}) AS SELECT * FROM {topic}"
        );
        server.levada(&["sql", &copy]).ok();
        let copied = format!("ROWVALUE FROM {topic}2");
        assert_eq!(server.select(&copied), server.select(&format!("ROWVALUE FROM {topic}")), "{format}");
        assert_eq!(
            server.levada(&["consume", &format!("{topic}2"), "--output=ndjson"]).json()["value"]["after"],
            row()
        );

        let declared = format!(
            "CREATE STREAM {topic}3 (after STRUCT<ts BIGINT>) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='{format}')"
        );
        server.levada(&["sql", &declared]).ok();
        assert_eq!(server.select(&format!("after->ts FROM {topic}3")), ["1709168523123456"], "{format}");
    }

    let fields = json!([
        { "field": "day", "name": DATE }, { "field": "ts", "name": MICROS }, { "field": "n", "name": VARIABLE },
        { "field": "total", "name": DECIMAL, "parameters": { "scale": "2" } }]);
    server.pipe(&["produce", "plain"], json!({ "schema": { "fields": fields }, "payload": row() }).to_string()).ok();
    let query = format!("{} FROM plain", MEANINGS.replace("ROW", "payload"));
    assert_eq!(server.select(&query), ["2026,2024-02-29T01:02:03.123,3.14159,20.50"]);

    let proto = "syntax = 'proto3'; import 'google/type/date.proto';
        message Value { message VariableScaleDecimal { int32 scale = 1; bytes value = 2; } VariableScaleDecimal n = 1; google.type.Date day = 2; }";
    register(&server, "p", "protobuf", proto);
    server.pipe(&["produce", "p"], r#"{"n":3.14159,"day":{"year":2026,"month":1,"day":31}}"#).ok();
    server.levada(&["sql", "CREATE STREAM p2 (day DATE) WITH (KAFKA_TOPIC='p', VALUE_FORMAT='PROTOBUF')"]).ok();
    assert_eq!(server.select("CAST(n AS DOUBLE), day->month FROM p"), ["3.14159,1"]);
    assert_eq!(server.select("YEAR(day) FROM p2"), ["2026"]);
}

#[test]
fn a_copy_of_a_table_and_a_join_keep_the_microseconds() {
    let server = Server::new(&[]);
    let id = register(&server, "t", "avro", &avro_change());
    let record = json!({ "key": "k", "value": { "after": row() } });
    server.pipe(&["produce", "t", "--format", "records"], record.to_string()).ok();
    let statements = format!(
        "CREATE TABLE t (id STRING PRIMARY KEY) WITH (VALUE_FORMAT='AVRO');
         CREATE TABLE copy WITH (VALUE_SCHEMA_ID={id}) AS SELECT * FROM t WHERE YEAR(after->ts) = 2024"
    );
    server.levada(&["sql", &statements]).ok();
    assert_eq!(stored(&server, "copy", 1), stored(&server, "t", 1));
    let statements = format!(
        "CREATE STREAM s (id STRING KEY) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='AVRO');
         CREATE STREAM joined WITH (VALUE_FORMAT='AVRO', VALUE_SCHEMA_ID={id}) AS
           SELECT a.id AS id, b.after AS after FROM s a JOIN s b WITHIN 1 HOUR ON a.id = b.id WHERE YEAR(b.after->ts) = 2024"
    );
    server.levada(&["sql", &statements]).ok();
    assert_eq!(stored(&server, "joined", 1), stored(&server, "t", 1));
}

#[test]
fn a_part_beyond_its_type_costs_a_column_nothing_else() {
    let server = Server::new(&[]);
    let inner = json!({ "type": "record", "name": "P", "fields": [
        { "name": "a", "type": "double" }, { "name": "b", "type": "double" }, { "name": "j", "type": ["int", "string"] },
        { "name": "day", "type": { "type": "int", "connect.name": DATE } }] });
    register(
        &server,
        "t",
        "avro",
        &json!({ "type": "record", "name": "R", "fields": [{ "name": "p", "type": inner }] }).to_string(),
    );
    for a in [json!(1.5), json!("NaN")] {
        server.pipe(&["produce", "t"], json!({ "p": { "a": a, "b": 2.5, "j": 1, "day": 1 } }).to_string()).ok();
    }
    server.levada(&["sql", "CREATE STREAM o WITH (VALUE_FORMAT='AVRO') AS SELECT * FROM t WHERE p->b > 1"]).ok();
    assert_eq!(stored(&server, "o", 2).len(), 2);
    assert!(server.levada(&["consume", "o", "--output=ndjson"]).ok().contains(r#"{"a":"NaN","b":2.5,"j":"1""#));

    // Debezium's infinity.
    server.pipe(&["produce", "t"], r#"{"p":{"a":0,"b":1,"j":1,"day":-2147472692}}"#).ok();
    let printed = server.levada(&[
        "sql",
        "SELECT SUM(p->b) AS b, COUNT(p->a) AS a, COUNT(p->day) AS d FROM t",
        "--output=ndjson",
    ]);
    assert!(printed.err.contains(r#"the value is "NaN""#), "{printed:?}");
    assert_eq!(printed.json(), json!({ "b": 6.0, "a": 2, "d": 2 }));
}

#[test]
fn a_table_has_dates_and_nan_and_the_meanings_of_connect() {
    let server = Server::new(&[]);
    let mut schema = avro_row();
    let more = [
        json!({ "name": "born", "type": { "type": "int", "logicalType": "date" } }),
        json!({ "name": "x", "type": "double" }),
    ];
    schema["fields"].as_array_mut().expect("a list").extend(more);
    let settings =
        ["schema.required=value", "iceberg.enable=true", "iceberg.commit.ms=1000", "iceberg.columns=subject"];
    let settings = settings.map(|setting| format!("--config={setting}"));
    server.levada(&[&["topic", "create", "t"][..], &settings.each_ref().map(String::as_str)].concat()).ok();
    server.pipe(&["schema", "register", "t-value", "--type", "avro", "-"], schema.to_string()).ok();
    let mut value = row();
    value["born"] = "1969-12-31".into();
    value["x"] = "NaN".into();
    server.pipe(&["produce", "t"], value.to_string()).ok();
    let row = table_row(&server, "t");
    let cells = ["day", "ts", "n", "total", "born", "x", "record_error"].map(|column| &row[column]);
    assert_eq!(json!(cells).to_string(), r#"[20484,1709168523123456,3.14159,"20.50",-1,"NaN",null]"#);
}

#[test]
fn bytes_have_no_length_unless_the_topic_has_the_legacy_format() {
    let server = Server::new(&[]);
    for (topic, payload) in [("confluent", &b"\x04hi"[..]), ("legacy", b"\x06\x04hi")] {
        let setting = format!("--config=wire.format={topic}");
        server.levada(&["topic", "create", topic, "--partitions=1", "--config=schema.required=value", &setting]).ok();
        server.pipe(&["schema", "register", &format!("{topic}-value"), "--type", "avro", "-"], r#""bytes""#).ok();
        let framed = [&b"\0\0\0\0\x01"[..], payload].concat();
        store(&server, topic, std::slice::from_ref(&framed));
        server.pipe(&["produce", topic], r#""BGhp""#).ok();
        assert_eq!(stored(&server, topic, 2), [framed.clone(), framed]);
        assert_eq!(server.select(&format!("ROWVALUE FROM {topic}")), ["BGhp", "BGhp"]);
    }
    for (from, to, payload) in [("confluent", "legacy", &b"\x06\x04hi"[..]), ("legacy", "confluent", b"\x04hi")] {
        let sink = format!("to_{to}");
        server
            .levada(&["topic", "create", &sink, "--config=schema.decode=any", &format!("--config=wire.format={to}")])
            .ok();
        let document = json!({ "sources": [{ "topic": from }], "sink": { "topic": sink } });
        server.pipe(&["processor", "put", &sink, "-"], document.to_string()).ok();
        assert_eq!(&stored(&server, &sink, 2)[0][5..], payload);
    }
}
