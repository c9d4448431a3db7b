//! The operator of one task, and its batches. Not here: stream time without records (`time`), commits and restore
//! (`commits`), and queries (`query`).

mod checkpoints;
mod commits;
mod migration;
mod owed_rows;
mod time;

use std::collections::BTreeMap;

use levada_extension::{Aggregator, EntryAggregator, ModuleCallError};
use levada_model::limits::WINDOW_PLAN_ROWS_MAX;

use crate::calls::{BatchSize, EntryCalls};
use crate::change_log::ChangeLog;
use crate::joiner::Joiner;
use crate::keyed::{Arrivals, KeyedRun};
use crate::options::{Machine, OperatorOptions};
use crate::plan::{Plan, PlanRows};
use crate::planner::{DeferredFolds, Planner, SinkChanges};
use crate::sequencer::{Run, Sequencer};
use crate::state::{Phase, Progress};
use crate::store::{KeyQueue, Store};
use crate::table_history::LostVersions;
use crate::types::{
    Calls, Emit, KeyedRecord, Outcome, ProcessError, Role, TIME_MS_MAX, TIMER_BASE, WindowOptions, Windows,
};

pub use migration::MigrationCursor;
use owed_rows::OwedRows;

/// A time after the end of each part that ends. A record of a join ends at most one length after its time.
const AFTER_ALL_ENDS: i64 = 2 * TIME_MS_MAX + 1;

/// The aggregate, the join, the table or the stateful module of one partition.
///
/// A task calls [`process`](Self::process) for its records, and writes the rows. To commit, it writes the
/// [`changes`](Self::changes) in the same transaction. When it knows the outcome, it calls [`commit`](Self::commit) or
/// [`rollback`](Self::rollback). If it cannot find out the outcome, it must [`restore`](Self::restore) a new operator.
///
/// With a [file](Self::set_file), the calls that process, commit, restore, migrate or search may read it, and block.
pub struct Operator {
    pub(crate) kind: OperatorOptions,
    /// The windows of that kind. A bounded operator has final rows.
    pub(crate) options: WindowOptions,
    pub(crate) input_version: u32,
    pub(crate) store: Store,
    pub(crate) committed: Progress,
    progress: Progress,
    before_run: Progress,
    closing: Option<Box<KeyQueue>>,
    owed: OwedRows,
    /// Whether idle time has moved stream time so far that a restart must not lose it.
    has_idle_progress: bool,
    skips_exceptions: bool,
    /// The records of the running call of [`process`](Self::process) that are left out, by their indexes.
    exceptions: BTreeMap<usize, ModuleCallError>,
    steps: BatchSize,
    plan_rows_max: usize,
    log: ChangeLog,
}

impl Operator {
    /// An operator without state. `merges` says whether the aggregator [can merge](crate::supports_merge). Then hopping
    /// windows with final rows share panes. Session windows always need this.
    pub fn new(options: impl Into<OperatorOptions>, merges: bool) -> Self {
        let kind = options.into();
        Self::with(kind, kind.windows(), merges, Phase::Running)
    }

    /// An operator for an input that ends. Its stream time is stopped, so no record is late, and nothing expires. A
    /// result that is a table gives no rows before [`finish`](Self::finish). It must commit only [in
    /// memory](Self::commit_in_memory).
    pub fn bounded(options: OperatorOptions, merges: bool) -> Self {
        Self::with(options, WindowOptions { emit: Emit::Final, ..options.windows() }, merges, Phase::Collecting)
    }

    /// Ends the input of a [bounded](Self::bounded) operator. Its [backlog](Self::has_backlog) then has each window,
    /// group or key once, and the outer rows of streams without a partner. Without windows and streams, it then
    /// continues with changes.
    pub fn finish(&mut self) {
        if self.kind.has_ends() {
            (self.progress.open_from, self.progress.phase) = (AFTER_ALL_ENDS, Phase::Running);
        } else if self.progress.phase == Phase::Collecting {
            (self.options.emit, self.progress.phase) = (Emit::Changes, Phase::Listing(0));
        }
    }

    fn with(kind: OperatorOptions, options: WindowOptions, merges: bool, phase: Phase) -> Self {
        let overlap = matches!(options.windows, Windows::Hopping { size_ms, advance_ms } if advance_ms < size_ms);
        let first_end = if matches!(kind, OperatorOptions::Stateful { .. }) { TIMER_BASE } else { 0 };
        let progress = Progress {
            open_from: first_end,
            emitted_before: first_end,
            has_panes: merges && overlap && options.emit == Emit::Final,
            phase,
            ..Progress::default()
        };
        Self {
            kind,
            options,
            input_version: 0,
            store: Store::default(),
            committed: progress.clone(),
            before_run: progress.clone(),
            progress,
            closing: None,
            owed: OwedRows::default(),
            has_idle_progress: false,
            skips_exceptions: false,
            exceptions: BTreeMap::new(),
            steps: BatchSize::default(),
            plan_rows_max: WINDOW_PLAN_ROWS_MAX,
            log: ChangeLog::empty(&kind),
        }
    }

    /// Changes the options that the state does not depend on: grace, history, expiry and `emit`. All others must be the
    /// same, and so must `emit` for hopping windows that overlap. A stateful module may become sorted, and must then
    /// stay so.
    pub fn reconfigure(&mut self, options: impl Into<OperatorOptions>) {
        self.kind = options.into();
        self.options = self.kind.windows();
    }

    /// Sets the version of the input. It increases when the task reads another topic; older parts then have no offsets.
    pub fn set_input_version(&mut self, input_version: u32) {
        self.input_version = input_version;
    }

    /// Sets the number of rows, pairs, events or parts at which a call of [`process`](Self::process) ends, which limits
    /// its memory. The records of one offset are never divided, so they can exceed it.
    pub fn set_plan_rows_max(&mut self, rows: usize) {
        self.plan_rows_max = rows.max(1);
    }

    /// Sets whether [`process`](Self::process) leaves out the records on which a script throws, and lists them in
    /// [`Outcome::exceptions`]. Otherwise, and always over a table, it ends before such a record, as at each failure.
    pub fn skip_exceptions(&mut self, skips: bool) {
        self.skips_exceptions = skips && self.kind != OperatorOptions::Subtracting;
    }

    /// Whether the state needs an aggregator that can merge.
    pub fn needs_merge(&self) -> bool {
        self.progress.has_panes || matches!(self.options.windows, Windows::Session { .. })
    }

    /// Processes the first records. Call it again while there are more, or a [backlog](Self::has_backlog). A commit is
    /// possible after each call.
    ///
    /// When the aggregator fails, the operator uses fewer records until it has found the cause. So an outcome with
    /// failed windows is that of one offset, of one final row, or of one timer.
    ///
    /// # Errors
    /// If the first record fails, or if the aggregator or the state file cannot be used now.
    ///
    /// # Panics
    /// If the operator is stateful, and the aggregator is no stateful module.
    pub fn process(&mut self, calls: Calls<'_>, records: &[KeyedRecord<'_>]) -> Result<Outcome, ProcessError> {
        let outcome = match self.kind.machine() {
            Machine::Planner if self.owes_rows() => self.give_owed_rows(calls),
            Machine::Planner => self.run_until_cause(calls, records, Self::run_plan),
            Machine::Sequencer => self.run_until_cause(calls, records, Self::run_ordered),
            Machine::Keyed => self.run_keyed(calls, records),
            Machine::Joiner => {
                self.begin_run();
                let joiner = Joiner::new(self.kind, &mut self.store, &mut self.progress, records, self.plan_rows_max);
                let outcome = joiner.run(calls.moment.time);
                self.check_file().map(|()| outcome)
            }
        };
        self.exceptions.clear();
        if !records.is_empty() {
            // A record of a join has a group on each side.
            let keys_per_record = if matches!(self.kind.machine(), Machine::Joiner) { 2 } else { 1 };
            self.store.note_used(outcome.as_ref().map_or(0, |outcome| outcome.used * keys_per_record));
        }
        outcome
    }

    /// Passes a record on which [`process`](Self::process) has failed, in an aggregate or a rank over a table. A new
    /// row becomes a [failed](Role::Failed) one.
    ///
    /// # Errors
    /// If the aggregator or the state file cannot be used now.
    pub fn leave_out(&mut self, calls: Calls<'_>, record: &KeyedRecord<'_>) -> Result<Outcome, ProcessError> {
        if record.role == Role::Row {
            self.process(calls, &[KeyedRecord { role: Role::Failed, ..*record }])
        } else {
            Ok(Outcome { used: 1, ..Outcome::default() })
        }
    }

    /// Repeats a run with fewer steps until it succeeds, or until one step fails.
    fn run_until_cause(
        &mut self,
        calls: Calls<'_>,
        records: &[KeyedRecord<'_>],
        run: impl Fn(&mut Self, Calls<'_>, &[KeyedRecord<'_>]) -> (usize, Result<Outcome, ModuleCallError>),
    ) -> Result<Outcome, ProcessError> {
        loop {
            let began = self.steps.begin(calls.aggregator.thread_cpu());
            let (steps, result) = run(self, calls, records);
            let time = calls.aggregator.thread_cpu().saturating_sub(began);
            self.check_file()?;
            let error = match result {
                Ok(outcome) => {
                    self.steps.succeed(steps);
                    self.steps.fit(steps, time);
                    return Ok(outcome);
                }
                Err(error) => ProcessError::from(error),
            };
            self.undo();
            match error {
                ProcessError::Record(ModuleCallError::Exceptions(exceptions))
                    if self.skips_exceptions
                        && exceptions.iter().any(|exception| !self.exceptions.contains_key(&exception.index)) =>
                {
                    for exception in exceptions {
                        self.exceptions.insert(exception.index, ModuleCallError::Exceptions(vec![exception]));
                    }
                    continue;
                }
                ProcessError::Record(_) if steps > 1 => self.steps.fail(steps),
                error => return Err(error),
            }
            self.steps.fit(steps, time);
        }
    }

    /// Reverts the last call of [`process`](Self::process), unless it is committed.
    pub fn undo(&mut self) {
        self.store.undo_run();
        self.progress.clone_from(&self.before_run);
        self.owed.undo();
        self.closing = None;
    }

    /// Whether rows still wait for the next call. One record can close millions of windows, or have millions of
    /// partners.
    pub fn has_backlog(&self) -> bool {
        self.progress.has_backlog()
    }

    /// Tells the join of a stream and a table which versions it cannot read any more. Call it before the table's rows.
    pub fn note_lost_versions(&mut self, lost: LostVersions) {
        self.progress.history.note_lost(lost);
    }

    fn begin_run(&mut self) {
        self.store.begin_run();
        self.before_run.clone_from(&self.progress);
        self.owed.begin_run();
    }

    fn check_file(&self) -> Result<(), ProcessError> {
        self.store.check_file().map_err(|error| ProcessError::Unavailable(error.into()))
    }

    fn run_keyed(&mut self, calls: Calls<'_>, mut records: &[KeyedRecord<'_>]) -> Result<Outcome, ProcessError> {
        self.begin_run();
        let has_run = self.progress.state_version.is_some();
        self.progress.state_version.get_or_insert(calls.aggregator.state_version());
        let module = calls.aggregator.as_stateful().expect("the document has a stateful module");
        let mut outcome = Outcome::default();
        if matches!(self.kind, OperatorOptions::Stateful { is_sorted: true, .. }) {
            let latest = if has_run { self.progress.stream_time.max(self.progress.held_time) } else { None };
            self.progress.sorted_from.get_or_insert(latest.map_or(0, |time| time + 1));
            if !self.has_backlog() {
                let Self { options, store, progress, .. } = self;
                let arrivals = Arrivals { options: *options, calls, names: &module.names, store, progress };
                outcome = arrivals.add(records, self.plan_rows_max);
            }
            records = &records[..outcome.used];
        }
        let run = KeyedRun {
            options: self.options,
            calls,
            module,
            store: &mut self.store,
            progress: &mut self.progress,
            steps: &mut self.steps,
            records,
            events_max: self.plan_rows_max,
            outcome,
        };
        let result = run.run();
        self.check_file()?;
        result.inspect_err(|_| self.undo())
    }

    /// Makes one run of a rank or of `OVER`, and returns the number of its steps too.
    fn run_ordered(
        &mut self,
        calls: Calls<'_>,
        records: &[KeyedRecord<'_>],
    ) -> (usize, Result<Outcome, ModuleCallError>) {
        let mut sequencer = self.sequencer(calls, records);
        let result = sequencer.process();
        let Run { outcome, steps, has_taken_record, .. } = sequencer.run;
        match result {
            // No record is the cause, and the backlog must not wait for ever.
            Err(error) if steps == 1 && !has_taken_record => {
                self.undo();
                (steps, Ok(self.sequencer(calls, records).drop_next(&error)))
            }
            result => (steps, result.map(|()| outcome)),
        }
    }

    fn sequencer<'a>(&'a mut self, calls: Calls<'a>, records: &'a [KeyedRecord<'a>]) -> Sequencer<'a> {
        self.begin_run();
        Sequencer {
            options: self.kind,
            function: calls.aggregator.as_ordered_rows().expect("the document has a rank or OVER"),
            moment: calls.moment,
            store: &mut self.store,
            progress: &mut self.progress,
            records,
            rows_max: self.plan_rows_max,
            steps_max: self.steps.max,
            run: Run::default(),
        }
    }

    /// The aggregator, if its calls get entries. Panes and sliding windows have none, because several windows use one
    /// accumulator. So a state without parts gives up its panes.
    fn entry_aggregator<'a>(&mut self, aggregator: &'a dyn Aggregator) -> Option<&'a dyn EntryAggregator> {
        let aggregator = aggregator.as_entry_aggregator()?;
        if self.store.part_count() == 0 {
            self.progress.has_panes = false;
        }
        let is_copied = self.progress.has_panes || matches!(self.options.windows, Windows::Sliding { .. });
        (!is_copied).then_some(aggregator)
    }

    /// Makes and executes one plan, and returns the number of its steps too.
    fn run_plan(&mut self, calls: Calls<'_>, records: &[KeyedRecord<'_>]) -> (usize, Result<Outcome, ModuleCallError>) {
        self.begin_run();
        let entry_aggregator = self.entry_aggregator(calls.aggregator);
        self.progress.state_version.get_or_insert(calls.aggregator.state_version());
        let defers = matches!(self.options, WindowOptions { windows: Windows::Sliding { .. }, emit: Emit::Final, .. })
            && calls.aggregator.as_range_fold().is_some();
        let tracks_sink = match self.kind {
            OperatorOptions::Query(_) => self.options.emit == Emit::Changes,
            kind => kind == OperatorOptions::Subtracting,
        };
        let has_one_part = match self.options.windows {
            Windows::None => true,
            Windows::Hopping { size_ms, advance_ms } => size_ms == advance_ms || self.progress.has_panes,
            Windows::Sliding { .. } | Windows::Session { .. } | Windows::Timers { .. } => false,
        };
        let mut planner = Planner {
            kind: self.kind,
            options: self.options,
            input_version: self.input_version,
            now: calls.moment.time,
            store: &mut self.store,
            progress: &mut self.progress,
            closing: &mut self.closing,
            entry_aggregator,
            plan: Plan::with_capacity(records.len().min(self.steps.max).min(self.plan_rows_max)),
            rows_max: self.plan_rows_max,
            deferred: defers.then(DeferredFolds::default),
            sink: tracks_sink.then(SinkChanges::default),
            exceptions: &self.exceptions,
            outcome: Outcome::default(),
            steps: 0,
        };
        let planned = planner.plan(records, self.steps.max);
        let Planner { mut plan, mut sink, outcome, steps, .. } = planner;
        let result = planned.and_then(|()| {
            if plan.skips_values {
                self.store.planned().for_each(|handle| plan.keep(handle));
            }
            let failures_max = if steps > 1 { 0 } else { usize::MAX };
            let entries = &mut self.store.entries(&mut self.progress.sequence);
            let with_entries = entry_aggregator.map(|aggregator| EntryCalls { aggregator, entries });
            let used = &records[..outcome.used];
            let mut executed = plan.execute(calls, with_entries, used, failures_max);
            if steps > 1
                && let Err(ModuleCallError::Exceptions(exceptions)) = &mut executed
            {
                // A failed record can close or join sessions, and overlapping windows are in several calls. So there,
                // only the first record is certain. If no exception remains, the search with fewer steps decides.
                let end = if has_one_part { independent_records(used) } else { 0 };
                exceptions.retain(|exception| exception.index < end.max(1));
            }
            let PlanRows { mut rows, errors } = executed?;
            self.store.apply(&plan);
            if let Some(aggregator) = entry_aggregator {
                self.store.apply_sets(aggregator);
            }
            self.note_unwritten_rows(&rows, &errors);
            if let Some((sink, empty)) = sink.as_mut().zip(self.owed.empty_row.as_ref()) {
                sink.fill_emptied(&mut rows, empty);
            }
            sink.iter_mut().for_each(|sink| errors.keys().rev().for_each(|index| sink.remove_row(*index)));
            let mut failed: Vec<_> =
                errors.into_iter().rev().map(|(index, error)| (rows.remove(index), error)).collect();
            failed.reverse();
            if let Some(sink) = sink {
                sink.apply(&mut self.store, &mut rows);
            }
            if self.options.emit == Emit::Final {
                // There is no earlier row that a tombstone could delete.
                rows.retain(|row| row.value.is_some());
            }
            Ok(Outcome { rows, failed, ..outcome })
        });
        (steps, result)
    }
}

/// The number of leading records whose exceptions are final, in a plan that folds each record into one part.
///
/// A record may throw only because of an earlier one that is left out later. A script leaves out the failed records of
/// a part itself, but not the other records of their offsets. These may fail in a call that the plan has not made yet.
/// Late records change nothing, because a part that is closed for one record is closed for all later ones.
fn independent_records(records: &[KeyedRecord<'_>]) -> usize {
    records.windows(2).position(|pair| pair[0].offset == pair[1].offset).unwrap_or(records.len())
}
