//! Stored batches in the form in which modules get them.

use std::ops::Range;

use bytes::Bytes;
use levada_extension::CallSection;
use levada_log::{Batch, BatchHeader, RecordSection};
use levada_model::{Compression, Offset, PartitionIndex, TimestampType, TopicName, limits};

/// The maximum number of bytes that are unpacked from compressed batches for one call, in addition to the first record.
pub(super) const SECTIONS_BYTES_MAX: usize = limits::MODULE_CALL_BYTES_MAX / 2;

/// Creates sections of stored batches, until the unpacked records of compressed batches reach the limit.
#[derive(Default)]
pub struct Sections {
    pub(super) unpacked_bytes: usize,
    /// The first record that does not fit.
    pub rest: Option<Offset>,
}

impl Sections {
    /// The section of a batch; without records if the first does not fit, and none if the batch cannot be read.
    pub fn next(
        &mut self,
        topic: &TopicName,
        partition: PartitionIndex,
        batch: &Batch,
        offsets: Range<Offset>,
    ) -> Option<CallSection> {
        let header = batch.header();
        let is_compressed = header.compression() != Compression::None;
        let left = SECTIONS_BYTES_MAX.saturating_sub(self.unpacked_bytes);
        if is_compressed && left == 0 {
            self.rest = Some(header.base_offset.max(offsets.start));
            let none = RecordSection { records: Bytes::new(), record_count: 0, rest: self.rest };
            return Some(call_section(topic, partition, header, none));
        }
        let section = batch.section(offsets, left).ok()?;
        if is_compressed {
            self.unpacked_bytes += section.records.len();
        }
        self.rest = section.rest;
        Some(call_section(topic, partition, header, section))
    }
}

/// The records of a batch with this header, in the form for a module.
pub fn call_section(
    topic: &TopicName,
    partition: PartitionIndex,
    header: &BatchHeader,
    RecordSection { records, record_count, .. }: RecordSection,
) -> CallSection {
    CallSection {
        topic: topic.clone(),
        partition,
        base_offset: header.base_offset,
        is_stored: true,
        base_timestamp: match header.timestamp_type() {
            TimestampType::CreateTime => header.base_timestamp,
            TimestampType::LogAppendTime => header.max_timestamp,
        },
        timestamp_type: header.timestamp_type(),
        record_count,
        records,
    }
}
