//! Parts of a schema that are valid, and do not mean what they seem to.

use std::assert_matches;

use levada_converter::{Message, Schema, Strictness};
use levada_model::SchemaType;
use serde_json::{Value, json};

fn parse(kind: SchemaType, schema: &Value) -> Schema {
    Schema::parse(kind, schema.to_string().into(), &[], Strictness::New).expect("it is valid")
}

#[test]
fn each_rule_of_a_json_schema_that_is_off_is_named() {
    for (schema, words) in [
        (json!({"format": "uuid"}), "format uuid"),
        (json!({"items": {"format": "idn-email"}}), "format idn-email"),
        (json!({"$schema": "https://json-schema.org/draft/2020-12/schema", "format": "date"}), "format date"),
        (json!({"prefixItems": [true]}), "set $schema to draft 2020-12"),
        (
            json!({"$ref": "#/definitions/n", "maximum": 5, "title": "t", "definitions": {"n": {}}}),
            "maximum beside $ref",
        ),
        (json!({"$schema": "http://json-schema.org/draft-04/schema#", "const": 1}), "const is ignored"),
    ] {
        let warnings = parse(SchemaType::Json, &schema).warnings();
        assert_matches!(&warnings[..], [only] if only.contains(words), "{schema}: {warnings:?}");
    }
}

#[test]
fn a_host_may_have_two_hyphens_and_draft_7_has_no_rule_for_defs() {
    let schema = json!({"$ref": "#/$defs/host", "$defs": {"description": "x", "host": {"format": "hostname"}}});
    let schema = parse(SchemaType::Json, &schema);
    assert_eq!(schema.warnings(), [""; 0]);
    for (host, fits) in [(r#""db--1.example.com""#, true), (r#""db-.example.com""#, false)] {
        assert_eq!(schema.check(Message::default(), host.as_bytes(), &mut Vec::new()).is_ok(), fits, "{host}");
    }
}

#[test]
fn the_default_of_a_decimal_that_has_digits_is_named_with_its_value() {
    let decimal = json!({"type": "bytes", "logicalType": "decimal", "precision": 12, "scale": 2});
    for (kind, default, is_misread) in [
        (decimal.clone(), json!("0.00"), true),
        (json!([decimal, "null"]), json!("0.00"), true),
        (json!({"type": "array", "items": decimal}), json!(["0.00"]), true),
        (decimal, json!("\0"), false),
    ] {
        let schema =
            json!({"type": "record", "name": "R", "fields": [{"name": "n", "type": kind, "default": default}]});
        let warnings = parse(SchemaType::Avro, &schema).warnings().concat();
        assert!(
            if is_misread { warnings.contains("means 8083333.60") } else { warnings.is_empty() },
            "{schema}: {warnings}"
        );
    }
}
