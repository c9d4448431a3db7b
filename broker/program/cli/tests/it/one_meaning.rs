//! One table of inputs goes through every door that reads values: produce, processors, SQL, Iceberg tables and the
//! encoders of schemas. Each door gives the same value, or the same message. The module `doors` finds each door that
//! has no row.

mod connect;
mod doors;
mod round_trips;

use std::path::Path;

use levada_client::NewRecord;
use levada_input_formats::{Door, Format, Options, Reader};
use levada_model::Timestamp;
use serde_json::{Value, json};

use self::Kind::{Date, Number, Time};
use self::Meaning::{Invalid, Is, Null, OtherUnit};
use crate::program::{Server, slowly};

/// 2026-01-01T00:00:05Z
const TIME: f64 = 1_767_225_605_000.0;
/// The day of [`TIME`], counted from 1970.
const DAY: f64 = 20_454.0;

/// The JSON of each value, and what it means.
const INPUTS: &[(Kind, &str, Meaning)] = &[
    (Time, "1767225605000", Is(TIME)),
    (Time, r#"" 1767225605000""#, Is(TIME)),
    (Time, "1.767225605e12", Is(TIME)),
    (Time, r#""2026-01-01T01:00:05+01:00""#, Is(TIME)),
    (Time, r#""2025-12-31 19:00:05 -0500""#, Is(TIME)),
    (Time, r#""2026-01-01T00:00:05.0009""#, Is(TIME)),
    (Time, r#""12\/31\/2025 11:59 PM""#, Is(TIME - 65_000.0)),
    (Time, r#""0001-01-01T00:00:00Z""#, Is(-62_135_596_800_000.0)),
    (Time, r#""1969-12-31T23:59:58.9995Z""#, Is(-1_001.0)),
    (Time, r#""9999-12-31""#, Is(253_402_214_400_000.0)),
    (Time, r#""9999-12-31T23:59:59.9999999Z""#, Is(253_402_300_799_999.0)),
    (Time, "1767225605", OtherUnit("seconds")),
    (Time, r#""1767225605.0""#, OtherUnit("seconds")),
    (Time, "1767225605000000", OtherUnit("microseconds")),
    (Time, "1767225605000000000", OtherUnit("nanoseconds")),
    (Time, r#""01/02/2026""#, Invalid("the order of day and month is not known")),
    (Time, r#""2026-01-01 00:00 CST""#, Invalid("the time zone is not known")),
    (Time, r#""9999-12-31T23:00:00-05:00""#, Invalid("9999")),
    (Date, "20454", Is(DAY)),
    (Date, r#""2026-01-01""#, Is(DAY)),
    (Date, "1767225605", OtherUnit("seconds")),
    (Number, "19.50", Is(19.5)),
    (Number, r#""19.5""#, Is(19.5)),
    (Number, r#""\t+007 ""#, Is(7.0)),
    (Number, r#"".5""#, Is(0.5)),
    (Number, r#""1E3""#, Is(1_000.0)),
    (Number, "null", Null),
    (Number, r#""1,5""#, Invalid("number")),
    (Number, r#""NaN""#, Invalid("number")),
    (Number, "true", Invalid("number")),
];

const SQL: &str = "runtime/sql/src/rows/run.rs";
const ENCODER: &str = "broker/base/converter/src/time.rs";

/// Each has its file, and reads the only record of a topic, which has the input as `v` and as `nested.v`. None if the
/// door has no values of its kind.
const DOORS: &[(&str, &str, ReadInput)] = &[
    ("a pointer of produce", "broker/base/input-formats/src/pointer.rs", produce),
    ("a processor", "broker/services/processors/src/steps/scan.rs", processor),
    ("a declared column", SQL, |input| Some(sql(input, "SELECT v FROM declared_{topic}"))),
    ("a declared nested field", SQL, |input| Some(sql(input, "SELECT nested->v AS v FROM declared_{topic}"))),
    ("a cast", "runtime/sql/src/conversion.rs", |input| {
        Some(sql(input, "SELECT CAST(nested->v AS {type}) AS v FROM {topic}"))
    }),
    ("a cast of an integer", "runtime/sql/src/time_units.rs", |input| {
        let is_integer = input.kind != Number && input.json.parse::<i64>().is_ok();
        is_integer.then(|| sql(input, "SELECT CAST(CAST(v AS BIGINT) AS {type}) AS v FROM {topic}"))
    }),
    ("an Iceberg table", "broker/storage/iceberg/src/conversion.rs", table),
    ("a timestamp of Avro", ENCODER, |input| encoder(input, Time, "avro_times", "milliseconds")),
    ("a date of Avro", ENCODER, |input| encoder(input, Date, "avro_dates", "days")),
    ("a date of Debezium", ENCODER, |input| encoder(input, Date, "debezium_dates", "days")),
    ("a timestamp of Debezium", ENCODER, |input| encoder(input, Time, "debezium_times", "milliseconds")),
    ("a timestamp of Protobuf", "broker/base/converter/src/protobuf/encoder.rs", |input| {
        encoder(input, Time, "protobuf_times", "seconds")
    }),
];

/// Topics with the type and the text of their schemas.
const SCHEMAS: &[(&str, &str, &str)] = &[
    (
        "avro_times",
        "avro",
        r#"{"type":"record","name":"R","fields":[{"name":"v","type":["null",{"type":"long","logicalType":"timestamp-millis"}]}]}"#,
    ),
    (
        "avro_dates",
        "avro",
        r#"{"type":"record","name":"R","fields":[{"name":"v","type":{"type":"int","logicalType":"date"}}]}"#,
    ),
    (
        "protobuf_times",
        "protobuf",
        "syntax = 'proto3'; import 'google/protobuf/timestamp.proto'; message R { google.protobuf.Timestamp v = 1; }",
    ),
    (
        "debezium_dates",
        "avro",
        r#"{"type":"record","name":"R","fields":[{"name":"v","type":{"type":"int","connect.name":"io.debezium.time.Date"}}]}"#,
    ),
    ("debezium_times", "json", r#"{"properties":{"v":{"type":"integer","title":"io.debezium.time.Timestamp"}}}"#),
];

type ReadInput = fn(&Input<'_>) -> Option<Reading>;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Time,
    Date,
    Number,
}

#[derive(Clone, Copy, Debug)]
enum Meaning {
    /// This number, or so many milliseconds or days since 1970, without a message.
    Is(f64),
    /// No value. Only an aggregate that finds no number at all has a message.
    Null,
    /// [`TIME`] in this unit. A door reads it so, or says that it looks so.
    OtherUnit(&'static str),
    /// No value, and a message with these words.
    Invalid(&'static str),
}

struct Input<'a> {
    server: &'a Server,
    topic: String,
    kind: Kind,
    json: &'a str,
    meaning: Meaning,
    record: String,
}

/// What a door has made of an input.
#[derive(Debug)]
struct Reading {
    value: Option<f64>,
    message: String,
}

#[test]
fn each_door_gives_the_same_value_or_the_same_message() {
    let server = Server::new(&[]);
    let inputs: Vec<_> = INPUTS
        .iter()
        .enumerate()
        .map(|(index, (kind, json, meaning))| {
            // With a byte order mark, as a file from Windows has it.
            let record = format!("\u{feff}{{\"v\":{json},\"nested\":{{\"v\":{json}}}}}");
            Input { server: &server, topic: format!("t{index}"), kind: *kind, json, meaning: *meaning, record }
        })
        .collect();
    inputs.iter().for_each(store);
    server.levada(&["topic", "create", "out"]).ok();
    for (topic, kind, schema) in SCHEMAS {
        register(&server, topic, kind, schema);
    }
    let mut wrong = Vec::new();
    for (input, (_, json, meaning)) in inputs.iter().zip(INPUTS) {
        for (door, _, read) in DOORS {
            let Some(Reading { value, message }) = read(input) else { continue };
            let is_right = match *meaning {
                // A record's timestamp cannot be before 1970. The error shows the time that was read.
                Is(ms) if message.contains("before 1970") => message.contains(&Timestamp(ms as i64).to_iso()),
                Is(number) => value == Some(number) && message.is_empty(),
                Null => value.is_none() && (message.is_empty() || message.contains("it has null there")),
                OtherUnit(unit) => value == Some(TIME) || message.contains(&format!("looks like {unit}")),
                Invalid(words) => value.is_none() && message.contains(words),
            };
            if !is_right {
                wrong.push(format!("{json} at {door}: expected {meaning:?}, got {value:?} and {message:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_day_of_a_spreadsheet_is_not_encoded_as_a_time() {
    let server = Server::new(&[]);
    for (topic, kind, schema) in SCHEMAS {
        register(&server, topic, kind, schema);
        let error = server.pipe(&["produce", topic, "--format", "csv"], "v\n46053\n").failed(1);
        assert!(error.contains("but looks like a day of a spreadsheet"), "{topic}: {error}");
    }
}

#[test]
fn a_position_in_seconds_gets_a_warning() {
    let printed = Server::new(&[]).levada(&["consume", "missing", "--from", "time:1767225605"]);
    assert!(printed.err.contains("but looks like seconds"), "{printed:?}");
}

#[test]
fn each_other_place_in_sql_doubts_a_time_in_seconds() {
    let server = Server::new(&[]);
    server.levada(&["topic", "create", "t"]).ok();
    server.store("t", &[NewRecord::text(r#"{"v":1767225605}"#).with_key("1767225605")]);
    let declarations = "CREATE STREAM s (v BIGINT) WITH (KAFKA_TOPIC='t', TIMESTAMP='v');
                        CREATE STREAM keyed (k TIMESTAMP KEY, v BIGINT) WITH (KAFKA_TOPIC='t');
                        CREATE STREAM written (v TIMESTAMP)";
    server.levada(&["sql", declarations]).ok();
    for statement in [
        "SELECT ROWTIME FROM s",
        "SELECT k FROM keyed",
        "SELECT v FROM t WHERE ROWTIME > 1767225605",
        "SELECT COUNT(*) OVER (ORDER BY v RANGE BETWEEN INTERVAL '1 hour' PRECEDING AND CURRENT ROW) FROM t",
        "INSERT INTO written (v) VALUES (FROM_UNIXTIME(1767225605))",
        "INSERT INTO written (ROWTIME, v) VALUES (1767225605, NULL)",
    ] {
        let printed = server.levada(&["sql", statement]);
        assert!(printed.err.contains("but looks like seconds"), "{statement}: {printed:?}");
    }
}

#[test]
fn a_row_of_csv_is_the_same_in_a_file_and_in_a_record() {
    let server = Server::new(&[]);
    for (index, (row, expected)) in [
        ("NULL,\\N", Ok(json!({ "text": null, "n": null }))),
        (r#""NULL","#, Ok(json!({ "text": "NULL", "n": null }))),
        (r#""a, ""b""" ,"19.5""#, Ok(json!({ "text": "a, \"b\"", "n": 19.5 }))),
        (r#"5" disk,-0.5"#, Ok(json!({ "text": "5\" disk", "n": -0.5 }))),
        (r#""Big" pipe,1"#, Err("field 1 has text after its closing quote")),
    ]
    .into_iter()
    .enumerate()
    {
        let file = server.pipe(&["produce", &format!("file{index}"), "--format", "csv"], format!("text,n\n{row}\n"));
        server.pipe(&["produce", &format!("rows{index}"), "--format", "text"], row).ok();
        let query = format!(
            "CREATE STREAM rows{index} (text STRING, n DOUBLE) WITH (VALUE_FORMAT='DELIMITED');
             CREATE STREAM copy{index} WITH (ON_ERROR='skip') AS SELECT * FROM rows{index}"
        );
        server.levada(&["sql", &query]).ok();
        for source in [format!("file{index}"), format!("rows{index}"), format!("copy{index}")] {
            let query = format!("SELECT text, n FROM {source}");
            let read = server.levada(&["sql", &query, "--output=ndjson", "--wait-ms=60000"]);
            match &expected {
                Ok(values) => assert_eq!(&read.json(), values, "{row} in {source}"),
                Err(words) if source.starts_with("rows") => assert!(read.err.contains(words), "{read:?}"),
                Err(words) => assert!(file.err.contains(words) && read.out.is_empty(), "{file:?} {read:?}"),
            }
        }
    }
}

#[test]
fn a_timestamp_in_seconds_is_stored_with_a_note() {
    let server = Server::new(&[]);
    for (timestamp, has_note) in [(1_767_225_605_u64, true), (1_767_225_605_000, false)] {
        let record = json!({ "value": 1, "timestamp": timestamp });
        let stored = server.pipe(&["produce", "t", "--format", "records"], record.to_string());
        assert_eq!((stored.code, stored.err.contains("but looks like seconds")), (Some(0), has_note), "{stored:?}");
    }
}

/// Creates the topic with its record, its declaration and its table.
fn store(input: &Input<'_>) {
    let column = match input.kind {
        Time => json!({ "type": "string", "format": "date-time" }),
        Date => json!({ "type": "string", "format": "date" }),
        Number => json!({ "type": "number" }),
    };
    let schema = format!("--config=iceberg.schema={}", json!({ "properties": { "v": column } }));
    let table = ["--config=iceberg.enable=true", "--config=iceberg.commit.ms=1000", &schema];
    input.server.levada(&[&["topic", "create", &input.topic][..], &table].concat()).ok();
    let record = NewRecord::text(input.record.clone()).with_key("k");
    input.server.store(&input.topic, &[record]);
    let declaration = "CREATE STREAM declared_{topic} (v {type}, nested STRUCT<v {type}>) WITH (KAFKA_TOPIC='{topic}')";
    input.server.levada(&["sql", &fill(declaration, input)]).ok();
}

/// Puts the input's topic and type into a statement.
fn fill(statement: &str, input: &Input<'_>) -> String {
    let ty = ["TIMESTAMP", "DATE", "DOUBLE"][input.kind as usize];
    statement.replace("{topic}", &input.topic).replace("{type}", ty)
}

/// `levada produce` and `/values` both use this reader. It is called directly, because a topic limits the timestamps of
/// its records.
fn produce(input: &Input<'_>) -> Option<Reading> {
    if input.kind != Time {
        return None;
    }
    let options = Options { format: Format::Json, time_pointer: "/nested/v".parse().ok(), ..Options::default() };
    let entry = Reader::new(input.record.as_bytes(), options).and_then(|mut reader| reader.next().expect("a value"));
    Some(match entry {
        Ok(entry) => Reading { value: entry.timestamp.map(|time| time.0 as f64), message: String::new() },
        Err(error) => Reading { value: None, message: error.message(Door::Flags) },
    })
}

fn processor(input: &Input<'_>) -> Option<Reading> {
    let mut document = match input.kind {
        Time => json!({ "timestamp": { "json": "/nested/v" } }),
        Date => return None,
        Number => json!({ "group_by": "key", "aggregate": { "avg": { "json": "/nested/v" } } }),
    };
    document["sources"] = json!([{ "topic": input.topic }]);
    document["sink"] = json!({ "topic": "out" });
    let run = input.server.pipe(&["processor", "dry-run", "-", "--output=json"], document.to_string()).json();
    let row = &run["rows"][0];
    let value = if input.kind == Time { &row["timestamp"] } else { &row["value"]["value"] };
    let message = run["warning"].as_str().or(run["failed"][0]["reason"].as_str());
    Some(Reading { value: value.as_f64(), message: message.unwrap_or_default().to_owned() })
}

fn sql(input: &Input<'_>, query: &str) -> Reading {
    let printed = input.server.levada(&["sql", &fill(query, input), "--output=ndjson"]);
    let message = printed.err.clone();
    Reading { value: printed.json()["v"].as_f64(), message }
}

/// Creates a topic that requires this schema, and returns the schema's id.
fn register(server: &Server, topic: &str, kind: &str, schema: &str) -> u32 {
    server.levada(&["topic", "create", topic, "--partitions=1", "--config=schema.required=value"]).ok();
    let out = server.pipe(&["schema", "register", &format!("{topic}-value"), "--type", kind, "-"], schema).ok();
    out.split_whitespace().last().and_then(|id| id.parse().ok()).expect(&out)
}

/// Writes the input to one of [`SCHEMAS`], whose numbers count in `unit`, and reads it with SQL. An encoder rejects
/// what another door would cut off or guess, so it gets only the numbers.
fn encoder(input: &Input<'_>, kind: Kind, topic: &str, unit: &str) -> Option<Reading> {
    let is_in_unit = match input.meaning {
        OtherUnit(_) => true,
        Is(_) => unit != "seconds",
        Null | Invalid(_) => false,
    };
    if input.kind != kind || input.json.starts_with('"') || !is_in_unit {
        return None;
    }
    let written = input.server.pipe(&["produce", topic], format!(r#"{{"v":{}}}"#, input.json));
    if written.code != Some(0) {
        return Some(Reading { value: None, message: written.err });
    }
    Some(sql(input, &format!("SELECT v FROM {topic} ORDER BY ROWOFFSET DESC LIMIT 1")))
}

fn table(input: &Input<'_>) -> Option<Reading> {
    let row = table_row(input.server, &input.topic);
    let value = match input.kind {
        Time => row["v"].as_i64().map(|us| us.div_euclid(1_000) as f64),
        Date | Number => row["v"].as_f64(),
    };
    Some(Reading { value, message: row["record_error"].as_str().unwrap_or_default().to_owned() })
}

/// The only row of a topic's table, in the default store.
fn table_row(server: &Server, topic: &str) -> Value {
    let mut status = Value::Null;
    slowly().block_until("the table has the row", || {
        status = server.levada(&["topic", "describe", topic, "--output=json"]).json()["table"].take();
        status["rows"] == 1
    });
    let metadata = Path::new(status["metadata_location"].as_str().expect("a URL").trim_start_matches("file://"));
    let files = std::fs::read_dir(metadata.ancestors().nth(2).expect("the table's folder").join("data"));
    let path = files.expect("it has data").next().expect("a file").expect("an entry").path();
    let content = std::fs::read(&path).expect("it is there");
    levada_iceberg::read_rows(&path.to_string_lossy(), content.into()).expect("it is whole").remove(0).into()
}
