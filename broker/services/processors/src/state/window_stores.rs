//! The state of a processor's window tasks. It outlives the tasks: a pause, a failure or a new document stops only the
//! reading, and queries continue. Not here: its durable copy (`change_log`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use levada_engine::{EngineHandle, Topic};
use levada_extension::{ModuleWork, Moment};
use levada_metadata::{StateImage, StateLayout};
use levada_model::{Offset, PartitionIndex, ProcessorName, TopicId, TopicName};
use levada_streams::{Calls, Operator, ScratchError};
use levada_threads::run_blocking;
use tokio::sync::{Mutex, OwnedMappedMutexGuard, OwnedMutexGuard};
use tokio::time::timeout;

use super::commit_note::Note;
use super::memory::MemoryShare;
use super::positions::Position;
use super::progress::{Progress, Report};
use crate::aggregation::Aggregation;
use crate::aggregation::aggregator::LoadedAggregator;
use crate::error::ProcessorError;

/// How long a query waits for a task that is in a turn or a commit.
const LOCK_WAIT_MAX: Duration = Duration::from_secs(20);
/// Why a query has no answer now.
pub(crate) const RESTORING: &str = "the state of the processor is being restored";

/// The state of all window tasks of a processor, for one layout.
pub(crate) struct Stores {
    pub(crate) shared: Arc<SharedState>,
    /// By task. Only those of this node have windows.
    pub(crate) all: Vec<Arc<Store>>,
}

/// What the stores of a processor have in common.
pub(crate) struct SharedState {
    pub(crate) generation: u64,
    pub(crate) layout: StateLayout,
    /// The topic that the window tasks read.
    pub(crate) input: TopicName,
    pub(crate) input_id: TopicId,
    pub(crate) change_log: Arc<Topic>,
    pub(crate) memory: MemoryShare,
}

/// The state of one window task.
pub(crate) struct Store {
    /// Its partition of the input and of the change log.
    pub(crate) index: PartitionIndex,
    pub(crate) progress: Arc<Progress>,
    /// None before the restore, and after a commit whose outcome is not known.
    pub(crate) state: Arc<Mutex<Option<WindowState>>>,
    memory_bytes: AtomicU64,
    /// The last field, so that the windows are dropped before their share of the memory.
    pub(crate) shared: Arc<SharedState>,
}

/// The windows of a task.
pub(crate) struct WindowState {
    pub(crate) operator: Operator,
    /// Whether it has rows that only the advance of stream time gives.
    pub(crate) waits_for_time: bool,
    /// Of the last commit.
    pub(crate) note: Note,
    /// The end of the change log when the running sweep began.
    pub(crate) sweep_start: Option<Offset>,
    /// The same for a sweep that has ended, until the log before it is deleted.
    pub(crate) swept: Option<Offset>,
    /// Whether the operator has steps of a migration whose transaction is not committed. Only a restore reverts them.
    pub(crate) is_migrating: bool,
}

/// The windows of a task, locked.
pub(crate) type StateGuard = OwnedMappedMutexGuard<Option<WindowState>, WindowState>;

impl Stores {
    /// Stores that are not restored yet.
    pub(crate) fn new(name: &ProcessorName, state: &StateImage, change_log: Arc<Topic>, memory: MemoryShare) -> Self {
        let layout = state.layout.clone();
        let input =
            layout.groups.map_or_else(|| state.spec.sources[0].topic.clone(), |_| StateLayout::groups_name(name));
        let input_id = layout.input();
        let generation = state.generation;
        let shared = Arc::new(SharedState { generation, layout, input, input_id, change_log, memory });
        let all = (0..state.layout.task_count).map(|index| Store {
            shared: shared.clone(),
            index: PartitionIndex(index),
            progress: Arc::default(),
            state: Arc::default(),
            memory_bytes: AtomicU64::new(0),
        });
        Self { all: all.map(Arc::new).collect(), shared }
    }

    /// Whether it is of the generation with this change log.
    pub(crate) fn is_of(&self, change_log: Option<TopicId>) -> bool {
        change_log == Some(self.shared.layout.change_log)
    }

    /// Evicts groups if the processor uses too much memory. The largest task is first, even an idle one. The caller has no lock.
    pub(crate) async fn evict(&self) {
        if self.shared.memory.excess_bytes() == 0 {
            return;
        }
        let mut stores = self.all.clone();
        stores.sort_by_cached_key(|store| store.memory_bytes.load(Ordering::Relaxed));
        while let Some(store) = stores.pop().filter(|_| self.shared.memory.excess_bytes() > 0) {
            if let Some(mut state) = store.lock().await.filter(|state| state.operator.scratch_failure().is_none()) {
                // The task of this store finds a failure in its next turn.
                drop(run_blocking(move || store.evict(&mut state)).await);
            }
        }
    }
}

impl Store {
    /// Runs a job between two turns of the task, with the aggregator that made the committed values.
    ///
    /// # Errors
    /// [`ProcessorError::Busy`].
    pub(crate) async fn read<R: Send + 'static>(
        &self,
        engine: &EngineHandle,
        aggregation: &Aggregation,
        job: impl FnOnce(&WindowState, Calls<'_>) -> R + Send + 'static,
    ) -> Result<R, ProcessorError> {
        let state = timeout(LOCK_WAIT_MAX, self.lock()).await;
        let state = state.map_err(|_| ProcessorError::busy("a task of the processor is busy"))?;
        let state = state.ok_or_else(|| ProcessorError::busy(RESTORING))?;
        if state.is_migrating {
            return Err(ProcessorError::busy("the state of the processor is being migrated"));
        }
        let aggregator = aggregation.load(engine, state.note.aggregator()).await.map_err(ProcessorError::busy)?;
        let result = self.run(state, &aggregator, engine.moment(None), |state, calls| job(state, calls));
        result.await.map_err(ProcessorError::busy)
    }

    /// The windows; none if they must be restored.
    pub(crate) async fn lock(&self) -> Option<StateGuard> {
        OwnedMutexGuard::try_map(self.state.clone().lock_owned().await, Option::as_mut).ok()
    }

    /// Runs a job on the windows. It is always work of the processor, since the task waits for the lock meanwhile.
    pub(crate) async fn run<R: Send + 'static>(
        &self,
        mut state: StateGuard,
        aggregator: &LoadedAggregator,
        moment: Moment,
        job: impl FnOnce(&mut WindowState, Calls<'_>) -> R + Send + 'static,
    ) -> Result<R, String> {
        let (topic, partition) = (self.shared.input.clone(), self.index);
        let result = aggregator.run(ModuleWork::Process, move |aggregator| {
            job(&mut state, Calls { aggregator, moment, topic: &topic, partition })
        });
        result.await
    }

    /// Counts the memory of the windows against the limit, and returns it.
    pub(crate) fn count_memory(&self, state: &WindowState) -> u64 {
        let bytes = state.operator.memory_bytes() as u64;
        self.shared.memory.replace(self.memory_bytes.swap(bytes, Ordering::Relaxed), bytes);
        bytes
    }

    /// Whether it has windows that need no restore.
    pub(crate) async fn is_usable(&self) -> bool {
        self.lock().await.is_some_and(|state| !state.is_migrating && state.operator.scratch_failure().is_none())
    }

    /// Drops the windows. No task may use them.
    pub(crate) async fn drop_windows(&self) {
        let windows = self.state.lock().await.take();
        if windows.is_some() {
            run_blocking(move || drop(windows)).await;
        }
        self.release_memory();
    }

    /// Notes that the windows were dropped.
    pub(crate) fn release_memory(&self) {
        self.shared.memory.replace(self.memory_bytes.swap(0, Ordering::Relaxed), 0);
    }

    /// Evicts groups of this task if the processor uses too much memory. Blocks.
    pub(crate) fn evict(&self, state: &mut WindowState) -> Result<(), ScratchError> {
        self.count_memory(state);
        let result = match self.shared.memory.excess_bytes() {
            0 => return Ok(()),
            bytes => state.operator.evict(usize::try_from(bytes).unwrap_or(usize::MAX)),
        };
        self.report_size(state, &mut self.progress.lock());
        result
    }

    /// Reports windows that have no uncommitted changes.
    pub(crate) fn report(&self, state: &WindowState, report: &mut Report) {
        report.position = Some(state.position());
        report.has_backlog = state.operator.has_backlog() || state.operator.holds_time();
        report.owes_rows = state.operator.has_backlog() || (state.waits_for_time && report.has_backlog);
        report.pending_from = state.operator.pending_from();
        report.state_entries = state.operator.part_count() as u64;
        self.report_size(state, report);
    }

    fn report_size(&self, state: &WindowState, report: &mut Report) {
        report.evicted_bytes = state.operator.evicted_bytes() as u64;
        report.state_bytes = self.count_memory(state);
    }
}

impl WindowState {
    /// Fails if the scratch file has failed. The task must then start again, with a restore.
    pub(crate) fn check_scratch(&self) -> Result<(), ScratchError> {
        self.operator.scratch_failure().cloned().map_or(Ok(()), Err)
    }

    /// The committed position, if there are no uncommitted changes.
    pub(crate) fn position(&self) -> Position {
        Position { stream_time: self.operator.stream_time(), ..self.note.input().into() }
    }
}
