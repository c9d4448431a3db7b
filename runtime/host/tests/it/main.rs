//! Tests of the host with real modules: the broker's conformance suites, harmful modules, and the log and statistics of
//! a module.

mod compiler;
mod conformance;
mod failures;
mod hostile;
mod json_and_wasi;
mod published;
mod stateful;
mod support;
mod time_limits;
mod volume;
