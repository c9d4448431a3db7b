//! The threads that modules run on. Each kind of work has a pool of its own, so that slow filters never use the threads of a
//! validator. In a pool each module has a bounded queue, and the queues take turns. A module may only use some of the threads,
//! so a slow or endless module delays only its own callers.
//!
//! A pool has more threads than the machine has cores, and the operating system divides the CPU among them. Not here: the
//! deadlines, which stop a call (`deadline`).

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::num::NonZeroUsize;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::sync_channel;
use std::thread;

use levada_extension::{ModuleBusy, ModuleJob, ModuleWork};
use levada_model::Vital;
use levada_model::limits::MODULE_QUEUE_JOBS_MAX;
use parking_lot::{Condvar, Mutex};

/// Far more than WebAssembly code may use of it.
const STACK_BYTES: usize = 4 << 20;

/// All kinds of work; the index of each is its number.
const KINDS: [ModuleWork; 3] = [ModuleWork::Produce, ModuleWork::Process, ModuleWork::Read];

thread_local! {
    /// The kind of work of this thread, if it belongs to a host.
    static WORK: Cell<Option<ModuleWork>> = const { Cell::new(None) };
}

/// The threads: a pool for each kind of work.
pub(crate) struct ThreadPools([Pool; KINDS.len()]);

/// A module's queues, one in each pool. Waiting jobs are dropped with them.
pub(crate) struct ModuleQueues([QueueHandle; KINDS.len()]);

/// The threads for one kind of work.
struct Pool {
    shared: Arc<Shared>,
}

/// A module's queue in one pool.
struct QueueHandle {
    id: u64,
    /// A copy of `Queue::is_single`, so that most reports of a deadline need no lock.
    is_single: AtomicBool,
    shared: Arc<Shared>,
}

struct Shared {
    work: ModuleWork,
    threads_max: usize,
    /// Most threads that one module may use at the same time.
    module_threads_max: usize,
    state: Mutex<PoolState>,
    /// Notified when a queue is ready.
    ready: Condvar,
}

#[derive(Default)]
struct PoolState {
    queues: BTreeMap<u64, Queue>,
    next_id: u64,
    /// Queues with a job that may run now, next first, each at most once.
    ready: VecDeque<u64>,
    threads: usize,
    /// Threads that wait for a ready queue. A notified thread counts until it has the lock.
    idle: usize,
    running: usize,
    stopping: bool,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<ModuleJob>,
    running: usize,
    /// The module missed a deadline, so it may use one thread only.
    is_single: bool,
    is_ready: bool,
}

/// Whether the calling thread belongs to a host, and so may run modules.
pub(crate) fn is_host_thread() -> bool {
    WORK.get().is_some()
}

impl ThreadPools {
    pub(crate) fn new() -> Self {
        Self(KINDS.map(Pool::new))
    }

    pub(crate) fn add_queues(&self) -> ModuleQueues {
        ModuleQueues(self.0.each_ref().map(Pool::add_queue))
    }

    /// Ends the threads after their current jobs. Waiting jobs are dropped, and no more are accepted.
    pub(crate) fn stop(&self) {
        self.0.iter().for_each(Pool::stop);
    }

    /// The numbers of running and of waiting jobs.
    pub(crate) fn usage(&self) -> (usize, usize) {
        let usage = self.0.iter().map(Pool::usage);
        usage.fold((0, 0), |sum, (running, waiting)| (sum.0 + running, sum.1 + waiting))
    }
}

impl ModuleQueues {
    /// Queues a job.
    pub(crate) fn run(&self, work: ModuleWork, job: ModuleJob) -> Result<(), ModuleBusy> {
        self.0[work as usize].run(job)
    }

    /// Runs a job and waits for its result; on the calling thread if that belongs to a host.
    pub(crate) fn call<R: Send + 'static>(&self, job: impl FnOnce() -> R + Send + 'static) -> Result<R, ModuleBusy> {
        if is_host_thread() {
            return Ok(job());
        }
        let (sender, receiver) = sync_channel(1);
        self.run(ModuleWork::Process, Box::new(move || drop(sender.send(job()))))?;
        receiver.recv().map_err(|_| ModuleBusy { reason: "the broker stopped before the call".to_owned() })
    }

    /// Reports whether the module's call on this thread met its deadline. If not, the module may use only one thread for this
    /// kind of work, until a call meets its deadline again.
    pub(crate) fn report_deadline(&self, met: bool) {
        if let Some(work) = WORK.get() {
            self.0[work as usize].report_deadline(met);
        }
    }
}

impl Pool {
    fn new(work: ModuleWork) -> Self {
        let cores = thread::available_parallelism().map_or(1, NonZeroUsize::get);
        Self {
            shared: Arc::new(Shared {
                work,
                threads_max: (2 * cores).max(8),
                module_threads_max: cores.max(2),
                state: Mutex::default(),
                ready: Condvar::new(),
            }),
        }
    }

    fn add_queue(&self) -> QueueHandle {
        let mut state = self.shared.state.lock();
        let id = state.next_id;
        state.next_id += 1;
        state.queues.insert(id, Queue::default());
        QueueHandle { id, is_single: AtomicBool::new(false), shared: Arc::clone(&self.shared) }
    }

    fn stop(&self) {
        let mut state = self.shared.state.lock();
        state.stopping = true;
        let waiting: Vec<_> = state.queues.values_mut().flat_map(|queue| queue.jobs.drain(..)).collect();
        self.shared.ready.notify_all();
        drop(state);
        // Outside of the lock: a job may own the last handle of a queue.
        drop(waiting);
    }

    fn usage(&self) -> (usize, usize) {
        let state = self.shared.state.lock();
        (state.running, state.queues.values().map(|queue| queue.jobs.len()).sum())
    }
}

impl QueueHandle {
    fn run(&self, job: ModuleJob) -> Result<(), ModuleBusy> {
        let mut state = self.shared.state.lock();
        let state = &mut *state;
        if state.stopping {
            return Err(ModuleBusy { reason: "the broker is stopping".to_owned() });
        }
        if state.queues[&self.id].jobs.len() >= MODULE_QUEUE_JOBS_MAX {
            let reason = format!("{MODULE_QUEUE_JOBS_MAX} calls of the module are waiting; try again");
            return Err(ModuleBusy { reason });
        }
        if state.threads == 0 {
            let started = self.shared.start_thread(state);
            started
                .map_err(|error| ModuleBusy { reason: format!("no thread could be started for the call: {error}") })?;
        }
        let queue = state.queues.get_mut(&self.id).expect("a queue exists as long as its handle");
        queue.jobs.push_back(job);
        self.shared.mark_ready(state, self.id);
        self.shared.notify_thread(state);
        Ok(())
    }

    fn report_deadline(&self, met: bool) {
        if self.is_single.load(Ordering::Relaxed) != met {
            return;
        }
        let mut state = self.shared.state.lock();
        if let Some(queue) = state.queues.get_mut(&self.id) {
            queue.is_single = !met;
            // Under the lock, so that the copy and the queue stay equal.
            self.is_single.store(!met, Ordering::Relaxed);
        }
        self.shared.mark_ready(&mut state, self.id);
        self.shared.notify_thread(&mut state);
    }
}

impl Shared {
    fn start_thread(self: &Arc<Self>, state: &mut PoolState) -> io::Result<()> {
        let shared = Arc::clone(self);
        let builder = thread::Builder::new().name("levada-module".to_owned()).stack_size(STACK_BYTES);
        builder.spawn(move || shared.serve())?;
        state.threads += 1;
        state.idle += 1;
        Ok(())
    }

    /// Notifies an idle thread if a queue is ready, and starts another thread if more queues are ready than threads are idle.
    /// A notified thread counts as idle until it has the lock, and so does its queue as ready.
    fn notify_thread(self: &Arc<Self>, state: &mut PoolState) {
        if state.ready.is_empty() {
            return;
        }
        if state.ready.len() > state.idle && state.threads < self.threads_max {
            // If this fails, the existing threads run the job.
            let _ = self.start_thread(state);
        }
        self.ready.notify_one();
    }

    /// Adds a queue to the ready ones if it has a job that may run.
    fn mark_ready(&self, state: &mut PoolState, id: u64) {
        let Some(queue) = state.queues.get_mut(&id) else { return };
        let threads_max = if queue.is_single { 1 } else { self.module_threads_max };
        if !queue.is_ready && !queue.jobs.is_empty() && queue.running < threads_max {
            queue.is_ready = true;
            state.ready.push_back(id);
        }
    }

    fn serve(self: &Arc<Self>) {
        let _vital = Vital;
        WORK.set(Some(self.work));
        let mut state = self.state.lock();
        state.idle -= 1;
        while !state.stopping {
            let Some((id, job)) = next_job(&mut state) else {
                state.idle += 1;
                self.ready.wait(&mut state);
                state.idle -= 1;
                continue;
            };
            self.mark_ready(&mut state, id);
            self.notify_thread(&mut state);
            state.running += 1;
            drop(state);
            // A panic is a bug of the host or of the job, and affects this job only: its channel closes.
            if catch_unwind(AssertUnwindSafe(job)).is_err() {
                tracing::error!("a job on a module's thread panicked");
            }
            state = self.state.lock();
            state.running -= 1;
            if let Some(queue) = state.queues.get_mut(&id) {
                queue.running -= 1;
            }
            self.mark_ready(&mut state, id);
        }
    }
}

fn next_job(state: &mut PoolState) -> Option<(u64, ModuleJob)> {
    while let Some(id) = state.ready.pop_front() {
        let Some(queue) = state.queues.get_mut(&id) else { continue };
        queue.is_ready = false;
        if let Some(job) = queue.jobs.pop_front() {
            queue.running += 1;
            return Some((id, job));
        }
    }
    None
}

impl Drop for QueueHandle {
    fn drop(&mut self) {
        let queue = self.shared.state.lock().queues.remove(&self.id);
        // Outside of the lock: a job may own the last handle of another queue.
        drop(queue);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;
    use std::time::Duration;

    use levada_harness::Wait;

    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    #[test]
    fn a_job_does_not_wait_behind_the_one_that_the_only_idle_thread_was_notified_for() {
        for _ in 0..50 {
            let pool = Pool::new(ModuleWork::Read);
            let (one, other) = (pool.add_queue(), pool.add_queue());
            one.run(Box::new(|| ())).expect("the queue has space");
            Wait::busy().block_until("a thread is idle", || pool.shared.state.lock().idle != 0);
            // The first job lasts until the second has run.
            let (sender, receiver) = channel();
            let (done, is_done) = channel();
            one.run(Box::new(move || done.send(receiver.recv_timeout(LONG)).expect("the test receives")))
                .expect("the queue has space");
            other.run(Box::new(move || sender.send(()).expect("the first job receives"))).expect("the queue has space");
            assert_eq!(is_done.recv().expect("it runs"), Ok(()));
            pool.stop();
        }
    }

    #[test]
    fn a_module_that_meets_its_deadline_again_may_use_several_threads_again() {
        let pool = Pool::new(ModuleWork::Read);
        let queue = pool.add_queue();
        queue.report_deadline(false);
        let (sender, receiver) = channel();
        let (done, is_done) = channel();
        queue
            .run(Box::new(move || done.send(receiver.recv_timeout(LONG)).expect("the test receives")))
            .expect("the queue has space");
        queue.run(Box::new(move || sender.send(()).expect("the first job receives"))).expect("the queue has space");
        Wait::busy().block_until("one job runs and one waits", || pool.usage() == (1, 1));
        queue.report_deadline(true);
        assert_eq!(is_done.recv().expect("it runs"), Ok(()), "the second runs beside the first");
        pool.stop();
    }

    #[test]
    fn work_of_one_kind_does_not_wait_for_other_kinds_however_many_modules_are_busy() {
        let pools = ThreadPools::new();
        let threads_max = pools.0[0].shared.threads_max;
        for busy in KINDS {
            let gate = Arc::new(Mutex::new(()));
            let closed = gate.lock();
            let slow: Vec<_> = (0..threads_max).map(|_| pools.add_queues()).collect();
            for queues in &slow {
                let gate = Arc::clone(&gate);
                queues.run(busy, Box::new(move || drop(gate.lock()))).expect("the queue has space");
            }
            Wait::busy().block_until("all threads are busy", || pools.usage().0 == threads_max);
            for other in KINDS.into_iter().filter(|work| *work != busy) {
                let (done, is_done) = channel();
                let queues = pools.add_queues();
                queues
                    .run(other, Box::new(move || done.send(()).expect("the test receives")))
                    .expect("the queue has space");
                assert_eq!(is_done.recv_timeout(LONG), Ok(()), "{other:?} beside {busy:?}");
            }
            drop(closed);
            Wait::busy().block_until("no thread is busy", || pools.usage().0 == 0);
        }
        pools.stop();
    }
}
