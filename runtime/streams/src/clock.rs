//! The rules that decide which rows appear: how far a reader reads, when it waits for writers, and when its records advance stream
//! time. Regroup tasks, queries in memory and dry runs all follow them.
//!
//! | module | its events decide |
//! |---|---|
//! | `rounds` | the steps of a round, and the part of each source that belongs to the round |
//! | `hold` | which records of a regroup task are held, and when their times are released |
//! | `mixed` | how far the writers of mixed sources let a release go |
//! | `stage` | which records of a stage in memory are held, and how it passes through these events in each round |
//!
//! Not here: the reading, the merge by time, and the questions to the writers. The caller does that work, and reports the results.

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
use rounds::Rounds;
pub use rounds::{RoundBounds, RoundOrder, RoundStep, SourceEnd, SourceSelection};

/// The rounds and the held stream time of one reader. It is a state machine: each event is a method, and the time is an argument.
///
/// - A regroup task has one clock for both.
/// - A query has one clock for its rounds. Each stage has its own stream time, and so a [clock](Self::for_stage) that follows
///   these rounds.
///
/// The default clock is between two rounds, and holds no record.
pub struct StreamClock<Time> {
    rounds: Rounds<Time>,
    hold: Hold<Time>,
    /// From when a source is mixed. It stays, because the records of a deleted writer stay too.
    mixed: Option<MixedSources<Time>>,
}

/// A reading of the caller's monotonic clock: an `Instant`, or a `Duration` since some start.
pub trait ClockTime: Copy + Ord + Add<Duration, Output = Self> + Sub<Output = Duration> {}

impl<Time: Copy + Ord + Add<Duration, Output = Self> + Sub<Output = Duration>> ClockTime for Time {}

impl<Time> StreamClock<Time> {
    /// A clock whose rounds have this order, and read the [delayed](SourceEnd::is_delayed) sources `delay` later than the others.
    #[must_use]
    pub fn new(order: RoundOrder, delay: Duration) -> Self {
        Self { rounds: Rounds::new(order, delay), hold: Hold::default(), mixed: None }
    }
}

impl<Time> Default for StreamClock<Time> {
    fn default() -> Self {
        Self::new(RoundOrder::EndsFirst, Duration::ZERO)
    }
}
