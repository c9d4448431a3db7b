//! The rows that an aggregate gives without a record: the row of an aggregate without groups that has no records, and
//! the rows that its aggregator has failed to compute.
//!
//! An *unwritten row* is a copy of its window's accumulator. It is an endless part of its group, so it outlives the
//! window, and is migrated like any other accumulator. The window's next row replaces or removes it.

use std::collections::BTreeMap;
use std::iter;
use std::ops::ControlFlow::{Break, Continue};

use bytes::Bytes;
use levada_extension::{GroupWindow, ModuleCallError};
use levada_model::{Offset, Timestamp};

use super::Operator;
use crate::options::OperatorOptions;
use crate::plan::{Plan, PlanRows};
use crate::store::{Bounds, GroupPart, Leave, Origin, ScanPlace, Values};
use crate::text::ONE_GROUP;
use crate::types::{Calls, Emit, Outcome, ProcessError, Row};

/// The parts that one run searches for unwritten rows: a few milliseconds.
const SEARCHED_PARTS_MAX: usize = 20_000;
/// The unwritten rows that one run computes. Each one that fails again takes several calls.
const RETRIED_ROWS_MAX: usize = 256;

#[derive(Default)]
pub(super) struct OwedRows {
    keeps_unwritten: bool,
    /// The row of an aggregate without groups while it has no records.
    pub(super) empty_row: Option<Row>,
    due: Due,
    due_before_run: Due,
}

/// What the next runs do before any record.
#[derive(Clone, Default)]
struct Due {
    first_row: bool,
    /// How far the search for unwritten rows is.
    search: Option<ScanPlace>,
}

impl OwedRows {
    pub(super) fn begin_run(&mut self) {
        self.due_before_run.clone_from(&self.due);
    }

    pub(super) fn undo(&mut self) {
        self.due.clone_from(&self.due_before_run);
    }
}

impl Operator {
    /// Gives an aggregate without groups a row with this value whenever it has no records. `None` is no row.
    pub fn give_empty_row(&mut self, value: Option<Bytes>) {
        let key = ONE_GROUP.into();
        self.owed.empty_row =
            Some(Row { key, window: None, timestamp: Timestamp(0), value, accumulator: Bytes::new() });
        self.owed.due.first_row = true;
    }

    /// Sets whether the operator keeps the rows that its aggregator fails to compute.
    pub fn keep_unwritten_rows(&mut self, keeps: bool) {
        self.owed.keeps_unwritten = keeps;
    }

    /// Tries each kept row once more. A row that fails again stays, and is in no outcome.
    pub fn retry_unwritten_rows(&mut self) {
        self.owed.due.search = (self.progress.unwritten_rows > 0).then_some(ScanPlace::START);
    }

    /// Whether kept rows wait for an aggregator that can compute them.
    pub fn has_unwritten_rows(&self) -> bool {
        self.progress.unwritten_rows > 0
    }

    /// Whether the next call of [`process`](Self::process) gives such rows, and uses no record.
    pub fn owes_rows(&self) -> bool {
        self.owed.due.first_row || self.owed.due.search.is_some()
    }

    pub(super) fn give_owed_rows(&mut self, calls: Calls<'_>) -> Result<Outcome, ProcessError> {
        self.begin_run();
        let rows = match self.owed.due.search.take() {
            Some(cursor) => self.compute_unwritten_rows(calls, &cursor).inspect_err(|_| self.undo())?,
            None => self.take_first_row().into_iter().collect(),
        };
        self.check_file()?;
        Ok(Outcome { rows, ..Outcome::default() })
    }

    /// Keeps the rows of a plan that have failed, and forgets those of the windows that have a row now.
    pub(super) fn note_unwritten_rows(&mut self, rows: &[Row], errors: &BTreeMap<usize, ModuleCallError>) {
        if errors.is_empty() && !self.has_unwritten_rows() {
            return;
        }
        for (index, row) in rows.iter().enumerate() {
            // A window whose panes could not be merged has no accumulator.
            let keeps = self.owed.keeps_unwritten && errors.contains_key(&index) && !row.accumulator.is_empty();
            let slot = self.store.open(&row.key, iter::empty());
            let bounds = bounds_of(row.window);
            let had_copy = self.store.load_part(slot, bounds).is_some();
            if keeps {
                self.store.insert(slot, copy_of(row));
            } else if had_copy {
                self.store.remove(slot, bounds);
            }
            self.progress.unwritten_rows += i64::from(keeps) - i64::from(had_copy);
        }
    }

    /// The group has a part from then on, so the row is given only once.
    fn take_first_row(&mut self) -> Option<Row> {
        self.owed.due.first_row = false;
        let slot = self.store.open(ONE_GROUP, iter::empty());
        if self.store.load_part(slot, Bounds::ENDLESS).is_some() {
            return None;
        }
        let row = self.owed.empty_row.clone().filter(|row| row.value.is_some());
        self.store.insert(slot, GroupPart { is_in_sink: row.is_some(), ..GroupPart::empty(Bounds::ENDLESS) });
        row
    }

    fn compute_unwritten_rows(&mut self, calls: Calls<'_>, cursor: &ScanPlace) -> Result<Vec<Row>, ProcessError> {
        let mut plan = Plan::default();
        let mut searched = 0;
        let next = self.store.scan(cursor, "", Values::Current, &mut |key, part| {
            searched += 1;
            if searched > SEARCHED_PARTS_MAX || plan.is_full(RETRIED_ROWS_MAX) {
                return Break(Leave::Scan);
            }
            if part.bounds.is_endless() && part.bounds.start < 0 {
                let source = part.handle(&mut plan);
                plan.add_row(key, window_of(part), part.origin.newest, source);
            }
            Continue(())
        });
        self.owed.due.search = Some(next).filter(|next| !matches!(next, ScanPlace::End));
        let PlanRows { rows, errors } =
            plan.execute(calls, None, &[], usize::MAX).map_err(ProcessError::Unavailable)?;
        let computed = rows.into_iter().enumerate().filter(|(index, _)| !errors.contains_key(index));
        let mut rows: Vec<_> = computed.map(|(_, row)| row).collect();
        self.note_unwritten_rows(&rows, &BTreeMap::new());
        if self.options.emit == Emit::Final {
            rows.retain(|row| row.value.is_some());
        } else if !matches!(self.kind, OperatorOptions::Windows(_)) {
            rows.iter().for_each(|row| self.note_in_sink(row));
        }
        Ok(rows)
    }

    fn note_in_sink(&mut self, row: &Row) {
        let slot = self.store.open(&row.key, iter::empty());
        let bounds = Bounds::of_window(row.window);
        if self.store.load_part(slot, bounds).is_some() {
            self.store.edit(slot, bounds).1.is_in_sink = row.value.is_some();
        }
    }
}

/// A group has one window with each end. No other endless part has a negative start.
fn bounds_of(window: Option<GroupWindow>) -> Bounds {
    Bounds::endless(window.map_or(-1, |window| -2 - window.end.0))
}

/// The copy has the start of its window in place of the first offset.
fn copy_of(row: &Row) -> GroupPart {
    let start = Offset(row.window.map_or(0, |window| window.start.0.cast_unsigned()));
    GroupPart {
        is_window: false,
        origin: Origin { newest: row.timestamp.0, first: start, last: start, ..Origin::NONE },
        accumulator: Some(row.accumulator[..].into()),
        ..GroupPart::empty(bounds_of(row.window))
    }
}

fn window_of(copy: &GroupPart) -> Option<GroupWindow> {
    let end = -2 - copy.bounds.start;
    (end >= 0).then_some(GroupWindow { start: Timestamp(copy.origin.first.0.cast_signed()), end: Timestamp(end) })
}
