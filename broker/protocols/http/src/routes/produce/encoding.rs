//! The schemas that a produce asks for: in its parameters, and in the fields of its records. Not here: the encoding
//! (`levada_engine`).

use std::sync::Arc;

use levada_api::{PartSchema, Problem, RecordIn};
use levada_engine::{Encoding, PartEncoding, ProduceRecord};
use levada_model::{RecordPart, SchemaChoice, SchemaId};
use utoipa::IntoParams;

use crate::request::{Params, digits};

/// The names of the parameters of each part: its schema and its message.
pub(super) const NAMES: [[&str; 2]; 2] = [["key_schema", "key_message"], ["value_schema", "value_message"]];

/// The parameters, for the OpenAPI document.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "`read` takes the parameters from the request")]
pub(super) struct EncodingParams {
    /// Encode each value with this schema: either a schema id, or `latest` for the latest version of the subject
    /// `TOPIC-value`. A record's own `value_schema_id` takes precedence
    value_schema: Option<String>,
    /// The full name of the Protobuf message type of the values; default: the first message in the schema
    value_message: Option<String>,
    /// Like `value_schema`, but for keys and the subject `TOPIC-key`
    key_schema: Option<String>,
    /// Like `value_message`, but for keys
    key_message: Option<String>,
}

/// Reads `value_schema=`, `value_message=`, and the same for keys.
pub(super) fn read(params: &mut Params) -> Result<Encoding, Problem> {
    let mut encoding = Encoding::default();
    for ([schema, message], choice) in NAMES.into_iter().zip(&mut encoding.all) {
        let id = params.value(schema, |text| match text {
            "latest" => Ok(None),
            _ => digits(text).map(|id| Some(SchemaId(id))).ok_or("latest, or the id of a schema"),
        })?;
        let message = params.text(message);
        if id.is_some() || message.is_some() {
            *choice = Some(SchemaChoice { id: id.flatten(), message });
        }
    }
    Ok(encoding)
}

/// Converts the record with this index for the engine, and adds its schemas to `encoding`.
pub(crate) fn convert(index: usize, sent: RecordIn, encoding: &mut Encoding) -> ProduceRecord {
    let RecordIn { record, timestamp, partition, schemas } = sent;
    if let Some(schemas) = schemas {
        let parts = RecordPart::BOTH.map(|part| match schemas[part as usize].clone() {
            PartSchema { decoded: Some(text), .. } => Some(PartEncoding::Stored(text)),
            PartSchema { id: None, message: None, .. } => None,
            PartSchema { id, message, .. } => Some(PartEncoding::Schema(SchemaChoice { id, message })),
        });
        encoding.records.insert(index, parts);
    }
    ProduceRecord { record, timestamp, partition }
}

/// The records for the engine, and the encoding of their request.
pub(crate) fn convert_all(
    sent: impl IntoIterator<Item = RecordIn>,
    mut encoding: Encoding,
) -> (Vec<ProduceRecord>, Option<Arc<Encoding>>) {
    let sent = sent.into_iter();
    // `collect` would shrink the memory of the source, which is slower than a new allocation.
    let mut records = Vec::with_capacity(sent.size_hint().0);
    records.extend(sent.enumerate().map(|(index, sent)| convert(index, sent, &mut encoding)));
    (records, encoding.shared())
}
