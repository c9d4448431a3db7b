//! The limit for the memory of all windows of a node.
//!
//! Near the limit, the processors that use more than their equal share evict groups to scratch files. Keys stay in memory. If they
//! exceed the limit, these processors stop reading, and the others continue.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A stopped task cannot free memory, because only new records close windows.
const REMEDY: &str = "raise --streams-memory-bytes, or reset a processor";
/// Eviction begins above the first part of the limit, and ends at the second. The distance makes evictions few and large.
const EVICT_ABOVE_PERCENT: u64 = 70;
const EVICT_TO_PERCENT: u64 = 60;

/// The memory of the windows of all processors.
pub(super) struct StateMemory {
    pub(super) limit_bytes: u64,
    used_bytes: AtomicU64,
    processors: AtomicU64,
}

/// The part of one processor.
pub(super) struct MemoryShare {
    all: Arc<StateMemory>,
    used_bytes: AtomicU64,
}

impl StateMemory {
    pub(super) fn new(limit_bytes: u64) -> Self {
        Self { limit_bytes, used_bytes: AtomicU64::new(0), processors: AtomicU64::new(0) }
    }

    pub(super) fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Relaxed)
    }

    /// Whether more than 80 % are used.
    pub(super) fn is_low(&self) -> bool {
        self.used_bytes() > self.limit_bytes / 5 * 4
    }

    /// How much is used, and what to do.
    pub(super) fn describe(&self) -> String {
        format!(
            "the state of all processors uses {} of {} bytes of memory, and its keys cannot move to disk: {REMEDY}",
            self.used_bytes(),
            self.limit_bytes
        )
    }
}

impl MemoryShare {
    pub(super) fn new(all: Arc<StateMemory>) -> Self {
        all.processors.fetch_add(1, Relaxed);
        Self { all, used_bytes: AtomicU64::new(0) }
    }

    /// Notes that a task uses `new` bytes instead of `old`.
    pub(super) fn replace(&self, old: u64, new: u64) {
        for used in [&self.used_bytes, &self.all.used_bytes] {
            used.fetch_add(new.wrapping_sub(old), Relaxed);
        }
    }

    /// Whether the processor must stop reading.
    pub(super) fn is_exceeded(&self) -> bool {
        let share = self.all.limit_bytes / self.all.processors.load(Relaxed);
        self.all.used_bytes() > self.all.limit_bytes && self.used_bytes.load(Relaxed) > share
    }

    /// How much memory the processor should free by eviction.
    pub(super) fn excess_bytes(&self) -> u64 {
        let (used, percent) = (self.all.used_bytes(), self.all.limit_bytes / 100);
        if used <= percent * EVICT_ABOVE_PERCENT {
            return 0;
        }
        let target = percent * EVICT_TO_PERCENT;
        (used - target).min(self.used_bytes.load(Relaxed).saturating_sub(target / self.all.processors.load(Relaxed)))
    }
}

impl Drop for MemoryShare {
    fn drop(&mut self) {
        self.replace(self.used_bytes.load(Relaxed), 0);
        self.all.processors.fetch_sub(1, Relaxed);
    }
}
