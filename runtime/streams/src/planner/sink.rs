//! Which windows of an SQL aggregate have a row in the sink. Only these get a tombstone.
//!
//! The aggregator decides whether a window has a value, so this work follows the execution of a plan.

use std::collections::HashMap;
use std::mem;

use crate::store::{Bounds, GroupPart, Slot, Store};
use crate::types::Row;

/// What a plan leaves for the time after its execution.
#[derive(Default)]
pub(crate) struct SinkChanges {
    /// For each row: its part, and whether that had a row in the sink before the plan.
    sources: Vec<(Slot, Bounds, bool)>,
    /// The groups that have lost their last row. They may have a new one since.
    emptied: Vec<Slot>,
}

impl SinkChanges {
    pub(super) fn add_row(&mut self, slot: Slot, part: &GroupPart) {
        self.sources.push((slot, part.bounds, part.is_in_sink));
    }

    pub(super) fn add_emptied(&mut self, slot: Slot) {
        self.emptied.push(slot);
    }

    /// Forgets a row that has failed. It does not change the sink.
    pub(crate) fn remove_row(&mut self, index: usize) {
        self.sources.remove(index);
    }

    /// Replaces the tombstones of an aggregate without groups by its row for no records. Its group then stays.
    pub(crate) fn fill_emptied(&mut self, rows: &mut [Row], empty: &Row) {
        self.emptied.clear();
        for row in rows.iter_mut().filter(|row| row.value.is_none() && row.accumulator.is_empty()) {
            row.value.clone_from(&empty.value);
        }
    }

    /// Drops the needless tombstones among the rows, and removes empty groups.
    pub(crate) fn apply(self, store: &mut Store, rows: &mut Vec<Row>) {
        // Sessions that the plan has merged are not in the store any more.
        let mut sources = self.sources.into_iter();
        let mut merged = HashMap::new();
        let has_tombstones = rows.iter().any(|row| row.value.is_none());
        rows.retain(|row| {
            let (slot, bounds, before_plan) = sources.next().expect("each row has a source");
            // Only a tombstone takes the row of a running aggregate out of the sink.
            if before_plan && !has_tombstones && bounds == Bounds::ENDLESS {
                return true;
            }
            let has_value = row.value.is_some();
            let was_in_sink = match store.part(slot, bounds).map(|part| part.is_in_sink) {
                Some(is_in_sink) if is_in_sink == has_value => is_in_sink,
                Some(_) => mem::replace(&mut store.edit(slot, bounds).1.is_in_sink, has_value),
                None => merged.insert((slot, bounds), has_value).unwrap_or(before_plan),
            };
            has_value || was_in_sink
        });
        for slot in self.emptied {
            if store.part(slot, Bounds::ENDLESS).is_some_and(|part| part.row_count == 0 && !part.is_in_sink) {
                store.remove(slot, Bounds::ENDLESS);
            }
        }
    }
}
