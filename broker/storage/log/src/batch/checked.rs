//! Whole batches whose header and CRC were checked: [`Batch`], and [`BatchBuf`], which still waits for its offset.

use bytes::{BufMut, Bytes, BytesMut};
use levada_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp, limits};

use super::header::{
    APPEND_TIME_BIT, ATTRIBUTES_AT, BASE_OFFSET_AT, BASE_SEQUENCE_AT, CRC_AT, LEADER_EPOCH_AT, MAGIC, MAX_TIMESTAMP_AT,
    NONE, PRODUCER_EPOCH_AT, PRODUCER_ID_AT,
};
use super::{BatchError, BatchHeader, HEADER_BYTES, Window};

/// A built batch keeps unused capacity up to this fraction (1/N) of its size, or a fixed number of bytes.
const SPARE_PART: usize = 16;
const SPARE_BYTES: usize = 32;

/// A whole batch whose header and CRC were checked. Cheap to clone: the bytes are shared.
#[derive(Clone, Debug)]
pub struct Batch {
    header: BatchHeader,
    bytes: Bytes,
    /// The window that the batch's bytes are a part of, if it was read from a file.
    pub(super) window: Option<Window>,
}

impl Eq for Batch {}

impl PartialEq for Batch {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}

impl Batch {
    /// Takes the batch at the front of `bytes`, leaving the rest there. Nothing is allocated by a declared size.
    ///
    /// # Errors
    /// When the front is not a whole batch with a matching CRC; `bytes` is then as it was.
    pub fn parse(bytes: &mut Bytes) -> Result<Self, BatchError> {
        let header = parse_checked(bytes)?;
        Ok(Self { header, bytes: bytes.split_to(header.size_bytes), window: None })
    }

    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }
}

/// A checked batch that has no offset yet. It is stamped in place and becomes a [`Batch`].
#[derive(Debug)]
pub struct BatchBuf {
    header: BatchHeader,
    bytes: BytesMut,
}

impl BatchBuf {
    /// Takes the batch at the front of `bytes`, as [`Batch::parse`] does, without copying it.
    ///
    /// # Errors
    /// As [`Batch::parse`].
    pub fn parse(bytes: &mut BytesMut) -> Result<Self, BatchError> {
        let header = parse_checked(bytes)?;
        // The usual body is one batch: taking it whole keeps the buffer's one owner.
        let whole = header.size_bytes == bytes.len();
        let bytes = if whole { std::mem::take(bytes) } else { bytes.split_to(header.size_bytes) };
        Ok(Self { header, bytes })
    }

    /// The header as it is now.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Sets the time of every record to `now` (`LogAppendTime`): sets the attribute bit and the max timestamp, and
    /// computes the CRC again.
    pub fn set_append_time(&mut self, now: Timestamp) {
        self.header.attributes |= APPEND_TIME_BIT;
        put(&mut self.bytes, ATTRIBUTES_AT, self.header.attributes.to_be_bytes());
        self.set_max_timestamp(now);
    }

    /// Sets the largest timestamp, and computes the CRC again.
    pub fn set_max_timestamp(&mut self, largest: Timestamp) {
        self.header.max_timestamp = largest;
        put(&mut self.bytes, MAX_TIMESTAMP_AT, largest.0.to_be_bytes());
        self.header.crc = crc_of(&self.bytes);
        put(&mut self.bytes, CRC_AT, self.header.crc.to_be_bytes());
    }

    /// Replaces the id and epoch of a batch that has a producer, and computes the CRC again if they differ.
    pub fn set_producer(&mut self, id: ProducerId, epoch: ProducerEpoch) {
        if (self.header.producer_id, self.header.producer_epoch) == (Some(id), epoch) {
            return;
        }
        (self.header.producer_id, self.header.producer_epoch) = (Some(id), epoch);
        put(&mut self.bytes, PRODUCER_ID_AT, id.0.to_be_bytes());
        put(&mut self.bytes, PRODUCER_EPOCH_AT, epoch.0.to_be_bytes());
        self.header.crc = crc_of(&self.bytes);
        put(&mut self.bytes, CRC_AT, self.header.crc.to_be_bytes());
    }

    /// Returns this batch without a producer. The batch must not be transactional.
    #[must_use]
    pub fn without_producer(self) -> Self {
        let producer_epoch = ProducerEpoch(NONE.into());
        let base_sequence = Sequence(NONE.into());
        Self::seal(BatchHeader { producer_id: None, producer_epoch, base_sequence, ..self.header }, self.bytes)
    }

    /// Sets the sequence of the first record of a batch that has a producer, and computes the CRC again.
    pub(crate) fn set_base_sequence(&mut self, base_sequence: Sequence) {
        assert!(self.header.producer_id.is_some() && base_sequence.0 >= 0, "a sequence is a producer's");
        // That of an epoch's first batch is there already.
        if self.header.base_sequence == base_sequence {
            return;
        }
        self.header.base_sequence = base_sequence;
        put(&mut self.bytes, BASE_SEQUENCE_AT, base_sequence.0.to_be_bytes());
        self.header.crc = crc_of(&self.bytes);
        put(&mut self.bytes, CRC_AT, self.header.crc.to_be_bytes());
    }

    /// Stamps base offset and leader epoch, both outside the CRC.
    pub fn stamp(self, base_offset: Offset, leader_epoch: LeaderEpoch) -> Batch {
        let Self { mut header, mut bytes } = self;
        header.base_offset = base_offset;
        header.leader_epoch = leader_epoch;
        put(&mut bytes, BASE_OFFSET_AT, base_offset.0.to_be_bytes());
        put(&mut bytes, LEADER_EPOCH_AT, leader_epoch.0.to_be_bytes());
        Batch { header, bytes: bytes.freeze(), window: None }
    }

    /// Writes the header in front of the records that `bytes` holds after room for it. Length and CRC are computed.
    pub(super) fn seal(mut header: BatchHeader, mut bytes: BytesMut) -> Self {
        assert!((HEADER_BYTES..=limits::BATCH_BYTES_MAX).contains(&bytes.len()), "a batch of {} bytes", bytes.len());
        header.size_bytes = bytes.len();
        let length = i32::try_from(bytes.len() - LEADER_EPOCH_AT).expect("BATCH_BYTES_MAX is below 2^31");
        let mut room = &mut bytes[..HEADER_BYTES];
        room.put_u64(header.base_offset.0);
        room.put_i32(length);
        room.put_i32(header.leader_epoch.0);
        room.put_i8(MAGIC);
        room.put_u32(0);
        room.put_i16(header.attributes);
        room.put_u32(header.last_offset_delta);
        room.put_i64(header.base_timestamp.0);
        room.put_i64(header.max_timestamp.0);
        room.put_i64(header.producer_id.map_or(NONE.into(), |id| id.0));
        room.put_i16(header.producer_epoch.0);
        room.put_i32(header.base_sequence.0);
        room.put_u32(header.record_count);
        header.crc = crc_of(&bytes);
        put(&mut bytes, CRC_AT, header.crc.to_be_bytes());
        header.check().expect("the builder keeps the rules");
        // The tail cache counts only the length, and compression can leave most of a buffer unused.
        if bytes.capacity() - bytes.len() > (bytes.len() / SPARE_PART).max(SPARE_BYTES) {
            bytes = Bytes::from(Vec::from(bytes).into_boxed_slice()).into();
        }
        Self { header, bytes }
    }

    /// All bytes as they are now.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }
}

/// The header of the whole batch at the front of `bytes`, whose CRC is right.
fn parse_checked(bytes: &[u8]) -> Result<BatchHeader, BatchError> {
    let header = BatchHeader::parse(bytes)?;
    let Some(batch) = bytes.get(..header.size_bytes) else {
        return Err(BatchError::CutOff { have: bytes.len(), need: header.size_bytes });
    };
    let found = crc_of(batch);
    if found != header.crc {
        return Err(BatchError::Crc { declared: header.crc, found });
    }
    Ok(header)
}

/// CRC-32C (Castagnoli) of everything from the attributes on.
fn crc_of(batch: &[u8]) -> u32 {
    crate::crc32c(&batch[ATTRIBUTES_AT..])
}

fn put<const N: usize>(bytes: &mut [u8], at: usize, field: [u8; N]) {
    bytes[at..at + N].copy_from_slice(&field);
}
