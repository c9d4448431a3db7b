//! Encodes what modules receive: batches for transforms and aggregators, keys for partitioners, groups for aggregators.

use levada_model::{Header, Timestamp, TimestampType, TopicName};

use super::{LAYOUT_VERSION, len_u32, put_bytes, put_nullable};
use crate::call::put_raw;
use crate::{CallBatch, Fields, Groups, MalformedRecord, Moment};

const SECTION_HEAD_BYTES: usize = 40;
/// The parts of a record that a section may omit.
const PARTS: [Fields; 3] = [Fields::KEY, Fields::VALUE, Fields::HEADERS];

impl CallBatch {
    /// Encodes the batch for a module that reads `fields`. Usually the record sections are copied unchanged. If the
    /// module does not read values, which are mostly the largest part, all records are encoded again with only the
    /// requested parts.
    ///
    /// # Errors
    /// If the records must be encoded again and one is malformed.
    ///
    /// # Panics
    /// If the sections are larger than 4 GiB.
    pub fn encode(&self, fields: Fields) -> Result<Vec<u8>, MalformedRecord> {
        let all = Fields::KEY | Fields::VALUE | Fields::HEADERS;
        let parts = if fields.contains(Fields::VALUE) { all } else { fields.intersection(all) };
        let rewritten = if parts == all { Vec::new() } else { self.rewrite(parts)? };
        let mut size = 24;
        for section in &self.sections {
            size += SECTION_HEAD_BYTES + section.topic.as_str().len() + section.records.len();
        }
        let mut bytes = Vec::with_capacity(size);
        bytes.extend_from_slice(&[LAYOUT_VERSION, parts.bits(), 0, 0]);
        bytes.extend_from_slice(&len_u32(self.sections.len()).to_le_bytes());
        bytes.extend_from_slice(&self.moment.time.0.to_le_bytes());
        bytes.extend_from_slice(&self.moment.seed.to_le_bytes());
        for (i, section) in self.sections.iter().enumerate() {
            let records = rewritten.get(i).map_or(&section.records[..], |records| &records[..]);
            let topic = section.topic.as_str();
            bytes.extend_from_slice(&section.base_offset.0.to_le_bytes());
            bytes.extend_from_slice(&section.base_timestamp.0.to_le_bytes());
            bytes.extend_from_slice(&section.partition.0.to_le_bytes());
            bytes.extend_from_slice(&section.record_count.to_le_bytes());
            bytes.extend_from_slice(&len_u32(records.len()).to_le_bytes());
            bytes.push(match section.timestamp_type {
                TimestampType::CreateTime => 0,
                TimestampType::LogAppendTime => 1,
            });
            bytes.push(0);
            bytes.extend_from_slice(&u16::try_from(topic.len()).expect("names have a short limit").to_le_bytes());
            bytes.extend_from_slice(&[0; 8]);
            bytes.extend_from_slice(topic.as_bytes());
            bytes.extend_from_slice(records);
        }
        Ok(bytes)
    }

    /// Encodes the record sections again, with only these parts.
    fn rewrite(&self, parts: Fields) -> Result<Vec<Vec<u8>>, MalformedRecord> {
        const NO_HEADERS: &[u8] = &[0];
        let [key, value, headers] = PARTS.map(|part| parts.contains(part));
        let mut sections: Vec<Vec<u8>> = Vec::with_capacity(self.sections.len());
        let mut records = self.records();
        for section in &self.sections {
            let mut bytes = Vec::new();
            for record in records.by_ref().take(section.record_count as usize) {
                let record = record?;
                put_raw(
                    &mut bytes,
                    record.timestamp_delta,
                    record.offset_delta,
                    if key { record.key } else { None },
                    if value { record.value } else { None },
                    if headers { record.header_bytes } else { NO_HEADERS },
                );
            }
            sections.push(bytes);
        }
        match records.next() {
            Some(Err(trailing)) => Err(trailing),
            _ => Ok(sections),
        }
    }
}

/// The records of a request that need a partition.
#[derive(Clone, Copy, Debug)]
pub struct Keys<'a> {
    pub topic: &'a TopicName,
    /// The time and the random seed of the call.
    pub moment: Moment,
    /// The records, in order.
    pub records: &'a [KeyRecord<'a>],
}

/// A record that needs a partition.
#[derive(Clone, Copy, Debug)]
pub struct KeyRecord<'a> {
    pub timestamp: Timestamp,
    pub key: Option<&'a [u8]>,
    /// The value; none is a tombstone.
    pub value: Option<&'a [u8]>,
    /// The headers, in order.
    pub headers: &'a [Header],
}

impl Keys<'_> {
    /// Encodes the records for a module that reads `fields`.
    ///
    /// # Panics
    /// If there are more than `u32::MAX` records, or if a part of one is larger than 2 GiB.
    pub fn encode(&self, fields: Fields) -> Vec<u8> {
        let parts = fields.intersection(Fields::KEY | Fields::VALUE | Fields::HEADERS | Fields::TIMESTAMP);
        let topic = self.topic.as_str();
        let mut bytes = vec![LAYOUT_VERSION, parts.bits()];
        bytes.extend_from_slice(&u16::try_from(topic.len()).expect("names have a short limit").to_le_bytes());
        bytes.extend_from_slice(&len_u32(self.records.len()).to_le_bytes());
        bytes.extend_from_slice(&self.moment.time.0.to_le_bytes());
        bytes.extend_from_slice(&self.moment.seed.to_le_bytes());
        bytes.extend_from_slice(topic.as_bytes());
        for record in self.records {
            if parts.contains(Fields::TIMESTAMP) {
                bytes.extend_from_slice(&record.timestamp.0.to_le_bytes());
            }
            if parts.contains(Fields::KEY) {
                put_nullable(&mut bytes, record.key);
            }
            if parts.contains(Fields::VALUE) {
                put_nullable(&mut bytes, record.value);
            }
            if parts.contains(Fields::HEADERS) {
                bytes.extend_from_slice(&len_u32(record.headers.len()).to_le_bytes());
                for header in record.headers {
                    put_bytes(&mut bytes, header.name.as_bytes());
                    put_nullable(&mut bytes, header.value.as_deref());
                }
            }
        }
        bytes
    }
}

impl Groups {
    /// Encodes the groups for a module.
    ///
    /// # Panics
    /// If there are more than `u32::MAX` groups, accumulators or records, or if an accumulator is larger than 4 GiB.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![LAYOUT_VERSION, 0, 0, 0];
        bytes.extend_from_slice(&len_u32(self.groups.len()).to_le_bytes());
        bytes.extend_from_slice(&self.moment.time.0.to_le_bytes());
        bytes.extend_from_slice(&self.moment.seed.to_le_bytes());
        for group in &self.groups {
            bytes.push(group.window.is_some().into());
            put_bytes(&mut bytes, group.key.as_bytes());
            if let Some(window) = group.window {
                bytes.extend_from_slice(&window.start.0.to_le_bytes());
                bytes.extend_from_slice(&window.end.0.to_le_bytes());
            }
            bytes.extend_from_slice(&len_u32(group.accumulators.len()).to_le_bytes());
            group.accumulators.iter().for_each(|accumulator| put_bytes(&mut bytes, accumulator));
            bytes.extend_from_slice(&len_u32(group.records.len()).to_le_bytes());
            group.records.iter().for_each(|index| bytes.extend_from_slice(&index.to_le_bytes()));
        }
        bytes
    }
}
