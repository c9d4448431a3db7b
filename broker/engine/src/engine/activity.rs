//! Numbers of each topic, group and module, for metric samples. They come from memory, never from a file.

use std::collections::BTreeMap;
use std::time::Duration;

use levada_model::{Denied, GroupName, ModuleDigest, Operation, Principal, Resource, Timestamp, TopicId, TopicName};
use levada_partition::Latencies;
use levada_threads::boxed;

use super::{Engine, Stats};
use crate::catalog::Topic;
use crate::groups::GroupActivity;

/// The counters of the engine at one moment.
#[derive(Clone, Debug)]
pub struct Activity {
    /// Those of the engine as a whole.
    pub stats: Stats,
    /// How long appends took.
    pub append_latencies: Latencies,
    /// The topics, without the broker's own.
    pub topics: BTreeMap<TopicId, TopicActivity>,
    /// The groups of all nodes, without the broker's own.
    pub groups: BTreeMap<GroupName, GroupActivity>,
    /// The CPU time of each loaded version of a module since it was loaded.
    pub module_cpu: BTreeMap<ModuleDigest, Duration>,
}

/// The counters of a topic since the start. The stored numbers fall when a partition is dropped.
#[derive(Clone, Debug)]
pub struct TopicActivity {
    /// Its name.
    pub name: TopicName,
    /// Records that this node stored as a leader.
    pub records_in: u64,
    /// Bytes of batches that this node stored as a leader.
    pub bytes_in: u64,
    /// Records that were read, before any filter.
    pub records_out: u64,
}

impl Engine {
    /// The time of the engine's clock.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        self.parts.context.directory.now()
    }

    /// Checks that `who` may see the activity, which names all topics and groups. It is the same for all clients, so that it is
    /// read once for all of them.
    ///
    /// # Errors
    /// If `who` may not describe the cluster.
    pub fn authorize_activity(&self, who: &Principal) -> Result<(), Denied> {
        self.parts.context.authorize(who, Operation::Describe, Resource::Cluster)
    }

    /// The counters now. The cost grows with the number of partitions and of committed offsets.
    #[boxed]
    pub async fn activity(&self) -> Activity {
        let groups = self.group_activity().await;
        let context = &self.parts.context;
        let catalog = context.catalog.topics();
        let topics = catalog.iter().filter(|topic| !topic.name().is_internal());
        Activity {
            stats: self.stats(),
            append_latencies: context.directory.counters().append_latencies.snapshot(),
            topics: topics.map(|topic| (topic.id(), topic_activity(topic))).collect(),
            groups,
            module_cpu: context.modules.cpu_times().into_iter().collect(),
        }
    }

    /// Only the groups of [`activity`](Self::activity).
    #[boxed]
    pub async fn group_activity(&self) -> BTreeMap<GroupName, GroupActivity> {
        self.parts.groups.activity().await
    }
}

fn topic_activity(topic: &Topic) -> TopicActivity {
    let state = topic.state();
    TopicActivity {
        name: topic.name().clone(),
        records_in: state.replicas().map(|partition| partition.appended().records.get()).sum(),
        bytes_in: state.replicas().map(|partition| partition.appended().bytes.get()).sum(),
        records_out: topic.records_read().get(),
    }
}
