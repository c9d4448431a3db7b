//! Reads the records of a call, and encodes records that are not stored.

use levada_model::{Header, Offset, PartitionIndex, Record, Timestamp, TimestampType, TopicName, varint};
use thiserror::Error;

use super::CallSection;

/// A record of a call, which borrows from its section.
#[derive(Clone, Copy, Debug)]
pub struct CallRecord<'a> {
    pub topic: &'a TopicName,
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub timestamp: Timestamp,
    pub key: Option<&'a [u8]>,
    /// The value; none is a tombstone.
    pub value: Option<&'a [u8]>,
    /// The encoded number of headers, and the headers.
    pub(crate) header_bytes: &'a [u8],
    pub(crate) timestamp_delta: i64,
    pub(crate) offset_delta: i64,
    section: &'a CallSection,
    index: usize,
}

/// A header of a record: its name, and bytes or null.
pub type CallHeader<'a> = (&'a str, Option<&'a [u8]>);

/// A record that a log would not have stored.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("record {place} of the call: {detail}")]
pub struct MalformedRecord {
    /// The record's index in the call.
    pub place: usize,
    /// What is wrong with the record.
    pub detail: &'static str,
}

/// The records of a call, in order. The first malformed one is the last item.
#[derive(Clone, Debug)]
pub struct CallRecords<'a> {
    sections: std::slice::Iter<'a, CallSection>,
    section: Option<&'a CallSection>,
    /// The remaining records of the section.
    left: u32,
    at: usize,
    index: usize,
}

impl<'a> CallRecord<'a> {
    /// The headers, in order.
    ///
    /// # Errors
    /// If they are malformed. Reading the records does not check their headers.
    #[inline]
    pub fn headers(&self) -> Result<Vec<CallHeader<'a>>, MalformedRecord> {
        if self.header_bytes == [0] {
            return Ok(Vec::new());
        }
        self.read_headers().ok_or(MalformedRecord { place: self.index, detail: "its headers are malformed" })
    }

    /// The value of the last header with this name.
    #[inline]
    pub fn last_header(&self, name: &str) -> Option<&'a [u8]> {
        let mut at = 0;
        let mut found = None;
        for _ in 0..take_number(self.header_bytes, &mut at)? {
            let is_wanted = part(self.header_bytes, &mut at)?? == name.as_bytes();
            let value = part(self.header_bytes, &mut at)?;
            if is_wanted {
                found = value;
            }
        }
        found
    }

    /// Appends the record with another key and value, and without the headers of these names. The section must have the
    /// base offset and timestamp of the record's own.
    pub fn write_with(&self, [key, value]: [Option<&[u8]>; 2], removed: &[&str], records: &mut Vec<u8>) {
        let mut rewritten = Vec::new();
        if !removed.is_empty()
            && let Some(mut headers) = self.read_headers()
        {
            headers.retain(|(name, _)| !removed.contains(name));
            varint::put_signed(&mut rewritten, as_i64(headers.len()));
            for (name, value) in headers {
                put_part(&mut rewritten, Some(name.as_bytes()));
                put_part(&mut rewritten, value);
            }
        }
        let headers = if rewritten.is_empty() { self.header_bytes } else { &rewritten };
        put_raw(records, self.timestamp_delta, self.offset_delta, key, value, headers);
    }

    /// The complete record. It shares the section's memory.
    ///
    /// # Errors
    /// If its headers are malformed.
    pub fn to_record(&self) -> Result<Record, MalformedRecord> {
        let key = self.key.map(|key| self.section.records.slice_ref(key));
        let value = self.value.map(|value| self.section.records.slice_ref(value));
        let mut headers = Vec::new();
        for (name, value) in self.headers()? {
            let value = value.map(|value| self.section.records.slice_ref(value));
            headers.push(Header { name: name.to_owned(), value });
        }
        Ok(Record { key, value, headers })
    }

    fn read_headers(&self) -> Option<Vec<CallHeader<'a>>> {
        let bytes = self.header_bytes;
        let mut at = 0;
        let count = take_number(bytes, &mut at)?;
        let mut headers = Vec::new();
        for _ in 0..count {
            let name = std::str::from_utf8(part(bytes, &mut at)??).ok()?;
            headers.push((name, part(bytes, &mut at)?));
        }
        (count >= 0 && at == bytes.len()).then_some(headers)
    }
}

impl<'a> CallRecords<'a> {
    #[inline]
    pub(super) fn new(sections: &'a [CallSection]) -> Self {
        Self { sections: sections.iter(), section: None, left: 0, at: 0, index: 0 }
    }

    /// The start of the next record: its position in the section, and the number of records before it there.
    pub(super) fn position(&self) -> (usize, u32) {
        (self.at, self.section.map_or(0, |section| section.record_count - self.left))
    }

    #[inline(always)]
    fn record(&mut self, section: &'a CallSection) -> Option<CallRecord<'a>> {
        let bytes = &section.records[..];
        let mut at = self.at;
        let length = usize::try_from(take_number(bytes, &mut at)?).ok()?;
        let end = at.checked_add(length)?;
        let body = bytes.get(..end)?;
        // The attributes are not used.
        at += 1;
        let timestamp_delta = take_number(body, &mut at)?;
        let offset_delta = take_number(body, &mut at)?;
        let key = part(body, &mut at)?;
        let value = part(body, &mut at)?;
        self.at = end;
        Some(CallRecord {
            topic: &section.topic,
            partition: section.partition,
            offset: Offset(section.base_offset.0.checked_add_signed(offset_delta)?),
            timestamp: match section.timestamp_type {
                TimestampType::CreateTime => Timestamp(section.base_timestamp.0.wrapping_add(timestamp_delta)),
                TimestampType::LogAppendTime => section.base_timestamp,
            },
            key,
            value,
            header_bytes: &body[at..],
            timestamp_delta,
            offset_delta,
            section,
            index: self.index,
        })
    }

    #[inline]
    fn end(&mut self, detail: &'static str) -> Option<Result<CallRecord<'a>, MalformedRecord>> {
        self.sections = [].iter();
        self.section = None;
        Some(Err(MalformedRecord { place: self.index, detail }))
    }
}

impl<'a> Iterator for CallRecords<'a> {
    type Item = Result<CallRecord<'a>, MalformedRecord>;

    /// Reads the next record. This is inlined, so that a caller pays only for the fields that it reads.
    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        let section = loop {
            match self.section {
                Some(section) if self.left > 0 => break section,
                Some(section) if self.at < section.records.len() => return self.end("there are bytes before it"),
                _ => {
                    let section = self.sections.next()?;
                    (self.section, self.left, self.at) = (Some(section), section.record_count, 0);
                }
            }
        };
        let Some(record) = self.record(section) else { return self.end("it is malformed") };
        self.left -= 1;
        self.index += 1;
        Some(Ok(record))
    }
}

/// Builds a section from single records.
#[derive(Debug, Default)]
pub struct SectionWriter {
    /// The offset and the timestamp of the first record.
    base: Option<(Offset, Timestamp)>,
    record_count: u32,
    records: Vec<u8>,
    /// A buffer for the headers of one record.
    headers: Vec<u8>,
}

impl SectionWriter {
    /// Adds a record, and returns its index. Offsets must not decrease.
    pub fn push(
        &mut self,
        offset: Offset,
        timestamp: Timestamp,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[Header],
    ) -> u32 {
        let (base_offset, base_timestamp) = *self.base.get_or_insert((offset, timestamp));
        self.headers.clear();
        varint::put_signed(&mut self.headers, as_i64(headers.len()));
        for header in headers {
            put_part(&mut self.headers, Some(header.name.as_bytes()));
            put_part(&mut self.headers, header.value.as_deref());
        }
        let timestamp_delta = timestamp.0.wrapping_sub(base_timestamp.0);
        let offset_delta = offset.0 - base_offset.0;
        put_raw(&mut self.records, timestamp_delta, offset_delta.cast_signed(), key, value, &self.headers);
        self.record_count += 1;
        self.record_count - 1
    }

    /// The section, as stored records of this partition.
    pub fn finish(self, topic: TopicName, partition: PartitionIndex) -> CallSection {
        let (base_offset, base_timestamp) = self.base.unwrap_or_default();
        CallSection {
            topic,
            partition,
            base_offset,
            is_stored: true,
            base_timestamp,
            timestamp_type: TimestampType::CreateTime,
            record_count: self.record_count,
            records: self.records.into(),
        }
    }
}

/// Encodes a record from its encoded headers.
pub(crate) fn put_raw(
    bytes: &mut Vec<u8>,
    timestamp_delta: i64,
    offset_delta: i64,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: &[u8],
) {
    let size = 1
        + varint::signed_size(timestamp_delta)
        + varint::signed_size(offset_delta)
        + part_size(key)
        + part_size(value)
        + headers.len();
    varint::put_signed(bytes, as_i64(size));
    bytes.push(0);
    varint::put_signed(bytes, timestamp_delta);
    varint::put_signed(bytes, offset_delta);
    put_part(bytes, key);
    put_part(bytes, value);
    bytes.extend_from_slice(headers);
}

/// The bytes at `at`, after their length; `Some(None)` is null. None if they are incomplete.
#[inline(always)]
fn part<'a>(bytes: &'a [u8], at: &mut usize) -> Option<Option<&'a [u8]>> {
    let length = take_number(bytes, at)?;
    if length == -1 {
        return Some(None);
    }
    let end = at.checked_add(usize::try_from(length).ok()?)?;
    let part = bytes.get(*at..end)?;
    *at = end;
    Some(Some(part))
}

fn put_part(bytes: &mut Vec<u8>, part: Option<&[u8]>) {
    varint::put_signed(bytes, part.map_or(-1, |part| as_i64(part.len())));
    bytes.extend_from_slice(part.unwrap_or_default());
}

fn part_size(part: Option<&[u8]>) -> usize {
    part.map_or(1, |part| varint::signed_size(as_i64(part.len())) + part.len())
}

#[inline(always)]
fn take_number(bytes: &[u8], at: &mut usize) -> Option<i64> {
    varint::read(bytes, at).ok().map(varint::signed)
}

fn as_i64(number: usize) -> i64 {
    i64::try_from(number).expect("sizes in memory are below 2^63")
}
