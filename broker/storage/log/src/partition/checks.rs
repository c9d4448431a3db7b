//! How long a check of a log's bytes counts. Not here: which bytes were checked (`index`), and who relies on it
//! (`file_range`).

use std::sync::atomic::{AtomicI64, Ordering};

use levada_model::Timestamp;

/// The time of bytes that need a check.
pub(super) const UNCHECKED: Timestamp = Timestamp(0);
/// How long a write or a check counts.
const TRUST_MS: i64 = 60_000;

/// The times of one log. The log has no clock, so its callers bring the time.
#[derive(Debug, Default)]
pub(super) struct CheckTimes {
    now: AtomicI64,
    /// No check up to this time counts.
    forgotten: AtomicI64,
}

impl CheckTimes {
    pub(super) fn set_time(&self, now: Timestamp) {
        self.now.store(now.0, Ordering::Release);
    }

    /// The time that was set last. It may be long ago, and then a check counts for less than a minute.
    pub(super) fn time(&self) -> Timestamp {
        Timestamp(self.now.load(Ordering::Acquire))
    }

    /// Lets no earlier check count.
    pub(super) fn forget(&self) {
        self.forgotten.fetch_max(self.time().0, Ordering::AcqRel);
    }

    /// Whether a check at this time still counts.
    pub(super) fn is_recent(&self, checked_at: Timestamp, now: Timestamp) -> bool {
        let age_ms = now.0.saturating_sub(checked_at.0);
        (0..TRUST_MS).contains(&age_ms) && checked_at.0 > self.forgotten.load(Ordering::Acquire)
    }
}
