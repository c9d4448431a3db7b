//! One topic that runs on this node: what the metadata say of it, its partitions, its modules and its counters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use arc_swap::{ArcSwap, Guard};
use levada_extension::{ModuleCallError, Murmur2, Partitioner, Transform};
use levada_metadata::TopicImage;
use levada_model::{ModuleRef, PartitionIndex, TopicConfig, TopicId, TopicModule, TopicName};
use levada_module_registry::{Emits, Extension, FromModule};
use levada_partition::{Counter, NextReport, Partition, WaitingReaders};
use levada_threads::Opaque;
use tokio::sync::Mutex;
use uuid::Uuid;

use crate::handle::PartitionHandle;

pub struct Topic {
    name: TopicName,
    id: TopicId,
    state: Opaque<ArcSwap<TopicState>>,
    pub(crate) next_report: NextReport,
    /// The built-in partitioner, which keeps a state for each topic.
    pub partitioner: Murmur2,
    /// How often the built-in partitioner stood in for the topic's module.
    pub fallbacks: Fallbacks,
    /// The records that Kafka's producers have sent to this node while the topic had a partitioner module.
    pub placed_by_kafka: Counter,
    records_read: Counter,
    bytes_read: Counter,
    /// Readers of the whole topic, woken when partitions come or go.
    watchers: Arc<WaitingReaders>,
    /// Readers that wait for records in any partition.
    readers: Arc<WaitingReaders>,
    deleted: Arc<AtomicBool>,
    /// Locked by the change that checks the topic for records without a key.
    pub switching: Arc<Mutex<()>>,
}

/// What changes of a topic, replaced as a whole.
pub struct TopicState {
    /// What the metadata say of it.
    pub image: Arc<TopicImage>,
    pub config: TopicConfig,
    /// `min.insync.replicas`, if it is set.
    pub min_insync_replicas: Option<u32>,
    /// Active partitions; they are the first ones.
    pub active_count: u32,
    /// The partitions by number; `None` for one that was dropped.
    pub partitions: Vec<Option<Arc<PartitionHandle>>>,
    /// The module that is its partitioner, if one is.
    pub partitioner: Option<Arc<Extension<dyn Partitioner>>>,
    /// The topic's validator, if it has one.
    pub validator: Option<Arc<Extension<dyn Transform>>>,
    /// Whether the partitions have committed or given up what they accepted before this was the state.
    pub are_earlier_appends_decided: AtomicBool,
}

/// How often murmur2 stood in for a topic's partitioner.
#[derive(Default)]
pub struct Fallbacks {
    count: AtomicU64,
    last: parking_lot::Mutex<Option<String>>,
}

impl Topic {
    /// A topic that no catalog has yet.
    pub fn new(name: TopicName, state: TopicState) -> Self {
        let readers = Arc::default();
        state.update_partitions(&readers);
        Self {
            name,
            id: state.image.id,
            state: Opaque::new(ArcSwap::from_pointee(state)),
            next_report: NextReport::default(),
            partitioner: Murmur2::default(),
            fallbacks: Fallbacks::default(),
            placed_by_kafka: Counter::default(),
            records_read: Counter::default(),
            bytes_read: Counter::default(),
            watchers: Arc::default(),
            readers,
            deleted: Arc::default(),
            switching: Arc::default(),
        }
    }

    /// Returns this topic under another name, which decides its permissions, quotas and schemas. Only the counters are
    /// its own.
    #[must_use]
    pub fn with_name(&self, name: TopicName) -> Self {
        Self {
            name,
            id: self.id,
            state: self.state.clone(),
            next_report: NextReport::default(),
            partitioner: Murmur2::default(),
            fallbacks: Fallbacks::default(),
            records_read: Counter::default(),
            bytes_read: Counter::default(),
            watchers: self.watchers.clone(),
            readers: self.readers.clone(),
            deleted: self.deleted.clone(),
            switching: self.switching.clone(),
            placed_by_kafka: Counter::default(),
        }
    }

    /// A later topic may have the same name.
    pub fn name(&self) -> &TopicName {
        &self.name
    }

    /// Returns the topic's id, which no other topic ever has.
    pub fn id(&self) -> TopicId {
        self.id
    }

    /// Records that were read since the start, before any filter.
    pub fn records_read(&self) -> &Counter {
        &self.records_read
    }

    /// Bytes of their batches.
    pub fn bytes_read(&self) -> &Counter {
        &self.bytes_read
    }

    /// The current state, for a short use without an await.
    pub fn state(&self) -> Guard<Arc<TopicState>> {
        self.state.load()
    }

    /// The current state, to keep.
    pub fn state_full(&self) -> Arc<TopicState> {
        self.state.load_full()
    }

    /// Replaces the state, and wakes readers of the whole topic.
    pub fn set_state(&self, state: TopicState) {
        let before = self.state_full();
        state.update_partitions(&self.readers);
        // New leaders and replicas do not change where records are placed.
        let is_same = before.image.version == state.image.version;
        let are_decided = is_same && before.are_earlier_appends_decided.load(Ordering::Acquire);
        state.are_earlier_appends_decided.store(are_decided, Ordering::Release);
        let state = Arc::new(state);
        self.state.store(state.clone());
        let dropped = before.partitions().filter(|partition| state.partition(partition.index()).is_none());
        dropped.for_each(|partition| partition.end());
        self.watchers.wake_all();
    }

    /// Readers of the whole topic, which are woken when partitions come or go.
    pub fn watchers(&self) -> &Arc<WaitingReaders> {
        &self.watchers
    }

    /// Readers of the whole topic, which are woken when a partition has new records.
    pub fn readers(&self) -> &Arc<WaitingReaders> {
        &self.readers
    }

    /// Whether it was deleted, as far as this node knows.
    pub fn is_deleted(&self) -> bool {
        self.deleted.load(Ordering::Acquire)
    }

    /// Marks the topic as deleted for tasks that still have a reference to it.
    pub fn mark_deleted(&self) {
        self.deleted.store(true, Ordering::Release);
        self.state().partitions().for_each(|partition| partition.end());
    }

    /// Wakes all requests that wait for the topic or its partitions.
    pub fn wake_all(&self) {
        self.watchers.wake_all();
        self.readers.wake_all();
        for partition in self.state().partitions() {
            partition.waiters.wake_all();
        }
    }
}

impl Fallbacks {
    /// Notes that the module had no usable result.
    pub fn note(&self, module: &ModuleRef, fault: &ModuleCallError) {
        self.count.fetch_add(1, Ordering::Relaxed);
        *self.last.lock() = Some(format!("module {module}: {fault}"));
    }

    /// How often, and why the last time.
    pub fn seen(&self) -> (u64, Option<String>) {
        (self.count.load(Ordering::Relaxed), self.last.lock().clone())
    }
}

fn extension<E: FromModule + ?Sized>(named: &TopicModule) -> Extension<E> {
    Extension::new(named.module.clone(), &named.config)
}

impl TopicState {
    /// A topic as producing to it would create it, to check a request against before that is done.
    pub fn to_be(partitions: u32) -> Self {
        let image = TopicImage {
            id: TopicId(Uuid::nil()),
            version: 0,
            config: BTreeMap::new(),
            follows_confluent: true,
            readers: Vec::new(),
            has_page_writes: serde::de::IgnoredAny,
            has_mixed_keys: false,
            partitions: Vec::new(),
        };
        let config = image.settings().expect("the defaults are settings that may be");
        Self { active_count: partitions, ..Self::new(Arc::new(image), config, Vec::new()) }
    }

    /// What metadata says, with the partitions that run.
    pub fn new(image: Arc<TopicImage>, config: TopicConfig, partitions: Vec<Option<Arc<PartitionHandle>>>) -> Self {
        let partitioner = config.partitioner.as_ref().map(|named| Arc::new(extension(named)));
        let validator = config.validator.as_ref().map(|named| Arc::new(extension(named).emitting(Emits::Nothing)));
        let active_count = image.active_count();
        let are_earlier_appends_decided = AtomicBool::new(false);
        let min_insync_replicas = image.rules().min_insync_replicas;
        Self {
            active_count,
            min_insync_replicas,
            image,
            config,
            partitions,
            partitioner,
            validator,
            are_earlier_appends_decided,
        }
    }

    /// Returns the existing partitions, in the order of their numbers.
    pub fn partitions(&self) -> impl Iterator<Item = &Arc<PartitionHandle>> {
        self.partitions.iter().flatten()
    }

    /// Whether it has partitions that are not active and not dropped yet.
    pub fn has_retiring(&self) -> bool {
        self.partitions.iter().skip(self.active_count as usize).any(Option::is_some)
    }

    /// Whether a produce calls a module: a partitioner or a validator.
    pub fn has_modules(&self) -> bool {
        self.validator.is_some() || self.partitioner.is_some()
    }

    /// Whether a validator or `schema.required` reads each record before it is stored.
    pub fn checks_records(&self) -> bool {
        self.validator.is_some() || self.config.schema_required != levada_model::RequiredSchemas::None
    }

    /// The replicas on this node, by number.
    pub fn replicas(&self) -> impl Iterator<Item = Arc<Partition>> {
        self.partitions().filter_map(|partition| partition.replica())
    }

    /// The partition of this number.
    pub fn partition(&self, index: PartitionIndex) -> Option<&Arc<PartitionHandle>> {
        self.partitions.get(index.0 as usize)?.as_ref()
    }

    fn update_partitions(&self, readers: &Arc<WaitingReaders>) {
        for partition in self.partitions() {
            partition.join_topic(readers, &self.config, self.image.version);
        }
    }
}
