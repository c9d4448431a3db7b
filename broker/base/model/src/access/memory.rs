//! How a process divides its memory: the size of each budget. Not here: what counts in a budget (`budget`, and each
//! user).
//!
//! Like its cores, the memory belongs to the process and not to one of its parts. So the size is set once, for all of
//! them.

use std::sync::atomic::{AtomicUsize, Ordering};

use crate::limits;

/// The memory of the process. Until a node sets it, each budget has its largest size.
static PROCESS_BYTES: AtomicUsize = AtomicUsize::new(usize::MAX);

/// A use of memory that grows with the load, and so has a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryBudget {
    /// Request bodies, long lines and messages.
    Incoming,
    /// The records of bodies, from their parsing until they are stored.
    Parsing,
    /// The decompression of streams.
    Windows,
    /// Complete responses that clients have not read.
    Answers,
    /// Reads that clients have not received.
    Reads,
    /// Producers and idempotency keys.
    Producers,
    /// Appends that wait for leaders on other nodes.
    Forwarding,
    /// The waiting appends of one partition.
    PartitionQueue,
    /// The newest batches of all partitions.
    TailCache,
    /// Batches from which readers take a few records at a time.
    RecentBatches,
    /// The recent records that subscribers share.
    Feeds,
    /// The texts of older records that subscriptions share.
    Replays,
    /// The samples for the dashboard.
    Samples,
    /// Compiled schemas.
    Schemas,
    /// The open records of queues.
    Queues,
    /// The keys of a compaction.
    Compaction,
    /// The state of processors.
    Streams,
    /// Queries and key indexes.
    Sql,
    /// The instances of modules.
    Modules,
    /// The process that compiles a module.
    Compiler,
    /// Records that are read from the object store.
    StoreCache,
    /// Objects on their way to the object store.
    Uploads,
    /// The rows of Iceberg tables that wait for a commit.
    Tables,
}

impl MemoryBudget {
    /// Sets the memory of this process. Call it before the parts of a node are created.
    pub fn divide(memory_bytes: usize) {
        PROCESS_BYTES.store(memory_bytes, Ordering::Relaxed);
    }

    /// Returns the size of the budget in this process.
    pub fn bytes(self) -> usize {
        self.of(PROCESS_BYTES.load(Ordering::Relaxed))
    }

    /// Returns the size of the budget in a process that has `memory_bytes`.
    pub fn of(self, memory_bytes: usize) -> usize {
        let (part, bytes_max) = match self {
            Self::Incoming => (8, limits::INCOMING_BYTES_MAX),
            Self::Parsing => (8, limits::PARSING_BYTES_MAX),
            Self::Windows => (32, limits::WINDOWS_BYTES_MAX),
            Self::Answers => (32, limits::ANSWERS_BYTES_MAX),
            Self::Reads => (16, limits::READS_BYTES_MAX),
            Self::Producers => (32, limits::PRODUCER_MEMORY_BYTES_MAX),
            Self::Forwarding => (16, limits::FORWARD_QUEUE_BYTES_MAX),
            Self::PartitionQueue => (16, limits::PARTITION_QUEUE_BYTES_MAX),
            Self::TailCache => (64, limits::TAIL_CACHE_BYTES_MAX),
            Self::RecentBatches => (64, 32 << 20),
            Self::Feeds => (64, limits::FEED_BYTES_MAX),
            Self::Replays => (128, 16 << 20),
            Self::Samples => (128, limits::SAMPLES_BYTES_MAX),
            Self::Schemas => (32, limits::COMPILED_SCHEMAS_BYTES_MAX),
            Self::Queues => (limits::QUEUE_MEMORY_DIVISOR, usize::MAX),
            Self::Compaction => (64, limits::COMPACTION_MEMORY_BYTES),
            Self::Streams => (4, usize::MAX),
            Self::Sql => (8, usize::MAX),
            Self::Modules => (8, limits::MODULES_MEMORY_BYTES_MAX),
            Self::Compiler => (2, limits::MODULE_COMPILE_MEMORY_BYTES_MAX as usize),
            Self::StoreCache => (32, 256 << 20),
            Self::Uploads => (32, limits::TIER_UPLOAD_MEMORY_BYTES),
            Self::Tables => (16, limits::TABLES_MEMORY_BYTES),
        };
        (memory_bytes / part).min(bytes_max)
    }
}
