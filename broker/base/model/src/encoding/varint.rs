//! Numbers of variable length, as in record batches, Kafka's protocol, Avro and Protocol Buffers: seven bits a byte,
//! the lowest first.
//!
//! Signed numbers are zig-zag encoded, so that small negative numbers are short too.

use bytes::BufMut;

/// Why bytes are no number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VarintError {
    /// The bytes end within the number.
    Incomplete,
    /// The number has more than 64 bits.
    TooWide,
}

/// Takes a number from the start of `bytes`.
#[inline]
pub fn take(bytes: &mut &[u8]) -> Result<u64, VarintError> {
    let mut length = 0;
    let number = read(bytes, &mut length)?;
    *bytes = &bytes[length..];
    Ok(number)
}

/// Reads the number at the position `at`, and moves `at` after the number.
#[inline(always)]
pub fn read(bytes: &[u8], at: &mut usize) -> Result<u64, VarintError> {
    // Most numbers have one or two bytes.
    let first = *bytes.get(*at).ok_or(VarintError::Incomplete)?;
    *at += 1;
    if first < 0x80 {
        return Ok(first.into());
    }
    let second = *bytes.get(*at).ok_or(VarintError::Incomplete)?;
    *at += 1;
    let mut number = u64::from(first & 0x7f) | u64::from(second & 0x7f) << 7;
    if second < 0x80 {
        return Ok(number);
    }
    for shift in (14..u64::BITS).step_by(7) {
        let byte = *bytes.get(*at).ok_or(VarintError::Incomplete)?;
        *at += 1;
        if shift == 63 && byte > 1 {
            break;
        }
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(VarintError::TooWide)
}

#[inline(always)]
pub fn put(bytes: &mut impl BufMut, number: u64) {
    match number {
        ..0x80 => bytes.put_u8(number as u8),
        0x80..0x4000 => bytes.put_slice(&[number as u8 | 0x80, (number >> 7) as u8]),
        _ => put_long(bytes, number),
    }
}

#[inline(never)]
fn put_long(bytes: &mut impl BufMut, mut number: u64) {
    while number >= 0x80 {
        bytes.put_u8(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.put_u8(number as u8);
}

#[inline(always)]
pub fn put_signed(bytes: &mut impl BufMut, number: i64) {
    put(bytes, zigzag(number));
}

/// The number of bytes that [`put_signed`] appends.
#[inline]
pub fn signed_size(number: i64) -> usize {
    match zigzag(number) {
        ..0x80 => 1,
        0x80..0x4000 => 2,
        long => long.ilog2() as usize / 7 + 1,
    }
}

/// The signed number that a result of [`take`] or [`read`] stands for.
#[inline]
pub fn signed(number: u64) -> i64 {
    (number >> 1).cast_signed() ^ -(number & 1).cast_signed()
}

#[inline]
fn zigzag(number: i64) -> u64 {
    ((number << 1) ^ (number >> 63)).cast_unsigned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(number: i64) -> Vec<u8> {
        let mut bytes = Vec::new();
        put_signed(&mut bytes, number);
        bytes
    }

    #[test]
    fn numbers_are_written_as_protocol_buffers_document_them() {
        for (number, bytes) in [(0, &[0][..]), (-1, &[1]), (1, &[2]), (-2, &[3]), (63, &[126]), (64, &[128, 1])] {
            assert_eq!(written(number), bytes, "{number}");
        }
        assert_eq!([signed_size(i64::MIN), signed_size(i64::MAX)], [10, 10]);
    }

    #[test]
    fn numbers_of_every_size_are_read_back() {
        let wide = (0..63).flat_map(|shift| [1_i64 << shift, -(1 << shift), (1 << shift) - 1]);
        for number in wide.chain([i64::MIN, i64::MAX]) {
            let bytes = written(number);
            assert_eq!(bytes.len(), signed_size(number), "{number}");
            let mut rest = &bytes[..];
            assert_eq!(take(&mut rest).map(signed), Ok(number));
            assert!(rest.is_empty(), "{number}");
            assert_eq!(read(&bytes[..bytes.len() - 1], &mut 0), Err(VarintError::Incomplete));
        }
    }

    #[test]
    fn numbers_with_more_than_64_bits_are_rejected() {
        assert_eq!(read(&[0xff; 11], &mut 0), Err(VarintError::TooWide));
        assert_eq!(read(&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 2], &mut 0), Err(VarintError::TooWide));
    }
}
