//! When the state of a task or a standby leaves memory, and when its file gets a checkpoint. Not here: how much memory
//! each may keep (`memory`), and what a checkpoint writes (`levada_streams`).
//!
//! A checkpoint takes seconds. So it never runs beside uncommitted changes, whose transaction would keep readers of the
//! sink waiting.

use std::sync::Arc;
use std::time::Duration;

use levada_engine::EngineHandle;
use levada_streams::FileError;
use levada_threads::run_blocking;
use tokio::time::Instant;

use super::stores::{OperatorState, SavedState, Store};
use crate::task_error::Halt;

/// The time between two checkpoints that only remove garbage.
pub(crate) const GARBAGE_INTERVAL: Duration = Duration::from_secs(1);
/// The time between two checkpoints that remove garbage and must write changes too.
const GARBAGE_INTERVAL_WITH_CHANGES: Duration = Duration::from_secs(60);
/// A checkpoint may copy a page of the file for each key. This is the largest ratio of a page to a key's memory.
const PAGE_TO_KEY_RATIO: u64 = 16;

/// Whether the owner of the state has other work.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Load {
    Busy,
    Idle,
}

/// What is left to do after [`Store::tidy`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rest {
    Nothing,
    /// A checkpoint is due after the next commit.
    Commit,
}

impl Store {
    /// Frees the memory that it must give up, and writes a checkpoint if one is due.
    ///
    /// # Errors
    /// [`Halt::Restart`] if the file has failed before, so that the state must be restored. [`Halt::Backoff`] for a new
    /// failure, and if the disk has no room.
    pub(crate) async fn tidy(self: &Arc<Self>, engine: &EngineHandle, load: Load) -> Result<Rest, Halt> {
        let Some(mut state) = self.lock_any().await else { return Ok(Rest::Nothing) };
        if let Some(error) = state.operator.file_failure() {
            return Err(error.clone().into());
        }
        if self.memory.excess_bytes() == 0 && !self.is_file_behind(&state) && !state.has_old_garbage(load) {
            return Ok(Rest::Nothing);
        }
        let this = self.clone();
        let engine = engine.clone();
        run_blocking(move || this.tidy_locked(&engine, &mut state, load)).await
    }

    /// Does the work of [`tidy`](Self::tidy) while the caller holds the lock. Blocks.
    pub(crate) fn tidy_locked(
        &self,
        engine: &EngineHandle,
        state: &mut OperatorState,
        load: Load,
    ) -> Result<Rest, Halt> {
        self.evict(state);
        let unsaved_bytes = state.operator.unsaved_bytes() as u64;
        let is_due = self.memory.needs_checkpoint(unsaved_bytes, state.unsaved_log_bytes) || self.is_file_behind(state);
        if !is_due && !state.has_old_garbage(load) {
            return Ok(Rest::Nothing);
        }
        if state.operator.uncommitted_bytes() > 0 {
            return Ok(Rest::Commit);
        }
        let file_bytes = state.saved.as_ref().map_or(0, |saved| saved.file.disk_bytes());
        let copied_bytes = file_bytes.min(PAGE_TO_KEY_RATIO * unsaved_bytes);
        match self.shared.node.files.check_room(engine, unsaved_bytes + copied_bytes) {
            Ok(()) => self.write_checkpoint(state).map_err(|error| self.wait_for_disk(&error))?,
            Err(error) if is_due => return Err(self.wait_for_disk(&error)),
            Err(_) => return Ok(Rest::Nothing),
        }
        self.evict(state);
        Ok(Rest::Nothing)
    }

    fn evict(&self, state: &mut OperatorState) {
        self.count_memory(state);
        if let bytes @ 1.. = self.memory.excess_bytes() {
            state.operator.evict(usize::try_from(bytes).unwrap_or(usize::MAX));
        }
        self.report_size(state, &mut self.progress.lock());
    }

    /// Whether a start from the file would read much of the change log, or could not use the file.
    fn is_file_behind(&self, state: &OperatorState) -> bool {
        let (Some(saved), Some(point)) = (&state.saved, &state.point) else { return false };
        if state.is_migrating || saved.offset == Some(point.offset) {
            return false;
        }
        let first_kept = state.swept.unwrap_or_else(|| self.log().log_start());
        saved.offset < Some(first_kept) || state.unsaved_log_bytes > self.memory.unsaved_log_bytes_max()
    }

    fn write_checkpoint(&self, state: &mut OperatorState) -> Result<(), FileError> {
        let saved = match &mut state.saved {
            Some(saved) => saved,
            None => {
                let file = self.shared.node.files.create(self.log_key(), self.memory.file_cache_bytes())?;
                state.operator.set_file(file.clone());
                state.saved.insert(SavedState { file, offset: None, written_at: Instant::now() })
            }
        };
        // The transaction of a migration can still abort.
        let point = if state.is_migrating { None } else { state.point.as_ref() };
        state.operator.checkpoint(&serde_json::to_vec(&point).expect("plain data has a JSON form"))?;
        saved.offset = point.map(|point| point.offset);
        saved.written_at = Instant::now();
        state.unsaved_log_bytes = 0;
        self.progress.lock().state_entries = state.operator.part_count() as u64;
        let topic = self.shared.change_log.name();
        let partition = self.index;
        let file_bytes = saved.file.disk_bytes();
        tracing::debug!(%topic, %partition, file_bytes, "a state file has a new checkpoint");
        Ok(())
    }
}

impl OperatorState {
    /// Whether a checkpoint should free the disk of expired parts, although nothing else needs one.
    fn has_old_garbage(&self, load: Load) -> bool {
        let interval = if self.unsaved_log_bytes == 0 { GARBAGE_INTERVAL } else { GARBAGE_INTERVAL_WITH_CHANGES };
        load == Load::Idle
            && self.saved.as_ref().is_some_and(|saved| saved.written_at.elapsed() >= interval)
            && self.operator.file_has_garbage()
    }
}
