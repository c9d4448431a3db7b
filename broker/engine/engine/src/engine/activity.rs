//! Numbers of each topic, group and module, for metric samples. They come from memory, never from a file.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use levada_model::{
    CollectTree, Denied, GroupName, ModuleDigest, Operation, Principal, Resource, SharedMap, Timestamp, TopicId,
    TopicName,
};
use levada_partition::Latencies;
use levada_running_coordinators::{GroupActivity, GroupSelection};
use levada_threads::boxed;
use levada_topic_catalog::{Catalog, Topic, Topics, Visits};

use super::{Engine, TopicStats};

/// The counters of the engine at one moment.
#[derive(Clone, Debug)]
pub struct Activity {
    /// Bytes of batches appended.
    pub appended_bytes: u64,
    /// Bytes of batches read.
    pub read_bytes: u64,
    /// Records that validators rejected.
    pub records_rejected: u64,
    /// Records that were copied to dead letters.
    pub dead_letters: u64,
    /// Bytes of all log segments on this node. The size of an idle topic counts from its last visit.
    pub log_bytes: u64,
    /// Transactions that are open or being ended, of the coordinators that are loaded.
    pub transactions_open: u64,
    /// How long appends took.
    pub append_latencies: Latencies,
    /// The topics, without the broker's own. One whose counters have not changed keeps its pointer.
    pub topics: SharedMap<TopicId, Arc<TopicStats>>,
    /// The groups with members and those with the highest lag, from all nodes, without the broker's own.
    pub groups: BTreeMap<GroupName, GroupActivity>,
    /// The number of all groups, without the broker's own.
    pub group_count: u64,
    /// The CPU time of each loaded version of a module since it was loaded.
    pub module_cpu: BTreeMap<ModuleDigest, Duration>,
}

/// The numbers of each topic at its last visit.
#[derive(Default)]
pub(super) struct TopicTotals {
    visits: Visits,
    known: Topics,
    counters: SharedMap<TopicId, Arc<TopicStats>>,
    sizes: BTreeMap<TopicId, u64>,
    /// The sum of `sizes`.
    log_bytes: u64,
}

impl Engine {
    /// The time of the engine's clock.
    pub fn now(&self) -> Timestamp {
        self.parts.context.directory.now()
    }

    /// Checks that `who` may see the activity, which names all topics and groups. It is the same for all clients, so
    /// that it is read once for all of them.
    ///
    /// # Errors
    /// If `who` may not describe the cluster.
    pub fn authorize_activity(&self, who: &Principal) -> Result<(), Denied> {
        self.parts.context.authorize(who, Operation::Describe, Resource::Cluster)
    }

    /// The counters now. It is meant to be called every second: each call checks what is in use, and a part of the
    /// rest.
    #[boxed]
    pub async fn activity(&self) -> Activity {
        self.parts.groups.rank_next();
        let (groups, group_count) = self.parts.groups.activity(&GroupSelection::Sampled).await;
        let context = &self.parts.context;
        let mut totals = self.parts.topic_totals.lock();
        totals.update(&context.catalog);
        let logs = context.directory.counters();
        Activity {
            appended_bytes: logs.appended_bytes.get(),
            read_bytes: logs.read_bytes.get(),
            records_rejected: context.counters.records_rejected.get(),
            dead_letters: context.counters.dead_letters.get(),
            log_bytes: totals.log_bytes,
            transactions_open: self.parts.transactions.open_count(),
            append_latencies: logs.append_latencies.snapshot(),
            topics: totals.counters.clone(),
            groups,
            group_count,
            module_cpu: context.modules.cpu_times().into_iter().collect_tree(),
        }
    }

    /// The groups of all nodes, without the broker's own. With a topic, those that do not read it may be missing.
    #[boxed]
    pub async fn group_activity(&self, topic: Option<&TopicName>) -> BTreeMap<GroupName, GroupActivity> {
        self.parts.groups.activity(&topic.cloned().map_or(GroupSelection::All, GroupSelection::Readers)).await.0
    }
}

impl TopicTotals {
    fn update(&mut self, catalog: &Catalog) {
        let visited = self.visits.next(catalog);
        let topics = Topics::clone(&catalog.topics());
        let old = std::mem::replace(&mut self.known, topics.clone());
        for (id, new) in topics.changes(&old) {
            self.counters.remove(&id);
            self.log_bytes -= self.sizes.remove(&id).unwrap_or(0);
            new.inspect(|topic| self.visit(topic));
        }
        visited.iter().filter(|topic| topics.by_id(topic.id()).is_some()).for_each(|topic| self.visit(topic));
    }

    fn visit(&mut self, topic: &Topic) {
        let counters = TopicStats::of(topic);
        let size_bytes = counters.log_bytes;
        self.log_bytes = self.log_bytes + size_bytes - self.sizes.insert(topic.id(), size_bytes).unwrap_or(0);
        if !topic.name().is_internal() && self.counters.get(&topic.id()).is_none_or(|old| **old != counters) {
            self.counters.insert(topic.id(), Arc::new(counters));
        }
    }
}
