//! The limit for the memory of all windows of a node.
//!
//! Near the limit, the processors that use more than their equal share evict groups to scratch files. Keys stay in memory. If they
//! exceed the limit, these processors stop reading, and the others continue. Turns and uncommitted changes cannot be evicted, so
//! each has a small part of the limit. Each owner has an equal share, which its processors divide.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use levada_model::Principal;
use levada_model::limits::{self, PROCESSOR_BATCHES_EACH_MAX};
use levada_streams::Windows;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

/// A stopped task cannot free memory, because only new records close windows.
const REMEDY: &str = "raise --streams-memory-bytes, or reset a processor";
/// Eviction begins above the first part of the limit, and ends at the second. The distance makes evictions few and large.
const EVICT_ABOVE_PERCENT: u64 = 70;
const EVICT_TO_PERCENT: u64 = 60;
/// The turns of one processor together use about this part of the limit, and so do the uncommitted changes of one task.
const WORK_DIVISOR: u64 = 8;
/// The part for uncommitted changes while memory is low.
const LOW_UNCOMMITTED_DIVISOR: u64 = 64;
/// The memory of one changed window during a turn: its plan, its row, and its old values.
const TURN_WINDOW_BYTES: u64 = 700;
/// With fewer windows, a turn would spend most of its time on other things.
const TURN_WINDOWS_MIN: usize = 1_000;

/// The memory of the windows of all processors.
pub(crate) struct StateMemory {
    pub(crate) limit_bytes: u64,
    used_bytes: AtomicU64,
    /// The number of processors of each owner.
    processors: Mutex<HashMap<Principal, u64>>,
}

/// The part of one processor.
pub(crate) struct MemoryShare {
    all: Arc<StateMemory>,
    owner: Principal,
    used_bytes: AtomicU64,
    /// One permit for each turn of the usual size.
    turns: Semaphore,
}

impl StateMemory {
    pub(crate) fn new(limit_bytes: u64) -> Self {
        Self { limit_bytes, used_bytes: AtomicU64::new(0), processors: Mutex::default() }
    }

    pub(crate) fn used_bytes(&self) -> u64 {
        self.used_bytes.load(Relaxed)
    }

    /// Whether more than 80 % are used.
    pub(crate) fn is_low(&self) -> bool {
        self.used_bytes() > self.limit_bytes / 5 * 4
    }

    /// The number of changed windows at which a turn ends.
    pub(crate) fn turn_windows_max(&self) -> usize {
        self.windows_per_permit().clamp(TURN_WINDOWS_MIN, limits::WINDOW_PLAN_ROWS_MAX)
    }

    /// The size of its changes at which a task commits at once. Only committed groups can be evicted.
    pub(crate) fn uncommitted_bytes_max(&self) -> u64 {
        let divisor = if self.is_low() { LOW_UNCOMMITTED_DIVISOR } else { WORK_DIVISOR };
        (self.limit_bytes / divisor).min(limits::PROCESSOR_UNCOMMITTED_BYTES_MAX)
    }

    /// How much is used, and what to do.
    pub(crate) fn describe(&self) -> String {
        format!(
            "the state of all processors uses {} of {} bytes of memory, and its keys cannot move to disk: {REMEDY}",
            self.used_bytes(),
            self.limit_bytes
        )
    }

    fn windows_per_permit(&self) -> usize {
        let windows = self.limit_bytes / WORK_DIVISOR / TURN_WINDOW_BYTES;
        (usize::try_from(windows).unwrap_or(usize::MAX) / PROCESSOR_BATCHES_EACH_MAX).max(1)
    }
}

impl MemoryShare {
    pub(crate) fn new(all: Arc<StateMemory>, owner: Principal) -> Self {
        *all.processors.lock().entry(owner.clone()).or_default() += 1;
        Self { all, owner, used_bytes: AtomicU64::new(0), turns: Semaphore::new(PROCESSOR_BATCHES_EACH_MAX) }
    }

    /// Waits for the memory of a turn. A turn cannot be smaller than the windows of one record. If they need more than their
    /// part, fewer tasks take turns at once.
    pub(crate) async fn reserve_turn(&self, windows: Windows) -> SemaphorePermit<'_> {
        let of_record = match windows {
            Windows::None | Windows::Session { .. } => 1,
            Windows::Hopping { size_ms, advance_ms } => usize::try_from(size_ms / advance_ms).unwrap_or(usize::MAX),
            Windows::Sliding { .. } => limits::WINDOWS_PER_RECORD_MAX,
        };
        let permits = of_record.max(self.all.turn_windows_max()).div_ceil(self.all.windows_per_permit());
        let permits = u32::try_from(permits.min(PROCESSOR_BATCHES_EACH_MAX)).expect("it is small");
        self.turns.acquire_many(permits).await.expect("it is never closed")
    }

    /// Notes that a task uses `new` bytes instead of `old`.
    pub(crate) fn replace(&self, old: u64, new: u64) {
        for used in [&self.used_bytes, &self.all.used_bytes] {
            used.fetch_add(new.wrapping_sub(old), Relaxed);
        }
    }

    /// Whether the processor must stop reading.
    pub(crate) fn is_exceeded(&self) -> bool {
        self.all.used_bytes() > self.all.limit_bytes
            && self.used_bytes.load(Relaxed) > self.part_of(self.all.limit_bytes)
    }

    /// How much memory the processor should free by eviction.
    pub(super) fn excess_bytes(&self) -> u64 {
        let (used, percent) = (self.all.used_bytes(), self.all.limit_bytes / 100);
        if used <= percent * EVICT_ABOVE_PERCENT {
            return 0;
        }
        let target = percent * EVICT_TO_PERCENT;
        (used - target).min(self.used_bytes.load(Relaxed).saturating_sub(self.part_of(target)))
    }

    fn part_of(&self, bytes: u64) -> u64 {
        let processors = self.all.processors.lock();
        bytes / processors.len() as u64 / processors[&self.owner]
    }
}

impl Drop for MemoryShare {
    fn drop(&mut self) {
        self.replace(self.used_bytes.load(Relaxed), 0);
        self.all.processors.lock().retain(|owner, count| {
            *count -= u64::from(*owner == self.owner);
            *count > 0
        });
    }
}
