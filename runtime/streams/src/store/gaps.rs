//! The *gaps* of the groups in memory: ranges of bounds whose parts are only in the state file. Outside its gaps, a
//! group in memory hides its version in the file.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};
use std::ops::Range;

use super::{Bounds, Slot};

/// The memory of a gap in a tree whose nodes are half full.
const GAP_BYTES: usize = 80;

/// The start of each gap, by its group and its end.
#[derive(Default)]
pub(super) struct Gaps(BTreeMap<(Slot, Bounds), Bounds>);

impl Gaps {
    /// Returns the first gap that overlaps a range, from the start of that range on.
    #[inline]
    pub(super) fn first_in(&self, slot: Slot, range: &Range<Bounds>) -> Option<Range<Bounds>> {
        if self.0.is_empty() {
            return None;
        }
        let ((_, end), start) = self.0.range((Excluded((slot, range.start)), Included((slot, Bounds::MAX)))).next()?;
        let start = range.start.max(*start);
        (start < range.end).then_some(start..*end)
    }

    pub(super) fn has_any(&self, slot: Slot) -> bool {
        self.first_in(slot, &Bounds::ALL).is_some()
    }

    /// Returns the ranges between the gaps of a group.
    pub(super) fn loaded_ranges(&self, slot: Slot) -> Vec<Range<Bounds>> {
        let mut ranges = Vec::new();
        let mut from = Bounds::MIN;
        while let Some(gap) = self.first_in(slot, &(from..Bounds::MAX)) {
            ranges.push(from..gap.start);
            from = gap.end;
        }
        ranges.push(from..Bounds::MAX);
        ranges.retain(|range| !range.is_empty());
        ranges
    }

    pub(super) fn add(&mut self, slot: Slot, gap: Range<Bounds>) {
        if !gap.is_empty() {
            self.0.insert((slot, gap.end), gap.start);
        }
    }

    /// Removes a range from the gap that ends at `gap_end`.
    pub(super) fn fill(&mut self, slot: Slot, gap_end: Bounds, loaded: Range<Bounds>) {
        let gap_start = self.0.remove(&(slot, gap_end)).expect("the caller has found this gap");
        self.add(slot, gap_start..loaded.start);
        self.add(slot, loaded.end..gap_end);
    }

    pub(super) fn clear(&mut self, slot: Slot) {
        while let Some(gap) = self.first_in(slot, &Bounds::ALL) {
            self.0.remove(&(slot, gap.end));
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.0.len() * GAP_BYTES
    }
}
