//! How far stream time may advance while a source is *mixed*: several tasks write it, each at its own speed. Its
//! partitions are then not sorted by time, even if the input of these tasks is. Not here: the other limits of stream
//! time (`hold`).
//!
//! A *check* begins with a time that the reader has read. It waits for the writers, and notes the ends of the sources.
//! If the writers' input is sorted, all earlier records are before these ends. So stream time may advance to that time
//! when the reader has reached the ends, unless a writer still has [earlier rows](PendingRows) in its state.
//!
//! All windows of a long history would stay open until then. So a task first *surveys* it: it reads ahead, and notes
//! only the earliest time of each batch. Stream time then follows the earliest record that is still unread.

use std::collections::VecDeque;
use std::ops::Range;

use levada_model::{Offset, Timestamp};

use super::hold::HOLD_STEP;
use super::{ClockTime, TaskClock};

/// The number of unread offsets below which open windows cost less than a survey.
const SURVEY_OFFSETS_MIN: u64 = 10_000;
/// A task whose stream time is further behind counts as silent. Its pending rows must not keep all later windows open.
const SILENT_MS_MIN: i64 = 60 * 60 * 1_000;
/// The limits before the first check.
const UNCHECKED: WriterLimits = WriterLimits { complete: Timestamp(0), pending: Timestamp(0) };

/// The rows that writers give only when their stream time advances: final rows of windows, outer rows of joins, and the
/// records of timers. They are older than the rows before them.
#[derive(Clone, Debug, Default)]
pub struct PendingRows {
    /// For each task with pending rows: its stream time, and the earliest time that these rows can have.
    pub tasks: Vec<(Timestamp, Timestamp)>,
}

/// The checks of one repartition task.
pub(super) struct MixedSources<Time> {
    check: Option<Check>,
    /// When a task may ask the writers again.
    asks_at: Option<Time>,
    /// The result of the last complete check.
    checked: WriterLimits,
    /// The survey of each source of a task.
    surveys: Vec<Survey>,
}

/// How far the writers of mixed sources let stream time advance.
#[derive(Clone, Copy)]
pub(super) struct WriterLimits {
    /// No unread record, and no result of the writers' stored input, is earlier.
    pub(super) complete: Timestamp,
    /// No row is earlier that the writers give only after further input.
    pub(super) pending: Timestamp,
}

/// A check in progress, with its time or its result.
enum Check {
    Writers(Timestamp),
    /// The check of the records, with the end offset of each source.
    Records(WriterLimits, Vec<Offset>),
}

/// The earliest times in the unread part of a source.
#[derive(Clone)]
struct Survey {
    next: Offset,
    /// The ends of batches, each with the earliest time from that batch on. Both rise.
    earliest: VecDeque<(Offset, Timestamp)>,
}

/// Mixed sources. Before [`note_mixed`](Self::note_mixed), the other events here have no effect.
impl<Time: ClockTime> TaskClock<Time> {
    /// Notes that a source is mixed. From then on, each release needs a check.
    pub fn note_mixed(&mut self) {
        self.mixed.get_or_insert_default();
    }

    /// Whether a source is mixed.
    pub fn is_mixed(&self) -> bool {
        self.mixed.is_some()
    }

    /// Begins a check if there is none, and the last question to the writers is a [step](HOLD_STEP) ago. Returns
    /// whether the task must now ask whether the writers are done. All questions of one check belong to one wait.
    pub fn begin_check(&mut self, now: Time) -> bool {
        match &mut self.mixed {
            Some(mixed) if mixed.asks_at <= Some(now) => {
                matches!(mixed.check.get_or_insert_with(|| Check::Writers(self.hold.ripe_time())), Check::Writers(_))
            }
            _ => false,
        }
    }

    /// Notes that the writers have answered a question of the check.
    pub fn note_writers_asked(&mut self, now: Time) {
        if let Some(mixed) = &mut self.mixed {
            mixed.asks_at = Some(now + HOLD_STEP);
        }
    }

    /// Notes that the writers of the check are done, and the ends that the sources have after that. Returns how far the
    /// check lets stream time advance.
    pub fn note_check_ends(&mut self, pending: &PendingRows, ends: Vec<Offset>) -> Option<Timestamp> {
        let mixed = self.mixed.as_mut()?;
        let Some(Check::Writers(time)) = mixed.check else { return None };
        let limits = WriterLimits::new(time, [pending]);
        mixed.surveys.resize(ends.len(), Survey::EMPTY);
        mixed.check = Some(Check::Records(limits, ends));
        Some(limits.pending)
    }

    /// Notes the position of each source, which may complete the check. Returns a source and the offsets of it that the
    /// task must [survey](Self::note_survey) next, if any.
    pub fn note_positions(&mut self, positions: &[Offset]) -> Option<(usize, Range<Offset>)> {
        let holds_any = self.holds_any();
        let mixed = self.mixed.as_mut()?;
        if !holds_any {
            mixed.checked = UNCHECKED;
        }
        mixed.surveys.iter_mut().zip(positions).for_each(|(survey, position)| survey.pass(*position));
        let Some(Check::Records(limits, ends)) = &mixed.check else { return None };
        let unread: u64 = ends.iter().zip(positions).map(|(end, position)| end.0.saturating_sub(position.0)).sum();
        let Some(source) = mixed.surveys.iter().zip(ends).position(|(survey, end)| survey.next < *end) else {
            mixed.checked = *limits;
            mixed.check = None;
            return None;
        };
        (unread >= SURVEY_OFFSETS_MIN).then(|| (source, mixed.surveys[source].next..ends[source]))
    }

    /// Notes that the task has surveyed a source up to `next`, and the earliest time of the records that passed the
    /// steps.
    pub fn note_survey(&mut self, source: usize, next: Offset, earliest: Option<Timestamp>) {
        if let Some(mixed) = &mut self.mixed {
            mixed.surveys[source].add(next, earliest);
        }
    }
}

impl PendingRows {
    /// The earliest time that a row can have, also that of a silent task.
    pub fn earliest(&self) -> Option<Timestamp> {
        self.tasks.iter().map(|(_, earliest)| *earliest).min()
    }

    /// How far a reader that has seen a time may advance its stream time.
    fn limit(&self, time: Timestamp) -> Timestamp {
        let active = self.tasks.iter().filter(|(stream_time, _)| stream_time.0 + SILENT_MS_MIN >= time.0);
        active.map(|(_, earliest)| *earliest).fold(time, Timestamp::min)
    }
}

impl<Time> Default for MixedSources<Time> {
    fn default() -> Self {
        Self { check: None, asks_at: None, checked: UNCHECKED, surveys: Vec::new() }
    }
}

impl<Time> MixedSources<Time> {
    /// How far stream time may advance, at the positions that were noted last.
    pub(super) fn limits(&self) -> WriterLimits {
        let unread = self.surveys.iter().filter_map(Survey::earliest);
        WriterLimits { complete: unread.fold(self.checked.complete, Timestamp::min), ..self.checked }
    }
}

impl WriterLimits {
    /// The result of a check that began with this time.
    pub(super) fn new<'a>(time: Timestamp, pending: impl IntoIterator<Item = &'a PendingRows>) -> Self {
        Self { complete: time, pending: pending.into_iter().map(|rows| rows.limit(time)).fold(time, Timestamp::min) }
    }
}

impl Survey {
    const EMPTY: Self = Self { next: Offset(0), earliest: VecDeque::new() };

    /// Forgets the batches before the position of the source.
    fn pass(&mut self, position: Offset) {
        self.next = self.next.max(position);
        while self.earliest.pop_front_if(|(end, _)| *end <= position).is_some() {}
    }

    /// The earliest time of the batches that are left.
    fn earliest(&self) -> Option<Timestamp> {
        self.earliest.front().map(|(_, time)| *time)
    }

    /// Adds a batch, with the earliest time of its outputs.
    fn add(&mut self, end: Offset, time: Option<Timestamp>) {
        debug_assert!(end >= self.next, "a survey only moves forward");
        self.next = end;
        let Some(time) = time else { return };
        while self.earliest.pop_back_if(|(_, earlier)| *earlier >= time).is_some() {}
        self.earliest.push_back((end, time));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_survey_knows_the_earliest_time_after_each_position() {
        let mut survey = Survey::EMPTY;
        for (end, time) in [(10, Some(1)), (20, Some(50)), (30, None), (40, Some(7)), (50, Some(60))] {
            survey.add(Offset(end), time.map(Timestamp));
        }
        let earliest = [0, 9, 10, 39, 40, 50].map(|position| {
            survey.pass(Offset(position));
            survey.earliest().map(|time| time.0)
        });
        assert_eq!(earliest, [Some(1), Some(1), Some(7), Some(7), Some(60), None]);
    }
}
