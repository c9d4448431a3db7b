//! Tests of the engine's public interface, on simulated and real disks.

mod batches;
mod budgets;
mod clock;
mod compaction;
mod damage;
mod earlier_version;
mod fence;
mod gate;
mod group_commit;
mod groups;
mod history;
mod misplaced;
mod modules;
mod once;
mod open_files;
mod power_cut;
mod processors;
mod produce_and_fetch;
mod readers;
mod retries;
mod settings;
mod settle;
mod simulation;
mod support;
mod topics;
mod transactions;
