//! Numbers that only grow, for the metrics page.

use levada_partition::Counter;

/// Counters of groups, transactions and modules since the start.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    pub(crate) group_rebalances: Counter,
    pub(crate) dead_letters: Counter,
    pub(crate) partitioner_fallbacks: Counter,
    pub(crate) module_rollbacks: Counter,
    pub(crate) records_rejected: Counter,
    pub(crate) transactions_begun: Counter,
    pub(crate) transactions_committed: Counter,
    pub(crate) transactions_aborted: Counter,
    pub(crate) transactions_timed_out: Counter,
}
