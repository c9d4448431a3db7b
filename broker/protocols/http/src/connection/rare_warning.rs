//! Limits how often a warning is logged, so that no client can flood the log.

use std::sync::atomic::{AtomicU64, Ordering};

use super::activity::now_ms;

const PERIOD_MS: u64 = 1_000;

/// A warning that is logged at most once in a second. It has the number of its last period, counted from 1.
#[derive(Default)]
pub(super) struct RareWarning(AtomicU64);

impl RareWarning {
    /// Whether the caller should log it.
    pub(super) fn is_due(&self) -> bool {
        let period = now_ms() / PERIOD_MS + 1;
        self.0.swap(period, Ordering::Relaxed) != period
    }
}
