//! What a backup has of a group: its offsets, starts and settings, or its queue. Not here: members, locks, and offsets
//! of open transactions, which a restored cluster does not have.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_extension::TopicPartition;
use levada_model::{GroupName, Offset, PartitionIndex, QueueConfig, QueueEpoch, Timestamp, TopicId, TopicName};
use serde::{Deserialize, Serialize};

use crate::records::{HeadRecord, Key, OffsetRecord, PositionRecord, QueueKey, SettingsRecord, StartRecord};
use crate::{Committed, CoordinatorRecord, Generation, QueueCounts, QueueOwner, Start};

/// A group in a backup. The names of the fields are part of that format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedGroup {
    pub name: GroupName,
    pub offsets: Vec<(TopicPartition, Committed)>,
    pub(crate) starts: Vec<SavedStart>,
    pub(crate) session_timeout_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) assignor: Option<Arc<str>>,
    /// The queue of this name, or only its settings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<SavedQueue>,
}

/// A queue in a backup. The names of the fields are part of that format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedQueue {
    /// The first unfinished offset of each partition.
    pub oldest: Vec<(TopicPartition, Offset)>,
    pub(crate) topics: BTreeMap<TopicId, TopicName>,
    pub(crate) topic: Option<TopicName>,
    pub(crate) config: QueueConfig,
    /// The epoch of the queue, or `None` if the name has only settings.
    pub(crate) epoch: Option<QueueEpoch>,
    pub(crate) creator: Arc<str>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) owner: Option<QueueOwner>,
    pub(crate) counts: QueueCounts,
}

/// Where a group started to read a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SavedStart {
    pub(crate) topic: TopicId,
    pub(crate) start: Option<Start>,
    pub(crate) ends: Vec<(PartitionIndex, Offset)>,
}

impl SavedGroup {
    /// A group without offsets and settings.
    pub fn new(name: GroupName) -> Self {
        Self { name, offsets: Vec::new(), starts: Vec::new(), session_timeout_ms: None, assignor: None, queue: None }
    }

    /// The records from which a coordinator loads the group. All are stored `now`, so that the offsets do not expire at
    /// once.
    ///
    /// `end_of` returns the end of a restored partition; none if it does not exist. No offset is above it: the group
    /// would skip the new records that get the offsets of lost ones.
    pub fn records(&self, now: Timestamp, end_of: &dyn Fn(TopicPartition) -> Option<Offset>) -> Vec<CoordinatorRecord> {
        let mut records = Vec::new();
        for SavedStart { topic, start, ends } in &self.starts {
            let ends = ends.iter().filter_map(|&(partition, end)| {
                Some((partition, end.min(end_of(TopicPartition { topic: *topic, partition })?)))
            });
            let value = StartRecord { start: *start, fixed_at: now, ends: ends.collect() }.encode();
            records.push(Key::Start(*topic).record(&self.name, Some(value)));
        }
        for (partition, committed) in &self.offsets {
            let Some(end) = end_of(*partition) else { continue };
            let committed = Committed { offset: committed.offset.min(end), committed_at: now, ..committed.clone() };
            records.push(Key::Offset(*partition).record(&self.name, Some(OffsetRecord::Committed(committed).encode())));
        }
        let settings = SettingsRecord { session_timeout_ms: self.session_timeout_ms, assignor: self.assignor.clone() };
        if settings != SettingsRecord::default() {
            records.push(Key::Settings.record(&self.name, Some(settings.encode())));
        }
        records.extend(self.queue.iter().flat_map(|queue| queue.records(&self.name, now, end_of)));
        records
    }
}

impl SavedQueue {
    /// The queue is paused, because it will repeat the records that were finished after its oldest open one.
    fn records(
        &self,
        name: &GroupName,
        now: Timestamp,
        end_of: &dyn Fn(TopicPartition) -> Option<Offset>,
    ) -> Vec<CoordinatorRecord> {
        let Self { oldest, topics, topic, config, epoch, creator, owner, counts } = self.clone();
        // The original queue may have had resets after the backup, so the following epochs may have receipts too.
        let epoch = epoch.map(|epoch| QueueEpoch(epoch.0.wrapping_add(now.0 as u32 | 1 << 31)));
        let generation = Generation::default();
        let head = HeadRecord { epoch, is_paused: epoch.is_some(), generation, counts, topic, creator, config, owner };
        let positions = oldest.into_iter().filter_map(|(partition, oldest)| {
            let position = PositionRecord::new(topics.get(&partition.topic)?, oldest.min(end_of(partition)?), None);
            Some(QueueKey::Position(partition).record(name, Some(position.encode())))
        });
        [QueueKey::Head.record(name, Some(head.encode()))].into_iter().chain(positions).collect()
    }
}
