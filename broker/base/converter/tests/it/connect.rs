//! The logical types of Kafka Connect, and the JSON Schemas that it must be able to read.

use levada_converter::{Input, Message, Schema, Shape, Strictness};
use levada_model::{SchemaId, SchemaType};

fn row() -> Shape {
    Shape::Struct(vec![("m".to_owned(), Shape::Map(Shape::Boolean.into())), ("f".to_owned(), Shape::Double)])
}

#[test]
fn the_notes_for_connect_stand_beside_a_single_type() {
    let text = Schema::text_after(None, SchemaType::Json, "Row", &row()).expect("valid");
    let map = r#""m":{"connect.index":0,"oneOf":[{"type":"null"},{"type":"object","connect.type":"map","#;
    let double = r#""f":{"connect.index":1,"oneOf":[{"type":"null"},{"type":"number","connect.type":"float64"}]}"#;
    assert!(text.contains(map) && text.contains(double), "{text}");
}

#[test]
fn a_subject_that_lists_null_among_its_types_keeps_its_text() {
    let released = concat!(
        r#"{"$schema":"http://json-schema.org/draft-07/schema#","title":"Row","type":"object","properties":{"#,
        r#""m":{"type":["null","object"],"additionalProperties":{"type":["null","boolean"]}},"#,
        r#""f":{"type":["null","number","string"],"pattern":"^(NaN|Infinity|-Infinity)$","connect.type":"float64"}"#,
        r#"},"additionalProperties":false}"#,
    );
    assert_eq!(Schema::text_after(Some(released), SchemaType::Json, "Row", &row()).as_deref(), Ok(released));
}

#[test]
fn an_early_time_is_doubted_only_as_a_number() {
    for logical in ["", r#""logicalType":"timestamp-millis","#] {
        let text = format!(r#"{{"type":"long",{logical}"connect.name":"org.apache.kafka.connect.data.Timestamp"}}"#);
        let schema = Schema::parse(SchemaType::Avro, text.into(), &[], Strictness::New).expect("valid");
        for (json, fits) in [(r#""1970-01-21T11:37:40.800Z""#, true), ("1769860800", false)] {
            let encoded =
                schema.encode(SchemaId(1), Message::default(), json.as_bytes(), Input::Plain, &mut Vec::new());
            assert_eq!(encoded.is_ok(), fits, "{json} with {logical}: {encoded:?}");
        }
    }
}

#[test]
fn a_subject_without_a_keyword_for_any_json_keeps_its_text() {
    let row = Shape::Struct(vec![("j".to_owned(), Shape::Json)]);
    let new = Schema::text_after(None, SchemaType::Json, "Row", &row).expect("valid");
    let released = new.replace(r#","anyOf":[{"type":"null"},{}]"#, "");
    assert_ne!(new, released);
    assert_eq!(Schema::text_after(Some(&released), SchemaType::Json, "Row", &row), Ok(released));
}
