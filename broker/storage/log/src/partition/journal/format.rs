//! The bytes of the journal: `broker/docs/internals/formats/journal.md`. Not here: when they are written.

use std::ops::Range;
use std::path::Path;

use bytes::{Buf, BufMut, Bytes};
use levada_model::Offset;

use super::{JOURNAL_BYTES_MAX, NewEntry};
use crate::checksum::{CRC_BYTES, strip_crc};
use crate::storage::{open_for_reading, read_start};
use crate::{File, LogIdentity, OpenError, StorageError, crc32c};

/// The two slots with the generation, in blocks of their own.
pub(super) const SLOTS_AT: [u64; 2] = [0, 4096];
pub(super) const ENTRIES_AT: u64 = 8192;
pub(super) const END_MARK_BYTES: u64 = entry_bytes(0) as u64;

const MAGIC: u32 = u32::from_be_bytes(*b"LVJN");
const VERSION: u16 = 1;
const SLOT_BYTES: usize = 4 + 2 + 2 + 8 + CRC_BYTES;
/// Generation, length, synced end, identity, segment, position, next offset.
const HEAD_BYTES: usize = 8 + 4 + 8 + LogIdentity::BYTES + 8 + 8 + 8;
/// Entries begin at multiples of this, so the search for one is short.
const ALIGNMENT: usize = 8;

/// What a journal file has.
#[derive(Debug, Default)]
pub struct JournalContents {
    /// The entries that count, oldest first.
    pub entries: Vec<JournalEntry>,
    /// The positions of bytes that were synced and cannot be read. A torn write at the end is no damage.
    pub damage: Vec<Range<u64>>,
    /// The slot whose generation counts.
    pub(super) valid_slot: usize,
}

/// Batches of a log, and their place in a segment.
#[derive(Debug)]
pub struct JournalEntry {
    pub log: LogIdentity,
    /// The offset in the name of the segment.
    pub base_offset: Offset,
    /// Where the batches begin in the segment.
    pub position: u64,
    /// The offset after the batches.
    pub next_offset: Offset,
    pub bytes: Bytes,
    /// The whole entry, as it is in the file.
    stored: Bytes,
}

/// An entry or an end mark.
struct Parsed {
    entry: Option<JournalEntry>,
    /// The journal was synced up to here when it was written.
    synced_end: u64,
    size_bytes: usize,
}

impl JournalContents {
    /// Reads a journal file without changing it. A broker that writes it meanwhile can make it look damaged.
    ///
    /// # Errors
    /// When it cannot be read, or a newer program wrote it.
    pub fn read(path: &Path) -> Result<Self, OpenError> {
        Self::of(&*open_for_reading(path).map_err(StorageError::at("open", path))?, path)
    }

    pub(super) fn of(file: &dyn File, path: &Path) -> Result<Self, OpenError> {
        // No append is as large as a journal, so what lies beyond this was not written here.
        let length = file.len().map_err(StorageError::at("measure", path))?.min(2 * JOURNAL_BYTES_MAX);
        let bytes = read_start(file, length).map_err(StorageError::at("read", path))?;
        let slots = SLOTS_AT.map(|at| bytes.get(at as usize..).and_then(parse_slot));
        match slots.iter().enumerate().find_map(|(slot, found)| Some((slot, (*found)?))) {
            Some((valid_slot, (VERSION, generation))) => Ok(Self { valid_slot, ..scan(&bytes.into(), generation) }),
            Some((_, (version, _))) => Err(OpenError::Inconsistent {
                path: path.display().to_string(),
                detail: format!("journal version {version} is from a newer binary; this one knows {VERSION}"),
            }),
            None => Ok(Self { damage: (length > 0).then_some(0..length).into_iter().collect(), ..Self::default() }),
        }
    }
}

/// A journal without entries.
pub(super) fn new_file(generation: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    for at in SLOTS_AT {
        bytes.resize(at as usize, 0);
        bytes.extend(slot(generation));
    }
    bytes.resize(ENTRIES_AT as usize, 0);
    bytes
}

/// A journal with only these entries, which are of one generation.
pub(super) fn file_with(entries: &[&JournalEntry]) -> Vec<u8> {
    let generation = (&entries[0].stored[..]).get_u64();
    let mut bytes = new_file(generation);
    entries.iter().for_each(|entry| bytes.put_slice(&entry.stored));
    bytes.extend(end_mark(generation, bytes.len() as u64));
    bytes
}

pub(super) fn slot(generation: u64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(SLOT_BYTES);
    bytes.put_u32(MAGIC);
    bytes.put_u16(VERSION);
    bytes.put_u16(0);
    bytes.put_u64(generation);
    bytes.put_u32(crc32c(&bytes));
    bytes
}

pub(super) fn put_entry(bytes: &mut Vec<u8>, generation: u64, synced_end: u64, entry: &NewEntry<'_>) {
    let length: usize = entry.batches.iter().map(|batch| batch.bytes().len()).sum();
    let start = begin_entry(bytes, generation, length, synced_end);
    LogIdentity::put(Some(entry.identity), bytes);
    bytes.put_u64(entry.base_offset.0);
    bytes.put_u64(entry.position);
    bytes.put_u64(entry.batches.last().expect("an entry has batches").header().next_offset().0);
    entry.batches.iter().for_each(|batch| bytes.put_slice(batch.bytes()));
    end_entry(bytes, start, length);
}

/// An entry without a log, which only says how far the journal is synced.
pub(super) fn end_mark(generation: u64, synced_end: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    begin_entry(&mut bytes, generation, 0, synced_end);
    end_entry(&mut bytes, 0, 0);
    bytes
}

const fn entry_bytes(length: usize) -> usize {
    (HEAD_BYTES + length + CRC_BYTES).next_multiple_of(ALIGNMENT)
}

/// Returns where the entry begins in `bytes`.
fn begin_entry(bytes: &mut Vec<u8>, generation: u64, length: usize, synced_end: u64) -> usize {
    let start = bytes.len();
    bytes.reserve(entry_bytes(length));
    bytes.put_u64(generation);
    bytes.put_u32(u32::try_from(length).expect("entries are small"));
    bytes.put_u64(synced_end);
    start
}

fn end_entry(bytes: &mut Vec<u8>, start: usize, length: usize) {
    bytes.resize(start + entry_bytes(length) - CRC_BYTES, 0);
    bytes.put_u32(crc32c(&bytes[start..]));
}

/// The version and the generation.
fn parse_slot(bytes: &[u8]) -> Option<(u16, u64)> {
    let mut body = strip_crc(bytes.get(..SLOT_BYTES)?)?;
    let magic = body.get_u32();
    let version = body.get_u16();
    let _flags = body.get_u16();
    (magic == MAGIC).then(|| (version, body.get_u64()))
}

/// What begins with the generation at `at`, if it is whole.
fn parse_entry(file: &Bytes, at: usize) -> Option<Parsed> {
    let length = file.get(at + 8..at + 12)?.get_u32() as usize;
    let size_bytes = entry_bytes(length);
    let mut head = &strip_crc(file[at..].get(..size_bytes)?)?[12..];
    let synced_end = head.get_u64();
    let entry = LogIdentity::take(&mut head).map(|log| JournalEntry {
        log,
        base_offset: Offset(head.get_u64()),
        position: head.get_u64(),
        next_offset: Offset(head.get_u64()),
        bytes: file.slice(at + HEAD_BYTES..at + HEAD_BYTES + length),
        stored: file.slice(at..at + size_bytes),
    });
    Some(Parsed { entry, synced_end, size_bytes })
}

/// The first whole entry of the generation at or after `from`, and its position.
fn find_entry(file: &Bytes, generation: u64, from: usize) -> Option<(usize, Parsed)> {
    let (words, _) = file.get(from..)?.as_chunks::<ALIGNMENT>();
    let starts = words.iter().enumerate().filter(|(_, word)| u64::from_be_bytes(**word) == generation);
    starts.map(|(index, _)| from + index * ALIGNMENT).find_map(|at| Some((at, parse_entry(file, at)?)))
}

fn scan(file: &Bytes, generation: u64) -> JournalContents {
    let mut found = Vec::new();
    let mut next = ENTRIES_AT as usize;
    while let Some((at, parsed)) = find_entry(file, generation, next) {
        let gap = next as u64..at as u64;
        next = at + parsed.size_bytes;
        found.push((gap, parsed));
    }
    let synced_end = found.iter().map(|(_, parsed)| parsed.synced_end).max().unwrap_or_default();
    let mut contents = JournalContents::default();
    for (gap, parsed) in found {
        if !gap.is_empty() {
            if gap.start >= synced_end {
                break;
            }
            contents.damage.push(gap);
        }
        contents.entries.extend(parsed.entry);
    }
    contents
}
