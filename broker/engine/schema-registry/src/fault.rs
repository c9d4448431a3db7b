//! Why a key or a value cannot be decoded or encoded.

use levada_converter::{InvalidSchema, Mismatch, SchemaKey};
use levada_model::limits::CONVERTED_BYTES_MAX;
use levada_model::{RecordPart, SchemaId, Subject};
use thiserror::Error;

/// Why a part of a record cannot be decoded or encoded.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("the {part} {cause}")]
pub struct SchemaFault {
    pub part: RecordPart,
    /// What is wrong with it.
    pub cause: SchemaCause,
}

/// What is wrong with a part. Each message continues "the key" or "the value".
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SchemaCause {
    /// The registry has no such schema.
    #[error("names schema {0}, which the registry does not have: register or import it")]
    Unknown(SchemaKey),
    /// The topic does not decode this schema.
    #[error("names schema {key}, which is not in the subject {subject}: register it there, or set schema.decode=any")]
    NotInSubject { key: SchemaKey, subject: Subject },
    /// There is no latest version to encode with.
    #[error("needs a schema, and the subject {0} has none: register one")]
    NoVersion(Subject),
    /// The topic decodes no schema.
    #[error("cannot be encoded for a topic with schema.decode=none: change that setting, or send encoded bytes")]
    NotDecoded,
    /// A batch has a part without a frame.
    #[error("has no frame with a schema's id, which schema.required demands: use a serializer with the registry's URL")]
    NoFrame,
    /// The stored schema does not compile.
    #[error("names schema {id}, which cannot be used: {error}")]
    Invalid { id: SchemaId, error: InvalidSchema },
    /// The bytes or the JSON do not fit the schema.
    #[error("does not fit schema {id}: {mismatch}")]
    Mismatch {
        id: SchemaId,
        /// Where and how the data differs from the schema.
        mismatch: Mismatch,
    },
    /// A record that was read has been changed in only one of its forms.
    #[error("is given as JSON and in base64, and the two differ: to store the JSON, remove the base64")]
    FormsDiffer,
    /// A retry cannot tell which records its first attempt has stored.
    #[error("or the value has a newer schema than in that attempt: retry with its ids as key_schema and value_schema")]
    OtherVersion,
    /// The records of one request are too large after their conversion.
    #[error("makes the converted records larger than {CONVERTED_BYTES_MAX} bytes: send fewer records at once")]
    TooLarge,
}

impl SchemaCause {
    /// Whether the cause may be that this node lacks the newest metadata. Then the result has the schema, if the part
    /// names one.
    pub(crate) fn missing(&self) -> Option<Option<SchemaKey>> {
        match self {
            Self::Unknown(key) | Self::NotInSubject { key, .. } => Some(Some(*key)),
            Self::NoVersion(_) => Some(None),
            _ => None,
        }
    }
}
