//! The rules that decide which rows appear: how far a reader reads, when it waits for writers, and when its records
//! advance stream time. Repartition tasks, queries in memory and dry runs all follow them.
//!
//! Each clock is a state machine: each event is a method, and the time is an argument.
//!
//! | clock | who has one | its events decide |
//! |---|---|---|
//! | [`RoundClock`] | a repartition task, and a query | the steps of a round, and its part of each source |
//! | [`TaskClock`] | a repartition task | which records are held, and when their times are released |
//! | [`StageClock`] | each stage in memory | the same, at the end of each round |
//!
//! The last two share the rules of `hold` and `mixed`.
//!
//! Not here: the reading, the merge by time, and the questions to the writers. The caller does that work, and reports
//! the results.

mod delayed_ends;
mod hold;
mod mixed;
mod rounds;
mod stage;

use std::ops::{Add, Sub};
use std::time::Duration;

pub use delayed_ends::DELAY_STEP;
use hold::Hold;
pub use hold::{HOLD, HOLD_STEP, HoldStart, Release, ReleasedTime, Unread};
use mixed::MixedSources;
pub use mixed::PendingRows;
pub use rounds::{RoundBounds, RoundClock, RoundOrder, RoundStep, SourceEnd, SourceSelection};
pub use stage::StageClock;

/// The held stream time of a repartition task. The default clock holds no record.
pub struct TaskClock<Time> {
    hold: Hold<Time>,
    /// The state of mixed sources, set once a source is mixed. It stays, because a deleted writer's records stay too.
    mixed: Option<MixedSources<Time>>,
}

/// A reading of the caller's monotonic clock: an `Instant`, or a `Duration` since some start.
pub trait ClockTime: Copy + Ord + Add<Duration, Output = Self> + Sub<Output = Duration> {}

impl<Time: Copy + Ord + Add<Duration, Output = Self> + Sub<Output = Duration>> ClockTime for Time {}

impl<Time> Default for TaskClock<Time> {
    fn default() -> Self {
        Self { hold: Hold::default(), mixed: None }
    }
}
