//! The writer's part in a compaction: what a pass reads, and how its result replaces the sources.
//!
//! Not here: the pass itself, which runs beside the writer (`compaction`).

use std::sync::Arc;

use levada_model::{Offset, TimeRange, Timestamp};

use super::PartitionLog;
use crate::StorageError;
use crate::partition::compaction::{
    self, Cleanable, Compacted, CompactionPass, CompactionPlan, Permit, Removal, Written,
};
use crate::partition::listing::{Kind, Swap};
use crate::partition::segment::{Extent, Segment};

impl PartitionLog {
    /// Whether the active segment has more than `bytes_min`, and more than all sealed segments. After a roll, a pass
    /// then reads at most twice what was appended since the last one.
    pub fn is_outgrown(&self, bytes_min: u64) -> bool {
        self.active.end.position > bytes_min.max(self.reader().size_bytes() / 2)
    }

    /// Seals and settles the active segment, so that a pass can clean it.
    ///
    /// # Errors
    /// As [`plan_compaction`](Self::plan_compaction).
    pub fn roll_for_compaction(&mut self) -> Result<(), Arc<StorageError>> {
        if self.active.is_empty() { Ok(()) } else { self.roll_and_settle(self.active.last_append) }
    }

    /// False if [`plan_compaction`](Self::plan_compaction) would do nothing unless it is forced.
    pub fn may_need_compaction(&self, now: TimeRange, bound: Offset) -> bool {
        let Some(options) = self.options.compaction else { return false };
        self.is_active_older(now, options.max_compaction_lag_ms)
            || Cleanable::now(&self.state, &options, now.earliest, bound)
                .map_or(true, |cleanable| cleanable.is_planned(false))
    }

    /// Plans the next pass over settled segments that end at or below `bound` and the last stable offset; none if
    /// nothing is due ([`LogReader::compaction_state`](crate::LogReader::compaction_state) returns why), if the log is
    /// not to be compacted, or while an earlier pass is still there. Rolls the active segment when its first record is
    /// older than `max_compaction_lag_ms`. `forced` rolls it anyway, and cleans all that may be cleaned, also what is
    /// clean; only `min_compaction_lag_ms` and `bound` hold. Ages count up to the earliest time that it may be now.
    ///
    /// # Errors
    /// When the file system fails; the log then accepts no more writes. When no file descriptor is free
    /// ([`StorageError::is_out_of_files`]), nothing was changed and the log continues.
    pub fn plan_compaction(
        &mut self,
        now: impl Into<TimeRange>,
        bound: Offset,
        forced: bool,
    ) -> Result<Option<CompactionPlan>, Arc<StorageError>> {
        let now = now.into();
        let Some(options) = self.options.compaction else { return Ok(None) };
        // Nothing is written beside a log that accepts no writes.
        self.unless_poisoned(|_| Ok(()))?;
        if forced && self.is_settling() {
            self.ready_to_roll()?;
            self.unless_poisoned(Self::finish_settling)?;
        }
        let is_roll_due =
            (forced && self.active.first_append.is_some()) || self.is_active_older(now, options.max_compaction_lag_ms);
        if is_roll_due || (forced && !self.staged.is_empty()) {
            self.roll_and_settle(now.latest)?;
        }
        let bound = self.settled_below(bound.min(self.state.durable_stable()));
        let cleanable = match Cleanable::now(&self.state, &options, now.earliest, bound) {
            Ok(cleanable) => cleanable,
            // An old file that cannot be read is no reason to reject new records.
            Err(error) => {
                tracing::warn!(dir = %self.state.dir.display(), %error, "compaction cannot judge a segment");
                return Ok(None);
            }
        };
        if !cleanable.is_planned(forced) {
            return Ok(None);
        }
        let Some(permit) = Permit::take(&self.state) else { return Ok(None) };
        Ok(Some(CompactionPlan {
            state: self.state.clone(),
            sources: cleanable.segments,
            first_dirty: cleanable.first_dirty,
            options,
            segment_bytes: self.options.segment_bytes,
            now,
            remembered: self.producers.remembered(),
            accepts_loss: false,
            deletions_kept_from: Offset(u64::MAX),
            _permit: permit,
        }))
    }

    /// Replaces the sources of the oldest segment that a pass wrote by it, durably; true while others wait. A large log
    /// has many, and each costs some syncs: call this until it is false, let appends run in between, and
    /// then [`install_compacted`](Self::install_compacted).
    ///
    /// # Errors
    /// As [`install_compacted`](Self::install_compacted).
    pub fn install_next(&mut self, compacted: &mut Compacted) -> Result<bool, Arc<StorageError>> {
        if compacted.outcome.written.is_empty() || !compacted.is_current() {
            return Ok(false);
        }
        self.ready_to_roll()?;
        let written = compacted.outcome.written.remove(0);
        self.unless_poisoned(|log| {
            log.spares.clear();
            log.note_removed(compacted.outcome.dropped_end, compacted.outcome.removal)?;
            Ok(log.install(&written)?)
        })?;
        Ok(!compacted.outcome.written.is_empty())
    }

    /// Replaces the sources by what a pass wrote, durably, or by what is left of that. None if these have changed
    /// meanwhile (retention, truncation): what was written is then removed.
    ///
    /// # Errors
    /// When the file system fails; the log then accepts no more writes, and the next open finishes what was begun. When
    /// no file descriptor is free ([`StorageError::is_out_of_files`]), nothing was changed and the log continues.
    pub fn install_compacted(&mut self, compacted: Compacted) -> Result<Option<CompactionPass>, Arc<StorageError>> {
        if !compacted.is_current() {
            return Ok(None);
        }
        self.ready_to_roll()?;
        self.unless_poisoned(|log| {
            log.spares.clear();
            log.note_removed(compacted.outcome.dropped_end, compacted.outcome.removal)?;
            // One after another from the oldest on: a tombstone must not go before what it deletes.
            for written in &compacted.outcome.written {
                log.install(written)?;
            }
            log.state.with_compaction(|progress| {
                progress.first_dirty = compacted.outcome.pass.next_dirty;
                progress.latest_horizon = compacted.outcome.latest_horizon;
                progress.is_unfinished = !compacted.outcome.pass.is_done;
            });
            log.state.forget_damage(&compacted.outcome.pass.lost);
            log.save_checkpoint()
        })?;
        Ok(Some(compacted.outcome.pass.clone()))
    }

    /// Notes durably what copied batches lack: tombstones or markers below `dropped_end`, and the records of `removal`.
    /// Call it after [`ready`](Self::ready).
    ///
    /// # Errors
    /// When the file system fails; the log then accepts no more writes.
    pub fn inherit_removed(&mut self, dropped_end: Offset, removal: Removal) -> Result<(), Arc<StorageError>> {
        self.unless_poisoned(|log| log.note_removed(dropped_end, removal))
    }

    /// Finds out what compaction has removed, if the checkpoint does not say so.
    pub(super) fn complete_removal(&mut self) {
        if self.state.compaction().removal.is_some() {
            return;
        }
        let estimate = self.reader().estimate_removal(self.active.last_append);
        self.state.with_compaction(|progress| progress.removal = Some(estimate.unwrap_or_default()));
        if estimate.is_some() {
            self.close_files();
        }
    }

    fn roll_and_settle(&mut self, now: Timestamp) -> Result<(), Arc<StorageError>> {
        self.ready_to_roll()?;
        self.unless_poisoned(|log| {
            log.write_staged(now)?;
            log.roll_here()?;
            log.finish_settling()
        })
    }

    /// Notes durably which records and markers are about to go: a crash must not leave a log that lacks some without a
    /// note.
    fn note_removed(&mut self, dropped_end: Offset, removal: Removal) -> Result<(), Arc<StorageError>> {
        let known = (self.state.compaction().dropped_end, self.reader().removal());
        let new = (known.0.max(dropped_end), known.1.union(removal));
        if new == known {
            return Ok(());
        }
        self.state.with_compaction(|progress| (progress.dropped_end, progress.removal) = (new.0, Some(new.1)));
        self.save_checkpoint()
    }

    fn install(&mut self, written: &Written) -> Result<(), StorageError> {
        let storage = &*self.state.storage;
        let dir = &self.state.dir;
        let swap = Swap { base: written.base, next: written.next };
        let extent = Extent { bytes: Some(written.bytes), next_offset: written.next };
        let log = Kind::Cleaned.path(dir, written.base);
        let index = Kind::CleanedIndex.path(dir, written.base);
        let new = Arc::new(Segment::pinned(&self.state, written.base, extent, &log, &index)?);
        compaction::commit(storage, dir, swap)?;
        // Readers use the new segment before any file of an old one is removed.
        self.state.replace_segments(&written.sources, new.clone());
        written.sources.iter().for_each(|source| source.retire());
        compaction::finish(storage, dir, swap, written.sources.iter().map(|source| source.base_offset()))?;
        new.unpin();
        self.state.note_used(&new);
        Ok(())
    }
}
