//! The rows that wait for the groups of a query's `GROUP BY`, with a queue for each input. They are merged as all other
//! outputs are, because some aggregates depend on the order. Not here: the groups (`groups`).

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use levada_model::{Offset, Timestamp};
use levada_sql::{GroupRow, GroupRows, Value};
use levada_streams::TIME_MS_MAX;

use super::groups::{KeyedRow, RowColumns};
use super::tally::InputOffset;
use crate::operator::merge::{Queue, Queued, merge_by_time};
use crate::operator::time_bounds::TimeBounds;
use crate::steps::outcome::Output;

/// Each list has an item for each input.
#[derive(Default)]
pub(super) struct GroupQueues {
    queues: Vec<Queue<GroupRow>>,
    contents: Vec<Contents>,
    /// The number of rows that have left after their merge.
    taken: Vec<usize>,
}

/// What the places in the rows of a queue refer to.
#[derive(Default)]
struct Contents {
    bytes: Bytes,
    /// The column values, or `None` if the columns of each row are a JSON object in `bytes`.
    values: Option<Vec<Value<'static>>>,
    /// The memory in use, including that of the rows.
    memory_bytes: usize,
}

impl GroupQueues {
    pub(super) fn add_input(&mut self) {
        self.queues.push(Queue::new(Arc::default(), false));
        self.contents.push(Contents::default());
        self.taken.push(0);
    }

    /// Whether all rows of an input are merged.
    pub(super) fn is_empty(&self, input: usize) -> bool {
        self.queues[input].next == self.queues[input].outputs.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.contents.iter().map(|contents| contents.memory_bytes).sum()
    }

    /// Replaces the rows of an input, which have all left. Steps that are more than one pass of SQL give `outputs`.
    pub(super) fn fill(&mut self, input: usize, rows: GroupRows, outputs: Vec<Output>) {
        let GroupRows { list, bytes, values, memory_bytes } = rows;
        assert!(list.is_empty() || outputs.is_empty(), "steps give one kind of rows");
        let (mut list, contents) = match list.is_empty() {
            true => copy_outputs(outputs),
            false => (list, Contents { bytes, values: Some(values), memory_bytes }),
        };
        // A result gets the time of a row, and a record cannot have another time.
        list.iter_mut().for_each(|row| row.timestamp.0 = row.timestamp.0.clamp(0, TIME_MS_MAX));
        let queue = &mut self.queues[input];
        (queue.outputs, queue.next) = (Arc::new(list), 0);
        (self.contents[input], self.taken[input]) = (contents, 0);
    }

    /// Adds the record and the time of the next rows to `merged`, until an input that `has_more` must be read again.
    pub(super) fn merge(&mut self, has_more: &dyn Fn(usize) -> bool, merged: &mut Vec<(InputOffset, Timestamp)>) {
        self.queues.iter_mut().enumerate().for_each(|(input, queue)| queue.has_more = has_more(input));
        merge_by_time(&mut self.queues, &mut |input, rows| {
            merged.extend(rows.iter().map(|row| (InputOffset { input, offset: row.offset }, row.timestamp)));
        });
    }

    /// Takes the rows for the next items of a [merge](Self::merge).
    pub(super) fn take(&mut self, merged: &[(InputOffset, Timestamp)]) -> impl Iterator<Item = KeyedRow<'_>> {
        let Self { queues, contents, taken } = self;
        let queues = &*queues;
        let contents = &*contents;
        merged.iter().map(move |&(InputOffset { input, .. }, time)| {
            let GroupRow { key, columns, .. } = &queues[input].outputs[taken[input]];
            let Contents { bytes, values, .. } = &contents[input];
            taken[input] += 1;
            let columns = match values {
                Some(values) => RowColumns::Values(&values[columns.clone()]),
                None => RowColumns::Json(&bytes[columns.clone()]),
            };
            KeyedRow { key: &bytes[key.clone()], columns, time }
        })
    }

    /// Frees the memory of the inputs whose rows have all left.
    pub(super) fn release(&mut self) {
        for input in 0..self.queues.len() {
            if self.taken[input] > 0 && self.taken[input] == self.queues[input].outputs.len() {
                self.fill(input, GroupRows::default(), Vec::new());
            }
        }
    }
}

impl Queued for GroupRow {
    fn offset(&self) -> Offset {
        self.offset
    }

    fn merge_order(&self, _: TimeBounds) -> (Timestamp, bool) {
        (self.timestamp, true)
    }
}

fn copy_outputs(outputs: Vec<Output>) -> (Vec<GroupRow>, Contents) {
    let mut list = Vec::new();
    let mut bytes = Vec::new();
    for Output { offset, timestamp, record, group, .. } in outputs {
        let Some(value) = record.value else { continue };
        let key = append(&group, &mut bytes);
        let columns = append(&value, &mut bytes);
        list.push(GroupRow { offset, timestamp, key, columns });
    }
    let memory_bytes = size_of_val(&list[..]) + bytes.len();
    (list, Contents { bytes: bytes.into(), values: None, memory_bytes })
}

/// Returns the place of the new part.
fn append(part: &[u8], bytes: &mut Vec<u8>) -> Range<usize> {
    let start = bytes.len();
    bytes.extend_from_slice(part);
    start..bytes.len()
}
