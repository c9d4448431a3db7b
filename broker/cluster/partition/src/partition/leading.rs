//! What a leader does for its followers: it notes how far they are, reads what they lack, and proposes the in-sync set.
//!
//! None of this waits for the log, which the owner holds during a sync. So the disks of all replicas work at the same
//! time.

use std::sync::Arc;

use bytes::Bytes;
use levada_log::{Batch, ReadError};
use levada_model::Offset;
use levada_replication::{Fetch, FetchVerdict, IsrProposal, LeaderLog};
use levada_threads::run_blocking;

use super::role::{Replica, Role};
use crate::{ChangedPartitions, FetchPosition, FetchReply, Fetcher, LeaderMarks, Partition};

/// After this many replies with a wrong checksum, the leader distrusts its memory. Reads of its files check each batch.
const BAD_REPLIES_MAX: u8 = 3;

impl Partition {
    /// Decides a fetch. If the verdict is to send batches, the follower's progress counts, and `changes` is notified of
    /// later batches and marks. None if this replica cannot decide it now. It reads a file only for a follower at the
    /// log start, or with a very old epoch.
    pub fn decide_fetch(
        &self,
        fetcher: Fetcher,
        position: &FetchPosition,
        changes: &Arc<ChangedPartitions>,
    ) -> Option<FetchVerdict> {
        let FetchPosition { epoch, from, last_epoch, high_watermark, .. } = *position;
        let Fetcher { node, incarnation, serial } = fetcher;
        let mut replica = self.replica.lock();
        let Replica { role: Role::Leading(leader), dropping_end, watchers, .. } = &mut *replica else { return None };
        // The follower could copy a record now, and miss its tombstone a moment later. A failed log may end in unsynced
        // records.
        if from < *dropping_end || self.directory.fenced().is_some() {
            return None;
        }
        let log = self.leader_log(position).inspect_err(|error| self.log_failed_read(error)).ok()?;
        let fetch = Fetch { node, incarnation, serial, epoch, from, last_epoch, high_watermark };
        let was_reported = leader.lacks_committed();
        let verdict = leader.on_fetch(&fetch, &log, self.directory.tick());
        if leader.lacks_committed() && !was_reported {
            tracing::error!(
                path = %self.path.display(), end = %log.end, follower = %node, committed = %high_watermark,
                "this replica is stale or was emptied: it lacks committed records, so another replica must lead"
            );
        }
        watchers.retain(|watcher| watcher.strong_count() > 0 && watcher.as_ptr() != Arc::as_ptr(changes));
        watchers.push(Arc::downgrade(changes));
        self.advance_high_watermark(replica, Offset(0));
        Some(verdict)
    }

    /// The reply to a fetch with this verdict, and its bytes: at most `max_bytes` of batches, but one at least if there
    /// is one. None if there is nothing to say, or the leadership has ended.
    pub async fn reply_to_fetch(
        self: &Arc<Self>,
        position: &FetchPosition,
        verdict: FetchVerdict,
        max_bytes: usize,
    ) -> Option<(FetchReply, Bytes)> {
        let reply = match verdict {
            FetchVerdict::Batches => {
                let batches = self.batches_for(position, max_bytes).await?;
                let high_watermark = self.high_watermark();
                let log_start = self.log_start();
                let local_start = Some(self.local_start()).filter(|start| *start > log_start && self.tier().is_tiered);
                let dropped_end = self.dropped_end();
                let has_holes = batches.iter().any(|batch| batch.header().has_holes());
                let removal = has_holes.then(|| self.removal());
                let marks = LeaderMarks { high_watermark, log_start, local_start, dropped_end, removal };
                (FetchReply::Batches(marks), Batch::join(&batches))
            }
            FetchVerdict::Diverged(divergence) => (FetchReply::Diverged(divergence), Bytes::new()),
            FetchVerdict::Restart => {
                let partition = self.clone();
                (FetchReply::Restart, run_blocking(move || partition.encode_snapshot()).await?)
            }
            FetchVerdict::Stale | FetchVerdict::Ahead | FetchVerdict::NotReplica => return None,
        };
        // After the read: a former leader may have cut its log, and have the batches of another one.
        (self.leads_in() == Some(position.epoch)).then_some(reply)
    }

    /// The in-sync set to propose, with the version of the row. It is returned again until the row has a higher
    /// version.
    pub fn isr_proposal(&self) -> Option<(u64, IsrProposal)> {
        let mut replica = self.replica.lock();
        let Role::Leading(leader) = &mut replica.role else { return None };
        let was_comparing = leader.is_comparing();
        let proposal = leader.propose(self.directory.tick(), self.timing());
        if was_comparing && !leader.is_comparing() {
            self.advance_high_watermark(replica, Offset(0));
            self.role_changes.modify(|()| ());
        }
        proposal
    }

    /// Notifies the fetches that wait for new batches or marks.
    pub(super) fn wake_followers(&self, replica: &Replica) {
        for changes in replica.watchers.iter().filter_map(|watcher| watcher.upgrade()) {
            changes.add(self.key());
        }
    }

    fn leader_log(&self, position: &FetchPosition) -> Result<LeaderLog, ReadError> {
        let mut start = self.local_start();
        // The log start can lie within a batch, and followers copy whole batches.
        if position.from <= start && start > self.start_at {
            start = self.reader.first_stored()?;
        }
        let epoch_end = position.last_epoch.map(|epoch| self.reader.end_of_epoch(epoch)).transpose()?.flatten();
        // A replica that won an unclean election while it copied has the number of a longer log.
        let dropped_end = self.reader.dropped_end().min(self.log_end());
        let dropped = dropped_end.0.checked_sub(1).map(Offset);
        let stored_end = self.tier().stored_end();
        let copy_start = match position.last_epoch.is_none().then(|| self.copy_start()) {
            Some(copy_start) if position.from < copy_start => self.reader.batch_start(copy_start)?,
            _ => Offset(0),
        };
        Ok(LeaderLog { start, end: self.log_end(), dropped, epoch_end, stored_end, copy_start })
    }

    /// The offset below which a new replica needs no records, even if this log has them.
    pub fn copy_start(&self) -> Offset {
        // The row of a later leader can end beyond what is committed here.
        self.tier().stored_end().unwrap_or_default().min(self.removable_end()).min(self.high_watermark())
    }

    async fn batches_for(self: &Arc<Self>, position: &FetchPosition, max_bytes: usize) -> Option<Vec<Batch>> {
        let from = position.from;
        let end = self.log_end();
        if from >= end {
            return Some(Vec::new());
        }
        if position.bad_replies >= BAD_REPLIES_MAX {
            self.tail.clear();
        }
        if let Some(chunk) = self.tail.read(from, max_bytes, end) {
            return Some(chunk.batches);
        }
        let partition = self.clone();
        let read = run_blocking(move || partition.reader().read_stored(from, max_bytes, end)).await;
        let mut chunk = read.inspect_err(|error| self.log_failed_read(error)).ok()?;
        if let Some(gap) = chunk.gaps.first() {
            // Another replica has these records, and will lead soon.
            if self.must_resign() {
                return None;
            }
            chunk.batches.retain(|batch| batch.header().base_offset < gap.from);
            let last_epoch = chunk.batches.last().map(|batch| batch.header().leader_epoch).or(position.last_epoch);
            chunk.batches.push(self.reader.cover_damage(*gap, last_epoch.unwrap_or_default()));
        }
        Some(chunk.batches)
    }

    fn encode_snapshot(&self) -> Option<Bytes> {
        let mut log = self.log.lock();
        let log = log.as_mut()?;
        log.raise_high_watermark(self.high_watermark());
        Some(log.snapshot_at(self.copy_start()).inspect_err(|error| self.log_failed_read(error)).ok()?.encode().into())
    }

    fn log_failed_read(&self, error: &ReadError) {
        tracing::warn!(path = %self.path.display(), %error, "the log cannot be read for a follower, which asks again");
    }
}
