//! Zig-zag varints, the form of numbers in the records of a batch.

/// Reads the number at `at`, and moves `at` to its end. Returns none if it is cut off or has more than 64 bits.
#[inline(always)]
pub(super) fn take(bytes: &[u8], at: &mut usize) -> Option<i64> {
    // Most numbers have one or two bytes.
    let (number, length) = match *bytes.get(*at..)? {
        [first @ ..0x80, ..] => (first.into(), 1),
        [first, second @ ..0x80, ..] => (u64::from(first & 0x7f) | u64::from(second) << 7, 2),
        ref long => read_long(long)?,
    };
    *at += length;
    Some(signed(number))
}

/// The number at the start of the bytes, and its length.
#[inline(never)]
fn read_long(bytes: &[u8]) -> Option<(u64, usize)> {
    let mut number = 0;
    for (index, &byte) in bytes.iter().take(10).enumerate() {
        let shift = 7 * index;
        let bits = u64::from(byte & 0x7f);
        if (bits << shift) >> shift != bits {
            return None;
        }
        number |= bits << shift;
        if byte < 0x80 {
            return Some((number, index + 1));
        }
    }
    None
}

/// Reads the length at `at` and this many bytes, or null. Returns none if they are cut off.
#[inline(always)]
pub(super) fn take_part<'a>(bytes: &'a [u8], at: &mut usize) -> Option<Option<&'a [u8]>> {
    let length = take(bytes, at)?;
    if length == -1 {
        return Some(None);
    }
    let end = at.checked_add(usize::try_from(length).ok()?)?;
    let part = bytes.get(*at..end)?;
    *at = end;
    Some(Some(part))
}

pub(super) fn put(bytes: &mut Vec<u8>, number: i64) {
    let mut rest = ((number << 1) ^ (number >> 63)).cast_unsigned();
    while rest >= 0x80 {
        bytes.push(rest.to_le_bytes()[0] | 0x80);
        rest >>= 7;
    }
    bytes.push(rest.to_le_bytes()[0]);
}

/// Writes a length and the bytes, or null.
pub(super) fn put_part(bytes: &mut Vec<u8>, part: Option<&[u8]>) {
    put(bytes, part.map_or(-1, |part| i64::try_from(part.len()).expect("sizes in memory are below 2^63")));
    bytes.extend_from_slice(part.unwrap_or_default());
}

fn signed(number: u64) -> i64 {
    (number >> 1).cast_signed() ^ -(number & 1).cast_signed()
}
