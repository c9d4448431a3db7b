//! The clock of a stage that runs in memory, in a query or a dry run.
//!
//! A stage reads all records of a round before it releases a time. So it has no unread record and needs no survey, and
//! the round's own wait for the writers is its check. Its first round is its history.

use std::time::Duration;

use levada_model::{PartitionIndex, Timestamp};

use super::ClockTime;
use super::hold::{HOLD_STEP, Hold, ReleasedTime};
use super::mixed::{PendingRows, WriterLimits};

/// All operators of a stage get the same releases, so the clock takes them as one task.
const STAGE: PartitionIndex = PartitionIndex(0);

/// The held stream time of a stage. It follows the rounds of its query.
pub struct StageClock<Time> {
    hold: Hold<Time>,
    is_in_round: bool,
    is_mixed: bool,
    /// The last [wait for the writers](Self::note_writers).
    waited: Option<(Time, PendingRows)>,
    /// The rows that the stage before this one still has.
    earlier_stage: PendingRows,
}

impl<Time: ClockTime> StageClock<Time> {
    /// Creates a clock. Until [a wait is noted](Self::note_writers), a round is taken to have all rows of the writers.
    pub fn new(now: Time) -> Self {
        Self {
            hold: Hold::of_stage(),
            is_in_round: false,
            is_mixed: false,
            waited: Some((now, PendingRows::default())),
            earlier_stage: PendingRows::default(),
        }
    }

    /// Notes that a source is mixed. From then on, each release needs a wait for the writers.
    pub fn note_mixed(&mut self) {
        self.is_mixed = true;
    }

    /// Whether a source is mixed.
    pub fn is_mixed(&self) -> bool {
        self.is_mixed
    }

    /// Notes that the stage reads the mixed results of an earlier stage, and the rows which that stage still has.
    pub fn note_earlier_stage(&mut self, pending: PendingRows) {
        self.is_mixed = true;
        self.earlier_stage = pending;
    }

    /// Notes the [result](super::RoundClock::waited) of the round's wait for the writers.
    pub fn note_writers(&mut self, waited: Option<(Time, PendingRows)>) {
        self.waited = waited;
    }

    /// The earliest time of a row that the writers still had at the last wait.
    pub fn earliest_pending(&self) -> Option<Timestamp> {
        self.waited.as_ref()?.1.earliest()
    }

    /// Whether the stage is still in its history.
    pub fn is_history(&self) -> bool {
        self.hold.is_history
    }

    /// Ends the history before the first round has ended.
    pub fn end_history(&mut self) {
        self.hold.is_history = false;
    }

    /// Whether a round has begun, and has not ended.
    pub fn is_in_round(&self) -> bool {
        self.is_in_round
    }

    /// Begins a round whose ends the caller has just noted.
    pub fn begin_round(&mut self, now: Time) {
        self.is_in_round = true;
        // A query sleeps between its rounds, so a long gap is no sign of a pause.
        self.hold.advance(now, Duration::MAX);
    }

    /// Whether the next records of the stage are held. History is held only if a source is mixed, and while the stage
    /// can keep all its windows open until the first round ends.
    pub fn holds_records(&self, can_keep_history: impl FnOnce() -> bool) -> bool {
        !self.is_history() || (self.is_mixed && can_keep_history())
    }

    /// Notes the latest time of some held records of the round.
    pub fn note_held(&mut self, time: Timestamp) {
        self.hold.add(time, STAGE);
    }

    /// Ends the round, after the stage has taken all its records. Returns the release that is due, if any.
    pub fn end_round(&mut self) -> Option<ReleasedTime> {
        debug_assert!(self.is_in_round, "only a round that has begun can end");
        self.is_in_round = false;
        let is_history = std::mem::take(&mut self.hold.is_history);
        let complete_age = self.complete_age()?;
        if !self.hold.ripen(if is_history { Duration::MAX } else { complete_age }) {
            return None;
        }
        let writers = match &self.waited {
            Some((_, pending)) if self.is_mixed => {
                Some(WriterLimits::new(self.hold.ripe_time(), [pending, &self.earlier_stage]))
            }
            _ => None,
        };
        let time = self.hold.released_time(None, writers);
        self.hold.note_release(time, &[STAGE]);
        Some(time)
    }

    /// When the stage needs a round for its next release. None if no time waits.
    pub fn release_due_at(&self) -> Option<Time> {
        // Releases share a round, and a writer that is behind must not be asked without a pause.
        Some(self.hold.seen_at? + self.time_to_ripen()?.max(HOLD_STEP))
    }

    /// Whether the next round could release a time, and must wait for the writers of mixed sources first.
    pub fn needs_writers(&self, now: Time) -> bool {
        self.is_mixed && self.hold.seen_at.zip(self.time_to_ripen()).is_some_and(|(at, wait)| at + wait <= now)
    }

    /// How long after the start of the last round the next held time has waited long enough.
    fn time_to_ripen(&self) -> Option<Duration> {
        self.hold.waiting.front().map(|(releasable_at, _)| releasable_at.saturating_sub(self.hold.age))
    }

    /// The round has all records that were stored at this age, with the writers' results. None if a writer may be
    /// behind.
    fn complete_age(&self) -> Option<Duration> {
        if !self.is_mixed {
            return Some(self.hold.age);
        }
        let (wait_began, _) = self.waited.as_ref()?;
        Some(self.hold.age.saturating_sub(self.hold.seen_at? - *wait_began))
    }
}
