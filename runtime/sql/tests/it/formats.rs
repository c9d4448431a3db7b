//! Keys and values in each format, in both directions, and records as people write them.

use levada_api::{ProcessorRow, SinkRow};
use levada_model::{Header, WarningCode};
use levada_sql::{Columns, RowChain, RowOutcome};
use proptest::prelude::any;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};
use serde_json::{Value as Json, json};

use crate::records::{batch, batch_of, lines, next_batch, part, problems, record};

fn read(row: Json, records: &[&str]) -> RowOutcome {
    RowChain::of_source(&part(row)).expect("a valid row").into_rows().run(&batch(records)).expect("a valid batch")
}

/// Writes a JSON row in a format, and checks that reading gives it back. A key column's name begins with `k`.
fn write_and_read(columns: &str, format: &Json, row: &str) -> (Option<Vec<u8>>, Vec<u8>) {
    let source = RowChain::of_source(&part(json!({"columns": columns.replace(" KEY", "")}))).expect(columns);
    let key: Vec<_> =
        source.columns().named.into_iter().map(|column| column.0).filter(|name| name.starts_with('k')).collect();
    let sink = source.into_sink(&part(json!({"key": key, "format": format}))).expect(columns);
    let written = sink.run(&batch_of(vec![record(None, Some(row.as_bytes()))])).expect("a valid batch");
    let record = written.outputs[0].record.clone();
    let reader = RowChain::of_source(&part(json!({"columns": columns, "format": format}))).expect(columns);
    let read = reader.into_rows().run(&next_batch(written)).expect("a valid batch");
    let has_doubts_only =
        read.rejected.is_empty() && read.faults.iter().all(|fault| fault.code == WarningCode::Misread);
    assert!(has_doubts_only, "{row} as {format}: {:?}", problems(&read));
    assert_eq!(String::from_utf8_lossy(read.outputs[0].record.value.as_ref().expect("a row")), row, "{format}");
    (record.key.map(Vec::from), record.value.expect("a value").into())
}

#[test]
fn each_format_has_its_bytes_and_reads_them_back() {
    let one = "k STRING KEY, v INT";
    let two = "k1 INT KEY, k2 STRING KEY, v STRING, w DOUBLE";
    let row_of_one = r#"{"k":"a\"é","v":7}"#;
    let row_of_two = r#"{"k1":1,"k2":"a,b","v":"","w":null}"#;
    let cases: [(_, _, _, &[u8], &[u8]); 11] = [
        (one, json!({}), row_of_one, "a\"é".as_bytes(), row_of_one.as_bytes()),
        (one, json!({"key": "json", "unwrapped": true}), row_of_one, r#""a\"é""#.as_bytes(), b"7"),
        (one, json!({"key": "kafka", "value": "kafka"}), row_of_one, "a\"é".as_bytes(), b"\0\0\0\x07"),
        (two, json!({"value": "delimited"}), row_of_two, br#"[1,"a,b"]"#, br#""","#),
        (two, json!({"key": "json"}), row_of_two, br#"{"k1":1,"k2":"a,b"}"#, row_of_two.as_bytes()),
        (two, json!({"key": "delimited", "value": "delimited"}), row_of_two, br#"1,"a,b""#, br#""","#),
        (two, json!({"key": "delimited", "value": "delimited", "delimiter": "\t"}), row_of_two, b"1\ta,b", b"\"\"\t"),
        (
            "k INT KEY, v BIGINT",
            json!({"key": "kafka", "value": "kafka"}),
            r#"{"k":-2,"v":258}"#,
            b"\xff\xff\xff\xfe",
            b"\0\0\0\0\0\0\x01\x02",
        ),
        (
            "k DOUBLE KEY, v BYTES",
            json!({"key": "kafka", "value": "kafka"}),
            r#"{"k":1.0,"v":"/wA="}"#,
            b"\x3f\xf0\0\0\0\0\0\0",
            b"\xff\0",
        ),
        ("k BYTES KEY, v ARRAY<INT>", json!({"unwrapped": true}), r#"{"k":"/wA=","v":[1,null]}"#, b"/wA=", b"[1,null]"),
        ("k JSON KEY", json!({}), r#"{"k":"12"}"#, b"12", br#"{"k":"12"}"#),
    ];
    for (columns, format, row, key, value) in cases {
        assert_eq!(
            write_and_read(columns, &format, row),
            (Some(key.to_vec()), value.to_vec()),
            "{columns} as {format}"
        );
    }
    assert_eq!(write_and_read(one, &json!({}), r#"{"k":null,"v":1}"#).0, None);
}

#[test]
fn random_rows_survive_each_format() {
    let columns = "k1 STRING KEY, k2 BIGINT KEY, s STRING, d DOUBLE, b BOOLEAN, t TIMESTAMP, l ARRAY<STRING>";
    let formats =
        [json!({}), json!({"key": "json"}), json!({"key": "delimited", "value": "delimited", "delimiter": "."})];
    let text = "[a \"\\\\,.\n\r\t\u{1}é😀\u{feff}]{0,12}";
    let rows = (text, proptest::option::of(text), any::<i64>(), proptest::num::f64::NORMAL, any::<bool>());
    let rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let result = TestRunner::new_with_rng(Config::with_cases(64), rng).run(&rows, |(k, s, n, d, b)| {
        let [k, s, d] = [json!(k), json!(s), json!(d)];
        let row = format!(r#"{{"k1":{k},"k2":{n},"s":{s},"d":{d},"b":{b},"t":{n},"l":[{s},{k}]}}"#);
        formats.iter().for_each(|format| _ = write_and_read(columns, format, &row));
        Ok(())
    });
    result.expect("each row returns");
}

#[test]
fn json_as_people_write_it_gives_the_same_row() {
    let row = json!({"columns": "id INT, total DECIMAL(5,2), at TIMESTAMP, day DATE, ok BOOLEAN, größe STRING"});
    let records = [
        r#"{"id":7,"total":1.5,"at":1769817600000,"day":20484,"ok":true,"größe":"5"}"#,
        "\u{feff}{\r\n \"id\" : 7.0, \"total\": 15e-1, \"at\": \"2026-01-31\", \"day\": \"2026-01-31\", \"ok\": true, \"größe\": 5\r\n}\r\n",
        r#"{"ID":"7","Total":" 1.50 ","AT":"2026-01-31T01:00:00+01:00","day":"2026-01-31T23:30:00-05:00","ok":"True","GRÖßE":"5"}"#,
        r#"{"id":1,"Id":2,"\u0069d":7,"x":{"id":3},"total":1.495,"at":"1769817600000","day":"20484","ok":true,"gr\u00f6\u00dfe":"\u0035"}"#,
    ];
    let outcome = read(row, &records);
    assert_eq!(problems(&outcome), [""; 0]);
    assert_eq!(lines(&outcome), [r#"{"id":7,"total":1.50,"at":1769817600000,"day":20484,"ok":true,"größe":"5"}"#; 4]);
}

#[test]
fn a_wrong_value_is_null_and_named_and_a_wrong_record_is_rejected() {
    let records =
        [r#"{"n":2.5,"d":"1,5"}"#, r#"{"n":"x","d":1e999}"#, r#"{"n":3000000000}"#, "n: 1", "[1]", "∅", "null"];
    let outcome = read(json!({"columns": "n INT, d DOUBLE"}), &records);
    assert_eq!(lines(&outcome), [r#"{"n":null,"d":null}"#; 3]);
    let expected = [
        "0,1 gave NULL for n: expected a whole number (the value is 2.5)",
        "0 gave NULL for d: expected a number (the value is \"1,5\")",
        "1 gave NULL for d: the number is out of range (the value is 1e999)",
        "2 gave NULL for n: the number is out of range (the value is 3000000000)",
        "5,6 skipped, because a stream ignores tombstones (the first one)",
        "3 the value is not JSON (expected a value at byte 1): for other text, declare a VALUE_FORMAT, DELIMITED or KAFKA",
        "4 the value [1] is no JSON object: set WRAP_SINGLE_VALUE=false",
    ];
    assert_eq!(problems(&outcome), expected);
}

#[test]
fn csv_has_quotes_line_ends_and_empty_fields() {
    let row = json!({"columns": "s STRING, n INT", "format": {"value": "delimited"}});
    let outcome = read(row, &["\u{feff}\"a \"\"b\"\"\", 7\r\n", ",", "5\" disk, ", "a;1", "\"a,1", "\"a\"b,1", "s,n"]);
    let rows =
        [r#"{"s":"a \"b\"","n":7}"#, r#"{"s":null,"n":null}"#, r#"{"s":"5\" disk","n":null}"#, r#"{"s":"s","n":null}"#];
    assert_eq!(lines(&outcome), rows);
    let expected = [
        "6 gave NULL for n: expected a whole number (the value is \"n\")",
        "3 the value does not fit the format DELIMITED: expected 2 fields with ',' between them, found 1",
        "4 the value does not fit the format DELIMITED: field 1 has no closing quote",
        "5 the value does not fit the format DELIMITED: field 1 has text after its closing quote",
    ];
    assert_eq!(problems(&outcome), expected);
}

#[test]
fn keys_come_from_objects_and_windows_and_a_wrong_one_is_rejected() {
    let debezium =
        read(json!({"columns": "id INT KEY", "format": {"key": "json"}}), &[r#"{"ID":1}={}"#, "2={}", r#"{"a":1}={}"#]);
    assert_eq!(lines(&debezium), [r#"{"ID":1}={"id":1}"#, r#"2={"id":2}"#]);
    assert!(problems(&debezium)[0].ends_with("does not fit id: expected an object with the field id"));

    let java = read(json!({"columns": "id INT KEY"}), &["\0\0\0\x01={}"]);
    assert!(problems(&java)[0].ends_with("expected a whole number; for Java's serializers, set KEY_FORMAT='KAFKA'"));

    let row: ProcessorRow = part(json!({"columns": "a INT KEY, b STRING KEY", "windowed": true}));
    let program = crate::records::chain(&row, "", "a, b, WINDOWEND - WINDOWSTART AS size").expect("valid").into_rows();
    let outcome = program.run(&batch(&[r#"{"key":"[1,\"x\"]","window_start":10,"window_end":15}={}"#]));
    assert!(lines(&outcome.expect("a valid batch"))[0].ends_with(r#"={"a":1,"b":"x","size":5}"#));
}

#[test]
fn headers_are_columns_and_stay_in_the_record() {
    let mut input = record(None, Some(b"{}"));
    input.headers = ["1", "2"].map(|value| Header { name: "h".to_owned(), value: Some(value.into()) }).into();
    let columns = "hs ARRAY<STRUCT<key STRING, value BYTES>> HEADERS, b BYTES HEADER('h'), n INT HEADER('H'), m BYTES HEADER('x')";
    let program = RowChain::of_source(&part(json!({"columns": columns}))).expect("valid").into_rows();
    let outcome = program.run(&batch_of(vec![input.clone()])).expect("a valid batch");
    let row = r#"{"hs":[{"key":"h","value":"MQ=="},{"key":"h","value":"Mg=="}],"b":"Mg==","n":2,"m":null}"#;
    assert_eq!(lines(&outcome), [row]);
    assert_eq!(outcome.outputs[0].record.headers, input.headers);
}

#[test]
fn columns_that_do_not_fit_their_format_are_an_error() {
    for (row, detail) in [
        (json!({"columns": "a INT, b INT", "format": {"value": "kafka"}}), "the value has 2 columns"),
        (json!({"columns": "a BOOLEAN KEY", "format": {"key": "kafka"}}), "a is BOOLEAN, but the format KAFKA"),
        (json!({"columns": "a INT, b INT", "format": {"unwrapped": true}}), "WRAP_SINGLE_VALUE=false needs"),
        (json!({"format": {"value": "delimited"}}), "only a JSON object can have fields"),
        (json!({"columns": "a INT", "format": {"value": "delimited", "delimiter": "\""}}), "invalid delimiter"),
        (json!({"kind": "table", "format": {"key": "none"}}), "a table needs keys"),
        (json!({"columns": "a INT HEADERS"}), "a has all headers"),
        (json!({"columns": "a DOUBLE", "timestamp": "a"}), "a is DOUBLE, but a TIMESTAMP column"),
        (json!({"columns": "made BIGINT", "timestamp": "mad"}), "no column mad: did you mean made?"),
    ] {
        let error = RowChain::of_source(&part(row)).err().expect(detail);
        assert!(error.detail.starts_with(detail), "{error}");
    }
    let csv: SinkRow = part(json!({"format": {"value": "delimited"}}));
    assert!(RowChain::of_rows(&Columns::open()).into_sink(&csv).is_err());
}

#[test]
fn the_envelope_of_kafka_connect_around_a_json_key_is_opened() {
    for (columns, payload, row) in [
        ("id INT KEY", r#"{"id":1}"#, r#"{"id":1}"#),
        ("id INT KEY", "1", r#"{"id":1}"#),
        ("payload JSON KEY", r#"{"id":1}"#, r#"{"payload":{"id":1}}"#),
    ] {
        let key = format!(r#"{{"schema":{{"type":"struct"}},"payload":{payload}}}"#);
        let outcome = read(json!({"columns": columns, "format": {"key": "json"}}), &[&format!("{key}={{}}")]);
        assert_eq!(lines(&outcome), [format!("{key}={row}")]);
    }
}
