//! How the time of an operator task passes without records: by a release, after `idle_ms`, with the wall clock, and for
//! the default grace period. Behind a repartition task, the last three follow its time records and notices.

use std::time::Duration;

use levada_model::{Offset, Timestamp};
use levada_streams::{ReleasedTime, TIME_MS_MAX};

use super::OperatorTask;
use crate::operator::idle_wait;
use crate::registry::processors::Processors;
use crate::state::stores::OperatorState;
use crate::steps::outcome::TaskNotice;
use crate::steps::repartitioned::is_time_record;
use crate::task_error::Halt;
use crate::tasks::task::source::{Batch, Source};
use crate::tasks::task::{Iteration, Task};
use crate::tasks::wall_clock::CHECK_INTERVAL;

/// The shortest wait for a timer, so that timers which follow each other closely share an iteration.
const TIMER_WAIT_MS_MIN: i64 = 10;
/// The longest one. The clock can be set at any time.
const TIMER_WAIT_MS_MAX: i64 = 1_000;

impl OperatorTask {
    /// Applies a release of the repartition task.
    pub(super) async fn follow_release(&self, released: ReleasedTime, now: Timestamp) {
        let operator = &mut self.state().await.operator;
        operator.release_time(released.limit);
        if let Some(shared) = released.shared {
            operator.share_time(shared.min(now), now);
        }
        if released.is_last {
            operator.forget_held_time();
        }
    }

    pub(super) async fn follow_notices(&self, notices: &[(Offset, TaskNotice)]) {
        let operator = &mut self.state().await.operator;
        for (_, notice) in notices {
            match *notice {
                TaskNotice::CaughtUp(ms) => operator.pass_real_time(Duration::from_millis(ms)),
                TaskNotice::Writable(since) => operator.restart_idle_time(since),
                TaskNotice::LostVersions(lost) => operator.note_lost_versions(lost),
            }
        }
    }

    /// Comes before each iteration.
    pub(super) async fn follow_clocks(&mut self, task: &Task, processors: &Processors) -> Result<(), Halt> {
        let now = processors.engine.now();
        let time_of_rebuilt = task.plan.control.times_to_reach.lock().remove(&self.store.index);
        if let Some(time) = time_of_rebuilt {
            self.state().await.operator.share_time(time.min(now), now);
        }
        if self.store.shared.layout.groups.is_some() {
            // No release follows for the times that were held for a task of 0.4.0.
            if !self.operator_plan.has_stream_time() {
                self.state().await.operator.release_time(Timestamp(TIME_MS_MAX));
            }
            return Ok(());
        }
        if task.sources[0].position.next >= self.replay_end {
            self.state().await.operator.release_time(Timestamp(TIME_MS_MAX));
        }
        if let Some(clock) = &mut self.wall_clock
            && let Some(present) = clock.follow(task, processors).await?
        {
            self.state().await.operator.advance_to(present);
        }
        if let Some(caught_up) = &mut self.caught_up
            && let Some(time) = caught_up.follow(task, processors).await?
        {
            self.state().await.operator.pass_real_time(time);
        }
        if self.operator_plan.spec.idle_ms.is_some() && self.write_watch.has_resumed(task, processors) {
            self.state().await.operator.restart_idle_time(now);
        }
        Ok(())
    }

    /// Follows the wall clock behind a repartition task: after a batch, stream time jumps to its last time record.
    pub(super) async fn follow_time_records(&self, batch: &Batch) {
        let has_time_records = batch.input.batch.record_count() > batch.outputs.len() + batch.judged.releases.len();
        if self.wall_clock.is_none()
            && self.operator_plan.has_wall_clock()
            && has_time_records
            && let Some(last) = batch.input.records().filter(is_time_record).last()
        {
            let present = last.timestamp;
            self.state().await.operator.advance_to(present);
        }
    }

    /// An iteration without records and without a backlog.
    pub(super) async fn run_idle_iteration(&self, source: &Source, processors: &Processors) -> Result<Iteration, Halt> {
        let mut state = self.state().await;
        let now = processors.engine.now();
        let Some(clock) = &self.wall_clock else { return Ok(self.follow_idle_time(&mut state, source, now)) };
        clock.check_writers()?;
        report_stream_time(&state, source);
        let wait = if clock.is_waiting() { CHECK_INTERVAL } else { timer_wait(state.operator.next_close(), now) };
        Ok(Iteration::Nothing(Some(wait)))
    }

    /// Lets stream time follow the clock after a silence of `idle_ms`.
    fn follow_idle_time(&self, state: &mut OperatorState, source: &Source, now: Timestamp) -> Iteration {
        let Some(idle_at) = self.operator_plan.idle_at(&state.operator) else { return Iteration::Nothing(None) };
        let is_repartitioned = self.store.shared.layout.groups.is_some();
        let silent_until = if is_repartitioned {
            self.quiet_at
        } else {
            (source.is_at_end() && self.write_watch.has_seen_writable()).then_some(now)
        };
        if let Some(until) = silent_until.filter(|until| *until >= idle_at) {
            state.operator.advance_idle(until);
            if state.operator.has_backlog() {
                return Iteration::Done;
            }
            report_stream_time(state, source);
        }
        Iteration::Nothing((!is_repartitioned).then_some(idle_wait(&state.operator, idle_at, now)))
    }
}

/// Reports a stream time that has changed nothing. It follows from the last commit and the clock, so it needs no commit
/// of its own.
fn report_stream_time(state: &OperatorState, source: &Source) {
    if !state.operator.has_changes() && !source.has_moved() {
        source.progress.lock().position = Some(state.position());
    }
}

/// The time until the next timer fires or the next key expires.
fn timer_wait(next: Option<Timestamp>, now: Timestamp) -> Duration {
    let wait_ms = next.map_or(TIMER_WAIT_MS_MAX, |next| next.0.saturating_sub(now.0));
    Duration::from_millis(wait_ms.clamp(TIMER_WAIT_MS_MIN, TIMER_WAIT_MS_MAX).cast_unsigned())
}
