//! Sorting, and collecting into B-trees, with little machine code.
//!
//! The standard library compiles its sort again for each type and closure, and for each `collect` into a `BTreeMap` or
//! a `BTreeSet`. Each copy has several kilobytes. These functions share one copy, at the price of an allocation and of
//! an indirect call for each comparison. Not here: sorts on the path of a record, which use the standard library.

use std::cmp::Ordering;

/// Adds `collect_tree` to all iterators.
pub trait CollectTree: Iterator + Sized {
    /// Collects into a `BTreeMap` or a `BTreeSet` by insertion. For equal keys, a map keeps the last value.
    fn collect_tree<C: Default + Extend<Self::Item>>(self) -> C {
        let mut tree = C::default();
        tree.extend(self);
        tree
    }
}

impl<I: Iterator> CollectTree for I {}

/// A stable sort in ascending order.
pub fn sort<T: Ord>(items: &mut [T]) {
    sort_by(items, T::cmp);
}

/// A stable sort by a key, which is computed for each comparison.
pub fn sort_by_key<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    sort_by(items, |left, right| key(left).cmp(&key(right)));
}

/// A stable sort by a comparison.
pub fn sort_by<T>(items: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    let sources = sort_indexes(items.len(), &|left, right| compare(&items[left], &items[right]));
    permute(sources, &mut |left, right| items.swap(left, right));
}

/// Returns, for each index of the sorted list, the index that its item has now.
#[inline(never)]
fn sort_indexes(length: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indexes: Vec<_> = (0..length).collect();
    indexes.sort_by(|&left, &right| compare(left, right));
    indexes
}

/// Moves the item at `sources[index]` to `index`, one cycle of the permutation after the other.
#[inline(never)]
fn permute(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        let mut index = start;
        loop {
            let source = std::mem::replace(&mut sources[index], index);
            if source == start {
                break;
            }
            swap(index, source);
            index = source;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SplitMix;

    #[test]
    fn a_sort_by_key_equals_the_stable_sort_of_the_standard_library() {
        let mut random = SplitMix::new(1);
        for length in 0..200 {
            let mut items: Vec<_> = (0..length).map(|index| (random.draw() % 16, index)).collect();
            let mut expected = items.clone();
            expected.sort_by_key(|item| item.0);
            sort_by_key(&mut items, |item| item.0);
            assert_eq!(items, expected);
        }
    }
}
