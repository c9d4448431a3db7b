//! Converts between JSON text and keys or values in Avro, Protobuf and JSON Schema, as Confluent's serializers write
//! them. It also compares the versions of a schema.
//!
//! Except in `module_config`, all work is bounded, and nothing is allocated by a length that the input declares. Not
//! here: I/O, and which schema has which id (`levada_schema_registry`).

mod avro;
mod connect;
mod error;
mod frame;
mod json_schema;
pub mod module_config;
mod names;
mod protobuf;
mod scalars;
mod schema;
mod shape;
mod time;
mod types;

pub use connect::Wanted;
pub use error::{InvalidSchema, Mismatch};
pub use frame::{SchemaKey, guid};
pub use protobuf::Numbering;
pub use schema::{Difference, Encoded, MovedMessages, Schema, SoughtSchema};
pub use shape::{ConnectShape, Shape};
pub use types::{Input, Message, Origin, Reference, Strictness};
