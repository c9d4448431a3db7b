//! What a person reads while a long query runs.

use std::time::Duration;

use indicatif::HumanCount;
use tokio::time::Instant;

/// A shorter query shows no progress.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// A push query is often a few records behind, and its line would flicker.
const LIVE_LAG_MAX: u64 = 1_000;

/// The progress of one query.
pub(super) struct Progress {
    pub(super) started: Instant,
    pub(super) is_push: bool,
    pub(super) read: u64,
    pub(super) lag: u64,
}

impl Progress {
    /// Describes the progress. Returns `None` early in a query, and while a push query keeps up with its sources.
    pub(super) fn describe(&self, now: Instant) -> Option<String> {
        let time = now.duration_since(self.started);
        if time < QUIET_TIME || (self.is_push && self.lag <= LIVE_LAG_MAX) {
            return None;
        }
        let seconds = time.as_secs();
        let total = u128::from(self.read) + u128::from(self.lag);
        let Some(percent) = (100 * u128::from(self.read)).checked_div(total) else {
            return Some(format!("running, {seconds} s"));
        };
        Some(format!("{} records read ({percent}%), {} left, {seconds} s", HumanCount(self.read), HumanCount(self.lag)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_query_that_keeps_its_user_waiting_has_a_progress() {
        let started = Instant::now();
        for (is_push, read, lag, after_ms, expected) in [
            (false, 5, 5, 999, None),
            (false, 0, 0, 1_000, Some("running, 1 s")),
            (false, 1_200_000, 800_000, 4_900, Some("1,200,000 records read (60%), 800,000 left, 4 s")),
            (false, 9_999, 1, 2_000, Some("9,999 records read (99%), 1 left, 2 s")),
            (true, 2_000, 6_000, 2_000, Some("2,000 records read (25%), 6,000 left, 2 s")),
            (true, 8_000, 3, 2_000, None),
        ] {
            let text = Progress { started, is_push, read, lag }.describe(started + Duration::from_millis(after_ms));
            assert_eq!(text.as_deref(), expected);
        }
    }
}
