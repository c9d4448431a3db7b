//! Reads of the state file, and the keys of its tables. `broker/docs/internals/formats/processor-state.md` describes
//! them.
//!
//! A read that fails finds nothing, and notes the failure. So the rules of windows and joins need no error paths: the
//! operator checks for a failure before it returns any result.

use std::collections::BTreeSet;
use std::ops::ControlFlow::{self, Break, Continue};
use std::ops::{Bound, Range};
use std::sync::{Arc, OnceLock};

use levada_extension::EntrySet;

use super::compact::read_part;
use super::{Bounds, GroupPart};
use crate::file::{FileError, StateFile};
use crate::inline::GroupKey;

/// The first byte of a key is its table.
const HEADS: u8 = 0;
const PARTS: u8 = 1;
const ENDS: u8 = 2;
const ENTRIES: u8 = 3;

/// Ends the group in the key of a part. Each byte of the group is raised by one, which UTF-8 has room for.
const GROUP_END: u8 = 0;
/// Replaces the end of an endless part in its key. The bytes of no other end begin with it.
const NO_END: u8 = u8::MAX;

/// The key of what the operator stores with a checkpoint.
pub(super) const OPERATOR_HEAD: &[u8] = &[HEADS, 0];
/// The key of what the store saves with a checkpoint.
pub(super) const STORE_HEAD: &[u8] = &[HEADS, 1];
/// The bytes of an entry's key that name its table and its set.
pub(super) const SET_PREFIX_BYTES: usize = 9;

/// The state at the last checkpoint. It is empty without a file.
#[derive(Default)]
pub(super) struct Saved {
    pub(super) file: Option<Arc<dyn StateFile>>,
    pub(super) failure: OnceLock<FileError>,
}

impl Saved {
    /// Keeps the first failure, which is the cause of later ones.
    pub(super) fn fail(&self, error: FileError) {
        self.failure.get_or_init(|| error);
    }

    /// What `read` makes of the value of a key.
    pub(super) fn get<T>(&self, key: &[u8], read: impl Fn(&[u8]) -> T) -> Option<T> {
        let mut found = None;
        self.read(|file| file.get(key, &mut |value| found = Some(read(value))));
        found
    }

    /// Visits the keys of a table from one on.
    pub(super) fn scan(&self, from: &[u8], mut visit: impl FnMut(&[u8], &[u8]) -> ControlFlow<()>) {
        self.read(|file| {
            file.scan(from, &mut |key, value| if key.first() == from.first() { visit(key, value) } else { Break(()) })
        });
    }

    /// Visits the encoded parts of a group in a range, also those that have expired.
    pub(super) fn scan_group(
        &self,
        group: &str,
        range: Range<Bounds>,
        mut visit: impl FnMut(Bounds, &[u8]) -> ControlFlow<()>,
    ) {
        let from = part_key(group, range.start);
        let prefix = &from[..group.len() + 2];
        self.scan(&from, |key, value| {
            let Some(bounds) = key.strip_prefix(prefix) else { return Break(()) };
            let bounds = self.expect(read_bounds(bounds))?;
            if bounds < range.end { visit(bounds, value) } else { Break(()) }
        });
    }

    /// Whether the file has a part of a group.
    pub(super) fn has_group(&self, group: &str) -> bool {
        let mut is_found = false;
        self.scan_group(group, Bounds::ALL, |_, _| {
            is_found = true;
            Break(())
        });
        is_found
    }

    /// Visits the encoded parts of all groups, in the order of keys and bounds. It begins with the first part of the
    /// group `first`, or after that group.
    pub(super) fn scan_parts(
        &self,
        first: Bound<&str>,
        mut visit: impl FnMut(&GroupKey, Bounds, &[u8]) -> ControlFlow<()>,
    ) {
        let from = match first {
            Bound::Included(group) => part_key(group, Bounds::MIN),
            Bound::Excluded(group) => part_key(group, Bounds::MAX),
            Bound::Unbounded => vec![PARTS],
        };
        let mut buffer = Vec::new();
        self.scan(&from, |key, value| {
            let (group, bounds) = self.expect(split_part_key(key, &mut buffer))?;
            visit(&group.into(), bounds, value)
        });
    }

    /// The first group after a key.
    pub(super) fn group_after(&self, after: Option<&str>) -> Option<GroupKey> {
        let mut next = None;
        self.scan_parts(after.map_or(Bound::Unbounded, Bound::Excluded), |group, _, _| {
            next = Some(group.clone());
            Break(())
        });
        next
    }

    /// Visits the parts that end, from some bounds and a key on: in the order of bounds, and then of keys.
    pub(super) fn scan_ends(&self, from: (Bounds, &str), mut visit: impl FnMut(Bounds, &str) -> ControlFlow<()>) {
        self.scan(&end_key(from.0, from.1), |key, _| {
            let (bounds, group) = self.expect(split_end_key(key))?;
            visit(bounds, group)
        });
    }

    /// The first bounds that are not before `from`.
    pub(super) fn first_bounds(&self, from: Bounds) -> Option<Bounds> {
        let mut first = None;
        self.scan_ends((from, ""), |bounds, _| {
            first = Some(bounds);
            Break(())
        });
        first
    }

    /// Adds the keys after `after` of the groups that have a part with these bounds. Only the first `count` of all keys
    /// stay.
    pub(super) fn add_keys(&self, bounds: Bounds, after: Option<&str>, keys: &mut BTreeSet<GroupKey>, count: usize) {
        self.scan_ends((bounds, after.unwrap_or_default()), |found, key| {
            if found != bounds || (keys.len() == count && keys.last().is_some_and(|last| **last <= *key)) {
                return Break(());
            }
            if Some(key) != after && keys.insert(key.into()) && keys.len() > count {
                keys.pop_last();
            }
            Continue(())
        });
    }

    pub(super) fn decode(&self, bounds: Bounds, value: &[u8]) -> ControlFlow<(), GroupPart> {
        self.expect(read_part(bounds, value))
    }

    fn read(&self, call: impl FnOnce(&dyn StateFile) -> Result<(), FileError>) {
        if let Some(file) = &self.file
            && self.failure.get().is_none()
            && let Err(error) = call(&**file)
        {
            self.fail(error);
        }
    }

    /// Fails if some bytes could not be decoded.
    fn expect<T>(&self, decoded: Option<T>) -> ControlFlow<(), T> {
        let Some(decoded) = decoded else {
            self.fail(FileError::Failed("it has a malformed key or value".to_owned()));
            return Break(());
        };
        Continue(decoded)
    }
}

/// The keys of parts have the order of their groups, and then of their bounds. Zeros at the end of the start are left
/// out.
pub(super) fn part_key(group: &str, bounds: Bounds) -> Vec<u8> {
    let mut key = Vec::with_capacity(group.len() + 18);
    key.push(PARTS);
    key.extend(group.bytes().map(|byte| byte + 1));
    key.push(GROUP_END);
    if bounds.is_endless() {
        key.push(NO_END);
    } else {
        key.extend(ordered_bytes(bounds.end));
    }
    let start = ordered_bytes(bounds.start);
    let length = start.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    key.extend(&start[..length]);
    key
}

pub(super) fn end_key(bounds: Bounds, group: &str) -> Vec<u8> {
    let [end, start] = [bounds.end, bounds.start].map(ordered_bytes);
    [&[ENDS][..], &end, &start, group.as_bytes()].concat()
}

pub(super) fn entry_key(set: EntrySet, key: &[u8]) -> Box<[u8]> {
    [&[ENTRIES][..], &set.0.get().to_be_bytes(), key].concat().into()
}

/// The first key after all entries of a set.
pub(super) fn key_after(set: EntrySet) -> Box<[u8]> {
    entry_key(EntrySet(set.0.saturating_add(1)), &[])
}

/// The reverse of [`entry_key`].
pub(super) fn split_entry_key(key: &[u8]) -> (EntrySet, &[u8]) {
    let (number, rest) = key[1..].split_first_chunk().expect("it has a set");
    (EntrySet(u64::from_be_bytes(*number).try_into().expect("sets are numbered from 1")), rest)
}

fn split_end_key(key: &[u8]) -> Option<(Bounds, &str)> {
    let (end, rest) = key[1..].split_first_chunk()?;
    let (start, group) = rest.split_first_chunk()?;
    let [end, start] = [end, start].map(|time| ordered_number(*time));
    Some((Bounds { end, start }, str::from_utf8(group).ok()?))
}

/// The reverse of [`part_key`]. `buffer` takes the group.
fn split_part_key<'a>(key: &[u8], buffer: &'a mut Vec<u8>) -> Option<(&'a str, Bounds)> {
    let group_end = key.iter().position(|byte| *byte == GROUP_END)?;
    buffer.clear();
    buffer.extend(key[1..group_end].iter().map(|byte| byte - 1));
    Some((str::from_utf8(buffer).ok()?, read_bounds(&key[group_end + 1..])?))
}

fn read_bounds(bytes: &[u8]) -> Option<Bounds> {
    let (end, short_start) = match bytes {
        [NO_END, rest @ ..] => (i64::MAX, rest),
        _ => bytes.split_first_chunk().map(|(end, rest)| (ordered_number(*end), rest))?,
    };
    let mut start = [0; 8];
    start.get_mut(..short_start.len())?.copy_from_slice(short_start);
    Some(Bounds { end, start: ordered_number(start) })
}

/// Bytes that have the order of their numbers.
fn ordered_bytes(number: i64) -> [u8; 8] {
    (number ^ i64::MIN).to_be_bytes()
}

fn ordered_number(bytes: [u8; 8]) -> i64 {
    i64::from_be_bytes(bytes) ^ i64::MIN
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_parts_have_the_order_of_groups_and_bounds_and_are_read_back() {
        let numbers = [i64::MIN, -1, 0, 1, 255, 256, 1 << 55, i64::MAX];
        let mut last = Vec::new();
        for group in ["", "\0", "\0\0", "a", "a\0", "ab", "\u{10FFFF}"] {
            for bounds in numbers.into_iter().flat_map(|end| numbers.map(|start| Bounds { end, start })) {
                let key = part_key(group, bounds);
                assert!(last < key, "{group:?} {bounds:?}");
                assert_eq!(split_part_key(&key, &mut Vec::new()), Some((group, bounds)));
                last = key;
            }
        }
    }
}
