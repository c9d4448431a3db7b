//! The *sweep* that keeps a changelog short. It writes each part and each entry again, some with each commit. Then the
//! log before the sweep is not needed any more.

use std::collections::BTreeSet;
use std::ops::ControlFlow::{self, Break, Continue};

use levada_extension::EntrySet;

use crate::inline::GroupKey;
use crate::store::{Bounds, Group, ScanPlace, SetChange, Store, put_change, put_set_change};

#[derive(Clone, Debug)]
pub(super) struct Sweep {
    pub(super) first_block: u64,
    /// The size of the log before that block.
    pub(super) bytes_before: usize,
    /// Parts that a later run has changed are in the log since the sweep began.
    last_old_run: u64,
    next: ScanPlace,
    /// The group that it has written partly, and its next item.
    inside: Option<(GroupKey, Item)>,
}

/// What a sweep writes of a group, in this order. Entries are found through their parts, so a sweep never keeps a
/// dropped set.
#[derive(Clone, Debug)]
enum Item {
    Part(Bounds),
    Entry(EntrySet, Vec<u8>),
}

impl Sweep {
    pub(super) fn new(first_block: u64, bytes_before: usize, store: &Store) -> Self {
        Self { first_block, bytes_before, last_old_run: store.committed_run(), next: ScanPlace::START, inside: None }
    }

    /// Writes the next groups, and returns whether these were the last ones.
    pub(super) fn rewrite(&mut self, store: &Store, changes: &mut Vec<u8>, until_bytes: usize) -> bool {
        while !matches!(self.next, ScanPlace::End) && changes.len() <= until_bytes {
            self.next = store.scan(&self.next.clone(), "", |group, slot| {
                if changes.len() > until_bytes {
                    return Break(());
                }
                let inside = self.inside.take().filter(|(key, _)| *key == group.key);
                let from = inside.map_or(Item::Part(Bounds::MIN), |(_, item)| item);
                // A group of a join can have millions of parts. An evicted one is not divided, so that it is read only
                // once.
                let parts_until = if slot.is_some() { until_bytes } else { usize::MAX };
                let mut flow = self.rewrite_parts(group, &from, changes, parts_until);
                if flow.is_continue() {
                    flow = rewrite_entries(store, group, &from, changes, until_bytes);
                }
                flow.map_break(|item| self.inside = Some((group.key.clone(), item)))
            });
        }
        matches!(self.next, ScanPlace::End)
    }

    /// Writes the old parts of a group. It checks each part: one changed part says nothing about the other parts of its
    /// group.
    fn rewrite_parts(
        &self,
        group: &Group,
        from: &Item,
        changes: &mut Vec<u8>,
        until_bytes: usize,
    ) -> ControlFlow<Item> {
        let Item::Part(from) = from else { return Continue(()) };
        let mut key = Some(group.key.as_bytes());
        for part in group.parts.range(*from..Bounds::MAX).filter(|part| part.run <= self.last_old_run) {
            if changes.len() > until_bytes {
                return Break(Item::Part(part.bounds));
            }
            put_change(changes, key.take(), part.bounds, Some(part));
        }
        Continue(())
    }
}

/// Writes the entries of a group's parts, in the order of their sets. Unlike the bounds of a session, its set never
/// changes.
fn rewrite_entries(
    store: &Store,
    group: &Group,
    from: &Item,
    changes: &mut Vec<u8>,
    until_bytes: usize,
) -> ControlFlow<Item> {
    for set in group.parts.iter().filter_map(|part| part.entries).collect::<BTreeSet<_>>() {
        let first_key = match from {
            Item::Entry(first, _) if set < *first => continue,
            Item::Entry(first, key) if set == *first => &key[..],
            _ => &[],
        };
        let mut flow = Continue(());
        store.scan_entries(set, first_key, &mut |key, value| {
            if changes.len() > until_bytes {
                flow = Break(Item::Entry(set, key.to_vec()));
                return Break(());
            }
            put_set_change(changes, set, SetChange::Entry(key, Some(value)));
            Continue(())
        });
        flow?;
    }
    Continue(())
}
