//! Limits how often a warning is logged, so that no client can flood the log.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// A warning that is logged only a few times in each period.
pub struct RareWarning {
    count_max: u32,
    period: Duration,
    /// When the current period began, and how many warnings it has.
    current: Mutex<(Instant, u32)>,
}

impl RareWarning {
    /// Allows `count_max` warnings in each `period`.
    pub fn new(count_max: u32, period: Duration) -> Self {
        Self { count_max, period, current: Mutex::new((Instant::now(), 0)) }
    }

    /// Counts a warning, and returns whether the caller should log it.
    pub fn is_due(&self) -> bool {
        let (began, count) = &mut *self.current.lock().unwrap_or_else(PoisonError::into_inner);
        if *count == 0 || began.elapsed() >= self.period {
            *began = Instant::now();
            *count = 0;
        }
        *count = count.saturating_add(1);
        *count <= self.count_max
    }
}

impl Default for RareWarning {
    /// One warning in a second.
    fn default() -> Self {
        Self::new(1, Duration::from_secs(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_warnings_of_a_period_are_due() {
        let warning = RareWarning::new(2, Duration::MAX);
        assert_eq!([(); 3].map(|()| warning.is_due()), [true, true, false]);
        let warning = RareWarning::new(1, Duration::ZERO);
        assert_eq!([(); 2].map(|()| warning.is_due()), [true, true]);
    }
}
