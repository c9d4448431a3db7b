//! Log compaction: of each key only the newest record stays, at its offset and in its order (Kafka's cleaner).
//!
//! A pass has three steps. The owner plans it ([`PartitionLog::plan_compaction`]), a thread of its own reads sealed
//! segments and writes what is left of them beside the log ([`CompactionPlan::run`]), and the owner replaces them by
//! that ([`PartitionLog::install_compacted`]). What is kept and how the swap survives a power cut:
//! `broker/docs/internals/formats/log-directory.md` and `broker/docs/internals/design/log.md#compaction`. Not here:
//! when a pass is begun and what a damaged log means for others, which is the engine's.

mod map;
mod output;
mod plan;
mod removal;
mod rewrite;
mod swap;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use levada_model::{Offset, TimeRange, Timestamp};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use self::rewrite::Outcome;
use super::error::ReadError;
use super::reader::LogReader;
use super::segment::Segment;
use super::state::State;
use super::types::Damage;
use crate::StorageError;

pub(super) use output::Written;
pub(super) use plan::{Cleanable, Progress};
pub use removal::Removal;
pub(super) use swap::{commit, finish, finish_all, may_replace};

/// Bytes that a search for records without a key reads at once.
const KEY_SEARCH_BYTES: usize = 1 << 20;

/// Settings of a log that is compacted.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CompactionOptions {
    /// The limit of a pass's memory for keys, at about 30 bytes each. What does not fit is left to the next pass.
    pub memory_bytes: usize,
    /// A pass is due when the dirty part of what may be cleaned is more than this, from 0 to 1.
    pub min_cleanable_dirty_ratio: f64,
    /// A segment stays as it is for so long after its newest record.
    pub min_compaction_lag_ms: i64,
    /// A pass is due when the oldest dirty record is older; `i64::MAX` is never.
    pub max_compaction_lag_ms: i64,
    /// How long a tombstone (a record without a value) stays after the first pass that found it.
    pub delete_retention_ms: i64,
}

/// What a pass is going to clean. While it, or what it wrote, exists, no other pass of the log is planned; close no
/// log before it is dropped.
pub struct CompactionPlan {
    pub(super) state: Arc<State>,
    /// Sealed segments from the first on, without gaps; one at least.
    pub(super) sources: Vec<Arc<Segment>>,
    pub(super) first_dirty: Offset,
    pub(super) options: CompactionOptions,
    pub(super) segment_bytes: u64,
    pub(super) now: TimeRange,
    /// First offsets of the batches that a repeat is recognised by, rising.
    pub(super) remembered: Vec<Offset>,
    pub(super) accepts_loss: bool,
    /// The offset from which tombstones and markers are kept.
    pub(super) deletions_kept_from: Offset,
    pub(super) _permit: Permit,
}

/// What a pass wrote, before it replaces its sources. Dropped, it removes what it wrote.
pub struct Compacted {
    // Dropped in this order: the files go while no other pass can write them.
    pub(super) outcome: Outcome,
    plan: CompactionPlan,
}

/// What one pass did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CompactionPass {
    /// Bytes of the segments that were read, before the pass.
    pub before_bytes: u64,
    /// The bytes of these segments after the pass.
    pub after_bytes: u64,
    /// The records in these segments before the pass.
    pub before_records: u64,
    /// The records in these segments after the pass.
    pub after_records: u64,
    /// Offsets whose damaged records were given up ([`CompactionPlan::accept_loss`]), ascending.
    pub lost: Vec<Damage>,
    /// The offset below which the log is clean.
    pub next_dirty: Offset,
    /// False if another pass is needed now, since not all keys fitted into the memory.
    pub is_done: bool,
}

/// Why a pass failed. The log is as it was.
#[derive(Debug, Error)]
pub enum CompactionError {
    /// The file system failed while the pass wrote its own files. They were removed, and the pass may be retried.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A segment is damaged; a new copy of the rest would hide that. A retry fails too, until the file is restored, the
    /// log start is moved past the damage, or the loss is accepted ([`CompactionPlan::accept_loss`]).
    #[error("offsets {} to {} are damaged", .0.from, .0.to)]
    Damaged(Damage),
    /// The caller has stopped the pass.
    #[error("stopped")]
    Cancelled,
}

impl From<Damage> for CompactionError {
    fn from(damage: Damage) -> Self {
        Self::Damaged(damage)
    }
}

/// How far a log is compacted.
#[derive(Clone, Debug, PartialEq)]
pub struct CompactionState {
    /// All below it is clean: of each key it holds the newest record only.
    pub first_dirty: Offset,
    /// Bytes of segments that are clean.
    pub clean_bytes: u64,
    /// Bytes of segments that a pass could clean now.
    pub dirty_bytes: u64,
    /// The dirty bytes' part of both, from 0 to 1.
    pub dirty_ratio: f64,
    /// What is not compacted yet, in order, without gaps from `first_dirty` to the log end.
    pub uncompacted: Vec<Uncompacted>,
}

/// A stretch that is not compacted yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uncompacted {
    /// The first offset that is not compacted.
    pub from: Offset,
    /// The offset after the range.
    pub to: Offset,
    /// Why the range is not compacted.
    pub reason: UncompactedReason,
}

/// Why a stretch is not compacted yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UncompactedReason {
    /// The next pass takes the range.
    Due,
    /// Too little of the log is dirty (`min_cleanable_dirty_ratio`).
    Ratio,
    /// The range is too young (`min_compaction_lag_ms`), or follows one that is.
    Lag,
    /// The range reaches to or beyond the last stable offset.
    Bound,
    /// The range is in the active segment.
    Active,
}

impl CompactionPlan {
    /// The pass gives up damaged records instead of failing. Their offsets stay marked as lost, and readers still get
    /// the gap.
    #[must_use]
    pub fn accept_loss(self) -> Self {
        Self { accepts_loss: true, ..self }
    }

    /// Tombstones and markers at or above `offset` stay, also when their time is over. A replica that has fetched up to
    /// there needs them: without them it would keep what they delete or end.
    #[must_use]
    pub fn keep_deletions_from(self, offset: Offset) -> Self {
        Self { deletions_kept_from: offset, ..self }
    }

    /// Whether the pass has to mark the damage as lost; below the log start nothing is lost. An error if the loss is
    /// not accepted.
    fn check_damage(&self, damage: Damage) -> Result<bool, CompactionError> {
        let log_start = self.state.log_start();
        if damage.to <= log_start || self.accepts_loss {
            return Ok(damage.to > log_start);
        }
        let damage = Damage { from: damage.from.max(log_start), to: damage.to };
        self.state.report(damage);
        Err(CompactionError::Damaged(damage))
    }

    /// Reads the segments and writes what stays of them beside the log. This takes long and blocks. Appends and reads
    /// continue meanwhile. Set `stop` to end it early.
    ///
    /// # Errors
    /// See [`CompactionError`]; nothing of the log was changed, and what was written is removed.
    pub fn run(self, stop: &AtomicBool) -> Result<Compacted, CompactionError> {
        let (map, next_dirty) = rewrite::map_dirty(&self, stop)?;
        let outcome = rewrite::rewrite(&self, &map, next_dirty, stop)?;
        Ok(Compacted { outcome, plan: self })
    }

    /// The offset after all that it takes.
    fn end(&self) -> Offset {
        self.sources.last().expect("a plan has a segment").next_offset()
    }
}

impl Compacted {
    /// The offset after the last tombstone or marker that the pass removes because its time is over.
    pub fn dropped_end(&self) -> Offset {
        self.outcome.dropped_end
    }

    /// Whether all its sources are still segments of the log.
    pub(super) fn is_current(&self) -> bool {
        let segments = self.plan.state.segments();
        let mut sources = self.outcome.written.iter().flat_map(|written| &written.sources);
        sources.all(|source| segments.iter().any(|segment| Arc::ptr_eq(segment, source)))
    }
}

impl LogReader {
    /// How far the log is compacted and why the rest is not; none if it is not to be compacted.
    ///
    /// # Errors
    /// When the file system fails.
    pub fn compaction_state(&self, now: Timestamp, bound: Offset) -> Result<Option<CompactionState>, StorageError> {
        let state = self.state();
        let Some(options) = state.compaction().options else { return Ok(None) };
        Ok(Some(Cleanable::now(state, &options, now, bound.min(state.durable_stable()))?.summary(state)))
    }

    /// The offset after the last tombstone or marker that compaction has removed because its time was over, here or in
    /// the log that this one began from. A replica that ends below it, and above the log start, must start over: it may
    /// keep a record that a removed tombstone has deleted, or a transaction whose marker was removed.
    pub fn dropped_end(&self) -> Offset {
        self.state().compaction().dropped_end
    }

    /// The first record from `from` on and below `below` that has no key; none if all have one. Reads all that lies
    /// between, and skips what is damaged or was removed.
    ///
    /// # Errors
    /// When the file system fails.
    pub fn first_keyless(&self, from: Offset, below: Offset) -> Result<Option<Offset>, ReadError> {
        let mut at = from.max(self.log_start());
        loop {
            let chunk = match self.read(at, KEY_SEARCH_BYTES, below.max(at)) {
                // Retention was faster.
                Err(ReadError::BelowStart { log_start, .. }) => {
                    at = log_start;
                    continue;
                }
                other => other?,
            };
            for batch in chunk.batches.iter().filter(|batch| !batch.header().is_control()) {
                if let Some(found) = rewrite::first_keyless(batch, at..below) {
                    return Ok(Some(found));
                }
            }
            if chunk.next_offset <= at {
                return Ok(None);
            }
            at = chunk.next_offset;
        }
    }
}

/// The right to run a pass over a log; there is one at a time.
pub(super) struct Permit(Arc<State>);

impl Permit {
    pub(super) fn take(state: &Arc<State>) -> Option<Self> {
        let is_free = state.with_compaction(|progress| !std::mem::replace(&mut progress.is_planned, true));
        is_free.then(|| Self(state.clone()))
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.with_compaction(|progress| progress.is_planned = false);
    }
}
