//! Random topics, settings and partitions.

use std::sync::Arc;

use levada_metadata::{PartitionImage, Stage};
use levada_model::{LeaderEpoch, Offset, PartitionIndex, TableConfig, TierConfig, TopicId, TopicName};
use serde_json::{Value, json};

use super::draw::Draw;

/// The topic that a command names. It has no partitions if it does not exist.
pub(super) struct NamedTopic<'a> {
    pub(super) name: TopicName,
    pub(super) id: TopicId,
    pub(super) version: u64,
    pub(super) partitions: &'a [Arc<PartitionImage>],
}

impl<'a> Draw<'a> {
    pub(super) fn topic_name(&mut self) -> TopicName {
        TopicName::new(self.pick(&["a", "b", "c", "__modules"])).expect("within the rule")
    }

    /// Draws a topic, but never that of a processor's state, which only the commands about its processor change.
    pub(super) fn topic(&mut self) -> NamedTopic<'a> {
        let topics = &self.image.topics;
        let other = self.topic_name();
        let name =
            self.existing(topics.keys().filter(|name| !name.as_str().starts_with("__processor.")).cloned(), other);
        let Some(topic) = topics.get(&name) else {
            return NamedTopic { name, id: TopicId(self.id()), version: 1, partitions: &[] };
        };
        NamedTopic { name, id: self.topic_id_near(topic.id), version: topic.version, partitions: &topic.partitions }
    }

    /// Usually the id that fits.
    pub(super) fn topic_id_near(&mut self, fitting: TopicId) -> TopicId {
        if self.one_in(10) { TopicId(self.id()) } else { fitting }
    }

    /// Usually a partition in this stage. One that does not exist has the default row.
    pub(super) fn partition(&mut self, topic: &NamedTopic<'_>, stage: Stage) -> (PartitionIndex, Arc<PartitionImage>) {
        let fitting = (0..).zip(topic.partitions).filter(|(_, row)| row.stage == stage).map(|(index, _)| index);
        let other: u32 = self.below(6);
        let index = self.existing(fitting, other);
        (PartitionIndex(index), topic.partitions.get(index as usize).cloned().unwrap_or_default())
    }

    /// Usually the epoch of this row.
    pub(super) fn epoch(&mut self, row: &PartitionImage) -> LeaderEpoch {
        LeaderEpoch(row.leader_epoch.0 + self.pick(&[-1, 0, 0, 0, 0, 0, 0, 0, 0, 1]))
    }

    pub(super) fn end(&mut self, topic: &NamedTopic<'_>) -> (PartitionIndex, LeaderEpoch, Offset) {
        let (index, row) = self.partition(topic, Stage::Retiring);
        (index, self.epoch(&row), Offset(1 + self.below::<u64>(99)))
    }

    pub(super) fn setting(&mut self) -> (String, Value) {
        let (name, value) = match self.below(12) {
            0_u8 => (self.pick(&["x", "y"]), json!(self.below::<u8>(256))),
            1 => ("partitioner", json!(format!("module:{}", self.module()))),
            2 => ("partitioner", json!(format!("module:{}@{}", self.module(), self.pick(&[1, 2, 3])))),
            3 => ("replication.factor", json!(self.pick(&[1, 2, 3]))),
            4 => ("min.insync.replicas", json!(self.pick(&[1, 2, 3]))),
            5 => ("cleanup.policy", json!("compact")),
            _ => (self.pick(&[TierConfig::ENABLE, TableConfig::ENABLE]), json!(!self.one_in(4))),
        };
        (name.to_owned(), value)
    }

    pub(super) fn changed_setting(&mut self) -> (String, Option<Value>) {
        let (name, value) = self.setting();
        (name, self.maybe(|_| value))
    }
}
