//! The partition that a log belongs to. The checkpoint and the indexes name it, and it is compared before an opening
//! changes anything. A directory or segment of another partition is rejected, since its batches are valid too.
//!
//! Format: `broker/docs/internals/formats/log-directory.md`. Not here: what is done with a partition that is rejected.

use std::fmt;
use std::io::{self, IoSlice};

use bytes::{Buf, BufMut, Bytes};
use levada_model::{Offset, PartitionIndex, TopicId};
use uuid::Uuid;

use super::checkpoint::{CHECKPOINT, Checkpoint};
use super::error::OpenError;
use super::listing::{Kind, Listing};
use super::segment::{Segment, read_header};
use super::state::State;
use crate::checksum::{CRC_BYTES, strip_crc};
use crate::storage::{open_if_exists, read_start};
use crate::{Batch, File, StorageError, crc32c};

const MAGIC: u32 = u32::from_be_bytes(*b"LVID");
const VERSION: u16 = 1;
/// Bytes of an [`Origin`]: magic, version, flags, identity, segment, the first batch's CRC, its own CRC.
const ORIGIN_BYTES: usize = 4 + 2 + 2 + LogIdentity::BYTES + 8 + 4 + CRC_BYTES;

/// The partition that a log belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogIdentity {
    pub topic: TopicId,
    pub partition: PartitionIndex,
}

/// The first bytes of an index file: which segment it describes, and how to recognise that segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Origin {
    pub(super) identity: LogIdentity,
    /// The CRC of the segment's first batch.
    pub(super) first_crc: u32,
}

impl fmt::Display for LogIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "partition {} of the topic with id {}", self.partition, self.topic)
    }
}

impl LogIdentity {
    /// The size of an identity in a file.
    pub(super) const BYTES: usize = 16 + 4;

    pub(super) fn put(identity: Option<Self>, bytes: &mut Vec<u8>) {
        match identity {
            Some(Self { topic, partition }) => {
                bytes.put_slice(topic.0.as_bytes());
                bytes.put_u32(partition.0);
            }
            None => bytes.put_bytes(0, Self::BYTES),
        }
    }

    /// Reads it from the front of `bytes`; none if an older release left zeros.
    pub(super) fn take(bytes: &mut &[u8]) -> Option<Self> {
        let topic = Uuid::from_u128(bytes.get_u128());
        let partition = PartitionIndex(bytes.get_u32());
        (!topic.is_nil()).then_some(Self { topic: TopicId(topic), partition })
    }
}

impl Origin {
    pub(super) fn encode(self, base_offset: Offset) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(ORIGIN_BYTES);
        bytes.put_u32(MAGIC);
        bytes.put_u16(VERSION);
        bytes.put_u16(0);
        LogIdentity::put(Some(self.identity), &mut bytes);
        bytes.put_u64(base_offset.0);
        bytes.put_u32(self.first_crc);
        bytes.put_u32(crc32c(&bytes));
        bytes
    }

    /// The origin at the front of `bytes`, of the segment that begins at `base_offset`, and the bytes after it; none if
    /// no valid one is there.
    pub(super) fn parse(bytes: &[u8], base_offset: Offset) -> Option<(Self, &[u8])> {
        let (chunk, rest) = bytes.split_at_checked(ORIGIN_BYTES)?;
        let mut body = strip_crc(chunk)?;
        let magic = body.get_u32();
        let version = body.get_u16();
        let _flags = body.get_u16();
        let identity = LogIdentity::take(&mut body)?;
        let segment = Offset(body.get_u64());
        let is_ours = (magic, version, segment) == (MAGIC, VERSION, base_offset);
        is_ours.then_some((Self { identity, first_crc: body.get_u32() }, rest))
    }
}

/// The CRC of a segment's first batch; none if that is damaged or missing.
pub(super) fn first_crc(file: &dyn File) -> io::Result<Option<u32>> {
    let Some(header) = read_header(file, 0)? else { return Ok(None) };
    // At most as much memory as the file has bytes, even if a damaged header declares more.
    let bytes = read_start(file, file.len()?.min(header.size_bytes as u64))?;
    Ok(Batch::parse(&mut Bytes::from(bytes)).ok().map(|batch| batch.header().crc))
}

/// Compares the partition that the directory's files name with the one that is to be opened. Returns the segments
/// without a name, which an older release wrote. Changes nothing.
pub(super) fn check(
    state: &State,
    listing: &Listing,
    checkpoint: Option<&Checkpoint>,
) -> Result<Vec<Offset>, OpenError> {
    let Some(identity) = state.identity else { return Ok(Vec::new()) };
    if let Some(found) = checkpoint.and_then(|checkpoint| checkpoint.identity).filter(|found| *found != identity) {
        let path = state.dir.join(CHECKPOINT);
        return Err(OpenError::Misplaced { path: path.display().to_string(), expected: identity, found: Some(found) });
    }
    let mut unknown = Vec::new();
    for base in &listing.segments {
        // For the active segment the checkpoint is newer than the index, which may not exist yet.
        let active =
            checkpoint.filter(|checkpoint| checkpoint.active_base == *base && listing.segments.last() == Some(base));
        let noted = active.and_then(|checkpoint| checkpoint.first_crc).map(|first_crc| Origin { identity, first_crc });
        let Some(origin) = noted.map_or_else(|| read_origin(state, *base), |noted| Ok(Some(noted)))? else {
            unknown.push(*base);
            continue;
        };
        let path = Kind::Log.path(&state.dir, *base);
        let file = state.storage.open_existing(&path).map_err(StorageError::at("read", &path))?;
        let first_batch = compare_first_crc(&*file, origin.first_crc).map_err(StorageError::at("read", &path))?;
        let found = match first_batch {
            FirstBatch::Other if origin.identity == identity => None,
            FirstBatch::Same if origin.identity != identity => Some(origin.identity),
            // An index of another partition that does not describe the segment beside it is ignored, and built again.
            _ => continue,
        };
        return Err(OpenError::Misplaced { path: path.display().to_string(), expected: identity, found });
    }
    Ok(unknown)
}

/// The first batch of a segment file, compared with the one that an [`Origin`] names.
enum FirstBatch {
    Same,
    Other,
    /// The first batch is damaged or missing, which proves nothing.
    Unknown,
}

fn compare_first_crc(file: &dyn File, expected: u32) -> io::Result<FirstBatch> {
    if read_header(file, 0)?.is_some_and(|header| header.crc == expected) {
        return Ok(FirstBatch::Same);
    }
    let is_other = first_crc(file)?.is_some_and(|crc| crc != expected);
    Ok(if is_other { FirstBatch::Other } else { FirstBatch::Unknown })
}

/// Writes the origin in front of the index of a sealed segment that an older release wrote. An index can be built
/// again, so it is no error if it is missing or cannot be written.
pub(super) fn record(state: &State, segment: &Segment) {
    if let Err(error) = write_origin(state, segment) {
        tracing::debug!(%error, "the partition could not be written to the index of a segment");
    }
    segment.close();
}

fn write_origin(state: &State, segment: &Segment) -> Result<(), StorageError> {
    let path = segment.index_path();
    let base = segment.base_offset();
    let Some(origin) = segment.origin(state)? else { return Ok(()) };
    let file = state.storage.open_existing(path).map_err(StorageError::at("open", path))?;
    let length = file.len().map_err(StorageError::at("measure", path))?;
    let rest = read_start(&*file, length).map_err(StorageError::at("read", path))?;
    if Origin::parse(&rest, base).is_some() {
        return Ok(());
    }
    let origin = origin.encode(base);
    file.write_at(&[IoSlice::new(&origin), IoSlice::new(&rest)], 0).map_err(StorageError::at("write", path))
}

fn read_origin(state: &State, base: Offset) -> Result<Option<Origin>, StorageError> {
    let path = Kind::Index.path(&state.dir, base);
    let Some(file) = open_if_exists(&*state.storage, &path)? else { return Ok(None) };
    let bytes = read_start(&*file, ORIGIN_BYTES as u64).map_err(StorageError::at("read", &path))?;
    Ok(Origin::parse(&bytes, base).map(|(origin, _)| origin))
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDENTITY: LogIdentity = LogIdentity { topic: TopicId(Uuid::from_u128(7)), partition: PartitionIndex(3) };

    #[test]
    fn an_origin_is_read_back_and_no_damaged_one_is() {
        let origin = Origin { identity: IDENTITY, first_crc: 0xabcd_ef01 };
        let mut bytes = origin.encode(Offset(40));
        assert_eq!(bytes.len(), ORIGIN_BYTES);
        bytes.push(9);
        assert_eq!(Origin::parse(&bytes, Offset(40)), Some((origin, &[9][..])));
        assert_eq!(Origin::parse(&bytes, Offset(41)), None, "of another segment");
        for index in 0..ORIGIN_BYTES {
            let mut damaged = bytes.clone();
            damaged[index] ^= 1;
            assert_eq!(Origin::parse(&damaged, Offset(40)), None, "byte {index}");
            assert_eq!(Origin::parse(&bytes[..index], Offset(40)), None, "cut to {index}");
        }
    }
}
