//! The memory for cold reads: manifests, footers and blocks, of which the least recently used go first. Readers share
//! its GETs.
//!
//! Objects never change, so nothing here becomes stale. A GET is a task, and ends in the cache also if its reader has
//! left.
//! Not here: what to load, and what to prefetch (`tier`).

use std::any::Any;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use levada_threads::{WatchedValue, spawn_task};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::error::StoreError;

/// The GETs that a node runs at once. They also fit into the cache together.
const GETS_MAX: usize = 32;
/// A failure stays so long. A reader that polls then sees it, and its retries do not flood the store.
const FAILURE_TIME: Duration = Duration::from_secs(1);
/// After this time a reader has probably left. Its prefetched values then count as any others, and its GETs no longer
/// start.
const READER_TIME: Duration = Duration::from_secs(10);
/// The most prefetched values that wait for their readers.
const AHEAD_MAX: usize = 1024;
/// The approximate memory of a slot without its value.
const SLOT_BYTES: usize = 512;
/// The unit in which GETs take memory from the semaphore, whose counts have 32 bits.
const UNIT_BYTES: usize = 4096;

/// A part of a file.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Key {
    /// The random part of the file's name.
    pub(crate) file: u128,
    pub(crate) part: FileSection,
}

/// Each part has one type of value.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum FileSection {
    Manifest,
    Footer,
    Block(usize),
}

pub(crate) type Value = Arc<dyn Any + Send + Sync>;
/// Gets and decodes a value, and returns it with the memory that it uses.
pub(crate) type Get = BoxFuture<'static, Result<(Value, usize), StoreError>>;
type Outcome = WatchedValue<Option<Result<Value, StoreError>>>;

/// A value that can be loaded.
pub(crate) struct Wanted<'a> {
    pub(crate) key: Key,
    /// The value's approximate size.
    pub(crate) bytes: usize,
    /// Called only if the value is neither there nor on its way.
    pub(crate) get: &'a (dyn Fn() -> Get + Sync),
}

pub(crate) struct Cache {
    bytes_max: usize,
    state: Mutex<State>,
    gets: Semaphore,
    /// The memory for running GETs, in units.
    units: Semaphore,
}

#[derive(Default)]
struct State {
    slots: HashMap<Key, Slot>,
    /// The finished slots by their last use.
    by_use: BTreeMap<u64, Key>,
    uses: u64,
    /// The bytes of the finished slots and the running GETs.
    bytes: usize,
    /// GETs that run or wait.
    loading: usize,
    /// What was prefetched and is not read yet, oldest first, with its size and start.
    ahead: VecDeque<(Key, usize, Instant)>,
}

enum Slot {
    Loading(Arc<Outcome>),
    Finished { result: Result<Value, StoreError>, bytes: usize, last_use: u64, at: Instant },
}

/// A GET from the creation of its slot on. If it is dropped early, it removes that slot, so that a later reader starts
/// again.
struct Load {
    cache: Arc<Cache>,
    key: Key,
    outcome: Arc<Outcome>,
    since: Instant,
    /// The bytes that the load has added to the cache's total while it runs.
    reserved_bytes: usize,
}

enum Lookup {
    Finished(Result<Value, StoreError>),
    Loading(Arc<Outcome>),
}

impl Cache {
    pub(crate) fn new(bytes_max: usize) -> Arc<Self> {
        let units = Semaphore::new(units_of(bytes_max) as usize);
        Arc::new(Self { bytes_max, state: Mutex::default(), gets: Semaphore::new(GETS_MAX), units })
    }

    pub(crate) fn bytes(&self) -> usize {
        self.state.lock().bytes
    }

    /// Returns a value, at the first poll if it is cached.
    pub(crate) async fn load(self: &Arc<Self>, wanted: Wanted<'_>) -> Result<Value, StoreError> {
        match self.find_or_start(&wanted) {
            Lookup::Finished(result) => result,
            Lookup::Loading(outcome) => outcome.wait_for(Option::clone).await,
        }
    }

    /// Starts to load a value that a reader needs now.
    pub(crate) fn start(self: &Arc<Self>, wanted: Wanted<'_>) {
        self.find_or_start(&wanted);
    }

    /// Starts to load a value that a reader will probably need. Returns false if the GET would make another one wait,
    /// or if unread values would take more than half of the cache.
    pub(crate) fn prefetch(self: &Arc<Self>, wanted: Wanted<'_>) -> bool {
        let mut state = self.state.lock();
        if state.find(wanted.key).is_some() {
            return true;
        }
        let now = Instant::now();
        while state.ahead.pop_front_if(|(_, _, since)| now - *since >= READER_TIME).is_some() {}
        let ahead_bytes: usize = state.ahead.iter().map(|(_, bytes, _)| bytes).sum();
        let is_free = state.loading < GETS_MAX
            && state.ahead.len() < AHEAD_MAX
            && ahead_bytes.saturating_add(wanted.bytes) <= self.bytes_max / 2;
        if is_free {
            state.ahead.push_back((wanted.key, wanted.bytes, now));
            drop(state);
            self.start(wanted);
        }
        is_free
    }

    /// The value, if it is cached.
    pub(crate) fn peek(&self, key: Key) -> Option<Value> {
        match self.state.lock().find(key)? {
            Lookup::Finished(result) => result.ok(),
            Lookup::Loading(_) => None,
        }
    }

    /// Notes that a reader has used a value, so that it no longer counts as prefetched.
    pub(crate) fn note_read(&self, key: Key) {
        self.state.lock().ahead.retain(|(ahead, ..)| *ahead != key);
    }

    /// Drops a value that will not be needed again.
    pub(crate) fn forget(&self, key: Key) {
        self.state.lock().remove_finished(key);
    }

    fn find_or_start(self: &Arc<Self>, wanted: &Wanted<'_>) -> Lookup {
        let mut state = self.state.lock();
        if let Some(found) = state.find(wanted.key) {
            return found;
        }
        let outcome = Arc::new(Outcome::new(None));
        state.slots.insert(wanted.key, Slot::Loading(outcome.clone()));
        state.loading += 1;
        drop(state);
        let cache = self.clone();
        let key = wanted.key;
        let since = Instant::now();
        let load = Load { cache, key, outcome: outcome.clone(), since, reserved_bytes: 0 };
        spawn_task(&Handle::current(), load.run(wanted.bytes.min(self.bytes_max), (wanted.get)()));
        Lookup::Loading(outcome)
    }
}

impl Load {
    async fn run(mut self, expected_bytes: usize, get: Get) {
        let cache = self.cache.clone();
        let _permits = (cache.gets.acquire().await, cache.units.acquire_many(units_of(expected_bytes)).await);
        if self.begin(expected_bytes) {
            self.finish(get.await);
        }
    }

    /// Makes room for the value, unless no reader wants it any more.
    fn begin(&mut self, expected_bytes: usize) -> bool {
        let mut state = self.cache.state.lock();
        // The slot has the second reference, and each waiting reader one more.
        if self.since.elapsed() >= READER_TIME && Arc::strong_count(&self.outcome) == 2 {
            state.slots.remove(&self.key);
            return false;
        }
        self.reserved_bytes = expected_bytes;
        state.add_bytes(expected_bytes, self.cache.bytes_max);
        true
    }

    fn finish(&mut self, got: Result<(Value, usize), StoreError>) {
        let bytes = SLOT_BYTES + got.as_ref().map_or(0, |(_, bytes)| *bytes);
        let result = got.map(|(value, _)| value);
        let mut state = self.cache.state.lock();
        state.bytes -= std::mem::take(&mut self.reserved_bytes);
        // The new value stays even if it is larger than the cache, so that a reader that polls gets it.
        state.add_bytes(bytes, self.cache.bytes_max);
        state.uses += 1;
        let last_use = state.uses;
        state.by_use.insert(last_use, self.key);
        state.slots.insert(self.key, Slot::Finished { result: result.clone(), bytes, last_use, at: Instant::now() });
        drop(state);
        self.outcome.modify(|outcome| *outcome = Some(result));
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        let mut state = self.cache.state.lock();
        state.bytes -= self.reserved_bytes;
        state.loading -= 1;
        if matches!(state.slots.get(&self.key), Some(Slot::Loading(outcome)) if Arc::ptr_eq(outcome, &self.outcome)) {
            state.slots.remove(&self.key);
        }
    }
}

impl State {
    /// Finds a slot, and notes its use.
    fn find(&mut self, key: Key) -> Option<Lookup> {
        match self.slots.get_mut(&key)? {
            Slot::Loading(outcome) => Some(Lookup::Loading(outcome.clone())),
            Slot::Finished { result: Err(_), at, .. } if at.elapsed() >= FAILURE_TIME => {
                self.remove_finished(key);
                None
            }
            Slot::Finished { result, last_use, .. } => {
                self.by_use.remove(last_use);
                self.uses += 1;
                *last_use = self.uses;
                self.by_use.insert(self.uses, key);
                Some(Lookup::Finished(result.clone()))
            }
        }
    }

    /// Counts more bytes, and drops the least recently used values until all fits.
    fn add_bytes(&mut self, bytes: usize, bytes_max: usize) {
        self.bytes += bytes;
        while self.bytes > bytes_max
            && let Some((_, key)) = self.by_use.pop_first()
        {
            self.remove_finished(key);
        }
    }

    fn remove_finished(&mut self, key: Key) {
        if let Some(&Slot::Finished { bytes, last_use, .. }) = self.slots.get(&key) {
            self.slots.remove(&key);
            self.by_use.remove(&last_use);
            self.bytes -= bytes;
            self.ahead.retain(|(ahead, ..)| *ahead != key);
        }
    }
}

fn units_of(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX)
}
