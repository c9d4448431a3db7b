//! Texts, descriptors, imports, and the limits of schemas.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use levada_converter::Input;
use levada_model::SchemaId;
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};

use super::{LEGACY, SHOP, decode, parse, parse_with, proto3};

const SHOP_DESCRIPTOR: &str = include_str!("shop.base64");
const LEGACY_DESCRIPTOR: &str = include_str!("legacy.base64");

fn read(descriptor: &str) -> FileDescriptorProto {
    let bytes = STANDARD.decode(descriptor.replace('\n', "")).expect("base64");
    FileDescriptorProto::decode(&bytes[..]).expect("a descriptor")
}

fn write(descriptor: &FileDescriptorProto) -> String {
    STANDARD.encode(descriptor.encode_to_vec())
}

#[track_caller]
fn assert_invalid(text: &str, references: &[(&str, &str)], part: &str) {
    let error = parse_with(text, references).expect_err(part).0;
    assert!(error.contains(part), "{error}");
    assert!(error.len() < 700, "{error}");
}

#[test]
fn a_text_and_the_descriptor_that_protoc_makes_of_it_have_one_normal_form() {
    for (text, descriptor) in [(SHOP, SHOP_DESCRIPTOR), (LEGACY, LEGACY_DESCRIPTOR)] {
        let forms = [text, descriptor, &parse(text).serialized().expect("Protobuf")]
            .map(|text| String::from_utf8(parse(text).normal_form()).expect("a text"));
        assert_eq!(forms[0], forms[1]);
        assert_eq!(forms[0], forms[2]);
    }
}

#[test]
fn printing_and_parsing_returns_the_descriptor() {
    let mut expected = read(SHOP_DESCRIPTOR);
    expected.name = Some("default".to_owned());
    // protoc gives a method empty options for its `{}`.
    expected.service[0].method[0].options = None;
    assert_eq!(read(&parse(SHOP_DESCRIPTOR).serialized().expect("Protobuf")), expected);

    let [direct, printed] = [LEGACY, LEGACY_DESCRIPTOR].map(|text| parse(text).serialized().expect("Protobuf"));
    assert_eq!(direct, printed);
}

#[test]
fn the_text_of_a_descriptor_has_its_custom_options_maps_and_groups() {
    let text = [SHOP_DESCRIPTOR, LEGACY_DESCRIPTOR].map(|descriptor| parse(descriptor).text().to_string()).concat();
    for line in [
        r#"import public "google/protobuf/timestamp.proto";"#,
        r#"option (.confluent.file_meta) = { doc: "Größe \"XL\"\n\001" };"#,
        r#"int64 order_id = 1 [json_name = "id"];"#,
        "map<string, .io.confluent.shop.Order.Line> lines_by_name = 9;",
        "optional string note = 3;",
        r#"params: { key: "precision", value: "9" }, params: { key: "scale", value: "2" } }];"#,
        "reserved 1000 to max;",
        "repeated group Result = 7 {",
        r#"(old.limits) = { low: -1.5, high: 1e300, raw: "\xff", Inner: { on: true } }];"#,
        "(old.marks) = 2, (old.marks) = -1];",
    ] {
        assert!(text.contains(line), "{line} is not in {text}");
    }
}

#[test]
fn the_normal_form_ignores_spelling_and_keeps_order_defaults_and_options() {
    let base = "package p; message M { optional int32 a_b = 1 [default = 16]; map<string, M> m = 2; }";
    for same in [
        "\u{feff}syntax = 'proto2'; // A comment\r\npackage p;\r\nmessage M {\r\noptional int32 a_b = 1
        [json_name = 'aB', default = 0x10]; /* { */ map<string, .p.M> m = 2; }",
        // As Java's serializer writes a map.
        "package p; message M { optional int32 a_b = 1 [default = 16]; repeated .p.M.MEntry m = 2;
        message MEntry { option map_entry = true; optional string key = 1; optional .p.M value = 2; } }",
    ] {
        assert_eq!(parse(same).normal_form(), parse(base).normal_form(), "{same}");
    }
    for other in [
        base.replace("16", "17"),
        base.replace("16", "16, json_name = 'x'"),
        base.replace("16", "16, deprecated = true"),
        "package p; message M { map<string, M> m = 2; optional int32 a_b = 1 [default = 16]; }".to_owned(),
    ] {
        assert_ne!(parse(&other).normal_form(), parse(base).normal_form(), "{other}");
    }
}

#[test]
fn imports_come_from_references_also_through_chains_of_public_imports() {
    let references = [
        ("c.proto", "syntax = 'proto3'; package c; message C { int32 n = 1; }"),
        ("b.proto", "import public 'c.proto';"),
        ("a.proto", "import public 'b.proto';"),
        ("private.proto", "import 'c.proto';"),
    ];
    let schema = parse_with("import 'a.proto'; message M { optional c.C c = 1; }", &references).expect("valid");
    assert_eq!(decode(&schema, b"\x0a\x02\x08\x05").expect("valid"), r#"{"c":{"n":5}}"#);
    let descriptor = schema.serialized().expect("Protobuf");
    assert_eq!(read(&descriptor).dependency, ["a.proto"]);
    assert_eq!(parse_with(&descriptor, &references).expect("valid").normal_form(), schema.normal_form());
    // A type that is imported wins over an inner one that is not.
    let references = [references[0], references[3], ("outer.proto", "message C { optional bool on = 1; }")];
    let text = "package c; import 'private.proto'; import 'outer.proto'; message M { optional C c = 1; }";
    assert_eq!(
        decode(&parse_with(text, &references).expect("valid"), b"\x0a\x02\x08\x01").expect("valid"),
        r#"{"c":{"on":true}}"#
    );
}

#[test]
fn a_hundred_references_that_all_import_each_other_publicly_are_linked() {
    let names: Vec<_> = (0..100).map(|index| format!("{index}.proto")).collect();
    let imports: Vec<_> = names.iter().map(|name| format!("import public '{name}';")).collect();
    let texts: Vec<_> = (0..100).map(|index| imports[..index].concat() + &format!("message M{index} {{}}")).collect();
    let references: Vec<_> = names.iter().zip(&texts).map(|(name, text)| (&**name, &**text)).collect();
    parse_with("import '99.proto'; message M { optional M0 m = 1; }", &references).expect("valid");
}

#[test]
fn all_built_in_files_can_be_imported_and_win_over_references_of_their_names() {
    let types = "calendar_period color date datetime dayofweek decimal expr fraction interval latlng localized_text \
                 money month phone_number postal_address quaternion timeofday";
    let known = "any api descriptor duration empty field_mask source_context struct timestamp type wrappers";
    let confluent = "meta type/decimal types/decimal type/variant";
    let mut text = String::new();
    for (folder, names) in [("google/type", types), ("google/protobuf", known), ("confluent", confluent)] {
        text.extend(names.split(' ').map(|name| format!("import '{folder}/{name}.proto';")));
    }
    text += "message M { optional google.protobuf.Timestamp at = 1; optional google.type.Date day = 2; }";
    let own = "syntax = 'proto3'; package google.protobuf; message Timestamp { int64 seconds = 1; int32 nanos = 2; }";
    let schema = parse_with(&text, &[("google/protobuf/timestamp.proto", own)]).expect("valid");
    let json = r#"{"at":"1970-01-01T00:00:00Z","day":{"year":0,"month":0,"day":3}}"#;
    assert_eq!(decode(&schema, b"\x0a\x00\x12\x02\x18\x03").expect("valid"), json);
    // Clients register such a file before they refer to it.
    assert_eq!(decode(&parse(own), b"").expect("valid"), r#"{"seconds":0,"nanos":0}"#);
    let descriptor = prost_reflect::DescriptorPool::global().get_file_by_name("google/protobuf/descriptor.proto");
    parse(&write(descriptor.expect("built in").file_descriptor_proto()));
}

#[test]
fn an_invalid_text_is_rejected_with_its_line_and_column() {
    for (text, part) in [
        ("syntax = 'proto3';\nmessage M {\n  int32 a 1;\n}", "line 3, column 11: expected '='"),
        ("syntax = 'proto3';\nmessage M {\n  Lost a = 1;\n}", "line 3, column 3: name 'Lost' is not defined"),
        ("message M {\n  option (a) = 1; optional Lost a = 1; }", "line 2: name 'Lost' is not defined"),
        ("option (a) = 1\nmessage M {} option (b) = 2;", "line 2: expected ';'"),
        ("syntax = 'proto3';\nmessage M { int32 a = 4294967296; }", "line 2, column 23"),
        ("message M {}\nenum M { A = 0; }", "line 2, column 6: name 'M' is defined twice"),
        ("// x\n edition = \"2023\";", "line 2, column 2: Protobuf editions are not supported"),
        (
            "\nimport 'Cargo.toml'; message M { optional Lost a = 1; }",
            r#"also, line 2, column 1: the import "Cargo.toml" is not built in: register"#,
        ),
        ("import 'bad.proto';", r#"in the reference "bad.proto": line 1, column 9: expected an identifier"#),
        ("message E { option map_entry = true; optional int32 key = 1; }", "write map<KEY, VALUE>"),
        (r#"{"type": "string"}"#, "line 1, column 1: expected"),
        ("nonsense", "expected the text of a .proto file, or its descriptor in base64"),
    ] {
        assert_invalid(text, &[("bad.proto", "message {")], part);
    }
}

#[test]
fn a_schema_on_which_the_linker_panics_is_read_without_it() {
    let text =
        "package google.protobuf; option java_package = 5; message FileOptions { optional int32 java_package = 1; }";
    assert_eq!(decode(&parse(text), b"\x08\x05").expect("valid"), r#"{"java_package":5}"#);
}

#[test]
fn texts_that_would_exhaust_the_libraries_are_rejected_first() {
    let option = "import 'google/protobuf/descriptor.proto'; message R { optional R r = 1; }
                  extend google.protobuf.FileOptions { optional R r = 5000; } option (r)";
    parse(&format!("{option} = {}{};", "{ r ".repeat(63), "{".to_owned() + &"}".repeat(64)));
    let numbers: Vec<_> = (1..=1_001).map(|number| number.to_string()).collect();
    let values: String = (0..=10_000).map(|number| format!("V{number} = {number};")).collect();
    for (text, part) in [
        (format!("{option} = {}", "{ r ".repeat(100_000)), "more than 64 levels"),
        (format!("{option} = {{ {}", "r < # >\n /* > */ s: '\\'>' ".repeat(1_000)), "more than 64 levels"),
        (format!("{option}{} = {{}};", ".r".repeat(100_000)), "more than 64 levels"),
        (format!("{option}{} = {}", ".r".repeat(40), "{ r ".repeat(40)), "more than 64 levels"),
        ("message M {".repeat(50_000), "more than 64 levels"),
        ("message M {".repeat(40) + &"}".repeat(40), "more than 31 levels"),
        (";".repeat(100_001), "more than 100000 declarations"),
        (format!("message {} {{}}", "M".repeat(501)), "more than 500 bytes"),
        (format!("message M {{ reserved {}; }}", numbers.join(",")), "more than 1000 ranges"),
        ("message M { extensions 1, 2, 3, 4, 5 to 6 [a = 1]; }".to_owned(), "split the statement"),
        (format!("message M {{ optional bool {} = 1; }}", "a".repeat(499)), "more than 500 bytes"),
        (format!("message M {{ oneof o {{ {} }} }}", "bool a = 1;".repeat(1_001)), "more than 1000 fields"),
        (
            format!("message M {{ extend M {{ {} }} }}", "optional bool a = 1;".repeat(1_001)),
            "more than 1000 extensions",
        ),
        (format!("enum E {{ {values} }}"), "more than 10000 values"),
        ("x".repeat(100_000) + ";", "line 1, column 1"),
    ] {
        assert_invalid(&text, &[], part);
    }
}

#[test]
fn an_invalid_descriptor_is_rejected_and_its_names_never_become_syntax() {
    type Change = fn(&mut FileDescriptorProto);
    let changes: [(Change, &str); 7] = [
        (|file| file.syntax = Some("editions".to_owned()), "editions are not supported"),
        (|file| file.message_type[0].name = Some("A {} message B".to_owned()), "invalid name"),
        (|file| file.message_type[0].name = Some("A".repeat(100_000)), "more than 500 bytes"),
        (|file| file.package = Some("a; message B {} //".to_owned()), "invalid package"),
        (|file| file.message_type[0].field[1].default_value = Some("\"] //".to_owned()), "invalid default_value"),
        (|file| file.message_type[0].field[0].oneof_index = Some(-1), "invalid oneof_index"),
        (
            |file| {
                for _ in 0..120 {
                    let nested_type = std::mem::take(&mut file.message_type);
                    file.message_type.push(DescriptorProto { nested_type, ..Default::default() });
                }
            },
            "recursion limit",
        ),
    ];
    for (change, part) in changes {
        let mut file = read(LEGACY_DESCRIPTOR);
        change(&mut file);
        assert_invalid(&write(&file), &[], part);
    }
}

#[test]
fn message_indexes_count_the_entries_of_maps_unless_they_lead_to_one() {
    let schema = parse(SHOP);
    for (name, indexes) in [
        ("Order", &[0][..]),
        ("Receipt", &[2, 2]),
        ("Order.Before", &[4, 0, 0]),
        ("Order.Line", &[4, 0, 4]),
        ("Order.After", &[4, 0, 8]),
    ] {
        let name = format!("io.confluent.shop.{name}");
        let message = schema.message(Some(&name)).expect("it exists");
        let mut out = Vec::new();
        schema.encode(SchemaId(1), message, b"{}", Input::Plain, &mut out).expect("valid");
        assert_eq!(&out[5..], indexes);
        assert_eq!(schema.read_message(&mut &out[5..]), Ok(message));
        assert_eq!(schema.message_name(message), Some(&*name));
    }
    assert_eq!(schema.read_message(&mut &[2, 0][..]), schema.message(None));
    assert_eq!(schema.read_message(&mut &[4, 0, 2][..]), schema.message(Some(".io.confluent.shop.Order.Line")));
    for wrong in [&[][..], &[1], &[2], &[2, 1], &[2, 4], &[4, 0, 6], &[0xfe, 0xff, 0xff, 0xff, 0x0f]] {
        assert!(schema.read_message(&mut &*wrong).expect_err("no message").detail().contains("message indexes"));
    }
    for wrong in ["Order", "google.type.Money", "io.confluent.shop.Order.FlagsEntry"] {
        let error = schema.message(Some(wrong)).expect_err("no message");
        assert!(error.detail().ends_with("such as io.confluent.shop.Order"), "{error}");
    }
    assert!(proto3("").size_bytes() < schema.size_bytes());
}

#[test]
fn a_schema_without_messages_is_valid_but_has_no_records() {
    let schema = parse("enum E { A = 1; }");
    assert!(decode(&schema, b"").expect_err("no message").detail().contains("defines no message"));
    assert!(schema.read_message(&mut &[0][..]).is_err());
}
