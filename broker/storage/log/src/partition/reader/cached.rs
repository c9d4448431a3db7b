//! Reads that take only what the page cache has, and so never wait for the disk.

use levada_model::Offset;

use super::gathering::Gathering;
use super::{LogReader, segment_at};
use crate::BatchHeader;
use crate::partition::types::ReadChunk;

/// The maximum size of a read that must not block. It keeps its thread for about a tenth of a millisecond.
const CACHED_READ_BYTES_MAX: usize = 1 << 20;
/// Copying this many bytes costs about as much as a further read of a file.
const SMALL_BATCH_BYTES: usize = 8 << 10;
/// The bytes of one read for the headers of small batches.
const HEADERS_WINDOW_BYTES: usize = 64 << 10;

impl LogReader {
    /// What [`read`](Self::read) and [`read_committed`](Self::read_committed) return, if the page cache has it. It
    /// never waits for the disk. None for all that needs more than one short read: damage, transactions, a second
    /// segment, or an error.
    pub fn read_cached(&self, from: Offset, max_bytes: usize, bound: Offset) -> Option<ReadChunk> {
        let segments = self.state.segments();
        let end = bound.min(self.state.log_end());
        if max_bytes > CACHED_READ_BYTES_MAX || !(self.state.log_start()..end).contains(&from) {
            return None;
        }
        let segment = segment_at(&segments, from)?;
        // The use of the segment is not noted, because that may close another one.
        let mut walk = segment.cached_walk(&self.state, from)?;
        let mut gathering = Gathering::new(from, max_bytes, end, |_| true);
        let wanted_end = self.wanted_end(segment, &walk, &gathering);
        while !gathering.is_complete() {
            let header = walk.next_header().ok()??;
            if !gathering.has_room_for(&header) {
                break;
            }
            if header.record_count == 0 || header.is_transactional() || header.size_bytes > CACHED_READ_BYTES_MAX {
                return None;
            }
            walk.set_window_end(wanted_end);
            gathering.take(walk.next_intact().ok()??);
            // The next batch may not fit.
            walk.set_window_bytes(0);
        }
        segment.note_checked(&self.state, &walk);
        Some(gathering.chunk)
    }

    /// The headers of consecutive batches below `bound`, from the one that holds `from`. The list ends before a batch
    /// that lacks records or belongs to a transaction, and where the page cache or the segment ends. It is empty while
    /// the log has known damage. A batch counts against `max_bytes` with at most 64 KiB.
    ///
    /// No CRC is computed, so a batch can be damaged, and this read never counts as its check.
    pub fn read_cached_headers(&self, from: Offset, max_bytes: usize, bound: Offset) -> Vec<BatchHeader> {
        let mut headers = Vec::new();
        if from < self.state.log_start() || self.damage_count() > 0 {
            return headers;
        }
        let segments = self.state.segments();
        let walk = segment_at(&segments, from).and_then(|segment| segment.cached_walk(&self.state, from));
        let Some(mut walk) = walk else { return headers };
        let mut bytes_left = max_bytes.clamp(1, CACHED_READ_BYTES_MAX);
        while bytes_left > 0
            && let Some(header) = walk.next_unchecked()
            && header.next_offset() <= bound
        {
            walk.set_window_bytes(if header.size_bytes < SMALL_BATCH_BYTES { HEADERS_WINDOW_BYTES } else { 0 });
            if header.next_offset() <= from {
                continue;
            }
            if !header.is_plain() {
                break;
            }
            bytes_left = bytes_left.saturating_sub(header.size_bytes.min(HEADERS_WINDOW_BYTES));
            headers.push(header);
        }
        headers
    }
}
