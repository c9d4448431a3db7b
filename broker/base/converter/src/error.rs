//! Why a schema is invalid, and why a key or a value does not fit a schema. The messages that several languages need
//! are here too.

use std::fmt;

use levada_model::json::JsonError;
use levada_model::limits::{DECODED_BYTES_MAX, ECHO_CHARS_MAX, JSON_DEPTH_MAX, SCHEMA_DEPTH_MAX};
use thiserror::Error;

/// Why a text is no schema: what is wrong, where, and the remedy.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct InvalidSchema(pub String);

/// Why JSON or stored bytes do not fit a schema. It is boxed, so that the results of the inner loops stay small.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub struct Mismatch(Box<Parts>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Parts {
    pointer: String,
    detail: String,
}

impl Mismatch {
    /// A mismatch of the whole value. `detail` says what was found, and what is expected.
    #[cold]
    pub fn new(detail: impl Into<String>) -> Self {
        Self(Box::new(Parts { pointer: String::new(), detail: printable(detail.into()) }))
    }

    /// A JSON pointer to the wrong part of the value; empty for the whole value.
    pub fn pointer(&self) -> &str {
        &self.0.pointer
    }

    /// What is wrong there, and the remedy.
    pub fn detail(&self) -> &str {
        &self.0.detail
    }

    /// Returns this mismatch as seen from the enclosing object or array, where `name` is the field or index.
    #[cold]
    pub(crate) fn within(mut self, name: impl fmt::Display) -> Self {
        let name = shorten(&name.to_string()).replace('~', "~0").replace('/', "~1");
        self.0.pointer.insert_str(0, &format!("/{name}"));
        self
    }

    /// Creates the error for JSON that has the wrong type or value.
    #[cold]
    pub(crate) fn expected(wanted: &str, json: &str) -> Self {
        let found = match json.as_bytes().first() {
            Some(b'{') => "an object",
            Some(b'[') => "an array",
            _ => shorten(json),
        };
        Self::new(format!("expected {wanted}, found {found}"))
    }

    /// Creates the error for bytes that the schema cannot have written.
    #[cold]
    pub(crate) fn corrupt(finding: impl fmt::Display) -> Self {
        Self::new(format!("{finding}: check that the producer used this schema"))
    }

    #[cold]
    pub(crate) fn not_json(error: JsonError) -> Self {
        Self::new(format!("it is not JSON: {error}"))
    }

    #[cold]
    pub(crate) fn repeated(name: &str) -> Self {
        Self::new("the object has this field twice: remove one").within(name)
    }

    #[cold]
    pub(crate) fn too_deep() -> Self {
        Self::new(format!("the value has more than {JSON_DEPTH_MAX} levels: nest fewer values"))
    }

    #[cold]
    pub(crate) fn too_large() -> Self {
        Self::new(format!("the value has more than {DECODED_BYTES_MAX} bytes as JSON: write smaller values"))
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.pointer() {
            "" => f.write_str(self.detail()),
            pointer => write!(f, "at {}: {}", printable(pointer.to_owned()), self.detail()),
        }
    }
}

/// The start of a user's text, for a message.
pub(crate) fn shorten(text: &str) -> &str {
    text.char_indices().nth(ECHO_CHARS_MAX).map_or(text, |(end, _)| &text[..end])
}

/// A message can quote a user's text. With spaces for its control characters, it stays one line in a log or a terminal.
pub(crate) fn printable(message: String) -> String {
    if message.contains(char::is_control) { message.replace(char::is_control, " ") } else { message }
}

pub(crate) fn schema_too_deep() -> String {
    format!("the schema has more than {SCHEMA_DEPTH_MAX} levels: nest fewer types")
}
