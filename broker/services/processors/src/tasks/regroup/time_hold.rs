//! When the records of a regroup task may advance stream time. Not here: the records that say so (`regrouped`).
//!
//! The shares of one request become readable in their partitions at different moments. If the first share advanced stream time
//! at once, the others would be late. So new records are *held*: they count in their windows, but advance stream time only with
//! a later *release*. A time is released when
//!
//! - its record was read at least [`HOLD`] ago, so that earlier records of other partitions have had the time to appear,
//! - no partition is behind it that has unread records, or that got one within [`HOLD`], and
//! - no earlier record can still come from the processors that write a source (`mixed`).
//!
//! A record needs no hold if it closes no window: its operator task has already reached a time after which the same windows are open.
//! That saves the two commits of a release. It is known only for tumbling and hopping windows.
//!
//! The records that exist when the task starts are *history*. The task waits for [`HOLD`] once, unless it knows that they are
//! older. Then it merges them without a hold, so that the same history always gives the same rows. A mixed source has no history:
//! all its records are held.

mod mixed;

use std::collections::VecDeque;
use std::time::Duration;

use levada_model::{Offset, PartitionIndex, Timestamp};
use levada_streams::{TIME_MS_MAX, WindowOptions};
use tokio::time::Instant;

use crate::steps::outcome::ReleasedTime;
pub(super) use mixed::WriterHold;

/// How long a silent partition holds stream time back after another one got a record.
pub(crate) const HOLD: Duration = Duration::from_secs(1);
/// The time between two releases, and between two reads of the sources' ends while anything is held.
pub(crate) const STEP: Duration = Duration::from_millis(200);
/// A partition that holds stream time back by more than this is reported.
const BEHIND_MS_MIN: i64 = 60 * 60 * 1_000;

/// The held times of one regroup task, since its start.
pub(super) struct TimeHold {
    /// The time during which the task has seen the ends of all sources. A pause of the process, or a source without a leader,
    /// adds only about one step, because records cannot appear meanwhile.
    age: Duration,
    seen_at: Instant,
    /// Whether the history is over.
    is_live: bool,
    sources: Vec<SourceTime>,
    /// Times of held records, each with the age from which it may be released. Both rise.
    waiting: VecDeque<(Duration, Timestamp)>,
    /// The latest time that has waited long enough.
    releasable: Timestamp,
    /// For each operator task, the latest time of its held records.
    held: Vec<Option<Timestamp>>,
    /// The same without the records of earlier tasks, whose times are only guessed.
    taken: Vec<Option<Timestamp>>,
    windows: WindowOptions,
    /// For each operator task: records before this time close none of its windows.
    next_close: Vec<Option<Timestamp>>,
    /// The age and the limit of the last release.
    released: (Duration, Timestamp),
}

struct SourceTime {
    history_end: Offset,
    /// The latest time of its records that were taken.
    latest: Option<Timestamp>,
    /// Until this age, it is not silent.
    active_until: Duration,
}

/// What a source has after the task's position.
#[derive(Clone, Copy)]
pub(super) enum Unread {
    Nothing,
    /// A record with this time is next.
    From(Timestamp),
    /// Records that are not read yet, or are in an open transaction.
    Unknown,
}

/// How far the writers of mixed sources let stream time advance.
#[derive(Clone, Copy)]
pub(super) struct WriterLimits {
    /// No unread record, and no result of their stored input, is earlier.
    complete: Timestamp,
    /// No row is earlier that they give only after further input.
    pending: Timestamp,
}

/// A release that the task must write.
pub(crate) struct Release {
    pub(crate) time: ReleasedTime,
    /// The operator tasks for which it changes anything.
    pub(crate) tasks: Vec<PartitionIndex>,
    /// The source that sets the limit and by how much it is behind, if that is much.
    pub(crate) behind: Option<(usize, i64)>,
}

impl TimeHold {
    /// `history_ends` has one offset for each source. Earlier tasks may have left held records, up to the time `processed`.
    pub(crate) fn new(
        history_ends: &[Offset],
        has_history: bool,
        windows: WindowOptions,
        tasks: usize,
        processed: Option<Timestamp>,
    ) -> Self {
        let sources =
            history_ends.iter().map(|end| SourceTime { history_end: *end, latest: None, active_until: Duration::ZERO });
        Self {
            age: Duration::ZERO,
            seen_at: Instant::now(),
            is_live: !has_history,
            sources: sources.collect(),
            waiting: VecDeque::from([(HOLD, Timestamp(0))]),
            releasable: Timestamp(0),
            held: vec![processed.map(|time| time.min(Timestamp(TIME_MS_MAX))); tasks],
            taken: vec![None; tasks],
            windows,
            next_close: vec![None; tasks],
            released: (Duration::ZERO, Timestamp(0)),
        }
    }

    /// Notes that the task has just read the ends of all sources.
    pub(super) fn note_ends(&mut self) {
        let now = Instant::now();
        self.age += (now - self.seen_at).min(STEP * 5 / 4);
        self.seen_at = now;
        while let Some((_, time)) = self.waiting.pop_front_if(|(age, _)| *age <= self.age) {
            self.releasable = self.releasable.max(time);
        }
    }

    /// Whether the task must still wait before it reads the history.
    pub(super) fn is_starting(&self) -> bool {
        !self.is_live && self.age < HOLD
    }

    /// Ends the wait before the history, because the sources have been silent for [`HOLD`] already.
    pub(super) fn skip_start(&mut self) {
        self.age = HOLD;
    }

    /// Whether any operator task waits for a release.
    pub(super) fn holds_any(&self) -> bool {
        self.held.iter().any(Option::is_some)
    }

    /// Whether a source has got a record within [`HOLD`].
    pub(super) fn has_active_source(&self) -> bool {
        self.sources.iter().any(|source| self.age < source.active_until)
    }

    pub(super) fn holds(&self, task: PartitionIndex) -> bool {
        self.held[task.0 as usize].is_some()
    }

    /// The latest held time that has waited long enough.
    fn ripe_time(&self) -> Timestamp {
        let held = self.held.iter().flatten().copied().max();
        if self.waiting.is_empty() { held.unwrap_or(self.releasable) } else { self.releasable }
    }

    /// Ends the history, because a source is mixed, or has records that cannot be merged yet.
    pub(super) fn end_history(&mut self) {
        self.is_live = true;
    }

    /// Notes a record for an operator task. Returns whether it is held.
    pub(crate) fn take(&mut self, source: usize, offset: Offset, time: Timestamp, task: PartitionIndex) -> bool {
        let source = &mut self.sources[source];
        source.latest = source.latest.max(Some(time));
        self.is_live |= offset >= source.history_end;
        let next_close = &mut self.next_close[task.0 as usize];
        if Some(time) < *next_close {
            return false;
        }
        if !self.is_live {
            *next_close = self.windows.next_close_after(time);
            return false;
        }
        for latest in [&mut self.held[task.0 as usize], &mut self.taken[task.0 as usize]] {
            *latest = (*latest).max(Some(time));
        }
        let releasable_at = self.age + HOLD;
        match self.waiting.back_mut() {
            Some((_, last)) if *last >= time => (),
            Some((age, last)) if *age == releasable_at => *last = time,
            _ => self.waiting.push_back((releasable_at, time)),
        }
        true
    }

    /// Notes that a source has had records with a time, up to the position `next`. If the steps passed none of them, `dropped`
    /// is their latest time.
    pub(super) fn note_position(&mut self, source: usize, next: Offset, dropped: Option<Timestamp>) {
        let source = &mut self.sources[source];
        source.latest = source.latest.max(dropped);
        if next > source.history_end {
            source.active_until = self.age + HOLD;
        }
    }

    /// The release that is due, if any. `unread` has one item for each source.
    pub(crate) fn next_release(
        &self,
        unread: impl Iterator<Item = Unread>,
        of_writers: Option<WriterLimits>,
    ) -> Option<Release> {
        if self.age < self.released.0 + STEP || !self.holds_any() {
            return None;
        }
        let limits = self.sources.iter().zip(unread).enumerate().filter_map(|(index, (source, unread))| {
            let limit = match unread {
                Unread::Nothing => source.latest.filter(|_| self.age < source.active_until)?,
                Unread::From(next) => source.latest.map_or(next, |latest| latest.max(next)),
                Unread::Unknown => source.latest.unwrap_or(Timestamp(0)),
            };
            Some((limit, index))
        });
        let lowest = limits.min();
        let limit = match lowest {
            None if self.waiting.is_empty() => Timestamp(TIME_MS_MAX),
            None => self.releasable,
            Some((lowest, _)) => self.releasable.min(lowest),
        };
        let complete = of_writers.map_or(limit, |it| limit.min(it.complete));
        let limit = of_writers.map_or(limit, |it| complete.min(it.pending));
        // Pending rows may never come, and the operator tasks must not wait for ever.
        let is_last = limit < complete && self.held.iter().all(|held| *held <= Some(complete));
        let tasks = (0..).map(PartitionIndex).zip(&self.held);
        let tasks =
            tasks.filter(|(_, held)| held.is_some_and(|held| held <= limit || limit > self.released.1 || is_last));
        let is_any_left = self.held.iter().any(|held| *held > Some(limit));
        let behind = lowest.filter(|(_, source)| is_any_left && self.sources[*source].latest.is_some());
        let behind = behind.map(|(lowest, source)| (source, self.releasable.0.saturating_sub(lowest.0)));
        // In a mixed source, the writers cause such a distance.
        let behind = behind.filter(|(_, ms)| *ms > BEHIND_MS_MIN && of_writers.is_none());
        Some(Release { time: ReleasedTime { limit, is_last }, tasks: tasks.map(|(task, _)| task).collect(), behind })
    }

    /// Notes that a release is written for these operator tasks.
    pub(super) fn note_release(&mut self, ReleasedTime { limit, is_last }: ReleasedTime, tasks: &[PartitionIndex]) {
        self.released = (self.age, limit.min(self.releasable));
        for task in tasks.iter().map(|task| task.0 as usize) {
            // An operator task advances no further than its own records.
            let next_close = self.taken[task].and_then(|time| self.windows.next_close_after(time.min(limit)));
            self.next_close[task] = self.next_close[task].max(next_close);
        }
        for latest in self.held.iter_mut().chain(&mut self.taken) {
            *latest = latest.filter(|time| *time > limit && !is_last);
        }
    }
}
