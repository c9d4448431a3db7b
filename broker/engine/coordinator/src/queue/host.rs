//! What queues need of their node: a place for the pages that do not stay in memory, and the cluster's feature level.
//!
//! Not here: which pages leave memory (`paged`).

use std::fmt::{self, Debug, Formatter};
use std::sync::Arc;

use levada_model::{ByteBudget, limits};

/// The node that runs a coordinator's queues.
pub trait QueueHost: Send + Sync {
    /// Whether all nodes have feature level 19. An older coordinator would load all open records into memory, and has
    /// no default dead-letter topic.
    fn is_upgraded(&self) -> bool;

    /// Keeps a page until the result is dropped. The page need not be durable. Returns `None` if there is no room for
    /// the page, which then stays in memory.
    fn store_page(&self, bytes: &[u8]) -> Option<Arc<dyn StoredPage>>;

    /// The size of the pages of each index, and of its cache.
    fn page_limits(&self) -> PageLimits {
        PageLimits { entries_max: 128, cache_bytes_max: limits::QUEUE_INDEX_CACHE_BYTES_MAX }
    }
}

/// A page outside of memory.
pub trait StoredPage: Send + Sync {
    /// Returns the bytes that were stored. Blocks.
    ///
    /// # Panics
    /// If the page is lost or damaged. The caller then loads the coordinator from its log again.
    fn read(&self) -> Vec<u8>;
}

/// The sizes of one index of a queue.
#[derive(Clone, Copy, Debug)]
pub struct PageLimits {
    /// A page with more entries is split.
    pub entries_max: usize,
    /// The memory of the pages that are cached.
    pub cache_bytes_max: usize,
}

/// What all queues of a coordinator share.
#[derive(Clone, Debug)]
pub(crate) struct QueueResources {
    pub(crate) memory: ByteBudget,
    pub(crate) host: Arc<dyn QueueHost>,
}

impl Default for QueueResources {
    fn default() -> Self {
        Self { memory: ByteBudget::default(), host: Arc::new(MemoryOnly) }
    }
}

impl Debug for dyn QueueHost {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        formatter.write_str("QueueHost")
    }
}

impl Debug for dyn StoredPage {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        formatter.write_str("StoredPage")
    }
}

/// A host that keeps all pages in memory.
struct MemoryOnly;

impl QueueHost for MemoryOnly {
    fn is_upgraded(&self) -> bool {
        true
    }

    fn store_page(&self, _: &[u8]) -> Option<Arc<dyn StoredPage>> {
        None
    }
}
