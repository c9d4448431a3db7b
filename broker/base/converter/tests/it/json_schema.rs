//! JSON Schema: drafts, references and rules.

mod compatibility;
mod shapes;

use std::assert_matches;

use levada_converter::{Input, InvalidSchema, Message, Mismatch, Reference, Schema, Strictness};
use levada_model::limits::{DECODED_BYTES_MAX, JSON_DEPTH_MAX, SCHEMA_DEPTH_MAX};
use levada_model::{CompatibilityPolicy, SchemaId, SchemaType};
use serde_json::json;

use crate::random_json::FORMATS;

const DRAFT_4: &str = r#""$schema":"http://json-schema.org/draft-04/schema#""#;
const DRAFT_2019: &str = r#""$schema":"https://json-schema.org/draft/2019-09/schema""#;
const DRAFT_2020: &str = r#""$schema":"https://json-schema.org/draft/2020-12/schema""#;

/// The texts of these tests have `'` for `"`.
fn parse_with(text: &str, references: &[(&str, &str)]) -> Result<Schema, InvalidSchema> {
    let references: Vec<_> = references
        .iter()
        .map(|(name, text)| Reference { name: (*name).to_owned(), text: text.replace('\'', "\"").into() })
        .collect();
    Schema::parse(SchemaType::Json, text.replace('\'', "\"").into(), &references, Strictness::New)
}

fn parse(text: &str) -> Schema {
    parse_with(text, &[]).unwrap_or_else(|error| panic!("{text}: {error}"))
}

fn encode_as(schema: &Schema, json: &str, input: Input) -> Result<Vec<u8>, Mismatch> {
    let mut out = Vec::new();
    schema.encode(SchemaId(7), Message::default(), json.replace('\'', "\"").as_bytes(), input, &mut out).map(|()| out)
}

fn fits(schema: &Schema, json: &str) -> bool {
    encode_as(schema, json, Input::Plain).is_ok()
}

fn conflicts(reader: &str, writer: &str, policy: CompatibilityPolicy) -> Vec<String> {
    parse(reader).conflicts(&parse(writer), policy, ["the new schema", "version 1"])
}

/// Definitions in which each uses the next one, as `body` says with `NEXT`.
fn chain(length: usize, body: &str, last: &str) -> String {
    let links =
        (0..length).map(|n| format!("'{n}':{},", body.replace("NEXT", &format!("{{'$ref':'#/$defs/{}'}}", n + 1))));
    format!("{{'$ref':'#/$defs/0','$defs':{{{}'{length}':{last}}}}}", links.collect::<String>())
}

#[test]
fn encoding_keeps_the_text_and_only_decoding_skips_the_rules() {
    let schema = parse("{'properties':{'a':{'type':'number'}}}");
    let text = "{ \"a\": 1.10,\n \"b\": [\"x y\", 1e999, \"\\ud800\"] }";
    assert_eq!(encode_as(&schema, text, Input::Plain), Ok([b"\0\0\0\0\x07", text.as_bytes()].concat()));
    let mut out = Vec::new();
    schema.check(Message::default(), text.as_bytes(), &mut out).expect("it fits");
    assert_eq!(out, br#"{"a":1.10,"b":["x y",1e999,"\ud800"]}"#);
    assert_eq!(schema.decode(Message::default(), br#"{"a":"x"}"#, &mut out), Ok(()));
    assert_eq!(schema.check(Message::default(), br#"{"a":"x"}"#, &mut out).expect_err("a string").pointer(), "/a");
    let large = format!("\"{}\"", "x".repeat(DECODED_BYTES_MAX));
    for payload in [&b""[..], b"{} {}", b"{\"a\":", b"\"\xff\"", large.as_bytes()] {
        schema.decode(Message::default(), payload, &mut out).expect_err("it is no JSON, or too large");
    }
    assert!(fits(&schema, &("[".repeat(JSON_DEPTH_MAX) + &"]".repeat(JSON_DEPTH_MAX))));
}

#[test]
fn each_draft_has_its_own_keywords() {
    for (schema, good, bad) in [
        (format!("{{{DRAFT_4},'minimum':1,'exclusiveMinimum':true,'const':9}}"), "2", "1"),
        (format!("{{{DRAFT_4},'maximum':1,'exclusiveMaximum':false}}"), "1", "2"),
        ("{'$schema':'http://json-schema.org/draft-06/schema#','const':1,'if':true,'then':false}".into(), "1.0", "2"),
        ("{'if':{'type':'string'},'then':{'minLength':2},'else':{'type':'null'}}".into(), "'ab'", "'a'"),
        ("{'items':[{'type':'null'}],'additionalItems':false}".into(), "[null]", "[null,1]"),
        ("{'items':{'type':'null'},'additionalItems':false}".into(), "[null,null]", "[1]"),
        ("{'dependencies':{'a':['b'],'c':{'required':['d']}}}".into(), "{'a':1,'b':1}", "{'c':1}"),
        ("{'dependencies':{'a':['b']}}".into(), "{'b':1}", "{'a':1}"),
        ("{'format':'date'}".into(), "'2026-01-31'", "'today'"),
        ("{'$ref':'#/$defs/a','maximum':1,'$defs':{'a':{'type':'integer'}}}".into(), "2", "'x'"),
        (format!("{{{DRAFT_2019},'$ref':'#/$defs/a','maximum':1,'$defs':{{'a':{{'type':'integer'}}}}}}"), "1", "2"),
        (format!("{{{DRAFT_2020},'format':'date','type':'string'}}"), "'today'", "1"),
        (format!("{{{DRAFT_2020},'prefixItems':[{{'type':'null'}}],'items':false}}"), "[null]", "[null,1]"),
        ("{'oneOf':[{'type':'null'},{}]}".into(), "1", "null"),
        ("{'pattern':'(?i)^[a-z]\\\\d.{1,200}$'}".into(), "'A1x'", "'AAx'"),
    ] {
        let compiled = parse(&schema);
        assert_eq!((fits(&compiled, good), fits(&compiled, bad)), (true, false), "{schema}");
    }
}

#[test]
fn references_are_found_by_name_by_uri_and_with_fragments() {
    let money = "{'$id':'https://shop.test/money','type':'integer','definitions':{'a/b <c>':{'$ref':'#'},'x':{'$id':'#cents','$ref':'#'}}}";
    for (id, target, name) in [
        ("", "money.json", "money.json"),
        ("", "my money", "my money"),
        ("urn:shop:order", "money.json", "money.json"),
        ("https://shop.test/a/order.json", "money.json", "money.json"),
        ("https://shop.test/a/order.json", "../money.json", "https://shop.test/money.json"),
        ("https://shop.test/a/order.json", "https://shop.test/a/money.json", "money.json"),
        ("", "https://shop.test/money", "other"),
        ("", "money.json#/definitions/a~1b%20%3Cc%3E", "money.json"),
        ("", "money.json#cents", "money.json"),
        ("", "money.json#cents", "money.json#cents"),
    ] {
        let text = format!("{{'$id':'{id}','items':{{'$ref':'{target}'}}}}");
        let schema = parse_with(&text, &[(name, money)]).unwrap_or_else(|error| panic!("{text}: {error}"));
        assert!(fits(&schema, "[1]") && !fits(&schema, "[1.5]"), "{text}");
    }
    let schema =
        parse_with("{'$ref':'a/list'}", &[("money", money), ("a/list", "{'items':{'$ref':'money'}}")]).expect("valid");
    assert!(fits(&schema, "[1]") && !fits(&schema, "[1.5]"));
}

#[test]
fn an_invalid_schema_is_rejected_with_its_place() {
    for (text, part) in [
        ("{'type':", "the schema is not JSON"),
        ("[]", "expected a schema"),
        (
            "{'properties':{'a':{'type':'int'}}}",
            "at /properties/a/type: expected null, boolean, integer, number, string, array or object, found \"int\"",
        ),
        ("{'properties':{'a':{'required':true}}}", "at /properties/a/required: expected an array of names, found true"),
        ("{'anyOf':[{},{'minLength':-1}]}", "at /anyOf/1/minLength"),
        ("{'oneOf':[]}", "at least one schema"),
        ("{'multipleOf':0}", "above 0"),
        ("{'pattern':'(a'}", "at /pattern: expected a regular expression as in JavaScript, found \"(a\""),
        ("{'$ref':'other.json'}", "in the $ref \"other.json\": no reference has this name"),
        ("{'$ref':'#/definitions/a'}", "no such part"),
        ("{'$ref':'#/title','title':'x'}", "expected a schema"),
    ] {
        let error = parse_with(text, &[]).expect_err(text).0;
        assert!(error.contains(part), "{text}: {error}");
    }
    let stored = Schema::parse(SchemaType::Json, r#"{"pattern":"(a"}"#.into(), &[], Strictness::Stored);
    assert!(stored.expect("another registry had it").warnings()[0].contains("no regular expression"));
}

#[test]
fn a_schema_may_have_64_levels() {
    let [deepest, deeper] = [SCHEMA_DEPTH_MAX - 1, SCHEMA_DEPTH_MAX]
        .map(|levels| "{'items':".repeat(levels) + "{'type':'null'}" + &"}".repeat(levels));
    assert!(parse_with(&deeper, &[]).expect_err("too deep").0.contains("more than 64 levels"));
    let value = "[".repeat(SCHEMA_DEPTH_MAX - 1) + "1" + &"]".repeat(SCHEMA_DEPTH_MAX - 1);
    assert!(!fits(&parse(&deepest), &value));
    let nullable = parse(&chain(
        SCHEMA_DEPTH_MAX - 1,
        "{'type':'array','items':{'oneOf':[{'type':'null'},NEXT]}}",
        "{'type':'null'}",
    ));
    assert!(!fits(&nullable, &value));
}

#[test]
fn cycles_backtracking_and_large_expansions_leave_the_rules_on() {
    for (text, cause) in [
        ("{'type':'object','properties':{'next':{'$ref':'#'}}}".to_owned(), "cycle"),
        (format!("{{{DRAFT_2020},'type':'object','unevaluatedProperties':false}}"), "unevaluatedProperties"),
        (format!("{{{DRAFT_2020},'type':'object','items':{{'$dynamicRef':'#a'}}}}"), "$dynamicRef"),
        ("{'type':'string','pattern':'^(?!a)(b)\\\\1'}".to_owned(), "backtracking"),
        ("{'type':'object','patternProperties':{'(?<=a)b':{}}}".to_owned(), "backtracking"),
        ("{'type':'string','pattern':'((a{100}){100}){100}'}".to_owned(), "too large"),
        (chain(60, "{'allOf':[NEXT,NEXT]}", "false"), "10000 nodes"),
        (chain(1000, "NEXT", "false"), "too deeply"),
    ] {
        assert!(!fits(&parse(&text), "1"), "{cause}");
    }
}

#[test]
fn a_rule_that_cannot_be_checked_leaves_the_others_on_and_rejects_no_valid_value() {
    let pattern = r"{'pattern':'\\p{InGreek}'}";
    for (text, good, bad) in [
        (format!("{{'required':['id'],'properties':{{'a':{pattern}}}}}"), "{'id':1,'a':'x'}", "{'a':'α'}"),
        (format!("{{'maxLength':1,'not':{pattern}}}"), "'x'", "'xy'"),
        (format!("{{'type':'string','oneOf':[{pattern},{{'const':'x'}}]}}"), "'x'", "1"),
        (format!("{{'if':{pattern},'then':{{'const':'α'}},'else':{{'const':'x'}}}}"), "'x'", "'y'"),
        (format!("{{{DRAFT_2020},'contains':{pattern},'maxContains':1}}"), "['α','x']", "[]"),
        (
            r"{'patternProperties':{'a\\Z':{'type':'null'}},'additionalProperties':false,'maxProperties':1}".into(),
            "{'a':null}",
            "{'a':1,'b':1}",
        ),
    ] {
        let schema = parse(&text);
        assert_matches!(&schema.warnings()[..], [why] if why.contains("all other rules"),
            "{text}: {:?}",
            schema.warnings());
        assert_eq!((fits(&schema, good), fits(&schema, bad)), (true, false), "{text}");
    }
}

#[test]
fn the_unevaluated_parts_are_those_to_which_no_fitting_schema_applies() {
    let [a, b] = ["a", "b"].map(|name| format!("{{'properties':{{'{name}':{{'const':1}}}}}}"));
    for (keywords, good, bad, pointer) in [
        (format!("'allOf':[{a}],'patternProperties':{{'^x':true}}"), "{'a':1,'x1':1}", "{'a':1,'b':1}", "/b"),
        (format!("'anyOf':[{a},{b}]"), "{'a':1,'b':1}", "{'a':1,'b':2}", "/b"),
        (format!("'anyOf':[{{'allOf':[{a},{b}]}},true]"), "{'a':1,'b':1}", "{'a':1,'b':2}", "/a"),
        (format!("'if':{a},'then':{b}"), "{'a':1,'b':1}", "{'a':2}", "/a"),
        (format!("'not':{{'not':{a}}}"), "{}", "{'a':1}", "/a"),
        (format!("'properties':{{'b':{a}}}"), "{'b':{'a':1,'c':1}}", "{'a':1,'b':{'a':1}}", "/a"),
        (format!("'allOf':[{a},{{'unevaluatedProperties':{{'const':2}}}}]"), "{'b':2}", "{'a':1}", "/a"),
        ("'prefixItems':[true],'contains':{'const':1}".to_owned(), "[0,1,1]", "[0,1,2]", "/2"),
    ] {
        let text = format!("{{{DRAFT_2020},{keywords},'unevaluatedProperties':false,'unevaluatedItems':false}}");
        let schema = parse(&text);
        assert!(schema.warnings().is_empty() && fits(&schema, good), "{text}");
        assert_eq!(encode_as(&schema, bad, Input::Plain).expect_err(&text).pointer(), pointer, "{text}");
    }
}

#[test]
fn unevaluated_properties_may_be_surplus_or_unknown_and_cost_little_in_a_deep_value() {
    let closed = format!("{DRAFT_2019},'unevaluatedProperties':false");
    let tree = parse(&format!("{{{closed},'anyOf':[{{'properties':{{'a':{{'$ref':'#'}}}}}}]}}"));
    let [good, bad] =
        ["{}", "{'b':1}"].map(|last| "{'a':".repeat(JSON_DEPTH_MAX - 1) + last + &"}".repeat(JSON_DEPTH_MAX - 1));
    assert!(fits(&tree, &good) && !fits(&tree, &bad));
    assert!(encode_as(&tree, &bad, Input::WithSurplus).is_ok());
    assert!(!fits(
        &parse(&format!("{{{closed},{}", &chain(1000, "{'unevaluatedProperties':true,'anyOf':[NEXT]}", "true")[1..])),
        "{}"
    ));
    for unknown in ["'$recursiveRef':'#'", "'allOf':[{'$recursiveRef':'#'}]", r"'patternProperties':{'a\\Z':true}"] {
        assert!(fits(&parse(&format!("{{{closed},{unknown}}}")), "{'a':1}"), "{unknown}");
    }
    assert!(fits(&parse("{'unevaluatedProperties':false}"), "{'a':1}"), "draft 7 has no such keyword");
}

#[test]
fn each_format_accepts_its_examples_and_rejects_their_neighbours() {
    for (format, good, bad) in FORMATS {
        let schema = parse(&format!("{{'format':'{format}'}}"));
        for text in good.iter().chain(bad) {
            assert_eq!(fits(&schema, &json!(text).to_string()), good.contains(text), "{format}: {text}");
        }
    }
}

#[test]
fn a_recursive_schema_is_checked_at_each_level() {
    let tree = parse("{'properties':{'v':{'type':'integer'},'next':{'oneOf':[{'type':'null'},{'$ref':'#'}]}}}");
    let [good, bad] = ["{'v':1}", "{'v':'x'}"]
        .map(|last| "{'next':".repeat(JSON_DEPTH_MAX - 1) + last + &"}".repeat(JSON_DEPTH_MAX - 1));
    assert!(tree.warnings().is_empty() && fits(&tree, &good) && !fits(&tree, &bad));
    let endless = parse("{'type':'null','allOf':[{'$ref':'#'}]}");
    assert!(fits(&endless, "null") && !fits(&endless, "1"));
}

#[test]
fn long_lists_of_codes_cost_little_and_endless_work_is_rejected() {
    let codes: Vec<_> = (0..9000).map(|code| json!({"const": code, "title": "a code"})).collect();
    let schema = parse(&json!({"items": {"oneOf": codes}}).to_string());
    assert!(fits(&schema, &json!(vec![8999; 30_000]).to_string()) && !fits(&schema, "[9000]"));
    let error = encode_as(&parse(&chain(1000, "NEXT", "true")), "1", Input::Plain).expect_err("it is too deep");
    assert!(error.detail().contains("simplify"), "{error}");
}

#[test]
fn multiples_are_decimal_and_exact() {
    for (factor, good, bad) in
        [("0.01", "19.99", "19.999"), ("3", "9007199254740993", "9007199254740992"), ("2.5", "1e30", "1e-30")]
    {
        let schema = parse(&format!("{{'multipleOf':{factor}}}"));
        assert!(fits(&schema, good) && fits(&schema, "0") && !fits(&schema, bad), "{factor}");
    }
}

#[test]
fn a_mismatch_has_a_pointer_and_stays_short() {
    let schema = parse(
        "{'required':['a/b'],'additionalProperties':false,'properties':{'a/b':{'maxLength':1},'c':{'anyOf':[{'type':'string'},
         {'type':'array'}]},'d':{'oneOf':[{'type':'null'},{'type':'array','items':{'type':'integer'}}]},'e':{'additionalProperties':false}}}",
    );
    let long = "x".repeat(5000);
    for (value, expected) in [
        ("{}".to_owned(), "at /a~1b: this property is required: add it"),
        ("{'a/b':1,'z':1}".to_owned(), "at /z: the schema has no such property: remove it, or add it to the schema"),
        (
            "{'a/b':1,'e':{'z':1}}".to_owned(),
            "at /e/z: the schema has no such property: remove it, or add it to the schema",
        ),
        (format!("{{'a/b':'{long}'}}"), "at /a~1b: the string is longer than 1 character"),
        ("{'a/b':1,'c':1}".to_owned(), "at /c: the value must fit at least one of the 2 schemas of anyOf"),
        ("{'a/b':1,'d':[1,'x']}".to_owned(), "at /d/1: \"x\" is not of type \"integer\""),
    ] {
        assert_eq!(encode_as(&schema, &value, Input::Plain).expect_err(expected).to_string(), expected);
    }
    for text in [
        format!("{{'const':'{long}'}}"),
        "{'propertyNames':{'maxLength':1}}".into(),
        "{'additionalProperties':false}".into(),
    ] {
        let error = encode_as(&parse(&text), &format!("{{'{long}':1}}"), Input::Plain).expect_err("it does not fit");
        assert!(error.to_string().len() < 300, "{error}");
    }
}

#[test]
fn surplus_properties_are_ignored_only_on_request() {
    let closed = "{'properties':{'a':{'type':'integer'}},'additionalProperties':false}";
    let schema = parse(&format!("{{'items':{{'oneOf':[{closed},{{'required':['b'],'maxProperties':1}}]}}}}"));
    assert!(!fits(&schema, "[{'a':1,'z':1}]"));
    assert!(encode_as(&schema, "[{'a':1,'z':1},{'b':1}]", Input::WithSurplus).is_ok());
    assert!(encode_as(&schema, "[{'a':'x','z':1}]", Input::WithSurplus).is_err());
    assert!(encode_as(&parse(&format!("{{'not':{closed}}}")), "{'z':1}", Input::WithSurplus).is_ok());
}

#[test]
fn the_normal_form_ignores_spelling_and_keeps_docs_defaults_and_order() {
    let form = parse("{'title':'é','properties':{'a':{'default':10,'type':'number'},'b':{}}}").normal_form();
    assert_eq!(
        form,
        parse(" {'properties': {'a': {'type':'number','default':1.0e1}, 'b':{ }},\r\n'title':'\\u00e9'} ")
            .normal_form()
    );
    for other in [
        "{'title':'e','properties':{'a':{'default':10,'type':'number'},'b':{}}}",
        "{'title':'é','properties':{'a':{'default':11,'type':'number'},'b':{}}}",
        "{'title':'é','properties':{'b':{},'a':{'default':10,'type':'number'}}}",
    ] {
        assert_ne!(form, parse(other).normal_form(), "{other}");
    }
    assert_ne!(parse("{'const':9007199254740993}").normal_form(), parse("{'const':9007199254740992}").normal_form());
}
