//! Brings parts from the state file into memory. A small group is loaded whole. Of a larger one, only the ranges that
//! a record needs are loaded, so a key may have more parts than the memory holds.

use std::ops::ControlFlow::{Break, Continue};
use std::ops::Range;

use levada_model::limits::{MODULE_CALL_RECORDS_MAX, WINDOW_PLAN_BYTES_MAX};

use super::cache::{Size, Standing};
use super::{Bounds, GROUP_BYTES, GroupPart, PART_BYTES, Slot, Store};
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
/// The parts of one group that a page has.
const PAGE_PARTS: usize = 256;
/// A group with at most so many parts is loaded whole.
const SMALL_GROUP_PARTS: usize = 4;

/// Where a read of the file ends.
#[derive(Clone, Copy)]
struct ReadLimit {
    parts: usize,
    /// The first part is read whatever its size.
    bytes: usize,
}

/// Methods that load the parts of one group.
impl Store {
    /// Loads all parts of a group in a range.
    #[inline]
    pub(crate) fn load(&mut self, slot: Slot, range: Range<Bounds>) {
        self.load_first(slot, range, usize::MAX);
    }

    /// Loads at least the first `count` parts of a range. Returns the start of the range, up to where it is loaded.
    #[inline]
    pub(crate) fn load_first(&mut self, slot: Slot, range: Range<Bounds>, count: usize) -> Range<Bounds> {
        self.load_within(slot, range, ReadLimit { parts: count, bytes: usize::MAX })
    }

    /// Like [`load_first`](Self::load_first), for as many parts as a run should load at once.
    pub(crate) fn load_page(&mut self, slot: Slot, range: Range<Bounds>) -> Range<Bounds> {
        self.load_within(slot, range, ReadLimit { parts: PAGE_PARTS, bytes: LOAD_BYTES })
    }

    /// Loads the part of a group with these bounds, and returns it.
    #[inline]
    pub(crate) fn load_part(&mut self, slot: Slot, bounds: Bounds) -> Option<&GroupPart> {
        self.load(slot, bounds.alone());
        self.part(slot, bounds)
    }

    /// Loads the first part of a group in a range, and returns it.
    pub(crate) fn load_first_part(&mut self, slot: Slot, range: Range<Bounds>) -> Option<&GroupPart> {
        let loaded = self.load_first(slot, range, 1);
        self.parts(slot, loaded).next()
    }

    /// Loads the last part of a group, and returns it. Unless that part is endless, the file is searched for it.
    pub(crate) fn load_last_part(&mut self, slot: Slot) -> Option<&GroupPart> {
        self.load(slot, Bounds::first_with_end(i64::MAX)..Bounds::MAX);
        let mut from = self.groups[slot].parts.last().map_or(Bounds::MIN, |last| last.bounds);
        while let Some(gap) = self.cache.gaps.first_in(slot, &(from..Bounds::MAX)) {
            let mut last = gap.start;
            self.saved.scan_group(&self.groups[slot].key, gap.clone(), |bounds, _| {
                last = bounds;
                Continue(())
            });
            self.load(slot, last..gap.end);
            from = gap.end;
        }
        self.groups[slot].parts.last()
    }

    #[inline]
    fn load_within(&mut self, slot: Slot, range: Range<Bounds>, limit: ReadLimit) -> Range<Bounds> {
        match self.cache.gaps.first_in(slot, &range) {
            None => range,
            Some(_) => range.start..self.fill_gaps(slot, range, limit),
        }
    }

    /// Returns the bounds before which the range is loaded.
    fn fill_gaps(&mut self, slot: Slot, range: Range<Bounds>, limit: ReadLimit) -> Bounds {
        let until_bytes = self.cache.loaded_bytes.saturating_add(limit.bytes);
        while let Some(gap) = self.cache.gaps.first_in(slot, &range) {
            let present = self.groups[slot].parts.count(range.start..gap.start);
            let bytes = until_bytes.saturating_sub(self.cache.loaded_bytes);
            if present >= limit.parts || (present > 0 && bytes == 0) {
                return gap.start;
            }
            let wanted = gap.start..gap.end.min(range.end);
            let limit = ReadLimit { parts: limit.parts - present, bytes };
            let (parts, next) = self.read_parts(&self.groups[slot].key, wanted, limit);
            // The file has nothing before its next part, so the following windows of a key need no read.
            self.cache.gaps.fill(slot, gap.end, gap.start..next.min(gap.end));
            self.add_loaded(slot, parts);
        }
        range.end
    }

    /// Reads the first parts of a range from the file. Also returns the bounds of the group's next part.
    fn read_parts(&self, key: &str, range: Range<Bounds>, limit: ReadLimit) -> (Vec<GroupPart>, Bounds) {
        let mut parts = Vec::new();
        let mut bytes = 0;
        let mut next = Bounds::MAX;
        self.saved.scan_group(key, range.start..Bounds::MAX, |bounds, value| {
            if bounds >= range.end || parts.len() == limit.parts || bytes > limit.bytes {
                next = bounds;
                return Break(());
            }
            bytes += value.len();
            parts.push(self.saved.decode(bounds, value)?);
            Continue(())
        });
        (parts, next)
    }

    fn add_loaded(&mut self, slot: Slot, parts: Vec<GroupPart>) {
        for part in parts {
            self.cache.evicted -= Size::of(&self.groups[slot].key, &part);
            if part.bounds.end < self.cache.gone_before {
                self.expire(slot, &part);
            } else {
                self.cache.note_loaded(slot, PART_BYTES + part.size());
                self.unchanged_bytes += part.size();
                self.set(slot, part.bounds, Some(part));
            }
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

    /// A group in memory, which may have gaps. One that does not exist is created without parts. If the file must be
    /// read, the groups with the `next` keys are opened too, in the order of their keys.
    ///
    /// A slot is valid until the next commit, rollback or eviction.
    #[inline]
    pub(crate) fn open(&mut self, key: &str, next: impl Iterator<Item = GroupKey>) -> Slot {
        if !self.has_file() {
            return self.find_or_create(key);
        }
        self.find(key).unwrap_or_else(|| {
            let slot = self.load_group(key);
            let mean_bytes = self.cache.evicted.memory_bytes().checked_div(self.cache.evicted.parts);
            let count = (LOAD_BYTES / mean_bytes.unwrap_or(GROUP_BYTES)).min(2 * MODULE_CALL_RECORDS_MAX);
            let count = self.cache.last_used.map_or(count, |used| count.min(used.max(KEYS_AHEAD_MIN)));
            let mut keys = self.missing_keys(next.take(count));
            keys.sort_unstable();
            self.load_groups(keys.iter().map(|key| (key, None)));
            slot
        })
    }

    /// The first part in a range. The parts of the groups whose keys pass the test are loaded for that, unless they are
    /// before `loaded_before`.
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

    /// Loads the first parts in a range, of all groups whose keys pass a test. Returns the bounds before which all such
    /// parts are in memory. No two parts may have the same bounds.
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
        let loaded = self.load_groups(page.iter().map(|(bounds, key)| (key, Some(bounds.alone()))).take(PAGE_KEYS));
        page.get(loaded).map_or(range.end, |(bounds, _)| *bounds)
    }

    /// Opens the first groups, each with a range of its parts, and returns their number. That is at least one, if there
    /// is a key.
    pub(super) fn load_groups<'a>(
        &mut self,
        groups: impl Iterator<Item = (&'a GroupKey, Option<Range<Bounds>>)>,
    ) -> usize {
        let until_bytes = self.cache.loaded_bytes + LOAD_BYTES;
        let mut count = 0;
        for (key, range) in groups {
            if self.cache.loaded_bytes >= until_bytes {
                break;
            }
            let slot = self.find(key).unwrap_or_else(|| self.load_group(key));
            if let Some(range) = range {
                self.load(slot, range);
            }
            count += 1;
        }
        count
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

    /// The group must not be in memory.
    fn load_group(&mut self, key: &str) -> Slot {
        let slot = self.find_or_create(key);
        let limit = ReadLimit { parts: SMALL_GROUP_PARTS, bytes: usize::MAX };
        let (parts, next) = self.read_parts(key, Bounds::ALL, limit);
        if !parts.is_empty() {
            self.cache.set_standing(slot, Standing::same(0));
            self.unchanged_bytes += key.len();
        }
        self.cache.note_loaded(slot, GROUP_BYTES + key.len());
        if next == Bounds::MAX {
            self.add_loaded(slot, parts);
        } else {
            self.cache.gaps.add(slot, parts[0].bounds..Bounds::MAX);
        }
        slot
    }
}
