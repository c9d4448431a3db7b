//! Reads of a partition's batches: from the tail cache, from the page cache, or on a thread that may wait for the disk.
//!
//! Not here: reads without a copy (`mapped`), and reads for followers (`leading`).

use std::sync::Arc;

use levada_log::{BatchHeader, ReadChunk, ReadError};
use levada_model::Offset;
use levada_threads::{run_blocking, run_to_completion};
use serde::{Deserialize, Serialize};

use crate::Partition;

/// What a reader may see of transactions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Isolation {
    /// Committed records, up to the last stable offset.
    #[default]
    ReadCommitted,
    /// All records up to the high watermark.
    ReadUncommitted,
}

impl Partition {
    /// Reads from the tail cache, else from the files. All reads of records use this, or [`map`](Self::map). `from`
    /// must be below `bound`, and `bound` at most what [`bound`](Self::bound) returns for the isolation. With
    /// [`Isolation::ReadCommitted`] the chunk names the aborted transactions, whose records the caller skips.
    ///
    /// # Errors
    /// As [`LogReader::read`](levada_log::LogReader::read): also for records that are only in the store.
    pub async fn read(
        self: &Arc<Self>,
        from: Offset,
        max_bytes: usize,
        bound: Offset,
        isolation: Isolation,
    ) -> Result<ReadChunk, ReadError> {
        let log_start = self.local_start();
        if from < log_start {
            return Err(ReadError::BelowStart { requested: from, log_start });
        }
        let counters = self.directory.counters();
        let mut chunk = match self.tail.read(from, max_bytes, bound) {
            Some(chunk) => {
                counters.tail_cache_hits.add(1);
                chunk
            }
            None => {
                counters.file_reads.add(1);
                self.read_files(from, max_bytes, bound, isolation).await?
            }
        };
        if isolation == Isolation::ReadUncommitted {
            chunk.aborted.clear();
        }
        let size_bytes: usize = chunk.batches.iter().map(|batch| batch.bytes().len()).sum();
        counters.read_bytes.add(size_bytes as u64);
        Ok(chunk)
    }

    /// Calls [`LogReader::read_cached_headers`](levada_log::LogReader::read_cached_headers). Returns nothing if the
    /// tail cache has the batches, because [`read`](Self::read) then costs less.
    pub fn read_headers(&self, from: Offset, max_bytes: usize, bound: Offset) -> Vec<BatchHeader> {
        if from < self.local_start() || self.tail.read(from, 0, bound).is_some() {
            return Vec::new();
        }
        self.reader.read_cached_headers(from, max_bytes, bound)
    }

    /// Reads on this thread if the page cache has the bytes, so that the core that sends them has them in its cache.
    /// Else it reads on a thread that may block.
    async fn read_files(
        self: &Arc<Self>,
        from: Offset,
        max_bytes: usize,
        bound: Offset,
        isolation: Isolation,
    ) -> Result<ReadChunk, ReadError> {
        // Otherwise a reader of a long log would keep its thread. After the read, other tasks would displace its bytes
        // from the cache.
        tokio::task::yield_now().await;
        if let Some(chunk) = self.reader.read_cached(from, max_bytes, bound) {
            self.directory.open_files().note_use(self);
            return Ok(chunk);
        }
        let partition = self.clone();
        let directory = self.directory.clone();
        // A task, because the future of a stream whose client does not read would keep its permit.
        let read = run_to_completion(async move {
            let _permit = directory.file_reads().acquire().await.expect("it is never closed");
            let read = run_blocking(move || match isolation {
                Isolation::ReadCommitted => partition.reader().read_committed(from, max_bytes, bound),
                Isolation::ReadUncommitted => partition.reader().read(from, max_bytes, bound),
            });
            read.await
        });
        read.await
    }
}
