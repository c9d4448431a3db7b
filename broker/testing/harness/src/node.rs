//! A single engine on any disk, with a clock that the test moves. Not here: clusters.

use std::any::Any;
use std::cell::Cell;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use levada_engine::{Engine, EngineOptions, OpenError};
use levada_log::{SimStorage, Storage};
use levada_model::{ManualClock, Timestamp};
use levada_processors::{ProcessorOptions, ProcessorService};

use crate::gate::Gate;

/// The time at which tests begin.
pub const START: Timestamp = Timestamp(1_700_000_000_000);

/// A disk, a clock and the options of the engines that run on them.
pub struct Bench {
    pub clock: Arc<ManualClock>,
    pub storage: Arc<dyn Storage>,
    pub data_dir: PathBuf,
    /// A gate blocks the syncs of single logs, so these must not share a journal.
    pub is_gated: bool,
}

impl Bench {
    /// Creates a bench on a simulated disk.
    pub fn sim() -> (Self, SimStorage) {
        let clock = Arc::new(ManualClock::at(START));
        let disk = SimStorage::new(clock.clone());
        (Self { clock, storage: Arc::new(disk.clone()), data_dir: "data".into(), is_gated: false }, disk)
    }

    /// Creates a bench on any disk.
    pub fn on(storage: impl Storage, data_dir: impl Into<PathBuf>) -> Self {
        Self {
            clock: Arc::new(ManualClock::at(START)),
            storage: Arc::new(storage),
            data_dir: data_dir.into(),
            is_gated: false,
        }
    }

    /// Returns a bench with the same clock and another disk.
    pub fn with(&self, storage: impl Storage) -> Self {
        let is_gated = (&storage as &dyn Any).is::<Gate>();
        Self { clock: self.clock.clone(), storage: Arc::new(storage), data_dir: self.data_dir.clone(), is_gated }
    }

    pub fn options(&self) -> EngineOptions {
        let options = EngineOptions::for_tests(self.storage.clone(), self.clock.clone());
        EngineOptions {
            journal_bytes: if self.is_gated { 0 } else { options.journal_bytes },
            data_dir: self.data_dir.clone(),
            producer_expiration: Duration::from_secs(24 * 60 * 60),
            maintenance_interval: Duration::from_secs(60 * 60),
            ..options
        }
    }

    pub fn open(&self) -> Engine {
        Engine::open(self.options()).expect("the engine opens")
    }

    pub fn open_node(&self) -> Node {
        Node::open(self.options()).expect("the engine opens")
    }
}

/// An engine with the services that a test needs above it. A simulated cluster opens one at each start of a node.
pub trait OpenNode: Clone + Deref<Target = Engine> + Send + Sync + 'static {
    fn open(options: EngineOptions) -> Result<Self, OpenError>;
}

thread_local! {
    static STATE_LIMITS: Cell<Option<(u64, u64)>> = const { Cell::new(None) };
}

/// An engine with the processors above it.
#[derive(Clone)]
pub struct Node {
    pub processors: Arc<ProcessorService>,
    pub engine: Engine,
}

impl Node {
    pub fn open(options: EngineOptions) -> Result<Self, OpenError> {
        OpenNode::open(options)
    }

    /// Sets the limits of [`open_with_limits`](Self::open_with_limits) for the nodes that this thread opens from now
    /// on, such as those of a simulated cluster.
    pub fn set_state_limits(bytes: u64, standby_log_bytes: u64) {
        STATE_LIMITS.set(Some((bytes, standby_log_bytes)));
    }

    /// Opens a node with this much memory for the state of processors.
    pub fn open_with_memory(options: EngineOptions, bytes: u64) -> Result<Self, OpenError> {
        let (engine, processors) = Engine::open_with(options, |engine| ProcessorService::new(engine, bytes))?;
        Ok(Self { processors, engine })
    }

    /// Like [`open_with_memory`](Self::open_with_memory), with standbys for each changelog above `standby_log_bytes`.
    pub fn open_with_limits(options: EngineOptions, bytes: u64, standby_log_bytes: u64) -> Result<Self, OpenError> {
        let (engine, processors) = Engine::open_with(options, |engine| {
            ProcessorService::with_options(
                engine,
                ProcessorOptions { standby_log_bytes, ..ProcessorOptions::new(bytes) },
            )
        })?;
        Ok(Self { processors, engine })
    }
}

impl OpenNode for Node {
    fn open(options: EngineOptions) -> Result<Self, OpenError> {
        match STATE_LIMITS.get() {
            Some((bytes, standby_log_bytes)) => Self::open_with_limits(options, bytes, standby_log_bytes),
            None => Self::open_with_memory(options, 1 << 30),
        }
    }
}

impl Deref for Node {
    type Target = Engine;

    fn deref(&self) -> &Engine {
        &self.engine
    }
}
