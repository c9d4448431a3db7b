//! What a pass over a batch gives, and the buffer in which its records are written.

use std::ops::Range;

use bytes::Bytes;
use levada_extension::CallHeader;
use levada_model::{Header, Offset, Record, Timestamp};

use super::group_rows::{GroupRow, GroupRows};
use crate::faults::Fault;
use crate::limits::SQL_RECORD_WORK_BYTES_MAX;
use crate::value::Value;

/// The result for a batch. All lists are in the order of the records.
#[derive(Debug, Default)]
pub struct RowOutcome {
    /// The rows. `EXPLODE` gives several for one record.
    pub outputs: Vec<RowOutput>,
    /// The rows of a program that [gives such rows](super::RowProgram::give_group_rows).
    pub group_rows: GroupRows,
    /// The offset, the stored timestamp and the event time, if any, of each record of a source.
    pub inputs: Vec<(Offset, Timestamp, Option<Timestamp>)>,
    /// The index of each step, with an offset for each row that it gave.
    pub passed: Vec<(usize, Vec<Offset>)>,
    /// The records that failed. They have no outputs.
    pub rejected: Vec<RowRejection>,
    /// The failed expressions and the skipped records.
    pub faults: Vec<Fault>,
    /// Whether the pass has stopped, because the outputs are too large together. Smaller batches succeed.
    pub is_too_large: bool,
}

/// A row as a record.
#[derive(Clone, Debug)]
pub struct RowOutput {
    /// The offset of its input.
    pub offset: Offset,
    /// The row's event time.
    pub timestamp: Timestamp,
    /// The record, which is a tombstone if it has no value.
    pub record: Record,
    /// The key of its group or for its join, which is UTF-8. None if a part of it is NULL.
    pub group: Option<Bytes>,
}

/// A record that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowRejection {
    pub offset: Offset,
    /// The index of the step that failed, if it was one.
    pub step: Option<usize>,
    /// What is wrong with it.
    pub reason: String,
    /// Whether it has exceeded a limit.
    pub is_too_large: bool,
}

/// The outputs of a pass. They share one allocation.
#[derive(Default)]
pub(super) struct Outputs {
    pub(super) bytes: Vec<u8>,
    pub(super) list: Vec<Draft>,
    pub(super) group_rows: Vec<GroupRow>,
    /// The columns of these rows.
    pub(super) values: Vec<Value<'static>>,
    /// The memory of the outputs beside `bytes`.
    pub(super) other_bytes: usize,
}

/// An output, with places in the buffer.
pub(super) struct Draft {
    pub(super) offset: Offset,
    pub(super) timestamp: Timestamp,
    pub(super) key: Option<Range<usize>>,
    pub(super) value: Option<Range<usize>>,
    pub(super) group: Option<Range<usize>>,
    pub(super) headers: Vec<Header>,
}

impl Outputs {
    /// The place of what `write` adds; none if it returns false.
    pub(super) fn part(&mut self, write: impl FnOnce(&mut Vec<u8>) -> bool) -> Option<Range<usize>> {
        let start = self.bytes.len();
        write(&mut self.bytes).then_some(start..self.bytes.len())
    }

    pub(super) fn copy(&mut self, bytes: Option<&[u8]>) -> Option<Range<usize>> {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(bytes?);
        Some(start..self.bytes.len())
    }

    pub(super) fn copy_headers(&mut self, headers: &[CallHeader<'_>]) -> Vec<Header> {
        if headers.is_empty() {
            return Vec::new();
        }
        let copies = headers.iter().map(|(name, value)| {
            self.other_bytes += size_of::<Header>() + name.len() + value.map_or(0, <[u8]>::len);
            Header { name: (*name).to_owned(), value: value.map(Bytes::copy_from_slice) }
        });
        copies.collect()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let group_rows = size_of_val(&self.group_rows[..]) + size_of_val(&self.values[..]);
        self.bytes.len() + self.other_bytes + self.list.len() * size_of::<RowOutput>() + group_rows
    }

    /// Whether the pass must stop before its next record.
    pub(super) fn is_full(&self) -> bool {
        self.memory_bytes() > SQL_RECORD_WORK_BYTES_MAX
    }

    pub(super) fn finish(self) -> (Vec<RowOutput>, GroupRows) {
        let memory_bytes = self.memory_bytes();
        let bytes = Bytes::from(self.bytes);
        let outputs = self.list.into_iter().map(|Draft { offset, timestamp, key, value, group, headers }| {
            let key = key.map(|key| bytes.slice(key));
            let value = value.map(|value| bytes.slice(value));
            let group = group.map(|group| bytes.slice(group));
            RowOutput { offset, timestamp, record: Record { key, value, headers }, group }
        });
        (outputs.collect(), GroupRows { list: self.group_rows, bytes, values: self.values, memory_bytes })
    }
}
