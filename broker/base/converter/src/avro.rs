//! Avro, by its specification 1.12. A schema is compiled to a table of types, and values are converted without a tree.

mod compatibility;
mod decoder;
mod document;
mod encoder;
mod logical;
mod parser;
mod resolved;
mod shapes;
mod types;

use std::collections::HashMap;

pub(crate) use compatibility::conflicts;
pub(crate) use decoder::{decode, is_bytes};
pub(crate) use encoder::{Source, encode};
use levada_model::ConnectType;
pub(crate) use parser::parse;
pub(crate) use resolved::resolved;
pub(crate) use shapes::{cells, shape, text_for};
use types::{Type, TypeId};

#[derive(Default)]
pub(crate) struct Avro {
    /// All types, including those of the referenced schemas.
    types: Vec<Type>,
    root: TypeId,
    /// The types that Kafka Connect has named, each with the precision of a decimal.
    connect_types: HashMap<TypeId, (ConnectType, Option<u32>)>,
    /// The normal form of each referenced schema.
    reference_forms: Vec<String>,
    pub(crate) normal_form: Vec<u8>,
    pub(crate) size_bytes: usize,
    /// Warnings about parts of the text that are ignored, or that some libraries reject.
    pub(crate) warnings: Vec<String>,
}
