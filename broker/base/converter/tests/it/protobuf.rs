//! Protobuf: schemas, records, and the comparison of versions.

mod compatibility;
mod confluent;
mod random;
mod records;
mod schemas;
mod shapes;

use levada_converter::{Input, InvalidSchema, Message, Mismatch, Reference, Schema, Strictness};
use levada_model::{SchemaId, SchemaType};

const SHOP: &str = include_str!("protobuf/shop.proto");
const LEGACY: &str = include_str!("protobuf/legacy.proto");

fn parse_with(text: &str, references: &[(&str, &str)]) -> Result<Schema, InvalidSchema> {
    let references: Vec<_> =
        references.iter().map(|(name, text)| Reference { name: (*name).to_owned(), text: (*text).into() }).collect();
    Schema::parse(SchemaType::Protobuf, text.into(), &references, Strictness::New)
}

#[track_caller]
fn parse(text: &str) -> Schema {
    parse_with(text, &[]).expect("a valid schema")
}

/// A schema in proto3 whose first message `M` has this body. It imports the well-known types that the body names.
#[track_caller]
fn proto3(body: &str) -> Schema {
    let files = [
        ("protobuf.Any", "google/protobuf/any"),
        ("Duration", "google/protobuf/duration"),
        ("Empty", "google/protobuf/empty"),
        ("FieldMask", "google/protobuf/field_mask"),
        ("Value", "google/protobuf/struct"),
        ("Value", "google/protobuf/wrappers"),
        ("Timestamp", "google/protobuf/timestamp"),
        ("Decimal", "confluent/type/decimal"),
        ("field_meta", "confluent/meta"),
    ];
    let used = files.iter().filter(|(word, _)| body.contains(word));
    let imports: String = used.map(|(_, file)| format!("import '{file}.proto';")).collect();
    parse(&format!("syntax = 'proto3'; {imports} message M {{ {body} }}"))
}

fn decode(schema: &Schema, payload: &[u8]) -> Result<String, Mismatch> {
    let mut out = Vec::new();
    schema.decode(Message::default(), payload, &mut out)?;
    Ok(String::from_utf8(out).expect("JSON is UTF-8"))
}

/// The payload of the first message, without its frame.
fn encode(schema: &Schema, json: &str) -> Result<Vec<u8>, Mismatch> {
    let mut out = Vec::new();
    schema.encode(SchemaId(7), Message::default(), json.as_bytes(), Input::Plain, &mut out)?;
    assert_eq!(out[..6], [0, 0, 0, 0, 7, 0]);
    Ok(out.split_off(6))
}
