//! A checkpoint: one write that brings the state file to the last commit. Not here: when it is due
//! (`levada_processors`).

use std::ops::ControlFlow::{Break, Continue};
use std::sync::Arc;

use levada_extension::EntrySet;
use serde::{Deserialize, Serialize};

use super::cache::{Size, Standing};
use super::compact::put_part;
use super::entries::Layer;
use super::saved::{OPERATOR_HEAD, STORE_HEAD, end_key, entry_key, group_key, key_after, split_entry_key};
use super::{Bounds, GroupPart, Slot, Store};
use crate::file::{FileError, FileWriter, StateFile};
use crate::inline::GroupKey;

/// The number of expired parts and dropped entries that a checkpoint may remove, plus two for each key that it writes.
/// So the removals keep up with any load, and the end of a huge window does not stop the task for long.
const REMOVALS_MIN: usize = 100_000;

/// What a start needs to know about the tables.
#[derive(Serialize, Deserialize)]
struct StoreHead {
    groups: Size,
    entries: Size,
    last_set: u64,
    /// The dropped sets whose entries are not removed yet.
    garbage: Vec<u64>,
}

/// A checkpoint while it is written. The store changes only after it has succeeded.
struct Checkpoint<'a> {
    store: &'a Store,
    groups: Size,
    evicted: Size,
    entries: Size,
    garbage: Vec<EntrySet>,
    last_set: Option<EntrySet>,
    /// What it has written of each group in memory.
    written: Vec<(Slot, Size)>,
    /// The changes of the index by end, each with its value. They are written last, in their own order.
    ends: Vec<(Bounds, GroupKey, Option<&'static [u8]>)>,
    /// A buffer for the value of a group.
    value: Vec<u8>,
}

impl Store {
    /// Uses an empty file.
    pub(crate) fn set_file(&mut self, file: Arc<dyn StateFile>) {
        assert!(self.saved.file.replace(file).is_none(), "a store has only one file");
    }

    /// Lets an empty store continue at the last checkpoint of a file. Returns the operator's head.
    pub(crate) fn start_from(&mut self, file: Arc<dyn StateFile>) -> Result<Vec<u8>, FileError> {
        self.set_file(file);
        let head = self.saved.get(STORE_HEAD, |json| serde_json::from_slice::<StoreHead>(json).ok()).flatten();
        let heads = head.zip(self.saved.get(OPERATOR_HEAD, <[u8]>::to_vec));
        self.find_first_end();
        self.check_file()?;
        let (head, of_operator) = heads.ok_or_else(|| FileError::Failed("it has no checkpoint".to_owned()))?;
        self.cache.saved_groups = head.groups;
        self.cache.evicted = head.groups;
        self.cache.saved_entries = head.entries;
        self.entries.last_saved = set_with(head.last_set);
        self.entries.garbage = head.garbage.into_iter().filter_map(set_with).collect();
        Ok(of_operator)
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
        let Checkpoint { groups, evicted, entries, garbage, last_set, written, .. } = checkpoint;
        self.cache.saved_groups = groups;
        self.cache.evicted = evicted;
        self.cache.saved_entries = entries;
        self.entries.committed = Layer::default();
        self.entries.garbage = garbage;
        self.entries.last_saved = last_set;
        let largest = written.iter().max_by_key(|(_, size)| size.memory_bytes());
        self.cache.largest = largest.map(|(slot, size)| (self.groups[*slot].key.clone(), size.memory_bytes()));
        let has_changes = !self.before_run.is_empty() || !self.before_commit.is_empty();
        for (slot, size) in written {
            self.cache.set_standing(slot, Standing::saved_with(size));
            // An undo or a rollback may still need an empty group.
            match size.parts {
                0 if has_changes => self.new_groups.push(slot),
                0 => self.remove_if_empty(slot),
                _ => (),
            }
        }
        self.find_first_end();
        self.check_file()
    }

    /// Whether the file has expired parts or dropped entries.
    pub(crate) fn has_garbage(&self) -> bool {
        self.has_saved_end_before(self.cache.gone_before) || !self.entries.garbage.is_empty()
    }

    pub(crate) fn largest_saved_group(&self) -> Option<(&GroupKey, usize)> {
        self.cache.largest.as_ref().map(|(key, bytes)| (key, *bytes))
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
            groups: store.cache.saved_groups,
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
            groups: self.groups,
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
            let parts = store.committed_parts(slot);
            if !parts.is_empty() || store.cache.standing(slot) == Standing::Changed {
                self.written.push((slot, Size::of(&key, parts.iter().copied())));
                self.set_group(writer, &key, &parts)?;
            }
        }
        Ok(())
    }

    /// Removes the expired parts of evicted groups. A group in memory counts as changed when it loses a part.
    fn remove_expired_parts(&mut self, writer: &mut dyn FileWriter, count: usize) -> Result<(), FileError> {
        let store = self.store;
        let mut keys = Vec::new();
        store.saved.scan_ends((Bounds::MIN, ""), |bounds, key| {
            if bounds.end >= store.cache.gone_before || keys.len() == count {
                return Break(());
            }
            if store.find(key).is_none() {
                keys.push(GroupKey::from(key));
            }
            Continue(())
        });
        keys.sort_unstable();
        keys.dedup();
        for key in keys {
            let parts = store.saved.parts_of(&key).unwrap_or_default();
            let (expired, kept) =
                parts.split_at(parts.partition_point(|part| part.bounds.end < store.cache.gone_before));
            self.garbage.extend(expired.iter().filter_map(|part| part.entries));
            self.evicted += Size::of(&key, kept);
            self.evicted -= Size::of(&key, &parts);
            self.set_group(writer, &key, &kept.iter().collect::<Vec<_>>())?;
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

    fn set_group(
        &mut self,
        writer: &mut dyn FileWriter,
        key: &GroupKey,
        parts: &[&GroupPart],
    ) -> Result<(), FileError> {
        self.value.clear();
        parts.iter().for_each(|part| put_part(&mut self.value, part));
        let old = writer.set(&group_key(key), (!parts.is_empty()).then_some(&self.value))?;
        let old = old.map(|value| self.store.saved.decode_parts(&value)).unwrap_or_default();
        self.groups += Size::of(key, parts.iter().copied());
        self.groups -= Size::of(key, &old);
        for bounds in old.iter().map(|part| part.bounds).filter(|bounds| !bounds.is_endless()) {
            if parts.binary_search_by_key(&bounds, |part| part.bounds).is_err() {
                self.ends.push((bounds, key.clone(), None));
            }
        }
        for bounds in parts.iter().map(|part| part.bounds).filter(|bounds| !bounds.is_endless()) {
            if old.binary_search_by_key(&bounds, |part| part.bounds).is_err() {
                self.ends.push((bounds, key.clone(), Some(&[])));
            }
        }
        Ok(())
    }

    fn set_entry(&mut self, writer: &mut dyn FileWriter, key: &[u8], value: Option<&[u8]>) -> Result<(), FileError> {
        let old = writer.set(key, value)?;
        let [new, old] = [value, old.as_deref()]
            .map(|value| value.map(|value| Size { groups: 0, parts: 1, bytes: key.len() + value.len() }));
        self.entries += new.unwrap_or_default();
        self.entries -= old.unwrap_or_default();
        Ok(())
    }
}

fn set_with(number: u64) -> Option<EntrySet> {
    number.try_into().ok().map(EntrySet)
}
