//! Heavy computing: it runs apart from the threads that serve requests, on as many threads as the machine has cores.
//!
//! Running work also needs memory, so the number of threads limits that too. Not here: work that waits for files
//! ([`run_blocking`]), which has no such limit.

use std::sync::LazyLock;
use std::thread::available_parallelism;

use tokio::sync::Semaphore;

use crate::blocking::{AnyResult, downcast, run_blocking};
use crate::boxed;
use crate::simulation::is_simulated;

/// Most work that runs on the calling thread, in bytes that are read once (as for a checksum).
const IN_PLACE_BYTES_MAX: usize = 1 << 20;
/// Work beyond this is large.
const SMALL_BYTES_MAX: usize = 64 << 20;
/// Fewest threads: one is only for small work.
const THREADS_MIN: usize = 2;

/// The threads of the process.
static THREADS: LazyLock<Threads> =
    LazyLock::new(|| Threads::new(available_parallelism().map_or(THREADS_MIN, usize::from)));

/// A kind of work, by its rough cost for each byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CpuWork {
    /// Checking stored bytes.
    Check,
    /// Parsing or hashing, and packing.
    Parse,
    /// Unpacking, whose result may be much larger.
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

/// Runs work on this many bytes: small work on the calling thread, other work on a thread that may block. Large work leaves
/// one thread free, so that small work never waits for a long queue of large work.
pub async fn run_cpu_work<T: Send + 'static>(
    work: CpuWork,
    bytes: usize,
    run: impl FnOnce() -> T + Send + 'static,
) -> T {
    let cost = bytes.saturating_mul(work.weight());
    if cost <= IN_PLACE_BYTES_MAX { run() } else { downcast(run_apart(cost, Box::new(|| Box::new(run()))).await) }
}

#[boxed]
async fn run_apart(cost: usize, run: Box<dyn FnOnce() -> AnyResult + Send>) -> AnyResult {
    if is_simulated() { run_blocking(run).await } else { THREADS.run(cost > SMALL_BYTES_MAX, run).await }
}

struct Threads {
    all: Semaphore,
    /// The threads that large work may use.
    large: Semaphore,
}

impl Threads {
    fn new(threads: usize) -> Self {
        let threads = threads.max(THREADS_MIN);
        Self { all: Semaphore::new(threads), large: Semaphore::new(threads - 1) }
    }

    async fn run<T: Send + 'static>(&'static self, is_large: bool, run: impl FnOnce() -> T + Send + 'static) -> T {
        let open = "the semaphores are never closed";
        let large = if is_large { Some(self.large.acquire().await.expect(open)) } else { None };
        let turn = self.all.acquire().await.expect(open);
        run_blocking(move || {
            let done = run();
            // Held until the work has ended, even if the returned future is dropped.
            drop((large, turn));
            done
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread;

    use tokio::sync::mpsc::unbounded_channel;
    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test]
    async fn small_work_runs_on_the_calling_thread_and_other_work_does_not() {
        let here = thread::current().id();
        for (work, bytes) in [(CpuWork::Check, 1 << 20), (CpuWork::Parse, 256 << 10), (CpuWork::Unpack, 64 << 10)] {
            assert_eq!(run_cpu_work(work, bytes, || thread::current().id()).await, here, "{work:?}");
            assert_ne!(run_cpu_work(work, bytes + 1, || thread::current().id()).await, here, "{work:?}");
        }
    }

    #[tokio::test]
    async fn small_work_passes_a_long_queue_of_large_work_which_never_takes_all_threads() {
        static THREADS: LazyLock<Threads> = LazyLock::new(|| Threads::new(3));
        let (began, mut begun) = unbounded_channel();
        let (mut large, mut held) = (JoinSet::new(), Vec::new());
        for _ in 0..60 {
            let (release, released) = mpsc::channel::<()>();
            held.push(release);
            let began = began.clone();
            large.spawn(THREADS.run(true, move || {
                began.send(()).expect("the test listens");
                // It returns an error when the test drops the sender.
                let _ = released.recv();
            }));
        }
        for _ in 0..2 {
            begun.recv().await.expect("two threads are for large work");
        }
        THREADS.run(false, || ()).await;
        assert!(begun.try_recv().is_err(), "the third took large work");
        drop(held);
        large.join_all().await;
        assert_eq!(begun.len(), 58);
    }
}
