//! Numbers that only grow, for the metrics page.

use std::time::Duration;

use levada_partition::Counter;
use parking_lot::Mutex;

/// The upper bounds of the buckets of [`Durations`], in seconds.
const BOUNDS: [f64; 14] = [0.001, 0.002, 0.005, 0.01, 0.02, 0.03, 0.05, 0.075, 0.1, 0.25, 0.5, 1.0, 5.0, f64::INFINITY];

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

/// Counters of groups, transactions, modules and processors since the start.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) group_rebalances: Counter,
    pub(crate) dead_letters: Counter,
    pub(crate) partitioner_fallbacks: Counter,
    pub(crate) records_rejected: Counter,
    pub(crate) processor_records_in: Counter,
    pub(crate) processor_records_out: Counter,
    pub(crate) processor_skipped: Counter,
    pub(crate) processor_errors: Counter,
    pub(crate) processor_late: Counter,
    pub(crate) processor_commits: DurationCounter,
    pub(crate) transactions_begun: Counter,
    pub(crate) transactions_committed: Counter,
    pub(crate) transactions_aborted: Counter,
    pub(crate) transactions_timed_out: Counter,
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
