//! `levada table`.

use levada_iceberg::{Files, Table, TableError, read_rows};
use serde_json::{Value, json};

use crate::program::{Server, slowly};

/// Waits until a table has so many rows, and reads these columns from its files in a directory. `describe` gives the
/// topic.
pub(crate) fn table_rows(describe: impl Fn() -> Value, count: usize, columns: &[&str]) -> Value {
    slowly().block_until("the table has the rows", || describe()["table"]["rows"] == count);
    let topic = describe();
    let url = topic["table"]["metadata_location"].as_str().expect("a commit");
    let (location, path) = url.split_at(url.rfind("/metadata/").expect("a folder"));
    let folder = location.strip_prefix("file://").expect("a directory");
    let mut files = Files::new();
    let table = loop {
        match Table::open(location, &path[1..], &files, 0) {
            Err(TableError::Missing(paths)) => files.extend(paths.into_iter().map(|path| read(folder, path))),
            table => break table.expect("it is whole"),
        }
    };
    assert!(!table.needs_commit(None), "its files name another location");
    let files = table.data_files().into_iter().map(|path| read(folder, path));
    let mut rows: Vec<_> = files.flat_map(|(path, content)| read_rows(&path, content).expect("it is whole")).collect();
    rows.sort_by_key(|row| row["record_offset"].as_u64());
    rows.iter().map(|row| columns.iter().map(|name| row[*name].clone()).collect::<Value>()).collect()
}

fn read(folder: &str, path: String) -> (String, bytes::Bytes) {
    let content = std::fs::read(format!("{folder}/{path}")).expect(&path);
    (path, content.into())
}

fn properties(server: &Server, topic: &str) -> Value {
    let topic = server.levada(&["topic", "describe", topic, "--output", "json"]).json();
    assert_eq!(topic["config"]["iceberg.enable"], true);
    topic["config"]["iceberg.schema"]["properties"].clone()
}

#[test]
fn a_table_takes_its_columns_from_the_last_records_or_from_a_file() {
    let server = Server::new(&[]);
    server.levada(&["topic", "create", "t", "--partitions", "2"]).ok();
    assert!(server.levada(&["table", "enable", "t", "--infer"]).failed(1).contains("has no values"));
    server.pipe(&["produce", "t", "--partition", "1"], format!("{{\"old\":1}}\n{}", "{\"n\":1}\n".repeat(999))).ok();
    server.pipe(&["produce", "t", "--partition", "0"], "{\"text\":\"a\"}\n").ok();
    let expected = json!({ "n": { "type": "number" }, "text": { "type": "string" } });
    assert_eq!(server.levada(&["table", "infer", "t"]).json()["properties"], expected);
    let said = server.levada(&["table", "enable", "t", "--infer"]).ok();
    assert!(said.contains("topics.t") && said.contains("number"), "{said}");
    assert_eq!(properties(&server, "t"), expected);

    let from_input = ["table", "enable", "t", "--schema", "-"];
    let without_text = "\u{feff}{\"properties\":\r\n{\"n\": {\"type\": \"number\"}}}\r\n";
    let error = server.pipe(&from_input, without_text).failed(1);
    assert!(error.contains(r#"lacks columns of the table: "text";"#) && error.contains("--accept-loss"), "{error}");
    assert_eq!(properties(&server, "t"), expected);
    let printed = server.pipe(&[&from_input[..], &["--accept-loss"]].concat(), without_text);
    assert!(printed.err.contains(r#"lost these columns, with their values: "text""#), "{printed:?}");
    for (schema, expected) in [
        (r#"{"properties": {"n": {"type": "string"}}}"#, "has the type number in the table"),
        (r#"{"properties": {"n": {"type": "number"}, "_file": {}}}"#, "Spark could not read the table"),
        ("{“properties”: {}}", "quot"),
    ] {
        let error = server.pipe(&from_input, schema).failed(1);
        assert!(error.contains(expected), "{error}");
    }
    server.levada(&["table", "enable", "t"]).ok();
    assert_eq!(properties(&server, "t"), json!({ "n": { "type": "number" } }));
    server.levada(&["table", "enable", "t", "--infer", "--stream", "s"]).failed(2);
    let printed = server.levada(&["topic", "alter", "t", "--reset", "iceberg.schema"]);
    assert!(printed.err.contains(r#"lost these columns, with their values: "n""#), "{printed:?}");
}

#[test]
fn a_table_takes_its_columns_from_a_declared_stream() {
    let server = Server::new(&[]);
    let declare = "CREATE STREAM Orders (id STRING KEY, n INT, price DECIMAL(9, 2), exact DECIMAL(20, 2), paid TIMESTAMP, \
        tags ARRAY<STRING>) WITH (KAFKA_TOPIC='t', PARTITIONS=1); \
        CREATE STREAM csv (n INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='DELIMITED'); \
        CREATE STREAM bare WITH (KAFKA_TOPIC='t'); CREATE STREAM other (n INT);";
    server.pipe(&["sql"], declare).ok();
    for (stream, expected) in [
        ("none", "the topic t has: Orders, bare, csv"),
        ("csv", "format DELIMITED"),
        ("bare", "use --infer"),
        ("other", "reads the topic other, not t"),
    ] {
        let error = server.levada(&["table", "enable", "t", "--stream", stream]).failed(1);
        assert!(error.contains(expected), "{error}");
    }
    server.levada(&["table", "enable", "t", "--stream", "orders"]).ok();
    let expected = json!({
        "n": { "type": "integer" },
        "price": { "type": "number", "format": "decimal", "precision": 9, "scale": 2 },
        "exact": { "type": "number", "format": "decimal", "precision": 20, "scale": 2 },
        "paid": { "type": "string", "format": "date-time" },
        "tags": {},
    });
    assert_eq!(properties(&server, "t"), expected);
}

#[test]
fn the_table_of_a_stream_has_the_values_that_sql_reads() {
    let server = Server::new(&[]);
    server.levada(&["topic", "create", "shop.t", "--config", "iceberg.commit.ms=1"]).ok();
    let declare = "CREATE STREAM s (id BIGINT, amount DOUBLE, gift BOOLEAN, note STRING, paid TIMESTAMP) WITH (KAFKA_TOPIC='shop.t')";
    server.pipe(&["sql"], declare).ok();
    let values = [
        r#"{"id":"7","amount":"19.99","gift":"True","note":5.10,"paid":"1767225605000"}"#,
        r#"{"ID":1e3,"Amount":" -.5 ","gift":false,"note":{"a": [1]},"paid":"9999-12-31T23:59:59Z"}"#,
        r#"{"id":2.5,"amount":"7,5","gift":"yes","note":true,"paid":"01/02/2026"}"#,
        r#"{"Id":1,"ID":2,"amount":true,"gift":1,"note":"\ud83d","paid":1767225605}"#,
        r#"{"id":"","amount":[1],"gift":null,"note":"","paid":"2026-01-01 01:00:05+01"}"#,
    ];
    server.pipe(&["produce", "shop.t"], values.join("\n")).ok();
    let said = server.levada(&["table", "enable", "shop.t", "--stream", "s"]).ok();
    assert!(said.contains(r#"topics."shop.t" in DuckDB"#) && said.contains(r#"("topics", "shop.t")"#), "{said}");

    let columns = ["id", "amount", "gift", "note", "paid"];
    let query = "SELECT id, amount, gift, note, CAST(paid AS BIGINT) * 1000 AS paid FROM s";
    let in_sql = server.levada(&["sql", "--output=ndjson", query]).ok();
    let in_sql = in_sql.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    let in_sql: Value = in_sql.map(|row| json!(columns.map(|name| &row[name]))).collect();
    assert_eq!(in_sql[0], json!([7, 19.99, true, "5.10", 1_767_225_605_000_000_i64]));
    let in_table =
        table_rows(|| server.levada(&["topic", "describe", "shop.t", "--output=json"]).json(), values.len(), &columns);
    assert_eq!(in_table, in_sql);
}
