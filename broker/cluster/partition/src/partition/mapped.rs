//! Reads whose batches go from the page cache to a socket, without a copy and without a check.
//!
//! Not here: which batches may do that (`levada_log`), and how they are sent (`levada_sendfile`).

use std::io;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use bytes::Bytes;
use levada_log::FileRange;
use levada_model::Offset;
use levada_sendfile::FilePart;

use crate::Partition;

/// Whole batches that are still in their file. Each has a record for each of its offsets.
#[derive(Clone, Debug)]
pub struct MappedBatches {
    /// The batches, only for a socket without TLS. Code that reads these bytes may have to wait for the disk.
    pub bytes: Bytes,
    /// The offset after the last batch.
    pub next_offset: Offset,
}

struct LogPart(FileRange);

impl Partition {
    /// The batches of [`read`](Self::read), for either isolation, if they need no check and the page cache has them.
    pub fn map(self: &Arc<Self>, from: Offset, max_bytes: usize, bound: Offset) -> Option<MappedBatches> {
        if from < self.local_start() {
            return None;
        }
        let range = self.reader.find_checked(from, max_bytes, bound, self.directory.time_range().latest)?;
        let next_offset = range.next_offset();
        let bytes = levada_sendfile::map(LogPart(range))?;
        self.directory.open_files().note_use(self);
        let counters = self.directory.counters();
        counters.file_reads.add(1);
        counters.read_bytes.add(bytes.len() as u64);
        counters.mapped_bytes.add(bytes.len() as u64);
        Some(MappedBatches { bytes, next_offset })
    }
}

impl FilePart for LogPart {
    fn descriptor(&self) -> Option<BorrowedFd<'_>> {
        self.0.descriptor()
    }

    fn positions(&self) -> Range<u64> {
        self.0.positions()
    }

    fn note_eviction(&self) {
        self.0.forget_checks();
    }

    fn read_checked(&self) -> io::Result<Bytes> {
        self.0.read_checked()
    }
}
