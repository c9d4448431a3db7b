//! The moments at which the tasks of a node commit together, and the node's budget for early commits. Not here: which
//! moment a task takes (`tasks::task::commit_pace`).

use std::sync::OnceLock;
use std::time::Duration;

use levada_model::limits;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The time between two moments for early commits.
const EARLY_PERIOD: Duration = Duration::from_millis(10);
/// The syncs of a commit that shares none. Shared ones count too, so the budget also limits the CPU time.
const COMMIT_SYNCS: u32 = 3;
/// Early commits begin again at most this long after a busy time.
const DEBT_MAX: Duration = Duration::from_secs(1);

/// The common moments of a node's commits.
#[derive(Default)]
pub(crate) struct CommitClock {
    /// The first task sets it, because only a task certainly has the clock of the runtime.
    origin: OnceLock<Instant>,
    /// The past commits have used the budget up to this time.
    spent_until: Mutex<Option<Instant>>,
}

impl CommitClock {
    /// The first moment after `time` for all tasks with this period.
    pub(crate) fn moment_after(&self, time: Instant, period: Duration) -> Instant {
        let since_origin = time - *self.origin.get_or_init(Instant::now);
        let since_moment_ns = u64::try_from(since_origin.as_nanos() % period.as_nanos()).expect("a period is short");
        time + period - Duration::from_nanos(since_moment_ns)
    }

    /// The next moment at which the budget allows commits that are not due.
    pub(crate) fn next_early_moment(&self) -> Instant {
        let now = Instant::now();
        self.moment_after(self.spent_until.lock().unwrap_or(now).max(now), EARLY_PERIOD)
    }

    /// Takes a commit that has just ended from the budget. A slow disk then stays free for as long as the commit took.
    pub(crate) fn note_commit(&self, began: Instant) {
        let now = Instant::now();
        let cost = Duration::from_secs(1) * COMMIT_SYNCS / limits::PROCESSOR_SYNCS_PER_SECOND;
        let mut spent_until = self.spent_until.lock();
        let paid_at = spent_until.unwrap_or(began).max(began) + cost;
        *spent_until = Some(paid_at.max(now + (now - began)).min(now + DEBT_MAX));
    }
}
