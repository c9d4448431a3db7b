//! Removing the oldest records of a partition: by retention, or on request. Not here: compaction.
//!
//! With a tier, only a command raises the log start. The log follows it, and local retention removes what the caller
//! has found in the store.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use levada_log::{PartitionLog, ReadError, Retained, SegmentExtent, StorageError};
use levada_model::{Offset, RateMeter, TimeRange, Timestamp};
use levada_replication::PlantedFault;

use super::Partition;

impl Partition {
    /// Maintenance of the log: rolls by age, retention, the recovery point. Retention keeps the records from
    /// `kept_from` on. Blocks.
    pub fn maintain(&self, now: TimeRange, kept_from: Offset) -> Result<Retained, Arc<StorageError>> {
        self.sync_beside()?;
        self.settle_beside(|log| log.begin_maintenance(now))?;
        let retained = self.with_log(|log| {
            let retained = log.retain(now, self.expirable_end(kept_from))?;
            log.close_quiet_files();
            self.finish_retention(log, now, retained)
        })?;
        self.close_files_at_limit();
        Ok(retained.unwrap_or_default())
    }

    /// Frees the batches in memory that no reader has needed since the last call.
    pub fn maintain_cache(&self) {
        self.tail.maintain();
    }

    /// Returns true if [`retain`](Self::retain) is enough for this maintenance. The journal may then have entries of
    /// the log. Blocks.
    pub fn postpone_maintenance(&self, now: TimeRange) -> bool {
        !self.directory.open_files().is_full()
            && self.log.lock().as_mut().is_some_and(|log| log.postpone_maintenance(now))
    }

    /// Removes what retention allows, and writes nothing else. Blocks.
    pub fn retain(&self, now: TimeRange, kept_from: Offset) -> Result<(), Arc<StorageError>> {
        let mut held = self.log.lock();
        let Some(log) = &mut *held else { return Ok(()) };
        let retained = log.retain(now, self.expirable_end(kept_from))?;
        self.finish_retention(log, now, retained).map(drop)
    }

    /// Removes the segments that local retention allows, as far as the caller has found their objects in the store.
    /// Blocks.
    pub fn retain_locally(&self, now: TimeRange, found_end: Offset) -> Result<(), Arc<StorageError>> {
        let mut held = self.log.lock();
        let (Some(log), Some(limits), tier) = (&mut *held, self.tier.limits(), self.tier()) else { return Ok(()) };
        if !tier.is_tiered || self.leads_in() != Some(tier.leader_epoch) {
            return Ok(());
        }
        let found_end = if PlantedFault::UnstoredRemoved.is_planted() { Offset(u64::MAX) } else { found_end };
        let end = found_end.min(self.last_stable_offset()).min(tier.removable_end(true));
        let retained = log.retain_within(limits, now, end)?;
        self.report_safe_end(&log.marks());
        self.directory.counters().segments_removed.add(retained.segments as u64);
        self.wake_followers(&self.replica.lock());
        drop(held);
        self.close_files_at_limit();
        Ok(())
    }

    /// Removes the records below an offset; with a tier, only those that the store has or that are below its start.
    /// Returns the new log start. Blocks.
    pub fn truncate_front(&self, before: Offset) -> Result<Offset, Arc<StorageError>> {
        let mut held = self.log.lock();
        let Some(log) = &mut *held else { return Ok(self.log_start()) };
        log.truncate_front(before.min(self.removable_end()))?;
        self.report_safe_end(&log.marks());
        self.wake_followers(&self.replica.lock());
        drop(held);
        self.close_files_at_limit();
        Ok(self.log_start())
    }

    /// See [`LogReader::append_meter`](levada_log::LogReader::append_meter).
    pub fn append_meter(&self) -> RateMeter {
        self.reader.append_meter()
    }

    /// Calls [`LogReader::extents`](levada_log::LogReader::extents). This does not count as a use of the log that keeps
    /// its files open. Blocks.
    pub fn extents(&self, from: Offset, now: Timestamp) -> Result<(Vec<SegmentExtent>, Timestamp), ReadError> {
        let extents = self.reader.extents(from, now);
        self.close_files_at_limit();
        extents
    }

    /// The end of what the log's own retention may remove. Records at or above the last stable offset stay, however old
    /// they are: not every reader could read them yet. A follower removes only what its leader has removed.
    fn expirable_end(&self, kept_from: Offset) -> Offset {
        let decides = self.leads_in().is_some() && !self.tier().is_tiered;
        if decides { self.last_stable_offset().min(kept_from) } else { Offset(0) }
    }

    /// Removes what the tier allows, and reports that together with what the log has `retained` by itself.
    fn finish_retention(
        &self,
        log: &mut PartitionLog,
        now: TimeRange,
        retained: Retained,
    ) -> Result<Retained, Arc<StorageError>> {
        let retained = if self.tier().is_tiered { retained + self.retain_tiered(log, now)? } else { retained };
        self.report_safe_end(&log.marks());
        self.directory.counters().segments_removed.add(retained.segments as u64);
        Ok(retained)
    }

    fn retain_tiered(&self, log: &mut PartitionLog, now: TimeRange) -> Result<Retained, Arc<StorageError>> {
        let tier = self.tier();
        let limits = self.tier.limits();
        self.tier.wanted_end.store(0, Ordering::Release);
        self.tier.uploaded_end.store(0, Ordering::Release);
        // The row of a later leader says nothing about this log.
        if self.leads_in() != Some(tier.leader_epoch) {
            return Ok(Retained::default());
        }
        let local_start = self.local_start();
        let retained = log.remove_below(tier.removable_end(false))?;
        if let Some(limits) = limits
            && !tier.is_taken_over
        {
            let stable = self.last_stable_offset();
            let uploaded = stable.min(tier.removable_end(true));
            for (mark, end) in [(&self.tier.wanted_end, stable), (&self.tier.uploaded_end, uploaded)] {
                match self.reader.retention_start(limits, now.earliest, Offset(0), end) {
                    Ok(start) => mark.store(start.unwrap_or_default().0, Ordering::Release),
                    Err(error) => {
                        tracing::warn!(path = %self.path.display(), %error, "retention cannot judge a segment")
                    }
                }
            }
        }
        if self.local_start() > local_start {
            self.wake_followers(&self.replica.lock());
        }
        Ok(retained)
    }

    /// Work that visits all partitions must not leave the files of all of them open.
    fn close_files_at_limit(&self) {
        if self.directory.open_files().is_full() {
            self.close_files();
        }
    }
}
