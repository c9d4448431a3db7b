//! The records of a batch as they lie, unpacked, for callers that pass them on without parsing them.

use std::ops::Range;

use bytes::{Buf, Bytes};
use levada_model::{Offset, limits};

use super::compression::Codec;
use super::records::{Unpacking, Walk};
use super::{Batch, BatchBuf, BatchHeader, HEADER_BYTES, RecordsError};

/// Records that follow one another in a batch: varint lengths, key, value, headers (KIP-98), with the deltas that they
/// have in the batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordSection {
    pub records: Bytes,
    pub record_count: u32,
    /// The first record that did not fit.
    pub rest: Option<Offset>,
}

impl Batch {
    /// The records whose offsets are in a range. If the batch is not packed, they are the batch's own bytes. If it is
    /// packed, the first record is returned whatever its size, and others as long as all have at most
    /// `unpacked_bytes_max` together. Records are read only to find where the section begins and ends.
    ///
    /// # Errors
    /// When they cannot be unpacked, or one that is read is malformed.
    pub fn section(&self, offsets: Range<Offset>, unpacked_bytes_max: usize) -> Result<RecordSection, RecordsError> {
        let header = *self.header();
        let bytes = self.bytes().slice(HEADER_BYTES..);
        if let Some(codec) = Codec::of(header.compression())
            // Nothing was packed where nothing is left.
            && !bytes.is_empty()
        {
            return unpack_section(header, codec, bytes, offsets, unpacked_bytes_max);
        }
        if offsets.start <= header.base_offset && header.next_offset() <= offsets.end {
            return Ok(RecordSection { records: bytes, record_count: header.record_count, rest: None });
        }
        let mut walk = Walk::new(header);
        let mut wanted = 0..0;
        let mut skipped = 0;
        let mut record_count = 0;
        while let Some(parts) = walk.next(&bytes, |_, _| ()) {
            let parts = parts?;
            let offset = header.base_offset.advance(parts.offset_delta.into());
            if offset >= offsets.end {
                break;
            }
            if offset < offsets.start {
                skipped += 1;
                continue;
            }
            if header.next_offset() <= offsets.end {
                wanted = parts.whole.start..bytes.len();
                record_count = header.record_count - skipped;
                break;
            }
            if record_count == 0 {
                wanted.start = parts.whole.start;
            }
            wanted.end = parts.whole.end;
            record_count += 1;
        }
        Ok(RecordSection { records: bytes.slice(wanted), record_count, rest: None })
    }
}

fn unpack_section(
    header: BatchHeader,
    codec: Codec,
    packed: Bytes,
    offsets: Range<Offset>,
    unpacked_bytes_max: usize,
) -> Result<RecordSection, RecordsError> {
    let mut unpacking = Unpacking::new(codec, packed.len(), packed.reader(), limits::BATCH_BYTES_MAX)?;
    let mut walk = Walk::new(header);
    let mut section = RecordSection { records: Bytes::new(), record_count: 0, rest: None };
    let mut records = Vec::new();
    loop {
        let bytes = unpacking.load_next(&mut walk)?;
        let Some(parts) = walk.next(bytes, |_, _| ()) else { break };
        let parts = parts?;
        let offset = header.base_offset.advance(parts.offset_delta.into());
        if offset >= offsets.end {
            break;
        }
        if offset < offsets.start {
            continue;
        }
        if section.record_count > 0 && records.len() + parts.whole.len() > unpacked_bytes_max {
            section.rest = Some(offset);
            break;
        }
        records.extend_from_slice(&bytes[parts.whole]);
        section.record_count += 1;
    }
    section.records = records.into();
    Ok(section)
}

impl BatchBuf {
    /// A copy of all records, unpacked (bounded by `limits::BATCH_BYTES_MAX`).
    ///
    /// # Errors
    /// When they cannot be unpacked.
    pub fn section(&self) -> Result<RecordSection, RecordsError> {
        let packed = &self.bytes()[HEADER_BYTES..];
        let records = match Codec::of(self.header().compression()) {
            Some(codec) if !packed.is_empty() => codec.unpack(packed, limits::BATCH_BYTES_MAX)?.into(),
            _ => Bytes::copy_from_slice(packed),
        };
        Ok(RecordSection { records, record_count: self.header().record_count, rest: None })
    }
}

#[cfg(test)]
mod tests {
    use levada_model::{Compression, LeaderEpoch, Record, Timestamp};

    use super::*;
    use crate::{BatchBuilder, NewBatch};

    fn built(compression: Compression) -> BatchBuf {
        let mut builder = BatchBuilder::new(NewBatch { compression, ..NewBatch::default() }, 0);
        for i in 0..5_i64 {
            let value = Some(Bytes::from(format!("value {i}")));
            builder.push(Timestamp(i), &Record { value, ..Record::default() });
        }
        builder.finish().expect("it is packed")
    }

    #[test]
    fn sections_are_what_was_built_whole_or_in_part() {
        let plain = built(Compression::None).section().expect("whole");
        for compression in [Compression::None, Compression::Zstd] {
            let built = built(compression);
            assert_eq!(built.section().expect("whole"), plain, "{compression:?}");
            let batch = built.stamp(Offset(10), LeaderEpoch(0));
            let section = |from, to| batch.section(Offset(from)..Offset(to), usize::MAX).expect("sound");
            assert_eq!(section(0, 100), plain);
            let parts = [section(10, 12), section(12, 14), section(14, 15)];
            assert_eq!(parts.iter().map(|part| part.record_count).collect::<Vec<_>>(), [2, 2, 1]);
            assert_eq!(parts.iter().flat_map(|part| part.records.to_vec()).collect::<Vec<_>>(), plain.records);
            assert_eq!((section(0, 10).record_count, section(15, 20).record_count), (0, 0));
        }
    }

    #[test]
    fn a_packed_batch_gives_what_there_is_room_for_and_says_where_the_rest_begins() {
        let batch = built(Compression::Zstd).stamp(Offset(10), LeaderEpoch(0));
        let section = |from, room| {
            let section = batch.section(Offset(from)..Offset(14), room).expect("sound");
            (section.record_count, section.rest, section.records.len())
        };
        let (_, _, record_bytes) = section(10, 0);
        assert_eq!(section(10, 0), (1, Some(Offset(11)), record_bytes), "the first always comes");
        assert_eq!(section(11, 2 * record_bytes), (2, Some(Offset(13)), 2 * record_bytes));
        assert_eq!(section(11, 3 * record_bytes), (3, None, 3 * record_bytes));
    }

    #[test]
    fn bytes_that_are_not_packed_are_not_copied() {
        let batch = built(Compression::None).stamp(Offset(0), LeaderEpoch(0));
        let section = batch.section(Offset(1)..Offset(3), 0).expect("sound");
        assert!(batch.bytes().as_ptr_range().contains(&section.records.as_ptr()));
    }
}
