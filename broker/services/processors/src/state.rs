//! What a task keeps between its iterations: its positions, its progress, and its windows in memory and in its state
//! file.
//!
//! Not here: the change log, which is the durable copy of the windows (`tasks::operator`).

pub(crate) mod checkpoints;
pub(crate) mod commit_note;
pub(crate) mod files;
pub(crate) mod memory;
pub(crate) mod positions;
pub(crate) mod progress;
pub(crate) mod stores;
pub(crate) mod version_note;
