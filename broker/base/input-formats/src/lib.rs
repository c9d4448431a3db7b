//! Reads files and bodies as people and programs write them: packed or not, in several encodings, as JSON, CSV or lines
//! of text. The command line and the HTTP server both read through it, so that a file means the same to both.
//!
//! A [`Reader`] streams values in bounded memory. [`read_document`] reads one document, such as a config. Numbers keep
//! their digits. Input that could mean two things is an error, which names the option that decides.
//!
//! Not here: async code, the command line's flags, and the limits of topics.

mod dates;
mod document;
mod encoding;
mod envelope;
mod error;
mod form;
mod json;
mod members;
mod options;
mod packing;
mod pointer;
mod reader;
mod source;
mod table;

pub use document::{decode_document, read_document};
pub use encoding::Encoding;
pub use error::{Door, ErrorKind, InputError};
pub use json::{Nesting, explain_json};
pub use members::KeptMembers;
pub use options::{CsvOptions, DecimalMark, Delimiter, Format, Options, Quoting};
pub use reader::{Entry, Reader, Value};
