//! The state of a processor's operator tasks. It outlives the tasks: a pause, a failure or a new document stops only
//! the reading, and queries continue. Not here: its durable copy (`tasks::operator`), and when it moves to its file
//! (`checkpoints`).

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use levada_engine::{EngineHandle, PartitionHandle, Topic};
use levada_extension::{ModuleWork, Moment};
use levada_metadata::{StateImage, StateLayout};
use levada_model::{Backoff, Offset, PartitionIndex, ProcessorName, TopicId, TopicName};
use levada_partition::PartitionKey;
use levada_state_file::PagedFile;
use levada_streams::{Calls, FileError, Operator, OperatorOptions};
use levada_threads::run_blocking;
use tokio::sync::{Mutex, Notify, OwnedMappedMutexGuard, OwnedMutexGuard};
use tokio::time::{Instant, timeout};

use super::commit_note::{CommitPoint, Note};
use super::files::StateFiles;
use super::memory::{MemoryShare, MemoryUse};
use super::positions::Position;
use super::progress::{Progress, Report};
use crate::definition::Role;
use crate::error::ProcessorError;
use crate::operator::OperatorPlan;
use crate::operator::aggregator::LoadedAggregator;
use crate::task_error::Halt;

/// How long a query waits for a task that is in an iteration, a commit or a checkpoint.
const LOCK_WAIT_MAX: Duration = Duration::from_secs(20);
/// The waits after failures of a file. Each new attempt reads the change log again.
const FILE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(10));
/// The time without a failure after which the backoff is reset.
const FILE_RECOVERY_TIME: Duration = Duration::from_secs(60);
/// Why a query has no answer now.
pub(crate) const RESTORING: &str = "the state of the processor is being restored";

/// The state of all operator tasks of a processor, for one layout.
pub(crate) struct Stores {
    pub(crate) shared: Arc<SharedState>,
    /// The store of each task. Only the tasks and standbys of this node have a state.
    pub(crate) all: Vec<Arc<Store>>,
}

/// What the stores of a processor have in common.
pub(crate) struct SharedState {
    pub(crate) generation: u64,
    pub(crate) layout: StateLayout,
    /// The topic that the operator tasks read.
    pub(crate) input: TopicName,
    pub(crate) input_id: TopicId,
    pub(crate) change_log: Arc<Topic>,
    /// The options of any document of this layout. They differ only in what the stored state does not depend on.
    pub(crate) options: OperatorOptions,
    pub(crate) node: NodeParts,
}

/// What the stores of a processor use of their node.
pub(crate) struct NodeParts {
    pub(crate) memory: Arc<MemoryShare>,
    pub(crate) files: Arc<StateFiles>,
    /// Wakes the runner, which restores the state of a processor without running tasks.
    pub(crate) woken: Arc<Notify>,
}

/// The state of one operator task.
pub(crate) struct Store {
    /// The store's partition of the input and of the change log.
    pub(crate) index: PartitionIndex,
    pub(crate) progress: Arc<Progress>,
    /// The state, or `None` before the restore. Its file is opened, written and removed only under this lock.
    state: Arc<Mutex<Option<OperatorState>>>,
    /// The changelog offset that a standby reads next.
    pub(crate) standby_at: parking_lot::Mutex<Option<Offset>>,
    has_waited_for_disk: AtomicBool,
    last_failure: parking_lot::Mutex<Option<FileFailure>>,
    /// This field follows the state, so that the state is dropped first.
    pub(crate) memory: MemoryUse,
    pub(crate) shared: Arc<SharedState>,
}

/// The state of a task.
pub(crate) struct OperatorState {
    pub(crate) operator: Operator,
    /// Whether the state has all commits of the changelog. Only then do the task and queries use it.
    pub(crate) is_current: bool,
    /// Whether the operator has rows that appear only when stream time advances.
    pub(crate) waits_for_time: bool,
    /// The note of the last commit, for the present input.
    pub(crate) note: Note,
    /// The point of the last commit; none before the first one.
    pub(crate) point: Option<CommitPoint>,
    pub(crate) saved: Option<SavedState>,
    /// The size of the commits that no file has.
    pub(crate) unsaved_log_bytes: u64,
    /// What it has read of the change log for the next start of its task.
    pub(crate) restored_bytes: u64,
    /// The end of the change log when the running sweep began.
    pub(crate) sweep_start: Option<Offset>,
    /// The `sweep_start` of a sweep that has ended, kept until the log before it is deleted.
    pub(crate) swept: Option<Offset>,
    /// Whether the operator has steps of a migration whose transaction is not committed. Only a restore reverts them.
    pub(crate) is_migrating: bool,
}

/// The file of a task, and its last checkpoint.
pub(crate) struct SavedState {
    pub(super) file: Arc<PagedFile>,
    /// The offset of its point. None before the first checkpoint, and after one inside a migration.
    pub(super) offset: Option<Offset>,
    pub(super) written_at: Instant,
}

struct FileFailure {
    error: FileError,
    /// The number of failures in a row.
    count: u32,
    at: Instant,
}

/// The state of a task, locked.
pub(crate) type StateGuard = OwnedMappedMutexGuard<Option<OperatorState>, OperatorState>;

impl Stores {
    /// Stores that are not restored yet.
    pub(crate) fn new(
        name: &ProcessorName,
        state: &StateImage,
        change_log: Arc<Topic>,
        options: OperatorOptions,
        node: NodeParts,
    ) -> Self {
        let layout = state.layout.clone();
        let input =
            layout.groups.map_or_else(|| state.spec.sources[0].topic.clone(), |_| StateLayout::groups_name(name));
        let input_id = layout.input();
        let generation = state.generation;
        let shared = Arc::new(SharedState { generation, layout, input, input_id, change_log, options, node });
        let all = (0..state.layout.task_count).map(|index| Store {
            shared: shared.clone(),
            index: PartitionIndex(index),
            progress: Arc::default(),
            state: Arc::default(),
            standby_at: parking_lot::Mutex::default(),
            has_waited_for_disk: AtomicBool::new(false),
            last_failure: parking_lot::Mutex::default(),
            memory: MemoryUse::new(shared.node.memory.clone()),
        });
        Self { all: all.map(Arc::new).collect(), shared }
    }

    /// Whether it is of the generation with this change log.
    pub(crate) fn is_of(&self, change_log: Option<TopicId>) -> bool {
        change_log == Some(self.shared.layout.change_log)
    }
}

/// The use of the state.
impl Store {
    /// Runs a job between two iterations of the task, with the aggregator that made the committed values.
    ///
    /// # Errors
    /// [`ProcessorError::Busy`].
    pub(crate) async fn read<R: Send + 'static>(
        &self,
        engine: &EngineHandle,
        operator_plan: &OperatorPlan,
        job: impl FnOnce(&OperatorState, Calls<'_>) -> R + Send + 'static,
    ) -> Result<R, ProcessorError> {
        let state = timeout(LOCK_WAIT_MAX, self.lock()).await;
        let state = state.map_err(|_| ProcessorError::busy("a task of the processor is busy"))?;
        let state = state.ok_or_else(|| ProcessorError::busy(RESTORING))?;
        if state.is_migrating {
            return Err(ProcessorError::busy("the state of the processor is being migrated"));
        }
        let aggregator = operator_plan.load(engine, state.note.aggregator()).await.map_err(ProcessorError::busy)?;
        let shared = self.shared.clone();
        let result = self.run(state, &aggregator, engine.moment(None), move |state, calls| {
            let result = job(state, calls);
            if state.operator.file_failure().is_some() {
                shared.node.woken.notify_one();
            }
            result
        });
        result.await.map_err(ProcessorError::busy)
    }

    /// The state; none if it must be restored.
    pub(crate) async fn lock(&self) -> Option<StateGuard> {
        self.lock_any().await.filter(|state| state.is_current)
    }

    /// The state, also if it lacks commits.
    pub(crate) async fn lock_any(&self) -> Option<StateGuard> {
        OwnedMutexGuard::try_map(self.state.clone().lock_owned().await, Option::as_mut).ok()
    }

    /// Runs a job on the state. It is always work of the processor, since the task waits for the lock meanwhile.
    pub(crate) async fn run<R: Send + 'static>(
        &self,
        mut state: StateGuard,
        aggregator: &LoadedAggregator,
        moment: Moment,
        job: impl FnOnce(&mut OperatorState, Calls<'_>) -> R + Send + 'static,
    ) -> Result<R, String> {
        let topic = self.shared.input.clone();
        let partition = self.index;
        let result = aggregator.run(ModuleWork::Process, move |aggregator| {
            job(&mut state, Calls { aggregator, moment, topic: &topic, partition })
        });
        result.await
    }

    /// Runs a job that blocks, and that may create or drop the state. It keeps the lock also if its caller is stopped.
    pub(crate) async fn change<R: Send + 'static>(
        self: &Arc<Self>,
        job: impl FnOnce(&Self, &mut Option<OperatorState>) -> R + Send + 'static,
    ) -> R {
        let this = self.clone();
        let mut slot = self.state.clone().lock_owned().await;
        run_blocking(move || job(&this, &mut slot)).await
    }

    /// Whether it has a state that needs no restore.
    pub(crate) async fn is_usable(&self) -> bool {
        self.lock().await.is_some_and(|state| state.can_continue())
    }

    /// The store's partition of the change log.
    pub(crate) fn log(&self) -> Arc<PartitionHandle> {
        self.shared.change_log.state().partition(self.index).expect("it has one for each task").clone()
    }

    pub(super) fn log_key(&self) -> PartitionKey {
        (self.shared.layout.change_log, self.index)
    }
}

/// The beginning and the end of the state.
impl Store {
    /// The state at the checkpoint of the file; an empty one without a sound file. Blocks.
    pub(crate) fn load(&self, first_note: &Note) -> Result<OperatorState, Halt> {
        if let Some(last) = &*self.last_failure.lock()
            && last.at.elapsed() < FILE_BACKOFF.wait_after(last.count)
        {
            return Err(self.wait_for_disk(&last.error));
        }
        let mut state = OperatorState::empty(self.shared.options, first_note.clone());
        self.count_memory(&state);
        let Err(error) = self.start_from_file(&mut state) else { return Ok(state) };
        drop(state);
        self.note_failure(&error);
        match error {
            FileError::Full => Err(self.wait_for_disk(&error)),
            FileError::Failed(_) => Ok(OperatorState::empty(self.shared.options, first_note.clone())),
        }
    }

    /// Notes that another node may commit from now on. The state stays, so that a restore or a standby can continue it.
    pub(crate) async fn leave_task(&self) {
        if let Some(mut state) = self.lock_any().await {
            state.is_current = false;
        }
        *self.progress.lock() = Report::default();
    }

    /// Drops the state, and keeps its file unless that has failed. No task may use the state.
    pub(crate) async fn drop_windows(self: &Arc<Self>) {
        if self.lock_any().await.is_some() {
            self.change(Self::clear).await;
        }
    }

    /// Drops the state and its file. No task may use the state.
    pub(crate) async fn drop_with_file(self: &Arc<Self>) {
        let dropped = self.change(|this, slot| {
            this.clear(slot);
            this.remove_file();
        });
        dropped.await;
    }

    /// Does the work of [`drop_windows`](Self::drop_windows) while the caller holds the lock. Blocks.
    pub(crate) fn clear(&self, slot: &mut Option<OperatorState>) {
        let failure = slot.take().and_then(|state| state.operator.file_failure().cloned());
        self.memory.count(None);
        if let Some(error) = failure {
            self.note_failure(&error);
        }
    }

    /// Removes the file of a state that was dropped because it cannot be trusted. Blocks.
    pub(crate) fn discard_file(&self, reason: impl Display) {
        let topic = self.shared.change_log.name();
        let partition = self.index;
        tracing::warn!(%topic, %partition, %reason, "a copy of a task's state is dropped, and the changelog is read again");
        self.remove_file();
    }

    /// The state must be dropped, and still locked. Blocks.
    pub(crate) fn remove_file(&self) {
        self.shared.node.files.remove(self.log_key());
    }

    /// Why the work on the state waits after an error of its file.
    pub(crate) fn wait_for_disk(&self, error: &FileError) -> Halt {
        self.has_waited_for_disk.store(true, Ordering::Relaxed);
        Halt::Backoff(Halt::describe_file_error(error))
    }

    /// Whether its file or the disk has stopped any work since the last call.
    pub(crate) fn take_disk_wait(&self) -> bool {
        self.has_waited_for_disk.swap(false, Ordering::Relaxed)
    }

    fn start_from_file(&self, state: &mut OperatorState) -> Result<(), FileError> {
        let Some(file) = self.shared.node.files.open(self.log_key(), self.memory.file_cache_bytes())? else {
            return Ok(());
        };
        let point = serde_json::from_slice::<CommitPoint>(&state.operator.start_from(file.clone())?);
        let point = point.map_err(|_| FileError::Failed("a migration was interrupted".to_owned()))?;
        state.saved = Some(SavedState { file, offset: Some(point.offset), written_at: Instant::now() });
        state.point = Some(point);
        Ok(())
    }

    /// A full disk leaves the file sound. Blocks.
    fn note_failure(&self, error: &FileError) {
        if *error != FileError::Full {
            self.discard_file(error);
        }
        let mut last = self.last_failure.lock();
        let recent = last.take().filter(|last| last.at.elapsed() < FILE_RECOVERY_TIME);
        let count = recent.map_or(1, |last| last.count.saturating_add(1));
        *last = Some(FileFailure { error: error.clone(), count, at: Instant::now() });
    }
}

impl Store {
    /// Counts the memory of the state against the limit, and returns it.
    pub(crate) fn count_memory(&self, state: &OperatorState) -> u64 {
        let of_file = state.saved.as_ref().map_or(0, |saved| saved.file.memory_bytes());
        let bytes = (state.operator.memory_bytes() + of_file) as u64;
        let role = if self.standby_at.lock().is_some() { Role::Standby } else { Role::Task };
        self.memory.count(Some((role, bytes)));
        bytes
    }

    /// Reports a state that has no uncommitted changes.
    pub(crate) fn report(&self, state: &OperatorState, report: &mut Report) {
        report.position = Some(state.position());
        report.has_backlog = state.operator.has_backlog() || state.operator.holds_time();
        report.owes_rows = state.operator.has_backlog() || (state.waits_for_time && report.has_backlog);
        report.pending_from = state.operator.pending_from();
        report.state_entries = state.operator.part_count() as u64;
        report.state_module = state.note.aggregator();
        self.report_size(state, report);
    }

    pub(super) fn report_size(&self, state: &OperatorState, report: &mut Report) {
        report.evicted_bytes = state.operator.evicted_bytes() as u64;
        report.file_bytes = state.saved.as_ref().map_or(0, |saved| saved.file.disk_bytes());
        report.state_bytes = self.count_memory(state);
    }

    /// Estimates the changelog bytes that a standby has not read, from the mean size of an offset.
    pub(crate) fn standby_lag_bytes(&self) -> Option<u64> {
        let next = (*self.standby_at.lock())?;
        let log = self.log();
        let unread = log.last_stable_offset().0.saturating_sub(next.max(log.log_start()).0);
        let offsets = log.high_watermark().0.saturating_sub(log.log_start().0);
        Some(unread * log.size_bytes().div_ceil(offsets.max(1)))
    }
}

impl OperatorState {
    /// Whether its aggregator can merge is not known yet: the first commit that it gets says how windows are stored.
    pub(crate) fn empty(options: OperatorOptions, note: Note) -> Self {
        Self {
            operator: Operator::new(options, true),
            is_current: false,
            waits_for_time: false,
            note,
            point: None,
            saved: None,
            unsaved_log_bytes: 0,
            restored_bytes: 0,
            sweep_start: None,
            swept: None,
            is_migrating: false,
        }
    }

    /// Whether a rollback returns it to its point.
    pub(crate) fn can_continue(&self) -> bool {
        !self.is_migrating && self.operator.file_failure().is_none()
    }

    /// Takes the offset before which the change log can be deleted. A file must first have a checkpoint after that
    /// offset.
    pub(crate) fn take_swept(&mut self) -> Option<Offset> {
        self.swept.take_if(|before| self.saved.as_ref().is_none_or(|saved| saved.offset >= Some(*before)))
    }

    /// The committed position, if there are no uncommitted changes.
    pub(crate) fn position(&self) -> Position {
        Position { stream_time: self.operator.stream_time(), ..self.note.input().into() }
    }
}
