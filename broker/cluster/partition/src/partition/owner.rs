//! The owner's work: take all waiting appends as one group, stage it, write it with one call, sync it where the topic
//! promises that, and report how far the log is safe. The results are sent when the records are committed.
//!
//! The records and the end of a transaction are synced in every topic.
//!
//! In `page-cache` topics the producer that finds the queue idle stores the waiting appends on its own thread, for a
//! few groups at most and never if that may need a sync. Everywhere else a log thread of the directory does it. While
//! one group is written, the next one forms. Not here: how small groups of several partitions share a sync (`round`),
//! and the syncs that no append waits for (`settling`).

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use levada_log::{
    AbortedTransaction, Append, AppendError, Appended, Batch, BatchHeader, Marker, PartitionLog, SequenceCheck,
    StorageError, TransactionEnd,
};
use levada_model::{ClusterCause, ClusterError, LeaderEpoch, Offset, TimeRange, Timestamp};
use parking_lot::MutexGuard;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::queue::{Pending, Queue};
use crate::log_threads::Job;
use crate::{
    Acks, AppendResult, AppendResults, FenceError, NewAppend, Partition, PartitionError, PendingAppend, StopReason,
};

/// Groups that a producer stores at most on its own thread before a log thread continues.
const INLINE_GROUPS_MAX: usize = 3;

impl Partition {
    /// Gives an append to the owner. From then on it is stored even if the client disconnects. A partition that retires
    /// still accepts the ends of its transactions.
    ///
    /// # Errors
    /// When it is not accepted. Then nothing of it is stored.
    pub fn push(self: &Arc<Self>, append: NewAppend) -> Result<PendingAppend, PartitionError> {
        self.enqueue(append.is_without_records(), append)
    }

    /// Like [`push`](Self::push), even if the partition retires, for a producer that cannot know that.
    ///
    /// # Errors
    /// As [`push`](Self::push).
    pub fn push_also_if_retiring(self: &Arc<Self>, append: NewAppend) -> Result<PendingAppend, PartitionError> {
        self.enqueue(true, append)
    }

    fn enqueue(self: &Arc<Self>, also_if_retiring: bool, append: NewAppend) -> Result<PendingAppend, PartitionError> {
        self.check_available()?;
        if let Some(reason) = self.directory.fenced() {
            return Err(self.fenced_error(reason, false));
        }
        let (pending, results) = Pending::new(append);
        let mut queue = self.queue.lock();
        if let Some(why) = queue.stopped.filter(|why| *why != StopReason::Retiring || !also_if_retiring) {
            return Err(why.error(self.index));
        }
        let was_waiting = queue.waits_for_next();
        if self.committing.is_full() || queue.push(pending).is_err() {
            return Err(PartitionError::Overloaded(self.index));
        }
        if !std::mem::replace(&mut queue.has_owner, true) {
            drop(queue);
            if self.is_inline() {
                self.store_inline();
            } else {
                self.schedule(Job::Append);
            }
        } else if was_waiting && !queue.waits_for_next() {
            drop(queue);
            self.end_round_wait();
        }
        Ok(results)
    }

    /// Lets the appends of all partitions begin that [wait for a next one](NewAppend::waits_for_next).
    pub fn end_round_wait(&self) {
        self.directory.run_queue().end_round_wait(self);
    }

    /// Lets the waiting appends wait a moment longer, because `appends` more are coming.
    pub fn extend_round_wait(&self, appends: u32) {
        self.directory.run_queue().extend_round_wait(appends);
    }

    /// Waits for all accepted appends: its result comes after theirs. None if all have results.
    pub fn append_barrier(self: &Arc<Self>) -> Option<PendingAppend> {
        if self.queue.lock().is_idle() && !self.committing.has_waiting() {
            return None;
        }
        let nothing = NewAppend::new(Vec::new(), SequenceCheck::Producer);
        self.push(nothing).ok()
    }

    pub(super) fn schedule(self: &Arc<Self>, job: Job) {
        self.directory.run_queue().schedule(self.clone(), job);
    }

    /// Stores one group on a log thread. Returns whether more appends wait; then the caller schedules this again.
    pub(crate) fn store_group(self: &Arc<Self>) -> bool {
        let _guard = PanicGuard(self);
        let mut log = self.log.lock();
        let Some(group) = self.take_group() else { return false };
        self.store(log.as_mut(), group);
        drop(log);
        self.has_more()
    }

    /// Makes the next sync of the segment cheaper, if the last group needed one, and begins what is due after many
    /// appends.
    pub(super) fn prepare_next(self: &Arc<Self>, log: &mut PartitionLog) {
        if !self.page_cache.load(Ordering::Acquire) && log.is_synced() {
            log.prepare_ahead();
        }
        self.schedule_settling(log);
    }

    fn is_inline(&self) -> bool {
        self.page_cache.load(Ordering::Acquire) && !self.directory.run_queue().lingers()
    }

    fn store_inline(self: &Arc<Self>) {
        let _guard = PanicGuard(self);
        for _ in 0..INLINE_GROUPS_MAX {
            // Maintenance may hold the log for as long as a sync takes. A request's thread does not wait for that.
            let Some(mut log) = self.log.try_lock() else { break };
            let mut queue = self.queue.lock();
            if log.as_ref().is_some_and(|log| self.may_sync(log, &queue)) || queue.has_search() {
                break;
            }
            let Some(group) = self.take_from(&mut queue) else { return };
            drop(queue);
            self.store(log.as_mut(), group);
            MutexGuard::unlock_fair(log);
            if !self.is_inline() {
                break;
            }
        }
        if self.has_more() {
            self.schedule(Job::Append);
        }
    }

    /// Whether storing the waiting appends may need a sync or a pause.
    fn may_sync(&self, log: &PartitionLog, queue: &Queue) -> bool {
        let (size_bytes, offsets) = queue.extent();
        queue.has_transaction() || self.is_slowed(log, size_bytes) || self.may_sync_to_write(log, size_bytes, offsets)
    }

    /// Whether the write of this many bytes and offsets may itself need a sync.
    pub(super) fn may_sync_to_write(&self, log: &PartitionLog, size_bytes: usize, offsets: u64) -> bool {
        (!log.is_open() && self.directory.open_files().is_full())
            || log.may_sync(size_bytes as u64, offsets, self.leader_epoch())
    }

    fn take_group(&self) -> Option<VecDeque<Pending>> {
        self.take_from(&mut self.queue.lock())
    }

    pub(super) fn take_from(&self, queue: &mut Queue) -> Option<VecDeque<Pending>> {
        let group = queue.take_group();
        if group.is_none() {
            self.idle.notify_all();
        }
        group
    }

    /// Whether more appends wait. If not, the queue has no owner from now on.
    pub(super) fn has_more(&self) -> bool {
        let mut queue = self.queue.lock();
        let has_more = queue.has_more();
        if !has_more {
            self.idle.notify_all();
        }
        has_more
    }

    fn store(self: &Arc<Self>, mut log: Option<&mut PartitionLog>, group: VecDeque<Pending>) {
        if let (Some(written), Some(log)) = (self.write_group(log.as_deref_mut(), group), log) {
            self.complete_group(log, written);
            self.prepare_next(log);
        }
    }

    /// Stages and writes a group. Returns none if it has rejected all of it. The caller holds the log until it
    /// completes the group.
    pub(super) fn write_group(
        self: &Arc<Self>,
        log: Option<&mut PartitionLog>,
        group: VecDeque<Pending>,
    ) -> Option<WrittenGroup> {
        if let Some(reason) = self.directory.fenced() {
            reject(group, &self.fenced_error(reason, false));
            return None;
        }
        // Roles change only while the log is held.
        let (Some(log), Some(epoch)) = (log, self.appends_in()) else {
            let error = self.check_in_sync().err().unwrap_or_else(|| ClusterError::leader_moved(self.index));
            reject(group, &error.into());
            return None;
        };
        let in_sync = self.check_in_sync();
        if let Err(error) = self.open_files_for(log, &group) {
            reject(group, &error);
            return None;
        }
        let now = self.directory.time_range();
        // The tail cache would have to shrink a longer list.
        let batches = Vec::with_capacity(group.iter().map(|pending| pending.append.batches.len()).sum());
        let mut staged = Staged { batches, ..Staged::default() };
        let mut results = Vec::with_capacity(group.len());
        for pending in group {
            let NewAppend { acks, leader_epoch, .. } = pending.append;
            if leader_epoch.is_some_and(|wanted| wanted != epoch) {
                pending.reject(&ClusterError::leader_moved(self.index).into());
            } else if let (Acks::All, Err(error)) = (acks, &in_sync) {
                pending.reject(&error.clone().into());
            } else {
                let Pending { reply, accepted_at, append, .. } = pending;
                results.push((reply, accepted_at, acks, self.stage(log, append, now, &mut staged)));
            }
        }
        Some(WrittenGroup { results, written: self.write(log, now.latest, staged) })
    }

    /// Syncs a group where that is promised and the journal has not, and sends its results or lets them wait.
    pub(super) fn complete_group(&self, log: &mut PartitionLog, group: WrittenGroup) {
        let WrittenGroup { results, written } = group;
        let written = written.and_then(|written| self.report_written(log, &written));
        let written = written.map_err(|error| self.fenced_error(self.directory.fence(&error), true));
        let stored_at = Instant::now();
        for (reply, accepted_at, acks, mut results) in results {
            self.directory.counters().append_latencies.add(stored_at.saturating_duration_since(accepted_at));
            if let Err(error) = &written {
                results.iter_mut().filter(|result| result.is_ok()).for_each(|result| *result = Err(error.clone()));
            }
            match acks {
                Acks::All => self.committing.send_when_committed(results, reply),
                Acks::Leader | Acks::None => drop(reply.send(results)),
            }
        }
    }

    /// Opens all files that the group may need, so that nothing of it is staged if the process has no file descriptor
    /// left.
    fn open_files_for(
        self: &Arc<Self>,
        log: &mut PartitionLog,
        group: &VecDeque<Pending>,
    ) -> Result<(), PartitionError> {
        let size_bytes: usize = group.iter().map(|pending| pending.size_bytes).sum();
        let offsets = group.iter().map(|pending| pending.offsets).sum();
        self.open_log_files(log, size_bytes as u64, offsets, self.leader_epoch()).map_err(|error| {
            if error.is_out_of_files() {
                tracing::warn!(path = %self.path.display(), %error, "appends are rejected until a file can be opened");
                return PartitionError::OutOfFiles(self.index);
            }
            self.fenced_error(self.directory.fence(&error), false)
        })
    }

    /// Calls [`PartitionLog::ready`] within the directory's limit of open files.
    pub(super) fn open_log_files(
        self: &Arc<Self>,
        log: &mut PartitionLog,
        size_bytes: u64,
        offsets: u64,
        epoch: LeaderEpoch,
    ) -> Result<(), Arc<StorageError>> {
        let open_files = self.directory.open_files();
        open_files.note_use(self);
        if !log.is_open() {
            open_files.make_room();
        }
        log.ready(size_bytes, offsets, epoch)
    }

    /// Stages the batches of an append. After the first that is rejected all others are rejected too.
    fn stage(&self, log: &mut PartitionLog, append: NewAppend, now: TimeRange, staged: &mut Staged) -> AppendResults {
        staged.has_transaction |= append.is_transactional();
        let NewAppend { batches, check, mut expected_offset, conflicts, keyless, .. } = append;
        // After a conflict the offset stays, so the log rejects the append, unless it is a repeat of one that is
        // stored.
        if !conflicts.is_all()
            && let (Some(from), Some(first)) = (expected_offset, batches.first())
            && self.lacks_keys_of(first, conflicts, from, &staged.batches)
        {
            expected_offset = None;
        }
        // The request was checked against the settings of that time. The present ones are known here alone: they change
        // only while the log is held.
        let is_keyless = keyless && self.keyed_only.load(Ordering::Acquire);
        let mut rejection = is_keyless.then_some(PartitionError::Keyless(self.index));
        let mut results = Vec::with_capacity(batches.len());
        for batch in batches {
            let result = match &rejection {
                Some(error) => Err(error.clone()),
                None => {
                    let append = Append { batch, check, expected_offset: expected_offset.take() };
                    self.stage_batch(log, append, now, staged)
                }
            };
            if let (Err(error), None) = (&result, &rejection) {
                rejection = Some(error.clone());
            }
            results.push(result);
        }
        results
    }

    fn stage_batch(
        &self,
        log: &mut PartitionLog,
        mut append: Append,
        now: TimeRange,
        staged: &mut Staged,
    ) -> Result<AppendResult, PartitionError> {
        let append_time = self.append_time.load(Ordering::Acquire);
        if append_time {
            append.batch.set_append_time(now.latest);
        }
        let aborted = aborted_by(log, append.batch.control(), append.batch.header());
        match log.stage(append, self.leader_epoch(), now) {
            Ok(Appended::Stored(batch)) => {
                let base_offset = batch.header().base_offset;
                staged.push(batch, aborted);
                Ok(AppendResult { base_offset, appended_at: now.latest, append_time, duplicate: false })
            }
            Ok(Appended::Duplicate { base_offset, timestamp }) => {
                self.directory.counters().duplicates.add(1);
                staged.duplicates_end = staged.duplicates_end.max(base_offset.advance(1));
                Ok(AppendResult { base_offset, appended_at: timestamp, append_time, duplicate: true })
            }
            Err(AppendError::Poisoned(error)) => Err(self.fenced_error(self.directory.fence(&error), false)),
            // Another leader may have stored what this log lacks, so the rejection would not be final.
            Err(_) if self.settled_in().is_none() => Err(ClusterError::leader_settling(self.index).into()),
            Err(error) => Err(error.into()),
        }
    }

    fn write(&self, log: &mut PartitionLog, now: Timestamp, staged: Staged) -> Result<Written, Arc<StorageError>> {
        let batches = if self.is_safe_unsynced() { Vec::new() } else { staged.batches.clone() };
        let data = staged.batches.iter().map(Batch::header).filter(|header| !header.is_control());
        let records = data.map(|header| u64::from(header.record_count)).sum();
        let bytes = staged.batches.iter().map(|batch| batch.bytes().len() as u64).sum();
        if bytes > 0 {
            log.write(now)?;
            self.directory.counters().groups_written.add(1);
            // Before the marks move: a reader that may read a batch finds there whether it was aborted.
            self.tail.push(staged.batches, staged.aborted);
            // Before the sync, so that the followers' disks work at the same time.
            self.wake_followers(&self.replica.lock());
        }
        Ok(Written {
            batches,
            records,
            bytes,
            has_transaction: staged.has_transaction,
            duplicates_end: staged.duplicates_end,
        })
    }

    /// Syncs what was written where the topic promises that, and reports it.
    fn report_written(&self, log: &mut PartitionLog, written: &Written) -> Result<(), Arc<StorageError>> {
        let Written { records, bytes, has_transaction, duplicates_end, .. } = *written;
        // The result of a retry promises as much as that of the first try.
        if bytes > 0 || duplicates_end > log.marks().durable_end {
            self.sync_as_promised(log, has_transaction)?;
        }
        self.slow_down(log, bytes);
        let counters = self.directory.counters();
        counters.appended_records.add(records);
        counters.appended_bytes.add(bytes);
        self.appended.records.add(records);
        self.appended.bytes.add(bytes);
        counters.active_topics.note(self.topic, &self.next_report);
        self.report_safe_end(&log.marks());
        log.raise_high_watermark(self.high_watermark());
        Ok(())
    }

    /// The error of an append in a directory that rejects writes. If another replica can lead, a retry succeeds there
    /// soon.
    fn fenced_error(&self, reason: Arc<str>, possible: bool) -> PartitionError {
        if !self.replica.lock().can_resign {
            return PartitionError::Fenced(FenceError { reason, possible });
        }
        let message = format!(
            "the leader of partition {} cannot write, and another replica must take over: {reason}",
            self.index
        );
        ClusterError::new(ClusterCause::LeaderMoved, message).or_possible(possible).into()
    }

    /// Syncs what was written and is not in the journal, if the topic promises that, it belongs to a transaction, or it
    /// is too much.
    pub(super) fn sync_as_promised(
        &self,
        log: &mut PartitionLog,
        has_transaction: bool,
    ) -> Result<(), Arc<StorageError>> {
        // A commit may be decided as soon as the records are acknowledged, so their loss would leave a part of the
        // transaction. The coordinator forgets a transaction when its marker is stored, so a lost marker would leave it
        // open for ever.
        let needs_sync =
            has_transaction || !self.is_safe_unsynced() || log.unsynced_bytes() >= self.directory.unsynced_bytes_max();
        if needs_sync && !log.is_durable() {
            log.sync()?;
            self.directory.counters().syncs.add(1);
        }
        self.dirty.store(!log.is_synced(), Ordering::Release);
        Ok(())
    }
}

/// The transaction that a batch aborts if it is stored. Only its last offset is not known yet.
pub(super) fn aborted_by(
    log: &PartitionLog,
    marker: Option<Marker>,
    header: &BatchHeader,
) -> Option<AbortedTransaction> {
    marker.filter(|marker| marker.end == TransactionEnd::Abort)?;
    let producer_id = header.producer_id?;
    let first_offset = log.open_since(producer_id)?;
    Some(AbortedTransaction { first_offset, last_offset: first_offset, producer_id })
}

/// A group between its write and its sync.
pub(super) struct WrittenGroup {
    results: Vec<(oneshot::Sender<AppendResults>, Instant, Acks, AppendResults)>,
    written: Result<Written, Arc<StorageError>>,
}

struct Written {
    /// The written batches. Empty if the topic does not promise an fsync.
    batches: Vec<Batch>,
    records: u64,
    bytes: u64,
    has_transaction: bool,
    duplicates_end: Offset,
}

impl WrittenGroup {
    /// The batches that need a sync.
    pub(super) fn batches(&self) -> &[Batch] {
        self.written.as_ref().map_or(&[], |written| &written.batches)
    }
}

/// What a group has added to the log, before it is written.
#[derive(Default)]
pub(super) struct Staged {
    pub(super) batches: Vec<Batch>,
    /// The transactions that it aborts.
    pub(super) aborted: Vec<AbortedTransaction>,
    /// Whether it has or repeats a batch of a transaction.
    pub(super) has_transaction: bool,
    /// The offset after the first offset of the last duplicate.
    duplicates_end: Offset,
}

impl Staged {
    /// Adds a batch that has its offset, and the transaction that it aborts.
    pub(super) fn push(&mut self, batch: Batch, aborted: Option<AbortedTransaction>) {
        let last_offset = batch.header().base_offset;
        self.aborted.extend(aborted.map(|aborted| AbortedTransaction { last_offset, ..aborted }));
        self.batches.push(batch);
    }
}

fn reject(group: VecDeque<Pending>, error: &PartitionError) {
    group.into_iter().for_each(|pending| pending.reject(error));
}

/// Sends an error to all waiting clients if the thread that holds the log panics, which is a bug. Else they would wait
/// for ever.
pub(crate) struct PanicGuard<'a>(pub(crate) &'a Partition);

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        let partition = self.0;
        let reason = partition.directory.fence_as(&"the owner of a partition panicked", false);
        let error = PartitionError::Fenced(FenceError { reason, possible: true });
        while let Some(group) = partition.take_group() {
            reject(group, &error);
        }
        partition.committing.fail_waiting(&error);
    }
}
