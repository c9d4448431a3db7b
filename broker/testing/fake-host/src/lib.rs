//! What several crates use to test modules: a module host whose modules are JSON documents, and the conformance suites
//! of the extension points. Never part of a release.

pub mod conformance;
mod host;

pub use host::{Host, HostHandle, module, stateful_counter, stateful_fn, stateful_module};
