//! Finds the kept rows that have a key, and among them those whose values can be within a range.
//!
//! For ranges, each row has a *span*: two numbers, of which the first must be at most a number of the other row, and
//! the second at least another one. So it finds both the points in an interval and the intervals around a point. It may
//! also find rows that fail the condition, which is tested afterwards.

use std::borrow::Cow;
use std::collections::HashMap;

use crate::expression::Bound;
use crate::faults::Faults;
use crate::formats::write_text_key;
use crate::value::Value;

/// A start and an end. Two rows can be partners only if each one starts before the other one ends.
pub(super) type RowSpan = [f64; 2];

/// The values of both sides that must be equal.
#[derive(Default)]
pub(super) struct Key {
    pub(super) parts: Vec<[Bound; 2]>,
    /// For each part of the key, whether NULL equals NULL.
    pub(super) matches_null: Vec<bool>,
}

/// The rows of each key are a *bucket*.
#[derive(Default)]
pub(super) struct Index {
    buckets: HashMap<Box<[u8]>, u32>,
    key_bytes: usize,
    /// Each row with its bucket, until [`sort`](Self::sort) is called.
    unsorted: Vec<(u32, u32)>,
    /// The rows by their buckets, then by the [`length_class`] of their spans, and then by their spans.
    rows: Vec<u32>,
    /// Where the rows of each bucket end.
    ends: Vec<u32>,
    /// The reach of each of `rows`, if there are spans.
    reaches: Vec<Reach>,
}

struct Reach {
    class: u16,
    start: f64,
    /// The largest span end among the rows in the same bucket and class, up to this row.
    largest_end: f64,
}

impl Key {
    /// Replaces `text` by the key of a row. Returns false if it has none, because a NULL equals nothing.
    pub(super) fn write(&self, side: usize, row: &[Value<'_>], text: &mut Vec<u8>, faults: &mut Faults) -> bool {
        text.clear();
        if let ([part], [false]) = (&self.parts[..], &self.matches_null[..]) {
            let value = [part[side].evaluate(row, faults)];
            write_text_key(&value, text);
            return !value[0].is_null();
        }
        let values: Vec<_> = self.parts.iter().map(|part| part[side].evaluate(row, faults)).collect();
        write_text_key(&values, text);
        values.iter().zip(&self.matches_null).all(|(value, matches_null)| *matches_null || !value.is_null())
    }
}

impl Index {
    pub(super) fn find_bucket(&self, key: &[u8]) -> Option<usize> {
        self.buckets.get(key).map(|bucket| *bucket as usize)
    }

    /// Buckets are numbered from 0, in the order in which their keys come.
    pub(super) fn open_bucket(&mut self, key: &[u8]) -> usize {
        self.find_bucket(key).unwrap_or_else(|| {
            self.key_bytes += key.len().next_multiple_of(16);
            self.buckets.insert(key.into(), self.buckets.len() as u32);
            self.buckets.len() - 1
        })
    }

    pub(super) fn add(&mut self, key: &[u8], row: usize) {
        let bucket = self.open_bucket(key);
        self.unsorted.push((bucket as u32, row as u32));
    }

    /// Builds the index after the last row was added. `spans` has the span of each row, or is empty.
    pub(super) fn sort(&mut self, spans: &[RowSpan]) {
        let unsorted = std::mem::take(&mut self.unsorted);
        let mut cursors = vec![0; self.buckets.len() + 1];
        unsorted.iter().for_each(|(bucket, _)| cursors[*bucket as usize + 1] += 1);
        (1..cursors.len()).for_each(|bucket| cursors[bucket] += cursors[bucket - 1]);
        self.rows = vec![0; unsorted.len()];
        for (bucket, row) in unsorted {
            levada_model::cancellation_point();
            self.rows[cursors[bucket as usize] as usize] = row;
            cursors[bucket as usize] += 1;
        }
        self.ends = cursors;
        if spans.is_empty() {
            return;
        }
        for bucket in 0..self.buckets.len() {
            let range = self.range_of(bucket);
            self.rows[range.clone()].sort_by(|one, other| {
                levada_model::cancellation_point();
                let [one, other] = [one, other].map(|row| spans[*row as usize]);
                let by_class = length_class(one).cmp(&length_class(other));
                by_class.then(one[0].total_cmp(&other[0])).then(one[1].total_cmp(&other[1]))
            });
            let sorted: Vec<_> = self.rows[range].iter().map(|row| spans[*row as usize]).collect();
            for similar in sorted.chunk_by(|one, other| length_class(*one) == length_class(*other)) {
                let class = length_class(similar[0]);
                let mut largest_end = f64::NEG_INFINITY;
                for &[start, end] in similar {
                    largest_end = largest_end.max(end);
                    self.reaches.push(Reach { class, start, largest_end });
                }
            }
        }
    }

    /// All rows with this key.
    pub(super) fn rows_of(&self, key: &[u8]) -> &[u32] {
        self.find_bucket(key).map_or(&[], |bucket| &self.rows[self.range_of(bucket)])
    }

    /// The rows with this key whose spans can overlap this one.
    pub(super) fn find(&self, key: &[u8], [start, end]: RowSpan) -> Cow<'_, [u32]> {
        let Some(mut rest) = self.find_bucket(key).map(|bucket| self.range_of(bucket)) else { return Cow::default() };
        if self.reaches.is_empty() {
            return self.rows[rest].into();
        }
        let mut found: Cow<'_, [u32]> = Cow::default();
        while let reaches @ [Reach { class, .. }, ..] = &self.reaches[rest.clone()] {
            let similar = &reaches[..reaches.partition_point(|reach| reach.class == *class)];
            let last = similar.partition_point(|reach| reach.start <= end);
            let first = similar[..last].partition_point(|reach| reach.largest_end < start);
            match &self.rows[rest.start..][first..last] {
                [] => (),
                rows if found.is_empty() => found = Cow::Borrowed(rows),
                rows => found.to_mut().extend_from_slice(rows),
            }
            rest.start += similar.len();
        }
        found
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let lists = size_of_val(&self.unsorted[..]) + size_of_val(&self.rows[..]) + size_of_val(&self.ends[..]);
        self.buckets.capacity() * size_of::<(Box<[u8]>, u32)>()
            + self.key_bytes
            + lists
            + size_of_val(&self.reaches[..])
    }

    fn range_of(&self, bucket: usize) -> std::ops::Range<usize> {
        bucket.checked_sub(1).map_or(0, |before| self.ends[before] as usize)..self.ends[bucket] as usize
    }
}

/// The lengths of the spans in one class differ by less than a factor of 16. Each class is searched by itself, because
/// one long span would be the largest end of all shorter ones after it.
fn length_class([start, end]: RowSpan) -> u16 {
    let length = end - start;
    // The exponent, without its two lowest bits.
    if length > 0.0 { (length.to_bits() >> 54) as u16 } else { 0 }
}
