//! Avro: its schemas, its values in both directions, and the comparison of versions.

mod compatibility;
mod origins;
mod random;
mod schemas;
mod values;

use levada_converter::{Input, InvalidSchema, Message, Mismatch, Schema, Strictness};
use levada_model::{SchemaId, SchemaType};

fn parse(text: &str, strictness: Strictness) -> Result<Schema, InvalidSchema> {
    Schema::parse(SchemaType::Avro, text.into(), &[], strictness)
}

#[track_caller]
fn schema(text: &str) -> Schema {
    parse(text, Strictness::New).expect(text)
}

/// The text of a record `R` with these fields.
fn record(fields: &str) -> String {
    format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#)
}

fn logical(base: &str, name: &str) -> String {
    format!(r#"{{"type":"{base}","logicalType":"{name}"}}"#)
}

fn decimal(precision: u32, scale: u32) -> String {
    format!(r#"{{"type":"bytes","logicalType":"decimal","precision":{precision},"scale":{scale}}}"#)
}

/// The payload, without its frame.
fn encode_as(schema: &Schema, json: &str, input: Input) -> Result<Vec<u8>, Mismatch> {
    let mut out = Vec::new();
    schema.encode(SchemaId(1), Message::default(), json.as_bytes(), input, &mut out)?;
    Ok(out.split_off(5))
}

fn encode(schema: &Schema, json: &str) -> Result<Vec<u8>, Mismatch> {
    encode_as(schema, json, Input::Plain)
}

fn decode(schema: &Schema, payload: &[u8]) -> Result<String, Mismatch> {
    let mut out = Vec::new();
    schema.decode(Message::default(), payload, &mut out)?;
    Ok(String::from_utf8(out).expect("JSON is UTF-8"))
}

#[track_caller]
fn assert_has(error: impl ToString, part: &str) {
    let text = error.to_string();
    assert!(text.contains(part), "{text:?} lacks {part:?}");
}
