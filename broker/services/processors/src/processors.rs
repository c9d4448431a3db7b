//! Processors: they read records of topics, run steps on them, aggregate them in windows if their document says so, and write the
//! results to a topic. A good place to start is `task`.
//!
//! Not here: what a window means (`levada_streams`), and how a module runs (the host).

// From stored records to the outputs of the steps.
mod aggregation;
mod aggregator;
mod findings;
mod input;
mod keys;
mod merge;
mod outcome;
mod pipeline;
mod regrouped;
mod results;
mod scan;
mod slices;

// What all tasks share.
mod bisection;
mod definition;
mod halt;
mod log;
mod pace;
mod permissions;
mod positions;
mod progress;
mod read_ahead;
mod session;
mod source;
mod stage_rows;
mod task;
mod turn;
mod wording;

// The three kinds of tasks, and the state of windows.
mod forward_task;
mod memory;
mod mixing;
mod note;
mod regroup_task;
mod result_output;
mod rounds;
mod scratch;
mod state_log;
mod stores;
mod time_hold;
mod window_output;
mod window_task;

// A document that runs without tasks.
mod in_memory;

// A processor as a whole, and the calls of operators.
mod changes;
mod check;
mod control;
mod forecast;
mod generations;
mod notices;
mod omissions;
mod queries;
mod repeats;
mod runner;
mod statements;
mod status;
mod takeover;
mod types;
mod writers;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use levada_access::AccessImage;
use levada_engine::{EngineHandle, Places};
use levada_model::{ProcessorName, limits};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{OwnedMutexGuard, Semaphore};
use tokio::task::JoinHandle;

use crate::stats::Counters;
use control::Control;
use definition::Definition;
use memory::StateMemory;
use omissions::RecentFindings;
use runner::Runner;

pub(crate) use aggregation::Aggregation;
pub(crate) use aggregator::LoadedAggregator;
pub(crate) use findings::join_warnings;
pub(crate) use in_memory::{Cause, DRY_RUN_MOMENT, Steps, Tally, load_aggregator, read_stored};
pub use in_memory::{InputRole, MemoryRun, ReadSize, RunError, RunMode, RunStep, SinkRecord, StoredRecords};
pub(crate) use input::Input;
pub(crate) use log::{LineLog, TracedLine, TracedPage};
pub(crate) use note::UsedModule;
pub(crate) use notices::NotifyRunner;
pub use omissions::{Freshness, Omission};
pub(crate) use outcome::Output;
pub(crate) use permissions::{authorize_put, check_inputs, check_sources, why_denied};
pub(crate) use pipeline::Pipeline;
pub(crate) use queries::ReadWindows;
pub(crate) use repeats::updates_warning;
pub use slices::Slices;
pub use statements::StatementChange;
pub(crate) use status::ReadTasks;
pub use types::{
    FailedRecord, ProcessorInfo, ProcessorReset, ProcessorState, ProcessorTask, ProcessorWaiting, ResetOutcome,
};
pub(crate) use window_output::source_location;
pub(crate) use wording::in_words_of;
pub use writers::{PendingRows, WriterLag};

/// The processors on this node. Each node has a runner for each processor, which runs the tasks of that node.
///
/// Their tasks hold only weak references to it while they wait, so that they do not keep an engine alive.
pub(crate) struct Processors {
    engine: EngineHandle,
    pub(crate) counters: Counters,
    /// For the documents that run in memory.
    pub(crate) slices: Slices,
    registry: Mutex<Registry>,
    /// For the batches that are processed at the same time.
    permits: Places,
    /// For the commits that run at the same time.
    commits: Semaphore,
    /// For the change logs that are read at the same time: one for each core.
    restores: Semaphore,
    memory: Arc<StateMemory>,
    recent_findings: RecentFindings,
}

#[derive(Default)]
struct Registry {
    closing: bool,
    /// The permissions of which the runners were last notified.
    access: Arc<AccessImage>,
    running: BTreeMap<ProcessorName, Running>,
    /// Held during a change of the processor with this name, also before it exists.
    changing: BTreeMap<ProcessorName, Weak<tokio::sync::Mutex<()>>>,
}

struct Running {
    control: Arc<Control>,
    /// What the runner was last notified of.
    definition: Definition,
    /// None after the engine was closed.
    runner: Option<JoinHandle<()>>,
}

impl Running {
    fn has_ended(&self) -> bool {
        self.runner.as_ref().is_none_or(JoinHandle::is_finished)
    }
}

impl Processors {
    pub(crate) fn new(engine: EngineHandle, memory_bytes: u64) -> Self {
        Self {
            engine,
            counters: Counters::default(),
            slices: Slices::new(),
            registry: Mutex::default(),
            permits: Places::new(limits::PROCESSOR_BATCHES_AT_ONCE_MAX, "batches of processors"),
            commits: Semaphore::new(limits::PROCESSOR_COMMITS_AT_ONCE_MAX),
            restores: Semaphore::new(std::thread::available_parallelism().map_or(1, usize::from)),
            memory: Arc::new(StateMemory::new(memory_bytes)),
            recent_findings: RecentFindings::default(),
        }
    }

    /// Makes the runners match the metadata, if there is a runtime: starts the missing ones, and notifies those whose processor
    /// was changed, moved or deleted, and all if the permissions have changed. Returns true, since runners retry by themselves.
    pub(crate) fn follow_image(self: &Arc<Self>) -> bool {
        let mut registry = self.registry.lock();
        let Some(runtime) = Handle::try_current().ok().filter(|_| !registry.closing) else { return true };
        // Read while the registry is locked, so that no later image was followed before.
        let image = self.engine.image();
        let has_same_access =
            Arc::ptr_eq(&std::mem::replace(&mut registry.access, image.access.clone()), &image.access);
        registry.running.retain(|name, running| {
            let is_deleted = !image.processors.contains_key(name);
            if is_deleted {
                running.control.notify(false);
            }
            !is_deleted || !running.has_ended()
        });
        for name in image.processors.keys() {
            let definition = Definition::find(&image, name).expect("the image has it");
            match registry.running.get_mut(name).filter(|running| !running.has_ended()) {
                Some(running)
                    if has_same_access
                        && running.definition.is_same(&definition)
                        && running.definition.locations == definition.locations => {}
                Some(running) => {
                    running.definition = definition;
                    running.control.notify(false);
                }
                None => {
                    let control = Arc::new(Control::new(definition.image.paused));
                    let runner = Runner::new(name.clone(), control.clone(), Arc::downgrade(self));
                    let runner = Some(runtime.spawn(runner.run()));
                    registry.running.insert(name.clone(), Running { control, definition, runner });
                }
            }
        }
        true
    }

    /// The number of processors that stopped because of an error.
    pub(crate) fn failed_count(&self) -> u64 {
        let registry = self.registry.lock();
        let states = registry.running.values().map(|running| running.control.state());
        states.filter(|state| matches!(state, ProcessorState::Failed { .. })).count() as u64
    }

    /// The memory of all windows, and its limit, in bytes.
    pub(crate) fn state_memory(&self) -> (u64, u64) {
        (self.memory.used_bytes(), self.memory.limit_bytes)
    }

    /// Ends all tasks, wherever they are, and waits for them. Work that is not committed is done again after the next
    /// start.
    pub(crate) async fn stop(&self) {
        for runner in self.close() {
            // A task that panicked has ended too.
            let _ = runner.await;
        }
    }

    /// The same without waiting.
    pub(crate) fn abort(&self) {
        self.close().iter().for_each(JoinHandle::abort);
    }

    /// Waits until no other request changes the processor with this name.
    async fn lock_changes(&self, name: &ProcessorName) -> OwnedMutexGuard<()> {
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

    /// Removes the runner of a processor that was deleted; called by the runner before it ends. Returns false if the processor
    /// was created again: then the runner must continue.
    fn remove(&self, name: &ProcessorName) -> bool {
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
        let runners = registry.running.values_mut().filter_map(|running| {
            running.control.close();
            running.runner.take()
        });
        runners.collect()
    }
}
