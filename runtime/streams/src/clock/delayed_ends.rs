//! The delay of a stream-table join: its stream is read later than its table, so that the table has its rows first.
//!
//! A round notes here how far the stream reaches, and a later round reads up to there.

use std::collections::VecDeque;
use std::ops::Add;
use std::time::Duration;

/// A stream is read at most this much later than its delay. Ends that are noted within this time become due together.
pub const DELAY_STEP: Duration = Duration::from_millis(50);

/// Ends of partitions that wait for their delay. `Time` is a moment of the caller's clock, and `Ends` is one offset or
/// several.
pub(super) struct DelayedEnds<Time, Ends> {
    /// Each with the time at which it is due, the earliest first.
    noted: VecDeque<(Time, Ends)>,
}

impl<Time, Ends> Default for DelayedEnds<Time, Ends> {
    fn default() -> Self {
        Self { noted: VecDeque::new() }
    }
}

impl<Time: Copy + Ord + Add<Duration, Output = Time>, Ends: PartialEq> DelayedEnds<Time, Ends> {
    /// Notes the ends that the partitions have now. Without a delay, they are due at once.
    pub(super) fn note(&mut self, ends: Ends, now: Time, delay: Duration) {
        let due = now + delay;
        match self.noted.back_mut() {
            Some((last_due, last)) if delay.is_zero() || *last_due >= due || *last == ends => *last = ends,
            _ if delay.is_zero() => self.noted.push_back((due, ends)),
            _ => self.noted.push_back((due + DELAY_STEP, ends)),
        }
    }

    /// Removes all ends that are due, and returns the newest of them.
    pub(super) fn take_due(&mut self, now: Time) -> Option<Ends> {
        let mut newest = None;
        while let Some((_, ends)) = self.noted.pop_front_if(|(due, _)| *due <= now) {
            newest = Some(ends);
        }
        newest
    }

    /// When the next ends are due.
    pub(super) fn next_due(&self) -> Option<Time> {
        self.noted.front().map(|(due, _)| *due)
    }

    /// The ends that were noted last, unless they were taken.
    pub(super) fn newest(&self) -> Option<&Ends> {
        self.noted.back().map(|(_, ends)| ends)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DELAY: Duration = Duration::from_secs(1);

    fn at(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn ends_within_one_step_are_due_together_and_none_before_its_delay() {
        let mut ends = DelayedEnds::default();
        for (end, now) in [(1, 0), (2, 50), (3, 51)] {
            ends.note(end, at(now), DELAY);
        }
        assert_eq!(ends.take_due(at(1_049)), None);
        assert_eq!(ends.take_due(at(1_050)), Some(2));
        assert_eq!((ends.next_due(), ends.newest()), (Some(at(1_101)), Some(&3)));
    }

    #[test]
    fn an_end_that_is_noted_again_keeps_its_time() {
        let mut ends = DelayedEnds::default();
        ends.note(1, at(0), DELAY);
        ends.note(1, at(500), DELAY);
        assert_eq!(ends.take_due(at(1_050)), Some(1));
        assert_eq!(ends.next_due(), None);
    }

    #[test]
    fn without_a_delay_the_newest_end_is_due_at_once() {
        let mut ends = DelayedEnds::default();
        ends.note(1, at(0), Duration::ZERO);
        ends.note(2, at(7), Duration::ZERO);
        assert_eq!(ends.take_due(at(7)), Some(2));
    }
}
