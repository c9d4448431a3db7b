//! Test doubles that several crates use: a module host whose modules are JSON documents. Never part of a release.

mod host;

pub use host::{Host, HostHandle, module, stateful_counter, stateful_fn, stateful_module};
