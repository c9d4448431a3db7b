//! The writer's side of the active segment: where the next batch goes, and the zeros written ahead of it.

use std::ops::Range;
use std::sync::Arc;

use levada_model::Timestamp;

use super::index::{AppendSpan, IndexChunk};
use super::segment::{Segment, write_batches};
use super::state::State;
use super::walk::BatchBoundary;
use crate::storage::write_zeros;
use crate::{Batch, StorageError};

/// Zeros are written ahead in steps between these, as large as the small groups since the last large one.
const AHEAD_BYTES_MIN: u64 = 16 << 10;
const AHEAD_BYTES_MAX: u64 = 1 << 20;
/// Above this a group is large: zeros would double its bytes and spare little.
const AHEAD_GROUP_BYTES_MAX: u64 = 64 << 10;

/// The segment that is written to.
pub(super) struct Active {
    pub(super) segment: Arc<Segment>,
    /// Where the next batch goes.
    pub(super) end: BatchBoundary,
    /// Length of the file; what lies after `end` is zeros.
    pub(super) file_bytes: u64,
    /// The bytes before this position were given to a sync or a write-back.
    pub(super) written_back: u64,
    /// The time of the first append, or `None` while the segment is empty.
    pub(super) first_append: Option<Timestamp>,
    /// The CRC of its first batch.
    pub(super) first_crc: Option<u32>,
    pub(super) last_append: Timestamp,
    last_group_bytes: u64,
    /// The position after the last large group. The next large group would use up a large step of zeros at once.
    small_groups_from: u64,
    is_ahead_off: bool,
}

impl Active {
    /// The segment, whose file has `end.position` bytes and no more.
    pub(super) fn new(
        segment: Arc<Segment>,
        end: BatchBoundary,
        first_append: Option<Timestamp>,
        last: Timestamp,
    ) -> Self {
        Self {
            segment,
            end,
            file_bytes: end.position,
            written_back: end.position,
            first_append,
            first_crc: None,
            last_append: last,
            last_group_bytes: 0,
            small_groups_from: 0,
            is_ahead_off: false,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.end.position == 0
    }

    /// Writes batches after the end with one call, and shows them to readers that look beyond the log end.
    pub(super) fn append(&mut self, state: &State, batches: &[Batch], now: Timestamp) -> Result<(), StorageError> {
        let Some(last) = batches.last() else { return Ok(()) };
        self.segment.load_index(state)?;
        let file = self.segment.file(state)?;
        let written = write_batches(&*file, self.segment.log_path(), self.end.position, batches)?;
        if self.is_empty() {
            self.first_crc = batches.first().map(|batch| batch.header().crc);
        }
        let mut appends = state.appends.lock();
        appends.meter.note(now, self.end.offset);
        appends.span = Some(AppendSpan { first: *self.first_append.get_or_insert(now), last: now });
        drop(appends);
        state.checks.set_time(now);
        self.segment.extend(self.end.position, batches, state.index_interval_bytes(), now);
        self.end = BatchBoundary { position: self.end.position + written, offset: last.header().next_offset() };
        self.file_bytes = self.file_bytes.max(self.end.position);
        self.last_append = now;
        self.last_group_bytes = written;
        if written > AHEAD_GROUP_BYTES_MAX {
            self.small_groups_from = self.end.position;
        }
        Ok(())
    }

    /// The positions of the batches that were written since the last call.
    pub(super) fn take_write_back(&mut self) -> Range<u64> {
        std::mem::replace(&mut self.written_back, self.end.position)..self.end.position
    }

    /// Cuts the zeros, so that the file is exactly its batches; true if there were some, and a sync is due.
    pub(super) fn trim(&mut self, state: &State) -> Result<bool, StorageError> {
        if self.file_bytes == self.end.position {
            return Ok(false);
        }
        let file = self.segment.file(state)?;
        file.set_len(self.end.position).map_err(StorageError::at("cut", self.segment.log_path()))?;
        self.file_bytes = self.end.position;
        Ok(true)
    }

    /// Returns the times of the first and the last append, or `None` while the segment is empty.
    pub(super) fn span(&self) -> Option<AppendSpan> {
        self.first_append.map(|first| AppendSpan { first, last: self.last_append })
    }

    /// What the index file lacks.
    pub(super) fn next_index_chunk(&self, state: &State) -> Result<Option<IndexChunk>, StorageError> {
        self.span().map_or(Ok(None), |span| self.segment.next_index_chunk(state, span))
    }

    /// Writes zeros ahead and syncs them, if the last group was small and little room is left. A rejected write (a full
    /// disk) ends this for the segment and is no error; a failed sync is one.
    pub(super) fn write_ahead(&mut self, state: &State, segment_bytes: u64) -> Result<(), StorageError> {
        let Some((from, to)) = self.room_wanted(segment_bytes) else { return Ok(()) };
        // Closed for want of use or of file descriptors: the next group opens it.
        if !self.segment.is_open() {
            return Ok(());
        }
        let file = self.segment.file(state)?;
        // Even a write that failed may have made the file longer.
        self.file_bytes = to;
        if let Err(error) = write_zeros(&*file, from..to, self.last_group_bytes) {
            tracing::warn!(path = %self.segment.log_path().display(), %error, "no zeros are written ahead any more");
            self.is_ahead_off = true;
            return Ok(());
        }
        state.sync_segment(&self.segment)
    }

    /// Returns the range of the file that should be filled with zeros now.
    fn room_wanted(&self, segment_bytes: u64) -> Option<(u64, u64)> {
        if self.is_ahead_off || self.last_group_bytes == 0 || self.last_group_bytes > AHEAD_GROUP_BYTES_MAX {
            return None;
        }
        let small_bytes = self.end.position - self.small_groups_from;
        let step = small_bytes.next_power_of_two().clamp(AHEAD_BYTES_MIN, AHEAD_BYTES_MAX);
        let room = self.file_bytes - self.end.position;
        let to = (self.file_bytes + step).min(segment_bytes);
        let is_short = room < (step / 4).max(2 * self.last_group_bytes);
        (is_short && to > self.file_bytes).then_some((self.file_bytes, to))
    }
}
