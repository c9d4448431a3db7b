//! The shapes of messages, and the schemas for shapes.

use levada_converter::{Message, Schema, Shape};
use levada_model::SchemaType;

use super::{decode, encode, parse, proto3};

fn object(fields: &[(&str, Shape)]) -> Shape {
    Shape::Struct(fields.iter().map(|(name, shape)| ((*name).to_owned(), shape.clone())).collect())
}

/// The fields and the levels of a shape.
fn measure(shape: &Shape) -> (usize, usize) {
    let Shape::Struct(fields) = shape else { return (0, 0) };
    let inner = fields.iter().map(|(_, shape)| measure(shape));
    inner.fold((fields.len(), 1), |(count, depth), (more, below)| (count + more, depth.max(below + 1)))
}

#[test]
fn each_type_has_its_shape() {
    for (kind, shape) in [
        ("sint32", Shape::Int),
        ("uint32", Shape::Long),
        ("fixed64", Shape::Decimal { precision: 20, scale: 0 }),
        ("float", Shape::Double),
        ("E", Shape::String),
        ("repeated bytes", Shape::Array(Box::new(Shape::Bytes))),
        ("map<int32, N>", Shape::Map(Box::new(object(&[("b", Shape::Boolean), ("m", Shape::Json)])))),
        ("M", Shape::Json),
        ("google.protobuf.Timestamp", Shape::Timestamp),
        ("google.protobuf.Duration", Shape::String),
        ("google.protobuf.Int64Value", Shape::Long),
        ("google.protobuf.ListValue", Shape::Json),
        ("google.protobuf.Any", Shape::Json),
        ("confluent.type.Decimal", Shape::Json),
    ] {
        let schema = proto3(&format!("{kind} v = 1; enum E {{ A = 0; }} message N {{ bool b = 1; M m = 2; }}"));
        assert_eq!(schema.shape(Message::default()), object(&[("v", shape)]), "{kind}");
    }
}

#[test]
fn types_that_double_at_each_level_have_a_bounded_shape() {
    let types: String =
        (0..200).map(|n| format!("message M{n} {{ optional M{0} a = 1; optional M{0} b = 2; }}", n + 1)).collect();
    let shape = parse(&format!("{types} message M200 {{}}")).shape(Message::default());
    assert_eq!(measure(&shape), (10_002, 64));
}

#[test]
fn the_schema_for_a_shape_has_that_shape_and_keeps_its_values() {
    let line = object(&[("line", object(&[]))]);
    let shape = object(&[
        ("ID", Shape::Long),
        ("n", Shape::Int),
        ("ok", Shape::Boolean),
        ("AT", Shape::Timestamp),
        ("total", Shape::Decimal { precision: 9, scale: 2 }),
        ("LINES", Shape::Array(Box::new(line))),
        ("rates", Shape::Map(Box::new(Shape::Double))),
        ("rates_entry", object(&[("message", Shape::String)])),
        ("_1", object(&[("raw", Shape::Bytes)])),
    ]);
    for name in ["Row", "io.confluent.google.Row"] {
        let schema = parse(&Schema::text_after(None, SchemaType::Protobuf, name, &shape).expect("expressible"));
        assert_eq!(schema.message_name(Message::default()), Some(name));
        assert_eq!(schema.shape(Message::default()), shape);
        let json =
            r#"{"ID":0,"ok":false,"AT":"2026-01-31T12:00:00Z","total":1.50,"LINES":[{"line":{}}],"rates":{"a":0.5}}"#;
        assert_eq!(decode(&schema, &encode(&schema, json).expect("fits")).expect("valid"), json);
        assert_eq!(encode(&schema, r#"{"ID":null,"LINES":null,"total":null}"#), Ok(vec![]));
    }
}

#[test]
fn dates_times_and_json_become_strings() {
    let shape = object(&[("d", Shape::Date), ("t", Shape::Time), ("j", Shape::Json)]);
    let text = "syntax = \"proto3\";\npackage p;\n\nmessage Row {\n  optional string d = 1;\n  optional string t = 2;\n  \
                optional string j = 3;\n}\n";
    assert_eq!(Schema::text_after(None, SchemaType::Protobuf, "p.Row", &shape).as_deref(), Ok(text));
}

#[test]
fn a_shape_that_protobuf_cannot_express_is_rejected() {
    let list = Shape::Array(Box::new(Shape::Int));
    for (name, shape, part) in [
        ("Row", Shape::Long, "put the value into a struct"),
        ("Row", object(&[("a", Shape::Array(Box::new(list.clone())))]), "at the field a: Protobuf has no array"),
        ("Row", object(&[("a", Shape::Map(Box::new(list)))]), "put the inner one into a struct"),
        ("Row", object(&[("a b", Shape::Int)]), r#"invalid name "a b": Protobuf allows only"#),
        ("my-topic", object(&[]), r#"invalid name "my-topic""#),
        ("Row", object(&[("a", Shape::Int), ("A", Shape::Int)]), "conflicts with field 'A'"),
    ] {
        let error = Schema::text_after(None, SchemaType::Protobuf, name, &shape).expect_err(part).0;
        assert!(error.contains(part), "{error}");
    }
}
