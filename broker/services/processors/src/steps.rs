//! Turns stored records into the outputs of a processor's steps. The steps have no effects, so tasks, queries and dry
//! runs share them.
//!
//! A good place to start is `pipeline`. Not here: windows and joins (`operator`), and where the outputs go (`tasks`).

pub(crate) mod counts;
mod decoding;
pub(crate) mod findings;
pub(crate) mod input;
mod inputs;
pub(crate) mod keys;
pub(crate) mod outcome;
pub(crate) mod pipeline;
mod renamed_fields;
pub(crate) mod repartitioned;
pub(crate) mod routes;
pub(crate) mod rules;
pub(crate) mod scan;
pub(crate) mod sink_format;
pub(crate) mod slices;
pub(crate) mod stored_records;
