//! Converts between JSON text and keys or values in Avro, Protobuf and JSON Schema, as Confluent's serializers write them. It also
//! compares the versions of a schema.
//!
//! Except in `module_config`, all work is bounded, and nothing is allocated by a length that the input declares. Not here: I/O, and
//! which schema has which id (`levada_schema_registry`).

mod avro;
mod error;
mod frame;
mod json_schema;
pub mod module_config;
mod names;
mod protobuf;
mod scalars;
mod schema;
mod shape;
mod types;

pub use error::{InvalidSchema, Mismatch};
pub use frame::{SchemaKey, guid};
pub use schema::Schema;
pub use shape::Shape;
pub use types::{Input, Message, Reference, Strictness};
