//! Batches that a client may get straight from their file, without a check.
//!
//! This process must have written or checked them within the last minute. The index notes that time for each stretch of
//! *plain* batches: those that every reader gets as they are. Not here: whether the page cache has the bytes, and how
//! they are sent (`levada_sendfile`).

use std::io;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use bytes::Bytes;
use levada_model::{Offset, Timestamp};

use super::epochs::Epochs;
use super::reader::{LogReader, segment_at};
use super::state::State;
use super::walk::{BatchBoundary, Walk};
use crate::{Batch, File};

/// A copy of fewer bytes costs less than the calls that avoid it.
const RANGE_BYTES_MIN: u64 = 64 << 10;
/// The bytes of one read of headers.
const HEADERS_WINDOW_BYTES: usize = 4 << 10;

/// Whole batches in a file. Each has a record for each of its offsets. The bytes never change, even if the log is cut.
pub struct FileRange {
    state: Arc<State>,
    file: Arc<dyn File>,
    start: BatchBoundary,
    end: BatchBoundary,
    epochs: Epochs,
}

impl LogReader {
    /// Where the batches lie that [`read`](Self::read) and [`read_committed`](Self::read_committed) return, if they are
    /// large enough and need no check. It never waits for the disk.
    pub fn find_checked(&self, from: Offset, max_bytes: usize, bound: Offset, now: Timestamp) -> Option<FileRange> {
        let state = self.state();
        state.checks.set_time(now);
        let segments = state.segments();
        let bound = bound.min(state.log_end());
        if !(state.log_start()..bound).contains(&from) {
            return None;
        }
        let segment = segment_at(&segments, from)?;
        let mut walk = segment.cached_walk(state, from)?.until(bound);
        if walk.bytes_left() < RANGE_BYTES_MIN {
            return None;
        }
        walk.set_window_bytes(HEADERS_WINDOW_BYTES);
        walk.skip_unchecked(|after| after.offset <= from)?;
        let start = walk.boundary();
        let position_max = start.position.saturating_add(max_bytes as u64);
        // Before the bound, so that a header proves the entry of the index.
        walk.jump(start.max(segment.last_boundary(position_max, Offset(bound.0 - 1))?));
        walk.skip_unchecked(|after| after.position <= position_max)?;
        // The first batch is returned whatever its size.
        let end = if walk.boundary() == start { walk.after_unchecked()? } else { walk.boundary() };
        let continues_in_next_segment = end.offset < bound && end.offset == segment.next_offset();
        if continues_in_next_segment || end.position - start.position < RANGE_BYTES_MIN {
            return None;
        }
        let is_trusted = state.checks.is_recent(segment.checked_at(start.position..end.position)?, now);
        (is_trusted && state.lend(segment, end.offset)).then(|| FileRange {
            state: state.clone(),
            file: walk.into_file(),
            start,
            end,
            epochs: state.epochs(),
        })
    }
}

impl FileRange {
    /// The open file. None if it is not a file of the system.
    pub fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        self.file.descriptor()
    }

    /// Where the batches are in the file.
    pub fn positions(&self) -> Range<u64> {
        self.start.position..self.end.position
    }

    /// The offset after the last batch.
    pub fn next_offset(&self) -> Offset {
        self.end.offset
    }

    /// Makes all bytes of the log need a new check. Call this if the page cache has lost some: they come back from the
    /// disk, and the system reads ahead.
    pub fn forget_checks(&self) {
        self.state.checks.forget();
    }

    /// Reads the batches, and checks them. Blocks.
    ///
    /// # Errors
    /// When the file system fails, or a batch is damaged.
    pub fn read_checked(&self) -> io::Result<Bytes> {
        let size_bytes = usize::try_from(self.end.position - self.start.position).expect("a read is limited");
        let mut walk = Walk::new(self.file.clone(), self.start, self.end.position, self.end.offset, size_bytes)
            .with_epochs(self.epochs.clone());
        let mut batches = Vec::new();
        while let Some(batch) = walk.next_intact()? {
            batches.push(batch);
        }
        if walk.boundary() != self.end {
            let detail = format!("the batch at offset {} is damaged", walk.boundary().offset);
            return Err(io::Error::new(io::ErrorKind::InvalidData, detail));
        }
        Ok(Batch::join(&batches))
    }
}
