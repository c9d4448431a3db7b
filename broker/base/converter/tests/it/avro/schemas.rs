//! The text of schemas: what is valid, what is the same, and what shape it has.

use std::assert_matches;

use levada_converter::{InvalidSchema, Message, Reference, Schema, Shape, Strictness};
use levada_model::SchemaType;
use levada_model::limits::SCHEMA_DEPTH_MAX;

use super::{assert_has, decimal, decode, encode, logical, parse, record, schema};

const ADDRESS: &str = r#"{"type":"record","name":"geo.Address","fields":[{"name":"zip","type":"int"}]}"#;

fn parse_with(text: &str, references: &[&str]) -> Result<Schema, InvalidSchema> {
    let references: Vec<_> =
        references.iter().map(|text| Reference { name: "other.avsc".to_owned(), text: (*text).into() }).collect();
    Schema::parse(SchemaType::Avro, text.into(), &references, Strictness::New)
}

fn shape(text: &str) -> Shape {
    schema(text).shape(Message::default())
}

fn fields<const N: usize>(fields: [(&str, Shape); N]) -> Shape {
    Shape::Struct(fields.map(|(name, shape)| (name.to_owned(), shape)).into())
}

#[test]
fn an_invalid_schema_gets_its_place_and_a_remedy() {
    for (text, error) in [
        ("string", "not JSON: expected a value at byte 1, in line 1"),
        ("{\n/* a\n */ \"type\": \"int\",\n}", "in line 4"),
        (r#""int" /* open"#, "not JSON"),
        ("null", "write the name of a type in quotes"),
        ("{}", r#"the attribute "type" is missing"#),
        (r#"{"type":"array"}"#, r#"the attribute "items" is missing"#),
        (r#"{"type":"record","name":"R"}"#, r#"record R: the attribute "fields" is missing"#),
        (r#"{"type":"record","name":"int","fields":[]}"#, "the name of a primitive type"),
        (r#"{"type":"fixed","name":"F","size":-1}"#, r#"fixed F: invalid value -1 for "size""#),
        (r#"{"type":"enum","name":"E","symbols":["A","A"]}"#, r#"enum E: the symbol "A" occurs twice"#),
        (r#"["null",["int"]]"#, "a union has a union"),
        (&format!(r#"["int",{}]"#, logical("int", "date")), "two branches of the type int"),
        (&record(r#""a""#), "field 1 of record R: expected an object"),
        (&record(r#"{"name":"a"}"#), r#"field a of record R: the attribute "type" is missing"#),
        (&record(r#"{"name":"a","type":"Int"}"#), r#"field a of record R: unknown type "Int""#),
        (&record(r#"{"name":"a","type":"array","items":"int"}"#), r#""array" alone is not a type"#),
        (&record(r#"{"name":"a","type":"int","order":"up"}"#), "ascending, descending or ignore"),
        (&record(r#"{"name":"a","type":"int"},{"name":"a","type":"int"}"#), "two fields of this name"),
        (&record(&format!(r#"{{"name":"a","type":{}}}"#, record(""))), "defined twice"),
        (&record(&format!(r#"{{"name":"a","type":[{ADDRESS},"Address"]}}"#)), "field a of record R: unknown type"),
    ] {
        for strictness in [Strictness::New, Strictness::Stored] {
            assert_has(parse(text, strictness).expect_err(text), error);
        }
    }
}

#[test]
fn only_a_new_schema_needs_valid_names_and_defaults() {
    for (text, error) in [
        (r#"{"type":"fixed","name":"my-type","size":1}"#, r#"invalid name "my-type""#),
        (r#"{"type":"enum","name":"E","symbols":["1st"]}"#, r#"enum E: invalid name "1st""#),
        (&record(r#"{"name":"a b","type":"int"}"#), r#"invalid name "a b""#),
        (&record(r#"{"name":"","type":"int"}"#), r#"invalid name """#),
        (&record(r#"{"name":"a","type":"string","default":null}"#), "field a of record R: the default does not fit"),
        (&record(r#"{"name":"a","type":["null","int"],"default":"null"}"#), "[null, int]"),
        (&record(r#"{"name":"a","type":["null","int"],"default":{"int":1}}"#), "found an object"),
        (&record(&format!(r#"{{"name":"a","type":{ADDRESS},"default":{{}}}}"#)), "at /zip: the field is missing"),
        (&record(&format!(r#"{{"name":"a","type":{},"default":0}}"#, decimal(4, 2))), "for each byte"),
        (&record(&format!(r#"{{"name":"a","type":{},"default":"2026-01-31"}}"#, logical("int", "date"))), "an int"),
    ] {
        assert_has(parse(text, Strictness::New).expect_err(text), error);
        parse(text, Strictness::Stored).expect(text);
    }
    let quoted = parse(&record(r#"{"name":"a\"b","type":"int"}"#), Strictness::Stored).expect("stored");
    assert_eq!(decode(&quoted, b"\x02").as_deref(), Ok(r#"{"a\"b":1}"#));
}

#[test]
fn what_is_ignored_or_not_portable_gets_a_warning() {
    for (field, warning) in [
        (
            r#""type":["null","long"],"logicalType":"timestamp-millis""#,
            r#"as in {"type": "long", "logicalType": "timestamp-millis"}"#,
        ),
        (r#""type":{"type":"bytes","logicalType":"decimal","precision":4,"scale":"2"}"#, "without quotes"),
        (r#""type":{"type":"fixed","name":"F","size":1,"logicalType":"decimal","precision":4}"#, "a larger size"),
        (r#""type":{"type":"double","logicalType":"decimal","precision":4}"#, "needs the type bytes or fixed"),
        (
            r#""type":{"type":"string","logicalType":"date"}"#,
            r#"field a of record R: the logical type "date" is ignored: it needs the type int"#,
        ),
        (r#""type":{"type":"long","logicalType":"timestamp_millis"}"#, "none of this name"),
        (r#""type":{"type":"int","logical_type":"date"}"#, r#"the attribute "logical_type" is ignored"#),
        (r#""type":{"type":"enum","name":"E","symbols":["A"]},"default":"B""#, "each record must have the field"),
        (r#""type":[{"type":"fixed","name":"F","size":2},"null"],"default":"""#, "each record must have the field"),
        (r#""type":{"type":"enum","name":"E","symbols":["A"],"default":"B"}"#, "enum E: the default is ignored"),
        (
            r#""type":{"type":"fixed","name":"F","namespace":"my-company.orders","size":1}"#,
            r#"invalid name "my-company""#,
        ),
    ] {
        let warnings = schema(&record(&format!(r#"{{"name":"a",{field}}}"#))).warnings();
        assert_matches!(&warnings[..], [only] if only.contains(warning), "{field}: {warnings:?}");
    }
    for text in [logical("string", "uuid"), logical("int", "date"), decimal(4, 2)] {
        assert_eq!(schema(&text).warnings(), [""; 0]);
    }
}

#[test]
fn a_type_may_be_used_before_its_definition_and_be_defined_again_in_the_same_way() {
    let kind = r#"{"type":"enum","name":"Kind","symbols":["A","B"]}"#;
    let early = schema(&record(&format!(r#"{{"name":"a","type":["null","Kind"]}},{{"name":"b","type":{kind}}}"#)));
    assert_eq!(encode(&early, r#"{"a":"B","b":"A"}"#), Ok(vec![2, 2, 0]));
    let [whole, short] = [kind, r#""Kind""#]
        .map(|inner| format!(r#"{{"type":"record","name":"P","fields":[{{"name":"k","type":{inner}}}]}}"#));
    let twice = schema(&record(&format!(r#"{{"name":"a","type":{whole}}},{{"name":"b","type":{short}}}"#)));
    assert_eq!(decode(&twice, &[0, 2]).as_deref(), Ok(r#"{"a":{"k":"A"},"b":{"k":"B"}}"#));
}

#[test]
fn a_text_of_another_language_is_told_to_name_its_type() {
    for (kind, text, wanted) in [
        (SchemaType::Avro, r#"{"type":"object"}"#, "JSON"),
        (SchemaType::Avro, "// Orders.\nsyntax = \"proto3\";", "PROTOBUF"),
        (SchemaType::Json, ADDRESS, "AVRO"),
        (SchemaType::Protobuf, ADDRESS, "AVRO"),
    ] {
        assert_has(
            Schema::parse(kind, text.into(), &[], Strictness::New).expect_err(text),
            &format!("schemaType to {wanted}"),
        );
    }
    assert_has(&schema(r#"{"type":"string","pattern":"^a"}"#).warnings()[0], "schemaType to JSON");
}

#[test]
fn a_short_name_is_in_the_namespace_of_the_enclosing_type() {
    let text = r#"{"type":"error","name":"Outer","namespace":"a","fields":[
        {"name":"own","type":{"type":"enum","name":"E","symbols":["IN_A"]}},
        {"name":"free","type":{"type":"enum","name":"Free","namespace":"","symbols":["FREE"]}},
        {"name":"inner","type":{"type":"record","name":"b.Inner","namespace":"ignored","fields":[
            {"name":"own","type":{"type":"enum","name":"E","symbols":["IN_B"]}},
            {"name":"short","type":"E"}, {"name":"full","type":"a.E"}, {"name":"free","type":"Free"}]}},
        {"name":"after","type":{"type":"E"}}]}"#;
    let inner = r#"{"own":"IN_B","short":"IN_B","full":"IN_A","free":"FREE"}"#;
    let expected = format!(r#"{{"own":"IN_A","free":"FREE","inner":{inner},"after":"IN_A"}}"#);
    assert_eq!(decode(&schema(text), &[0; 7]), Ok(expected));
}

#[test]
fn a_schema_can_use_the_types_of_its_references() {
    let user = r#"{"type":"record","name":"geo.User","fields":[{"name":"home","type":"Address"}]}"#;
    let by_name = parse_with(r#""geo.User""#, &[ADDRESS, user]).expect("a name");
    assert_eq!(decode(&by_name, b"\x02").as_deref(), Ok(r#"{"home":{"zip":1}}"#));
    assert_eq!(by_name.normal_form(), br#""geo.User""#);

    // Both events have their own copy of the address.
    let [moved, left] = ["Moved", "Left"]
        .map(|name| record(&format!(r#"{{"name":"{name}","type":{ADDRESS}}}"#)).replacen('R', name, 1));
    let events = parse_with(r#"["Moved","Left"]"#, &[&moved, &left]).expect("a union");
    assert_eq!(encode(&events, r#"{"Left":{"zip":3}}"#), Ok(vec![2, 6]));

    assert_has(parse_with(user, &[]).unwrap_err(), "add a reference");
    assert_has(parse_with(&ADDRESS.replace("int", "long"), &[ADDRESS]).unwrap_err(), "defined twice");
    parse_with(ADDRESS, &[ADDRESS]).expect("the copy is equal");
    assert_has(parse_with(user, &["{}"]).unwrap_err(), "in the reference other.avsc");
}

#[test]
fn the_normal_form_ignores_spelling_and_keeps_meaning() {
    let plain = r#"{"type":"record","name":"shop.R","doc":"http://a /* é */","aliases":["shop.P","shop.Q"],"fields":[
        {"name":"a","type":"double","default":1},{"name":"b","type":["null","shop.R"]}]}"#;
    let spelled = r#"// The "licence".
        { "fields": [ {"default": 1.0, "type": {"type": "double"}, "name": "a", "order": "ascending", "aliases": []},
                      /* é */ {"name": "b", "type": [{"type": "null"}, "R"], "doc": null} ],
          "aliases": ["Q", "P"], "doc": "http:\/\/a /* \u00e9 */", "namespace": "shop", "name": "R", "type": "record" } // end"#;
    let form = schema(plain).normal_form();
    for same in [spelled, &spelled.replace('\n', "\r\n"), &plain.replace(":1}", r#":"1.0"}"#)] {
        assert_eq!(schema(same).normal_form().escape_ascii().to_string(), form.escape_ascii().to_string());
    }
    for (old, new) in [
        ("é", "e"),
        (":1}", ":2}"),
        (r#","default":1"#, ""),
        ("shop.P", "P2"),
        ("shop.R", "shop2.R"),
        (r#""record""#, r#""error""#),
        (r#"["null","shop.R"]"#, r#"["shop.R","null"]"#),
        (r#""double""#, r#"{"type":"double","unit":"m"}"#),
        (r#""name":"b""#, r#""name":"b","order":"ignore""#),
    ] {
        assert_ne!(schema(&plain.replace(old, new)).normal_form(), form, "{new}");
    }
    let [a, b] = [r#"{"name":"a","type":"int"}"#, r#"{"name":"b","type":"int"}"#];
    assert_ne!(schema(&record(&[a, b].join(","))).normal_form(), schema(&record(&[b, a].join(","))).normal_form());
}

#[test]
fn a_schema_has_at_most_64_levels() {
    let mut records = r#""int""#.to_owned();
    let mut arrays = records.clone();
    for level in 1..=SCHEMA_DEPTH_MAX + 1 {
        records =
            format!(r#"{{"type":"record","name":"R{level}","fields":[{{"name":"a","type":["null",{records}]}}]}}"#);
        arrays = format!(r#"{{"type":"array","items":{arrays}}}"#);
        if level == SCHEMA_DEPTH_MAX {
            assert_matches!((shape(&records), shape(&arrays)), (Shape::Struct(_), Shape::Array(_)));
        }
    }
    for text in [records, arrays, "[".repeat(500_000)] {
        assert_has(parse(&text, Strictness::Stored).unwrap_err(), "more than 64 levels");
    }
}

#[test]
fn a_long_namespace_cannot_fill_the_memory() {
    let aliases = vec![r#""a""#; 100_000].join(",");
    let text = format!(r#"{{"type":"fixed","name":"{}.F","size":1,"aliases":[{aliases}]}}"#, "n".repeat(500_000));
    assert_has(parse(&text, Strictness::Stored).unwrap_err(), "shorter namespaces");
}

#[test]
fn recursive_types_and_mixed_unions_have_the_shape_json() {
    for (text, expected) in [
        (r#""float""#, Shape::Double),
        (r#"["long","null"]"#, Shape::Long),
        (r#"["null","int","string"]"#, Shape::Json),
        (r#"{"type":"enum","name":"E","symbols":["A"]}"#, Shape::String),
        (r#"{"type":"fixed","name":"F","size":1}"#, Shape::Bytes),
        (&logical("long", "local-timestamp-micros"), Shape::Timestamp),
    ] {
        assert_eq!(shape(text), expected, "{text}");
    }
    let tree = r#"{"type":"record","name":"T","fields":[{"name":"parts","type":{"type":"array","items":"T"}}]}"#;
    assert_eq!(shape(tree), fields([("parts", Shape::Array(Box::new(Shape::Json)))]));
    let outer =
        format!(r#"{{"name":"t","type":{tree}}},{{"name":"a","type":{ADDRESS}}},{{"name":"b","type":"geo.Address"}}"#);
    let address = fields([("zip", Shape::Int)]);
    assert_eq!(shape(&record(&outer)), fields([("t", Shape::Json), ("a", address.clone()), ("b", address)]));
}

#[test]
fn a_shape_is_bounded_and_keeps_all_columns() {
    // Each record has the one before it twice.
    let mut columns = vec![r#"{"name":"c0","type":{"type":"record","name":"T0","fields":[]}}"#.to_owned()];
    for level in 1..200 {
        let parts = ["a", "b"].map(|name| format!(r#"{{"name":"{name}","type":"T{}"}}"#, level - 1)).join(",");
        columns
            .push(format!(r#"{{"name":"c{level}","type":{{"type":"record","name":"T{level}","fields":[{parts}]}}}}"#));
    }
    let shape = shape(&record(&columns.join(",")));
    assert!(format!("{shape:?}").matches("(\"").count() <= 10_200);
    let Shape::Struct(columns) = shape else { panic!("{shape:?}") };
    assert_eq!(columns.len(), 200);
    assert_eq!(columns[199].1, Shape::Json);
}

#[test]
fn the_text_for_a_shape_has_that_shape_and_takes_null_everywhere() {
    let point = fields([("x", Shape::Int)]);
    let all = fields([
        ("flag", Shape::Boolean),
        ("count", Shape::Long),
        ("ratio", Shape::Double),
        ("price", Shape::Decimal { precision: 10, scale: 2 }),
        ("name", Shape::String),
        ("data", Shape::Bytes),
        ("at", Shape::Timestamp),
        ("day", Shape::Date),
        ("hour", Shape::Time),
        ("a", fields([("b", point.clone())])),
        ("a_b", Shape::Array(Box::new(Shape::Map(Box::new(point))))),
    ]);
    let text = Schema::text_after(None, SchemaType::Avro, "shop.Row", &all).expect("valid names");
    assert_eq!(shape(&text), all);
    assert_eq!(encode(&schema(&text), "{}"), Ok(vec![0; 11]));
    encode(&schema(&text), r#"{"a_b":[null,{"k":null,"l":{"x":null}}]}"#).expect("nullable");

    assert_eq!(Schema::text_after(None, SchemaType::Avro, "Key", &Shape::Json).as_deref(), Ok(r#""string""#));
    assert_has(
        Schema::text_after(None, SchemaType::Avro, "Row", &fields([("a b", Shape::Int)])).unwrap_err(),
        r#""a b""#,
    );
}

#[test]
fn messages_have_no_control_characters_of_names() {
    let text = record(r#"{"name":"a\n\u001b","type":"int"}"#);
    assert_has(parse(&text, Strictness::New).unwrap_err(), "field a   of record R");

    let stored = parse(&text, Strictness::Stored).expect("stored");
    let mismatch = encode(&stored, r#"{"b\n":1}"#).unwrap_err();
    assert_eq!(mismatch.pointer(), "/b\n");
    assert_eq!(mismatch.to_string(), "at /b : the schema has no such field: remove it, or use one of [a  ]");

    let lines = stored.conflicts(&schema(&record("")), levada_model::CompatibilityPolicy::Strict, ["new", "old"]);
    assert_has(&lines[0], "the field a   has no default");
}
