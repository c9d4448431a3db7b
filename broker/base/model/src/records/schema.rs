//! The names of the schema registry that all layers share. Their texts are those of Confluent's API.
//!
//! Not here: what a schema means (`levada_converter`), and the registry's state (`levada_metadata`).

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::limits::NAME_BYTES_MAX;
use crate::{SchemaId, Subject, TopicName, dead_letter};

macro_rules! named {
    ($(#[$doc:meta])* $name:ident { $($(#[$variant_doc:meta])* $variant:ident = $text:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum $name {
            $($(#[$variant_doc])* #[serde(rename = $text)] $variant,)+
        }

        impl $name {
            /// The names of all values.
            pub const NAMES: &[&str] = &[$($text),+];

            /// The value of this name, in any case.
            #[must_use]
            pub fn named(name: &str) -> Option<Self> {
                [$(Self::$variant),+].into_iter().find(|value| value.name().eq_ignore_ascii_case(name))
            }

            /// Returns the name of the value.
            #[must_use]
            pub fn name(self) -> &'static str {
                Self::NAMES[self as usize]
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

named! {
    /// The language of a schema.
    SchemaType {
        /// Apache Avro.
        #[default]
        Avro = "AVRO",
        /// Protocol Buffers.
        Protobuf = "PROTOBUF",
        /// JSON Schema.
        Json = "JSON",
    }
}

named! {
    /// The earlier versions of its subject that a new schema must fit. Without `Transitive`, only the latest counts.
    Compatibility {
        /// Any schema is accepted.
        None = "NONE",
        /// Readers with the new schema can read old records.
        #[default]
        Backward = "BACKWARD",
        /// Like `Backward`, against all versions.
        BackwardTransitive = "BACKWARD_TRANSITIVE",
        /// Readers with the old schema can read new records.
        Forward = "FORWARD",
        /// Like `Forward`, against all versions.
        ForwardTransitive = "FORWARD_TRANSITIVE",
        /// Both backward and forward.
        Full = "FULL",
        /// Like `Full`, against all versions.
        FullTransitive = "FULL_TRANSITIVE",
    }
}

named! {
    /// How the compatibility of JSON Schemas treats an object that allows further properties.
    CompatibilityPolicy {
        /// Old records may have any value in a new property, so adding one is not compatible.
        #[default]
        Strict = "STRICT",
        /// An optional property may be added and removed.
        Lenient = "LENIENT",
    }
}

named! {
    /// The changes that a subject accepts.
    RegistryMode {
        /// All changes. The registry assigns ids and versions.
        #[default]
        ReadWrite = "READWRITE",
        /// Only the mode can be changed.
        ReadOnly = "READONLY",
        /// Schemas with the ids and versions of another registry.
        Import = "IMPORT",
    }
}

named! {
    /// The setting `schema.decode`: whose frames the records of a topic may have.
    DecodedSchemas {
        /// Records may use the schemas of the topic's own subjects.
        #[default]
        Subject = "subject",
        /// Records may use any schema.
        Any = "any",
        /// The records are never decoded.
        None = "none",
    }
}

named! {
    /// The setting `schema.required`: the parts of a record that must fit a schema.
    RequiredSchemas {
        /// Neither key nor value.
        #[default]
        None = "none",
        /// The key.
        Key = "key",
        /// The value.
        Value = "value",
        /// Key and value.
        Both = "both",
    }
}

named! {
    /// The setting `wire.format`: the bytes that a topic has where releases below feature level 15 differ from
    /// Confluent's code.
    WireFormat {
        /// The bytes that Confluent's code writes.
        #[default]
        Confluent = "confluent",
        /// The older format: REST Proxy's JSON keeps its spelling, and Avro's bare `bytes` have a length.
        Legacy = "legacy",
    }
}

impl WireFormat {
    /// The name of the setting.
    pub const SETTING: &str = "wire.format";
}

/// A part of a record that can have a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordPart {
    Key,
    Value,
}

/// A version of a subject that a schema uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SchemaReference {
    /// What the schema calls it: a type's name in Avro, the imported file in Protobuf, and the `$ref` in JSON Schema.
    pub name: String,
    pub subject: Subject,
    pub version: u32,
}

/// The schema with which a producer wants a key or a value encoded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SchemaChoice {
    /// The id of the schema; `None` means the latest version of the topic's subject.
    pub id: Option<SchemaId>,
    /// The full name of a Protobuf message; none means the first one.
    pub message: Option<String>,
}

impl Compatibility {
    /// Whether readers with the new schema must be able to read old records.
    pub fn is_backward(self) -> bool {
        matches!(self, Self::Backward | Self::BackwardTransitive | Self::Full | Self::FullTransitive)
    }

    /// Whether readers with an old schema must be able to read new records.
    pub fn is_forward(self) -> bool {
        matches!(self, Self::Forward | Self::ForwardTransitive | Self::Full | Self::FullTransitive)
    }

    /// Whether all versions count.
    pub fn is_transitive(self) -> bool {
        matches!(self, Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive)
    }
}

impl RequiredSchemas {
    /// Whether this part must fit a schema.
    pub fn has(self, part: RecordPart) -> bool {
        matches!((self, part), (Self::Both, _) | (Self::Key, RecordPart::Key) | (Self::Value, RecordPart::Value))
    }
}

impl RecordPart {
    /// Both parts. `part as usize` is the index of a part here, and in other pairs.
    pub const BOTH: [Self; 2] = [Self::Key, Self::Value];

    /// The name of the header that may have the frame of this part.
    pub fn frame_header(self) -> &'static str {
        match self {
            Self::Key => "__key_schema_id",
            Self::Value => "__value_schema_id",
        }
    }
}

impl fmt::Display for RecordPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Key => "key",
            Self::Value => "value",
        })
    }
}

impl Subject {
    /// `TOPIC-key` or `TOPIC-value`.
    pub fn of(topic: &TopicName, part: RecordPart) -> Self {
        Self::new(&format!("{topic}-{part}")).expect("a subject may be 6 bytes longer than a topic's name")
    }

    /// The subjects whose schemas a topic decodes: its own. A topic of dead letters also has those of its source.
    pub fn all_of(topic: &TopicName, part: RecordPart) -> impl Iterator<Item = Self> {
        let source = topic.as_str().strip_suffix(dead_letter::SUFFIX).and_then(|source| TopicName::new(source).ok());
        [Some(topic.clone()), source].into_iter().flatten().map(move |topic| Self::of(&topic, part))
    }

    /// The part of records that the subject describes. That is the value, unless its name ends with `-key`.
    pub fn part(&self) -> RecordPart {
        if self.as_str().ends_with("-key") { RecordPart::Key } else { RecordPart::Value }
    }

    /// The topic whose permissions the subject has: its name without `-key` or `-value`, with `_` for forbidden
    /// characters.
    pub fn topic(&self) -> TopicName {
        let name = self.as_str();
        let name = name.strip_suffix("-key").or_else(|| name.strip_suffix("-value")).unwrap_or(name);
        let allowed = name.chars().map(|c| if c.is_ascii_alphanumeric() || c == '.' || c == '-' { c } else { '_' });
        let name: String = allowed.take(NAME_BYTES_MAX).collect();
        TopicName::new(&name).or_else(|_| TopicName::new("_")).expect("it is a valid name")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_subject_has_the_permissions_of_a_valid_topic() {
        let long = "x".repeat(255);
        for (subject, topic) in [
            ("orders-value", "orders"),
            ("orders-key", "orders"),
            ("orders-key-value", "orders-key"),
            ("com.example.Order", "com.example.Order"),
            ("shop/größe.proto", "shop_gr__e.proto"),
            ("-value", "_"),
            ("..", "_"),
            (&long, &long[..NAME_BYTES_MAX]),
        ] {
            assert_eq!(Subject::new(subject).expect("valid").topic().as_str(), topic);
        }
    }

    #[test]
    fn the_limit_of_a_subject_counts_bytes_and_fits_the_longest_topic() {
        assert!(Subject::new(&"é".repeat(128)).expect_err("too long").to_string().contains("has 256 bytes"));
        let longest = TopicName::new(&"x".repeat(NAME_BYTES_MAX)).expect("valid");
        assert_eq!(Subject::of(&longest, RecordPart::Value).topic(), longest);
    }
}
