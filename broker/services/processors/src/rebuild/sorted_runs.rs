//! Sorts more entries than fit in memory: each full buffer becomes a sorted run in a temporary file, and a scan merges
//! the runs. Keys are ordered by their length, and then by their bytes. Not here: what the entries mean
//! (`differences`).

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::ops::ControlFlow;
use std::vec;

use levada_extension::VisitEntry;
use levada_streams::FileError;

use super::run_file::{BlockPlace, RunFile};

/// A run is stored and read in blocks of about this size.
const BLOCK_BYTES: usize = 28 << 10;
/// A larger value is stored outside of the blocks, because a scan keeps one block of each run in memory.
const INLINE_BYTES_MAX: usize = 4 << 10;
/// An entry begins with the lengths of its key and its value, and whether the value is a [`BlockPlace`].
const HEAD_BYTES: usize = 9;

/// The entries. A scan gives those of one key in the order of their arrival, and may leave out all but the last one.
#[derive(Default)]
pub(super) struct SortedRuns {
    /// The entries that are in no run yet.
    buffer: Vec<u8>,
    /// The [`rank`] and the start of each of them.
    slots: Vec<(u64, usize)>,
    /// The blocks of each run.
    runs: Vec<Vec<BlockPlace>>,
    scan: Option<Scan>,
}

enum Scan {
    /// The next slot.
    Buffer(usize),
    Runs(BinaryHeap<Reverse<Cursor>>),
}

/// The next entry of a run.
struct Cursor {
    rank: u64,
    block: Vec<u8>,
    at: usize,
    /// A later run has a higher number.
    run: usize,
    /// The blocks after this one.
    rest: vec::IntoIter<BlockPlace>,
}

struct Entry<'a> {
    key: &'a [u8],
    value: &'a [u8],
    is_outside: bool,
}

impl SortedRuns {
    /// The key and the value are the concatenations of their parts. It does not block.
    pub(super) fn push(&mut self, key: &[&[u8]], value: &[&[u8]]) {
        let start = self.buffer.len();
        write_entry(&mut self.buffer, key, value, false);
        self.slots.push((rank(Entry::at(&self.buffer, start).key), start));
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        self.buffer.len() + size_of_val(&*self.slots)
    }

    /// Moves the buffered entries to the file, which must be the same in all calls.
    pub(super) fn spill(&mut self, file: &mut RunFile) -> Result<(), FileError> {
        self.sort();
        self.write_run(file)?;
        self.buffer.clear();
        self.slots.clear();
        Ok(())
    }

    /// Visits the next entries, until `visit` breaks at one, with which the next call begins. After the last entry, the
    /// next call begins with the first one. With a file, all entries must be spilled.
    pub(super) fn scan(&mut self, file: Option<&RunFile>, visit: VisitEntry<'_>) -> Result<ControlFlow<()>, FileError> {
        let mut scan = match (self.scan.take(), file) {
            (Some(scan), _) => scan,
            (None, Some(file)) => {
                let cursors =
                    self.runs.iter().enumerate().map(|(run, blocks)| Cursor::open(file, run, blocks).map(Reverse));
                Scan::Runs(cursors.collect::<Result<_, _>>()?)
            }
            (None, None) => {
                self.sort();
                Scan::Buffer(0)
            }
        };
        let flow = match &mut scan {
            Scan::Runs(cursors) => merge(cursors, file.expect("runs are in a file"), visit)?,
            Scan::Buffer(next) => self.slots[*next..].iter().try_for_each(|(_, start)| {
                let entry = Entry::at(&self.buffer, *start);
                visit(entry.key, entry.value)?;
                *next += 1;
                ControlFlow::Continue(())
            }),
        };
        self.scan = flow.is_break().then_some(scan);
        Ok(flow)
    }

    /// Keeps only the last entry of each key.
    fn sort(&mut self) {
        let Self { buffer, slots, .. } = self;
        slots.sort_unstable_by(|first, second| compare(buffer, *first, *second).then(second.1.cmp(&first.1)));
        slots.dedup_by(|first, second| compare(buffer, *first, *second).is_eq());
    }

    fn write_run(&mut self, file: &mut RunFile) -> Result<(), FileError> {
        let mut locations = Vec::new();
        let mut block = Vec::with_capacity(BLOCK_BYTES + INLINE_BYTES_MAX);
        for (index, (_, start)) in self.slots.iter().enumerate() {
            let Entry { key, value, .. } = Entry::at(&self.buffer, *start);
            if value.len() > INLINE_BYTES_MAX {
                write_entry(&mut block, &[key], &[&file.append(value)?.encode()], true);
            } else {
                block.extend_from_slice(&self.buffer[*start..][..HEAD_BYTES + key.len() + value.len()]);
            }
            if block.len() >= BLOCK_BYTES || index + 1 == self.slots.len() {
                locations.push(file.append(&block)?);
                block.clear();
            }
        }
        if !locations.is_empty() {
            self.runs.push(locations);
        }
        Ok(())
    }
}

impl Cursor {
    fn open(file: &RunFile, run: usize, blocks: &[BlockPlace]) -> Result<Self, FileError> {
        let mut cursor = Self { rank: 0, block: Vec::new(), at: 0, run, rest: Vec::from(blocks).into_iter() };
        cursor.advance(file, 0)?;
        Ok(cursor)
    }

    /// Returns false at the end of the run.
    fn advance(&mut self, file: &RunFile, bytes: usize) -> Result<bool, FileError> {
        self.at += bytes;
        if self.at == self.block.len() {
            let Some(location) = self.rest.next() else { return Ok(false) };
            file.read(location, &mut self.block)?;
            self.at = 0;
        }
        self.rank = rank(self.entry().key);
        Ok(true)
    }

    fn entry(&self) -> Entry<'_> {
        Entry::at(&self.block, self.at)
    }
}

impl Ord for Cursor {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_key = self.rank.cmp(&other.rank).then_with(|| compare_keys(self.entry().key, other.entry().key));
        by_key.then(self.run.cmp(&other.run))
    }
}

impl PartialOrd for Cursor {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Cursor {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Cursor {}

impl<'a> Entry<'a> {
    fn at(bytes: &'a [u8], start: usize) -> Self {
        let (head, rest) = bytes[start..].split_first_chunk::<HEAD_BYTES>().expect("an entry begins there");
        let (key, rest) = rest.split_at(u32::from_le_bytes([head[0], head[1], head[2], head[3]]) as usize);
        let value = &rest[..u32::from_le_bytes([head[4], head[5], head[6], head[7]]) as usize];
        Self { key, value, is_outside: head[8] != 0 }
    }
}

fn merge(
    cursors: &mut BinaryHeap<Reverse<Cursor>>,
    file: &RunFile,
    visit: VisitEntry<'_>,
) -> Result<ControlFlow<()>, FileError> {
    let mut large = Vec::new();
    while let Some(mut first) = cursors.peek_mut() {
        let Entry { key, value, is_outside } = first.0.entry();
        if is_outside {
            file.read(BlockPlace::decode(value), &mut large)?;
        }
        if visit(key, if is_outside { &large } else { value }).is_break() {
            return Ok(ControlFlow::Break(()));
        }
        let bytes = HEAD_BYTES + key.len() + value.len();
        if !first.0.advance(file, bytes)? {
            // The heap compares it once more, so it must still have an entry.
            first.0.at -= bytes;
            PeekMut::pop(first);
        }
    }
    Ok(ControlFlow::Continue(()))
}

fn write_entry(bytes: &mut Vec<u8>, key: &[&[u8]], value: &[&[u8]], is_outside: bool) {
    for parts in [key, value] {
        let len: usize = parts.iter().map(|part| part.len()).sum();
        bytes.extend_from_slice(&u32::try_from(len).expect("a record is smaller than a batch").to_le_bytes());
    }
    bytes.push(is_outside.into());
    key.iter().chain(value).for_each(|part| bytes.extend_from_slice(part));
}

/// A number that has the order of the keys, except that keys which begin alike share it.
fn rank(key: &[u8]) -> u64 {
    if key.len() >= usize::from(u8::MAX) {
        return u64::MAX;
    }
    let mut bytes = [key.len() as u8, 0, 0, 0, 0, 0, 0, 0];
    let count = key.len().min(7);
    bytes[1..=count].copy_from_slice(&key[..count]);
    u64::from_be_bytes(bytes)
}

fn compare(buffer: &[u8], first: (u64, usize), second: (u64, usize)) -> Ordering {
    first.0.cmp(&second.0).then_with(|| compare_keys(Entry::at(buffer, first.1).key, Entry::at(buffer, second.1).key))
}

fn compare_keys(first: &[u8], second: &[u8]) -> Ordering {
    first.len().cmp(&second.len()).then_with(|| first.cmp(second))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use super::*;

    #[test]
    fn scans_in_pages_give_the_last_value_of_each_key_in_order_with_and_without_a_file() {
        let folder = tempfile::tempdir().unwrap();
        let file = RunFile::create(Arc::new(levada_log::DiskStorage), folder.path().join("runs")).unwrap();
        for mut file in [None, Some(file)] {
            let mut runs = SortedRuns::default();
            let mut expected = BTreeMap::new();
            for number in 0..3_000_usize {
                let id = number * 7_919 % 701;
                let key = format!("{}{id}", "k".repeat([0, 9, 300][id % 3])).into_bytes();
                let value = number.to_string().repeat(if number % 50 == 0 { 3_000 } else { 20 }).into_bytes();
                runs.push(&[&key], &[&value]);
                expected.insert((key.len(), key), value);
                if let Some(file) = &mut file
                    && number % 1_000 == 999
                {
                    runs.spill(file).unwrap();
                }
            }
            let expected: Vec<_> = expected.into_iter().map(|((_, key), value)| (key, value)).collect();
            for _ in 0..2 {
                let mut found: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
                let mut visits = 0;
                let visit: VisitEntry<'_> = &mut |key, value| {
                    visits += 1;
                    if visits % 100 == 0 {
                        return ControlFlow::Break(());
                    }
                    found.pop_if(|last| last.0 == key);
                    found.push((key.to_vec(), value.to_vec()));
                    ControlFlow::Continue(())
                };
                while runs.scan(file.as_ref(), visit).unwrap().is_break() {}
                assert_eq!(found, expected);
            }
        }
    }
}
