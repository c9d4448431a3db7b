//! Coordinators that keep their state in a log. Each partition of an internal topic is a shard: one state machine of
//! `levada_coordinator`, loaded from the partition, whose every step is stored there. Groups and transactions share
//! this; a [`Kind`] has the differences.
//!
//! Not here: what a machine does, and the calls of clients (`groups`, `transactions`).

mod context;
mod error;
mod kind;
mod loading;
mod shard;
mod waiting;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use levada_coordinator::Now;
use levada_extension::murmur2;
use levada_model::{PartitionIndex, Tick};
use levada_partition::Partition;
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::catalog::{Catalog, Topic};
use crate::context::Context;
use crate::metadata::{Command, Metadata, MetadataError, wait};
use crate::topics::{CreateTopic, TopicChanges};
use waiting::Watches;

pub(crate) use context::ShardContext;
pub(crate) use error::ShardError;
pub(crate) use kind::{Entry, Kind, StepParts, Stored, outcome_of, transaction_end};
pub(crate) use shard::{Shard, Stepped};
pub(crate) use waiting::{Receipt, Watch};

/// Small, so that a load reads little: compaction never removes records of the newest segment.
const SEGMENT_BYTES: u64 = 64 << 20;
/// Shortest wait of the ticker, so that it does not spin if the clock stops.
const TICKER_WAIT_MS_MIN: u64 = 1;

/// The shards of one kind, by the number of their partition.
///
/// The tasks of the shards hold only weak references to it, so that they do not keep an engine alive.
pub(crate) struct ShardSet<K: Kind> {
    kind: K,
    shards: Vec<Arc<Shard<K>>>,
    context: Arc<Context>,
    topics: Arc<TopicChanges>,
    closing: AtomicBool,
    /// Notified when a shard needs a tick earlier than the ticker knows.
    due: Arc<Notify>,
}

/// A handle to one coordinator.
pub(crate) struct CoordinatorHandle<K: Kind> {
    set: Arc<ShardSet<K>>,
    pub(crate) shard: Arc<Shard<K>>,
    partition: Arc<Partition>,
}

impl<K: Kind> Clone for CoordinatorHandle<K> {
    fn clone(&self) -> Self {
        Self { set: self.set.clone(), shard: self.shard.clone(), partition: self.partition.clone() }
    }
}

impl<K: Kind> ShardSet<K> {
    pub(crate) fn new(kind: K, topics: Arc<TopicChanges>) -> Self {
        Self {
            kind,
            shards: (0..K::PARTITIONS).map(|_| Arc::default()).collect(),
            context: topics.context().clone(),
            topics,
            closing: AtomicBool::new(false),
            due: Arc::default(),
        }
    }

    /// Begins to load the coordinators that are not loaded: they have timers even if no request comes.
    pub(crate) fn load_all(self: &Arc<Self>) {
        for coordinator in self.all() {
            coordinator.shard.begin_load(self, &coordinator.partition);
        }
    }

    /// Unloads all coordinators, and loads them again.
    pub(crate) fn reload_all(self: &Arc<Self>) {
        self.shards.iter().for_each(|shard| shard.unload());
        self.load_all();
    }

    /// Runs the timers of all coordinators. Returns when the next one ends.
    pub(crate) fn tick(self: &Arc<Self>) -> Option<Tick> {
        self.tick_each(|shard| shard.tick(self))
    }

    /// If a tick panics, that coordinator is loaded again, and the others continue.
    pub(crate) fn tick_each(&self, tick: impl Fn(&Arc<Shard<K>>) -> Option<Tick>) -> Option<Tick> {
        let ticks = self.shards.iter().filter_map(|shard| {
            catch_unwind(AssertUnwindSafe(|| tick(shard))).unwrap_or_else(|_| {
                tracing::error!(coordinator = K::NAME, "a timer of a coordinator panicked; it is loaded again");
                None
            })
        });
        ticks.min()
    }

    /// Reads the state of those coordinators that are loaded, durable or not.
    pub(crate) fn read_loaded<T>(&self, read: impl Fn(&K::Machine) -> T) -> impl Iterator<Item = T> {
        self.shards.iter().filter_map(move |shard| shard.read_loaded(&read))
    }

    /// Reads a list from each coordinator, when it is loaded and its state is durable.
    pub(crate) async fn read_all<T>(self: &Arc<Self>, read: fn(&K::Machine) -> Vec<T>) -> Result<Vec<T>, ShardError> {
        if self.context.is_closing() {
            return Err(ShardError::Closing);
        }
        self.load_all();
        let mut all = Vec::new();
        for coordinator in self.all() {
            all.extend(coordinator.read_durable(read).await?);
        }
        Ok(all)
    }

    /// Rejects all further changes, and notifies all waiting requests.
    pub(crate) fn close(self: &Arc<Self>) {
        for shard in &self.shards {
            // If the partition's queue is full, this is done again after the next start.
            shard.store_deferred(self);
        }
        self.closing.store(true, Ordering::Release);
        self.shards.iter().for_each(|shard| shard.watches().notify_all());
        self.due.notify_one();
    }

    /// The coordinator for this name; none if the topic does not exist.
    pub(crate) fn by_key(self: &Arc<Self>, key: &str) -> Option<CoordinatorHandle<K>> {
        let topic = self.context.catalog.get(&K::topic())?;
        self.by_key_in(&topic, key)
    }

    /// The coordinator for this name, in a topic that may have been created just now.
    ///
    /// # Errors
    /// As [`ensure_topic`](Self::ensure_topic).
    pub(crate) async fn ensure_by_key(self: &Arc<Self>, key: &str) -> Result<CoordinatorHandle<K>, ShardError> {
        let topic = self.ensure_topic().await?;
        self.by_key_in(&topic, key).ok_or(ShardError::Loading)
    }

    fn by_key_in(self: &Arc<Self>, topic: &Topic, key: &str) -> Option<CoordinatorHandle<K>> {
        let hash = murmur2(key.as_bytes()) & 0x7fff_ffff;
        let partition = topic.state().partition(PartitionIndex(hash % K::PARTITIONS))?.clone();
        self.in_partition(partition)
    }

    /// The coordinator in this partition, if the topic and the partition exist.
    pub(crate) fn by_index(self: &Arc<Self>, index: PartitionIndex) -> Option<CoordinatorHandle<K>> {
        let partition = self.context.catalog.get(&K::topic())?.state().partition(index)?.clone();
        self.in_partition(partition)
    }

    /// All coordinators whose partition has records.
    pub(crate) fn all(self: &Arc<Self>) -> Vec<CoordinatorHandle<K>> {
        let Some(topic) = self.context.catalog.get(&K::topic()) else { return Vec::new() };
        let state = topic.state();
        let partitions = state.partitions().filter(|partition| partition.high_watermark() > partition.log_start());
        partitions.filter_map(|partition| self.in_partition(partition.clone())).collect()
    }

    pub(crate) fn kind(&self) -> &K {
        &self.kind
    }

    pub(crate) fn context(&self) -> &Arc<Context> {
        &self.context
    }

    pub(crate) fn now(&self) -> Now {
        Now { tick: self.context.directory.tick(), time: self.context.directory.time_range() }
    }

    /// Creates the topic of these coordinators, if it does not exist.
    ///
    /// # Errors
    /// When it cannot be created now.
    pub(crate) async fn ensure_topic(&self) -> Result<Arc<Topic>, ShardError> {
        if self.context.is_closing() {
            return Err(ShardError::Closing);
        }
        let new = CreateTopic { name: K::topic(), partitions: K::PARTITIONS, config: topic_config() };
        Ok(self.topics.ensure_topic(new).await?)
    }

    /// The error for changes that cannot be stored now.
    fn refusal(&self) -> Option<ShardError> {
        if self.closing.load(Ordering::Acquire) {
            return Some(ShardError::Closing);
        }
        let reason = self.context.directory.fenced()?.to_string();
        Some(ShardError::Fenced { reason, possible: false })
    }

    fn in_partition(self: &Arc<Self>, partition: Arc<Partition>) -> Option<CoordinatorHandle<K>> {
        let shard = self.shards.get(partition.index().0 as usize)?.clone();
        Some(CoordinatorHandle { set: self.clone(), shard, partition })
    }
}

impl<K: Kind> CoordinatorHandle<K> {
    /// Runs a step of the machine. Returns when it and everything before it is durable. If the future is dropped, the
    /// step is done as a whole, or not at all.
    pub(crate) async fn step<T>(
        &self,
        step: impl FnOnce(&mut K::Machine, Now, &Catalog) -> K::Step<T>,
    ) -> Result<T, ShardError> {
        let Stepped { result, receipt, .. } = self.step_without_waiting(step).await?;
        receipt.durable().await.map(|()| result)
    }

    /// Runs a step of the machine. The caller waits until its result is durable.
    pub(crate) async fn step_without_waiting<T>(
        &self,
        step: impl FnOnce(&mut K::Machine, Now, &Catalog) -> K::Step<T>,
    ) -> Result<Stepped<T>, ShardError> {
        let mut step = Some(step);
        loop {
            self.load().await?;
            if let Some(stepped) = self.shard.try_step(&self.set, &mut step) {
                return stepped;
            }
        }
    }

    /// Reads the state. Returns when it is durable.
    pub(crate) async fn read_durable<T>(&self, read: impl Fn(&K::Machine) -> T) -> Result<T, ShardError> {
        loop {
            self.load().await?;
            if let Some((result, receipt)) = self.shard.read_with_receipt(&read) {
                return receipt.durable().await.map(|()| result);
            }
        }
    }

    /// Reads the latest state, durable or not, when it is loaded.
    pub(crate) async fn read_latest<T>(&self, read: impl Fn(&K::Machine) -> T) -> Result<T, ShardError> {
        loop {
            self.load().await?;
            if let Some(result) = self.shard.read_loaded(&read) {
                return Ok(result);
            }
        }
    }

    /// Reads the latest state, durable or not; none if it is not loaded.
    pub(crate) fn read_loaded<T>(&self, read: impl FnOnce(&K::Machine) -> T) -> Option<T> {
        self.shard.read_loaded(read)
    }

    /// The requests that wait for news.
    pub(crate) fn watches(&self) -> &Arc<Watches<K::Watched>> {
        self.shard.watches()
    }

    /// Returns when the coordinator is loaded.
    async fn load(&self) -> Result<(), ShardError> {
        match self.shard.begin_load(&self.set, &self.partition) {
            Some(loading) => loading.result().await.map_err(ShardError::from),
            None => Ok(()),
        }
    }
}

pub(crate) fn topic_config() -> BTreeMap<String, Value> {
    let settings = [("cleanup.policy", json!("compact")), ("segment.bytes", json!(SEGMENT_BYTES))];
    settings.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Gives a topic that an earlier version created the settings of this one. To be called before its logs are opened.
///
/// # Errors
/// When the metadata cannot be changed.
pub(crate) fn update_topic_config<K: Kind>(metadata: &dyn Metadata) -> Result<(), MetadataError> {
    let name = K::topic();
    let wanted = topic_config();
    let image = metadata.image();
    let Some(topic) = image.topics.get(&name).filter(|topic| topic.config != wanted) else { return Ok(()) };
    let removed = topic.config.keys().filter(|setting| !wanted.contains_key(*setting)).cloned();
    let mut config: BTreeMap<_, _> = removed.map(|setting| (setting, None)).collect();
    config.extend(wanted.into_iter().map(|(setting, value)| (setting, Some(value))));
    tracing::info!(topic = %name, "the settings of an internal topic are updated");
    wait(metadata.propose(Command::AlterTopic { name, if_version: None, partitions: None, config })).map(drop)
}

/// Starts the task that runs the timers of a kind of coordinators, and reports changes of topics to them. Without a
/// runtime, this is done only on demand. The task ends with the engine.
pub(crate) fn start_ticker<K: Kind>(set: &Arc<ShardSet<K>>) {
    let Ok(runtime) = Handle::try_current() else {
        tracing::debug!(coordinator = K::NAME, "without a runtime, timers run only on demand");
        return;
    };
    set.load_all();
    let due = set.due.clone();
    // Only one task is notified of changes of topics.
    let topics = if K::FOLLOWS_TOPICS { set.context.catalog.changed().clone() } else { Arc::default() };
    runtime.spawn(run_ticker(Arc::downgrade(set), due, topics));
}

async fn run_ticker<K: Kind>(set: Weak<ShardSet<K>>, due: Arc<Notify>, topics: Arc<Notify>) {
    loop {
        // The task holds the shards only during a tick, so that a dropped engine ends.
        let wait = match set.upgrade().filter(|set| !set.closing.load(Ordering::Acquire)) {
            Some(set) => tick_and_wait_time(&set),
            None => return,
        };
        let woken = async {
            tokio::select! {
                biased;
                () = due.notified() => {}
                () = topics.notified() => {}
            }
        };
        match wait {
            Some(wait) => drop(timeout(wait, woken).await),
            None => woken.await,
        }
    }
}

/// Runs the timers. Returns the time until the next one ends.
fn tick_and_wait_time<K: Kind>(set: &Arc<ShardSet<K>>) -> Option<Duration> {
    let Tick(next) = set.tick()?;
    let Tick(now) = set.now().tick;
    Some(Duration::from_millis(next.saturating_sub(now).max(TICKER_WAIT_MS_MIN)))
}
