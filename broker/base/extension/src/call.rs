//! The input of a call of a transform or an aggregator: batches of records, the time, and a random seed.
//!
//! Everything is owned or shared, because calls wait in queues and run on other threads. Not here: the bytes that
//! modules receive (`layout`).

use std::ops::BitOr;

use bytes::Bytes;
use levada_model::{Offset, PartitionIndex, Record, Timestamp, TimestampType, TopicName};
use thiserror::Error;

pub(crate) use records::put_raw;
pub use records::{CallHeader, CallRecord, CallRecords, MalformedRecord, SectionWriter};

mod records;

/// The time and the random seed of a call. They are the same if the call is repeated, as a whole or in parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    pub time: Timestamp,
    /// The random seed.
    pub seed: u64,
}

/// The records of a call, from any number of stored batches. A record's *index* counts from 0 over all sections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallBatch {
    /// The time and the random seed.
    pub moment: Moment,
    /// Each section has at least one record.
    pub sections: Vec<CallSection>,
}

/// Consecutive records of one stored batch, or records that are not stored yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallSection {
    pub topic: TopicName,
    pub partition: PartitionIndex,
    /// The offset to which the records' offset deltas are added.
    pub base_offset: Offset,
    /// Whether the records are stored at these offsets. Otherwise they have no offsets yet.
    pub is_stored: bool,
    /// The timestamp to which the records' deltas are added. With [`TimestampType::LogAppendTime`], all records have
    /// this one.
    pub base_timestamp: Timestamp,
    /// Whether the timestamps are the producer's or the broker's.
    pub timestamp_type: TimestampType,
    pub record_count: u32,
    /// The record section of a batch of version 2 (KIP-98), decompressed and without control records.
    pub records: Bytes,
}

/// Why a call of a module failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ModuleCallError {
    /// The module does not implement this call.
    #[error("the module does not offer this call")]
    Unsupported,
    /// The module returned an error.
    #[error("{reason}")]
    Failed { reason: String },
    /// A script has thrown on these records of the call, of which there is at least one.
    #[error("{}", .0.first().map_or("", |exception| exception.reason.as_str()))]
    Exceptions(Vec<crate::Exception>),
    /// An aggregate of SQL has exceeded one of the limits of SQL. No module causes this error.
    #[error("too large: {reason}")]
    BeyondSqlLimit { reason: String },
    /// The module was stopped; its instance is lost.
    #[error("{reason}")]
    Stopped { cause: StopCause, reason: String },
    /// An earlier call of the same dry run has used up its time or its memory, for this reason.
    #[error("not called, because an earlier call has ended the dry run: {0}")]
    DryRunEnded(String),
    /// The module returned an invalid result.
    #[error(transparent)]
    InvalidResult(#[from] crate::ModuleResultError),
    /// The module returned invalid partitions.
    #[error(transparent)]
    Partitions(#[from] crate::PartitionerError),
    /// The module returned an invalid assignment.
    #[error(transparent)]
    Assignment(#[from] crate::AssignmentError),
    /// The host cannot accept the call now.
    #[error(transparent)]
    Busy(#[from] crate::ModuleBusy),
    /// This broker runs no modules.
    #[error("this broker runs no modules")]
    Off,
    /// The module does not exist or cannot be loaded.
    #[error("{reason}")]
    NotLoaded { reason: String },
    /// The call is larger than the limit. Smaller ones may succeed.
    #[error("{bytes} bytes are too many for a module: it accepts at most {bytes_max} at once")]
    TooLarge { bytes: usize, bytes_max: usize },
}

/// Why a module was stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopCause {
    Trap,
    /// The module exceeded its time limit.
    Deadline,
    /// The module exceeded its memory limit.
    Memory,
}

impl ModuleCallError {
    /// The reason of the earlier call that has ended a dry run, if that is why this call has failed.
    pub fn stopped_by(&self) -> Option<String> {
        if let Self::DryRunEnded(reason) = self { Some(reason.clone()) } else { None }
    }

    /// Whether a script has thrown, so that another attempt is useless.
    pub fn is_exception(&self) -> bool {
        matches!(self, Self::Exceptions(_))
    }

    /// Whether the call has reached its time limit. One with fewer records may succeed.
    pub fn is_deadline(&self) -> bool {
        matches!(self, Self::Stopped { cause: StopCause::Deadline, .. })
    }
}

impl CallBatch {
    /// Whether its caller can divide it. The records that an earlier step has made of one record have its offset, and
    /// always come in one call.
    pub fn has_several_inputs(&self) -> bool {
        let mut positions = self.records().flatten().map(|record| (record.topic, record.partition, record.offset));
        let first = positions.next();
        positions.any(|position| Some(position) != first)
    }

    pub fn record_count(&self) -> usize {
        self.sections.iter().map(|section| section.record_count as usize).sum()
    }

    /// Splits the batch before the record at `index`. Both parts have the same moment and share the bytes. If a
    /// call fails, the caller halves the batch until it has found the record that causes the failure.
    ///
    /// # Errors
    /// If a record before `index` is malformed.
    pub fn split_at(&self, index: usize) -> Result<(Self, Self), MalformedRecord> {
        let mut before = Vec::new();
        let mut after = Vec::new();
        let mut first = 0;
        for section in &self.sections {
            let count = section.record_count as usize;
            match index.saturating_sub(first) {
                0 => after.push(section.clone()),
                here if here >= count => before.push(section.clone()),
                here => {
                    let (front, back) = section.split_at(here)?;
                    before.push(front);
                    after.push(back);
                }
            }
            first += count;
        }
        let moment = self.moment;
        Ok((Self { moment, sections: before }, Self { moment, sections: after }))
    }

    /// The records, in order.
    pub fn records(&self) -> CallRecords<'_> {
        CallRecords::new(&self.sections)
    }

    /// Applies [`CallSection::retain`] to each section, and removes the sections without records.
    pub fn retain(&mut self, is_kept: &mut dyn FnMut(Offset) -> bool) {
        self.sections.retain_mut(|section| {
            let _ = section.retain(is_kept);
            section.record_count > 0
        });
    }
}

impl CallSection {
    /// A section of records that are not stored yet, with offsets from 0.
    ///
    /// # Panics
    /// If there are more than `u32::MAX` records, or if a record is larger than a batch may be.
    pub fn unstored(topic: TopicName, partition: PartitionIndex, records: &[(Timestamp, Record)]) -> Self {
        let mut writer = SectionWriter::default();
        for (offset, (timestamp, record)) in (0..).map(Offset).zip(records) {
            writer.push(offset, *timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
        }
        Self { is_stored: false, ..writer.finish(topic, partition) }
    }

    /// A section of stored records. Their offsets must not decrease.
    ///
    /// # Panics
    /// If there is no record or more than `u32::MAX`, or if a record is larger than a batch may be.
    pub fn at_offsets(topic: TopicName, partition: PartitionIndex, records: &[(Offset, Timestamp, Record)]) -> Self {
        assert!(!records.is_empty(), "a section has a record");
        let mut writer = SectionWriter::default();
        for (offset, timestamp, record) in records {
            writer.push(*offset, *timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
        }
        writer.finish(topic, partition)
    }

    /// The records, in order.
    pub fn read(&self) -> CallRecords<'_> {
        CallRecords::new(std::slice::from_ref(self))
    }

    /// Keeps the records for which `is_kept` returns true. It gets the offset of each record, in order.
    ///
    /// # Errors
    /// If a record is malformed. The section then ends before that record.
    pub fn retain(&mut self, is_kept: &mut dyn FnMut(Offset) -> bool) -> Result<(), MalformedRecord> {
        let mut records = Vec::new();
        let mut record_count = 0;
        let result = self.read().try_for_each(|record| {
            let record = record?;
            if is_kept(record.offset) {
                record.write_with([record.key, record.value], &[], &mut records);
                record_count += 1;
            }
            Ok(())
        });
        self.record_count = record_count;
        self.records = records.into();
        result
    }

    /// Splits the section after `count` records; it must have more.
    fn split_at(&self, count: usize) -> Result<(Self, Self), MalformedRecord> {
        let mut records = self.read();
        records.by_ref().take(count).try_for_each(|record| record.map(drop))?;
        let (bytes, front_count) = records.position();
        let front = Self { record_count: front_count, records: self.records.slice(..bytes), ..self.clone() };
        let back_count = self.record_count - front_count;
        Ok((front, Self { record_count: back_count, records: self.records.slice(bytes..), ..self.clone() }))
    }
}

impl From<MalformedRecord> for ModuleCallError {
    fn from(error: MalformedRecord) -> Self {
        Self::Failed { reason: error.to_string() }
    }
}

/// A set of parts of a record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fields(u8);

impl Fields {
    pub const KEY: Self = Self(1);
    pub const VALUE: Self = Self(1 << 1);
    pub const HEADERS: Self = Self(1 << 2);
    pub const TIMESTAMP: Self = Self(1 << 3);
    /// Topic, partition and offset.
    pub const PLACE: Self = Self(1 << 4);
    /// The list of the parts that are not UTF-8 or not JSON. With this list, such parts do not fail the JSON form of a
    /// record. No module can declare it: `plugins/interpreter/interpreter.wit` says who gets it.
    pub const UNREADABLE: Self = Self(1 << 5);

    /// Whether all of `fields` are in the set.
    pub fn contains(self, fields: Self) -> bool {
        self.0 & fields.0 == fields.0
    }

    /// The set in the layouts' form: key, value, headers, timestamp, place, from the lowest bit.
    pub fn bits(self) -> u8 {
        self.0
    }

    /// The set with these [`bits`](Self::bits); unknown bits are ignored.
    pub fn from_bits(bits: u8) -> Self {
        Self(bits & 0b1_1111)
    }

    /// The parts that are in both sets.
    pub(crate) fn intersection(self, fields: Self) -> Self {
        Self(self.0 & fields.0)
    }
}

impl BitOr for Fields {
    type Output = Self;

    fn bitor(self, fields: Self) -> Self {
        Self(self.0 | fields.0)
    }
}
