//! Levada's batches, Kafka's messages and SQL, each compared with another implementation. `.ci/release` runs these tests.

mod batches;
mod messages;
mod sqlite;
#[expect(dead_code, reason = "the tests of queries use the rest")]
#[path = "../../../../services/queries/tests/it/support.rs"]
mod support;
