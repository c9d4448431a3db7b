//! Why a table cannot be opened or changed.

use std::fmt::Display;

use parquet::errors::ParquetError;

/// Why a table cannot be opened or changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TableError {
    /// The caller must read the files at these paths, and call again.
    #[error("the table needs the files {}", .0.join(", "))]
    Missing(Vec<String>),
    /// A file is not as it was written.
    #[error(
        "the table's file {path} is damaged: {cause}; put back a copy of it, or turn iceberg.enable off and on to build the table \
         again"
    )]
    Damaged { path: String, cause: String },
    /// The Parquet library has failed.
    #[error("cannot write a data file of the table: {0}")]
    Write(String),
}

impl TableError {
    pub(crate) fn damaged(path: &str, cause: impl Display) -> Self {
        Self::Damaged { path: path.to_owned(), cause: cause.to_string() }
    }
}

impl From<ParquetError> for TableError {
    fn from(error: ParquetError) -> Self {
        Self::Write(error.to_string())
    }
}
