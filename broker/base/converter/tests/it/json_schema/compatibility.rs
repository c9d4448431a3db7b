//! Which JSON Schema can read the values of which other one.

use levada_model::CompatibilityPolicy;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::json;

use super::{chain, conflicts, fits, parse};
use crate::random_json::{any_schema, sample_values};

#[test]
fn a_value_that_would_fit_two_branches_is_a_conflict() {
    for (new, old, value) in [
        ("{'oneOf':[{'type':'null'},{'type':['null','boolean']}]}", "{'type':['null','boolean']}", "null"),
        ("{'items':{'oneOf':[{'type':'integer'},{'type':'number'}]}}", "{'items':{'type':'integer'}}", "0"),
        (
            "{'oneOf':[{'const':'x'},{'const':'y'},{'enum':['y','z']}]}",
            "{'oneOf':[{'const':'x'},{'const':'y'}]}",
            "\"y\"",
        ),
    ] {
        let found = conflicts(new, old, CompatibilityPolicy::Strict).join("\n");
        assert!(found.contains(&format!("two branches of oneOf for the value {value},")), "{new}: {found}");
        assert_eq!(conflicts(&format!("{{'allOf':[{new}]}}"), new, CompatibilityPolicy::Strict), [""; 0]);
    }
}

#[test]
fn a_wider_schema_reads_a_narrower_one_and_not_the_reverse() {
    for (wide, narrow, part) in [
        ("{'type':'number'}", "{'type':'integer'}", "the new schema allows integer, and version 1 allows number: use"),
        ("{'type':['string','null']}", "{'type':'string'}", "allows null or string"),
        ("{'enum':['a','b']}", "{'const':'a'}", "lacks the value \"b\""),
        ("{'type':'string'}", "{'enum':['a']}", "allows only some values"),
        ("{'minimum':1}", "{'exclusiveMinimum':1}", "exclusiveMinimum 1"),
        ("{'exclusiveMaximum':2}", "{'maximum':1}", "maximum 1"),
        ("{'maximum':9007199254740993}", "{'maximum':9007199254740992}", "maximum"),
        ("{'multipleOf':0.1}", "{'multipleOf':0.3}", "multipleOf 0.3"),
        ("{'minLength':0}", "{'maxLength':5}", "maxLength 5"),
        ("{}", "{'pattern':'a'}", "pattern \"a\""),
        ("{'minItems':1}", "{'minItems':2,'uniqueItems':true}", "uniqueItems"),
        ("{'required':['a']}", "{'required':['b','a']}", "at /b: the new schema requires this property"),
        ("{'dependencies':{'a':['b']}}", "{'dependencies':{'a':['b','c']}}", "dependentRequired"),
        ("{'dependencies':{'a':{}}}", "{'dependencies':{'a':{'required':['c']}}}", "dependentSchemas"),
        ("{}", "{'additionalProperties':false}", "at /*: the new schema allows no other properties"),
        (
            "{}",
            "{'properties':{'a':{'type':'null'}}}",
            "compatibilityPolicy: LENIENT for the subject, or write additionalProperties: false",
        ),
        (
            "{'properties':{'a':{}},'additionalProperties':false}",
            "{'additionalProperties':false}",
            "at /a: the new schema lacks this",
        ),
        (
            "{'properties':{'a':{'type':'number'}},'additionalProperties':{'type':'integer'}}",
            "{'additionalProperties':{'type':'integer'}}",
            "at /a:",
        ),
        (
            "{'patternProperties':{'^s':{'type':'string'}},'additionalProperties':false}",
            "{'properties':{'s1':{'type':'string'}},'additionalProperties':false}",
            "at /*:",
        ),
        (
            "{'items':{'properties':{'a':{'type':'number'}}}}",
            "{'items':{'properties':{'a':{'type':'integer'}}}}",
            "at /*/a:",
        ),
        ("{'items':[{},{}],'additionalItems':false}", "{'items':[{}],'additionalItems':false}", "at /1:"),
        ("{'oneOf':[{'type':'null'},{'type':'string'}]}", "{'type':'string'}", "allows null"),
        (
            "{'oneOf':[{'type':'null'},{'type':'string'},{'type':'array'}]}",
            "{'type':['null','string']}",
            "allows array",
        ),
        ("{'anyOf':[{'minimum':1},{'maximum':5}]}", "{'oneOf':[{'minimum':1},{'maximum':5}]}", "keep anyOf"),
        ("{'allOf':[{'required':['a']}]}", "{'allOf':[{'required':['b']},{'required':['a']}]}", "at /b:"),
        ("{'not':{'type':'integer'}}", "{'not':{'type':'number'}}", "a rule in not"),
        (
            "{'properties':{'next':{'$ref':'#'},'v':{'type':'number'}}}",
            "{'$ref':'#/$defs/a','$defs':{'a':{'properties':{'next':{'$ref':'#/$defs/a'},'v':{'type':'integer'}}}}}",
            "at /v:",
        ),
    ] {
        assert_eq!(conflicts(wide, narrow, CompatibilityPolicy::Strict), [""; 0], "{wide}");
        let found = conflicts(narrow, wide, CompatibilityPolicy::Strict).join("\n");
        assert!(found.contains(part), "{narrow}: {found}");
    }
}

#[test]
fn the_lenient_policy_allows_only_an_optional_property_of_an_open_object() {
    let old = "{'oneOf':[{'type':'null'},{'type':'object','properties':{'a':{'type':'string'}}}]}";
    for (properties, is_compatible) in [
        ("'properties':{'a':{'type':'string'},'b':{'type':'integer'}}", true),
        ("'properties':{'b':{'type':'integer','default':1}},'required':['b']", true),
        ("'properties':{'b':{'type':'integer'}},'required':['b']", false),
        ("'properties':{'a':{'type':'integer'}}", false),
        ("'additionalProperties':false", false),
    ] {
        let new = format!("{{'type':['null','object'],{properties}}}");
        assert_eq!(conflicts(&new, old, CompatibilityPolicy::Lenient).is_empty(), is_compatible, "{new}");
        assert!(!conflicts(&new, old, CompatibilityPolicy::Strict).is_empty(), "{new}");
    }
}

#[test]
fn a_comparison_visits_shared_types_once_and_has_a_limit() {
    let [wide, narrow] =
        ["{'type':'number'}", "{'type':'integer'}"].map(|last| chain(50, "{'properties':{'a':NEXT,'b':NEXT}}", last));
    assert_eq!(conflicts(&wide, &narrow, CompatibilityPolicy::Strict), [""; 0]);
    assert_eq!(conflicts(&narrow, &wide, CompatibilityPolicy::Strict).len(), 20);
    let [wide, narrow] = ["{'type':'number'}", "{'type':'integer'}"].map(|last| chain(300, "{'items':NEXT}", last));
    assert!(conflicts(&wide, &narrow, CompatibilityPolicy::Strict)[0].contains("too complex to compare"));
}

#[test]
fn a_union_of_many_kinds_of_events_can_get_another_kind() {
    let properties: String = (0..10).map(|n| format!(",'p{n}':{{'type':'string'}}")).collect();
    let [new, old] = [201, 200].map(|count| {
        let kinds = (0..count).map(|n| format!("{{'properties':{{'kind':{{'const':{n}}}{properties}}}}}"));
        format!("{{'oneOf':[{}]}}", kinds.collect::<Vec<_>>().join(","))
    });
    assert_eq!(conflicts(&new, &old, CompatibilityPolicy::Strict), [""; 0]);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_compatible_reader_takes_what_the_writer_takes(one in any_schema(), other in any_schema()) {
        let values = sample_values();
        let titled = json!({"title": "x", "allOf": [one]}).to_string();
        prop_assert_eq!(conflicts(&titled, &one.to_string(), CompatibilityPolicy::Strict), [""; 0]);
        let [reader, writer] = [one, other].map(|schema| parse(&schema.to_string()));
        let is_compatible = reader.conflicts(&writer, CompatibilityPolicy::Strict, ["a", "b"]).is_empty();
        for value in values.as_array().expect("an array") {
            let text = value.to_string();
            prop_assert!(!is_compatible || !fits(&writer, &text) || fits(&reader, &text), "{}", text);
        }
    }
}
