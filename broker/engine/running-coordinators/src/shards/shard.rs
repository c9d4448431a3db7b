//! One shard: a state machine of `levada_coordinator`, loaded from its partition's log. Every step is in the log before
//! its result is returned.
//!
//! A step runs under the shard's lock, and its entry is added to the partition's queue under the same lock, so the log
//! has the order of the states. Each batch expects the offset after the previous one: if one is not stored, none after
//! it is. In this case, and when a step panics, the machine is dropped and loaded again. A result is returned when
//! everything is durable that the machine knew when it created the result.
//!
//! Records that only follow from durable ones may be [deferred](Storing::Later): they are stored with the next entry,
//! or after a while, and no request waits for them.
//!
//! The file is long because it has all code that takes the shard's lock.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use levada_coordinator::{CoordinatorRecord, Now, TopicsView};
use levada_model::{Backoff, LeaderEpoch, Offset, Tick, Timestamp, Vital};
use levada_partition::{NewAppend, Partition, PartitionError};
use levada_threads::spawn_task;
use levada_topic_catalog::Catalog;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::ShardSet;
use super::context::{ShardContext, store_deferred_later};
use super::error::ShardError;
use super::kind::{Entry, Kind, StepParts};
use super::loading::{self, LoadError, Loading};
use super::waiting::{Progress, QueuedBatch, Receipt, Watches};

/// The waits before the second and further loads without a stored batch in between.
pub const RELOAD_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(5));
/// Deferred records that are larger together are stored at once.
const DEFERRED_BYTES_MAX: usize = 1 << 20;

pub struct Shard<K: Kind> {
    state: Mutex<State<K>>,
    /// Loads since a batch was stored, except the first.
    reloads: AtomicU32,
    watches: Arc<Watches<K::Watched>>,
}

impl<K: Kind> Default for Shard<K> {
    fn default() -> Self {
        Self { state: Mutex::default(), reloads: AtomicU32::new(0), watches: Arc::default() }
    }
}

enum State<K: Kind> {
    /// The log has the state. The batches of the previous machine must be stored or rejected before the next load.
    Unloaded {
        previous: Option<Arc<Progress>>,
    },
    Loading(Loading),
    Loaded(Box<LoadedShard<K>>),
}

impl<K: Kind> Default for State<K> {
    fn default() -> Self {
        Self::Unloaded { previous: None }
    }
}

impl<K: Kind> State<K> {
    /// Whether it is the machine of the load that has this progress.
    fn is_load(&self, progress: &Arc<Progress>) -> bool {
        matches!(self, Self::Loaded(loaded) if Arc::ptr_eq(&loaded.progress, progress))
    }

    /// Whether a step of a request may run; `None` if the machine is not loaded.
    fn accept_step(&mut self, set: &ShardSet<K>) -> Option<Result<(), ShardError>> {
        let Self::Loaded(loaded) = &*self else { return None };
        if let Some(refusal) = set.refusal() {
            return Some(Err(refusal));
        }
        if loaded.batches.is_closed() {
            // The runtime in which it was loaded has ended.
            self.unload();
            return None;
        }
        Some(if loaded.partition.has_room() { Ok(()) } else { Err(ShardError::Overloaded) })
    }

    /// Drops the machine, if it is loaded.
    fn unload(&mut self) {
        if let Self::Loaded(loaded) = &*self {
            *self = Self::Unloaded { previous: Some(loaded.progress.clone()) };
        }
    }
}

/// A shard that is loaded.
pub(super) struct LoadedShard<K: Kind> {
    pub(super) machine: K::Machine,
    partition: Arc<Partition>,
    /// The leader epoch of the load. Its batches are stored in no other.
    epoch: LeaderEpoch,
    /// The offset of its next batch.
    next_offset: Offset,
    pub(super) progress: Arc<Progress>,
    /// The channel to the task that waits for the results of the batches, in order.
    batches: mpsc::UnboundedSender<QueuedBatch>,
    /// The version of the topics at the last tick.
    topics_version: u64,
    /// Records that are stored before the next entry.
    deferred: Vec<CoordinatorRecord>,
    /// Whether a task will store them.
    has_timer: bool,
    pub(super) runtime: Handle,
}

/// The result of a step.
pub struct Stepped<T> {
    pub(crate) result: T,
    /// The receipt with which to wait until all that the machine knew is durable, except deferred records.
    pub(crate) receipt: Receipt,
    /// Whether the step stores something.
    pub(crate) has_entry: bool,
}

/// A step that keeps its result itself.
type AnyStep<'a, K> = dyn FnMut(&mut <K as Kind>::Machine, Now, &Catalog) -> StepParts<(), K> + 'a;

/// When the records of a step are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Storing {
    Now,
    /// The records are stored with the next entry, or after a while. The machine must get the same state after a load
    /// without them, from records that are durable already.
    Later,
}

impl<K: Kind> Shard<K> {
    /// The requests that wait for news.
    pub(super) fn watches(&self) -> &Arc<Watches<K::Watched>> {
        &self.watches
    }

    /// Begins to load the coordinator, unless that is in progress; none if it is loaded. The load continues if no
    /// request waits.
    ///
    /// The reason for a reload may last, and a load reads much. So there is a wait before each further load without a
    /// stored batch in between, also for all requests that come meanwhile.
    ///
    /// With `inline(never)`, other crates call the copy in this crate and do not compile their own.
    #[inline(never)]
    pub(super) fn begin_load(self: &Arc<Self>, set: &Arc<ShardSet<K>>, partition: &Arc<Partition>) -> Option<Loading> {
        self.unload_if_deposed();
        let mut state = self.state.lock();
        let (previous, is_reload) = match &mut *state {
            State::Loaded(_) => return None,
            State::Loading(loading) if !loading.has_failed() => return Some(loading.clone()),
            State::Loading(_) => (None, true),
            State::Unloaded { previous } => {
                let previous = previous.take();
                let is_reload = previous.is_some();
                (previous, is_reload)
            }
        };
        let wait = if is_reload {
            RELOAD_BACKOFF.wait_after(self.reloads.fetch_add(1, Ordering::Relaxed))
        } else {
            Duration::ZERO
        };
        let (result, loading) = loading::begin();
        *state = State::Loading(loading.clone());
        let load = Load { set: Arc::downgrade(set), shard: self.clone(), partition: Arc::downgrade(partition) };
        spawn_task(&Handle::current(), async move { result.send(load.run(previous, wait).await) });
        Some(loading)
    }

    /// How often the shard was loaded again since it last stored a batch.
    #[cfg(feature = "sim")]
    pub fn reloads(&self) -> u32 {
        self.reloads.load(Ordering::Relaxed)
    }

    /// Installs a machine that has replayed its log up to `end`.
    fn install(
        self: &Arc<Self>,
        set: &Arc<ShardSet<K>>,
        machine: K::Machine,
        partition: Arc<Partition>,
        epoch: LeaderEpoch,
        end: Offset,
    ) -> Result<(), LoadError> {
        let progress = Arc::new(Progress::new(end));
        let (batches, queued) = mpsc::unbounded_channel();
        let runtime = Handle::current();
        spawn_task(&runtime, follow(Arc::downgrade(set), Arc::downgrade(self), progress.clone(), queued));
        let mut loaded = Box::new(LoadedShard {
            machine,
            partition,
            epoch,
            next_offset: end,
            progress,
            batches,
            topics_version: 0,
            deferred: Vec::new(),
            has_timer: false,
            runtime,
        });
        let mut state = self.state.lock();
        if set.refusal().is_some() {
            // The state can be read. Records that would complete the load, after damage to the log, are not stored.
            drop(K::loaded(&mut loaded.machine, set.now()));
            *state = State::Loaded(loaded);
        } else {
            *state = State::Loaded(loaded);
            let begun = self.step(set, &mut state, Storing::Now, |machine, now, _| K::loaded(machine, now));
            begun.expect("it is loaded").map_err(LoadError::Append)?;
        }
        drop(state);
        self.watches.notify_all();
        set.due.notify_one();
        Ok(())
    }

    /// Drops the machine, if it is loaded. The log has its state.
    pub(super) fn unload(&self) {
        self.state.lock().unload();
        self.watches.notify_all();
    }

    /// Drops the machine if its epoch has ended. Another leader may have added to the log since.
    pub(super) fn unload_if_deposed(&self) {
        let mut state = self.state.lock();
        if let State::Loaded(loaded) = &*state
            && loaded.partition.leads_in() != Some(loaded.epoch)
        {
            tracing::debug!(coordinator = K::NAME, partition = %loaded.partition.index(), "a coordinator is deposed");
            state.unload();
            self.reloads.store(0, Ordering::Relaxed);
            self.watches.notify_all();
        }
    }

    /// Runs a step, if the coordinator is loaded. Removes `step` then.
    pub fn try_step<T>(
        self: &Arc<Self>,
        set: &Arc<ShardSet<K>>,
        step: &mut Option<impl FnOnce(&mut K::Machine, Now, &Catalog) -> K::Step<T>>,
    ) -> Option<Result<Stepped<T>, ShardError>> {
        let mut state = self.state.lock();
        if let Err(refusal) = state.accept_step(set)? {
            return Some(Err(refusal));
        }
        let step = step.take().expect("a step runs once");
        let stepped = self.step(set, &mut state, Storing::Now, step)?;
        Some(stepped.map_err(ShardError::from))
    }

    /// Reads the state, if it is loaded. The receipt is for everything that was read.
    pub(super) fn read_with_receipt<T>(&self, read: impl Fn(&K::Machine) -> T) -> Option<(T, Receipt)> {
        match &*self.state.lock() {
            State::Loaded(loaded) => Some((read(&loaded.machine), loaded.receipt())),
            State::Unloaded { .. } | State::Loading(_) => None,
        }
    }

    /// Reads the latest state, durable or not, if it is loaded.
    pub(super) fn read_loaded<T>(&self, read: impl FnOnce(&K::Machine) -> T) -> Option<T> {
        match &*self.state.lock() {
            State::Loaded(loaded) => Some(read(&loaded.machine)),
            State::Unloaded { .. } | State::Loading(_) => None,
        }
    }

    /// Runs the timers that have ended. Returns when the next one ends.
    pub fn tick(self: &Arc<Self>, set: &Arc<ShardSet<K>>) -> Option<Tick> {
        /// The wait until the partition's queue may have room.
        const RETRY_MS: u64 = 10;
        let mut state = self.state.lock();
        let State::Loaded(loaded) = &mut *state else { return None };
        if set.refusal().is_some() {
            return None;
        }
        let now = set.now();
        let topics_version = set.context.catalog.version();
        let is_due = K::next_due(&loaded.machine).is_some_and(|due| due <= now.tick);
        if is_due || (K::FOLLOWS_TOPICS && loaded.topics_version != topics_version) {
            if !loaded.partition.has_room() {
                return Some(Tick(now.tick.0 + RETRY_MS));
            }
            loaded.topics_version = topics_version;
            if let Err(error) = self.step(set, &mut state, Storing::Now, K::tick)? {
                tracing::warn!(coordinator = K::NAME, %error, "a tick was not stored; it is repeated after a load");
            }
        }
        match &*state {
            State::Loaded(loaded) => K::next_due(&loaded.machine),
            State::Unloaded { .. } | State::Loading(_) => None,
        }
    }

    /// Runs a step, and adds its entry to the partition's queue; none if the coordinator is not loaded. If a part of it
    /// fails or panics, the machine is dropped.
    fn step<T>(
        self: &Arc<Self>,
        set: &Arc<ShardSet<K>>,
        state: &mut State<K>,
        storing: Storing,
        step: impl FnOnce(&mut K::Machine, Now, &Catalog) -> K::Step<T>,
    ) -> Option<Result<Stepped<T>, PartitionError>> {
        let mut step = Some(step);
        let mut result = None;
        let stepped = self.run_step(set, state, storing, &mut |machine, now, catalog| {
            let step = step.take().expect("a step runs once");
            let StepParts { result: of_step, entry, producer, news, effects } = K::parts(step(machine, now, catalog));
            result = Some(of_step);
            StepParts { result: (), entry, producer, news, effects }
        });
        let stepped = stepped?;
        let result = result.expect("the step has run");
        Some(stepped.map(|Stepped { receipt, has_entry, .. }| Stepped { result, receipt, has_entry }))
    }

    /// The part of [`step`](Self::step) that is compiled once for all steps and all crates.
    #[inline(never)]
    fn run_step(
        self: &Arc<Self>,
        set: &Arc<ShardSet<K>>,
        state: &mut State<K>,
        storing: Storing,
        step: &mut AnyStep<'_, K>,
    ) -> Option<Result<Stepped<()>, PartitionError>> {
        let mut loaded = match std::mem::take(state) {
            State::Loaded(loaded) => loaded,
            other => {
                *state = other;
                return None;
            }
        };
        *state = State::Unloaded { previous: Some(loaded.progress.clone()) };
        let due_before = K::next_due(&loaded.machine);
        let now = set.now();
        let StepParts { result, entry, producer, news, effects } = step(&mut loaded.machine, now, &set.context.catalog);
        let has_entry = entry.is_some();
        let stored = match (entry, storing) {
            (None, _) => Ok(()),
            (Some(Entry::Records(records)), Storing::Later) => self.defer(set, &mut loaded, records, now),
            (Some(entry), _) => {
                let waits_for_next = match producer {
                    Some(producer) => set.context.expected_commits.end_step(producer, &loaded.partition),
                    None => false,
                };
                loaded.push(entry, waits_for_next, now.time.latest)
            }
        };
        if let Err(error) = stored {
            self.watches.notify_all();
            return Some(Err(error));
        }
        for watched in &news {
            self.watches.notify(watched);
        }
        K::start_effects(&ShardContext { set, shard: self, loaded: &loaded }, effects);
        let due = K::next_due(&loaded.machine);
        if due.is_some() && (due_before.is_none() || due < due_before) {
            set.due.notify_one();
        }
        let receipt = loaded.receipt();
        *state = State::Loaded(loaded);
        Some(Ok(Stepped { result, receipt, has_entry }))
    }

    /// Keeps records for the next entry. If they are large or wait for long, they get an entry of their own.
    fn defer(
        self: &Arc<Self>,
        set: &Arc<ShardSet<K>>,
        loaded: &mut LoadedShard<K>,
        records: Vec<CoordinatorRecord>,
        now: Now,
    ) -> Result<(), PartitionError> {
        loaded.deferred.extend(records);
        if loaded.deferred.iter().map(CoordinatorRecord::size_bytes).sum::<usize>() > DEFERRED_BYTES_MAX {
            return loaded.push(Entry::Records(Vec::new()), false, now.time.latest);
        }
        if !std::mem::replace(&mut loaded.has_timer, true) {
            let set = Arc::downgrade(set);
            let shard = Arc::downgrade(self);
            spawn_task(&loaded.runtime, store_deferred_later(set, shard, loaded.progress.clone()));
        }
        Ok(())
    }

    /// Stores the deferred records of the load that has this progress, if the partition's queue has room. Returns
    /// whether none are left.
    pub(super) fn store_deferred_of_load(self: &Arc<Self>, set: &Arc<ShardSet<K>>, progress: &Arc<Progress>) -> bool {
        let mut state = self.state.lock();
        if !state.is_load(progress) {
            return true;
        }
        let is_done = store_deferred(set, &mut state);
        if let State::Loaded(loaded) = &mut *state {
            loaded.has_timer = !is_done;
        }
        is_done
    }

    /// Stores deferred records, if the partition's queue has room.
    pub(super) fn store_deferred(&self, set: &Arc<ShardSet<K>>) {
        store_deferred(set, &mut self.state.lock());
    }

    /// Runs a step of the load that has this progress. The result is none if the partition's queue has no room. Returns
    /// none if the machine was unloaded.
    pub(super) fn step_of_load<T>(
        self: &Arc<Self>,
        set: &Arc<ShardSet<K>>,
        progress: &Arc<Progress>,
        storing: Storing,
        step: &mut Option<impl FnOnce(&mut K::Machine, Now, &Catalog) -> K::Step<T>>,
    ) -> Option<(Option<T>, Receipt)> {
        let mut state = self.state.lock();
        let State::Loaded(loaded) = &*state else { return None };
        if !Arc::ptr_eq(&loaded.progress, progress) || set.refusal().is_some() {
            return None;
        }
        if !loaded.partition.has_room() {
            return Some((None, loaded.receipt()));
        }
        let stepped = self.step(set, &mut state, storing, step.take()?);
        stepped?.ok().map(|Stepped { result, receipt, .. }| (Some(result), receipt))
    }
}

/// Stores deferred records, if the partition's queue has room. Returns whether none are left.
fn store_deferred<K: Kind>(set: &Arc<ShardSet<K>>, state: &mut State<K>) -> bool {
    let State::Loaded(loaded) = &mut *state else { return true };
    if loaded.deferred.is_empty() || set.refusal().is_some() {
        return true;
    }
    if !loaded.partition.has_room() {
        return false;
    }
    if let Err(error) = loaded.push(Entry::Records(Vec::new()), false, set.now().time.latest) {
        tracing::warn!(coordinator = K::NAME, %error, "deferred records were not stored; the coordinator is loaded again");
        state.unload();
    }
    true
}

/// Follows the batches of one load. Drops the machine when a batch was not stored, and loads all coordinators again
/// that are not loaded.
async fn follow<K: Kind>(
    set: Weak<ShardSet<K>>,
    shard: Weak<Shard<K>>,
    progress: Arc<Progress>,
    batches: mpsc::UnboundedReceiver<QueuedBatch>,
) {
    let _vital = Vital;
    let followed = progress.clone().follow(batches, |is_stored| {
        let Some(shard) = shard.upgrade() else { return };
        if is_stored {
            shard.reloads.store(0, Ordering::Relaxed);
            return;
        }
        let mut state = shard.state.lock();
        if state.is_load(&progress) {
            state.unload();
        }
    });
    followed.await;
    // The machine was dropped. Requests that wait for its news try again.
    if let Some(shard) = shard.upgrade() {
        shard.watches.notify_all();
    }
    if let Some(set) = set.upgrade()
        && set.refusal().is_none()
    {
        set.load_all();
    }
}

/// A load. While it waits, it keeps neither the coordinators nor the log alive.
struct Load<K: Kind> {
    set: Weak<ShardSet<K>>,
    shard: Arc<Shard<K>>,
    partition: Weak<Partition>,
}

impl<K: Kind> Load<K> {
    #[expect(clippy::disallowed_methods, reason = "the wait is a backoff")]
    async fn run(self, previous: Option<Arc<Progress>>, wait: Duration) -> Result<(), LoadError> {
        if let Some(previous) = previous {
            previous.until_ended().await;
        }
        if !wait.is_zero() {
            sleep(wait).await;
        }
        let (partition, epoch) = loading::wait_until_complete(&self.set, &self.partition).await?;
        let (machine, end) = loop {
            let dropped_end = partition.dropped_end();
            let mut machine = self.set.upgrade().ok_or(LoadError::Closing)?.kind().machine(partition.index(), epoch);
            let end = loading::replay::<K>(&partition, &mut machine).await?;
            // Otherwise the replay may have read a record, and missed its tombstone or marker.
            if partition.dropped_end() == dropped_end {
                break (machine, end);
            }
        };
        let set = self.set.upgrade().ok_or(LoadError::Closing)?;
        tracing::debug!(coordinator = K::NAME, partition = %partition.index(), %epoch, %end, "a coordinator is loaded");
        self.shard.install(&set, machine, partition, epoch, end)?;
        // The epoch may have ended during the replay.
        self.shard.unload_if_deposed();
        Ok(())
    }
}

impl<K: Kind> LoadedShard<K> {
    /// Adds an entry to the partition's queue, as one batch after all earlier ones.
    fn push(&mut self, mut entry: Entry, waits_for_next: bool, now: Timestamp) -> Result<(), PartitionError> {
        match &mut entry {
            Entry::Records(records) => {
                let deferred = std::mem::take(&mut self.deferred);
                records.splice(0..0, deferred);
            }
            Entry::Transactional { .. } | Entry::Marker { .. } => {
                assert!(self.deferred.is_empty(), "a kind that defers records has no other entries");
            }
        }
        let (batch, check) = entry.batch(now);
        let count = u64::from(batch.header().record_count);
        let expected_offset = Some(self.next_offset);
        let append = NewAppend {
            expected_offset,
            leader_epoch: Some(self.epoch),
            waits_for_next,
            ..NewAppend::new(vec![batch], check)
        };
        let append = self.partition.push(append)?;
        self.next_offset = self.next_offset.advance(count);
        // The task ends only with its runtime, and then all waiting requests end too.
        drop(self.batches.send(QueuedBatch { append, end: self.next_offset }));
        Ok(())
    }

    /// Returns a receipt with which to wait until all entries up to now are durable.
    pub(super) fn receipt(&self) -> Receipt {
        self.progress.receipt(self.next_offset)
    }
}
