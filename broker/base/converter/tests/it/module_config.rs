//! Where the schema of a module's config differs from that of a record.

use levada_converter::module_config::{check_config, check_schema};
use serde_json::json;

#[test]
fn a_config_has_the_rules_of_draft_2020_and_the_patterns_of_its_release() {
    let draft_7 = "http://json-schema.org/draft-07/schema#";
    let deep = (0..100).fold(json!({"const": 1}), |inner, _| json!({"not": inner}));
    for (schema, good, bad) in [
        (json!({"$schema": draft_7, "$id": "urn:a", "format": "date", "type": "string"}), json!("today"), json!(1)),
        (
            json!({"allOf": [{"properties": {"a": true}}], "unevaluatedProperties": false}),
            json!({"a": 1}),
            json!({"b": 1}),
        ),
        (json!({"$dynamicAnchor": "a", "type": "array", "items": {"$dynamicRef": "#a"}}), json!([[]]), json!([1])),
        (json!({"const": [1], "$defs": {"unused": {"$ref": "#/no", "pattern": "("}}}), json!([1.0]), json!([2])),
        (json!({"pattern": r"\bé"}), json!(" é"), json!("aé")),
        (json!({"pattern": "^(?P<name>a)"}), json!("a"), json!("b")),
        (json!({"pattern": "^(?!a)"}), json!("b"), json!("a")),
        (deep, json!(1), json!(2)),
    ] {
        let text = schema.to_string();
        assert_eq!(check_config(&text, &good.to_string()), Ok(()), "{text}");
        check_config(&text, &bad.to_string()).expect_err(&text);
    }
}

#[test]
fn an_error_names_the_wrong_part() {
    assert_eq!(check_config(r#"{"required":["a"]}"#, "{}"), Err("at /a: this property is required: add it".to_owned()));
    for (schema, part) in [
        ("words", "it is not JSON"),
        (r#"{"type":"int"}"#, "at /type"),
        (r#"{"items":{"$ref":"other.json"}}"#, "copy that schema"),
        (r#"{"pattern":"a\\Z"}"#, "another language"),
    ] {
        let error = check_schema(schema).expect_err(schema);
        assert!(error.contains(part), "{error}");
    }
}
