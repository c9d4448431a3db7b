//! A checkpoint: one write that brings the state file to the last commit. Not here: when it is due
//! (`levada_processors`).

use std::ops::ControlFlow::{Break, Continue};
use std::ops::Range;
use std::sync::Arc;

use levada_extension::EntrySet;
use serde::{Deserialize, Serialize};

use super::cache::{Size, Standing};
use super::compact::put_part;
use super::entries::Layer;
use super::saved::{OPERATOR_HEAD, STORE_HEAD, end_key, entry_key, key_after, part_key, split_entry_key};
use super::{Bounds, GROUP_BYTES, GroupPart, PART_BYTES, Slot, Store};
use crate::file::{FileError, FileWriter, StateFile};
use crate::inline::GroupKey;

/// The number of expired parts and dropped entries that a checkpoint may remove, plus two for each key that it writes.
/// So the removals keep up with any load, and the end of a huge window does not stop the task for long.
const REMOVALS_MIN: usize = 100_000;

/// What a start needs to know about the tables.
#[derive(Serialize, Deserialize)]
struct StoreHead {
    parts: Size,
    entries: Size,
    last_set: u64,
    /// The dropped sets whose entries are not removed yet.
    garbage: Vec<u64>,
}

/// A checkpoint while it is written. The store changes only after it has succeeded.
struct Checkpoint<'a> {
    store: &'a Store,
    parts: Size,
    evicted: Size,
    entries: Size,
    garbage: Vec<EntrySet>,
    last_set: Option<EntrySet>,
    /// The groups in memory whose version in the file it has changed.
    written: Vec<Slot>,
    /// The changes of the index by end, each with its value. They are written last, in their own order.
    ends: Vec<(Bounds, GroupKey, Option<&'static [u8]>)>,
    /// A buffer for the value of a part.
    value: Vec<u8>,
}

impl Store {
    /// Uses an empty file.
    pub(crate) fn set_file(&mut self, file: Arc<dyn StateFile>) {
        assert!(self.saved.file.replace(file).is_none(), "a store has only one file");
    }

    /// Reads what the operator has stored with the last checkpoint.
    pub(crate) fn operator_head(&self) -> Result<Vec<u8>, FileError> {
        let head = self.saved.get(OPERATOR_HEAD, <[u8]>::to_vec);
        self.check_file()?;
        head.ok_or_else(no_checkpoint)
    }

    /// Lets an empty store continue at the last checkpoint of its file.
    pub(crate) fn start_from_file(&mut self) -> Result<(), FileError> {
        let head = self.saved.get(STORE_HEAD, |json| serde_json::from_slice::<StoreHead>(json).ok()).flatten();
        self.find_first_end();
        self.check_file()?;
        let head = head.ok_or_else(no_checkpoint)?;
        self.cache.saved_parts = head.parts;
        self.cache.evicted = head.parts;
        self.cache.saved_entries = head.entries;
        self.entries.last_saved = set_with(head.last_set);
        self.entries.garbage = head.garbage.into_iter().filter_map(set_with).collect();
        Ok(())
    }

    /// Writes the committed values that the file lacks, together with the operator's head.
    pub(crate) fn checkpoint(&mut self, head: &[u8]) -> Result<(), FileError> {
        self.check_file()?;
        let mut checkpoint = Checkpoint::new(self);
        let file = self.saved.file.as_ref().expect("the task has set a file");
        if let Err(error) = file.write(&mut |writer| checkpoint.write(writer, head)) {
            self.saved.fail(error);
            return self.check_file();
        }
        let Checkpoint { parts, evicted, entries, garbage, last_set, written, .. } = checkpoint;
        self.cache.saved_parts = parts;
        self.cache.evicted = evicted;
        self.cache.saved_entries = entries;
        self.entries.committed = Layer::default();
        self.entries.garbage = garbage;
        self.entries.last_saved = last_set;
        written.into_iter().for_each(|slot| self.note_saved(slot));
        self.find_first_end();
        self.check_file()
    }

    /// Whether the file has expired parts or dropped entries.
    pub(crate) fn has_garbage(&self) -> bool {
        self.has_saved_end_before(self.cache.gone_before) || !self.entries.garbage.is_empty()
    }

    /// Notes that the file has the committed parts of a group.
    fn note_saved(&mut self, slot: Slot) {
        let key = &self.groups[slot].key;
        let part_bytes: usize = self.committed_parts(slot, Bounds::ALL).map(|part| PART_BYTES + part.size()).sum();
        if part_bytes > 0 || (self.cache.gaps.has_any(slot) && self.saved.has_group(key)) {
            return self.cache.set_standing(slot, Standing::same(GROUP_BYTES + key.len() + part_bytes));
        }
        self.cache.gaps.clear(slot);
        self.cache.set_standing(slot, Standing::New);
        if self.before_run.is_empty() && self.before_commit.is_empty() {
            self.remove_if_empty(slot);
        } else {
            // An undo or a rollback may still need an empty group.
            self.new_groups.push(slot);
        }
    }

    fn find_first_end(&mut self) {
        self.cache.first_end = self.saved.first_bounds(Bounds::MIN).map(|bounds| bounds.end);
        self.cache.next_end = None;
    }
}

impl<'a> Checkpoint<'a> {
    fn new(store: &'a Store) -> Self {
        let last_new = store.entries.committed.values.keys().next_back().map(|key| split_entry_key(key).0);
        Self {
            store,
            parts: store.cache.saved_parts,
            evicted: store.cache.evicted,
            entries: store.cache.saved_entries,
            garbage: store.entries.garbage.clone(),
            last_set: store.entries.last_saved.max(last_new),
            written: Vec::new(),
            ends: Vec::new(),
            value: Vec::new(),
        }
    }

    fn write(&mut self, writer: &mut dyn FileWriter, head: &[u8]) -> Result<(), FileError> {
        self.write_changed_groups(writer)?;
        let entries = &self.store.entries.committed.values;
        let removals_max = REMOVALS_MIN + 2 * (self.ends.len() + entries.len());
        self.remove_expired_parts(writer, removals_max)?;
        self.written.sort_unstable();
        self.written.dedup();
        self.ends.sort_unstable();
        for (bounds, key, value) in &self.ends {
            writer.set(&end_key(*bounds, key), *value)?;
        }
        // A sweep repeats entries without their part, which may have expired in the file since.
        self.garbage.sort_unstable();
        for (key, value) in entries {
            if self.garbage.binary_search(&split_entry_key(key).0).is_ok() {
                continue;
            }
            self.set_entry(writer, key, value.as_deref())?;
        }
        self.remove_dropped_sets(writer, removals_max)?;
        let own_head = StoreHead {
            parts: self.parts,
            entries: self.entries,
            last_set: self.last_set.map_or(0, |set| set.0.get()),
            garbage: self.garbage.iter().map(|set| set.0.get()).collect(),
        };
        writer.set(OPERATOR_HEAD, Some(head))?;
        writer.set(STORE_HEAD, Some(&serde_json::to_vec(&own_head).expect("numbers have a JSON form")))?;
        self.store.check_file()
    }

    fn write_changed_groups(&mut self, writer: &mut dyn FileWriter) -> Result<(), FileError> {
        let store = self.store;
        let changed =
            store.groups.iter().filter(|(slot, _)| !matches!(store.cache.standing(*slot), Standing::Same { .. }));
        let mut changed: Vec<_> = changed.map(|(slot, group)| (group.key.clone(), slot)).collect();
        changed.sort_unstable();
        for (key, slot) in changed {
            for range in store.cache.gaps.loaded_ranges(slot) {
                for (bounds, part) in self.find_differences(slot, range) {
                    self.set_part(writer, &key, bounds, part)?;
                }
            }
            self.written.push(slot);
        }
        Ok(())
    }

    /// Compares a loaded range of a group with the file. Returns the parts that the file must get or lose.
    fn find_differences(&mut self, slot: Slot, range: Range<Bounds>) -> Vec<(Bounds, Option<&'a GroupPart>)> {
        let store = self.store;
        let mut parts = store.committed_parts(slot, range.clone()).peekable();
        let mut differences = Vec::new();
        if store.cache.standing(slot) != Standing::New {
            store.saved.scan_group(store.key(slot), range, |bounds, saved| {
                while let Some(part) = parts.next_if(|part| part.bounds < bounds) {
                    differences.push((part.bounds, Some(part)));
                }
                let part = parts.next_if(|part| part.bounds == bounds);
                if part.is_none_or(|part| self.encode(part) != saved) {
                    differences.push((bounds, part));
                }
                Continue(())
            });
        }
        differences.extend(parts.map(|part| (part.bounds, Some(part))));
        differences
    }

    /// Removes the expired parts that are not loaded. A group in memory counts as changed when it loses a part.
    fn remove_expired_parts(&mut self, writer: &mut dyn FileWriter, count: usize) -> Result<(), FileError> {
        let store = self.store;
        let mut expired = Vec::new();
        store.saved.scan_ends((Bounds::MIN, ""), |bounds, key| {
            if bounds.end >= store.cache.gone_before || expired.len() == count {
                return Break(());
            }
            let slot = store.find(key);
            if slot.is_none_or(|slot| !store.is_loaded(slot, &bounds.alone())) {
                expired.push((GroupKey::from(key), bounds));
                self.written.extend(slot);
            }
            Continue(())
        });
        expired.sort_unstable();
        for (key, bounds) in expired {
            if let Some(part) = self.set_part(writer, &key, bounds, None)? {
                self.garbage.extend(part.entries);
                self.evicted -= Size::of(&key, &part);
            }
        }
        Ok(())
    }

    fn remove_dropped_sets(&mut self, writer: &mut dyn FileWriter, mut count: usize) -> Result<(), FileError> {
        let mut result = Ok(());
        while let Some(set) = self.garbage.last().copied() {
            let end = key_after(set);
            self.store.saved.scan(&entry_key(set, &[]), |key, _| {
                if key >= &*end || count == 0 || result.is_err() {
                    return Break(());
                }
                count -= 1;
                result = self.set_entry(writer, key, None);
                Continue(())
            });
            if count == 0 || result.is_err() {
                break;
            }
            self.garbage.pop();
        }
        result
    }

    /// Sets or removes a part, and returns the one that it replaces.
    fn set_part(
        &mut self,
        writer: &mut dyn FileWriter,
        key: &GroupKey,
        bounds: Bounds,
        part: Option<&GroupPart>,
    ) -> Result<Option<GroupPart>, FileError> {
        let old = writer.set(&part_key(key, bounds), part.map(|part| self.encode(part)))?;
        let old = old.and_then(|value| self.store.saved.decode(bounds, &value).continue_value());
        self.parts += part.map(|part| Size::of(key, part)).unwrap_or_default();
        self.parts -= old.as_ref().map(|old| Size::of(key, old)).unwrap_or_default();
        if !bounds.is_endless() && old.is_some() != part.is_some() {
            self.ends.push((bounds, key.clone(), part.map(|_| &[][..])));
        }
        Ok(old)
    }

    fn encode(&mut self, part: &GroupPart) -> &[u8] {
        self.value.clear();
        put_part(&mut self.value, part);
        &self.value
    }

    fn set_entry(&mut self, writer: &mut dyn FileWriter, key: &[u8], value: Option<&[u8]>) -> Result<(), FileError> {
        let old = writer.set(key, value)?;
        let [new, old] =
            [value, old.as_deref()].map(|value| value.map(|value| Size { parts: 1, bytes: key.len() + value.len() }));
        self.entries += new.unwrap_or_default();
        self.entries -= old.unwrap_or_default();
        Ok(())
    }
}

fn set_with(number: u64) -> Option<EntrySet> {
    number.try_into().ok().map(EntrySet)
}

fn no_checkpoint() -> FileError {
    FileError::Failed("it has no checkpoint".to_owned())
}
