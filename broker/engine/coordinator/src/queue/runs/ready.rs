//! The index of what a queue can deliver: runs without keys, and single records that are the first open ones of their
//! keys.

use levada_extension::TopicPartition;
use levada_model::Offset;

use super::{RecordLocation, offsets_from, partitions_of};
use crate::QueueScope;
use crate::queue::host::QueueResources;
use crate::queue::paged::PagedMap;

/// The caller names each entry with the [failures](super::Run::failures) of its run.
#[derive(Clone, Debug)]
pub(super) struct ReadyIndex {
    by_offset: PagedMap<RecordLocation, ()>,
    by_failures: PagedMap<(TopicPartition, u16, Offset), ()>,
}

impl ReadyIndex {
    pub(super) fn new(resources: &QueueResources) -> Self {
        Self { by_offset: PagedMap::new(resources), by_failures: PagedMap::new(resources) }
    }

    pub(super) fn insert(&mut self, location: RecordLocation, failures: u16) {
        self.by_offset.insert(location, ());
        self.by_failures.insert((location.0, failures, location.1), ());
    }

    pub(super) fn remove(&mut self, location: RecordLocation, failures: u16) {
        if self.by_offset.remove(location).is_some() {
            self.by_failures.remove((location.0, failures, location.1));
        }
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = TopicPartition> {
        partitions_of(&self.by_offset)
    }

    /// The entries that a scope takes, in the order of their delivery.
    pub(super) fn of(&self, partition: TopicPartition, scope: &QueueScope) -> Box<dyn Iterator<Item = Offset> + '_> {
        let (fewest, most) = match scope {
            QueueScope::Topic | QueueScope::Partitions(_) => {
                return Box::new(offsets_from(&self.by_offset, (partition, Offset(0))));
            }
            QueueScope::Untried | QueueScope::Probe => (0, 0),
            QueueScope::Retries => (1, u16::MAX),
        };
        let entries = self.by_failures.iter_from((partition, fewest, Offset(0)));
        let last = (partition, most, Offset(u64::MAX));
        Box::new(entries.take_while(move |(key, ())| *key <= last).map(|((.., offset), ())| *offset))
    }

    /// The last entry without failures, up to an offset.
    pub(super) fn last_untried(&self, partition: TopicPartition, last: Offset) -> Option<Offset> {
        let &((found, _, offset), ()) = self.by_failures.last_up_to((partition, 0, last))?;
        (found == partition).then_some(offset)
    }

    /// Returns the memory that is left in use.
    pub(super) fn evict(&mut self) -> usize {
        self.by_offset.evict();
        self.by_failures.evict();
        self.by_offset.memory_bytes() + self.by_failures.memory_bytes()
    }
}
