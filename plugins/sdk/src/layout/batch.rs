//! The batch layout, and the records in it.

use serde::Deserialize;

use super::reader::{Header, LayoutError, Reader, len_u32};
use super::{LAYOUT_VERSION, varint};
use crate::{Call, Fields, Pointer};

/// A batch. Its sections are parsed one after the other.
#[derive(Clone, Debug)]
pub(crate) struct Batch<'a> {
    pub(crate) call: Call,
    section_count: u32,
    sections: Reader<'a>,
}

/// A record from the broker.
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    /// The record's topic.
    pub topic: &'a str,
    /// The record's partition.
    pub partition: u32,
    /// The record's offset. A validator gets records before they have an offset; then it counts from 0.
    pub offset: u64,
    /// The record's timestamp, in milliseconds since 1970 (UTC).
    pub timestamp_ms: i64,
    /// The record's key, if it has one.
    pub key: Option<&'a [u8]>,
    /// The record's value. A record without a value is a tombstone.
    pub value: Option<&'a [u8]>,
    /// The clock and the random seed of this call.
    pub call: Call,
    /// The record's index in the call.
    pub(crate) index: u32,
    /// The header count and the headers, not parsed yet.
    header_bytes: &'a [u8],
}

/// The headers of a record in order: each a name, and bytes or null.
#[derive(Clone, Debug)]
pub struct Headers<'a> {
    bytes: &'a [u8],
    at: usize,
    left: i64,
}

impl<'a> Record<'a> {
    /// Parses its value as JSON. Fields of the type `&str` borrow from the record.
    ///
    /// # Errors
    /// When the record has no value, or the value is not JSON or not of this type.
    pub fn json<T: Deserialize<'a>>(&self) -> Result<T, serde_json::Error> {
        let value = self.value.unwrap_or_default();
        // In bytes, the parser checks the encoding of each name, which takes much longer than one check of all the
        // text.
        match as_ascii(value) {
            Some(text) => serde_json::from_str(text),
            None => serde_json::from_slice(value),
        }
    }

    /// Returns the field at `pointer` in its value, which must be JSON, or none.
    ///
    /// # Errors
    /// When the record has no value, the value is not JSON, or the field is not of this type.
    pub fn json_at<T: Deserialize<'a>>(&self, pointer: &Pointer) -> Result<Option<T>, serde_json::Error> {
        pointer.find(self.value.unwrap_or_default())
    }

    /// Returns the headers. They are empty if [`Module::FIELDS`](crate::Module::FIELDS) does not name them.
    pub fn headers(&self) -> Headers<'a> {
        let mut at = 0;
        let left = varint::take(self.header_bytes, &mut at).unwrap_or(0);
        Headers { bytes: self.header_bytes, at, left }
    }

    /// The value of its first header with this name.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&'a [u8]> {
        self.headers().find(|(own, _)| *own == name).and_then(|(_, value)| value)
    }

    /// Returns a random number for this record. It does not depend on the batch, differs in each use of the module, and
    /// is no secret.
    #[must_use]
    pub fn random(&self) -> u64 {
        crate::random::seed(self.index)
    }
}

impl<'a> Iterator for Headers<'a> {
    type Item = (&'a str, Option<&'a [u8]>);

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1).filter(|left| *left >= 0)?;
        let name = varint::take_part(self.bytes, &mut self.at)??;
        Some((std::str::from_utf8(name).ok()?, varint::take_part(self.bytes, &mut self.at)?))
    }
}

impl<'a> Batch<'a> {
    pub(crate) fn parse(bytes: &'a [u8]) -> Result<Self, LayoutError> {
        let mut reader = Reader::open(bytes)?;
        let [parts, ..] = reader.array::<3>()?;
        if parts > 7 {
            return Err(LayoutError { at: 1, detail: "an unknown part" });
        }
        let section_count = reader.u32()?;
        let call = Call { time_ms: reader.i64()?, seed: reader.u64()? };
        Ok(Self { call, section_count, sections: reader })
    }

    /// Calls a function for every record, in order.
    pub(crate) fn each(&self, mut run: impl FnMut(&Record<'a>)) -> Result<(), LayoutError> {
        let mut sections = self.sections.clone();
        let mut index = 0;
        for _ in 0..self.section_count {
            Section::read(&mut sections, self.call)?.each(&mut index, &mut run)?;
        }
        sections.close()
    }

    /// Returns all records, for access by index.
    pub(crate) fn records(&self) -> Result<Vec<Record<'a>>, LayoutError> {
        let mut records = Vec::new();
        self.each(|record| records.push(*record))?;
        Ok(records)
    }
}

/// Consecutive records of one partition.
struct Section<'a> {
    base: Record<'a>,
    append_time: bool,
    record_count: u32,
    records: &'a [u8],
    error: LayoutError,
}

impl<'a> Section<'a> {
    fn read(reader: &mut Reader<'a>, call: Call) -> Result<Self, LayoutError> {
        let offset = reader.u64()?;
        let timestamp_ms = reader.i64()?;
        let partition = reader.u32()?;
        let record_count = reader.u32()?;
        let records_length = reader.u32()? as usize;
        let [timestamp_type, _] = reader.array()?;
        if timestamp_type > 1 {
            return Err(reader.error("an unknown timestamp type"));
        }
        let topic_length = u16::from_le_bytes(reader.array()?);
        reader.array::<8>()?;
        let topic = reader.text(topic_length.into())?;
        let error = reader.error("the records after this are malformed");
        let records = reader.take(records_length)?;
        let base = Record {
            topic,
            partition,
            offset,
            timestamp_ms,
            key: None,
            value: None,
            call,
            index: 0,
            header_bytes: &[],
        };
        Ok(Self { base, append_time: timestamp_type == 1, record_count, records, error })
    }

    fn each(&self, index: &mut u32, run: &mut impl FnMut(&Record<'a>)) -> Result<(), LayoutError> {
        let mut at = 0;
        for _ in 0..self.record_count {
            let record = self.record(&mut at).ok_or_else(|| self.error.clone())?;
            run(&Record { index: *index, ..record });
            *index += 1;
        }
        if at == self.records.len() { Ok(()) } else { Err(self.error.clone()) }
    }

    #[inline]
    fn record(&self, at: &mut usize) -> Option<Record<'a>> {
        let length = usize::try_from(varint::take(self.records, at)?).ok()?;
        let end = at.checked_add(length).filter(|end| *end <= self.records.len())?;
        let body = &self.records[..end];
        let mut field = *at + 1;
        *at = end;
        let timestamp_delta = varint::take(body, &mut field)?;
        let offset_delta = varint::take(body, &mut field)?;
        let key = varint::take_part(body, &mut field)?;
        let value = varint::take_part(body, &mut field)?;
        let timestamp_delta = if self.append_time { 0 } else { timestamp_delta };
        Some(Record {
            offset: self.base.offset.checked_add_signed(offset_delta)?,
            timestamp_ms: self.base.timestamp_ms.wrapping_add(timestamp_delta),
            key,
            value,
            header_bytes: body.get(field..)?,
            ..self.base
        })
    }
}

/// The bytes as text, if they are ASCII. It tests 32 bytes at once, because the broker checks a deadline in each turn
/// of a loop.
#[expect(unsafe_code, reason = "the check of the standard library takes three times as long in a module")]
fn as_ascii(bytes: &[u8]) -> Option<&str> {
    let is_ascii = match bytes.last_chunk() {
        Some(last) => bytes.as_chunks().0.iter().all(is_ascii_block) && is_ascii_block(last),
        None => bytes.is_ascii(),
    };
    // SAFETY: the blocks and the last 32 bytes together have all bytes, and ASCII is UTF-8.
    is_ascii.then(|| unsafe { std::str::from_utf8_unchecked(bytes) })
}

fn is_ascii_block(block: &[u8; 32]) -> bool {
    let bits = block.as_chunks().0.iter().fold(0, |bits, word| bits | u64::from_le_bytes(*word));
    bits & u64::from_le_bytes([0x80; 8]) == 0
}

/// The topic, partition and base values of a section, for tests that write batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SectionHead<'a> {
    pub(crate) topic: &'a str,
    pub(crate) partition: u32,
    pub(crate) base_offset: u64,
    pub(crate) base_timestamp_ms: i64,
    pub(crate) append_time: bool,
}

/// A record for a section: offset, timestamp delta, key, value, headers.
pub(crate) type RecordParts<'a> = (u64, i64, Option<&'a [u8]>, Option<&'a [u8]>, Vec<Header<'a>>);

impl Batch<'_> {
    /// Writes the head of a batch. Its sections follow.
    pub(crate) fn head(call: Call, fields: Fields, section_count: usize) -> Vec<u8> {
        let parts = fields & (Fields::KEY | Fields::VALUE | Fields::HEADERS);
        let mut bytes = vec![LAYOUT_VERSION, parts.bits(), 0, 0];
        bytes.extend_from_slice(&len_u32(section_count).to_le_bytes());
        bytes.extend_from_slice(&call.time_ms.to_le_bytes());
        bytes.extend_from_slice(&call.seed.to_le_bytes());
        bytes
    }
}

/// Writes a section.
pub(crate) fn put_section(bytes: &mut Vec<u8>, head: &SectionHead<'_>, records: &[RecordParts<'_>]) {
    let mut section = Vec::new();
    for (offset, timestamp_delta, key, value, headers) in records {
        let mut body = vec![0];
        varint::put(&mut body, *timestamp_delta);
        varint::put(&mut body, offset.wrapping_sub(head.base_offset).cast_signed());
        varint::put_part(&mut body, *key);
        varint::put_part(&mut body, *value);
        varint::put(&mut body, len_u32(headers.len()).into());
        for (name, value) in headers {
            varint::put_part(&mut body, Some(name.as_bytes()));
            varint::put_part(&mut body, *value);
        }
        varint::put_part(&mut section, Some(&body));
    }
    bytes.extend_from_slice(&head.base_offset.to_le_bytes());
    bytes.extend_from_slice(&head.base_timestamp_ms.to_le_bytes());
    bytes.extend_from_slice(&head.partition.to_le_bytes());
    bytes.extend_from_slice(&len_u32(records.len()).to_le_bytes());
    bytes.extend_from_slice(&len_u32(section.len()).to_le_bytes());
    bytes.extend_from_slice(&[head.append_time.into(), 0]);
    let topic_length = u16::try_from(head.topic.len()).expect("a topic name has at most 249 bytes");
    bytes.extend_from_slice(&topic_length.to_le_bytes());
    bytes.extend_from_slice(&[0; 8]);
    bytes.extend_from_slice(head.topic.as_bytes());
    bytes.extend_from_slice(&section);
}

#[cfg(test)]
mod tests {
    use super::as_ascii;

    #[test]
    fn a_high_byte_at_any_place_is_no_ascii() {
        for length in 0..100 {
            assert_eq!(as_ascii(&vec![b'a'; length]), Some(&*"a".repeat(length)));
            for place in 0..length {
                let mut bytes = vec![b'a'; length];
                bytes[place] = 0x80;
                assert_eq!(as_ascii(&bytes), None, "{place} of {length}");
            }
        }
    }
}
