//! When a task commits. Not here: the commits that cannot wait, such as before a stop (`task`).
//!
//! Work is committed after the document's interval. A task that has caught up commits at once if it has *credit*: it earns one
//! commit for each interval, and saves a few. So a single record is readable at once, and a steady load has one commit for each
//! interval.

use std::time::Duration;

use tokio::time::Instant;

/// The most commits that a task saves.
const SAVED_COMMITS_MAX: u32 = 4;
/// The time between two commits is at least this many times the duration of the first one, so that commits use a small part of
/// a busy machine.
const PAUSE_FACTOR: u32 = 20;
/// The limit of that time.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// While fewer commits run, a task that has caught up does not wait for the end of that time.
const FEW_COMMITS: usize = 4;

/// The times of a task's commits.
pub(super) struct CommitPace {
    interval: Duration,
    /// When the work must be committed; none without any.
    due: Option<Instant>,
    /// The task has credit for the time since then.
    spent_until: Instant,
    /// The end of the pause after the last commit.
    pause_end: Instant,
    /// Whether a commit that is due waits for the end of the pause.
    is_delayed: bool,
}

impl CommitPace {
    pub(super) fn new(interval: Duration) -> Self {
        let now = Instant::now();
        Self { interval, due: None, spent_until: now, pause_end: now, is_delayed: false }
    }

    /// Notes that there is something to commit.
    pub(super) fn note_change(&mut self) {
        self.due.get_or_insert_with(|| Instant::now() + self.interval);
    }

    /// Forgets that there is something to commit. Returns whether there was.
    pub(super) fn take_change(&mut self) -> bool {
        self.due.take().is_some()
    }

    /// Whether a task that has caught up may commit at once.
    pub(super) fn has_credit(&self) -> bool {
        self.spent_until + self.interval <= Instant::now()
    }

    /// Decides after a turn whether the task commits now. `running` is the number of commits on this node.
    pub(super) fn decide(&mut self, has_caught_up: bool, running: usize) -> bool {
        let now = Instant::now();
        let is_quiet = has_caught_up && running < FEW_COMMITS;
        let is_due = self.due.is_some_and(|due| due <= now || (is_quiet && self.has_credit()));
        self.is_delayed = is_due && now < self.pause_end && !is_quiet;
        is_due && !self.is_delayed
    }

    /// Notes a commit that has just ended.
    pub(super) fn note_commit(&mut self, began: Instant) {
        let credit = (began - self.spent_until).min(self.interval * SAVED_COMMITS_MAX);
        self.spent_until = began - credit.saturating_sub(self.interval);
        self.pause_end = began + (began.elapsed() * PAUSE_FACTOR).min(PAUSE_MAX);
    }

    /// When a task that waits must wake for a commit.
    pub(super) fn next_commit(&self) -> Option<Instant> {
        self.due.map(|due| if self.is_delayed { self.pause_end } else { due })
    }
}
