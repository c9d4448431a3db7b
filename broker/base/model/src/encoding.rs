//! Encodings that several protocols and file formats share.

pub mod base64_bytes;
pub(crate) mod string_form;
pub mod varint;
