//! The entries of all sets, in three layers: the changes since the last commit, those since the last checkpoint, and
//! the file.
//!
//! Memory has only changes. A state without a file has had no checkpoint, so its second layer has all entries.
//! Not here: which part has a set (`store`), and what entries mean (the aggregator).

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};
use std::ops::ControlFlow::{Break, Continue};
use std::{iter, mem};

use levada_extension::{Entries, EntrySet, VisitEntry};

use super::Store;
use super::saved::{SET_PREFIX_BYTES, Saved, entry_key, key_after, split_entry_key};
use crate::inline::InlineBytes;

/// The memory of an entry without its bytes: in a tree whose nodes are two thirds full, and the allocator's share.
pub(super) const ENTRY_BYTES: usize = 80;

/// The value of an entry. `None` is a tombstone that hides an entry of an older layer. Without such an entry, a deleted
/// key is not stored, so that scans need not pass it.
type Value = Option<InlineBytes>;

#[derive(Default)]
pub(super) struct EntryLayers {
    pub(super) uncommitted: Layer,
    pub(super) committed: Layer,
    /// The sets that have lost their part since the last commit.
    pub(super) dropped: Vec<EntrySet>,
    /// The sets that lost their part before the last commit, if the file may have entries of them.
    pub(super) garbage: Vec<EntrySet>,
    /// The file has no entries of later sets.
    pub(super) last_saved: Option<EntrySet>,
    run: Run,
}

/// Changes, by their keys in the file.
#[derive(Default)]
pub(super) struct Layer {
    pub(super) values: BTreeMap<Box<[u8]>, Value>,
    /// The size of all keys and values.
    pub(super) content_bytes: usize,
}

/// What an undo needs.
#[derive(Default)]
struct Run {
    replaced: Vec<(Box<[u8]>, Option<Value>)>,
    created: Vec<EntrySet>,
    dropped_before: usize,
}

/// The entries for the calls of one run.
pub(crate) struct RunEntries<'a> {
    layers: &'a mut EntryLayers,
    saved: &'a Saved,
    /// The number of the last set.
    sequence: &'a mut i64,
}

impl Layer {
    pub(super) fn memory_bytes(&self) -> usize {
        self.values.len() * ENTRY_BYTES + self.content_bytes
    }

    /// Sets or removes the change of a key, and returns the earlier one.
    fn replace(&mut self, key: Box<[u8]>, change: Option<Value>) -> Option<Value> {
        let key_bytes = key.len();
        self.content_bytes += change.as_ref().map_or(0, |value| key_bytes + value_bytes(value));
        let before = match change {
            Some(value) => self.values.insert(key, value),
            None => self.values.remove(&key),
        };
        self.content_bytes -= before.as_ref().map_or(0, |value| key_bytes + value_bytes(value));
        before
    }
}

impl EntryLayers {
    pub(super) fn begin_run(&mut self) {
        self.run = Run { dropped_before: self.dropped.len(), ..Run::default() };
    }

    /// The sets that this run has created.
    pub(super) fn created(&self) -> &[EntrySet] {
        &self.run.created
    }

    pub(super) fn undo_run(&mut self) {
        while let Some((key, before)) = self.run.replaced.pop() {
            self.uncommitted.replace(key, before);
        }
        self.dropped.truncate(self.run.dropped_before);
    }

    pub(super) fn commit(&mut self, saved: &Saved) {
        for (key, value) in mem::take(&mut self.uncommitted).values {
            self.set_committed(saved, key, value);
        }
        mem::take(&mut self.dropped).into_iter().for_each(|set| self.forget(set));
        self.begin_run();
    }

    pub(super) fn rollback(&mut self) {
        self.uncommitted = Layer::default();
        self.dropped.clear();
    }

    /// Removes a set that no committed part has any more.
    pub(super) fn forget(&mut self, set: EntrySet) {
        for (key, value) in self.committed.values.extract_if(entry_key(set, &[])..key_after(set), |_, _| true) {
            self.committed.content_bytes -= key.len() + value_bytes(&value);
        }
        if self.is_saved(set) {
            self.garbage.push(set);
        }
    }

    fn set_committed(&mut self, saved: &Saved, key: Box<[u8]>, value: Value) {
        let is_needed = value.is_some() || self.saved_value(saved, &key).is_some();
        self.committed.replace(key, is_needed.then_some(value));
    }

    fn committed_value(&self, saved: &Saved, key: &[u8]) -> Option<Vec<u8>> {
        match self.committed.values.get(key) {
            Some(value) => value.as_deref().map(<[u8]>::to_vec),
            None => self.saved_value(saved, key),
        }
    }

    fn saved_value(&self, saved: &Saved, key: &[u8]) -> Option<Vec<u8>> {
        if self.is_saved(split_entry_key(key).0) { saved.get(key, <[u8]>::to_vec) } else { None }
    }

    fn is_saved(&self, set: EntrySet) -> bool {
        Some(set) <= self.last_saved
    }

    fn scan(&self, saved: &Saved, set: EntrySet, from: &[u8], visit: VisitEntry<'_>) {
        let start = entry_key(set, from);
        let end = key_after(set);
        let mut changes = self.changes_in(&start, &end).peekable();
        let mut wants_more = true;
        let mut visit_change = |key: &[u8], value: Option<&[u8]>| {
            wants_more = wants_more && value.is_none_or(|value| visit(&key[SET_PREFIX_BYTES..], value).is_continue());
            if wants_more { Continue(()) } else { Break(()) }
        };
        if self.is_saved(set) {
            saved.scan(&start, |key, value| {
                if key >= &*end {
                    return Break(());
                }
                while let Some((earlier, value)) = changes.next_if(|(changed, _)| *changed < key) {
                    visit_change(earlier, value)?;
                }
                visit_change(
                    key,
                    changes.next_if(|(changed, _)| *changed == key).map_or(Some(value), |change| change.1),
                )
            });
        }
        _ = changes.try_for_each(|(key, value)| visit_change(key, value));
    }

    /// The newest change of each key in a range, in order.
    fn changes_in<'a>(&'a self, start: &[u8], end: &[u8]) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> {
        let [mut newer, mut older] = [&self.uncommitted, &self.committed]
            .map(|layer| layer.values.range::<[u8], _>((Included(start), Excluded(end))).peekable());
        iter::from_fn(move || {
            let next_newer = newer.peek().map(|(key, _)| *key);
            let (key, value) = older.next_if(|(key, _)| next_newer.is_none_or(|next| *key < next)).or_else(|| {
                older.next_if(|(key, _)| Some(*key) == next_newer);
                newer.next()
            })?;
            Some((&**key, value.as_deref()))
        })
    }
}

impl Store {
    pub(crate) fn entries<'a>(&'a mut self, sequence: &'a mut i64) -> RunEntries<'a> {
        RunEntries { layers: &mut self.entries, saved: &self.saved, sequence }
    }

    /// Drops the set of a part that this run has removed.
    pub(crate) fn drop_set(&mut self, set: Option<EntrySet>) {
        self.entries.dropped.extend(set);
    }

    /// Visits the current entries of a set from a key on.
    pub(crate) fn scan_entries(&self, set: EntrySet, from: &[u8], visit: VisitEntry<'_>) {
        self.entries.scan(&self.saved, set, from, visit);
    }

    /// The entries that were changed or deleted since the last commit.
    pub(crate) fn changed_entries(&self) -> impl Iterator<Item = (EntrySet, &[u8], Option<&[u8]>)> {
        self.entries.uncommitted.values.iter().map(|(key, value)| {
            let (set, key) = split_entry_key(key);
            (set, key, value.as_deref())
        })
    }

    /// The sets that were dropped since the last commit.
    pub(crate) fn dropped_sets(&self) -> &[EntrySet] {
        &self.entries.dropped
    }

    /// Sets or deletes an entry of a commit that is restored.
    pub(crate) fn restore_entry(&mut self, set: EntrySet, key: &[u8], value: Option<&[u8]>) {
        self.entries.set_committed(&self.saved, entry_key(set, key), value.map(Into::into));
    }

    /// Drops a set of such a commit.
    pub(crate) fn restore_drop(&mut self, set: EntrySet) {
        self.entries.forget(set);
    }
}

impl RunEntries<'_> {
    fn change(&mut self, key: Box<[u8]>, change: Option<Value>) {
        let before = self.layers.uncommitted.replace(key.clone(), change);
        self.layers.run.replaced.push((key, before));
    }
}

impl Entries for RunEntries<'_> {
    fn create(&mut self) -> EntrySet {
        *self.sequence += 1;
        let set = EntrySet(self.sequence.cast_unsigned().try_into().expect("the first number is 1"));
        self.layers.run.created.push(set);
        set
    }

    fn get(&self, set: EntrySet, key: &[u8]) -> Option<Vec<u8>> {
        let key = entry_key(set, key);
        match self.layers.uncommitted.values.get(&key) {
            Some(value) => value.as_deref().map(<[u8]>::to_vec),
            None => self.layers.committed_value(self.saved, &key),
        }
    }

    fn put(&mut self, set: EntrySet, key: &[u8], value: &[u8]) {
        self.change(entry_key(set, key), Some(Some(value.into())));
    }

    fn delete(&mut self, set: EntrySet, key: &[u8]) {
        let key = entry_key(set, key);
        let is_committed = self.layers.committed_value(self.saved, &key).is_some();
        self.change(key, is_committed.then_some(None));
    }

    fn scan(&self, set: EntrySet, from: &[u8], visit: VisitEntry<'_>) {
        self.layers.scan(self.saved, set, from, visit);
    }
}

fn value_bytes(value: &Value) -> usize {
    value.as_ref().map_or(0, |bytes| bytes.len())
}
