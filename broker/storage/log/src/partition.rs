//! One partition's log: the writer with its segments, and the readers that share them.
//!
//! One owner holds the [`PartitionLog`] and calls `stage` for each batch, `write` once for all that was staged, and
//! `sync` where the data must be durable; readers hold [`LogReader`]s and never wait for the owner.
//!
//! What lies in a directory and why it is safe: `broker/docs/internals/formats/log-directory.md`.

mod aborted;
mod active;
mod checkpoint;
mod checks;
mod compaction;
mod epochs;
mod error;
mod extents;
mod file_range;
mod identity;
mod index;
mod journal;
mod last_records;
mod listing;
mod reader;
mod recovery;
mod scan;
mod segment;
mod snapshot;
mod stable;
mod state;
mod syncs;
mod types;
mod walk;
mod writer;

pub use compaction::{
    Compacted, CompactionError, CompactionOptions, CompactionPass, CompactionPlan, CompactionState, Removal,
    Uncompacted, UncompactedReason,
};
pub use error::{AppendError, OpenError, ReadError};
pub use extents::{RetentionLimits, SegmentExtent};
pub use file_range::FileRange;
pub use identity::LogIdentity;
pub use journal::{JOURNAL_BYTES_MAX, JOURNAL_FILE, Journal, JournalContents, JournalEntry, JournalHost};
pub use last_records::AbortedBatches;
pub use reader::LogReader;
pub use scan::{SegmentFile, SegmentScan, Stretch, segment_files};
pub use snapshot::LogSnapshot;
pub use syncs::{Syncs, WriteBack};
#[cfg(feature = "sim")]
pub use types::PlantedFaults;
pub use types::{
    AbortedTransaction, Append, AppendNumbers, Appended, Damage, LogOptions, Marks, OpenTransaction, ProducerState,
    ReadChunk, Recovery, Retained, SequenceCheck,
};
pub use writer::PartitionLog;
