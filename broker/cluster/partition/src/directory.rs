//! The log directory: what its partitions share. It is fenced, for all of them, when a write or sync fails or hangs.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use levada_log::{
    CompactionOptions, Journal, LogIdentity, LogOptions, OpenError, PartitionLog, ProducerMemory, Recovery, Storage,
    StorageError,
};
use levada_model::{
    ByteBudget, Clock, Durability, MemoryBudget, PartitionIndex, Tick, TimeRange, Timestamp, TopicConfig, TopicId,
    limits,
};
use levada_replication::ClusterTiming;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

use crate::PartitionCounters;
use crate::clock_guard::ClockGuard;
use crate::counted_storage::CountedStorage;
use crate::durations::{SyncStats, SyncTimer};
use crate::hang::HangDetector;
use crate::journal::{DirectoryHost, partition_dir};
use crate::log_threads::{LogThreads, RunQueue};
use crate::node_clock::NodeClock;
use crate::open_files::OpenFiles;
use crate::partition::TailCacheBudget;
use crate::partition::local_retention;

/// The limit of concurrent reads of log files. Each has a thread, and hundreds would leave no CPU time for other
/// requests.
const FILE_READS_AT_ONCE_MAX: usize = 16;

/// The limit of one log's unsynced bytes, which a start after a crash must read. Writers are slowed from half of it on.
const UNSYNCED_BYTES_MAX: u64 = 512 << 20;

/// The settings of a log directory.
pub struct DirectoryOptions {
    /// Where all files are.
    pub storage: Arc<dyn Storage>,
    /// The data directory within the storage.
    pub data_dir: PathBuf,
    pub clock: Arc<dyn Clock>,
    /// How long a partition remembers a producer after its last append.
    pub producer_expiration: Duration,
    /// The limit of compaction's memory for the keys of one log. If they need more, it makes several passes.
    pub compaction_memory_bytes: usize,
    /// The maximum number of files that the logs keep open. Running threads may exceed it for a moment. The least
    /// recently used logs are closed first.
    pub log_files_max: usize,
    /// The largest file that the process may write, if that is limited: no segment grows beyond it.
    pub file_bytes_max: Option<u64>,
    /// How long an owner waits for more appends before it writes and syncs a group; zero: not at all.
    pub linger: Duration,
    /// When followers count as silent or late. The disk hangs when a write or sync takes as long as a follower may lag.
    pub timing: ClusterTiming,
}

/// What the partitions of one log directory share.
pub struct LogDirectory {
    storage: Arc<dyn Storage>,
    open_files: OpenFiles,
    hangs: Arc<HangDetector>,
    syncs: Arc<SyncTimer>,
    file_reads: Semaphore,
    data_dir: PathBuf,
    node_clock: Arc<NodeClock>,
    clock: ClockGuard,
    timing: ClusterTiming,
    producer_expiration: Duration,
    compaction_memory_bytes: usize,
    file_bytes_max: u64,
    unsynced_bytes_max: u64,
    journal: OnceLock<Arc<Journal>>,
    producer_memory: ProducerMemory,
    #[cfg(feature = "sim")]
    faults: levada_log::PlantedFaults,
    is_fenced: AtomicBool,
    fence: Mutex<Option<Fence>>,
    /// Notified when the disk has become full.
    filled: Notify,
    proposal_due: Notify,
    run_queue: RunQueue,
    tail_budget: Arc<TailCacheBudget>,
    reads: ByteBudget,
    counters: PartitionCounters,
}

/// Why writes are rejected.
struct Fence {
    reason: Arc<str>,
    /// Whether the only reason is a full disk: the fence ends when there is space.
    is_full: bool,
}

/// An error after which the directory rejects writes.
pub trait WriteFailure: Display {
    /// Whether the only reason is a full disk.
    fn is_out_of_space(&self) -> bool;
}

impl WriteFailure for StorageError {
    fn is_out_of_space(&self) -> bool {
        self.is_out_of_space()
    }
}

impl WriteFailure for Arc<StorageError> {
    fn is_out_of_space(&self) -> bool {
        StorageError::is_out_of_space(self)
    }
}

impl WriteFailure for OpenError {
    fn is_out_of_space(&self) -> bool {
        matches!(self, Self::Storage(error) if error.is_out_of_space())
    }
}

impl LogDirectory {
    /// A directory without running log threads; [`start`](Self::start) starts them.
    pub fn new(options: DirectoryOptions) -> Self {
        let open_files = Arc::new(AtomicUsize::new(0));
        let hangs = Arc::new(HangDetector::new(Duration::from_millis(options.timing.replica_lag_ms)));
        let syncs = Arc::<SyncTimer>::default();
        let storage = CountedStorage {
            storage: options.storage,
            open_files: open_files.clone(),
            hangs: hangs.clone(),
            syncs: syncs.clone(),
        };
        let node_clock = Arc::new(NodeClock::new(options.clock));
        Self {
            storage: Arc::new(storage),
            open_files: OpenFiles::new(open_files, options.log_files_max),
            hangs,
            syncs,
            file_reads: Semaphore::new(FILE_READS_AT_ONCE_MAX),
            data_dir: options.data_dir,
            clock: ClockGuard::new(node_clock.clone()),
            node_clock,
            timing: options.timing,
            producer_expiration: options.producer_expiration,
            compaction_memory_bytes: options.compaction_memory_bytes,
            file_bytes_max: options.file_bytes_max.unwrap_or(u64::MAX),
            unsynced_bytes_max: UNSYNCED_BYTES_MAX,
            journal: OnceLock::new(),
            producer_memory: ProducerMemory::new(MemoryBudget::Producers.bytes()),
            #[cfg(feature = "sim")]
            faults: levada_log::PlantedFaults::default(),
            is_fenced: AtomicBool::new(false),
            fence: Mutex::default(),
            filled: Notify::new(),
            proposal_due: Notify::new(),
            run_queue: RunQueue::new(options.linger),
            tail_budget: Arc::new(TailCacheBudget::new(MemoryBudget::TailCache.bytes())),
            reads: ByteBudget::new(MemoryBudget::Reads.bytes(), limits::READ_BYTES_FREE),
            counters: PartitionCounters::default(),
        }
    }

    /// Plants faults in its logs, which a test must find.
    #[cfg(feature = "sim")]
    pub fn with_faults(self, faults: levada_log::PlantedFaults) -> Self {
        Self { faults, ..self }
    }

    /// Lowers the limit of a log's unsynced bytes, so that a test reaches it.
    #[cfg(feature = "sim")]
    pub fn with_unsynced_bytes_max(self, unsynced_bytes_max: u64) -> Self {
        Self { unsynced_bytes_max, ..self }
    }

    pub(crate) fn unsynced_bytes_max(&self) -> u64 {
        self.unsynced_bytes_max
    }

    /// Notified when a leader has a proposal that should not wait for the next heartbeat.
    pub fn proposal_due(&self) -> &Notify {
        &self.proposal_due
    }

    /// Opens the log of a partition in its directory, or creates it there.
    ///
    /// # Errors
    /// As [`PartitionLog::open`].
    pub fn open_log(
        &self,
        path: &Path,
        identity: LogIdentity,
        options: LogOptions,
        trust_clean_marker: bool,
    ) -> Result<(PartitionLog, Recovery), OpenError> {
        self.journal().map_or(Ok(()), |journal| journal.restore_waiting(identity))?;
        let storage = self.storage.clone();
        let now = self.time_range().latest;
        #[cfg(feature = "sim")]
        return PartitionLog::open_with_faults(storage, path, identity, options, now, trust_clean_marker, self.faults);
        #[cfg(not(feature = "sim"))]
        PartitionLog::open(storage, path, identity, options, now, trust_clean_marker)
    }

    /// Replays the journal, before any log is opened. From then on small appends share it, until it has `bytes_max`;
    /// zero: none do. `is_expected` and `raise_format` are those of [`Journal::open`] and its host. Blocks.
    ///
    /// # Errors
    /// As [`Journal::open`].
    pub fn open_journal(
        &self,
        bytes_max: u64,
        is_expected: bool,
        raise_format: Box<dyn Fn() -> bool + Send + Sync>,
    ) -> Result<(), OpenError> {
        let host = Box::new(DirectoryHost { logs_dir: self.logs_dir(), raise_format });
        let journal = Journal::open(self.storage.clone(), &self.data_dir, bytes_max, is_expected, host)?;
        assert!(self.journal.set(Arc::new(journal)).is_ok(), "the journal is opened once");
        Ok(())
    }

    /// The journal, once it is open.
    pub fn journal(&self) -> Option<&Arc<Journal>> {
        self.journal.get()
    }

    /// Empties the journal in one of its ways, such as [`Journal::empty`]. A failure fences the directory. Blocks.
    pub fn empty_journal(&self, empty: fn(&Journal) -> Result<(), Arc<StorageError>>) {
        match self.journal().map(|journal| empty(journal)) {
            Some(Err(error)) if error.is_out_of_files() => tracing::warn!(%error, "the journal is emptied later"),
            Some(Err(error)) => drop(self.fence(&error)),
            Some(Ok(())) | None => (),
        }
    }

    /// One permit for each read of a log file that may run.
    pub(crate) fn file_reads(&self) -> &Semaphore {
        &self.file_reads
    }

    /// The files that its logs hold open.
    pub(crate) fn open_files(&self) -> &OpenFiles {
        &self.open_files
    }

    pub(crate) fn hangs(&self) -> &Arc<HangDetector> {
        &self.hangs
    }

    /// The syncs of all its files and directories.
    pub fn sync_stats(&self) -> SyncStats {
        self.syncs.stats()
    }

    /// The memory that all reads share for the batches that they hold.
    pub fn reads(&self) -> &ByteBudget {
        &self.reads
    }

    /// The storage, with its open files counted and its changes checked for hangs.
    pub fn storage(&self) -> &Arc<dyn Storage> {
        &self.storage
    }

    /// The node's time of day. Deletions are decided by [`deletion_range`](Self::deletion_range).
    pub fn now(&self) -> Timestamp {
        self.clock.wall()
    }

    /// The range that contains the time of day: new data is stored with the latest time, and ages count up to the
    /// earliest.
    pub fn time_range(&self) -> TimeRange {
        self.clock.range()
    }

    /// Like [`time_range`](Self::time_range), for work that deletes stored data by age. While the machine's clock is
    /// skewed from the majority, the range begins in 1970, so that no data has an age.
    pub fn deletion_range(&self) -> TimeRange {
        let range = self.time_range();
        if self.node_clock.is_far() { TimeRange { earliest: Timestamp(0), ..range } } else { range }
    }

    /// The source of the node's time of day.
    pub fn node_clock(&self) -> &Arc<NodeClock> {
        &self.node_clock
    }

    /// The node's time of day, and whether it is trusted.
    pub fn clock(&self) -> &ClockGuard {
        &self.clock
    }

    /// Milliseconds that never go back.
    pub fn tick(&self) -> Tick {
        self.clock.tick()
    }

    /// How long a partition remembers a producer after its last append.
    pub fn producer_expiration(&self) -> Duration {
        self.producer_expiration
    }

    /// When followers count as silent or late.
    pub fn timing(&self) -> &ClusterTiming {
        &self.timing
    }

    /// The counters of its partitions since the start.
    pub fn counters(&self) -> &PartitionCounters {
        &self.counters
    }

    /// Bytes of all tail caches.
    pub fn tail_cache_bytes(&self) -> usize {
        self.tail_budget.used_bytes()
    }

    pub(crate) fn tail_budget(&self) -> &Arc<TailCacheBudget> {
        &self.tail_budget
    }

    /// Where the topics' logs are.
    pub fn logs_dir(&self) -> PathBuf {
        self.data_dir.join("log")
    }

    /// Where copies are kept for a while that are damaged, or that the metadata do not know.
    pub fn aside_dir(&self) -> PathBuf {
        self.data_dir.join("aside")
    }

    /// Where one topic's logs are. Topics' names never become file names.
    pub fn topic_dir(&self, topic: TopicId) -> PathBuf {
        self.logs_dir().join(topic.to_string())
    }

    /// Where one partition's log is.
    pub fn partition_dir(&self, topic: TopicId, partition: PartitionIndex) -> PathBuf {
        partition_dir(&self.logs_dir(), topic, partition)
    }

    /// A log's options. A retiring partition rolls at every maintenance, so that retention can remove all of it.
    pub fn log_options(&self, config: &TopicConfig, retiring: bool) -> LogOptions {
        let local_ms = local_retention(config).and_then(|limits| limits.ms).unwrap_or(i64::MAX);
        // Retention removes only sealed segments, and a quiet topic fills none.
        let retention_ms = if config.cleanup.delete { config.retention_ms.unwrap_or(i64::MAX) } else { i64::MAX };
        // Local retention loses no records, so it does not need small segments while appends are fast.
        let local_bytes = local_retention(config).and_then(|limits| limits.bytes);
        let local_roll_bytes = local_bytes.map(TopicConfig::segment_bytes_for);
        let roll_bytes = config.size_limit().map(|limit| limit.min(TopicConfig::segment_bytes_for(limit)));
        LogOptions {
            segment_bytes: config.effective_segment_bytes().min(self.file_bytes_max),
            roll_bytes: roll_bytes.into_iter().chain(local_roll_bytes).min(),
            segment_ms: if retiring { 1 } else { config.segment_ms.min(local_ms).min(retention_ms) },
            retention_bytes: config.retention_bytes,
            retention_ms: config.retention_ms,
            producer_expiration_ms: i64::try_from(self.producer_expiration.as_millis()).unwrap_or(i64::MAX),
            idempotency_keys_max: config.max_idempotency_keys,
            producer_memory: self.producer_memory.clone(),
            write_ahead_zeros: config.durability == Durability::Fsync,
            compaction: config.cleanup.compact.then_some(CompactionOptions {
                memory_bytes: self.compaction_memory_bytes,
                min_cleanable_dirty_ratio: config.min_cleanable_dirty_ratio,
                min_compaction_lag_ms: config.min_compaction_lag_ms,
                max_compaction_lag_ms: config.max_compaction_lag_ms.unwrap_or(i64::MAX),
                delete_retention_ms: config.delete_retention_ms,
            }),
            retains: config.cleanup.delete,
        }
    }

    /// Why writes are rejected, if they are.
    pub fn fenced(&self) -> Option<Arc<str>> {
        if !self.is_fenced.load(Ordering::Acquire) {
            return self.hung();
        }
        self.fence.lock().as_ref().map(|fence| fence.reason.clone())
    }

    /// Whether writes are rejected until a restart.
    pub fn has_failed(&self) -> bool {
        self.is_fenced.load(Ordering::Acquire) && self.fence.lock().as_ref().is_some_and(|fence| !fence.is_full)
    }

    /// Why writes are rejected, if the disk hangs. Nothing is lost by that, so it ends when the disk responds.
    pub fn hung(&self) -> Option<Arc<str>> {
        self.hangs.reason()
    }

    /// Returns when a disk that hung responds again. Only one task may wait for it.
    pub async fn wait_until_hang_ends(&self) {
        self.hangs.wait_for_end().await;
    }

    /// Whether writes are rejected only because the disk is full.
    pub fn is_full(&self) -> bool {
        self.is_fenced.load(Ordering::Acquire) && self.fence.lock().as_ref().is_some_and(|fence| fence.is_full)
    }

    /// Rejects all writes from now on: if the disk is full, until it has space; else until a restart. Returns the
    /// reason: the first one, unless it was a full disk and this is not.
    pub fn fence(&self, failure: &impl WriteFailure) -> Arc<str> {
        self.fence_as(failure, failure.is_out_of_space())
    }

    /// Like [`fence`](Self::fence), for any reason. `is_full` is whether the only reason is a full disk.
    pub fn fence_as(&self, reason: &impl Display, is_full: bool) -> Arc<str> {
        let mut fence = self.fence.lock();
        match &*fence {
            Some(fence) if is_full || !fence.is_full => fence.reason.clone(),
            _ => {
                let reason: Arc<str> = reason.to_string().into();
                *fence = Some(Fence { reason: reason.clone(), is_full });
                self.is_fenced.store(true, Ordering::Release);
                if is_full {
                    tracing::error!(%reason, "the disk is full: writes are rejected until it has space");
                    self.filled.notify_one();
                } else {
                    tracing::error!(%reason, "the log directory rejects writes until a restart");
                }
                reason
            }
        }
    }

    /// Accepts writes again after a full disk.
    pub fn end_full_disk(&self) {
        let mut fence = self.fence.lock();
        if fence.take_if(|fence| fence.is_full).is_some() {
            self.is_fenced.store(false, Ordering::Release);
            tracing::info!("the disk has space again: writes are accepted");
        }
    }

    /// Returns when the disk has become full.
    pub async fn wait_until_full(&self) {
        self.filled.notified().await;
    }

    /// The work that waits for log threads.
    pub(crate) fn run_queue(&self) -> &RunQueue {
        &self.run_queue
    }

    pub fn start(self: &Arc<Self>) -> LogThreads {
        LogThreads::start(self)
    }
}
