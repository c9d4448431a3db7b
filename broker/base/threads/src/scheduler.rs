//! The one way to run heavy work: for a principal, in time slices between those of others, and only while its caller
//! waits.
//!
//! Work first waits for a permit, which stands for a thread and the memory that the work needs. Each principal has a
//! permit of its own, so the queue of another principal never delays it. Then the work waits for a time slice on a
//! core. It offers the core to others at its [cancellation points](levada_model::cancellation_point), and it ends there
//! if its caller is gone.
//!
//! A subject of tickets has one job at a time, so the subjects of a principal alternate in using its permits.
//!
//! Modules run on the threads of their host, so their jobs [need no permit](Scheduler::run_here).
//!
//! Not here: which work is heavy (`cpu_work`), and the sums of the time slices (`work_time`).

mod driving;

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::thread::available_parallelism;
use std::time::{Duration, Instant};

use levada_model::{Principal, TicketSubject, in_background, run_while};
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::Semaphore;

use crate::blocking::{AnyResult, downcast, run_blocking};
use crate::boxed;
use crate::own_permit::OwnPermit;
use crate::simulation::is_simulated;
use crate::task_usage::{TaskUsage, thread_cpu_time};
use crate::weak_map::WeakMap;
use crate::work_time::{WorkKind, count_work};

/// The approximate length of a time slice.
pub const TIME_SLICE: Duration = Duration::from_millis(10);
/// The time after which other principals stop waiting for a time slice to end. Some steps cannot be divided, such as a
/// call into a library.
const OVERDUE_TIME: Duration = Duration::from_millis(50);
/// The maximum number of principals that have their own permit at the same time.
const OWN_PERMITS_MAX: usize = 32;

thread_local! {
    /// How long the work on this thread has waited for time slices.
    static WAITED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// A set of cores for one kind of work. Clones share these cores.
#[derive(Clone)]
pub struct Scheduler(Arc<Cores>);

struct Cores {
    kind: WorkKind,
    count: usize,
    own_permits: Arc<Semaphore>,
    /// The permits that all principals share for work beyond their own permit.
    shared_permits: Arc<Semaphore>,
    principals: WeakMap<Principal, ActivePrincipal>,
    /// The one permit of each subject that has work.
    subjects: WeakMap<TicketSubject, Semaphore>,
    queue: Mutex<Queue>,
    /// The number of time slices that have begun.
    slices_begun: AtomicU64,
}

/// A principal that has work.
struct ActivePrincipal {
    who: Principal,
    own_permit: OwnPermit,
    /// The value of `slices_begun` at its last time slice, or at its arrival.
    last_served: AtomicU64,
}

/// The work that has a permit.
#[derive(Default)]
struct Queue {
    waiting: Vec<Arc<Job>>,
    /// The running jobs, each with the start of its time slice.
    running: Vec<(Arc<Job>, Instant)>,
}

struct Job {
    principal: Arc<ActivePrincipal>,
    has_slice: Condvar,
}

/// A job on its thread. It leaves the queue when this is dropped.
struct QueuedJob {
    cores: Arc<Cores>,
    job: Arc<Job>,
    caller: Weak<()>,
    slice_began: Option<Instant>,
}

impl Scheduler {
    /// Creates a scheduler that runs `cores` jobs at the same time.
    pub fn new(kind: WorkKind, cores: usize) -> Self {
        let count = cores.max(1);
        // No thread can wait in a simulation, so there the shared permits are the time slices.
        let (own_permits, shared_permits) = if is_simulated() { (0, count) } else { (OWN_PERMITS_MAX, count + 2) };
        Self(Arc::new(Cores {
            kind,
            count,
            own_permits: Arc::new(Semaphore::new(own_permits)),
            shared_permits: Arc::new(Semaphore::new(shared_permits)),
            principals: WeakMap::default(),
            subjects: WeakMap::default(),
            queue: Mutex::default(),
            slices_begun: AtomicU64::new(0),
        }))
    }

    /// Runs work for a principal. If the future is dropped, the work ends at its next [cancellation
    /// point](levada_model::cancellation_point).
    pub async fn run<T: Send + 'static>(&self, who: &Principal, work: impl FnOnce() -> T + Send + 'static) -> T {
        downcast(self.run_any(who, Box::new(|| Box::new(work()))).await)
    }

    /// Runs work for a principal on this thread, without a permit. Its first time slice begins at once, so short work
    /// never waits. Blocks.
    pub fn run_here<T>(&self, who: &Principal, work: impl FnOnce() -> T) -> T {
        let caller = Arc::new(());
        let mut queued = self.job_of(self.0.activate(who), &caller);
        queued.slice_began = Some(Instant::now());
        run_while(move || queued.may_continue(), work).expect("its caller waits")
    }

    #[boxed]
    async fn run_any(&self, who: &Principal, work: Box<dyn FnOnce() -> AnyResult + Send>) -> AnyResult {
        if self.is_driving() {
            driving::offer_permit().await;
            return work();
        }
        let usage = TaskUsage::current();
        let client = usage.as_ref().map_or_else(|| who.clone(), |usage| usage.client_for(who));
        let permit_of_subject = match client.subject() {
            Some(subject) => Some(self.0.permit_of(subject).acquire_owned().await),
            None => None,
        };
        let principal = self.0.activate(&client);
        let kept = self.0.own_permits.clone().acquire_owned();
        let shared = self.0.shared_permits.clone().acquire_owned();
        let permit = principal.own_permit.take_or(kept, shared).await;
        let caller = Arc::new(());
        let mut queued = self.job_of(principal, &caller);
        // Producers and consumers come before queries.
        let is_background = self.0.kind == WorkKind::Query;
        let done = run_blocking(move || {
            // Held until the work has ended, even if its caller is gone.
            let _permits = (permit, permit_of_subject);
            if !queued.may_continue() {
                return None;
            }
            let counted = usage.map(|usage| (usage, thread_cpu_time()));
            let result =
                run_while(move || queued.may_continue(), || if is_background { in_background(work) } else { work() });
            if let Some((usage, began)) = counted {
                usage.add_since(began);
            }
            result
        });
        done.await.expect("only the work of a dropped future ends early")
    }

    fn job_of(&self, principal: Arc<ActivePrincipal>, caller: &Arc<()>) -> QueuedJob {
        let job = Arc::new(Job { principal, has_slice: Condvar::new() });
        QueuedJob { cores: self.0.clone(), job, caller: Arc::downgrade(caller), slice_began: None }
    }
}

impl Cores {
    fn permit_of(&self, subject: &TicketSubject) -> Arc<Semaphore> {
        self.subjects.get_or_insert_with(subject.clone(), || Semaphore::new(1))
    }

    fn activate(&self, who: &Principal) -> Arc<ActivePrincipal> {
        self.principals.get_or_insert_with(who.clone(), || ActivePrincipal {
            who: who.clone(),
            own_permit: OwnPermit::default(),
            last_served: AtomicU64::new(self.slices_begun.load(Ordering::Relaxed)),
        })
    }

    /// Gives the free time slices to waiting jobs: first to the principal with the fewest time slices, then to the one
    /// that has waited longest.
    fn assign_slices(&self, queue: &mut Queue) {
        let now = Instant::now();
        loop {
            let allowed = queue.waiting.iter().enumerate().filter_map(|(index, job)| {
                let (own, others) = self.slices_before(queue, &job.principal, now);
                (own + others < self.count).then(|| (own, job.principal.last_served.load(Ordering::Relaxed), index))
            });
            let Some((.., index)) = allowed.min() else { return };
            let job = queue.waiting.remove(index);
            job.principal.last_served.store(self.slices_begun.fetch_add(1, Ordering::Relaxed) + 1, Ordering::Relaxed);
            job.has_slice.notify_one();
            queue.running.push((job, now));
        }
    }

    /// The running time slices for which a principal waits: its own, and those of others.
    fn slices_before(&self, queue: &Queue, principal: &Arc<ActivePrincipal>, now: Instant) -> (usize, usize) {
        let mut own = 0;
        let mut others = 0;
        for (job, began) in &queue.running {
            let is_overdue = now - *began >= OVERDUE_TIME;
            // A module offers its core often. So its overdue job is blocked, perhaps by a paused job of the same
            // principal.
            if is_overdue && self.kind == WorkKind::Module {
                continue;
            }
            if Arc::ptr_eq(&job.principal, principal) {
                own += 1;
            } else if !is_overdue {
                others += 1;
            }
        }
        (own, others)
    }
}

impl Queue {
    fn is_running(&self, job: &Arc<Job>) -> bool {
        self.running.iter().any(|(other, _)| Arc::ptr_eq(other, job))
    }

    fn remove(&mut self, job: &Arc<Job>) {
        self.waiting.retain(|other| !Arc::ptr_eq(other, job));
        self.running.retain(|(other, _)| !Arc::ptr_eq(other, job));
    }
}

impl QueuedJob {
    /// Returns whether the caller still waits. If the job has no time slice, or its time slice is over, it first waits
    /// for the next one.
    fn may_continue(&mut self) -> bool {
        if !is_simulated() && self.slice_began.is_none_or(|began| began.elapsed() >= TIME_SLICE) {
            self.count_slice();
            let paused = Instant::now();
            self.wait_for_slice(self.cores.queue.lock());
            WAITED.set(WAITED.get() + paused.elapsed());
            self.slice_began = Some(Instant::now());
        }
        self.caller.strong_count() > 0
    }

    fn wait_for_slice(&self, mut queue: MutexGuard<'_, Queue>) {
        queue.remove(&self.job);
        queue.waiting.push(self.job.clone());
        self.cores.assign_slices(&mut queue);
        while !queue.is_running(&self.job) && self.caller.strong_count() > 0 {
            // No notification comes when a time slice is overdue.
            if self.job.has_slice.wait_for(&mut queue, OVERDUE_TIME / 2).timed_out() {
                self.cores.assign_slices(&mut queue);
            }
        }
    }

    fn count_slice(&mut self) {
        if let Some(began) = self.slice_began.take() {
            count_work(&self.job.principal.who, self.cores.kind, began.elapsed());
        }
    }
}

impl Drop for QueuedJob {
    fn drop(&mut self) {
        self.count_slice();
        let mut queue = self.cores.queue.lock();
        queue.remove(&self.job);
        self.cores.assign_slices(&mut queue);
    }
}

/// The time of this thread, which is stopped while its work waits for a time slice. So the work of others makes no work
/// look slow.
pub fn work_clock() -> tokio::time::Instant {
    tokio::time::Instant::now() - WAITED.get()
}

/// The cores of the machine. A simulation must be the same on every machine, so it has two.
pub fn core_count() -> usize {
    if is_simulated() { 2 } else { available_parallelism().map_or(2, usize::from) }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;
    use std::sync::mpsc;

    use levada_model::{Login, RequestSource, cancellation_point};
    use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
    use tokio::task::JoinSet;

    use super::*;
    use crate::work_times;

    /// Work that reports its start. Its end closes the channel.
    fn run_endless(callers: &mut JoinSet<()>, scheduler: &Scheduler, who: Principal, began: &UnboundedSender<()>) {
        let scheduler = scheduler.clone();
        let began = began.clone();
        let work = move || {
            began.send(()).expect("the test listens");
            loop {
                cancellation_point();
            }
        };
        callers.spawn(async move { scheduler.run::<()>(&who, work).await });
    }

    #[tokio::test]
    async fn endless_work_of_several_principals_lets_another_pass_and_ends_with_its_callers() {
        let scheduler = Scheduler::new(WorkKind::Schema, 1);
        let (began, mut begun) = unbounded_channel();
        let mut callers = JoinSet::new();
        for name in ["a", "b", "c", "d"] {
            (0..20).for_each(|_| run_endless(&mut callers, &scheduler, Principal::named(name), &began));
        }
        for _ in 0..4 + 3 {
            begun.recv().await.expect("the own permits and the shared ones are used");
        }
        scheduler.run(&Principal::named("small"), || ()).await;
        assert!(begun.is_empty(), "more work has begun than there are permits");
        drop((callers, began));
        while begun.recv().await.is_some() {}
    }

    #[tokio::test]
    async fn endless_work_of_one_subject_lets_another_subject_of_the_same_principal_pass() {
        let scheduler = Scheduler::new(WorkKind::Schema, 1);
        let (began, mut begun) = unbounded_channel();
        let mut callers = JoinSet::new();
        let [greedy, modest] = ["greedy", "modest"].map(|subject| {
            Principal::new(
                "shop",
                Login { ticket_subject: Some(subject.into()), ..Login::default() },
                RequestSource::default(),
            )
        });
        (0..20).for_each(|_| run_endless(&mut callers, &scheduler, greedy.clone(), &began));
        begun.recv().await.expect("its first job begins");
        scheduler.run(&modest, || ()).await;
        assert!(begun.is_empty(), "a subject has two jobs at a time");
    }

    #[tokio::test]
    async fn a_step_that_never_ends_stops_only_the_work_of_its_principal() {
        let scheduler = Scheduler::new(WorkKind::Large, 1);
        let (began, mut begun) = unbounded_channel();
        let (release, released) = mpsc::channel::<()>();
        let mut callers = JoinSet::new();
        let own = scheduler.clone();
        let reports = began.clone();
        let stuck = move || {
            reports.send(()).expect("the test listens");
            released.recv().expect_err("the test drops the sender");
        };
        callers.spawn(async move { own.run(&Principal::named("stuck"), stuck).await });
        begun.recv().await.expect("it begins");
        run_endless(&mut callers, &scheduler, Principal::named("stuck"), &began);
        scheduler.run(&Principal::named("other"), || ()).await;
        assert!(begun.is_empty(), "one principal has two time slices on one core");

        drop(release);
        begun.recv().await.expect("its next work begins");
        callers.join_next().await.expect("the first caller").expect("it has its result");
        let counted = work_times().into_iter().find(|time| time.principal == "stuck").expect("it has worked");
        assert!(counted.kind == WorkKind::Large && counted.time >= OVERDUE_TIME, "{counted:?}");
    }

    #[test]
    fn work_on_its_own_thread_begins_at_once_then_runs_in_slices_and_is_counted() {
        let scheduler = Scheduler::new(WorkKind::Module, 1);
        let who = Principal::named("here");
        let has_waited = AtomicBool::new(false);
        std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| {
                    scheduler.run_here(&who, || {
                        assert_eq!(WAITED.get(), Duration::ZERO);
                        while !has_waited.load(Ordering::Relaxed) {
                            cancellation_point();
                            has_waited.fetch_or(!scheduler.0.queue.lock().waiting.is_empty(), Ordering::Relaxed);
                        }
                    });
                });
            }
        });
        let counted = work_times().into_iter().find(|time| time.principal == "here").expect("it has worked");
        assert!(counted.kind == WorkKind::Module && counted.time >= 2 * TIME_SLICE, "{counted:?}");
    }
}
