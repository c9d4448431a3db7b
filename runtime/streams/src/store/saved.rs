//! Reads of the state file, and the keys of its tables. `broker/docs/internals/formats/processor-state.md` describes
//! them.
//!
//! A read that fails finds nothing, and notes the failure. So the rules of windows and joins need no error paths: the
//! operator checks for a failure before it returns any result.

use std::collections::BTreeSet;
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::{Arc, OnceLock};

use levada_extension::EntrySet;

use super::compact::take_part;
use super::{Bounds, GroupPart};
use crate::file::{FileError, StateFile};
use crate::inline::GroupKey;

/// The first byte of a key is its table.
const HEADS: u8 = 0;
const GROUPS: u8 = 1;
const ENDS: u8 = 2;
const ENTRIES: u8 = 3;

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

    /// The parts of a group, also those that have expired.
    pub(super) fn parts_of(&self, key: &str) -> Option<Vec<GroupPart>> {
        self.get(&group_key(key), |value| self.decode_parts(value))
    }

    /// Visits the keys and the encoded parts of the groups from a key on.
    pub(super) fn scan_groups(&self, from: &str, mut visit: impl FnMut(&str, &[u8]) -> ControlFlow<()>) {
        self.scan(&group_key(from), |key, value| visit(self.expect(str::from_utf8(&key[1..]).ok())?, value));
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

    pub(super) fn decode_parts(&self, mut value: &[u8]) -> Vec<GroupPart> {
        let mut parts = Vec::with_capacity(1);
        while !value.is_empty()
            && let Continue(part) = self.expect(take_part(&mut value))
        {
            parts.push(part);
        }
        parts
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

pub(super) fn group_key(key: &str) -> Vec<u8> {
    [&[GROUPS], key.as_bytes()].concat()
}

pub(super) fn end_key(bounds: Bounds, group: &str) -> Vec<u8> {
    let [end, start] = [bounds.end, bounds.start].map(|time| (time ^ i64::MIN).to_be_bytes());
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
    let [end, start] = [end, start].map(|time| i64::from_be_bytes(*time) ^ i64::MIN);
    Some((Bounds { end, start }, str::from_utf8(group).ok()?))
}
