//! Copies of the rows that the indexes of columns name. The rows of one value are spread over the log, and each read of
//! the log takes a whole batch. All indexes of a node share the copies. These take only memory that nothing else needs,
//! and the least used go first.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use levada_engine::{PartitionHandle, Topic};
use levada_extension::{CallRecord, SectionWriter};
use levada_model::{Header, LeaderEpoch, Offset, Record, Timestamp, TopicId};

use super::entries::{KeyHash, KeyLocation};
use crate::memory::Memory;

/// This part (1/N) of the copies goes at a time.
const DROPPED_PART: usize = 4;
/// The last use of a copy that no query has read.
const NEVER: u64 = 0;

/// A cache with at most one record for each key of a topic.
#[derive(Default)]
pub(super) struct RowCopies {
    rows: HashMap<(TopicId, KeyHash), Box<RowCopy>>,
    /// The memory of the copies, without the hash table.
    bytes: usize,
    /// Counts the reads.
    clock: u64,
    /// The count after the last sweep.
    kept: usize,
}

/// A partition as it was before some of its records were read.
#[derive(Clone)]
pub(crate) struct Origin {
    topic: TopicId,
    partition: Arc<PartitionHandle>,
    epoch: LeaderEpoch,
}

struct RowCopy {
    partition: Weak<PartitionHandle>,
    epoch: LeaderEpoch,
    offset: Offset,
    timestamp: Timestamp,
    record: Record,
    used: u64,
}

impl Origin {
    pub(crate) fn new(topic: &Topic, partition: &Arc<PartitionHandle>) -> Self {
        Self { topic: topic.id(), partition: partition.clone(), epoch: partition.leader_epoch() }
    }
}

impl RowCopies {
    /// Adds the row at a location to a section. Returns its size, or none if there is no copy.
    pub(super) fn read(
        &mut self,
        origin: &Origin,
        location: &KeyLocation,
        section: &mut SectionWriter,
    ) -> Option<usize> {
        let copy = self.rows.get_mut(&(origin.topic, location.key))?;
        if copy.offset != location.offset || !copy.is_of(origin) {
            return None;
        }
        self.clock += 1;
        copy.used = self.clock;
        let Record { key, value, headers } = &copy.record;
        section.push(copy.offset, copy.timestamp, key.as_deref(), value.as_deref(), headers);
        Some(copy.record.size_bytes())
    }

    /// Offers a record that an index has read. A row that no query has read is copied only while much memory is free.
    pub(super) fn offer(&mut self, memory: &Memory, origin: &Origin, key: KeyHash, record: &CallRecord<'_>) {
        let used = match self.rows.get(&(origin.topic, key)) {
            Some(known) if known.offset >= record.offset && known.is_of(origin) => return,
            Some(known) => known.used,
            None => NEVER,
        };
        self.remove(origin, key);
        let has_room = if used == NEVER { memory.is_half_unused() } else { memory.has_room_for_copies() };
        if has_room {
            self.insert(origin, key, record, used);
        }
        memory.set_copies(self.memory_bytes());
    }

    /// Keeps a copy of a row that a query has read from the log.
    pub(super) fn keep(&mut self, memory: &Memory, origin: &Origin, key: KeyHash, record: &CallRecord<'_>) {
        if self.rows.get(&(origin.topic, key)).is_some_and(|known| known.offset > record.offset && known.is_of(origin))
        {
            return;
        }
        self.remove(origin, key);
        self.clock += 1;
        self.insert(origin, key, record, self.clock);
        memory.set_copies(self.memory_bytes());
    }

    /// Returns whether there were any copies.
    pub(super) fn drop_least_used(&mut self, memory: &Memory) -> bool {
        let mut uses: Vec<_> = self.rows.values().map(|copy| copy.used).collect();
        if uses.is_empty() {
            return false;
        }
        let count = uses.len().div_ceil(DROPPED_PART);
        let last = *uses.select_nth_unstable(count - 1).1;
        let mut left = count;
        self.retain(&mut |_, copy| {
            let is_kept = copy.used > last || left == 0;
            left -= usize::from(!is_kept);
            is_kept
        });
        memory.set_copies(self.memory_bytes());
        true
    }

    pub(super) fn drop_topic(&mut self, memory: &Memory, topic: TopicId) {
        self.retain(&mut |own, _| own != topic);
        memory.set_copies(self.memory_bytes());
    }

    fn insert(&mut self, origin: &Origin, key: KeyHash, record: &CallRecord<'_>, used: u64) {
        let Some(copy) = RowCopy::new(origin, record, used) else { return };
        // Retention writes no tombstones.
        if self.rows.len() > 2 * self.kept {
            self.retain(&mut |_, copy| copy.partition.upgrade().is_some_and(|own| own.log_start() <= copy.offset));
        }
        self.bytes += copy.memory_bytes();
        self.rows.insert((origin.topic, key), copy);
    }

    fn remove(&mut self, origin: &Origin, key: KeyHash) {
        self.bytes -= self.rows.remove(&(origin.topic, key)).map_or(0, |copy| copy.memory_bytes());
    }

    fn retain(&mut self, is_kept: &mut dyn FnMut(TopicId, &RowCopy) -> bool) {
        for (_, gone) in self.rows.extract_if(|(topic, _), copy| !is_kept(*topic, copy)) {
            self.bytes -= gone.memory_bytes();
        }
        self.rows.shrink_to_fit();
        self.kept = self.rows.len();
    }

    fn memory_bytes(&self) -> usize {
        self.bytes + self.rows.capacity() * size_of::<((TopicId, KeyHash), Box<RowCopy>)>()
    }
}

impl RowCopy {
    /// Copies a record, which otherwise shares its memory with its whole batch. Returns `None` for a tombstone.
    fn new(origin: &Origin, record: &CallRecord<'_>, used: u64) -> Option<Box<Self>> {
        let value = Some(Bytes::copy_from_slice(record.value?));
        let headers = record.headers().ok()?.into_iter();
        let headers =
            headers.map(|(name, value)| Header { name: name.to_owned(), value: value.map(Bytes::copy_from_slice) });
        Some(Box::new(Self {
            partition: Arc::downgrade(&origin.partition),
            epoch: origin.epoch,
            offset: record.offset,
            timestamp: record.timestamp,
            record: Record { key: record.key.map(Bytes::copy_from_slice), value, headers: headers.collect() },
            used,
        }))
    }

    /// Whether the copy is from this partition. After an unclean election, another record may have its offset.
    fn is_of(&self, Origin { partition, .. }: &Origin) -> bool {
        self.partition.as_ptr() == Arc::as_ptr(partition) && !partition.is_unclean_since(self.epoch)
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.record.size_bytes() + size_of_val(&self.record.headers[..])
    }
}
