//! The records inside a batch: varint lengths, key, value, headers (KIP-98), each a view into shared bytes.

use std::io::BufRead;
use std::ops::Range;

use bytes::{Buf, Bytes};
use levada_model::{Header, Offset, Record, Timestamp, TimestampType, limits};
use thiserror::Error;

use super::compression::{Codec, Unpacker};
use super::cursor::Cursor;
use super::{Batch, BatchBuf, BatchHeader, CompressionError, HEADER_BYTES};

/// The minimum and the maximum of bytes that are decompressed at once, unless a record is larger.
const PIECE_BYTES_MIN: usize = 1 << 10;
const PIECE_BYTES_MAX: usize = 64 << 10;
/// Longest length of a record, as a varint.
const LENGTH_BYTES_MAX: usize = 5;

/// What is wrong with the records of a batch whose CRC is right.
#[derive(Debug, Error)]
pub enum RecordsError {
    /// The records could not be decompressed.
    #[error(transparent)]
    Compression(#[from] CompressionError),
    /// A record is malformed, or their number or offsets differ from the header.
    #[error("record {index}: {detail}")]
    Malformed {
        /// Index of the record in its batch.
        index: u32,
        detail: String,
    },
}

/// One record with its position in the batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordRef {
    pub offset: Offset,
    /// The record's own timestamp, or the batch's if the broker's time counts.
    pub timestamp: Timestamp,
    /// Whether the timestamp is the producer's or the broker's.
    pub timestamp_type: TimestampType,
    /// The key, value and headers, which share the batch's bytes (or the decompressed ones).
    pub record: Record,
}

/// One record of a batch that is being checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordView {
    /// The record's index in the batch, from 0.
    pub index: u32,
    /// The record's timestamp, as its producer wrote it.
    pub timestamp: Timestamp,
    /// Whether the record has a key. An empty key counts.
    pub has_key: bool,
    /// Number of headers; they were checked.
    pub header_count: usize,
    /// Bytes of key, value and headers together, as [`Record::size_bytes`] counts them.
    pub size_bytes: usize,
}

/// The records of one batch in order; it owns what it walks.
#[derive(Debug)]
pub struct Records {
    walk: Walk,
    source: Source,
    /// An error found on the way to a record, to be returned as the next item.
    failed: Option<RecordsError>,
}

/// Where the records of a batch come from.
#[derive(Debug)]
enum Source {
    /// The batch is not compressed.
    Plain(Bytes),
    /// The records are decompressed as they are read.
    Packed(Unpacking<'static>),
}

impl Source {
    /// The bytes that hold the next record.
    fn load_next(&mut self, walk: &mut Walk) -> Result<&Bytes, CompressionError> {
        match self {
            Self::Plain(bytes) => Ok(bytes),
            Self::Packed(unpacking) => unpacking.load_next(walk),
        }
    }

    fn unpacked_bytes(&self) -> usize {
        match self {
            Self::Plain(_) => 0,
            Self::Packed(unpacking) => unpacking.unpacker.unpacked_bytes(),
        }
    }
}

impl Batch {
    /// Returns the records in order, and unpacks them only as far as they are read (at most `limits::BATCH_BYTES_MAX`).
    ///
    /// # Errors
    /// When they cannot be unpacked. Later damage, or a malformed record, ends the iteration with an error.
    pub fn records(&self) -> Result<Records, RecordsError> {
        let packed = self.bytes().slice(HEADER_BYTES..);
        let source = match Codec::of(self.header().compression()) {
            // Nothing was packed where nothing is left.
            Some(codec) if !packed.is_empty() => {
                Source::Packed(Unpacking::new(codec, packed.len(), packed.reader(), limits::BATCH_BYTES_MAX)?)
            }
            _ => Source::Plain(packed),
        };
        Ok(Records { walk: Walk::new(*self.header()), source, failed: None })
    }
}

impl BatchBuf {
    /// Walks all records as they came (offsets count from 0) and checks that their number, offsets (dense from 0) and
    /// lengths are as in the header, that nothing is left over, and that they have at most `unpacked_bytes_max`;
    /// shows each record to `each` for further checks. This is for batches that came from a client: what only
    /// compaction makes (a batch without records, or with a delete horizon) is rejected.
    ///
    /// # Errors
    /// At the first record that is wrong, or the first error of `each`.
    pub fn check_records<E: From<RecordsError>>(
        &self,
        unpacked_bytes_max: usize,
        mut each: impl FnMut(RecordView) -> Result<(), E>,
    ) -> Result<(), E> {
        let packed = &self.bytes()[HEADER_BYTES..];
        let mut unpacking = Codec::of(self.header().compression())
            .map(|codec| {
                codec.check_portable(packed)?;
                Unpacking::new(codec, packed.len(), packed, unpacked_bytes_max)
            })
            .transpose()
            .map_err(RecordsError::from)?;
        let mut walk = Walk { headers_max: limits::RECORD_HEADERS_MAX, ..Walk::new(*self.header()) };
        if walk.header.record_count != walk.header.last_offset_delta + 1 {
            let offsets = walk.header.last_offset_delta + 1;
            let detail = format!("the header declares {} records for {offsets} offsets", walk.header.record_count);
            return Err(walk.malformed(detail).into());
        }
        if walk.header.delete_horizon().is_some() {
            return Err(walk
                .malformed("the header has a delete horizon, which compaction alone sets".to_owned())
                .into());
        }
        loop {
            let bytes = match &mut unpacking {
                None => packed,
                Some(unpacking) => unpacking.load_next(&mut walk).map_err(RecordsError::from)?,
            };
            let Some(parts) = walk.next(bytes, |_, _| ()) else { return Ok(()) };
            let parts = parts?;
            let index = walk.index - 1;
            if parts.offset_delta != index {
                let detail = format!("its offset delta is {}", parts.offset_delta);
                return Err(RecordsError::Malformed { index, detail }.into());
            }
            each(RecordView {
                index,
                timestamp: parts.timestamp,
                has_key: parts.key.is_some(),
                header_count: parts.header_count,
                size_bytes: parts.size_bytes,
            })?;
        }
    }
}

impl Records {
    /// Moves to the first record at or after `offset`, or stops when about `unpacked_bytes_max` were decompressed.
    /// Returns whether it is there. An error on the way is the next item.
    pub fn seek(&mut self, offset: Offset, unpacked_bytes_max: usize) -> bool {
        let Self { walk, source, failed } = self;
        let until = source.unpacked_bytes().saturating_add(unpacked_bytes_max);
        while source.unpacked_bytes() <= until {
            let bytes = match source.load_next(walk) {
                Ok(bytes) => bytes,
                Err(error) => {
                    *failed = Some(error.into());
                    return true;
                }
            };
            let before = walk.clone();
            let next = walk.next(bytes, |_, _| ());
            let is_before = next.is_some_and(|parts| {
                parts.is_ok_and(|parts| walk.header.base_offset.advance(parts.offset_delta.into()) < offset)
            });
            if !is_before {
                *walk = before;
                return true;
            }
        }
        false
    }

    /// The memory that decompression takes now, beside the compressed batch.
    pub fn unpacking_bytes(&self) -> usize {
        match &self.source {
            Source::Plain(_) => 0,
            Source::Packed(Unpacking { unpacker, piece, .. }) => piece.len() + unpacker.window_bytes(),
        }
    }
}

impl Iterator for Records {
    type Item = Result<RecordRef, RecordsError>;

    fn next(&mut self) -> Option<Self::Item> {
        let Self { walk, source, failed } = self;
        if let Some(error) = failed.take() {
            return walk.fail(error);
        }
        let bytes = match source.load_next(walk) {
            Ok(bytes) => bytes,
            Err(error) => return walk.fail(error.into()),
        };
        let mut headers = Vec::new();
        let parts = walk.next(bytes, |name, value| {
            headers.push(Header { name: name.to_owned(), value: value.map(|range| bytes.slice(range)) });
        })?;
        Some(parts.map(|parts| RecordRef {
            offset: walk.header.base_offset.advance(parts.offset_delta.into()),
            timestamp: match walk.header.timestamp_type() {
                TimestampType::CreateTime => parts.timestamp,
                TimestampType::LogAppendTime => walk.header.max_timestamp,
            },
            timestamp_type: walk.header.timestamp_type(),
            record: Record {
                key: parts.key.map(|range| bytes.slice(range)),
                value: parts.value.map(|range| bytes.slice(range)),
                headers,
            },
        }))
    }
}

/// Records that are decompressed as a walk reaches them. Only the piece with the next record is in memory, and what was
/// taken out of earlier pieces.
#[derive(Debug)]
pub(super) struct Unpacking<'a> {
    unpacker: Unpacker<'a>,
    /// The decompressed bytes from the walk's position on.
    piece: Bytes,
    has_more: bool,
    /// The size of the next piece.
    room_bytes: usize,
}

impl<'a> Unpacking<'a> {
    /// Begins to decompress `packed`, which is in memory and has `packed_bytes`.
    pub(super) fn new(
        codec: Codec,
        packed_bytes: usize,
        packed: impl BufRead + Send + Sync + 'a,
        unpacked_bytes_max: usize,
    ) -> Result<Self, CompressionError> {
        let unpacker = codec.unpacker(packed, unpacked_bytes_max)?;
        let room_bytes = packed_bytes.clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX);
        Ok(Self { unpacker, piece: Bytes::new(), has_more: true, room_bytes })
    }

    /// Decompresses until the next record of the walk is complete; after the last record, until it is known whether any
    /// bytes follow. Returns the bytes in which the walk continues.
    pub(super) fn load_next(&mut self, walk: &mut Walk) -> Result<&Bytes, CompressionError> {
        let left = &self.piece[walk.position..];
        if self.has_more && left.len() < walk.next_bytes(left) {
            let mut piece = Vec::with_capacity(left.len() + self.room_bytes);
            piece.extend_from_slice(left);
            self.room_bytes = PIECE_BYTES_MAX.min(2 * self.room_bytes);
            loop {
                self.has_more = self.unpacker.fill(&mut piece)?;
                if !self.has_more || piece.len() >= walk.next_bytes(&piece) {
                    break;
                }
                // Not by the length that the record declares, which may be wrong.
                piece.reserve_exact(piece.len().min(self.unpacker.left_bytes_max()));
            }
            self.piece = piece.into();
            walk.position = 0;
        }
        Ok(&self.piece)
    }
}

/// Where the parts of one record lie.
pub(super) struct Parts {
    /// The whole record, its length included.
    pub(super) whole: Range<usize>,
    /// Where what follows the timestamp delta begins.
    pub(super) behind_timestamp: usize,
    pub(super) offset_delta: u32,
    pub(super) timestamp: Timestamp,
    pub(super) key: Option<Range<usize>>,
    pub(super) value: Option<Range<usize>>,
    header_count: usize,
    size_bytes: usize,
}

/// The walk over decompressed records. It holds only positions, so that it serves both owned and borrowed bytes.
#[derive(Clone, Debug)]
pub(super) struct Walk {
    header: BatchHeader,
    /// Index of the next record in its batch; beyond the count once the walk has ended.
    index: u32,
    position: usize,
    /// The smallest offset delta that the next record may have: offsets rise.
    least_delta: u32,
    ended: bool,
    /// The limit of headers, only for clients' batches. The broker adds headers, and must read all that it has stored.
    headers_max: usize,
}

impl Walk {
    pub(super) fn new(header: BatchHeader) -> Self {
        Self { header, index: 0, position: 0, least_delta: 0, ended: false, headers_max: usize::MAX }
    }

    /// The next record, none after the last, or what is wrong (and then none).
    pub(super) fn next(
        &mut self,
        bytes: &[u8],
        each_header: impl FnMut(&str, Option<Range<usize>>),
    ) -> Option<Result<Parts, RecordsError>> {
        if self.ended {
            return None;
        }
        if self.index == self.header.record_count {
            self.ended = true;
            let has_rest = bytes.len() > self.position;
            return has_rest.then(|| Err(self.malformed("there are bytes behind the last record".to_owned())));
        }
        let parts = self.record(bytes, each_header).map_err(|detail| self.malformed(detail));
        self.ended = parts.is_err();
        self.index += 1;
        Some(parts)
    }

    /// Ends the walk with an error, unless it has ended.
    fn fail<T>(&mut self, error: RecordsError) -> Option<Result<T, RecordsError>> {
        (!std::mem::replace(&mut self.ended, true)).then_some(Err(error))
    }

    /// How many of these bytes, from its position on, the walk needs to continue: the next record with its length, or
    /// one byte after the last record.
    fn next_bytes(&self, bytes: &[u8]) -> usize {
        if self.index == self.header.record_count {
            return 1;
        }
        let mut cursor = Cursor::new(bytes, 0);
        match cursor.varint_i32("length") {
            Ok(length) => cursor.position() + usize::try_from(length).unwrap_or(0),
            // Either a part of the length is missing, or the walk will return the error.
            Err(_) => LENGTH_BYTES_MAX,
        }
    }

    fn record(
        &mut self,
        bytes: &[u8],
        mut each_header: impl FnMut(&str, Option<Range<usize>>),
    ) -> Result<Parts, String> {
        let start = self.position;
        let mut outer = Cursor::new(bytes, start);
        let body = outer.length("length", bytes.len())?.ok_or("its length is null")?;
        let mut cursor = Cursor::new(&bytes[..body.end], body.start);
        cursor.byte("attributes")?;
        let timestamp_delta = cursor.varint_i64("timestamp delta")?;
        let behind_timestamp = cursor.position();
        let offset_delta = cursor.varint_i32("offset delta")?;
        let key = cursor.length("key length", body.end)?;
        let value = cursor.length("value length", body.end)?;
        let header_count = cursor.varint_i32("header count")?;
        let header_count = usize::try_from(header_count).map_err(|_| format!("its header count is {header_count}"))?;
        if header_count > self.headers_max {
            return Err(format!("{header_count} headers, and {} are allowed", self.headers_max));
        }
        let mut size_bytes = len(key.as_ref()) + len(value.as_ref());
        for _ in 0..header_count {
            let name = cursor.length("header name length", body.end)?.ok_or("a header name is null")?;
            let value = cursor.length("header value length", body.end)?;
            size_bytes += name.len() + len(value.as_ref());
            let name = std::str::from_utf8(&bytes[name]).map_err(|_| "a header name is not UTF-8")?;
            each_header(name, value);
        }
        if cursor.position() != body.end {
            return Err(format!("{} bytes lie behind its headers", body.end - cursor.position()));
        }
        let offset_delta = u32::try_from(offset_delta)
            .ok()
            .filter(|delta| (self.least_delta..=self.header.last_offset_delta).contains(delta))
            .ok_or_else(|| format!("its offset delta is {offset_delta}"))?;
        self.least_delta = offset_delta + 1;
        self.position = body.end;
        let timestamp = Timestamp(self.header.base_timestamp.0.wrapping_add(timestamp_delta));
        let whole = start..body.end;
        Ok(Parts { whole, behind_timestamp, offset_delta, timestamp, key, value, header_count, size_bytes })
    }

    fn malformed(&self, detail: String) -> RecordsError {
        RecordsError::Malformed { index: self.index, detail }
    }
}

fn len(range: Option<&Range<usize>>) -> usize {
    range.map_or(0, Range::len)
}
