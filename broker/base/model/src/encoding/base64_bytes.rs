//! A few bytes within the JSON of a call between nodes, as Base64: `#[serde(with = "base64_bytes")]`.
//!
//! Not here: record batches and modules, which travel beside the JSON.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Bytes in a place without attributes, such as a tuple.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Base64Bytes(#[serde(with = "self")] pub Bytes);

/// # Errors
/// Those of the serializer.
pub fn serialize<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&BASE64_STANDARD.encode(bytes))
}

/// # Errors
/// If the value is not a text in Base64.
pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    BASE64_STANDARD.decode(String::deserialize(deserializer)?).map(Bytes::from).map_err(D::Error::custom)
}

/// The base64 form of bytes that may be null.
pub mod option {
    use super::{Base64Bytes, Bytes, Deserialize, Deserializer, Serialize, Serializer};

    /// # Errors
    /// Those of the serializer.
    pub fn serialize<S: Serializer>(bytes: &Option<Bytes>, serializer: S) -> Result<S::Ok, S::Error> {
        bytes.clone().map(Base64Bytes).serialize(serializer)
    }

    /// # Errors
    /// If the value is neither null nor a text in Base64.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Bytes>, D::Error> {
        Ok(Option::<Base64Bytes>::deserialize(deserializer)?.map(|bytes| bytes.0))
    }
}
