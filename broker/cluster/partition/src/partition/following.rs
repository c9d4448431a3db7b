//! What a follower does with its leader's replies: it stores batches, cuts its log, or begins again from a snapshot.
//!
//! The log threads do this, so the partitions of one response are synced at the same time. Not here: when it fetches
//! (the engine).

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use levada_log::{AppendError, Batch, LogSnapshot, PartitionLog, ReadError, Removal, StorageError};
use levada_model::{LeaderEpoch, Offset};
use levada_replication::{Cut, Divergence, Follower, FollowerLog, PartitionImage};
use thiserror::Error;
use tokio::sync::oneshot;

use super::owner::{PanicGuard, Staged, aborted_by};
use super::role::Role;
use crate::log_threads::Job;
use crate::{FetchPosition, FetchReply, LeaderMarks, Partition};

/// The state of a follower.
pub(super) struct Following {
    pub(super) rules: Follower,
    /// The safe end of the log, and the epoch of the batch before it. They change together, after the log has changed.
    end: (Offset, Option<LeaderEpoch>),
    bad_replies: u8,
}

/// A reply that waits for a log thread.
pub(crate) struct ReceivedReply {
    serial: u64,
    position: FetchPosition,
    reply: FetchReply,
    bytes: Bytes,
    done: oneshot::Sender<bool>,
}

/// A reply between its write and its sync.
pub(super) struct WrittenReply {
    /// The outcome of the write. `Ok(None)` means that nothing is left to do.
    copied: Result<Option<Copied>, CopyError>,
    done: oneshot::Sender<bool>,
}

/// The batches of a reply that were written.
struct Copied {
    leader: LeaderMarks,
    size_bytes: u64,
    staged: Staged,
    /// Whether the reply reaches the leader's high watermark.
    is_recent: bool,
    /// Why its further batches were rejected.
    mismatch: Option<AppendError>,
}

impl ReceivedReply {
    /// The size of its batches, if it has some and needs nothing else stored: no new log start, and no note of a
    /// compaction.
    pub(super) fn plain_bytes(&self) -> Option<usize> {
        let FetchReply::Batches(leader) = &self.reply else { return None };
        let is_plain = leader.first_local() <= self.position.log_start
            && leader.dropped_end <= self.position.from
            && leader.removal.is_none();
        Some(self.bytes.len()).filter(|bytes| is_plain && *bytes > 0)
    }
}

impl WrittenReply {
    pub(super) fn batches(&self) -> &[Batch] {
        if let Ok(Some(copied)) = &self.copied { &copied.staged.batches } else { &[] }
    }
}

/// Why a reply was not stored.
#[derive(Debug, Error)]
enum CopyError {
    #[error("its bytes were damaged on the way")]
    BadReply,
    #[error("the leader lacks records that this copy knows as committed")]
    CutsCommitted,
    #[error("its batches do not continue this copy: {0}")]
    Mismatch(AppendError),
    #[error(transparent)]
    Storage(#[from] Arc<StorageError>),
}

impl Partition {
    /// The position for a fetch with this serial; replies to earlier fetches do not count any more. None if the replica
    /// does not follow, or cannot store anything.
    pub fn begin_fetch(&self, serial: u64) -> Option<FetchPosition> {
        let Role::Following(following) = &mut self.replica.lock().role else { return None };
        if self.directory.fenced().is_some() {
            return None;
        }
        following.rules.begin_fetch(serial);
        let (from, last_epoch) = following.end;
        let bad_replies = following.bad_replies;
        let high_watermark = self.high_watermark();
        let log_start = self.local_start();
        Some(FetchPosition { epoch: following.rules.epoch(), from, last_epoch, high_watermark, log_start, bad_replies })
    }

    /// Gives the reply to a fetch to a log thread, at once. The future ends when it is stored as safely as the topic
    /// promises. It returns false after a failure: then the next fetch should wait.
    pub fn store_reply(
        self: &Arc<Self>,
        serial: u64,
        position: FetchPosition,
        reply: FetchReply,
        bytes: Bytes,
    ) -> impl Future<Output = bool> + use<> {
        let (done, result) = oneshot::channel();
        self.schedule(Job::StoreReply(Box::new(ReceivedReply { serial, position, reply, bytes, done })));
        async { result.await.unwrap_or(false) }
    }

    /// Stores a reply on a log thread.
    pub(crate) fn store_received(self: &Arc<Self>, received: ReceivedReply) {
        let _guard = PanicGuard(self);
        if let Some(log) = &mut *self.log.lock()
            && let Some(written) = self.write_reply(log, received)
        {
            self.complete_reply(log, written);
        }
    }

    /// Writes the batches of a reply, or cuts the log. Returns none if the directory rejects writes. The caller holds
    /// the log until it completes the reply.
    pub(super) fn write_reply(
        self: &Arc<Self>,
        log: &mut PartitionLog,
        received: ReceivedReply,
    ) -> Option<WrittenReply> {
        let ReceivedReply { serial, position, reply, bytes, done } = received;
        if self.directory.fenced().is_some() {
            return None;
        }
        let copied = match (self.accept_reply(serial, &position), reply) {
            (None, _) => Ok(None),
            (Some(_), FetchReply::Batches(marks)) => self.write_copies(log, marks, bytes).map(Some),
            (Some(rules), FetchReply::Diverged(divergence)) => {
                self.cut(log, rules, divergence, position.last_epoch).map(|()| None)
            }
            (Some(_), FetchReply::Restart) => match LogSnapshot::decode(&bytes) {
                Some(snapshot) => self.restart(log, &snapshot).map(|()| None),
                None => Err(CopyError::BadReply),
            },
        };
        Some(WrittenReply { copied, done })
    }

    /// Syncs the batches of a reply where that is promised and the journal has not, and reports the result.
    pub(super) fn complete_reply(self: &Arc<Self>, log: &mut PartitionLog, written: WrittenReply) {
        let WrittenReply { copied, done } = written;
        let stored = copied.and_then(|copied| copied.map_or(Ok(()), |copied| self.complete_copies(log, copied)));
        // The fetch may have been cancelled.
        let _ = done.send(stored.inspect_err(|error| self.handle_copy_error(error)).is_ok());
        self.prepare_next(log);
    }

    pub(super) fn begin_following(
        &self,
        row: &PartitionImage,
        log: &mut PartitionLog,
    ) -> Result<Following, Arc<StorageError>> {
        Ok(Following { rules: Follower::new(row), end: self.read_end(log)?, bad_replies: 0 })
    }

    /// Makes tail cache, marks and position match a log that was cut or recovered.
    pub(super) fn follow_changed_log(&self, log: &mut PartitionLog) -> Result<(), Arc<StorageError>> {
        self.tail.clear();
        self.committing.lower_to(log.marks().log_end, &self.reader);
        self.report_safe_end(&log.marks());
        if let Role::Following(following) = &mut self.replica.lock().role {
            following.end = self.read_end(log)?;
        }
        Ok(())
    }

    /// The follower's rules, if the reply counts. While a partition changes lanes, a fetch can begin before the
    /// previous reply is stored: then its position is out of date.
    fn accept_reply(&self, serial: u64, position: &FetchPosition) -> Option<Follower> {
        let Role::Following(following) = &mut self.replica.lock().role else { return None };
        let counts = following.rules.accept(serial, position.epoch);
        (counts && following.end == (position.from, position.last_epoch)).then_some(following.rules)
    }

    fn write_copies(
        self: &Arc<Self>,
        log: &mut PartitionLog,
        leader: LeaderMarks,
        mut bytes: Bytes,
    ) -> Result<Copied, CopyError> {
        let size_bytes = bytes.len() as u64;
        let mut batches = Vec::new();
        while !bytes.is_empty() {
            batches.push(Batch::parse(&mut bytes).map_err(|_| CopyError::BadReply)?);
        }
        let mut copied = Copied { leader, size_bytes, staged: Staged::default(), is_recent: false, mismatch: None };
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else { return Ok(copied) };
        let from = log.marks().log_end;
        let end = last.header().next_offset();
        self.open_log_files(log, size_bytes, end.0.saturating_sub(from.0), first.header().leader_epoch)?;
        let now = self.directory.time_range().latest;
        let dropped_end = if leader.dropped_end > from { leader.dropped_end.min(end) } else { Offset(0) };
        let removal = leader.removal.unwrap_or(Removal { tombstones_end: leader.dropped_end, ..Removal::unknown(now) });
        let removal = removal.within(&batches);
        if dropped_end > from || !removal.is_empty() {
            log.inherit_removed(dropped_end, removal)?;
        }
        let staged = &mut copied.staged;
        let appended = batches.into_iter().try_for_each(|batch| {
            let aborted = aborted_by(log, batch.control(), batch.header());
            staged.has_transaction |= batch.header().is_transactional();
            log.append_stored(batch, now).map(|batch| staged.push(batch, aborted))
        });
        if !staged.batches.is_empty() {
            log.write(now)?;
        }
        Ok(Copied { is_recent: end >= leader.high_watermark, mismatch: appended.err(), ..copied })
    }

    fn complete_copies(self: &Arc<Self>, log: &mut PartitionLog, copied: Copied) -> Result<(), CopyError> {
        let Copied { leader, size_bytes, staged, is_recent, mismatch } = copied;
        if let Some(last) = staged.batches.last().map(|batch| *batch.header()) {
            self.sync_as_promised(log, staged.has_transaction)?;
            self.slow_down(log, size_bytes);
            // Old batches would displace what readers need. Readers get no batches without records, and the tail cache
            // has no gaps.
            if is_recent && staged.batches.iter().all(|batch| batch.header().record_count > 0) {
                self.tail.push(staged.batches, staged.aborted);
            } else {
                self.tail.clear();
            }
            self.report_safe_end(&log.marks());
            if let Role::Following(following) = &mut self.replica.lock().role {
                (following.end, following.bad_replies) = ((last.next_offset(), Some(last.leader_epoch)), 0);
            }
        }
        if let Some(mismatch) = mismatch {
            return Err(CopyError::Mismatch(mismatch));
        }
        self.directory.counters().copied_bytes.add(size_bytes);
        self.directory.counters().active_topics.note(self.topic, &self.next_report);
        let high_watermark =
            Follower::high_watermark(self.high_watermark(), leader.high_watermark, self.committing.safe_end());
        self.advance_high_watermark(self.replica.lock(), high_watermark);
        log.raise_high_watermark(high_watermark);
        // A follower keeps records until its own image has them in the store. Else its readers would find them nowhere.
        let stored_end = leader.local_start.and_then(|start| Some(start.min(self.tier().stored_end()?)));
        let start = leader.log_start.max(stored_end.unwrap_or_default()).min(high_watermark);
        if start > self.local_start() {
            self.directory.open_files().note_use(self);
            log.truncate_front(start)?;
            self.report_safe_end(&log.marks());
        }
        Ok(())
    }

    fn cut(
        self: &Arc<Self>,
        log: &mut PartitionLog,
        rules: Follower,
        divergence: Divergence,
        last_epoch: Option<LeaderEpoch>,
    ) -> Result<(), CopyError> {
        let epoch_end = divergence.epoch.map(|epoch| self.reader().end_of_epoch(epoch)).transpose();
        let own = FollowerLog {
            start: self.local_start(),
            high_watermark: self.high_watermark(),
            last_epoch,
            epoch_end: epoch_end.map_err(|error| self.storage_error(error))?.flatten().map(|(_, end)| end),
            is_compacted: self.keyed_only.load(Ordering::Acquire),
        };
        match rules.cut(divergence, &own) {
            Cut::Resign => Err(CopyError::CutsCommitted),
            Cut::All => self.restart(log, &LogSnapshot::empty(self.start_at)),
            Cut::To(end) => {
                tracing::info!(path = %self.path.display(), from = %self.log_end(), to = %end, "records that the leader lacks are cut");
                self.directory.counters().truncations.add(1);
                self.committing.lower_to(end, &self.reader);
                let cut = log.truncate_back(end);
                self.follow_changed_log(log)?;
                Ok(cut.map(drop)?)
            }
        }
    }

    fn restart(self: &Arc<Self>, log: &mut PartitionLog, snapshot: &LogSnapshot) -> Result<(), CopyError> {
        tracing::info!(path = %self.path.display(), start = %snapshot.start(), "the copy begins again");
        self.directory.counters().restarts.add(1);
        self.directory.open_files().note_use(self);
        Ok(self.begin_again(log, snapshot)?)
    }

    /// Drops the log, and begins at the snapshot.
    pub(super) fn begin_again(&self, log: &mut PartitionLog, snapshot: &LogSnapshot) -> Result<(), Arc<StorageError>> {
        self.committing.lower_to(self.local_start().min(snapshot.start()), &self.reader);
        let begun = log.begin_from(snapshot);
        self.follow_changed_log(log)?;
        begun
    }

    fn handle_copy_error(&self, error: &CopyError) {
        tracing::warn!(path = %self.path.display(), %error, "the leader's reply was not stored");
        match error {
            CopyError::BadReply => {
                if let Role::Following(following) = &mut self.replica.lock().role {
                    following.bad_replies = following.bad_replies.saturating_add(1);
                }
            }
            CopyError::CutsCommitted | CopyError::Mismatch(_) => self.resign(),
            CopyError::Storage(error) if error.is_out_of_files() => (),
            CopyError::Storage(error) => drop(self.directory.fence(error)),
        }
    }

    fn read_end(&self, log: &mut PartitionLog) -> Result<(Offset, Option<LeaderEpoch>), Arc<StorageError>> {
        let last_epoch = self.reader.last_epoch().map_err(|error| self.storage_error(error))?;
        // A failover does this for thousands of idle logs.
        if !log.is_open() {
            log.close_files();
        }
        Ok((log.marks().log_end, last_epoch))
    }

    fn storage_error(&self, error: ReadError) -> Arc<StorageError> {
        Arc::new(match error {
            ReadError::Storage(error) => error,
            other => StorageError::at("read", &self.path)(io::Error::other(other)),
        })
    }
}
