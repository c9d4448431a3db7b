//! Decides by its cost where work runs: cheap work on the calling thread, and all other work in [time
//! slices](Scheduler).
//!
//! Not here: work that waits for files ([`run_blocking`](crate::run_blocking)).

use std::sync::LazyLock;
use std::time::Duration;

use levada_model::{Principal, run_briefly};

use crate::scheduler::{Scheduler, core_count};
use crate::simulation::is_simulated;
use crate::work_time::WorkKind;

/// The maximum work that runs on the calling thread, in bytes that are read once (as for a checksum).
const IN_PLACE_BYTES_MAX: usize = 1 << 20;
/// The maximum time on the calling thread for work whose cost is only known when it runs.
const IN_PLACE_TIME_MAX: Duration = Duration::from_millis(2);
/// Work beyond this is large.
const SMALL_BYTES_MAX: usize = 64 << 20;

static SMALL: LazyLock<Scheduler> = LazyLock::new(|| Scheduler::new(WorkKind::Small, core_count()));
static LARGE: LazyLock<Scheduler> = LazyLock::new(|| Scheduler::new(WorkKind::Large, core_count() - 1));
static SCHEMA: LazyLock<Scheduler> = LazyLock::new(|| Scheduler::new(WorkKind::Schema, core_count()));

/// A kind of work, by its rough cost for each byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CpuWork {
    /// Checking stored bytes.
    Check,
    /// Parsing, hashing or compression.
    Parse,
    /// Decompression, whose result may be much larger.
    Unpack,
}

impl CpuWork {
    fn weight(self) -> usize {
        match self {
            Self::Check => 1,
            Self::Parse => 4,
            Self::Unpack => 16,
        }
    }
}

/// Runs work for a principal, whose cost follows from this many bytes. Work of an unknown cost has `usize::MAX` bytes.
/// Small work never waits for large work. If the future is dropped, the work ends at its next [cancellation
/// point](levada_model::cancellation_point).
pub async fn run_for<T: Send + 'static>(
    who: &Principal,
    work: CpuWork,
    bytes: usize,
    run: impl FnOnce() -> T + Send + 'static,
) -> T {
    let scheduler = match bytes.saturating_mul(work.weight()) {
        cost if cost <= IN_PLACE_BYTES_MAX => return run(),
        cost if cost <= SMALL_BYTES_MAX => scheduler_of(&SMALL, WorkKind::Small),
        _ => scheduler_of(&LARGE, WorkKind::Large),
    };
    scheduler.run(who, run).await
}

/// Runs work with schemas for a principal, given the size of its records. Few bytes can cost seconds, so the cost is
/// measured: a clone of the work begins on the calling thread, and if it does not end soon, the work begins again in
/// time slices. So it must have no side effects.
pub async fn run_schema_work<T: Send + 'static>(
    who: &Principal,
    bytes: usize,
    run: impl FnOnce() -> T + Clone + Send + 'static,
) -> T {
    if bytes.saturating_mul(CpuWork::Unpack.weight()) <= IN_PLACE_BYTES_MAX {
        if is_simulated() {
            return run();
        }
        if let Some(done) = run_briefly(IN_PLACE_TIME_MAX, run.clone()) {
            return done;
        }
    }
    scheduler_of(&SCHEMA, WorkKind::Schema).run(who, run).await
}

/// A simulation must not wait for the work of other threads.
fn scheduler_of(of_process: &LazyLock<Scheduler>, kind: WorkKind) -> Scheduler {
    if is_simulated() { Scheduler::new(kind, 1) } else { Scheduler::clone(of_process) }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use levada_model::{before_long_step, cancellation_point};

    use super::*;

    #[tokio::test]
    async fn small_work_runs_on_the_calling_thread_and_other_work_does_not() {
        let here = thread::current().id();
        let who = Principal::named("a");
        for (work, bytes) in [(CpuWork::Check, 1 << 20), (CpuWork::Parse, 256 << 10), (CpuWork::Unpack, 64 << 10)] {
            assert_eq!(run_for(&who, work, bytes, || thread::current().id()).await, here, "{work:?}");
            assert_ne!(run_for(&who, work, bytes + 1, || thread::current().id()).await, here, "{work:?}");
        }
    }

    #[tokio::test]
    async fn costly_work_on_few_bytes_leaves_the_calling_thread() {
        let here = thread::current().id();
        let who = Principal::named("a");
        assert_eq!(run_schema_work(&who, 1, || thread::current().id()).await, here);
        let many_steps = move || {
            while thread::current().id() == here {
                cancellation_point();
            }
        };
        run_schema_work(&who, 1, many_steps).await;
        let one_step = || {
            before_long_step();
            thread::current().id()
        };
        assert_ne!(run_schema_work(&who, 1, one_step).await, here);
    }
}
