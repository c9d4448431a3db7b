//! The two ways to visit groups in memory and in the file, while the store changes between the steps.
//!
//! A [scan](Store::scan) loads and sorts nothing, and may visit a group twice. A [`KeyQueue`] gives each group once, in
//! the order of keys, and in memory.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::ControlFlow::{self, Break, Continue};
use std::ops::Range;

use super::cache::{PAGE_KEYS, Standing};
use super::{Bounds, Group, GroupPart, Parts, Slot, Store};
use crate::inline::GroupKey;

/// The next group of a scan. A group that leaves the first phase behind is in the file, so the second phase finds it.
#[derive(Clone, Debug)]
pub(crate) enum ScanPlace {
    /// A position among the groups that are only in memory, in slot order.
    Memory(Slot),
    /// A position among the groups in the file, in key order.
    File(GroupKey),
    End,
}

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

impl ScanPlace {
    pub(crate) const START: Self = Self::Memory(0);
}

impl Store {
    /// Continues a scan to the end of its phase, or until `visit` stops it. Then that group is the next one. The second
    /// phase begins at the key `first`. `visit` also gets the slot of a group in memory.
    pub(crate) fn scan(
        &self,
        cursor: &ScanPlace,
        first: &str,
        mut visit: impl FnMut(&Group, Option<Slot>) -> ControlFlow<()>,
    ) -> ScanPlace {
        match cursor {
            ScanPlace::Memory(from) => {
                let mut unsaved =
                    self.groups_from(*from).filter(|(slot, _)| self.cache.standing(*slot) == Standing::New);
                match unsaved.find(|(slot, group)| visit(group, Some(*slot)).is_break()) {
                    Some((slot, _)) => ScanPlace::Memory(slot),
                    None if self.has_file() => ScanPlace::File(first.into()),
                    None => ScanPlace::End,
                }
            }
            ScanPlace::File(from) => {
                let mut next = ScanPlace::End;
                self.saved.scan_groups(from, |key, value| {
                    let flow = match self.find(key) {
                        Some(slot) => visit(&self.groups[slot], Some(slot)),
                        None => visit(&self.unexpired(key, self.saved.decode_parts(value)), None),
                    };
                    flow.map_break(|()| next = ScanPlace::File(key.into()))
                });
                next
            }
            ScanPlace::End => ScanPlace::End,
        }
    }

    /// Visits one group as a scan does, if it exists.
    pub(crate) fn visit<T>(&self, key: &str, visit: impl FnOnce(&Group, Option<Slot>) -> T) -> Option<T> {
        match self.find(key) {
            Some(slot) => Some(visit(&self.groups[slot], Some(slot))),
            None => Some(visit(&self.unexpired(key, self.saved.parts_of(key)?), None)),
        }
    }

    fn unexpired(&self, key: &str, mut parts: Vec<GroupPart>) -> Group {
        parts.retain(|part| part.bounds.end >= self.cache.gone_before);
        Group { key: key.into(), parts: Parts::from_sorted(parts) }
    }
}

impl Selection {
    /// The bounds of a selected part of a group.
    fn find(&self, group: &Group) -> Option<Bounds> {
        match self {
            Self::All => group.parts.last().map(|part| part.bounds),
            Self::Ending { ends, .. } => {
                group.ending_in(ends.clone()).map(|part| part.bounds).find(|bounds| self.is_short(*bounds))
            }
        }
    }

    fn is_short(&self, bounds: Bounds) -> bool {
        matches!(self, Self::Ending { shorter_than, .. } if bounds.end - bounds.start < *shorter_than)
    }

    fn in_memory(&self, store: &Store) -> Vec<(Bounds, Slot)> {
        let Self::Ending { ends, .. } = self else {
            return store.groups_from(0).filter_map(|(slot, group)| Some((self.find(group)?, slot))).collect();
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
        let mut keys = BTreeSet::new();
        let Self::Ending { ends, .. } = self else {
            store.saved.scan_groups(after.unwrap_or_default(), |key, _| {
                if Some(key) != after {
                    keys.insert(key.into());
                }
                if keys.len() < PAGE_KEYS { Continue(()) } else { Break(()) }
            });
            return keys;
        };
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
        self.after = Some(store.group(slot).key.clone());
        self.read_file(store);
        Some((bounds, slot))
    }

    fn find_slots(&mut self, store: &mut Store) {
        self.groups = self.selection.in_memory(store);
        self.groups.retain(|(_, slot)| Some(&store.group(*slot).key) > self.after.as_ref());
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
            let loaded = store.load_first(keys.iter());
            self.has_unread = keys.len() == PAGE_KEYS || loaded < keys.len();
            let Some(last) = keys.iter().take(loaded).next_back() else { return };
            self.read_to = Some(last.clone());
            let first = self.groups.partition_point(|(_, slot)| self.is_after_page(store, *slot));
            let mut page = self.groups.split_off(first);
            let slots = keys.iter().take(loaded).filter_map(|key| store.find(key));
            page.extend(slots.filter_map(|slot| Some((self.selection.find(store.group(slot))?, slot))));
            sort_last_first(&mut page, store);
            page.dedup_by_key(|(_, slot)| *slot);
            self.groups.append(&mut page);
        }
    }

    fn is_after_page(&self, store: &Store, slot: Slot) -> bool {
        Some(&store.group(slot).key) > self.read_to.as_ref()
    }
}

fn sort_last_first(groups: &mut [(Bounds, Slot)], store: &Store) {
    groups.sort_by_cached_key(|(_, slot)| Reverse(store.group(*slot).key.as_bytes()));
}
