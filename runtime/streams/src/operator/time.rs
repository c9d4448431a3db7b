//! How an operator's time passes without records: by releases, with idle time, and in real time.

use std::time::Duration;

use levada_model::Timestamp;

use super::Operator;
use crate::state::Arrival;
use crate::types::{Emit, Grace, TIME_MS_MAX, WindowOptions, Windows};

/// Idle time is committed when it has moved stream time by this much, also if it has closed nothing yet.
const IDLE_COMMIT_MS: i64 = 60_000;
/// The share of its windows that an operator gives up at once if memory is short.
const CLOSED_DIVISOR: usize = 4;

impl Operator {
    /// Returns the stream time, or `None` before the first record.
    pub fn stream_time(&self) -> Option<Timestamp> {
        self.progress.stream_time.map(Timestamp)
    }

    /// Whether [held](crate::KeyedRecord::is_held) records are ahead of stream time.
    pub fn holds_time(&self) -> bool {
        self.progress.held_time.is_some()
    }

    /// Lets the held records advance stream time, up to a limit. This may leave a [backlog](Self::has_backlog). Before
    /// the next record, a second call changes nothing.
    pub fn release_time(&mut self, limit: Timestamp) {
        let Some(held) = self.progress.held_time else { return };
        let time = held.min(limit.0);
        self.progress.advance(time, &self.options, &self.store);
        if let Some(last) = &mut self.progress.last_record {
            last.stream_time = last.stream_time.max(time);
        }
    }

    /// Moves stream time to a time that the records of all tasks have reached. For idle time, this counts as a record
    /// at `now`.
    pub fn share_time(&mut self, time: Timestamp, now: Timestamp) {
        let stream_time = self.progress.advance(time.0.min(TIME_MS_MAX), &self.options, &self.store);
        self.progress.last_record = Some(Arrival { stream_time, wall_time: now.0 });
    }

    /// Forgets the times that are still held. Only later records advance stream time beyond the releases so far.
    pub fn forget_held_time(&mut self) {
        self.progress.held_time = None;
    }

    /// No final row and no outer row that still waits for stream time has an earlier time than this. None without such
    /// rows.
    pub fn pending_from(&self) -> Option<Timestamp> {
        if self.options.emit != Emit::Final || !self.kind.has_ends() {
            return None;
        }
        let end = self.progress.next_end(i64::MAX, &self.options, &self.store)?;
        Some(Timestamp((end - self.kind.part_length()).max(0)))
    }

    /// The wall-clock time at which the last record was processed.
    pub fn last_record_at(&self) -> Option<Timestamp> {
        self.progress.last_record.map(|last| Timestamp(last.wall_time))
    }

    /// Lets stream time follow the wall clock since the last record. This may leave a [backlog](Self::has_backlog).
    pub fn advance_idle(&mut self, now: Timestamp) {
        if let Some(last) = self.progress.last_record {
            let time = last.stream_time.saturating_add(now.0.saturating_sub(last.wall_time));
            self.advance_to(now.min(Timestamp(time)));
            let moved_ms = self.progress.stream_time.unwrap_or(0) - self.committed.stream_time.unwrap_or(0);
            self.has_idle_progress = moved_ms >= IDLE_COMMIT_MS && self.next_close().is_some();
        }
    }

    /// Lets idle time begin again, as if a record had come. The producers could not write before `now`.
    pub fn restart_idle_time(&mut self, now: Timestamp) {
        if let Some((last, stream_time)) = self.progress.last_record.as_mut().zip(self.progress.stream_time) {
            *last = Arrival { stream_time, wall_time: last.wall_time.max(now.0) };
        }
    }

    /// Moves stream time forward without a record. This may leave a [backlog](Self::has_backlog).
    pub fn advance_to(&mut self, time: Timestamp) {
        self.progress.advance(time.0.min(TIME_MS_MAX), &self.options, &self.store);
    }

    /// The stream time at which the next window closes, the next timer fires, or the next key in memory expires. It may
    /// be too early.
    pub fn next_close(&self) -> Option<Timestamp> {
        if self.options.grace == Grace::RealTime {
            return None;
        }
        let mut end = self.progress.next_end(i64::MAX, &self.options, &self.store);
        if let Windows::Timers { ttl_ms: Some(_) } = self.options.windows {
            let first = self.store.ending_from(self.progress.gone_before).next();
            let expiry = first.map(|(bounds, _)| bounds.end + self.options.retention());
            end = end.into_iter().chain(expiry).min();
        }
        Some(end? + self.options.close_delay()).filter(|time| *time <= TIME_MS_MAX).map(Timestamp)
    }

    /// The wall-clock time at which [`advance_idle`](Self::advance_idle) closes the next window.
    pub fn next_idle_close(&self) -> Option<Timestamp> {
        let last = self.progress.last_record?;
        Some(Timestamp(last.wall_time.saturating_add(self.next_close()?.0 - last.stream_time)))
    }

    /// Counts real time in which the task has run and has caught up. With [`Grace::RealTime`], that closes windows.
    pub fn pass_real_time(&mut self, time: Duration) {
        self.progress.pass_real_time(time, &self.options, &self.store);
    }

    /// Closes the oldest windows before their grace period is over, so that the next commit frees their memory. It
    /// closes no window that stream time has not passed, and returns whether it has closed any.
    pub fn close_oldest(&mut self) -> bool {
        let Some(stream_time) = self.progress.stream_time else { return false };
        let before = self.progress.open_from;
        let Some((oldest, _)) =
            self.store.ending_from(before).take(self.store.part_count() / CLOSED_DIVISOR + 1).last()
        else {
            return false;
        };
        let without_grace = WindowOptions { grace: Grace::EventTime(0), ..self.options };
        let end = oldest.end.min(stream_time - without_grace.close_delay());
        self.progress.close_before(end + 1, &self.options, &self.store);
        self.progress.open_from > before
    }
}
