//! How REST Proxy's bodies give keys, values and numbers.

use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine as _};
use bytes::Bytes;
use levada_api::{ErrorCode, Problem};
use levada_model::{SchemaType, json};
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::problems::invalid_field;
use crate::request::digits;

/// The format of a key's or a value's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum ProxyFormat {
    /// Bytes in base64.
    Binary,
    /// Any JSON value, which is stored without whitespace. A string keeps its quotes.
    Json,
    /// Text, which is stored as UTF-8.
    String,
    /// Avro's JSON encoding. A union may also be written as its bare value.
    Avro,
    /// The JSON form of the first message in a Protobuf schema.
    Protobuf,
    /// JSON that conforms to a JSON Schema.
    JsonSchema,
}

impl ProxyFormat {
    pub(super) fn of(kind: SchemaType) -> Self {
        match kind {
            SchemaType::Avro => Self::Avro,
            SchemaType::Protobuf => Self::Protobuf,
            SchemaType::Json => Self::JsonSchema,
        }
    }

    /// The language of its schemas, if it has any.
    pub(super) fn schema_type(self) -> Option<SchemaType> {
        match self {
            Self::Binary | Self::Json | Self::String => None,
            Self::Avro => Some(SchemaType::Avro),
            Self::Protobuf => Some(SchemaType::Protobuf),
            Self::JsonSchema => Some(SchemaType::Json),
        }
    }

    /// The bytes to store, or the JSON to encode.
    ///
    /// # Errors
    /// What was expected.
    pub(super) fn read(self, data: &RawValue) -> Result<Bytes, &'static str> {
        let bytes = match self {
            Self::Binary => json::string(data.get())
                .and_then(|text| BASE64_STANDARD_NO_PAD.decode(text.trim_end_matches('=')).ok())
                .ok_or("expected a string in base64, since the format is binary")?,
            Self::String => json::string(data.get()).ok_or("expected a string")?.into_owned().into_bytes(),
            // REST Proxy writes JSON again, so the spaces in a key never select its partition.
            Self::Json | Self::Avro | Self::Protobuf | Self::JsonSchema => {
                let mut compact = Vec::with_capacity(data.get().len());
                json::write_compact(data.get(), &mut compact);
                compact
            }
        };
        Ok(bytes.into())
    }
}

/// The text of a body that is JSON, and does not nest too deeply.
pub(super) fn checked(body: &[u8]) -> Result<&str, Problem> {
    json::check(body).map_err(|error| Problem::new(ErrorCode::InvalidJson, format!("the body is not JSON: {error}")))
}

/// Reads an id, a version or a partition. REST Proxy also accepts its digits in a string.
pub(super) fn number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u32>, D::Error> {
    let raw = Box::<RawValue>::deserialize(deserializer)?;
    let number = json::text(raw.get()).map(|text| digits(&text));
    number.map(|number| number.ok_or_else(|| D::Error::custom("expected an integer from 0 on"))).transpose()
}

/// The problem of the field with this name.
pub(super) fn invalid(pointer: &str, name: &str, detail: &str) -> Problem {
    invalid_field(format!("{pointer}/{name}"), detail)
}
