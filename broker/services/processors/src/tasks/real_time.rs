//! Which real time counts for a task: for the default grace period, and as idle time. The task that reads the sources
//! decides it: an operator task, or the repartition task.

use std::time::Duration;

use levada_streams::REAL_TIME_GRACE_MAX;
use tokio::time::Instant;

use super::task::Task;
use super::task::source::Source;
use super::wall_clock::{CHECK_INTERVAL, WallClock};
use crate::registry::processors::Processors;
use crate::task_error::Halt;

/// The time that one check stands for. Each one costs a commit.
const SAMPLE: Duration = Duration::from_mins(5);
/// A task that has not seen its sources for longer cannot tell whether they have accepted writes.
const UNSEEN_MAX: Duration = Duration::from_secs(3);

/// The time in which a task runs and has caught up. It is sampled with the check of the wall clock, so a backlog and a
/// writer that is behind both stop it.
pub(super) struct CaughtUpTime {
    check: WallClock,
    next_sample: Instant,
    /// The time that has counted since the task's last record.
    without_records: Duration,
}

/// Watches whether the producers could write. Their silence means nothing otherwise.
#[derive(Default)]
pub(super) struct WriteWatch {
    writable_at: Option<Instant>,
}

impl CaughtUpTime {
    pub(super) fn new() -> Self {
        Self { check: WallClock::new(), next_sample: Instant::now() + SAMPLE, without_records: Duration::ZERO }
    }

    /// Comes before each iteration. Returns further time that counts.
    pub(super) async fn follow(&mut self, task: &Task, processors: &Processors) -> Result<Option<Duration>, Halt> {
        if task.sources.iter().any(Source::has_news) {
            self.without_records = Duration::ZERO;
        }
        if self.is_over() || Instant::now() < self.next_sample || self.check.follow(task, processors).await?.is_none() {
            return Ok(None);
        }
        self.next_sample = Instant::now() + SAMPLE;
        self.without_records += SAMPLE;
        Ok(Some(SAMPLE))
    }

    /// How long an idle task may sleep.
    pub(super) fn wait_max(&self) -> Option<Duration> {
        (!self.is_over()).then(|| self.next_sample.saturating_duration_since(Instant::now()).max(CHECK_INTERVAL))
    }

    /// Whether further time could close nothing.
    fn is_over(&self) -> bool {
        self.without_records > REAL_TIME_GRACE_MAX
    }
}

impl WriteWatch {
    /// Whether the sources have accepted writes at a look that is recent.
    pub(super) fn has_seen_writable(&self) -> bool {
        self.writable_at.is_some_and(|at| at.elapsed() <= UNSEEN_MAX)
    }

    /// Comes before each iteration. Returns whether idle time must begin again, because the sources accept writes and
    /// may have refused them since the last look.
    pub(super) fn has_resumed(&mut self, task: &Task, processors: &Processors) -> bool {
        let was_writable = self.has_seen_writable();
        let is_writable = task.sources.iter().all(|source| source.accepts_writes(&processors.engine));
        self.writable_at = is_writable.then(Instant::now);
        is_writable && !was_writable
    }
}
