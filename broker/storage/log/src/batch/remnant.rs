//! What compaction leaves of a batch: fewer of its records, none of them, or nothing but its offsets.
//!
//! Every form covers as many offsets as before, so that an offset without a batch is still damage. Not here: which
//! records stay.

use std::borrow::Cow;
use std::ops::Range;

use bytes::{BufMut, BytesMut};
use levada_model::{LeaderEpoch, Offset, ProducerEpoch, Sequence, Timestamp, TimestampType, limits, varint};

use super::compression::Codec;
use super::header::{COMPRESSION_BITS, DELETE_HORIZON_BIT, LOST_BIT, TRANSACTIONAL_BIT};
use super::records::{Parts, Walk};
use super::{Batch, BatchBuf, BatchHeader, CompressionError, HEADER_BYTES, RecordsError};

/// The decompressed records of a stored batch. Uncompressed records are not copied.
pub(crate) struct UnpackedBatch<'a> {
    header: BatchHeader,
    bytes: Cow<'a, [u8]>,
}

/// One record as compaction reads it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredRecord<'a> {
    pub(crate) offset: Offset,
    pub(crate) timestamp: Timestamp,
    pub(crate) key: Option<&'a [u8]>,
    /// Whether the record has no value.
    pub(crate) is_tombstone: bool,
}

impl<'a> UnpackedBatch<'a> {
    /// Decompresses a batch, bounded by `limits::BATCH_BYTES_MAX`.
    pub(crate) fn of(batch: &'a Batch) -> Result<Self, RecordsError> {
        let packed = &batch.bytes()[HEADER_BYTES..];
        let bytes = match Codec::of(batch.header().compression()) {
            Some(codec) if !packed.is_empty() => Cow::Owned(codec.unpack(packed, limits::BATCH_BYTES_MAX)?),
            _ => Cow::Borrowed(packed),
        };
        Ok(Self { header: *batch.header(), bytes })
    }

    /// Shows all records in order.
    pub(crate) fn each(&self, mut each: impl FnMut(StoredRecord<'_>)) -> Result<(), RecordsError> {
        self.each_part(|parts, bytes| {
            each(StoredRecord {
                offset: self.header.base_offset.advance(parts.offset_delta.into()),
                timestamp: match self.header.timestamp_type() {
                    TimestampType::CreateTime => parts.timestamp,
                    TimestampType::LogAppendTime => self.header.max_timestamp,
                },
                key: parts.key.map(|range| &bytes[range]),
                is_tombstone: parts.value.is_none(),
            });
        })
    }

    /// Returns the batch with only the records whose entry in `kept` is true, compressed as before. With a delete
    /// horizon, times count from that, and stay the same.
    pub(crate) fn retain(&self, kept: &[bool], delete_horizon: Option<Timestamp>) -> Result<Batch, RecordsError> {
        let mut bytes = BytesMut::with_capacity(HEADER_BYTES + self.bytes.len());
        bytes.put_bytes(0, HEADER_BYTES);
        let mut entries = kept.iter();
        self.each_part(|parts, all| {
            if entries.next() == Some(&true) {
                match delete_horizon {
                    None => bytes.put_slice(&all[parts.whole]),
                    Some(horizon) => put_counted_from(&mut bytes, horizon, &parts, all),
                }
            }
        })?;
        let bytes = match Codec::of(self.header.compression()) {
            None => bytes,
            Some(codec) => codec.pack(&bytes, HEADER_BYTES)?,
        };
        if bytes.len() > limits::BATCH_BYTES_MAX {
            let too_large = CompressionError::TooLarge { codec: "batch", limit_bytes: limits::BATCH_BYTES_MAX };
            return Err(too_large.into());
        }
        let mut head = self.header;
        head.record_count =
            u32::try_from(kept.iter().filter(|kept| **kept).count()).expect("at most as many as before");
        if let Some(horizon) = delete_horizon {
            head.attributes |= DELETE_HORIZON_BIT;
            head.base_timestamp = horizon;
        }
        Ok(sealed(head, bytes))
    }

    fn each_part(&self, mut each: impl FnMut(Parts, &[u8])) -> Result<(), RecordsError> {
        let mut walk = Walk::new(self.header);
        while let Some(parts) = walk.next(&self.bytes, |_, _| ()) {
            each(parts?, &self.bytes);
        }
        Ok(())
    }
}

/// The batch without its records: what a repeat of it is recognised by.
pub(crate) fn emptied(of: &BatchHeader) -> Batch {
    let mut head = *of;
    head.attributes &= !(COMPRESSION_BITS | DELETE_HORIZON_BIT);
    head.record_count = 0;
    sealed(head, BytesMut::zeroed(HEADER_BYTES))
}

impl Batch {
    /// Returns a batch that covers only the offsets from `from` on, if this batch has no records and holds `from` after
    /// its first offset.
    pub fn cover_from(&self, from: Offset) -> Option<Self> {
        let header = self.header();
        let skipped = u32::try_from(from.0.checked_sub(header.base_offset.0)?).ok()?;
        let delta = header.last_offset_delta.checked_sub(skipped)?;
        (header.record_count == 0 && skipped > 0).then(|| cover(from, delta, header.leader_epoch, header.is_lost()))
    }

    /// Returns these records as if no producer and no transaction had written them. Of a marker, and of a batch that
    /// `is_aborted`, only a cover is left.
    #[must_use]
    pub fn without_producer(&self, is_aborted: bool) -> Self {
        let mut head = *self.header();
        if head.producer_id.is_none() {
            return self.clone();
        }
        if is_aborted || head.is_control() || head.record_count == 0 {
            return cover(head.base_offset, head.last_offset_delta, head.leader_epoch, false);
        }
        head.attributes &= !TRANSACTIONAL_BIT;
        (head.producer_id, head.producer_epoch, head.base_sequence) = (None, ProducerEpoch(-1), Sequence(-1));
        sealed(head, BytesMut::from(&self.bytes()[..]))
    }

    /// Batches that mark these offsets as lost.
    pub fn cover_lost(offsets: Range<Offset>, leader_epoch: LeaderEpoch) -> Vec<Self> {
        let deltas_max = i32::MAX.unsigned_abs();
        let bases = (offsets.start.0..offsets.end.0).step_by(deltas_max as usize + 1);
        bases
            .map(|base| {
                cover(Offset(base), (offsets.end.0 - base - 1).min(deltas_max.into()) as u32, leader_epoch, true)
            })
            .collect()
    }
}

/// A batch that covers offsets and has no records; `is_lost` if these were lost to damage.
pub(crate) fn cover(base_offset: Offset, last_offset_delta: u32, leader_epoch: LeaderEpoch, is_lost: bool) -> Batch {
    let head = BatchHeader {
        base_offset,
        size_bytes: HEADER_BYTES,
        leader_epoch,
        crc: 0,
        attributes: if is_lost { LOST_BIT } else { 0 },
        last_offset_delta,
        base_timestamp: Timestamp(-1),
        max_timestamp: Timestamp(-1),
        producer_id: None,
        producer_epoch: ProducerEpoch(-1),
        base_sequence: Sequence(-1),
        record_count: 0,
    };
    sealed(head, BytesMut::zeroed(HEADER_BYTES))
}

fn sealed(head: BatchHeader, bytes: BytesMut) -> Batch {
    BatchBuf::seal(head, bytes).stamp(head.base_offset, head.leader_epoch)
}

/// Writes a record whose time counts from `base`.
fn put_counted_from(bytes: &mut BytesMut, base: Timestamp, parts: &Parts, all: &[u8]) {
    let rest = &all[parts.behind_timestamp..parts.whole.end];
    // Wraps as the reader's sum does.
    let timestamp_delta = parts.timestamp.0.wrapping_sub(base.0);
    let size = 1 + varint::signed_size(timestamp_delta) + rest.len();
    varint::put_signed(bytes, i32::try_from(size).expect("a record is below BATCH_BYTES_MAX").into());
    // The attributes of a record: always 0.
    bytes.put_u8(0);
    varint::put_signed(bytes, timestamp_delta);
    bytes.put_slice(rest);
}
