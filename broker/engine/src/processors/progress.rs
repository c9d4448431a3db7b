//! What tasks report about each partition that they read. They report a commit only when its outputs can be read.

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::positions::Position;
use super::types::ProcessorWaiting;

/// The report of a partition. Later tasks of the partition continue it.
pub(super) type Progress = Mutex<Report>;

/// What is committed for a partition, and why its task waits.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Report {
    /// None while only the processor's group knows it.
    pub(super) position: Option<Position>,
    /// For a window task since the last reset, for other tasks since the task came to this node, or the node started.
    pub(super) counts: Counts,
    /// Whether closed windows still wait for their final rows.
    pub(super) has_backlog: bool,
    pub(super) state_entries: u64,
    pub(super) state_bytes: u64,
    pub(super) evicted_bytes: u64,
    pub(super) waiting: Option<ProcessorWaiting>,
}

/// The counts of [`ProcessorTask`](super::ProcessorTask). The names are part of the change log's format.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Counts {
    pub(super) skipped: u64,
    pub(super) lost: u64,
    pub(super) errors: u64,
    pub(super) records_in: u64,
    pub(super) records_out: u64,
    pub(super) dead_letters: u64,
    pub(super) dropped_late: u64,
    pub(super) not_numbers: u64,
    pub(super) steps_out: Vec<u64>,
}

impl Counts {
    pub(super) fn add(&mut self, new: &Self) {
        self.skipped += new.skipped;
        self.lost += new.lost;
        self.errors += new.errors;
        self.records_in += new.records_in;
        self.records_out += new.records_out;
        self.dead_letters += new.dead_letters;
        self.dropped_late += new.dropped_late;
        self.not_numbers += new.not_numbers;
        self.add_steps(new.steps_out.iter().copied());
    }

    pub(super) fn add_steps(&mut self, new: impl ExactSizeIterator<Item = u64>) {
        self.steps_out.resize(self.steps_out.len().max(new.len()), 0);
        self.steps_out.iter_mut().zip(new).for_each(|(count, new)| *count += new);
    }
}
