//! The time of day of a whole node: that of its machine, unless the machine's clock is far from the majority of the
//! voters.
//!
//! The majority's time is kept as an *origin*: the time of day when the uptime was 0. The uptime does not jump. So a
//! jump of the machine's clock shows at once, and the node continues with the majority's time.
//!
//! Not here: the comparison with the other nodes (the engine), and with the node's own past (`clock_guard`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use levada_model::{Clock, Tick, Timestamp};

/// Clocks that differ by more than this count as skewed.
pub const CLOCK_SKEW_MS_MAX: u64 = 60_000;
/// A far clock must come this much nearer than the limit, so that one at the limit does not make the time jump again
/// and again.
const RETURN_MS: u64 = 5_000;
/// Stands for an unknown origin.
const UNKNOWN: i64 = i64::MIN;

/// The clock that all parts of a node read.
pub struct NodeClock {
    machine: Arc<dyn Clock>,
    majority_origin: AtomicI64,
    /// Whether the last comparison found the machine's clock far from the majority.
    was_far: AtomicBool,
}

impl NodeClock {
    /// A clock that knows no majority.
    pub fn new(machine: Arc<dyn Clock>) -> Self {
        Self { machine, majority_origin: AtomicI64::new(UNKNOWN), was_far: AtomicBool::new(false) }
    }

    /// The time of day according to the machine, only to compare it with others.
    pub fn machine_time(&self) -> Timestamp {
        self.machine.now()
    }

    /// The origin according to the machine.
    pub fn machine_origin(&self) -> i64 {
        self.machine.now().0.saturating_sub_unsigned(self.uptime_ms())
    }

    /// The origin according to the majority, if there is one.
    pub fn majority_origin(&self) -> Option<i64> {
        Some(self.majority_origin.load(Ordering::Acquire)).filter(|origin| *origin != UNKNOWN)
    }

    /// Takes the result of a comparison. Returns whether the machine's clock is far from the majority.
    pub fn set_majority(&self, origin: Option<i64>) -> bool {
        let machine = self.machine_origin();
        let is_far = origin.is_some_and(|origin| machine.abs_diff(origin) > self.skew_ms_max());
        // A good clock is its own reference, so that its next jump is measured from the time that the node has used.
        let origin = origin.map_or(UNKNOWN, |origin| if is_far { origin } else { machine });
        self.majority_origin.store(origin, Ordering::Release);
        self.was_far.store(is_far, Ordering::Release);
        is_far
    }

    /// Whether the node uses the majority's time. After a jump that begins before the next comparison.
    pub fn is_far(&self) -> bool {
        self.correct(self.machine.now()).is_some()
    }

    /// The majority's time, if `machine_time` is far from it.
    fn correct(&self, machine_time: Timestamp) -> Option<Timestamp> {
        let majority_time = self.majority_origin()?.saturating_add_unsigned(self.uptime_ms());
        (machine_time.0.abs_diff(majority_time) > self.skew_ms_max()).then_some(Timestamp(majority_time))
    }

    fn skew_ms_max(&self) -> u64 {
        if self.was_far.load(Ordering::Acquire) { CLOCK_SKEW_MS_MAX - RETURN_MS } else { CLOCK_SKEW_MS_MAX }
    }
}

impl Clock for NodeClock {
    fn now(&self) -> Timestamp {
        let machine_time = self.machine.now();
        self.correct(machine_time).unwrap_or(machine_time)
    }

    fn tick(&self) -> Tick {
        self.machine.tick()
    }

    fn uptime_ms(&self) -> u64 {
        self.machine.uptime_ms()
    }
}
