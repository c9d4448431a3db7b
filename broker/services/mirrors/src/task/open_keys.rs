//! Where the open transaction has the last record of each key. An update omits its unchanged large values, and the key
//! index knows only committed records.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};

use bytes::Bytes;
use levada_model::Offset;

/// The maximum number of keys of a transaction that are noted.
const KEYS_MAX: usize = 100_000;
/// Each update that keeps a large value allows one more key, up to this number. The map then has about 18 MB.
const EXTRA_KEYS_MAX: usize = 800_000;
/// The maximum number of bytes of the kept values.
const VALUE_BYTES_MAX: usize = 16 << 20;

/// A table is its index among the followed ones.
#[derive(Default)]
pub(super) struct OpenKeys {
    hasher: RandomState,
    /// The offset of each key's last record, by the hash of the table and the key.
    offsets: HashMap<u64, Offset>,
    /// How many keys the map may have beyond [`KEYS_MAX`].
    extra_keys: usize,
    /// The tables with a key that `offsets` lacks.
    overflowed: BTreeSet<usize>,
    /// The tables, keys and values of rows that need their previous record soon, or have needed it. A row that is
    /// updated again and again would else wait for the disk each time. They stay after a commit.
    values: HashMap<u64, (usize, Box<[u8]>, Bytes)>,
    value_bytes: usize,
}

/// Where the last record of a key is.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum LastRecord {
    Value(Bytes),
    /// The record is at this offset in the open transaction, unless the record there has another key.
    Open(Offset),
    Committed,
    Unknown,
}

impl OpenKeys {
    pub(super) fn note(&mut self, table: usize, key: &[u8], offset: Offset) {
        let hash = self.hasher.hash_one((table, key));
        if !self.values.is_empty()
            && let Some((_, key, value)) = self.values.remove(&hash)
        {
            self.value_bytes -= key.len() + value.len();
        }
        if self.offsets.len() < KEYS_MAX + self.extra_keys || self.offsets.contains_key(&hash) {
            self.offsets.insert(hash, offset);
        } else {
            self.overflowed.insert(table);
        }
    }

    /// Keeps the value of the record that was just noted.
    pub(super) fn keep_value(&mut self, table: usize, key: &[u8], value: &[u8]) {
        self.extra_keys = EXTRA_KEYS_MAX.min(self.extra_keys + 1);
        self.keep_read_value(table, key, value);
    }

    /// Keeps the value of the last record of a key.
    pub(super) fn keep_read_value(&mut self, table: usize, key: &[u8], value: &[u8]) {
        self.make_room(value.len());
        self.value_bytes += key.len() + value.len();
        self.values.insert(self.hasher.hash_one((table, key)), (table, key.into(), Bytes::copy_from_slice(value)));
    }

    pub(super) fn make_room(&mut self, bytes: usize) {
        if self.value_bytes + bytes > VALUE_BYTES_MAX || self.values.len() >= KEYS_MAX {
            self.values.clear();
            self.value_bytes = 0;
        }
    }

    pub(super) fn find(&self, table: usize, key: &[u8]) -> LastRecord {
        let hash = self.hasher.hash_one((table, key));
        match (self.values.get(&hash), self.offsets.get(&hash)) {
            (Some(kept), _) if kept.0 == table && *kept.1 == *key => LastRecord::Value(kept.2.clone()),
            (_, Some(offset)) => LastRecord::Open(*offset),
            (_, None) if self.overflowed.contains(&table) => LastRecord::Unknown,
            (_, None) => LastRecord::Committed,
        }
    }

    pub(super) fn note_commit(&mut self) {
        self.offsets.clear();
        // Clearing takes a time in proportion to the capacity.
        self.offsets.shrink_to(KEYS_MAX / 16);
        self.extra_keys = 0;
        self.overflowed.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kept_value_outlasts_a_commit_but_not_the_next_record_of_its_key() {
        let mut keys = OpenKeys::default();
        keys.note(0, b"7", Offset(3));
        keys.keep_value(0, b"7", b"row");
        assert_eq!(keys.find(1, b"7"), LastRecord::Committed);
        keys.note_commit();
        assert_eq!(keys.find(0, b"7"), LastRecord::Value(Bytes::from_static(b"row")));
        keys.note(0, b"7", Offset(5));
        assert_eq!(keys.find(0, b"7"), LastRecord::Open(Offset(5)));
        keys.note_commit();
        assert_eq!(keys.find(0, b"7"), LastRecord::Committed);
    }

    #[test]
    fn a_key_that_a_huge_transaction_may_have_changed_never_counts_as_committed() {
        let mut keys = OpenKeys::default();
        for number in 0..=KEYS_MAX as u64 {
            keys.note(0, &number.to_be_bytes(), Offset(number));
        }
        keys.note(0, &0_u64.to_be_bytes(), Offset(1 << 20));
        assert_eq!(keys.offsets.len(), KEYS_MAX);
        assert_eq!(keys.find(0, &0_u64.to_be_bytes()), LastRecord::Open(Offset(1 << 20)));
        assert_eq!(keys.find(0, &(KEYS_MAX as u64).to_be_bytes()), LastRecord::Unknown);
        assert_eq!(keys.find(1, b"7"), LastRecord::Committed);
    }

    #[test]
    fn a_huge_update_that_keeps_large_values_still_finds_committed_records() {
        let mut keys = OpenKeys::default();
        for number in 0..=KEYS_MAX as u64 {
            keys.note(0, &number.to_be_bytes(), Offset(number));
            keys.keep_value(0, &number.to_be_bytes(), b"row");
        }
        assert_eq!(keys.find(0, b"7"), LastRecord::Committed);
    }
}
