//! What Confluent's registry accepts, and how its code spells and counts. The expected values are answers of its
//! release 8.3.1.

use std::assert_matches;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use levada_converter::{Difference, Input, Message, MovedMessages, Numbering, Schema, Shape, SoughtSchema};
use levada_model::{CompatibilityPolicy, SchemaId};
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::FileDescriptorProto;

use super::{LEGACY, SHOP, decode, encode, parse, parse_with};

const OUTER: &str = "syntax = 'proto3'; package p;
    message Outer { map<string, p.Outer.A>m = 1; // The tags.
    message A { int32 a = 1; } message B { string b = 1; } map<int32, bool> last = 2; }";

fn difference(sought: &str, stored: &str) -> Option<Difference> {
    SoughtSchema::new(&parse(sought)).difference(&parse(stored))
}

/// The last message index that the encoder writes.
fn index_of(schema: &Schema, name: &str) -> u8 {
    let mut out = Vec::new();
    schema
        .encode(SchemaId(1), schema.message(Some(name)).expect("it exists"), b"{}", Input::Plain, &mut out)
        .expect("valid");
    out.last().expect("an index") / 2
}

/// The index of a nested message for Java's deserializer, in a text with one outer message.
fn blocks_before(text: &str, name: &str) -> u8 {
    text[..text.find(&format!("message {name} ")).expect("it exists")].matches("message ").count() as u8 - 1
}

#[test]
fn what_only_confluent_accepts_converts_its_records() {
    for (text, payload, json) in [
        (
            "option (team) = 'a'; message M { int32 a = 1 [(validate.rules).int32.gt = 0, other = b]; }",
            &b"\x08\x01"[..],
            r#"{"a":1}"#,
        ),
        (
            "option (x) = [1, 2]; message M { int32 a = 1 [(y) = -inf, (z) = { [e]: 1 }, default = 3]; }",
            b"",
            r#"{"a":0}"#,
        ),
        ("import 'lost.proto'; message M { int32 a = 1; }", b"\x08\x01", r#"{"a":1}"#),
        ("import 'loop.proto'; import 'loop.proto'; message M { L l = 1; }", b"\x0a\x00", r#"{"l":{}}"#),
        (
            "enum A { UNKNOWN = 0; } enum B { UNKNOWN = 0; } message M { A a = 1; B b = 2; }",
            b"",
            r#"{"a":"UNKNOWN","b":"UNKNOWN"}"#,
        ),
        ("enum A { X = 1; Y = 1; } enum B {} message M { A a = 1; B b = 2; }", b"\x08\x01", r#"{"a":"X","b":0}"#),
        (
            "message M { int32 name = 1; int32 Name = 2; int32 a_b = 3; int32 aB = 4; }",
            b"\x10\x02\x20\x04",
            r#"{"name":0,"Name":2,"a_b":0,"aB":4}"#,
        ),
        ("message M { reserved 1 to 5, 3; oneof o {} int32 a = 1; int32 b = 19001; }", b"\x08\x01", r#"{"a":1,"b":0}"#),
        (
            "message M { message a {} a a = 1; repeated int32 b = 2 [packed = false]; }",
            b"\x10\x01\x10\x02",
            r#"{"b":[1,2]}"#,
        ),
        ("package io.google; message M { google.protobuf.Duration d = 1; }", b"\x0a\x02\x08\x01", r#"{"d":"1s"}"#),
    ] {
        let schema =
            parse_with(&format!("syntax = 'proto3'; {text}"), &[("loop.proto", "import 'loop.proto'; message L {}")]);
        let schema = schema.expect(text);
        assert_eq!(decode(&schema, payload).expect(text), json);
        assert_eq!(encode(&schema, json).expect(text), payload, "{text}");
        assert!(!schema.has_exact_descriptor(), "{text}");
    }
    assert!([SHOP, LEGACY].iter().all(|text| parse(text).has_exact_descriptor()));
}

#[test]
fn a_decimal_of_connect_has_its_digits_without_the_import_of_its_option() {
    let text = r#"syntax = "proto3"; import "confluent/type/decimal.proto"; message Row {
        confluent.type.Decimal total = 1 [(confluent.field_meta) = {
          params: [ { value: "12", key: "precision" }, { value: "2", key: "scale" } ] }];
        int32 n = 2 [(confluent.field_meta) = { params: [ { key: "connect.type", value: "int16" } ] }]; }"#;
    let [bare, importing] =
        [text, &text.replace("message Row", "import 'confluent/meta.proto'; message Row")].map(parse);
    let other_scale = parse(&text.replace(r#""2""#, r#""3""#));
    let shapes: [Shape; 3] = [&bare, &importing, &other_scale].map(|schema| schema.shape(Message::default()));
    assert!(shapes[0] == shapes[1] && shapes[0] != shapes[2], "{shapes:?}");
    assert_eq!(
        decode(&bare, b"\x0a\x08\x0a\x02\x08\x02\x10\x0c\x18\x02\x10\x07").expect("valid"),
        r#"{"total":20.50,"n":7}"#
    );
    assert_ne!(bare.normal_form(), other_scale.normal_form());
    assert_eq!(bare.normal_form(), parse(&text.replace('\n', " // A comment.\n")).normal_form());
    // Python builds its classes from the descriptor.
    let descriptor = STANDARD.decode(bare.serialized().expect("Protobuf")).expect("base64");
    let mut pool = prost_reflect::DescriptorPool::new();
    let decimal =
        parse("syntax = 'proto3'; package confluent.type; message Decimal {}").serialized().expect("Protobuf");
    let decimal = FileDescriptorProto::decode(&STANDARD.decode(decimal).expect("base64")[..]).expect("a descriptor");
    let decimal = FileDescriptorProto { name: Some("confluent/type/decimal.proto".to_owned()), ..decimal };
    pool.add_file_descriptor_proto(decimal).expect("valid");
    pool.decode_file_descriptor_proto(&descriptor[..]).expect("valid");
}

#[test]
fn a_file_with_only_a_public_import_has_the_messages_of_that_file() {
    let schema = parse_with("import public 'outer.proto';", &[("outer.proto", OUTER)]).expect("valid");
    assert_eq!(schema.message_name(Message::default()), Some("p.Outer"));
    assert_eq!(schema.read_message(&mut &[4, 0, 4][..]), schema.message(Some("p.Outer.B")));
    let private = parse_with("import 'outer.proto';", &[("outer.proto", OUTER)]).expect("valid");
    assert_eq!(private.message_name(Message::default()), None);
}

#[test]
fn each_numbering_has_a_text_in_which_java_and_the_broker_count_alike() {
    let written = Numbering::Descriptor.spell(OUTER);
    let proto2 = "package p; message Outer { map<string, A> m = 1; message A {} message B {} }";
    for (numbering, text, expected) in [
        (Numbering::Descriptor, OUTER, [1, 2]),
        (Numbering::Descriptor, proto2, [1, 2]),
        (Numbering::Text, OUTER, [0, 1]),
        (Numbering::Text, &written, [1, 2]),
        (Numbering::Normalized, OUTER, [0, 1]),
        (Numbering::Normalized, &written, [0, 1]),
    ] {
        let spelled = numbering.spell(text);
        let schema = parse(&spelled);
        assert_eq!(["p.Outer.A", "p.Outer.B"].map(|name| index_of(&schema, name)), expected, "{spelled}");
        assert_eq!(["A", "B"].map(|name| blocks_before(&spelled, name)), expected, "{spelled}");
        assert_eq!((numbering.spell(&spelled), schema.has_exact_descriptor()), (spelled.clone(), true));
        assert!(SoughtSchema::new(&schema).difference(&parse(text)).is_some(), "{spelled}");
    }
    assert!(written.contains("// The tags.") && written.contains("map<int32, bool> last"), "{written}");
    for text in [OUTER, SHOP, LEGACY] {
        assert_eq!(parse(&Numbering::Descriptor.spell(text)).normal_form(), parse(text).normal_form());
    }
}

#[test]
fn only_a_text_that_was_printed_from_a_descriptor_is_corrected() {
    let printed = parse(&parse(OUTER).serialized().expect("Protobuf")).text().clone();
    assert_eq!(blocks_before(&parse(&printed).corrected_text().expect("it hides a map"), "B"), 2);
    assert_eq!(parse(OUTER).corrected_text(), None);
}

#[test]
fn the_spellings_of_java_find_a_schema_and_a_change_does_not() {
    let stored = "package p; import 'google/protobuf/empty.proto'; import 'google/protobuf/any.proto';
        message M { reserved 8, 7; oneof k { int32 a = 1; N b = 2; } optional bytes c = 3 [default = 'abc'];
        optional double d = 4 [(r).low = 1, (r).tags = 'x' 'y', (r).tags = 'z']; message N {} map<string, N> m = 5; enum E { B = 1; A = 0; } }";
    let java = r#"syntax = "proto2"; package p; import "google/protobuf/any.proto"; import "google/protobuf/empty.proto";
        message M { reserved 7; reserved 8; optional bytes c = 3 [default = abc, json_name = "c"];
        optional double d = 4 [(p.r) = { tags: ["xy", "z"], low: 1.0 }]; repeated .p.M.mEntry m = 5;
        oneof k { int32 a = 1; .p.M.N b = 2; }
        message N {} message mEntry { option map_entry = true; optional string key = 1; optional .p.M.N value = 2; }
        enum E { B = 1; A = 0; } }"#;
    assert_eq!(difference(java, stored), Some(Difference::default()));
    let reordered = Some(Difference { is_reordered: true, ..Difference::default() });
    assert_eq!(difference(&java.replace("B = 1; A = 0;", "A = 0; B = 1;"), stored), reordered);
    assert_eq!(
        difference(&java.replace("int32 a = 1; .p.M.N b = 2;", ".p.M.N b = 2; int32 a = 1;"), stored),
        reordered
    );
    for (old, new) in [
        ("abc", "abd"),
        ("1.0", "-1.0"),
        (r#""xy", "z""#, r#""z", "xy""#),
        ("oneof k", "oneof l"),
        ("oneof k { int32 a = 1;", "optional int32 a = 1; oneof k {"),
        ("string key", "int32 key"),
        ("option map_entry = true;", ""),
        ("reserved 8", "reserved 9"),
        (r#"json_name = "c""#, r#"json_name = "x""#),
        ("message N {}", "message N {} message O {}"),
        ("optional double", "repeated double"),
        ("B = 1", "B = 2"),
    ] {
        assert_eq!(difference(&java.replace(old, new), stored), None, "{new}");
    }
    assert_eq!(difference("message A {} message B {}", "message B {} message A {}"), None);
}

#[test]
fn a_moved_map_is_a_difference_by_the_messages_that_it_moves() {
    for (text, moved) in [(OUTER, MovedMessages::Records), (&OUTER.replace("bool>", "B>"), MovedMessages::FieldTypes)] {
        assert_eq!(difference(text, &Numbering::Text.spell(text)), Some(Difference { moved, is_reordered: false }));
    }
}

#[test]
fn a_descriptor_finds_the_text_from_which_confluent_has_dropped_its_custom_options() {
    let head =
        "import 'google/protobuf/descriptor.proto'; extend google.protobuf.FieldOptions { optional int32 low = 5000; }";
    let [with, without] =
        ["[(low) = 1]", ""].map(|option| format!("{head} message M {{ optional int32 a = 1 {option}; }}"));
    assert_eq!(difference(&parse(&with).serialized().expect("Protobuf"), &without), Some(Difference::default()));
    assert_eq!(difference(&with, &without), None);
}

#[test]
fn a_oneof_with_a_new_name_must_keep_its_fields() {
    let old = parse("message M { oneof how { string card = 1; string iban = 2; } }");
    for (fields, conflicts) in
        [("string card = 1;", 1), ("string card = 1; string iban = 2;", 0), ("bool cash = 3;", 0)]
    {
        let new = parse(&format!("message M {{ oneof way {{ {fields} }} }}"));
        assert_eq!(new.conflicts(&old, CompatibilityPolicy::Strict, ["new", "old"]).len(), conflicts, "{fields}");
    }
}

#[test]
fn a_text_that_only_the_registry_accepts_has_a_warning_and_no_records_and_can_be_corrected() {
    for (body, cause) in [
        ("int32 a = 1; int32 b = 01;", "line 1, column 55: field number '1' is used twice"),
        ("int32 a = 1; oneof o { int32 b = 1; int32 a = 3; }", "is used twice"),
        ("int32 a = 1; int32 a = 2;", "name 'M.a' is defined twice"),
        ("map<string, bool> m = 3; map<string, bool> m = 4;", "is defined twice"),
        ("message N {} message N {}", "name 'M.N' is defined twice"),
        ("int32 a = 0; int32 b = 0x0; enum E { Z = 0; }", "numbers must be between"),
        ("int32 a = -1; int32 b = 536870912 [(x) = { y: 1 }, (z) = -1];", "numbers must be between"),
        ("int32 a-1-b = 1; N-n c- = 7; message N-n {}", "found '-'"),
        ("int32 a.b = 1;", "found '.'"),
    ] {
        let schema = parse(&format!("syntax = 'proto3'; message M {{ {body} }}"));
        let warnings = schema.warnings();
        assert_matches!(&warnings[..], [only] if only.contains(cause), "{body}: {warnings:?}");
        assert!(decode(&schema, b"").is_err_and(|error| error.detail() == warnings[0]), "{body}");
        assert!(encode(&schema, "{}").is_err() && schema.serialized().is_none() && !schema.has_exact_descriptor());
    }
    let [wrong, other, right] = ["b = 1", "b = 0", "b = 2"]
        .map(|field| format!("syntax = 'proto3'; message M {{ int32 a = 1; int32 {field}; }}"));
    assert_eq!(difference(&wrong, &other), None);
    assert_eq!(parse(&right).conflicts(&parse(&wrong), CompatibilityPolicy::Strict, ["a", "b"]), [""; 0]);
}
