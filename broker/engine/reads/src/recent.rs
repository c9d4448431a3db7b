//! Batches of which a read has taken only a small part, kept for the reads of the other parts. Without them, workers
//! that receive single records would read and unpack a large batch once for each record.
//!
//! Not here: the reads (`ranges`).

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use levada_access_control::{Permit, PermitPoolsByKey};
use levada_log::{Batch, RecordRef};
use levada_model::{LeaderEpoch, MemoryBudget, Offset, PartitionIndex, Principal, TopicId};
use levada_topic_catalog::PartitionHandle;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::counting;

/// A new part replaces those of this age, so that the parts of finished or deleted topics do not fill the budget.
const AGE_MAX: Duration = Duration::from_secs(30);
/// The maximum number of offsets that are unpacked together. A batch can have millions of empty records.
const PART_OFFSETS_MAX: u64 = 16_384;
/// A part counts as large if it has this many times the wanted offsets.
const LARGE_PART_FACTOR: u64 = 4;
/// Reads that begin this close together probably need the same batch.
const NEAR_OFFSETS: u64 = 1_024;

/// A partition in a leader epoch. After an unclean election, an offset can have another record.
type Log = (TopicId, PartitionIndex, LeaderEpoch);

/// The recent batches of a node.
pub struct RecentBatches {
    kept: Mutex<KeptParts>,
    permits: PermitPoolsByKey<(Log, u64)>,
}

#[derive(Default)]
struct KeptParts {
    /// The parts by their end offset, each with the bytes that count for it.
    parts: BTreeMap<(Log, Offset), (Arc<BatchPart>, usize)>,
    oldest_first: VecDeque<((Log, Offset), Instant)>,
    bytes: usize,
}

/// A stored batch, or a part of one with very many records.
pub struct BatchPart {
    pub batch: Batch,
    pub(super) offsets: Range<Offset>,
    /// Whether its first read has wanted only few of its records. Only such a part is kept. It has a copy of the batch,
    /// because the original shares its memory with all bytes of a read.
    pub(super) is_large: bool,
    unpacked: OnceLock<Unpacked>,
}

/// The records of a [`BatchPart`].
#[derive(Default)]
pub(super) struct Unpacked {
    pub(super) records: Vec<RecordRef>,
    /// Whether the batch cannot be read after these records.
    pub(super) is_damaged: bool,
    pub(super) bytes: usize,
}

impl Default for RecentBatches {
    fn default() -> Self {
        Self { kept: Mutex::default(), permits: PermitPoolsByKey::new(1, "reads of a batch") }
    }
}

impl RecentBatches {
    /// Waits for other reads near this offset, so that only the first one reads and unpacks their batch.
    pub(super) async fn wait_for_permit(&self, partition: &PartitionHandle, offset: Offset) -> Permit {
        self.permits.of((log_of(partition), offset.0 / NEAR_OFFSETS)).take(&Principal::broker()).await
    }

    pub(super) fn find(&self, partition: &PartitionHandle, offset: Offset) -> Option<Arc<BatchPart>> {
        let log = log_of(partition);
        let kept = self.kept.lock();
        let ((found_in, _), (part, _)) = kept.parts.range((log, offset.advance(1))..).next()?;
        (*found_in == log && part.offsets.contains(&offset)).then(|| part.clone())
    }

    /// Keeps a part that was read in `epoch`, or counts its size again. The oldest ones make room.
    pub(super) fn keep(&self, partition: &PartitionHandle, epoch: LeaderEpoch, part: &Arc<BatchPart>) {
        let unpacked_bytes = part.unpacked.get().map_or(0, |unpacked| unpacked.bytes);
        let bytes = size_of::<BatchPart>() + part.batch.bytes().len() + unpacked_bytes;
        if bytes > MemoryBudget::RecentBatches.bytes() {
            return;
        }
        let key = ((partition.topic_id(), partition.index(), epoch), part.offsets.end);
        let kept = &mut *self.kept.lock();
        match kept.parts.insert(key, (part.clone(), bytes)) {
            Some((_, before)) => kept.bytes -= before,
            None => kept.oldest_first.push_back((key, Instant::now())),
        }
        kept.bytes += bytes;
        while kept.bytes > MemoryBudget::RecentBatches.bytes()
            || kept.oldest_first.front().is_some_and(|(_, since)| since.elapsed() > AGE_MAX)
        {
            let oldest = kept.oldest_first.pop_front().and_then(|(key, _)| kept.parts.remove(&key));
            kept.bytes -= oldest.expect("the bytes belong to some part").1;
        }
    }
}

impl BatchPart {
    /// The part of a batch that has the first wanted offset.
    pub(super) fn new(batch: &Batch, wanted: Range<Offset>) -> Self {
        let header = batch.header();
        let offset = wanted.start;
        let start = Offset(offset.0 - (offset.0 - header.base_offset.0) % PART_OFFSETS_MAX);
        let offsets = start..start.advance(PART_OFFSETS_MAX).min(header.next_offset());
        let wanted_count = wanted.end.min(offsets.end).0 - offset.0;
        let is_large = offsets.end.0 - start.0 >= wanted_count * LARGE_PART_FACTOR;
        let copy = is_large.then(|| Batch::parse(&mut Bytes::copy_from_slice(batch.bytes())).ok()).flatten();
        Self {
            is_large: copy.is_some(),
            batch: copy.unwrap_or_else(|| batch.clone()),
            offsets,
            unpacked: OnceLock::new(),
        }
    }

    /// The size of the work of [`unpack`](Self::unpack).
    pub(super) fn unpacking_bytes(&self) -> usize {
        if self.unpacked.get().is_some() { 0 } else { counting::unpacking_bytes(&self.batch) }
    }

    pub(super) fn unpack(&self) -> &Unpacked {
        self.unpacked.get_or_init(|| {
            let mut unpacked = Unpacked::default();
            let Ok(records) = self.batch.records() else { return Unpacked { is_damaged: true, ..unpacked } };
            for record in records {
                let Ok(record) = record else { return Unpacked { is_damaged: true, ..unpacked } };
                if record.offset >= self.offsets.end {
                    break;
                }
                if record.offset >= self.offsets.start {
                    unpacked.bytes += size_of::<RecordRef>() + record.record.size_bytes();
                    unpacked.records.push(record);
                }
            }
            unpacked
        })
    }
}

fn log_of(partition: &PartitionHandle) -> Log {
    (partition.topic_id(), partition.index(), partition.leader_epoch())
}

#[cfg(test)]
mod tests {
    use levada_log::{BatchBuilder, NewBatch};
    use levada_model::{Record, Timestamp};

    use super::*;

    #[test]
    fn a_part_that_is_kept_does_not_share_the_memory_of_its_read() {
        let mut builder = BatchBuilder::new(NewBatch::default(), 0);
        (0..8).for_each(|_| builder.push(Timestamp(0), &Record::default()));
        let batch = builder.finish().expect("it is not compressed").stamp(Offset(0), LeaderEpoch(0));
        for (wanted_count, is_large) in [(1, true), (2, true), (3, false), (100, false)] {
            let part = BatchPart::new(&batch, Offset(0)..Offset(wanted_count));
            let is_copy = part.batch.bytes().as_ptr() != batch.bytes().as_ptr();
            assert_eq!((part.is_large, is_copy), (is_large, is_large), "{wanted_count}");
            assert_eq!(part.batch.bytes(), batch.bytes());
        }
    }
}
