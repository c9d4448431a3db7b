//! The readers of times, numbers, text, JSON and CSV, so that a value has one meaning at every door.

pub(crate) mod case_folding;
pub(crate) mod connect;
pub mod csv;
pub mod decimal;
pub mod json;
pub(crate) mod json_test;
pub(crate) mod scalar;
pub(crate) mod suggestion;
pub(crate) mod text;
pub(crate) mod time;
