//! The processors on this node: their runners, and what all their tasks share. Not here: how runners start
//! (`runner::follow`).

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use levada_access::AccessImage;
use levada_engine::EngineHandle;
use levada_model::{ProcessorName, limits};
use levada_threads::WatchedValue;
use parking_lot::Mutex;
use tokio::sync::{OwnedMutexGuard, Semaphore};
use tokio::task::JoinHandle;

use super::batch_permits::BatchPools;
use super::commit_clock::CommitClock;
use super::control::Control;
use super::holds::Holds;
use super::recent_findings::RecentFindings;
use crate::definition::Definition;
use crate::options::ProcessorOptions;
use crate::state::files::StateFiles;
use crate::state::memory::StateMemory;
use crate::stats::Counters;
use crate::steps::slices::query_scheduler;
use crate::types::ProcessorState;
use crate::views::NodeQueries;

/// The processors on this node. Each node has a runner for each processor, which runs the tasks of that node.
///
/// Their tasks hold only weak references to it while they wait, so that they do not keep an engine alive.
pub(crate) struct Processors {
    pub(crate) engine: EngineHandle,
    pub(crate) counters: Counters,
    pub(crate) processors_max: usize,
    /// The scheduler for the definitions that run in memory.
    pub(crate) query_scheduler: levada_threads::Scheduler,
    pub(crate) registry: Mutex<Registry>,
    /// Limits the batches that are processed at the same time.
    pub(crate) batch_pools: BatchPools,
    /// Limits the commits that run at the same time.
    pub(crate) commits: Semaphore,
    /// Limits the commits of a position alone. They are small, and concurrent ones should share their fsyncs.
    pub(crate) position_commits: Semaphore,
    pub(crate) commit_clock: Arc<CommitClock>,
    /// Limits the changelogs that are read at the same time to one for each core.
    pub(crate) restores: Semaphore,
    /// Limits the changelog reads of standbys. They have their own permits, so that no task waits for them.
    pub(crate) standby_reads: Semaphore,
    /// The size of a change log above which it gets standbys.
    pub(crate) standby_log_bytes: u64,
    pub(crate) memory: Arc<StateMemory>,
    pub(crate) files: Arc<StateFiles>,
    pub(crate) recent_findings: RecentFindings,
    pub(crate) holds: Arc<Holds>,
    /// The queries of materialized views, or `None` until the node has its queries.
    pub(crate) queries: WatchedValue<Option<Weak<dyn NodeQueries>>>,
}

#[derive(Default)]
pub(crate) struct Registry {
    pub(crate) has_started: bool,
    pub(crate) closing: bool,
    pub(crate) reports_read_positions: bool,
    /// The permissions of which the runners were last notified.
    pub(crate) access: Arc<AccessImage>,
    pub(crate) running: BTreeMap<ProcessorName, Running>,
    /// Deletes the groups of ended rebuilds, once after this node has become the controller.
    pub(crate) rebuild_sweep: Option<JoinHandle<()>>,
    /// The drivers of rebuilds, by their ids.
    pub(crate) rebuilds: BTreeMap<ProcessorName, JoinHandle<()>>,
    /// Held during a change of the processor with this name, also before it exists.
    changing: BTreeMap<ProcessorName, Weak<tokio::sync::Mutex<()>>>,
}

pub(crate) struct Running {
    pub(crate) control: Arc<Control>,
    /// What the runner was last notified of.
    pub(crate) definition: Definition,
    /// The runner's task, or `None` after the engine was closed.
    pub(crate) runner: Option<JoinHandle<()>>,
}

impl Running {
    pub(crate) fn has_ended(&self) -> bool {
        self.runner.as_ref().is_none_or(JoinHandle::is_finished)
    }
}

impl Processors {
    pub(crate) fn new(engine: EngineHandle, options: ProcessorOptions) -> Self {
        let ProcessorOptions { memory_bytes, processors_max, standby_log_bytes } = options;
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            files: Arc::new(StateFiles::new(&engine)),
            engine,
            counters: Counters::default(),
            query_scheduler: query_scheduler(),
            registry: Mutex::default(),
            batch_pools: BatchPools::default(),
            commits: Semaphore::new(limits::PROCESSOR_COMMITS_AT_ONCE_MAX),
            position_commits: Semaphore::new(limits::PROCESSOR_POSITION_COMMITS_AT_ONCE_MAX),
            commit_clock: Arc::default(),
            restores: Semaphore::new(cores),
            standby_reads: Semaphore::new(cores.div_ceil(2)),
            standby_log_bytes,
            processors_max,
            memory: Arc::new(StateMemory::new(memory_bytes)),
            recent_findings: RecentFindings::default(),
            holds: Arc::default(),
            queries: WatchedValue::new(None),
        }
    }

    /// The number of processors that stopped because of an error.
    pub(crate) fn failed_count(&self) -> u64 {
        let registry = self.registry.lock();
        let states = registry.running.values().map(|running| running.control.state());
        states.filter(|state| matches!(state, ProcessorState::Failed { .. })).count() as u64
    }

    /// Ends all tasks, wherever they are, and waits for them. Work that is not committed is done again after the next
    /// start.
    pub(crate) async fn stop(&self) {
        for runner in self.close() {
            // A task that panicked has ended too.
            let _ = runner.await;
        }
    }

    /// Ends all tasks like [`stop`](Self::stop), but does not wait for them.
    pub(crate) fn abort(&self) {
        self.close().iter().for_each(JoinHandle::abort);
    }

    /// Waits until no other request changes the processor with this name.
    pub(crate) async fn lock_changes(&self, name: &ProcessorName) -> OwnedMutexGuard<()> {
        let lock = {
            let changing = &mut self.registry.lock().changing;
            changing.retain(|_, lock| lock.strong_count() > 0);
            changing.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
                let new = Arc::default();
                changing.insert(name.clone(), Arc::downgrade(&new));
                new
            })
        };
        lock.lock_owned().await
    }

    /// The control of a processor that was started.
    pub(crate) fn control(&self, name: &ProcessorName) -> Option<Arc<Control>> {
        self.registry.lock().running.get(name).map(|running| running.control.clone())
    }

    /// The runner of the shadow whose state a processor has taken, until that runner has ended.
    pub(crate) fn former_shadow(&self, definition: &Definition) -> Option<Arc<Control>> {
        let registry = self.registry.lock();
        let shadow = registry.running.values().find(|running| {
            running.definition.is_shadow()
                && !definition.is_shadow()
                && running.definition.change_log() == definition.change_log()
        });
        shadow.map(|running| running.control.clone())
    }

    /// Removes the runner of a processor that was deleted; called by the runner before it ends. Returns false if the
    /// processor was created again: then the runner must continue.
    pub(crate) fn remove(&self, name: &ProcessorName) -> bool {
        let mut registry = self.registry.lock();
        let is_deleted = !self.engine.image().processors.contains_key(name);
        if is_deleted {
            registry.running.remove(name);
        }
        is_deleted
    }

    fn close(&self) -> Vec<JoinHandle<()>> {
        let mut registry = self.registry.lock();
        registry.closing = true;
        self.files.close();
        let drivers = std::mem::take(&mut registry.rebuilds)
            .into_values()
            .chain(registry.rebuild_sweep.take())
            .inspect(JoinHandle::abort);
        let runners = registry.running.values_mut().filter_map(|running| {
            running.control.close();
            running.runner.take()
        });
        runners.chain(drivers).collect()
    }
}
