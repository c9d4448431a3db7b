//! Confluent's frame, which names the schema of a key or a value: byte 0 and an id, or byte 1 and a GUID. It stands
//! before the payload, or in a header. Not here: the message indexes that follow it in Protobuf.

use std::fmt;

use levada_model::{SchemaGuid, SchemaId, SchemaReference};
use md5::{Digest as _, Md5};
use uuid::Uuid;

/// The reference to a schema that a frame contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SchemaKey {
    Id(SchemaId),
    Guid(SchemaGuid),
}

impl SchemaKey {
    /// The frame at the start of these bytes, and the bytes after it.
    #[inline]
    pub fn read(bytes: &[u8]) -> Option<(Self, &[u8])> {
        match bytes {
            [0, rest @ ..] => {
                let (id, rest) = rest.split_first_chunk()?;
                Some((Self::Id(SchemaId(u32::from_be_bytes(*id))), rest))
            }
            [1, rest @ ..] => {
                let (guid, rest) = rest.split_first_chunk()?;
                Some((Self::Guid(SchemaGuid(Uuid::from_bytes(*guid))), rest))
            }
            _ => None,
        }
    }
}

impl fmt::Display for SchemaKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(f),
            Self::Guid(guid) => guid.fmt(f),
        }
    }
}

/// The GUID of a schema with this stored text, as Confluent's registry computes it.
pub fn guid(text: &str, references: &[SchemaReference]) -> SchemaGuid {
    let mut digest = Md5::new_with_prefix(text);
    for SchemaReference { name, subject, version } in references {
        digest.update(name);
        digest.update(subject.as_str());
        digest.update(version.to_be_bytes());
    }
    SchemaGuid(Uuid::from_bytes(digest.finalize().into()))
}

/// Appends the frame with an id.
pub(crate) fn write(id: SchemaId, out: &mut Vec<u8>) {
    out.push(0);
    out.extend_from_slice(&id.0.to_be_bytes());
}
