//! The result of a read while its batches arrive, and the limits that end it.

use levada_model::Offset;

use crate::partition::types::{Damage, ReadChunk};
use crate::{Batch, BatchHeader};

/// A chunk while it is being gathered.
pub(super) struct Gathering {
    pub(super) chunk: ReadChunk,
    bytes: usize,
    max_bytes: usize,
    pub(super) end: Offset,
    pub(super) is_wanted: fn(&BatchHeader) -> bool,
}

impl Gathering {
    pub(super) fn new(from: Offset, max_bytes: usize, end: Offset, is_wanted: fn(&BatchHeader) -> bool) -> Self {
        Self { chunk: ReadChunk::empty_at(from), bytes: 0, max_bytes, end, is_wanted }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.chunk.next_offset >= self.end
    }

    /// Whether the reader takes large pieces and has not reached its bound, so that it will probably continue.
    #[cfg(target_os = "linux")]
    pub(super) fn is_large_and_unfinished(&self) -> bool {
        const LARGE_BYTES: usize = 256 << 10;
        self.bytes >= LARGE_BYTES && !self.is_complete()
    }

    pub(super) fn bytes_left(&self) -> usize {
        self.max_bytes.saturating_sub(self.bytes)
    }

    /// The first batch fits whatever its size.
    pub(super) fn has_room_for(&self, header: &BatchHeader) -> bool {
        self.chunk.batches.is_empty() || header.size_bytes <= self.bytes_left()
    }

    /// Adds a batch unless it lies before what is requested; false if it does not fit into the chunk.
    pub(super) fn take(&mut self, batch: Batch) -> bool {
        let header = batch.header();
        if header.next_offset() <= self.chunk.next_offset {
            return true;
        }
        if !(self.is_wanted)(header) {
            self.chunk.next_offset = header.next_offset();
            return true;
        }
        if !self.has_room_for(header) {
            return false;
        }
        self.bytes += header.size_bytes;
        self.chunk.next_offset = header.next_offset();
        self.chunk.batches.push(batch);
        true
    }

    /// Continues after lost offsets.
    pub(super) fn skip(&mut self, damage: Damage) {
        let lost = Damage { from: damage.from.max(self.chunk.next_offset), to: damage.to.min(self.end) };
        if lost.from < lost.to {
            self.chunk.next_offset = lost.to;
            self.chunk.gaps.push(lost);
        }
    }
}
