//! Numbers that only grow, for the metrics page.

use levada_partition::Counter;

/// Counters of groups, transactions and modules since the start.
#[derive(Debug, Default)]
pub struct Counters {
    /// Assignments that the coordinators of groups have begun.
    pub group_rebalances: Counter,
    /// Records that were stored as dead letters.
    pub dead_letters: Counter,
    /// Fallbacks after a failure of a partitioner.
    pub partitioner_fallbacks: Counter,
    /// Modules that went back to their previous version.
    pub module_rollbacks: Counter,
    /// Records that a check rejected.
    pub records_rejected: Counter,
    pub transactions_begun: Counter,
    pub transactions_committed: Counter,
    pub transactions_aborted: Counter,
    /// Transactions that reached their time-out.
    pub transactions_timed_out: Counter,
}
