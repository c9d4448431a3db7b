//! What the records of a batch do to a rank or to `OVER`: which rows a group gets, and when. Not here: what is computed
//! from them ([`OrderedRows`]).
//!
//! A group has one endless part with its state. A rank gets all changes of a group in one call, so a row that enters
//! the top and leaves it within one run gives no result. With `OVER`, a row waits as a part that ends at the row's
//! time, and closes like a window.

use std::collections::HashMap;

use levada_extension::{GroupWindow, ModuleCallError, Moment, OrderedCall, OrderedRows, OrderedState, RowChange};
use levada_model::Timestamp;
use levada_model::limits::{MODULE_CALL_RECORDS_MAX, WINDOW_PLAN_BYTES_MAX};

use crate::options::OperatorOptions;
use crate::state::Progress;
use crate::store::{Bounds, GroupPart, Origin, Slot, Store};
use crate::types::{KeyedRecord, LateRecord, Outcome, Role, Row};

/// One call of the operator.
pub(crate) struct Sequencer<'a> {
    pub(crate) options: OperatorOptions,
    pub(crate) function: &'a dyn OrderedRows,
    pub(crate) moment: Moment,
    pub(crate) store: &'a mut Store,
    pub(crate) progress: &'a mut Progress,
    pub(crate) records: &'a [KeyedRecord<'a>],
    /// The results at which the run ends.
    pub(crate) rows_max: usize,
    /// A step cannot be divided: the records of one offset, or the waiting rows of one group and time.
    pub(crate) steps_max: usize,
    pub(crate) run: Run,
}

/// How far a run is.
#[derive(Default)]
pub(crate) struct Run {
    pub(crate) outcome: Outcome,
    pub(crate) steps: usize,
    pub(crate) has_taken_record: bool,
    /// The size of the results and of the rows that were stored.
    bytes: usize,
    /// The groups of the rows that close before these bounds are in memory.
    loaded_before: Option<Bounds>,
}

impl Sequencer<'_> {
    /// Processes the backlog and the first records.
    pub(crate) fn process(&mut self) -> Result<(), ModuleCallError> {
        let OperatorOptions::Over { waits_for_peers, .. } = self.options else { return self.rank() };
        let records = self.records;
        let mut offsets = records.chunk_by(|one, next| one.offset == next.offset);
        while self.has_room() {
            levada_model::cancellation_point();
            if let Some((slot, parts)) = self.take_closing() {
                self.run.steps += 1;
                self.close(slot, &parts)?;
                continue;
            }
            let Some(of_offset) = offsets.next() else { break };
            self.run.steps += 1;
            for record in of_offset {
                while let Some((slot, parts)) = self.take_closing() {
                    self.close(slot, &parts)?;
                }
                self.add_in_time(record, waits_for_peers)?;
                self.run.outcome.used += 1;
            }
        }
        Ok(())
    }

    /// Gives up the waiting rows on which the function has failed.
    pub(crate) fn drop_next(mut self, error: &ModuleCallError) -> Outcome {
        let (slot, parts) = self.take_closing().unwrap_or_default();
        for part in parts {
            let row = Row {
                key: self.store.key(slot).clone(),
                window: None,
                timestamp: Timestamp(part.bounds.end),
                value: None,
                accumulator: part.accumulator.as_deref().unwrap_or_default().to_vec().into(),
            };
            self.run.outcome.failed.push((row, error.clone()));
        }
        self.run.outcome
    }

    fn has_room(&self) -> bool {
        let Run { outcome, steps, bytes, .. } = &self.run;
        *steps < self.steps_max
            && outcome.rows.len() < self.rows_max
            && outcome.used < MODULE_CALL_RECORDS_MAX
            && bytes + self.store.loaded_bytes() < WINDOW_PLAN_BYTES_MAX
    }

    fn rank(&mut self) -> Result<(), ModuleCallError> {
        let records = self.records;
        let groups_max = self.rows_max.div_ceil(self.function.results_max());
        let mut indexes = HashMap::new();
        let mut groups: Vec<(Slot, Vec<RowChange<'_>>)> = Vec::new();
        for of_offset in records.chunk_by(|one, next| one.offset == next.offset) {
            if !self.has_room() || groups.len() >= groups_max {
                break;
            }
            self.run.steps += 1;
            for record in of_offset {
                if let Some((slot, change)) = self.open(record) {
                    let index = *indexes.entry(slot).or_insert(groups.len());
                    groups.resize_with(groups.len().max(index + 1), || (slot, Vec::new()));
                    groups[index].1.push(change);
                    self.run.bytes += change.row.len();
                    self.progress.note_record(record, self.moment.time, &self.options.windows(), self.store);
                }
                self.run.outcome.used += 1;
            }
        }
        for (slot, changes) in &groups {
            levada_model::cancellation_point();
            self.apply(*slot, changes)?;
            // Large rows in large tops. The operator tries again with fewer steps.
            if self.run.steps > 1 && self.run.bytes > 4 * WINDOW_PLAN_BYTES_MAX {
                return Err(ModuleCallError::Failed { reason: "the results are too large together".to_owned() });
            }
        }
        Ok(())
    }

    /// The group of the next record, and its change. None if the record is skipped.
    fn open<'r>(&mut self, record: &KeyedRecord<'r>) -> Option<(Slot, RowChange<'r>)> {
        self.run.has_taken_record = true;
        if self.options.skip_cause(record).is_some() {
            self.run.outcome.skipped += 1;
            return None;
        }
        let next = self.records[self.run.outcome.used + 1..].iter().map(|record| record.group.into());
        let is_removed = matches!(record.role, Role::Removed | Role::Replaced);
        let change = RowChange { row: record.value?, time: record.time, offset: record.offset, is_removed };
        let slot = self.store.open(record.group, next);
        if record.role == Role::Failed {
            self.store.add_failed_row(slot, change.row);
            return None;
        }
        if is_removed && self.store.take_failed_row(slot, change.row) {
            return None;
        }
        Some((slot, change))
    }

    /// A row behind stream time is late only if its own group has gone past it. So the clocks of two groups need not
    /// agree.
    fn add_in_time(&mut self, record: &KeyedRecord<'_>, waits_for_peers: bool) -> Result<(), ModuleCallError> {
        let Some((slot, change)) = self.open(record) else { return Ok(()) };
        let time = record.time.0;
        let last = self.store.load_part(slot, Bounds::ENDLESS).map(|state| state.origin.newest);
        if time >= self.progress.open_from {
            let bounds = Bounds { start: self.progress.next_sequence(), end: time };
            let origin = Origin { newest: time, first: record.offset, last: record.offset, ..Origin::NONE };
            self.store
                .insert(slot, GroupPart { origin, accumulator: Some(change.row.into()), ..GroupPart::empty(bounds) });
            self.run.bytes += change.row.len();
        } else if last.is_some_and(|last| time < last + i64::from(waits_for_peers)) {
            self.run.outcome.late.push(LateRecord {
                index: self.run.outcome.used,
                windows: vec![GroupWindow { start: record.time, end: record.time }],
                stream_time: Timestamp(self.progress.stream_time.unwrap_or(0)),
            });
        } else {
            self.apply(slot, &[change])?;
        }
        self.progress.note_record(record, self.moment.time, &self.options.windows(), self.store);
        Ok(())
    }

    fn close(&mut self, slot: Slot, parts: &[GroupPart]) -> Result<(), ModuleCallError> {
        let changes = parts.iter().map(|part| RowChange {
            row: part.accumulator.as_deref().unwrap_or_default(),
            time: Timestamp(part.bounds.end),
            offset: part.origin.first,
            is_removed: false,
        });
        self.apply(slot, &changes.collect::<Vec<_>>())
    }

    /// Removes the first row of the backlog, together with the rows of its group that have the same time.
    fn take_closing(&mut self) -> Option<(Slot, Vec<GroupPart>)> {
        if !self.progress.has_backlog() {
            return None;
        }
        let loaded_before = self.run.loaded_before.get_or_insert(Bounds::MIN);
        let Some((first, slot)) = self.store.next_ending_in(self.progress.closing_bounds(), loaded_before, |_| true)
        else {
            self.progress.finish_before(self.progress.open_from, &self.options.windows());
            self.store.find_saved_end(self.progress.open_from);
            return None;
        };
        let peers = Bounds::ending_in(first.end..first.end + 1);
        self.store.load(slot, peers.clone());
        let parts: Vec<_> = self.store.parts(slot, peers).cloned().collect();
        parts.iter().for_each(|part| self.store.remove(slot, part.bounds));
        (self.progress.emitted_before, self.progress.emitted_sequence) = (first.end, first.start + 1);
        Some((slot, parts))
    }

    fn apply(&mut self, slot: Slot, changes: &[RowChange<'_>]) -> Result<(), ModuleCallError> {
        let key = self.store.key(slot).clone();
        let stored = self.store.load_part(slot, Bounds::ENDLESS).cloned();
        let old = stored.as_ref().and_then(|part| part.accumulator.as_deref()).unwrap_or_default();
        let mut state = OrderedState { bytes: old.to_vec(), set: stored.as_ref().and_then(|part| part.entries) };
        let Run { outcome, bytes, .. } = &mut self.run;
        self.function.apply(OrderedCall {
            moment: self.moment,
            group: &key,
            changes,
            state: &mut state,
            entries: &mut self.store.entries(&mut self.progress.sequence),
            give: &mut |key, timestamp, value| {
                *bytes += value.as_ref().map_or(0, Vec::len);
                let value = value.map(Into::into);
                let accumulator = Default::default();
                outcome.rows.push(Row { key: key.into(), window: None, timestamp, value, accumulator });
            },
        })?;
        if state.bytes.is_empty() {
            self.store.remove(slot, Bounds::ENDLESS);
            self.store.drop_set(state.set);
        } else if state.bytes != old || self.options.has_ends() {
            let origin = Origin { newest: changes.last().map_or(0, |change| change.time.0), ..Origin::NONE };
            let accumulator = Some(state.bytes[..].into());
            let entries = state.set;
            self.store.insert(slot, GroupPart { origin, accumulator, entries, ..GroupPart::empty(Bounds::ENDLESS) });
        }
        Ok(())
    }
}
