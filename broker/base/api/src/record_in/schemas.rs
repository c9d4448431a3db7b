//! The schemas that a record object names for its key and value.

use bytes::Bytes;
use levada_model::SchemaId;

/// The schema fields of a key or a value, such as `value_schema_id` and `value_message`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartSchema {
    /// The schema's id.
    pub id: Option<SchemaId>,
    /// The full name of the Protobuf message.
    pub message: Option<String>,
    /// The decoded text, if the record has both forms, as when a read returned it. The key or value itself then holds
    /// the stored bytes.
    pub decoded: Option<Bytes>,
}
