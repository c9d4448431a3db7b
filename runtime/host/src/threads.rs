//! The threads that modules run on. Each kind of work has a pool of its own, so that slow filters never use the threads
//! of a validator. In a pool, each use of a module has a bounded queue. These rules keep threads free for quick jobs:
//!
//! - The principal with the fewest running jobs is next, and each principal leaves the reserve. Its queues take turns.
//! - A queue gets further threads only while half of the pool is free.
//! - A queue whose last job missed a deadline gets one thread, and all such queues together get a quarter of the pool.
//!
//! A pool has more threads than the machine has cores. Not here: the time slices, in which the jobs with a thread share
//! the cores (`levada_threads::Scheduler`), and the deadlines, which stop a call (`deadline`).

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, HashSet, VecDeque};
use std::io;
use std::num::NonZeroUsize;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::thread;

use levada_extension::{ModuleBusy, ModuleCaller, ModuleJob, ModuleWork};
use levada_model::limits::MODULE_QUEUE_JOBS_MAX;
use levada_model::{Principal, ShareUse, Vital, check_share};
use parking_lot::{Condvar, Mutex};

/// Far more than WebAssembly code may use of it.
const STACK_BYTES: usize = 4 << 20;
/// The maximum number of late queues that a pool remembers.
const LATE_QUEUES_MAX: usize = 4_096;

/// All kinds of work; the index of each is its number.
const KINDS: [ModuleWork; 3] = [ModuleWork::Produce, ModuleWork::Process, ModuleWork::Read];

thread_local! {
    /// The principal of this thread's job, or `None` on a thread that does not belong to a host.
    static PRINCIPAL: RefCell<Option<Principal>> = const { RefCell::new(None) };
    /// Whether the job of this thread has missed a deadline.
    static IS_LATE: Cell<bool> = const { Cell::new(false) };
}

/// The threads: a pool for each kind of work.
pub(crate) struct ThreadPools([Arc<Pool>; KINDS.len()]);

/// One use of one version.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct QueueKey {
    /// The number that a version has while it is loaded.
    pub(crate) version: u64,
    pub(crate) caller: ModuleCaller,
}

/// The threads for one kind of work.
struct Pool {
    threads_max: usize,
    /// The maximum number of threads that one queue may use at the same time.
    queue_threads_max: usize,
    state: Mutex<PoolState>,
    /// Notified when a job is chosen.
    has_job: Condvar,
}

#[derive(Default)]
struct PoolState {
    /// The queues with waiting or running jobs, least recently served first.
    queues: VecDeque<Queue>,
    /// The queues whose last job missed a deadline, also those without jobs.
    late: HashSet<QueueKey>,
    /// Jobs that count as running, until a thread takes them.
    chosen: VecDeque<(QueueKey, ModuleJob)>,
    running: usize,
    running_by: HashMap<Principal, usize>,
    threads: usize,
    stopping: bool,
}

struct Queue {
    key: QueueKey,
    jobs: VecDeque<ModuleJob>,
    running: usize,
    is_late: bool,
}

/// Whether the calling thread belongs to a host, and so may run modules.
pub(crate) fn is_host_thread() -> bool {
    PRINCIPAL.with_borrow(Option::is_some)
}

/// Returns the principal for whom the job of the calling thread runs.
pub(crate) fn job_principal() -> Principal {
    PRINCIPAL.with_borrow(Clone::clone).expect("modules run only in the jobs of a host")
}

/// Notes that the job of this thread has missed a deadline.
pub(crate) fn note_missed_deadline() {
    IS_LATE.set(true);
}

impl ThreadPools {
    pub(crate) fn new() -> Self {
        let cores = thread::available_parallelism().map_or(1, NonZeroUsize::get);
        Self(KINDS.map(|_| Pool::new(cores)))
    }

    /// Queues a job.
    pub(crate) fn run(&self, work: ModuleWork, key: QueueKey, job: ModuleJob) -> Result<(), ModuleBusy> {
        self.0[work as usize].run(key, job)
    }

    /// Runs a job and waits for its result; on the calling thread if that belongs to a host.
    pub(crate) fn call<R: Send + 'static>(
        &self,
        key: impl FnOnce() -> QueueKey,
        job: impl FnOnce() -> R + Send + 'static,
    ) -> Result<R, ModuleBusy> {
        if is_host_thread() {
            return Ok(job());
        }
        let (sender, receiver) = sync_channel(1);
        self.run(ModuleWork::Process, key(), Box::new(move || drop(sender.send(job()))))?;
        receiver.recv().map_err(|_| ModuleBusy { reason: "the broker stopped before the call".to_owned() })
    }

    /// Ends the threads after their current jobs. Waiting jobs are dropped, and no more are accepted.
    pub(crate) fn stop(&self) {
        self.0.iter().for_each(|pool| pool.stop());
    }

    /// The numbers of running and of waiting jobs.
    pub(crate) fn usage(&self) -> (usize, usize) {
        let usage = self.0.iter().map(|pool| pool.usage());
        usage.fold((0, 0), |sum, (running, waiting)| (sum.0 + running, sum.1 + waiting))
    }
}

impl Pool {
    fn new(cores: usize) -> Arc<Self> {
        Arc::new(Self {
            threads_max: (2 * cores).max(8),
            queue_threads_max: cores.max(2),
            state: Mutex::default(),
            has_job: Condvar::new(),
        })
    }

    fn run(self: &Arc<Self>, key: QueueKey, job: ModuleJob) -> Result<(), ModuleBusy> {
        let mut state = self.state.lock();
        if state.stopping {
            return Err(ModuleBusy { reason: "the broker is stopping".to_owned() });
        }
        if state.threads == 0 {
            self.start_thread(&mut state)
                .map_err(|error| ModuleBusy { reason: format!("no thread could be started for the call: {error}") })?;
        }
        match state.queues.iter_mut().find(|queue| queue.key == key) {
            Some(queue) if queue.jobs.len() >= MODULE_QUEUE_JOBS_MAX => {
                let reason = format!("{MODULE_QUEUE_JOBS_MAX} calls of the module are waiting; try again");
                return Err(ModuleBusy { reason });
            }
            Some(queue) => queue.jobs.push_back(job),
            None => {
                let is_late = state.late.contains(&key);
                state.queues.push_back(Queue { key, jobs: [job].into(), running: 0, is_late });
            }
        }
        self.choose_jobs(&mut state, 0);
        Ok(())
    }

    fn stop(&self) {
        let mut state = self.state.lock();
        state.stopping = true;
        let waiting = (std::mem::take(&mut state.queues), std::mem::take(&mut state.chosen));
        self.has_job.notify_all();
        drop(state);
        // Outside of the lock: a job may own a version, whose end takes long.
        drop(waiting);
    }

    fn usage(&self) -> (usize, usize) {
        let state = self.state.lock();
        (state.running, state.queues.iter().map(|queue| queue.jobs.len()).sum())
    }

    fn start_thread(self: &Arc<Self>, state: &mut PoolState) -> io::Result<()> {
        let pool = Arc::clone(self);
        let builder = thread::Builder::new().name("levada-module".to_owned()).stack_size(STACK_BYTES);
        builder.spawn(move || pool.serve())?;
        state.threads += 1;
        Ok(())
    }

    /// Chooses all jobs that may run now, and gives each a thread. The calling thread takes `own_jobs` itself.
    fn choose_jobs(self: &Arc<Self>, state: &mut PoolState, own_jobs: usize) {
        while let Some(mut queue) = self.next_queue(state).and_then(|index| state.queues.remove(index)) {
            let job = queue.jobs.pop_front().expect("a queue without jobs is not next");
            queue.running += 1;
            state.running += 1;
            *state.running_by.entry(queue.key.caller.who.clone()).or_default() += 1;
            state.chosen.push_back((queue.key.clone(), job));
            state.queues.push_back(queue);
            if state.threads < state.running {
                // If this fails, the existing threads run the job.
                let _ = self.start_thread(state);
            }
            if state.chosen.len() > own_jobs {
                self.has_job.notify_one();
            }
        }
    }

    /// The index of the queue whose turn it is, if a job may run now.
    fn next_queue(&self, state: &PoolState) -> Option<usize> {
        if state.running >= self.threads_max {
            return None;
        }
        let of_late: usize = state.queues.iter().filter(|queue| queue.is_late).map(|queue| queue.running).sum();
        let waiting = state.queues.iter().enumerate().filter(|(_, queue)| !queue.jobs.is_empty());
        let allowed = waiting.filter_map(|(index, queue)| {
            let has_thread = match (queue.is_late, queue.running) {
                (true, running) => running == 0 && of_late < self.threads_max / 4,
                (false, 0) => true,
                (false, running) => running < self.queue_threads_max && state.running < self.threads_max / 2,
            };
            let who = &queue.key.caller.who;
            let own = state.running_by.get(who).copied().unwrap_or(0);
            let share = ShareUse { all: state.running, own, new: 1 };
            (has_thread && check_share(who, "threads", self.threads_max, share).is_ok()).then_some((own, index))
        });
        allowed.min().map(|(_, index)| index)
    }

    fn serve(self: &Arc<Self>) {
        let _vital = Vital;
        let mut state = self.state.lock();
        while !state.stopping {
            let Some((key, job)) = state.chosen.pop_front() else {
                self.has_job.wait(&mut state);
                continue;
            };
            drop(state);
            PRINCIPAL.set(Some(key.caller.who.clone()));
            // A panic is a bug of the host or of the job, and affects this job only: its channel closes.
            if catch_unwind(AssertUnwindSafe(job)).is_err() {
                tracing::error!("a job on a module's thread panicked");
            }
            state = self.state.lock();
            state.end_job(key, IS_LATE.replace(false));
            self.choose_jobs(&mut state, 1);
        }
    }
}

impl PoolState {
    fn end_job(&mut self, key: QueueKey, is_late: bool) {
        self.running -= 1;
        let own = self.running_by.get_mut(&key.caller.who).expect("the job was counted");
        *own -= 1;
        if *own == 0 {
            self.running_by.remove(&key.caller.who);
        }
        // A pool that stops has no queues.
        let Some(index) = self.queues.iter().position(|queue| queue.key == key) else { return };
        let queue = &mut self.queues[index];
        let was_late = std::mem::replace(&mut queue.is_late, is_late);
        queue.running -= 1;
        if queue.running == 0 && queue.jobs.is_empty() {
            self.queues.remove(index);
        }
        if is_late {
            if self.late.len() >= LATE_QUEUES_MAX {
                self.late.clear();
            }
            self.late.insert(key);
        } else if was_late {
            self.late.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Sender, channel};
    use std::time::Duration;

    use levada_harness::Wait;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    fn key(who: &Principal, use_id: u64) -> QueueKey {
        QueueKey { version: 1, caller: ModuleCaller { who: who.clone(), use_id } }
    }

    /// Queues jobs that last until their senders are dropped.
    fn hold(pool: &Arc<Pool>, key: &QueueKey, jobs: usize) -> Vec<Sender<()>> {
        let senders = (0..jobs).map(|_| {
            let (sender, receiver) = channel();
            pool.run(key.clone(), Box::new(move || _ = receiver.recv())).expect("the queue has space");
            sender
        });
        senders.collect()
    }

    fn run_and_wait(pool: &Arc<Pool>, key: QueueKey) {
        let (done, is_done) = channel();
        pool.run(key, Box::new(move || done.send(()).expect("the test receives"))).expect("the queue has space");
        assert_eq!(is_done.recv_timeout(LONG), Ok(()));
    }

    fn make_late(pool: &Arc<Pool>, key: &QueueKey) {
        pool.run(key.clone(), Box::new(note_missed_deadline)).expect("the queue has space");
        Wait::busy().block_until("it is late", || pool.state.lock().late.contains(key));
    }

    #[test]
    fn late_uses_share_few_threads_and_another_use_of_their_module_does_not_wait() {
        let pool = Pool::new(2);
        let who = Principal::operator();
        let late: Vec<_> = (0..20).map(|use_id| key(&who, use_id)).collect();
        late.iter().for_each(|key| make_late(&pool, key));
        let _held: Vec<_> = late.iter().map(|key| hold(&pool, key, 8)).collect();
        assert_eq!(pool.usage(), (2, 158));
        run_and_wait(&pool, key(&who, 20));
        pool.stop();
    }

    #[test]
    fn a_use_that_meets_its_deadlines_again_may_use_several_threads_again() {
        let pool = Pool::new(2);
        let key = key(&Principal::operator(), 0);
        make_late(&pool, &key);
        let mut held = hold(&pool, &key, 4);
        assert_eq!(pool.usage(), (1, 3));
        held.remove(0);
        Wait::busy().block_until("two jobs run", || pool.usage() == (2, 1));
        pool.stop();
    }

    #[test]
    fn further_threads_of_uses_leave_half_of_the_pool_for_first_ones() {
        let pool = Pool::new(2);
        let who = Principal::operator();
        let _held: Vec<_> = (0..5).map(|use_id| hold(&pool, &key(&who, use_id), 8)).collect();
        assert_eq!(pool.usage().0, 2 + 2 + 1 + 1 + 1);
        run_and_wait(&pool, key(&who, 5));
        pool.stop();
    }

    #[test]
    fn a_principal_with_many_uses_leaves_threads_to_another() {
        let pool = Pool::new(2);
        let _held: Vec<_> = (0..30).map(|use_id| hold(&pool, &key(&Principal::named("a"), use_id), 2)).collect();
        run_and_wait(&pool, key(&Principal::named("b"), 0));
        pool.stop();
    }

    #[test]
    fn work_of_one_kind_does_not_wait_for_other_kinds_however_many_modules_are_busy() {
        let who = Principal::operator();
        for busy in KINDS {
            let pools = ThreadPools::new();
            let pool = &pools.0[busy as usize];
            let _held: Vec<_> = (0..pool.threads_max as u64).map(|use_id| hold(pool, &key(&who, use_id), 1)).collect();
            assert_eq!(pools.usage().0, pool.threads_max);
            for other in KINDS.into_iter().filter(|work| *work != busy) {
                run_and_wait(&pools.0[other as usize], key(&who, 0));
            }
            pools.stop();
        }
    }
}
