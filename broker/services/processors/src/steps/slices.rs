//! The CPU time of SQL. Its work runs in slices, in turn, on few threads. So it leaves all threads that serve requests to producers
//! and consumers.
//!
//! Callers choose so few records that a slice is short. One that is not gives up its turn between two steps, and continues after the
//! others. A slice ends there if its caller is gone.

use std::cell::Cell;
use std::sync::{Arc, LazyLock};
use std::thread::available_parallelism;
use std::time::Duration;

use levada_engine::{Place, Places};
use levada_model::limits::MODULE_CALL_RECORDS_MAX;
use levada_model::{Principal, in_background, run_while};
use levada_threads::{is_simulated, run_blocking};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// About how long a turn takes.
pub(crate) const SLICE: Duration = Duration::from_millis(10);
/// About how long a processor's task works on one batch. It has more to do for each batch than a query has.
pub(crate) const BATCH_TIME: Duration = Duration::from_millis(250);
/// The records of a first slice, whose cost is not known.
const FIRST_RECORDS: usize = 16;

thread_local! {
    /// How long the slices on this thread have waited for further turns.
    static WAITED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

tokio::task_local! {
    static PRINCIPAL: Principal;
}

/// The threads for slices; clones are the same ones.
#[derive(Clone)]
pub struct Slices {
    /// For the slices that have begun. Each of them keeps a thread and its memory, also while it waits for its next turn.
    places: Places,
    turns: Arc<Semaphore>,
    /// Whether work offers its core to waiting threads.
    is_background: bool,
}

/// How many records fit a time, as the last ones have shown.
#[derive(Clone, Copy)]
pub(crate) struct SliceSize(pub(crate) usize);

impl Slices {
    /// For queries and dry runs: half of the cores.
    pub(crate) fn new() -> Self {
        Self::with_threads((cores() / 2).max(1), true)
    }

    /// For the tasks of processors: all cores of the process.
    pub(crate) fn of_tasks() -> Self {
        static OF_PROCESS: LazyLock<Slices> = LazyLock::new(|| Slices::with_threads(cores(), false));
        if is_simulated() { Self::with_threads(cores(), false) } else { OF_PROCESS.clone() }
    }

    /// Runs work whose slices count for a principal. All other slices count for the broker.
    pub fn on_behalf_of<F: Future>(who: &Principal, work: F) -> impl Future<Output = F::Output> + use<F> {
        PRINCIPAL.scope(who.clone(), work)
    }

    /// Runs a slice when it is its turn. If the future is dropped, the slice ends at its next [step](levada_model::give_way).
    pub async fn run<T: Send + 'static>(&self, slice: impl FnOnce() -> T + Send + 'static) -> T {
        let (place, turn) = self.turn().await;
        let caller = Arc::new(());
        let (check, is_background) = (self.take_turns(turn, &caller), self.is_background);
        let done = run_blocking(move || {
            let done = run_while(check, || if is_background { in_background(slice) } else { slice() });
            drop(place);
            done
        });
        done.await.expect("only the slice of a dropped future ends early")
    }

    pub(crate) async fn turn(&self) -> (Place, OwnedSemaphorePermit) {
        let place = self.places.take(&PRINCIPAL.try_get().unwrap_or_else(|_| Principal::broker())).await;
        (place, self.turns.clone().acquire_owned().await.expect("it is never closed"))
    }

    fn with_threads(threads: usize, is_background: bool) -> Self {
        // The share of one principal is more than the threads.
        let places = Places::new(2 * threads + 2, "slices");
        Self { places, turns: Arc::new(Semaphore::new(threads)), is_background }
    }

    /// The check between the steps of a slice. It lets the waiting slices go first, and says whether the caller is still there.
    fn take_turns(&self, first: OwnedSemaphorePermit, caller: &Arc<()>) -> impl FnMut() -> bool + Send + use<> {
        let (turns, caller, runtime) = (self.turns.clone(), Arc::downgrade(caller), Handle::current());
        let (mut turn, mut began) = (Some(first), Instant::now());
        move || {
            if began.elapsed() >= SLICE && !is_simulated() {
                let paused = Instant::now();
                drop(turn.take());
                turn = runtime.block_on(turns.clone().acquire_owned()).ok();
                began = Instant::now();
                WAITED.set(WAITED.get() + (began - paused));
            }
            caller.strong_count() > 0
        }
    }
}

impl SliceSize {
    pub(crate) const FIRST: Self = Self(FIRST_RECORDS);
    pub(crate) const MAX: Self = Self(MODULE_CALL_RECORDS_MAX);

    /// Notes the time that so many records have taken in a slice.
    pub(crate) fn note(&mut self, records: usize, time: Duration) {
        self.aim_at(SLICE, records, time);
    }

    /// The same for work that should take `target`. The size grows in steps, because the next records may cost more.
    pub(crate) fn aim_at(&mut self, target: Duration, records: usize, time: Duration) {
        let fitting = target.as_nanos() * records as u128 / time.as_nanos().max(1);
        if records >= self.0 / 2 || time > target {
            self.0 = fitting.clamp(1, (self.0 * 4).min(Self::MAX.0) as u128) as usize;
        }
    }
}

/// The time of this thread, which stands still while its slice waits for a turn. So the work of others makes no slice look slow.
pub(crate) fn work_clock() -> Instant {
    Instant::now() - WAITED.get()
}

fn cores() -> usize {
    // A simulation must be the same on every machine.
    if is_simulated() { 2 } else { available_parallelism().map_or(2, usize::from) }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::sync::mpsc::unbounded_channel;
    use tokio::task::JoinSet;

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

    #[tokio::test]
    async fn slices_take_half_of_the_cores_and_keep_their_turn_when_the_caller_is_gone() {
        let (slices, threads) = (Slices::new(), (available_parallelism().unwrap().get() / 2).max(1));
        let ((began, mut begun), mut callers, mut held) = (unbounded_channel(), JoinSet::new(), Vec::new());
        for _ in 0..threads + 3 {
            let ((release, released), began, slices) = (mpsc::channel::<()>(), began.clone(), slices.clone());
            held.push(release);
            callers.spawn(async move {
                slices.run(move || (began.send(std::thread::current().id()), released.recv())).await
            });
        }
        for _ in 0..threads {
            assert_ne!(begun.recv().await, Some(std::thread::current().id()));
        }
        callers.shutdown().await;
        assert_eq!((slices.turns.available_permits(), begun.len()), (0, 0));
        drop(held);
        slices.run(|| ()).await;
    }

    #[tokio::test]
    async fn endless_slices_of_one_principal_let_another_pass_and_end_with_their_callers() {
        let (slices, (alive, mut ended)) = (Slices::with_threads(1, true), unbounded_channel());
        let mut endless = JoinSet::new();
        for _ in 0..20 {
            let (slices, alive) = (slices.clone(), alive.clone());
            let slice = move || {
                alive.send(()).expect("the test listens");
                loop {
                    levada_model::give_way();
                }
            };
            endless.spawn(Slices::on_behalf_of(&Principal::named("a"), async move { slices.run::<()>(slice).await }));
        }
        for _ in 0..3 {
            ended.recv().await.expect("the share of a principal begins");
        }
        Slices::on_behalf_of(&Principal::named("b"), slices.run(|| ())).await;
        assert!(ended.is_empty());
        drop((endless, alive));
        while ended.recv().await.is_some() {}
    }
}
