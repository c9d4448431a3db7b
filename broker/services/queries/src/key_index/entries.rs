//! The table of a key index in memory. It has a hash in place of each key, so its size does not depend on the keys.
//!
//! A key has an entry for each partition with one of its records. Within a partition the later offset wins, and between
//! partitions the later timestamp. With one entry for each key, the result would depend on the order in which the
//! partitions are read.

use std::hash::{BuildHasher, RandomState};

use hashbrown::HashTable;
use levada_extension::CallRecord;
use levada_model::{Offset, PartitionIndex, Timestamp};
use levada_processors::is_local_tombstone;
use levada_sql::RouteValue;

/// 128 bits of a key. No client knows the seed, so none can make two keys with one hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct KeyHash(u64, u64);

/// Hashes keys with a random seed.
#[derive(Default)]
pub(crate) struct KeyHasher(RandomState, RandomState);

/// Where the last record of a key is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyLocation {
    pub(crate) key: KeyHash,
    pub(crate) partition: PartitionIndex,
    pub(crate) offset: Offset,
}

/// The last records of some keys in each partition, without tombstones.
#[derive(Default)]
pub(crate) struct FoundLocations {
    /// The locations of the rows, ordered by partition and offset.
    pub(crate) rows: Vec<KeyLocation>,
    /// The values that a later record of another partition hides. Compaction sees one partition, so it never removes
    /// them.
    pub(crate) hidden: Vec<KeyLocation>,
}

#[derive(Default)]
pub(super) struct Entries {
    table: HashTable<Entry>,
    /// The number of entries after the last [`remove_gone`](Self::remove_gone).
    kept: usize,
}

/// The last record of a key in one partition.
pub(super) struct Entry {
    pub(super) key: KeyHash,
    pub(super) partition: PartitionIndex,
    pub(super) offset: Offset,
    pub(super) timestamp: Timestamp,
    /// A tombstone stays, because it hides earlier records in other partitions.
    pub(super) is_tombstone: bool,
}

impl KeyHash {
    /// The bytes have the order of the hashes.
    pub(super) fn to_bytes(self) -> [u8; 16] {
        (u128::from(self.0) << 64 | u128::from(self.1)).to_be_bytes()
    }

    /// The value under which an index lists the other spellings of this key.
    pub(super) fn to_value(self) -> RouteValue {
        RouteValue(self.0)
    }

    pub(super) fn from_bytes(bytes: [u8; 16]) -> Self {
        let number = u128::from_be_bytes(bytes);
        Self((number >> 64) as u64, number as u64)
    }
}

impl KeyHasher {
    pub(crate) fn hash(&self, key: &[u8]) -> KeyHash {
        KeyHash(self.0.hash_one(key), self.1.hash_one(key))
    }
}

impl KeyLocation {
    pub(crate) fn at(&self) -> (PartitionIndex, Offset) {
        (self.partition, self.offset)
    }
}

impl FoundLocations {
    pub(super) fn add(&mut self, location: KeyLocation, is_row: bool) {
        if is_row { self.rows.push(location) } else { self.hidden.push(location) }
    }
}

impl Entries {
    pub(super) fn len(&self) -> usize {
        self.table.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.table.allocation_size()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.table.iter()
    }

    pub(super) fn of_key(&self, key: KeyHash) -> impl Iterator<Item = &Entry> {
        self.table.iter_hash(key.0).filter(move |entry| entry.key == key)
    }

    /// Whether this is the last record of its key in its partition.
    pub(super) fn has(&self, location: &KeyLocation) -> bool {
        self.of_key(location.key).any(|entry| (entry.partition, entry.offset) == location.at())
    }

    /// Whether the table has grown enough to pay for a pass that removes entries.
    pub(super) fn has_doubled(&self) -> bool {
        self.table.len() > 2 * self.kept
    }

    /// Adds a record that is later than all others of its partition.
    pub(super) fn insert(&mut self, key: KeyHash, record: &CallRecord<'_>) {
        let CallRecord { partition, offset, timestamp, .. } = *record;
        // It loses against the records of all other partitions.
        let timestamp = if is_local_tombstone(record) { Timestamp(i64::MIN) } else { timestamp };
        let entry =
            self.table.entry(key.0, |entry| entry.key == key && entry.partition == partition, |entry| entry.key.0);
        entry.insert(Entry { key, partition, offset, timestamp, is_tombstone: record.value.is_none() });
    }

    pub(super) fn remove_partition(&mut self, partition: PartitionIndex) {
        self.table.retain(|entry| entry.partition != partition);
    }

    /// Removes the entries whose records retention or compaction has removed. Both lists have an offset for each
    /// partition.
    pub(super) fn remove_gone(&mut self, log_starts: &[Offset], dropped_ends: &[Offset]) {
        self.table.retain(|entry| entry.is_from(log_starts) && (!entry.is_tombstone || entry.is_from(dropped_ends)));
        self.kept = self.table.len();
    }

    /// Returns the locations of some keys, or of all keys.
    pub(super) fn locations(&self, keys: Option<&[KeyHash]>, log_starts: &[Offset]) -> FoundLocations {
        let mut found = FoundLocations::default();
        match keys {
            Some(keys) => {
                keys.iter()
                    .flat_map(|key| self.of_key(*key))
                    .for_each(|entry| self.add_place(entry, log_starts, &mut found));
            }
            None => {
                found.rows.reserve_exact(self.table.len());
                self.table.iter().for_each(|entry| self.add_place(entry, log_starts, &mut found));
                found.rows.shrink_to_fit();
            }
        }
        found.rows.sort_unstable_by_key(KeyLocation::at);
        found
    }

    fn add_place(&self, entry: &Entry, log_starts: &[Offset], found: &mut FoundLocations) {
        if let Some(location) = entry.location()
            && entry.is_from(log_starts)
        {
            found.add(location, self.last(entry.key, log_starts).is_some_and(|last| std::ptr::eq(last, entry)));
        }
    }

    fn last(&self, key: KeyHash, log_starts: &[Offset]) -> Option<&Entry> {
        let entries = self.of_key(key).filter(|entry| entry.is_from(log_starts));
        entries.max_by_key(|entry| (entry.timestamp, entry.partition))
    }
}

impl Entry {
    /// Whether it is not below the offset of its partition.
    fn is_from(&self, offsets: &[Offset]) -> bool {
        self.offset >= offsets[self.partition.0 as usize]
    }

    pub(super) fn location(&self) -> Option<KeyLocation> {
        (!self.is_tombstone).then_some(KeyLocation { key: self.key, partition: self.partition, offset: self.offset })
    }
}
