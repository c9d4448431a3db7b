//! The state of an operator besides its parts: stream time, which windows are closed, and the backlog.
//! Also the arithmetic of hopping windows.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use levada_model::Timestamp;
use serde::{Deserialize, Serialize};

use crate::day_clock::DayClock;
use crate::store::{Bounds, Slot, Store};
use crate::table_history::TableHistory;
use crate::types::{Emit, Grace, KeyedRecord, TIME_MS_MAX, TIMER_BASE, WindowOptions, Windows};

/// An operator's progress, committed with the parts. Its times never decrease, or a longer grace would reopen windows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub(crate) stream_time: Option<i64>,
    /// The time to which held records advance stream time when they are released; none if it is not later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) held_time: Option<i64>,
    /// Windows that end before this time are closed.
    pub(crate) open_from: i64,
    /// Windows that end before this time have given their final row.
    pub(crate) emitted_before: i64,
    /// The last key whose window with the end `emitted_before` has given its final row.
    pub(crate) emitted_key: Option<String>,
    /// A commit removes the parts that end before this time.
    pub(crate) gone_before: i64,
    pub(crate) last_record: Option<Arrival>,
    /// Whether open hopping windows are stored as panes.
    pub(crate) has_panes: bool,
    /// The aggregator's version of the accumulators.
    pub(crate) state_version: Option<u32>,
    /// The last sequence number of a part, in a join and for timers. In an aggregate, it is the number of the last set
    /// of entries.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) sequence: i64,
    /// In a join, and for timers: the parts with the end `emitted_before` and a lower sequence number are closed.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) emitted_sequence: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) fan_out: Option<Box<FanOut>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) merge: Option<Box<SessionMerge>>,
    /// For a sorted stateful module: a record before this time may be older than one that the module received unsorted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) sorted_from: Option<i64>,
    #[serde(default, skip_serializing_if = "DayClock::is_unused")]
    pub(crate) day: DayClock,
    #[serde(default, skip_serializing_if = "TableHistory::is_whole")]
    pub(crate) history: TableHistory,
    /// The number of rows that the aggregator has failed to compute, and that wait for another attempt.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) unwritten_rows: i64,
    /// A bounded operator has no changelog.
    #[serde(skip)]
    pub(crate) phase: Phase,
}

/// The partners that a row of a join has not got yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FanOut {
    /// The key of their group.
    pub(crate) group: String,
    pub(crate) from: Bounds,
    pub(crate) before: Bounds,
    /// The time of the row.
    pub(crate) time: i64,
}

/// A merge of sessions whose entries are not all added yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SessionMerge {
    /// The key of their group.
    pub(crate) group: String,
    pub(crate) sessions: Vec<Bounds>,
    /// The bounds of the merged session.
    pub(crate) bounds: Bounds,
    /// The key of the next entry.
    #[serde(with = "levada_model::base64_bytes")]
    pub(crate) next_key: Bytes,
}

/// The phase of an operator. Only a bounded operator leaves the first one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    #[default]
    Running,
    /// Stream time is stopped, and a result that is a table gives no rows.
    Collecting,
    /// The groups from this slot on must give their current rows.
    Listing(Slot),
}

/// The times when a record was processed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Arrival {
    pub(crate) stream_time: i64,
    pub(crate) wall_time: i64,
}

/// Hopping or tumbling windows.
#[derive(Clone, Copy)]
pub(crate) struct Hops {
    pub(crate) size: i64,
    pub(crate) advance: i64,
    /// The start of the first window.
    pub(crate) offset: i64,
}

impl WindowOptions {
    /// The next stream time after this one at which a window closes. None if the records decide that, as for sessions.
    pub fn next_close_after(&self, stream_time: Timestamp) -> Option<Timestamp> {
        let Windows::Hopping { size_ms, advance_ms } = self.windows else { return None };
        let hops = Hops { size: size_ms, advance: advance_ms, offset: self.offset_ms };
        let first_open = hops.first_ending_from(stream_time.0.clamp(0, TIME_MS_MAX) - self.close_delay() + 1);
        Some(Timestamp(first_open.end + self.close_delay()))
    }

    /// A window closes when stream time is this far after its end. With [`Grace::RealTime`], that is the stream time of
    /// a day before.
    pub(crate) fn close_delay(&self) -> i64 {
        let grace_ms = self.grace.event_time_ms();
        match self.windows {
            Windows::None | Windows::Hopping { .. } => grace_ms,
            Windows::Sliding { .. } => grace_ms + 1,
            Windows::Session { gap_ms } => grace_ms + gap_ms + 1,
            Windows::Timers { .. } => grace_ms - TIMER_BASE,
        }
    }

    /// How long a part is kept after it has closed.
    pub(crate) fn retention(&self) -> i64 {
        match self.windows {
            Windows::None => 0,
            Windows::Timers { ttl_ms } => TIMER_BASE + ttl_ms.unwrap_or(TIME_MS_MAX + 1),
            Windows::Hopping { size_ms: length, .. }
            | Windows::Sliding { difference_ms: length }
            | Windows::Session { gap_ms: length } => length,
        }
    }
}

impl Progress {
    /// Moves stream time forward to `time`, and returns it. Windows that close and must give a row become the backlog.
    pub(crate) fn advance(&mut self, time: i64, options: &WindowOptions, store: &Store) -> i64 {
        let stream_time = *self.stream_time.insert(time.max(self.stream_time.unwrap_or(0)));
        self.held_time = self.held_time.filter(|held| *held > stream_time);
        if options.grace != Grace::RealTime {
            self.close_before(stream_time - options.close_delay() + 1, options, store);
        }
        stream_time
    }

    /// Counts real time in which the task has run and has caught up. Time without a window to close does not count, so
    /// that an idle task has nothing to commit.
    pub(crate) fn pass_real_time(&mut self, time: Duration, options: &WindowOptions, store: &Store) {
        let Some(stream_time) = self.stream_time else { return };
        if options.grace == Grace::RealTime
            && self.open_from <= stream_time - options.close_delay()
            && let Some(day_before) = self.day.pass(time, stream_time)
        {
            self.close_before(day_before - options.close_delay() + 1, options, store);
        }
    }

    /// Closes the windows that end before a time.
    pub(crate) fn close_before(&mut self, end: i64, options: &WindowOptions, store: &Store) {
        let had_backlog = self.has_backlog();
        self.open_from = self.open_from.max(end);
        if !had_backlog && (options.emit == Emit::Changes || self.next_end(self.open_from, options, store).is_none()) {
            self.finish_before(self.open_from, options);
        }
    }

    /// Notes the time of a record that the operator has used.
    pub(crate) fn note_record(
        &mut self,
        record: &KeyedRecord<'_>,
        now: Timestamp,
        options: &WindowOptions,
        store: &Store,
    ) {
        if self.phase == Phase::Collecting {
            return;
        }
        let time = record.advances_to.min(record.time).0;
        let stream_time = if record.is_held { self.hold(time) } else { self.advance(time, options, store) };
        if record.reaches > record.advances_to {
            self.hold(record.reaches.0);
        }
        self.last_record = Some(Arrival { stream_time, wall_time: now.0 });
    }

    /// Notes the time of a held record, and returns the stream time, which does not move.
    fn hold(&mut self, time: i64) -> i64 {
        self.held_time = self.held_time.max(Some(time)).filter(|held| Some(*held) > self.stream_time);
        self.stream_time.unwrap_or(0)
    }

    /// Notes that all windows that end before a time have given their final row.
    pub(crate) fn finish_before(&mut self, end: i64, options: &WindowOptions) {
        (self.emitted_before, self.emitted_key, self.emitted_sequence) = (end, None, 0);
        self.gone_before = self.gone_before.max(end - options.retention());
    }

    /// The windows, if they are stored as panes.
    pub(crate) fn panes(&self, options: &WindowOptions) -> Option<Hops> {
        match options.windows {
            Windows::Hopping { size_ms, advance_ms } if self.has_panes => {
                Some(Hops { size: size_ms, advance: advance_ms, offset: options.offset_ms })
            }
            _ => None,
        }
    }

    /// The first end before `limit` of a window that has not given its final row. It does not read the file, so it may
    /// be too early.
    pub(crate) fn next_end(&self, limit: i64, options: &WindowOptions, store: &Store) -> Option<i64> {
        let end = match self.panes(options) {
            _ if self.emitted_before >= limit => return None,
            None => first_end(store, self.emitted_before, |_| true)?,
            Some(hops) => {
                let first = Some(hops.first_ending_from(self.emitted_before)).filter(|first| first.end < limit)?;
                let pane_end = first_end(store, first.start + 1, |bounds| hops.is_pane(bounds))?;
                hops.first_ending_from(pane_end.max(first.end)).end
            }
        };
        (end < limit).then_some(end)
    }

    /// A part that ends before this time is in no window that has not given its final row.
    pub(crate) fn first_needed_end(&self, options: &WindowOptions) -> i64 {
        self.panes(options).map_or(self.emitted_before, |hops| hops.first_ending_from(self.emitted_before).start + 1)
    }

    /// Returns the bounds of the parts that have closed but are not done, in a join of streams, with `OVER` and for a
    /// stateful module.
    pub(crate) fn closing_bounds(&self) -> Range<Bounds> {
        Bounds { start: self.emitted_sequence, end: self.emitted_before }..Bounds::first_with_end(self.open_from)
    }

    /// Sets the start of these bounds.
    pub(crate) fn close_from(&mut self, bounds: Bounds) {
        (self.emitted_sequence, self.emitted_before) = (bounds.start, bounds.end);
    }

    pub(crate) fn has_backlog(&self) -> bool {
        self.emitted_before < self.open_from
            || self.fan_out.is_some()
            || self.merge.is_some()
            || matches!(self.phase, Phase::Listing(_))
    }

    /// Takes the next group that must give its current rows. After the last one, the operator runs.
    pub(crate) fn next_listed(&mut self, store: &Store) -> Option<Slot> {
        let Phase::Listing(first) = self.phase else { return None };
        let slot = store.slots_from(first).next();
        self.phase = slot.map_or(Phase::Running, |slot| Phase::Listing(slot + 1));
        slot
    }

    /// The first one is 1.
    pub(crate) fn next_sequence(&mut self) -> i64 {
        self.sequence += 1;
        self.sequence
    }
}

impl Hops {
    /// The first window that ends at or after a time. No window begins before 0.
    pub(crate) fn first_ending_from(self, end: i64) -> Bounds {
        let hops = (end - self.size - self.offset + self.advance - 1).max(0) / self.advance;
        let start = self.offset + hops * self.advance;
        Bounds { start, end: start + self.size }
    }

    /// The windows that end at or after `end_from`, and begin at or before `start_to`.
    pub(crate) fn windows(self, end_from: i64, start_to: i64) -> impl Iterator<Item = Bounds> {
        let all = std::iter::successors(Some(self.first_ending_from(end_from)), move |window| {
            Some(Bounds { start: window.start + self.advance, end: window.end + self.advance })
        });
        all.take_while(move |window| window.start <= start_to)
    }

    /// The pane that contains a time. Panes end wherever a window begins or ends.
    pub(crate) fn pane(self, time: i64) -> Bounds {
        let start = time - (time - self.offset) % self.advance;
        let cut = start + self.size % self.advance;
        if time < cut { Bounds { start, end: cut } } else { Bounds { start: cut, end: start + self.advance } }
    }

    pub(crate) fn is_pane(self, bounds: Bounds) -> bool {
        bounds.end - bounds.start < self.size
    }
}

/// No part that passes a test ends between `from` and this time.
#[inline]
fn first_end(store: &Store, from: i64, passes: impl Fn(Bounds) -> bool) -> Option<i64> {
    let in_memory = store.ending_from(from).find(|(bounds, _)| passes(*bounds)).map(|(bounds, _)| bounds.end);
    in_memory.into_iter().chain(store.saved_end_from(from)).min()
}

fn is_zero(number: &i64) -> bool {
    *number == 0
}
