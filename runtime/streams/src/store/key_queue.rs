//! Gives some groups in the order of their keys, each once and in memory, while the store changes between the steps.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::iter;
use std::ops::Range;

use super::loading::PAGE_KEYS;
use super::{Bounds, Slot, Store};
use crate::inline::GroupKey;

/// The groups of a queue.
pub(crate) enum Selection {
    All,
    /// The groups with a part that ends in a time range and is shorter than a given length.
    Ending {
        ends: Range<i64>,
        shorter_than: i64,
    },
}

/// Groups in the order of their keys. No group may enter or leave the selection while the queue is used.
pub(crate) struct KeyQueue {
    selection: Selection,
    /// The key of the last group that was taken.
    after: Option<GroupKey>,
    /// The groups in memory, each with the bounds of one selected part. The next group is the last one.
    groups: Vec<(Bounds, Slot)>,
    /// The key up to which `groups` includes the file's groups.
    read_to: Option<GroupKey>,
    has_unread: bool,
    /// The store's evictions when the slots were found.
    evictions: u64,
}

impl Selection {
    /// The bounds from which a group has selected parts. Those of its [range](Self::range) must be loaded.
    fn find(&self, store: &Store, slot: Slot) -> Option<Bounds> {
        let Some(range) = self.range() else { return Some(Bounds::MIN) };
        store.parts(slot, range).map(|part| part.bounds).find(|bounds| self.is_short(*bounds))
    }

    /// The parts that decide whether a group is selected.
    fn range(&self) -> Option<Range<Bounds>> {
        match self {
            Self::All => None,
            Self::Ending { ends, .. } => Some(Bounds::ending_in(ends.clone())),
        }
    }

    fn is_short(&self, bounds: Bounds) -> bool {
        matches!(self, Self::Ending { shorter_than, .. } if bounds.end - bounds.start < *shorter_than)
    }

    fn in_memory(&self, store: &Store) -> Vec<(Bounds, Slot)> {
        let Self::Ending { ends, .. } = self else {
            return store.slots_from(0).map(|slot| (Bounds::MIN, slot)).collect();
        };
        let parts = store.ending_from(ends.start).take_while(|(bounds, _)| bounds.end < ends.end);
        let mut groups: Vec<_> = parts.filter(|(bounds, _)| self.is_short(*bounds)).collect();
        groups.sort_unstable_by_key(|(_, slot)| *slot);
        groups.dedup_by_key(|(_, slot)| *slot);
        groups
    }

    fn may_be_in_file(&self, store: &Store) -> bool {
        match self {
            Self::All => store.has_file(),
            Self::Ending { ends, .. } => store.saved_end_from(ends.start).is_some_and(|end| end < ends.end),
        }
    }

    /// The next page of keys in the file. A group in memory may have lost its selected part since.
    fn keys_in_file(&self, store: &Store, after: Option<&str>) -> BTreeSet<GroupKey> {
        let Self::Ending { ends, .. } = self else {
            let all = iter::successors(store.saved.group_after(after), |key| store.saved.group_after(Some(key)));
            return all.take(PAGE_KEYS).collect();
        };
        let mut keys = BTreeSet::new();
        let mut from = Bounds::first_with_end(ends.start);
        while let Some(bounds) = store.saved.first_bounds(from).filter(|bounds| bounds.end < ends.end) {
            if self.is_short(bounds) {
                store.saved.add_keys(bounds, after, &mut keys, PAGE_KEYS);
            }
            from = Bounds { start: bounds.start + 1, ..bounds };
        }
        keys
    }
}

impl KeyQueue {
    /// The selected groups whose keys follow `after`.
    pub(crate) fn new(store: &mut Store, selection: Selection, after: Option<&str>) -> Self {
        let after = after.map(GroupKey::from);
        let mut queue = Self { selection, after, groups: Vec::new(), read_to: None, has_unread: false, evictions: 0 };
        queue.find_slots(store);
        queue
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// The key of the last group that was taken.
    pub(crate) fn after(&self) -> Option<&GroupKey> {
        self.after.as_ref()
    }

    /// Takes the next group.
    pub(crate) fn pop(&mut self, store: &mut Store) -> Option<(Bounds, Slot)> {
        if self.evictions != store.cache.evictions {
            self.find_slots(store);
        }
        let (bounds, slot) = self.groups.pop()?;
        self.after = Some(store.key(slot).clone());
        self.read_file(store);
        Some((bounds, slot))
    }

    fn find_slots(&mut self, store: &mut Store) {
        self.groups = self.selection.in_memory(store);
        self.groups.retain(|(_, slot)| Some(store.key(*slot)) > self.after.as_ref());
        sort_last_first(&mut self.groups, store);
        self.read_to.clone_from(&self.after);
        self.has_unread = self.selection.may_be_in_file(store);
        self.evictions = store.cache.evictions;
        self.read_file(store);
    }

    /// Loads pages of groups until the file has none before the next group.
    fn read_file(&mut self, store: &mut Store) {
        while self.has_unread && self.groups.last().is_none_or(|(_, slot)| self.is_after_page(store, *slot)) {
            let keys = self.selection.keys_in_file(store, self.read_to.as_deref());
            let loaded = store.load_groups(keys.iter().map(|key| (key, self.selection.range())));
            self.has_unread = keys.len() == PAGE_KEYS || loaded < keys.len();
            let Some(last) = keys.iter().take(loaded).next_back() else { return };
            self.read_to = Some(last.clone());
            let first = self.groups.partition_point(|(_, slot)| self.is_after_page(store, *slot));
            let mut page = self.groups.split_off(first);
            let slots = keys.iter().take(loaded).filter_map(|key| store.find(key));
            page.extend(slots.filter_map(|slot| Some((self.selection.find(store, slot)?, slot))));
            sort_last_first(&mut page, store);
            page.dedup_by_key(|(_, slot)| *slot);
            self.groups.append(&mut page);
        }
    }

    fn is_after_page(&self, store: &Store, slot: Slot) -> bool {
        Some(store.key(slot)) > self.read_to.as_ref()
    }
}

fn sort_last_first(groups: &mut [(Bounds, Slot)], store: &Store) {
    groups.sort_by_cached_key(|(_, slot)| Reverse(store.key(*slot).as_bytes()));
}
