//! The engine as a whole: options, health, closing. Not here: opening (`open`), and the calls of clients (`calls`).

mod activity;
mod open;
mod stats;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use levada_access_control::AccessOptions;
use levada_engine_errors::CloseError;
use levada_extension::ModuleHost;
use levada_log::Storage;
use levada_membership::{ClusterOptions, Membership, NodeFailure, ReplicatedMetadata};
use levada_model::{Clock, ClusterId, NodeId};
use levada_node_context::{Context, DiskReport, EngineStore, Watermarks};
use levada_partition::{DirectoryOptions, LogThreads, StopReason};
use levada_replicas::Replicas;
use levada_running_coordinators::{GroupOptions, Groups, Queues, Transactions};
use levada_threads::{Opaque, WatchedValue, boxed, run_blocking, run_in_parallel, run_to_completion};
use parking_lot::Mutex;

use crate::background::audit_topic::AuditTopic;
use crate::background::compaction::Compaction;
use crate::background::maintenance;
use crate::background::tier::{LocalRetention, Uploader};
use crate::cluster::{Clocks, Heartbeats, LinkMonitor, OutOfService};
use crate::module_changes::ModuleChanges;
use crate::services::service::Service;
use crate::start;
use crate::topics::TopicChanges;
use crate::write::dead_letters::DeadLetters;
use crate::write::execute::Executor;
use crate::write::produce::RecordWriter;

pub use activity::Activity;
pub use stats::{Stats, TopicStats};

/// The options of an engine.
pub struct EngineOptions {
    pub storage: Arc<dyn Storage>,
    /// The data directory within the storage.
    pub data_dir: PathBuf,
    pub clock: Arc<dyn Clock>,
    pub access: AccessOptions,
    /// Whether the first produce to a topic creates it.
    pub auto_create_topics: bool,
    /// The partitions of a topic that a produce creates, or that a Kafka client creates without a number.
    pub num_partitions: u32,
    /// The `retention.ms` of a new topic that names none, and of a topic that resets it; none for the built-in default.
    pub default_retention_ms: Option<i64>,
    /// The longest time-out that a producer may choose for its transactions.
    pub transaction_timeout_max: Duration,
    /// How long a partition remembers a producer after its last append.
    pub producer_expiration: Duration,
    /// The interval of retention, age rolls, checkpoints and compaction.
    pub maintenance_interval: Duration,
    /// The limit on memory for the keys of the log that is being compacted. If there are more keys, it takes further
    /// passes.
    pub compaction_memory_bytes: usize,
    /// The maximum number of files that the logs keep open; working threads may exceed it for a moment. The least
    /// recently used logs are closed first.
    pub log_files_max: usize,
    /// The largest file that the process may write, if that is limited: no segment grows beyond it.
    pub file_bytes_max: Option<u64>,
    /// The free space at which the node warns, and at which producers are rejected.
    pub watermarks: Watermarks,
    /// The size at which the journal of small appends is emptied, at most
    /// [`JOURNAL_BYTES_MAX`](levada_log::JOURNAL_BYTES_MAX); zero: each partition syncs its own segment.
    pub journal_bytes: u64,
    /// How long a partition waits for more appends before it writes and syncs them together; zero: not at all.
    pub linger: Duration,
    /// The settings of consumer groups.
    pub groups: GroupOptions,
    /// Runs modules. Without a host, modules are stored and not run; a call that needs one uses its fallback or is
    /// refused.
    pub modules: Option<Arc<dyn ModuleHost>>,
    /// How the node takes part in a cluster.
    pub cluster: ClusterOptions,
    /// The object store. Without one, no topic can have a tier or a table.
    pub store: Option<EngineStore>,
}

impl EngineOptions {
    /// Options for tests, with the data directory `data`.
    #[cfg(feature = "sim")]
    pub fn for_tests(storage: Arc<dyn Storage>, clock: Arc<dyn Clock>) -> Self {
        Self {
            storage,
            data_dir: "data".into(),
            clock,
            access: AccessOptions::default(),
            auto_create_topics: false,
            num_partitions: 1,
            default_retention_ms: None,
            transaction_timeout_max: Duration::from_mins(15),
            producer_expiration: Duration::from_secs(60),
            maintenance_interval: Duration::from_secs(60),
            compaction_memory_bytes: 1 << 20,
            log_files_max: usize::MAX,
            cluster: Default::default(),
            file_bytes_max: None,
            watermarks: Watermarks::OFF,
            journal_bytes: 32 << 10,
            linger: Duration::ZERO,
            groups: GroupOptions::default(),
            modules: None,
            store: None,
        }
    }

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
            timing: self.cluster.timing,
        }
    }
}

/// Whether the engine accepts writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// The node serves reads and writes.
    Serving,
    /// A sync or write failed or hangs, or the disk is full: reads continue up to the last sync, writes are refused.
    /// After a failure until a restart, else until the disk responds or has space.
    Fenced { reason: String },
    /// Closing; writes are refused.
    Closing,
}

/// A handle to the engine; cheap to clone.
#[derive(Clone)]
pub struct Engine {
    pub(crate) parts: Opaque<Parts>,
}

/// The parts of the engine, which all handles share. If the last handle is dropped without a close, the next start
/// recovers.
pub(crate) struct Parts {
    pub(crate) context: Arc<Context>,
    pub(crate) topics: Arc<TopicChanges>,
    pub(crate) compaction: Compaction,
    pub(crate) groups: Arc<Groups>,
    pub(crate) queues: Arc<Queues>,
    pub(crate) transactions: Arc<Transactions>,
    pub(crate) writer: Arc<RecordWriter>,
    pub(crate) dead_letters: Arc<DeadLetters>,
    pub(crate) uploader: Arc<Uploader>,
    pub(crate) local_retention: Arc<LocalRetention>,
    pub(crate) executor: Executor,
    pub(crate) module_changes: Arc<ModuleChanges>,
    audit: Arc<AuditTopic>,
    topic_totals: Mutex<activity::TopicTotals>,
    pub(crate) service: Arc<dyn Service>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) heartbeats: Arc<Heartbeats>,
    pub(crate) links: Arc<LinkMonitor>,
    pub(crate) service_state: Arc<WatchedValue<Option<OutOfService>>>,
    pub(crate) clocks: Arc<Clocks>,
    pub(crate) membership: Arc<Membership>,
    /// Whether a clean close leaves all logs clean: they were at the start, or they have been recovered.
    are_logs_sound: AtomicBool,
    closed: tokio::sync::Mutex<bool>,
    log_threads: Mutex<Option<LogThreads>>,
}

impl Engine {
    /// Waits until the node is registered and its topics are open. No client may use the engine before that.
    ///
    /// # Errors
    /// When it never will be.
    #[boxed]
    pub async fn ready(&self) -> Result<(), NodeFailure> {
        self.parts.membership.ready().await
    }

    /// Why the node is not [ready](Self::ready). A node that was ready has a reason again while other nodes only reject
    /// it.
    pub fn waiting_for(&self) -> Option<String> {
        self.parts.membership.waiting_for()
    }

    /// Waits until the node cannot continue.
    #[boxed]
    pub async fn failed(&self) -> NodeFailure {
        self.parts.membership.failed().await
    }

    /// Hands the leadership of partitions to other nodes before a stop. The node still answers all calls. Waits for
    /// five election timeouts at most, and not at all if no other node is live.
    #[boxed]
    pub async fn hand_over(&self) {
        self.parts.membership.hand_over().await;
    }

    /// The directory with the logs of all partitions.
    pub fn logs_dir(&self) -> PathBuf {
        self.parts.context.directory.logs_dir()
    }

    pub fn health(&self) -> Health {
        if self.parts.context.is_closing() {
            return Health::Closing;
        }
        match self.parts.context.directory.fenced() {
            Some(reason) => Health::Fenced { reason: reason.to_string() },
            None => Health::Serving,
        }
    }

    /// This node's disk at the last measurement, about a second ago. None if its file system reports no size.
    pub fn disk(&self) -> Option<DiskReport> {
        self.disk_of(self.node_id())
    }

    /// The disk of any node, as it was last reported to this one. None for a node that is silent.
    pub fn disk_of(&self, node: NodeId) -> Option<DiskReport> {
        self.parts.context.disks.report_of(node)
    }

    pub fn cluster_id(&self) -> ClusterId {
        self.parts.context.metadata.image().cluster_id
    }

    pub fn node_id(&self) -> NodeId {
        self.parts.context.node()
    }

    /// Runs the maintenance of all topics now, as at every interval, and the timers of groups and transactions. It also
    /// writes the sums of logins and rejections to the audit topic.
    #[boxed]
    pub async fn run_maintenance(&self) {
        self.parts.groups.shards().tick();
        self.parts.transactions.shards().tick();
        maintenance::run(&self.parts.topics, &self.parts.groups, &self.parts.local_retention, maintenance::Depth::Full)
            .await;
        self.parts.audit.flush().await;
    }

    /// Uploads what is due to the object store now, also during a backoff, and waits until all uploads have ended or
    /// failed.
    #[boxed]
    pub async fn run_uploads(&self) {
        self.parts.uploader.run_once().await;
    }

    /// Compacts the logs that need it now, as at every interval. Blocks.
    pub fn run_compaction(&self) {
        self.parts.compaction.run();
    }

    /// Hands over, refuses new appends, writes and syncs the accepted ones, wakes waiting readers, closes every log and
    /// the journal, and creates the marker of a clean shutdown.
    ///
    /// # Errors
    /// When a log could not be closed; the next start recovers.
    #[boxed]
    pub async fn close(&self) -> Result<(), CloseError> {
        let mut closed = self.parts.closed.lock().await;
        if *closed {
            return Ok(());
        }
        self.parts.audit.flush().await;
        self.hand_over().await;
        self.parts.service.stop().await;
        self.parts.context.catalog.routes().drain().await;
        let result = run_to_completion(Parts::close(self.parts.clone())).await;
        *closed = true;
        result
    }
}

impl Parts {
    async fn close(this: Opaque<Self>) -> Result<(), CloseError> {
        this.context.closing.store(true, Ordering::Release);
        let tasks = this.context.tasks.lock().take();
        if let Some(mut tasks) = tasks {
            tasks.shutdown().await;
        }
        let parts = this.clone();
        let stopped = run_blocking(move || {
            parts.groups.shards().close();
            parts.transactions.shards().close();
            parts.stop_work();
            // Otherwise a change could wait for a quorum that is gone.
            if parts.context.metadata.voters() != [parts.context.node()] {
                parts.context.metadata.close();
            }
        });
        stopped.await;
        // No topic is created or deleted after this, since changes are rejected while the engine closes.
        let _changes = this.topics.lock().await;
        run_blocking(move || this.close_logs()).await
    }

    fn stop_work(&self) {
        self.context.followed.modify(|followed| *followed = u64::MAX);
        self.context.catalog.routes().close();
        self.context.modules.close();
        self.compaction.stop();
    }

    fn close_logs(&self) -> Result<(), CloseError> {
        let context = &self.context;
        context.metadata.close();
        let topics = context.catalog.topics();
        let partitions: Vec<_> = topics.iter().flat_map(|topic| topic.state().replicas().collect::<Vec<_>>()).collect();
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
        let storage = &**context.directory.storage();
        let data_dir = &context.data_dir;
        if let Some(journal) = context.directory.journal()
            && journal.close().map_err(|error| CloseError(error.to_string()))?
        {
            ReplicatedMetadata::lower_journal_format(storage, data_dir)
                .map_err(|error| CloseError(error.to_string()))?;
            journal.remove_file().map_err(|error| CloseError(error.to_string()))?;
        }
        if !self.are_logs_sound.load(Ordering::Acquire) {
            return Ok(());
        }
        context.save_time(true);
        start::leave_clean_marker(storage, data_dir).map_err(|error| CloseError(error.to_string()))
    }
}

impl Drop for Parts {
    fn drop(&mut self) {
        // Work that still runs on other threads must not write where another engine may begin.
        self.context.closing.store(true, Ordering::Release);
        self.context.metadata.close();
        let tasks = self.context.tasks.lock().take();
        drop(tasks);
        self.service.abort();
        self.stop_work();
        for topic in self.context.catalog.topics().iter() {
            topic.state().replicas().for_each(|partition| partition.cancel_compaction());
        }
    }
}
