//! Our validator of JSON Schema against the library `jsonschema`, which checked formats and configs up to feature
//! level 15.

#[path = "../../../../base/converter/tests/it/random_json.rs"]
mod random_json;

use levada_converter::module_config::ConfigSchema;
use levada_converter::{Message, Schema, Strictness};
use levada_model::{SchemaType, SplitMix};
use levada_soak::seeds;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use self::random_json::{FORMATS, any_pattern, any_schema, pick, sample_values};

fn parse(text: &str) -> Schema {
    Schema::parse(SchemaType::Json, text.into(), &[], Strictness::New).expect(text)
}

fn fits(schema: &Schema, json: &str) -> bool {
    schema.check(Message::default(), json.as_bytes(), &mut Vec::new()).is_ok()
}

#[test]
fn both_matchers_agree_with_the_library_on_random_patterns() {
    for seed in seeds(60) {
        let mut random = SplitMix::new(seed);
        let pattern = any_pattern(&mut random, 3);
        let library = jsonschema::draft7::new(&json!({"pattern": pattern})).expect(&pattern);
        // The lookahead changes no result, but it needs backtracking.
        for pattern in [format!("(?=.?)(?:{pattern})"), pattern] {
            let own = parse(&json!({"pattern": pattern}).to_string());
            for _ in 0..30 {
                let text: String =
                    (0..random.draw() % 6).map(|_| pick(&mut random, &["a", "b", "1", " ", "é"])).collect();
                let value = json!(text);
                assert_eq!(
                    fits(&own, &value.to_string()),
                    library.is_valid(&value),
                    "seed {seed}: {pattern} on {value}"
                );
            }
        }
    }
}

#[test]
fn the_formats_agree_with_the_library_after_each_change_of_one_character() {
    let insertions: Vec<_> = (' '..='~').chain(['\n', '\x7f', 'é']).map(String::from).chain([String::new()]).collect();
    for (format, good, bad) in FORMATS {
        let schema = json!({"format": format});
        let library = jsonschema::draft202012::options().should_validate_formats(true).build(&schema).expect("valid");
        let own = parse(&schema.to_string());
        for text in good.iter().chain(bad) {
            let places = text.char_indices().flat_map(|(at, char)| [at..at, at..at + char.len_utf8()]);
            for place in places.chain(std::iter::once(text.len()..text.len())) {
                for insertion in &insertions {
                    let changed = [&text[..place.start], insertion, &text[place.end..]].concat();
                    // The library reserves such labels for Punycode, but RFC 1123 allows them.
                    let is_reserved = |label: &str| label.get(2..4) == Some("--") && !label.starts_with("xn");
                    if schema["format"] == "hostname" && changed.split('.').any(is_reserved) {
                        continue;
                    }
                    let value = json!(changed);
                    assert_eq!(fits(&own, &value.to_string()), library.is_valid(&value), "{format}: {value}");
                }
            }
        }
    }
}

/// Schemas of draft 2020-12, with the keywords that evaluate parts of a value.
fn any_config_schema() -> impl Strategy<Value = Value> {
    let leaves = json!([
        true, false, {"type": "integer"}, {"const": 1}, {"required": ["a"]}, {"multipleOf": 0.3}, {"format": "date"},
        {"properties": {"a": true}}, {"properties": {"b": {"const": 2}}}, {"prefixItems": [true]}
    ]);
    prop::sample::select(leaves.as_array().expect("an array").clone()).prop_recursive(3, 12, 2, |inner| {
        (0..11, inner.clone(), inner).prop_map(|(form, a, b)| match form {
            0 => json!({"anyOf": [a, b]}),
            1 => json!({"allOf": [a, b]}),
            2 => json!({"oneOf": [a, b]}),
            3 => json!({"not": a}),
            4 => json!({"if": a, "then": b}),
            5 => json!({"if": a, "else": b}),
            6 => json!({"properties": {"a": a}, "dependentSchemas": {"a": b}}),
            7 => json!({"patternProperties": {"^a": a}, "contains": b}),
            8 => json!({"additionalProperties": a, "items": b}),
            _ => json!({"allOf": [a], "unevaluatedProperties": b, "unevaluatedItems": b}),
        })
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_rules_agree_with_the_library(schema in any_schema()) {
        let library = jsonschema::draft7::new(&schema).expect("valid");
        let own = parse(&schema.to_string());
        for value in sample_values().as_array().expect("an array") {
            prop_assert_eq!(fits(&own, &value.to_string()), library.is_valid(value), "{}", value);
        }
    }

    #[test]
    fn the_other_keywords_agree_with_the_library(one in any_schema(), other in any_schema()) {
        let values = json!([
            null, 0, 1, 2, 1.5, "é", "ab", "2026-01-31", [], [1], [1, 1], ["a", 1, 2], {}, {"a": 1}, {"a": "ab", "b": 2}, {"ab": 0}
        ]);
        for mut schema in [
            json!({"oneOf": [one, other]}),
            json!({"if": one, "else": other, "format": "date", "exclusiveMaximum": 2}),
            json!({"contains": one, "uniqueItems": true, "minProperties": 2}),
            json!({"propertyNames": one, "dependencies": {"a": other, "b": ["c"]}}),
        ] {
            schema["minLength"] = 2.into();
            let library = jsonschema::draft7::new(&schema).expect("valid");
            let own = parse(&schema.to_string());
            for value in values.as_array().expect("an array") {
                prop_assert_eq!(fits(&own, &value.to_string()), library.is_valid(value), "{} {}", schema, value);
            }
        }
    }

    #[test]
    fn the_verdicts_on_configs_agree_with_the_library(inner in any_config_schema()) {
        for schema in [
            json!({"$ref": "#/$defs/a", "$defs": {"a": inner}, "unevaluatedProperties": false, "unevaluatedItems": false}),
            json!({"$schema": "http://json-schema.org/draft-07/schema#", "allOf": [inner]}),
        ] {
            let library = jsonschema::draft202012::new(&schema).expect("valid");
            let own = ConfigSchema::parse(&schema.to_string()).expect("valid");
            for value in sample_values().as_array().expect("an array") {
                prop_assert_eq!(own.check(value.clone()).is_ok(), library.is_valid(value), "{} {}", schema, value);
            }
        }
    }
}
