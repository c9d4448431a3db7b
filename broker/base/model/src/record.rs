//! A record, as producers send it and readers receive it. Its bytes are shared, not copied, and never changed.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A header. A record may have several with the same name, and their order is kept.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Header {
    /// The header's name (UTF-8, as Kafka's).
    pub name: String,
    /// The value; null and empty are different.
    #[serde(with = "crate::base64_bytes::option")]
    pub value: Option<Bytes>,
}

/// A record without its partition and offset. For keys and values, null and empty are different.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Record {
    /// The key, or none.
    #[serde(with = "crate::base64_bytes::option")]
    pub key: Option<Bytes>,
    /// The value; none is a tombstone.
    #[serde(with = "crate::base64_bytes::option")]
    pub value: Option<Bytes>,
    /// Headers in order.
    pub headers: Vec<Header>,
}

impl Record {
    /// The size of key, value and headers together, which `max.message.bytes` limits.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        let headers: usize = self.headers.iter().map(|h| h.name.len() + h.value.as_ref().map_or(0, Bytes::len)).sum();
        self.key.as_ref().map_or(0, Bytes::len) + self.value.as_ref().map_or(0, Bytes::len) + headers
    }
}
