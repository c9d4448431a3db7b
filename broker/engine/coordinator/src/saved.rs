//! What a backup has of a group: its offsets, starts and settings. Not here: members, and offsets of open transactions, which
//! a restored cluster does not have.

use levada_extension::TopicPartition;
use levada_model::{GroupName, Offset, PartitionIndex, Timestamp, TopicId};
use serde::{Deserialize, Serialize};

use crate::records::{OffsetKey, OffsetRecord, SettingsRecord, StartKey, StartRecord};
use crate::{Committed, CoordinatorRecord, Start};

/// A group in a backup. The names of the fields are part of that format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedGroup {
    /// Its name.
    pub name: GroupName,
    /// Its committed offsets.
    pub offsets: Vec<(TopicPartition, Committed)>,
    pub(crate) starts: Vec<SavedStart>,
    pub(crate) session_timeout_ms: Option<u64>,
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
    #[must_use]
    pub fn new(name: GroupName) -> Self {
        Self { name, offsets: Vec::new(), starts: Vec::new(), session_timeout_ms: None }
    }

    /// The records from which a coordinator loads the group. All are stored `now`, so that the offsets do not expire at once.
    ///
    /// `end_of` returns the end of a restored partition; none if it does not exist. No offset is above it: the group would skip
    /// the new records that get the offsets of lost ones.
    pub fn records(&self, now: Timestamp, end_of: &dyn Fn(TopicPartition) -> Option<Offset>) -> Vec<CoordinatorRecord> {
        let mut records = Vec::new();
        for SavedStart { topic, start, ends } in &self.starts {
            let ends = ends.iter().filter_map(|&(partition, end)| {
                Some((partition, end.min(end_of(TopicPartition { topic: *topic, partition })?)))
            });
            let key = StartKey { group: self.name.clone(), topic: *topic }.encode();
            let value = StartRecord { start: *start, fixed_at: now, ends: ends.collect() }.encode();
            records.push(CoordinatorRecord { key, value: Some(value) });
        }
        for (partition, committed) in &self.offsets {
            let Some(end) = end_of(*partition) else { continue };
            let committed = Committed { offset: committed.offset.min(end), committed_at: now, ..committed.clone() };
            let key = OffsetKey { group: self.name.clone(), partition: *partition }.encode();
            records.push(CoordinatorRecord { key, value: Some(OffsetRecord::Committed(committed).encode()) });
        }
        if let Some(session_timeout_ms) = self.session_timeout_ms {
            let value = SettingsRecord { session_timeout_ms }.encode();
            records.push(CoordinatorRecord { key: SettingsRecord::key(&self.name), value: Some(value) });
        }
        records
    }
}
