//! A record, as producers send it and readers receive it. Its bytes are shared, not copied, and never changed.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::RecordPart;

/// The key of a row whose only key column is NULL. It is a noncharacter, so no text has it.
pub const NULL_KEY: &str = "\u{FFFE}";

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
    pub fn size_bytes(&self) -> usize {
        let headers: usize = self.headers.iter().map(|h| h.name.len() + h.value.as_ref().map_or(0, Bytes::len)).sum();
        self.key.as_ref().map_or(0, Bytes::len) + self.value.as_ref().map_or(0, Bytes::len) + headers
    }

    /// The key or the value.
    pub fn part(&self, part: RecordPart) -> Option<&Bytes> {
        [&self.key, &self.value][part as usize].as_ref()
    }

    /// Returns the key or the value, to change it.
    pub fn part_mut(&mut self, part: RecordPart) -> &mut Option<Bytes> {
        match part {
            RecordPart::Key => &mut self.key,
            RecordPart::Value => &mut self.value,
        }
    }

    /// The value of the last header that may have the frame of this part.
    pub fn frame_header(&self, part: RecordPart) -> Option<&[u8]> {
        self.headers.iter().rfind(|header| header.name == part.frame_header())?.value.as_deref()
    }

    /// Removes all such headers.
    pub fn remove_frame_header(&mut self, part: RecordPart) {
        self.headers.retain(|header| header.name != part.frame_header());
    }
}
