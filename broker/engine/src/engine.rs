//! The engine as a whole: options, opening, health, closing. Not here: the calls of clients (`calls`).

mod activity;
mod stats;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use levada_extension::ModuleHost;
use levada_log::Storage;
use levada_model::{Authorizer, Clock, ClusterId, NodeId, Operation, Principal, Resource};
use levada_partition::{DirectoryOptions, LogDirectory, LogThreads, StopReason, run_blocking, run_in_parallel};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::catalog::Catalog;
use crate::compaction::Compaction;
use crate::context::{Context, NODE};
use crate::counters::Counters;
use crate::dead_letters::DeadLetters;
use crate::error::{CloseError, OpenError};
use crate::execute::Executor;
use crate::groups::{GroupKind, GroupOptions, Groups};
use crate::metadata::{Metadata, RedbMetadata, follow_image};
use crate::module_changes::ModuleChanges;
use crate::modules::Modules;
use crate::processors::{Processors, remove_scratch_files};
use crate::produce::RecordWriter;
use crate::producer_ids::ProducerIds;
use crate::shards::{start_ticker, update_topic_config};
use crate::topics::{Reconciler, Reserve, TopicChanges};
use crate::transactions::{TransactionKind, Transactions};
use crate::{maintenance, start};

pub use activity::{Activity, TopicActivity};
pub use stats::Stats;

/// The options of an engine.
pub struct EngineOptions {
    /// The file system.
    pub storage: Arc<dyn Storage>,
    /// The data directory within the storage.
    pub data_dir: PathBuf,
    /// The time of day.
    pub clock: Arc<dyn Clock>,
    /// Decides which principal may do what.
    pub authorizer: Arc<dyn Authorizer>,
    /// Whether the first produce to a topic creates it.
    pub auto_create_topics: bool,
    /// How long a partition remembers a producer after its last append.
    pub producer_expiration: Duration,
    /// The interval of retention, age rolls, checkpoints and compaction.
    pub maintenance_interval: Duration,
    /// Most memory for the keys of the log that is being compacted. If there are more keys, it takes further passes.
    pub compaction_memory_bytes: usize,
    /// Most memory for the state of all processors. Above it, those with more than their share stop reading.
    pub streams_memory_bytes: u64,
    /// Most files that the logs keep open; working threads may exceed it for a moment. The least recently used logs are
    /// closed first.
    pub log_files_max: usize,
    /// The largest file that the process may write, if that is limited: no segment grows beyond it.
    pub file_bytes_max: Option<u64>,
    /// How long a partition waits for more appends before it writes and syncs them together; zero: not at all.
    pub linger: Duration,
    /// The settings of consumer groups.
    pub groups: GroupOptions,
    /// Runs modules. Without a host, modules are stored and not run; a call that needs one uses its fallback or is
    /// refused.
    pub modules: Option<Arc<dyn ModuleHost>>,
}

impl EngineOptions {
    fn directory_options(&self) -> DirectoryOptions {
        DirectoryOptions {
            storage: self.storage.clone(),
            data_dir: self.data_dir.clone(),
            clock: self.clock.clone(),
            producer_expiration: self.producer_expiration,
            compaction_memory_bytes: self.compaction_memory_bytes,
            log_files_max: self.log_files_max,
            file_bytes_max: self.file_bytes_max,
            linger: self.linger,
        }
    }
}

/// Whether the engine accepts writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// It does.
    Serving,
    /// A sync or write failed, or the disk is full: reads continue up to the last sync, writes are refused. After a
    /// failure until a restart, on a full disk until there is space.
    Fenced {
        /// What happened.
        reason: String,
    },
    /// Closing; writes are refused.
    Closing,
}

/// A handle to the engine; cheap to clone.
#[derive(Clone)]
pub struct Engine {
    pub(crate) parts: Arc<Parts>,
}

/// The parts of the engine, which all handles share. If the last handle is dropped without a close, the next start
/// recovers.
pub(crate) struct Parts {
    pub(crate) context: Arc<Context>,
    pub(crate) topics: Arc<TopicChanges>,
    pub(crate) compaction: Compaction,
    pub(crate) groups: Arc<Groups>,
    pub(crate) transactions: Arc<Transactions>,
    pub(crate) writer: Arc<RecordWriter>,
    pub(crate) dead_letters: Arc<DeadLetters>,
    pub(crate) executor: Executor,
    pub(crate) module_changes: Arc<ModuleChanges>,
    pub(crate) processors: Arc<Processors>,
    closed: tokio::sync::Mutex<bool>,
    /// Ends the maintenance task.
    stop: Arc<Notify>,
    log_threads: Mutex<Option<LogThreads>>,
}

impl Engine {
    /// Opens the data directory, or creates a new one, and recovers it. Blocks. Needs a Tokio runtime only for its own
    /// tasks: without one, maintenance and timers run on demand.
    ///
    /// # Errors
    /// When a person has to decide something; then nothing is changed.
    pub fn open(options: EngineOptions) -> Result<Self, OpenError> {
        let directory = LogDirectory::new(options.directory_options());
        Self::open_in(options, directory)
    }

    /// As [`open`](Self::open), with planted bugs in its logs that a test must find.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    #[cfg(feature = "sim")]
    pub fn open_with_faults(options: EngineOptions, faults: levada_log::PlantedFaults) -> Result<Self, OpenError> {
        let directory = LogDirectory::new(options.directory_options()).with_faults(faults);
        Self::open_in(options, directory)
    }

    fn open_in(options: EngineOptions, directory: LogDirectory) -> Result<Self, OpenError> {
        let directory = Arc::new(directory);
        let start = start::prepare(&*options.storage, &options.data_dir, &directory)?;
        directory
            .clock()
            .load(&*options.storage, &options.data_dir, || start.newest_change(&*options.storage, &directory))?;
        // Before the reserve, which may need their space.
        remove_scratch_files(&*options.storage, &options.data_dir);
        let reserve = Reserve::new(options.storage.clone(), &options.data_dir);
        match reserve.take() {
            Err(error) if error.is_out_of_space() => drop(directory.fence(&error)),
            other => other?,
        }
        let metadata = RedbMetadata::open(&*options.storage, &options.data_dir, start.may_be_new)?;
        let updated = update_topic_config::<GroupKind>(&metadata)
            .and_then(|()| update_topic_config::<TransactionKind>(&metadata));
        updated.map_err(|error| OpenError::Metadata {
            path: options.data_dir.display().to_string(),
            detail: error.to_string(),
        })?;
        let metadata: Arc<dyn Metadata> = Arc::new(metadata);
        start.report_unknown(&metadata.image());
        let catalog = Arc::<Catalog>::default();
        let reconciler = Reconciler::new(directory.clone(), metadata.clone(), catalog.clone());
        reconciler.start(start.clean)?;
        let modules = Modules::new(options.modules, directory.clone(), options.data_dir.clone(), metadata.clone());
        modules.remove_unknown();
        let log_threads = directory.start();
        let context = Arc::new(Context {
            data_dir: options.data_dir,
            directory,
            producer_ids: ProducerIds::new(metadata.image().next_producer_id),
            metadata,
            catalog,
            modules: Arc::new(modules),
            authorizer: options.authorizer,
            counters: Counters::default(),
            closing: AtomicBool::new(false),
        });
        let topics = Arc::new(TopicChanges::new(context.clone(), reconciler, reserve));
        let groups = Arc::new(Groups::new(&options.groups, topics.clone()));
        let transactions = Arc::new(Transactions::new(topics.clone(), groups.clone()));
        let writer = RecordWriter::new(topics.clone(), transactions.clone(), options.auto_create_topics);
        let writer = Arc::new(writer);
        let dead_letters = Arc::new(DeadLetters::new(topics.clone(), groups.clone(), transactions.clone()));
        let processors = Processors::new(
            topics.clone(),
            groups.clone(),
            transactions.clone(),
            writer.clone(),
            dead_letters.clone(),
            options.streams_memory_bytes,
        );
        let processors = Arc::new(processors);
        let parts = Parts {
            compaction: Compaction::start(&context, options.maintenance_interval),
            executor: Executor::new(groups.clone(), transactions.clone(), writer.clone()),
            module_changes: Arc::new(ModuleChanges::new(topics.clone(), groups.clone(), processors.clone())),
            processors,
            context,
            topics,
            groups,
            transactions,
            writer,
            dead_letters,
            closed: tokio::sync::Mutex::new(false),
            stop: Arc::new(Notify::new()),
            log_threads: Mutex::new(Some(log_threads)),
        };
        parts.start(options.maintenance_interval);
        Ok(Self { parts: Arc::new(parts) })
    }

    /// Whether the authorizer allows an operation.
    #[must_use]
    pub fn allows(&self, who: &Principal, operation: Operation, resource: Resource<'_>) -> bool {
        self.parts.context.authorize(who, operation, resource).is_ok()
    }

    /// The directory with the logs of all partitions.
    #[must_use]
    pub fn logs_dir(&self) -> PathBuf {
        self.parts.context.directory.logs_dir()
    }

    /// Whether writes are accepted.
    #[must_use]
    pub fn health(&self) -> Health {
        if self.parts.context.is_closing() {
            return Health::Closing;
        }
        match self.parts.context.directory.fenced() {
            Some(reason) => Health::Fenced { reason: reason.to_string() },
            None => Health::Serving,
        }
    }

    /// The cluster's identity.
    #[must_use]
    pub fn cluster_id(&self) -> ClusterId {
        self.parts.context.metadata.image().cluster_id
    }

    /// This node.
    #[must_use]
    pub fn node_id(&self) -> NodeId {
        NODE
    }

    /// Runs the maintenance of all topics now, as at every interval, and the timers of groups and transactions. Blocks.
    pub fn run_maintenance(&self) {
        self.parts.groups.shards().tick();
        self.parts.transactions.shards().tick();
        maintenance::run(&self.parts.topics);
    }

    /// Compacts the logs that need it now, as at every interval. Blocks.
    pub fn run_compaction(&self) {
        self.parts.compaction.run();
    }

    /// Refuses new appends, writes and syncs the accepted ones, wakes waiting readers, closes every log and creates the
    /// marker of a clean shutdown.
    ///
    /// # Errors
    /// When a log could not be closed; the next start recovers.
    pub async fn close(&self) -> Result<(), CloseError> {
        let mut closed = self.parts.closed.lock().await;
        if *closed {
            return Ok(());
        }
        self.parts.processors.stop().await;
        let parts = self.parts.clone();
        let result = run_blocking(move || parts.close()).await;
        *closed = true;
        result
    }
}

impl Parts {
    /// Starts the tasks.
    fn start(&self, maintenance_interval: Duration) {
        let groups = Arc::downgrade(self.groups.shards());
        let transactions = Arc::downgrade(self.transactions.shards());
        // Coordinators that were loaded on a full disk could not store the records that complete a load.
        self.topics.after_full_disk(move || {
            if let (Some(groups), Some(transactions)) = (groups.upgrade(), transactions.upgrade()) {
                groups.reload_all();
                transactions.reload_all();
            }
        });
        maintenance::start(&self.topics, maintenance_interval, self.stop.clone());
        start_ticker(self.groups.shards());
        start_ticker(self.transactions.shards());
        // Each has its own task: a topic may take long to open, and a module to compile.
        let metadata = &*self.context.metadata;
        follow_image(metadata, &self.topics, |topics| topics.follow_image());
        follow_image(metadata, &self.context.modules, |modules| modules.follow_image());
        follow_image(metadata, &self.processors, Processors::follow_image);
    }

    fn close(&self) -> Result<(), CloseError> {
        let context = &self.context;
        context.closing.store(true, Ordering::Release);
        self.groups.shards().close();
        self.transactions.shards().close();
        context.modules.close();
        self.stop.notify_one();
        self.compaction.stop();
        // No topic is created or deleted after this, since changes are rejected while the engine closes.
        let _changes = self.topics.lock();
        context.metadata.close();
        let topics = context.catalog.topics();
        let partitions: Vec<_> =
            topics.iter().flat_map(|topic| topic.state().partitions().cloned().collect::<Vec<_>>()).collect();
        if let Some(threads) = &*self.log_threads.lock() {
            threads.skip_linger();
        }
        partitions.iter().for_each(|partition| partition.cancel_compaction());
        partitions.iter().for_each(|partition| partition.stop_compaction());
        partitions.iter().for_each(|partition| partition.stop_appends(StopReason::Closing));
        topics.iter().for_each(|topic| topic.wake_all());
        drop(self.log_threads.lock().take());
        if let Some(reason) = context.directory.fenced() {
            return Err(CloseError(reason.to_string()));
        }
        let results = run_in_parallel(partitions, |partition| partition.close());
        if let Some(error) = results.into_iter().find_map(Result::err) {
            return Err(CloseError(error.to_string()));
        }
        context.save_time(true);
        start::leave_clean_marker(&**context.directory.storage(), &context.data_dir)
            .map_err(|error| CloseError(error.to_string()))
    }
}

impl Drop for Parts {
    fn drop(&mut self) {
        // Work that still runs on other threads must not write where another engine may begin.
        self.context.closing.store(true, Ordering::Release);
        self.context.metadata.close();
        self.stop.notify_one();
        self.processors.abort();
        self.context.modules.close();
        self.compaction.stop();
        for topic in self.context.catalog.topics().iter() {
            topic.state().partitions().for_each(|partition| partition.cancel_compaction());
        }
    }
}
