//! The topics that run on this node, by name and by id. Readers look them up without a lock; the reconciler changes
//! them.
//!
//! Not here: one topic with its settings and partitions (`topic`).

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::{ArcSwap, Guard};
use levada_coordinator::{TopicInfo, TopicsView, split_vote};
use levada_extension::TopicPartition;
use levada_membership::Metadata;
use levada_metadata::PartitionImage;
use levada_model::{ModuleRef, Offset, PartitionIndex, SharedMap, TopicId, TopicName};
use levada_object_store::StoreRoot;
use levada_partition::LogDirectory;
use levada_peers::PeerClient;
use tokio::sync::Notify;

use crate::handle::{PartitionHandle, Watches};
use crate::passes::PassQueue;
use crate::routes::Routes;
use crate::topic::Topic;

/// A coordinator that has missed more changes of topics checks all its groups.
const CHANGES_KEPT: usize = 1_024;

#[derive(Clone, Default)]
pub struct Topics {
    by_name: SharedMap<TopicName, Arc<Topic>>,
    by_id: SharedMap<TopicId, Arc<Topic>>,
}

/// The topics at this moment, replaced as a whole.
pub struct Catalog {
    pub(crate) routes: Arc<Routes>,
    watches: Arc<Watches>,
    topics: ArcSwap<Topics>,
    /// Counts changes of topics and partitions; increased after each.
    version: AtomicU64,
    /// The topics of the last changes, oldest first. Locked while the version is increased.
    last_changes: parking_lot::Mutex<VecDeque<TopicId>>,
    /// Notified of each such change.
    changed: Arc<Notify>,
    /// The queue in which long passes over partitions wait.
    pub passes: PassQueue,
}

impl Catalog {
    /// A catalog without topics. Needs a Tokio runtime.
    pub fn new(
        directory: Arc<LogDirectory>,
        metadata: Arc<dyn Metadata>,
        peers: Arc<PeerClient>,
        store: Option<StoreRoot>,
    ) -> Self {
        Self {
            routes: Arc::new(Routes::new(directory, metadata, peers, store)),
            watches: Arc::default(),
            topics: ArcSwap::default(),
            version: AtomicU64::new(0),
            last_changes: parking_lot::Mutex::default(),
            changed: Arc::default(),
            passes: PassQueue::new(),
        }
    }

    /// A partition without a replica on this node. No topic has it yet.
    pub fn new_partition(
        &self,
        topic: TopicId,
        index: PartitionIndex,
        row: Arc<PartitionImage>,
    ) -> Arc<PartitionHandle> {
        PartitionHandle::new(&self.routes, &self.watches, topic, index, row)
    }

    /// The way to partitions on other nodes.
    pub fn routes(&self) -> &Arc<Routes> {
        &self.routes
    }

    pub fn topics(&self) -> Guard<Arc<Topics>> {
        self.topics.load()
    }

    /// The topic of this name.
    pub fn get(&self, name: &TopicName) -> Option<Arc<Topic>> {
        self.topics.load().by_name.get(name).cloned()
    }

    /// Adds a topic. If it had another name, it loses that one.
    pub fn insert(&self, topic: &Arc<Topic>) {
        self.topics.rcu(|topics| {
            let mut topics = Topics::clone(topics);
            if let Some(renamed) = topics.by_id.insert(topic.id(), topic.clone()) {
                topics.by_name.remove(renamed.name());
            }
            topics.by_name.insert(topic.name().clone(), topic.clone());
            topics
        });
        self.note_change(topic.id());
    }

    pub fn remove(&self, topic: &Topic) {
        self.topics.rcu(|topics| {
            let mut topics = Topics::clone(topics);
            topics.by_id.remove(&topic.id());
            topics.by_name.remove(topic.name());
            topics
        });
        self.routes.directory.counters().active_topics.forget(topic.id());
        self.note_change(topic.id());
    }

    /// Says that records of a topic were read and counted.
    pub fn note_read(&self, topic: &Topic) {
        self.routes.directory.counters().active_topics.note(topic.id(), &topic.next_report);
    }

    /// Says that a topic's partitions came or went.
    pub fn note_change(&self, topic: TopicId) {
        let mut last_changes = self.last_changes.lock();
        if last_changes.len() == CHANGES_KEPT {
            last_changes.pop_front();
        }
        last_changes.push_back(topic);
        self.version.fetch_add(1, Ordering::AcqRel);
        self.changed.notify_one();
    }

    /// Notified of changes; for one task alone.
    pub fn changed(&self) -> &Arc<Notify> {
        &self.changed
    }
}

impl TopicsView for Catalog {
    fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    fn changed_since(&self, version: u64) -> Option<Vec<TopicId>> {
        let last_changes = self.last_changes.lock();
        let missed = usize::try_from(self.version() - version).ok()?;
        Some(last_changes.range(last_changes.len().checked_sub(missed)?..).copied().collect())
    }

    fn topic(&self, name: &TopicName) -> Option<TopicInfo> {
        let topic = self.get(name)?;
        let partitions = topic.state().partitions().map(|partition| partition.index()).collect();
        Some(TopicInfo { id: topic.id(), partitions })
    }

    fn has(&self, id: TopicId) -> bool {
        // A topic that this node could not open yet is not deleted.
        self.topics().by_id(id).is_some() || self.routes.metadata.image().topics.by_id(id).is_some()
    }

    fn ends(&self, id: TopicId) -> Vec<(PartitionIndex, Offset)> {
        let Some(topic) = self.topics().by_id(id).cloned() else { return Vec::new() };
        let state = topic.state();
        state.partitions().map(|partition| (partition.index(), partition.last_stable_offset())).collect()
    }

    fn retains(&self, at: TopicPartition, offset: Offset) -> bool {
        let Some(topic) = self.topics().by_id(at.topic).cloned() else { return self.has(at.topic) };
        topic.state().partition(at.partition).is_some_and(|partition| {
            // Without a replica, this node learns the log start for the next check.
            partition.watch();
            let log_start = partition.log_start();
            offset >= log_start || partition.high_watermark() > log_start
        })
    }

    fn assignor_version(&self, vote: &str) -> Option<u32> {
        let module = ModuleRef::in_setting(split_vote(vote).0)?;
        let image = self.routes.metadata.image();
        let active = image.modules.get(&module.name)?.active;
        module.version.is_none().then_some(active)
    }
}

impl Topics {
    /// Returns all topics, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.by_name.values()
    }

    /// Returns the topics whose names come after `after`.
    pub fn after(&self, after: Option<&TopicName>) -> impl Iterator<Item = &Arc<Topic>> {
        use std::ops::Bound::{Excluded, Unbounded};
        let from = after.map_or(Unbounded, Excluded);
        self.by_name.range((from, Unbounded)).map(|(_, topic)| topic)
    }

    /// The topic of this name.
    pub fn by_name(&self, name: &TopicName) -> Option<&Arc<Topic>> {
        self.by_name.get(name)
    }

    /// The topic with this identity.
    pub fn by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.by_id.get(&id)
    }

    /// Returns the id of each topic that was added or removed since `old`, with the topic if it was added.
    pub fn changes<'a>(&'a self, old: &'a Self) -> impl Iterator<Item = (TopicId, Option<&'a Arc<Topic>>)> {
        self.by_id.changes(&old.by_id).map(|(id, _, new)| (*id, new))
    }

    pub fn count(&self) -> usize {
        self.by_name.len()
    }
}
