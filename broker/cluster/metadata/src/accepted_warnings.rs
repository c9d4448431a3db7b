//! What `ACCEPT WARNINGS` has acknowledged for a result. Counts can fall, so an acceptance names positions and epochs.
//! Not here: how the positions are found, and which readers an acceptance covers (`levada_processors`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_model::{Offset, PartitionIndex, ProcessorName, Timestamp, TopicId, TopicName, WarningCode};
use serde::{Deserialize, Serialize};

use crate::Image;

/// The occurrences that the last `ACCEPT WARNINGS` of a result has seen, in that result and in its sources.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AcceptedWarnings {
    pub processors: BTreeMap<ProcessorName, AcceptedOfProcessor>,
    /// The warnings that the metadata store for a topic. The next occurrence removes its entry.
    pub of_topics: BTreeSet<(TopicName, WarningCode)>,
    /// Unused. The format of the row requires it.
    pub log_starts: Vec<(PartitionIndex, Offset)>,
}

/// The accepted occurrences in one processor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AcceptedOfProcessor {
    /// The processor's reset epoch. After a reset, the same positions belong to new occurrences.
    pub reset_epoch: u64,
    /// For each partition with warnings, the last occurrence.
    pub partitions: Vec<(TopicId, PartitionIndex, Occurrence)>,
    /// For each warning that follows from the metadata, a number that changes when its cause occurs again.
    pub events: BTreeMap<WarningCode, u64>,
}

/// When a task has committed the cause of a warning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Occurrence {
    /// The position of the task after that commit.
    pub position: Offset,
    pub time: Timestamp,
}

impl Occurrence {
    /// Whether `other` is not later. A timer can fail without moving the position, an unclean election can move the
    /// position back, and the clocks of nodes differ. So both the position and the time count.
    pub fn covers(self, other: Self) -> bool {
        other.position <= self.position && other.time <= self.time
    }

    /// The earliest occurrence that covers both.
    #[must_use]
    pub fn latest(self, other: Self) -> Self {
        Self { position: self.position.max(other.position), time: self.time.max(other.time) }
    }
}

impl AcceptedWarnings {
    /// What was accepted of a processor since its last reset.
    pub fn of_processor(&self, name: &ProcessorName, reset_epoch: u64) -> Option<&AcceptedOfProcessor> {
        self.processors.get(name).filter(|accepted| accepted.reset_epoch == reset_epoch)
    }
}

impl AcceptedOfProcessor {
    /// The last accepted occurrence. When keys are repartitioned, the findings move to another topic, where the time
    /// decides alone.
    pub fn in_partition(&self, topic: TopicId, partition: PartitionIndex) -> Option<Occurrence> {
        if self.partitions.iter().all(|(id, ..)| *id != topic) {
            let time = self.partitions.iter().map(|(.., occurrence)| occurrence.time).max()?;
            return Some(Occurrence { position: Offset(u64::MAX), time });
        }
        let found = self.partitions.iter().find(|(id, index, _)| (*id, *index) == (topic, partition));
        found.map(|(.., occurrence)| *occurrence)
    }
}

impl Image {
    /// The last acceptance for the result in a topic.
    pub fn accepted_warnings(&self, topic: &TopicName) -> Option<&AcceptedWarnings> {
        self.results.get(topic)?.accepted.as_ref()
    }

    /// Notes a new occurrence of a topic's warning, so that no earlier acceptance covers it.
    pub(crate) fn warn_again(&mut self, topic: &TopicName, code: WarningCode) {
        let entry = (topic.clone(), code);
        for (name, result) in &self.results.clone() {
            if result.accepted.as_ref().is_some_and(|accepted| accepted.of_topics.contains(&entry)) {
                let mut result = result.clone();
                Arc::make_mut(&mut result).accepted.get_or_insert_default().of_topics.remove(&entry);
                self.results.insert(name.clone(), result);
            }
        }
    }
}
