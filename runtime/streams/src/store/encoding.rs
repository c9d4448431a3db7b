//! The bytes of parts and entries in the changelog.

use bytes::{Buf, BufMut, TryGetError};
use levada_extension::EntrySet;
use levada_model::Offset;

use super::{Bounds, GroupPart, Origin};

/// The flags of a change.
const HAS_KEY: u8 = 1;
const HAS_PART: u8 = 2;
const IS_WINDOW: u8 = 4;
const HAS_ACCUMULATOR: u8 = 8;
const IS_IN_SINK: u8 = 16;
const HAS_ROW_COUNT: u8 = 32;
const HAS_ENTRIES: u8 = 64;
/// A change of a set has one of these bytes in place of the flags.
const ENTRY_PUT: u8 = 128;
const ENTRY_DELETED: u8 = 129;
const SET_DROPPED: u8 = 130;

/// The new value of a part, or its removal.
pub(crate) struct Change<'a> {
    /// The group's key, or `None` if it is the same as in the previous change.
    pub(crate) key: Option<&'a [u8]>,
    pub(crate) bounds: Bounds,
    pub(crate) part: Option<GroupPart>,
}

/// A change of a set of entries.
#[derive(Clone, Copy)]
pub(crate) enum SetChange<'a> {
    /// The key of an entry with its new value; none if the entry is deleted.
    Entry(&'a [u8], Option<&'a [u8]>),
    /// All its entries are deleted.
    Dropped,
}

pub(crate) fn put_change(bytes: &mut Vec<u8>, key: Option<&[u8]>, bounds: Bounds, part: Option<&GroupPart>) {
    let part_flags = part.map_or(0, |part| {
        HAS_PART
            | flag(IS_WINDOW, part.is_window)
            | flag(HAS_ACCUMULATOR, part.accumulator.is_some())
            | flag(IS_IN_SINK, part.is_in_sink)
            | flag(HAS_ROW_COUNT, part.row_count > 0)
            | flag(HAS_ENTRIES, part.entries.is_some())
    });
    bytes.put_u8(flag(HAS_KEY, key.is_some()) | part_flags);
    if let Some(key) = key {
        put_sized(bytes, key);
    }
    bytes.put_i64_le(bounds.start);
    bytes.put_i64_le(bounds.end);
    if let Some(GroupPart { origin, accumulator: Some(accumulator), .. }) = part {
        bytes.put_i64_le(origin.newest);
        bytes.put_u64_le(origin.first.0);
        bytes.put_u64_le(origin.last.0);
        bytes.put_u32_le(origin.input_version);
        put_sized(bytes, accumulator);
    }
    if let Some(part) = part.filter(|part| part.row_count > 0) {
        bytes.put_u32_le(part.row_count);
    }
    if let Some(set) = part.and_then(|part| part.entries) {
        bytes.put_u64_le(set.0.get());
    }
}

#[inline]
pub(crate) fn take_change<'a>(rest: &mut &'a [u8]) -> Result<Change<'a>, TryGetError> {
    let flags = rest.try_get_u8()?;
    let key = (flags & HAS_KEY != 0).then(|| take_sized(rest)).transpose()?;
    let bounds = Bounds { start: rest.try_get_i64_le()?, end: rest.try_get_i64_le()? };
    if flags & HAS_PART == 0 {
        return Ok(Change { key, bounds, part: None });
    }
    let mut part = GroupPart {
        is_window: flags & IS_WINDOW != 0,
        is_in_sink: flags & IS_IN_SINK != 0,
        ..GroupPart::empty(bounds)
    };
    if flags & HAS_ACCUMULATOR != 0 {
        part.origin = Origin {
            newest: rest.try_get_i64_le()?,
            first: Offset(rest.try_get_u64_le()?),
            last: Offset(rest.try_get_u64_le()?),
            input_version: rest.try_get_u32_le()?,
        };
        part.accumulator = Some(take_sized(rest)?.into());
    }
    if flags & HAS_ROW_COUNT != 0 {
        part.row_count = rest.try_get_u32_le()?;
    }
    if flags & HAS_ENTRIES != 0 {
        part.entries = rest.try_get_u64_le()?.try_into().ok().map(EntrySet);
    }
    Ok(Change { key, bounds, part: Some(part) })
}

pub(crate) fn put_set_change(bytes: &mut Vec<u8>, set: EntrySet, change: SetChange<'_>) {
    let (kind, key, value) = match change {
        SetChange::Entry(key, value) => (if value.is_some() { ENTRY_PUT } else { ENTRY_DELETED }, Some(key), value),
        SetChange::Dropped => (SET_DROPPED, None, None),
    };
    bytes.put_u8(kind);
    bytes.put_u64_le(set.0.get());
    [key, value].into_iter().flatten().for_each(|content| put_sized(bytes, content));
}

/// Whether the next change is that of a set.
pub(crate) fn is_set_change(rest: &[u8]) -> bool {
    rest.first().is_some_and(|first| *first >= ENTRY_PUT)
}

/// Decodes the next change of a set. Returns `None` if it is malformed.
pub(crate) fn take_set_change<'a>(rest: &mut &'a [u8]) -> Option<(EntrySet, SetChange<'a>)> {
    let kind = rest.try_get_u8().ok()?;
    let set = EntrySet(rest.try_get_u64_le().ok()?.try_into().ok()?);
    let change = match kind {
        ENTRY_PUT => SetChange::Entry(take_sized(rest).ok()?, Some(take_sized(rest).ok()?)),
        ENTRY_DELETED => SetChange::Entry(take_sized(rest).ok()?, None),
        SET_DROPPED => SetChange::Dropped,
        _ => return None,
    };
    Some((set, change))
}

/// The next changes of parts, up to the first other or malformed one.
pub(crate) fn changes_in(mut bytes: &[u8]) -> impl Iterator<Item = Change<'_>> {
    std::iter::from_fn(move || if is_set_change(bytes) { None } else { take_change(&mut bytes).ok() })
}

pub(crate) fn flag(flag: u8, is_set: bool) -> u8 {
    if is_set { flag } else { 0 }
}

pub(crate) fn put_sized(bytes: &mut Vec<u8>, content: &[u8]) {
    bytes.put_u32_le(u32::try_from(content.len()).expect("keys, accumulators and notes are far below 4 GiB"));
    bytes.extend_from_slice(content);
}

pub(crate) fn take_sized<'a>(rest: &mut &'a [u8]) -> Result<&'a [u8], TryGetError> {
    let requested = rest.try_get_u32_le()? as usize;
    let available = rest.len();
    rest.split_off(..requested).ok_or(TryGetError { requested, available })
}
