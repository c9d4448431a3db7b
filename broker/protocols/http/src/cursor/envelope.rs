//! The common format of all cursors: base64url of a version (one byte), a body, and a checksum.
//!
//! The checksum is the first 4 bytes of the SHA-256 of everything before it. It detects accidental changes; it protects
//! nothing, because a cursor grants no access. Single numbers in a body are LEB128.
//!
//! A cursor is sent in a URL, and has to fit with all partitions that a topic may have. So partition numbers are
//! written as runs of consecutive numbers, and the numbers that belong to each partition in blocks of 64: the smallest
//! of the block | how many bits the differences to it need (one byte) | each difference with so many bits, the lowest
//! first.
//!
//! Offsets that are all the same would need nearly no space, so a short text could use much memory. Therefore each
//! offset after the first [`FREE_PARTITIONS`] of a cursor takes at least a byte.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use levada_model::limits::{JSON_INTEGER_MAX, PARTITIONS_MAX};
use levada_model::{Offset, PartitionIndex, TopicId, varint};
use sha2::{Digest, Sha256};
use uuid::Uuid;

/// Numbers that are packed with the same number of bits.
const BLOCK_NUMBERS: usize = 64;
/// Partitions of a cursor whose offsets may take less than a byte.
const FREE_PARTITIONS: usize = 10 * PARTITIONS_MAX as usize;
const CHECK_BYTES: usize = 4;
const ID_BYTES: usize = 16;

/// A cursor that is being written.
pub(super) struct Writer {
    bytes: Vec<u8>,
    /// How many partitions were written.
    partitions: usize,
}

impl Writer {
    pub(super) fn new(version: u8, bytes_about: usize) -> Self {
        let mut bytes = Vec::with_capacity(1 + bytes_about + CHECK_BYTES);
        bytes.push(version);
        Self { bytes, partitions: 0 }
    }

    pub(super) fn number(&mut self, number: u64) {
        varint::put(&mut self.bytes, number);
    }

    pub(super) fn id(&mut self, id: TopicId) {
        self.bytes.extend_from_slice(id.0.as_bytes());
    }

    /// Text with its length before it.
    pub(super) fn text(&mut self, text: &str) {
        self.number(text.len() as u64);
        self.bytes.extend_from_slice(text.as_bytes());
    }

    /// Partitions of a topic, in order.
    pub(super) fn partitions(&mut self, partitions: &[PartitionIndex]) {
        assert!(partitions.is_sorted_by(|a, b| a < b), "partitions are in order and named once");
        self.partitions += partitions.len();
        self.number(runs(partitions).count() as u64);
        let mut least = 0;
        for run in runs(partitions) {
            self.number(u64::from(run[0].0) - least);
            self.number(run.len() as u64 - 1);
            least = u64::from(run[0].0) + run.len() as u64;
        }
    }

    /// An offset for each partition that was written last.
    pub(super) fn offsets(&mut self, offsets: &[u64]) {
        self.packed(offsets, least_width(self.partitions));
    }

    /// A number for each partition that was written last.
    pub(super) fn numbers(&mut self, numbers: &[u64]) {
        self.packed(numbers, 0);
    }

    fn packed(&mut self, numbers: &[u64], least_width: u32) {
        for block in numbers.chunks(BLOCK_NUMBERS) {
            let least = block.iter().min().copied().unwrap_or_default();
            let widest = block.iter().map(|number| number - least).max().unwrap_or_default();
            let width = widest.bit_width().max(least_width);
            self.number(least);
            self.bytes.push(width as u8);
            let mut bits = 0_u128;
            let mut have = 0;
            for number in block {
                bits |= u128::from(number - least) << have;
                have += width;
                while have >= 8 {
                    self.bytes.push(bits as u8);
                    bits >>= 8;
                    have -= 8;
                }
            }
            if have > 0 {
                self.bytes.push(bits as u8);
            }
        }
    }

    pub(super) fn finish(mut self) -> String {
        let check = check(&self.bytes);
        self.bytes.extend_from_slice(&check);
        URL_SAFE_NO_PAD.encode(self.bytes)
    }
}

/// The body of a cursor that is being read. The functions return none if the body has something else.
pub(super) struct Reader {
    body: Vec<u8>,
    at: usize,
    /// How many partitions were read.
    partitions: usize,
}

impl Reader {
    /// The body of a cursor; none if the version is another one or the checksum is wrong.
    pub(super) fn open(text: &str, version: u8) -> Option<Self> {
        let mut body = URL_SAFE_NO_PAD.decode(text).ok()?;
        let found = body.split_off(body.len().checked_sub(CHECK_BYTES)?);
        (body.first() == Some(&version) && check(&body)[..] == found).then_some(Self { body, at: 1, partitions: 0 })
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.at == self.body.len()
    }

    pub(super) fn number(&mut self) -> Option<u64> {
        varint::read(&self.body, &mut self.at).ok().filter(|number| i64::try_from(*number).is_ok())
    }

    pub(super) fn id(&mut self) -> Option<TopicId> {
        Uuid::from_slice(self.bytes(ID_BYTES)?).ok().map(TopicId)
    }

    pub(super) fn text(&mut self) -> Option<&str> {
        let length = usize::try_from(self.number()?).ok()?;
        std::str::from_utf8(self.bytes(length)?).ok()
    }

    fn partition(&mut self, least: &mut u64) -> Option<PartitionIndex> {
        let number = least.checked_add(self.number()?).filter(|number| *number < u64::from(PARTITIONS_MAX))?;
        *least = number + 1;
        u32::try_from(number).ok().map(PartitionIndex)
    }

    /// Partitions of a topic, in order.
    pub(super) fn partitions(&mut self) -> Option<Vec<PartitionIndex>> {
        let mut partitions = Vec::new();
        let mut least = 0;
        for _ in 0..self.number()? {
            partitions.push(self.partition(&mut least)?);
            for _ in 0..self.number()? {
                partitions.push(self.next_partition(&mut least)?);
            }
        }
        self.partitions += partitions.len();
        Some(partitions)
    }

    pub(super) fn numbers(&mut self, count: usize) -> Option<Vec<u64>> {
        self.packed(count, 0)
    }

    fn packed(&mut self, count: usize, least_width: u32) -> Option<Vec<u64>> {
        let mut numbers = Vec::with_capacity(count);
        while numbers.len() < count {
            let in_block = BLOCK_NUMBERS.min(count - numbers.len());
            let least = self.number()?;
            let width = u32::from(*self.bytes(1)?.first()?);
            if !(least_width..=u64::BITS).contains(&width) {
                return None;
            }
            let packed = self.bytes((in_block * width as usize).div_ceil(8))?;
            let mut bits = 0_u128;
            let mut have = 0;
            let mut next = packed.iter();
            for _ in 0..in_block {
                while have < width {
                    bits |= u128::from(*next.next()?) << have;
                    have += 8;
                }
                let above = (bits & ((1 << width) - 1)) as u64;
                numbers.push(least.checked_add(above)?);
                bits >>= width;
                have -= width;
            }
        }
        Some(numbers)
    }

    pub(super) fn offsets(&mut self, count: usize) -> Option<Vec<Offset>> {
        let numbers = self.packed(count, least_width(self.partitions))?;
        let are_offsets = numbers.iter().all(|number| *number <= JSON_INTEGER_MAX);
        are_offsets.then(|| numbers.into_iter().map(Offset).collect())
    }

    /// The partition after the last one.
    fn next_partition(&mut self, least: &mut u64) -> Option<PartitionIndex> {
        let number = Some(*least).filter(|number| *number < u64::from(PARTITIONS_MAX))?;
        *least = number + 1;
        u32::try_from(number).ok().map(PartitionIndex)
    }

    fn bytes(&mut self, count: usize) -> Option<&[u8]> {
        let bytes = self.body.get(self.at..self.at.checked_add(count)?)?;
        self.at += count;
        Some(bytes)
    }
}

/// Fewest bits for each offset of a topic, after this many partitions in the cursor.
fn least_width(partitions: usize) -> u32 {
    if partitions > FREE_PARTITIONS { 8 } else { 0 }
}

fn check(bytes: &[u8]) -> [u8; CHECK_BYTES] {
    let digest = Sha256::digest(bytes);
    [digest[0], digest[1], digest[2], digest[3]]
}

/// The runs of consecutive partitions.
fn runs(partitions: &[PartitionIndex]) -> impl Iterator<Item = &[PartitionIndex]> {
    partitions.chunk_by(|a, b| a.0 + 1 == b.0)
}

/// Tests that apply to every kind of cursor.
#[cfg(test)]
pub(super) mod tests {
    use std::fmt::Debug;

    use proptest::prelude::{Strategy, any};

    use super::*;

    /// An offset for each partition that a topic may have: any below 2^36, which is twenty years of a million records a
    /// second, if not all are alike.
    pub(in crate::cursor) fn any_offsets() -> impl Strategy<Value = Vec<u64>> {
        (any::<u64>(), 0..=36_u32).prop_map(|(seed, bits)| {
            let offsets = (0..PARTITIONS_MAX).map(|at| {
                let mixed = (seed ^ u64::from(at)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
                mixed.rotate_left(29).wrapping_mul(seed | 1) & ((1 << bits) - 1)
            });
            offsets.collect()
        })
    }

    /// A cursor with any body and a right checksum.
    pub(in crate::cursor) fn forged(version: u8, body: &[u8]) -> String {
        let mut cursor = Writer::new(version, body.len());
        cursor.bytes.extend_from_slice(body);
        cursor.finish()
    }

    /// Checks that a cursor is decoded to the same value, and needs no escapes in a URL.
    pub(in crate::cursor) fn assert_round_trip<T: PartialEq + Debug>(
        value: &T,
        encode: impl Fn(&T) -> String,
        decode: impl Fn(&str) -> Option<T>,
    ) {
        let text = encode(value);
        assert!(text.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_'), "{text}");
        assert_eq!(decode(&text).as_ref(), Some(value));
    }

    /// A cursor with another character at one index is invalid.
    pub(in crate::cursor) fn is_rejected_if_changed<T: PartialEq + Debug>(
        text: &str,
        at: proptest::sample::Index,
        with: &str,
        decode: impl Fn(&str) -> Option<T>,
    ) {
        let at = at.index(text.len());
        let mut mangled = text.to_owned();
        mangled.replace_range(at..=at, with);
        assert!(mangled == text || decode(&mangled).is_none(), "{mangled}");
    }

    /// A cursor of topics that have as many partitions as are allowed.
    fn cursor_of_topics(count: usize) -> String {
        let all: Vec<_> = (0..PARTITIONS_MAX).map(PartitionIndex).collect();
        let mut cursor = Writer::new(9, 0);
        for _ in 0..count {
            cursor.partitions(&all);
            cursor.offsets(&vec![7; all.len()]);
        }
        cursor.finish()
    }

    #[test]
    fn a_short_text_does_not_become_much_memory() {
        let few = cursor_of_topics(10);
        let many = cursor_of_topics(40);
        assert!(few.len() < 10_000 && many.len() > 30 * PARTITIONS_MAX as usize, "{} {}", few.len(), many.len());
        let mut read = Reader::open(&many, 9).expect("a cursor");
        for _ in 0..40 {
            let partitions = read.partitions().expect("partitions").len();
            assert_eq!(read.offsets(partitions), Some(vec![Offset(7); partitions]));
        }
        assert!(read.is_at_end());
    }
}
