//! How far a partition is committed: the marks that readers do not pass, and the results of appends that wait for them.
//!
//! The owner reports how far the partition's own log is safe. What that means for the high watermark is decided
//! elsewhere, by the leader of the partition. Not here: the readers that wait (`waiters`).

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use levada_log::{LogReader, Marks};
use levada_model::{Offset, limits};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::role::{Replica, Role};
use crate::{AppendResult, AppendResults, Partition, PartitionError};

/// The marks of a partition, and results that wait for the high watermark.
#[derive(Default)]
pub(crate) struct Committing {
    /// The own log is as safe as the topic promises up to here.
    safe_end: AtomicU64,
    /// The last stable offset for a high watermark of `safe_end`.
    safe_stable: AtomicU64,
    high_watermark: AtomicU64,
    last_stable: AtomicU64,
    waiting: Mutex<Vec<WaitingResults>>,
    waiting_count: AtomicUsize,
}

/// The results of an append that is stored and not committed.
struct WaitingResults {
    /// The results are sent when the high watermark has reached this offset.
    end: Offset,
    results: AppendResults,
    reply: oneshot::Sender<AppendResults>,
}

impl Committing {
    /// Notes how far the own log is safe.
    fn report(&self, marks: &Marks, page_cache: bool) {
        let (safe_end, safe_stable) =
            if page_cache { (marks.log_end, marks.last_stable) } else { (marks.durable_end, marks.durable_stable) };
        // In this order: see `last_stable_at`.
        self.safe_end.fetch_max(safe_end.0, Ordering::AcqRel);
        self.safe_stable.fetch_max(safe_stable.0, Ordering::AcqRel);
    }

    /// Moves the marks down to where a follower's log is cut. The caller holds the log, and reports its safe end after
    /// the cut.
    pub(super) fn lower_to(&self, end: Offset, log: &LogReader) {
        if end < self.high_watermark() {
            // The cut may remove markers.
            self.last_stable.fetch_min(log.log_start().min(end).0, Ordering::AcqRel);
            self.high_watermark.store(end.0, Ordering::Release);
        }
        self.safe_stable.fetch_min(self.last_stable().0, Ordering::AcqRel);
        self.safe_end.fetch_min(end.0, Ordering::AcqRel);
    }

    /// The own log is as safe as the topic promises up to here.
    pub(super) fn safe_end(&self) -> Offset {
        Offset(self.safe_end.load(Ordering::Acquire))
    }

    /// Moves the marks up. Returns the new ones, and whether each has moved.
    fn advance(&self, high_watermark: Offset, log: &LogReader) -> [(Offset, bool); 2] {
        let high_watermark = high_watermark.min(self.safe_end()).max(self.high_watermark());
        let last_stable = self.last_stable_at(high_watermark, log);
        // In this order: a reader that loads the last stable offset first never finds it beyond the high watermark.
        [(&self.high_watermark, high_watermark), (&self.last_stable, last_stable)]
            .map(|(mark, offset)| (offset, mark.fetch_max(offset.0, Ordering::AcqRel) < offset.0))
    }

    /// The last stable offset for a high watermark: a marker above it ends no transaction, because a failover can take
    /// the marker back.
    fn last_stable_at(&self, high_watermark: Offset, log: &LogReader) -> Offset {
        // Read first, so that it belongs to this end or an earlier one.
        let safe_stable = Offset(self.safe_stable.load(Ordering::Acquire));
        let is_all = high_watermark.0 >= self.safe_end.load(Ordering::Acquire);
        if is_all {
            return safe_stable;
        }
        log.last_stable_at(high_watermark).unwrap_or_else(|error| {
            tracing::warn!(%error, "the last stable offset stays: the log cannot be read");
            self.last_stable()
        })
    }

    fn high_watermark(&self) -> Offset {
        Offset(self.high_watermark.load(Ordering::Acquire))
    }

    fn last_stable(&self) -> Offset {
        Offset(self.last_stable.load(Ordering::Acquire))
    }

    /// Sends the results of an append when all of it is committed.
    pub(super) fn send_when_committed(&self, results: AppendResults, reply: oneshot::Sender<AppendResults>) {
        // An append without records waits for the earlier ones. So does a rejection: a failover can remove the records
        // that caused it.
        let end =
            if results.is_empty() || results.iter().any(is_rejection) { self.safe_end() } else { end_of(&results) };
        if end > self.high_watermark() {
            let mut waiting = self.waiting.lock();
            // The high watermark may have moved before the lock was held, and then no other call sends these results.
            if end > self.high_watermark() {
                waiting.push(WaitingResults { end, results, reply });
                self.waiting_count.store(waiting.len(), Ordering::Relaxed);
                return;
            }
        }
        // The client may have disconnected. Its records are stored all the same.
        drop(reply.send(results));
    }

    /// Sends the results that have waited for the present high watermark.
    pub(super) fn send_committed(&self) {
        let mut waiting = self.waiting.lock();
        let high_watermark = self.high_watermark();
        for WaitingResults { results, reply, .. } in waiting.extract_if(.., |results| results.end <= high_watermark) {
            drop(reply.send(results));
        }
        self.waiting_count.store(waiting.len(), Ordering::Relaxed);
    }

    /// Sends an error instead of each success or rejection that waits.
    pub(super) fn fail_waiting(&self, error: &PartitionError) {
        for WaitingResults { mut results, reply, .. } in self.waiting.lock().drain(..) {
            results
                .iter_mut()
                .filter(|result| result.is_ok() || is_rejection(result))
                .for_each(|result| *result = Err(error.clone()));
            drop(reply.send(results));
        }
        self.waiting_count.store(0, Ordering::Relaxed);
    }

    /// Whether results wait, or records are not committed.
    pub(super) fn has_waiting(&self) -> bool {
        self.waiting_count.load(Ordering::Relaxed) > 0 || self.high_watermark() < self.safe_end()
    }

    /// Whether so many results wait that no more appends are accepted.
    pub(super) fn is_full(&self) -> bool {
        self.waiting_count.load(Ordering::Relaxed) >= limits::PARTITION_QUEUE_APPENDS_MAX
    }
}

fn is_rejection(result: &Result<AppendResult, PartitionError>) -> bool {
    matches!(result, Err(PartitionError::Rejected(_)))
}

/// All batches are committed when the high watermark has reached this offset. It never lies within a batch, so it has
/// passed a batch if it has passed the first record.
fn end_of(results: &AppendResults) -> Offset {
    results.iter().flatten().map(|stored| stored.base_offset.advance(1)).max().unwrap_or_default()
}

impl Partition {
    /// The end of what a power cut or a failover cannot take back.
    pub fn high_watermark(&self) -> Offset {
        self.committing.high_watermark()
    }

    /// The end of what is decided; never beyond the high watermark.
    pub fn last_stable_offset(&self) -> Offset {
        self.committing.last_stable()
    }

    /// Moves the high watermark up to an offset that is known to be committed; a leader, also as far as its followers
    /// allow. It never passes what is safe in the own log. Readers, clients and followers that wait for it are
    /// notified.
    pub(super) fn advance_high_watermark(&self, mut replica: MutexGuard<'_, Replica>, mut committed: Offset) {
        if let Role::Leading(leader) = &mut replica.role {
            committed = committed.max(leader.advance(self.committing.safe_end()));
        }
        // Under the lock: a former leader must not move the marks of a log that was cut meanwhile.
        let [(high_watermark, is_higher), (last_stable, is_stabler)] = self.committing.advance(committed, &self.reader);
        if is_higher {
            self.wake_followers(&replica);
        }
        let has_followers = !replica.watchers.is_empty();
        drop(replica);
        self.waiters.wake(high_watermark, last_stable);
        if let Some(readers) = self.topic_readers.get()
            && (is_higher || is_stabler)
        {
            readers.wake_moved(is_higher, is_stabler);
        }
        self.committing.send_committed();
        if has_followers {
            self.role_changes.modify(|()| ());
        }
    }

    /// Reports how far the log is written and synced. The caller holds the log.
    pub(super) fn report_safe_end(&self, marks: &Marks) {
        self.committing.report(marks, self.is_safe_unsynced());
        // What was removed from the log needs no other replica.
        self.advance_high_watermark(self.replica.lock(), marks.log_start.max(marks.high_watermark));
    }
}
