//! The parts of all groups, with an index by end time. This file has those in memory, which may be a `cache` of a file.
//!
//! The store keeps two kinds of old values: those before the current *run* (one plan), to undo a plan that fails, and
//! those of the last commit, for aborts and queries. Not here: what the parts mean (`planner`, `joiner`).

mod cache;
mod checkpoint;
mod compact;
mod encoding;
mod end_index;
mod entries;
mod failed_rows;
mod gaps;
mod group;
mod key_queue;
mod loading;
mod parts;
mod saved;
mod scans;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, Hasher, RandomState};
use std::hint::black_box;
use std::ops::Range;
use std::{iter, mem};

use hashbrown::HashTable;
use levada_extension::EntryAggregator;
use slab::Slab;

use crate::inline::{GroupKey, InlineBytes};
use crate::plan::{Handle, Plan};
use cache::{Cache, Standing};
use end_index::EndIndex;
use entries::EntryLayers;
use group::Group;
use parts::{PartPosition, Parts};
use saved::Saved;

pub(crate) use encoding::{
    Change, SetChange, changes_in, flag, is_set_change, put_change, put_set_change, put_sized, take_change,
    take_set_change, take_sized,
};
pub(crate) use group::{Bounds, GroupPart, Origin};
pub(crate) use key_queue::{KeyQueue, Selection};
pub(crate) use scans::{Leave, ScanPlace, Values};

/// The memory of a group without its key: in the slab and the hash table, and the allocator's share.
const GROUP_BYTES: usize = 120;
/// The memory of a part without its accumulator: in its group, and the allocator's share.
const PART_BYTES: usize = 136;
/// The memory of a part's old value, without its accumulator.
const OLD_PART_BYTES: usize = 168;

/// The keys that are looked up together.
pub(crate) const KEYS_AHEAD: usize = 32;

/// The number of a group.
pub(crate) type Slot = usize;

#[derive(Default)]
pub(crate) struct Store {
    groups: Slab<Group>,
    /// The hash of each key, so that the table grows without reading the keys.
    slots: HashTable<(u64, Slot)>,
    hasher: RandomState,
    by_end: EndIndex,
    entries: EntryLayers,
    saved: Saved,
    cache: Cache,
    /// The groups that the next commit removes if they have no parts, besides the changed ones.
    new_groups: Vec<Slot>,
    before_run: Vec<(Slot, Bounds, Option<GroupPart>)>,
    before_commit: BTreeMap<(Slot, Bounds), Option<GroupPart>>,
    run: u64,
    committed_run: u64,
    /// The number of parts. Like the following counts, it excludes evicted parts.
    part_count: usize,
    /// The bytes of all keys and accumulators.
    content_bytes: usize,
    /// The value of `content_bytes` at the last commit, without the accumulators that have changed since.
    unchanged_bytes: usize,
    /// The bytes of the accumulators in `before_commit`.
    old_bytes: usize,
    /// The place of the last edit in its group. The windows of a record are side by side, so the next one needs no
    /// search.
    last_edited: PartPosition,
}

/// Methods that read the memory. A range of a group must be [loaded](Self::load) before it is read.
impl Store {
    /// A group in memory.
    pub(crate) fn find(&self, key: &str) -> Option<Slot> {
        self.find_hashed(key, self.hash(key.as_bytes()))
    }

    /// Finds the groups of the next keys of a batch, and prefetches their newest parts. A lookup makes three dependent
    /// memory reads. In stages, the CPU waits for those of many keys at the same time.
    pub(crate) fn find_ahead<'a>(&self, keys: impl Iterator<Item = &'a str> + Clone) -> [Option<Slot>; KEYS_AHEAD] {
        let mut hashes = [0; KEYS_AHEAD];
        let mut slots = [None; KEYS_AHEAD];
        for (hash, key) in hashes.iter_mut().zip(keys.clone()) {
            *hash = self.hash(key.as_bytes());
        }
        for (slot, hash) in slots.iter_mut().zip(hashes) {
            *slot = self.slots.find(hash, |(other, _)| *other == hash).map(|(_, slot)| *slot);
        }
        for slot in slots.iter().flatten() {
            black_box(self.groups[*slot].parts.last().map(|part| (part.bounds, part.run, part.size())));
        }
        for (slot, key) in slots.iter_mut().zip(keys) {
            *slot = slot.filter(|slot| self.groups[*slot].key.as_bytes() == key.as_bytes());
        }
        slots
    }

    /// Brings the newest accumulator of a group into the CPU's cache.
    pub(crate) fn prefetch_accumulator(&self, slot: Slot) {
        let accumulator = self.groups[slot].parts.last().and_then(|part| part.accumulator.as_deref());
        black_box(accumulator.map(|bytes| (bytes.first().copied(), bytes.last().copied())));
    }

    pub(crate) fn key(&self, slot: Slot) -> &GroupKey {
        &self.groups[slot].key
    }

    #[inline]
    pub(crate) fn part(&self, slot: Slot, bounds: Bounds) -> Option<&GroupPart> {
        debug_assert!(self.is_loaded(slot, &bounds.alone()), "a part is loaded before it is read");
        let parts = &self.groups[slot].parts;
        parts.find(bounds).ok().map(|position| &parts[position])
    }

    /// The parts of a group in a range, in order.
    pub(crate) fn parts(&self, slot: Slot, range: Range<Bounds>) -> impl DoubleEndedIterator<Item = &GroupPart> {
        debug_assert!(self.is_loaded(slot, &range), "a range is loaded before it is read");
        self.groups[slot].parts.range(range)
    }

    /// The parts of a group that end in a range of times.
    pub(crate) fn ending_in(&self, slot: Slot, ends: Range<i64>) -> impl DoubleEndedIterator<Item = &GroupPart> {
        self.parts(slot, Bounds::ending_in(ends))
    }

    /// The number of these parts.
    pub(crate) fn count_ending_in(&self, slot: Slot, ends: Range<i64>) -> usize {
        let range = Bounds::ending_in(ends);
        debug_assert!(self.is_loaded(slot, &range), "a range is loaded before it is read");
        self.groups[slot].parts.count(range)
    }

    /// The groups in memory, in order.
    pub(crate) fn slots_from(&self, first: Slot) -> impl Iterator<Item = Slot> {
        (first..self.groups.capacity()).filter(|slot| self.groups.contains(*slot))
    }

    /// The parts in memory that end at or after a time, in order. Endless parts are left out.
    pub(crate) fn ending_from(&self, end: i64) -> impl Iterator<Item = (Bounds, Slot)> {
        self.parts_from(Bounds::first_with_end(end))
    }

    /// Like [`ending_from`](Self::ending_from), but starts at the bounds `first`.
    pub(crate) fn parts_from(&self, first: Bounds) -> impl Iterator<Item = (Bounds, Slot)> {
        self.by_end.parts_from(first)
    }

    /// The parts of a group in memory at the last commit, in order.
    fn committed_parts(&self, slot: Slot, range: Range<Bounds>) -> impl Iterator<Item = &GroupPart> {
        let changed = self.before_commit.range((slot, range.start)..(slot, range.end.max(range.start)));
        let mut old = changed.filter_map(|(_, part)| part.as_ref()).peekable();
        let mut unchanged =
            self.groups[slot].parts.range(range).filter(|part| part.run <= self.committed_run).peekable();
        iter::from_fn(move || {
            let next_old = old.peek().map_or(Bounds::MAX, |part| part.bounds);
            let part = unchanged.next_if(|part| part.bounds <= next_old).or_else(|| old.next())?;
            // A part whose change was undone is in both lists.
            old.next_if(|other| other.bounds == part.bounds);
            Some(part)
        })
    }

    /// The parts that were changed or removed since the last commit, group by group.
    pub(crate) fn changed(&self) -> impl ExactSizeIterator<Item = (Slot, Bounds)> {
        self.before_commit.keys().copied()
    }

    /// Whether a changed part had a set at the last commit.
    pub(crate) fn had_entries(&self, slot: Slot, bounds: Bounds) -> bool {
        self.before_commit[&(slot, bounds)].as_ref().is_some_and(|part| part.entries.is_some())
    }

    pub(crate) fn committed_run(&self) -> u64 {
        self.committed_run
    }

    /// Counts the parts. Like the following counts, it includes what has expired in the file until the next checkpoint.
    pub(crate) fn part_count(&self) -> usize {
        self.part_count + self.cache.evicted.parts
    }

    /// An entry may count once in each layer.
    pub(crate) fn entry_count(&self) -> usize {
        self.entries.uncommitted.values.len() + self.entries.committed.values.len() + self.cache.saved_entries.parts
    }

    /// The bytes of all keys, accumulators and entries.
    pub(crate) fn content_bytes(&self) -> usize {
        let new_entries = self.entries.uncommitted.content_bytes + self.entries.committed.content_bytes;
        self.content_bytes + self.cache.evicted.bytes + new_entries + self.cache.saved_entries.bytes
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let parts = self.part_count * PART_BYTES + self.before_commit.len() * OLD_PART_BYTES;
        let entries = self.entries.uncommitted.memory_bytes() + self.entries.committed.memory_bytes();
        let groups = self.groups.len() * GROUP_BYTES + self.by_end.memory_bytes() + self.cache.gaps.memory_bytes();
        groups + parts + entries + self.content_bytes + self.old_bytes
    }

    /// The size of the old and the new values of all changed parts, and of the changed entries.
    pub(crate) fn uncommitted_bytes(&self) -> usize {
        self.before_commit.len() * OLD_PART_BYTES
            + self.old_bytes
            + self.content_bytes.saturating_sub(self.unchanged_bytes)
            + self.entries.uncommitted.memory_bytes()
    }

    fn old_parts(&self, slot: Slot) -> impl Iterator<Item = &Option<GroupPart>> {
        self.before_commit.range((slot, Bounds::MIN)..(slot, Bounds::MAX)).map(|(_, part)| part)
    }

    fn is_loaded(&self, slot: Slot, range: &Range<Bounds>) -> bool {
        self.cache.gaps.first_in(slot, range).is_none()
    }

    fn hash(&self, key: &[u8]) -> u64 {
        let mut hasher = self.hasher.build_hasher();
        hasher.write(key);
        hasher.finish()
    }

    fn find_hashed(&self, key: &str, hash: u64) -> Option<Slot> {
        self.slots
            .find(hash, |(other, slot)| *other == hash && self.groups[*slot].key.as_bytes() == key.as_bytes())
            .map(|(_, slot)| *slot)
    }
}

/// Methods that change the store. Each one loads the part that it changes.
impl Store {
    fn find_or_create(&mut self, key: &str) -> Slot {
        let hash = self.hash(key.as_bytes());
        self.find_hashed(key, hash).unwrap_or_else(|| {
            let slot = self.groups.insert(Group { key: key.into(), parts: Parts::new() });
            self.slots.insert_unique(hash, (hash, slot), |(hash, _)| *hash);
            self.new_groups.push(slot);
            self.content_bytes += key.len();
            slot
        })
    }

    pub(crate) fn begin_run(&mut self) {
        self.run += 1;
        self.before_run.clear();
        self.entries.begin_run();
        self.cache.loaded_bytes = 0;
    }

    /// A part for a change in this run, and its key. A missing part is created empty. The caller must not change its
    /// bounds or its stored accumulator.
    pub(crate) fn edit(&mut self, slot: Slot, bounds: Bounds) -> (&GroupKey, &mut GroupPart) {
        self.load(slot, bounds.alone());
        let position = self.groups[slot].parts.find_after(self.last_edited, bounds).unwrap_or_else(|_| {
            self.insert(slot, GroupPart::empty(bounds));
            self.groups[slot].parts.find(bounds).expect("it was inserted")
        });
        self.last_edited = position;
        let part = &mut self.groups[slot].parts[position];
        if part.run != self.run {
            let before = Some(part.clone());
            part.run = self.run;
            self.keep_committed(slot, bounds, before.as_ref());
            self.before_run.push((slot, bounds, before));
        }
        let Group { key, parts } = &mut self.groups[slot];
        (key, &mut parts[position])
    }

    /// Adds or replaces a part in this run.
    pub(crate) fn insert(&mut self, slot: Slot, part: GroupPart) {
        let bounds = part.bounds;
        let before = self.change(slot, bounds, Some(GroupPart { run: self.run, ..part }));
        self.before_run.push((slot, bounds, before));
    }

    /// Removes a part in this run.
    pub(crate) fn remove(&mut self, slot: Slot, bounds: Bounds) {
        let before = self.change(slot, bounds, None);
        self.before_run.push((slot, bounds, before));
    }

    /// The accumulators that the parts of this run wait for.
    pub(crate) fn planned(&self) -> impl Iterator<Item = Handle> {
        self.before_run.iter().filter_map(|(slot, bounds, _)| self.part(*slot, *bounds)?.planned)
    }

    /// Stores the accumulators of an executed plan. It copies them, because they share the buffer of their call.
    pub(crate) fn apply(&mut self, plan: &Plan) {
        for (slot, bounds, _) in &self.before_run {
            let group = &mut self.groups[*slot];
            let Ok(position) = group.parts.find_after(self.last_edited, *bounds) else { continue };
            self.last_edited = position;
            let part = &mut group.parts[position];
            if let Some(handle) = part.planned.take() {
                self.content_bytes -= part.size();
                part.accumulator = plan.value(handle).map(InlineBytes::from);
                self.content_bytes += part.size();
            }
        }
    }

    /// Notes the sets of this run's parts and drops those that no part uses. Call it after [`apply`](Self::apply).
    pub(crate) fn apply_sets(&mut self, aggregator: &dyn EntryAggregator) {
        let before = self.before_run.iter().filter_map(|(.., part)| part.as_ref()?.entries);
        let mut unused: BTreeSet<_> = before.chain(self.entries.created().iter().copied()).collect();
        for (slot, bounds, _) in &self.before_run {
            let parts = &mut self.groups[*slot].parts;
            let Ok(position) = parts.find(*bounds) else { continue };
            let part = &mut parts[position];
            part.entries = part.accumulator.as_deref().and_then(|accumulator| aggregator.set_of(accumulator));
            if let Some(set) = &part.entries {
                unused.remove(set);
            }
        }
        self.entries.dropped.extend(unused);
    }

    pub(crate) fn undo_run(&mut self) {
        self.entries.undo_run();
        while let Some((slot, bounds, before)) = self.before_run.pop() {
            self.change(slot, bounds, before);
        }
    }

    /// Forgets the old values, and removes the parts that end before a time.
    pub(crate) fn commit(&mut self, gone_before: i64) {
        self.entries.commit(&self.saved);
        self.cache.gone_before = self.cache.gone_before.max(gone_before);
        while let Some((bounds, slot)) = self.by_end.first().filter(|(bounds, _)| bounds.end < gone_before) {
            let part = self.set(slot, bounds, None).expect("the index has only parts that exist");
            self.expire(slot, &part);
            self.remove_if_empty(slot);
        }
        for (slot, _) in mem::take(&mut self.before_commit).into_keys() {
            self.cache.note_change(slot);
            self.remove_if_empty(slot);
        }
        mem::take(&mut self.new_groups).into_iter().for_each(|slot| self.remove_if_empty(slot));
        self.before_run = Vec::new();
        (self.committed_run, self.old_bytes, self.unchanged_bytes) = (self.run, 0, self.content_bytes);
    }

    pub(crate) fn rollback(&mut self) {
        self.entries.rollback();
        for ((slot, bounds), before) in mem::take(&mut self.before_commit) {
            self.set(slot, bounds, before);
        }
        self.commit(i64::MIN);
    }

    /// Sets or removes a part of a commit that is restored.
    pub(crate) fn restore_part(&mut self, slot: Slot, bounds: Bounds, part: Option<GroupPart>) {
        self.load(slot, bounds.alone());
        if part.is_none() {
            self.new_groups.push(slot);
        }
        self.cache.note_change(slot);
        self.set(slot, bounds, part);
    }

    /// Sets or removes a part without keeping its old value, and returns that.
    fn set(&mut self, slot: Slot, bounds: Bounds, part: Option<GroupPart>) -> Option<GroupPart> {
        self.content_bytes += part.as_ref().map_or(0, GroupPart::size);
        let group = &mut self.groups[slot];
        let before = match (group.parts.find(bounds), part) {
            (Ok(position), Some(part)) => Some(mem::replace(&mut group.parts[position], part)),
            (Ok(position), None) => {
                self.part_count -= 1;
                self.by_end.remove(bounds, slot);
                group.parts.remove(position)
            }
            (Err(position), Some(part)) => {
                self.part_count += 1;
                self.by_end.insert(bounds, slot);
                group.parts.insert(position, part);
                None
            }
            (Err(_), None) => None,
        };
        self.content_bytes -= before.as_ref().map_or(0, GroupPart::size);
        before
    }

    /// Notes that a committed part has expired.
    fn expire(&mut self, slot: Slot, part: &GroupPart) {
        self.cache.note_change(slot);
        part.entries.into_iter().for_each(|set| self.entries.forget(set));
    }

    /// A group that the file has must stay until a checkpoint removes it there.
    fn remove_if_empty(&mut self, slot: Slot) {
        if self.groups.get(slot).is_some_and(|group| group.parts.is_empty())
            && self.cache.standing(slot) == Standing::New
        {
            let key = self.groups.remove(slot).key;
            let entry = self.slots.find_entry(self.hash(key.as_bytes()), |(_, other)| *other == slot);
            entry.expect("each group is in the table").remove();
            self.content_bytes -= key.len();
        }
    }

    fn change(&mut self, slot: Slot, bounds: Bounds, part: Option<GroupPart>) -> Option<GroupPart> {
        self.load(slot, bounds.alone());
        let is_removal = part.is_none();
        let before = self.set(slot, bounds, part);
        self.keep_committed(slot, bounds, before.as_ref());
        // A session gets new bounds with each record. The changelog does not need those between two commits.
        if is_removal && matches!(self.before_commit.get(&(slot, bounds)), Some(None)) {
            self.before_commit.remove(&(slot, bounds));
        }
        before
    }

    /// Keeps the value before a change, if it is the first change since the last commit.
    fn keep_committed(&mut self, slot: Slot, bounds: Bounds, before: Option<&GroupPart>) {
        if before.is_none_or(|part| part.run <= self.committed_run) {
            self.before_commit.entry((slot, bounds)).or_insert_with(|| {
                self.old_bytes += before.map_or(0, GroupPart::size);
                self.unchanged_bytes -= before.map_or(0, GroupPart::size);
                before.cloned()
            });
        }
    }
}
