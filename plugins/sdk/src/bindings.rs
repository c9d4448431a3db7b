//! The contract in Rust, as `wit-bindgen` generates it: one module for each interface that a module may export, so that
//! a module exports only what it has. `base` has the types that they share.
//!
//! The generated files are committed, because the generator needs more time to build than all modules together. After a
//! change of the contract run `.ci/generate`.

#![allow(
    unsafe_code,
    missing_docs,
    unreachable_pub,
    clippy::allow_attributes,
    clippy::allow_attributes_without_reason,
    reason = "the files below are generated"
)]

pub mod aggregator;
pub mod assignor;
pub mod base;
pub mod partitioner;
pub mod stateful;
pub mod transform;
