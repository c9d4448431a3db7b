//! Counts the work for one value, so that it has a bound and can be paused.

use levada_model::cancellation_point_now;

/// The steps between two chances to pause.
const PAUSE_STEPS: usize = 4096;

/// The work has reached its limit.
pub(super) struct Exhausted;

pub(super) struct Steps {
    pub(super) used: usize,
    pub(super) max: usize,
}

impl Steps {
    pub(super) fn new(max: usize) -> Self {
        Self { used: 0, max }
    }

    #[inline]
    pub(super) fn spend(&mut self, count: usize) -> Result<(), Exhausted> {
        if self.used % PAUSE_STEPS + count >= PAUSE_STEPS {
            cancellation_point_now();
        }
        self.used += count;
        if self.used > self.max { Err(Exhausted) } else { Ok(()) }
    }
}
