//! A store in memory that fails, loses answers, pauses and is slow; only for tests.
//!
//! It uses no thread and only tokio's clock, so the same seed gives the same run.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_threads::{WatchedValue, boxed};
use parking_lot::Mutex;

use crate::backend::{Answer, Backend, Failure, Listed};
use crate::options::StoreOptions;
use crate::store::StoreRoot;

/// A bucket with the URL `s3://sim`. Clones are the same bucket. Paths have the form `STORE_ID/KEY`.
#[derive(Clone, Debug)]
pub struct SimStore(Arc<Mutex<State>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    Put,
    /// Reads an object or a part of it.
    Get,
    /// Lists objects or directories.
    List,
    Delete,
}

/// What happens to all calls.
#[derive(Clone, Copy, Debug, Default)]
pub struct Faults {
    /// The percentage of calls that fail without an effect.
    pub fail_percent: u32,
    /// The percentage of calls that have their effect, and then fail.
    pub lose_percent: u32,
    /// The time before the effect of a call.
    pub latency: Duration,
    /// A call waits for a random time of at most this, before its effect and again after it.
    pub jitter: Duration,
    /// A PUT also waits so long for each KiB of its object.
    pub time_per_kib: Duration,
    /// All calls fail.
    pub is_down: bool,
    /// All PUTs fail.
    pub is_full: bool,
}

/// Stops one call until it is dropped.
#[derive(Debug)]
pub struct Pause(Arc<WatchedValue<Stage>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Set,
    Reached,
    Released,
}

#[derive(Debug, Default)]
struct State {
    objects: BTreeMap<String, Bytes>,
    faults: Faults,
    random: u64,
    /// Each is for the next call of its kind whose path contains the text.
    plans: Vec<(Call, String, Plan)>,
    calls: [u64; 4],
}

#[derive(Debug)]
enum Plan {
    Fail,
    Lose,
    PauseBefore(Arc<WatchedValue<Stage>>),
    PauseAfter(Arc<WatchedValue<Stage>>),
}

impl SimStore {
    /// An empty bucket without faults.
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(State { random: seed, ..State::default() })))
    }

    /// A new client, with a cache of its own.
    pub fn root(&self) -> StoreRoot {
        self.root_with_cache(StoreOptions::CACHE_BYTES)
    }

    /// A new client with a cache of this size.
    pub fn root_with_cache(&self, cache_bytes: usize) -> StoreRoot {
        StoreRoot::new(Box::new(self.clone()), "s3://sim".to_owned(), None, cache_bytes)
    }

    pub fn set_faults(&self, faults: Faults) {
        self.0.lock().faults = faults;
    }

    /// Stops the next such call whose path contains `part`, before its effect.
    pub fn pause_before(&self, call: Call, part: &str) -> Pause {
        self.pause(call, part, Plan::PauseBefore)
    }

    /// Stops the next such call whose path contains `part`, after its effect.
    pub fn pause_after(&self, call: Call, part: &str) -> Pause {
        self.pause(call, part, Plan::PauseAfter)
    }

    /// The next such call whose path contains `part` fails without an effect.
    pub fn fail_next(&self, call: Call, part: &str) {
        self.plan(call, part, Plan::Fail);
    }

    /// The next such call whose path contains `part` has its effect, and then fails.
    pub fn lose_next(&self, call: Call, part: &str) {
        self.plan(call, part, Plan::Lose);
    }

    /// The paths of all objects, sorted.
    pub fn paths(&self) -> Vec<String> {
        self.0.lock().objects.keys().cloned().collect()
    }

    /// The bytes of an object.
    pub fn object(&self, path: &str) -> Option<Bytes> {
        self.0.lock().objects.get(path).cloned()
    }

    /// Flips a bit of an object. A second call repairs it.
    ///
    /// # Panics
    /// If there is no such object or position.
    pub fn damage(&self, path: &str, position: usize) {
        let mut state = self.0.lock();
        let object = state.objects.get_mut(path).expect("the object exists");
        let mut bytes = object.to_vec();
        bytes[position] ^= 1;
        *object = bytes.into();
    }

    /// Removes the last byte of an object, if it exists.
    pub fn cut(&self, path: &str) {
        if let Some(object) = self.0.lock().objects.get_mut(path) {
            object.truncate(object.len().saturating_sub(1));
        }
    }

    pub fn remove(&self, path: &str) {
        self.0.lock().objects.remove(path);
    }

    /// How many such calls have begun.
    pub fn calls(&self, call: Call) -> u64 {
        self.0.lock().calls[call as usize]
    }

    /// Another bucket with the same objects, without faults.
    #[must_use]
    pub fn copy(&self) -> Self {
        let state = self.0.lock();
        Self(Arc::new(Mutex::new(State { objects: state.objects.clone(), random: state.random, ..State::default() })))
    }

    fn pause(&self, call: Call, part: &str, plan: fn(Arc<WatchedValue<Stage>>) -> Plan) -> Pause {
        let stage = Arc::new(WatchedValue::new(Stage::Set));
        self.plan(call, part, plan(stage.clone()));
        Pause(stage)
    }

    fn plan(&self, call: Call, part: &str, plan: Plan) {
        self.0.lock().plans.push((call, part.to_owned(), plan));
    }

    /// Runs a call with its faults.
    async fn call<T>(&self, call: Call, path: &str, effect: impl FnOnce(&mut State) -> T) -> Result<T, Failure> {
        let plan = self.before_effect(call, path).await?;
        let result = effect(&mut self.0.lock());
        self.after_effect(plan).await.map(|()| result)
    }

    async fn before_effect(&self, call: Call, path: &str) -> Result<Option<Plan>, Failure> {
        let (plan, time) = self.0.lock().begin(call, path);
        pass(time).await;
        if let Some(Plan::PauseBefore(stage)) = &plan {
            stop_at(stage).await;
        }
        let mut state = self.0.lock();
        let Faults { fail_percent, is_down, is_full, .. } = state.faults;
        if is_full && call == Call::Put {
            return Err(Failure::new("the simulated store is full"));
        }
        if is_down || matches!(plan, Some(Plan::Fail)) || state.draw(100) < fail_percent.into() {
            return Err(Failure::new("the simulated store is down"));
        }
        Ok(plan)
    }

    async fn after_effect(&self, plan: Option<Plan>) -> Result<(), Failure> {
        if let Some(Plan::PauseAfter(stage)) = &plan {
            stop_at(stage).await;
        }
        let time = self.0.lock().draw_jitter();
        pass(time).await;
        let mut state = self.0.lock();
        if matches!(plan, Some(Plan::Lose)) || state.draw(100) < state.faults.lose_percent.into() {
            return Err(Failure::new("the answer of the simulated store is lost"));
        }
        Ok(())
    }
}

impl Backend for SimStore {
    fn put<'a>(&'a self, path: &'a str, pieces: Vec<Bytes>) -> Answer<'a, ()> {
        Box::pin(async move {
            let object = Bytes::from(pieces.concat());
            let time = self.0.lock().faults.time_per_kib * (object.len() >> 10) as u32;
            pass(time).await;
            self.call(Call::Put, path, move |state| drop(state.objects.insert(path.to_owned(), object))).await
        })
    }

    fn get<'a>(&'a self, path: &'a str, range: Option<Range<u64>>) -> Answer<'a, Bytes> {
        Box::pin(async move {
            let object = self.call(Call::Get, path, |state| state.objects.get(path).cloned()).await?;
            let object = object.ok_or(Failure { is_not_found: true, cause: String::new() })?;
            let Range { start, end } = range.unwrap_or(0..u64::MAX);
            let [start, end] = [start, end].map(|position| position.min(object.len() as u64) as usize);
            Ok(object.slice(start..end))
        })
    }

    fn list<'a>(&'a self, directory: &'a str) -> Answer<'a, Vec<Listed>> {
        Box::pin(async move {
            let prefix = if directory.is_empty() { String::new() } else { format!("{directory}/") };
            self.call(Call::List, &prefix, |state| state.list(&prefix)).await
        })
    }

    fn list_directories<'a>(&'a self, directory: &'a str) -> Answer<'a, Vec<String>> {
        Box::pin(async move {
            let listed = self.list(directory).await?;
            let mut names: Vec<_> =
                listed.iter().filter_map(|object| Some(object.key.split_once('/')?.0.to_owned())).collect();
            names.dedup();
            Ok(names)
        })
    }

    fn delete(&self, paths: Vec<String>) -> Answer<'_, ()> {
        Box::pin(async move {
            for path in &paths {
                self.call(Call::Delete, path, |state| state.objects.remove(path)).await?;
            }
            Ok(())
        })
    }
}

impl State {
    /// Counts a call, and returns its plan and the time before its effect.
    fn begin(&mut self, call: Call, path: &str) -> (Option<Plan>, Duration) {
        self.calls[call as usize] += 1;
        let planned = self.plans.iter().position(|(kind, part, _)| *kind == call && path.contains(part));
        (planned.map(|index| self.plans.remove(index).2), self.faults.latency + self.draw_jitter())
    }

    fn list(&self, prefix: &str) -> Vec<Listed> {
        let from_prefix = self.objects.range(prefix.to_owned()..);
        let below = from_prefix.map_while(|(path, bytes)| Some((path.strip_prefix(prefix)?, bytes.len())));
        below.map(|(key, bytes)| Listed { key: key.to_owned(), bytes: bytes as u64 }).collect()
    }

    fn draw_jitter(&mut self) -> Duration {
        Duration::from_millis(self.draw(self.faults.jitter.as_millis() as u64 + 1))
    }

    /// A number below `bound`, from Knuth's linear congruential generator.
    fn draw(&mut self, bound: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % bound
    }
}

impl Pause {
    /// Waits until a call has stopped here.
    #[boxed]
    pub async fn reached(&self) {
        self.0.wait_for(|stage| (*stage == Stage::Reached).then_some(())).await;
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        self.0.modify(|stage| *stage = Stage::Released);
    }
}

async fn stop_at(stage: &WatchedValue<Stage>) {
    stage.modify(|stage| *stage = Stage::Reached.max(*stage));
    stage.wait_for(|stage| (*stage == Stage::Released).then_some(())).await;
}

/// Other tasks run meanwhile, also if the time is zero, as during a real call.
#[expect(clippy::disallowed_methods, reason = "the simulated latency")]
async fn pass(time: Duration) {
    if time.is_zero() { tokio::task::yield_now().await } else { tokio::time::sleep(time).await }
}
