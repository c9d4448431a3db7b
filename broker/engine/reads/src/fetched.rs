//! The result of a read: stored batches, or the records that passed a filter.
//!
//! Not here: which records count (`counting`), and how a filter runs (`filter`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::vec;

use bytes::Bytes;
use levada_log::{AbortedTransaction, Batch, Damage, RecordRef, Records, RecordsError};
use levada_model::{HeldBytes, LeaderEpoch, MemoryBudget, Offset, PartitionIndex, Principal, Record};
use levada_partition::MappedBatches;
use levada_schema_registry::Decoder;
use levada_threads::{CpuWork, boxed, run_for, run_schema_work};

use super::counting;
use super::filter::Piece;

/// Bytes that are unpacked at once to find the first record of a read: on the calling thread, and on a blocking one.
const SEEK_BYTES_IN_PLACE: usize = 256 << 10;
const SEEK_BYTES: usize = 4 << 20;
/// The compiled schemas of one read get this part (1/N) of the node's cache, so that it keeps them until the records
/// are written.
const SCHEMAS_PART: usize = 4;

/// The result of a read, with the offsets of the partition at the same moment.
#[derive(Clone, Debug)]
pub struct Fetched {
    pub partition: PartitionIndex,
    /// Stored batches with the records; the first may begin before `from`. With
    /// [`ReadCommitted`](levada_partition::Isolation::ReadCommitted) those of aborted transactions are left out.
    /// Control batches are included, and their records never count. Empty for a read with a filter.
    pub batches: Vec<Batch>,
    /// The batches in a mapped file, which replace `batches`. Only [`ReadForm::Mapped`](super::ReadForm::Mapped) has
    /// them.
    pub mapped: Option<MappedBatches>,
    /// The records that passed the filter, or that a queue has locked; `None` for other reads.
    pub filtered: Option<Filtered>,
    /// The aborted transactions in these offsets, by their first offsets, as in the response to Kafka's fetch. Empty
    /// with [`ReadUncommitted`](levada_partition::Isolation::ReadUncommitted).
    pub aborted: Vec<AbortedTransaction>,
    /// First offset that counts.
    pub from: Offset,
    /// The maximum number of records that count.
    pub max_records: usize,
    /// Gaps in these offsets.
    pub gaps: Vec<Damage>,
    /// The next offset to read.
    pub next_offset: Offset,
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start_offset: Offset,
    pub leader_epoch: LeaderEpoch,
    /// The result's share of the memory for reads, held until its last record is dropped.
    pub held: Option<Arc<HeldBytes>>,
    /// The first batch, if it is partly unpacked already.
    pub unpacked_start: UnpackedStart,
    /// Turns its records into JSON, if its topic has schemas. The records themselves are as they are stored.
    pub decoder: Option<Box<Decoder>>,
}

/// The first batch of a read, unpacked up to the first record that counts; `None` if that is the batch's first record.
/// A clone unpacks it again.
#[derive(Debug, Default)]
pub struct UnpackedStart(Option<Box<Records>>);

impl Clone for UnpackedStart {
    fn clone(&self) -> Self {
        Self(None)
    }
}

/// The records that passed a filter or replace others; see [`Fetched::take_records`].
#[derive(Clone, Debug)]
pub struct Filtered {
    pub(super) pieces: Vec<Piece>,
    /// The offsets of the records without an output, in order. Some may be after the end of the read.
    pub(super) dropped: Vec<Offset>,
}

impl Fetched {
    /// The size of the work of reading all its records.
    pub fn unpacking_bytes(&self) -> usize {
        self.batches.iter().map(counting::unpacking_bytes).fold(0, usize::saturating_add)
    }

    /// The principal for whom it was read.
    pub fn owner(&self) -> Principal {
        self.held.as_ref().map_or_else(Principal::broker, |held| held.budget().owner().clone())
    }

    /// Compiles the schemas of its records, because a response decodes them on a thread that serves requests. If they
    /// are too many, a read of batches ends earlier.
    #[boxed]
    pub async fn compile_schemas(&mut self) {
        let Some(mut decoder) = self.decoder.as_ref().filter(|decoder| decoder.may_compile()).cloned() else { return };
        let read = self.clone();
        let compiled = run_schema_work(&self.owner(), self.unpacking_bytes(), move || {
            let mut sizes = BTreeMap::new();
            for (kept, record) in read.records().map_while(Result::ok).enumerate() {
                let known = sizes.len();
                decoder.compile_for(&record.record, &mut sizes);
                if kept > 0
                    && sizes.len() > known
                    && sizes.values().sum::<usize>() > MemoryBudget::Schemas.bytes() / SCHEMAS_PART
                {
                    return Some((kept, record.offset));
                }
            }
            None
        })
        .await;
        if let Some((kept, end)) = compiled
            && self.filtered.is_none()
        {
            self.max_records = kept;
            self.end_at(end);
        }
    }

    /// Unpacks up to the first record, so that the caller gets this record at once. If a compressed batch begins long
    /// before it, much has to be unpacked. This is done in pieces on threads that may block, so that other requests run
    /// in between.
    #[boxed]
    pub async fn unpack_to_start(mut self) -> Self {
        self.compile_schemas().await;
        let first = self.batches.first().filter(|first| !first.header().is_control());
        // An error in the batch is returned when its records are read.
        let Some(Ok(mut records)) = first.filter(|batch| batch.header().base_offset < self.from).map(Batch::records)
        else {
            return self;
        };
        let from = self.from;
        let who = self.owner();
        let mut is_there = records.seek(from, SEEK_BYTES_IN_PLACE);
        while !is_there {
            let seek = run_for(&who, CpuWork::Unpack, SEEK_BYTES, move || (records.seek(from, SEEK_BYTES), records));
            (is_there, records) = seek.await;
        }
        self.unpacked_start = UnpackedStart(Some(Box::new(records)));
        self
    }

    /// Removes the batches, and returns their records that count: from `from` on, at most `max_records`, without
    /// control records.
    pub fn take_records(&mut self) -> FetchedRecords {
        let unpacked = self.unpacked_start.0.take();
        let pieces: Vec<_> = match &mut self.filtered {
            Some(Filtered { pieces, .. }) => std::mem::take(pieces),
            None => {
                let begun = usize::from(unpacked.is_some());
                std::mem::take(&mut self.batches).into_iter().skip(begun).map(Piece::Batch).collect()
            }
        };
        FetchedRecords {
            pieces: pieces.into_iter(),
            filtered: Vec::new().into_iter(),
            unpacked: unpacked.map(|records| *records),
            from: self.from,
            // Records that passed a filter were counted.
            left: if self.filtered.is_some() { usize::MAX } else { self.max_records },
            unpacking: self.held.as_ref().map(|held| held.join()),
            _held: self.held.clone(),
        }
    }

    /// The number of records and of bytes (of batches as they are stored), for readers with a limit.
    pub(crate) fn size(&self) -> (usize, usize) {
        let batches = self.batches.iter().filter(|batch| !batch.header().is_control()).map(batch_size);
        let pieces = self.filtered.iter().flat_map(|Filtered { pieces, .. }| pieces).map(|piece| match piece {
            Piece::Batch(batch) => batch_size(batch),
            Piece::Records(records) => (records.len(), records.iter().map(|record| record.record.size_bytes()).sum()),
        });
        let mapped = self.mapped.iter().map(|batch| ((batch.next_offset.0 - self.from.0) as usize, batch.bytes.len()));
        let sizes = batches.chain(pieces).chain(mapped);
        sizes.fold((0, 0), |(records, bytes), (more, size)| (records.saturating_add(more), bytes + size))
    }

    /// Works like [`take_records`](Self::take_records), but keeps the batches.
    pub fn records(&self) -> FetchedRecords {
        self.clone().take_records()
    }

    /// Keeps only the records that fit, but at least one, if the first batch is larger than `max_bytes`.
    pub(crate) async fn keep_bytes(self, max_bytes: usize) -> Self {
        match self.batches.first() {
            Some(first) if first.bytes().len() > max_bytes && self.max_records > 1 => {
                let who = self.owner();
                run_for(&who, CpuWork::Unpack, counting::unpacking_bytes(first), move || self.cut(max_bytes)).await
            }
            _ => self,
        }
    }

    /// Ends the read at `next`. The batches stay.
    pub(super) fn end_at(&mut self, next: Offset) {
        self.next_offset = next;
        self.gaps.retain(|gap| gap.from < next);
        self.aborted.retain(|aborted| aborted.first_offset < next);
    }

    fn cut(mut self, max_bytes: usize) -> Self {
        let mut left = max_bytes;
        for (kept, record) in self.records().enumerate() {
            // The caller gets the error when it reads this record.
            let Ok(record) = record else { break };
            let size_bytes = record.record.size_bytes();
            if kept > 0 && size_bytes > left {
                self.max_records = kept;
                self.end_at(record.offset);
                break;
            }
            left = left.saturating_sub(size_bytes);
        }
        self
    }

    /// Whether it has neither a record nor a gap. Batches without a record that counts were removed, except control
    /// batches.
    pub fn is_empty(&self) -> bool {
        let has_pieces = self.filtered.as_ref().is_some_and(|Filtered { pieces, .. }| !pieces.is_empty());
        let has_batches = self.mapped.is_some() || self.batches.iter().any(|batch| !batch.header().is_control());
        self.gaps.is_empty() && !has_pieces && !has_batches
    }
}

/// Gives a record memory of its own, so that it does not keep its batch in memory.
pub fn detach(Record { key, value, headers }: &mut Record) {
    let values = headers.iter_mut().map(|header| &mut header.value);
    for bytes in [key, value].into_iter().chain(values).flatten() {
        *bytes = Bytes::copy_from_slice(bytes);
    }
}

/// Returns the number of records and the bytes of a batch.
fn batch_size(batch: &Batch) -> (usize, usize) {
    (batch.header().record_count as usize, batch.bytes().len())
}

/// The records of a read in order. A batch is unpacked when its first record is read, and dropped after its last. A
/// batch that cannot be unpacked and a malformed record are errors.
#[derive(Debug)]
pub struct FetchedRecords {
    pieces: vec::IntoIter<Piece>,
    /// Records of the current piece, if a filter returned it.
    filtered: vec::IntoIter<RecordRef>,
    /// The current piece, if it is a batch.
    unpacked: Option<Records>,
    from: Offset,
    left: usize,
    /// The part of the memory for reads that unpacking uses, in addition to the batches.
    unpacking: Option<HeldBytes>,
    _held: Option<Arc<HeldBytes>>,
}

impl FetchedRecords {
    /// The next record of the current batch that counts.
    fn next_unpacked(&mut self) -> Option<Result<RecordRef, RecordsError>> {
        let from = self.from;
        self.unpacked.as_mut()?.find(|record| record.as_ref().map_or(true, |record| record.offset >= from))
    }

    fn next_record(&mut self) -> Option<Result<RecordRef, RecordsError>> {
        self.left = self.left.checked_sub(1)?;
        loop {
            if let Some(record) = self.next_unpacked() {
                return Some(record);
            }
            if let Some(record) = self.filtered.next() {
                return Some(Ok(record));
            }
            let batch = match self.pieces.next()? {
                Piece::Records(records) => {
                    self.filtered = records.into_iter();
                    continue;
                }
                Piece::Batch(batch) if batch.header().is_control() => continue,
                Piece::Batch(batch) => batch,
            };
            match batch.records() {
                Ok(records) => self.unpacked = Some(records),
                Err(error) => return Some(Err(error)),
            }
        }
    }
}

impl Iterator for FetchedRecords {
    type Item = Result<RecordRef, RecordsError>;

    fn next(&mut self) -> Option<Self::Item> {
        let record = self.next_record();
        let bytes = self.unpacked.as_ref().map_or(0, Records::unpacking_bytes);
        // Most records are in the same piece as the one before.
        if let Some(unpacking) = self.unpacking.as_mut().filter(|unpacking| unpacking.bytes() != bytes) {
            // It counts even if there is no room: then the next read is refused, and this one is not interrupted.
            let _ = unpacking.set(bytes);
        }
        record
    }
}
