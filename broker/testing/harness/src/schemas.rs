//! Short forms for registering schemas, and records as Confluent's serializers write them.

use bytes::Bytes;
use levada_engine::{Engine, NewSchema, ProduceRecord};
use levada_model::{Header, RecordPart, SchemaId, SchemaType, Subject};

use crate::calls::{me, record};

/// The schemas of an *order*, which decodes to `{"k":"a","n":1}`.
pub const AVRO_ORDER: &str =
    r#"{"type":"record","name":"Order","fields":[{"name":"k","type":"string"},{"name":"n","type":"long"}]}"#;
pub const PROTOBUF_ORDER: &str = r#"syntax = "proto3"; message Order { string k = 1; int64 n = 2; }"#;

/// How an order is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OrderForm {
    Avro,
    Protobuf,
    /// Avro, with the frame in a header.
    Header,
}

/// Writes orders with a registered schema.
#[derive(Clone, Copy, Debug)]
pub struct Orders {
    pub form: OrderForm,
    pub id: SchemaId,
}

impl OrderForm {
    pub const ALL: [Self; 3] = [Self::Avro, Self::Protobuf, Self::Header];
}

impl Orders {
    /// Registers the schema for the values of a topic.
    pub async fn register(engine: &Engine, topic: &str, form: OrderForm) -> Self {
        let (kind, text) = match form {
            OrderForm::Avro | OrderForm::Header => (SchemaType::Avro, AVRO_ORDER),
            OrderForm::Protobuf => (SchemaType::Protobuf, PROTOBUF_ORDER),
        };
        Self { form, id: register(engine, &format!("{topic}-value"), kind, text).await }
    }

    /// A record whose plain key is `k` too. `n` is from 1 to 63.
    pub fn record(&self, k: &str, n: u8) -> ProduceRecord {
        let mut order = record(k, "");
        let avro = [&avro_string(k)[..], &[2 * n]].concat();
        order.record.value = Some(match self.form {
            OrderForm::Avro => framed(self.id, &avro),
            OrderForm::Protobuf => framed(self.id, &[&[0, 0x0a, k.len() as u8], k.as_bytes(), &[0x10, n]].concat()),
            OrderForm::Header => {
                let name = RecordPart::Value.frame_header().to_owned();
                order.record.headers.push(Header { name, value: Some(framed(self.id, &[])) });
                avro.into()
            }
        });
        order
    }

    /// A record whose value ends too early.
    pub fn broken(&self, k: &str) -> ProduceRecord {
        let mut order = self.record(k, 1);
        order.record.value = order.record.value.map(|value| value.slice(..value.len() - 1));
        order
    }
}

pub async fn register(engine: &Engine, subject: &str, kind: SchemaType, text: &str) -> SchemaId {
    let subject = Subject::new(subject).expect("a subject");
    let new = NewSchema { kind, text: text.into(), references: Vec::new() };
    engine.register_schema(&me(), &subject, new).await.expect("the schema is registered").id
}

/// The payload after the frame with this id. That of Protobuf begins with its message indexes.
pub fn framed(id: SchemaId, payload: &[u8]) -> Bytes {
    [&[0], &id.0.to_be_bytes()[..], payload].concat().into()
}

/// A string of at most 63 bytes, in Avro.
pub fn avro_string(text: &str) -> Vec<u8> {
    [&[2 * text.len() as u8], text.as_bytes()].concat()
}
