//! Compaction of logs: a task that compacts them when they need it, and when a client requests it.
//!
//! One pass runs at a time, so that one setting limits the memory of all: requested passes first, then the logs that
//! need one, the dirtiest first. Not here: what a pass does (`levada_log`), and what a partition knows about its passes
//! (`levada_partition`).

mod history;
mod replicas;
mod requests;
mod types;

use std::cmp::Reverse;
use std::sync::{Arc, Weak};
use std::time::Duration;

use levada_engine_errors::TopicError;
use levada_log::{CompactionPass, CompactionState, Journal, UncompactedReason};
use levada_metadata::UnreadRecords;
use levada_model::{Offset, PartitionIndex, TopicName, Vital, ordered};
use levada_node_context::Context;
use levada_partition::{CompactError, CompactionHold, FenceError, Partition, PassFailure, remedy};
use levada_running_coordinators::{GroupKind, Kind, TransactionKind};
use levada_threads::{run_blocking, spawn_task};
use levada_topic_catalog::{Topic, TopicState};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};

use requests::Requests;

pub(crate) use history::{HasCompacted, may_be_compacted};
pub(crate) use replicas::{CompactReplicas, CompactionStates};
pub use types::{CompactedPartition, CompactedTopic, CompactionFailure, PartitionCompaction};

/// The least time between two searches for failed logs that can be retried, whatever a clock says.
const RETRY_SEARCH_MIN: Duration = Duration::from_secs(1);
/// The log of a coordinator rolls early from this size on. A roll and its passes cost some dozens of syncs.
const EARLY_ROLL_BYTES: u64 = 1 << 20;
/// Like `EARLY_ROLL_BYTES`, for one log in each interval. So a quiet node keeps these logs smaller, at a fixed price.
const FIRST_EARLY_ROLL_BYTES: u64 = 64 << 10;

/// The result of a requested pass.
type PassResult = Result<Option<CompactionPass>, CompactError>;

/// Compacts the logs of an engine.
pub(crate) struct Compaction {
    context: Arc<Context>,
    cleaner: Arc<Cleaner>,
}

/// The work of the task. It does not keep an engine alive.
#[derive(Default)]
struct Cleaner {
    context: Weak<Context>,
    work: Mutex<Work>,
    woken: Notify,
    /// Held during a pass.
    pass: Mutex<()>,
}

#[derive(Default)]
struct Work {
    requests: Requests<Partition, PassResult>,
    stopping: bool,
}

impl Compaction {
    /// Starts the task, if there is a runtime. It ends when the compaction is stopped; during a pass it keeps only
    /// the partition alive.
    pub(crate) fn start(context: &Arc<Context>, interval: Duration) -> Self {
        let cleaner = Arc::new(Cleaner { context: Arc::downgrade(context), ..Cleaner::default() });
        match Handle::try_current() {
            Ok(runtime) => {
                spawn_task(&runtime, compact_until_stopped(cleaner.clone(), interval));
            }
            Err(_) => tracing::debug!("without a runtime, logs are compacted only on demand"),
        }
        Self { context: context.clone(), cleaner }
    }

    /// Compacts a topic now: rolls its active segments, and compacts also what is clean. Waits at most `wait` for the
    /// result; the passes continue after that. Requests share a pass that has not begun. Partitions that are dropped
    /// meanwhile are left out. With `accept_loss`, damaged records are replaced by a gap instead of failing the pass.
    ///
    /// # Errors
    /// See [`TopicError`]; [`TopicError::CompactionFailed`] or [`TopicError::Damaged`] if a partition could not be
    /// compacted (others may be).
    pub(crate) async fn compact_topic(
        &self,
        name: &TopicName,
        wait: Duration,
        accept_loss: bool,
    ) -> Result<CompactedTopic, TopicError> {
        let topic = self.context.catalog.get(name).ok_or_else(|| TopicError::NotFound(name.clone()))?;
        let state = topic.state_full();
        if !state.config.cleanup.compact {
            return Err(TopicError::NotCompacted(name.clone()));
        }
        if let Some(reason) = self.context.directory.fenced() {
            return Err(TopicError::Fenced(FenceError::new(reason)));
        }
        if accept_loss {
            state.replicas().for_each(|partition| partition.accept_loss());
        }
        let waits = !wait.is_zero();
        let requested: Vec<_> =
            state.replicas().map(|partition| (self.cleaner.request(&partition, waits), partition)).collect();
        let mut compacted = CompactedTopic { partitions: Vec::new(), is_done: true };
        let mut failed = Vec::new();
        let deadline = Instant::now() + wait;
        for (result, partition) in requested {
            match result_until(deadline, result).await {
                None => compacted.is_done = false,
                Some(Ok(pass)) => compacted.partitions.push(CompactedPartition::new(partition.index(), pass)),
                Some(Err(error)) => failed.push((partition, error)),
            }
        }
        // A client that erases a record expects that no copy is left now. Otherwise the next maintenance does this.
        if compacted.is_done && failed.is_empty() {
            let directory = self.context.directory.clone();
            run_blocking(move || directory.empty_journal(Journal::erase)).await;
        }
        let error = failed.into_iter().find_map(|(partition, error)| self.topic_error(&topic, &partition, error));
        error.map_or(Ok(compacted), Err)
    }

    /// How far this node's replicas of a topic are compacted, by number; empty if the topic is not compacted.
    async fn states(&self, state: Arc<TopicState>) -> Vec<(PartitionIndex, PartitionCompaction)> {
        if !state.config.cleanup.compact {
            return Vec::new();
        }
        let context = self.context.clone();
        run_blocking(move || state.replicas().filter_map(|replica| partition_compaction(&context, &replica)).collect())
            .await
    }

    /// Compacts the logs that need it now, as the task does at every interval. Blocks.
    pub(crate) fn run(&self) {
        roll_coordinator_logs(&self.context);
        self.cleaner.compact(logs_to_compact(&self.context));
    }

    /// Ends the task after the pass that runs, and drops all requests.
    pub(crate) fn stop(&self) {
        let mut work = self.cleaner.work.lock();
        work.stopping = true;
        work.requests.clear();
        self.cleaner.woken.notify_one();
    }

    /// The error for a requested pass that failed; `None` if the partition was dropped from the topic, which is no
    /// failure.
    fn topic_error(&self, topic: &Topic, partition: &Arc<Partition>, error: CompactError) -> Option<TopicError> {
        Some(match error {
            CompactError::Failed(reason) => TopicError::CompactionFailed {
                topic: topic.name().clone(),
                partition: partition.index(),
                reason: reason.to_string(),
            },
            CompactError::Damaged(damage) => TopicError::Damaged {
                topic: topic.name().clone(),
                partition: partition.index(),
                reason: remedy(damage),
            },
            CompactError::Unavailable(error) => error.into(),
            CompactError::Fenced(reason) => TopicError::Fenced(FenceError::new(reason)),
            CompactError::Gone if self.context.is_closing() => TopicError::Closing,
            CompactError::Gone if topic.is_deleted() => TopicError::NotFound(topic.name().clone()),
            CompactError::Gone => match self.context.directory.fenced() {
                Some(reason) => TopicError::Fenced(FenceError::new(reason)),
                None if topic.state().replicas().all(|other| !Arc::ptr_eq(&other, partition)) => return None,
                // Nothing else ends a log that its topic has.
                None => TopicError::Closing,
            },
        })
    }
}

impl Cleaner {
    /// Requests a pass over a partition. Returns where its result comes, if the caller waits for it.
    fn request(&self, partition: &Arc<Partition>, waits: bool) -> Option<watch::Receiver<Option<PassResult>>> {
        let mut work = self.work.lock();
        if work.stopping {
            // The channel is closed at once.
            return waits.then(|| watch::Sender::new(None).subscribe());
        }
        let result = work.requests.push(partition);
        let result = waits.then(|| result.subscribe());
        self.woken.notify_one();
        result
    }

    fn is_stopping(&self) -> bool {
        self.work.lock().stopping
    }

    /// One pass over each of these logs, forced or not. Requested passes come first at any time.
    fn compact(&self, logs: Vec<(Arc<Partition>, bool)>) {
        for (partition, forced) in logs {
            self.compact_requested();
            if self.is_stopping() {
                return;
            }
            // The partition keeps a failure, and is retried after a wait.
            let _ = self.run_pass(&partition, forced);
        }
    }

    fn compact_requested(&self) {
        loop {
            let Some((partition, result)) = self.work.lock().requests.pop() else { return };
            result.send_replace(Some(self.run_pass(&partition, true)));
        }
    }

    /// Tombstones wait for the topic's table, as retention does. Otherwise the table would keep the row of a deleted
    /// key. Unless the pass is forced, the records that a processor has not read wait too, up to an age.
    fn run_pass(&self, partition: &Partition, forced: bool) -> PassResult {
        let _pass = self.pass.lock();
        let (topic, index) = partition.key();
        let image = self.context.upgrade().ok_or(CompactError::Gone)?.metadata.image();
        let unread = if forced { UnreadRecords::NONE } else { image.unread_records(topic, index) };
        let aged_end = if unread == UnreadRecords::NONE { Offset(0) } else { partition.end_of_compaction_holds()? };
        let kept_from = image.kept_from(topic, index).min(unread.tombstones_from.max(aged_end));
        let versions_from = unread.versions_from.max(aged_end);
        partition.compact(forced, CompactionHold { tombstones_from: kept_from, versions_from })
    }
}

async fn compact_until_stopped(cleaner: Arc<Cleaner>, interval: Duration) {
    let _vital = Vital;
    let mut next = Instant::now() + interval;
    loop {
        let is_requested = timeout_at(next, cleaner.woken.notified()).await.is_ok();
        if cleaner.is_stopping() {
            return;
        }
        let cleaner = cleaner.clone();
        if is_requested {
            run_blocking(move || cleaner.compact_requested()).await;
            continue;
        }
        let retry_in = run_blocking(move || {
            cleaner.compact_requested();
            roll_coordinator_logs(&*cleaner.context.upgrade()?);
            let logs = logs_to_compact(&*cleaner.context.upgrade()?);
            cleaner.compact(logs);
            Some(retry_in(&*cleaner.context.upgrade()?))
        });
        let Some(retry_in) = retry_in.await else { return };
        next = Instant::now() + interval.min(retry_in.unwrap_or(interval));
    }
}

/// The result of a requested pass; `None` if it is not known at the deadline, or the caller does not wait.
async fn result_until(deadline: Instant, result: Option<watch::Receiver<Option<PassResult>>>) -> Option<PassResult> {
    let mut result = result?;
    let received = timeout_at(deadline, result.wait_for(Option::is_some)).await.ok()?;
    // The channel is closed if the task ended before the pass.
    received.map_or(Some(Err(CompactError::Gone)), |received| received.clone())
}

/// How far a partition is compacted; none if it is not, or was dropped. Blocks.
fn partition_compaction(
    context: &Context,
    partition: &Arc<Partition>,
) -> Option<(PartitionIndex, PartitionCompaction)> {
    let failure = partition.compaction_failure();
    let failure =
        failure.map(|PassFailure { reason, since, retry_at, .. }| CompactionFailure { reason, since, retry_at });
    let compaction = match compaction_state(context, partition) {
        Ok(state) => {
            let CompactionState { dirty_bytes, dirty_ratio, first_dirty, uncompacted, .. } = state?;
            PartitionCompaction { dirty_bytes, dirty_ratio, cleaned_to: first_dirty, uncompacted, failure }
        }
        // The log cannot be read, so the next pass fails for the same reason.
        Err(reason) => {
            let now = context.directory.now();
            let failure = failure.unwrap_or(CompactionFailure { reason, since: now, retry_at: now });
            PartitionCompaction { failure: Some(failure), ..PartitionCompaction::default() }
        }
    };
    Some((partition.index(), compaction))
}

fn compaction_state(context: &Context, partition: &Arc<Partition>) -> Result<Option<CompactionState>, Arc<str>> {
    let now = context.directory.deletion_range().earliest;
    let state = partition.reader().compaction_state(now, partition.last_stable_offset());
    state.map_err(|error| error.to_string().into())
}

/// A start reads the whole log of each coordinator, and no pass cleans an active segment. Blocks.
fn roll_coordinator_logs(context: &Context) {
    let mut logs = Vec::new();
    for topic in [GroupKind::topic(), TransactionKind::topic()].iter().filter_map(|name| context.catalog.get(name)) {
        logs.extend(topic.state_full().replicas());
    }
    logs.sort_by_cached_key(|log| Reverse(log.size_bytes()));
    let mut bytes_min = FIRST_EARLY_ROLL_BYTES;
    for log in logs {
        // A failure fences the directory, or the next interval tries again.
        if log.roll_if_outgrown(bytes_min) == Ok(true) {
            bytes_min = EARLY_ROLL_BYTES;
        }
    }
}

/// Partitions to compact now: first those with records that have waited for the configured time, then the dirtiest.
/// Each comes with whether its pass is forced.
fn logs_to_compact(context: &Context) -> Vec<(Arc<Partition>, bool)> {
    let mut found = Vec::new();
    for partition in compacted_partitions(context) {
        if partition.compaction_backoff_ms().is_some_and(|ms| ms > 0) {
            continue;
        }
        match compaction_state(context, &partition) {
            Ok(None) => (),
            Ok(Some(state)) => {
                let forced = is_erasure_due(context, &partition, &state);
                found.push((rank(&state), (partition, forced)));
            }
            Err(reason) => partition.note_failure(&reason),
        }
    }
    ordered::sort_by(&mut found, |(a, _), (b, _)| b.partial_cmp(a).expect("a ratio is a number"));
    found.into_iter().map(|(_, log)| log).collect()
}

/// Whether a forced pass helps to remove a column that has left a mirrored table. That takes two passes: the first one
/// seals the segment with the end of the mirror's copy, and the second one cleans that segment when it is old enough.
fn is_erasure_due(context: &Context, partition: &Partition, state: &CompactionState) -> bool {
    let image = context.metadata.image();
    let migrations = image.topics.by_id(partition.key().0).and_then(|(name, _)| image.migrations_of(name));
    let Some(end) = migrations.and_then(|migrations| migrations.erasure_end) else { return false };
    let last = state.uncompacted.iter().find(|stretch| stretch.from < end && end <= stretch.to);
    last.is_some_and(|stretch| match stretch.reason {
        UncompactedReason::Active | UncompactedReason::Ratio | UncompactedReason::Due => true,
        UncompactedReason::Lag | UncompactedReason::Bound => false,
    })
}

/// Logs that need a pass come before those that may only have an old active segment, then the dirtier.
fn rank(state: &CompactionState) -> (bool, f64) {
    let is_due = state.uncompacted.iter().any(|stretch| stretch.reason == UncompactedReason::Due);
    (is_due, state.dirty_ratio)
}

/// The time until the first failed log is retried.
fn retry_in(context: &Context) -> Option<Duration> {
    let waits = compacted_partitions(context).into_iter().filter_map(|partition| partition.compaction_backoff_ms());
    waits.min().map(|ms| Duration::from_millis(ms).max(RETRY_SEARCH_MIN))
}

/// The partitions of all compacted topics.
fn compacted_partitions(context: &Context) -> Vec<Arc<Partition>> {
    let topics = context.catalog.topics();
    let states = topics.iter().map(|topic| topic.state_full()).filter(|state| state.config.cleanup.compact);
    let partitions = states.flat_map(|state| state.replicas().collect::<Vec<_>>());
    partitions.filter(|partition| partition.is_available()).collect()
}
