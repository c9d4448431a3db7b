//! Counters of the partitions for the metrics page. They never go back.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::active_topics::ActiveTopics;
use crate::latency::LatencyCounters;

/// A number that never goes back.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    pub fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    /// The sum since the start.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// What one partition has stored since the start.
#[derive(Debug, Default)]
pub struct AppendCounters {
    /// Records, without transaction markers.
    pub records: Counter,
    /// Bytes of batches.
    pub bytes: Counter,
}

/// What the partitions of a directory have done since the start.
#[derive(Debug, Default)]
pub struct PartitionCounters {
    /// The topics whose partitions were used recently.
    pub active_topics: ActiveTopics,
    pub appended_records: Counter,
    /// Bytes of batches appended.
    pub appended_bytes: Counter,
    /// How long appends took, from entering their queue until they were stored.
    pub append_latencies: LatencyCounters,
    /// Groups of appends written, with one write call each.
    pub groups_written: Counter,
    /// Syncs of records: of a segment file, or of the journal for many partitions.
    pub syncs: Counter,
    /// Appends that were recognised as duplicates.
    pub duplicates: Counter,
    /// Bytes of batches read, from memory and from files.
    pub read_bytes: Counter,
    /// The part of `read_bytes` that was read without a copy, for `sendfile`.
    pub mapped_bytes: Counter,
    /// Reads from the tail cache.
    pub tail_cache_hits: Counter,
    pub file_reads: Counter,
    /// Segments that retention removed.
    pub segments_removed: Counter,
    /// Compaction passes that were installed.
    pub compaction_passes: Counter,
    /// Bytes of segments that these passes read.
    pub compaction_read_bytes: Counter,
    /// Bytes of segments that they wrote.
    pub compaction_written_bytes: Counter,
    /// Compaction passes that failed.
    pub compaction_failures: Counter,
    /// Bytes of batches that followers have copied from their leaders.
    pub copied_bytes: Counter,
    /// Cuts of followers' logs that had diverged.
    pub truncations: Counter,
    /// Copies that began again at their leader's log start.
    pub restarts: Counter,
    /// Damaged copies that were replaced.
    pub resignations: Counter,
    /// Unclean elections that made a replica here the leader.
    pub unclean_elections: Counter,
    /// Followers that joined the in-sync set of a leader here.
    pub isr_expands: Counter,
    /// The number of followers that left the in-sync set.
    pub isr_shrinks: Counter,
}
