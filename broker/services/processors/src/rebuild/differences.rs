//! Compares a partition of a table with a new version of it, for a rebuild or a mirror. The records are sorted, so that
//! the old and the new row of a key are neighbours. They move to a temporary file when they outgrow their memory.

use std::ops::ControlFlow;

use bytes::{Buf, Bytes};
use levada_engine::EngineHandle;
use levada_metadata::RowChanges;
use levada_model::{Offset, Record, RecordPart, Timestamp};
use levada_state_file::file_error;
use levada_streams::FileError;
use levada_threads::random_id;

use super::run_file::RunFile;
use super::sorted_runs::SortedRuns;
use crate::local_tombstones::make_local;
use crate::range_reads::{Row, STEP_BYTES_MAX};
use crate::tasks::view::differences::WrittenRows;

/// What a difference takes besides its key and value.
const ENTRY_BYTES: usize = 96;
/// A stored row begins with its offset and its timestamp, which make no difference.
const POSITION_BYTES: usize = 16;

/// The version of the table to which a row belongs.
#[derive(Clone, Copy)]
pub enum Side {
    /// What the topic has.
    Old,
    /// What it should have.
    New,
}

/// The last old and the last new record of each key. All records are added before the first page is read. Dropping it
/// blocks.
pub struct Comparison {
    engine: EngineHandle,
    /// A key is the record's key and the side.
    rows: SortedRuns,
    memory_bytes_max: usize,
    file: Option<RunFile>,
}

/// The differences of some keys.
pub struct DifferencePage {
    /// New rows and tombstones. There may be none.
    pub records: Vec<(Timestamp, Record)>,
    /// How the rows of these keys differ, also those that the page leaves out.
    pub changes: RowChanges,
    /// Whether this is the last page. The page after it is the first again.
    pub is_last: bool,
}

/// The stored rows of a key, by side. A side without a row has no bytes.
#[derive(Default)]
struct Pair {
    key: Vec<u8>,
    rows: [Vec<u8>; 2],
}

impl Comparison {
    /// Has no records yet.
    pub fn new(engine: EngineHandle, memory_bytes_max: usize) -> Self {
        Self { engine, rows: SortedRuns::default(), memory_bytes_max, file: None }
    }

    /// Adds the next record of a side, for a table whose headers and times do not count. It does not block, so the
    /// caller must [`spill`](Self::spill) when it [is full](Self::is_full).
    pub fn add_value(&mut self, side: Side, key: &[u8], value: Option<&[u8]>) {
        self.push(side, key, [0; POSITION_BYTES], value, &[]);
    }

    /// Whether the records exceed their memory.
    pub fn is_full(&self) -> bool {
        self.rows.buffered_bytes() > self.memory_bytes_max
    }

    /// Moves the records from the memory to the file. Blocks.
    pub fn spill(&mut self) -> Result<(), FileError> {
        if self.engine.is_disk_low() {
            return Err(FileError::Full);
        }
        let file = match self.file.take() {
            Some(file) => file,
            None => self.create_file()?,
        };
        self.rows.spill(self.file.insert(file))
    }

    /// The next records that make the old table the new one. Blocks.
    pub fn next_changes(&mut self) -> Result<DifferencePage, FileError> {
        self.page(Offset(u64::MAX), WrittenRows::Changed)
    }

    /// Returns the next page, including the rows that have not changed. Blocks.
    pub fn next_rows(&mut self) -> Result<DifferencePage, FileError> {
        self.page(Offset(u64::MAX), WrittenRows::All)
    }

    /// Adds the next records of a side. Blocks.
    pub(super) fn add(&mut self, side: Side, rows: &[Row]) -> Result<(), FileError> {
        // A table of totals has many updates of few keys.
        let last: hashbrown::HashMap<&[u8], &Row> =
            rows.iter().filter_map(|row| Some((row.record.key.as_deref()?, row))).collect();
        for (key, Row { offset, timestamp, record }) in last {
            let mut position = [0; POSITION_BYTES];
            position[..8].copy_from_slice(&offset.0.to_be_bytes());
            position[8..].copy_from_slice(&timestamp.0.to_be_bytes());
            let headers = match record.headers.as_slice() {
                [] => Vec::new(),
                headers => serde_json::to_vec(headers).expect("plain data has a JSON form"),
            };
            self.push(side, key, position, record.value.as_deref(), &headers);
        }
        if self.is_full() { self.spill() } else { Ok(()) }
    }

    /// The next records that make the old table the new one, without keys that have a new record from `tail` on.
    /// Blocks.
    pub(super) fn page(&mut self, tail: Offset, written: WrittenRows) -> Result<DifferencePage, FileError> {
        if self.file.is_some() && self.rows.buffered_bytes() > 0 {
            self.spill()?;
        }
        let mut records = Vec::new();
        let mut pair = Pair::default();
        let mut changes = RowChanges::default();
        let mut bytes = 0;
        let flow = self.rows.scan(self.file.as_ref(), &mut |key, row| {
            let (side, key) = key.split_last().expect("it ends with its side");
            if pair.key != key {
                if bytes > STEP_BYTES_MAX {
                    return ControlFlow::Break(());
                }
                records.extend(pair.difference(tail, written));
                pair.count(&mut changes);
                pair.rows.iter_mut().for_each(Vec::clear);
                key.clone_into(&mut pair.key);
            }
            row.clone_into(&mut pair.rows[usize::from(*side)]);
            bytes += key.len() + row.len() + ENTRY_BYTES;
            ControlFlow::Continue(())
        })?;
        records.extend(pair.difference(tail, written));
        pair.count(&mut changes);
        Ok(DifferencePage { records, changes, is_last: flow.is_continue() })
    }

    /// A tombstone has only its place.
    fn push(&mut self, side: Side, key: &[u8], position: [u8; POSITION_BYTES], value: Option<&[u8]>, headers: &[u8]) {
        let key = [key, &[side as u8]];
        match value {
            Some(value) => self.rows.push(&key, &[&position, &(value.len() as u64).to_be_bytes(), value, headers]),
            None => self.rows.push(&key, &[&position]),
        }
    }

    fn create_file(&self) -> Result<RunFile, FileError> {
        let (storage, folder) = self.engine.scratch_dir();
        for folder in folder.parent().into_iter().chain([&*folder]) {
            storage.create_dir(folder).map_err(file_error)?;
        }
        RunFile::create(storage, folder.join(format!("rebuild-{}", random_id())))
    }
}

impl Pair {
    fn count(&self, changes: &mut RowChanges) {
        // A tombstone has only its place.
        let [old, new] = self.rows.each_ref().map(|row| row.get(POSITION_BYTES..).unwrap_or_default());
        match (old, new) {
            _ if old == new => {}
            ([], _) => changes.added += 1,
            (_, []) => changes.removed += 1,
            _ => changes.changed += 1,
        }
    }

    fn difference(&self, tail: Offset, written: WrittenRows) -> Option<(Timestamp, Record)> {
        let [old, new] = &self.rows;
        if written == WrittenRows::Changed && old.get(POSITION_BYTES..) == new.get(POSITION_BYTES..) {
            return None;
        }
        let new = decode(&self.key, new);
        match new {
            Some(new) if new.offset >= tail => None,
            Some(new) if new.record.value.is_some() => Some((new.timestamp, new.record)),
            _ => {
                // A header may name the schema of the key.
                let Row { timestamp, mut record, .. } = decode(&self.key, old)?;
                record.value.take()?;
                record.remove_frame_header(RecordPart::Value);
                make_local(&mut record);
                Some((timestamp, record))
            }
        }
    }
}

/// Decodes the row of one side, or returns `None` if that side has no row.
fn decode(key: &[u8], mut bytes: &[u8]) -> Option<Row> {
    let offset = Offset(bytes.try_get_u64().ok()?);
    let timestamp = Timestamp(bytes.get_i64());
    let mut record = Record { key: Some(Bytes::copy_from_slice(key)), ..Record::default() };
    if let Ok(len) = bytes.try_get_u64() {
        record.value = Some(bytes.copy_to_bytes(len as usize));
        if !bytes.is_empty() {
            record.headers = serde_json::from_slice(bytes).expect("the file has checksums");
        }
    }
    Some(Row { offset, timestamp, record })
}
