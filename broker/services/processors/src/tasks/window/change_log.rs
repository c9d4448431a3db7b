//! The change log of a window task, which is the only durable copy of its state: commits, and the restore. Not here: what a block
//! contains, and when a sweep begins (`levada_streams`).
//!
//! The change log always uses the transaction. Otherwise the blocks of a killed task would count with the next commit.

use std::ops::Range;
use std::sync::Arc;

use levada_engine::{EngineHandle, Fetched, PartitionHandle};
use levada_extension::{ModuleWork, TopicPartition};
use levada_metadata::SourcePosition;
use levada_model::{Offset, Record, limits};
use levada_streams::{Changes, CommitReader, Emit, Operator, ProcessError, RestoreError, Windows, supports_merge};
use levada_threads::run_blocking;

use crate::aggregation::Aggregation;
use crate::registry::processors::Processors;
use crate::state::commit_note::{Note, UsedModule};
use crate::state::scratch_file::ScratchFile;
use crate::state::window_stores::{StateGuard, Store, WindowState};
use crate::steps::counts::Counts;
use crate::task_error::Halt;
use crate::tasks::task::Task;
use crate::tasks::task::stage_rows::delete_before;

/// Changes in the open transaction.
struct WrittenChanges {
    changes: Changes,
    /// The end of the log before them.
    log_end: Offset,
}

impl WrittenChanges {
    /// Makes them the committed values of the operator. Blocks.
    fn apply(self, state: &mut WindowState) {
        state.sweep_start = self.changes.begins_sweep.then_some(self.log_end).or(state.sweep_start);
        state.swept = state.sweep_start.take_if(|_| self.changes.ends_sweep).or(state.swept);
        state.operator.commit(&self.changes);
    }
}

/// Commits.
impl Store {
    /// Its partition of the change log, for a transaction.
    pub(super) fn log_partition(&self) -> TopicPartition {
        TopicPartition { topic: self.shared.change_log.id(), partition: self.index }
    }

    /// Commits the changes of the windows, together with the task's rows and its position.
    pub(super) async fn commit(
        &self,
        task: &mut Task,
        processors: &Processors,
        modules: &[UsedModule],
    ) -> Result<(), Halt> {
        let state = self.lock().await.expect("the task has restored it");
        let source = &mut task.sources[0];
        source.position.stream_time = state.operator.stream_time();
        let mut note = Note { counts: source.total_counts(), modules: modules.to_vec(), ..self.first_note() };
        note.set_position(source.position);
        let written = self.append_changes(task, processors, state, &note).await?;
        task.prepare_commit(processors, None).await?;

        // Queries wait from here on, so that none is older than a row that can be read. After an error, the transaction may be
        // committed or not. Then neither the old nor the new values are right: the windows are dropped, and restored from the log.
        let mut locked = self.state.lock().await;
        let mut state = locked.take().expect("the task has restored it");
        task.session.commit(processors).await?;
        let state = run_blocking(move || {
            written.apply(&mut state);
            WindowState { note, is_migrating: false, ..state }
        });
        let state = locked.insert(state.await);
        task.sources[0].report_commit(processors, |report| self.report(state, report));
        let swept = state.swept.take();
        drop(locked);
        if let Some(before) = swept {
            delete_before(processors, self.log(), before).await;
        }
        Ok(())
    }

    /// Writes a step of a migration, so that its groups can be evicted. The next [`commit`](Self::commit) ends the transaction.
    pub(super) async fn write_migration_step(&self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        let mut state = self.lock().await.expect("the task has restored it");
        state.is_migrating = true;
        let note = state.note.clone();
        let written = self.append_changes(task, processors, state, &note).await?;
        let mut state = self.lock().await.expect("the task has restored it");
        let state = run_blocking(move || {
            written.apply(&mut state);
            state
        });
        self.count_memory(&*state.await);
        Ok(())
    }

    async fn append_changes(
        &self,
        task: &mut Task,
        processors: &Processors,
        state: StateGuard,
        note: &Note,
    ) -> Result<WrittenChanges, Halt> {
        let text = serde_json::to_vec(note).expect("plain data has a JSON form");
        let changes = run_blocking(move || state.operator.changes(&text)).await?;

        let (log, now) = (self.log(), processors.engine.now());
        if changes.begins_sweep {
            log.refresh().await?;
        }
        let log_end = log.high_watermark();
        let blocks = changes
            .blocks
            .iter()
            .map(|block| (now, Record { value: Some(block.clone()), ..Record::default() }))
            .collect();
        task.session.add_partitions(processors, &[self.log_partition()]).await?;
        task.session.append(&log, blocks).await?;
        Ok(WrittenChanges { changes, log_end })
    }

    fn log(&self) -> Arc<PartitionHandle> {
        self.shared.change_log.state().partition(self.index).expect("it has one for each task").clone()
    }

    /// The note before the first commit with this input. It begins where the metadata say, and not at the group's offset, which a
    /// task of an earlier generation could have written.
    fn first_note(&self) -> Note {
        let (layout, topic) = (&self.shared.layout, self.shared.input_id);
        let start = SourcePosition { topic, partition: self.index, next: Offset(0), leader_epoch: None };
        Note {
            generation: self.shared.generation,
            input_version: layout.input_version(),
            positions: [layout.position(topic, self.index).unwrap_or(start)],
            counts: Counts::default(),
            modules: Vec::new(),
        }
    }
}

/// The restore.
impl Store {
    /// Reads the windows from the change log, unless they are there and usable. The caller has fenced the task.
    pub(crate) async fn restore(
        self: &Arc<Self>,
        processors: &Processors,
        aggregation: &Aggregation,
    ) -> Result<(), Halt> {
        if self.is_usable().await {
            return Ok(());
        }
        self.drop_windows().await;
        let _permit = processors.restores.acquire().await.expect("it is never closed");
        let mut operator = Operator::new(aggregation.operator, can_merge(&processors.engine, aggregation).await?);
        operator.set_scratch(Box::new(ScratchFile::new(&processors.engine)));
        let waits_for_time = aggregation.waits_for_time();
        let empty = WindowState {
            operator,
            waits_for_time,
            note: self.first_note(),
            sweep_start: None,
            swept: None,
            is_migrating: false,
        };
        let mut state = self.read_log(&processors.engine, empty).await.inspect_err(|_| self.release_memory())?;
        let input_version = self.shared.layout.input_version();
        if state.note.input_version < input_version {
            let Note { counts, modules, .. } = state.note;
            let aggregator = modules.into_iter().rfind(|used| used.step.is_none());
            let modules = aggregator.map(|used| UsedModule { from: Offset(0), ..used }).into_iter().collect();
            state.note = Note { counts: Counts { steps_out: Vec::new(), ..counts }, modules, ..self.first_note() };
        }
        state.operator.set_input_version(input_version);
        let mut locked = self.state.lock().await;
        let mut report = self.progress.lock();
        report.counts = state.note.counts.clone();
        self.report(locked.insert(state), &mut report);
        Ok(())
    }

    /// The offsets of the log, from its leader.
    async fn stable_offsets(&self) -> Result<Range<Offset>, Halt> {
        let log = self.log();
        log.refresh().await?;
        log.check_available().map_err(|error| self.damaged(error))?;
        let offsets = log.log_start()..log.high_watermark();
        if log.last_stable_offset() < offsets.end {
            return Err(Halt::Restart(format!("{} has an open transaction", self.shared.change_log.name())));
        }
        Ok(offsets)
    }

    async fn read_log(self: &Arc<Self>, engine: &EngineHandle, mut state: WindowState) -> Result<WindowState, Halt> {
        let (log, topic) = (self.log(), &self.shared.change_log);
        let Range { start: mut next, end } = self.stable_offsets().await?;
        let mut commits = CommitReader::default();
        while next < end {
            let fetched =
                engine.read(topic, &log, next, limits::MODULE_CALL_RECORDS_MAX, limits::READ_BYTES_DEFAULT).await?;
            // Another node has taken the task, or an unclean election has cut the log.
            if fetched.next_offset > end || fetched.next_offset == next {
                return Err(Halt::Restart(format!("{} has changed during the restore", topic.name())));
            }
            next = fetched.next_offset;
            let this = self.clone();
            let applied =
                run_blocking(move || this.apply(&fetched, &mut commits, &mut state).map(|()| (commits, state)));
            (commits, state) = applied.await?;
        }
        state.operator.finish_restore(commits).map_err(|error| self.damaged(error))?;
        Ok(state)
    }

    /// Applies the commits that the blocks of a read complete.
    fn apply(&self, fetched: &Fetched, commits: &mut CommitReader, state: &mut WindowState) -> Result<(), Halt> {
        // The numbers of the blocks do not show that the last commits are missing.
        if let Some(gap) = fetched.gaps.first() {
            return Err(self.damaged(format!("offsets {} to {} are damaged: reset the processor", gap.from, gap.to)));
        }
        let layout = &self.shared.layout;
        for record in fetched.records() {
            let block = record.map_err(|error| self.damaged(error))?.record.value.unwrap_or_default();
            let Some(commit) = commits.push(block).map_err(|error| self.damaged(error))? else { continue };
            let note: Note = serde_json::from_slice(&commit.note).map_err(|error| self.damaged(error))?;
            if note.input_version > layout.input_version() {
                return Err(Halt::Restart("the metadata of this node are older than the last commit".to_owned()));
            }
            // The regroup task reads these records again, so a task that still read the source must not count them.
            let is_beyond = note.input_version < layout.input_version()
                && layout.position(note.positions[0].topic, self.index).is_some_and(|end| note.is_after(end));
            if !is_beyond {
                state.operator.restore(&commit).map_err(|error| match error {
                    RestoreError::Scratch(error) => error.into(),
                    error => self.damaged(error),
                })?;
                state.note = note;
                self.evict(state)?;
            }
        }
        Ok(())
    }

    fn damaged(&self, error: impl std::fmt::Display) -> Halt {
        Halt::failed(format!("the state of task {} cannot be restored: {error}", self.index))
    }
}

/// Whether the aggregator can merge. It is asked only if the answer matters: for final rows of windows that overlap.
async fn can_merge(engine: &EngineHandle, aggregation: &Aggregation) -> Result<bool, Halt> {
    let overlap =
        matches!(aggregation.options.windows, Windows::Hopping { size_ms, advance_ms } if advance_ms < size_ms);
    if !overlap || aggregation.options.emit != Emit::Final {
        return Ok(true);
    }
    let (aggregator, moment) = (aggregation.load(engine, None).await.map_err(Halt::Backoff)?, engine.moment(None));
    let merges = aggregator.run(ModuleWork::Process, move |aggregator| supports_merge(aggregator, moment));
    match merges.await.map_err(Halt::Backoff)?.map_err(ProcessError::from) {
        Err(ProcessError::Unavailable(error)) => Err(Halt::Backoff(error.to_string())),
        merges => Ok(merges.unwrap_or(false)),
    }
}
