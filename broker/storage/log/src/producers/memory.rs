//! The memory that all logs of a node share for their producers and keys, and which logs give way when it is full.
//!
//! The largest logs give way, so a busy topic takes nothing from a quiet one. No log knows the others. It compares
//! itself with the mean of all sizes, each weighted by itself. Small logs hardly lower that mean, and the largest log
//! is never below it.

use std::fmt::{self, Display, Formatter};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Sizes count in this unit, so that their squares fit.
const UNIT_BYTES: usize = 128;

/// The shared memory limit. Clones refer to the same limit.
#[derive(Clone, Debug)]
pub struct ProducerMemory(Arc<Totals>);

#[derive(Debug)]
struct Totals {
    units_max: u64,
    units: AtomicU64,
    squares: AtomicU64,
}

/// What one log uses; freed when this is dropped.
pub(crate) struct LogMemory {
    totals: Arc<Totals>,
    units: u64,
}

/// Why a log forgets producers or keys before their time. It is printed with its remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvictionCause {
    /// The log has reached its limit of keys.
    KeysMax,
    /// The shared memory is full.
    Memory,
}

impl ProducerMemory {
    /// Allows at most `bytes_max`, besides the little that each log may always use.
    pub fn new(bytes_max: usize) -> Self {
        let units_max = (bytes_max / UNIT_BYTES) as u64;
        Self(Arc::new(Totals { units_max, units: AtomicU64::new(0), squares: AtomicU64::new(0) }))
    }

    /// The memory of all logs.
    pub fn used_bytes(&self) -> usize {
        self.0.units.load(Ordering::Relaxed) as usize * UNIT_BYTES
    }

    pub(crate) fn join(&self) -> LogMemory {
        LogMemory { totals: self.0.clone(), units: 0 }
    }
}

impl Default for ProducerMemory {
    /// Sets no limit.
    fn default() -> Self {
        Self::new(usize::MAX)
    }
}

impl LogMemory {
    pub(crate) fn set(&mut self, bytes: usize) {
        let new = bytes.div_ceil(UNIT_BYTES) as u64;
        let old = std::mem::replace(&mut self.units, new);
        if new != old {
            self.totals.units.fetch_add(new.wrapping_sub(old), Ordering::Relaxed);
            self.totals.squares.fetch_add((new * new).wrapping_sub(old * old), Ordering::Relaxed);
        }
    }

    /// Whether this log must free memory. The largest logs leave the last eighth to the others, because an idle log
    /// gives way only at its maintenance. If that eighth is used up too, each log gives way.
    pub(crate) fn must_give_way(&self) -> bool {
        let Totals { units_max, units, squares } = &*self.totals;
        let used = units.load(Ordering::Relaxed);
        if used <= units_max / 8 * 7 {
            return false;
        }
        // The margin lets several idle logs of the same size each free an eighth at once.
        used > *units_max || self.units >= squares.load(Ordering::Relaxed) / used / 8 * 7
    }
}

impl Drop for LogMemory {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl Display for EvictionCause {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::KeysMax => "a partition has max.idempotency.keys ids and keys; raise that setting",
            Self::Memory => {
                "the memory of a node for ids and keys is full; give the node more memory, or lower max.idempotency.keys \
                 of the busiest topics"
            }
        })
    }
}
