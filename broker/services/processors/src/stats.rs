//! Numbers for the metrics page.

use levada_partition::{Counter, Durations};
use parking_lot::Mutex;

/// Numbers since the start, and current sizes. Counters only grow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProcessorStats {
    pub processors: u64,
    /// Processors that stopped because of an error.
    pub processors_failed: u64,
    /// Records that processors have read, with their positions committed.
    pub processor_records_in: u64,
    /// Records that they have stored in their sinks.
    pub processor_records_out: u64,
    /// Records that they skipped.
    pub processor_skipped: u64,
    /// Records that failed.
    pub processor_errors: u64,
    /// How often a record came too late for a window.
    pub processor_late: u64,
    /// Records that a sorted stateful module got after later ones.
    pub processor_unsorted: u64,
    /// How long the commits of processors took.
    pub processor_commits: Durations,
    /// The memory of the state of all processors.
    pub processor_state_bytes: u64,
    /// The limit for that memory.
    pub processor_state_bytes_max: u64,
    /// The size of the open state files of tasks and standbys.
    pub processor_state_file_bytes: u64,
}

/// Counters of all processors since the start.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) records_in: Counter,
    pub(crate) records_out: Counter,
    pub(crate) skipped: Counter,
    pub(crate) errors: Counter,
    pub(crate) late: Counter,
    pub(crate) unsorted: Counter,
    pub(crate) commits: Mutex<Durations>,
}
