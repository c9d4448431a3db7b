//! Iceberg tables (format version 2) of records: schemas, Parquet files, manifests and metadata.
//!
//! A *path* is relative to the table's *location*, which is an absolute URL. All calls only compute.
//!
//! Not here: I/O, reading the topic, and publishing a commit (`levada_tables`); the rules of `iceberg.schema`
//! (`levada_model`).

mod avro;
mod column;
mod conversion;
mod data_file;
mod error;
mod inference;
mod manifest;
mod metadata;
mod paths;
mod schema;
mod table;
mod writer;

pub use data_file::read_rows;
pub use error::TableError;
pub use inference::{Inference, Inferred};
pub use metadata::SNAPSHOTS_MAX;
pub use paths::{Files, VERSION_HINT, has_references, version_hint};
pub use table::{Change, Commit, Table, references};
pub use writer::{DataWriter, RecordPlace};
