//! The 61-byte header of a batch: its fields, its attribute bits and its rules. Not here: the CRC, and writing a header
//! (`checked`).

use bytes::Buf;
use levada_model::{
    Compression, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp, TimestampType, limits,
};
use thiserror::Error;

/// Bytes before the records.
pub const HEADER_BYTES: usize = 61;

// Positions of the fields that are read or written one by one.
pub(super) const BASE_OFFSET_AT: usize = 0;
pub(super) const LEADER_EPOCH_AT: usize = 12;
const MAGIC_AT: usize = 16;
pub(super) const CRC_AT: usize = 17;
pub(super) const ATTRIBUTES_AT: usize = 21;
pub(super) const MAX_TIMESTAMP_AT: usize = 35;
pub(super) const PRODUCER_ID_AT: usize = 43;
pub(super) const PRODUCER_EPOCH_AT: usize = 51;
pub(super) const BASE_SEQUENCE_AT: usize = 53;

pub(super) const MAGIC: i8 = 2;
pub(super) const COMPRESSION_BITS: i16 = 0x07;
pub(super) const APPEND_TIME_BIT: i16 = 0x08;
pub(super) const TRANSACTIONAL_BIT: i16 = 0x10;
const CONTROL_BIT: i16 = 0x20;
pub(super) const DELETE_HORIZON_BIT: i16 = 0x40;
/// A bit that only Levada has. Kafka uses no bit from here on, and clients never get such a batch.
pub(super) const LOST_BIT: i16 = 0x80;
const KNOWN_BITS: i16 =
    COMPRESSION_BITS | APPEND_TIME_BIT | TRANSACTIONAL_BIT | CONTROL_BIT | DELETE_HORIZON_BIT | LOST_BIT;
/// What the format writes for "no producer id", "no epoch" and "no sequence".
pub(super) const NONE: i8 = -1;

/// A batch's head, decoded. Says nothing about the records or the CRC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record.
    pub base_offset: Offset,
    /// Bytes of the whole batch, head included.
    pub size_bytes: usize,
    /// The epoch of the leader that appended the batch.
    pub leader_epoch: LeaderEpoch,
    /// CRC-32C of everything from the attributes on, as stored.
    pub crc: u32,
    /// Compression (bits 0-2), timestamp type (3), transactional (4), control (5), delete horizon (6), lost (7).
    pub attributes: i16,
    /// Last offset less base offset.
    pub last_offset_delta: u32,
    /// What the records' timestamp deltas count from; with the attribute bit for it, the delete horizon.
    pub base_timestamp: Timestamp,
    /// Largest timestamp of the records, also of those that compaction took.
    pub max_timestamp: Timestamp,
    /// The producer, if idempotent.
    pub producer_id: Option<ProducerId>,
    /// The producer's epoch; meaningless without a producer id.
    pub producer_epoch: ProducerEpoch,
    /// Sequence of the first record; meaningless without a producer id.
    pub base_sequence: Sequence,
    /// Records in the batch; compaction leaves fewer than offsets, or none.
    pub record_count: u32,
}

/// What is wrong with bytes that should be a batch.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BatchError {
    /// Fewer bytes than the header, or than it declares.
    #[error("cut off: {have} of {need} bytes")]
    CutOff { have: usize, need: usize },
    /// The batch does not have format v2.
    #[error("magic is {0}, not 2")]
    Magic(i8),
    /// The declared length is impossible.
    #[error("batch length {0} is impossible")]
    Length(i32),
    /// A field of the header contradicts another or is out of range.
    #[error("{field} is {value}")]
    Field { field: &'static str, value: i64 },
    /// The CRC does not match.
    #[error("CRC-32C is {found:08x}, the header declares {declared:08x}")]
    Crc {
        /// The CRC in the header.
        declared: u32,
        /// The CRC of the bytes.
        found: u32,
    },
}

impl BatchHeader {
    /// Decodes and checks the header at the start of `bytes` (structure only; the CRC is
    /// [`Batch::parse`](super::Batch::parse)'s).
    ///
    /// # Errors
    /// When there are fewer than [`HEADER_BYTES`], or a field is impossible. Zeros are never a batch (magic).
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        let cut_off = BatchError::CutOff { have: bytes.len(), need: HEADER_BYTES };
        match bytes.get(MAGIC_AT).map(|byte| byte.cast_signed()) {
            None => return Err(cut_off),
            Some(MAGIC) => (),
            Some(other) => return Err(BatchError::Magic(other)),
        }
        if bytes.len() < HEADER_BYTES {
            return Err(cut_off);
        }
        let mut fields = &bytes[..HEADER_BYTES];
        let base_offset = not_negative("base offset", fields.get_i64())?;
        let length = fields.get_i32();
        let size_bytes = size_of_batch(length)?;
        let leader_epoch = LeaderEpoch(fields.get_i32());
        fields.advance(1);
        let crc = fields.get_u32();
        let attributes = fields.get_i16();
        let last_offset_delta = not_negative("last offset delta", fields.get_i32())?;
        let base_timestamp = Timestamp(fields.get_i64());
        let max_timestamp = Timestamp(fields.get_i64());
        let producer_id = at_least_none("producer id", fields.get_i64())?;
        let producer_epoch = fields.get_i16();
        let base_sequence = fields.get_i32();
        let record_count = not_negative("record count", fields.get_i32())?;
        let header = Self {
            base_offset: Offset(base_offset.cast_unsigned()),
            size_bytes,
            leader_epoch,
            crc,
            attributes,
            last_offset_delta: last_offset_delta.cast_unsigned(),
            base_timestamp,
            max_timestamp,
            producer_id: (producer_id != i64::from(NONE)).then_some(ProducerId(producer_id)),
            producer_epoch: ProducerEpoch(producer_epoch),
            base_sequence: Sequence(base_sequence),
            record_count: record_count.cast_unsigned(),
        };
        header.check()?;
        Ok(header)
    }

    /// The compression of the records.
    pub fn compression(&self) -> Compression {
        compression_of(self.attributes).expect("checked when the header was parsed")
    }

    /// Whether the records carry the producer's time or the broker's.
    pub fn timestamp_type(&self) -> TimestampType {
        if self.attributes & APPEND_TIME_BIT == 0 { TimestampType::CreateTime } else { TimestampType::LogAppendTime }
    }

    /// Whether the batch belongs to a transaction.
    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL_BIT != 0
    }

    /// Whether the batch holds a marker instead of records.
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL_BIT != 0
    }

    /// When the tombstones in it may go: compaction sets it when it first finds them (KIP-534).
    pub fn delete_horizon(&self) -> Option<Timestamp> {
        (self.attributes & DELETE_HORIZON_BIT != 0).then_some(self.base_timestamp)
    }

    /// Whether its offsets were lost to damage, and an operator accepted that. It has no records.
    pub fn is_lost(&self) -> bool {
        self.attributes & LOST_BIT != 0
    }

    /// Whether the batch has records of a client. A marker is not a record.
    pub fn has_records(&self) -> bool {
        self.record_count > 0 && !self.is_control()
    }

    /// Whether compaction has removed records or markers at some of its offsets.
    pub fn has_holes(&self) -> bool {
        self.record_count <= self.last_offset_delta && !self.is_lost()
    }

    /// Whether every reader gets it as it is: it has a record for each offset, and belongs to no transaction.
    pub(crate) fn is_plain(&self) -> bool {
        self.record_count == self.last_offset_delta + 1 && !self.is_transactional() && !self.is_control()
    }

    /// The last offset of the batch; its record may be gone.
    pub fn last_offset(&self) -> Offset {
        self.base_offset.advance(u64::from(self.last_offset_delta))
    }

    /// The offset after the batch.
    pub fn next_offset(&self) -> Offset {
        self.last_offset().advance(1)
    }

    /// Whether the fields agree with each other.
    pub(super) fn check(&self) -> Result<(), BatchError> {
        if self.attributes & !KNOWN_BITS != 0 {
            return reject_field("attributes", self.attributes.into());
        }
        if compression_of(self.attributes).is_none() {
            return reject_field("compression", (self.attributes & COMPRESSION_BITS).into());
        }
        if self.is_lost() && (self.attributes != LOST_BIT || self.record_count > 0) {
            return reject_field("attributes", self.attributes.into());
        }
        // Compaction leaves fewer records than offsets, never more.
        if u64::from(self.record_count) > u64::from(self.last_offset_delta) + 1 {
            return reject_field("record count", self.record_count.into());
        }
        if self.producer_id.is_some() {
            // Markers have a producer and an epoch, and no sequence number.
            let least_sequence = if self.is_control() { i32::from(NONE) } else { 0 };
            if self.producer_epoch.0 < 0 {
                return reject_field("producer epoch", self.producer_epoch.0.into());
            }
            if self.base_sequence.0 < least_sequence {
                return reject_field("base sequence", self.base_sequence.0.into());
            }
        } else if self.is_transactional() {
            return reject_field("producer id of a transactional batch", NONE.into());
        }
        Ok(())
    }
}

/// The attribute bits of a batch to be built.
pub(super) fn attributes(compression: Compression, transactional: bool, control: bool) -> i16 {
    let compression = match compression {
        Compression::None => 0,
        Compression::Gzip => 1,
        Compression::Snappy => 2,
        Compression::Lz4 => 3,
        Compression::Zstd => 4,
    };
    let transactional = if transactional { TRANSACTIONAL_BIT } else { 0 };
    let control = if control { CONTROL_BIT } else { 0 };
    compression | transactional | control
}

fn reject_field(field: &'static str, value: i64) -> Result<(), BatchError> {
    Err(BatchError::Field { field, value })
}

fn compression_of(attributes: i16) -> Option<Compression> {
    Some(match attributes & COMPRESSION_BITS {
        0 => Compression::None,
        1 => Compression::Gzip,
        2 => Compression::Snappy,
        3 => Compression::Lz4,
        4 => Compression::Zstd,
        _ => return None,
    })
}

fn size_of_batch(length: i32) -> Result<usize, BatchError> {
    let size = usize::try_from(length).ok().map(|length| length + LEADER_EPOCH_AT);
    size.filter(|size| (HEADER_BYTES..=limits::BATCH_BYTES_MAX).contains(size)).ok_or(BatchError::Length(length))
}

fn not_negative<N: Copy + Default + PartialOrd + Into<i64>>(field: &'static str, value: N) -> Result<N, BatchError> {
    if value < N::default() { Err(BatchError::Field { field, value: value.into() }) } else { Ok(value) }
}

fn at_least_none(field: &'static str, value: i64) -> Result<i64, BatchError> {
    if value < NONE.into() { Err(BatchError::Field { field, value }) } else { Ok(value) }
}
