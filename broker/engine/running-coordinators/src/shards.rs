//! Coordinators that keep their state in a log. Each partition of an internal topic is a shard: one state machine of
//! `levada_coordinator`, loaded from the partition, whose every step is stored there. Groups and transactions share
//! this; a [`Kind`] has the differences.
//!
//! A shard is loaded only at the leader of its partition, and only for one leader epoch. Any node reaches it by a
//! [`Route`].
//!
//! Not here: what a machine does, and the calls of clients (`groups`, `transactions`).

mod calls;
mod context;
mod error;
mod kind;
mod loading;
mod ordered;
mod route;
mod serving;
mod shard;
mod waiting;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use levada_coordinator::Now;
use levada_engine_errors::TopicError;
use levada_extension::partition_of_key;
use levada_membership::{Metadata, MetadataError};
use levada_metadata::Command;
use levada_model::{ClusterError, CollectTree, LeaderEpoch, PartitionIndex, Tick, TopicName};
use levada_node_context::Context;
use levada_partition::{FenceError, Partition};
use levada_threads::boxed;
use levada_topic_catalog::{Catalog, PartitionHandle, Topic};
use serde_json::{Value, json};
use tokio::sync::Notify;
use tokio::time::timeout;

use waiting::Watches;

pub(crate) use calls::{CallResult, CoordinatorCall, Delivery, coordinator_calls};
pub(crate) use context::ShardContext;
pub(crate) use error::ShardError;
pub use kind::{Entry, Kind};
pub(crate) use kind::{StepParts, Stored, outcome_of, transaction_end};
pub(crate) use ordered::{LastChange, OrderedReply};
pub(crate) use route::Gathered;
pub use route::Route;
pub use serving::{LeaderEpochs, ShardCall};
pub use shard::RELOAD_BACKOFF;
pub(crate) use shard::{Shard, Stepped, Storing};
pub(crate) use waiting::{Receipt, Watch};

/// Compaction rolls a segment earlier if it has outgrown the rest of its log.
const SEGMENT_BYTES: u64 = 64 << 20;
/// Short, because each transaction leaves a marker. A load or a follower that has missed a removed one begins again.
const DELETE_RETENTION_MS: u64 = 60_000;
/// A few tombstones can delete much state, and would never reach the dirty ratio.
const COMPACTION_LAG_MS_MAX: u64 = 60 * 60 * 1_000;
/// Shortest wait of the ticker, so that it does not spin if the clock stops.
const TICKER_WAIT_MS_MIN: u64 = 1;

/// Creates the internal topics of coordinators. This is all that they need of the engine above them.
pub trait TopicCreator: Send + Sync {
    /// Creates a topic in the broker's name, or returns it if it exists.
    fn create_internal(
        self: Arc<Self>,
        name: TopicName,
        partitions: u32,
        config: BTreeMap<String, Value>,
    ) -> BoxFuture<'static, Result<Arc<Topic>, TopicError>>;
}

/// The shards of one kind, by the number of their partition.
///
/// The tasks of the shards hold only weak references to it, so that they do not keep an engine alive.
pub struct ShardSet<K: Kind> {
    kind: K,
    topic: TopicName,
    shards: Vec<Arc<Shard<K>>>,
    context: Arc<Context>,
    topics: Arc<dyn TopicCreator>,
    closing: AtomicBool,
    /// Notified when a shard needs a tick earlier than the ticker knows.
    due: Arc<Notify>,
}

/// A handle to one coordinator on this node. It works until the leader epoch ends.
pub struct CoordinatorHandle<K: Kind> {
    set: Arc<ShardSet<K>>,
    /// The shard, which outlives the epoch.
    pub shard: Arc<Shard<K>>,
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
}

impl<K: Kind> Clone for CoordinatorHandle<K> {
    fn clone(&self) -> Self {
        Self { set: self.set.clone(), shard: self.shard.clone(), partition: self.partition.clone(), epoch: self.epoch }
    }
}

impl<K: Kind> ShardSet<K> {
    /// Loads no coordinator yet: see [`start_ticker`].
    pub fn new(kind: K, context: Arc<Context>, topics: Arc<dyn TopicCreator>) -> Self {
        Self {
            kind,
            topic: K::topic(),
            shards: (0..K::PARTITIONS).map(|_| Arc::default()).collect(),
            context,
            topics,
            closing: AtomicBool::new(false),
            due: Arc::default(),
        }
    }

    /// Drops the coordinators whose epoch has ended. Begins to load those of this node: they have timers even if no
    /// request comes.
    pub(crate) fn load_all(self: &Arc<Self>) {
        for (index, shard) in (0..).zip(&self.shards) {
            shard.unload_if_deposed();
            if let Some(coordinator) = self.by_index(PartitionIndex(index)).filter(CoordinatorHandle::has_records) {
                shard.begin_load(self, &coordinator.partition);
            }
        }
    }

    /// Unloads all coordinators, and loads them again.
    pub fn reload_all(self: &Arc<Self>) {
        self.shards.iter().for_each(|shard| shard.unload());
        self.load_all();
    }

    /// Runs the timers of all coordinators. Returns when the next one ends.
    pub fn tick(self: &Arc<Self>) -> Option<Tick> {
        self.tick_each(|shard| shard.tick(self))
    }

    /// Ticks each coordinator. If a tick panics, that coordinator is loaded again, and the others continue.
    pub fn tick_each(&self, tick: impl Fn(&Arc<Shard<K>>) -> Option<Tick>) -> Option<Tick> {
        let ticks = self.shards.iter().filter_map(|shard| {
            catch_unwind(AssertUnwindSafe(|| tick(shard))).unwrap_or_else(|_| {
                tracing::error!(coordinator = K::NAME, "a timer of a coordinator panicked; it is loaded again");
                None
            })
        });
        ticks.min()
    }

    /// Runs a step of each coordinator that is loaded and accepts it now.
    pub(crate) fn step_loaded(self: &Arc<Self>, step: fn(&mut K::Machine, Now, &Catalog) -> K::Step<()>) {
        for shard in &self.shards {
            drop(shard.try_step(self, &mut Some(step)));
        }
    }

    /// Reads the state of those coordinators that are loaded, durable or not.
    pub fn read_loaded<T>(&self, read: impl Fn(&K::Machine) -> T) -> impl Iterator<Item = T> {
        self.shards.iter().filter_map(move |shard| shard.read_loaded(&read))
    }

    /// Rejects all further changes, and notifies all waiting requests.
    pub fn close(self: &Arc<Self>) {
        for shard in &self.shards {
            // If the partition's queue is full, this is done again after the next start.
            shard.store_deferred(self);
        }
        self.closing.store(true, Ordering::Release);
        self.shards.iter().for_each(|shard| shard.watches().notify_all());
        self.due.notify_one();
    }

    /// The coordinator for this name, if it is on this node.
    pub fn by_key(self: &Arc<Self>, key: &str) -> Option<CoordinatorHandle<K>> {
        self.by_index(index_of::<K>(key))
    }

    /// The coordinator in this partition, if it is on this node.
    pub fn by_index(self: &Arc<Self>, index: PartitionIndex) -> Option<CoordinatorHandle<K>> {
        self.in_partition(self.context.catalog.get(&self.topic)?.state().partition(index)?)
    }

    /// The first coordinator that is loaded on this node and meets a condition.
    pub(crate) fn find_loaded(&self, condition: impl Fn(&K::Machine) -> bool) -> Option<PartitionIndex> {
        let found = (0..).zip(&self.shards).find(|(_, shard)| shard.read_loaded(&condition) == Some(true));
        found.map(|(index, _)| PartitionIndex(index))
    }

    /// What all coordinators of this kind share.
    pub fn kind(&self) -> &K {
        &self.kind
    }

    /// The node of these coordinators.
    pub fn context(&self) -> &Arc<Context> {
        &self.context
    }

    /// The time, as the machines get it.
    pub fn now(&self) -> Now {
        Now { tick: self.context.directory.tick(), time: self.context.directory.time_range() }
    }

    /// Creates the topic of these coordinators, if it does not exist.
    ///
    /// # Errors
    /// When it cannot be created now.
    #[boxed]
    pub async fn ensure_topic(&self) -> Result<Arc<Topic>, ShardError> {
        if self.context.is_closing() {
            return Err(ShardError::Closing);
        }
        if let Some(topic) = self.context.catalog.get(&self.topic) {
            return Ok(topic);
        }
        Ok(self.topics.clone().create_internal(self.topic.clone(), K::PARTITIONS, topic_config()).await?)
    }

    /// The error for changes that cannot be stored now.
    fn refusal(&self) -> Option<ShardError> {
        if self.closing.load(Ordering::Acquire) {
            return Some(ShardError::Closing);
        }
        let reason = self.context.directory.fenced()?;
        Some(ShardError::Fenced(FenceError { reason, possible: false }))
    }

    fn in_partition(self: &Arc<Self>, partition: &PartitionHandle) -> Option<CoordinatorHandle<K>> {
        let shard = self.shards.get(partition.index().0 as usize)?.clone();
        let partition = partition.leading()?;
        Some(CoordinatorHandle { set: self.clone(), shard, epoch: partition.leads_in()?, partition })
    }
}

impl<K: Kind> CoordinatorHandle<K> {
    /// Runs a step of the machine. Returns when it and everything before it is durable. If the future is dropped, the
    /// step is done as a whole, or not at all.
    pub async fn step<T>(
        &self,
        step: impl FnOnce(&mut K::Machine, Now, &Catalog) -> K::Step<T>,
    ) -> Result<T, ShardError> {
        let Stepped { result, receipt, .. } = self.step_without_waiting(step).await?;
        receipt.durable().await.map(|()| result)
    }

    /// Runs a step of the machine. The caller waits until its result is durable.
    pub async fn step_without_waiting<T>(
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
    pub async fn read_durable<T>(&self, read: impl Fn(&K::Machine) -> T) -> Result<T, ShardError> {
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

    /// Reads the latest state, durable or not; `None` if it is not loaded.
    pub fn read_loaded<T>(&self, read: impl FnOnce(&K::Machine) -> T) -> Option<T> {
        self.shard.read_loaded(read)
    }

    /// The requests that wait for news.
    pub(crate) fn watches(&self) -> &Arc<Watches<K::Watched>> {
        self.shard.watches()
    }

    pub(crate) fn set(&self) -> &ShardSet<K> {
        &self.set
    }

    pub(crate) fn context(&self) -> &Context {
        &self.set.context
    }

    /// Returns when the coordinator is loaded.
    async fn load(&self) -> Result<(), ShardError> {
        self.check_epoch()?;
        if let Some(loading) = self.shard.begin_load(&self.set, &self.partition) {
            loading.result().await?;
            self.check_epoch()?;
        }
        Ok(())
    }

    /// Checks that the epoch has not ended, as far as this node knows.
    fn check_epoch(&self) -> Result<(), ClusterError> {
        if self.partition.leads_in() == Some(self.epoch) {
            Ok(())
        } else {
            Err(ClusterError::leader_moved(self.partition.index()))
        }
    }

    fn has_records(&self) -> bool {
        self.partition.log_end() > self.partition.log_start()
    }
}

/// The partition of the coordinator for a name.
pub fn index_of<K: Kind>(key: &str) -> PartitionIndex {
    PartitionIndex(partition_of_key(key.as_bytes(), K::PARTITIONS))
}

/// The settings of the topics of coordinators.
pub fn topic_config() -> BTreeMap<String, Value> {
    let settings = [
        ("cleanup.policy", json!("compact")),
        ("segment.bytes", json!(SEGMENT_BYTES)),
        ("delete.retention.ms", json!(DELETE_RETENTION_MS)),
        ("max.compaction.lag.ms", json!(COMPACTION_LAG_MS_MAX)),
    ];
    settings.into_iter().map(|(name, value)| (name.to_owned(), value)).collect_tree()
}

/// Gives a topic that an earlier version created the settings of this one. To be called before its logs are opened.
///
/// # Errors
/// When the metadata cannot be changed.
pub async fn update_topic_config<K: Kind>(metadata: &dyn Metadata) -> Result<(), MetadataError> {
    let name = K::topic();
    let wanted = topic_config();
    let Some(mut present) = metadata.image().topics.get(&name).map(|topic| topic.config.clone()) else { return Ok(()) };
    // The controller sets these.
    present.retain(|setting, _| !levada_metadata::REPLICA_SETTINGS.contains(&setting.as_str()));
    if present == wanted {
        return Ok(());
    }
    let removed = present.into_keys().filter(|setting| !wanted.contains_key(setting));
    let mut config: BTreeMap<_, _> = removed.map(|setting| (setting, None)).collect_tree();
    config.extend(wanted.into_iter().map(|(setting, value)| (setting, Some(value))));
    tracing::info!(topic = %name, "the settings of an internal topic are updated");
    metadata
        .propose(Command::AlterTopic { name, if_version: None, partitions: None, config, assignments: Vec::new() })
        .await
        .map(drop)
}

/// Starts the tasks of a kind of coordinators: one runs their timers and reports changes of topics to them, and one
/// loads and drops them with the leadership of their partitions. The tasks end with the engine.
pub fn start_ticker<K: Kind>(set: &Arc<ShardSet<K>>) {
    let followed = set.context.followed.read(|count| *count);
    set.load_all();
    let due = set.due.clone();
    // Only one task is notified of changes of topics.
    let topics = if K::FOLLOWS_TOPICS { set.context.catalog.changed().clone() } else { Arc::default() };
    set.context.spawn(run_ticker(Arc::downgrade(set), due, topics));
    set.context.spawn(follow_leaders(Arc::downgrade(set), set.context.clone(), followed));
}

async fn follow_leaders<K: Kind>(set: Weak<ShardSet<K>>, context: Arc<Context>, mut followed: u64) {
    let mut was_alone = context.is_alone();
    loop {
        followed = context.followed.wait_for(|count| Some(*count).filter(|count| *count != followed)).await;
        let Some(set) = set.upgrade() else { return };
        if context.is_closing() {
            return;
        }
        let is_alone = context.is_alone();
        if !(was_alone && is_alone) {
            set.load_all();
        }
        was_alone = is_alone;
        K::follow_metadata(&set);
    }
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
