//! The log threads: they write and sync for all partitions of a directory. Topics are served round robin.
//!
//! A sync waits for the device and not for a core, so there are more threads than cores
//! (`broker/docs/internals/design/log.md#one-writer-for-each-partition`).
//! Small appends are stored in rounds, which share a sync; those that arrive during one form the next.
//! In a [simulation](levada_threads::Simulation) no thread runs: each job has a task, and a caller that waits for a job
//! runs it itself.

mod fair_queue;

use std::collections::VecDeque;
use std::ops::Range;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use levada_log::{Journal, WriteBack};
use levada_model::{TopicId, Vital};
use levada_threads::is_simulated;
use parking_lot::{Condvar, Mutex};
use tokio::time;

use crate::hang::HangChecks;
use crate::partition::{ReceivedReply, store_round};
use crate::{LogDirectory, Partition};
use fair_queue::FairQueue;

const LOG_THREADS: usize = 16;
/// The maximum number of threads with jobs that no append waits for. These can take seconds, and the other threads stay
/// free for appends.
const BACKGROUND_THREADS_MAX: usize = LOG_THREADS / 2;
/// The limit of jobs in a round. It bounds how long the first one waits, and how far the journal exceeds its size.
const ROUND_JOBS_MAX: usize = 128;
/// The limit of concurrent rounds that have one job and sync its segment. Two clients thus do not wait for each other.
const LONE_ROUNDS_MAX: usize = 2;
/// Longest wait of a round for [the next append](crate::NewAppend::waits_for_next).
const ROUND_WAIT_MAX: Duration = Duration::from_millis(5);
/// What each announced append adds to that wait: about the CPU time of a commit, because all tasks take turns.
const WAIT_PER_APPEND: Duration = Duration::from_micros(250);
/// The limit of that wait with all its extensions. It is long enough for some hundred tasks to reach their commits on
/// two cores.
const EXTENDED_WAIT_MAX: Duration = Duration::from_millis(250);

/// What a log thread does for a partition.
pub(crate) enum Job {
    /// Stores the appends in its queue.
    Append,
    /// Lets the disk begin to write unsynced bytes.
    WriteBack(WriteBack),
    /// Settles the partition's rolls, and moves its recovery point.
    Settle,
    /// Stores what the partition's leader has sent.
    StoreReply(Box<ReceivedReply>),
}

/// Partitions that wait for a log thread, each at most once for each job but a write-back.
pub(crate) struct RunQueue {
    /// How long a job waits before it runs.
    linger: Duration,
    state: Mutex<State>,
    /// Signalled when a job is scheduled.
    scheduled: Condvar,
}

#[derive(Default)]
struct State {
    /// Jobs with the end of their linger, in order, and whether they are for a round.
    lingering: VecDeque<(Instant, Arc<Partition>, Job, bool)>,
    /// Jobs that wait only for a thread. One request can schedule thousands, and other topics must not wait for them
    /// all.
    ready: FairQueue<TopicId, (Arc<Partition>, Job)>,
    /// Jobs that wait for the next round.
    small: FairQueue<TopicId, (Arc<Partition>, Job)>,
    /// Jobs that no append waits for.
    background: FairQueue<TopicId, (Arc<Partition>, Job)>,
    background_threads: usize,
    /// The start and the end of the wait, if all jobs of the next round wait for a further append.
    round_wait: Option<Range<Instant>>,
    lone_rounds: usize,
    /// Whether a round runs that syncs the journal.
    has_shared_round: bool,
    /// Jobs wait no longer than for a thread.
    skips_linger: bool,
    /// The threads end when no job is left.
    is_stopping: bool,
}

/// What a log thread does next.
enum NextRun {
    Alone(Arc<Partition>, Job),
    Round { jobs: Vec<(Arc<Partition>, Job)>, is_shared: bool },
}

/// The running log threads. They end when this is dropped, after all scheduled jobs.
pub struct LogThreads {
    directory: Arc<LogDirectory>,
    threads: Vec<JoinHandle<()>>,
    /// The checks for hanging calls. A simulation has none, because no call can wait there.
    _hang_checks: Option<HangChecks>,
}

impl Job {
    fn is_background(&self) -> bool {
        matches!(self, Self::WriteBack(_) | Self::Settle)
    }
}

impl State {
    /// Makes the first lingering job ready, if its linger ends at a time that `is_due`. Returns whether it did.
    fn end_linger(&mut self, is_due: impl Fn(Instant) -> bool) -> bool {
        let due = self.lingering.pop_front_if(|(at, ..)| is_due(*at));
        due.map(|(_, partition, job, is_for_round)| self.add(partition, job, is_for_round)).is_some()
    }

    fn add(&mut self, partition: Arc<Partition>, job: Job, is_for_round: bool) {
        let queue = if is_for_round {
            &mut self.small
        } else if job.is_background() {
            &mut self.background
        } else {
            &mut self.ready
        };
        queue.push(partition.key().0, (partition, job));
    }

    fn is_round_due(&self) -> bool {
        !self.small.is_empty()
            && self.round_wait.is_none()
            && !self.has_shared_round
            && self.lone_rounds < LONE_ROUNDS_MAX
    }

    fn is_background_due(&self) -> bool {
        !self.background.is_empty() && self.background_threads < BACKGROUND_THREADS_MAX
    }

    /// Whether one more thread has something to do, or a linger to wait for.
    fn needs_thread(&self) -> bool {
        self.is_round_due() || self.is_background_due() || !self.ready.is_empty() || self.next_time().is_some()
    }

    /// When the next linger or the wait of the round ends.
    fn next_time(&self) -> Option<Instant> {
        self.lingering
            .front()
            .map(|(at, ..)| *at)
            .into_iter()
            .chain(self.round_wait.as_ref().map(|wait| wait.end))
            .min()
    }

    fn take_next_run(&mut self) -> Option<NextRun> {
        if !self.is_round_due() {
            let is_background = self.is_background_due();
            self.background_threads += usize::from(is_background);
            let queue = if is_background { &mut self.background } else { &mut self.ready };
            return queue.pop().map(|(partition, job)| NextRun::Alone(partition, job));
        }
        let jobs: Vec<_> = std::iter::from_fn(|| self.small.pop()).take(ROUND_JOBS_MAX).collect();
        let is_shared = jobs.len() > 1 || jobs[0].0.is_dirty();
        self.has_shared_round = is_shared;
        self.lone_rounds += usize::from(!is_shared);
        Some(NextRun::Round { jobs, is_shared })
    }
}

impl RunQueue {
    pub(crate) fn new(linger: Duration) -> Self {
        Self { linger, state: Mutex::default(), scheduled: Condvar::new() }
    }

    /// Whether jobs wait before they run, so that more appends are written at once.
    pub(crate) fn lingers(&self) -> bool {
        !self.linger.is_zero()
    }

    /// Schedules a job. The caller has set the partition's mark that this job is scheduled.
    pub(crate) fn schedule(&self, partition: Arc<Partition>, job: Job) {
        if self.push(partition, job) {
            self.scheduled.notify_one();
        }
    }

    /// Schedules a job that a round has returned, for a thread of its own.
    pub(crate) fn schedule_alone(&self, partition: Arc<Partition>, job: Job) {
        self.push_as(partition, job, Duration::ZERO, false);
        self.scheduled.notify_one();
    }

    /// Lets the next round begin, without a wait for further appends.
    pub(crate) fn end_round_wait(&self, partition: &Partition) {
        if self.state.lock().round_wait.take().is_some() {
            simulate_thread(partition, Duration::ZERO);
            self.scheduled.notify_one();
        }
    }

    /// Restarts the wait of the next round, if it waits, for this number of further appends.
    pub(crate) fn extend_round_wait(&self, appends: u32) {
        if let Some(wait) = &mut self.state.lock().round_wait {
            wait.end =
                (Instant::now() + ROUND_WAIT_MAX + WAIT_PER_APPEND * appends).min(wait.start + EXTENDED_WAIT_MAX);
        }
    }

    /// Like [`schedule`](Self::schedule), but wakes no thread. Returns whether one is needed.
    pub(crate) fn push(&self, partition: Arc<Partition>, job: Job) -> bool {
        let linger = match job {
            Job::Append => self.linger.max(partition.take_pause()),
            // The leader has lingered already, and no more batches come until these are stored.
            Job::StoreReply(_) => partition.take_pause(),
            Job::WriteBack(_) | Job::Settle => Duration::ZERO,
        };
        let is_for_round = partition.is_for_round(&job);
        self.push_as(partition, job, linger, is_for_round)
    }

    fn push_as(&self, partition: Arc<Partition>, job: Job, linger: Duration, is_for_round: bool) -> bool {
        let waits_for_next = is_for_round && linger.is_zero() && partition.waits_for_next(&job);
        simulate_thread(&partition, if waits_for_next { ROUND_WAIT_MAX } else { linger });
        let mut state = self.state.lock();
        if !waits_for_next {
            state.round_wait = None;
        } else if state.small.is_empty() {
            let now = Instant::now();
            state.round_wait = Some(now..now + ROUND_WAIT_MAX);
        }
        if linger.is_zero() {
            state.add(partition, job, is_for_round);
        } else {
            let at = Instant::now() + linger;
            let index = state.lingering.partition_point(|(other, ..)| *other <= at);
            state.lingering.insert(index, (at, partition, job, is_for_round));
        }
        state.needs_thread()
    }

    /// Runs the next job now. Returns false if none is scheduled.
    pub(crate) fn run_now(&self) -> bool {
        let mut state = self.state.lock();
        state.round_wait = None;
        if state.ready.is_empty() && state.small.is_empty() && state.background.is_empty() {
            state.end_linger(|_| true);
        }
        let Some(next_run) = state.take_next_run() else { return false };
        drop(state);
        self.run(next_run);
        true
    }

    fn run(&self, next_run: NextRun) {
        match next_run {
            NextRun::Alone(partition, job) => self.run_alone(partition, job),
            NextRun::Round { jobs, is_shared } => self.run_round(jobs, is_shared),
        }
    }

    fn run_round(&self, jobs: Vec<(Arc<Partition>, Job)>, is_shared: bool) {
        let directory = jobs[0].0.directory().clone();
        // As in `run_alone`.
        drop(panic::catch_unwind(AssertUnwindSafe(|| store_round(&directory, jobs, is_shared))));
        if !is_shared {
            self.state.lock().lone_rounds -= 1;
            return;
        }
        self.state.lock().has_shared_round = false;
        if directory.journal().is_some_and(|journal| !journal.is_ready()) {
            // Meanwhile the other threads store all appends, each with its own sync.
            self.scheduled.notify_one();
            directory.empty_journal(Journal::empty_if_full);
        }
    }

    fn run_alone(&self, partition: Arc<Partition>, job: Job) {
        let is_background = job.is_background();
        // After a panic, which is a bug, the partition has fenced the directory. The other partitions still need this
        // thread.
        let has_more = panic::catch_unwind(AssertUnwindSafe(|| {
            match job {
                Job::Append => return partition.store_group(),
                Job::WriteBack(write_back) => write_back.start(),
                Job::Settle => partition.settle(),
                Job::StoreReply(received) => partition.store_received(*received),
            }
            false
        }));
        if is_background {
            self.state.lock().background_threads -= 1;
        }
        if has_more.unwrap_or(false) {
            // No thread is woken for it: this one takes the next job at once.
            self.push(partition, Job::Append);
        }
    }

    /// Waits for the next job, and for the end of its linger. Returns none when the thread must end.
    fn next(&self) -> Option<NextRun> {
        let mut state = self.state.lock();
        loop {
            let skips_linger = state.skips_linger;
            while state.end_linger(|at| skips_linger || at <= Instant::now()) {}
            state.round_wait.take_if(|wait| skips_linger || wait.end <= Instant::now());
            if let Some(next) = state.take_next_run() {
                // This thread was woken for the job. Another one must wait for the next job meanwhile.
                if state.needs_thread() {
                    self.scheduled.notify_one();
                }
                return Some(next);
            }
            match state.next_time() {
                Some(at) => _ = self.scheduled.wait_until(&mut state, at),
                None if state.is_stopping => return None,
                None => self.scheduled.wait(&mut state),
            }
        }
    }
}

/// In a simulation, runs one job after a wait, unless a caller that waited for it has done so.
fn simulate_thread(partition: &Partition, wait: Duration) {
    if is_simulated() {
        let directory = partition.directory().clone();
        tokio::spawn(async move {
            if !wait.is_zero() {
                time::sleep_until(time::Instant::now() + wait).await;
            }
            directory.run_queue().run_now();
        });
    }
}

impl LogThreads {
    pub(crate) fn start(directory: &Arc<LogDirectory>) -> Self {
        let count = if is_simulated() { 0 } else { LOG_THREADS };
        let threads = (0..count).map(|number| {
            let directory = directory.clone();
            let builder = thread::Builder::new().name(format!("log-{number}"));
            let thread = builder.spawn(move || {
                let _vital = Vital;
                let queue = directory.run_queue();
                while let Some(next_run) = queue.next() {
                    queue.run(next_run);
                }
            });
            thread.expect("the system allows a few threads")
        });
        let hang_checks = (!is_simulated()).then(|| directory.hangs().start());
        Self { directory: directory.clone(), threads: threads.collect(), _hang_checks: hang_checks }
    }

    /// Runs the scheduled jobs, and those to come, without linger.
    pub fn skip_linger(&self) {
        let queue = self.directory.run_queue();
        queue.state.lock().skips_linger = true;
        queue.scheduled.notify_all();
    }
}

impl Drop for LogThreads {
    fn drop(&mut self) {
        let queue = self.directory.run_queue();
        queue.state.lock().is_stopping = true;
        self.skip_linger();
        for thread in self.threads.drain(..) {
            drop(thread.join());
        }
        // Without threads, as in a simulation, jobs may be left.
        while queue.run_now() {}
    }
}
