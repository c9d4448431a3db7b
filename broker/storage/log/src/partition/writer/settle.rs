//! Settling: the writer makes one end of its log durable, with index, snapshot and checkpoint. That keeps the scan
//! after a crash short.
//!
//! A *settlement* has stages. In each the writer changes files, and hands out their syncs, so it appends while these
//! run. Data is synced before anything here states that it is. Not here: the bytes of the files.

use std::io::IoSlice;
use std::sync::Arc;

use levada_model::{Offset, Timestamp};

use super::PartitionLog;
use crate::StorageError;
use crate::partition::checkpoint::{Checkpoint, SnapshotAt};
use crate::partition::index::IndexChunk;
use crate::partition::listing::Kind;
use crate::partition::recovery::UnsettledRoll;
use crate::partition::syncs::{Syncs, Target, WrittenEnd};
use crate::partition::{recovery, snapshot};
use crate::storage::write_unfinished;

/// A snapshot is due after this fraction (1/N) of a segment, within the bounds below. It limits what a recovery scans.
const SNAPSHOTS_PER_SEGMENT: u64 = 16;
const SNAPSHOT_BYTES_MIN: u64 = 4 << 20;
const SNAPSHOT_BYTES_MAX: u64 = 64 << 20;
/// The time after which a snapshot of what was appended is due.
const SNAPSHOT_MS: i64 = 30_000;
/// A snapshot of up to this size costs no more than an empty one.
const SNAPSHOT_FREE_BYTES: u64 = 4 << 10;
/// Producers and keys are about this many times larger in memory than in a snapshot.
const MEMORY_PER_SNAPSHOT_BYTE: u64 = 4;
/// Snapshot files that are kept: the newest, and one to fall back to.
const SNAPSHOTS_KEPT: usize = 2;

/// An end of the log that is being settled, and what was true there.
pub(super) struct Settlement {
    cause: Cause,
    end: WrittenEnd,
    index: Option<IndexChunk>,
    snapshot: SnapshotAt,
    /// The content of the snapshot's file, until the file has its name.
    snapshot_bytes: Option<Vec<u8>>,
    stage: Stage,
    /// The syncs that end the stage.
    syncs: Syncs,
}

/// Why an end is settled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// Many bytes or much time have passed since the last snapshot.
    Progress,
    /// The segment is sealed, and the next one is created afterwards.
    Roll,
    /// The segment is sealed, and the next one exists already.
    UnsyncedRoll,
    /// The log is closed.
    Close,
}

/// What a settlement is syncing.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// No sync has begun yet.
    Waiting,
    /// The segment, the name of the next one, and the snapshot's bytes.
    Records,
    /// The index of a sealed segment.
    Index,
    /// The snapshot's name.
    Snapshot,
    /// The checkpoint with this recovery point.
    Checkpoint(Offset),
}

impl PartitionLog {
    /// Whether so much was appended since the last snapshot that [`begin_settling`](Self::begin_settling) should be
    /// called. Check it after the acks were sent.
    pub fn is_settle_due(&self) -> bool {
        let due = (self.options.segment_bytes / SNAPSHOTS_PER_SEGMENT).clamp(SNAPSHOT_BYTES_MIN, SNAPSHOT_BYTES_MAX);
        self.unsnapshotted_bytes >= due
    }

    /// Whether settlements have begun and not ended. They end by [`continue_settling`](Self::continue_settling).
    pub fn is_settling(&self) -> bool {
        !self.settlements.is_empty()
    }

    /// Begins to settle the end, unless the log is settling. It waits for no sync. Nothing may be staged.
    ///
    /// # Errors
    /// As [`continue_settling`](Self::continue_settling).
    pub fn begin_settling(&mut self) -> Result<(), Arc<StorageError>> {
        self.opening(Self::settle_later)
    }

    /// Continues the settlements of the ends up to `until`, and returns the syncs that they wait for. The caller runs
    /// these while others append, and calls this again. None when they have ended.
    ///
    /// # Errors
    /// When the file system fails; the log then accepts no more writes. When no file descriptor is free
    /// ([`StorageError::is_out_of_files`]), the log continues and the next call does the rest.
    pub fn continue_settling(&mut self, until: Offset) -> Result<Option<Syncs>, Arc<StorageError>> {
        self.spares.clear();
        self.opening(|log| {
            while let Some(first) = log.settlements.front().filter(|first| first.end.offset <= until) {
                if !first.syncs.has_run() {
                    return Ok(Some(first.syncs.clone()));
                }
                log.end_stage()?;
            }
            Ok(None)
        })
    }

    /// Moves the recovery point and the snapshot to the end, durably, and waits for all syncs.
    ///
    /// # Errors
    /// When the file system fails; the log then accepts no more writes. When no file descriptor is free
    /// ([`StorageError::is_out_of_files`]), nothing was changed and the log continues.
    pub fn settle(&mut self) -> Result<(), Arc<StorageError>> {
        self.ready_to_roll()?;
        self.unless_poisoned(|log| {
            log.write_staged(log.active.last_append)?;
            log.finish_settling()?;
            log.settle_later()?;
            log.finish_settling()
        })
    }

    pub(super) fn is_snapshot_due(&self, now: Timestamp) -> bool {
        let is_old = self.unsnapshotted_since.is_some_and(|since| now.0.saturating_sub(since.0) > SNAPSHOT_MS);
        // Each snapshot has all producers and keys. It must not write much more than it spares a recovery to read.
        let snapshot_bytes = self.producers.used_bytes() as u64 / MEMORY_PER_SNAPSHOT_BYTE;
        self.is_settle_due() || (is_old && snapshot_bytes <= self.unsnapshotted_bytes.max(SNAPSHOT_FREE_BYTES))
    }

    /// The ends of the rolls whose segment or new name may be unsynced, oldest first.
    pub(super) fn unsynced_rolls(&self) -> impl Iterator<Item = &WrittenEnd> {
        let rolls = self.settlements.iter().filter(|settlement| settlement.cause == Cause::UnsyncedRoll);
        let ends = rolls
            .filter(|settlement| matches!(settlement.stage, Stage::Waiting | Stage::Records))
            .map(|settlement| &settlement.end);
        // A sync of later records has included both.
        ends.filter(|end| end.offset >= self.state.synced_end())
    }

    /// The base offsets of the sealed segments that are not settled, oldest first.
    pub(super) fn unsettled_segments(&self) -> impl Iterator<Item = Offset> {
        let rolls = self.settlements.iter().filter(|settlement| settlement.cause == Cause::UnsyncedRoll);
        rolls.map(|settlement| settlement.end.segment.base_offset())
    }

    /// Lowers a bound so that no sealed segment below it is unsettled. Only such segments may be removed or compacted.
    pub(super) fn settled_below(&self, bound: Offset) -> Offset {
        self.unsettled_segments().next().map_or(bound, |base| base.min(bound))
    }

    pub(super) fn encode_snapshot(&self, offset: Offset) -> Option<Vec<u8>> {
        (!self.producers.is_empty()).then(|| snapshot::encode(&self.producers, self.state.identity, offset))
    }

    pub(super) fn settle_later(&mut self) -> Result<(), Arc<StorageError>> {
        assert!(self.staged.is_empty(), "a snapshot has only what is written");
        if self.is_settling() {
            return Ok(());
        }
        self.begin_settlement(Cause::Progress, self.encode_snapshot(self.active.end.offset))
    }

    /// Notes what is true at the end of what is written. `snapshot_bytes` is the producers' state there, if any are
    /// remembered.
    pub(super) fn begin_settlement(
        &mut self,
        cause: Cause,
        snapshot_bytes: Option<Vec<u8>>,
    ) -> Result<(), Arc<StorageError>> {
        let end = self.written_end();
        let index = self.active.next_index_chunk(&self.state)?;
        (self.unsnapshotted_bytes, self.unsnapshotted_since) = (0, None);
        self.push_settlement(cause, end, index, snapshot_bytes);
        Ok(())
    }

    /// Begins the settlement of a roll again that a recovery has found.
    pub(super) fn resume_settlement(&mut self, roll: UnsettledRoll) {
        let UnsettledRoll { segment, index, snapshot_bytes } = roll;
        let end = WrittenEnd { offset: segment.next_offset(), segment, written_bytes: 0 };
        self.push_settlement(Cause::UnsyncedRoll, end, index, snapshot_bytes);
    }

    fn push_settlement(
        &mut self,
        cause: Cause,
        end: WrittenEnd,
        index: Option<IndexChunk>,
        snapshot_bytes: Option<Vec<u8>>,
    ) {
        let (snapshot, snapshot_bytes) = match (self.snapshot, snapshot_bytes) {
            (SnapshotAt::Empty(at) | SnapshotAt::File(at), _) if at == end.offset => (self.snapshot, None),
            (_, Some(bytes)) => (SnapshotAt::File(end.offset), Some(bytes)),
            (_, None) => (SnapshotAt::Empty(end.offset), None),
        };
        let syncs = Syncs::new(&self.state, Vec::new(), None);
        let stage = Stage::Waiting;
        self.settlements.push_back(Settlement { cause, end, index, snapshot, snapshot_bytes, stage, syncs });
    }

    /// Ends all settlements, and waits for their syncs.
    pub(super) fn finish_settling(&mut self) -> Result<(), Arc<StorageError>> {
        while self.is_settling() {
            self.spares.clear();
            self.end_stage()?;
        }
        Ok(())
    }

    /// Waits for the syncs of the oldest settlement, and begins its next stage. It can be repeated if no file
    /// descriptor was free.
    fn end_stage(&mut self) -> Result<(), Arc<StorageError>> {
        let Settlement { stage, syncs, .. } = self.oldest_settlement();
        let stage = *stage;
        let syncs = syncs.clone();
        self.finish_syncs(&syncs)?;
        let (next, targets) = match stage {
            Stage::Waiting => (Stage::Records, self.write_snapshot()?),
            Stage::Records => (Stage::Index, self.write_index()?),
            Stage::Index => (Stage::Snapshot, self.name_snapshot()?),
            Stage::Snapshot => (Stage::Checkpoint(self.state.synced_end()), self.write_checkpoint()?),
            Stage::Checkpoint(recovery_point) => return Ok(self.end_settlement(recovery_point)?),
        };
        let oldest = &mut self.settlements[0];
        oldest.syncs = Syncs::new(&self.state, targets, (next == Stage::Records).then(|| oldest.end.clone()));
        oldest.stage = next;
        Ok(())
    }

    fn oldest_settlement(&self) -> &Settlement {
        self.settlements.front().expect("a settlement is under way")
    }

    /// Writes the snapshot beside its name, where it proves nothing. Returns that file and the records to sync.
    fn write_snapshot(&self) -> Result<Vec<Target>, StorageError> {
        let Settlement { cause, end, snapshot_bytes, .. } = self.oldest_settlement();
        let mut targets = Vec::new();
        if end.offset > self.state.synced_end() {
            targets.push(self.records_of(&end.segment)?);
        }
        if *cause == Cause::UnsyncedRoll {
            targets.push(Target::SegmentName);
        }
        if let Some(bytes) = snapshot_bytes {
            let path = snapshot::unfinished_path(&self.state.dir, end.offset);
            let file = write_unfinished(&*self.state.storage, &path, |file| file.write_at(&[IoSlice::new(bytes)], 0))?;
            targets.push(Target::NewFile(file, path));
        }
        Ok(targets)
    }

    fn write_index(&self) -> Result<Vec<Target>, StorageError> {
        let Settlement { cause, end, index, .. } = self.oldest_settlement();
        let is_sealed = matches!(cause, Cause::Roll | Cause::UnsyncedRoll);
        if index.is_none() && !is_sealed {
            return Ok(Vec::new());
        }
        let file = end.segment.write_index(&self.state, index.as_ref())?;
        Ok(if is_sealed { vec![Target::File(file, end.segment.index_path().to_owned())] } else { Vec::new() })
    }

    fn name_snapshot(&mut self) -> Result<Vec<Target>, StorageError> {
        let Settlement { end, snapshot_bytes, .. } = &mut self.settlements[0];
        if snapshot_bytes.take().is_none() {
            return Ok(Vec::new());
        }
        let unfinished = snapshot::unfinished_path(&self.state.dir, end.offset);
        let path = Kind::Snapshot.path(&self.state.dir, end.offset);
        self.state.storage.rename(&unfinished, &path).map_err(StorageError::at("rename", &unfinished))?;
        self.snapshot_files.retain(|other| *other != end.offset);
        self.snapshot_files.push(end.offset);
        Ok(vec![Target::Name])
    }

    fn write_checkpoint(&mut self) -> Result<Vec<Target>, StorageError> {
        let Settlement { cause, snapshot, .. } = *self.oldest_settlement();
        self.snapshot = snapshot;
        self.is_dirty = cause != Cause::Close;
        let checkpoint = self.checkpoint_now(cause == Cause::Close);
        let file = self.checkpoint.begin_save(&*self.state.storage, &checkpoint)?;
        Ok(vec![Target::File(file, self.checkpoint.path().to_owned())])
    }

    fn end_settlement(&mut self, saved_recovery_point: Offset) -> Result<(), StorageError> {
        self.checkpoint.end_save();
        let Settlement { cause, end, .. } = self.settlements.pop_front().expect("a settlement is under way");
        if cause == Cause::UnsyncedRoll {
            end.segment.unpin();
            self.state.note_used(&end.segment);
        }
        if !self.is_settling() {
            self.spare_for_names = None;
        }
        if self.state.synced_end() > saved_recovery_point {
            self.note_recovery_point()?;
        }
        self.remove_old_snapshots()
    }

    /// Whether a slot of the checkpoint is being synced. No other write may tear it.
    fn is_saving_checkpoint(&self) -> bool {
        self.settlements.front().is_some_and(|oldest| matches!(oldest.stage, Stage::Checkpoint(_)))
    }

    /// Writes the checkpoint without a sync: it comes after the data's, so it can be stale and never ahead. A
    /// settlement that saves the checkpoint does this when it ends.
    pub(super) fn note_recovery_point(&mut self) -> Result<(), StorageError> {
        if self.is_saving_checkpoint() {
            return Ok(());
        }
        let checkpoint = self.checkpoint_now(false);
        self.checkpoint.note(&*self.state.storage, &checkpoint)
    }

    /// Removes snapshots that nothing falls back to: neither a recovery, nor a cut of what lies above the high
    /// watermark. The checkpoint that names the newest must be saved before.
    fn remove_old_snapshots(&mut self) -> Result<(), StorageError> {
        let high_watermark = self.state.high_watermark();
        let (kept, is_committed) = match self.snapshot {
            SnapshotAt::Empty(offset) => (0, offset <= high_watermark),
            SnapshotAt::File(offset) => (SNAPSHOTS_KEPT, offset <= high_watermark),
            SnapshotAt::Unknown => (SNAPSHOTS_KEPT, true),
        };
        let mut old = self.snapshot_files.len().saturating_sub(kept);
        if !is_committed && let Some(newest) = self.snapshot_files.iter().rposition(|offset| *offset <= high_watermark)
        {
            old = old.min(newest);
        }
        for offset in self.snapshot_files.drain(..old) {
            let path = Kind::Snapshot.path(&self.state.dir, offset);
            recovery::remove(&*self.state.storage, &path)?;
        }
        Ok(())
    }

    pub(super) fn checkpoint_now(&self, clean: bool) -> Checkpoint {
        let now = Checkpoint::of(&self.state, &self.active, self.snapshot);
        Checkpoint {
            clean,
            has_unsynced_rolls: !clean
                && !self.state.plants.roll_untagged
                && (self.may_roll_unsynced || self.unsettled_segments().next().is_some()),
            // An unsynced batch may be lost, so the segment cannot be recognised by it.
            first_crc: if now.recovery_point > now.active_base { now.first_crc } else { None },
            ..now
        }
    }

    pub(super) fn save_checkpoint(&mut self) -> Result<(), Arc<StorageError>> {
        if self.is_saving_checkpoint() {
            self.end_stage()?;
        }
        self.is_dirty = true;
        let checkpoint = self.checkpoint_now(false);
        Ok(self.checkpoint.save(&*self.state.storage, &checkpoint)?)
    }
}
