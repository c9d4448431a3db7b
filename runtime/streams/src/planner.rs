//! What a record does to each kind of window, and the final rows of closed windows. The rules are those of Kafka
//! Streams.
//!
//! The planner changes the store and writes a plan. It uses only keys and times. Only a long merge of `sessions` calls
//! the aggregator.

mod sessions;
mod sink;
mod sliding;

use std::collections::BTreeMap;

use levada_extension::{EntryAggregator, GroupWindow, ModuleCallError};
use levada_model::Timestamp;
use levada_model::limits::{MODULE_CALL_RECORDS_MAX, WINDOW_PLAN_BYTES_MAX};

use crate::options::OperatorOptions;
use crate::plan::Plan;
use crate::state::{Hops, Progress};
use crate::store::{Bounds, GroupPart, KEYS_AHEAD, KeyQueue, Origin, Selection, Slot, Store};
use crate::types::{Emit, KeyedRecord, LateRecord, Outcome, Role, WindowOptions, Windows};

pub(crate) use sink::SinkChanges;
pub(crate) use sliding::DeferredFolds;

pub(crate) struct Planner<'a> {
    pub(crate) kind: OperatorOptions,
    pub(crate) options: WindowOptions,
    pub(crate) input_version: u32,
    pub(crate) now: Timestamp,
    pub(crate) store: &'a mut Store,
    pub(crate) progress: &'a mut Progress,
    /// The groups whose window with the end `emitted_before` has not given its final row. It is computed again when it
    /// is missing.
    pub(crate) closing: &'a mut Option<Box<KeyQueue>>,
    /// The aggregator for entries, set only if the parts may have entries.
    pub(crate) entry_aggregator: Option<&'a dyn EntryAggregator>,
    pub(crate) plan: Plan,
    /// The rows or accumulators at which the plan ends.
    pub(crate) rows_max: usize,
    /// The deferred folds, set only for final rows of sliding windows with an aggregator that can fold ranges.
    pub(crate) deferred: Option<DeferredFolds>,
    /// The changes to the sink, tracked only in an SQL aggregate that gives changes or subtracts.
    pub(crate) sink: Option<SinkChanges>,
    /// The records that the plan leaves out, by their indexes.
    pub(crate) exceptions: &'a BTreeMap<usize, ModuleCallError>,
    pub(crate) outcome: Outcome,
    /// A step is what cannot be divided: the records of one offset, or one final row.
    pub(crate) steps: usize,
}

/// The record that is planned.
#[derive(Clone, Copy)]
struct Input {
    index: usize,
    slot: Slot,
    time: i64,
    origin: Origin,
    /// The bytes of entries that it may add to each of its windows.
    entry_bytes: usize,
}

impl Planner<'_> {
    /// Plans the first records. Windows close after each record, not at the end of the batch: the next record can be
    /// late for one window and on time for another one that shares its pane.
    pub(crate) fn plan(&mut self, records: &[KeyedRecord<'_>], steps_max: usize) -> Result<(), ModuleCallError> {
        let mut offsets = records.chunk_by(|one, next| one.offset == next.offset);
        let mut slots = [None; KEYS_AHEAD];
        while self.steps < steps_max && !self.is_full() {
            levada_model::cancellation_point();
            if let Some(merge) = self.progress.merge.take() {
                self.steps += 1;
                self.continue_merge(*merge)?;
                continue;
            }
            if self.progress.has_backlog() && self.close_next_window() {
                self.steps += 1;
                continue;
            }
            let Some(of_offset) = offsets.next() else { break };
            if self.outcome.used >= MODULE_CALL_RECORDS_MAX {
                break;
            }
            self.steps += 1;
            let indexes = self.outcome.used..self.outcome.used + of_offset.len();
            if let Some((index, error)) = self.exceptions.range(indexes.clone()).next() {
                self.outcome.exceptions.push((*index, error.clone()));
                self.outcome.used = indexes.end;
                slots = [None; KEYS_AHEAD];
                continue;
            }
            for record in of_offset {
                while self.progress.has_backlog() && self.close_next_window() {}
                let index = self.outcome.used;
                if index.is_multiple_of(KEYS_AHEAD) {
                    slots = self.store.find_ahead(records[index..].iter().map(|record| record.group));
                }
                self.add_record(record, slots[index % KEYS_AHEAD], records)?;
                self.outcome.used += 1;
            }
        }
        self.plan_deferred();
        Ok(())
    }

    fn is_full(&self) -> bool {
        self.plan.is_full(self.rows_max.saturating_sub(self.deferred.as_ref().map_or(0, DeferredFolds::size)))
            || self.store.loaded_bytes() >= WINDOW_PLAN_BYTES_MAX
            || (self.progress.merge.is_some() && self.steps > 0)
    }

    /// `slot` is that of its group, if that is known.
    fn add_record(
        &mut self,
        record: &KeyedRecord<'_>,
        slot: Option<Slot>,
        batch: &[KeyedRecord<'_>],
    ) -> Result<(), ModuleCallError> {
        if self.kind.skip_cause(record).is_some() {
            self.outcome.skipped += 1;
            return Ok(());
        }
        let index = self.outcome.used;
        let time = record.time.0;
        let origin =
            Origin { newest: time, first: record.offset, last: record.offset, input_version: self.input_version };
        let next = &batch[index + 1..];
        let slot = slot.unwrap_or_else(|| self.store.open(record.group, next.iter().map(|record| record.group.into())));
        let entry_bytes = self.entry_aggregator.map_or(0, |_| record.size_bytes());
        let input = Input { index, slot, time, origin, entry_bytes };
        let windows = match self.options.windows {
            Windows::None => {
                self.add_to_running(input, record);
                Vec::new()
            }
            Windows::Hopping { size_ms, advance_ms } => {
                self.add_to_hops(input, Hops { size: size_ms, advance: advance_ms, offset: self.options.offset_ms })
            }
            Windows::Sliding { difference_ms } => self.add_to_sliding(input, difference_ms)?,
            Windows::Session { gap_ms } => {
                self.add_to_session(input, gap_ms, next.first().is_none_or(|next| next.offset != record.offset))
            }
            Windows::Timers { .. } => unreachable!("a stateful module has no plans"),
        };
        self.plan.bytes += record.size_bytes() + size_of_val(&windows[..]);
        if !windows.is_empty() {
            let stream_time = Timestamp(self.progress.stream_time.unwrap_or(0));
            self.outcome.late.push(LateRecord { index, windows, stream_time });
        }
        self.progress.note_record(record, self.now, &self.options, self.store);
        Ok(())
    }

    fn add_to_running(&mut self, input: Input, &KeyedRecord { role, value, .. }: &KeyedRecord<'_>) {
        let subtracts = matches!(self.kind, OperatorOptions::Subtracting);
        if subtracts && role == Role::Failed {
            return self.leave_out(input, value.unwrap_or_default());
        }
        if subtracts && matches!(role, Role::Removed | Role::Replaced) {
            if !self.store.take_failed_row(input.slot, value.unwrap_or_default()) {
                self.subtract(input, role == Role::Removed && self.options.emit == Emit::Changes);
            }
            return;
        }
        let part = self.fold(input, Bounds::ENDLESS);
        part.row_count = part.row_count.saturating_add(u32::from(subtracts));
    }

    /// The old row of the same change has left it to the new row to give the value of the group.
    fn leave_out(&mut self, input: Input, row: &[u8]) {
        self.store.add_failed_row(input.slot, row);
        self.store.load(input.slot, Bounds::ENDLESS.alone());
        if self.options.emit == Emit::Changes
            && let Some(part) = self.store.part(input.slot, Bounds::ENDLESS)
        {
            let source = part.handle(&mut self.plan);
            self.plan.add_row(self.store.key(input.slot), None, part.origin.newest.max(input.time), source);
            let sink = self.sink.as_mut().expect("an aggregate that subtracts has it");
            sink.add_row(input.slot, part);
            if part.row_count == 0 {
                sink.add_emptied(input.slot);
            }
        }
    }

    /// A group that becomes empty loses its accumulator at once. Its part stays while it has a row in the sink.
    fn subtract(&mut self, input: Input, gives_row: bool) {
        if self.store.load_part(input.slot, Bounds::ENDLESS).is_none() {
            self.outcome.skipped += 1;
            return;
        }
        let (key, part) = self.store.edit(input.slot, Bounds::ENDLESS);
        self.outcome.skipped += u64::from(part.row_count == 0);
        part.row_count = part.row_count.saturating_sub(1);
        part.origin = part.origin.union(input.origin);
        let from = if part.row_count > 0 { part.handle(&mut self.plan) } else { None };
        part.planned = from.map(|from| self.plan.subtract(key, from, input.index));
        let sink = self.sink.as_mut().expect("an aggregate that subtracts has it");
        if gives_row {
            self.plan.add_row(key, None, part.origin.newest, part.planned);
            sink.add_row(input.slot, part);
        }
        if from.is_none() {
            let empty = GroupPart { is_in_sink: part.is_in_sink, ..GroupPart::empty(Bounds::ENDLESS) };
            self.store.insert(input.slot, empty);
            sink.add_emptied(input.slot);
        }
    }

    /// Adds a record to hopping windows. Like the following functions, it returns the windows for which it is late.
    fn add_to_hops(&mut self, input: Input, hops: Hops) -> Vec<GroupWindow> {
        let mut late = Vec::new();
        for window in hops.windows(input.time + 1, input.time) {
            if window.end < self.progress.open_from {
                late.extend(window.window());
            } else if self.progress.has_panes {
                self.fold(input, hops.pane(input.time)).is_window = false;
                break;
            } else {
                self.fold(input, window);
            }
        }
        late
    }

    fn fold(&mut self, input: Input, bounds: Bounds) -> &mut GroupPart {
        let (key, part) = self.store.edit(input.slot, bounds);
        note_order(self.kind, &mut self.outcome, input, part);
        let from = part.handle(&mut self.plan);
        part.planned = Some(self.plan.fold(key, from, input.index));
        part.origin = part.origin.union(input.origin);
        self.plan.bytes += input.entry_bytes;
        if part.is_window && self.options.emit == Emit::Changes {
            part.add_row(&mut self.plan, key);
            self.sink.iter_mut().for_each(|sink| sink.add_row(input.slot, part));
        }
        part
    }

    fn add_row(&mut self, slot: Slot, bounds: Bounds) {
        if let Some(part) = self.store.part(slot, bounds).filter(|part| part.has_row()) {
            part.add_row(&mut self.plan, self.store.key(slot));
            self.sink.iter_mut().for_each(|sink| sink.add_row(slot, part));
        }
    }

    /// Plans the final row of the next window of the backlog, in the order of end and key. False if there is none.
    fn close_next_window(&mut self) -> bool {
        if let Some(slot) = self.progress.next_listed(self.store) {
            self.add_row(slot, Bounds::ENDLESS);
            return true;
        }
        if self.closing.is_none() {
            *self.closing = self.find_closing().map(Box::new);
        }
        let Some(closing) = self.closing else { return false };
        let end = self.progress.emitted_before;
        let next = closing.pop(self.store);
        match closing.after() {
            Some(key) if !closing.is_empty() => (**key).clone_into(self.progress.emitted_key.get_or_insert_default()),
            _ => {
                *self.closing = None;
                self.progress.finish_before(end + 1, &self.options);
            }
        }
        // The file may name an end whose windows are gone.
        let Some((mut bounds, slot)) = next else { return true };
        if let Some(hops) = self.progress.panes(&self.options) {
            // The window is stored for queries, because its panes may get more records for later windows.
            bounds = hops.first_ending_from(end);
            let range = Bounds::ending_in(bounds.start + 1..bounds.end + 1);
            self.store.load(slot, range.clone());
            let panes = self.store.parts(slot, range).filter(|part| !part.is_window);
            let window = GroupPart::merge(&mut self.plan, self.store.key(slot), bounds, panes);
            self.store.insert(slot, window);
        }
        match &mut self.deferred {
            Some(deferred) => deferred.close(slot, bounds),
            None => self.add_row(slot, bounds),
        }
        true
    }

    /// Moves `emitted_before` to the next end, and returns the groups with such a window. None at the end of the
    /// backlog.
    fn find_closing(&mut self) -> Option<KeyQueue> {
        let store = &mut *self.store;
        let progress = &mut *self.progress;
        store.find_saved_end(progress.first_needed_end(&self.options));
        let Some(end) = progress.next_end(progress.open_from, &self.options, store) else {
            progress.finish_before(progress.open_from, &self.options);
            return None;
        };
        progress.emitted_before = end;
        let selection = match progress.panes(&self.options) {
            None => Selection::Ending { ends: end..end + 1, shorter_than: i64::MAX },
            Some(hops) => Selection::Ending { ends: end - hops.size + 1..end + 1, shorter_than: hops.size },
        };
        Some(KeyQueue::new(store, selection, progress.emitted_key.as_deref()))
    }
}

/// Notes a record of an SQL aggregate whose part already has a record with a later time.
fn note_order(kind: OperatorOptions, outcome: &mut Outcome, input: Input, part: &GroupPart) {
    if input.time < part.origin.newest
        && matches!(kind, OperatorOptions::Query(_))
        && outcome.overtaken.last() != Some(&input.index)
    {
        outcome.overtaken.push(input.index);
    }
}
