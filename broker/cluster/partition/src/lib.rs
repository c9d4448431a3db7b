//! The running partitions of a node. Each has an owner that appends, a queue before it, marks that say what is
//! committed, a tail cache, waiting readers and compaction passes. The partitions of a directory share log threads,
//! open files, memory and clock.
//!
//! Not here: topics, groups, transactions (the engine), and the format of the files (`levada_log`).

mod active_topics;
mod clock_guard;
mod counted_storage;
mod counters;
mod directory;
mod durations;
mod error;
mod hang;
mod journal;
mod latency;
mod log_threads;
mod node_clock;
mod open_files;
mod partition;

pub use active_topics::{ActiveTopics, NextReport};
pub use clock_guard::ClockGuard;
pub use counters::{AppendCounters, Counter, PartitionCounters};
pub use directory::{DirectoryOptions, LogDirectory, WriteFailure};
pub use durations::{Durations, SyncStats};
pub use error::{FenceError, PartitionError};
pub use latency::{Latencies, LatencyCounters};
pub use log_threads::LogThreads;
pub use node_clock::{CLOCK_SKEW_MS_MAX, NodeClock};
pub use partition::{
    Acks, AppendResult, AppendResults, Assignment, ChangedPartitions, CompactError, CompactionHold, CompactionLimit,
    CompactionPause, Conflicts, FetchPosition, FetchReply, Fetcher, Isolation, LeaderMarks, MappedBatches, NewAppend,
    Partition, PartitionKey, PartitionSpec, PartitionUnavailable, PassFailure, PendingAppend, Repeat, StopReason,
    UploadRange, WaitingReader, WaitingReaders, remedy,
};
