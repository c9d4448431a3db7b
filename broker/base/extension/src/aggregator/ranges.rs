//! Adds each record to a range of accumulators, as sliding windows need it, without one step for each record and
//! accumulator.

use std::ops::Range;

use bytes::Bytes;

use crate::{CallBatch, ModuleCallError};

/// An aggregator that adds a record to consecutive accumulators at once.
pub trait RangeFold {
    /// The accumulators after the records of `batch`; none is a new accumulator. `ranges` has the accumulators of each
    /// record. The result has exactly the bytes that [`fold`](crate::Aggregator::fold) returns for the same records in
    /// the same order.
    ///
    /// # Errors
    /// If the call has no result.
    fn fold_ranges(
        &self,
        accumulators: &[Option<&[u8]>],
        batch: &CallBatch,
        ranges: &[Range<usize>],
    ) -> Result<Vec<Bytes>, ModuleCallError>;
}

/// Merges each value into all items of its range. An item gets its values in their order, so `merge` must be
/// associative, but not commutative. The merges for one value grow with the logarithm of the number of items, not with
/// its range.
pub fn merge_into_ranges<T: Clone>(
    items: &mut [T],
    values: impl IntoIterator<Item = (Range<usize>, T)>,
    merge: impl Fn(&mut T, &T),
) {
    let all = 0..items.len();
    let mut tree = SpanTree { delayed: vec![None; items.len()], items, merge };
    for (range, value) in values {
        tree.add(all.clone(), &range, &value);
    }
    tree.finish(all);
}

/// A segment tree with lazy propagation. A node is a span of items, and its children are the halves of the span.
struct SpanTree<'a, T, F> {
    items: &'a mut [T],
    /// What all items of a span still have to get, at the index of its middle. It is newer than the values of its
    /// children.
    delayed: Vec<Option<T>>,
    merge: F,
}

impl<T: Clone, F: Fn(&mut T, &T)> SpanTree<'_, T, F> {
    fn add(&mut self, span: Range<usize>, range: &Range<usize>, value: &T) {
        if range.end <= span.start || span.end <= range.start {
            return;
        }
        if range.start <= span.start && span.end <= range.end {
            return self.add_to_all(span, value);
        }
        for half in self.split(span) {
            self.add(half, range, value);
        }
    }

    fn add_to_all(&mut self, span: Range<usize>, value: &T) {
        match &mut self.delayed[span.start.midpoint(span.end)] {
            _ if span.len() == 1 => (self.merge)(&mut self.items[span.start], value),
            Some(earlier) => (self.merge)(earlier, value),
            empty => *empty = Some(value.clone()),
        }
    }

    /// The halves of a span, after they have got its delayed value.
    fn split(&mut self, span: Range<usize>) -> [Range<usize>; 2] {
        let middle = span.start.midpoint(span.end);
        let halves = [span.start..middle, middle..span.end];
        if let Some(value) = self.delayed[middle].take() {
            halves.iter().for_each(|half| self.add_to_all(half.clone(), &value));
        }
        halves
    }

    fn finish(&mut self, span: Range<usize>) {
        if span.len() > 1 {
            self.split(span).into_iter().for_each(|half| self.finish(half));
        }
    }
}
