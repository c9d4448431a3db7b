//! Memory as a cache of whole groups over the state file. A group in memory hides its version in the file, even if it
//! has no parts.
//!
//! Only a group that equals its version in the file is evicted, and it is loaded before its next change. So an undo and
//! a rollback never need the file. Not here: how groups get there (`checkpoint`).

use std::collections::BTreeSet;
use std::mem;
use std::ops::ControlFlow::{Break, Continue};
use std::ops::{AddAssign, Range, SubAssign};

use levada_model::limits::{MODULE_CALL_RECORDS_MAX, WINDOW_PLAN_BYTES_MAX};
use serde::{Deserialize, Serialize};

use super::entries::ENTRY_BYTES;
use super::{Bounds, GROUP_BYTES, GroupPart, PART_BYTES, Slot, Store};
use crate::file::FileError;
use crate::inline::GroupKey;

/// The memory at which one load ends. It is enough for a whole batch of small groups.
const LOAD_BYTES: usize = WINDOW_PLAN_BYTES_MAX / 2;
/// The number of consecutive cache hits after which a load looks no further ahead. A few keys gain nothing from their
/// order, and each record would be looked up twice.
const HITS_AHEAD_MAX: usize = 8;
/// The number of keys that a load may look ahead, however few records the last run has used.
const KEYS_AHEAD_MIN: usize = 16;
/// The keys that one read of the index by end gives.
pub(super) const PAGE_KEYS: usize = 1_024;

/// What a store knows about its file without a read.
#[derive(Default)]
pub(super) struct Cache {
    /// The standing of each slot. Slots beyond the end are [`Standing::New`].
    standings: Vec<Standing>,
    /// The memory of the groups that equal their version in the file.
    same_bytes: usize,
    /// The size of all groups in the file, including their expired parts.
    pub(super) saved_groups: Size,
    /// The size of the groups in the file that are not in memory.
    pub(super) evicted: Size,
    /// Each entry in the file counts as a part.
    pub(super) saved_entries: Size,
    /// The file may still have parts that end before this time. A read leaves them out.
    pub(super) gone_before: i64,
    /// The earliest end in the file.
    pub(super) first_end: Option<i64>,
    /// A time, and the first end in the file that is not before it.
    pub(super) next_end: Option<(i64, Option<i64>)>,
    /// The key and the memory of the largest group that the last checkpoint has written.
    pub(super) largest: Option<(GroupKey, usize)>,
    /// The memory that the current run has loaded.
    pub(super) loaded_bytes: usize,
    /// The keys that the last run has used; none before the first run.
    last_used: Option<usize>,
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

/// How much some groups contain.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(super) struct Size {
    pub(super) groups: usize,
    pub(super) parts: usize,
    /// The size of the keys and accumulators.
    pub(super) bytes: usize,
}

impl Size {
    /// A group without parts does not count.
    pub(super) fn of<'a>(key: &GroupKey, parts: impl IntoIterator<Item = &'a GroupPart>) -> Self {
        let (count, bytes) = parts.into_iter().fold((0, 0), |(count, bytes), part| (count + 1, bytes + part.size()));
        if count == 0 { Self::default() } else { Self { groups: 1, parts: count, bytes: key.len() + bytes } }
    }

    pub(super) fn memory_bytes(self) -> usize {
        self.groups * GROUP_BYTES + self.parts * PART_BYTES + self.bytes
    }
}

impl AddAssign for Size {
    fn add_assign(&mut self, other: Self) {
        self.groups += other.groups;
        self.parts += other.parts;
        self.bytes += other.bytes;
    }
}

impl SubAssign for Size {
    fn sub_assign(&mut self, other: Self) {
        self.groups -= other.groups;
        self.parts -= other.parts;
        self.bytes -= other.bytes;
    }
}

impl Standing {
    /// Returns the standing of a group whose parts in the file have this size.
    pub(super) fn saved_with(size: Size) -> Self {
        match size.parts {
            0 => Self::New,
            _ => Self::Same { memory_bytes: u32::try_from(size.memory_bytes()).unwrap_or(u32::MAX) },
        }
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

    /// The memory that the evicted groups and the entries in the file would need.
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
    fn known_end_from(&self, from: i64) -> Option<Option<i64>> {
        match (self.cache.first_end, self.cache.next_end) {
            (first, _) if first.is_none_or(|first| from <= first) => Some(first),
            (_, Some((time, end))) if time <= from && end.is_none_or(|end| from <= end) => Some(end),
            _ => None,
        }
    }
}

/// Methods that load groups.
impl Store {
    /// Reads the first end in the file that is not before a time, unless it is known.
    pub(crate) fn find_saved_end(&mut self, from: i64) {
        if self.known_end_from(from).is_none() {
            let first = self.saved.first_bounds(Bounds::first_with_end(from));
            self.cache.next_end = Some((from, first.map(|bounds| bounds.end)));
        }
    }

    /// Lets loads look only as far ahead as a run has come. Otherwise groups are evicted before their records are next,
    /// and each short run loads them again.
    pub(crate) fn note_used(&mut self, keys: usize) {
        self.cache.last_used = Some(keys);
    }

    /// A group in memory. One that does not exist is created without parts. If the file must be read, the groups with
    /// the `next` keys are loaded too, in the order of their keys.
    ///
    /// A slot is valid until the next commit, rollback or eviction.
    #[inline]
    pub(crate) fn open(&mut self, key: &str, next: impl Iterator<Item = GroupKey>) -> Slot {
        if !self.has_file() {
            return self.find_or_create(key);
        }
        self.find(key).unwrap_or_else(|| {
            let slot = self.load(&key.into());
            let mean_bytes = self.cache.evicted.memory_bytes().checked_div(self.cache.evicted.groups);
            let count = (LOAD_BYTES / mean_bytes.unwrap_or(GROUP_BYTES)).min(2 * MODULE_CALL_RECORDS_MAX);
            let count = self.cache.last_used.map_or(count, |used| count.min(used.max(KEYS_AHEAD_MIN)));
            let mut keys = self.missing_keys(next.take(count));
            keys.sort_unstable();
            self.load_first(keys.iter());
            slot
        })
    }

    /// The first part in a range. The groups whose keys pass the test are loaded for that, unless they are in memory
    /// because they have a part before `loaded_before`.
    pub(crate) fn next_ending_in(
        &mut self,
        range: Range<Bounds>,
        loaded_before: &mut Bounds,
        is_needed: impl Fn(&str) -> bool + Copy,
    ) -> Option<(Bounds, Slot)> {
        loop {
            let next = self.parts_from(range.start).next().filter(|(bounds, _)| *bounds < range.end);
            if *loaded_before >= range.end || next.is_some_and(|(bounds, _)| bounds < *loaded_before) {
                return next;
            }
            *loaded_before = self.load_ending_in(range.start.max(*loaded_before)..range.end, is_needed);
        }
    }

    /// Loads the first groups whose keys pass a test and that have a part in a range. Returns the bounds before which
    /// all such groups are in memory. No two parts may have the same bounds.
    pub(crate) fn load_ending_in(&mut self, range: Range<Bounds>, is_needed: impl Fn(&str) -> bool) -> Bounds {
        if self.saved_end_from(range.start.end).is_none_or(|end| Bounds::first_with_end(end) >= range.end) {
            return range.end;
        }
        let mut page = Vec::new();
        self.saved.scan_ends((range.start, ""), |bounds, key| {
            if bounds < range.end && is_needed(key) {
                page.push((bounds, GroupKey::from(key)));
            }
            if bounds < range.end && page.len() <= PAGE_KEYS { Continue(()) } else { Break(()) }
        });
        let loaded = self.load_first(page.iter().map(|(_, key)| key).take(PAGE_KEYS));
        page.get(loaded).map_or(range.end, |(bounds, _)| *bounds)
    }

    /// The first of some keys that are not in memory.
    fn missing_keys(&self, keys: impl Iterator<Item = GroupKey>) -> Vec<GroupKey> {
        let mut missing = Vec::new();
        let mut hits = 0;
        for key in keys {
            if self.find(&key).is_none() {
                missing.push(key);
                hits = 0;
            } else if hits == HITS_AHEAD_MAX {
                break;
            } else {
                hits += 1;
            }
        }
        missing
    }

    /// Brings the first groups into memory, and returns their number. That is at least one, if there is a key.
    pub(super) fn load_first<'a>(&mut self, keys: impl Iterator<Item = &'a GroupKey>) -> usize {
        let until_bytes = self.cache.loaded_bytes + LOAD_BYTES;
        let mut count = 0;
        for key in keys {
            if self.cache.loaded_bytes >= until_bytes {
                break;
            }
            if self.find(key).is_none() {
                self.load(key);
            }
            count += 1;
        }
        count
    }

    /// The group must not be in memory.
    fn load(&mut self, key: &GroupKey) -> Slot {
        let slot = self.find_or_create(key);
        let parts = self.saved.parts_of(key).unwrap_or_default();
        let size = Size::of(key, &parts);
        self.cache.evicted -= size;
        self.cache.loaded_bytes += size.memory_bytes().max(GROUP_BYTES + key.len());
        self.cache.set_standing(slot, Standing::saved_with(size));
        self.unchanged_bytes += size.bytes;
        for part in parts {
            if part.bounds.end < self.cache.gone_before {
                self.unchanged_bytes -= part.size();
                self.expire(slot, &part);
            } else {
                self.set(slot, part.bounds, Some(part));
            }
        }
        slot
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
        let size = Size::of(&self.groups[slot].key, parts.iter());
        for part in parts.iter() {
            self.by_end.remove(part.bounds, slot);
            self.content_bytes -= part.size();
        }
        self.part_count -= size.parts;
        self.unchanged_bytes -= size.bytes;
        self.cache.evicted += size;
        self.cache.evictions += 1;
        self.cache.set_standing(slot, Standing::New);
        self.remove_if_empty(slot);
    }
}
