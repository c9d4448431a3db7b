//! Tests of tiers, backups and tables: whole engines with a store in memory, on simulated disks and in simulated time.

#[expect(dead_code, reason = "the engine's tests use the rest")]
mod cluster;
#[expect(dead_code, reason = "the engine's tests use the rest")]
#[path = "../../../../engine/engine/tests/it/support.rs"]
mod engine_support;
#[expect(dead_code, reason = "the engine's tests use it")]
#[path = "../../../../engine/engine/tests/it/gate.rs"]
mod gate;
mod support;

mod backups;
mod reads;
mod tables;
mod tiers;
