//! Reads batches from a leader's log into objects. All of it blocks, and none of it holds the log.
//!
//! Not here: which offsets (`upload`), and when (`uploader`).

use std::sync::Arc;
use std::thread;

use levada_log::{AbortedTransaction, Batch, Damage, LogReader, ReadError};
use levada_model::{LeaderEpoch, Offset, Timestamp};
use levada_object_store::{Entry, ObjectBuilder, ObjectFacts};
use levada_partition::Partition;
use thiserror::Error;

/// The most that one read takes from a file. Between reads, the threads of requests can get the core.
const READ_BYTES_MAX: usize = 128 << 10;

/// Why a log gives no object now.
#[derive(Debug, Error)]
pub(super) enum SourceError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("offset {0} is damaged on this node, and another copy has it")]
    Damaged(Offset),
    #[error("no batch of the log begins at offset {0} any more")]
    Changed(Offset),
}

/// The part of a log that one upload may read.
pub(super) struct Source {
    pub(super) replica: Arc<Partition>,
    /// The log start. The batch that holds it may begin earlier.
    pub(super) start: Offset,
    /// The objects that stay or are replaced have the records before this.
    pub(super) stored_end: Offset,
    /// Damage in the log before this fails the upload, because the store may have the only copy of those records.
    pub(super) intact_end: Offset,
    /// The local start when the upload began, and the first offset of its batch.
    pub(super) local_start: Offset,
    pub(super) first_stored: Offset,
    /// The last stable offset, or the end of a tail.
    pub(super) end: Offset,
    /// The transactions that count as aborted in a tail.
    pub(super) open: Vec<AbortedTransaction>,
    pub(super) object_bytes_max: usize,
}

/// An object before its PUT.
pub(super) struct NewObject {
    pub(super) batches: ObjectBuilder,
    pub(super) facts: ObjectFacts,
    /// Whether its last batch stands for lost ones, so that its epoch is a guess.
    pub(super) ends_lost: bool,
}

impl Source {
    /// The part of a log that is in an object; `None` unless the replica has all of it, and knows that it is stable.
    pub(super) fn of_object(replica: Arc<Partition>, object: &Entry) -> Option<Self> {
        let start = object.base;
        let end = object.end;
        let local_start = replica.local_start();
        let has_all = local_start <= start && end <= replica.last_stable_offset();
        let object_bytes_max = object.bytes as usize;
        has_all.then_some(Self {
            replica,
            start,
            stored_end: end,
            intact_end: end,
            local_start,
            first_stored: start,
            end,
            open: Vec::new(),
            object_bytes_max,
        })
    }

    /// The bytes from an offset up to the end.
    pub(super) fn bytes_from(&self, from: Offset) -> Result<u64, ReadError> {
        bytes_between(self.replica.reader(), from, self.end)
    }

    /// Reads as many batches as fit into an object, and one at least. `from` must be below the end. `epoch` is that of
    /// the batch before it.
    pub(super) fn read_object(
        &self,
        from: Offset,
        mut epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<NewObject, SourceError> {
        let reader = self.replica.reader();
        let mut batches = ObjectBuilder::default();
        let mut next = from;
        let mut ends_lost = false;
        'object: while next < self.end {
            thread::yield_now();
            for batch in self.read_batches(reader, next, epoch)? {
                // Compaction may have joined the holes on both sides of the last object's end.
                let batch = batch.cover_from(next).unwrap_or(batch);
                let header = batch.header();
                if header.base_offset != next && (next != self.start || header.base_offset > next) {
                    return Err(SourceError::Changed(next));
                }
                if !batches.is_empty() && batches.bytes() + header.size_bytes > self.object_bytes_max {
                    break 'object;
                }
                (next, epoch, ends_lost) = (header.next_offset(), header.leader_epoch, header.is_lost());
                batches.push(&batch);
            }
        }
        Ok(NewObject { batches, facts: self.facts(reader, from, next, now)?, ends_lost })
    }

    /// Reads at least one batch, starting with the one that holds `from`. Offsets that no replica has get a batch that
    /// marks them as lost.
    fn read_batches(&self, reader: &LogReader, from: Offset, epoch: LeaderEpoch) -> Result<Vec<Batch>, SourceError> {
        let mut gap = Damage { from, to: self.first_stored };
        if from >= self.first_stored {
            let mut chunk = reader.read_stored(from, READ_BYTES_MAX, self.end)?;
            let first_gap = chunk.gaps.first().copied();
            chunk.batches.retain(|batch| first_gap.is_none_or(|gap| batch.header().base_offset < gap.from));
            if !chunk.batches.is_empty() {
                return Ok(chunk.batches);
            }
            gap = first_gap.ok_or(SourceError::Changed(from))?;
        }
        if from < self.intact_end || self.replica.must_resign() {
            return Err(SourceError::Damaged(from));
        }
        tracing::warn!(path = %self.replica.path().display(), %from, to = %gap.to, "lost offsets are uploaded as a gap");
        Ok(vec![reader.cover_damage(gap, epoch)])
    }

    fn facts(&self, reader: &LogReader, from: Offset, to: Offset, now: Timestamp) -> Result<ObjectFacts, ReadError> {
        // Not the present local start: a log that has removed records meanwhile has forgotten which of them were
        // aborted.
        let from = from.max(self.local_start);
        if from >= to {
            return Ok(ObjectFacts { aborted: Vec::new(), first_append: now, last_append: now });
        }
        let (first_append, last_append) = reader.append_times(from, to, now)?;
        let mut aborted = reader.aborted(from, to)?;
        for open in self.open.iter().filter(|open| open.first_offset < to) {
            // It may have been aborted since.
            aborted.retain(|transaction| transaction.first_offset != open.first_offset);
            aborted.insert(aborted.partition_point(|transaction| transaction.first_offset < open.first_offset), *open);
        }
        Ok(ObjectFacts { aborted, first_append, last_append })
    }
}

/// The bytes of the batches between two offsets, as far as the log has them.
pub(super) fn bytes_between(reader: &LogReader, from: Offset, to: Offset) -> Result<u64, ReadError> {
    // In this order, an append between both calls cannot hide bytes.
    let after = reader.size_bytes_from(to)?;
    Ok(reader.size_bytes_from(from)?.saturating_sub(after))
}
