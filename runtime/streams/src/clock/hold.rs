//! When records may advance stream time.
//!
//! The shares of one request become readable in their partitions at different moments. If the first share advanced
//! stream time at once, the others would be late. So new records are *held*: they count in their windows, but advance
//! stream time only with a later *release*. A time is released when
//!
//! - its record was read at least [`HOLD`] ago, so that earlier records of other partitions have had the time to
//!   appear,
//! - no source is behind it that has unread records, or that got one within [`HOLD`], and
//! - no earlier record can still come from the processors that write a source (`mixed`).
//!
//! A record needs no hold if it closes no window: its operator task has already reached a time after which the same
//! windows are open. This rule saves the two commits of a release, but works only for tumbling and hopping windows.
//!
//! The records that exist when the reader starts are *history*. A task waits for [`HOLD`] once, unless it knows that
//! they are older. Then it merges them without a hold, so that the same history always gives the same rows.
//!
//! With *shared time*, all times are held as those of the first operator task, and each release goes to all tasks with
//! the time that they have reached together. The history gets no release before its end, so that no moment of the clock
//! decides its rows.

use std::collections::VecDeque;
use std::time::Duration;

use levada_model::{Offset, PartitionIndex, Timestamp};

use super::mixed::{MixedSources, WriterLimits};
use super::{ClockTime, TaskClock};
use crate::types::{TIME_MS_MAX, WindowOptions};

/// How long a silent partition holds stream time back after another one got a record.
pub const HOLD: Duration = Duration::from_secs(1);
/// The time between two releases, and between two reads of the sources' ends while anything is held.
pub const HOLD_STEP: Duration = Duration::from_millis(200);
/// A partition that holds stream time back by more than this is reported.
const BEHIND_MS_MIN: i64 = 60 * 60 * 1_000;
/// A partition is not reported during this time after it has been silent. A single old record in a quiet partition
/// holds stream time back only for [`HOLD`], which is no reason for a warning.
const BRIEF_ACTIVITY: Duration = Duration::from_secs(3);

/// What a repartition task finds when it begins to hold records.
#[derive(Clone, Copy, Debug)]
pub struct HoldStart<'a> {
    /// The end of each source.
    pub history_ends: &'a [Offset],
    /// Whether a source has unread records before its end.
    pub has_history: bool,
    /// The windows of the operator tasks.
    pub windows: WindowOptions,
    /// The number of operator tasks.
    pub task_count: usize,
    /// Earlier repartition tasks may have left held records, up to this time.
    pub processed: Option<Timestamp>,
}

/// What a source has after the reader's position.
#[derive(Clone, Copy, Debug)]
pub enum Unread {
    /// The reader is at the end.
    Nothing,
    /// A record with this time is next.
    From(Timestamp),
    /// Records that are not read yet, or are in an open transaction.
    Unknown,
}

/// How far a release lets stream time advance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReleasedTime {
    /// The held records before the release advance stream time up to this time.
    pub limit: Timestamp,
    /// Whether no later release applies to these records.
    pub is_last: bool,
    /// The stream time of all operator tasks, including those without held records, if time is shared.
    pub shared: Option<Timestamp>,
}

/// A release that a repartition task must write.
#[derive(Debug)]
pub struct Release {
    /// What the release says.
    pub time: ReleasedTime,
    /// The operator tasks for which the release changes anything.
    pub tasks: Vec<PartitionIndex>,
    /// The source that sets the limit and by how many milliseconds it is behind, if that is much.
    pub behind: Option<(usize, i64)>,
}

/// The held times of one reader. Without tasks, it holds nothing.
pub(super) struct Hold<Time> {
    /// The time during which the reader has watched its sources.
    pub(super) age: Duration,
    /// The time of the caller's clock at this age.
    pub(super) seen_at: Option<Time>,
    pub(super) is_history: bool,
    sources: Vec<SourceTime>,
    tasks: Vec<TaskTime>,
    windows: Option<WindowOptions>,
    /// Times of held records, each with the age from which it may be released. Both rise.
    pub(super) waiting: VecDeque<(Duration, Timestamp)>,
    /// The latest time that has waited long enough.
    releasable: Timestamp,
    /// The age and the limit of the last release.
    released: (Duration, Timestamp),
    is_shared: bool,
    /// The latest time of all records so far, if time is shared.
    reached: Option<Timestamp>,
}

/// What a reader has seen of one source.
struct SourceTime {
    history_end: Offset,
    /// The latest time of the records that were taken.
    latest: Option<Timestamp>,
    /// The age at which the source's last silence ended.
    active_since: Duration,
    /// The age from which the source counts as silent.
    active_until: Duration,
}

/// What one operator task has got.
#[derive(Clone, Default)]
struct TaskTime {
    /// The latest time of the task's held records.
    held: Option<Timestamp>,
    /// The latest time of the held records that this repartition task has written. The times of earlier tasks are only
    /// guessed.
    taken: Option<Timestamp>,
    /// Records before this time close none of its windows.
    next_close: Option<Timestamp>,
}

/// Held stream time. Before the hold has [begun](Self::begin_hold), the records and the activity of a source have no
/// effect.
impl<Time: ClockTime> TaskClock<Time> {
    /// Begins to hold records for the operator tasks of a repartition task.
    pub fn begin_hold(&mut self, start: HoldStart<'_>, now: Time) {
        let HoldStart { history_ends, has_history, windows, task_count, processed } = start;
        let sources = history_ends.iter().map(|end| SourceTime {
            history_end: *end,
            latest: None,
            active_since: Duration::ZERO,
            active_until: Duration::ZERO,
        });
        let held = processed.map(|time| time.min(Timestamp(TIME_MS_MAX)));
        self.hold = Hold {
            seen_at: Some(now),
            is_history: has_history,
            sources: sources.collect(),
            tasks: vec![TaskTime { held, ..TaskTime::default() }; task_count],
            windows: Some(windows),
            waiting: VecDeque::from([(HOLD, Timestamp(0))]),
            ..Hold::default()
        };
    }

    /// Gives all operator tasks one stream time, after the hold has begun. `reached` is the [shared
    /// time](Self::shared_time) of the repartition task before this one.
    pub fn share_time(&mut self, reached: Option<Timestamp>) {
        debug_assert!(self.has_hold(), "the start of a hold would forget the shared time");
        self.hold.is_shared = true;
        self.hold.reached = reached;
    }

    /// The time to which the records so far advance the shared stream time, when all are released.
    pub fn shared_time(&self) -> Option<Timestamp> {
        self.hold.reached
    }

    /// Whether the hold has [begun](Self::begin_hold).
    pub fn has_hold(&self) -> bool {
        !self.hold.tasks.is_empty()
    }

    /// Notes that a task has just read the ends of all sources. A pause of the process, or a source without a leader,
    /// counts only as about one [step](HOLD_STEP), because records cannot appear meanwhile.
    pub fn note_sources_seen(&mut self, now: Time) {
        self.hold.advance(now, HOLD_STEP * 5 / 4);
        self.hold.ripen(self.hold.age);
    }

    /// Whether a task must still wait before it reads the history.
    pub fn is_starting(&self) -> bool {
        self.hold.is_history && self.hold.age < HOLD
    }

    /// Ends the wait before the history, because the sources have been silent for [`HOLD`] already.
    pub fn skip_start(&mut self) {
        self.hold.age = HOLD;
    }

    /// Whether the reader is still in its history.
    pub fn is_history(&self) -> bool {
        self.hold.is_history
    }

    /// Ends the history early, for example because a source is mixed, or has records that cannot be merged yet.
    pub fn end_history(&mut self) {
        self.hold.is_history = false;
    }

    /// Notes a record of a source for an operator task. Returns whether the record is held.
    #[inline]
    pub fn note_record(&mut self, source: usize, offset: Offset, time: Timestamp, task: PartitionIndex) -> bool {
        let hold = &mut self.hold;
        let Some(source) = hold.sources.get_mut(source) else { return false };
        source.latest = source.latest.max(Some(time));
        hold.is_history &= offset < source.history_end;
        if hold.is_shared {
            hold.reached = hold.reached.max(Some(time));
            hold.add(time, PartitionIndex(0));
            return !hold.is_history;
        }
        let next_close = &mut hold.tasks[task.0 as usize].next_close;
        if Some(time) < *next_close {
            return false;
        }
        if hold.is_history {
            *next_close = hold.windows.and_then(|windows| windows.next_close_after(time));
            return false;
        }
        hold.add(time, task);
        true
    }

    /// Notes a time that an operator task holds for a record, although [`note_record`](Self::note_record) has not asked
    /// for that. The record's source does not count as having reached the time.
    pub fn note_held(&mut self, time: Timestamp, task: PartitionIndex) {
        let hold = &mut self.hold;
        if hold.is_shared {
            hold.reached = hold.reached.max(Some(time));
            hold.add(time, PartitionIndex(0));
        } else if !hold.tasks.is_empty() {
            hold.add(time, task);
        }
    }

    /// Notes that a source has had records with a time, up to the position `next`. If the steps passed none of them,
    /// `dropped` is their latest time.
    pub fn note_activity(&mut self, source: usize, next: Offset, dropped: Option<Timestamp>) {
        let Some(source) = self.hold.sources.get_mut(source) else { return };
        source.latest = source.latest.max(dropped);
        if next > source.history_end {
            if self.hold.age >= source.active_until {
                source.active_since = self.hold.age;
            }
            source.active_until = self.hold.age + HOLD;
        }
    }

    /// Whether a source has got a record within [`HOLD`].
    pub fn has_active_source(&self) -> bool {
        self.hold.sources.iter().any(|source| self.hold.age < source.active_until)
    }

    /// Whether any operator task waits for a release.
    pub fn holds_any(&self) -> bool {
        self.hold.latest().is_some()
    }

    /// Whether this operator task waits for a release.
    pub fn holds(&self, task: PartitionIndex) -> bool {
        self.hold.tasks.get(task.0 as usize).is_some_and(|task| task.held.is_some())
    }

    /// The release that is due, if any. `unread` has one item for each source.
    pub fn next_release(&self, unread: impl Iterator<Item = Unread>) -> Option<Release> {
        let hold = &self.hold;
        if hold.age < hold.released.0 + HOLD_STEP || !self.holds_any() {
            return None;
        }
        let slowest = hold.slowest_source(unread);
        if hold.is_shared && hold.is_history && slowest.is_some() {
            return None;
        }
        let time = hold.released_time(slowest.map(|(time, _)| time), self.mixed.as_ref().map(MixedSources::limits));
        let changes_all = time.is_last || time.limit > hold.released.1;
        let held_by_all = if hold.is_shared { hold.latest() } else { None };
        let tasks = (0..).map(PartitionIndex).zip(&hold.tasks);
        let tasks =
            tasks.filter(|(_, task)| held_by_all.or(task.held).is_some_and(|held| changes_all || held <= time.limit));
        // In a mixed source, the writers cause such a distance.
        let behind = match slowest {
            Some(slowest) if !self.is_mixed() && hold.latest() > Some(time.limit) => hold.far_behind(slowest),
            _ => None,
        };
        Some(Release { time, tasks: tasks.map(|(index, _)| index).collect(), behind })
    }

    /// Notes that a release is written for these operator tasks.
    pub fn note_release(&mut self, time: ReleasedTime, tasks: &[PartitionIndex]) {
        self.hold.note_release(time, tasks);
    }
}

impl<Time> Default for Hold<Time> {
    fn default() -> Self {
        Self {
            age: Duration::ZERO,
            seen_at: None,
            is_history: false,
            sources: Vec::new(),
            tasks: Vec::new(),
            windows: None,
            waiting: VecDeque::new(),
            releasable: Timestamp(0),
            released: (Duration::ZERO, Timestamp(0)),
            is_shared: false,
            reached: None,
        }
    }
}

impl<Time: ClockTime> Hold<Time> {
    /// The hold of a stage: it has one task, and begins in its history.
    pub(super) fn of_stage() -> Self {
        Self { is_history: true, tasks: vec![TaskTime::default()], ..Self::default() }
    }

    /// Adds the time since the last call to the age, but at most `gap_max`.
    pub(super) fn advance(&mut self, now: Time, gap_max: Duration) {
        if let Some(seen_at) = self.seen_at.replace(now) {
            self.age += (now - seen_at).min(gap_max);
        }
    }

    /// Holds a time for an operator task.
    #[inline]
    pub(super) fn add(&mut self, time: Timestamp, task: PartitionIndex) {
        let task = &mut self.tasks[task.0 as usize];
        task.held = task.held.max(Some(time));
        task.taken = task.taken.max(Some(time));
        let releasable_at = self.age + HOLD;
        match self.waiting.back_mut() {
            Some((_, last)) if *last >= time => (),
            Some((age, last)) if *age == releasable_at => *last = time,
            _ => self.waiting.push_back((releasable_at, time)),
        }
    }

    /// Makes the times releasable that have waited long enough at this age. Returns whether there was any.
    pub(super) fn ripen(&mut self, age: Duration) -> bool {
        let count = self.waiting.len();
        while let Some((_, time)) = self.waiting.pop_front_if(|(releasable_at, _)| *releasable_at <= age) {
            self.releasable = self.releasable.max(time);
        }
        self.waiting.len() < count
    }

    /// The latest held time that has waited long enough.
    pub(super) fn ripe_time(&self) -> Timestamp {
        if self.waiting.is_empty() { self.latest().unwrap_or(self.releasable) } else { self.releasable }
    }

    pub(super) fn note_release(&mut self, ReleasedTime { limit, is_last, .. }: ReleasedTime, tasks: &[PartitionIndex]) {
        self.released = (self.age, limit.min(self.releasable));
        for index in tasks {
            let task = &mut self.tasks[index.0 as usize];
            // An operator task advances no further than its own records.
            let next_close = task.taken.and_then(|time| self.windows?.next_close_after(time.min(limit)));
            task.next_close = task.next_close.max(next_close);
        }
        for latest in self.tasks.iter_mut().flat_map(|task| [&mut task.held, &mut task.taken]) {
            *latest = latest.filter(|time| *time > limit && !is_last);
        }
    }

    /// How far stream time may advance. `slowest` is the time of the source that is furthest behind, if a source holds
    /// time back.
    pub(super) fn released_time(&self, slowest: Option<Timestamp>, writers: Option<WriterLimits>) -> ReleasedTime {
        let limit = match slowest {
            None if self.waiting.is_empty() => Timestamp(TIME_MS_MAX),
            None => self.releasable,
            Some(slowest) => self.releasable.min(slowest),
        };
        let Some(writers) = writers else {
            return self.release_up_to(limit, false);
        };
        let complete = limit.min(writers.complete);
        let limit = complete.min(writers.pending);
        // Pending rows may never come, and the operator tasks must not wait for ever.
        self.release_up_to(limit, limit < complete && self.latest() <= Some(complete))
    }

    fn release_up_to(&self, limit: Timestamp, is_last: bool) -> ReleasedTime {
        ReleasedTime { limit, is_last, shared: self.reached.map(|reached| reached.min(limit)) }
    }

    /// The latest time that any operator task holds.
    fn latest(&self) -> Option<Timestamp> {
        self.tasks.iter().filter_map(|task| task.held).max()
    }

    /// The earliest time at which a source holds stream time back, and that source.
    fn slowest_source(&self, unread: impl Iterator<Item = Unread>) -> Option<(Timestamp, usize)> {
        let limits = self.sources.iter().zip(unread).enumerate().filter_map(|(index, (source, unread))| {
            let limit = match unread {
                Unread::Nothing if self.age < source.active_until => source.latest?,
                Unread::Nothing => return None,
                Unread::From(next) => source.latest.map_or(next, |latest| latest.max(next)),
                Unread::Unknown => source.latest.unwrap_or(Timestamp(0)),
            };
            Some((limit, index))
        });
        limits.min()
    }

    /// The source and its distance in milliseconds, if it has had a record and its time is far before the releasable
    /// one.
    fn far_behind(&self, (time, source): (Timestamp, usize)) -> Option<(usize, i64)> {
        let behind_ms = self.releasable.0.saturating_sub(time.0);
        let SourceTime { latest, active_since, active_until, .. } = self.sources[source];
        let is_briefly_active = self.age < active_until.min(active_since + BRIEF_ACTIVITY);
        (latest.is_some() && !is_briefly_active && behind_ms > BEHIND_MS_MIN).then_some((source, behind_ms))
    }
}
