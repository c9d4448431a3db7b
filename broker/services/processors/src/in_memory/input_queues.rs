//! The outputs of the steps on their way to the operator of a run in memory: a queue for each input, and their merge by
//! time.

use std::sync::Arc;

use levada_model::{Offset, Timestamp};

use super::group_queues::GroupQueues;
use super::tally::InputOffset;
use crate::operator::merge::{Queue, merge_by_time};
use crate::operator::time_bounds::TimeBounds;
use crate::steps::outcome::{BatchOutcome, Output};

/// The outputs that wait for the merge.
pub(super) struct InputQueues {
    queues: Vec<Queue>,
    /// The memory of the queued outputs of each input.
    queued_bytes: Vec<usize>,
    /// The queues for the rows of a run with groups. `queues` then stay empty.
    pub(super) for_groups: Option<GroupQueues>,
}

/// The outputs in the order in which the operator gets them.
#[derive(Default)]
pub(super) struct Merged {
    /// The outputs, whose offsets count all outputs of the run. Rows for groups stay in their queues.
    pub(super) outputs: Vec<Output>,
    /// The record of each output, and the time to which the output advances stream time.
    pub(super) origins: Vec<(InputOffset, Timestamp)>,
    /// The number of these outputs that the operator has taken.
    pub(super) used: usize,
    /// The number of all earlier outputs.
    pub(super) before: u64,
    /// The record of the last output that the operator has taken, or is taking.
    pub(super) last: InputOffset,
    pub(super) bytes: usize,
}

impl InputQueues {
    pub(super) fn new(has_groups: bool) -> Self {
        Self { queues: Vec::new(), queued_bytes: Vec::new(), for_groups: has_groups.then(GroupQueues::default) }
    }

    pub(super) fn add_input(&mut self, comes_first: bool) {
        if let Some(for_groups) = &mut self.for_groups {
            for_groups.add_input();
        }
        self.queues.push(Queue { comes_first, ..Queue::new(Arc::default(), false) });
        self.queued_bytes.push(0);
    }

    pub(super) fn shrink_to_fit(&mut self) {
        self.queues.shrink_to_fit();
        self.queued_bytes.shrink_to_fit();
    }

    /// Whether all outputs of an input are merged.
    pub(super) fn is_empty(&self, input: usize) -> bool {
        match &self.for_groups {
            Some(for_groups) => for_groups.is_empty(input),
            None => self.queues[input].next == self.queues[input].outputs.len(),
        }
    }

    /// The record of the first output of an input that is not merged. A run with groups does not know it.
    pub(super) fn first_offset(&self, input: usize) -> Option<Offset> {
        let queue = &self.queues[input];
        queue.outputs.get(queue.next).map(|output| output.offset)
    }

    /// Whether any input has outputs that are not merged.
    pub(super) fn has_outputs(&self) -> bool {
        (0..self.queues.len()).any(|input| !self.is_empty(input))
    }

    /// Replaces the outputs of an input.
    pub(super) fn fill(&mut self, input: usize, judged: BatchOutcome) {
        let BatchOutcome { outputs, group_rows, .. } = judged;
        if let Some(for_groups) = &mut self.for_groups {
            return for_groups.fill(input, group_rows, outputs);
        }
        self.queued_bytes[input] = outputs.iter().map(memory_bytes).sum();
        self.queues[input].outputs = Arc::new(outputs);
        self.queues[input].next = 0;
    }

    pub(super) fn clear(&mut self) {
        (0..self.queues.len()).for_each(|input| self.fill(input, BatchOutcome::default()));
    }

    /// Notes which inputs have further outputs in this round.
    pub(super) fn set_open(&mut self, is_open: &dyn Fn(usize) -> bool) {
        self.queues.iter_mut().enumerate().for_each(|(input, queue)| queue.has_more = is_open(input));
    }

    /// Adds the next outputs to `merged`, until an open input must be read again.
    pub(super) fn merge(&mut self, merged: &mut Merged, times: TimeBounds) {
        if let Some(for_groups) = &mut self.for_groups {
            return for_groups.merge(&|input| self.queues[input].has_more, &mut merged.origins);
        }
        self.queues.iter_mut().for_each(|queue| queue.times = times);
        merge_by_time(&mut self.queues, &mut |input, outputs| merged.add(input, outputs, times));
        for input in 0..self.queues.len() {
            if self.queues[input].next > 0 && self.is_empty(input) {
                self.fill(input, BatchOutcome::default());
            }
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.queued_bytes.iter().sum::<usize>() + self.for_groups.as_ref().map_or(0, GroupQueues::memory_bytes)
    }
}

impl Merged {
    fn add(&mut self, input: usize, outputs: &[Output], times: TimeBounds) {
        for output in outputs {
            levada_model::cancellation_point();
            self.origins.push((InputOffset { input, offset: output.offset }, times.advances_to(output)));
            self.outputs.push(Output { offset: Offset(self.before + self.outputs.len() as u64), ..output.clone() });
            self.bytes += memory_bytes(output);
        }
    }

    pub(super) fn take(&mut self, count: usize) {
        self.used += count;
        if count > 0 {
            self.last = self.origins[self.used - 1].0;
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Self { before: self.before + self.origins.len() as u64, last: self.last, ..Self::default() };
    }

    /// The record of the output with this offset; the last one for an output that is gone.
    pub(super) fn place_of(&self, offset: Offset) -> InputOffset {
        let origin = offset.0.checked_sub(self.before).and_then(|index| self.origins.get(index as usize));
        origin.map_or(self.last, |(position, _)| *position)
    }
}

fn memory_bytes(output: &Output) -> usize {
    size_of::<Output>() + output.record.size_bytes() + output.group.len()
}
