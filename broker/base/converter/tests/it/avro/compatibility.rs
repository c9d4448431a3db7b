//! Which readers can read which writers.

use levada_model::CompatibilityPolicy;

use super::{assert_has, decimal, logical, record, schema};

pub(super) fn conflicts(reader: &str, writer: &str) -> Vec<String> {
    schema(reader).conflicts(&schema(writer), CompatibilityPolicy::default(), ["the new schema", "version 1"])
}

fn named(name: &str, attributes: &str) -> String {
    format!(r#"{{"name":"{name}",{attributes}}}"#)
}

#[test]
fn a_primitive_type_reads_itself_and_what_is_promoted_to_it() {
    let all = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
    let readable = all.map(|reader| {
        let writers = all.iter().filter(|writer| conflicts(&format!("{reader:?}"), &format!("{writer:?}")).is_empty());
        writers.copied().collect::<Vec<_>>().join(" ")
    });
    let numbers = ["int", "int long", "int long float", "int long float double"];
    assert_eq!(readable[..], [&["null", "boolean"][..], &numbers, &["bytes string"; 2]].concat());
}

#[test]
fn pairs_follow_the_rules_of_resolution() {
    let empty = r#""type":"record","fields":[]"#;
    let a = r#"{"name":"a","type":"int"}"#;
    let list = record(r#"{"name":"next","type":["null","R"]},{"name":"a","type":"int"}"#);
    let symbols = r#"{"type":"enum","name":"E","symbols":["A","B"]}"#;
    let fewer = symbols.replace(r#","B""#, "");
    let fixed = r#"{"type":"fixed","name":"F","size":1}"#;
    let same_short_names = [named("x.R", &format!(r#""type":"record","fields":[{a}]"#)), named("y.R", empty)].join(",");
    // The reader, the writer, and a part of the only conflict.
    let pairs: &[(&str, &str, Option<&str>)] = &[
        (&record(""), &record(a), None),
        (&record(a), &record(""), Some("the field a has no default in the new schema, and version 1 lacks it")),
        (&record(r#"{"name":"a","type":"int","default":0}"#), &record(""), None),
        (&record(r#"{"name":"a","type":["null","int"]}"#), &record(""), Some("give it a default")),
        (&record(r#"{"name":"b","aliases":["a"],"type":"long"}"#), &record(a), None),
        (
            &record(r#"{"name":"b","aliases":["a"],"type":"string","default":""}"#),
            &record(a),
            Some("field b has the type"),
        ),
        (&record(a), &record(r#"{"name":"b","aliases":["a"],"type":"int"}"#), Some("field a has no default")),
        (&named("x.R", empty), &named("y.R", empty), None),
        (&named("x.S", empty), &named("x.R", empty), Some(r#"add "x.R" to the aliases"#)),
        (&named("x.S", &format!(r#""aliases":["R"],{empty}"#)), &named("x.R", empty), None),
        (&named("x.S", &format!(r#""aliases":["R"],{empty}"#)), &named("y.R", empty), Some("aliases")),
        (&named("E", empty), symbols, Some("cannot read enum E")),
        (symbols, &fewer, None),
        (&fewer, symbols, Some("the symbols [B] in version 1")),
        (&fewer.replace('}', r#","default":"A"}"#), symbols, None),
        (&fixed.replace('1', "2"), fixed, Some("2 bytes in the new schema, and 1 in version 1")),
        (r#"["null","long"]"#, r#""int""#, None),
        (r#""long""#, r#"["int","long"]"#, None),
        (r#""long""#, r#"["null","long"]"#, Some("cannot read null")),
        (r#"["string","null","int"]"#, r#"["null","int"]"#, None),
        (r#"["null","int"]"#, r#"["null","int","string"]"#, Some("add string to the union")),
        (&format!("[{same_short_names}]"), &named("y.R", empty), None),
        (r#"{"type":"array","items":"long"}"#, r#"{"type":"array","items":"int"}"#, None),
        (r#"{"type":"map","values":"int"}"#, r#"{"type":"map","values":"long"}"#, Some("cannot read long")),
        (r#"{"type":"map","values":"int"}"#, r#"{"type":"array","items":"int"}"#, Some("cannot read array")),
        (&list.replace("int", "long"), &list, None),
        (&list, &list.replace("int", "long"), Some("the field a has the type int")),
        (&logical("long", "timestamp-millis"), r#""long""#, None),
        (&decimal(6, 2), &decimal(4, 2), None),
        (&decimal(4, 2), &decimal(6, 2), Some("keep the precision")),
        (&decimal(6, 3), &decimal(4, 2), Some("decimal(6, 3) in the new schema, which cannot read decimal(4, 2)")),
    ];
    for (reader, writer, expected) in pairs {
        let found = conflicts(reader, writer);
        assert_eq!(found.len(), usize::from(expected.is_some()), "{reader} reads {writer}: {found:?}");
        assert_has(found.concat(), expected.unwrap_or_default());
    }
}

#[test]
fn each_conflict_names_the_path_of_its_field() {
    let writer = record(
        r#"{"name":"id","type":"long"},{"name":"items","type":{"type":"array","items":["null",
            {"type":"record","name":"Item","fields":[{"name":"price","type":"long"}]}]}}"#,
    );
    let rest = "has the type int in the new schema, which cannot read long of version 1: keep the type, or use a union that has both";
    assert_eq!(
        conflicts(&writer.replace("long", "int"), &writer),
        [format!("the field id {rest}"), format!("the field items.price {rest}")]
    );
}

#[test]
fn a_long_chain_of_types_that_each_use_the_next_twice_is_compared_to_its_end() {
    let mut types = vec![named("T0", r#""type":"record","fields":[{"name":"end","type":"long"}]"#)];
    for level in 1..2_000 {
        let fields = ["a", "b"].map(|name| named(name, &format!(r#""type":"T{}""#, level - 1))).join(",");
        types.push(named(&format!("T{level}"), &format!(r#""type":"record","fields":[{fields}]"#)));
    }
    // The field with the definitions has another name in the reader, so only the chain leads to the first type.
    let writer = record(&format!(
        r#"{{"name":"x","type":["null",{}],"default":null}},{{"name":"last","type":"T1999"}}"#,
        types.join(",")
    ));
    let found = conflicts(&writer.replace("long", "int").replace(r#""x""#, r#""y""#), &writer);
    assert_eq!(found.len(), 1);
    assert_has(&found[0], "the field ….a.a.a");
}

#[test]
fn a_comparison_ends_after_its_steps() {
    let [reader, writer] = ["R", "W"].map(|prefix| {
        let types = (0..1_000).map(|index| named(&format!("{prefix}{index}"), r#""type":"fixed","size":1"#));
        format!("[{}]", types.collect::<Vec<_>>().join(","))
    });
    assert_eq!(conflicts(&reader, &reader), [""; 0]);
    let found = conflicts(&reader, &writer);
    assert_eq!(found.len(), 101);
    assert_has(&found[100], "more than 1000000 steps");
}
