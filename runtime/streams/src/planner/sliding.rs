//! What a record does to sliding windows.
//!
//! A record is in up to two windows for each other record nearby, so a fold for each record and window is quadratic
//! work. Final rows need no values in between. If the aggregator can fold ranges, a plan only notes the windows of each
//! record, and computes each window once at its end.

use std::collections::BTreeMap;
use std::ops::Range;

use levada_extension::{GroupWindow, ModuleCallError, merge_into_ranges};
use levada_model::limits::{WINDOW_PLAN_ROWS_MAX, WINDOWS_PER_RECORD_MAX};

use super::{Input, Planner, note_order};
use crate::store::{Bounds, GroupPart, Origin, Slot, Store};
use crate::types::Emit;

/// The limit on the deferred sliding windows that one record may change. One plan has them all in memory.
const DEFERRED_WINDOWS_PER_RECORD_MAX: usize = WINDOW_PLAN_ROWS_MAX;

/// The folds and final rows that wait for the end of a plan.
#[derive(Default)]
pub(crate) struct DeferredFolds {
    /// Each record with the ends of its windows. A part that a later record splits off gets it too, by its end.
    records: Vec<(Input, Range<i64>)>,
    /// The windows that have closed, in order. No later record changes them.
    closed: Vec<(Slot, Bounds)>,
    /// The ends of the windows of each group's last record.
    last_ends: BTreeMap<Slot, Range<i64>>,
    /// An upper bound on the number of parts that the records change, without those of the first record.
    part_count: usize,
}

impl DeferredFolds {
    /// What it will add to the plan, in rows and accumulators. The first record counts as little: a plan cannot be
    /// smaller than one record, and the next records often have the same windows.
    pub(super) fn size(&self) -> usize {
        self.part_count + self.closed.len()
    }

    pub(super) fn close(&mut self, slot: Slot, bounds: Bounds) {
        self.closed.push((slot, bounds));
    }

    fn add_record(&mut self, input: Input, ends: Range<i64>, store: &Store) {
        let last = self.last_ends.insert(input.slot, ends.clone()).unwrap_or_default();
        if !self.records.is_empty() {
            let shared = store.count_ending_in(input.slot, ends.start.max(last.start)..ends.end.min(last.end));
            // A record creates up to two parts, which may be among the shared ones.
            self.part_count += store.count_ending_in(input.slot, ends.clone()) - shared + 2;
        }
        self.records.push((input, ends));
    }
}

impl Planner<'_> {
    /// Adds a record to sliding windows. A window's records change only where one enters or leaves it. A group has a
    /// part for each of these ends, even an empty window's. So a new window has the same records as the part before it.
    pub(super) fn add_to_sliding(
        &mut self,
        input: Input,
        difference: i64,
    ) -> Result<Vec<GroupWindow>, ModuleCallError> {
        let slot = input.slot;
        let open_from = self.progress.open_from;
        let enters = input.time.max(difference);
        let leaves = input.time + difference + 1;
        let mut late = Vec::new();
        if leaves > open_from {
            self.store.load(slot, Bounds::ending_in(enters - difference..leaves + 1));
        }
        if enters < open_from {
            late.extend(Bounds { start: enters - difference, end: enters }.window());
            if leaves <= open_from {
                return Ok(late);
            }
            let closed = self.store.ending_in(slot, enters + 1..open_from);
            late.extend(closed.filter(|part| part.is_window).filter_map(|part| part.bounds.window()));
        }
        // Closed windows never change. A late record enters a part without a row, from which later windows get it.
        let first = enters.max(open_from);
        self.split_sliding(slot, Bounds { start: first - difference, end: first }, first == enters);
        let after = Bounds { start: leaves - difference, end: leaves };
        let is_new = self.split_sliding(slot, after, true);
        let count = self.store.count_ending_in(slot, first..leaves);
        let windows_max =
            if self.deferred.is_some() { DEFERRED_WINDOWS_PER_RECORD_MAX } else { WINDOWS_PER_RECORD_MAX };
        if count > windows_max {
            let reason = format!(
                "the record would change {count} sliding windows: at most {windows_max} are allowed; use a smaller \
                 difference_ms or hopping windows"
            );
            return Err(ModuleCallError::Failed { reason });
        }
        if let Some(deferred) = &mut self.deferred {
            if let Some(last) = self.store.ending_in(slot, first..leaves).next_back() {
                note_order(self.kind, &mut self.outcome, input, last);
            }
            deferred.add_record(input, first..leaves, self.store);
            return Ok(late);
        }
        let mut covering = Vec::with_capacity(count);
        self.store.ending_in(slot, first..leaves).for_each(|part| covering.push(part.bounds));
        for bounds in covering {
            self.fold(input, bounds);
        }
        if is_new && self.options.emit == Emit::Changes {
            self.add_row(slot, after);
        }
        Ok(late)
    }

    /// Creates a part of sliding windows if it is missing. Returns whether there is a new window.
    fn split_sliding(&mut self, slot: Slot, bounds: Bounds, is_window: bool) -> bool {
        let part = match self.store.ending_in(slot, bounds.start..bounds.end + 1).next_back() {
            Some(same) if same.bounds == bounds && (same.is_window || !is_window) => return false,
            Some(before) => before.clone(),
            None => GroupPart::empty(bounds),
        };
        self.store.insert(slot, GroupPart { bounds, is_window, is_in_sink: false, ..part });
        is_window
    }

    /// Adds the deferred folds and rows to the plan.
    pub(super) fn plan_deferred(&mut self) {
        let Some(DeferredFolds { records, closed, .. }) = self.deferred.take() else { return };
        let parts = self.changed_parts(&records);
        let mut added = Vec::with_capacity(records.len());
        for (input, ends) in records {
            let [from, to] = [ends.start, ends.end]
                .map(|end| parts.partition_point(|(slot, bounds)| (*slot, bounds.end) < (input.slot, end)));
            self.plan.fold_range(input.index, from..to);
            added.push((from..to, input.origin));
        }
        let mut origins = vec![Origin::NONE; parts.len()];
        merge_into_ranges(&mut origins, added, |origin, other| *origin = origin.union(*other));
        for ((slot, bounds), origin) in parts.into_iter().zip(origins) {
            let (_, part) = self.store.edit(slot, bounds);
            let from = part.handle(&mut self.plan);
            part.planned = Some(self.plan.join_ranges(from));
            part.origin = part.origin.union(origin);
        }
        closed.into_iter().for_each(|(slot, bounds)| self.add_row(slot, bounds));
    }

    /// The parts that get one of the records, in order.
    fn changed_parts(&self, records: &[(Input, Range<i64>)]) -> Vec<(Slot, Bounds)> {
        let mut ranges: Vec<_> = records.iter().map(|(input, ends)| (input.slot, ends.start, ends.end)).collect();
        ranges.sort_unstable();
        let mut parts = Vec::new();
        for of_group in ranges.chunk_by(|one, next| one.0 == next.0) {
            let mut done = i64::MIN;
            for &(slot, start, end) in of_group {
                parts.extend(self.store.ending_in(slot, start.max(done)..end).map(|part| (slot, part.bounds)));
                done = done.max(end);
            }
        }
        parts
    }
}
