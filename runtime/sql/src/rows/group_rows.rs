//! The rows for a `GROUP BY` that runs in memory. They never become records: each has the key of its group, and the
//! values that the aggregates read.

use std::ops::Range;

use bytes::Bytes;
use levada_model::{Offset, Timestamp};

use super::program::{GroupEnd, ObjectPart, Operation, RowProgram, ValueEnd};
use crate::expression::Node;
use crate::formats::write_partition_key;
use crate::value::{Value, write_array};

/// The rows of a batch, in the order of their records.
#[derive(Debug, Default)]
pub struct GroupRows {
    pub list: Vec<GroupRow>,
    /// The keys of the rows.
    pub bytes: Bytes,
    /// The columns of the rows.
    pub values: Vec<Value<'static>>,
    /// The approximate memory of the rows, their keys and their columns.
    pub memory_bytes: usize,
}

/// A row, with places in [`GroupRows`].
#[derive(Debug)]
pub struct GroupRow {
    /// The offset of its record.
    pub offset: Offset,
    /// The row's event time.
    pub timestamp: Timestamp,
    /// The key of its group, which is UTF-8.
    pub key: Range<usize>,
    /// The input of the aggregates. A column that they do not read is NULL.
    pub columns: Range<usize>,
}

/// The slots that make a [`GroupRow`].
pub(super) struct GroupRowEnd {
    key: Vec<usize>,
    /// Whether the key is one array, and these are its elements.
    is_array: bool,
    /// Whether NULL is a group.
    keeps_null: bool,
    columns: Vec<Option<usize>>,
}

impl RowProgram {
    /// Makes a program from [`into_groups`](super::RowChain::into_groups) give [`GroupRows`] with these columns. A
    /// column without a name is NULL. A tombstone and a row without a group stay outputs. So do all rows of a program
    /// that reads no source, or lacks a column.
    pub fn give_group_rows(&mut self, names: &[Option<&str>]) {
        if !self.reader.is_source {
            return;
        }
        let (GroupEnd::Slots(key) | GroupEnd::Partition(key)) = &self.group else { return };
        let key: Vec<_> = key.clone().collect();
        let columns = names.iter().map(|name| name.map_or(Some(None), |name| self.slot_of(name).map(Some)));
        let Some(columns) = columns.collect::<Option<Vec<_>>>() else { return };
        for operation in &mut self.operations {
            if let Operation::Load(_, load) = operation {
                load.is_passed = false;
            }
        }
        let elements = match key[..] {
            [slot] if !columns.contains(&Some(slot)) => self.replace_array(slot),
            _ => None,
        };
        let keeps_null = matches!(self.group, GroupEnd::Partition(_));
        self.group_rows =
            Some(GroupRowEnd { keeps_null, is_array: elements.is_some(), key: elements.unwrap_or(key), columns });
    }

    fn slot_of(&self, column: &str) -> Option<usize> {
        let ValueEnd::Object(parts, names) = &self.value else { return None };
        let mut slots =
            parts.iter().filter_map(|part| if let ObjectPart::Column(_, slot) = part { Some(*slot) } else { None });
        slots.nth(names.iter().position(|name| name == column)?)
    }

    /// Makes the last step compute only the elements of the `ARRAY[…]` in this slot, if it has one, and returns their
    /// slots. The key of each bounded `GROUP BY` is such an array, so that NULL is a group.
    fn replace_array(&mut self, slot: usize) -> Option<Vec<usize>> {
        let index = self
            .operations
            .iter()
            .position(|operation| matches!(operation, Operation::Compute(to, _) if *to == slot))?;
        let after_step =
            self.operations[index..].iter().skip_while(|operation| !matches!(operation, Operation::Passed(_)));
        let is_last = after_step.skip(1).all(|operation| matches!(operation, Operation::Load(..)));
        if !is_last || !matches!(&self.operations[index], Operation::Compute(_, bound) if bound.is_array()) {
            return None;
        }
        let Operation::Compute(_, array) = self.operations.remove(index) else { unreachable!("it was just found") };
        let Node::Array(elements) = array.into_node() else { unreachable!("it is an array") };
        let mut slots = Vec::new();
        let mut computations = Vec::new();
        for element in elements {
            slots.push(element.slot().unwrap_or_else(|| {
                computations.push(Operation::Compute(self.slots, element));
                self.slots += 1;
                self.slots - 1
            }));
        }
        self.operations.splice(index..index, computations);
        Some(slots)
    }
}

impl GroupRowEnd {
    /// Estimates the size of the key and the columns.
    pub(super) fn row_bytes(&self, slots: &[Value<'_>]) -> usize {
        self.key.iter().chain(self.columns.iter().flatten()).map(|slot| slots[*slot].size_bytes()).sum()
    }

    /// Writes the key of a row. Returns false if it has no group.
    pub(super) fn write_key(&self, slots: &[Value<'_>], out: &mut Vec<u8>) -> bool {
        let mut values = self.key.iter().map(|slot| &slots[*slot]);
        match self.key[..] {
            _ if self.is_array => write_array(values, true, out),
            _ if !self.keeps_null && values.any(Value::is_null) => return false,
            [first, ..] => write_partition_key(&slots[first..][..self.key.len()], out),
            [] => write_partition_key(&[], out),
        }
        true
    }

    /// Adds the columns of a row, and returns their place.
    pub(super) fn copy_columns(&self, slots: &[Value<'_>], values: &mut Vec<Value<'static>>) -> Range<usize> {
        let start = values.len();
        for column in &self.columns {
            values.push(column.map_or(Value::Null, |slot| slots[slot].borrowed().into_owned()));
        }
        start..values.len()
    }
}
