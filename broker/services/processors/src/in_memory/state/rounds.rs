//! What the rounds of a run in memory do to its operator: they end a bounded one, and advance the stream time of the
//! others. Not here: when a held time is released ([`StageClock`](levada_streams::StageClock)).

use levada_model::{Offset, Timestamp};
use levada_streams::{PendingRows, ReleasedTime};
use tokio::time::Instant;

use super::State;
use crate::in_memory::types::RunMode;
use crate::operator::idle_wait;

impl State {
    /// Begins a round. The query has caught up while it has waited for this one.
    pub(in crate::in_memory) fn begin_round(&mut self, present: Timestamp, has_append_times: bool) {
        let now = Instant::now();
        let replay_end = Offset(if self.clock.is_history() { u64::MAX } else { 0 });
        self.times = self.operator_plan.time_bounds(present, has_append_times, replay_end);
        self.clock.begin_round(now);
        if let Some(since) = &mut self.counted_until {
            let time = now - std::mem::replace(since, now);
            self.operators.values_mut().for_each(|operator| operator.pass_real_time(time));
        }
    }

    /// Closes the oldest windows of a push query that has stated no grace period. Returns whether there were any.
    pub(in crate::in_memory) fn close_oldest(&mut self) -> bool {
        let has_default = self.operator_plan.spec.has_default_grace || self.operator_plan.counts_real_time();
        let Some(operator) = self.operators.values_mut().next() else { return false };
        let has_closed = self.mode == RunMode::Push && has_default && operator.close_oldest();
        if has_closed {
            operator.commit_in_memory();
        }
        has_closed
    }

    /// Notes the rows that the stage before this one still has, if that stage mixes its results.
    pub(in crate::in_memory) fn follow_stage(&mut self, earlier: &Self) {
        if self.operator_plan.has_stream_time() && (earlier.clock.is_mixed() || earlier.operator_plan.waits_for_time())
        {
            let tasks =
                earlier.operators.values().filter_map(|operator| operator.stream_time().zip(operator.pending_from()));
            self.clock.note_earlier_stage(PendingRows { tasks: tasks.collect() });
        }
    }

    /// Called without [work](Self::has_work), when each open input has outputs. Returns whether the round needs another
    /// job.
    pub(in crate::in_memory) fn prepare(&mut self, is_open: &dyn Fn(usize) -> bool, now: Timestamp) -> bool {
        self.queues.set_open(is_open);
        if self.queues.has_outputs() {
            return true;
        }
        if self.clock.is_in_round() {
            self.end_round(now);
        }
        self.has_work()
    }

    /// Whether a push query no longer waits for rows that a writer still has.
    pub(in crate::in_memory) fn has_passed_writer(&self) -> bool {
        let stream_time = self.operators.values().find_map(|operator| operator.stream_time());
        let Some((pending, stream_time)) = self.clock.earliest_pending().zip(stream_time) else { return false };
        self.mode == RunMode::Push
            && self.clock.is_mixed()
            && self.operator_plan.has_stream_time()
            && self.operator_plan.has_passed(pending, stream_time)
    }

    /// When stream time advances without a record.
    pub(in crate::in_memory) fn due_at(&self, now: Timestamp) -> Option<Instant> {
        if let Some(due_at) = self.clock.release_due_at() {
            return Some(due_at);
        }
        let operator = self.operators.values().next().filter(|operator| operator.next_idle_close().is_some())?;
        Some(Instant::now() + idle_wait(operator, self.operator_plan.idle_at(operator)?, now))
    }

    /// Whether the next records are held.
    pub(super) fn holds_records(&self) -> bool {
        self.operator_plan.has_stream_time()
            && self.clock.holds_records(|| !self.is_bounded() && self.state_bytes() < self.held_bytes_max)
    }

    /// Whether a new operator keeps its rows until the round ends.
    pub(super) fn is_bounded(&self) -> bool {
        let can_continue = self.operator_plan.properties.collects_history;
        self.clock.is_history()
            && (matches!(self.mode, RunMode::Bounded { .. }) || (self.mode == RunMode::Push && can_continue))
    }

    fn end_round(&mut self, now: Timestamp) {
        let finishes = self.is_bounded();
        self.counted_until.get_or_insert_with(Instant::now);
        if let Some(ReleasedTime { limit, is_last, .. }) = self.clock.end_round() {
            for operator in self.operators.values_mut() {
                operator.release_time(limit);
                if is_last {
                    operator.forget_held_time();
                }
            }
        }
        if self.operator_plan.shares_time()
            && let Some(shared) = self.stream_time()
        {
            self.operators.values_mut().for_each(|operator| operator.advance_to(shared));
        }
        if let RunMode::DryRun { until: Some(until), .. } = self.mode {
            self.operators.values_mut().for_each(|operator| operator.advance_to(until));
        }
        let Some(operator) = self.operators.values_mut().next() else { return };
        if finishes {
            return operator.finish();
        }
        let is_idle = self.operator_plan.idle_at(operator).is_some_and(|idle_at| idle_at <= now);
        if self.mode == RunMode::Push && self.clock.release_due_at().is_none() && is_idle {
            operator.advance_idle(now);
        }
    }
}
