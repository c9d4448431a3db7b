//! Syncs of the records, under the writer's lock or beside its appends. Not here: snapshots and checkpoints (`settle`).
//!
//! A sync counts only for what was written before the sync was handed out.

use std::sync::Arc;

use super::PartitionLog;
use crate::StorageError;
use crate::partition::segment::Segment;
use crate::partition::syncs::{Syncs, Target, WriteBack, WrittenEnd};

impl PartitionLog {
    /// Syncs all that was written; `synced_end` becomes `log_end` and the recovery point is noted.
    ///
    /// # Errors
    /// When the file system fails: never retried, the log accepts no more writes, `synced_end` stays.
    pub fn sync(&mut self) -> Result<(), Arc<StorageError>> {
        let Some(syncs) = self.begin_sync()? else { return Ok(()) };
        self.end_sync(&syncs)
    }

    /// The first half of [`sync`](Self::sync). The caller runs the syncs while others append, and then calls
    /// [`end_sync`](Self::end_sync). None if all is synced.
    ///
    /// # Errors
    /// When the log accepts no more writes.
    pub fn begin_sync(&mut self) -> Result<Option<Syncs>, Arc<StorageError>> {
        self.unless_poisoned(|log| if log.is_synced() { Ok(None) } else { Ok(Some(log.syncs_of_written()?)) })
    }

    /// The second half of [`sync`](Self::sync). It runs the syncs if the caller has not. Batches that were written
    /// after [`begin_sync`](Self::begin_sync) stay unsynced.
    ///
    /// # Errors
    /// As [`sync`](Self::sync). So the later batches are never synced either.
    pub fn end_sync(&mut self, syncs: &Syncs) -> Result<(), Arc<StorageError>> {
        self.unless_poisoned(|log| {
            let synced_end = log.state.synced_end();
            log.finish_syncs(syncs)?;
            if log.state.synced_end() > synced_end {
                log.note_recovery_point()?;
            }
            Ok(())
        })
    }

    /// The bytes that were written to the segments and are not known to be synced there.
    pub fn unsynced_bytes(&self) -> u64 {
        self.written_bytes - self.synced_bytes
    }

    /// The bytes of the active segment that neither a sync nor a [write-back](Self::take_write_back) has got yet.
    pub fn write_back_bytes(&self) -> u64 {
        self.active.end.position - self.active.written_back
    }

    /// Hands out these bytes. None if there are none.
    pub fn take_write_back(&mut self) -> Option<WriteBack> {
        let positions = self.active.take_write_back();
        if positions.is_empty() {
            return None;
        }
        // The file is open, because it has unsynced bytes.
        Some(WriteBack { file: self.active.segment.file(&self.state).ok()?, positions })
    }

    pub(super) fn sync_written(&mut self) -> Result<(), Arc<StorageError>> {
        let syncs = self.syncs_of_written()?;
        self.finish_syncs(&syncs)
    }

    /// Cuts the zeros after the active segment, and syncs it if there were some.
    pub(super) fn trim_zeros(&mut self) -> Result<(), Arc<StorageError>> {
        if self.active.trim(&self.state)? { self.sync_written() } else { Ok(()) }
    }

    /// Runs the syncs unless they have run, and moves `synced_end` over what they cover.
    pub(super) fn finish_syncs(&mut self, syncs: &Syncs) -> Result<(), Arc<StorageError>> {
        syncs.run()?;
        let covered = match self.state.plants.sync_covers_later {
            true => syncs.covered().map(|_| self.written_end()),
            false => syncs.covered().cloned(),
        };
        // After a cut or a recovery, other batches may have these offsets.
        if let Some(end) = covered.filter(|end| !end.segment.is_replaced()) {
            self.state.set_synced_end(end.offset.max(self.state.synced_end()));
            self.synced_bytes = end.written_bytes.max(self.synced_bytes);
        }
        Ok(())
    }

    pub(super) fn written_end(&self) -> WrittenEnd {
        let segment = self.active.segment.clone();
        WrittenEnd { segment, offset: self.active.end.offset, written_bytes: self.written_bytes }
    }

    pub(super) fn records_of(&self, segment: &Segment) -> Result<Target, StorageError> {
        Ok(Target::Records(segment.file(&self.state)?, segment.log_path().to_owned()))
    }

    fn syncs_of_written(&mut self) -> Result<Syncs, StorageError> {
        let mut targets = Vec::new();
        for end in self.unsynced_rolls().filter(|end| end.offset > self.state.synced_end()) {
            targets.push(self.records_of(&end.segment)?);
        }
        targets.push(self.records_of(&self.active.segment)?);
        if self.unsynced_rolls().next().is_some() {
            self.spare_for_names = None;
            targets.push(Target::SegmentName);
        }
        self.active.take_write_back();
        Ok(Syncs::new(&self.state, targets, Some(self.written_end())))
    }
}
