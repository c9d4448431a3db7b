//! The log of a follower that differs from its leader's: cuts its tail, or starts over from the leader's log start.
//!
//! Each step is durable before the next. So a crash leaves a log that is longer than it should be, and never one with a
//! hole or with batches whose leader epoch is forgotten. Not here: where the logs diverge.

use std::io::{self, IoSlice};
use std::sync::Arc;

use levada_model::Offset;

use super::PartitionLog;
use crate::partition::checkpoint::{Checkpoint, CheckpointFile, SnapshotAt};
use crate::partition::compaction::Removal;
use crate::partition::epochs::Epochs;
use crate::partition::error::{OpenError, ReadError};
use crate::partition::identity;
use crate::partition::listing::{Kind, UNFINISHED};
use crate::partition::recovery;
use crate::partition::segment::{Extent, Segment, WALK_WINDOW_BYTES, each_batch, index_holding};
use crate::partition::snapshot::{self, LogSnapshot};
use crate::partition::walk::BatchBoundary;
use crate::producers::Producers;
use crate::storage::replace_file_with;
use crate::{File, StorageError};

impl PartitionLog {
    /// Removes all batches from `end` on, durably, and forgets what they have changed of producers, transactions and
    /// leader epochs. Returns the new end: `end`, or the first offset of the batch that holds it, and never an offset
    /// below the log start. Batches that are staged are written before. A pass of compaction that runs meanwhile cannot
    /// be installed. A cut below a [`FileRange`](crate::FileRange) needs space for a copy of one segment.
    ///
    /// # Errors
    /// When the file system fails; the log then accepts no more writes, and the next open finds a log that ends at the
    /// new end or later. When no file descriptor is free ([`StorageError::is_out_of_files`]), nothing was changed.
    pub fn truncate_back(&mut self, end: Offset) -> Result<Offset, Arc<StorageError>> {
        self.leave_journal()?;
        self.ready_to_roll()?;
        self.unless_poisoned(|log| {
            log.write_staged(log.active.last_append)?;
            let end = end.max(log.state.log_start());
            if end < log.active.end.offset {
                log.finish_settling()?;
                log.cut(end)?;
            }
            Ok(log.active.end.offset)
        })
    }

    /// What a follower needs to copy the log from the batch that holds a committed offset, or from its start if that is
    /// later.
    ///
    /// # Errors
    /// When the file system fails.
    pub fn snapshot_at(&self, offset: Offset) -> Result<LogSnapshot, ReadError> {
        let start = self.reader().batch_start(offset)?;
        // The follower may never get what lies above the high watermark, so that must not have changed anything.
        let committed = self.producers_at(self.state.high_watermark().max(start))?;
        let dropped_end = self.state.compaction().dropped_end;
        Ok(LogSnapshot { start, producers: committed.below(start), dropped_end })
    }

    /// Removes all batches and begins where the log of a leader does. What the leader has from there on follows by
    /// [`append_stored`](Self::append_stored); then the log start can follow, too
    /// ([`truncate_front`](Self::truncate_front)).
    ///
    /// # Errors
    /// When the file system fails; the log then accepts no more writes, and the next open finds a log that ends where
    /// it did or earlier, an empty one that begins at offset 0, or the new one. When no file descriptor is free
    /// ([`StorageError::is_out_of_files`]), the log may be empty already.
    pub fn begin_from(&mut self, leader: &LogSnapshot) -> Result<(), Arc<StorageError>> {
        self.truncate_back(Offset(0))?;
        if self.is_on_disk {
            // A crash may leave the log without segments: the producers' state must be in a snapshot.
            self.settle()?;
        }
        self.ready_to_roll()?;
        self.unless_poisoned(|log| {
            log.spares.clear();
            log.remove_files()?;
            log.write_start(leader)?;
            log.state.cut_damage(Offset(0));
            log.state.set_log_start(leader.start);
            log.state.set_high_watermark(leader.start);
            Ok(log.recover()?)
        })
    }

    /// The producers' state at `end`, which does not lie below the high watermark.
    fn producers_at(&self, end: Offset) -> Result<Producers, StorageError> {
        if self.staged.is_empty() && !self.has_producers_from(end)? {
            return Ok(self.producers.clone());
        }
        let empty = match self.snapshot {
            SnapshotAt::Empty(offset) if offset <= end => offset,
            _ => Offset(0),
        };
        let mut from = empty;
        let mut producers = Producers::default();
        for offset in self.snapshot_files.iter().rev().filter(|offset| (empty..=end).contains(*offset)) {
            if let Some(found) = snapshot::read(&self.state, *offset)? {
                (from, producers) = (*offset, found);
                break;
            }
        }
        each_batch(&self.state, &self.state.segments(), from, end, |_, batch| {
            producers.record(batch.header(), batch.control(), self.active.last_append);
        })?;
        Ok(producers)
    }

    /// Whether a batch from `end` on has a producer.
    fn has_producers_from(&self, end: Offset) -> Result<bool, StorageError> {
        let mut has_producers = false;
        each_batch(&self.state, &self.state.segments(), end, self.active.end.offset, |_, batch| {
            has_producers |= batch.header().producer_id.is_some();
        })?;
        Ok(has_producers)
    }

    /// Cuts the log at `end`, which lies in it, or at the begin of the batch that holds it.
    fn cut(&mut self, end: Offset) -> Result<(), Arc<StorageError>> {
        let segments = self.state.segments();
        let last = index_holding(&segments, end);
        let segment = &segments[last];
        let newer = &segments[last + 1..];
        let end = segment.boundary(&self.state, end)?;
        self.spares.clear();
        self.save_cut(segment, end)?;
        // From here on readers see nothing of what is removed.
        let extent = Extent { bytes: Some(end.position), next_offset: end.offset };
        let kept = Arc::new(Segment::new(&self.state.dir, segment.base_offset(), extent));
        self.state.set_log_end(end.offset.max(self.state.log_start()));
        self.state.set_segments(segments[..last].iter().cloned().chain([kept]).collect());
        segments[last..].iter().for_each(|segment| segment.retire());
        self.state.cut_damage(end.offset);
        self.cut_files(segment, newer, end)?;
        self.recover()?;
        self.save_checkpoint()
    }

    /// Removes all from `end` on, which lies in `segment`, from the files. The checkpoint allows it already.
    fn cut_files(&mut self, segment: &Segment, newer: &[Arc<Segment>], end: BatchBoundary) -> Result<(), StorageError> {
        let state = self.state.clone();
        let storage = &*state.storage;
        // A snapshot proves that all before it is there.
        let kept = self.snapshot_files.partition_point(|offset| *offset <= end.offset);
        for offset in self.snapshot_files.drain(kept..) {
            recovery::remove(storage, &Kind::Snapshot.path(&state.dir, offset))?;
        }
        self.sync_dir()?;
        // So does the name of a segment.
        for newer in newer.iter().rev() {
            recovery::remove(storage, newer.index_path())?;
            recovery::remove(storage, newer.log_path())?;
            self.sync_dir()?;
        }
        // It has aborted transactions that were removed.
        recovery::remove(storage, segment.index_path())?;
        self.sync_dir()?;
        let path = segment.log_path();
        let file = storage.open_existing(path).map_err(StorageError::at("open", path))?;
        // A cut would write zeros into pages that sockets have not sent yet. So these sockets keep the old file.
        if state.take_lent_from(end.offset) {
            let unfinished = path.with_added_extension(UNFINISHED);
            return replace_file_with(storage, path, &unfinished, |copy| copy_start(&*file, copy, end.position));
        }
        file.set_len(end.position).map_err(StorageError::at("cut", path))?;
        file.sync_data().map_err(StorageError::at("sync", path))
    }

    /// Saves a checkpoint that is right before the cut at `end` and after it.
    fn save_cut(&mut self, segment: &Segment, end: BatchBoundary) -> Result<(), StorageError> {
        let path = segment.log_path();
        let file = self.state.storage.open_existing(path).map_err(StorageError::at("open", path))?;
        let first_crc = if end.position == 0 { Ok(None) } else { identity::first_crc(&*file) };
        let first_crc = first_crc.map_err(StorageError::at("read", path))?;
        let is_active = segment.base_offset() == self.active.segment.base_offset();
        let span = if is_active { None } else { segment.span(&self.state)? };
        let mut epochs = self.state.epochs();
        if self.state.plants.forget_epochs_first {
            epochs.cut(end.offset);
        }
        let older = self.snapshot_files.iter().rev().find(|offset| **offset <= end.offset);
        self.snapshot = match (self.snapshot, older) {
            (SnapshotAt::Empty(offset) | SnapshotAt::File(offset), _) if offset <= end.offset => self.snapshot,
            (_, Some(older)) => SnapshotAt::File(*older),
            // Nothing was remembered later, and nothing that is removed has changed that: the log need not be read for
            // it.
            (SnapshotAt::Empty(_), None) if !self.has_producers_from(end.offset)? => SnapshotAt::Empty(end.offset),
            _ => SnapshotAt::Unknown,
        };
        let checkpoint = Checkpoint {
            recovery_point: self.state.synced_end().min(end.offset),
            has_unsynced_rolls: false,
            active_base: segment.base_offset(),
            active_bytes: end.position,
            first_append: if is_active { self.active.first_append } else { span.map(|span| span.first) },
            snapshot: self.snapshot,
            epochs,
            first_crc,
            high_watermark: Some(self.state.high_watermark().min(end.offset)),
            ..self.checkpoint_now(false)
        };
        self.is_dirty = true;
        self.checkpoint.save(&*self.state.storage, &checkpoint)
    }

    /// Removes the files of a log that is empty: the segments, then the checkpoint and the snapshots.
    fn remove_files(&mut self) -> Result<(), StorageError> {
        let storage = &*self.state.storage;
        for segment in self.state.segments().iter().rev() {
            recovery::remove(storage, segment.index_path())?;
            recovery::remove(storage, segment.log_path())?;
            self.sync_dir()?;
        }
        recovery::remove(storage, self.checkpoint.path())?;
        self.sync_dir()?;
        for offset in self.snapshot_files.drain(..) {
            recovery::remove(storage, &Kind::Snapshot.path(&self.state.dir, offset))?;
        }
        self.sync_dir()
    }

    /// Writes the files of a log that begins where the leader's does, and has no segment yet.
    fn write_start(&mut self, leader: &LogSnapshot) -> Result<(), StorageError> {
        let storage = &*self.state.storage;
        let dir = &self.state.dir;
        let start = leader.start;
        let mut snapshot = SnapshotAt::Empty(start);
        if !leader.producers.is_empty() {
            snapshot::write(storage, dir, start, &snapshot::encode(&leader.producers, self.state.identity, start))?;
            snapshot = SnapshotAt::File(start);
        }
        let checkpoint = Checkpoint {
            recovery_point: start,
            log_start: start,
            has_unsynced_rolls: false,
            active_base: start,
            active_bytes: 0,
            first_append: None,
            snapshot,
            epochs: Epochs::default(),
            first_dirty: Offset(0),
            latest_horizon: None,
            first_crc: None,
            high_watermark: Some(start),
            dropped_end: Some(leader.dropped_end),
            removal: Some(Removal::default()),
            damaged_from: None,
            ..self.checkpoint_now(false)
        };
        CheckpointFile::new(dir).save(storage, &checkpoint)?;
        self.sync_dir()
    }

    /// Continues with what the files hold, as after a restart.
    fn recover(&mut self) -> Result<(), StorageError> {
        let (state, found, recovery) = self.read_files(self.active.last_append).map_err(|error| match error {
            OpenError::Storage(error) => error,
            other => StorageError::at("recover", &self.state.dir)(io::Error::other(other.to_string())),
        })?;
        self.continue_with(&state, found, &recovery);
        Ok(())
    }
}

/// Copies the first bytes of a file.
fn copy_start(file: &dyn File, copy: &dyn File, bytes: u64) -> io::Result<()> {
    let mut window = vec![0; WALK_WINDOW_BYTES];
    for position in (0..bytes).step_by(WALK_WINDOW_BYTES) {
        let wanted = usize::try_from(bytes - position).unwrap_or(usize::MAX).min(WALK_WINDOW_BYTES);
        let have = file.read_at(&mut window[..wanted], position)?;
        copy.write_at(&[IoSlice::new(&window[..have])], position)?;
    }
    Ok(())
}
