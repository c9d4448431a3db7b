//! The data file of one commit while records are added to it, with the memory that it may use.

use std::ops::Range;

use futures_util::future::join;
use levada_engine::{Decoder, Fetched};
use levada_iceberg::{DataWriter, RecordPlace, Table, TableError};
use levada_log::Batch;
use levada_model::{MemoryBudget, Offset, PartitionIndex, Principal, Record, RecordPart, cancellation_point};

use crate::files::compute;
use crate::memory::{Memory, Reservation};
use crate::positions::Positions;
use crate::reads::Reads;

/// The memory for a file with few records, and the step by which it grows.
const STEP_BYTES: usize = 4 << 20;
/// The most that is reserved at first: a full file, and the rows that are not encoded yet.
const FULL_BYTES: usize = 84 << 20;
/// What is reserved for an offset, before its size is known.
const OFFSET_BYTES: usize = 1 << 10;
/// The size of the file is checked after this many bytes of records.
const CHECK_BYTES: usize = 64 << 10;
/// What a row needs beside its key, value and headers.
const ROW_BYTES: usize = 64;

/// A data file that is being written, and the positions after its last records.
pub(crate) struct DataFile {
    pub(crate) writer: DataWriter,
    pub(crate) positions: Positions,
    /// The decoder; `None` if the values of the topic have no schemas.
    decoder: Option<Decoder>,
    /// The last decoded value.
    text: Vec<u8>,
    /// The reserved memory, which also covers the merge of small files. Keep it until the files are uploaded.
    pub(crate) memory: Reservation,
    /// The part of `memory` for the writer.
    allowed_bytes: usize,
    unchecked_bytes: usize,
    /// The partition in which the file became full, or its memory ended.
    pub(crate) full_in: Option<PartitionIndex>,
}

impl DataFile {
    /// Waits for the memory to write about this many offsets, and to merge the small files of the table.
    pub(crate) async fn begin(
        table: &Table,
        positions: Positions,
        decoder: Option<Decoder>,
        memory: &Memory,
        offsets: u64,
    ) -> Self {
        let wanted_bytes = (offsets as usize).saturating_mul(OFFSET_BYTES).saturating_add(STEP_BYTES);
        let allowed_bytes = wanted_bytes.min(FULL_BYTES).min(MemoryBudget::Tables.bytes());
        let memory = memory.reserve(allowed_bytes + 2 * table.merge_bytes() as usize).await;
        let writer = table.writer();
        let text = Vec::new();
        Self { writer, positions, decoder, text, memory, allowed_bytes, unchecked_bytes: 0, full_in: None }
    }

    /// Adds records until the reads end or the file is full. The next read runs while the one before is written.
    pub(crate) async fn fill(mut self, who: &Principal, reads: &mut Reads<'_>) -> Result<Self, TableError> {
        let mut next = reads.next().await;
        while let Some(fetched) = next.take()
            && self.full_in.is_none()
        {
            let added;
            (added, next) = join(compute(who, move || self.add(&fetched).map(|()| self)), reads.next()).await;
            self = added?;
        }
        Ok(self)
    }

    fn add(&mut self, fetched: &Fetched) -> Result<(), TableError> {
        let partition = fetched.partition;
        let mut offsets = fetched.from..fetched.next_offset;
        self.positions.skip_to(partition, offsets.start);
        for batch in fetched.batches.iter().filter(|batch| !batch.header().is_control()) {
            if let Some(next) = self.add_batch(partition, batch, &offsets)? {
                (offsets.end, self.full_in) = (next, Some(partition));
                break;
            }
        }
        for gap in &fetched.gaps {
            self.positions.count_skipped(gap.from.max(offsets.start)..gap.to.min(offsets.end));
        }
        let at = &mut self.positions.all[partition.0 as usize];
        (at.next, at.epoch) = (offsets.end, at.epoch.max(Some(fetched.leader_epoch)));
        Ok(())
    }

    /// Adds the records of a batch that are in `offsets`. If the file becomes full, it returns the offset after its
    /// last record.
    fn add_batch(
        &mut self,
        partition: PartitionIndex,
        batch: &Batch,
        offsets: &Range<Offset>,
    ) -> Result<Option<Offset>, TableError> {
        let header = batch.header();
        let mut next = header.base_offset.max(offsets.start);
        let mut records = batch.records();
        loop {
            let record = match records.as_mut().map(Iterator::next) {
                Ok(Some(Ok(record))) => record,
                Ok(None) => return Ok(None),
                // No reader gets the rest of this batch, and waiting for it would stop retention for ever.
                Ok(Some(Err(_))) | Err(_) => {
                    self.positions.count_skipped(next..header.next_offset().min(offsets.end));
                    return Ok(None);
                }
            };
            cancellation_point();
            if offsets.contains(&record.offset) {
                let offset = record.offset;
                let timestamp = record.timestamp;
                self.add_record(
                    RecordPlace { partition, offset, epoch: header.leader_epoch, timestamp },
                    &record.record,
                )?;
                next = Offset(offset.0 + 1);
                if !self.has_room_after(record.record.size_bytes() + self.text.len()) {
                    return Ok(Some(next));
                }
            }
        }
    }

    fn add_record(&mut self, location: RecordPlace, record: &Record) -> Result<(), TableError> {
        self.text.clear();
        let Some((decoder, value)) = self.decoder.as_mut().zip(record.value.as_deref()) else {
            return self.writer.push(location, record);
        };
        let text =
            match decoder.decode(RecordPart::Value, value, record.frame_header(RecordPart::Value), &mut self.text) {
                Ok(Some(_)) => Ok(Some(&self.text[..])),
                Ok(None) => Ok(Some(value)),
                Err(fault) => Err(fault.to_string()),
            };
        self.writer.push_decoded(location, record, text)
    }

    /// Counts a record, and reserves more memory when it is needed. Without it, the file ends early.
    fn has_room_after(&mut self, record_bytes: usize) -> bool {
        self.unchecked_bytes += record_bytes + ROW_BYTES;
        if self.unchecked_bytes < CHECK_BYTES {
            return true;
        }
        self.unchecked_bytes = 0;
        while self.writer.memory_bytes() + self.text.capacity() + CHECK_BYTES > self.allowed_bytes {
            if !self.memory.try_grow(STEP_BYTES) {
                return false;
            }
            self.allowed_bytes += STEP_BYTES;
        }
        !self.writer.is_full()
    }
}
