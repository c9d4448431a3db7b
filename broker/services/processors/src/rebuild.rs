//! Rebuilds: persistent queries are computed again beside the old ones, and then take their place.
//!
//! Not here: what the metadata store of a rebuild (`levada_metadata`), and the plans of its queries (`levada_queries`).
//! Design: `broker/docs/internals/design/rebuild.md`.

pub(crate) mod differences;
mod driver;
pub(crate) mod effects;
mod failures;
mod foreign_records;
mod losses;
mod publisher;
mod run_file;
mod sorted_runs;
pub(crate) mod start;
mod stream_times;
