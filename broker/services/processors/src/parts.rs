//! The parts of a document that the metadata store as JSON text, and the error for a part that cannot run.

use std::str::FromStr;

use levada_extension::JsonPointerError;
use levada_sql::SqlError;
use serde::Serialize;
use thiserror::Error;

use crate::error::ProcessorError;

/// Why a document cannot run.
#[derive(Debug, Error)]
#[error("{detail}")]
pub(crate) struct InvalidDocument {
    /// A JSON pointer to the part.
    pub(crate) pointer: String,
    pub(crate) detail: String,
}

impl InvalidDocument {
    pub(crate) fn new(detail: impl ToString) -> Self {
        Self { pointer: String::new(), detail: detail.to_string() }
    }

    /// Locates the error within a part of the definition.
    pub(crate) fn at(self, pointer: &str) -> Self {
        Self { pointer: format!("{pointer}{}", self.pointer), ..self }
    }
}

impl From<JsonPointerError> for InvalidDocument {
    fn from(error: JsonPointerError) -> Self {
        Self::new(error)
    }
}

impl From<SqlError> for InvalidDocument {
    fn from(error: SqlError) -> Self {
        Self::new(error.detail)
    }
}

impl From<InvalidDocument> for ProcessorError {
    fn from(error: InvalidDocument) -> Self {
        Self::Document(vec![(error.pointer, error.detail)])
    }
}

/// A part of a document as the JSON text that the metadata store.
pub(crate) fn to_text(part: &impl Serialize) -> String {
    serde_json::to_string(part).expect("plain data has a JSON form")
}

/// Reads the text of a part; none if a newer version has written a field that this one does not know.
pub(crate) fn from_text<T: FromStr>(text: &str) -> Option<T> {
    text.parse().ok()
}

/// Reads the text of a part that is needed to run the document.
pub(crate) fn read_part<T: FromStr>(text: &str) -> Result<T, InvalidDocument> {
    from_text(text).ok_or_else(|| InvalidDocument::new("a newer version of the broker has stored it"))
}
