//! The CPU time of SQL. Its work is cut into slices, which a [`Scheduler`] runs on few cores. So it leaves all threads
//! that serve requests to producers and consumers.
//!
//! Callers choose so few records that a slice is short. One that is not gives up its core between two steps, and
//! continues after the others. A slice ends there if its caller is gone.

use std::sync::LazyLock;
use std::time::Duration;

use levada_model::limits::MODULE_CALL_RECORDS_MAX;
use levada_model::{Principal, run_briefly};
use levada_threads::{Scheduler, WorkKind, core_count, is_simulated};
pub(crate) use levada_threads::{TIME_SLICE as SLICE, work_clock};
use tokio::task::coop::consume_budget;

/// The approximate time that a task works on one batch. A task has more overhead for each batch than a query.
pub(crate) const BATCH_TIME: Duration = Duration::from_millis(250);
/// Work on so few bytes of records begins on the calling thread. The switch to another thread would cost more than the
/// work.
pub(crate) const BRIEF_BYTES_MAX: usize = 16 << 10;
/// A brief slice ends there after this time, and begins again under the scheduler.
pub(crate) const BRIEF_TIME_MAX: Duration = Duration::from_micros(500);
/// The records of a first slice, whose cost is not known.
const FIRST_RECORDS: usize = 16;

/// The time slices of one principal.
#[derive(Clone)]
pub struct Slices {
    scheduler: Scheduler,
    who: Principal,
}

/// How many records fit a time, as the last ones have shown.
#[derive(Clone, Copy)]
pub(crate) struct SliceSize(pub(crate) usize);

impl Slices {
    pub(crate) fn new(scheduler: &Scheduler, who: &Principal) -> Self {
        Self { scheduler: scheduler.clone(), who: who.clone() }
    }

    /// Returns the slices for the tasks of a principal's processors, which use all cores of the process.
    pub(crate) fn of_tasks(who: &Principal) -> Self {
        static OF_PROCESS: LazyLock<Scheduler> = LazyLock::new(task_scheduler);
        if is_simulated() { Self::new(&task_scheduler(), who) } else { Self::new(&OF_PROCESS, who) }
    }

    pub fn who(&self) -> &Principal {
        &self.who
    }

    /// Runs a slice when the scheduler has a core for it. If the future is dropped, the slice ends at its next
    /// [cancellation point](levada_model::cancellation_point).
    pub async fn run<T: Send + 'static>(&self, slice: impl FnOnce() -> T + Send + 'static) -> T {
        self.scheduler.run(&self.who, slice).await
    }

    /// Runs a slice that is usually brief. A clone begins on the calling thread, so the slice must have no effects.
    pub async fn run_brief<T: Send + 'static>(&self, slice: impl FnOnce() -> T + Clone + Send + 'static) -> T {
        if !is_simulated() && !self.scheduler.is_driving() {
            consume_budget().await;
            if let Some(done) = run_briefly(BRIEF_TIME_MAX, slice.clone()) {
                return done;
            }
        }
        self.run(slice).await
    }

    /// Runs a future so that its many small slices [share their turns](Scheduler::drive).
    pub async fn drive<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> T {
        self.scheduler.drive(&self.who, work).await
    }
}

impl SliceSize {
    pub(crate) const FIRST: Self = Self(FIRST_RECORDS);
    pub(crate) const MAX: Self = Self(MODULE_CALL_RECORDS_MAX);

    /// Notes the time that this number of records has taken in a slice.
    pub(crate) fn note(&mut self, records: usize, time: Duration) {
        self.aim_at(SLICE, records, time);
    }

    /// Adapts the size to work that should take `target`. It grows in steps, because the next records may cost more.
    pub(crate) fn aim_at(&mut self, target: Duration, records: usize, time: Duration) {
        let fitting = target.as_nanos() * records as u128 / time.as_nanos().max(1);
        if records >= self.0 / 2 || time > target {
            self.0 = fitting.clamp(1, (self.0 * 4).min(Self::MAX.0) as u128) as usize;
        }
    }
}

/// Creates the scheduler for the queries and dry runs of a node, which use half of the cores.
pub(crate) fn query_scheduler() -> Scheduler {
    Scheduler::new(WorkKind::Query, core_count() / 2)
}

fn task_scheduler() -> Scheduler {
    Scheduler::new(WorkKind::Task, core_count())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_follows_the_cost_of_full_slices() {
        let mut size = SliceSize::FIRST;
        let slices = [(16, 0, 64), (64, 5, 128), (1, 0, 128), (128, 40, 32), (1, 900, 1), (1, 0, 4)];
        for (records, ms, next) in slices {
            size.note(records, Duration::from_millis(ms));
            assert_eq!(size.0, next, "after {records} records in {ms} ms");
        }
    }
}
