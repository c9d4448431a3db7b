//! The bytes of a part in the state file, where its key has the bounds. A checkpoint writes most pages of the file
//! again, so its cost follows the file's size. Not here: the bytes in the changelog (`encoding`).

use levada_extension::EntrySet;
use levada_model::{Offset, varint};

use super::encoding::flag;
use super::{Bounds, GroupPart, Origin};

/// The flags of a part.
const IS_WINDOW: u8 = 1;
const IS_IN_SINK: u8 = 2;
const HAS_ACCUMULATOR: u8 = 4;
const HAS_ROW_COUNT: u8 = 8;
const HAS_ENTRIES: u8 = 16;

pub(super) fn put_part(bytes: &mut Vec<u8>, part: &GroupPart) {
    let origin = part.origin;
    bytes.push(
        flag(IS_WINDOW, part.is_window)
            | flag(IS_IN_SINK, part.is_in_sink)
            | flag(HAS_ACCUMULATOR, part.accumulator.is_some())
            | flag(HAS_ROW_COUNT, part.row_count > 0)
            | flag(HAS_ENTRIES, part.entries.is_some()),
    );
    if let Some(accumulator) = &part.accumulator {
        varint::put(bytes, origin.newest.cast_unsigned());
        // The row of a join has the largest first offset and input version, which become 0 here.
        varint::put(bytes, origin.first.0.wrapping_add(1));
        varint::put(bytes, origin.last.0.wrapping_sub(origin.first.0));
        varint::put(bytes, origin.input_version.wrapping_add(1).into());
        varint::put(bytes, accumulator.len() as u64);
        bytes.extend_from_slice(accumulator);
    }
    if part.row_count > 0 {
        varint::put(bytes, part.row_count.into());
    }
    if let Some(set) = part.entries {
        varint::put(bytes, set.0.get());
    }
}

/// Decodes the part with these bounds. Returns `None` if the bytes are malformed.
pub(super) fn read_part(bounds: Bounds, mut value: &[u8]) -> Option<GroupPart> {
    let rest = &mut value;
    let flags = *rest.split_off_first()?;
    let mut part = GroupPart {
        is_window: flags & IS_WINDOW != 0,
        is_in_sink: flags & IS_IN_SINK != 0,
        ..GroupPart::empty(bounds)
    };
    if flags & HAS_ACCUMULATOR != 0 {
        let newest = varint::take(rest).ok()?.cast_signed();
        let first = varint::take(rest).ok()?.wrapping_sub(1);
        let last = first.wrapping_add(varint::take(rest).ok()?);
        let input_version = u32::try_from(varint::take(rest).ok()?).ok()?.wrapping_sub(1);
        part.origin = Origin { newest, first: Offset(first), last: Offset(last), input_version };
        let length = usize::try_from(varint::take(rest).ok()?).ok()?;
        part.accumulator = Some(rest.split_off(..length)?.into());
    }
    if flags & HAS_ROW_COUNT != 0 {
        part.row_count = varint::take(rest).ok()?.try_into().ok()?;
    }
    if flags & HAS_ENTRIES != 0 {
        part.entries = Some(EntrySet(varint::take(rest).ok()?.try_into().ok()?));
    }
    rest.is_empty().then_some(part)
}
