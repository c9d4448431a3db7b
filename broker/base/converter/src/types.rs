//! What the callers of a `Schema` give it, in all three languages.

use std::sync::Arc;

use crate::schema::Schema;

/// Another schema that a schema uses.
#[derive(Clone, Debug)]
pub struct Reference {
    /// The name by which the schemas refer to it.
    pub name: String,
    pub text: Arc<str>,
}

/// How carefully a schema is checked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Strictness {
    /// All rules apply, as for a new schema.
    #[default]
    New,
    /// Skips the rules for Avro's names and defaults and for JSON Schema's patterns, which other registries do not
    /// check.
    Stored,
}

/// One of the messages of a Protobuf schema. The default is the first one, and the only one in other languages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Message(pub(crate) u32);

/// The JSON that is encoded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Input {
    /// What decoding gives. A time may also be a number, and a union may be wrapped as in Avro's own JSON.
    #[default]
    Plain,
    /// Like `Plain`, but fields that the schema lacks are ignored. A missing field of Avro takes the value of one of
    /// its aliases.
    WithSurplus,
    /// The input of REST Proxy. In Avro, bytes and decimals are strings with one character for each byte.
    RestProxy,
    /// A row of SQL. A time loses the digits that its field lacks, and null is an absent field of Protobuf, whatever
    /// its type.
    Row,
}

/// Where the JSON that is encoded comes from. Decoded JSON lacks some of what its bytes had, such as the branch of a
/// union.
#[derive(Clone, Copy, Debug, Default)]
pub enum Origin<'a> {
    /// A producer has written it. A union takes the first branch that fits.
    #[default]
    Producer,
    /// The JSON was made from this payload. An unchanged value keeps its bytes, and a moved one keeps its branch.
    Payload(&'a Schema, Message, &'a [u8]),
    /// Like `Payload`, but a value may have taken the place of another. If both have the same JSON, its branch is not
    /// known.
    Rearranged(&'a Schema, Message, &'a [u8]),
    /// The JSON may come from unknown payloads. A value that fits several branches of a union is an error.
    Unknown,
}

impl<'a> Origin<'a> {
    /// The payload from which the JSON was made, with its schema and its message.
    pub(crate) fn payload(self) -> Option<(&'a Schema, Message, &'a [u8])> {
        match self {
            Self::Payload(writer, message, payload) | Self::Rearranged(writer, message, payload) => {
                Some((writer, message, payload))
            }
            Self::Producer | Self::Unknown => None,
        }
    }
}
