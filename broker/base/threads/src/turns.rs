//! The one way to run heavy work: for a principal, in turns with the work of others, and only while its caller waits.
//!
//! Work first waits for a place, which is a thread and the memory that the work needs. Each principal has a place of its own, so the
//! queue of another principal never delays it. Then the work waits for a turn, which is a core. It offers its turn to others at its
//! [steps](levada_model::give_way), and it ends there if its caller is gone.
//!
//! A subject of tickets has one job at a time, so the subjects of a principal take turns for its places.
//!
//! The places of modules are the threads of their host, so their jobs [only take turns](Turns::run_here).
//!
//! Not here: which work is heavy (`cpu_work`), and the sums of the turns (`work_time`).

use std::cell::Cell;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::thread::available_parallelism;
use std::time::{Duration, Instant};

use levada_model::{Principal, TicketSubject, in_background, run_while};
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::Semaphore;

use crate::bill::WorkBill;
use crate::blocking::{AnyResult, downcast, run_blocking};
use crate::boxed;
use crate::own_place::OwnPlace;
use crate::simulation::is_simulated;
use crate::work_time::{WorkKind, count_work};

/// About how long a turn takes.
pub const TURN_TIME: Duration = Duration::from_millis(10);
/// After this time, other principals do not wait for a turn to end. Some steps cannot be divided, such as the call of a library.
const OVERDUE_TIME: Duration = Duration::from_millis(50);
/// Most principals that have their own place at the same time.
const OWN_PLACES_MAX: usize = 32;

thread_local! {
    /// How long the work on this thread has waited for turns.
    static WAITED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Some cores for one kind of work; clones are the same ones.
#[derive(Clone)]
pub struct Turns(Arc<Cores>);

struct Cores {
    kind: WorkKind,
    count: usize,
    own_places: Arc<Semaphore>,
    /// For the further work of all principals.
    shared_places: Arc<Semaphore>,
    accounts: Mutex<HashMap<Principal, Weak<Account>>>,
    /// The one place of each subject that has work.
    subjects: Mutex<HashMap<TicketSubject, Weak<Semaphore>>>,
    queue: Mutex<Queue>,
    /// The number of turns that have begun.
    round: AtomicU64,
}

/// A principal that has work.
struct Account {
    who: Principal,
    own_place: OwnPlace,
    /// The round of its last turn, or of its arrival.
    round: AtomicU64,
}

/// The work that has a place.
#[derive(Default)]
struct Queue {
    waiting: Vec<Arc<Job>>,
    /// With the start of its turn.
    running: Vec<(Arc<Job>, Instant)>,
}

struct Job {
    account: Arc<Account>,
    has_turn: Condvar,
}

/// A job on its thread. It leaves the queue when this is dropped.
struct QueuedJob {
    cores: Arc<Cores>,
    job: Arc<Job>,
    caller: Weak<()>,
    turn_began: Option<Instant>,
    bill: Option<Arc<WorkBill>>,
}

impl Turns {
    /// So many jobs run at the same time.
    #[must_use]
    pub fn new(kind: WorkKind, cores: usize) -> Self {
        let count = cores.max(1);
        // No thread can wait in a simulation, so there the shared places are the turns.
        let (own_places, shared_places) = if is_simulated() { (0, count) } else { (OWN_PLACES_MAX, count + 2) };
        Self(Arc::new(Cores {
            kind,
            count,
            own_places: Arc::new(Semaphore::new(own_places)),
            shared_places: Arc::new(Semaphore::new(shared_places)),
            accounts: Mutex::default(),
            subjects: Mutex::default(),
            queue: Mutex::default(),
            round: AtomicU64::new(0),
        }))
    }

    /// Runs work for a principal. If the future is dropped, the work ends at its next [step](levada_model::give_way).
    pub async fn run<T: Send + 'static>(&self, who: &Principal, work: impl FnOnce() -> T + Send + 'static) -> T {
        downcast(self.run_any(who, Box::new(|| Box::new(work()))).await)
    }

    /// Runs work for a principal on this thread, which is its place. Its first turn begins at once, so short work never waits. Blocks.
    pub fn run_here<T>(&self, who: &Principal, work: impl FnOnce() -> T) -> T {
        let caller = Arc::new(());
        let mut queued = self.job_of(self.0.account_of(who), &caller);
        queued.turn_began = Some(Instant::now());
        run_while(move || queued.may_continue(), work).expect("its caller waits")
    }

    #[boxed]
    async fn run_any(&self, who: &Principal, work: Box<dyn FnOnce() -> AnyResult + Send>) -> AnyResult {
        let bill = WorkBill::current();
        let payer = bill.as_ref().map_or_else(|| who.clone(), |bill| bill.payer_for(who));
        let place_of_subject = match payer.subject() {
            Some(subject) => Some(self.0.place_of(subject).acquire_owned().await),
            None => None,
        };
        let account = self.0.account_of(&payer);
        let kept = self.0.own_places.clone().acquire_owned();
        let shared = self.0.shared_places.clone().acquire_owned();
        let place = account.own_place.take_or(kept, shared).await;
        let caller = Arc::new(());
        let mut queued = self.job_of(account, &caller);
        queued.bill = bill;
        // Producers and consumers come before queries.
        let is_background = self.0.kind == WorkKind::Query;
        let done = run_blocking(move || {
            // Held until the work has ended, even if its caller is gone.
            let _places = (place, place_of_subject);
            if !queued.may_continue() {
                return None;
            }
            run_while(move || queued.may_continue(), || if is_background { in_background(work) } else { work() })
        });
        done.await.expect("only the work of a dropped future ends early")
    }

    fn job_of(&self, account: Arc<Account>, caller: &Arc<()>) -> QueuedJob {
        let job = Arc::new(Job { account, has_turn: Condvar::new() });
        QueuedJob { cores: self.0.clone(), job, caller: Arc::downgrade(caller), turn_began: None, bill: None }
    }
}

impl Cores {
    fn place_of(&self, subject: &TicketSubject) -> Arc<Semaphore> {
        let mut subjects = self.subjects.lock();
        if let Some(place) = subjects.get(subject).and_then(Weak::upgrade) {
            return place;
        }
        if subjects.len() == subjects.capacity() {
            subjects.retain(|_, place| place.strong_count() > 0);
            // Otherwise each new subject could repeat this scan.
            let count = subjects.len();
            subjects.reserve(count);
        }
        let place = Arc::new(Semaphore::new(1));
        subjects.insert(subject.clone(), Arc::downgrade(&place));
        place
    }

    fn account_of(&self, who: &Principal) -> Arc<Account> {
        let mut accounts = self.accounts.lock();
        if let Some(account) = accounts.get(who).and_then(Weak::upgrade) {
            return account;
        }
        if accounts.len() == accounts.capacity() {
            accounts.retain(|_, account| account.strong_count() > 0);
        }
        let round = AtomicU64::new(self.round.load(Ordering::Relaxed));
        let account = Arc::new(Account { who: who.clone(), own_place: OwnPlace::default(), round });
        accounts.insert(who.clone(), Arc::downgrade(&account));
        account
    }

    /// Gives the free turns to waiting jobs: first to the principal with the fewest turns, then to the one that has waited longest.
    fn give_turns(&self, queue: &mut Queue) {
        let now = Instant::now();
        loop {
            let allowed = queue.waiting.iter().enumerate().filter_map(|(index, job)| {
                let (own, others) = self.turns_before(queue, &job.account, now);
                (own + others < self.count).then(|| (own, job.account.round.load(Ordering::Relaxed), index))
            });
            let Some((.., index)) = allowed.min() else { return };
            let job = queue.waiting.remove(index);
            job.account.round.store(self.round.fetch_add(1, Ordering::Relaxed) + 1, Ordering::Relaxed);
            job.has_turn.notify_one();
            queue.running.push((job, now));
        }
    }

    /// The running turns for which a principal waits: its own, and those of others.
    fn turns_before(&self, queue: &Queue, account: &Arc<Account>, now: Instant) -> (usize, usize) {
        let mut own = 0;
        let mut others = 0;
        for (job, began) in &queue.running {
            let is_overdue = now - *began >= OVERDUE_TIME;
            // A module offers its turn often. So its overdue job is blocked, perhaps by a paused job of the same principal.
            if is_overdue && self.kind == WorkKind::Module {
                continue;
            }
            if Arc::ptr_eq(&job.account, account) {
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
    /// Returns whether the caller still waits. If the job has no turn, or its turn is over, it first waits for the next one.
    fn may_continue(&mut self) -> bool {
        if !is_simulated() && self.turn_began.is_none_or(|began| began.elapsed() >= TURN_TIME) {
            self.count_turn();
            let paused = Instant::now();
            self.wait_for_turn(self.cores.queue.lock());
            WAITED.set(WAITED.get() + paused.elapsed());
            self.turn_began = Some(Instant::now());
        }
        self.caller.strong_count() > 0
    }

    fn wait_for_turn(&self, mut queue: MutexGuard<'_, Queue>) {
        queue.remove(&self.job);
        queue.waiting.push(self.job.clone());
        self.cores.give_turns(&mut queue);
        while !queue.is_running(&self.job) && self.caller.strong_count() > 0 {
            // No notification comes when a turn is overdue.
            if self.job.has_turn.wait_for(&mut queue, OVERDUE_TIME / 2).timed_out() {
                self.cores.give_turns(&mut queue);
            }
        }
    }

    fn count_turn(&mut self) {
        if let Some(began) = self.turn_began.take() {
            count_work(&self.job.account.who, self.cores.kind, began.elapsed());
            if let Some(bill) = &self.bill {
                bill.add(began.elapsed());
            }
        }
    }
}

impl Drop for QueuedJob {
    fn drop(&mut self) {
        self.count_turn();
        let mut queue = self.cores.queue.lock();
        queue.remove(&self.job);
        self.cores.give_turns(&mut queue);
    }
}

/// The time of this thread, which is stopped while its work waits for a turn. So the work of others makes no work look slow.
#[must_use]
pub fn work_clock() -> tokio::time::Instant {
    tokio::time::Instant::now() - WAITED.get()
}

/// The cores of the machine. A simulation must be the same on every machine, so it has two.
#[must_use]
pub fn core_count() -> usize {
    if is_simulated() { 2 } else { available_parallelism().map_or(2, usize::from) }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicBool;
    use std::sync::mpsc;

    use levada_model::{Login, RequestSource, give_way};
    use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
    use tokio::task::JoinSet;

    use super::*;
    use crate::work_times;

    /// Work that reports its start. Its end closes the channel.
    fn run_endless(callers: &mut JoinSet<()>, turns: &Turns, who: Principal, began: &UnboundedSender<()>) {
        let turns = turns.clone();
        let began = began.clone();
        let work = move || {
            began.send(()).expect("the test listens");
            loop {
                give_way();
            }
        };
        callers.spawn(async move { turns.run::<()>(&who, work).await });
    }

    #[tokio::test]
    async fn endless_work_of_several_principals_lets_another_pass_and_ends_with_its_callers() {
        let turns = Turns::new(WorkKind::Schema, 1);
        let (began, mut begun) = unbounded_channel();
        let mut callers = JoinSet::new();
        for name in ["a", "b", "c", "d"] {
            (0..20).for_each(|_| run_endless(&mut callers, &turns, Principal::named(name), &began));
        }
        for _ in 0..4 + 3 {
            begun.recv().await.expect("the own places and the shared ones are used");
        }
        turns.run(&Principal::named("small"), || ()).await;
        assert!(begun.is_empty(), "more work has begun than there are places");
        drop((callers, began));
        while begun.recv().await.is_some() {}
    }

    #[tokio::test]
    async fn endless_work_of_one_subject_lets_another_subject_of_the_same_principal_pass() {
        let turns = Turns::new(WorkKind::Schema, 1);
        let (began, mut begun) = unbounded_channel();
        let mut callers = JoinSet::new();
        let [greedy, modest] = ["greedy", "modest"].map(|subject| {
            Principal::new(
                "shop",
                Login { ticket_subject: Some(subject.into()), ..Login::default() },
                RequestSource::default(),
            )
        });
        (0..20).for_each(|_| run_endless(&mut callers, &turns, greedy.clone(), &began));
        begun.recv().await.expect("its first job begins");
        turns.run(&modest, || ()).await;
        assert!(begun.is_empty(), "a subject has two jobs at a time");
    }

    #[tokio::test]
    async fn a_step_that_never_ends_stops_only_the_work_of_its_principal() {
        let turns = Turns::new(WorkKind::Large, 1);
        let (began, mut begun) = unbounded_channel();
        let (release, released) = mpsc::channel::<()>();
        let mut callers = JoinSet::new();
        let own = turns.clone();
        let reports = began.clone();
        let stuck = move || {
            reports.send(()).expect("the test listens");
            released.recv().expect_err("the test drops the sender");
        };
        callers.spawn(async move { own.run(&Principal::named("stuck"), stuck).await });
        begun.recv().await.expect("it begins");
        run_endless(&mut callers, &turns, Principal::named("stuck"), &began);
        turns.run(&Principal::named("other"), || ()).await;
        assert!(begun.is_empty(), "one principal has two turns on one core");

        drop(release);
        begun.recv().await.expect("its next work begins");
        callers.join_next().await.expect("the first caller").expect("it has its result");
        let counted = work_times().into_iter().find(|time| time.principal == "stuck").expect("it has worked");
        assert!(counted.kind == WorkKind::Large && counted.time >= OVERDUE_TIME, "{counted:?}");
    }

    #[test]
    fn work_on_its_own_thread_begins_at_once_then_takes_turns_and_is_counted() {
        let turns = Turns::new(WorkKind::Module, 1);
        let who = Principal::named("here");
        let has_waited = AtomicBool::new(false);
        std::thread::scope(|scope| {
            for _ in 0..2 {
                scope.spawn(|| {
                    turns.run_here(&who, || {
                        assert_eq!(WAITED.get(), Duration::ZERO);
                        while !has_waited.load(Ordering::Relaxed) {
                            give_way();
                            has_waited.fetch_or(!turns.0.queue.lock().waiting.is_empty(), Ordering::Relaxed);
                        }
                    });
                });
            }
        });
        let counted = work_times().into_iter().find(|time| time.principal == "here").expect("it has worked");
        assert!(counted.kind == WorkKind::Module && counted.time >= 2 * TURN_TIME, "{counted:?}");
    }
}
