//! The tails of a group whose state is never stored or merged.

use std::collections::{BTreeMap, HashSet};
use std::num::NonZeroU64;
use std::ops::Bound;

use levada_extension::{Entries, EntrySet, VisitEntry};

/// The room of one entry in the nodes of a tree, which are a little more than half full.
const TREE_SLOT_BYTES: usize = 56;

/// The only set of one group.
#[derive(Clone, Debug, Default)]
pub(super) struct MemorySet {
    /// The keys of the lists that only count distinct values. These need no order, and a hash set is faster.
    keys: HashSet<Box<[u8]>>,
    entries: BTreeMap<Box<[u8]>, Box<[u8]>>,
    allocated_bytes: usize,
}

impl MemorySet {
    /// Adds a key that is never read again, and returns whether it is new.
    pub(super) fn count_key(&mut self, key: &[u8]) -> bool {
        if self.keys.contains(key) {
            return false;
        }
        self.allocated_bytes += allocated(key);
        self.keys.insert(key.into())
    }

    pub(super) fn memory_bytes(&self) -> usize {
        // A slot has one byte besides its key, and one slot of eight stays empty.
        let slots = self.keys.capacity() * (size_of::<Box<[u8]>>() + 1) * 8 / 7;
        size_of::<Self>() + slots + self.entries.len() * TREE_SLOT_BYTES + self.allocated_bytes
    }
}

impl Entries for MemorySet {
    fn create(&mut self) -> EntrySet {
        EntrySet(NonZeroU64::MIN)
    }

    fn get(&self, _: EntrySet, key: &[u8]) -> Option<Vec<u8>> {
        self.entries.get(key).map(|value| value.to_vec())
    }

    fn put(&mut self, _: EntrySet, key: &[u8], value: &[u8]) {
        self.allocated_bytes += allocated(key) + allocated(value);
        if let Some(old) = self.entries.insert(key.into(), value.into()) {
            self.allocated_bytes -= allocated(key) + allocated(&old);
        }
    }

    fn delete(&mut self, _: EntrySet, key: &[u8]) {
        if let Some(old) = self.entries.remove(key) {
            self.allocated_bytes -= allocated(key) + allocated(&old);
        }
    }

    fn scan(&self, _: EntrySet, from: &[u8], visit: VisitEntry<'_>) {
        for (key, value) in self.entries.range::<[u8], _>((Bound::Included(from), Bound::Unbounded)) {
            if visit(key, value).is_break() {
                return;
            }
        }
    }
}

/// The allocator rounds up.
fn allocated(bytes: &[u8]) -> usize {
    bytes.len().next_multiple_of(16)
}
