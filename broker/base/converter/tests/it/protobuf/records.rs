//! The JSON of records, and the bytes for JSON.

use levada_converter::{Input, Message, Schema};
use levada_model::SchemaId;
use prost_reflect::prost::encoding::encode_varint;

use super::{LEGACY, SHOP, decode, encode, parse, proto3};

/// The bytes and the JSON give each other.
#[track_caller]
fn assert_both(schema: &Schema, bytes: &[u8], json: &str) {
    assert_eq!(decode(schema, bytes).as_deref(), Ok(json));
    assert_eq!(encode(schema, json).as_deref(), Ok(bytes), "{json}");
}

/// The JSON of the field `v` after it was encoded and decoded.
#[track_caller]
fn reread(schema: &Schema, value: &str) -> String {
    let json = decode(schema, &encode(schema, &format!(r#"{{"v":{value}}}"#)).expect(value)).expect(value);
    json[r#"{"v":"#.len()..json.len() - 1].to_owned()
}

fn delimited(tag: u8, bytes: &[u8]) -> Vec<u8> {
    let mut out = vec![tag];
    encode_varint(bytes.len() as u64, &mut out);
    [&out, bytes].concat()
}

#[test]
fn each_scalar_has_its_bytes_and_its_json() {
    let cases: [(&str, &[u8], &str); 19] = [
        ("int32", b"\x08\x96\x01", "150"),
        ("int32", b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", "-1"),
        ("int64", b"\x08\x80\x80\x80\x80\x80\x80\x80\x80\x80\x01", "-9223372036854775808"),
        ("uint32", b"\x08\xff\xff\xff\xff\x0f", "4294967295"),
        ("uint64", b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", "18446744073709551615"),
        ("sint32", b"\x08\xff\xff\xff\xff\x0f", "-2147483648"),
        ("sint64", b"\x08\x03", "-2"),
        ("fixed32", b"\x0d\x01\0\0\x80", "2147483649"),
        ("sfixed32", b"\x0d\xfe\xff\xff\xff", "-2"),
        ("fixed64", b"\x09\0\0\0\0\0\0\0\x80", "9223372036854775808"),
        ("sfixed64", b"\x09\xfe\xff\xff\xff\xff\xff\xff\xff", "-2"),
        ("float", b"\x0d\xcd\xcc\xcc\x3d", "0.1"),
        ("float", b"\x0d\0\0\xc0\x7f", r#""NaN""#),
        ("double", b"\x09\0\0\0\0\0\0\0\x80", "-0.0"),
        ("double", b"\x09\0\0\0\0\0\0\xf0\xff", r#""-Infinity""#),
        ("bool", b"\x08\x01", "true"),
        ("string", b"\x0a\x04\xc3\xa9\"\0", r#""é\"\u0000""#),
        ("bytes", b"\x0a\x02\xfb\xff", r#""+/8=""#),
        ("bytes", b"\x0a\x01\0", r#""AA==""#),
    ];
    for (kind, bytes, json) in cases {
        assert_both(&proto3(&format!("{kind} v = 1;")), bytes, &format!(r#"{{"v":{json}}}"#));
    }
}

#[test]
fn defaults_are_in_the_json_and_not_in_the_bytes_unless_a_field_has_presence() {
    let schema = parse(SHOP);
    assert_both(&schema, b"", r#"{"order_id":0,"lines_by_name":{},"state":"NEW","flags":{}}"#);
    let json = r#"{"order_id":0,"lines_by_name":{},"note":"","card":"","state":"NEW","flags":{"0":false}}"#;
    assert_both(&schema, b"\x1a\0\x2a\0\x52\x04\x08\0\x10\0", json);
    assert_eq!(encode(&schema, r#"{"note":null,"card":null,"cash":null,"flags":null,"state":"FRESH"}"#), Ok(vec![]));
}

#[test]
fn bytes_have_the_order_of_the_numbers_and_json_that_of_the_schema() {
    let schema = proto3("string b_b = 2; int32 a = 1; repeated int32 p = 4; repeated int32 u = 3 [packed = false];");
    let bytes = b"\x08\x01\x12\x01x\x18\x05\x18\x06\x22\x02\x03\x04";
    assert_both(&schema, bytes, r#"{"b_b":"x","a":1,"p":[3,4],"u":[5,6]}"#);
    let spaced = r#"{ "u" : [ "5" , 6.0 ] , "p" : [ 3 , 4 ] , "a" : "1" , "\u0062B" : "x" }"#;
    assert_eq!(encode(&schema, spaced).expect("valid"), bytes);
}

#[test]
fn repeated_occurrences_replace_scalars_merge_messages_and_extend_lists() {
    let schema = proto3(
        "int32 a = 1; N n = 2; repeated int32 r = 3; oneof o { N x = 4; int32 y = 5; } map<int32, string> m = 6;
        message N { int32 a = 1; int32 b = 2; }",
    );
    let bytes = [
        &b"\x18\x01\x08\x01\x12\x02\x08\x01\x1a\x02\x02\x03\x08\x02\x12\x02\x10\x02\x18\x04"[..],
        // y clears the first x.
        b"\x22\x02\x08\x09\x28\x01\x22\x02\x10\x08\x22\x00",
        // Key 2 comes twice, once after its value. The last entry is empty.
        b"\x32\x05\x08\x02\x12\x01a\x32\x02\x08\x01\x32\x05\x12\x01b\x08\x02\x32\x00",
        // Unknown fields of each wire type.
        b"\x78\x01\x79\0\0\0\0\0\0\0\0\x7a\x01x\x7b\x08\x07\x73\x74\x7c\x7d\0\0\0\0",
    ];
    let json = r#"{"a":2,"n":{"a":1,"b":2},"r":[1,2,3,4],"x":{"a":0,"b":8},"m":{"1":"","2":"b","0":""}}"#;
    assert_eq!(decode(&schema, &bytes.concat()).expect("valid"), json);
}

#[test]
fn a_map_as_java_writes_it_is_an_object() {
    let schema =
        proto3("repeated VEntry v = 1; message VEntry { option map_entry = true; string key = 1; bool value = 2; }");
    assert_both(&schema, b"\x0a\x05\x0a\x01a\x10\x01", r#"{"v":{"a":true}}"#);
}

#[test]
fn an_unknown_number_of_an_enum_stays_a_number() {
    let schema = proto3("repeated E v = 1; enum E { A = 0; B = 1; }");
    assert_both(&schema, b"\x0a\x03\x01\x00\x07", r#"{"v":["B","A",7]}"#);
    assert_eq!(reread(&schema, "[1]"), r#"["B"]"#);
}

#[test]
fn proto2_has_groups_extensions_and_required_fields() {
    let schema = parse(LEGACY);
    let json = r#"{"query":"","result":[{"url":"u","rank":{"place":1}}],"pages":[1,2],"modes":{},"[old.extra]":[3]}"#;
    assert_both(&schema, b"\x0a\0\x3b\x42\x01u\x4b\x08\x01\x4c\x3c\x60\x01\x60\x02\xa0\x06\x03", json);
    assert!(decode(&schema, b"\x0a\0\x6a\0").expect("valid").contains(r#""modes":{"":"FAST"}"#));
    assert_eq!(decode(&schema, b"").expect_err("no query").pointer(), "/query");
    assert_eq!(decode(&schema, b"\x0a\0\x3b\x3c").expect_err("no URL").pointer(), "/result/0/url");
    let error = encode(&schema, r#"{"query":"","result":[{"url":null}]}"#).expect_err("no URL");
    assert_eq!(error.to_string(), "at /result/0/url: the required field is missing: add it");
}

#[test]
fn well_known_types_have_their_json() {
    let cases: [(&str, &[u8], &str); 18] = [
        ("Timestamp", b"", r#""1970-01-01T00:00:00Z""#),
        ("Timestamp", b"\x08\x01\x10\xc0\x84\x3d", r#""1970-01-01T00:00:01.001Z""#),
        ("Timestamp", b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01\x10\x01", r#""1969-12-31T23:59:59.000000001Z""#),
        ("Timestamp", b"\x08\x80\x80\x80\x80\x80\x20", r#"{"seconds":1099511627776,"nanos":0}"#),
        ("Duration", b"\x08\x03\x10\xe8\x07", r#""3.000001s""#),
        ("Duration", b"\x10\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", r#""-0.000000001s""#),
        ("Duration", b"\x08\x01\x10\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", r#"{"seconds":1,"nanos":-1}"#),
        ("FieldMask", b"\x0a\x05a_b.c\x0a\x01d", r#""aB.c,d""#),
        ("FieldMask", b"\x0a\x03a_1", r#"{"paths":["a_1"]}"#),
        ("Empty", b"", "{}"),
        ("Int64Value", b"", "0"),
        ("StringValue", b"\x0a\x01x", r#""x""#),
        ("Value", b"\x08\0", "null"),
        ("Value", b"\x2a\x09\x0a\x07\x0a\x01a\x12\x02\x20\0", r#"{"a":false}"#),
        ("ListValue", b"\x0a\x02\x1a\0\x0a\x09\x11\0\0\0\0\0\0\xf8\x3f\x0a\x02\x32\0", r#"["",1.5,[]]"#),
        ("Any", b"", "{}"),
        ("Any", b"\x0a\x03x/M\x12\x02\x0a\0", r#"{"@type":"x/M","v":{}}"#),
        ("Any", b"\x0a\x03x/N\x12\x02\x08\x01", r#"{"@type":"x/N","value":"CAE="}"#),
    ];
    for (kind, bytes, json) in cases {
        let schema = proto3(&format!("google.protobuf.{kind} v = 1;"));
        assert_both(&schema, &delimited(0x0a, bytes), &format!(r#"{{"v":{json}}}"#));
    }
    let any = proto3("google.protobuf.Any v = 1; google.protobuf.Duration d = 2;");
    let packed = r#"{"@type":"type.googleapis.com/google.protobuf.Duration","value":"2s"}"#;
    assert_eq!(reread(&any, packed), packed);
    assert_eq!(reread(&any, r#"{"d":"1.5s","@type":"x/M"}"#), r#"{"@type":"x/M","d":"1.500s"}"#);
    let time = proto3("google.protobuf.Timestamp v = 1;");
    for (given, read) in [
        (r#""2026-01-31T13:00:00.25+01:00""#, r#""2026-01-31T12:00:00.250Z""#),
        ("1769860800.25", r#""2026-01-31T12:00:00.250Z""#),
        (r#""0001-01-01T00:00:00Z""#, r#""0001-01-01T00:00:00Z""#),
        (r#""9999-12-31T23:59:59.999999999Z""#, r#""9999-12-31T23:59:59.999999999Z""#),
    ] {
        assert_eq!(reread(&time, given), read);
    }
}

#[test]
fn a_decimal_is_an_exact_number_with_the_scale_of_its_field_or_its_own() {
    let free = proto3("confluent.type.Decimal v = 1;");
    assert_both(&free, b"\x0a\x08\x0a\x02\xfb\x2e\x10\x04\x18\x02", r#"{"v":-12.34}"#);
    for number in ["0", "0.00", "1.50", "12e3", "123456789012345678901234567890123456789012345.678"] {
        assert_eq!(reread(&free, number), number);
    }
    let fixed = proto3(
        "confluent.type.Decimal v = 1 [(confluent.field_meta) =
        { params: [{ key: 'precision', value: '4' }, { key: 'scale', value: '2' }] }];",
    );
    assert_both(&fixed, b"\x0a\x07\x0a\x01\x64\x10\x04\x18\x02", r#"{"v":1.00}"#);
    assert_eq!(reread(&fixed, r#""1.5""#), "1.50");
    for (wrong, part) in [("1.234", "round it"), ("100", "too large"), ("true", "a decimal"), (r#""1x""#, "a decimal")]
    {
        let error = encode(&fixed, &format!(r#"{{"v":{wrong}}}"#)).expect_err(wrong);
        assert!(error.pointer() == "/v" && error.detail().contains(part), "{error}");
    }
}

#[test]
fn json_that_does_not_fit_is_rejected_with_a_pointer() {
    let schema = parse(SHOP);
    for (json, start) in [
        ("[]", "expected an object with the fields of io.confluent.shop.Order, found an array"),
        (r#"{"a/b":1}"#, "at /a~1b: io.confluent.shop.Order has no such field: remove it"),
        (r#"{"id":1,"order_id":2}"#, "at /order_id: the object has this field twice"),
        (r#"{"id":1.5}"#, "at /order_id: expected an integer in the range of int64, found 1.5"),
        (r#"{"id":9223372036854775808}"#, "at /order_id: expected an integer"),
        (r#"{"note":5}"#, "at /note: expected a string, found 5"),
        (r#"{"card":"","cash":{}}"#, "at /card: the oneof payment already has cash"),
        (r#"{"state":"OLD"}"#, "at /state: expected a value of the enum io.confluent.shop.Order.State"),
        (r#"{"flags":{"x":true}}"#, "at /flags/x: expected an integer"),
        (r#"{"flags":{"1":null}}"#, "at /flags/1: expected true or false, found null"),
        (r#"{"flags":[]}"#, "at /flags: expected an object"),
        (r#"{"linesByName":{"a":{"sizes":[1,2147483648]}}}"#, "at /lines_by_name/a/sizes/1: expected an integer"),
        (r#"{"linesByName":{"a":{"sizes":1}}}"#, "at /lines_by_name/a/sizes: expected an array"),
        (r#"{"placed_at":1769860800000}"#, "at /placed_at: 1769860800000 is read as seconds"),
        (r#"{"placed_at":9e13}"#, "at /placed_at: expected a time such as"),
    ] {
        let error = encode(&schema, json).expect_err(json).to_string();
        assert!(error.starts_with(start), "{error}");
    }
    let error = encode(&proto3("google.protobuf.Any v = 1;"), r#"{"v":{"@type":"x/N","n":1}}"#).expect_err("unknown");
    assert!(error.detail().contains("import its file"), "{error}");
}

#[test]
fn surplus_fields_are_ignored_on_request() {
    let mut out = Vec::new();
    let json = br#"{"x":[1],"m":{"y":2,"a":1}}"#;
    proto3("M m = 1; int32 a = 2;")
        .encode(SchemaId(1), Message::default(), json, Input::WithSurplus, &mut out)
        .expect("fits");
    assert_eq!(&out[6..], b"\x0a\x02\x10\x01");
}

#[test]
fn bytes_that_do_not_fit_are_rejected_with_a_pointer() {
    let schema = parse(SHOP);
    let cases: [(&[u8], &str); 9] = [
        (b"\x08", "at /order_id: the bytes end"),
        (b"\x0a\0", "at /order_id: the wire type 2 does not fit int64"),
        (b"\x1a\xff\xff\xff\xff\xff\xff\xff\xff\x7f", "at /note: the bytes end"),
        (b"\x4a\x08\x0a\x01k\x12\x03\x0a\x01\xff", "at /lines_by_name/k/name: a string is not UTF-8"),
        (b"\x08\x01\0", "a field has an invalid number"),
        (b"\x7c", "field 15 has the invalid wire type 4"),
        (b"\x7b\x74", "field 14 has the invalid wire type 4"),
        (b"\x7b", "the bytes end"),
        (&[0x7b; 100_000], "the value has more than 128 levels"),
    ];
    for (bytes, start) in cases {
        let error = decode(&schema, bytes).expect_err(start).to_string();
        assert!(error.starts_with(start), "{error}");
    }
}

#[test]
fn the_json_of_a_record_has_at_most_128_levels() {
    let schema = proto3("M m = 1;");
    let deepest = (1..128).fold(Vec::new(), |inner, _| delimited(0x0a, &inner));
    assert_both(&schema, &deepest, &(r#"{"m":"#.repeat(127) + "{}" + &"}".repeat(127)));
    assert!(decode(&schema, &delimited(0x0a, &deepest)).expect_err("too deep").detail().contains("128 levels"));

    // These need the most stack for each level.
    let any = proto3("google.protobuf.Any v = 1; google.protobuf.Value w = 2;");
    let url = delimited(0x0a, b"x/google.protobuf.Any");
    let packed = (0..300).fold(Vec::new(), |inner, _| [&url[..], &delimited(0x12, &inner)].concat());
    assert!(decode(&any, &delimited(0x0a, &packed)).expect_err("too deep").detail().contains("128 levels"));
    let json = r#"{"w":"#.repeat(128) + "null" + &"}".repeat(128);
    assert_eq!(decode(&any, &encode(&any, &json).expect("valid")).expect("valid"), json);
}

#[test]
fn defaults_cannot_make_the_json_larger_than_its_limit() {
    let schema = proto3(&format!("repeated M m = 1; int32 {} = 2;", "n".repeat(490)));
    decode(&schema, &b"\x0a\0".repeat(16_000)).expect("below 8 MiB");
    let error = decode(&schema, &b"\x0a\0".repeat(17_000)).expect_err("too large");
    assert!(error.detail().contains("more than 8388608 bytes"), "{error}");
}

#[test]
fn a_value_that_readers_could_not_get_is_not_encoded() {
    let name = "n".repeat(490);
    // Readers get the name, the symbol or the digits for each element.
    for (body, element) in [
        (format!("repeated M m = 1; int32 {name} = 2;"), "{}"),
        (format!("repeated M m = 1; E e = 2; enum E {{ {name} = 0; }}"), "{}"),
        (format!("repeated E m = 1; enum E {{ {name} = 0; }}"), "0"),
        ("repeated confluent.type.Decimal m = 1;".to_owned(), "0e-500"),
    ] {
        let schema = proto3(&body);
        let [fitting, larger] =
            [16_000, 18_000].map(|count| format!(r#"{{"m":[{}]}}"#, vec![element; count].join(",")));
        encode(&schema, &fitting).expect("below 8 MiB");
        let error = encode(&schema, &larger).expect_err("too large");
        assert!(error.detail().contains("more than 8388608 bytes"), "{error}");
    }

    // Readers get an empty array in the innermost object.
    let schema = proto3("M m = 1; repeated int32 numbers = 2;");
    let [fitting, deeper] = [126, 127].map(|levels| r#"{"m":"#.repeat(levels) + "{}" + &"}".repeat(levels));
    encode(&schema, &fitting).expect("128 levels");
    assert!(encode(&schema, &deeper).expect_err("too deep").detail().contains("128 levels"));
}
