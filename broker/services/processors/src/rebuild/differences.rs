//! Compares a partition of a table with its rebuilt version. The last record of each key goes into one sorted map, where the old and
//! the new row of a key are neighbours. The map moves to a temporary file when it outgrows its memory. All calls block.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use bytes::{Buf, BufMut, Bytes};
use levada_engine::EngineHandle;
use levada_model::{Offset, Record, RecordPart, Timestamp};
use levada_state_file::{PagedFile, file_error};
use levada_streams::{FileError, StateFile};
use levada_threads::random_id;

use crate::local_tombstones::make_local;
use crate::tasks::range_reads::{Row, STEP_BYTES_MAX};

/// What an entry of the map takes besides its key and value.
const ENTRY_BYTES: usize = 96;
/// A stored row begins with its offset and its timestamp, which make no difference.
const PLACE_BYTES: usize = 16;

/// The version of the table to which a row belongs.
#[derive(Clone, Copy)]
pub(super) enum Side {
    Old,
    New,
}

/// Which rows of the new table are written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WrittenRows {
    /// Those that the old table does not have in the same form.
    Changed,
    /// All, so that a later reader needs no earlier record.
    All,
}

/// The last old and the last new record of each key.
pub(super) struct Comparison {
    engine: EngineHandle,
    /// A key has the length of the record's key, that key, and the side.
    memory: BTreeMap<Vec<u8>, Vec<u8>>,
    memory_bytes: usize,
    memory_bytes_max: usize,
    file: Option<PagedFile>,
}

/// The differences of some keys.
pub(super) struct Page {
    pub(super) records: Vec<(Timestamp, Record)>,
    /// Where the next page begins; none after the last one.
    pub(super) next: Option<Vec<u8>>,
}

/// The stored rows of a key, by side.
struct Pair {
    key: Vec<u8>,
    rows: [Option<Vec<u8>>; 2],
}

impl Comparison {
    pub(super) fn new(engine: EngineHandle, memory_bytes_max: usize) -> Self {
        Self { engine, memory: BTreeMap::new(), memory_bytes: 0, memory_bytes_max, file: None }
    }

    /// Adds the next records of a side.
    pub(super) fn add(&mut self, side: Side, rows: &[Row]) -> Result<(), FileError> {
        // A table of totals has many updates of few keys.
        let last: hashbrown::HashMap<&[u8], &Row> =
            rows.iter().filter_map(|row| Some((row.record.key.as_deref()?, row))).collect();
        for (key, row) in last {
            let key = [&(key.len() as u64).to_be_bytes()[..], key, &[side as u8]].concat();
            let key_bytes = key.len() + ENTRY_BYTES;
            let value = encode(row);
            self.memory_bytes += key_bytes + value.len();
            self.memory_bytes -= self.memory.insert(key, value).map_or(0, |replaced| key_bytes + replaced.len());
        }
        if self.memory_bytes > self.memory_bytes_max { self.spill() } else { Ok(()) }
    }

    /// The records that make the old table the new one, without keys that have a new record from `tail` on.
    pub(super) fn page(&mut self, from: &[u8], tail: Offset, written: WrittenRows) -> Result<Page, FileError> {
        let mut pairs: Vec<Pair> = Vec::new();
        let mut bytes = 0;
        let mut next = None;
        self.scan(from, &mut |key, row| {
            let (side, key) = key.split_last().expect("it ends with its side");
            if pairs.last().is_none_or(|pair| pair.key != key) {
                if bytes > STEP_BYTES_MAX {
                    next = Some(key.to_vec());
                    return ControlFlow::Break(());
                }
                pairs.push(Pair { key: key.to_vec(), rows: [None, None] });
            }
            pairs.last_mut().expect("it was added").rows[usize::from(*side)] = Some(row.to_vec());
            bytes += key.len() + row.len() + ENTRY_BYTES;
            ControlFlow::Continue(())
        })?;
        Ok(Page { records: pairs.into_iter().filter_map(|pair| pair.difference(tail, written)).collect(), next })
    }

    fn scan(&mut self, from: &[u8], visit: levada_extension::VisitEntry<'_>) -> Result<(), FileError> {
        if self.file.is_some() && !self.memory.is_empty() {
            self.spill()?;
        }
        if let Some(file) = &self.file {
            return file.scan(from, visit);
        }
        let mut entries = self.memory.range::<[u8], _>((Bound::Included(from), Bound::Unbounded));
        let _ = entries.try_for_each(|(key, row)| visit(key, row));
        Ok(())
    }

    fn spill(&mut self) -> Result<(), FileError> {
        if self.engine.is_disk_low() {
            return Err(FileError::Full);
        }
        let file = match self.file.take() {
            Some(file) => file,
            None => self.create_file()?,
        };
        let entries = std::mem::take(&mut self.memory);
        self.memory_bytes = 0;
        self.file
            .insert(file)
            .write(&mut |file| entries.iter().try_for_each(|(key, row)| file.set(key, Some(row)).map(drop)))
    }

    fn create_file(&self) -> Result<PagedFile, FileError> {
        let (storage, folder) = self.engine.scratch_dir();
        for folder in folder.parent().into_iter().chain([&*folder]) {
            storage.create_dir(folder).map_err(file_error)?;
        }
        PagedFile::temporary(storage, &folder.join(format!("rebuild-{}", random_id())), self.memory_bytes_max / 4)
    }
}

impl Pair {
    fn difference(self, tail: Offset, written: WrittenRows) -> Option<(Timestamp, Record)> {
        if written == WrittenRows::Changed
            && let [Some(old), Some(new)] = &self.rows
            && old[PLACE_BYTES..] == new[PLACE_BYTES..]
        {
            return None;
        }
        let key = Bytes::from(self.key).slice(size_of::<u64>()..);
        let [old, new] = self.rows.map(|row| Some(decode(key.clone(), row?.into())));
        match new {
            Some(new) if new.offset >= tail => None,
            Some(new) if new.record.value.is_some() => Some((new.timestamp, new.record)),
            _ => {
                // A header may name the schema of the key.
                let Row { timestamp, mut record, .. } = old?;
                record.value.take()?;
                record.remove_frame_header(RecordPart::Value);
                make_local(&mut record);
                Some((timestamp, record))
            }
        }
    }
}

/// A tombstone has only its place.
fn encode(Row { offset, timestamp, record }: &Row) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(2 * PLACE_BYTES + record.value.as_ref().map_or(0, Bytes::len));
    bytes.put_u64(offset.0);
    bytes.put_i64(timestamp.0);
    if let Some(value) = &record.value {
        bytes.put_u64(value.len() as u64);
        bytes.put_slice(value);
        serde_json::to_writer(&mut bytes, &record.headers).expect("plain data has a JSON form");
    }
    bytes
}

fn decode(key: Bytes, mut bytes: Bytes) -> Row {
    let offset = Offset(bytes.get_u64());
    let timestamp = Timestamp(bytes.get_i64());
    let mut record = Record { key: Some(key), ..Record::default() };
    if let Ok(len) = bytes.try_get_u64() {
        record.value = Some(bytes.split_to(len as usize));
        record.headers = serde_json::from_slice(&bytes).expect("the file has checksums");
    }
    Row { offset, timestamp, record }
}
