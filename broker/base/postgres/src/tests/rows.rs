//! Rows of `COPY` and of the stream as records.

use std::assert_matches;

use levada_model::limits::MIRROR_ROW_BYTES_MAX;
use serde_json::json;

use super::{catalog_table, change, describe, message, tuple, xlog_data};
use crate::frames::MESSAGE_BYTES_MAX;
use crate::{Change, Converter, Frames, Lsn, PostgresError, Row};

const INT: i64 = 23;
const TEXT: i64 = 25;

/// The key, the value, and the columns that are left out.
type Record = (String, String, Vec<usize>);

fn converter(types: &[i64]) -> Converter {
    Converter::new(&describe(catalog_table(types)))
}

fn record(row: Row<'_>) -> Record {
    (String::from_utf8(row.key.into()).unwrap(), String::from_utf8(row.value.into()).unwrap(), row.left_out.into())
}

fn line(values: &[&str]) -> Vec<u8> {
    let fields = values.iter().map(|value| match *value {
        "\\N" => "\\N".to_owned(),
        _ => value.replace('\\', "\\\\").replace('\n', "\\n").replace('\t', "\\t").replace('\x0b', "\\v"),
    });
    (fields.collect::<Vec<_>>().join("\t") + "\n").into_bytes()
}

fn changed(converter: &mut Converter, bytes: &[u8], previous: Option<&str>) -> Result<Record, PostgresError> {
    let (new, old) = match Change::parse(bytes)? {
        Change::Insert { new, .. } => (new, None),
        Change::Update { new, old, .. } => (new, old),
        other => panic!("{other:?}"),
    };
    converter.changed(new, old, previous.map(str::as_bytes)).map(record)
}

/// The record of a row, which must be the same from a copy and from the stream.
fn convert(converter: &mut Converter, values: &[&str]) -> Record {
    let copied = record(converter.copied(&receive(b'H', &message(b'd', &line(values)))).unwrap());
    let streamed = receive(b'W', &xlog_data(&change(b'I', &[tuple(b'N', values)])));
    assert!(changed(converter, &streamed[25..], None).unwrap() == copied);
    copied
}

/// The body of a message after this response. It arrives in pieces.
fn receive(response: u8, bytes: &[u8]) -> Vec<u8> {
    let mut frames = Frames::new(MESSAGE_BYTES_MAX);
    frames.input().extend(message(response, &[0; 3]));
    frames.take().unwrap().unwrap();
    let mut bodies = bytes.chunks(60_001).filter_map(|piece| {
        frames.input().extend_from_slice(piece);
        frames.take().unwrap()
    });
    bodies.next().unwrap().1.into()
}

#[test]
fn each_type_has_one_form_in_a_copy_and_in_the_stream() {
    let long_hex = format!("\\x{}", "000000".repeat(100));
    let long_base64 = format!("\"{}\"", "AAAA".repeat(100));
    for (type_id, text, expected) in [
        (16, "f", "false"),
        (20, "-9223372036854775808", "-9223372036854775808"),
        (701, "-1.5e-300", "-1.5e-300"),
        (701, "-Infinity", r#""-Infinity""#),
        (1700, "123456789012345678901234567890.1234567890120", "123456789012345678901234567890.1234567890120"),
        (1700, "NaN", r#""NaN""#),
        (TEXT, "", r#""""#),
        (TEXT, "\\L\t\"ü\"\n\x0b", r#""\\L\t\"ü\"\n\u000b""#),
        (17, "\\x", r#""""#),
        (17, "\\x00ff", r#""AP8=""#),
        (17, &long_hex, &long_base64),
        (1082, "2026-01-31", r#""2026-01-31""#),
        (1082, "0044-03-15 BC", r#""-000043-03-15""#),
        (1082, "0001-03-15 BC", r#""0000-03-15""#),
        (1114, "2026-01-31 12:00:00", r#""2026-01-31T12:00:00Z""#),
        (1184, "2026-01-31 12:00:00.123456+00", r#""2026-01-31T12:00:00.123456Z""#),
        (1184, "-infinity", r#""-infinity""#),
        (1184, "0044-03-15 12:00:00+00 BC", r#""0044-03-15 12:00:00+00 BC""#),
        (1184, "12026-01-31 12:00:00+00", r#""12026-01-31 12:00:00+00""#),
        (114, " {\"a b\" :\n[1.10, null]} ", r#"{"a b":[1.10,null]}"#),
        (-INT, "{}", "[]"),
        (-INT, "{{1,NULL},{3,4}}", "[[1,null],[3,4]]"),
        (-INT, "[0:1]={7,8}", r#""[0:1]={7,8}""#),
        (-TEXT, r#"{NULL,"NULL","","{a,\"\\}",ü}"#, r#"[null,"NULL","","{a,\"\\}","ü"]"#),
        (-TEXT, "{{a,b},{c,d}}", r#""{{a,b},{c,d}}""#),
        (-17, r#"{"\\x41"}"#, r#"["QQ=="]"#),
        (-3802, r#"{"{\"a\": 1}","null",7}"#, r#"[{"a":1},null,7]"#),
    ] {
        let (key, value, _) = convert(&mut converter(&[INT, type_id, TEXT]), &["7", text, "\\N"]);
        assert_eq!((key.as_str(), value), ("7", format!(r#"{{"a":7,"b":{expected}}}"#)), "{text}");
    }
}

#[test]
fn json_that_would_make_the_record_too_deep_becomes_a_string() {
    for (depth, start) in [(127, r#"{"a":7,"b":[["#), (128, r#"{"a":7,"b":"[["#), (500, r#"{"a":7,"b":"[["#)] {
        let text = format!(r#"{}"[\"[["{}"#, "[".repeat(depth), "]".repeat(depth));
        let (_, value, _) = convert(&mut converter(&[INT, 3802]), &["7", &text]);
        assert!(value.starts_with(start) && levada_model::json::check(value.as_bytes()).is_ok(), "{depth}");
    }
}

#[test]
fn a_key_is_the_text_of_one_column_or_an_array_in_the_order_of_the_table() {
    assert_eq!(convert(&mut converter(&[TEXT]), &["a\"\n"]).0, "a\"\n");
    assert_eq!(convert(&mut converter(&[3802]), &["\"1\""]).0, "\"1\"");
    let mut table = catalog_table(&[INT, TEXT, TEXT]);
    table["indexes"][0]["columns"] = json!([3, 1]);
    let mut converter = Converter::new(&describe(table));
    assert_eq!(convert(&mut converter, &["7", "x", "a\""]).0, r#"[7,"a\""]"#);
    let deletion = change(b'D', &[tuple(b'K', &["7", "\\N", "a\""])]);
    let Ok(Change::Delete { table: 7, old }) = Change::parse(&deletion) else { panic!() };
    assert_eq!(converter.key(old).unwrap(), br#"[7,"a\""]"#);
}

#[test]
fn an_unchanged_value_comes_from_the_old_tuple_or_the_previous_record() {
    let mut converter = converter(&[TEXT, TEXT, INT]);
    let new = tuple(b'N', &["\\U", "\\U", "2"]);
    let with_key = change(b'U', &[tuple(b'K', &["k", "\\N", "\\N"]), new.clone()]);
    let with_row = change(b'U', &[tuple(b'O', &["k", "large", "1"]), new]);
    for (bytes, expected) in [(&with_key, true), (&with_row, false)] {
        let Ok(Change::Update { old, new, .. }) = Change::parse(bytes) else { panic!() };
        assert_eq!(new.needs_previous(old), expected);
    }
    let whole = ("k".to_owned(), r#"{"a":"k","b":"large","c":2}"#.to_owned(), vec![]);
    assert_eq!(changed(&mut converter, &with_row, None).unwrap(), whole);
    assert_eq!(changed(&mut converter, &with_key, Some(r#"{"a":"k","b":"large","c":1}"#)).unwrap(), whole);
    assert_eq!(changed(&mut converter, &with_key, Some(r#"{"a":"k"}"#)).unwrap().2, [1]);
    assert!(
        changed(&mut converter, &with_key, None).unwrap_err().to_string().contains("omits the value of the column b")
    );
}

#[test]
fn a_row_that_does_not_fit_its_table_is_an_error() {
    let mut converter = converter(&[INT, -INT]);
    for line in ["1", "1\t{}\t2", "\\N\t{}", "01\t{}", "1\t{1", "1\t{x}", "1\t{}}", "1\t\\q"] {
        assert_matches!(converter.copied(line.as_bytes()), Err(PostgresError::Protocol(_)), "{line}");
    }
    assert!(converter.copied(b"1\t{{2}}").is_ok());
}

#[test]
fn a_row_above_the_limit_loses_its_largest_values() {
    let mut converter = converter(&[INT, TEXT, TEXT, TEXT]);
    let fitting = "x".repeat(MIRROR_ROW_BYTES_MAX - r#"{"a":7,"b":"","c":"y"}"#.len());
    let (_, value, left_out) = convert(&mut converter, &["7", &fitting, "y", "\\N"]);
    assert_eq!((value.len(), left_out), (MIRROR_ROW_BYTES_MAX, vec![]));
    let (_, value, left_out) = convert(&mut converter, &["7", &fitting, "yy", "\\N"]);
    assert_eq!((value.as_str(), left_out), (r#"{"a":7,"c":"yy"}"#, vec![1]));

    // A value above the limit of messages is never in memory as a whole.
    let values = ["7", "\\N", &"x".repeat(MESSAGE_BYTES_MAX + 1), "z"];
    let (_, value, left_out) = convert(&mut converter, &values);
    assert_eq!((value.as_str(), left_out), (r#"{"a":7,"d":"z"}"#, vec![2]));
    assert!(receive(b'H', &message(b'd', &line(&values))).len() < 100);
    assert!(receive(b'W', &xlog_data(&change(b'U', &[tuple(b'O', &values), tuple(b'N', &values)]))).len() < 100);
}

#[test]
fn a_long_message_that_is_no_row_is_refused_by_its_header() {
    for header in [b"E\x01\x00\x00\x05", b"d\x01\x00\x00\x05", b"Z\x00\x00\x00\x03", b"Z\xff\x00\x00\x00"] {
        let mut frames = Frames::new(MESSAGE_BYTES_MAX);
        frames.input().extend_from_slice(header);
        assert!(frames.take().is_err(), "{header:?}");
    }
}

#[test]
fn a_row_needs_no_allocation() {
    let mut converter = converter(&[INT, TEXT, 17, 1184, 3802, -TEXT, 1700]);
    let values = ["7", "a\n\"", "\\x00ff", "2026-01-31 12:00:00+00", r#"{"a": ["\n"]}"#, r#"{"a\"",b}"#, "1.50"];
    convert(&mut converter, &values);
    let line = line(&values);
    let insert = change(b'I', &[tuple(b'N', &values)]);
    let allocations = allocation_counter::measure(|| {
        converter.copied(&line).unwrap();
        let Ok(Change::Insert { new, .. }) = Change::parse(&insert) else { panic!() };
        converter.changed(new, None, None).unwrap();
        converter.key(new).unwrap();
    });
    assert_eq!(allocations.count_total, 0);
}

#[test]
fn transactions_and_relations_are_read_whole_or_not_at_all() {
    let time = 1_500_u64.to_be_bytes();
    let begin = [&b"B"[..], &9_u64.to_be_bytes(), &time, &[0, 0, 1, 0]].concat();
    let commit = [&b"C\0"[..], &9_u64.to_be_bytes(), &12_u64.to_be_bytes(), &time].concat();
    let truncate = b"T\0\0\0\x02\0\0\0\0\x07\0\0\0\x08";
    let relation = b"R\0\0\0\x07public\0orders\0d\0\x01\x01a\0\0\0\0\x17\xff\xff\xff\xff";
    assert_eq!(
        Change::parse(&begin),
        Ok(Change::Begin { commit: Lsn(9), time: levada_model::Timestamp(946_684_800_001), xid: 256 })
    );
    assert_eq!(Change::parse(&commit), Ok(Change::Commit { end: Lsn(12) }));
    assert_eq!(Change::parse(truncate), Ok(Change::Truncate { tables: vec![7, 8] }));
    for bytes in [&begin[..], &commit, truncate, relation] {
        assert!((0..bytes.len()).all(|length| Change::parse(&bytes[..length]).is_err()));
        assert!(Change::parse(&[bytes, b"\0"].concat()).is_err());
    }

    let Ok(Change::Relation(relation)) = Change::parse(relation) else { panic!() };
    let mut table = describe(catalog_table(&[INT]));
    assert!(table.matches(&relation));
    assert!(!describe(catalog_table(&[TEXT])).matches(&relation));
    assert!(describe(catalog_table(&[INT, INT])).matches(&relation));
    assert!(!describe(catalog_table(&[])).matches(&relation));
    table.key.clear();
    assert!(!table.matches(&relation));
}
