//! The producers' state up to an offset, as a file.
//!
//! Format: `broker/docs/internals/formats/log-directory.md`. Not here: what the state means (`producers`), and when a
//! snapshot is due.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut};
use levada_model::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

use super::identity::LogIdentity;
use super::listing::{Kind, UNFINISHED};
use super::state::State;
use crate::checksum::strip_crc;
use crate::producers::{KeyedAppend, LastRecord, Producer, Producers, Remembered, RememberedMarker};
use crate::storage::{open_if_exists, read_start};
use crate::{CoordinatorEpoch, Storage, StorageError, TransactionEnd, crc32c, replace_file};

const MAGIC: u32 = u32::from_be_bytes(*b"LVPS");
/// Version 2 added transactions, version 3 the partition, version 4 the last record of an earlier epoch.
const VERSIONS: std::ops::RangeInclusive<u16> = 1..=4;
/// What is written where no transaction is open.
const NOT_OPEN: i64 = -1;
/// Whether a producer has a marker, and of which kind.
const NO_MARKER: u8 = 0;
const ABORT: u8 = 1;
const COMMIT: u8 = 2;

/// Where a follower's log begins that starts over, and what it cannot read from its leader's log: what that remembers
/// of earlier batches, which transactions began with them, and which tombstones and markers a compaction has removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSnapshot {
    pub(super) start: Offset,
    pub(super) producers: Producers,
    pub(super) dropped_end: Offset,
}

impl LogSnapshot {
    /// Returns the snapshot of a new log that begins at `start`.
    pub fn empty(start: Offset) -> Self {
        Self { start, producers: Producers::default(), dropped_end: Offset(0) }
    }

    /// The first offset: that of a batch of the leader, or the end of its log.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// The bytes for [`decode`](Self::decode).
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.put_u64(self.dropped_end.0);
        bytes.extend(encode(&self.producers, None, self.start));
        bytes.put_u32(crc32c(&bytes));
        bytes
    }

    /// Reads a snapshot; none if the bytes are damaged.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut body = strip_crc(bytes)?;
        let dropped_end = Offset(body.try_get_u64().ok()?);
        let (start, producers) = decode(body, None)?;
        Some(Self { start, producers, dropped_end })
    }
}

/// The bytes of a snapshot.
pub(super) fn encode(producers: &Producers, identity: Option<LogIdentity>, offset: Offset) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.put_u32(MAGIC);
    bytes.put_u16(*VERSIONS.end());
    bytes.put_u64(offset.0);
    LogIdentity::put(identity, &mut bytes);
    let all = producers.producers();
    bytes.put_u32(u32::try_from(all.len()).expect("fewer producers than memory holds"));
    for (id, producer) in all {
        bytes.put_i64(id.0);
        bytes.put_i16(producer.epoch.0);
        bytes.put_i64(producer.last_append.0);
        bytes.put_u8(u8::try_from(producer.batches.len()).expect("five at most"));
        for batch in &producer.batches {
            bytes.put_i32(batch.base_sequence.0);
            bytes.put_i32(batch.last_sequence.0);
            bytes.put_u64(batch.base_offset.0);
            bytes.put_i64(batch.timestamp.0);
        }
        encode_transactions(&mut bytes, producer);
        bytes.put_u8(producer.earlier.is_some().into());
        if let Some(LastRecord { epoch, sequence, base_offset, marker_offset }) = producer.earlier {
            bytes.put_i16(epoch.0);
            bytes.put_i32(sequence.0);
            bytes.put_u64(base_offset.0);
            bytes.put_u64(marker_offset.0);
        }
    }
    for (id, key) in producers.keys() {
        bytes.put_i64(id.0);
        bytes.put_i16(key.digest.0.0);
        bytes.put_i32(key.digest.1.0);
        bytes.put_u64(key.base_offset.0);
        bytes.put_i64(key.timestamp.0);
        bytes.put_i64(key.last_append.0);
    }
    bytes.put_u32(crc32c(&bytes));
    bytes
}

/// Writes and syncs the snapshot file of `offset`, name included.
pub(super) fn write(storage: &dyn Storage, dir: &Path, offset: Offset, bytes: &[u8]) -> Result<(), StorageError> {
    replace_file(storage, &Kind::Snapshot.path(dir, offset), &unfinished_path(dir, offset), bytes)
}

/// Where the snapshot of `offset` is written, before it gets its name.
pub(super) fn unfinished_path(dir: &Path, offset: Offset) -> PathBuf {
    Kind::Snapshot.path(dir, offset).with_extension(format!("snapshot-{UNFINISHED}"))
}

/// Reads the snapshot file of `offset`; none if it is missing, damaged or of another partition.
pub(super) fn read(state: &State, offset: Offset) -> Result<Option<Producers>, StorageError> {
    let path = Kind::Snapshot.path(&state.dir, offset);
    let Some(file) = open_if_exists(&*state.storage, &path)? else { return Ok(None) };
    let len = file.len().map_err(StorageError::at("measure", &path))?;
    let bytes = read_start(&*file, len).map_err(StorageError::at("read", &path))?;
    let found = decode(&bytes, state.identity).filter(|(found, _)| *found == offset);
    let producers = found.map(|(_, producers)| producers);
    if producers.is_none() {
        tracing::warn!(path = %path.display(), "producer snapshot is damaged or belongs to another partition: an older one or the log is used instead");
    }
    Ok(producers)
}

/// The offset of a snapshot and what it holds; none if it is damaged or of another partition.
fn decode(bytes: &[u8], identity: Option<LogIdentity>) -> Option<(Offset, Producers)> {
    let mut body = strip_crc(bytes)?;
    // After a CRC that matches, the getters can only fail for a program that wrote something else: still no panic.
    let magic = body.try_get_u32().ok()?;
    let version = body.try_get_u16().ok()?;
    if magic != MAGIC || !VERSIONS.contains(&version) {
        return None;
    }
    let offset = Offset(body.try_get_u64().ok()?);
    if version >= 3 {
        let (mut found, rest) = body.split_at_checked(LogIdentity::BYTES)?;
        let found = LogIdentity::take(&mut found);
        if found.zip(identity).is_some_and(|(found, identity)| found != identity) {
            return None;
        }
        body = rest;
    }
    let mut producers = Producers::default();
    for _ in 0..body.try_get_u32().ok()? {
        let id = ProducerId(body.try_get_i64().ok()?);
        let epoch = ProducerEpoch(body.try_get_i16().ok()?);
        let last_append = Timestamp(body.try_get_i64().ok()?);
        let count = body.try_get_u8().ok()?;
        let batches = (0..count).map(|_| decode_batch(&mut body)).collect::<Option<VecDeque<_>>>()?;
        let (open_since, marker) = if version == 1 { (None, None) } else { decode_transactions(&mut body)? };
        let earlier =
            if version >= 4 && body.try_get_u8().ok()? != 0 { Some(decode_earlier(&mut body)?) } else { None };
        producers.insert_producer(id, Producer { epoch, batches, last_append, open_since, marker, earlier });
    }
    while body.has_remaining() {
        let id = ProducerId(body.try_get_i64().ok()?);
        let digest = (ProducerEpoch(body.try_get_i16().ok()?), Sequence(body.try_get_i32().ok()?));
        let base_offset = Offset(body.try_get_u64().ok()?);
        let timestamp = Timestamp(body.try_get_i64().ok()?);
        let last_append = Timestamp(body.try_get_i64().ok()?);
        producers.insert_key(id, KeyedAppend { digest, base_offset, timestamp, last_append });
    }
    Some((offset, producers))
}

fn decode_earlier(body: &mut &[u8]) -> Option<LastRecord> {
    Some(LastRecord {
        epoch: ProducerEpoch(body.try_get_i16().ok()?),
        sequence: Sequence(body.try_get_i32().ok()?),
        base_offset: Offset(body.try_get_u64().ok()?),
        marker_offset: Offset(body.try_get_u64().ok()?),
    })
}

fn decode_batch(body: &mut &[u8]) -> Option<Remembered> {
    Some(Remembered {
        base_sequence: Sequence(body.try_get_i32().ok()?),
        last_sequence: Sequence(body.try_get_i32().ok()?),
        base_offset: Offset(body.try_get_u64().ok()?),
        timestamp: Timestamp(body.try_get_i64().ok()?),
    })
}

fn encode_transactions(bytes: &mut Vec<u8>, producer: &Producer) {
    bytes.put_i64(producer.open_since.map_or(NOT_OPEN, |first| first.0.cast_signed()));
    let Some(marker) = producer.marker else { return bytes.put_u8(NO_MARKER) };
    bytes.put_u8(match marker.end {
        TransactionEnd::Abort => ABORT,
        TransactionEnd::Commit => COMMIT,
    });
    bytes.put_i16(marker.epoch.0);
    bytes.put_i32(marker.coordinator_epoch.0);
    bytes.put_u64(marker.offset.0);
    bytes.put_i64(marker.timestamp.0);
}

fn decode_transactions(body: &mut &[u8]) -> Option<(Option<Offset>, Option<RememberedMarker>)> {
    let first = body.try_get_i64().ok()?;
    let open_since = (first != NOT_OPEN).then(|| Offset(first.cast_unsigned()));
    let end = match body.try_get_u8().ok()? {
        NO_MARKER => return Some((open_since, None)),
        ABORT => TransactionEnd::Abort,
        COMMIT => TransactionEnd::Commit,
        _ => return None,
    };
    let marker = RememberedMarker {
        end,
        epoch: ProducerEpoch(body.try_get_i16().ok()?),
        coordinator_epoch: CoordinatorEpoch(body.try_get_i32().ok()?),
        offset: Offset(body.try_get_u64().ok()?),
        timestamp: Timestamp(body.try_get_i64().ok()?),
    };
    Some((open_since, Some(marker)))
}
