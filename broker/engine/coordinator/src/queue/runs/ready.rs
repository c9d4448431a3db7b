//! The index of what a queue can deliver: runs without keys, and single records that are the first open ones of their
//! keys.

use std::collections::BTreeSet;

use levada_extension::TopicPartition;
use levada_model::Offset;

use super::{RecordLocation, locations_of, partitions_of};
use crate::QueueScope;

/// The caller names each entry with the [failures](super::Run::failures) of its run.
#[derive(Clone, Debug, Default)]
pub(super) struct ReadyIndex {
    by_offset: BTreeSet<RecordLocation>,
    by_failures: BTreeSet<(TopicPartition, u16, Offset)>,
}

impl ReadyIndex {
    pub(super) fn insert(&mut self, location: RecordLocation, failures: u16) {
        self.by_offset.insert(location);
        self.by_failures.insert((location.0, failures, location.1));
    }

    pub(super) fn remove(&mut self, location: RecordLocation, failures: u16) {
        if self.by_offset.remove(&location) {
            self.by_failures.remove(&(location.0, failures, location.1));
        }
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        partitions_of(&self.by_offset)
    }

    /// The entries that a scope takes, in the order of their delivery.
    pub(super) fn of(&self, partition: TopicPartition, scope: &QueueScope) -> Box<dyn Iterator<Item = Offset> + '_> {
        let (fewest, most) = match scope {
            QueueScope::Topic | QueueScope::Partitions(_) => {
                return Box::new(self.by_offset.range(locations_of(partition)).map(|(_, offset)| *offset));
            }
            QueueScope::Untried | QueueScope::Probe => (0, 0),
            QueueScope::Retries => (1, u16::MAX),
        };
        let entries = self.by_failures.range((partition, fewest, Offset(0))..=(partition, most, Offset(u64::MAX)));
        Box::new(entries.map(|(.., offset)| *offset))
    }

    /// The last entry without failures, up to an offset.
    pub(super) fn last_untried(&self, partition: TopicPartition, last: Offset) -> Option<Offset> {
        let mut entries = self.by_failures.range((partition, 0, Offset(0))..=(partition, 0, last));
        entries.next_back().map(|(.., offset)| *offset)
    }
}
