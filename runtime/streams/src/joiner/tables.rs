//! A table, and the join of two tables on both keys. A group has an endless part for the row of each side. A table is a
//! right side.

use super::{Joiner, Probe, Side, tombstone};
use crate::options::{JoinKind, OperatorOptions};
use crate::pairs::Pair;
use crate::store::{Bounds, Slot};

impl Joiner<'_> {
    pub(super) fn add_to_table(&mut self, key: &str, probe: Probe<'_>) {
        let slot = self.open("", key);
        let bounds = bounds_of(Side::Right);
        self.store.load(slot, Bounds::ALL);
        let old = self.store.part(slot, bounds);
        if old.is_none() && probe.row.is_none() {
            return;
        }
        let gives_old_rows = self.options == OperatorOptions::Table { gives_old_rows: true };
        if self.gives_changes() {
            let left = if gives_old_rows { old.and_then(|old| old.accumulator.as_deref()) } else { None };
            self.outcome.pairs.push(Pair { left, ..probe.pair(key, Side::Right, None) });
        }
        if probe.row.is_none() || gives_old_rows || !self.gives_changes() {
            self.set_row(slot, bounds, probe);
        } else if old.is_none() {
            self.store.insert(slot, Probe { row: None, ..probe }.part(bounds));
        }
    }

    pub(super) fn add_to_tables(&mut self, key: &str, side: Side, probe: Probe<'_>) {
        let slot = self.open("", key);
        self.store.load(slot, Bounds::ALL);
        let had_own = self.store.part(slot, bounds_of(side)).is_some();
        let other = self.store.part(slot, bounds_of(side.other()));
        if !had_own && probe.row.is_none() {
            return;
        }
        if self.gives_changes() {
            let pair = probe.pair(key, side, other);
            if has_row(self.kind, side, probe.row.is_some(), other.is_some()) {
                self.outcome.pairs.push(pair);
            } else if has_row(self.kind, side, had_own, other.is_some()) {
                self.outcome.pairs.push(tombstone(pair));
            }
        }
        self.set_row(slot, bounds_of(side), probe);
    }

    /// Gives the current row of a group, if it has one.
    pub(super) fn list_tables(&mut self, slot: Slot) {
        let [left, right] = [Side::Left, Side::Right].map(|side| self.store.part(slot, bounds_of(side)));
        let kind = if self.shape().is_some() { self.kind } else { JoinKind::Right };
        if has_row(kind, Side::Left, left.is_some(), right.is_some()) {
            let probe = left.map_or(Probe { row: None, time: 0, record: None }, Probe::stored);
            self.outcome.pairs.push(probe.pair(self.store.key(slot), Side::Left, right));
        }
    }

    /// Stores a row, or removes a deleted one.
    pub(super) fn set_row(&mut self, slot: Slot, bounds: Bounds, probe: Probe<'_>) {
        match probe.row {
            Some(_) => self.store.insert(slot, probe.part(bounds)),
            None => self.store.remove(slot, bounds),
        }
    }
}

fn bounds_of(side: Side) -> Bounds {
    Bounds::endless(i64::from(side == Side::Left))
}

/// Whether a key has a row in the result.
fn has_row(kind: JoinKind, side: Side, has_own: bool, has_other: bool) -> bool {
    (has_own && (has_other || side.is_outer(kind))) || (has_other && side.other().is_outer(kind))
}
