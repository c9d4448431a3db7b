//! The compiled schemas of a node, and the one place that decodes the keys and values of a topic with them, and encodes
//! them.
//!
//! Not here: the languages (`levada_converter`), the registry's state (`levada_metadata`), and permissions
//! (`levada_engine`).

mod cache;
mod candidate;
mod decoder;
mod encoding;
mod fault;
mod lookup;
mod schemas;
mod sections;
mod table_columns;

pub use candidate::{Candidate, NewSchema, SchemaRequest};
pub use decoder::{Decoded, Decoder, keep_stored};
pub use encoding::{Encoding, Origins, PartEncoding};
pub use fault::{SchemaCause, SchemaFault};
pub use lookup::Purpose;
pub use schemas::Schemas;
pub use sections::{DecodedSection, SchemaRun};
pub use table_columns::{TableColumns, column_takes, value_versions, wanted_by};
