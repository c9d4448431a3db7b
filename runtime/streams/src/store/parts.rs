//! The parts of one group, in order. A large group is cut into chunks, so a change in its middle moves only one of
//! them.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::ops::{Index, IndexMut, Range};

use super::{Bounds, GroupPart};

/// A chunk that reaches this size is cut in half.
const CHUNK_PARTS_MAX: usize = 512;

/// No chunk is empty, unless it is the only one.
#[derive(Default)]
pub(super) struct Parts {
    last: VecDeque<GroupPart>,
    #[expect(clippy::box_collection, reason = "few groups need it, and so a group has the size of a cache line")]
    earlier: Option<Box<Vec<VecDeque<GroupPart>>>>,
}

/// The position of a part. It is valid until the next insertion or removal.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct PartPosition {
    chunk: usize,
    index: usize,
}

/// Methods that read the parts.
impl Parts {
    pub(super) fn is_empty(&self) -> bool {
        self.last.is_empty()
    }

    pub(super) fn last(&self) -> Option<&GroupPart> {
        self.last.back()
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &GroupPart> {
        self.earlier().iter().flatten().chain(&self.last)
    }

    pub(super) fn range(&self, bounds: Range<Bounds>) -> impl DoubleEndedIterator<Item = &GroupPart> {
        self.slices(bounds).flat_map(|(chunk, indexes)| chunk.range(indexes))
    }

    /// The number of parts in a range. It does not visit them.
    pub(super) fn count(&self, bounds: Range<Bounds>) -> usize {
        self.slices(bounds).map(|(_, indexes)| indexes.len()).sum()
    }

    /// The position of a part, or else the one where it belongs.
    #[inline]
    pub(super) fn find(&self, bounds: Bounds) -> Result<PartPosition, PartPosition> {
        let end = PartPosition { chunk: self.earlier().len(), index: self.last.len() };
        match self.last().map(|last| last.bounds.cmp(&bounds)) {
            None | Some(Ordering::Less) => Err(end),
            Some(Ordering::Equal) => Ok(PartPosition { index: end.index - 1, ..end }),
            Some(Ordering::Greater) => {
                let position = self.search(bounds);
                if self[position].bounds == bounds { Ok(position) } else { Err(position) }
            }
        }
    }

    /// Finds a part without a search if it follows `position`, which may be of another group.
    #[inline]
    pub(super) fn find_after(&self, position: PartPosition, bounds: Bounds) -> Result<PartPosition, PartPosition> {
        let next = PartPosition { chunk: position.chunk.min(self.earlier().len()), index: position.index + 1 };
        // The last part comes first, because only it is likely to be in the CPU's cache.
        let is_next = self.last().is_some_and(|last| last.bounds > bounds)
            && self.chunk(next.chunk).get(next.index).is_some_and(|part| part.bounds == bounds);
        if is_next { Ok(next) } else { self.find(bounds) }
    }

    /// The position of the first part that is not before some bounds.
    #[inline(never)]
    fn search(&self, bounds: Bounds) -> PartPosition {
        let chunk = self.earlier().partition_point(|chunk| chunk[chunk.len() - 1].bounds < bounds);
        PartPosition { chunk, index: self.chunk(chunk).partition_point(|part| rank(part.bounds) < rank(bounds)) }
    }

    /// The chunks of a range, each with the indexes that are in it.
    fn slices(&self, bounds: Range<Bounds>) -> impl DoubleEndedIterator<Item = (&VecDeque<GroupPart>, Range<usize>)> {
        let [from, to] = [bounds.start, bounds.end.max(bounds.start)].map(|bounds| self.search(bounds));
        (from.chunk..to.chunk + 1).map(move |number| {
            let chunk = self.chunk(number);
            let start = if number == from.chunk { from.index } else { 0 };
            (chunk, start..if number == to.chunk { to.index } else { chunk.len() })
        })
    }

    fn earlier(&self) -> &[VecDeque<GroupPart>] {
        self.earlier.as_deref().map_or(&[], Vec::as_slice)
    }

    fn chunk(&self, number: usize) -> &VecDeque<GroupPart> {
        self.earlier().get(number).unwrap_or(&self.last)
    }
}

/// Methods that change the parts.
impl Parts {
    /// No parts, with room for the first one.
    pub(super) fn new() -> Self {
        Self { last: VecDeque::with_capacity(1), earlier: None }
    }

    #[inline]
    pub(super) fn insert(&mut self, position: PartPosition, part: GroupPart) {
        let chunk = self.chunk_mut(position.chunk);
        // Most groups have one or two parts. The usual growth would reserve four.
        if chunk.len() < 4 && chunk.len() == chunk.capacity() {
            chunk.reserve_exact(1);
        }
        chunk.insert(position.index, part);
        if chunk.len() == CHUNK_PARTS_MAX {
            let first_half = chunk.drain(..CHUNK_PARTS_MAX / 2).collect();
            self.earlier.get_or_insert_default().insert(position.chunk, first_half);
        }
    }

    pub(super) fn remove(&mut self, position: PartPosition) -> Option<GroupPart> {
        let chunk = self.chunk_mut(position.chunk);
        chunk.shrink_to(4 * chunk.len().next_power_of_two());
        let part = chunk.remove(position.index);
        if chunk.is_empty()
            && let Some(earlier) = &mut self.earlier
        {
            match position.chunk < earlier.len() {
                true => drop(earlier.remove(position.chunk)),
                false => self.last = earlier.pop().unwrap_or_default(),
            }
            self.earlier.take_if(|earlier| earlier.is_empty());
        }
        part
    }

    fn chunk_mut(&mut self, number: usize) -> &mut VecDeque<GroupPart> {
        self.earlier.as_mut().and_then(|earlier| earlier.get_mut(number)).unwrap_or(&mut self.last)
    }
}

impl Index<PartPosition> for Parts {
    type Output = GroupPart;

    fn index(&self, position: PartPosition) -> &GroupPart {
        &self.chunk(position.chunk)[position.index]
    }
}

impl IndexMut<PartPosition> for Parts {
    fn index_mut(&mut self, position: PartPosition) -> &mut GroupPart {
        &mut self.chunk_mut(position.chunk)[position.index]
    }
}

/// A number with the order of the bounds. Its comparison needs no branch.
fn rank(bounds: Bounds) -> i128 {
    (i128::from(bounds.end) << 64) + i128::from(bounds.start.cast_unsigned() ^ (1 << 63))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn insertions_and_removals_in_any_order_equal_those_of_a_list() {
        const COUNT: i64 = 3_001;
        let mut parts = Parts::default();
        let mut list = Vec::new();
        // Each stride visits all numbers. One round adds them, and the next one removes them.
        for stride in [1, 1, COUNT - 1, COUNT - 1, 7, 1_234] {
            for step in 0..COUNT {
                let bounds = Bounds { start: 0, end: step * stride % COUNT };
                match (parts.find(bounds), list.binary_search(&bounds)) {
                    (Ok(position), Ok(index)) => assert_eq!(parts.remove(position).unwrap().bounds, list.remove(index)),
                    (Err(position), Err(index)) => {
                        parts.insert(position, GroupPart::empty(bounds));
                        list.insert(index, bounds);
                    }
                    _ => panic!("{bounds:?} is in only one of them"),
                }
                assert_eq!((parts.iter().count(), parts.last().map(|part| &part.bounds)), (list.len(), list.last()));
                if step % 200 == 0 {
                    let range = bounds..Bounds { start: 0, end: step };
                    let expected: Vec<_> = list.iter().filter(|bounds| range.contains(bounds)).collect();
                    assert_eq!(parts.count(range.clone()), expected.len());
                    assert!(parts.range(range).map(|part| &part.bounds).eq(expected));
                    assert!(parts.iter().map(|part| &part.bounds).eq(&list));
                    assert!(parts.earlier().iter().chain([&parts.last]).all(|chunk| chunk.len() < CHUNK_PARTS_MAX));
                }
            }
        }
        assert!(parts.is_empty() && parts.earlier.is_none());
    }
}
