//! How far the processors have read the tables of a topic, so that compaction keeps what they still need. Not here: who
//! reports these positions (`levada_processors`).

use levada_model::{Offset, PartitionIndex, ProcessorName, TopicId, TopicName};
use serde::{Deserialize, Serialize};

use crate::{Image, ProcessorSpec};

/// The committed positions of a processor in one topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReadPositions {
    pub processor: ProcessorName,
    /// The positions count only until the processor is reset or deleted.
    pub reset_epoch: u64,
    /// The next offset of each partition.
    pub offsets: Vec<Offset>,
}

/// What compaction keeps in a partition for the processors that have not read it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnreadRecords {
    pub tombstones_from: Offset,
    /// A join that looks up rows also needs those that have been replaced.
    pub versions_from: Offset,
}

impl UnreadRecords {
    /// No processor needs anything.
    pub const NONE: Self = Self { tombstones_from: Offset(u64::MAX), versions_from: Offset(u64::MAX) };
}

impl Image {
    /// The topics that a processor reads as tables, each with its name in the definition and its name in the metadata.
    /// A materialized view has none, because it reads current rows.
    pub fn tables_read_by<'a>(
        &'a self,
        name: &'a ProcessorName,
        spec: &'a ProcessorSpec,
    ) -> impl Iterator<Item = (&'a TopicName, TopicName)> {
        let sources = spec.sources.iter().map(|source| &source.topic);
        let tables =
            sources.filter(|topic| spec.view().is_none() && !topic.is_internal() && spec.reads_as_table(topic));
        tables.map(|topic| {
            let hidden = self.rebuild_of_shadow(name).and_then(|rebuild| rebuild.hidden_topic(topic));
            (topic, hidden.unwrap_or_else(|| topic.clone()))
        })
    }

    /// A processor that has reported no position needs the whole partition.
    pub fn unread_records(&self, id: TopicId, partition: PartitionIndex) -> UnreadRecords {
        let mut unread = UnreadRecords::NONE;
        let Some((topic_name, topic)) = self.topics.by_id(id) else { return unread };
        for (name, processor) in self.processors.iter() {
            // The first test saves parsing most definitions.
            if processor.spec.source(topic_name).is_none() && self.rebuild_of_shadow(name).is_none() {
                continue;
            }
            let mut tables = self.tables_read_by(name, &processor.spec);
            let Some((table, _)) = tables.find(|(_, stored_name)| stored_name == topic_name) else { continue };
            let reported = topic.readers.iter().find(|reader| reader.processor == *name && self.is_current(reader));
            let next =
                reported.and_then(|reader| reader.offsets.get(partition.0 as usize)).map_or(Offset(0), |next| *next);
            unread.tombstones_from = unread.tombstones_from.min(next);
            if self.needs_versions(name, table) {
                unread.versions_from = unread.versions_from.min(next);
            }
        }
        unread
    }

    /// Whether a processor, or a later stage of its query, looks up the rows that a table had at earlier times.
    pub fn needs_versions(&self, name: &ProcessorName, table: &TopicName) -> bool {
        let stages = self.stages(name);
        let mut specs = stages.iter().filter_map(|stage| self.processors.get(stage)).map(|stage| &stage.spec);
        specs.any(|spec| self.looks_up(spec, &|topic| topic == table))
    }

    /// Replaces the positions of a topic's readers.
    pub(crate) fn note_read_positions(&mut self, topics: &[(TopicId, Vec<ReadPositions>)]) {
        for (id, readers) in topics {
            self.mark_topic(*id, |topic| topic.readers.clone_from(readers));
        }
    }

    fn is_current(&self, reader: &ReadPositions) -> bool {
        reader.reset_epoch == self.resets.get(&reader.processor).map_or(0, |reset| reset.epoch)
    }
}
