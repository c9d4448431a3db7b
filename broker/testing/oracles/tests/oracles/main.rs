//! Levada's batches, Kafka's messages, JSON Schema and SQL, each compared with another implementation. `.ci/release`
//! runs these tests.

mod batches;
// Its library changes the features of libraries that wasmtime uses, so a check with `lint` would compile much again.
#[cfg(feature = "oracles")]
mod json_schema;
mod messages;
mod sqlite;
#[expect(dead_code, reason = "the tests of queries use the rest")]
#[path = "../../../../services/queries/tests/it/support.rs"]
mod support;
