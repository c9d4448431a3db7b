//! Memory as a cache over the state file. A group in memory hides its version in the file, except in its `gaps`.
//!
//! Only a group that equals its version in the file is evicted, and a part is loaded before its next change. So an undo
//! and a rollback never need the file. Not here: how parts get there (`checkpoint`), and back (`loading`).

use std::collections::BTreeSet;
use std::mem;
use std::ops::{AddAssign, SubAssign};

use serde::{Deserialize, Serialize};

use super::entries::ENTRY_BYTES;
use super::gaps::Gaps;
use super::{GROUP_BYTES, GroupPart, PART_BYTES, Slot, Store};
use crate::file::FileError;

/// What a store knows about its file without a read.
#[derive(Default)]
pub(super) struct Cache {
    /// The standing of each slot. Slots beyond the end are [`Standing::New`].
    standings: Vec<Standing>,
    /// The memory of the groups that equal their version in the file.
    same_bytes: usize,
    pub(super) gaps: Gaps,
    /// The size of all parts in the file, including the expired ones.
    pub(super) saved_parts: Size,
    /// The size of the parts in the file that are not in memory.
    pub(super) evicted: Size,
    /// Each entry in the file counts as a part.
    pub(super) saved_entries: Size,
    /// The file may still have parts that end before this time. A read leaves them out.
    pub(super) gone_before: i64,
    /// The earliest end in the file.
    pub(super) first_end: Option<i64>,
    /// A time, and the first end in the file that is not before it.
    pub(super) next_end: Option<(i64, Option<i64>)>,
    /// The memory that the current run has loaded.
    pub(super) loaded_bytes: usize,
    /// The keys that the last run has used; none before the first run.
    pub(super) last_used: Option<usize>,
    /// The number of evictions. After an eviction, a slot may belong to another group.
    pub(super) evictions: u64,
    /// Where the last eviction ended.
    next_slot: Slot,
}

/// How the committed parts of a group in memory compare with the file.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Standing {
    /// The file does not have the group.
    #[default]
    New,
    /// The file has the same parts.
    Same { memory_bytes: u32 },
    /// The file has other parts.
    Changed,
}

/// How much some parts contain.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Size {
    pub(super) parts: usize,
    /// The size of their accumulators, and of their group's key for each of them.
    pub(super) bytes: usize,
}

impl Size {
    pub(super) fn of(key: &str, part: &GroupPart) -> Self {
        Self { parts: 1, bytes: key.len() + part.size() }
    }

    /// The memory of the parts if each has its own group.
    pub(super) fn memory_bytes(self) -> usize {
        self.parts * (GROUP_BYTES + PART_BYTES) + self.bytes
    }
}

impl AddAssign for Size {
    fn add_assign(&mut self, other: Self) {
        self.parts += other.parts;
        self.bytes += other.bytes;
    }
}

impl SubAssign for Size {
    fn sub_assign(&mut self, other: Self) {
        self.parts -= other.parts;
        self.bytes -= other.bytes;
    }
}

impl Standing {
    /// Returns the standing of a group that equals its version in the file.
    pub(super) fn same(memory_bytes: usize) -> Self {
        Self::Same { memory_bytes: u32::try_from(memory_bytes).unwrap_or(u32::MAX) }
    }

    fn same_bytes(self) -> usize {
        if let Self::Same { memory_bytes } = self { memory_bytes as usize } else { 0 }
    }
}

impl Cache {
    #[inline]
    pub(super) fn standing(&self, slot: Slot) -> Standing {
        self.standings.get(slot).copied().unwrap_or_default()
    }

    pub(super) fn set_standing(&mut self, slot: Slot, standing: Standing) {
        self.standings.resize(self.standings.len().max(slot + 1), Standing::New);
        self.same_bytes += standing.same_bytes();
        self.same_bytes -= mem::replace(&mut self.standings[slot], standing).same_bytes();
    }

    /// Notes that the committed parts of a group have changed.
    #[inline]
    pub(super) fn note_change(&mut self, slot: Slot) {
        if matches!(self.standing(slot), Standing::Same { .. }) {
            self.set_standing(slot, Standing::Changed);
        }
    }

    /// Notes the memory that a load has added to a group.
    pub(super) fn note_loaded(&mut self, slot: Slot, bytes: usize) {
        self.loaded_bytes += bytes;
        if let Standing::Same { memory_bytes } = self.standing(slot) {
            self.set_standing(slot, Standing::same(memory_bytes as usize + bytes));
        }
    }
}

/// What is known without a read.
impl Store {
    pub(crate) fn has_file(&self) -> bool {
        self.saved.file.is_some()
    }

    pub(crate) fn file_failure(&self) -> Option<&FileError> {
        self.saved.failure.get()
    }

    /// Returns an error if the file has failed. Nothing that was computed from the store may count then.
    pub(crate) fn check_file(&self) -> Result<(), FileError> {
        self.file_failure().cloned().map_or(Ok(()), Err)
    }

    /// The memory that the evicted parts and the entries in the file would need.
    pub(crate) fn evicted_bytes(&self) -> usize {
        self.cache.evicted.memory_bytes()
            + self.cache.saved_entries.parts * ENTRY_BYTES
            + self.cache.saved_entries.bytes
    }

    /// The committed memory that only a checkpoint can free.
    pub(crate) fn unsaved_bytes(&self) -> usize {
        self.memory_bytes().saturating_sub(self.cache.same_bytes + self.uncommitted_bytes())
    }

    /// The memory that the current run has loaded.
    pub(crate) fn loaded_bytes(&self) -> usize {
        self.cache.loaded_bytes
    }

    /// No part in the file ends between `from` and this time. It is exact after
    /// [`find_saved_end`](Self::find_saved_end).
    #[inline]
    pub(crate) fn saved_end_from(&self, from: i64) -> Option<i64> {
        self.known_end_from(from).unwrap_or(Some(from))
    }

    /// Whether the file has a part that ends before a time.
    pub(crate) fn has_saved_end_before(&self, time: i64) -> bool {
        self.cache.first_end.is_some_and(|end| end < time)
    }

    /// None if it is not known.
    pub(super) fn known_end_from(&self, from: i64) -> Option<Option<i64>> {
        match (self.cache.first_end, self.cache.next_end) {
            (first, _) if first.is_none_or(|first| from <= first) => Some(first),
            (_, Some((time, end))) if time <= from && end.is_none_or(|end| from <= end) => Some(end),
            _ => None,
        }
    }
}

/// Methods that evict groups.
impl Store {
    /// Drops groups that the file has, until this much memory is free. Returns how much is. The slots take turns.
    pub(crate) fn evict(&mut self, bytes: usize) -> usize {
        if self.cache.same_bytes == 0 {
            return 0;
        }
        let before = self.memory_bytes();
        // A run that removes an uncommitted part may leave its group as it was at the commit. An undo still needs the
        // group.
        let in_run: BTreeSet<_> = self.before_run.iter().map(|(slot, ..)| *slot).collect();
        for slot in (self.cache.next_slot..self.groups.capacity()).chain(0..self.cache.next_slot) {
            if before - self.memory_bytes() >= bytes {
                self.cache.next_slot = slot;
                break;
            }
            if self.equals_file(slot) && !in_run.contains(&slot) {
                self.evict_group(slot);
            }
        }
        if self.groups.len() < self.groups.capacity() / 4 {
            self.groups.shrink_to_fit();
            self.cache.standings.truncate(self.groups.capacity());
            self.cache.standings.shrink_to_fit();
            self.slots.shrink_to_fit(|(hash, _)| *hash);
        }
        before - self.memory_bytes()
    }

    fn equals_file(&self, slot: Slot) -> bool {
        matches!(self.cache.standing(slot), Standing::Same { .. }) && self.old_parts(slot).next().is_none()
    }

    fn evict_group(&mut self, slot: Slot) {
        let parts = mem::take(&mut self.groups[slot].parts);
        let key = &self.groups[slot].key;
        self.unchanged_bytes -= key.len();
        for part in parts.iter() {
            self.by_end.remove(part.bounds, slot);
            self.content_bytes -= part.size();
            self.unchanged_bytes -= part.size();
            self.part_count -= 1;
            self.cache.evicted += Size::of(key, part);
        }
        self.cache.gaps.clear(slot);
        self.cache.evictions += 1;
        self.cache.set_standing(slot, Standing::New);
        self.remove_if_empty(slot);
    }
}
