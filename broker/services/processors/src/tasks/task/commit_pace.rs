//! When a task commits (`broker/docs/internals/design/streams.md#when-a-task-commits`). Not here: the commits that
//! cannot wait, such as before a stop (`task`).
//!
//! Changes are committed at the node's next moment for the document's interval. A task that has caught up commits at
//! once if it has *credit*: it earns one commit for each interval, and saves a few. A position without changes is
//! *deferred* for some seconds, or until a request needs it.

use std::sync::Arc;
use std::time::Duration;

use levada_model::limits;
use tokio::time::Instant;

use super::Plan;
use crate::registry::deferred_positions::DeferredPosition;

/// The most commits that a task saves.
const SAVED_COMMITS_MAX: u32 = 4;
/// The time between two commits of a busy task is at least this many times the duration of the first one, so that
/// commits use a small part of a busy machine.
const PAUSE_FACTOR: u32 = 20;
/// The limit of that time.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// The times of a task's commits.
pub(super) struct CommitPace {
    plan: Arc<Plan>,
    interval: Duration,
    /// The uncommitted work, and the time at which it must be committed.
    uncommitted: Option<(Uncommitted, Instant)>,
    /// The task has credit for the time since then.
    spent_until: Instant,
    /// The end of the pause after the last commit.
    pause_end: Instant,
    /// Whether a commit that is due waits for the end of the pause.
    is_delayed: bool,
}

/// What a task has to commit.
pub(super) enum Uncommitted {
    /// Only the position has changed: the records have had no effect.
    Position(DeferredPosition),
    /// Output or state.
    Changes,
}

/// What a task has to do after an iteration, apart from a commit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Workload {
    /// The task may have more records.
    Busy,
    /// The task has caught up, but the node is making as many commits as it can.
    IdleOnBusyNode,
    Idle,
}

impl CommitPace {
    pub(super) fn new(plan: Arc<Plan>) -> Self {
        let now = Instant::now();
        let interval = Duration::from_millis(plan.spec.commit_interval_ms);
        Self { plan, interval, uncommitted: None, spent_until: now, pause_end: now, is_delayed: false }
    }

    /// Notes that there is output or state to commit.
    pub(super) fn note_change(&mut self) {
        if !matches!(self.uncommitted, Some((Uncommitted::Changes, _))) {
            let due = self.plan.commit_clock.moment_after(Instant::now(), self.interval);
            self.uncommitted = Some((Uncommitted::Changes, due));
        }
    }

    /// Notes that a position has moved.
    pub(super) fn note_move(&mut self) {
        if self.uncommitted.is_none() {
            let period = self.interval.max(Duration::from_millis(limits::PROCESSOR_POSITION_INTERVAL_MS));
            let due = self.plan.commit_clock.moment_after(Instant::now(), period);
            self.uncommitted = Some((Uncommitted::Position(self.plan.control.deferred_positions.defer()), due));
        }
    }

    /// Takes what there is to commit. A request for a deferred position waits until the result is dropped.
    pub(super) fn take(&mut self) -> Option<Uncommitted> {
        self.is_delayed = false;
        self.uncommitted.take().map(|(uncommitted, _)| uncommitted)
    }

    /// Gives the task credit for a commit, unless it has some.
    pub(super) fn grant_credit(&mut self) {
        self.spent_until = self.spent_until.min(Instant::now() - self.interval);
    }

    /// Whether a task that has just woken may commit as soon as it has caught up.
    pub(super) fn may_commit_now(&self) -> bool {
        self.has_credit()
            || self.next_commit().is_some_and(|time| time <= Instant::now())
            || self.deferred_position().is_some_and(DeferredPosition::is_wanted)
    }

    /// Decides after an iteration whether the task commits now.
    pub(super) fn decide(&mut self, workload: Workload) -> bool {
        if self.deferred_position().is_some_and(DeferredPosition::is_wanted) {
            if workload != Workload::Busy {
                return true;
            }
            // A waiting query asks again and again, and a commit for each request would slow the task down.
            self.note_change();
        }
        let now = Instant::now();
        let has_credit = self.has_credit();
        match &mut self.uncommitted {
            None => false,
            Some((Uncommitted::Position(_), due)) => *due <= now,
            Some((Uncommitted::Changes, due)) if workload == Workload::Idle => {
                if self.plan.commits_early {
                    *due = self.plan.commit_clock.next_early_moment().min(*due);
                }
                self.is_delayed = false;
                has_credit || *due <= now
            }
            Some((Uncommitted::Changes, due)) => {
                self.is_delayed = *due <= now && now < self.pause_end;
                *due <= now && !self.is_delayed
            }
        }
    }

    /// Notes a commit of changes that has just ended.
    pub(super) fn note_commit(&mut self, began: Instant) {
        let credit = (began - self.spent_until).min(self.interval * SAVED_COMMITS_MAX);
        self.spent_until = began - credit.saturating_sub(self.interval);
        self.pause_end = began + (began.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX);
        self.plan.commit_clock.note_commit(began);
    }

    /// When a task that waits must wake for a commit.
    pub(super) fn next_commit(&self) -> Option<Instant> {
        let (_, due) = self.uncommitted.as_ref()?;
        Some(if self.is_delayed { self.pause_end } else { *due })
    }

    /// Returns when a request needs the deferred position; never without one.
    pub(super) async fn position_wanted(&self) {
        match self.deferred_position() {
            Some(position) => position.wanted().await,
            None => std::future::pending().await,
        }
    }

    fn deferred_position(&self) -> Option<&DeferredPosition> {
        match &self.uncommitted {
            Some((Uncommitted::Position(position), _)) => Some(position),
            Some((Uncommitted::Changes, _)) | None => None,
        }
    }

    fn has_credit(&self) -> bool {
        self.spent_until + self.interval <= Instant::now()
    }
}
