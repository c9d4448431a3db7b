//! The log: Kafka record batches (v2), segments with their indexes, recovery, retention and producer state.
//!
//! Synchronous: every call runs on the caller's thread and no thread is started here. Not here: topics, queues, group
//! commit, waiting readers (the engine's), and anything that knows HTTP.

mod batch;
mod checksum;
mod partition;
mod producers;
mod storage;

pub use batch::{
    Batch, BatchBuf, BatchBuilder, BatchError, BatchHeader, CompressionError, CoordinatorEpoch, HEADER_BYTES, Marker,
    NewBatch, RecordRef, RecordSection, RecordView, Records, RecordsError, TransactionEnd,
};
pub use checksum::crc32c;
#[cfg(feature = "sim")]
pub use partition::PlantedFaults;
pub use partition::{
    AbortedBatches, AbortedTransaction, Append, AppendError, AppendNumbers, Appended, Compacted, CompactionError,
    CompactionOptions, CompactionPass, CompactionPlan, CompactionState, Damage, FileRange, JOURNAL_BYTES_MAX,
    JOURNAL_FILE, Journal, JournalContents, JournalEntry, JournalHost, LogIdentity, LogOptions, LogReader, LogSnapshot,
    Marks, OpenError, OpenTransaction, PartitionLog, ProducerState, ReadChunk, ReadError, Recovery, Removal, Retained,
    RetentionLimits, SegmentExtent, SegmentFile, SegmentScan, SequenceCheck, Stretch, Syncs, Uncompacted,
    UncompactedReason, WriteBack, segment_files,
};
pub use producers::{
    EvictionCause, LASTING_KEY, ProducerMemory, derived_producer_id, is_derived, is_of_node, node_producer_id,
};
#[cfg(feature = "sim")]
pub use storage::{CrashPlan, Fate, Pending, SimStorage};
pub use storage::{DiskSpace, DiskStorage, File, HeldStorage, Storage, StorageError, is_out_of_space, replace_file};
