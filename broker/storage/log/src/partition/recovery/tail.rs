//! The scan of a recovery: reads the segments from the snapshot on, finds where the log ends, and removes what lies
//! beyond.

use std::io::{self, IoSlice};
use std::sync::Arc;

use levada_model::{Offset, Timestamp};

use super::{Opening, remove};
use crate::partition::checkpoint::{Checkpoint, CheckpointFile};
use crate::partition::segment::{Segment, WALK_WINDOW_BYTES, index_holding};
use crate::partition::snapshot;
use crate::partition::state::OPEN_SEGMENTS_MAX;
use crate::partition::walk::{BatchBoundary, Step, Walk};
use crate::producers::Producers;
use crate::{Batch, File, StorageError};

/// A recovery frees the preallocated zeros if less than this is free. The start itself may need that space.
const FREE_BYTES_MIN: u64 = 64 << 20;

/// Where the scan ended, in the last segment that stays.
pub(super) struct Tail {
    pub(super) end: BatchBoundary,
    /// Damage reaches to the end of the file: what follows must go into another one.
    pub(super) is_stranded: bool,
    /// Beyond the recovery point something was found, or something was cut: a checkpoint is due.
    pub(super) is_changed: bool,
    /// The zeros that were written ahead, and stay after the end.
    pub(super) zero_bytes: u64,
}

/// The producers' state while the log beyond its snapshot is read.
pub(super) struct Replay {
    pub(super) producers: Producers,
    pub(super) from: Offset,
    pub(super) now: Timestamp,
    /// The unsynced rolls after the snapshot.
    pub(super) rolls: Vec<PassedRoll>,
}

/// The begin of a segment, and the producers' state there if any are remembered.
pub(super) struct PassedRoll {
    pub(super) offset: Offset,
    pub(super) snapshot_bytes: Option<Vec<u8>>,
}

impl Tail {
    pub(super) fn stranded(end: BatchBoundary) -> Self {
        Self { end, is_stranded: true, is_changed: false, zero_bytes: 0 }
    }
}

impl Opening<'_> {
    /// Scans the segments from `scan_from` on; there is one at least. A segment beyond the recovery point stays only if
    /// the one before it is complete. All that stays is durable afterwards.
    pub(super) fn scan(
        &mut self,
        file: &mut CheckpointFile,
        segments: &mut Vec<Arc<Segment>>,
        scan_from: Offset,
        recovery_point: Offset,
        replay: &mut Replay,
    ) -> Result<Tail, StorageError> {
        let mut last = index_holding(segments, recovery_point);
        for (index, segment) in segments[..last].iter().enumerate().skip(index_holding(segments, scan_from)) {
            let mut walk = self.walk_from(segment, scan_from)?;
            self.scan_below(segment, &mut walk, replay)?;
            self.pass_roll(&segments[index + 1..], replay);
        }
        let mut tail = self.scan_to_end(&segments[last], scan_from, recovery_point, replay)?;
        while segments.get(last + 1).is_some_and(|next| next.base_offset() == tail.end.offset) {
            last += 1;
            self.pass_roll(&segments[last..], replay);
            tail = Tail { is_changed: true, ..self.scan_to_end(&segments[last], scan_from, recovery_point, replay)? };
        }
        let storage = &*self.state.storage;
        if let Some((removed, noted)) = segments.get(last + 1).zip(self.checkpoint.clone()) {
            // If this recovery is killed, the next one does not find the active segment, and so syncs the removals.
            let active_base = removed.base_offset();
            file.note(storage, &Checkpoint { active_base, first_crc: None, epochs: self.state.epochs(), ..noted })?;
            tail.is_changed = true;
        }
        for segment in segments.drain(last + 1..).rev() {
            self.recovery.cut_bytes += segment.bytes(self.state)?;
            remove(storage, segment.index_path())?;
            remove(storage, segment.log_path())?;
        }
        if self.may_have_unsynced_names() {
            storage.sync_dir(&self.state.dir).map_err(StorageError::at("sync", &self.state.dir))?;
        }
        Ok(tail)
    }

    /// After a kill, neither the name of a segment nor a removal by the last recovery need be durable. Both are durable
    /// if the newest segment is the checkpoint's active one, and has synced records.
    fn may_have_unsynced_names(&self) -> bool {
        self.checkpoint.as_ref().is_some_and(|noted| {
            let is_newest = self.listing.segments.last() == Some(&noted.active_base);
            noted.has_unsynced_rolls && !(is_newest && noted.recovery_point > noted.active_base)
        })
    }

    /// Notes the roll to the first of the `later` segments, if it may be unsettled. Without its snapshot, the removal
    /// of the segment before it would lose sequences and the ends of transactions.
    fn pass_roll(&self, later: &[Arc<Segment>], replay: &mut Replay) {
        let offset = later[0].base_offset();
        if self.has_unsynced_rolls() && offset > replay.from && later.len() <= OPEN_SEGMENTS_MAX {
            let has_producers = !replay.producers.is_empty();
            let snapshot_bytes =
                has_producers.then(|| snapshot::encode(&replay.producers, self.state.identity, offset));
            replay.rolls.push(PassedRoll { offset, snapshot_bytes });
        }
    }

    fn walk_from(&self, segment: &Segment, scan_from: Offset) -> Result<Walk, StorageError> {
        let start = segment.start_near(self.state, scan_from)?;
        segment.walk(self.state, start, WALK_WINDOW_BYTES)
    }

    /// Scans up to the walk's end, around damage.
    fn scan_below(&mut self, segment: &Segment, walk: &mut Walk, replay: &mut Replay) -> Result<(), StorageError> {
        let from = walk.boundary().position;
        while let Some(step) = walk.next().map_err(StorageError::at("read", segment.log_path()))? {
            match step {
                Step::Batch(_, batch) => replay.apply(&batch),
                Step::Gap(damage) => self.recovery.damage.push(damage),
            }
        }
        self.recovery.scanned_bytes += walk.boundary().position - from;
        Ok(())
    }

    /// Scans a segment that may be the last: below the recovery point around damage, beyond it up to the first byte
    /// that is not the next batch. The rest is cut off.
    fn scan_to_end(
        &mut self,
        segment: &Segment,
        scan_from: Offset,
        recovery_point: Offset,
        replay: &mut Replay,
    ) -> Result<Tail, StorageError> {
        let mut walk = self.walk_from(segment, scan_from)?.until(recovery_point);
        self.scan_below(segment, &mut walk, replay)?;
        let from = walk.boundary();
        if walk.is_stranded() {
            return Ok(Tail::stranded(from));
        }
        let file = segment.file(self.state)?;
        let path = segment.log_path();
        while let Some((position, batch)) = self.next_beyond(&mut walk).map_err(StorageError::at("recover", path))? {
            replay.apply(&batch);
            self.state.with_epochs(|epochs| epochs.note(batch.header().leader_epoch, batch.header().base_offset));
            // A kernel that failed to write these bytes may have marked its copy clean. Written again, they are synced.
            file.write_at(&[IoSlice::new(batch.bytes())], position).map_err(StorageError::at("recover", path))?;
        }
        let end = walk.boundary();
        self.recovery.scanned_bytes += end.position - from.position;
        let len = segment.bytes(self.state)?;
        if len > end.position {
            let cut_bytes =
                bytes_without_zeros(&*file, end.position, len).map_err(StorageError::at("recover", path))?;
            let stays_active = self.listing.segments.last() == Some(&segment.base_offset())
                && end.offset >= recovery_point.max(self.log_start());
            // A quiet log is left as it is, so that it needs no sync.
            if cut_bytes == 0 && end == from && stays_active && !self.is_disk_nearly_full() {
                return Ok(Tail { end, is_stranded: false, is_changed: false, zero_bytes: len - end.position });
            }
            self.recovery.cut_bytes += cut_bytes;
            file.set_len(end.position).map_err(StorageError::at("recover", path))?;
        }
        let is_changed = len > end.position || end != from;
        if is_changed {
            file.sync_data().map_err(StorageError::at("recover", path))?;
        }
        Ok(Tail { end, is_stranded: false, is_changed, zero_bytes: 0 })
    }

    fn is_disk_nearly_full(&self) -> bool {
        self.state.storage.space(&self.state.dir).is_ok_and(|space| space.free_bytes < FREE_BYTES_MIN)
    }

    /// The next batch beyond the recovery point; none at the end.
    fn next_beyond(&self, walk: &mut Walk) -> io::Result<Option<(u64, Batch)>> {
        #[cfg(feature = "sim")]
        if self.state.plants.zeros_are_a_batch {
            while walk.is_at_zeros()? {
                let BatchBoundary { position, offset } = walk.boundary();
                walk.jump(BatchBoundary { position: position + crate::HEADER_BYTES as u64, offset: offset.advance(1) });
            }
        }
        let epochs = self.state.epochs();
        let offset = walk.boundary().offset;
        walk.next_contiguous(|epoch| match self.has_all_epochs {
            true => epochs.at(offset).is_none_or(|known| known == epoch),
            false => epochs.may_be(offset, epoch),
        })
    }
}

impl Replay {
    fn apply(&mut self, batch: &Batch) {
        let header = batch.header();
        if header.base_offset >= self.from {
            // When it was appended is not known. Counting from now forgets no one too early.
            self.producers.record(header, batch.control(), self.now);
        }
    }
}

/// Bytes between the positions without the zeros at their end.
fn bytes_without_zeros(file: &dyn File, from: u64, to: u64) -> io::Result<u64> {
    let mut window = vec![0; WALK_WINDOW_BYTES];
    let mut position = from;
    let mut last = from;
    while position < to {
        let want = usize::try_from(to - position).map_or(window.len(), |left| left.min(window.len()));
        let have = file.read_at(&mut window[..want], position)?;
        if have == 0 {
            break;
        }
        if let Some(index) = window[..have].iter().rposition(|byte| *byte != 0) {
            last = position + index as u64 + 1;
        }
        position += have as u64;
    }
    Ok(last - from)
}
