//! The operator of one task: batches, idle time, commits, restore and migration. Not here: queries (`query`).

use bytes::Bytes;
use levada_extension::{Aggregator, ModuleCallError};
use levada_model::Timestamp;
use levada_model::limits::{WINDOW_PLAN_BYTES_MAX, WINDOW_PLAN_ROWS_MAX};

use crate::calls::{BatchSize, Caller};
use crate::change_log::{ChangeLog, Changes, CommitReader, RestoreError, StoredCommit};
use crate::plan::{Plan, PlanRows};
use crate::planner::{DeferredFolds, Planner};
use crate::scratch::{Scratch, ScratchError};
use crate::state::Progress;
use crate::store::{Bounds, Copies, Part, Slot, Store};
use crate::types::{Calls, Emit, KeyedRecord, Outcome, ProcessError, TIME_MS_MAX, WindowOptions, Windows};

/// Accumulators that a migration converts together.
const MIGRATION_PARTS: usize = 1_000;

/// The windows of one partition.
///
/// A task calls [`process`](Self::process) for its records, and writes the rows. To commit, it writes the
/// [`changes`](Self::changes) in the same transaction. When it knows the outcome, it calls [`commit`](Self::commit) or
/// [`rollback`](Self::rollback). If it cannot find out the outcome, it must [`restore`](Self::restore) a new operator.
pub struct WindowOperator {
    pub(crate) options: WindowOptions,
    pub(crate) input_version: u32,
    pub(crate) store: Store,
    pub(crate) committed: Progress,
    progress: Progress,
    before_run: Progress,
    closing: Vec<(Bounds, Slot)>,
    steps: BatchSize,
    plan_rows_max: usize,
    log: ChangeLog,
}

/// Records and time.
impl WindowOperator {
    /// An operator without state. `merges` says whether the aggregator [can merge](crate::supports_merge). Then hopping
    /// windows with final rows share panes. Session windows always need this.
    #[must_use]
    pub fn new(options: WindowOptions, merges: bool) -> Self {
        let overlap = matches!(options.windows, Windows::Hopping { size_ms, advance_ms } if advance_ms < size_ms);
        let progress = Progress { has_panes: merges && overlap && options.emit == Emit::Final, ..Progress::default() };
        Self {
            options,
            input_version: 0,
            store: Store::default(),
            committed: progress.clone(),
            before_run: progress.clone(),
            progress,
            closing: Vec::new(),
            steps: BatchSize::default(),
            plan_rows_max: WINDOW_PLAN_ROWS_MAX,
            log: ChangeLog::EMPTY,
        }
    }

    /// Changes the options that the state does not depend on. `emit` must not change for hopping windows that overlap.
    pub fn reconfigure(&mut self, grace_ms: i64, emit: Emit) {
        self.options = WindowOptions { grace_ms, emit, ..self.options };
    }

    /// Sets the version of the input. It increases when the task reads another topic; older parts then have no offsets.
    pub fn set_input_version(&mut self, input_version: u32) {
        self.input_version = input_version;
    }

    /// Sets the number of rows or accumulators at which a call of [`process`](Self::process) ends, which limits its memory. The
    /// records of one offset are never divided, so they can exceed it.
    pub fn set_plan_rows_max(&mut self, rows: usize) {
        self.plan_rows_max = rows.max(1);
    }

    /// Whether the state needs an aggregator that can merge.
    #[must_use]
    pub fn needs_merge(&self) -> bool {
        self.progress.has_panes || matches!(self.options.windows, Windows::Session { .. })
    }

    /// Processes the first records. Call it again while there are more, or a [backlog](Self::has_backlog). A commit is
    /// possible after each call.
    ///
    /// When the aggregator fails, the operator uses fewer records until it has found the cause. So an outcome with failed
    /// windows is that of one offset, or of one final row.
    ///
    /// # Errors
    /// If the first record fails, or if the aggregator or the scratch file cannot be used now.
    pub fn process(&mut self, calls: Calls<'_>, records: &[KeyedRecord<'_>]) -> Result<Outcome, ProcessError> {
        loop {
            let (steps, result) = self.run_plan(calls, records);
            let error = match result {
                Ok(outcome) => {
                    self.steps.succeed(steps);
                    return Ok(outcome);
                }
                Err(error) => ProcessError::from(error),
            };
            self.undo();
            match error {
                ProcessError::Record(_) if steps > 1 => self.steps.fail(steps),
                error => return Err(error),
            }
        }
    }

    /// Reverts the last call of [`process`](Self::process), unless it is committed.
    pub fn undo(&mut self) {
        self.store.undo_run();
        self.progress.clone_from(&self.before_run);
        self.closing = Vec::new();
    }

    /// Whether closed windows still wait for their final rows. One record can close millions of them.
    #[must_use]
    pub fn has_backlog(&self) -> bool {
        self.progress.has_backlog()
    }

    /// None before the first record.
    #[must_use]
    pub fn stream_time(&self) -> Option<Timestamp> {
        self.progress.stream_time.map(Timestamp)
    }

    /// Whether [held](KeyedRecord::is_held) records are ahead of stream time.
    #[must_use]
    pub fn holds_time(&self) -> bool {
        self.progress.held_time.is_some()
    }

    /// Lets the held records advance stream time, up to a limit. This may leave a [backlog](Self::has_backlog). Before the next
    /// record, a second call changes nothing.
    pub fn release_time(&mut self, limit: Timestamp) {
        let Some(held) = self.progress.held_time else { return };
        let time = held.min(limit.0);
        self.progress.advance(time, &self.options, &self.store);
        if let Some(last) = &mut self.progress.last_record {
            last.stream_time = last.stream_time.max(time);
        }
    }

    /// The wall-clock time at which the last record was processed.
    #[must_use]
    pub fn last_record_at(&self) -> Option<Timestamp> {
        self.progress.last_record.map(|last| Timestamp(last.wall_time))
    }

    /// Lets stream time follow the wall clock since the last record. This may leave a [backlog](Self::has_backlog).
    pub fn advance_idle(&mut self, now: Timestamp) {
        if let Some(last) = self.progress.last_record {
            let time = last.stream_time.saturating_add(now.0.saturating_sub(last.wall_time));
            self.progress.advance(time.min(TIME_MS_MAX), &self.options, &self.store);
        }
    }

    /// The wall-clock time at which [`advance_idle`](Self::advance_idle) closes the next window.
    #[must_use]
    pub fn next_idle_close(&self) -> Option<Timestamp> {
        let (last, end) = (self.progress.last_record?, self.progress.next_end(i64::MAX, &self.options, &self.store)?);
        let closes_at = Some(end + self.options.close_delay()).filter(|time| *time <= TIME_MS_MAX)?;
        Some(Timestamp(last.wall_time.saturating_add(closes_at - last.stream_time)))
    }

    fn begin_run(&mut self) {
        self.store.begin_run();
        self.before_run.clone_from(&self.progress);
    }

    /// Makes and executes one plan, and returns the number of its steps too.
    fn run_plan(&mut self, calls: Calls<'_>, records: &[KeyedRecord<'_>]) -> (usize, Result<Outcome, ModuleCallError>) {
        self.begin_run();
        self.progress.state_version.get_or_insert(calls.aggregator.state_version());
        let defers = matches!(self.options, WindowOptions { windows: Windows::Sliding { .. }, emit: Emit::Final, .. })
            && calls.aggregator.as_range_fold().is_some();
        let mut planner = Planner {
            options: self.options,
            input_version: self.input_version,
            now: calls.moment.time,
            store: &mut self.store,
            progress: &mut self.progress,
            closing: &mut self.closing,
            plan: Plan::with_capacity(records.len().min(self.steps.max).min(self.plan_rows_max)),
            rows_max: self.plan_rows_max,
            deferred: defers.then(DeferredFolds::default),
            outcome: Outcome::default(),
            steps: 0,
        };
        let planned = planner.plan(records, self.steps.max);
        let Planner { mut plan, outcome, steps, .. } = planner;
        let result = planned.and_then(|()| {
            if plan.skips_values {
                self.store.planned().for_each(|handle| plan.keep(handle));
            }
            let failures_max = if steps > 1 { 0 } else { usize::MAX };
            let PlanRows { mut rows, errors } = plan.execute(calls, &records[..outcome.used], failures_max)?;
            self.store.apply(&plan);
            let mut failed: Vec<_> =
                errors.into_iter().rev().map(|(index, error)| (rows.remove(index), error)).collect();
            failed.reverse();
            if self.options.emit == Emit::Final {
                // There is no earlier row that a tombstone could delete.
                rows.retain(|row| row.value.is_some());
            }
            Ok(Outcome { rows, failed, ..outcome })
        });
        (steps, result)
    }
}

/// Commits and memory.
impl WindowOperator {
    /// Whether a commit has anything to do. Idle time counts only if it has closed or removed a window.
    #[must_use]
    pub fn has_changes(&self) -> bool {
        let (now, then) = (&self.progress, &self.committed);
        self.store.changed().len() > 0
            || (now.last_record, now.state_version) != (then.last_record, then.state_version)
            || (now != then && then.next_end(now.open_from, &self.options, &self.store).is_some())
            || self.store.ending_from(0).next().is_some_and(|(bounds, _)| bounds.end < now.gone_before)
            || self.log.needs_sweep(&self.store)
    }

    /// Encodes the next commit. `note` has what the task needs after a restore, such as its positions.
    ///
    /// # Errors
    /// If a sweep cannot read evicted groups.
    pub fn changes(&self, note: &[u8]) -> Result<Changes, ScratchError> {
        self.log.write(&self.store, &self.progress, note)
    }

    /// Notes that the transaction with these changes has committed. The operator must be unchanged since it returned them.
    pub fn commit(&mut self, changes: &Changes) {
        self.log = changes.log_after;
        self.store.commit(self.progress.gone_before);
        self.continue_from(self.progress.clone());
    }

    /// Returns to the last commit.
    pub fn rollback(&mut self) {
        self.store.rollback();
        self.closing = Vec::new();
        self.continue_from(self.committed.clone());
    }

    /// Applies the next commit of the change log to a new operator.
    ///
    /// # Errors
    /// If the log is damaged, or the scratch file fails. The operator is then unusable.
    pub fn restore(&mut self, commit: &StoredCommit) -> Result<(), RestoreError> {
        let progress = self.log.read(commit, &mut self.store)?;
        self.continue_from(progress);
        Ok(())
    }

    /// Ends a restore.
    ///
    /// # Errors
    /// If blocks are missing at the start or the end of the log.
    pub fn finish_restore(&self, reader: CommitReader) -> Result<(), RestoreError> {
        self.log.check_ends(&reader)
    }

    /// Sets by how much the change log may exceed twice the state before a sweep begins. It must exceed a commit without
    /// changes. Tests use it to get sweeps with little data.
    pub fn set_log_slack(&mut self, bytes: usize) {
        self.log.slack_bytes = bytes;
    }

    /// An estimate of the memory of the state, with the old values.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.store.memory_bytes()
    }

    /// An estimate of the old and new values since the last commit.
    #[must_use]
    pub fn uncommitted_bytes(&self) -> usize {
        self.store.uncommitted_bytes()
    }

    /// The number of stored windows and panes.
    #[must_use]
    pub fn part_count(&self) -> usize {
        self.store.part_count()
    }

    /// Makes the next commit remove the closed windows, unless open windows need parts of that age.
    pub fn forget_closed(&mut self) {
        if !self.progress.has_panes && !matches!(self.options.windows, Windows::Sliding { .. }) {
            self.progress.gone_before = self.progress.emitted_before;
        }
    }

    fn continue_from(&mut self, committed: Progress) {
        (self.progress, self.before_run, self.committed) = (committed.clone(), committed.clone(), committed);
    }
}

/// State that is larger than memory.
impl WindowOperator {
    /// Sets the place for evicted groups, before the first eviction. Without one, all groups stay in memory.
    pub fn set_scratch(&mut self, scratch: Box<dyn Scratch>) {
        self.store.set_scratch(scratch);
    }

    /// Evicts groups without uncommitted changes until this much memory is free, or none is left. Their keys stay in memory.
    ///
    /// # Errors
    /// If a write fails. Its groups stay in memory.
    pub fn evict(&mut self, bytes: usize) -> Result<(), ScratchError> {
        self.store.evict(bytes)
    }

    /// An estimate of the memory that the evicted groups would need.
    #[must_use]
    pub fn evicted_bytes(&self) -> usize {
        self.store.evicted_bytes()
    }

    /// The first failure of the scratch file. A call that fails changes no state, but only a restore gets damaged groups back.
    #[must_use]
    pub fn scratch_failure(&self) -> Option<&ScratchError> {
        self.store.scratch_failure()
    }
}

/// New versions of an aggregator.
impl WindowOperator {
    /// The version of the accumulators; none before the first batch.
    #[must_use]
    pub fn state_version(&self) -> Option<u32> {
        self.progress.state_version
    }

    /// Converts all accumulators for a new aggregator and back for the `old` one, and stores nothing. The old one may not
    /// support the newer version: its author could not know it.
    ///
    /// # Errors
    /// The first call that fails.
    pub fn test_migration(&self, new: Calls<'_>, old: &dyn Aggregator) -> Result<(), ModuleCallError> {
        let version = new.aggregator.state_version();
        let Some(from_version) = self.state_version().filter(|from| *from != version) else { return Ok(()) };
        let (mut next_slot, mut copies) = (0, Copies::default());
        while let Some(mut parts) = self.parts_from(&mut next_slot, &mut copies)? {
            self.convert(new, from_version, &mut parts)?;
            match self.convert(Calls { aggregator: old, ..new }, version, &mut parts) {
                Ok(()) | Err(ModuleCallError::Unsupported) => (),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Converts accumulators for a new aggregator, until the uncommitted changes reach `bytes_max`. The first call has the cursor 0.
    /// It returns the cursor for the next call; none if all are converted. Until the next commit, queries need the old aggregator.
    ///
    /// Between two calls, the task may only commit and evict. These commits must be in one transaction with the last one. Until it
    /// has succeeded, the state has both versions: it answers no queries, and an abort needs a restore.
    ///
    /// # Errors
    /// The first call that fails. The state is then as before this call.
    pub fn migrate(
        &mut self,
        new: Calls<'_>,
        mut cursor: usize,
        bytes_max: usize,
    ) -> Result<Option<usize>, ModuleCallError> {
        let version = new.aggregator.state_version();
        let Some(from_version) = self.state_version().filter(|from| *from != version) else { return Ok(None) };
        self.begin_run();
        while self.migrate_next(new, from_version, &mut cursor).inspect_err(|_| self.undo())? {
            if self.uncommitted_bytes() >= bytes_max {
                return Ok(Some(cursor));
            }
        }
        self.progress.state_version = Some(version);
        Ok(None)
    }

    /// Converts the next groups. False if there are none.
    fn migrate_next(
        &mut self,
        new: Calls<'_>,
        from_version: u32,
        next_slot: &mut Slot,
    ) -> Result<bool, ModuleCallError> {
        let Some(mut parts) = self.parts_from(next_slot, &mut Copies::default())? else { return Ok(false) };
        self.convert(new, from_version, &mut parts)?;
        for (slot, part) in parts {
            if self.store.is_evicted(slot) {
                self.store.load(self.store.read_evicted(slot..*next_slot)?);
            }
            self.store.insert(slot, part);
        }
        Ok(true)
    }

    /// Copies of the parts with accumulators of the next groups; none after the last one.
    fn parts_from(&self, next_slot: &mut Slot, copies: &mut Copies) -> Result<Option<Vec<(Slot, Part)>>, ScratchError> {
        let (mut parts, mut bytes) = (Vec::new(), 0);
        for (slot, _) in self.store.groups_from(*next_slot) {
            let of_group = copies.read_parts(&self.store, slot)?;
            parts.extend(of_group.iter().filter(|part| part.accumulator.is_some()).map(|part| (slot, part.clone())));
            *next_slot = slot + 1;
            bytes += of_group.iter().map(Part::size).sum::<usize>();
            if parts.len() >= MIGRATION_PARTS || bytes >= WINDOW_PLAN_BYTES_MAX {
                break;
            }
        }
        Ok((!parts.is_empty()).then_some(parts))
    }

    fn convert(&self, calls: Calls<'_>, from_version: u32, parts: &mut [(Slot, Part)]) -> Result<(), ModuleCallError> {
        let answers = Caller::new(calls.moment).call(
            parts,
            0,
            |(slot, part), group| {
                group.key.push_str(&self.store.group(*slot).key);
                group.accumulators.extend(part.accumulator.as_deref().map(Bytes::copy_from_slice));
            },
            |groups| calls.aggregator.migrate(from_version, groups),
        )?;
        parts.iter_mut().zip(answers.items).for_each(|((_, part), bytes)| part.accumulator = Some(bytes[..].into()));
        Ok(())
    }
}
