//! The *sweep* that keeps a changelog short. It writes each part and each entry again, some with each commit. Then the
//! log before the sweep is not needed any more.

use std::ops::ControlFlow::{self, Break, Continue};

use levada_extension::EntrySet;

use crate::inline::GroupKey;
use crate::store::{Leave, ScanPlace, SetChange, Store, Values, put_change, put_set_change};

#[derive(Clone, Debug)]
pub(super) struct Sweep {
    pub(super) first_block: u64,
    /// The size of the log before that block.
    pub(super) bytes_before: usize,
    /// Parts that a later run has changed are in the log since the sweep began.
    last_old_run: u64,
    next: ScanPlace,
    /// The set of the next part, and the key of its next entry. Entries are found through their parts, so a sweep never
    /// keeps a dropped set.
    inside: Option<(EntrySet, Vec<u8>)>,
}

impl Sweep {
    pub(super) fn new(first_block: u64, bytes_before: usize, store: &Store) -> Self {
        Self { first_block, bytes_before, last_old_run: store.committed_run(), next: ScanPlace::START, inside: None }
    }

    /// Writes the next parts and entries, and returns whether these were the last ones.
    pub(super) fn rewrite(&mut self, store: &Store, changes: &mut Vec<u8>, until_bytes: usize) -> bool {
        let mut last_key = None::<GroupKey>;
        while !matches!(self.next, ScanPlace::End) && changes.len() <= until_bytes {
            self.next = store.scan(&self.next, "", Values::Current, &mut |key, part| {
                let inside = self.inside.take().filter(|(set, _)| Some(*set) == part.entries);
                let first_key = inside.map(|(_, key)| key).unwrap_or_default();
                if changes.len() > until_bytes {
                    self.inside = part.entries.map(|set| (set, first_key));
                    return Break(Leave::Scan);
                }
                if part.run <= self.last_old_run && first_key.is_empty() {
                    let has_key = last_key.replace(key.clone()).as_ref() != Some(key);
                    put_change(changes, has_key.then(|| key.as_bytes()), part.bounds, Some(part));
                }
                let Some(set) = part.entries else { return Continue(()) };
                rewrite_entries(store, set, &first_key, changes, until_bytes).map_break(|next_key| {
                    self.inside = Some((set, next_key));
                    Leave::Scan
                })
            });
        }
        if self.inside.is_some() {
            // A session keeps its set, but its next record can give it an earlier start.
            self.next.repeat_end();
        }
        matches!(self.next, ScanPlace::End)
    }
}

/// Writes the entries of a set from a key on. Breaks with the key of the first entry that has no room. It writes at
/// least one, so that the part before them is not written again.
fn rewrite_entries(
    store: &Store,
    set: EntrySet,
    first_key: &[u8],
    changes: &mut Vec<u8>,
    until_bytes: usize,
) -> ControlFlow<Vec<u8>> {
    let until_bytes = until_bytes.max(changes.len());
    let mut flow = Continue(());
    store.scan_entries(set, first_key, &mut |key, value| {
        if changes.len() > until_bytes {
            flow = Break(key.to_vec());
            return Break(());
        }
        put_set_change(changes, set, SetChange::Entry(key, Some(value)));
        Continue(())
    });
    flow
}
