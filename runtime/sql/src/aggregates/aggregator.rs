//! The calls of [`Aggregator`] for a query, and the same on states in memory. Not here: the calls with entries
//! (`entry_calls`).

mod borrowed;

use std::cell::Cell;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use levada_extension::{
    Aggregator, BorrowedCalls, BorrowedGroup, CallBatch, EntryAggregator, Group, GroupWindow, Groups, ModuleCallError,
    RangeFold, merge_into_ranges,
};
use levada_model::Offset;

use super::call::{AggregateCall, Change};
use super::encoding::{StateError, failed, too_large};
use super::list::ListRule;
use super::module::CalledModules;
use super::plan::{Plan, Slot};
use super::state::{GroupState, Layout};
use super::tail::Tails;
use crate::faults::{Fault, Faults};
use crate::formats::read_text_key;
use crate::limits::SQL_AGGREGATE_CALL_BYTES_MAX;
use crate::time_units::Doubts;
use crate::types::Type;
use crate::value::Value;

/// The state version of a query without a module. The accumulator has the version of its own format.
const STATE_VERSION: u32 = 1;
/// A tombstone is a row of NULLs.
const TOMBSTONE_ROW: &[u8] = b"{}";

/// The aggregates of a query. A record's value is a row, and a result is a row: both are JSON objects.
///
/// No call depends on an earlier one. It only gathers the failed expressions, so each task or query has its own.
pub struct SqlAggregator {
    plan: Arc<Plan>,
    modules: CalledModules,
    faults: Mutex<AggregateFaults>,
    /// Results have no offsets. Their faults have these numbers instead.
    next_result: AtomicU64,
}

/// The expressions that gave NULL, because they failed.
#[derive(Debug, Default)]
pub struct AggregateFaults {
    /// The failures in arguments of aggregates. A record counts once, even if it is in several windows, and does not
    /// count when it is subtracted.
    pub of_records: Vec<Fault>,
    /// The failures in the result's columns and in `HAVING`. Only the number of their offsets has a meaning.
    pub of_results: Vec<Fault>,
}

impl SqlAggregator {
    pub(super) fn new(plan: Arc<Plan>, modules: CalledModules) -> Self {
        Self { plan, modules, faults: Mutex::default(), next_result: AtomicU64::new(0) }
    }

    /// The faults of the successful calls since the last time. They grow until they are taken.
    pub fn take_faults(&self) -> AggregateFaults {
        let mut faults = std::mem::take(&mut *self.faults());
        for fault in &mut faults.of_records {
            fault.offsets.sort_unstable();
            fault.offsets.dedup();
        }
        faults
    }

    /// Whether a call failed because of a limit of SQL.
    pub fn is_too_large(error: &ModuleCallError) -> bool {
        matches!(error, ModuleCallError::BeyondSqlLimit { .. })
    }

    /// The state of a group without rows, for a query that stores no accumulators. A module has no part in it.
    pub fn new_state(&self) -> GroupState {
        GroupState::new(&self.plan.input.layout)
    }

    /// Adds a row. Only memory limits the values of a large group. `scratch` is memory that the next row can use again.
    ///
    /// # Errors
    /// Beyond a limit. The state may then have a part of the row.
    pub fn add<'a>(
        &self,
        state: &mut GroupState,
        row: &'a [u8],
        offset: Offset,
        scratch: &mut Vec<Value<'a>>,
        faults: &mut Faults,
    ) -> Result<(), ModuleCallError> {
        self.apply(Change::Add, state, (offset, row), scratch, &mut Tails::Memory, faults)
    }

    /// The row of a group; none if `HAVING` is not true. The result of a module is NULL, as for a group without rows.
    ///
    /// # Errors
    /// Beyond a limit.
    pub fn finish(
        &self,
        state: &GroupState,
        key: &str,
        window: Option<GroupWindow>,
        faults: &mut Faults,
    ) -> Result<Option<Bytes>, ModuleCallError> {
        let mut out = Vec::new();
        let group = ResultOf { key, window, of_modules: &[], index: 0 };
        Ok(self.write_row(state, group, &mut Vec::new(), faults, &mut out)?.then(|| out.into()))
    }

    pub(super) fn layout(&self) -> &Layout {
        &self.plan.input.layout
    }

    /// Prepares the results of a merge, with the module's parts already merged.
    pub(super) fn merge_answers(&self, groups: &Groups) -> Result<Answers<'_>, ModuleCallError> {
        let mut answers = Answers::new(self.layout(), groups.groups.len());
        answers.module_parts =
            self.modules.new_parts(groups, answers.count, |_, module, groups| module.merge(groups))?;
        Ok(answers)
    }

    fn faults(&self) -> MutexGuard<'_, AggregateFaults> {
        self.faults.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[inline]
    pub(super) fn apply<'a>(
        &self,
        change: Change,
        state: &mut GroupState,
        (offset, text): (Offset, &'a [u8]),
        row: &mut Vec<Value<'a>>,
        tails: &mut Tails<'_>,
        faults: &mut Faults,
    ) -> Result<(), ModuleCallError> {
        levada_model::cancellation_point();
        let input = &self.plan.input;
        faults.begin(offset);
        if input.json_key.is_some() || input.calls.iter().any(AggregateCall::reads_row) {
            input.decoder.decode_used(text, row, faults);
        }
        self.apply_values(change, state, (offset, row), tails, faults)
    }

    /// The rest of [`apply`](Self::apply), with the values of the row.
    #[inline]
    pub(super) fn apply_values(
        &self,
        change: Change,
        state: &mut GroupState,
        (offset, row): (Offset, &[Value<'_>]),
        tails: &mut Tails<'_>,
        faults: &mut Faults,
    ) -> Result<(), ModuleCallError> {
        let input = &self.plan.input;
        if let Some(key) = &input.json_key {
            state.has_string_key |= matches!(key.evaluate(row, faults), Value::Json(text) if text.starts_with('"'));
        }
        for call in &input.calls {
            let applied = call.apply(change, (row, offset.0), state, &input.layout, tails, faults);
            applied.map_err(|error| error.of(&call.label))?;
        }
        state.settle(&input.layout, tails).map_err(|error| error.of("the aggregates of a group"))?;
        check_size(faults, false)
    }

    /// `fold` or `subtract`.
    pub(super) fn change(
        &self,
        change: Change,
        groups: &Groups,
        batch: &CallBatch,
        each_record: bool,
        mut tails: Tails<'_>,
    ) -> Result<Vec<Bytes>, ModuleCallError> {
        if change == Change::Subtract && !self.layout().subtracts {
            return Err(ModuleCallError::Unsupported);
        }
        let mut faults = Faults::new(batch.moment.time);
        let mut answers = Answers::new(self.layout(), groups.fold_answers(each_record));
        let input = &self.plan.input;
        answers.module_parts = self.modules.new_parts(groups, answers.count, |call, module, groups| {
            let batch = input.module_calls[call].batch(batch, &input.decoder, &mut faults)?;
            match change {
                Change::Add => module.fold(groups, &batch, each_record),
                Change::Subtract | Change::SubtractOldest => module.subtract(groups, &batch),
            }
        })?;
        let records = rows_of(batch)?;
        let mut state = self.new_state();
        let mut row = Vec::new();
        for group in &groups.groups {
            match change {
                Change::Add if group.accumulators.is_empty() => state.clear(),
                _ => self.read_only_accumulator(group, &mut state)?,
            }
            if matches!(tails, Tails::None) {
                check_no_set(&state).map_err(|error| of_group(error, &group.key))?;
            }
            for index in &group.records {
                let record = records.get(*index as usize);
                let record = record.ok_or_else(|| failed(format!("a group contains the unknown record {index}")))?;
                self.apply(change, &mut state, *record, &mut row, &mut tails, &mut faults)?;
                if each_record {
                    answers.push(&state, &group.key)?;
                }
            }
            if !each_record {
                answers.push(&state, &group.key)?;
            }
        }
        let mut faults = faults.take();
        if change == Change::Subtract {
            // The other faults were counted when their rows were added.
            faults.retain(|fault| self.plan.input.calls.iter().any(|call| call.has_misplaced(fault)));
        }
        gather(&mut self.faults().of_records, faults);
        Ok(answers.finish())
    }

    fn read_only_accumulator(&self, group: &Group, state: &mut GroupState) -> Result<(), ModuleCallError> {
        state.read(only_accumulator(group)?, self.layout()).map_err(|error| of_group(error, &group.key))
    }

    /// Whether its accumulators have few bytes, whatever the rows are.
    fn is_small(&self) -> bool {
        self.modules.0.is_empty() && self.plan.input.calls.iter().all(AggregateCall::is_small)
    }

    /// Returns whether the group has a row.
    fn write_row<'a>(
        &self,
        state: &GroupState,
        group: ResultOf<'a>,
        row: &mut Vec<Value<'a>>,
        faults: &mut Faults,
        out: &mut Vec<u8>,
    ) -> Result<bool, ModuleCallError> {
        let Plan { input, columns, having, .. } = &*self.plan;
        let start = out.len();
        faults.begin(Offset(self.next_result.fetch_add(1, Ordering::Relaxed)));
        row.clear();
        read_keys(group.key, &input.keys, state.has_string_key, row, faults);
        for slot in &input.slots {
            row.push(match *slot {
                Slot::WindowStart => group.window.map_or(Value::Null, |window| Value::Int(window.start.0)),
                Slot::WindowEnd => group.window.map_or(Value::Null, |window| Value::Int(window.end.0)),
                Slot::Module(call) => {
                    let result = group.of_modules.get(call).and_then(|results| results[group.index].as_deref());
                    input.module_calls[call].value(result, faults)
                }
                Slot::Call(index) => {
                    let call = &input.calls[index];
                    call.result(state, &input.layout, faults).map_err(|error| error.of(&call.label))?
                }
            });
        }
        if having.as_ref().is_some_and(|having| !having.is_true(row, faults)) {
            return check_size(faults, false).map(|()| false);
        }
        out.push(b'{');
        for column in columns {
            if out.len() > start + 1 {
                out.push(b',');
            }
            out.extend_from_slice(&column.member);
            column.value.write_json(row, faults, out);
            check_size(faults, out.len() > SQL_AGGREGATE_CALL_BYTES_MAX)?;
        }
        out.push(b'}');
        Ok(true)
    }
}

impl Aggregator for SqlAggregator {
    fn state_version(&self) -> u32 {
        self.modules.0.first().map_or(STATE_VERSION, |module| module.state_version())
    }

    fn fold(&self, groups: &Groups, batch: &CallBatch, each_record: bool) -> Result<Vec<Bytes>, ModuleCallError> {
        self.change(Change::Add, groups, batch, each_record, Tails::None)
    }

    fn result(&self, groups: &Groups) -> Result<Vec<Option<Bytes>>, ModuleCallError> {
        let count = groups.groups.len();
        let of_modules = self.modules.call_each(groups, count, |_, module, groups| module.result(groups))?;
        let mut borrowed = Vec::with_capacity(count);
        for group in &groups.groups {
            borrowed.push(BorrowedGroup {
                key: &group.key,
                window: group.window,
                accumulator: only_accumulator(group)?,
            });
        }
        self.write_rows(groups.moment, &borrowed, &of_modules)
    }

    fn merge(&self, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        let mut answers = self.merge_answers(groups)?;
        let layout = &self.plan.input.layout;
        let mut state = self.new_state();
        let mut later = self.new_state();
        for group in &groups.groups {
            state.clear();
            for accumulator in &group.accumulators {
                let read = later.read(accumulator, layout).and_then(|()| check_no_set(&later));
                let merged = read.and_then(|()| state.merge(&later, layout));
                let merged = merged.and_then(|()| state.settle(layout, &mut Tails::None));
                merged.map_err(|error| of_group(error, &group.key))?;
            }
            answers.push(&state, &group.key)?;
        }
        Ok(answers.finish())
    }

    fn subtract(&self, groups: &Groups, batch: &CallBatch) -> Result<Vec<Bytes>, ModuleCallError> {
        self.change(Change::Subtract, groups, batch, false, Tails::None)
    }

    fn migrate(&self, from_version: u32, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        let mut answers = Answers::new(self.layout(), groups.groups.len());
        let mut state = self.new_state();
        if self.modules.0.is_empty() && from_version != STATE_VERSION {
            return Err(ModuleCallError::Unsupported);
        }
        answers.module_parts =
            self.modules.new_parts(groups, answers.count, |_, module, groups| module.migrate(from_version, groups))?;
        for group in &groups.groups {
            self.read_only_accumulator(group, &mut state)?;
            answers.push(&state, &group.key)?;
        }
        Ok(answers.finish())
    }

    fn as_borrowed_calls(&self) -> Option<&dyn BorrowedCalls> {
        self.is_small().then_some(self)
    }

    fn as_range_fold(&self) -> Option<&dyn RangeFold> {
        // It has the states of all windows in memory at once.
        self.is_small().then_some(self)
    }

    fn as_entry_aggregator(&self) -> Option<&dyn EntryAggregator> {
        self.layout().lists.iter().any(ListRule::keeps_all).then_some(self)
    }
}

impl RangeFold for SqlAggregator {
    fn fold_ranges(
        &self,
        accumulators: &[Option<&[u8]>],
        batch: &CallBatch,
        ranges: &[Range<usize>],
    ) -> Result<Vec<Bytes>, ModuleCallError> {
        let layout = &self.plan.input.layout;
        let mut states = vec![self.new_state(); accumulators.len()];
        for (state, accumulator) in states.iter_mut().zip(accumulators) {
            let read = accumulator.map_or(Ok(()), |bytes| state.read(bytes, layout));
            read.and_then(|()| check_no_set(state)).map_err(|error| error.of("a window"))?;
        }
        let mut faults = Faults::new(batch.moment.time);
        let mut row = Vec::new();
        let mut added = Vec::new();
        for (record, range) in rows_of(batch)?.into_iter().zip(ranges) {
            let mut state = self.new_state();
            self.apply(Change::Add, &mut state, record, &mut row, &mut Tails::None, &mut faults)?;
            added.push((range.clone(), state));
        }
        let merged = Cell::new(Ok(()));
        merge_into_ranges(&mut states, added, |state, later| merged.set(merged.get().and(state.merge(later, layout))));
        merged.get().map_err(|error| error.of("a window"))?;
        let mut answers = Answers::new(layout, states.len());
        states.iter().try_for_each(|state| answers.push(state, ""))?;
        gather(&mut self.faults().of_records, faults.take());
        Ok(answers.finish())
    }
}

/// What the row of a group needs beside its state.
#[derive(Clone, Copy)]
struct ResultOf<'a> {
    key: &'a str,
    window: Option<GroupWindow>,
    /// The results of each call of the module, and the place of this group in them.
    of_modules: &'a [Vec<Option<Bytes>>],
    index: usize,
}

/// The accumulators that a call returns, in one buffer.
pub(super) struct Answers<'a> {
    layout: &'a Layout,
    count: usize,
    bytes: Vec<u8>,
    ranges: Vec<Range<usize>>,
    /// One for each accumulator, or none without a module.
    module_parts: Vec<Bytes>,
}

impl<'a> Answers<'a> {
    fn new(layout: &'a Layout, count: usize) -> Self {
        Self {
            layout,
            count,
            bytes: Vec::with_capacity(count * 16),
            ranges: Vec::with_capacity(count),
            module_parts: Vec::new(),
        }
    }

    #[inline]
    pub(super) fn push(&mut self, state: &GroupState, key: &str) -> Result<(), ModuleCallError> {
        let start = self.bytes.len();
        let module = self.module_parts.get(self.ranges.len());
        state
            .write(self.layout, module.map(|part| &part[..]), &mut self.bytes)
            .map_err(|error| of_group(error, key))?;
        self.ranges.push(start..self.bytes.len());
        if self.bytes.len() > SQL_AGGREGATE_CALL_BYTES_MAX { Err(call_too_large()) } else { Ok(()) }
    }

    pub(super) fn finish(self) -> Vec<Bytes> {
        let bytes = Bytes::from(self.bytes);
        self.ranges.into_iter().map(|range| bytes.slice(range)).collect()
    }
}

/// Fails if a value of the current record or result was too large, or if the call is.
#[inline]
pub(crate) fn check_size(faults: &Faults, is_call_too_large: bool) -> Result<(), ModuleCallError> {
    match faults.too_large() {
        Some(detail) => Err(too_large(detail)),
        None if is_call_too_large => Err(call_too_large()),
        None => Ok(()),
    }
}

pub(super) fn of_group(error: StateError, key: &str) -> ModuleCallError {
    error.of(&format!("group {key:?}"))
}

fn only_accumulator(group: &Group) -> Result<&[u8], ModuleCallError> {
    match &group.accumulators[..] {
        [only] => Ok(&only[..]),
        others => Err(failed(format!("group {:?} has {} accumulators; expected one", group.key, others.len()))),
    }
}

/// Rejects a state that has an entry set, which the calls without entries cannot read.
fn check_no_set(state: &GroupState) -> Result<(), StateError> {
    if state.tails.set.is_some() { Err(StateError::NeedsEntries) } else { Ok(()) }
}

fn call_too_large() -> ModuleCallError {
    too_large(&format!(
        "the aggregates give more than {SQL_AGGREGATE_CALL_BYTES_MAX} bytes at once: select fewer values"
    ))
}

/// The offset and the row of each record.
fn rows_of(batch: &CallBatch) -> Result<Vec<(Offset, &[u8])>, ModuleCallError> {
    let mut rows = Vec::with_capacity(batch.record_count());
    for record in batch.records() {
        let record = record?;
        rows.push((record.offset, record.value.unwrap_or(TOMBSTONE_ROW)));
    }
    Ok(rows)
}

/// Puts the values of the key columns into an empty row.
fn read_keys<'a>(
    key: &'a str,
    columns: &[(String, Type)],
    is_string: bool,
    row: &mut Vec<Value<'a>>,
    faults: &mut Faults,
) {
    let read = match columns {
        [] => Ok(()),
        [_] if is_string => Value::String(key.into()).cast(&Type::Json).map(|value| row.push(value)),
        _ => read_text_key(key, &mut columns.iter().map(|column| &column.1), row, &mut Doubts::Settled),
    };
    if let Err(failure) = read {
        faults.fail("the group key", failure, &Value::String(key.into()));
        row.resize(columns.len(), Value::Null);
    }
}

/// Moves the faults of a call to those with the same cause.
pub(crate) fn gather(all: &mut Vec<Fault>, of_call: Vec<Fault>) {
    for fault in of_call {
        match all.iter_mut().find(|known| known.cause == fault.cause) {
            Some(known) => known.offsets.extend(fault.offsets),
            None => all.push(fault),
        }
    }
}
