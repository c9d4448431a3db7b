//! Brings the state of a task to the end of its change log. It continues the state in memory or the state file, if its
//! point fits the log. After any doubt it drops both, and reads the whole log. Not here: the wait for further commits
//! (`standby`).

use std::fmt::Display;
use std::sync::Arc;

use levada_engine::{EngineHandle, Fetched};
use levada_extension::ModuleWork;
use levada_model::{LeaderEpoch, Offset, limits};
use levada_streams::{CommitReader, Emit, Operator, ProcessError, RestoreError, Windows, supports_merge};
use tokio::sync::Semaphore;

use crate::operator::OperatorPlan;
use crate::registry::processors::Processors;
use crate::state::checkpoints::Load;
use crate::state::commit_note::{CommitPoint, Note, UsedModule};
use crate::state::stores::{OperatorState, Store};
use crate::steps::counts::Counts;
use crate::task_error::Halt;

/// How far the change log is read. The state changes only by whole commits, so a reader can be dropped at any time.
pub(super) struct LogReader {
    pub(super) next: Offset,
    commits: CommitReader,
    /// The log's epoch when the reading began.
    epoch: LeaderEpoch,
    /// Whether the restore began after a commit point. The earlier state may then be why a commit does not fit.
    is_continued: bool,
}

impl Store {
    /// Reads the commits that the state lacks, unless it is usable. The caller has fenced the task.
    pub(crate) async fn restore(
        self: &Arc<Self>,
        processors: &Processors,
        operator_plan: &OperatorPlan,
    ) -> Result<(), Halt> {
        if self.is_usable().await {
            return Ok(());
        }
        let engine = &processors.engine;
        let end = self.stable_end().await?;
        let mut reader = self.begin_reading(engine).await?;
        while reader.next < end {
            reader = self.read_next(engine, &processors.restores, reader).await?;
        }
        // Another node has taken the task.
        if reader.next > end {
            return Err(self.log_has_changed());
        }
        let is_empty = self.lock_any().await.is_some_and(|state| state.point.is_none());
        let first = match is_empty {
            true => Some(Operator::new(operator_plan.options, can_merge(engine, operator_plan).await?)),
            false => None,
        };
        let options = operator_plan.options;
        let waits_for_time = operator_plan.waits_for_time();
        let finished = self.change(move |this, slot| {
            let state = slot.as_mut().expect("the reader has begun");
            if let Err(error) = state.operator.finish_restore(reader.commits) {
                return Err(this.give_up(slot, reader.is_continued, this.damaged(error)));
            }
            if let Some(first) = first {
                state.operator = first;
            }
            state.operator.reconfigure(options);
            state.waits_for_time = waits_for_time;
            this.make_current(state);
            Ok(())
        });
        finished.await
    }

    /// Prepares a state that fits the log, and a reader of the commits after it. The caller has refreshed the log's
    /// marks.
    pub(super) async fn begin_reading(self: &Arc<Self>, engine: &EngineHandle) -> Result<LogReader, Halt> {
        let log = self.log();
        let mut reader = LogReader {
            next: log.log_start(),
            commits: CommitReader::default(),
            epoch: log.leader_epoch(),
            is_continued: false,
        };
        let Some(point) = self.change(Self::return_to_point).await? else { return Ok(reader) };
        match self.why_unfit(engine, &point).await? {
            None => (reader.next, reader.is_continued) = (point.offset.advance(1), true),
            Some(reason) => {
                let emptied = self.change(move |this, slot| {
                    this.clear(slot);
                    this.discard_file(reason);
                    *slot = Some(OperatorState::empty(this.shared.options, this.first_note()));
                });
                emptied.await;
            }
        }
        Ok(reader)
    }

    /// Reads once, and applies the commits that are then complete. That work takes one of the `permits`.
    pub(super) async fn read_next(
        self: &Arc<Self>,
        engine: &EngineHandle,
        permits: &Semaphore,
        mut reader: LogReader,
    ) -> Result<LogReader, Halt> {
        let _permit = permits.acquire().await.expect("it is never closed");
        let fetched = self.read_blocks(engine, reader.next, limits::MODULE_CALL_RECORDS_MAX).await?;
        self.check_reader(&reader)?;
        if fetched.next_offset == reader.next {
            return Err(self.log_has_changed());
        }
        let engine = engine.clone();
        let applied = self.change(move |this, slot| {
            let state = slot.as_mut().expect("the reader has begun");
            match this.apply(&engine, &fetched, &mut reader, state) {
                Ok(()) => Ok(LogReader { next: fetched.next_offset, ..reader }),
                Err(halt @ Halt::Failed(_)) => Err(this.give_up(slot, reader.is_continued, halt)),
                Err(halt) => Err(halt),
            }
        });
        applied.await
    }

    /// Fails if an unclean election may have taken what the reader has read.
    pub(super) fn check_reader(&self, reader: &LogReader) -> Result<(), Halt> {
        if self.log().is_unclean_since(reader.epoch) { Err(self.log_has_changed()) } else { Ok(()) }
    }

    /// The end of the log, from its leader.
    async fn stable_end(&self) -> Result<Offset, Halt> {
        let log = self.log();
        log.refresh().await?;
        log.check_available().map_err(|error| self.damaged(error))?;
        let end = log.high_watermark();
        if log.last_stable_offset() < end {
            return Err(Halt::Restart(format!("{} has an open transaction", self.shared.change_log.name())));
        }
        Ok(end)
    }

    /// Leaves only a committed state: the one in memory, or else that of the file. Returns its point. Blocks.
    fn return_to_point(&self, slot: &mut Option<OperatorState>) -> Result<Option<CommitPoint>, Halt> {
        if slot.as_ref().is_some_and(|state| !state.can_continue()) {
            self.clear(slot);
        }
        let state = match slot {
            Some(state) => state,
            None => slot.insert(self.load(&self.first_note())?),
        };
        state.is_current = false;
        state.operator.rollback();
        self.count_memory(state);
        Ok(state.point.clone())
    }

    /// Why the state at a point is not what a restore of the log would give there.
    async fn why_unfit(&self, engine: &EngineHandle, point: &CommitPoint) -> Result<Option<&'static str>, Halt> {
        let log = self.log();
        let reason = if point.change_log != log.topic_id() {
            "it belongs to another changelog"
        } else if log.is_unclean_since(point.leader_epoch) {
            "the changelog had an unclean election"
        } else if point.offset < log.log_start() {
            "a sweep has deleted the commits after it"
        } else if point.offset >= log.high_watermark() || !self.has_block(engine, point).await? {
            "the changelog does not have its last commit"
        } else if self.is_beyond_input(&point.note)? {
            "it has records that have since been repartitioned"
        } else {
            return Ok(None);
        };
        Ok(Some(reason))
    }

    async fn has_block(&self, engine: &EngineHandle, point: &CommitPoint) -> Result<bool, Halt> {
        let fetched = self.read_blocks(engine, point.offset, 1).await?;
        // The marker of its transaction has not arrived yet.
        if fetched.next_offset == point.offset {
            return Err(self.log_has_changed());
        }
        let first = fetched.records().next().and_then(Result::ok).filter(|first| first.offset == point.offset);
        Ok(first
            .and_then(|first| first.record.value)
            .is_some_and(|block| CommitPoint::checksum_of(&block) == point.checksum))
    }

    async fn read_blocks(&self, engine: &EngineHandle, from: Offset, count: usize) -> Result<Fetched, Halt> {
        Ok(engine.read(&self.shared.change_log, &self.log(), from, count, limits::READ_BYTES_DEFAULT).await?)
    }

    /// Whether a commit has records that the repartition task reads again. A task that still read the source must not
    /// count them.
    fn is_beyond_input(&self, note: &Note) -> Result<bool, Halt> {
        let layout = &self.shared.layout;
        if note.input_version > layout.input_version() {
            return Err(Halt::Restart("the metadata of this node are older than the last commit".to_owned()));
        }
        Ok(note.input_version < layout.input_version()
            && layout.position(note.positions[0].topic, self.index).is_some_and(|end| note.is_after(end)))
    }

    /// Applies the commits that the blocks of a read complete. Blocks.
    fn apply(
        &self,
        engine: &EngineHandle,
        fetched: &Fetched,
        reader: &mut LogReader,
        state: &mut OperatorState,
    ) -> Result<(), Halt> {
        // The numbers of the blocks do not show that the last commits are missing.
        if let Some(gap) = fetched.gaps.first() {
            return Err(self.damaged(format!("offsets {} to {} are damaged: reset the processor", gap.from, gap.to)));
        }
        let is_standby = self.standby_at.lock().is_some();
        for record in fetched.records() {
            let record = record.map_err(|error| self.damaged(error))?;
            let block = record.record.value.unwrap_or_default();
            state.unsaved_log_bytes += block.len() as u64;
            state.restored_bytes = if is_standby { 0 } else { state.restored_bytes + block.len() as u64 };
            let Some(commit) = reader.commits.push(block.clone()).map_err(|error| self.damaged(error))? else {
                continue;
            };
            let note: Note = serde_json::from_slice(&commit.note).map_err(|error| self.damaged(error))?;
            if self.is_beyond_input(&note)? {
                continue;
            }
            state.operator.restore(&commit).map_err(|error| match error {
                RestoreError::File(error) => self.wait_for_disk(&error),
                error => self.damaged(error),
            })?;
            state.point = Some(CommitPoint::of_block(&self.log(), record.offset, reader.epoch, &block, note));
            // The commit of another task ends a sweep of this one.
            (state.sweep_start, state.swept) = (None, None);
            self.tidy_locked(engine, state, Load::Busy)?;
        }
        Ok(())
    }

    /// Gives a state that has all commits to the task and to queries.
    fn make_current(&self, state: &mut OperatorState) {
        let input_version = self.shared.layout.input_version();
        state.note = state.point.as_ref().map_or_else(|| self.first_note(), |point| point.note.clone());
        if state.note.input_version < input_version {
            let Note { counts, modules, .. } = state.note.clone();
            let aggregator = modules.into_iter().rfind(|used| used.step.is_none());
            let modules = aggregator.map(|used| UsedModule { from: Offset(0), ..used }).into_iter().collect();
            state.note = Note { counts: Counts { steps_out: Vec::new(), ..counts }, modules, ..self.first_note() };
        }
        // The last commit was that of a shadow, which read a hidden topic.
        if state.note.input().topic != self.shared.input_id {
            state.note.positions = self.first_note().positions;
        }
        state.operator.set_input_version(input_version);
        state.is_current = true;
        let mut report = self.progress.lock();
        report.counts = state.note.counts.clone();
        report.restored_bytes = std::mem::take(&mut state.restored_bytes);
        self.report(state, &mut report);
    }

    /// Drops a state that a commit does not fit. Only a restore from the start of the log shows that the log is the
    /// cause. Blocks.
    fn give_up(&self, slot: &mut Option<OperatorState>, is_continued: bool, halt: Halt) -> Halt {
        self.clear(slot);
        match halt {
            Halt::Failed(failure) if is_continued => {
                self.discard_file("the commits after it do not fit");
                Halt::Restart(failure.reason)
            }
            halt => {
                self.remove_file();
                halt
            }
        }
    }

    fn log_has_changed(&self) -> Halt {
        Halt::Restart(format!("{} has changed during the restore", self.shared.change_log.name()))
    }

    fn damaged(&self, error: impl Display) -> Halt {
        Halt::failed(format!("the state of task {} cannot be restored: {error}", self.index))
    }
}

/// Whether the aggregator can merge. It is asked only if the answer matters: for final rows of windows that overlap.
async fn can_merge(engine: &EngineHandle, operator_plan: &OperatorPlan) -> Result<bool, Halt> {
    let overlap = matches!(operator_plan.window_options.windows, Windows::Hopping { size_ms, advance_ms } if advance_ms < size_ms);
    if !overlap || operator_plan.window_options.emit != Emit::Final {
        return Ok(true);
    }
    let aggregator = operator_plan.load(engine, None).await.map_err(Halt::Backoff)?;
    let moment = engine.moment(None);
    let merges = aggregator.run(ModuleWork::Process, move |aggregator| supports_merge(aggregator, moment));
    match merges.await.map_err(Halt::Backoff)?.map_err(ProcessError::from) {
        Err(ProcessError::Unavailable(error)) => Err(Halt::Backoff(error.to_string())),
        merges => Ok(merges.unwrap_or(false)),
    }
}
