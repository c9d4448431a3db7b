//! The sparse index of one segment: where stretches of batches begin, and their largest timestamps.
//!
//! One table has both columns, for lookups by offset and by time. Its file also holds whose segment it describes
//! (`identity`) and what is known of transactions (`aborted`). It is derived from the log and never trusted: an entry
//! is proven in the log before it is used (see `segment`). Format: `broker/docs/internals/formats/log-directory.md`.

use std::io::IoSlice;
use std::ops::Range;

use bytes::{Buf, BufMut};
use levada_model::{Offset, Timestamp};

use super::aborted::{self, AbortedIndex, OpenSet};
use super::checks::UNCHECKED;
use super::identity::{LogIdentity, Origin};
use super::walk::BatchBoundary;
use crate::checksum::{CRC_BYTES, strip_crc};
use crate::storage::read_start;
use crate::{BatchHeader, File, crc32c};

const MAGIC: u32 = u32::from_be_bytes(*b"LVIX");
const VERSION: u16 = 1;
/// Bytes of a chunk before its entries: magic, version, flags, segment, first and last append, count.
const CHUNK_HEAD_BYTES: usize = 4 + 2 + 2 + 8 + 8 + 8 + 4;
const ENTRY_BYTES: usize = 16;

/// Consecutive batches of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stretch {
    /// Where its first batch lies.
    start: BatchBoundary,
    /// Largest timestamp of its batches.
    max_timestamp: Timestamp,
    /// When this process began to write them or checked them, if all are plain. It is not in the file.
    checked_at: Timestamp,
}

/// When a segment was appended to first and last.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AppendSpan {
    pub(super) first: Timestamp,
    pub(super) last: Timestamp,
}

/// Bytes for an index file. They may be written when the batches that they describe are synced.
pub(super) struct IndexChunk {
    position: u64,
    bytes: Vec<u8>,
}

/// All stretches of one segment in order.
#[derive(Debug, Default)]
pub(super) struct Index {
    stretches: Vec<Stretch>,
    /// How many of the stretches are in the file; these are never extended.
    written: usize,
    /// Bytes of the file's valid chunks.
    file_bytes: u64,
    /// The times of the first and the last append, from the file's last chunk.
    span: Option<AppendSpan>,
    /// The transactions in the file; none where it has no chunk for them.
    aborted: Option<AbortedIndex>,
}

impl Index {
    /// Reads the file's valid chunks for the segment that begins at `base_offset`, whose log has `log_bytes`.
    /// Everything after the first invalid chunk is ignored, and so is a file of another partition.
    pub(super) fn read(
        file: &dyn File,
        identity: Option<LogIdentity>,
        base_offset: Offset,
        log_bytes: u64,
    ) -> std::io::Result<Self> {
        let bytes = read_start(file, file.len()?)?;
        let mut left = &bytes[..];
        let mut index = Self::default();
        if let Some((origin, rest)) = Origin::parse(left, base_offset) {
            if identity.is_some_and(|identity| identity != origin.identity) {
                return Ok(index);
            }
            index.file_bytes = (left.len() - rest.len()) as u64;
            left = rest;
        }
        while let Some(rest) = index.take_any_chunk(left, base_offset, log_bytes) {
            index.file_bytes += (left.len() - rest.len()) as u64;
            left = rest;
        }
        if index.stretches.is_empty() {
            // The next chunk starts the file again, with the right origin.
            return Ok(Self::default());
        }
        index.written = index.stretches.len();
        Ok(index)
    }

    /// Notes a batch that lies after all that was noted before; a new stretch begins every `interval_bytes`.
    pub(super) fn note(&mut self, position: u64, header: &BatchHeader, interval_bytes: u64) {
        let open = self.stretches.len() > self.written;
        match self.stretches.last_mut() {
            Some(last) if open && position - last.start.position < interval_bytes => {
                last.max_timestamp = last.max_timestamp.max(header.max_timestamp);
            }
            _ => self.stretches.push(Stretch {
                start: BatchBoundary { position, offset: header.base_offset },
                max_timestamp: header.max_timestamp,
                checked_at: UNCHECKED,
            }),
        }
    }

    /// Like [`note`](Self::note), for a batch that this process has just written.
    pub(super) fn note_written(&mut self, position: u64, header: &BatchHeader, interval_bytes: u64, now: Timestamp) {
        self.note(position, header, interval_bytes);
        let last = self.stretches.last_mut().expect("it has the batch");
        if !header.is_plain() {
            last.checked_at = UNCHECKED;
        } else if last.start.position == position {
            last.checked_at = now;
        }
    }

    /// Notes a check of plain batches, for the stretches that it covers wholly. The segment has `segment_bytes`.
    pub(super) fn note_checked(&mut self, positions: Range<u64>, segment_bytes: u64, time: Timestamp) {
        let first = self.stretches.partition_point(|stretch| stretch.start.position < positions.start);
        for index in first..self.stretches.len() {
            if self.stretches.get(index + 1).map_or(segment_bytes, |next| next.start.position) > positions.end {
                break;
            }
            self.stretches[index].checked_at = time;
        }
    }

    /// The earliest time of the stretches with these bytes.
    pub(super) fn checked_at(&self, positions: Range<u64>) -> Option<Timestamp> {
        let first =
            self.stretches.partition_point(|stretch| stretch.start.position <= positions.start).checked_sub(1)?;
        let stretches = self.stretches[first..].iter().take_while(|stretch| stretch.start.position < positions.end);
        stretches.map(|stretch| stretch.checked_at).min()
    }

    /// The start of the last stretch that begins at or before both a position and an offset.
    pub(super) fn last_start(&self, position: u64, offset: Offset) -> Option<BatchBoundary> {
        let after = self
            .stretches
            .partition_point(|stretch| stretch.start.position <= position && stretch.start.offset <= offset);
        after.checked_sub(1).map(|index| self.stretches[index].start)
    }

    /// The start of the stretch that holds `offset`, or none if it lies before the first.
    pub(super) fn holding(&self, offset: Offset) -> Option<BatchBoundary> {
        self.last_start(u64::MAX, offset)
    }

    /// The first stretch that ends after `from` and claims a timestamp of `time` or later: its start, and the offset
    /// after its last, given that the segment ends at `segment_end`.
    pub(super) fn reaching(
        &self,
        time: Timestamp,
        from: Offset,
        segment_end: Offset,
    ) -> Option<(BatchBoundary, Offset)> {
        let ends = self.stretches.iter().skip(1).map(|next| next.start.offset).chain([segment_end]);
        let mut stretches = self.stretches.iter().zip(ends);
        let (stretch, end) = stretches.find(|(stretch, end)| *end > from && stretch.max_timestamp >= time)?;
        Some((stretch.start, end))
    }

    /// Removes the last stretch that was read from the file, and returns its start, so that its batches can be noted
    /// again.
    pub(super) fn pop(&mut self) -> Option<BatchBoundary> {
        let last = self.stretches.pop()?;
        self.written = self.written.min(self.stretches.len());
        Some(last.start)
    }

    /// Largest timestamp of the segment.
    pub(super) fn largest_timestamp(&self) -> Option<Timestamp> {
        self.stretches.iter().map(|stretch| stretch.max_timestamp).max()
    }

    /// Whether the file has a valid chunk, after which the next one is written.
    pub(super) fn is_in_file(&self) -> bool {
        self.file_bytes > 0
    }

    /// Removes and returns what was read from the file about transactions.
    pub(super) fn take_aborted(&mut self) -> Option<AbortedIndex> {
        self.aborted.take()
    }

    /// When the segment was appended to, as read from the file.
    pub(super) fn span(&self) -> Option<AppendSpan> {
        self.span
    }

    /// The stretches that are not in the file yet as one chunk, after a chunk with what is new about transactions. In a
    /// new file the origin comes first. From now on they count as written. None if there are none.
    pub(super) fn next_chunk(
        &mut self,
        origin: Option<Origin>,
        base_offset: Offset,
        span: AppendSpan,
        aborted: &mut AbortedIndex,
    ) -> Option<IndexChunk> {
        let new = &self.stretches[self.written..];
        if new.is_empty() {
            return None;
        }
        let mut bytes = match origin {
            Some(origin) if !self.is_in_file() => origin.encode(base_offset),
            _ => Vec::new(),
        };
        if let Some(transactions) = aborted.chunk(base_offset) {
            bytes.extend(transactions);
            aborted.wrote_chunk();
        }
        bytes.extend(encode_chunk(new, base_offset, span));
        let position = self.file_bytes;
        self.file_bytes += bytes.len() as u64;
        self.written = self.stretches.len();
        self.span = Some(span);
        Some(IndexChunk { position, bytes })
    }

    /// Reads the chunk at the front of `bytes`, of either kind, and returns the bytes after it; none if it is not
    /// valid.
    fn take_any_chunk<'a>(&mut self, bytes: &'a [u8], base_offset: Offset, log_bytes: u64) -> Option<&'a [u8]> {
        if bytes.starts_with(&aborted::MAGIC.to_be_bytes()) {
            let (chunk, rest) = aborted::Chunk::parse(bytes, base_offset, log_bytes)?;
            let aborted = self.aborted.get_or_insert_with(|| AbortedIndex::begin(base_offset, OpenSet::default()));
            return aborted.take_chunk(chunk).then_some(rest);
        }
        let rest = self.take_chunk(bytes, base_offset, log_bytes)?;
        let last = self.stretches.last().expect("a chunk has a stretch").start;
        self.aborted.get_or_insert_with(|| AbortedIndex::begin(base_offset, OpenSet::default())).reach(last);
        Some(rest)
    }

    /// Reads the entries of the chunk at the front of `bytes`, and returns the bytes after it; none if it is not valid.
    fn take_chunk<'a>(&mut self, bytes: &'a [u8], base_offset: Offset, log_bytes: u64) -> Option<&'a [u8]> {
        let mut head = bytes.get(..CHUNK_HEAD_BYTES)?;
        let magic = head.get_u32();
        let version = head.get_u16();
        let _flags = head.get_u16();
        let segment = Offset(head.get_u64());
        let span = AppendSpan { first: Timestamp(head.get_i64()), last: Timestamp(head.get_i64()) };
        let count = head.get_u32() as usize;
        if (magic, version, segment) != (MAGIC, VERSION, base_offset) {
            return None;
        }
        let body_bytes = CHUNK_HEAD_BYTES.checked_add(count.checked_mul(ENTRY_BYTES)?)?;
        let (chunk, rest) = bytes.split_at_checked(body_bytes + CRC_BYTES)?;
        let mut entries = &strip_crc(chunk)?[CHUNK_HEAD_BYTES..];
        let mut stretches: Vec<Stretch> = Vec::with_capacity(count);
        while entries.has_remaining() {
            let offset = base_offset.advance(u64::from(entries.get_u32()));
            let position = u64::from(entries.get_u32());
            let max_timestamp = Timestamp(entries.get_i64());
            let rises =
                stretches.last().is_none_or(|last| last.start.position < position && last.start.offset < offset);
            if !rises || position >= log_bytes {
                return None;
            }
            stretches.push(Stretch { start: BatchBoundary { position, offset }, max_timestamp, checked_at: UNCHECKED });
        }
        // A chunk continues after the last stretch, or replaces what is known from its first stretch on: after a
        // restart the writer begins at an older one.
        let first = stretches.first()?.start;
        match self.stretches.iter().position(|known| known.start == first) {
            Some(index) => self.stretches.truncate(index),
            None => {
                let last = self.stretches.last().map(|last| last.start);
                if last.is_some_and(|last| last.position >= first.position || last.offset >= first.offset) {
                    return None;
                }
            }
        }
        self.stretches.append(&mut stretches);
        self.span = Some(span);
        Some(rest)
    }
}

impl IndexChunk {
    pub(super) fn write(&self, file: &dyn File) -> std::io::Result<()> {
        // Else old bytes after the valid chunks could be read as a chunk, when this one is shorter.
        if file.len()? > self.position {
            file.set_len(self.position)?;
        }
        file.write_at(&[IoSlice::new(&self.bytes)], self.position)
    }
}

fn encode_chunk(stretches: &[Stretch], base_offset: Offset, span: AppendSpan) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(CHUNK_HEAD_BYTES + stretches.len() * ENTRY_BYTES + CRC_BYTES);
    bytes.put_u32(MAGIC);
    bytes.put_u16(VERSION);
    bytes.put_u16(0);
    bytes.put_u64(base_offset.0);
    bytes.put_i64(span.first.0);
    bytes.put_i64(span.last.0);
    bytes.put_u32(u32::try_from(stretches.len()).expect("fewer stretches than bytes of a segment"));
    for stretch in stretches {
        let delta = stretch.start.offset.0 - base_offset.0;
        bytes.put_u32(u32::try_from(delta).expect("a roll keeps deltas below 2^32"));
        bytes.put_u32(u32::try_from(stretch.start.position).expect("a roll keeps positions below 2^32"));
        bytes.put_i64(stretch.max_timestamp.0);
    }
    bytes.put_u32(crc32c(&bytes));
    bytes
}
