//! Writes the change log of an operator task, which is the only durable copy of its state. Not here: how it is read
//! (`restore`), what a block contains, and when a sweep begins (`levada_streams`).
//!
//! The change log always uses the transaction. Otherwise the blocks of a killed task would count with the next commit.

use levada_extension::TopicPartition;
use levada_metadata::SourcePosition;
use levada_model::{LeaderEpoch, Offset, Record};
use levada_streams::Changes;
use levada_threads::run_blocking;

use crate::registry::processors::Processors;
use crate::state::commit_note::{CommitPoint, Note, UsedModule};
use crate::state::stores::{OperatorState, StateGuard, Store};
use crate::steps::counts::Counts;
use crate::task_error::Halt;
use crate::tasks::task::Task;
use crate::tasks::task::stage_rows::delete_before;

/// Changes in the open transaction.
struct WrittenChanges {
    changes: Changes,
    /// The end of the log before them.
    log_end: Offset,
    /// The log's epoch before them.
    log_epoch: LeaderEpoch,
}

impl WrittenChanges {
    /// Makes them the committed values of the operator. Blocks.
    fn apply(self, state: &mut OperatorState) {
        state.sweep_start = self.changes.begins_sweep.then_some(self.log_end).or(state.sweep_start);
        state.swept = state.sweep_start.take_if(|_| self.changes.ends_sweep).or(state.swept);
        state.unsaved_log_bytes += self.changes.blocks.iter().map(|block| block.len() as u64).sum::<u64>();
        state.operator.commit(&self.changes);
    }
}

impl Store {
    /// The store's partition of the change log, for a transaction.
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
        let offset = task.session.last_internal.expect("the blocks were appended last");

        // Queries wait from here on, so that none is older than a row that can be read. After an error, the transaction
        // may be committed or not. Only the log knows, so the windows then need a restore, which continues at their
        // last commit.
        let mut state = self.lock().await.expect("the task has restored it");
        state.is_current = false;
        task.session.commit(processors).await?;
        let log = self.log();
        let state = run_blocking(move || {
            let block = written.changes.blocks.last().expect("each commit has a note");
            state.point = Some(CommitPoint::of_block(&log, offset, written.log_epoch, block, note.clone()));
            written.apply(&mut state);
            state.note = note;
            state.is_migrating = false;
            state.is_current = true;
            state
        });
        let state = state.await;
        task.sources[0].report_commit(processors, |report| self.report(&state, report));
        self.delete_swept(processors, state).await;
        Ok(())
    }

    /// Deletes the blocks that a sweep has replaced, unless the state file still needs them.
    pub(super) async fn delete_swept(&self, processors: &Processors, mut state: StateGuard) {
        let swept = state.take_swept();
        drop(state);
        if let Some(before) = swept {
            delete_before(processors, self.log(), before).await;
        }
    }

    /// Writes a step of a migration, so that its groups can leave memory. The next [`commit`](Self::commit) ends the
    /// transaction.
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

        let log = self.log();
        let now = processors.engine.now();
        if changes.begins_sweep {
            log.refresh().await?;
        }
        let log_end = log.high_watermark();
        let log_epoch = log.leader_epoch();
        let blocks = changes
            .blocks
            .iter()
            .map(|block| (now, Record { value: Some(block.clone()), ..Record::default() }))
            .collect();
        task.session.add_partitions(processors, &[self.log_partition()]).await?;
        task.session.append(task.plan.user.who(), &log, blocks).await?;
        Ok(WrittenChanges { changes, log_end, log_epoch })
    }

    /// The note before the first commit with this input. It begins where the metadata say, and not at the group's
    /// offset, which a task of an earlier generation could have written.
    pub(super) fn first_note(&self) -> Note {
        let layout = &self.shared.layout;
        let topic = self.shared.input_id;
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
