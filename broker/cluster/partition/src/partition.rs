//! A partition: its log with the owner and its queue, its marks, tail cache and waiting readers.
//!
//! Only the owner appends to the log: one thread at a time. A partition has no task or thread of its own, so an idle
//! one costs only memory.

mod committing;
mod compaction;
mod conflicts;
mod fetch;
mod following;
mod leading;
mod mapped;
mod misplaced;
mod owner;
mod queue;
mod reading;
mod repeats;
mod retention;
mod role;
mod round;
mod settling;
mod tail_cache;
mod tier;
mod waiters;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use levada_log::{
    EvictionCause, LogIdentity, LogOptions, LogReader, LogSnapshot, OpenError, PartitionLog, ProducerState, Removal,
    StorageError,
};
use levada_model::{Durability, LeaderEpoch, Offset, PartitionIndex, Timestamp, TimestampType, TopicConfig, TopicId};
use levada_replication::Stage;
use levada_threads::{WatchedValue, is_simulated};
use parking_lot::{Condvar, Mutex, MutexGuard};

pub use compaction::{CompactError, CompactionHold, CompactionLimit, CompactionPause, PassFailure, remedy};
pub use conflicts::Conflicts;
pub use fetch::{ChangedPartitions, FetchPosition, FetchReply, Fetcher, LeaderMarks, PartitionKey};
pub(crate) use following::ReceivedReply;
pub use mapped::MappedBatches;
pub use misplaced::PartitionUnavailable;
pub use queue::{Acks, AppendResult, AppendResults, NewAppend, PendingAppend, StopReason};
pub use reading::Isolation;
pub use repeats::Repeat;
pub use role::Assignment;
pub(crate) use round::store_round;
pub(crate) use tail_cache::TailCacheBudget;
pub use tier::UploadRange;
pub(crate) use tier::local_retention;
pub use waiters::{WaitingReader, WaitingReaders};

use crate::open_files::LogUse;
use crate::{AppendCounters, LogDirectory, NextReport, PartitionError};
use committing::Committing;
use compaction::Compaction;
use misplaced::MisplacedLog;
use queue::Queue;
use role::{Replica, Role};
use tail_cache::TailCache;
use tier::Tier;

/// One partition on this node.
pub struct Partition {
    topic: TopicId,
    index: PartitionIndex,
    /// The first offset of a new log.
    start_at: Offset,
    path: PathBuf,
    directory: Arc<LogDirectory>,
    /// The log. `None` if the partition is closed, or if its directory has another partition's log.
    log: Mutex<Option<PartitionLog>>,
    misplaced: Option<MisplacedLog>,
    reader: LogReader,
    usage: LogUse,
    appended: AppendCounters,
    next_report: NextReport,
    queue: Mutex<Queue>,
    /// Signalled when the queue has become idle.
    idle: Condvar,
    page_cache: AtomicBool,
    append_time: AtomicBool,
    /// Whether records need a key, because the log is or will soon be compacted. Changed only while the log is held.
    keyed_only: AtomicBool,
    compaction: Compaction,
    leader_epoch: AtomicI32,
    replica: Mutex<Replica>,
    /// Notified when the role has changed, or a leader may have settled. Never while `replica` is locked.
    role_changes: WatchedValue<()>,
    committing: Committing,
    /// Whether records were written and their segment was not synced. They may be in the journal.
    dirty: AtomicBool,
    /// Whether a log thread settles the log, or is scheduled to.
    settles: AtomicBool,
    /// How long the next write waits, because much is unsynced.
    pause_ns: AtomicU64,
    tail: Arc<TailCache>,
    tier: Tier,
    waiters: Arc<WaitingReaders>,
    /// Readers that wait for any partition of the topic. None until the partition is added to its topic.
    topic_readers: OnceLock<Arc<WaitingReaders>>,
}

/// Everything needed to open a partition.
pub struct PartitionSpec<'a> {
    pub topic: TopicId,
    /// The number within the topic.
    pub index: PartitionIndex,
    pub config: &'a TopicConfig,
    /// The partition's row in the metadata.
    pub assignment: Assignment<'a>,
    /// The readers that wait for it. They may have begun to wait before this node had a replica.
    pub waiters: Arc<WaitingReaders>,
    /// Whether all logs of the directory were closed before the start.
    pub clean: bool,
    /// Whether its directory was missing at the start of the node.
    pub was_missing: bool,
}

impl Partition {
    /// Opens and recovers the partition's log, or creates it. Its records are synced if the topic promises that, before
    /// they can be read. Blocks.
    ///
    /// # Errors
    /// When the disk fails. If the log is another partition's or cannot be opened, the partition opens and is
    /// unavailable.
    pub fn open(directory: &Arc<LogDirectory>, spec: &PartitionSpec<'_>) -> Result<Arc<Self>, OpenError> {
        let path = directory.partition_dir(spec.topic, spec.index);
        let row = spec.assignment.view.row;
        let options = directory.log_options(spec.config, row.stage == Stage::Retiring);
        let page_cache = spec.config.durability == Durability::PageCache;
        let (mut log, misplaced) = match open_log(directory, &path, options, spec) {
            Ok(log) => (Some(log), None),
            Err(error) => (None, Some(MisplacedLog::of(spec.index, error, row.replicas.len() > 1)?)),
        };
        let reader = log.as_ref().map_or_else(LogReader::empty, PartitionLog::reader);
        if let Some(log) = &mut log {
            if !page_cache && log.marks().synced_end < log.marks().log_end {
                log.sync()?;
            }
            // Sealed segments are measured once: here, and not on the thread of the first caller that needs their
            // sizes.
            let _ = reader.size_bytes();
        }
        // The process that stopped cleanly has seen it.
        let known_election = if spec.clean { row.unclean } else { None };
        let partition = Self {
            topic: spec.topic,
            start_at: row.start_at,
            index: spec.index,
            path,
            directory: directory.clone(),
            reader,
            usage: LogUse::default(),
            appended: AppendCounters::default(),
            next_report: NextReport::default(),
            log: Mutex::new(log),
            misplaced,
            queue: Mutex::default(),
            idle: Condvar::new(),
            page_cache: AtomicBool::new(page_cache),
            append_time: AtomicBool::new(spec.config.timestamp_type == TimestampType::LogAppendTime),
            keyed_only: AtomicBool::new(spec.config.cleanup.compact),
            compaction: Compaction::default(),
            leader_epoch: AtomicI32::new(row.leader_epoch.0),
            replica: Mutex::new(Replica::new(spec.was_missing, known_election)),
            role_changes: WatchedValue::default(),
            committing: Committing::default(),
            dirty: AtomicBool::new(false),
            settles: AtomicBool::new(false),
            pause_ns: AtomicU64::new(0),
            tail: Arc::new(TailCache::new(directory.tail_budget().clone())),
            tier: Tier::new(spec.config),
            waiters: spec.waiters.clone(),
            topic_readers: OnceLock::new(),
        };
        partition.set_retiring(row.stage == Stage::Retiring);
        partition.assign(&spec.assignment)?;
        partition.close_files();
        Ok(Arc::new(partition))
    }

    pub fn key(&self) -> PartitionKey {
        (self.topic, self.index)
    }

    /// The offset after the last one written, committed or not.
    pub fn log_end(&self) -> Offset {
        self.reader.log_end()
    }

    /// Whether all its records are decided, and this process has written none at or after this time.
    pub fn is_silent_since(&self, time: Timestamp) -> bool {
        self.last_stable_offset() == self.log_end() && self.reader.last_append() < Some(time)
    }

    /// See [`LogReader::forgotten_ids`].
    pub fn forgotten_ids(&self, now: Timestamp) -> Option<EvictionCause> {
        self.reader.forgotten_ids(now)
    }

    /// The counters of what the partition has stored since the start.
    pub fn appended(&self) -> &AppendCounters {
        &self.appended
    }

    /// Makes the partition also notify the readers of the whole topic.
    pub fn join_topic(&self, readers: &Arc<WaitingReaders>) {
        // A partition never changes its topic.
        self.topic_readers.get_or_init(|| readers.clone());
    }

    /// The number within the topic.
    pub fn index(&self) -> PartitionIndex {
        self.index
    }

    /// The directory of its log.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The offset after the last tombstone or marker that compaction has removed. A reader before it may have missed
    /// one.
    pub fn dropped_end(&self) -> Offset {
        self.reader.dropped_end()
    }

    /// What compaction has removed from its log.
    pub fn removal(&self) -> Removal {
        self.reader.removal()
    }

    /// The epoch that new batches get.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.leader_epoch.load(Ordering::Acquire))
    }

    /// Bytes of all segments.
    pub fn size_bytes(&self) -> u64 {
        self.reader.size_bytes()
    }

    /// The reader of its files. Its calls block, and so may this one.
    pub fn reader(self: &Arc<Self>) -> &LogReader {
        self.directory.open_files().note_use(self);
        self.directory.open_files().make_room();
        &self.reader
    }

    /// How many ranges of damage are known.
    pub fn damage_count(&self) -> usize {
        self.reader.damage_count()
    }

    pub(crate) fn usage(&self) -> &LogUse {
        &self.usage
    }

    pub(crate) fn directory(&self) -> &Arc<LogDirectory> {
        &self.directory
    }

    /// Closes the log's files. Returns false if another thread uses the log. Blocks if records have to be synced.
    pub fn close_files(&self) -> bool {
        let Some(mut log) = self.log.try_lock() else { return false };
        let Some(log) = &mut *log else { return true };
        if log.is_settling() {
            return false;
        }
        // If a write fails after its file was closed, the error may never be reported.
        if let Err(error) = self.flush(log) {
            self.directory.fence(&error);
            return false;
        }
        log.close_files();
        true
    }

    /// The offset that a reader of this isolation must not pass.
    pub fn bound(&self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::ReadCommitted => self.last_stable_offset(),
            Isolation::ReadUncommitted => self.high_watermark(),
        }
    }

    /// Offsets between a reader's position and its bound, without removed ones.
    pub fn lag(&self, next: Offset, isolation: Isolation) -> u64 {
        self.bound(isolation).0.saturating_sub(next.max(self.log_start()).0)
    }

    /// Readers that wait here.
    pub fn waiters(&self) -> &Arc<WaitingReaders> {
        &self.waiters
    }

    /// Appends that wait for the owner.
    pub fn waiting_appends(&self) -> usize {
        self.queue.lock().len()
    }

    /// Whether the next append is accepted, if it has at most half of the bytes that may wait.
    pub fn has_room(&self) -> bool {
        !self.committing.is_full() && self.queue.lock().has_room()
    }

    /// Changes settings and whether appends are accepted. If the topic begins to promise `fsync`, earlier records
    /// are synced. Blocks.
    pub fn reconfigure(&self, config: &TopicConfig, retiring: bool) -> Result<(), Arc<StorageError>> {
        let page_cache = config.durability == Durability::PageCache;
        self.append_time.store(config.timestamp_type == TimestampType::LogAppendTime, Ordering::Release);
        {
            let mut log = self.log.lock();
            self.page_cache.store(page_cache, Ordering::Release);
            self.tier.reconfigure(config);
            self.keyed_only.store(config.cleanup.compact, Ordering::Release);
            if let Some(log) = &mut *log {
                log.set_options(self.directory.log_options(config, retiring));
                if !page_cache {
                    log.allow_unsynced_rolls(false);
                    self.flush(log)?;
                }
                self.report_safe_end(&log.marks());
            }
        }
        self.set_retiring(retiring);
        Ok(())
    }

    /// A partition stays stopped while a proposal to drop it may be applied.
    fn set_retiring(&self, retiring: bool) {
        let stopped = &mut self.queue.lock().stopped;
        *stopped = retiring.then(|| stopped.unwrap_or(StopReason::Retiring));
    }

    /// Makes a partition that was stopped to be dropped a retiring one again.
    pub fn cancel_dropping(&self) {
        if let Some(why @ StopReason::Dropping) = &mut self.queue.lock().stopped {
            *why = StopReason::Retiring;
        }
    }

    /// Accepts no more appends, and returns when all accepted ones are stored or rejected. Unless the partition
    /// retires, results that wait for the high watermark become errors. Blocks.
    pub fn stop_appends(&self, why: StopReason) {
        let mut queue = self.queue.lock();
        queue.stopped = Some(why);
        while !queue.is_idle() {
            if is_simulated() {
                let has_run = MutexGuard::unlocked(&mut queue, || self.directory.run_queue().run_now());
                assert!(has_run, "a queue with an owner is scheduled");
            } else {
                self.idle.wait(&mut queue);
            }
        }
        drop(queue);
        if !matches!(why, StopReason::Retiring | StopReason::Dropping) {
            self.committing.fail_waiting(&PartitionError::Uncommitted(self.index));
        }
    }

    /// Recovers the log if its last write found no space. Meanwhile the directory must reject writes. Returns false if
    /// a compaction has to end first. Blocks.
    pub fn reopen(&self) -> Result<bool, OpenError> {
        let mut held = self.log.lock();
        let Some(log) = held.as_mut().filter(|log| log.is_out_of_space()) else { return Ok(true) };
        if self.is_compacting() {
            return Ok(false);
        }
        log.reopen(self.directory.time_range().latest)?;
        self.dirty.store(false, Ordering::Release);
        // The log may have records now that were not acknowledged.
        self.follow_changed_log(log)?;
        Ok(true)
    }

    /// Syncs the records that are written now, and then does the work with the log. Appends continue during the sync.
    fn with_synced<T>(
        &self,
        work: impl FnOnce(&mut PartitionLog) -> Result<T, Arc<StorageError>>,
    ) -> Result<Option<T>, Arc<StorageError>> {
        self.sync_beside()?;
        self.with_log(work)
    }

    /// Does the work with the log. Returns none if the log is closed. A thread that waits for the log gets it next,
    /// even if this is called again at once.
    fn with_log<T>(
        &self,
        work: impl FnOnce(&mut PartitionLog) -> Result<T, Arc<StorageError>>,
    ) -> Result<Option<T>, Arc<StorageError>> {
        let mut held = self.log.lock();
        let Some(log) = &mut *held else { return Ok(None) };
        log.raise_high_watermark(self.high_watermark());
        let done = work(log);
        MutexGuard::unlock_fair(held);
        done.map(Some)
    }

    fn flush(&self, log: &mut PartitionLog) -> Result<(), Arc<StorageError>> {
        if self.dirty.swap(false, Ordering::AcqRel) {
            log.sync()?;
            self.directory.counters().syncs.add(1);
        }
        Ok(())
    }

    /// The producers that the log remembers, by id. Blocks.
    pub fn producer_states(&self) -> Vec<ProducerState> {
        self.log.lock().as_ref().map(|log| log.producer_states()).unwrap_or_default()
    }

    /// Sets whether records need a key. Returns the end of the log at that moment: records below it were stored before.
    /// Blocks.
    pub fn require_keys(&self, required: bool) -> Offset {
        let log = self.log.lock();
        self.keyed_only.store(required, Ordering::Release);
        log.as_ref().map_or(self.log_start(), |log| log.marks().log_end)
    }

    /// Closes the log after [`stop_appends`](Self::stop_appends), so that the next start need not check it. Blocks.
    pub fn close(&self) -> Result<(), Arc<StorageError>> {
        let Some(mut log) = self.log.lock().take() else { return Ok(()) };
        log.raise_high_watermark(self.high_watermark());
        log.close()
    }

    /// Drops the log as it is, because its directory is deleted next. Blocks.
    pub fn abandon(&self) {
        let log = self.log.lock().take();
        if let Some(Err(error)) = log.map(|mut log| log.leave_journal()) {
            // Also on a full disk: no new log in this directory may be written before a replay has dropped the entries.
            self.directory.fence_as(&error, false);
        }
        self.replica.lock().role = Role::Idle;
        self.announce_role();
        self.waiters.wake_all();
    }
}

fn open_log(
    directory: &LogDirectory,
    path: &Path,
    options: LogOptions,
    spec: &PartitionSpec<'_>,
) -> Result<PartitionLog, OpenError> {
    let identity = LogIdentity { topic: spec.topic, partition: spec.index };
    let (mut log, recovery) = directory.open_log(path, identity, options, spec.clean)?;
    let start_at = spec.assignment.view.row.start_at;
    if start_at > Offset(0) {
        log.begin_at(start_at);
    }
    // The partition was dropped and added again while this node was away.
    if log.marks().log_start < start_at {
        log.begin_from(&LogSnapshot::empty(start_at))?;
    }
    if recovery.cut_bytes > 0 || !recovery.damage.is_empty() {
        tracing::warn!(path = %path.display(), ?recovery, "the log was recovered");
    }
    Ok(log)
}
