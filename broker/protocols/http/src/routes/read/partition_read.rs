//! The result of a read of one partition: its records and the gaps between them, one after the other.

use std::collections::VecDeque;
use std::iter::Peekable;

use levada_api::{Gap, Rendering};
use levada_engine::{Fetched, FetchedRecords};
use levada_log::RecordsError;
use levada_model::{Offset, PartitionIndex, TopicName};

use super::response::gaps;
use crate::record_writer::RecordWriter;

/// The rest of a read.
pub(crate) struct PartitionRead {
    pub(crate) partition: PartitionIndex,
    records: Peekable<FetchedRecords>,
    writer: RecordWriter,
    gaps: VecDeque<Gap>,
    position: Offset,
    next_offset: Offset,
}

/// The next item of a read.
pub(crate) enum NextItem<'p> {
    /// A record, which [`PartitionRead::write_record`] writes.
    Record,
    /// Offsets that cannot be read any more.
    Gap(&'p Gap),
    /// Nothing; offsets without records may be left.
    End,
}

impl PartitionRead {
    pub(crate) fn new(mut fetched: Fetched) -> Self {
        let gaps: VecDeque<Gap> = gaps(&fetched).collect();
        let partition = fetched.partition;
        let next_offset = fetched.next_offset;
        let position = gaps.front().map_or(fetched.from, |gap| fetched.from.min(Offset(gap.from)));
        let writer = RecordWriter::new(&fetched);
        Self { partition, writer, records: fetched.take_records().peekable(), gaps, position, next_offset }
    }

    /// The next item, without moving past it.
    ///
    /// # Errors
    /// When a stored batch cannot be decoded.
    pub(crate) fn peek(&mut self) -> Result<NextItem<'_>, RecordsError> {
        if let Some(Err(error)) = self.records.next_if(Result::is_err) {
            return Err(error);
        }
        let record = self.records.peek().and_then(|record| record.as_ref().ok());
        let until = record.map_or(self.next_offset, |record| record.offset);
        if let Some(gap) = self.gaps.front().filter(|gap| gap.to <= until.0) {
            return Ok(NextItem::Gap(gap));
        }
        Ok(if record.is_some() { NextItem::Record } else { NextItem::End })
    }

    /// Writes the next record, without moving past it.
    pub(crate) fn write_record(&mut self, out: &mut Vec<u8>, topic: Option<&TopicName>, rendering: Rendering) {
        if let Some(Ok(record)) = self.records.peek() {
            self.writer.write(out, topic, record, rendering);
        }
    }

    /// Whether the next batch cannot be decoded, so that [`peek`](Self::peek) will return the error (once).
    pub(crate) fn is_broken(&mut self) -> bool {
        matches!(self.records.peek(), Some(Err(_)))
    }

    /// Moves past the next item; returns the new position.
    pub(crate) fn pass(&mut self) -> Offset {
        let record = self.records.peek().and_then(|record| record.as_ref().ok());
        let until = record.map_or(self.next_offset, |record| record.offset);
        self.position = match self.gaps.pop_front_if(|gap| gap.to <= until.0) {
            Some(gap) => Offset(gap.to),
            None => self.records.next().map_or(until, |_| until.advance(1)),
        };
        self.position
    }

    /// How many offsets are left.
    pub(crate) fn left(&self) -> u64 {
        self.next_offset.0.saturating_sub(self.position.0)
    }
}
