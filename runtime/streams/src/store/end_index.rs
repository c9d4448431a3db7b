//! The index of the parts in memory by their end.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::iter;

use super::{Bounds, Slot};

const WORD_BITS: usize = u64::BITS as usize;
/// The memory of an entry in a tree whose nodes are half full.
const ENTRY_BYTES: usize = 60;

/// One bit for each part. Tumbling and hopping windows have the same bounds in many groups, which then share an entry.
#[derive(Default)]
pub(super) struct EndIndex(BTreeMap<(Bounds, usize), u64>);

impl EndIndex {
    /// Endless parts are left out.
    pub(super) fn insert(&mut self, bounds: Bounds, slot: Slot) {
        if !bounds.is_endless() {
            *self.0.entry((bounds, slot / WORD_BITS)).or_default() |= 1 << (slot % WORD_BITS);
        }
    }

    pub(super) fn remove(&mut self, bounds: Bounds, slot: Slot) {
        if let Entry::Occupied(mut word) = self.0.entry((bounds, slot / WORD_BITS)) {
            *word.get_mut() &= !(1 << (slot % WORD_BITS));
            if *word.get() == 0 {
                word.remove();
            }
        }
    }

    pub(super) fn first(&self) -> Option<(Bounds, Slot)> {
        self.0.first_key_value().map(|((bounds, word), bits)| (*bounds, first_slot(*word, *bits)))
    }

    pub(super) fn parts_from(&self, first: Bounds) -> impl Iterator<Item = (Bounds, Slot)> {
        self.0.range((first, 0)..).flat_map(|(&(bounds, word), &bits)| {
            let rests = iter::successors(Some(bits), |bits| Some(bits & (bits - 1)).filter(|rest| *rest != 0));
            rests.map(move |bits| (bounds, first_slot(word, bits)))
        })
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.0.len() * ENTRY_BYTES
    }
}

fn first_slot(word: usize, bits: u64) -> Slot {
    word * WORD_BITS + bits.trailing_zeros() as usize
}
