//! Numbers for the metrics page.

use std::time::Duration;

use levada_partition::Counter;
use parking_lot::Mutex;

/// The upper bounds of the buckets of [`Durations`], in seconds.
const BOUNDS: [f64; 14] = [0.001, 0.002, 0.005, 0.01, 0.02, 0.03, 0.05, 0.075, 0.1, 0.25, 0.5, 1.0, 5.0, f64::INFINITY];

/// Numbers since the start, and current sizes. Counters only grow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProcessorStats {
    /// Processors.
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
    /// How long the commits of processors took.
    pub processor_commits: Durations,
    /// The memory of the state of all processors.
    pub processor_state_bytes: u64,
    /// Its limit.
    pub processor_state_bytes_max: u64,
}

/// A histogram of durations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Durations {
    /// Their sum.
    pub total: Duration,
    counts: [u64; BOUNDS.len()],
}

/// A histogram that all tasks add to.
#[derive(Debug, Default)]
pub(crate) struct DurationCounter(Mutex<Durations>);

/// Counters of all processors since the start.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) records_in: Counter,
    pub(crate) records_out: Counter,
    pub(crate) skipped: Counter,
    pub(crate) errors: Counter,
    pub(crate) late: Counter,
    pub(crate) commits: DurationCounter,
}

impl Durations {
    /// The upper bound of each bucket in seconds, with the number of durations in it. The last bound is infinite.
    #[must_use]
    pub fn buckets(&self) -> Vec<(f64, u64)> {
        BOUNDS.into_iter().zip(self.counts).collect()
    }
}

impl DurationCounter {
    pub(crate) fn observe(&self, duration: Duration) {
        let mut durations = self.0.lock();
        durations.total += duration;
        durations.counts[BOUNDS.partition_point(|bound| *bound < duration.as_secs_f64())] += 1;
    }

    pub(crate) fn get(&self) -> Durations {
        *self.0.lock()
    }
}
