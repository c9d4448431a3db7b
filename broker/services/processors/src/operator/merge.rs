//! The merge of several partitions by time. Not here: how their records are read, and where they go.

use std::cmp::Reverse;
use std::collections::binary_heap::{BinaryHeap, PeekMut};
use std::sync::Arc;

use levada_model::{Offset, Timestamp};
use levada_streams::RoundBounds;

use super::time_bounds::TimeBounds;
use crate::steps::outcome::{Output, RowRole};

/// The next outputs of a partition.
pub(crate) struct Queue<T = Output> {
    pub(crate) outputs: Arc<Vec<T>>,
    /// The index of the first one that is not taken.
    pub(crate) next: usize,
    pub(crate) times: TimeBounds,
    /// Whether its records precede those of all other queues, whatever their times are. A stream that looks up a table
    /// thus finds each version that is stored.
    pub(crate) comes_first: bool,
    /// Whether more records follow, which may be earlier than those of other partitions.
    pub(crate) has_more: bool,
    pub(crate) bounds: RoundBounds,
}

/// An output in a queue.
pub(crate) trait Queued {
    /// The offset of its input.
    fn offset(&self) -> Offset;

    /// The time to which it advances stream time, and whether it follows the right side of a join with that time.
    fn merge_order(&self, times: TimeBounds) -> (Timestamp, bool);
}

/// The place of a queue in the merge: whether it follows those that come first, the time of its next record, whether
/// that is of a left side, and its index.
type Head = Reverse<(bool, Timestamp, bool, usize)>;

impl Queued for Output {
    fn offset(&self) -> Offset {
        self.offset
    }

    fn merge_order(&self, times: TimeBounds) -> (Timestamp, bool) {
        (times.advances_to(self), self.role != RowRole::Right)
    }
}

impl<T: Queued> Queue<T> {
    pub(crate) fn new(outputs: Arc<Vec<T>>, has_more: bool) -> Self {
        Self { outputs, next: 0, times: TimeBounds::NONE, comes_first: false, has_more, bounds: RoundBounds::ALL }
    }

    /// The first of all if the next record is not read yet, none if there is none.
    fn head(&self, index: usize) -> Option<Head> {
        let next = self.outputs.get(self.next).map(|output| output.merge_order(self.times));
        let (time, is_left) = next.or(self.has_more.then_some((Timestamp(i64::MIN), false)))?;
        Some(Reverse((!self.comes_first, time, is_left, index)))
    }

    fn is_overdue(&self) -> bool {
        self.outputs.get(self.next).is_some_and(|output| output.offset() < self.bounds.overdue)
    }
}

/// Takes records in the order of time, until a partition must be read again. With equal times, the right side of a join
/// is first. `take` gets the index of a queue, and the outputs of one input. Returns whether a record waits for the
/// next round.
pub(crate) fn merge_by_time<T: Queued>(queues: &mut [Queue<T>], take: &mut dyn FnMut(usize, &[T])) -> bool {
    let mut heads: BinaryHeap<_> = queues.iter().enumerate().filter_map(|(index, queue)| queue.head(index)).collect();
    let mut is_blocked = false;
    while let Some(mut first) = heads.peek_mut() {
        let Reverse((.., index)) = *first;
        if is_blocked && !queues.iter().any(Queue::is_overdue) {
            break;
        }
        let queue = &mut queues[index];
        let Some(outputs) = queue.outputs[queue.next..].chunk_by(|a, b| a.offset() == b.offset()).next() else { break };
        if outputs[0].offset() >= queue.bounds.end {
            PeekMut::pop(first);
            is_blocked = true;
            continue;
        }
        take(index, outputs);
        queue.next += outputs.len();
        match queue.head(index) {
            Some(head) => *first = head,
            None => _ = PeekMut::pop(first),
        }
    }
    is_blocked
}

#[cfg(test)]
mod tests {
    use levada_model::Record;

    use super::*;

    /// Records with these times, at the offsets from 0.
    fn queue(times: &[i64], is_right: bool, end: u64, overdue: u64) -> Queue {
        let outputs = (0..).zip(times).map(|(offset, time)| Output {
            role: if is_right { RowRole::Right } else { RowRole::Left },
            ..Output::new(Offset(offset), Timestamp(*time), Record::default())
        });
        let bounds = RoundBounds { end: Offset(end), overdue: Offset(overdue) };
        Queue { bounds, ..Queue::new(Arc::new(outputs.collect()), false) }
    }

    fn merged(mut queues: [Queue; 2]) -> (Vec<(usize, i64)>, bool) {
        let mut taken = Vec::new();
        let is_blocked = merge_by_time(&mut queues, &mut |index, outputs| taken.push((index, outputs[0].timestamp.0)));
        (taken, is_blocked)
    }

    #[test]
    fn with_equal_times_the_right_side_is_first() {
        let taken = merged([queue(&[1, 2], false, 9, 0), queue(&[2, 3], true, 9, 0)]);
        assert_eq!(taken, (vec![(0, 1), (1, 2), (0, 2), (1, 3)], false));
    }

    #[test]
    fn a_table_that_is_looked_up_precedes_its_stream() {
        let table = Queue { comes_first: true, ..queue(&[9, 1], true, 9, 0) };
        assert_eq!(merged([queue(&[2, 3], false, 9, 0), table]).0, [(1, 9), (1, 1), (0, 2), (0, 3)]);
    }

    #[test]
    fn a_record_beyond_the_round_blocks_later_ones_until_they_are_overdue() {
        assert_eq!(merged([queue(&[1, 5, 6], false, 3, 0), queue(&[2], true, 0, 0)]), (vec![(0, 1)], true));
        assert_eq!(merged([queue(&[1, 5, 6], false, 3, 2), queue(&[2], true, 0, 0)]), (vec![(0, 1), (0, 5)], true));
    }
}
