//! Maintenance: rolls old or large segments, forgets old producers, and removes old segments. These go whole, the
//! oldest first, and only after the log start that removes them is durable.

use std::sync::Arc;

use levada_model::{Offset, TimeRange, Timestamp};

use super::PartitionLog;
use crate::partition::extents::RetentionLimits;
use crate::partition::recovery;
use crate::partition::types::Retained;
use crate::producers::Evicted;
use crate::{EvictionCause, StorageError};

/// A log with more bytes after its snapshot postpones no maintenance, because a recovery scans them.
const POSTPONED_BYTES_MAX: u64 = 1 << 20;
/// A log that keeps forgetting ids early warns so seldom.
const EVICTION_WARNING_PAUSE_MS: i64 = 60 * 60 * 1000;

impl PartitionLog {
    /// Returns true if the syncs of this maintenance can wait for a later one: the log is durable, and keeps getting a
    /// few appends. The caller then only applies [retention](Self::retain).
    pub fn postpone_maintenance(&mut self, now: TimeRange) -> bool {
        let end = self.active.end.offset;
        let is_trickle = end != self.maintained_end && self.unsnapshotted_bytes < POSTPONED_BYTES_MAX;
        let has_work = self.is_roll_due(now) || self.is_settling() || !self.staged.is_empty();
        if !is_trickle || has_work || !self.is_durable() {
            return false;
        }
        self.maintained_end = end;
        self.expire_producers(now.earliest);
        true
    }

    /// Begins the regular maintenance: rolls an old or large active segment, forgets expired producers, and after
    /// enough appends begins to settle the end. The caller then [settles](Self::continue_settling) the log, applies
    /// [retention](Self::retain) and closes [quiet files](Self::close_quiet_files). Ages count up to the earliest time
    /// that it may be now.
    ///
    /// # Errors
    /// When the file system fails; the log then accepts no more writes. When no file descriptor is free
    /// ([`StorageError::is_out_of_files`]), the log continues and the next call does the rest.
    pub fn begin_maintenance(&mut self, now: TimeRange) -> Result<(), Arc<StorageError>> {
        let is_roll_due = self.is_roll_due(now);
        if is_roll_due || self.is_snapshot_due(now.latest) || !self.staged.is_empty() {
            self.ready_to_roll()?;
        }
        self.unless_poisoned(|log| {
            log.write_staged(now.latest)?;
            log.expire_producers(now.earliest);
            if is_roll_due {
                log.roll_here()?;
            }
            if log.is_snapshot_due(now.latest) {
                log.settle_later()?;
            }
            Ok(())
        })
    }

    fn is_roll_due(&self, now: TimeRange) -> bool {
        self.is_active_older(now, self.options.segment_ms)
            || self.options.roll_bytes.is_some_and(|most| self.active.end.position > most)
    }

    /// Whether the first append of the active segment is certainly more than `age_ms` ago.
    pub(super) fn is_active_older(&self, now: TimeRange, age_ms: i64) -> bool {
        self.active.first_append.is_some_and(|first| now.earliest.0.saturating_sub(first.0) > age_ms)
    }

    /// Removes the settled segments that retention allows, never at or beyond `removable_end`. Needs no space on the
    /// disk.
    ///
    /// # Errors
    /// As [`begin_maintenance`](Self::begin_maintenance).
    pub fn retain(&mut self, now: impl Into<TimeRange>, removable_end: Offset) -> Result<Retained, Arc<StorageError>> {
        if !self.options.retains {
            return Ok(Retained::default());
        }
        let limits = RetentionLimits { bytes: self.options.retention_bytes, ms: self.options.retention_ms };
        let start =
            self.reader().expiry_start(limits, now.into().earliest, Offset(0), self.settled_below(removable_end));
        self.retain_from(start)
    }

    /// Removes the whole segments that other limits allow, for records that have a copy elsewhere.
    ///
    /// # Errors
    /// As [`begin_maintenance`](Self::begin_maintenance).
    pub fn retain_within(
        &mut self,
        limits: RetentionLimits,
        now: TimeRange,
        removable_end: Offset,
    ) -> Result<Retained, Arc<StorageError>> {
        let start = self.reader().retention_start(limits, now.earliest, Offset(0), self.settled_below(removable_end));
        self.retain_from(start)
    }

    fn retain_from(&mut self, start: Result<Option<Offset>, StorageError>) -> Result<Retained, Arc<StorageError>> {
        match start {
            Ok(Some(start)) => {
                self.ready_to_roll()?;
                self.unless_poisoned(|log| log.move_start(start))
            }
            Ok(None) => Ok(Retained::default()),
            // An old file that cannot be read is no reason to reject new records.
            Err(error) => {
                tracing::warn!(dir = %self.state.dir.display(), %error, "retention cannot judge a segment");
                Ok(Retained::default())
            }
        }
    }

    /// Moves the log start up to `before` (at most `log_end`), durably, and removes whole segments below it. Returns
    /// the log start.
    ///
    /// # Errors
    /// When the file system fails. When no file descriptor is free ([`StorageError::is_out_of_files`]), nothing was
    /// changed and the log continues.
    pub fn truncate_front(&mut self, before: Offset) -> Result<Offset, Arc<StorageError>> {
        self.remove_below(before).map(|_| self.state.log_start())
    }

    /// Like [`truncate_front`](Self::truncate_front), but returns what was removed.
    ///
    /// # Errors
    /// As [`truncate_front`](Self::truncate_front).
    pub fn remove_below(&mut self, before: Offset) -> Result<Retained, Arc<StorageError>> {
        if before.min(self.state.log_end()) > self.state.log_start() {
            self.ready_to_roll()?;
        }
        self.unless_poisoned(|log| {
            let now = log.active.last_append;
            log.write_staged(now)?;
            let start = before.min(log.state.log_end());
            if start <= log.state.log_start() {
                return Ok(Retained::default());
            }
            // A log start beyond what a power cut leaves would be a hole.
            if start > log.state.synced_end() {
                log.sync_written()?;
            }
            // All of it goes, so its bytes may too.
            if start == log.active.end.offset && !log.active.is_empty() {
                log.roll_here()?;
            }
            if log.settled_below(start) < start {
                log.finish_settling()?;
            }
            log.move_start(start)
        })
    }

    pub(super) fn expire_producers(&mut self, now: Timestamp) {
        self.producers.expire(now, self.options.producer_expiration_ms);
        self.limit_producers();
        let mut evictions = self.state.evictions.lock();
        if evictions.logged_at.is_none_or(|logged| now.0.saturating_sub(logged.0) >= EVICTION_WARNING_PAUSE_MS)
            && let Some(cause) = evictions.unlogged.take()
        {
            evictions.logged_at = Some(now);
            tracing::warn!(dir = %self.state.dir.display(), %cause, "a partition forgets ids early");
        }
    }

    /// Removes the oldest producers and keys if there are too many, here or in all logs together.
    pub(super) fn limit_producers(&mut self) {
        // Other keys are for retries within seconds, so a busy partition that has its most keys is no news.
        if let Some(appended) = self.producers.limit_keys(self.options.idempotency_keys_max) {
            self.note_eviction(Evicted::Id(appended), EvictionCause::KeysMax);
        }
        self.producer_memory.set(self.producers.used_bytes());
        while self.producer_memory.must_give_way()
            && let Some(evicted) = self.producers.forget_oldest()
        {
            self.note_eviction(evicted, EvictionCause::Memory);
            self.producer_memory.set(self.producers.used_bytes());
        }
    }

    fn note_eviction(&self, evicted: Evicted, cause: EvictionCause) {
        let mut evictions = self.state.evictions.lock();
        evictions.unlogged = Some(cause);
        if let Evicted::Id(appended) = evicted {
            evictions.last_id = Some((appended, cause));
        }
    }

    /// Moves the log start durably and removes the segments below it.
    fn move_start(&mut self, start: Offset) -> Result<Retained, Arc<StorageError>> {
        self.spares.clear();
        self.state.set_log_start(start.max(self.state.log_start()));
        self.state.set_high_watermark(self.state.high_watermark().max(self.state.log_start()));
        self.save_checkpoint()?;
        let mut retained = Retained::default();
        for segment in self.state.take_segments_below(start) {
            retained.segments += 1;
            retained.bytes += segment.bytes(&self.state).unwrap_or(0);
            recovery::remove(&*self.state.storage, segment.index_path())?;
            recovery::remove(&*self.state.storage, segment.log_path())?;
        }
        if retained.segments > 0 {
            self.sync_dir()?;
        }
        Ok(retained)
    }
}
