//! What the task of a live query and its viewers have in common: the present version of the result. Equal requests
//! share one run.
//!
//! The task never waits for a viewer, so a slow viewer skips versions. Not here: the task (`live`), and a viewer's
//! lines (`lines`).

mod version;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use levada_model::{Principal, Timestamp};
use levada_threads::TaskUsage;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::error::QueryCause;
use crate::key_index::KeyHash;
use crate::prepared::PreparedQuery;
use crate::run::{wait_for, wait_until};
pub(crate) use version::{Change, Changes, Rows, RowsWriter, Version};

/// The live runs of a node, by the hashes of their requests.
#[derive(Default)]
pub(crate) struct LiveRuns(Mutex<HashMap<KeyHash, Arc<LiveRun>>>);

/// One live query, with its viewers.
pub(crate) struct LiveRun {
    hash: KeyHash,
    /// The first viewer.
    pub(crate) principal: Principal,
    pub(crate) since: Timestamp,
    pub(crate) usage: Arc<TaskUsage>,
    state: Mutex<State>,
    for_viewers: Notify,
    for_task: Notify,
}

/// A viewer in a live run. Dropping it leaves the run.
pub(crate) struct LiveMember {
    pub(crate) run: Arc<LiveRun>,
    first: Arrival,
    /// The viewer's last sync, or else the same as `first`.
    last: Arrival,
}

/// Numbers the new viewers and the syncs of a run. Each needs a version with all earlier writes.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Arrival(u64);

/// What a run has done so far.
#[derive(Clone, Copy, Default)]
pub(crate) struct LiveCounts {
    pub(crate) computations: u64,
    pub(crate) versions: u64,
    pub(crate) read: u64,
    pub(crate) memory_bytes: usize,
    /// Whether the last computation has left its groups to the next one.
    pub(crate) has_groups: bool,
    /// The run's part of the CPU time of the runs that it shares with other members.
    pub(crate) outer_time: Duration,
}

/// The present version of a run.
#[derive(Clone)]
pub(crate) struct Present {
    pub(crate) version: Arc<Version>,
    /// The last time at which the query gave this version.
    pub(crate) as_of: Timestamp,
}

struct State {
    /// The work counts for the first one.
    viewers: BTreeMap<Arrival, Principal>,
    arrived: Arrival,
    /// The present version has all that was stored at the arrivals up to this one.
    admitted: Arrival,
    has_had_several_subjects: bool,
    /// The plan of the present version.
    prepared: Arc<PreparedQuery>,
    present: Option<Present>,
    /// The time since which the next version is due.
    due_since: Option<Instant>,
    /// The run whose versions this one passes on.
    outer: Option<Arc<LiveRun>>,
    counts: LiveCounts,
    /// The counts and the CPU time that members have added to their own.
    charged: (LiveCounts, Duration),
    failure: Option<QueryCause>,
}

impl LiveRuns {
    /// Adds a viewer to the run of a request. If that run is [new](LiveMember::is_first), the caller must start its
    /// task or end it.
    pub(crate) fn join(
        &self,
        hash: KeyHash,
        who: &Principal,
        prepared: &Arc<PreparedQuery>,
        now: Timestamp,
    ) -> LiveMember {
        let mut runs = self.0.lock();
        let run = runs.entry(hash).or_insert_with(|| Arc::new(LiveRun::new(hash, who, prepared, now)));
        let mut state = run.state.lock();
        let arrival = state.arrive();
        if state.viewers.is_empty() {
            run.usage.attribute_to(who);
        }
        state.viewers.insert(arrival, who.clone());
        state.has_had_several_subjects |= who.subject() != run.principal.subject();
        drop(state);
        run.for_task.notify_waiters();
        LiveMember { run: run.clone(), first: arrival, last: arrival }
    }

    /// Returns when the last viewer has left the run, which then takes no new one.
    pub(crate) async fn until_unwanted(&self, run: &LiveRun) {
        wait_for(&run.for_task, || {
            let mut runs = self.0.lock();
            if run.state.lock().viewers.is_empty() { runs.remove(&run.hash) } else { None }
        })
        .await;
    }

    /// Ends a run with an error for all its viewers.
    pub(crate) fn fail(&self, run: &LiveRun, cause: QueryCause) {
        self.0.lock().remove(&run.hash);
        run.state.lock().failure = Some(cause);
        run.for_viewers.notify_waiters();
    }

    /// Returns all runs, in no particular order.
    pub(crate) fn to_vec(&self) -> Vec<Arc<LiveRun>> {
        self.0.lock().values().cloned().collect()
    }
}

/// The methods for the run's task.
impl LiveRun {
    fn new(hash: KeyHash, who: &Principal, prepared: &Arc<PreparedQuery>, since: Timestamp) -> Self {
        let state = State {
            viewers: BTreeMap::new(),
            arrived: Arrival::default(),
            admitted: Arrival::default(),
            has_had_several_subjects: false,
            prepared: prepared.clone(),
            present: None,
            due_since: None,
            outer: None,
            counts: LiveCounts::default(),
            charged: Default::default(),
            failure: None,
        };
        Self {
            hash,
            principal: who.clone(),
            since,
            usage: TaskUsage::new(who),
            state: Mutex::new(state),
            for_viewers: Notify::new(),
            for_task: Notify::new(),
        }
    }

    /// The last arrival, if any waits for its version.
    pub(crate) fn arrived(&self) -> Option<Arrival> {
        let state = self.state.lock();
        (state.arrived > state.admitted).then_some(state.arrived)
    }

    pub(crate) async fn until_arrival(&self) {
        wait_for(&self.for_task, || self.arrived()).await;
    }

    /// Notes that the present version is old, until the next [`publish`](Self::publish).
    pub(crate) fn note_due(&self) {
        self.state.lock().due_since.get_or_insert_with(Instant::now);
    }

    /// Sets the present version, which may be the same as before. The arrivals up to `arrived` get it too.
    pub(crate) fn publish(
        &self,
        present: Present,
        prepared: &Arc<PreparedQuery>,
        arrived: Option<Arrival>,
        counts: LiveCounts,
    ) {
        let mut state = self.state.lock();
        let is_news = arrived.is_some() || counts.versions != state.counts.versions;
        state.admitted = arrived.unwrap_or(state.admitted);
        state.present = Some(present);
        state.prepared = prepared.clone();
        state.due_since = None;
        state.counts = counts;
        drop(state);
        if is_news {
            self.for_viewers.notify_waiters();
        }
    }

    /// Follows an outer run. From now on, the present version is at least as old as that of the outer run.
    pub(crate) fn follow(&self, outer: Option<Arc<LiveRun>>) {
        self.state.lock().outer = outer;
    }

    /// Whether a viewer has joined whose ticket has another subject than that of the first one.
    pub(crate) fn has_had_several_subjects(&self) -> bool {
        self.state.lock().has_had_several_subjects
    }
}

/// The methods for all other callers.
impl LiveRun {
    pub(crate) fn prepared(&self) -> Arc<PreparedQuery> {
        self.state.lock().prepared.clone()
    }

    pub(crate) fn counts(&self) -> LiveCounts {
        self.state.lock().counts
    }

    pub(crate) fn viewer_count(&self) -> usize {
        self.state.lock().viewers.len()
    }

    /// The first viewers.
    pub(crate) fn viewers(&self, count: usize) -> Vec<Principal> {
        self.state.lock().viewers.values().take(count).cloned().collect()
    }

    /// Returns how long the next version has been due.
    pub(crate) fn age(&self) -> Duration {
        let state = self.state.lock();
        let own = state.due_since.map(|since| since.elapsed());
        own.max(state.outer.as_ref().map(|outer| outer.age())).unwrap_or_default()
    }

    /// Returns when the run has failed.
    pub(crate) async fn failure(&self) -> QueryCause {
        wait_for(&self.for_viewers, || self.state.lock().failure()).await
    }
}

impl LiveMember {
    pub(crate) fn is_first(&self) -> bool {
        self.first == Arrival(1)
    }

    pub(crate) fn arrival(&self) -> Arrival {
        self.last
    }

    /// Requires the viewer's next version to have all that is stored now.
    pub(crate) fn sync(&mut self) {
        self.last = self.run.state.lock().arrive();
        self.run.for_task.notify_waiters();
    }

    /// Returns when the run has failed, or has another version than `known`.
    pub(crate) async fn until_news(&self, known: Option<&Version>) {
        wait_until(&self.run.for_viewers, || {
            let state = self.run.state.lock();
            state.failure.is_some() || known.is_none_or(|known| known.number != state.counts.versions)
        })
        .await;
    }

    /// Adds the work of the run that no other member has added yet, and this member's part of the memory.
    pub(crate) fn charge(&self, counts: &mut LiveCounts) {
        let time = self.run.usage.time();
        let mut state = self.run.state.lock();
        let of_run = state.counts;
        let (charged, charged_time) = state.charged;
        state.charged = (of_run, time.max(charged_time));
        counts.computations += of_run.computations - charged.computations;
        counts.read += of_run.read - charged.read;
        counts.outer_time += time.saturating_sub(charged_time);
        counts.memory_bytes += of_run.memory_bytes / state.viewers.len();
        counts.has_groups = of_run.has_groups;
    }

    /// Waits until the present version is another one than `known`, and has all that was stored at the last arrival.
    pub(crate) async fn next_version(&self, known: Option<&Version>) -> Result<Present, QueryCause> {
        wait_for(&self.run.for_viewers, || {
            let mut state = self.run.state.lock();
            if let Some(cause) = state.failure() {
                return Some(Err(cause));
            }
            let present = state.present.as_ref()?;
            let is_new = known.is_none_or(|known| known.number != present.version.number);
            (is_new && state.admitted >= self.last).then(|| Ok(present.clone()))
        })
        .await
    }
}

impl Drop for LiveMember {
    fn drop(&mut self) {
        let mut state = self.run.state.lock();
        state.viewers.remove(&self.first);
        match state.viewers.values().next() {
            Some(first) => self.run.usage.attribute_to(first),
            None => self.run.for_task.notify_waiters(),
        }
    }
}

impl State {
    fn arrive(&mut self) -> Arrival {
        self.arrived.0 += 1;
        self.arrived
    }

    /// The error of the run, for one viewer.
    fn failure(&mut self) -> Option<QueryCause> {
        let copy = self.failure.as_ref()?.repeated();
        self.failure.replace(copy)
    }
}
