//! The shape of a JSON Schema, and the JSON Schema for a shape.

use levada_converter::{Message, Schema, Shape};
use levada_model::{CompatibilityPolicy, SchemaType};

use super::{chain, conflicts, fits, parse};

#[test]
fn a_shape_has_the_forms_of_generators_in_the_order_of_the_text() {
    let schema = parse(
        "{'allOf':[{'$ref':'#/$defs/base'}],'properties':{
          'z':{'oneOf':[{'type':'null'},{'type':'integer','connect.type':'int16'}]},
          'at':{'anyOf':[{'type':'string','format':'date-time'},{'type':'null'}]},
          'ms':{'type':'integer','title':'org.apache.kafka.connect.data.Timestamp'},
          'kind':{'enum':['a',null]},
          'size':{'anyOf':[{'type':'integer'},{'type':'number'}]},
          'mixed':{'type':['string','integer']},
          'tags':{'type':'object','additionalProperties':{'type':'boolean'}},
          'pair':{'type':'array','items':[{'type':'string'}]},
          'children':{'type':'array','items':{'$ref':'#'}},
          'event':{'oneOf':[{'$ref':'#/$defs/base'},{'properties':{'b':{'const':true}}}]}},
          '$defs':{'base':{'type':'object','properties':{'id':{'type':'integer'}}}}}",
    );
    let expected = fields(&[
        ("z", Shape::Int),
        ("at", Shape::Timestamp),
        ("ms", Shape::Timestamp),
        ("kind", Shape::String),
        ("size", Shape::Double),
        ("mixed", Shape::Json),
        ("tags", Shape::Map(Shape::Boolean.into())),
        ("pair", Shape::Array(Shape::Json.into())),
        ("children", Shape::Array(Shape::Json.into())),
        ("event", fields(&[("id", Shape::Long), ("b", Shape::Boolean)])),
        ("id", Shape::Long),
    ]);
    assert_eq!(schema.shape(Message::default()), expected);
    let doubling = parse(&chain(60, "{'properties':{'a':NEXT,'b':NEXT}}", "{}")).shape(Message::default());
    assert!((5_000..=10_002).contains(&format!("{doubling:?}").matches("(\"").count()));
}

#[test]
fn the_text_for_a_shape_has_that_shape_takes_nulls_and_can_grow() {
    let all = [
        ("z", Shape::Boolean, "true"),
        ("int", Shape::Int, "1"),
        ("long", Shape::Long, "9223372036854775807"),
        ("double", Shape::Double, "1.5"),
        ("decimal", Shape::Decimal { precision: 9, scale: 2 }, "1.25"),
        ("a b", Shape::String, "'x'"),
        ("bytes", Shape::Bytes, "'AA=='"),
        ("timestamp", Shape::Timestamp, "'2026-01-31T12:00:00.123Z'"),
        ("date", Shape::Date, "'2026-01-31'"),
        ("time", Shape::Time, "'12:00:00'"),
        ("array", Shape::Array(Shape::Double.into()), "[1.5,null]"),
        ("map", Shape::Map(Shape::Int.into()), "{'a':null}"),
        ("struct", fields(&[("a", Shape::Long)]), "{'a':1}"),
        ("json", Shape::Json, "[{}]"),
    ];
    let declared = all.clone().map(|(name, shape, _)| (name, shape));
    let [fewer, text] = [&declared[1..], &declared]
        .map(|some| Schema::text_after(None, SchemaType::Json, "shop.Order", &fields(some)).expect("valid"));
    let schema = parse(&text);
    assert_eq!(schema.shape(Message::default()), fields(&declared));
    for (name, _, value) in all {
        assert!(
            fits(&schema, &format!("{{'{name}':{value}}}")) && fits(&schema, &format!("{{'{name}':null}}")),
            "{name}"
        );
    }
    assert!(!fits(&schema, "{'double':'x'}"));
    assert_eq!(conflicts(&text, &fewer, CompatibilityPolicy::Strict), [""; 0]);
}

fn fields(fields: &[(&str, Shape)]) -> Shape {
    Shape::Struct(fields.iter().map(|(name, shape)| ((*name).to_owned(), shape.clone())).collect())
}
