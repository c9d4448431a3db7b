//! Tests of statements, queries and look-ups, on simulated disks and in simulated time.

#[expect(dead_code, unused_imports, reason = "the engine's tests use the rest")]
mod cluster;
#[expect(dead_code, reason = "the engine's tests use the rest")]
#[path = "../../../../engine/engine/tests/it/support.rs"]
mod engine_support;
#[expect(dead_code, reason = "the engine's tests use it")]
#[path = "../../../../engine/engine/tests/it/gate.rs"]
mod gate;
mod persistent;
mod support;

mod bounded;
mod cold;
mod dry_runs;
mod key_index;
mod limits;
mod meanings;
mod push;
mod query_access;
mod shares;
mod sqlite;
mod statements;
