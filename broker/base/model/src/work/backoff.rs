//! How long to wait before a retry.
//!
//! Not here: waiting itself, and randomness. The caller adds jitter if many clients could retry at the same time.

use std::time::Duration;

/// Waits that double with each failure in a row, from `min` up to `max`.
///
/// ```
/// use std::time::Duration;
///
/// use levada_model::Backoff;
///
/// let mut backoff = Backoff::new(Duration::from_millis(20), Duration::from_millis(50));
/// let waits = [backoff.next_wait(), backoff.next_wait(), backoff.next_wait()];
/// assert_eq!(waits, [20, 40, 50].map(Duration::from_millis));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    min: Duration,
    max: Duration,
    failures: u32,
}

impl Backoff {
    /// A backoff without any failure.
    ///
    /// # Panics
    /// If `min` is zero or above `max`.
    pub const fn new(min: Duration, max: Duration) -> Self {
        assert!(!min.is_zero() && min.as_nanos() <= max.as_nanos(), "the waits are from min to max");
        Self { min, max, failures: 0 }
    }

    /// Counts a failure and returns the wait before the next try.
    pub fn next_wait(&mut self) -> Duration {
        self.failures = self.failures.saturating_add(1);
        self.wait_after(self.failures)
    }

    /// Forgets all failures, after a success.
    pub fn reset(&mut self) {
        self.failures = 0;
    }

    /// The wait after this many failures in a row, for callers that count them. Zero without a failure.
    pub fn wait_after(&self, failures: u32) -> Duration {
        let Some(doublings) = failures.checked_sub(1) else { return Duration::ZERO };
        2_u32.checked_pow(doublings).map_or(self.max, |factor| self.min.saturating_mul(factor).min(self.max))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(3));

    #[test]
    fn the_wait_doubles_up_to_its_maximum_and_starts_again_after_a_success() {
        let mut backoff = BACKOFF;
        let waits: Vec<_> = (0..8).map(|_| backoff.next_wait().as_millis()).collect();
        assert_eq!(waits, [50, 100, 200, 400, 800, 1_600, 3_000, 3_000]);
        backoff.reset();
        assert_eq!(backoff, BACKOFF);
    }

    #[test]
    fn any_number_of_failures_has_a_wait() {
        let waits = [0, 1, 2, 31, 32, 33, u32::MAX].map(|failures| BACKOFF.wait_after(failures).as_millis());
        assert_eq!(waits, [0, 50, 100, 3_000, 3_000, 3_000, 3_000]);
        let widest = Backoff::new(Duration::from_nanos(1), Duration::MAX);
        assert_eq!(widest.wait_after(u32::MAX), Duration::MAX);
    }

    #[test]
    #[should_panic(expected = "the waits are from min to max")]
    fn a_minimum_above_the_maximum_is_rejected() {
        let _ = Backoff::new(Duration::from_secs(2), Duration::from_secs(1));
    }
}
